"""env, Secret, Files, Data, Expose and the other extensions, and older files that use the same names."""

import contextlib
import io
import json
import os
import tempfile
import unittest
from typing import Any

from support import LoaderTest, load

EXPOSED = "expose=[Expose('http', 8000)]"


def task(job: Any) -> Any:
    return job["config"]["taskConfig"]


def executor_data(job: Any) -> Any:
    return json.loads(task(job)["executorConfig"]["data"])


def ports(job: Any) -> list[str]:
    return [one["namedPort"] for one in task(job)["resources"] if "namedPort" in one]


class Syntax(LoaderTest):
    EVERYTHING = (
        "env={'A': '{{name}}-{{data[pg]}}', 'N': 5, 'KEY': Secret('{{name}}-db')}, files=[Files('app')],"
        "data=[Data('pg', None), Data('b', path='/b')], cron_timezone='UTC', timeout_secs=60,"
        "expose=[Expose('pg', 5432), Expose('http', 80, True, '/up', proxy_protocol=True, drain_secs=0)]"
    )

    def test_fields_reach_the_request(self) -> None:
        job = self.one(self.EVERYTHING, process="stop_signal='sigint'")
        defaults = {"isPublic": False, "usesProxyProtocol": False, "drainSecs": 10, "users": []}
        chosen = {"isPublic": True, "check": "/up", "usesProxyProtocol": True, "drainSecs": 0, "users": []}
        expected = {
            "env": {"A": "n-{{data[pg]}}", "N": "5"},
            "secrets": [{"variable": "KEY", "name": "n-db", "version": 0}],
            "files": [],  # Packed later.
            "data": [{"name": "pg"}, {"name": "b", "path": "/b"}],
            "expose": [{"name": "pg", "port": 5432, **defaults}, {"name": "http", "port": 80, **chosen}],
            "timeoutSecs": 60,
            "hasStopSignal": True,
        }
        self.assertEqual(expected, task(job)["runtime"])
        self.assertEqual("UTC", job["config"]["cronTimezone"])
        self.assertEqual(executor_data(self.one()).keys(), executor_data(job).keys())
        self.assertEqual("INT", executor_data(job)["task"]["processes"][0]["stop_signal"])

    def test_json_round_trip(self) -> None:
        job = self.one(self.EVERYTHING, process="stop_signal='INT'")
        self.assertEqual(job, self.job(json.dumps(job["job"]), is_json=True))

    def test_templates_keep_and_replace_fields(self) -> None:
        text = self.text("env={'A': '{{mesos.role}}', 'K': Secret('db')}, files=[Files('a')]")
        text += "base = jobs[0](files=[Files('b')])\njobs = [base, base(env=dict(base.env().get(), B='2'))]"
        first, second = (one["job"] for one in self.jobs(text))
        self.assertEqual([{"gitignore": True, "path": "b"}], first["files"])
        self.assertEqual({"A": "r", "B": "2", "K": {"name": "db"}}, second["env"])

    def test_env_and_expose_request_ports(self) -> None:
        self.assertEqual(["admin", "http"], ports(self.one("env={'P': '{{thermos.ports[admin]}}'}, " + EXPOSED)))
        aliased = self.one("announce=Announcer(portmap={'http': 'web'}), " + EXPOSED)
        self.assertEqual((["web"], "web"), (ports(aliased), task(aliased)["runtime"]["expose"][0]["name"]))

    def test_unused_exposed_port_warns(self) -> None:
        used = "env={'P': '{{thermos.ports[web]}}'}, "
        for fields, count in ("", 1), (used, 1), (used + "announce=Announcer(portmap={'http': 'web'}), ", 0):
            warnings = self.load(self.text(fields + EXPOSED))["warnings"]
            self.assertEqual(count, sum("no cmdline or env uses" in one for one in warnings), fields)

    def test_bindings_may_have_the_names_of_attributes(self) -> None:
        bindings = [("port", "81"), ("env", "prod"), ("timeout_secs", "7")]
        fields = "env={'E': '{{env}}'}, expose=[Expose('a', '{{port}}')], timeout_secs='{{timeout_secs}}'"
        data = self.one()["job"]
        data.update(env={"E": "{{env}}"}, expose=[{"name": "a", "port": "{{port}}"}], timeout_secs="{{timeout_secs}}")
        for job in self.one(fields, bindings=bindings), self.job(json.dumps(data), is_json=True, bindings=bindings):
            runtime = task(job)["runtime"]
            found = [runtime["env"]["E"], runtime["expose"][0]["port"], runtime["timeoutSecs"]]
            self.assertEqual(["prod", 81, 7], found)

    def test_defaults_of_exposed_jobs(self) -> None:
        subclass = "class Job(Job):\n  lifecycle = Default(LifecycleConfig, DefaultLifecycleConfig)"
        for before, fields, watch, has_lifecycle in [
            ("", "expose=[]", 45, True),
            ("", EXPOSED, 2, False),
            ("", EXPOSED + ", update_config=UpdateConfig(batch_size=2)", 2, False),
            ("", EXPOSED + ", update_config=UpdateConfig(watch_secs=45), lifecycle=DefaultLifecycleConfig", 45, True),
            (subclass, EXPOSED, 2, True),
        ]:
            job = self.one(fields, before=before)
            self.assertEqual(watch * 1000, job["update"]["Ok"]["minWaitInInstanceRunningMs"], fields)
            self.assertEqual(has_lifecycle, "http" in executor_data(job)["lifecycle"], fields)

    def test_declarations_cannot_be_formatted(self) -> None:
        for words, value in [
            ("its own variable", "f'postgres://u:{Secret(\"db\")}@h'"),
            ("its own variable", "'u:%s' % Secret('db')"),
            ("{{data[NAME]}}", "'{}/x'.format(Data('pg'))"),
            ("relative to the sandbox", "str(Files('app'))"),
            ("{{thermos.ports[NAME]}}", "str(Expose('a', 80))"),
        ]:
            self.refused("type", None, words, job="env={'A': %s}" % value)

    def test_notify_is_a_url_or_a_secret_and_never_reaches_the_executor(self) -> None:
        for given, expected in [
            ("'https://chat.example/{{name}}'", {"url": "https://chat.example/n"}),
            ("url=Secret('{{name}}-hook')", {"secret": "n-hook"}),
            ("Secret('hook')", {"secret": "hook"}),
        ]:
            job = self.one("notify=Notify(%s)" % given)
            self.assertEqual(expected, task(job)["notify"])
            self.assertNotIn("notify", executor_data(job))

    def test_notify_format_is_suggested_but_never_inferred(self) -> None:
        notify = "notify=Notify('https://a.logic.azure.com:443/workflows/x'%s)"
        answer = self.load(self.text(notify % ""))
        self.assertNotIn("notifyFormat", task(answer["jobs"][0]))
        self.assertIn("expects format='teams'", answer["warnings"][0])
        for name in "json", "ntfy", "google-chat", "teams":
            answer = self.load(self.text(notify % (", format=%r" % name)))
            self.assertEqual((name, []), (task(answer["jobs"][0])["notifyFormat"], answer["warnings"]))
        self.refused("type", "Job.notify.format", "must be json, ntfy", job=notify % ", format='irc'")

    def test_stop_timeout_is_part_of_the_runtime(self) -> None:
        job = self.one("stop_timeout_secs=86400")
        self.assertEqual(86400, task(job)["runtime"]["stopTimeoutSecs"])
        self.assertNotIn("stop_timeout_secs", executor_data(job))

    def test_errors_name_the_field(self) -> None:
        self.refused("unbound", "Job.task.processes[0].cmdline", "add Data('x')", process="cmdline='{{data[x]}}'")
        self.refused("type", "Job.task.processes[0].stop_signal", "one of TERM", process="stop_signal=2")
        self.refused("unbound", "Job.data[0].name", "cannot be used here", job="data=[Data('{{mesos.instance}}')]")
        for field, words, fields in [
            ("Job.expose[0].port", "1 to 65535", "expose=[Expose('a', 65536)]"),
            ("Job.expose[0].port", "required", "expose=[Expose('a')]"),
            ("Job.timeout_secs", "out of range", "timeout_secs=-1"),
            ("Job.stop_timeout_secs", "expected 1 to 86400", "stop_timeout_secs=0"),
            ("Job.stop_timeout_secs", "expected 1 to 86400", "stop_timeout_secs=86401"),
            ("Job.notify.url", "must start with https://", "notify=Notify('chat.example')"),
            ("Job.files[0]", "one of Files, Secret", "files=[Data('app')]"),
            ("Job.env[A]", "one of String, Secret", "env={'A': None}"),
            ("Files", "5 positional arguments", "files=[Files('a', 'b', True, True, 'c')]"),
            ("Data.name", "by position and by name", "data=[Data('a', name='b')]"),
        ]:
            self.refused("type", field, words, job=fields)


class Images(LoaderTest):
    NO_PROCESSES = "task=Task(), image='host:5000/nginx:1.27'"

    def test_job_without_processes_gets_defaults_and_overrides(self) -> None:
        job = self.one(
            self.NO_PROCESSES + ", entrypoint=[], command=['{{thermos.ports[a]}}'], stop_signal='sigquit',"
            "expose=[Expose('http', 8080, target=80)]"
        )
        runtime = task(job)["runtime"]
        overrides = {"hasEntrypoint": True, "entrypoint": [], "command": ["{{thermos.ports[a]}}"], "stopSignal": "QUIT"}
        self.assertEqual(overrides, runtime["imageProcess"])
        self.assertEqual(80, runtime["expose"][0]["target"])
        self.assertEqual(["a", "http"], ports(job))
        image = task(job)["container"]["mesos"]["image"]["docker"]
        self.assertEqual({"name": "host:5000/nginx", "tag": "1.27"}, image)

    def test_overrides_require_an_image_and_no_processes(self) -> None:
        self.refused("type", "Job.command", "no processes", job="image='nginx', command=['a']")
        self.refused("type", "Job.image", "remove one", job="image='a', container=Docker(image='b')")


class Compatibility(LoaderTest):
    """Each file must produce the request of a plain job whose command is `echo x`."""

    NAMES = (
        "env", "files", "data", "expose", "cron_timezone", "timeout_secs", "stop_signal", "image", "user", "notify",
        "stop_timeout_secs",
    )  # fmt: skip
    TYPES = ("Secret", "Files", "Data", "Expose", "Notify")

    def check(self, command: str, before: str = "", after: str = "", **more: Any) -> None:
        job = self.job(self.text(process="cmdline=%s" % command, before=before) + after, **more)
        self.assertEqual(self.one(process="cmdline='echo x'"), job)
        self.assertNotIn("runtime", task(job))

    def test_bindings(self) -> None:
        for name in self.NAMES:
            self.check("'echo {{%s}}'" % name, bindings=[(name, "x")])
            self.check("'echo {{%s}}'" % name, after="jobs = [jobs[0].bind(%s='x')]" % name)
            self.check("'echo {{%s.a}}'" % name, after="jobs = [jobs[0].bind(%s={'a': 'x'})]" % name)
        self.check("'echo {{data[k]}}'", bindings=[("data[k]", "x")])
        self.check("'echo {{data[k]}}'", after="jobs = [jobs[0].bind(data=Map(String, String)({'k': 'x'}))]")

    def test_attributes_of_subclasses_and_profiles(self) -> None:
        for name in self.NAMES:
            command = "'echo {{%s}}'" % name
            for kind in "Job", "Process":
                self.check(command, "class %s(%s):\n  %s = Default(String, 'x')" % (kind, kind, name))
            self.check(command, "class Job(Job):\n  %s = String" % name, "jobs = [jobs[0](%s='x')]" % name)
            self.check(command, "class P(Struct):\n  %s = String" % name, "jobs = [jobs[0].bind(P(%s='x'))]" % name)

    def test_own_copy_of_an_upstream_type(self) -> None:
        fields = "{k: v for k, v in Process._fields.items() if k != 'stop_signal'}"
        self.check("'echo x'", "Process = TypeFactory('Process', (Struct,), %s)" % fields)

    def test_own_definitions(self) -> None:
        for name in self.TYPES:
            for before in [
                "def NAME(text): return text",
                "NAME = str\nfrom apache.aurora.config.schema.base import *",
                "if 'NAME' not in globals():\n  NAME = str",
                "try:\n  NAME\nexcept NameError:\n  NAME = str",
            ]:
                self.check("'echo ' + %s('x')" % name, before.replace("NAME", name))

    def test_definitions_in_included_files(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            main = "env = 'x'\ninclude('own.aurora')\n" + self.text(process="cmdline=Secret(env) + Data()")
            own = "def Secret(text): return 'echo ' + text\nData = str"
            for name, text in ("main.aurora", main), ("own.aurora", own):
                with open(os.path.join(folder, name), "w") as stream:
                    stream.write(text)
            self.assertEqual([self.one(process="cmdline='echo x'")], load(os.path.join(folder, "main.aurora"))["jobs"])

    def test_lenient_json_load_still_drops_the_keys(self) -> None:
        after = "jobs = [Job.json_loads(jobs[0].json_dumps()[:-1] + ', \"env\": \"prod\"}')]"
        with contextlib.redirect_stderr(io.StringIO()) as warnings:
            self.check("'echo x'", after=after)
        self.assertIn("strict=True", warnings.getvalue())


if __name__ == "__main__":
    unittest.main()

"""The short form of jobs."""

import json
from typing import Any

from support import LoaderTest

KEY = {"cluster": "c", "role": "r", "environment": "e", "name": "n"}


def source(fields: str) -> str:
    return "jobs = [Job(%r)(%s)]" % (KEY, fields)


class ShortForm(LoaderTest):
    def short(self, fields: str) -> Any:
        """Also checks that the written JSON loads to the same request."""
        job = self.job(source(fields))
        self.assertEqual(job, self.job(json.dumps(job["job"]), is_json=True))
        return job

    def assert_same(self, short: str, long: str) -> None:
        self.assertEqual(self.short(long), self.short(short))

    def test_command_only_adds_defaults(self) -> None:
        self.assert_same(
            "command='serve {{name}}', expose=[80, 81], ram='1.5GB', stop_signal='sigint'",
            """task=Task(processes=[Process(name='main', cmdline='serve n', stop_signal='INT')],
                         resources=Resources(cpu=0, ram=1536*MB, disk=64*MB)),
            expose=[Expose('http', 80, http=True), Expose('port81', 81, http=True)], instances=1,
            env={'PORT': '{{thermos.ports[http]}}'}, burst=['cpu', 'disk'], setuid=False, rerun=True, isolate=True,
            clean_workdir=True, update_config=UpdateConfig(overlap=True, switch=True, rollback_together=True)""",
        )

    def test_processes_get_the_defaults_only_with_an_edition(self) -> None:
        task = "task=Task(processes=[Process(name='main', cmdline='a'), Process(name='b', cmdline='b')])"
        one, two = (self.job("edition = 3\n" + source("expose=80, " + it))["job"] for it in ("command='a'", task))
        del two["task"]["processes"][1]
        self.assertEqual(one, two)
        apache = self.short("expose=80, cpu=1, " + task)["job"]
        self.assertFalse({"env", "setuid", "rerun", "isolate", "clean_workdir"} & set(apache))

    def test_single_values_stand_for_lists(self) -> None:
        self.assert_same(
            "image='i', files='.', data=Data('d'), expose=5432, build=Build('make', 'in', 'out')",
            """image='i', files=[Files('.')], data=[Data('d')], expose=[Expose('port5432', 5432, target=5432)],
            build=Build(command='make', inputs=['in'], output=['out']), cpu=0""",
        )

    def test_json_has_the_same_short_form(self) -> None:
        fields = {"command": "a", "files": ["x", {"name": "tls", "file": "k"}], "expose": 80, "ram": 64 << 20}
        fields["build"] = {"command": "make", "output": "out"}
        self.assertEqual(
            self.short(
                "command='a', files=['x', Secret('tls', file='k')], expose=80, ram='64MB',"
                "build=Build('make', output='out')"
            ),
            self.job(json.dumps(dict(KEY, **fields)), is_json=True),
        )

    def test_explicit_values_win(self) -> None:
        job = self.short(
            "command='a', expose=80, env={'PORT': '1'}, isolate=False, setuid=True, cpu=1, ram=GB, disk=GB,"
            "update_config=UpdateConfig(overlap=False, watch_secs=45)"
        )
        runtime = job["config"]["taskConfig"]["runtime"]
        self.assertEqual({"PORT": "1"}, runtime["env"])
        self.assertFalse(runtime.get("burst") or runtime.get("hasNoNewPrivileges"))
        update = job["job"]["update_config"]
        self.assertEqual((False, 45), (update["overlap"], update["watch_secs"]))

    def test_overlap_is_no_default_where_it_is_impossible(self) -> None:
        for fields in ("expose=1, data='d'", "expose=1, instances='per-host'", "expose=Expose('a', 1, target=1)"):
            self.assertNotIn("overlap", self.short("command='a', " + fields)["job"]["update_config"])

    def test_command_runs_in_the_shell_of_an_image(self) -> None:
        job = self.short("image='i', command='a && b', expose=80")["job"]
        self.assertEqual(["/bin/sh", "-c", "a && b"], job["entrypoint"] + job["command"])
        self.assertNotIn("target", job["expose"][0])
        self.assertNotIn("workdir", job)
        self.assertEqual("/mnt/mesos/sandbox", self.short("image='i', command='a', files='.'")["job"]["workdir"])

    def test_image_has_the_defaults_however_it_is_written(self) -> None:
        for fields in "image='i'", "container=Docker(image='i')":
            job = self.short(fields)["job"]
            self.assertEqual((["cpu", "ram", "disk"], True), (job["burst"], job["clean_workdir"]), fields)

    def test_container_with_a_task_keeps_the_meaning_of_apache_aurora(self) -> None:
        for processes in "", "processes=[Process(name='a', cmdline='a')]":
            task = "Task(name='t', resources=Resources(cpu=1, ram=GB, disk=GB), %s)" % processes
            job = self.short("container=Docker(image='i'), task=" + task)["job"]
            self.assertFalse({"burst", "clean_workdir", "network_allow", "setuid"} & set(job))

    def test_errors_name_the_field_as_written(self) -> None:
        for fields, field in [
            ("command=' '", "command"),
            ("command=['a']", "command"),
            ("command='{{unbound}}'", "command"),
            ("command='a {{secret[db]}}'", "command"),
            ("command='a', task=SimpleTask('a', 'b')", "command"),
            ("ram='1GB', task=SimpleTask('a', 'b')", "ram"),
            ("command='a', ram=512", "ram"),
            ("command='a', disk='much'", "disk"),
            ("command='a', cpu=-1", "cpu"),
            ("command='a', clean_upload=False", "clean_upload"),
            ("command='a', burst='gpu'", "burst"),
            ("command='a', image='i', entrypoint=['e']", "entrypoint"),
        ]:
            self.assertEqual("Job." + field, self.load(source(fields))["error"]["field"], fields)

    def test_wrong_types_in_json_are_errors(self) -> None:
        for name in ("task", "env", "update_config", "build", "expose", "ram"):
            # A string is a valid build.
            for value in [[[1]]] if name == "build" else ["x", [[1]]]:
                job = {**KEY, "command": "a", "expose": 80, name: value}
                self.assertIn("error", self.load(json.dumps(job), is_json=True), job)

    def test_long_expose_equals_a_bare_port(self) -> None:
        def exposed(fields: str) -> Any:
            return self.job(source(fields))["job"]["expose"][0]

        self.assertEqual(exposed("command='a', expose=80"), exposed("command='a', expose=Expose('http', 80)"))
        for port in "Expose('http', 80, http=False)", "Expose('db', 80)":
            self.assertFalse(exposed("command='a', expose=" + port).get("http"), port)
        self.assertEqual(exposed("image='i', expose=Expose('http', 80)")["target"], 80)
        self.assertEqual(exposed("image='i', expose=Expose('http', 80, target=81)")["target"], 81)
        self.assertEqual(exposed("image='i', expose=Expose('redis', 6379)")["target"], 6379)
        for fields in "command='a'", "command=['{{thermos.ports[db]}}']", "env={'A': '{{thermos.ports[db]}}'}":
            self.assertNotIn("target", exposed("image='i', expose=Expose('db', 80), " + fields))

    def test_edition_changes_no_short_job(self) -> None:
        for fields in "command='a', files='.', expose=Expose('http', 80)", "image='i', expose=80":
            for edition in 2, 3:
                self.assertEqual(self.job(source(fields)), self.job("edition = %d\n" % edition + source(fields)))
            self.assertIn("Remove that line", self.load("edition = 1\n" + source(fields))["error"]["message"])
        task = source("task=SimpleTask('a', 'b')")
        self.assertEqual(self.job(task), self.job("edition = 1\n" + task))

    def test_uploads_of_every_job_leave_out_what_git_ignores(self) -> None:
        for fields in "command='a'", "task=SimpleTask('a', 'b')":
            self.assertIs(True, self.short("files='.', " + fields)["job"]["files"][0]["gitignore"])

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
                         resources=Resources(cpu=0.05, ram=1536*MB, disk=64*MB)),
            expose=[Expose('http', 80), Expose('port81', 81)], env={'PORT': '{{thermos.ports[http]}}'},
            burst=['cpu', 'disk'], setuid=False, rerun=True, update_config=UpdateConfig(overlap=True)""",
        )

    def test_processes_keep_the_defaults_in_edition_2(self) -> None:
        task = "task=Task(processes=[Process(name='main', cmdline='a'), Process(name='b', cmdline='b')])"
        one, two = (self.job("edition = 2\n" + source("expose=80, " + it))["job"] for it in ("command='a'", task))
        del two["task"]["processes"][1]
        self.assertEqual(one, two)
        self.assertFalse({"env", "setuid", "rerun"} & set(self.short("expose=80, cpu=1, " + task)["job"]))

    def test_single_values_stand_for_lists(self) -> None:
        self.assert_same(
            "image='i', files='.', data=Data('d'), expose=5432, build=Build('make', 'in', 'out')",
            """image='i', files=[Files('.')], data=[Data('d')], expose=[Expose('port5432', 5432, target=5432)],
            build=Build(command='make', inputs=['in'], output=['out']), cpu=0.05, burst='cpu'""",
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
            "command='a', expose=80, env={'PORT': '1'}, setuid=True, cpu=1, ram=GB, disk=GB,"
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

    def test_image_with_a_complete_key_keeps_its_limits(self) -> None:
        job = self.short("image='i', command=['a']")["job"]
        self.assertEqual(512 << 20, job["task"]["resources"]["ram"])
        self.assertFalse({"burst", "setuid", "rerun"} & set(job))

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
            ("command='a', burst='gpu'", "burst"),
            ("command='a', image='i', entrypoint=['e']", "entrypoint"),
        ]:
            self.assertEqual("Job." + field, self.load(source(fields))["error"]["field"], fields)

    def test_wrong_types_in_json_are_errors(self) -> None:
        for name in ("task", "env", "update_config", "build", "expose", "ram"):
            for value in ("x", [[1]]):
                job = {**KEY, "command": "a", "expose": 80, name: value}
                self.assertIn("error", self.load(json.dumps(job), is_json=True), job)

    def test_long_expose_equals_a_bare_port_in_edition_3(self) -> None:
        def exposed(edition: int, fields: str) -> Any:
            return self.job("edition = %d\n" % edition + source(fields))["job"]["expose"][0]

        self.assertEqual(exposed(3, "command='a', expose=80"), exposed(3, "command='a', expose=Expose('http', 80)"))
        for edition, port in (3, "Expose('http', 80, http=False)"), (3, "Expose('db', 80)"), (2, "Expose('http', 80)"):
            self.assertFalse(exposed(edition, "command='a', expose=" + port).get("http"), port)
        self.assertEqual(exposed(3, "image='i', expose=Expose('http', 80)")["target"], 80)
        self.assertEqual(exposed(3, "image='i', expose=Expose('http', 80, target=81)")["target"], 81)
        self.assertEqual(exposed(3, "image='i', expose=Expose('redis', 6379)")["target"], 6379)
        for fields in "command='a'", "command=['{{thermos.ports[db]}}']", "env={'A': '{{thermos.ports[db]}}'}":
            self.assertNotIn("target", exposed(3, "image='i', expose=Expose('db', 80), " + fields))
        self.assertNotIn("target", exposed(2, "image='i', expose=Expose('http', 80)"))

    def test_edition_3_only_adds_defaults_to_edition_2(self) -> None:
        short = "command='a', files=['.', Secret('key', file='k')]"
        long = "command='a', files=[Files('.', gitignore=True), Secret('key', file='k')]"
        self.assertEqual(
            self.job("edition = 3\n" + source(short)),
            self.job("edition = 2\n" + source(long + ", clean_workdir=True, clean_upload=True")),
        )

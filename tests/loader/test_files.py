"""Evaluation of job files: names, include(), and error locations."""

import contextlib
import io
import os
import tempfile
import unittest

from support import HERE, JOB, LoaderTest, load


class Running(LoaderTest):
    def test_files_are_python(self):
        text = """
import getpass, os
def make(n):
  return Process(name = 'p%d' % n, cmdline = 'echo {}'.format(n))
jobs = [Job(cluster = c, role = 'r', environment = 'e', name = 'n', task = Task(
  processes = [make(n) for n in range(2)],
  resources = Resources(cpu = 0.5 * 2, ram = 1*GB, disk = 2*GB))) for c in ('one', 'two')]
"""
        self.assertEqual(["one", "two"], [job["key"]["cluster"] for job in self.jobs(text)])

    def test_all_schema_names_are_defined(self):
        words = """
BYTES KB MB GB TB AURORA_EXECUTOR_NAME Boolean Choice Default Empty Enum Environment Float Integer List Map
MustacheParser Namable Ref Required String Struct Type TypeCheck TypeFactory Process Logger RotatePolicy Task
Constraint Resources ThermosContext MesosContext Job MesosJob Service UpdateConfig QueueUpdateStrategy
BatchUpdateStrategy VariableBatchUpdateStrategy HealthCheckConfig HealthCheckerConfig HttpHealthChecker
ShellHealthChecker LifecycleConfig HttpLifecycleConfig Announcer Container Docker Parameter Mesos AppcImage
DockerImage Volume Mode VolumeMode PartitionPolicy Metadata ExecutorConfig PercentageSlaPolicy CountSlaPolicy
CoordinatorSlaPolicy MesosTaskInstance DefaultHealthChecker DefaultLifecycleConfig DisableLifecycle order
SimpleTask SequentialTask Tasks Processes Units Options combine_tasks concat_tasks java_options python_options
include
"""
        self.job("for word in '''%s'''.split(): eval(word)\n%s" % (words, JOB))

    def test_sizes_are_powers_of_1024(self):
        self.job("assert (BYTES, KB, MB, GB, TB) == tuple(1024 ** n for n in range(5))\n" + JOB)

    def test_old_imports_and_builtins_work(self):
        text = """
from pystachio import *
from apache.aurora.config.schema.base import Job as OtherJob
from twitter.common import log
assert OtherJob is Job and isinstance(u'x', unicode) and list(xrange(2)) == [0, 1]
"""
        self.job(text + JOB)

    def test_hooks_are_listed_for_jobs_that_enable_them(self):
        before = "class Veto(object):\n  pass\ndef ask():\n  pass\nhooks = [Veto(), ask]"
        self.assertEqual([], self.one(before=before)["hooks"])
        enabled = self.one(job="enable_hooks = True", before=before)
        self.assertEqual(["Veto", "ask"], enabled["hooks"])
        self.assertEqual([], self.one(job="enable_hooks = True")["hooks"])

    def load_bytes(self, data):
        """Loads a file with these bytes, directly or through include()."""
        with tempfile.TemporaryDirectory() as folder:
            inner = os.path.join(folder, "inner.aurora")
            with open(inner, "wb") as stream:
                stream.write(data)
            outer = os.path.join(folder, "outer.aurora")
            with open(outer, "w") as stream:
                stream.write("include('inner.aurora')\n")
            answer = load(inner)
            if "error" not in answer:
                self.assertEqual(answer, load(outer))
            return answer

    def test_common_encodings_are_accepted(self):
        text = JOB.replace("'true'", "'''caf\u00e9\n'''")
        latin = "# -*- coding: latin-1 -*-\n" + text
        for data in (
            text.encode("utf-8-sig"),
            text.encode("utf-16"),
            text.encode("utf-16-le"),
            text.encode("utf-16-be"),
            text.encode("utf-32"),
            text.replace("\n", "\r\n").encode("utf-16"),
            text.replace("\n", "\r\n").encode("utf-8"),
            text.replace("\n", "\r").encode("utf-8"),
            latin.encode("latin-1"),
        ):
            answer = self.load_bytes(data)
            self.assertNotIn("error", answer, (data[:20], answer.get("error")))
            [process] = answer["jobs"][0]["job"]["task"]["processes"]
            self.assertEqual("caf\u00e9\n", process["cmdline"], data[:20])
        error = self.load_bytes(text.encode("latin-1"))["error"]
        self.assertEqual("syntax", error["kind"])
        self.assertIn("save the file as UTF-8", error["message"])
        error = self.load_bytes(b"\xff\xfe\x00\xdc")["error"]
        self.assertIn("looks like UTF-16", error["message"])

    def test_division_used_as_text_warns(self):
        def said(text, job=JOB):
            with contextlib.redirect_stderr(io.StringIO()) as err:
                self.load(text + "\n" + job)
            return err.getvalue()

        for use in ("'-Xmx%sm' % (512*MB / MB)", "'-Xmx{}m'.format(512*MB / MB)", "str(512 / 1)"):
            warning = said("\nx = " + use)
            self.assertIn(" WARN] test.aurora:2: a quotient becomes the text 512.0", warning)
            self.assertIn("wrote as 512;", warning)
        job = JOB.replace("'true'", "7 / 2")
        self.assertIn("the text 3.5, which Python 2 wrote as 3;", said("", job))
        for fine in (
            "x = '%d %.1f' % (4 / 2, 4 / 2)",
            "x = '%s' % (4 // 2)",
            "x = '%s' % (1.0 / 2)",
            "x = Resources(cpu = 1 / 2, ram = 3*GB / 2, disk = GB)",
            "assert 1 / 2 == 0.5 and sorted([3 / 2, 1]) == [1, 1.5] and isinstance(1 / 2, float)",
            "import json\nassert json.dumps(4 / 2) == '2.0'",
        ):
            self.assertEqual("", said(fine), fine)
        self.assertEqual("", said("from __future__ import division\nx = '%s' % (4 / 2)"))
        error = self.error("\n\nx = 1 / 0")
        self.assertEqual("ZeroDivisionError: division by zero", error["message"])
        self.assertEqual(3, error["line"])

    def test_file_without_jobs_lists_none(self):
        for text in ("", "x = 1", "jobs = []"):
            self.assertEqual([], self.jobs(text, want="list"))
            self.assertEqual("selection", self.error(text)["kind"])
        self.assertIn("--read-json", self.error('{"service": true}')["message"])

    def test_includes_share_namespace_and_resolve_relative_paths(self):
        answer = self.load_file("everything.aurora")
        self.assertEqual(
            ["docker", "mesos", "appc"], [job["key"]["name"] for job in answer["jobs"]]
        )

    def test_last_assignment_wins(self):
        self.assertEqual("n", self.job("jobs = [1]\n" + JOB)["key"]["name"])


class Places(LoaderTest):
    def assert_place(self, error, kind, line, words, field=None):
        found = (error["kind"], error["line"], error["field"])
        self.assertEqual((kind, line, field), found, error)
        self.assertIn(words, error["message"])

    def test_missing_files(self):
        error = self.load_file("nothing.aurora")["error"]
        self.assertEqual("not_found", error["kind"])
        self.assertEqual("nothing.aurora", os.path.basename(error["file"]))

    def test_directories(self):
        self.assertEqual("not_found", self.load_file("parts")["error"]["kind"])

    def test_missing_includes_name_the_line(self):
        error = self.error("\n\ninclude('/no/such/file')")
        self.assertIn("include() needs a file", error["message"])
        path = os.path.join(HERE, "cases", "circle", "missing.aurora")
        error = self.load_file("missing_include.aurora")["error"]
        self.assert_place(error, "not_found", 2, "there is no such file")
        self.assertNotEqual(path, error["file"])

    def test_included_errors_show_include_chain(self):
        error = self.load_file("includes_error.aurora")["error"]
        self.assert_place(error, "exception", 2, "KeyError: 'missing'")
        self.assertEqual("inner.aurora", os.path.basename(error["file"]))
        places = [os.path.basename(place) for place in error["included_from"]]
        self.assertEqual(["outer.aurora:3", "includes_error.aurora:2"], places)

    def test_include_cycles_are_detected(self):
        error = self.load_file("circle", "a.aurora")["error"]
        self.assert_place(error, "exception", 2, "includes itself")
        self.assertEqual("b.aurora", os.path.basename(error["file"]))

    def test_syntax_errors(self):
        self.assert_place(self.error("x = 1\ny = = 2\n"), "syntax", 2, "y = = 2")
        self.assert_place(self.error("x = 1\nprint 'x'\n"), "syntax", 2, "Python 3")
        self.assert_place(self.error("x = 1\n\tif:\n"), "syntax", 2, "SyntaxError")
        self.assertEqual("syntax", self.error("x = '\0'")["kind"])

    def test_exceptions_name_innermost_user_line(self):
        self.assert_place(self.error("\nx = 1 / 0\n"), "exception", 2, "ZeroDivisionError")
        text = "import json\ndef f():\n  return json.loads('{')\n\nf()\n"
        self.assert_place(self.error(text), "exception", 3, "JSONDecodeError")
        self.assert_place(self.error("\nundefined_name"), "exception", 2, "NameError")
        self.assert_place(self.error("\n{}.iteritems()"), "exception", 2, "use items")

    def test_string_annotations_resolve_in_the_file(self) -> None:
        self.job(
            "import dataclasses, typing\n"
            "@dataclasses.dataclass\n"
            "class Site:\n"
            "  task: 'Task'\n"
            "assert typing.get_type_hints(Site) == {'task': Task}\n" + JOB
        )

    def test_job_file_cannot_exit_loader(self):
        self.assert_place(self.error("import sys\nsys.exit(0)"), "exception", 2, "SystemExit")

    def test_exceptions_after_evaluation_are_reported(self):
        text = (
            "class Odd(list):\n  def __iter__(self):\n    raise KeyError('odd')\njobs = Odd([1])\n"
        )
        self.assert_place(self.error(text), "exception", 3, "KeyError: 'odd'")

    def test_unknown_attributes_name_line_and_field(self):
        text = "p = Process(\n  name = 'p',\n  cmd = 'true')\n"
        self.assert_place(self.error(text), "type", 3, "no attribute 'cmd'", "Process.cmd")

    def test_wrong_values_name_line_and_field(self):
        text = "t = Task(\n  name = 't',\n  resources = {\n    'cpu': [1]})\n"
        self.assert_place(self.error(text), "type", 3, "expected a number", "Task.resources.cpu")
        text = "t = Task(\n  processes = [\n    'echo'])\n"
        self.assert_place(self.error(text), "type", 2, "expected a Process", "Task.processes[0]")

    def test_enums_name_line_and_field(self):
        text = "\nl = Logger(mode = 'none')"
        self.assert_place(self.error(text), "type", 2, "one of standard, rotate", "Logger.mode")

    def test_late_errors_name_line_of_value(self):
        text = """
r = Resources(
  cpu = 'two',
  ram = 1*MB, disk = 1*MB)
t = Task(processes = [Process(name = 'p', cmdline = 'x')], resources = r)
jobs = [Job(cluster = 'c', role = 'r', environment = 'e', task = t)]
"""
        error = self.error(text)
        self.assert_place(error, "type", 3, "a number, got 'two'", "Job.task.resources.cpu")

    def test_missing_attributes_name_the_line_of_the_struct(self):
        text = """
p = Process(name = 'p')
t = Task(processes = [p], resources = Resources(cpu = 1, ram = 1*MB, disk = 1*MB))
jobs = [Job(cluster = 'c', role = 'r', environment = 'e', task = t)]
"""
        error = self.error(text)
        self.assert_place(error, "type", 2, "required", "Job.task.processes[0].cmdline")

    def test_references_without_a_value_name_line_and_field(self):
        text = JOB.replace("'true'", "'echo {{profile.x}}'")
        error = self.error(text)
        field = "Job.task.processes[0].cmdline"
        self.assert_place(error, "unbound", 3, "{{profile.x}} has no value", field)

    def test_overrides_report_their_own_line(self):
        text = "p = Process(name = 'p', cmdline = 'x')\n" + JOB.replace(
            "Process(name = 'p', cmdline = 'true')", "p(\n    max_failures = 'x')"
        )
        error = self.error(text)
        self.assert_place(error, "type", 5, "whole number", "Job.task.processes[0].max_failures")


class Selecting(LoaderTest):
    KEY = {"cluster": "c", "role": "r", "environment": "e", "name": "n"}

    def test_one_of_many(self):
        text = JOB + "jobs = [jobs[0](name = n) for n in ('m', 'n', 'o')]"
        self.assertEqual(3, len(self.jobs(text)))
        self.assertEqual(self.KEY, self.job(text, select=self.KEY)["key"])

    def test_none(self):
        error = self.error(JOB, select=dict(self.KEY, name="x"))
        self.assertEqual("selection", error["kind"])
        self.assertIn("no job c/r/e/x; the file defines:\n  c/r/e/n", error["message"])

    def test_several(self):
        error = self.error(JOB + "jobs = jobs * 2", select=self.KEY)
        self.assertIn("c/r/e/n occurs 2 times", error["message"])

    def test_missing_environments_are_shown(self):
        text = JOB + "jobs = [jobs[0](environment = Empty)]"
        self.assertIn("c/r/{MISSING}/n", self.error(text, select=self.KEY)["message"])
        listed = self.load(text, want="list")["jobs"]
        self.assertEqual("{MISSING}", listed[0]["key"]["environment"])

    def test_files_need_jobs(self):
        for text in ("", "jobs = []", "jobs = 5", JOB + "jobs = jobs[0]"):
            self.assertEqual("selection", self.error(text)["kind"])
        error = self.error(JOB + "jobs = [jobs[0], 'x']")
        self.assertEqual(("type", "jobs[1]"), (error["kind"], error["field"]))

    def test_jobs_need_a_cluster_a_role_and_processes(self):
        for name in ("cluster", "role", "task"):
            text = JOB + "\njobs = [jobs[0](%s = Empty)]" % name
            error = self.error(text)
            self.assertEqual(("Job." + name, 6), (error["field"], error["line"]))
        error = self.error(JOB.replace("processes = [Process(name = 'p', cmdline = 'true')],", ""))
        self.assertEqual("Job.task.processes", error["field"])


class Binding(LoaderTest):
    TEXT = (
        JOB.replace("'true'", "'{{profile.x}} {{y}}'")
        + "jobs = [jobs[0].bind(profile = {'x': 1}, y = 2)]"
    )

    def command(self, *bindings):
        job = self.job(self.TEXT, bindings=list(bindings))
        return job["job"]["task"]["processes"][0]["cmdline"]

    def test_command_line_bindings_take_precedence(self):
        self.assertEqual("1 2", self.command())
        self.assertEqual("9 8", self.command(["profile.x", "9"], ["y", "8"]))
        self.assertEqual("7 2", self.command(["profile.x", "9"], ["profile.x", "7"]))

    def test_bindings_affect_job_selection(self):
        text = JOB.replace("name = 'n'", "name = '{{which}}'")
        job = self.job(text, bindings=[["which", "n"]], select=Selecting.KEY)
        self.assertEqual("n", job["key"]["name"])

    def test_binding_syntax_is_validated(self):
        error = self.error(JOB, bindings=[["a-b", "1"]])
        self.assertIn("--bind a-b=1", error["message"])

    def test_role_and_cluster_are_bound(self):
        text = JOB.replace("'true'", "'{{mesos.role}} {{mesos.cluster}} {{thermos.user}}'")
        self.assertEqual("r c r", self.job(text)["job"]["task"]["processes"][0]["cmdline"])


if __name__ == "__main__":
    unittest.main()

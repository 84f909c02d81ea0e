"""The loader as a separate process, as the client runs it."""

import json
import os
import subprocess
import sys
import unittest

from support import JOB, ROOT, LoaderTest, request

LOADER = os.path.join(ROOT, "src", "client", "loader")


def read(name):
    with open(os.path.join(LOADER, name)) as stream:
        return stream.read()


def modules():
    named = {"aurora_loader": read("__init__.py")}
    for name in os.listdir(LOADER):
        if name.endswith(".json"):
            named[name] = read(name)
        elif name.endswith(".py") and name not in ("__init__.py", "boot.py"):
            named["aurora_loader." + name[:-3]] = read(name)
    return json.dumps(named).encode()


def converse(*requests, flags=()):
    """Returns the responses and the loader's stderr."""
    size = modules()
    text = b"%d\n%s" % (len(size), size)
    text += b"".join(json.dumps(one).encode() + b"\n" for one in requests)
    child = subprocess.Popen(
        [sys.executable, *flags, "-s", "-b", "-c", read("boot.py")],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    out, err = child.communicate(text)
    return [json.loads(line) for line in out.decode().splitlines()], err.decode()


class Protocol(LoaderTest):
    def test_job_file_output_goes_to_stderr(self):
        noise = """
import os, sys
print('printed')
sys.stdout.write('written\\n')
os.write(1, b'raw\\n')
os.system('echo from a shell')
"""
        answers, err = converse(request("a.aurora", source=noise + JOB))
        self.assertEqual("n", answers[0]["jobs"][0]["job"]["name"])
        for words in ("printed", "written", "raw", "from a shell"):
            self.assertIn(words, err)

    def test_job_file_cannot_read_stdin(self):
        text = "import sys\nassert sys.stdin.read() == ''\n" + JOB
        answers, err = converse(request("a.aurora", source=text), request("b.aurora", source=JOB))
        self.assertEqual(2, len(answers), err)
        self.assertNotIn("error", answers[0])

    def test_importlib_util_needs_no_import_of_its_own(self):
        # Without -S, a .pth file may import it first.
        answers, _ = converse(request("a.aurora", source="import importlib\nimportlib.util\n" + JOB), flags=["-S"])
        self.assertNotIn("error", answers[0])

    def test_requests_share_no_state(self):
        left = request("a.aurora", source="left = 1\n" + JOB)
        answers, _ = converse(left, request("b.aurora", source="left\n" + JOB))
        self.assertIn("NameError", answers[1]["error"]["message"])

    def test_other_versions_are_rejected(self):
        answers, _ = converse(request("a.aurora", source=JOB, version=2))
        self.assertIn("version 1", answers[0]["error"]["message"])

    def test_tasks_are_exported_on_request(self):
        around = {"cluster": "c", "role": "r", "environment": "e"}
        one = "export(Task(name='%s', processes=[Process(name='p', cmdline='true')]))\n"
        both = one % "a" + one % "b"
        bad = "export({'naem': 'a'})"
        asked = [
            request("a.thermos", source=both, exports=around),
            request("a.thermos", source=bad, exports=around),
            request("a.thermos", source=both),
        ]
        answers, _ = converse(*asked)
        jobs = [one["job"] for one in answers[0]["jobs"]]
        self.assertEqual(["a", "b"], [job["task"]["name"] for job in jobs])
        self.assertEqual({"r"}, {job["role"] for job in jobs})
        self.assertEqual("export[0].naem", answers[1]["error"]["field"])
        self.assertIn("NameError", answers[2]["error"]["message"])

    def test_errors_keep_their_location(self):
        answers, _ = converse(request("a.aurora", source="\nProcess(nam = 1)"))
        self.assertEqual(
            ("a.aurora", 2), (answers[0]["error"]["file"], answers[0]["error"]["line"])
        )

    def test_bytes_are_not_rendered_with_repr(self):
        got = "import subprocess\ngot = subprocess.check_output(['echo', '1.2'])\n"
        for use in (
            "x = 'run --version=%s' % got",
            "x = 'run {}'.format(got)",
            "x = str(got)",
            "x = got == '1.2\\n'",
            "x = java_options(version = got)",
        ):
            [answer], _ = converse(request("a.aurora", source=got + use + "\n" + JOB))
            self.assertIn("error", answer, use)
            self.assertEqual(3, answer["error"]["line"], use)
            self.assertIn("write .decode()", answer["error"]["message"], use)
        own = "import warnings\nx = repr(got)\nprint('got', got, end = '')\nwarnings.warn('mine')\n"
        [answer], err = converse(request("a.aurora", source=got + own + JOB))
        self.assertNotIn("error", answer)
        self.assertIn("mine", err)
        self.assertIn("got 1.2\n", err)


if __name__ == "__main__":
    unittest.main()

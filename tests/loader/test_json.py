"""JSON job files."""

import json
import unittest

from support import LoaderTest

JOB = {
    "cluster": "c",
    "role": "r",
    "environment": "e",
    "task": {
        "processes": [{"name": "p", "cmdline": "true"}],
        "resources": {"cpu": 1, "ram": 1048576, "disk": 1048576},
    },
}


class JsonFiles(LoaderTest):
    def load_json(self, data, **more):
        text = data if isinstance(data, str) else json.dumps(data, indent=1)
        return self.load(text, is_json=True, **more)

    def test_single_job(self):
        answer = self.load_json(JOB)
        self.assertEqual("p", answer["jobs"][0]["key"]["name"])

    def test_duplicate_keys_warn_and_the_last_value_wins(self):
        job = json.dumps(dict(JOB, instances=3, tier=None, service=True, priority=-1))
        job = job.replace('"cpu"', '\n"cpu": 0.5,\n"\\u0063pu"').replace("{", '{"instances": 2,', 1)
        answer = self.load_json('{"jobs": [%s,\n%s]}' % (json.dumps(dict(JOB, name="other")), job))
        self.assertEqual(3, answer["jobs"][1]["config"]["instanceCount"])
        first, second = answer["warnings"]
        self.assertIn(':2: duplicate key "instances"', first)
        self.assertIn(':3: duplicate key "cpu"', second)

    def test_fractions_are_truncated_with_a_warning(self):
        for answer in self.load_json(dict(JOB, instances=2.7)), self.load(self.text("instances=2.7")):
            self.assertEqual(2, answer["jobs"][0]["config"]["instanceCount"])
            [warning] = answer["warnings"]
            self.assertIn("Job.instances: 2.7 is truncated to 2", warning)
        [warning] = self.load(self.text(process="min_duration=0.5"))["warnings"]
        self.assertIn(":2: Job.task.processes[0].min_duration: 0.5 is truncated to 0", warning)
        harmless = self.text("instances=2.0", "resources=Resources(cpu=0.5, ram=0.1*GB, disk=0.1*GB)")
        self.assertEqual([], self.load(harmless)["warnings"])

    def test_list_of_jobs(self):
        answer = self.load_file("jobs.json", is_json=True, bindings=[["x", "y"]])
        self.assertEqual(["p", "q"], [job["key"]["name"] for job in answer["jobs"]])
        self.assertEqual("echo y", answer["jobs"][0]["job"]["task"]["processes"][0]["cmdline"])
        self.assertIn("docker", answer["jobs"][1]["config"]["taskConfig"]["container"])

    def test_inspect_output_round_trips(self):
        first = self.load_json(JOB)["jobs"][0]
        self.assertEqual(first, self.load_json(first["job"])["jobs"][0])

    def test_late_errors_name_the_line(self):
        error = self.load_file("jobs.json", is_json=True)["error"]
        self.assertEqual(
            ("unbound", 4, "jobs[0].task.processes[0].cmdline"),
            (error["kind"], error["line"], error["field"]),
        )

    def test_early_errors_name_the_line(self):
        bad = json.loads(json.dumps(JOB))
        bad["task"]["processes"][0]["cmdlin"] = "x"
        error = self.load_json({"jobs": [JOB, bad]})["error"]
        self.assertEqual("jobs[1].task.processes[0].cmdlin", error["field"])
        lines = json.dumps({"jobs": [JOB, bad]}, indent=1).split("\n")
        self.assertIn('cmdlin"', lines[error["line"] - 1])

    def test_missing_members_name_the_line_of_their_object(self):
        bad = json.loads(json.dumps(JOB))
        del bad["task"]["resources"]["ram"]
        error = self.load_json(bad)["error"]
        self.assertEqual("Job.task.resources.ram", error["field"])
        lines = json.dumps(bad, indent=1).split("\n")
        self.assertIn('"resources": {', lines[error["line"] - 1])

    def test_syntax_errors_name_the_line(self):
        error = self.load_json('{"jobs": [\n{,]}')["error"]
        self.assertEqual(("syntax", 2), (error["kind"], error["line"]))
        self.assertEqual("syntax", self.load_json("[" * 100000)["error"]["kind"])

    def test_other_shapes_are_rejected(self):
        for bad in ([], 3, {"jobs": {}}, {"jobs": [], "x": 1}, {"jobs": [3]}, {"jobs": []}):
            self.assertIn("error", self.load_json(bad), bad)


if __name__ == "__main__":
    unittest.main()

"""Every schema field has an effect, or the loader warns that it has none."""

import copy
import glob
import json
import os
import re
import unittest

from support import ROOT, LoaderTest, names

SCHEMA = names()
MB = SCHEMA["MB"]

# Two valid values for fields that do not accept the generic ones.
VALUES = {
    "ExecutorConfig.name": ("AuroraExecutor", "other"),
    "Job.burst": ("cpu", "ram"),
    "Job.cron_collision_policy": ("KILL_EXISTING", "CANCEL_NEW"),
    "Job.disk": ("8MB", "16MB"),
    "Job.instances": (3, 4),
    "Job.network": ("host", "private"),
    "Job.ram": ("8MB", "16MB"),
    "Job.stop_signal": ("INT", "HUP"),
    "Job.workdir": ("/a", "/b"),
    "Notify.format": ("json", "ntfy"),
    "Notify.url": ("https://a.example", "https://b.example"),
    "Process.stop_signal": ("INT", "HUP"),
    "Resources.disk": (8 * MB, 16 * MB),
    "Resources.ram": (8 * MB, 16 * MB),
    "UpdateConfig.max_total_failures": (0, 1),
    "UpdateConfig.pulse_interval_secs": (60, 90),
}
# These conflict with the container and the task of a full job.
IMAGE_FIELDS = ("image", "entrypoint", "command", "user", "workdir", "stop_signal", "init", "cpu", "ram", "disk")
# These depend on the container too; test_isolation.py covers them.
CONTAINER_FIELDS = ("isolate", "paths", "network_allow")
# `clean_upload` has only one valid value.
OMITTED_FIELDS = (*IMAGE_FIELDS, *CONTAINER_FIELDS, "clean_upload")
USUAL = {
    "Boolean": (False, True),
    "Float": (1.5, 2.5),
    "Integer": (1, 2),
    "String": ("a", "b"),
}


def sample(kind, label, path, turn, leaves):
    """Returns a fully populated value of a type, and records an alternative value for each leaf.

    `turn` selects among the alternatives of a choice.
    """
    if hasattr(kind, "_fields"):
        return {
            name: sample(
                field.type, "%s.%s" % (kind.__name__, name), path + (name,), turn, leaves
            )
            for name, field in kind._fields.items()
            # Only some secrets can be files.
            if name != "file" or path[0] in ("env", "files")
            # A backup is a job of its own; see test_backup.py.
            if name != "backup"
        }
    if hasattr(kind, "_item"):
        return [sample(kind._item, label, path + (0,), turn, leaves)]
    if hasattr(kind, "_key"):
        return {"k": sample(kind._value, label, path + ("k",), turn, leaves)}
    if hasattr(kind, "_alternatives"):
        alternatives = kind._alternatives
        return sample(alternatives[turn % len(alternatives)], label, path, turn, leaves)
    usual = getattr(kind, "_values", None) or USUAL[kind.__name__]
    one, other = VALUES.get(label, usual[:2])
    leaves.append((label, path, other))
    return one


def changed(job, path, value):
    job = copy.deepcopy(job)
    place = job
    for step in path[:-1]:
        place = place[step]
    place[path[-1]] = value
    return job


def known_to_the_executor():
    """The JSON keys that the executor reads: the fields of JobData, and the names in quotes in its source."""
    with open(os.path.join(ROOT, "src", "shared", "model", "job_data", "mod.rs"), encoding="utf-8") as stream:
        declarations = stream.read().split("#[cfg(test)]")[0]
    names = set(re.findall(r"^ +(\w+): ", declarations, re.M) + re.findall(r'"(\w+)"', declarations))
    for file in glob.glob(os.path.join(ROOT, "src", "host", "executor", "*.rs")):
        with open(file, encoding="utf-8") as stream:
            names.update(re.findall(r'"(\w+)"', stream.read()))
    return names


class Effects(LoaderTest):
    def answer(self, job):
        text = "import json\njobs = [Job(json.loads(%r))]\nhooks = [len]" % json.dumps(job)
        return self.load(text)

    def test_each_field_has_effect_warning_or_error(self):
        executor = known_to_the_executor()
        idle = set()
        for turn in range(3):
            leaves = []
            job = sample(SCHEMA["Job"], "Job", (), turn, leaves)
            job = {name: value for name, value in job.items() if name not in OMITTED_FIELDS}
            leaves = [leaf for leaf in leaves if leaf[1][0] not in OMITTED_FIELDS]
            first = self.answer(job)
            self.assertNotIn("error", first, first.get("error"))
            said = " ".join(first["warnings"])
            for label, path, value in leaves:
                then = self.answer(changed(job, path, value))
                if "error" in then or outside(then) != outside(first):
                    continue
                self.assertNotEqual(first, then, label)
                if any("`%s`" % step in said for step in path):
                    idle.add(label)
                else:
                    self.assertIn(label.split(".")[1], executor, "%s: no effect" % label)
        self.assertEqual(
            {
                "ExecutorConfig.data",
                "Job.task_links",
                "Resources.cpu",
                "Resources.disk",
                "Resources.gpu",
                "Resources.ram",
                "Task.user",
            },
            idle,
        )

    def test_each_image_field_changes_the_request(self) -> None:
        leaves = []
        full = sample(SCHEMA["Job"], "Job", (), 1, leaves)
        job = {name: full[name] for name in ("cluster", "role", "environment", "name", *IMAGE_FIELDS)}
        first = self.answer(job)
        self.assertNotIn("error", first, first.get("error"))
        for label, path, value in leaves:
            if path[0] in IMAGE_FIELDS:
                then = self.answer(changed(job, path, value))
                self.assertNotIn("error", then, label)
                self.assertNotEqual(outside(first), outside(then), label)


def outside(answer):
    """The request to the scheduler, without the executor's data."""
    answer = copy.deepcopy(answer)
    for job in answer["jobs"]:
        # A session packs the files into the request later, and a deploy reads `rerun` and `rollback_together`.
        whole = job.pop("job")
        build = whole.get("build", [])
        steps = build if isinstance(build, list) else [build]
        job["later"] = [whole.get("files"), [it.get("inputs") for it in steps], whole.get("rerun")]
        job["later"].append(whole["update_config"].get("rollback_together"))
        del job["config"]["taskConfig"]["executorConfig"]["data"]
    return answer["jobs"]


if __name__ == "__main__":
    unittest.main()

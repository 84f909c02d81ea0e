"""Runs the suite with stages of shell commands."""

import contextlib
import io
import math
import os
import signal
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import stages
import suite
from jobs import Job, run_all
from results import LONG_ONLY, NO_ADVISORIES


class Suite(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.work, self.version = Path(directory.name), "first"

    def run_suite(self, arguments: str, *scripts: str) -> tuple[int, str]:
        """Returns the exit status and the last line."""
        jobs = [Job("fake", it, ["sh", "-c", it], directory=self.work) for it in scripts]
        table = {"fake": lambda: iter(jobs)}
        with (
            mock.patch.multiple(stages, FULL=table, RELEASE=table, WITHOUT_BUILD={"fake"}),
            mock.patch.multiple(suite, WORK=self.work, source_version=lambda: self.version),
            mock.patch.dict(os.environ, CI="true", AURORA_LONG="0", AURORA_INSTALL="0"),
            mock.patch.object(sys, "argv", ["suite", *arguments.split()]),
            mock.patch.object(signal, "signal"),
            contextlib.redirect_stdout(io.StringIO()) as output,
        ):
            return suite.main(), output.getvalue().splitlines()[-1]

    def test_test_that_does_not_start_in_time_fails_ci(self) -> None:
        self.assertEqual(self.run_suite("--all --minutes=0", "true"), (1, "0 passed, 1 failed, 0 skipped"))

    def test_test_that_is_stopped_for_time_fails_ci(self) -> None:
        with mock.patch.object(suite, "parse", lambda _: suite.Options(["fake"], is_full=True, minutes=0.06)):
            self.assertEqual(self.run_suite("", "exec sleep 60"), (1, "0 passed, 1 failed, 0 skipped"))

    def test_only_the_quick_suite_runs_fewer_seeds(self) -> None:
        for arguments, expected in ("", "1"), ("--all", "0"), ("unit", "0"), ("--only=sim", "0"):
            with mock.patch.dict(os.environ):
                suite.parse(arguments.split())
                self.assertEqual(os.environ["AURORA_QUICK"], expected, arguments)

    def test_long_job_shows_its_progress(self) -> None:
        job = Job("fake", "slow", ["sleep", "1"], progress=lambda: "half done")
        with mock.patch("jobs.PROGRESS_SECS", 0), contextlib.redirect_stdout(io.StringIO()) as output:
            run_all([job], self.work, math.inf, lambda _: None)
        self.assertIn("half done", output.getvalue())

    def test_each_mode_accepts_one_reason_for_a_skip(self) -> None:
        for arguments, accepted in ("--all", LONG_ONLY), ("--release-check", NO_ADVISORIES):
            for reason in LONG_ONLY, NO_ADVISORIES, "not root":
                status, _ = self.run_suite(arguments, f"echo 'skipped: name: {reason}'")
                self.assertEqual(status, int(reason != accepted), (arguments, reason))

    def test_release_check_repeats_only_what_has_not_passed_on_this_source(self) -> None:
        scripts = "echo >> runs", "test -e fixed"
        self.assertEqual(self.run_suite("--release-check", *scripts), (1, "1 passed, 1 failed, 0 skipped"))
        (self.work / "fixed").touch()
        self.assertEqual(self.run_suite("--release-check", *scripts), (0, "2 passed, 0 failed, 0 skipped"))
        self.assertEqual((self.work / "runs").read_text(), "\n")
        self.version = "second"
        self.run_suite("--release-check", *scripts)
        self.assertEqual((self.work / "runs").read_text(), "\n\n")

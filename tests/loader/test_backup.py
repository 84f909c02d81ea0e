"""The field backup of Data."""

from typing import Any

from support import LoaderTest


class Backups(LoaderTest):
    def answer(self, data: str, fields: str = "") -> Any:
        job = f"Service(cluster='c', role='r', environment='e', name='a', command='a', data=Data('d', {data}))"
        return self.load(f"nightly = Backup(to=Secret('s'))\njobs = [{job}({fields})]")

    def test_backup_adds_a_job_and_leaves_its_owner_unchanged(self) -> None:
        owner, backup = self.answer("backup=nightly(dump='cat {{data[d]}}/a', restore='b', keep_daily=2)")["jobs"]
        self.assertEqual(self.answer("")["jobs"][0]["config"], owner["config"])
        self.assertEqual("a-backup-d", backup["key"]["name"])
        settings = backup["config"]["taskConfig"]["runtime"]["backup"]
        self.assertEqual(["cat {{data[d]}}/a", 2, 4], [settings[it] for it in ("dump", "keepDaily", "keepWeekly")])

    def test_command_that_hides_a_failure_gets_a_warning(self) -> None:
        for dump, count in ("a && b; c", 1), ("a; b && c", 0):
            self.assertEqual(count, len(self.answer(f"backup=nightly(dump='{dump}', restore='a')")["warnings"]))

    def test_dump_without_its_users_gets_a_warning(self) -> None:
        for dump, count in ("pg_dump -p 1", 1), ("/bin/pg_dump|gzip", 1), ("pg_dump -x -O", 0), ("pg_dumpall", 0):
            self.assertEqual(count, len(self.answer(f"backup=nightly(dump='{dump}', restore='a')")["warnings"]), dump)

    def test_only_the_dump_of_a_batch_job_runs_in_another_job(self) -> None:
        for fields, expected in ("", None), ("service=False", True):
            answer = self.answer("backup=nightly(dump='a', restore='b', offline=True)", fields)
            backup = answer["jobs"][1]["config"]["taskConfig"]["runtime"]["backup"]
            self.assertEqual(expected, backup.get("runsInSharer"))
            self.assertEqual(bool(expected), "this file has none" in str(answer["warnings"]))

    def test_database_is_sent_by_name_and_not_as_commands(self) -> None:
        _, job = self.answer("backup=nightly(database='mariadb')")["jobs"]
        backup = job["config"]["taskConfig"]["runtime"]["backup"]
        self.assertEqual(["mariadb", None], [backup["database"], backup.get("dump")])

    def test_false_adds_no_job(self) -> None:
        [job] = self.answer("backup=False")["jobs"]
        self.assertTrue(job["config"]["taskConfig"]["runtime"]["data"][0]["isExpendable"])

    def test_backups_that_could_not_work_are_rejected(self) -> None:
        for data, fields, expected in [
            ("backup=True", "", "Backup(to="),
            ("backup=nightly, of='b'", "", "owns the directory"),
            ("backup=nightly(dump='a')", "", "needs `restore`"),
            ("backup=nightly(dump='a', restore='b')", "service=False", "must be a Service"),
            ("backup=nightly(dump='a', restore='b')", "expose=Expose('a', 8000, target=8000)", "clients would reach"),
            ("backup=nightly(database='sqlite')", "", "expected 'postgres' or 'mariadb'"),
            ("backup=nightly(database='postgres', restore='b')", "", "takes the place of"),
            ("backup=nightly(database='postgres')", "service=False", "own Service"),
            ("backup=nightly(database='mariadb')", "expose=Expose('a', 8000, target=8000)", "clients would reach"),
            ("backup=nightly(keep_daily=-1)", "", "out of range"),
        ]:
            self.assertIn(expected, self.answer(data, fields)["error"]["message"])

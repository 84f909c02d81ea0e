"""The fields isolate, paths and network_allow."""

from typing import Any

from support import LoaderTest


class Isolation(LoaderTest):
    def answer(self, fields: str, edition: int = 2) -> Any:
        job = f"Job(cluster='c', role='r', environment='e', name='a', command='a', {fields})"
        return self.load(f"edition = {edition}\njobs = [{job}]")

    def test_edition_chooses_the_defaults(self) -> None:
        cases: Any = [
            (1, "", None, None),
            (1, "image='a'", None, None),
            (1, "isolate=True", {"paths": []}, None),
            (2, "paths=['/b/', '/a', '/b']", {"paths": ["/a", "/b"]}, None),
            (2, "isolate=False, setuid=True", None, None),
            (2, "image='a'", None, {"host": True, "linkLocal": True}),
            (2, "image='a', network_allow='host'", None, {"host": False, "linkLocal": True}),
        ]
        for edition, fields, isolation, blocked in cases:
            runtime = self.answer(fields, edition)["jobs"][0]["config"]["taskConfig"]["runtime"]
            self.assertEqual((isolation, blocked), (runtime.get("isolation"), runtime.get("blocked")), fields)

    def test_fields_that_would_have_no_effect_are_rejected(self) -> None:
        for edition, fields, field in [
            (1, "paths='/a'", "paths"),
            (2, "setuid=True", "setuid"),
            (2, "image='a', paths='/a'", "paths"),
            (2, "image='a', isolate=False", "isolate"),
            (2, "network_allow='host'", "network_allow"),
            (2, "image='a', network_allow='all'", "network_allow"),
        ]:
            self.assertEqual(f"Job.{field}", self.answer(fields, edition)["error"]["field"])

    def test_mail_queue_gets_the_remedy_for_sendmail(self) -> None:
        for path in "/var/spool/postfix", "/var/spool/exim4/input", "/var/spool/mqueue-client":
            [warning] = self.answer(f"paths='{path}'")["warnings"]
            self.assertIn("isolate=False, setuid=True", warning)
        self.assertEqual([], self.answer("paths='/var/spool/uploads'")["warnings"])

    def test_hidden_programs_and_whole_homes_get_a_warning(self) -> None:
        path = "env={'PATH': '/home/a/node/bin:/usr/bin:bin'}"
        for fields, text in [(path, "PATH has /home/a/node/bin"), ("paths='/home/a'", "can act as its user")]:
            [warning] = self.answer(fields)["warnings"]
            self.assertIn(text, warning)
        self.assertEqual([], self.answer(f"{path}, paths='/home/a/node'")["warnings"])

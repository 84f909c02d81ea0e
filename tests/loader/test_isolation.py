"""The fields isolate, paths and network_allow."""

from typing import Any

from support import LoaderTest


class Isolation(LoaderTest):
    def answer(self, fields: str) -> Any:
        job = f"Job(cluster='c', role='r', environment='e', name='a', command='a')({fields})"
        return self.load(f"jobs = [{job}]")

    def test_defaults(self) -> None:
        cases: Any = [
            ("", {"paths": []}, None),
            ("paths=['/b/', '/a', '/b']", {"paths": ["/a", "/b"]}, None),
            ("isolate=False, setuid=True", None, None),
            ("image='a'", None, {"host": True, "linkLocal": True}),
            ("image='a', network_allow='host'", None, {"host": False, "linkLocal": True}),
        ]
        for fields, isolation, blocked in cases:
            runtime = self.answer(fields)["jobs"][0]["config"]["taskConfig"]["runtime"]
            self.assertEqual((isolation, blocked), (runtime.get("isolation"), runtime.get("blocked")), fields)

    def test_fields_that_would_have_no_effect_are_rejected(self) -> None:
        for fields, field in [
            ("command=Empty, task=SimpleTask('a', 'b'), paths='/a'", "paths"),
            ("setuid=True", "setuid"),
            ("image='a', paths='/a'", "paths"),
            ("image='a', isolate=False", "isolate"),
            ("network_allow='host'", "network_allow"),
            ("image='a', network_allow='all'", "network_allow"),
        ]:
            self.assertEqual(f"Job.{field}", self.answer(fields)["error"]["field"])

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

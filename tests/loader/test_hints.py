"""Remedies for common mistakes."""

import json

from support import JOB, LoaderTest

KEY = {"cluster": "c", "role": "r", "environment": "e", "name": "n", "command": "a"}


class Hints(LoaderTest):
    def test_habits_of_other_tools_get_their_equivalent(self) -> None:
        for fields, remedy in [
            ("ports=[80]", "expose=8000"),
            ("replicas=2", "instances=2"),
            ("volumes=['a:/b']", "data="),
            ("ExecStart='a'", "command="),
            ("environment={'A': 'b'}", "env={"),
            ("env=['A=b']", "env={"),
            ("expose='8080:80'", "Expose('http', 8080, target=80)"),
            ("image='i', data='pg:/pg'", "path='/pg'"),
            ("expose={8080: 80}", "target=80"),
            ("expose=Expose(8080, public=True)", "Expose('http', 8080)"),
            ("cpu='500m'", "cpu=0.5"),
            ("command='a {{PORT}}'", "$PORT"),
            ("build='.'", "builds no images"),
            ("service=true", "write True"),
            ("ram=null", "write None"),
            ("ram=512MB", "'512MB'"),
            ("name: 'web'", "name=..."),
            ("name=web", "'web' in quotes"),
            ("privileged=True", "remove it"),
        ]:
            message = self.error("jobs = [Job(%r)(%s)]" % (KEY, fields))["message"]
            self.assertIn(remedy, message)
            self.assertNotIn("did you mean", message)
        self.assertIn("instances=2", self.error(json.dumps({**KEY, "replicas": 2}), is_json=True)["message"])

    def test_other_formats_are_named(self) -> None:
        for text, name in [
            ("services:\n  web:\n    image: nginx\n", "YAML"),
            ("version: '3'\n", "YAML"),
            ("app = 'shop'\n[env]\n", "TOML"),
            ("web: gunicorn app:app\n", "a Procfile"),
            ("# shop\nFROM debian\n", "a Dockerfile"),
            ("[Service]\nExecStart=/bin/a\n", "a systemd unit"),
            ('{"name": "web"}', "JSON"),
        ]:
            self.assertIn("looks like " + name, self.error(text)["message"])
        self.assertIn("ZeroDivisionError", self.error("count: int = 1 // 0" + JOB)["message"])

    def test_batch_job_with_a_port_gets_a_warning(self) -> None:
        for fields, warns in [("", True), ("service=True", False), ("timeout_secs=9", False)]:
            warnings = self.load("jobs = [Job(%r)(expose=80, %s)]" % (KEY, fields))["warnings"]
            self.assertEqual(warns, "Service instead of Job" in str(warnings))

"""Remedies for common mistakes."""

import contextlib
import io
import json
from pathlib import Path

from support import JOB, ROOT, LoaderTest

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
            ("image='i', data='./a.conf:/etc/a.conf:ro'", "Files('./a.conf', to='/etc/a.conf')"),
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
            ("command=python app.py", "text in quotes"),
            ("cron_schedule='00 03 * * *' name='a'", "commas between"),
            ("name='a', name='b'", "each field once"),
            ("name='a' + 1", "str()"),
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
            ("0 3 * * * /bin/report\n", "a crontab"),
            ('{"name": "web"}', "JSON"),
        ]:
            self.assertIn("looks like " + name, self.error(text)["message"])
        self.assertIn("ZeroDivisionError", self.error("count: int = 1 // 0" + JOB)["message"])

    def test_batch_job_with_a_port_gets_a_warning(self) -> None:
        for fields, warns in [("", True), ("service=True", False), ("timeout_secs=9", False)]:
            warnings = self.load("jobs = [Job(%r)(expose=80, %s)]" % (KEY, fields))["warnings"]
            self.assertEqual(warns, "Service instead of Job" in str(warnings))

    def test_every_field_has_a_valid_example(self) -> None:
        client = Path(ROOT, "src", "client")
        examples = (client / "jobfile" / "examples.txt").read_text().splitlines()[1:]
        fields = json.loads((client / "loader" / "schema.json").read_text())["Job"]
        self.assertEqual(set(fields), {one.split("=")[0] for one in examples})
        for example in examples:
            base = {**KEY, "command": None} if example.startswith("task=") else KEY
            self.jobs("edition = 3\njobs = [Job(%r)(%s)]" % (base, example))

    def test_likely_mistakes_get_a_warning(self) -> None:
        for fields, after, warning in [
            ("env={'A': '${B}'}", "", "literally"),
            ("image='i', command=[], env={'A': '${B}'}", "", "literally. For a value"),
            ("image='i', command=['npm start']", "", "one string"),
            ("cron_schedule='0 3 * * *', command='python3 a.py'", "", "uploads no files"),
            ("cron_schedule='0 3 * * *', command='/home/a/b'", "", "will not see"),
            ("service=True, image='mysql:8', expose=3306", "", "loses its database"),
            ("service=True, image='mysql:8', expose=3306, data=[]", "", ""),
            ("service=True, image='mysql:8', expose=3306, disposable=['/var/lib/mysql']", "", ""),
            ("service=True, image='mysql:8', command=[], expose=3306, data='db'", "", "loses its database"),
            ("service=True, image='mongo', command=[], expose=27017, data=Data('db', '/data/db')", "", ""),
            ("command='a $PORT'", "", "Add expose"),
            ("", "worker = Service(name='w')", "job is ignored"),
            ("", "instances = 3", "no effect"),
            ("", "jobs[0].instances = 3", "does not change"),
            ("env={'A': '$2a$10$Bc'}", "ram = 1; size = ram", ""),
        ]:
            with contextlib.redirect_stderr(io.StringIO()) as stderr:
                answer = self.load("edition = 3\njobs = [Job(%r)(%s)]\n%s" % (KEY, fields, after))
            printed = stderr.getvalue() + "".join(answer["warnings"])
            self.assertIn(warning, printed)
            self.assertEqual(bool(warning), bool(printed), printed)

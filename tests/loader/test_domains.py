"""The field domain."""

from typing import Any

from support import LoaderTest


class Domains(LoaderTest):
    def runtime(self, fields: str) -> Any:
        job = f"Service(cluster='c', role='r', environment='e', name='a', {fields})"
        return self.load(f"jobs = [{job}]")["jobs"][0]["config"]["taskConfig"]["runtime"]

    def test_spellings_of_a_name_are_one_name(self) -> None:
        runtime = self.runtime("command='a', expose=8000, domain=['B.test.', 'a.test', 'b.test']")
        self.assertEqual({"names": ["a.test", "b.test"]}, runtime["domains"])

    def test_only_port_speaks_http(self) -> None:
        for fields, expected in [
            ("image='a', expose=Expose('web', 8000, target=80)", [True]),
            ("image='a', expose=[8000, 8001]", [None, None]),
            ("command='a', expose=Expose('http', 8000, http=False)", [None]),
        ]:
            ports = self.runtime(f"{fields}, domain='a.test'")["expose"]
            self.assertEqual(expected, [it.get("isHttp") for it in ports], fields)

    def test_forwarded_headers_are_trusted_only_without_a_public_port(self) -> None:
        for fields, expected in [
            ("expose=8000", None),
            ("expose=8000, domain='a.test'", "*"),
            ("expose=8000, domain='a.test', env={'FORWARDED_ALLOW_IPS': '::1'}", "::1"),
            ("expose=Expose('http', 8000, public=True), domain='a.test'", None),
        ]:
            self.assertEqual(expected, self.runtime(f"command='a', {fields}")["env"].get("FORWARDED_ALLOW_IPS"), fields)

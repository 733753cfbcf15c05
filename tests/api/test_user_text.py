"""Files and bodies as people save them give the result of a clean one, or a message with the cause."""

import base64
import hashlib
import hmac
import json
import pathlib
import subprocess
import tempfile
import time
import unittest

import logs
from tidemark import PROGRAM, Tidemark

NOW = int(time.time())
SECRET = "5d" * 32


def variants(text):
    """Returns a text as editors save it."""
    return [(mark + text.replace("\n", end)).encode() for mark in ("", "\ufeff") for end in ("\n", "\r\n")]


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Case(unittest.TestCase):
    def save(self, content):
        path = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "file.yml")
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        return path

    def command(self, *words):
        done = subprocess.run([PROGRAM, *words], capture_output=True, text=True, errors="replace", check=False)
        return done.returncode, done.stdout + done.stderr

    def assert_refused(self, cause, *words):
        status, said = self.command(*words)
        self.assertNotEqual(status, 0, said)
        self.assertIn(cause, said)


class Bodies(Case):
    def setUp(self):
        self.tide = self.enterContext(Tidemark())

    def lines(self, tenant, query='{service_name=~".+"}'):
        return logs.lines(self.tide, query, (NOW - 600) * logs.S, (NOW + 600) * logs.S, tenant=tenant)

    def test_each_protocol_takes_both_line_ends_and_a_mark_and_names_utf16(self):
        event = json.dumps({"time": NOW, "level": "error"})
        push = {"streams": [{"stream": {"job": "a"}, "values": [[str(NOW * logs.S), event]]}]}
        for number, (path, text) in enumerate(
            [
                ("/api/v1/import/logs", event + "\n"),
                ("/_bulk", '{"index": {"_index": "a"}}\n' + event + "\n"),
                (logs.PUSH, json.dumps(push, indent=1)),
                ("/api/v1/import/prometheus", f"m 7 {NOW * 1000}\n"),
                ("/write?precision=s", f"m v=7 {NOW}\n"),
            ]
        ):
            for variant, body in enumerate(variants(text)):
                tenant = f"t{number}-{variant}"
                reply = logs.post(self.tide, path, body, "application/json", tenant=tenant)
                self.assertLess(reply.status, 300, (path, reply))
                samples = [each["value"][1] for each in self.tide.query('{__name__=~"m|m_v"}', NOW, tenant)]
                self.assertIn(self.lines(tenant) + samples, ([event], ["7"]), (path, body))
            for encoding in "utf-16-le", "utf-16-be":
                reply = logs.post(self.tide, path, ("\ufeff" + text).encode(encoding), "application/json")
                self.assertEqual((reply.status, b"UTF-16" in reply.body), (400, True), (path, reply))
        self.assertEqual(self.lines(None), [])

    def test_a_json_array_is_named_but_a_line_may_begin_like_one(self):
        for indent in None, 2:
            reply = logs.post(self.tide, "/api/v1/import/logs", json.dumps([{"a": 1}, {"a": 2}], indent=indent))
            self.assertEqual((reply.status, b"JSON array" in reply.body), (400, True), reply)
        lines = ['[{"a": 1}] is invalid', "[INFO] started"]
        self.assertEqual(logs.post(self.tide, "/api/v1/import/logs", "\n".join(lines)).status, 204)
        self.assertEqual(self.lines(None), lines)

    def test_a_level_goes_before_a_priority(self):
        line = json.dumps({"priority": "critical", "level": "info"})
        self.assertEqual(logs.post(self.tide, "/api/v1/import/logs", line).status, 204)
        self.assertEqual(self.lines(None, '{service_name=~".+"} | detected_level="info"'), [line])


class Secrets(Case):
    def test_an_issuer_signs_with_the_text_of_its_file_or_with_all_of_it(self):
        signed = encoded(b'{"alg":"HS256"}') + "." + encoded(json.dumps({"sub": "a", "exp": NOW + 3600}).encode())
        for content in variants(SECRET + "\n"):
            web = self.save(f"jwt: [{{secret_file: {self.save(content)}, tenants: [shop], rights: [read]}}]")
            with Tidemark(args=["--web.config.file", str(web)]) as tide:
                for key, status in (SECRET.encode(), 200), (content, 200), (b"", 401):
                    token = signed + "." + encoded(hmac.digest(key, signed.encode(), "sha256"))
                    reply = tide.request("GET", "/api/v1/labels", headers={"Authorization": "Bearer " + token})
                    self.assertEqual(reply.status, status, (content, key))
        web = self.save(f"jwt: [{{secret_file: {self.save(SECRET.encode('utf-16'))}, tenants: [a], rights: [read]}}]")
        self.assert_refused("UTF-16", "check-config", self.save("{}"), "--web.config.file", web)

    def test_a_client_reads_its_token(self):
        digest = hashlib.sha256(SECRET.encode()).hexdigest()
        web = self.save(f'users: [{{username: a, bearer_token: "{digest}", tenants: [shop], rights: [read]}}]')
        with Tidemark(args=["--web.config.file", str(web)]) as tide:

            def query(content):
                client = self.save(f"authorization: {{credentials_file: {self.save(content)}}}")
                return "query", "vector(1)", "--url", f"http://127.0.0.1:{tide.port}", "--http-config-file", client

            for content in variants(SECRET + "\n"):
                self.assertEqual(self.command(*query(content))[0], 0, content)
            self.assert_refused("UTF-16", *query(SECRET.encode("utf-16")))


class Settings(Case):
    def test_a_mistake_has_its_line_and_cause(self):
        for content, cause in (
            ("query:\n  timeout: 1m\n# café\n".encode("cp1252"), ":3:"),
            ("query:\n\ttimeout: 1m\n", "2:1: found a tab"),
            ("query:\n  timeout:\u00a01m\n", "no-break space"),
        ):
            self.assert_refused(cause, "check-config", self.save(content))

    def test_a_second_document_of_tests_is_named(self):
        self.assert_refused("only one YAML document", "test-rules", self.save("tests: []\n---\ntests: []\n"))

    def test_a_date_without_dashes_is_no_time_in_1970(self):
        url = f"http://127.0.0.1:{self.enterContext(Tidemark()).port}"
        self.assert_refused("2026-01-31T00:00:00Z", "query", "up", "--to", "20270107", "--url", url)

    def test_numbers_and_sizes_are_spelled_as_in_prometheus(self):
        config = "limits: {max_global_series_per_user: 1_0, max_global_series_per_metric: 1.2e+06}\nshards: 1\n"
        with Tidemark(config=config + "write: {max_recv_msg_size: 1.5KB}\nretention_size: 1.5TiB\n") as tide:

            def status(body):
                return tide.request("POST", "/api/v1/import/prometheus", body).status

            self.assertEqual([status(f'm{{n="{n}"}} 1\n') for n in range(11)], [204] * 10 + [400])
            self.assertEqual([status("#" * size) for size in (1536, 1537)], [204, 413])


if __name__ == "__main__":
    unittest.main()

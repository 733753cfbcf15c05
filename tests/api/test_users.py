"""`tidemark user`, as docs/how-to/security.md uses it, beside a process that runs with the file."""

import base64
import pathlib
import re
import subprocess
import tempfile
import unittest

from tidemark import PROGRAM, Tidemark
from waiting import wait_until


def basic(name, password):
    return {"Authorization": "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode()}


def bearer(token):
    return {"Authorization": "Bearer " + token}


class Users(unittest.TestCase):
    def setUp(self):
        self.file = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "web.yaml")

    def user(self, *words, code=0):
        command = [PROGRAM, "user", *words, "--web.config.file", self.file]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, code, done)
        return done.stdout + done.stderr

    def add(self, *words):
        return re.search(r"[0-9a-f]{64}", self.user("add", *words))[0]

    def start(self):
        self.tide = self.enterContext(Tidemark(args=["--web.config.file", self.file])).wait_for("/-/ready")

    def status(self, headers, method="GET", path="/api/v1/labels"):
        return self.tide.request(method, path, headers=headers).status

    def test_a_token_is_replaced_without_a_gap(self):
        old = self.add("prometheus")
        self.start()
        new = self.add("prometheus")
        wait_until(lambda: self.status(bearer(new)) == 200)
        self.assertEqual(self.status(bearer(old)), 200)
        self.assertIn("drop-old", self.user("add", "prometheus", code=1))
        self.user("drop-old", "prometheus")
        wait_until(lambda: self.status(bearer(old)) == 401)
        for _ in range(50):  # A forgotten client at the same address.
            self.assertEqual((self.status(bearer(old)), self.status(basic("prometheus", old))), (401, 401))
            self.assertEqual((self.status(bearer(new)), self.status(basic("prometheus", new))), (200, 200))
        self.assertNotIn(new, self.file.read_text())

    def test_a_user_gets_only_what_was_asked(self):
        usual = bearer(self.add("usual"))
        reader = bearer(self.add("reader", "--rights", "read", "--tenants", "a, b"))
        self.start()
        write = ("POST", "/api/v1/import/prometheus")
        self.assertEqual(self.status(usual, *write), 204)
        self.assertEqual(self.status(usual | {"X-Scope-OrgID": "a"}), 403)
        self.assertEqual(self.status(usual, "POST", "/-/reload"), 403)
        self.assertEqual(self.status(reader | {"X-Scope-OrgID": "b"}), 200)
        self.assertEqual(self.status(reader | {"X-Scope-OrgID": "b"}, *write), 403)
        # A browser then asks for the name and the token.
        self.assertRegex(self.tide.request("GET", "/").headers["WWW-Authenticate"], "^Basic ")

    def test_the_file_keeps_its_mode_and_its_link(self):
        real = self.file.with_name("real.yaml")
        real.write_text("# Ours.\n")
        real.chmod(0o640)
        self.file.symlink_to(real)
        self.add("a")
        self.assertEqual((self.file.is_symlink(), real.stat().st_mode & 0o777), (True, 0o640))
        self.assertRegex(real.read_text(), "^# Ours.")

    def test_a_refused_command_changes_nothing(self):
        self.assertIn("is not one of", self.user("add", "a", "--rights", "all", code=1))
        self.assertEqual(list(self.file.parent.iterdir()), [])
        self.file.write_text("users: [\n")
        self.assertIn(str(self.file), self.user("add", "a", code=1))
        self.assertEqual([path.read_text() for path in self.file.parent.iterdir()], ["users: [\n"])


if __name__ == "__main__":
    unittest.main()

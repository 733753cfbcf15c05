"""scripts/new_files.py in a small repository."""

import pathlib
import subprocess
import sys
import tempfile
import unittest
from unittest import mock

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "scripts"))
import new_files

COMMIT = "git add .; git -c user.name=a -c user.email=a@b commit -q --no-gpg-sign -m a"


class NewFiles(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.shell(f"git init; seq 100 >a.c; seq 200 300 >b.c; seq 400 500 >c.c; echo build >.gitignore; {COMMIT}")
        self.enterContext(mock.patch.multiple(new_files, ROOT=self.root, BASE=self.shell("git rev-parse HEAD").strip()))
        new_files.added.cache_clear()

    def shell(self, script):
        return subprocess.run(["sh", "-ec", script], cwd=self.root, check=True, capture_output=True, text=True).stdout

    def test_an_added_file_is_new_whether_or_not_git_tracks_it(self):
        self.shell(f"echo 1 >committed.c; {COMMIT}; echo 2 >staged.c; git add staged.c; cp a.c untracked.c")
        self.shell("mkdir build; echo 3 >build/ignored.c; echo 4 >other.py; echo changed >b.c; rm c.c")
        status = self.shell("git status --short")
        self.assertEqual(new_files.new_files("*.c"), ["committed.c", "staged.c", "untracked.c"])
        self.assertEqual(new_files.older_files("*.c"), ["a.c", "b.c"])
        self.assertEqual(self.shell("git status --short"), status)

    def test_a_moved_file_is_an_older_one_whether_or_not_git_tracks_it(self):
        self.shell(f"mkdir legacy; mv a.c legacy/x.c; echo more >>legacy/x.c; {COMMIT}; mv b.c legacy")
        self.assertEqual(new_files.new_files("*.c"), [])
        self.assertEqual(new_files.older_files("*.c"), ["c.c", "legacy/b.c", "legacy/x.c"])

    def test_a_history_without_the_base_is_an_error(self):
        with mock.patch.object(new_files, "BASE", "1" * 40), self.assertRaisesRegex(SystemExit, "history lacks"):
            new_files.new_files("*.c")


if __name__ == "__main__":
    unittest.main()

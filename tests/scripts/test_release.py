"""scripts/release.py in a small repository whose steps only note their calls."""

import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
COPIED = (
    "scripts/release.py CMakeLists.txt helm/tidemark/Chart.yaml docs/how-to/installation.md "
    "docs/openapi.json docs/tutorials/kube-prometheus-stack.md"
).split()
# If build/STEP exists, the step runs it.
TEST_SH = """#!/bin/sh
case $* in
"--list release") echo format sim unit ;;
*)
    echo "$1 $TEST_SEED $SIM_SEEDS$TIDEMARK" >>build/calls
    [ ! -e "build/$1" ] || . "build/$1"
    ;;
esac
"""
WRITTEN = {
    "scripts/build.sh": "#!/bin/sh\n",
    "scripts/test.sh": TEST_SH,
    ".gitignore": "build\n__pycache__\n",
    "build/calls": "",
    "main.c": "",
    "CHANGELOG.md": "# Changelog\n\n## Unreleased\n\n## 9.9.0, 2030-01-01\n",
    "README.md": "9.10.0\n",
    "scripts/build-previous.sh": "\nversion=9.9.0\n",
    "tests/golden/unreleased.tar.gz": "",
    "tests/support/golden.py": "import sys; open(sys.argv[1], 'x').close()",
}
COMMIT = "git add .; git -c user.name=a -c user.email=a@b commit -q --no-gpg-sign --allow-empty -m a"


class Commands(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.state = self.enterContext(tempfile.TemporaryDirectory())
        for name in *COPIED, *WRITTEN:
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        for name in COPIED:
            shutil.copy(ROOT / name, self.root / name)
        for name, text in WRITTEN.items():
            self.write(name, text)
            (self.root / name).chmod(0o755 if name.endswith(".sh") else 0o644)
        self.shell("git init; " + COMMIT)

    def write(self, name, text):
        (self.root / name).write_text(text)

    def shell(self, script):
        subprocess.run(["sh", "-ec", script], cwd=self.root, check=True, capture_output=True)

    def release(self, *words, error=None):
        """No step may see the variable TIDEMARK."""
        command = [sys.executable, self.root / "scripts/release.py", *words]
        env = {**os.environ, "TIDEMARK": "other", "XDG_STATE_HOME": self.state}
        done = subprocess.run(command, capture_output=True, text=True, env=env, check=False)
        self.assertEqual(done.returncode, 1 if error else 0, done.stderr)
        self.assertIn(error or "", done.stderr)
        return done.stdout

    def take_calls(self):
        """Returns the calls since the last time, each as its step, seed and number of seeds."""
        calls = (self.root / "build/calls").read_text().splitlines()
        self.write("build/calls", "")
        return [call.split() for call in calls]

    def prepare(self):
        self.release("prepare", "9.10.0")
        self.shell(COMMIT)

    def test_nothing_runs_until_the_files_are_prepared(self):
        self.release("check", error="CHANGELOG.md begins with Unreleased")
        self.assertEqual(self.take_calls(), [])
        for version in "9.9.0", "9.10", "v10.0.0":
            self.release("prepare", version, error="is not a version after 9.9.0")
        self.prepare()
        self.release("check", "--list", error="have not run: format sim-1 sim-2 sim-3 unit")
        self.assertIn("9.10.0 has passed", self.release("check"))
        shutil.copy(ROOT / "helm/tidemark/Chart.yaml", self.root / "helm/tidemark")
        self.shell(COMMIT)
        self.release("check", error="Chart.yaml names")

    def test_it_goes_on_with_the_step_and_the_seed_that_have_failed(self):
        self.prepare()
        self.write("build/sim", "[ $(grep -c sim build/calls) = 1 ]")
        self.release("check", error="sim has not passed")
        _, first, failed = self.take_calls()
        self.assertEqual(failed, ["sim", str(int(first[1]) + 1000), "1000"])
        self.write("build/sim", "")
        self.release("check")
        self.assertEqual(self.take_calls(), [failed, ["sim", str(int(first[1]) + 2000), "1000"], ["unit", first[1]]])
        self.shell(COMMIT)
        self.release("check")
        self.assertEqual(self.take_calls(), [])

    def test_a_change_voids_all_steps_and_gets_new_seeds(self):
        self.prepare()
        self.release("check")
        before = self.take_calls()
        self.shell("echo 1 >main.c; " + COMMIT)
        self.release("check")
        after = self.take_calls()
        self.assertEqual([call[0] for call in after], [call[0] for call in before])
        self.assertNotEqual(after, before)

    def test_a_step_that_the_machine_cannot_run_is_named_and_the_others_go_on(self):
        self.prepare()
        self.write("build/format", "exit 77")
        self.release("check", error="have not run: format\n")
        self.assertEqual(self.take_calls()[-1][0], "unit")

    def test_only_runs_of_a_clean_tree_count(self):
        self.prepare()
        self.write("new.c", "")
        self.release("check", error="not committed")
        self.assertEqual(self.take_calls(), [])
        self.shell(COMMIT)
        self.write("build/format", "echo 1 >main.c")
        self.release("check", error="not committed")
        self.shell("git checkout main.c")
        self.release("check", "--list", error="have not run: format")


if __name__ == "__main__":
    unittest.main()

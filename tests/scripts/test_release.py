"""The decisions of the release check, and scripts/release.py in a small repository whose steps only note their calls."""
import dataclasses
import fcntl
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "scripts"))
import release_record as record  # noqa: E402
from release_record import FAILED, FIRST_SEED, PASSED, SKIPPED, Entry, Part, Search, Step  # noqa: E402
from release_steps import STEPS  # noqa: E402

UNIT = Part("unit", Step(), 1)
SIM = Part("sim", Step(search=Search("seeds", "SIM_SEEDS", amount=10, goal=30)), 1)


def history(*runs):
    """Returns the entries of runs, each given as (part, result, key)."""
    entries = []
    for part, result, key in runs:
        entries.append(Entry(part.name, result, part.amount, record.next_seed(part, entries), 600, key, "c", "d"))
    return entries


def readers_of(path):
    return {name for name, step in STEPS.items() if record.is_input(step, path)}


class Inputs(unittest.TestCase):
    def test_a_key_changes_with_the_name_content_and_presence_of_an_input_and_with_nothing_else(self):
        step, tree = Step(ignores=("*.md",), reads=("guide.md",)), {"a.c": "1", "guides/b.md": "2", "guide.md": "3"}
        key = record.key_of(step, tree)
        for change in {"a.c": "9"}, {"new.c": "1"}, {"guide.md": "9"}:
            self.assertNotEqual(record.key_of(step, tree | change), key, change)
        self.assertNotEqual(record.key_of(step, {"renamed.c": "1", "guide.md": "3"}), key)
        for change in {"guides/b.md": "9"}, {"new.md": "1"}, {record.PATH: "1"}:
            self.assertEqual(record.key_of(step, tree | change), key, change)

    def test_the_program_and_files_that_no_rule_names_are_inputs_of_every_step(self):
        for path in "ingester/src/ingester.c", "docs/alerts.yaml", "scripts/test.sh", "new/kind.of-file":
            self.assertEqual(readers_of(path), set(STEPS), path)

    def test_a_document_voids_only_the_steps_that_read_it(self):
        self.assertEqual(readers_of("README.md"), {"documents"})
        self.assertEqual(readers_of("docs/how-to/installation.md"), {"documents", "systemd", "containers"})

    def test_system_tests_and_the_files_of_a_release_void_no_seeds(self):
        for path in "tests/api/test_write.py", "tests/golden/9.9.0.tar.gz":
            self.assertIn("system", readers_of(path))
            self.assertNotIn("sim", readers_of(path))

    def test_a_mend_of_another_test_voids_neither_seeds_nor_the_two_hours(self):
        for path in "ingester/test/test_gc.c", "tests/cluster/test_crash.py", "tests/deploy/fleet.py":
            self.assertEqual(readers_of(path) & {"sim", "acceptance"}, set(), path)
        self.assertEqual(readers_of("tests/sim/cluster/model.c"), {"documents", "unit", "sim", "sources"})

    def test_a_mend_of_a_unit_test_voids_no_fuzzing(self):
        self.assertNotIn("fuzz", readers_of("ingester/test/test_takeover_model.c"))
        self.assertIn("fuzz", readers_of("ingester/test/support_cluster.c"))

    def test_a_mend_of_a_fuzzer_voids_no_deployment(self):
        readers = readers_of("libcommon/foundation/base/fuzz/fuzz_regex.c")
        self.assertEqual(readers & {"fuzz", "asan", "system", "kubernetes", "soak", "power_cuts"}, {"fuzz", "asan"})

    def test_mends_of_the_tests_on_kubernetes_and_of_the_api_do_not_void_each_other(self):
        steps = {"system", "asan_api", "soak", "operator", "power_cuts"}
        self.assertEqual(readers_of("tests/kubernetes/chart.py") & steps, {"soak", "operator"})
        self.assertEqual(readers_of("tests/api/test_write.py") & steps, {"system", "asan_api"})

    def test_all_that_the_program_of_a_step_imports_is_its_input(self):
        script = (ROOT / "scripts/test.sh").read_text("utf-8")
        programs = [
            (step, ROOT / path)
            for step, body in re.findall(r"^step_(\w+)\(\) \{$(.*?)^\}", script, re.M | re.S)
            for path in re.findall(r"tests/\w+/\w+\.py", body)
            if step in STEPS
        ]
        self.assertGreater(len(programs), 20)
        for step, program in programs:
            files = [program]
            for file in files:
                self.assertIn(step, readers_of(str(file.relative_to(ROOT))), file)
                for module in re.findall(r"^(?:import|from) (\w+)", file.read_text("utf-8"), re.M):
                    files += set(ROOT.glob(f"tests/*/{module}.py")) - set(files)

    def test_the_tests_that_a_step_selects_by_name_are_its_inputs(self):
        tiers = re.sub("#.*", "", (ROOT / "tests/tiers.cmake").read_text("utf-8"))
        lists = dict(re.findall(r"set\(tide_(\w+)_tests\s([^)]*)", tiers))
        selected = [(step, f"tests/{name}.py") for step in STEPS for name in lists.get(step, "").split()]
        selected += [("day", "tests/cluster/test_operators_day.py")]
        in_guest = re.findall(r'"(test_\w+\.py)"', (ROOT / "tests/kernel/cgroup2.py").read_text("utf-8"))
        selected += [("cgroup2", "tests/cluster/" + name) for name in in_guest]
        with_s3 = re.findall(r'"tests\.(\w+)\.(\w+)', (ROOT / "tests/deploy/seaweedfs.py").read_text("utf-8"))
        selected += [("seaweedfs", "tests/%s/%s.py" % module) for module in with_s3]
        self.assertLessEqual({"asan_api", "cgroup2", "seaweedfs", "tooling", "tsan"}, {step for step, _ in selected})
        self.assertEqual([(step, path) for step, path in selected if step not in readers_of(path)], [])

    def test_a_mend_of_a_test_of_clusters_voids_only_the_steps_that_run_most_of_them(self):
        self.assertEqual(
            readers_of("tests/cluster/test_ha_order.py"), {"documents", "system", "extended", "coverage", "sources"}
        )

    def test_a_mend_of_a_conformance_test_voids_only_the_steps_that_run_or_import_one(self):
        self.assertEqual(
            readers_of("tests/conformance/known.py"),
            {"documents", "system", "extended", "clients", "coverage", "arm64", "sources"},
        )

    def test_the_model_is_an_input_of_the_steps_that_run_its_test(self):
        files = ROOT.glob("tests/*/*.py")
        importers = [file for file in files if re.search(r"^(import|from) model\b", file.read_text("utf-8"), re.M)]
        self.assertEqual(importers, [ROOT / "tests/cluster/test_model.py"])
        self.assertEqual(readers_of("tests/support/model/state.py"), readers_of("tests/cluster/test_model.py"))

    def test_the_web_pages_are_inputs_of_the_steps_that_run_their_code(self):
        runs_pages = re.compile(r"^(import|from) web\b|which\(.chromium", re.M)
        users = {file.stem for file in ROOT.glob("tests/**/*.py") if runs_pages.search(file.read_text("utf-8"))}
        users = {re.sub("^test_web.*", "test_web", name) for name in users}
        self.assertEqual(users, {"web", "test_auth", "test_demo", "test_web", "fleet", "mixins"}, "see WEB_PAGES")
        self.assertEqual(
            readers_of("web/src/activity.tsx"),
            {"documents", "system", "extended", "tooling", "asan_api", "coverage", "fleet", "mixins", "sources"},
        )
        for path in "web/embed.py", "web/build.mjs", "web/package-lock.json", "web/src/report/report.html":
            self.assertEqual(readers_of(path), set(STEPS), path)

    def test_each_row_is_a_step(self):
        names = subprocess.check_output([ROOT / "scripts/test.sh", "--list", "release"], text=True).split()
        self.assertEqual(set(STEPS) - set(names), set())

    def test_the_pages_that_nightly_steps_follow_are_their_inputs(self):
        """The step `documents` does not run these programs."""
        programs = [file for name in ("deploy", "kernel", "kubernetes") for file in ROOT.glob(f"tests/{name}/*.py")]
        named = {page for file in programs for page in re.findall(r'"([\w/-]+\.md)"', file.read_text("utf-8"))}
        pages = {page if (ROOT / page).exists() else "docs/" + page for page in named}
        self.assertGreater(len(pages), 4)
        self.assertEqual([page for page in pages if readers_of(page) == {"documents"}], [])


class Totals(unittest.TestCase):
    def test_only_a_pass_of_the_same_part_with_the_same_key_counts(self):
        self.assertTrue(record.is_complete(UNIT, "a", history((UNIT, PASSED, "a"))))
        other_part = Part("unit", Step(parts=2), 1)
        for run in (UNIT, PASSED, "b"), (UNIT, SKIPPED, "a"), (UNIT, FAILED, "a"), (other_part, PASSED, "a"):
            self.assertFalse(record.is_complete(UNIT, "a", history(run)), run)

    def test_a_search_adds_up_until_its_goal(self):
        runs = [(SIM, PASSED, "a"), (SIM, SKIPPED, "a"), (UNIT, FAILED, "a"), (SIM, PASSED, "b"), (SIM, PASSED, "a")]
        self.assertEqual(record.total_in_a_row(SIM, "a", history(*runs)), 20)
        self.assertFalse(record.is_complete(SIM, "a", history(*runs)))
        self.assertTrue(record.is_complete(SIM, "a", history(*runs, (SIM, PASSED, "a"))))

    def test_a_failure_starts_the_count_again_and_stays_visible(self):
        entries = history(*[(SIM, PASSED, "a")] * 3, (SIM, FAILED, "a"), (SIM, PASSED, "a"))
        self.assertEqual(
            record.describe(SIM, "a", entries),
            "MISSING; 10 of 30 seeds in a row; 50 in all, failed runs: 1; failed runs with the present inputs: 1",
        )
        self.assertEqual(record.total_in_a_row(SIM, "a", history((SIM, PASSED, "a"), (SIM, FAILED, "b"))), 0)

    def test_a_search_ends_at_its_limit_with_a_passed_run_of_the_present_inputs(self):
        part = Part("sim", Step(search=dataclasses.replace(SIM.step.search, limit=45, unrecorded=5)), 1)
        runs = [(part, FAILED, "a"), (part, PASSED, "b"), (part, SKIPPED, "b"), (part, PASSED, "b")]
        self.assertFalse(record.is_complete(part, "b", history(*runs)))
        self.assertFalse(record.is_complete(part, "b", history(*runs, (part, FAILED, "b"), (part, PASSED, "b"))))
        entries = history(*runs, (part, PASSED, "c"))
        self.assertEqual([record.is_complete(part, key, entries) for key in "cd"], [True, False])
        self.assertFalse(record.is_complete(part, "c", [dataclasses.replace(entries[0], seconds=5), *entries[1:]]))
        self.assertRegex(record.describe(part, "c", entries), "^ended at its limit.*10 of 30 seeds in a row; 45 in all")
        self.assertRegex(record.describe(part, "b", history(*runs, (part, PASSED, "b"))), "^passed")

    def test_a_search_never_repeats_a_seed_and_another_part_repeats_that_of_its_failure(self):
        runs = [(SIM, FAILED, "a"), (UNIT, FAILED, "a"), (SIM, PASSED, "b"), (UNIT, PASSED, "b"), (UNIT, PASSED, "c")]
        self.assertEqual([entry.seed - FIRST_SEED for entry in history(*runs)], [0, 10, 11, 10, 21])

    def test_a_part_that_took_too_long_is_named(self):
        entries = [dataclasses.replace(history((UNIT, PASSED, "a"))[0], seconds=31 * 60)]
        self.assertEqual(record.describe(UNIT, "a", entries), "passed; took 31 minutes, and needs more parts")


class Checksums(unittest.TestCase):
    ENTRIES = history((SIM, PASSED, "a"), (SIM, FAILED, "a"), (SIM, PASSED, "a"))
    TEXT = record.format_record(ENTRIES)

    def test_what_was_written_is_read(self):
        self.assertEqual(record.parse_record(self.TEXT), self.ENTRIES)

    def test_edits_are_found(self):
        first, failure, last = self.TEXT.splitlines(keepends=True)
        edits = self.TEXT.replace(FAILED, PASSED), first + last, self.TEXT + last, failure + first, "{}\n", "[1]\n"
        for text in edits:
            self.assertRaises(record.DamagedRecord, record.parse_record, text)
        self.assertRaises(record.DamagedRecord, record.parse_record, first, committed=first + failure)

    def test_the_record_of_this_repository_is_intact(self):
        record.parse_record((ROOT / record.PATH).read_text("utf-8"))


COPIED = (
    "scripts/release.py scripts/release_record.py CMakeLists.txt helm/tidemark/Chart.yaml docs/how-to/installation.md "
    "docs/openapi.json docs/tutorials/kube-prometheus-stack.md"
).split()
# If build/STEP exists, the step runs it.
TEST_SH = """#!/bin/sh
case $* in
"--list release") echo sim format unit mixins ;;
"--list internet") echo mixins ;;
*)
    echo "$1 $TEST_PART $((TEST_SEED % 1000)) $SIM_SEEDS$TIDEMARK" >>build/calls
    [ ! -e "build/$1" ] || . "build/$1"
    ;;
esac
"""
STEPS_PY = """from release_record import Search, Step
STEPS = {
    "unit": Step(("*.md",), parts=2),
    "sim": Step(("*.md",), search=Search("seeds", "SIM_SEEDS", amount=10, goal=20)),
    "mixins": Step(("*.md",)),
}
"""
WRITTEN = {
    "scripts/build.sh": "#!/bin/sh\n",
    "scripts/test.sh": TEST_SH,
    "scripts/release_steps.py": STEPS_PY,
    record.PATH: "",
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
        done = subprocess.run(command, capture_output=True, text=True, env={**os.environ, "TIDEMARK": "other"})
        self.assertEqual(done.returncode, 1 if error else 0, done.stderr)
        self.assertIn(error or "", done.stderr)
        return done.stdout

    def take_calls(self):
        """Returns the calls since the last time, each with its step, part, seed and amount."""
        calls = (self.root / "build/calls").read_text().splitlines()
        self.write("build/calls", "")
        return [call.strip() for call in calls]

    def results(self):
        return [entry.result for entry in record.parse_record((self.root / record.PATH).read_text())]

    def test_a_complete_record_is_no_release_until_the_files_are_prepared(self):
        self.release("check", error="CHANGELOG.md begins with Unreleased")
        for version in "9.9.0", "9.10", "v10.0.0":
            self.release("prepare", version, error="is not a version after 9.9.0")
        self.release("prepare", "9.10.0")
        self.shell(COMMIT)
        self.release("check", "--list", error="4 of 5 parts are missing")
        self.assertIn("9.10.0 has passed", self.release("check"))
        shutil.copy(ROOT / "helm/tidemark/Chart.yaml", self.root / "helm/tidemark")
        self.shell(COMMIT)
        self.release("check", error="Chart.yaml names")

    def test_only_what_is_missing_runs(self):
        steps = "sim", "format", "unit"
        self.release("check", "--list", *steps, error="4 of 4 parts are missing")
        self.release("check", *steps)
        self.assertEqual(
            self.take_calls(), ["format 1/1 0", "unit 1/2 1", "unit 2/2 2", "sim 1/1 3 10", "sim 1/1 13 10"]
        )
        self.shell(COMMIT)
        self.release("check", *steps)
        self.assertEqual(self.take_calls(), [])
        self.shell("echo more >>README.md; " + COMMIT)
        self.release("check", *steps)
        self.assertEqual(self.take_calls(), ["format 1/1 23"])
        self.shell("chmod +x main.c; " + COMMIT)
        self.release("check", "--list", *steps, error="4 of 4 parts are missing")

    def test_runs_are_judged_by_the_present_list_of_inputs(self):
        def ignore(patterns):
            self.write("scripts/release_steps.py", STEPS_PY.replace('("*.md",)', repr(("scripts/*", *patterns))))
            self.shell(COMMIT)

        self.release("check", "unit")
        self.shell("echo more >>README.md; echo 1 >main.c")
        ignore(["*.md", "main.c"])
        self.release("check", "--list", "unit")
        for patterns in ["*.md"], ["main.c"]:
            ignore(patterns)
            self.release("check", "--list", "unit", error="2 of 2 parts are missing")

    def test_a_run_keeps_its_key_if_the_history_lacks_its_commit(self):
        self.release("check", "unit")
        self.shell("rm -rf .git; git init; " + COMMIT + "nother")
        self.release("check", "--list", "unit")
        self.shell("echo 1 >main.c; " + COMMIT)
        self.release("check", "--list", "unit", error="2 of 2 parts are missing")

    def test_a_failure_is_recorded_and_ends_the_check(self):
        self.write("build/sim", '[ "$TEST_SEED" != %d ]' % (FIRST_SEED + 10))
        self.release("check", "sim", error="sim has failed")
        self.assertEqual(self.results(), [PASSED, FAILED])
        self.release("check", "sim")
        self.assertEqual(self.results(), [PASSED, FAILED, PASSED, PASSED])

    def test_a_skipped_step_is_missing_and_required_unless_it_needs_the_internet(self):
        for step in "format", "mixins":
            self.write("build/" + step, "exit 77")
        self.release("check", "format", "unit", error="1 of 3 parts are missing")
        self.assertRegex(self.release("check", "mixins"), "MISSING, skipped.*needs the internet")
        self.assertEqual(self.results(), [SKIPPED, PASSED, PASSED, SKIPPED])

    def test_nothing_runs_in_a_dirty_tree_beside_a_check_of_the_same_step_or_with_a_damaged_record(self):
        self.release("check", "format")
        self.take_calls()
        self.write("new.c", "")
        self.release("check", "unit", error="not committed: new.c")
        self.shell(COMMIT)
        with open(self.root / "build/release-unit.lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            self.release("check", "unit", error="another check of unit is running")
        self.write(record.PATH, "")
        self.release("check", "unit", error="is damaged")
        self.assertEqual(self.take_calls(), [])

    def test_checks_of_different_steps_run_at_the_same_time(self):
        self.write("build/format", f"{sys.executable} scripts/release.py check sim")
        self.release("check", "format")
        self.assertEqual(self.take_calls(), ["format 1/1 0", "sim 1/1 0 10", "sim 1/1 10 10"])
        self.release("check", "--list", "format", "sim")

    def test_a_run_is_not_recorded_if_its_inputs_change_or_it_is_interrupted(self):
        for change in "echo 1 >main.c", "touch new.c", "echo 2 >main.c; git checkout main.c", "rm main.c; " + COMMIT:
            self.write("build/unit", change)
            self.release("check", "unit", error="have changed while it ran")
            self.shell(COMMIT)
        self.write("build/unit", "exit 130")
        self.release("check", "unit", error="was interrupted")
        self.assertEqual(self.results(), [])

    def test_a_budget_admits_only_the_runs_that_fit(self):
        self.release("check", "format")
        self.shell("echo 1 >main.c; " + COMMIT)
        self.take_calls()
        self.release("check", "--minutes", "20", "unit", "format", error="2 of 3 parts are missing")
        self.assertEqual(self.take_calls(), ["format 1/1 1"])


if __name__ == "__main__":
    unittest.main()

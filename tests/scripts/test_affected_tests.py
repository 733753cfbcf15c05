"""scripts/affected_tests.py selects the tests that a change can affect, and leaves out others."""
import os
import pathlib
import sys
import unittest

from tidemark import PROGRAM

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "scripts"))
import affected_tests  # noqa: E402

BUILD = os.path.realpath(os.path.dirname(PROGRAM) + "/..")


class AffectedTests(unittest.TestCase):
    def expect(self, path, selected, left_out):
        self.assertTrue((ROOT / path).exists(), path)
        names = set(affected_tests.affected(BUILD, [ROOT / path]))
        self.assertEqual((set(selected) - names, set(left_out) & names), (set(), set()))

    def test_a_source_affects_what_links_it(self):
        self.expect(
            "signals/metrics/chunk/src/encode.c",
            ["chunk/test_chunk", "head/test_head", "api/test_write", "helm/chart"],
            ["base/test_file", "sim/patches"],
        )

    def test_a_header_affects_what_includes_it(self):
        self.expect(
            "libcommon/raft/src/group/libraft_patches_private.h",
            ["sim/patches", "ingester/test_checkpoint", "api/test_write"],
            ["chunk/test_chunk"],
        )

    def test_a_test_affects_only_itself(self):
        self.assertEqual(
            affected_tests.affected(BUILD, [ROOT / "signals/metrics/head/test/test_head.c"]), ["head/test_head"]
        )
        self.expect(
            "tests/cluster/test_roles.py",
            ["cluster/test_roles"],
            ["api/test_write", "cluster/test_tls", "head/test_head"],
        )

    def test_a_module_affects_what_imports_it_indirectly(self):
        self.expect("tests/support/hostile.py", ["cluster/test_network_faults"], ["api/test_write", "head/test_head"])

    def test_a_module_affects_what_imports_its_package_or_finds_it_by_a_pattern(self):
        for name in ("harness/probe", "scenarios/idle"):
            self.expect("bench/%s.py" % name, ["scripts/test_benchmarks"], ["api/test_write"])

    def test_data_affects_what_reads_it(self):
        for folder, name in (
            ("ingester/test/golden", "ingester/test_golden"),
            ("signals/metrics/model/fuzz/corpus/push", "model/fuzz_push"),
        ):
            self.expect(next(path for path in (ROOT / folder).rglob("*") if path.is_file()), [name], ["head/test_head"])
        self.expect("docs/api.md", ["api/test_docs"], ["head/test_head", "cluster/test_faults"])
        self.expect("helm/tidemark/values.yaml", ["helm/chart"], ["head/test_head", "cluster/test_faults"])
        self.expect("scripts/compare_answers.py", ["scripts/quickstart"], ["head/test_head", "cluster/test_faults"])

    def test_the_build_system_affects_all(self):
        self.expect("cmake/tide.cmake", ["base/test_file", "api/test_write"], [])


if __name__ == "__main__":
    unittest.main()

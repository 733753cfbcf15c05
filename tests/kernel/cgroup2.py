"""Runs the tests of memory limits in guests, under control groups of version 2. On the host, the same tests use the
version that it has. `scripts/test.sh cgroup2` runs this. Exits with 77 if it is skipped.

The tests run in their short mode, because the emulator is slow. `-k WORD` selects cases by their names."""
import pathlib
import tempfile
import unittest

import guest
import parts
from guest import Guest
from programs import ROOT
from seed import SEED
from tidemark import PROGRAM

FILES = ["test_lowered_memory.py", "test_memory_budget.py"]  # In tests/cluster.
CASE_TIMEOUT_S = 3600  # The case with three spilling replicas needs over 18 minutes of processor time.
WAIT_TIMEOUT_S = 900  # For each event within a case. Restoring heads that spill takes over a minute here.
# When the kernel kills a process, it logs what the memory of its group was used for.
PRINT_OOM_REPORTS = "dmesg | grep -A 20 'memory: usage'"


class InGuest(unittest.TestCase):
    """Runs one case of FILES in a new guest."""

    case = None  # MODULE.CLASS.METHOD

    def __str__(self):
        return self.case

    def runTest(self):
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="tidemark-cgroup2-")))
        machine = Guest(folder, "ext4", cores=2, memory_mib=3072)
        self.addCleanup(machine.close)
        machine.power_on()
        machine.wait_for_boot()
        machine.run("echo +memory >/host/sys/fs/cgroup/cgroup.subtree_control")
        variables = [
            "PATH=/usr/sbin:/usr/bin",
            "PYTHONPATH=tests/support:tests/cluster",
            "TEST_SEED=%d" % SEED,
            "TEST_TIMEOUT_S=%d" % WAIT_TIMEOUT_S,
            "TIDEMARK=" + PROGRAM,
        ]
        # After this signal, Python prints where the case was waiting.
        timeout = ["timeout", "--foreground", "--signal=INT", str(CASE_TIMEOUT_S)]
        command = guest.host_program(*variables, *timeout, "python3", "-m", "unittest", self.case)
        output = machine.run("%s || { %s; false; }" % (command, PRINT_OOM_REPORTS), CASE_TIMEOUT_S + WAIT_TIMEOUT_S)
        # If the case was skipped, the line has more words.
        self.assertEqual(output.splitlines()[-1], "OK", output)


def cases_of(suite):
    for test in suite:
        if isinstance(test, unittest.TestSuite):
            yield from cases_of(test)
        else:
            yield test.id()


def load_tests(loader, _tests, _pattern):
    cases = [case for file in FILES for case in cases_of(loader.discover(str(ROOT / "tests/cluster"), file))]
    chosen = cases[parts.NUMBER - 1 :: parts.COUNT]
    assert chosen, "no case is selected"
    suite = unittest.TestSuite()
    for case in chosen:
        test = InGuest()
        test.case = case
        suite.addTest(test)
    return suite


if __name__ == "__main__":
    guest.main()

"""tidemark capacity measures a recording, cleans up after itself, and plans from measurements.

The rules of a plan and the reader of measurements have unit tests in bench/capacity."""
import json
import os
import pathlib
import random
import re
import signal
import subprocess
import tempfile
import time
import unittest

from tidemark import PROGRAM, Tidemark, v1_series
from waiting import wait_until

ROOT = pathlib.Path(__file__).resolve().parents[2]
PODS, SERIES_PER_POD, INTERVAL_S = 20, 10, 60
SERIES = PODS * SERIES_PER_POD
QUICK = "--size=400", "--size=800", "--step=1s", "--fill=1h"


def run(*words, **options):
    return subprocess.run([PROGRAM, *map(str, words)], capture_output=True, text=True, check=False, **options)


def output(*words, **options):
    done = run(*words, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout


def plan(*words, **options):
    return json.loads(output("capacity", "--json", *words, **options))


def processes_in(folder):
    """Returns the IDs of the measured processes whose data is below a folder."""
    found = []
    for path in pathlib.Path("/proc").glob("[0-9]*/cmdline"):
        try:
            if f"--data-dir\0{folder}/".encode() in path.read_bytes():
                found.append(int(path.parent.name))
        except OSError:  # It has just ended.
            pass
    return found


class Measuring(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        """Records a fleet that a pair of Prometheus sends. A quarter of its pods were replaced in the last hour."""
        cls.files = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.recording, end_s, body = cls.files / "recording", int(time.time()), b""
        rng = random.Random(1)
        for pod in range(PODS):
            samples = [((end_s - INTERVAL_S * (60 - n)) * 1000, rng.random() + n) for n in range(61)]
            lives = (
                {f"old-{pod}": samples[:40], f"new-{pod}": samples[40:]} if pod % 4 == 0 else {f"pod-{pod}": samples}
            )
            for name, own in lives.items():
                labels = {"__name__": "requests_total", "job": "shop", "instance": name}
                body += b"".join(v1_series({**labels, "code": str(n)}, own) for n in range(SERIES_PER_POD))
        rules = [{"alert": "Busy", "expr": "sum(rate(requests_total[5m])) > 0"}, {"alert": "Broken", "expr": "sum("}]
        (cls.files / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "interval": "1s", "rules": rules}]}))
        with Tidemark() as source:
            assert source.write(body).status == 204
            words = "--senders=2", f"--time={end_s}", "--rules", cls.files / "rules.yml", "-o", cls.recording
            output("record", f"http://127.0.0.1:{source.port}", *words)

    def setUp(self):
        self.work = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.words = "--recording", self.recording, "--work-dir", self.work

    def assert_cleaned_up(self):
        wait_until(lambda: not processes_in(self.work) and not any(self.work.iterdir()), "something is left")

    def start(self):
        """Returns a measurement that would take minutes, once its two processes run."""
        words = [PROGRAM, "capacity", *self.words, *QUICK, "--step=5m", "--topology=single", "--replicas=1"]
        process = self.enterContext(subprocess.Popen(words, stderr=subprocess.PIPE, text=True, start_new_session=True))
        self.addCleanup(process.kill)
        self.assertTrue(any("warming up" in line for line in process.stderr))
        self.assertEqual(len(processes_in(self.work)), 2)
        return process

    def test_a_recording_gives_measurements_and_plans(self):
        saved = self.files / "measurements.json"
        environment = dict(os.environ, http_proxy="http://127.0.0.1:1", TIDEMARK_TOKEN="of another store")
        environment["TIDEMARK_JOIN_TOKEN"] = "would be refused"
        done = run("capacity", *self.words, *QUICK, "--multiple=40", "--save", saved, env=environment)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual((processes_in(self.work), list(self.work.iterdir())), ([], []))
        self.assertRegex(done.stderr, r"^Measuring 400 and 800 series .*\nThat takes about \d+ minute")
        self.assertIn("8,000 series for 1y need 3 nodes", done.stdout)
        self.assertIn("The plan is for 10 times the largest measured size", done.stdout)
        self.assertIn("Warning: The heads were filled for less than three hours", done.stdout)
        self.assertRegex(done.stdout, r"Left out of the workload:\n(- .*\n)*- .*Broken")

        again = plan("--measurements", saved, "--multiple=40", "--replicas=1", "--downsample")
        measured = again["measurements"]
        self.assertEqual((again["nodes"], again["load"]["series"], again["load"]["beyond"]), (1, 40 * SERIES, 10))
        self.assertEqual((measured["workload"]["senders"], measured["workload"]["queries_per_s"]), (2, 1))
        self.assertGreater(measured["workload"]["churn_per_hour"], 0.1)
        self.assertGreater(measured["history"]["share_1h"], 0)
        for point in measured["single"] + measured["cluster"]:
            # Both senders of the pair write, and one is stored.
            self.assertAlmostEqual(point["samples_per_s"] / (point["series"] / INTERVAL_S), 1, delta=0.15)
            for figure in ("write_cores", "block_cores", "heap_bytes", "wal_bytes", "block_bytes_per_s"):
                self.assertGreater(point[figure], 0, figure)
        self.assertGreater(measured["cluster"][0]["peer_bytes_per_s"], 0)

    def test_ctrl_c_ends_it_and_leaves_nothing(self):
        process = self.start()
        os.killpg(process.pid, signal.SIGINT)
        self.assertIn("interrupted", process.stderr.read())
        self.assertEqual((process.wait(), processes_in(self.work), list(self.work.iterdir())), (1, [], []))

    def test_sigkill_leaves_nothing(self):
        os.killpg(self.start().pid, signal.SIGKILL)
        self.assert_cleaned_up()

    def test_a_measured_process_that_dies_is_an_error(self):
        process = self.start()
        os.kill(processes_in(self.work)[0], signal.SIGKILL)
        self.assertIn("a measured process was killed", process.stderr.read())
        self.assertEqual(process.wait(), 1)
        self.assert_cleaned_up()

    def test_what_would_fail_later_fails_at_once(self):
        for words, message in (
            (["--size=1000M", "--size=2000M"], "of free memory"),
            (["--save", self.work / "missing/file"], "missing/file"),
            (["--work-dir", self.work / "missing"], "cannot create a directory in"),
            (["--recording", self.files / "rules.yml"], "rules.yml"),
        ):
            done = run("capacity", *self.words, *words)
            self.assertEqual(done.returncode, 1, words)
            self.assertIn(message, done.stderr)
            self.assertNotIn("Measuring", done.stderr)
            self.assert_cleaned_up()


class Planning(unittest.TestCase):
    def test_the_guide_shows_what_the_command_prints(self):
        guide = (ROOT / "docs/tutorials/capacity-planning.md").read_text(encoding="utf-8")
        command, shown = re.search(
            r"```sh\ntidemark (capacity --series [^\n]*)\n```.*?```\n(.*?)```", guide, re.S
        ).groups()
        for part in shown.split("…\n"):
            self.assertIn(part, output(*command.split()))

    def test_a_plan_without_a_recording_says_whose_measurements_it_has(self):
        text = output("capacity", "--series=2M")
        self.assertIn("a simulated Kubernetes cluster", text)
        self.assertIn("Your own series and queries", text)

    def test_a_plan_can_run(self):
        for series in ("2M", "50M", "1000M"):
            found = plan("--series", series, "--retention=30d", "--store=s3", "--memory=64GiB", "--cores=16")
            self.assertLessEqual(found["nodes"], min(256, found["shards"]))
        done = run("capacity", "--series=2000M")
        self.assertEqual(done.returncode, 1)
        self.assertIn("256 such machines are too few", done.stderr)

    def test_a_retention_may_be_in_months(self):
        self.assertEqual(plan("--series=1M", "--retention=12mo")["load"]["retention_s"], 12 * 31 * 86400)

    def test_helm_values_set_only_the_retention_of_what_was_planned(self):
        values = output("capacity", "--spans=100k", "--helm")
        self.assertEqual(re.findall(r".*retention: \d.*", values), ["    retention: 2w"])

    def test_helm_values_warn_of_pods_that_fill_a_machine(self):
        self.assertNotIn("Pending", output("capacity", "--series=100k", "--helm"))
        self.assertIn("Pending", output("capacity", "--series=100k", "--helm", "--memory=2GiB"))

    def test_a_full_disk_is_an_error(self):
        with open("/dev/full", "wb") as full:
            words = [PROGRAM, "capacity", "--series=1M", "--helm"]
            done = subprocess.run(words, stdout=full, stderr=subprocess.PIPE, text=True, check=False)
        self.assertEqual(done.returncode, 1)
        self.assertIn("cannot write the output", done.stderr)

    def test_the_input_is_not_overwritten(self):
        with tempfile.NamedTemporaryFile() as file:
            for reads, writes in ("--recording", "--save"), ("--measurements", "--report"):
                self.assertIn("would be overwritten", run("capacity", reads, file.name, writes, file.name).stderr)

    def test_unknown_churn_is_not_stated_as_a_figure(self):
        measured = plan("--series=1M")["measurements"]
        measured["workload"]["churn_per_hour"] = 0
        self.assertIn("without churn", output("capacity", "--measurements=/dev/stdin", input=json.dumps(measured)))

    def test_a_saved_disturbance_is_named(self):
        measured = plan("--series=1M")["measurements"]
        self.assertNotIn("disturbed", output("capacity", "--measurements=/dev/stdin", input=json.dumps(measured)))
        measured["disturbing_cores"] = 1.5
        self.assertIn("disturbed", output("capacity", "--measurements=/dev/stdin", input=json.dumps(measured)))

    def test_a_wrong_file_is_named(self):
        done = run("capacity", "--measurements=/dev/stdin", input='{"steps": []}')
        self.assertEqual(done.returncode, 1)
        self.assertIn("/dev/stdin: is not a file of `tidemark capacity --save`", done.stderr)

    def test_wrong_options_are_explained(self):
        for words, message in {
            "": "say what the load is",
            "--multiple 2": "say what the load is",
            "--series 1M --multiple 2": "either --multiple or --series",
            "--series 1M --retention 13m": "13mo",
            "--series 1M --replicas 2": "1, 3 or 5",
            "--series 1M --zones 2": "fewer than 3",
            "--series 1M --store s3 --tiering-after 7d": "needs --store disk",
            "--series 1M --retention-1h 5y": "need --downsample",
            "--series 1M --retention 15d --downsample --retention-1h 5y": "must be 30d at least",
            "--series 10G": "from 1 to 2147M",
            "--recording r --topology cluster --replicas 1": "--nodes above 1",
            "--series 1M --helm --store s3": "--s3-bucket",
            "--series 1M --save file": "need --recording",
            "--recording r --size 2k --size 1k": "larger than the one before",
            "--recording r --size 2k": "needs --save",
            "--recording r --topology single": "needs --replicas 1",
        }.items():
            done = run("capacity", *words.split())
            self.assertEqual(done.returncode, 2, words)
            self.assertIn(message, done.stderr, words)


if __name__ == "__main__":
    unittest.main()

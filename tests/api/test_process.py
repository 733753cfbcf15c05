"""Command line, configuration, locking, signals and restarts."""
import contextlib
import fcntl
import http.server
import os
import pathlib
import resource
import signal
import socket
import subprocess
import tempfile
import threading
import time
import unittest

from tidemark import PROGRAM, SANITIZED, Tidemark, v1_series
from waiting import wait_until


def run(*args):
    return subprocess.run([PROGRAM, *args], capture_output=True, text=True, timeout=60)


def stop_again(tide):
    """Sends another SIGTERM, and returns the exit code. Signals count as the first one until 200 ms after the process
    has noticed that, which may be late on a busy machine."""
    for _ in range(20):
        with contextlib.suppress(subprocess.TimeoutExpired):
            return tide.stop(timeout=0.5)
    return tide.stop()


class CommandLine(unittest.TestCase):
    def test_help_and_version(self):
        self.assertIn("Usage:", run("--help").stdout)
        self.assertEqual(run("version").stdout, run("--version").stdout)
        self.assertRegex(
            run("--version").stdout,
            r"^tidemark \d+\.\d+\.\d+ \(commit [0-9a-f]{12}( with changes)?, \d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ\)$",
        )

    def test_every_command_has_its_own_help(self):
        commands = [
            line.split()[0] for line in run("--help").stdout.split("Commands:\n")[1].split("\n\n")[0].splitlines()
        ]
        self.assertGreater(len(commands), 10)
        for command in commands:
            with self.subTest(command=command):
                self.assertIn("Usage: tidemark " + command, run("help", command).stdout)

    def test_unknown_words_are_named(self):
        for args, word in (
            (["walk"], "walk"),
            (["run", "--speed"], "speed"),
            (["run", "now"], "now"),
            (["check-config"], "check-config"),
        ):
            with self.subTest(args=args):
                result = run(*args)
                self.assertEqual(result.returncode, 2)
                self.assertIn(word, result.stderr)

    def test_smoke_test_writes_and_reads(self):
        with Tidemark() as tide, Tidemark() as other:
            url, other_url = ("http://127.0.0.1:%d" % process.port for process in (tide, other))
            for args, code, text in (
                ([], 0, "read it back"),
                (["--query-url", other_url], 1, "cannot read the sample"),
                (["--tenant", "_tidemark"], 1, "cannot write the sample: status 403"),
            ):
                result = run("smoke-test", "--url", url, *args)
                self.assertEqual(result.returncode, code, result.stderr)
                self.assertIn(text, result.stdout + result.stderr)

    def check(self, text):
        with tempfile.NamedTemporaryFile("w", suffix=".yaml") as f:
            f.write(text)
            f.flush()
            return run("check-config", f.name)

    def test_good_configurations(self):
        for text in ("", "# nothing\n", "data_dir: x\nquery: {timeout: 30s, max_samples: 5}\n"):
            with self.subTest(text=text):
                self.assertEqual(self.check(text).returncode, 0, self.check(text).stderr)

    def test_bad_configurations_name_the_place(self):
        for text, words in (
            ("retention: soon\n", ["retention", "soon"]),
            ("shards: 5000\n", ["shards", "5000"]),
            ("shards: many\n", ["shards", "many"]),
            ("log:\n  levle: info\n", ['2:3: unknown key "levle"']),
            ("log: {level: loud}\n", ["log.level", "loud"]),
            ("write: {max_recv_msg_size: 4 parsecs}\n", ["write.max_recv_msg_size", "4 parsecs"]),
            ("http: {admin: maybe}\n", ["http.admin", "maybe", "off, local, on"]),
            ("http: {cors_origins: 'https://a.example/'}\n", ["http.cors_origins", "https://a.example/"]),
            ("data_dir: x\nblocks: {store: x/}\n", ["blocks.store", "data directory"]),
            ("http: [\n", ["2:1: "]),
        ):
            with self.subTest(text=text):
                result = self.check(text)
                self.assertEqual(result.returncode, 1)
                for word in words:
                    self.assertIn(word, result.stderr)

    def test_missing_file(self):
        result = run("check-config", "/nowhere/tidemark.yaml")
        self.assertEqual(result.returncode, 1)
        self.assertIn("/nowhere/tidemark.yaml", result.stderr)


class StalledLog(unittest.TestCase):
    """The reader of the log has stopped, like a stalled log driver, a pager or a suspended terminal."""

    def setUp(self):
        self.reader, writer = os.pipe()
        self.tide = Tidemark(config="log: {level: debug}\n", log_file=writer).start()
        self.addCleanup(os.close, self.reader)
        self.addCleanup(self.tide.close)
        flags = fcntl.fcntl(writer, fcntl.F_GETFL)
        fcntl.fcntl(writer, fcntl.F_SETFL, flags | os.O_NONBLOCK)
        with self.assertRaises(BlockingIOError):
            while True:
                os.write(writer, b"x" * 64)
        fcntl.fcntl(writer, fcntl.F_SETFL, flags)
        os.close(writer)

    def test_work_goes_on_and_lines_are_counted(self):
        old = int(time.time() * 1000) - 4 * 3600000
        self.assertEqual(self.tide.write(v1_series({"__name__": "x"}, [(old, 1.0)])).status, 204)
        self.assertEqual(self.tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        for _ in range(3000):  # Each request logs a line of more than 100 bytes, until the queue is full.
            self.tide.request("POST", "/-/reload")
            if self.tide.metrics()["tide_log_lines_dropped_total"] > 0:
                break
        self.assertGreater(self.tide.metrics()["tide_log_lines_dropped_total"], 0)
        self.assertEqual(self.tide.stop(), 0)

    def test_a_second_signal_ends_it(self):
        with socket.create_connection((self.tide.host, self.tide.port)) as half:
            half.sendall(
                b"POST /api/v1/write HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 9\r\n\r\n"
            )
            self.assertIn(b" 100 ", half.recv(4096))  # The request has begun, so a stop waits for it.
            self.tide.process.terminate()
            self.assertEqual(stop_again(self.tide), 1)


class Life(unittest.TestCase):
    def test_a_store_that_is_away_holds_up_no_stop(self):
        """Requests to S3 are repeated for a minute. A stop must not wait for them."""

        class Empty(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                self.send_response(200)
                self.end_headers()
                self.wfile.write(b"<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>")

            def do_PUT(self):
                """Answers a request that comes before shutdown() as if the store was away already."""
                self.send_response(503)
                self.end_headers()

            do_HEAD = do_DELETE = do_PUT

            def log_message(self, *_):
                pass

        with http.server.HTTPServer(("127.0.0.1", 0), Empty) as bucket:
            threading.Thread(target=bucket.serve_forever, daemon=True).start()
            s3 = "{endpoint: 'http://127.0.0.1:%d', access_key_id: a, secret_access_key: b}" % bucket.server_port
            tidemark = Tidemark(config="blocks: {store: 's3://bucket', s3: %s}\n" % s3).start()
            self.addCleanup(tidemark.close)
            bucket.shutdown()
        while tidemark.metrics()["tide_object_s3_retries_total"] == 0:
            time.sleep(0.05)
        self.assertEqual(tidemark.stop(timeout=40), 0)
        self.assertNotIn("level=warn", tidemark.whole_log())

    def test_a_start_can_be_stopped(self):
        """The start waits ten seconds for the store of blocks."""
        tidemark = Tidemark(
            config="blocks: {store: 's3://b1234', s3: {endpoint: 'http://127.0.0.1:1', access_key_id: a, secret_access_key: b}}\n"
        )
        self.addCleanup(tidemark.close)
        tidemark.launch()
        while not os.path.exists(tidemark.data_dir + "/LOCK"):
            time.sleep(0.02)
        self.assertEqual(tidemark.stop(timeout=40), 0)
        self.assertIn("received a signal during startup", tidemark.whole_log())

    def suspend_in_start(self, tide):
        """Restarts the process and suspends it while it reads a checkpoint. On a busy machine, a start may be over
        before the test has looked."""

        def reads():
            return "/checkpoint-" in pathlib.Path("/proc/%d/maps" % tide.process.pid).read_text()

        for _ in range(20):
            self.assertEqual(tide.stop(), 0)
            starts = tide.whole_log().count("msg=ready")
            tide.launch()
            while not reads() and tide.whole_log().count("msg=ready") == starts:
                self.assertTrue(tide.alive(), tide.log_tail())
            tide.process.send_signal(signal.SIGSTOP)
            os.waitid(os.P_PID, tide.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            if reads():
                return
            tide.process.send_signal(signal.SIGCONT)
            tide.wait_for("/-/healthy")
        self.fail("no start was seen to read a checkpoint")

    @unittest.skipIf(SANITIZED, "a sanitizer ends the process if it gets no address space")
    def test_a_start_waits_for_memory(self):
        """The address space is limited from the time when a checkpoint is read, and the limit is removed later."""
        with Tidemark() as tide:
            for part in range(6):
                series = [
                    v1_series({"__name__": "x", "n": "%d %d %0100d" % (part, n, n)}, [(1000, 1.0)])
                    for n in range(10000)
                ]
                self.assertEqual(tide.write(b"".join(series)).status, 204)
            self.suspend_in_start(tide)
            none = resource.RLIM_INFINITY
            resource.prlimit(tide.process.pid, resource.RLIMIT_AS, (1 << 20, none))
            tide.process.send_signal(signal.SIGCONT)
            time.sleep(2.5)  # Threads that start in the meantime need memory as well.
            self.assertTrue(tide.alive(), tide.process.returncode)
            self.assertNotIn("msg=ready", tide.whole_log().split("msg=stopped")[-1])
            resource.prlimit(tide.process.pid, resource.RLIMIT_AS, (none, none))
            tide.wait_for("/-/healthy")
            self.assertEqual(tide.query("count(x)", 1)[0]["value"][1], "60000")

    def test_the_limit_of_open_files_is_raised(self):
        with Tidemark(prefix=["prlimit", "--nofile=64:2000"]) as tide:
            self.assertEqual(tide.metrics()["process_max_fds"], 2000)

    def test_closed_standard_descriptors_are_not_reused(self):
        """Otherwise log lines would be written into a file of the data directory."""
        with Tidemark(prefix=["sh", "-c", 'exec "$@" <&- >&- 2>&-', "sh"]) as tide:
            self.assertEqual(tide.write(v1_series({"__name__": "x"}, [(1000, 1.0)])).status, 204)
            self.assertEqual(
                [os.readlink("/proc/%d/fd/%d" % (tide.process.pid, fd)) for fd in range(3)], ["/dev/null"] * 3
            )
            self.assertEqual(tide.stop(), 0)

    def test_second_start_is_refused(self):
        with Tidemark() as tide:
            second = subprocess.run(
                [PROGRAM, "run", "--data-dir", tide.data_dir, "--web.listen-address", "127.0.0.1:0"],
                capture_output=True,
                text=True,
                timeout=60,
            )
            self.assertEqual(second.returncode, 1)
            self.assertIn(tide.data_dir, second.stderr)
            self.assertIn(str(tide.process.pid), second.stderr)
            self.assertEqual(tide.get("/-/healthy").status, 200)

    def test_taken_address_is_named(self):
        with Tidemark() as tide, tempfile.TemporaryDirectory() as other:
            second = subprocess.run(
                [PROGRAM, "run", "--data-dir", other, "--web.listen-address", "127.0.0.1:%d" % tide.port],
                capture_output=True,
                text=True,
                timeout=60,
            )
            self.assertEqual(second.returncode, 1)
            self.assertIn(str(tide.port), second.stderr)

    def test_other_shard_count_is_refused(self):
        with Tidemark() as tide:
            self.assertEqual(tide.stop(), 0)
            with tempfile.NamedTemporaryFile("w", suffix=".yaml") as f:
                f.write("shards: 3\n")
                f.flush()
                result = subprocess.run(
                    [PROGRAM, "run", "--data-dir", tide.data_dir, "--config.file", f.name],
                    capture_output=True,
                    text=True,
                    timeout=60,
                )
            self.assertEqual(result.returncode, 1)
            self.assertIn("4 shards", result.stderr)

    def test_sigterm_drains_and_exits_0_and_the_next_start_has_everything(self):
        with Tidemark() as tide:
            self.assertEqual(tide.write(v1_series({"__name__": "x"}, [(1000, 1.0), (2000, 2.0)])).status, 204)
            self.assertEqual(tide.stop(), 0)
            tide.start()
            self.assertEqual(tide.query("x[10s]", 5)[0]["values"], [[1, "1"], [2, "2"]])
            checkpoints = [
                name
                for shard in os.listdir(tide.data_dir + "/shards")
                for name in os.listdir(tide.data_dir + "/shards/" + shard)
            ]
            self.assertTrue(checkpoints)
            tide.kill()
            tide.start()
            self.assertEqual(tide.query("x[10s]", 5)[0]["values"], [[1, "1"], [2, "2"]])

    def test_requests_are_taken_for_a_while_after_sigterm(self):
        with Tidemark(config="http: {shutdown_delay: 1h}\n") as tide:
            self.assertEqual(tide.get("/-/ready").status, 200)
            tide.process.terminate()
            wait_until(lambda: tide.get("/-/ready").status != 200)
            self.assertEqual(tide.get("/-/ready").status, 503)
            self.assertEqual(tide.write(v1_series({"__name__": "x"}, [(1000, 1.0)])).status, 204)
            self.assertEqual(tide.query("x", 1)[0]["value"][1], "1")
            self.assertEqual(stop_again(tide), 1)

    def test_a_signal_that_comes_twice_at_once_is_one(self):
        """timeout(1) sends the signal to its child and then to the process group."""
        for _ in range(20):
            with Tidemark() as tide:
                began = time.monotonic()
                for _ in range(3):
                    tide.process.terminate()
                    time.sleep(0.01)
                # On a busy machine, the test may be too slow for the 200 ms in which signals count as one.
                if time.monotonic() - began < 0.2:
                    self.assertEqual(tide.process.wait(60), 0)
                    self.assertNotIn("exiting immediately", tide.whole_log())
                    return
        self.fail("the signals were never sent at once")

    def test_damaged_checkpoint_is_refused_by_name(self):
        with Tidemark() as tide:
            tide.write(v1_series({"__name__": "x"}, [(1000, 1.0)]))
            tide.stop()
            damaged = 0
            for folder, _, names in os.walk(tide.data_dir + "/shards"):
                for name in names:
                    path = os.path.join(folder, name)
                    with open(path, "r+b") as f:
                        f.seek(os.path.getsize(path) // 2)
                        byte = f.read(1)
                        f.seek(-1, os.SEEK_CUR)
                        f.write(bytes([byte[0] ^ 1]))
                    damaged += 1
            self.assertGreater(damaged, 0)
            result = subprocess.run(tide.command(), capture_output=True, text=True, timeout=60)
            self.assertEqual(result.returncode, 1)
            self.assertIn("checkpoint-", result.stderr)

    def test_a_log_that_needs_a_newer_version_is_not_ready(self):
        """A newer program, which a test variable stands for, writes the log and is killed. Then the file that tells
        older ones is replaced."""
        sample = v1_series({"__name__": "newer"}, [(int(time.time() * 1000), 1.0)])
        with Tidemark(env={"TIDEMARK_TEST_NEXT_FORMAT": "no release can read this data"}) as tide:
            self.assertEqual(tide.write(sample).status, 204)
            self.assertEqual(tide.get("/-/ready").status, 200)
            tide.kill()
            del tide.env["TIDEMARK_TEST_NEXT_FORMAT"]
            with Tidemark() as older:
                os.replace(older.data_dir + "/format", tide.data_dir + "/format")
            tide.launch().wait_for("/-/healthy")
            reply = tide.get("/-/ready")
            self.assertEqual(reply.status, 503)
            self.assertIn(b"need a newer version", reply.body)


if __name__ == "__main__":
    unittest.main()

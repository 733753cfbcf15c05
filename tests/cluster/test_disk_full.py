"""With a full disk, writes get 503 and queries still work. Writes continue when there is space again. In a cluster, the
others take over.

The tests mount a small tmpfs and are skipped if this is not allowed."""
import glob
import itertools
import os
import subprocess
import tempfile
import time
import unittest

import logs
from alertmanager import Alertmanager
from clocks import DAY, MINUTE, PASSED_TIME, Clock
from cluster import Cluster, mounts_allowed
from steps import Load, Watcher
from tidemark import Tidemark, v1_series
from waiting import TIMEOUT_S, eventually, wait_until


def body(step):
    return b"".join(
        v1_series({"__name__": "x", "s": "%04d" % s}, [(step * 1000, float(step + s) / 3)]) for s in range(500)
    )


def fill(folder, leave_bytes):
    """Writes a file until only this much of the disk is free."""
    with open(folder + "/filler", "ab") as f:
        while True:
            stat = os.statvfs(folder)
            free = stat.f_bavail * stat.f_frsize - leave_bytes
            if free < 4096:
                return
            try:
                f.write(b"\0" * min(free, 4 << 20))
                f.flush()
            except OSError:
                return


class DiskFull(unittest.TestCase):
    def setUp(self):
        self.dir = tempfile.mkdtemp(prefix="tidemark-disk-")
        mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=256m", "tmpfs", self.dir], capture_output=True)
        if mounted.returncode != 0:
            os.rmdir(self.dir)
            self.skipTest("cannot mount a tmpfs: " + mounted.stderr.decode().strip())
        self.filler = self.dir + "/filler"

    def tearDown(self):
        subprocess.run(["umount", self.dir], check=False)
        os.rmdir(self.dir)

    def steps_stored(self, tide):
        result = tide.query('x{s="0007"}[100d]', 100 * 86400 - 1)
        return {int(ts) for ts, _ in result[0]["values"]}

    def test_a_flush_leaves_the_reserve(self):
        config = "shards: 1\nstorage: {min_free_disk_space: 64MiB}\nlogs: {head_memory_limit: 128MiB}\n"
        with Tidemark(data_dir=self.dir + "/data", config=config) as tide:
            for _ in range(16):
                lines = [(time.time_ns(), os.urandom(50000).hex()) for _ in range(20)]
                self.assertEqual(logs.push(tide, [({"app": "a"}, lines)]).status, 204)
            fill(self.dir, 76 << 20)
            reply = tide.request("POST", "/api/v1/admin/compact?wait=true")
            self.assertIn(b"are reserved", reply.body)
            self.assertEqual(tide.write(body(1)).status, 204)
            os.unlink(self.filler)
            self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
            self.assertEqual(tide.block_stats()["logLines"], 320)

    def test_alerts_go_on_and_recorded_results_are_backfilled(self):
        with open(self.dir + "/rules.yaml", "w") as file:
            file.write(
                "groups: [{name: g, interval: 1s, rules: [{record: a, expr: time()}, {record: b, expr: a},"
                " {alert: A, expr: vector(time()), labels: {at: '{{ $value }}'}}]}]"
            )
        manager = Alertmanager()
        self.addCleanup(manager.close)
        config = "storage: {min_free_disk_space: 200MiB}\nruler: {rule_files: [%s], alertmanagers: ['%s']}\n"
        with Tidemark(data_dir=self.dir + "/data", config=config % (file.name, manager.url)) as tide:
            wait_until(lambda: tide.query("b", time.time()))
            fill(self.dir, 190 << 20)
            wait_until(lambda: tide.write(body(1)).status == 503)
            end = int(time.time()) + 4
            wait_until(lambda: any(float(alert["labels"]["at"]) > end for alert in manager.told("A")))
            os.unlink(self.filler)

            def errors():
                return [round(float(value) - at) for s in tide.query("b[4s]", end) for at, value in s["values"]]

            eventually(lambda: self.assertEqual(errors(), [0] * 4))

    def test_retention_frees_a_full_disk(self):
        clock = Clock(PASSED_TIME)
        self.addCleanup(clock.close)
        config = "storage: {min_free_disk_space: 200MiB}\nlogs: {retention: %s}\n"
        with Tidemark(data_dir=self.dir + "/data", config=config % "30d", env=clock.env) as tide:
            lines = [(time.time_ns() - 5 * DAY * 10**9, os.urandom(50000).hex()) for _ in range(20)]
            self.assertEqual(logs.push(tide, [({"app": "a"}, lines)]).status, 204)
            self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
            (block,) = glob.glob(tide.data_dir + "/blocks/*/*/*.1.block")
        fill(self.dir, 190 << 20)
        tide = Tidemark(data_dir=self.dir + "/data", config=config % "1d", env=clock.env)
        try:
            tide.launch().wait_for_log("free disk space is below the limit")
            tide.wait_for("/metrics")
            clock.pass_grace_period(tide)
            wait_until(lambda: not os.path.exists(block) or clock.move(clock.seconds + MINUTE))
        finally:
            tide.close()

    def run_against(self, leave_bytes, watermark):
        os.mkdir(self.dir + "/data")
        config = "storage: {min_free_disk_space: %s, checkpoint_threshold: 1MiB}\n" % watermark
        acknowledged, step, refused = set(), 0, 0
        with Tidemark(data_dir=self.dir + "/data", config=config) as tide:
            for step in range(1, 50):
                self.assertEqual(tide.write(body(step)).status, 204)
                acknowledged.add(step)
            fill(self.dir, leave_bytes)
            deadline = time.monotonic() + TIMEOUT_S
            while refused < 20 and time.monotonic() < deadline:
                step += 1
                reply = tide.write(body(step))
                if reply.status == 204:
                    acknowledged.add(step)
                else:
                    self.assertEqual(reply.status, 503, reply)
                    self.assertIn("Retry-After", reply.headers)
                    refused += 1
            self.assertEqual(refused, 20, "the disk was full and no write was refused")
            self.assertLessEqual(acknowledged, self.steps_stored(tide))
            self.assertEqual(tide.get("/-/ready").status, 503)
            self.assertEqual(tide.get("/-/healthy").status, 200)
            os.unlink(self.filler)
            wait_until(lambda: tide.write(body(step)).status == 204, "writes are still refused, with space again")
            acknowledged.add(step)
            tide.kill()
            tide.start()
            self.assertLessEqual(acknowledged, self.steps_stored(tide))
            tide.kill()

    def test_under_the_watermark(self):
        self.run_against(leave_bytes=8 << 20, watermark="32MiB")

    def test_not_a_byte_left(self):
        self.run_against(leave_bytes=0, watermark="1MiB")


@unittest.skipUnless(mounts_allowed(), "cannot mount a tmpfs")
class DiskFullInCluster(unittest.TestCase):
    def test_the_others_take_over(self):
        """One of four disks gets full. No write and no query fails, and its shards move to the others."""
        with Cluster(
            ingesters=4, distributors=1, queriers=1, shards=4, disk_mib=160, more="blocks: {store: cluster}\n"
        ) as cluster:
            cluster.wait_settled()
            node, querier = cluster.ingesters[0], cluster.queriers[0]
            number = cluster.number_of(node)
            with Load(cluster, writers=2, series=200, samples_per_second=4000) as load:
                load.wait_for_progress()
                watcher = Watcher(lambda: [querier], load.writers, at="1700000600")
                watcher.start()
                self.assertEqual(querier.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
                fill(node.data_dir, 4 << 20)
                self.wait(
                    cluster,
                    number,
                    lambda known: known.get("writes", "accepted") != "accepted" and known["leaders"] == 0,
                )
                self.assertEqual(querier.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
                self.wait(cluster, number, lambda known: known["replicas"] == 0)
                load.wait_for_progress()
            self.assertEqual([writer.refused for writer in load.writers], [{}, {}])
            watcher.stop()
            self.assertEqual(watcher.unanswered, {})
            self.assertGreater(watcher.asked, 10)
            load.check(querier)

    def test_writes_need_a_quorum_with_free_space(self):
        """Otherwise full followers would use up their reserve, and then nothing could be read or freed."""
        with Cluster(ingesters=3, distributors=1, queriers=1, shards=1, disk_mib=160) as cluster:
            cluster.wait_settled()
            (free, *full), writer, steps = cluster.ingesters, cluster.distributors[0], itertools.count(1)

            def status():
                return writer.write(body(next(steps))).status

            wait_until(lambda: status() == 204)
            for node in full:
                fill(node.data_dir, 6 << 20)
                self.wait(cluster, cluster.number_of(node), lambda known: known.get("writes", "accepted") != "accepted")
            self.wait(cluster, cluster.number_of(free), lambda known: known["leaders"] == 1)
            wait_until(lambda: status() == 503)
            # Each takes longer than an idle shard needs to stop its heartbeats.
            for _ in range(2):
                self.assertIn(b"no disk space", writer.write(body(next(steps))).body)
            self.assertEqual(len(cluster.queriers[0].query("x", 1)), 500)
            os.unlink(full[0].data_dir + "/filler")
            wait_until(lambda: status() == 204)
            full[0].kill()
            wait_until(lambda: b"no disk space" in writer.write(body(next(steps))).body)

    def wait(self, cluster, number, condition):
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            status = cluster.status()
            known = next(node for node in status["nodes"] if node["id"] == number)
            if condition(known):
                return
            self.assertLess(time.monotonic(), deadline, status)
            time.sleep(0.1)


if __name__ == "__main__":
    unittest.main()

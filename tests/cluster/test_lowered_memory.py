"""Processes are filled, and start again in control groups that are too small for their heads. The kernel must kill none
of them, and all that was acknowledged must be there. They have no block store at first, so that their heads stay too
large. When they get one, they must flush, and accept writes again."""
import random
import tempfile
import time
import unittest

import logs
import traces
from cluster import Cluster, run
from control_group import MemoryGroup
from tidemark import Tidemark, v1_series
from waiting import answered, wait_until

MIB = 1 << 20
# These heads take 70 % of a container of 192 MiB. They are filled in a larger one, where no write has to wait.
HEAD_BYTES = 134 * MIB
AMPLE, LESS_A_QUARTER, LESS_THAN_HALF = 512 * MIB, 144 * MIB, 88 * MIB
NOW = int(time.time())
BEGIN_NS = (NOW - 600) * logs.S
# Series with ten samples are flushed as soon as memory is short. Others would wait for their eviction.
BATCH, SAMPLES = 500, 10
CONFIG = "query: {timeout: 280s}\nself_scrape: {interval: 0s}\n"
NO_STORE = "blocks: {store: none}\n"
SPILLING, FITS = "spilling to the disk", "spilling has ended"


class LoweredMemory(unittest.TestCase):
    def setUp(self):
        if run("stat", "-f", "-c", "%T", tempfile.gettempdir()).stdout.strip() == "tmpfs":
            self.skipTest("needs a temporary directory on a disk")
        self.groups = {}
        self.series = self.lines = self.spans = 0

    def limit(self, node, name):
        group = self.groups[node] = MemoryGroup(name, AMPLE)
        self.addCleanup(group.close)
        self.addCleanup(node.close)
        if group.path is None:
            self.skipTest("needs the permission to create memory control groups")
        node.prefix = group.prefix()

    def while_alive(self, function):
        """Returns a function that fails as soon as the kernel has killed a process."""

        def checked():
            for node in self.groups:
                self.assertTrue(node.process is None or node.alive(), "a process has ended:\n" + node.log_tail())
            return function()

        return checked

    def store(self, send):
        reply = answered(self.while_alive(send))
        self.assertIn(reply.status, (200, 204), reply)

    def fill_with_lines_and_spans(self, writer):
        rng = random.Random(1)
        for _ in range(20):
            lines = [(BEGIN_NS + self.lines + n, rng.randbytes(8000).hex()) for n in range(100)]
            self.store(lambda: logs.push(writer, [({"app": "a"}, lines)]))
            self.lines += len(lines)
            spans = [
                traces.Span(1 + self.spans + n, 1, BEGIN_NS, attributes={"text": rng.randbytes(1000).hex()})
                for n in range(500)
            ]
            self.store(lambda: traces.push(writer, spans))
            self.spans += len(spans)

    def fill_with_series(self, writer, ingester):
        samples = [(1000 * (NOW - 60 + n), 1.0) for n in range(SAMPLES)]
        template = b"".join(
            v1_series({"__name__": "m", "id": "######-%03d-" % n + "x" * 2000}, samples) for n in range(BATCH)
        )

        def head_bytes():
            names = ("tide_head_memory_bytes", "tide_logs_head_bytes", "tide_traces_head_bytes")
            return sum(value for name, value in ingester.metrics().items() if name.startswith(names))

        while head_bytes() < HEAD_BYTES:
            self.store(lambda: writer.write(template.replace(b"######", b"%06d" % self.series)))
            self.series += BATCH

    def restart(self, nodes, limit_bytes):
        """Restarts the nodes with a limit. Each is killed once more, while it spills."""
        for node in nodes:
            if node.alive():
                node.kill()
            self.groups[node].set_limit(limit_bytes)
        before = {node: node.whole_log().count(SPILLING) if node.process else 0 for node in nodes}
        for node in nodes:
            node.launch()
        for node in nodes:
            wait_until(self.while_alive(lambda: node.whole_log().count(SPILLING) > before[node]), node.log_tail)
        for node in nodes:
            node.kill()
            node.launch()
        for node in nodes:
            node.wait_for("/-/ready")

    def value(self, reader, path, **params):
        reply = answered(self.while_alive(lambda: reader.get(path, **params)))
        self.assertEqual(reply.status, 200, reply)
        return reply.json()

    def check_all_is_there(self, reader):
        body = self.value(reader, "/api/v1/query", query="sum(sum_over_time(m[1h]))", time=NOW)
        self.assertEqual(body["data"]["result"][0]["value"][1], str(self.series * SAMPLES))
        if self.lines > 0:
            body = self.value(reader, "/loki/api/v1/query", query='sum(count_over_time({app="a"}[1h]))', time=NOW)
            self.assertEqual(body["data"]["result"][0]["value"][1], str(self.lines))
            body = self.value(reader, "/tempo/api/metrics/query", q="{} | count_over_time()", start=NOW - 3600, end=NOW)
            self.assertEqual(body["series"][0]["value"], self.spans)

    def check_recovery(self, writer, reader):
        def fits(node):
            log = node.whole_log()
            return log.rfind(FITS) > log.rfind(SPILLING)

        for node in self.groups:
            wait_until(self.while_alive(lambda: fits(node)), node.log_tail)
        reader.await_idle()  # Spilling ends before the flushes do, and until then a query may find no memory.
        self.store(lambda: writer.write(v1_series({"__name__": "new"}, [(1000 * NOW, 1.0)])))
        self.check_all_is_there(reader)

    def test_a_single_process_with_one_shard(self):
        config = CONFIG + "shards: 1\nspan_metrics: {interval: 0s}\n"
        tide = Tidemark(config=config + NO_STORE)
        self.limit(tide, "lowered")
        tide.start()
        self.fill_with_lines_and_spans(tide)
        self.fill_with_series(tide, tide)
        for limit_bytes in (LESS_A_QUARTER, LESS_THAN_HALF):
            self.restart([tide], limit_bytes)
            self.check_all_is_there(tide)
        self.assertGreater(tide.metrics()["tide_memory_spilled_bytes"], HEAD_BYTES - LESS_THAN_HALF)

        with open(tide.config_path, "w", encoding="utf-8") as file:
            # This limit is that of the larger container. It must not keep the heads from being flushed.
            file.write(config + "storage: {memory_limit: 1GiB}\n")
        self.restart([tide], LESS_THAN_HALF)
        self.check_recovery(tide, tide)

    def test_one_follower_and_then_all_replicas(self):
        cluster = Cluster(distributors=1, queriers=1, shards=4, more="  split_series: 0\n" + CONFIG + NO_STORE)
        self.addCleanup(cluster.close)
        for node in cluster.ingesters:
            self.limit(node, node.name)
        writer, reader = cluster.distributors[0], cluster.queriers[0]
        large, _, small = cluster.ingesters
        cluster.start().wait_settled()
        small.kill()
        small.process = None
        self.fill_with_series(writer, large)
        self.groups[small].set_limit(LESS_THAN_HALF)
        small.launch().wait_for("/-/ready")
        wait_until(self.while_alive(lambda: small.metrics()["tide_head_series"] == self.series), small.log_tail)
        wait_until(self.while_alive(lambda: cluster.alarms().get("memory_exceeded") == 1), cluster.status)
        self.check_all_is_there(reader)

        for limit_bytes in (LESS_A_QUARTER, LESS_THAN_HALF):
            self.restart(cluster.ingesters, limit_bytes)
            self.check_all_is_there(reader)
        wait_until(self.while_alive(lambda: cluster.cli("set", "blocks.store=cluster", check=False)[0] == 0))
        self.check_recovery(writer, reader)
        cluster.compare_digests()

    def test_a_full_follower_makes_its_leader_evict(self):
        cluster = Cluster(
            ingesters=0, distributors=0, queriers=0, all_roles=3, shards=1, more="  split_series: 0\n" + CONFIG
        )
        self.addCleanup(cluster.close)
        cluster.start().wait_settled()
        leader = cluster.by_number(cluster.status()["shards"][0]["preferred"])
        small = next(node for node in cluster.ingesters if node is not leader)
        self.fill_with_series(leader, leader)
        small.kill()
        self.limit(small, "follower")
        self.groups[small].set_limit(LESS_A_QUARTER)
        small.launch().wait_for("/-/ready")
        wait_until(lambda: leader.metrics()["tide_ingester_evictions_total"] > 0, small.log_tail)
        self.check_recovery(small, leader)


if __name__ == "__main__":
    unittest.main()

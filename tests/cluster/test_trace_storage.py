"""Spans through all that a store does with them, in one process and in a cluster: crashes, flushes, merges, a lost and
a damaged index, deletion, backups, retention and S3."""
import glob
import os
import shutil
import tempfile
import unittest

import backups
import logs
import object_store
import traces
from clocks import DAY, PASSED_TIME, Clock
from cluster import Cluster
from log_lifecycle import NOW, admin, block_status, entries
from tidemark import Tidemark
from traces import S, Span
from waiting import answered, wait_until

IDS = range(1, 9)


def spans(days_ago, name):
    """Returns one span for each trace."""
    return [Span(n, 1 + days_ago, (NOW - days_ago * DAY - 100 + n) * S, name=name) for n in IDS]


def send(tide, sent):
    reply = answered(lambda: traces.push(tide, sent))
    assert reply.status == 200, reply


def search(tide, query):
    """Returns the id and the number of spans of each trace that is found."""
    reply = answered(lambda: tide.get("/tempo/api/search", q=query, start=NOW - 29 * DAY, end=NOW + DAY, limit=100))
    assert reply.status == 200, reply
    return sorted(
        (int(found["traceID"], 16), found["serviceStats"]["service"]["spanCount"]) for found in reply.json()["traces"]
    )


def lookup(tide, trace_id):
    reply = answered(lambda: tide.get("/jaeger/api/v3/traces/%032x" % trace_id))
    return traces.spans_of(reply.json()["result"]) if reply.status != 404 else []


class Storage(unittest.TestCase):
    def start(self, config="", **options):
        tide = Tidemark(config=config, **options)
        self.addCleanup(tide.close)
        return tide.start()

    def expect(self, tide, *groups):
        """Each trace has one span of each group, the oldest first. The search needs the first and the last."""
        self.assertEqual([lookup(tide, n) for n in IDS], list(map(list, zip(*groups))))
        self.assertEqual(
            search(tide, '{name="%s"} && {name="%s"}' % (groups[0][0].name, groups[-1][0].name)),
            [(n, len(groups)) for n in IDS],
        )

    def test_one_process(self):
        tide, other = self.start("shards: 2\n"), self.start("shards: 3\n")
        index = tide.data_dir + "/trace-index"
        old, middle, new = spans(20, "old"), spans(2, "middle"), spans(0, "new")
        send(tide, new)
        tide.kill()
        self.expect(tide.start(), new)
        self.assertFalse(os.path.exists(index), "without blocks there is no index")

        admin(tide, "compact?wait=true")
        send(tide, old + new)
        admin(tide, "compact?wait=true")
        send(tide, middle + new)
        self.expect(tide, old, middle, new)
        tide.kill()
        self.expect(tide.start(), old, middle, new)

        # Only a background thread fills the index, and an empty one has no file to damage.
        tide.await_idle()
        self.assertEqual(tide.stop(), 0)
        for path in glob.glob(index + "/*.sst"):
            with open(path, "r+b") as file:
                file.write(b"This is not what was written.")
        self.expect(tide.start(), old, middle, new)
        self.assertEqual(tide.metrics()["tide_traces_index_rebuilds_total"], 1)
        self.assertEqual(tide.stop(), 0)
        shutil.rmtree(index)
        self.expect(tide.start(), old, middle, new)

        self.assertEqual(tide.request("POST", "/api/v1/admin/traces/delete").status, 400)
        admin(tide, "traces/delete?start=0&end=%d" % (NOW - DAY))
        send(tide, middle)  # A deletion does not apply to what comes later.
        self.expect(tide, middle, new)
        open(other.data_dir + "/trace-index", "x").close()  # Queries work without an index, too.
        with tempfile.TemporaryDirectory() as place:
            self.assertIn(" spans", backups.run("backup", tide, place))
            for _ in range(2):
                backups.run("restore", other, place)
        self.expect(other, middle, new)

        admin(tide, "traces/delete?start=0")
        self.assertEqual(
            (lookup(tide, 1), search(tide, "{}"), tide.get("/jaeger/api/services").json()["data"]), ([], [], [])
        )
        admin(tide, "compact?wait=true")
        self.assertNotIn("spans", block_status(tide))

    def test_s3(self):
        server = object_store.Server()
        self.addCleanup(server.close)
        tide = self.start(
            "shards: 1\nblocks: {store: 's3://blocks/traces', s3: {endpoint: 'http://127.0.0.1:%d', path_style: true}}\n"
            % server.port,
            env=backups.ENV,
        )
        old, new = spans(5, "old"), spans(0, "new")
        for sent in (old, new):
            send(tide, sent)
            admin(tide, "compact?wait=true")
        self.assertEqual((block_status(tide)["spans"], tide.metrics()["tide_traces_head_spans"]), (2 * len(IDS), 0))
        self.expect(tide, old, new)

    def test_retention(self):
        clock = Clock(PASSED_TIME)
        self.addCleanup(clock.close)
        tide = self.start("shards: 1\n", env=clock.env)
        older, old, new = spans(9, "older"), spans(5, "old"), spans(0, "new")
        send(tide, older)
        admin(tide, "compact?wait=true")
        send(tide, old + new)
        with open(tide.config_path, "w") as file:
            file.write("shards: 1\nlimits: {tenants: [{name: anonymous, traces_retention: 3d}]}\n")
        self.assertEqual(tide.request("POST", "/-/reload").status, 200)
        self.expect(tide, older, old, new)  # Nothing is deleted during the grace period.
        clock.pass_grace_period(tide)
        wait_until(lambda: lookup(tide, 1) == new[:1])
        self.expect(tide, new)

    def test_each_signal_has_its_own_share(self):
        for full, expected in (("logs", (503, 200)), ("traces", (204, 503))):
            tide = self.start("shards: 1\n%s: {min_free_disk_space: 1000TiB}\n" % full)
            wait_until(lambda: tide.metrics()["tide_disk_free_bytes"] > 0)
            self.assertEqual(
                (logs.push(tide, [({"app": "a"}, entries(0, 1))]).status, traces.push(tide, spans(0, "new")).status),
                expected,
            )

    def test_cluster(self):
        with Cluster(ingesters=0, distributors=0, queriers=0, all_roles=3, shards=2) as cluster:
            first, *others = cluster.nodes.values()
            old, middle, new = spans(3, "old"), spans(2, "middle"), spans(0, "new")
            for sent in (old, middle):
                send(first, sent)
                admin(first, "compact?wait=true")
            send(first, new)
            first.await_idle()
            for node in cluster.nodes.values():  # Followers index without being asked.
                self.assertGreater(node.metrics()["tide_traces_index_blocks"], 0)
            self.expect(first, old, middle, new)
            for node in others:
                node.kill()
                self.expect(first, old, middle, new)
                node.launch().wait_for("/-/ready")
            cluster.wait_settled()
            cluster.compare_digests()


if __name__ == "__main__":
    unittest.main()

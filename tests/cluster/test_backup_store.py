"""The queriers of a cluster share a schedule of backups, and another cluster serves those, also after a split."""
import contextlib
import os
import pathlib
import tempfile
import threading
import unittest
from unittest import mock

import history
import object_store
import tiers
from backups import run, titles
from cluster import Cluster
from tidemark import Tidemark
from waiting import wait_until

QUIET = "self_scrape: {interval: 0s}\n" + tiers.SETTINGS


def made(node):
    return node.metrics().get('tide_backup_scheduled_total{outcome="ok"}', 0)


class Backups(unittest.TestCase):
    def test_a_schedule_survives_its_processes_and_a_split(self):
        place = self.enterContext(tempfile.TemporaryDirectory())
        schedule = "backup: {store: '%s', interval: 1s, keep: 2}\n" % place
        with Cluster(distributors=0, queriers=0, ingesters=0, all_roles=3, shards=1, more=QUIET + schedule) as cluster:
            nodes = list(cluster.nodes.values())

            def await_backup():
                """Waits for one that begins after this call."""
                before = sum(map(made, nodes))
                wait_until(lambda: sum(map(made, nodes)) >= before + 2, nodes[0].log_tail)

            history.fill(nodes[0])
            await_backup()
            wait_until(lambda: cluster.cli("split", "0", "--wait", check=False)[0] == 0)
            tiers.admin(nodes[0], "tsdb/delete_series?match[]=m{n='2'}")
            cluster.wait_settled()
            busiest = max(nodes, key=made)
            busiest.kill()
            nodes.remove(busiest)
            await_backup()
            for node in nodes:
                node.kill()
        expected = ((tiers.COUNT - 2, *tiers.ALL[1:]), (tiers.COUNT - 1, *tiers.ALL[1:]))
        reading = QUIET + schedule + "blocks: {store: '%s', read_only: true}\n" % place
        before = titles(place)
        with Cluster(distributors=0, queriers=0, ingesters=0, all_roles=1, replication=1, more=reading) as cluster:
            reader = cluster.nodes["a1"]
            history.check(reader, expected)
            self.assertEqual(len(cluster.status()["shards"]), 2)
            self.assertEqual(reader.query("sum(count_over_time(m[1y]))", tiers.NOW_MS / 1000, "a")[0]["value"][1], "57")
            self.assertEqual(reader.metrics()["tide_backup_interval_seconds"], 0)
        self.assertEqual(titles(place), before)
        with Tidemark(config=QUIET) as restored:
            run("restore", restored, place)
            history.check(restored, expected)

    def test_one_querier_makes_each_backup(self):
        place = self.enterContext(tempfile.TemporaryDirectory())
        schedule = "backup: {store: '%s', interval: 1d}\n" % place
        with Cluster(
            ingesters=1, distributors=0, queriers=3, shards=1, replication=1, more=QUIET + schedule
        ) as cluster:
            started = "tide_backup_schedule_start_timestamp_seconds"
            wait_until(lambda: all(node.metrics()[started] for node in cluster.queriers))
            wait_until(lambda: sum(map(made, cluster.queriers)))
            logs = "".join(node.whole_log() for node in cluster.queriers)
            self.assertEqual((len(titles(place)), logs.count("has backups already")), (1, 0))

    def test_a_reader_that_becomes_a_writer_makes_backups_and_stops_during_one(self):
        place = self.enterContext(tempfile.TemporaryDirectory())
        server = self.enterContext(contextlib.closing(object_store.Server()))
        proxy = self.enterContext(contextlib.closing(object_store.Proxy(server.port)))
        self.enterContext(mock.patch.dict(os.environ, object_store.KEYS, no_proxy="*"))
        store = "store: 's3://blocks/x', s3: {endpoint: 'http://127.0.0.1:%d', path_style: true}" % proxy.port
        with Tidemark(config=QUIET + "shards: 1\nblocks: {%s}\n" % store) as original:
            tiers.write(original, tiers.OLD_MS)
            tiers.flush(original)
        more = QUIET + "backup: {store: '%s', interval: 1s}\nblocks: {%s, read_only: true}\n" % (place, store)
        is_flushing, has_stopped = threading.Event(), threading.Event()
        self.addCleanup(has_stopped.set)

        def hold_blocks(client, request, ask):
            if ".block" in request.path:
                is_flushing.set()
                has_stopped.wait()
            return object_store.change_answer(lambda *answer: answer)(client, request, ask)

        with Cluster(ingesters=1, distributors=1, queriers=1, replication=1, more=more) as cluster:
            (querier,) = cluster.queriers
            for node in cluster.nodes.values():
                file = pathlib.Path(node.config_path)
                file.write_text(file.read_text().replace("read_only: true", "take_over: 1"))
                self.assertEqual(node.request("POST", "/-/reload").status, 200)
            wait_until(lambda: made(querier), querier.log_tail)
            proxy.always["PUT"] = hold_blocks
            tiers.write(cluster.distributors[0], tiers.OLD_MS + 5000)
            wait_until(is_flushing.is_set, querier.log_tail)
            querier.stop()
            has_stopped.set()


if __name__ == "__main__":
    unittest.main()

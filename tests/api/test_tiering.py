"""Tiered storage in one process: docs/tiering.md."""
import contextlib
import glob
import os
import pathlib
import tempfile
import unittest

import backups
import object_store
import tiers
from clocks import PASSED_TIME, Clock
from moving import hours_pass
from tidemark import Tidemark, block_paths
from tiers import ALL, COUNT, NOW_MS, OLD_MS, admin, await_cold, counts, flush, names, sweep_until, write
from waiting import wait_until

ONE_SHARD = "shards: 1\nself_scrape: {interval: 0s}\n"
S3 = "s3: {endpoint: 'http://127.0.0.1:%d', access_key_id: 'test:tester', secret_access_key: testing}"


def flipped(data):
    return data[:20] + bytes([data[20] ^ 1]) + data[21:]


class Tiering(unittest.TestCase):
    def folder(self):
        return self.enterContext(tempfile.TemporaryDirectory())

    def start(self, **options):
        """Starts a process without tiering that has an old block of each signal."""
        tide = self.enterContext(Tidemark(config=ONE_SHARD + tiers.SETTINGS, **options))
        write(tide, OLD_MS)
        flush(tide)
        return tide, tide.data_dir + "/blocks"

    def reload(self, tide, config):
        pathlib.Path(tide.config_path).write_text(ONE_SHARD + config)
        self.assertEqual(tide.request("POST", "/-/reload").status, 200)

    def test_backup_late_data_deletion_and_retention(self):
        cold, backup = self.folder(), self.folder()
        clock = self.enterContext(contextlib.closing(Clock(PASSED_TIME)))
        tide, hot = self.start(env=clock.env)
        write(tide, NOW_MS)
        backups.run("backup", tide, backup)
        before = names(backup)
        self.assertEqual(counts(tide), ALL)
        self.reload(tide, tiers.config(cold))
        self.assertEqual(await_cold(tide, hot=3), 3)
        wait_until(lambda: len(names(hot)) == 3)
        self.assertEqual((counts(tide), counts(tide, NOW_MS)), (ALL, ALL))
        self.assertEqual(tide.metrics()["tide_traces_index_added_fragments_total"], 2 * COUNT)
        backups.run("backup", tide, backup)
        self.assertEqual(names(backup), before)

        first = names(cold)
        write(tide, OLD_MS + 5000)
        admin(tide, "tsdb/delete_series?match[]=m{n='1'}&end=%d" % (OLD_MS // 1000))
        admin(tide, "compact?wait=true")
        await_cold(tide, hot=3)
        tide.kill()
        tide.start()
        sweep_until(tide, [cold], lambda: len(names(cold)) == 3 and not names(cold) & first)
        self.assertEqual((counts(tide), counts(tide, OLD_MS + 5000)), ((COUNT - 1, COUNT, COUNT), ALL))

        self.reload(tide, tiers.config(cold).replace("1y", "10d") + "retention: 10d\n")
        clock.pass_grace_period(tide)
        sweep_until(tide, [cold], lambda: not names(cold))
        self.assertEqual(counts(tide, NOW_MS), ALL)

    def test_another_or_an_empty_store_is_not_used(self):
        cold, empty, backup = self.folder(), self.folder(), self.folder()
        tide, _ = self.start()
        self.reload(tide, tiers.config(cold))
        await_cold(tide)
        before = names(cold)
        hours_pass(cold)
        backups.run("backup", tide, backup)
        with Tidemark(config=ONE_SHARD + tiers.config(cold)) as restored:
            backups.run("restore", restored, backup)
            restored.wait_for_log("belongs to another Tidemark")
            self.assertEqual((counts(restored), names(cold)), (ALL, before))

        self.reload(tide, tiers.SETTINGS)
        self.assertRaisesRegex(Exception, "tiering.store is not set", counts, tide)
        self.reload(tide, tiers.config(empty))
        write(tide, OLD_MS, "b")
        flush(tide)
        tide.wait_for_log("not the one that was used before")
        self.assertEqual(os.listdir(empty), [])
        self.reload(tide, tiers.config(cold))
        await_cold(tide, "b")
        self.assertEqual(counts(tide), ALL)

        lost = min(before)
        os.remove(cold + "/" + lost)
        sweep_until(tide, [], lambda: tide.metrics()["tide_ingester_blocks_missing"] == 1)
        self.assertEqual([each["block"] for each in tide.get("/api/v1/admin/blocks/lost").json()["data"]], [lost])
        admin(tide, "blocks/forget?block=" + lost)
        self.assertEqual(sorted(counts(tide)), [0, COUNT, COUNT])

    def test_a_corrupt_block_stays_and_the_others_move(self):
        tide, hot = self.start()
        path = pathlib.Path(block_paths(hot)[0])
        path.write_bytes(flipped(path.read_bytes()))
        self.reload(tide, tiers.config(self.folder()))
        tide.wait_for_log("cannot move an unreadable block")
        wait_until(lambda: block_paths(hot) == [str(path)])

    def test_a_bucket_that_corrupts_hangs_and_is_cached(self):
        server = self.enterContext(contextlib.closing(object_store.Server()))
        proxy = self.enterContext(contextlib.closing(object_store.Proxy(server.port)))
        tide, hot = self.start()
        proxy.always["GET"] = object_store.change_answer(
            lambda status, headers, body: (status, headers, flipped(body) if status == 206 else body)
        )
        self.reload(tide, tiers.config("s3://blocks", S3 % proxy.port))
        tide.wait_for_log("differs from the original")
        self.assertEqual((len(names(hot)), tide.block_stats("a").get("coldBlocks")), (3, None))
        proxy.always.clear()
        await_cold(tide)
        wait_until(lambda: not names(hot))
        self.assertEqual(counts(tide), ALL)

        proxy.always["GET"] = proxy.always["HEAD"] = object_store.stall_answer(0)
        tide.kill()
        tide.start()
        for ms, tenant in (NOW_MS, "a"), (OLD_MS, "b"):
            write(tide, ms, tenant)
            flush(tide)
            self.assertEqual(counts(tide, ms, tenant), ALL)
        self.assertEqual(counts(tide), ALL)  # From the cache.
        self.assertEqual(tide.stop(), 0)

        proxy.always.clear()
        for path in map(pathlib.Path, glob.glob(tide.data_dir + "/cache/*")):
            path.write_bytes(flipped(path.read_bytes()))
        tide.start()
        self.assertEqual(counts(tide), ALL)
        self.assertGreaterEqual(tide.metrics()["tide_object_cache_failures_total"], 3)
        await_cold(tide, "b")


if __name__ == "__main__":
    unittest.main()

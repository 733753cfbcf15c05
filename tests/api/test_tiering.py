"""Tiering in one process: docs/how-to/tiering.md."""
import contextlib
import glob
import os
import pathlib
import shutil
import tempfile
import unittest

import backups
import history
import object_store
import tiers
import traces
from clocks import MINUTE, PASSED_TIME, Clock
from history import take_over
from tidemark import Tidemark, block_paths
from tiers import ALL, COUNT, DAY_MS, NOW_MS, OLD_MS, admin, await_stored, counts, flush, names, purge, write
from waiting import wait_until

ONE_SHARD = "shards: 1\nself_scrape: {interval: 0s}\n"
S3 = "s3: {endpoint: 'http://127.0.0.1:%d', access_key_id: 'test:tester', secret_access_key: testing}"


def flipped(data):
    return data[:20] + bytes([data[20] ^ 1]) + data[21:]


class Tiering(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.server = cls.enterClassContext(contextlib.closing(object_store.Server()))

    def folder(self):
        """Returns a directory that outlives the processes of the test, which may still write to it."""
        return self.enterClassContext(tempfile.TemporaryDirectory())

    def start(self, **options):
        """Starts a process without tiering that has an old block of each signal."""
        tide = self.enterContext(Tidemark(config=ONE_SHARD + tiers.SETTINGS, **options))
        write(tide, OLD_MS)
        flush(tide)
        return tide, tide.data_dir + "/blocks"

    def bucket(self):
        """Returns a proxy, and the configuration for an empty store behind it."""
        proxy = self.enterContext(contextlib.closing(object_store.Proxy(self.server.port)))
        return proxy, tiers.config("s3://blocks/" + self.id(), S3 % proxy.port)

    def reload(self, tide, config):
        pathlib.Path(tide.config_path).write_text(ONE_SHARD + config)
        self.assertEqual(tide.request("POST", "/-/reload").status, 200)

    def test_a_reload_migrates_and_the_blocks_leave_the_disk(self):
        store, backup = self.folder(), self.folder()
        tide, disk = self.start()
        write(tide, NOW_MS)
        backups.run("backup", tide, backup)
        before = names(backup)
        self.reload(tide, tiers.config(store))
        self.assertEqual((await_stored(tide), len(names(store))), (6, 6))
        self.assertEqual([path for path in pathlib.Path(disk).rglob("*") if path.is_file()], [])
        self.assertEqual((counts(tide), counts(tide, NOW_MS)), (ALL, ALL))
        backups.run("backup", tide, backup)
        self.assertEqual(names(backup), before)

        other = self.folder()
        self.reload(tide, tiers.config(other))
        await_stored(tide)
        self.assertEqual(names(other), names(store))
        self.reload(tide, tiers.SETTINGS)
        tide.await_idle()
        self.assertEqual(names(disk), names(store))
        write(tide, OLD_MS + 5000)
        flush(tide)
        self.assertEqual((counts(tide), counts(tide, OLD_MS + 5000)), (ALL, ALL))

    def test_a_store_may_change_its_key(self):
        store = self.folder()
        tide = self.enterContext(Tidemark(config=ONE_SHARD + tiers.SETTINGS + "blocks: {store: '%s'}\n" % store))
        write(tide, OLD_MS)
        flush(tide)
        self.reload(tide, tiers.config(store))
        write(tide, NOW_MS)
        flush(tide)
        self.assertEqual((await_stored(tide), counts(tide), counts(tide, NOW_MS)), (6, ALL, ALL))

    def test_the_store_of_another_installation_is_not_used(self):
        store = self.folder()
        with Tidemark(config=ONE_SHARD + tiers.config(store)) as owner:
            write(owner, NOW_MS)
            flush(owner)
        before = names(store)
        tide, disk = self.start()
        self.reload(tide, tiers.config(store))
        tide.wait_for_log("belongs to another Tidemark")
        flush(tide)
        self.assertEqual((counts(tide), names(store), len(names(disk))), (ALL, before, 3))

    def test_the_migration_begins_when_the_bucket_is_back(self):
        proxy, config = self.bucket()
        tide, _ = self.start()
        proxy.always["GET"] = object_store.say(403)
        self.reload(tide, config)
        tide.wait_for_log("tiering.store: not changed")
        write(tide, NOW_MS)
        flush(tide)
        proxy.always.clear()
        tide.wait_for_log("migration is complete")
        self.assertEqual((await_stored(tide), counts(tide), counts(tide, NOW_MS)), (6, ALL, ALL))

    def test_until_all_blocks_are_copied_a_takeover_goes_by_the_earlier_store(self):
        earlier, store = self.folder(), self.folder()
        settings = "blocks: {store: '%s'}\n" % earlier
        tide = self.enterContext(Tidemark(config=ONE_SHARD + tiers.SETTINGS + settings))
        write(tide, OLD_MS)
        flush(tide)
        block = pathlib.Path(block_paths(earlier)[0])
        intact = block.read_bytes()
        block.write_bytes(flipped(intact))
        self.reload(tide, settings + tiers.config(store))
        tide.wait_for_log("failed to migrate a block")
        tide.kill()
        self.assertEqual(history.manifests(store), [])
        block.write_bytes(intact)
        with Tidemark(config=ONE_SHARD + settings + tiers.config(store), args=take_over()) as successor:
            self.assertEqual(counts(successor.wait_for("/-/ready")), ALL)
            successor.wait_for_log("migration is complete")
            self.assertEqual((await_stored(successor), len(names(store))), (3, 3))

    def test_only_blocks_that_stay_get_the_storage_class(self):
        proxy = self.enterContext(contextlib.closing(object_store.Proxy(self.server.port)))
        s3 = (S3 % proxy.port).replace("}", ", storage_class: STANDARD")
        tide = self.enterContext(Tidemark(config=ONE_SHARD + tiers.config("s3://blocks/" + self.id(), s3 + "}")))
        for ms in OLD_MS, NOW_MS:
            write(tide, ms)
            flush(tide)
        with_class = [each.path for each in proxy.seen("PUT") if "x-amz-storage-class" in each.headers]
        self.assertEqual([str(OLD_MS) in path for path in with_class], [True] * 3)

    def test_the_disk_keeps_the_blocks_of_its_time(self):
        proxy, config = self.bucket()
        tide = self.enterContext(Tidemark(config=ONE_SHARD + config))
        recent_ms = NOW_MS - 20 * DAY_MS
        for ms in OLD_MS, recent_ms:
            write(tide, ms)
            flush(tide)
        tide.stop()
        shutil.rmtree(tide.data_dir + "/cache")
        tide.start().await_idle()
        self.assertEqual(len(os.listdir(tide.data_dir + "/cache")), 3)
        tide.stop()
        proxy.always["GET"] = proxy.always["HEAD"] = object_store.stall_answer(0)
        self.assertEqual(counts(tide.start(), recent_ms), ALL)
        tide.kill()

        proxy.always.clear()
        for path in map(pathlib.Path, glob.glob(tide.data_dir + "/cache/*")):
            path.write_bytes(flipped(path.read_bytes()))
        self.assertEqual((counts(tide.start(), recent_ms), counts(tide)), (ALL, ALL))
        self.assertGreaterEqual(tide.metrics()["tide_object_cache_failures_total"], 3)

    def test_a_search_does_not_fail_for_a_block_that_it_has_only_prefetched(self):
        proxy, config = self.bucket()
        tide = self.enterContext(Tidemark(config=ONE_SHARD + config))
        times = [OLD_MS - n * 30 * DAY_MS for n in range(3)]
        for ms in times:
            write(tide, ms)
            flush(tide)
        await_stored(tide)
        tide.stop()
        shutil.rmtree(tide.data_dir + "/cache", ignore_errors=True)
        relay, oldest = object_store.change_answer(lambda *answer: answer), "-%d-" % times[-1]
        proxy.always["GET"] = lambda c, get, ask: (object_store.say(403) if oldest in get.path else relay)(c, get, ask)
        tide.start().wait_for("/-/ready")

        def search(limit):
            params = traces.search_params(times[-1] * traces.MS, NOW_MS * traces.MS, limit)
            return tide.get("/jaeger/api/v3/traces", tenant="a", **params).status

        self.assertEqual(search(limit=COUNT // 2), 200)
        self.assertGreaterEqual(search(limit=3 * COUNT), 500)

    def test_a_listing_without_an_end_fails(self):
        page = b"<ListBucketResult><IsTruncated>true</IsTruncated>%s</ListBucketResult>"
        token = b"<NextContinuationToken>%d</NextContinuationToken>"
        proxy, config = self.bucket()
        proxy.always["GET"] = object_store.change_answer(lambda *_: (200, [], page % token % (len(proxy.requests) % 3)))
        tide = Tidemark(config=ONE_SHARD + config)
        self.addCleanup(tide.close)
        tide.launch().wait_for_log("repeats a page")

    def test_deleted_data_leaves_the_disk_cache(self):
        proxy, config = self.bucket()
        clock = self.enterContext(contextlib.closing(Clock(PASSED_TIME)))
        tide, _ = self.start(env=clock.env)
        self.reload(tide, config)
        await_stored(tide)
        tide.stop()
        tide.start()
        self.assertEqual(counts(tide), ALL)
        self.assertEqual(len(os.listdir(tide.data_dir + "/cache")), 3)
        admin(tide, "tsdb/delete_series?match[]=m")
        admin(tide, "compact?wait=true")
        purge(tide)
        self.assertTrue(any(".block" in each.path for each in proxy.seen("DELETE")))

        def erased():
            clock.wall_ahead -= 10  # The server checks the time of signatures.
            clock.move(-clock.wall_ahead)
            return tide.metrics()["tide_object_cache_bytes"] == 2 * 4096

        clock.wall_ahead = -20 * MINUTE
        wait_until(erased)
        self.assertEqual(len(os.listdir(tide.data_dir + "/cache")), 2)


if __name__ == "__main__":
    unittest.main()

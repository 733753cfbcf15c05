"""Tiered storage in one process: docs/how-to/tiering.md."""
import contextlib
import glob
import os
import pathlib
import shutil
import tempfile
import threading
import unittest
import urllib.parse

import backups
import object_store
import tiers
import traces
from clocks import MINUTE, PASSED_TIME, Clock
from history import command, take_over
from moving import hours_pass
from noise import write_noise
from tidemark import Tidemark, block_paths
from tiers import ALL, COUNT, DAY_MS, NOW_MS, OLD_MS, admin, await_cold, counts, flush, names, purge, write
from waiting import TIMEOUT_S, eventually, wait_until

ONE_SHARD = "shards: 1\nself_scrape: {interval: 0s}\n"
DOWNSAMPLE = "blocks: {downsample: true}\n"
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

    def test_backup_late_data_deletion_and_retention(self):
        cold, backup = self.folder(), self.folder()
        clock = self.enterContext(contextlib.closing(Clock(PASSED_TIME)))
        tide, hot = self.start(env=clock.env)
        write(tide, NOW_MS)
        backups.run("backup", tide, backup)
        before = names(backup)
        self.assertEqual(counts(tide), ALL)
        tide.await_idle()
        self.assertEqual(tide.metrics()["tide_traces_index_blocks"], 2)
        self.reload(tide, tiers.config(cold))
        self.assertEqual(await_cold(tide, hot=3), 3)
        self.assertEqual(len(names(hot)), 3)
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
        purge(tide)
        self.assertEqual((len(names(cold)), names(cold) & first), (3, set()))
        self.assertEqual((counts(tide), counts(tide, OLD_MS + 5000)), ((COUNT - 1, COUNT, COUNT), ALL))

        self.reload(tide, tiers.config(cold).replace("1y", "10d") + "retention: 10d\n")
        clock.pass_grace_period(tide)
        purge(tide)
        self.assertEqual(names(cold), set())
        self.assertEqual(counts(tide, NOW_MS), ALL)

    def test_a_cold_block_stays_while_its_erased_successor_is_restorable(self):
        cold = self.folder()
        tide, _ = self.start()
        self.reload(tide, tiers.config(cold))
        await_cold(tide)
        first = names(cold)
        self.reload(tide, tiers.config(cold, "after: 300d"))  # So the successors stay on the disk.
        write(tide, OLD_MS + 5000)
        admin(tide, "compact?wait=true")
        admin(tide, "tsdb/delete_series?match[]=m")
        admin(tide, "compact?wait=true")
        tide.await_idle()
        self.assertEqual(names(cold), first)
        purge(tide)
        # It moves the successors of all signals there, so their sources go, too.
        eventually(lambda: (tide.await_idle(), self.assertEqual(first & names(cold), set())))
        self.assertEqual(counts(tide), (0, COUNT, COUNT))

    def test_the_cold_sources_of_a_lost_block_take_its_place(self):
        cold = self.folder()
        tide, hot = self.start()
        self.reload(tide, tiers.config(cold))
        await_cold(tide)
        self.reload(tide, tiers.config(cold, "after: 300d"))
        write(tide, OLD_MS + 5000)
        admin(tide, "compact?wait=true")
        admin(tide, "tsdb/delete_series?match[]=m{n='1'}")
        (lost,) = [name for name in names(hot) if name.count(".") == 1 and name.split("-")[2] == "1"]
        os.remove(hot + "/" + lost)
        with tiers.unmounted(cold):
            self.assertIn("is it mounted?", command(tide, "lost-blocks", "--forget", lost)[1])
        self.assertEqual(command(tide, "lost-blocks", "--forget", lost)[0], 0)
        purge(tide)
        self.assertEqual(counts(tide), (COUNT - 1, COUNT, COUNT))

    def test_another_or_an_empty_store_is_not_used(self):
        cold, empty, backup = self.folder(), self.folder(), self.folder()
        tide, _ = self.start()
        self.reload(tide, tiers.config(cold))
        await_cold(tide)
        before = names(cold)
        hours_pass(cold)
        backups.run("backup", tide, backup)
        with Tidemark(config=ONE_SHARD + tiers.SETTINGS) as restored:
            self.reload(restored, tiers.config(cold))  # With this at its first start, it would be refused.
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
        purge(tide)  # It also starts a sweep.
        self.assertEqual(tide.metrics()["tide_ingester_blocks_missing"], 1)
        self.assertEqual([each["block"] for each in tide.get("/api/v1/admin/blocks/lost").json()["data"]], [lost])
        admin(tide, "blocks/forget?block=" + lost)
        self.assertEqual(sorted(counts(tide)), [0, COUNT, COUNT])

    def test_an_old_copy_of_the_data_directory_adopts_the_cold_blocks(self):
        cold, copy = self.folder(), self.folder() + "/data"
        tide, _ = self.start()
        tide.stop()
        shutil.copytree(tide.data_dir, copy)
        tide.start()
        write(tide, OLD_MS, "b")
        admin(tide, "compact?wait=true")
        self.reload(tide, tiers.config(cold))
        await_cold(tide), await_cold(tide, "b")
        self.assertEqual(names(tide.data_dir + "/blocks"), set())
        tide.stop()
        before = names(cold)
        with Tidemark(copy, ONE_SHARD + tiers.config(cold), take_over()) as old:
            purge(old)
            self.assertEqual(names(copy + "/blocks"), set())
            self.assertEqual([counts(old, tenant=tenant) for tenant in "ab"], [ALL] * 2)
            self.assertEqual(names(cold), before)

    def old_copy(self):
        """Returns a cold store, and a data directory from before that got the blocks of tenant b."""
        cold, copy = self.folder() + "/cold", self.folder() + "/data"
        os.mkdir(cold)
        tide, hot = self.start()
        self.reload(tide, tiers.config(cold))
        await_cold(tide)
        tide.stop()
        shutil.copytree(tide.data_dir, copy)
        tide.start()
        write(tide, OLD_MS, "b")
        flush(tide)
        await_cold(tide, "b")
        self.assertEqual(names(hot), set())
        tide.stop()
        return cold, copy

    def test_an_old_copy_deletes_by_a_search_only_when_it_has_the_cold_blocks(self):
        cold, copy = self.old_copy()

        def delete(path, query):
            params = urllib.parse.urlencode({"query": query, "start": OLD_MS // 1000 - 1})
            return old.request("POST", path + "?" + params, headers={"X-Scope-OrgID": "b"}).status

        deletions = ("/loki/api/v1/delete", '{app="a"} |~ "l.ne"'), ("/api/v1/admin/traces/delete", "{}")
        os.rename(cold, cold + "-unmounted")
        with Tidemark(copy, ONE_SHARD + tiers.config(cold), take_over()) as old:
            self.assertNotIn(204, [delete(*deletion) for deletion in deletions])
            os.rename(cold + "-unmounted", cold)
            self.assertEqual([delete(*deletion) for deletion in deletions], [204, 204])
            self.assertEqual(counts(old, tenant="b"), (COUNT, 0, 0))

    def test_an_old_copy_erases_and_undeletes_only_when_it_has_the_cold_blocks(self):
        def succeeds(path):
            return old.request("POST", "/api/v1/admin/" + path, headers={"X-Scope-OrgID": "b"}).status in (200, 204)

        cold, copy = self.old_copy()
        paths = [
            "blocks/purge?tenant=b",
            "blocks/undelete?tenant=b",
            "tsdb/clean_tombstones",
            "tsdb/delete_series?match[]=m&dry_run=true",
        ]
        os.rename(cold, cold + "-unmounted")
        with Tidemark(copy, ONE_SHARD + tiers.config(cold), take_over()) as old:
            self.assertEqual(list(filter(succeeds, paths)), [])
            os.rename(cold + "-unmounted", cold)
            self.assertEqual(list(filter(succeeds, paths)), paths)

    def test_a_foreign_store_that_is_set_during_a_check_is_not_changed(self):
        proxy, config = self.bucket()
        for is_claimed in False, True:
            with self.subTest(is_claimed=is_claimed):
                foreign = pathlib.Path(self.folder())
                files = {foreign / "store/identity-1-1", foreign / "a/0/cold-0000000000000000-0.block"}
                for path in files:
                    path.parent.mkdir(parents=True)
                    path.touch()
                hours_pass(str(foreign))
                asked, changed = threading.Event(), threading.Event()

                def hold(status, headers, body):
                    if b"store/identity-</Prefix>" in body and (b"c01d</Key>" in body) == is_claimed:
                        asked.set()
                        changed.wait(TIMEOUT_S)
                    return status, headers, body

                proxy.always["GET"] = object_store.change_answer(hold)
                tide, _ = self.start()
                self.reload(tide, config)
                wait_until(asked.is_set)
                self.reload(tide, tiers.config(foreign))
                changed.set()
                tide.wait_for_log("belongs to another Tidemark")
                self.assertEqual(set(filter(os.path.isfile, foreign.rglob("*"))), files)

    def test_a_search_does_not_fail_for_a_block_that_it_has_only_prefetched(self):
        proxy, config = self.bucket()
        tide = self.enterContext(Tidemark(config=ONE_SHARD + config))
        times = [OLD_MS - n * 30 * DAY_MS for n in range(3)]
        for ms in times:
            write(tide, ms)
            flush(tide)
        await_cold(tide)
        tide.stop()
        shutil.rmtree(tide.data_dir + "/cache", ignore_errors=True)  # It exists once a cold block was read.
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

    def test_a_crash_during_a_move_leaves_no_copy_of_the_block(self):
        proxy, config = self.bucket()
        stall, relay = object_store.stall_answer(0), object_store.change_answer(lambda *answer: answer)
        proxy.always["PUT"] = lambda client, put, ask: (stall if "cold-" in put.path else relay)(client, put, ask)
        tide, hot = self.start()
        blocks = {pathlib.Path(path).read_bytes() for path in block_paths(hot)}

        def copies():
            return blocks & {path.read_bytes() for path in pathlib.Path(tide.data_dir, "archive").iterdir()}

        self.reload(tide, config)
        wait_until(lambda: any("cold-" in each.path for each in proxy.seen("PUT")))
        tide.kill()
        self.assertTrue(copies())
        pathlib.Path(tide.config_path).write_text(ONE_SHARD + tiers.SETTINGS)
        tide.start().wait_for("/-/ready").stop()
        self.assertFalse(copies())

    def test_deleted_data_leaves_the_disk_cache(self):
        proxy, config = self.bucket()
        clock = self.enterContext(contextlib.closing(Clock(PASSED_TIME)))
        tide, _ = self.start(env=clock.env)
        self.reload(tide, config)
        await_cold(tide)
        tide.stop()
        tide.start()
        self.assertEqual(counts(tide), ALL)
        self.assertEqual(len(os.listdir(tide.data_dir + "/cache")), 3)
        admin(tide, "tsdb/delete_series?match[]=m")
        admin(tide, "compact?wait=true")
        purge(tide)
        self.assertTrue(any("cold-" in each.path for each in proxy.seen("DELETE")))

        def erased():
            clock.wall_ahead -= 10  # The server checks the time of signatures.
            clock.move(-clock.wall_ahead)
            return tide.metrics()["tide_object_cache_bytes"] == 2 * 4096

        clock.wall_ahead = -20 * MINUTE
        wait_until(erased)
        self.assertEqual(len(os.listdir(tide.data_dir + "/cache")), 2)

    def test_a_corrupt_block_stays_and_the_others_move(self):
        tide, hot = self.start()
        path = pathlib.Path(block_paths(hot)[0])
        path.write_bytes(flipped(path.read_bytes()))
        self.reload(tide, tiers.config(self.folder()))
        tide.wait_for_log("cannot move an unreadable block")
        wait_until(lambda: block_paths(hot) == [str(path)])

    def test_downsampled_blocks_stay_as_long_as_their_raw_block(self):
        tide = self.enterContext(Tidemark(config=ONE_SHARD + DOWNSAMPLE))
        cold = self.folder()
        write_noise(tide, OLD_MS, 24, 5000, "a")
        admin(tide, "compact?wait=true")
        raw, *downsampled = sorted(map(pathlib.Path, tide.block_files()), key=lambda path: -path.stat().st_size)
        self.assertEqual(len(downsampled), 2)
        raw.write_bytes(flipped(raw.read_bytes()))
        self.reload(tide, DOWNSAMPLE + tiers.config(cold))
        tide.wait_for_log("cannot move an unreadable block")
        write(tide, OLD_MS, "b")  # Blocks move in the order in which they were found.
        flush(tide)
        wait_until(lambda: tide.block_stats("b").get("coldBlocks") == 3)  # The raw block keeps the process busy.
        self.assertIsNone(tide.block_stats("a").get("coldBlocks"))

        raw.write_bytes(flipped(raw.read_bytes()))
        tide.stop()
        tide.start()
        self.assertEqual(await_cold(tide), 3)

    def test_a_bucket_that_corrupts_hangs_and_is_cached(self):
        proxy, config = self.bucket()
        tide, hot = self.start()
        proxy.always["GET"] = object_store.change_answer(
            lambda status, headers, body: (status, headers, flipped(body) if status == 206 else body)
        )
        self.reload(tide, config)
        tide.wait_for_log("differs from the original")
        self.assertEqual((len(names(hot)), tide.block_stats("a").get("coldBlocks")), (3, None))
        proxy.always.clear()
        await_cold(tide)
        self.assertEqual(names(hot), set())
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

"""A single process whose history survives lost disks and mistakes: docs/how-to/disaster-recovery.md."""
import contextlib
import os
import pathlib
import shutil
import signal
import tempfile
import unittest

import backups
import history
import tiers
from clocks import MINUTE, PASSED_TIME, Clock
from history import command, manifests, store_command, take_over
from moving import hours_pass
from tidemark import Tidemark, v1_series
from tiers import ALL, COUNT, OLD_MS, admin, counts, flush, names, write
from waiting import TIMEOUT_S, wait_until

QUIET = "self_scrape: {interval: 0s}\n" + tiers.SETTINGS
SUCCESSOR = "All data is in the object store. Take it over with blocks.take_over=%d.\n"


def config(store, blocks="", shards=2):
    return QUIET + "shards: %d\nblocks: {store: '%s', %s}\n" % (shards, store, blocks)


def files(folder):
    return {path: path.read_bytes() for path in pathlib.Path(folder).rglob("*") if path.is_file()}


class History(unittest.TestCase):
    def setUp(self):
        self.store, self.started = self.folder(), []
        self.clock = self.enterContext(contextlib.closing(Clock(PASSED_TIME)))

    def folder(self):
        """Returns a directory that outlives the processes of the test, which may still write to it."""
        return self.enterClassContext(tempfile.TemporaryDirectory())

    def start_unready(self, text=None, **options):
        tide = Tidemark(config=text or config(self.store), env=self.clock.env, **options)
        self.started.append(tide)
        return self.enterContext(tide)

    def start(self, text=None, **options):
        return self.start_unready(text, **options).wait_for("/-/ready")

    def refusal(self, text=None, **options):
        """Returns the log of a process that must not start."""
        with contextlib.closing(Tidemark(config=text or config(self.store), **options)) as tide:
            self.assertEqual(tide.launch().process.wait(TIMEOUT_S), 1)
            return tide.whole_log()

    def restart(self, tide, args=()):
        tide.stop()
        tide.args = list(args)
        return tide.start().wait_for("/-/ready")

    def assert_fenced(self, tide, epoch):
        reply = tide.request("POST", "/api/v1/admin/blocks/purge")
        self.assertIn(b"blocks.take_over=%d " % epoch, reply.body)
        wait_until(lambda: tide.metrics()["tide_ingester_fenced_shards"] > 0)
        reply = tide.request("GET", "/-/ready")
        self.assertEqual((reply.status, b"it is fenced" in reply.body), (503, True), reply)

    def reload(self, tide, text):
        pathlib.Path(tide.config_path).write_text(text)
        self.assertEqual(tide.request("POST", "/-/reload").status, 200)

    def copy_of(self, tide):
        """Returns a copy of the data directory, as a snapshot of the volume would make it."""
        tide.stop()
        copy = shutil.copytree(tide.data_dir, self.folder() + "/data")
        tide.start().wait_for("/-/ready")
        return copy

    def pass_time_until(self, condition):
        """Lets time pass in steps that do not count as a halt of the processes."""

        def has_collected_garbage(tide):
            """A fenced process is never idle, because its flushes fail."""
            return b"garbage collection" not in tide.request("POST", "/api/v1/admin/await_idle?timeout=0.3").body

        def step():
            self.clock.move(self.clock.seconds + 9 * MINUTE)
            for tide in filter(Tidemark.alive, self.started):
                wait_until(lambda: has_collected_garbage(tide))
            return condition()

        wait_until(step, lambda: str(names(self.store)))

    def test_a_new_process_serves_all_that_was_flushed(self):
        first = self.start()
        history.fill(first)
        first.kill()
        second = self.start(config(self.store, shards=5), args=take_over())
        history.check(second)
        write(second, OLD_MS + 5000)
        admin(second, "compact?wait=true")
        second.kill()
        history.check(second.start().wait_for("/-/ready"))
        second.kill()
        third = self.start(args=take_over(2))
        history.check(third)
        self.assertEqual(counts(third, OLD_MS + 5000), ALL)

    def test_a_takeover_does_not_begin_a_new_installation(self):
        first = self.start()
        history.fill(first)
        first.kill()
        data_dir, unreadable = self.folder(), self.folder() + "/loop"
        os.symlink(unreadable, unreadable)
        for store, error in (self.folder(), "has no manifests"), (unreadable, "cannot attach"):
            for key in "take_over: 1", "require_history: true":
                self.assertIn(error, self.refusal(config(store, key), data_dir=data_dir))
        history.check(self.start(config(self.store, "take_over: 1"), data_dir=data_dir))

    def test_a_copied_configuration_is_refused_also_with_the_last_takeover_in_it(self):
        first = self.start()
        history.fill(first)
        said = self.refusal()
        for advice in "MAY STILL BE RUNNING", "blocks.read_only=true", "blocks.take_over=1 ":
            self.assertIn(advice, said)
        second = self.start(args=take_over())
        second.wait_for_log("a writer that was active lately")
        flush(second)
        self.assertIn("blocks.take_over=2 ", self.refusal(args=take_over()))

        write(first, OLD_MS, "b")
        self.assertNotEqual(first.request("POST", "/api/v1/admin/backup").status, 200)
        self.assert_fenced(first, 2)
        second.stop()
        before = files(self.store + "/store")
        first.stop()
        self.assert_fenced(first.start(), 2)
        self.assertEqual((counts(first, tenant="b"), files(self.store + "/store")), (ALL, before))

    def test_a_takeover_does_not_shorten_the_retention(self):
        first = self.start(config(self.store) + "retention: 5y\n")
        history.fill(first)
        text = config(self.store, "take_over: 1") + "retention: %s\n"
        second = self.enterContext(Tidemark(config=text % "10d"))
        second.wait_for_log("keeps less than that of the store")
        self.assertRegex(second.whole_log(), r"metrics=5y\b")
        self.assertEqual(second.request("GET", "/-/ready").status, 503)
        flush(first)  # It is still the writer.
        second.stop()
        pathlib.Path(second.config_path).write_text(config(self.store) + "retention: 10d\n")
        second.start().wait_for_log("has not taken the store over yet")
        self.reload(second, text % "5y")
        history.check(second.wait_for("/-/ready"))

    def test_a_handover_loses_nothing(self):
        old = self.start()
        history.fill(old)
        write(old, OLD_MS, "b")
        for _ in range(2):
            self.assertEqual(command(old, "handover"), (0, SUCCESSOR % 2))
        old.wait_for_log("span metrics will lack")
        self.assertEqual(self.restart(old).write(v1_series({"__name__": "late"}, [(OLD_MS, 1.0)])).status, 503)
        self.assertIn("it was handed over", store_command(self.store, "show")[1])
        new = self.start(args=take_over(2))
        history.check(new)
        self.assertEqual(counts(new, tenant="b"), ALL)
        self.assertNotRegex(new.whole_log(), "active lately|keeps its heads")

        write(new, OLD_MS, "c")
        self.assertEqual(command(new, "handover"), (0, SUCCESSOR % 4))
        write(self.restart(old, take_over(4)), OLD_MS, "d")
        flush(old)
        self.assertEqual([counts(old, tenant=tenant) for tenant in "bcd"], [ALL] * 3)

    def test_a_volume_from_before_a_handover_is_fenced_with_an_alert(self):
        old = self.start()
        history.fill(old)
        copy = self.copy_of(old)
        self.assertEqual(command(old, "handover")[0], 0)
        self.assert_fenced(self.start_unready(data_dir=copy), 2)
        self.assertEqual(old.metrics()["tide_ingester_fenced_shards"], 0)

    def test_with_tiering_the_recent_blocks_outlive_the_disk(self):
        text = "self_scrape: {interval: 0s}\nshards: 1\nblocks: {archive_interval: 0s}\n" + tiers.config(self.store)
        first = self.start(text)
        history.fill(first)
        tiers.await_stored(first)
        first.kill()
        history.check(self.start(text, args=take_over()))

    def test_a_flipped_bit_costs_nothing_and_worse_damage_is_an_error(self):
        def flip(path, *places):
            data = bytearray(path.read_bytes())
            for place in places:
                data[place] ^= 1
            path.unlink()
            path.write_bytes(data)

        first = self.start()
        history.fill(first)
        first.kill()
        damaged = shutil.copytree(self.store, self.folder() + "/store")
        for path in manifests(self.store):
            flip(path, 20)
        history.check(self.start(args=take_over()))

        flip(manifests(damaged)[-1], 20, -20)
        before = names(damaged)
        with Tidemark(config=config(damaged) + "query: {timeout: 1s}\n", args=take_over()) as tide:
            tide.wait_for_log("the checksums of both halves are wrong")
            self.assertEqual(tide.request("GET", "/-/ready").status, 503)
            self.assertRaises(Exception, counts, tide)
        self.assertEqual(names(damaged), before)

    def test_a_rolled_back_volume_waits_for_a_takeover_and_keeps_its_heads(self):
        tide = self.start()
        write(tide, OLD_MS + 5000)  # The copy has these in its heads.
        copy = self.copy_of(tide)
        history.fill(tide)
        admin(tide, "compact?wait=true")
        tide.kill()
        before = files(self.store)
        older = self.start_unready(data_dir=copy)
        self.assert_fenced(older, 1)
        self.assertEqual(files(self.store), before)
        flush(self.restart(older, take_over()))
        history.check(older)
        self.assertEqual(counts(older, OLD_MS + 5000), ALL)

    def test_a_rolled_back_volume_keeps_deletions_from_before_and_after(self):
        tide = self.start()
        history.fill(tide)
        copy = self.copy_of(tide)
        self.assertEqual(tide.request("DELETE", "/config/v1/rules/n/g", headers=history.TENANT).status, 202)
        write(tide, OLD_MS, "b")
        flush(tide)
        tide.kill()
        for data_dir in copy, None:  # Neither has seen the blocks of this tenant when the deletion comes.
            store = shutil.copytree(self.store, self.folder() + "/store")
            with Tidemark(data_dir, config(store), take_over()) as later:
                admin(later, "tsdb/delete_series?match[]=m", "b")
                flush(later)
                self.assertEqual(counts(later, tenant="b"), (0, COUNT, COUNT))
                self.assertEqual(later.get("/config/v1/rules/n/g", "a").status, 404)

    def test_a_volume_from_between_a_deletion_and_its_manifest_does_not_repeat_it(self):
        text = config(self.store, shards=1)
        tide = self.start(text)
        write(tide, OLD_MS)
        flush(tide)
        tide.await_idle()
        folder = manifests(self.store)[0].parent
        tide.process.send_signal(signal.SIGSTOP)  # It must not create the folder again in between.
        os.waitid(os.P_PID, tide.process.pid, os.WSTOPPED | os.WNOWAIT)
        aside = folder.rename(self.folder() + "/manifests")
        folder.symlink_to(folder)  # Its listing fails, so the next manifest is not even logged.
        tide.process.send_signal(signal.SIGCONT)
        admin(tide, "tsdb/delete_series?match[]=m")
        tide.kill()
        copy = shutil.copytree(tide.data_dir, self.folder() + "/data")
        folder.unlink()
        aside.rename(folder)
        flush(tide.start().wait_for("/-/ready"))
        self.assertEqual(counts(tide), (0, COUNT, COUNT))
        self.assertEqual(command(tide, "undelete", "--deletions", "--within", "1h")[0], 0)
        tide.kill()
        older = self.start(text, data_dir=copy, args=take_over())
        older.wait_for_log("adopted the blocks")
        self.assertEqual(counts(older), ALL)

    def test_an_original_that_returns_keeps_what_its_replacement_has_done(self):
        original = self.start()
        write(original, OLD_MS)
        flush(original)
        original.stop()
        replacement = self.start(args=take_over())
        write(replacement, OLD_MS, "b")
        flush(replacement)
        admin(replacement, "tsdb/delete_series?match[]=m")
        replacement.kill()
        flush(self.restart(original, take_over(2)))
        self.assertEqual((counts(original), counts(original, tenant="b")), ((0, COUNT, COUNT), ALL))

    def test_a_volume_from_before_the_first_manifest_keeps_the_order_of_deletions(self):
        plain, tiered = QUIET + "shards: 1\n", "self_scrape: {interval: 0s}\nshards: 1\n" + tiers.config(self.store)
        tide = self.start(plain)
        write(tide, OLD_MS)
        flush(tide)
        admin(tide, "tsdb/delete_series?match[]=m{n=~'1.*'}")
        copy = self.copy_of(tide)
        write(tide, OLD_MS + 5000)  # The deletion came before these.
        admin(tide, "compact?wait=true")
        self.reload(tide, tiered)
        tiers.await_stored(tide)
        tiers.purge(tide)
        self.assertEqual(names(tide.data_dir + "/blocks"), set())
        tide.stop()
        older = self.start(tiered, data_dir=copy, args=take_over())
        older.wait_for_log("adopted the blocks")
        self.assertEqual((counts(older), counts(older, OLD_MS + 5000)), ((COUNT - 11, COUNT, COUNT), ALL))

    def test_a_clone_deletes_nothing_and_the_original_goes_on(self):
        original = self.start()
        history.fill(original)
        copy = self.copy_of(original)
        write(original, OLD_MS, "b")
        flush(original)
        before = names(self.store)
        clone = self.start_unready(config(self.store, "deletion_delay: 0s"), data_dir=copy)
        for path in "tsdb/delete_series?match[]=m", "compact?wait=true":
            self.assertIn(b"is fenced", clone.request("POST", "/api/v1/admin/" + path, headers=history.TENANT).body)
        self.assert_fenced(clone, 1)
        until = self.clock.seconds + 120 * MINUTE
        self.pass_time_until(lambda: self.clock.seconds > until)
        self.assertEqual(clone.metrics()["tide_ingester_gc_deleted_objects_total"], 0)
        self.assertEqual(original.metrics()["tide_ingester_fenced_shards"], 0)
        self.assertTrue(before & names(self.store))
        write(original, OLD_MS, "c")
        flush(original)
        for tide in original, clone:
            tide.kill()
        successor = self.start(args=take_over())
        history.check(successor)
        self.assertEqual([counts(successor, tenant=tenant) for tenant in "bc"], [ALL, ALL])

    def test_a_clone_that_is_behind_in_one_shard_wins_no_other(self):
        original = self.start()
        history.fill(original)
        flush(original)
        original.await_idle()
        original.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, original.process.pid, os.WSTOPPED | os.WNOWAIT)
        copy = shutil.copytree(original.data_dir, self.folder() + "/data")
        original.process.send_signal(signal.SIGCONT)
        self.assertEqual(original.request("DELETE", "/config/v1/rules/n/g", headers=history.TENANT).status, 202)
        original.await_idle()
        before = manifests(self.store)
        clone = self.start_unready(data_dir=copy)
        wait_until(lambda: clone.metrics()["tide_ingester_fenced_shards"] == 2)
        self.assertEqual(manifests(self.store), before)

    def test_the_original_takes_the_store_back_from_an_exact_clone(self):
        original = self.start()
        history.fill(original)
        write(original, OLD_MS, "b")  # These stay in its heads.
        original.stop()
        copy = shutil.copytree(original.data_dir, self.folder() + "/data")
        clone = self.start(config(self.store) + "retention: 10d\n", data_dir=copy)
        self.clock.pass_grace_period(clone)
        clone.await_idle()
        self.assertEqual(counts(clone)[0], 0)
        self.assert_fenced(original.start(), 1)
        flush(self.restart(original, take_over()))
        history.check(original)
        self.assertEqual(counts(original, tenant="b"), ALL)
        self.pass_time_until(lambda: clone.metrics()["tide_ingester_fenced_shards"] == 2)

    def test_an_undelete_does_not_repeat_a_deletion_that_was_undone(self):
        tide = self.start(config(self.store, shards=1))
        for ms in OLD_MS, tiers.NOW_MS:
            write(tide, ms)
        admin(tide, "compact?wait=true")
        admin(tide, "tsdb/delete_series?match[]=m")
        admin(tide, "compact?wait=true")
        copy = self.copy_of(tide)
        self.assertEqual(command(tide, "undelete", "--deletions", "--within", "1h")[0], 0)
        admin(tide, "tsdb/delete_series?match[]=m&start=%d" % (tiers.NOW_MS // 1000))
        admin(tide, "compact?wait=true")
        flush(tide)
        tide.kill()
        older = self.start(config(self.store, shards=1), data_dir=copy, args=take_over())
        self.assertEqual(command(older, "undelete")[0], 0)
        self.assertEqual((counts(older), counts(older, tiers.NOW_MS)[0]), (ALL, 0))

    def test_a_reader_follows_and_changes_nothing(self):
        writer = self.start()
        history.fill(writer)
        writer.stop()
        before = files(self.store)
        reader = self.start(config(self.store, "read_only: true"))
        history.check(reader)
        stats = reader.get("/api/v1/status/blocks", "a").json()["data"]
        self.assertEqual((stats["unreachableShards"], stats["blocks"] > 0), (0, True))
        self.assertIn("read-only", command(reader, "purge")[1])
        refusal = reader.write(v1_series({"__name__": "late"}, [(tiers.NOW_MS, 1.0)]))
        self.assertEqual((refusal.status, b"not the writer" in refusal.body), (503, True), refusal)
        self.assertEqual(files(self.store), before)
        writer.start().wait_for("/-/ready")
        write(writer, OLD_MS, "b")
        flush(writer)
        self.pass_time_until(lambda: counts(reader, tenant="b") == ALL)
        self.assertEqual(writer.metrics()["tide_ingester_manifest_adoptions_total"], 0)

        reader.stop()
        pathlib.Path(reader.config_path).write_text(config(self.store))
        self.assert_fenced(reader.start(), 1)
        flush(self.restart(reader, take_over()))
        history.check(reader)

    def test_a_wrong_retention_is_undone(self):
        tide = self.start()
        history.fill(tide)
        self.reload(tide, config(self.store) + "retention: 10d\n")
        self.clock.pass_grace_period(tide)
        tide.await_idle()
        self.assertEqual(counts(tide)[0], 0)
        self.assertGreater(tide.metrics()["tide_ingester_blocks_restorable_bytes"], 0)
        code, said = command(tide, "undelete")
        self.assertEqual((code, "the retention would remove them again" in said), (3, True), said)
        tide.kill()
        tide = self.start(args=take_over())  # The marks survive even the loss of the disk.
        self.assertRegex(command(tide, "undelete", "--dry-run")[1], "would undelete [1-9]")
        self.assertRegex(command(tide, "undelete", "--tenant", "b")[1], "undeleted 0 blocks")
        self.assertEqual(counts(tide)[0], 0)
        self.assertEqual(command(tide, "undelete")[0], 0)
        history.check(tide)

    def test_a_deletion_is_undone_until_it_is_purged(self):
        tide = self.start()
        write(tide, OLD_MS)
        flush(tide)

        def delete():
            admin(tide, "tsdb/delete_series?match[]=m{n=~'1.*'}")
            admin(tide, "compact?wait=true")
            self.assertEqual(counts(tide)[0], COUNT - 11)

        delete()
        self.assertEqual(command(tide, "undelete")[0], 0)
        self.assertEqual(counts(tide)[0], COUNT - 11)
        status, output = command(tide, "undelete", "--deletions", "--within", "1h")
        self.assertEqual(status, 0)
        self.assertRegex(output, "dropped [1-9]")
        self.assertEqual(counts(tide), ALL)
        delete()
        for mistake in "tenat=b", "tenant=", "tenant=a,b":  # None may be taken for all tenants.
            self.assertEqual(tide.request("POST", "/api/v1/admin/blocks/purge?" + mistake).status, 400)
        for path, tenant in ("blocks/purge", "b"), ("tsdb/delete_series?match[]=m", ""):
            self.assertEqual(
                tide.request("POST", "/api/v1/admin/" + path, headers={"X-Scope-OrgID": tenant}).status, 400
            )
        self.assertEqual(command(tide, "purge", "--tenant", "")[0], 1)
        self.assertRegex(command(tide, "purge", "--tenant", "b")[1], "purged 0 blocks")
        self.assertRegex(command(tide, "purge", "--tenant", "a")[1], "purged [1-9]")
        self.assertRegex(command(tide, "purge")[1], "purged 0 blocks")
        self.assertRegex(command(tide, "undelete", "--deletions", "--within", "1h")[1], "undeleted 0 blocks")
        self.pass_time_until(lambda: len(names(self.store)) == tide.block_stats("a")["blocks"])
        tide.wait_for_log("reason=erased")
        self.assertEqual(counts(tide), (COUNT - 11, COUNT, COUNT))

    def test_a_deletion_is_undone_after_a_store_migration(self):
        tide = self.start()
        write(tide, OLD_MS)
        flush(tide)
        admin(tide, "tsdb/delete_series?match[]=m")
        admin(tide, "compact?wait=true")
        self.reload(tide, config(self.folder()))
        tide.wait_for_log("block store migration is complete")
        shutil.rmtree(self.store + "/a")
        self.assertEqual(command(tide, "undelete", "--deletions", "--within", "1h")[0], 0)
        self.assertEqual(counts(tide), ALL)

    def test_within_counts_a_downtime(self):
        tide = self.start()
        write(tide, OLD_MS)
        flush(tide)
        admin(tide, "tsdb/delete_series?match[]=m{n='1'}")
        tide.stop()
        self.clock.move(120 * MINUTE)
        tide.start().wait_for("/-/ready")
        admin(tide, "tsdb/delete_series?match[]=m{n='2'}")
        for within, left in ("1h", COUNT - 1), ("3h", COUNT):
            self.assertEqual(command(tide, "undelete", "--deletions", "--within", within)[0], 0)
            self.assertEqual(counts(tide)[0], left)

    def test_a_lost_restorable_block_is_forgotten_and_a_migration_goes_on(self):
        tide = self.start()
        write(tide, OLD_MS)
        flush(tide)
        lost = min(name for name in names(self.store) if name.count(".") == 1)
        admin(tide, "tsdb/delete_series?match[]=m")
        admin(tide, "compact?wait=true")
        self.assertEqual(command(tide, "lost-blocks"), (0, ""))
        self.assertIn("is not lost", command(tide, "lost-blocks", "--forget", lost)[1])
        os.unlink(self.store + "/" + lost)
        self.reload(tide, config(self.folder()))
        tide.wait_for_log("failed to migrate a block")
        self.assertEqual(command(tide, "lost-blocks"), (3, lost + "\n"))
        status, said = command(tide, "lost-blocks", "--forget", lost)
        self.assertEqual((status, said.splitlines()[0]), (0, "forgot " + lost))
        self.assertIn("Restore the times of the blocks", said)
        tide.wait_for_log("block store migration is complete")
        self.assertEqual(command(tide, "lost-blocks"), (0, ""))
        self.assertRegex(command(tide, "undelete", "--deletions", "--within", "1h")[1], "undeleted [1-9]")

    def test_a_migration_out_of_the_data_directory_may_use_the_reserve(self):
        tide = self.start(QUIET + "shards: 2\n")
        write(tide, OLD_MS)
        flush(tide)
        tide.stop()
        full = config(self.store) + "storage: {min_free_disk_space: 1000000GiB}\n"
        self.enterContext(Tidemark(tide.data_dir, full)).wait_for_log("block store migration is complete")
        self.assertEqual(names(self.store), names(tide.data_dir + "/blocks"))

    def test_a_marked_block_goes_after_the_delay(self):
        tide = self.start(config(self.store, "deletion_delay: 3h"))
        write(tide, OLD_MS)
        flush(tide)
        before = names(self.store)
        admin(tide, "tsdb/delete_series?match[]=m")
        admin(tide, "compact?wait=true")
        self.pass_time_until(lambda: before - names(self.store))
        self.assertGreaterEqual(self.clock.seconds, 179 * MINUTE)

    def test_an_unreferenced_block_stays_until_it_is_removed(self):
        tide = self.start()
        write(tide, OLD_MS)
        flush(tide)
        listed = min(names(self.store))
        stray = os.path.dirname(listed) + "/1-2-0-0123456789abcdef.block"
        shutil.copy(self.store + "/" + listed, self.store + "/" + stray)
        hours_pass(self.store)
        self.pass_time_until(lambda: tide.metrics()["tide_ingester_blocks_unreferenced"] == 1)
        self.assertEqual(command(tide, "unreferenced-blocks"), (3, stray + "\n"))
        self.assertIn("is not unreferenced", command(tide, "unreferenced-blocks", "--remove", listed)[1])
        self.assertEqual(command(tide, "unreferenced-blocks", "--remove", stray), (0, "removed %s\n" % stray))
        self.assertEqual((command(tide, "unreferenced-blocks"), counts(tide)), ((0, ""), ALL))

    def test_a_repository_of_backups_is_not_used_as_a_store(self):
        tide, repository = self.start(), self.folder()
        write(tide, OLD_MS)
        backups.run("backup", tide, repository)
        hours_pass(repository)
        before = files(repository)
        self.start(config(repository)).wait_for_log("holds backups")
        self.assertEqual(files(repository), before)


if __name__ == "__main__":
    unittest.main()

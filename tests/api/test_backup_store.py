"""A backup is a store: a process serves it without a copy, a crash leaves only whole backups, and a schedule keeps it
up to date."""
import contextlib
import glob
import json
import os
import pathlib
import re
import shutil
import subprocess
import tarfile
import tempfile
import threading
import unittest
from datetime import datetime

import backups
import history
import object_store
import tiers
from backups import run, titles
from clocks import DAY, MINUTE, PASSED_TIME, Clock
from seed import kernel_time
from tidemark import Tidemark, block_paths
from tiers import ALL, OLD_MS, admin, counts, write
from waiting import TIMEOUT_S, wait_until

ROOT = pathlib.Path(__file__).resolve().parents[2]
QUIET = "self_scrape: {interval: 0s}\n" + tiers.SETTINGS
NONE = (0, 0, 0)
LATER_MS = OLD_MS + 5000


def files(folder):
    return {path: path.read_bytes() for path in pathlib.Path(folder).rglob("*") if path.is_file()}


def age(folder):
    """Makes all objects old enough to be pruned."""
    for path in files(folder):
        os.utime(path, (kernel_time() - 2 * DAY,) * 2)


class Case(unittest.TestCase):
    def setUp(self):
        self.place = self.folder()

    def folder(self):
        return self.enterContext(tempfile.TemporaryDirectory())

    def start(self, config="shards: 2\n", **options):
        return self.enterContext(Tidemark(config=QUIET + config, **options)).wait_for("/-/ready")

    def serve(self, more="", place=None, **options):
        return self.start("blocks: {store: '%s', read_only: true, %s}\n" % (place or self.place, more), **options)

    def clock(self, *library):
        return self.enterContext(contextlib.closing(Clock(*library)))

    def s3(self):
        """Returns a proxy for a new server, and the environment that leads to it."""
        server = self.enterContext(contextlib.closing(object_store.Server()))
        proxy = self.enterContext(contextlib.closing(object_store.Proxy(server.port)))
        return proxy, dict(object_store.KEYS, AWS_ENDPOINT_URL="http://127.0.0.1:%d" % proxy.port, no_proxy="*")


class Serving(Case):
    def test_a_reader_serves_the_newest_backup_and_follows(self):
        tide = self.start("shards: 3\n" + "tiering: {store: '%s', interval: 50ms}\n" % self.folder())
        history.fill(tide)
        tide.await_idle()
        run("backup", tide, self.place)
        write(tide, LATER_MS)
        run("backup", tide, self.place, "--tenant", "b")  # It is newer, but has nothing.
        before, clock = files(self.place), self.clock(PASSED_TIME)
        reader = self.serve(env=clock.env)
        history.check(reader)
        self.assertEqual(counts(reader, LATER_MS), NONE)
        self.assertEqual(files(self.place), before)

        admin(tide, "compact?wait=true")
        age(self.place)
        run("backup", tide, self.place, "--keep", "1")
        run("backup", self.start(), self.place)  # It is newer, but of another installation.
        clock.move(2 * MINUTE)
        wait_until(lambda: counts(reader, LATER_MS) == ALL, reader.log_tail)
        history.check(reader)

    def test_an_earlier_backup_is_served_by_its_title(self):
        tide = self.start()
        write(tide, OLD_MS)
        run("backup", tide, self.place)
        admin(tide, "tsdb/delete_series?match[]=m")
        run("backup", tide, self.place)
        self.assertEqual(counts(self.serve())[0], 0)
        self.assertEqual(counts(self.serve("backup: '%s'" % titles(self.place)[1])), ALL)
        with self.assertRaisesRegex(Exception, "no complete backup typo"):
            self.serve("backup: typo")

    def test_an_incomplete_backup_is_neither_served_nor_counted(self):
        live = self.folder()
        tide = self.start("shards: 1\nblocks: {store: '%s'}\n" % live)
        write(tide, OLD_MS)
        run("backup", tide, self.place)
        (complete,), copied = titles(self.place), set(block_paths(live))
        write(tide, LATER_MS)
        tiers.flush(tide)
        admin(tide, "compact?wait=true")
        hidden = set(block_paths(live)) - copied
        for path in hidden:
            os.rename(path, path + ".hidden")
        run("backup", tide, self.place, code=3)
        reader = self.serve()
        self.assertEqual(counts(reader), ALL)
        reader.wait_for_log("newer_but_incomplete=1")

        for path in hidden:
            os.rename(path + ".hidden", path)
        run("backup", tide, self.place, "--keep", "2")
        self.assertIn(complete, titles(self.place))
        run("backup", self.start(), self.place)
        self.serve().wait_for_log("of_other_installations=3")

    def test_a_reader_that_becomes_a_writer_changes_nothing(self):
        tide = self.start()
        write(tide, OLD_MS)
        run("backup", tide, self.place)
        age(self.place)
        before = files(self.place)
        reader = self.serve()
        reader.stop()
        pathlib.Path(reader.config_path).write_text(QUIET + "blocks: {store: '%s'}\n" % self.place)
        reader.start().wait_for_log("holds backups")
        write(reader, LATER_MS)
        self.assertNotEqual(reader.request("POST", "/api/v1/admin/backup").status, 200)
        with_tiering = self.start("tiering: {store: '%s', interval: 50ms}\n" % self.place)
        self.assertNotIn("attaching", with_tiering.whole_log())
        self.assertEqual(files(self.place), before)

    def test_a_backup_becomes_the_live_store(self):
        tide = self.start()
        write(tide, OLD_MS)
        run("backup", tide, self.place)
        write(tide, LATER_MS)
        run("backup", tide, self.place)
        before, blocks = files(self.place), set(block_paths(self.place))
        earlier = ["--set", "blocks.backup=" + titles(self.place)[-1]]
        self.assertIn("holds backups", history.store_command(self.place, "repair")[1])
        self.assertEqual((history.store_command(self.place, "promote", *earlier)[0], files(self.place)), (3, before))
        output = history.store_command(self.place, "promote", "--apply", *earlier)[1]
        [epoch] = re.findall(r"blocks.take_over=(\d+)", output)
        self.assertEqual(set(block_paths(self.place)), blocks)
        live = self.start("blocks: {store: '%s', take_over: %s}\n" % (self.place, epoch))
        self.assertEqual((counts(live), counts(live, LATER_MS)), (ALL, NONE))
        write(live, OLD_MS, "b")
        admin(live, "compact?wait=true")
        run("backup", tide, self.place, code=1)

    def test_a_promotion_refuses_a_doubtful_or_partial_backup(self):
        def promote(*more):
            before = files(self.place)
            code, said = history.store_command(self.place, "promote", "--apply", *more)
            self.assertEqual((code, files(self.place)), (1, before), said)
            return said

        tide = self.start()
        write(tide, OLD_MS)
        run("backup", tide, self.place)
        named = ["--set", "blocks.backup=" + titles(self.place)[0]]
        run("backup", self.start(), self.place)
        self.assertIn("1 backups of other installations", promote())
        for path in glob.glob(self.place + "/store/manifests/1/*"):
            os.remove(path)
        self.assertIn("name another one", promote(*named))

    def test_a_store_without_its_identity_is_not_used_for_backups(self):
        live, other = self.start("blocks: {store: '%s'}\n" % self.place), self.start()
        write(live, OLD_MS)
        tiers.flush(live)
        live.kill()
        os.remove(*glob.glob(self.place + "/store/identity-*"))
        before = files(self.place)
        self.assertIn("may be the block store", run("backup", other, self.place, "--keep", "1", code=1))
        self.assertEqual(files(self.place), before)


class Crashes(Case):
    def test_a_kill_after_each_write_leaves_only_whole_backups(self):
        proxy, env = self.s3()
        tide, place = self.start(), "s3://blocks/x"
        write(tide, OLD_MS)
        run("backup", tide, place, env=env)
        admin(tide, "tsdb/delete_series?match[]=m")

        def back_up_until(last):
            """Kills a backup when the server has executed so many of its writes. Returns whether it has ended before."""
            writes = []

            def count(status, headers, body):
                writes.append(status)
                if len(writes) == last:
                    process.kill()
                    process.wait()
                return status, headers, body

            proxy.always["PUT"] = proxy.always["DELETE"] = object_store.change_answer(count)
            with backups.start("backup", tide, place, "--keep", "1", env=env) as process:
                process.communicate()
            return process.returncode == 0

        # The writes are the marker, the lock, the manifests of shards 1 and 0, and then the deletions of the lock and of
        # the older manifests, first those of shard 0.
        for last, count, samples in (1, 1, 30), (2, 1, 30), (3, 1, 30), (4, 2, 0), (5, 3, 0), (6, 3, 0), (8, 1, 0):
            self.assertFalse(back_up_until(last))
            listed = run("restore", tide, place, "--list", env=env)
            self.assertEqual((len(listed.splitlines()), "incomplete" in listed), (count, False), listed)
            run("restore", tide, place, "--check", env=env)
            if last in (3, 6):
                self.assertEqual(counts(self.serve(place=place, env=env)), (samples, *ALL[1:]))
        self.assertTrue(back_up_until(None))
        self.assertEqual(len(titles(place, env)), 1)

    def test_no_block_is_pruned_while_another_backup_runs(self):
        tide = self.start()
        write(tide, OLD_MS)
        run("backup", tide, self.place)
        blocks = set(block_paths(self.place))
        admin(tide, "tsdb/delete_series?match[]=m")
        admin(tide, "compact?wait=true")
        age(self.place)
        proxy = self.enterContext(contextlib.closing(object_store.Proxy(tide.port)))
        has_copied, may_finish = threading.Event(), threading.Event()
        self.addCleanup(may_finish.set)

        def hold(client, request, ask):
            if "backup/state" in request.path:
                has_copied.set()
                may_finish.wait()
            return object_store.change_answer(lambda *answer: answer)(client, request, ask)

        proxy.always["POST"] = hold
        with backups.start("backup", tide, self.place, "--url", "http://127.0.0.1:%d" % proxy.port) as slow:
            self.addCleanup(slow.kill)
            wait_until(has_copied.is_set)
            said = run("backup", tide, self.place, "--keep", "1")
            kept = set(block_paths(self.place))
            may_finish.set()
            self.assertEqual((slow.communicate()[0], slow.returncode)[1], 0)
        self.assertIn("deleting backup", said)
        self.assertLessEqual(blocks, kept)
        run("backup", tide, self.place, "--keep", "1")
        self.assertFalse(blocks <= set(block_paths(self.place)))

    def test_a_block_that_is_pruned_during_a_backup_is_noticed(self):
        proxy, env = self.s3()
        tide, place = self.start(), "s3://blocks/x"
        write(tide, OLD_MS)

        def hide_blocks(status, headers, body):
            is_listing = b"ListBucketResult" in body
            return status, headers, body.replace(b".block<", b".other<") if is_listing else body

        proxy.always["GET"] = object_store.change_answer(hide_blocks)
        self.assertIn("was deleted during the backup", run("backup", tide, place, env=env, code=1))
        self.assertIn("has no backup", run("restore", tide, place, "--list", env=env, code=1))

    def test_a_lost_manifest_costs_only_its_shard(self):
        tide, other = self.start(), self.start()
        write(tide, OLD_MS)
        run("backup", tide, self.place)
        os.remove(*glob.glob(self.place + "/store/manifests/1/*"))
        self.assertIn("skipped all of shard 1", run("restore", other, self.place, code=3))
        self.assertIn(counts(other)[0], range(1, tiers.COUNT))
        admin(tide, "tsdb/delete_series?match[]=m")
        admin(tide, "compact?wait=true")
        age(self.place)
        blocks = set(block_paths(self.place))
        self.assertIn("no block was deleted", run("backup", tide, self.place, "--keep", "2", code=1))
        self.assertLessEqual(blocks, set(block_paths(self.place)))
        run("backup", tide, self.place, "--keep", "2")
        self.assertEqual(len(titles(self.place)), 2)
        self.assertFalse(blocks <= set(block_paths(self.place)))


class Succession(Case):
    def test_a_restored_installation_takes_over_the_place(self):
        first, second, third = self.start(), self.start(), self.start()
        write(first, OLD_MS)
        run("backup", first, self.place)
        run("restore", second, self.place)
        write(second, LATER_MS)
        run("backup", second, self.place)
        run("restore", third, self.place)
        self.assertEqual((counts(third), counts(third, LATER_MS)), (ALL, ALL))
        run("backup", third, self.place)
        run("restore", third, self.place)

        run("backup", first, self.place)  # So the others were only copies of it.
        run("backup", third, self.place)
        self.assertIn("different installations", run("restore", third, self.place, code=1))

    def check_earlier_backups_are_foreign(self, tide):
        """The process has the identity of the earlier backups, but lacks their data at LATER_MS."""
        earlier = set(titles(self.place))
        age(self.place)
        for _ in range(2):
            run("backup", tide, self.place, "--keep", "1")
        self.assertEqual(set(titles(self.place)[1:]), earlier)
        self.assertEqual(counts(tide, LATER_MS), NONE)
        refusal = run("restore", tide, self.place, code=1)
        run("restore", tide, self.place, "--installation", re.findall(r"installation (\w+),", refusal)[-1])
        self.assertEqual(counts(tide, LATER_MS), ALL)

    def test_an_attached_installation_keeps_the_backups_of_lost_blocks(self):
        config = "shards: 1\ntiering: {store: '%s', interval: 50ms}\n" % (cold := self.folder())
        tide = self.start(config)
        write(tide, OLD_MS)
        tiers.flush(tide)
        tiers.await_stored(tide)
        tide.stop()
        shutil.copytree(cold, copy := self.folder(), dirs_exist_ok=True)
        write(tide.start().wait_for("/-/ready"), LATER_MS)
        run("backup", tide, self.place)
        tide.stop()
        self.check_earlier_backups_are_foreign(self.start(config.replace(cold, copy) + "blocks: {take_over: 1}\n"))

    def lose_backed_up_blocks(self, store, config):
        """Returns a process whose last backup has blocks that are gone from its store, and their names."""
        tide = self.start(config)
        write(tide, OLD_MS)
        tiers.flush(tide)
        earlier = set(tiers.names(store))
        write(tide, LATER_MS)
        run("backup", tide, self.place)
        lost = set(tiers.names(store)) - earlier
        for name in lost:
            os.unlink(os.path.join(store, name))
        return tide, lost

    def test_blocks_that_are_forgotten_stay_in_the_backups(self):
        store = self.folder()
        tide, lost = self.lose_backed_up_blocks(store, "shards: 1\nblocks: {store: '%s'}\n" % store)
        for name in lost:
            self.assertEqual(history.command(tide, "lost-blocks", "--forget", name)[0], 0)
        self.check_earlier_backups_are_foreign(tide)

    def test_blocks_that_a_repair_gives_up_stay_in_the_backups(self):
        store = self.folder()
        tide, _ = self.lose_backed_up_blocks(store, "shards: 1\nblocks: {store: '%s'}\n" % store)
        tide.stop()
        self.assertEqual(history.store_command(store, "repair", "--apply")[0], 0)
        tide.args = list(history.take_over(2))
        self.check_earlier_backups_are_foreign(tide.start().wait_for("/-/ready"))

    def test_a_rolled_back_volume_keeps_the_backups_that_it_does_not_know(self):
        tide = self.start()
        write(tide, OLD_MS)
        run("backup", tide, self.place)
        tide.stop()
        shutil.copytree(tide.data_dir, snapshot := self.folder(), dirs_exist_ok=True)
        write(tide.start().wait_for("/-/ready"), LATER_MS)
        run("backup", tide, self.place)
        tide.stop()
        self.check_earlier_backups_are_foreign(self.start(data_dir=snapshot))

    def test_a_part_of_a_backup_supersedes_only_that_part(self):
        first, second = self.start(), self.start()
        for tenant in "ab":
            write(first, OLD_MS, tenant)
        run("backup", first, self.place)
        run("restore", second, self.place, "--tenant", "a")
        run("restore", second, self.place, "--tenant", "b", "--match", "m")
        run("backup", second, self.place)
        run("restore", second, self.place, "--tenant", "a")
        for selection in [], ["--tenant", "b"]:
            self.assertIn("different installations", run("restore", second, self.place, *selection, code=1))

    def test_backups_of_the_previous_release_share_the_place(self):
        with tarfile.open(ROOT / "tests/golden/0.2.0.tar.gz") as archive:
            archive.extractall(golden := self.folder())
        place = golden + "/golden/backup"
        (old,), blocks = titles(place), set(block_paths(place))
        tide = self.start()
        write(tide, OLD_MS)
        age(place)
        for _ in range(2):
            run("backup", tide, place, "--keep", "1")
        self.assertEqual(titles(place)[1:], [old])
        self.assertLess(blocks, set(block_paths(place)))
        self.assertEqual(counts(self.serve(place=place)), ALL)

        # The installation of that backup goes on, so its old backup is one of those that it counts.
        upgraded = self.start(data_dir=golden + "/golden/data")
        run("backup", upgraded, place, "--keep", "2")
        self.assertIn(old, titles(place))
        self.assertIn("deleting backup " + old, run("backup", upgraded, place, "--keep", "2"))
        self.assertIn("are intact", run("restore", upgraded, place, "--check"))


class FirstStart(Case):
    def test_it_waits_until_it_has_seen_the_store(self):
        """The store has a history, so a new installation could never flush what it acknowledges."""
        proxy, env = self.s3()
        config = "shards: 1\nblocks: {store: 's3://blocks/history', %s}\n"
        first = self.start(config % "", env=env)
        history.fill(first)
        first.stop()
        for more in "", "take_over: 1":
            proxy.always.update(dict.fromkeys(("GET", "HEAD"), object_store.refuse))
            second = Tidemark(config=QUIET + config % more, env=env)
            self.addCleanup(second.close)
            second.launch().wait_for_log("does not start until the object store responds")
            self.assertRaises(ConnectionError, second.request, "POST", "/api/v1/import/prometheus", b"x 1")
            self.assertEqual(second.stop(), 0)
            second.launch()
            proxy.always.clear()
            if more:
                history.check(second.wait_for("/-/ready"))
            else:
                self.assertNotEqual(second.process.wait(TIMEOUT_S), 0)
                self.assertIn("blocks.take_over=1", second.whole_log())


class Schedule(Case):
    def scheduled(self, interval, place=None, **options):
        config = "shards: 1\nbackup: {store: '%s', interval: %s, keep: 2}\n" % (place or self.place, interval)
        return self.start(config, **options)

    def outcomes(self, tide, outcome="ok"):
        return tide.metrics()['tide_backup_scheduled_total{outcome="%s"}' % outcome]

    def test_backups_are_made_and_pruned(self):
        tide = self.scheduled("1s")
        history.fill(tide)
        done = self.outcomes(tide)
        wait_until(lambda: self.outcomes(tide) >= max(3, done + 2), tide.log_tail)
        tide.wait_for_log("deleting a backup")
        self.assertGreater(tide.metrics()["tide_backup_last_success_timestamp_seconds"], 0)
        tide.stop()
        self.assertIn(len(titles(self.place)), (2, 3))  # It may have been stopped before it had pruned.
        history.check(self.serve())

    def test_a_command_leaves_the_weeks_that_the_schedule_keeps(self):
        data_dir, clock = self.folder(), self.clock()
        tide = self.start("shards: 1\n", data_dir=data_dir)
        history.fill(tide)
        for days in (21, 14):
            clock.move(-days * DAY)
            run("backup", tide, self.place, env=clock.env)
        old = titles(self.place)
        tide.stop()
        config = "shards: 1\nbackup: {store: '%s', interval: 1s, keep: 1, keep_weekly: 4}\n" % self.place
        tide = self.start(config, data_dir=data_dir)
        wait_until(lambda: self.outcomes(tide), tide.log_tail)
        tide.stop()
        tide = self.start("shards: 1\n", data_dir=data_dir)
        for _ in range(3):  # The last ones find no backup of the schedule any more.
            run("backup", tide, self.place, "--keep", "1")
        self.assertEqual(titles(self.place)[-2:], old)
        self.assertLessEqual(len(titles(self.place)), 4)  # A week may have ended during the test.

    def test_a_restart_does_not_cause_a_backup(self):
        tide = self.scheduled("3s")
        wait_until(lambda: self.outcomes(tide), tide.log_tail)
        tide.stop()
        tide.start()
        wait_until(lambda: self.outcomes(tide), tide.log_tail)
        second, first = (datetime.strptime(title[:21], "%Y-%m-%dT%H%M%S.%f") for title in titles(self.place)[:2])
        self.assertGreaterEqual((second - first).total_seconds(), 3)

    def test_a_new_installation_leaves_time_for_the_restore(self):
        old = self.start()
        write(old, OLD_MS)
        run("backup", old, self.place)
        new = self.scheduled("1d")
        new.wait_for_log("has backups already")
        run("restore", new, self.place)
        self.assertEqual(counts(new), ALL)

    def test_failures_are_counted_and_retried(self):
        pathlib.Path(blocker := self.place + "/mount").touch()
        tide = self.scheduled("1s", blocker + "/backups")
        wait_until(lambda: self.outcomes(tide, "failed"), tide.log_tail)
        self.assertEqual(tide.metrics()["tide_backup_last_success_timestamp_seconds"], 0)
        os.remove(blocker)
        wait_until(lambda: self.outcomes(tide), tide.log_tail)

    def test_a_stop_removes_the_lock_of_a_running_backup(self):
        proxy, env = self.s3()
        is_copying, has_stopped, removed = threading.Event(), threading.Event(), []
        self.addCleanup(has_stopped.set)

        def hold_blocks(client, request, ask):
            if ".block" in request.path:
                is_copying.set()
                has_stopped.wait()
            if request.method == "DELETE" and is_copying.is_set():
                removed.append(request.path)
            return object_store.change_answer(lambda *answer: answer)(client, request, ask)

        proxy.always["PUT"] = proxy.always["DELETE"] = hold_blocks
        tide = self.scheduled("1s", "s3://blocks/x", env=env)
        write(tide, OLD_MS)
        wait_until(is_copying.is_set, tide.log_tail)
        tide.stop()
        self.assertIn("backups/running/", " ".join(removed))

    def test_a_store_of_blocks_is_refused_as_the_place(self):
        for store, error in (self.place + "/", "is also a store of blocks"), ("relative", "is not an absolute path"):
            with self.assertRaisesRegex(Exception, error):
                self.start("blocks: {store: '%s'}\nbackup: {store: '%s'}\n" % (self.place, store))

    def test_the_alert(self):
        def case(name, hours, fires, **values):
            series = [{"series": "tide_backup_" + key, "values": "%d+0x1000" % value} for key, value in values.items()]
            alert = {"labels": 'ALERTS{alertname="TidemarkBackupTooOld", alertstate="firing", severity="warning"}'}
            check = {"expr": 'ALERTS{alertname="TidemarkBackupTooOld"}', "eval_time": "%dh" % hours}
            check["exp_samples"] = [dict(alert, value=1)] * fires
            return {"name": name, "interval": "5m", "input_series": series, "promql_expr_test": [check]}

        never = {"last_success_timestamp_seconds": 0}
        hourly = {"interval_seconds": 3600, "schedule_start_timestamp_seconds": 1}
        cases = [
            case("no backups", 50, False, **never, interval_seconds=0, schedule_start_timestamp_seconds=0),
            case("the first one may be running", 2, False, **never, **hourly),
            case("a schedule never succeeded", 4, True, **never, **hourly),
            case("a schedule works", 4, False, last_success_timestamp_seconds=3 * 3600, **hourly),
            case("a command has run", 47, False, last_success_timestamp_seconds=1, interval_seconds=0),
            case("it no longer runs", 50, True, last_success_timestamp_seconds=1),
        ]
        rule = re.search(
            r"(?ms)^ +- alert: TidemarkBackupTooOld.*?(?=^ +- alert)", (ROOT / "docs/alerts.yaml").read_text()
        )
        pathlib.Path(self.place, "rules.yml").write_text("groups:\n  - name: g\n    rules:\n" + rule[0])
        test = pathlib.Path(self.place, "test.yml")
        test.write_text(json.dumps({"rule_files": ["rules.yml"], "evaluation_interval": "5m", "tests": cases}))
        done = subprocess.run(["promtool", "test", "rules", test], capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)


if __name__ == "__main__":
    unittest.main()

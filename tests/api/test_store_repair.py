"""`tidemark store` on a store that has lost objects: docs/how-to/lost-blocks.md."""
import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import unittest

import logs
import tiers
import traces
from history import TENANT, node_store_command, store_command, take_over
from tidemark import PROGRAM, Tidemark
from tiers import ALL, COUNT, NOW_MS, OLD_MS, admin, counts, flush, write
from traces import MS
from waiting import wait_until

QUIET = "self_scrape: {interval: 0s}\n"
# A query waits for a shard that cannot attach. On a busy machine others may time out, too.
IMPATIENT = "query: {timeout: 2s}\n"
# Without any manifest the retention is not known, and a takeover has to keep everything.
KEEP_ALL = "span_metrics: {interval: 0s}\nlogs: {retention: 0s}\ntraces: {retention: 0s}\n"
TIMES = OLD_MS, NOW_MS


def config(store, more=""):
    return QUIET + KEEP_ALL + "shards: 2\nblocks: {store: '%s', %s}\n" % (store, more)


def objects(store):
    return sorted(str(path.relative_to(store)) for path in pathlib.Path(store).rglob("*") if path.is_file())


def answers(tide):
    """Returns how many items each signal has at each time, and None where the query fails."""

    def count(read):
        try:
            return len(read())
        except (RuntimeError, AssertionError):
            return None

    return [
        count(read)
        for ms in TIMES
        for read in (
            lambda: tide.query("m[1s]", ms / 1000, "a"),
            lambda: logs.entries(tide, '{app="a"}', (ms - 1000) * MS, (ms + 1000) * MS, "a"),
            lambda: traces.search(tide, (ms - 1000) * MS, (ms + 1000) * MS, "a"),
        )
    ]


def items_in(block):
    described = subprocess.check_output([PROGRAM, "block", "inspect", "--json", block])
    return next(count for key, count in json.loads(described).items() if key in ("samples", "lines", "spans"))


def replace(path, content):
    os.unlink(path)  # The copies of the store share their files.
    if content is not None:
        pathlib.Path(path).write_bytes(content)


class StoreRepair(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        """Makes a store with two chains for each shard. The last delta of each has blocks."""
        cls.store = cls.enterClassContext(tempfile.TemporaryDirectory())
        with Tidemark(config=config(cls.store)) as tide:
            write(tide, OLD_MS)
            flush(tide)
            tide.stop()
            cls.earlier = {name: pathlib.Path(cls.store, name).read_bytes() for name in objects(cls.store)}
            write(tide.start().wait_for("/-/ready"), NOW_MS)
            flush(tide)
            tide.kill()

    def copy(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        return shutil.copytree(self.store, folder + "/store", copy_function=os.link)

    def repair(self, store):
        """Returns the epoch for the takeover."""
        before = objects(store)
        self.assertEqual((store_command(store, "repair")[0], objects(store)), (3, before))
        code, said = store_command(store, "repair", "--apply")
        self.assertEqual(code, 0, said)
        self.assertLessEqual(set(before), set(objects(store)))
        self.assertEqual(store_command(store, "check")[0], 0, store_command(store, "check")[1])
        return int(re.search(r"blocks.take_over=(\d+)", said)[1])

    def answers_of(self, store, more, query_settings=IMPATIENT):
        """Returns the answers of a new process, which may refuse to start or to become ready."""
        with contextlib.closing(Tidemark(config=config(store, more) + query_settings)) as tide:

            def is_ready():
                with contextlib.suppress(OSError):
                    return tide.request("GET", "/-/ready").status == 200

            tide.launch()
            wait_until(lambda: not tide.alive() or is_ready() or "tidemark store check" in tide.whole_log())
            found = answers(tide) if is_ready() else [None] * 6
            tide.kill()
            return found

    def answers_after_repair(self, store):
        return self.answers_of(store, "take_over: %d" % self.repair(store), query_settings="")

    def older_version(self, name):
        """Only pointers are ever replaced. For other objects, an older one of the same kind stands in."""
        present = pathlib.Path(self.store, name).read_bytes()
        kind = os.path.dirname(name), pathlib.Path(name).suffixes
        same_kind = [each for each in self.earlier if (os.path.dirname(each), pathlib.Path(each).suffixes) == kind]
        names = [name] if name.startswith("store/latest/") else same_kind
        return next((self.earlier[each] for each in names if self.earlier[each] != present), None)

    def is_needed(self, name, content):
        """The identity and the writer record count by their names. Earlier chains are only kept for repairs."""
        if name.startswith("store/manifests/"):
            return name not in self.earlier
        return content is None or not name.startswith(("store/identity-", "store/writers/"))

    def check_damage(self, name, content):
        store = self.copy()
        replace(os.path.join(store, name), content)
        code, said = store_command(store, "check")
        if not self.is_needed(name, content):
            # The writer deletes the oldest manifest first, so its loss looks like no loss.
            is_oldest = name == min(each for each in self.earlier if os.path.dirname(each) == os.path.dirname(name))
            is_named = name.startswith("store/manifests/") and not (is_oldest and content is None)
            self.assertEqual((code, "needed only if" in said), (0, is_named), said)
            return
        shard = re.match(r"store/manifests/(\d+)/", name)
        shown = "store/manifests/%s/" % shard[1] if shard else name.partition("-")[0] if "store/" in name else name
        self.assertEqual((code, shown in said), (3, True), said)
        self.assertLessEqual(set(self.answers_of(store, "read_only: true")), {None, COUNT})

        expected = list(ALL) * 2
        found = self.answers_after_repair(store)
        if name.endswith(".block"):  # Its signal at its time has what the other shard had.
            signal = int(name.split(".")[1]) if name.count(".") == 2 else 0
            lost = 3 * (name not in self.earlier) + signal
            expected[lost] -= items_in(os.path.join(self.store, name))
        self.assertEqual(found, expected)

    def test_each_object_is_removed_emptied_or_replaced_by_an_older_one(self):
        self.assertEqual(store_command(self.store, "check")[0], 0)
        # Flushes have covered these segments. test_wal_archive.py damages some that are needed.
        names = [name for name in objects(self.store) if not name.startswith("store/wal/")]
        damages = [(name, content) for name in names for content in (None, b"")]
        damages += [(name, self.older_version(name)) for name in names if self.older_version(name)]
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            runs = [pool.submit(self.check_damage, *damage) for damage in damages]
        for (name, content), run in zip(damages, runs):
            with self.subTest(name=name, size=None if content is None else len(content)):
                run.result()

    def test_the_blocks_alone_are_enough(self):
        for lost in "store/manifests/1", "store/manifests", "store":
            with self.subTest(lost):
                store = self.copy()
                shutil.rmtree(os.path.join(store, lost))
                for more in "", "take_over: 1":
                    self.assertEqual(self.answers_of(store, more), [None] * 6)
                with Tidemark(config=config(store, "take_over: %d" % self.repair(store))) as tide:
                    write(tide.wait_for("/-/ready"), OLD_MS)  # Each item finds the shard that has it already.
                    admin(tide, "compact?wait=true")
                    self.assertEqual(answers(tide), list(ALL) * 2)
                    tiers.purge(tide)
                    self.assertEqual(answers(tide), list(ALL) * 2)
                self.assertNotIn("unreferenced", store_command(store, "check")[1])

    def test_a_copy_that_ends_anywhere_gives_no_wrong_answer(self):
        names = objects(self.store)
        for end in [i for i, name in enumerate(names) if name.startswith("store/")]:
            with self.subTest(names[end]):
                store = self.copy()
                for name in names[end:]:
                    os.unlink(os.path.join(store, name))
                self.assertLessEqual(set(self.answers_of(store, "take_over: 1")), {None, COUNT})

    def test_a_copy_without_pointers_and_last_manifests_is_refused(self):
        store = self.copy()
        shutil.rmtree(store + "/store/latest")
        os.unlink(max(pathlib.Path(store, "store/manifests/1").iterdir()))
        self.assertEqual(self.answers_of(store, "take_over: 1"), [None] * 6)

    def test_a_copy_without_pointers_and_deltas_is_refused(self):
        store = self.copy()
        shutil.rmtree(store + "/store/latest")
        for delta in pathlib.Path(store).glob("store/manifests/*/*.delta"):
            delta.unlink()
        self.assertEqual(self.answers_of(store, "take_over: 1"), [None] * 6)
        self.assertEqual(self.answers_after_repair(store), list(ALL) * 2)

    def test_a_process_begins_again_with_the_blocks_in_its_data_directory(self):
        with Tidemark(config=QUIET + KEEP_ALL) as tide:
            write(tide, OLD_MS)
            flush(tide)
            tide.kill()
            pathlib.Path(tide.data_dir, "store").write_text("damaged")
            code, said = node_store_command(tide, "repair", "--apply", "--set-aside")
            self.assertEqual(code, 0, said)
            tide.args += take_over()
            self.assertEqual(counts(tide.start().wait_for("/-/ready")), ALL)

    def test_all_stores_in_the_data_directory_stay_however_it_is_spelled(self):
        with Tidemark(config=QUIET + KEEP_ALL) as tide:
            data = pathlib.Path(tide.data_dir)
            tide.stop()
            shutil.rmtree(data)
            tide.args += ["--set", "blocks.store=%s/objects" % data]
            write(tide.start().wait_for("/-/ready"), OLD_MS)
            flush(tide)
            tide.await_idle()
            tide.stop()
            (data / "link").symlink_to(self.enterContext(tempfile.TemporaryDirectory()))
            more = ["--set", "backup.store=%s/link/backups" % data]
            line = [PROGRAM, "store", "repair", "--apply", "--set-aside", "--data-dir", data.name + "/"]
            done = subprocess.run(line + tide.args + more, cwd=data.parent, capture_output=True, text=True, timeout=300)
            self.assertEqual(done.returncode, 0, done.stderr)
            left = {path.name for path in data.iterdir() if not path.name.startswith("set-aside-")}
            self.assertEqual(left, {"LOCK", "objects", "link"})
            self.assertIn("nothing to repair", done.stdout)
            tide.args += take_over(int(re.search(r"blocks.take_over=(\d+)", done.stdout)[1]))
            self.assertEqual(counts(tide.start().wait_for("/-/ready")), ALL)

    def writer(self):
        """Returns a new store, and its writer, which has flushed."""
        store = self.enterClassContext(tempfile.TemporaryDirectory())
        tide = self.enterContext(Tidemark(config=config(store)))
        write(tide, OLD_MS)
        flush(tide)
        return store, tide

    def take_back(self, tide, store):
        """Repairs the store, and starts its last writer as the new one."""
        pathlib.Path(tide.config_path).write_text(config(store, "take_over: %d" % self.repair(store)))
        tide.start().wait_for("/-/ready").await_idle()

    def test_the_last_writer_keeps_what_only_lost_manifests_had(self):
        store, tide = self.writer()
        admin(tide, "tsdb/delete_series?match[]=m")
        admin(tide, "compact?wait=true")
        tide.await_idle()
        before, rule = set(objects(store)), "/config/v1/rules/n"
        admin(tide, "blocks/undelete?cause=deletion&within=1h")
        tide.request("POST", rule, b"{name: g, interval: 1h, rules: [{record: r, expr: up}]}", TENANT)
        tide.await_idle()
        tide.stop()
        for name in set(objects(store)) - before:
            os.unlink(os.path.join(store, name))
        self.assertIn("Undeletes, rules and dashboards", store_command(store, "repair")[1])
        self.take_back(tide, store)
        tiers.purge(tide)
        self.assertEqual((counts(tide), tide.request("GET", rule + "/g", headers=TENANT).status), (ALL, 200))

    def test_the_last_writer_gives_up_a_damaged_block(self):
        store, tide = self.writer()
        tide.stop()
        block = os.path.join(store, min(name for name in tiers.names(store) if name.count(".") == 1))
        lost = items_in(block)
        replace(block, bytes(os.path.getsize(block)))
        self.take_back(tide, store)
        self.assertEqual(counts(tide), (COUNT - lost, *ALL[1:]))
        self.assertEqual(store_command(store, "check")[0], 0)

    def test_a_takeover_that_one_shard_cannot_end_fences_nobody(self):
        store, tide = self.writer()
        tide.stop()
        copy = shutil.copytree(tide.data_dir, self.enterClassContext(tempfile.TemporaryDirectory()) + "/data")
        write(tide.start().wait_for("/-/ready"), NOW_MS)
        flush(tide)
        tide.kill()
        os.unlink(max(pathlib.Path(store, "store/manifests/1").iterdir()))
        before = objects(store)
        with Tidemark(config=config(store, "take_over: 1") + IMPATIENT, data_dir=copy) as clone:
            clone.wait_for_log("tidemark store check")
            self.assertNotEqual(clone.request("POST", "/api/v1/admin/backup").status, 200)
            clone.kill()
        self.assertEqual(objects(store), before)

    def test_a_repair_with_other_shards_is_taken_over_by_no_shard_of_the_last_writer(self):
        store, tide = self.writer()
        tide.stop()
        for folder in "store/manifests", "a/1":
            shutil.rmtree(os.path.join(store, folder))
        pathlib.Path(tide.config_path).write_text(config(store, "take_over: %d" % self.repair(store)))
        before = objects(store)
        tide.start().wait_for_log("the store has 1 initial shards")
        wait_until(lambda: tide.metrics()["tide_ingester_fenced_shards"] == 2)
        self.assertEqual(objects(store), before)

    def test_a_running_writer_is_fenced_and_takes_the_repaired_store_back(self):
        store = self.enterContext(tempfile.TemporaryDirectory())
        with Tidemark(config=config(store)) as tide:
            write(tide, OLD_MS)
            flush(tide)
            admin(tide, "tsdb/delete_series?match[]=m{n='1'}")
            write(tide, NOW_MS)
            tide.await_idle()  # A later upload to the WAL archive would look like a change by the dry run.
            self.assertRegex(store_command(store, "show")[1], r"may still be running[\s\S]*data: +metrics from")
            lost = min(name for name in tiers.names(store) if name.endswith(".1.block"))
            os.unlink(os.path.join(store, lost))
            stray = next(name for name in sorted(tiers.names(store)) if name.count(".") == 1)
            shutil.copy(os.path.join(store, stray), os.path.join(store, stray[:-22] + "0123456789abcdef.block"))
            said = store_command(store, "repair")[1]
            for line in "give up " + lost, "take in ", "may undo the deletion of metrics of a", 'n="1"':
                self.assertIn(line, said)
            self.assertIn("Restore the times of the blocks", said)
            epoch = self.repair(store)
            self.assertIn(b"blocks.take_over=%d " % epoch, tide.request("POST", "/api/v1/admin/backup").body)
            pathlib.Path(tide.config_path).write_text(config(store, "take_over: %d" % epoch))
            self.assertEqual(tide.request("POST", "/-/reload").status, 200)
            flush(tide)
            self.assertIn(counts(tide)[1], range(1, COUNT))
            self.assertEqual(counts(tide, NOW_MS), ALL)


if __name__ == "__main__":
    unittest.main()

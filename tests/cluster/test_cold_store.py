"""The two stores of 0.4.0 become one: docs/design/history.md."""

import random
import shutil
import tempfile
import time
import unittest

import golden
import golden_layouts
from tidemark import PROGRAM
from tiers import COUNT, counts, flush, names, purge, unmounted, write
from waiting import eventually


class Migration(unittest.TestCase):
    def unpack(self, layout):
        archive = golden_layouts.ARCHIVES / f"1afe33090-{layout}-level-9.tar.xz"
        parent = self.enterContext(tempfile.TemporaryDirectory())
        self.folder, self.layout, self.offset_s = golden_layouts.unpack(archive, parent)
        openings = self.layout["openings"].values()
        self.restart = next(opening for opening in openings if not opening["lost"])
        self.takeover = next(opening for opening in openings if opening["lost"])

    def install(self, processes):
        return golden_layouts.Installation(PROGRAM, self.folder, processes, self.offset_s)

    def compare(self, tide, other=None):
        """With another opening, it leaves out the requests whose responses differ there."""
        for request, expected in self.restart["responses"].items():
            if other and other["responses"][request] != expected:
                continue
            with self.subTest(request=request):
                golden.compare_response(self, golden.ask(tide, request), expected)

    def check_kills_and_the_loss_of_all_else(self, layout):
        self.unpack(layout)
        rng = random.Random(1)
        with self.install(self.restart["processes"]) as installation:
            tide = installation.tide
            for step in "raised the format level", "migrating blocks", None, None:
                installation.start()
                if step:
                    tide.wait_for_log(step)
                else:
                    time.sleep(rng.uniform(0, 1.5))
                installation.kill()
            installation.start()
            tide.await_idle()
            self.compare(tide)
            golden.post(tide, "/api/v1/admin/compact", wait="true")
            tide.await_idle()
            self.assertEqual(names(f"{tide.data_dir}/blocks"), set())
            installation.kill()
        for lost in *self.takeover["lost"], "bucket":
            shutil.rmtree(self.folder / lost, ignore_errors=True)
        with self.install(self.takeover["processes"]) as installation:
            installation.start()
            installation.tide.await_idle()
            self.compare(installation.tide)

    def test_blocks_on_the_disk(self):
        self.check_kills_and_the_loss_of_all_else("tiered")

    def test_two_buckets(self):
        self.check_kills_and_the_loss_of_all_else("two-buckets")

    def test_an_old_copy_of_the_disk_copies_nothing_until_it_takes_over(self):
        self.unpack("tiered")
        (process,) = self.restart["processes"]
        shutil.copytree(self.folder / process["data"], self.folder / "copy")
        with self.install([process]) as original:
            original.start()
            original.tide.await_idle()
            golden.post(original.tide, "/api/v1/admin/compact", wait="true")
            purge(original.tide)
            original.stop()
        before = names(f"{self.folder}/cold")
        with self.install([{**process, "data": "copy"}]) as copy:
            copy.tide.launch().wait_for_log("is fenced")
            copy.tide.wait_for_log("failed to determine which blocks")
            self.assertEqual(names(f"{self.folder}/cold"), before)
            copy.kill()
            copy.tide.args += ["--set", "blocks.take_over=1"]
            copy.start()
            copy.tide.await_idle()
            self.compare(copy.tide)

    def test_the_mount_point_of_a_cold_store_does_not_take_its_place(self):
        self.unpack("tiered")
        with self.install(self.restart["processes"]) as installation:
            with unmounted(f"{self.folder}/cold"):
                installation.tide.launch().wait_for_log("is it mounted?")
                installation.kill()
            installation.start()
            installation.tide.await_idle()
            self.compare(installation.tide)

    def test_a_copy_that_is_behind_in_only_the_hot_bucket_stays_there(self):
        self.unpack("two-buckets")
        record = next((self.folder / "bucket/store/writers").iterdir())
        shutil.copy(record, record.with_name("000001-0123456789abcdef"))
        before = names(f"{self.folder}/cold")
        with self.install(self.restart["processes"]) as installation:
            installation.tide.launch().wait_for_log("not known to be the writer of blocks.store")
        self.assertEqual(names(f"{self.folder}/cold"), before)

    def test_a_reader_of_two_buckets_follows_the_migration(self):
        self.unpack("two-buckets")
        (process,) = self.restart["processes"]
        reading = {"data": "reader", "args": [*process["args"], "--set", "blocks.read_only=true"]}
        with self.install([reading]) as reader, self.install([process]) as writer:
            reader.start()
            writer.start()
            writer.tide.await_idle()
            now_ms = self.layout["clock_s"] * 1000
            write(writer.tide, now_ms, "later")
            flush(writer.tide)
            eventually(
                lambda: (reader.tide.await_idle(), self.assertEqual(counts(reader.tide, now_ms, "later")[0], COUNT))
            )
            self.compare(reader.tide, self.takeover)


if __name__ == "__main__":
    unittest.main()

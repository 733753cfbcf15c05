"""Old samples move to blocks. Queries, deletions and restarts work as before."""
import os
import random
import shutil
import subprocess
import time
import unittest

from moving import hours_pass
from tidemark import (
    NO_BUILTIN_ALERTS,
    OWN_TENANT,
    PROGRAM,
    Tidemark,
    block_paths,
    field_bytes,
    field_double,
    field_varint,
    histogram,
    v1_labels,
    v1_series,
)
from waiting import wait_until

HOUR = 3600 * 1000


def fill(tide, old, series=40, tenant=None, name="c"):
    for s in range(series):
        labels = {"__name__": name, "job": "j", "instance": "i%d" % (s % 4), "s": str(s)}
        histograms = [histogram(old + i * HOUR, i + 1, 2.5 * i, positive=[(0, (i + 1,))]) for i in range(5)]
        body = v1_series(labels, [(old + i * 15000 + 7, i * (s + 1) / 10) for i in range(2000)])
        response = tide.write(body + v1_series({**labels, "__name__": "h"}, [], (), histograms), tenant=tenant)
        assert response.status == 204, response


class Blocks(unittest.TestCase):
    def setUp(self):
        self.tide = Tidemark()
        self.tide.__enter__()
        self.now = int(time.time() * 1000)
        self.old = self.now - 50 * HOUR

    def tearDown(self):
        self.tide.close()

    def value(self, query, tenant=None):
        result = self.tide.query(query, self.now / 1000, tenant=tenant)
        return float(result[0]["value"][1]) if result else None

    def post(self, path):
        response = self.tide.request("POST", "/api/v1/admin/" + path)
        self.assertEqual(response.status, 204, response)

    def objects(self):
        return [os.path.basename(path) for path in block_paths(self.tide.data_dir + "/blocks")]

    def test_everything_is_as_before_in_blocks(self):
        queries = [
            "sum(count_over_time(c[60h]))",
            "sum by (instance) (rate(c[60h]))",
            "topk(3, c offset 46h)",
            "histogram_quantile(0.5, sum(last_over_time(h[60h])))",
            "quantile_over_time(0.3, c{s='7'}[55h])",
        ]
        fill(self.tide, self.old)
        fill(self.tide, self.old, 3, tenant="other")
        labels = self.tide.get("/api/v1/labels").json()["data"]
        before = [self.tide.query(query, self.now / 1000) for query in queries]
        self.assertTrue(all(before))
        self.post("compact?wait=true")
        self.assertEqual(self.tide.head_samples(), 0)
        self.assertGreater(len(self.objects()), 0)
        self.assertEqual([self.tide.query(query, self.now / 1000) for query in queries], before)
        self.assertEqual(self.tide.get("/api/v1/labels").json()["data"], labels)
        self.assertEqual(self.tide.get("/api/v1/label/s/values").json()["data"], sorted(str(s) for s in range(40)))
        self.assertEqual(len(self.tide.get("/api/v1/series?match[]=c").json()["data"]), 40)
        self.assertEqual(self.value("count(c offset 46h)", "other"), 3)
        # The same samples again, and later ones of the same time. Each must be returned once.
        fill(self.tide, self.old)
        self.assertEqual([self.tide.query(query, self.now / 1000) for query in queries], before)
        self.tide.kill()
        self.tide.start()
        self.assertEqual([self.tide.query(query, self.now / 1000) for query in queries], before)
        self.post("compact?wait=true")
        self.assertEqual([self.tide.query(query, self.now / 1000) for query in queries], before)

    def flush_and_count(self, name):
        self.post("compact?wait=true")
        self.assertEqual(self.tide.head_samples(), 0)
        reply = self.tide.get("/api/v1/status/blocks").json()["data"]
        self.assertEqual(self.tide.get("/api/v1/label/__name__/values").json()["data"], [name])
        return reply["samples"]

    def test_histograms_with_many_buckets_move_to_blocks(self):
        """Together they are larger than a page may be. A failed flush would keep the samples of all tenants in
        memory."""
        rng = random.Random(1)
        shapes = [
            histogram(
                0, 0, float(n), schema=8, positive=[(0, [rng.random() for _ in range(9000)])], integers=False, reset=3
            )
            for n in (0, 1)
        ]
        first = self.old // (2 * HOUR) * 2 * HOUR
        records = [shapes[i % 2] + field_varint(15, first + i * 1000) for i in range(70)]
        self.assertEqual(self.tide.write(v1_series({"__name__": "h"}, [], (), records)).status, 204)
        self.assertEqual(self.flush_and_count("h"), 70)
        self.assertEqual(self.value("histogram_sum(sum_over_time(h[60h]))"), 35)

    def test_samples_of_very_many_block_ranges_move_to_blocks(self):
        """With a page for each, the page table would be too large, and the compactor would have a range for each."""
        count, step, value = 500000, 28 * 24 * HOUR, field_double(1, 1.0)
        samples = b"".join(field_bytes(2, value + field_varint(2, i * step)) for i in range(1 - count, 1))
        self.assertEqual(self.tide.write(field_bytes(1, v1_labels([("__name__", "x")]) + samples)).status, 204)
        self.assertEqual(self.flush_and_count("x"), count)
        self.assertEqual(self.tide.query("count_over_time(x[280d])", -1000 * step // 1000)[0]["value"][1], "10")

    def test_many_expressions_for_a_label_are_logged_as_one(self):
        for value in "." * 2000, "." * 2000 + "x":
            self.tide.write(v1_series({"__name__": "m", "a": value}, [(self.now, 1)]))
        before = self.tide.metrics()["tide_raft_log_payload_bytes_total"]
        self.post("tsdb/delete_series?match[]=m{%sa!~'.*[xy]'}" % ("a=~'[.]{2,}.*'," * 500))
        self.assertLess(self.tide.metrics()["tide_raft_log_payload_bytes_total"] - before, 1e6)
        self.assertEqual([s["metric"]["a"][-1] for s in self.tide.query("m", self.now / 1000)], ["x"])

    def test_deleted_samples_are_gone_at_the_answer(self):
        half = (self.old + 1000 * 15000) / 1000
        fill(self.tide, self.old, 20)
        fill(self.tide, self.old, 2, tenant="other")
        self.post('tsdb/delete_series?match[]=c{s=~"1.?"}&end=%f' % half)
        self.assertEqual(self.value('sum(count_over_time(c{s=~"1.?"}[60h]))'), 11 * 1000)
        left = self.value("sum(count_over_time(c[60h]))")
        self.assertEqual(self.value("count(count_over_time(c[60h]))"), 20)
        self.post('tsdb/delete_series?match[]=c{s="3"}&match[]=c{s="4"}')
        self.assertEqual(self.value("count(count_over_time(c[60h]))"), 18)
        self.post("tsdb/clean_tombstones")
        self.assertEqual(self.value("sum(count_over_time(c[60h]))"), left - 2 * 2000)
        self.assertEqual(self.value("sum(count_over_time(c[60h]))", "other"), 2 * 2000)
        # Samples that are written again are visible again.
        fill(self.tide, self.old, 20)
        self.assertEqual(self.value("sum(count_over_time(c[60h]))"), 20 * 2000)

    def test_a_loop_of_deletions_writes_only_what_it_deletes(self):
        write = lambda name, tenant: self.tide.write(v1_series({"__name__": name}, [(self.now, 1.0)]), tenant=tenant)
        fill(self.tide, self.now - 2000 * 15000, 20, tenant="other")
        self.assertEqual(write("kept", "evil").status, 204)
        for _ in range(30):
            self.assertEqual(write("x", "evil").status, 204)
            self.assertEqual(self.value("x", "evil"), 1)
            response = self.tide.request(
                "POST", "/api/v1/admin/tsdb/delete_series?match[]=x", headers={"X-Scope-OrgID": "evil"}
            )
            self.assertEqual(response.status, 204, response)
            self.assertIsNone(self.value("x", "evil"))
        self.assertEqual(self.tide.block_stats("other")["blocks"], 0)
        self.assertLessEqual(self.tide.block_stats("evil")["samples"], 30)
        self.assertEqual(self.tide.head_samples("evil"), 1)
        self.assertEqual(self.value("kept", "evil"), 1)
        self.assertEqual(self.value("sum(count_over_time(c[60h]))", "other"), 20 * 2000)

    def test_deleting_needs_no_store_of_blocks(self):
        with Tidemark(config="blocks: {store: none}\n") as tide:
            for name in ("kept", "x"):
                self.assertEqual(tide.write(v1_series({"__name__": name}, [(self.now, 1.0)])).status, 204)
            response = tide.request("POST", "/api/v1/admin/tsdb/delete_series?match[]=x")
            self.assertEqual(response.status, 204, response)
            self.assertEqual(tide.query("x", self.now / 1000), [])
            self.assertEqual(len(tide.query("kept", self.now / 1000)), 1)
            self.assertIn(b"blocks.store", tide.request("POST", "/api/v1/admin/compact?wait=true").body)

    def test_wrong_calls_say_what_is_wrong(self):
        for path, text in (
            ("tsdb/delete_series", b"match[]"),
            ("tsdb/delete_series?match[]={", b"match[]"),
            ("tsdb/delete_series?match[]=a&start=x", b"start"),
            ("tsdb/delete_series?match[]=a&end=%d" % self.now, b"Unix seconds"),
            ("tsdb/delete_series?match[]=a&start=-3600", b"Unix seconds"),
            ("handover?dry_run=true", b"dry_run"),
            ("compact?wait=perhaps", b"perhaps"),
        ):
            response = self.tide.request("POST", "/api/v1/admin/" + path)
            self.assertEqual(response.status, 400, path)
            self.assertIn(text, response.body)

    def test_much_old_data_leaves_memory_by_itself(self):
        """After a backfill the old samples soon move to blocks, and new ones stay in memory."""
        with Tidemark(config="shards: 1\n") as tide:
            command = [
                PROGRAM,
                "bench",
                "load",
                "--url",
                "http://127.0.0.1:%d/api/v1/write" % tide.port,
                "--series",
                "20000",
                "--scrapes",
                "150",
                "--retry",
                "--metrics",
                "http_requests_total",
            ]
            subprocess.run(command + ["--start-ms", str(self.old)], check=True, stdout=subprocess.DEVNULL)
            self.assertEqual(tide.write(v1_series({"__name__": "new"}, [(self.now, 1.0)])).status, 204)
            wait_until(lambda: tide.head_samples() <= 1000000)
            self.assertLess(tide.head_samples(), 1000000)  # What is left waits for more.
            self.assertEqual(tide.query("new", self.now / 1000)[0]["value"][1], "1")
            total = tide.query("sum(count_over_time(http_requests_total[60h]))", self.now / 1000)
            self.assertEqual(total[0]["value"][1], str(20000 * 150))

    def test_a_store_with_another_owner_is_not_used(self):
        fill(self.tide, self.old)
        self.post("compact?wait=true")
        store = os.path.join(self.tide.data_dir, "blocks")
        named = sorted(map(os.path.basename, self.tide.block_files()))
        hours_pass(store)
        with Tidemark() as other:  # With an empty data directory it would be refused.
            self.assertEqual(other.stop(), 0)
            shutil.rmtree(other.data_dir + "/blocks", ignore_errors=True)
            os.symlink(store, other.data_dir + "/blocks")
            fill(other.start(), self.old, 3)
            wait_until(lambda: other.metrics()["tide_ingester_object_store_foreign"] == 1)
            response = other.request("POST", "/api/v1/admin/compact?wait=true")
            self.assertEqual(response.status, 422, response)
            self.assertIn(b"belongs to another Tidemark", response.body)
            self.assertEqual(other.query("count(c offset 46h)", self.now / 1000)[0]["value"][1], "3")
            self.assertEqual(other.stop(), 0)
        self.assertEqual(sorted(self.objects()), named)
        self.assertEqual(self.value("count(c offset 46h)"), 40)


class Retention(unittest.TestCase):
    def test_deleted_blocks_are_closed_without_a_query(self):
        now = int(time.time() * 1000)
        with Tidemark(config=NO_BUILTIN_ALERTS) as tide:
            self.assertEqual(tide.write(v1_series({"__name__": "c"}, [(now - 50 * HOUR, 1.0)])).status, 204)
            self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
            self.assertEqual(len(tide.query("sum_over_time(c[3d])", now / 1000)), 1)
            self.assertEqual(tide.metrics()["tide_blockstore_open_blocks"], 1)
            shutil.rmtree(tide.data_dir + "/blocks/anonymous")
            wait_until(lambda: tide.metrics()["tide_blockstore_open_blocks"] == 0)

    def test_each_tenant_keeps_what_it_may(self):
        """Tests the retention by age and by size. Deleted blocks are also removed from the store."""
        now = int(time.time() * 1000)
        config = "shards: 2\nlimits: {tenants: [{name: small, retention_size: 1}, {name: short, retention: 30h}]}\n"
        with Tidemark(config=config) as tide:

            def span(tenant):
                result = tide.query(
                    "max(max_over_time(timestamp(c)[200h:1h])) - min(min_over_time(timestamp(c)[200h:1h]))",
                    now / 1000,
                    tenant=tenant,
                )
                return float(result[0]["value"][1]) / 3600 if result else None

            def blocks():
                return {t["tenant"]: t for t in tide.get("/api/v1/admin/blocks").json()["data"]["tenants"]}

            for age in (150, 100, 20):
                # Compaction would split five hours that cross midnight, and the bound on size would then delete a part.
                start = (now - age * HOUR) // (6 * HOUR) * (6 * HOUR)
                for tenant in ("small", "short", "other"):
                    body = b"".join(
                        v1_series({"__name__": "c", "s": str(s)}, [(start + i * 60000, s * i) for i in range(300)])
                        for s in range(30)
                    )
                    self.assertEqual(
                        tide.write(body, tenant=tenant).status, 400 if tenant == "short" and age > 30 else 204
                    )
                self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
            self.assertGreater(span("other"), 129)
            self.assertLess(span("small"), 6)
            self.assertLess(span("short"), 6)
            kept = blocks()
            self.assertEqual(kept["other"]["samples"], 3 * 30 * 300)
            self.assertEqual(kept["small"]["samples"], 30 * 300)
            folder = os.path.join(tide.data_dir, "blocks")
            files = [
                os.path.join(top, name)
                for top, _, names in os.walk(folder)
                for name in names
                if name.endswith(".block")
            ]
            self.assertGreater(len(files), sum(t["blocks"] for t in kept.values()))
            tide.stop()
            self.assertEqual(tide.start().request("POST", "/api/v1/admin/blocks/purge").status, 200)
            tide.await_idle()
            self.assertEqual(
                sum(os.path.getsize(file) for file in files if os.path.exists(file)),
                sum(t["bytes"] for t in kept.values()),
            )
            self.assertEqual(blocks(), kept)

    def test_a_bound_on_size_is_used_well(self):
        """Blocks must be small enough that little is deleted at once, and none may stay forever."""
        now, bound = int(time.time() * 1000), 210000
        with Tidemark(config="shards: 1\nretention_size: %d\n" % bound) as tide:
            most = 0
            for age in range(480, 0, -12):
                body = b"".join(
                    v1_series(
                        {"__name__": "c", "s": str(s)},
                        [(now - age * HOUR + i * 60000, random.random()) for i in range(300)],
                    )
                    for s in range(3)
                )
                self.assertEqual(tide.write(body).status, 204)
                self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
                data = tide.get("/api/v1/status/blocks").json()["data"]
                most = max(most, data["bytes"])
                self.assertLessEqual(most, bound)
                self.assertGreater(data["bytes"], most - bound // 4)
            self.assertGreater(most, bound * 3 // 4)
            self.assertLess(data["blocks"], 20)
            self.assertEqual(data["maxTimeMs"], now - 12 * HOUR + 299 * 60000)


class Status(unittest.TestCase):
    def test_what_is_in_blocks_is_told(self):
        with Tidemark() as tide:
            empty = tide.get("/api/v1/status/blocks").json()["data"]
            self.assertEqual((empty["blocks"], empty["tenants"], empty["unreachableShards"]), (0, [], 0))
            self.assertNotIn("minTimeMs", empty)
            now = int(time.time() * 1000)
            fill(tide, now - 50 * HOUR, 8)
            fill(tide, now - 40 * HOUR, 2, tenant="other")
            self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
            data = tide.get("/api/v1/admin/blocks").json()["data"]
            self.assertEqual(data["samples"], 10 * 2005 + tide.block_stats(OWN_TENANT)["samples"])
            self.assertEqual(data["minTimeMs"], now - 50 * HOUR)
            tenants = [t for t in data["tenants"] if t["tenant"] != OWN_TENANT]
            self.assertEqual([t["tenant"] for t in tenants], ["anonymous", "other"])
            self.assertEqual(sum(t["bytes"] for t in data["tenants"]), data["bytes"])
            self.assertEqual(tenants[1]["minTimeMs"], now - 40 * HOUR)
            self.assertEqual((data["compactor"]["running"], data["compactor"]["failures"]), ([], []))
            # A tenant sees only its own blocks.
            own = tide.get("/api/v1/status/blocks", tenant="other").json()["data"]
            self.assertEqual(own["tenants"], tenants[1:])
            self.assertEqual((own["samples"], own["tenantCount"]), (2 * 2005, 1))
            self.assertNotIn("compactor", own)


class Without(unittest.TestCase):
    def test_without_a_store_everything_stays_in_memory(self):
        with Tidemark(config="blocks:\n  store: none\n") as tide:
            response = tide.request("POST", "/api/v1/admin/compact?wait=true")
            self.assertEqual(response.status, 422)
            self.assertIn(b"blocks.store", response.body)
            self.assertIsNone(tide.get("/api/v1/status/blocks").json()["data"])


if __name__ == "__main__":
    unittest.main()

"""Sources, selection, resuming, verifying and limits of `tidemark import`. test_tsdb.py has the format of blocks, and
tests/deploy/migration.py has real servers."""
import hashlib
import json
import math
import pathlib
import re
import shutil
import time
import unittest

import object_store
from importing import END, HOUR, START, TIMES, Gate, ImportCase, floats, scrapes_of, url_of, write_block
from test_read import unsnappy
from tidemark import STALE_BITS, V1, V2, Tidemark, histogram, snappy, v1_series

GOLDEN = pathlib.Path(__file__).resolve().parents[2] / "signals/metrics/formats/test/golden"


def series(name, seconds, value=None, **labels):
    samples = [((START + s) * 1000, float(s) if value is None else value) for s in seconds]
    return v1_series({"__name__": name, **labels}, samples)


def stored(tide, selector="m", tenant=None):
    """Returns {values of the labels: seconds of the samples}."""
    return {
        " ".join(value for _, value in sorted(found["metric"].items())): [t - START for t, _ in found["values"]]
        for found in tide.query(selector + "[1d]", END, tenant)
    }


class Import(ImportCase):
    @classmethod
    def setUpClass(cls):
        cls.source, cls.tenants = cls.enterClassContext(Tidemark()), map(str, range(1000))

    def fill(self, *all_series):
        tenant = next(self.tenants)
        self.assertEqual(self.source.write(b"".join(all_series), tenant=tenant).status, 204)
        return tenant

    def remote(self, *all_series, through=None):
        url = url_of(through or self.source) + "/api/v1/read"
        return ("--remote-read", url, "--source-tenant", self.fill(*all_series), *TIMES)

    def blocks(self, *all_series, into="blocks", **external):
        """Adds blocks to a folder, and returns that."""
        self.call(self.source, "--tenant", self.fill(*all_series), *TIMES, self.folder / "new", command="export")
        for meta in list(self.folder.glob("new/*/meta.json")):
            meta.write_text(json.dumps({**json.loads(meta.read_text()), "thanos": {"labels": external}}))
            shutil.move(meta.parent, self.folder / into / meta.parent.name)
        return self.folder / into

    def test_selects_and_relabels_each_source_alike(self):
        data = [series("m", range(0, 9000, 1000), i=i) for i in "abcd"]
        (rules := self.folder / "rules.yml").write_text(
            "- {source_labels: [i], regex: b, action: drop}\n- {source_labels: [i, site], target_label: i}\n"
        )
        options = ("--match", 'm{i=~"a|b"}', "--match", 'm{i=~"a|c"}', "--label", "site=x", "--relabel-config", rules)
        tide = self.server()
        for tenant, source in ("blocks", [self.blocks(*data)]), ("remote", self.remote(*data)[: -len(TIMES)]):
            words = (*source, *options, "--tenant", tenant, "--from", START + 6000, "--to", START + 8000)
            self.assertIn("about 4 samples", self.call(tide, *words, "--dry-run"))
            self.assertEqual(stored(tide, tenant=tenant), {})
            self.assertIn("sent 4 samples", self.call(tide, *words))
            self.assertEqual(stored(tide, tenant=tenant), {"m a;x x": [6000, 7000], "m c;x x": [6000, 7000]})
            self.assertIn("compared 4 samples", self.call(tide, *words, "--verify"))

    def test_remote_read_without_streaming_and_with_broken_responses(self):
        proxy, tide = self.closing(object_store.Proxy(self.source.port)), self.server()
        native = v1_series({"__name__": "h"}, [], histograms=[histogram(START * 1000, 3, 4.0, positive=[(0, [1, 2])])])
        data = [series("m", range(50), i=str(i)) for i in range(20)]
        words = (*self.remote(native, *data, through=proxy), "--step", "1y")
        # The last bytes of the request are the response types that it accepts.
        unstreamed = object_store.change_request(lambda body: snappy(unsnappy(body)[:-6]))
        for tenant, fault in ("samples", unstreamed), ("cut", object_store.cut_answer(1000)):
            proxy.next("POST", fault)
            self.assertIn("sent 1001 samples", self.call(tide, *words, "--tenant", tenant))
            self.call(tide, *words, "--tenant", tenant, "--verify")
        proxy.next("POST", object_store.change_answer(lambda status, headers, body: (status, headers, body[:-1])))
        self.assertIn("cannot read 2023-11-15T00:00:00Z to", self.call(tide, *words, status=1))

    def test_chunks_with_start_timestamps(self):
        """The block is a snapshot of Prometheus 3.16, which had got the same request."""
        self.assertEqual(self.source.write(scrapes_of(0), V2, tenant="xor2").status, 204)
        self.call(self.source, GOLDEN / "xor2", "--verify", "--tenant", "xor2")

    def test_an_export_of_victoria_metrics(self):
        """The file is a response of VictoriaMetrics 1.145, which had got these samples and has rounded them."""
        proxy, tide = self.closing(object_store.Proxy(0)), self.server()
        proxy.next("POST", object_store.say(200, (GOLDEN / "victoria_native").read_bytes()))
        self.call(tide, "--victoria-metrics", url_of(proxy), *TIMES)
        found = {s["metric"]["pod"]: s for s in tide.query("m[1d]", END)}
        for labels, samples in floats(0):
            self.assertEqual(found[labels["pod"]]["metric"], labels)
            sent = [sample for sample in samples if sample[1] != STALE_BITS]
            for (seconds, text), (ms, value, _) in zip(found[labels["pod"]]["values"], sent, strict=True):
                self.assertTrue(round(seconds * 1000) == ms and math.isclose(float(text), value), (labels, ms, text))

    def test_verify_names_each_kind_of_difference(self):
        seconds, tide = (0, 60, 5 * HOUR), self.server()
        blocks = self.blocks(series("m", seconds))
        for tenant, (data, message) in enumerate(
            (
                (series("m", seconds[::2]), "m at 2023-11-15T00:01:00Z: missing in Tidemark"),
                (series("m", seconds, 0.0), "m at 2023-11-15T00:01:00Z: the values differ"),
                (series("m", (*seconds, 3 * HOUR)), "m at 2023-11-15T03:00:00Z: only in Tidemark"),
                (series("m", seconds) + series("other", [0]), "other at 2023-11-15T00:00:00Z: only in Tidemark"),
            )
        ):
            tide.write(data, tenant=str(tenant))
            self.assertIn(message, self.call(tide, blocks, "--verify", "--tenant", tenant, status=3))
        self.call(tide, blocks, "--verify", "--tenant", 3, "--verify-match", "m")
        self.assertIn("neither side", self.call(tide, blocks, "--verify", "--match", "typo", status=1))

    def test_verify_accepts_a_sample_that_the_source_has_twice(self):
        self.blocks(series("m", [0, 60], site="x"))
        blocks, tide = self.blocks(series("m", [60, 120]), site="x"), self.server()
        self.assertIn("sent 4 samples", self.call(tide, blocks))
        self.assertIn("compared 3 samples", self.call(tide, blocks, "--verify"))

    def test_replicas_fill_each_others_gaps(self):
        first = series("m", [0, 60, 120, 300, 360, 420, 480]) + series("m", [180], STALE_BITS)
        self.blocks(first, replica="a", team="t")
        blocks, tide = self.blocks(series("m", range(20, 330, 60)), replica="b", team="t"), self.server()
        words = (blocks, "--replica-label", "replica", "--tenant-label", "team")
        self.call(tide, *words)
        self.assertEqual(stored(tide, tenant="t"), {"m": [0, 60, 120, 200, 260, 320, 420, 480]})
        self.assertTrue(tide.query("m", START + 190, "t"))
        self.call(tide, *words, "--verify")

    def test_a_bucket_with_tenants_copies_and_deletion_marks(self):
        (deleted,) = self.blocks(series("m", [1]), into="mimir/a").iterdir()
        for tenant, seconds in ("a", [0, 60]), ("a", [0, 30, 60]), ("b", [5]), ("c", [7]), ("d", [7]):
            self.blocks(series("m", seconds), into="mimir/" + tenant, __org_id__=tenant)
        for mark in "a/markers/" + deleted.name, "c/markers/tenant", "__markers__/d/tenant":
            (path := self.folder / f"mimir/{mark}-deletion-mark.json").parent.mkdir(parents=True)
            path.write_text("{}")
        s3 = {"AWS_ENDPOINT_URL": url_of(self.closing(object_store.Server()))}
        self.env.update(object_store.KEYS, **s3)
        store = self.closing(object_store.Store("s3://blocks", s3))
        for path in filter(pathlib.Path.is_file, self.folder.glob("mimir/**/*")):
            self.assertEqual(store.put(path.relative_to(self.folder), path).status, "ok")
        for source in self.folder / "mimir", "s3://blocks/mimir":
            tide = self.server()
            self.assertIn("--all-tenants", self.call(tide, source, status=1))
            self.assertIn("sent 4 samples", self.call(tide, source, "--all-tenants"))
            self.assertEqual([stored(tide, tenant=t) for t in "abcd"], [{"m": [0, 30, 60]}, {"m": [5]}, {}, {}])
            self.call(tide, source, "--all-tenants", "--verify")

    def test_downsampled_blocks_stand_in_for_expired_ones(self):
        """Thanos has written them: see make_thanos.go."""
        raw, five_minutes, hourly = sorted((GOLDEN / "thanos").iterdir())
        tide = self.server()

        def value(query, tenant, at=END):
            return float(tide.query(query, at, tenant)[0]["value"][1])

        middle = self.blocks(series("temperature", range(2 * HOUR + 1, 4 * HOUR, 60)), cluster="eu")
        for tenant, blocks, sent in (
            ("raw", [raw, five_minutes, hourly], 3 * 720),
            ("5m", [five_minutes, hourly], 3 * (144 + 12)),
            ("1h", [five_minutes, hourly, "--hourly-only"], 3 * 12),
            ("mixed", [hourly, middle], 3 * 12 - 2 + 120),  # The raw block has only one of the series.
        ):
            self.assertIn("sent %d samples" % sent, self.call(tide, *blocks, "--tenant", tenant))
            self.assertIn("compared %d samples" % sent, self.call(tide, *blocks, "--tenant", tenant, "--verify"))
            self.assertEqual(value("count_over_time(temperature[1d])", tenant), 720)
        for label, block in ("a", five_minutes), ("b", hourly):  # These have the same times, but other series.
            self.call(tide, block, "--tenant", "two", "--label", "from=" + label)
        reply = tide.get("/api/v1/query", "two", query='temperature{from="b"}', time=END - HOUR - 1200)
        self.assertIn("resolution of 1h", str(reply.json().get("warnings")))
        # A second import changes no result.
        said = self.call(tide, hourly, "--tenant", "1h")
        self.assertIn("the rate of native histograms is too high after a reset", said)
        for tenant in "raw", "5m", "1h":
            said = self.call(tide, "--tenant", tenant, *TIMES, self.folder / ("export-" + tenant), command="export")
            self.assertEqual("warning" in said, tenant != "raw", said)
            self.assertEqual("resolution of " + tenant in said, tenant != "raw", said)
        for query, tolerance in (
            ("avg_over_time(temperature[1d])", 1e-9),
            ("max_over_time(temperature[1d]) - min_over_time(temperature[1d])", 0),
            ("requests_total + max_over_time(requests_total[1d])", 0),
            ("resets(requests_total[1d]) + resets(latency[1d])", 0),
            ("increase(requests_total[1d])", 0.001),
            ("irate(requests_total[5m] offset 9h10m)", 0.001),
            # At the reset, one of five samples gets the growth of two. One of the 660 steps is 0, since its window
            # begins with the value before it.
            ("quantile_over_time(1 / 659, irate(requests_total[5m])[11h:1m])", 0.5),
            ("max_over_time(irate(requests_total[5m])[11h:1m])", 1.1),
            ("histogram_count(sum_over_time(latency[1d]))", 0),
            ("histogram_count(rate(latency[10h]))", 0.01),
        ):
            for tenant in "5m", "1h":
                self.assertAlmostEqual(value(query, tenant) / value(query, "raw"), 1, delta=tolerance, msg=query)

    def test_verify_compares_aggregates_and_expired_ones_are_refused(self):
        _, five_minutes, hourly = sorted((GOLDEN / "thanos").iterdir())
        tide = self.server("retention: 30d\nblocks: {retention_1h: 0s}\n")
        said = self.call(tide, five_minutes, hourly, status=3)
        self.assertIn("older than blocks.retention_5m", said)
        self.assertIn("sent 468 samples, 432 of them refused", said)
        self.call(tide, hourly, "--verify")
        path = "/api/v1/admin/tsdb/delete_series?match[]=temperature&start=%d&end=%d" % (START, START + 3600)
        self.assertEqual(tide.request("POST", path).status, 204)
        said = self.call(tide, hourly, "--verify", status=3)
        self.assertEqual(
            sorted(re.findall(r"temperature.* \((\w+) of 1h\) at .*: missing in Tidemark", said)),
            ["count", "first", "last", "max", "min", "resets", "sum"],
        )
        (rules := self.folder / "rules.yml").write_text("- {target_label: __name__, replacement: all}\n")
        self.call(tide, hourly, "--relabel-config", rules)
        self.assertIn("the values differ", self.call(tide, hourly, "--relabel-config", rules, "--verify", status=3))
        self.assertIn("--querier-url", self.call(self.server("http: {admin: off}\n"), hourly, status=1))

    def test_resumes_within_a_block_after_a_kill(self):
        blocks, tide = self.blocks(*(series("m", range(700), i=str(i)) for i in range(100))), self.server()
        gate = self.closing(Gate(tide, 1))
        process = self.launch(gate, blocks)
        gate.wait()
        process.kill()
        process.wait()
        gate.open()
        (state,) = self.folder.glob("tidemark/import-*")
        other = shutil.copy(state, self.folder / "other")
        self.assertIn("sent 70000 ", self.call(gate, blocks, "--state", other, "--tenant", "t", "--label", "a=b"))
        state.write_text(state.read_text() + "\n" + state.read_text().split()[-3] + " ff")  # A torn line.
        # The first request had 71 series, and a part of the next.
        self.assertEqual(re.findall(r"sent (\d+)", self.call(gate, blocks)), [str(29 * 700)])
        self.assertFalse(state.exists())
        self.assertIn("compared 70000 ", self.call(tide, blocks, "--verify"))
        self.assertIn("is not the state", self.call(tide, blocks, "--state", next(blocks.glob("*/index")), status=1))

    def test_a_bad_chunk_costs_only_its_series_until_it_is_repaired(self):
        blocks, tide = self.blocks(*(series("m", [0, 3 * HOUR], i=i) for i in "ab")), self.server()
        file = next(blocks.glob("*/chunks/000001"))
        intact = file.read_bytes()
        file.write_bytes(intact[:12] + bytes([intact[12] ^ 1]) + intact[13:])
        self.assertRegex(self.call(tide, blocks, status=3), 'the rest of m{i="a"}\nsent 3 samples')
        self.call(tide, blocks, "--verify", status=3)
        file.write_bytes(intact)
        self.assertIn("sent 2 samples", self.call(tide, blocks))
        self.call(tide, blocks, "--verify")

    def test_odd_blocks_lose_nothing_silently(self):
        tide, name = self.server(), {"__name__": "m"}
        self.call(tide, write_block(self.folder / "a", name, [30, 10]), write_block(self.folder / "b", name, [20]))
        with self.subTest("chunks out of order"):
            self.assertEqual(stored(tide), {"m": [10, 20, 30]})
        for folder, labels, seconds, message in (
            ("early", name, [-1, 0], "not all within minTime"),
            ("late", name, [0, HOUR], "not all within minTime"),
            ("long", {**name, **{f"l{i}": "x" * 10000 for i in range(500)}}, [0], "labels that are too long"),
        ):
            words = (write_block(self.folder / folder, labels, seconds), "--tenant", folder)
            with self.subTest(folder):
                self.assertIn(message, self.call(tide, *words, status=1))
                self.assertIn(message, self.call(tide, *words, "--verify", status=1))

    def test_status_200_alone_is_no_success(self):
        other = self.closing(object_store.Proxy(0))
        other.always["POST"] = object_store.say(200)
        self.assertIn("confirms no sample", self.call(other, GOLDEN / "xor2", "--drop-start-timestamps", status=1))
        self.assertIn("is empty", self.call(other, "--remote-read", url_of(other), *TIMES, status=1))
        self.assertIn("not a stream", self.call(other, *TIMES, self.folder / "none", command="export", status=1))

    def test_resumes_neither_the_future_nor_for_another_user(self):
        tide, now = self.server(), int(time.time())
        proxy = self.closing(object_store.Proxy(self.source.port))
        words = ("--remote-read", url_of(proxy) + "/api/v1/read", "--parallel", 1, "--step", "1h")
        for start, user, again in (START, "a", 1), (START, "b", 2), ((now // HOUR + 24) * HOUR, "a", 2):
            with self.subTest(start=start, user=user):
                times = ("--from", start, "--to", start + 2 * HOUR)
                self.env.update(TIDEMARK_USER="a", TIDEMARK_PASSWORD="secret")
                proxy.next("POST", None, object_store.say(404))
                self.call(tide, *words, *times, status=1)
                self.env["TIDEMARK_USER"], before = user, len(proxy.requests)
                self.call(tide, *words, *times)
                self.assertEqual(len(proxy.requests) - before, again)

    def test_history_takes_no_place_of_a_live_series(self):
        blocks = self.blocks(*(series("m", [0, 60], i=str(i)) for i in range(50)))
        for limit, restarts in ("user", False), ("metric", True):
            tide = self.server("shards: 1\nlimits: {max_global_series_per_%s: 3}" % limit)

            def write(i):
                return tide.write(series("m", [3 * HOUR], i=i)).status

            self.assertEqual(write("0"), 204)
            self.call(tide, blocks)
            if restarts:
                tide.stop()
                tide.start()
            self.assertEqual(list(map(write, ["1", "new", "2", "newer", "0"])), [204, 204, 400, 400, 204])
            self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status // 100, 2)
            self.assertEqual(tide.metrics()['tide_ingester_tenant_series{tenant="anonymous"}'], 3)
            self.assertEqual(write("3"), 400)
            self.call(tide, blocks, "--verify")

    def test_only_an_admin_is_exempt_and_the_source_gets_no_token(self):
        token = hashlib.sha256(b"secret").hexdigest()
        user = {"username": "u", "bearer_token": token, "rights": ["write"], "tenants": ["t"]}
        (web := self.folder / "web.yml").write_text(json.dumps({"users": [user]}))
        self.env["TIDEMARK_TOKEN"] = "secret"
        proxy = self.closing(object_store.Proxy(self.source.port))
        words = self.remote(series("m", [0]), series("n", [0]), through=proxy)
        for args in ["--web.config.file", web], ["--set", "http.admin=off"]:
            tide = self.server("shards: 1\nlimits: {max_global_series_per_user: 1}", args=args)
            self.assertIn('the right "admin"', self.call(tide, *words, status=1))
            self.assertIn("1 of them refused", self.call(tide, *words, "--within-limits", status=3))
        self.assertNotIn("secret", str([request.headers for request in proxy.requests]))

    def test_a_sender_cannot_escape_its_limit(self):
        tide = self.server("shards: 1\nlimits: {max_global_series_per_user: 1}")

        def write_exempt(data, **headers):
            headers.update({"Content-Type": V1, "Content-Encoding": "snappy", "X-Tidemark-Import": "true"})
            return tide.request("POST", "/api/v1/write", body=snappy(data), headers=headers).status

        self.assertEqual(tide.write(series("m", [0])).status, 204)
        with self.subTest("from another machine"):
            self.assertEqual(write_exempt(series("remote", [0]), Via="gateway"), 403)
        # An import fills a gap, and the distributor still has the reference of the series.
        self.assertEqual(write_exempt(series("m", [60])), 204)
        self.assertEqual([tide.write(series(name, [120])).status for name in "mn"], [204, 400])


if __name__ == "__main__":
    unittest.main()

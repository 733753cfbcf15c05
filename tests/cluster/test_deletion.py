"""Deletions by query and by trace id, dry runs, refused parameters, and erasure from the disks."""
import pathlib
import random
import tempfile
import unittest
import urllib.parse

import backups
import logs
import traces
from clocks import MINUTE, PASSED_TIME, Clock
from cluster import Cluster
from log_lifecycle import NOW, admin, block_status
from tidemark import Tidemark, v1_series
from waiting import answered, eventually

LINES, SPANS, SAMPLES = "/loki/api/v1/delete", "/api/v1/admin/traces/delete", "/api/v1/admin/tsdb/delete_series"
T0 = (NOW - 100) * logs.S
END = T0 + 50 * logs.S


def post(tide, path, **params):
    form = urllib.parse.urlencode({name.replace("match", "match[]"): v for name, v in params.items()}, doseq=True)
    return answered(lambda: logs.post(tide, path, form, "application/x-www-form-urlencoded"))


def lines(tide, query='{app=~".+"}'):
    return {(ns, line, frozenset(labels.items())) for ns, line, labels in logs.entries(tide, query, T0, END)}


def count_lines(tide):
    result = logs.get(tide, "query", query='sum(count_over_time({app=~".+"}[1m]))', time=END)["result"]
    return sum(int(series["value"][1]) for series in result)


class Base(unittest.TestCase):
    def start(self, config="shards: 2\n", **options):
        tide = Tidemark(config=config + logs.NO_DISCOVERY, **options)
        self.addCleanup(tide.close)
        return tide.start()

    def push(self, tide, streams):
        self.assertEqual(answered(lambda: logs.push(tide, streams)).status, 204)

    def delete(self, tide, path, counts, **params):
        """A dry run has the counts before the deletion, also a second time, and none after it."""
        for _ in range(2):
            reply = post(tide, path, dry_run="true", **params)
            self.assertEqual((reply.status, reply.json()["data"]), (200, counts), params)
        reply = post(tide, path, **params)
        self.assertEqual(reply.status, 204, reply)
        self.assertEqual(set(post(tide, path, dry_run="true", **params).json()["data"].values()), {0})


class Selection(Base):
    def check_everywhere(self, tide, check):
        """Checks with tombstones, after a crash, in a restored backup, and after the erasure."""
        check(tide)
        tide.kill()
        check(tide.start())
        other = self.start("shards: 3\n")
        with tempfile.TemporaryDirectory() as place:
            backups.run("backup", tide, place)
            backups.run("restore", other, place)
        check(other)
        admin(tide, "compact?wait=true")
        self.assertEqual(block_status(tide)["deletions"], 0)
        check(tide)

    def test_lines_by_any_query(self):
        tide = self.start()
        # Entries differ only in their stream, line or metadata. Some are both in a block and in a head.
        entries = [(T0 + n // 4, "n=%d 10.0.0.%d" % (n, n), {"user": user}) for n in range(12) for user in "xy"]
        self.push(tide, [({"app": app}, entries[:16]) for app in "abc"])
        admin(tide, "compact?wait=true")
        self.push(tide, [({"app": app}, entries[8:]) for app in "abc"])
        left = lines(tide)
        for query, selects in (
            ('{app="a"} | user="x" | drop user', lambda n, app, user: (app, user) == ("a", "x")),
            ("{} | logfmt | n > 9", lambda n, app, user: n > 9),
            ('{app="b"} |= ip("10.0.0.4/31")', lambda n, app, user: app == "b" and n in (4, 5)),
            ('{} | line_format "{{.app}}é@{{.user}}" |~ `c[\\p{L}\\d]{1,64}@y`', lambda n, *rest: rest == ("c", "y")),
        ):
            gone = {e for e in left if selects(int(e[1][2:4]), dict(e[2])["app"], dict(e[2])["user"])}
            self.delete(tide, LINES, {"lines": len(gone)}, query=query, start=0)
            left -= gone
        self.assertEqual(len(left), 36)
        self.check_everywhere(tide, lambda store: self.assertEqual((lines(store), count_lines(store)), (left, 36)))

    def test_lines_with_a_pipeline_error_are_deleted_only_on_request(self):
        tide = self.start()
        self.push(tide, [({"app": "a"}, [(T0, '{"user":42}'), (T0, '{"user":7}'), (T0, '{"user":"eve"}')])])
        reply = post(tide, LINES, query="{} | json | user=42", start=0)
        self.assertEqual((reply.status, b"pipeline error" in reply.body, count_lines(tide)), (400, True, 3))
        self.delete(tide, LINES, {"lines": 1}, query='{} | json | user=42 | __error__=""', start=0)
        self.delete(tide, LINES, {"lines": 1}, query="{} | json | user=42 | drop __error__", start=0)

    def test_spans_by_query_and_by_trace_id(self):
        tide = self.start()
        roots = [traces.Span(t, 1, T0, attributes={"user": t}) for t in range(1, 9)]
        # These share their id and start.
        children = [traces.Span(t, 2, T0 + logs.S, parent_id=1, attributes={"k": k}) for t in range(1, 9) for k in "ab"]
        traces.store(tide, roots + children[:6])
        admin(tide, "compact?wait=true")
        traces.store(tide, children)
        left = roots + children
        for params, selects in (
            ({"query": "{span.user=1}", "start": 0}, lambda s: s == roots[0]),
            ({"query": '{span.user=2} > {span.k="a"}', "start": 0}, lambda s: s == children[2]),
            ({"query": "{span.user=3} && {}", "start": 0}, lambda s: s.trace_id == 3),
            ({"trace_id": ["4", "05", "%032x" % 4]}, lambda s: s.trace_id in (4, 5)),
            ({"trace_id": "6", "end": T0 // logs.S}, lambda s: s == roots[5]),
        ):
            self.delete(tide, SPANS, {"spans": sum(map(selects, left))}, **params)
            left = [span for span in left if not selects(span)]
        traces.store(tide, roots[:1])  # A deletion does not apply to what comes later.
        self.check_everywhere(
            tide, lambda store: self.assertCountEqual(traces.search(store, T0, END), left + roots[:1])
        )
        self.delete(tide, SPANS, {"spans": len(left) + 1}, start=0)

    def test_a_dry_run_counts_each_sample_once(self):
        tide = self.start()
        for step in range(3):
            admin(tide, "compact?wait=true")
            tide.write(b"".join(v1_series({"__name__": "x", "n": n}, [((NOW - 9 + step) * 1000, 1)]) for n in "abc"))
        self.delete(tide, SAMPLES, {"series": 2, "samples": 4}, match=['{n="a"}', 'x{n!="c"}'], start=NOW - 8)
        self.delete(tide, SAMPLES, {"series": 3, "samples": 5}, match="x")

    def test_large_deletions(self):
        clock = Clock(PASSED_TIME)
        self.addCleanup(clock.close)
        tide = self.start("shards: 1\n", env=clock.env)
        for first in range(0, 180000, 30000):
            self.push(tide, [({"app": "a"}, [(T0 + n, "ab"[n % 3 > 0]) for n in range(first, first + 30000)])])
        self.push(tide, [({"app": "a"}, [(T0, "c")])])
        admin(tide, "compact?wait=true")
        for query, tombstones in ('{app="a"} |= "b"', 1), ('{app="a"} |~ "a+"', None):
            self.assertEqual(post(tide, LINES, query=query, start=0).status, 204)
            if tombstones:  # It has the filter instead of 120,000 ids.
                self.assertEqual(block_status(tide)["deletions"], tombstones)
        self.assertEqual(count_lines(tide), 1)
        clock.move(6 * MINUTE)  # So many ids do not wait for an hour.
        tide.await_idle()
        self.assertEqual(block_status(tide)["logLines"], 1)

    def test_a_request_that_is_not_understood_whole_deletes_nothing(self):
        tide = self.start()
        self.push(tide, [({"app": "a"}, [(T0, "ab" * 100000)])])
        traces.store(tide, [traces.Span(1, 1, T0)])
        tide.write(v1_series({"__name__": "x"}, [(NOW * 1000, 1)]))
        for path in LINES + "?query={}&start=0", SPANS + "?start=0", SAMPLES + "?match[]=x&start=0":
            for more in "dryrun=true", "dry_run", "dry_run=perhaps", "end=", "start=9", "%zz=1", "limit=1", "match[]={":
                self.assertEqual(tide.request("POST", path + "&" + more).status, 400, (path, more))
            self.assertEqual(logs.post(tide, path, '{"dry_run": true}', "application/json").status, 400)
        for more in {"query": ""}, {"query": "{} | rate()"}, {"trace_id": ["1", "x"]}, {"trace_id": 1, "query": "{}"}:
            self.assertEqual(post(tide, SPANS, start=0, **more).status, 400, more)
        reply = post(tide, LINES, start=0, query="{} !~ `a%sb`" % ("[ab]{1000}" * 20))
        self.assertEqual((reply.status, b"too complex" in reply.body), (400, True), reply)
        self.assertEqual((count_lines(tide), len(traces.trace(tide, 1)), len(tide.query("x", NOW))), (1, 1, 1))

        calls = [("POST", "/api/v1/admin/compact"), ("POST", "/api/v1/admin/tsdb/clean_tombstones")]
        for route in tide.get("/api/v1/status/routes").json()["data"]:
            if "DELETE" in route["methods"] and route["permission"] in ("rules", "dashboards", "admin"):
                calls.append(("DELETE", route["path"].replace("*", "x")))
        self.assertGreater(len(calls), 7)
        for method, path in calls:
            reply = tide.request(method, path + "?dry_run=true")
            self.assertEqual((reply.status, b"dry_run" in reply.body), (400, True), path)


SHORT_DELAY = "blocks: {deletion_delay: 20m}\n"


class Erasure(Base):
    def check_erasure(self, nodes, pass_time):
        """pass_time(check) returns when the check passes."""
        # Compression leaves short texts of many different characters as they are.
        letters = [chr(c) for c in range(0x21, 0x7F) if chr(c).isalpha()]
        line, stream, span, series, kept = ("".join(random.Random(n).sample(letters, 14)) for n in range(5))
        tide = nodes[0]

        def places(text):
            found = [node.log_path for node in nodes if text in node.whole_log()]
            for path in (path for node in nodes for path in pathlib.Path(node.data_dir).rglob("*")):
                try:
                    found += [str(path)] * (text.encode() in path.read_bytes())
                except (FileNotFoundError, IsADirectoryError):
                    pass
            return found

        for n in range(2):  # The first are in blocks, and the second in heads.
            admin(tide, "compact?wait=true")
            self.push(tide, [({"app": "a"}, [(T0 + n, line), (T0 + n, kept)]), ({"app": stream}, [(T0 + n, "x")])])
            traces.store(tide, [traces.Span(1, 1 + n, T0, attributes={"user": span})])
            body = b"".join(v1_series({"__name__": "x", "user": u}, [(NOW * 1000 + n, 1)]) for u in (series, "other"))
            self.assertEqual(answered(lambda: tide.write(body)).status, 204)
        for text in line, stream, span, series:
            self.assertTrue(places(text), "the search finds " + text)
        self.assertEqual(post(tide, LINES, query="{" + line, start=0).status, 400)
        self.delete(tide, LINES, {"lines": 2}, query='{} |= "%s"' % line, start=0)
        self.delete(tide, LINES, {"lines": 2}, query='{app="%s"}' % stream, start=0)
        self.delete(tide, SPANS, {"spans": 2}, query='{span.user="%s"}' % span, start=0)
        self.delete(tide, SAMPLES, {"series": 1, "samples": 2}, match='x{user="%s"}' % series)
        self.assertNotIn(line.encode(), tide.get("/api/v1/status/top_queries").body)
        pass_time(lambda: self.assertEqual([places(text) for text in (line, stream, span, series)], [[]] * 4))
        for node in nodes:
            node.kill()
        for node in nodes:
            node.launch()
        tide.wait_for("/-/ready")
        self.assertEqual(post(tide, LINES, query='{app="a"}', start=0, dry_run="true").json()["data"], {"lines": 2})

    def setUp(self):
        self.clock = Clock(PASSED_TIME)
        self.addCleanup(self.clock.close)

    def pass_time(self, node, check):
        def step():
            self.clock.move(self.clock.seconds + 10 * MINUTE)  # Much longer steps would count as a halt.
            node.await_idle()
            check()

        eventually(step)

    def test_time_alone_erases_everything(self):
        tide = self.start("shards: 1\n" + SHORT_DELAY, env=self.clock.env)
        self.check_erasure([tide], lambda check: self.pass_time(tide, check))

    def test_all_replicas_erase_even_one_that_has_missed_the_compaction(self):
        cluster = Cluster(ingesters=0, distributors=0, queriers=0, all_roles=3, shards=1, more=SHORT_DELAY)
        nodes = list(cluster.nodes.values())

        def crash_and_pass_time(check):
            nodes[2].kill()
            eventually(lambda: admin(nodes[0], "compact?wait=true"))
            for node in nodes[:2]:  # The marks must survive this.
                node.kill()
            cluster.start()
            self.pass_time(nodes[0], check)

        for node in nodes:
            node.env.update(self.clock.env)
        with cluster:
            self.check_erasure(nodes, crash_and_pass_time)


if __name__ == "__main__":
    unittest.main()

"""Loki's query API, live tail, `tidemark logs` and `tidemark bench logs`. LogQL itself is tested in its libraries."""
import json
import os
import pty
import random
import ssl
import struct
import subprocess
import time
import unittest
import urllib.parse

import logs
from certificates import authority, certificate
from logs import S
from tail import CLOSE, PING, PONG, TEXT, Tail
from test_auth import KEY, SECRET, Folder, basic, bearer, jwt, user
from tidemark import PROGRAM, Tidemark
from waiting import TIMEOUT_S, wait_until

API = "/loki/api/v1/"
T0 = (int(time.time()) // 60 - 20) * 60 * S
RANGE = {"start": T0, "end": T0 + 600 * S}
CATEGORIZE = {"X-Loki-Response-Encoding-Flags": "categorize-labels"}
API_PROD, API_DEV, WEB = {"app": "api", "env": "prod"}, {"app": "api", "env": "dev"}, {"app": "web"}
STREAMS = [
    (
        API_PROD,
        [
            (T0 + i * S, json.dumps({"n": i, "took": "%dms" % i, "ok": i % 2 == 0}), {"trace": "t%d" % (i % 2)})
            for i in range(200)
        ],
    ),
    (API_DEV, [(T0 + i * 10 * S + 1, "n=%d.5 size=%dkB app=inner" % (i, i % 3)) for i in range(10)]),
    (WEB, [(T0 + 5, "\x1b[2Jcleared\nsecond \u009b")]),
]
LIMITS = """limits:
  tenants:
    - {name: small, max_entries_limit_per_query: 10, max_concurrent_tail_requests: 1, max_total_query_length: 2h,
       blocked_queries: [{pattern: '{app="x"} |= "blocked"'}]}
    - {name: tiny, max_memory_per_query: 1MiB}
"""


def rfc3339(ns):
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(ns // S)) + ".%09dZ" % (ns % S)


class Shared(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.tide = Tidemark(config=logs.NO_DISCOVERY + LIMITS).start()
        cls.addClassCleanup(cls.tide.close)
        assert logs.push(cls.tide, STREAMS).status == 204

    def get(self, path, headers=None, **params):
        return self.tide.request(
            "GET", API + path + "?" + urllib.parse.urlencode({**RANGE, **params}, doseq=True), headers=headers
        )

    def json(self, path, headers=None, **params):
        reply = self.get(path, headers, **params)
        self.assertEqual(reply.status, 200, reply)
        return json.loads(reply.body.decode("utf-8"))

    def push(self, app, entries, **options):
        self.assertEqual(logs.push(self.tide, [({"app": app}, entries)], **options).status, 204)

    def refused(self, status, words, path, tenant=None, **params):
        reply = self.get(path, {"X-Scope-OrgID": tenant} if tenant else None, **params)
        self.assertEqual((reply.status, reply.headers["Content-Type"]), (status, "text/plain; charset=utf-8"), reply)
        self.assertIn(words, reply.body.decode())


class Queries(Shared):
    def times(self, query='{env="prod"}', **params):
        result = self.json("query_range", CATEGORIZE, query=query, **params)["data"]["result"]
        return [(int(value[0]) - T0) // S for stream in result for value in stream["values"]]

    def test_limit_direction_and_interval(self):
        self.assertEqual(self.times(), list(range(199, 99, -1)))
        self.assertEqual(self.times(limit=3, direction="FORWARD"), [0, 1, 2])
        self.assertEqual(self.times(limit=3, direction="forward", interval="10s"), [0, 10, 20])
        self.assertEqual(self.times(start="", end=T0 + 10 * S, since="2s"), [9, 8])
        self.assertEqual(self.times(start="", end="", limit=1), [199])

    def test_all_forms_of_times_include_the_start_and_not_the_end(self):
        for form in (str, rfc3339, lambda ns: ns // S, lambda ns: "%d.0" % (ns // S)):
            self.assertEqual(self.times(start=form(T0 + S), end=form(T0 + 3 * S)), [2, 1])
        for form in (str, rfc3339):
            self.assertEqual(self.times(start=form(T0 + S + 1), end=form(T0 + 3 * S + 1)), [3, 2])
        self.assertEqual(len(self.times(start=-1, end=9999999999, step="1y")), 100)

    def test_entries_are_grouped_by_all_labels_or_by_stream(self):
        params = {"query": '{env="prod"} | json ok', "limit": 3, "direction": "forward"}
        values = [[str(ns), line] for ns, line, _ in STREAMS[0][1]]
        data = self.json("query_range", **params)["data"]
        self.assertEqual(
            data["result"],
            [
                {"stream": dict(API_PROD, ok="false", trace="t1"), "values": [values[1]]},
                {"stream": dict(API_PROD, ok="true", trace="t0"), "values": [values[0], values[2]]},
            ],
        )
        self.assertEqual(data["stats"]["summary"]["totalEntriesReturned"], 3)
        data = self.json("query_range", CATEGORIZE, **dict(params, limit=1))["data"]
        self.assertEqual(
            list(data), ["resultType", "encodingFlags", "result", "stats"], "Grafana reads them in this order"
        )
        self.assertEqual(
            data["result"],
            [
                {
                    "stream": API_PROD,
                    "values": [values[0] + [{"structuredMetadata": {"trace": "t0"}, "parsed": {"ok": "true"}}]],
                }
            ],
        )

    def test_a_long_response_is_streamed_and_valid_utf8(self):
        self.push("long", [(T0 + i, b"%d \xff" % i + b"x" * 1000) for i in range(400)], protobuf=True, tenant="long")
        reply = self.get("query_range", {"X-Scope-OrgID": "long"}, query='{app="long"}', limit=400, direction="forward")
        self.assertEqual(reply.headers["Transfer-Encoding"], "chunked")
        values = json.loads(reply.body.decode("utf-8"))["data"]["result"][0]["values"]
        self.assertEqual([line for _, line in values], ["%d \ufffd" % i + "x" * 1000 for i in range(400)])

    def test_metric_queries(self):
        query = 'sum by (env) (count_over_time({env="prod"}[1m]))'
        for step in (60, "1m", "60000ms"):
            self.assertEqual(
                self.json("query_range", query=query, end=T0 + 60 * S, step=step, limit=10**6)["data"]["result"],
                [{"metric": {"env": "prod"}, "values": [[T0 // S, "1"], [T0 // S + 60, "60"]]}],
            )
        values = self.json("query_range", query="vector(1)", end=T0 + 1000 * S)["data"]["result"][0]["values"]
        self.assertEqual(len(values), 251)
        # Grafana's test of a data source.
        data = self.json("query", query="vector(1)+vector(1)", time=4000000000)["data"]
        self.assertEqual((data["resultType"], data["result"]), ("vector", [{"metric": {}, "value": [4000000000, "2"]}]))
        self.assertEqual(self.json("query", query="1+1", time=7)["data"]["result"], [7, "2"])

    def test_errors_are_plain_text(self):
        query = '{app="api"}'
        self.refused(400, "parse error at line 1, col", "query_range", query='{app="api"')
        self.refused(400, "instant", "query", query=query)
        self.refused(400, "JSONParserErr", "query", query='count_over_time({env="dev"} | json [1h])')
        for words, params in (
            ("before", {"end": T0 - 1}),
            ("limit", {"limit": 0}),
            ("direction", {"direction": "up"}),
            ("start", {"start": "soon"}),
            ("step", {"step": 0}),
            ("11,000", {"step": 0.01}),
            ("interval", {"interval": -1}),
            ("5000", {"limit": 5001}),
            ("consistency", {"consistency": "some"}),
            ("extra_label", {"extra_label": "a=b"}),
        ):
            self.refused(400, words, "query_range", query=query, **params)
        self.refused(504, "timed out", "query_range", query=query, timeout=-1)
        self.refused(404, "not found", "nothing", query=query)
        self.refused(400, "aggregateBy", "index/volume", query=query, aggregateBy="x")
        for path in ("detected_fields", "tail"):
            self.refused(400, "needs a log query", path, query="vector(1)")

    def test_limits_of_tenants(self):
        self.assertEqual(self.get("query_range", {"X-Scope-OrgID": "small"}, query='{app="x"}').status, 200)
        for tenant in ("small", "anonymous|small"):
            self.refused(400, "max_entries_limit_per_query", "query_range", tenant, query='{app="x"}', limit=11)
        self.refused(400, "blocked_queries", "query_range", "small", query='{app = "x"}|=`blocked`')
        self.refused(400, "max_total_query_length", "query", "small", query='sum(rate({app="x"}[3h])) + 1')
        self.refused(400, "max_total_query_length", "labels", "small", start=T0 - 7200 * S)
        reply = self.tide.get("/api/v1/query", tenant="small", query='logql(`rate({app="x"}[3h])`)')
        self.assertIn(b"max_total_query_length", reply.body)
        self.push("big", [(T0 + i, "%d" % i + "x" * 20000) for i in range(100)], tenant="tiny")
        self.refused(400, "max_memory_per_query", "query_range", "tiny", query='{app="big"}')

    def test_tenants_are_separate_and_can_be_read_together(self):
        for tenant in "ab":
            self.push("own", [(T0, tenant)], tenant=tenant)
        self.assertEqual(logs.lines(self.tide, '{app=~".+"}', T0, T0 + S, tenant="a"), ["a"])
        self.assertEqual(
            self.json("series", {"X-Scope-OrgID": "a|b"})["data"],
            [{"__tenant_id__": tenant, "app": "own"} for tenant in "ab"],
        )

    def test_labels_and_series(self):
        self.assertEqual(self.json("labels")["data"], ["app", "env"])
        self.assertEqual(self.json("labels", query='{app="web"}')["data"], ["app"])
        self.assertEqual(self.json("label/app/values", query='{env=~".+"}')["data"], ["api"])
        self.assertEqual(self.json("label/none/values")["data"], [])
        self.assertEqual(self.json("labels", start=T0 - 9000 * S, end=T0 - 8000 * S)["data"], [])
        self.assertEqual(
            self.json("series", **{"match[]": ['{app="api"}', '{env="dev"}']})["data"], [API_DEV, API_PROD]
        )
        self.assertEqual(self.json("series", match="{}")["data"], [API_DEV, API_PROD, WEB])
        self.assertEqual(
            self.json("detected_labels"),
            {"detectedLabels": [{"label": "app", "cardinality": 2}, {"label": "env", "cardinality": 2}]},
        )

    def test_statistics_and_volumes(self):
        stats = self.json("index/stats", query='{app="api"}')
        self.assertEqual((stats["streams"], stats["entries"]), (2, 210))
        self.assertEqual(
            self.json("index/stats", query='{app="none"}'), {"streams": 0, "chunks": 0, "entries": 0, "bytes": 0}
        )
        (plan,) = self.json("explain", query='sum(rate({app="api"}[1m]))')["data"]
        self.assertEqual((plan["streams"], plan["entries"]), (2, 210))

        def volumes(**params):
            return [
                (item["metric"], int(item["value"][1]))
                for item in self.json("index/volume", **params)["data"]["result"]
            ]

        self.assertEqual(volumes(query='{app=~".+"}', limit=1), [({"app": "api"}, stats["bytes"])])
        self.assertEqual(
            [labels for labels, _ in volumes(query='{app=~".+"}', targetLabels="env")],
            [{"env": "prod"}, {"env": "dev"}],
        )
        self.assertEqual([labels for labels, _ in volumes(query='{app=~".+", env!="prod"}')], [API_DEV, WEB])
        self.assertEqual(
            volumes(query='{app="api"}', aggregateBy="labels"),
            [({"app": ""}, stats["bytes"]), ({"env": ""}, stats["bytes"])],
        )
        (series,) = self.json("index/volume_range", query='{app="api"}', step=60)["data"]["result"]
        self.assertEqual([at - T0 // S for at, _ in series["values"]], [60, 120, 180, 240])
        self.assertAlmostEqual(sum(int(size) for _, size in series["values"]), stats["bytes"], delta=10)

    def test_statistics_and_volumes_equal_the_entries(self):
        tenant = {"X-Scope-OrgID": "volumes"}
        entries = [(T0 + n * n * S // 100, "x" * n, {"k": "v"}) for n in range(1, 240)]
        self.push("a", entries, tenant="volumes")
        for _ in "head", "blocks":
            for start, end in (T0, T0 + 600 * S), (T0 + 60 * S, T0 + 240 * S):
                params = dict(query='{app="a"}', start=start, end=end, step=60)
                sizes = [(at, len(line) + 4) for at, line, _ in entries if start <= at < end]
                steps = [
                    sum(size for at, size in sizes if 0 <= at - step < 60 * S) for step in range(start, end, 60 * S)
                ]
                stats = self.json("index/stats", tenant, **params)
                self.assertEqual((stats["streams"], stats["entries"], stats["bytes"]), (1, len(sizes), sum(steps)))
                (series,) = self.json("index/volume_range", tenant, **params)["data"]["result"]
                self.assertEqual([int(size) for _, size in series["values"]], steps)
            self.assertEqual(self.tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
            self.push("a", entries[::2], tenant="volumes")

    def test_what_logs_drilldown_needs(self):
        line = {"a": {"b": 1, "c.d": {"\u00e9": 2}}, "a_c": 3, "1st": 4, "app": 5}
        self.push("a", [(T0, json.dumps(line)), (T0, "plain=1")], tenant="small")
        fields = self.json("detected_fields", {"X-Scope-OrgID": "small"}, query='{app="a"}', line_limit=5)["fields"]
        self.assertEqual(
            {field["label"]: field.get("jsonPath") for field in fields},
            {
                "a_b": ["a", "b"],
                "a_c_d__": ["a", "c.d", "\u00e9"],
                "a_c": ["a_c"],
                "_1st": ["1st"],
                "app_extracted": ["app"],
                "plain": None,
            },
        )
        limits = self.json("drilldown-limits", {"X-Scope-OrgID": "small"})["limits"]
        self.assertEqual((limits["max_entries_limit_per_query"], limits["max_query_length"]), (10, "2h"))

    def patterns(self, query, **params):
        data = self.json("patterns", {"X-Scope-OrgID": "patterns"}, query=query, **params)["data"]
        return [(each["pattern"], each["samples"]) for each in data]

    def test_patterns(self):
        lines = ["user %s logged in at 12:00:%02d" % (name, i) for i, name in enumerate(("ann", "bob", "eve"))]
        lines += ['{"msg":"cache miss","n":%d}' % i for i in range(2)] + ['{"msg":"disk full","n":7}', ""]
        self.push("few", [(T0 + i * 5 * S, line) for i, line in enumerate(lines)], tenant="patterns")
        t = T0 // S
        expected = [
            ("user <_> logged in at <_>", [[t, 2], [t + 10, 1]]),
            ('{"msg":"cache miss","n":<_>}', [[t + 10, 1], [t + 20, 1]]),
            ('{"msg":"disk full","n":<_>}', [[t + 20, 1]]),
        ]
        self.assertEqual(self.patterns('{app="few"}', step="10s"), expected)
        self.assertEqual(self.patterns('{app="few"}', step="10s", limit=1), expected[:1])
        self.assertEqual(self.patterns('{app="few"} | json | n="7"', step="10s"), expected[2:])
        self.refused(400, "needs a log query", "patterns", query='rate({app="few"}[1m])')

    def test_patterns_count_each_line_once_in_any_order_and_select_their_lines(self):
        rng = random.Random(1)
        parts = ["a", "b", "c c c", "1", " ", " ", ":", "/", "=", "<a>", "<_>", "`", "\u00e9", '"', " " * 50, "x" * 50]
        lines = ["".join(rng.choices(parts, k=rng.choice((1, 3, 6, 900)))) for _ in range(150)]
        lines += ["no such user " + " ".join(rng.choices("abcdefgh", k=20)) for _ in range(2000)]
        results = []
        for app in ("ordered", "shuffled"):
            self.push(app, [(T0 + 1 + i, line) for i, line in enumerate(lines)], tenant="patterns")
            results.append(self.patterns('{app="%s"}' % app, limit=5000))
            rng.shuffle(lines)
        self.assertEqual(results[0], results[1])
        self.assertEqual(sum(samples[0][1] for _, samples in results[0]), len(lines))
        self.assertLess(len(results[0]), 300)
        for pattern, samples in results[0]:
            query = 'sum(count_over_time({app="ordered"} |> `%s` [1m]))' % pattern
            found = self.json("query", {"X-Scope-OrgID": "patterns"}, query=query, time=T0 + S)["data"]["result"]
            self.assertGreaterEqual(int(found[0]["value"][1]) if found else 0, samples[0][1], pattern)

    def test_a_template_that_reads_the_clock_is_not_cached(self):
        query = 'max_over_time({app="web"} | label_format n=`{{ unixEpochMillis now }}` | unwrap n [1m])'
        for _ in range(4):
            time.sleep(0.01)
            before = time.time_ns() // 10**6
            (series,) = self.json("query_range", query=query, step=60)["data"]["result"]
            self.assertGreaterEqual(float(series["values"][0][1]), before)

    def test_detected_fields(self):
        fields = self.json("detected_fields", query='{app="api"}', line_limit=1000)["fields"]
        self.assertEqual(
            [(f["label"], f["type"], f["cardinality"], f["parsers"]) for f in fields],
            [
                ("app_extracted", "string", 1, ["logfmt"]),
                ("n", "float", 210, ["json", "logfmt"]),
                ("ok", "boolean", 2, ["json"]),
                ("size", "bytes", 3, ["logfmt"]),
                ("took", "duration", 200, ["json"]),
                ("trace", "string", 2, None),
            ],
        )
        self.assertEqual(
            self.json("detected_fields", query='{env="prod"}', limit=1),
            {
                "fields": [{"label": "n", "type": "int", "cardinality": 100, "parsers": ["json"], "jsonPath": ["n"]}],
                "limit": 1,
                "warnings": [
                    "only the newest line_limit lines were read, so fields and values may be missing",
                    "results truncated due to limit",
                ],
            },
        )
        self.assertEqual(
            self.json("detected_field/size/values", query='{app="api"} |= "size"')["values"], ["0kB", "1kB", "2kB"]
        )

    def test_format_query_and_status(self):
        self.assertEqual(self.json("format_query", query='{a = "b"}|="c"')["data"], '{a="b"} |= "c"')
        reply = self.get("format_query", query="{a=")
        self.assertEqual((reply.status, reply.json()["status"]), (400, "invalid-query"))
        self.assertIn("version", self.json("status/buildinfo"))
        self.tide.wait_for("/ready")

    def test_queries_are_among_the_top_queries(self):
        self.json("query_range", {"X-Scope-OrgID": "top"}, query='{app="top"}')
        wait_until(
            lambda: [
                (q["endpoint"], q["query"])
                for q in self.tide.get("/api/v1/status/top_queries", tenant="top").json()["data"]
            ]
            == [(API + "query_range", '{app="top"}')]
        )


class LiveTail(Shared):
    def test_history_then_bursts_and_late_lines_once(self):
        self.push("t", [(T0 + i, "old %d" % i) for i in range(5)])
        with Tail(self.tide, '{app="t"} != "hidden"', limit=2) as tail:
            burst = [(time.time_ns() + i // 10, "burst %d" % i) for i in range(6000)]
            for _ in range(2):
                self.push("t", burst + [(T0 - 600 * S, "late"), (T0, "hidden")])
            self.assertEqual(
                tail.message()["streams"][0]["values"][-2:], [[str(T0 + 3), "old 3"], [str(T0 + 4), "old 4"]]
            )
            lines = tail.lines_until("burst 5999")
            self.push("t", [(time.time_ns(), "last")])
            lines += tail.lines_until("last")
        self.assertEqual(
            [line for line in lines if not line.startswith("old")], ["late"] + [line for _, line in burst] + ["last"]
        )

    def test_late_lines_that_are_flushed_between_two_polls(self):
        with Tail(self.tide, '{app="flushed"}', delay_for=1) as tail:
            self.push("flushed", [(T0, "late")])
            self.assertEqual(self.tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
            self.push("flushed", [(time.time_ns(), "last")])
            lines = tail.lines_until("last")
        self.assertEqual(lines, ["late", "last"])

    def test_the_range_is_limited_whatever_its_end(self):
        with Tail(self.tide, '{app="x"}', {"X-Scope-OrgID": "small"}, start=1, end=2) as tail:
            self.assertIn("max_total_query_length", tail.error)

    def test_control_frames(self):
        with Tail(self.tide, '{app="none"}') as tail:
            tail.send(TEXT, b"ignored")
            tail.send(PING, b"there?")
            self.assertEqual(tail.frame(), (PONG, b"there?"))
            tail.send(CLOSE, struct.pack(">H", 1000))
            self.assertEqual(tail.end()[0], 1000)
        with Tail(self.tide, '{app="none"}') as tail:
            tail.send(PING, b"not masked", mask=b"")
            self.assertEqual(tail.end()[0], 1002)

    def test_bad_handshakes_and_other_origins_are_refused(self):
        for status, headers in (
            (400, {"Sec-WebSocket-Version": "8"}),
            (400, {"Sec-WebSocket-Key": "short"}),
            (403, {"Origin": "https://evil.example"}),
            (101, {"Origin": "http://localhost:%d" % self.tide.port}),
        ):
            with Tail(self.tide, '{app="none"}', headers) as tail:
                self.assertEqual(tail.status, status, headers)

    def test_a_tenant_has_a_limited_number(self):
        def opens():
            with Tail(self.tide, '{app="x"}', {"X-Scope-OrgID": "small"}) as other:
                self.assertTrue(other.status == 101 or "max_concurrent_tail_requests" in other.error, other.error)
                return other.status == 101

        with Tail(self.tide, '{app="x"}', {"X-Scope-OrgID": "small"}) as tail:
            self.assertEqual(tail.status, 101)
            self.assertFalse(opens())
        wait_until(opens)
        wait_until(lambda: self.tide.metrics()["tide_querier_tails"] == 0)


class TailWithUsers(Folder):
    def test_it_ends_with_its_credentials_and_with_the_process(self):
        authority(self.path("ca"), "authority")
        certificate(self.path("server"), self.path("ca"), 1001, "localhost", "DNS:localhost,IP:127.0.0.1")
        self.path("key", KEY.decode())
        context = ssl.create_default_context(cafile=self.path("ca.pem"))
        web = (
            "tls_server_config: {cert_file: server.pem, key_file: server.key}\nbasic_auth_users: {root: %s}\n" % SECRET
            + "jwt:\n  - {secret_file: key}\nusers:\n"
        )
        tide = self.tide(
            web + "".join(user(name, ["read"], ["a"]) for name in ("removed", "demoted", "moved"))
        ).launch()
        tide.wait_for_log("ready")

        def tail(headers):
            opened = Tail(tide, '{app="x"}', headers, context)
            self.addCleanup(opened.close)
            self.assertEqual(opened.status, 101, opened.error)
            return opened

        ending = {
            words: tail(bearer(name))
            for name, words in (("removed", "not accepted"), ("demoted", "lacks the right"), ("moved", "tenant"))
        }
        for lifetime_s in (2, 8, 60):  # A slow machine needs a longer one.
            with Tail(
                tide,
                '{app="x"}',
                bearer(jwt(sub="x", exp=int(time.time()) + lifetime_s, tenants=["a"], rights=["read"])),
                context,
            ) as expiring:
                if expiring.status == 101:
                    self.assertIn("expired", expiring.end()[1])
                    break
        self.assertEqual(expiring.status, 101)
        staying = tail(basic("root"))
        self.path("web.yaml", web + user("demoted", ["write"], ["a"]) + user("moved", ["read"], ["b"]))
        for words, opened in ending.items():
            code, reason = opened.end()
            self.assertEqual(code, 1008)
            self.assertIn(words, reason)
        subprocess.run(
            [
                "curl",
                "-fsS",
                "--cacert",
                self.path("ca.pem"),
                "-u",
                "root:secret",
                "-H",
                "Content-Type: application/json",
                "--data-binary",
                "@-",
                "https://localhost:%d%s" % (tide.port, logs.PUSH),
            ],
            check=True,
            input=logs.json_body([({"app": "x"}, [(time.time_ns(), "x" * 100000)])]),
        )
        self.assertEqual(staying.lines_until("x" * 100000), ["x" * 100000])
        tide.process.terminate()
        self.assertEqual(staying.end(), (1013, "shutting down"))
        self.assertEqual(tide.process.wait(TIMEOUT_S), 0)


class Commands(Shared):
    def command(self, *words):
        return [PROGRAM, *words, "--url", "http://127.0.0.1:%d" % self.tide.port]

    def logs(self, *words):
        return subprocess.run(
            self.command("logs", *words), check=True, capture_output=True, text=True
        ).stdout.splitlines()

    def test_logs_prints_the_newest_lines_in_order(self):
        prod, dev = [line for _, line, _ in STREAMS[0][1]], [line for _, line in STREAMS[1][1]]
        self.assertEqual(
            self.logs('{app="api"}', "--limit", "3", "--to", rfc3339(T0 + 12 * S), "--output", "raw"),
            [prod[10], dev[1], prod[11]],
        )
        self.assertEqual(
            self.logs('{app="api"}', "--limit", "1", "--forward", "--from", rfc3339(T0 + S)),
            [rfc3339(T0 + S)[:23] + 'Z {app="api", env="prod"} ' + prod[1]],
        )
        self.assertEqual(
            [json.loads(line) for line in self.logs('{env="prod"} | json n', "--limit", "1", "--output", "jsonl")],
            [
                {
                    "timestamp": rfc3339(T0 + 199 * S),
                    "labels": API_PROD,
                    "line": prod[199],
                    "structuredMetadata": {"trace": "t1"},
                    "parsed": {"n": "199"},
                }
            ],
        )
        self.assertEqual(
            self.logs(
                'sum(count_over_time({env="prod"}[1m]))',
                "--from",
                rfc3339(T0),
                "--to",
                rfc3339(T0 + 60 * S),
                "--step",
                "1m",
                "--output",
                "raw",
            ),
            ["1", "60"],
        )
        failed = subprocess.run(self.command("logs", "{"), capture_output=True, text=True)
        self.assertEqual(failed.returncode, 1)
        self.assertIn("parse error", failed.stderr)

    def test_logs_escapes_control_characters_only_on_a_terminal(self):
        command = self.command("logs", '{app="web"}', "--output", "raw")
        self.assertEqual(
            subprocess.run(command, check=True, capture_output=True).stdout.decode(), STREAMS[2][1][0][1] + "\n"
        )
        terminal, output = pty.openpty()
        subprocess.run(command, check=True, stdout=output)
        os.close(output)
        with open(terminal, "rb") as screen:
            self.assertEqual(
                [screen.readline(), screen.readline()], [b"\\u001b[2Jcleared\r\n", b"    second \\u009b\r\n"]
            )

    def test_logs_follows(self):
        self.push("f", [(T0, "before")], tenant="f")
        with subprocess.Popen(
            self.command("logs", "-f", '{app="f"}', "--output", "raw", "--tenant", "f"), stdout=subprocess.PIPE
        ) as follower:
            try:
                self.assertEqual(follower.stdout.readline(), b"before\n")
                self.push("f", [(time.time_ns(), "after")], tenant="f")
                self.assertEqual(follower.stdout.readline(), b"after\n")
            finally:
                follower.kill()

    def test_bench_finds_what_it_has_written_and_notices_what_is_missing(self):
        command = self.command(
            "bench", "logs", "--bytes", "1MB", "--pods", "50", "--streams", "100", "--tenant", "bench"
        )
        self.assertEqual(subprocess.run(command + ["--no-writes"], capture_output=True).returncode, 3)
        done = subprocess.run(command, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        self.assertEqual(len(logs.get(self.tide, "series", "bench", since="2d")), 100)


if __name__ == "__main__":
    unittest.main()

"""When a tenant is at a rate limit, only the owner above its share loses anything. The limits are so low that the first
request takes hours to make up for. libcommon/model/tenant/test/test_owner_shares.c covers the course of time."""
import json
import time
import unittest

import logs
import traces
from tidemark import V1, Tidemark, snappy, v1_series
from waiting import answered

CONFIG = """limits: {cost_attribution_label: namespace, ingestion_rate: 2, ingestion_burst_size: 1, %s
  log_ingestion_rate: 20, log_ingestion_burst_size: 1, trace_ingestion_rate: 400, trace_ingestion_burst_size: 1}
span_metrics: {interval: 0s}
%s"""


class FairShares(unittest.TestCase):
    def start(self, limits="", more=""):
        self.tide = self.enterContext(Tidemark(config=CONFIG % (limits, more)))
        self.now_ms, self.number = int(time.time() * 1000), 0

    def items(self, counts):
        """Yields the owner and a new number for each item."""
        for owner, count in counts.items():
            for _ in range(count):
                self.number += 1
                yield owner, self.number

    def write_request(self, counts, age_ms=0, label="namespace"):
        samples = [(self.now_ms - age_ms, 1.0)]
        series = [{"__name__": "x", label: owner, "n": str(n)} for owner, n in self.items(counts)]
        return b"".join(v1_series(labels, samples) for labels in series)

    def remote_write(self, age_ms=0, label="namespace", **counts):
        return self.tide.write(self.write_request(counts, age_ms, label))

    def text(self, **counts):
        lines = "".join('x{namespace="%s",n="%d"} 1 %d\n' % (*item, self.now_ms) for item in self.items(counts))
        return logs.post(self.tide, "/api/v1/import/prometheus", lines.encode(), "text/plain")

    def otlp(self, **counts):
        points = [
            {
                "timeUnixNano": str(self.now_ms * 1000000),
                "asDouble": 1,
                "attributes": [
                    {"key": key, "value": {"stringValue": str(value)}} for key, value in zip(("namespace", "n"), item)
                ],
            }
            for item in self.items(counts)
        ]
        scope = {"metrics": [{"name": "x", "gauge": {"dataPoints": points}}]}
        body = json.dumps({"resourceMetrics": [{"scopeMetrics": [scope]}]})
        return logs.post(self.tide, "/v1/metrics", body.encode(), "application/json")

    def lines(self, **counts):
        at = self.now_ms * 1000000
        streams = [({"k8s_namespace_name": owner}, [(at, "%20d" % n)]) for owner, n in self.items(counts)]
        return logs.push(self.tide, streams)

    def spans(self, **counts):
        at = self.now_ms * 1000000
        spans = [traces.Span(n, n, at, resource={"k8s.namespace.name": owner}) for owner, n in self.items(counts)]
        return traces.push(self.tide, spans)

    def owners(self):
        report = answered(lambda: self.tide.get("/api/v1/status/owners")).json()["data"]
        return {owner["name"]: owner for owner in report["owners"]}

    def check_flood(self, send, kind, status_ok, status_partial):
        """The first request empties the bucket, and the second exceeds the minute."""
        self.assertEqual(send(guest=3000, shop=1).status, status_ok)
        self.assertEqual(send(shop=1, guest=3000).status, status_ok)
        for _ in range(2):
            reply = send(guest=500, shop=1)
            self.assertEqual(reply.status, status_partial)
            self.assertRegex(reply.body.decode(), r"the owner namespace=\\?\"guest\\?\" sends more than its share")
            self.assertEqual(send(shop=1).status, status_ok)
        owners = self.owners()
        self.assertEqual((owners["guest"][kind], owners["guest"]["refused"][kind]), (6000, 1000))
        self.assertEqual((owners["shop"][kind], owners["shop"].get("refused")), (6, None))
        return reply

    def test_remote_write(self):
        self.start()
        self.check_flood(self.remote_write, "samples", 204, 400)

    def test_text(self):
        self.start()
        self.check_flood(self.text, "samples", 204, 400)

    def test_otlp(self):
        self.start()
        reply = self.check_flood(self.otlp, "samples", 200, 200)
        self.assertEqual(int(reply.json()["partialSuccess"]["rejectedDataPoints"]), 500)

    def test_lines_and_spans(self):
        self.start()
        self.check_flood(self.lines, "lines", 204, 400)
        self.check_flood(self.spans, "spans", 200, 200)

    def test_known_series_have_the_owner_that_relabeling_gives_them(self):
        self.start(more="write_relabel_configs: [{source_labels: [team], target_label: namespace}]")
        for status in 204, 204, 400:
            self.number = 0
            self.now_ms += 1 if self.now_ms % 60000 < 30000 else -1
            self.assertEqual(self.remote_write(label="team", guest=3000, shop=1).status, status)
        self.assertEqual(self.owners()["shop"]["samples"], 3)

    def test_a_single_owner_and_a_backlog_wait(self):
        self.start()
        self.assertEqual(self.remote_write(guest=3000).status, 204)
        self.assertEqual(self.remote_write(guest=3000).status, 503)
        self.assertEqual(self.remote_write(shop=1).status, 204)
        self.assertEqual(self.remote_write(age_ms=600000, guest=5, shop=5).status, 503)
        self.assertEqual([owner.get("refused") for owner in self.owners().values()], [None, None])

    def test_an_import_waits_also_without_a_series_limit(self):
        self.start()
        self.check_flood(self.remote_write, "samples", 204, 400)
        headers = {"Content-Type": V1, "Content-Encoding": "snappy", "X-Tidemark-Import": "true"}
        body = snappy(self.write_request({"guest": 500, "shop": 1}))
        self.assertEqual(self.tide.request("POST", "/api/v1/write", body, headers).status, 503)

    def test_refused_series_are_counted_for_their_owners_and_cost_no_share(self):
        self.start("max_global_series_per_owner: 10, owners: [{name: large, max_global_series: 0}],")
        self.assertEqual(answered(lambda: self.remote_write(large=3000, shop=1)).status, 204)
        for _ in range(3):
            reply = self.remote_write(guest=1000, other=100, shop=1)
            self.assertIn(b"per-owner series limit", reply.body)
        refused = {name: owner.get("refused", {}).get("samplesOfNewSeries") for name, owner in self.owners().items()}
        self.assertEqual(refused, {"guest": 2990, "other": 290, "shop": None, "large": None})

    def test_samples_of_two_minutes_in_one_series_entry_are_not_charged_to_the_first(self):
        self.start()
        self.check_flood(self.remote_write, "samples", 204, 400)
        samples = [(self.now_ms, 1.0), (self.now_ms + 60000, 1.0)]
        self.assertEqual(self.tide.write(v1_series({"__name__": "x", "namespace": "guest"}, samples)).status, 503)

    def test_repeated_lines_and_spans_are_not_charged(self):
        config = "limits: {%s}" % ", ".join(
            "%s_ingestion_rate: 1, %s_ingestion_burst_size: 5000" % (signal, signal) for signal in ("log", "trace")
        )
        self.tide = self.enterContext(Tidemark(config=config))
        self.now_ms = int(time.time() * 1000)
        for _ in range(30):
            self.number = 0
            self.assertEqual((self.lines(shop=20).status, self.spans(shop=20).status), (204, 200))


if __name__ == "__main__":
    unittest.main()

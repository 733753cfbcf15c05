"""Tidemark pages like the Prometheus that writes to it, while its bucket or a sender's link is away.

Real Prometheus servers, a real Alertmanager, and clusters on a real S3 server have their default settings. The four
situations run side by side, in about thirteen minutes, and there is an incident during each."""

import collections
import contextlib
import json
import pathlib
import tempfile
import time
import unittest

import backups
import object_store
from alertmanager import RealAlertmanager
from cluster import Cluster
from peer import Peer
from real_pairs import FRUGAL, Handler, Server
from waiting import answered, repeat, wait_until

# Seconds after the faults have begun.
INCIDENT_S, CUT_S, HEALED_S, OUTAGE_S = (60, 150), 240, 360, 600
# Two rulers evaluate at other moments, and Tidemark waits for its senders.
PHASE_S = 30
RECORDS = {
    "job:requests:rate1m": "sum by (job) (rate(requests_total[1m]))",
    "job:errors:rate1m": "sum by (job) (rate(errors_total[1m]))",
    "job:errors:increase1h": "sum by (job) (increase(errors_total[1h]))",
}
ALERTS = {
    "Busy": "sum by (job) (rate(requests_total[1m])) > 90",
    "BusyByRecord": "job:requests:rate1m > 90",
    "Scraped": "avg_over_time(up[1h]) > 0",
    "Errors": "job:errors:rate1m > 1",
}
GROUP = {
    "name": "shop",
    "interval": "15s",
    "rules": [{"record": name, "expr": expr} for name, expr in RECORDS.items()]
    + [{"alert": name, "expr": expr, "for": "30s"} for name, expr in ALERTS.items()],
}


class Exporter(Handler):
    def do_GET(self):
        now, (first_s, last_s) = time.time(), INCIDENT_S
        failing_s = min(max(now - self.server.faults_at - first_s, 0), last_s - first_s)
        self.respond(200, b"requests_total %d\nerrors_total %d\n" % (100 * (now % 1e7), 5 * failing_s))


class Pager(unittest.TestCase):
    def setUp(self):
        self.stack = self.enterContext(contextlib.ExitStack())
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.folder / "rules.yml").write_text(json.dumps({"groups": [GROUP]}))
        self.manager = self.stack.enter_context(RealAlertmanager())
        self.s3 = self.closing(object_store.Server())
        self.exporter = self.stack.enter_context(Server(Exporter))
        self.exporter.faults_at = float("inf")
        self.active = collections.defaultdict(list)  # The times at which Alertmanager had an alert.
        self.polls = []

    def closing(self, thing):
        return self.stack.enter_context(contextlib.closing(thing))

    def cluster(self, name):
        """Returns a process of a new cluster, and the way to its bucket."""
        way = self.closing(object_store.Proxy(self.s3.port))
        keys = "access_key_id: '{AWS_ACCESS_KEY_ID}', secret_access_key: {AWS_SECRET_ACCESS_KEY}"
        s3 = f"endpoint: 'http://127.0.0.1:{way.port}', " + keys.format(**object_store.KEYS)
        more = f"blocks: {{store: 's3://blocks/{name}', s3: {{{s3}}}}}\n"
        more += f"ruler: {{alertmanagers: ['{self.manager.url}']}}\n"
        cluster = self.stack.enter_context(Cluster(ingesters=0, distributors=0, queriers=0, all_roles=3, more=more))
        return cluster.nodes["a1"], way

    def prometheus(self, job, node):
        """Starts a Prometheus with the same rules as a cluster, and returns its link to Tidemark."""
        link = self.closing(object_store.Proxy(node.port))
        self.assertEqual(answered(lambda: node.request("POST", "/config/v1/rules/n", json.dumps(GROUP))).status, 202)
        own = {"source_labels": ["__name__"], "regex": "job:.*|ALERTS.*", "action": "drop"}
        config = {
            "global": {"scrape_interval": "15s"},
            "rule_files": [str(self.folder / "rules.yml")],
            "scrape_configs": [{"job_name": job, "static_configs": [{"targets": [self.exporter.address]}]}],
            "remote_write": [{"url": f"http://127.0.0.1:{link.port}/api/v1/write", "write_relabel_configs": [own]}],
            "alerting": {
                "alertmanagers": [{"static_configs": [{"targets": [f"127.0.0.1:{self.manager.port}"]}]}],
                "alert_relabel_configs": [{"target_label": "ruler", "replacement": "prometheus"}],
            },
        }
        flags = "--config.file={config_path}", "--storage.tsdb.path={data_dir}", "--web.listen-address={host}:{port}"
        self.stack.enter_context(Peer("prometheus", *flags, config=json.dumps(config), env=FRUGAL))
        return link

    def poll(self):
        now, alerts = time.time(), self.manager.get("/api/v2/alerts").json()
        self.polls.append(now)
        for labels in (alert["labels"] for alert in alerts):
            subject = labels.get("job", labels.get("store"))
            self.active[labels.get("ruler", "tidemark"), subject, labels["alertname"]].append(now)

    def sleep_until(self, seconds):
        time.sleep(max(0, self.exporter.faults_at + seconds - time.time()))

    def check_results(self, node):
        """Compares each recorded result with its query. The samples of the newest ones may be on their way."""
        at = time.time() - PHASE_S
        for name, expr in RECORDS.items():
            recorded = node.query(name + "[1h]", at)
            times = sorted({moment for series in recorded for moment, _ in series["values"]})
            self.assertGreaterEqual(len(times), (at - self.exporter.faults_at) // 15)
            for moment in times:
                stored, computed = (
                    {one["metric"]["job"]: one["value"][1] for one in node.query(query, moment)}
                    for query in (name, expr)
                )
                self.assertEqual(stored, computed, f"{name} at {moment - self.exporter.faults_at:.0f} s")

    def check_alert(self, job, name, late_s):
        theirs, ours = self.active["prometheus", job, name], self.active["tidemark", job, name]
        self.assertTrue(theirs and ours)
        self.assertLessEqual(ours[0], theirs[0] + late_s)
        due = {at for at in self.polls if ours[0] <= at <= max(ours[-1], theirs[-1] - PHASE_S)}
        self.assertEqual(sorted(round(at - self.exporter.faults_at) for at in due - set(ours)), [], "it has resolved")

    def test_outages_of_the_bucket_and_of_links(self):
        nodes, ways = {}, {}
        for name in "backup", "flush", "alone", "two":
            nodes[name], ways[name] = self.cluster(name)
        places = {"backup": "backup", "flush": "flush", "alone": "alone", "first": "two", "second": "two"}
        links = {job: self.prometheus(job, nodes[place]) for job, place in places.items()}
        repeat(self.stack, 2, self.poll)
        time.sleep(60)
        wait_until(lambda: all(self.active["tidemark", job, "BusyByRecord"] for job in places))

        away = dict.fromkeys(("GET", "HEAD", "PUT", "POST", "DELETE"), object_store.refuse)
        backups.run("backup", nodes["backup"], str(self.folder / "backup"))
        ways["backup"].always.update(away)
        self.assertEqual(nodes["flush"].request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        for way in ways["flush"], links["alone"], links["first"]:
            way.always.update(away)
        self.exporter.faults_at = time.time()
        self.sleep_until(CUT_S)
        for job in "alone", "first":
            links[job].always.clear()
        self.sleep_until(HEALED_S)
        for name in "alone", "two":
            with self.subTest(results=name):
                self.check_results(nodes[name])
        self.sleep_until(OUTAGE_S)
        for name in "backup", "flush":
            with self.subTest(results=name):
                self.check_results(nodes[name])
                named = self.active["tidemark", f"s3://blocks/{name}/", "TidemarkObjectStoreUnreachable"]
                self.assertLessEqual(min(named, default=float("inf")), self.exporter.faults_at + 120)
        for job in places:
            for name in ALERTS:
                with self.subTest(job=job, alert=name):
                    self.check_alert(job, name, HEALED_S if job in ("alone", "first") else 2 * PHASE_S)


if __name__ == "__main__":
    unittest.main()

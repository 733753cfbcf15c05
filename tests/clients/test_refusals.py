"""Checks the table of refusals against the real senders: each gets the status of each row, and must retry or drop its
request as the row says. A server in the test gives the statuses, because Tidemark cannot be made to fail in every way at
once. Unit tests check that Tidemark takes its statuses from the same table."""
import collections
import json
import runpy
import time
import unittest

import programs
import real_pairs
from peer import Collector
from waiting import wait_until

ROWS = runpy.run_path(str(programs.ROOT / "scripts/refusals.py"))["rows"]()


class Refuser(real_pairs.Server):
    """Responds to /ROW/COLUMN with that status of the table, and to a scrape with a sample."""

    def __init__(self):
        self.bodies = collections.defaultdict(list)
        super().__init__(RefuserHandler)

    def url(self, row, column):
        return "http://%s/%s/%s" % (self.address, row["name"], column)

    def reaction(self, row):
        """Returns what the sender has done with its first request, or None if it has not sent another one yet."""
        bodies = self.bodies[row["name"]]
        if len(bodies) < 3:
            return None
        # After 400 or 415, vmagent tries the same samples once more in another encoding.
        return "RETRIES" if bodies[1] == bodies[2] else "DROPS"


class RefuserHandler(real_pairs.Handler):
    def do_GET(self):
        self.respond(200, b"ticks_total %d\n" % time.monotonic_ns())

    def do_POST(self):
        _, name, column = self.path.partition("?")[0].split("/")[:3]
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if body:
            self.server.bodies[name].append(body)
        self.respond(int(next(row for row in ROWS if row["name"] == name)[column]), b"")


class Refusals(unittest.TestCase):
    def setUp(self):
        self.server = self.enterContext(Refuser())
        job = {"job_name": "ticks", "static_configs": [{"targets": [self.server.address]}]}
        self.scraping = {"global": {"scrape_interval": "1s"}, "scrape_configs": [job]}

    def rows_of(self, sender):
        return [row for row in ROWS if row[sender] != "NEVER"]

    def check(self, sender, send=lambda: None):
        rows = self.rows_of(sender)

        def have_reacted():
            send()
            return all(map(self.server.reaction, rows))

        wait_until(have_reacted)
        self.assertEqual(
            {row["name"]: self.server.reaction(row) for row in rows}, {row["name"]: row[sender] for row in rows}
        )

    def test_prometheus(self):
        writes = [
            {
                "url": self.server.url(row, "plain"),
                "queue_config": {"batch_send_deadline": "1s"},
                "metadata_config": {"send": False},
            }
            for row in self.rows_of("prometheus")
        ]
        self.enterContext(real_pairs.prometheus({**self.scraping, "remote_write": writes}))
        self.check("prometheus")

    def test_vmagent(self):
        urls = ",".join(self.server.url(row, "plain") for row in self.rows_of("vmagent"))
        self.enterContext(real_pairs.sending_vmagent(self.scraping, urls, 1))
        self.check("vmagent")

    def test_collector(self):
        exporters = {
            "otlp_http/%d"
            % number: {
                "endpoint": self.server.url(row, "otlp_http"),
                "sending_queue": {"num_consumers": 1},
                "retry_on_failure": {"initial_interval": "100ms"},
            }
            for number, row in enumerate(self.rows_of("collector"))
        }
        collector = self.enterContext(Collector(exporters))

        def send():
            point = {"timeUnixNano": str(time.time_ns()), "asDouble": 1}
            metrics = [{"name": "ticks", "gauge": {"dataPoints": [point]}}]
            body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]})
            collector.request("POST", "/v1/metrics", body, {"Content-Type": "application/json"})

        self.check("collector", send)


if __name__ == "__main__":
    unittest.main()

"""Replays the requests of a Thanos sidecar without a bucket, and checks what it needs of the responses.

Source: Thanos 0.44, cmd/thanos/sidecar.go, pkg/promclient/promclient.go and pkg/store/prometheus.go."""

import json
import pathlib
import re
import subprocess
import tempfile
import time
import unittest

import test_read
from tidemark import PROGRAM, Tidemark, field_bytes, snappy, v1_metadata, v1_series

NOW_MS = int(time.time() * 1000)
# The sidecar writes the least and the greatest int64 of milliseconds in this way.
ALL_TIME = {"start": "-9223372036854776", "end": "9223372036854776"}


class Sidecar(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        config = "http: {status_external_labels: [store=tidemark, 'note=a: \"b\" = #c']}"
        cls.tide = cls.enterClassContext(Tidemark(config=config))
        body = b"".join(v1_series({"__name__": "up", "job": job}, [(NOW_MS, 1.0)]) for job in "ba")
        assert cls.tide.write(body + v1_metadata("up", 2, "Is it up?")).status == 204

    def data(self, path, **params):
        reply = self.tide.get("/api/v1/" + path, **params)
        self.assertEqual((reply.status, reply.json()["status"]), (200, "success"), reply)
        return reply.json()["data"]

    def test_it_finds_a_version_and_external_labels(self):
        self.assertIsInstance(self.data("status/buildinfo")["version"], str)
        found = re.search(r"(?m)^global:\n(?:  .*\n)*  external_labels: (.*)$", self.data("status/config")["yaml"])
        self.assertEqual(json.loads(found[1]), {"store": "tidemark", "note": 'a: "b" = #c'})

    def test_it_finds_the_lowest_time(self):
        lines = self.tide.get("/metrics").body.decode().splitlines()
        self.assertIn("# TYPE prometheus_tsdb_lowest_timestamp_seconds gauge", lines)
        self.assertIn("prometheus_tsdb_lowest_timestamp_seconds 0", lines)
        # Its parser refuses the page if a family is described twice.
        described = [tuple(line.split()[1:3]) for line in lines if line.startswith("#")]
        self.assertEqual(len(described), len(set(described)))

    def test_it_reads_sorted_series_in_frames(self):
        types = field_bytes(2, bytes([test_read.STREAMED, test_read.SAMPLES]))
        body = test_read.query(0, 2**63 - 1, (test_read.EQ, "__name__", "up")) + types
        headers = {
            "Content-Encoding": "snappy",
            "Content-Type": "application/x-stream-protobuf",
            "X-Prometheus-Remote-Read-Version": "0.1.0",
        }
        reply = self.tide.request("POST", "/api/v1/read", snappy(body), headers)
        self.assertEqual(
            reply.headers["Content-Type"], "application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse"
        )
        jobs, at = [], 0
        while at < len(reply.body):
            size, at = test_read.take_uvarint(reply.body, at)
            frame, at = reply.body[at + 4 : at + 4 + size], at + 4 + size
            (series,) = (value for number, value in test_read.fields(frame) if number == 1)
            jobs.append(dict(test_read.labels_of(series))["job"])
        self.assertEqual(jobs, ["a", "b"])

    def test_it_lists_series_and_labels_of_all_time(self):
        self.assertEqual(len(self.data("series", match='{__name__="up"}', **ALL_TIME)), 2)
        self.assertEqual(len(self.data("series", match='{__name__="up"}', limit=1, **ALL_TIME)), 1)
        self.assertEqual(self.data("labels", **ALL_TIME), ["__name__", "job"])
        self.assertEqual(self.data("label/job/values", **ALL_TIME), ["a", "b"])

    def test_it_passes_the_other_apis_on(self):
        self.assertEqual(self.data("metadata", metric="up", limit=1)["up"][0]["help"], "Is it up?")
        self.assertEqual(self.data("query_exemplars", query="up", **ALL_TIME), [])
        self.assertEqual(self.data("rules", type="alert")["groups"], [])
        self.assertEqual(self.data("alerts")["alerts"], [])
        self.assertEqual(self.data("targets", state="any")["activeTargets"], [])
        self.assertEqual(self.data("status/tsdb", limit=10)["headStats"]["numSeries"], 2)

    def test_malformed_labels_are_refused(self):
        path = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "tidemark.yaml")
        for labels in "store", "store=", "=a", "a=1,a=2":
            path.write_text(f"http: {{status_external_labels: [{labels}]}}")
            done = subprocess.run([PROGRAM, "check-config", path], capture_output=True, text=True, check=False)
            self.assertIn("is not NAME=VALUE", done.stdout + done.stderr)
            self.assertNotEqual(done.returncode, 0)


if __name__ == "__main__":
    unittest.main()

"""Imports histories from a real Prometheus and a real VictoriaMetrics while live samples arrive. The importer, Tidemark
and the source are killed on the way. Then each sample is compared with the source's own answer."""
import concurrent.futures
import json
import pathlib
import re
import subprocess
import threading
import time
import unittest

import programs
from importing import END, HOURS, PODS, TIMES, Gate, ImportCase, floats, labels, scrapes_of, url_of
from peer import Peer
from tidemark import V1, V2, v1_series


def encodings_in(chunks):
    at = 8
    while at < len(chunks):
        varint = re.match(rb"(?s)[\x80-\xff]*.", chunks[at : at + 5])[0]
        yield chunks[at + len(varint)]
        at += len(varint) + 1 + sum((byte & 127) << 7 * i for i, byte in enumerate(varint)) + 4


def history(server):
    return {
        s["metric"]["pod"]: (s["metric"], s.get("histograms") or [(round(t * 1000), float(v)) for t, v in s["values"]])
        for s in server.query('{__name__=~"m|h"}[1d]', END)
    }


def write_live(tide, done):
    """Writes to series that the history has, too, and to new ones. Returns the number of acknowledged samples."""
    scrapes, first_ms = 0, int(time.time()) * 1000
    while True:
        body = b"".join(v1_series(labels(pod, 99), [(first_ms + scrapes, 1.0)]) for pod in range(PODS))
        try:
            status = tide.write(body).status
        except OSError:
            status = 503
        assert status in (204, 503), status
        scrapes += status == 204
        if done.wait(0.05) and (status == 204 or not tide.alive()):
            return scrapes * PODS


class Migration(ImportCase):
    def migrate(self, source, expected, words, config=None):
        tide, done = self.server(config), threading.Event()
        live = self.enterContext(concurrent.futures.ThreadPoolExecutor()).submit(write_live, tide, done)
        self.addCleanup(done.set)
        gate = self.closing(Gate(tide, 1))
        process = self.launch(gate, *words, "--parallel", 1)
        gate.wait()
        process.kill()
        process.wait()
        self.assertIn("missing in Tidemark", self.call(tide, *words, "--verify", status=3))

        gate.reached.clear()
        process = self.launch(gate, *words)
        gate.wait()
        tide.kill()
        source.kill()
        gate.open()
        tide.start()
        source.start()
        output = self.finish(process)
        done.set()
        acknowledged = live.result()
        for _ in "head", "blocks":
            compared = re.search(r"compared (\d+)", self.call(tide, *words, "--verify"))[1]
            self.assertLess(int(re.search(r"sent (\d+)", output)[1]), int(compared), "it has not resumed")
            found = history(tide)
            self.assertEqual(found.keys(), expected.keys())
            self.assertEqual([pod for pod in found if found[pod] != expected[pod]], [])
            (count,) = tide.query("sum(count_over_time(m[1d]))", time.time() + 60)
            self.assertEqual(int(count["value"][1]), acknowledged)
            self.assertEqual(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)

    def from_prometheus(self, features, encodings):
        source = Peer(
            programs.go_program("prometheus"),
            "--config.file={config_path}",
            "--storage.tsdb.path={data_dir}",
            "--storage.tsdb.retention.time=100y",
            "--storage.tsdb.min-block-duration=24h",
            "--web.listen-address={host}:{port}",
            "--web.enable-remote-write-receiver",
            "--web.enable-admin-api",
            "--enable-feature=" + features,
        )
        self.enterContext(source)
        for hour in range(HOURS):
            reply = source.write(scrapes_of(hour), V2)
            self.assertEqual(reply.status, 204, reply)
        name = source.request("POST", "/api/v1/admin/tsdb/snapshot").json()["data"]["name"]
        snapshot, expected = pathlib.Path(source.data_dir, "snapshots", name), history(source)
        self.assertEqual(len(expected), 378)
        self.assertEqual(set(encodings_in(next(snapshot.glob("*/chunks/000001")).read_bytes())), encodings)
        self.migrate(source, expected, [snapshot], "limits: {max_global_series_per_user: 100}")
        self.migrate(source, expected, ["--remote-read", url_of(source) + "/api/v1/read", *TIMES, "--step", "1h"])

    def test_prometheus(self):
        self.from_prometheus("", {1, 2, 3})

    def test_prometheus_with_xor2_and_start_timestamps(self):
        self.from_prometheus("st-storage,xor2-encoding,histograms-st-encoding", {4, 5, 6})

    def test_victoria_metrics(self):
        agent = subprocess.check_output([programs.ROOT / "scripts/get-vmagent.sh", "new"], text=True).strip()
        flags = ("-storageDataPath={data_dir}", "-httpListenAddr={host}:{port}", "-retentionPeriod=100y")
        source = self.enterContext(Peer(pathlib.Path(agent).with_name("victoria-metrics"), *flags))
        for hour in (*range(HOURS), 0):  # It keeps both copies of what is sent twice.
            body = b"".join(v1_series(name, [s[:2] for s in samples]) for name, samples in floats(hour))
            self.assertEqual(source.write(body, V1).status, 204)
        source.stop()  # It has no WAL.
        source.start()
        expected = {}
        for line in source.get("/api/v1/export", match="m").body.splitlines():
            s = json.loads(line, strict=False)
            samples = {(ms, float(v)) for ms, v in zip(s["timestamps"], s["values"]) if v is not None}
            expected[s["metric"]["pod"]] = (s["metric"], sorted(samples))
        self.assertEqual(len(expected), 370)
        self.migrate(source, expected, ["--victoria-metrics", url_of(source), *TIMES, "--step", "1h"])


if __name__ == "__main__":
    unittest.main()

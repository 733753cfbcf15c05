"""All pods of a real sender are replaced, while the live series take 80 % of the capacity that Tidemark states. It has
default settings and a real memory limit. No sample may be lost, and no alert may fire.

    rollouts.py [--memory-mib N] [--ingesters 1|3] [--minutes N,...] [SENDER...]

The senders are prometheus and vmagent. Each rollout of `minutes` follows the last one at once. It exits with 77 without
the permission to make a control group."""

import argparse
import contextlib
import json
import pathlib
import tempfile
import threading
import time

import floods
import real_pairs
from waiting import wait_until

POD_SERIES = 2000
SENDERS = {"prometheus": real_pairs.sending_prometheus, "vmagent": real_pairs.sending_vmagent}
# Long values fill the memory with fewer series, which is easier on the sender.
PATH_BYTES = 300


class Exporter(real_pairs.Handler):
    def do_GET(self):
        pod = self.path[1:].encode()
        with self.server.lock:
            count = self.server.scrapes[pod] = self.server.scrapes.get(pod, 0) + 1
        self.respond(200, self.server.page.replace(b"@", pod) + b"scrapes %d\n" % count)


class Pods:
    """All pods have one job, as with discovery by annotations."""

    def __init__(self, stack):
        self.server = stack.enter_context(real_pairs.Server(Exporter))
        self.server.lock, self.server.scrapes = threading.Lock(), {}
        lines = (b'm%d{path="@/%d/%s"} 1\n' % (n % 20, n, b"x" * PATH_BYTES) for n in range(POD_SERIES))
        self.server.page = b"".join(lines)
        self.file = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory())) / "pods.json"
        self.generations = []
        self.publish()

    def publish(self):
        names = (f"pod-{place}-{generation}" for place, generation in enumerate(self.generations))
        groups = [
            {"targets": [self.server.address], "labels": {"instance": name, "__metrics_path__": "/" + name}}
            for name in names
        ]
        self.file.with_suffix(".new").write_text(json.dumps(groups))
        self.file.with_suffix(".new").rename(self.file)

    def scrape_config(self):
        job = {"job_name": "pods", "file_sd_configs": [{"files": [str(self.file)]}]}
        return {"global": {"scrape_interval": f"{floods.INTERVAL_S}s"}, "scrape_configs": [job]}

    def replace_all(self, seconds):
        began = time.monotonic()
        for place in range(len(self.generations)):
            time.sleep(max(0, began + seconds * place / len(self.generations) - time.monotonic()))
            self.generations[place] += 1
            self.publish()


def fill(tide, pods):
    """Adds pods twice, because the capacity depends on the size of their series."""
    for part in 0.1, 0.8:
        count = int(part * tide.metrics()["tide_ingester_series_capacity"] / POD_SERIES)
        pods.generations = [0] * max(count, len(pods.generations), 1)
        pods.publish()
        wait_until(lambda: tide.metrics()["tide_ingester_live_series"] > 0.97 * len(pods.generations) * POD_SERIES)


def check_samples(tide, pods):
    """Each series of a pod must have a sample for each of its scrapes, except a last one that was canceled."""
    counts = {pod.decode(): count for pod, count in pods.server.scrapes.items()}
    stored = wait_until(lambda: floods.values(tide, "max_over_time(scrapes[1h])"))
    missing = {pod: (stored.get(pod), count) for pod, count in counts.items() if stored.get(pod, 0) < count - 1}
    assert not missing, f"scrapes are missing: {missing}"
    for metric in range(20):
        query = f"sum by (instance) (count_over_time(m{metric}[1h]))"
        samples = wait_until(lambda query=query: floods.values(tide, query))
        assert samples == {pod: count * POD_SERIES / 20 for pod, count in stored.items()}, "samples are missing"


def run(sender, ingesters, options):
    with contextlib.ExitStack() as stack:
        processes = floods.start_store(stack, ingesters, options.memory_mib << 20)
        tide, pods = processes[0], Pods(stack)
        server = SENDERS[sender](pods.scrape_config(), floods.write_url(tide), None)
        del server.env["GOMAXPROCS"]
        if sender == "vmagent":
            server.words += ("-promscrape.fileSDCheckInterval=5s",)
        stack.enter_context(server)
        fill(tide, pods)
        before = tide.metrics()
        for minutes in options.minutes.split(","):
            pods.replace_all(60 * float(minutes))
        time.sleep(2 * floods.INTERVAL_S)
        pods.generations = []
        pods.publish()
        wait_until(lambda: not floods.values(tide, "scrapes") and not floods.values(tide, "count(m19)"))
        after = tide.metrics()
        print(
            f"{sender}, {ingesters} ingesters: {before['tide_ingester_live_series']:.0f} of",
            f"{before['tide_ingester_series_capacity']:.0f} series, {after['tide_ingester_evictions_total']:.0f} evictions",
            flush=True,
        )
        assert all(process.alive() for process in processes), "a process was killed"
        refused = after['tide_distributor_samples_total{outcome="refused"}']
        assert refused == 0, f"{refused:.0f} samples were refused"
        check_samples(tide, pods)
        alerts = floods.result_of(
            tide, 'count_over_time(ALERTS{alertstate="firing",severity="critical"}[1h])', "_tidemark"
        )
        assert not alerts, alerts
        print("no sample is missing, and no critical alert has fired", flush=True)


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("senders", nargs="*", default=list(SENDERS))
    parser.add_argument("--memory-mib", type=int, default=1024)
    parser.add_argument("--ingesters", type=int, choices=(1, 3))
    parser.add_argument("--minutes", default="1,1,2,5")
    options = parser.parse_args()
    for sender in options.senders:
        for ingesters in [options.ingesters] if options.ingesters else [1, 3]:
            run(sender, ingesters, options)


if __name__ == "__main__":
    main()

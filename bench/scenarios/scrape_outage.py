"""A copyset is away while two scrapers work, and one of them is killed and restarted meanwhile. A Prometheus scrapes
the same targets undisturbed, and has the same rules.

No series may lack more than one scrape. The two stores scrape at different moments, so the rules that are compared
with Prometheus have results that do not depend on those. Each result of a further rule, which does, must be what its
expression gives in the end."""
import asyncio
import json
import resource
import statistics
import tempfile
import threading
import time

from harness.bench import Size
from harness.probe import Probe
from harness.stores import Prometheus, TidemarkCluster
from tidemark import free_port
from waiting import wait_until

STORES, SUPPORTS = "cluster:ingesters=6:shards=2,prometheus", (TidemarkCluster, Prometheus)
WARM_UP_SCRAPES = 5
# `clock` has the time of the response, which differs a little from the timestamp of the scrape.
TOLERANCE = 0.02


def serve(port, series):
    """Serves the same series at all paths. Their values change each second, except for `constant`."""
    start, bodies = time.time(), {}

    class Target(asyncio.Protocol):
        def connection_made(self, transport):
            self.transport = transport

        def data_received(self, _):
            if (second := int(time.time() - start)) not in bodies:
                bodies.clear()
                bodies[second] = "".join(
                    'requests_total{path="/api/item/%d"} %d\n' % (n, second * (n % 97)) for n in range(series - 2)
                ).encode()
            text = bodies[second] + b"constant 1\nclock %f\n" % (time.time() - start)
            head = b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n" % len(text)
            self.transport.write(head + text)

    loop = asyncio.new_event_loop()
    loop.run_until_complete(loop.create_server(Target, "127.0.0.1", port, backlog=4096))
    threading.Thread(target=loop.run_forever, daemon=True).start()


def samples_of(store, name, start, end):
    """Returns the times and values of a recorded series."""
    result = store.nodes[-1].query(f"{name}[{round(end - start)}s]", end)
    return [(at, float(value)) for series in result for at, value in series["values"]]


def add_scrapers(store):
    """Returns two running scrapers. The store's last process stays the one that takes queries."""
    scrapers = [
        store.configure(store.cluster.add(name, "scraper"), store.setup, store.options) for name in ("s1", "s2")
    ]
    for scraper in scrapers:
        store.nodes.insert(-1, scraper.start())
    return scrapers


def disturb(bench, store, scrapers, outage_s):
    cluster = store.cluster
    away = [cluster.by_number(replica["node"]) for replica in cluster.wait_settled()["shards"][-1]["replicas"]]
    # The cluster map keeps its quorum, and the shard loses it.
    away = sorted(away, key=cluster.ingesters.index)[-2:]
    for node in away:
        node.kill()
    time.sleep(outage_s / 2)
    scrapers[0].kill()
    scrapers[0].start()
    time.sleep(outage_s / 2)
    bench.record(store, "queue on the disks, MiB", store.metrics(scrapers)["tide_scraper_queue_disk_bytes"] / 2**20)
    for node in away:
        node.start()
    back = time.time()
    wait_until(lambda: store.metrics(scrapers)["tide_scraper_queue_disk_bytes"] == 0)
    bench.record(store, "s until the queues are written", time.time() - back)
    wait_until(lambda: samples_of(store, "all:rate", back, time.time() + 1))
    bench.record(store, "s until the rules have caught up", time.time() - back)
    bench.record(store, "peak memory of both scrapers, MiB", Probe(scrapers).peak_rss_bytes() / 2**20)


def missing_scrapes(store, start, end, interval_s):
    """Returns the most scrapes that any series lacks, and the number of series."""
    steps = int((end - start) / interval_s)
    window, reader = f"[{steps * interval_s}s]", store.nodes[-1]
    counts = [f"count_over_time({name}{window})" for name in ("requests_total", "constant", "clock")]
    fewest = min(int(reader.query(f"min({count})", end)[0]["value"][1]) for count in counts)
    return steps - fewest, sum(int(reader.query(f"count({count})", end)[0]["value"][1]) for count in counts)


def check_rules(bench, store, rules, start, end, interval_s):
    for name in rules:
        results = samples_of(store, name, start, end)
        bench.expect(store, f"{name} has all results", len(results) >= (end - start) // interval_s - 1, True)
    results = samples_of(store, "all:rate", start, end)
    final = [float(store.nodes[-1].query(rules["all:rate"], at)[0]["value"][1]) for at, _ in results]
    wrong = sum(value != right for (_, value), right in zip(results, final))
    bench.record(store, "results that lack samples", wrong)
    bench.expect(store, "results that lack samples", wrong, 0)


def compare(bench, store, prometheus, names, start, end, interval_s):
    """Compares each result with the nearest one of Prometheus. A busy machine disturbs that, too. All these rules have
    constant results, so the times at which Prometheus leaves its usual one are counted and left out."""

    def agree(name, value, expected):
        return abs(value - expected) <= (TOLERANCE * expected if name == "all:deriv" else 0)

    equal = disturbed = 0
    for name in names:
        theirs = samples_of(prometheus, name, start, end)
        usual = statistics.median(value for _, value in theirs)
        for at, value in samples_of(store, name, start, end):
            their_time, expected = min(theirs, key=lambda sample, at=at: abs(sample[0] - at))
            if abs(their_time - at) > interval_s or not agree(name, expected, usual):
                disturbed += 1
            elif agree(name, value, expected):
                equal += 1
            else:
                bench.expect(store, f"{name} at {at}", value, expected)
    bench.record(store, "results that equal those of Prometheus", equal)
    bench.record(store, "results for which Prometheus was disturbed", disturbed)
    bench.expect(store, "most results are compared", equal > disturbed, True)


def run(bench, targets=Size(1000, 4), series=Size(1000, 20), outage_s=Size(600, 20), interval_s=Size(15, 8)):
    resource.setrlimit(resource.RLIMIT_NOFILE, 2 * resource.getrlimit(resource.RLIMIT_NOFILE)[1:])
    serve(port := free_port(), series)
    window = f"[{4 * interval_s}s]"
    compared = {
        "all:up": "sum(up)",
        "all:series": f"count(last_over_time(requests_total{window}))",
        "all:deriv": f"sum(deriv(clock{window}))",
    }
    rules = {**compared, "all:rate": f"sum(rate(requests_total{window}))"}
    group = {"name": "g", "interval": f"{interval_s}s", "rules": [{"record": n, "expr": e} for n, e in rules.items()]}
    groups = [{"targets": [f"127.0.0.1:{port}"], "labels": {"instance": f"node-{n}"}} for n in range(targets)]
    job = {"job_name": "shop", "scrape_interval": f"{interval_s}s", "static_configs": groups}
    with tempfile.NamedTemporaryFile("w", suffix=".yml") as rule_file:
        json.dump({"groups": [group]}, rule_file)
        rule_file.flush()
        with bench.together(scrape_configs=[job], rule_files=[rule_file.name]) as stores:
            (store,) = (one for one in stores if isinstance(one, TidemarkCluster))
            scrapers = add_scrapers(store)
            time.sleep(WARM_UP_SCRAPES * interval_s)
            start = time.time()
            disturb(bench, store, scrapers, outage_s)
            end = time.time()
            wait_until(lambda: samples_of(store, "all:rate", end, time.time() + 1))
            missing, count = missing_scrapes(store, start, end, interval_s)
            bench.record(store, "most scrapes that a series lacks", missing)
            bench.expect(store, "at most one scrape is missing", missing <= 1, True)
            bench.expect(store, "series", count, targets * series)
            check_rules(bench, store, rules, start, end, interval_s)
            for prometheus in (one for one in stores if one is not store):
                compare(bench, store, prometheus, compared, start, end, interval_s)

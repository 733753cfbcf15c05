"""The CPU time and memory of scraping and storing. All stores scrape the same targets at the same time.

A target has the first series of a real node exporter, repeated with a further label if they are too few. A third of the
values change in each scrape. `hanging` further targets accept a request and never respond."""
import asyncio
import contextlib
import gzip
import random
import re
import resource
import threading
import time

from harness.bench import Choice, Size
from harness.stores import Process, Prometheus, Tidemark, VictoriaMetrics
from tidemark import free_port

STORES, SUPPORTS = "tidemark,prometheus,victoriametrics", (Tidemark, Prometheus, VictoriaMetrics)
WARM_UP_SCRAPES = 4


def node_exporter_lines(series):
    with contextlib.closing(Process(["prometheus-node-exporter", "--web.listen-address={address}"])) as exporter:
        exporter.launch().wait_for("/")
        lines = exporter.get("/metrics").body.decode().splitlines()
    copies = -(-series // sum(not line.startswith("#") for line in lines))
    for line in lines:
        if line.startswith("#") and series > 0:
            yield line
        for copy in range(0 if line.startswith("#") else min(copies, series)):
            series -= 1
            yield re.sub(r"(\{(.*)\})? (?=\S+$)", r'{unit_id="%d",\2} ' % copy, line, count=1).replace(",}", "}")


def responses(series, count, compress):
    lines, rng = list(node_exporter_lines(series)), random.Random(1)
    changing = [i for i, line in enumerate(lines) if not line.startswith("#")][::3]
    for _ in range(count):
        for i in changing:
            name, _, value = lines[i].rpartition(" ")
            lines[i] = "%s %r" % (name, round(float(value) + rng.randrange(1000), 2))
        body = ("\n".join(lines) + "\n").encode()
        body, header = (gzip.compress(body, 6), b"Content-Encoding: gzip\r\n") if compress else (body, b"")
        yield b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\n%sContent-Length: %d\r\n\r\n%s" % (
            header,
            len(body),
            body,
        )


def serve(hosts, port, bodies, interval_s, arrivals):
    """Appends the time of each request to arrivals[agent, host]."""

    class Target(asyncio.Protocol):
        def connection_made(self, transport):
            self.transport = transport

        def data_received(self, request):
            if request.startswith(b"GET /metrics"):
                agent = re.search(rb"User-Agent: (.)", request)[1].decode().lower()
                arrivals.setdefault((agent, self.transport.get_extra_info("sockname")), []).append(time.time())
                self.transport.write(bodies[int((time.time() - start) / interval_s) % len(bodies)])

    start, loop = time.time(), asyncio.new_event_loop()
    loop.run_until_complete(loop.create_server(Target, hosts, port))
    threading.Thread(target=loop.run_forever, daemon=True).start()


def run(
    bench,
    targets=Size(1000, 2),
    series=Size(1000, 10),
    scrapes=Size(12, 1),
    interval_s=Size(15, 2),
    hanging=0,
    encoding=Choice(["gzip", "identity"]),
):
    resource.setrlimit(resource.RLIMIT_NOFILE, 2 * resource.getrlimit(resource.RLIMIT_NOFILE)[1:])
    hosts, port, arrivals = ["127.1.%d.%d" % divmod(n, 256) for n in range(targets + hanging)], free_port(), {}
    serve(hosts, port, list(responses(series, scrapes + 2 * WARM_UP_SCRAPES, encoding == "gzip")), interval_s, arrivals)
    jobs = [
        {
            "job_name": name,
            "metrics_path": path,
            "scrape_interval": f"{interval_s}s",
            "static_configs": [{"targets": [f"{host}:{port}" for host in part]}],
        }
        for name, path, part in (("node", "/metrics", hosts[:targets]), ("hanging", "/hangs", hosts[targets:]))
    ]
    with bench.together(scrape_configs=jobs) as stores:
        time.sleep(WARM_UP_SCRAPES * interval_s)
        start, before = time.time(), [store.probe.cpu_s() for store in stores]
        time.sleep(scrapes * interval_s)
        end = time.time()
        for store, cpu_s in zip(stores, before):
            own = [times for (agent, _), times in list(arrivals.items()) if agent == type(store).__name__[0].lower()]
            gaps = [b - a for times in own for a, b in zip(times, times[1:]) if start <= b < end]
            bench.record(
                store, "CPU s for a million samples", (store.probe.cpu_s() - cpu_s) / (targets * series * scrapes) * 1e6
            )
            bench.record(store, "peak memory, MiB", store.probe.peak_rss_bytes() / 2**20)
            bench.record(store, "requests", len(gaps))
            bench.record(store, "longest delay of a request, s", max(gaps, default=interval_s) - interval_s)
        for store in stores:
            query = 'sum(max_over_time(scrape_samples_scraped{job="node"}[1h]))'
            bench.expect(store, query, int(store.nodes[-1].query(query, end)[0]["value"][1]), targets * series)

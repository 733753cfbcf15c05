"""The samples that several scenarios write."""
import concurrent.futures
import json
import time

from harness import DAY_S, PROGRAM, output_of
from harness.client import WRITE_PATH, Client
from steps import Body

# Metrics of the fleet. An instance has 24 buckets with the same timestamps, and one series of the gauge.
REQUESTS, BUCKETS, GAUGE = "http_requests_total", "http_request_duration_seconds_bucket", "service_saturation_percent"
# These have random digits. They take the most space of all, so they fill a disk soonest.
SUMS = "http_request_duration_seconds_sum"
RATE_BY_SERVICE = f"sum by (service) (rate({REQUESTS}[5m]))"
P99_BY_SERVICE = f"histogram_quantile(0.99, sum by (service, le) (rate({BUCKETS}[5m])))"
P99 = f"histogram_quantile(0.99, sum by (le) (rate({BUCKETS}[5m])))"
DASHBOARD = {
    "rate by service": RATE_BY_SERVICE,
    "error ratio": f'sum(rate({REQUESTS}{{code=~"5.."}}[5m])) / sum(rate({REQUESTS}[5m]))',
    "p99 by service": P99_BY_SERVICE,
}


class Fleet:
    """The scrapes of `tidemark bench load` before end_s, by default before now. `flags` are further options of that
    command, such as at_once=30. All stores get the same samples."""

    def __init__(self, series, scrapes, interval_s=15, end_s=None, **flags):
        self.series, self.scrapes, self.interval_s, self.flags = series, scrapes, interval_s, flags
        self.end_s = end_s or int(time.time()) // interval_s * interval_s
        self.start_s, self.samples = self.end_s - scrapes * interval_s, series * scrapes

    @classmethod
    def of_days(cls, series, days, end_s, **flags):
        """Returns a fleet with a sample a minute."""
        return cls(series, days * DAY_S // 60, 60, end_s, **flags)

    def command(self, store, **flags):
        times = {"interval": f"{round(self.interval_s * 1000)}ms", "start_ms": round(self.start_s * 1000)}
        flags = {"series": self.series, "scrapes": self.scrapes, **times, **self.flags, **flags}
        words = [word for name, value in flags.items() if value for word in ("--" + name.replace("_", "-"), str(value))]
        return [PROGRAM, "bench", "load", "--retry", "--url", store.write_url + WRITE_PATH, *words]

    def write(self, store, may_reject=False, **flags):
        """Writes all scrapes, or `scrapes` of them after the first `before`. Returns the report of the command."""
        output = output_of(*self.command(store, **flags), statuses=(0, 1) if may_reject else (0,))
        return json.loads(output.splitlines()[-1])

    def stored(self, store):
        """Counts the samples that a store returns for this time. Queries each metric separately, because series of
        several metrics are equal without their names."""
        if self.flags.get("metrics"):
            names = self.flags["metrics"].split(",")
        else:
            names = store.reader.data("/api/v1/label/__name__/values", start=self.start_s, end=self.end_s)
        span_s = self.end_s - self.start_s + 1  # A range excludes its left border.
        return sum(store.reader.number(f"sum(count_over_time({name}[{span_s}s]))", self.end_s) for name in names)

    def verify(self, bench, store):
        bench.expect(store, "stored samples", self.stored(store), self.samples)


def write_with_rollouts(store, series, scrapes, interval_s, end_s):
    """Writes the scrapes before end_s, and waits for the background work. A tenth of the series is replaced every ten
    minutes, and the others have the seed 1."""
    rollout_scrapes = 600 // interval_s
    for before in range(0, scrapes, rollout_scrapes):
        for count, seed in (series - series // 10, 1), (series // 10, 2 + before):
            fleet = Fleet(count, scrapes, interval_s, end_s, seed=seed)
            fleet.write(store, before=before, scrapes=min(rollout_scrapes, scrapes - before))
    store.nodes[0].await_idle()


class Targets:
    """Small targets that each send their own requests, as tenants of their own or as one tenant."""

    def __init__(self, count, start_s, interval_s=15, series=50, own_tenants=True):
        self.start_s, self.interval_s, self.series = start_s, interval_s, series
        self.bodies = [Body(n, series, lambda scrape: (start_s + scrape * interval_s) * 1000) for n in range(count)]
        self.tenants = [f"tenant-{n if own_tenants else 0:04}" for n in range(count)]

    def write(self, store, scrapes, connections=1):
        """Writes the scrapes with these numbers."""

        def send(first):
            client = Client(store.writer.port)
            for scrape in scrapes:
                for n in range(first, len(self.bodies), connections):
                    client.tenant = self.tenants[n]
                    client.write([self.bodies[n].step(scrape)])

        with concurrent.futures.ThreadPoolExecutor(connections) as pool:
            list(pool.map(send, range(connections)))

    def verify(self, bench, store, scrapes):
        """Checks that the last tenant has the samples of so many scrapes."""
        tenant, span_s = self.tenants[-1], scrapes * self.interval_s
        query = f"sum(count_over_time(x[{span_s + 1}s]))"
        found = Client(store.reader.port, tenant).number(query, self.start_s + span_s)
        bench.expect(store, "samples of " + tenant, found, self.tenants.count(tenant) * self.series * scrapes)

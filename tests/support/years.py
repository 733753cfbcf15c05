"""A simulated fleet with a long history, the queries of a dashboard over it, and their calculated answers. Used by
bench/scenarios and tests/api/test_years.py. Uses only the standard library.

Every pod has the same 100 series. Values are taken from a few tables of random numbers, at an offset that depends on
the pod. So requests are built at tens of nanoseconds for each sample, and the answers can be calculated without a
database."""
import array
import collections
import functools
import http.client
import itertools
import math
import random
import time

from tidemark import V1, field_bytes, snappy, v1_labels, varint

MINUTE_MS, HOUR_MS, DAY_MS, WEEK_MS = 60000, 3600000, 86400000, 7 * 86400000
BOUNDS = ("0.005", "0.01", "0.025", "0.05", "0.1", "0.25", "0.5", "1", "2.5", "+Inf")
REQUESTS, DURATION, CPU, MEMORY = (
    "http_requests_total",
    "http_request_duration_seconds_bucket",
    "cpu_seconds_total",
    "memory_bytes",
)
SERIES_PER_POD = 100
# Pods have this many different scrape offsets and sequences of values.
VARIANTS = 1009
REQUEST_SAMPLES = 100000
# An encoded sample: a header of 3 bytes, the value, a tag, and a timestamp of 6 bytes.
SAMPLE_BYTES = 18
# Relative. The calculation adds in another order than the server.
TOLERANCE = 1e-9

# One of the series of every pod: its labels, and the table and offset of its values.
Metric = collections.namedtuple("Metric", "name labels table offset")
# A pod's samples are at first_ms + i * interval_ms, for i < count.
Pod = collections.namedtuple("Pod", "service name number variant first_ms count")
# expected() calculates the answer in the form of answer_of().
Query = collections.namedtuple("Query", "name path parameters expected")


def value_tables(length):
    rng = random.Random(1)

    def counter(most):
        return list(itertools.accumulate(rng.randrange(most) for _ in range(length)))

    tables = {
        "200": counter(3000),
        "404": counter(40),
        "500": counter(8),
        "counter": counter(200),
        "constant": [1] * length,
        "cpu": [n / 100 for n in counter(500)],
        "memory": [4096 * rng.randrange(50000, 51000) for _ in range(length)],
        "gauge": [rng.randrange(20) for _ in range(length)],
    }
    below = [0] * length
    for bound, most in zip(BOUNDS, (100, 300, 900, 900, 400, 200, 60, 20, 6, 2)):
        tables[bound] = below = [a + b for a, b in zip(below, counter(most))]
    return {name: array.array("d", values) for name, values in tables.items()}


def pod_metrics():
    metrics = [Metric(REQUESTS, {"code": code}, code, 0) for code in ("200", "404", "500")]
    metrics += [Metric(DURATION, {"le": bound}, bound, 0) for bound in BOUNDS]
    metrics += [Metric(CPU, {}, "cpu", 0), Metric(MEMORY, {}, "memory", 0)]
    return metrics + [
        Metric("metric_%02d" % n, {}, ("counter", "gauge", "constant")[n % 3], 7 * n)
        for n in range(SERIES_PER_POD - len(metrics))
    ]


class Fleet:
    """`services` with `pods` each, scraped every `interval_ms` for `span_ms` before `end_ms`. All pods are replaced
    after `lifetime_ms`. Graphs have steps of `step_ms` and windows of `window_ms`."""

    def __init__(self, services, pods, interval_ms, span_ms, step_ms, window_ms, lifetime_ms=None, end_ms=None):
        self.services, self.pods_per_service, self.interval_ms, self.span_ms = services, pods, interval_ms, span_ms
        self.step_ms, self.window_ms, self.lifetime_ms = step_ms, window_ms, lifetime_ms or span_ms
        # A multiple of the step, because VictoriaMetrics aligns the steps of graphs.
        self.end_ms = end_ms or (int(time.time() * 1000) - 4 * HOUR_MS) // step_ms * step_ms
        self.start_ms = self.end_ms - span_ms
        self.metrics = pod_metrics()
        self.tables = value_tables(self.lifetime_ms // interval_ms + 13 * VARIANTS + 7 * SERIES_PER_POD)
        self.series = span_ms // self.lifetime_ms * services * pods * SERIES_PER_POD
        self.samples = self.series * (self.lifetime_ms // interval_ms)

    def generations(self):
        """Yields the lists of the pods that live at the same time."""
        numbers = itertools.count()
        for begin_ms in range(self.start_ms, self.end_ms, self.lifetime_ms):
            pods = []
            for service, _ in itertools.product(range(self.services), range(self.pods_per_service)):
                number = next(numbers)
                variant = number % VARIANTS
                pods.append(
                    Pod(
                        service,
                        "service-%d-%010x" % (service, number * 0x9E3779B97F % (1 << 40)),
                        number,
                        variant,
                        begin_ms + 1 + 137 * variant % 15000,
                        self.lifetime_ms // self.interval_ms,
                    )
                )
            yield pods

    def pods(self, service=None):
        return [pod for pods in self.generations() for pod in pods if service in (None, pod.service)]

    @staticmethod
    def pod_labels(pod):
        return {
            "cluster": "eu-1",
            "instance": "10.%d.%d.%d:8080" % (pod.number >> 16, pod.number >> 8 & 255, pod.number & 255),
            "job": "pods",
            "namespace": "team-%d" % (pod.service % 10),
            "pod": pod.name,
            "service": "service-%d" % pod.service,
        }

    def labels(self, pod, metric):
        return {"__name__": metric.name, **metric.labels, **self.pod_labels(pod)}

    def values(self, variant, metric, first, count):
        begin = 13 * variant + metric.offset + first
        return self.tables[metric.table][begin : begin + count]

    # ---- Writing ----

    @functools.lru_cache(maxsize=VARIANTS)
    def encoded_times(self, first_ms, count):
        return b"".join(
            b"\x12\x10\x09" + bytes(8) + b"\x10" + varint(first_ms + i * self.interval_ms) for i in range(count)
        )

    @functools.lru_cache(maxsize=VARIANTS)
    def encoded_values(self, variant, first, count):
        return b"".join(self.values(variant, metric, first, count).tobytes() for metric in self.metrics)

    def encode(self, pod, first, count, names):
        """Returns `count` samples of all series of a pod, as part of a remote_write request."""
        samples = bytearray(self.encoded_times(pod.first_ms + first * self.interval_ms, count) * len(self.metrics))
        values = self.encoded_values(pod.variant, first, count)
        for byte in range(8):
            samples[3 + byte :: SAMPLE_BYTES] = values[byte::8]
        shared, size, out = v1_labels(sorted(self.pod_labels(pod).items())), count * SAMPLE_BYTES, []
        for n, (metric, name) in enumerate(zip(self.metrics, names)):
            labels = v1_labels(sorted(self.labels(pod, metric).items())) if metric.labels else name + shared
            out.append(field_bytes(1, labels + samples[n * size : (n + 1) * size]))
        return b"".join(out)

    def requests(self):
        """Yields the bodies of all requests: pod by pod, and day by day if pods have many samples."""
        names = [v1_labels([("__name__", metric.name)]) for metric in self.metrics]
        for pods in self.generations():
            at_once = pods[0].count if pods[0].count * SERIES_PER_POD <= REQUEST_SAMPLES else DAY_MS // self.interval_ms
            pods_at_once = max(1, min(50, REQUEST_SAMPLES // (at_once * SERIES_PER_POD)))
            for first, begin in itertools.product(range(0, pods[0].count, at_once), range(0, len(pods), pods_at_once)):
                yield snappy(
                    b"".join(
                        self.encode(pod, first, min(at_once, pod.count - first), names)
                        for pod in pods[begin : begin + pods_at_once]
                    )
                )

    def write(self, port):
        """Sends all samples. Retries after 429 and 503, as Prometheus does."""
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=1800)
        for body in self.requests():
            while True:
                connection.request("POST", "/api/v1/write", body, {"Content-Type": V1, "Content-Encoding": "snappy"})
                reply = connection.getresponse()
                text = reply.read()
                if reply.status not in (429, 503):
                    break
                time.sleep(0.2)
            if reply.status >= 300:
                raise RuntimeError("a write was answered with %d: %r" % (reply.status, text[:300]))
        connection.close()

    # ---- Calculating answers ----

    @functools.lru_cache(maxsize=16 * VARIANTS)
    def range_function(self, function, table, offset, variant, first_ms, count, steps, window_ms):
        """Returns [(ms, value)] of a range function for one series, at the steps at which it has a value."""
        values, points = self.values(variant, Metric("", {}, table, offset), 0, count), []
        last_ms = first_ms + (count - 1) * self.interval_ms
        for at_ms in steps[max(0, (first_ms - steps.start) // steps.step) :]:
            if at_ms - window_ms >= last_ms:
                break
            begin = max(0, (at_ms - window_ms - first_ms) // self.interval_ms + 1)
            end = min(count, (at_ms - first_ms) // self.interval_ms + 1)
            if function in ("increase", "rate") and end - begin >= 2:
                growth = self.increase(
                    values[begin],
                    values[end - 1],
                    first_ms + begin * self.interval_ms - (at_ms - window_ms),
                    (end - 1 - begin) * self.interval_ms,
                    window_ms,
                )
                points.append((at_ms, growth if function == "increase" else growth / (window_ms / 1000)))
            elif function in ("max", "last") and end > begin:
                points.append((at_ms, max(values[begin:end]) if function == "max" else values[end - 1]))
        return points

    def increase(self, first, last, before_ms, sampled_ms, window_ms):
        """Extrapolates the growth of a counter to the borders of its window, by Prometheus' rules."""
        before_ms, after_ms = (
            gap if gap < 1.1 * self.interval_ms else self.interval_ms / 2
            for gap in (before_ms, window_ms - before_ms - sampled_ms)
        )
        if last > first:
            before_ms = min(before_ms, sampled_ms * first / (last - first))
        return (last - first) * (before_ms + sampled_ms + after_ms) / sampled_ms

    def aggregate(self, function, pods, matchers, by, steps, window_ms, combine=float.__add__):
        """Returns {labels: {ms: value}} of an aggregation over a range function. by=None keeps all labels."""
        groups = collections.defaultdict(dict)
        for metric in self.metrics:
            if not matchers.items() <= {"__name__": metric.name, **metric.labels}.items():
                continue
            for pod in pods:
                group = groups[
                    frozenset(pair for pair in self.labels(pod, metric).items() if by is None or pair[0] in by)
                ]
                for at_ms, value in self.range_function(
                    function, metric.table, metric.offset, pod.variant, pod.first_ms, pod.count, steps, window_ms
                ):
                    group[at_ms] = combine(group[at_ms], value) if at_ms in group else value
        return dict(groups)

    def p99_by_service(self, steps):
        buckets = self.aggregate("rate", self.pods(), {"__name__": DURATION}, ("service", "le"), steps, self.window_ms)
        answer = {}
        for service in range(self.services):
            pair = ("service", "service-%d" % service)
            rates = [buckets[frozenset([pair, ("le", bound)])] for bound in BOUNDS]
            answer[frozenset([pair])] = {
                at_ms: bucket_quantile(0.99, [rate[at_ms] for rate in rates]) for at_ms in rates[0]
            }
        return answer

    def error_ratio(self, steps):
        errors, total = (
            self.aggregate("increase", self.pods(), {"__name__": REQUESTS, **code}, (), steps, self.span_ms)[
                frozenset()
            ]
            for code in ({"code": "500"}, {})
        )
        return {frozenset(): {at_ms: errors[at_ms] / total[at_ms] for at_ms in total}}

    def queries(self):
        """Returns the queries of a dashboard over the whole history."""
        steps, end = range(self.start_ms + self.window_ms, self.end_ms + 1, self.step_ms), range(
            self.end_ms, self.end_ms + 1
        )
        window, span = "%ds" % (self.window_ms // 1000), "%ds" % (self.span_ms // 1000)
        own_pods = self.pods(service=self.services * 42 // 100)
        pod = own_pods[len(own_pods) // 2]
        service = '{service="service-%d"}' % pod.service
        cpu = next(metric for metric in self.metrics if metric.name == CPU)

        def graph(name, query, expected):
            return Query(
                name,
                "/api/v1/query_range",
                {
                    "query": query,
                    "start": steps[0] // 1000,
                    "end": steps[-1] // 1000,
                    "step": self.step_ms // 1000,
                    "nocache": 1,
                },
                expected,
            )

        def instant(name, query, expected):
            return Query(name, "/api/v1/query", {"query": query, "time": self.end_ms // 1000, "nocache": 1}, expected)

        def listing(name, path, selector, expected):
            return Query(
                name,
                path,
                {
                    "start": self.start_ms // 1000,
                    "end": self.end_ms // 1000,
                    **({"match[]": selector} if selector else {}),
                },
                expected,
            )

        return [
            graph(
                "one service",
                f"sum(rate({CPU}{service}[{window}]))",
                lambda: self.aggregate("rate", own_pods, {"__name__": CPU}, (), steps, self.window_ms),
            ),
            graph(
                "one pod",
                f'last_over_time({{pod="{pod.name}"}}[{window}])',
                lambda: self.aggregate("last", [pod], {}, None, steps, self.window_ms),
            ),
            graph(
                "one metric",
                f"sum by (service) (rate({CPU}[{window}]))",
                lambda: self.aggregate("rate", self.pods(), {"__name__": CPU}, ("service",), steps, self.window_ms),
            ),
            graph(
                "p99 by service",
                f"histogram_quantile(0.99, sum by (service, le) (rate({DURATION}[{window}])))",
                lambda: self.p99_by_service(steps),
            ),
            instant(
                "SLO ratio",
                f'sum(increase({REQUESTS}{{code="500"}}[{span}])) / sum(increase({REQUESTS}[{span}]))',
                lambda: self.error_ratio(end),
            ),
            instant(
                "max_over_time",
                f"max by (service) (max_over_time({MEMORY}[{span}]))",
                lambda: self.aggregate("max", self.pods(), {"__name__": MEMORY}, ("service",), end, self.span_ms, max),
            ),
            listing(
                "label values",
                "/api/v1/label/service/values",
                None,
                lambda: collections.Counter("service-%d" % n for n in range(self.services)),
            ),
            listing(
                "label values, selector",
                "/api/v1/label/pod/values",
                CPU + service,
                lambda: collections.Counter(each.name for each in own_pods),
            ),
            listing(
                "series",
                "/api/v1/series",
                CPU + service,
                lambda: collections.Counter(frozenset(self.labels(each, cpu).items()) for each in own_pods),
            ),
        ]


def bucket_quantile(quantile, counts):
    rank = quantile * counts[-1]
    n = next(n for n, count in enumerate(counts) if count >= rank)
    if n == len(BOUNDS) - 1:
        return float(BOUNDS[-2])
    lower, below = (float(BOUNDS[n - 1]), counts[n - 1]) if n > 0 else (0, 0)
    return lower + (float(BOUNDS[n]) - lower) * (rank - below) / (counts[n] - below)


def answer_of(data):
    """Converts the data of a response: to {labels: {ms: value}} for a query, and to {item: occurrences} for a list."""
    if isinstance(data, list):
        return collections.Counter(frozenset(item.items()) if isinstance(item, dict) else item for item in data)
    return {
        frozenset(series["metric"].items()): {
            round(at * 1000): float(value) for at, value in series.get("values") or [series["value"]]
        }
        for series in data["result"]
    }


def difference(answer, expected):
    """Describes the first difference between two answers. Returns None if they are equal."""
    if answer.keys() != expected.keys():
        return "%d items instead of %d; in only one: %r" % (
            len(answer),
            len(expected),
            next(iter(answer.keys() ^ expected.keys())),
        )
    for key, points in expected.items():
        if isinstance(points, int):
            if answer[key] != points:
                return "%r occurs %d times" % (key, answer[key])
        elif answer[key].keys() != points.keys():
            return "%r has %d steps instead of %d" % (dict(key), len(answer[key]), len(points))
        else:
            for at_ms, value in points.items():
                if not math.isclose(answer[key][at_ms], value, rel_tol=TOLERANCE):
                    return "%r at %d is %r instead of %r" % (dict(key), at_ms, answer[key][at_ms], value)
    return None


def wide(series=1000000, weeks=56, pods=100, end_ms=None):
    """Many series that live for 13 months, with a sample a week."""
    return Fleet(series // (pods * SERIES_PER_POD), pods, WEEK_MS, weeks * WEEK_MS, WEEK_MS, 4 * WEEK_MS, end_ms=end_ms)


def churn(series=10000, days=30, end_ms=None):
    """`series` active series that are replaced every 2 hours, with a sample every 5 minutes."""
    return Fleet(
        series // SERIES_PER_POD,
        1,
        5 * MINUTE_MS,
        days * DAY_MS,
        HOUR_MS,
        HOUR_MS,
        lifetime_ms=2 * HOUR_MS,
        end_ms=end_ms,
    )


def dense(series=2000, days=30, end_ms=None):
    """Few series with a sample a minute."""
    return Fleet(series // SERIES_PER_POD, 1, MINUTE_MS, days * DAY_MS, HOUR_MS, HOUR_MS, end_ms=end_ms)

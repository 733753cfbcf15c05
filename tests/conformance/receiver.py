"""Generates remote_write requests from valid to malformed, and determines which samples may be stored.

A request has a few series. Each is valid at first, and then errors are added. Every receiver corrects some errors, such
as unsorted labels. Others invalidate an exemplar, a sample, the series, or the whole request."""
import copy
import math

from tidemark import (
    V1,
    V2,
    field_bytes,
    field_double,
    field_varint,
    histogram,
    v1_metadata,
    v1_series,
    v2_request,
    varint,
)

STEP_MS = 15000
DAY_MS = 86400000
MARK = "request"  # Each series has a label with this name and the number of its request.
VALUES = (0.0, -0.0, 1.5, math.inf, -math.inf, math.nan, 5e-324, 1.7e308)


def identity(pairs):
    """Returns the label set of the stored series, or None if it cannot be stored."""
    try:
        pairs = [tuple(text.decode() if isinstance(text, bytes) else text for text in pair) for pair in pairs]
    except UnicodeDecodeError:
        return None
    names = [name for name, _ in pairs]
    kept = {name: value for name, value in pairs if value}
    return (
        None if "" in names or len(set(names)) < len(names) or "__name__" not in kept else tuple(sorted(kept.items()))
    )


class Series:
    def __init__(self, rng, number, at, start_ms):
        self.labels = [
            ("__name__", "m%d" % at),
            ("instance", "host-%d:9100" % rng.randrange(9)),
            ("job", "node"),
            (MARK, str(number)),
        ]
        self.labels += [
            (name, rng.choice(("a", "\u00fc n\u00efc\u00f6de", "x" * 300)))
            for name in ("zone", "zz")
            if rng.random() < 0.5
        ]
        self.samples = [(start_ms + STEP_MS * k, rng.choice(VALUES)) for k in range(rng.randrange(1, 5))]
        self.end_ms = self.samples[-1][0]
        self.histograms = []  # (ms, record)
        self.bad_histograms = []  # Records.
        self.exemplars = []
        self.second_values = []  # Samples with the same timestamp as another one.

    def stored(self):
        """Yields (label set, ms) of all samples that can be stored."""
        labels = identity(self.labels)
        return set() if labels is None else {(labels, ms) for ms, _ in self.samples + self.histograms}

    def lost(self):
        """Returns how many samples cannot be stored."""
        bad = self.second_values + self.bad_histograms
        return len(bad + self.samples + self.histograms) if identity(self.labels) is None else len(bad)


# ---- Flaws that cost no sample ----


def shuffled_labels(rng, series):
    rng.shuffle(series.labels)


def label_without_value(rng, series):
    series.labels.insert(rng.randrange(len(series.labels) + 1), ("empty_%d" % rng.randrange(99), ""))


def samples_in_disorder(rng, series):
    rng.shuffle(series.samples)


def sample_twice(rng, series):
    series.samples += series.samples[-1:]


def native_histograms(rng, series):
    whole = rng.random() < 0.7
    series.histograms = [
        (
            ms,
            histogram(
                ms, 6 + k, 2.5, rng.choice((-4, 0, 3, 8)), (1 + k, 0.001), [(-2, [1, 2]), (3, [2])], integers=whole
            ),
        )
        for k, (ms, _) in enumerate(sorted(set(series.samples)))
    ]
    series.samples = []


def old_sample(rng, series):
    """Prometheus rejects the whole request because of such a sample."""
    series.samples[:0] = [(ms - 2 * DAY_MS, value) for ms, value in series.samples[:1]]


def no_samples(rng, series):
    series.samples, series.histograms, series.bad_histograms, series.second_values = [], [], [], []


def exemplar(rng, series, labels=None):
    series.exemplars.append(
        (labels or [("trace_id", "%032x" % rng.getrandbits(128))], 1.0, series.end_ms + len(series.exemplars))
    )


def exemplar_too_long(rng, series):
    exemplar(rng, series, [("trace_id", "t" * rng.choice((121, 500, 9000)))])


def exemplar_with_a_label_twice(rng, series):
    exemplar(rng, series, [("a", "1"), ("b", "2"), ("a", "3")])


def exemplar_without_labels(rng, series):
    exemplar(rng, series, [("trace_id", "")])


HARMLESS = (
    shuffled_labels,
    label_without_value,
    samples_in_disorder,
    sample_twice,
    native_histograms,
    old_sample,
    no_samples,
    exemplar,
    exemplar_too_long,
    exemplar_with_a_label_twice,
    exemplar_without_labels,
)


# ---- Flaws that cost samples ----


def label_twice(rng, series):
    name, value = rng.choice(series.labels)
    series.labels.insert(rng.randrange(len(series.labels) + 1), (name, rng.choice((value, "other", ""))))


def no_metric_name(rng, series):
    series.labels = [(n, v) for n, v in series.labels if n != "__name__"] + [("__name__", "")] * rng.randrange(2)


def label_without_name(rng, series):
    series.labels.insert(0, ("", "v"))


def bytes_that_are_no_text(rng, series):
    series.labels.append(rng.choice((("zzz", b"\xff\xfe"), (b"zz\xc0\x80", "v"))))


def two_values_at_a_time(rng, series):
    if series.samples:
        series.second_values.append((series.samples[0][0], 77.0))


def histogram_with_too_much_in_its_buckets(rng, series):
    series.bad_histograms.append(histogram(series.end_ms + STEP_MS, 1, 2.5, 0, positive=[(0, [5, 5])]))


COSTLY = (
    label_twice,
    no_metric_name,
    label_without_name,
    bytes_that_are_no_text,
    two_values_at_a_time,
    histogram_with_too_much_in_its_buckets,
)


# ---- Requests ----

UNKNOWN_GROUP = varint(97 << 3 | 3) + field_varint(1, 5) + varint(97 << 3 | 4)


class Request:
    """If `malformed` is set, no receiver stores anything."""

    def __init__(self, version, body, series=(), flaws=(), malformed=False):
        self.version, self.body, self.series, self.flaws, self.malformed = version, body, series, flaws, malformed
        self.content_type = V2 if version == 2 else V1
        self.stored = set().union(*(s.stored() for s in series))
        self.lost = sum(s.lost() for s in series)
        self.ambiguous = {(identity(s.labels), ms) for s in series for ms, _ in s.second_values}


def encode(version, series):
    records = [[record for _, record in s.histograms] + s.bad_histograms for s in series]
    if version == 1:
        return b"".join(
            v1_series(s.labels, s.samples + s.second_values, s.exemplars, r) for s, r in zip(series, records)
        )
    return v2_request([(s.labels, s.samples + s.second_values, s.exemplars, None, *r) for s, r in zip(series, records)])


def beside(rng, version):
    """Adds records that belong to no series and are ignored, such as unknown fields and invalid metadata."""
    return b"".join(
        rng.sample(
            [field_varint(99, 7), field_bytes(98, "later"), UNKNOWN_GROUP]
            + [v1_metadata("m", 77, "Help."), v1_metadata("", 1, "No name."), v1_metadata("m", 1, b"\xff")]
            * (version == 1),
            2,
        )
    )


def in_halves(rng, series):
    """Splits a series into two with labels in a different order."""
    other = copy.copy(series)
    other.labels = rng.sample(series.labels, len(series.labels))
    other.samples, series.samples = series.samples[1:], series.samples[:1]
    other.histograms, other.bad_histograms, other.second_values, other.exemplars = [], [], [], []
    return [series, other]


def generate(rng, number, start_ms):
    version = rng.choice((1, 1, 2))
    series = [Series(rng, number, at, start_ms) for at in range(rng.randrange(1, 5))]
    flaws = rng.sample(HARMLESS, rng.choice((0, 1, 1, 2, 3))) + rng.sample(COSTLY, rng.choice((0, 0, 1)))
    for flaw in flaws:
        flaw(rng, rng.choice(series))
    if rng.random() < 0.2:
        series += in_halves(rng, series.pop())
    return Request(
        version, encode(version, series) + beside(rng, version) * rng.randrange(2), series, [f.__name__ for f in flaws]
    )


def malformed(rng, number, start_ms):
    """Truncates or changes a body so that it is no longer a valid message."""
    whole = generate(rng, number, start_ms)
    tag = 5 if whole.version == 2 else 1
    body = rng.choice(
        (
            whole.body + field_varint(tag, 1),
            whole.body + field_bytes(tag, field_double(2, 1.0)),
            whole.body + varint(tag << 3 | 2) + b"\x7f",
            whole.body + b"\x80",
            whole.body + b"\x00",
            whole.body + field_bytes(tag, field_bytes(2, b"\x10\x80")),
        )
    )
    return Request(whole.version, body, flaws=["malformed"], malformed=True)

"""The model: what the store must have. It knows nothing of shards, heads, blocks or processes. All times are in
milliseconds since 1970."""
import collections
import copy
import dataclasses
import itertools

SECOND, MINUTE, HOUR, DAY = 1000, 60000, 3600000, 86400000
BLOCK_RANGE = 14 * DAY

# The clocks of all processes show this time when a sequence begins. So a sample is in the same block range on any day.
# It is in January 2026: with a clock that is ahead of the file system's, new blocks would look unreferenced.
TODAY = 1462 * BLOCK_RANGE + 7 * DAY
START = TODAY + 90 * MINUTE
# Senders that write in order begin here.
LIVE = START - 80 * MINUTE
# Days with late samples: in the open block range, and in a complete one.
RECENT_DAYS = [TODAY - DAY, TODAY - 3 * DAY, TODAY - 15 * DAY]
# Days that are beyond RETENTION. Two of them have the border of a block range between them.
OLD_DAYS = [TODAY - 50 * DAY, TODAY - 63 * DAY, TODAY - 64 * DAY]
RETENTION = "35d"
OLD = TODAY - 35 * DAY
# The retention by selector. It ends between two of RECENT_DAYS.
SELECTED_ID, SELECTED_RETENTION = "b", "10d"
SELECTED_OLD = TODAY - 10 * DAY
# This tenant may get a `retention_size` that no block fits into.
SIZED_TENANT = "two"

SERIES_LIMIT = 5
RULE_INTERVAL = 500

# A series has one label besides its name, `id`.
Series = collections.namedtuple("Series", "tenant name id")
# The metrics that get late samples. The model has the count of a native histogram as its value, and buckets_of() gives
# the rest.
GAUGE, HISTOGRAM = "load_value", "latency"
# The alerting rule is active while the last sample of this series is 1.
ALERT_INPUT = Series("rules", "alarm", "a")
# The replicas of an HA pair scrape almost at the same time. So each scrape that one of them delivers must give exactly
# one sample. Whose that is depends on the flushes, so the model has that of `a` for either.
PAIR, PAIR_OFFSETS = Series("one", "pair", "a"), {"a": 1000, "b": 1300}
Alert = collections.namedtuple("Alert", "active_at is_firing")
# A log line. Lines are numbered as they are sent, so sorted lines are in the order in which a query must return them.
# The lines of a repeated event differ only in `repetition`.
Line = collections.namedtuple("Line", "tenant id ms number repetition", defaults=[0])


def text_of(line):
    return "%s line %d" % ("odd" if line.number % 2 else "even", line.number)


# Spans have a tenant of their own, which also gets their span metrics.
SPAN_TENANT = "spans"
# Their trace ids are from 1 to this number, so most traces get spans in several steps, and on several days.
TRACES = 6


class Mismatch(AssertionError):
    """The system differs from the model. Two mismatches with the same `promise` count as the same failure."""

    def __init__(self, promise, details):
        super().__init__("%s: %s" % (promise, details))
        self.promise = promise


@dataclasses.dataclass
class Data:
    """What a backup holds."""

    samples: dict = dataclasses.field(default_factory=dict)  # {series: {time: value}}
    # The (series, hour) of which only downsampled data may be left.
    downsampled: set = dataclasses.field(default_factory=set)
    exemplars: set = dataclasses.field(default_factory=set)  # (time, trace id)
    metadata: dict = dataclasses.field(default_factory=dict)  # {metric: help}
    # {time: value} of the recording rule, as far as queries have shown them
    results: dict = dataclasses.field(default_factory=dict)
    lines: set = dataclasses.field(default_factory=set)  # The retention of samples does not apply to them.
    spans: dict = dataclasses.field(default_factory=dict)  # {(trace id, span id): traces.Span}
    alert: Alert = None  # As the API has shown it last.

    def add(self, series, samples):
        self.samples.setdefault(series, {}).update(samples)

    def delete(self, series, start, end):
        self.samples[series] = {
            ms: value for ms, value in self.samples.get(series, {}).items() if not start <= ms <= end
        }
        self.downsampled = {
            (other, hour)
            for other, hour in self.downsampled
            if other != series or not start // HOUR <= hour < end // HOUR
        }

    def is_downsampled(self, series, ms):
        return (series, ms // HOUR) in self.downsampled

    def hides(self, series, ms):
        """Returns true if a new sample might not be visible: downsampled data stands in for all samples of its series
        and hour."""
        return self.is_downsampled(series, ms) and ms not in self.samples[series]

    def hides_some(self, other):
        return any(self.hides(series, ms) for series, samples in other.samples.items() for ms in samples)

    def copy(self):
        return copy.deepcopy(self)

    def merge(self, other):
        for series, samples in other.samples.items():
            self.add(series, samples)
        self.downsampled |= other.downsampled
        self.exemplars |= other.exemplars
        self.lines |= other.lines
        self.spans.update(other.spans)
        self.metadata.update(other.metadata)
        self.results.update(other.results)


@dataclasses.dataclass
class Streams:
    """How far the HA pair and the sender of deltas have got."""

    pair_scrapes: int = 0  # The number of the next scrape of the HA pair.
    delta_points: int = 0  # The number of the next data point with delta temporality.
    delta_request: list = dataclasses.field(default_factory=list)  # The points of the last request.


@dataclasses.dataclass
class Senders:
    """What the store remembers of other senders. A backup does not hold it, so a new store gets new series, with
    another `id`."""

    id: str
    active: set = dataclasses.field(default_factory=set)  # The series that count for the limit.
    spans: list = dataclasses.field(default_factory=list)  # Those that the span metrics count.


@dataclasses.dataclass
class Expression:
    """A version of the recording rule. All its results have the value `factor`."""

    factor: int
    since: int
    until: float = float("inf")


DEFAULT_SETTINGS = {
    "retention": "0s",
    "downsample": False,
    "keep_downsampled": False,
    "selector": False,
    "size_limit": False,
    "tiering": None,
}


class Model:
    def __init__(self):
        self.data = Data()
        self.backup = None
        self.senders = Senders("0")
        self.streams = Streams()
        self.backup_streams = None
        self.settings = dict(DEFAULT_SETTINGS)
        self.had_selector = False
        self.live_samples = 0
        self.last_write = None
        self.sent_lines = 0
        self.sent_spans = 0
        self.expressions = []
        self.renames = 0
        # After a restore, evaluations from this time on may be due although later ones have results.
        self.gap_since = float("inf")
        self.backup_renames = 0
        self.backup_gap_since = float("inf")  # A backup that follows a restore may have such a gap.
        self.overlaps = []  # The (start, end) of times in which a renamed group may have run under both names.
        # The (start, end) of times in which a new store evaluated the group without its restored state.
        self.before_restores = []
        self.backfilled = set()  # The (time, value) of results that were filled in on request.

    def next_live_time(self):
        self.live_samples += 1
        return LIVE + self.live_samples * SECOND

    def may_refuse(self, ms):
        return self.settings["retention"] != "0s" and ms < OLD

    def may_delete(self, series, ms):
        """Returns true if a new sample might be accepted and then deleted, because a shard without older data applies a
        setting at once."""
        return (self.had_selector and series.id == SELECTED_ID and ms < SELECTED_OLD) or (
            self.settings["size_limit"] and series.tenant == SIZED_TENANT
        )

    def is_alerting(self):
        samples = self.data.samples.get(ALERT_INPUT)
        return bool(self.expressions and samples and samples[max(samples)] == 1)

    def expire(self):
        """A shorter retention deletes nothing during its grace period. Only samples that are downsampled may go at
        once."""
        by_age = self.settings["retention"] != "0s" and self.settings["keep_downsampled"]
        for series, samples in self.data.samples.items():
            by_size = self.settings["size_limit"] and series.tenant == SIZED_TENANT
            self.data.downsampled |= {
                (series, ms // HOUR) for ms in samples if (by_age and ms < OLD) or (by_size and ms < SELECTED_OLD)
            }


def value_at(series, ms):
    """Returns the value of a gauge. It depends only on series and time, so that no two writes conflict. Sums of such
    values are exact."""
    return float((ms // SECOND * 7 + ord(series.id[0])) % 101)


def buckets_of(count):
    """Returns the counts of a native histogram's buckets in schema 0, from (1, 2] on. The bucket layout changes every
    few samples, which is a counter reset although the count grows."""
    return [0] * (int(count) // 30) + [int(count) // 2, int(count) - int(count) // 2]


def increase_of(counts):
    """Returns how many observations consecutive histograms have added to the first of them."""
    total = 0
    for before, count in zip(counts, counts[1:]):
        buckets = itertools.zip_longest(buckets_of(before), buckets_of(count), fillvalue=0)
        total += count if any(new < old for old, new in buckets) else count - before
    return total

"""Writers that record what was acknowledged, and a check that all of it is stored once.

A writer has its own series and sends one sample of each in every request, which is a step. Like Prometheus, it repeats
a step without a response, or with 429 or 5xx, until it is acknowledged. At the end, every step before the last is
therefore acknowledged and must be stored."""
import http.client
import random
import struct
import threading
import time

from tidemark import field_bytes, field_double, field_varint, v1_labels, varint
from waiting import TIMEOUT_S

START_MS = 1_700_000_000_000
STEP_MS = 10
SERIES_AT_ONCE = 100  # In a query that checks them.
HEADERS = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}


def time_ms(step):
    return START_MS + step * STEP_MS


def value(number, step):
    return number * 1_000_000 + step


class Body:
    """The request for any step. It is created once, and then only times and values are replaced."""

    def __init__(self, writer, series, times=time_ms):
        """`times` is a function that returns a different time for each step."""
        raw, self.places, self.times = bytearray(), [], times
        self.first = writer * series
        for number in range(self.first, self.first + series):
            labels = v1_labels(
                [
                    ("__name__", "x"),
                    ("instance", str(number % 97)),
                    ("job", "j%d" % (number % 7)),
                    ("s", "%06d" % number),
                    ("w", str(writer)),
                ]
            )
            sample = field_bytes(2, field_double(1, 0.0) + field_varint(2, times(1)))
            raw += field_bytes(1, labels + sample)
            # The value's 8 bytes, a tag, and the time as a varint, which has 6 bytes for all times used here.
            self.places.append(len(raw) - 6 - 1 - 8)
        self.raw = raw

    def step(self, step):
        stamp = varint(self.times(step))
        assert len(stamp) == 6
        base = float(step)
        pack, raw, number = struct.Struct("<dc6s").pack_into, self.raw, self.first
        for place in self.places:
            pack(raw, place, number * 1e6 + base, b"\x10", stamp)
            number += 1
        out = bytearray(varint(len(raw)))
        for at in range(0, len(raw), 65536):
            piece = raw[at : at + 65536]
            out += b"\xf4" + struct.pack("<H", len(piece) - 1) + piece
        return bytes(out)


class Writer(threading.Thread):
    path, headers = "/api/v1/write", HEADERS

    def __init__(self, nodes, number, series=1000, steps_per_second=12.5, tenant=None, seed=1, times=time_ms):
        """`nodes` is a function that returns the distributors."""
        super().__init__(daemon=True)
        self.nodes, self.number, self.series, self.pace = nodes, number, series, 1 / steps_per_second
        self.tenant, self.rng = tenant, random.Random(seed * 1000 + number)
        self.body = Body(number, series, times)
        self.acknowledged = 0  # Steps 1 to this number are acknowledged.
        self.stopping = False
        # For each step: the time from the first attempt to the acknowledgement, and the time of the acknowledgement.
        self.seconds = []
        self.refused = {}  # Rejected attempts by status or kind of error.
        self.fatal = None
        self.connection, self.connected = None, None

    def send(self, body):
        node = self.connected
        if node is None:
            node = self.connected = self.rng.choice(self.nodes())
            self.connection = node.connect(timeout=15)
        try:
            headers = dict(self.headers, **({"X-Scope-OrgID": self.tenant} if self.tenant else {}))
            self.connection.request("POST", self.path, body=body, headers=headers)
            reply = self.connection.getresponse()
            return reply.status, reply.read()
        except (OSError, http.client.HTTPException) as err:
            self.disconnect()
            return type(err).__name__, str(err).encode()

    def disconnect(self):
        if self.connection is not None:
            self.connection.close()
        self.connection = self.connected = None

    def run(self):
        due = time.monotonic()
        while not self.stopping:
            body, started = self.body.step(self.acknowledged + 1), time.monotonic()
            while not self.stopping:
                status, text = self.send(body)
                if status in (200, 204):
                    self.acknowledged += 1
                    now = time.monotonic()
                    self.seconds.append((now - started, now))
                    break
                if isinstance(status, int) and status != 429 and status < 500:
                    self.fatal = (status, text)
                    return
                self.refused[status] = self.refused.get(status, 0) + 1
                self.disconnect()  # Try another distributor.
                time.sleep(0.02)
            due = max(due + self.pace, time.monotonic() - 1)
            time.sleep(max(0, due - time.monotonic()))
        self.disconnect()


class Load:
    """Several writers. Usage: `with Load(cluster) as load: …`, then load.check(querier)."""

    def __init__(
        self,
        cluster,
        writers=4,
        series=1000,
        samples_per_second=50_000,
        tenant=None,
        seed=1,
        nodes=None,
        times=(time_ms,),
    ):
        """The writers use the functions in `times` in turn."""
        self.cluster = cluster
        self.tenant = tenant
        nodes = nodes or (lambda: cluster.distributors)
        self.writers = [
            Writer(nodes, n, series, samples_per_second / writers / series, tenant, seed, times[n % len(times)])
            for n in range(writers)
        ]

    def __enter__(self):
        self.started = time.monotonic()
        for writer in self.writers:
            writer.start()
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        for writer in self.writers:
            writer.stopping = True
        for writer in self.writers:
            if writer.ident is not None:
                writer.join(timeout=60)
        self.stopped = time.monotonic()

    def samples(self):
        return sum(writer.acknowledged * writer.series for writer in self.writers)

    def wait_for_progress(self, steps=3, timeout=TIMEOUT_S):
        """Waits until some more steps of each writer are acknowledged."""
        before = [writer.acknowledged for writer in self.writers]
        deadline = time.monotonic() + timeout
        while time.monotonic() < deadline:
            if all(w.fatal or w.acknowledged >= b + steps for w, b in zip(self.writers, before)):
                return
            time.sleep(0.02)
        raise RuntimeError("writing does not go on: %s" % [dict(w.refused) for w in self.writers])

    def longest_wait(self, since=0.0):
        """Returns the longest time in seconds that a step took since the given time."""
        return max((s for w in self.writers for s, at in w.seconds if at >= since), default=0.0)

    def latency(self, quantile):
        all_seconds = sorted(s for w in self.writers for s, _ in w.seconds)
        return all_seconds[min(len(all_seconds) - 1, int(len(all_seconds) * quantile))]

    def figures(self):
        return (
            "%d samples acknowledged, %.0f a second; step p50 %.0f ms, p99 %.0f ms, longest %.0f ms; sent again: %s"
            % (
                self.samples(),
                self.samples() / max(0.001, getattr(self, "stopped", time.monotonic()) - self.started),
                self.latency(0.5) * 1000,
                self.latency(0.99) * 1000,
                self.longest_wait() * 1000,
                {
                    k: sum(w.refused.get(k, 0) for w in self.writers)
                    for k in {k for w in self.writers for k in w.refused}
                }
                or "none",
            )
        )

    def check(self, *nodes):
        """Reads all samples from each node. Raises if an acknowledged sample is missing or duplicated, if a sample was
        never sent, or if the nodes do not return the same bytes. Call it after stop(). Returns the number of
        samples."""
        compared = 0
        for writer in self.writers:
            if writer.fatal:
                raise AssertionError("a write was refused for good: %r" % (writer.fatal,))
            compared += check_writer(nodes, writer)
        return compared


def same_answer(nodes, query, at, tenant):
    """Asks each node. Returns the result, which must be the same."""
    replies = [node.get("/api/v1/query", query=query, time=at, tenant=tenant) for node in nodes]
    for reply in replies:
        if reply.status != 200 or reply.body != replies[0].body:
            raise AssertionError("%s: %r, but %r" % (query, reply, replies[0]))
    return replies[0].json()["data"]["result"]


def check_writer(nodes, writer):
    done, compared, times = writer.acknowledged, 0, writer.body.times
    expected = {times(step): step for step in range(1, done + 1)}
    # The last step may be stored without an acknowledgement.
    possible = {**expected, times(done + 1): done + 1}
    end_ms, window_ms = max(possible) + STEP_MS, max(possible) - min(possible) + 2 * STEP_MS
    for first in range(writer.body.first, writer.body.first + writer.series, SERIES_AT_ONCE):
        last = min(first + SERIES_AT_ONCE, writer.body.first + writer.series)
        names = "|".join("%06d" % n for n in range(first, last))
        result = same_answer(
            nodes,
            'x{w="%d",s=~"%s"}[%dms]' % (writer.number, names, window_ms),
            "%.3f" % (end_ms / 1000),
            writer.tenant,
        )
        if len(result) != last - first and done > 0:
            raise AssertionError("%d of %d series of writer %d are there" % (len(result), last - first, writer.number))
        for series in result:
            number = int(series["metric"]["s"])
            found = [round(at * 1000) for at, _ in series["values"]]
            if found != sorted(set(found)) or not expected.keys() <= set(found) <= possible.keys():
                missing = sorted(expected.keys() - set(found))
                raise AssertionError(
                    "series %d: %d acknowledged samples are missing (%s …), %d stand twice, %d were never sent"
                    % (
                        number,
                        len(missing),
                        missing[:5],
                        len(found) - len(set(found)),
                        len(set(found) - possible.keys()),
                    )
                )
            base = value(number, 0)
            if [float(text) - base for _, text in series["values"]] != [possible[at] for at in found]:
                raise AssertionError("series %d has other values than were sent" % number)
            compared += len(found)
    return compared


class Watcher(threading.Thread):
    """Counts a writer's samples continuously. The number must be at least that of the samples acknowledged before the
    query, and at most that of the samples sent before the response."""

    def __init__(self, nodes, writers, at, span="30d", seed=1, pause_s=0):
        """`nodes` is a function that returns the processes to query. The range of `span` before `at` must include all
        samples."""
        super().__init__(daemon=True)
        self.nodes, self.writers, self.at, self.span, self.rng = nodes, writers, at, span, random.Random(seed)
        self.pause_s = pause_s
        self.asked, self.unanswered, self.longest = 0, {}, 0.0
        self.wrong = []  # Messages about wrong results.
        self.stopping = False

    def run(self):
        while not self.stopping:
            time.sleep(self.pause_s)
            writer, started = self.rng.choice(self.writers), time.monotonic()
            least = writer.acknowledged * writer.series
            try:
                reply = self.rng.choice(self.nodes()).get(
                    "/api/v1/query",
                    time=self.at,
                    tenant=writer.tenant,
                    query='sum(count_over_time(x{w="%d"}[%s]))' % (writer.number, self.span),
                )
            except (OSError, http.client.HTTPException):
                time.sleep(0.01)
                continue  # The process was killed.
            most = (writer.acknowledged + 1) * writer.series
            if reply.status != 200:
                why = reply.body[:300]
                self.unanswered[why] = self.unanswered.get(why, 0) + 1
                continue
            self.asked += 1
            self.longest = max(self.longest, time.monotonic() - started)
            result = reply.json()["data"]["result"]
            count = int(result[0]["value"][1]) if result else 0
            if not least <= count <= most:
                self.wrong.append(
                    "%s writer %d has %d samples, not %d to %d"
                    % (time.strftime("%H:%M:%S"), writer.number, count, least, most)
                )

    def stop(self):
        """Stops. Raises if a result was wrong."""
        self.stopping = True
        self.join(timeout=180)
        if self.wrong:
            raise AssertionError(
                "%d of %d answers were wrong: %s" % (len(self.wrong), self.asked, "; ".join(self.wrong[:5]))
            )

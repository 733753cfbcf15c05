"""A writer of log lines that records what was acknowledged, like those of steps.py, and a check that all of it is
answered once and in order."""
import logs
from steps import Writer, time_ms
from waiting import wait_until

STREAMS = 4
# So many steps have the same timestamp. Only the order of their arrival tells them apart.
STEPS_AT_ONCE = 5
# Steps in one query, which stays below the limit on entries.
STEPS_READ = 100 * STEPS_AT_ONCE


def time_ns(step):
    return time_ms(step // STEPS_AT_ONCE) * 10**6


def entries(stream, step):
    """The second line sorts before the first."""
    return [(time_ns(step), "stream %d step %d %s" % (stream, step, word)) for word in ("one", "another")]


class Body:
    @staticmethod
    def step(step):
        return logs.json_body(
            [({"job": "steps", "s": str(stream)}, entries(stream, step)) for stream in range(STREAMS)]
        )


class LogWriter(Writer):
    """Usage: `with LogWriter(…) as writer: …`, then writer.check(querier). The block begins when the first step is
    acknowledged."""

    path, headers = logs.PUSH, {"Content-Type": "application/json"}

    def __init__(self, nodes, tenant=None, seed=1, steps_per_second=10):
        super().__init__(nodes, 999, 0, steps_per_second, tenant, seed)
        self.body = Body()

    def __enter__(self):
        self.start()
        self.wait_for_progress(1)
        return self

    def __exit__(self, *_):
        self.stopping = True
        self.join(timeout=60)

    def wait_for_progress(self, steps=3):
        wanted = self.acknowledged + steps
        wait_until(lambda: self.fatal or self.acknowledged >= wanted, lambda: self.refused)

    def check(self, *nodes):
        """Raises unless each node returns just the acknowledged lines, in order. Returns their number."""
        if self.fatal:
            raise AssertionError("a push was refused for good: %r" % (self.fatal,))
        done = self.acknowledged
        for node in nodes:
            found = {str(stream): [] for stream in range(STREAMS)}
            for first in range(0, done + 2, STEPS_READ):
                for ns, line, labels in logs.entries(
                    node, '{job="steps"}', time_ns(first), time_ns(first + STEPS_READ), self.tenant
                ):
                    found[labels["s"]].append((ns, line))
            for stream in range(STREAMS):
                expected = [entry for step in range(1, done + 1) for entry in entries(stream, step)]
                got = found[str(stream)]
                # The last step may be stored without an acknowledgement.
                if got not in (expected, expected + entries(stream, done + 1)):
                    at = next(
                        (i for i, pair in enumerate(zip(got, expected)) if pair[0] != pair[1]),
                        min(len(got), len(expected)),
                    )
                    raise AssertionError(
                        "stream %d has %d lines instead of %d; from line %d on %s instead of %s"
                        % (stream, len(got), len(expected), at, got[at : at + 4], expected[at : at + 4])
                    )
        return done * STREAMS * 2

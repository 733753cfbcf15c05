"""A writer of spans that records what was acknowledged, like that of log_steps.py, and a check that all of them are
answered and counted once."""
import time

import traces
from log_steps import LogWriter
from steps import time_ms
from traces import CLIENT, ERROR, MS, SERVER, UNSET, Span
from waiting import wait_until

TRACES = 2  # That begin in each step.
# Steps in one search, which stays below the limit on traces.
STEPS_READ = 1000
# So many traces are also looked up by their ids.
LOOKUPS = 10


def spans(step):
    """Returns the roots of this step's traces, and the children of those of the step before. So each trace is in two
    requests."""
    roots = [
        Span(step * TRACES + n, 1, time_ms(step) * MS, 20 * MS, "front", kind=CLIENT, attributes={"step": step})
        for n in range(TRACES)
    ]
    return roots + [
        Span(
            root.trace_id - TRACES,
            2,
            time_ms(step - 1) * MS + 1,
            step % 16 * MS,
            "back",
            parent_id=1,
            kind=SERVER,
            status=UNSET if step % 7 else ERROR,
        )
        for root in roots
        if step > 1
    ]


class Body:
    @staticmethod
    def step(step):
        return traces.json_body(spans(step))


class SpanWriter(LogWriter):
    """Usage: `with SpanWriter(…) as writer: …; writer.finish()`, then writer.check(querier)."""

    path = traces.PATH

    def __init__(self, nodes, tenant=None, seed=1):
        super().__init__(nodes, tenant, seed, steps_per_second=5)
        self.body = Body()

    def finish(self):
        """Stops, and repeats the last step, of which any part may be stored without an acknowledgement."""
        self.stopping = True
        self.join()
        if self.fatal:
            raise AssertionError("an export was refused for good: %r" % (self.fatal,))
        self.acknowledged += 1
        wait_until(
            lambda: self.send(self.body.step(self.acknowledged))[0] == 200 or self.disconnect(),
            "the last export is acknowledged",
        )
        self.disconnect()

    def check(self, *nodes):
        """Raises unless each node returns just the acknowledged spans, and the span metrics come to their numbers.
        Returns the number of spans."""
        sent = sorted(
            (span for step in range(1, self.acknowledged + 1) for span in spans(step)),
            key=lambda span: (span.trace_id, span.span_id),
        )
        for node in nodes:
            found = [
                span
                for first in range(0, self.acknowledged + 1, STEPS_READ)
                for span in traces.search(node, time_ms(first) * MS, time_ms(first + STEPS_READ) * MS - 1, self.tenant)
            ]
            if found != sent:
                raise AssertionError(
                    "%d spans instead of %d; missing are %s"
                    % (len(found), len(sent), [span for span in sent if span not in found][:4])
                )
            for trace_id in {span.trace_id for span in sent[:: len(sent) // LOOKUPS + 1]}:
                found = traces.trace(node, trace_id, self.tenant)
                if found != [span for span in sent if span.trace_id == trace_id]:
                    raise AssertionError("trace %x has the spans %s" % (trace_id, found))
        expected = traces.calculated_totals(sent)

        def totals():
            reply = nodes[0].get("/api/v1/query", self.tenant, query=traces.TOTALS_QUERY, time=time.time())
            assert reply.status == 200, reply
            return traces.totals_of(reply.json()["data"]["result"])

        wait_until(
            lambda: not expected - totals(), lambda: "the span metrics are %s instead of %s" % (totals(), expected)
        )
        if totals() != expected:
            raise AssertionError("the span metrics are %s instead of %s" % (totals(), expected))
        return len(sent)

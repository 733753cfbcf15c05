#!/usr/bin/env python3
"""Sends the same queries to Tidemark and to a real Prometheus 3 with the same data, and compares the results.

    TIDEMARK=build/release/bin/tidemark PYTHONPATH=tests/support tests/conformance/differential.py --count 5000

The fixed list (catalogue.py) runs as instant and as range queries, followed by --count random queries. The seed is
printed first. For each difference, the script prints the query, its parameters and both results. It writes them to the
file --failures as JSON lines, which
--replay repeats. Exits with 0 if known.py explains all differences, and with 3 if there is no Prometheus."""
import argparse
import collections
import contextlib
import http.client
import json
import random
import re
import sys
import time
import urllib.parse

import catalogue
import known
import native
import passes
import rewrite
from compare import Comparison, Difference
from dataset import END_MS, START_MS, Dataset
from grammar import MATRIX_FUNCTIONS, Grammar
from oracle import UNAVAILABLE, Prometheus, Unavailable, binary
from tidemark import Tidemark

SHOWN_PER_CLASS = 3
ALONE_MAX = 40
SUSPECTS_MAX = 1000
ABOUT_SERIES = re.compile("histogram|might not be a counter|bucket label")


class Api:
    """Sends queries over one kept-alive connection."""

    def __init__(self, port):
        self.port, self.connection = port, None

    def ask(self, params, call=None):
        path = "/api/v1/" + (call or ("query_range" if "step" in params else "query"))
        if self.connection is None:
            self.connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        try:
            self.connection.request(
                "POST", path, urllib.parse.urlencode(params), {"Content-Type": "application/x-www-form-urlencoded"}
            )
            reply = self.connection.getresponse()
            return json.loads(reply.read())
        except (OSError, http.client.HTTPException):
            self.connection.close()
            self.connection = None
            raise

    def close(self):
        if self.connection:
            self.connection.close()


def takes_native_histograms(tide):
    return (
        tide.write(
            native.series({"__name__": "probe"}, [], [(START_MS, native.NativeHistogram(0))]), tenant="probe"
        ).status
        == 204
    )


def load(bodies, tide, prometheus):
    for body in bodies:
        reply = tide.write(body)
        if reply.status // 100 != 2:
            raise RuntimeError("Tidemark refuses the data: %r" % reply)
        if prometheus.remote_read:
            continue
        status, text = prometheus.write(body)
        if status // 100 != 2:
            raise RuntimeError("Prometheus refuses the data: %d %r" % (status, text[:300]))


def put_into_blocks(tide, out):
    """Moves the loaded samples to blocks, so that queries read them from there."""
    reply = tide.request("POST", "/api/v1/admin/compact?wait=true")
    if reply.status // 100 != 2:
        raise RuntimeError("Tidemark builds no blocks: %r" % reply)
    if tide.head_samples():
        raise RuntimeError("samples are left in memory")
    print("all of it in blocks", file=out)


def probe(oracle):
    """Returns the functions and syntax that this Prometheus does not support."""
    forms = {name: "%s(bare[5m])" % name for name in MATRIX_FUNCTIONS}
    forms.update(
        {
            "double_exponential_smoothing": "double_exponential_smoothing(bare[5m], 0.5, 0.5)",
            "sort_by_label": 'sort_by_label(bare, "a")',
            "duration_arithmetic": "sum_over_time(bare[1m * 2 + 1m])",
            "duration_functions": "sum_over_time(bare[step() + 1m])",
        }
    )
    return sorted(
        name
        for name, query in forms.items()
        if oracle.ask({"query": query, "time": str(START_MS // 1000)})["status"] == "error"
    )


def is_current(oracle):
    """Returns whether this Prometheus is 3.16 or newer. One that is built from its Go module reports no version."""
    return oracle.ask({"query": "integral(bare[5m])"})["status"] == "success"


def fixed(seed, histograms):
    """Yields the queries of the catalogue at random times."""
    rng = random.Random(seed)
    for query in catalogue.queries() + (catalogue.native_queries() if histograms else []):
        at = START_MS + rng.randrange(3600, 7000) * 1000
        yield {"query": query, "time": "%.3f" % (at / 1000)}
        yield {
            "query": query,
            "start": "%.3f" % (at / 1000 - 900),
            "end": "%.3f" % (at / 1000),
            "step": rng.choice(("15", "60", "37.5")),
        }


def generated(seed, count, families, unsupported):
    grammar = Grammar(seed, families, unsupported)
    for n in range(count):
        yield grammar.range() if n % 2 else grammar.instant()


Asked = collections.namedtuple("Asked", "ours theirs")


def joined(answers):
    """Combines instant vectors of several times to the matrix that a range query returns. Returns the first error
    instead, if there is one."""
    series, notes = {}, {"warnings": set(), "infos": set()}
    for answer in answers:
        if answer["status"] != "success" or answer["data"]["resultType"] != "vector":
            return answer
        for one in answer["data"]["result"]:
            out = series.setdefault(tuple(sorted(one["metric"].items())), {"metric": one["metric"]})
            for field in ("value", "histogram"):
                if field in one:
                    out.setdefault(field + "s", []).append(one[field])
        for kind, texts in notes.items():
            texts.update(answer.get(kind) or [])
    return {
        "status": "success",
        "data": {"resultType": "matrix", "result": [series[key] for key in sorted(series)]},
        **{kind: sorted(texts) for kind, texts in notes.items()},
    }


def is_as_written(optimized, written):
    """Returns whether passes have left an answer as it is. The optimizer may only omit annotations about series that it
    has not read."""
    for kind in ("warnings", "infos"):
        # Positions depend on which of several equal subexpressions is evaluated.
        kept, every = (
            {text.rpartition(" (")[0] or text for text in answer.get(kind, ())} for answer in (optimized, written)
        )
        if any(text.endswith("annotations omitted") for text in kept | every):  # A list is cut, after other texts.
            continue
        if kept - every or not all(ABOUT_SERIES.search(text) for text in every - kept):
            return False
    return all(optimized.get(key) == written.get(key) for key in ("status", "data", "errorType", "error"))


class Run:
    def __init__(self, out=sys.stdout, failures=None, nearly=None):
        self.out, self.failures, self.nearly = out, failures, nearly
        self.counts = collections.Counter()
        self.classes = collections.Counter()
        self.explained = collections.Counter()
        self.suspects = []  # Unexplained differences.
        self.is_current = False  # See is_current().

    @staticmethod
    def answer(api, params):
        try:
            return api.ask(params)
        except (OSError, http.client.HTTPException, ValueError) as err:
            return {"status": "error", "errorType": "no answer", "error": repr(err)}

    def fresh_answer(self, api, params):
        """Returns the result of a newly started Prometheus. Its range queries over subqueries of native histograms
        reuse memory incorrectly in any case, so each step is queried separately."""
        if "step" not in params or not rewrite.native_subquery(params["query"]):
            return self.answer(api, params)
        start, end, step = (round(float(params[name]) * 1000) for name in ("start", "end", "step"))
        return joined(
            self.answer(api, {"query": params["query"], "time": "%.3f" % (at / 1000)})
            for at in range(start, end + 1, step)
        )

    def one(self, ours, theirs, params):
        self.counts["queries"] += 1
        answers = [self.answer(ours, {**params, "optimize": "false"}), self.answer(theirs, params)]
        # Some passes have nothing to do in one process, so in their turns the query has all the others.
        planned = {**params, **passes.in_turn(self.counts["queries"])}
        optimized = self.answer(ours, planned)
        if not is_as_written(optimized, answers[0]):
            self.differs(planned, [optimized, answers[1]], Difference("optimizer", "the answer differs without it"))
            return
        comparison = Comparison(params["query"], *answers)
        try:
            comparison.run()
        except Difference as difference:
            reason = known.reason(params, *answers, difference, self.is_current)
            if reason:
                self.explains(reason)
            else:
                self.suspects.append((params, answers, difference))
            return
        self.counts["equal"] += 1
        self.counts["bit-equal"] += comparison.exact == 2
        self.counts["both fail"] += answers[0]["status"] == "error"
        self.counts["empty"] += answers[0]["status"] == "success" and answers[0]["data"]["result"] == []
        self.counts["values"] += comparison.values
        self.counts["values bit-equal"] += comparison.values_exact
        self.counts["same words"] += comparison.same_texts
        if self.nearly and not (comparison.same_texts and comparison.exact == 2):
            self.nearly.write(
                json.dumps({"params": params, "ours": answers[0], "theirs": answers[1]}, ensure_ascii=False) + "\n"
            )

    def settle(self, ours, fresh):
        """Repeats the queries with differences on a newly started Prometheus with the same data. It reuses memory of
        native histograms incorrectly, and the effect depends on earlier queries."""
        left = []
        for params, answers, difference in self.suspects:
            answers[1] = self.fresh_answer(fresh, params)
            try:
                Comparison(params["query"], *answers).run()
            except Difference as again:
                left.append((params, answers, again))
            else:
                self.explains("a Prometheus just started says the same")
        self.suspects = []
        for params, answers, difference in left:
            asked = Asked(
                lambda query, params=params: self.answer(ours, {**params, "query": query}),
                lambda query, params=params: self.fresh_answer(fresh, {**params, "query": query}),
            )
            # The result of the first Prometheus may have hidden a difference that the normal rules explain.
            reason = known.reason(params, *answers, difference, self.is_current) or known.asking(
                params, *answers, difference, self.is_current, asked
            )
            if reason:
                self.explains(reason)
            else:
                self.suspects.append((params, answers, difference))

    def explains(self, reason):
        self.explained[reason] += 1
        self.counts["explained"] += 1

    def differs(self, params, answers, difference):
        self.counts["different"] += 1
        self.classes[difference.kind] += 1
        if self.failures:
            self.failures.write(
                json.dumps({"params": params, "difference": str(difference)}, ensure_ascii=False) + "\n"
            )
        if self.classes[difference.kind] <= SHOWN_PER_CLASS:
            print(
                "\nDIFFERENCE %s\n  params     %s\n  Tidemark   %s\n  Prometheus %s"
                % (
                    difference,
                    json.dumps(params, ensure_ascii=False),
                    *(json.dumps(a, ensure_ascii=False)[:600] for a in answers),
                ),
                file=self.out,
            )

    def report(self, seconds):
        c = self.counts
        print(
            "\n%d queries in %.0f s: %d equal (%d of them to the bit, %d errors on both sides, %d empty), %d explained, %d different"
            % (
                c["queries"],
                seconds,
                c["equal"],
                c["bit-equal"],
                c["both fail"],
                c["empty"],
                c["explained"],
                c["different"],
            ),
            file=self.out,
        )
        print(
            "%d values, %d of them bit-equal; messages in the same words in %d of the equal answers"
            % (c["values"], c["values bit-equal"], c["same words"]),
            file=self.out,
        )
        for title, counter in (("explained", self.explained), ("different", self.classes)):
            for what, count in counter.most_common():
                print("  %-9s %5d  %s" % (title, count, what), file=self.out)


def differential(
    seed,
    count,
    failures_path=None,
    replay=None,
    fixed_list=True,
    nearly_path=None,
    remote_read=False,
    blocks=False,
    out=sys.stdout,
):
    """Runs all queries and returns the Run. With remote_read, Prometheus has no data and reads from Tidemark. With
    blocks, queries read blocks instead of memory. Raises Unavailable."""
    print("seed %d" % seed, file=out, flush=True)
    started = time.monotonic()
    with contextlib.ExitStack() as files:
        failures, nearly = (
            files.enter_context(open(path, "w", encoding="utf-8")) if path else None
            for path in (failures_path, nearly_path)
        )
        run = Run(out, failures, nearly)
        ask_all(run, seed, count, replay, fixed_list, remote_read, blocks)
    run.report(time.monotonic() - started)
    return run


def settle(run, tide, bodies, remote_read):
    """Repeats the remaining differences with a new Prometheus, and then each with its own. Too many of them cannot be a
    coincidence."""
    if len(run.suspects) <= SUSPECTS_MAX:
        settle_some(run, tide, bodies, remote_read)
    left = run.suspects
    for n, suspect in enumerate(left):
        run.suspects = [suspect]
        if n < ALONE_MAX:
            settle_some(run, tide, bodies, remote_read)
        for params, answers, difference in run.suspects:
            run.differs(params, answers, difference)


def settle_some(run, tide, bodies, remote_read):
    if not run.suspects:
        return
    with Prometheus(binary(), tide.port if remote_read else None) as prometheus:
        load(bodies, tide, prometheus)
        ours, fresh = Api(tide.port), Api(prometheus.port)
        run.settle(ours, fresh)
        ours.close()
        fresh.close()


def ask_all(run, seed, count, replay, fixed_list, remote_read, blocks):
    with Tidemark() as tide, Prometheus(binary(), tide.port if remote_read else None) as prometheus:
        dataset = Dataset(seed)
        bodies = list(dataset.bodies())
        load(bodies, tide, prometheus)
        print(
            "%d series, %d samples, from %d to %d" % (len(dataset.series), dataset.sample_count(), START_MS, END_MS),
            file=run.out,
        )
        histograms = takes_native_histograms(tide)
        if histograms:
            data = native.NativeData(dataset)
            histogram_bodies = list(data.bodies())
            load(histogram_bodies, tide, prometheus)
            bodies += histogram_bodies
            print("and %d samples of native histograms" % data.sample_count(), file=run.out)
        else:
            print("this Tidemark takes no native histograms: left out", file=run.out)
        if blocks:
            put_into_blocks(tide, run.out)
        ours, theirs = Api(tide.port), Api(prometheus.port)
        unsupported, run.is_current = probe(theirs), is_current(theirs)
        print("not in this Prometheus: " + (", ".join(unsupported) or "nothing"), file=run.out, flush=True)
        if replay:
            with open(replay, encoding="utf-8") as f:
                asked = [json.loads(line)["params"] for line in f]
        else:
            asked = fixed(seed, histograms) if fixed_list else ()
        for params in asked:
            run.one(ours, theirs, params)
        if not replay:
            for params in generated(seed, count, dataset.families, unsupported):
                run.one(ours, theirs, params)
        settle(run, tide, bodies, remote_read)
        ours.close()
        theirs.close()
        if tide.process.poll() is not None:
            raise RuntimeError("tidemark ended:\n" + tide.log_tail())


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=None, help="default: from the clock")
    parser.add_argument("--count", type=int, default=5000, help="random queries, half of them range queries")
    parser.add_argument("--no-fixed", action="store_true", help="random queries only")
    parser.add_argument(
        "--remote-read", action="store_true", help="Prometheus has no data of its own, it reads Tidemark's"
    )
    parser.add_argument("--blocks", action="store_true", help="Tidemark's data leaves memory before the first query")
    parser.add_argument("--failures", default="differences.tmp", help="where differing queries are written")
    parser.add_argument("--nearly", help="write equal answers that differ in bits or words to this file")
    parser.add_argument("--replay", help="ask the queries of such a file again, and nothing else")
    a = parser.parse_args()
    seed = a.seed if a.seed is not None else int(time.time())
    try:
        run = differential(seed, a.count, a.failures, a.replay, not a.no_fixed, a.nearly, a.remote_read, a.blocks)
    except Unavailable as err:
        print(err, file=sys.stderr)
        return UNAVAILABLE
    return 1 if run.counts["different"] else 0


if __name__ == "__main__":
    sys.exit(main())

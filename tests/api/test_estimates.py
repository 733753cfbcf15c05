"""Where only downsampled data is left, an answer is that of the raw samples, or it has a warning that names the
resolution. The queries are generated from the table of functions, so a new function is asked, too."""
import itertools
import json
import math
import pathlib
import random
import re
import statistics
import subprocess
import tempfile
import time
import unittest

from aging import read_request
from tidemark import PROGRAM, Tidemark, block_paths, snappy, v1_series
from waiting import answered, wait_until

TABLE = pathlib.Path(__file__).resolve().parents[2] / "signals/metrics/promql/include/tide/promql/function_table.h"
MINUTE, HOUR, DAY, SCRAPE = 60, 3600, 86400, 15
START = (int(time.time()) // (14 * DAY) - 9) * 14 * DAY + DAY
AT = START + 20 * HOUR
CUT = 137  # A time that is so much later lies within an interval of either resolution.
RESTART = AT - HOUR // 2 + CUT
RECENT = int(time.time()) // HOUR * HOUR - HOUR + CUT  # The samples before this time stay raw.
RESOLUTIONS = {"5m": 5 * MINUTE, "1h": HOUR}
CONFIG = "shards: 1\nretention: %s\nblocks: {downsample: true, retention_5m: %s, retention_1h: 0s}\n"
ROUNDING = 1e-9
# Where a long window cuts intervals, a total may be off by two of its twelve.
CUT_ERROR = 2 / 12
TOTALS = {"avg_over_time", "count_over_time", "sum_over_time", "increase", "rate"}

NEEDS_ALL_SAMPLES = set(re.findall(r"X\(\w+, (\w+),[^)]*\bNEVER,", TABLE.read_text()))


def fleet():
    """A job raises `load` at each full hour. The counter's speed varies, and it is reset twice."""
    rng, times = random.Random(1), range(START + 7, START + DAY, SCRAPE)
    load = [(8 if t % HOUR < 2 * MINUTE else 1) * rng.uniform(0.8, 1.2) for t in times]
    counter = [0.0]
    for t in times[1:]:
        counter.append(0.0 if t % (8 * HOUR) == 3 * HOUR + 607 else counter[-1] + rng.randrange(20))
    columns = {"load": load, "requests_total": counter, "constant": [0.1] * len(times)}
    columns["restarted_total"] = [1e9 + t - START if t < RESTART else t - RESTART for t in times]
    columns["start_time"] = [START if t < RESTART else RESTART for t in times]
    columns["idle"] = [{7: 0.3, HOUR - 8: 0.6}.get(t % HOUR, 0.0) for t in times]
    return b"".join(
        v1_series({"__name__": name}, [(1000 * t, value) for t, value in zip(times, values)])
        for name, values in columns.items()
    )


def recent_samples():
    times = range(RECENT - 10 * MINUTE, RECENT, SCRAPE)
    return b"".join(
        v1_series({"__name__": name}, [(1000 * t, 1 + (t - times[0]) / 1000) for t in times])
        for name in ("load", "requests_total")
    )


def calls():
    """Yields the name of each function of series, and a call with the fields `x` and `window`."""
    arguments = {"v": "{x}", "m": "{x}[{window}s]", "s": "0.5", "t": '"a"'}
    for name, types in re.findall(r'(?m)^    X\(\w+, (\w+), "(\w*[vm]\w*)"', TABLE.read_text()):
        if name != "info":  # Its second argument is no expression.
            yield name, "%s(%s)" % (name, ", ".join(arguments[letter] for letter in types))
    yield "selector", "{x}"
    yield "smoothed selector", "{x} smoothed"
    yield "anchored", "increase({x}[{window}s] anchored)"
    yield "smoothed", "increase({x}[{window}s] smoothed)"
    yield "subquery of borders", "stddev_over_time({x}[6h:1h])"
    yield "subquery of minutes", "max_over_time({x}[6h:1m])"
    yield "subquery of estimates", "max_over_time(changes({x}[{window}s])[6h:1h])"


def cases(interval):
    """Returns the function, query and time of each case, and whether its window is long and cuts intervals."""
    windows = 2 * MINUTE, interval, 3 * interval, 12 * interval
    return {
        (name, call.format(x=x, window=window), at, "window" in call and window == windows[-1] and at != AT)
        for (name, call), x, window, at in itertools.product(
            calls(), ("load", "requests_total"), windows, (AT, AT + CUT)
        )
    }


def outside_cases():
    """Returns the function, query and time of cases with no edge within the downsampled data. Their windows have all
    of it and end in raw samples, or they end before it, or begin after it."""
    places = (RECENT - START + HOUR, RECENT), (2 * MINUTE, START - CUT), (2 * MINUTE, START + DAY + CUT)
    return {
        (name, call.format(x=x, window=window), at, False)
        for (name, call), x, (window, at) in itertools.product(calls(), ("load", "requests_total"), places)
        if "subquery" not in name
    }


class Estimates(unittest.TestCase):
    config = CONFIG

    def ask(self, query, at):
        """Returns the values, and the warnings about downsampled data."""
        reply = answered(lambda: self.tide.get("/api/v1/query", query=query, time=at))
        self.assertEqual(reply.status, 200, (query, reply))
        data = reply.json()["data"]
        result = [{"value": data["result"]}] if data["resultType"] == "scalar" else data["result"]
        values = [float(value) for series in result for _, value in series.get("values") or [series["value"]]]
        return values, [text for text in reply.json().get("warnings", []) if "downsampled" in text]

    def graph(self, query):
        reply = self.tide.get("/api/v1/query_range", query=query, start=START + HOUR, end=AT, step=SCRAPE)
        return [float(value) for _, value in reply.json()["data"]["result"][0]["values"]]

    def downsample(self, retention_5m):
        """Downsamples the old samples, and lets them expire."""
        self.assertEqual(answered(lambda: self.tide.request("POST", "/api/v1/admin/compact?wait=true")).status, 204)
        pathlib.Path(self.tide.config_path).write_text(self.config % ("30d", retention_5m))
        self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)

    def check(self, resolution, retention_5m):
        self.tide, interval = Tidemark(config=CONFIG % ("0s", "0s")), RESOLUTIONS[resolution]
        self.addCleanup(self.tide.close)
        self.assertEqual(self.tide.start().write(fleet() + recent_samples()).status, 204)
        raw = {case: self.ask(*case[1:3]) for case in cases(interval) | outside_cases()}
        level = statistics.mean(self.graph("load"))
        growth = self.ask("increase(restarted_total[6h:1m])", AT)[0][0]
        self.downsample(retention_5m)
        wait_until(lambda: len(self.ask("load[1h]", AT)[0]) == 2 * HOUR // interval, "finer data has expired")

        warned, differs = set(), set()
        for (name, query, at, is_long_and_cut), (expected, no_warnings) in raw.items():
            values, warnings = self.ask(query, at)
            error = CUT_ERROR if is_long_and_cut and name in TOTALS | {"anchored", "smoothed"} else ROUNDING
            is_near = len(values) == len(expected) and all(
                math.isclose(a, b, rel_tol=error) or (math.isnan(a) and math.isnan(b)) for a, b in zip(values, expected)
            )
            self.assertEqual(no_warnings, [], query)
            self.assertTrue(is_near or warnings, (query, at - AT, values, expected))
            for text in warnings:
                self.assertIn("resolution of " + resolution, text)
            # An edge outside of the downsampled data is no reason for a warning.
            if not START < at < START + DAY and (at != RECENT or name not in NEEDS_ALL_SAMPLES):
                self.assertEqual(warnings, [], (query, at - START))
            if at == AT and "[%ds]" % (2 * MINUTE) not in query:
                warned |= {name} if warnings else set()
                differs |= set() if is_near else {name}
        # For whole intervals, only those functions warn that are really off.
        self.assertEqual(warned - differs, set())
        self.assertLessEqual({"quantile_over_time", "changes", "subquery of estimates"}, differs)
        self.assertIn("first and last sample", self.ask("load[1h]", AT)[1][0])

        # A jump from the first value of an interval to its last one is rounded to a whole sample.
        self.assertAlmostEqual(statistics.mean(self.graph("load")), level, delta=0.002 * level)
        self.assertEqual(set(self.graph("constant")), {0.1})
        self.assertEqual(set(self.graph("idle")), {0, 0.3, 0.6})

        # One restart stays one change and one reset.
        self.assertEqual(self.ask("changes(start_time[1h])", AT)[0], [1])
        self.assertEqual(self.ask("resets(sum(restarted_total)[1h:1m])", AT)[0], [1])
        self.assertAlmostEqual(self.ask("increase(restarted_total[6h:1m])", AT)[0][0], growth, delta=2 * interval)

    def test_five_minutes(self):
        self.check("5m", "0s")

    def test_one_hour(self):
        self.check("1h", "60d")

    def start_with_half_an_hour(self):
        """Only its downsampled data is left."""
        self.tide = self.enterContext(Tidemark(config=CONFIG % ("0s", "0s")))
        samples = [(1000 * t, math.sin(t)) for t in range(START + 7, START + HOUR // 2)]
        self.assertEqual(self.tide.write(v1_series({"__name__": "load"}, samples)).status, 204)
        self.downsample("0s")
        wait_until(lambda: self.ask("load[1h]", START + HOUR)[1], "raw samples have expired")

    def test_a_deletion_that_would_cut_an_interval_is_refused_with_the_bounds_that_work(self):
        def delete(start, end, more="&dry_run=true"):
            range_ = "start=%.3f&end=%.3f" % (START + start, START + end)
            return self.tide.request("POST", "/api/v1/admin/tsdb/delete_series?match[]=load&" + range_ + more)

        def bounds(*request):
            reply = delete(*request)
            found = re.findall(r"(start|end)=\S+?T(\S+?)Z", reply.body.decode())
            self.assertEqual(reply.status, 400 if found else 200, reply)
            return found

        self.start_with_half_an_hour()
        everything = delete(-DAY - CUT, DAY + CUT).json()
        self.assertEqual(bounds(310, 620), [("start", "00:05:00.001"), ("end", "00:15:00.000")])
        self.assertEqual(bounds(300, 600), [("start", "00:00:00.001")])
        self.assertEqual(bounds(300.001, 600), [])
        self.assertEqual(bounds(310, 600, ""), [("start", "00:05:00.001")])
        self.assertEqual(delete(-DAY - CUT, DAY + CUT).json(), everything)
        self.assertEqual(delete(300.001, 600, "").status, 204)
        self.assertNotEqual(delete(-DAY - CUT, DAY + CUT).json(), everything)

    def delete_from_minute_five(self, end):
        range_ = "start=%d.001&end=%d" % (START + 5 * MINUTE, START + end)
        return self.tide.request("POST", "/api/v1/admin/tsdb/delete_series?match[]=load&" + range_)

    def test_a_deletion_cuts_no_interval_of_a_block_that_cannot_be_read(self):
        self.start_with_half_an_hour()
        self.tide.stop()
        blocks = [pathlib.Path(path) for path in block_paths(self.tide.data_dir + "/blocks")]
        self.assertTrue(blocks)
        for block in blocks:
            block.write_bytes(bytes(block.stat().st_size))
        self.tide.start().wait_for("/-/ready")
        reply = self.delete_from_minute_five(620)
        self.assertEqual((reply.status, b"T00:15:00.000Z" in reply.body), (400, True), reply)
        self.assertEqual(self.delete_from_minute_five(900).status, 204)

    def test_a_deletion_cuts_no_interval_of_the_coarsest_of_its_series(self):
        """One shard keeps only hourly data. The others get their samples after it has lost the rest."""
        samples = [(1000 * t, math.sin(t)) for t in range(START + 7, START + 3 * HOUR, SCRAPE)]
        series = [v1_series({"__name__": "load", "i": str(i)}, samples) for i in range(20)]
        self.config = CONFIG.replace("shards: 1", "shards: 4")
        self.tide = self.enterContext(Tidemark(config=self.config % ("0s", "0s")))
        self.assertEqual(self.tide.write(series[0]).status, 204)
        self.downsample("60d")
        wait_until(lambda: len(self.ask("load[1h]", START + HOUR)[0]) == 2, "finer data has expired")
        self.assertEqual(answered(lambda: self.tide.request("POST", "/api/v1/admin/compact?wait=true")).status, 204)
        pathlib.Path(self.tide.config_path).write_text(self.config % ("0s", "0s"))
        self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)
        wait_until(lambda: self.tide.write(b"".join(series[1:])).status == 204)
        self.downsample("0s")
        warnings = lambda: self.ask("load[1h]", START + HOUR)[1]
        wait_until(lambda: len(warnings()) == len(RESOLUTIONS), warnings)
        reply = self.delete_from_minute_five(900)
        self.assertEqual((reply.status, b"T01:00:00.000Z" in reply.body), (400, True), reply)

    def test_rules_and_remote_read_log_the_warning(self):
        self.start_with_half_an_hour()
        rules = {"name": "old", "interval": "1s", "rules": [{"record": "old", "expr": "changes(load[1y])"}]}
        self.assertEqual(self.tide.request("POST", "/config/v1/rules/old", json.dumps(rules).encode()).status, 202)
        self.assertIn("resolution of 5m", self.tide.wait_for_log("the query of a rule has a warning"))
        body = snappy(read_request(1000 * START, 1000 * (START + HOUR), "load", streamed=False))
        headers = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
        self.assertEqual(self.tide.request("POST", "/api/v1/read", body, headers).status, 200)
        self.tide.wait_for_log("only downsampled data is left for a part of a remote read")

    def test_an_export_warns_of_data_that_ends_within_one_of_its_blocks(self):
        self.start_with_half_an_hour()
        url, folder = "http://%s:%d" % (self.tide.host, self.tide.port), self.enterContext(
            tempfile.TemporaryDirectory()
        )
        command = [PROGRAM, "export", "--url", url, "--from", str(START), "--to", str(START + DAY), folder + "/out"]
        self.assertIn("resolution of 5m", subprocess.run(command, capture_output=True, text=True, check=True).stderr)


if __name__ == "__main__":
    unittest.main()

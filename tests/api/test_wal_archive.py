"""The WAL archive of a single process: what a takeover brings back after the loss of the disk.
docs/design/wal-archive.md has the invariants. cluster/test_wal_archive.py has clusters."""
import contextlib
import datetime
import itertools
import json
import os
import pathlib
import random
import re
import shutil
import signal
import tempfile
import time
import unittest
import urllib.parse

import gray_failures
import history
import logs
import tiers
import traces
from aging import read_request
from clocks import Clock
from object_store import KEYS, Proxy, Server, change_answer, say
from tail import Tail
from tidemark import V2, Tidemark, histogram, snappy, v1_series, v2_request
from tiers import ALL, COUNT, NOW_MS, OLD_MS, admin, counts, flush, unmounted, write
from traces import MS, Span
from waiting import answered, eventually, wait_until

NONE = (0, 0, 0)
QUIET = "self_scrape: {interval: 0s}\n"
# With this interval, only await_idle() makes a segment, so a test knows what each one has.
RARELY = "archive_interval: 1h"
EARLIER_MS = NOW_MS - 800000  # This is before the periods that a replay brings first.
BACKLOG_BYTES_MAX, METRICS, TEXT_BYTES = 64 * 2**20, 1000, 1000
UNDELETE = "blocks/undelete?cause=deletion&within=1h"
WARNING = "still being replayed from the WAL archive"
ROLLED_BACK = "the WAL archive has writes that were made since this data directory was copied"


def segments(store):
    return sorted(pathlib.Path(store).glob("store/wal/*"))


def seconds_of(text):
    return datetime.datetime.fromisoformat(text.strip('",;')).timestamp()


def recovery_point_s(text):
    return seconds_of(re.search(r"(?:all writes before |recovered_until=)(\S+)", text)[1])


def values(node, query, ms, tenant="a"):
    return [value for series in node.query(query, ms / 1000, tenant) for _, value in series["values"]]


def post_delta(node, ms, value):
    point = {"timeUnixNano": str(ms * MS), "asInt": value}
    metric = {"name": "sales", "sum": {"aggregationTemporality": 1, "isMonotonic": True, "dataPoints": [point]}}
    body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]}).encode()
    return logs.post(node, "/v1/metrics", body, "application/json", tenant="a")


def send_delta(node, ms, value):
    reply = answered(lambda: post_delta(node, ms, value))
    assert reply.status == 200, reply


def send_exemplar(node, ms, value):
    series = {"__name__": "c_total"}, [(ms, 1.0)], [({"trace_id": "abc"}, float(value), ms)], None
    reply = node.write(v2_request([series]), V2, tenant="a")
    assert reply.status == 204, reply


def delete_lines_twice(node, before_undelete=lambda: None):
    """A deletion is too wide, and is undone. The intended one follows, which goes by the ids of the lines."""

    def delete(query, start_ms):
        path = "/loki/api/v1/delete?" + urllib.parse.urlencode({"query": query, "start": start_ms // 1000})
        assert node.request("POST", path, headers={"X-Scope-OrgID": "a"}).status == 204

    write(node, OLD_MS)
    flush(node)
    write(node, NOW_MS)
    node.await_idle()
    delete('{app="a"}', OLD_MS)
    before_undelete()
    admin(node, UNDELETE)
    delete('{app="a"} |= "line"', NOW_MS)


def refuse(pattern):
    """Returns a fault of the proxy for the paths that match."""

    def fault(client, request, ask):
        chosen = say(403) if re.search(pattern, request.path) else change_answer(lambda *answer: answer)
        return chosen(client, request, ask)

    return fault


class Case(unittest.TestCase):
    settings = tiers.SETTINGS

    def setUp(self):
        self.store = self.enterContext(tempfile.TemporaryDirectory()) + "/store"
        self.epoch = 0

    def config(self, more):
        return QUIET + self.settings + "blocks: {store: '%s', %s}\n" % (self.store, more)

    def start(self, more=RARELY, **options):
        node = Tidemark(config=self.config(more), **options)
        self.addCleanup(node.close)
        return node.start().wait_for("/-/ready")

    def reload(self, node, config):
        pathlib.Path(node.config_path).write_text(config)
        self.assertEqual(node.request("POST", "/-/reload").status, 200)

    def replace(self, node, more=RARELY):
        """Kills a process, and takes its store over with an empty disk. Returns when the replay has ended."""
        if node.alive():
            node.kill()
        self.epoch += 1
        successor = self.start(more, args=history.take_over(self.epoch))
        successor.await_idle()
        return successor

    def roll_back(self, node, ms=NOW_MS, before_upload=lambda: None):
        """Writes before and after a snapshot of the data directory, which no manifest follows. Then it kills the
        process, and restores the snapshot."""
        write(node, ms)
        node.await_idle()
        node.process.send_signal(signal.SIGSTOP)
        snapshot = shutil.copytree(node.data_dir, self.enterContext(tempfile.TemporaryDirectory()) + "/data")
        node.process.send_signal(signal.SIGCONT)
        write(node, ms + 5000)
        before_upload()
        node.await_idle()
        node.kill()
        shutil.rmtree(node.data_dir)
        shutil.move(snapshot, node.data_dir)


class Loss(Case):
    def test_all_signals_come_back_by_the_interval_alone(self):
        node = self.start("archive_interval: 1s")
        history.fill(node)
        written = time.time()
        write(node, NOW_MS + 5000)
        wait_until(lambda: node.metrics()["tide_ingester_archive_lag_seconds"] == 0)
        node.kill()
        killed = time.time()
        reported = re.search(r"all writes before (\S+)", history.store_command(self.store, "show")[1])[1]
        self.assertLessEqual(seconds_of(reported), killed)
        self.assertGreaterEqual(seconds_of(reported), written - 1)
        node = self.replace(node)
        history.check(node)
        self.assertEqual(counts(node, NOW_MS + 5000), ALL)
        self.assertIn(reported.rstrip(","), node.wait_for_log("recovered_until="))

    def test_three_losses_in_a_row_lose_and_repeat_nothing(self):
        node, times = self.start(), [NOW_MS + step * 5000 for step in range(3)]
        for done, ms in enumerate(times, 1):
            write(node, ms)
            node.await_idle()
            node = self.replace(node)
            self.assertEqual([counts(node, each) for each in times], [ALL] * done + [NONE] * (3 - done))
        flush(node)
        node = self.replace(node)
        self.assertEqual([counts(node, ms) for ms in times], [ALL] * 3)

    def test_a_snapshot_that_is_newer_than_the_last_manifest_gets_the_later_writes_once(self):
        node = self.start()
        self.roll_back(node)
        node.start().wait_for("/-/ready").await_idle()
        self.assertEqual((counts(node, NOW_MS), counts(node, NOW_MS + 5000)), (ALL, ALL))
        node.wait_for_log(ROLLED_BACK)
        node.kill()
        node.start().wait_for("/-/ready").await_idle()
        self.assertEqual(node.metrics()["tide_ingester_archive_replayed_bytes_total"], 0)

    def test_a_log_that_is_slow_during_the_last_upload_hides_no_rollback(self):
        node = Tidemark(config=self.config(RARELY))
        self.addCleanup(node.close)
        gray_failures.control_disk(node)
        node.start().wait_for("/-/ready")
        self.roll_back(node, before_upload=lambda: gray_failures.set_fault(node, 1200))
        gray_failures.set_fault(node, 0)
        node.start().wait_for("/-/ready").await_idle()
        self.assertEqual(counts(node, NOW_MS + 5000), ALL)

    def test_a_clock_of_the_store_that_was_set_back_hides_no_rollback(self):
        node = self.start()
        self.roll_back(node)
        for segment in segments(self.store):
            os.utime(segment, (NOW_MS / 1000 - 30 * 86400,) * 2)
        node.start().wait_for("/-/ready").await_idle()
        self.assertEqual(counts(node, NOW_MS + 5000), ALL)

    def test_a_damaged_segment_that_may_hide_a_rollback_is_named(self):
        node = self.start()
        self.roll_back(node)
        last = segments(self.store)[-1]
        last.write_bytes(bytes(300))
        node.start().wait_for_log(last.name)

    def test_a_damaged_segment_before_the_newest_minutes_counts_once(self):
        self.settings = tiers.SETTINGS + "shards: 1\n"
        node = self.start()
        for ms in *range(EARLIER_MS, EARLIER_MS + 20000, 5000), NOW_MS:
            write(node, ms)
            node.await_idle()
        node.kill()
        damaged = segments(self.store)[-3]
        damaged.write_bytes(bytes(32) + damaged.read_bytes()[32:])
        node = self.replace(node)
        self.assertEqual((counts(node, EARLIER_MS), counts(node, NOW_MS)), (ALL, ALL))
        self.assertEqual(node.metrics()["tide_ingester_archive_segments_lost_total"], 1)

    def test_a_restart_after_a_takeover_is_no_rollback(self):
        node = self.start()
        write(node, NOW_MS)
        node.await_idle()
        node = self.replace(node)
        node.kill()
        node.start().wait_for("/-/ready").await_idle()
        self.assertNotIn(ROLLED_BACK, node.whole_log())

    def test_a_crash_loses_no_backlog(self):
        """The samples after the checkpoint name their series by references."""
        node = self.start()
        write(node, NOW_MS)
        node.await_idle()
        write(node, NOW_MS + 5000)
        node.kill()
        node.start().wait_for("/-/ready").await_idle()
        write(node, NOW_MS + 10000)
        self.assertEqual(node.stop(), 0)
        node = self.replace(node)
        self.assertEqual([counts(node, NOW_MS + ms) for ms in (0, 5000, 10000)], [ALL] * 3)

    def test_histograms_exemplars_and_metadata(self):
        node = self.start()
        native = histogram(NOW_MS, 3, 1.5, positive=[(0, [1, 2])])
        series = [
            ({"__name__": "c_total"}, [(NOW_MS, 7.0)], [({"trace_id": "abc"}, 1.0, NOW_MS)], (1, "Its help.", "")),
            ({"__name__": "h"}, [], [], None, native),
        ]
        self.assertEqual(node.write(v2_request(series), V2, tenant="a").status, 204)

        def answers():
            return [
                node.query('{__name__=~"c_total|h"}[1m]', NOW_MS / 1000, "a"),
                node.get("/api/v1/query_exemplars", "a", query="c_total").json()["data"],
                node.get("/api/v1/metadata", "a").json()["data"],
            ]

        before = answers()
        self.assertEqual([len(answer) for answer in before], [2, 1, 1])
        node.await_idle()
        node = self.replace(node)
        self.assertEqual(answers(), before)

    def test_a_push_whose_labels_exceed_the_limit_of_one(self):
        """The first samples are deleted, so the replay meets all series in one record."""
        node, padding = self.start(), {"p%d" % n: str(n) * 2000 for n in range(10)}
        series = [{"__name__": "m", "n": str(n), **padding} for n in range(1800)]

        def send(some, ms):
            body = v2_request([(labels, [(ms, 1.0)], [], None) for labels in some])
            self.assertEqual(node.write(body, V2, tenant="a").status, 204)

        for first in range(0, len(series), 300):
            send(series[first : first + 300], NOW_MS - 5000)
        admin(node, "tsdb/delete_series?match[]=m&end=%d" % (NOW_MS // 1000 - 1))
        send(series, NOW_MS)
        node.await_idle()
        self.assertEqual(self.replace(node).query("count(m)", NOW_MS / 1000, "a")[0]["value"][1], "1800")

    def test_a_replay_ends_although_its_labels_alone_exceed_the_memory_limit(self):
        """Its flushes also come before an older period, in which a point has replaced another."""
        requests, series = 16, 2000
        node = self.start()
        for value in (1, 2):
            line = b"point value=%d %d" % (value, (NOW_MS - 5000) * MS)
            self.assertEqual(node.request("POST", "/write", line, {"X-Scope-OrgID": "b"}).status, 204)
        node.await_idle()
        self.assertEqual(node.stop(), 0)
        node.start().wait_for("/-/ready")
        for request in range(requests):
            ids = (("%d-%d" % (request, n)).ljust(2000, "x") for n in range(series))
            body = b"".join(v1_series({"__name__": "flood", "id": each}, [(NOW_MS, 1.0)]) for each in ids)
            self.assertEqual(answered(lambda: node.write(body, tenant="b")).status, 204)
        node.await_idle()
        write(node, NOW_MS)
        node.await_idle()
        self.settings += "storage: {memory_limit: 64MiB}\n"
        node = self.replace(node)
        self.assertEqual(counts(node, NOW_MS), ALL)
        self.assertEqual(node.query("count(flood)", NOW_MS / 1000, "b")[0]["value"][1], str(requests * series))
        self.assertEqual(values(node, '{__name__=~"point.*"}[1m]', NOW_MS, "b"), ["2"])

    def test_a_write_that_is_too_large_with_its_labels_is_replayed(self):
        def body(ms, buckets):
            sample = histogram(ms, sum(buckets), 1.0, positive=[(0, buckets)], integers=False)
            labels = ({"__name__": "h", "id": str(n).ljust(1000, "x")} for n in range(4000))
            return b"".join(v1_series(each, [], histograms=[sample]) for each in labels)

        self.settings = "shards: 1\n"
        node = self.start()
        for ms, buckets in (NOW_MS - 1000, [1.0]), (NOW_MS, [1 / (n + 3) for n in range(950)]):
            flush(node)  # The series stay known, so the second push has no labels.
            self.assertEqual(node.write(body(ms, buckets), tenant="b").status, 204)
        node.await_idle()
        found = self.replace(node).query("count(count_over_time(h[1m]) == 2)", NOW_MS / 1000, "b")
        self.assertEqual([each["value"][1] for each in found], ["4000"])

    def test_what_a_limit_has_rejected_stays_out(self):
        self.settings = tiers.SETTINGS + "limits: {max_global_series_per_user: 2}\n"
        node = self.start()
        for n, status in enumerate([204, 204, 400]):
            reply = node.write(v1_series({"__name__": "m", "n": str(n)}, [(NOW_MS, 1.0)]), tenant="a")
            self.assertEqual(reply.status, status)
        node.await_idle()
        self.settings = tiers.SETTINGS + "limits: {max_global_series_per_user: 1}\n"
        self.assertEqual(counts(self.replace(node), NOW_MS)[0], 2)

    def test_deltas_are_added_once(self):
        node = self.start()
        for age_ms, value in (3000, 5), (2000, 2), (2000, 2):
            send_delta(node, NOW_MS - age_ms, value)
        node.await_idle()
        node = self.replace(node)
        for age_ms, value in (2000, 2), (1000, 1):  # The sender repeats a point whose response it has missed.
            send_delta(node, NOW_MS - age_ms, value)
        self.assertEqual(values(node, "sales_total[1m]", NOW_MS), ["5", "2", "1"])

    def test_rules_fill_their_gap(self):
        rules = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "rules.yml")
        group = "- {name: %s, interval: 500ms, rules: [{record: %s, expr: '%s'}]}\n"
        rules.write_text("groups:\n" + group % ("one", "r:one", "vector(1)") + group % ("two", "r:two", "2 * r:one"))
        self.settings += "ruler: {rule_files: ['%s']}\n" % rules
        clock = self.enterContext(contextlib.closing(Clock()))

        def times(node, metric):
            found = node.query(metric + "[1h]", time.time() + clock.seconds)
            return [round(1000 * float(seconds)) for series in found for seconds, _ in series["values"]]

        def has_no_gap(metric):
            found = times(successor, metric)
            return len(found) > 1200 and steps(found) == {500}

        def steps(found):
            return {later - earlier for earlier, later in itertools.pairwise(found)}

        node = self.start(env=clock.env)
        wait_until(lambda: times(node, "r:two"))
        first_ms = times(node, "r:one")[0]
        node.await_idle()
        node.kill()
        clock.move(600)
        successor = self.start(env=clock.env, args=history.take_over(1))
        for metric in "r:one", "r:two":
            wait_until(lambda metric=metric: has_no_gap(metric))
        self.assertIn(first_ms, times(successor, "r:one"))

    def test_spans_are_counted_once(self):
        def await_totals():
            eventually(
                lambda: self.assertEqual(
                    traces.totals_of(node.query(traces.TOTALS_QUERY, time.time(), "a")), traces.calculated_totals(spans)
                )
            )

        self.settings = "span_metrics: {interval: 1s}\n"
        node, spans = self.start(), [Span(n, 1, time.time_ns() - MS) for n in range(1, 6)]
        traces.store(node, spans, tenant="a")
        await_totals()
        node.await_idle()
        node = self.replace(node)
        node.wait_for_log("span metrics lack those of the last")
        spans.append(Span(9, 1, time.time_ns() - MS, service="later"))
        traces.store(node, spans[-1:], tenant="a")
        await_totals()

    def test_a_pair_is_deduplicated_as_before(self):
        self.settings = tiers.SETTINGS + "shards: 1\nha: {replica_label: __replica__, cluster_label: cluster}\n"
        node = self.start()
        now_ms = int(time.time()) * 1000
        for step in range(20, 0, -1):
            for replica in "b" if 8 < step < 14 else "ba":
                labels = {"__name__": "up", "cluster": "eu", "__replica__": replica, "job": "j", "instance": "i"}
                ms = now_ms - step * 15000 + 4000 * (replica == "a")
                self.assertEqual(node.write(v1_series(labels, [(ms, float(ord(replica)))]), tenant="a").status, 204)
        before = values(node, "up[10m]", now_ms)
        self.assertLessEqual(len(before), 21)
        node.await_idle()
        node = self.replace(node)
        self.assertEqual(values(node, "up[10m]", now_ms), before)

    def test_a_replayed_sample_in_a_gap_of_a_pair_counts_once_the_series_goes_on(self):
        def send(replica, *steps):
            labels = {"__name__": "m", "__replica__": replica, "job": "j", "instance": "i"}
            samples = [(first_ms + step * 15000 + 4000 * (replica == "a"), 1) for step in steps]
            self.assertEqual(node.write(v1_series(labels, samples), tenant="a").status, 204)

        def count():
            return len(values(node, "m[10m]", first_ms + 300_000))

        self.settings = tiers.SETTINGS + "shards: 1\nha: {replica_label: __replica__}\n"
        node, first_ms = self.start(), int(time.time()) * 1000 - 300_000
        send("b", 0, 1, 2, 3, 4, 7, 8, 9, 10)
        flush(node)
        send("a", 5)
        send("b", 11)
        self.assertEqual(count(), 11)
        node.await_idle()
        # The new head has one sample of each replica, and so cannot know the scrape interval yet.
        node = self.replace(node)
        send("b", 12, 13)
        self.assertEqual(count(), 13)

    def test_it_can_be_turned_off(self):
        node = self.start("archive_interval: 0s")
        write(node, NOW_MS)
        node.await_idle()
        self.assertEqual(segments(self.store), [])
        self.assertEqual(counts(self.replace(node), NOW_MS), NONE)

    def test_an_idle_process_uploads_nothing(self):
        node = self.start("archive_interval: 1s")
        write(node, NOW_MS)
        node.await_idle()
        before = segments(self.store)
        time.sleep(1.5)
        node.await_idle()
        self.assertEqual(segments(self.store), before)


class Lifecycle(Case):
    def test_deleted_data_stays_deleted_and_later_data_stays(self):
        node = self.start()
        write(node, NOW_MS)
        node.await_idle()
        admin(node, "tsdb/delete_series?match[]=m{n=~'1|2'}")
        self.assertEqual(node.write(v1_series({"__name__": "m", "n": "2"}, [(NOW_MS, 9.0)]), tenant="a").status, 204)
        node.await_idle()
        for _ in range(2):
            node = self.replace(node)
            self.assertEqual(counts(node, NOW_MS), (COUNT - 1, COUNT, COUNT))
            self.assertEqual(values(node, "m{n=~'1|2'}[1s]", NOW_MS), ["9"])

    def test_lines_that_were_deleted_by_their_ids_stay_deleted(self):
        """With a filter on labels, the tombstone lists the lines. No block needs it, but only the archive."""
        node = self.start()
        write(node, NOW_MS)
        node.await_idle()
        request = {"query": '{app="a"} | n < 2', "start": NOW_MS // 1000 - 1, "end": NOW_MS // 1000}
        path = "/loki/api/v1/delete?" + urllib.parse.urlencode(request)
        self.assertEqual(answered(lambda: logs.post(node, path, b"", tenant="a")).status, 204)
        self.assertEqual(counts(node, NOW_MS), (COUNT, COUNT - 2, COUNT))
        node.await_idle()
        self.assertEqual(counts(self.replace(node), NOW_MS), (COUNT, COUNT - 2, COUNT))

    def test_a_covered_period_is_deleted(self):
        node = self.start()
        write(node, OLD_MS)
        node.await_idle()
        self.assertEqual(node.stop(), 0)  # That ends the period.
        node.start().wait_for("/-/ready").await_idle()
        self.assertNotEqual(segments(self.store), [])
        flush(node)
        eventually(lambda: (node.await_idle(), self.assertEqual(segments(self.store), [])))
        self.assertEqual(counts(self.replace(node)), ALL)

    def test_a_purge_erases_the_segments_with_deleted_data(self):
        node = self.start()
        write(node, NOW_MS)
        write(node, NOW_MS, "b")
        node.await_idle()
        before = set(segments(self.store))
        admin(node, "tsdb/delete_series?match[]=m")
        tiers.purge(node)
        eventually(lambda: (node.await_idle(), self.assertEqual(before & set(segments(self.store)), set())))
        node = self.replace(node)
        self.assertEqual((counts(node, NOW_MS), counts(node, NOW_MS, "b")), ((0, COUNT, COUNT), ALL))

    def test_a_deletion_that_is_repeated_after_an_undelete_holds_after_a_takeover(self):
        node = self.start()
        delete_lines_twice(node)
        node.await_idle()
        self.assertEqual(counts(self.replace(node), NOW_MS), (COUNT, 0, COUNT))

    def test_a_purge_of_empty_heads_leaves_no_flush_for_the_next_write(self):
        node = self.start()
        write(node, NOW_MS)
        node.await_idle()
        flush(node)
        admin(node, "tsdb/delete_series?match[]=m{n='1'}")
        tiers.purge(node)
        before = tiers.names(self.store)
        write(node, NOW_MS, "b")
        node.await_idle()
        self.assertEqual(tiers.names(self.store) - before, set())


class Faults(Case):
    """The first of these segments has the labels of all series."""

    TIMES = [NOW_MS + step * 5000 for step in range(4)]
    # Shards that attach at different moments are replayed apart, and each replay counts a loss.
    settings = tiers.SETTINGS + "shards: 1\n"

    def setUp(self):
        super().setUp()
        self.node = self.start()
        write(self.node, NOW_MS, "b")  # The first upload of a process does not wait for the interval.
        self.node.await_idle()
        earlier = segments(self.store)
        # Recovery points are whole seconds, so the later segments must be of another one.
        self.intact_s = int(time.time())
        wait_until(lambda: time.time() > self.intact_s + 1)
        for ms in self.TIMES:
            write(self.node, ms)
            self.node.await_idle()
        self.segments = segments(self.store)[len(earlier) :]
        admin(self.node, "blocks/purge")  # It has nothing to erase, but ends the period.
        write(self.node, NOW_MS + 5000, "b")
        self.node.await_idle()
        self.node.kill()

    def check_only_loses(self, path, word):
        code, text = history.store_command(self.store, "check")
        self.assertEqual(code, 3, text)
        self.assertRegex(text, "%s: .*%s" % (word, path.name))
        self.assertLessEqual(recovery_point_s(text), self.intact_s)
        node = self.replace(self.node)
        self.assertLessEqual(recovery_point_s(node.wait_for_log("recovered_until=")), self.intact_s)
        self.assertEqual([counts(node, ms) for ms in self.TIMES[1:]], [ALL] * 3)
        self.assertIn(word, node.wait_for_log(path.name))
        self.assertEqual(node.metrics()["tide_ingester_archive_segments_lost_total"], 1)

    def test_a_missing_segment_costs_only_its_own_writes(self):
        self.assertGreater(recovery_point_s(history.store_command(self.store, "show")[1]), self.intact_s)
        self.segments[0].unlink()
        self.assertLessEqual(recovery_point_s(history.store_command(self.store, "show")[1]), self.intact_s)
        self.check_only_loses(self.segments[0], "missing")

    def test_a_damaged_segment_costs_only_its_own_writes(self):
        self.segments[0].write_bytes(self.segments[0].read_bytes()[:-200] + bytes(200))
        self.check_only_loses(self.segments[0], "damaged")

    def test_a_reader_takes_segments_in_any_order(self):
        held = {path: path.rename(self.store + "-" + path.name) for path in segments(self.store)}
        reader = self.start("read_only: true")
        for path in reversed(held):
            held[path].rename(path)
            reader.await_idle()
        self.assertEqual([counts(reader, ms) for ms in self.TIMES], [ALL] * 4)


class Folder(Case):
    """The store is a mount point."""

    settings = tiers.SETTINGS + "shards: 1\n"

    def migrate(self, node, suffix="-2"):
        self.store += suffix
        self.reload(node, self.config(RARELY))

    def test_garbage_collection_does_not_take_it_for_an_empty_archive(self):
        node = self.start()
        write(node, NOW_MS)
        node.await_idle()
        admin(node, "tsdb/delete_series?match[]=m{n='1'}")
        node.await_idle()
        before = counts(node, NOW_MS)
        with unmounted(self.store):
            node.request("POST", "/api/v1/admin/await_idle?timeout=1")  # This makes a collection due.
            self.assertIn("is it mounted?", node.wait_for_log("failed to delete covered segments"))
        write(node, NOW_MS + 5000)
        eventually(node.await_idle)
        self.assertEqual(counts(self.replace(node), NOW_MS), before)

    def test_a_replay_does_not_take_its_segments_for_deleted(self):
        node = self.start()
        for step in range(20):
            body = b"".join(v1_series({"__name__": "m", "n": str(n)}, [(NOW_MS + step, 1.0)]) for n in range(3000))
            self.assertEqual(node.write(body, tenant="a").status, 204)
            node.await_idle()
        node.kill()
        node = Tidemark(config=self.config(RARELY), args=history.take_over())
        self.addCleanup(node.close)
        node.start()
        while not node.metrics().get("tide_ingester_archive_replayed_bytes_total"):
            self.assertTrue(node.alive())  # Any pause might miss the replay.
        with unmounted(self.store):
            time.sleep(1)
        eventually(node.await_idle)
        self.assertEqual(node.query("sum(count_over_time(m[1h]))", NOW_MS / 1000 + 1, "a")[0]["value"][1], "60000")

    def test_a_migration_does_not_copy_into_it(self):
        node = self.start()
        write(node, OLD_MS)
        flush(node)
        blocks = pathlib.Path(self.store, "a")
        hidden = blocks.rename(self.store + ".blocks")  # This keeps the migration open.
        self.migrate(node)
        node.wait_for_log("failed to migrate a block")
        node.stop()
        hidden.rename(blocks)
        with unmounted(self.store):
            node.start()
            self.assertIn("is it mounted?", node.wait_for_log("failed to determine which blocks must be migrated"))
        node.wait_for_log("migration is complete")
        shutil.rmtree(blocks)
        node.stop()
        self.assertEqual(counts(node.start().wait_for("/-/ready")), ALL)

    def test_a_previous_store_that_fails_stops_no_flush(self):
        node = self.start()
        write(node, OLD_MS)
        flush(node)
        node.stop()
        previous = pathlib.Path(self.store)
        volume = previous.rename(self.store + ".volume")
        previous.symlink_to(previous)  # Each access fails.
        self.store += "-2"
        pathlib.Path(node.config_path).write_text(self.config(RARELY))
        node.start().wait_for("/-/ready")
        write(node, NOW_MS)
        flush(node)
        self.assertTrue(list(pathlib.Path(self.store).glob("a/**/*")))
        previous.unlink()
        volume.rename(previous)
        node.wait_for_log("migration is complete")
        self.assertEqual((counts(node), counts(node, NOW_MS)), (ALL, ALL))

    def test_the_gap_of_a_migration_lasts_through_a_crash(self):
        node = self.start()
        write(node, NOW_MS)
        node.await_idle()
        self.migrate(node)
        node.wait_for_log("migration is complete")
        node.kill()
        node.start().wait_for("/-/ready")
        write(node, NOW_MS + 5000)
        node.await_idle()
        self.assertGreater(node.metrics()["tide_ingester_archive_gap_seconds"], 0)


class Reader(Case):
    def test_it_follows_writes_deletions_and_flushes_and_takes_over(self):
        def check(expected):
            node.await_idle()
            reader.await_idle()
            self.assertEqual(history.answered_counts(reader), expected)

        # The reader keeps flushed samples in its heads for as long as a query may take.
        self.settings = tiers.SETTINGS + "query: {timeout: 2s}\n"
        node = self.start()
        write(node, OLD_MS)
        node.await_idle()
        reader = self.start("read_only: true")
        check((ALL, NONE))
        admin(node, "tsdb/delete_series?match[]=m{n='1'}")
        write(node, NOW_MS)
        check(history.EXPECTED)
        flush(node)
        check(history.EXPECTED)
        eventually(lambda: self.assertEqual(reader.head_samples("a"), 0))
        check(history.EXPECTED)
        write(node, NOW_MS + 5000)
        node.await_idle()
        node.kill()
        reader.stop()
        self.settings = tiers.SETTINGS
        pathlib.Path(reader.config_path).write_text(self.config("take_over: 1"))
        reader.start().wait_for("/-/ready").await_idle()
        self.assertEqual(
            (counts(reader), counts(reader, NOW_MS), counts(reader, NOW_MS + 5000)), (*history.EXPECTED, ALL)
        )

    def test_old_items_after_each_flush_do_not_keep_the_flushed_ones_in_its_heads(self):
        self.settings = tiers.SETTINGS + "shards: 1\nquery: {timeout: 1s}\n"
        node = self.start()
        node.await_idle()
        reader = self.start("read_only: true")
        times = []
        while not times or reader.metrics()["tide_traces_head_spans"] > COUNT * len(times) // 2:
            self.assertLess(len(times), 16)
            times += [NOW_MS - 7_200_000 + 5000 * len(times), OLD_MS + 5000 * len(times)]
            write(node, times[-2])
            node.await_idle()
            reader.await_idle()
            flush(node)
            write(node, times[-1])
            node.await_idle()
            reader.await_idle()
            time.sleep(1.3)  # It keeps flushed items for as long as a query may take.
            reader.await_idle()
        self.assertEqual([counts(reader, ms) for ms in times], [ALL] * len(times))

    def test_a_takeover_brings_back_nothing_that_was_purged_while_it_was_away(self):
        node = self.start()
        write(node, NOW_MS)
        node.await_idle()
        reader = self.start("read_only: true")
        reader.await_idle()
        reader.stop()
        admin(node, "tsdb/delete_series?match[]=m{n='1'}")
        tiers.purge(node)
        eventually(lambda: (node.await_idle(), self.assertEqual(segments(self.store), [])))
        node.await_idle()
        node.kill()
        pathlib.Path(reader.config_path).write_text(self.config("take_over: 1"))
        reader.start().wait_for("/-/ready").await_idle()
        self.assertEqual(counts(reader, NOW_MS), (COUNT - 1, COUNT, COUNT))


class Tiering(Case):
    def config(self, more):
        return QUIET + tiers.config(self.store, "after: 30d") + "blocks: {%s}\n" % more

    def test_a_purge_erases_the_segments_and_costs_no_other_tenant_its_data(self):
        node = self.start()
        write(node, NOW_MS - 20 * tiers.DAY_MS, "b")
        flush(node)
        write(node, NOW_MS + 300_000, "b")  # The clock of this sender is ahead.
        delete_lines_twice(node)
        node.await_idle()
        before = set(segments(self.store))
        tiers.purge(node)
        eventually(lambda: (node.await_idle(), self.assertEqual(before & set(segments(self.store)), set())))
        self.assertEqual(node.metrics()["tide_ingester_archive_gap_seconds"], 0)
        node = self.replace(node)
        self.assertEqual([counts(node, NOW_MS + ms, "b") for ms in (-20 * tiers.DAY_MS, 300_000)], [ALL, ALL])
        self.assertEqual(counts(node, NOW_MS), (COUNT, 0, COUNT))


class Bucket(Case):
    @classmethod
    def setUpClass(cls):
        cls.server = Server("127.0.0.1", "blocks")
        cls.addClassCleanup(cls.server.close)

    def setUp(self):
        super().setUp()
        self.proxy = Proxy(self.server.port)
        self.addCleanup(self.proxy.close)
        self.store = "s3://blocks/" + self.id().rpartition(".")[2]

    def start(self, more=RARELY, env=(), **options):
        s3 = "s3: {endpoint: 'http://127.0.0.1:%d', path_style: true}" % self.proxy.port
        return super().start(more + ", " + s3, env=dict(env, **KEYS, no_proxy="*"), **options)

    def test_a_recent_snapshot_gives_no_short_answer_without_a_warning(self):
        node = self.start()
        self.roll_back(node)
        self.proxy.always["GET"] = change_answer(lambda *answer: time.sleep(0.05) or answer)
        path = "/api/v1/query?" + urllib.parse.urlencode({"query": "m[1s]", "time": (NOW_MS + 5500) / 1000})
        node.start()
        answer = answered(lambda: node.request("GET", path, headers={"X-Scope-OrgID": "a"})).json()
        self.assertTrue(len(answer["data"]["result"]) == COUNT or WARNING in str(answer.get("warnings")), answer)

    def test_writes_go_on_while_it_is_away(self):
        node = self.start("archive_interval: 1s")
        node.await_idle()
        self.proxy.always["PUT"] = say(403)
        write(node, NOW_MS)
        node.wait_for_log("failed to upload to the WAL archive")
        write(node, NOW_MS + 5000)
        wait_until(lambda: node.metrics()["tide_ingester_archive_lag_seconds"] > 1)
        self.proxy.always.clear()
        wait_until(lambda: node.metrics()["tide_ingester_archive_lag_seconds"] == 0)
        node = self.replace(node)
        self.assertEqual((counts(node, NOW_MS), counts(node, NOW_MS + 5000)), (ALL, ALL))

    def test_segments_that_cannot_be_read_stop_no_flush_if_it_is_off(self):
        node = self.start()
        write(node, NOW_MS)
        node.await_idle()
        node.kill()
        self.proxy.always["GET"] = refuse(r"store/wal/\d")
        node.start().wait_for_log("blocks.archive_interval=0s")
        self.assertEqual(node.metrics()["tide_ingester_manifests_written_total"], 0)
        self.reload(node, pathlib.Path(node.config_path).read_text().replace(RARELY, "archive_interval: 0s"))
        flush(node)

    def test_an_undelete_that_a_crash_interrupts_brings_nothing_back_with_a_takeover(self):
        def crash_at_manifest(client, request, ask):
            if "/store/manifests/" in request.path:
                node.kill()
                return None
            return change_answer(lambda *answer: answer)(client, request, ask)

        def crash_in_undelete():
            node.await_idle()
            self.proxy.always["PUT"] = crash_at_manifest
            with contextlib.suppress(OSError):
                admin(node, UNDELETE)
            wait_until(lambda: not node.alive())
            self.proxy.always.clear()
            self.assertEqual(counts(node.start().wait_for("/-/ready"), OLD_MS), ALL)

        self.settings = tiers.SETTINGS + "shards: 1\n"
        node = self.start()
        delete_lines_twice(node, crash_in_undelete)
        node.await_idle()
        self.assertEqual(counts(self.replace(node), NOW_MS), (COUNT, 0, COUNT))

    def test_a_backlog_that_overflows_is_a_gap_until_a_flush(self):
        def gap_s():
            return node.metrics()["tide_ingester_archive_gap_seconds"]

        node = self.start("archive_interval: 1s")
        self.proxy.always["PUT"] = refuse("/store/wal/")
        write(node, NOW_MS)
        node.wait_for_log("failed to upload to the WAL archive")
        write(node, NOW_MS + 5000)  # This is in the backlog, behind the segment that waits for its upload.
        # Metadata is the cheapest way to fill a backlog, because a request has each text only once.
        text = "XX".ljust(TEXT_BYTES, "x")
        body = v2_request([({"__name__": "m%d" % n}, [(NOW_MS, 1.0)], [], (2, text, text)) for n in range(METRICS)])
        for request in range(BACKLOG_BYTES_MAX // (METRICS * 2 * TEXT_BYTES) + 2):
            changed = body.replace(b"XXx", b"%02dx" % request)
            self.assertEqual(answered(lambda: node.write(changed, V2, tenant="b")).status, 204)
        self.assertGreater(gap_s(), 0)
        write(node, NOW_MS + 10000)
        self.proxy.always.clear()
        wait_until(lambda: node.metrics()["tide_ingester_archive_lag_seconds"] == 0)
        self.assertGreater(gap_s(), 0)
        flush(node)
        wait_until(lambda: gap_s() == 0)
        write(node, NOW_MS + 15000)
        node.await_idle()
        node = self.replace(node)
        self.assertEqual([counts(node, NOW_MS + ms) for ms in (0, 5000, 10000, 15000)], [ALL] * 4)

    def test_blocks_that_no_manifest_lists_close_no_gap(self):
        self.settings = tiers.SETTINGS + "shards: 1\n"
        node = self.start("archive_interval: 0s")
        write(node, NOW_MS)
        written_s = time.time()
        self.assertEqual(node.stop(), 0)
        node = self.start("archive_interval: 1s", data_dir=node.data_dir)
        node.await_idle()
        self.proxy.always["PUT"] = refuse("/store/manifests/")
        reply = node.request("POST", "/api/v1/admin/backup", headers={"X-Scope-OrgID": "a"})
        self.assertEqual((reply.status, node.block_stats("a")["samples"]), (500, COUNT))  # Only the manifest fails.
        wait_until(lambda: time.time() > written_s + 2)  # Recovery points are whole seconds.
        write(node, NOW_MS + 5000)
        wait_until(lambda: node.metrics()["tide_ingester_archive_lag_seconds"] == 0)
        node.kill()
        self.proxy.always.clear()
        node = self.replace(node)
        self.assertEqual((counts(node, NOW_MS), counts(node, NOW_MS + 5000)), (NONE, ALL))
        self.assertLess(recovery_point_s(node.wait_for_log("recovered_until=")), written_s)

    def test_a_replay_serves_old_data_accepts_writes_and_warns(self):
        def warnings(ms):
            return node.get("/api/v1/query", "a", query="m[1s]", time=ms / 1000).json().get("warnings", [])

        node = self.start()
        write(node, OLD_MS)
        flush(node)
        self.assertEqual(node.stop(), 0)
        node.start().wait_for("/-/ready")
        for step in range(3):
            write(node, NOW_MS + step * 5000)
            node.await_idle()
        node.kill()
        self.proxy.always["GET"] = refuse("/store/wal/.*-0001$")
        node = self.start(args=history.take_over())
        write(node, NOW_MS + 20000)
        self.assertEqual((counts(node), warnings(OLD_MS)), (ALL, []))
        self.assertIn(WARNING, warnings(NOW_MS + 5000)[0])
        self.expect_partial_traces(node, known_id=NOW_MS + 20000)
        self.assertIn(WARNING.encode(), node.get("/api/v1/metadata", "a").body)
        self.expect_refusals_without_retries(node)
        self.proxy.always.clear()
        node.await_idle()
        self.assertEqual(warnings(NOW_MS + 5000), [])
        self.assertEqual([counts(node, NOW_MS + ms) for ms in (0, 5000, 10000, 20000)], [ALL] * 4)

    def test_the_newest_minutes_answer_before_the_rest_of_their_period(self):
        def answer(ms):
            return node.get("/api/v1/query", "a", query="count(m)", time=ms / 1000).json()

        def refuse_older_records(client, request, ask):
            is_beyond_header = not request.headers.get("range", "bytes=0-").startswith("bytes=0-")
            return refuse(largest.path if is_beyond_header else "^$")(client, request, ask)

        node = self.start()
        for ms in EARLIER_MS - 60000, EARLIER_MS - 50000:
            write(node, ms)
            node.await_idle()
        # This segment is too large to be read with its header, and has no definitions.
        noise = random.Random(1)
        samples = [(EARLIER_MS - 40000 + n, noise.random()) for n in range(30000)]
        self.assertEqual(node.write(v1_series({"__name__": "m", "n": "0"}, samples), tenant="a").status, 204)
        node.await_idle()
        write(node, NOW_MS)
        node.await_idle()
        node.kill()
        largest = max(self.proxy.seen("PUT"), key=lambda request: len(request.body))
        self.proxy.always["GET"] = refuse_older_records
        node = self.start(args=history.take_over())
        eventually(lambda: self.assertNotIn("warnings", answer(NOW_MS)))
        self.assertEqual(counts(node, NOW_MS), ALL)
        self.assertIn(WARNING, answer(EARLIER_MS)["warnings"][0])
        self.proxy.always.clear()
        node.await_idle()
        self.assertEqual(len(values(node, 'm{n="0"}[1h]', NOW_MS)), len(samples) + 3)

    def expect_refusals_without_retries(self, node):
        """These responses have no place for a warning. While they waited, other queries would have no thread."""
        retries = node.metrics()["tide_querier_query_retries_total"]
        body = snappy(read_request(NOW_MS, NOW_MS + 10000, "m", streamed=False))
        headers = {"X-Scope-OrgID": "a", "Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
        for reply in node.request("POST", "/api/v1/read", body, headers), node.get("/federate", "a", match="m"):
            self.assertEqual((reply.status, WARNING.encode() in reply.body), (503, True), reply)
        self.assertEqual(node.metrics()["tide_querier_query_retries_total"], retries)

    def expect_partial_traces(self, node, known_id):
        headers = {"X-Scope-OrgID": "a", "Accept": "application/protobuf"}
        for path, trace_id, status in ("v2/traces", known_id, 200), ("v2/traces", 1, 200), ("traces", known_id, 503):
            reply = node.request("GET", "/tempo/api/%s/%032x" % (path, trace_id), headers=headers)
            self.assertEqual((reply.status, WARNING.encode() in reply.body), (status, True), reply)
        (trace,) = node.get("/jaeger/api/traces/%032x" % known_id, "a").json()["data"]
        self.assertEqual([WARNING in "".join(part["warnings"]) for part in (trace, trace["spans"][0])], [True] * 2)
        search = {"query.service_name": "none", "query.start_time_min": "2020-01-01T00:00:00Z"}
        reply = node.get("/jaeger/api/v3/traces", "a", **search, **{"query.start_time_max": "2200-01-01T00:00:00Z"})
        self.assertIn(WARNING.encode(), reply.body)

    def test_a_tail_gets_lines_that_are_replayed_long_after_their_push(self):
        clock = self.enterContext(contextlib.closing(Clock()))
        self.settings = tiers.SETTINGS + "shards: 1\n"
        node, now_ns = self.start(), time.time_ns()
        for line in "early", "late", "last":
            self.assertEqual(logs.push(node, [({"app": "a"}, [(now_ns, line)])], "a").status, 204)
            node.await_idle()
        node.kill()
        self.proxy.always["GET"] = refuse("/store/wal/.*-0001$")
        clock.move(300)
        node = self.start(args=history.take_over(), env=clock.env)
        with Tail(node, '{app="a"}', {"X-Scope-OrgID": "a"}) as tail:
            tail.lines_until("early")
            self.proxy.always.clear()
            tail.lines_until("late")

    def test_deltas_and_exemplars_that_overtake_a_replay_hide_no_older_ones(self):
        self.settings = tiers.SETTINGS + "shards: 1\n"
        node = self.start()
        for step, delta in enumerate((1000, 500, 200)):
            send_delta(node, EARLIER_MS + step * 5000, delta)
            send_exemplar(node, EARLIER_MS + step * 5000, delta)
            node.await_idle()
        node.kill()
        (stuck,) = {put.path for put in self.proxy.seen("PUT") if re.search("/store/wal/.*-0001$", put.path)}
        self.proxy.always["GET"] = refuse(stuck + "$")
        node = self.start(args=history.take_over())
        wait_until(lambda: values(node, "sales_total[1m]", EARLIER_MS + 20000) == ["1000"])
        send_delta(node, EARLIER_MS + 20000, 5)
        send_exemplar(node, EARLIER_MS + 20000, 5)
        self.proxy.always.clear()
        node.await_idle()
        self.assertEqual(values(node, "sales_total[1m]", EARLIER_MS + 20000), ["1000", "500", "200", "5"])
        (found,) = node.get("/api/v1/query_exemplars", "a", query="c_total").json()["data"]
        self.assertEqual([exemplar["value"] for exemplar in found["exemplars"]], ["1000", "500", "200", "5"])
        node.stop()
        self.assertNotRegex(node.whole_log(), "replayed spans")

    def test_a_migration_waits_for_a_replay_from_the_previous_store(self):
        node = self.start()
        for step in range(3):
            write(node, NOW_MS + step * 5000)
            node.await_idle()
        node.kill()
        self.proxy.always["GET"] = refuse("/store/wal/.*-0001$")
        node = self.start(args=history.take_over())
        node.wait_for_log("failed to replay the WAL archive")
        config = pathlib.Path(node.config_path).read_text()
        self.reload(node, config.replace(self.store, self.store + "-2"))
        self.proxy.always.clear()
        node.await_idle()
        self.assertEqual([counts(node, NOW_MS + ms) for ms in (0, 5000, 10000)], [ALL] * 3)


if __name__ == "__main__":
    unittest.main()

"""One process runs a Prometheus configuration. tests/clients/test_scraping.py compares it with Prometheus."""
import gzip
import itertools
import json
import pathlib
import queue
import random
import ssl
import subprocess
import tempfile
import threading
import time
import unittest

import certificates
from alertmanager import Alertmanager
from targets import Handler, Response, Scraper, Targets, scrape_times, targets_of, write_json
from tidemark import PROGRAM
from waiting import eventually, wait_until

DROP_ALL = [{"action": "drop"}]


def packed(body):
    body = body.encode() if isinstance(body, str) else body
    return Response(gzip.compress(body, 1), headers={"Content-Encoding": "gzip"})


class Test(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.server = self.enterContext(Targets({"a": "x 1\ny 1\n", "b": "x 2\n"}))
        self.scripts = self.server.scripts

    def start(self, *jobs, **options):
        self.tide = self.enterContext(Scraper(*jobs, **options))

    def expect(self, read, expected):
        eventually(lambda: self.assertEqual(read(), expected))


class Configuration(Test):
    def check(self, text):
        (path := self.folder / "p.yml").write_text(text)
        done = subprocess.run([PROGRAM, "check-config", "--prometheus.config", path], capture_output=True, text=True)
        return done.returncode, done.stdout + done.stderr

    def test_errors_have_a_place_and_advice(self):
        job = "scrape_configs:\n- job_name: a\n  "
        for text, says in {
            "remote_write: [{url: x}]": "p.yml: 1:1: remote_write is not supported: Tidemark does not forward",
            job + "ec2_sd_configs: [{}]": "3:3: ec2_sd_configs is not supported: list these targets through",
            job + "oauth2: {client_id: a}": "3:11: oauth2: token_url must begin with",
            job + "consul_sd_configs: [{token: a, bearer_token: b}]": "3:23: only one of token, authorization",
            job + "scrape_intervall: 1s": '3:3: unknown key "scrape_intervall"',
            job + "scrape_timeout: 2m": "2:3: scrape_timeout is longer",
            job + "kubernetes_sd_configs: [{role: pods}]": "3:27: kubernetes_sd_configs: the role must be",
            job + "static_configs: [{targets: ['http://a']}]": "3:20: a target must be HOST:PORT",
            job + "\n- job_name: a": '4:3: the job "a" occurs twice',
            "alerting: {alertmanagers: [{scheme: ftp}]}": "p.yml: 1:28: the scheme must be",
            "otlp: {promote_all_resource_attributes: true}": "1:1: otlp is not supported: move the section",
        }.items():
            code, output = self.check(text)
            self.assertEqual(code, 1, text)
            self.assertIn(says, output)

    def test_what_has_no_effect_gives_a_warning(self):
        (self.folder / "r.yml").write_text("groups: [{name: g, concurrency: 2}]")
        job = "scrape_configs:\n- job_name: a\n  "
        for text, says in {
            "storage: {tsdb: {retention: {time: 24h}}}": r"tsdb.retention.*p.yml:1:29 .*use --retention",
            "storage: {exemplars: {max_exemplars: 5}}": "storage has no effect",
            "runtime: {gogc: 50}": "runtime has no effect",
            "tracing: {endpoint: 'a:1'}": "tracing has no effect",
            "global: {query_log_file: q.log}": "query_log_file has no effect",
            job + "scrape_failure_log_file: f.log": "scrape_failure_log_file has no effect",
            job + "static_configs: [{targets: ['localhost:9090']}]": "probably Prometheus itself.*p.yml:3:20",
            "scrape_config_files: ['jobs/*.yml']": r"matches no file.*jobs/\*.yml",
            "rule_files: ['rules/*.yml']": r"matches no file.*rules/\*.yml",
            "rule_files: [/etc/config/recording_rules.yml]": "matches no file.*/etc/config/recording_rules.yml",
            "rule_files: [r.yml]": "have no effect.*r.yml keys=concurrency",
        }.items():
            code, output = self.check(text)
            self.assertEqual((code, output.count("level=warn")), (0, 1), output)
            self.assertRegex(output, says)

    def test_pods_take_a_selector_of_nodes(self):
        text = "scrape_configs: [{job_name: a, kubernetes_sd_configs: [{role: %s, selectors: [{role: node}]}]}]"
        self.assertEqual([self.check(text % role)[0] for role in ("pod", "service")], [0, 1])

    def test_empty_sections_and_included_files(self):
        (self.folder / "more.yaml").write_text("scrape_configs: [{job_name: a}, {job_name: b}]")
        code, output = self.check("global:\nrule_files:\nremote_write: []\nscrape_config_files: ['*.yaml']")
        self.assertEqual((code, output.partition(" ")[2]), (0, "is valid: 2 jobs and 0 rules found\n"))

    def test_a_sample_becomes_an_alert_of_its_tenant(self):
        alertmanager = Alertmanager()
        self.addCleanup(alertmanager.close)
        self.scripts["sd"] = json.dumps([{"targets": ["127.0.0.1:%d" % alertmanager.port]}])
        write_json(self.folder / "r.yml", {"groups": [{"name": "g", "rules": [{"alert": "X", "expr": "sum(x)"}]}]})
        self.start(
            self.server.job("a"),
            args=["--set", "scraper.tenant=t", "--set", "scraper.store_external_labels=true"],
            rule_files=[str(self.folder / "r.yml")],
            alerting={"alertmanagers": [{"http_sd_configs": [{"url": "http://%s/sd" % self.server.address}]}]},
            **{"global": {"scrape_interval": "1s", "evaluation_interval": "1s", "external_labels": {"site": "s"}}},
        )
        self.assertEqual(wait_until(lambda: alertmanager.told("X"))[0]["labels"], {"alertname": "X", "site": "s"})
        self.expect(lambda: self.tide.now("x + up", "site", tenant="t"), {"s": 2})
        self.assertEqual(len(self.tide.get("/api/v1/targets", tenant="t").json()["data"]["activeTargets"]), 1)
        self.assertEqual(targets_of(self.tide), [])


class Scrapes(Test):
    def test_the_next_process_warns_of_a_kill(self):
        self.start(self.server.job("a"))
        for end, warnings in (self.tide.stop, 0), (self.tide.kill, 1):
            self.tide.wait_for("/-/ready")
            end()
            self.tide.start().wait_for("/-/ready")
            self.tide.stop()  # It writes the rest of its log.
            self.assertEqual(self.tide.whole_log().count("did not stop cleanly"), warnings)
            self.tide.start()

    def test_a_bad_target_costs_only_its_own_scrape(self):
        noise = random.Random(1).randbytes(1 << 21)
        bad = {
            "hangs": (Handler.hang, "timed out"),
            "endless": (lambda handler: handler.stream(itertools.repeat(noise)), "this was the largest"),
            "many": (packed("".join("x%d 1\n" % n for n in range(300000))), "more memory than scraper.max_scrape"),
            "bomb": (packed(b"#%1022d\n" % 1 * (1 << 14)), "body size limit"),
            "cut": (Response(packed("x 1\n" * 200000).body[:-9], headers={"Content-Encoding": "gzip"}), "cut off"),
            "trailers": (
                Response(b"0\r\n" + b"X: %1000d\r\n" % 1 * 1100, headers={"Transfer-Encoding": "chunked"}),
                "trailers",
            ),
            "malformed": ("x 1\ny one\n", "line 2: the value is not a number"),
            "html": (Response("<p>", "text/html"), "fallback_scrape_protocol"),
            "fails": (Response("x 1\n", status=503), "HTTP status 503"),
        }
        self.scripts |= {name: script for name, (script, _) in bad.items()}
        job = self.server.job("all", "a", *bad, body_size_limit="8MB")
        self.start(job, args=["--set", "scraper.max_scrape_memory=16MiB"])
        for name, (_, says) in bad.items():
            eventually(
                lambda: self.assertIn(
                    says, {t["labels"]["instance"]: t["lastError"] for t in targets_of(self.tide)}.get(name, "")
                )
            )
        self.expect(lambda: self.tide.now("up"), {"a": 1, **dict.fromkeys(bad, 0)})
        self.assertEqual(self.tide.now("max_over_time(x[1h])"), {"a": 1})
        self.assertEqual(self.tide.stop(), 0)

    def test_large_responses_take_turns(self):
        body = b"#" + b"-" * (17 << 20) + b"\nx 3\n"
        self.scripts |= {"plain": body, "gzip-1": packed(body), "gzip-2": packed(body)}
        job = self.server.job("all", "a", "plain", "gzip-1", "gzip-2", scrape_interval="3s")
        self.start(job, args=["--set", "scraper.max_scrape_memory=128MiB"])
        self.expect(lambda: self.tide.now("max_over_time(x[1h])"), {"a": 1, "plain": 3, "gzip-1": 3, "gzip-2": 3})
        self.assertEqual(self.tide.stop(), 0)

    def test_a_response_larger_than_its_memory_is_stored_whole_or_not_at_all(self):
        def pods(first, value):
            lines = ('pod{n="%d",pad="%s"} %d\n' % (n, "x" * 2000, value) for n in range(first, 10000))
            return "".join(lines)

        # Each step is served until the store shows its result.
        self.scripts["a"] = pods(0, 1)
        job = self.server.job("a", scrape_interval="2s")
        self.start(job, args=["--set", "scraper.max_scrape_memory=16MiB"])
        self.expect(lambda: self.tide.now("sum(pod)"), {None: 10000})
        self.scripts["a"] = packed(pods(0, 7) + "last one\n")
        wait_until(lambda: "line 10001: " in targets_of(self.tide)[0]["lastError"])
        self.scripts["a"] = packed(pods(6000, 2))
        self.expect(lambda: self.tide.now("count(pod == 2) + count(pod)"), {None: 8000})
        self.assertEqual(self.tide.now("max(max_over_time(pod[1h]))"), {None: 2})

    def test_dropped_metadata_is_logged(self):
        self.scripts["a"] = "".join("# HELP m%d %s\nm%d 1\n" % (n, "x" * 1000, n) for n in range(4500))
        self.start(self.server.job("a", scrape_interval="2s"))
        self.tide.wait_for_log("a target has too much metadata")

    def test_a_target_cannot_change_the_past(self):
        now = int(time.time())
        self.scripts["a"] = "".join('x{hours="%d"} 1 %d000\n' % (n, now - n * 3600) for n in (0, 2, 48))
        for args, stored in ((), {"0"}), (("--set", "scraper.max_sample_age=1d"), {"0", "2"}):
            self.start(self.server.job("a"), args=args)
            self.expect(lambda: set(self.tide.now("last_over_time(x[3d])", "hours")), stored)
            says = "older than scraper.max_sample_age"
            self.expect(lambda: [(t["health"], says in t["lastError"]) for t in targets_of(self.tide)], [("up", True)])
            self.assertRegex(self.tide.get("/metrics").body, rb"\ntide_scraper_refused_samples_total [1-9]")

    def test_a_replaced_target_marks_only_the_series_that_end(self):
        def job(path):
            rules = [{"target_label": "instance", "replacement": "pod"}]
            return self.server.job("j", path, relabel_configs=rules, scrape_interval="3s")

        self.start(job("a"))
        self.expect(lambda: self.tide.now("y"), {"pod": 1})
        self.assertEqual(self.tide.configure({"job_name": "j", "typo": 1}).status, 500)
        start = time.time()
        self.assertEqual(self.tide.configure(job("b")).status, 200)
        self.expect(lambda: self.tide.query("y", start + 200), [])
        gaps = self.tide.get("/api/v1/query_range", query="absent(up)", start=start, end=start + 60, step=0.01)
        self.assertEqual(gaps.json()["data"]["result"], [])
        self.assertEqual(self.tide.configure().status, 200)
        self.expect(lambda: self.tide.query('{job="j"}', start + 250), [])

    def test_a_longer_interval_leaves_no_gap(self):
        paths = ["longer%d" % n for n in range(10)]
        self.server.scripts.update(dict.fromkeys(paths, "x 1\n"))
        self.start(self.server.job("j", *paths, scrape_interval="1s"))
        wait_until(lambda: len(self.tide.now("up")) == len(paths))
        start = time.time()
        self.assertEqual(self.tide.configure(self.server.job("j", *paths, scrape_interval="5s")).status, 200)
        wait_until(lambda: len(self.tide.query("timestamp(up) > %f" % (start + 5), time.time())) == len(paths))
        gaps = self.tide.get("/api/v1/query_range", query="count(up) < 10", start=start, end=start + 10, step=0.05)
        self.assertEqual(gaps.json()["data"]["result"], [])

    def test_a_removed_target_marks_series_with_timestamps_and_with_other_labels(self):
        self.server.scripts["stamps"] = lambda _: 'x 1 %d\ny{job="other"} 1\n' % (time.time() * 1000 + 1)
        self.start(self.server.job("stamps", track_timestamps_staleness=True, honor_labels=True))
        wait_until(lambda: self.tide.now("x"))
        self.assertEqual(self.tide.configure().status, 200)
        self.expect(lambda: self.tide.query('{__name__=~"x|y"}', time.time()), [])
        self.tide.wait_for_log("has series without its labels")

    def test_a_stop_writes_all_scrapes_and_no_markers(self):
        self.start(self.server.job("a", scrape_interval="2s"))
        wait_until(lambda: self.server.requests["a", "tidemark"])
        self.assertEqual(self.tide.stop(), 0)
        self.tide.configure()
        self.tide.start()
        self.assertGreaterEqual(len(scrape_times(self.tide)["a"]), len(self.server.requests["a", "tidemark"]))
        self.assertEqual(list(self.tide.now("up")), ["a"])
        self.assertNotIn("stale markers are given up", self.tide.whole_log())

    def test_a_stop_warns_of_markers_that_are_not_due_yet(self):
        self.start(self.server.job("a", scrape_interval="5s"))
        wait_until(lambda: self.tide.now("up"))
        self.assertEqual(self.tide.configure().status, 200)
        wait_until(lambda: not targets_of(self.tide))
        self.assertEqual(self.tide.stop(), 0)
        self.assertRegex(self.tide.whole_log(), "stale markers are given up.* cause=stop")

    def test_tls_and_secrets_that_rotate(self):
        ca, cert, token = (str(self.folder / name) for name in ("ca", "cert", "token"))
        certificates.authority(ca, "ca")
        certificates.certificate(cert, ca, 1)
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=ca + ".pem")
        context.load_cert_chain(cert + ".pem", cert + ".key")
        context.verify_mode = ssl.CERT_REQUIRED
        server = self.enterContext(
            Targets({"a": lambda h: 'x{got="%(Authorization)s %(X-Key)s"} 1\n' % h.headers}, context)
        )
        tls = {"ca_file": ca + ".pem", "cert_file": cert + ".pem", "key_file": cert + ".key", "server_name": "tidemark"}
        secrets = {"authorization": {"credentials_file": token}, "http_headers": {"X-Key": {"files": [token]}}}
        self.start(
            server.job("a", scheme="https", tls_config=tls, **secrets), server.job("untrusted", "a", scheme="https")
        )
        for secret in (1, 2):
            write_json(token, secret)
            self.expect(lambda: self.tide.now("x", "got"), {"Bearer %d %d" % (secret, secret): 1})
        self.expect(lambda: self.tide.now("up", "job"), {"a": 1, "untrusted": 0})


class Limits(Test):
    def errors(self):
        return {target["labels"]["instance"]: target["lastError"] for target in targets_of(self.tide)}

    def wait_for_error(self, name, says):
        eventually(lambda: self.assertIn(says, self.errors().get(name, "")))

    def test_up_is_stored_with_too_many_labels(self):
        wide = self.server.job("wide", "b", "dead")
        for group in wide["static_configs"]:
            group["labels"] |= {"feature_%d" % n: "true" for n in range(90)}
        self.start(self.server.job("a"), wide)
        self.expect(lambda: self.tide.now("up"), {"a": 1, "b": 1, "dead": 0})
        self.wait_for_error("b", "max_label_names_per_series")
        # The shard of x may store the first scrape later than that of `up`.
        self.expect(lambda: (self.tide.now("x"), self.errors()["a"]), ({"a": 1}, ""))
        self.assertEqual(self.tide.configure(self.server.job("a")).status, 200)
        self.expect(lambda: self.tide.query('up{job="wide"}', time.time() + 200), [])

    def test_up_is_stored_beyond_the_series_limit(self):
        self.scripts["b"] = "".join('up{n="%d"} 1\n' % n for n in range(50))
        self.start(self.server.job("b"), args=["--set", "limits.max_global_series_per_user=20"])
        self.wait_for_error("b", "max_global_series_per_user")
        self.assertEqual(self.tide.configure(self.server.job("b"), self.server.job("dead")).status, 200)
        self.expect(lambda: self.tide.now('up{n=""}'), {"b": 1, "dead": 0})
        self.assertLessEqual(len(self.tide.now('up{n!=""}', "n")), 20)

    def test_the_rate_limit_costs_only_the_large_target(self):
        self.scripts["b"] = "".join('noise{n="%d"} 1\n' % n for n in range(20000))
        # The interval is also the timeout, and a single failed scrape would end the series of b for good.
        self.start(self.server.job("j", "a", "b", scrape_interval="3s"), args=["--set", "limits.ingestion_rate=10"])
        self.wait_for_error("b", "ingestion_rate")
        now = time.time()
        wait_until(lambda: sum(ups[-1][0] > now for ups in scrape_times(self.tide).values()) == 2)
        self.expect(lambda: self.tide.now('count_over_time(up{instance="a"}[1h]) - count_over_time(x[1h])'), {"a": 0})
        self.assertEqual(self.errors()["a"], "")
        # The first scrape has used up the tokens. A refused one ends no series.
        self.expect(lambda: self.tide.now("count(noise)"), {None: 20000})


class Rules(Test):
    def test_rules_wait_for_a_slow_scrape(self):
        serials = itertools.count()
        self.scripts["a"] = lambda _: time.sleep(0.6) or "x %d\n" % next(serials)
        group = {"name": "g", "interval": "250ms", "rules": [{"record": "r", "expr": "x"}]}
        write_json(self.folder / "r.yml", {"groups": [group]})
        self.start(self.server.job("a", scrape_interval="2s"), rule_files=[str(self.folder / "r.yml")])
        wait_until(lambda: self.tide.now("count_over_time(r[1h]) > 12"))
        for at, value in self.tide.query("r[1h]", time.time())[0]["values"]:
            self.assertEqual(value, self.tide.query("x", at)[0]["value"][1], at)


class Discovery(Test):
    """tests/kubernetes/scraping.py has a real API server. Here a script makes the failures that it does not."""

    def found(self, *names):
        targets = targets_of(self.tide, "dropped")
        return sorted(" ".join(one["discoveredLabels"].get(name, "-") for name in names) for one in targets)

    def warnings(self):
        return " ".join(self.tide.get("/api/v1/targets").json().get("warnings", []))

    def test_a_broken_file_keeps_its_targets(self):
        for name in "ab":
            write_json(self.folder / (name + ".json"), self.server.groups(name))
        files = {"files": [str(self.folder / "*.json")], "refresh_interval": "1s"}
        self.start({"job_name": "j", "file_sd_configs": [files], "relabel_configs": DROP_ALL})
        self.expect(lambda: self.found("instance"), ["a", "b"])
        (self.folder / "a.json").write_text("[{")
        wait_until(lambda: "a.json" in self.warnings())
        (self.folder / "b.json").unlink()
        self.expect(lambda: self.found("instance"), ["a"])

    def test_http_takes_any_json_and_nothing_else(self):
        bad = {
            "blank": "\n",
            "shape": '[{"targets": [["a"]]}]',
            "targets": json.dumps([{"targets": ["a"] * 100001}]),
            "values": "[%s{}]" % ("{}," * 2000000),
        }
        good = json.dumps([{"Targets": ["a"], "labels": {"x": "\N{ROCKET}"}}, {"targets": None}], indent="\t")
        self.scripts |= {name: [good, text] for name, text in bad.items()}
        configs = {
            name: {"url": "http://%s/%s" % (self.server.address, name), "refresh_interval": "1s"} for name in bad
        }
        self.start(*({"job_name": n, "http_sd_configs": [c], "relabel_configs": DROP_ALL} for n, c in configs.items()))
        self.expect(lambda: self.warnings().count(" fails: "), len(bad))
        self.assertEqual(self.found("x"), ["\N{ROCKET}"] * len(bad))
        self.scripts |= dict.fromkeys(bad, "null")
        self.expect(lambda: self.found("x"), [])

    def test_kubernetes_is_listed_again_when_a_watch_expires(self):
        def pod(number):
            spec = {"containers": [{"name": "c", "ports": [{"containerPort": 80}]}]}
            metadata = {"name": "p%d" % number, "namespace": "n", "resourceVersion": str(number)}
            return {"metadata": metadata, "spec": spec, "status": {"podIP": "fd00::%d" % number}}

        def api(handler):
            if "watch" in handler.params:
                versions.append(handler.params["resourceVersion"][0])
                return handler.stream(json.dumps(event).encode() + b"\n" for event in iter(events.get, None))
            at = int(handler.params.get("continue", [0])[0])
            metadata = {"resourceVersion": "9", "continue": str(at + 1) if at + 1 < len(pods) else ""}
            return json.dumps({"metadata": metadata, "items": [pod(pods[at])]}) if pods else Response("no", status=403)

        def expect(*numbers):
            self.expect(lambda: self.found("__address__"), ["[fd00::%d]:80" % n for n in numbers for _ in "ab"])

        pods, events, versions = [1, 2], queue.Queue(), []
        self.scripts["api/v1/pods"] = api
        config = [{"role": "pod", "api_server": "http://" + self.server.address}]
        self.start(*({"job_name": name, "kubernetes_sd_configs": config, "relabel_configs": DROP_ALL} for name in "ab"))
        expect(1, 2)
        for event in ({"type": "DELETED", "object": pod(1)}, {"type": "ADDED", "object": pod(3)}, None):
            events.put(event)
        self.expect(lambda: versions, ["9", "3"])  # Both jobs share one watch.
        pods.clear()
        events.put({"type": "ERROR", "object": {"code": 410}})
        wait_until(lambda: "HTTP status 403" in self.warnings())
        expect(2, 3)
        pods += [3, 4]
        expect(3, 4)
        self.assertEqual(self.tide.stop(), 0)

    def test_jobs_with_one_discovery_follow_its_changes(self):
        def job(name, keep):
            rules = [{"action": "keep", "source_labels": ["__meta_for"], "regex": keep}]
            return {"job_name": name, "http_sd_configs": [config], "relabel_configs": rules, "keep_dropped_targets": 1}

        def discover(*targets):
            groups = [{"targets": [address], "labels": {"__meta_for": who}} for address, who in targets]
            self.scripts["sd"] = json.dumps(groups)

        def state():
            data = self.tide.get("/api/v1/targets").json()["data"]
            active = [one["scrapePool"] + " " + one["discoveredLabels"]["__meta_for"] for one in data["activeTargets"]]
            dropped = [one["scrapePool"] + "!" * ("error" in one) for one in data["droppedTargets"]]
            return sorted(active), sorted(dropped), data["droppedTargetCounts"]

        config = {"url": "http://%s/sd" % self.server.address, "refresh_interval": "1s"}
        one, two = self.server.address, "127.0.0.2:1"
        discover((one, "a1"), (one, "a2"), (two, "b"), (two, "b"), ("not/valid", "a3"))
        self.start(job("a", "a."))
        self.expect(state, (["a a1"], ["a", "a!"], {"a": 3}))
        self.tide.configure(job("a", "a."), job("b", "b"))
        self.expect(state, (["a a1", "b b"], ["a", "a!", "b"], {"a": 3, "b": 3}))
        discover((one, "a2"), (two, "b"))  # Each target stays as long as anything leads to it.
        self.expect(state, (["a a2", "b b"], ["a", "b"], {"a": 1, "b": 1}))
        renamed = job("b", "b")  # Its filter sees what the rule before has written.
        renamed["relabel_configs"].insert(0, {"target_label": "__meta_for", "replacement": "b"})
        self.tide.configure(renamed)
        self.expect(state, (["b a2", "b b"], [], {"b": 0}))
        discover()
        self.expect(state, ([], [], {"b": 0}))
        self.assertEqual(self.tide.stop(), 0)

    def test_a_password_is_sent_without_a_user(self):
        self.scripts["p"] = lambda request: "x 1\n" if request.headers.get("Authorization") == "Basic OnA=" else None
        self.start(self.server.job("p", basic_auth={"password": "p"}))
        self.expect(lambda: self.tide.now("up"), {"p": 1})

    def test_empty_buckets_do_not_count_towards_the_limit(self):
        buckets = "".join('h_bucket{le="%s"} 1\n' % le for le in [*range(30), "+Inf"])
        self.scripts["h"] = "# TYPE h histogram\n" + buckets + "h_sum 0\nh_count 1\n"
        self.start(self.server.job("h", convert_classic_histograms_to_nhcb=True, native_histogram_bucket_limit=20))
        self.expect(lambda: self.tide.now("up"), {"h": 1})

    def test_scattered_lines_are_joined_and_fragments_stay_classic(self):
        lines = ["# TYPE h histogram", 'h_sum{p="a"} 5', 'h_sum{p="b"} 7', 'h_sum{p="lone"} 9']
        for le, counts in ("1", (3, 0)), ("+Inf", (10, 6)):
            lines += ['h_bucket{p="%s",le="%s"} %d' % (p, le, count) for p, count in zip("ab", counts)]
        lines += ['h_count{p="b"} 6', 'h_count{p="a"} 10', 'h_bucket{p="cut",le="1"} 2', 'h_sum{p="cut"} 1']
        self.scripts["h"] = "\n".join([*lines, "# TYPE g gauge", "g 1", ""])
        self.start(self.server.job("h", convert_classic_histograms_to_nhcb=True))
        self.expect(lambda: self.tide.now("histogram_count(h)", "p"), {"a": 10, "b": 6})
        self.expect(lambda: self.tide.now("histogram_sum(h)", "p"), {"a": 5, "b": 7})
        self.expect(lambda: self.tide.now("histogram_fraction(-Inf, 1, h)", "p"), {"a": 0.3, "b": 0})
        self.expect(lambda: self.tide.now("h_sum", "p"), {"lone": 9, "cut": 1})
        self.expect(lambda: self.tide.now("h_bucket", "le"), {"1.0": 2})

    def test_a_page_from_windows_with_a_repeated_line_and_a_quoted_name_is_up(self):
        self.scripts["w"] = '\ufeff# TYPE "a\\"b" gauge\r\n{"a\\"b"} 1\r\nc 2\r\nc 2\r\n'
        self.start(self.server.job("w", sample_limit=2))
        self.expect(lambda: self.tide.now('{__name__=~"up|a.b|c"}', "__name__"), {"up": 1, 'a"b': 1, "c": 2})

    def test_metadata_follows_metric_relabeling(self):
        self.scripts["m"] = (
            "# HELP old_total Renamed.\n# TYPE old_total counter\nold_total 1\n"
            "# HELP gone Dropped.\n# TYPE gone gauge\ngone 1\n"
            '# HELP some Partly dropped.\n# TYPE some gauge\nsome{gone="y"} 1\nsome 2\n'
            '# HELP "a.b" Quoted.\n# TYPE "a.b" gauge\n{"a.b"} 1\n'
            '# HELP old_h Buckets.\n# TYPE old_h histogram\nold_h_bucket{le="+Inf"} 1\nold_h_sum 1\nold_h_count 1\n'
        )
        rules = [
            {"source_labels": ["__name__", "gone"], "regex": "gone;|.*;y", "action": "drop"},
            {"source_labels": ["__name__"], "regex": "old(.*)", "target_label": "__name__", "replacement": "new$1"},
        ]
        self.start(self.server.job("m", metric_relabel_configs=rules))
        expected = {
            "new_total": ("counter", "Renamed."),
            "some": ("gauge", "Partly dropped."),
            "a.b": ("gauge", "Quoted."),
            "new_h": ("histogram", "Buckets."),
        }
        self.expect(
            lambda: self.tide.get("/api/v1/metadata").json()["data"],
            {name: [{"type": kind, "help": text, "unit": ""}] for name, (kind, text) in expected.items()},
        )

    def test_consul_is_watched_with_blocking_queries(self):
        """tests/deploy/discovery.py has the real Consul. Here there are more services than queries may block."""

        def respond(handler, body):
            with changed:
                if "index" in handler.params:
                    blocked.append(handler)
                    changed.wait_for(lambda: handler.params["index"] != [str(state["index"])])
                    blocked.remove(handler)
                if handler.headers["X-Consul-Token"] != "t" or body() is None:
                    return Response("", status=403)
                return Response(json.dumps(body()), headers={"X-Consul-Index": str(state["index"])})

        def instances(name):
            return state["port"] and [{"Node": {"Address": name}, "Service": {"Port": state["port"]}}]

        def change(**values):
            with changed:
                state.update(values, index=state["index"] + 1)
                changed.notify_all()

        def expect(names, port):
            self.expect(lambda: self.found("__address__"), sorted("%s:%d" % (name, port) for name in names))

        names, changed, blocked = ["s%d" % number for number in range(70)], threading.Condition(), []
        state = {"index": 1, "port": 1, "names": names}
        self.scripts["v1/catalog/services"] = lambda h: respond(h, lambda: dict.fromkeys(state["names"], []))
        self.scripts |= {"v1/health/service/" + n: lambda h, n=n: respond(h, lambda: instances(n)) for n in names}
        config = {"server": self.server.address, "datacenter": "d", "token": "t", "refresh_interval": "1s"}
        self.start({"job_name": "j", "consul_sd_configs": [config], "relabel_configs": DROP_ALL})
        expect(names, 1)
        wait_until(lambda: len(blocked) >= 64)
        change(port=2)
        expect(names, 2)
        change(port=None, names=names[:2])
        wait_until(lambda: "HTTP status 403" in self.warnings())
        expect(names[:2], 2)
        change(port=3)
        expect(names[:2], 3)
        self.expect(self.warnings, "")
        self.assertEqual(self.tide.stop(), 0)

    def test_docker(self):
        def container(name, mode, networks, *ports):
            endpoints = {network: {"NetworkID": network, "IPAddress": ip} for network, ip in networks.items()}
            settings = {"HostConfig": {"NetworkMode": mode}, "NetworkSettings": {"Networks": endpoints}}
            return {"Id": name, "Names": ["/" + name], "Labels": {"a.b": name}, "Ports": ports, **settings}

        ports = [{"PrivatePort": 81, "Type": "tcp"}, {"PrivatePort": 53, "Type": "udp"}]
        containers = [container("web", "z", {"z": "10.0.1.2", "b": "10.0.0.2"}, *ports)]
        containers += [container("side", "container:web", {}), container("agent", "host", {"host": ""})]
        self.scripts |= {"containers/json": json.dumps(containers), "networks": '[{"Id": "b", "Name": "back"}]'}
        config = {"host": "tcp://" + self.server.address, "filters": [{"name": "label", "values": [v]} for v in "xy"]}
        self.start({"job_name": "j", "docker_sd_configs": [config], "relabel_configs": DROP_ALL})
        self.expect(
            lambda: self.found("__meta_docker_container_label_a_b", "__address__", "__meta_docker_network_name"),
            ["agent localhost -", "side 10.0.0.2:80 back", "web 10.0.0.2:81 back"],
        )
        self.assertEqual(self.server.requests["containers/json", "tidemark"][0][0]["filters"], ['{"label":["x","y"]}'])


if __name__ == "__main__":
    unittest.main()

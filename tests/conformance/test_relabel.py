"""Sends generated series to a real Prometheus, which relabels them in many ways and forwards them by remote_write.
Tidemark gets the same series and has the same rules, so both must end with the same label sets. RELABEL_SERIES and
RELABEL_LISTS set how many series and lists of rules there are, and TEST_SEED their seed."""
import json
import os
import random
import time
import unittest

import oracle
from seed import SEED
from tidemark import Tidemark, v1_series
from waiting import TIMEOUT_S

NAMES = ("job", "instance", "pod", "zone", "_tmp", "__meta_x", "größe", "a.b")
VALUES = (
    "api",
    "API",
    "api-7",
    "host-1:9100",
    "host-2:9100",
    "Straße",
    "ΑΘΗΝΑ",
    "İi",
    "a;b",
    "a\nb",
    "$1",
    "7",
    "x" * 70,
    "ŉdž",
)
REGEXES = (
    "(.*)",
    ".*",
    "",
    ".+",
    "api.*",
    "(?i)api(-?)(.*)",
    "(host)-(\\d+):(?P<port>.*)",
    "([a-z_]+);(.*)",
    "(.)(.*)",
    "[^;]*;.*",
    "a.b",
    "7|api",
    "(x+?)(x*)",
    "\\pL+",
    "(a)|(7)",
    "(job|instance)",
    "_.*",
    "(.*)_(.*)",
    "__name__|job",
    "__name__|.*[eo].*",
)
TEMPLATES = ("$1", "$2", "${1}_$2", "new", "", "$0", "${port}", "$$", "$1$1", "x${2}y", "$port:$1", "$", "${1", "$10")
TARGETS = NAMES + ("__name__", "new", "$1", "${2}", "t_$1", "t_${port}")


def rule(rng):
    """Returns a rule that Prometheus accepts."""
    action = rng.choice(
        (
            "replace",
            "replace",
            "replace",
            "replace",
            "keep",
            "drop",
            "keepequal",
            "dropequal",
            "hashmod",
            "labelmap",
            "labelmap",
            "labeldrop",
            "labelkeep",
            "lowercase",
            "uppercase",
        )
    )
    out = {"action": action}
    if action not in ("labelmap", "labeldrop", "labelkeep") and rng.random() < 0.9:
        out["source_labels"] = [rng.choice(NAMES + ("__name__",)) for _ in range(rng.choice((1, 1, 2, 3)))]
    if action not in ("keepequal", "dropequal", "labeldrop", "labelkeep") and rng.random() < 0.3:
        out["separator"] = rng.choice((";", "", "/", "ß"))
    if action in ("replace", "keep", "drop", "labelmap", "labeldrop", "labelkeep") and rng.random() < 0.8:
        out["regex"] = rng.choice(REGEXES)
    if action in ("replace", "keepequal", "dropequal", "hashmod", "lowercase", "uppercase"):
        out["target_label"] = rng.choice(TARGETS if action == "replace" else NAMES)
    if action == "replace" and rng.random() < 0.7:
        out["replacement"] = rng.choice(TEMPLATES)
    if action == "labelmap" and rng.random() < 0.7:
        out["replacement"] = rng.choice([text for text in TEMPLATES if text])
    if action == "hashmod":
        out["modulus"] = rng.choice((1, 7, 2**63 + 9))
    if action in ("keep", "drop", "keepequal", "dropequal") and rng.random() < 0.7:
        return rule(rng)  # Rules that drop most series make the others pointless.
    return out


def series(rng, number):
    labels = {name: rng.choice(VALUES) for name in NAMES if rng.random() < 0.6}
    return dict(labels, __name__="metric_%d" % number)


BAD = (
    {"action": "replace"},
    {"action": "hashmod", "target_label": "a"},
    {"action": "hashmod", "modulus": 3},
    {"action": "nothing"},
    {"target_label": "a", "regex": "("},
    {"action": "lowercase", "target_label": "a", "replacement": "b"},
    {"action": "labeldrop", "target_label": "a"},
    {"action": "labelkeep", "source_labels": ["a"]},
    {"action": "keepequal", "target_label": "a", "regex": "b"},
    {"action": "uppercase"},
    {"action": "labelmap", "replacement": ""},
    {"target_label": "a", "source_labels": [""]},
    {"action": "dropequal"},
    {"target_label": ""},
)
GOOD = (
    {"action": "Replace", "target_label": "a"},
    {"target_label": "a", "replacement": ""},
    {"action": "drop"},
    {"action": "labelmap"},
    {"action": "labeldrop", "separator": ";", "replacement": "$1"},
    {"target_label": "a b"},
)


class Relabel(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        try:
            cls.prometheus3 = oracle.binary()
        except oracle.Unavailable as why:
            raise unittest.SkipTest("no Prometheus to compare with: %s" % why) from why

    def wait_until_sent(self, prometheus, lists, count):
        """Waits until Prometheus has sent or dropped all series for each list."""
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            done = pending = 0
            for line in prometheus.request("GET", "/metrics")[1].decode().splitlines():
                if line.startswith("prometheus_remote_storage_samples_pending{"):
                    pending += float(line.rsplit(" ", 1)[1])
                if line.startswith(
                    ("prometheus_remote_storage_samples_total{", "prometheus_remote_storage_samples_dropped_total{")
                ):
                    done += float(line.rsplit(" ", 1)[1])
            if done >= lists * count and pending == 0:
                return
            self.assertLess(
                time.monotonic(),
                deadline,
                "%d of %d, %d pending\n%s" % (done, lists * count, pending, prometheus.log_tail()),
            )
            time.sleep(0.05)

    @staticmethod
    def held(tide, tenant):
        reply = tide.get("/api/v1/series", tenant=tenant, match='{__name__!=""}')
        return {tuple(sorted(labels.items())) for labels in reply.json()["data"]}

    def test_generated_rules_make_the_same_series(self):
        seed, count = SEED, int(os.environ.get("RELABEL_SERIES", "150"))
        rng = random.Random(seed)
        lists = [
            [rule(rng) for _ in range(rng.randrange(1, 5))] for _ in range(int(os.environ.get("RELABEL_LISTS", "40")))
        ]
        sent = [series(rng, number) for number in range(count)]
        tenants = [{"name": "ours-%d" % at, "write_relabel_configs": rules} for at, rules in enumerate(lists)]
        with Tidemark(config=json.dumps({"limits": {"tenants": tenants}})) as tide:
            writers = [
                {
                    "url": "http://127.0.0.1:%d/api/v1/write" % tide.port,
                    "name": "list-%d" % at,
                    "write_relabel_configs": rules,
                    "headers": {"X-Scope-OrgID": "theirs-%d" % at},
                    "queue_config": {"batch_send_deadline": "200ms", "max_shards": 1},
                }
                for at, rules in enumerate(lists)
            ]
            with oracle.Prometheus(self.prometheus3, config="remote_write: %s\n" % json.dumps(writers)) as prometheus:
                # Prometheus forwards only samples that are newer than the start of its writers.
                at_ms = int(time.time() * 1000) + 60000
                body = b"".join(v1_series(labels, [(at_ms, 1.0)]) for labels in sent)
                self.assertEqual(prometheus.write(body)[0], 204)
                for tenant in tenants:
                    tide.write(body, tenant=tenant["name"])
                self.wait_until_sent(prometheus, len(lists), count)
            kept = 0
            for at, rules in enumerate(lists):
                ours, theirs = self.held(tide, "ours-%d" % at), self.held(tide, "theirs-%d" % at)
                kept += len(theirs)
                with self.subTest(seed=seed, rules=rules):
                    self.assertEqual(sorted(ours - theirs)[:2], sorted(theirs - ours)[:2])
                    self.assertEqual(len(ours), len(theirs))
        print("%d series, %d lists of rules of seed %d: %d label sets are equal" % (count, len(lists), seed, kept))
        self.assertGreater(kept, len(lists) * count // 4)

    def test_the_same_rules_are_refused(self):
        with Tidemark(config="{log: {level: info}}") as tide, oracle.Prometheus(
            self.prometheus3, extra=["--web.enable-lifecycle"]
        ) as prometheus:
            for bad, rules in ((True, BAD), (False, GOOD)):
                for one in rules:
                    with self.subTest(rule=one):
                        with open(tide.config_path, "w", encoding="utf-8") as f:
                            json.dump({"write_relabel_configs": [one]}, f)
                        with open(prometheus.folder + "/prometheus.yml", "w", encoding="utf-8") as f:
                            json.dump(
                                {"remote_write": [{"url": "http://127.0.0.1:1", "write_relabel_configs": [one]}]}, f
                            )
                        ours, theirs = tide.request("POST", "/-/reload"), prometheus.request("POST", "/-/reload")
                        self.assertEqual((theirs[0], ours.status), (500, 500) if bad else (200, 200), (theirs, ours))


if __name__ == "__main__":
    unittest.main()

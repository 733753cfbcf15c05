"""One process or a cluster of three, with the commands of an operator. Requests are repeated after temporary errors, as
clients do."""
import http.client
import os
import subprocess
import tempfile
import time
import urllib.parse

from clocks import LIBRARY, MINUTE, PASSED_TIME, Clock
from cluster import ONLY_LOAD_OF_TEST, Cluster
from tidemark import PROGRAM, Tidemark

from .state import RULE_INTERVAL, SELECTED_ID, SELECTED_RETENTION, SERIES_LIMIT, SIZED_TENANT, START, Mismatch

PATIENCE_S = 120
# After a start, the ruler waits this long for senders.
SENDERS_S = 5
CONFIG = """
ha: {replica_label: __replica__, cluster_label: id}
logs: {promote_resource_attributes: [id]}
span_metrics: {interval: 1s}
write_relabel_configs: [{regex: padding, action: labeldrop}]
ruler: {rule_files: ["%s/*.yml"], tenant: rules, max_ingestion_wait: 0s}
"""
LIMITS = "limits: {tenants: [{name: limited, max_global_series_per_user: %d}, {name: %s, retention_size: %%d}]}\n" % (
    SERIES_LIMIT,
    SIZED_TENANT,
)
SELECTORS = """[{match: '{id="%s"}', retention: %s}]""" % (SELECTED_ID, SELECTED_RETENTION)
RULES = """groups:
  - name: group-%d
    interval: %dms
    rules:
      - {record: result, expr: "%d * max(last_over_time(input[1d]))"}
      - {alert: Alarm, expr: "last_over_time(alarm[1d]) == 1", for: 1s}
"""


def patiently(promise, attempt):
    """Calls attempt() until it returns (True, result). Otherwise its second value says what is wrong."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        done, result = attempt()
        if done:
            return result
        if time.monotonic() > deadline:
            raise Mismatch(promise, result)
        time.sleep(0.05)


class System:
    def __init__(self, clustered):
        self.clustered = clustered
        self.folder = tempfile.TemporaryDirectory(prefix="tidemark-model-")
        self.backups, self.rules = self.folder.name + "/backups", self.folder.name + "/rules"
        os.mkdir(self.rules)
        self.config = CONFIG % self.rules
        self.clock = Clock(LIBRARY if clustered else PASSED_TIME, wall_ahead=START // 1000 - int(time.time()))
        self.cluster, self.nodes = None, []
        self.turn = 0
        self.started = 0

    def now(self):
        return int((time.time() + self.clock.wall_ahead + self.clock.seconds) * 1000)

    def pass_time(self):
        """Moves the clocks of a single process to the next check of the retention, or to the end of a grace period."""
        if self.node.metrics()["tide_ingester_retention_grace_seconds"] > 0:
            self.clock.pass_grace_period(self.node, has_begun=True)  # A reload just before may still cancel it.
        else:
            self.clock.move(self.clock.seconds + 11 * MINUTE)

    def skip_wait_for_senders(self):
        if not self.clustered and self.now() < self.started + SENDERS_S * 1000:
            self.clock.move(self.clock.seconds + SENDERS_S)

    @property
    def node(self):
        """The process that gets the requests of this step."""
        return self.nodes[self.turn % len(self.nodes)]

    # ---- Processes ----

    def create(self, shards):
        """Replaces the store by an empty one with the default retention."""
        self.destroy()
        self.shards = shards
        self.tiering_store = tempfile.mkdtemp(prefix="tiering-", dir=self.folder.name)
        if self.clustered:
            self.cluster = Cluster(
                ingesters=0,
                distributors=0,
                queriers=0,
                all_roles=3,
                shards=shards,
                checkpoint_threshold="64KiB",
                more=ONLY_LOAD_OF_TEST + self.config + LIMITS % 0,
            )
            self.nodes = list(self.cluster.nodes.values())
        else:
            self.nodes = [Tidemark(config=self.config + LIMITS % 0 + "shards: %d\n" % shards)]
        for node in self.nodes:
            node.env.update(self.clock.env)
        self.start(self.nodes)

    def start(self, nodes):
        for node in nodes:
            node.launch()
        for node in self.nodes:
            node.wait_for("/-/ready")
        self.started = self.now()

    def restart(self):
        code = self.node.stop()
        if code != 0:
            raise Mismatch("a process stops with exit code 0", code)
        self.start([self.node])

    def kill(self, everything):
        nodes = self.nodes if everything else [self.node]
        for node in nodes:
            node.kill()
        self.start(nodes)

    def destroy(self):
        for part in [self.cluster] if self.cluster else self.nodes:
            part.close()
        self.cluster, self.nodes = None, []

    def close(self):
        self.destroy()
        self.clock.close()
        self.folder.cleanup()

    def logs(self):
        return "".join("---- process %d\n%s" % (number, node.log_tail()) for number, node in enumerate(self.nodes))

    # ---- Requests and commands ----

    def request(self, method, path, tenant=None, body=None, headers=(), node=None, **params):
        """Returns the first response that is not a temporary error."""
        target = path + "?" + urllib.parse.urlencode(params) if params else path
        headers = dict(headers, **({"X-Scope-OrgID": tenant} if tenant else {}))

        def attempt():
            for each in self.nodes:
                if not each.alive():
                    raise Mismatch("no process ends by itself", "exit code %d" % each.process.returncode)
            try:
                reply = (node or self.node).request(method, target, body, headers)
            except (OSError, http.client.HTTPException) as error:
                return False, "%s: %r" % (target, error)
            return (False, "%s: %r" % (target, reply)) if reply.status == 503 else (True, reply)

        return patiently("temporary errors end", attempt)

    def call(self, method, path, tenant=None, **options):
        """Makes a request that must succeed."""
        reply = self.request(method, path, tenant, **options)
        if reply.status // 100 != 2:
            raise Mismatch("%s succeeds" % path, "%s: %r" % (options, reply))
        return reply

    def get(self, path, tenant, **params):
        return self.call("GET", "/api/v1/" + path, tenant, **params).json()["data"]

    def command(self, *words, codes=(0,)):
        """Runs a command of the program against the store, and returns its exit code."""
        done = subprocess.run(
            [PROGRAM, *words, "--url", "http://%s:%d" % (self.node.host, self.node.port)],
            capture_output=True,
            text=True,
            env=dict(os.environ, no_proxy="*", **self.clock.env),
            timeout=5 * PATIENCE_S,
        )
        if done.returncode not in codes:
            raise Mismatch(
                "tidemark %s succeeds" % words[0], "exit code %d: %s%s" % (done.returncode, done.stdout, done.stderr)
            )
        return done.returncode

    # ---- Shards ----

    def shard_count(self):
        return len(self.get("status/cluster", None)["shards"])

    def await_stable(self):
        def attempt():
            status = self.get("status/cluster", None)
            return status["stable"], status.get("reason")

        patiently("the cluster becomes stable", attempt)

    def split(self, number, wait):
        """Splits one of the shards. The command is refused while an earlier split goes on, or a replica lags."""
        self.await_stable()
        count = self.shard_count()

        def attempt():
            code, text = self.cluster.cli("split", str(number % count), check=False)
            return code == 0 or self.shard_count() > count, text

        patiently("a split begins", attempt)
        if wait:
            patiently("a split adds a shard", lambda: (self.shard_count() > count, "there are %d" % count))
            self.await_stable()

    def compare_replicas(self):
        self.await_stable()
        try:
            self.cluster.compare_digests()
        except RuntimeError as error:
            raise Mismatch("the replicas of a shard are equal", error) from None

    # ---- Configuration ----

    def reload(self):
        for node in self.nodes:
            self.call("POST", "/-/reload", node=node)

    def configure(self, settings, restart):
        """Changes the shared settings of a cluster. A single process reads its file again, or is restarted."""
        keep = "0s" if settings["keep_downsampled"] else settings["retention"]
        blocks = {
            "downsample": str(settings["downsample"]).lower(),
            "retention_5m": settings["retention"],
            "retention_1h": keep,
        }
        tiering = {"store": self.tiering_store, "after": settings["tiering"], "interval": "50ms"}
        tiering = ["%s: %s" % pair for pair in tiering.items() if settings["tiering"]]
        selectors = SELECTORS if settings["selector"] else ""
        if self.clustered:
            words = [
                "retention=" + settings["retention"],
                "retention_selectors=" + selectors,
                "limits.tenants.%s.retention_size=%d" % (SIZED_TENANT, settings["size_limit"]),
            ] + ["blocks.%s=%s" % pair for pair in blocks.items()]
            words += ["tiering." + line.replace(": ", "=") for line in tiering]

            def attempt():
                code, text = self.cluster.cli("set", *words, check=False)
                return code == 0, text

            patiently("tidemark cluster set succeeds", attempt)
            return
        with open(self.node.config_path, "w") as file:
            file.write("retention_selectors: %s\n" % selectors if selectors else "")
            file.write(
                self.config
                + LIMITS % settings["size_limit"]
                + "shards: %d\nretention: %s\nblocks:\n" % (self.shards, settings["retention"])
            )
            file.writelines("  %s: %s\n" % pair for pair in blocks.items())
            file.write("tiering: {%s}\n" % ", ".join(tiering))
        if restart:
            self.restart()
        else:
            self.reload()

    def set_rule(self, name, factor):
        """Replaces the rule file. `name` is a number in the names of the file and its group. With None, there is no
        rule."""
        for old in os.listdir(self.rules):
            os.remove(os.path.join(self.rules, old))
        if name is not None:
            with open("%s/%d.yml" % (self.rules, name), "w") as file:
                file.write(RULES % (name, RULE_INTERVAL, factor))
        self.reload()

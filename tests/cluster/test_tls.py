"""A cluster with mutual TLS or a join token. Strangers must be rejected, and new certificates must be used without a
restart."""
import os
import shutil
import ssl
import subprocess
import tempfile
import time
import unittest

from certificates import authority, certificate
from cluster import Cluster
from proto import message
from rpc import END_STREAM, Connection, Stream
from tidemark import PROGRAM, v1_series
from waiting import TIMEOUT_S, answered, wait_until

AT_MS = 1_700_000_000_000
# Certificate files are checked every ten seconds.


def serial_of(address):
    """Returns the serial number of the certificate at an address."""
    shown = subprocess.run(
        ["openssl", "s_client", "-connect", address, "-alpn", "h2", "-servername", "tidemark"],
        input="",
        capture_output=True,
        text=True,
        timeout=60,
    ).stdout
    return subprocess.run(
        ["openssl", "x509", "-noout", "-serial"], input=shown, capture_output=True, text=True
    ).stdout.strip()


def hello(address, **options):
    """Asks an ingester what only other ingesters may ask. Returns whether it answers."""
    with Stream(address, "/tide.Cluster/Hello", **options) as call:
        call.send(b"", END_STREAM)
        return call.read() is not None


def body(step):
    return b"".join(v1_series({"__name__": "x", "s": str(s)}, [(AT_MS + step * 1000, float(s))]) for s in range(50))


@unittest.skipUnless(shutil.which("openssl"), "no openssl here")
class Tls(unittest.TestCase):
    def setUp(self):
        self.dir = tempfile.mkdtemp(prefix="tidemark-tls-")
        self.own, self.other = self.dir + "/own", self.dir + "/other"
        authority(self.own, "authority")
        authority(self.other, "stranger")
        certificate(self.dir + "/node", self.own, 1001)
        certificate(self.dir + "/stranger", self.other, 1)
        self.tls = {"ca": self.own + ".pem", "cert": self.dir + "/node.pem", "key": self.dir + "/node.key"}

    def tearDown(self):
        shutil.rmtree(self.dir, ignore_errors=True)

    def cli(self, cluster, *words, command="status", timeout="3s", **env):
        """The short timeout is for commands that are refused."""
        addresses = ",".join(node.rpc for node in cluster.ingesters)
        return subprocess.run(
            [PROGRAM, "cluster", command, "--address", addresses, "--timeout", timeout, *words],
            capture_output=True,
            text=True,
            timeout=120,
            env=dict(os.environ, **env),
        )

    def test_names_say_who_may_do_what(self):
        for name in ("reader", "admin", "printer"):
            certificate(self.dir + "/" + name, self.own, 5, name)
        names = "{ingester: [tidemark], operator: [admin], other: [reader]}"
        with Cluster(
            ingesters=1, distributors=1, queriers=1, replication=1, tls=dict(self.tls, client_names=names)
        ) as cluster:
            self.assertEqual(cluster.nodes["d1"].write(body(1)).status, 204)

            def run(name, command, *words, **options):
                tls = [
                    "--tls-ca",
                    self.own + ".pem",
                    "--tls-cert",
                    self.dir + "/%s.pem" % name,
                    "--tls-key",
                    self.dir + "/%s.key" % name,
                ]
                return self.cli(
                    cluster, *words, *tls, "--tls-server-name", "tidemark", command=command, **options
                ).returncode

            # Without --wait, the exit code is 3 after a stall.
            self.assertEqual([run(name, "status", "--wait", timeout="100s") for name in ("admin", "reader")], [0, 0])
            self.assertEqual(run("printer", "status"), 1)
            self.assertEqual(
                [run("reader", "set", "retention=90d"), run("admin", "set", "retention=90d", timeout="60s")], [1, 0]
            )
            cluster.nodes["i1"].wait_for_log("user=admin address=127.0.0.1 key=retention value=90d")
            for name, answers in (("node", True), ("reader", False), ("admin", False)):
                self.assertEqual(hello(cluster.nodes["i1"].rpc, context=self.context_of(name)), answers, name)
            cluster.nodes["i1"].wait_for_log("not allowed")

    def context_of(self, name):
        context = ssl.create_default_context(cafile=self.own + ".pem")
        context.check_hostname = False
        context.set_alpn_protocols(["h2"])
        context.load_cert_chain(self.dir + "/%s.pem" % name, self.dir + "/%s.key" % name)
        return context

    def test_each_role_gets_only_what_it_needs(self):
        roles = ("distributor", "ruler", "other")
        for name in roles:
            certificate(self.dir + "/" + name, self.own, 5, name)
        with open(self.dir + "/rules.yml", "w") as f:
            f.write(
                "groups: [{name: g, interval: 1s, rules: [{record: r, expr: 'count(last_over_time(x[1h] @ %d))'}]}]"
                % (AT_MS / 1000 + 1)
            )
        names = "{ingester: [tidemark], %s}" % ", ".join("%s: [%s]" % (name, name) for name in roles)
        with Cluster(
            ingesters=2, distributors=0, queriers=0, shards=1, replication=1, tls=dict(self.tls, client_names=names)
        ) as cluster:

            def start(role, name, *more):
                node = cluster.add(role, role)
                node.args = node.args + [
                    "--set=cluster.tls.cert_file=%s/%s.pem" % (self.dir, name),
                    "--set=cluster.tls.key_file=%s/%s.key" % (self.dir, name),
                    *more,
                ]
                return node.start()

            distributor, querier, ingester = (
                start("distributor", "distributor"),
                start("querier", "other"),
                cluster.nodes["i1"],
            )
            self.assertEqual(answered(lambda: distributor.write(body(1))).status, 204)
            self.assertEqual(answered(lambda: querier.request("POST", "/api/v1/admin/compact?wait=true")).status, 204)
            start("ruler", "ruler", "--set=ruler.rule_files=[%s/rules.yml]" % self.dir)
            wait_until(lambda: [s["value"][1] for s in querier.query("r", time.time())] == ["50"])
            for path in ("senders", "limits", "cluster"):
                self.assertEqual(answered(lambda: distributor.get("/api/v1/status/" + path)).status, 200, path)
            self.assertNotIn("unauthorized", ingester.whole_log())

            other = cluster.number_of(cluster.nodes["i2"])

            def may(name, method, request, headers=None):
                with Connection(ingester.rpc, self.context_of(name)) as connection:
                    return (
                        "certificate" not in connection.result(connection.call("/tide." + method, request, headers))[1]
                    )

            silences = message({1: "ruler", 3: message({2: "silences"})})
            self.assertEqual([may(name, "Cluster/Gather", silences) for name in roles], [False, True, True])
            for method, request, first in (
                ("Shard/Ask", {1: 14}, 0),
                ("Shard/Ask", {1: 11}, 1),
                ("Blocks/Read", {}, 1),
                ("Read/Alive", {}, 1),
                ("Shard/Ask", {1: 4}, 2),
                ("Shard/Ask", {1: 6}, 2),
                ("Blocks/Write", {}, 2),
                ("Blocks/Remove", {}, 2),
                ("Shard/Ask", {1: 13}, 3),
            ):  # Usage, KV entries, deletions, compactions, quotas.
                self.assertEqual(
                    [may(name, method, message(request)) for name in roles],
                    [n >= first for n in range(3)],
                    (method, request),
                )
                # A proxy does not lend its own rights.
                target = {"tide-target": "%d/tide.%s" % (other, method)}
                wait_until(
                    lambda: [may(name, "Proxy/Forward", message(request), target) for name in roles]
                    == [n >= first for n in range(3)],
                    method,
                )

    def test_strangers_lack_the_join_token(self):
        token, old = "0123456789abcdef", "fedcba9876543210"
        with open(self.dir + "/token", "w") as f:
            f.write("%s\n%s\n" % (token, old))
        with Cluster(
            ingesters=1, distributors=1, queriers=1, replication=1, more="  join_token_file: %s/token\n" % self.dir
        ) as cluster:
            self.assertEqual(cluster.nodes["d1"].write(body(1)).status, 204)
            self.assertEqual(cluster.nodes["q1"].query("count(x)", "%.3f" % (AT_MS / 1000 + 1))[0]["value"][1], "50")
            self.assertEqual(self.cli(cluster).returncode, 1)
            self.assertEqual(self.cli(cluster, "--wait", timeout="100s", TIDEMARK_JOIN_TOKEN=old).returncode, 0)
            address = cluster.nodes["i1"].rpc
            for shown, answers in (
                (None, False),
                ("", False),
                (token[:-1], False),
                (token + "x", False),
                (token, True),
                (old, True),
            ):
                headers = [] if shown is None else [(b"tide-token", shown.encode())]
                self.assertEqual(hello(address, headers=headers), answers, shown)
            self.assertNotIn(token, cluster.nodes["i1"].whole_log())

    def test_rolling_restarts_turn_on_tls_and_the_token(self):
        token = "0123456789abcdef"
        with open(self.dir + "/token", "w") as f:
            f.write(token)
        context = ssl.create_default_context(cafile=self.tls["ca"])
        context.check_hostname = False
        context.set_alpn_protocols(["h2"])
        context.load_cert_chain(self.tls["cert"], self.tls["key"])
        right, wrong = [(b"tide-token", token.encode())], [(b"tide-token", b"fedcba9876543210")]
        settings = ["tls.%s_file=%s" % pair for pair in self.tls.items()] + [
            "tls.server_name=tidemark",
            "tls.client_names.ingester=[tidemark]",
            "join_token_file=%s/token" % self.dir,
        ]

        def answers(node, **options):
            try:
                return hello(node.rpc, **options)
            except OSError:
                return False

        # Each write and query needs both processes, so each step must work together with the one before it.
        with Cluster(ingesters=0, distributors=0, queriers=0, all_roles=2, shards=2) as cluster:
            step, args = 0, {node: node.args for node in cluster.ingesters}
            for mode, optional in (("allow", "true"), ("prefer", "false"), ("require", "false")):
                for node in cluster.ingesters:
                    node.kill()
                    node.args = args[node] + [
                        "--set=cluster." + s for s in settings + ["tls.mode=" + mode, "join_token_optional=" + optional]
                    ]
                    node.launch().wait_for("/-/ready")
                    for writer, reader in (cluster.ingesters, reversed(cluster.ingesters)):
                        step += 1
                        self.assertEqual(answered(lambda: writer.write(body(step))).status, 204)
                        result = reader.query("sum(count_over_time(x[1h]))", "%.3f" % (AT_MS / 1000 + step))
                        self.assertEqual(result[0]["value"][1], str(50 * step))
                    if mode == "prefer" and node is cluster.ingesters[-1]:
                        self.assertEqual(node.metrics()["tide_rpc_unauthenticated_calls_total"], 0)
                    self.assertEqual(
                        [answers(node, context=context, headers=headers) for headers in (right, wrong, [])],
                        [True, False, optional == "true"],
                        mode,
                    )
                    self.assertEqual(answers(node, headers=right), mode != "require", mode)
                    self.assertEqual(
                        node.metrics()["tide_rpc_unauthenticated_calls_total"] > 0, mode != "require", mode
                    )

    def test_mutual_tls(self):
        with Cluster(tls=self.tls, distributors=1, queriers=1) as cluster:
            distributor, querier = cluster.nodes["d1"], cluster.nodes["q1"]
            self.assertEqual(distributor.write(body(1)).status, 204)
            self.assertEqual(querier.query("count(x)", "%.3f" % (AT_MS / 1000 + 1))[0]["value"][1], "50")
            self.assertIn("control leader is node", cluster.cli("status", "--wait", "--timeout", "%ds" % TIMEOUT_S)[1])

            self.assertEqual(self.cli(cluster).returncode, 1, "without TLS")
            for ca in (self.own, self.other):
                refused = self.cli(
                    cluster,
                    "--tls-ca",
                    ca + ".pem",
                    "--tls-cert",
                    self.dir + "/stranger.pem",
                    "--tls-key",
                    self.dir + "/stranger.key",
                    "--tls-server-name",
                    "tidemark",
                )
                self.assertEqual(refused.returncode, 1, "with the certificate of another authority")
            wrong_name = self.cli(
                cluster,
                "--tls-ca",
                self.tls["ca"],
                "--tls-cert",
                self.tls["cert"],
                "--tls-key",
                self.tls["key"],
                "--tls-server-name",
                "somebody-else",
            )
            self.assertEqual(wrong_name.returncode, 1, "for another name")

            address = cluster.nodes["i1"].rpc
            self.assertEqual(serial_of(address), "serial=03E9")
            certificate(self.dir + "/node", self.own, 2002)
            wait_until(lambda: serial_of(address) == "serial=07D2")
            self.assertEqual(serial_of(address), "serial=07D2", "the new certificate is not shown")
            self.assertEqual(distributor.write(body(2)).status, 204)
            # A restarted process opens new connections to the others.
            cluster.nodes["i2"].kill()
            cluster.nodes["i2"].launch().wait_for("/-/ready")
            self.assertEqual(distributor.write(body(3)).status, 204)
            self.assertEqual(querier.query("count(x)", "%.3f" % (AT_MS / 1000 + 3))[0]["value"][1], "50")


if __name__ == "__main__":
    unittest.main()

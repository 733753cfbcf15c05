"""Takes the shell commands and YAML examples out of all documents, and runs or checks them as they stand: on machines
that have the host names, ports and paths of the documents. The test supplies what the text around an example assumes,
such as a running server or a certificate. An example that is neither run nor checked must be in NOT_RUN, with the
reason."""
import collections
import json
import os
import pathlib
import re
import signal
import textwrap
import time
import unittest
import unittest.mock

import certificates
import object_store
import strangers
import traces
from clocks import LIBRARY, Clock
from cluster import JOIN_TOKEN, namespaces_allowed
from machines import Site
from waiting import wait_until

ROOT = pathlib.Path(__file__).resolve().parents[2]

# Patterns for the start of a command, or of a block in another language.
NOT_RUN = {
    r"apt install |docker (load|run) |tar xzf |tidemark-[0-9.]+/bin/": "needs the packages, which tests/packages builds, installs and starts",
    r"cp -p .*previous\.yaml|systemctl (is-active |start |stop tidemark && )": "needs systemd, under which tests/deploy/packages.py runs it",
    r'docker compose |echo "TIDEMARK_JOIN_TOKEN=': "needs Docker, in which tests/deploy/packages.py runs it",
    r"cosign verify-blob |sha256sum --check .* SHA256SUMS|gh attestation ": "needs a signed release, which only the forge makes",
    r"scripts/(quickstart|cluster)\.sh": "is a test of its own in tests/CMakeLists.txt",
    r"scripts/(test|build)\.sh|scripts/sim_coverage|.*\bctest |TIDEMARK=|python3 tests/": "builds or runs the tests, of which this is one",
    r"(python3 )?bench/|tidemark bench (load|.* --(overload|history|catch-up|reset)) ": "is a benchmark that needs a quiet machine for minutes",
    r"helm |kubectl |tidemark\(\) \{ kubectl |tidemark cluster (settings$|status$|decommission metrics-)|s3: ": "needs Kubernetes; tests/kubernetes tests the chart",
    r"operator:\n  spec:|apiVersion: monitoring\.coreos\.com": "needs Kubernetes; tests/kubernetes/operator_cluster.py has one",
    r"receivers:|exporters:": "is the Collector's, which tests/clients runs with it",
    r'provider = "oidc"': "is oauth2-proxy's, which tests/deploy/fleet.py runs with it",
    r"mimirtool |lokitool |apiVersion: 1|influxdb:|\[\[outputs\.influxdb": "belongs to a program that Debian 12 does not have",
    r"loki\.write |pipeline:|sinks:|output\.elasticsearch:": "belongs to a sender of logs that Debian 12 does not have",
    r"destination d_tidemark": "is syslog-ng's, which tests/api/test_bulk_senders.py runs with it",
    r"module\(load=": "is rsyslog's, which tests/api/test_bulk_senders.py runs with it",
    r"tidemark demo ": "never ends; tests/api/test_demo.py runs it",
    r"tidemark logs --follow |curl -NG ": "never ends; tests/api/test_logs_query.py tests live tail",
    r"tidemark import .*( s3://(thanos|mimir)| --victoria-metrics )": "needs the history of another store, which the tests of import have",
    r"tidemark store (repair|promote) ": "needs a damaged store; tests/api/test_store_repair.py has one",
    r"tidemark handover ": "ends the installation; tests/api/test_history.py runs it",
    r"blocks:\n.*\n  read_only: ": "needs another installation; tests/api/test_history.py has one",
    r"tidemark run .* blocks.take_over=1 ": "needs the store of a lost cluster; tests/cluster/test_attach.py runs it",
    r"curl .*&token=": "has the token of an imaginary cluster",
}
# These commands would take minutes. The options are appended.
SHORTER = {
    r"tidemark bench .* --recording ": "--interval 1s --step 1s --fill 10s --write-p99 0 --query-p99 0 --lag 0",
    r"tidemark bench http": "--series 1k --series-max 1k --interval 1s --step 1s --fill 1m --write-p99 0 --query-p99 0 --lag 0",
    r"tidemark capacity --recording ": "--size 1k --size 2k --interval 5s --fill 1m --step 1s",
}
# The top-level keys by which a YAML example is recognised, and the command that checks it. All others are
# configurations of Tidemark.
YAML_CHECKS = {
    "global remote_write scrape_configs": "promtool check config example.yml",
    "tls_server_config basic_auth_users users jwt": "tidemark check-config empty.yml --web.config.file example.yml",
    "serviceMonitorSelector": "tidemark check-config --operator.config example.yml",
    "service": "tidemark slo example.yml",
    "tests": "tidemark test-rules example.yml",
    "groups": "tidemark check-config with-rules.yml",
}
ROLES = ["distributor", "querier", "ruler", "compactor"]
MACHINES = ["a", "b", "c", "d", *ROLES, "tidemark prometheus prometheus-a prometheus-b alertmanager", "spare"]

GROUP = """name: instances
rules:
  - alert: InstanceDown
    expr: up == 0
    for: 5m
    labels: {severity: page}
    annotations: {summary: "{{ $labels.instance }} is down"}
"""
LOG_RULES = re.search(
    r"```yaml\n(groups:.*?)```", (ROOT / "docs/how-to/log-rules.md").read_text(encoding="utf-8"), re.S
)[1]
PROMETHEUS = """global: {scrape_interval: 200ms}
scrape_configs: [{job_name: self, static_configs: [{targets: ["localhost:9090"]}]}]
remote_write: [{url: "http://localhost:9009/api/v1/write", queue_config: {batch_send_deadline: 100ms}}]
"""
# Files that the examples name. Relative paths are in the working directory.
FILES = {
    ".curlrc": "fail-with-body\n",  # Otherwise curl succeeds with any response.
    "token": JOIN_TOKEN + "\n",
    "empty.yml": "{}\n",
    "tidemark.yaml": (ROOT / "docs/tidemark.yaml").read_text(encoding="utf-8"),
    "prometheus.yml": PROMETHEUS.partition("remote_write")[0],
    "group.yml": GROUP,
    "rules.yml": "groups:\n  - " + textwrap.indent(GROUP, "    ").lstrip(),
    "with-rules.yml": "ruler: {rule_files: [example.yml]}\n",
    "with-log-rules.yml": "ruler: {logql_rule_files: [example.yml]}\n",
    "log-group.yml": """{name: errors, rules: [{alert: Errors, expr: 'rate({env="prod"} |= "error" [5m]) > 1'}]}\n""",
    "logs.yml": LOG_RULES,
    "/etc/tidemark/log-rules/logs.yml": LOG_RULES,
    "keys.json": json.dumps(
        {"keys": [{"kty": "OKP", "crv": "Ed25519", "x": "WGZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmZmY"}]}
    ),
    "/etc/tidemark/web.yaml": "{}\n",
    "/etc/tidemark/dashboards/home.json": json.dumps({"uid": "home", "title": "Home", "panels": []}),
    "/etc/tidemark/password": "secret\n",
    "/etc/tidemark/rules/alerts.yml": (ROOT / "docs/examples/alerts.yml").read_text(encoding="utf-8"),
    "/etc/tidemark/slo/objectives.yml": (ROOT / "docs/examples/objectives.yml").read_text(encoding="utf-8"),
    "/etc/prometheus/tidemark.token": "secret\n",
    "/etc/prometheus/prometheus.yml": PROMETHEUS,
    "access.log": '10.0.0.1 [01/Mar/2026:12:00:00 +0000] "GET /"\n10.0.0.2 [01/Mar/2026:12:00:09 +0000] "GET /a"\n',
    "app.log": "2026-03-01T12:00:00Z started\n2026-03-01T12:00:09Z stopped\n",
    "traces.json": json.dumps(traces.export_request([traces.Span(n, n, n * traces.S) for n in (1, 9)])),
    "march.txt": 'up{job="api"} 1 1772330400\n# EOF\n',
}

Example = collections.namedtuple("Example", "file heading language text")
CREATION = ("docs/how-to/clusters.md", "Creating a cluster")
CONVERSION = ("docs/how-to/clusters.md", "Turning a single process into a cluster")
REMOVAL = ("docs/how-to/resizing.md", "Removing an ingester")
RECOVERY = ("docs/how-to/quorum-loss.md", "Forcing a recovery")


def examples_of(path):
    """Yields each command of a shell block, and other blocks as a whole. A block without a language is output or a
    drawing, unless it begins with a command."""
    heading, file = "", str(path.relative_to(ROOT))
    blocks = r"^#+ (?P<heading>[^\n]*)|^ *```(?P<language>[\w-]*)\n(?P<fenced>.*?)^ *```|(?<=\n\n)(?P<indented>(?: {4}[^\n]*\n)+)"
    for found in re.finditer(blocks, path.read_text(encoding="utf-8"), re.M | re.S):
        heading = found["heading"] or heading
        text = textwrap.dedent(found["fenced"] or found["indented"] or "")
        if found["language"] == "sh" or (
            not found["language"] and re.match(r"(tidemark (?! )|curl |scripts/|bench/)", text)
        ):
            commands = (re.sub(r"(^|\s+)#( .*|$)", "", line).strip() for line in text.replace("\\\n", "").splitlines())
            yield from (Example(file, heading, "sh", command) for command in commands if command)
        elif found["language"]:
            yield Example(file, heading, found["language"], text)


def documents():
    for folder, folders, files in os.walk(ROOT):
        folders[:] = sorted(name for name in folders if name not in ("build", "node_modules") and name[0] != ".")
        yield from (pathlib.Path(folder, name) for name in sorted(files) if name.endswith(".md"))


# Each step of these needs the previous ones, so test_tutorials.py and tests/kubernetes/pilot.py follow them as a whole.
TUTORIALS = [ROOT / "docs/tutorials" / name for name in ("kube-prometheus-stack.md", "long-term-storage.md")]
ALL = [example for path in documents() if path not in TUTORIALS for example in examples_of(path)]
EXAMPLES = [example for example in ALL if not any(re.match(pattern, example.text) for pattern in NOT_RUN)]
COMMANDS = [example for example in EXAMPLES if example.language == "sh"]


def token_in(printed):
    """Returns the token in the output of `tidemark user add`."""
    return re.search(r"[0-9a-f]{64}", printed)[0]


def is_for_cluster(example):
    """All commands of a section are for a cluster if one of them is."""
    return any(
        other[:2] == example[:2] and re.search(r"^tidemark cluster | --seeds ", other.text) for other in COMMANDS
    )


class Listed(unittest.TestCase):
    def test_every_language_has_a_check(self):
        self.assertEqual({example.language for example in EXAMPLES}, {"sh", "yaml", "json"})

    def test_every_exception_is_needed(self):
        for pattern in [*NOT_RUN, *SHORTER]:
            self.assertTrue(any(re.match(pattern, example.text) for example in ALL), pattern)

    def test_scripts_exist(self):
        for example in ALL:
            for script in re.findall(r"\b(?:scripts|bench|tests)/[\w/-]+\.(?:sh|py)\b", example.text):
                self.assertTrue((ROOT / script).exists(), example)

    def test_json_is_valid(self):
        for example in EXAMPLES:
            if example.language == "json":
                json.loads(example.text)


@unittest.skipUnless(namespaces_allowed(), "needs root permissions, for network namespaces")
class OnMachines(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.site = site = Site(MACHINES)
        cls.addClassCleanup(site.close)
        s3 = object_store.Server(site.gateway, "bucket", "backups", "history")
        cls.addClassCleanup(s3.close)
        site.env.update(object_store.KEYS, AWS_ENDPOINT_URL="http://%s:%d" % (site.gateway, s3.port))
        for path, text in FILES.items():
            site.write(path, text)
        home = str(site.shared / "root")
        certificates.authority(home + "/clients", "authority")
        certificates.certificate(home + "/server", home + "/clients", 1)
        site["spare"].run(
            "cp clients.pem /etc/tidemark/ca.pem; cp clients.pem /etc/prometheus/ca.pem\n"
            "mkdir -p build/release/bin; ln -s /opt/bin/tidemark build/release/bin"
        )

    def setUp(self):
        self.addCleanup(self.site.wipe)
        self.enterContext(unittest.mock.patch.dict(self.site.env))
        self.site.write(".curlrc", FILES[".curlrc"])
        self.site["spare"].run("rm -f web.yaml")

    def start(self, name, command):
        """Starts a server in a working directory that no other machine uses, because its data directory may be
        there."""
        if " --seeds " not in command:
            return self.site[name].start(command)
        (self.site[name].root / "var/lib/web.yaml").symlink_to("/root/web.yaml")
        return self.site[name].start("env -C /var/lib " + command)

    def assert_closed(self, *names):
        for name in names:
            self.assertEqual(strangers.served(self.site[name]), [], name)

    def try_server(self, command):
        """Checks that a server gets ready, and stops when it is told to."""
        try:
            server = self.start("spare", command).wait_ready()
            server.process.send_signal(signal.SIGTERM)
            self.assertEqual(server.process.wait(120), 0, server.describe())
        finally:
            self.site["spare"].wipe()
            self.site["spare"].run("rm -rf data")

    def test_yaml(self):
        examples = [example for example in EXAMPLES if example.language == "yaml"]
        for example in examples + [Example("docs/tidemark.yaml", "", "yaml", FILES["tidemark.yaml"])]:
            with self.subTest(file=example.file, heading=example.heading):
                keys = set(re.findall(r"^(\w+):", example.text, re.M))
                # The chart passes its value `config` on to Tidemark.
                self.site.write(
                    "example.yml",
                    textwrap.dedent(example.text.partition("\n")[2]) if keys == {"config"} else example.text,
                )
                check = next((command for known, command in YAML_CHECKS.items() if keys & set(known.split())), None)
                if example.text == LOG_RULES:
                    check = "tidemark check-config with-log-rules.yml"
                self.site["spare"].run(check or "tidemark check-config example.yml")
                if check is None:
                    self.try_server("tidemark run --config.file example.yml")

    # ---- One process ----

    def start_with_history(self):
        """Starts Tidemark and Prometheus on one machine, with samples, a snapshot and a backup from before the dates of
        the examples."""
        machine = self.site["tidemark"]
        for server in [
            machine.start("tidemark run --data-dir /var/lib/tidemark --web.listen-address :9009"),
            machine.start(
                "prometheus --storage.tsdb.path=/var/lib/prometheus --web.enable-admin-api --web.enable-remote-write-receiver"
            ),
        ]:
            server.wait_ready()
        machine.run(
            "promtool tsdb create-blocks-from openmetrics march.txt /var/lib/prometheus/snapshots/20260301T120000Z-1a2b3c4d\n"
            "printf 'up 1\\nin_march 1 1772330400000\\n' | curl -H 'X-Scope-OrgID: team-a' --data-binary @- http://localhost:9009/api/v1/import/prometheus\n"
            "curl --data-binary '{name: g, interval: 1d, rules: [{record: \"job:requests:rate5m\", expr: vector(1)}]}' localhost:9009/config/v1/rules/n"
        )
        clock = Clock()
        self.addCleanup(clock.close)
        clock.move(1772000000 - int(time.time()))
        (machine.root / "tmp/clock").write_bytes(pathlib.Path(clock.file.name).read_bytes())
        (machine.root / "tmp/clock.so").write_bytes(pathlib.Path(LIBRARY).read_bytes())
        machine.run("LD_PRELOAD=/tmp/clock.so MOVED_CLOCK=/tmp/clock tidemark backup --to /backup/tidemark")
        return machine

    def test_the_process_of_the_readme(self):
        """A real Prometheus on another machine gets what the command has printed, and nothing else."""
        adding, running = [example.text for example in COMMANDS if example[:2] == ("README.md", "Uses")]
        printed = self.site["tidemark"].run(adding + " --url http://tidemark:9009")
        self.site["tidemark"].start(running).wait_ready()
        self.assertEqual(strangers.open_ports(self.site["tidemark"]), {9009})
        self.assert_closed("tidemark")
        block = re.search(r"^remote_write:.*?\n\n", printed, re.S | re.M)[0].rstrip()
        self.site.write(
            "sender.yml", FILES["prometheus.yml"] + block + "\n    queue_config: {batch_send_deadline: 100ms}\n"
        )
        self.site["spare"].start("prometheus --config.file sender.yml --storage.tsdb.path /var/lib/prometheus")
        query = "curl -u prometheus:%s http://tidemark:9009/api/v1/query?query=up" % token_in(printed)
        wait_until(lambda: '"job":"self"' in self.site["a"].run(query))

    def test_without_users_other_machines_get_nothing(self):
        package = (ROOT / "packaging/tidemark.yaml").read_text(encoding="utf-8")
        self.site.write("package.yaml", package)
        commands = ["run --data-dir /var/lib/tidemark", "run --config.file package.yaml", "demo"]
        servers = [self.site[name].start("tidemark " + command) for name, command in zip("abc", commands)]
        for server in servers:
            self.assertEqual(strangers.open_ports(server.wait_ready().machine), set(), server.describe())
        self.assertIn("tidemark user add", servers[0].describe())

        # The steps in the comments of the package's file.
        self.site["b"].servers.pop().stop(signal.SIGTERM)
        printed = self.site["b"].run(re.search(r"tidemark user add .*", package)[0].replace("web.yaml", "own.yaml"))
        self.site.write("package.yaml", re.sub(r"(?m)^# ( *\w+:)", r"\1", package).replace("web.yaml", "own.yaml"))
        self.site["b"].start("tidemark " + commands[1]).wait_ready()
        self.site["a"].run("TIDEMARK_TOKEN=%s tidemark smoke-test --url http://b:9009" % token_in(printed))
        self.assert_closed("b")

    def test_a_named_address_is_open(self):
        self.site["a"].start("tidemark run --data-dir /var/lib/tidemark --web.listen-address :9009").wait_ready()
        self.site["spare"].run("tidemark smoke-test --url http://a:9009")
        self.assertIn("GET /api/v1/labels", "\n".join(strangers.served(self.site["a"])))

    def test_an_ingester_needs_a_token(self):
        command = "tidemark run --seeds a:9095 --advertise a:9095 --data-dir /var/lib/tidemark"
        with self.assertRaisesRegex(AssertionError, "needs a join token or TLS.*join_token_optional"):
            self.site["a"].run(command)

    def test_commands_for_one_process(self):
        machine = self.start_with_history()
        for example in COMMANDS:
            if is_for_cluster(example):
                continue
            with self.subTest(file=example.file, command=example.text):
                if re.match(r"(\S*tidemark run|prometheus) ", example.text):
                    self.try_server(example.text)
                elif example.text.startswith("tidemark doctor"):  # This server is not fit for production.
                    machine.run(example.text + " || test $? = 3")
                else:
                    machine.run(
                        example.text
                        + next((" " + more for pattern, more in SHORTER.items() if re.match(pattern, example.text)), "")
                    )

    # ---- Clusters ----

    def log_in(self):
        """Creates the file of users that the examples of clusters assume. All later commands have its token."""
        rights = "--rights read,write,rules,dashboards,admin --tenants '*'"
        token = token_in(self.site["spare"].run("tidemark user add operator --web.config.file web.yaml " + rights))
        self.site.env["TIDEMARK_TOKEN"] = token
        self.site.write(".curlrc", FILES[".curlrc"] + "oauth2-bearer = %s\n" % token)

    def export(self, command):
        """Sets a variable for all later commands on all machines."""
        name = re.match(r"export (\w+)=", command)[1]
        self.site.env[name] = self.site["spare"].run('%s; printf %%s "$%s"' % (command, name))

    def run_for_cluster(self, file, heading):
        """Runs the commands of a section. Ingesters start on a, b and c, other roles on their own machines, and all
        else runs on a."""
        starting, commands = [], [example.text for example in COMMANDS if example[:2] == (file, heading)]
        self.assertTrue(commands, "%s has no commands under %r" % (file, heading))
        for command in commands:
            role = re.match(r"tidemark run --target (\w+)", command)
            if command.startswith("export "):
                self.export(command)
            elif role and role[1] == "ingester":
                self.ingester = command
                starting += [self.start_ingester(name) for name in "abc"]
            elif role:
                starting.append(self.start(role[1], command))
            elif command == "systemctl stop tidemark":  # These machines have no systemd. The examples remove node 2.
                self.site["b"].servers.pop().stop(signal.SIGTERM)
            else:
                while starting:
                    starting.pop().wait_ready()
                if command.startswith("tidemark cluster split "):
                    self.await_migration()
                # Without --wait, 3 only says that the cluster is still busy with the last command.
                self.site["a"].run(
                    command + " || test $? = 3"
                    if re.match(r"tidemark cluster status (?!.*--wait)", command)
                    else command
                )
        self.assertEqual(starting, [])

    def await_migration(self):
        """An earlier example changes the object store. A split is refused until the blocks have moved."""
        status = "tidemark cluster status --wait --json --address a:9095"
        wait_until(lambda: "storeMigration" not in self.site["a"].run(status))

    def start_ingester(self, name):
        return self.start(name, self.ingester.replace("--advertise a:", "--advertise %s:" % name))

    def assert_evaluates_rules(self):
        """A sample that a distributor gets fires an alert, which a querier shows."""
        machine = self.site["spare"]
        machine.run(
            "echo 'up 0' | curl --data-binary @- http://distributor:9009/api/v1/import/prometheus\n"
            "curl --data-binary '{name: g, interval: 1s, rules: [{alert: Down, expr: up == 0}]}' http://querier:9009/config/v1/rules/n"
        )
        machine.run("until curl http://querier:9009/api/v1/alerts | grep -q Down; do sleep 0.2; done")

    def test_the_cluster_of_the_readme(self):
        self.log_in()
        self.run_for_cluster("README.md", "As a cluster")
        self.assertEqual(strangers.open_ports(self.site["a"]), {9085, 9095})
        self.assert_closed("a", "b", "c", *ROLES)
        self.assert_evaluates_rules()
        self.start_ingester("d").wait_ready()
        self.run_for_cluster(*REMOVAL)

    def test_a_single_process_becomes_a_cluster(self):
        token, empty, converting, status = [example.text for example in COMMANDS if example[:2] == CONVERSION]
        self.export(token)
        self.site["a"].start("tidemark run --data-dir /var/lib/tidemark").wait_ready()
        self.site["a"].run("echo 'up 1' | curl --data-binary @- http://localhost:9009/api/v1/import/prometheus")
        others = [self.site[name].start(empty.replace("--advertise b:", "--advertise %s:" % name)) for name in "bc"]
        self.site["a"].servers.pop().stop(signal.SIGTERM)
        for server in [self.site["a"].start(converting)] + others:
            server.wait_ready()
        self.site["a"].run(status)
        self.assertIn(
            '"__name__":"up"', self.site["c"].run("curl 'http://localhost:9009/api/v1/query?query=up\\[1h\\]'")
        )

    def test_the_cluster_of_the_manual(self):
        own_steps = [("README.md", "As a cluster"), CREATION, CONVERSION, REMOVAL, RECOVERY]
        self.log_in()
        self.run_for_cluster(*CREATION)
        self.assert_closed("a", "distributor", "querier", "ruler")
        for section in dict.fromkeys(example[:2] for example in COMMANDS if is_for_cluster(example)):
            if section not in own_steps:
                self.run_for_cluster(*section)
        self.site["b"].wipe()
        self.site["c"].wipe()
        self.run_for_cluster(*RECOVERY)
        self.site["querier"].servers[0].wait_ready()


if __name__ == "__main__":
    unittest.main()

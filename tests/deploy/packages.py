"""Installs the Debian package under a real systemd, and runs the image in Docker and Podman, with the commands of
the documents. Each class has its own bare Debian 12, which boots in a sandbox. `scripts/test.sh systemd containers`
runs this. Exits with 77 if it is skipped.

PACKAGES names a folder with the output of scripts/package.sh. Without it, the packages are built."""
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import time
import unittest

import conda
import debian
import programs
import sandbox
import traces
from debian import ROOT
from log_lifecycle import admin
from tidemark import Client
from under_load import all_signals
from waiting import eventually, wait_until

sys.path.append(str(ROOT / "tests/cluster"))
from test_examples import examples_of  # noqa: E402

CURL = "curl --silent --show-error --fail-with-body "
URL = "http://localhost:9009"
CONFIG = "/etc/tidemark/tidemark.yaml"
SLOW_S = 900  # For installing packages on a busy machine.


def setUpModule():
    global base
    folder = pathlib.Path(unittest.enterModuleContext(tempfile.TemporaryDirectory(prefix="tidemark-deploy-")))
    base, packages = folder / "base", pathlib.Path(os.environ.get("PACKAGES") or folder / "packages")
    if not os.environ.get("PACKAGES"):
        subprocess.run([ROOT / "scripts/package.sh", packages], check=True)
    subprocess.run(debian.bootstrap(base, "systemd-sysv", "dbus", "curl"), check=True)
    (base / "etc/apt/apt.conf.d/90tests").write_text(
        'APT::Get::Assume-Yes "true";\nDPkg::Options:: "--force-unsafe-io";\n', encoding="ascii"
    )
    for file in packages.glob("tidemark[-_]*"):
        shutil.copy(file, base / "root")


def documented(pattern, page="docs/how-to/installation.md"):
    """Returns the first command of a page that begins with the pattern."""
    return next(example.text for example in examples_of(ROOT / page) if re.match(pattern, example.text))


class OnMachine(unittest.TestCase):
    """The tests of a class share the machine. Each leaves Tidemark running, with the configuration that it found."""

    @classmethod
    def install(cls, command):
        """Boots a new machine, and runs an `apt install` there."""
        root = base.with_name(cls.__name__)
        subprocess.run(["cp", "-a", base, root], check=True)
        cls.machine = debian.Machine(root)
        cls.addClassCleanup(cls.machine.power_off)
        cls.machine.download(*command.split()[2:])
        cls.machine.boot()
        cls.machine.run(command, timeout=SLOW_S)

    def sh(self, script):
        return self.machine.run(script).strip()

    def write(self, name):
        eventually(lambda: self.sh(CURL + URL + "/-/ready"))
        self.sh("echo '%s 42 1700000000000' | %s --data-binary @- %s/api/v1/import/prometheus" % (name, CURL, URL))

    def assert_stored(self, name, tenant=None):
        eventually(lambda: self.sh(CURL + URL + "/-/ready"))
        header = " -H X-Scope-OrgID:" + tenant if tenant else ""
        answer = json.loads(self.sh(CURL + "'%s/api/v1/query?query=%s&time=1700000000'" % (URL, name) + header))
        self.assertEqual([series["value"][1] for series in answer["data"]["result"]], ["42"])


class Systemd(OnMachine):
    @classmethod
    def setUpClass(cls):
        cls.install(documented("apt install "))

    def setUp(self):
        self.sh("cp -p %s packaged.yaml" % CONFIG)
        self.addCleanup(self.sh, "cp -p packaged.yaml %s; systemctl reset-failed; systemctl restart tidemark" % CONFIG)

    def show(self, name):
        return self.sh("systemctl show tidemark --value --property " + name)

    def test_0_it_serves_after_the_installation_and_not_as_root(self):
        self.assertEqual((self.show("SubState"), self.show("UnitFileState")), ("running", "enabled"))
        self.sh(CURL + URL + "/-/healthy")  # Type=notify has waited for this.
        self.assertEqual(self.sh("stat --format %%U /proc/%s/" % self.show("MainPID")), "tidemark")

    def test_its_system_calls_are_filtered_and_suffice_for_blocks(self):
        self.assertIn("Seccomp:\t2", self.sh("cat /proc/%s/status" % self.show("MainPID")))
        self.assertNotIn("mount", self.show("SystemCallFilter").split())
        self.write("flushed")
        self.sh(CURL + "-X POST '%s/api/v1/admin/compact?wait=true'" % URL)
        self.assert_stored("flushed")

    def test_a_reload_needs_no_other_package_and_refuses_a_wrong_configuration(self):
        pid = self.show("MainPID")
        self.sh("test ! -e /bin/kill; systemctl reload tidemark")
        eventually(lambda: self.assertIn("reloaded the configuration", self.sh("journalctl --unit tidemark")))
        self.sh("echo 'no_such_key: 1' >>%s; if systemctl reload tidemark; then exit 1; fi" % CONFIG)
        self.assertEqual((self.show("SubState"), self.show("MainPID")), ("running", pid))

    def test_it_can_be_restarted_by_hand_any_number_of_times(self):
        for _ in range(8):
            self.sh("systemctl restart tidemark")

    def test_it_starts_once_the_configuration_is_corrected(self):
        self.sh("echo 'no_such_key: 1' >>" + CONFIG)
        for _ in range(8):
            self.sh("if systemctl restart tidemark; then exit 1; fi")
        eventually(lambda: self.assertIn("no_such_key", self.sh("journalctl --unit tidemark")))
        self.sh("cp -p packaged.yaml %s; systemctl start tidemark" % CONFIG)

    def test_it_comes_back_after_a_kill_and_when_the_machine_boots(self):
        self.write("killed")
        pid = self.show("MainPID")
        self.sh("kill -KILL " + pid)
        eventually(lambda: self.assertNotIn(self.show("MainPID"), ("0", pid)))
        self.assert_stored("killed")
        self.write("booted")
        self.machine.power_off()
        self.machine.boot()
        self.assert_stored("booted")

    def test_another_directory_needs_the_setting_that_the_documents_name(self):
        setting, folder = re.search(
            r"`(ReadWritePaths=(/[^`]+))`", (ROOT / "docs/how-to/installation.md").read_text(encoding="utf-8")
        ).groups()
        self.sh("install -d -o tidemark %s; sed -i 's|^data_dir: .*|data_dir: %s|' %s" % (folder, folder, CONFIG))
        self.sh("if systemctl restart tidemark; then exit 1; fi")
        eventually(lambda: self.assertRegex(self.sh("journalctl --unit tidemark"), folder + ".*Read-only file system"))
        self.sh(
            "cd /etc/systemd/system; mkdir tidemark.service.d; printf '[Service]\\n%s\\n' >tidemark.service.d/override.conf"
            % setting
        )
        self.sh("systemctl daemon-reload; systemctl restart tidemark")
        self.write("elsewhere")
        self.assert_stored("elsewhere")

    def test_the_data_outlive_an_upgrade_and_a_purge(self):
        self.write("kept")
        pid = self.show("MainPID")
        self.machine.run("dpkg --install tidemark_*.deb", timeout=SLOW_S)
        self.assertNotIn(self.show("MainPID"), ("0", pid))
        self.assert_stored("kept")
        self.machine.run("apt-get purge tidemark", timeout=SLOW_S)
        self.assertEqual((self.show("MainPID"), self.show("LoadState")), ("0", "not-found"))
        self.machine.run(documented("apt install "), timeout=SLOW_S)
        self.assert_stored("kept")


class Upgrade(OnMachine):
    """The package of the previous release and this one replace each other, by the sections of the guide."""

    UPGRADE, GO_BACK = "Upgrading the package", "Going back to the old package"
    RESTORE = "Going back after the first day"
    # With this, the configuration differs from the packaged one, and names a packaged file.
    OWN_ALERTS = "ruler: {rule_files: [/usr/share/doc/tidemark/alerts.yaml]}"

    @classmethod
    def setUpClass(cls):
        folder, cls.previous = programs.previous_packages()
        shutil.copy(*folder.glob("*.deb"), base / "root/previous.deb")
        cls.install("apt install ./previous.deb")
        cls.machine.download(*documented("apt install ").split()[2:])

    def follow(self, heading):
        examples = examples_of(ROOT / "docs/how-to/installation.md")
        commands = [example.text for example in examples if example.heading == heading]
        self.assertTrue(commands, heading)
        for command in commands:
            self.machine.run(command, timeout=SLOW_S)

    def configure(self, line):
        self.sh("echo '%s' >>%s; systemctl restart tidemark" % (line, CONFIG))

    def format_level(self):
        return int(self.sh("sed -n 's/^level //p' /var/lib/tidemark/format"))

    def assert_serves(self, load, newer, level):
        """Checks the version and the format level, and leaves blocks and heads for the other version to read."""
        load.wait_for_progress()
        version = self.client.get("/api/v1/status/buildinfo").json()["data"]
        self.assertEqual(self.previous not in version.values(), newer, version)
        admin(self.client, "compact?wait=true")
        load.wait_for_progress()
        self.assertEqual(self.format_level(), level)

    def upgrade_and_go_back(self, load, level):
        """With the default delay, the format level stays. After a stop, the old version reads the checkpoints of the
        new one, and after a crash its log."""
        for crash in False, True:
            self.follow(self.UPGRADE)
            self.assert_serves(load, True, level)
            if crash:
                self.sh("systemctl kill --signal=KILL tidemark; systemctl stop tidemark")
            self.follow(self.GO_BACK)
            self.assert_serves(load, False, level)

    def go_back_too_late(self, level):
        """The old version says why it does not start."""
        with self.assertRaisesRegex(AssertionError, "^.*systemctl is-active"):
            self.follow(self.GO_BACK)
        eventually(lambda: self.assertIn("is written in format level %d" % level, self.sh("journalctl -u tidemark")))

    def test_upgrades_rollbacks_and_the_next_format_level(self):
        self.client = Client("127.0.0.1", 9009)
        self.configure(self.OWN_ALERTS)
        old_level, new_level = self.format_level(), programs.format_level()
        self.write("before")
        with self.machine.sandbox.network(), all_signals(self.client, self.client, "load") as load:
            self.assert_serves(load, False, old_level)
            self.upgrade_and_go_back(load, old_level)
            self.follow(self.UPGRADE)
            self.assert_serves(load, True, old_level)

            self.configure("format_upgrade_delay: 0s")
            wait_until(lambda: self.format_level() == new_level)
            self.assert_serves(load, True, new_level)
            if new_level == old_level:  # Not every release has a level of its own.
                return
            self.go_back_too_late(new_level)
            self.machine.run(documented("apt install "), timeout=SLOW_S)
            self.assert_serves(load, True, new_level)

        self.go_back_too_late(new_level)
        self.follow(self.RESTORE)
        self.assertEqual(self.format_level(), old_level)
        self.assert_stored("before")


class Container:
    """What holds for each runtime."""

    def setUp(self):
        self.machine.run(documented("docker load "), timeout=SLOW_S)
        self.container = self.sh(documented("docker run "))
        self.addCleanup(lambda: self.sh("docker rm --force " + self.container))

    def test_it_stops_in_order_and_the_volume_keeps_the_data(self):
        self.write("kept")
        self.sh("docker stop --time 100 " + self.container)
        self.assertEqual(self.sh("docker inspect --format {{.State.ExitCode}} " + self.container), "0")
        self.sh("docker rm " + self.container)
        self.container = self.sh(documented("docker run "))
        self.assert_stored("kept")

    def test_backup_and_restore_with_a_read_only_root(self):
        self.assertEqual(self.sh("docker inspect --format {{.HostConfig.ReadonlyRootfs}} " + self.container), "true")
        self.write("saved")
        tidemark = "docker exec %s tidemark " % self.container
        self.sh(tidemark + "backup --to /var/lib/tidemark/backup")
        self.sh(tidemark + "restore --from /var/lib/tidemark/backup --tenant anonymous --as restored")
        self.assert_stored("saved", "restored")


class Docker(Container, OnMachine):
    @classmethod
    def setUpClass(cls):
        cls.install("apt install --no-install-recommends docker.io")


class Podman(Container, OnMachine):
    @classmethod
    def setUpClass(cls):
        # With a command `docker`.
        cls.install("apt install --no-install-recommends podman podman-docker runc iptables")
        # Podman would raise these limits, which needs a permission that root lacks on some build machines.
        (cls.machine.root / "etc/containers/containers.conf").write_text(
            '[containers]\ndefault_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]\n', encoding="ascii"
        )


class Compose(OnMachine):
    """Grafana cannot be installed, so it is the target that is down."""

    @classmethod
    def setUpClass(cls):
        plugin = conda.install("compose", "docker-compose=2.40") / "docker-compose"
        cls.install("apt install --no-install-recommends docker.io prometheus-alertmanager")
        home = cls.machine.root / "root"
        (home / ".docker/cli-plugins").mkdir(parents=True)
        shutil.copy(plugin, home / ".docker/cli-plugins")
        shutil.copy(programs.go_program("otelcol"), cls.machine.root / "usr/bin")
        shutil.copy(ROOT / "compose.yaml", home)
        shutil.copytree(ROOT / "compose", home / "compose")
        services = json.loads(cls.machine.run("docker compose config --format json"))["services"]
        loaded = cls.machine.run(documented("docker load "), timeout=SLOW_S).split()[-1]
        cls.machine.run(f"systemctl stop prometheus-alertmanager; docker tag {loaded} {services['tidemark']['image']}")
        for service, program in ("alertmanager", "/usr/bin/prometheus-alertmanager"), ("collector", "/usr/bin/otelcol"):
            cls.machine.run(
                f"tar ch /usr/share/prometheus {program} $(ldd {program} | grep -o '/[^ ]*') | "
                f"""docker import --change 'ENTRYPOINT ["{program}"]' - {services[service]["image"]}""",
                timeout=SLOW_S,
            )

    def up(self, pattern):
        """Returns the words of the command before `up`."""
        command = documented(pattern, "compose/README.md")
        compose = command.partition(" up")[0]
        self.addCleanup(self.sh, compose + " down --volumes")
        self.sh(f"{command} $({compose} config --services | grep -vx grafana)")
        return compose

    def assert_has(self, url, text):
        eventually(lambda: self.assertIn(text, self.sh(f"{CURL} --globoff '{url}'")))

    def assert_signals_arrive(self, url, number):
        now, name = time.time_ns(), f"sent_{number}"
        gauge = {"name": name, "gauge": {"dataPoints": [{"timeUnixNano": now, "asInt": 1}]}}
        record = {"timeUnixNano": now, "body": {"stringValue": name}}
        for signal, request in (
            ("metrics", {"resourceMetrics": [{"scopeMetrics": [{"metrics": [gauge]}]}]}),
            ("logs", {"resourceLogs": [{"scopeLogs": [{"logRecords": [record]}]}]}),
            ("traces", traces.export_request([traces.Span(number, 1, now, name=name)])),
        ):
            eventually(lambda: self.sh(f"{CURL} --json '{json.dumps(request)}' localhost:4318/v1/{signal}"))
        self.assert_has(f"{url}/api/v1/query?query={name}", name)
        self.assert_has(url + '/loki/api/v1/query_range?query={service_name=~"..*"}', name)
        self.assert_has(f"{url}/tempo/api/traces/{number:032x}", name)

    def assert_scrapes_and_alerts(self, url):
        self.assert_has(url + "/api/v1/query?query=sum(up)", '"2"')
        self.assert_has("localhost:9093/api/v2/alerts", "grafana:3000 cannot be scraped")

    def test_one_process(self):
        self.up("docker compose up")
        self.assert_signals_arrive(URL, 1)
        self.assert_scrapes_and_alerts(URL)

    def test_a_cluster_that_loses_a_node_and_is_created_again(self):
        self.sh(documented('echo "TIDEMARK_JOIN_TOKEN=', "compose/README.md"))
        compose = self.up("docker compose --file")
        self.assert_signals_arrive(URL, 1)
        self.write("kept")
        self.sh(compose + " kill tidemark")
        self.assert_signals_arrive("localhost:9010", 2)
        self.assert_scrapes_and_alerts("localhost:9011")
        self.sh(compose + " down")
        self.up("docker compose --file")
        eventually(lambda: self.assert_stored("kept"))


if __name__ == "__main__":
    if why := sandbox.unavailable():
        print("SKIPPED, the packages were not tested: " + why)
        sys.exit(77)
    unittest.main(verbosity=2)

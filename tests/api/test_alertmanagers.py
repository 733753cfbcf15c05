"""Alertmanagers are found by files and DNS, and reached with TLS and passwords, as in Prometheus. The first test uses a
real Alertmanager."""
import json
import os
import shutil
import socket
import struct
import subprocess
import tempfile
import threading
import time
import unittest

from alertmanager import Alertmanager
from certificates import authority, certificate
from cluster import Network, namespaces_allowed
from tidemark import Tidemark, free_port
from waiting import TIMEOUT_S, wait_until

RULES = """groups:
- name: g
  interval: 1s
  rules:
  - {alert: Down, expr: "vector(1)", labels: {severity: page, team: a}, annotations: {summary: "value {{ $value }}"}}
"""
RULER = """ruler:
  rule_files: ["%s/rules.yml"]
  resend_delay: 1s
  alertmanagers:
"""
TLS = """  - scheme: https
    path_prefix: /alerts/
    timeout: 5s
    basic_auth: {username: tidemark, password_file: %(dir)s/password}
    tls_config: {ca_file: %(dir)s/own.pem, server_name: tidemark, cert_file: %(dir)s/cert.pem, key_file: %(dir)s/cert.key, min_version: TLS13}
    file_sd_configs: [{files: ["%(dir)s/targets*.json"], refresh_interval: 1s}]
    relabel_configs: [{source_labels: [zone], regex: far, action: drop}]
  - {scheme: https, static_configs: [{targets: ["localhost:%(port)d"]}], tls_config: {ca_file: %(dir)s/other.pem}}
"""
# The password is "secret".
WEB = """tls_server_config: {cert_file: cert.pem, key_file: cert.key, client_ca_file: own.pem, client_auth_type: RequireAndVerifyClientCert}
basic_auth_users: {tidemark: "$2b$04$tEQ/HHbilXDLRftmiQN5xehkj8mXUv0FQKp/.TdC2xBQx6TsmFsTe"}
"""
DNS = """  - dns_sd_configs: [{names: [_alerts._tcp.test.example], refresh_interval: 1s}]
    alert_relabel_configs: [{source_labels: [team, __tenant_id__], target_label: team}]
  - dns_sd_configs: [{names: [alerts.test.example], type: A, port: %d, refresh_interval: 1s}]
    authorization: {credentials: "a token"}
"""


def name_bytes(name):
    return b"".join(bytes([len(part)]) + part.encode() for part in name.split(".")) + b"\0"


class NameServer:
    """Answers questions for the names in `records`: (type, data). Other names do not exist."""

    def __init__(self, host, records):
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((host, 53))
        self.records = records
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            try:
                question, sender = self.socket.recvfrom(512)
            except OSError:
                return
            end = question.index(b"\0", 12) + 5
            kind = struct.unpack(">H", question[end - 4 : end - 2])[0]
            found = [
                data
                for name, (k, data) in self.records.items()
                if (name_bytes(name), k) == (question[12 : end - 4], kind)
            ]
            answers = b"".join(b"\xc0\x0c" + struct.pack(">HHIH", kind, 1, 0, len(data)) + data for data in found)
            self.socket.sendto(
                question[:2]
                + struct.pack(">HHHHH", 0x8180 if found else 0x8183, 1, len(found), 0, 0)
                + question[12:end]
                + answers,
                sender,
            )


class Alertmanagers(unittest.TestCase):
    def setUp(self):
        self.dir = tempfile.mkdtemp(prefix="tidemark-alerts-")
        self.addCleanup(shutil.rmtree, self.dir)
        self.write("rules.yml", RULES)

    def write(self, name, text):
        with open(os.path.join(self.dir, name + ".new"), "w") as f:
            f.write(text)
        os.replace(os.path.join(self.dir, name + ".new"), os.path.join(self.dir, name))

    def until(self, what):
        return wait_until(what, self.tide.log_tail)

    def start(self, managers, **options):
        self.tide = Tidemark(config=RULER % self.dir + managers, **options).start()
        self.addCleanup(self.tide.close)

    def shown(self, key="activeAlertmanagers"):
        return [manager["url"] for manager in self.tide.get("/api/v1/alertmanagers").json()["data"][key]]

    @unittest.skipUnless(shutil.which("prometheus-alertmanager"), "no Alertmanager here")
    def test_a_real_one_with_tls_and_a_password(self):
        authority(self.dir + "/own", "authority")
        authority(self.dir + "/other", "stranger")
        certificate(self.dir + "/cert", self.dir + "/own", 1)
        self.write("web.yml", WEB)
        self.write("am.yml", "route: {receiver: nobody}\nreceivers: [{name: nobody}]\n")
        port = free_port()
        address, stranger = "127.0.0.1:%d" % port, "https://localhost:%d/api/v2/alerts" % port
        with open(self.dir + "/log", "w") as log:
            manager = subprocess.Popen(
                [
                    "prometheus-alertmanager",
                    "--config.file=am.yml",
                    "--storage.path=data",
                    "--web.config.file=web.yml",
                    "--web.listen-address=" + address,
                    "--web.route-prefix=/alerts",
                    "--cluster.listen-address=",
                ],
                cwd=self.dir,
                stdout=log,
                stderr=log,
            )
        self.addCleanup(manager.wait)
        self.addCleanup(manager.kill)
        deadline = time.monotonic() + TIMEOUT_S
        with socket.socket() as probe:
            while probe.connect_ex(("127.0.0.1", port)) != 0:
                self.assertLess(time.monotonic(), deadline, "the Alertmanager does not start")
                time.sleep(0.05)
        self.write("password", "wrong\n")
        self.start(TLS % {"dir": self.dir, "port": port})
        self.until(lambda: "url=%s status=0" % stranger in self.tide.whole_log())
        self.tide.wait_for_log("certificate")
        self.assertEqual(self.shown(), [stranger])
        self.write(
            "targets1.json", json.dumps([{"targets": [address]}, {"targets": ["far:9093"], "labels": {"zone": "far"}}])
        )
        url = "https://%s/alerts/api/v2/alerts" % address
        self.until(lambda: self.shown() == [url, stranger])
        self.assertEqual(self.shown("droppedAlertmanagers"), ["https://far:9093/alerts/api/v2/alerts"])
        self.until(lambda: "status=401" in self.tide.whole_log())
        self.write("password", "secret\n")

        def alerts():
            done = subprocess.run(
                [
                    "curl",
                    "-sk",
                    "--cert",
                    self.dir + "/cert.pem",
                    "--key",
                    self.dir + "/cert.key",
                    "-u",
                    "tidemark:secret",
                    url,
                ],
                capture_output=True,
                text=True,
            )
            return json.loads(done.stdout or "[]")

        # The alert expires if it is not sent again for some seconds, so a second request might miss it.
        self.assertEqual(
            [(a["labels"], a["annotations"]) for a in self.until(alerts)],
            [({"alertname": "Down", "severity": "page", "team": "a"}, {"summary": "value 1"})],
        )
        # A reload does not begin without the Alertmanagers that were looked up.
        self.assertEqual(self.tide.request("POST", "/-/reload").status, 200)
        self.assertEqual(self.shown(), [url, stranger])
        # A broken file does not remove the Alertmanagers that are known, but an empty one does.
        self.write("targets1.json", "[{")
        self.until(lambda: "targets1.json" in self.tide.whole_log())
        self.assertEqual(self.shown(), [url, stranger])
        self.write("targets1.json", "[]")
        self.until(lambda: self.shown() == [stranger])

    @unittest.skipUnless(namespaces_allowed(), "network namespaces are not allowed here")
    def test_by_dns(self):
        network = Network()
        self.addCleanup(network.close)
        address, prefix = network.add("t")
        outside = network.subnet + "254"
        managers = [Alertmanager(outside), Alertmanager(outside)]
        for manager in managers:
            self.addCleanup(manager.close)
        records = {
            "_alerts._tcp.test.example": (
                33,
                struct.pack(">HHH", 0, 0, managers[0].port) + name_bytes("one.test.example"),
            ),
            "one.test.example": (1, socket.inet_aton(outside)),
            "alerts.test.example": (1, socket.inet_aton(outside)),
        }
        server = NameServer(outside, records)
        self.addCleanup(server.socket.close)
        # `ip netns exec` shows this file to the process as /etc/resolv.conf.
        place = "/etc/netns/" + network.namespace("t")
        os.makedirs(place)
        self.addCleanup(shutil.rmtree, place)
        with open(place + "/resolv.conf", "w") as f:
            f.write("nameserver %s\n" % outside)
        self.start(DNS % managers[1].port, host=address, port=9009, prefix=prefix)
        self.until(lambda: all(manager.told("Down") for manager in managers))
        self.assertEqual(
            self.shown(),
            ["http://one.test.example:%d/api/v2/alerts" % managers[0].port, managers[1].url + "/api/v2/alerts"],
        )
        self.assertEqual([manager.told("Down")[0]["labels"]["team"] for manager in managers], ["a;anonymous", "a"])
        self.assertEqual([manager.authorization for manager in managers], [None, "Bearer a token"])
        del records["alerts.test.example"]
        self.until(lambda: len(self.shown()) == 1)


if __name__ == "__main__":
    unittest.main()

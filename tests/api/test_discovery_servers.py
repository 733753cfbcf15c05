"""Discovery finds all targets at servers that give them out sparingly: a busy Kubernetes, and the DNS of Consul."""

import json
import pathlib
import shutil
import socketserver
import struct
import threading
import unittest

from cluster import Network, namespaces_allowed
from targets import Response, Scraper, Targets, targets_of
from waiting import wait_until

DROP_ALL = [{"action": "drop", "source_labels": ["__address__"], "regex": ".*"}]
NO_ERROR, FORMAT_ERROR, SERVER_FAILURE, NO_SUCH_NAME = range(4)


def await_discovered(scraper, count):
    wait_until(lambda: len(targets_of(scraper, "dropped")) == count, scraper.log_tail)


class BusyKubernetes(unittest.TestCase):
    def test_a_refused_page_is_asked_for_again(self):
        def pods(handler):
            if "watch" in handler.params:
                return handler.hang()
            page = int(handler.params.get("continue", [0])[0])
            asked.append(page)
            if len(asked) % 3 == 0:
                return Response("", status=429, headers={"Retry-After": "1"})
            pod = {
                "metadata": {"name": f"pod-{page}"},
                "spec": {"containers": [{"name": "main"}]},
                "status": {"podIP": f"127.0.1.{page + 1}"},
            }
            token = str(page + 1) if page < 3 else ""
            return json.dumps({"metadata": {"resourceVersion": "1", "continue": token}, "items": [pod]})

        asked = []
        api = self.enterContext(Targets({"api/v1/pods": pods}))
        discovery = [{"role": "pod", "api_server": "http://" + api.address}]
        with Scraper({"job_name": "pods", "kubernetes_sd_configs": discovery, "relabel_configs": DROP_ALL}) as scraper:
            await_discovered(scraper, 4)
        self.assertEqual(asked, [0, 1, 2, 2, 3])


@unittest.skipUnless(namespaces_allowed(), "needs root permissions, for network namespaces")
class Dns(unittest.TestCase):
    """Only web.service.consul exists. Its 200 addresses need more room than the resolver of glibc offers."""

    def setUp(self):
        network = Network()
        self.addCleanup(network.close)
        self.host, self.prefix = network.add("t")
        self.knows_edns, self.failing_domain = True, None
        self.server = self.enterContext(socketserver.UDPServer((network.subnet + "254", 53), self.serve))
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        self.addCleanup(self.server.shutdown)
        self.etc = pathlib.Path("/etc/netns", network.namespace("t"))  # The process sees its files in /etc.
        self.etc.mkdir(parents=True)
        self.addCleanup(shutil.rmtree, self.etc)

    def answer(self, query):
        name, _, rest = query[12:].partition(b"\0")
        question, option = name + b"\0" + rest[:4], rest[4:]
        code, count = NO_SUCH_NAME, 0
        if option and not self.knows_edns:
            code = FORMAT_ERROR
        elif self.failing_domain and name.endswith(self.failing_domain):
            code = SERVER_FAILURE
        elif name == b"\3web\7service\6consul":
            # What does not fit is left out, without the flag for truncation.
            code, count = NO_ERROR, min(200, (int.from_bytes(option[3:5]) - 64) // 16) if option else 3
        records = (struct.pack(">HHHIH4B", 0xC00C, 1, 1, 0, 4, 127, 0, 1, number + 1) for number in range(count))
        return query[:2] + struct.pack(">5H", 0x8580 | code, 1, count, 0, 0) + question + b"".join(records)

    def serve(self, request, sender, _):
        query, socket = request
        socket.sendto(self.answer(query), sender)

    def scraper(self, name, domains):
        (self.etc / "resolv.conf").write_text(f"nameserver {self.server.server_address[0]}\nsearch {domains}\n")
        discovery = [{"names": [name], "type": "A", "port": 80, "refresh_interval": "1s"}]
        scraper = Scraper({"job_name": "web", "dns_sd_configs": discovery, "relabel_configs": DROP_ALL})
        scraper.host, scraper.prefix = self.host, list(self.prefix)
        return self.enterContext(scraper)

    def test_all_records_are_found(self):
        await_discovered(self.scraper("web.service.consul.", "other"), 200)

    def test_a_server_without_edns_is_asked_without_it(self):
        self.knows_edns = False
        await_discovered(self.scraper("web.service.consul", "other"), 3)

    def test_search_domains_are_tried_and_a_failure_keeps_the_targets(self):
        self.failing_domain = b"broken"
        scraper = self.scraper("web", "other broken service.consul")
        await_discovered(scraper, 200)
        self.failing_domain = b"consul"
        scraper.wait_for_log("cannot look up the name")
        await_discovered(scraper, 200)


if __name__ == "__main__":
    unittest.main()

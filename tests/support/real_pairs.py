"""The parts of tests/deploy/pairs.py: targets whose series have known relations, HA replicas that scrape them, and the
links from the replicas to the stores."""
import contextlib
import http.client
import http.server
import json
import math
import pathlib
import shutil
import subprocess
import threading
import time

import programs
from peer import Peer
from tidemark import free_port

INTERVAL_S = 3
HEALTHY_TARGETS = ["healthy-%d" % n for n in range(12)]
# These two raise true alerts all the time.
SLOW_TARGET, BROKEN_TARGET = "slow", "broken"
TARGETS = [*HEALTHY_TARGETS, SLOW_TARGET, BROKEN_TARGET]
BOUNDS = "0.1", "0.25", "0.5", "1.0", "2.5", "10.0", "+Inf"
HANDLERS, STATES = 4, 4
# This tenant has no deduplication, so it shows what each replica has delivered.
WITNESS_TENANT = "witness"
# Many Go programs run side by side, and have little to do.
FRUGAL = {"GOMAXPROCS": "1"}


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 128  # All replicas may connect at once.

    def __init__(self, handler):
        super().__init__(("127.0.0.1", free_port()), handler)
        self.address = "%s:%d" % self.server_address
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def respond(self, status, body, content_type="text/plain; version=0.0.4"):
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def handle(self):
        with contextlib.suppress(ConnectionError):  # Replicas are killed.
            super().handle()

    def log_message(self, *_):
        pass


# ---- The targets ----


def requests_until(seconds, phase):
    """Returns a counter whose rate swings between 1,000 and 19,000 a second, with a period of 40 s. So no two scrapes
    have the same value, and the rates of two replicas differ."""
    frequency = 2 * math.pi / 40
    return int(10_000 * (seconds + 0.9 / frequency * (1 + math.sin(frequency * seconds + phase))))


def page(target, seconds):
    """Returns what a target exposes so long after its start."""
    number, lines = TARGETS.index(target), []
    # The percentage of the requests in each bucket. The 99th percentile is 0.247 s, or over 2.5 s.
    percentages = (10, 20, 30, 40, 50, 100, 100) if target == SLOW_TARGET else (50, 100, 100, 100, 100, 100, 100)
    for handler in range(HANDLERS):
        count = requests_until(seconds, number + handler)
        for bound, percentage in zip(BOUNDS, percentages):
            lines.append(
                'latency_seconds_bucket{handler="%d",le="%s"} %d' % (handler, bound, count * percentage // 100)
            )
        lines.append('latency_seconds_count{handler="%d"} %d' % (handler, count))
    for state in range(STATES):
        lines.append('worker_state{state="%d"} %d' % (state, int(seconds / 1.1) % STATES == state))
    # One series of this metric exists at a time, and a stale marker ends it.
    lines.append('leader_info{term="%d"} 1' % ((seconds + number) // 25))
    return "".join(line + "\n" for line in lines).encode()


class Exporter(Server):
    """Serves all targets. A replica gives its name as a bearer token, because vmagent would scrape at other times with
    another URL. `unreachable` has the pairs (replica, target) whose scrapes fail."""

    def __init__(self):
        self.started, self.unreachable = time.monotonic(), set()
        super().__init__(ExporterHandler)

    def scrape_config(self, scraper):
        groups = [
            {"targets": [self.address], "labels": {"instance": target, "__metrics_path__": "/" + target}}
            for target in TARGETS
        ]
        job = {"job_name": "shop", "authorization": {"credentials": scraper}, "static_configs": groups}
        return {"global": {"scrape_interval": "%ds" % INTERVAL_S}, "scrape_configs": [job]}


class ExporterHandler(Handler):
    def do_GET(self):
        replica, target = self.headers["Authorization"].split()[1], self.path[1:]
        if target == BROKEN_TARGET or (replica, target) in self.server.unreachable:
            self.respond(503, b"")
        else:
            self.respond(200, page(target, time.monotonic() - self.server.started))


# ---- The way to the stores ----


class Link(Server):
    """Passes the writes of one replica to Tidemark, and those that it accepts also to WITNESS_TENANT and to
    VictoriaMetrics. So all three get the same samples, also from a replica that is killed. While the link or Tidemark
    is down, the replica's connections are closed without a response."""

    def __init__(self, tide, victoria):
        self.tide, self.victoria, self.is_up = tide, victoria, True
        self.unanswered = set()  # The bodies that the replica has yet to send again.
        self.refusals = []
        super().__init__(LinkHandler)

    def deliver(self, body, content_type, encoding):
        """Returns Tidemark's reply. Raises an error if a store does not respond."""
        reply = self.tide.write(body, content_type, encoding, compress=False)
        if reply.status == 204:
            copies = [
                self.tide.write(body, content_type, encoding, tenant=WITNESS_TENANT, compress=False),
                self.victoria.write(body, content_type, encoding, compress=False),
            ]
            reply = next((copy for copy in copies if copy.status != 204), reply)
        if 400 <= reply.status < 500:
            self.refusals.append(reply)
        return reply


class LinkHandler(Handler):
    def do_POST(self):
        link, length, reply = self.server, int(self.headers["Content-Length"]), None
        body = self.rfile.read(length)
        if len(body) < length:  # The replica was killed.
            return
        link.unanswered.add(body)
        if link.is_up:
            with contextlib.suppress(OSError, http.client.HTTPException):
                reply = link.deliver(body, self.headers["Content-Type"], self.headers["Content-Encoding"])
        if reply is None:
            self.close_connection = True
            return
        if reply.status < 500:
            link.unanswered.discard(body)
        self.respond(reply.status, reply.body)


# ---- The replicas ----


def prometheus(config):
    flags = "--config.file={config_path}", "--storage.tsdb.path={data_dir}", "--web.listen-address={host}:{port}"
    return Peer(programs.go_program("prometheus"), *flags, config=json.dumps(config), env=FRUGAL)


def sending_prometheus(config, url, queues):
    queue_config = {"min_shards": queues, "max_shards": queues} if queues else {}
    return prometheus({**config, "remote_write": [{"url": url, "queue_config": queue_config}]})


def sending_vmagent(config, url, queues):
    program = subprocess.check_output([programs.ROOT / "scripts/get-vmagent.sh", "new"], text=True).strip()
    flags = ["-promscrape.config={config_path}", "-remoteWrite.tmpDataPath={data_dir}", "-httpListenAddr={host}:{port}"]
    flags += ["-remoteWrite.url=" + url] + (["-remoteWrite.queues=%d" % queues] if queues else [])
    return Peer(program, *flags, config=json.dumps(config), env=FRUGAL)


class Replica:
    """One sender of a pair. `sender` is one of the two functions above, and `queues` is None for its default."""

    def __init__(self, cluster, name, sender, queues, exporter, link):
        self.cluster, self.name, self.link = cluster, name, link
        config = exporter.scrape_config(name)
        config["global"]["external_labels"] = {"cluster": cluster, "replica": name}
        self.server = sender(config, "http://%s/api/v1/write" % link.address, queues)

    def lose_disk(self):
        self.server.kill()
        shutil.rmtree(self.server.data_dir)
        pathlib.Path(self.server.data_dir).mkdir()
        self.link.unanswered.clear()

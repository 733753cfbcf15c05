"""Scripted scrape targets, and a Tidemark that scrapes."""
import collections
import contextlib
import http.server
import json
import os
import pathlib
import threading
import time
import urllib.parse

from tidemark import Tidemark

TEXT, OPENMETRICS = "text/plain; version=0.0.4", "application/openmetrics-text; version=1.0.0"
PROTOBUF = "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited"

Response = collections.namedtuple("Response", "body content_type status headers", defaults=[TEXT, 200, {}])


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        url = urllib.parse.urlsplit(self.path)
        self.params = urllib.parse.parse_qs(url.query)
        requests = self.server.requests[url.path[1:], self.headers["User-Agent"].split("/")[0]]
        step = self.server.scripts.get(url.path[1:], Response("", status=404))
        if isinstance(step, list):
            step = step[min(len(requests), len(step) - 1)]
        requests.append((self.params, self.headers))
        step = step(self) if callable(step) else step
        self.close_connection = step is None
        if step is not None:
            self.send(*(step if isinstance(step, Response) else Response(step)))

    def do_POST(self):
        self.body = self.rfile.read(int(self.headers["Content-Length"]))
        self.do_GET()

    def send(self, body, content_type, status, headers):
        body = body.encode() if isinstance(body, str) else body
        self.send_response(status)
        for name, value in {"Content-Type": content_type, "Content-Length": str(len(body)), **headers}.items():
            if value:
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def stream(self, pieces):
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n")
        for piece in pieces:
            self.wfile.write(piece)

    def hang(self):
        self.rfile.read(1)

    def handle(self):
        with contextlib.suppress(OSError):
            super().handle()

    def log_message(self, *_):
        pass


class Targets(http.server.ThreadingHTTPServer):
    """Serves scripts[PATH]: a body, a Response, None to close the connection, or a function of the Handler that returns
    one of these. In a list, each client gets them in turn, and the last one from then on."""

    request_queue_size = 1024

    def __init__(self, scripts=(), tls=None, host="127.0.0.1"):
        super().__init__((host, 0), Handler)
        self.socket = (
            tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False) if tls else self.socket
        )
        self.scripts, self.requests = dict(scripts), collections.defaultdict(list)
        self.address = "%s:%d" % self.server_address
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def groups(self, *paths):
        """Returns a target for each path, which is also its instance."""
        return [{"targets": [self.address], "labels": {"__metrics_path__": path, "instance": path}} for path in paths]

    def job(self, name, *paths, **settings):
        return {"job_name": name, "static_configs": self.groups(*paths or [name]), **settings}

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


def write_json(path, value):
    """Replaces a file at once. JSON is YAML, too."""
    pathlib.Path(str(path) + ".new").write_text(json.dumps(value, ensure_ascii=False), encoding="utf-8")
    os.replace(str(path) + ".new", path)


def targets_of(store, state="active"):
    return store.get("/api/v1/targets").json()["data"][state + "Targets"]


def scrape_times(store, selector=""):
    """Returns the times in seconds and the values of `up`, by instance."""
    return {
        series["metric"]["instance"]: series["values"] for series in store.query("up{%s}[1h]" % selector, time.time())
    }


class Scraper(Tidemark):
    def __init__(self, *jobs, args=(), **sections):
        super().__init__(args=args)
        self.args += ["--prometheus.config", self.side + "/prometheus.yml"]
        self.configure(*jobs, **sections)

    def configure(self, *jobs, **sections):
        """Writes the configuration. If the process runs, returns the response to a reload."""
        write_json(self.args[-1], {"global": {"scrape_interval": "1s"}, "scrape_configs": jobs, **sections})
        return self.request("POST", "/-/reload") if self.alive() else None

    def now(self, query, label="instance", **options):
        return {one["metric"].get(label): float(one["value"][1]) for one in self.query(query, time.time(), **options)}

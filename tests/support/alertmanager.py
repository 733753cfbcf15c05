"""An Alertmanager that remembers what it is told, and the real one."""
import http.server
import json
import pathlib
import subprocess
import tempfile
import threading
import time

from tidemark import Client, free_port
from waiting import wait_until


class Alertmanager:
    """`alerts` has (time of arrival, alert) in the order in which they came, `authorization` that header of the last
    request."""

    def __init__(self, host="127.0.0.1"):
        outer = self
        self.alerts, self.status, self.lock = [], 200, threading.Lock()

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                with outer.lock:
                    outer.authorization = self.headers["Authorization"]
                    if outer.status == 200 and self.path == "/api/v2/alerts":
                        outer.alerts += [(time.time(), alert) for alert in body]
                self.send_response(outer.status)
                self.send_header("Content-Length", "0")
                self.end_headers()

            def log_message(self, *_):
                pass

        self.server = http.server.ThreadingHTTPServer((host, 0), Handler)
        self.server.daemon_threads = True
        self.port = self.server.server_address[1]
        self.url = "http://%s:%d" % (host, self.port)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def told(self, name):
        """Returns the alerts with this name."""
        with self.lock:
            return [alert for _, alert in self.alerts if alert["labels"]["alertname"] == name]

    def ended(self, name):
        """Returns whether the last message about this alert said that it had ended."""
        with self.lock:
            last = [(at, alert["endsAt"]) for at, alert in self.alerts if alert["labels"]["alertname"] == name][-1:]
        return any(end <= time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(at + 1)) for at, end in last)

    def close(self):
        self.server.shutdown()
        self.server.server_close()


class RealAlertmanager(Client):
    """Debian's Alertmanager."""

    def __init__(self):
        super().__init__("127.0.0.1", free_port())
        self.url, self.folder = "http://127.0.0.1:%d" % self.port, tempfile.TemporaryDirectory()
        pathlib.Path(self.folder.name, "config.yaml").write_text(
            "route: {receiver: nobody}\nreceivers: [{name: nobody}]\n"
        )
        options = ["--config.file=config.yaml", "--storage.path=data", "--cluster.listen-address="]
        self.process = subprocess.Popen(
            ["prometheus-alertmanager", *options, "--web.listen-address=127.0.0.1:%d" % self.port],
            cwd=self.folder.name,
            stderr=subprocess.DEVNULL,
        )

    def __enter__(self):
        wait_until(lambda: self.listed("alerts") is not None)
        return self

    def __exit__(self, *_):
        self.close()

    def listed(self, name):
        """Returns its "alerts" or "silences", or None if it does not respond."""
        try:
            return self.get("/api/v2/" + name).json()
        except OSError:
            return None

    def alerts(self):
        """Returns the alerts that have not ended, by name."""
        return {alert["labels"]["alertname"]: alert for alert in self.listed("alerts") or []}

    def close(self):
        self.process.kill()
        self.process.wait()
        self.folder.cleanup()

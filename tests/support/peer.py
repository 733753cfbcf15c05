"""Runs another maker's server, such as Prometheus or VictoriaMetrics, with the methods of a Tidemark process."""
import json
import socket

import programs
from tidemark import Tidemark
from waiting import wait_until


class Peer(Tidemark):
    """`words` are the command. Fields such as {port}, {data_dir} and {config_path} in them are filled in."""

    def __init__(self, *words, config="{}", env=None):
        super().__init__(config=config, env=env)
        self.words = words

    def command(self):
        return [str(word).format(**vars(self)) for word in self.words]

    def start(self):
        return self.launch().wait_for("/-/ready")


class Collector(Peer):
    """OpenTelemetry's Collector. It receives OTLP over HTTP at its port, and passes each signal to all exporters."""

    def __init__(self, exporters):
        super().__init__(programs.go_program("otelcol"), "--config={config_path}")
        pipeline = {"receivers": ["otlp"], "exporters": list(exporters)}
        config = {
            "receivers": {"otlp": {"protocols": {"http": {"endpoint": "%s:%d" % (self.host, self.port)}}}},
            "exporters": exporters,
            # Its own metrics would need a fixed port.
            "service": {
                "telemetry": {"metrics": {"level": "none"}},
                "pipelines": {"metrics": pipeline, "logs": pipeline, "traces": pipeline},
            },
        }
        with open(self.config_path, "w", encoding="utf-8") as file:
            json.dump(config, file)

    def start(self):
        def listens():
            assert self.alive(), self.log_tail()
            with socket.socket() as probe:
                return probe.connect_ex((self.host, self.port)) == 0

        self.launch()
        wait_until(listens)
        return self

"""The OpenTelemetry Collector, configured as in the documents, writes through a kill -9, and everything is there once."""
import random
import unittest

from real_clients import CollectorTest, documented
from tidemark import free_port

PAGE = "how-to/opentelemetry.md"


class Collector(CollectorTest):
    def send(self, *configs, **options):
        endpoint = self.collector(*configs, **options)
        send = self.application("sdks", "opentelemetry_sdk", "http", OTEL_EXPORTER_OTLP_ENDPOINT=endpoint)
        self.send_through_crash(send, 100)

    def test_otlp_by_http_beside_the_connector_for_span_metrics(self):
        self.start()
        self.send(
            """connectors: {span_metrics: {metrics_flush_interval: 1s}}
service: {pipelines: {traces: {exporters: [otlp_http, span_metrics]}, metrics: {receivers: [otlp, span_metrics]}}}"""
        )
        self.expect_all_of_sdk(100)
        self.expect(self.value, 'traces_span_metrics_calls_total{job="shop"}', 600)

    def test_otlp_in_json(self):
        self.start()
        self.send("exporters: {otlp_http: {encoding: json, compression: deflate}}")
        self.expect_all_of_sdk(100)

    def test_otlp_by_grpc(self):
        for config in ("{}", "exporters: {otlp_grpc: {compression: snappy}}"):
            with self.subTest(config):
                port = free_port()
                self.start("otlp: {grpc_listen: '127.0.0.1:%d'}" % port, port)
                self.send(documented(PAGE, "otlp_grpc:"), config)
                self.expect_all_of_sdk(100)

    def test_deltas_through_restarts_of_the_program_the_collector_and_tidemark(self):
        self.start()
        port = free_port()
        for runs in (1, 2):
            env = {
                "OTEL_EXPORTER_OTLP_ENDPOINT": self.collector(port=port),
                "OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE": "delta",
            }
            for _ in "first", "restarted":
                self.send_through_crash(self.application("sdks", "opentelemetry_sdk", "http", **env), 100)
            self.expect_deltas_of_sdk(runs * 600)
            self.process.terminate()
            self.process.wait()

    def test_remote_write_1(self):
        self.start()
        self.send(documented(PAGE, "prometheus_remote_write:"))
        self.expect_metrics_of_sdk(100)

    def test_remote_write_2(self):
        self.start()
        self.send(
            documented(PAGE, "prometheus_remote_write:"),
            "exporters: {prometheus_remote_write: {protobuf_message: io.prometheus.write.v2.Request}}",
            flags=["--feature-gates=exporter.prometheusremotewritexporter.enableSendingRW2"],
        )
        self.expect_metrics_of_sdk(100)

    def test_backlog_of_files(self):
        self.start()
        rng = random.Random(1)
        (self.folder / "equal.log").write_text("connection refused\n" * 5000)
        (self.folder / "long.log").write_text("".join(rng.randbytes(2500).hex() + "\n" for _ in range(20000)))
        (self.folder / "huge.log").write_text("x" * (5 << 19) + "\n")  # The Collector cuts it into pieces of 1 MiB.
        with self.proxy.crash():
            self.collector(documented("how-to/sending-logs.md", "file_log:"))
        for name, count in (("equal", 5000), ("long", 20000), ("huge", 3)):
            self.expect(self.lines, '{service_name="shop"} | log_file_name="%s.log"' % name, count)


if __name__ == "__main__":
    unittest.main()

"""Python's client libraries write directly to Tidemark through a kill -9, and everything is there once."""
import unittest

from real_clients import ClientTest, documented
from tidemark import free_port


class Sdks(ClientTest):
    def send_opentelemetry(self, protocol, path, **env):
        endpoint = "http://" + self.proxy.address + path
        send = self.application("sdks", "opentelemetry_sdk", protocol, OTEL_EXPORTER_OTLP_ENDPOINT=endpoint, **env)
        self.send_through_crash(send, 100)

    def test_opentelemetry_by_http(self):
        self.start()
        self.send_opentelemetry("http", "/otlp")
        self.expect_all_of_sdk(100)

    def test_opentelemetry_by_grpc_with_deltas(self):
        port = free_port()
        self.start("otlp: {grpc_listen: '127.0.0.1:%d'}" % port, port)
        self.send_opentelemetry("grpc", "", OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE="delta")
        self.expect_deltas_of_sdk(300)
        self.expect(self.lines, '{service_name="shop"}', 300)
        self.expect(self.spans, '{resource.service.name="shop"}', 600)

    def test_jaeger_exporter(self):
        """Datagrams are not acknowledged, so only those that a query has seen must survive."""
        port = free_port()
        config = documented("how-to/sending-traces.md", "thrift_compact_listen")
        self.start(config.replace(":6831", ":%d" % port).replace(":6832", ":%d" % free_port()))
        send = self.application("jaeger", "jaeger_exporter", port)
        for total in (30, 60):
            send(30)
            self.expect(self.spans, '{resource.service.name="shop"}', total)
            self.tide.kill()
            self.tide.start().wait_for("/-/ready")
        self.assertEqual(self.spans('{event:name="exception"}'), 60)

    def test_elasticsearch(self):
        self.start()
        send = self.application("sdks", "elasticsearch_logger", "http://%s/elasticsearch" % self.proxy.address)
        total = self.send_through_crash(send, 50)
        self.assertEqual([self.lines('{index="%s"}' % index) for index in ("bulk", "single")], [total, total])

    def test_prometheus_client(self):
        self.start()
        total = self.send_through_crash(self.application("sdks", "pushgateway_jobs", self.proxy.address), 100)
        self.expect(self.value, "max_over_time(job_done[1h])", total)


if __name__ == "__main__":
    unittest.main()

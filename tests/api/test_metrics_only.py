"""The setting `metrics_only`, which turns logs and traces off."""
import re
import subprocess
import time
import unittest

import logs
import traces
from tidemark import PROGRAM, Tidemark, free_port, v1_series

OFF = ["--set", "metrics_only=true"]
# Every route whose path has one of these words belongs to logs or traces.
WORDS = re.compile("loki|log|trace|span|tempo|jaeger|zipkin|elastic|_bulk|jsonline|/api/prom/rules", re.I)


def paths(tide):
    return {route["path"] for route in tide.get("/api/v1/status/routes").json()["data"]}


class MetricsOnly(unittest.TestCase):
    def test_no_route_of_logs_or_traces_is_left(self):
        def config():
            return "otlp: {grpc_listen: '127.0.0.1:%d'}" % free_port()

        with Tidemark(config=config()) as whole, Tidemark(config=config(), args=OFF) as tide:
            self.assertGreater(len(list(filter(WORDS.search, paths(whole)))), 40)
            self.assertEqual([path for path in paths(tide) if WORDS.search(path) and "/assets/" not in path], [])
            self.assertIn("/api/v1/otlp/v1/metrics", paths(tide))
            for path in paths(whole) - paths(tide):
                if "Service/Export" in path:  # These methods of gRPC have another port.
                    continue
                self.assertIn(b"turned off by metrics_only", tide.get(path.replace("*", "x")).body, path)
            self.assertNotIn(b"metrics_only", tide.get("/api/v1/nothing").body)

    def test_data_is_out_of_reach_but_stays(self):
        now = int(time.time())
        start_ns, stream = (now - 60) * traces.S, {"app": "a"}
        with Tidemark() as tide:
            self.assertEqual(logs.push(tide, [(stream, [(start_ns, "kept")])]).status, 204)
            traces.store(tide, [traces.Span(1, 1, start_ns)])
            tide.kill()
            tide.args += OFF
            tide.start()

            for reply in (
                logs.push(tide, [(stream, [(start_ns, "refused")])]),
                traces.push(tide, [traces.Span(1, 2, start_ns)]),
                tide.get("/loki/api/v1/labels"),
            ):
                self.assertEqual(reply.status, 404)
                self.assertIn(b"turned off by metrics_only", reply.body)
            call = 'logql(`count_over_time({app="a"}[1h])`)'
            self.assertIn(b"logql is not available", tide.get("/api/v1/query", query=call).body)
            reply = tide.request("POST", "/config/v1/rules/n", "{name: g, rules: [{record: r, expr: '%s'}]}" % call)
            self.assertEqual(reply.status, 400)
            self.assertIn(b"logql() needs logs", reply.body)
            self.assertEqual(tide.write(v1_series({"__name__": "x"}, [(now * 1000, 1.0)])).status, 204)
            self.assertEqual(len(tide.query("x", now)), 1)
            self.assertLess(tide.request("POST", "/api/v1/admin/compact?wait=true").status, 300)

            tide.stop()
            del tide.args[-len(OFF) :]
            tide.start()
            self.assertEqual(logs.lines(tide, '{app="a"}', start_ns, now * traces.S), ["kept"])
            self.assertEqual(len(traces.trace(tide, 1)), 1)

    def test_the_limits_of_queries_parse_no_logql(self):
        config = "limits: {max_total_query_length: 30d}"
        for args, error in ([], b"parse error"), (OFF, b"logql is not available"):
            with Tidemark(config=config, args=args) as tide:
                self.assertIn(error, tide.get("/api/v1/query", query="logql(`{{`)").body)

    def test_keys_that_need_traces_are_refused(self):
        for key, value in ("jaeger.thrift_compact_listen", ":6831"), ("tracing.store", "true"):
            command = [PROGRAM, "check-config", "/dev/null", *OFF, "--set", "%s=%s" % (key, value)]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            self.assertNotEqual(done.returncode, 0)
            self.assertRegex(done.stderr, key + ".*needs traces, which metrics_only turns off")


if __name__ == "__main__":
    unittest.main()

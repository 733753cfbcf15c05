"""`check-config` and `run` report errors in a configuration and accept docs/tidemark.yaml."""
import os
import pathlib
import shutil
import subprocess
import tempfile
import unittest

from tidemark import PROGRAM

EXAMPLE = pathlib.Path(__file__).resolve().parents[2] / "docs" / "tidemark.yaml"


def check(text):
    """Returns (exit code, output)."""
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        file.write(text)
        file.flush()
        done = subprocess.run([PROGRAM, "check-config", file.name], capture_output=True, text=True, timeout=60,
                              env={name: value for name, value in os.environ.items() if not name.startswith("AWS_")})
    return done.returncode, done.stdout + done.stderr


class Config(unittest.TestCase):
    def assert_refused(self, text, *parts):
        code, said = check(text)
        self.assertEqual(code, 1, said)
        for part in parts:
            self.assertIn(part, said)

    def test_the_example_is_good_with_its_cluster_too(self):
        lines, inside = [], False
        for line in EXAMPLE.read_text(encoding="utf-8").splitlines():
            inside = inside or line == "# cluster:"
            lines.append(line[2:] if inside and line.startswith("# ") else line)
        self.assertIn("cluster:", lines)
        self.assertEqual(check("\n".join(lines))[0], 0, check("\n".join(lines))[1])

    def test_a_part_of_the_roles_needs_a_cluster(self):
        for role in ("distributor", "ingester", "querier", "distributor,querier"):
            self.assert_refused("role: '%s'" % role, "role:", "cluster.seeds")
        self.assertEqual(check("role: all")[0], 0)
        self.assertEqual(check("role: 'ingester,distributor,querier,compactor,ruler'")[0], 0)

    def test_roles_there_are(self):
        for role in ("merger", "ingester,", "Ingester", "ingester querier"):
            self.assert_refused("role: '%s'" % role, "is not one of ingester, distributor, querier, compactor, ruler, all")

    def test_a_cluster_needs_seeds_that_are_addresses(self):
        self.assert_refused("cluster: {zone: a}", "cluster.seeds", "at least one ingester")
        for seed in ("here", ":9095", "here:", "here:0", "here:65536", "here:x", "a:1,b:2", "a b:1"):
            self.assert_refused("role: querier\ncluster: {seeds: ['%s']}" % seed, "cluster.seeds", "is not HOST:PORT")
        self.assertEqual(check("role: querier\ncluster: {seeds: ['[::1]:9095']}")[0], 0)

    def test_an_ingester_is_reached_somehow(self):
        base = "cluster: {seeds: ['a:1'], "
        for listen in (":9095", "0.0.0.0:9095", "[::]:9095", "a:0"):
            self.assert_refused(base + "listen: '%s'}" % listen, "cluster.advertise")
            self.assertEqual(check(base + "listen: '%s', advertise: 'b:9095'}" % listen)[0], 0)
        self.assertEqual(check(base + "listen: '10.0.0.1:9095'}")[0], 0)

    def test_each_port_is_for_one_thing(self):
        base = "http: {listen: '%s'}\ncluster: {seeds: ['a:1'], advertise: 'b:1', listen: '%s'}"
        for http, rpc in (("127.0.0.1:9", "127.0.0.1:9"), (":9", "127.0.0.1:9"), ("a:9", "0.0.0.0:9"), ("[::1]:9", "[::]:9")):
            self.assert_refused(base % (http, rpc), "cluster.listen", "http.listen")
        for http, rpc in (("a:9", "b:9"), (":0", ":0"), (":9", ":10"), ("[::1]:9", "127.0.0.1:9")):
            self.assertEqual(check(base % (http, rpc))[0], 0, (http, rpc))
        self.assertEqual(check("role: querier\n" + base % (":9", ":9"))[0], 0)
        base = "http: {listen: ':9'}\ncluster: {seeds: ['a:1'], advertise: 'b:1', listen: ':10', stream_port: %s}"
        self.assert_refused(base % 9, "cluster.stream_port", "http.listen")
        self.assert_refused(base % 10, "cluster.stream_port", "cluster.listen")
        self.assert_refused(base % 65536, "cluster.stream_port")
        self.assertEqual(check(base % 11)[0], 0)

    def test_other_keys_of_a_cluster(self):
        base = "role: querier\ncluster: {seeds: ['a:1'], "
        self.assert_refused(base + "replication: 2}", "cluster.replication", "even")
        self.assert_refused(base + "replication: 7}", "cluster.replication")
        self.assert_refused(base + "dead_after: soon}", "cluster.dead_after")
        self.assert_refused(base + "zone: %s}" % ("z" * 64), "zone")
        self.assert_refused(base + "tls: {ca: a, cert: b}}", "cluster.tls", "together")
        self.assert_refused(base + "tls: {server_name: a}}", "cluster.tls.server_name")

    def test_files_of_tls_are_read(self):
        """`check-config` reads TLS files, because `run` would exit if they are invalid."""
        keys = "role: querier\ncluster: {seeds: ['a:1'], tls: {ca: %s, cert: %s, key: %s, server_name: d}}"
        with tempfile.TemporaryDirectory() as folder:
            names = [f"{folder}/{name}" for name in ("ca", "cert", "key")]
            self.assert_refused(keys % tuple(names), "cluster.tls", names[0])
            subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-subj", "/CN=d",
                            "-keyout", names[2], "-out", names[0]], check=True, capture_output=True, timeout=60)
            shutil.copy(names[0], names[1])
            self.assertEqual(check(keys % tuple(names))[0], 0, check(keys % tuple(names))[1])
            self.assert_refused(keys % (names[0], names[1], names[0]), "cluster.tls", names[0], "private key")

    def test_sections_may_be_empty(self):
        for text in ("http:\n  # listen: ':9009'\nquery: {threads: 1}", "---\n", "cluster:\nruler:\nblocks: {s3: ~}\nlimits:\n  tenants:\n"):
            self.assertEqual(check(text)[0], 0, check(text)[1])
        self.assertEqual(check("retention:\n")[0], 1)
        self.assertEqual(check("limits: {tenants: [{name: a, retention_selectors: }]}")[0], 1)

    def test_merge_keys(self):
        tenants = "limits:\n  tenants:\n  - &small {name: a, series_max: %s}\n  - {<<: *small, name: b}\n  - {<<: *small, name: c, series_max: %s}\n"
        self.assertEqual(check(tenants % (5, 6))[0], 0, check(tenants % (5, 6))[1])
        self.assert_refused(tenants % (5, "many"), "series_max", "many")

    def test_files_are_beside_the_configuration(self):
        with tempfile.TemporaryDirectory(suffix="[1]") as folder:
            def check_in_folder(text):
                pathlib.Path(folder, "tidemark.yaml").write_text(text)
                done = subprocess.run([PROGRAM, "check-config", folder + "/tidemark.yaml"], capture_output=True, text=True, timeout=60)
                return done.returncode, (done.stdout + done.stderr).replace(folder, "")

            pathlib.Path(folder, "good.yml").write_text("groups: [{name: g, rules: [{record: a, expr: b}, {alert: A, expr: b}]}]")
            pathlib.Path(folder, "web.yml").write_text("unknown: 1")
            self.assertEqual(check_in_folder("ruler: {rule_files: [good.yml, 'none/*.yml']}"), (0, "/tidemark.yaml is good: 2 rules found\n"))
            for text, says in (("ruler: {rule_files: [missing.yml]}", "rule_files: cannot find the file"), ("ruler: {slo_files: [missing.yml]}", "missing.yml"),
                               ("http: {web_config_file: web.yml}", 'unknown key "unknown"')):
                status, said = check_in_folder(text)
                self.assertEqual((status, says in said), (1, True), said)

    def test_http_listens_on_an_address(self):
        for listen in ("9009", "localhost", "localhost:99999", "localhost:", ":", "::1:9009", "[::1:9009", "[x]:1", "999.1.1.1:9009",
                       "127.1:9009", "a:b:9009", ":+9009"):
            self.assert_refused("http: {listen: '%s'}" % listen, "http.listen", listen, "is not HOST:PORT")
        for listen in (":9009", ":0", "[::]:9009", "[::1]:1", "[fe80::1%lo]:1", "127.0.0.1:65535", "some.host:9009"):
            self.assertEqual(check("http: {listen: '%s'}" % listen)[0], 0, listen)

    def test_a_store_of_blocks_can_be_opened(self):
        keys = "s3: {access_key: a, secret_key: b%s}"
        for cluster in ("", "cluster: {seeds: ['a:1'], listen: '10.0.0.1:9095'}\n"):
            for store, more in (("gs://bucket", ""), ("s3://", ""), ("s3://b", ""), ("s3://bucket/a//b", ""),
                                ("s3://bucket", ", endpoint: 'storage:9000'"), ("s3://bucket", ", region: 'a:b'")):
                self.assert_refused(cluster + "blocks: {store: '%s', %s}" % (store, keys % more), "blocks.store")
            for store in ("s3://bucket", "s3://bucket/some/prefix", "/mnt/blocks", "none"):
                self.assertEqual(check(cluster + "blocks: {store: '%s', %s}" % (store, keys % ""))[0], 0, store)
        self.assert_refused("blocks: {store: 's3://bucket', s3: {endpoint: 'http://storage:9000'}}", "blocks.store", "access key")
        self.assertEqual(check("blocks: {store: 's3://bucket'}")[0], 0)  # The machine may have a role.
        self.assertEqual(check("blocks: {store: cluster}\ncluster: {seeds: ['a:1'], listen: '10.0.0.1:9095'}")[0], 0)
        self.assert_refused("blocks: {store: cluster}", "blocks.store", "processes of a cluster")
        for store in ("Cluster", "mnt/blocks"):  # Each process would have its own.
            self.assert_refused("blocks: {store: %s}\ncluster: {seeds: ['a:1'], listen: '10.0.0.1:9095'}" % store, "blocks.store", store)

    def test_numbers_are_whole(self):
        """`100k` must not be read as 100."""
        for number in ("100k", "4.5", "0x10", "-1", "+1", "1e3", "many", "99999999999999999999"):
            for key in ("limits: {series_per_tenant_max: %s}", "query: {samples_max: %s}", "http: {threads: %s}"):
                self.assert_refused(key % number, key.split("{")[1].split(":")[0], number, "is not a number from 0 to")
        self.assertEqual(check("limits: {series_per_tenant_max: 4294967295}\nquery: {samples_max: 100000000000}")[0], 0)

    def test_own_metrics_are_stored_each_second_at_most(self):
        self.assert_refused("metrics: {interval: 999ms}", "metrics.interval", "999ms")
        for interval in ("0s", "1s", "1m"):
            self.assertEqual(check("metrics: {interval: %s}" % interval)[0], 0)

    def test_retention_by_selector(self):
        one = "retention_selectors: [{match: '%s', retention: %s}]\n"
        self.assertEqual(check("retention: 30d\n" + one % ('{a=~"b.*"}', "3d") + "limits: {tenants: [{name: a, %s}]}" % (one % ("x", "1y")).strip())[0], 0)
        self.assert_refused(one % ("{a=", "3d"), "retention_selectors[0].match", "parse error")
        self.assert_refused(one % ("a", "soon"), "retention_selectors[0].retention", "is not a duration")
        self.assert_refused("limits: {tenants: [{name: a, %s}]}" % (one % ("{}", "3d")).strip(), "limits.tenants[0].retention_selectors[0].match")
        self.assert_refused(one % ("a", "3d") + "blocks: {store: none}", "retention_selectors", "blocks.store")
        # Some series longer than others: not together with rows that outlive samples, and not in too many combinations.
        self.assert_refused("retention: 30d\nblocks: {downsample: true, retention_1h: 1y}\n" + one % ("a", "60d"), "retention_selectors", "downsampled")
        many = ", ".join("{match: 'x%d{a=\"1\", b=\"2\"}', retention: 1y}" % i for i in range(5))
        self.assert_refused("retention: 30d\nretention_selectors: [%s]" % many, "retention_selectors", "one label")
        self.assertEqual(check("retention: 2y\nretention_selectors: [%s]" % many)[0], 0)

    def test_an_empty_list_of_a_tenant_is_refused(self):
        for key in ("retention_selectors", "blocked_queries"):  # The common list would apply.
            self.assert_refused("limits: {tenants: [{name: a, %s: []}]}" % key, key)

    def test_limits_on_queries(self):
        good = "limits: {query_range_max: 1y, tenants: [{name: a, query_samples_max: 5000000000, query_memory_bytes_max: 64MiB, query_threads: 1}]}"
        self.assertEqual(check(good)[0], 0)
        for key, value in (("query_samples_max", "many"), ("query_memory_bytes_max", "5"), ("query_range_max", "long"), ("query_threads", "1000"),
                           ("query_concurrent_max", "-1"), ("blocked_queries", "[{pattern: '(', regex: true}]")):
            self.assert_refused("limits: {tenants: [{name: a, %s: %s}]}" % (key, value), "limits.tenants[0]." + key)
        self.assert_refused("limits: {blocked_queries: [{regex: true}]}", "pattern")

    def test_spans_go_to_a_url(self):
        self.assert_refused("tracing: {endpoint: 'localhost:4318'}", "tracing.endpoint", "http://HOST:4318")
        self.assert_refused("tracing: {sample_percent: 101}", "tracing.sample_percent", "100")
        self.assertEqual(check("tracing: {endpoint: 'https://a:4318/x', sample_percent: 0}")[0], 0)

    def test_a_retention_in_minutes_is_probably_meant_as_months(self):
        for config in ("retention: %s", "blocks: {retention_1h: %s}", "limits: {tenants: [{name: a, retention: %s}]}",
                       "retention_selectors: [{match: a, retention: %s}]"):
            self.assert_refused(config % "13m", "retention", "means minutes", "13mo", "13m0s")
            for good in ("13mo", "13m0s", "780s"):
                self.assertEqual(check(config % good)[0], 0, config % good)

    def test_retention_of_tenants(self):
        good = "retention: 30d\nretention_bytes: 1GiB\nlimits: {tenants: [{name: b, retention: 0s}, {name: a, retention_bytes: 0}]}"
        self.assertEqual(check(good)[0], 0, check(good)[1])
        self.assert_refused("retention_bytes: much", "retention_bytes", "is not a size")
        for tenant, parts in (("{name: a, retention: long}", ("limits.tenants[0].retention:", "is not a duration")),
                              ("{name: a, retention_bytes: x}", ("limits.tenants[0].retention_bytes:", "is not a size")),
                              ("{retention: 1d}", ("name",)), ("{name: a/b}", ("limits.tenants[0].name", "0x2f")),
                              ("{name: a}, {name: b}, {name: a}", ("limits.tenants", '"a" is there twice'))):
            self.assert_refused("limits: {tenants: [%s]}" % tenant, *parts)
        self.assert_refused("retention_bytes: 1GiB\nblocks: {store: none}", "retention_bytes", "blocks.store")
        self.assert_refused("limits: {tenants: [{name: a, retention_bytes: 1GiB}]}\nblocks: {store: none}", "limits.tenants[0]")

    def test_rows_may_be_kept_longer_than_samples(self):
        on = "blocks: {downsample: true, retention_5m: 2y, retention_1h: 0s}\n"
        good = on + "retention: 30d\nlimits: {tenants: [{name: a, retention: 3d}, {name: b, retention_5m: 1y}]}"
        self.assertEqual(check(good)[0], 0, check(good)[1])
        self.assertEqual(check("query: {max_source_resolution: auto}")[0], 0)
        self.assert_refused("query: {max_source_resolution: much}", "query.max_source_resolution", "is not a duration")
        self.assertEqual(check("blocks: {retention_5m: 2y}")[0], 0)  # The retention of existing rows.
        self.assert_refused(on + "retention: 29d", "retention", "30d at least")
        self.assert_refused(on + "limits: {tenants: [{name: a, retention: 3d, retention_1h: 4d}]}", "limits.tenants[0].retention", "30d")

    def test_flags_say_it_too(self):
        def run(*flags):
            done = subprocess.run([PROGRAM, "run", "--data-dir", "/nonexistent", *flags], capture_output=True, text=True,
                                  timeout=60)
            return done.returncode, done.stderr

        for flags, part in ((("--role", "querier"), "cluster.seeds"), (("--zone", "a"), "--seeds"),
                            (("--metrics-interval", "1ms"), "--metrics-interval"), (("--seeds", "a:1,b"), "is not HOST:PORT"), (("--seeds", "a:1"), "cluster.advertise")):
            code, said = run(*flags)
            self.assertEqual(code, 1)
            self.assertIn(part, said)


if __name__ == "__main__":
    unittest.main()

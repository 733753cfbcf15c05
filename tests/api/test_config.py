"""`check-config` and `run` report errors in a configuration and accept docs/tidemark.yaml."""
import os
import pathlib
import shutil
import subprocess
import tempfile
import unittest

from tidemark import PROGRAM

EXAMPLE = pathlib.Path(__file__).resolve().parents[2] / "docs" / "tidemark.yaml"


def check(text, *flags, **variables):
    """Returns (exit code, output)."""
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        file.write(text)
        file.flush()
        done = subprocess.run(
            [PROGRAM, "check-config", file.name, *flags],
            capture_output=True,
            text=True,
            timeout=60,
            env={name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
            | {"TIDEMARK_JOIN_TOKEN": "sixteen-characters"}
            | variables,
        )
    return done.returncode, (done.stdout + done.stderr).replace(file.name, "FILE")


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
        token = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "token")
        token.write_text("sixteen-characters")
        code, said = check("\n".join(lines).replace("/etc/tidemark/token", str(token)), TIDEMARK_JOIN_TOKEN="")
        self.assertEqual(code, 0, said)

    def test_a_part_of_the_roles_needs_a_cluster(self):
        for role in ("distributor", "ingester", "querier", "distributor,querier"):
            self.assert_refused("target: '%s'" % role, "target:", "cluster.seeds")
        self.assertEqual(check("target: all")[0], 0)
        self.assertEqual(check("target: 'ingester,distributor,querier,compactor,ruler,scraper'")[0], 0)

    def test_roles_there_are(self):
        for role in ("merger", "ingester,", "Ingester", "ingester querier"):
            self.assert_refused(
                "target: '%s'" % role, "is not one of ingester, distributor, querier, compactor, ruler, scraper, all"
            )

    def test_a_cluster_needs_seeds_that_are_addresses(self):
        self.assert_refused("cluster: {zone: a}", "cluster.seeds", "at least one ingester")
        for seed in ("here", ":9095", "here:", "here:0", "here:65536", "here:x", "a:1,b:2", "a b:1"):
            self.assert_refused("target: querier\ncluster: {seeds: ['%s']}" % seed, "cluster.seeds", "is not HOST:PORT")
        self.assertEqual(check("target: querier\ncluster: {seeds: ['[::1]:9095']}")[0], 0)

    def test_an_ingester_is_reached_somehow(self):
        base = "cluster: {seeds: ['a:1'], "
        for listen in (":9095", "0.0.0.0:9095", "[::]:9095", "a:0"):
            self.assert_refused(base + "listen: '%s'}" % listen, "cluster.advertise")
            self.assertEqual(check(base + "listen: '%s', advertise: 'b:9095'}" % listen)[0], 0)
        self.assertEqual(check(base + "listen: '10.0.0.1:9095'}")[0], 0)

    def test_each_port_is_for_one_thing(self):
        base = "http: {listen: '%s'}\ncluster: {seeds: ['a:1'], advertise: 'b:1', listen: '%s'}"
        for http, rpc in (
            ("127.0.0.1:9", "127.0.0.1:9"),
            (":9", "127.0.0.1:9"),
            ("a:9", "0.0.0.0:9"),
            ("[::1]:9", "[::]:9"),
        ):
            self.assert_refused(base % (http, rpc), "cluster.listen", "http.listen")
        for http, rpc in (("a:9", "b:9"), (":0", ":0"), (":9", ":10"), ("[::1]:9", "127.0.0.1:9")):
            self.assertEqual(check(base % (http, rpc))[0], 0, (http, rpc))
        self.assertEqual(check("target: querier\n" + base % (":9", ":9"))[0], 0)
        base = "http: {listen: ':9'}\ncluster: {seeds: ['a:1'], advertise: 'b:1', listen: ':10', tcp_port: %s}"
        self.assert_refused(base % 9, "cluster.tcp_port", "http.listen")
        self.assert_refused(base % 10, "cluster.tcp_port", "cluster.listen")
        self.assert_refused(base % 65536, "cluster.tcp_port")
        self.assertEqual(check(base % 11)[0], 0)

    def test_other_keys_of_a_cluster(self):
        base = "target: querier\ncluster: {seeds: ['a:1'], "
        self.assert_refused(base + "replication_factor: 2}", "cluster.replication_factor", "even")
        self.assert_refused(base + "replication_factor: 7}", "cluster.replication_factor")
        self.assert_refused(base + "dead_node_timeout: soon}", "cluster.dead_node_timeout")
        self.assert_refused(base + "zone: %s}" % ("z" * 64), "zone")
        self.assert_refused(base + "tls: {ca_file: a, cert_file: b}}", "cluster.tls", "together")
        self.assert_refused(base + "tls: {server_name: a}}", "cluster.tls.server_name")

    def test_files_of_tls_are_read(self):
        """`check-config` reads TLS files, because `run` would exit if they are invalid."""
        keys = "target: querier\ncluster: {seeds: ['a:1'], tls: {ca_file: %s, cert_file: %s, key_file: %s, server_name: d}}"
        with tempfile.TemporaryDirectory() as folder:
            names = [f"{folder}/{name}" for name in ("ca", "cert", "key")]
            self.assert_refused(keys % tuple(names), "cluster.tls", names[1])
            subprocess.run(
                [
                    "openssl",
                    "req",
                    "-x509",
                    "-newkey",
                    "ec",
                    "-pkeyopt",
                    "ec_paramgen_curve:prime256v1",
                    "-nodes",
                    "-subj",
                    "/CN=d",
                    "-keyout",
                    names[2],
                    "-out",
                    names[0],
                ],
                check=True,
                capture_output=True,
                timeout=60,
            )
            shutil.copy(names[0], names[1])
            self.assertEqual(check(keys % tuple(names))[0], 0, check(keys % tuple(names))[1])
            self.assert_refused(keys % (names[0], names[1], names[0]), "cluster.tls", names[0], "private key")

    def test_sections_may_be_empty(self):
        for text in (
            "http:\n  # listen: ':9009'\nquery: {threads: 1}",
            "---\n",
            "cluster:\nruler:\nblocks: {s3: ~}\nlimits:\n  tenants:\n",
        ):
            self.assertEqual(check(text)[0], 0, check(text)[1])
        self.assertEqual(check("retention:\n")[0], 1)
        self.assertEqual(check("limits: {tenants: [{name: a, retention_selectors: }]}")[0], 1)

    def test_a_second_document_is_named(self):
        self.assertNotIn("document", check("---\nshards: 2\n---\n# Nothing.\n")[1])
        for rest in "retention: 1y", "]":
            code, said = check("shards: 2\n---\n" + rest)
            self.assertEqual(code, 0, said)
            self.assertRegex(said, "only the first YAML document.*line=3")
        with tempfile.NamedTemporaryFile("w") as users:
            users.write("{}\n---\nbasic_auth_users: {a: b}\n")
            users.flush()
            self.assert_refused("http: {web_config_file: %s}" % users.name, "only one YAML document")

    def test_merge_keys(self):
        tenants = "limits:\n  tenants:\n  - &small {name: a, max_global_series_per_user: %s}\n  - {<<: *small, name: b}\n  - {<<: *small, name: c, max_global_series_per_user: %s}\n"
        self.assertEqual(check(tenants % (5, 6))[0], 0, check(tenants % (5, 6))[1])
        self.assert_refused(tenants % (5, "many"), "max_global_series_per_user", "many")

    def test_files_are_beside_the_configuration(self):
        with tempfile.TemporaryDirectory(suffix="[1]") as folder:

            def check_in_folder(text):
                pathlib.Path(folder, "tidemark.yaml").write_text(text)
                done = subprocess.run(
                    [PROGRAM, "check-config", folder + "/tidemark.yaml"], capture_output=True, text=True, timeout=60
                )
                return done.returncode, (done.stdout + done.stderr).replace(folder, "")

            pathlib.Path(folder, "good.yml").write_text(
                "groups: [{name: g, rules: [{record: a, expr: b}, {alert: A, expr: b}]}]"
            )
            pathlib.Path(folder, "web.yml").write_text("unknown: 1")
            code, output = check_in_folder("ruler: {rule_files: [good.yml, 'none/*.yml']}")
            self.assertEqual(code, 0)
            self.assertRegex(output, r"^/tidemark.yaml is valid: 2 rules found\n.*matches no file.*none/\*.yml.?\n$")
            for text, says in (
                ("ruler: {rule_files: [missing.yml]}", "rule_files: cannot find the file"),
                ("ruler: {slo_files: [missing.yml]}", "missing.yml"),
                ("http: {web_config_file: web.yml}", 'unknown key "unknown"'),
            ):
                status, said = check_in_folder(text)
                self.assertEqual((status, says in said), (1, True), said)

    def test_http_listens_on_an_address(self):
        for listen in (
            "9009",
            "localhost",
            "localhost:99999",
            "localhost:",
            ":",
            "::1:9009",
            "[::1:9009",
            "[x]:1",
            "999.1.1.1:9009",
            "127.1:9009",
            "a:b:9009",
            ":+9009",
        ):
            self.assert_refused("http: {listen: '%s'}" % listen, "http.listen", listen, "is not HOST:PORT")
        for listen in (":9009", ":0", "[::]:9009", "[::1]:1", "[fe80::1%lo]:1", "127.0.0.1:65535", "some.host:9009"):
            self.assertEqual(check("http: {listen: '%s'}" % listen)[0], 0, listen)

    def test_a_store_of_blocks_can_be_opened(self):
        keys = "s3: {access_key_id: a, secret_access_key: b%s}"
        for cluster in ("", "cluster: {seeds: ['a:1'], listen: '10.0.0.1:9095'}\n"):
            for store, more in (
                ("ftp://bucket", ""),
                ("azure://account", ""),
                ("s3://bucket", ", sse: yes"),
                ("s3://bucket", ", sse_kms_key_id: k"),
                ("s3://bucket", ", storage_class: GLACIER"),
                ("s3://", ""),
                ("s3://b", ""),
                ("s3://bucket/a//b", ""),
                ("s3://bucket", ", endpoint: 'storage:9000'"),
                ("s3://bucket", ", region: 'a:b'"),
            ):
                self.assert_refused(cluster + "blocks: {store: '%s', %s}" % (store, keys % more), "blocks.store")
            for store in (
                "s3://bucket",
                "s3://bucket/some/prefix",
                "gs://bucket",
                "azure://account/container",
                "/mnt/blocks",
                "none",
            ):
                self.assertEqual(check(cluster + "blocks: {store: '%s', %s}" % (store, keys % ""))[0], 0, store)
        self.assert_refused(
            "blocks: {store: 's3://bucket', s3: {endpoint: 'http://storage:9000'}}", "blocks.store", "access key"
        )
        self.assertEqual(check("blocks: {store: 's3://bucket'}")[0], 0)  # The machine may have a role.
        self.assertEqual(check("blocks: {store: cluster}\ncluster: {seeds: ['a:1'], listen: '10.0.0.1:9095'}")[0], 0)
        self.assert_refused("blocks: {store: cluster}", "blocks.store", "processes of a cluster")
        for store in ("Cluster", "mnt/blocks"):  # Each process would have its own.
            self.assert_refused(
                "blocks: {store: %s}\ncluster: {seeds: ['a:1'], listen: '10.0.0.1:9095'}" % store, "blocks.store", store
            )

    def test_numbers_are_whole(self):
        """`100k` must not be read as 100."""
        for number in ("100k", "4.5", "-1", "1e-3", ".nan", "many", "99999999999999999999"):
            for key in ("limits: {max_global_series_per_user: %s}", "query: {max_samples: %s}", "http: {threads: %s}"):
                self.assert_refused(key % number, key.split("{")[1].split(":")[0], number, "is not a number from 0 to")
        self.assertEqual(
            check("limits: {max_global_series_per_user: 4294967295}\nquery: {max_samples: 100000000000}")[0], 0
        )

    def test_own_metrics_are_stored_each_second_at_most(self):
        self.assert_refused("self_scrape: {interval: 999ms}", "self_scrape.interval", "999ms")
        for interval in ("0s", "1s", "1m"):
            self.assertEqual(check("self_scrape: {interval: %s}" % interval)[0], 0)

    def test_retention_by_selector(self):
        one = "retention_selectors: [{match: '%s', retention: %s}]\n"
        self.assertEqual(
            check(
                "retention: 30d\n"
                + one % ('{a=~"b.*"}', "3d")
                + "limits: {tenants: [{name: a, %s}]}" % (one % ("x", "1y")).strip()
            )[0],
            0,
        )
        self.assert_refused(one % ("{a=", "3d"), "retention_selectors[0].match", "parse error")
        self.assert_refused(one % ("a", "soon"), "retention_selectors[0].retention", "is not a duration")
        self.assert_refused(
            "limits: {tenants: [{name: a, %s}]}" % (one % ("{}", "3d")).strip(),
            "limits.tenants[0].retention_selectors[0].match",
        )
        self.assert_refused(one % ("a", "3d") + "blocks: {store: none}", "retention_selectors", "blocks.store")
        # Some series longer than others: not together with rows that outlive samples, and not in too many combinations.
        self.assert_refused(
            "retention: 30d\nblocks: {downsample: true, retention_1h: 1y}\n" + one % ("a", "60d"),
            "retention_selectors",
            "downsampled",
        )
        many = ", ".join('{match: \'x%d{a="1", b="2"}\', retention: 1y}' % i for i in range(5))
        self.assert_refused("retention: 30d\nretention_selectors: [%s]" % many, "retention_selectors", "one label")
        self.assertEqual(check("retention: 2y\nretention_selectors: [%s]" % many)[0], 0)

    def test_an_empty_list_of_a_tenant_is_refused(self):
        for key in ("retention_selectors", "blocked_queries"):  # The common list would apply.
            self.assert_refused("limits: {tenants: [{name: a, %s: []}]}" % key, key)

    def test_limits_on_queries(self):
        good = "limits: {max_total_query_length: 1y, tenants: [{name: a, max_samples_per_query: 5000000000, max_memory_per_query: 64MiB, query_threads: 1}]}"
        self.assertEqual(check(good)[0], 0)
        for key, value in (
            ("max_samples_per_query", "many"),
            ("max_memory_per_query", "5"),
            ("max_total_query_length", "long"),
            ("query_threads", "1000"),
            ("max_query_concurrency", "-1"),
            ("blocked_queries", "[{pattern: '(', regex: true}]"),
        ):
            self.assert_refused("limits: {tenants: [{name: a, %s: %s}]}" % (key, value), "limits.tenants[0]." + key)
        self.assert_refused("limits: {blocked_queries: [{regex: true}]}", "pattern")

    def test_spans_go_to_a_url(self):
        self.assert_refused("tracing: {endpoint: 'localhost:4318'}", "tracing.endpoint", "http://HOST:4318")
        self.assert_refused("tracing: {sampling_fraction: 1.01}", "tracing.sampling_fraction", "from 0 to 1")
        self.assertEqual(check("tracing: {endpoint: 'https://a:4318/x', sampling_fraction: 0}")[0], 0)

    def test_a_retention_in_minutes_is_probably_meant_as_months(self):
        for config in (
            "retention: %s",
            "blocks: {retention_1h: %s}",
            "limits: {tenants: [{name: a, retention: %s}]}",
            "retention_selectors: [{match: a, retention: %s}]",
        ):
            self.assert_refused(config % "13m", "retention", "means minutes", "13mo", "13m0s")
            for good in ("13mo", "13m0s", "780s"):
                self.assertEqual(check(config % good)[0], 0, config % good)

    def test_retention_of_tenants(self):
        good = "retention: 30d\nretention_size: 1GiB\nlimits: {tenants: [{name: b, retention: 0s}, {name: a, retention_size: 0}]}"
        self.assertEqual(check(good)[0], 0, check(good)[1])
        self.assert_refused("retention_size: much", "retention_size", "is not a size")
        for tenant, parts in (
            ("{name: a, retention: long}", ("limits.tenants[0].retention:", "is not a duration")),
            ("{name: a, retention_size: x}", ("limits.tenants[0].retention_size:", "is not a size")),
            ("{retention: 1d}", ("name",)),
            ("{name: a/b}", ("limits.tenants[0].name", "0x2f")),
            ("{name: a}, {name: b}, {name: a}", ("limits.tenants", '"a" occurs twice')),
        ):
            self.assert_refused("limits: {tenants: [%s]}" % tenant, *parts)
        self.assert_refused("retention_size: 1GiB\nblocks: {store: none}", "retention_size", "blocks.store")
        self.assert_refused(
            "limits: {tenants: [{name: a, retention_size: 1GiB}]}\nblocks: {store: none}", "limits.tenants[0]"
        )

    def test_rows_may_be_kept_longer_than_samples(self):
        on = "blocks: {downsample: true, retention_5m: 2y, retention_1h: 0s}\n"
        good = on + "retention: 30d\nlimits: {tenants: [{name: a, retention: 3d}, {name: b, retention_5m: 1y}]}"
        self.assertEqual(check(good)[0], 0, check(good)[1])
        self.assertEqual(check("query: {max_source_resolution: auto}")[0], 0)
        self.assert_refused("query: {max_source_resolution: much}", "query.max_source_resolution", "is not a duration")
        self.assertEqual(check("blocks: {retention_5m: 2y}")[0], 0)  # The retention of existing rows.
        self.assert_refused(on + "retention: 29d", "retention", "30d at least")
        hourly = "retention: 90d\nblocks: {downsample: true, downsample_hourly_only: true, retention_5m: 2y%s}"
        self.assertEqual(check(hourly % ", retention_1h: 2y")[0], 0)
        for too_short in "", ", retention_1h: 1y":
            self.assert_refused(hourly % too_short, "retention", "blocks.retention_1h must be at least as long")
        self.assert_refused(
            on + "limits: {tenants: [{name: a, retention: 3d, retention_1h: 4d}]}", "limits.tenants[0].retention", "30d"
        )

    def test_flags_say_it_too(self):
        def run(*flags):
            done = subprocess.run(
                [PROGRAM, "run", "--data-dir", "/nonexistent", *flags], capture_output=True, text=True, timeout=60
            )
            return done.returncode, done.stderr

        for flags, part in (
            (("--target", "querier"), "cluster.seeds"),
            (("--zone", "a"), "--seeds"),
            (("--self-scrape.interval", "1ms"), "--self-scrape.interval"),
            (("--seeds", "a:1,b"), "is not HOST:PORT"),
            (("--seeds", "a:1"), "cluster.advertise"),
        ):
            code, said = run(*flags)
            self.assertEqual(code, 1)
            self.assertIn(part, said)

    def test_an_error_has_file_line_and_key(self):
        self.assert_refused("log: {level: info}\nquery:\n  timeout: soon\n", "FILE:3:3: query.timeout: ")
        self.assert_refused(
            "limits:\n  tenants:\n  - name: a\n    retention: 3d\n    retention_1h: 4d\n",
            "FILE:4:5: limits.tenants[0].retention: ",
        )
        self.assert_refused("query:\n  timeot: 1m\n", 'FILE:2:3: unknown key "timeot"; did you mean query.timeout?')
        self.assert_refused("ruler: {rule_file: []}", "did you mean ruler.rule_files?")
        self.assert_refused("ruler: {rule_query_offset: 1m}", "did you mean ruler.query_offset?")  # Prometheus' name
        self.assert_refused("query.timeout: 1m", "nested mappings")
        self.assert_refused("query: {}\nquery: {}\n", 'FILE:2:1: key "query" occurs twice')
        self.assert_refused("blocks: {downsample: flase}", "FILE:1:22: blocks.downsample: expected true or false")

    def test_a_quoted_null_is_a_regular_expression(self):
        text = "write_relabel_configs: [{source_labels: [a], regex: 'null', target_label: b, replacement: c}]"
        self.assertEqual(check(text, "--relabel", 'x{a="null"}'), (0, 'x{a="null", b="c"}\n'))
        self.assertEqual(check(text, "--relabel", 'x{a="z"}'), (0, 'x{a="z"}\n'))

    def test_set_overrides_the_file_and_the_flags(self):
        relabel = "write_relabel_configs=[{target_label: b, replacement: c}]"
        self.assertEqual(
            check("write_relabel_configs: [{action: drop}]", "--set", relabel, "--relabel", "x"), (0, 'x{b="c"}\n')
        )
        self.assertEqual(check("", "--set", "target=all", "--target", "querier")[0], 0)
        self.assertEqual(
            check(
                "limits: {tenants: [{name: a, retention: 3d, retention_1h: 4d}]}",
                "--set",
                "limits.tenants.a.retention=30d",
            )[0],
            0,
        )
        for assignment, says in (
            ("query.timeout=soon", "--set: query.timeout: "),
            ("query.timeot=1m", "did you mean query.timeout?"),
            ("shards", "KEY=VALUE"),
            ("ruler.rule_files=missing.yml", "missing.yml"),
            ("ruler.alertmanagers=[5]", "--set: "),
            ("ruler.max_ingestion_wait=1h", "at most 30s"),
        ):
            code, said = check("", "--set", assignment)
            self.assertEqual((code, says in said), (1, True), said)

    def test_variables_are_expanded_on_request(self):
        text = "write_relabel_configs: [{source_labels: [a], regex: '(?P<n>.*)', target_label: b, replacement: '%s'}]"

        def result(replacement, *flags):
            return check(text % replacement, "--relabel", 'x{a="1"}', *flags, WORD="w: {'")[1]

        self.assertIn('b="1"', result("${n}"))
        self.assertIn('b="w: {\'-d-1-1"', result("${WORD:x}-${UNSET_WORD:d}-$${n}-${1}", "--config.expand-env"))
        self.assertRegex(
            result("${UNSET_WORD}", "--config.expand-env"),
            r"FILE:1:\d+: .*replacement: the environment variable UNSET_WORD is not set",
        )
        self.assertIn(
            "missing.yml", check("ruler: {rule_files: ['${RULES}']}", "--config.expand-env", RULES="missing.yml")[1]
        )

    def test_secrets_are_not_printed(self):
        for text, *flags in (
            ("blocks: {s3: {secret_access_key:hunter2}}",),
            ("blocks: {s3: {secret_access_key: [hunter2]}}",),
            ("blocks: {s3: {secret: hunter2}}",),
            ("blocks: {s3: {secret_access_key: hunter2%s}}" % ("x" * 5000),),
            ("tracing: {endpoint: 'ftp://a:hunter2@b'}",),
            ("", "--set", "blocks.s3.secret_access_key=hunter2"),
            ("", "--set", "blocks.s3.secret=hunter2"),
            ("", "--secret=hunter2"),
        ):
            code, said = check(text, *flags)
            self.assertEqual((code != 0, "hunter2" in said), (True, False), said)

    def test_flags_of_other_systems_get_a_hint(self):
        for flag, hint in (
            ("--storage.tsdb.path=x", "--data-dir"),
            ("-retentionPeriod=1", "--retention"),
            ("-httpListenAddr=:1", "--web.listen-address"),
            ("--blocks.downsample=true", "--set blocks.downsample="),
            ("--data-dri", "--data-dir"),
        ):
            code, said = check("", flag)
            self.assertEqual((code, hint in said), (2, True), said)
        self.assertEqual(check("", "--query.lookback-delta=1m", "--log-level=warn")[0], 0)  # old spelling


if __name__ == "__main__":
    unittest.main()

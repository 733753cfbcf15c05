"""Users, tokens and proxies with selectors see only the series, streams and spans that match."""
import os
import subprocess
import tempfile
import time
import unittest
from unittest import mock

import logs
import traces
from label_access import CONFIG, ROOT, USERS, Stores, account, bearer, content, get, log_in, policy_header
from tail import Tail
from targets import write_json
from test_auth import KEY, jwt
from tidemark import PROGRAM, Tidemark, v1_metadata, v1_series
from traces import S, Span
from waiting import wait_until

NOW = int(time.time())
TEAMS = get("/api/v1/label/team/values")
IDENTITY = get("/api/v1/status/identity")


class OneProcess(Stores):
    def test_no_response_depends_on_hidden_data(self):
        tide = self.enterContext(self.prepare(Tidemark(config=CONFIG), with_hidden=True))
        self.compare(tide)
        self.check_counts(tide, "tide_promql_cache_hit_steps_total")


class Policies(unittest.TestCase):
    def setUp(self):
        self.dir = self.enterContext(tempfile.TemporaryDirectory())
        self.path = os.path.join(self.dir, "web.yaml")
        with open(os.path.join(self.dir, "key"), "wb") as file:
            file.write(KEY)

    def start(self, users=(), tokens=(), config=None):
        write_json(self.path, {"users": USERS + list(users), "jwt": [{"secret_file": "key", **t} for t in tokens]})
        self.tide = Tidemark(config=config)
        log_in(self.tide, self.path)
        self.enterContext(self.tide)
        for tenant in "anonymous", "shop":
            body = b"".join(v1_series({"__name__": "x", "team": team}, [(NOW * 1000, 1.0)]) for team in "abc")
            self.assertEqual(self.tide.write(body, tenant=tenant).status, 204)

    def teams(self, headers):
        """Returns the teams that a request sees, or the status of its refusal."""
        reply = TEAMS(self.tide, headers)
        return "".join(reply.json()["data"]) if reply.status == 200 else reply.status

    def test_statistics_are_not_limited_by_the_series_of_a_query(self):
        self.start(config="query: {max_fetched_series_per_query: 1}")
        reply = get("/api/v1/status/tsdb")(self.tide, bearer("ann"))
        self.assertEqual((reply.status, reply.json()["data"]["headStats"]["numSeries"]), (200, 2))

    def test_mistakes_in_the_file_show_nothing(self):
        config = os.path.join(self.dir, "tidemark.yaml")
        write_json(config, {"http": {"web_config_file": self.path}})
        for keys, says in [
            ({"selectors": []}, "at least one selector"),
            ({"selectors": None}, "at least one selector"),
            ({"selectors": ["{}"]}, "invalid selector {}"),
            ({"selectors": ['team="a"']}, "in braces"),
            ({"selectors": ['{team=~"("}']}, "invalid selector"),
            ({"selectors": ['{team="a"}'], "rights": ["read", "write"]}, "only have the right read"),
            ({"selectors": ['{team="a"}'], "label_policy_header": "optional"}, "but not both"),
            ({"label_policy_header": True}, "expected required or optional"),
        ]:
            with self.subTest(keys=keys):
                write_json(self.path, {"users": [account("x", **keys)]})
                done = subprocess.run([PROGRAM, "check-config", config], capture_output=True, text=True)
                self.assertEqual(done.returncode, 1, done)
                self.assertIn(says, done.stdout + done.stderr)

    def test_tokens_have_the_selectors_of_their_claim_or_entry(self):
        entry = {"tenants": ["*"], "rights": ["read", "write"]}
        self.start(
            tokens=[
                {**entry, "group": "sre"},
                {**entry, "group": "c", "selectors": ['{team="c"}'], "selectors_claim": "sees"},
                {**entry, "group": "b", "selectors": ['{team="b"}']},
                {**entry, "group": "elsewhere", "selectors": ['{team="a"}'], "tenants": ["other"]},
                {**entry, "group": "unrestricted"},
                {**entry, "selectors_claim": "sees"},
            ]
        )

        def token(**claims):
            return bearer(jwt(sub="eve", exp=NOW + 86400, **claims))

        for claims, expected in [
            ({"groups": ["sre"]}, "abc"),
            ({"groups": ["c"]}, "c"),
            ({"groups": ["b", "c"]}, "bc"),
            ({"groups": ["b", "elsewhere", "unrestricted"], "sees": '{team="a"}'}, "b"),
            ({"groups": ["c"], "sees": '{team="a"}'}, "a"),
            ({"sees": ['{team="a"}', '{team!="a", team!="b"}']}, "ac"),
            ({}, 401),
            *(({"sees": claim}, 401) for claim in ([], "", None, 7, "{}", ['{team="a"}', 7])),
        ]:
            self.assertEqual(self.teams(token(**claims)), expected, claims)
        of_a = token(sees='{team="a"}')
        self.assertEqual(self.tide.request("POST", "/api/v1/write", b"", of_a).status, 403)
        self.assertEqual(
            IDENTITY(self.tide, of_a).json()["data"],
            {"user": "eve", "tenants": mock.ANY, "rights": ["read"], "restricted": True, "selectors": ['{team="a"}']},
        )
        self.assertEqual(
            IDENTITY(self.tide, ROOT).json()["data"],
            {"user": "root", "tenants": ["*"], "rights": mock.ANY, "restricted": False, "selectors": []},
        )

    def test_only_a_trusted_proxy_may_send_policies(self):
        self.start(users=[account("strict", label_policy_header="required")])
        of_c = policy_header(['{team="c"}'])
        for user, header, tenant, expected in [
            ("proxy", of_c, "", "c"),
            ("strict", of_c + ", " + policy_header(['{team=~"a|x,y"}']), "", "ac"),
            ("proxy", None, "", "abc"),
            ("strict", None, "", 403),
            ("proxy", of_c + "," + policy_header(['{team="a"}'], "shop"), "shop", "a"),
            ("proxy", of_c + "," + policy_header(['{team="a"}'], "shop"), "anonymous|shop", "ac"),
            ("proxy", of_c, "anonymous|shop", 403),
            ("proxy", "", "", 403),
            ("proxy", "anonymous", "", 400),
            ("proxy", "anonymous:%7B%7D", "", 400),
            ("proxy", "anonymous:%zz", "", 400),
            ("root", of_c, "", 400),
            ("ann", of_c, "", 400),
            ("ann", None, 'shop{team="c"}', 400),
            ("root", None, 'shop{team="c"}', 400),
        ]:
            headers = bearer(user, X_Scope_OrgID=tenant, **({} if header is None else {"X-Prom-Label-Policy": header}))
            self.assertEqual(self.teams(headers), expected, headers)
        # Grafana repeats the header for each rule of a team.
        connection = self.tide.connect(180)
        self.addCleanup(connection.close)
        connection.putrequest("GET", "/api/v1/label/team/values")
        connection.putheader("Authorization", "Bearer proxy")
        connection.putheader("X-Prom-Label-Policy", of_c)
        connection.putheader("x-prom-label-policy", 'anonymous:{ team="a" }')
        connection.endheaders()
        self.assertIn(b'["a","c"]', connection.getresponse().read())

    def test_an_empty_header_does_not_hide_that_of_an_untrusted_proxy(self):
        """The client has sent the first, and the proxy believes that the second restricts it."""
        self.start()
        connection = self.tide.connect(180)
        self.addCleanup(connection.close)
        connection.putrequest("GET", "/api/v1/label/team/values")
        connection.putheader("Authorization", "Bearer root")
        connection.putheader("X-Prom-Label-Policy", "")
        connection.putheader("X-Prom-Label-Policy", policy_header(['{team="c"}']))
        connection.endheaders()
        self.assertEqual(connection.getresponse().status, 400)

    def test_the_help_text_of_a_shared_metric_is_hidden(self):
        self.start()
        body = v1_series({"__name__": "x", "team": "c"}, [(NOW * 1000 + 1, 1.0)]) + v1_metadata("x", 2, "Of team c")
        self.assertEqual(self.tide.write(body).status, 204)
        metadata = get("/api/v1/metadata")
        self.assertEqual(metadata(self.tide, ROOT).json()["data"]["x"][0]["help"], "Of team c")
        for tenants in "anonymous", "anonymous|shop":
            self.assertEqual(metadata(self.tide, bearer("ann", X_Scope_OrgID=tenants)).json()["data"], {})

    def test_a_similar_attribute_does_not_override_that_of_the_collector(self):
        self.start(users=[account("cart", selectors=['{k8s_namespace_name="cart"}'])])
        resources = {
            "agrees": {"k8s.namespace.name": "cart", "k8s_namespace_name": "cart"},
            "earlier": {"k8s-namespace-name": "cart", "k8s.namespace.name": "billing"},
            "later": {"k8s.namespace.name": "billing", "k8s_namespace_name": "cart"},
        }
        spans = [Span(1, n, NOW * S, service=name, resource=resources[name]) for n, name in enumerate(resources, 1)]
        traces.store(self.tide, spans)
        self.assertEqual(get("/jaeger/api/services")(self.tide, bearer("cart")).json()["data"], ["agrees"])

    def test_a_tail_is_filtered_and_ends_when_the_selectors_change(self):
        self.start()
        with Tail(self.tide, '{app="x"}', bearer("ann")) as tail:
            for team in "cda":
                reply = logs.push(self.tide, [({"app": "x", "team": team}, [(time.time_ns(), team)])])
                self.assertEqual(reply.status, 204)
            self.assertEqual(tail.lines_until("a"), ["a"])
            write_json(self.path, {"users": [account("ann", selectors=['{team="c"}'])]})
            self.assertIn("selectors", tail.end()[1])

    def test_resources_decide_about_spans_and_their_metrics(self):
        self.start(
            users=[
                account("cart", selectors=['{k8s_namespace_name="cart"}']),
                account("most", selectors=['{"k8s.namespace.name"!="7"}']),
            ],
            config="span_metrics: {interval: 1s, dimensions: [k8s.namespace.name]}\n",
        )
        resources = {"one": {"k8s.namespace.name": "cart"}, "two": {"k8s.namespace.name": 7}, "three": {}}
        spans = [Span(1, n, NOW * S, service=name, resource=resources[name]) for n, name in enumerate(resources, 1)]
        traces.store(self.tide, spans)
        services = get("/jaeger/api/services")
        self.assertEqual(services(self.tide, bearer("cart")).json()["data"], ["one"])
        self.assertEqual(services(self.tide, bearer("most")).json()["data"], ["one", "three"])
        counted = get("/api/v1/label/service/values")
        wait_until(lambda: len(counted(self.tide, ROOT).json()["data"]) == 3)
        self.assertEqual(counted(self.tide, bearer("cart")).json()["data"], ["one"])

    def test_shortcuts_of_blocks_do_not_go_by_hidden_spans(self):
        """A hidden root makes a trace begin earlier and take longer than its visible spans do."""
        self.start(config="query: {threads: 1}\ntraces: {max_spans_per_trace: 2}\n")
        start, own = (NOW - 600) * S, {"resource": {"team": "a"}}
        spans = [Span(1, n, start + 100 * S, parent_id=1, **own) for n in (2, 3, 4)]
        traces.store(self.tide, spans + [Span(1, 1, start, 200 * S)], tenant="mixed")
        traces.store(self.tide, spans, tenant="pure")
        self.assertEqual(self.tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        for tenant in "mixed", "pure":
            traces.store(self.tide, [Span(2, 1, start + 50 * S, **own)], tenant=tenant)
        for query, found in ("{}", ["1"]), ("{ trace:duration > 10s }", []):
            search = get("/tempo/api/search", q=query, limit=1, start=NOW - 600, end=NOW)
            mixed, pure = (search(self.tide, bearer("ann", X_Scope_OrgID=tenant)) for tenant in ("mixed", "pure"))
            with self.subTest(query=query):
                self.assertEqual(content(mixed), content(pure))
                self.assertEqual([trace["traceID"].lstrip("0") for trace in mixed.json()["traces"]], found)

    def test_a_cut_list_of_tags_has_the_first_ones(self):
        """Otherwise the order of chunks would choose them, which depends on hidden spans."""
        self.start()
        for n in 3, 9, 1, 8, 2, 7:
            traces.store(self.tide, [Span(n, 1, NOW * S + n, attributes={"n": n}, resource={"team": "a"})])
        reply = get("/tempo/api/search/tag/n/values", limit=2, start=NOW - 1, end=NOW + 1)(self.tide, bearer("ann"))
        self.assertEqual(reply.json()["tagValues"], ["1", "2"])


if __name__ == "__main__":
    unittest.main()

"""Silences at a real Alertmanager, through a querier that does not know it, as with the Helm chart."""
import json
import pathlib
import unittest

from alertmanager import RealAlertmanager
from cluster import Cluster
from tidemark import Tidemark
from waiting import eventually, wait_until

PATH, LABEL = "/api/v1/silences", "tidemark_tenant"
# Each tenant tries to pass for "b".
GROUP = "{name: g, interval: 1s, rules: [{alert: Down, expr: vector(1), labels: {tidemark_tenant: b, of: %s}}]}"
PROMETHEUS = "alerting: {alertmanagers: [{static_configs: [{targets: ['127.0.0.1:1', '127.0.0.1:%d']}]}]}"


def matcher(name, value, **more):
    return {"name": name, "value": value, "isRegex": False, **more}


def silence(*matchers, **more):
    return {
        "matchers": [matcher("alertname", "Down"), *matchers],
        "endsAt": "2099-01-01T00:00:00Z",
        "comment": "repair",
        **more,
    }


class Silences(unittest.TestCase):
    def setUp(self):
        self.manager = self.enterContext(RealAlertmanager())

    def call(self, tenant, method, path=PATH, body=None, status=200):
        reply = self.front.request(method, path, body and json.dumps(body), {"X-Scope-OrgID": tenant})
        self.assertEqual(reply.status, status, reply)
        return reply.json().get("data")

    def fire(self, *tenants):
        for tenant in tenants:
            wait_until(
                lambda: self.front.request(
                    "POST", "/config/v1/rules/n", GROUP % tenant, {"X-Scope-OrgID": tenant}
                ).status
                == 202
            )
        wait_until(lambda: {one["labels"].get("of") for one in self.manager.listed("alerts")} >= set(tenants))

    def silenced(self):
        silenced = [one["labels"] for one in self.manager.listed("alerts") if one["status"]["silencedBy"]]
        return {labels["of"] for labels in silenced if "of" in labels}  # The built-in alerts lack this label.

    def ids(self, tenant):
        return [one["id"] for one in self.call(tenant, "GET")["silences"]]

    def by_operator(self, *matchers):
        body = json.dumps(silence(*matchers, startsAt="2020-01-01T00:00:00Z", createdBy="amtool"))
        return self.manager.request("POST", "/api/v2/silences", body, {"Content-Type": "application/json"}).json()[
            "silenceID"
        ]

    def test_tenants_are_kept_apart(self):
        self.front = self.enterContext(Tidemark(config="ruler: {alertmanagers: ['%s']}" % self.manager.url))
        self.fire("anonymous")
        # While it is alone, its list is not filtered by Alertmanager.
        self.call("anonymous", "DELETE", PATH + "/" + self.call("c", "POST", body=silence())["id"], status=404)
        unscoped = self.by_operator(matcher("never", "matches"))
        self.assertEqual((self.ids("anonymous"), self.ids("a")), ([unscoped], []))
        first = self.call("anonymous", "POST", body=silence())["id"]

        self.fire("a", "b")
        self.assertEqual(self.silenced(), {"anonymous"})
        # Alertmanager reads "ID" as "id".
        second = self.call("a", "POST", body=silence(ID=first))["id"]
        self.assertEqual(self.silenced(), {"anonymous", "a"})
        self.assertEqual(
            self.call("b", "GET")["alerts"], [{"labels": {"alertname": "Down", "of": "b"}, "silenced": False}]
        )
        for bad in silence(matcher(LABEL, "b")), silence(id=first), silence(endsAt="soon"), silence(matchers=[]), [1]:
            self.call("a", "POST", body=bad, status=400)

        shared = [
            unscoped,
            self.by_operator(matcher(LABEL, "a|b", isRegex=True)),
            self.by_operator(matcher(LABEL, "a", isEqual=False)),
        ]
        self.assertEqual([self.ids(tenant) for tenant in ("anonymous", "a", "b")], [[first], [second], []])
        for tenant, other in ("anonymous", second), ("a", first):
            for one in other, *shared:
                self.call(tenant, "DELETE", PATH + "/" + one, status=404)
        self.call("a|b", "GET", status=400)
        self.call("a", "DELETE", PATH + "/" + second)
        self.assertEqual(self.ids("a"), [])

    def test_no_matcher_harms_other_tenants(self):
        self.front = self.enterContext(Tidemark(config="ruler: {alertmanagers: ['%s']}" % self.manager.url))
        self.fire("a")
        for bad in r"\Qx", "(" * 999 + "a" + ")" * 999, "(?:%s){1,99}" % ("ab" * 50), "a{999}", r"\pL":
            self.call("a", "POST", body=silence(matcher("x", bad, isRegex=True)), status=400)
        self.call("a", "POST", body=silence(*[matcher("x", "a" * 900, isRegex=True)] * 3), status=400)
        self.call("a", "POST", body=silence(matcher("x", "y", isEqual="false")), status=400)
        for good in r"(\d{1,3}\.){3}\d{1,3}:.*", "[0-9a-f]{64}", r"C:\\Programs", "(a|b" * 100 + ")*" * 100:
            self.call("a", "POST", body=silence(matcher("of", good, isRegex=True), matcher("x", r"\Q")))
        self.call("b", "POST", body=silence())
        self.fire("b")
        self.assertEqual(self.silenced(), {"b"})

    def test_a_ruler_without_alertmanagers_is_failing(self):
        cluster = Cluster(ingesters=1, distributors=0, queriers=1, replication=1, shards=1)
        path = pathlib.Path(cluster.dir, "prometheus.yml")
        path.write_text(PROMETHEUS % self.manager.port)
        cluster.add("r1", "ruler").args += ["--prometheus.config", str(path)]
        cluster.add("r2", "ruler")
        self.front = self.enterContext(cluster).nodes["q1"]
        expected = {"rulers": 2, "alertmanagers": 2, "failing": 2, "dropping": 0}
        eventually(lambda: self.assertEqual(self.call("a", "GET", "/api/v1/status/notifications"), expected))

    def test_only_rulers_know_the_alertmanagers(self):
        cluster = Cluster(ingesters=1, distributors=0, queriers=1, replication=1, shards=1)
        path = pathlib.Path(cluster.dir, "prometheus.yml")
        path.write_text(PROMETHEUS % self.manager.port)
        for name in "r1", "r2":
            cluster.add(name, "ruler").args += ["--prometheus.config", str(path)]
        self.front = self.enterContext(cluster).nodes["q1"]
        self.fire("a", "b")

        def check_status(failing):
            self.assertEqual(
                self.call("a", "GET", "/api/v1/status/notifications"),
                {"rulers": 2, "alertmanagers": 2, "failing": failing, "dropping": 0},
            )

        eventually(lambda: check_status(1))
        # On a busy machine, no ruler may respond to the first broadcast in time.
        eventually(lambda: self.call("a", "POST", body=silence()))
        (made,) = self.manager.listed("silences")
        self.assertEqual(self.silenced(), {"a"})
        eventually(lambda: self.assertEqual((self.ids("a"), self.ids("b")), ([made["id"]], [])))
        eventually(lambda: self.call("b", "DELETE", PATH + "/" + made["id"], status=404))
        for i in range(150):  # Changes that are done do not hold up further ones.
            self.call("b", "DELETE", PATH + "/00000000-0000-0000-0000-%012d" % i, status=404)
        cluster.nodes["r1"].kill()
        eventually(lambda: self.call("a", "DELETE", PATH + "/" + made["id"]))
        self.assertEqual(self.silenced(), set())
        self.manager.close()
        eventually(lambda: self.assertIn(b"no Alertmanager responds", self.front.get(PATH).body))


if __name__ == "__main__":
    unittest.main()

"""Rule groups with source_tenants read other tenants, for as long as their author may."""
import json
import os
import subprocess
import tempfile
import unittest

import logs
from alertmanager import Alertmanager
from test_auth import KEY, NOW, Folder, bearer, jwt, user
from tidemark import PROGRAM, V1, Tidemark, snappy, v1_series
from waiting import eventually, wait_until

ENABLED = "ruler: {tenant_federation: true}"
BY_TENANT = {"record": "total", "expr": "sum by (__tenant_id__) (last_over_time(x[1h]))"}
BACKFILL = "/api/v1/ruler/backfill?file=n&group=g&start=%d&end=%d" % (NOW - 60, NOW - 50)


def group(sources, *rules):
    return {"name": "g", "interval": "1s", "source_tenants": sources, "rules": list(rules or [BY_TENANT])}


class Test(Folder):
    def call(self, method, path, body=None, who="root", tenant="team", **headers):
        return self.server.request(method, path, body, {**bearer(who), "X-Scope-OrgID": tenant, **headers})

    def fill(self):
        """Gives each tenant a sample of its own value, and a line."""
        for value, tenant in enumerate(("team", "a", "b", "c"), 1):
            body = snappy(v1_series({"__name__": "x"}, [((NOW - 120) * 1000, float(value))]))
            headers = {"Content-Type": V1, "Content-Encoding": "snappy"}
            self.assertEqual(self.call("POST", "/api/v1/write", body, tenant=tenant, **headers).status, 204)
            streams = [({"app": "x"}, [((NOW - 120) * 10**9, "line")])]
            self.assertEqual(logs.push(self.server, streams, tenant, headers=bearer("root")).status, 204)

    def upload(self, content, who="root"):
        return self.call("POST", "/config/v1/rules/n", json.dumps(content), who)

    def values(self, name, tenant="team"):
        result = self.call("GET", "/api/v1/query?query=" + name, tenant=tenant).json()["data"]["result"]
        return {one["metric"].get("__tenant_id__"): float(one["value"][1]) for one in result}

    def groups(self):
        return self.call("GET", "/api/v1/rules").json()["data"]["groups"]

    def expect_rule(self, health, says=""):
        def check():
            (rule,) = [rule for one in self.groups() for rule in one["rules"]] or [{}]
            self.assertEqual((rule.get("health"), says in rule.get("lastError", "")), (health, True), rule)

        eventually(check)

    def refused(self, reply, says):
        self.assertEqual((reply.status, says in reply.body.decode()), (403, True), reply)

    def test_a_file_reads_its_sources_and_writes_to_its_own_tenant(self):
        manager = Alertmanager()
        self.addCleanup(manager.close)
        lines = {"record": "lines", "expr": 'logql(`sum by (__tenant_id__) (count_over_time({app="x"}[1h]))`)'}
        total = '{{ with query "sum(last_over_time(x[1h]))" }}{{ . | first | value }}{{ end }}'
        alert = {"alert": "X", "expr": BY_TENANT["expr"], "annotations": {"total": total}}
        single = dict(group(["c"], dict(BY_TENANT, record="single"), dict(lines, record="line")), name="h")
        content = {"tenant": "team", "groups": [group(["a", "b"], BY_TENANT, lines, alert), single]}
        ruler = {"rule_files": [self.path("r.yml", json.dumps(content))], "alertmanagers": [manager.url]}
        self.server = self.enterContext(Tidemark(config=json.dumps({"ruler": dict(ruler, resend_delay="1s")})))
        self.fill()
        expected = {"total": {"a": 2, "b": 3}, "lines": {"a": 1, "b": 1}, "single": {"c": 4}, "line": {"c": 1}}
        eventually(lambda: self.assertEqual({name: self.values(name) for name in expected}, expected))
        self.assertEqual(self.values("total", tenant="a"), {})
        self.assertEqual([one["sourceTenants"] for one in self.groups()], [["a", "b"], ["c"]])

        def told():
            alerts = manager.told("X")
            return {
                (*map(one["labels"].get, ("__tenant_id__", "tidemark_tenant")), one["annotations"]["total"])
                for one in alerts
            }

        wait_until(lambda: told() >= {("a", "team", "5"), ("b", "team", "5")})
        # A proxy that sets the tenant of each request may be all that keeps the tenants apart.
        self.refused(self.upload(group(["a"])), "needs ruler.tenant_federation")
        self.assertEqual(self.upload(group(["team"])).status, 202)
        for sources in (["a|b"], [""], ['a{x="y"}'], ["t%d" % n for n in range(65)]):
            self.assertEqual(self.upload(group(sources)).status, 400, sources)

    def set_users(self, ann):
        text = "jwt: [{secret_file: key}]\nusers:\n" + user("root", ["read", "write", "rules", "admin"], ["*"]) + ann
        return text + user("bob", ["read", "rules"], ["team", "a"]) + user("blind", ["rules"], ["team", "a", "b"])

    def reload(self, ann):
        self.path("web.yaml", self.set_users(ann))
        self.assertEqual(self.call("POST", "/-/reload").status, 200)

    def test_a_group_has_the_rights_that_its_author_has_now(self):
        ann = user("ann", ["read", "rules"], ["team", "a", "b"])
        self.path("key", KEY.decode())
        self.server = self.tide(self.set_users(ann), config=ENABLED).start()
        self.fill()
        self.refused(self.upload(group(["a", "b"]), "bob"), 'no rights for tenant "b"')
        self.refused(self.upload(group(["a", "b"]), "blind"), 'lacks the permission "read"')
        token = jwt(sub="ann", exp=NOW + 86400, tenants=["*"], rights=["read", "rules"])
        self.refused(self.upload(group(["a", "b"]), token), "signed token")
        self.assertEqual(self.upload(group(["a", "b"]), "ann").status, 202)
        eventually(lambda: self.assertEqual(self.values("total"), {"a": 2, "b": 3}))

        self.refused(self.call("POST", BACKFILL, who="bob"), 'no rights for tenant "b"')
        reply = self.call("POST", BACKFILL, who=token)
        self.assertEqual((reply.status, reply.json()["data"]["written"] > 0), (200, True))

        restricted = user("ann", ["read"], ["team", "a", "b"]).replace("}", ", selectors: ['{job=\"j\"}']}")
        for changed, says in (
            (user("ann", ["read", "rules"], ["team", "a"]), 'no rights for tenant "b"'),
            (user("ann", ["read", "rules"], ["a", "b"]), 'no rights for tenant "team"'),
            (restricted, "restricted by selectors"),
            ("", 'user "ann" is not in the web configuration'),
        ):
            self.reload(changed)
            self.expect_rule("err", says)
            self.refused(self.call("POST", BACKFILL), says)
        # The same text with another author is another group.
        self.assertEqual(self.upload(group(["a", "b"])).status, 202)
        self.expect_rule("ok")

    def test_a_restore_keeps_the_author_and_goes_on_after_a_refusal(self):
        def command(*words):
            url = "http://127.0.0.1:%d" % self.server.port
            env = dict(os.environ, TIDEMARK_TOKEN="root")
            return subprocess.run(
                [PROGRAM, *words, self.backups, "--url", url], env=env, capture_output=True, text=True
            )

        self.backups = self.enterContext(tempfile.TemporaryDirectory())
        self.path("key", KEY.decode())
        self.server = self.tide(
            self.set_users(user("ann", ["read", "rules"], ["team", "a", "b"])), config=ENABLED
        ).start()
        self.refused(
            self.call("POST", "/config/v1/rules/n?author=root", json.dumps(group(["a"])), "ann"), "administrator"
        )
        self.assertEqual(self.upload(group(["a", "b"]), "ann").status, 202)
        for tenant in "a", "z":
            self.assertEqual(
                self.call("POST", "/config/v1/rules/n", json.dumps(group([tenant])), tenant=tenant).status, 202
            )
        self.assertEqual(command("backup", "--to").returncode, 0)

        self.server = self.tide(self.set_users("")).start()
        done = command("restore", "--from")
        self.assertEqual(
            (done.returncode, "and 2 rule groups" in done.stdout, "tenant_federation" in done.stderr),
            (1, True, True),
            done,
        )
        self.server = self.tide(self.set_users(""), config=ENABLED).start()
        self.assertEqual(command("restore", "--from").returncode, 0)
        self.expect_rule("err", 'user "ann" is not in the web configuration')

    def test_a_group_without_an_author_stops_when_there_are_users(self):
        self.path("key", KEY.decode())
        self.server = self.tide("{}", config=ENABLED).start()
        self.assertEqual(self.upload(group(["a", "b"])).status, 202)
        self.expect_rule("ok")
        self.reload("")
        self.expect_rule("err", "now there are")
        with open(self.server.config_path, "w") as f:
            f.write("{}")
        self.reload("")
        self.expect_rule("err", "needs ruler.tenant_federation")


if __name__ == "__main__":
    unittest.main()

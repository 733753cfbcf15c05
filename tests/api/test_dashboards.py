"""The API of dashboards: files, uploads, tenants, backups, and a cluster."""
import json
import pathlib
import subprocess
import tempfile
import unittest

from backups import run
from cluster import Cluster
from tidemark import PROGRAM, Tidemark
from waiting import wait_until

PATH = "/api/v1/dashboards"
SHOP = {
    "uid": "shop",
    "title": "Shop \u00fc",
    "tags": ["a"],
    "panels": [{"type": "stat", "gridPos": {"w": 4}, "max": 0.25, "targets": []}],
}


def upload(tide, dashboard, tenant="anonymous", query=""):
    return tide.request("POST", PATH + query, json.dumps(dashboard, indent=1), {"X-Scope-OrgID": tenant})


def titles(tide, tenant="anonymous"):
    return sorted(one["title"] for one in tide.get(PATH, tenant=tenant).json()["data"])


class Dashboards(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = pathlib.Path(folder.name)

    def test_uploads_belong_to_a_tenant_and_survive_a_crash(self):
        with Tidemark() as tide:
            version = upload(tide, SHOP, "a").json()["data"]["version"]
            wrapped = upload(tide, {"dashboard": {"title": "No uid"}}, "ab").json()["data"]["uid"]
            tide.kill()
            tide.start()
            self.assertEqual(
                tide.get(PATH + "/shop", tenant="a").json()["data"],
                {"uid": "shop", "source": "api", "version": version, "dashboard": SHOP},
            )
            self.assertEqual(
                tide.get(PATH + "/" + wrapped, tenant="ab").json()["data"]["dashboard"], {"title": "No uid"}
            )
            self.assertEqual((titles(tide, "a"), titles(tide, "ab"), titles(tide)), ([SHOP["title"]], ["No uid"], []))
            self.assertEqual(tide.get(PATH + "/shop", tenant="ab").status, 404)

            changes = ["?version=0", "?version=x", "?version=%d" % version, "?version=%d" % version, ""]
            self.assertEqual([upload(tide, SHOP, "a", query).status for query in changes], [409, 400, 200, 409, 200])
            self.assertEqual(tide.request("POST", PATH, "{").status, 400)
            self.assertEqual(upload(tide, SHOP, "a|ab").status, 400)
            self.assertEqual(
                tide.request("POST", PATH, json.dumps(SHOP), {"Origin": "http://other.example"}).status, 403
            )
            self.assertEqual(
                [
                    tide.request("DELETE", PATH + "/shop", headers={"X-Scope-OrgID": tenant}).status
                    for tenant in ("ab", "a", "a")
                ],
                [404, 200, 404],
            )

    def test_files_are_shown_to_one_tenant_and_cannot_be_changed(self):
        config = "dashboards: {directory: '%s', tenant: a}" % self.folder
        with Tidemark(config=config) as tide:
            self.assertEqual(upload(tide, dict(SHOP, title="Uploaded"), "a").status, 200)
            (self.folder / "shop.json").write_text(json.dumps(SHOP))
            (self.folder / "broken.json").write_text("{}")
            (self.folder / "notes.txt").write_text("no dashboard")
            listed = tide.get(PATH, tenant="a").json()
            self.assertEqual(
                listed["data"], [{"uid": "shop", "source": "file", "version": 0, "title": SHOP["title"], "tags": ["a"]}]
            )
            self.assertRegex("\n".join(listed["warnings"]), r'^.*broken\.json: .*"title".*\n"Uploaded" is hidden.*$')
            self.assertEqual(tide.get(PATH + "/shop", tenant="a").json()["data"]["dashboard"], SHOP)
            self.assertEqual(titles(tide), [])
            self.assertEqual(upload(tide, SHOP, "a").status, 409)
            self.assertEqual(
                [tide.request("DELETE", PATH + "/shop", headers={"X-Scope-OrgID": "a"}).status for _ in range(2)],
                [200, 409],
            )
        (self.folder / "tidemark.yaml").write_text(config)
        checked = subprocess.run(
            [PROGRAM, "check-config", self.folder / "tidemark.yaml"], capture_output=True, text=True
        )
        self.assertNotEqual(checked.returncode, 0)
        self.assertIn("broken.json", checked.stderr)

    def test_a_restore_adds_those_that_are_missing(self):
        with Tidemark() as tide, Tidemark() as other:
            for tenant in "ab":
                self.assertEqual(upload(tide, SHOP, tenant).status, 200)
            self.assertIn("2 dashboards", run("backup", tide, str(self.folder)))
            self.assertEqual(upload(other, dict(SHOP, title="Newer"), "b").status, 200)
            self.assertIn("1 dashboards", run("restore", other, str(self.folder)))
            run("restore", other, str(self.folder), "--tenant", "b", "--as", "c")
            self.assertEqual(titles(other, "b"), ["Newer"])
            for tenant in "ac":
                self.assertEqual(other.get(PATH + "/shop", tenant=tenant).json()["data"]["dashboard"], SHOP)

    def test_every_querier_has_them_after_the_loss_of_their_leader(self):
        with Cluster(ingesters=0, distributors=0, queriers=0, all_roles=3, shards=1) as cluster:
            leader = cluster.by_number(wait_until(lambda: cluster.leaders().get(0)))
            wait_until(lambda: upload(leader, SHOP).status == 200)
            leader.kill()
            for node in cluster.nodes.values():
                if node is not leader:
                    wait_until(lambda: node.get(PATH + "/shop").json().get("data", {}).get("dashboard") == SHOP)


if __name__ == "__main__":
    unittest.main()

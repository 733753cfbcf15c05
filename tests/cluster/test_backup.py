"""Backs up a cluster under load while an ingester dies, and restores it to a single process and to another cluster."""
import shutil
import tempfile
import unittest

from backups import check_steps, run, start
from cluster import Cluster
from steps import Load
from tidemark import Tidemark, v1_metadata, v1_series


class Backup(unittest.TestCase):
    def test_no_acknowledged_sample_is_missing(self):
        place = tempfile.mkdtemp(prefix="tidemark-backup-")
        self.addCleanup(shutil.rmtree, place, ignore_errors=True)
        with Cluster(distributors=1, queriers=1, shards=4) as cluster:
            body = v1_series({"__name__": "paid"}, [(1000, 1.0)], [({"id": "7"}, 1.0, 1000)]) + v1_metadata(
                "paid", 1, "Paid."
            )
            self.assertEqual(cluster.distributors[0].write(body, tenant="shop").status, 204)
            with Load(cluster, writers=3, series=40, samples_per_second=3000) as load:
                load.wait_for_progress(10)
                before = [writer.acknowledged for writer in load.writers]
                process = start("backup", cluster.queriers[0], place)
                cluster.nodes["i2"].kill()
                said = process.communicate(timeout=200)[0]
                self.assertEqual(process.returncode, 0, said)
                load.wait_for_progress()
        with Tidemark(config="shards: 3\n") as alone:
            run("restore", alone, place)
            self.assertGreaterEqual(check_steps(alone, load.writers, before), 40 * sum(before))
        with Cluster(distributors=1, queriers=1, shards=7) as cluster:
            run("restore", cluster.queriers[0], place)
            self.assertGreaterEqual(check_steps(cluster.queriers[0], load.writers, before), 40 * sum(before))
            self.assertEqual(
                cluster.queriers[0].get("/api/v1/metadata", tenant="shop").json()["data"]["paid"][0]["help"], "Paid."
            )
            (series,) = cluster.queriers[0].get("/api/v1/query_exemplars", tenant="shop", query="paid").json()["data"]
            self.assertEqual(series["exemplars"][0]["labels"], {"id": "7"})


if __name__ == "__main__":
    unittest.main()

"""An operator's day: starts one process, imports data of a Prometheus, moves everything into a new cluster of three,
adds an ingester, drains one, restarts all processes one after the other, loses an ingester with its disk, and restores
a tenant that was deleted by mistake. Senders write the whole time. No acknowledged sample may be missing, and no
request may be refused for good.

scripts/operators-day.sh does this with the packages. DAY_SAMPLES_PER_SECOND sets the load, and DAY_PAUSE the seconds
between the events."""
import os
import shutil
import subprocess
import tempfile
import time
import unittest

from backups import newest_installation, run
from cluster import Cluster
from steps import Load
from tidemark import PROGRAM, Tidemark

RATE = int(os.environ.get("DAY_SAMPLES_PER_SECOND", "2000"))
PAUSE = float(os.environ.get("DAY_PAUSE", "0"))
START = 1700006400


def say(text):
    print("%s  %s" % (time.strftime("%H:%M:%S"), text), flush=True)


class Day(unittest.TestCase):
    def setUp(self):
        self.folder = tempfile.mkdtemp(prefix="tidemark-day-")
        self.addCleanup(shutil.rmtree, self.folder, ignore_errors=True)

    def prometheus_data(self):
        """Makes the data folder of a Prometheus with 6 hours of samples."""
        with open(self.folder + "/text", "w") as f:
            f.write("# TYPE old gauge\n")
            f.writelines(
                'old{i="%d"} %d %d\n' % (i, t % 1000 + i, t)
                for i in range(10)
                for t in range(START, START + 6 * 3600, 60)
            )
            f.write("# EOF\n")
        subprocess.run(
            [
                "promtool",
                "tsdb",
                "create-blocks-from",
                "openmetrics",
                self.folder + "/text",
                self.folder + "/prometheus",
            ],
            check=True,
            capture_output=True,
        )
        return self.folder + "/prometheus"

    def old_samples(self, node):
        return node.query("sum(count_over_time(old[7h]))", START + 6 * 3600, tenant="team")[0]["value"][1]

    def next(self, load, text):
        """Lets senders write for a while before the next event."""
        load.wait_for_progress()
        time.sleep(PAUSE)
        say(text)

    def wait_replicas(self, cluster):
        """Waits until each shard has three replicas. Blocks may still be copied, which begins once a minute."""
        cluster.wait_status(
            lambda status: all(
                [(r["state"], r["live"]) for r in shard["replicas"]] == [("voter", True)] * 3
                for shard in status["shards"]
            ),
        )

    @unittest.skipUnless(shutil.which("promtool"), "no promtool here")
    def test_the_whole_day(self):
        place = self.folder + "/backup"
        say("starting one process")
        alone = Tidemark(config="shards: 2\n")
        self.addCleanup(alone.close)
        senders_use = [alone.start()]
        with Load(
            None, writers=2, series=50, samples_per_second=RATE, tenant="team", nodes=lambda: senders_use
        ) as load:
            self.next(load, "importing the data of a Prometheus")
            subprocess.run(
                [
                    PROGRAM,
                    "import",
                    "--url",
                    "http://127.0.0.1:%d" % alone.port,
                    "--tenant",
                    "team",
                    self.prometheus_data(),
                ],
                check=True,
                capture_output=True,
            )
            self.assertEqual(self.old_samples(alone), "3600")

            self.next(load, "starting a cluster of three; senders move to it")
            cluster = Cluster(distributors=1, queriers=1, shards=4)
            self.addCleanup(cluster.close)
            cluster.start()
            querier = cluster.queriers[0]
            senders_use[:] = cluster.distributors
            self.next(load, "moving the data into the cluster")
            alone.stop()  # Whoever still wrote to it goes on with the cluster.
            load.wait_for_progress()
            alone.start()
            run("backup", alone, place)
            run("restore", querier, place)
            alone.stop()
            self.assertEqual(self.old_samples(querier), "3600")

            self.next(load, "adding an ingester")
            cluster.add("i4", "ingester").launch()
            self.wait_replicas(cluster)
            self.next(load, "draining another one")
            number = str(cluster.number_of(cluster.nodes["i1"]))
            cluster.cli("drain", number, "--wait")
            cluster.nodes["i1"].stop()
            cluster.cli("decommission", number)

            for name in ("i2", "i3", "i4", "d1", "q1"):
                self.next(load, "restarting %s" % name)
                self.assertEqual(cluster.nodes[name].stop(), 0)
                cluster.nodes[name].start().wait_for("/-/ready")
                self.wait_replicas(cluster)

            self.next(load, "an ingester dies with its disk; another one takes its place")
            number = str(cluster.number_of(cluster.nodes["i3"]))
            cluster.nodes["i3"].kill()
            shutil.rmtree(cluster.nodes["i3"].data_dir)
            cluster.add("i5", "ingester").launch()
            cluster.wait_status(
                lambda status: not any(node["alive"] for node in status["nodes"] if str(node["id"]) == number)
            )
            cluster.cli("decommission", number, "--force")
            self.wait_replicas(cluster)
            load.wait_for_progress()
        say("a backup; then the tenant is deleted by mistake, and restored")
        run("backup", querier, place)
        reply = querier.request(
            "POST", "/api/v1/admin/tsdb/delete_series?match[]={__name__!=''}", headers={"X-Scope-OrgID": "team"}
        )
        self.assertEqual(reply.status, 204, reply)
        self.assertEqual(querier.query("count(old)", START + 3600, tenant="team"), [])
        # The single process of the morning has its backups there, too.
        run("restore", querier, place, "--tenant", "team", "--installation", newest_installation(place))
        self.assertEqual(self.old_samples(querier), "3600")
        say("%d samples were compared; %s" % (load.check(querier), load.figures()))


if __name__ == "__main__":
    unittest.main()

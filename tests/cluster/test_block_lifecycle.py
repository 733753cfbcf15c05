"""Does the same as api/test_block_lifecycle.py in a cluster, where queries read series from other processes."""
import tempfile
import time
import unittest

import aging
from cluster import Cluster


class Aging(unittest.TestCase):
    def test_answers_stay_as_they_were(self):
        data = aging.Data(int(time.time() * 1000))
        with tempfile.TemporaryDirectory() as store:
            with Cluster(distributors=1, queriers=1, shards=2, more="blocks: {store: %s}\n" % store) as cluster:
                writer, querier = cluster.distributors[0], cluster.queriers[0]

                def same(step, before):
                    told = aging.differences(before, aging.ask_all(querier, data))
                    self.assertFalse(
                        told, "%s: %d of %d answers changed\n%s" % (step, len(told), len(before), "\n".join(told[:5]))
                    )

                def compact():
                    reply = querier.request("POST", "/api/v1/admin/compact?wait=true")
                    self.assertEqual(reply.status, 204, reply)

                data.write_first(writer)
                before = aging.ask_all(querier, data)
                compact()
                same("into blocks", before)
                data.write_late(writer)
                before = aging.ask_all(querier, data)
                compact()
                same("merged", before)
                # Exemplars and metadata are on the other replicas, too.
                leader = cluster.ingesters[0]
                leader.kill()
                querier.wait_for("/-/ready")
                same("led by others", before)


if __name__ == "__main__":
    unittest.main()

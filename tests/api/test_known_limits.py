"""The log warns of some cases of docs/reference/known-limits.md, and is silent about ordinary ones beside them."""
import re
import time
import unittest

import traces
from tidemark import Tidemark, v1_metadata, v1_series

CONFIG = "shards: 1\nha: {replica_label: __replica__}\n"
MINUTE_MS = 60000
NOW_MS = int(time.time()) * 1000


class Warnings(unittest.TestCase):
    def start(self, more=""):
        self.tide = self.enterContext(Tidemark(config=CONFIG + more)).wait_for("/-/ready")

    def scrape(self, tenant, minutes, replicas="ab", name="up"):
        for minute in minutes:
            for replica in replicas:
                ms = NOW_MS + (minute - 60) * MINUTE_MS + ["a", "b", ""].index(replica) * 20000
                body = v1_series({"__name__": name, "job": "j", "instance": "i", "__replica__": replica}, [(ms, 1)])
                self.assertEqual(self.tide.write(body, tenant=tenant).status, 204)

    def post(self, path, tenant):
        reply = self.tide.request("POST", path, headers={"X-Scope-OrgID": tenant})
        self.assertIn(reply.status, (200, 204), reply)

    def flush(self):
        self.post("/api/v1/admin/compact?wait=true", "any")

    def warned_tenants(self, text):
        self.tide.stop()  # It writes the rest of its log.
        return re.findall(r"level=warn .*%s.* tenant=(\w+)" % text, self.tide.whole_log())

    def test_a_deletion_within_the_samples_of_a_pair_changes_none_outside_it(self):
        def times(tenant):
            return {float(time) for time, _ in self.tide.query("up[2h]", NOW_MS / 1000, tenant)[0]["values"]}

        self.start()
        for tenant, shift in ("early", -10), ("late", 10), ("later", 30):
            self.scrape(tenant, range(10))
            start, end = (NOW_MS // 1000 + (minute - 60) * 60 + shift for minute in (3, 6))
            outside = {time for time in times(tenant) if not start <= time <= end}
            self.post("/api/v1/admin/tsdb/delete_series?match[]=up&start=%d&end=%d" % (start, end), tenant)
            self.assertEqual(times(tenant), outside)

    def test_exemplars_without_samples(self):
        self.start()
        for tenant, samples in ("alone", []), ("deleted", [(NOW_MS, 1)]), ("usual", [(NOW_MS, 1)]):
            body = v1_series({"__name__": "x"}, samples, [({"id": "1"}, 1, NOW_MS - 5000)])
            self.assertEqual(self.tide.write(body, tenant=tenant).status, 204)
        self.post("/api/v1/admin/tsdb/delete_series?match[]=x&start=%d" % (NOW_MS // 1000), "deleted")
        self.flush()
        self.assertEqual(set(self.warned_tenants("have come without samples")), {"alone"})

    def test_metadata_of_too_many_metrics(self):
        self.start()
        for tenant, count in ("fitting", 100000), ("many", 100001):
            body = b"".join(v1_metadata("m%d" % n, 1, "") for n in range(count))
            self.assertEqual(self.tide.write(body, tenant=tenant).status, 204)
        self.assertEqual(set(self.warned_tenants("metadata of too many metrics")), {"many"})

    def test_spans_that_count_at_their_arrival(self):
        self.start()
        for tenant, late_s in ("delayed", 60), ("skewed", -30), ("late", 600), ("ahead", -300):
            traces.store(self.tide, [traces.Span(1, 1, time.time_ns() - late_s * 10**9)], tenant=tenant)
        self.assertEqual(set(self.warned_tenants("count them at their arrival")), {"late", "ahead"})

    def test_exemplars_that_miss_their_flush(self):
        self.start("limits: {max_global_exemplars_per_user: 10}\n")
        for first in 0, 100, 200:  # The ring of each tenant overflows, but `few` loses only what is flushed.
            for tenant, count in ("few", 8), ("many", 20):
                times = [NOW_MS - (300 - first - n) * 1000 for n in range(count)]
                body = v1_series({"__name__": "x"}, [(ms, 1) for ms in times], [({"id": "1"}, 1, ms) for ms in times])
                self.assertEqual(self.tide.write(body, tenant=tenant).status, 204)
            self.flush()
        self.assertEqual(set(self.warned_tenants("before they could be flushed")), {"many"})


if __name__ == "__main__":
    unittest.main()

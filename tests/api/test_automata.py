"""The automaton of a regular expression grows while it matches. No request that has many may kill the process."""

import random
import time
import unittest
import urllib.parse

from control_group import MemoryGroup
from tidemark import Tidemark, field_bytes, field_varint, snappy

MEMORY_BYTES, PATTERNS = 256 << 20, 800


def pattern(number):
    """It has 65,536 states on the values below, and matches none."""
    return f"[ab{'a' * 300}]*a[ab]{{15}}c{number}"  # A longer pattern gets a larger automaton.


def selector(numbers):
    return "{__name__='m'," + ",".join(f"v!~'{pattern(number)}'" for number in numbers) + "}"


class Automata(unittest.TestCase):
    def setUp(self):
        self.tide = tide = Tidemark(config="shards: 1")  # Each shard compiles its own tombstones.
        group = MemoryGroup(f"automata-{tide.port}", MEMORY_BYTES)
        if group.path is None:
            self.skipTest("this test may not make a control group")
        self.addCleanup(group.close)
        tide.prefix = group.prefix()
        self.enterContext(tide)
        chance = random.Random(1)
        lines = (f'm{{v="{"".join(chance.choices("ab", k=1000))}"}} 1\n' for _ in range(20))
        self.assertEqual(tide.request("POST", "/api/v1/import/prometheus", "".join(lines).encode()).status, 204)

    def count(self, query):
        reply = self.tide.get("/api/v1/query", query=query)
        self.assertEqual(reply.status, 200, reply)
        return len(reply.json()["data"]["result"])

    def test_a_remote_read(self):
        def query(numbers):
            matchers = [field_bytes(2, "__name__") + field_bytes(3, "m")]
            matchers += (field_varint(1, 3) + field_bytes(2, "v") + field_bytes(3, pattern(n)) for n in numbers)
            end = field_varint(2, int(time.time() * 1000))
            return field_bytes(1, end + b"".join(field_bytes(3, one) for one in matchers))

        body = b"".join(query(range(first, first + 100)) for first in range(0, PATTERNS, 100))
        self.assertEqual(self.tide.request("POST", "/api/v1/read", snappy(body)).status, 422)
        self.assertEqual(self.tide.request("POST", "/api/v1/read", snappy(query(range(10)))).status, 200)
        self.assertEqual(self.count("m"), 20)

    def delete(self, patterns, last_matcher):
        """Makes tombstones of 100 patterns each, which match no series. Returns the statuses."""
        self.assertEqual(self.tide.request("POST", "/api/v1/admin/compact?wait=true").status, 204)
        selectors = (selector(range(n, n + 100))[:-1] + f",{last_matcher}}}" for n in range(0, patterns, 100))
        bodies = (urllib.parse.urlencode({"match[]": one}) for one in selectors)
        form = {"Content-Type": "application/x-www-form-urlencoded"}
        return [self.tide.request("POST", "/api/v1/admin/tsdb/delete_series", body, form).status for body in bodies]

    def test_tombstones(self):
        self.assertEqual(set(self.delete(PATTERNS, f"v=~'{pattern(0)}'")), {204})
        self.assertEqual(self.count("m"), 20)

    def test_too_many_in_tombstones_are_refused(self):
        self.assertEqual(self.delete(2600, "v='none'"), [204] * 25 + [422])


if __name__ == "__main__":
    unittest.main()

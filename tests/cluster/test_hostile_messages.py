"""No message stops a replica: whatever is sent to the RPC port of a running cluster, every process lives, the sender
hears that it was refused, and what was acknowledged is there, alike on all replicas."""
import random
import struct
import unittest

import copies
from cluster import Cluster
from proto import Fixed32, Fixed64, fields, message, signed as zigzag, uvarint
from rpc import Pushes, Stream, call
from seed import SEED
from tidemark import crc32c, v1_series
from tiers import admin
from waiting import answered, wait_until

AT_MS = 1_700_000_000_000
SERIES = 200
METHODS = (
    "/tide.Push/Stream",
    "/tide.Raft/Frames",
    "/tide.Read/Stream",
    "/tide.Files/Fetch",
    "/tide.Cluster/Watch",
    "/tide.Shard/Ask",
    "/tide.Blocks/Read",
    "/tide.Blocks/Write",
    "/tide.Blocks/List",
    "/tide.Blocks/Remove",
)
SELECTED, SAMPLES = 5, 4  # The first byte of messages of an ingester that is read: docs/format/read-rpc.md.


def signed(n):
    return uvarint(zigzag(n))


def text(data):
    return uvarint(len(data)) + data


def push(tenant=b"bank", version=4, parts=2, rest=None):
    """A push of one sample, of a reference that nobody was given: it is sound, and its sample is refused."""
    samples = (
        b"\x01" + b"\x02" + struct.pack("<I", 0x7FFFFF00) + b"\x01" + signed(AT_MS) + b"\x01" + struct.pack("<d", 1.0)
    )
    return bytes([version, parts]) + text(tenant) + signed(AT_MS) + (samples if rest is None else rest)


def new_series(identity):
    """Returns a push with a series whose identity does not match its labels."""
    labels = b"\x01" + text(b"__name__") + text(b"forged")
    return push(parts=1, rest=b"\x01" + struct.pack("<QQ", *identity) + labels)


FORGED = {  # Items that only the leader of a shard writes: docs/format/push.md.
    "rules": b"\x8e" + signed(1) + b"\xff\xff\xff\xff" * 2 + b"\0\0",
    "digest": b"\x81",
    "seal": b"\x82" + signed(AT_MS * 2),
    "publish": b"\x83" + struct.pack("<Q", 1) + b"\0",
    "replace": b"\x84" + struct.pack("<Q", 1) + b"\0\0",
    "delete": b"\x85" + text(b"bank") + signed(0) + signed(AT_MS * 2) + b"\0",
    "clock": b"\x86" + signed(AT_MS * 2) + signed(3_600_000),
    "a part of a deletion": b"\x87"
    + b"\0\0\0\0"
    + b"\xff\xff\xff\xff"
    + text(b"bank")
    + signed(0)
    + signed(AT_MS * 2)
    + b"\0",
    "a push without its new series": b"\x88" + push(),
    "split": b"\x8f" + message({1: 99, 2: Fixed64(1 << 63)}),
    "not known": b"\x91",
    "the last": b"\xff",
}


def broken_control_messages(cluster_map):
    """By method, messages of proto/cluster.proto that are well formed and out of bounds."""
    a_node = {4: Fixed64(5), 6: "127.0.0.1:1"}
    two_on_one_node = message({1: 9, 2: [message({1: 1 << 32 | 1}), message({1: 1 << 32 | 2})]})
    return {
        "Join": (
            message({}),
            message(a_node | {6: "x" * 256}),
            message(a_node | {7: "z" * 64}),
            message(a_node | {3: 1}),
            message(a_node | {6: b"\xff\xfe"}),
        ),
        "Admin": (
            message({1: 99}),
            message({1: 5, 8: b"no setting"}),
            message({1: 0, 2: 99}),
            message({1: 3, 2: 1, 3: 2, 4: 5000}),
        ),
        "Report": (
            message({1: 99}),
            message({1: 1, 12: message({1: 5000})}),
            message({1: 1, 12: message({15: [b""] * 17})}),
            message({1: 1, 5: b"\xff"}),
        ),
        "Bootstrap": (
            b"",
            cluster_map[:-1],
            cluster_map + message({11: two_on_one_node}),
            cluster_map + message({2: b"short"}),
            cluster_map + message({11: [b""] * 5000}),
        ),
        "Status": (b"\xff",),
        "Gather": (message({1: "querier"}), b"\xff"),
        "Answer": (b"\xff",),
    }


def broken_block_messages(name, size):
    """By method, messages of proto/blocks.proto that are well formed and out of bounds. The block has this name and
    size."""
    outside = (
        b"",
        b"/",
        b"../store",
        b"/etc/passwd",
        b"bank/../../store",
        b"bank/0/..",
        b"bank//0",
        b"x" * 500,
        b"bank/0/\0",
        b"in progress/x",
        b"\xff\xfe/0/1",
    )
    piece = {1: name, 2: Fixed64(1), 3: 3, 4: 0, 5: b"abc", 6: Fixed32(crc32c(b"abc"))}
    return {
        "Read": [message({1: other, 3: 1}) for other in outside]
        + [
            message({1: name, **span})
            for span in (
                {2: size, 3: 1},
                {2: size - 1, 3: 2},
                {2: 2**64 - 1, 3: 2},
                {3: 2**64 - 1},
                {3: 2 << 20},
                {2: size + 1},
            )
        ],
        "Write": [message({**piece, 1: other}) for other in outside]
        + [
            message({**piece, **change})
            for change in (
                {3: 2},
                {3: 2**64 - 1},
                {4: 2**64 - 1},
                {4: 1},
                {5: b""},
                {6: Fixed32(1)},
                {3: 2**62, 4: 2**62 - 3},
                {},
            )
        ],
        "Remove": [message({1: other}) for other in outside],
        "List": [message({1: b"/"}), message({1: b"x" * 500}), message({2: b"x" * 500})],
    }


class Messages(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(distributors=1, queriers=1, shards=4, more="blocks: {store: cluster}\n").__enter__()
        cls.addClassCleanup(cls.cluster.close)
        cls.acknowledged = 0

    def setUp(self):
        self.find_leader()

    def find_leader(self):
        """Chooses the shard that is asked, and its leader."""
        status = self.cluster.wait_settled()
        self.cluster_id = status["clusterId"]
        self.shard = status["shards"][0]
        self.leader = self.cluster.by_number(self.shard["leader"])

    def write(self):
        at_ms = AT_MS + (type(self).acknowledged // SERIES) * 1000
        body = b"".join(v1_series({"__name__": "x", "s": "%04d" % s}, [(at_ms, float(s))]) for s in range(SERIES))
        reply = answered(lambda: self.cluster.nodes["d1"].write(body, tenant="bank"))
        self.assertEqual(reply.status, 204, reply)
        type(self).acknowledged += SERIES

    def check_all_is_there(self):
        self.assertEqual([node.name for node in self.cluster.nodes.values() if not node.alive()], [])
        self.write()
        result = self.cluster.nodes["q1"].query("sum(count_over_time(x[1h]))", AT_MS / 1000 + 600, tenant="bank")
        self.assertEqual(result[0]["value"][1], str(self.acknowledged))

    def push_all(self, items):
        """Sends each push to the leader of the shard, which a slow machine may change. Returns the results."""
        results = []

        def send_the_rest():
            with Pushes(self.leader.rpc, self.cluster_id) as stream:
                for item in items[len(results) :]:
                    result = stream.push(self.shard["shard"], item)
                    if result in ("NOT_LEADER", "UNAVAILABLE"):
                        self.find_leader()
                        return False
                    results.append(result)
            return True

        wait_until(send_the_rest)
        return results

    def refuse(self, item, name, error):
        self.assertEqual(self.push_all([item]), [error], name)

    def test_a_sound_push_is_taken(self):
        self.refuse(push(), "a sample of an unknown reference", "details")  # Else the others test nothing.

    def test_what_only_a_leader_writes_is_refused(self):
        self.write()
        for name, item in FORGED.items():
            self.refuse(item, name, "INVALID")
        self.check_all_is_there()

    def test_newer_versions_are_refused_by_name(self):
        for version in (0x1F, 0x5F, 0x7E, 0x7F):  # The last versions of metrics and of traces, and an unknown signal.
            self.refuse(push(version=version), "version %d" % version, "NEWER")
        self.check_all_is_there()

    def test_broken_pushes_are_refused(self):
        whole = push()
        broken = {
            "nothing": b"",
            "version 0": push(version=0),
            "unknown part": push(parts=0x42),
            "no tenant": push(tenant=b""),
            "a tenant's name that no block can have": push(tenant=b"a" * 200),
            "a path for a tenant": push(tenant=b"../x"),
            "bytes left over": whole + b"\0",
            "identity": new_series((1, 2)),
            "another shard": new_series((2**64 - 1, 2)),
        }
        broken.update({"cut at %d" % at: whole[:at] for at in range(1, len(whole))})
        self.assertEqual(dict(zip(broken, self.push_all(list(broken.values())))), dict.fromkeys(broken, "CORRUPT"))
        refused = sum(node.metrics()["tide_ingester_pushes_refused_total"] for node in self.cluster.ingesters)
        self.assertGreaterEqual(refused, len(broken))
        self.check_all_is_there()

    def read(self, changes, samples):
        """Selects series of a shard, and asks for samples of some. Returns the first byte of each message that
        comes."""
        request = {3: b"bank", 4: bytes([self.shard["shard"]]), 6: zigzag(0), 7: zigzag(AT_MS * 2), **changes}
        kinds = []
        with Stream(self.leader.rpc, "/tide.Read/Stream") as stream:
            stream.send(message(request))
            while (answer := stream.read()) is not None:
                kinds.append(answer[0])
                if answer[0] == SELECTED:
                    stream.send(message({1: 7, 5: zigzag(AT_MS * 2), **samples}))
                if answer[0] == SAMPLES:
                    break
        return kinds

    def select(self, samples):
        """Does the same with a valid selection, which only a former leader refuses."""
        return wait_until(lambda: self.read({}, samples) or self.find_leader())

    def test_impossible_reads_are_refused(self):
        self.write()
        self.assertEqual(self.select({3: 1})[-2:], [SELECTED, SAMPLES])  # Else the others test nothing.
        requests = {
            "an unknown question": {1: 99},
            "no shard": {4: b""},
            "the same shard twice": {4: bytes([1, 1])},
            "too many matchers": {5: [b""] * 1025},
            "an unknown operator": {5: message({1: 9, 2: b"a"})},
            "a pattern": {5: message({1: 2, 2: b"a", 3: b"("})},
        }
        for name, changes in requests.items():
            self.assertEqual(self.read(changes, {3: 1}), [], name)
        ranges = {
            "no series": {3: 0},
            "too many series": {3: SERIES + 1},
            "beyond the last": {2: SERIES, 3: 1},
            "an overflow": {2: 1, 3: 2**64 - 1},
        }
        for name, samples in ranges.items():
            self.assertEqual(self.select(samples)[-1], SELECTED, name)
        self.check_all_is_there()

    def nodes(self):
        return [(node["id"], node["address"], node["state"]) for node in self.cluster.status()["nodes"]]

    def test_control_messages_out_of_bounds_change_nothing(self):
        before = self.nodes()
        status = fields(wait_until(lambda: call(self.leader.rpc, "/tide.Cluster/Status", message({}))))
        self.assertEqual(len(status[3]), len(before))
        for method, broken in broken_control_messages(status[2][0]).items():
            for node in self.cluster.ingesters:
                for item in broken:
                    self.assertIsNone(
                        call(node.rpc, "/tide.Cluster/" + method, item), "%s %s" % (method, item[:100].hex())
                    )
        self.assertEqual(self.nodes(), before)
        self.check_all_is_there()

    def test_messages_about_blocks_out_of_bounds_change_nothing(self):
        self.write()
        admin(self.cluster.nodes["q1"], "compact?wait=true")
        self.cluster.nodes["q1"].await_idle()
        for node in self.cluster.ingesters:
            there = copies.files(node)
            # Blocks that the compaction has replaced may be removed at any time.
            listed = {name: size for name, size in there.items() if copies.is_listed(self.cluster, name)}
            before = copies.digests(node, listed)
            name, size = min(listed.items())
            for method, broken in broken_block_messages(name.encode(), size).items():
                for item in broken:
                    self.assertIsNone(
                        call(node.rpc, "/tide.Blocks/" + method, item), "%s %s" % (method, item[:100].hex())
                    )
            self.assertEqual(copies.digests(node, listed), before)
            self.assertLessEqual(copies.files(node).items(), there.items())
            self.assertGreater(
                len(call(node.rpc, "/tide.Blocks/Read", message({1: name, 3: min(size, 1000)}))), min(size, 1000)
            )
        self.check_all_is_there()

    def test_no_request_about_a_shard_stops_its_replicas(self):
        """The log drops the unknown field. What is left needs more memory for each of its bytes than a reader
        allows."""
        deletion = message({1: b"bank", 3: zigzag(AT_MS * 2), 4: [b""] * 8000})
        for request in ({1: 4, 3: deletion}, {1: 6, 4: message({2: [b""] * 8000})}):
            padded = message({2: self.shard["shard"], **request, 99: bytes(40000)})
            self.assertIsNone(call(self.leader.rpc, "/tide.Shard/Ask", padded))
        self.check_all_is_there()
        self.assertEqual(self.cluster.compare_digests(), 12)

    def test_arbitrary_bytes(self):
        rng = random.Random(SEED)
        with Pushes(self.leader.rpc, self.cluster_id) as stream:
            for _ in range(300):
                item = bytearray(
                    push(version=rng.choice((1, 2, 3, 4))) if rng.random() < 0.7 else rng.randbytes(rng.randrange(200))
                )
                for _ in range(rng.randrange(1, 4)):
                    if item:
                        item[rng.randrange(len(item))] = rng.randrange(256)
                self.assertIsNotNone(stream.push(self.shard["shard"], bytes(item)), "seed %d: %s" % (SEED, item.hex()))
        for node in self.cluster.ingesters:
            for method in METHODS:
                for _ in range(5):
                    with Stream(node.rpc, method) as stream:
                        stream.send(rng.randbytes(rng.randrange(1, 300)))
        self.check_all_is_there()
        self.assertEqual(self.cluster.compare_digests(), 12)


if __name__ == "__main__":
    unittest.main()

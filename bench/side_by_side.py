"""What compare_logs.py and compare_traces.py share: the same requests and queries for Tidemark and for a peer, one after the other.

A store has a `name`, a `push_path` for protobuf, and a method count(), which runs a query and returns the size of its result."""
import collections
import concurrent.futures
import json
import math
import pathlib
import time

from logs import post
from processes import memory_peak_bytes
from tidemark import Tidemark

# `queries` has the arguments of count() by name. `cpu` and `disk` are the name of a figure, and the number that it is divided by.
# Background work has ended when a store was idle for `idle_s`.
Load = collections.namedtuple("Load", "requests queries cpu disk idle_s")


def bytes_under(folder):
    return sum(path.stat().st_size for path in pathlib.Path(folder).rglob("*") if path.is_file())


class OwnStore(Tidemark):
    name, flush_path = "tidemark", "/api/v1/admin/compact?wait=true"

    def stored_bytes(self):
        return sum(pathlib.Path(path).stat().st_size for path in self.block_files())


class VictoriaStore(Tidemark):
    flush_path = "/internal/force_flush"

    def __init__(self, program):
        super().__init__()
        self.program = program

    def command(self):
        return [self.program, "-storageDataPath", self.data_dir, "-httpListenAddr", "%s:%d" % (self.host, self.port), "-search.maxQueryDuration", "10m"]

    def stored_bytes(self):
        self.stop()  # Small parts stay in memory until then.
        return bytes_under(self.data_dir)


def write(store, load):
    """Returns when the store has flushed, and its background work has ended."""
    def send(body):
        while (reply := post(store, store.push_path, body, "application/x-protobuf")).status in (429, 503):
            time.sleep(0.2)
        assert reply.status // 100 == 2, reply

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(send, load.requests))
    assert store.request("POST", store.flush_path).status // 100 == 2
    used = -1
    while store.cpu_seconds() - used > 0.01 * load.idle_s:
        used = store.cpu_seconds()
        time.sleep(load.idle_s)


def measure(store, load):
    try:
        store.launch().wait_for("/metrics")
        before = store.cpu_seconds()
        write(store, load)
        report = {"store": store.name, load.cpu[0]: round((store.cpu_seconds() - before) / load.cpu[1], 1),
                  "memory_mib": memory_peak_bytes(store) >> 20, "query_cpu_ms": {}, "found": {}}
        for name, arguments in load.queries.items():
            before, runs = store.cpu_seconds(), 0
            while runs < 50 and store.cpu_seconds() - before < 1:  # The kernel counts CPU time in steps of 10 ms.
                report["found"][name] = store.count(*arguments)
                runs += 1
            report["query_cpu_ms"][name] = round((store.cpu_seconds() - before) * 1000 / runs, 1)
        report[load.disk[0]] = round(store.stored_bytes() / load.disk[1], 1)
        print(json.dumps(report), flush=True)
        return report
    finally:
        store.close()


def compare(own_store, peer_store, load):
    """Prints the figures of both stores, and their ratios. The peer may be None. Returns an argument for sys.exit()."""
    own = measure(own_store, load)
    if peer_store is None:
        return 0
    peer = measure(peer_store, load)
    ratios = [max(own["query_cpu_ms"][name], 0.2) / max(ms, 0.2) for name, ms in peer["query_cpu_ms"].items()]
    print(json.dumps({"ratios": {**{key: round(own[key] / peer[key], 2) for key in (load.cpu[0], load.disk[0], "memory_mib")},
                                 "query_geometric_mean": round(math.prod(ratios) ** (1 / len(ratios)), 2), "worst_query": round(max(ratios), 2)}}))
    return 0 if own["found"] == peer["found"] else "the results of the stores have different sizes"

"""How long a new process takes to answer from a bucket with many blocks, and what manifests cost.

A first process fills a directory with --blocks blocks: one for each tenant, shard and fortnight. The directory then
becomes a bucket that responds after --latency-ms, and a process with an empty data directory attaches to it. Its first
query counts the series of one tenant.

"manifest bytes for each block" is given for the first and the last quarter of the blocks, snapshots included. "idle
requests a day" is extrapolated from --idle-s. It lacks the 144 sweeps of a day, each of which takes a request for 1,000
objects."""
import contextlib
import json
import os
import pathlib
import time
import urllib.parse

import tidemark
from harness import DAY_S
from harness.bench import Size
from harness.stores import NO_SELF_SCRAPE, Tidemark, s3_bucket

STORES, SUPPORTS = "tidemark", (Tidemark,)
SHARDS, TENANTS, SERIES, FORTNIGHT_S = 16, 25, 200, 14 * DAY_S
SETTINGS = {**NO_SELF_SCRAPE, "shards": SHARDS, "retention": "30y"}


def fill(store, times_s):
    """Writes and flushes one sample of each series at each time. Returns the bytes of manifests for each block."""

    def totals():
        written = store.metrics()["tide_ingester_manifest_written_bytes_total"]
        return written, store.reader.data("/api/v1/admin/blocks")["blocks"]

    before = totals()
    for at_s in times_s:
        body = b"".join(tidemark.v1_series({"__name__": "m", "n": str(n)}, [(at_s * 1000, 1.0)]) for n in range(SERIES))
        for tenant in range(TENANTS):
            reply = store.nodes[0].write(body, tenant=f"t{tenant}")
            assert reply.status == 204, reply
        store.flush()
    written, blocks = (now - then for now, then in zip(totals(), before))
    return written / blocks


def link_into(bucket_dir, store_dir):
    os.makedirs(bucket_dir)
    for path in pathlib.Path(store_dir).rglob("*"):
        if path.is_file():
            os.link(path, bucket_dir / urllib.parse.quote(str(path.relative_to(store_dir)), safe=""))


def requests(node):
    return sum(count for name, count in node.metrics().items() if name.startswith("tide_object_s3_requests_total"))


def measure(bench, store, blocks, latency_ms, idle_s):
    flushes = blocks // (SHARDS * TENANTS)
    times_s = [int(time.time()) - (flushes - i) * FORTNIGHT_S for i in range(flushes)]
    quarter = flushes // 4
    bench.record(store, "manifest bytes for each block, first quarter", fill(store, times_s[:quarter]))
    fill(store, times_s[quarter:-quarter])
    bench.record(store, "manifest bytes for each block, last quarter", fill(store, times_s[-quarter:]))
    stored = store.reader.data("/api/v1/admin/blocks")["blocks"]
    bench.record(store, "blocks", stored)
    store.stop()
    link_into(store.folder / "bucket", store.nodes[0].data_dir + "/blocks")

    bucket, section = s3_bucket(store.folder, latency_ms)
    config = json.dumps({"blocks": {**section, "take_over": 1}, "retention": "30y", "self_scrape": {"interval": "0s"}})
    with contextlib.closing(bucket), contextlib.closing(tidemark.Tidemark(config=config)) as new:
        bucket.launch().wait_for("/blocks?list-type=2&prefix=store")
        new.program, began = store.program, time.monotonic()
        result = new.launch().wait_for("/-/ready").query("count(m)", times_s[0], "t0")
        bench.record(store, "s from the start to the first answer", time.monotonic() - began)
        bench.record(store, "CPU s until then", new.cpu_seconds())
        bench.record(store, "requests until then", requests(new))
        bench.expect(store, "series", [each["value"][1] for each in result], [str(SERIES)])
        bench.expect(store, "blocks", new.get("/api/v1/admin/blocks").json()["data"]["blocks"], stored)
        time.sleep(bench.duration(10))
        before, idle_s = requests(new), bench.duration(idle_s)
        time.sleep(idle_s)
        bench.record(store, "idle requests a day", (requests(new) - before) * DAY_S / idle_s)


def run(bench, blocks=Size(100_000, 1600), latency_ms=20, idle_s=120):
    bench.each(measure, blocks, latency_ms, idle_s, settings=SETTINGS)

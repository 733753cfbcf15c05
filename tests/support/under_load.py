"""The base of tests that cause faults in a cluster while samples, log lines and spans are written. Afterwards all that
was acknowledged must be stored once, and all replicas must be equal, bit for bit.

CLUSTER_RATE sets the samples per second. Network faults and a full disk need root permissions; otherwise they are
skipped with a message."""
import contextlib
import random
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import faults
from clocks import DAY
from cluster import Cluster, mounts_allowed, namespaces_allowed
from log_steps import LogWriter
from long_mode import amount
from seed import SEED
from span_steps import SpanWriter
from steps import START_MS, Load, Watcher, time_ms
from waiting import answered

RATE = amount("CLUSTER_RATE", short=5000, long=10000)
DISK_MIB = 512


class Retrying:
    """A querier whose temporary errors are retried. A settled cluster has them too: after a stall of the machine, and
    for some seconds after the index of trace ids has met a full disk."""

    def __init__(self, node):
        self.node = node

    def get(self, *arguments, **params):
        return answered(lambda: self.node.get(*arguments, **params))


@contextlib.contextmanager
def all_signals(distributor, querier, tenant):
    """Writes samples, log lines and spans to a new tenant during the block, and counts the samples all the time.
    Afterwards all that was acknowledged must be stored once. Yields the Load."""
    distributors = lambda: [distributor]
    with Load(
        None, writers=2, series=50, samples_per_second=500, tenant=tenant, seed=SEED, nodes=distributors
    ) as load, LogWriter(distributors, tenant, SEED, steps_per_second=5) as lines, SpanWriter(
        distributors, tenant, SEED
    ) as spans:
        watcher = Watcher(lambda: [querier], load.writers, time_ms(10**7) / 1000, seed=SEED, pause_s=1)
        watcher.start()
        try:
            yield load
            load.wait_for_progress()
            lines.wait_for_progress()
            spans.finish()
        finally:
            watcher.stop()
    print(
        "\n%s; %d counts were right, %d failed, the longest took %.1f s"
        % (load.figures(), watcher.asked, sum(watcher.unanswered.values()), watcher.longest)
    )
    print(
        "stored once: %d samples, %d log lines, %d spans"
        % tuple(writer.check(Retrying(querier)) for writer in (load, lines, spans))
    )


class UnderLoad(unittest.TestCase):
    """One cluster for all tests of a class. Each ingester leads some shards and often writes checkpoints, so that
    faults meet both."""

    # If a clock that is a year ahead were accepted, everything would be deleted and rejected.
    options = {
        "clocks": True,
        "more": "logs: {head_memory_limit: 2MiB}\ntraces: {head_memory_limit: 2MiB}\nspan_metrics: {interval: 1s}\n"
        "retention: %dd" % ((time.time() - START_MS / 1000) // DAY + 180),
    }

    @classmethod
    def setUpClass(cls):
        cls.network, cls.disk = namespaces_allowed(), mounts_allowed()
        print(
            "network %s, disks %s"
            % (
                ("can be cut" if cls.network else "cannot be cut: not root"),
                "can be filled" if cls.disk else "cannot be filled: not root",
            )
        )
        cls.cluster = Cluster(
            network=cls.network,
            disk_mib=DISK_MIB if cls.disk else None,
            **{"shards": 8, "checkpoint_threshold": "512KiB", **cls.options},
        )
        cls.rng = random.Random(SEED)
        cls.tenants = 0
        try:
            cls.cluster.start()
        except BaseException:
            cls.cluster.show_logs()
            cls.cluster.close()
            raise

    @classmethod
    def tearDownClass(cls):
        cls.cluster.close()

    def possible(self):
        found = dict(faults.PROCESS_FAULTS)
        if self.network:
            found.update(faults.NETWORK_FAULTS)
        if self.disk:
            found.update(faults.DISK_FAULTS)
        return found

    def under_load(self, happen):
        """Writes samples before, during and after the fault, and then checks every sample."""
        type(self).tenants += 1
        tenant = "t%d" % self.tenants
        try:
            for node in self.cluster.nodes.values():
                if not node.alive():
                    node.launch()
            self.cluster.wait_ready()
            with Load(
                self.cluster, series=RATE // 50, samples_per_second=RATE, tenant=tenant, seed=SEED
            ) as load, LogWriter(lambda: self.cluster.distributors, tenant, SEED) as log_writer, SpanWriter(
                lambda: self.cluster.distributors, tenant, SEED
            ) as span_writer:
                self.load = load
                load.wait_for_progress()
                began = time.monotonic()
                happen()
                span_writer.finish()
                load.wait_for_progress()
            print("%s: %s" % (self._testMethodName, load.figures()))
            self.refused = {why: count for writer in load.writers for why, count in writer.refused.items()}
            self.cluster.wait_settled()
            queriers = [Retrying(node) for node in self.cluster.queriers]
            with ThreadPoolExecutor() as pool:
                replicas = pool.submit(self.cluster.compare_digests)
                count = load.check(*queriers)
                lines = log_writer.check(*queriers)
                spans = span_writer.check(*queriers)
            self.assertGreater(count, 0)
            print(
                "%s: %d samples, %d log lines and %d spans are there, each once; %d replicas are the same"
                % (self._testMethodName, count, lines, spans, replicas.result())
            )
            return load.longest_wait(began)
        except BaseException:
            print("seed %d" % SEED)
            self.cluster.show_logs()
            raise

    def one(self, name, **options):
        if name not in self.possible():
            self.skipTest("needs root")
        return self.under_load(lambda: self.possible()[name](self.cluster, self.rng, **options))

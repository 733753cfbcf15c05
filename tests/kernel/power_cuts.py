"""Cuts the power of a real kernel under load, and checks that every acknowledged sample is there exactly once.
`scripts/test.sh power_cuts` runs this. Exits with 77 if it is skipped.

A cut must hit its moment, although the emulator's timing cannot be repeated. So the guest reports a new file that shows
the moment, and the disk stalls a few requests later, with writes in its cache. If the file is still there, the work has
not ended, and the power is cut. Otherwise the disk resumes, and the test waits for the next such file.

TEST_SEED sets the order of the moments, the requests before each stall, the lost sectors and the clocks. POWER_ROUNDS
sets how often each moment is hit."""
import json
import pathlib
import random
import shlex
import tempfile
import unittest

import guest
from cluster import JOIN_TOKEN
from guest import DISK, HTTP_PORT, Guest
from long_mode import amount
from moving import AT, MOMENTS, TIMES, compacting
from seed import SEED
from steps import Load, Watcher
from tidemark import PROGRAM, Client
from waiting import wait_until

ROUNDS = amount("POWER_ROUNDS", short=1, long=3)
DATA_DIR = DISK + "/data"
RPC_PORT = 9095
# The requests of the test do not come from the guest's loopback interface.
CONFIG = "shards: 2\nhttp: {admin: on}\nstorage: {checkpoint_threshold: 64KiB}\n"
REQUESTS_BEFORE_STALL_MAX = 12  # A file is synced, renamed and synced again in about so many.
ATTEMPTS_MAX = 100  # Each attempt to hit a moment stalls the disk sooner than the one before.
CLOCK_OFFSET_MAX_S = 20

# Prints the first path that matches a pattern and did not match it at the start.
WAIT_FOR_NEW_FILE = """cd /host%(folder)s; before=" $(echo %(pattern)s) "
while usleep 5000; do
    for path in %(pattern)s; do
        case $before in *" $path "*) ;; *) [ ! -e "$path" ] || { echo "$PWD/$path"; exit; } ;; esac
    done
done"""


class Server(Client):
    """Tidemark in a guest. It logs to the console, because the disk would lose the last lines."""

    def __init__(self, machine, config):
        super().__init__("127.0.0.1", machine.forwarded_port)
        self.machine, self.config = machine, config
        self.pid = None

    def launch(self):
        self.machine.run("printf %%s %s >/host/run/config.yaml" % shlex.quote(self.config))
        options = ["--config.file=/run/config.yaml", "--data-dir=" + DATA_DIR, "--web.listen-address=:%d" % HTTP_PORT]
        if self.machine.links:
            options.append("--advertise=%s:%d" % (self.machine.address, RPC_PORT))
        command = guest.host_program("TIDEMARK_JOIN_TOKEN=" + JOIN_TOKEN, PROGRAM, "run", *options)
        self.pid = int(self.machine.run(command + " >/dev/ttyS0 2>&1 & echo $!"))

    def is_ready(self):
        """Raises if the process has ended."""
        self.machine.run("test -e /host/proc/%d/exe" % self.pid)
        try:
            return self.request("GET", "/-/ready", timeout=5).status == 200
        except OSError:
            return False

    def stall_during(self, moment, requests):
        """Stalls the disk so many requests after the moment has begun. Returns whether the moment still lasts. If it
        does not, the disk runs on."""
        pattern = MOMENTS[moment]
        path = "/"
        if pattern:
            path = self.machine.run(WAIT_FOR_NEW_FILE % {"folder": DATA_DIR, "pattern": pattern}).strip()
        self.machine.disk.stall(requests)
        if self.machine.run("[ ! -e %s ] || echo found" % shlex.quote(path)):
            return True
        self.machine.disk.resume()
        return False


class PowerCuts(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="tidemark-power-")))
        self.rng = random.Random("%d %s" % (SEED, self._testMethodName))
        self.machines, self.servers = [], []

    def create(self, *file_systems):
        """Creates a guest for each file system. Several form a cluster."""
        for number, file_system in enumerate(file_systems, 1):
            self.machines.append(Guest(self.folder, file_system, number))
            self.addCleanup(self.machines[-1].close)
        guest.connect(self.machines)
        config = CONFIG
        if len(self.machines) > 1:
            seeds = ["%s:%d" % (machine.address, RPC_PORT) for machine in self.machines]
            config += "cluster: {seeds: %s}\n" % json.dumps(seeds)
        self.servers = [Server(machine, config) for machine in self.machines]

    def boot(self):
        for machine in self.machines:
            machine.power_on(self.rng.randint(-CLOCK_OFFSET_MAX_S, CLOCK_OFFSET_MAX_S))
        for server in self.servers:
            server.machine.wait_for_boot()
            server.launch()
        for server in self.servers:
            wait_until(server.is_ready, server.machine.log_tail)

    def cut_power(self, moment, server):
        """Cuts the power of all guests when one server is at this moment."""
        requests = self.rng.randint(0, REQUESTS_BEFORE_STALL_MAX)
        for attempt in range(ATTEMPTS_MAX):
            if server.stall_during(moment, requests >> attempt):
                break
        else:
            self.fail("no stall of the disk has hit the moment: " + moment)
        guest.power_off(self.machines)
        # What is in the caches depends on timing, and must not change the later choices of the seed.
        rng, share = random.Random(self.rng.random()), self.rng.choice([0.1, 0.5, 1])
        lost = [machine.disk.image.lose_cache(rng, share) for machine in self.machines]
        print("seed %d, cut at the moment '%s': attempt %d, lost sectors %s" % (SEED, moment, attempt + 1, lost))

    def survive(self, moments):
        """Cuts the power at each moment while samples are written, flushed and compacted, and then checks them."""
        print()
        self.boot()
        print("Linux " + self.machines[0].run("uname -r").strip())
        nodes = lambda: self.servers
        load = Load(None, writers=3, series=100, samples_per_second=2000, seed=SEED, nodes=nodes, times=TIMES)
        watcher = Watcher(nodes, load.writers, AT, seed=SEED, pause_s=0.5)
        compactions = compacting(self.servers[0])
        with load:
            for thread in watcher, compactions:
                thread.start()
                self.addCleanup(setattr, thread, "stopping", True)
            for moment in self.rng.sample(moments * ROUNDS, len(moments) * ROUNDS):
                load.wait_for_progress(steps=10)
                self.assertEqual(watcher.wrong, [])
                self.cut_power(moment, self.rng.choice(self.servers))
                self.boot()
            load.wait_for_progress()
            for thread in compactions, watcher:
                thread.stop()
        count = load.check(*self.servers)
        print("%d samples are there, each once, after %d compactions" % (count, compactions.done))

    def test_ext4(self):
        self.create("ext4")
        self.survive(sorted(MOMENTS))

    def test_xfs(self):
        self.create("xfs")
        self.survive(sorted(MOMENTS))

    def test_a_cluster_loses_power_at_once(self):
        self.create("ext4", "xfs", self.rng.choice(["ext4", "xfs"]))
        self.survive(["any", "a checkpoint is being written"])


if __name__ == "__main__":
    guest.main()

"""Runs a cluster of Tidemark processes for a test, on loopback ports or with a network namespace for each process. With
namespaces, the test can interrupt the network between any two processes, in one direction or both. Uses only the
standard library."""
import contextlib
import ctypes
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback

from clocks import Clock
from tidemark import PROGRAM, Tidemark, free_port
from waiting import TIMEOUT_S

# A library for LD_PRELOAD that makes every fsync slow, built with the program.
SLOW_DISK = os.environ.get("SLOW_DISK", "build/release/tests/libslow_disk.so")
# For tests in which a split must cut through a little data. A split halves the load of a shard, so it would cut the
# processes' own metrics.
ONLY_LOAD_OF_TEST = "self_scrape: {interval: 0s}\n"
JOIN_TOKEN = "the-join-token-of-a-test"


def run(*command, check=True):
    done = subprocess.run(command, capture_output=True, text=True)
    if check and done.returncode != 0:
        raise RuntimeError("%s: %s" % (" ".join(command), done.stderr.strip()))
    return done


def namespaces_allowed():
    """Returns true if the test may create network namespaces."""
    name = "tm%d-try" % os.getpid()
    made = run("ip", "netns", "add", name, check=False).returncode == 0 if shutil.which("ip") else False
    if made:
        run("ip", "netns", "del", name, check=False)
    return made


def slow_links_allowed():
    """Returns true if the test may call Network.slow_down."""
    try:
        os.close(os.open("/dev/net/tun", os.O_RDWR))
    except OSError:
        return False
    return namespaces_allowed()


@contextlib.contextmanager
def own_loopback():
    """Moves this thread, and the processes that it starts, into a network namespace that has only a loopback interface.

    Browsers need this. When an address of the machine changes, Chromium fails all requests that are waiting for a
    connection (ERR_NETWORK_CHANGED), and each Network of another test adds an address. Without the permission for
    namespaces, no test does that."""
    clone_newnet = 0x40000000
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net", "rb") as before:

        def go_back():
            return libc.setns(before.fileno(), clone_newnet) == 0

        # In some containers, a thread may leave but not return, or may not change the interfaces of its new namespace.
        moved = shutil.which("ip") and go_back() and libc.unshare(clone_newnet) == 0
        try:
            if moved and run("ip", "link", "set", "lo", "up", check=False).returncode != 0:
                go_back()
            yield
        finally:
            if moved and not go_back():
                raise OSError(ctypes.get_errno(), "cannot return to the network of the machine")


def mounts_allowed():
    """Returns true if the test may mount file systems."""
    with tempfile.TemporaryDirectory() as place:
        if run("mount", "-t", "tmpfs", "tmpfs", place, check=False).returncode != 0:
            return False
        run("umount", place, check=False)
    return True


class Network:
    """A network bridge with a namespace for each process. Its ingesters are not on the loopback, so while it exists, all
    programs that the test starts have a join token."""

    def __init__(self):
        self.tag = "tm%d" % os.getpid()
        self.subnet = "10.%d.%d." % (77 + os.getpid() // 250 % 100, os.getpid() % 250)
        self.addresses = {}
        os.environ["TIDEMARK_JOIN_TOKEN"] = JOIN_TOKEN
        self.slow_link = None  # The process of slow_link.py, and the device behind it.
        # Without an address of its own, a bridge takes that of a port, and changes it when ports come and go.
        run("ip", "link", "add", self.tag, "address", "02:00:00:00:00:fe", "type", "bridge")
        run("ip", "addr", "add", self.subnet + "254/24", "dev", self.tag)
        run("ip", "link", "set", self.tag, "up")

    def add(self, name):
        """Creates a namespace. Returns its address and the command prefix that enters it."""
        namespace, number = self.namespace(name), len(self.addresses) + 1
        outer, inner = "%s%c%d" % (self.tag, "o", number), "%s%c%d" % (self.tag, "i", number)
        run("ip", "netns", "add", namespace)
        run("ip", "link", "add", outer, "type", "veth", "peer", "name", inner, "netns", namespace)
        run("ip", "link", "set", outer, "master", self.tag, "up")
        self.addresses[name] = self.subnet + str(number)
        run("ip", "-n", namespace, "addr", "add", self.addresses[name] + "/24", "dev", inner)
        run("ip", "-n", namespace, "link", "set", inner, "name", "eth0")
        run("ip", "-n", namespace, "link", "set", "eth0", "up")
        run("ip", "-n", namespace, "link", "set", "lo", "up")
        return self.addresses[name], ["ip", "netns", "exec", namespace]

    def namespace(self, name):
        return "%s-%s" % (self.tag, name)

    def cut(self, sender, receiver):
        """Stops all packets from sender to receiver by sending them to an unused address."""
        run(
            "ip",
            "-n",
            self.namespace(sender),
            "neigh",
            "replace",
            self.addresses[receiver],
            "lladdr",
            "02:00:00:00:00:99",
            "dev",
            "eth0",
            "nud",
            "permanent",
        )

    def block_connections(self, caller, server, ports="9085-9095"):
        """Stops the connections from caller to the RPC ports of server for good. Those in the other direction work."""
        rule = ("to", self.addresses[server], "ipproto", "tcp", "dport", ports, "blackhole")
        run("ip", "-n", self.namespace(caller), "rule", "add", *rule)

    def heal(self, sender, receiver):
        run("ip", "-n", self.namespace(sender), "neigh", "del", self.addresses[receiver], "dev", "eth0", check=False)

    def slow_down(self, name, delay_ms=0, loss_percent=0, mbit=0):
        """Puts a link with these properties in each direction between one process and all others."""
        assert self.slow_link is None
        outer = "%so%d" % (self.tag, list(self.addresses).index(name) + 1)
        near, far, bridge = (self.tag + suffix for suffix in "nfb")
        program = os.path.join(os.path.dirname(__file__), "slow_link.py")
        command = [sys.executable, program, near, far, str(delay_ms), str(loss_percent), str(mbit)]
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.slow_link = process, outer
        if not process.stdout.readline():
            raise RuntimeError("slow_link.py has failed")
        run("ip", "link", "add", bridge, "up", "type", "bridge")
        run("ip", "link", "set", near, "master", bridge, "up")
        run("ip", "link", "set", far, "master", self.tag, "up")
        run("ip", "link", "set", outer, "master", bridge)

    def remove_slow_link(self):
        if self.slow_link is None:
            return
        (process, outer), self.slow_link = self.slow_link, None
        run("ip", "link", "set", outer, "master", self.tag, check=False)
        process.communicate()
        run("ip", "link", "del", self.tag + "b", check=False)

    def close(self):
        os.environ.pop("TIDEMARK_JOIN_TOKEN", None)
        self.remove_slow_link()
        for number, name in enumerate(self.addresses, 1):
            # The kernel removes the links of a namespace only later, and the next network of this process needs their
            # names.
            run("ip", "link", "del", "%so%d" % (self.tag, number), check=False)
            run("ip", "netns", "del", self.namespace(name), check=False)
        run("ip", "link", "del", self.tag, check=False)


class Node(Tidemark):
    """A process of a cluster. Names have the form i1, d2 or q1."""

    def __init__(self, name, role, rpc, **options):
        super().__init__(**options)
        self.name, self.role, self.rpc = name, role, rpc

    def suspend(self):
        """Stops the process, and waits until all its threads have stopped. They go on answering for a moment after the
        signal was sent."""
        self.process.send_signal(signal.SIGSTOP)
        if self.process.returncode is None:
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)


class Cluster:
    """Usage: `with Cluster() as cluster:` starts three ingesters, two distributors and two queriers, and waits until
    they are ready."""

    def __init__(
        self,
        ingesters=3,
        distributors=2,
        queriers=2,
        all_roles=0,
        shards=None,
        replication=None,
        network=False,
        checkpoint_threshold=None,
        more="",
        tls=None,
        disk_mib=None,
        slow_disk=False,
        clocks=False,
    ):
        """A setting that is not given has its default. With `clocks`, each process has its own wall clock, node.clock,
        which the test can change. In `more`, GATEWAY stands for the address at which the processes reach servers of the
        test that listen everywhere."""
        self.dir = tempfile.mkdtemp(prefix="tidemark-cluster-")
        self.network = Network() if network else None
        self.tls, self.disk_mib, self.mounts = tls, disk_mib, []
        self.env = {"LD_PRELOAD": os.path.abspath(SLOW_DISK)} if slow_disk else {}
        self.clocks = clocks
        self.nodes, self.seeds = {}, []
        places = [("i%d" % (n + 1), "ingester") for n in range(ingesters)]
        places += [("a%d" % (n + 1), "all") for n in range(all_roles)]
        placed = [(name, role, *self.place(name)) for name, role in places]
        self.seeds = [rpc for _, _, _, rpc, _ in placed]
        storage = {"checkpoint_threshold": checkpoint_threshold, "min_free_disk_space": disk_mib and "16MiB"}
        storage = ", ".join("%s: %s" % item for item in storage.items() if item[1])
        lines = [
            network and "http: {admin: on}",  # The test's requests come from another host.
            shards and "shards: %d" % shards,
            storage and "storage: {%s}" % storage,
            "cluster:",
            "  seeds: SEEDS",
            replication and "  replication_factor: %d" % replication,
            tls and self.tls_lines(),
            more.replace("GATEWAY", self.network.subnet + "254" if network else "127.0.0.1"),
        ]
        self.config = "".join(line + "\n" for line in lines if line)
        for name, role, host, rpc, prefix in placed:
            self.make(name, role, host, rpc, prefix)
        for n in range(distributors):
            self.add("d%d" % (n + 1), "distributor")
        for n in range(queriers):
            self.add("q%d" % (n + 1), "querier")

    # ---- Making it ----

    def tls_lines(self):
        return "  tls: {%s, server_name: tidemark}\n" % ", ".join(
            "%s: %s" % (key + "_file" if key in ("ca", "cert", "key") else key, value)
            for key, value in self.tls.items()
        )

    def place(self, name):
        if self.network:
            host, prefix = self.network.add(name)
            return host, host + ":9095", prefix
        return "127.0.0.1", "127.0.0.1:%d" % free_port(), []

    def data_dir(self, name):
        path = os.path.join(self.dir, name)
        os.makedirs(path, exist_ok=True)
        if self.disk_mib and name[0] in "ia":
            run("mount", "-t", "tmpfs", "-o", "size=%dm" % self.disk_mib, "tmpfs", path)
            self.mounts.append(path)
        return path

    def make(self, name, role, host, rpc, prefix):
        config = self.config.replace("SEEDS", json.dumps(self.seeds))
        args = ["--target", role] + (["--rpc-listen", rpc] if role in ("ingester", "all") else [])
        self.nodes[name] = Node(
            name,
            role,
            rpc,
            data_dir=self.data_dir(name),
            config=config,
            args=args,
            host=host,
            port=9009 if prefix else None,
            prefix=prefix,
            env=self.env,
        )
        if self.clocks:
            self.nodes[name].clock = Clock()
            self.nodes[name].env.update(self.nodes[name].clock.env)
        return self.nodes[name]

    def add(self, name, role):
        """Adds a process without starting it."""
        return self.make(name, role, *self.place(name))

    def __enter__(self):
        try:
            return self.start()
        except BaseException:
            self.close()
            raise

    def __exit__(self, kind, *_):
        if kind is not None:
            self.show_logs()
        self.close()

    def start(self, timeout=TIMEOUT_S):
        for node in self.nodes.values():
            node.launch()
        return self.wait_ready(timeout)

    def start_fenced(self):
        """A fenced process is ready only until it has read the store, so nothing may wait for that."""
        for node in self.nodes.values():
            node.launch()
        for node in self.nodes.values():
            node.wait_for("/-/healthy")
        self.wait_status(lambda _: True)
        return self

    def wait_ready(self, timeout=TIMEOUT_S):
        for node in self.nodes.values():
            if node.alive():
                node.wait_for("/-/ready", timeout)
        return self

    def show_logs(self):
        if sys.exc_info()[0]:  # A report that is cut off then still has the reason.
            traceback.print_exc(file=sys.stdout)
        for node in self.nodes.values():
            print("---- %s (%s)\n%s" % (node.name, node.role, node.log_tail()))

    def close(self):
        for node in self.nodes.values():
            if node.alive():
                node.resume()
            node.close()
            if self.clocks:
                node.clock.close()
        for path in self.mounts:
            run("umount", "-l", path, check=False)
        if self.network:
            self.network.close()
        shutil.rmtree(self.dir, ignore_errors=True)

    # ---- Its parts ----

    def of_role(self, *roles):
        return [node for node in self.nodes.values() if node.role in roles + ("all",)]

    @property
    def ingesters(self):
        return self.of_role("ingester")

    @property
    def distributors(self):
        return self.of_role("distributor")

    @property
    def queriers(self):
        return self.of_role("querier")

    def number_of(self, node):
        """Returns the number of an ingester in the cluster map."""
        for known in self.status()["nodes"]:
            if known["address"] == node.rpc and known["state"] != "removed":
                return known["id"]
        raise KeyError(node.name)

    def by_number(self, number):
        for known in self.status()["nodes"]:
            if known["id"] == number:
                return next(node for node in self.ingesters if node.rpc == known["address"])
        raise KeyError(number)

    # ---- Asking and ordering ----

    def cli(self, *words, check=True, timeout=2 * TIMEOUT_S, through=None):
        """Runs `tidemark cluster …` through these ingesters, or all that run. Returns (exit code, output)."""
        addresses = ",".join(node.rpc for node in through or self.ingesters if node.alive())
        command = [PROGRAM, "cluster", *words, "--address", addresses]
        if self.tls:
            command += [
                "--tls-ca",
                self.tls["ca"],
                "--tls-cert",
                self.tls["cert"],
                "--tls-key",
                self.tls["key"],
                "--tls-server-name",
                "tidemark",
            ]
        done = subprocess.run(command, capture_output=True, text=True, timeout=timeout)
        if check and done.returncode != 0:
            raise RuntimeError("%s: exit %d: %s%s" % (" ".join(words), done.returncode, done.stdout, done.stderr))
        return done.returncode, done.stdout + done.stderr

    def wait_status(self, condition, timeout=TIMEOUT_S):
        """Waits until condition(status) is true for a status from the control leader, and returns that status. During
        an election there is no status, or one from a node that may have an old map and no reports."""
        deadline, last = time.monotonic() + timeout, "no process is running"
        while time.monotonic() < deadline:
            for node in [node for node in self.nodes.values() if node.alive()]:
                try:
                    last = reply = node.request("GET", "/api/v1/status/cluster", timeout=10)
                except OSError as err:
                    last = err
                    continue
                if reply.status != 200:
                    continue
                last = status = reply.json()["data"]
                if status["controlLeader"]:
                    if condition(status):
                        return status
                    break
            time.sleep(0.2)
        raise RuntimeError("the cluster is not in the expected state after %d s: %r" % (timeout, last))

    def status(self):
        """Returns the status from the control leader. What comes from the report of a node may be absent or 0, as
        `writes`, `leader` and `series`."""
        return self.wait_status(lambda status: True)

    def alarms(self):
        """Returns {alarm: count}. Waits for reports of all running ingesters, because a silent one raises no alarms."""

        def have_reported(status):
            running = {node.rpc for node in self.ingesters if node.alive()}
            return running <= {known["address"] for known in status["nodes"] if known["alive"]}

        return {alarm["alarm"]: alarm["count"] for alarm in self.wait_status(have_reported)["alarms"]}

    def leaders(self):
        """Returns {shard: number of the leading node, or 0}."""
        return {shard["shard"]: shard["leader"] for shard in self.status()["shards"]}

    def wait_settled(self, timeout=TIMEOUT_S):
        """Waits until all replicas are running and up to date, every shard has a leader, and no replica is being
        moved."""
        return self.wait_status(lambda status: status["stable"], timeout)

    def await_leaders(self, numbers):
        """Waits until the nodes with these numbers lead all shards, and no transfer is to come."""
        wanted = set(map(int, numbers))
        self.wait_status(lambda status: all(s["preferred"] == s["leader"] in wanted for s in status["shards"]))

    def compare_digests(self):
        """Raises unless all replicas of every shard are equal, bit for bit. Returns the number of compared shards."""
        code, text = self.cli("digest", "--json", "--timeout", "180s", check=False, timeout=600)
        shards = [json.loads(line) for line in text.splitlines() if line.startswith("{")]
        bad = [shard for shard in shards if not shard["same"]]
        if code != 0 or bad or not shards:
            raise RuntimeError("replicas differ, or do not answer: exit %d: %s" % (code, bad or text))
        return sum(len(shard["replicas"]) for shard in shards)

    # ---- Cutting the network ----

    def isolate(self, node, outgoing=True, incoming=True):
        """Interrupts the network between a node and all other processes."""
        for other in self.nodes.values():
            if other is not node:
                if outgoing:
                    self.network.cut(node.name, other.name)
                if incoming:
                    self.network.cut(other.name, node.name)

    def heal(self):
        for a in self.nodes.values():
            for b in self.nodes.values():
                if a is not b:
                    self.network.heal(a.name, b.name)

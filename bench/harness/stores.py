"""One class for each store that can be measured."""
import collections
import dataclasses
import json
import pathlib
import re
import shutil
import subprocess
import sys
import time

import cluster
import programs
import tidemark
from harness import PROGRAM, ROOT, Failed
from harness.client import Client
from harness.probe import Probe
from waiting import wait_until

# For figures that Tidemark's own metrics would distort.
NO_SELF_SCRAPE = {"self_scrape.interval": "0s"}

# A store as --store names it: the whole text, the class, and the arguments for it.
Spec = collections.namedtuple("Spec", "name kind options")


@dataclasses.dataclass
class Setup:
    """What a scenario needs of its stores. Each store takes the fields that apply to it."""

    settings: dict = dataclasses.field(default_factory=dict)  # Configuration keys of Tidemark.
    prefix: tuple = ()  # Words before Tidemark's command.
    env: dict = dataclasses.field(default_factory=dict)  # Further environment variables of Tidemark.
    rule_files: tuple = ()
    make_cluster: object = cluster.Cluster  # Takes the numbers of processes.
    scrape_configs: tuple = ()  # As in prometheus.yml.
    sparse: bool = False  # Series have at most a sample a day.
    all_protocols: bool = False  # Remote write 2.0 and OTLP are accepted, too.


class Process(tidemark.Tidemark):
    """Any program. In its words, {address} and {data} stand for its address and its data directory."""

    def __init__(self, words, data_dir=None):
        super().__init__(data_dir)
        self.words = words

    def command(self):
        return [str(word).format(address=f"{self.host}:{self.port}", data=self.data_dir) for word in self.words]


class Store:
    """A system under test. `nodes` are its processes, `writer` and `reader` clients for writes and for queries.

    A subclass has make_nodes(setup, options), whose first process takes writes and whose last takes queries. It also
    has stored_bytes(), the size of the compacted data without a WAL."""

    ready_path = "/-/ready"
    exact = True  # Its PromQL has Prometheus' definitions, and it keeps every bit of a value.
    visible_after_s = 0  # Queries may miss a write for so long.
    keeps_data = True  # A later run can open its folder.

    def __init__(self, name, folder, setup, program=None, **options):
        self.name, self.folder, self.data_dir = name, pathlib.Path(folder), folder + "/data"
        wanted = program or self.default_program()
        self.program = shutil.which(wanted)
        if not self.program:
            raise Failed(f"there is no program {wanted}; build or install it, or use --store KIND:program=FILE")
        self.nodes = self.make_nodes(setup, options)
        self.writer, self.reader = Client(self.nodes[0].port), Client(self.nodes[-1].port)
        self.write_url, self.query_url = (f"http://127.0.0.1:{client.port}" for client in (self.writer, self.reader))

    def __str__(self):
        return self.name

    def compact(self) -> None:
        """Brings all data into its final form."""
        raise NotImplementedError

    def version(self):
        """Returns the first version number that the program prints, or the date of its build. A program that was built
        from a Go module prints neither, but has the version of the module in its file."""
        done = subprocess.run([self.program, "--version"], capture_output=True, check=False)
        if found := re.search(rb"(?<!go)\d+\.\d+\.\d+|20\d{6}(?!.*v\d)", done.stdout + done.stderr):
            return found[0].decode()
        found = re.search(rb"\nmod\t\S+\tv(\S+)", pathlib.Path(self.program).read_bytes())
        # Prometheus 3.16.0 is the module 0.316.0.
        return re.sub(r"^0\.3(\d\d)", r"3.\1", found[1].decode()) if found else "(unknown version)"

    @property
    def running(self):
        return [node for node in self.nodes if node.alive()]

    @property
    def probe(self):
        return Probe(self.running)

    @property
    def storage_probe(self):
        """The probe whose reads are those of stored data."""
        return self.probe

    def scrape_flags(self, flag, setup):
        """Returns the arguments that make the store scrape, if the setup has jobs."""
        if not setup.scrape_configs:
            return []
        (config := self.folder / "scrape.yml").write_text(json.dumps({"scrape_configs": setup.scrape_configs}))
        return [f"{flag}={config}"]

    def roles(self):
        """Returns {role: processes}, if the store has several processes."""
        return {}

    def start(self):
        self.writer.close()
        self.reader.close()
        for node in self.nodes:
            node.launch()
        for node in self.nodes:
            node.wait_for(self.ready_path)

    def stop(self):
        for node in self.running:
            node.stop()

    def kill(self):
        for node in self.running:
            node.kill()

    def close(self):
        for node in self.nodes:
            node.close()

    def metrics(self, nodes=None):
        """Returns the sums of the metrics of these processes, or of all. A metric that none has is 0."""
        sums = collections.Counter()
        for node in nodes or self.running:
            sums.update(node.metrics())
        return sums

    def disk_bytes(self):
        return self.probe.disk_bytes(*(node.data_dir for node in self.nodes), allocated=True)


class Tidemark(Store):
    """One process. Options are configuration keys."""

    logs_path, traces_path, jaeger_path = "/loki/api/v1/push", "/v1/traces", "/jaeger/api/"

    def default_program(self):
        return PROGRAM

    def make_nodes(self, setup, options):
        return [self.configure(tidemark.Tidemark(self.data_dir), setup, options)]

    def configure(self, node, setup, options):
        rules = {"ruler.rule_files": json.dumps(setup.rule_files)} if setup.rule_files else {}
        for key, value in {**rules, **setup.settings, **options}.items():
            node.args += ["--set", f"{key}={value}"]
        node.args += self.scrape_flags("--prometheus.config", setup)
        node.program = self.program
        node.prefix += setup.prefix
        node.env.update(setup.env)
        return node

    def wait_steady(self, seconds):
        """Waits until no shard was split or moved for so long. One process does neither."""

    def flush(self):
        """Moves all samples into blocks without merging these, as a backup does."""
        self.reader.post("/api/v1/admin/backup")

    def compact(self):
        self.reader.post("/api/v1/admin/compact?wait=true")

    def remove_replaced_blocks(self):
        """Compacts, and waits until the disks have only the blocks of the catalog."""

        def removed():
            self.compact()
            self.reader.post("/api/v1/admin/blocks/purge")
            names = {
                path.name for node in self.nodes for path in pathlib.Path(node.data_dir).glob("blocks/*/*/*.block")
            }
            return len(names) <= self.reader.data("/api/v1/admin/blocks")["blocks"]

        wait_until(removed, "replaced blocks stay on the disks")

    def stored_bytes(self):
        """Counts one copy of the default tenant's blocks. Tidemark's own metrics are in another tenant."""
        return self.reader.data("/api/v1/status/blocks")["bytes"]

    def block_disk_bytes(self, nodes=None):
        """Returns the size of all copies of all blocks, and of the temporary files of merges."""
        folders = (f"{node.data_dir}/{name}" for node in nodes or self.nodes for name in ("blocks", "merge"))
        return self.probe.disk_bytes(*folders)


def s3_bucket(folder, latency_ms, slow_ms=None):
    """Returns the process of a bucket, which is not started yet, and a section of the configuration for it."""
    arguments = ["{address}", folder / "bucket", latency_ms, slow_ms or latency_ms]
    bucket = Process([sys.executable, ROOT / "bench/harness/s3_bucket.py", *arguments])
    s3 = {"endpoint": f"http://127.0.0.1:{bucket.port}", "path_style": True}
    return bucket, {"store": "s3://blocks", "s3": {**s3, "access_key_id": "a", "secret_access_key": "b"}}


class TidemarkWithS3(Tidemark):
    """One process whose bucket responds after `latency_ms`."""

    def make_nodes(self, setup, options):
        self.bucket, blocks = s3_bucket(self.folder, options.pop("latency_ms", 20))
        return [self.configure(tidemark.Tidemark(self.data_dir, json.dumps({"blocks": blocks})), setup, options)]

    @property
    def storage_probe(self):
        return Probe([self.bucket])  # It reads once for each request.

    def start(self):
        if not self.bucket.alive():
            self.bucket.launch().wait_for("/blocks?list-type=2")
        super().start()

    def close(self):
        super().close()
        self.bucket.close()


class TidemarkCluster(Tidemark):
    """A distributor, `ingesters` with blocks on their own disks, and a querier; or `nodes` that have all roles. If
    there are rules, the querier is also a ruler."""

    keeps_data = False  # Its nodes have other addresses in each run.

    def make_nodes(self, setup, options):
        nodes, ingesters = int(options.pop("nodes", 0)), int(options.pop("ingesters", 3))
        counts = (0, 0, 0, nodes) if nodes else (ingesters, 1, 1)
        self.cluster = setup.make_cluster(*counts)
        self.setup, self.options = setup, options
        if setup.rule_files and not nodes:
            arguments = self.cluster.queriers[0].args
            arguments[arguments.index("--target") + 1] = "querier,ruler"
        ordered = sorted(self.cluster.nodes.values(), key=lambda node: node.role != "distributor")
        return [self.configure(node, setup, options) for node in ordered]

    def add_ingester(self):
        node = self.cluster.add(f"i{len(self.cluster.ingesters) + 1}", "ingester")
        self.nodes.append(self.configure(node, self.setup, self.options))
        node.start()

    def roles(self):
        return {node.role: self.cluster.of_role(node.role) for node in self.nodes}

    def start(self):
        super().start()
        self.cluster.wait_settled(600)

    def stop(self):
        self.kill()  # Ingesters that stop in order would hand their shards to each other.

    def close(self):
        self.cluster.close()

    def wait_steady(self, seconds):
        def places():
            shards = self.cluster.wait_settled()["shards"]
            return [[replica["number"] for replica in shard["replicas"]] for shard in shards]

        before = None
        while (now := places()) != before:
            before = now
            time.sleep(seconds)


class Peer(Store):
    """Another maker's program, with the arguments that flags(setup) returns. Options are further flags."""

    def make_nodes(self, setup, options):
        more = (f"--{key}={value}" for key, value in options.items())
        return [Process([self.program, *self.flags(setup), *more], self.data_dir)]


class Prometheus(Peer):
    # Debian's version does not know these.
    protocol_flags = (
        "--web.remote-write-receiver.accepted-protobuf-messages=prometheus.WriteRequest",
        "--web.remote-write-receiver.accepted-protobuf-messages=io.prometheus.write.v2.Request",
        "--web.enable-otlp-receiver",
    )

    def default_program(self):
        return programs.go_program("prometheus")

    def flags(self, setup):
        config = self.folder / "prometheus.yml"
        config.write_text(json.dumps({"rule_files": setup.rule_files, "scrape_configs": setup.scrape_configs}))
        return [
            f"--config.file={config}",
            "--storage.tsdb.path={data}",
            "--storage.tsdb.retention.time=100y",
            "--web.listen-address={address}",
            "--web.enable-remote-write-receiver",
            *(self.protocol_flags if setup.all_protocols else []),
            "--web.enable-admin-api",
            "--query.max-samples=2000000000",
            "--query.timeout=10m",
            "--log.level=warn",
        ]

    def compact(self):
        """Takes a snapshot, which has all samples in blocks and no log."""
        self.snapshot = json.loads(self.reader.post("/api/v1/admin/tsdb/snapshot").body)["data"]["name"]

    def stored_bytes(self):
        return self.probe.disk_bytes(f"{self.data_dir}/snapshots/{self.snapshot}")


class Victoria(Peer):
    ready_path, visible_after_s = "/health", 2

    def flags(self, setup):
        return [
            "-storageDataPath={data}",
            "-httpListenAddr={address}",
            "-search.maxQueryDuration=10m",
            "-http.connTimeout=1h",
            "-loggerLevel=WARN",
        ]

    def compact(self):
        self.reader.post("/internal/force_flush")

    def stored_bytes(self):
        self.stop()  # Small parts stay in memory until then.
        size = self.probe.disk_bytes(self.data_dir)
        self.start()
        return size


class VictoriaMetrics(Victoria):
    exact, visible_after_s = False, 15

    def default_program(self):
        return programs.go_program("victoriametrics")

    def flags(self, setup):
        return super().flags(setup) + [
            "-retentionPeriod=100y",
            "-search.latencyOffset=0",  # It would hide the newest samples.
            *self.scrape_flags("-promscrape.config", setup),
            "-search.disableCache",
            "-search.maxUniqueTimeseries=100000000",
            "-search.maxSeries=100000000",
            "-search.maxSamplesPerQuery=100000000000",
            # Each sparse sample would add entries to the index of its day, and loading would take more than an hour.
            *(["-disablePerDayIndex"] if setup.sparse else []),
        ]

    def compact(self):
        super().compact()
        # One forced merge joins only 15 parts at a time, and so may leave several.
        for _ in range(2):
            self.reader.post("/internal/force_merge")
            before = None
            while (now := self.stored_bytes()) != before:
                before = now
                time.sleep(5)

    def stored_bytes(self):
        return self.probe.disk_bytes(self.data_dir + "/data", self.data_dir + "/indexdb")


class VictoriaLogs(Victoria):
    # Keeps lines whole, as Tidemark does. By default it would split those in JSON into fields.
    logs_path = "/insert/loki/api/v1/push?disable_message_parsing=1"

    def default_program(self):
        return programs.go_program("victorialogs")


class VictoriaTraces(Victoria):
    traces_path, jaeger_path = "/insert/opentelemetry/v1/traces", "/select/jaeger/api/"

    def default_program(self):
        return "victoria-traces"


KINDS = {
    "tidemark": Tidemark,
    "cluster": TidemarkCluster,
    "s3": TidemarkWithS3,
    "prometheus": Prometheus,
    "victoriametrics": VictoriaMetrics,
    "victorialogs": VictoriaLogs,
    "victoriatraces": VictoriaTraces,
}
METRICS_STORES = (Tidemark, Prometheus, VictoriaMetrics)


def parse_store(text):
    kind, *options = text.split(":")
    if kind not in KINDS or not all("=" in option for option in options):
        raise Failed(f"{text} is not KIND[:KEY=VALUE...] with one of the kinds {', '.join(KINDS)}")
    return Spec(text, KINDS[kind], dict(option.split("=", 1) for option in options))

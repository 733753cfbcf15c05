"""Runs a Tidemark process for a test, and sends writes and queries to it. Uses only the standard library."""
import contextlib
import glob
import http.client
import json
import os
import random
import shutil
import signal
import socket
import struct
import subprocess
import tempfile
import time
import urllib.parse

from seed import next_identity_seed, set_time_of_day
from waiting import TIMEOUT_S, answered

set_time_of_day()

PROGRAM = os.environ.get("TIDEMARK", "build/release/bin/tidemark")
# Whether the program has sanitizers; see sanitized.sh.
SANITIZED = "SANITIZER_REPORTS" in os.environ
# A process that needs longer to stop, such as the last one of a cluster, is killed without a check for leaks.
LEAK_CHECK_S = 5
# The tenant in which each process stores its own metrics. Totals of a process include them, so tests count by tenant.
OWN_TENANT = "_tidemark"
# For tests that count all reads of a process. The built-in alerts read its own metrics at any moment.
NO_BUILTIN_ALERTS = "self_scrape: {evaluation_interval: 0s}\n"
STALE_BITS = 0x7FF0000000000002

V1 = "application/x-protobuf"
V2 = "application/x-protobuf;proto=io.prometheus.write.v2.Request"


# ---- Protocol buffers and Snappy, as far as remote_write needs them ----


def varint(n):
    n &= 0xFFFFFFFFFFFFFFFF
    out = bytearray()
    while n >= 0x80:
        out.append(n & 0x7F | 0x80)
        n >>= 7
    out.append(n)
    return bytes(out)


def field_bytes(number, data):
    if isinstance(data, str):
        data = data.encode()
    return varint(number << 3 | 2) + varint(len(data)) + data


def field_varint(number, n):
    return varint(number << 3) + varint(n)


def field_double(number, value):
    """`value` is a float, or an int with the 64 bits."""
    bits = value if isinstance(value, int) else struct.unpack("<Q", struct.pack("<d", value))[0]
    return varint(number << 3 | 1) + struct.pack("<Q", bits)


CRC = []
for byte in range(256):
    for _ in range(8):
        byte = byte >> 1 ^ (0x82F63B78 if byte & 1 else 0)
    CRC.append(byte)


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ CRC[(crc ^ byte) & 0xFF]
    return crc ^ 0xFFFFFFFF


def snappy(data):
    """Returns a valid Snappy block that has only literals."""
    out = bytearray(varint(len(data)))
    for at in range(0, len(data), 65536):
        piece = data[at : at + 65536]
        out += bytes([61 << 2]) + struct.pack("<H", len(piece) - 1) + piece
    return bytes(out)


def pairs_of(labels):
    """Sorts a dict. A list of pairs keeps its order, because some tests need unsorted labels."""
    return sorted(labels.items()) if isinstance(labels, dict) else labels


def v1_labels(labels):
    return b"".join(field_bytes(1, field_bytes(1, name) + field_bytes(2, value)) for name, value in labels)


def field_signed(number, n):
    return varint(number << 3) + varint(n << 1 ^ n >> 63)


def histogram(ms, count, total, schema=0, zero=(0, 0), positive=(), negative=(), custom=(), reset=0, integers=True):
    """Encodes a Histogram. `zero` is (count, threshold). `positive` and `negative` are runs of buckets as (first index,
    counts)."""
    number = field_varint if integers else field_double
    out = number(1 if integers else 2, count if integers else float(count)) + field_double(3, total)
    out += field_signed(4, schema) + field_double(5, float(zero[1]))
    out += number(6, zero[0]) if integers else field_double(7, float(zero[0]))
    for runs, field in ((negative, 8), (positive, 11)):
        before, end, packed = 0, 0, b""
        for first, counts in runs:
            out += field_bytes(field, field_signed(1, first - end) + field_varint(2, len(counts)))
            end = first + len(counts)
            for n in counts:
                delta = int(n) - before
                packed += varint(delta << 1 ^ delta >> 63) if integers else struct.pack("<d", n)
                before = int(n)
        if packed:
            out += field_bytes(field + (1 if integers else 2), packed)
    out += field_varint(14, reset) + field_varint(15, ms)
    return out + (field_bytes(16, struct.pack("<%dd" % len(custom), *custom)) if custom else b"")


def v1_series(labels, samples, exemplars=(), histograms=()):
    """Encodes a series of version 1.0. `labels`: see pairs_of(). `samples`: (ms, value). `exemplars`: (labels, value,
    ms). `histograms`: encoded records."""
    out = v1_labels(pairs_of(labels))
    for ms, value in samples:
        out += field_bytes(2, field_double(1, value) + field_varint(2, ms))
    for exemplar_labels, value, ms in exemplars:
        out += field_bytes(3, v1_labels(pairs_of(exemplar_labels)) + field_double(2, value) + field_varint(3, ms))
    for record in histograms:
        out += field_bytes(4, record)
    return field_bytes(1, out)


def v1_metadata(metric, kind, help_text, unit=""):
    return field_bytes(
        3, field_varint(1, kind) + field_bytes(2, metric) + field_bytes(4, help_text) + field_bytes(5, unit)
    )


def v2_request(series):
    """Encodes a request of version 2.0. `series` is a list of (labels, samples, exemplars, (type, help, unit) or None),
    optionally with histogram records. `labels`: see pairs_of(). `samples`: (ms, value), or (ms, value, start ms)."""
    symbols = {"": 0}

    def ref(text):
        return symbols.setdefault(text, len(symbols))

    def refs(labels):
        return b"".join(varint(ref(text)) for pair in pairs_of(labels) for text in pair)

    body = b""
    for labels, samples, exemplars, metadata, *histograms in series:
        out = field_bytes(1, refs(labels))
        for record in histograms:
            out += field_bytes(3, record)
        for ms, value, *start in samples:
            out += field_bytes(
                2, field_double(1, value) + field_varint(2, ms) + b"".join(field_varint(3, n) for n in start)
            )
        for exemplar_labels, value, ms in exemplars:
            out += field_bytes(4, field_bytes(1, refs(exemplar_labels)) + field_double(2, value) + field_varint(3, ms))
        if metadata:
            kind, help_text, unit = metadata
            out += field_bytes(5, field_varint(1, kind) + field_varint(3, ref(help_text)) + field_varint(4, ref(unit)))
        body += field_bytes(5, out)
    return b"".join(field_bytes(4, text) for text in symbols) + body


# ---- The process ----

ports_reserved = []


def free_port():
    """Returns a free port and reserves it until this test ends. No other test on this machine takes it, not even while
    its process is down: the reservation is a local socket with the name of the port. All ports are below the range for
    outgoing connections."""
    while True:
        port, reservation = random.SystemRandom().randrange(16000, 32000), socket.socket(socket.AF_UNIX)
        try:
            reservation.bind("\0tidemark-test-port-%d" % port)
            with socket.socket() as s:
                s.bind(("127.0.0.1", port))
        except OSError:
            reservation.close()
            continue
        ports_reserved.append(reservation)
        return port


def no_room_for_chunks():
    """Returns a key of `storage` with which the disk has room for writes, but not for the head chunk file, which leaves
    twice as much free."""
    return "min_free_disk_space: %dMiB" % (shutil.disk_usage(tempfile.gettempdir()).free * 2 // 3 >> 20)


def block_paths(store):
    """Returns the sorted paths of the blocks in a directory or a backup, except those of OWN_TENANT."""
    return sorted(path for path in glob.glob(store + "/*/*/*.block") if path.split("/")[-3] != OWN_TENANT)


class Unavailable(RuntimeError, AssertionError):
    """A query got 503. eventually() repeats it, and elsewhere it fails the test."""


class Reply:
    def __init__(self, status, headers, body):
        self.status, self.headers, self.body = status, headers, body

    def json(self):
        return json.loads(self.body)

    def __repr__(self):
        return "<%d %r>" % (self.status, self.body[:300])


class Client:
    """Sends requests to an address."""

    def __init__(self, host, port):
        self.host, self.port = host, port

    def connect(self, timeout):
        return http.client.HTTPConnection(self.host, self.port, timeout=timeout)

    def request(self, method, path, body=None, headers=None, timeout=180):
        connection = self.connect(timeout)
        try:
            connection.request(method, path, body=body, headers=headers or {})
            reply = connection.getresponse()
            return Reply(reply.status, reply.headers, reply.read())
        finally:
            connection.close()

    def get(self, path, tenant=None, **params):
        pairs = [
            (k.replace("match", "match[]"), v)
            for k, vs in params.items()
            for v in (vs if isinstance(vs, list) else [vs])
        ]
        query = "?" + urllib.parse.urlencode(pairs) if pairs else ""
        return self.request("GET", path + query, headers={"X-Scope-OrgID": tenant} if tenant else None)

    def write(self, body, content_type=V1, encoding="snappy", tenant=None, compress=True, path="/api/v1/write"):
        headers = {"Content-Type": content_type, "Content-Encoding": encoding}
        if tenant:
            headers["X-Scope-OrgID"] = tenant
        headers = {k: v for k, v in headers.items() if v is not None}
        return self.request("POST", path, body=snappy(body) if compress else body, headers=headers)

    def query(self, query, at, tenant=None, **params):
        """Returns the result of an instant query. Raises on an error."""
        reply = self.get("/api/v1/query", tenant=tenant, query=query, time=at, **params)
        if reply.status != 200:
            raise (Unavailable if reply.status == 503 else RuntimeError)("%s: %r" % (query, reply))
        return reply.json()["data"]["result"]

    def await_idle(self):
        """Waits until the background work that is due has ended, in this process or in its whole cluster. The failure
        names what has not. docs/reference/api.md says which work that is."""
        reply = self.request("POST", "/api/v1/admin/await_idle?timeout=%d" % TIMEOUT_S, timeout=TIMEOUT_S + 60)
        assert reply.status == 204, reply.body.decode()

    def head_stats(self, tenant=None):
        """Returns the statistics of a tenant's heads and blocks together."""
        return answered(lambda: self.get("/api/v1/status/tsdb", tenant=tenant)).json()["data"]["headStats"]

    def block_stats(self, tenant=None):
        return self.get("/api/v1/status/blocks", tenant=tenant).json()["data"]

    def head_samples(self, tenant=None):
        """Returns the number of a tenant's samples that are not in blocks."""
        while True:
            blocks, total = self.block_stats(tenant), self.head_stats(tenant)
            if self.block_stats(tenant) == blocks:
                return total["numSamples"] - blocks["samples"]


class Tidemark(Client):
    """A process with its data directory. After kill(), start() continues with the same data."""

    def __init__(
        self, data_dir=None, config=None, args=(), host="127.0.0.1", port=None, prefix=(), env=None, log_file=None
    ):
        """`prefix` has words before the command, for example to enter a network namespace. `env` has additional
        environment variables. `log_file` is a file descriptor for the log, instead of the file of whole_log()."""
        self.own_dir = None
        if data_dir is None:
            self.own_dir = data_dir = tempfile.mkdtemp(prefix="tidemark-test-")
        self.data_dir = data_dir
        super().__init__(host, port or free_port())
        self.args, self.prefix = list(args), list(prefix)
        self.env = dict(os.environ, **(env or {}))
        self.process = None
        self.program = PROGRAM
        # Not on the disk of the data, because a test may fill it.
        self.side = tempfile.mkdtemp(prefix="tidemark-test-side-")
        self.log_path = self.side + "/log"
        self.log_file = log_file
        self.config_path = None
        if config is not None:
            self.config_path = self.side + "/config.yaml"
            with open(self.config_path, "w") as f:
                f.write(config)

    def __enter__(self):
        return self.start()

    def __exit__(self, *_):
        self.close()

    def command(self):
        config = ["--config.file", self.config_path] if self.config_path else []
        return [
            *self.prefix,
            self.program,
            "run",
            "--data-dir",
            self.data_dir,
            "--web.listen-address",
            "%s:%d" % (self.host, self.port),
            *config,
            *self.args,
        ]

    def launch(self):
        env = dict(self.env, TIDEMARK_TEST_IDENTITY_SEED=next_identity_seed())
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(self.command(), stdout=log, stderr=self.log_file or log, env=env)
        return self

    def start(self, timeout=TIMEOUT_S):
        return self.launch().wait_for("/-/healthy", timeout)

    def wait_for(self, path, timeout=TIMEOUT_S):
        """Waits until a path returns 200. For /-/ready in a cluster, also until it knows a leader of every shard."""
        deadline = time.monotonic() + timeout
        answer = "nothing"
        while time.monotonic() < deadline:
            if self.process.poll() is not None:
                raise RuntimeError("tidemark ended with %s:\n%s" % (self.process.returncode, self.log_tail()))
            try:
                reply = self.request("GET", path, timeout=5)
                if reply.status == 200 and not reply.body.startswith(b"Tidemark is ready, but"):
                    return self
                answer = repr(reply)
            except OSError:
                pass
            time.sleep(0.02)
        raise RuntimeError("tidemark answers %s to %s:\n%s" % (answer, path, self.log_tail()))

    def whole_log(self):
        with open(self.log_path, errors="replace") as f:
            return f.read()

    def log_tail(self):
        """Returns the end of the log, only for the message of a failure: which lines it has depends on timing."""
        return self.whole_log()[-4000:]

    def wait_for_log(self, text, timeout=TIMEOUT_S):
        """Waits for a log line with this text, and returns it. Lines are written a moment after the event."""
        deadline = time.monotonic() + timeout
        while True:
            with open(self.log_path, errors="replace") as f:
                for line in f:
                    if text in line:
                        return line
            if time.monotonic() >= deadline:
                raise AssertionError("the log lacks %r:\n%s" % (text, self.log_tail()))
            time.sleep(0.05)

    def kill(self):
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def cpu_seconds(self):
        """Returns the CPU time that the process has used. Unlike the time of an answer, it does not depend on what else
        the machine does."""
        with open("/proc/%d/stat" % self.process.pid) as f:
            user, system = f.read().rpartition(")")[2].split()[11:13]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

    def alive(self):
        return self.process is not None and self.process.poll() is None

    def stop(self, timeout=TIMEOUT_S):
        """Sends SIGTERM and returns the exit code."""
        self.process.send_signal(signal.SIGTERM)
        return self.process.wait(timeout)

    def close(self):
        if SANITIZED and self.alive():  # Leaks are found only at a regular exit.
            with contextlib.suppress(subprocess.TimeoutExpired):
                self.stop(LEAK_CHECK_S)
        if self.alive():
            self.kill()
        for folder in (self.side, self.own_dir):
            if folder:
                shutil.rmtree(folder, ignore_errors=True)

    def block_files(self):
        """Returns the paths of the test's blocks in the catalog, after a compaction. Waits for the removal of those
        that it has replaced, without the delay for deleted data."""
        self.request("POST", "/api/v1/admin/blocks/purge")
        self.await_idle()
        return block_paths(self.data_dir + "/blocks")

    def metrics(self):
        out = {}
        for line in self.get("/metrics").body.decode().splitlines():
            if line and not line.startswith("#"):
                name, value = line.rsplit(" ", 1)
                out[name] = float(value)
        return out

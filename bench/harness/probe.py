"""Reads what processes use: CPU time, memory and disk. No other file reads /proc."""
import concurrent.futures
import contextlib
import os
import resource
import subprocess
import threading
import time
import types

from harness import Failed

# A store that is still busy after this time is measured as it is.
QUIET_MAX_S = 300


class Probe:
    """Each figure is the sum for some running processes."""

    def __init__(self, nodes):
        self.pids = [node.process.pid for node in nodes]

    def field(self, file, *keys):
        total = 0
        for pid in self.pids:
            with open(f"/proc/{pid}/{file}") as lines:
                total += sum(int(line.split()[1]) for line in lines if line.partition(":")[0] in keys)
        return total

    def cpu_s(self):
        # The clock that clock_getcpuclockid() returns. It counts nanoseconds, where /proc has steps of 10 ms.
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in self.pids)

    def rss_bytes(self):
        return self.field("status", "VmRSS") * 1024

    def peak_rss_bytes(self):
        """Returns the peak since the start, or since the last measure() began."""
        return self.field("status", "VmHWM") * 1024

    def anonymous_bytes(self):
        """Returns the memory that the kernel cannot drop. The rest of the resident size is mapped files."""
        return self.field("status", "RssAnon", "RssShmem") * 1024

    def written_bytes(self):
        """Returns what was written to files, in whole pages. Sockets do not count."""
        return self.field("io", "write_bytes")

    def counters(self):
        reads = {"read_bytes": self.field("io", "rchar"), "reads": self.field("io", "syscr")}
        return {**reads, "cpu_s": self.cpu_s(), "wall_s": time.perf_counter()}

    @contextlib.contextmanager
    def measure(self):
        """Yields the cost of the `with` block, which is filled in at its end: wall_s, cpu_s, reads (system calls),
        read_bytes, and memory_bytes, the largest growth of the resident size."""
        for pid in self.pids:
            with open(f"/proc/{pid}/clear_refs", "w") as file:
                file.write("5")  # Resets the peak.
        cost, rss, before = types.SimpleNamespace(), self.rss_bytes(), self.counters()
        yield cost
        vars(cost).update({name: value - before[name] for name, value in self.counters().items()})
        cost.memory_bytes = max(0, self.peak_rss_bytes() - rss)

    def cores(self, seconds):
        """Waits, and returns how many cores were used meanwhile."""
        before, begun = self.cpu_s(), time.monotonic()
        time.sleep(seconds)
        return (self.cpu_s() - before) / (time.monotonic() - begun)

    def wait_until_quiet(self, seconds, cores=0.1):
        deadline = time.monotonic() + QUIET_MAX_S
        while self.cores(seconds) > cores and time.monotonic() < deadline:
            pass

    def disk_bytes(self, *folders, allocated=False):
        """Returns the size of the files in folders, with deleted ones that are still open. Hard links count once, and
        holes do not. With `allocated`, whole blocks of the file system count."""
        tops = tuple(os.path.realpath(folder) + "/" for folder in folders)
        paths = [os.path.join(folder, name) for top in tops for folder, _, names in os.walk(top) for name in names]
        paths += [entry.path for pid in self.pids for entry in os.scandir(f"/proc/{pid}/fd")]
        sizes = {}
        for path in paths:
            with contextlib.suppress(FileNotFoundError):
                if path.startswith(tops) or os.readlink(path).startswith(tops):
                    status = os.stat(path)
                    used = status.st_blocks * 512
                    sizes[status.st_ino] = used if allocated else min(used, status.st_size)
        return sum(sizes.values())


@contextlib.contextmanager
def sampled(read, pause_s=0.02):
    """Calls read() in a thread during the `with` block, at least once. Yields the list of its results."""
    values, done = [], threading.Event()

    def sample():
        values.append(read())
        while not done.wait(pause_s):
            values.append(read())

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        sampling = pool.submit(sample)
        try:
            yield values
        finally:
            done.set()
        sampling.result()


def run_measured(words):
    """Runs a command, and returns its cpu_s and peak_rss_bytes. The peak is at least this process's resident size."""
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        output = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        raise Failed(f"{words[0]} failed: {output[-500:]}")
    return types.SimpleNamespace(cpu_s=usage.ru_utime + usage.ru_stime, peak_rss_bytes=usage.ru_maxrss * 1024)


def foreign_cpu_s():
    """Returns the CPU time of this machine and what its host took, without this process and its ended children."""
    with open("/proc/stat") as file:
        user, nice, system, _, _, _, _, steal = map(int, file.readline().split()[1:9])
    own = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return (user + nice + system + steal) / os.sysconf("SC_CLK_TCK") - sum(u.ru_utime + u.ru_stime for u in own)


def processor_name():
    with open("/proc/cpuinfo") as lines:
        names = [line.partition(":")[2].strip() for line in lines if line.startswith("model name")]
    return names[0] if names else os.uname().machine

"""Sandboxes for programs that take over a machine, such as a container runtime, a kubelet or systemd.

A sandbox has its own processes, mounts, host name, /run and network (only loopback), and sees its own control groups as
the root. The settings of the kernel are read-only, except those of its network. All other files are those of this
machine: mount an empty folder where a program writes. A sandbox ends with all its processes when it is closed, or when
its owner ends in any way. Sandboxes can be nested.

Needs root permissions, and control groups of version 1."""
import contextlib
import ctypes
import functools
import os
import pathlib
import signal
import subprocess
import sys

from waiting import TIMEOUT_S, wait_until

CGROUPS = pathlib.Path("/sys/fs/cgroup")
UNSHARE = ["unshare", "--cgroup", "--ipc", "--mount", "--net", "--uts", "--pid", "--fork", "--mount-proc"]
INSIDE = "TIDEMARK_TEST_SANDBOX"


def hierarchies():
    """Returns {controllers: this process's group} for the hierarchies of version 1. A hierarchy without controllers is
    `name=NAME`."""
    rows = (line.split(":", 2) for line in pathlib.Path("/proc/self/cgroup").read_text(encoding="utf-8").splitlines())
    return {
        controllers: CGROUPS / controllers.removeprefix("name=") / group[1:]
        for _, controllers, group in rows
        if controllers
    }


@functools.cache
def unavailable():
    """Returns why this machine cannot have sandboxes, or None."""
    if subprocess.run([*UNSHARE, "true"], capture_output=True).returncode != 0:
        return "needs root permissions, for namespaces"
    if "memory" not in hierarchies() or not all(os.access(group, os.W_OK) for group in hierarchies().values()):
        return "needs writable control groups of version 1"
    return None


def in_groups(groups):
    """Returns the first arguments of a command that runs in these control groups."""
    return [
        "sh",
        "-ec",
        'while [ "$1" != -- ]; do echo $$ >"$1/cgroup.procs"; shift; done; shift; exec "$@"',
        "sh",
        *map(str, groups),
        "--",
    ]


class Sandbox:
    """`name` is the host name. When processor time is scarce, the sandbox as a whole gets as much as `cpu_weight`
    processes. `pid` is a process in its namespaces, as for `ip link set DEVICE netns PID`."""

    def __init__(self, name, cpu_weight=1):
        self.name, self.started = name, []
        # In a session of its own, the keeper outlives a Ctrl-C and cleans up.
        self.keeper = subprocess.Popen(
            [sys.executable, __file__, "keep", name, str(cpu_weight)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        self.groups = groups_of(name, self.keeper.pid).values()
        with self.keeper.stdout:
            self.pid = int(self.keeper.stdout.readline() or 0)
        if not self.pid:
            self.close()
            raise RuntimeError("cannot create the sandbox " + name)

    def words(self, *command):
        """Returns the arguments of a process that runs a command inside, in the current directory."""
        return [
            *in_groups(self.groups),
            "nsenter",
            "--target=%d" % self.pid,
            "--cgroup",
            "--ipc",
            "--mount",
            "--net",
            "--uts",
            "--pid=/proc/%d/ns/pid_for_children" % self.pid,
            "env",
            "--chdir=" + os.getcwd(),
            *map(str, command),
        ]

    def run(self, script, **options):
        """Returns the output of a shell script, which must succeed. The options are those of subprocess.run()."""
        done = subprocess.run(
            self.words("sh", "-ec", script),
            **{"input": "", "timeout": TIMEOUT_S, **options},
            capture_output=True,
            text=True,
        )
        if done.returncode != 0:
            raise AssertionError(
                "%s\nin %s, exit code %d:\n%s%s"
                % (script, self.name, done.returncode, done.stdout[-3000:], done.stderr[-3000:])
            )
        return done.stdout

    def start(self, *command, log):
        """Starts a command that runs until the sandbox ends, and appends its output to the file `log`. Returns a Popen
        to poll."""
        with open(log, "ab") as file:
            self.started.append(
                subprocess.Popen(self.words(*command), stdin=subprocess.DEVNULL, stdout=file, stderr=file)
            )
        return self.started[-1]

    @contextlib.contextmanager
    def network(self):
        """During the block, this thread and the threads that it starts are in the network of the sandbox."""

        def enter(namespace):
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), 0) != 0:
                raise OSError(ctypes.get_errno(), "cannot enter " + namespace.name)

        with open("/proc/thread-self/ns/net", "rb") as own, open("/proc/%d/ns/net" % self.pid, "rb") as inner:
            enter(inner)
            try:
                yield
            finally:
                enter(own)

    def close(self):
        """Kills all processes at once, like a power failure."""
        self.keeper.stdin.close()
        for process in (*self.started, self.keeper):
            process.wait()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


def continue_inside(name, cpu_weight=1):
    """Runs this Python program again in a sandbox, and exits with its exit code. Returns only there."""
    if os.environ.get(INSIDE) != name:
        with Sandbox(name, cpu_weight) as sandbox:
            code = subprocess.call(sandbox.words(INSIDE + "=" + name, sys.executable, *sys.orig_argv[1:]))
        sys.exit(code)


def groups_of(name, keeper_pid):
    """The groups are below those of the owner, whose limits therefore still apply."""
    return {controllers: parent / ("%s-%d" % (name, keeper_pid)) for controllers, parent in hierarchies().items()}


def remove_group(group):
    """Returns whether the group is gone. The kernel refuses until the last process has ended."""
    for folder, _, _ in os.walk(group, topdown=False):
        with contextlib.suppress(OSError):
            os.rmdir(folder)
    return not group.exists()


def keep(name, cpu_weight):
    """Runs outside of the sandbox: creates its control groups, waits for its process 1, and removes them."""
    groups = groups_of(name, os.getpid())
    try:
        for group in groups.values():
            group.mkdir()
            if (group / "cpu.shares").exists():
                (group / "cpu.shares").write_text(str(1024 * int(cpu_weight)))
            # A new group has none, and then takes no process.
            for file in (group / "cpuset.cpus", group / "cpuset.mems"):
                if file.exists():
                    file.write_text((group.parent / file.name).read_text())
        with subprocess.Popen(
            [*in_groups(groups.values()), *UNSHARE, sys.executable, __file__, "init", name], stdout=subprocess.PIPE
        ) as unshare:
            print(unshare.pid if unshare.stdout.readline() else 0, flush=True)
    finally:
        wait_until(
            lambda: all(remove_group(group) for group in groups.values()), "the control groups of %s are in use" % name
        )


def init(name):
    """Runs as process 1 until the owner closes the standard input. The kernel then kills all other processes."""
    script = [
        "hostname " + name,
        "ip link set lo up",
        "mount -t tmpfs -o mode=755 run /run",
        "mount -t sysfs -o ro sys /sys",
        "mount -t tmpfs -o mode=755 groups %s" % CGROUPS,
    ]
    for controllers in hierarchies():
        options = "none," + controllers if controllers.startswith("name=") else controllers
        script.append(
            "mount -t cgroup -o X-mount.mkdir,%s cgroup %s" % (options, CGROUPS / controllers.removeprefix("name="))
        )
    script += [
        "mount -o bind,ro {0} {0}".format(folder)
        for folder in pathlib.Path("/proc/sys").iterdir()
        if folder.name != "net"
    ]
    subprocess.run(["sh", "-ec", "\n".join(script)], stdin=subprocess.DEVNULL, check=True)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # Orphans leave no zombies.
    print("ready", flush=True)
    sys.stdin.read()


if __name__ == "__main__":
    {"keep": keep, "init": init}[sys.argv[1]](*sys.argv[2:])

"""Machines for tests that run commands with fixed host names, ports and paths. A machine is a network namespace and a
root directory of its own, which has the programs and libraries of this computer, and the program under test as
`tidemark`. Needs root permissions."""
import contextlib
import http.client
import os
import pathlib
import shlex
import shutil
import signal
import subprocess
import tempfile
import time

from cluster import Network
from tidemark import PROGRAM

SYSTEM_FOLDERS = ["bin", "sbin", "lib", "lib64", "usr", "dev", "proc", "sys"]
# All machines have the same content in these.
SHARED_FOLDERS = ["etc", "backup", "usr/share/doc", "root"]
TIMEOUT_S = 300


class Server:
    """A command that runs in the background."""

    def __init__(self, machine, command):
        self.machine, self.command = machine, command
        self.log = tempfile.TemporaryFile("w+", errors="replace")
        self.process = subprocess.Popen(
            machine.words("exec " + command), env=machine.site.env, stdout=self.log, stderr=self.log
        )

    def describe(self):
        self.log.seek(0)
        return "%s\non %s, exit code %s:\n%s" % (
            self.command,
            self.machine.name,
            self.process.poll(),
            self.log.read()[-3000:],
        )

    def wait_ready(self):
        port = 9090 if self.command.startswith("prometheus") else 9009
        deadline = time.monotonic() + TIMEOUT_S
        while self.process.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(OSError), self.machine.network(), contextlib.closing(
                http.client.HTTPConnection("127.0.0.1", port, timeout=10)
            ) as connection:
                connection.request("GET", "/-/ready")
                reply = connection.getresponse()
                # A querier that lacks leaders.
                if reply.status == 200 and not reply.read().startswith(b"Tidemark is ready, but"):
                    return self
            time.sleep(0.05)
        # The cause may be a server that this one waits for.
        others = [each for machine in self.machine.site.machines.values() for each in machine.servers if each != self]
        raise AssertionError("not ready: " + "\n".join(each.describe() for each in [self, *others]))

    def stop(self, how=signal.SIGKILL):
        self.process.send_signal(how)
        self.process.wait(TIMEOUT_S)
        self.log.close()


class Machine:
    def __init__(self, site, name):
        self.site, self.name, self.servers = site, name, []
        self.address, self.prefix = site.network.add(name)
        self.root = site.folder / name
        self.wipe()

    def wipe(self):
        """Kills the servers, and removes all files that are not shared. Nothing is mounted there for the process of the
        test."""
        while self.servers:
            self.servers.pop().stop()
        shutil.rmtree(self.root, ignore_errors=True)
        for folder in ("tmp", "var/lib", "opt/bin"):
            (self.root / folder).mkdir(parents=True)
        (self.root / "opt/bin/tidemark").touch()

    @contextlib.contextmanager
    def network(self):
        """Makes the sockets that this thread opens those of this machine."""
        with open("/proc/thread-self/ns/net", "rb") as before, open("/run/netns/" + self.prefix[-1], "rb") as own:
            os.setns(own, os.CLONE_NEWNET)
            try:
                yield
            finally:
                os.setns(before, os.CLONE_NEWNET)

    def words(self, command):
        """Returns the arguments of a process that runs a shell command on this machine, in /root."""
        mounts = [("/" + folder, folder) for folder in SYSTEM_FOLDERS if os.path.exists("/" + folder)]
        mounts += [(self.site.shared / folder, folder) for folder in SHARED_FOLDERS] + [
            (os.path.abspath(PROGRAM), "opt/bin/tidemark")
        ]
        script = "".join(
            "mount --rbind -o X-mount.mkdir %s %s\n" % (shlex.quote(str(source)), self.root / target)
            for source, target in mounts
        )
        script += "exec chroot %s sh -ec %s" % (self.root, shlex.quote("cd /root\n" + command))
        return [*self.prefix, "unshare", "--mount", "sh", "-ec", script]

    def run(self, command):
        """Returns the output of a command, which must succeed."""
        done = subprocess.run(
            self.words(command),
            env=self.site.env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
        )
        if done.returncode != 0:
            raise AssertionError(
                "%s\non %s, exit code %d:\n%s%s"
                % (command, self.name, done.returncode, done.stdout[-3000:], done.stderr[-3000:])
            )
        return done.stdout

    def start(self, command):
        self.servers.append(Server(self, command))
        return self.servers[-1]


class Site:
    """Machines in one network. `names` has a line of /etc/hosts for each: its name, and further names."""

    def __init__(self, names):
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="tidemark-site-"))
        self.shared = self.folder / "shared"
        self.network = Network()
        self.gateway = self.network.subnet + "254"
        self.env = {"PATH": "/opt/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root"}
        self.machines = {line.split()[0]: Machine(self, line.split()[0]) for line in names}
        for folder in SHARED_FOLDERS:
            (self.shared / folder).mkdir(parents=True)
        for name in ("nsswitch.conf", "ld.so.cache"):
            shutil.copy("/etc/" + name, self.shared / "etc")
        self.write(
            "/etc/hosts",
            "127.0.0.1 localhost\n" + "".join("%s %s\n" % (self[line.split()[0]].address, line) for line in names),
        )

    def __getitem__(self, name):
        return self.machines[name]

    def write(self, path, text):
        """Writes a file in one of the shared folders. A relative path starts at /root."""
        file = self.shared / os.path.join("/root", path).lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text, encoding="utf-8")

    def wipe(self):
        for machine in self.machines.values():
            machine.wipe()

    def close(self):
        self.wipe()
        self.network.close()
        shutil.rmtree(self.folder)

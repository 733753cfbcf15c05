"""A bare Debian in a folder, and a machine that boots it with its own systemd. Needs root permissions."""
import pathlib
import platform
import shlex
import subprocess

from sandbox import Sandbox
from waiting import eventually

ROOT = pathlib.Path(__file__).resolve().parents[2]
ENVIRONMENT = ["env", "-i", "PATH=/usr/sbin:/usr/bin", "HOME=/root", "DEBIAN_FRONTEND=noninteractive"]

# Makes a folder the root of a new mount namespace, without devices of disks or consoles. In a sandbox, /sys and
# /proc/sys are the sandbox's, so systemd cannot change the settings of the kernel.
ENTER = """
mount --bind "$0" "$0"
cd "$0"
mount -t proc proc proc
for folder in /proc/sys/*; do mount --bind "$folder" ".$folder"; done
mount --rbind /sys sys
mount -t tmpfs -o mode=755 dev dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
mount -t devpts -o X-mount.mkdir,newinstance,ptmxmode=666 pts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
ln -s fd/0 dev/stdin
ln -s fd/1 dev/stdout
ln -s fd/2 dev/stderr
mkdir -m 1777 dev/shm
pivot_root . mnt
umount --lazy /mnt
"""
# The arguments keep systemd from the control groups of version 2, which the sandbox does not confine.
BOOT = """
mount --make-rshared /
exec env -i container=sandbox /lib/systemd/systemd systemd.unified_cgroup_hierarchy=0 systemd.legacy_systemd_cgroup_controller=1
"""


def bootstrap(folder, *packages, release=None):
    """Returns the command that makes a Debian with apt, its lists, and these packages. The default release is this
    machine's."""
    mirror = subprocess.check_output([ROOT / "scripts/debian-mirror.sh"], text=True).strip()
    release = release or platform.freedesktop_os_release()["VERSION_CODENAME"]
    return [
        "mmdebstrap",
        "--quiet",
        "--variant=apt",
        "--skip=cleanup/apt/lists",
        "--format=directory",
        *("--include=" + package for package in packages),
        release,
        folder,
        "deb %s %s main" % (mirror, release),
    ]


def run_online(root, script):
    """Runs a shell script in the Debian of the folder `root`, with the network of this machine."""
    namespaces = ["unshare", "--mount", "--pid", "--kill-child"]
    subprocess.run([*namespaces, *ENVIRONMENT, "sh", "-ec", ENTER + script, root], stdin=subprocess.DEVNULL, check=True)


class Machine:
    """Boots the Debian in the folder `root`, which needs the packages systemd-sysv and dbus. Its network has no route
    out."""

    def __init__(self, root):
        self.root, self.sandbox = root, None

    def download(self, *arguments):
        """Fetches what `apt install` with these arguments will need. Relative paths are in /root."""
        run_online(self.root, "cd; apt-get install -qq --download-only %s >/dev/null" % shlex.join(arguments))

    def boot(self):
        self.sandbox = Sandbox("debian", cpu_weight=4)
        log = self.root / "boot.log"
        init = self.sandbox.start(
            "sh",
            "-c",
            'echo $$ >/run/machine.pid; exec unshare --mount --pid --fork sh -ec "$@"',
            "sh",
            ENTER + BOOT,
            self.root,
            log=log,
        )

        def check():
            if init.poll() is not None:
                raise RuntimeError(
                    "process 1 has exited with %d:\n%s" % (init.returncode, log.read_text(encoding="utf-8"))
                )
            # Units that need a permission which the sandbox lacks may have failed.
            self.run("systemctl is-system-running --wait | grep -x -e running -e degraded")

        eventually(check)

    def run(self, script, **options):
        """Returns the output of a shell script, which runs in /root and must succeed."""
        enter = (
            "read -r pid </run/machine.pid; exec nsenter --target=$pid --mount --pid=/proc/$pid/ns/pid_for_children "
        )
        return self.sandbox.run(
            enter + shlex.join([*ENVIRONMENT, "sh", "-ec", "test -d /run/systemd/system; cd; " + script]), **options
        )

    def power_off(self):
        """Kills all processes at once."""
        if self.sandbox:
            self.sandbox.close()
        self.sandbox = None

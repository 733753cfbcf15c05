"""A virtual machine with Debian's kernel, in QEMU under software emulation. Needs no root permissions.

The guest sees the files of the host read-only, so it runs the same program and the same Python. It writes only to its
disk. Its network has no route out: the host reaches one port of it from the loopback interface, and guests reach each
other through pairs of local sockets."""
import datetime
import itertools
import os
import platform
import select
import shlex
import socket
import subprocess
import sys
import unittest

from boot_files import kernel_and_initramfs
from disk import Disk
from tidemark import free_port
from waiting import TIMEOUT_S

DISK = "/run/disk"  # Where the programs of the host find the disk. For BusyBox, /host comes before it.
HTTP_PORT = 9009
END_OF_OUTPUT = "exit status of the command:"
# The emulator may stop for longer than the kernel's check of its timers allows. The mitigations only cost time here.
KERNEL_OPTIONS = "console=ttyS0 quiet panic=-1 no_timer_check tsc=reliable mitigations=off"


class Guest:
    """`folder` gets the image of the disk, and the log of the console. `number` is from 1 to 254."""

    def __init__(self, folder, file_system, number=1, cores=1, memory_mib=1024):
        self.cores, self.memory_mib = cores, memory_mib
        self.address = "10.1.0.%d" % number  # Other guests reach it there.
        self.forwarded_port = free_port()  # This port of the host leads to HTTP_PORT.
        self.links = {}  # Has this guest's end of the link to each other guest.
        self.disk = Disk(folder / ("disk-%d" % number), file_system)
        self.console = folder / ("console-%d" % number)
        self.qemu = None

    def arguments(self, clock_offset_s):
        kernel, initramfs = kernel_and_initramfs()
        now = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(seconds=clock_offset_s)
        forward = "tcp:127.0.0.1:%d-:%d" % (self.forwarded_port, HTTP_PORT)
        options = [
            ("-accel", "tcg"),
            ("-cpu", "Westmere,+rdrand"),  # Without RDRAND, programs wait for entropy after each boot.
            ("-smp", self.cores),
            ("-m", self.memory_mib),
            ("-display", "none"),
            ("-rtc", "clock=vm,base=" + now.strftime("%Y-%m-%dT%H:%M:%S")),
            ("-kernel", kernel),
            ("-initrd", initramfs),
            ("-append", KERNEL_OPTIONS),
            ("-chardev", "file,id=console,append=on,path=%s" % self.console),
            ("-serial", "chardev:console"),
            ("-serial", "stdio"),
            ("-virtfs", "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap"),
            ("-drive", "if=virtio,format=raw,cache=writeback,file=nbd:unix:" + self.disk.socket_path),
            ("-netdev", "user,id=host,restrict=on,ipv6=off,hostfwd=" + forward),
            ("-device", "virtio-net-pci,romfile=,netdev=host"),
        ]
        for link in self.links.values():
            options.append(("-netdev", "socket,id=link{0},fd={0}".format(link.fileno())))
            options.append(("-device", "virtio-net-pci,romfile=,netdev=link%d" % link.fileno()))
        return ["-nodefaults", "-no-reboot", *(str(word) for option in options for word in option)]

    def power_on(self, clock_offset_s=0):
        """Starts QEMU, which ends with this thread at the latest. Call wait_for_boot() next."""
        command = ["setpriv", "--pdeathsig=KILL", "qemu-system-x86_64", *self.arguments(clock_offset_s)]
        self.qemu = subprocess.Popen(
            command,
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            pass_fds=[link.fileno() for link in self.links.values()],
        )
        self.disk.power_on()

    def wait_for_boot(self):
        """Waits for the kernel, and sets up the network and the disk. The file system replays its journal then."""
        line = self.read_line(TIMEOUT_S)
        assert line == "ready\n", line
        script = ["ip address add 10.0.2.15/24 dev eth0", "ip link set eth0 up"]
        for number, peer in enumerate(self.links, 1):
            script.append("ip address add %s/32 dev eth%d" % (self.address, number))
            script.append("ip link set eth%d up" % number)
            script.append("ip route add %s dev eth%d" % (peer.address, number))
        script.append("mount -t %s /dev/vda /host%s" % (self.disk.file_system, DISK))
        self.run("; ".join(script))

    def read_line(self, timeout):
        has_output, _, _ = select.select([self.qemu.stdout], [], [], timeout)
        line = self.qemu.stdout.readline() if has_output else b""
        assert line, "the guest has ended, or is silent for %d s:\n%s" % (timeout, self.log_tail())
        return line.decode(errors="replace")

    def run(self, script, timeout=TIMEOUT_S):
        """Returns the output of a script for the shell of BusyBox. The script must succeed."""
        command = '(set -e; %s\n) </dev/null 2>&1; echo "%s$?"\n' % (script, END_OF_OUTPUT)
        self.qemu.stdin.write(command.encode())
        text = ""
        while END_OF_OUTPUT not in text:
            text += self.read_line(timeout)
        output, _, status = text.partition(END_OF_OUTPUT)
        assert int(status) == 0, "%s\nhas failed in the guest:\n%s\n%s" % (script, output, self.log_tail())
        return output

    def log_tail(self):
        """Returns the end of what was written to the console, in all boots."""
        return self.console.read_text(encoding="utf-8", errors="replace")[-6000:]

    def close(self):
        if self.qemu:
            power_off([self])
        self.disk.close()
        for link in self.links.values():
            link.close()


def host_program(*words):
    """Returns the command with which a guest runs a program of the host, in the current directory."""
    return shlex.join(["chroot", "/host", "/usr/bin/env", "--chdir=" + os.getcwd(), "TMPDIR=" + DISK, *words])


def connect(guests):
    """Gives each two of these guests a link, before they are powered on."""
    for one, other in itertools.combinations(guests, 2):
        one.links[other], other.links[one] = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)


def power_off(guests):
    """Kills all their QEMUs at once. The caller decides what the caches of their disks lose."""
    for guest in guests:
        guest.qemu.kill()
    for guest in guests:
        guest.qemu.communicate()
        guest.qemu = None
        guest.disk.power_off()


def main():
    """Runs the tests of the calling program. Exits with 77 if this machine cannot."""
    if platform.machine() != "x86_64":
        print("SKIPPED, no kernel was booted: the guests run the programs of this machine, which must be amd64")
        sys.exit(77)
    sys.stdout.reconfigure(line_buffering=True)
    unittest.main(verbosity=2)

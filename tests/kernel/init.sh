#!/bin/busybox sh
# shellcheck shell=dash
# Process 1 of a guest. It mounts the host's files read-only, and then runs the commands that arrive on the second serial port.
set -e
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev
for module in /modules/*; do
    insmod "$module"
done
mount -t 9p -o ro,trans=virtio,version=9p2000.L,cache=loose,msize=512000 host /host
mount -t devtmpfs dev /host/dev
mount -t proc proc /host/proc
mount -t sysfs sys /host/sys
mount -t cgroup2 cgroup /host/sys/fs/cgroup
mount -t tmpfs run /host/run
mkdir /host/run/disk
ip link set lo up

exec </dev/ttyS1 >/dev/ttyS1
stty raw -echo
echo ready
# A shell that reads from a terminal would be interactive. cat would lock the pipe while it waits in sendfile().
dd bs=4096 | sh

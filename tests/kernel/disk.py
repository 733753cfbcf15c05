"""A disk with a volatile write cache, which QEMU reaches by the NBD protocol on a local socket.

Killing QEMU is not enough for a power cut. What the guest has sent to an image file is in the page cache of the host,
and survives although the guest never flushed it. So this server is the disk. It writes to the image at once, and keeps
the bytes that each write has replaced until the next flush. A power cut puts some or all of them back, sector by
sector. Each sector then has its content of the last flush or of any write since, which is all that a real disk
promises.

Source: doc/proto.md of the NBD project. The server has the fixed newstyle handshake, and only simple replies."""
import contextlib
import os
import socket
import struct
import subprocess
import threading
import time

from waiting import TIMEOUT_S

SECTOR_BYTES = 512
DISK_BYTES = 8 << 30  # The image is a sparse file.
FLUSH_S = 0.02  # As long as a hard disk takes. Work that syncs a file then lasts long enough to be hit.
MKFS = {
    # Linux 6.1 does not mount ext4 if only some sectors of the journal's last commit block were written, because its
    # checksum is wrong then. Without checksums, the first sector decides.
    "ext4": ["/sbin/mkfs.ext4", "-q", "-O", "^metadata_csum"],
    "xfs": ["/sbin/mkfs.xfs", "-q"],
}

FIXED_NEWSTYLE, NO_ZEROES = 1, 2
OPTION_EXPORT_NAME = 1
OPTION_REPLY_MAGIC, OPTION_UNSUPPORTED = 0x3E889045565A9, 0x80000001
HAS_FLAGS, SEND_FLUSH = 1, 4
REQUEST_MAGIC, REPLY_MAGIC = 0x25609513, 0x67446698
READ, WRITE, FLUSH = 0, 1, 3


class CachedImage:
    """An image file, and what is needed to undo the writes since the last flush."""

    def __init__(self, descriptor):
        self.descriptor = descriptor
        self.replaced = []  # Has (offset, earlier bytes) for each write, the oldest first.

    def read(self, offset, length):
        return os.pread(self.descriptor, length, offset)

    def write(self, offset, data):
        self.replaced.append((offset, self.read(offset, len(data))))
        os.pwrite(self.descriptor, data, offset)

    def flush(self):
        self.replaced.clear()

    def lose_cache(self, rng, share):
        """Undoes each sector of each write with the probability `share`. Returns how many sectors it has undone."""
        count = 0
        for offset, earlier in reversed(self.replaced):
            for start in range(0, len(earlier), SECTOR_BYTES):
                if rng.random() < share:
                    os.pwrite(self.descriptor, earlier[start : start + SECTOR_BYTES], offset + start)
                    count += 1
        self.replaced.clear()
        return count


def receive(stream, length):
    data = stream.read(length)
    if len(data) < length:
        raise ConnectionResetError("QEMU has ended")
    return data


def receive_fields(stream, layout):
    return struct.unpack(layout, receive(stream, struct.calcsize(layout)))


class Disk:
    """Has an empty file system at first. `path` is the image, beside which the socket is."""

    def __init__(self, path, file_system):
        self.file_system = file_system
        self.socket_path = "%s.socket" % path
        self.image = CachedImage(os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL))
        os.ftruncate(self.image.descriptor, DISK_BYTES)
        subprocess.run([*MKFS[file_system], path], check=True)
        self.listener = socket.socket(socket.AF_UNIX)
        self.listener.bind(self.socket_path)
        self.listener.listen()
        self.listener.settimeout(TIMEOUT_S)
        self.thread = None
        self.has_power = False
        self.requests_before_stall = None  # None unless stall() is waiting.
        self.stalled, self.resumed = threading.Event(), threading.Event()

    def power_on(self):
        """Serves the next QEMU that connects."""
        self.has_power = True
        self.thread = threading.Thread(target=self.serve, daemon=True)
        self.thread.start()

    def stall(self, requests):
        """Serves at least so many more requests, and stops at the first one that finds writes in the cache."""
        self.stalled.clear()
        self.resumed.clear()
        self.requests_before_stall = requests
        assert self.stalled.wait(TIMEOUT_S), "the guest does not write to its disk"

    def resume(self):
        self.resumed.set()

    def power_off(self):
        """Serves no further request. QEMU must have been killed."""
        self.has_power = False
        self.resume()
        self.thread.join()

    def close(self):
        self.listener.close()
        os.close(self.image.descriptor)

    def serve(self):
        connection, _ = self.listener.accept()
        with contextlib.suppress(ConnectionError), connection, connection.makefile("rb") as stream:
            self.shake_hands(connection, stream)
            while self.has_power:
                self.serve_request(connection, stream)

    def shake_hands(self, connection, stream):
        """Refuses all options but the oldest one, to which QEMU then falls back."""
        connection.sendall(b"NBDMAGICIHAVEOPT" + struct.pack(">H", FIXED_NEWSTYLE | NO_ZEROES))
        (client_flags,) = receive_fields(stream, ">I")
        assert client_flags & NO_ZEROES
        while True:
            _, option, length = receive_fields(stream, ">QII")
            receive(stream, length)
            if option == OPTION_EXPORT_NAME:
                break
            connection.sendall(struct.pack(">QIII", OPTION_REPLY_MAGIC, option, OPTION_UNSUPPORTED, 0))
        connection.sendall(struct.pack(">QH", DISK_BYTES, HAS_FLAGS | SEND_FLUSH))

    def serve_request(self, connection, stream):
        magic, _, command, cookie, offset, length = receive_fields(stream, ">IHHQQI")
        assert magic == REQUEST_MAGIC
        self.stall_if_due()
        if not self.has_power:
            return
        data = b""
        if command == READ:
            data = self.image.read(offset, length)
        elif command == WRITE:
            self.image.write(offset, receive(stream, length))
        else:
            assert command == FLUSH, "the disk has not offered the command %d" % command
            time.sleep(FLUSH_S)
            if not self.has_power:
                return
            self.image.flush()
        connection.sendall(struct.pack(">IIQ", REPLY_MAGIC, 0, cookie) + data)

    def stall_if_due(self):
        if self.requests_before_stall is None:
            return
        if self.requests_before_stall > 0:
            self.requests_before_stall -= 1
        elif self.image.replaced:
            self.requests_before_stall = None
            self.stalled.set()
            self.resumed.wait()

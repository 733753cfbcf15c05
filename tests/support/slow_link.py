"""A network link with delay, packet loss and a limited bandwidth. Many kernels lack netem, so this program copies the
frames between two TAP devices. `Network.slow_down` of cluster.py runs it.

Usage: slow_link.py DEVICE DEVICE DELAY_MS LOSS_PERCENT MBIT. The three hold for each direction, and an MBIT of 0 is no
limit. It prints a line when the devices exist, and ends when its standard input is closed."""
import collections
import fcntl
import os
import random
import select
import struct
import sys
import time

# From linux/if_tun.h.
TUNSETIFF, IFF_TAP, IFF_NO_PI = 0x400454CA, 0x0002, 0x1000
FRAME_BYTES_MAX = 65536
# Like a router, a narrow link drops the frames that would have to wait longer than this.
QUEUE_S = 0.2


def open_tap(name):
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI))
    return device


class Direction:
    """The frames on their way to one device."""

    def __init__(self, device, delay_ms, loss_percent, mbit):
        self.device, self.delay_s, self.loss = device, delay_ms / 1000, loss_percent / 100
        self.seconds_per_byte = 8 / (mbit * 1e6) if mbit else 0
        self.frames = collections.deque()  # Pairs of the time of arrival and the bytes.
        self.busy_until = 0

    def send(self, frame):
        now = time.monotonic()
        if random.random() < self.loss or self.busy_until > now + QUEUE_S:
            return
        self.busy_until = max(self.busy_until, now) + len(frame) * self.seconds_per_byte
        self.frames.append((self.busy_until + self.delay_s, frame))

    def deliver(self):
        """Writes the frames that have arrived. Returns the seconds until it should be called again."""
        while self.frames and self.frames[0][0] <= time.monotonic():
            try:
                os.write(self.device, self.frames.popleft()[1])
            except OSError:
                pass  # The device is not up yet.
        return max(0, self.frames[0][0] - time.monotonic()) if self.frames else 1


def main():
    first, second = map(open_tap, sys.argv[1:3])
    properties = [float(word) for word in sys.argv[3:]]
    directions = {first: Direction(second, *properties), second: Direction(first, *properties)}
    print("ready", flush=True)
    while True:
        wait_s = min(direction.deliver() for direction in directions.values())
        for source in select.select([first, second, sys.stdin], [], [], wait_s)[0]:
            if source is sys.stdin:
                return
            directions[source].send(os.read(source, FRAME_BYTES_MAX))


if __name__ == "__main__":
    main()

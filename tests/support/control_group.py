"""Limits the memory of processes as a container does: the kernel kills them when they use more."""
import os
import pathlib

from sandbox import in_groups
from waiting import wait_until


class MemoryGroup:
    """A memory control group of version 1 or 2. `path` is None if the test may not create one."""

    def __init__(self, name, limit_bytes):
        self.path = None
        for root, limit in (("/sys/fs/cgroup/memory", "memory.limit_in_bytes"), ("/sys/fs/cgroup", "memory.max")):
            path = pathlib.Path(root) / ("tidemark-%s-%d" % (name, os.getpid()))
            try:
                path.mkdir()
            except OSError:
                continue
            try:
                # In a folder that is no control group, the file does not exist.
                with open(path / limit, "r+", encoding="utf-8") as file:
                    file.write(str(limit_bytes))
                self.path, self.limit_file = path, path / limit
                return
            except OSError:
                path.rmdir()

    def set_limit(self, limit_bytes):
        """Changes the limit while the group has no process. The kernel may refuse it until it has written the pages
        that the last one has left."""

        def is_set():
            try:
                return self.limit_file.write_text(str(limit_bytes))
            except OSError:
                return False

        wait_until(is_set)

    def prefix(self):
        """Returns the first arguments of a command that runs in the group."""
        return in_groups([self.path])

    def close(self):
        """Removes the group. Its processes must have ended."""
        if self.path is not None:
            try:
                self.path.rmdir()
            except OSError:
                pass

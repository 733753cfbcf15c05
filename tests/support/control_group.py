"""Limits the memory of processes as a container does: the kernel kills them when they use more."""
import os
import pathlib

from sandbox import in_groups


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
                self.path = path
                return
            except OSError:
                path.rmdir()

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

"""Limits the memory or the processor time of processes, as a container does."""
import os
import pathlib

from sandbox import in_groups
from waiting import wait_until


class ControlGroup:
    """A control group of version 1 or 2. `path` is None if the test may not create one."""

    def __init__(self, name, controller, limit_v1, limit_v2):
        """Each limit is the name of a file of the group, and its content."""
        self.path = None
        for root, (limit, value) in (("/sys/fs/cgroup/" + controller, limit_v1), ("/sys/fs/cgroup", limit_v2)):
            path = pathlib.Path(root) / ("tidemark-%s-%d" % (name, os.getpid()))
            try:
                path.mkdir()
            except OSError:
                continue
            try:
                # In a folder that is no control group, the file does not exist.
                with open(path / limit, "r+", encoding="utf-8") as file:
                    file.write(str(value))
                self.path, self.limit_file = path, path / limit
                return
            except OSError:
                path.rmdir()

    def prefix(self):
        """Returns the first arguments of a command that runs in the group."""
        return in_groups([self.path])

    def add(self, process):
        """Moves a running process into the group."""
        (self.path / "cgroup.procs").write_text(str(process.pid))

    def close(self):
        """Removes the group. Its processes must have ended."""
        if self.path is not None:
            try:
                self.path.rmdir()
            except OSError:
                pass


class MemoryGroup(ControlGroup):
    """The kernel kills its processes when they use more memory."""

    def __init__(self, name, limit_bytes):
        super().__init__(name, "memory", ("memory.limit_in_bytes", limit_bytes), ("memory.max", limit_bytes))

    def set_limit(self, limit_bytes):
        """Changes the limit while the group has no process. The kernel may refuse it until it has written the pages
        that the last one has left."""

        def is_set():
            try:
                return self.limit_file.write_text(str(limit_bytes))
            except OSError:
                return False

        wait_until(is_set)


class CpuGroup(ControlGroup):
    """Its processes run for only a part of each 100 ms, which is the default period of the kernel."""

    def __init__(self, name, cores):
        quota_us = int(cores * 100_000)
        super().__init__(name, "cpu", ("cpu.cfs_quota_us", quota_us), ("cpu.max", quota_us))

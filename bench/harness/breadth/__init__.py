"""The rows of the scenario `breadth`."""

import dataclasses
import time
import urllib.parse
from collections.abc import Callable

from harness.bench import Bench
from harness.client import successful
from harness.stores import Store

# A request is repeated at least so often, and for at least so long.
ROUNDS_MIN, REPEATED_S = 3, 0.5


@dataclasses.dataclass(frozen=True)
class Request:
    path: str
    body: bytes = b""
    headers: dict[str, str] = dataclasses.field(default_factory=dict)

    def send(self, store: Store) -> bytes:
        reply = store.reader.send("POST" if self.body else "GET", self.path, self.body, self.headers)
        return bytes(successful(self.path, reply).body)


def get(path: str, **parameters: object) -> Request:
    return Request(path + "?" + urllib.parse.urlencode(parameters))


@dataclasses.dataclass
class Run:
    """Measures the rows of one store at one size. `answers` is shared by all stores of that size."""

    bench: Bench
    store: Store
    size: str
    answers: dict[str, object]

    def record(self, row: str, cpu_s: float) -> None:
        self.bench.record(self.store, f"{row}; {self.size}", cpu_s * 1e3)

    def agree(self, row: str, answer: object) -> None:
        """The answer must not be empty, and must be that of the first store."""
        self.bench.expect(self.store, row + " has an answer", bool(answer), True)
        self.bench.expect(self.store, row, answer, self.answers.setdefault(row, answer))

    def read(self, row: str, request: Request, answer_of: Callable[[bytes], object], once: bool = False) -> None:
        """Records the mean CPU time of a request, so that garbage collection counts."""
        if not once:
            request.send(self.store)
        probe, rounds, body = self.store.probe, 0, b""
        before, until = (
            probe.cpu_s(),
            time.monotonic() + self.bench.duration(REPEATED_S) * min(self.bench.scale * 10, 1),
        )
        while rounds == 0 or (not once and (rounds < ROUNDS_MIN or time.monotonic() < until)):
            body, rounds = request.send(self.store), rounds + 1
        self.record(row, (probe.cpu_s() - before) / rounds)
        self.agree(row, answer_of(body))

    def write(self, row: str, requests: list[Request]) -> None:
        """Records the CPU time of some writes, and of the work that the store does after them."""
        before = self.store.probe.cpu_s()
        for request in requests:
            self.store.writer.post(request.path, request.body, request.headers)
        self.settle()
        self.record(row, self.store.probe.cpu_s() - before)

    def compact(self) -> None:
        self.store.compact()
        self.settle()

    def settle(self) -> None:
        if self.store.visible_after_s > 0:
            self.store.reader.post("/internal/force_flush")
        self.store.probe.wait_until_quiet(self.bench.duration(0.3), cores=0.03)

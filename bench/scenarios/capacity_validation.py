"""Predicts eight workloads to which no cost was fitted, then measures them, and writes the table to --out.

The predictions are written there before any of the workloads runs. --costs is a file of `capacity_costs`.

  fleet       The fleet of `tidemark bench`, in another size and at another interval.
  churn       All its pods are replaced every hour.
  cluster     It runs on five nodes.
  bucket      Its blocks are in S3.
  exporters   Tidemark scrapes Debian's node exporter as many targets, whose heads are filled from a --recording as in
              the scenario `compression`. The prediction is a multiple of `tidemark profile` for one of them.
  histograms  Native histograms with other buckets and rates.
  lines       The second half of each of the --log-files. It is predicted with the costs of generated lines, and with
              those that `capacity_costs --log-files` finds for the first half.
  spans       The same for --trace-files."""
import contextlib
import dataclasses
import pathlib
import sys
import tempfile
import time

from harness import PROGRAM, Failed, output_of
from harness.bench import Size
from harness.planning import built_in_costs
from harness.pushes import read_json_lines
from harness.steady_state import HEAD_S, SETTINGS, Histograms, Pods, Scraped, measure_all
from harness.stores import Process, parse_store
from scenarios.capacity_costs import Costs, fit_content, recorded_lines, recorded_spans
from scenarios.compression import recorded
from scenarios.traces import read_traces
from tidemark import field_bytes, field_double, field_varint, free_port, snappy, v1_labels

STORES, SUPPORTS = "", ()
# The title, the figures whose sum it is, its unit, and the tolerance.
COLUMNS = (
    ("memory, MB", ["memory"], 1e6, 0.15),
    ("disk, MB", ["disk"], 1e6, 0.15),
    ("CPU, millicores", ["write", "query", "block"], 1e-3, 0.3),
)


@dataclasses.dataclass
class Exporters(Scraped):
    """Each target has another part of the recording."""

    recording: dict = None
    profile: pathlib.Path = None
    AT_ONCE = 20

    def flags(self):
        return (
            f"--profile={self.profile}",
            f"--multiple={len(self.addresses)}",
            "--scrape",
            "--queries=0",
            "--long-queries=0",
        )

    def write(self, store, addresses):
        values = [[field_double(1, value) for value in samples.values()] for samples in self.recording.values()]
        values = [each * -(-self.scrapes // len(each)) for each in values]
        for n, address in enumerate(addresses):
            times = [field_varint(2, (self.start_s + k * self.interval_s) * 1000 + n) for k in range(self.scrapes)]
            head = field_bytes(2, values[0][0] + times[0])[:2]  # All samples have the same length.
            labels = [v1_labels(sorted(dict(each, instance=address).items())) for each in self.recording]
            for first in range(0, self.scrapes, self.AT_ONCE):
                pieces = [piece for ms in times[first : first + self.AT_ONCE] for piece in (head, b"", ms)]
                body = bytearray()
                for own_labels, own in zip(labels, values):
                    at = first + (len(own) - self.scrapes) * n // len(addresses)
                    pieces[1::3] = own[at : at + self.AT_ONCE]
                    body += field_bytes(1, own_labels + b"".join(pieces))
                store.writer.write([snappy(body)])

    def fill(self, store):
        self.write(store, self.addresses)

    def write_profile(self, bench):
        with bench.open(parse_store("tidemark"), settings=SETTINGS) as source:
            self.start_s = int(time.time()) - HEAD_S
            self.write(source, self.addresses[:1])
            self.profile.write_text(output_of(PROGRAM, "profile", source.query_url, "--watch=0"))


def exporters(bench, stack, recording, targets):
    exporter = stack.enter_context(contextlib.closing(Process(None)))
    addresses = [f"127.0.0.1:{port}" for port in (exporter.port, *(free_port() for _ in range(targets - 1)))]
    exporter.words = ["prometheus-node-exporter", *(f"--web.listen-address={address}" for address in addresses)]
    exporter.launch().wait_for("/")
    profile = pathlib.Path(stack.enter_context(tempfile.NamedTemporaryFile()).name)
    workload = Exporters(targets * len(recording), addresses=addresses, recording=recording, profile=profile)
    workload.write_profile(bench)
    return workload


def costs_of_sample(bench, sample, flags):
    costs = Costs(*flags)
    sample.measure(bench)
    fit_content(costs, sample)
    return costs.alone


def table_of(rows):
    """rows: {title: (workload, prediction)}. A miss is bold."""
    lines = [["workload", *(title for title, *_ in COLUMNS)], ["---"] * (1 + len(COLUMNS))]
    for title, (workload, prediction) in rows.items():
        lines.append([title])
        for _, figures, unit, tolerance in COLUMNS:
            predicted = sum(map(prediction.get, figures)) / unit
            cell = f"{predicted:.3g}"
            if workload.measured:
                measured = sum(map(workload.measured.get, figures)) / unit
                mark = "**" if abs(predicted / measured - 1) > tolerance else ""
                cell += f" / {measured:.3g}, {mark}{100 * (predicted / measured - 1):+.0f} %{mark}"
            lines[-1].append(cell)
    return "".join("| " + " | ".join(line) + " |\n" for line in lines)


def run(
    bench,
    workloads=("fleet", "churn", "cluster", "bucket", "exporters", "histograms", "lines", "spans"),
    costs="",
    recording="",
    log_files=(),
    trace_files=(),
    jobs=1,
    out="",
):
    if "lines" in workloads and not log_files or "spans" in workloads and not trace_files:
        raise Failed("the workloads lines and spans need --log-files and --trace-files")
    flags, rows, chosen = [f"--costs={costs}"] if costs else [], {}, []

    def size(full, least):
        return Size(full, least).times(bench.scale)

    def predict(title, workload, sample=None):
        chosen.append(workload)
        rows[title.format(workload)] = workload, workload.predict(
            built_in_costs(*flags)["cluster" if workload.nodes > 1 else "alone"]
        )
        if sample:
            own = costs_of_sample(bench, sample, flags)
            rows[f"… with the costs of a sample of these {workload.signal}"] = workload, workload.predict(own)

    def report():
        print(table_of(rows), file=sys.stderr)
        if out:
            pathlib.Path(out).write_text(table_of(rows))

    for name, title, workload in (
        ("fleet", "series", Pods(size(140_000, 92), 30)),
        ("churn", "series, replaced hourly", Pods(size(50_000, 92), 30, rollouts=True)),
        ("cluster", "series on five nodes", Pods(size(60_000, 92), 20, nodes=5, shards=8)),
        ("bucket", "series in a bucket", Pods(size(30_000, 92), 10, bucket=True)),
        ("histograms", "native histograms of 35 buckets", Histograms(size(12_000, 2), 30, 35, (4, 100))),
    ):
        if name in workloads:
            predict("{0.series:,} " + title + ", {0.interval_s} s", workload)
    if "lines" in workloads:
        tables = list(map(read_json_lines, log_files))
        sample = recorded_lines([each[: len(each) // 2] for each in tables], size(30_000_000, 1))
        rest = recorded_lines([each[len(each) // 2 :] for each in tables], size(200_000_000, 1))
        predict(f"{rest.amount / 1e6:.0f} MB of recorded lines", rest, sample)
    if "spans" in workloads:
        originals = read_traces(trace_files)
        sample = recorded_spans(originals[: len(originals) // 2], size(54_000, 1))
        predict(
            "{0.amount:,} recorded spans", recorded_spans(originals[len(originals) // 2 :], size(90_000, 1), 5), sample
        )
    with contextlib.ExitStack() as stack:
        if "exporters" in workloads:
            workload = exporters(bench, stack, recorded(bench, size(1000, 2), recording), size(40, 2))
            predict("{0.series:,} series of scraped node exporters, 15 s", workload)
        report()
        measure_all(bench, chosen, jobs)
    report()
    for title, (workload, prediction) in rows.items():
        for figure, value in prediction.items():
            bench.record("measured", f"{title}: {figure}", workload.measured[figure])
            bench.record("predicted", f"{title}: {figure}", value)

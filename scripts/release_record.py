"""The record of the release check, and the decisions that follow from it. These functions touch no file.

The record has one line of JSON for each run of a part of a step, and only grows. A run counts as long as its *key* is
the present one: the hash of the names, modes and contents of the step's inputs. So the record can be gathered in any
number of pieces, on any number of commits. If the list of a step's inputs is corrected, its runs are judged by the new
list and the files of their commits.

A part is complete when the amounts of its passed runs reach its goal. For most parts, the amount and the goal are 1. A
*search*, such as the simulation, has a higher goal and needs many runs. A failure starts the count again. A search
may also have a limit on all its runs together. Once that is reached, one passed run with the present key completes it,
unless another has failed with that key.

Each line has a checksum of itself and of the checksum before it. That shows a line that was edited, inserted or
removed. It is no signature: it stops a mistake or a shortcut, but not somebody who computes the checksums."""
import dataclasses
import fnmatch
import hashlib
import json
import math

PATH = "tests/release-record.jsonl"
PASSED, FAILED, SKIPPED = "passed", "failed", "skipped"
RUN_SECONDS_MAX = 30 * 60
# A search that fails sooner may not have begun, for example because its build has failed.
SEARCHED_SECONDS_MIN = 10 * 60
FIRST_SEED = 1_000_000  # CI and people use the seeds below.


@dataclasses.dataclass(frozen=True)
class Search:
    """A run gets `amount` in the environment variable `variable`, and adds it to a total that must reach `goal`.
    `unrecorded` is the amount that has run outside of the record, and counts only towards `limit`."""

    unit: str
    variable: str
    amount: int
    goal: int
    limit: float = math.inf
    unrecorded: int = 0


@dataclasses.dataclass(frozen=True)
class Step:
    """How the release check runs a step of scripts/test.sh. Every file is an input, unless it matches a pattern of
    `ignores` and none of `reads`. In a pattern, `*` also matches a slash."""

    ignores: tuple = ()
    reads: tuple = ()
    parts: int = 1
    search: Search | None = None


@dataclasses.dataclass(frozen=True)
class Part:
    """What one run does. `number` counts from 1."""

    step_name: str
    step: Step
    number: int

    @property
    def fraction(self):
        return f"{self.number}/{self.step.parts}"

    @property
    def name(self):
        return self.step_name if self.step.parts == 1 else f"{self.step_name} {self.fraction}"

    @property
    def amount(self):
        return self.step.search.amount if self.step.search else 1

    @property
    def goal(self):
        return self.step.search.goal if self.step.search else 1


@dataclasses.dataclass(frozen=True)
class Entry:
    """One run. It owns the seeds from `seed` to `seed + amount - 1`. `date` is only for readers."""

    part: str
    result: str
    amount: int
    seed: int
    seconds: int
    key: str
    commit: str
    date: str


class DamagedRecord(ValueError):
    pass


def parts_of(steps):
    """Returns the parts of {name: Step}. The searches come last, because they take longest."""
    parts = [Part(name, step, number) for name, step in steps.items() for number in range(1, step.parts + 1)]
    return sorted(parts, key=lambda part: part.step.search is not None)


def is_input(step, path):
    def matches(patterns):
        return any(fnmatch.fnmatchcase(path, pattern) for pattern in patterns)

    return path != PATH and (matches(step.reads) or not matches(step.ignores))


def inputs_of(step, files):
    """Returns those items of {path: anything} that are inputs of the step."""
    return {path: value for path, value in files.items() if is_input(step, path)}


def digest(value):
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:32]


def key_of(step, tree):
    """Returns the key of a step. `tree` is {path: the file's mode and hash}."""
    return digest(inputs_of(step, tree))


def with_present_keys(part, entries, key_at):
    """Returns the entries, those of the part with the key that key_at(commit) computes by the present list of inputs.
    Where that is None, because the history lacks the commit, the recorded key stays."""
    return [
        dataclasses.replace(entry, key=key_at(entry.commit) or entry.key) if entry.part == part.name else entry
        for entry in entries
    ]


def format_record(entries):
    lines, checksum = [], ""
    for entry in entries:
        fields = dataclasses.asdict(entry)
        checksum = digest([checksum, fields])
        lines.append(json.dumps({**fields, "checksum": checksum}) + "\n")
    return "".join(lines)


def parse_record(text, committed=""):
    """Returns the entries of a record. Raises DamagedRecord if a checksum is wrong, or if the record does not begin with
    the text `committed`: the checksums cannot show that the last lines were removed."""
    if not text.startswith(committed):
        raise DamagedRecord("committed lines were changed or removed")
    entries, checksum = [], ""
    for number, line in enumerate(text.splitlines(), 1):
        try:
            fields = dict(json.loads(line))
            stated = fields.pop("checksum")
            entries.append(Entry(**fields))
        except (ValueError, KeyError, TypeError) as error:
            raise DamagedRecord(f"line {number} is not an entry") from error
        checksum = digest([checksum, fields])
        if stated != checksum:
            raise DamagedRecord(f"line {number} was edited, or a line before it was removed")
    return entries


def runs_of(part, entries):
    """Returns the entries in which the part has passed or failed, with any inputs."""
    return [entry for entry in entries if entry.part == part.name and entry.result != SKIPPED]


def total_in_a_row(part, key, entries):
    """Returns the amount that has passed with this key since the last failure. A failure with other inputs counts too,
    because its fault may be in both."""
    total = 0
    for entry in runs_of(part, entries):
        if entry.result == FAILED:
            total = 0
        elif entry.key == key:
            total += entry.amount
    return total


def total_in_all(part, entries):
    """Returns the amount of all runs of a search, also of those that have found a fault."""
    runs = [run for run in runs_of(part, entries) if run.result == PASSED or run.seconds >= SEARCHED_SECONDS_MIN]
    return part.step.search.unrecorded + sum(run.amount for run in runs)


def has_ended_at_limit(part, key, entries):
    """Returns whether a search is complete although it has missed its goal."""
    search = part.step.search
    if search is None or total_in_all(part, entries) < search.limit:
        return False
    is_unmended = any(run.result == FAILED and run.key == key for run in runs_of(part, entries))
    return not is_unmended and 0 < total_in_a_row(part, key, entries) < search.goal


def is_complete(part, key, entries):
    return total_in_a_row(part, key, entries) >= part.goal or has_ended_at_limit(part, key, entries)


def next_seed(part, entries):
    """Returns a seed that no run has had. But a part that is no search repeats the seed of its failure until it passes,
    so that luck cannot replace a mend."""
    runs = runs_of(part, entries)
    if not part.step.search and runs and runs[-1].result == FAILED:
        return runs[-1].seed
    return max((entry.seed + entry.amount for entry in entries), default=FIRST_SEED)


def expected_seconds(part, entries):
    """Returns the time of the part's last passed run, or the most that a run should take."""
    times = [entry.seconds for entry in runs_of(part, entries) if entry.result == PASSED]
    return times[-1] if times else RUN_SECONDS_MAX


def describe(part, key, entries):
    """Returns the state of a part in words."""
    runs = runs_of(part, entries)
    own = [entry for entry in entries if entry.part == part.name]
    if has_ended_at_limit(part, key, entries):
        words = ["ended at its limit, so README.md must state the rate of faults"]
    elif is_complete(part, key, entries):
        words = ["passed"]
    elif not own:
        words = ["MISSING, never run"]
    elif own[-1].result != PASSED:
        words = [f"MISSING, {own[-1].result} with seed {own[-1].seed}"]
    elif own[-1].key != key:
        words = ["MISSING, its inputs have changed"]
    else:
        words = ["MISSING"]
    failures = [entry for entry in runs if entry.result == FAILED]
    if part.step.search:
        words.append(f"{total_in_a_row(part, key, entries)} of {part.goal} {part.step.search.unit} in a row")
        words.append(f"{total_in_all(part, entries)} in all, failed runs: {len(failures)}")
    if unmended := sum(entry.key == key for entry in failures):
        words.append(f"failed runs with the present inputs: {unmended}")
    if (seconds := expected_seconds(part, entries)) > RUN_SECONDS_MAX:
        words.append(f"took {seconds // 60} minutes, and needs more parts")
    return "; ".join(words)

#!/usr/bin/env python3
"""Reports which part of the server's functions the cluster simulation enters.

Usage: sim_coverage.py [--build DIR] [--missing PATH] [OPTION OF sim_cluster]...
For example: sim_coverage.py --seeds 160 --jobs 8

It needs the programs tidemark and sim_cluster of a release build, and takes little longer than the seeds do: see
tests/sim/cluster/coverage.h. It prints a line for each library. With --missing, it also lists the functions that were
not entered in the files whose paths begin with PATH.

A function counts if it is in this repository and the compiler has kept it. One that is inlined everywhere is a part of
its callers. The code that the simulation replaces, such as that of libcommon/network/rpc, counts as not entered.
"""
import argparse
import collections
import os
import pathlib
import struct
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parent.parent
# These have only the commands other than `tidemark run`.
CLIENTS = ("bench/",) + tuple(
    "tidemark/%s/" % name for name in ("cli", "command", "demo", "doctor", "export", "import", "inspect")
)
RECORD = struct.Struct("=QQ")

Symbol = collections.namedtuple("Symbol", "address size name")


def symbols_of(program):
    """Returns the symbols of a program's code, by their addresses."""
    lines = subprocess.check_output(["nm", "--defined-only", "--numeric-sort", "--print-size", program], text=True)
    rows = (line.split() for line in lines.splitlines())
    return [
        Symbol(int(row[0], 16), int(row[1], 16), row[3])
        for row in rows
        if len(row) == 4 and row[2] in "tT" and ".cold" not in row[3]
    ]


def files_of(program, symbols):
    """Returns the source file of each symbol, or None if this repository does not have it."""
    addresses = "".join("%#x\n" % symbol.address for symbol in symbols)
    output = subprocess.check_output(
        ["addr2line", "--addresses", "--inlines", "-e", program], input=addresses, text=True
    )
    tracked = set(subprocess.check_output(["git", "-C", ROOT, "ls-files"], text=True).splitlines())
    files = []
    for line in output.splitlines():
        if line.startswith("0x"):
            files.append(None)
            continue
        # The last line of an address is that of the outermost function.
        # A compiler cache may have recorded the path in another checkout.
        parts = os.path.normpath(line.split(":")[0]).split("/")
        endings = ("/".join(parts[first:]) for first in range(len(parts)))
        files[-1] = next((ending for ending in endings if ending in tracked), None)
    return files


def neighbors_of(symbols, place):
    return {(offset, symbols[place + offset].name) for offset in (-2, -1, 1, 2) if 0 <= place + offset < len(symbols)}


def functions_in_images(program_symbols, functions, simulation_symbols):
    """Returns the function for each address in the simulation's copies of the program.

    The copies have no debugging information, but the same code. So a symbol is recognized by its name and size, and
    among static functions that agree in both, by its neighbors.
    """
    places = collections.defaultdict(list)
    for place, symbol in enumerate(program_symbols):
        places[symbol.name, symbol.size].append(place)
    found = {}
    for place, symbol in enumerate(simulation_symbols):
        neighbors = neighbors_of(simulation_symbols, place)
        candidates = places[symbol.name, symbol.size]
        best = max(candidates, key=lambda other: len(neighbors & neighbors_of(program_symbols, other)), default=None)
        if best is not None and functions[best] is not None:
            found[symbol.address] = functions[best]
    return found


def symbols_of_images(simulation):
    """Leaves out the simulator, which links some of the program's libraries for its own use."""
    symbols = symbols_of(simulation)
    labels = subprocess.check_output(["nm", "--defined-only", simulation], text=True).splitlines()
    starts = [int(line.split()[0], 16) for line in labels if line.endswith(" image_code")]
    ends = [int(line.split()[0], 16) for line in labels if line.endswith(" image_code_end")]
    return [symbol for symbol in symbols if min(starts) <= symbol.address < max(ends)]


def run(simulation, options, addresses):
    """Runs the seeds. Returns whether they have passed, and the addresses that they have reached."""
    with tempfile.NamedTemporaryFile() as file:
        file.write(b"".join(RECORD.pack(address, 0) for address in sorted(addresses)))
        file.flush()
        status = subprocess.call([simulation, "--coverage", file.name, *options])
        file.seek(0)
        return status == 0, [address for address, was_entered in RECORD.iter_unpack(file.read()) if was_entered]


def library_of(file):
    """Returns the nearest folder above a file that has a CMakeLists.txt."""
    return next(str(folder) for folder in pathlib.Path(file).parents if (ROOT / folder / "CMakeLists.txt").exists())


def print_share(name, functions, entered):
    count = len(functions & entered)
    print("%-32s %5d of %5d  %5.1f %%" % (name, count, len(functions), 100 * count / len(functions)))


def report(functions, entered, missing_prefix):
    missing = collections.defaultdict(list)
    for file, name in sorted(functions - entered):
        if missing_prefix is not None and file.startswith(missing_prefix):
            missing[file].append(name)
    for file, names in missing.items():
        print("%s: %s" % (file, " ".join(names)))
    server = {function for function in functions if not function[0].startswith(CLIENTS)}
    libraries = collections.defaultdict(set)
    for function in server:
        libraries[library_of(function[0])].add(function)
    for library in sorted(libraries, key=lambda name: (len(libraries[name] - entered), name)):
        print_share(library, libraries[library], entered)
    print_share("the program", functions, entered)
    print_share("the server", server, entered)


def main():
    parser = argparse.ArgumentParser(usage=__doc__, allow_abbrev=False)
    parser.add_argument("--build", type=pathlib.Path, default=ROOT / "build/release")
    parser.add_argument("--missing")
    arguments, options = parser.parse_known_args()
    program, simulation = arguments.build / "bin/tidemark", arguments.build / "bin/sim_cluster"

    symbols = symbols_of(program)
    # The compiler's variants of a function have a suffix, such as ".part.0".
    functions = [
        (file, symbol.name.split(".")[0]) if file else None for symbol, file in zip(symbols, files_of(program, symbols))
    ]
    by_address = functions_in_images(symbols, functions, symbols_of_images(simulation))
    has_passed, reached = run(simulation, options, by_address)
    report(set(functions) - {None}, {by_address[address] for address in reached}, arguments.missing)
    return 0 if has_passed else 1


if __name__ == "__main__":
    sys.exit(main())

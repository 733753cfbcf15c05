"""The folders and files of each large library keep the order that its README states.

A library states its order in the first table under the heading "Layers", from the top down. The first cell of a row
names folders and files, relative to src/ or to the library:

    ## Layers

    | layer | content |
    |---|---|
    | `querier.c` | the routes |
    | `loki/`, `tempo/` | one API each |
    | `src/` | all other files directly in src/ |

- Each folder is named, and stays whole. Two folders in one row do not use each other.
- Files directly in src/ can be named, also by patterns such as `read_*.c`. Those in one row may use each other.
  `x.h` and `x_private.h` go with `x.c`, unless they are named.
- A file uses another one if it includes or imports it, or names a function or variable that the other one defines.
  It may only use its own layer and the rows below. Public headers have no layer: every file may include them.
- If the section says "The files form no cycle", that is checked, too. A library with a single layer must say so.

The test reads the sources as text, and relies on the formatting of clang-format."""
import collections
import fnmatch
import functools
import graphlib
import posixpath
import re
import unittest

from test_layout import files, read

# Up to this size, a reader can survey a library without a map. Tests, fuzz targets and benchmarks do not count.
SMALL_LIBRARY_LINES_MAX = 5000
NO_CYCLE = "The files form no cycle"

COMMENT_OR_LITERAL = re.compile(r"""(?s)/\*.*?\*/|//[^\n]*|'(?:\\.|[^'\\])*'|"(?:\\.|[^"\\])*\"""")
ATTRIBUTE = re.compile(r"(?:TIDE_PRINTF\(.*?\)|__attribute__\(\(.*?\)\)+)\s*")
# A definition begins in the first column, and so do the braces around the body of a function.
FUNCTION = re.compile(r"(?m)^(?=\w)(?P<type>[^(){};=#]*?)\b(?P<name>\w+)\([^{};]*\)\n(?P<body>\{\n(?:.*\n)*?\})")
VARIABLE = re.compile(r"(?m)^(?!typedef|extern)(?P<type>\w[^(){};=\n]*[ *])(?P<name>\w+)(?:\[[^\]]*\])*(?: =|;)")
MACRO = re.compile(r"(?m)^#define (?P<name>\w+)(?P<body>(?:.*\\\n)*.*)")
# Members and the tags of types may be named like a function. They keep their prefix, and so never equal its name.
NAME = re.compile(r"(?:\.|->|struct |enum |union )?\w+")
INCLUDE = re.compile(r'#include "([^"]+)"')
IMPORT = re.compile(r"""\b(?:from|import)[ (]*["'](\.[^"']*)["']""")


@functools.cache
def large_libraries():
    """Returns {library: its source files}. A library is a folder with a CMakeLists.txt and a folder src/."""
    sources = files("*.c", "*.cc", "*.h", "*.ts", "*.tsx")
    with_src = {name.split("/src/")[0] for name in sources if "/src/" in name}
    libraries = with_src & {posixpath.dirname(name) for name in files("*/CMakeLists.txt")}
    found = collections.defaultdict(list)
    for name in sources:
        library = max((each for each in libraries if name.startswith(each + "/")), key=len, default=None)
        if library is not None and not name[len(library) :].startswith(("/test/", "/fuzz/", "/bench/")):
            found[library].append(name)
    return {
        library: names
        for library, names in found.items()
        if sum(read(name).count("\n") for name in names) > SMALL_LIBRARY_LINES_MAX
    }


def is_public(file):
    return "/include/" in file


def is_typescript(file):
    return file.endswith((".ts", ".tsx"))


def names_in(code):
    return set(NAME.findall(code))


def definitions(code):
    """Returns the functions and variables of a C file as two sets: the static ones, and the others."""
    static, external = set(), set()
    for match in [*FUNCTION.finditer(code), *VARIABLE.finditer(code)]:
        words = match["type"].split()
        if words in (["struct"], ["enum"], ["union"]):  # This only declares a type.
            continue
        (static if "static" in words else external).add(match["name"])
    return static, external


def included(file, sources):
    """Returns the files among the sources that a file includes or imports."""
    found = []
    for target in (IMPORT if is_typescript(file) else INCLUDE).findall(read(file)):
        beside = posixpath.normpath(posixpath.join(posixpath.dirname(file), target))
        candidates = [name for name in (beside, beside + ".ts", beside + ".tsx") if name in sources]
        if not candidates:  # The compiler searches the include path next. The shortest path is nearest to its roots.
            candidates = sorted((name for name in sources if name.endswith("/" + target)), key=len)
        found += candidates[:1]
    return found


def reachable(starts, successors):
    found, waiting = set(starts), list(starts)
    while waiting:
        new = set(successors(waiting.pop())) - found
        found |= new
        waiting += new
    return found


def symbol_uses(sources, includes):
    """Yields (file, other file, name) for each function or variable of another C file that a C file names.

    Inline functions and macros become part of the file that uses them, so what they name counts for that file."""
    code = {name: ATTRIBUTE.sub("", COMMENT_OR_LITERAL.sub("", read(name))) for name in sources}
    defined_in, static, expansions = {}, {}, collections.defaultdict(set)
    for file, text in code.items():
        if file.endswith(".h"):
            for match in [*FUNCTION.finditer(text), *MACRO.finditer(text)]:
                expansions[match["name"]] |= names_in(match["body"])
        else:
            static[file], external = definitions(text)
            defined_in.update(dict.fromkeys(external, file))

    names = {file: names_in(text) for file, text in code.items()}
    for file in static:
        headers = reachable(includes[file], includes.get)
        used = reachable(names[file] - static[file], lambda name: expansions.get(name, ()))
        for name in sorted(used & defined_in.keys()):
            # Without the prefix, a name may be that of a local variable, unless a header declares it.
            if name.startswith("tide_") or any(name in names[header] for header in headers):
                yield file, defined_in[name], name


@functools.cache
def uses(library):
    """Returns {(file, file that it uses): [how]} for the files of a library. Including a public header is no use."""
    sources = large_libraries()[library]
    includes = {file: included(file, sources) for file in sources}
    found = collections.defaultdict(list)
    for file in sources:
        for other in includes[file]:
            if not is_public(other):
                found[file, other].append("include")
    for file, other, name in symbol_uses([name for name in sources if not is_typescript(name)], includes):
        if other != file:
            found[file, other].append(name)
    return found


def layers_section(library):
    """Returns the text under the heading "Layers" of a README, or an empty one."""
    return read(library + "/README.md").partition("\n## Layers\n")[2].split("\n## ")[0]


def promises_no_cycle(library):
    return NO_CYCLE in " ".join(layers_section(library).split())


# `row` counts from the top. `folder` tells apart the folders of one row.
Layer = collections.namedtuple("Layer", "row folder")


def layers(library):
    """Returns {file: its Layer}, and a list of the mistakes in the README."""
    table = re.search(r"(?m)(^\|.*\n)+", layers_section(library))
    if table is None:
        return {}, ['it needs a heading "## Layers" with a table of its folders, from the top down']
    rows = [re.findall(r"`([^`]+)`", line.split("|")[1]) for line in table[0].splitlines()[2:]]
    sources = [name for name in large_libraries()[library] if not is_public(name)]
    src = library + "/src"
    in_src = [name for name in sources if posixpath.dirname(name) == src]
    folders = {posixpath.dirname(name) for name in sources}

    row_of, mistakes = {}, []  # The keys are folders and files.
    for row, places in enumerate(rows):
        for place in places:
            paths = [posixpath.normpath(posixpath.join(base, place)) for base in (src, library)]
            if place.endswith("/"):
                matches = [path for path in paths if path in folders]
            else:
                matches = [name for path in paths for name in fnmatch.filter(in_src, path)]
            if not matches:
                mistakes.append(f"`{place}` is neither a folder with sources nor a file directly in src/")
            mistakes += [f"{match} is named twice" for match in matches if match in row_of]
            row_of.update(dict.fromkeys(matches, row))

    found = {}
    for name in sources:
        folder = posixpath.dirname(name)
        implementation = re.sub(r"(_private)?\.h$", ".c", name)
        place = next((each for each in (name, implementation, folder) if each in row_of), None)
        if place is None:
            mistakes.append(f"the table of layers lacks {name if folder == src else folder + '/'}")
        else:
            found[name] = Layer(row_of[place], folder)
    if len(set(found.values())) == 1 and not promises_no_cycle(library):
        mistakes.append(f'a single layer orders nothing: name more, or say "{NO_CYCLE}"')
    return found, sorted(set(mistakes))


def cycle(library):
    """Returns files of which each uses the next and the last is the first, or an empty list."""
    graph = graphlib.TopologicalSorter()
    for file, other in uses(library):
        graph.add(other, file)
    try:
        graph.prepare()
    except graphlib.CycleError as error:
        return error.args[1]
    return []


class Folders(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.libraries = sorted(large_libraries())

    def assert_none(self, problems, advice):
        if problems:
            self.fail("\n".join([advice, *problems]))

    def test_each_large_library_states_its_layers(self):
        self.assert_none(
            [f"{library}/README.md: {mistake}" for library in self.libraries for mistake in layers(library)[1]],
            f"A library of more than {SMALL_LIBRARY_LINES_MAX} lines states its layers, as {__file__} describes.",
        )

    def test_a_file_uses_only_its_own_layer_and_those_below(self):
        upward = []
        for library in self.libraries:
            layer = layers(library)[0]
            for (file, other), how in uses(library).items():
                if file not in layer or other not in layer:  # The test above reports these.
                    continue
                if layer[other] != layer[file] and layer[other].row <= layer[file].row:
                    upward.append(f"{file} uses {other}: {', '.join(how)}")
        self.assert_none(upward, 'These uses go against "Layers" in the README. Move the code to where it belongs.')

    def test_files_form_no_cycle_where_the_readme_says_so(self):
        promising = [library for library in self.libraries if promises_no_cycle(library)]
        self.assertLessEqual({"ingester", "querier"}, set(promising))
        cycles = [cycle(library) for library in promising]
        self.assert_none([" uses ".join(each) for each in cycles if each], f'The README says "{NO_CYCLE}".')

    def test_the_sources_are_understood(self):
        """If a pattern above stopped matching, the other tests would pass without having seen anything."""
        self.assertLessEqual(
            {"ingester", "querier", "tidemark", "web", "signals/metrics/promql"}, large_libraries().keys()
        )
        for library in self.libraries:
            with self.subTest(library):
                found = [how for each in uses(library).values() for how in each]
                self.assertGreater(found.count("include"), 5)
                if not any(is_typescript(name) for name in large_libraries()[library]):
                    self.assertGreater(len(set(found)), 20)
        print(f"Read {sum(len(large_libraries()[each]) for each in self.libraries)} files.")


if __name__ == "__main__":
    unittest.main()

"""The source tree keeps the rules of ARCHITECTURE.md, and the links between documents lead somewhere."""
import functools
import pathlib
import re
import subprocess
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
SYSTEM_HEADERS = re.compile(r"(std\w+|assert|errno|float|inttypes|limits|math|pthread|signal|string|time|sys/\w+)\.h")
NAMING_PAGES = "*.c *.h *.cc *.proto *.py *.sh *.ts *.tsx *.yaml *.yml *.json *.tpl *.txt *.service *.1 *.md".split()


@functools.cache
def files(*patterns):
    names = subprocess.check_output(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard", *patterns], cwd=ROOT, text=True
    )
    return [name for name in names.splitlines() if (ROOT / name).exists()]


@functools.cache
def read(name):
    return (ROOT / name).read_text(encoding="utf-8")


def shipped(*patterns):
    """Returns the files that are part of the program. The libraries in bench/ are, but not the benchmarks of one."""
    return [name for name in files(*patterns) if not re.search(r"^(tests|bench/micro)/|/(test|fuzz|bench)/", name)]


def section_of(page, heading):
    return read(page).split("\n## %s\n" % heading)[1].split("\n## ")[0]


def includes(name):
    return re.findall(r'(?m)^#include ["<]([^">]+)', read(name))


def without_code(text):
    return re.sub(r"(?ms)^\s*```.*?^\s*```", "", text)


def anchor_of(heading):
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


@functools.cache
def anchors(path):
    """Returns the anchors that GitHub gives to the headings of a page."""
    headings = re.findall(r"(?m)^#+ (.*)", without_code(path.read_text(encoding="utf-8")))
    return {anchor_of(heading) for heading in headings}


class Layout(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        section = section_of("ARCHITECTURE.md", "All libraries")
        cls.folders = re.findall(r"(?m)^\| \[([\w/]+)\]", section)  # From the top down.
        cls.headers = {name.split("/include/")[1]: name.split("/include/")[0] for name in files("*/include/*.h")}

    def test_every_library_is_listed(self):
        self.assertEqual(set(self.headers.values()) - set(self.folders), set())
        self.assertEqual([folder for folder in self.folders if not (ROOT / folder).is_dir()], [])

    def test_the_map_is_short_and_has_every_library(self):
        parts = re.findall(r"(?m)^\| \[(\w+)\]", section_of("ARCHITECTURE.md", "Map"))
        self.assertCountEqual(parts, {folder.split("/")[0] for folder in self.folders})
        self.assertLessEqual(len(parts), 15)

    def test_the_groups_of_libcommon_are_as_its_readme_says(self):
        rows = re.findall(r"(?m)^\| `(\w+)/` \|[^|]*\|([^|]*)\|([^|]*)\|$", read("libcommon/README.md"))
        listed = ["libcommon/" + path for _, libraries, _ in rows for path in re.findall(r"\]\((.*?)\)", libraries)]
        self.assertCountEqual(listed, [folder for folder in self.folders if folder.startswith("libcommon/")])
        for group, libraries, uses in rows:
            with self.subTest(group=group):
                self.assertEqual(set(re.findall(r"\]\((\w+)/", libraries)), {group})
                headers = [header for name in shipped("libcommon/%s/*.[ch]" % group) for header in includes(name)]
                used = {self.headers.get(header, "") for header in headers}
                groups = {folder.split("/")[1] for folder in used if folder.startswith("libcommon/")}
                self.assertCountEqual(re.findall(r"\w+", uses), groups - {group})

    def test_a_library_includes_only_those_below_it(self):
        upward, checked = [], 0
        for name in shipped("*.c", "*.h", "*.cc", ":!packaging"):
            folder = max((folder for folder in self.folders if name.startswith(folder + "/")), key=len, default=None)
            self.assertIsNotNone(folder, name + " is in no library")
            checked += 1
            above = self.folders[: self.folders.index(folder)]
            upward += [
                "%s includes %s" % (name, header) for header in includes(name) if self.headers.get(header) in above
            ]
        self.assertEqual(upward, [])
        self.assertGreater(checked, 500)

    def test_the_shared_libraries_are_below_all_signals(self):
        last_signal = max(i for i, folder in enumerate(self.folders) if folder.startswith("signals/"))
        self.assertEqual(
            [
                folder
                for folder in self.folders[:last_signal]
                if folder.startswith(("ingester", "compactor", "libcommon/"))
            ],
            [],
        )

    def test_public_headers_include_no_third_party_or_generated_header(self):
        """The header of `proto` goes with the generated code, and counts as generated."""
        own = {header: folder for header, folder in self.headers.items() if folder != "proto"}
        foreign = [
            "%s includes %s" % (name, header)
            for name, folder in own.items()
            for header in includes(folder + "/include/" + name)
            if header not in own and not SYSTEM_HEADERS.fullmatch(header)
        ]
        self.assertEqual(foreign, [])

    def test_one_file_sees_the_private_fields_of_libraft(self):
        """All other files have a pointer to void, so they would have to name the type.

        The reproductions of libraft's defects are programs of their own."""
        sources = files("*.c", "*.h", "*.cc", ":!libcommon/clustering/raft/test/libraft")
        naming = [name for name in sources if re.search(r"\bstruct\s+raft\b", read(name))]
        self.assertEqual(naming, ["libcommon/clustering/raft/src/group/libraft.c"])

    def test_threads_come_from_a_parallel_loop_or_a_worker(self):
        """The README of libcommon/foundation/base says why the others are exempt."""
        starting = [name for name in shipped("*.c", "*.h", "*.cc") if "pthread_create(" in read(name)]
        self.assertCountEqual(
            starting,
            [
                "bench/loadtest/src/queries/query_load.c",
                "bench/loadtest/src/run/flush.c",
                "bench/loadtest/src/run/progress.c",
                "bench/loadtest/src/store/freshness_probe.c",
                "bench/loadtest/src/store/processes.c",
                "bench/loadtest/src/writes/push_sender.c",
                "bench/loadtest/src/writes/sender.c",
                "libcommon/foundation/base/src/thread.c",
                "libcommon/foundation/base/src/worker.c",
                "libcommon/network/http/src/event_loop.c",
                "libcommon/network/http/src/worker_pool.c",
                "libcommon/clustering/raft/src/log/wal.c",
                "libcommon/clustering/raft/src/node/group_event_loop.c",
                "libcommon/network/rpc/src/grpc_runtime.c",
                "libcommon/network/rpc/src/tcp/event_loop.c",
                "tidemark/src/run.c",  # Waits for signals until the process ends.
            ],
        )

    def test_only_its_own_folder_sees_the_state_of_a_folder_of_the_ingester(self):
        uses = [
            (pathlib.PurePath(name).parent.name, pathlib.PurePath(header).name.removesuffix("_state_private.h"), name)
            for name in files("ingester/src/*")
            for header in includes(name)
            if header.endswith("_state_private.h")
        ]
        self.assertEqual([name for folder, owner, name in uses if folder != owner], [])
        self.assertLessEqual({"replica", "quota", "blocks", "repair", "service"}, {owner for _, owner, _ in uses})

    def test_only_the_folder_shard_takes_the_lock_of_a_state(self):
        """The others would have to name the field `lock` in a call for a read-write lock. The flusher has one, too."""
        taking = r"pthread_rwlock_\w+\(\s*&(?![\w>-]*flusher->lock\b)[^,;]*(?:->|\.)lock\)"
        names = [name for name in files("ingester/src/*") if re.search(taking, read(name))]
        self.assertEqual([name for name in names if not name.startswith("ingester/src/shard/")], [])
        self.assertIn("ingester/src/shard/state_readers.c", names)

    def test_no_comment_begins_with_of(self):
        """It would lack its subject, which the reader has to guess from the name of the field."""
        sources = files("*.c", "*.h", "*.proto")
        self.assertEqual([name for name in sources if re.search(r"(/\*|//) Of ", read(name))], [])

    def test_only_the_table_lists_promql_functions(self):
        """Code that treats several functions alike asks for a column of the table, which no new row can omit."""
        table = read("signals/metrics/promql/include/tide/promql/function_table.h")
        ids = set(re.findall(r"(?m)^    X\((\w+),", table))
        sources = shipped("*.c", "*.h")
        named = {name: sorted(ids.intersection(re.findall(r"\bTIDE_FN_(\w+)", read(name)))) for name in sources}
        self.assertGreater(len(ids), 80)
        self.assertIn(["LOGQL"], named.values())
        self.assertEqual({name: found for name, found in named.items() if len(found) > 1}, {})

    def test_the_program_reads_each_knob_and_sets_none(self):
        table = read("libcommon/foundation/base/include/tide/base/knob_table.h")
        rows = set(re.findall(r"(?m)^    X\((\w+),", table))
        sources = shipped("*.c", "*.h")
        code = {name: re.sub(r"(?s)/\*.*?\*/", "", read(name)) for name in sources if "tide_knobs" in read(name)}
        used = {row for text in code.values() for row in re.findall(r"\btide_knobs\.(\w+)", text)}
        self.assertGreater(len(rows), 200)
        self.assertEqual(rows - used, set())
        changing = r"(?<!&)&tide_knobs|\btide_knobs\b(?!\.)|\btide_knobs\.\w+\s*([-+*/|&]?=(?!=)|\+\+|--)"
        self.assertCountEqual(
            [name for name, text in code.items() if re.search(changing, text)],
            ["libcommon/foundation/base/include/tide/base/knobs.h", "libcommon/foundation/base/src/knobs.c"],
        )

    def test_links_lead_to_a_file_and_its_heading(self):
        broken, checked = [], 0
        for name in files("*.md"):
            for target in re.findall(r"\]\(([^):\s]+)\)", re.sub(r"`[^`\n]*`", "", without_code(read(name)))):
                file, _, anchor = target.partition("#")
                path = (ROOT / name).parent / file if file else ROOT / name
                checked += 1
                if not path.exists() or (anchor and path.suffix == ".md" and anchor not in anchors(path)):
                    broken.append("%s: %s" % (name, target))
        self.assertEqual(broken, [])
        self.assertGreater(checked, 100)

    def test_the_pages_that_sources_and_messages_name_exist(self):
        """A page is named by its path from the root. Its anchor may follow, or its heading in quotation marks."""
        page = r"(?P<path>docs/[\w/-]+\.md)"
        before = r'(?:\\?"(?P<heading_before>[A-Z][^"\\]*)\\?" in )?'
        after = r'(?:#(?P<anchor>[\w-]+)|, \\?"(?P<heading_after>[A-Z][^"\\]*)\\?")?'
        broken, checked = [], 0
        for name in files(*NAMING_PAGES, ":!CHANGELOG.md"):
            if "docs/" not in read(name):
                continue
            # Joins the lines of a C string and of a comment.
            text = re.sub(r"\n *(?:\* |# )?", " ", re.sub(r'"\n *"', "", read(name)))
            for found in re.finditer(before + r"(?<![\w/-])" + page + after, text):
                heading = found["heading_before"] or found["heading_after"]
                anchor = anchor_of(heading) if heading else found["anchor"]
                checked += 1
                if not (ROOT / found["path"]).exists() or (anchor and anchor not in anchors(ROOT / found["path"])):
                    broken.append("%s: %s" % (name, found[0]))
        self.assertEqual(broken, [])
        self.assertGreater(checked, 300)


if __name__ == "__main__":
    unittest.main()

"""Compares the program of the preset arm64, under qemu-user, with that of this machine, and runs its packages.
`scripts/test.sh arm64` builds both first. ARM64_QUERIES sets the number of generated queries, and TEST_SEED their
seed."""
import contextlib
import io
import json
import os
import pathlib
import re
import subprocess
import tarfile
import tempfile
import unittest

import golden
from dataset import START_MS, Dataset
from differential import fixed, generated
from native import NativeData
from seed import SEED
from test_shardings import Asker
from tidemark import PROGRAM, Tidemark, v1_series
from waiting import TIMEOUT_S

ROOT = pathlib.Path(__file__).resolve().parents[2]
EMULATED = str(ROOT / "build/arm64/bin/tidemark-emulated")


def output(*words):
    return subprocess.check_output(words, text=True)


def temporary_folder(add_cleanup):
    folder = tempfile.TemporaryDirectory(prefix="tidemark-arm64-")
    add_cleanup(folder.cleanup)
    return pathlib.Path(folder.name)


def process(program, **options):
    tide = Tidemark(**options)
    tide.program = str(program)
    return tide


def sweeps():
    """Yields queries that call the functions of the C library with 40,000 arguments each. Few of their results may
    differ."""
    forms = [
        "%s(vector(X))" % name
        for name in "exp ln log2 log10 sin cos tan asin acos atan sinh cosh tanh asinh acosh atanh".split()
    ]
    forms += [
        "X ^ 1.7",
        "X atan2 0.3",
        "histogram_quantile(X / 3, sum(size_bytes @ start()))",
        "histogram_fraction(0, X, sum(wait_seconds @ start()))",
    ]
    start = START_MS // 1000 + 3600
    for form in forms:
        for offset in (0, 1, 2, 30):
            yield {
                "query": form.replace("X", "((time() - %d) / 1000 + %d)" % (start, offset)),
                "start": start,
                "end": start + 1000,
                "step": "0.1",
            }


class Architectures(unittest.TestCase):
    def exchange(self, writer, reader):
        folder = temporary_folder(self.addCleanup) / "golden"
        golden.write(writer, folder)
        golden.check(self, reader, folder)

    def test_arm64_reads_the_files_of_amd64(self):
        self.exchange(PROGRAM, EMULATED)

    def test_amd64_reads_the_files_of_arm64(self):
        self.exchange(EMULATED, PROGRAM)

    def test_promql_answers_have_the_same_bytes(self):
        data = Dataset(SEED)
        bodies = [*data.bodies(), *NativeData(data).bodies()]
        queries = [
            *fixed(SEED, True),
            *generated(SEED, int(os.environ.get("ARM64_QUERIES", "1000")), data.families, ()),
            *sweeps(),
        ]
        with contextlib.ExitStack() as stack:
            askers = []
            for program in (PROGRAM, EMULATED):
                tide = stack.enter_context(process(program, config="query: {timeout: %ds}" % TIMEOUT_S))
                for body in bodies:
                    self.assertEqual(tide.write(body).status, 204)
                askers.append(Asker(tide))
                askers[-1].connection.timeout = TIMEOUT_S
                stack.callback(askers[-1].connection.close)
            different, with_result = [], 0
            for params in queries:
                amd64, arm64 = (asker.ask(params) for asker in askers)
                with_result += b'"result":[{' in amd64[1]
                if amd64 != arm64:
                    at = max(0, len(os.path.commonprefix([amd64[1], arm64[1]])) - 30)
                    different.append(
                        "%s\n  amd64: %s\n  arm64: %s" % (params, amd64[1][at : at + 60], arm64[1][at : at + 60])
                    )
        print("%d queries, %d with a result, %d different" % (len(queries), with_result, len(different)))
        self.assertGreater(with_result, len(queries) // 4)
        self.assertEqual(len(different), 0, "seed %d:\n%s" % (SEED, "\n".join(different[:50])))


class Packages(unittest.TestCase):
    """This machine has no libraries for arm64, so a program only starts if its package has all that it needs."""

    @classmethod
    def setUpClass(cls):
        cls.folder = temporary_folder(cls.addClassCleanup)
        subprocess.run([ROOT / "scripts/package.sh", "--arm64", cls.folder], check=True)

    def write_and_read(self, program, *prefix):
        with process(program, prefix=["qemu-aarch64", *map(str, prefix)]) as tide:
            self.assertEqual(tide.write(v1_series({"__name__": "x"}, [(1000, 42.0)])).status, 204, tide.log_tail())
            self.assertEqual(tide.query("x", 1)[0]["value"][1], "42")
            self.assertEqual(tide.stop(), 0)

    def test_debian_package(self):
        """apt can install it on a Debian for arm64 that has nothing, and chooses a package for each library of the
        program."""
        (deb,) = self.folder.glob("tidemark_*_arm64.deb")
        apt = [
            ROOT / "scripts/private-apt.sh",
            self.folder / "apt",
            "bookworm",
            "apt-get",
            "-oAPT::Architecture=arm64",
            "-oAPT::Architectures=arm64",
        ]
        output(*apt, "update")
        chosen = re.findall(r"(?m)^Inst (\S+)", output(*apt, "install", "--simulate", "--no-install-recommends", deb))
        output("dpkg-deb", "--extract", deb, self.folder / "deb")
        program = self.folder / "deb/usr/bin/tidemark"
        sysroot = ROOT / "build/arm64-sysroot"
        files = "".join(
            path.read_text(encoding="utf-8") for path in sysroot.glob("var/lib/dpkg/info/*.list") if path.stem in chosen
        )
        needed = re.findall(r"NEEDED +(\S+)", output("aarch64-linux-gnu-objdump", "-p", program))
        self.assertIn("libc.so.6", needed)
        self.assertEqual([library for library in needed if "/%s\n" % library not in files], [])
        self.write_and_read(program, "-L", sysroot)

    def test_image(self):
        with tarfile.open(*self.folder.glob("*-image-arm64.tar")) as layout:
            (manifest,) = json.load(layout.extractfile("manifest.json"))
            self.assertEqual(json.load(layout.extractfile(manifest["Config"]))["architecture"], "arm64")
            with tarfile.open(fileobj=io.BytesIO(layout.extractfile(*manifest["Layers"]).read())) as layer:
                layer.extractall(self.folder / "container")
        self.assertIn(
            "======== gnutls28 ",
            (self.folder / "container/usr/share/doc/tidemark/copyright.bundled").read_text(encoding="utf-8"),
        )
        self.write_and_read(self.folder / "container/usr/bin/tidemark", "-L", self.folder / "container")

    def test_archive(self):
        with tarfile.open(*self.folder.glob("*-linux-arm64.tar.gz")) as archive:
            archive.extractall(self.folder / "archive")
        (root,) = self.folder.glob("archive/*")
        libraries = root / "lib/tidemark"
        # The launcher gets as far as the loader, which the kernel cannot start unless it has a handler for arm64.
        launcher = subprocess.run(
            ["qemu-aarch64", root / "bin/tidemark", "--version"], check=False, capture_output=True, text=True
        )
        self.assertRegex(
            launcher.stdout + launcher.stderr, r"^tidemark \d|lib/tidemark/loader/tidemark: Exec format error"
        )
        self.write_and_read(libraries / "tidemark", libraries / "loader/tidemark", "--library-path", libraries)


if __name__ == "__main__":
    unittest.main()

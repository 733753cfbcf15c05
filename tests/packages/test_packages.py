"""The packages of scripts/package.sh run on a bare Debian, with a read-only root, and in a root directory with nothing
else."""
import hashlib
import json
import os
import pathlib
import re
import shlex
import shutil
import socket
import subprocess
import tarfile
import tempfile
import unittest

import debian
from cluster import mounts_allowed
from tidemark import PROGRAM, Tidemark, free_port, v1_series

ROOT = pathlib.Path(__file__).resolve().parents[2]


def run(*words, **options):
    """Runs a command and returns its output. Raises with the output if it fails."""
    result = subprocess.run(
        [str(word) for word in words],
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        check=False,
        **options,
    )
    if result.returncode != 0:
        raise RuntimeError("%s exits with %d:\n%s" % (words, result.returncode, result.stdout[-4000:]))
    return result.stdout


class Confined(Tidemark):
    """A process in another root directory. `setup` has shell commands that prepare its mounts, which end with the
    process. The directory is $0 there."""

    def __init__(self, root, words, user="0:0", setup="", env=None):
        super().__init__(data_dir=str(root), port=free_port(), env=env)
        self.words = [
            "unshare",
            "--mount",
            "sh",
            "-ec",
            'mount -t proc proc "$0/proc"; %s exec chroot --userspec=%s "$0" "$@"' % (setup, user),
            str(root),
            *words,
        ]

    def command(self):
        return self.words


@unittest.skipUnless(
    os.geteuid() == 0 and mounts_allowed(), "needs permissions to install packages, mount and change the root directory"
)
class Packages(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = tempfile.TemporaryDirectory(prefix="tidemark-packages-")
        cls.addClassCleanup(folder.cleanup)
        cls.folder = pathlib.Path(folder.name)
        cls.folder.chmod(0o755)
        cls.system = cls.folder / "debian"
        with subprocess.Popen(debian.bootstrap(cls.system)) as bootstrap:
            run(ROOT / "scripts/package.sh", cls.folder)
        if bootstrap.returncode != 0:
            raise RuntimeError("mmdebstrap exits with %d" % bootstrap.returncode)

    def package(self, pattern):
        found = list(self.folder.glob(pattern))
        self.assertEqual(len(found), 1, found)
        return found[0]

    def write_and_read(self, tide):
        self.assertEqual(tide.write(v1_series({"__name__": "x"}, [(1000, 42.0)])).status, 204, tide.log_tail())
        self.assertEqual(tide.query("x", 1)[0]["value"][1], "42")

    def of_process(self, tide, name):
        return pathlib.Path("/proc/%d/%s" % (tide.process.pid, name)).read_text(encoding="ascii")

    def check_licences(self, folder, bundled):
        """One of each kind: Tidemark's own, a static library, inline code, an npm package and a shared library, with
        the full texts."""
        expected = {
            "copyright": ["Apache License"],
            "copyright.web": ["======== preact "],
            "copyright.linked": ["======== raft ", "======== xxhash ", "GNU LESSER GENERAL PUBLIC LICENSE"],
        }
        if bundled:
            expected["copyright.bundled"] = ["======== gnutls28 ", "GNU LESSER GENERAL PUBLIC LICENSE"]
        for name, parts in expected.items():
            text = (folder / name).read_text(encoding="utf-8")
            self.assertEqual([part for part in parts if part not in text], [], name)

    def check_documents(self, folder):
        """All of docs/ is there, and each link leads to an installed file."""
        names = [path.relative_to(ROOT / "docs") for path in (ROOT / "docs").rglob("*")]
        self.assertEqual([name for name in [*names, "CHANGELOG.md", "SECURITY.md"] if not (folder / name).exists()], [])
        broken = []
        for page in folder.rglob("*.md"):
            prose = re.sub(r"(?ms)^ *```.*?^ *```|`[^`\n]*`", "", page.read_text(encoding="utf-8"))
            targets = re.findall(r"\]\(([^):#\s]+)[)#]", prose)
            broken += ["%s: %s" % (page.name, target) for target in targets if not (page.parent / target).exists()]
        self.assertEqual(broken, [])

    def test_checksums(self):
        checked = re.findall(
            r"(?m)^(.*): OK$",
            run("sha256sum", "--check", "SHA256SUMS", cwd=self.folder, env=dict(os.environ, LC_ALL="C")),
        )
        self.assertEqual(set(checked), {file.name for file in self.folder.glob("tidemark[-_]*")})

    def test_debian_package_on_a_bare_system(self):
        (self.system / "tidemark.deb").write_bytes(self.package("tidemark_*.deb").read_bytes())
        run(
            "chroot",
            self.system,
            "apt-get",
            "install",
            "--yes",
            "--no-install-recommends",
            "-o",
            "DPkg::Options::=--force-unsafe-io",
            "/tidemark.deb",
            env=dict(os.environ, DEBIAN_FRONTEND="noninteractive"),
        )
        self.assertEqual(run("chroot", self.system, "tidemark", "--version"), run(PROGRAM, "--version"))
        self.check_licences(self.system / "usr/share/doc/tidemark", bundled=False)
        self.check_documents(self.system / "usr/share/doc/tidemark")

        unit = dict(
            line.split("=", 1)
            for line in (self.system / "usr/lib/systemd/system/tidemark.service")
            .read_text(encoding="ascii")
            .splitlines()
            if "=" in line and not line.startswith("#")
        )
        run("chroot", self.system, "test", "-x", shlex.split(unit["ExecReload"])[0])
        self.assertEqual(unit["StartLimitIntervalSec"], "0", "a limit also refuses starts by hand")
        config = self.system / "etc/tidemark/tidemark.yaml"
        self.assertEqual(config.stat().st_mode & 0o777, 0o640)
        # What systemd does for StateDirectory=.
        run(
            "chroot",
            self.system,
            "install",
            "-d",
            "-m",
            unit["StateDirectoryMode"],
            "-o",
            unit["User"],
            "/var/lib/" + unit["StateDirectory"],
        )
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.bind(str(self.system / "run/notify"))
            manager.settimeout(60)
            (self.system / "run/notify").chmod(0o666)
            tide = Confined(
                self.system,
                shlex.split(unit["ExecStart"]),
                "%s:%s" % (unit["User"], unit["Group"]),
                env={"NOTIFY_SOCKET": "/run/notify"},
            )
            self.addCleanup(tide.close)
            config.write_text(
                config.read_text(encoding="ascii") + 'http: {listen: "127.0.0.1:%d"}\n' % tide.port, encoding="ascii"
            )
            tide.launch()
            self.assertEqual(manager.recv(100), b"READY=1")
            self.write_and_read(tide)
            self.assertNotIn("Uid:\t0", self.of_process(tide, "status"))
            self.assertEqual(tide.stop(), 0)
            self.assertEqual(manager.recv(100), b"STOPPING=1")

        run("chroot", self.system, "dpkg", "--purge", "tidemark")
        self.assertFalse(config.exists())
        self.assertTrue((self.system / "var/lib/tidemark/shards").exists(), "the data are kept")

    def test_image_with_a_read_only_root(self):
        with tarfile.open(self.package("*-image.tar")) as layout:

            def blob(about):
                data = layout.extractfile("blobs/sha256/" + about["digest"][7:]).read()
                self.assertEqual((hashlib.sha256(data).hexdigest(), len(data)), (about["digest"][7:], about["size"]))
                return data

            entry = json.load(layout.extractfile("index.json"))["manifests"][0]
            # Podman reads the first name, and Docker the second.
            self.assertEqual(
                [entry["annotations"]["org.opencontainers.image.ref.name"]],
                json.load(layout.extractfile("manifest.json"))[0]["RepoTags"],
            )
            manifest = json.loads(blob(entry))
            config = json.loads(blob(manifest["config"]))["config"]
            root = self.folder / "container"
            layer = self.folder / "layer"
            layer.write_bytes(blob(manifest["layers"][0]))
        with tarfile.open(layer) as files:
            files.extractall(root, filter="tar")  # The default drops owners.
        self.check_licences(root / "usr/share/doc/tidemark", bundled=True)
        (root / "proc").mkdir()
        self.assertEqual((root / "var/lib/tidemark").stat().st_uid, int(config["User"].split(":")[0]))
        read_only = (
            'mount --bind "$0" "$0"; mount -t proc proc "$0/proc"; mount --bind "$0/var/lib/tidemark" "$0/var/lib/tidemark"; '
            'mount -o remount,bind,ro "$0";'
        )
        tide = Confined(root, [*config["Entrypoint"], *config["Cmd"]], config["User"], setup=read_only)
        self.addCleanup(tide.close)
        tide.words += ["--web.listen-address", "127.0.0.1:%d" % tide.port]
        tide.start()
        self.write_and_read(tide)
        self.assertRegex(self.of_process(tide, "mountinfo"), r"(?m)^\S+ \S+ \S+ \S+ / ro,")
        for words in (["backup", "--to"], ["restore", "--from"]):  # They need temporary files.
            run(
                "nsenter",
                "--target=%d" % tide.process.pid,
                "--mount",
                "env",
                "-i",
                *config["Env"],
                shutil.which("chroot"),
                "--userspec=" + config["User"],
                root,
                *config["Entrypoint"],
                *words,
                "/var/lib/tidemark/backup",
                "--url",
                "http://127.0.0.1:%d" % tide.port,
            )
        self.assertEqual(tide.stop(), 0)

    def test_archive_in_an_empty_root(self):
        root = self.folder / "empty"
        (root / "proc").mkdir(parents=True)
        with tarfile.open(self.package("*-linux-amd64.tar.gz")) as files:
            files.extractall(root)
        program = next(root.glob("*/bin/tidemark")).relative_to(root)
        self.check_licences(next(root.glob("*/share/doc/tidemark")), bundled=True)
        # With a limit on address space, the program starts itself again.
        tide = Confined(root, ["/%s" % program, "run", "--data-dir", "/data"], setup="ulimit -v 16000000;")
        self.addCleanup(tide.close)
        tide.words += ["--web.listen-address", "127.0.0.1:%d" % tide.port]
        tide.start()
        self.write_and_read(tide)
        self.assertEqual(self.of_process(tide, "comm"), "tidemark\n")
        self.assertIn(b"MALLOC_CONF=", pathlib.Path("/proc/%d/environ" % tide.process.pid).read_bytes())
        self.assertEqual(tide.stop(), 0)


class Files(unittest.TestCase):
    def test_systemd_accepts_the_unit(self):
        """Its program is replaced by the one that is tested, because systemd looks for it."""
        with tempfile.TemporaryDirectory() as folder:
            unit = pathlib.Path(folder) / "tidemark.service"
            text = (ROOT / "packaging/tidemark.service").read_text(encoding="ascii")
            unit.write_text(text.replace("/usr/bin/tidemark", os.path.abspath(PROGRAM)), encoding="ascii")
            self.assertEqual(run("systemd-analyze", "verify", "--man=no", "--recursive-errors=no", unit), "")

    def test_the_program_is_hardened(self):
        """libraft brings symbols of the stack protector into any build, so the compiler's options in the debug
        information are read."""
        elf = run(
            "readelf", "--wide", "--program-headers", "--dynamic", "--dyn-syms", "--string-dump=.debug_str", PROGRAM
        )
        expected = [
            r"Flags:.* PIE",
            "GNU_RELRO",
            "BIND_NOW",
            r"GNU_STACK .* RW +0",
            "-fstack-protector-strong",
            "-fstack-clash-protection",
            "-fcf-protection=full|-mbranch-protection=standard",
            "-fno-strict-overflow",
            "__realpath_chk",
        ]
        self.assertEqual([pattern for pattern in expected if not re.search(pattern, elf)], [])

    def test_an_archive_without_git_knows_its_commit(self):
        with tempfile.TemporaryDirectory() as folder:
            run("sh", "-c", 'git archive HEAD cmake | tar -x -C "$0"', folder, cwd=ROOT)
            run(
                "cmake",
                "-DSOURCE_DIR=" + folder,
                "-DOUTPUT=%s/out.c" % folder,
                "-P",
                folder + "/cmake/build_info.cmake",
            )
            self.assertIn(
                '"%s"' % run("git", "rev-parse", "HEAD", cwd=ROOT).strip(),
                pathlib.Path(folder, "out.c").read_text(encoding="ascii"),
            )


if __name__ == "__main__":
    unittest.main()

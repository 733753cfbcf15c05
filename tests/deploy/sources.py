"""Builds the current commit on bare systems: by the two commands of README.md as a user with sudo, and by the
Dockerfile. `scripts/test.sh sources` runs this, with the network and the micromamba of this machine. Exits with 77 if
it is skipped.

TEST_PART needs an odd number of parts. The last one has the Dockerfile, and the others take turns between the two
systems. Each builds everything, and runs a part of the tests."""
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest

import debian
import parts
from debian import ROOT

# A site may need its own certificate authorities to reach the archives of packages.
AUTHORITIES = "usr/local/share/ca-certificates"
TRUST = [name + "=/etc/ssl/certs/ca-certificates.crt" for name in ("NODE_EXTRA_CA_CERTS", "MAMBA_SSL_VERIFY")]
MICROMAMBA = shutil.which("micromamba")


def bare_system(folder, release, *packages):
    subprocess.run(debian.bootstrap(folder, "mount", "passwd", *packages, release=release), check=True)
    shutil.copytree("/" + AUTHORITIES, folder / AUTHORITIES, dirs_exist_ok=True)
    (folder / "etc/dpkg/dpkg.cfg.d/tests").write_text("force-unsafe-io\n", encoding="ascii")
    shutil.copy("/etc/hosts", folder / "etc")


def clone(folder):
    subprocess.run(["git", "clone", "--quiet", "--no-local", ROOT, folder], check=True)


def prepare_user(root, release):
    bare_system(root, release, "sudo")
    (root / "etc/sudoers.d/user").write_text("user ALL=(ALL) NOPASSWD: ALL\n", encoding="ascii")
    shutil.copy(MICROMAMBA, root / "usr/local/bin")
    clone(root / "home/user")
    debian.run_online(root, "useradd user; chown -R user: /home/user")


def as_user(root, command):
    debian.run_online(root, f"runuser --login user --command '{' '.join(TRUST)} {command}'")


class Sources(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="tidemark-sources-")))
        self.root = self.folder / "root"

    def two_commands(self, release):
        prepare_user(self.root, release)
        as_user(self.root, "scripts/quickstart.sh --once")
        part = "%d/%d" % ((parts.NUMBER + 1) // 2, max(1, parts.COUNT // 2))
        as_user(self.root, f"TEST_PART={part} scripts/test.sh")

    def test_debian_12(self):
        self.two_commands("bookworm")

    def test_debian_13(self):
        self.two_commands("trixie")

    def buildah(self, *words):
        storage = ["--root", self.folder / "images", "--runroot", self.folder / "run", "--storage-driver=vfs"]
        command = ["env", "BUILDAH_ISOLATION=chroot", "unshare", "--mount", "buildah", *storage, *words]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stdout[-3000:] + done.stderr[-3000:])
        return done.stdout.strip()

    def test_dockerfile(self):
        """The base images are made here, so that no registry is needed."""
        bare_system(self.root, "bookworm")
        base = self.buildah("from", "scratch")
        self.buildah("copy", base, self.root, "/")
        self.buildah("config", *("--env=" + variable for variable in TRUST), base)
        self.buildah("commit", base, "debian:12")
        installer = self.buildah("from", "scratch")
        self.buildah("copy", installer, MICROMAMBA, "/bin/micromamba")
        self.buildah("commit", installer, "mambaorg/micromamba:2")
        clone(self.folder / "source")
        self.buildah("build", "--pull=never", "--tag=tidemark", self.folder / "source")
        commit = subprocess.check_output(["git", "rev-parse", "--short=12", "HEAD"], cwd=self.folder / "source")
        container = self.buildah("from", "--pull=never", "tidemark")
        self.assertIn(f"(commit {commit.decode().strip()},", self.buildah("run", container, "tidemark", "version"))


def load_tests(_loader, tests, _pattern):
    if parts.COUNT == 1:
        return tests
    assert parts.COUNT % 2 == 1
    if parts.NUMBER == parts.COUNT:
        name = "test_dockerfile"
    else:
        name = "test_debian_12" if parts.NUMBER % 2 == 1 else "test_debian_13"
    return unittest.TestSuite([Sources(name)])


if __name__ == "__main__":
    if os.geteuid() != 0 or not MICROMAMBA:
        print("SKIPPED, no bare system was tested: needs root permissions and micromamba")
        sys.exit(77)
    unittest.main(verbosity=2)

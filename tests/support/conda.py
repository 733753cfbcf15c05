"""Programs from conda-forge, for tests that need what Debian 12 lacks. micromamba installs them into build/conda,
once."""
import fcntl
import pathlib
import shutil
import subprocess
import unittest

FOLDER = pathlib.Path(__file__).resolve().parents[2] / "build/conda"


def install(name, *packages):
    """Returns the folder with the programs of these packages, such as "etcd" or "kubernetes-node=1.34". `name` names
    the environment. Raises unittest.SkipTest with the reason if they cannot be had. Needs the network the first time,
    so call it outside of a sandbox."""
    prefix, wanted = FOLDER / name, " ".join(packages)
    installed = prefix / "installed"
    FOLDER.mkdir(parents=True, exist_ok=True)
    with open(FOLDER / (name + ".lock"), "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not installed.exists() or installed.read_text(encoding="ascii") != wanted:
            if not shutil.which("micromamba"):
                raise unittest.SkipTest("needs micromamba, to install %s from conda-forge" % wanted)
            shutil.rmtree(prefix, ignore_errors=True)
            done = subprocess.run(
                [
                    "micromamba",
                    "create",
                    "--yes",
                    "--quiet",
                    "--prefix",
                    prefix,
                    "--override-channels",
                    "--channel",
                    "conda-forge",
                    *packages,
                ],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
            )
            if done.returncode != 0:
                raise unittest.SkipTest(
                    "micromamba cannot install %s from conda-forge: %s" % (wanted, done.stderr.strip()[-500:])
                )
            installed.write_text(wanted, encoding="ascii")
    return prefix / "bin"

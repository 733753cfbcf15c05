#!/usr/bin/env python3
"""Lets syft write a software bill of materials (SBOM) in CycloneDX for each package of scripts/package.sh.

Usage: scripts/sbom.py [DIRECTORY]
The directory is build/packages by default. Each FILE gets a FILE.cdx.json. syft must be in PATH.

A scanner cannot tell what is compiled into a C program. So each package has the records of dpkg for its libraries in
share/doc/tidemark/packages.*, and this puts them where syft looks. The npm packages are those of web/package-lock.json,
so run it in the sources from which the packages were built."""
import io
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[1]


def files_of(package):
    """Returns the files of a package as a TarFile."""
    if package.suffix == ".deb":
        tar = subprocess.run(["dpkg-deb", "--fsys-tarfile", package], check=True, stdout=subprocess.PIPE).stdout
        return tarfile.open(fileobj=io.BytesIO(tar))
    archive = tarfile.open(package)
    if package.suffix == ".gz":
        return archive
    (layer,) = json.load(archive.extractfile("manifest.json"))[0]["Layers"]
    return tarfile.open(fileobj=archive.extractfile(layer))


def write_inventory(package, root):
    """Makes the root directory of a Debian that has only the components of the package."""
    (root / "var/lib/dpkg/status.d").mkdir(parents=True)
    (root / "etc").mkdir()
    with files_of(package) as files:
        for member in files:
            folder, _, name = member.name.rpartition("/")
            if folder.endswith("share/doc/tidemark") and name.startswith("packages."):
                target = "etc/os-release" if name == "packages.os-release" else "var/lib/dpkg/status.d/" + name
                (root / target).write_bytes(files.extractfile(member).read())
    if not (root / "var/lib/dpkg/status.d/packages.linked").exists():
        sys.exit("sbom: %s does not list its components" % package)
    shutil.copy(ROOT / "web/package-lock.json", root)


def write_sbom(package):
    version = re.match(r"tidemark[-_]([\d.]+\d)", package.name)[1]
    with tempfile.TemporaryDirectory() as root:
        write_inventory(package, pathlib.Path(root))
        subprocess.run(
            ["syft", "scan", "dir:" + root, "--quiet", "--source-name=tidemark", "--source-version=" + version]
            + ["--base-path=" + root, "--output=cyclonedx-json=%s.cdx.json" % package],
            env=dict(os.environ, SYFT_CHECK_FOR_APP_UPDATE="false", SYFT_FILE_METADATA_SELECTION="none"),
            check=True,
        )
    print("sbom: %s.cdx.json" % package.name)


def main():
    folder = pathlib.Path(sys.argv[1]) if len(sys.argv) > 1 else ROOT / "build/packages"
    packages = [file for file in sorted(folder.glob("tidemark[-_]*")) if file.suffix in (".deb", ".tar", ".gz")]
    if not shutil.which("syft"):
        sys.exit("sbom: needs syft, which conda-forge has")
    if not packages:
        sys.exit("sbom: %s has no packages; run scripts/package.sh first" % folder)
    for package in packages:
        write_sbom(package)


if __name__ == "__main__":
    main()

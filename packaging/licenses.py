"""Collects the licences of the Debian packages from which some files come, and their records for an SBOM.

    licenses.py DEPENDENCY_FILE [SYSROOT]

Writes copyright.linked, packages.linked and packages.os-release.

The dependency file is the linker's list of all that it has read. It covers static libraries, and also those whose
headers have inline code. Files in the sysroot of a cross build are of the packages that scripts/get-arm64-sysroot.sh
has unpacked, and the others of this machine.
"""
import os
import pathlib
import re
import subprocess
import sys

COMMON = pathlib.Path("/usr/share/common-licenses")
# These come with the compiler, which need not be of Debian. The GCC Runtime Library Exception asks for no notice of
# the static ones, and the program loads the shared ones from Debian.
COMPILER_RUNTIME = re.compile(r"/(crt(begin|end)S?\.o|libgcc[\w.]*|libatomic[\w.]*|libstdc\+\+\.so)$")
RECORD = """Package: ${Package}
Status: install ok installed
Architecture: ${Architecture}
Source: ${source:Package} (${source:Version})
Version: ${Version}

"""


def dpkg_query(root, *arguments, check):
    return subprocess.run(
        ["dpkg-query", "--admindir=%s/var/lib/dpkg" % root, *arguments], check=check, capture_output=True, text=True
    ).stdout


def owners(files, root):
    """Returns the names of the packages that have the files. Exits if a file is of no package, because its licence is
    then unknown."""

    def merged(path):
        # Debian 12 lists some files under /lib and some under /usr/lib.
        return os.path.normpath(path).removeprefix(root).removeprefix("/usr")

    wanted = {merged(file) for file in files}
    # It fails for the spelling that a package does not have.
    lines = dpkg_query(root, "-S", *[root + prefix + file for file in wanted for prefix in ("", "/usr")], check=False)
    found = {merged(path): package for package, path in re.findall(r"^(\S+): (/.*)$", lines, re.M)}
    if wanted - set(found):
        sys.exit("licenses: no Debian package has " + ", ".join(sorted(wanted - set(found))))
    return sorted(set(found.values()))


def query_owners(files, sysroot, form):
    """Yields each root directory with what dpkg-query prints in this form for its packages that have the files."""
    by_root = {}
    for file in files:
        by_root.setdefault(sysroot if file.startswith(sysroot) else "", []).append(file)
    for root, its_files in by_root.items():
        yield root, dpkg_query(root, "-W", "-f", form, *owners(its_files, root), check=True)


def records(files, sysroot):
    """Returns the packages of the files in the format of dpkg's status file, which scanners of vulnerabilities read."""
    return "".join(text for _, text in query_owners(files, sysroot, RECORD))


def notice(introduction, files, sysroot):
    """Returns a text with the source packages of the files and their versions, their copyright files, and the licences
    to which these refer."""
    texts = {}
    for root, lines in query_owners(files, sysroot, "${Package} ${source:Package} ${source:Version}\n"):
        for package, source in (line.split(" ", 1) for line in lines.splitlines()):
            texts.setdefault(
                source,
                pathlib.Path(root + "/usr/share/doc", package, "copyright").read_text(
                    encoding="utf-8", errors="replace"
                ),
            )
    sections = sorted(texts.items())
    summary = "%s\n`apt-get source NAME=VERSION` downloads their source code.\n\n%s\n" % (
        introduction,
        "\n".join(sorted(texts)),
    )
    # Outside of Debian, the files to which the copyright files refer do not exist. LGPL-3 builds on GPL-3.
    named = set(re.findall(r"common-licenses/([\w.-]*\w)", "".join(texts.values()))) | {"GPL-3"}
    sections += [(file, file.read_text(encoding="utf-8")) for file in sorted(COMMON.iterdir()) if file.name in named]
    return summary + "".join("\n======== %s\n\n%s" % section for section in sections)


def main():
    words = pathlib.Path(sys.argv[1]).read_text(encoding="utf-8").split()
    # The files of the build have relative paths. With the sysroot /, some others begin with two slashes.
    files = ["/" + word.lstrip("/") for word in words if word.startswith("/") and not word.endswith(":")]
    files = [file for file in files if not COMPILER_RUNTIME.search(file)]
    sysroot = "".join(sys.argv[2:])
    for name, text in (
        (
            "copyright.linked",
            notice("Tidemark is linked with libraries of these Debian source packages.", files, sysroot),
        ),
        ("packages.linked", records(files, sysroot)),
        ("packages.os-release", pathlib.Path("/etc/os-release").read_text(encoding="utf-8")),
    ):
        pathlib.Path(name).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main()

"""Collects the licences of the Debian packages from which some files come.

    licenses.py DEPENDENCY_FILE OUT

The dependency file is the linker's list of all that it has read. It covers static libraries, and also those whose headers have inline code.
"""
import os
import pathlib
import re
import subprocess
import sys

COMMON = pathlib.Path("/usr/share/common-licenses")


def owners(files):
    """Returns the names of the packages that have the files. Exits if a file is of no package, because its licence is then unknown."""
    def merged(path):
        return os.path.normpath(path).removeprefix("/usr")  # Debian 12 lists some files under /lib and some under /usr/lib.

    wanted = {merged(file) for file in files}
    # It fails for the spelling that a package does not have.
    lines = subprocess.run(["dpkg-query", "-S", *wanted, *["/usr" + file for file in wanted]], check=False, capture_output=True, text=True).stdout
    found = {merged(path): package for package, path in re.findall(r"^(\S+): (/.*)$", lines, re.M)}
    if wanted - set(found):
        sys.exit("licenses: no Debian package has " + ", ".join(sorted(wanted - set(found))))
    return sorted(set(found.values()))


def notice(introduction, files):
    """Returns a text with the source packages of the files and their versions, their copyright files, and the licences to which these refer."""
    lines = subprocess.run(["dpkg-query", "-W", "-f", "${Package} ${source:Package} ${source:Version}\n", *owners(files)], check=True,
                           capture_output=True, text=True).stdout
    texts = {}
    for package, source in (line.split(" ", 1) for line in lines.splitlines()):
        texts.setdefault(source, pathlib.Path("/usr/share/doc", package, "copyright").read_text(encoding="utf-8", errors="replace"))
    sections = sorted(texts.items())
    summary = "%s\n`apt-get source NAME=VERSION` downloads their source code.\n\n%s\n" % (introduction, "\n".join(sorted(texts)))
    # Outside of Debian, the files to which the copyright files refer do not exist. LGPL-3 builds on GPL-3.
    named = set(re.findall(r"common-licenses/([\w.-]*\w)", "".join(texts.values()))) | {"GPL-3"}
    sections += [(file, file.read_text(encoding="utf-8")) for file in sorted(COMMON.iterdir()) if file.name in named]
    return summary + "".join("\n======== %s\n\n%s" % section for section in sections)


def main():
    words = pathlib.Path(sys.argv[1]).read_text(encoding="utf-8").split()
    # The files of the build have relative paths.
    files = [word for word in words if word.startswith("/") and not word.endswith(":")]
    pathlib.Path(sys.argv[2]).write_text(notice("Tidemark is linked with libraries of these Debian source packages.", files), encoding="utf-8")


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Regenerates the manual page packaging/tidemark.1 from the program's help, which is made from its tables of options.

Usage: scripts/manual.py [PROGRAM]
tests/api/test_command_line.py checks that it is current."""
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
MANUAL = ROOT / "packaging/tidemark.1"
HEAD = r""".\" scripts/manual.py generates this file.
.TH TIDEMARK 1 "" "Tidemark" "User Commands"
.SH NAME
tidemark \- store for metrics, logs and traces
.SH DESCRIPTION
"""
TAIL = r""".SH EXIT STATUS
0: success, or stopped by a signal.
1: an error, which the last line explains.
2: invalid usage.
3: as the command describes.
.SH ENVIRONMENT
.TP
.B NOTIFY_SOCKET
Socket that is told when
.B run
is ready, see
.BR sd_notify (3).
.TP
.BR AWS_ACCESS_KEY_ID ", " AWS_SECRET_ACCESS_KEY ", " AWS_REGION
Access to S3, if the configuration does not set it. Without keys, the role of the pod or machine is used.
.SH FILES
.TP
.I /etc/tidemark/tidemark.yaml
Configuration of the service.
.TP
.I /var/lib/tidemark
Data of the service.
.TP
.I /usr/share/doc/tidemark
Documentation.
.I configuration\-reference.md
has every configuration key with its default.
"""


def escape(text):
    return re.sub(r"(?m)^(?=[.'])", r"\\&", text.replace("\\", r"\e").replace("-", r"\-"))


def rows(section):
    """Returns the names and descriptions in a section of a help text."""
    found = re.findall(r"(?m)^  (\S+(?: \S+)*)((?: +.*)?(?:\n {3,}.*)*)", section)
    return [(name, " ".join(text.split())) for name, text in found]


def helps(program, command=(), parent=None):
    """Yields the words and the help of a command, and of those of its commands that have their own help."""
    text = subprocess.run([program, *command, "--help"], check=True, capture_output=True, encoding="utf-8").stdout
    if text != parent:
        yield command, text
        for name, _ in rows(text.partition("\nCommands:\n")[2].split("\n\n")[0]):
            yield from helps(program, (*command, name.split()[0]), text)


def page(text):
    synopsis, *sections = text.rstrip().split("\n\n")
    out = ".nf\n" + "".join(".B %s\n" % escape(line[len("Usage: ") :]) for line in synopsis.splitlines()) + ".fi\n"
    for section in sections:
        title, _, rest = section.partition(":\n  ")
        if not rest:
            out += ".PP\n%s\n" % escape(section)
            continue
        out += ".SS %s\n" % escape(title)
        out += "".join(".TP\n.B %s\n%s\n" % (escape(name), escape(help)) for name, help in rows("  " + rest))
    return out


def generate(program):
    pages = (
        (".SH TIDEMARK %s\n" % escape(" ".join(command).upper()) if command else "") + page(text)
        for command, text in helps(program)
    )
    return HEAD + "".join(pages) + TAIL


if __name__ == "__main__":
    MANUAL.write_text(generate(sys.argv[1] if len(sys.argv) > 1 else ROOT / "build/release/bin/tidemark"), "utf-8")

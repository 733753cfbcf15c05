#!/usr/bin/env python3
"""Regenerates the manual page packaging/tidemark.1 and docs/reference/commands.md from the program's help, which is
made from its tables of options.

Usage: scripts/manual.py [PROGRAM]
tests/api/test_command_line.py checks that both are current."""
import collections
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
MANUAL = ROOT / "packaging/tidemark.1"
REFERENCE = ROOT / "docs/reference/commands.md"
REFERENCE_HEAD = """# Command line

<!-- Generated from the program's help by scripts/manual.py. Do not edit. -->

`tidemark help COMMAND` and `man tidemark` show the same text. The exit code is 0 after a success, 1
after an error, and 2 if the command line is wrong. Some commands also use 3, as they describe.
"""
# An option that so many commands describe alike stands once in the reference.
COMMON_COMMANDS_MIN = 3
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
.I reference/configuration.md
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


def parts(text):
    """Returns the synopsis of a help text, and its sections. A section is a title with rows, or a paragraph with none."""
    synopsis, *blocks = text.rstrip().split("\n\n")
    sections = []
    for block in blocks:
        title, _, rest = block.partition(":\n  ")
        sections.append((title, rows("  " + rest)) if rest else (block, []))
    return synopsis, sections


def manual_section(command, text):
    synopsis, sections = parts(text)
    out = ".SH TIDEMARK %s\n" % escape(" ".join(command).upper()) if command else ""
    out += ".nf\n" + "".join(".B %s\n" % escape(line[len("Usage: ") :]) for line in synopsis.splitlines()) + ".fi\n"
    for title, table in sections:
        out += (".SS %s\n" if table else ".PP\n%s\n") % escape(title)
        out += "".join(".TP\n.B %s\n%s\n" % (escape(name), escape(help)) for name, help in table)
    return out


def markdown(text):
    """Returns plain text as Markdown. Options and URLs become code, so that they are neither reformatted nor linked."""
    pieces = re.split(r"(`[^`]*`|(?<![\w-])--[a-z](?:[\w.-]*\w)?|\b\w+://[^\s,;()]*[^\s,;().])", text)
    for index, piece in enumerate(pieces):
        is_code = index % 2 == 1
        pieces[index] = (
            "`%s`" % piece.strip("`") if is_code else re.sub(r"[\\*\[]", r"\\\g<0>", piece).replace("<", "&lt;")
        )
    return "".join(pieces)


def reference_row(command, name, help, commands):
    """Returns the row of an option, or that of a command, with a link to its section if `commands` has one."""
    # Markdown's dialects disagree on a bar within code in a table, so the alternatives of a value are separate spans.
    cell = "`%s`" % name.replace("|", r"`\|`")
    subcommand = (*command, name.split()[0])
    if subcommand in commands:
        cell = "[%s](#tidemark-%s)" % (cell, "-".join(subcommand))
    return "| %s | %s |\n" % (cell, markdown(help).replace("|", r"\|"))


def common_options(texts):
    """Returns the description of each option that many commands share, by its name."""
    counts = collections.Counter(row for text in texts for _, table in parts(text)[1] for row in table)
    return {
        name: help
        for (name, help), count in reversed(counts.most_common())
        if count >= COMMON_COMMANDS_MIN and name.startswith("--")
    }


def reference_table(command, title, table, commands):
    head = "\n| %s | Description |\n|---|---|\n" % markdown(" ".join(title.split()))
    return head + "".join(reference_row(command, name, help, commands) for name, help in table) if table else ""


def reference_section(command, text, commands, common):
    synopsis, sections = parts(text)
    out = "\n## tidemark %s\n" % " ".join(command) if command else ""
    out += "\n```\n%s\n```\n" % synopsis
    for title, table in sections:
        shared = ["`%s`" % name.split()[0] for name, help in table if common.get(name) == help]
        own = [(name, help) for name, help in table if common.get(name) != help]
        out += reference_table(command, title, own, commands) if table else "\n%s\n" % markdown(title)
        if shared:
            out += "\n[Common options](#common-options): %s.\n" % ", ".join(shared)
    return out


def generate(program):
    """Returns the text that each file should have, by its path."""
    texts = dict(helps(program))
    common = common_options(texts.values())
    sections = "".join(reference_section(command, text, texts, common) for command, text in texts.items())
    return {
        MANUAL: HEAD + "".join(manual_section(command, text) for command, text in texts.items()) + TAIL,
        REFERENCE: REFERENCE_HEAD
        + sections
        + "\n## Common options\n"
        + reference_table((), "Options", sorted(common.items()), texts),
    }


if __name__ == "__main__":
    for path, text in generate(sys.argv[1] if len(sys.argv) > 1 else ROOT / "build/release/bin/tidemark").items():
        path.write_text(text, encoding="utf-8")

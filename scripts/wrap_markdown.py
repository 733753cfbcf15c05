#!/usr/bin/env python3
"""Wraps the paragraphs and list items of Markdown files at 100 columns.

    scripts/wrap_markdown.py [--check] [FILE...]

The default is all Markdown files of the repository. Only paragraphs with a line that is too long are changed. Tables,
headings, code and HTML stay as they are, as do generated files, and no code span or link is divided. --check changes
nothing, and fails if a file would change."""
import pathlib
import re
import subprocess
import sys

COLUMNS = 100
ROOT = pathlib.Path(__file__).resolve().parent.parent
WORD = re.compile(r"(?:``.+?``|`[^`]*`|\[[^\]]*\]\([^)]*\)|\S)+")
ITEM = re.compile(r"\s*(?:[-*+]|\d+\.) +")
VERBATIM = re.compile(r"\s*(?:$|#{1,6} |\||<[a-z/!]|>|\[[^\]]+\]: |-{3,}$)")
# At the start of a line, such a word would begin another kind of block.
MARKER = re.compile(r"[-*+]$|\d+[.)]$|#+$|[|><]|[-=]{2,}$|```")


def wrap_paragraph(lines):
    if all(len(line) <= COLUMNS for line in lines):
        return lines
    prefix = (ITEM.match(lines[0]) or re.match(r"\s*", lines[0]))[0]
    words = []
    for word in WORD.findall(" ".join([lines[0][len(prefix) :], *map(str.strip, lines[1:])])):
        if words and MARKER.match(word):
            words[-1] += " " + word
        else:
            words.append(word)
    wrapped = [prefix + words[0]]
    for word in words[1:]:
        if len(wrapped[-1]) + 1 + len(word) <= COLUMNS:
            wrapped[-1] += " " + word
        else:
            wrapped.append(" " * len(prefix) + word)
    return wrapped


def wrap(text):
    done, paragraph, fenced = [], [], False
    for line in text.split("\n"):
        fence = line.lstrip().startswith("```")
        verbatim = (
            fenced
            or fence
            or VERBATIM.match(line)
            or (not paragraph and line.startswith("    ") and not ITEM.match(line))
        )
        fenced ^= fence
        if verbatim or ITEM.match(line):
            done += wrap_paragraph(paragraph)
            paragraph = []
        (done if verbatim else paragraph).append(line)
    return "\n".join(done + wrap_paragraph(paragraph))


def markdown_files():
    names = subprocess.check_output(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard", "*.md"], cwd=ROOT, text=True
    )
    return [ROOT / name for name in names.splitlines() if (ROOT / name).exists()]


def main(arguments):
    check = "--check" in arguments
    failed = False
    for path in [pathlib.Path(name) for name in arguments if name != "--check"] or markdown_files():
        text = path.read_text(encoding="utf-8")
        wrapped = text if "<!-- Generated" in text else wrap(text)
        if wrapped != text and check:
            print(
                "%s has lines of more than %d columns; run scripts/wrap_markdown.py" % (path, COLUMNS), file=sys.stderr
            )
            failed = True
        elif wrapped != text:
            path.write_text(wrapped, encoding="utf-8")
    return int(failed)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

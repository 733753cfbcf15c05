#!/usr/bin/env python3
"""Embeds the files of the web application and the report page in a C source file.

Usage: embed.py OUT.c FOLDER REPORT.html
"""
import pathlib
import sys

TYPES = {
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
}
# A string literal compiles much faster than a list of numbers. Three octal digits always end an escape.
ESCAPES = [chr(byte) if 32 <= byte < 127 and byte not in b'"\\?' else "\\%03o" % byte for byte in range(256)]


def literal(data):
    return "\n".join(
        '    "%s"' % "".join(ESCAPES[byte] for byte in data[at : at + 120]) for at in range(0, len(data), 120)
    )


def main():
    out, folder = sys.argv[1], pathlib.Path(sys.argv[2])
    lines, table = ['#include "tide/web/web.h"', ""], []
    for n, file in enumerate(sorted(path for path in folder.rglob("*") if path.is_file())):
        lines.append("static const char file_%d[] =\n%s;" % (n, literal(file.read_bytes())))
        path = "/" if file.name == "index.html" else "/" + file.relative_to(folder).as_posix()
        table.append(
            '    {"%s", "%s", (const unsigned char *)file_%d, sizeof(file_%d) - 1},' % (path, TYPES[file.suffix], n, n)
        )
    head, tail = pathlib.Path(sys.argv[3]).read_bytes().split(b"<!-- JSON -->")
    lines += [
        "const char tide_web_report_head[] =\n%s;" % literal(head),
        "const char tide_web_report_tail[] =\n%s;" % literal(tail),
        "",
        "const struct tide_web_file tide_web_files[] = {",
        *table,
        "    {0},",
        "};",
        "",
    ]
    pathlib.Path(out).write_text("\n".join(lines), encoding="ascii")


if __name__ == "__main__":
    main()

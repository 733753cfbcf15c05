#!/usr/bin/env python3
"""Checks that Tidemark accepts and refuses the TraceQL queries that Tempo's tests do.

Usage: traceql_examples.py CLONE URL
CLONE is a Git repository of grafana/tempo, which may be bare. URL is that of a running Tidemark, such as
http://127.0.0.1:9009.
"""
import json
import re
import subprocess
import sys
import urllib.error
import urllib.parse
import urllib.request

EXAMPLES = "pkg/traceql/test_examples.yaml"


def examples(clone):
    """Yields the section and the text of each query. The file has lists of quoted strings, each on one line."""
    section = None
    for line in subprocess.check_output(["git", "-C", clone, "show", "HEAD:" + EXAMPLES], text=True).splitlines():
        if match := re.match(r"(\w+):", line):
            section = match[1]
        elif match := re.match(r"\s*- '((?:[^']|'')*)'", line):
            yield section, match[1].replace("''", "'")
        elif match := re.match(r'\s*- ("(?:[^"\\]|\\.)*")', line):
            yield section, json.loads(match[1])
        elif line.lstrip().startswith("-"):
            sys.exit("cannot read this line of %s: %s" % (EXAMPLES, line))


def refusal(url, path, query):
    """Returns the message with which a path refuses a query, or None."""
    try:
        urllib.request.urlopen("%s/tempo/api/%s?%s" % (url, path, urllib.parse.urlencode({"q": query}))).close()
        return None
    except urllib.error.HTTPError as error:
        if error.code != 400:
            raise
        return error.read().decode().strip()


def main():
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    count = differences = 0
    for section, query in examples(sys.argv[1]):
        messages = [refusal(sys.argv[2], path, query) for path in ("search", "metrics/query")]
        count += 1
        if (None in messages) != (section == "valid") or (section == "unsupported" and "support" not in messages[0]):
            differences += 1
            print("%s: %s\n    %s" % (section, query, "accepted" if None in messages else messages[0]))
    print("%d queries, %d differences" % (count, differences))
    sys.exit(differences > 0 or count == 0)


if __name__ == "__main__":
    main()

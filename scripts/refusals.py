#!/usr/bin/env python3
"""Regenerates docs/reference/refusals.md from the table of refusals, whose header explains its columns.

Usage: scripts/refusals.py
tests/api/test_docs.py checks that the page is current."""
import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[1]
TABLE = ROOT / "distributor/src/refusal_table_private.h"
PAGE = ROOT / "docs/reference/refusals.md"
HEAD = """# Refused writes

<!-- Generated from refusal_table_private.h by scripts/refusals.py. Do not edit. -->

Tidemark asks a sender to retry only if waiting will help, because a sender that retries sends
nothing else on that queue. A sender that *drops* a request goes on with the next one. It loses only
what was refused, although it may count the whole request as failed. The body of the response says
what that was. [Limits](limits.md) has the keys and the messages.

Bulk requests of Elasticsearch get the statuses of OTLP over HTTP, and all other protocols those of
remote write.

| Reason | Remote write | OTLP over HTTP | OTLP over gRPC | Prometheus | vmagent | Collector |
|---|---|---|---|---|---|---|
"""
TAIL = """
vmagent keeps a request that is too large or not allowed until you have mended the cause.

The `rate_limit` of the [web configuration](web-configuration.md) refuses requests of any kind with
429, as in Prometheus. Prometheus drops such a write unless it has `retry_on_http_429`.
"""
ROW = re.compile(
    r"X\((?P<name>\w+), \w+, (?P<plain>\d+), (?P<otlp_http>\d+), (?P<otlp_grpc>\d+), "
    r'(?P<prometheus>\w+), (?P<vmagent>\w+), (?P<collector>\w+), "(?P<reason>[^"]*)"\)'
)
# The HTTP server turns a status into these codes.
GRPC_CODES = {
    "200": "OK",
    "400": "INVALID_ARGUMENT",
    "401": "UNAUTHENTICATED",
    "403": "PERMISSION_DENIED",
    "404": "UNIMPLEMENTED",
    "413": "RESOURCE_EXHAUSTED",
    "415": "UNIMPLEMENTED",
    "503": "UNAVAILABLE",
}
REACTIONS = {"DROPS": "drops", "RETRIES": "retries", "NEVER": ""}


def rows():
    table = " ".join(TABLE.read_text(encoding="utf-8").replace("\\\n", " ").split())
    return [row.groupdict() for row in ROW.finditer(table)]


def generate():
    """Returns the text that the page should have."""
    page = HEAD
    for row in rows():
        cells = [row["reason"], row["plain"], row["otlp_http"], "`%s`" % GRPC_CODES[row["otlp_grpc"]]]
        cells += [REACTIONS[row[sender]] for sender in ("prometheus", "vmagent", "collector")]
        page += "| %s |\n" % " | ".join(cells)
    return page + TAIL


if __name__ == "__main__":
    PAGE.write_text(generate(), encoding="utf-8")

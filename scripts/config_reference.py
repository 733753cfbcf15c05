#!/usr/bin/env python3
"""Regenerates docs/reference/configuration.md, and the schema of the value `config` of the Helm chart, from the
program's table of keys.

Usage: scripts/config_reference.py [PROGRAM]
tests/api/test_docs.py checks that both are current."""
import pathlib
import re
import subprocess
import sys
import textwrap

ROOT = pathlib.Path(__file__).resolve().parents[1]
REFERENCE = ROOT / "docs/reference/configuration.md"
CHART_SCHEMA = ROOT / "helm/tidemark/values.schema.json"


def generate(program):
    """Returns the text that each file should have, by its path."""

    def output(*options):
        return subprocess.run(
            [program, "config-reference", *options], check=True, capture_output=True, encoding="utf-8"
        ).stdout

    definition = textwrap.indent('"configuration": ' + output("--json-schema").rstrip() + ",\n", "    ")
    schema, count = re.subn(
        r'(?ms)^    "configuration": .*?^    }},\n', lambda _: definition, CHART_SCHEMA.read_text(encoding="utf-8")
    )
    if count != 1:
        raise SystemExit('%s lacks the definition "configuration"' % CHART_SCHEMA)
    reference = output()
    return {REFERENCE: reference, CHART_SCHEMA: schema}


if __name__ == "__main__":
    for path, text in generate(sys.argv[1] if len(sys.argv) > 1 else ROOT / "build/release/bin/tidemark").items():
        path.write_text(text, encoding="utf-8")

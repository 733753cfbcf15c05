"""Schemathesis generates requests from docs/openapi.json. None may crash Tidemark or break the schema of its response."""
import os
import pathlib
import subprocess
import time
import unittest

import logs
import programs
from long_mode import amount
from tidemark import Tidemark, v1_series


class Schemathesis(unittest.TestCase):
    def test_generated_requests(self):
        program = pathlib.Path(programs.python_with("schemathesis")).with_name("schemathesis")
        with Tidemark() as tide:
            self.assertEqual(tide.write(v1_series({"__name__": "up"}, [(time.time_ns() // 10**6, 1.0)])).status, 204)
            self.assertEqual(logs.push(tide, [({"job": "a"}, [(time.time_ns(), "line")])]).status, 204)
            options = {
                "url": "http://127.0.0.1:%d" % tide.port,
                "checks": "not_a_server_error,response_schema_conformance",
                "phases": "examples,fuzzing",
                "max-examples": str(amount("SCHEMATHESIS_EXAMPLES", short=10, long=100)),
                "seed": os.environ.get("TEST_SEED", "1"),
                "suppress-health-check": "all",
                "request-timeout": "120",
                "exclude-path-regex": "/tail$|/-/quit$",  # The first never ends, and the second ends the process.
            }
            command = [program, "run", programs.ROOT / "docs/openapi.json", *("--%s=%s" % o for o in options.items())]
            hooks = pathlib.Path(__file__).resolve().parent / "applications/schemathesis_hooks.py"
            done = subprocess.run(command, cwd=tide.side, env=dict(os.environ, SCHEMATHESIS_HOOKS=str(hooks)))
            self.assertEqual(done.returncode, 0, tide.log_tail())
            self.assertEqual(tide.stop(), 0, tide.log_tail())


if __name__ == "__main__":
    unittest.main()

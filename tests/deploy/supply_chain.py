"""Checks the SBOMs of the packages with the schema of CycloneDX, and the workflows with actionlint:
`scripts/test.sh supply_chain`. Exits with 77 if it is skipped.

PACKAGES names a folder with the output of scripts/package.sh. Without it, the packages are built."""
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

import conda
import programs

ROOT = pathlib.Path(__file__).resolve().parents[2]
WORKFLOWS = sorted(ROOT.glob(".github/workflows/*.yml"))
SYFT = re.search(r"syft=[\d.]+", (ROOT / ".github/workflows/release.yml").read_text(encoding="utf-8"))[0]
VALIDATE = """import sys
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
sys.exit(JsonStrictValidator(SchemaVersion.from_version(sys.argv[1])).validate_str(sys.stdin.read()) and "invalid")
"""


class Sboms(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        if os.environ.get("PACKAGES"):
            for file in pathlib.Path(os.environ["PACKAGES"]).glob("tidemark[-_]*"):
                shutil.copy(file, folder)
        else:
            subprocess.run([ROOT / "scripts/package.sh", folder], check=True)
        subprocess.run([ROOT / "scripts/sbom.py", folder], check=True)
        cls.sboms = {file.name: json.loads(file.read_bytes()) for file in folder.glob("*.cdx.json")}

    def is_valid(self, sbom):
        command = [programs.python_with("cyclonedx"), "-c", VALIDATE, sbom["specVersion"]]
        return subprocess.run(command, input=json.dumps(sbom), text=True).returncode == 0

    def test_each_package_has_a_valid_one(self):
        self.assertEqual([self.is_valid(sbom) for sbom in self.sboms.values()], [True] * 3)
        self.assertFalse(self.is_valid({**next(iter(self.sboms.values())), "components": [{"type": "wrong"}]}))

    def test_they_have_what_is_compiled_in_and_what_is_bundled(self):
        for name, sbom in self.sboms.items():
            urls = "\n".join(component.get("purl", "") for component in sbom["components"])
            self.assertRegex(urls, r"pkg:deb/debian/libraft-dev@.*distro=debian-\d", name)
            self.assertIn("pkg:npm/preact@", urls, name)
            self.assertNotIn("playwright", urls, name)
            # Only the Debian package leaves the libraries of its libraries to the system.
            self.assertEqual("pkg:deb/debian/libgnutls30" in urls, ".deb" not in name, name)


class Workflows(unittest.TestCase):
    def test_actionlint_accepts_them(self):
        self.assertEqual(subprocess.run(["actionlint", *WORKFLOWS]).returncode, 0)

    def test_each_action_is_pinned_to_a_commit(self):
        actions = [action for file in WORKFLOWS for action in re.findall(r"uses: (\S+)", file.read_text("utf-8"))]
        self.assertTrue(actions)
        self.assertEqual([action for action in actions if not re.search("@[0-9a-f]{40}$", action)], [])


if __name__ == "__main__":
    try:
        os.environ["PATH"] = "%s:%s" % (conda.install("supply-chain", SYFT, "actionlint"), os.environ["PATH"])
    except unittest.SkipTest as reason:
        print("SKIPPED, the SBOMs and the workflows were not checked: %s" % reason)
        sys.exit(77)
    unittest.main(verbosity=2)

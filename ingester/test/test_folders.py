"""Checks that the folders of ingester/src do not call each other in a circle: see ingester/README.md."""
import pathlib
import re
import unittest

SRC = pathlib.Path(__file__).resolve().parent.parent / "src"
# From the bottom. A file may use its own folder and those before it.
ORDER = ["shard", "replica", "quota", "blocks", "repair", "service", "src"]

def code(path):
    """Returns a source file without its comments and strings."""
    return re.sub(r"""(?s)/\*.*?\*/|'(?:\\.|[^'])'|"(?:\\.|[^"\\])*\"""", "", path.read_text())

class Folders(unittest.TestCase):
    def test_calls_only_go_down(self):
        files = {path: code(path) for path in SRC.rglob("*.c")}
        defined = {name: path for path, text in files.items() for name in re.findall(r"(?m)^(?:\w[^(\n]*\b)?(tide_\w+)\(", text)}
        self.assertGreater(len(defined), 100)
        upward = [f"{path.relative_to(SRC)} calls {name} in {defined[name].relative_to(SRC)}"
                  for path, text in files.items() for name in set(re.findall(r"\btide_\w+", text)) & defined.keys()
                  if ORDER.index(defined[name].parent.name) > ORDER.index(path.parent.name)]
        self.assertEqual(upward, [])

if __name__ == "__main__":
    unittest.main()

"""Checks that the folders and files of ingester/src do not call each other in a circle: see ingester/README.md."""
import graphlib
import pathlib
import re
import unittest

SRC = pathlib.Path(__file__).resolve().parent.parent / "src"
# From the bottom. A file may use its own folder and those before it.
ORDER = ["shard", "replica", "quota", "blocks", "repair", "service", "src"]


def code(path):
    """Returns a source file without its comments and strings."""
    return re.sub(r"""(?s)/\*.*?\*/|'(?:\\.|[^'])'|"(?:\\.|[^"\\])*\"""", "", path.read_text())


def calls():
    """Returns for each source file the other files whose functions it uses."""
    files = {path.relative_to(SRC.parent): code(path) for path in SRC.rglob("*.c")}
    defined = {
        name: path for path, text in files.items() for name in re.findall(r"(?m)^(?:\w[^(\n]*\b)?(tide_\w+)\(", text)
    }
    assert len(defined) > 100
    return {
        path: {defined[name] for name in re.findall(r"\btide_\w+", text) if name in defined} - {path}
        for path, text in files.items()
    }


class Folders(unittest.TestCase):
    def test_calls_only_go_down(self):
        self.assertEqual(
            [
                f"{path} calls {other}"
                for path, others in calls().items()
                for other in others
                if ORDER.index(other.parent.name) > ORDER.index(path.parent.name)
            ],
            [],
        )

    def test_files_have_no_circle(self):
        graphlib.TopologicalSorter(calls()).prepare()  # Raises an error that names the circle.


if __name__ == "__main__":
    unittest.main()

"""The page of the known limits can only shrink."""

import pathlib
import re
import unittest

PAGE = pathlib.Path(__file__).resolve().parents[2] / "docs/reference/known-limits.md"
# Lower this number with each row that goes, and never raise it. A wrong result is a fault to mend, and what follows
# from a protocol or a feature belongs on the page of that feature.
ROWS = 36


def count_rows(text: str) -> int:
    """Returns the rows of all tables, without the head of each and the line below it."""
    lines = re.findall(r"(?m)^ *\|.*", text)
    return len(lines) - 2 * sum(bool(re.fullmatch(r"[|: -]+", line)) for line in lines)


class KnownLimits(unittest.TestCase):
    def test_the_page_has_no_further_row(self):
        self.assertLessEqual(count_rows(PAGE.read_text("utf-8")), ROWS, "mend the fault, and do not list it")

    def test_the_number_falls_with_each_row_that_goes(self):
        self.assertGreaterEqual(count_rows(PAGE.read_text("utf-8")), ROWS, "lower ROWS in this test")


if __name__ == "__main__":
    unittest.main()

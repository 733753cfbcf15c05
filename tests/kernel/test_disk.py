"""The disk of the guests loses what was not flushed, and nothing else."""
import random
import tempfile
import unittest

from disk import SECTOR_BYTES, CachedImage
from seed import SEED

SECTORS = 300


class Cache(unittest.TestCase):
    def sectors_after_a_cut(self, share):
        """Writes a, flushes, and writes b and c. Returns the different contents that sectors have after a cut."""
        with tempfile.TemporaryFile() as file:
            image = CachedImage(file.fileno())
            image.write(0, b"a" * SECTORS * SECTOR_BYTES)
            image.flush()
            for letter in b"b", b"c":
                image.write(0, letter * SECTORS * SECTOR_BYTES)
            image.lose_cache(random.Random(SEED), share)
            return {image.read(number * SECTOR_BYTES, SECTOR_BYTES) for number in range(SECTORS)}

    def test_a_total_loss_leaves_the_last_flush(self):
        self.assertEqual(self.sectors_after_a_cut(1), {b"a" * SECTOR_BYTES})

    def test_a_partial_loss_leaves_each_sector_in_any_version_since_the_flush(self):
        self.assertEqual(self.sectors_after_a_cut(0.5), {letter * SECTOR_BYTES for letter in (b"a", b"b", b"c")})


if __name__ == "__main__":
    unittest.main()

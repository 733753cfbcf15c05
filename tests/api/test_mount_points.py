"""A store is a directory, and is not mounted for a while. test_wal_archive.py has the same for the archive."""
import tempfile
import unittest

import history
import tiers
from tidemark import Tidemark
from tiers import ALL, COUNT, OLD_MS, admin, await_stored, counts, flush, unmounted, write

QUIET = "shards: 1\nself_scrape: {interval: 0s}\n"


class Unmounted(unittest.TestCase):
    def setUp(self):
        self.folder = self.enterContext(tempfile.TemporaryDirectory())
        self.store = self.folder + "/store"

    def start(self, config):
        return self.enterContext(Tidemark(config=QUIET + config)).wait_for("/-/ready")

    def test_a_restore_fails(self):
        source = self.start(tiers.SETTINGS)
        write(source, OLD_MS)
        self.assertEqual(history.command(source, "backup", "--to", self.folder + "/backups")[0], 0)
        node = self.start(tiers.SETTINGS + "blocks: {store: '%s'}\n" % self.store)
        node.await_idle()
        restore = "restore", "--from", self.folder + "/backups"
        with unmounted(self.store):
            code, said = history.command(node, *restore, "--timeout", "1s")
            self.assertEqual((code, "is it mounted?" in said), (1, True), said)
        self.assertEqual(history.command(node, *restore)[0], 0)
        self.assertEqual(counts(node), ALL)

    def test_an_undelete_fails_and_can_be_repeated(self):
        node = self.start(tiers.config(self.store))
        write(node, OLD_MS)
        flush(node)
        await_stored(node)
        admin(node, "tsdb/delete_series?match[]=m{n=~'1.*'}")
        admin(node, "compact?wait=true")
        node.await_idle()
        undelete = "undelete", "--deletions", "--within", "1h", "--tenant", "a"
        with unmounted(self.store):
            code, said = history.command(node, *undelete)
            self.assertEqual((code, "is it mounted?" in said), (1, True), said)
        self.assertEqual(history.command(node, *undelete)[0], 0)
        self.assertEqual(counts(node)[0], COUNT)


if __name__ == "__main__":
    unittest.main()

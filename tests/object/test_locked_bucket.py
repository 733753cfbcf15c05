"""Backups go to a bucket whose retention policy lets nobody replace or delete an object."""

import contextlib
import unittest

import backups
from object_store import Proxy, Server, change_answer, say
from tidemark import Tidemark

LOCKED = say(403, b"<Error><Code>AccessDenied</Code><Message>The object is retained.</Message></Error>")
PASSED_ON = change_answer(lambda *answer: answer)


class LockedBucket(unittest.TestCase):
    def test_a_backup_neither_replaces_nor_deletes(self):
        def put_once(client, request, ask):
            is_new = request.path not in written
            written.add(request.path)
            return (PASSED_ON if is_new else LOCKED)(client, request, ask)

        written = set()
        server = self.enterContext(contextlib.closing(Server()))
        proxy = self.enterContext(contextlib.closing(Proxy(server.port)))
        proxy.always.update(PUT=put_once, DELETE=LOCKED)
        env = {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{proxy.port}"}
        with Tidemark() as tide:
            for _ in range(2):
                backups.run("backup", tide, "s3://blocks/locked", env=env)
        self.assertEqual(len(backups.titles("s3://blocks/locked", env)), 2)


if __name__ == "__main__":
    unittest.main()

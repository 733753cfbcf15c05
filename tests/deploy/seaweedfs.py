"""Repeats the tests of S3 with SeaweedFS in place of OpenStack Swift: the guarantees of an object store, keys and TLS,
blocks of all three signals, a change of the store, backups, restores, and an attach after the loss of all disks.
`scripts/test.sh seaweedfs` runs this. Exits with 77 if it is skipped."""
import os
import sys
import unittest

os.environ["S3_SERVER"] = "seaweedfs"
import object_store  # noqa: E402 (it reads the variable)

TESTS = [
    "tests.object.test_stores.S3",
    "tests.object.test_stores.Access",
    "tests.api.test_reload.Reload.test_blocks_move_to_s3_and_back",
    "tests.api.test_backup.Backups.test_s3",
    "tests.api.test_log_storage.OneProcess.test_s3",
    "tests.cluster.test_trace_storage.Storage.test_s3",
    "tests.cluster.test_attach.Attach.test_six_ingesters_lose_every_disk",
]

if __name__ == "__main__":
    try:
        object_store.SeaweedFS.program()
    except unittest.SkipTest as reason:
        print("SKIPPED, S3 was not tested with SeaweedFS: %s" % reason)
        sys.exit(77)
    sys.path.append(os.getcwd())
    unittest.main(None, argv=[sys.argv[0], *TESTS], verbosity=2)

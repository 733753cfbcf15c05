/* The table of the commands in a shard's Raft log, which are the items that are no pushes. A
 * command is one byte for its kind, and a message (docs/format/push.md). A row without a case in
 * apply_commands.c does not compile. A new row needs a format level: see CONTRIBUTING.md.
 *
 * name          The constant, after TIDE__ITEM_.
 * byte          The first byte of the item. It never changes, and is never used again.
 * message       The message that follows, in proto/store.proto, history.proto or archive.proto.
 * uses_reserve  The log takes it even if the disk is so full that pushes are rejected. Retention
 *               and compaction relieve a full disk, and their blocks are deleted only after a
 *               manifest. The log is cut only after a vacuum. */
#ifndef TIDE_INGESTER_SHARD_COMMAND_TABLE_PRIVATE_H
#define TIDE_INGESTER_SHARD_COMMAND_TABLE_PRIVATE_H

#define TIDE__COMMANDS(X)                                                                          \
    X(DIGEST, 0x81, store__digest, false)                                                          \
    X(SEAL, 0x82, store__seal, false)                                                              \
    X(PUBLISH, 0x83, store__publish, false)                                                        \
    X(REPLACE, 0x84, store__replace, true)                                                         \
    /* Deletes in memory and in blocks, exemplars too. */                                          \
    X(DELETE, 0x85, store__deletion, false)                                                        \
    X(CLOCK, 0x86, store__clock, true)                                                             \
    /* Deletes some series in memory. */                                                           \
    X(DELETE_PART, 0x87, store__deletion, false)                                                   \
    /* Deletes exemplars alone. */                                                                 \
    X(DELETE_ATTACHMENTS, 0x89, store__deletion, false)                                            \
    /* Deletes in blocks alone. */                                                                 \
    X(DELETE_BLOCKS, 0x8a, store__deletion, false)                                                 \
    X(PUT, 0x8b, store__put, false)                                                                \
    X(QUOTAS, 0x8d, store__quotas, false)                                                          \
    X(SETTINGS, 0x8e, store__settings, true)                                                       \
    X(SPLIT, 0x8f, store__split, false)                                                            \
    /* Has active_since_ms. */                                                                     \
    X(PUBLISH_ACTIVE, 0x90, store__publish, false)                                                 \
    /* Has size_factor. */                                                                         \
    X(SETTINGS_TOTAL, 0x91, store__settings, true)                                                 \
    X(EXPIRE, 0x92, store__expire, true)                                                           \
    /* Works like DELETE, with item_ids. */                                                        \
    X(DELETE_IDS, 0x93, store__deletion, false)                                                    \
    /* Has links. */                                                                               \
    X(SPLIT_LINKS, 0x94, store__split, false)                                                      \
    X(FORGET, 0x95, store__forget, false)                                                          \
    X(RECOVERY, 0x96, store__recovery, false)                                                      \
    X(MOVE, 0x97, store__move, true)                                                               \
    X(LAST_MANIFEST, 0x98, history__last_manifest, true)                                           \
    X(EDIT, 0x99, history__edit, true)                                                             \
    X(UPLOAD, 0x9a, history__upload, true)                                                         \
    X(VACUUM, 0x9c, store__vacuum, true)                                                           \
    X(OWNERS, 0x9d, store__owner_changes, false)                                                   \
    X(STOP_WRITES, 0x9e, history__stop_writes, true)                                               \
    X(ARCHIVE, 0xa0, archive__change, true)                                                        \
    /* Has live_since_ms. */                                                                       \
    X(PUBLISH_LIVE, 0xa1, store__publish, false)

enum command_kind {
#define KIND(name, byte, message, uses_reserve) TIDE__ITEM_##name = (byte),
    TIDE__COMMANDS(KIND)
#undef KIND
};

/* Pushes begin with a lower byte. This one is never in the log, like 0x8c. */
#define TIDE__ITEM_FIRST 0x80u
/* These three come before a push, and no message follows them. */
#define TIDE__ITEM_NO_NEW_SERIES 0x88u /* a push without new series; only read */
#define TIDE__ITEM_COMPRESSED 0x9bu    /* a compressed push */
#define TIDE__ITEM_REPLAYED 0x9fu      /* a push from the WAL archive */
/* The last kind that this program knows: items of later kinds are of a newer one. */
#define TIDE__ITEM_LAST ((unsigned)TIDE__ITEM_PUBLISH_LIVE)
/* In tests of format levels (tide/base/format.h) the next level writes Clock under this number,
 * which tests/cluster/test_rolling.py looks for. */
#define TIDE__ITEM_NEXT (TIDE__ITEM_LAST + 1)

#define CHECK_KIND(name, byte, message, uses_reserve)                                              \
    static_assert((byte) <= TIDE__ITEM_LAST, "TIDE__ITEM_LAST must be " #name);
TIDE__COMMANDS(CHECK_KIND)
#undef CHECK_KIND

#endif

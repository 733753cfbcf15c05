/* Makes the log of a single process that of a node in a cluster. Its groups have one replica each,
 * with an id that belongs to no node. Each gets another id, and a configuration in which that is
 * the only voter. The old replica was the only one that could write, so no other log can have
 * another entry at that index. */
#include "node_private.h"

static enum tide_err adopt_group(struct tide__db *db, uint32_t group, uint64_t replica,
                                 const struct tide__stored *stored, struct tide_diag *diag)
{
    const struct tide__members alone = {1, {{replica, TIDE__ROLE_VOTER}}};
    struct tide__entry entry = {.term = stored->term + 1, .type = TIDE__ENTRY_CHANGE};
    struct tide__op append = {.kind = TIDE__OP_APPEND,
                              .group = group,
                              .first = stored->last + 1,
                              .entry_count = 1,
                              .entries = &entry};
    /* A group without entries gets its configuration when it is opened. */
    const struct tide__op meta = {.kind = TIDE__OP_META,
                                  .group = group,
                                  .term = entry.term,
                                  .vote = replica,
                                  .replica = replica,
                                  .next = stored->last > 0 ? &append : NULL};
    struct tide_buf conf = {0};
    enum tide_err err = tide__conf_encode(&alone, &conf);

    if (err == TIDE_OK) {
        entry.payload = tide__payload_of_buf(&conf);
        err = entry.payload == NULL ? TIDE_ERR_NO_MEMORY : tide__db_write(db, &meta, NULL, diag);
    }
    tide__payload_unref(entry.payload);
    tide_buf_deinit(&conf);
    return err;
}

enum tide_err tide_raft_log_adopt(const struct tide_raft_options *options, const uint64_t *replicas,
                                  uint32_t group_count, struct tide_diag *diag)
{
    struct tide__db *db = NULL;
    enum tide_err err = tide__db_open(options->dir, options->segment_list, true, &db, diag);

    for (uint32_t i = 0; err == TIDE_OK && i < group_count; i++) {
        struct tide__stored stored = {0};

        err = tide__db_load(db, i + 1, TIDE__LOAD_ALL, &stored, diag);
        if (err == TIDE_OK && stored.term > 0 && stored.replica != replicas[i])
            err =
                stored.replica <= TIDE__REPLICA_ALONE
                    ? adopt_group(db, i + 1, replicas[i], &stored, diag)
                    : tide_diag_err(diag, TIDE_ERR_EXISTS,
                                    "%s: group %u belongs to another cluster", options->dir, i + 1);
        tide__stored_deinit(&stored);
    }
    tide__db_close(db);
    return err;
}

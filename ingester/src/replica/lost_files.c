/* Keeps the files of replicas that are damaged, or whose log conflicts with that of their leader.
 * See docs/format/raft-log.md, "Replaced logs". */
#include "replica_state_private.h"

#include "tide/base/log.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

static void lost_mark_path(const struct tide_shard *shard, char *path, size_t path_bytes)
{
    char name[32];

    snprintf(name, sizeof(name), "lost-%u", (uint32_t)shard->replica);
    tide__shard_path(shard, name, path, path_bytes);
}

bool tide__replica_has_lost_mark(const struct tide_shard *shard)
{
    char path[4096];

    lost_mark_path(shard, path, sizeof(path));
    return access(path, F_OK) == 0;
}

void tide__replica_mark_lost(const struct tide_shard *shard)
{
    char path[4096];

    if (tide__replica_has_lost_mark(shard))
        return;
    lost_mark_path(shard, path, sizeof(path));
    /* A disk that cannot be written must not hold up the replacement. */
    (void)!tide_file_save(path, TIDE_SLICE(""), NULL);
}

enum tide_err tide__replica_set_aside(struct tide_shard *shard, struct tide_diag *diag)
{
    char from[4096], to[4200], log[4300];
    enum tide_err err;

    snprintf(to, sizeof(to), "%s/aside", shard->ingester->data_dir);
    err = tide_file_mkdirs(to, diag);
    if (err != TIDE_OK)
        return err;
    tide__shard_path(shard, "", from, sizeof(from));
    snprintf(to, sizeof(to), "%s/aside/shard-%u-replica-%u", shard->ingester->data_dir, shard->id,
             (uint32_t)shard->replica);
    if (rename(from, to) != 0 && errno != ENOENT)
        return tide_file_failure(diag, "rename", from, errno);
    err = tide_file_mkdirs(to, diag);
    snprintf(log, sizeof(log), "%s/log", to);
    if (err == TIDE_OK)
        err = tide_raft_group_dump(shard->group, log, diag);
    if (err == TIDE_OK)
        tide_log(TIDE_LOG_WARN, "ingester", "moved the files of a lost replica",
                 "shard=%u replica=%u path=%s", shard->id, (uint32_t)shard->replica, to);
    return err;
}

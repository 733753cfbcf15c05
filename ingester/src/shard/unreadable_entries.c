/* Handles Raft log entries that this replica cannot apply. Before an entry from a newer version it
 * stops until the process is upgraded. Corrupted entries are skipped, as on every replica, and
 * saved in DATA/aside. */
#include "shard_private.h"

#include "tide/base/format.h"
#include "tide/base/log.h"

#include <dirent.h>
#include <stdio.h>

#define ASIDE_FILES_MAX 100u

/* Returns the newest first byte of a push that this process reads, for the signal that `kind` is
 * of; -1 if it does not store that signal. */
static int push_kind_max(const struct tide_ingester *ingester, uint8_t kind)
{
    const struct tide_signal *signal = tide__signal(ingester, kind / TIDE_PUSH_KINDS);

    return signal == NULL ? -1
                          : (int)(signal->id * TIDE_PUSH_KINDS + signal->pushes->push_kind_last());
}

/* Returns whether this process can read an item with this first byte. */
static bool is_known(const struct tide_ingester *ingester, uint8_t kind)
{
    if (kind < TIDE__ITEM_FIRST)
        return kind <= push_kind_max(ingester, kind);
    return kind <= TIDE__ITEM_LAST ||
           (kind == TIDE__ITEM_NEXT && tide_format_supported() > TIDE_FORMAT_LAST);
}

/* Returns the first byte of an item, or of the push in it. */
static uint8_t inner_kind(struct tide_slice item)
{
    size_t at = 0;

    at += at < item.len &&
          (item.ptr[at] == TIDE__ITEM_NO_NEW_SERIES || item.ptr[at] == TIDE__ITEM_REPLAYED);
    at += at < item.len && item.ptr[at] == TIDE__ITEM_COMPRESSED;
    return at < item.len ? item.ptr[at] : 0;
}

bool tide__item_readable(void *context, struct tide_slice item)
{
    struct tide_shard *shard = context;
    const uint8_t kind = inner_kind(item);

    if (is_known(shard->ingester, kind))
        return true;
    atomic_store_explicit(&shard->needs, kind, memory_order_relaxed);
    tide_log(TIDE_LOG_ERROR, "ingester",
             "stopped applying a shard's log, which a newer version of Tidemark has written: "
             "upgrade this process",
             "shard=%u needs=%s-%u reads=push-%d,item-%u", shard->id,
             kind < TIDE__ITEM_FIRST ? "push" : "item", kind,
             push_kind_max(shard->ingester, kind < TIDE__ITEM_FIRST ? kind : 0), TIDE__ITEM_LAST);
    return false;
}

bool tide__shard_has_stopped(const struct tide_shard *shard)
{
    struct tide_raft_group_stats stats;

    tide_raft_group_stats(shard->group, &stats);
    return stats.stopped_index != 0;
}

/* ---- Kept aside ---- */

static size_t files_in(const char *path)
{
    const struct dirent *entry;
    DIR *dir = opendir(path);
    size_t count = 0;

    while (dir != NULL && (entry = readdir(dir)) != NULL)
        count += entry->d_name[0] != '.';
    if (dir != NULL)
        closedir(dir);
    return count;
}

void tide__entry_skipped(void *context, uint64_t index, struct tide_slice bytes)
{
    const struct tide_shard *shard = context;
    struct tide_diag diag = {{0}};
    char folder[4096], path[4200];
    enum tide_err err;

    if (shard->is_discarded)
        return;
    snprintf(folder, sizeof(folder), "%s/aside", shard->ingester->data_dir);
    snprintf(path, sizeof(path), "%s/entry-%u-%llu", folder, shard->id, (unsigned long long)index);
    err = tide_file_mkdirs(folder, &diag);
    if (err == TIDE_OK && files_in(folder) >= ASIDE_FILES_MAX)
        err = tide_diag_err(&diag, TIDE_ERR_LIMIT, "%s holds %u files", folder, ASIDE_FILES_MAX);
    if (err == TIDE_OK)
        err = tide_file_save(path, bytes, &diag);
    if (err == TIDE_OK)
        tide_log(TIDE_LOG_WARN, "ingester", "saved a corrupted Raft log entry for inspection",
                 "shard=%u path=%s", shard->id, path);
    else
        tide_log(TIDE_LOG_WARN, "ingester", "failed to save a corrupted Raft log entry",
                 "shard=%u index=%llu error=%s", shard->id, (unsigned long long)index, diag.text);
}

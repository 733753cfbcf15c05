/* Stores the downsampled data of a task. Aggregates cannot be written as samples, so they take the
 * way of a restore: the client writes blocks for the server's shards, and the server verifies and
 * publishes each.
 *
 * Blocks need their series in another order than they arrive in, and should be few, because nothing
 * merges downsampled blocks later. So this is an external merge sort:
 *
 * 1. Series are buffered in memory. A full buffer is sorted and written as a local block, a run.
 * 2. When there are RUNS_MAX runs, or the task ends, `reshard` merges them into blocks for the
 *    shards, and these are uploaded. Only then does the journal advance.
 *
 * What is uploaded again after a failure takes space twice, but counts once: equal aggregates have
 * equal timestamps. */
#include "import_private.h"

#include "tide/base/file.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/block/block.h"
#include "tide/block/name.h"
#include "tide/compact/block_ops.h"
#include "tide/formats/text_labels.h"
#include "tide/proto/proto.h"
#include "tide/source/downsampled.h"
#include "tide/tenant/tenant.h"

#include "backup.pb-c.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

/* As many as a restore merges at once. All threads together then have 1,024 files at most. */
#define RUNS_MAX 64u
#define RUN_INDEX_BYTES ((size_t)2 << 20)
#define PATH_BYTES 4096u

struct buffered_series {
    struct tide_labels labels;
    struct import_windows windows;
};

struct uploader {
    struct import_sink sink;
    struct import_transfer *transfer;
    struct import_reading reading;
    uint64_t refused; /* Windows. */

    /* What the server has said. */
    char tenant[TIDE_TENANT_BYTES_MAX + 1];
    struct tide_split_table *splits;
    struct tide_sharding sharding;
    int64_t oldest_ms; /* Older windows are past the retention. */

    /* The buffer. Its series are in the arena. */
    struct tide_arena *arena, *scratch;
    struct buffered_series *series;
    size_t series_count, series_capacity;
    struct tide_labels labels; /* The current series has these labels. */
    const char *fault;         /* Why the server would refuse these labels, or NULL. */

    char dir[PATH_BYTES]; /* Has the runs. It is empty until the directory exists. */
    struct tide_block_entry runs[RUNS_MAX];
    size_t run_count;
    int64_t min_ms, max_ms; /* The time range of the new blocks. */
    uint64_t unsent;        /* Windows in both. */
};

/* ---- The server ---- */

static enum tide_err decode_response(struct uploader *u, const struct tide_buf *bytes,
                                     const Backup__Backup **out)
{
    enum tide_err err = TIDE_OK;

    *out = tide_proto_read(&backup__backup__descriptor, tide_buf_view(bytes), u->scratch, &err);
    return err;
}

/* Gets the name of the tenant, which the server may choose, and its retention. */
static enum tide_err ask_retention(struct uploader *u, struct tide_diag *diag)
{
    const struct tide_backup_store *store = u->reading.import->options->store;
    const size_t resolution = u->reading.task->resolution_ms == tide_resolutions_ms[0] ? 0 : 1;
    const Backup__Backup *response = NULL;
    struct tide_buf bytes = {0};
    enum tide_err err =
        store->retention(store->context, tide_slice_str(u->reading.task->tenant), &bytes, diag);

    if (err == TIDE_OK)
        err = decode_response(u, &bytes, &response);
    tide_buf_deinit(&bytes);
    for (size_t i = 0; err == TIDE_OK && i < response->n_retentions; i++) {
        const Backup__Retention *retention = response->retentions[i];
        const struct tide_slice tenant = tide_proto_slice(retention->tenant);
        int64_t kept_ms;

        if (retention->signal != TIDE_SIGNAL_METRICS || retention->n_downsampled_ms <= resolution)
            continue;
        kept_ms = retention->downsampled_ms[resolution];
        u->oldest_ms = kept_ms > 0 ? tide_saturating_add(response->taken_ms, -kept_ms) : INT64_MIN;
        snprintf(u->tenant, sizeof(u->tenant), "%.*s", TIDE_SLICE_ARGS(tenant));
        err = tide_tenant_check("the server's tenant", tenant, diag);
        return err == TIDE_OK ? tide_tenant_writable(tenant, diag) : err;
    }
    return err != TIDE_OK
               ? err
               : tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                               "the server has not told its retention: finish its upgrade");
}

static enum tide_err ask_sharding(struct uploader *u, struct tide_diag *diag)
{
    const struct tide_backup_store *store = u->reading.import->options->store;
    /* Each listing has the sharding, and this is the smallest. */
    const struct tide_backup_listing listing = {.tenant = tide_slice_str(u->tenant), .shard = 0};
    const Backup__Backup *response = NULL;
    struct tide_buf bytes = {0};
    enum tide_err err = store->list(store->context, &listing, &bytes, diag);

    if (err == TIDE_OK)
        err = decode_response(u, &bytes, &response);
    tide_buf_deinit(&bytes);
    if (err == TIDE_OK)
        err = tide_split_table_new(&u->splits);
    if (err != TIDE_OK)
        return err;
    u->sharding.identity_seed = response->identity_seed;
    if (tide_backup_routing_read(response, u->splits, &u->sharding.routing) != TIDE_OK)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the server's list of shards is invalid");
    return TIDE_OK;
}

static enum tide_err ask_server(struct uploader *u, struct tide_diag *diag)
{
    struct tide_diag cause = {""};
    enum tide_err err = ask_retention(u, &cause);

    if (err == TIDE_OK)
        err = ask_sharding(u, &cause);
    if (err == TIDE_OK || err == TIDE_ERR_NO_MEMORY)
        return err;
    return tide_diag_err(diag, TIDE_ERR_IO,
                         "downsampled blocks need the admin API of a querier (--querier-url): %s",
                         cause.text[0] != '\0' ? cause.text : tide_err_text(err));
}

/* ---- Runs ---- */

static void run_path(const struct uploader *u, size_t run, char out[PATH_BYTES + 32])
{
    snprintf(out, PATH_BYTES + 32, "%s/run-%zu", u->dir, run);
}

static void runs_remove(struct uploader *u)
{
    char path[PATH_BYTES + 32];

    while (u->run_count > 0) {
        run_path(u, --u->run_count, path);
        (void)unlink(path);
    }
}

static enum tide_err run_open(void *context, const struct tide_block_entry *entry,
                              struct tide_blob *out, struct tide_diag *diag)
{
    const struct uploader *u = context;
    char path[PATH_BYTES + 32];

    run_path(u, (size_t)(entry - u->runs), path);
    return tide_blob_open_bounded(path, out, diag);
}

static enum tide_err upload_block(void *context, const struct tide_block_entry *entry,
                                  const char *path, struct tide_diag *diag)
{
    const struct uploader *u = context;
    const struct tide_backup_store *store = u->reading.import->options->store;
    const struct tide_backup_upload upload = {TIDE_SIGNAL_METRICS, entry->min_ms, entry->max_ms};
    struct tide_file_map file;
    enum tide_err err = tide_file_map(path, &file, diag);

    (void)unlink(path);
    if (err != TIDE_OK)
        return err;
    err = store->add(store->context, &upload, file.bytes, diag);
    tide_file_unmap(&file);
    /* Other errors would be taken for failures of the source. */
    if (err != TIDE_OK && err != TIDE_ERR_NO_MEMORY)
        return tide_diag_err(diag, TIDE_ERR_IO, "%s", tide_err_text(err));
    return err;
}

static enum tide_err runs_upload(struct uploader *u, struct tide_diag *diag)
{
    char prefix[PATH_BYTES + 32];
    const struct tide_reshard reshard = {.input = {.entries = u->runs,
                                                   .count = u->run_count,
                                                   .context = u,
                                                   .open = run_open,
                                                   .identity_seed = u->sharding.identity_seed},
                                         .output = {prefix, u, upload_block},
                                         .tenant = tide_slice_str(u->tenant),
                                         .sharding = u->sharding};
    enum tide_err err;

    if (u->run_count == 0)
        return TIDE_OK;
    snprintf(prefix, sizeof(prefix), "%s/block", u->dir);
    for (size_t i = 0; i < u->run_count; i++) {
        u->runs[i].min_ms = u->min_ms;
        u->runs[i].max_ms = u->max_ms;
    }
    err = tide_metrics_block_ops.reshard(&reshard, diag);
    runs_remove(u);
    return err;
}

static enum tide_err add_aggregates(struct uploader *u, struct tide_block_builder *builder,
                                    const struct import_windows *windows, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (enum tide_downsample_aggregate a = 0; err == TIDE_OK && a < TIDE_DOWNSAMPLE_AGGREGATES;
         a++) {
        struct tide_series_samples samples;
        int64_t *stored_ms;

        tide_arena_reset(u->scratch);
        err = tide__import_aggregate(windows, a, u->scratch, &samples);
        if (err != TIDE_OK || samples.count == 0)
            continue;
        stored_ms = tide_arena_new_array(u->scratch, samples.count, sizeof(*stored_ms));
        if (stored_ms == NULL)
            return TIDE_ERR_NO_MEMORY;
        for (size_t i = 0; i < samples.count; i++)
            stored_ms[i] = tide_downsampled_time(samples.times_ms[i], a);
        samples.times_ms = stored_ms;
        err = tide_block_builder_add(builder, &samples, diag);
    }
    return err;
}

/* Writes the sorted buffer as a run. Relabeling may give several series the same labels. A block
 * can have only one of them, so the others stay in the buffer. */
static enum tide_err run_write(struct uploader *u, struct tide_diag *diag)
{
    const int64_t resolution_ms = u->reading.task->resolution_ms;
    const struct tide_block_builder_options options = {
        .tenant = tide_slice_str(u->tenant),
        .level = tide_resolution_level(resolution_ms),
        .slice_ms = resolution_ms * TIDE_DOWNSAMPLE_INTERVALS_PER_SLICE,
        .identity_seed = u->sharding.identity_seed,
        .memory_bytes_max = RUN_INDEX_BYTES};
    struct tide_block_builder *builder = NULL;
    struct tide_labels written = {NULL, 0};
    struct tide_block_info info;
    char path[PATH_BYTES + 32];
    size_t left = 0;
    enum tide_err err;

    TIDE_ASSERT(u->run_count < RUNS_MAX);
    run_path(u, u->run_count, path);
    err = tide_block_builder_new(&options, path, &builder, diag);
    for (size_t i = 0; err == TIDE_OK && i < u->series_count; i++) {
        const struct buffered_series series = u->series[i];

        if (tide_labels_eq(series.labels, written)) {
            u->series[left++] = series;
            continue;
        }
        written = series.labels;
        err = tide_block_builder_series(
            builder, tide_labels_identity(options.tenant, written, options.identity_seed), written,
            diag);
        if (err == TIDE_OK)
            err = add_aggregates(u, builder, &series.windows, diag);
    }
    if (err != TIDE_OK) {
        tide_block_builder_abort(builder);
        return err;
    }
    u->series_count = left;
    err = tide_block_builder_finish(builder, &info, diag);
    TIDE_ASSERT(err != TIDE_END); /* Each buffered series has a window. */
    if (err != TIDE_OK)
        return err;
    u->runs[u->run_count] = tide_block_entry_of(&info, NULL);
    u->runs[u->run_count].name = TIDE_SLICE("a temporary block");
    u->runs[u->run_count++].tenant = options.tenant;
    return TIDE_OK;
}

/* ---- The buffer ---- */

static int by_labels(const void *a, const void *b)
{
    return tide_series_cmp(((const struct buffered_series *)a)->labels,
                           ((const struct buffered_series *)b)->labels);
}

/* Empties the buffer into runs, and uploads these if there are enough or the task has ended. */
static enum tide_err flush(struct uploader *u, bool is_last, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    tide_sort(u->series, u->series_count, sizeof(*u->series), by_labels);
    while (err == TIDE_OK && u->series_count > 0) {
        err = run_write(u, diag);
        if (err == TIDE_OK && u->run_count == RUNS_MAX)
            err = runs_upload(u, diag);
    }
    if (err == TIDE_OK && is_last)
        err = runs_upload(u, diag);
    tide_arena_reset(u->arena);
    if (err != TIDE_OK || u->run_count > 0)
        return err;
    u->reading.import->samples += u->unsent;
    u->unsent = 0;
    /* The position stays before anything that was refused or unreadable. */
    if (u->refused == 0 && !u->reading.is_damaged && (is_last || u->reading.position > 0))
        tide__import_journal_put(&u->transfer->journal, u->reading.task->id,
                                 is_last ? IMPORT_TASK_DONE : u->reading.position);
    return TIDE_OK;
}

static enum tide_err on_series(struct import_sink *sink, struct tide_labels labels,
                               struct tide_diag *diag)
{
    struct uploader *u = (struct uploader *)sink;
    const size_t bytes_max = TIDE_IMPORT_BUFFER_BYTES / u->reading.import->options->threads;
    struct tide_label *pairs;
    size_t count = labels.count;
    enum tide_err err = tide_arena_bytes(u->arena) >= bytes_max ? flush(u, false, diag) : TIDE_OK;

    if (err == TIDE_OK)
        err = tide_labels_copy(u->arena, labels, &u->labels);
    if (err != TIDE_OK)
        return err;
    pairs = tide_arena_new_array(u->arena, count + 1, sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_copy(pairs, u->labels.pairs, count * sizeof(*pairs));
    u->fault = tide_text_series_validate(pairs, &count, &tide_write_limits_default);
    u->labels = (struct tide_labels){pairs, count};
    return TIDE_OK;
}

static void refuse(struct uploader *u, size_t count, const char *why)
{
    struct tide_buf name = {0};

    u->refused += count;
    u->reading.import->samples += count;
    if (u->transfer->refusals++ >= IMPORT_REFUSALS_PRINTED_MAX)
        return;
    tide_labels_print(u->labels, &name);
    fprintf(stderr, "tidemark import: refused: downsampled data of %.*s: %s\n",
            TIDE_SLICE_ARGS(tide_buf_view(&name)), why);
    tide_buf_deinit(&name);
}

/* Replaces a histogram by a copy in the arena. NULL stays. */
static enum tide_err histogram_keep(struct tide_arena *arena, const struct tide_histogram **h)
{
    const struct tide_histogram *borrowed = *h;
    struct tide_histogram *copy;

    if (borrowed == NULL)
        return TIDE_OK;
    copy = tide_arena_alloc(arena, sizeof(*copy));
    *h = copy;
    return copy == NULL ? TIDE_ERR_NO_MEMORY : tide_histogram_copy(arena, borrowed, copy);
}

static enum tide_err buffer_add(struct uploader *u, struct import_windows windows)
{
    struct tide_tsdb_window *items = tide_arena_new_array(u->arena, windows.count, sizeof(*items));
    enum tide_err err = items == NULL ? TIDE_ERR_NO_MEMORY
                                      : tide_mem_grow((void **)&u->series, &u->series_capacity,
                                                      u->series_count + 1, sizeof(*u->series));

    for (size_t i = 0; err == TIDE_OK && i < windows.count; i++) {
        items[i] = windows.items[i];
        err = histogram_keep(u->arena, &items[i].first_histogram);
        if (err == TIDE_OK)
            err = histogram_keep(u->arena, &items[i].last_histogram);
        if (err == TIDE_OK)
            err = histogram_keep(u->arena, &items[i].sum_histogram);
    }
    if (err != TIDE_OK)
        return err;
    windows.items = items;
    u->series[u->series_count++] = (struct buffered_series){u->labels, windows};
    u->min_ms = tide_min_i64(u->min_ms, items[0].first_ms);
    u->max_ms = tide_max_i64(u->max_ms, items[windows.count - 1].last_ms);
    u->unsent += windows.count;
    return TIDE_OK;
}

/* Refuses what a write would be refused for. The server accepts any intact block, and its retention
 * would delete an expired one minutes after the import has reported success. */
static enum tide_err on_windows(struct import_sink *sink, const struct import_windows *windows,
                                struct tide_diag *diag)
{
    struct uploader *u = (struct uploader *)sink;
    struct import_windows kept = *windows;

    (void)diag;
    if (u->fault != NULL) {
        refuse(u, kept.count, u->fault);
        return TIDE_OK;
    }
    if (!tide_metrics_block_ops.can_downsample(kept.items[0].first_ms,
                                               kept.items[kept.count - 1].last_ms)) {
        refuse(u, kept.count, "its times are too far from 1970");
        return TIDE_OK;
    }
    while (kept.count > 0 && kept.items[0].last_ms < u->oldest_ms) {
        kept.items++;
        kept.count--;
    }
    if (kept.count < windows->count)
        refuse(u, windows->count - kept.count,
               kept.resolution_ms == tide_resolutions_ms[0]
                   ? "it is older than blocks.retention_5m; raise that, or use --hourly-only"
                   : "it is older than blocks.retention_1h");
    return kept.count == 0 ? TIDE_OK : buffer_add(u, kept);
}

/* ---- A task ---- */

static enum tide_err dir_make(struct uploader *u, struct tide_diag *diag)
{
    const char *parent = getenv("TMPDIR");
    char path[PATH_BYTES];

    snprintf(path, sizeof(path), "%s/tidemark-import-XXXXXX",
             parent == NULL || parent[0] == '\0' ? "/tmp" : parent);
    if (mkdtemp(path) == NULL)
        return tide_file_failure(diag, "create", path, errno);
    memcpy(u->dir, path, sizeof(path));
    return TIDE_OK;
}

enum tide_err tide__import_upload(struct import_transfer *transfer,
                                  const struct import_reading *reading, struct tide_diag *diag)
{
    struct uploader u = {.sink = {.series = on_series, .windows = on_windows},
                         .transfer = transfer,
                         .reading = *reading,
                         .arena = tide_arena_new(0),
                         .scratch = tide_arena_new(0),
                         .min_ms = INT64_MAX,
                         .max_ms = INT64_MIN};
    enum tide_err err = u.arena == NULL || u.scratch == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    TIDE_ASSERT(reading->task->resolution_ms > 0);
    /* Equal time ranges tell a query that blocks of both resolutions have the same data. */
    if (tide_metrics_block_ops.can_downsample(reading->range.start_ms, reading->range.end_ms)) {
        u.min_ms = reading->range.start_ms;
        u.max_ms = reading->range.end_ms - 1;
    }
    if (err == TIDE_OK)
        err = ask_server(&u, diag);
    if (err == TIDE_OK)
        err = dir_make(&u, diag);
    if (err == TIDE_OK)
        err = tide__import_read(&u.reading, &u.sink, diag);
    if (err == TIDE_OK)
        err = flush(&u, true, diag);
    transfer->refused += u.refused;
    transfer->deleted += u.reading.deleted;
    runs_remove(&u);
    if (u.dir[0] != '\0')
        (void)rmdir(u.dir);
    tide_split_table_free(u.splits);
    tide_mem_free(u.series);
    tide_arena_free(u.arena);
    tide_arena_free(u.scratch);
    return err;
}

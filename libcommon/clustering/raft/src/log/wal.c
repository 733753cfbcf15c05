#include "wal_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/cond.h"
#include "tide/base/file.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <unistd.h>

#define RETRY_MS 1000
/* A group writes a little when it is opened: a new term, and the first entry of a leader. So the
 * log is not opened with less free space than this. The ballast is a file that reserves this space:
 * it is deleted when needed, so that the log can be applied even if the disk is full. */
#define OPEN_BYTES_MIN ((uint64_t)2 << 20)
#define BALLAST_BYTES ((off_t)4 << 20)
#define BALLAST_NAME "BALLAST"
#define PATH_BYTES 4096

TIDE_COUNTER(fsyncs_total, "tide_raft_log_fsyncs_total", "", "Batches synced to the Raft log.");
TIDE_HISTOGRAM_SECONDS(fsync_seconds, "tide_raft_log_write_duration_seconds", "",
                       "Duration of writing and syncing one batch of the Raft log.");
TIDE_COUNTER(bytes_total, "tide_raft_log_payload_bytes_total", "",
             "Payload bytes synced to the Raft log.");
TIDE_COUNTER(entries_total, "tide_raft_log_entries_total", "", "Entries synced to the Raft log.");
TIDE_COUNTER(failures_total, "tide_raft_log_failures_total", "",
             "Failed writes to the Raft log, and failed attempts to reopen it.");
TIDE_GAUGE(file_bytes, "tide_raft_log_file_bytes", "",
           "Size of the Raft log segments, including deleted entries.");

struct tide__wal {
    char dir[PATH_BYTES];
    char segment_list[PATH_BYTES]; /* Empty: there is none. */
    bool sync;
    struct tide__wal_hooks hooks;
    pthread_t writer;

    pthread_mutex_t lock; /* Guards all fields below. No other lock is taken while it is held. */
    pthread_cond_t work;  /* Signalled when the writer has something to do. */
    struct tide__db *db;  /* NULL while the log is broken and not open again. */
    uint32_t users;       /* Number of users of db, without the writer. */
    uint64_t generation;
    int64_t reopen_ms; /* Monotonic time of the next attempt to open a broken log. */
    bool broken;
    bool probe_wanted, purge_wanted;
    struct tide__wal_timing timing;
    bool stopping;
    struct tide__op *first;
    struct tide__op **last_next;
};

/* ---- The ballast ---- */

static void ballast_path(const struct tide__wal *wal, char out[PATH_BYTES + 16])
{
    snprintf(out, PATH_BYTES + 16, "%s/" BALLAST_NAME, wal->dir);
}

/* Creates the ballast file. Does nothing if there is too little space. */
static void ballast_make(const struct tide__wal *wal)
{
    char path[PATH_BYTES + 16];
    uint64_t free_bytes;
    int fd;

    if (tide_file_free_bytes(wal->dir, &free_bytes, NULL) != TIDE_OK ||
        free_bytes < 4 * (uint64_t)BALLAST_BYTES)
        return;
    ballast_path(wal, path);
    fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0640);
    if (fd < 0)
        return;
    if (posix_fallocate(fd, 0, BALLAST_BYTES) != 0)
        (void)unlink(path);
    (void)close(fd);
}

static void ballast_drop(const struct tide__wal *wal)
{
    char path[PATH_BYTES + 16];

    ballast_path(wal, path);
    (void)unlink(path);
}

/* Opens the database. If the disk is full, deletes the ballast first. */
static enum tide_err open_db(struct tide__wal *wal, struct tide_diag *diag)
{
    uint64_t free_bytes;
    enum tide_err err = tide_file_free_bytes(wal->dir, &free_bytes, diag);

    if (err == TIDE_OK && free_bytes < OPEN_BYTES_MIN) {
        ballast_drop(wal);
        err = tide_file_free_bytes(wal->dir, &free_bytes, diag);
    }
    if (err != TIDE_OK)
        return err;
    if (free_bytes < OPEN_BYTES_MIN)
        return tide_diag_err(
            diag, TIDE_ERR_DISK_FULL, "raft log: %llu bytes are free in %s, opening it needs %llu",
            (unsigned long long)free_bytes, wal->dir, (unsigned long long)OPEN_BYTES_MIN);
    err = tide__db_open(wal->dir, wal->segment_list[0] != '\0' ? wal->segment_list : NULL,
                        wal->sync, &wal->db, diag);
    if (err == TIDE_OK)
        ballast_make(wal);
    return err;
}

/* ---- The writer ---- */

/* Takes the operations of the next batch: those of the current generation, up to the size limit.
 * Operations of an earlier generation are taken separately, and will fail. Returns the end of the
 * list, which is NULL because the list is cut there. */
static struct tide__op *take_batch_locked(struct tide__wal *wal)
{
    struct tide__op *first = wal->first;
    struct tide__op *last = first;
    bool live = !wal->broken && first->epoch == wal->generation;
    size_t bytes = tide__op_bytes(first);

    while (last->next != NULL) {
        struct tide__op *next = last->next;

        if (live != (!wal->broken && next->epoch == wal->generation))
            break;
        bytes += tide__op_bytes(next);
        if (live && bytes > tide_knobs.wal_batch_bytes_max) {
            TIDE_CODE_PROBE("wal: a batch is full");
            break;
        }
        last = next;
    }
    wal->first = last->next;
    if (wal->first == NULL)
        wal->last_next = &wal->first;
    last->next = NULL;
    return first;
}

static void batch_done(struct tide__wal *wal, struct tide__op *first, enum tide_err err)
{
    while (first != NULL) {
        struct tide__op *next = first->next;

        first->next = NULL;
        first->err = err;
        wal->hooks.done(wal->hooks.context, first);
        first = next;
    }
    wal->hooks.flushed(wal->hooks.context);
}

static enum tide_err batch_write(struct tide__wal *wal, const struct tide__op *first)
{
    int64_t start_ns = tide_clock_mono_ns();
    struct tide_diag diag = {""};
    enum tide_err err = tide__db_write(wal->db, first, NULL, &diag);
    int64_t bytes = 0, entries = 0;

    if (err != TIDE_OK) {
        tide_metric_add(&failures_total, 1);
        TIDE_CODE_PROBE("wal: a write fails");
        tide_log(TIDE_LOG_ERROR, "raft", "failed to write the Raft log; reopening it", "error=%s",
                 diag.text);
        return err;
    }
    for (const struct tide__op *op = first; op != NULL; op = op->next) {
        entries += op->entry_count;
        bytes += (int64_t)tide__op_bytes(op);
    }
    tide_metric_add(&fsyncs_total, 1);
    tide_metric_observe(&fsync_seconds, (double)(tide_clock_mono_ns() - start_ns) / 1e9);
    tide_metric_add(&bytes_total, bytes);
    tide_metric_add(&entries_total, entries);
    return TIDE_OK;
}

static void end_generation_locked(struct tide__wal *wal)
{
    wal->broken = true;
    wal->generation++;
    wal->reopen_ms = tide_clock_mono_ms() + RETRY_MS;
}

/* Tries to open the log again. The caller holds the lock, which is released meanwhile. */
static void try_recover_locked(struct tide__wal *wal)
{
    struct tide_diag diag = {""};
    struct tide__db *db = wal->db;
    uint64_t free_bytes = 0;
    enum tide_err err;

    if (wal->users > 0)
        return; /* Readers have not noticed the failure yet. */
    wal->db = NULL;
    pthread_mutex_unlock(&wal->lock);
    tide__db_close(db);
    err = tide_file_free_bytes(wal->dir, &free_bytes, &diag);
    /* Reads and the entries that free space need an open log, so it does not wait for the whole
     * reserve. But it leaves the ballast to the next start. */
    if (err == TIDE_OK && free_bytes < OPEN_BYTES_MIN) {
        TIDE_CODE_PROBE("wal: it stays closed on a full disk");
        err = TIDE_ERR_DISK_FULL;
    }
    /* Only this thread uses wal->db while the log is broken. */
    if (err == TIDE_OK)
        err = open_db(wal, &diag);
    if (err == TIDE_ERR_CORRUPT) {
        tide_log(TIDE_LOG_ERROR, "raft", "exiting: the Raft log is corrupt", "error=%s", diag.text);
        TIDE_ASSERT(err != TIDE_ERR_CORRUPT);
    }
    pthread_mutex_lock(&wal->lock);
    if (err != TIDE_OK) {
        tide_metric_add(&failures_total, 1); /* Its alert must not end while the log is closed. */
        return;
    }
    wal->broken = false;
    pthread_mutex_unlock(&wal->lock);
    TIDE_CODE_PROBE("wal: it is reopened");
    tide_log(TIDE_LOG_INFO, "raft", "reopened the Raft log", "dir=%s", wal->dir);
    wal->hooks.recovered(wal->hooks.context);
    pthread_mutex_lock(&wal->lock);
}

/* Ends the generation of the log after a failed write. */
static void fail(struct tide__wal *wal, enum tide_err err)
{
    pthread_mutex_lock(&wal->lock);
    end_generation_locked(wal);
    pthread_mutex_unlock(&wal->lock);
    wal->hooks.broken(wal->hooks.context, err);
}

/* Removes old files. Returns the result. */
static enum tide_err clean(struct tide__wal *wal)
{
    struct tide_diag diag = {""};
    enum tide_err err = tide__db_clean(wal->db, &diag);

    if (err != TIDE_OK) {
        tide_metric_add(&failures_total, 1);
        TIDE_CODE_PROBE("wal: old segments cannot be deleted");
        tide_log(TIDE_LOG_ERROR, "raft",
                 "failed to delete old Raft log segments; reopening the log", "error=%s",
                 diag.text);
    }
    tide_metric_set(&file_bytes, (int64_t)tide__db_bytes(wal->db));
    return err;
}

static void timing_begin_locked(struct tide__wal *wal)
{
    wal->timing.start_ms = (uint64_t)tide_clock_mono_ms();
    wal->timing.is_writing = true;
    wal->probe_wanted = false;
}

static void timing_end_locked(struct tide__wal *wal, bool failed)
{
    wal->timing.last_ms = (uint64_t)tide_clock_mono_ms() - wal->timing.start_ms;
    wal->timing.last_failed = failed;
    wal->timing.is_writing = false;
}

/* Syncs a byte of the ballast, whose content does not matter. Releases the lock meanwhile. */
static void probe_locked(struct tide__wal *wal)
{
    char path[PATH_BYTES + 16];
    bool failed;
    int fd;

    timing_begin_locked(wal);
    pthread_mutex_unlock(&wal->lock);
    ballast_path(wal, path);
    fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0640);
    failed = (fd < 0 || write(fd, "", 1) < 0 || fdatasync(fd) != 0) && errno != ENOSPC &&
             errno != EDQUOT && errno != EMFILE && errno != ENFILE;
    if (fd >= 0)
        (void)close(fd);
    pthread_mutex_lock(&wal->lock);
    timing_end_locked(wal, failed);
}

static void write_one_batch_locked(struct tide__wal *wal)
{
    struct tide__op *batch = take_batch_locked(wal);
    bool live = !wal->broken && batch->epoch == wal->generation;
    enum tide_err err = TIDE_ERR_UNAVAILABLE;

    if (live)
        timing_begin_locked(wal);
    pthread_mutex_unlock(&wal->lock);
    if (live) {
        err = batch_write(wal, batch);
        if (err != TIDE_OK)
            fail(wal, err);
    }
    batch_done(wal, batch, err);
    if (err == TIDE_OK) {
        err = clean(wal);
        if (err != TIDE_OK)
            fail(wal, err);
    }
    pthread_mutex_lock(&wal->lock);
    if (live)
        timing_end_locked(wal, err == TIDE_ERR_IO);
}

/* Removes a file while there is nothing to write. Releases the lock meanwhile. */
static void clean_locked(struct tide__wal *wal)
{
    enum tide_err err;

    timing_begin_locked(wal);
    pthread_mutex_unlock(&wal->lock);
    err = clean(wal);
    if (err != TIDE_OK)
        fail(wal, err);
    pthread_mutex_lock(&wal->lock);
    timing_end_locked(wal, err == TIDE_ERR_IO);
}

static void *writer_main(void *context)
{
    struct tide__wal *wal = context;

    tide_mem_nofail(true);
    pthread_mutex_lock(&wal->lock);
    while (!wal->stopping) {
        if (wal->purge_wanted && !wal->broken) {
            TIDE_CODE_PROBE("wal: it is purged");
            wal->purge_wanted = false;
            tide__db_purge(wal->db);
        } else if (wal->broken && tide_clock_mono_ms() >= wal->reopen_ms) {
            /* This comes before the operations, which fail and may be retried without a pause. */
            try_recover_locked(wal);
            wal->reopen_ms = tide_clock_mono_ms() + RETRY_MS;
        } else if (wal->first != NULL) {
            write_one_batch_locked(wal);
        } else if (wal->broken) {
            (void)tide_cond_wait_until(&wal->work, &wal->lock, wal->reopen_ms);
        } else if (wal->probe_wanted) {
            probe_locked(wal);
        } else if (tide__db_needs_cleaning(wal->db)) {
            clean_locked(wal);
        } else {
            pthread_cond_wait(&wal->work, &wal->lock);
        }
    }
    pthread_mutex_unlock(&wal->lock);
    return NULL;
}

/* ---- Opening and closing ---- */

enum tide_err tide__wal_open(const struct tide__wal_options *options, struct tide__wal **out,
                             struct tide_diag *diag)
{
    struct tide__wal *wal;
    enum tide_err err;

    if (strlen(options->dir) >= PATH_BYTES ||
        (options->segment_list != NULL && strlen(options->segment_list) >= PATH_BYTES))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "raft log: the directory's name is too long");
    err = tide_file_mkdirs(options->dir, diag);
    if (err != TIDE_OK)
        return err;
    wal = tide_mem_new(sizeof(*wal));
    if (wal == NULL)
        return TIDE_ERR_NO_MEMORY;
    snprintf(wal->dir, sizeof(wal->dir), "%s", options->dir);
    if (options->segment_list != NULL)
        snprintf(wal->segment_list, sizeof(wal->segment_list), "%s", options->segment_list);
    wal->sync = options->sync;
    wal->hooks = options->hooks;
    wal->generation = 1;
    wal->last_next = &wal->first;
    err = open_db(wal, diag);
    if (err != TIDE_OK) {
        tide_mem_free(wal);
        return err;
    }
    pthread_mutex_init(&wal->lock, NULL);
    tide_cond_init(&wal->work);
    if (pthread_create(&wal->writer, NULL, writer_main, wal) != 0) {
        tide__db_close(wal->db);
        tide_mem_free(wal);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = wal;
    return TIDE_OK;
}

void tide__wal_stop(struct tide__wal *wal)
{
    struct tide__op *rest;

    pthread_mutex_lock(&wal->lock);
    wal->stopping = true;
    pthread_cond_signal(&wal->work);
    pthread_mutex_unlock(&wal->lock);
    pthread_join(wal->writer, NULL);
    pthread_mutex_lock(&wal->lock);
    rest = wal->first;
    wal->first = NULL;
    wal->last_next = &wal->first;
    pthread_mutex_unlock(&wal->lock);
    batch_done(wal, rest, TIDE_ERR_UNAVAILABLE);
}

void tide__wal_close(struct tide__wal *wal)
{
    if (wal == NULL)
        return;
    TIDE_ASSERT(wal->users == 0);
    TIDE_ASSERT(wal->first == NULL);
    tide__db_close(wal->db);
    pthread_cond_destroy(&wal->work);
    pthread_mutex_destroy(&wal->lock);
    tide_mem_free(wal);
}

/* ---- Used by groups ---- */

void tide__wal_submit(struct tide__wal *wal, struct tide__op *first, struct tide__op *last)
{
    bool stopping;

    last->next = NULL;
    pthread_mutex_lock(&wal->lock);
    stopping = wal->stopping;
    if (!stopping) {
        *wal->last_next = first;
        wal->last_next = &last->next;
    }
    pthread_mutex_unlock(&wal->lock);
    if (!stopping)
        pthread_cond_signal(&wal->work);
    else
        batch_done(wal, first, TIDE_ERR_UNAVAILABLE);
}

uint64_t tide__wal_generation(struct tide__wal *wal)
{
    uint64_t generation;

    pthread_mutex_lock(&wal->lock);
    generation = wal->generation;
    pthread_mutex_unlock(&wal->lock);
    return generation;
}

void tide__wal_fail(struct tide__wal *wal, uint64_t generation)
{
    bool fails;

    pthread_mutex_lock(&wal->lock);
    fails = !wal->broken && wal->generation == generation;
    if (fails)
        end_generation_locked(wal);
    pthread_cond_signal(&wal->work);
    pthread_mutex_unlock(&wal->lock);
    if (fails)
        wal->hooks.broken(wal->hooks.context, TIDE_ERR_IO);
}

struct tide__wal_timing tide__wal_timing(struct tide__wal *wal)
{
    struct tide__wal_timing timing;

    pthread_mutex_lock(&wal->lock);
    timing = wal->timing;
    pthread_mutex_unlock(&wal->lock);
    return timing;
}

void tide__wal_probe(struct tide__wal *wal)
{
    pthread_mutex_lock(&wal->lock);
    wal->probe_wanted = true;
    pthread_cond_signal(&wal->work);
    pthread_mutex_unlock(&wal->lock);
}

void tide__wal_purge(struct tide__wal *wal)
{
    pthread_mutex_lock(&wal->lock);
    wal->purge_wanted = true;
    pthread_cond_signal(&wal->work);
    pthread_mutex_unlock(&wal->lock);
}

enum tide_err tide__wal_free_bytes(const struct tide__wal *wal, uint64_t *out)
{
    return tide_file_free_bytes(wal->dir, out, NULL);
}

static bool use_begin(struct tide__wal *wal, uint64_t generation, struct tide__db **db)
{
    bool usable;

    pthread_mutex_lock(&wal->lock);
    usable = !wal->broken && !wal->stopping && wal->generation == generation;
    if (usable) {
        wal->users++;
        *db = wal->db;
    }
    pthread_mutex_unlock(&wal->lock);
    return usable;
}

static void use_end(struct tide__wal *wal)
{
    pthread_mutex_lock(&wal->lock);
    wal->users--;
    pthread_mutex_unlock(&wal->lock);
}

enum tide_err tide__wal_load(struct tide__wal *wal, uint64_t generation, uint32_t group,
                             enum tide__load_depth depth, struct tide__stored *out,
                             struct tide_diag *diag)
{
    struct tide__db *db;
    enum tide_err err;

    if (!use_begin(wal, generation, &db))
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "raft log: temporarily unreadable");
    err = tide__db_load(db, group, depth, out, diag);
    use_end(wal);
    return err;
}

enum tide_err tide__wal_reader_open(struct tide__wal *wal, uint64_t generation, uint32_t group,
                                    uint64_t index, struct tide__db_reader **out)
{
    struct tide__db *db;
    enum tide_err err;

    if (!use_begin(wal, generation, &db))
        return TIDE_ERR_UNAVAILABLE;
    err = tide__db_reader_open(db, group, index, out);
    if (err != TIDE_OK)
        use_end(wal);
    return err;
}

void tide__wal_reader_close(struct tide__wal *wal, struct tide__db_reader *reader)
{
    if (reader == NULL)
        return;
    tide__db_reader_close(reader);
    use_end(wal);
}

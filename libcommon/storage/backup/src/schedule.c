/* One KV entry says when the last scheduled backup ended, and which process is making one now. It
 * is replicated, so it survives restarts and changes of leaders. Every process polls it.
 *
 * Who. A process takes a lease by writing its id into the entry with compare-and-swap, and writes
 * the entry again at each poll while it works. The others take over when they have seen no change
 * for six polls. The holder gives up when it has not been able to write for three. Each measures
 * that by its own monotonic clock, as in the leader election of Kubernetes. If a holder was halted
 * for longer, two backups may overlap for a moment, which tide_backup_write() tolerates.
 *
 * When. A process that sees a backup end counts the interval by its monotonic clock. It needs the
 * wall clock only once after its start, for a backup that it has not seen. So a clock that jumps
 * cannot cause a burst of backups, which would push all older ones out of those that are kept. */
#include "tide/backup/schedule.h"

#include "schedule_private.h"

#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/hash.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/random.h"
#include "tide/base/waiter.h"
#include "tide/base/worker.h"
#include "tide/object/migration.h"
#include "tide/proto/proto.h"

#include "backup.pb-c.h"

#include <inttypes.h>
#include <stdio.h>

/* The entry is read this often, or once in each interval if that is shorter. */
#define POLL_MS 10000
#define LEASE_POLLS 6
/* While a backup runs, a request to stop is noticed within this time. */
#define WATCH_MS 100
/* The pause after a failure doubles between these two, but is never longer than the interval. */
#define RETRY_MS_MIN INT64_C(60000)
#define RETRY_MS_MAX INT64_C(3600000)
/* The clocks of two machines may differ by this much without either being wrong. */
#define SKEW_MS INT64_C(600000)
/* Most attempts to record the end of a backup. If all fail, another process repeats the backup. */
#define RELEASE_ATTEMPTS 3
/* A canceled backup tries for so long to remove its lock, and to give up its lease. */
#define CLEAN_UP_MS 3000

TIDE_GAUGE(interval_seconds, "tide_backup_interval_seconds", "",
           "The interval of the scheduled backups that this process takes part in.");
TIDE_GAUGE(start_seconds, "tide_backup_schedule_start_timestamp_seconds", "",
           "When backups to the present backup.store were first scheduled.");
TIDE_COUNTER(completed, "tide_backup_scheduled_total", "outcome=\"ok\"",
             "Scheduled backups that this process has run, by outcome.");
TIDE_COUNTER(failed, "tide_backup_scheduled_total", "outcome=\"failed\"",
             "Scheduled backups that this process has run, by outcome.");

struct tide_backup_schedule {
    struct tide_backup_schedule_options options;
    char key[48];
    uint64_t id; /* It identifies this process, and is never 0. */
    int64_t poll_ms;
    struct tide_worker *thread;
    _Atomic bool stop;

    /* For the thread alone. */
    struct schedule_view view;
    uint32_t failures; /* Consecutive ones. */
    int64_t retry_ms;  /* No backup begins here before this time of the monotonic clock. */
};

/* ---- Decisions ---- */

/* Returns how long a process waits for the next backup when it first reads the record. */
static int64_t first_wait_ms(int64_t done_ms, int64_t wall_ms, int64_t interval_ms)
{
    /* A time in the future shows that a clock was or is wrong. A backup replaces it. */
    if (done_ms <= 0 || done_ms - SKEW_MS > wall_ms)
        return 0;
    return tide_max_i64(0, interval_ms - tide_max_i64(0, wall_ms - done_ms));
}

void tide__schedule_observe(struct schedule_view *view, struct schedule_record record,
                            struct schedule_time now, int64_t interval_ms)
{
    /* Versions are compared only for equality: a shard that was recovered counts from 1 again. */
    if (record.version == view->record.version)
        return;
    if (view->record.version == 0)
        view->due_ms = now.mono_ms + first_wait_ms(record.done_ms, now.wall_ms, interval_ms);
    else if (record.done_ms != view->record.done_ms)
        view->due_ms = now.mono_ms + (record.done_ms == 0 ? 0 : interval_ms);
    view->changed_ms = now.mono_ms;
    view->record = record;
}

bool tide__schedule_may_begin(const struct schedule_view *view, uint64_t self, int64_t mono_ms,
                              int64_t lease_ms)
{
    const uint64_t holder = view->record.holder;

    return mono_ms >= view->due_ms &&
           (holder == 0 || holder == self || mono_ms - view->changed_ms >= lease_ms);
}

/* ---- The record ---- */

/* A value that cannot be read counts as empty, so that the next backup replaces it. */
static void take_record(void *context, const struct tide_kv_entry *entry)
{
    struct schedule_record *record = context;
    struct tide_arena *arena = NULL;
    enum tide_err err = TIDE_OK;
    const Backup__Schedule *message =
        tide_proto_read_new(&backup__schedule__descriptor, entry->value, &arena, &err);

    if (message != NULL)
        *record = (struct schedule_record){
            .holder = message->holder, .start_ms = message->start_ms, .done_ms = message->done_ms};
    if (err != TIDE_ERR_NO_MEMORY)
        record->version = entry->version;
    tide_arena_free(arena);
}

static enum tide_err record_read(const struct tide_backup_schedule *schedule,
                                 struct schedule_record *out)
{
    const struct tide_kv *kv = schedule->options.kv;
    struct tide_diag unused = {""};

    *out = (struct schedule_record){.version = 0};
    return kv->get(kv->context, tide_slice_str(schedule->key), take_record, out, &unused);
}

/* Replaces the version that the record has, and gives it the new one. */
static enum tide_err record_write(const struct tide_backup_schedule *schedule,
                                  struct schedule_record *record)
{
    const struct tide_kv *kv = schedule->options.kv;
    Backup__Schedule message = BACKUP__SCHEDULE__INIT;
    struct tide_diag unused = {""};
    struct tide_buf value = {0};
    enum tide_err err;

    message.holder = record->holder;
    message.start_ms = record->start_ms;
    message.done_ms = record->done_ms;
    tide_proto_write(&message, &value);
    err = tide_buf_ok(&value);
    if (err == TIDE_OK)
        err = kv->put(kv->context, tide_slice_str(schedule->key), tide_buf_view(&value),
                      record->version, &record->version, &unused);
    tide_buf_deinit(&value);
    return err;
}

/* Reads the record again, because a write that has failed may still have changed its version.
 * Errors: TIDE_ERR_EXISTS, this process has lost the lease; those of the KV store. */
static enum tide_err lease_read(const struct tide_backup_schedule *schedule,
                                struct schedule_record *out)
{
    const enum tide_err err = record_read(schedule, out);

    return err == TIDE_OK && out->holder != schedule->id ? TIDE_ERR_EXISTS : err;
}

/* Gives this thread a waiter that ends in CLEAN_UP_MS, and returns its previous one. */
static struct tide_waiter limit_waits_to_clean_up(void)
{
    return tide_waiter_set(
        (struct tide_waiter){.deadline_mono_ms = tide_clock_mono_ms() + CLEAN_UP_MS});
}

/* Gives up the lease. is_done: the next interval begins now. */
static void lease_release(const struct tide_backup_schedule *schedule, bool is_done)
{
    const struct tide_waiter before =
        schedule->stop ? limit_waits_to_clean_up() : tide_waiter_get();

    for (int attempt = 0; attempt < RELEASE_ATTEMPTS; attempt++) {
        struct schedule_record record;
        enum tide_err err = lease_read(schedule, &record);

        record.holder = 0;
        if (is_done)
            record.done_ms = tide_clock_wall_ms();
        if (err == TIDE_OK)
            err = record_write(schedule, &record);
        if (err == TIDE_OK || err == TIDE_ERR_EXISTS || schedule->stop)
            break;
    }
    (void)tide_waiter_set(before);
}

/* ---- One backup ---- */

struct outcome {
    enum tide_err err;
    struct tide_diag diag;
    /* The next interval begins. That is so after any backup that was written, even if it is
     * incomplete or pruning has failed. Otherwise each retry would add another one. */
    bool is_done;
    bool is_postponed;
};

struct run {
    const struct tide_backup_schedule *schedule;
    struct tide_repository repository;
    _Atomic bool is_canceled;
    /* For the watcher alone, by the monotonic clock: the last successful renewal, and the next. */
    int64_t renewed_ms, renew_ms;
};

/* Renews the lease when that is due. Returns whether the backup may go on. */
static bool lease_keep(struct run *run)
{
    const struct tide_backup_schedule *schedule = run->schedule;
    const int64_t began_ms = tide_clock_mono_ms();
    struct schedule_record record;
    enum tide_err err;

    if (schedule->options.is_alone || began_ms < run->renew_ms)
        return true;
    run->renew_ms = began_ms + schedule->poll_ms;
    err = lease_read(schedule, &record);
    if (err == TIDE_OK)
        err = record_write(schedule, &record);
    if (err == TIDE_OK) {
        run->renewed_ms = began_ms;
        return true;
    }
    return err != TIDE_ERR_EXISTS &&
           tide_clock_mono_ms() - run->renewed_ms < schedule->poll_ms * LEASE_POLLS / 2;
}

/* Runs on a thread of its own, because a single step of a backup may take minutes. */
static int64_t watch(void *context)
{
    struct run *run = context;

    if (!run->schedule->stop && lease_keep(run))
        return WATCH_MS;
    run->is_canceled = true;
    return TIDE_WORKER_IDLE;
}

/* Implements tide_waiter.check, which ends the waits for shards and object stores. */
static enum tide_err check_canceled(const void *context, bool stalled)
{
    const struct run *run = context;

    (void)stalled;
    return run->is_canceled ? TIDE_ERR_CANCELED : TIDE_OK;
}

static void log_skipped(void *context, struct tide_slice name, const char *why)
{
    (void)context;
    tide_log(TIDE_LOG_ERROR, "backup",
             "a block is missing or damaged; the backup goes on without it", "block=%.*s error=%s",
             TIDE_SLICE_ARGS(name), why);
}

static void log_bad_copy(void *context, const char *why)
{
    (void)context;
    tide_log(TIDE_LOG_WARN, "backup", "a copy is damaged; copying its block again", "error=%s",
             why);
}

static void log_deleting(void *context, const char *title)
{
    (void)context;
    tide_log(TIDE_LOG_INFO, "backup", "deleting a backup that exceeds backup.keep", "backup=%s",
             title);
}

static void log_notice(void *context, const char *text)
{
    (void)context;
    tide_log(TIDE_LOG_WARN, "backup", "the backup has a warning", "warning=%s", text);
}

/* Sets *is_written if the backup exists, which it may also after an error. */
static enum tide_err back_up(struct run *run, bool *is_written, struct tide_diag *diag)
{
    struct tide_backup_options options = run->schedule->options.backup;
    struct tide_backup_result result = {.manifest = NULL};
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    options.repository = &run->repository;
    options.is_scheduled = true;
    options.stop = &run->is_canceled;
    options.bad_block = log_skipped;
    options.bad_copy = log_bad_copy;
    options.deleting = log_deleting;
    options.notice = log_notice;
    err = tide_backup_run(&options, arena, &result, diag);
    *is_written = result.is_written;
    if (result.is_written)
        tide_log(TIDE_LOG_INFO, "backup", "made a backup",
                 "backup=%s blocks=%zu copied_bytes=%" PRIu64 " verified=%" PRIu64
                 " repaired=%" PRIu64,
                 result.title.text, result.manifest->n_blocks, result.copied_bytes, result.verified,
                 result.repaired);
    if (err == TIDE_OK && result.skipped > 0)
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT,
                            "the backup lacks %" PRIu64 " blocks, so no older one was deleted",
                            result.skipped);
    tide_arena_free(arena);
    return err;
}

/* A new schedule that finds backups lets one interval pass. After a disaster, the new installation
 * has the configuration of the old one. A backup of its emptiness would then be the newest one, and
 * get in the way of the restore. */
static enum tide_err back_up_or_postpone(struct run *run, struct outcome *outcome)
{
    if (run->schedule->view.record.done_ms == 0) {
        const enum tide_err err = tide_repository_list(&run->repository, &outcome->diag);

        if (err != TIDE_OK)
            return err;
        outcome->is_postponed = run->repository.backup_count > 0;
    }
    if (!outcome->is_postponed)
        return back_up(run, &outcome->is_done, &outcome->diag);
    outcome->is_done = true;
    tide_log(TIDE_LOG_INFO, "backup",
             "backup.store has backups already; the first scheduled one follows in backup.interval",
             "backups=%zu", run->repository.backup_count);
    return TIDE_OK;
}

/* The process has held the lease since leased_ms. */
static void run_leased(const struct tide_backup_schedule *schedule, int64_t leased_ms,
                       struct outcome *outcome)
{
    struct run run = {
        .schedule = schedule, .renewed_ms = leased_ms, .renew_ms = leased_ms + schedule->poll_ms};
    const struct tide_waiter before =
        tide_waiter_set((struct tide_waiter){.check = check_canceled, .context = &run});
    struct tide_worker *watcher = NULL;
    enum tide_err err =
        tide_repository_open(&schedule->options.repository, &run.repository, &outcome->diag);

    if (err == TIDE_OK)
        err = tide_worker_new(watch, &run, 1, &watcher);
    if (err == TIDE_OK)
        err = back_up_or_postpone(&run, outcome);
    tide_worker_free(watcher);
    (void)limit_waits_to_clean_up();
    tide_repository_close(&run.repository);
    (void)tide_waiter_set(before);
    outcome->err = err;
}

/* ---- The thread ---- */

static void observe(struct tide_backup_schedule *schedule, struct schedule_record record)
{
    const struct schedule_time now = {tide_clock_mono_ms(), tide_clock_wall_ms()};

    tide__schedule_observe(&schedule->view, record, now, schedule->options.interval_ms);
    if (record.start_ms > 0)
        tide_metric_set(&start_seconds, record.start_ms / 1000);
}

/* After a failure this process pauses, so that another one can try, whose credentials or mounts may
 * be in order. */
static void note_outcome(struct tide_backup_schedule *schedule, const struct outcome *outcome)
{
    int64_t pause_ms = schedule->options.interval_ms;

    if (!outcome->is_done)
        pause_ms =
            tide_min_i64(pause_ms, tide_backoff_ms(schedule->failures, RETRY_MS_MIN, RETRY_MS_MAX));
    schedule->failures = outcome->is_done ? 0 : schedule->failures + 1;
    schedule->retry_ms = tide_clock_mono_ms() + pause_ms;
    if (outcome->err == TIDE_OK && !outcome->is_postponed)
        tide_metric_add(&completed, 1);
    if (outcome->err == TIDE_OK || schedule->stop)
        return;
    tide_metric_add(&failed, 1);
    tide_log(TIDE_LOG_ERROR, "backup", "a scheduled backup has failed; will retry",
             "retry_in_s=%" PRId64 " error=%s", pause_ms / 1000,
             outcome->diag.text[0] != '\0' ? outcome->diag.text : tide_err_text(outcome->err));
}

/* Takes the lease if no other process is faster, and makes the backup. */
static void try_backup(struct tide_backup_schedule *schedule, struct schedule_record record)
{
    const int64_t leased_ms = tide_clock_mono_ms();
    struct outcome outcome = {.is_done = false};

    record.holder = schedule->id;
    if (record.start_ms == 0)
        record.start_ms = tide_clock_wall_ms();
    if (record_write(schedule, &record) != TIDE_OK)
        return;
    observe(schedule, record);
    run_leased(schedule, leased_ms, &outcome);
    lease_release(schedule, outcome.is_done);
    note_outcome(schedule, &outcome);
}

static int64_t turn(void *context)
{
    struct tide_backup_schedule *schedule = context;
    const int64_t lease_ms = schedule->options.is_alone ? 0 : schedule->poll_ms * LEASE_POLLS;
    const bool is_reader =
        tide_objects_is_read_only(tide_objects_current(schedule->options.objects));
    struct schedule_record record;

    if (schedule->stop)
        return TIDE_WORKER_IDLE;
    tide_metric_set(&interval_seconds, is_reader ? 0 : schedule->options.interval_ms / 1000);
    if (is_reader) /* It cannot flush. In a cluster, it may become a writer while it runs. */
        return schedule->poll_ms;
    /* The shards may be starting. Other alerts fire if they stay unavailable. */
    if (record_read(schedule, &record) != TIDE_OK)
        return schedule->poll_ms;
    observe(schedule, record);
    if (tide_clock_mono_ms() >= schedule->retry_ms &&
        tide__schedule_may_begin(&schedule->view, schedule->id, tide_clock_mono_ms(), lease_ms))
        try_backup(schedule, record);
    return schedule->poll_ms;
}

enum tide_err tide_backup_schedule_new(const struct tide_backup_schedule_options *options,
                                       struct tide_backup_schedule **out)
{
    struct tide_backup_schedule *schedule = tide_mem_new(sizeof(*schedule));
    enum tide_err err;

    TIDE_ASSERT(options->interval_ms >= 1000);
    if (schedule == NULL)
        return TIDE_ERR_NO_MEMORY;
    schedule->options = *options;
    schedule->poll_ms = tide_min_i64(POLL_MS, options->interval_ms);
    /* Each place has its own record, so a new one gets its first backup at once. */
    snprintf(schedule->key, sizeof(schedule->key), "backup/schedule/%016" PRIx64,
             tide_hash64(tide_slice_str(options->repository.store.url), 0));
    err = tide_random_bytes(&schedule->id, sizeof(schedule->id), NULL);
    schedule->id |= 1;
    if (err == TIDE_OK)
        err = tide_worker_new(turn, schedule, 1, &schedule->thread);
    if (err != TIDE_OK) {
        tide_mem_free(schedule);
        return err;
    }
    *out = schedule;
    return TIDE_OK;
}

void tide_backup_schedule_free(struct tide_backup_schedule *schedule)
{
    if (schedule == NULL)
        return;
    schedule->stop = true;
    tide_worker_free(schedule->thread);
    tide_mem_free(schedule);
}

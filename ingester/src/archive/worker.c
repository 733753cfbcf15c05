/* The two threads of the WAL archive. One uploads, and does nothing else, so that nothing delays a
 * segment. The other one replays, and collects garbage. */
#include "archive_parts_private.h"

#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/format.h"
#include "tide/base/idle.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#include <math.h>

#define POLL_MS 250
#define RETRY_MS_MIN 500
#define RETRY_MS_MAX 10000
#define WARNING_INTERVAL_MS 60000
/* A process learns its stores and its format level within this time. Until then it keeps records.
 */
#define START_MS 60000
/* Backlogs of this part of their limit are uploaded before the interval is over. */
#define EARLY_DIVISOR 8u
#define AWAIT_MS 5000
#define AWAIT_POLL_MS 5
/* After a purge, garbage is collected this often, until its flushes have had their time. */
#define PURGE_POLL_MS 5000
#define PURGE_MS 600000

TIDE_COUNTER(failures, "tide_ingester_archive_failures_total", "",
             "Failed uploads to the WAL archive, and failed attempts to delete from it.");

struct archive {
    struct tide_ingester *ingester;
    struct tide_worker *upload_thread, *replay_thread;
    _Atomic bool stop;
    int64_t started_ms;              /* By tide_clock_mono_ms(), like the other times here. */
    _Atomic int64_t purged_ms;       /* When the last purge came. 0: none has. */
    _Atomic uint32_t failures;       /* Consecutive ones of uploads. */
    _Atomic int64_t ended_before_ms; /* See tide__archive_collect(). */
    struct rollback_check rollback;

    pthread_mutex_t lock; /* Level 0 in docs/design/locks.md. Guards the fields up to the blank. */
    struct uploader uploader;
    int64_t uploaded_ms;          /* When the last upload began. 0: the next one is due at once. */
    int64_t retry_ms, warning_ms; /* When the next ones are due. */
    uint64_t uploaded_check;      /* The last idle check for which it has uploaded. */
    uint64_t purge_id;            /* That of the last purge. */

    /* For the thread that replays. */
    struct replayer *replayer;
    struct archive_listing listing;
    int64_t collected_ms;
    uint64_t collected_check;
};

static int64_t interval_ms(struct tide_ingester *ingester)
{
    struct desired_settings *desired = tide__desired_settings_use(ingester);
    const int64_t interval = desired->options.archive_interval_ms;

    tide__desired_settings_unref(desired);
    return interval;
}

/* Returns whether this process knows its stores. */
static bool knows_stores(const struct tide_ingester *ingester)
{
    return tide__store(ingester) != NULL;
}

/* Returns whether this process uploads. */
static bool uploads(struct tide_ingester *ingester)
{
    return !tide__store_is_private(ingester) && interval_ms(ingester) > 0 &&
           !tide__stores_are_read_only(ingester);
}

/* ---- All shards ---- */

/* What the loss of all disks would cost the shards that this node leads. */
struct totals {
    uint64_t backlog_bytes;
    int64_t lag_ms, gap_ms; /* These are those of the worst shard. */
    bool has_unarchived;    /* Some shard has applied a push since its last upload. */
};

static struct totals add_up(struct tide_ingester *ingester)
{
    const int64_t now_ms = tide_clock_wall_ms();
    struct totals totals = {.backlog_bytes = 0};

    for (uint32_t id = 0; id < ingester->shard_count; id++) {
        struct shard_state *state = tide__history_led_state(ingester, id);
        struct exposure exposure;

        if (state == NULL)
            continue;
        exposure = tide__exposure(state);
        tide__state_unref(state);
        totals.backlog_bytes += exposure.backlog_bytes;
        totals.has_unarchived = totals.has_unarchived || exposure.since_ms != 0;
        if (exposure.since_ms != 0)
            totals.lag_ms = tide_max_i64(totals.lag_ms, now_ms - exposure.since_ms);
        for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
            totals.gap_ms = tide_max_i64(totals.gap_ms, exposure.gaps[signal].until_ms -
                                                            exposure.gaps[signal].since_ms);
    }
    return totals;
}

/* Gives up the backlogs of all replicas on this node, or all that is in the archive. */
static void give_up(struct tide_ingester *ingester, bool loses_archive)
{
    for (uint32_t id = 0; id < ingester->shard_count; id++) {
        struct tide_shard *shard = tide__shard_use(ingester, id);
        struct tide_raft_group_stats stats;
        struct shard_state *state;

        if (shard == NULL)
            continue;
        state = tide__shard_state(shard);
        tide_raft_group_stats(shard->group, &stats);
        if (loses_archive)
            tide__backlog_lose_archive(state, stats.applied_index + 1);
        for (enum tide_signal_id signal = 0; !loses_archive && signal < TIDE_SIGNALS; signal++)
            tide__backlog_drop(state, signal);
        tide__state_unref(state);
        tide__shard_release(shard);
    }
}

static void collect_metrics(void *context, struct tide_buf *out)
{
    struct archive *archive = context;
    double lag_s = NAN, gap_s = NAN;

    if (uploads(archive->ingester)) {
        const struct totals totals = add_up(archive->ingester);

        lag_s = (double)totals.lag_ms / 1000;
        gap_s = (double)totals.gap_ms / 1000;
    }
    tide_metrics_family(
        out, "tide_ingester_archive_lag_seconds", "gauge",
        "Age of the oldest write that no upload to the WAL archive has followed, in "
        "shards that this ingester leads. The loss of all disks would cost so much.");
    tide_metrics_sample(out, "tide_ingester_archive_lag_seconds", "", lag_s);
    tide_metrics_family(
        out, "tide_ingester_archive_gap_seconds", "gauge",
        "Length of the earlier time that the WAL archive lacks, and that no flush "
        "has brought into its store yet. The loss of all disks would cost that, too.");
    tide_metrics_sample(out, "tide_ingester_archive_gap_seconds", "", gap_s);
}

/* ---- Uploads ---- */

/* Tells garbage collection which periods of this node have ended. */
static void publish_position_locked(struct archive *archive)
{
    const struct uploader *uploader = &archive->uploader;

    atomic_store(&archive->ended_before_ms,
                 uploader->last_start_ms + (uploader->period.end_ms == 0 ? 1 : 0));
}

static enum tide_err upload_locked(struct archive *archive, struct tide_diag *diag)
{
    const int64_t start_ms = tide_clock_mono_ms();
    const bool is_retry = archive->uploader.note_count > 0;
    struct tide_diag why = {{0}};
    enum tide_err err = tide__upload(&archive->uploader, &why);

    if (err == TIDE_OK && is_retry) /* That segment is old by now. */
        err = tide__upload(&archive->uploader, &why);
    publish_position_locked(archive);
    if (err == TIDE_OK || err == TIDE_END) {
        atomic_store(&archive->failures, 0);
        archive->uploaded_ms = err == TIDE_OK ? start_ms : 0;
        return TIDE_OK;
    }
    archive->retry_ms =
        tide_clock_mono_ms() +
        tide_backoff_ms(atomic_fetch_add(&archive->failures, 1), RETRY_MS_MIN, RETRY_MS_MAX);
    tide_metric_add(&failures, err != TIDE_ERR_CANCELED);
    if (err != TIDE_ERR_CANCELED && start_ms >= archive->warning_ms) {
        archive->warning_ms = start_ms + WARNING_INTERVAL_MS;
        tide_log(TIDE_LOG_WARN, "ingester",
                 "failed to upload to the WAL archive; the newest writes are only on the disks",
                 "error=%s", why.text[0] != '\0' ? why.text : tide_err_text(err));
    }
    return tide_diag_err(diag, err, "%s", why.text);
}

/* is_current says that the backlogs no longer have the records of the last segment. Until then only
 * the interval counts, so that an early upload does not repeat them, and a stuck shard does not
 * hold up the others. */
static bool is_upload_due_locked(struct archive *archive, bool is_current)
{
    const struct totals totals = add_up(archive->ingester);

    if (!totals.has_unarchived)
        return false;
    if (archive->failures > 0)
        return tide_clock_mono_ms() >= archive->retry_ms;
    if (archive->uploaded_ms == 0 ||
        tide_clock_mono_ms() - archive->uploaded_ms >= interval_ms(archive->ingester))
        return true;
    return is_current &&
           (tide_idle_check() > archive->uploaded_check ||
            totals.backlog_bytes >= tide_knobs.archive_backlog_bytes_max / EARLY_DIVISOR);
}

static int64_t upload_turn(void *context)
{
    struct archive *archive = context;
    struct tide_ingester *ingester = archive->ingester;
    const bool is_on = uploads(ingester);
    const bool is_starting =
        !knows_stores(ingester) && tide_clock_mono_ms() - archive->started_ms < START_MS;
    bool is_current;

    if (archive->stop || is_starting)
        return POLL_MS;
    if (atomic_exchange(&ingester->archives, is_on) && !is_on)
        give_up(ingester, false);
    if (is_on && tide__store_is_migrating(ingester)) /* Segments are not migrated. */
        give_up(ingester, true);
    pthread_mutex_lock(&archive->lock);
    is_current = atomic_load(&archive->uploader.pending_notes) == 0;
    if (is_on && is_upload_due_locked(archive, is_current))
        (void)!upload_locked(archive, NULL); /* It has logged a failure, and is retried. */
    if (is_current)
        archive->uploaded_check = tide_max_u64(archive->uploaded_check, tide_idle_check());
    else
        tide_idle_note_busy("an upload is being logged");
    /* An idle period ends, too, so that it can be deleted. */
    if (archive->uploader.period.end_ms != 0 &&
        (!is_on || (archive->uploader.note_count == 0 &&
                    tide_clock_mono_ms() >= archive->uploader.period.end_ms)))
        tide__uploader_end_period(&archive->uploader);
    publish_position_locked(archive);
    pthread_mutex_unlock(&archive->lock);
    return POLL_MS;
}

/* ---- Replays and garbage ---- */

static bool is_collection_due(struct archive *archive)
{
    const int64_t now_ms = tide_clock_mono_ms(), purged_ms = atomic_load(&archive->purged_ms);
    const bool is_purging = purged_ms != 0 && now_ms - purged_ms < PURGE_MS;

    return tide_idle_check() > archive->collected_check ||
           now_ms - archive->collected_ms >=
               (is_purging ? PURGE_POLL_MS : tide_knobs.sweep_interval_ms);
}

static void collect_garbage(struct archive *archive)
{
    struct tide_ingester *ingester = archive->ingester;
    const int64_t ended_before_ms = atomic_load(&archive->ended_before_ms);
    struct tide_diag diag = {{0}};
    enum tide_err err = TIDE_OK;

    archive->collected_ms = tide_clock_mono_ms();
    archive->collected_check = tide_max_u64(archive->collected_check, tide_idle_check());
    if (tide__store_is_private(ingester))
        tide__archive_release_tombstones(ingester);
    else
        err = tide__archive_collect(ingester, &archive->listing, ended_before_ms, &archive->stop,
                                    &diag);
    if (err == TIDE_OK || err == TIDE_ERR_CANCELED)
        return;
    tide_metric_add(&failures, 1);
    tide_log(TIDE_LOG_WARN, "ingester",
             "failed to delete covered segments of the WAL archive; will retry", "error=%s",
             diag.text[0] != '\0' ? diag.text : tide_err_text(err));
}

static int64_t replay_turn(void *context)
{
    struct archive *archive = context;

    if (archive->stop || !knows_stores(archive->ingester))
        return POLL_MS;
    if (!tide__stores_are_read_only(archive->ingester) && is_collection_due(archive))
        collect_garbage(archive);
    return tide__replayer_turn(archive->replayer);
}

/* ---- Other threads ---- */

enum tide_err tide__archive_prepare_writer(const struct new_writer *writer, struct tide_diag *diag)
{
    struct tide_ingester *ingester = writer->ingester;

    if (tide__store_is_private(ingester))
        return TIDE_OK;
    return tide__rollback_check(&ingester->archive->rollback, writer, interval_ms(ingester) == 0,
                                diag);
}

enum tide_err tide__archive_await_replay(struct tide_ingester *ingester, uint32_t shard,
                                         struct tide_diag *diag)
{
    const int64_t until_ms = tide_clock_mono_ms() + AWAIT_MS;

    while (ingester->archive != NULL && shard < ingester->shard_count &&
           !tide__stores_are_read_only(ingester)) {
        struct shard_state *state = tide__history_led_state(ingester, shard);
        const bool is_replaying = state != NULL && tide__state_summary(state).replay != 0;

        tide__state_unref(state);
        if (!is_replaying)
            break;
        if (tide_clock_mono_ms() >= until_ms || ingester->archive->stop)
            return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                                 "shard %u is still replaying the WAL archive", shard);
        tide_clock_sleep_ms(AWAIT_POLL_MS);
    }
    return TIDE_OK;
}

/* A period goes as a whole, so what comes after the purge must not share one with the rest. */
enum tide_err tide__archive_prepare_purge(struct tide_ingester *ingester, uint32_t shard,
                                          uint64_t id, struct tide_slice tenant,
                                          uint64_t *tombstones, struct tide_diag *diag)
{
    struct archive *archive = ingester->archive;
    struct shard_state *state = tide__history_led_state(ingester, shard);
    enum tide_err err = TIDE_OK;

    *tombstones = state == NULL || !knows_stores(ingester)
                      ? 0
                      : tide__archive_count_tombstones(state, tenant);
    tide__state_unref(state);
    if (archive == NULL || !uploads(ingester))
        return TIDE_OK;
    pthread_mutex_lock(&archive->lock);
    if (id != archive->purge_id) {
        err = upload_locked(archive, diag);
        if (err == TIDE_OK) {
            tide__uploader_end_period(&archive->uploader);
            publish_position_locked(archive);
            archive->purge_id = id;
        }
    }
    pthread_mutex_unlock(&archive->lock);
    return err;
}

enum tide_err tide__archive_purge(struct tide_ingester *ingester, uint32_t id)
{
    Archive__Change change = ARCHIVE__CHANGE__INIT;

    if (ingester->archive == NULL || !knows_stores(ingester))
        return TIDE_OK;
    atomic_store(&ingester->archive->purged_ms, tide_clock_mono_ms());
    change.what_case = ARCHIVE__CHANGE__WHAT_PURGE;
    change.purge = ARCHIVE__CHANGE__PURGE__FLUSH_COVERS;
    return tide__archive_propose(ingester, id, &change);
}

/* ---- Life ---- */

enum tide_err tide__archive_new(struct tide_ingester *ingester)
{
    struct archive *archive;

    if (ingester->options.objects == NULL)
        return TIDE_OK;
    archive = ingester->archive = tide_mem_new(sizeof(*archive));
    if (archive == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&archive->lock, NULL);
    pthread_mutex_init(&archive->rollback.lock, NULL);
    archive->ingester = archive->uploader.ingester = ingester;
    /* The periods that an earlier process on this node has left have ended. */
    archive->uploader.last_start_ms = tide_clock_wall_ms();
    publish_position_locked(archive);
    /* The logs are replayed before the stores are known, and their pushes may need records. */
    atomic_store(&ingester->archives, ingester->options.archive_interval_ms > 0);
    ingester->has_archive = uploads;
    archive->replayer = tide__replayer_new(ingester);
    return archive->replayer == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

enum tide_err tide__archive_start(struct tide_ingester *ingester)
{
    struct archive *archive = ingester->archive;
    enum tide_err err;

    if (archive == NULL)
        return TIDE_OK;
    archive->started_ms = archive->collected_ms = tide_clock_mono_ms();
    tide_metrics_collector_add(collect_metrics, archive);
    err = tide_worker_new(upload_turn, archive, 1, &archive->upload_thread);
    tide_worker_watch(archive->upload_thread, "uploads to the WAL archive");
    if (err == TIDE_OK)
        err = tide_worker_new(replay_turn, archive, 1, &archive->replay_thread);
    tide_worker_watch(archive->replay_thread, "replays and garbage collection of the WAL archive");
    return err;
}

void tide__archive_stop(struct tide_ingester *ingester)
{
    struct archive *archive = ingester->archive;

    if (archive == NULL)
        return;
    archive->stop = true;
    tide_worker_stop(archive->upload_thread);
    tide_worker_stop(archive->replay_thread);
}

void tide_ingester_archive_now(struct tide_ingester *ingester)
{
    struct archive *archive = ingester->archive;

    if (archive == NULL || !uploads(ingester) || archive->failures > 0)
        return;
    pthread_mutex_lock(&archive->lock);
    (void)!upload_locked(archive, NULL); /* It has logged a failure. */
    pthread_mutex_unlock(&archive->lock);
}

void tide__archive_free(struct tide_ingester *ingester)
{
    struct archive *archive = ingester->archive;

    if (archive == NULL)
        return;
    tide_metrics_collector_remove(collect_metrics, archive);
    tide_worker_free(archive->upload_thread);
    tide_worker_free(archive->replay_thread);
    tide__uploader_deinit(&archive->uploader);
    tide__replayer_free(archive->replayer);
    tide__listing_deinit(&archive->listing);
    tide_mem_free(archive->rollback.totals);
    pthread_mutex_destroy(&archive->rollback.lock);
    pthread_mutex_destroy(&archive->lock);
    tide_mem_free(archive);
    ingester->archive = NULL;
}

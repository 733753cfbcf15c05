/* One thread visits the shards that this node leads: whenever a catalog has changed,
 * and otherwise once a minute. It writes their manifests and collects their garbage. Every ten
 * minutes it also sweeps the store. Flushes and requests make the same visit on their own threads.
 * With the peer store, the thread also writes the manifests of this node's
 * followers. That of a reader also looks for splits in the store. */
#include "history_private.h"

#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/idle.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#define POLL_MS 1000
/* How often a store and the manifests of a shard are looked at while nothing changes. */
#define CHECK_MS 60000
/* The same for a store that cannot be used. */
#define CHECK_RETRY_MS 5000
#define RENEW_MS INT64_C(86400000)
/* A takeover that is refused is tried again this soon, because the operator is correcting it. */
#define REFUSED_RETRY_MS 5000
/* A reader is not ready after so many failures in a row, which take about ten minutes. */
#define READER_FAILURES_MAX 16u
/* The same as a time, for a store that cannot be used, and for a split that does not end. */
#define READER_FAILING_MS_MAX 600000
/* The pause after a failure doubles from this up to CHECK_MS. */
#define RETRY_MS_MIN 500
/* Leaders change and catalogs race, so a few such failures in a row are not worth a warning. */
#define QUIET_FAILURES 6u
/* How long a purge also applies to earlier manifests. */
#define PURGE_MS INT64_C(7200000)
#define AWAIT_MS 5000
#define AWAIT_POLL_MS 2

TIDE_GAUGE(foreign, "tide_ingester_object_store_foreign", "",
           "1 if the object store belongs to another Tidemark installation and is not used.");
TIDE_GAUGE(unusable, "tide_ingester_object_store_unavailable", "",
           "1 if the object store is unreachable, has no identity, or belongs to another "
           "installation. Flushing is paused.");
TIDE_GAUGE(missing, "tide_ingester_blocks_missing", "",
           "Blocks missing from the object store, in shards that this ingester leads. Checked "
           "every ten minutes; at most 100 per shard are counted.");
TIDE_GAUGE(unreferenced, "tide_ingester_blocks_unreferenced", "",
           "Blocks in the object store that are over an hour old and that no shard lists, in "
           "shards that this ingester leads. They are never deleted automatically.");
TIDE_GAUGE(restorable, "tide_ingester_blocks_restorable_bytes", "",
           "Size of the blocks that retention or a deletion has removed and that can still be "
           "undeleted, in shards that this ingester leads.");
TIDE_GAUGE(fenced, "tide_ingester_fenced_shards", "",
           "Shards that this ingester leads, and that may not change an object store, because it "
           "has another writer or is ahead of them.");
TIDE_COUNTER(failures, "tide_ingester_manifest_failures_total", "",
             "Failed attempts to write or adopt a manifest, or to delete marked blocks.");

struct shard_visits {
    struct manifest_writer writer;
    /* The last visit saw this value in tide_ingester.history_versions. */
    _Atomic uint32_t seen_version;
    _Atomic int64_t visit_ms; /* When the next visit is due, by tide_clock_mono_ms(). */
    _Atomic uint64_t restorable_bytes;
    _Atomic uint32_t failures;     /* Consecutive ones. */
    _Atomic bool is_following;     /* The last visit was that of a follower. */
    _Atomic bool may_delete;       /* The last visit has confirmed the shard as the writer. */
    _Atomic bool is_refused;       /* The last visit has failed for a cause that does not pass. */
    _Atomic uint32_t seen_verdict; /* The value of replicas_check.version at the last visit. */
};

/* How a reader keeps up with the shards of its store. Times are by tide_clock_mono_ms(). */
struct split_following {
    _Atomic int64_t next_ms;          /* When the next poll of the store is due. */
    _Atomic int64_t failing_since_ms; /* 0: the last one has succeeded. */
    _Atomic bool is_refused;          /* It has failed for a cause that does not pass. */
    uint32_t failures;                /* Consecutive ones. These two are for the thread alone. */
    uint32_t shard_count;             /* As it was after the last poll. */
};

struct history_worker {
    struct tide_ingester *ingester;
    struct tide_worker *thread;
    struct shard_visits *_Atomic shards[TIDE_SHARDS_MAX]; /* Each is made at its first visit. */

    _Atomic int check_err;              /* enum tide_err: the result of the last check. */
    _Atomic int64_t check_ms, sweep_ms; /* When the next ones are due, by tide_clock_mono_ms(). */
    struct replicas_check replicas;
    struct split_following splits;

    /* For the thread alone. */
    int64_t renew_ms, local_sweep_ms;
    uint32_t take_over;      /* As it was in the last turn. */
    uint64_t shards_version; /* These two are for sweep_local_manifests(). */
    uint32_t local_sweeps;
    uint64_t generation; /* That of the store in the last turn. */
    _Atomic uint64_t fenced_count;

    writer_preparation prepare;
    _Atomic bool stop;
    /* For reports. Relaxed: statistics. */
    _Atomic uint32_t store_err;      /* enum tide_err: why the object store cannot be used. */
    _Atomic uint64_t blocks_missing; /* Those of shards that this node leads. */
};

/* Returns NULL if there is no memory. */
static struct shard_visits *shard_of(struct history_worker *worker, uint32_t id)
{
    struct shard_visits *shard = atomic_load(&worker->shards[id]), *made;

    if (shard != NULL)
        return shard;
    made = tide_mem_new(sizeof(*made));
    if (made == NULL)
        return NULL;
    made->writer.ingester = worker->ingester;
    made->writer.shard = id;
    pthread_mutex_init(&made->writer.lock, NULL);
    if (atomic_compare_exchange_strong(&worker->shards[id], &shard, made))
        return made;
    pthread_mutex_destroy(&made->writer.lock);
    tide_mem_free(made);
    return shard;
}

enum writer_role tide__history_role(struct tide_ingester *ingester, uint32_t id)
{
    struct shard_visits *shard = atomic_load(&ingester->history->shards[id]);
    struct shard_state *state;
    enum writer_role role = WRITER_UNKNOWN;

    if (tide__stores_are_read_only(ingester))
        return WRITER_READ_ONLY;
    state = tide__history_led_state(ingester, id);
    if (state == NULL || atomic_load(&state->is_attaching)) {
        role = WRITER_UNKNOWN;
    } else if (!tide__store_has_manifests(ingester)) {
        role = WRITER_ACTIVE;
    } else if (shard != NULL) {
        const uint64_t incarnation = tide__state_summary(state).incarnation;

        if (atomic_load(&shard->writer.incarnation) == incarnation)
            role = (enum writer_role)atomic_load(&shard->writer.role);
    }
    tide__state_unref(state);
    return role == WRITER_READ_ONLY ? WRITER_UNKNOWN : role;
}

/* ---- The store ---- */

/* Logs when flushing pauses and when it continues. */
static void report_store(struct tide_ingester *ingester, enum tide_err err,
                         const struct tide_diag *cause)
{
    const uint32_t before = atomic_exchange_explicit(&ingester->history->store_err, (uint32_t)err,
                                                     memory_order_relaxed);

    tide_metric_set(&foreign, err == TIDE_ERR_EXISTS);
    tide_metric_set(&unusable, err != TIDE_OK);
    if (err != TIDE_OK && before != (uint32_t)err) {
        TIDE_CODE_PROBE("manifest: the store is unavailable");
        tide_log(TIDE_LOG_ERROR, "ingester",
                 "object store is unavailable; flushing is paused and samples stay in memory",
                 "error=%s", cause->text[0] != '\0' ? cause->text : tide_err_text(err));
    }
    if (err == TIDE_OK && before != TIDE_OK)
        tide_log(TIDE_LOG_INFO, "ingester", "object store is available again; flushing resumes",
                 "paused_by=%s", tide_err_name((enum tide_err)before));
}

/* A folder may be mounted or unmounted at any time, so a store is checked again and again. */
static enum tide_err check_store(struct history_worker *worker, struct tide_diag *diag)
{
    struct tide_diag cause = {{0}};
    const enum tide_err err = tide__ownership_check(worker->ingester, &cause);

    atomic_store(&worker->check_err, err);
    atomic_store(&worker->check_ms,
                 tide_clock_mono_ms() + (err == TIDE_OK ? CHECK_MS : CHECK_RETRY_MS));
    if (err != TIDE_ERR_CANCELED)
        report_store(worker->ingester, err, &cause);
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", cause.text);
}

enum tide_err tide__history_check_store(struct tide_ingester *ingester, struct tide_diag *diag)
{
    return check_store(ingester->history, diag);
}

/* ---- One shard ---- */

static enum tide_err attach_if_new(struct tide_ingester *ingester, uint32_t id,
                                   struct tide_diag *diag)
{
    struct adoption adoption = {.ingester = ingester, .shard = id};
    enum tide_err err = TIDE_OK;

    adoption.state = tide__history_led_state(ingester, id);
    if (adoption.state == NULL)
        return TIDE_ERR_NOT_LEADER;
    if (atomic_load(&adoption.state->is_attaching)) {
        /* An empty mount point must not be taken for a store without manifests. */
        if (tide__store(ingester) != NULL || ingester->replicas == NULL)
            err = tide__history_check_store(ingester, diag);
        if (err == TIDE_OK)
            err = tide__attach(&adoption, diag);
    }
    tide__state_unref(adoption.state);
    return err;
}

static enum tide_err step_locked(struct history_worker *worker, struct manifest_writer *writer,
                                 struct tide_diag *diag)
{
    struct tide_ingester *ingester = worker->ingester;
    struct writer_step step = {.prepare = worker->prepare};
    enum tide_err err = attach_if_new(ingester, writer->shard, diag);

    if (err != TIDE_OK || !tide__store_has_manifests(ingester))
        return err;
    err = tide__replicas_check(&worker->replicas, false, &step.is_other_shard_fenced, diag);
    if (err == TIDE_OK)
        err = tide__writer_step(writer, &step, diag);
    if (err == TIDE_OK && !step.is_other_shard_fenced &&
        tide__role_is_fenced(tide__history_role(ingester, writer->shard)))
        err = tide__replicas_check(&worker->replicas, true, &step.is_other_shard_fenced, diag);
    return err;
}

/* step_err is the result of the writer's step just before. */
static enum tide_err collect_locked(const struct manifest_writer *writer, enum tide_err step_err,
                                    struct gc_run *run, struct tide_diag *diag)
{
    struct tide_ingester *ingester = writer->ingester;
    enum tide_err err;

    if (tide__history_role(ingester, writer->shard) != WRITER_ACTIVE ||
        tide__store_awaits_blocks(ingester))
        return TIDE_OK;
    /* A full disk has no room for the manifest until something is deleted. But deleting in a bucket
     * makes no room for the manifest's temporary file. */
    run->needs_manifest = tide__store_has_manifests(ingester) &&
                          (step_err != TIDE_ERR_DISK_FULL || tide__store_is_bucket(ingester));
    run->may_delete = true;
    err = tide__gc_delete(run, diag);
    return err == TIDE_OK ? tide__gc_finalize(run) : err;
}

static void note_failure(struct shard_visits *shard, enum tide_err err,
                         const struct tide_diag *diag)
{
    const uint32_t before = atomic_fetch_add(&shard->failures, 1);
    const bool is_transient = err == TIDE_ERR_CONFLICT || err == TIDE_ERR_NOT_LEADER;
    const int64_t pause_ms_max = err == TIDE_ERR_EXISTS ? REFUSED_RETRY_MS : CHECK_MS;

    atomic_store(&shard->visit_ms,
                 tide_clock_mono_ms() + tide_backoff_ms(before, RETRY_MS_MIN, pause_ms_max));
    atomic_store(&shard->is_refused, err == TIDE_ERR_EXISTS);
    if (err == TIDE_ERR_CANCELED || (is_transient && before < QUIET_FAILURES))
        return;
    tide_metric_add(&failures, 1);
    TIDE_CODE_PROBE("manifest: an update fails");
    tide_log(TIDE_LOG_WARN, "ingester",
             "failed to update the manifest of a shard, or to delete its marked blocks; will retry",
             "shard=%u error=%s", shard->writer.shard,
             diag->text[0] != '\0' ? diag->text : tide_err_text(err));
}

/* Returns the time until the next visit of a shard whose catalog does not change. */
static int64_t pause_ms(const struct history_worker *worker, const struct gc_run *run)
{
    if (!run->has_more || tide__store(worker->ingester) == NULL)
        return CHECK_MS;
    /* Each visit is a request to a bucket. */
    return tide__store_is_bucket(worker->ingester) ? CHECK_MS : POLL_MS;
}

/* The failures of a leader must not delay a follower, nor the other way round. */
static void change_side(struct shard_visits *shard, bool is_following)
{
    if (atomic_exchange(&shard->is_following, is_following) == is_following)
        return;
    atomic_store(&shard->visit_ms, 0);
    atomic_store(&shard->failures, 0);
}

/* Tells the folders below whether a shard is fenced, unless that is not known. */
static void share_role(struct tide_ingester *ingester, uint32_t id)
{
    const enum writer_role role = tide__history_role(ingester, id);

    if (role == WRITER_UNKNOWN)
        return;
    atomic_store(&ingester->is_fenced[id], role == WRITER_READ_ONLY || tide__role_is_fenced(role));
    atomic_store(&ingester->role_open_until_ms[id], INT64_MIN);
}

/* Returns the result of the writer's step. A failure to delete is only logged. */
static enum tide_err visit(struct history_worker *worker, uint32_t id,
                           const struct store_listing *listing, struct tide_diag *diag)
{
    struct tide_ingester *ingester = worker->ingester;
    struct shard_visits *shard = shard_of(worker, id);
    struct gc_run run = {.ingester = ingester, .shard = id, .listing = listing};
    struct tide_diag cause = {{0}};
    enum tide_err err, collect_err = TIDE_OK;
    uint32_t version;

    if (shard == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_lock(&shard->writer.lock);
    change_side(shard, false);
    version = atomic_load(&ingester->history_versions[id]);
    atomic_store(&shard->seen_version, version);
    atomic_store(&shard->seen_verdict, atomic_load(&worker->replicas.version));
    err = step_locked(worker, &shard->writer, &cause);
    share_role(ingester, id);
    if (err != TIDE_ERR_CONFLICT && err != TIDE_ERR_NOT_LEADER &&
        !atomic_exchange(&ingester->is_compared[id], true) && err == TIDE_OK)
        atomic_store(&ingester->comparison_progress_ms, tide_clock_mono_ms());
    if (err == TIDE_OK)
        atomic_store(&shard->writer.published_version, version);
    if (err == TIDE_OK || err == TIDE_ERR_DISK_FULL)
        collect_err = collect_locked(&shard->writer, err, &run, &cause);
    atomic_store(&shard->may_delete, run.may_delete);
    if (err != TIDE_OK || collect_err != TIDE_OK) {
        note_failure(shard, err != TIDE_OK ? err : collect_err, &cause);
        if (err == TIDE_ERR_CONFLICT) /* A reader may have met a split. */
            atomic_store(&worker->splits.next_ms, 0);
    } else {
        atomic_store(&shard->failures, 0);
        atomic_store(&shard->restorable_bytes, run.restorable_bytes);
        atomic_store(&shard->visit_ms, tide_clock_mono_ms() + pause_ms(worker, &run));
    }
    pthread_mutex_unlock(&shard->writer.lock);
    if (err == TIDE_OK)
        return TIDE_OK;
    return tide_diag_err(diag, err, "the manifest of shard %u: %s", id,
                         cause.text[0] != '\0' ? cause.text : tide_err_text(err));
}

/* ---- All shards ---- */

static bool is_due(const struct history_worker *worker, uint32_t id)
{
    const struct shard_visits *shard = atomic_load(&worker->shards[id]);

    if (shard == NULL || atomic_load(&shard->is_following) ||
        tide_clock_mono_ms() >= atomic_load(&shard->visit_ms) ||
        atomic_load(&shard->seen_verdict) != atomic_load(&worker->replicas.version))
        return true;
    if (atomic_load(&shard->failures) > 0)
        return false;
    return tide_idle_check() != 0 || atomic_load(&shard->seen_version) !=
                                         atomic_load(&worker->ingester->history_versions[id]);
}

static bool leads(struct tide_ingester *ingester, uint32_t id)
{
    struct shard_state *state = tide__history_led_state(ingester, id);

    tide__state_unref(state);
    return state != NULL;
}

/* Frees what is kept for a shard whose manifests this node no longer writes. A fence stays. But
 * the next leader may learn of one, so this node must compare again if it leads again. */
static void leave(struct history_worker *worker, uint32_t id)
{
    struct shard_visits *shard = atomic_load(&worker->shards[id]);

    if (shard == NULL || atomic_load(&shard->visit_ms) == 0)
        return;
    pthread_mutex_lock(&shard->writer.lock);
    if (atomic_load(&shard->writer.role) == WRITER_ACTIVE)
        atomic_store(&shard->writer.role, WRITER_UNKNOWN);
    tide__writer_end_chain(&shard->writer);
    shard->writer.followed = (struct tide_manifest_id){0, 0};
    atomic_store(&shard->visit_ms, 0);
    atomic_store(&shard->failures, 0);
    pthread_mutex_unlock(&shard->writer.lock);
}

static void follow(struct history_worker *worker, uint32_t id)
{
    struct shard_visits *shard = shard_of(worker, id);
    struct tide_diag diag = {{0}};

    if (shard == NULL)
        return;
    pthread_mutex_lock(&shard->writer.lock);
    change_side(shard, true);
    if (tide_clock_mono_ms() >= atomic_load(&shard->visit_ms)) {
        const enum tide_err err = tide__writer_follow(&shard->writer, &diag);

        if (err != TIDE_OK) {
            note_failure(shard, err, &diag);
        } else {
            atomic_store(&shard->failures, 0);
            atomic_store(&shard->visit_ms, tide_clock_mono_ms());
        }
    }
    pthread_mutex_unlock(&shard->writer.lock);
}

static void note_if_failing(const struct history_worker *worker, uint32_t id)
{
    const struct shard_visits *shard = atomic_load(&worker->shards[id]);

    if (shard != NULL && atomic_load(&shard->failures) > 0)
        tide_idle_note_busy("shard %u has failed, and will be retried", id);
}

/* Visits the shards that are due, or all of them for a sweep. sweep may be NULL. */
static void visit_shards(struct history_worker *worker, struct sweep *sweep)
{
    struct tide_ingester *ingester = worker->ingester;
    const bool followers_write =
        tide__store_is_replicated(ingester) && tide__store_has_manifests(ingester);
    uint64_t restorable_bytes = 0, fenced_count = 0;

    for (uint32_t id = 0; id < ingester->shard_count && !ingester->history->stop; id++) {
        const struct shard_visits *shard;
        enum writer_role role;

        if (!leads(ingester, id)) {
            if (followers_write && tide__history_holds(ingester, id))
                follow(worker, id);
            else
                leave(worker, id);
            note_if_failing(worker, id);
            continue;
        }
        if (sweep != NULL || is_due(worker, id))
            (void)!visit(worker, id, sweep == NULL ? NULL : &sweep->listing, NULL);
        note_if_failing(worker, id);
        shard = atomic_load(&worker->shards[id]);
        if (shard == NULL)
            continue;
        if (sweep != NULL)
            tide__sweep_shard(sweep, id, atomic_load(&shard->may_delete));
        role = (enum writer_role)atomic_load(&shard->writer.role);
        /* A copy from before a handover still accepts writes, and so needs the alert. */
        fenced_count += tide__role_is_fenced(role) && !tide__history_is_handed_over(ingester, id);
        restorable_bytes += atomic_load(&shard->restorable_bytes);
    }
    tide_metric_set(&restorable, (int64_t)restorable_bytes);
    tide_metric_set(&fenced, (int64_t)fenced_count);
    atomic_store(&worker->fenced_count, fenced_count);
}

static void sweep_store(struct history_worker *worker)
{
    struct tide_ingester *ingester = worker->ingester;
    struct sweep sweep = {.ingester = ingester};
    struct tide_diag diag = {{0}};
    const enum tide_err err = tide__sweep_begin(&sweep, &ingester->history->stop, &diag);

    visit_shards(worker, err == TIDE_OK ? &sweep : NULL);
    if (err == TIDE_OK) {
        atomic_store(&worker->blocks_missing, sweep.missing);
        tide_metric_set(&missing, (int64_t)sweep.missing);
        tide_metric_set(&unreferenced, (int64_t)sweep.unreferenced);
    } else if (err != TIDE_ERR_CANCELED) {
        tide_log(TIDE_LOG_WARN, "ingester", "failed to list the object store", "error=%s",
                 diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    }
    tide__sweep_end(&sweep);
}

/* Blocks leave a node some time after their replica, so the sweeps become rarer after each change
 * of the replicas, up to the usual interval. */
static void sweep_local_manifests(struct history_worker *worker)
{
    struct tide_ingester *ingester = worker->ingester;
    uint64_t shards_version;

    pthread_rwlock_rdlock(&ingester->shards_lock);
    shards_version = ingester->shards_version;
    pthread_rwlock_unlock(&ingester->shards_lock);
    if (shards_version != worker->shards_version) {
        worker->local_sweeps = 0;
        worker->local_sweep_ms = 0;
    }
    worker->shards_version = shards_version;
    if (tide_clock_mono_ms() < worker->local_sweep_ms && tide_idle_check() == 0)
        return;
    tide__replica_manifests_sweep(ingester, &ingester->history->stop);
    worker->local_sweep_ms = tide_clock_mono_ms() + tide_backoff_ms(worker->local_sweeps++, POLL_MS,
                                                                    tide_knobs.sweep_interval_ms);
}

/* Returns whether the store can be used. */
static bool is_usable(struct history_worker *worker)
{
    const int64_t now_ms = tide_clock_mono_ms();

    if (now_ms >= atomic_load(&worker->check_ms) || now_ms >= atomic_load(&worker->sweep_ms))
        (void)!check_store(worker, NULL);
    if (atomic_load(&worker->check_err) != TIDE_OK) {
        atomic_store(&worker->sweep_ms, tide_max_i64(worker->sweep_ms, worker->check_ms));
        return false;
    }
    if (now_ms >= worker->renew_ms && !tide__stores_are_read_only(worker->ingester))
        worker->renew_ms = now_ms + (tide__ownership_renew(worker->ingester, NULL) == TIDE_OK
                                         ? RENEW_MS
                                         : tide_knobs.sweep_interval_ms);
    return true;
}

/* diag is NULL if the store cannot be used, which its own check reports. */
static void note_split_failure(struct split_following *splits, enum tide_err err,
                               const struct tide_diag *diag)
{
    const uint32_t before = splits->failures++;

    atomic_store(&splits->next_ms,
                 tide_clock_mono_ms() + tide_backoff_ms(before, RETRY_MS_MIN, CHECK_MS));
    atomic_store(&splits->is_refused, err == TIDE_ERR_EXISTS);
    if (before == 0)
        atomic_store(&splits->failing_since_ms, tide_clock_mono_ms());
    if (diag == NULL || err == TIDE_ERR_CANCELED ||
        (err == TIDE_ERR_CONFLICT && before < QUIET_FAILURES))
        return;
    tide_metric_add(&failures, 1);
    tide_log(TIDE_LOG_WARN, "ingester",
             "failed to follow the shards of the object store; will retry", "error=%s",
             diag->text[0] != '\0' ? diag->text : tide_err_text(err));
}

/* Lets a reader repeat the splits of its store. It also fails while the store cannot be used, when
 * no shard is visited. */
static void follow_splits(struct history_worker *worker, bool is_store_usable)
{
    struct tide_ingester *ingester = worker->ingester;
    struct split_following *splits = &worker->splits;
    struct tide_diag diag = {{0}};
    enum tide_err err = TIDE_ERR_UNAVAILABLE;

    if (tide_clock_mono_ms() < atomic_load(&splits->next_ms) && tide_idle_check() == 0 &&
        splits->shard_count == ingester->shard_count)
        return;
    if (is_store_usable)
        err = tide__follow_splits(ingester, &diag);
    if (splits->shard_count != ingester->shard_count) { /* A parent may have waited for this. */
        splits->shard_count = ingester->shard_count;
        splits->failures = 0;
        atomic_fetch_add(&worker->replicas.version, 1);
    }
    if (err != TIDE_OK) {
        note_split_failure(splits, err, is_store_usable ? &diag : NULL);
        tide_idle_note_busy("the shards differ from those of the store");
        return;
    }
    splits->failures = 0;
    atomic_store(&splits->failing_since_ms, 0);
    atomic_store(&splits->is_refused, false);
    atomic_store(&splits->next_ms, tide_clock_mono_ms() + CHECK_MS);
}

/* In a cluster without a store, a lost shard is created again, too. It begins empty. */
static void attach_without_store(struct tide_ingester *ingester)
{
    for (uint32_t id = 0; id < ingester->shard_count; id++)
        (void)!attach_if_new(ingester, id, NULL); /* The next turn tries again. */
}

static int64_t turn(void *context)
{
    struct history_worker *worker = context;
    struct tide_ingester *ingester = worker->ingester;
    bool is_store_usable;

    if (ingester->history->stop)
        return TIDE_WORKER_IDLE;
    if (tide__store(ingester) == NULL) {
        /* A single process gets its store only after its shards are open. */
        if (ingester->replicas != NULL)
            attach_without_store(ingester);
        return POLL_MS;
    }
    is_store_usable = is_usable(worker);
    if (!is_store_usable)
        tide_idle_note_busy("the store cannot be used");
    if (tide__stores_are_read_only(ingester))
        follow_splits(worker, is_store_usable);
    if (!is_store_usable)
        return POLL_MS;
    if (worker->take_over != tide__take_over_epoch(ingester) ||
        worker->generation != tide_objects_generation(ingester->options.objects)) {
        worker->generation = tide_objects_generation(ingester->options.objects);
        worker->take_over = tide__take_over_epoch(ingester);
        atomic_fetch_add(&worker->replicas.version, 1);
    }
    visit_shards(worker, NULL); /* Reads may wait for this, and a sweep lists the whole store. */
    if (tide_clock_mono_ms() >= atomic_load(&worker->sweep_ms)) {
        atomic_store(&worker->sweep_ms, tide_clock_mono_ms() + tide_knobs.sweep_interval_ms);
        sweep_store(worker);
    }
    sweep_local_manifests(worker);
    return POLL_MS;
}

/* ---- Other threads ---- */

bool tide__history_has_split(struct tide_ingester *ingester, uint32_t id,
                             const struct shard_state *state)
{
    const struct shard_visits *shard = atomic_load(&ingester->history->shards[id]);
    const uint32_t published = shard == NULL ? 0 : atomic_load(&shard->writer.published_child);

    return published >= tide__state_last_child(state);
}

bool tide__history_is_published(struct tide_ingester *ingester, uint32_t id)
{
    const struct shard_visits *shard = atomic_load(&ingester->history->shards[id]);

    return shard != NULL && atomic_load(&shard->writer.published_version) ==
                                atomic_load(&ingester->history_versions[id]);
}

bool tide__history_has_flush(struct tide_ingester *ingester, uint32_t id,
                             enum tide_signal_id signal, uint64_t index)
{
    const struct shard_visits *shard = atomic_load(&ingester->history->shards[id]);

    return shard != NULL && atomic_load(&shard->writer.published_flushes[signal]) == index;
}

bool tide__history_is_blocked(struct tide_ingester *ingester, uint32_t shard)
{
    const enum writer_role role = ingester->history == NULL || shard >= TIDE_SHARDS_MAX
                                      ? WRITER_UNKNOWN
                                      : tide__history_role(ingester, shard);

    return role == WRITER_READ_ONLY || tide__role_is_fenced(role);
}

bool tide__history_is_handed_over(struct tide_ingester *ingester, uint32_t shard)
{
    struct shard_state *state = tide__history_led_state(ingester, shard);
    const bool refuses_writes = state != NULL && atomic_load(&state->refuses_writes);

    tide__state_unref(state);
    return refuses_writes && tide__history_role(ingester, shard) == WRITER_RELEASED;
}

/* Visits a shard again after the races that a moment settles, such as with a split or a change of
 * leaders. These may cancel a step, which a client must not take for the end of its request. */
static enum tide_err visit_patiently(struct history_worker *worker, uint32_t id,
                                     struct tide_diag *diag)
{
    const int64_t until_ms = tide_clock_mono_ms() + AWAIT_MS;

    for (uint32_t tries = 0;; tries++) {
        struct tide_diag cause = {{0}};
        const enum tide_err err = visit(worker, id, NULL, &cause);
        const bool is_race = err == TIDE_ERR_CONFLICT || err == TIDE_ERR_CANCELED;

        if (err == TIDE_OK)
            return TIDE_OK;
        if (!is_race || tide_clock_mono_ms() >= until_ms || worker->ingester->history->stop)
            return tide_diag_err(diag, is_race ? TIDE_ERR_UNAVAILABLE : err, "%s", cause.text);
        tide_clock_sleep_ms(tide_backoff_ms(tries, RETRY_MS_MIN / 5, POLL_MS));
    }
}

/* Returns the error for a shard that may not change a store. `err` and `cause` are the result of
 * the visit just before, if there was one. */
static enum tide_err role_error(struct tide_ingester *ingester, uint32_t id, enum tide_err err,
                                const struct tide_diag *cause, struct tide_diag *diag)
{
    const enum writer_role role = tide__history_role(ingester, id);

    if (role ==
        WRITER_ACTIVE) /* It knows all that the store has, even if its manifest has failed. */
        return TIDE_OK;
    if (role == WRITER_READ_ONLY)
        return tide_diag_err(diag, TIDE_ERR_FORBIDDEN,
                             "the object store is read-only here (blocks.read_only)");
    if (tide__role_is_fenced(role) && err != TIDE_ERR_EXISTS)
        return tide__writer_explain(&shard_of(ingester->history, id)->writer, diag);
    if (tide__role_is_fenced(role)) /* Its takeover was refused. */
        return tide_diag_err(diag, TIDE_ERR_FENCED, "%s", cause->text);
    return tide_diag_err(diag, err == TIDE_OK ? TIDE_ERR_NOT_LEADER : err, "%s", cause->text);
}

/* A fenced shard looks again, because its operator may just have asked for a takeover. */
static enum tide_err check_role(struct tide_ingester *ingester, uint32_t id, struct tide_diag *diag)
{
    const enum writer_role role = tide__history_role(ingester, id);
    struct tide_diag cause = {{0}};
    enum tide_err err = TIDE_OK;

    if (role == WRITER_UNKNOWN || tide__role_is_fenced(role))
        err = visit_patiently(ingester->history, id, &cause);
    return role_error(ingester, id, err, &cause, diag);
}

enum tide_err tide__history_check_writer(struct tide_ingester *ingester, uint32_t shard,
                                         struct tide_diag *diag)
{
    if (ingester->history == NULL)
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED, "there is no object store (blocks.store)");
    return shard < ingester->shard_count ? check_role(ingester, shard, diag) : TIDE_ERR_NOT_LEADER;
}

enum tide_err tide__history_check_current(struct tide_ingester *ingester, uint32_t shard,
                                          struct tide_diag *diag)
{
    if (ingester->history == NULL || shard >= ingester->shard_count ||
        tide__stores_are_read_only(ingester))
        return TIDE_OK;
    return check_role(ingester, shard, diag);
}

enum tide_err tide__history_sync(struct tide_ingester *ingester, uint32_t shard,
                                 struct tide_diag *diag)
{
    enum tide_err err = tide__history_check_writer(ingester, shard, diag);

    if (err == TIDE_OK)
        err = visit_patiently(ingester->history, shard, diag);
    return err == TIDE_OK ? tide__history_check_writer(ingester, shard, diag) : err;
}

enum tide_err tide__history_await(struct tide_ingester *ingester, uint32_t id,
                                  struct tide_diag *diag)
{
    const int64_t until_ms = tide_clock_mono_ms() + AWAIT_MS;
    struct history_worker *worker;
    struct shard_visits *shard;
    uint32_t version;

    if (ingester->history == NULL || !tide__store_has_manifests(ingester))
        return TIDE_OK;
    worker = ingester->history;
    shard = shard_of(worker, id);
    version = atomic_load(&ingester->history_versions[id]);
    tide_worker_wake(worker->thread);
    /* Versions wrap around, so their difference is compared. */
    while (shard != NULL &&
           (int32_t)(version - atomic_load(&shard->writer.published_version)) > 0 &&
           atomic_load(&worker->check_err) == TIDE_OK && atomic_load(&shard->failures) == 0 &&
           leads(ingester, id) && tide_clock_mono_ms() < until_ms)
        tide_clock_sleep_ms(AWAIT_POLL_MS);
    if (shard != NULL && tide__role_is_fenced(tide__history_role(ingester, id)))
        return tide__writer_explain(&shard->writer, diag);
    return TIDE_OK;
}

void tide__history_purge_manifests(struct tide_ingester *ingester, uint32_t id)
{
    struct shard_visits *shard = atomic_load(&ingester->history->shards[id]);

    if (shard == NULL)
        return;
    pthread_mutex_lock(&shard->writer.lock);
    /* The purged blocks have to go first, and then a snapshot without their tombstones comes. */
    shard->writer.purged_until_ms = tide_clock_mono_ms() + PURGE_MS;
    pthread_mutex_unlock(&shard->writer.lock);
}

/* Returns whether a reader has given up on a shard that this node leads. */
static bool cannot_follow(struct tide_ingester *ingester, uint32_t id)
{
    const struct shard_visits *shard =
        ingester->history == NULL ? NULL : atomic_load(&ingester->history->shards[id]);
    const uint32_t count = shard == NULL ? 0 : atomic_load(&shard->failures);

    return count >= READER_FAILURES_MAX || (count > 0 && atomic_load(&shard->is_refused));
}

/* Returns whether a reader has given up on the store as a whole. */
static bool cannot_follow_splits(struct tide_ingester *ingester)
{
    const struct split_following *splits;
    int64_t since_ms;

    if (ingester->history == NULL)
        return false;
    splits = &ingester->history->splits;
    since_ms = atomic_load(&splits->failing_since_ms);
    return atomic_load(&splits->is_refused) ||
           (since_ms != 0 && tide_clock_mono_ms() - since_ms >= READER_FAILING_MS_MAX);
}

enum tide_err tide_ingester_check_history(struct tide_ingester *ingester, struct tide_diag *diag)
{
    const bool is_reader = tide__stores_are_read_only(ingester);

    /* What it takes would never be stored, and its answers lack what the writer has. */
    if (ingester->history != NULL && atomic_load(&ingester->history->fenced_count) > 0)
        return tide_diag_err(diag, TIDE_ERR_CONFLICT,
                             "is not ready: it is fenced, because another installation has "
                             "changed its store (docs/how-to/disaster-recovery.md)");
    if (is_reader && cannot_follow_splits(ingester))
        return tide_diag_err(diag, TIDE_ERR_CONFLICT,
                             "is not ready: it cannot follow the object store, and its log says "
                             "why");
    for (uint32_t id = 0; id < ingester->shard_count; id++) {
        struct tide_shard *shard = tide__shard_use(ingester, id);
        struct shard_state *state;
        bool is_attaching;

        if (shard == NULL)
            continue;
        state = tide__shard_state(shard);
        is_attaching =
            atomic_load(&state->is_attaching) || tide__state_summary(state).awaits_listing;
        tide__state_unref(state);
        tide__shard_release(shard);
        if (is_attaching)
            return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                                 "is not ready: it is attaching to the object store");
        if (is_reader && cannot_follow(ingester, id))
            return tide_diag_err(diag, TIDE_ERR_CONFLICT,
                                 "is not ready: shard %u cannot follow the object store, and its "
                                 "log says why",
                                 id);
    }
    return TIDE_OK;
}

void tide__history_sweep_soon(struct tide_ingester *ingester)
{
    if (ingester->history != NULL)
        atomic_store(&ingester->history->sweep_ms, 0);
}

/* ---- Life ---- */

struct store_health tide__history_health(const struct tide_ingester *ingester)
{
    const struct history_worker *history = ingester->history;

    if (history == NULL)
        return (struct store_health){.err = TIDE_OK};
    return (struct store_health){
        .err = (enum tide_err)atomic_load_explicit(&history->store_err, memory_order_relaxed),
        .blocks_missing = atomic_load_explicit(&history->blocks_missing, memory_order_relaxed)};
}

enum tide_err tide__history_new(struct tide_ingester *ingester, writer_preparation prepare)
{
    struct history_worker *worker;

    if (ingester->options.objects == NULL)
        return TIDE_OK;
    worker = ingester->history = tide_mem_new(sizeof(*worker));
    if (worker == NULL)
        return TIDE_ERR_NO_MEMORY;
    worker->ingester = worker->replicas.ingester = ingester;
    worker->prepare = prepare;
    worker->check_err = TIDE_ERR_UNAVAILABLE;
    pthread_mutex_init(&worker->replicas.lock, NULL);
    return TIDE_OK;
}

enum tide_err tide__history_start(struct tide_ingester *ingester)
{
    struct history_worker *worker = ingester->history;
    const int64_t now_ms = tide_clock_mono_ms();
    enum tide_err err;

    if (worker == NULL)
        return TIDE_OK;
    worker->renew_ms = now_ms + tide_knobs.sweep_interval_ms;
    /* The store may be starting too, so the first check comes a little later. */
    worker->check_ms = worker->sweep_ms = now_ms + POLL_MS;
    err = tide_worker_new(turn, worker, 1, &worker->thread);
    tide_worker_watch(worker->thread, "manifests and garbage collection");
    return err;
}

void tide__history_stop(struct tide_ingester *ingester)
{
    if (ingester->history == NULL)
        return;
    ingester->history->stop = true;
    tide_worker_stop(ingester->history->thread);
}

void tide__history_free(struct tide_ingester *ingester)
{
    struct history_worker *worker = ingester->history;

    if (worker == NULL)
        return;
    tide_worker_free(worker->thread);
    pthread_mutex_destroy(&worker->replicas.lock);
    for (uint32_t id = 0; id < TIDE_SHARDS_MAX; id++) {
        struct shard_visits *shard = worker->shards[id];

        if (shard == NULL)
            continue;
        tide__writer_end_chain(&shard->writer);
        tide__existence_cache_clear(&shard->writer.existence);
        pthread_mutex_destroy(&shard->writer.lock);
        tide_mem_free(shard);
    }
    tide_mem_free(worker);
    ingester->history = NULL;
}

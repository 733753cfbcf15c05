#include "ruler_private.h"
#include "silences/silences_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/crash.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/random.h"
#include "tide/model/tenant_federation.h"
#include "tide/proto/proto.h"

#include <stdio.h>

#define NS_MS INT64_C(1000000)
/* Delay before a failed evaluation is retried. */
#define RETRY_NS (500 * NS_MS)
#define INPUT_POLL_NS (100 * NS_MS)
/* A group that waits for samples looks again after a quarter of that time, within these bounds. */
#define SAMPLES_POLL_NS_MIN (50 * NS_MS)
#define SAMPLES_POLL_NS_MAX (1000 * NS_MS)
/* Scrapers let rules wait this long for a target that hangs. That is no outage. */
#define SLOW_SCRAPE_NS (11000 * NS_MS)
/* Delay before a backfill that has failed, or lacks its input, is retried. */
#define BACKFILL_RETRY_NS (2000 * NS_MS)
/* A tenant is warned of gaps in its backfills at most this often. */
#define GAP_WARNING_MS 60000
/* How long deferred results wait for the backfills of other groups. */
#define BACKFILL_WAIT_MS_MAX 600000
/* A group skips evaluations after this many slow evaluations in a row. A few may have waited for a
 * new leader of a shard. */
#define SLOW_MAX 10u
/* Maximum number of bytes of stored states that the managed groups of a tenant have in a ruler, */
#define TENANT_BYTES_MAX ((uint64_t)64 << 20)
/* and the size of those that always have room: there are at most 2000. */
#define SMALL_BYTES_MAX ((size_t)16 << 10)
/* If an evaluation has been failing for this long, Alertmanagers are notified of the alerts that it
 * has. */
#define FAILING_NS_MAX (1500 * NS_MS)
/* After this time, a group with alerts goes on without storing its results. An election is shorter.
 */
#define DEFER_NS (3000 * NS_MS)
/* If other rules use the memory for queries, a group is retried this many times, which takes
 * about ten seconds. */
#define MEMORY_FAILURES_MAX 20u
/* An evaluation of a managed group may take as long as this many queries. So the other rules are
 * still evaluated if one of them times out. */
#define GROUP_TIMEOUTS 2
#define TENANT_MEMORY_BYTES_MIN ((uint64_t)16 << 20)

TIDE_COUNTER(group_evaluations, "tide_ruler_group_evaluations_total", "",
             "Rule group evaluations.");
TIDE_COUNTER(late_evaluations, "tide_ruler_group_evaluations_late_total", "",
             "Rule group evaluations that ran more than one interval late.");
TIDE_COUNTER(partial_evaluations, "tide_ruler_group_evaluations_partial_total", "",
             "Rule group evaluations that ran before all samples could have arrived.");
TIDE_COUNTER(scraper_waits, "tide_ruler_scraper_wait_milliseconds_total", "",
             "Time for which rule groups were due, but waited for scrapers or clients.");
TIDE_COUNTER(partial_responses, "tide_ruler_partial_responses_total", "",
             "Rule group evaluations that went on without unavailable shards.");
TIDE_COUNTER(missed_evaluations, "tide_ruler_group_evaluations_missed_total", "",
             "Rule group evaluations skipped because no ruler was running for too long.");

/* ---- KV entries ---- */

/* Begins again in place of a state that cannot be read, or the group would never be evaluated. */
static enum tide_err reset_state(struct tide__run *run)
{
    const struct tide__group *group = run->state.group;
    const uint64_t version = run->state.version;
    enum tide_err err;

    tide_log(TIDE_LOG_ERROR, "ruler",
             "the stored state of a rule group is unreadable; resetting its alerts",
             "file=%.*s group=%.*s", TIDE_SLICE_ARGS(group->file), TIDE_SLICE_ARGS(group->name));
    tide__rule_group_state_deinit(&run->state);
    err = tide__rule_group_state_init(&run->state, group);
    run->state.version = version;
    return err;
}

/* Without a past, the long windows of a new objective would only have its first minutes. */
static void plan_backfill(const struct tide_ruler *ruler, struct tide__group_state *state)
{
    const struct tide__group *group = state->group;
    const int64_t next_ms = tide__data_ms(group, state->eval_time_ns) + 1;

    for (size_t i = 0; i < group->rule_count && group->is_slo; i++)
        if (!group->rules[i].alerts && !state->rules[i].is_known)
            state->backfill.times =
                (struct tide__time_range){next_ms - ruler->settings->backfill_window_ms, next_ms};
}

enum tide_err tide__run_read(struct tide_ruler *ruler, struct tide__run *run, bool *adopted,
                             struct tide_diag *diag)
{
    const struct tide__group *group = run->state.group;
    struct tide__kv_copy entry;
    char key[TIDE__STATE_KEY_BYTES];
    enum tide_err err;

    *adopted = false;
    tide__rule_group_state_deinit(&run->state);
    err = tide__rule_group_state_init(&run->state, group);
    if (err != TIDE_OK)
        return err;
    tide__state_key(group, key);
    err = tide__kv_read(ruler->options.kv, key, &entry, diag);
    run->state.version = entry.version;
    atomic_store_explicit(&run->stored_bytes, entry.value.len, memory_order_relaxed);
    if (err == TIDE_OK && entry.version != 0)
        err = tide__rule_group_read(&run->state, tide_buf_view(&entry.value));
    tide_buf_deinit(&entry.value);
    if (err == TIDE_OK)
        err = group->is_managed ? tide__moved_alerts_adopt(ruler, run, adopted, diag)
                                : tide__orphans_adopt(ruler, &run->state, adopted, diag);
    if (err == TIDE_ERR_CORRUPT)
        err = reset_state(run);
    run->is_new = run->state.eval_time_ns == 0 || run->state.is_retired;
    return err;
}

/* Reads the state of a group, and prepares it for evaluations. */
static enum tide_err load(struct tide_ruler *ruler, struct tide__run *run, struct tide_diag *diag)
{
    const struct tide__group *group = run->state.group;
    bool adopted;
    enum tide_err err;

    if (run->failures == 0)
        run->tried_ns = tide_clock_mono_ns();
    err = tide__run_read(ruler, run, &adopted, diag);
    if (err != TIDE_OK)
        return err;
    if (run->is_new) {
        /* A new group begins with the next evaluation time, and so does one that was removed for a
         * while. */
        run->state.series_restored = run->state.eval_time_ns == 0;
        run->state.eval_time_ns = tide__rule_group_eval_time(group, tide_clock_wall_ms() * NS_MS);
        if (ruler->options.takes_over && run->state.series_restored)
            run->state.takeover_ms = tide__data_ms(group, run->state.eval_time_ns) + 1;
        run->state.is_retired = false;
        run->state.evaluator = ruler->id;
    }
    run->state.loaded_ms = tide_clock_wall_ms();
    run->repeat.is_running = false;
    /* It is unknown which alerts the previous ruler sent, so all alerts are sent again. */
    for (size_t i = 0; i < group->rule_count; i++)
        for (size_t k = 0; k < run->state.rules[i].alerts.count; k++) {
            struct tide__alert *alert = &run->state.rules[i].alerts.list[k];

            alert->sent_ns = 0;
            /* It has expired while its rule was away, so only an evaluation may send it again. */
            if ((run->is_new || adopted) && alert->valid_ns < run->state.loaded_ms * NS_MS)
                alert->valid_ns = 0;
        }
    plan_backfill(ruler, &run->state);
    if (adopted) /* The API shows the alerts of the stored state. */
        err = tide__run_save(ruler, run, diag);
    run->loaded = err == TIDE_OK;
    return err;
}

/* Continues from now if the last evaluation time is ahead of the clock, which was wrong then or is
 * so now. */
static void adjust_to_clock(struct tide__run *run, int64_t now_ns)
{
    const struct tide__group *group = run->state.group;

    if (run->state.eval_time_ns <= now_ns + group->interval_ms * NS_MS)
        return;
    tide_log(TIDE_LOG_WARN, "ruler",
             "the clock is behind the last evaluation; continuing from the current time",
             "file=%.*s group=%.*s", TIDE_SLICE_ARGS(group->file), TIDE_SLICE_ARGS(group->name));
    run->state.eval_time_ns = tide__rule_group_eval_time(group, now_ns);
    run->state.series_restored = true;
    run->state.outage_count = 0;
    run->state.repeat = tide__repeat_plan_new(now_ns / NS_MS);
    for (size_t i = 0; i < group->rule_count; i++)
        tide__alerts_clamp_times(&run->state.rules[i].alerts, now_ns);
}

bool tide__state_fits(struct tide_ruler *ruler, const struct tide__run *run, size_t bytes)
{
    const struct tide__group *group = run->state.group;
    uint64_t sum = bytes;

    if (bytes > TIDE_KV_VALUE_BYTES_MAX)
        return false;
    if (!group->is_managed || bytes <= SMALL_BYTES_MAX)
        return true;
    pthread_mutex_lock(&ruler->lock);
    for (size_t i = 0; i < ruler->set.group_count; i++) {
        const struct tide__run *other = ruler->runs[i];

        if (other != run && other->owned && ruler->set.groups[i]->is_managed &&
            tide_slice_eq(ruler->set.groups[i]->tenant, group->tenant))
            sum += atomic_load_explicit(&other->stored_bytes, memory_order_relaxed);
    }
    pthread_mutex_unlock(&ruler->lock);
    return sum <= TENANT_BYTES_MAX;
}

/* Writes the KV entry of a run. After an outage of the store, a conflict need not come from another
 * ruler. An older state is then replaced, because continuing from it would repeat notifications.
 * But a new run has skipped the earlier times, and would reset their alerts. */
static enum tide_err put_state(const struct tide_ruler *ruler, struct tide__run *run,
                               struct tide_slice bytes, struct tide_diag *diag)
{
    const struct tide_kv *kv = ruler->options.kv;
    struct tide__group_state *state = &run->state;
    struct tide__group_progress stored;
    char key[TIDE__STATE_KEY_BYTES];
    enum tide_err err;

    tide__state_key(state->group, key);
    err = kv->put(kv->context, tide_slice_str(key), bytes, state->version, &state->version, diag);
    if (err == TIDE_ERR_CONFLICT &&
        tide__group_progress_read(ruler, key, &stored, NULL) == TIDE_OK &&
        ((run->has_missed_save && !run->is_new) ||
         ((state->version | stored.version) & TIDE_KV_STANDBY) != 0) &&
        stored.last_ns < state->eval_time_ns)
        err =
            kv->put(kv->context, tide_slice_str(key), bytes, stored.version, &state->version, diag);
    run->has_missed_save = err != TIDE_OK && err != TIDE_ERR_CONFLICT;
    run->is_new = run->is_new && err != TIDE_OK;
    return err;
}

enum tide_err tide__run_save(struct tide_ruler *ruler, struct tide__run *run,
                             struct tide_diag *diag)
{
    struct tide_buf bytes = {0};
    enum tide_err err = tide__rule_group_write(&run->state, true, &bytes);

    if (err == TIDE_OK && !tide__state_fits(ruler, run, bytes.len)) {
        tide_buf_reset(&bytes);
        err = tide__rule_group_write(&run->state, false, &bytes);
        if (err == TIDE_OK && !tide__state_fits(ruler, run, bytes.len))
            err = tide_diag_err(diag, TIDE_ERR_LIMIT, "the tenant has too many alerts");
    }
    if (err == TIDE_OK)
        err = put_state(ruler, run, tide_buf_view(&bytes), diag);
    if (err == TIDE_OK)
        atomic_store_explicit(&run->stored_bytes, bytes.len, memory_order_relaxed);
    tide_buf_deinit(&bytes);
    if (err != TIDE_ERR_TOO_LARGE && err != TIDE_ERR_LIMIT) {
        run->is_unsaved = run->is_unsaved && err != TIDE_OK;
        return err;
    }
    if (!run->is_unsaved)
        tide_log(TIDE_LOG_ERROR, "ruler",
                 "failed to store the state of a rule group; a restart will reset its alerts",
                 "file=%.*s group=%.*s error=%s", TIDE_SLICE_ARGS(run->state.group->file),
                 TIDE_SLICE_ARGS(run->state.group->name), diag->text);
    run->is_unsaved = true;
    return TIDE_OK;
}

/* ---- One evaluation time of one group ---- */

/* Returns what identifies a group for the notifier. */
static uint64_t group_id(const struct tide__group *group)
{
    char key[TIDE__STATE_KEY_BYTES];

    tide__state_key(group, key);
    return tide_hash64(tide_slice_str(key), 0);
}

/* Marks the alerts that are due at an evaluation time as sent. */
static void choose_outgoing(const struct tide_ruler *ruler, struct tide__group_state *state,
                            int64_t eval_time_ns)
{
    const int64_t now_ns = tide_clock_wall_ms() * NS_MS;

    for (size_t i = 0; i < state->group->rule_count; i++) {
        struct tide__alerts *alerts = &state->rules[i].alerts;

        /* After an error, the alerts of a rule are not known to be still there. */
        for (size_t k = 0; k < alerts->count && state->rules[i].error[0] == '\0'; k++)
            alerts->list[k].is_outgoing = tide__alert_needs_sending(
                &alerts->list[k], eval_time_ns, now_ns, ruler->settings->resend_ms * NS_MS,
                state->group->interval_ms * NS_MS);
    }
}

/* Queues those alerts for the Alertmanagers, or makes them due again. */
static void end_outgoing(const struct tide_ruler *ruler, struct tide__group_state *state,
                         bool sends)
{
    const struct tide__group *group = state->group;
    const struct tide__alert_origin origin = {group_id(group), group->is_managed,
                                              tide__rule_queue_bucket(group->tenant)};

    for (size_t i = 0; i < group->rule_count; i++)
        for (size_t k = 0; k < state->rules[i].alerts.count; k++) {
            struct tide__alert *alert = &state->rules[i].alerts.list[k];

            if (alert->is_outgoing && sends)
                tide__alert_send(ruler, origin, group, &group->rules[i], alert);
            else if (alert->is_outgoing)
                alert->sent_ns = 0;
            alert->is_outgoing = false;
        }
}

/* Sends the firing alerts of rules that cannot be evaluated, before Alertmanagers take them for
 * resolved. With `all_wait`, no rule can. */
static void keep_alerts_firing(const struct tide_ruler *ruler, struct tide__group_state *state,
                               bool all_wait)
{
    const int64_t now_ns = tide_clock_wall_ms() * NS_MS;
    const int64_t period_ns =
        tide_max_i64(ruler->settings->resend_ms, state->group->interval_ms) * NS_MS;
    bool has_outgoing = false;

    for (size_t i = 0; i < state->group->rule_count; i++) {
        struct tide__rule_state *rule = &state->rules[i];
        const bool waits = rule->keeps_alerts || (all_wait && rule->error[0] == '\0');

        for (size_t k = 0; k < rule->alerts.count && waits; k++) {
            rule->alerts.list[k].is_outgoing =
                tide__alert_prolong(&rule->alerts.list[k], now_ns, period_ns);
            has_outgoing |= rule->alerts.list[k].is_outgoing;
        }
    }
    if (has_outgoing)
        end_outgoing(ruler, state, true);
}

enum tide_err tide__run_publish(struct tide_ruler *ruler, struct tide__run *run,
                                struct tide_diag *diag)
{
    enum tide_err err;

    choose_outgoing(ruler, &run->state, run->state.eval_time_ns);
    err = tide__run_save(ruler, run, diag);
    if (err == TIDE_ERR_CONFLICT)
        run->loaded = false; /* The KV entry says where to continue. */
    end_outgoing(ruler, &run->state, err != TIDE_ERR_CONFLICT);
    return err;
}

/* Returns the evaluation time after the last one that was evaluated. */
static int64_t next_eval_time(struct tide__group_state *state, int64_t now_ns)
{
    const struct tide__group *group = state->group;
    const int64_t interval_ns = group->interval_ms * NS_MS;
    int64_t eval_time_ns = tide__rule_group_eval_time(group, state->eval_time_ns + interval_ns);

    if (now_ns - eval_time_ns > TIDE__CATCH_UP_NS) {
        const int64_t first_ns = tide__rule_group_eval_time(group, now_ns - TIDE__CATCH_UP_NS);

        tide_metric_add(&missed_evaluations, (first_ns - eval_time_ns) / interval_ns);
        eval_time_ns = first_ns;
        tide__repeat_plan_fence(&state->repeat, tide__data_ms(group, first_ns));
    }
    return eval_time_ns > state->eval_time_ns ? eval_time_ns : eval_time_ns + interval_ns;
}

struct tide__eval_context tide__quota_eval_context(const struct tide_ruler *ruler,
                                                   struct tide__quota *quota)
{
    struct tide__eval_context env = ruler->environment;

    if (quota != NULL) {
        env.quota = quota;
        env.budget = &quota->queries;
        env.memory_bytes_max = quota->queries.memory_bytes_max;
    }
    return env;
}

struct tide__eval_context tide__run_eval_context(struct tide_ruler *ruler, struct tide__run *run)
{
    struct tide__eval_context env = tide__quota_eval_context(ruler, run->quota);

    env.whole = &run->limits;
    env.has_stalled = &run->has_stalled;
    env.input_is_unreachable = tide__input_is_unreachable;
    env.queries_begun = &run->progress.steps;
    env.is_incomplete = run->is_incomplete;
    env.ruler = ruler;
    env.drops_alert_series = run->failures > 0;
    env.defers_results = run->state.has_deferred ||
                         (run->failures > 0 && tide_clock_mono_ns() - run->tried_ns >= DEFER_NS);
    env.waits_for_memory = run->failures < MEMORY_FAILURES_MAX;
    return env;
}

/* Counts an evaluation that has gone on without some shards, and logs the first of several. */
static void note_partial_response(struct tide__run *run, bool lacks_shards)
{
    const struct tide__group *group = run->state.group;

    tide_metric_add(&partial_responses, lacks_shards);
    if (lacks_shards && !run->lacked_shards)
        tide_log(TIDE_LOG_WARN, "ruler",
                 "evaluating a rule group without the data of unavailable shards",
                 "file=%.*s group=%.*s", TIDE_SLICE_ARGS(group->file),
                 TIDE_SLICE_ARGS(group->name));
    run->lacked_shards = lacks_shards;
}

/* Finds the series of the last evaluation. If they are in a store that does not respond, some end
 * without a staleness marker, which is better than a group that waits. */
static enum tide_err restore_series(struct tide__run *run, const struct tide__eval_context *env,
                                    struct tide_diag *diag)
{
    enum tide_err err;

    atomic_store(&run->has_stalled, false);
    err = tide__rule_group_restore_series(&run->state, env, diag);
    if (err == TIDE_ERR_CANCELED || !atomic_load(&run->has_stalled))
        return err;
    diag->text[0] = '\0';
    run->state.series_restored = true;
    return TIDE_OK;
}

/* Evaluates the group, stores its state, and notifies Alertmanagers, in this order. So the next
 * ruler knows every alert that was sent. If the state cannot be stored, alerts are sent
 * anyway, because they may be about that failure. */
static enum tide_err evaluate(struct tide_ruler *ruler, struct tide__run *run, int64_t eval_time_ns,
                              struct tide_diag *diag)
{
    struct tide__eval_context env = tide__run_eval_context(ruler, run);
    _Atomic bool lacks_shards = false;
    enum tide_err err = TIDE_OK;

    /* Evaluations of a group run one at a time, in the order of their times, on its stored state.
     */
    TIDE_ASSERT(run->busy && run->loaded);
    TIDE_ASSERT(eval_time_ns > run->state.eval_time_ns);
    if (run->state.group->is_managed)
        env.deadline_mono_ms = tide_clock_mono_ms() + GROUP_TIMEOUTS * env.timeout_ms;
    /* Backfills never get this, since they can wait for complete data. */
    if (run->state.group->partial_strategy == TIDE__PARTIAL_WARN)
        env.lacks_shards = &lacks_shards;
    if (!run->state.series_restored)
        err = restore_series(run, &env, diag);
    if (err == TIDE_OK)
        err = tide__rule_group_evaluate(&run->state, &env, eval_time_ns, diag);
    if (err == TIDE_OK) {
        run->state.evaluator = ruler->id;
        note_partial_response(run, tide__rule_lacks_shards(&env));
    }
    tide__quarantine_end(ruler, run);
    if (err == TIDE_OK) {
        err = tide__run_publish(ruler, run, diag);
    } else if (err != TIDE_ERR_CANCELED && tide_clock_mono_ns() - run->tried_ns >= FAILING_NS_MAX) {
        choose_outgoing(ruler, &run->state, eval_time_ns);
        end_outgoing(ruler, &run->state, true);
    }
    if (err != TIDE_ERR_CANCELED && run->loaded)
        keep_alerts_firing(ruler, &run->state, false);
    return err;
}

static void note_failure(struct tide__run *run, enum tide_err err, const struct tide_diag *diag)
{
    /* A conflict: another ruler has evaluated the group, while both thought that it was theirs. */
    if (run->failures++ == 0 && err != TIDE_ERR_CANCELED && err != TIDE_ERR_CONFLICT)
        tide_log(TIDE_LOG_WARN, "ruler", "failed to evaluate a rule group; retrying",
                 "file=%.*s group=%.*s error=%s", TIDE_SLICE_ARGS(run->state.group->file),
                 TIDE_SLICE_ARGS(run->state.group->name),
                 diag->text[0] != '\0' ? diag->text : tide_err_text(err));
}

void tide__run_skip_missed(struct tide__run *run, int64_t now_ns)
{
    const struct tide__group *group = run->state.group;
    const int64_t interval_ns = group->interval_ms * NS_MS;
    const int64_t last_ns = tide__rule_group_eval_time(group, now_ns) - interval_ns;
    const int64_t took_ns =
        run->failures == 0 ? (int64_t)run->state.took_ns : tide_clock_mono_ns() - run->tried_ns;

    run->slow = took_ns <= interval_ns ? 0 : run->slow + 1;
    if (run->slow < SLOW_MAX || last_ns <= run->state.eval_time_ns)
        return;
    tide_metric_add(&missed_evaluations, (last_ns - run->state.eval_time_ns) / interval_ns);
    run->state.eval_time_ns = last_ns;
    tide__repeat_plan_fence(&run->state.repeat, tide__data_ms(group, last_ns) + 1);
}

/* Returns how long a run must wait for senders after a start, in milliseconds. A new group need
 * not. */
static int64_t wait_for_senders(const struct tide_ruler *ruler, const struct tide__run *run)
{
    const int64_t left_ms = ruler->started_ms + TIDE__STARTUP_DELAY_MS - tide_clock_mono_ms();

    return !run->state.series_restored && left_ms > 0 ? left_ms : 0;
}

/* Returns whether scrapers or clients have yet to write samples that an evaluation reads. If so,
 * sets when to look again. late_ns is how long ago it was due. */
static bool waits_for_samples(struct tide_ruler *ruler, struct tide__run *run, int64_t eval_time_ns,
                              int64_t late_ns)
{
    const enum tide__samples samples =
        tide__samples_check(ruler, run->state.group, eval_time_ns, late_ns / NS_MS);
    const int64_t now_ns = tide_clock_wall_ms() * NS_MS;
    const int64_t poll_ns =
        tide_min_i64(tide_max_i64(late_ns / 4, SAMPLES_POLL_NS_MIN), SAMPLES_POLL_NS_MAX);

    if (samples == TIDE__SAMPLES_WRITTEN || samples == TIDE__SAMPLES_LATE) {
        run->is_incomplete |= samples == TIDE__SAMPLES_LATE;
        run->excused_ns = tide_min_i64(run->excused_ns, late_ns);
        return false;
    }
    keep_alerts_firing(ruler, &run->state, true);
    tide_metric_add(&scraper_waits, poll_ns / NS_MS);
    run->due_ns = now_ns + poll_ns;
    if (samples == TIDE__SAMPLES_BEHIND) {
        /* Clients may always be late. If that were an outage, it would never end, and alerts about
         * missing data would never fire. But the time before this wait may have been one. */
        tide__outage_detect(ruler, run, late_ns - run->excused_ns, now_ns);
        run->excused_ns = late_ns + poll_ns;
    } else {
        run->excused_ns = tide_min_i64(late_ns + poll_ns, SLOW_SCRAPE_NS);
    }
    /* The groups whose results it reads are released at about the same time, and as far behind. */
    run->inputs_until_ns = run->due_ns + SAMPLES_POLL_NS_MAX +
                           (late_ns > SLOW_SCRAPE_NS ? TIDE__INPUT_WAIT_MS_MAX * NS_MS : 0);
    return true;
}

static bool take_stats(void *context, const union tide_source_response *response)
{
    tide_source_stats_add(context, &response->stats);
    return true;
}

/* Nobody waits for the response of the ruler's own backfill, so the log says what it lacks. */
static void warn_of_gaps(const struct tide__group *group, const struct tide__backfill *job)
{
    static struct tide_log_limits warnings;

    if (tide_log_is_due_for(&warnings, group->tenant, GAP_WARNING_MS))
        tide_log(TIDE_LOG_WARN, "ruler", "some results of a rule group could not be backfilled",
                 "file=%.*s group=%.*s refused=%llu failed=%llu", TIDE_SLICE_ARGS(group->file),
                 TIDE_SLICE_ARGS(group->name), (unsigned long long)job->refused,
                 (unsigned long long)job->failed);
}

/* Backfills a batch, for an objective not before the first sample of its tenant. Rules such
 * as `vector(1)` would have results there. */
static enum tide_err backfill(struct tide_ruler *ruler, struct tide__run *run)
{
    const struct tide__eval_context env = tide__run_eval_context(ruler, run);
    const struct tide_source_request request = {
        .kind = TIDE_REQUEST_STATS,
        .select = {.tenant = run->state.group->tenant, .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX}};
    struct tide_query_limits limits = {.deadline_mono_ms = tide__rule_deadline(&env)};
    struct tide_source_stats stats = TIDE_SOURCE_STATS_NONE;
    struct tide__backfill *job = &run->state.backfill;
    const uint64_t lacking = job->refused + job->failed;
    struct tide_diag diag = {{0}};
    enum tide_err err = env.source->request(env.source->context, &request, &limits,
                                            (struct tide_response_sink){&stats, take_stats}, &diag);

    if (err == TIDE_OK && run->state.group->is_slo && job->times.from_ms < stats.min_ms)
        job->times.from_ms = stats.min_ms;
    if (err == TIDE_OK && tide__backfill_is_pending(job))
        err = tide__backfill_batch(job, &run->state, &env, &diag);
    if (job->refused + job->failed > lacking)
        warn_of_gaps(run->state.group, job);
    if (err == TIDE_OK && !tide__backfill_is_pending(job)) /* Another group may wait for this. */
        err = tide__run_save(ruler, run, &diag);
    return err;
}

static enum tide_err find_takeover_gap(struct tide_ruler *ruler, struct tide__run *run)
{
    const struct tide__eval_context env = tide__run_eval_context(ruler, run);
    struct tide_diag diag = {{0}};
    const enum tide_err err = tide__takeover_gap_find(&run->state, &env, &diag);

    return err == TIDE_OK ? tide__run_save(ruler, run, &diag) : err;
}

/* Returns whether a backfill need not wait for that of another group. Groups with deferred results
 * may read each other, so their wait is limited. */
static bool has_backfill_input(struct tide_ruler *ruler, const struct tide__group_state *state,
                               int64_t now_ns)
{
    return (!state->group->is_slo && tide__data_ms(state->group, now_ns) >
                                         state->backfill.times.to_ms + BACKFILL_WAIT_MS_MAX) ||
           tide__input_progress(ruler, state->group).is_backfilled;
}

/* Backfills or repeats until the next evaluation time, once other evaluations have gone first. */
static void use_pause(struct tide_ruler *ruler, struct tide__run *run, int64_t now_ns)
{
    const bool was_known = run->next_ns > now_ns;
    int64_t wait_ns;

    /* An evaluation must come first, since the group may be in quarantine. */
    if (run->state.has_deferred || run->state.evaluated_ns / NS_MS < run->state.loaded_ms)
        return;
    run->next_ns = run->due_ns;
    if (run->state.takeover_ms != 0)
        wait_ns = !was_known || find_takeover_gap(ruler, run) == TIDE_OK ? 0 : BACKFILL_RETRY_NS;
    else if (!tide__backfill_is_pending(&run->state.backfill))
        wait_ns = tide__repeat_turn(ruler, run, !was_known) * NS_MS;
    else if (!was_known ||
             (has_backfill_input(ruler, &run->state, now_ns) && backfill(ruler, run) == TIDE_OK))
        wait_ns = 0;
    else
        wait_ns = BACKFILL_RETRY_NS;
    run->due_ns = tide_min_i64(run->due_ns, now_ns + wait_ns);
}

/* Returns whether the group may be evaluated. If not, sets when to retry. */
static bool is_admitted(struct tide_ruler *ruler, struct tide__run *run, int64_t now_ns)
{
    const enum tide__admission admission = tide__quarantine_begin(ruler, run);
    struct tide_diag diag = {{0}};

    if (admission == TIDE__DELAYED)
        run->due_ns = now_ns + RETRY_NS;
    if (admission == TIDE__QUARANTINED) {
        run->loaded =
            tide__run_save(ruler, run, &diag) == TIDE_OK; /* Clients see the reason then. */
        run->due_ns = now_ns + run->state.group->interval_ms * NS_MS;
    }
    return admission == TIDE__ADMITTED;
}

/* Returns whether this ruler has a run even after another look at its clock. */
static bool is_still_owned(struct tide_ruler *ruler, const struct tide__run *run)
{
    bool is_owned;

    tide__ruler_check_clock(ruler);
    pthread_mutex_lock(&ruler->lock);
    is_owned = run->owned;
    pthread_mutex_unlock(&ruler->lock);
    return is_owned;
}

/* Does what is due for a run, and sets when it is due again. */
static void work(struct tide_ruler *ruler, struct tide__run *run)
{
    const int64_t interval_ns = run->state.group->interval_ms * NS_MS;
    struct tide_diag diag = {{0}};
    int64_t eval_time_ns = 0, late_ns = 0;
    enum tide_err err = run->loaded ? TIDE_OK : load(ruler, run, &diag);
    const int64_t wait_ms = tide__ingestion_wait_ms(ruler, run->state.group, &run->is_incomplete);
    const int64_t now_ns = tide_clock_wall_ms() * NS_MS; /* Both calls may take long. */

    if (!is_still_owned(ruler, run)) /* The clock may have jumped during those calls. */
        return;
    if (err == TIDE_OK) {
        adjust_to_clock(run, now_ns);
        eval_time_ns = next_eval_time(&run->state, now_ns);
        run->due_ns = eval_time_ns + wait_ms * NS_MS;
        late_ns = now_ns - run->due_ns;
        if (run->due_ns < now_ns + wait_for_senders(ruler, run) * NS_MS)
            run->due_ns = now_ns + wait_for_senders(ruler, run) * NS_MS;
        if (run->due_ns > now_ns) {
            use_pause(ruler, run, now_ns);
            return;
        }
        run->next_ns = 0;
        run->state.wait_ms = wait_ms;
        if (waits_for_samples(ruler, run, eval_time_ns, late_ns))
            return;
        late_ns -= run->excused_ns;
        tide__outage_detect(ruler, run, late_ns, now_ns);
        if (run->failures == 0)
            run->tried_ns = tide_clock_mono_ns();
        run->waits_for_inputs = tide__waits_for_inputs(ruler, run, eval_time_ns, now_ns);
        if (run->waits_for_inputs) {
            keep_alerts_firing(ruler, &run->state, true);
            run->due_ns = now_ns + INPUT_POLL_NS;
            return;
        }
    }
    if (err == TIDE_OK && !is_admitted(ruler, run, now_ns))
        return;
    if (err == TIDE_OK)
        err = evaluate(ruler, run, eval_time_ns, &diag);
    if (err != TIDE_OK) {
        note_failure(run, err, &diag);
        run->due_ns = now_ns + RETRY_NS;
        return;
    }
    tide_metric_add(&group_evaluations, 1);
    tide_metric_add(&partial_evaluations, run->is_incomplete);
    tide_metric_add(&late_evaluations, late_ns > interval_ns);
    tide__run_skip_missed(run, tide_clock_wall_ms() * NS_MS - (run->due_ns - eval_time_ns));
    run->failures = 0;
    run->due_ns = now_ns;
}

/* ---- Threads ---- */

/* Stops sending the alerts of a group that another ruler evaluates. */
static void leave(const struct tide_ruler *ruler, struct tide__run *run)
{
    tide__notifier_forget(ruler->notifier, group_id(run->state.group));
    run->hands_over = false;
}

static void work_noting_crashes(struct tide_ruler *ruler, struct tide__run *run)
{
    char note[TIDE__CRASH_NOTE_BYTES + 1];
    struct tide_crash_scope scope;

    tide__crash_note(run->state.group, note);
    tide_crash_scope_begin(&scope, tide_slice_str(note));
    work(ruler, run);
    tide_crash_scope_end(&scope);
}

/* Counts a regular thread that begins a turn. If it is the last one, the spare ones must watch. */
static void begin_regular_locked(struct tide_ruler *ruler, int64_t start_ns)
{
    TIDE_ASSERT(ruler->busy_regular < ruler->options.threads);
    ruler->begun_ns = start_ns;
    if (++ruler->busy_regular < ruler->options.threads || ruler->spares_are_awake)
        return;
    ruler->spares_are_awake = true;
    tide_worker_wake(ruler->spares);
}

/* Works on the run that is next. Returns as a tide_worker_fn does. */
static int64_t take_turn(struct tide_ruler *ruler, bool is_spare)
{
    const int64_t now_ns = tide_clock_wall_ms() * NS_MS;
    const int64_t start_ns = tide_clock_mono_ns();
    struct tide__run *next;
    int64_t due_ns;
    bool owned;

    /* After a jump of the clock all groups are due, so no heartbeat may be awaited. */
    tide__ruler_check_clock(ruler);
    pthread_mutex_lock(&ruler->lock);
    next = tide__scheduler_next(ruler, now_ns, &due_ns);
    if (next == NULL || atomic_load(&ruler->stop)) {
        const bool waits = due_ns != INT64_MAX && !atomic_load(&ruler->stop);

        pthread_mutex_unlock(&ruler->lock);
        return waits ? (due_ns - now_ns + NS_MS - 1) / NS_MS : TIDE_WORKER_IDLE;
    }
    TIDE_ASSERT(!next->busy && !next->held);
    TIDE_ASSERT(next->owned || next->hands_over);
    next->busy = true;
    atomic_fetch_add_explicit(&next->progress.steps, 1, memory_order_relaxed);
    (void)pthread_getcpuclockid(pthread_self(), &next->progress.cpu_clock);
    owned = next->owned;
    /* The others have to know when the rest is due. Any evaluation may turn out to be long, which
     * must not delay other tenants. */
    if (ruler->is_mixed || tide__run_may_take_long(next))
        tide_worker_wake(ruler->worker);
    tide__run_begin(ruler, next);
    if (is_spare)
        tide_worker_wake(ruler->spares); /* It may have been the only one that was awake. */
    else
        begin_regular_locked(ruler, start_ns);
    pthread_mutex_unlock(&ruler->lock);

    if (owned)
        work_noting_crashes(ruler, next);
    else
        leave(ruler, next);

    pthread_mutex_lock(&ruler->lock);
    TIDE_ASSERT(next->busy);
    tide__run_done(ruler, next);
    tide__run_end_probe(ruler, next);
    tide__run_end(ruler, next, (uint64_t)(tide_clock_mono_ns() - start_ns));
    if (is_spare)
        tide_worker_wake(ruler->worker); /* Groups may have had to wait for this one. */
    else
        ruler->busy_regular--;
    if (owned && !next->owned)
        tide__run_disown(next);
    pthread_cond_broadcast(&ruler->idle);
    pthread_mutex_unlock(&ruler->lock);
    return 0;
}

static int64_t at_most(int64_t wait_ms, int64_t max_ns)
{
    return wait_ms < max_ns / NS_MS ? wait_ms : max_ns / NS_MS;
}

static int64_t turn(void *ruler)
{
    const bool is_published = tide__quarantine_publish(ruler);
    const int64_t wait_ms = take_turn(ruler, false);

    return is_published ? wait_ms : at_most(wait_ms, RETRY_NS);
}

static int64_t spare_turn(void *context)
{
    struct tide_ruler *ruler = context;
    int64_t left_ns;
    bool is_full;

    pthread_mutex_lock(&ruler->lock);
    is_full = ruler->busy_regular == ruler->options.threads;
    left_ns = ruler->begun_ns + TIDE__LONG_NS - tide_clock_mono_ns();
    /* Staying awake for a second spares a busy ruler a wake at each turn. */
    ruler->spares_are_awake = is_full || left_ns > 0;
    pthread_mutex_unlock(&ruler->lock);
    if (left_ns > 0)
        return (is_full ? left_ns : TIDE__LONG_NS) / NS_MS + 1;
    return is_full ? at_most(take_turn(ruler, true), TIDE__LONG_NS) : TIDE_WORKER_IDLE;
}

/* ---- Life ---- */

enum tide_err tide_ruler_new(const struct tide_ruler_options *options,
                             struct tide_ruler_settings *settings, struct tide_ruler **out,
                             struct tide_diag *diag)
{
    struct tide_ruler *ruler = tide_mem_new(sizeof(*ruler));
    enum tide_err err;

    if (ruler == NULL)
        return TIDE_ERR_NO_MEMORY;
    ruler->options = *options;
    if (options->rules_kv == NULL)
        ruler->options.rules_kv = options->kv;
    if (options->tenant_memory_bytes_max < TENANT_MEMORY_BYTES_MIN)
        ruler->options.tenant_memory_bytes_max = TENANT_MEMORY_BYTES_MIN;
    ruler->set.options.builtin_interval_ms = options->builtin_interval_ms;
    ruler->api_budget.memory_bytes_max = options->query_memory_bytes_max;
    ruler->started_ms = tide_clock_mono_ms();
    ruler->budget.memory_bytes_max = options->query_memory_bytes_max;
    tide_memory_consumer_begin(&ruler->consumer, TIDE_MEMORY_RULE, NULL);
    pthread_mutex_init(&ruler->apply_lock, NULL);
    pthread_mutex_init(&ruler->lock, NULL);
    pthread_mutex_init(&ruler->orphans.lock, NULL);
    pthread_cond_init(&ruler->idle, NULL);
    ruler->source = tide_tenant_federation_source(options->source);
    ruler->environment = (struct tide__eval_context){
        .engine = options->engine,
        .source = &ruler->source,
        .auth = options->auth,
        .logs = options->logs,
        .store = {.sink = options->sink, .identity_seed = options->identity_seed},
        .timeout_ms = options->query_timeout_ms,
        .memory_bytes_max = options->query_memory_bytes_max,
        .budget = &ruler->budget,
        .consumer = &ruler->consumer};
    tide__quarantine_open(ruler);
    err = tide_random_bytes(&ruler->id, sizeof(ruler->id), diag);
    if (err == TIDE_OK)
        err = tide__notifier_new(&ruler->notifier);
    if (err == TIDE_OK)
        err = tide__discovery_new(ruler->notifier, &ruler->discovery);
    if (err == TIDE_OK && options->cluster != NULL && options->evaluates)
        err = tide__silence_relay_new(ruler, &ruler->relay);
    if (err == TIDE_OK && options->is_shared)
        err = tide__sharding_new(ruler, &ruler->sharding);
    if (err == TIDE_OK)
        err = tide_ruler_reload(ruler, settings, diag);
    if (err == TIDE_OK && options->evaluates)
        err = tide_worker_new(spare_turn, ruler, TIDE__SPARE_THREADS, &ruler->spares);
    if (err == TIDE_OK)
        err = tide_worker_new(turn, ruler, options->threads, &ruler->worker);
    if (err == TIDE_OK && options->crash_path != NULL)
        err = tide_worker_new(tide__quarantine_watch, ruler, 1, &ruler->watchdog);
    if (err == TIDE_OK)
        err = tide__managed_new(ruler, &ruler->managed);
    if (err == TIDE_OK && ruler->sharding != NULL) /* Its thread uses ruler->managed. */
        err = tide__sharding_start(ruler->sharding);
    if (err != TIDE_OK) {
        ruler->settings = NULL; /* They stay the caller's. */
        tide_ruler_free(ruler);
        return err;
    }
    if (options->evaluates)
        tide_metrics_register("tide_ruler_");
    *out = ruler;
    return TIDE_OK;
}

void tide_ruler_stop(struct tide_ruler *ruler)
{
    if (ruler == NULL)
        return;
    atomic_store(&ruler->stop, true);
    atomic_store(&ruler->backfills.canceled, true);
    pthread_mutex_lock(&ruler->lock);
    for (size_t i = 0; i < ruler->set.group_count; i++)
        atomic_store(&ruler->runs[i]->limits.canceled, true);
    pthread_mutex_unlock(&ruler->lock);
    tide__managed_stop(ruler->managed);
    tide_worker_stop(ruler->worker);
    tide_worker_stop(ruler->spares);
    tide_worker_wake(ruler->watchdog); /* No group has stalled any more. */
    tide_worker_stop(ruler->watchdog);
    tide__sharding_stop(ruler->sharding);
}

void tide_ruler_free(struct tide_ruler *ruler)
{
    if (ruler == NULL)
        return;
    tide_ruler_stop(ruler);
    tide_worker_free(ruler->worker);
    tide_worker_free(ruler->spares);
    tide_worker_free(ruler->watchdog);
    tide__silence_relay_free(ruler->relay);
    tide__sharding_free(ruler->sharding);
    tide__managed_free(ruler->managed);
    tide__discovery_free(ruler->discovery);
    tide__notifier_free(ruler->notifier);
    tide__runs_free(ruler->runs, ruler->set.group_count);
    tide__rule_set_deinit(&ruler->set);
    tide_map_clear(&ruler->delays, tide__tenant_delays_free);
    tide_buf_deinit(&ruler->restores.tenants);
    tide__orphans_clear(&ruler->orphans);
    pthread_mutex_destroy(&ruler->orphans.lock);
    tide_ruler_settings_free(ruler->settings);
    tide_memory_consumer_end(&ruler->consumer);
    pthread_cond_destroy(&ruler->idle);
    pthread_mutex_destroy(&ruler->lock);
    pthread_mutex_destroy(&ruler->apply_lock);
    tide_mem_free(ruler);
}

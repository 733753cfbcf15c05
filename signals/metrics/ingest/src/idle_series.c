/* Idle series: those whose samples have all been flushed to blocks, but which stay in their head.
 *
 * What a write does must not depend on when the last flush was. So a series stays if later writes
 * depend on it: it counts towards a limit, or has the last samples of HA
 * replicas. It expires some hours after its last sample, by the time of the Raft log. A
 * flush on request also keeps the series that would be in the head without it, because a limit may
 * be set later.
 *
 * Labels take most of the memory of series with few samples. So the flushes of a shard that lacks
 * memory evict the series that have ended. Up to format level 9 such a flush keeps all series that
 * were written since the one before, and evicts the others, so that two in a row evict all. */
#include "idle_table_private.h"

#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"

static bool has_samples(const struct tenant *tenant, uint32_t ref)
{
    int64_t newest_ms;

    return tide_head_newest_ms(tenant->head, ref, &newest_ms);
}

/* ---- Removing series ---- */

static bool is_idle(void *tenant, uint32_t ref)
{
    return tide__is_idle(tenant, ref);
}

void tide__tenant_forget(struct tenant *tenant, uint32_t ref)
{
    tide__owner_release(tenant, ref);
    for (size_t i = 0; i < TENANT_TABLES; i++)
        tide__series_table_remove(&tenant->tables[i], ref);
}

void tide__tenant_prune(struct tenant *tenant)
{
    tide__owners_prune(tenant);
    for (size_t i = 0; i < TENANT_TABLES; i++)
        tide__series_table_prune(&tenant->tables[i], tenant->head);
}

enum tide_err tide__truncate_keeping_idle(struct tenant *tenant, int64_t before_ms)
{
    const enum tide_err err = tide_head_truncate_keeping(tenant->head, before_ms, is_idle, tenant);

    tide__tenant_prune(tenant);
    return err;
}

enum tide_err tide__tenant_truncate(struct tenant *tenant, int64_t before_ms)
{
    struct series_table *table = &tenant->tables[TABLE_IDLE];
    const struct idle *idle;

    for (uint32_t ref = 0; (idle = tide__series_table_next(table, &ref)) != NULL; ref++)
        if (idle->newest_ms < before_ms)
            tide__series_table_remove(table, ref);
    (void)tide__evicted_expire(tenant, INT64_MIN, before_ms);
    return tide__truncate_keeping_idle(tenant, before_ms);
}

enum tide_err tide__tenant_remove(struct tenant *tenant, const uint32_t *refs, size_t count)
{
    for (size_t i = 0; i < count; i++)
        tide__tenant_forget(tenant, refs[i]);
    return tide_head_remove(tenant->head, refs, count);
}

bool tide__idle_ends_within(const struct tenant *tenant, uint32_t ref, int64_t min_ms,
                            int64_t max_ms)
{
    const struct idle *idle = idle_of(tenant, ref);

    return idle != NULL && idle->newest_ms >= min_ms && idle->newest_ms <= max_ms &&
           !has_samples(tenant, ref);
}

/* ---- Flushes ---- */

struct idle_rules tide__idle_rules(const struct tide_flush_commit *commit)
{
    return (struct idle_rules){
        .cut_ms = commit->cut_ms,
        .now_ms = commit->now_ms,
        .active_since_ms = commit->active_since_ms == 0 ? INT64_MAX : commit->active_since_ms,
        .live_since_ms = commit->live_since_ms == 0 ? INT64_MIN : commit->live_since_ms,
        .evicts = commit->evicts,
        .is_compared = commit->is_compared,
        .is_limited = tide_limits_count_series(commit->limits)};
}

static bool writes_depend_on(const struct tenant *tenant, const struct idle_rules *rules,
                             uint32_t ref)
{
    return (rules->is_limited && !tide__is_exempt(tenant, ref)) ||
           tide__series_state_exists(tenant, ref);
}

bool tide__idle_count(const struct tenant *tenant, struct idle_rules *rules, uint32_t *ref,
                      int64_t *budget)
{
    for (; *budget > 0; --*budget, ++*ref) {
        const struct idle *idle = tide__series_table_next(&tenant->tables[TABLE_IDLE], ref);

        /* It matters only whether there are that many. */
        if (idle == NULL || rules->spared == tide_knobs.idle_evicted_series_min)
            return true;
        rules->spared += idle->spared > 0 && !has_samples(tenant, *ref);
    }
    return false;
}

/* Keeps a series whose last samples are about to leave the head. */
static enum tide_err keep(struct tenant *tenant, const struct idle_rules *rules, uint32_t ref,
                          int64_t newest_ms)
{
    const struct idle *before = idle_of(tenant, ref);
    void *item;
    enum tide_err err;

    if (before != NULL && before->newest_ms > newest_ms)
        newest_ms = before->newest_ms;
    err = tide__series_table_add(&tenant->tables[TABLE_IDLE], ref, &item);
    if (err != TIDE_OK)
        return err;
    *(struct idle *)item = (struct idle){.used = 1,
                                         .spared = rules->evicts,
                                         .newest_ms = newest_ms,
                                         .expires_ms = tide__idle_expiry(newest_ms, rules->now_ms)};
    return tide__deltas_save_sum(tenant, ref);
}

/* Returns whether an evicting flush removes a series that is idle already, or else counts the
 * flush. */
static bool is_evicted(const struct tenant *tenant, const struct idle_rules *rules, uint32_t ref,
                       struct idle *idle)
{
    const bool evicts_many = rules->spared >= tide_knobs.idle_evicted_series_min;

    if (idle->spared == SPARED_MAX ||
        (idle->spared > 0 && (evicts_many || !writes_depend_on(tenant, rules, ref))))
        return true;
    idle->spared++;
    return false;
}

enum tide_err tide__idle_decide(struct tenant *tenant, const struct idle_rules *rules, uint32_t ref,
                                bool is_in_use)
{
    struct idle *idle = idle_of(tenant, ref);
    int64_t newest_ms;
    const bool is_written = tide_head_newest_ms(tenant->head, ref, &newest_ms);
    enum tide_err err = TIDE_OK;

    if (is_written && newest_ms < rules->cut_ms &&
        (is_in_use || rules->evicts || newest_ms >= rules->active_since_ms ||
         writes_depend_on(tenant, rules, ref)))
        return keep(tenant, rules, ref, newest_ms);
    if (idle == NULL)
        return TIDE_OK;
    if (!is_written) {
        if (is_in_use || !rules->evicts || !is_evicted(tenant, rules, ref, idle))
            return TIDE_OK;
        if (tide__series_state_exists(tenant, ref))
            err = tide__evicted_add(tenant, ref, idle->newest_ms, idle->expires_ms);
    }
    tide__series_table_remove(&tenant->tables[TABLE_IDLE], ref);
    return err;
}

bool tide__has_ended(const struct tenant *tenant, const struct idle_rules *rules, uint32_t ref)
{
    int64_t live_ms;

    if (rules->live_since_ms == INT64_MIN)
        return false;
    if (!tide_head_live_ms(tenant->head, ref, &live_ms))
        live_ms = tide__series_newest_ms(tenant, ref);
    return live_ms < rules->live_since_ms;
}

enum tide_err tide__evict(struct tenant *tenant, uint32_t *refs, size_t count)
{
    size_t evicted = 0;

    for (size_t i = 0; i < count; i++)
        if (tide__is_idle(tenant, refs[i]) && !has_samples(tenant, refs[i]))
            refs[evicted++] = refs[i];
    return evicted > 0 ? tide__tenant_remove(tenant, refs, evicted) : TIDE_OK;
}

/* ---- Expiry ---- */

enum tide_err tide__idle_expire(struct tenant *tenant, int64_t *budget)
{
    struct series_table *table = &tenant->tables[TABLE_IDLE];
    struct vacuum *vacuum = tenant->vacuum;
    uint32_t expired[TIDE_KNOB_MAX(idle_expiry_slice_series)];
    size_t count = 0;
    enum tide_err err = TIDE_OK;

    for (; *budget > 0 && count < tide_knobs.idle_expiry_slice_series;
         --*budget, vacuum->next_ref++) {
        const struct idle *idle = tide__series_table_next(table, &vacuum->next_ref);

        if (idle == NULL)
            break;
        if (idle->expires_ms > vacuum->rules.now_ms)
            continue;
        *budget -= TIDE__VACUUM_CHANGE_COST;
        tide__series_table_remove(table, vacuum->next_ref);
        if (!has_samples(tenant, vacuum->next_ref))
            expired[count++] = vacuum->next_ref;
    }
    if (count > 0) {
        TIDE_CODE_PROBE("head: idle series expire");
        vacuum->has_removed = true;
        err = tide__tenant_remove(tenant, expired, count);
    }
    if (err == TIDE_OK && tide__series_table_next(table, &vacuum->next_ref) == NULL)
        return TIDE_END;
    return err;
}

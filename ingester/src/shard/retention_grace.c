/* The grace period of a retention. If new settings would delete data that a shard has, the shard
 * says how much, and what the previous settings keep stays for another hour. So a wrong setting can
 * be taken back. The hour is counted in the log (log_time_private.h), and the previous settings are
 * in checkpoints: all replicas decide alike, and neither a restart nor the wall clock shortens it.
 * Without size_factor a split divides size limits, and gets the same hour. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

/* ---- What would be deleted ---- */

/* An alert names the tenants that fit into about this much. */
#define TENANTS_BYTES_MAX 256u
#define TENANT_METRIC "tide_ingester_retention_grace_tenant"

struct risk {
    const struct tide_shard *shard;
    struct tide_buf *tenants; /* Gets those that are logged. NULL: nothing is. */
    uint64_t samples;
};

/* Adds a tenant to a list like grace.tenants. Returns false if it is there, or has no room. */
static bool add_tenant(struct tide_buf *tenants, struct tide_slice tenant)
{
    struct tide_reader list = tide_reader(tide_buf_view(tenants));

    if (tenants->failed || tenants->len >= TENANTS_BYTES_MAX)
        return false;
    while (list.rest.len > 0)
        if (tide_slice_eq(tide_get_bytes(&list), tenant))
            return false;
    tide_buf_bytes(tenants, tenant);
    return true;
}

/* Implements expiry.gone; also gets the samples in memory, without blocks. */
static void risk_add(void *context, struct tide_slice tenant, const struct expired_blocks *gone,
                     bool by_size)
{
    struct risk *risk = context;
    uint64_t samples = gone->samples;

    (void)by_size;
    /* The shard's part of a shared block is an estimate, which may have been rounded down to 0. */
    if (risk->shard->state->settings.has_extended_grace && samples < gone->blocks)
        samples = gone->blocks;
    risk->samples += samples;
    if (risk->tenants == NULL)
        return;
    (void)add_tenant(risk->tenants, tenant);
    tide_log(TIDE_LOG_WARN, "ingester",
             "the new retention will delete data after a grace period, unless it is reverted",
             "tenant=%.*s shard=%u where=%s samples_max=%llu blocks=%llu bytes_max=%llu "
             "in_minutes=%lld signal=%s",
             TIDE_SLICE_ARGS(tenant), risk->shard->id, gone->blocks > 0 ? "blocks" : "memory",
             (unsigned long long)samples, (unsigned long long)gone->blocks,
             (unsigned long long)gone->bytes,
             (long long)((risk->shard->state->time.pause_ms + 59999) / 60000),
             tide_signal_name(gone->signal));
}

static void head_find_at_risk(const struct head *head, const struct shard_settings *settings,
                              const struct expiry *expiry)
{
    const enum tide_signal_id signal = head->signal->id;
    const int64_t selected_ms = tide__time_before(
        expiry->now_ms,
        tide__shard_settings_new_selector_time(expiry->previous, settings, signal, head->tenant));
    const int64_t cut_ms =
        tide__retention_new_cut(expiry->previous, settings, signal, head->tenant, expiry->now_ms);
    struct expired_blocks gone = {.signal = signal};

    (void)head->signal->heads->count_before(head->data, selected_ms > cut_ms ? selected_ms : cut_ms,
                                            true, &gone.samples);
    if (gone.samples > 0)
        expiry->gone(expiry->context, head->tenant, &gone, false);
}

/* Returns at most how many samples the settings would delete within an hour that the previous ones
 * keep. */
static uint64_t find_at_risk(const struct tide_shard *shard, const struct shard_settings *previous,
                             const struct shard_settings *settings, struct tide_buf *tenants)
{
    const struct shard_state *state = shard->state;
    struct risk risk = {.shard = shard, .tenants = tenants};
    /* After a downtime, the time of the log catches up within this hour. */
    const int64_t jump_ms = state->settings.has_extended_grace ? state->time.ahead_ms : 0;
    struct expiry expiry = {.now_ms = state->time.now_ms + jump_ms + TIDE__TIME_HELD_MS,
                            .newest_ms = state->time.newest_ms,
                            .range = &state->range,
                            .previous = previous,
                            .gone = risk_add,
                            .context = &risk};

    if (state->time.now_ms == INT64_MIN) /* Without a time, any sample may be too old. */
        expiry.now_ms = INT64_MAX;
    TIDE__EACH_HEAD (head, state)
        head_find_at_risk(head, settings, &expiry);
    tide__catalog_find_at_risk(&state->blocks, settings, &expiry);
    return risk.samples;
}

/* Returns whether the settings lower the size limit of a tenant that has data. Even if all its
 * blocks fit now, the next flush may add more than the limit has room for. */
static bool lowers_a_size(const struct shard_state *state, const struct shard_settings *previous,
                          const struct shard_settings *settings)
{
    TIDE__EACH_HEAD (head, state)
        if (tide__shard_settings_keep_fewer_bytes(previous, settings, head->signal->id,
                                                  head->tenant))
            return true;
    for (size_t i = 0; i < state->blocks.count; i++) /* Restored tenants have no head. */
        if (tide__shard_settings_keep_fewer_bytes(previous, settings,
                                                  tide__catalog_at(&state->blocks, i)->signal,
                                                  tide__catalog_at(&state->blocks, i)->tenant))
            return true;
    return false;
}

/* Updates the metrics, and logs what will be deleted unless this process has done so. */
static void report(struct tide_shard *shard)
{
    struct shard_state *state = shard->state;
    struct grace *grace = &state->grace;

    if (!grace->active || !grace->reported) {
        struct tide_buf tenants = {0};
        const uint64_t samples =
            grace->active ? find_at_risk(shard, &grace->previous, &state->settings, &tenants) : 0;

        atomic_store_explicit(&grace->samples, samples, memory_order_relaxed);
        grace->reported = samples > 0;
        if (tenants.failed)
            tide_buf_deinit(&tenants);
        pthread_rwlock_wrlock(&state->lock);
        tide_buf_deinit(&grace->tenants);
        grace->tenants = tenants;
        pthread_rwlock_unlock(&state->lock);
    }
    atomic_store_explicit(&grace->left_ms, state->time.pause_ms, memory_order_relaxed);
}

/* ---- Changes ---- */

/* Ends the grace period. The caller holds lock for writing. */
static void end_locked(struct shard_state *state)
{
    TIDE_ASSERT(state->grace.active);
    if (state->settings.selectors.count > 0) /* They may hide more now. */
        atomic_store_explicit(&state->epoch, tide_epoch_current(), memory_order_relaxed);
    tide__shard_settings_deinit(&state->grace.previous);
    state->grace.active = false;
    state->time.pause_ms = 0;
    state->truncated_ms = INT64_MIN;
}

/* Makes the previous settings keep what `settings` keep, too. Without a grace period one begins,
 * and the caller sets its time. */
static enum tide_err previous_extend(struct shard_state *state,
                                     const struct shard_settings *settings)
{
    struct shard_settings old = state->grace.previous, both;
    const enum tide_err err =
        tide__shard_settings_union(state->grace.active ? &old : settings, settings, &both);

    if (err != TIDE_OK)
        return err;
    pthread_rwlock_wrlock(&state->lock);
    state->grace.previous = both;
    state->grace.active = true;
    pthread_rwlock_unlock(&state->lock);
    tide__shard_settings_deinit(&old);
    return TIDE_OK;
}

static enum tide_err settings_replace(struct tide_shard *shard,
                                      const struct shard_settings *settings)
{
    struct shard_state *state = shard->state;
    struct grace *grace = &state->grace;
    struct shard_settings before = state->settings;
    const struct shard_settings *previous = grace->active ? &grace->previous : &before;
    /* The first settings of a shard are no change, although pushes may come shortly before them. */
    const bool deletes = before.tenants_max != TIDE__TENANTS_MAX_NONE &&
                         tide__shard_settings_keep_less(previous, settings) &&
                         (lowers_a_size(state, previous, settings) ||
                          find_at_risk(shard, previous, settings, NULL) > 0);
    const bool begins = deletes && !grace->active, ends = !deletes && grace->active;
    /* Each reload proposes the settings, also if they are the same. */
    const bool changes = !tide__shard_settings_equal(&before, settings);
    enum tide_err err;

    /* Each further shortening gets its whole hour. Other changes, such as of limits, do not prolong
     * it. */
    if (deletes && tide__shard_settings_keep_less(&before, settings))
        tide__time_pause(&state->time);
    TIDE_ASSERT(!begins ||
                state->time.pause_ms > 0); /* Else data is deleted without a grace period. */
    grace->reported = false;
    pthread_rwlock_wrlock(&state->lock);
    state->settings = *settings;
    if (changes) /* Readers may now hide other items, also of tenants that have only blocks. */
        atomic_store_explicit(&state->epoch, tide_epoch_current(), memory_order_relaxed);
    if (begins) {
        grace->previous = before;
        grace->active = true;
    } else if (ends) {
        end_locked(state);
    }
    pthread_rwlock_unlock(&state->lock);
    if (ends)
        tide_log(TIDE_LOG_INFO, "ingester",
                 "canceled a pending retention change; no existing data will be deleted",
                 "shard=%u", shard->id);
    report(shard);
    state->truncated_ms = INT64_MIN; /* Under other settings, older samples may have come since. */
    err = tide__owners_settings_changed(state);
    if (err == TIDE_OK)
        err = tide__quotas_settings_changed(shard, &before);
    if (!begins)
        tide__shard_settings_deinit(&before);
    return err;
}

enum tide_err tide__grace_settings_set(struct tide_shard *shard, struct shard_settings *settings)
{
    struct shard_state *state = shard->state;
    /* The settings in force may have accepted and kept other data than those before the grace
     * period, and that data gets its hour, too. */
    const enum tide_err err =
        state->grace.active ? previous_extend(state, &state->settings) : TIDE_OK;

    /* A leader that has not heard of the format level yet must not divide the sizes again. */
    if (settings->size_factor == 0)
        settings->size_factor = state->settings.size_factor;
    if (err == TIDE_OK)
        return settings_replace(shard, settings);
    tide__shard_settings_deinit(settings);
    return err;
}

enum tide_err tide__grace_begin(struct tide_shard *shard, const struct shard_settings *previous)
{
    struct shard_state *state = shard->state;
    enum tide_err err;

    if (!tide__shard_settings_keep_less(previous, &state->settings) ||
        (!lowers_a_size(state, previous, &state->settings) &&
         find_at_risk(shard, previous, &state->settings, NULL) == 0))
        return TIDE_OK;
    err = previous_extend(state, previous);
    if (err != TIDE_OK)
        return err;
    tide__time_pause(&state->time);
    state->grace.reported = false;
    report(shard);
    return TIDE_OK;
}

void tide__grace_advance(struct tide_shard *shard)
{
    struct shard_state *state = shard->state;

    if (!state->grace.active)
        return;
    if (state->time.pause_ms == 0) {
        pthread_rwlock_wrlock(&state->lock);
        end_locked(state);
        pthread_rwlock_unlock(&state->lock);
        tide_log(TIDE_LOG_INFO, "ingester", "the grace period is over: the new retention applies",
                 "shard=%u", shard->id);
    }
    report(shard);
}

/* ---- Splits ---- */

enum tide_err tide__grace_suspend_size_limits(struct shard_state *state, struct tide_slice tenant)
{
    struct shard_settings unlimited = state->settings;
    struct tide_retention own =
        *tide_retention_of(unlimited.tenants, unlimited.tenant_count, &unlimited.retention, tenant);
    struct tide_tenant_retention *tenants;
    size_t count = 0, i = 0;
    bool has_limit = false;
    enum tide_err err;

    for (size_t signal = 0; signal < TIDE_SIGNALS; signal++) {
        has_limit = has_limit || own.of[signal].bytes_max > 0;
        own.of[signal].bytes_max = 0;
    }
    if (!has_limit || state->settings.size_factor > 0)
        return TIDE_OK;
    tenants = tide_mem_array(unlimited.tenant_count + 1, sizeof(*tenants));
    if (tenants == NULL)
        return TIDE_ERR_NO_MEMORY;
    while (i < unlimited.tenant_count && tide_slice_cmp(unlimited.tenants[i].tenant, tenant) < 0)
        tenants[count++] = unlimited.tenants[i++];
    tenants[count++] = (struct tide_tenant_retention){.tenant = tenant, .retention = own};
    for (; i < unlimited.tenant_count; i++)
        if (!tide_slice_eq(unlimited.tenants[i].tenant, tenant))
            tenants[count++] = unlimited.tenants[i];
    unlimited.tenants = tenants;
    unlimited.tenant_count = count;
    err = previous_extend(state, &unlimited);
    tide_mem_free(tenants);
    if (err != TIDE_OK)
        return err;
    tide__time_pause(&state->time);
    state->grace.reported = false;
    atomic_store_explicit(&state->grace.left_ms, state->time.pause_ms, memory_order_relaxed);
    return TIDE_OK;
}

/* Suspends the size limits of the tenants with data in `state` that have keys in `other`, too. */
static enum tide_err suspend_divided(struct shard_state *state, const struct shard_state *other)
{
    struct tide_slice last = {NULL, 0};
    enum tide_err err = TIDE_OK;

    TIDE__EACH_HEAD (head, state)
        if (err == TIDE_OK && tide_keys_count(tide__state_keys(other, head->tenant)) > 0)
            err = tide__grace_suspend_size_limits(state, head->tenant);
    for (size_t i = 0; err == TIDE_OK && i < state->blocks.count; i++) {
        const struct tide_slice tenant = tide__catalog_at(&state->blocks, i)->tenant;

        if (!tide_slice_eq(tenant, last) && tide_keys_count(tide__state_keys(other, tenant)) > 0)
            err = tide__grace_suspend_size_limits(state, tenant);
        last = tenant;
    }
    return err;
}

enum tide_err tide__limits_split(struct shard_state *parent, struct shard_state *child)
{
    enum tide_err err = tide__quotas_split(parent, child);

    tide__owners_split(parent, child);
    if (err == TIDE_OK)
        err = suspend_divided(parent, child);
    return err == TIDE_OK ? suspend_divided(child, parent) : err;
}

/* ---- Metrics ---- */

/* Prints the tenants of a shard that `printed` lacks. */
static void print_tenants(struct shard_state *state, struct tide_buf *printed, struct tide_buf *out)
{
    struct tide_reader list;

    pthread_rwlock_rdlock(&state->lock);
    list = tide_reader(tide_buf_view(&state->grace.tenants));
    while (list.rest.len > 0) {
        const struct tide_slice tenant = tide_get_bytes(&list);

        if (add_tenant(printed, tenant))
            tide_buf_printf(out, TENANT_METRIC "{tenant=\"%.*s\"} 1\n", TIDE_SLICE_ARGS(tenant));
    }
    pthread_rwlock_unlock(&state->lock);
}

void tide__grace_print(struct tide_ingester *ingester, struct tide_buf *out)
{
    struct tide_buf printed = {0};
    uint64_t samples = 0;
    int64_t longest_ms = 0;

    tide_metrics_family(out, TENANT_METRIC, "gauge",
                        "1 for some of the tenants whose data a changed retention will delete.");
    for (uint32_t i = 0; i < ingester->shard_count; i++) {
        struct tide_shard *shard = tide__shard_use(ingester, i);
        struct shard_state *state;
        int64_t left_ms;

        if (shard == NULL)
            continue;
        state = tide__shard_state(shard);
        left_ms = atomic_load_explicit(&state->grace.left_ms, memory_order_relaxed);
        longest_ms = left_ms > longest_ms ? left_ms : longest_ms;
        samples += atomic_load_explicit(&state->grace.samples, memory_order_relaxed);
        print_tenants(state, &printed, out);
        tide__state_unref(state);
        tide__shard_release(shard);
    }
    tide_buf_deinit(&printed);
    tide_metrics_family(out, "tide_ingester_retention_grace_seconds", "gauge",
                        "Time until a changed retention starts to delete existing data; 0 if no "
                        "change is pending.");
    tide_metrics_sample(out, "tide_ingester_retention_grace_seconds", "",
                        (double)longest_ms / 1000);
    tide_metrics_family(
        out, "tide_ingester_retention_grace_samples", "gauge",
        "Upper bound of the samples that a changed retention will delete after its grace period.");
    tide_metrics_sample(out, "tide_ingester_retention_grace_samples", "", (double)samples);
}

/* Compares and encodes the settings of a shard. */
#include "settings_private.h"

#include "tide/base/format.h"
#include "tide/base/hash.h"
#include "tide/base/search.h"

void tide__shard_settings_deinit(struct shard_settings *settings)
{
    tide_arena_free(settings->arena);
    *settings = (struct shard_settings){.arena = NULL};
}

const struct tide_retention *tide_retention_of(const struct tide_tenant_retention *tenants,
                                               size_t tenant_count,
                                               const struct tide_retention *others,
                                               struct tide_slice tenant)
{
    size_t at;

    TIDE_FIND(at, tenant_count, tide_slice_cmp(tenants[at].tenant, tenant));
    return at == SIZE_MAX ? others : &tenants[at].retention;
}

struct tide_signal_retention tide__shard_settings_retention(const struct shard_settings *settings,
                                                            enum tide_signal_id signal,
                                                            struct tide_slice tenant)
{
    return tide_retention_of(settings->tenants, settings->tenant_count, &settings->retention,
                             tenant)
        ->of[signal];
}

int64_t tide__shard_settings_downsampling_wait(const struct shard_settings *settings,
                                               enum tide_signal_id signal, struct tide_slice tenant)
{
    const struct tide_signal_retention retention =
        tide__shard_settings_retention(settings, signal, tenant);
    int64_t longest_ms = 0;

    for (size_t i = 0; settings->downsamples && i < TIDE_RESOLUTIONS; i++)
        longest_ms = retention.rows_ms[i] > longest_ms ? retention.rows_ms[i] : longest_ms;
    return longest_ms == TIDE_RETENTION_FOREVER ||
                   (retention.time_ms > 0 && longest_ms > retention.time_ms)
               ? longest_ms
               : 0;
}

int64_t tide__retention_head_cut(const struct shard_settings *settings, enum tide_signal_id signal,
                                 struct tide_slice tenant, int64_t now_ms)
{
    const int64_t wait_ms = tide__shard_settings_downsampling_wait(settings, signal, tenant);

    return wait_ms > 0
               ? tide__time_before(now_ms, wait_ms)
               : tide__time_before(
                     now_ms, tide__shard_settings_retention(settings, signal, tenant).time_ms);
}

int64_t tide__retention_new_cut(const struct shard_settings *previous,
                                const struct shard_settings *settings, enum tide_signal_id signal,
                                struct tide_slice tenant, int64_t now_ms)
{
    const int64_t cut_ms = tide__retention_head_cut(settings, signal, tenant, now_ms);

    return cut_ms > tide__retention_head_cut(previous, signal, tenant, now_ms) ? cut_ms : INT64_MIN;
}

/* Returns whether after is a lower limit than before. 0 means no limit. */
static bool is_less(uint64_t after, uint64_t before)
{
    return after != 0 && (before == 0 || after < before);
}

/* ---- Selectors ---- */

const struct tenant_selectors *tide__selectors_of(const struct selector_table *table,
                                                  struct tide_slice tenant)
{
    static const struct tenant_selectors none;
    size_t at = 0, high = table->count;

    if (table->count == 0)
        return &none;
    TIDE_SEARCH(at, high, mid, tide_slice_cmp(table->list[mid].tenant, tenant) < 0);
    return &table
                ->list[at < table->count && tide_slice_eq(table->list[at].tenant, tenant) ? at : 0];
}

int64_t tide__selector_time(const struct tenant_selectors *selectors, uint64_t hash)
{
    int64_t time_ms = 0;

    for (size_t i = 0; i < selectors->count; i++)
        if (selectors->list[i].hash == hash &&
            is_less((uint64_t)selectors->list[i].time_ms, (uint64_t)time_ms))
            time_ms = selectors->list[i].time_ms;
    return time_ms;
}

uint64_t tide__selectors_hash(const struct selector_table *table)
{
    uint64_t hash = 0;

    for (size_t i = 0; i < table->count; i++) {
        const struct tenant_selectors *own = &table->list[i];

        hash = tide_hash64(own->tenant, hash);
        for (size_t k = 0; k < own->count; k++)
            hash = (hash * 31 + own->list[k].hash) * 31 + (uint64_t)own->list[k].time_ms;
    }
    return hash;
}

int64_t tide__shard_settings_new_selector_time(const struct shard_settings *before,
                                               const struct shard_settings *after,
                                               enum tide_signal_id signal, struct tide_slice tenant)
{
    const struct tenant_selectors *old = tide__selectors_of(&before->selectors, tenant),
                                  *new = tide__selectors_of(&after->selectors, tenant);
    int64_t shortest_ms = 0;

    for (size_t i = 0; i < new->count; i++) {
        const uint64_t time_ms = (uint64_t) new->list[i].time_ms;

        if (new->list[i].signal == signal &&
            is_less(time_ms, (uint64_t)tide__selector_time(old, new->list[i].hash)) &&
            is_less(time_ms, (uint64_t)shortest_ms))
            shortest_ms = (int64_t)time_ms;
    }
    return shortest_ms;
}

/* ---- Comparing ---- */

bool tide__shard_settings_keep_fewer_bytes(const struct shard_settings *before,
                                           const struct shard_settings *after,
                                           enum tide_signal_id signal, struct tide_slice tenant)
{
    return is_less(tide__shard_settings_retention(after, signal, tenant).bytes_max,
                   tide__shard_settings_retention(before, signal, tenant).bytes_max);
}

static bool keeps_less(const struct shard_settings *old, const struct shard_settings *new,
                       enum tide_signal_id signal, struct tide_slice tenant)
{
    const struct tide_signal_retention before = tide__shard_settings_retention(old, signal, tenant),
                                       after = tide__shard_settings_retention(new, signal, tenant);
    bool less =
        is_less((uint64_t)after.time_ms, (uint64_t)before.time_ms) ||
        tide__shard_settings_keep_fewer_bytes(old, new, signal, tenant) ||
        (tide__shard_settings_downsampling_wait(old, signal, tenant) > 0 && !new->downsamples) ||
        tide__shard_settings_new_selector_time(old, new, signal, tenant) > 0;

    for (size_t i = 0; i < TIDE_RESOLUTIONS; i++) {
        const int64_t rows_before = before.rows_ms[i] == 0 ? before.time_ms : before.rows_ms[i];
        const int64_t rows_after = after.rows_ms[i] == 0 ? after.time_ms : after.rows_ms[i];

        less = less || is_less((uint64_t)rows_after, (uint64_t)rows_before);
    }
    return less;
}

bool tide__shard_settings_keep_less(const struct shard_settings *before,
                                    const struct shard_settings *after)
{
    const struct shard_settings *const both[] = {before, after};
    bool less = false;

    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        less = less || keeps_less(before, after, signal, (struct tide_slice){NULL, 0});
        /* Tenants with selectors of their own are in these lists, too. */
        for (size_t k = 0; k < 2; k++)
            for (size_t i = 0; i < both[k]->tenant_count; i++)
                less = less || keeps_less(before, after, signal, both[k]->tenants[i].tenant);
    }
    return less;
}

/* ---- In the log ---- */

/* No program could apply a setting of a level that does not exist yet. */
#define CHECK_LEVEL(type, name, third, fourth, level)                                              \
    static_assert((level) <= TIDE_FORMAT_LAST, "raise TIDE_FORMAT_LAST for " #name);
TIDE__SHARD_SETTINGS(CHECK_LEVEL)
TIDE_SHARD_LIMITS(CHECK_LEVEL)
#undef CHECK_LEVEL

/* The column `message` of the table of limits selects one of these, which take a pointer to a
 * store.SeriesLimits. */
#define SERIES_LIMITS(limits) (limits)
#define COST_ATTRIBUTION(limits) ((limits)->attribution)

/* Returns each shard's part of a tenant's size limit. */
static uint64_t share_of(uint64_t bytes_max, uint32_t shards)
{
    const uint64_t share = bytes_max / shards;

    return share == 0 && bytes_max > 0 ? 1 : share;
}

/* Borrows the retention times of downsampled blocks. */
static void retention_to_message(const struct tide_retention *retention, uint32_t shards,
                                 Store__Retention *out)
{
    store__retention__init(out);
    out->time_ms = retention->of[TIDE_SIGNAL_METRICS].time_ms;
    out->n_rows_ms = TIDE_RESOLUTIONS;
    out->rows_ms = (int64_t *)(uintptr_t)retention->of[TIDE_SIGNAL_METRICS].rows_ms;
    out->bytes_max = share_of(retention->of[TIDE_SIGNAL_METRICS].bytes_max, shards);
    out->logs_time_ms = retention->of[TIDE_SIGNAL_LOGS].time_ms;
    out->logs_bytes_max = share_of(retention->of[TIDE_SIGNAL_LOGS].bytes_max, shards);
    out->traces_time_ms = retention->of[TIDE_SIGNAL_TRACES].time_ms;
    out->traces_bytes_max = share_of(retention->of[TIDE_SIGNAL_TRACES].bytes_max, shards);
}

struct tenant_message {
    Store__TenantRetention tenant;
    Store__Retention retention;
};

/* Returns the message, which borrows from the attribution, or NULL if there is no memory. */
static Store__CostAttribution *attribution_to_message(const struct tide_cost_attribution *from,
                                                      struct tide_arena *arena)
{
    const size_t count = from->override_count;
    Store__CostAttribution *out = tide_arena_alloc(arena, sizeof(*out));
    Store__CostAttribution__Override *overrides =
        tide_arena_new_array(arena, count + 1, sizeof(*overrides));
    Store__CostAttribution__Override **list =
        tide_arena_new_array(arena, count + 1, sizeof(Store__CostAttribution__Override *));

    if (out == NULL || overrides == NULL || list == NULL)
        return NULL;
    for (size_t i = 0; i < count; i++) {
        store__cost_attribution__override__init(&overrides[i]);
        overrides[i].owner = tide_proto_bytes(from->overrides[i].owner);
        overrides[i].series_max = from->overrides[i].series_max;
        list[i] = &overrides[i];
    }
    store__cost_attribution__init(out);
    out->label = tide_proto_bytes(from->label);
    out->owners_max = from->owners_max;
    out->n_overrides = count;
    out->overrides = list;
    return out;
}

/* Sets the limits in a message that has its attribution already. Returns whether it has any. */
static bool limits_to_message(const struct tide_shard_limits *limits, uint32_t format_level,
                              Store__SeriesLimits *out)
{
    bool has_limit = false;

#define WRITE(type, name, message, is_quota, level)                                                \
    if (message(out) != NULL && (level) <= format_level && limits->name != 0) {                    \
        message(out)->name = limits->name;                                                         \
        has_limit = true;                                                                          \
    }
    TIDE_SHARD_LIMITS(WRITE)
#undef WRITE
    return has_limit;
}

/* Sets the tenant and its owners in a message. Returns false if there is no memory. */
static bool owners_to_message(const struct tide_limits_override *own, struct tide_arena *arena,
                              Store__SeriesLimits *out)
{
    store__series_limits__init(out);
    out->tenant = tide_proto_bytes(own->tenant);
    /* The overrides of the table are needed even without a label: tenants may inherit them. */
    if (own->attribution.label.len == 0 && own->attribution.override_count == 0)
        return true;
    out->attribution = attribution_to_message(&own->attribution, arena);
    return out->attribution != NULL;
}

/* Adds the limits of tenants to a message, if there are any. Returns false if there is no memory.
 */
static bool add_series(const struct shard_settings *settings, uint32_t format_level,
                       struct tide_arena *arena, Store__Settings *out)
{
    const struct tide_limits_table *table = &settings->series;
    const struct tide_limits_override others = {.limits = table->others,
                                                .attribution = table->attribution};
    Store__SeriesLimits *messages =
        tide_arena_new_array(arena, table->count + 1, sizeof(*messages));
    bool some = false;

    out->tenant_series =
        tide_arena_new_array(arena, table->count + 1, sizeof(Store__SeriesLimits *));
    if (messages == NULL || out->tenant_series == NULL)
        return false;
    for (size_t i = 0; i <= table->count; i++) {
        const struct tide_limits_override *own = i < table->count ? &table->tenants[i] : &others;

        if (!owners_to_message(own, arena, &messages[i]))
            return false;
        if (limits_to_message(&own->limits.shard, format_level, &messages[i]))
            some = true;
        some = some || messages[i].attribution != NULL;
        out->tenant_series[i] = &messages[i];
    }
    out->series = some ? &messages[table->count] : NULL;
    out->n_tenant_series = some ? table->count : 0;
    return true;
}

/* Adds the selectors to a message. Returns false if there is no memory. */
static bool add_selectors(const struct selector_table *table, struct tide_arena *arena,
                          Store__Settings *out)
{
    out->selectors = tide_arena_new_array(arena, table->count, sizeof(Store__TenantSelectors *));
    out->n_selectors = table->count;
    for (size_t i = 0; out->selectors != NULL && i < table->count; i++) {
        const struct tenant_selectors *own = &table->list[i];
        Store__TenantSelectors *message = tide_arena_alloc(arena, sizeof(*message));
        bool only_metrics = true;

        if (message == NULL)
            return false;
        store__tenant_selectors__init(message);
        message->tenant = tide_proto_bytes(own->tenant);
        message->hashes = tide_arena_new_array(arena, own->count, sizeof(*message->hashes));
        message->times_ms = tide_arena_new_array(arena, own->count, sizeof(*message->times_ms));
        message->signals = tide_arena_new_array(arena, own->count, sizeof(*message->signals));
        if (message->hashes == NULL || message->times_ms == NULL || message->signals == NULL)
            return false;
        for (size_t k = 0; k < own->count; k++) {
            const struct selector_rule *rule = &own->list[k];

            only_metrics = only_metrics && rule->signal == TIDE_SIGNAL_METRICS;
            message->signals[message->n_hashes] = rule->signal;
            message->hashes[message->n_hashes++] = rule->hash;
            message->times_ms[message->n_times_ms++] = rule->time_ms;
        }
        message->n_signals = only_metrics ? 0 : message->n_hashes;
        out->selectors[i] = message;
    }
    return out->selectors != NULL;
}

static Store__Settings *to_message(const struct shard_settings *settings, uint32_t shards,
                                   uint32_t format_level, struct tide_arena *arena)
{
    const size_t count = settings->tenant_count;
    struct tenant_message *tenants = tide_arena_new_array(arena, count, sizeof(*tenants));
    Store__TenantRetention **list =
        tide_arena_new_array(arena, count, sizeof(Store__TenantRetention *));
    Store__Retention *retention = tide_arena_alloc(arena, sizeof(*retention));
    Store__Settings *out = tide_arena_alloc(arena, sizeof(*out));

    if (tenants == NULL || list == NULL || retention == NULL || out == NULL)
        return NULL;
    for (size_t i = 0; i < count; i++) {
        store__tenant_retention__init(&tenants[i].tenant);
        tenants[i].tenant.tenant = tide_proto_bytes(settings->tenants[i].tenant);
        retention_to_message(&settings->tenants[i].retention, shards, &tenants[i].retention);
        tenants[i].tenant.retention = &tenants[i].retention;
        list[i] = &tenants[i].tenant;
    }
    retention_to_message(&settings->retention, shards, retention);
    store__settings__init(out);
    out->retention = retention;
    out->n_tenants = count;
    out->tenants = list;
#define WRITE(type, name, desired, merged, level)                                                  \
    if ((level) <= format_level)                                                                   \
        out->name = settings->name;
    TIDE__SHARD_SETTINGS(WRITE)
#undef WRITE
    if (!add_series(settings, format_level, arena, out) ||
        !add_selectors(&settings->selectors, arena, out))
        return NULL;
    return out;
}

Store__Settings *tide__shard_settings_to_message(const struct shard_settings *settings,
                                                 uint32_t shards, struct tide_arena *arena)
{
    return to_message(settings, shards, TIDE_FORMAT_LAST, arena);
}

void tide__shard_settings_write(const struct shard_settings *settings, uint32_t shards,
                                struct tide_buf *out)
{
    tide__shard_settings_write_for(settings, shards, TIDE_FORMAT_LAST, out);
}

void tide__shard_settings_write_for(const struct shard_settings *settings, uint32_t shards,
                                    uint32_t format_level, struct tide_buf *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    const Store__Settings *message =
        arena == NULL ? NULL : to_message(settings, shards, format_level, arena);

    if (message != NULL)
        tide_proto_write(message, out);
    out->failed = out->failed || message == NULL;
    tide_arena_free(arena);
}

bool tide__shard_settings_equal(const struct shard_settings *a, const struct shard_settings *b)
{
    struct tide_buf of_a = {0}, of_b = {0};
    bool equal;

    tide__shard_settings_write(a, 1, &of_a);
    tide__shard_settings_write(b, 1, &of_b);
    equal =
        !of_a.failed && !of_b.failed && tide_slice_eq(tide_buf_view(&of_a), tide_buf_view(&of_b));
    tide_buf_deinit(&of_a);
    tide_buf_deinit(&of_b);
    return equal;
}

static enum tide_err retention_from_message(const Store__Retention *message,
                                            struct tide_retention *out)
{
    if (message == NULL || message->time_ms < 0 || message->logs_time_ms < 0 ||
        message->traces_time_ms < 0 || message->n_rows_ms > TIDE_RESOLUTIONS)
        return TIDE_ERR_CORRUPT;
    out->of[TIDE_SIGNAL_METRICS] = (struct tide_signal_retention){.time_ms = message->time_ms,
                                                                  .bytes_max = message->bytes_max};
    out->of[TIDE_SIGNAL_LOGS] = (struct tide_signal_retention){
        .time_ms = message->logs_time_ms, .bytes_max = message->logs_bytes_max};
    out->of[TIDE_SIGNAL_TRACES] = (struct tide_signal_retention){
        .time_ms = message->traces_time_ms, .bytes_max = message->traces_bytes_max};
    for (size_t i = 0; i < message->n_rows_ms; i++) {
        if (message->rows_ms[i] < 0)
            return TIDE_ERR_CORRUPT;
        out->of[TIDE_SIGNAL_METRICS].rows_ms[i] = message->rows_ms[i];
    }
    return TIDE_OK;
}

static enum tide_err tenants_from_message(const Store__Settings *message,
                                          struct shard_settings *settings)
{
    const size_t count = message->n_tenants;
    struct tide_tenant_retention *tenants;
    enum tide_err err = TIDE_OK;

    tenants = tide_arena_new_array(settings->arena, count + 1, sizeof(*tenants));
    if (tenants == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const struct tide_slice name = tide_proto_slice(message->tenants[i]->tenant);

        if (name.len == 0 || (i > 0 && tide_slice_cmp(tenants[i - 1].tenant, name) >= 0))
            return TIDE_ERR_CORRUPT;
        err = retention_from_message(message->tenants[i]->retention, &tenants[i].retention);
        tenants[i].tenant = tide_arena_copy(settings->arena, name);
        if (err == TIDE_OK && tenants[i].tenant.ptr == NULL)
            err = TIDE_ERR_NO_MEMORY;
    }
    settings->tenants = tenants;
    settings->tenant_count = count;
    return err;
}

static enum tide_err attribution_from_message(const Store__CostAttribution *message,
                                              struct tide_arena *arena,
                                              struct tide_cost_attribution *out)
{
    const size_t count = message->n_overrides;
    struct tide_owner_override *overrides =
        tide_arena_new_array(arena, count + 1, sizeof(*overrides));

    if (overrides == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = (struct tide_cost_attribution){.label = tide_proto_slice(message->label),
                                          .owners_max = message->owners_max,
                                          .overrides = overrides,
                                          .override_count = count};
    if (tide_slice_eq(out->label, TIDE_SLICE(TIDE_LABEL_METRIC)))
        return TIDE_ERR_CORRUPT;
    for (size_t i = 0; i < count; i++) {
        overrides[i].owner = tide_proto_slice(message->overrides[i]->owner);
        overrides[i].series_max = message->overrides[i]->series_max;
        if (i > 0 && tide_slice_cmp(overrides[i - 1].owner, overrides[i].owner) >= 0)
            return TIDE_ERR_CORRUPT;
    }
    return tide_cost_attribution_copy(out, arena) ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

/* Fills a zeroed override, except for its tenant. `inherited` is the number of overrides of owners
 * that it has if it has none of its own. */
static enum tide_err series_from_message(const Store__SeriesLimits *message, size_t inherited,
                                         struct tide_arena *arena, struct tide_limits_override *out)
{
    const Store__CostAttribution *attribution = message->attribution;

#define READ(type, name, holder, is_quota, level)                                                  \
    if (holder(message) != NULL)                                                                   \
        out->limits.shard.name = holder(message)->name;
    TIDE_SHARD_LIMITS(READ)
#undef READ
    if (attribution == NULL)
        return TIDE_OK;
    out->limits.shard.has_owner_overrides =
        attribution->label.len > 0 && attribution->n_overrides + inherited > 0;
    return attribution_from_message(attribution, arena, &out->attribution);
}

static enum tide_err take_series(const Store__Settings *message, struct shard_settings *settings)
{
    const size_t count = message->n_tenant_series;
    struct tide_limits_override *tenants =
        tide_arena_new_array(settings->arena, count + 1, sizeof(*tenants));
    struct tide_limits_override others = {.tenant = {NULL, 0}};
    enum tide_err err = tenants == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : series_from_message(message->series, 0, settings->arena, &others);

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const struct tide_slice name = tide_proto_slice(message->tenant_series[i]->tenant);

        if (name.len == 0 || (i > 0 && tide_slice_cmp(tenants[i - 1].tenant, name) >= 0))
            return TIDE_ERR_CORRUPT;
        tenants[i] =
            (struct tide_limits_override){.tenant = tide_arena_copy(settings->arena, name)};
        if (tenants[i].tenant.ptr == NULL)
            return TIDE_ERR_NO_MEMORY;
        err = series_from_message(message->tenant_series[i], others.attribution.override_count,
                                  settings->arena, &tenants[i]);
    }
    settings->series = (struct tide_limits_table){.others = others.limits,
                                                  .tenants = tenants,
                                                  .count = count,
                                                  .attribution = others.attribution};
    return err;
}

static enum tide_err take_selectors(const Store__Settings *message, struct shard_settings *settings)
{
    struct tenant_selectors *list =
        tide_arena_new_array(settings->arena, message->n_selectors, sizeof(*list));

    if (list == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < message->n_selectors; i++) {
        const Store__TenantSelectors *from = message->selectors[i];
        const struct tide_slice name = tide_proto_slice(from->tenant);

        if (from->n_hashes != from->n_times_ms ||
            (from->n_signals != 0 && from->n_signals != from->n_hashes) ||
            (i == 0 ? name.len > 0 : tide_slice_cmp(list[i - 1].tenant, name) >= 0))
            return TIDE_ERR_CORRUPT;
        list[i].tenant = tide_arena_copy(settings->arena, name);
        list[i].count = from->n_hashes;
        list[i].list = tide_arena_new_array(settings->arena, from->n_hashes, sizeof(*list[i].list));
        if (list[i].list == NULL || (list[i].tenant.ptr == NULL && name.len > 0))
            return TIDE_ERR_NO_MEMORY;
        for (size_t k = 0; k < from->n_hashes; k++) {
            const uint32_t signal = from->n_signals == 0 ? TIDE_SIGNAL_METRICS : from->signals[k];

            if (from->times_ms[k] <= 0 || signal >= TIDE_SIGNALS)
                return TIDE_ERR_CORRUPT;
            list[i].list[k] = (struct selector_rule){.hash = from->hashes[k],
                                                     .signal = (enum tide_signal_id)signal,
                                                     .time_ms = from->times_ms[k]};
        }
    }
    settings->selectors = (struct selector_table){list, message->n_selectors};
    return TIDE_OK;
}

static bool is_negative(int64_t value)
{
    return value < 0;
}

static enum tide_err take_numbers(const Store__Settings *message, struct shard_settings *settings)
{
#define READ(type, name, desired, merged, level)                                                   \
    if (is_negative((int64_t)message->name))                                                       \
        return TIDE_ERR_CORRUPT;                                                                   \
    settings->name = message->name;
    TIDE__SHARD_SETTINGS(READ)
#undef READ
    return TIDE_OK;
}

enum tide_err tide__shard_settings_from_message(const Store__Settings *message,
                                                struct shard_settings *out)
{
    struct shard_settings settings = {.arena = NULL};
    enum tide_err err = take_numbers(message, &settings);

    if (err == TIDE_OK)
        err = retention_from_message(message->retention, &settings.retention);
    if (err == TIDE_OK &&
        (message->n_tenants > 0 || message->series != NULL || message->n_selectors > 0)) {
        settings.arena = tide_arena_new(0);
        err =
            settings.arena == NULL ? TIDE_ERR_NO_MEMORY : tenants_from_message(message, &settings);
    }
    if (err == TIDE_OK && message->series != NULL)
        err = take_series(message, &settings);
    if (err == TIDE_OK && message->n_selectors > 0)
        err = take_selectors(message, &settings);
    if (err == TIDE_OK)
        *out = settings;
    else
        tide__shard_settings_deinit(&settings);
    return err;
}

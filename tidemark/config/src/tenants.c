/* Builds the per-tenant tables of retention, limits and relabeling from the global keys and the
 * overrides in limits.tenants. */
#include "resolve_private.h"

#include "tide/base/regex.h"
#include "tide/signal/owners.h"
#include "tide/tenant/tenant.h"
#include "tide/traceblock/sampling.h"
#include "tide/tracemodel/span_metrics.h"

#include <stddef.h>
#include <stdlib.h>

#define DAY_MS INT64_C(86400000)
/* The shortest retention with downsampling. Samples are downsampled when they are some weeks old,
 * and must still exist then. */
#define DOWNSAMPLING_RETENTION_MS_MIN (30 * DAY_MS)
/* The default retention of Tidemark's own metrics. */
#define SELF_RETENTION_MS (15 * DAY_MS)
/* The default of limits.max_cost_attribution_cardinality. */
#define OWNERS_DEFAULT 2000u

static size_t override_count(const struct tide_config *c)
{
    return c->tenant_overrides == NULL ? 0 : c->tenant_overrides->count;
}

/* If the file of a cluster's process names no store, the cluster settings do. */
static bool has_blocks(const struct tide_config *c)
{
    return tide_config_store(c).url != NULL ||
           tide__config_given(c->values, "blocks.store") == NULL;
}

/* ---- Retention ---- */

/* values are those of the root or of a tenant. */
static enum tide_err check_retention(const struct tide_config *c,
                                     const struct tide_config_values *values,
                                     struct tide_retention *retention, struct tide_diag *diag)
{
    static const char *const names[TIDE_RESOLUTIONS] = {"blocks.retention_5m",
                                                        "blocks.retention_1h"};
    struct tide_signal_retention *metrics = &retention->of[TIDE_SIGNAL_METRICS];

    for (size_t i = 0; i < TIDE_RESOLUTIONS; i++) {
        const struct config_key *key =
            tide__config_key_find(c->values->table, tide_slice_str(names[i]));

        if (metrics->time_ms == 0 || metrics->time_ms >= DOWNSAMPLING_RETENTION_MS_MIN ||
            metrics->rows_ms[i] <= metrics->time_ms)
            continue;
        if (tide__config_value_of(values, key) != NULL)
            return tide__config_fail(values, "retention", diag,
                                     "must be 30d at least if %s is longer, because samples are "
                                     "downsampled when they are some weeks old",
                                     config_key_name(values->table, key));
        metrics->rows_ms[i] = 0; /* The inherited value is meant for longer retentions. */
    }
    /* Raw samples would wait for 5-minute data that never comes, and be downsampled again whenever
     * their hourly data has expired. */
    if (c->blocks_downsample && c->blocks_downsample_hourly_only && metrics->time_ms > 0 &&
        metrics->rows_ms[0] > metrics->time_ms && metrics->rows_ms[0] > metrics->rows_ms[1])
        return tide__config_fail(values, "retention", diag,
                                 "is shorter than that of 5-minute data, so with "
                                 "blocks.downsample_hourly_only, %s must be at least as long as %s",
                                 names[1], names[0]);
    if (metrics->bytes_max > 0 && !has_blocks(c))
        return tide__config_fail(values, "retention_size", diag,
                                 "limits the size of blocks, but blocks.store is none");
    if (retention->of[TIDE_SIGNAL_LOGS].bytes_max > 0 && !has_blocks(c))
        return tide__config_fail(
            values, values == c->values ? "logs.retention_size" : "logs_retention_size", diag,
            "limits the size of blocks, but blocks.store is none");
    if (retention->of[TIDE_SIGNAL_TRACES].bytes_max > 0 && !has_blocks(c))
        return tide__config_fail(
            values, values == c->values ? "traces.retention_size" : "traces_retention_size", diag,
            "limits the size of blocks, but blocks.store is none");
    return TIDE_OK;
}

static enum tide_err resolve_list(struct tide_config *c, const struct tide_config_values *owner,
                                  const char *key, enum tide_signal_id signal,
                                  struct tide_retention *retention, struct tide_selectors *out,
                                  struct tide_diag *diag)
{
    const struct tide_config_value *list = tide__config_given(owner, key);

    *out = (struct tide_selectors){NULL, 0};
    if (list == NULL || list->count == 0)
        return TIDE_OK;
    if (!has_blocks(c))
        return tide__config_fail(
            owner, key, diag,
            "samples are deleted when blocks are compacted, but blocks.store is "
            "none");
    return tide__config_resolve_selectors(c, owner, key, signal, &retention->of[signal], out, diag);
}

static enum tide_err selectors_append(struct tide_config *c, struct tide_selectors more,
                                      struct tide_selectors *to)
{
    struct tide_selector_retention *both;

    if (more.count == 0)
        return TIDE_OK;
    both = tide_arena_new_array(c->arena, to->count + more.count, sizeof(*both));
    if (both == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < to->count + more.count; i++)
        both[i] = i < to->count ? to->list[i] : more.list[i - to->count];
    *to = (struct tide_selectors){both, to->count + more.count};
    return TIDE_OK;
}

/* Appends the selector of tiered retention, if the root or a tenant has that. */
static enum tide_err resolve_sampling(struct tide_config *c,
                                      const struct tide_config_values *values,
                                      const struct tide_config_tenant *tenant,
                                      struct tide_selectors *out, struct tide_diag *diag)
{
    const struct tide_traces_sampling sampling = {tenant->trace_sampling.slow_ms,
                                                  tenant->trace_sampling.fraction};
    struct tide_selector_retention selector = {NULL, 1, tenant->trace_sampling.after_ms,
                                               TIDE_SIGNAL_TRACES};

    if (selector.time_ms == 0)
        return TIDE_OK;
    if (!has_blocks(c))
        return tide__config_fail(
            values, values == c->values ? "traces.sample_after" : "traces_sample_after", diag,
            "traces are sampled when blocks are compacted, but blocks.store is none");
    selector.matchers = tide_traces_sampling_matcher(sampling, c->arena);
    return selector.matchers == NULL
               ? TIDE_ERR_NO_MEMORY
               : selectors_append(c, (struct tide_selectors){&selector, 1}, out);
}

/* Resolves the selectors of metrics and of logs into one list. Each comes from the root or from a
 * tenant. */
static enum tide_err resolve_selectors(struct tide_config *c,
                                       const struct tide_config_values *of_metrics,
                                       const struct tide_config_values *of_logs,
                                       struct tide_retention *retention, struct tide_selectors *out,
                                       struct tide_diag *diag)
{
    struct tide_selectors logs = {NULL, 0};
    enum tide_err err = resolve_list(c, of_metrics, "retention_selectors", TIDE_SIGNAL_METRICS,
                                     retention, out, diag);

    if (err == TIDE_OK)
        err = resolve_list(c, of_logs,
                           of_logs == c->values ? "logs.retention_selectors"
                                                : "logs_retention_selectors",
                           TIDE_SIGNAL_LOGS, retention, &logs, diag);
    return err == TIDE_OK ? selectors_append(c, logs, out) : err;
}

static bool same_times(const struct tide_retention *a, const struct tide_retention *b)
{
    const struct tide_signal_retention *x = &a->of[TIDE_SIGNAL_METRICS],
                                       *y = &b->of[TIDE_SIGNAL_METRICS];

    return x->time_ms == y->time_ms && memcmp(x->rows_ms, y->rows_ms, sizeof(x->rows_ms)) == 0 &&
           a->of[TIDE_SIGNAL_LOGS].time_ms == b->of[TIDE_SIGNAL_LOGS].time_ms;
}

static bool same_sampling(const struct tide_config_tenant *a, const struct tide_config_tenant *b)
{
    return a->trace_sampling.after_ms == b->trace_sampling.after_ms &&
           a->trace_sampling.slow_ms == b->trace_sampling.slow_ms &&
           a->trace_sampling.fraction == b->trace_sampling.fraction;
}

static enum tide_err resolve_retention(struct tide_config *c,
                                       const struct tide_config_values *values,
                                       const struct tide_config_tenant *tenant,
                                       struct tide_tenant_retention *out, struct tide_diag *diag)
{
    enum tide_err err;

    *out = (struct tide_tenant_retention){.tenant = tide_slice_str(tenant->name),
                                          .retention = tenant->retention};
    err = check_retention(c, values, &out->retention, diag);
    if (err != TIDE_OK)
        return err;
    if (tenant->retention_selectors != NULL || tenant->logs_retention_selectors != NULL ||
        !same_times(&out->retention, &c->defaults.retention) ||
        !same_sampling(tenant, &c->defaults)) {
        err = resolve_selectors(c, tenant->retention_selectors != NULL ? values : c->values,
                                tenant->logs_retention_selectors != NULL ? values : c->values,
                                &out->retention, &out->selectors, diag);
        return err == TIDE_OK ? resolve_sampling(c, values, tenant, &out->selectors, diag) : err;
    }
    out->retention.of[TIDE_SIGNAL_METRICS].time_ms = c->retention.of[TIDE_SIGNAL_METRICS].time_ms;
    out->retention.of[TIDE_SIGNAL_LOGS].time_ms = c->retention.of[TIDE_SIGNAL_LOGS].time_ms;
    out->selectors = c->selectors;
    return TIDE_OK;
}

/* Returns the retention of Tidemark's own metrics, if limits.tenants does not have their tenant. */
static struct tide_tenant_retention self_retention(const struct tide_config *c)
{
    struct tide_tenant_retention self = {.tenant = TIDE_SLICE(TIDE_TENANT_INTERNAL),
                                         .retention = c->retention};
    struct tide_signal_retention *metrics = &self.retention.of[TIDE_SIGNAL_METRICS];

    if (metrics->time_ms == 0 || metrics->time_ms > SELF_RETENTION_MS)
        metrics->time_ms = SELF_RETENTION_MS;
    for (size_t i = 0; i < TIDE_RESOLUTIONS; i++)
        if (metrics->rows_ms[i] > metrics->time_ms)
            metrics->rows_ms[i] = 0;
    return self;
}

/* ---- Limits ---- */

/* *out is left unchanged if there is no list. */
static enum tide_err resolve_blocked(const struct tide_config *c,
                                     const struct tide_config_value *list,
                                     struct tide_blocked_queries *out, struct tide_diag *diag)
{
    struct tide_blocked_query *queries;

    if (list == NULL || list->count == 0)
        return TIDE_OK;
    queries = tide_arena_new_array(c->arena, list->count, sizeof(*queries));
    if (queries == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < list->count; i++) {
        struct config_blocked_item item = {NULL, false};
        struct tide_diag cause = {{0}};
        struct tide_regex *regex;

        tide__config_values_store(&list->items[i], 0, &item);
        queries[i].pattern = tide_slice_str(item.pattern);
        queries[i].is_regex = item.regex;
        if (!item.regex)
            continue;
        if (tide_regex_new_search(queries[i].pattern, &regex, &cause) != TIDE_OK)
            return tide__config_fail(&list->items[i], "pattern", diag, "%s", cause.text);
        tide_regex_free(regex);
    }
    *out = (struct tide_blocked_queries){queries, list->count};
    return TIDE_OK;
}

/* name is that of the key in `values`. */
static enum tide_err resolve_dimensions(struct tide_config *c,
                                        const struct tide_config_values *values, const char *name,
                                        struct tide_config_strings keys, struct tide_slice *out,
                                        struct tide_diag *diag)
{
    struct tide_span_dimensions dimensions;
    struct tide_diag cause = {{0}};
    struct tide_buf packed = {0};
    enum tide_err err;

    for (size_t i = 0; i < keys.count; i++)
        tide_buf_bytes(&packed, tide_slice_str(keys.items[i]));
    *out = tide_arena_copy(c->arena, tide_buf_view(&packed));
    err = out->ptr == NULL ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&packed);
    tide_buf_deinit(&packed);
    if (err == TIDE_OK && !tide_span_dimensions_read(*out, &dimensions, &cause))
        return tide__config_fail(values, name, diag, "%s", cause.text);
    return err;
}

/* Tidemark's own metrics are exempt from the global series limits: no client writes to their
 * tenant, and alerts would be silent without some of them. */
static struct tide_tenant_limits inherited_limits(const struct tide_config *c, const char *tenant)
{
    struct tide_tenant_limits limits = c->defaults.limits;

    if (strcmp(tenant, TIDE_TENANT_INTERNAL) == 0)
        tide_limits_quotas_clear(&limits.shard);
    return limits;
}

bool tide_config_limit_next(const struct tide_tenant_limits *limits, size_t *cursor,
                            struct tide_config_limit *out)
{
    const size_t start = offsetof(struct tide_config_tenant, limits);

    while (*cursor < tide__config_tenant_table.count) {
        const struct config_key *key = &tide__config_tenant_table.keys[(*cursor)++];
        uint32_t small;

        *out = (struct tide_config_limit){.name = key->tenant};
        if (key->offset == offsetof(struct tide_config_tenant, blocked_queries))
            return true;
        if (key->tenant == NULL || key->offset < start || key->offset >= start + sizeof(*limits))
            continue;
        out->is_number = true;
        memcpy(key->size == sizeof(small) ? (void *)&small : &out->value,
               (const char *)limits + (key->offset - start), key->size);
        if (key->size == sizeof(small))
            out->value = small;
        else if (key->type == CONFIG_DURATION)
            out->value /= 1000;
        else if (out->value == UINT64_MAX)
            out->value = 0;
        return true;
    }
    return false;
}

/* ---- Cost attribution ---- */

static int by_owner(const void *a, const void *b)
{
    const struct tide_owner_override *x = a, *y = b;

    return tide_slice_cmp(x->owner, y->owner);
}

/* Sets the overrides of *out. key is the name of the list in `values`. */
static enum tide_err resolve_owners(const struct tide_config *c,
                                    const struct tide_config_values *values, const char *key,
                                    struct tide_cost_attribution *out, struct tide_diag *diag)
{
    const struct tide_config_value *list = tide__config_given(values, key);
    struct tide_owner_override *overrides;

    if (list == NULL || list->count == 0)
        return TIDE_OK;
    overrides = tide_arena_new_array(c->arena, list->count, sizeof(*overrides));
    if (overrides == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < list->count; i++) {
        struct config_owner_item item = {NULL, 0};

        tide__config_values_store(&list->items[i], 0, &item);
        overrides[i].owner = tide_slice_str(item.name);
        overrides[i].series_max = item.series_max;
        if (!tide_owner_name_is_valid(overrides[i].owner))
            return tide__config_fail(&list->items[i], "name", diag,
                                     "must be UTF-8 without control characters");
    }
    qsort(overrides, list->count, sizeof(*overrides), by_owner);
    for (size_t i = 1; i < list->count; i++)
        if (by_owner(&overrides[i - 1], &overrides[i]) == 0)
            return tide__config_fail(values, key, diag, "\"%.*s\" occurs twice",
                                     TIDE_SLICE_ARGS(overrides[i].owner));
    out->overrides = overrides;
    out->override_count = list->count;
    return TIDE_OK;
}

/* Sets the attribution of the root or of a tenant, and completes its limits. The root comes first.
 */
static enum tide_err resolve_attribution(const struct tide_config *c,
                                         const struct tide_config_values *values,
                                         const struct tide_config_tenant *tenant,
                                         struct tide_cost_attribution *out,
                                         struct tide_tenant_limits *limits, struct tide_diag *diag)
{
    const bool is_root = values == c->values;
    const char *label = tenant->cost_attribution_label;
    enum tide_err err;

    *out = (struct tide_cost_attribution){.label = {NULL, 0}};
    if (label != NULL && strcmp(label, TIDE_LABEL_METRIC) == 0)
        return tide__config_fail(
            values, is_root ? "limits.cost_attribution_label" : "cost_attribution_label", diag,
            "cannot be " TIDE_LABEL_METRIC "; use max_global_series_per_metric");
    err = resolve_owners(c, values, is_root ? "limits.owners" : "owners", out, diag);
    if (label == NULL || label[0] == '\0') {
        limits->shard.series_per_owner_max = 0;
        return err;
    }
    out->label = tide_slice_str(label);
    out->owners_max = tenant->owners_max != 0 ? tenant->owners_max : OWNERS_DEFAULT;
    limits->shard.has_owner_overrides =
        out->override_count + c->limits.attribution.override_count > 0;
    return err;
}

/* Rejects limits of owners that could have no effect. Those of the root may be meant for the
 * tenants that have a label of their own. */
static enum tide_err check_owner_limits(const struct tide_config *c,
                                        const struct tide_config_values *values, bool has_label,
                                        struct tide_diag *diag)
{
    const bool is_root = values == c->values;
    const char *const keys[] = {is_root ? "limits.max_global_series_per_owner"
                                        : "max_global_series_per_owner",
                                is_root ? "limits.owners" : "owners"};

    for (size_t i = 0; !has_label && i < sizeof(keys) / sizeof(keys[0]); i++) {
        const struct tide_config_value *value = tide__config_given(values, keys[i]);

        if (value != NULL && (value->number != 0 || value->count != 0))
            return tide__config_fail(values, keys[i], diag, "requires cost_attribution_label");
    }
    return TIDE_OK;
}

/* ---- All tenants ---- */

static enum tide_err resolve_tenant(struct tide_config *c, const struct tide_config_values *values,
                                    struct tide_tenant_retention *retention,
                                    struct tide_limits_override *limits, struct tide_diag *diag)
{
    const char *name = tide__config_given(values, "name")->text;
    struct tide_config_tenant tenant = {.limits = inherited_limits(c, name),
                                        .retention = c->defaults.retention,
                                        .trace_sampling = c->defaults.trace_sampling,
                                        .span_metrics_dimensions =
                                            c->defaults.span_metrics_dimensions,
                                        .owners_max = c->defaults.owners_max};
    struct tide_diag cause = {{0}};
    enum tide_err err;

    if (tide_tenant_check("invalid", tide_slice_str(name), &cause) != TIDE_OK)
        return tide__config_fail(values, "name", diag, "%s", cause.text);
    if (strcmp(name, TIDE_TENANT_INTERNAL) != 0)
        tenant.cost_attribution_label = c->defaults.cost_attribution_label;
    tide__config_values_store(values, 0, &tenant);
    *limits = (struct tide_limits_override){
        .tenant = tide_slice_str(name), .limits = tenant.limits, .blocked = c->limits.blocked};
    err = resolve_blocked(c, tenant.blocked_queries, &limits->blocked, diag);
    if (err == TIDE_OK)
        err = resolve_dimensions(c, values, "span_metrics_dimensions",
                                 tenant.span_metrics_dimensions, &limits->dimensions, diag);
    if (err == TIDE_OK)
        err = resolve_attribution(c, values, &tenant, &limits->attribution, &limits->limits, diag);
    if (err == TIDE_OK)
        err = check_owner_limits(c, values, limits->attribution.label.len > 0, diag);
    return err == TIDE_OK ? resolve_retention(c, values, &tenant, retention, diag) : err;
}

/* Compares two structs that begin with the name of a tenant. */
static int by_tenant(const void *a, const void *b)
{
    static_assert(offsetof(struct tide_tenant_retention, tenant) == 0 &&
                      offsetof(struct tide_limits_override, tenant) == 0,
                  "the name comes first");
    return tide_slice_cmp(*(const struct tide_slice *)a, *(const struct tide_slice *)b);
}

enum tide_err tide__config_resolve_tenants(struct tide_config *c, struct tide_diag *diag)
{
    /* Without them, errors in staging and in production would be one number. */
    static const char *environment_keys[] = {"deployment.environment.name",
                                             "deployment.environment"};
    const struct tide_slice self = TIDE_SLICE(TIDE_TENANT_INTERNAL);
    size_t count = override_count(c);
    struct tide_limits_override *limits =
        tide_arena_new_array(c->arena, count + 1, sizeof(*limits));
    bool has_self = false, has_label;
    enum tide_err err;

    c->tenants = tide_arena_new_array(c->arena, count + 1, sizeof(*c->tenants));
    if (limits == NULL || c->tenants == NULL)
        return TIDE_ERR_NO_MEMORY;
    c->limits = (struct tide_limits_table){.others = c->defaults.limits, .tenants = limits};
    c->retention = c->defaults.retention;
    err = check_retention(c, c->values, &c->retention, diag);
    if (err == TIDE_OK)
        err = resolve_selectors(c, c->values, c->values, &c->retention, &c->selectors, diag);
    if (err == TIDE_OK)
        err = resolve_sampling(c, c->values, &c->defaults, &c->selectors, diag);
    if (err == TIDE_OK)
        err = resolve_blocked(c, c->defaults.blocked_queries, &c->limits.blocked, diag);
    if (tide__config_given(c->values, "span_metrics.dimensions") == NULL)
        c->defaults.span_metrics_dimensions =
            (struct tide_config_strings){.items = environment_keys, .count = 2};
    if (err == TIDE_OK)
        err = resolve_dimensions(c, c->values, "span_metrics.dimensions",
                                 c->defaults.span_metrics_dimensions, &c->limits.dimensions, diag);
    if (err == TIDE_OK)
        err = resolve_attribution(c, c->values, &c->defaults, &c->limits.attribution,
                                  &c->limits.others, diag);
    has_label = c->limits.attribution.label.len > 0;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        err = resolve_tenant(c, &c->tenant_overrides->items[i], &c->tenants[i], &limits[i], diag);
        has_self = has_self || tide_slice_eq(limits[i].tenant, self);
        has_label = has_label || limits[i].attribution.label.len > 0;
    }
    if (err == TIDE_OK)
        err = check_owner_limits(c, c->values, has_label, diag);
    if (err != TIDE_OK)
        return err;
    if (!has_self) {
        c->tenants[count] = self_retention(c);
        limits[count++] =
            (struct tide_limits_override){.tenant = self,
                                          .limits = inherited_limits(c, TIDE_TENANT_INTERNAL),
                                          .blocked = c->limits.blocked};
    }
    qsort(c->tenants, count, sizeof(*c->tenants), by_tenant);
    qsort(limits, count, sizeof(*limits), by_tenant);
    c->tenant_count = c->limits.count = count;
    for (size_t i = 1; i < count; i++)
        if (tide_slice_eq(limits[i - 1].tenant, limits[i].tenant))
            return tide__config_fail(c->values, CONFIG_TENANTS, diag, "\"%.*s\" occurs twice",
                                     TIDE_SLICE_ARGS(limits[i].tenant));
    return TIDE_OK;
}

/* ---- Relabeling ---- */

/* values are those of the root or of a tenant. A tenant inherits nothing here. */
static enum tide_err relabeling_of(const struct tide_config *c,
                                   const struct tide_config_values *values,
                                   const struct tide_config_tenant *tenant,
                                   struct tide_tenant_relabel_config *out, struct tide_diag *diag)
{
    const struct tide_config_value *list = tenant->relabel_configs;
    const size_t count = list == NULL ? 0 : list->count;
    struct tide_relabel_rule *rules = tide_arena_new_array(c->arena, count + 1, sizeof(*rules));

    if (rules == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (tenant->ha_cluster_label != NULL && tenant->ha_replica_label == NULL)
        return tide__config_fail(values, "ha.cluster_label", diag, "requires ha.replica_label");
    if (tenant->ha_replica_label != NULL &&
        strcmp(tenant->ha_replica_label, TIDE_LABEL_METRIC) == 0)
        return tide__config_fail(values, "ha.replica_label", diag, "cannot be " TIDE_LABEL_METRIC);
    for (size_t i = 0; i < count; i++) {
        struct config_relabel_item item = {.rule = {.regex = NULL}};

        tide__config_values_store(&list->items[i], 0, &item);
        rules[i] = item.rule;
        rules[i].source_labels = (char **)(uintptr_t)item.source_labels.items; /* Only read. */
        rules[i].source_labels_count = (unsigned)item.source_labels.count;
    }
    *out = (struct tide_tenant_relabel_config){.name = tenant->name,
                                               .rules = rules,
                                               .count = count,
                                               .replica_label = tenant->ha_replica_label,
                                               .cluster_label = tenant->ha_cluster_label};
    return TIDE_OK;
}

enum tide_err tide__config_resolve_relabeling(struct tide_config *c, struct tide_diag *diag)
{
    const size_t count = override_count(c);
    struct tide_tenant_relabel_config all;
    struct tide_tenant_relabel_config *tenants =
        tide_arena_new_array(c->arena, count + 1, sizeof(*tenants));
    struct tide_diag cause = {{0}};
    enum tide_err err = tenants == NULL ? TIDE_ERR_NO_MEMORY
                                        : relabeling_of(c, c->values, &c->defaults, &all, diag);

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const struct tide_config_values *values = &c->tenant_overrides->items[i];
        struct tide_config_tenant tenant = {.name = NULL};

        tide__config_values_store(values, 0, &tenant);
        err = relabeling_of(c, values, &tenant, &tenants[i], diag);
    }
    if (err != TIDE_OK)
        return err;
    err = tide_tenant_relabel_new(&all, tenants, count, &c->tenant_relabel, &cause);
    if (err == TIDE_OK || err == TIDE_ERR_NO_MEMORY)
        return err;
    return tide__config_fail(c->values, "write_relabel_configs", diag, "%s", cause.text);
}

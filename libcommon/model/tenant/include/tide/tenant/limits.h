/* Per-tenant limits. A process has one table of them, built from its configuration or from the
 * cluster settings. Users look up a limit for each request, so a change takes effect without
 * further steps. */
#ifndef TIDE_TENANT_LIMITS_H
#define TIDE_TENANT_LIMITS_H

#include "tide/base/slice.h"
#include "tide/tenant/shard_limits.h"

/* The limits of one tenant. */
struct tide_tenant_limits {
    struct tide_shard_limits shard; /* Shards enforce these, and other roles the rest. */

    uint32_t samples_per_s_max; /* Over all distributors. 0: no limit. */
    uint32_t samples_burst_max; /* Burst size. 0: ten seconds at the rate limit. */
    /* 0: the limit of the process (tide_write_limits). */
    uint32_t labels_per_series_max, label_name_bytes_max, label_value_bytes_max;
    /* Limits on queries. 0: the limit of the process applies; the highest value of the type: there
     * is no limit. */
    uint32_t query_concurrent_max, query_threads;
    uint64_t query_memory_bytes_max, query_samples_max, query_series_max;
    int64_t query_range_max_ms; /* Longest time range that a query may read. 0: no limit. */

    /* Limits on logs. tidemark/config/src/keys.c says what 0 means for each. */
    uint64_t logs_bytes_per_s_max, logs_burst_bytes_max; /* Uncompressed, over all distributors. */
    uint64_t logs_entry_bytes_max;                       /* This limits a line with its metadata. */
    uint32_t logs_streams_max;                           /* Active ones, in each distributor. */
    uint32_t logs_query_entries_max;                     /* The highest `limit` of a log query. */
    uint32_t logs_tails_max;                             /* Live tails at a time in each querier. */

    /* Limits on traces. Sizes are those of spans in OTLP. keys.c says what 0 means for each. */
    uint64_t traces_bytes_per_s_max, traces_burst_bytes_max; /* Over all distributors. */
    uint64_t span_bytes_max;                                 /* With its resource and scope. */
    uint64_t bytes_per_trace_max; /* A query truncates a trace at this size, */
    uint32_t spans_per_trace_max; /* or at this number of spans. */
    uint32_t traces_search_max;   /* The highest `limit` of a search. */

    int64_t span_metrics_interval_ms; /* 0: there are no span metrics. */
    uint32_t span_metrics_label_sets_max, span_metrics_spans_remembered;
    uint32_t span_metrics_service_label_sets_max;
    bool span_metrics_extrapolates;
};

/* Returns how long after the end of an interval the shards wait for its spans. */
static inline int64_t tide_span_metrics_wait_ms(int64_t interval_ms)
{
    return interval_ms * 2 / 3;
}

/* The highest number of owners of a tenant, and also of its overrides. */
#define TIDE_OWNERS_MAX 10000u

struct tide_owner_override {
    struct tide_slice owner;
    uint32_t series_max; /* 0: no limit. */
};
/* Says who owns the data of a tenant: docs/how-to/cost-attribution.md. */
struct tide_cost_attribution {
    struct tide_slice label; /* Its values are the owners. Empty: the tenant has none. */
    uint32_t owners_max;     /* Further values are added up, unless they have an override. */
    const struct tide_owner_override *overrides; /* Sorted by owner, without duplicates. */
    size_t override_count;
};
/* Makes *attribution refer to copies in arena. Returns false if there is no memory. */
bool tide_cost_attribution_copy(struct tide_cost_attribution *attribution,
                                struct tide_arena *arena);
bool tide_cost_attribution_eq(const struct tide_cost_attribution *a,
                              const struct tide_cost_attribution *b);
/* Returns the override of an owner, or NULL. */
const struct tide_owner_override *
tide_cost_attribution_override(const struct tide_cost_attribution *attribution,
                               struct tide_slice owner);
/* Returns the series limit of an owner of a tenant with these limits; 0: it has none. */
uint32_t tide_owner_series_max(const struct tide_cost_attribution *attribution,
                               const struct tide_shard_limits *limits, struct tide_slice owner);

/* Blocked queries. */
struct tide_blocked_query {
    struct tide_slice pattern; /* The whole query, or a regular expression that is found in it. */
    bool is_regex;
    struct tide_regex *regex; /* Set in the active table. Callers leave it NULL. */
};
struct tide_blocked_queries {
    const struct tide_blocked_query *list;
    size_t count;
};
struct tide_limits_override {
    struct tide_slice tenant;
    struct tide_tenant_limits limits;
    struct tide_blocked_queries blocked;
    /* Span metrics have these keys, each written by tide_buf_bytes(). */
    struct tide_slice dimensions;
    struct tide_cost_attribution attribution; /* Without overrides, it has those of the table. */
};
struct tide_limits_table {
    struct tide_tenant_limits others;           /* For tenants that are not in the list. */
    struct tide_blocked_queries blocked;        /* The same. */
    const struct tide_limits_override *tenants; /* Sorted by name, without duplicates. */
    size_t count;
    struct tide_slice dimensions;             /* For tenants that are not in the list. */
    struct tide_cost_attribution attribution; /* The same. */
};
/* Returns the limits of tenant, which live as long as the table. */
const struct tide_tenant_limits *tide_limits_find(const struct tide_limits_table *table,
                                                  struct tide_slice tenant);
/* Returns the cost attribution of tenant, which borrows from the table. */
struct tide_cost_attribution tide_limits_attribution(const struct tide_limits_table *table,
                                                     struct tide_slice tenant);

/* The active table. Threads: any. */
struct tide_limits;
/* Makes a table without any limits. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_limits_new(struct tide_limits **out);
void tide_limits_free(struct tide_limits *limits); /* NULL is allowed. */
/* Replaces the table by a copy of this one. Errors: TIDE_ERR_NO_MEMORY; TIDE_ERR_INVALID, a pattern
 * is not a valid regular expression. In both cases nothing changes. */
TIDE_CHECK_RESULT enum tide_err tide_limits_set(struct tide_limits *limits,
                                                const struct tide_limits_table *table);
/* Returns the limits of tenant. limits may be NULL: there are none. */
struct tide_tenant_limits tide_limits_get(struct tide_limits *limits, struct tide_slice tenant);
/* Returns the dimensions of tenant as tide_arena_copy() does. limits may be NULL. */
struct tide_slice tide_limits_dimensions(struct tide_limits *limits, struct tide_slice tenant,
                                         struct tide_arena *arena);
/* Returns whether any queries of the tenant are blocked. limits may be NULL. */
bool tide_limits_has_blocked_queries(struct tide_limits *limits, struct tide_slice tenant);
/* Returns whether this query of the tenant is blocked, and writes the pattern to diag. */
bool tide_limits_is_query_blocked(struct tide_limits *limits, struct tide_slice tenant,
                                  struct tide_slice query, struct tide_diag *diag);

#endif

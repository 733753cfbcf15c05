/* The only place that decides which series a restricted user sees. It selects once for each
 * selector of the policy, with the matchers of that selector added to those of the query. The
 * selectors are disjoint, so the results are simply put one after the other. */
#include "restricted_source_private.h"

#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/labels/policy.h"
#include "tide/model/concat.h"
#include "tide/signal/query_memory.h"

/* The deadline is checked after this many series. */
#define CHECK_EVERY 1024u

/* Gets the selection for selector i of a policy. Its matchers are in the arena of the policy. */
static enum tide_err narrow(const struct tide_select *select, struct tide_policy *policy, size_t i,
                            struct tide_select *out)
{
    const struct tide_policy_selector *selector = &policy->selectors[i];
    const size_t count = select->matcher_count + selector->matcher_count;
    struct tide_matcher *matchers = tide_arena_new_array(policy->arena, count, sizeof(*matchers));

    if (matchers == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_copy(matchers, select->matchers, select->matcher_count * sizeof(*matchers));
    tide_copy(matchers + select->matcher_count, selector->matchers,
              selector->matcher_count * sizeof(*matchers));
    *out = *select;
    out->tenant = tide_policy_tenant_name(select->tenant);
    out->matchers = matchers;
    out->matcher_count = count;
    return TIDE_OK;
}

/* ---- Series ---- */

struct restricted_set {
    struct tide_concat joined;
    struct tide_policy policy; /* The parts may borrow its matchers. */
};

static void set_free(struct tide_series_set *base)
{
    struct restricted_set *set = (struct restricted_set *)base;

    tide_concat_deinit(&set->joined);
    tide_policy_deinit(&set->policy);
    tide_mem_free(set);
}

static const struct tide_series_set_ops set_ops = {.labels = tide_concat_labels,
                                                   .label_values = tide_concat_label_values,
                                                   .read = tide_concat_read,
                                                   .free = set_free,
                                                   .count = tide_concat_count};

/* Fills set->joined, which needs no cleanup after an error. */
static enum tide_err select_parts(const struct tide_source *source,
                                  const struct tide_select *select, struct restricted_set *set,
                                  struct tide_query_limits *limits, struct tide_diag *diag)
{
    const size_t selector_count = set->policy.selector_count;
    struct tide_series_set **parts =
        tide_mem_array(selector_count, sizeof(struct tide_series_set *));
    size_t part_count = 0, series = 0;
    enum tide_err err = parts == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    while (err == TIDE_OK && part_count < selector_count &&
           (select->limit == 0 || series < select->limit)) {
        struct tide_select one;

        err = narrow(select, &set->policy, part_count, &one);
        if (err != TIDE_OK)
            break;
        one.limit = select->limit == 0 ? 0 : select->limit - series;
        err = source->select(source->context, &one, limits, &parts[part_count], diag);
        if (err == TIDE_OK)
            series += parts[part_count++]->count;
    }
    if (err == TIDE_OK)
        return tide_concat_init(&set->joined, parts, part_count);
    for (size_t i = 0; i < part_count; i++)
        parts[i]->ops->free(parts[i]);
    tide_mem_free(parts);
    return err;
}

enum tide_err tide__restricted_select(const struct tide_source *source,
                                      const struct tide_select *select,
                                      struct tide_query_limits *limits,
                                      struct tide_series_set **out, struct tide_diag *diag)
{
    struct restricted_set *set;
    enum tide_err err;

    if (!tide_policy_restricts(select->tenant))
        return source->select(source->context, select, limits, out, diag);
    set = tide_mem_new(sizeof(*set));
    if (set == NULL)
        return TIDE_ERR_NO_MEMORY;
    set->joined.set.ops = &set_ops;
    err = tide_policy_init(&set->policy, select->tenant, diag);
    if (err == TIDE_OK)
        err = select_parts(source, select, set, limits, diag);
    if (err != TIDE_OK) {
        tide_policy_deinit(&set->policy);
        tide_mem_free(set);
        return err;
    }
    *out = &set->joined.set;
    return TIDE_OK;
}

/* ---- Requests ---- */

struct restricted_request {
    const struct tide_source *source;
    const struct tide_source_request *request;
    struct tide_query_limits *limits;
    struct tide_response_sink sink;
    struct tide_diag *diag;

    /* For counts. The entries of the table are in `memory`. */
    struct tide_query_memory memory;
    struct tide_map table;
    struct tide_buf key;
};

struct entry {
    struct tide_map_node node;
    uint64_t series;
};

/* Sends a request whose responses come from the selected series, once for each selector. */
static enum tide_err request_each(const struct restricted_request *r)
{
    const struct tide_source_request *request = r->request;
    struct tide_policy policy;
    enum tide_err err = tide_policy_init(&policy, request->select.tenant, r->diag);

    for (size_t i = 0; err == TIDE_OK && i < policy.selector_count; i++) {
        struct tide_source_request one = *request;

        err = narrow(&request->select, &policy, i, &one.select);
        if (err == TIDE_OK)
            err = r->source->request(r->source->context, &one, r->limits, r->sink, r->diag);
    }
    tide_policy_deinit(&policy);
    return err;
}

/* Sends the request for the whole tenant. */
static enum tide_err request_unfiltered(const struct restricted_request *r)
{
    struct tide_source_request whole = *r->request;

    whole.select.tenant = tide_policy_tenant_name(whole.select.tenant);
    return r->source->request(r->source->context, &whole, r->limits, r->sink, r->diag);
}

/* ---- Cardinality. Heads and blocks have only totals, so the visible series are counted. ---- */

static enum tide_err count_pair(struct restricted_request *r, const struct tide_label *pair)
{
    struct entry *entry = NULL;
    enum tide_err err;

    tide_buf_reset(&r->key);
    tide_buf_bytes(&r->key, pair->name);
    tide_buf_slice(&r->key, pair->value);
    err = tide_buf_ok(&r->key);
    if (err == TIDE_OK)
        entry = tide_query_memory_entry(&r->memory, &r->table, tide_buf_view(&r->key),
                                        sizeof(*entry), &err);
    if (entry != NULL)
        entry->series++;
    return err;
}

static enum tide_err count_pairs(struct restricted_request *r, struct tide_series_set *set)
{
    const struct tide_slice name = r->request->name;
    struct tide_arena *scratch = tide_arena_new(0);
    enum tide_err err = scratch == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < set->count; i++) {
        struct tide_labels labels = {NULL, 0};

        tide_arena_reset(scratch);
        err = set->ops->labels(set, i, scratch, &labels);
        for (size_t k = 0; err == TIDE_OK && k < labels.count; k++)
            if (name.len == 0 || tide_slice_eq(labels.pairs[k].name, name))
                err = count_pair(r, &labels.pairs[k]);
        if (err == TIDE_OK && i % CHECK_EVERY == 0)
            err = tide_query_check(r->limits);
    }
    tide_arena_free(scratch);
    return err;
}

static void send_pairs(const struct restricted_request *r)
{
    TIDE_MAP_EACH (const struct entry, entry, &r->table) {
        struct tide_reader key = tide_reader(entry->node.key);
        const struct tide_slice name = tide_get_bytes(&key);
        const union tide_source_response response = {.pair = {{name, key.rest}, entry->series}};

        if (!r->sink.take(r->sink.context, &response))
            return;
    }
}

static enum tide_err request_counts(struct restricted_request *r)
{
    union tide_source_response total = {.stats = TIDE_SOURCE_STATS_NONE};
    struct tide_select select = r->request->select;
    struct tide_series_set *set = NULL;
    enum tide_err err;

    if (!select.present)
        return TIDE_OK;
    select.any_order = true;
    err = tide__restricted_select(r->source, &select, r->limits, &set, r->diag);
    if (err != TIDE_OK)
        return err;
    if (r->request->kind == TIDE_REQUEST_STATS) {
        total.stats.series = set->count;
        (void)r->sink.take(r->sink.context, &total);
    } else {
        err = count_pairs(r, set);
        if (err == TIDE_OK)
            send_pairs(r);
    }
    set->ops->free(set);
    return err;
}

/* ---- All kinds ---- */

/* There is no default, so that the compiler asks about a new kind. */
static enum tide_err dispatch(struct restricted_request *r)
{
    switch (r->request->kind) {
    case TIDE_REQUEST_LABELS:
    case TIDE_REQUEST_EXEMPLARS:
        return request_each(r);
    case TIDE_REQUEST_STATS:
    case TIDE_REQUEST_PAIRS:
        return request_counts(r);
    case TIDE_REQUEST_METADATA:
        /* A name has one help text, that of whoever has sent it last. To show it for the names that
         * no hidden series has would tell which those are. */
        return TIDE_OK;
    case TIDE_REQUEST_DELAYS: /* They tell the engine that the tenant exists, and no user. */
        return request_unfiltered(r);
    case TIDE_REQUEST_SERIES:
    case TIDE_REQUEST_PUSHDOWN:
        break;
    }
    return tide_diag_err(r->diag, TIDE_ERR_UNSUPPORTED, "the request cannot be restricted");
}

enum tide_err tide__restricted_request(const struct tide_source *source,
                                       const struct tide_source_request *request,
                                       struct tide_query_limits *limits,
                                       struct tide_response_sink sink, struct tide_diag *diag)
{
    struct restricted_request r = {
        .source = source, .request = request, .limits = limits, .sink = sink, .diag = diag};
    enum tide_err err;

    if (!tide_policy_restricts(request->select.tenant))
        return source->request(source->context, request, limits, sink, diag);
    err = tide_query_memory_init(&r.memory, limits);
    if (err == TIDE_OK)
        err = dispatch(&r);
    tide_map_clear(&r.table, NULL);
    tide_buf_deinit(&r.key);
    tide_query_memory_deinit(&r.memory);
    return err;
}

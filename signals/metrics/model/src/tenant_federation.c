/* Reads several tenants as one if a request names them, as in "a|b". Their series get the label
 * __tenant_id__, and matchers for it choose among the tenants. Source: Mimir's documentation,
 * "Tenant federation". */
#include "tide/model/tenant_federation.h"

#include "restricted_source_private.h"

#include "tide/base/mem.h"
#include "tide/labels/policy.h"
#include "tide/model/concat.h"
#include "tide/tenant/tenant.h"

#define LABEL TIDE_SLICE(TIDE_LABEL_TENANT)
/* The new name of such a label that a series has already. */
#define ORIGINAL_LABEL TIDE_SLICE("original___tenant_id__")

/* ---- The tenants of a selection ---- */

struct tenants {
    struct tide_slice list[TIDE_TENANTS_MAX];
    size_t count;
    struct tide_matcher *matchers; /* Matchers for other labels. From tide_mem. */
    size_t matcher_count;
};

static bool is_one(struct tide_slice tenant)
{
    return memchr(tenant.ptr, '|', tenant.len) == NULL;
}

/* Returns whether the matchers for __tenant_id__ choose a tenant that is not in the list yet. */
static bool is_wanted(const struct tenants *tenants, const struct tide_select *select,
                      struct tide_slice tenant)
{
    for (size_t i = 0; i < tenants->count; i++)
        if (tide_slice_eq(tenants->list[i], tenant))
            return false;
    for (size_t i = 0; i < select->matcher_count; i++)
        if (tide_slice_eq(select->matchers[i].name, LABEL) &&
            !tide_matcher_match(&select->matchers[i], tide_policy_tenant_name(tenant)))
            return false;
    return true;
}

/* The caller frees out->matchers. Errors: TIDE_ERR_NO_MEMORY. */
static enum tide_err choose(const struct tide_select *select, struct tenants *out)
{
    struct tide_slice rest = select->tenant, tenant;

    *out = (struct tenants){.count = 0};
    while (tide_tenant_next(&rest, &tenant) && out->count < TIDE_TENANTS_MAX)
        if (is_wanted(out, select, tenant))
            out->list[out->count++] = tenant;
    out->matchers = tide_mem_array(select->matcher_count + 1, sizeof(*out->matchers));
    if (out->matchers == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < select->matcher_count; i++) {
        struct tide_matcher matcher = select->matchers[i];

        if (tide_slice_eq(matcher.name, LABEL))
            continue;
        if (tide_slice_eq(matcher.name, ORIGINAL_LABEL))
            matcher.name = LABEL;
        out->matchers[out->matcher_count++] = matcher;
    }
    return TIDE_OK;
}

/* Returns the selection for one of the tenants. */
static struct tide_select select_of(const struct tide_select *select, const struct tenants *tenants,
                                    size_t i)
{
    struct tide_select one = *select;

    one.tenant = tenants->list[i];
    one.matchers = tenants->matchers;
    one.matcher_count = tenants->matcher_count;
    return one;
}

/* ---- Series ---- */

struct tenants_set {
    struct tide_concat joined;
    struct tide_slice tenants[TIDE_TENANTS_MAX]; /* One for each part. Borrowed from the request. */
};

enum tide_err tide_tenant_federation_labels(struct tide_labels labels, struct tide_slice tenant,
                                            struct tide_arena *arena, struct tide_labels *out)
{
    struct tide_label *pairs = tide_arena_new_array(arena, labels.count + 1, sizeof(*pairs));

    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < labels.count; i++) {
        pairs[i] = labels.pairs[i];
        if (tide_slice_eq(pairs[i].name, LABEL))
            pairs[i].name = ORIGINAL_LABEL;
    }
    pairs[labels.count] = (struct tide_label){LABEL, tenant};
    tide_labels_sort(pairs, labels.count + 1);
    *out = (struct tide_labels){pairs, labels.count + 1};
    return TIDE_OK;
}

static enum tide_err set_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                                struct tide_labels *out)
{
    const struct tenants_set *tenants = (const struct tenants_set *)set;
    const size_t part = tide_concat_locate(&tenants->joined, &i);
    struct tide_series_set *inner = tenants->joined.parts[part];
    enum tide_err err = inner->ops->labels(inner, i, arena, out);

    return err == TIDE_OK ? tide_tenant_federation_labels(*out, tenants->tenants[part], arena, out)
                          : err;
}

static enum tide_err set_label_values(struct tide_series_set *set, size_t first, size_t count,
                                      struct tide_slice name, struct tide_slice *out)
{
    const struct tenants_set *tenants = (const struct tenants_set *)set;

    if (!tide_slice_eq(name, LABEL))
        return tide_concat_label_values(set, first, count,
                                        tide_slice_eq(name, ORIGINAL_LABEL) ? LABEL : name, out);
    for (size_t i = 0; i < count; i++) {
        size_t at = first + i;

        out[i] = tenants->tenants[tide_concat_locate(&tenants->joined, &at)];
    }
    return TIDE_OK;
}

static void set_free(struct tide_series_set *set)
{
    struct tenants_set *tenants = (struct tenants_set *)set;

    tide_concat_deinit(&tenants->joined);
    tide_mem_free(tenants);
}

static const struct tide_series_set_ops set_ops = {.labels = set_labels,
                                                   .label_values = set_label_values,
                                                   .read = tide_concat_read,
                                                   .free = set_free,
                                                   .count = tide_concat_count};

/* Selects the series of each tenant. */
static enum tide_err select_tenants(const struct tide_source *source,
                                    const struct tide_select *select, const struct tenants *tenants,
                                    struct tide_query_limits *limits,
                                    struct tide_series_set **parts, size_t *part_count,
                                    struct tide_diag *diag)
{
    size_t series = 0;
    enum tide_err err = TIDE_OK;

    while (*part_count < tenants->count && err == TIDE_OK) {
        struct tide_select one = select_of(select, tenants, *part_count);

        if (select->limit > 0 && series >= select->limit)
            break;
        if (select->limit > 0)
            one.limit = select->limit - series;
        err = tide__restricted_select(source, &one, limits, &parts[*part_count], diag);
        if (err == TIDE_OK)
            series += parts[(*part_count)++]->count;
    }
    return err;
}

static enum tide_err select_series(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    const struct tide_source *source = context;
    struct tide_series_set **parts;
    struct tenants_set *set;
    struct tenants tenants;
    size_t part_count = 0;
    enum tide_err err;

    if (is_one(select->tenant))
        return tide__restricted_select(source, select, limits, out, diag);
    err = choose(select, &tenants);
    if (err != TIDE_OK)
        return err;
    parts = tide_mem_array(tenants.count + 1, sizeof(struct tide_series_set *));
    set = tide_mem_new(sizeof(*set));
    err = parts == NULL || set == NULL
              ? TIDE_ERR_NO_MEMORY
              : select_tenants(source, select, &tenants, limits, parts, &part_count, diag);
    tide_mem_free(tenants.matchers);
    if (err == TIDE_OK) {
        set->joined.set.ops = &set_ops;
        for (size_t i = 0; i < part_count; i++)
            set->tenants[i] = tide_policy_tenant_name(tenants.list[i]);
        err = tide_concat_init(&set->joined, parts, part_count);
    } else {
        for (size_t i = 0; i < part_count; i++)
            parts[i]->ops->free(parts[i]);
        tide_mem_free(parts);
    }
    if (err == TIDE_OK)
        *out = &set->joined.set;
    else
        tide_mem_free(set);
    return err;
}

/* ---- Other requests ---- */

/* Passes on the responses of one tenant. */
struct relay {
    const struct tide_response_sink *sink;
    struct tide_slice tenant;
    _Atomic bool any; /* There was a response. */
    _Atomic bool failed;
};

static bool add_name(void *context, const union tide_source_response *response)
{
    struct relay *relay = context;

    (void)response;
    atomic_store_explicit(&relay->any, true, memory_order_relaxed);
    return false;
}

static bool pass_text(void *context, const union tide_source_response *response)
{
    struct relay *relay = context;

    atomic_store_explicit(&relay->any, true, memory_order_relaxed);
    if (tide_slice_eq(response->text, LABEL))
        return relay->sink->take(relay->sink->context,
                                 &(union tide_source_response){.text = ORIGINAL_LABEL});
    return relay->sink->take(relay->sink->context, response);
}

static bool pass_exemplar(void *context, const union tide_source_response *response)
{
    struct relay *relay = context;
    union tide_source_response with_tenant = *response;
    struct tide_arena *arena = tide_arena_new(0); /* Several shards may respond concurrently. */
    bool goes_on = arena != NULL &&
                   tide_tenant_federation_labels(response->exemplar.series, relay->tenant, arena,
                                                 &with_tenant.exemplar.series) == TIDE_OK;

    if (goes_on)
        goes_on = relay->sink->take(relay->sink->context, &with_tenant);
    else
        atomic_store_explicit(&relay->failed, true, memory_order_relaxed);
    tide_arena_free(arena);
    return goes_on;
}

/* Sends the request for one tenant. */
static enum tide_err request_one(const struct tide_source *source,
                                 const struct tide_source_request *request,
                                 struct tide_query_limits *limits, struct relay *relay,
                                 struct tide_diag *diag)
{
    const bool for_names = request->kind == TIDE_REQUEST_LABELS && request->name.len == 0;
    const bool for_tenants =
        request->kind == TIDE_REQUEST_LABELS && tide_slice_eq(request->name, LABEL);
    struct tide_source_request inner = *request;
    struct tide_response_sink sink = *relay->sink;
    enum tide_err err;

    if (for_tenants) { /* Only tenants that have matching series. */
        inner.name = TIDE_SLICE(TIDE_LABEL_METRIC);
        sink = (struct tide_response_sink){relay, add_name};
    } else if (for_names) {
        sink = (struct tide_response_sink){relay, pass_text};
    } else if (request->kind == TIDE_REQUEST_LABELS &&
               tide_slice_eq(request->name, ORIGINAL_LABEL)) {
        inner.name = LABEL;
    } else if (request->kind == TIDE_REQUEST_EXEMPLARS) {
        sink = (struct tide_response_sink){relay, pass_exemplar};
    }
    err = tide__restricted_request(source, &inner, limits, sink, diag);
    if (err == TIDE_OK && atomic_load_explicit(&relay->failed, memory_order_relaxed))
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK && atomic_load_explicit(&relay->any, memory_order_relaxed))
        (void)relay->sink->take(
            relay->sink->context,
            &(union tide_source_response){.text = for_tenants ? relay->tenant : LABEL});
    return err;
}

static enum tide_err request_all(void *context, const struct tide_source_request *request,
                                 struct tide_query_limits *limits, struct tide_response_sink sink,
                                 struct tide_diag *diag)
{
    const struct tide_source *source = context;
    struct tenants tenants;
    enum tide_err err;

    /* The ingester that evaluates a pushdown reads all tenants itself, and applies their policies.
     */
    if (request->kind == TIDE_REQUEST_PUSHDOWN)
        return source->request(source->context, request, limits, sink, diag);
    if (is_one(request->select.tenant))
        return tide__restricted_request(source, request, limits, sink, diag);
    err = choose(&request->select, &tenants);
    for (size_t i = 0; i < tenants.count && err == TIDE_OK; i++) {
        struct tide_source_request one = *request;
        struct relay relay = {.sink = &sink, .tenant = tide_policy_tenant_name(tenants.list[i])};

        one.select = select_of(&request->select, &tenants, i);
        err = request_one(source, &one, limits, &relay, diag);
    }
    tide_mem_free(tenants.matchers);
    return err;
}

static enum tide_err changes(void *context, const struct tide_select *select, uint64_t since,
                             const struct tide_query_limits *limits,
                             const struct tide_changes_sink *sink, struct tide_diag *diag)
{
    const struct tide_source *source = context;
    struct tide_slice rest = select->tenant;
    struct tide_select one = *select;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && tide_tenant_next(&rest, &one.tenant)) {
        /* A change of hidden series only makes the cache compute a step again. */
        one.tenant = tide_policy_tenant_name(one.tenant);
        err = source->changes(source->context, &one, since, limits, sink, diag);
    }
    return err;
}

struct tide_source tide_tenant_federation_source(const struct tide_source *source)
{
    return (struct tide_source){.context = (void *)(uintptr_t)source,
                                .select = select_series,
                                .request = request_all,
                                .changes = source->changes == NULL ? NULL : changes};
}

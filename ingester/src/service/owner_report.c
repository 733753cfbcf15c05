/* Serves the requests about the owners in one shard: reports their usage, and logs changes. */
#include "shard_requests_private.h"

#include "shard.pb-c.h"

struct report {
    struct tide_shard *shard;
    const Shard__Request *request;
    struct tide_arena *arena;
    Shard__Response *response;
    struct tide_map tenants; /* Its entries are struct reported_tenant. */
    enum tide_err err;
};

/* Everything in the response is a copy, because the applier goes on before it is sent. */
struct reported_tenant {
    struct tide_map_node node;
    Shard__TenantOwners message;
    uint64_t stored_bytes[TIDE_SIGNALS];
};

struct reported_owner {
    Shard__OwnerUsage message;
    uint64_t items[TIDE_SIGNALS], weights[TIDE_SIGNALS];
};

static enum tide_err add_growth(const struct report *report, struct tide_slice tenant,
                                const struct tide_owner *owner, Shard__OwnerUsage *out)
{
    const struct head *head =
        tide__state_head_find(report->shard->state, TIDE_SIGNAL_METRICS, tenant);
    struct tide_owner_growth growth = {.series = 0};
    enum tide_err err;

    if (head == NULL || head->signal->owners == NULL || owner->series == 0)
        return TIDE_OK;
    err = head->signal->owners->owner_growth(head->data, owner, report->arena, &growth);
    out->growing_metric = tide_proto_bytes(growth.metric);
    out->growing_label = tide_proto_bytes(growth.label);
    out->growing_series = growth.series;
    return err;
}

static enum tide_err describe_owner(const struct report *report, const struct owner_table *table,
                                    const struct tide_shard_limits *limits,
                                    const struct tide_owner *owner, struct reported_owner *copy)
{
    Shard__OwnerUsage *out = &copy->message;

    shard__owner_usage__init(out);
    out->name = tide_proto_bytes(tide_arena_copy(report->arena, owner->node.key));
    out->is_confirmed = owner->is_confirmed;
    out->has_override = owner->has_override;
    out->idle_ms = owner->series > 0 ? 0 : owner->idle_ms;
    out->series = owner->series;
    out->limited_series = tide_owner_limited_series(owner);
    out->series_day_ago = tide__owner_series_day_ago(table, owner);
    out->series_max = tide_owner_series_max(&table->owners.rules, limits, owner->node.key);
    out->new_series = owner->counters.new_series;
    memcpy(copy->items, owner->counters.items, sizeof(copy->items));
    memcpy(copy->weights, owner->counters.weights, sizeof(copy->weights));
    out->n_items = out->n_weights = TIDE_SIGNALS;
    out->items = copy->items;
    out->weights = copy->weights;
    if (out->name.data == NULL)
        return TIDE_ERR_NO_MEMORY;
    return tide_slice_eq(owner->node.key, tide_proto_slice(report->request->growing_owner))
               ? add_growth(report, table->node.key, owner, out)
               : TIDE_OK;
}

static enum tide_err describe_table(const struct report *report, const struct owner_table *table,
                                    Shard__TenantOwners *out)
{
    const struct tide_shard_limits *limits = tide_shard_limits(report->shard, table->node.key);
    const size_t count = table->owners.by_name.count;
    struct reported_owner *copies = tide_arena_new_array(report->arena, count, sizeof(*copies));

    out->since_ms = table->since_ms > 0 ? table->since_ms : 0;
    out->owners = tide_arena_new_array(report->arena, count, sizeof(Shard__OwnerUsage *));
    if (copies == NULL || out->owners == NULL)
        return TIDE_ERR_NO_MEMORY;
    TIDE_MAP_EACH (const struct tide_owner, owner, &table->owners.by_name) {
        struct reported_owner *copy = &copies[out->n_owners];
        const enum tide_err err = describe_owner(report, table, limits, owner, copy);

        if (err != TIDE_OK)
            return err;
        out->owners[out->n_owners++] = &copy->message;
    }
    return TIDE_OK;
}

/* Adds a tenant to the response if it has a label, even if it has no table in this shard. */
static enum tide_err add_tenant(struct report *report, struct tide_slice tenant)
{
    const struct shard_state *state = report->shard->state;
    const struct tide_cost_attribution rules =
        tide_limits_attribution(&state->settings.series, tenant);
    const struct owner_table *table = tide__owner_table(state, tenant);
    struct reported_tenant *entry;
    Shard__TenantOwners *out;

    if (rules.label.len == 0)
        return TIDE_OK;
    entry = tide_arena_new_array(report->arena, 1, sizeof(*entry));
    if (entry == NULL)
        return TIDE_ERR_NO_MEMORY;
    out = &entry->message;
    shard__tenant_owners__init(out);
    out->tenant = tide_proto_bytes(tide_arena_copy(report->arena, tenant));
    out->label = tide_proto_bytes(tide_arena_copy(report->arena, rules.label));
    out->owners_max = rules.owners_max;
    out->series_max = tide_shard_limits(report->shard, tenant)->series_max;
    out->n_stored_bytes = TIDE_SIGNALS;
    out->stored_bytes = entry->stored_bytes;
    if (out->tenant.data == NULL || out->label.data == NULL ||
        tide_map_insert(&report->tenants, &entry->node, tide_proto_slice(out->tenant)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    report->response->owners[report->response->n_owners++] = out;
    return table == NULL ? TIDE_OK : describe_table(report, table, out);
}

static void add_stored_bytes(struct report *report)
{
    const struct catalog *blocks = &report->shard->state->blocks;
    struct reported_tenant *entry = NULL;

    for (size_t i = 0; report->tenants.count > 0 && i < blocks->count; i++) {
        const struct tide_block_entry *block = tide__catalog_at(blocks, i);

        /* The blocks of a tenant follow each other. */
        if (i == 0 || !tide_slice_eq(block->tenant, tide__catalog_at(blocks, i - 1)->tenant))
            entry = tide_map_get(&report->tenants, block->tenant);
        if (entry != NULL)
            entry->stored_bytes[block->signal] += tide_block_part(block, block->bytes);
    }
}

/* Runs on the loop thread of the shard's group, between two applies. */
static void fill_report(void *context, uint64_t applied)
{
    struct report *report = context;
    const struct shard_state *state = report->shard->state;
    const struct tide_slice tenant = tide_proto_slice(report->request->tenant);

    (void)applied;
    /* That of a retired state is one that no reader expects. */
    report->response->routing_epoch = state->routing_epoch;
    report->response->owners = tide_arena_new_array(report->arena, state->owner_tables.count + 1,
                                                    sizeof(Shard__TenantOwners *));
    if (report->response->owners == NULL) {
        report->err = TIDE_ERR_NO_MEMORY;
        return;
    }
    if (tenant.len > 0)
        report->err = add_tenant(report, tenant);
    else
        TIDE_MAP_EACH (const struct owner_table, table, &state->owner_tables)
            if (report->err == TIDE_OK)
                report->err = add_tenant(report, table->node.key);
    add_stored_bytes(report);
    tide_map_clear(&report->tenants, NULL);
}

enum tide_err tide__handle_owner_usage(struct request_call *call)
{
    struct tide_ingester *ingester = call->ingester;
    const Shard__Request *request = call->request;
    struct report report = {.request = request, .arena = call->arena, .response = call->response};
    struct shard_state *confirmed = NULL;
    enum tide_err err;

    if (request->shard >= ingester->shard_count)
        return tide_diag_err(call->diag, TIDE_ERR_UNAVAILABLE, "the shard is not known yet");
    /* The replica must have all acknowledged writes, or counters would seem to go back. */
    err = tide__confirmed_state(ingester, request->shard, &confirmed, call->diag);
    if (err != TIDE_OK)
        return err;
    tide__state_unref(confirmed);
    report.shard = tide__shard_use(ingester, request->shard);
    if (report.shard == NULL)
        return TIDE_ERR_NOT_LEADER;
    err = tide_raft_group_call(report.shard->group, fill_report, &report);
    tide__shard_release(report.shard);
    return err == TIDE_OK ? report.err : err;
}

enum tide_err tide__handle_owner_changes(struct request_call *call)
{
    const Shard__Request *request = call->request;
    struct tide_buf item = {0};
    struct tide_shard *shard;
    enum tide_err err;

    if (request->owner_changes == NULL)
        return tide_diag_err(call->diag, TIDE_ERR_CORRUPT, "the request has no changes of owners");
    shard = tide__shard_use(call->ingester, request->shard);
    if (shard == NULL)
        return TIDE_ERR_NOT_LEADER;
    tide__item_write(TIDE__ITEM_OWNERS, request->owner_changes, &item);
    err = tide__shard_propose_wait(shard, &item, NULL);
    tide__shard_release(shard);
    return err;
}

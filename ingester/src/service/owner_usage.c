/* Gathers the usage of owners from the shards, for the API and for the coordinator. */
#include "owner_totals_private.h"
#include "service_private.h"

#include "tide/base/clock.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* The API waits this long for an election or a split, */
#define GET_MS 10000
/* and pauses this long before it begins again. */
#define GET_PAUSE_MS 100
/* The coordinator waits this long for one shard. Its next round is the retry. */
#define ROUND_SHARD_MS 3000

struct gathering {
    const struct tide_shard_client *client;
    struct tide_routing routing;
    Shard__Request request;
    struct owner_totals totals;
    uint32_t *shards; /* Room for those of one tenant. */
};

static enum tide_err gathering_init(struct gathering *gathering,
                                    const struct tide_shard_client *client,
                                    struct tide_arena *arena, struct tide_diag *diag)
{
    *gathering = (struct gathering){
        .client = client, .routing = tide_shard_client_routing(client), .totals = {.arena = arena}};
    shard__request__init(&gathering->request);
    gathering->request.ask = SHARD__REQUEST__METHOD__OWNER_USAGE;
    if (gathering->routing.shard_count == 0)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "there is no cluster map yet");
    gathering->shards =
        tide_arena_new_array(arena, gathering->routing.shard_count, sizeof(*gathering->shards));
    return gathering->shards == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* Fills gathering->shards with those of a tenant, and returns their number. */
static uint32_t list_shards(struct gathering *gathering, struct tide_slice tenant)
{
    return tide_routing_tenant_shards(&gathering->routing, tide_tenant_hash(tenant),
                                      gathering->shards);
}

/* Adds the report of one shard to the totals, and its number of tenants to *reported. */
static enum tide_err gather_shard(struct gathering *gathering, uint32_t shard, int64_t deadline_ms,
                                  size_t *reported, struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Response *response = NULL;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    gathering->request.shard = shard;
    if (arena != NULL)
        err = tide_shard_call(gathering->client, &gathering->request, deadline_ms, arena, &response,
                              diag);
    /* With another range than in the routing, a half of a split would be missed or count twice. */
    if (err == TIDE_OK && response->routing_epoch != tide_routing_epoch(&gathering->routing, shard))
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "shard %u is being split", shard);
    for (size_t i = 0; err == TIDE_OK && i < response->n_owners; i++) {
        err = tide__owner_totals_add(&gathering->totals, response->owners[i]);
        ++*reported;
    }
    tide_arena_free(arena);
    return err;
}

/* ---- One tenant ---- */

static enum tide_err gather_tenant(struct gathering *gathering, struct tide_slice tenant,
                                   int64_t deadline_ms, struct tide_tenant_owners *out,
                                   struct tide_diag *diag)
{
    const uint32_t count = list_shards(gathering, tenant);
    struct tenant_totals *totals;
    size_t reported = 0;
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && i < count; i++)
        err = gather_shard(gathering, gathering->shards[i], deadline_ms, &reported, diag);
    totals = tide_map_get(&gathering->totals.tenants, tenant);
    if (err != TIDE_OK || totals == NULL)
        return err;
    if (reported != count || totals->has_other_label)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "the label for cost attribution is being changed");
    err = tide__tenant_totals_finish(totals, count, gathering->totals.arena);
    if (err == TIDE_OK)
        *out = totals->result;
    return err;
}

enum tide_err tide_owner_usage_get(const struct tide_shard_client *client, struct tide_slice tenant,
                                   struct tide_slice growing_owner, struct tide_arena *arena,
                                   struct tide_tenant_owners *out, struct tide_diag *diag)
{
    const int64_t deadline_ms = tide_clock_mono_ms() + GET_MS;

    *out = (struct tide_tenant_owners){.tenant = tenant};
    while (true) {
        struct tide_diag cause = {{0}};
        struct gathering gathering;
        enum tide_err err;

        tide_arena_reset(arena);
        err = gathering_init(&gathering, client, arena, &cause);
        gathering.request.tenant = tide_proto_bytes(tenant);
        gathering.request.growing_owner = tide_proto_bytes(growing_owner);
        if (err == TIDE_OK)
            err = gather_tenant(&gathering, tenant, deadline_ms, out, &cause);
        tide__owner_totals_deinit(&gathering.totals);
        if (err == TIDE_OK)
            return TIDE_OK;
        if ((err != TIDE_ERR_UNAVAILABLE && err != TIDE_ERR_STALE_ROUTING) ||
            tide_clock_mono_ms() + GET_PAUSE_MS >= deadline_ms)
            return tide_diag_err(diag, err, "failed to get the usage of owners: %s",
                                 cause.text[0] != '\0' ? cause.text : tide_err_text(err));
        tide_clock_sleep_ms(GET_PAUSE_MS);
    }
}

/* ---- The coordinator ---- */

static bool has_label(const struct tide_limits_table *table)
{
    bool has = table->attribution.label.len > 0;

    for (size_t i = 0; !has && i < table->count; i++)
        has = table->tenants[i].attribution.label.len > 0;
    return has;
}

bool tide_ingester_coordinates_owners(struct tide_ingester *ingester)
{
    struct desired_settings *desired = tide__desired_settings_use(ingester);
    const bool has_owners = has_label(&desired->options.limits);
    uint32_t node = 0;

    tide__desired_settings_unref(desired);
    if (!has_owners)
        return false;
    if (ingester->replicas == NULL)
        return true;
    for (uint32_t shard = 0; node == 0 && shard < ingester->shard_count; shard++)
        node = tide__quotas_leader(ingester, shard);
    return node != 0 && node == ingester->cluster.node;
}

struct round_shard {
    bool has_responded;
    Store__OwnerChanges changes;
    size_t changes_capacity, changes_bytes;
};

struct round {
    struct gathering gathering;
    const struct tide_worker *worker;
    struct round_shard *shards;
    bool is_incomplete;
};

/* Returns whether a request to a shard is worth waiting for. */
static bool may_call(const struct round *round, uint32_t shard)
{
    struct tide_cluster_view *view = round->gathering.client->view;

    if (round->worker != NULL && tide_worker_stopping(round->worker))
        return false;
    return view == NULL || !tide_cluster_view_is_leaderless(view, shard);
}

static void gather_all(struct round *round)
{
    for (uint32_t shard = 0; shard < round->gathering.routing.shard_count; shard++) {
        const int64_t deadline_ms = tide_clock_mono_ms() + ROUND_SHARD_MS;
        size_t reported = 0;

        store__owner_changes__init(&round->shards[shard].changes);
        round->shards[shard].has_responded =
            may_call(round, shard) &&
            gather_shard(&round->gathering, shard, deadline_ms, &reported, NULL) == TIDE_OK;
        round->is_incomplete = round->is_incomplete || !round->shards[shard].has_responded;
    }
}

static enum tide_err add_changes(struct round_shard *shard, const struct tenant_totals *tenant)
{
    void *list = shard->changes.tenants;
    enum tide_err err;

    if (shard->changes_bytes >= tide_knobs.owner_shard_changes_bytes)
        return TIDE_OK;
    err = tide_mem_grow(&list, &shard->changes_capacity, shard->changes.n_tenants + 1,
                        sizeof(Store__TenantOwnerChanges *));
    if (err != TIDE_OK)
        return err;
    shard->changes.tenants = list;
    shard->changes.tenants[shard->changes.n_tenants++] = tenant->changes;
    shard->changes_bytes += tenant->changes_bytes + tenant->node.key.len;
    return TIDE_OK;
}

/* Ranks the owners of a tenant if all its shards have responded, and plans their changes. */
static enum tide_err finish_tenant(struct round *round, struct tenant_totals *tenant)
{
    struct gathering *gathering = &round->gathering;
    const uint32_t count = list_shards(gathering, tenant->node.key);
    enum tide_err err;

    if (tenant->has_other_label)
        return TIDE_OK;
    for (uint32_t i = 0; i < count; i++)
        if (!round->shards[gathering->shards[i]].has_responded)
            return TIDE_OK;
    err = tide__tenant_totals_finish(tenant, count, gathering->totals.arena);
    for (uint32_t i = 0; err == TIDE_OK && tenant->changes != NULL && i < count; i++)
        err = add_changes(&round->shards[gathering->shards[i]], tenant);
    return err;
}

static void send_changes(struct round *round, uint32_t shard)
{
    struct tide_diag ignored = {{0}};
    Shard__Request request;

    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__OWNER_CHANGES;
    request.shard = shard;
    request.owner_changes = &round->shards[shard].changes;
    if (request.owner_changes->n_tenants == 0)
        return;
    if (!may_call(round, shard) ||
        tide_shard_call(round->gathering.client, &request, tide_clock_mono_ms() + ROUND_SHARD_MS,
                        NULL, NULL, &ignored) != TIDE_OK)
        round->is_incomplete = true;
}

static enum tide_err run_round(struct round *round, tide_tenant_owners_sink sink, void *context)
{
    const struct tide_map *tenants = &round->gathering.totals.tenants;
    enum tide_err err = TIDE_OK;

    gather_all(round);
    TIDE_MAP_EACH (struct tenant_totals, tenant, tenants)
        if (err == TIDE_OK)
            err = finish_tenant(round, tenant);
    for (uint32_t shard = 0; shard < round->gathering.routing.shard_count; shard++) {
        send_changes(round, shard);
        tide_mem_free(round->shards[shard].changes.tenants);
    }
    TIDE_MAP_EACH (const struct tenant_totals, tenant, tenants)
        if (tenant->result.owners != NULL)
            sink(context, &tenant->result);
    return err == TIDE_OK && round->is_incomplete ? TIDE_ERR_UNAVAILABLE : err;
}

enum tide_err tide_owners_coordinate(const struct tide_shard_client *client,
                                     const struct tide_worker *worker, tide_tenant_owners_sink sink,
                                     void *context)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct round round = {.worker = worker};
    enum tide_err err;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = gathering_init(&round.gathering, client, arena, NULL);
    if (err == TIDE_OK) {
        round.shards =
            tide_arena_new_array(arena, round.gathering.routing.shard_count, sizeof(*round.shards));
        err = round.shards == NULL ? TIDE_ERR_NO_MEMORY : run_round(&round, sink, context);
    }
    tide__owner_totals_deinit(&round.gathering.totals);
    tide_arena_free(arena);
    return err;
}

#include "tide/compact/metadata_backup.h"

#include "tide/base/clock.h"
#include "tide/base/compare.h"
#include "tide/base/mem.h"
#include "tide/proto/proto.h"
#include "tide/signal/push_group.h"
#include "tide/signal/tenant_routing.h"

#include "backup.pb-c.h"

#include <stdlib.h>

/* Limit for reading the metadata or the exemplars of a tenant. */
#define REQUEST_MS 120000
/* A push ends when it has this size, so that requests stay small. */
#define PUSH_BYTES (256u << 10)

static enum tide_err query(const struct tide_metadata_store *store, struct tide_slice tenant,
                           enum tide_request_kind what, struct tide_response_sink sink,
                           struct tide_diag *diag)
{
    const struct tide_source_request source_request = {
        .kind = what, .select = {.tenant = tenant, .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX}};
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + REQUEST_MS};

    return store->source->request(store->source->context, &source_request, &limits, sink, diag);
}

/* A push that is being filled. */
struct open_push {
    struct tide_push_builder builder;
    struct tide_hash128 last; /* The identity of its last series. */
};

/* Adds an exemplar, and its series unless that is the last one. */
static void add_exemplar(struct open_push *f, struct tide_hash128 identity,
                         struct tide_labels series, const struct tide_exemplar *exemplar)
{
    if (f->builder.series_count == 0 || !tide_hash128_eq(f->last, identity))
        (void)tide_push_add_series(&f->builder, identity, series);
    f->last = identity;
    tide_push_add_exemplar(&f->builder, TIDE_PUSH_NEW | (f->builder.series_count - 1), exemplar);
}

/* ---- Making a backup ---- */

struct writing {
    struct tide_slice tenant;
    uint64_t identity_seed;
    struct open_push push;
    struct tide_buf *out;
    enum tide_err err;
};

static void end_push(struct writing *w)
{
    Backup__Backup message = BACKUP__BACKUP__INIT;
    struct tide_buf encoded = {0};
    ProtobufCBinaryData push;

    if (w->err != TIDE_OK || tide_push_builder_empty(&w->push.builder))
        return;
    w->err = tide_push_encode(&w->push.builder, w->tenant, 0, &encoded);
    push = tide_proto_bytes(tide_buf_view(&encoded));
    message.n_pushes = 1;
    message.pushes = &push;
    tide_proto_write(&message, w->out);
    tide_buf_deinit(&encoded);
    tide_push_builder_reset(&w->push.builder);
}

/* Ends the push if it is large enough. Returns whether more may be added. */
static bool end_if_full(struct writing *w)
{
    const struct tide_push_builder *b = &w->push.builder;

    if (b->series.len + b->exemplars.len + b->metadata.len >= PUSH_BYTES)
        end_push(w);
    return w->err == TIDE_OK;
}

static bool take_metadata(void *context, const union tide_source_response *answer)
{
    struct writing *w = context;

    tide_push_add_metadata(&w->push.builder, &answer->metadata);
    return end_if_full(w);
}

static bool take_exemplar(void *context, const union tide_source_response *answer)
{
    struct writing *w = context;
    const struct tide_labels series = answer->exemplar.series;

    add_exemplar(&w->push, tide_labels_identity(w->tenant, series, w->identity_seed), series,
                 &answer->exemplar.exemplar);
    return end_if_full(w);
}

enum tide_err tide_metadata_backup(const struct tide_metadata_store *store,
                                   struct tide_slice tenant, struct tide_buf *out,
                                   struct tide_diag *diag)
{
    struct writing w = {.tenant = tenant, .identity_seed = store->identity_seed, .out = out};
    enum tide_err err = query(store, tenant, TIDE_REQUEST_METADATA,
                              (struct tide_response_sink){&w, take_metadata}, diag);

    if (err == TIDE_OK)
        err = query(store, tenant, TIDE_REQUEST_EXEMPLARS,
                    (struct tide_response_sink){&w, take_exemplar}, diag);
    end_push(&w);
    tide_push_builder_deinit(&w.push.builder);
    return err == TIDE_OK ? w.err : err;
}

/* ---- Restoring ---- */

/* The names of the metrics that have metadata. */
struct names {
    struct tide_arena *arena;
    struct tide_buf list; /* struct tide_slice */
};

static bool take_name(void *context, const union tide_source_response *answer)
{
    struct names *names = context;
    const struct tide_slice name = tide_arena_copy(names->arena, answer->metadata.metric);

    names->list.failed = names->list.failed || name.ptr == NULL;
    tide_buf_add(&names->list, &name, sizeof(name));
    return !names->list.failed;
}

/* The pushes of a restore. */
struct pushes {
    struct tide_tenant_routing routing;
    struct open_push *list; /* One for each of its shards. */
};

static struct open_push *push_of(const struct pushes *pushes, struct tide_hash128 identity)
{
    return &pushes->list[tide_tenant_routing_find(&pushes->routing, tide_identity_key(identity))];
}

/* Adds the metadata that the tenant lacks, each to the shard of its metric's name. */
static enum tide_err route_metadata(const struct tide_metadata_store *store,
                                    const struct tide_push *push, struct tide_arena *arena,
                                    const struct pushes *pushes, struct tide_diag *diag)
{
    struct names names = {.arena = arena};
    size_t count;
    enum tide_err err = query(store, push->tenant, TIDE_REQUEST_METADATA,
                              (struct tide_response_sink){&names, take_name}, diag);

    if (err == TIDE_OK)
        err = tide_buf_ok(&names.list);
    count = err == TIDE_OK ? names.list.len / sizeof(struct tide_slice) : 0;
    tide_sort(names.list.ptr, count, sizeof(struct tide_slice), tide_compare_slices);
    for (uint32_t i = 0; err == TIDE_OK && i < push->metadata_count; i++) {
        const struct tide_label name = {TIDE_SLICE(TIDE_LABEL_METRIC), push->metadata[i].metric};
        const struct tide_hash128 identity = tide_labels_identity(
            push->tenant, (struct tide_labels){&name, 1}, store->identity_seed);

        if (count == 0 || bsearch(&name.value, names.list.ptr, count, sizeof(struct tide_slice),
                                  tide_compare_slices) == NULL)
            tide_push_add_metadata(&push_of(pushes, identity)->builder, &push->metadata[i]);
    }
    tide_buf_deinit(&names.list);
    return err;
}

static enum tide_err route_exemplars(const struct tide_metadata_store *store,
                                     const struct tide_push *push, const struct pushes *pushes,
                                     struct tide_diag *diag)
{
    struct tide_labels series = {NULL, 0};
    struct tide_hash128 identity = {0, 0};
    uint64_t series_count = 0;

    for (uint32_t i = 0; i < push->exemplar_count; i++) {
        const uint32_t ref = push->exemplars[i].ref;

        /* Each series comes once, so the pushes for the shards are no larger than this one. */
        if (i == 0 || ref != push->exemplars[i - 1].ref) {
            if (ref != (TIDE_PUSH_NEW | series_count) ||
                !tide_push_labels_are_valid(push->series[series_count].labels))
                return tide_diag_err(diag, TIDE_ERR_INVALID, "exemplar %u has an invalid series",
                                     i);
            series = push->series[series_count++].labels;
            identity = tide_labels_identity(push->tenant, series, store->identity_seed);
        }
        add_exemplar(push_of(pushes, identity), identity, series, &push->exemplars[i].exemplar);
    }
    return TIDE_OK;
}

static enum tide_err send_all(const struct tide_push_sink *sink, struct tide_slice tenant,
                              const struct pushes *pushes)
{
    struct tide_push_group group;
    enum tide_err err = TIDE_OK, failure;

    tide_push_group_begin(&group, sink);
    for (uint32_t i = 0; err == TIDE_OK && i < pushes->routing.count; i++) {
        struct tide_buf bytes = {0};

        if (tide_push_builder_empty(&pushes->list[i].builder))
            continue;
        err = tide_push_encode(&pushes->list[i].builder, tenant, tide_clock_wall_ms(), &bytes);
        if (err == TIDE_OK)
            tide_push_group_send(&group, pushes->routing.shards[i].shard, &bytes, NULL, NULL);
        else
            tide_buf_deinit(&bytes);
    }
    failure = tide_push_group_wait(&group);
    if (failure == TIDE_ERR_STALE_ROUTING &&
        !tide_push_await_routing(sink, pushes->routing.version))
        failure = TIDE_ERR_UNAVAILABLE;
    return err != TIDE_OK ? err : failure;
}

/* Errors: TIDE_ERR_STALE_ROUTING if a shard was split; there is a newer routing then. */
static enum tide_err restore_once(const struct tide_metadata_store *store,
                                  const struct tide_push *push, struct tide_arena *arena,
                                  struct tide_diag *diag)
{
    struct pushes pushes = {.list = NULL};
    enum tide_err err = tide_tenant_routing_init(store->sink->routing(store->sink->context),
                                                 push->tenant, &pushes.routing);

    if (err != TIDE_OK)
        return err;
    pushes.list = tide_mem_array(pushes.routing.count, sizeof(*pushes.list));
    if (pushes.list == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK && push->metadata_count > 0)
        err = route_metadata(store, push, arena, &pushes, diag);
    if (err == TIDE_OK)
        err = route_exemplars(store, push, &pushes, diag);

    if (err == TIDE_OK)
        err = send_all(store->sink, push->tenant, &pushes);
    for (uint32_t i = 0; pushes.list != NULL && i < pushes.routing.count; i++)
        tide_push_builder_deinit(&pushes.list[i].builder);
    tide_mem_free(pushes.list);
    tide_tenant_routing_deinit(&pushes.routing);
    return err;
}

enum tide_err tide_metadata_restore(const struct tide_metadata_store *store,
                                    struct tide_slice tenant, struct tide_slice bytes,
                                    struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(2 * TIDE_PUSH_DECODED_BYTES_MAX);
    struct tide_push push = {.metadata_count = 0};
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : tide_push_decode(bytes, arena, &push);

    if (err == TIDE_ERR_CORRUPT) /* The sender is at fault, not this store. */
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "the body is not a push");
    push.tenant = tenant;
    if (err == TIDE_OK)
        do
            err = restore_once(store, &push, arena, diag);
        while (err == TIDE_ERR_STALE_ROUTING);
    tide_arena_free(arena);
    return err;
}

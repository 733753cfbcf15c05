#include "request_private.h"

#include "tide/base/mem.h"
#include "tide/proto/proto.h"

#include "logs.pb-c.h"

enum tide_err tide__request_write(const struct tide__request *request, struct tide_buf *out)
{
    Logs__Query query;

    logs__query__init(&query);
    query.names = tide_mem_array(request->name_count, sizeof(*query.names));
    if (query.names == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (; query.n_names < request->name_count; query.n_names++)
        query.names[query.n_names] = tide_proto_bytes(request->names[query.n_names]);
    query.kind = (Logs__Query__Kind)request->kind;
    query.expr = tide_proto_bytes(request->expr);
    query.start_ns = request->start_ns;
    query.end_ns = request->end_ns;
    query.step_ns = request->step_ns;
    query.step_count = request->step_count;
    query.threads_max = request->threads_max;
    query.is_federated = request->is_federated;
    query.no_cache = request->no_cache;
    query.limit = request->limit;
    query.forward = request->forward;
    query.is_tail = request->is_tail;
    query.received_from_ms = request->received_from_ms;
    query.key = request->key;
    query.sample_bytes = request->sample_bytes;
    query.lists_only = request->lists_only;
    tide_proto_write(&query, out);
    tide_mem_free(query.names);
    return tide_buf_ok(out);
}

/* Checks what the querier has checked already. The windows of an aggregation are checked later. */
static bool is_valid(const Logs__Query *query)
{
    if (query->kind == LOGS__QUERY__KIND__AGGREGATE)
        return true;
    if (query->start_ns < 0 || query->end_ns < query->start_ns || query->received_from_ms < 0 ||
        query->received_from_ms > INT64_MAX / TIDE_NS_PER_MS)
        return false;
    if (query->kind == LOGS__QUERY__KIND__HITS)
        return query->limit > 0 && query->limit <= TIDE_LOGS_LIMIT_MAX;
    return query->step_count == 0 ||
           (query->step_ns > 0 && query->step_count <= TIDE_LOGS_VOLUME_STEPS_MAX &&
            query->step_count == (query->end_ns - query->start_ns - 1) / query->step_ns + 1);
}

enum tide_err tide__request_read(struct tide_slice message, struct tide_arena *arena,
                                 struct tide__request *out)
{
    enum tide_err err;
    const Logs__Query *query = tide_proto_read(&logs__query__descriptor, message, arena, &err);
    struct tide_slice *names;

    if (query == NULL)
        return err;
    if ((unsigned)query->kind > TIDE__PATTERNS || query->key > TIDE_LOGS_BY_NAME)
        return TIDE_ERR_UNSUPPORTED;
    if (!is_valid(query))
        return TIDE_ERR_CORRUPT;
    names = tide_arena_new_array(arena, query->n_names, sizeof(*names));
    if (names == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < query->n_names; i++)
        names[i] = tide_proto_slice(query->names[i]);
    *out = (struct tide__request){.kind = (enum tide__kind)query->kind,
                                  .expr = tide_proto_slice(query->expr),
                                  .start_ns = query->start_ns,
                                  .end_ns = query->end_ns,
                                  .step_ns = query->step_ns,
                                  .step_count = query->step_count,
                                  .threads_max = query->threads_max,
                                  .is_federated = query->is_federated != 0,
                                  .no_cache = query->no_cache != 0,
                                  .limit = query->limit,
                                  .forward = query->forward != 0,
                                  .is_tail = query->is_tail != 0,
                                  .received_from_ms = query->received_from_ms,
                                  .key = (enum tide_logs_volume_key)query->key,
                                  .names = names,
                                  .name_count = query->n_names,
                                  .sample_bytes = query->sample_bytes,
                                  .lists_only = query->lists_only != 0};
    return TIDE_OK;
}

enum tide_err tide__labels_read(struct tide_slice packed, struct tide_arena *arena,
                                struct tide_labels *out)
{
    struct tide_reader in = tide_reader(packed);
    const size_t count = tide_get_count(&in, 2);
    struct tide_label *pairs = tide_arena_new_array(arena, count, sizeof(*pairs));

    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        pairs[i].name = tide_get_bytes(&in);
        pairs[i].value = tide_get_bytes(&in);
        if (i > 0 && tide_slice_cmp(pairs[i - 1].name, pairs[i].name) >= 0)
            tide_get_fail(&in);
    }
    *out = (struct tide_labels){pairs, count};
    return tide_get_end(&in);
}

int tide__packed_labels_cmp(struct tide_slice a, struct tide_slice b)
{
    struct tide_reader x = tide_reader(a), y = tide_reader(b);

    (void)tide_get_uvarint(&x);
    (void)tide_get_uvarint(&y);
    while (x.rest.len > 0 && y.rest.len > 0) {
        const int order = tide_slice_cmp(tide_get_bytes(&x), tide_get_bytes(&y));

        if (order != 0)
            return order;
    }
    return (x.rest.len > 0) - (y.rest.len > 0);
}

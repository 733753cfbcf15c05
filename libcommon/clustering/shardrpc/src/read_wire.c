#include "read_wire_private.h"

#include "error_codes_private.h"

#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/codec/protobuf.h"

/* ---- Requests ---- */

static bool consistency_write(const struct tide_read_consistency *from, Read__Request *out)
{
    out->consistency = from->consistency;
    out->staleness_ms_max = (uint64_t)from->staleness_ms_max;
    if (from->after_count == 0)
        return true;
    out->n_after = out->n_shards;
    out->after = tide_mem_array(out->n_shards, sizeof(*out->after));
    for (size_t i = 0; out->after != NULL && i < out->n_shards; i++)
        out->after[i] = tide_read_consistency_index(from, out->shards[i]);
    return out->after != NULL;
}

static bool ranges_write(const struct tide_shard_range *ranges, Read__Request *out)
{
    out->n_ranges = 3 * out->n_shards;
    out->ranges = tide_mem_array(out->n_ranges, sizeof(*out->ranges));
    for (size_t i = 0; out->ranges != NULL && i < out->n_shards; i++) {
        out->ranges[3 * i] = ranges[i].first;
        out->ranges[3 * i + 1] = ranges[i].last;
        out->ranges[3 * i + 2] = (uint64_t)ranges[i].keys.first << 32 | ranges[i].keys.last;
    }
    return out->ranges != NULL;
}

enum tide_err tide__read_request_write(const struct tide_read_fanout *fanout,
                                       const struct tide__read_call_options *options,
                                       struct tide_buf *out)
{
    const struct tide_query_limits *limits = fanout->limits;
    const struct tide_trace_context none = {.span = 0};
    const struct tide_trace_context *from = limits == NULL ? &none : &limits->trace;
    uint64_t trace[3] = {from->id[0], from->id[1], from->span};
    Read__Request request = READ__REQUEST__INIT;

    request.signal = fanout->signal;
    request.tenant = tide_proto_bytes(fanout->tenant);
    request.n_shards = options->shard_count;
    request.shards = (uint32_t *)(uintptr_t)options->shards;
    request.catalog = fanout->catalog != NULL;
    request.timeout_ms = options->timeout_ms;
    request.memory_bytes_max = options->memory_bytes_max;
    request.anywhere = options->anywhere;
    request.accepts_waiting = true;
    request.read_process = options->read_process;
    request.read_number = options->read_number;
    request.n_trace = tide_trace_is_recorded(from) ? 3 : 0;
    request.trace = trace;
    if (limits != NULL) {
        request.series_max = limits->series_max;
        request.samples_max = limits->samples_max;
        request.is_rule =
            limits->consumer != NULL && limits->consumer->priority == TIDE_MEMORY_RULE;
        if (limits->read_consistency != NULL &&
            !consistency_write(limits->read_consistency, &request))
            return TIDE_ERR_NO_MEMORY;
    }
    if (options->ranges != NULL && !ranges_write(options->ranges, &request)) {
        tide_mem_free(request.after);
        return TIDE_ERR_NO_MEMORY;
    }
    tide_proto_write(&request, out);
    tide_mem_free(request.ranges);
    tide_mem_free(request.after);
    tide_buf_slice(out, fanout->query); /* Concatenated messages decode as one. */
    return tide_buf_ok(out);
}

static bool is_valid(const Read__Request *request)
{
    for (size_t i = 1; i < request->n_shards; i++)
        if (request->shards[i] <= request->shards[i - 1])
            return false;
    return request->n_shards > 0 && request->consistency <= TIDE_CONSISTENCY_ANY &&
           request->staleness_ms_max <= INT64_MAX &&
           (request->n_ranges == 0 || request->n_ranges == 3 * request->n_shards) &&
           (request->n_after == 0 || request->n_after == request->n_shards);
}

enum tide_err tide__read_request_read(struct tide_slice bytes, struct tide_arena *arena,
                                      const Read__Request **out,
                                      struct tide_read_consistency *consistency)
{
    enum tide_err err = TIDE_OK;
    const Read__Request *request = tide_proto_read(&read__request__descriptor, bytes, arena, &err);
    struct tide_log_position *after;

    if (request == NULL)
        return err;
    if (!is_valid(request))
        return TIDE_ERR_CORRUPT;
    after = tide_arena_new_array(arena, request->n_after, sizeof(*after));
    if (after == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < request->n_after; i++)
        after[i] = (struct tide_log_position){request->shards[i], request->after[i]};
    *consistency =
        (struct tide_read_consistency){.consistency = (enum tide_consistency)request->consistency,
                                       .staleness_ms_max = (int64_t)request->staleness_ms_max,
                                       .after = after,
                                       .after_count = request->n_after};
    *out = request;
    return TIDE_OK;
}

enum tide_err tide__read_expected(const Read__Request *request, struct tide_arena *arena,
                                  struct tide_query_shards *out)
{
    const size_t count = request->n_ranges / 3;
    struct tide_shard_range *ranges = tide_arena_new_array(arena, count, sizeof(*ranges));

    if (ranges == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        const uint64_t *range = &request->ranges[3 * i];

        ranges[i] = (struct tide_shard_range){
            range[0], range[1], {(uint32_t)(range[2] >> 32), (uint32_t)range[2]}};
    }
    *out = (struct tide_query_shards){request->shards, ranges, count};
    return TIDE_OK;
}

/* ---- Responses ---- */

Read__Response__PartCase tide__read_part_of(struct tide_slice message)
{
    static const Read__Response__PartCase parts[] = {READ__RESPONSE__PART_MISSING,
                                                     READ__RESPONSE__PART_CATALOG,
                                                     READ__RESPONSE__PART_INCOMPLETE};

    for (size_t i = 0; message.len > 0 && i < sizeof(parts) / sizeof(parts[0]); i++)
        if (message.ptr[0] == TIDE_WIRE_TAG((unsigned)parts[i], TIDE_WIRE_BYTES))
            return parts[i];
    return READ__RESPONSE__PART__NOT_SET;
}

struct tide_reader tide__read_responses_of(struct tide_slice message)
{
    struct tide_reader r = tide_reader(message);
    const uint8_t kind = tide_get_byte(&r);

    if (kind == TIDE__READ_SMALL)
        return tide_reader(tide_get_bytes(&r));
    return kind == TIDE__READ_RESPONSES ? r : tide_reader(TIDE_SLICE(""));
}

void tide__read_missing_write(uint32_t shard, enum tide_err why, const char *detail,
                              struct tide_buf *out)
{
    Read__Response response = READ__RESPONSE__INIT;
    Read__Missing missing;

    read__missing__init(&missing); /* The macro would refer to protobuf-c, which only proto/ may. */
    response.part_case = READ__RESPONSE__PART_MISSING;
    response.missing = &missing;
    missing.shard = shard;
    missing.error = tide__error_code(why);
    missing.detail = (char *)(uintptr_t)(detail == NULL ? "" : detail);
    tide_proto_write_sized(&response, out);
}

void tide__read_incomplete_write(struct tide_buf *out)
{
    Read__Response response = READ__RESPONSE__INIT;

    response.part_case = READ__RESPONSE__PART_INCOMPLETE;
    response.incomplete = tide_proto_bytes(TIDE_SLICE(""));
    tide_proto_write_sized(&response, out);
}

void tide__read_catalog_write(struct tide_slice catalog, struct tide_buf *out)
{
    Read__Response response = READ__RESPONSE__INIT;

    response.part_case = READ__RESPONSE__PART_CATALOG;
    response.catalog = tide_proto_bytes(catalog);
    tide_proto_write_sized(&response, out);
}

#include "wire_private.h"

#include "tide/base/number.h"

/* Flags of a request. */
#define INSTANT 1u
#define NO_CACHE 2u
#define COUNTS_USAGE 4u
#define EXPLAINS 8u
#define COUNTS_NODES 16u
#define USE_START_TIMESTAMPS 32u
#define MAY_SPLIT 64u
/* More than any evaluation has. It keeps times from overflowing. */
#define STEPS_MAX (UINT64_C(1) << 32)

/* ---- Requests ---- */

static void write_join_inputs(const struct tide__pushdown_target *target, struct tide_buf *out)
{
    tide_buf_uvarint(out, tide__matcher_list_count(target->filters));
    for (const struct tide__matcher_list *f = target->filters; f != NULL; f = f->next) {
        tide_buf_bytes(out, f->matcher.name);
        tide_buf_bytes(out, f->matcher.value);
    }
    tide_buf_bytes(out, target->broadcast);
}

static void write_options(const struct tide__plan_options *options, struct tide_buf *out)
{
    tide_buf_uvarint(out, options->disabled_passes);
    tide_buf_uvarint(out, options->refuted_count);
    for (size_t i = 0; i < options->refuted_count; i++)
        tide_buf_u32(out, options->refuted[i]);
}

void tide__pushdown_request_write(const struct tide__pushdown_request *request,
                                  struct tide_buf *out)
{
    const struct tide_engine_params *params = &request->params;

    tide_buf_byte(out, (uint8_t)request->version);
    if (request->version == TIDE__PUSHDOWN_OPTIONS)
        write_options(&request->options, out);
    tide_buf_bytes(out, params->expr);
    tide_buf_byte(out,
                  (uint8_t)((params->instant ? INSTANT : 0u) | (params->no_cache ? NO_CACHE : 0u) |
                            (params->wants_sample_stats ? COUNTS_USAGE : 0u) |
                            (params->explains ? EXPLAINS : 0u) |
                            (params->wants_node_stats ? COUNTS_NODES : 0u) |
                            (request->use_start_timestamps ? USE_START_TIMESTAMPS : 0u) |
                            (request->matrix_bytes_max > 0 ? MAY_SPLIT : 0u)));
    tide_buf_varint(out, params->start_ms);
    tide_buf_varint(out, params->end_ms);
    tide_buf_varint(out, params->step_ms);
    tide_buf_varint(out, params->lookback_ms);
    tide_buf_varint(out, params->resolution_max_ms);
    tide_buf_varint(out, request->subquery_step_ms);
    if (request->matrix_bytes_max > 0)
        tide_buf_uvarint(out, request->matrix_bytes_max);
    tide_buf_uvarint(out, request->count);
    for (size_t i = 0; i < request->count; i++) {
        tide_buf_u64(out, request->targets[i].node.hi);
        tide_buf_u64(out, request->targets[i].node.lo);
        tide_buf_varint(out, request->targets[i].start_ms);
        tide_buf_varint(out, request->targets[i].step_ms);
        tide_buf_uvarint(out, request->targets[i].step_count);
        if (request->version != TIDE__PUSHDOWN_AS_WRITTEN)
            write_join_inputs(&request->targets[i], out);
    }
}

/* Reads a time or a duration. Returns min_ms if it is out of range, so that it can be a divisor. */
static int64_t get_ms(struct tide_reader *r, int64_t min_ms)
{
    const int64_t ms = tide_get_varint(r);

    if (ms >= min_ms && ms <= TIDE_TIME_MS_MAX)
        return ms;
    tide_get_fail(r);
    return min_ms;
}

static void get_options(struct tide_reader *r, enum tide__pushdown_version version,
                        struct tide__plan_options *out)
{
    if (version == TIDE__PUSHDOWN_AS_WRITTEN) {
        out->disabled_passes = TIDE_PASSES_OPTIMIZER;
    } else {
        /* A pass that only a later version knows is not run here anyway. */
        out->disabled_passes = (unsigned)tide_get_uvarint_max(r, UINT32_MAX);
        out->refuted_count = (size_t)tide_get_uvarint_max(r, TIDE__REFUTED_MAX);
        for (size_t i = 0; i < out->refuted_count && !r->failed; i++)
            out->refuted[i] = tide_get_u32(r);
    }
}

static void get_target(struct tide_reader *r, struct tide__pushdown_target *out)
{
    out->node.hi = tide_get_u64(r);
    out->node.lo = tide_get_u64(r);
    out->start_ms = get_ms(r, -TIDE_TIME_MS_MAX);
    out->step_ms = get_ms(r, 1);
    out->step_count = tide_get_uvarint_max(r, STEPS_MAX);
    if (r->failed)
        return;
    if (out->step_count == 0 ||
        out->step_count - 1 > (uint64_t)(TIDE_TIME_MS_MAX - out->start_ms) / (uint64_t)out->step_ms)
        tide_get_fail(r);
}

/* *filters_left is the number of filters that the request may still have. */
static enum tide_err get_join_inputs(struct tide_reader *r, struct tide_arena *arena,
                                     size_t *filters_left, struct tide__pushdown_target *out)
{
    const size_t count = (size_t)tide_get_uvarint_max(r, *filters_left);
    enum tide_err err = tide_get_ok(r);

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const struct tide_slice name = tide_get_bytes(r), pattern = tide_get_bytes(r);

        if (r->failed || name.len == 0 || name.len + pattern.len > TIDE__FILTER_BYTES_MAX)
            return TIDE_ERR_CORRUPT;
        err = tide__filter_add(&out->filters, name, pattern, arena);
        --*filters_left;
    }
    out->broadcast = tide_get_bytes(r);
    return err == TIDE_ERR_INVALID ? TIDE_ERR_CORRUPT : err;
}

enum tide_err tide__pushdown_request_read(struct tide_slice bytes, struct tide_arena *arena,
                                          struct tide__pushdown_request *out)
{
    struct tide_reader r = tide_reader(bytes);
    struct tide_engine_params *params = &out->params;
    const uint8_t version = tide_get_byte(&r);
    uint8_t flags;
    size_t filters_left = (size_t)TIDE__ORDERED_JOINS_MAX * TIDE__FILTER_LABELS_MAX;
    enum tide_err err = TIDE_OK;

    *out = (struct tide__pushdown_request){0};
    if (version != TIDE__PUSHDOWN_AS_WRITTEN && version != TIDE__PUSHDOWN_OPTIONS)
        return r.failed ? TIDE_ERR_CORRUPT : TIDE_ERR_NEWER;
    out->version = (enum tide__pushdown_version)version;
    get_options(&r, out->version, &out->options);
    params->expr = tide_get_bytes(&r);
    flags = tide_get_kind(&r, INSTANT | NO_CACHE | COUNTS_USAGE | EXPLAINS | COUNTS_NODES |
                                  USE_START_TIMESTAMPS | MAY_SPLIT);
    params->instant = (flags & INSTANT) != 0;
    params->no_cache = (flags & NO_CACHE) != 0;
    params->wants_sample_stats = (flags & COUNTS_USAGE) != 0;
    params->explains = (flags & EXPLAINS) != 0;
    params->wants_node_stats = (flags & COUNTS_NODES) != 0;
    out->use_start_timestamps = (flags & USE_START_TIMESTAMPS) != 0;
    params->start_ms = get_ms(&r, -TIDE_TIME_MS_MAX);
    params->end_ms = get_ms(&r, params->start_ms);
    params->step_ms = get_ms(&r, params->instant ? 0 : 1);
    params->lookback_ms = get_ms(&r, 1);
    params->resolution_max_ms = get_ms(&r, 0);
    out->subquery_step_ms = get_ms(&r, 1);
    if ((flags & MAY_SPLIT) != 0)
        out->matrix_bytes_max = tide_get_uvarint(&r);
    out->count = tide_get_count(&r, 19);
    if (out->count > TIDE__PUSHDOWN_MAX)
        return TIDE_ERR_CORRUPT;
    out->targets = tide_arena_new_array(arena, out->count, sizeof(*out->targets));
    if (out->targets == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < out->count; i++) {
        get_target(&r, &out->targets[i]);
        if (version != TIDE__PUSHDOWN_AS_WRITTEN)
            err = get_join_inputs(&r, arena, &filters_left, &out->targets[i]);
    }
    return err == TIDE_OK ? tide_get_end(&r) : err;
}

/* ---- Batches ---- */

void tide__pushdown_batch_write(const struct tide_slice *requests, size_t count,
                                struct tide_buf *out)
{
    tide_buf_byte(out, TIDE__PUSHDOWN_BATCH);
    tide_buf_uvarint(out, count);
    for (size_t i = 0; i < count; i++)
        tide_buf_bytes(out, requests[i]);
}

enum tide_err tide__pushdown_batch_read(struct tide_slice bytes,
                                        struct tide_slice requests[TIDE_PUSHDOWN_BATCH_MAX],
                                        size_t *count)
{
    struct tide_reader r = tide_reader(bytes);

    *count = 0;
    if (tide_get_byte(&r) != TIDE__PUSHDOWN_BATCH)
        return TIDE_OK;
    *count = (size_t)tide_get_uvarint_max(&r, TIDE_PUSHDOWN_BATCH_MAX);
    for (size_t i = 0; i < *count && !r.failed; i++)
        requests[i] = tide_get_bytes(&r);
    return *count == 0 ? TIDE_ERR_CORRUPT : tide_get_end(&r);
}

/* ---- Summaries ---- */

void tide__pushdown_summary_write(struct tide__annotations *annotations, uint64_t series,
                                  uint64_t samples, struct tide_buf *out)
{
    tide_buf_byte(out, TIDE__PUSHDOWN_SUMMARY);
    tide_buf_uvarint(out, series);
    tide_buf_uvarint(out, samples);
    tide_buf_uvarint(out, annotations->count);
    for (size_t i = 0; i < annotations->count; i++) {
        tide_buf_byte(out, annotations->list[i]->info);
        tide_buf_bytes(out, tide__annotation_text(annotations->list[i]));
    }
}

enum tide_err tide__pushdown_summary_take(struct tide__eval *eval, struct tide_reader *r)
{
    const uint64_t series = tide_get_uvarint_max(r, INT64_MAX);
    const uint64_t samples = tide_get_uvarint_max(r, INT64_MAX);
    const size_t annotations = tide_get_count(r, 2);
    enum tide_err err;

    if (annotations > TIDE__ANNOTATIONS_MAX)
        return TIDE_ERR_CORRUPT;
    for (size_t i = 0; i < annotations; i++) {
        const bool info = tide_get_kind(r, 1) == 1;
        const struct tide_slice text = tide_get_bytes(r);

        if (text.len > TIDE__ANNOTATION_BYTES_MAX)
            tide_get_fail(r);
        if (!r->failed)
            tide__annotation_keep(eval, info, text);
    }
    err = tide_get_end(r);
    if (err != TIDE_OK)
        return err;
    if (tide_query_count_series(eval->limits, series) != TIDE_OK)
        return tide__eval_fail(eval, TIDE_ERR_LIMIT, "query exceeded the limit on series");
    if (tide_query_count_samples(eval->limits, samples) != TIDE_OK)
        return tide__eval_fail(eval, TIDE_ERR_LIMIT, "query exceeded the limit on samples");
    return TIDE_OK;
}

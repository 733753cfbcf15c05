/* Counts the spans of a shard. */
#include "counting_private.h"

#include "tide/base/assert.h"
#include "tide/base/log.h"
#include "tide/tracemodel/source.h"

#include <stdckdint.h>

/* Spans that are prefetched together. */
#define GROUP_SPANS 16u
/* OpenTelemetry's Collector retries for so long by default. */
#define RETRY_MS 300000

static uint32_t at_most(uint32_t value, uint32_t max)
{
    return value < max ? value : max;
}

struct counting tide__counting(struct tide_span_metrics *state, int64_t clock_ms, uint64_t seed)
{
    /* The aggregating shard decides what overflows. These limits leave room for a flood of new
     * names beside all that it has admitted. */
    const struct counts_limits limits = {
        at_most(2 * state->label_sets_max + 1000, TIDE__LABEL_SETS_MAX),
        (size_t)2 * state->service_label_sets_max, TIDE__CELLS_MAX};

    return (struct counting){.state = state,
                             .seed = seed,
                             .clock_ms = tide__clock_clamp(clock_ms),
                             .spans_max = state->spans_remembered,
                             .limits = limits,
                             .is_extended = state->service_label_sets_max > 0};
}

int64_t tide__counted_ms(const struct counting *c, int64_t end_ms)
{
    return end_ms <= c->clock_ms && end_ms >= c->clock_ms - TIDE__LATE_MS ? end_ms : c->clock_ms;
}

enum tide_err tide__observe(const struct counting *c, struct label_set *set, unsigned first_slot,
                            const struct call_end *end)
{
    const unsigned slot = first_slot + end->bucket;
    struct cell cell = {
        .time_ms = tide__round_up(tide__counted_ms(c, end->end_ms), c->state->interval_ms),
        .count = end->weight,
        .slot = c->is_extended ? tide__slot_with_native(slot, end->duration_us) : (uint16_t)slot};

    if (set == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (ckd_mul(&cell.sum_us, end->duration_us, cell.count))
        cell.sum_us = UINT64_MAX;
    /* The slowest span of a batch becomes its exemplar. */
    if (first_slot == 0 &&
        (set->exemplar.time_ms == 0 || end->duration_us > set->exemplar.duration_us))
        set->exemplar =
            (struct exemplar){.time_ms = end->end_ms < c->clock_ms ? end->end_ms : c->clock_ms,
                              .duration_us = end->duration_us,
                              .trace_id = c->trace_id,
                              .bucket = end->bucket};
    return tide__counts_add(&c->state->pending, set, cell, c->limits.cells_max);
}

/* Returns the adjusted count of a span as an integer. Stochastic rounding leaves sums unbiased, and
 * by the trace id it gives the same result for all spans of a trace and on all replicas. */
static uint32_t weight_of(const struct counting *c, const struct tide_span *span)
{
    const uint64_t words[] = {c->trace_id.hi, c->trace_id.lo, 0};

    if (span->trace_state.len == 0)
        return 1;
    return (uint32_t)((tide_span_adjusted_count(span->trace_state) +
                       tide__hash_words(words, 3, c->seed) % TIDE_ADJUSTED_COUNT_ONE) /
                      TIDE_ADJUSTED_COUNT_ONE);
}

static struct call_end end_of(const struct tide_span *span, uint32_t weight)
{
    const int64_t end_ns = span->start_ns + span->duration_ns;

    return (struct call_end){.end_ms = end_ns / 1000000 + (end_ns % 1000000 > 0),
                             .duration_us = (uint64_t)span->duration_ns / 1000,
                             .weight = weight,
                             .bucket = tide__bucket_of(span->duration_ns),
                             .is_failed = span->status == TIDE_SPAN_STATUS_ERROR,
                             .is_messaging = span->kind == TIDE_SPAN_KIND_PRODUCER ||
                                             span->kind == TIDE_SPAN_KIND_CONSUMER};
}

/* A span whose memory is being prefetched. Cache misses take most of the time of counting, and this
 * way those of several spans overlap. */
struct prepared {
    uint64_t fingerprint;
    struct service service;
    uint32_t weight;
    struct tide_slice key;
    struct label_set *set; /* NULL: it was not in the table. */
    uint8_t room[TIDE__KEY_BYTES_MAX];
};

/* The service of *out is set. */
static void prepare(const struct counting *c, const struct tide_span_arrival *arrival,
                    const struct tide_span *span, struct prepared *out)
{
    const struct tide_span_dimensions *dimensions = &arrival->dimensions;
    uint8_t labels[TIDE__LABELS_BYTES_MAX];
    char number[TIDE_NUMBER_TEXT_MAX];
    struct key key = {.type = KEY_OPERATION,
                      .kind = span->kind,
                      .status = span->status,
                      .service.name = out->service.name,
                      .name = span->name,
                      .labels.ptr = labels};
    const uint64_t words[] = {
        c->trace_id.hi,  c->trace_id.lo,           span->id,
        span->parent_id, (uint64_t)span->start_ns, (uint64_t)span->duration_ns};

    /* The fingerprint has no dimensions, so that a retry counts once even if they were changed. */
    out->key = tide__key_pack(&key, out->room);
    out->fingerprint = tide_hash64(out->key, tide__hash_words(words, 6, c->seed));
    tide__window_prefetch(&c->state->spans, out->fingerprint);
    tide__calls_prefetch(c, span);

    key.service = out->service;
    for (size_t i = 0; i < dimensions->count; i++)
        key.labels.len += tide__label_pack(dimensions->labels[i],
                                           tide__dimension_of(span, dimensions->keys[i], number),
                                           labels + key.labels.len);
    if (key.service.name_space.len + key.labels.len > 0)
        out->key = tide__key_pack(&key, out->room);
    out->weight = arrival->settings.extrapolates ? weight_of(c, span) : 1;
}

static void warn_if_forgetting_early(const struct counting *c)
{
    static struct tide_log_limits warnings;
    const struct generation *newer = &c->state->spans.generations[0];
    const int64_t remembered_ms = c->clock_ms - newer->begun_ms;

    if (newer->count >= c->spans_max && remembered_ms < RETRY_MS &&
        tide_log_is_due_for(&warnings, c->state->tenant, TIDE__WARNING_INTERVAL_MS))
        tide_log(TIDE_LOG_WARN, "ingester",
                 "span metrics forget spans so soon that a retry may count twice; raise "
                 "span_metrics.remembered_spans",
                 "tenant=%.*s remembered_seconds=%lld spans_in_shard=%zu",
                 TIDE_SLICE_ARGS(c->state->tenant), (long long)remembered_ms / 1000, c->spans_max);
}

/* A clock that is a little ahead is usual, and moves few spans into another interval. */
static void warn_if_counted_at_arrival(const struct counting *c, int64_t end_ms)
{
    static struct tide_log_limits warnings;

    if ((end_ms < c->clock_ms - TIDE__LATE_MS || end_ms > c->clock_ms + TIDE__MINUTE_MS) &&
        tide_log_is_due_for(&warnings, c->state->tenant, TIDE__WARNING_INTERVAL_MS))
        tide_log(TIDE_LOG_WARN, "ingester",
                 "spans are late or end in the future; span metrics count them at their arrival",
                 "tenant=%.*s late_seconds=%lld", TIDE_SLICE_ARGS(c->state->tenant),
                 (long long)(c->clock_ms - end_ms) / 1000);
}

static enum tide_err count_span(const struct counting *c, const struct tide_span *span,
                                const struct prepared *prepared)
{
    struct window *spans = &c->state->spans;
    const struct call_end end = end_of(span, prepared->weight);
    struct label_set *set = prepared->set;
    size_t slot;
    enum tide_err err;

    if (tide__generation_find(&spans->generations[0], prepared->fingerprint) != SIZE_MAX ||
        tide__generation_find(&spans->generations[1], prepared->fingerprint) != SIZE_MAX)
        return TIDE_OK;
    warn_if_forgetting_early(c);
    warn_if_counted_at_arrival(c, end.end_ms);
    if (c->state->pending.cell_count >= c->limits.cells_max)
        tide__warn_of_moved_counts(c->state->tenant, MOVED_BY_LIMIT);
    tide__window_advance(spans, c->spans_max, c->clock_ms);
    err = tide__window_add(spans, prepared->fingerprint, c->clock_ms, &slot);
    if (err != TIDE_OK)
        return err;
    if (set == NULL)
        set = tide__counts_label_set(&c->state->pending, prepared->key, &c->limits);
    err = tide__observe(c, set, 0, &end);
    return err == TIDE_OK ? tide__calls_add(c, span, prepared->service, end) : err;
}

static enum tide_err count_group(const struct counting *c, const struct tide_span_arrival *arrival,
                                 const struct tide_span *spans, size_t count)
{
    struct prepared prepared[GROUP_SPANS];
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < count; i++) {
        if (!c->is_extended)
            prepared[i].service = (struct service){.name = spans[i].resource->service};
        else if (i > 0 && spans[i].resource == spans[i - 1].resource)
            prepared[i].service = prepared[i - 1].service;
        else
            prepared[i].service = tide__service_of(spans[i].resource);
        prepare(c, arrival, &spans[i], &prepared[i]);
    }
    for (size_t i = 0; i < count; i++)
        prepared[i].set = tide__counts_prefetch(&c->state->pending, prepared[i].key);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = count_span(c, &spans[i], &prepared[i]);
    return err;
}

void tide_span_arrival_init(struct tide_span_arrival *arrival,
                            const struct tide_span_metrics_settings *settings, int64_t clock_ms,
                            uint64_t identity_seed)
{
    arrival->settings = *settings;
    arrival->clock_ms = clock_ms;
    arrival->identity_seed = identity_seed;
    (void)tide_span_dimensions_read(settings->dimensions, &arrival->dimensions, NULL);
    arrival->columns = (settings->service_label_sets_max > 0 ? TIDE_SPAN_COLUMN_ATTRIBUTES : 0u) |
                       (settings->extrapolates ? TIDE_SPAN_COLUMN_REST : 0u);
}

enum tide_err tide_span_metrics_add(struct tide_span_metrics *state,
                                    const struct tide_span_arrival *arrival,
                                    const struct tide_trace *trace)
{
    const struct tide_span_metrics_settings *settings = &arrival->settings;
    const uint32_t spans_max = at_most(settings->spans_remembered, TIDE__SPANS_REMEMBERED_MAX);
    struct counting c;
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(settings->interval_ms > 0);
    pthread_mutex_lock(&state->lock);
    state->interval_ms =
        (uint32_t)tide__round_up(at_most(settings->interval_ms, TIDE__INTERVAL_MS_MAX), 1000);
    state->label_sets_max = at_most(settings->label_sets_max, TIDE__LABEL_SETS_MAX);
    if (settings->service_label_sets_max > 0) {
        state->service_label_sets_max =
            at_most(settings->service_label_sets_max, TIDE__LABEL_SETS_MAX);
        state->spans_remembered = spans_max;
    }
    c = tide__counting(state, arrival->clock_ms, arrival->identity_seed);
    c.trace_id = trace->id;
    c.spans_max = spans_max;
    for (size_t i = 0; err == TIDE_OK && i < trace->span_count; i += GROUP_SPANS)
        err =
            count_group(&c, arrival, &trace->spans[i],
                        trace->span_count - i < GROUP_SPANS ? trace->span_count - i : GROUP_SPANS);
    pthread_mutex_unlock(&state->lock);
    return err;
}

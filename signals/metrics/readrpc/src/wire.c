/* Encodes and decodes queries and results. Samples are in sample_encoding.c. */
#include "wire_private.h"

#define MATCHERS_MAX 1024
#define ARRIVAL_NUMBERS 4u
/* Sums of a few such times cannot overflow. */
#define TIME_MS_MAX (INT64_C(1) << 60)

static_assert((int)SERIES__QUERY__KIND__DELAYS == TIDE_REQUEST_DELAYS,
              "the message has the same numbers");
static_assert((int)SERIES__METADATA__KIND__STATESET == TIDE_KIND_STATESET,
              "the message has the same numbers");

/* ---- Queries ---- */

enum tide_err tide__query_write(const struct tide_source_request *request, struct tide_buf *out)
{
    const struct tide_select *select = &request->select;
    struct tide_arena *arena = tide_arena_new(0);
    Series__Query query = SERIES__QUERY__INIT;

    if (arena != NULL)
        query.matchers = tide_matchers_to_messages(select->matchers, select->matcher_count, arena);
    if (query.matchers == NULL) {
        tide_arena_free(arena);
        return TIDE_ERR_NO_MEMORY;
    }
    query.n_matchers = select->matcher_count;
    query.kind = (Series__Query__Kind)request->kind;
    query.name = tide_proto_bytes(request->kind == TIDE_REQUEST_PUSHDOWN ? request->pushdown.encoded
                                                                         : request->name);
    query.min_ms = select->mint_ms;
    query.max_ms = select->maxt_ms;
    query.present = select->present;
    query.limit = select->limit;
    query.takes_any = select->any_order && select->limit > 0;
    query.text_limit = request->text_limit;
    tide_proto_write(&query, out);
    tide_arena_free(arena);
    return tide_buf_ok(out);
}

enum tide_err tide__query_read(struct tide_slice bytes, struct tide_arena *arena,
                               struct tide_source_request *out, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;
    const Series__Query *query = tide_proto_read(&series__query__descriptor, bytes, arena, &err);
    const struct tide_matcher *matchers;

    if (query == NULL)
        return err;
    if ((unsigned)query->kind > TIDE_REQUEST_DELAYS)
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED, "unknown kind of read request: %u",
                             (unsigned)query->kind);
    if (query->n_matchers > MATCHERS_MAX)
        return TIDE_ERR_CORRUPT;
    err = tide_matchers_from_messages(query->matchers, query->n_matchers, tide_matcher_init, arena,
                                      &matchers, diag);
    if (err != TIDE_OK)
        return err;
    *out = (struct tide_source_request){
        .kind = (enum tide_request_kind)query->kind,
        .select = {.matchers = matchers,
                   .matcher_count = query->n_matchers,
                   .mint_ms = query->min_ms,
                   .maxt_ms = query->max_ms,
                   .present = query->present,
                   .any_order = query->takes_any,
                   .limit = query->limit > SIZE_MAX ? SIZE_MAX : (size_t)query->limit},
        .text_limit = query->text_limit};
    if (out->kind == TIDE_REQUEST_PUSHDOWN)
        out->pushdown.encoded = tide_proto_slice(query->name);
    else
        out->name = tide_proto_slice(query->name);
    return TIDE_OK;
}

/* ---- Results ---- */

/* Returns false if there is no memory. */
static bool write_arrivals(const struct tide_ingestion_delays *from, struct tide_arena *arena,
                           Series__Delays *out)
{
    out->arrivals =
        tide_arena_new_array(arena, from->arrival_count + 1, sizeof(int64_t[ARRIVAL_NUMBERS]));
    for (size_t i = 0; i < from->arrival_count && out->arrivals != NULL; i++) {
        out->arrivals[out->n_arrivals++] = from->arrivals[i].kind;
        out->arrivals[out->n_arrivals++] = from->arrivals[i].end_ms;
        out->arrivals[out->n_arrivals++] = from->arrivals[i].oldest_ms;
        out->arrivals[out->n_arrivals++] = from->arrivals[i].delay_ms;
    }
    return out->arrivals != NULL;
}

static bool is_time(int64_t ms)
{
    return ms > -TIME_MS_MAX && ms < TIME_MS_MAX;
}

/* Leaves out kinds that only a later version has. */
static enum tide_err read_arrivals(const Series__Delays *from, struct tide_arena *arena,
                                   struct tide_ingestion_delays *out)
{
    const size_t count = from->n_arrivals / ARRIVAL_NUMBERS;
    struct tide_arrival *list = tide_arena_new_array(arena, count + 1, sizeof(*list));

    if (list == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        const int64_t *n = &from->arrivals[i * ARRIVAL_NUMBERS];

        if (!is_time(from->clock_ms) || !is_time(n[1]) || !is_time(n[2]) || !is_time(n[3]))
            return TIDE_ERR_CORRUPT;
        if (n[0] > TIDE_ARRIVAL_NONE && n[0] <= TIDE_ARRIVAL_DELETION)
            list[out->arrival_count++] =
                (struct tide_arrival){(enum tide_arrival_kind)n[0], n[1], n[1], n[2], n[3]};
    }
    out->arrivals = list;
    return TIDE_OK;
}

/* Returns names and values in turn; NULL: no memory. */
static ProtobufCBinaryData *texts_of(struct tide_labels labels, struct tide_arena *arena,
                                     size_t *count)
{
    ProtobufCBinaryData *texts = tide_arena_new_array(arena, labels.count * 2, sizeof(*texts));

    *count = labels.count * 2;
    for (size_t i = 0; texts != NULL && i < labels.count; i++) {
        texts[2 * i] = tide_proto_bytes(labels.pairs[i].name);
        texts[2 * i + 1] = tide_proto_bytes(labels.pairs[i].value);
    }
    return texts;
}

static enum tide_err labels_of(const ProtobufCBinaryData *texts, size_t count,
                               struct tide_arena *arena, struct tide_labels *out)
{
    struct tide_label *pairs = tide_arena_new_array(arena, count / 2, sizeof(*pairs));

    for (size_t i = 0; pairs != NULL && i < count / 2; i++)
        pairs[i] =
            (struct tide_label){tide_proto_slice(texts[2 * i]), tide_proto_slice(texts[2 * i + 1])};
    *out = (struct tide_labels){pairs, count / 2};
    return pairs == NULL ? TIDE_ERR_NO_MEMORY : count % 2 != 0 ? TIDE_ERR_CORRUPT : TIDE_OK;
}

enum tide_err tide__read_response_write(enum tide_request_kind ask,
                                        const union tide_source_response *response,
                                        struct tide_arena *arena, struct tide_buf *out)
{
    const struct tide_exemplar *e = &response->exemplar.exemplar;
    Series__Result result = SERIES__RESULT__INIT;
    Series__Exemplar exemplar = SERIES__EXEMPLAR__INIT;
    Series__Metadata metadata = SERIES__METADATA__INIT;
    Series__Stats stats = SERIES__STATS__INIT;
    Series__Pair pair = SERIES__PAIR__INIT;
    Series__Delays delays = SERIES__DELAYS__INIT;

    switch (ask) {
    case TIDE_REQUEST_LABELS:
    case TIDE_REQUEST_PUSHDOWN:
        result.value_case = SERIES__RESULT__VALUE_TEXT;
        result.text = tide_proto_bytes(response->text);
        break;
    case TIDE_REQUEST_EXEMPLARS:
        result.value_case = SERIES__RESULT__VALUE_EXEMPLAR;
        result.exemplar = &exemplar;
        exemplar.series = texts_of(response->exemplar.series, arena, &exemplar.n_series);
        exemplar.labels = texts_of(e->labels, arena, &exemplar.n_labels);
        exemplar.time_ms = e->ts_ms;
        exemplar.value = tide_value(e->bits);
        if (exemplar.series == NULL || exemplar.labels == NULL)
            return TIDE_ERR_NO_MEMORY;
        break;
    case TIDE_REQUEST_METADATA:
        result.value_case = SERIES__RESULT__VALUE_METADATA;
        result.metadata = &metadata;
        metadata.kind = (Series__Metadata__Kind)response->metadata.kind;
        metadata.metric = tide_proto_bytes(response->metadata.metric);
        metadata.help = tide_proto_bytes(response->metadata.help);
        metadata.unit = tide_proto_bytes(response->metadata.unit);
        break;
    case TIDE_REQUEST_STATS:
        result.value_case = SERIES__RESULT__VALUE_STATS;
        result.stats = &stats;
        stats.series = response->stats.series;
        stats.samples = response->stats.samples;
        stats.chunks = response->stats.chunks;
        stats.min_ms = response->stats.min_ms;
        stats.max_ms = response->stats.max_ms;
        break;
    case TIDE_REQUEST_DELAYS:
        result.value_case = SERIES__RESULT__VALUE_DELAYS;
        result.delays = &delays;
        delays.bits = response->delays.usual;
        delays.arrived_ms = response->delays.arrived_ms;
        delays.newest_ms = response->delays.newest_ms;
        delays.slowest_ms = response->delays.slowest_ms;
        delays.clock_ms = response->delays.clock_ms;
        if (!write_arrivals(&response->delays, arena, &delays))
            return TIDE_ERR_NO_MEMORY;
        break;
    default:
        result.value_case = SERIES__RESULT__VALUE_PAIR;
        result.pair = &pair;
        pair.name = tide_proto_bytes(response->pair.pair.name);
        pair.value = tide_proto_bytes(response->pair.pair.value);
        pair.series = response->pair.series;
    }
    tide_proto_write_sized(&result, out);
    return tide_buf_ok(out);
}

enum tide_err tide__read_response_of(enum tide_request_kind ask, const Series__Result *result,
                                     struct tide_arena *arena, union tide_source_response *out)
{
    enum tide_err err;

    switch (result->value_case) {
    case SERIES__RESULT__VALUE_TEXT:
        out->text = tide_proto_slice(result->text);
        return ask == TIDE_REQUEST_LABELS || ask == TIDE_REQUEST_PUSHDOWN ? TIDE_OK
                                                                          : TIDE_ERR_CORRUPT;
    case SERIES__RESULT__VALUE_EXEMPLAR:
        out->exemplar.exemplar.ts_ms = result->exemplar->time_ms;
        out->exemplar.exemplar.bits = tide_value_bits(result->exemplar->value);
        err = labels_of(result->exemplar->series, result->exemplar->n_series, arena,
                        &out->exemplar.series);
        if (err == TIDE_OK)
            err = labels_of(result->exemplar->labels, result->exemplar->n_labels, arena,
                            &out->exemplar.exemplar.labels);
        return err == TIDE_OK && ask != TIDE_REQUEST_EXEMPLARS ? TIDE_ERR_CORRUPT : err;
    case SERIES__RESULT__VALUE_METADATA:
        out->metadata =
            (struct tide_metadata){.metric = tide_proto_slice(result->metadata->metric),
                                   .kind = (enum tide_metric_kind)result->metadata->kind,
                                   .help = tide_proto_slice(result->metadata->help),
                                   .unit = tide_proto_slice(result->metadata->unit)};
        return ask == TIDE_REQUEST_METADATA && (unsigned)result->metadata->kind < TIDE_KIND_COUNT
                   ? TIDE_OK
                   : TIDE_ERR_CORRUPT;
    case SERIES__RESULT__VALUE_STATS:
        out->stats = (struct tide_source_stats){.series = result->stats->series,
                                                .samples = result->stats->samples,
                                                .chunks = result->stats->chunks,
                                                .min_ms = result->stats->min_ms,
                                                .max_ms = result->stats->max_ms};
        return ask == TIDE_REQUEST_STATS ? TIDE_OK : TIDE_ERR_CORRUPT;
    case SERIES__RESULT__VALUE_PAIR:
        out->pair = (struct tide_pair_count){
            {tide_proto_slice(result->pair->name), tide_proto_slice(result->pair->value)},
            result->pair->series};
        return ask == TIDE_REQUEST_PAIRS ? TIDE_OK : TIDE_ERR_CORRUPT;
    case SERIES__RESULT__VALUE_DELAYS:
        out->delays = (struct tide_ingestion_delays){.usual = result->delays->bits,
                                                     .arrived_ms = result->delays->arrived_ms,
                                                     .newest_ms = result->delays->newest_ms,
                                                     .slowest_ms = result->delays->slowest_ms,
                                                     .clock_ms = result->delays->clock_ms};
        return ask == TIDE_REQUEST_DELAYS ? read_arrivals(result->delays, arena, &out->delays)
                                          : TIDE_ERR_CORRUPT;
    default:
        return TIDE_ERR_CORRUPT;
    }
}

/* Separates the series of deltas in a stream from the others. A counter is read by the samples at
 * the edges of its windows, and deltas by their sums, which storage keeps in other places. So they
 * need a selection of their own. Most queries have none, and select only once. */
#include "stream_private.h"

#include "tide/base/integer.h"
#include "tide/model/concat.h"

#define LABELS_AT_ONCE 256u

static enum tide_err count_deltas(struct tide_series_set *set, size_t *out)
{
    struct tide_slice values[LABELS_AT_ONCE];
    enum tide_err err = TIDE_OK;

    *out = 0;
    for (size_t first = 0, count; err == TIDE_OK && first < set->count; first += count) {
        count = tide_min_u64(set->count - first, LABELS_AT_ONCE);
        err =
            tide_series_label_values(set, first, count, TIDE_SLICE(TIDE_LABEL_TEMPORALITY), values);
        for (size_t i = 0; err == TIDE_OK && i < count; i++)
            *out += tide_slice_eq(values[i], TIDE_SLICE(TIDE_TEMPORALITY_DELTA));
    }
    return err;
}

/* Selects the deltas with TIDE_MATCH_EQ, and the other series with TIDE_MATCH_NE. */
static enum tide_err select_by_temporality(struct tide__stream *stream,
                                           struct tide__storage *storage,
                                           const struct tide__node *scan, enum tide_match_op op,
                                           struct tide_series_set **out)
{
    const bool adds_up = op == TIDE_MATCH_EQ && stream->function->of_deltas->adds_up;
    struct tide_matcher matcher;
    const enum tide_err err =
        tide_matcher_init(&matcher, op, TIDE_SLICE(TIDE_LABEL_TEMPORALITY),
                          TIDE_SLICE(TIDE_TEMPORALITY_DELTA), stream->eval->memory.arena, NULL);

    if (err != TIDE_OK)
        return err;
    return tide__select_part(
        storage, scan, stream, &matcher,
        adds_up ? tide__downsample_hints_of_sums(stream) : tide__downsample_hints(stream), out);
}

/* Gives the stream a set with the labels of both parts. Samples are read from the parts. */
static enum tide_err join_parts(struct tide__stream *stream)
{
    static const struct tide_series_set_ops ops = {.labels = tide_concat_labels,
                                                   .label_values = tide_concat_label_values};
    const size_t count = stream->ordinary.set->count + stream->deltas.set->count;
    struct joined {
        struct tide_concat concat;
        struct tide_series_set *parts[2];
        size_t starts[3];
    } *joined = tide__eval_alloc(stream->eval, sizeof(*joined));

    if (joined == NULL)
        return tide__eval_no_memory(stream->eval);
    stream->deltas.first = stream->ordinary.set->count;
    *joined = (struct joined){.concat = {{&ops, count}, joined->parts, joined->starts, 2},
                              .parts = {stream->ordinary.set, stream->deltas.set},
                              .starts = {0, stream->deltas.first, count}};
    stream->set = &joined->concat.set;
    return TIDE_OK;
}

enum tide_err tide__stream_split_deltas(struct tide__stream *stream, struct tide__storage *storage,
                                        const struct tide__node *scan)
{
    size_t delta_count;
    enum tide_err err = count_deltas(stream->set, &delta_count);

    if (err != TIDE_OK || delta_count == 0)
        return err;
    /* They are selected again, and must count only once towards the limit. */
    tide_query_uncount_series(stream->eval->limits, stream->set->count);
    stream->deltas.edges = stream->ordinary.edges;
    stream->deltas.edges.omits_buckets = false;
    if (stream->function->of_deltas->adds_up)
        stream->deltas.edges.summary = TIDE_WINDOW_SUM;
    err = select_by_temporality(stream, storage, scan, TIDE_MATCH_EQ, &stream->deltas.set);
    if (err != TIDE_OK)
        return err;
    if (delta_count == stream->set->count) {
        stream->set = stream->deltas.set;
        return TIDE_OK;
    }
    err = select_by_temporality(stream, storage, scan, TIDE_MATCH_NE, &stream->ordinary.set);
    return err == TIDE_OK ? join_parts(stream) : err;
}

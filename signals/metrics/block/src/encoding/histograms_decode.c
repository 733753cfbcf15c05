/* Decodes a chunk of histograms. One of columns has the timestamps, the sums, the segments with the
 * layouts, and then a column of counters (counters.c) for the count and for each bucket.
 *
 * No count falls within such a chunk. So rate() needs only the samples next to the edges of its
 * windows, and the first and the last of the chunk, which show resets between chunks. These samples
 * are the picks, and only they are taken from each column. Any other sample gets the histogram of
 * the pick before it. If the query needs no buckets, only the outer two picks get them.
 *
 * The columns are those of the last layout. An earlier histogram may have fewer buckets, and then
 * keeps only those of its own layout. */
#include "histograms_private.h"

#include "counters_private.h"

#include "tide/base/assert.h"
#include "tide/base/search.h"

struct tide__encoded_histograms tide__histograms_get_encoded(struct tide_reader *r, size_t count)
{
    struct tide__encoded_histograms chunk = {.bytes = tide_get_bytes(r), .count = count};

    TIDE_ASSERT(count > 0);
    TIDE_ASSERT(count <= TIDE_VALUES_MAX);
    if (chunk.bytes.len > 0)
        return chunk;
    chunk.column_count = (size_t)tide_get_uvarint_max(r, TIDE__HISTOGRAM_COUNTS_MAX / count);
    chunk.bytes = tide_get_bytes(r);
    if (chunk.column_count == 0 || count < 2)
        tide_get_fail(r);
    return chunk;
}

uint64_t tide__histograms_decoded_bytes(struct tide__encoded_histograms chunk)
{
    /* In rows, each count has at least one byte. */
    const size_t counts =
        chunk.column_count == 0 ? chunk.bytes.len : chunk.column_count * chunk.count;

    return chunk.count * sizeof(struct tide_histogram) + counts * sizeof(double);
}

/* The read of a chunk of columns. */
struct decoder {
    struct tide_reader r;
    struct tide_arena *arena;
    struct tide__counter_picks picks; /* The samples that are needed. */
    struct tide_histogram *picked;    /* One for each of them. */
    struct tide_histogram layout;     /* The last one, whose buckets are the columns. */
};

/* Gives the read its timestamps. */
static enum tide_err times_read(struct decoder *d, size_t count, struct tide_histogram_read *read)
{
    size_t used, end = count;

    if (tide_times_decode(d->r.rest, count, read->times_ms, &used) != TIDE_OK)
        return TIDE_ERR_CORRUPT;
    (void)tide_get_slice(&d->r, used);
    if (read->maxt_ms < INT64_MAX)
        end = tide_search_times(read->times_ms, count, read->maxt_ms + 1);
    read->first = tide_search_times(read->times_ms, end, read->mint_ms);
    read->count = end - read->first;
    memmove(read->times_ms, read->times_ms + read->first, read->count * sizeof(*read->times_ms));
    return TIDE_OK;
}

/* Chooses the samples to decode, and points the histograms of the read at them. */
static enum tide_err pick(struct decoder *d, struct tide_histogram_picker *picker,
                          struct tide_histogram_read *read)
{
    struct tide__counter_picks *picks = &d->picks;

    for (size_t i = 0; i < read->count; i++)
        if (i == 0 || i + 1 == read->count ||
            tide_histogram_picker_needs(picker, read->times_ms + i))
            picks->rows[picks->count++] = (uint16_t)(read->first + i);
    tide__counter_picks_finish(picks);
    d->picked = tide_arena_alloc(d->arena, picks->count * sizeof(*d->picked));
    if (d->picked == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0, taken = 0; i < read->count; i++) {
        taken += picks->rows[taken] == read->first + i;
        TIDE_ASSERT_SLOW(taken > 0);
        TIDE_ASSERT_SLOW(taken <= picks->count);
        read->histograms[i] = d->picked + taken - 1;
    }
    return TIDE_OK;
}

/* Gives the picked histograms their layouts, reset hints and sums. */
static enum tide_err segments_read(struct decoder *d)
{
    const struct tide__counter_picks *picks = &d->picks;
    uint64_t sums[TIDE_VALUES_MAX];
    size_t used;

    if (tide_values_decode(d->r.rest, picks->row_count, sums, &used) != TIDE_OK)
        return TIDE_ERR_CORRUPT;
    (void)tide_get_slice(&d->r, used);
    for (size_t row = 0, i = 0; row < picks->row_count;) {
        const size_t length = (size_t)tide_get_uvarint_max(&d->r, picks->row_count - row);
        const uint8_t flags = tide_get_kind(&d->r, TIDE__SEGMENT_LAYOUT | TIDE__SEGMENT_RESET);
        enum tide_err err = row == 0 ? TIDE_ERR_CORRUPT : TIDE_OK;

        if ((flags & TIDE__SEGMENT_LAYOUT) != 0)
            err = tide_histogram_decode_layout(&d->r, d->arena, &d->layout);
        if (err != TIDE_OK)
            return err;
        d->layout.reset = (enum tide_counter_reset)(flags & TIDE__SEGMENT_RESET);
        if (length == 0 || d->layout.reset == TIDE_RESET_GAUGE)
            return TIDE_ERR_CORRUPT;
        for (row += length; i < picks->count && picks->rows[i] < row; i++) {
            if (sums[picks->rows[i]] == TIDE_STALE_BITS)
                return TIDE_ERR_CORRUPT;
            d->picked[i] = d->layout;
            d->picked[i].sum = tide_value(sums[picks->rows[i]]);
        }
    }
    return tide_get_ok(&d->r);
}

/* Gives a histogram its row, from which it removes the buckets that only later layouts have. */
static bool row_set(struct tide_histogram *h, const struct tide_histogram *last, double *row)
{
    double *buckets = row + tide_histogram_row_totals(last);
    uint32_t places[TIDE_HISTOGRAM_BUCKETS_MAX];

    if (!tide_histogram_bounds_eq(h, last))
        return false;
    if (h->positive_spans != last->positive_spans || h->negative_spans != last->negative_spans) {
        if (!tide_histogram_places(h, last, places))
            return false;
        /* No bucket moves up, so none is overwritten before it is read. */
        for (size_t i = 0; i < (size_t)h->positive_count + h->negative_count; i++)
            buckets[i] = buckets[places[i]];
    }
    tide_histogram_set_row(h, row);
    return true;
}

/* Decodes all columns for the picks. Pick i is the histogram d->picked[i * stride]. */
static enum tide_err rows_read(struct decoder *d, size_t stride)
{
    const size_t length = tide_histogram_row_length(&d->layout);
    double *rows = tide_arena_alloc(d->arena, d->picks.count * length * sizeof(*rows));

    if (rows == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < length; i++)
        tide__counter_pick(&d->r, &d->picks, rows + i, length);
    for (size_t i = 0; !d->r.failed && i < d->picks.count; i++)
        if (!row_set(&d->picked[i * stride], &d->layout, rows + i * length))
            return TIDE_ERR_CORRUPT;
    return tide_get_end(&d->r);
}

/* Decodes the buckets only for the first and the last pick, which show resets between chunks. */
static enum tide_err counts_read(struct decoder *d)
{
    const size_t last = d->picks.count - 1u;
    struct tide_reader first_column = d->r;
    double counts[TIDE_VALUES_MAX];

    TIDE_ASSERT(d->picks.count > 2);
    tide__counter_pick(&first_column, &d->picks, counts, 1);
    if (first_column.failed)
        return TIDE_ERR_CORRUPT;
    for (size_t i = 1; i < last; i++)
        tide_histogram_set_count(&d->picked[i], counts[i]);
    d->picks.rows[1] = d->picks.rows[last];
    d->picks.count = 2;
    tide__counter_picks_finish(&d->picks);
    return rows_read(d, last);
}

static enum tide_err columns_decode(struct tide__encoded_histograms chunk,
                                    struct tide_histogram_read *read)
{
    struct decoder d = {.r = tide_reader(chunk.bytes),
                        .arena = read->arena,
                        .picks.row_count = (uint16_t)chunk.count};
    struct tide_histogram_picker picker = tide_histogram_picker(read);
    enum tide_err err;

    /* tide__histograms_get_encoded() has checked these. */
    TIDE_ASSERT(chunk.count >= 2);
    TIDE_ASSERT(chunk.column_count * chunk.count <= TIDE__HISTOGRAM_COUNTS_MAX);
    err = times_read(&d, chunk.count, read);
    if (err != TIDE_OK || read->count == 0)
        return err;
    err = pick(&d, &picker, read);
    if (err == TIDE_OK)
        err = segments_read(&d);
    if (err != TIDE_OK)
        return err;
    if (tide_histogram_row_length(&d.layout) != chunk.column_count)
        return TIDE_ERR_CORRUPT;
    for (size_t i = 1; i < d.picks.count; i++)
        tide_histogram_picker_mark(&picker, &d.picked[i]);
    return picker.omits_buckets && d.picks.count > 2 ? counts_read(&d) : rows_read(&d, 1);
}

enum tide_err tide__histograms_decode(struct tide__encoded_histograms chunk,
                                      struct tide_histogram_read *read)
{
    return chunk.column_count == 0 ? tide_histogram_chunk_read(chunk.bytes, chunk.count, read)
                                   : columns_decode(chunk, read);
}

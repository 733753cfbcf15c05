/* Encodes the first histograms of a series as one chunk.
 *
 * A run is a sequence of histograms of integers in which no count falls, the bounds stay the same,
 * and buckets are only added. The last histogram of a run therefore has all its buckets. Each of
 * them becomes a column of counters (counters.c), which is 0 in the rows before the bucket appears.
 * The segments say which layout each row had, so that a reader gets the same histograms back.
 *
 * A chunk of columns ends with its run. If the histograms do not begin with a run that is long
 * enough, those before the next such run become a chunk of rows. */
#include "histograms_private.h"

#include "counters_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

/* Shorter runs are smaller as rows. */
#define RUN_SAMPLES_MIN 8u

/* ---- Runs ---- */

static bool is_integer_counter(const struct tide_histogram *h)
{
    return !tide_histogram_is_stale(h) && h->reset != TIDE_RESET_GAUGE &&
           tide_histogram_has_integers(h);
}

/* Returns whether `after` has all buckets of `before`, none of them smaller. */
static bool buckets_grow(const struct tide_histogram *before, const struct tide_histogram *after,
                         uint32_t *places)
{
    bool fell = false;

    if (!tide_histogram_places(before, after, places))
        return false;
    for (size_t i = 0; i < before->positive_count; i++)
        fell |= after->positive[*places++] < before->positive[i];
    for (size_t i = 0; i < before->negative_count; i++)
        fell |= after->negative[*places++ - after->positive_count] < before->negative[i];
    return !fell;
}

/* Returns how many of the first histograms can be one chunk of columns. */
static size_t run_length(const struct tide_histogram *const *h, size_t count, uint32_t *places)
{
    size_t n = 0, layout_items = 0;

    for (; n < count && is_integer_counter(h[n]); n++) {
        if (n == 0 || !tide_histogram_spans_eq(h[n - 1], h[n]))
            layout_items +=
                (size_t)h[n]->positive_span_count + h[n]->negative_span_count + h[n]->custom_count;
        if ((n + 1) * tide_histogram_row_length(h[n]) + layout_items > TIDE__HISTOGRAM_COUNTS_MAX ||
            h[n]->positive_count + h[n]->negative_count > TIDE_HISTOGRAM_BUCKETS_MAX)
            break;
        if (n > 0 &&
            (h[n]->count < h[n - 1]->count || h[n]->zero_count < h[n - 1]->zero_count ||
             !tide_histogram_bounds_eq(h[n - 1], h[n]) || !buckets_grow(h[n - 1], h[n], places)))
            break;
    }
    return n;
}

/* Returns how many histograms precede the first run that is long enough. */
static size_t rows_length(const struct tide_histogram *const *h, size_t count, uint32_t *places)
{
    for (size_t n = 0; n + RUN_SAMPLES_MIN <= count;) {
        const size_t run = run_length(h + n, RUN_SAMPLES_MIN, places);

        if (run == RUN_SAMPLES_MIN)
            return n;
        n += run > 0 ? run : 1;
    }
    return count;
}

/* ---- Columns ---- */

static void segments_write(const struct tide_histogram *const *h, size_t count,
                           struct tide_buf *out)
{
    for (size_t i = 0, end; i < count; i = end) {
        const bool has_layout = i == 0 || !tide_histogram_spans_eq(h[i - 1], h[i]);

        end = i + 1;
        while (end < count && h[end]->reset == h[i]->reset && tide_histogram_spans_eq(h[i], h[end]))
            end++;
        tide_buf_uvarint(out, end - i);
        tide_buf_byte(out,
                      (uint8_t)((unsigned)h[i]->reset | (has_layout ? TIDE__SEGMENT_LAYOUT : 0)));
        if (has_layout)
            tide_histogram_encode_layout(h[i], out);
    }
}

/* Fills the zeroed columns, which are those of the last histogram. */
static void transpose(const struct tide_histogram *const *histograms, size_t count,
                      uint32_t *places, uint64_t *columns)
{
    const struct tide_histogram *last = histograms[count - 1];
    uint64_t *buckets = columns + tide_histogram_row_totals(last) * count;

    for (size_t row = 0; row < count; row++) {
        const struct tide_histogram *h = histograms[row];
        const bool has_places = (row > 0 && tide_histogram_spans_eq(histograms[row - 1], h)) ||
                                tide_histogram_places(h, last, places);

        TIDE_ASSERT(has_places); /* Each layout of a run lies within the next. */
        columns[row] = (uint64_t)h->count;
        if (!tide_histogram_is_custom(h))
            columns[count + row] = (uint64_t)h->zero_count;
        for (size_t i = 0; i < h->positive_count; i++)
            buckets[places[i] * count + row] = (uint64_t)(int64_t)h->positive[i];
        for (size_t i = 0; i < h->negative_count; i++)
            buckets[places[h->positive_count + i] * count + row] =
                (uint64_t)(int64_t)h->negative[i];
    }
}

static enum tide_err columns_write(const int64_t *times_ms, const struct tide_histogram *const *h,
                                   size_t count, uint32_t *places, struct tide_buf *out)
{
    const size_t column_count = tide_histogram_row_length(h[count - 1]);
    uint64_t *columns = tide_mem_array(column_count * count, sizeof(*columns));
    uint64_t sums[TIDE_VALUES_MAX];
    struct tide_buf body = {0};

    /* A reader rejects any other chunk as corrupt. */
    TIDE_ASSERT(count >= 2);
    TIDE_ASSERT(column_count * count <= TIDE__HISTOGRAM_COUNTS_MAX);
    if (columns == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++)
        sums[i] = tide_value_bits(h[i]->sum);
    transpose(h, count, places, columns);
    tide_times_encode(times_ms, count, &body);
    tide_values_encode(sums, count, &body);
    segments_write(h, count, &body);
    for (size_t i = 0; i < column_count; i++)
        tide__counter_encode(columns + i * count, count, &body);
    tide_buf_uvarint(out, 0); /* Rows never have this length. */
    tide_buf_uvarint(out, column_count);
    tide_buf_bytes(out, tide_buf_view(&body));
    out->failed |= body.failed;
    tide_buf_deinit(&body);
    tide_mem_free(columns);
    return tide_buf_ok(out);
}

/* ---- Chunks ---- */

static enum tide_err rows_write(const int64_t *times_ms, const struct tide_histogram *const *h,
                                uint16_t *count, struct tide_buf *out)
{
    struct tide_histogram_chunk chunk = {0};
    uint16_t i = 0;
    enum tide_err err = TIDE_OK;

    for (; err == TIDE_OK && i < *count && chunk.stream.len < TIDE__HISTOGRAM_COUNTS_MAX; i++)
        err = tide_histogram_chunk_append(&chunk, times_ms[i], h[i]);
    *count = i;
    if (err == TIDE_OK)
        tide_buf_bytes(out, tide_buf_view(&chunk.stream));
    tide_histogram_chunk_deinit(&chunk);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

enum tide_err tide__histograms_encode(const int64_t *times_ms,
                                      const struct tide_histogram *const *histograms,
                                      uint16_t *count, struct tide_buf *out)
{
    uint32_t places[TIDE_HISTOGRAM_BUCKETS_MAX];
    const size_t run = run_length(histograms, *count, places);

    if (run >= RUN_SAMPLES_MIN) {
        *count = (uint16_t)run;
        return columns_write(times_ms, histograms, run, places, out);
    }
    *count = (uint16_t)rows_length(histograms, *count, places);
    return rows_write(times_ms, histograms, count, out);
}

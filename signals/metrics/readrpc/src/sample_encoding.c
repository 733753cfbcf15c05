/* Samples of a run of series. Series that were scraped together share a column of timestamps, which
 * is stored as runs of equal steps. Values are stored as they are, or compressed if a part of them
 * shows that this pays. */
#include "wire_private.h"

#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

#include <lz4.h>

#define VALUES_MAX ((size_t)16 << 20)
#define LZ4_RATIO_MAX 255
#define PROBE_BYTES 8192

enum { SERIES_HISTOGRAMS = 1, SERIES_STARTS = 2 };
enum { VALUES_RAW = 0, VALUES_LZ4 = 1 };

/* ---- Columns of whole numbers ---- */

/* Appends the first item, then pairs of a step and how often it is taken. count is at least one. */
static void column_encode(const int64_t *items, size_t count, struct tide_buf *out)
{
    tide_buf_varint(out, items[0]);
    for (size_t i = 1; i < count;) {
        const int64_t step = tide_wrapping_sub(items[i], items[i - 1]);
        size_t end = i + 1;

        while (end < count && tide_wrapping_sub(items[end], items[end - 1]) == step)
            end++;
        tide_buf_varint(out, step);
        tide_buf_uvarint(out, end - i);
        i = end;
    }
}

/* Fills in count items, at least one. The reader keeps a failure. */
static void column_decode(struct tide_reader *r, int64_t *items, size_t count)
{
    uint64_t item = (uint64_t)tide_get_varint(r);

    items[0] = (int64_t)item;
    for (size_t i = 1; i < count;) {
        const uint64_t step = (uint64_t)tide_get_varint(r);
        uint64_t times = tide_get_uvarint_max(r, count - i);

        if (times == 0) {
            tide_get_fail(r);
            return;
        }
        for (; times > 0; times--)
            items[i++] = (int64_t)(item += step);
    }
}

/* ---- Encoding ---- */

/* The columns written so far, by the address of their timestamps. */
struct columns {
    struct {
        const int64_t *times;
        size_t count;
        uint32_t number;
    } * slots;
    size_t slot_count; /* A power of two. */
    uint32_t count;
    struct tide_buf bytes;
};

/* Returns the number of the column with these timestamps, which is written if it is new; UINT32_MAX
 * if there are no timestamps. */
static uint32_t column_number(struct columns *c, const int64_t *times, size_t count)
{
    size_t at;

    if (count == 0)
        return UINT32_MAX;
    at = ((size_t)(uintptr_t)times >> 3) * 0x9e3779b1u & (c->slot_count - 1);
    while (c->slots[at].times != NULL) {
        if (c->slots[at].times == times && c->slots[at].count == count)
            return c->slots[at].number;
        at = (at + 1) & (c->slot_count - 1);
    }
    c->slots[at].times = times;
    c->slots[at].count = count;
    c->slots[at].number = c->count;
    tide_buf_uvarint(&c->bytes, count);
    column_encode(times, count, &c->bytes);
    return c->count++;
}

static void histograms_encode(const struct tide_series_samples *s, struct tide_buf *out)
{
    for (size_t i = 0; i < s->count; i += 8) {
        unsigned bits = 0;

        for (size_t k = i; k < i + 8 && k < s->count; k++)
            bits |= (s->histograms[k] != NULL ? 1u : 0u) << (k - i);
        tide_buf_byte(out, (uint8_t)bits);
    }
    for (size_t i = 0; i < s->count; i++)
        if (s->histograms[i] != NULL)
            tide_histogram_encode(s->histograms[i], out);
}

static void series_encode(const struct tide_series_samples *s, struct columns *columns,
                          struct tide_buf *out)
{
    const uint32_t column = column_number(columns, s->times_ms, s->count);
    unsigned flags = 0;

    if (column == UINT32_MAX) {
        tide_buf_uvarint(out, 0);
        return;
    }
    flags |= s->histograms != NULL ? SERIES_HISTOGRAMS : 0u;
    flags |= s->starts_ms != NULL ? SERIES_STARTS : 0u;
    tide_buf_uvarint(out, (uint64_t)column + 1);
    tide_buf_byte(out, (uint8_t)flags);
    if (s->starts_ms != NULL)
        column_encode(s->starts_ms, s->count, out);
    if (s->histograms != NULL)
        histograms_encode(s, out);
}

/* Compresses the values from start on in place. Returns false, and changes nothing, if that does
 * not pay. */
static bool values_pack(struct tide_buf *out, size_t start)
{
    const size_t raw = out->len - start;
    const int bound = raw > INT32_MAX / 2 ? 0 : LZ4_compressBound((int)raw);
    const int probe = raw < PROBE_BYTES ? (int)raw : PROBE_BYTES;
    struct tide_buf packed = {0};
    int bytes = 0;

    if (bound == 0 || raw < 256 || tide_buf_reserve(&packed, (size_t)bound) == NULL)
        return false;
    /* Try a part from the middle first. */
    bytes = LZ4_compress_default((const char *)out->ptr + start + (raw - (size_t)probe) / 2,
                                 (char *)packed.ptr, probe, bound);
    if (bytes > 0 && bytes < probe / 3 * 2)
        bytes = LZ4_compress_default((const char *)out->ptr + start, (char *)packed.ptr, (int)raw,
                                     bound);
    else
        bytes = 0;
    if (bytes > 0 && (size_t)bytes < raw / 4 * 3) {
        out->len = start;
        tide_buf_add(out, packed.ptr, (size_t)bytes);
    } else {
        bytes = 0;
    }
    tide_buf_deinit(&packed);
    return bytes > 0;
}

enum tide_err tide__read_batch_encode(uint64_t id, const struct tide_batch *batch,
                                      struct tide_buf *out, size_t *done)
{
    struct columns columns = {.slot_count = 16};
    struct tide_buf series = {0};
    size_t values = 0, count = 0, form, start;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    while (columns.slot_count < batch->count * 2)
        columns.slot_count *= 2;
    columns.slots = tide_mem_array(columns.slot_count, sizeof(*columns.slots));
    if (columns.slots == NULL)
        return TIDE_ERR_NO_MEMORY;
    while (count < batch->count &&
           (count == 0 || (values + batch->series[count].count <= tide_knobs.read_message_samples &&
                           series.len <= tide_knobs.read_message_samples * sizeof(double)))) {
        series_encode(&batch->series[count], &columns, &series);
        values += batch->series[count++].count;
    }
    tide_buf_uvarint(out, id);
    tide_buf_uvarint(out, count);
    tide_buf_uvarint(out, values);
    form = out->len;
    tide_buf_byte(out, VALUES_RAW);
    tide_buf_uvarint(out, columns.count);
    tide_buf_bytes(out, tide_buf_view(&columns.bytes));
    tide_buf_bytes(out, tide_buf_view(&series));
    start = out->len;
    for (size_t i = 0; i < count; i++)
        tide_buf_add(out, batch->series[i].values, batch->series[i].count * sizeof(double));
    if (tide_buf_ok(out) == TIDE_OK && tide_buf_ok(&columns.bytes) == TIDE_OK &&
        tide_buf_ok(&series) == TIDE_OK) {
        if (values_pack(out, start))
            out->ptr[form] = VALUES_LZ4;
        *done = count;
        err = TIDE_OK;
    }
    tide_buf_deinit(&columns.bytes);
    tide_buf_deinit(&series);
    tide_mem_free(columns.slots);
    return err;
}

/* ---- Decoding ---- */

enum tide_err tide__read_samples_open(struct tide_slice bytes, struct tide__read_samples *out)
{
    struct tide_reader r = tide_reader(bytes);

    out->id = tide_get_uvarint(&r);
    out->series_count = tide_get_count(&r, 1);
    out->rest = r.rest;
    return out->series_count == 0 ? TIDE_ERR_CORRUPT : TIDE_OK;
}

struct decoded_column {
    int64_t *times;
    size_t count;
};

struct decoder {
    struct tide_reader r; /* The part with one entry a series. */
    struct tide_arena *arena;
    struct decoded_column *columns;
    size_t column_count;
    double *values; /* Values of the next series. */
    size_t values_left;
};

/* Reads the columns. Each belongs to at least one series, so all together cannot have more items
 * than there are values. */
static enum tide_err columns_decode(struct decoder *d, struct tide_slice bytes)
{
    struct tide_reader r = tide_reader(bytes);
    size_t left = d->values_left;

    for (size_t i = 0; i < d->column_count; i++) {
        struct decoded_column *column = &d->columns[i];

        column->count = (size_t)tide_get_uvarint_max(&r, left);
        if (column->count == 0)
            return TIDE_ERR_CORRUPT;
        left -= column->count;
        column->times = tide_arena_alloc(d->arena, column->count * sizeof(*column->times));
        if (column->times == NULL)
            return TIDE_ERR_NO_MEMORY;
        column_decode(&r, column->times, column->count);
    }
    return tide_get_end(&r);
}

static enum tide_err histograms_decode(struct decoder *d, size_t count,
                                       const struct tide_histogram *const **out)
{
    const struct tide_histogram **all =
        tide_arena_new_array(d->arena, count, sizeof(struct tide_histogram *));
    const struct tide_slice bits = tide_get_slice(&d->r, (count + 7) / 8);
    enum tide_err err = tide_get_ok(&d->r);

    if (all == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        struct tide_histogram *h;

        if ((bits.ptr[i / 8] >> (i % 8) & 1) == 0)
            continue;
        h = tide_arena_alloc(d->arena, sizeof(*h));
        if (h == NULL)
            return TIDE_ERR_NO_MEMORY;
        err = tide_histogram_decode(&d->r, d->arena, h);
        all[i] = h;
    }
    *out = all;
    return err;
}

static enum tide_err series_decode(struct decoder *d, struct tide_series_samples *out)
{
    const size_t column = (size_t)tide_get_uvarint_max(&d->r, d->column_count);
    uint8_t flags;

    *out = (struct tide_series_samples){.values = d->values};
    if (column == 0)
        return tide_get_ok(&d->r);
    flags = tide_get_kind(&d->r, SERIES_HISTOGRAMS | SERIES_STARTS);
    out->times_ms = d->columns[column - 1].times;
    out->count = d->columns[column - 1].count;
    if (out->count > d->values_left)
        return TIDE_ERR_CORRUPT;
    d->values += out->count;
    d->values_left -= out->count;
    if ((flags & SERIES_STARTS) != 0) {
        int64_t *starts = tide_arena_alloc(d->arena, out->count * sizeof(*starts));

        if (starts == NULL)
            return TIDE_ERR_NO_MEMORY;
        column_decode(&d->r, starts, out->count);
        out->starts_ms = starts;
    }
    return (flags & SERIES_HISTOGRAMS) != 0 ? histograms_decode(d, out->count, &out->histograms)
                                            : tide_get_ok(&d->r);
}

static enum tide_err values_decode(struct tide_slice bytes, uint8_t form, size_t count,
                                   struct tide_arena *arena, double **out)
{
    const size_t raw = count * sizeof(double);
    double *values;

    if (form == VALUES_RAW ? bytes.len != raw : raw / LZ4_RATIO_MAX > bytes.len)
        return TIDE_ERR_CORRUPT;
    values = tide_arena_alloc(arena, raw);
    if (values == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (form == VALUES_RAW) {
        tide_copy(values, bytes.ptr, raw);
    } else if (bytes.len > INT32_MAX || LZ4_decompress_safe((const char *)bytes.ptr, (char *)values,
                                                            (int)bytes.len, (int)raw) != (int)raw) {
        return TIDE_ERR_CORRUPT;
    }
    *out = values;
    return TIDE_OK;
}

enum tide_err tide__read_samples_decode(const struct tide__read_samples *samples,
                                        struct tide_arena *arena, struct tide_series_samples *out)
{
    struct tide_reader r = tide_reader(samples->rest);
    struct decoder d = {.arena = arena};
    struct tide_slice columns;
    enum tide_err err;
    uint8_t form;

    d.values_left = (size_t)tide_get_uvarint_max(&r, VALUES_MAX);
    form = tide_get_kind(&r, VALUES_LZ4);
    d.column_count = (size_t)tide_get_uvarint_max(&r, samples->series_count);
    columns = tide_get_bytes(&r);
    d.r = tide_reader(tide_get_bytes(&r));
    err = tide_get_ok(&r);
    if (err == TIDE_OK)
        err = values_decode(r.rest, form, d.values_left, arena, &d.values);
    if (err != TIDE_OK)
        return err;
    d.columns = tide_arena_new_array(arena, d.column_count, sizeof(*d.columns));
    if (d.columns == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = columns_decode(&d, columns);
    for (size_t i = 0; err == TIDE_OK && i < samples->series_count; i++)
        err = series_decode(&d, &out[i]);
    return err == TIDE_OK && d.values_left > 0 ? TIDE_ERR_CORRUPT
           : err == TIDE_OK                    ? tide_get_end(&d.r)
                                               : err;
}

/* Encodes chunks and pages of samples. */
#include "samples_write_private.h"

#include "encoding/histograms_private.h"

#include "tide/base/mem.h"

/* ---- Chunks ---- */

/* Writes start timestamps as runs: the number of samples, then the difference to the previous
 * start. Returns false, and writes nothing, if no sample has one. */
static bool starts_write(const int64_t *starts_ms, size_t count, struct tide_buf *out)
{
    int64_t last = 0;
    bool any = false;

    for (size_t i = 0; starts_ms != NULL && i < count && !any; i++)
        any = starts_ms[i] != 0;
    if (!any)
        return false;
    for (size_t i = 0, end; i < count; i = end) {
        end = i + 1;
        while (end < count && starts_ms[end] == starts_ms[i])
            end++;
        tide_buf_uvarint(out, end - i);
        tide_buf_varint(out, (int64_t)((uint64_t)starts_ms[i] - (uint64_t)last));
        last = starts_ms[i];
    }
    return true;
}

enum tide_err tide__chunk_encode(const struct tide_series_samples *s, size_t first, uint16_t *count,
                                 struct tide_slice encoded, struct tide_buf *out, uint8_t *kind)
{
    enum tide_err err = TIDE_OK;

    if (s->histograms != NULL && s->histograms[first] != NULL) {
        *kind = TIDE__CHUNK_HISTOGRAMS;
        err = tide__histograms_encode(s->times_ms + first, s->histograms + first, count, out);
    } else if (encoded.len > 0) {
        *kind = TIDE__CHUNK_FLOATS;
        tide_buf_slice(out, encoded);
    } else {
        uint64_t bits[TIDE_VALUES_MAX];

        *kind = TIDE__CHUNK_FLOATS;
        memcpy(bits, s->values + first, *count * sizeof(*bits));
        tide_values_encode(bits, *count, out);
    }
    if (s->starts_ms != NULL && starts_write(s->starts_ms + first, *count, out))
        *kind |= TIDE__CHUNK_STARTS;
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

/* ---- Pages ---- */

/* The lists at the start of a page. Each has numbers of one kind, which compresses best. */
enum list { CHUNK_COUNTS, KINDS, PLACES, LENGTHS, COLUMN_COUNTS, REFS, STARTS, STEPS, LISTS };
static_assert(sizeof(((struct tide__page_build *)0)->lists) == LISTS * sizeof(struct tide_buf),
              "one buffer for each list");

/* A slot in the hash table of the page's columns. */
struct tide__page_column {
    const struct tide__new_chunk *chunk; /* The first that has the column. NULL if it is free. */
    uint32_t index;
};

struct columns {
    struct tide__page_column *slots;
    size_t slot_count;
    uint32_t count;
    /* Numbers are written as distances to these. */
    uint32_t ref;
    uint64_t start_ms, step_ms;
};

void tide__page_build_deinit(struct tide__page_build *build)
{
    for (size_t i = 0; i < LISTS; i++)
        tide_buf_deinit(&build->lists[i]);
    tide_buf_deinit(&build->raw);
    tide_mem_free(build->slots);
}

static void column_write(struct columns *c, const struct tide__new_chunk *chunk,
                         struct tide_buf *lists)
{
    tide_buf_uvarint(&lists[COLUMN_COUNTS], (uint64_t)chunk->count << 1 | (chunk->ref != 0));
    if (chunk->ref != 0) {
        tide_buf_varint(&lists[REFS], (int64_t)chunk->ref - c->ref);
        c->ref = chunk->ref;
        return;
    }
    tide_buf_varint(&lists[STARTS], (int64_t)((uint64_t)chunk->min_ms - c->start_ms));
    c->start_ms = (uint64_t)chunk->min_ms;
    if (chunk->count > 1) {
        tide_buf_varint(&lists[STEPS], (int64_t)(chunk->step_ms - c->step_ms));
        c->step_ms = chunk->step_ms;
    }
}

/* Returns how far back the column of a chunk is in the page, or writes it and returns 0. */
static uint32_t column_place(struct columns *c, const struct tide__new_chunk *chunk,
                             struct tide_buf *lists)
{
    const uint64_t hash = ((uint64_t)chunk->min_ms * 31 + (uint64_t)chunk->max_ms + chunk->ref) *
                          UINT64_C(0x9e3779b97f4a7c15);

    for (size_t i = hash >> 32;; i++) {
        struct tide__page_column *slot = &c->slots[i & (c->slot_count - 1)];

        if (slot->chunk == NULL) {
            *slot = (struct tide__page_column){chunk, c->count++};
            column_write(c, chunk, lists);
            return 0;
        }
        if (slot->chunk->min_ms == chunk->min_ms && slot->chunk->step_ms == chunk->step_ms &&
            slot->chunk->ref == chunk->ref && slot->chunk->count == chunk->count)
            return c->count - slot->index;
    }
}

static void lists_write(struct tide_buf *lists, struct columns *columns, uint32_t series,
                        const struct tide__new_chunk *chunks, size_t count)
{
    for (size_t i = 0; i < LISTS; i++)
        lists[i].len = 0;
    for (size_t i = 0, at = 0; i < series; i++) {
        const size_t first = at;

        while (at < count && chunks[at].series == i)
            at++;
        tide_buf_uvarint(&lists[CHUNK_COUNTS], at - first);
    }
    for (const struct tide__new_chunk *chunk = chunks; chunk < chunks + count; chunk++) {
        tide_buf_byte(&lists[KINDS], chunk->kind);
        /* Histogram chunks contain their timestamps. So the number of samples takes the place of
         * the column. */
        tide_buf_uvarint(&lists[PLACES], (chunk->kind & TIDE__CHUNK_HISTOGRAMS) != 0
                                             ? chunk->count
                                             : column_place(columns, chunk, lists));
        tide_buf_uvarint(&lists[LENGTHS], chunk->len);
    }
}

enum tide_err tide__page_encode(struct tide__page_build *build,
                                const struct tide__table_entry *entry,
                                const struct tide__new_chunk *chunks, size_t count,
                                const uint8_t *content, uint64_t *times_bytes)
{
    struct tide_buf *raw = &build->raw;
    struct columns columns = {.slot_count = 2};
    size_t content_bytes = 0;

    while (columns.slot_count < 2 * count)
        columns.slot_count *= 2;
    if (tide_mem_grow((void **)&build->slots, &build->slot_capacity, columns.slot_count,
                      sizeof(*build->slots)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    columns.slots = memset(build->slots, 0, columns.slot_count * sizeof(*build->slots));
    lists_write(build->lists, &columns, entry->count, chunks, count);
    for (size_t i = 0; i < count; i++)
        content_bytes += chunks[i].len;
    raw->len = 0;
    tide_buf_uvarint(raw, entry->first);
    tide_buf_uvarint(raw, entry->count);
    tide_buf_uvarint(raw, columns.count);
    tide_buf_uvarint(raw, count);
    tide_buf_uvarint(raw, content_bytes);
    for (size_t i = 0; i < LISTS; i++) {
        tide_buf_slice(raw, tide_buf_view(&build->lists[i]));
        raw->failed |= build->lists[i].failed;
        *times_bytes += i >= COLUMN_COUNTS ? build->lists[i].len : 0;
    }
    for (size_t i = 0; i < count; i++)
        tide_buf_add(raw, content + chunks[i].at, chunks[i].len);
    return tide_buf_ok(raw);
}

/* Stores each irregular timestamp column once in a block. Columns of the same time slice share
 * pages, so that a short query reads few of them; the pages of all slices are written together, so
 * that a long query reads them with one request. */
#include "samples_write_private.h"

#include "tide/base/hash.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* Pages are written when one has this size, however small their average is. */
#define PAGE_BYTES_MAX ((size_t)16 << 10)
/* Slices share a page if they are a multiple of this apart. It is a prime, so that the aggregates
 * of a downsampled block do not. */
#define OPEN_MAX 509u
/* The table of known columns grows to 32 MiB: 10,000 targets with 168 slices each. Beyond that,
 * columns are forgotten at random, and stored again if they come back. */
#define KNOWN_SLOTS_MIN ((size_t)64)
#define KNOWN_SLOTS_MAX ((size_t)1 << 21)
#define PROBES 16u
#define PAGES_MAX (UINT32_MAX / TIDE__PAGE_COLUMNS_MAX)

/* Columns count as equal if 96 bits of their hashes are. */
struct tide__known_column {
    uint64_t hash;
    uint32_t more_hash;
    uint32_t ref; /* 0 if the slot is free. */
};

struct tide__open_columns {
    struct tide_buf bytes;
    uint32_t count;
    int64_t min_ms, max_ms;
};

void tide__columns_writer_deinit(struct tide__columns_writer *w)
{
    for (size_t i = 0; i < w->open_count; i++)
        tide_buf_deinit(&w->open[i].bytes);
    tide_mem_free(w->open);
    tide_mem_free(w->open_of_slice);
    tide_mem_free(w->known);
    tide__table_writer_deinit(&w->table);
}

/* ---- Known columns ---- */

/* Returns the slot of a column, or else a free one, or else one to overwrite. */
static struct tide__known_column *slot_of(const struct tide__columns_writer *w, uint64_t hash,
                                          uint32_t more_hash)
{
    for (size_t i = 0; i < PROBES; i++) {
        struct tide__known_column *slot = &w->known[(hash + i) & (w->known_slots - 1)];

        if (slot->ref == 0 || (slot->hash == hash && slot->more_hash == more_hash))
            return slot;
    }
    return &w->known[(hash + (more_hash + w->written) % PROBES) & (w->known_slots - 1)];
}

static enum tide_err known_grow(struct tide__columns_writer *w)
{
    struct tide__known_column *old = w->known, *known;
    const size_t old_slots = w->known_slots,
                 slots = old_slots == 0 ? KNOWN_SLOTS_MIN : old_slots * 2;

    if (w->known_count < old_slots / 2 || slots * (w->others + 1) > KNOWN_SLOTS_MAX)
        return TIDE_OK;
    known = tide_mem_array(slots, sizeof(*known));
    if (known == NULL)
        return TIDE_ERR_NO_MEMORY;
    w->known = known;
    w->known_slots = slots;
    for (size_t i = 0; i < old_slots; i++)
        if (old[i].ref != 0)
            *slot_of(w, old[i].hash, old[i].more_hash) = old[i];
    tide_mem_free(old);
    return TIDE_OK;
}

/* ---- Pages ---- */

static enum tide_err pages_write(struct tide__columns_writer *w, struct tide_diag *diag)
{
    for (size_t i = 0; i < w->open_count; i++) {
        struct tide__open_columns *page = &w->open[i];
        struct tide__table_entry entry = {
            .first = w->written++, .count = 1, .min_ms = page->min_ms, .max_ms = page->max_ms};
        enum tide_err err =
            tide_page_writer_add(w->writer, tide_buf_view(&page->bytes), &entry.extent, diag);

        if (err == TIDE_OK)
            err = tide__table_add(&w->table, w->writer, &entry, diag);
        if (err != TIDE_OK)
            return err;
        w->info->sample_bytes += entry.extent.bytes;
        tide_buf_deinit(&page->bytes);
    }
    if (w->open_count > 0)
        memset(w->open_of_slice, 0, OPEN_MAX * sizeof(*w->open_of_slice));
    w->info->times_bytes += w->open_bytes;
    w->open_count = w->open_bytes = 0;
    return TIDE_OK;
}

/* Gets the index of the open page for a slice. */
static enum tide_err page_of(struct tide__columns_writer *w, int64_t slice, size_t *out,
                             struct tide_diag *diag)
{
    uint16_t *open;

    if (w->open_of_slice == NULL)
        w->open_of_slice = tide_mem_array(OPEN_MAX, sizeof(*w->open_of_slice));
    if (w->open_of_slice == NULL)
        return TIDE_ERR_NO_MEMORY;
    open = &w->open_of_slice[(uint64_t)slice % OPEN_MAX];
    if (*open == 0) {
        if (w->written + w->open_count >= PAGES_MAX) {
            tide_diag_set(diag, "block: too many timestamp columns");
            return TIDE_ERR_LIMIT;
        }
        if (tide_mem_grow((void **)&w->open, &w->open_capacity, w->open_count + 1,
                          sizeof(*w->open)) != TIDE_OK)
            return TIDE_ERR_NO_MEMORY;
        w->open[w->open_count++] =
            (struct tide__open_columns){.min_ms = INT64_MAX, .max_ms = INT64_MIN};
        *open = (uint16_t)w->open_count;
    }
    *out = *open - 1u;
    return TIDE_OK;
}

static enum tide_err column_store(struct tide__columns_writer *w, int64_t slice,
                                  const int64_t *times_ms, size_t count, uint32_t *ref,
                                  struct tide_diag *diag)
{
    struct tide__open_columns *page;
    size_t index;
    enum tide_err err = page_of(w, slice, &index, diag);

    if (err != TIDE_OK)
        return err;
    page = &w->open[index];
    *ref = (w->written + (uint32_t)index) * TIDE__PAGE_COLUMNS_MAX + ++page->count;
    page->min_ms = times_ms[0] < page->min_ms ? times_ms[0] : page->min_ms;
    page->max_ms = times_ms[count - 1] > page->max_ms ? times_ms[count - 1] : page->max_ms;
    w->open_bytes -= page->bytes.len;
    tide_buf_uvarint(&page->bytes, count);
    tide_times_encode(times_ms, count, &page->bytes);
    w->open_bytes += page->bytes.len;
    err = tide_buf_ok(&page->bytes);
    if (err == TIDE_OK &&
        (page->count == TIDE__PAGE_COLUMNS_MAX || page->bytes.len >= PAGE_BYTES_MAX ||
         w->open_bytes >= w->open_count * tide_knobs.block_timestamp_page_bytes))
        err = pages_write(w, diag);
    return err;
}

enum tide_err tide__columns_intern(struct tide__columns_writer *w, int64_t slice,
                                   const int64_t *times_ms, size_t count, uint32_t *ref,
                                   struct tide_diag *diag)
{
    const struct tide_hash128 hash =
        tide_hash128((struct tide_slice){(const uint8_t *)times_ms, count * sizeof(*times_ms)}, 0);
    struct tide__known_column *slot;
    enum tide_err err = known_grow(w);

    if (err != TIDE_OK)
        return err;
    slot = slot_of(w, hash.lo, (uint32_t)hash.hi);
    if (slot->ref == 0 || slot->hash != hash.lo || slot->more_hash != (uint32_t)hash.hi) {
        w->known_count += slot->ref == 0;
        *slot = (struct tide__known_column){.hash = hash.lo, .more_hash = (uint32_t)hash.hi};
        err = column_store(w, slice, times_ms, count, &slot->ref, diag);
    }
    *ref = slot->ref;
    return err;
}

enum tide_err tide__columns_finish(struct tide__columns_writer *w, struct tide_slice *root,
                                   struct tide_diag *diag)
{
    const enum tide_err err = pages_write(w, diag);

    return err == TIDE_OK ? tide__table_finish(&w->table, w->writer, root, diag) : err;
}

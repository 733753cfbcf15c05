/* Unpacked, the hot series and each page of cold ones are a sequence of entries. An entry has the
 * key (8 bytes), the length of the labels times two plus is_tracked (4 bytes), and the labels. */
#include "series_cache_private.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"
#include "tide/base/hash.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/formats/write_encode.h"

#define HEADER_BYTES 12u
/* The length of labels has 31 bits in an entry, and a place in the index 32. */
#define LABELS_BYTES_MAX ((size_t)1 << 30)
#define SERIES_MAX ((size_t)1 << 30)
/* A page ends at this part of the limit for the hot series. */
#define PAGES_IN_HOT 128
/* A series takes about so much in the arrays and indexes, including those for stale markers. */
#define SERIES_OVERHEAD_BYTES 50
#define SLOTS_MIN 256

/* ---- The index ---- */

/* Returns the slot that has a hash, or the free one where it belongs. */
static uint32_t *slot_of(const struct tide__hash_index *index, const uint64_t *hashes,
                         uint64_t hash)
{
    const size_t mask = index->capacity - 1;
    size_t at = hash & mask;

    TIDE_ASSERT(index->count < index->capacity);
    while (index->slots[at] != 0 && hashes[index->slots[at] - 1] != hash)
        at = (at + 1) & mask;
    return &index->slots[at];
}

/* Makes room for `count` hashes in all. Returns false if there is no memory. */
static bool index_reserve(struct tide__hash_index *index, const uint64_t *hashes, size_t count)
{
    struct tide__hash_index larger = {.count = index->count, .capacity = SLOTS_MIN};

    if (count < index->capacity / 4 * 3)
        return true;
    while (count >= larger.capacity / 4 * 3)
        larger.capacity *= 2;
    larger.slots = tide_mem_new(larger.capacity * sizeof(*larger.slots));
    if (larger.slots == NULL)
        return false;
    for (size_t i = 0; i < index->capacity; i++)
        if (index->slots[i] != 0)
            *slot_of(&larger, hashes, hashes[index->slots[i] - 1]) = index->slots[i];
    tide_mem_free(index->slots);
    *index = larger;
    return true;
}

/* Adds hashes[at], for which there is room. Returns false if an equal one is there already. */
static bool index_add(struct tide__hash_index *index, const uint64_t *hashes, size_t at)
{
    uint32_t *slot = slot_of(index, hashes, hashes[at]);

    if (*slot != 0)
        return false;
    *slot = (uint32_t)at + 1;
    index->count++;
    return true;
}

static void index_deinit(struct tide__hash_index *index)
{
    tide_mem_free(index->slots);
    *index = (struct tide__hash_index){0};
}

/* ---- Loading ---- */

static bool grow(struct tide__series_cache *c)
{
    size_t capacity = c->capacity;

    if (c->count == SERIES_MAX ||
        tide_mem_grow((void **)&c->series, &capacity, c->count + 1, sizeof(*c->series)) !=
            TIDE_OK ||
        tide_mem_grow((void **)&c->keys, &c->key_capacity, capacity, sizeof(*c->keys)) != TIDE_OK)
        return false;
    c->capacity = capacity;
    return true;
}

static inline struct tide__cached_series *push(struct tide__series_cache *c, uint64_t key,
                                               struct tide__cached_series series)
{
    if (c->count == c->capacity && !grow(c)) {
        c->failed = true;
        return NULL;
    }
    c->cold_count += series.is_cold;
    c->keys[c->count] = key;
    c->series[c->count] = series;
    return &c->series[c->count++];
}

static inline void push_entries(struct tide__series_cache *c, const struct tide_buf *entries,
                                bool is_cold)
{
    c->failed |= entries->failed;
    for (size_t at = 0; at < entries->len;) {
        const uint32_t word = tide_load_le32(entries->ptr + at + 8);

        push(c, tide_load_le64(entries->ptr + at),
             (struct tide__cached_series){.offset = (uint32_t)at + HEADER_BYTES,
                                          .len = word >> 1,
                                          .was_tracked = (word & 1) != 0,
                                          .is_cold = is_cold});
        at += HEADER_BYTES + (word >> 1);
    }
}

void tide__series_cache_load(struct tide__series_cache *c, const struct tide__packed_cache *from,
                             size_t hot_bytes_max)
{
    const struct tide__packed_list *cold = &from->cold;

    TIDE_ASSERT(hot_bytes_max < LABELS_BYTES_MAX);
    index_deinit(&c->index);
    tide__packed_list_deinit(&c->new_pages);
    tide_buf_reset(&c->records);
    tide_buf_reset(&c->seen);
    c->count = c->next = c->indexed = c->cold_count = c->promoted = 0;
    c->hot_bytes_max = hot_bytes_max;
    c->failed = false;

    tide__packed_read(&from->hot, &c->records);
    /* Cold series take the room of hot ones that have ended. */
    while (c->promoted < cold->count &&
           c->records.len + cold->items[c->promoted].unpacked_len <= hot_bytes_max)
        tide__packed_read(&cold->items[c->promoted++], &c->records);
    push_entries(c, &c->records, false);
    c->loaded_bytes = c->records.len;
    c->has_changed = c->promoted > 0;

    for (size_t i = c->promoted; i < cold->count; i++) {
        tide_buf_reset(&c->new_page);
        tide__packed_read(&cold->items[i], &c->new_page);
        push_entries(c, &c->new_page, true);
    }
    tide_buf_reset(&c->new_page);
}

void tide__series_cache_deinit(struct tide__series_cache *c)
{
    index_deinit(&c->index);
    tide__packed_list_deinit(&c->new_pages);
    tide_buf_deinit(&c->new_page);
    tide_buf_deinit(&c->records);
    tide_buf_deinit(&c->seen);
    tide_mem_free(c->series);
    tide_mem_free(c->keys);
    *c = (struct tide__series_cache){.count = 0};
}

void tide__packed_cache_deinit(struct tide__packed_cache *packed)
{
    tide__packed_deinit(&packed->hot);
    tide__packed_list_deinit(&packed->cold);
}

size_t tide__series_cache_bytes(const struct tide__series_cache *c)
{
    return c->records.len - c->loaded_bytes + c->new_pages.bytes + c->new_page.len +
           c->seen.len / sizeof(uint32_t) * SERIES_OVERHEAD_BYTES;
}

/* ---- During a scrape ---- */

struct tide__cached_series *tide__series_cache_find(struct tide__series_cache *c, uint64_t key)
{
    struct tide__cached_series *s;
    uint32_t slot;

    if (c->next < c->count && c->keys[c->next] == key)
        return &c->series[c->next++];
    if (!index_reserve(&c->index, c->keys, c->count)) {
        c->failed = true;
        return NULL;
    }
    while (c->indexed < c->count)
        index_add(&c->index, c->keys, c->indexed++);
    slot = *slot_of(&c->index, c->keys, key);
    if (slot == 0)
        return NULL;
    s = &c->series[slot - 1];
    if (!s->is_seen) {
        c->next = slot;
        c->has_changed |= !s->is_cold; /* Only the hot series follow the order of the scrape. */
    }
    return s;
}

static void write_entry(struct tide_buf *out, uint64_t key, struct tide_slice labels,
                        bool is_tracked)
{
    tide_buf_u64(out, key);
    tide_buf_u32(out, (uint32_t)labels.len << 1 | is_tracked);
    tide_buf_slice(out, labels);
}

/* Moves a page to a list if it is full. */
static void end_full_page(struct tide__series_cache *c, struct tide_buf *page,
                          struct tide__packed_list *list)
{
    if (page->len >= c->hot_bytes_max / PAGES_IN_HOT)
        c->failed |= tide__packed_list_add(list, page) != TIDE_OK;
    c->failed |= page->failed;
}

struct tide__cached_series *tide__series_cache_add(struct tide__series_cache *c, uint64_t key,
                                                   struct tide_slice labels)
{
    const struct tide__cached_series series = {
        .offset = (uint32_t)c->records.len + HEADER_BYTES,
        .len = (uint32_t)labels.len,
        .is_cold = c->records.len + HEADER_BYTES + labels.len > c->hot_bytes_max};

    c->failed |= labels.len > LABELS_BYTES_MAX;
    if (c->failed)
        return NULL;
    write_entry(series.is_cold ? &c->new_page : &c->records, key, labels, false);
    if (series.is_cold)
        end_full_page(c, &c->new_page, &c->new_pages);
    c->has_changed |= !series.is_cold;
    c->failed |= c->records.failed;
    return c->failed ? NULL : push(c, key, series);
}

void tide__series_cache_see(struct tide__series_cache *c, struct tide__cached_series *s,
                            bool is_tracked)
{
    if (!s->is_seen)
        tide_buf_u32(&c->seen, (uint32_t)(s - c->series));
    s->is_seen = true;
    s->is_tracked |= is_tracked && s->len > 0;
    c->has_changed |= s->is_tracked != s->was_tracked;
}

/* ---- The labels of all series, in their order ---- */

struct cursor {
    struct tide__packed_list *old_pages;
    bool frees_pages; /* A page is freed when it has been read. */
    size_t page;      /* The next one. The old pages count first, and then the new ones. */
    struct tide_buf entries;
    size_t at; /* In `entries`. */
};

/* Returns the labels of series i, which are valid until the next call. It must be called for each
 * cold series in turn, and not after the cache has failed. */
static struct tide_slice read_labels(struct tide__series_cache *c, struct cursor *cursor, size_t i)
{
    const struct tide__cached_series *s = &c->series[i];
    struct tide_slice labels;

    if (!s->is_cold)
        return tide__series_labels(c, s);
    if (cursor->at == cursor->entries.len) {
        const size_t old_count = cursor->old_pages->count, n = cursor->page++;
        struct tide__packed *page;

        TIDE_ASSERT(n < old_count + c->new_pages.count);
        page = n < old_count ? &cursor->old_pages->items[n] : &c->new_pages.items[n - old_count];
        tide_buf_reset(&cursor->entries);
        tide__packed_read(page, &cursor->entries);
        cursor->at = 0;
        if (cursor->frees_pages)
            tide__packed_deinit(page);
    }
    if (cursor->entries.failed) {
        c->failed = true;
        return (struct tide_slice){0};
    }
    TIDE_ASSERT(tide_load_le64(cursor->entries.ptr + cursor->at) == c->keys[i]);
    labels = (struct tide_slice){cursor->entries.ptr + cursor->at + HEADER_BYTES, s->len};
    cursor->at += HEADER_BYTES + s->len;
    return labels;
}

/* ---- The end of a scrape ---- */

static bool has_ended(const struct tide__cached_series *s)
{
    return s->was_tracked && !s->is_seen;
}

/* Writes a marker for each ended series whose hash is not in `written`, and adds the hash. */
static void write_markers(struct tide__series_cache *c, struct tide__packed_list *old_pages,
                          const uint64_t *hashes, struct tide__hash_index *written,
                          const struct tide__marker_sink *sink)
{
    const struct tide_sample marker = {sink->ts_ms, TIDE_STALE_BITS};
    struct cursor cursor = {.old_pages = old_pages, .page = c->promoted};
    struct tide_buf piece = {0};

    for (size_t i = 0; i < c->count && !c->failed; i++) {
        const struct tide__cached_series *s = &c->series[i];
        const struct tide_slice labels = read_labels(c, &cursor, i);

        if (!has_ended(s) || !index_add(written, hashes, i))
            continue;
        tide_write_encode_run(s->is_cold ? &piece : sink->request, labels, &marker, 1, NULL, 0);
        if (s->is_cold)
            end_full_page(c, &piece, sink->pieces);
    }
    c->failed |= tide__packed_list_add(sink->pieces, &piece) != TIDE_OK;
    tide_buf_deinit(&piece);
    tide_buf_deinit(&cursor.entries);
}

/* Another text may stand for the same series, so labels decide whether one has ended. */
static void mark_stale(struct tide__series_cache *c, struct tide__packed_list *old_pages,
                       const struct tide__marker_sink *sink)
{
    struct cursor cursor = {.old_pages = old_pages, .page = c->promoted};
    uint64_t *hashes = tide_mem_array(c->count, sizeof(*hashes));
    struct tide__hash_index written = {0};

    if (hashes == NULL || !index_reserve(&written, hashes, c->count)) {
        c->failed = true;
        tide_mem_free(hashes);
        return;
    }
    for (size_t i = 0; i < c->count && !c->failed; i++) {
        hashes[i] = tide_hash_keyed(read_labels(c, &cursor, i));
        if (c->series[i].is_seen)
            index_add(&written, hashes, i);
    }
    tide_buf_deinit(&cursor.entries);
    write_markers(c, old_pages, hashes, &written, sink);
    index_deinit(&written);
    tide_mem_free(hashes);
}

static void pack_hot_series(const struct tide__series_cache *c, size_t i, struct tide_buf *out)
{
    const struct tide__cached_series *s = &c->series[i];

    if (!s->is_cold)
        write_entry(out, c->keys[i], tide__series_labels(c, s), s->is_tracked);
}

static enum tide_err pack_hot(const struct tide__series_cache *c, bool keeps_all,
                              struct tide__packed *to)
{
    struct tide_buf plain = {0};
    enum tide_err err;

    for (size_t at = 0; at < c->seen.len; at += sizeof(uint32_t))
        pack_hot_series(c, tide_load_le32(c->seen.ptr + at), &plain);
    for (size_t i = 0; keeps_all && i < c->count; i++)
        if (!c->series[i].is_seen)
            pack_hot_series(c, i, &plain);
    err = tide__packed_set(&plain, to);
    tide_buf_deinit(&plain);
    return err;
}

static bool has_cold_changed(const struct tide__series_cache *c, bool keeps_all)
{
    if (c->promoted > 0 || c->new_pages.count > 0)
        return true;
    for (size_t i = 0; i < c->count && c->cold_count > 0; i++) {
        const struct tide__cached_series *s = &c->series[i];

        if (s->is_cold && (s->is_tracked != s->was_tracked || (!s->is_seen && !keeps_all)))
            return true;
    }
    return false;
}

/* Replaces the pages, one after the other, so that they are not in memory twice. */
static enum tide_err pack_cold(struct tide__series_cache *c, bool keeps_all,
                               struct tide__packed_cache *to)
{
    struct cursor cursor = {.old_pages = &to->cold, .page = c->promoted, .frees_pages = true};
    struct tide__packed_list pages = {0};
    struct tide_buf page = {0};

    for (size_t i = 0; i < c->count && !c->failed; i++) {
        const struct tide__cached_series *s = &c->series[i];
        const struct tide_slice labels = read_labels(c, &cursor, i);

        if (!s->is_cold || (!s->is_seen && !keeps_all))
            continue;
        write_entry(&page, c->keys[i], labels, s->is_tracked);
        end_full_page(c, &page, &pages);
    }
    c->failed |= tide__packed_list_add(&pages, &page) != TIDE_OK;
    tide_buf_deinit(&page);
    tide_buf_deinit(&cursor.entries);
    tide__packed_list_deinit(&c->new_pages);
    tide__packed_list_deinit(&to->cold);
    to->cold = pages;
    if (c->failed)
        tide__packed_cache_deinit(to);
    return c->failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

enum tide_err tide__series_cache_commit(struct tide__series_cache *c,
                                        const struct tide__marker_sink *markers, bool keeps_all,
                                        struct tide__packed_cache *to)
{
    const bool has_unseen = c->seen.len / sizeof(uint32_t) < c->count;
    bool needs_markers = false;
    enum tide_err err = TIDE_OK;

    index_deinit(&c->index);
    c->indexed = 0;
    c->failed |= tide__packed_list_add(&c->new_pages, &c->new_page) != TIDE_OK;
    for (size_t i = 0; has_unseen && i < c->count && !needs_markers; i++)
        needs_markers = has_ended(&c->series[i]);
    if (needs_markers && !c->failed)
        mark_stale(c, &to->cold, markers);
    if (c->failed || c->seen.failed || markers->request->failed)
        return TIDE_ERR_NO_MEMORY;
    if (c->has_changed || needs_markers || (has_unseen && !keeps_all))
        err = pack_hot(c, keeps_all, &to->hot);
    if (err == TIDE_OK && has_cold_changed(c, keeps_all))
        err = pack_cold(c, keeps_all, to);
    return err;
}

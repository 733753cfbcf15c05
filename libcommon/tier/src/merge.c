/* Finds which series the parts have in common. All pairs of key and part are sorted at once, which
 * takes the same time whether parts have all series in common or none. Two series with the same key
 * and fingerprint, 96 bits together, count as one. The chance that this is wrong for any two of 10
 * million series is about 1e-15. */
#include "merge_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/sort.h"
#include "tide/model/present.h"

#include <stdatomic.h>

#define CHECK_EVERY 4096u
#define HOME_NONE UINT32_MAX

/* Tells the label sets with one key apart. There is nearly always one. */
struct same_key {
    struct tide_labels *known; /* Each once. */
    size_t known_count, known_capacity;
    struct tide_arena *known_arena;
    struct tide_arena *arena; /* Holds the labels that are being compared. */
};

struct build {
    const struct tide_merge_options *options;
    struct tide__merge *merge;
    uint64_t
        *items; /* Key and part, later merged series and part, in the order of the merged set. */
    size_t count;
    uint32_t *cursors;      /* The next series of each part. */
    uint64_t *fingerprints; /* For all series, part by part. */
    size_t *starts;         /* Where the fingerprints of each part begin. */
    struct same_key same;
};

static struct tide__merge *merge_of(struct tide_series_set *set)
{
    return (struct tide__merge *)set; /* base is its first member. */
}

static enum tide_err charge(struct tide__merge *merge, uint64_t bytes)
{
    enum tide_err err = tide_query_charge(merge->limits, (int64_t)bytes);

    if (err == TIDE_OK)
        merge->charged += bytes;
    return err;
}

static void uncharge(struct tide__merge *merge, uint64_t bytes)
{
    enum tide_err err = tide_query_charge(merge->limits, -(int64_t)bytes);

    TIDE_ASSERT(err == TIDE_OK); /* Giving back cannot fail. */
    merge->charged -= bytes;
}

/* ---- The set ---- */

static enum tide_err merge_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                                  struct tide_labels *out)
{
    const struct tide__merge_home *home = &merge_of(set)->homes[i];
    struct tide_series_set *part = merge_of(set)->parts[home->part].set;

    return part->ops->labels(part, home->index, arena, out);
}

static enum tide_err merge_label_values(struct tide_series_set *set, size_t first, size_t count,
                                        struct tide_slice name, struct tide_slice *out)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const struct tide__merge_home *home = &merge_of(set)->homes[first + i];

        err = tide_series_label_values(merge_of(set)->parts[home->part].set, home->index, 1, name,
                                       &out[i]);
    }
    return err;
}

static enum tide_err merge_count(struct tide_series_set *set, size_t first, size_t count,
                                 int64_t mint_ms, int64_t maxt_ms, struct tide_read_size *size,
                                 struct tide_diag *diag)
{
    const struct tide__merge *merge = merge_of(set);
    unsigned readers = 1;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < merge->part_count; i++) {
        struct tide_series_set *part = merge->parts[i].set;
        struct tide_read_size more = {0};
        const size_t from = tide__merge_part_at(&merge->parts[i], first),
                     to = tide__merge_part_at(&merge->parts[i], first + count);

        if (part->ops->count == NULL)
            err = TIDE_ERR_UNSUPPORTED;
        else if (from < to)
            err = part->ops->count(part, from, to - from, mint_ms, maxt_ms, &more, diag);
        size->samples += more.samples;
        size->bytes += more.bytes;
        readers += more.readers;
    }
    if (readers > size->readers)
        size->readers = readers;
    return err;
}

static void merge_free(struct tide_series_set *set)
{
    struct tide__merge *merge = merge_of(set);

    if (merge == NULL)
        return;
    for (size_t i = 0; i < merge->part_count; i++) {
        merge->parts[i].set->ops->free(merge->parts[i].set);
        tide_mem_free(merge->parts[i].has);
        tide_mem_free(merge->parts[i].before);
    }
    for (size_t i = 0; i < merge->tombstone_count; i++)
        tide_tombstone_release(&merge->tombstones[i]);
    uncharge(merge, merge->charged);
    tide_mem_free(merge->parts);
    tide_mem_free(merge->homes);
    tide_arena_free(merge->arena);
    tide_mem_free(merge);
}

static uint32_t merge_order_key(const struct tide_series_set *set, size_t i)
{
    return ((const struct tide__merge *)set)->homes[i].key;
}

static const struct tide_series_set_ops merge_ops = {
    .labels = merge_labels,
    .label_values = merge_label_values,
    .read = tide__merge_read,
    .free = merge_free,
    .order_key = merge_order_key,
    .count = merge_count,
};

/* ---- Keys ---- */

static enum tide_err part_labels(struct build *b, size_t part, uint32_t i, struct tide_arena *arena,
                                 struct tide_labels *out)
{
    struct tide_series_set *set = b->merge->parts[part].set;

    return set->ops->labels(set, i, arena, out);
}

static enum tide_err key_of(struct build *b, size_t part, uint32_t i, uint32_t *out)
{
    const struct tide_series_set *set = b->merge->parts[part].set;
    struct tide_labels labels;
    enum tide_err err;

    if (set->ops->order_key != NULL) {
        *out = set->ops->order_key(set, i);
        return TIDE_OK;
    }
    tide_arena_reset(b->same.arena);
    err = part_labels(b, part, i, b->same.arena, &labels);
    if (err == TIDE_OK)
        *out =
            (uint32_t)(tide_labels_identity(b->options->tenant, labels, b->options->identity_seed)
                           .hi >>
                       32);
    return err;
}

/* Puts the series of each part in order. */
static enum tide_err parts_sort(const struct tide__merge *merge)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < merge->part_count; i++) {
        struct tide_series_set *set = merge->parts[i].set;

        if (set->ops->sort != NULL)
            err = set->ops->sort(set);
    }
    return err;
}

/* Sorts the series of all parts by their keys. Those of one part stay in its order. */
static enum tide_err keys_sort(struct build *b)
{
    const size_t bytes = b->count * sizeof(*b->items);
    uint64_t *spare;
    size_t n = 0;
    enum tide_err err = charge(b->merge, bytes);

    if (err != TIDE_OK)
        return err;
    spare = tide_mem_alloc(bytes);
    if (spare == NULL)
        err = TIDE_ERR_NO_MEMORY;
    for (size_t part = 0; err == TIDE_OK && part < b->merge->part_count; part++) {
        const size_t count = b->merge->parts[part].set->count;
        uint32_t before = 0, key = 0;

        for (uint32_t i = 0; err == TIDE_OK && i < count; i++) {
            err = key_of(b, part, i, &key);
            if (err == TIDE_OK && key < before)
                err = TIDE_ERR_CORRUPT;
            if (err == TIDE_OK && i % CHECK_EVERY == 0)
                err = tide_query_check(b->merge->limits);
            before = key;
            b->items[n++] = (uint64_t)key << 32 | part;
        }
    }
    if (err == TIDE_OK)
        tide_sort_by_key(b->items, spare, b->count);
    tide_mem_free(spare);
    uncharge(b->merge, bytes);
    return err;
}

/* ---- Fingerprints ---- */

static enum tide_err part_fingerprints(struct build *b, size_t part, size_t first, size_t count)
{
    struct tide_series_set *set = b->merge->parts[part].set;
    uint64_t *out = b->fingerprints + b->starts[part] + first;
    enum tide_err err = TIDE_OK;

    if (set->ops->hashes != NULL)
        return set->ops->hashes(set, first, count, b->options->identity_seed, NULL, out);
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        struct tide_labels labels;

        tide_arena_reset(b->same.arena);
        err = part_labels(b, part, (uint32_t)(first + i), b->same.arena, &labels);
        if (err == TIDE_OK)
            out[i] = tide_labels_fingerprint(labels, b->options->identity_seed);
    }
    return err;
}

static enum tide_err fingerprints_make(struct build *b)
{
    size_t n = 0;
    enum tide_err err = TIDE_OK;

    for (size_t part = 0; part < b->merge->part_count; part++) {
        const size_t count = b->merge->parts[part].set->count;

        b->starts[part] = n;
        for (size_t i = 0; err == TIDE_OK && i < count; i += CHECK_EVERY) {
            err = tide_query_check(b->merge->limits);
            if (err == TIDE_OK)
                err = part_fingerprints(b, part, i,
                                        count - i < CHECK_EVERY ? count - i : CHECK_EVERY);
        }
        n += count;
    }
    return err;
}

/* ---- Series ---- */

/* Sets *out to the number of the label set that the next series of part has, among those with its
 * key. */
static enum tide_err known_find(struct build *b, size_t part, size_t *out)
{
    struct same_key *same = &b->same;
    struct tide_labels labels;
    enum tide_err err = TIDE_OK;

    if (same->known_count > 0) {
        tide_arena_reset(same->arena);
        err = part_labels(b, part, b->cursors[part], same->arena, &labels);
    }
    for (*out = 0; err == TIDE_OK && *out < same->known_count; ++*out)
        if (tide_labels_eq(same->known[*out], labels))
            return TIDE_OK;
    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&same->known, &same->known_capacity, same->known_count + 1,
                            sizeof(*same->known));
    if (err == TIDE_OK)
        err = part_labels(b, part, b->cursors[part], same->known_arena,
                          &same->known[same->known_count]);
    same->known_count += err == TIDE_OK;
    return err;
}

/* Returns the place of label set i among those with its key. */
static size_t known_rank(const struct same_key *same, size_t i)
{
    size_t rank = 0;

    for (size_t k = 0; k < same->known_count; k++)
        rank += tide_labels_cmp(same->known[k], same->known[i]) < 0;
    return rank;
}

/* Returns whether items[first … end-1], which have one key, are the same series. */
static bool is_one(const struct build *b, size_t first, size_t end)
{
    const uint32_t part = (uint32_t)b->items[first];
    const uint64_t fingerprint = b->fingerprints[b->starts[part] + b->cursors[part]];

    for (size_t i = first + 1; i < end; i++) {
        const uint32_t other = (uint32_t)b->items[i];

        /* Neighbours of one part are two series. */
        if (other == (uint32_t)b->items[i - 1] ||
            b->fingerprints[b->starts[other] + b->cursors[other]] != fingerprint)
            return false;
    }
    return true;
}

/* Numbers the series of items[first … end-1], which have one key and are several series. */
static enum tide_err number_by_labels(struct build *b, size_t first, size_t end, size_t *series)
{
    enum tide_err err = TIDE_OK;

    tide_arena_reset(b->same.known_arena);
    b->same.known_count = 0;
    for (size_t i = first; err == TIDE_OK && i < end; i++) {
        const uint32_t part = (uint32_t)b->items[i];
        size_t known = 0;

        err = known_find(b, part, &known);
        b->items[i] = (uint64_t)known << 32 | part;
        b->cursors[part]++;
    }
    for (size_t i = first; err == TIDE_OK && i < end; i++) {
        const uint64_t number = *series + known_rank(&b->same, b->items[i] >> 32);

        b->items[i] = number << 32 | (uint32_t)b->items[i];
    }
    *series += b->same.known_count;
    return err;
}

/* Replaces the keys in items by numbers of merged series. */
static enum tide_err series_number(struct build *b, size_t *series)
{
    enum tide_err err = TIDE_OK;

    *series = 0;
    for (size_t first = 0, end, checked = 0; err == TIDE_OK && first < b->count; first = end) {
        for (end = first + 1; end < b->count && b->items[end] >> 32 == b->items[first] >> 32;)
            end++;
        if (is_one(b, first, end)) {
            for (size_t i = first; i < end; i++) {
                b->cursors[(uint32_t)b->items[i]]++;
                b->items[i] = (uint64_t)*series << 32 | (uint32_t)b->items[i];
            }
            ++*series;
        } else {
            err = number_by_labels(b, first, end, series);
        }
        if (err == TIDE_OK && end - checked >= CHECK_EVERY) {
            err = tide_query_check(b->merge->limits);
            checked = end;
        }
    }
    return err;
}

/* ---- Tables ---- */

static enum tide_err homes_make(struct build *b, size_t series)
{
    struct tide__merge *merge = b->merge;
    enum tide_err err = charge(merge, series * sizeof(*merge->homes));

    if (err != TIDE_OK)
        return err;
    merge->homes = tide_mem_alloc(series * sizeof(*merge->homes));
    if (merge->homes == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < series; i++)
        merge->homes[i].part = HOME_NONE;
    for (size_t part = 0; part < merge->part_count; part++)
        merge->parts[part].first = SIZE_MAX;
    memset(b->cursors, 0, merge->part_count * sizeof(*b->cursors));
    for (size_t i = 0; err == TIDE_OK && i < b->count; i++) {
        const uint32_t number = (uint32_t)(b->items[i] >> 32), at = (uint32_t)b->items[i];
        struct tide__merge_part *part = &merge->parts[at];
        const uint32_t index = b->cursors[at]++;

        if (part->first == SIZE_MAX)
            part->first = number;
        else if (number < part->end) /* The part has it twice, or is not in the order of labels. */
            return TIDE_ERR_CORRUPT;
        part->end = (size_t)number + 1;
        if (merge->homes[number].part == HOME_NONE) {
            merge->homes[number] = (struct tide__merge_home){.part = at, .index = index};
            err = key_of(b, at, index, &merge->homes[number].key);
        }
    }
    return err;
}

/* Notes which series each part has, unless it has all between its first and last. */
static enum tide_err bits_make(struct build *b)
{
    struct tide__merge *merge = b->merge;

    for (size_t i = 0; i < merge->part_count; i++) {
        struct tide__merge_part *part = &merge->parts[i];
        const size_t words = (part->end - 1) / 64 - part->first / 64 + 1;
        enum tide_err err;

        if (part->end - part->first == part->set->count)
            continue;
        err = charge(merge, words * (sizeof(*part->has) + sizeof(*part->before)));
        if (err != TIDE_OK)
            return err;
        part->has = tide_mem_array(words, sizeof(*part->has));
        part->before = tide_mem_array(words, sizeof(*part->before));
        if (part->has == NULL || part->before == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    for (size_t i = 0; i < b->count; i++) {
        struct tide__merge_part *part = &merge->parts[(uint32_t)b->items[i]];
        const size_t number = b->items[i] >> 32;

        if (part->has != NULL)
            part->has[number / 64 - part->first / 64] |= UINT64_C(1) << number % 64;
    }
    for (size_t i = 0; i < merge->part_count; i++) {
        struct tide__merge_part *part = &merge->parts[i];
        const size_t words = (part->end - 1) / 64 - part->first / 64 + 1;

        for (size_t k = 1; part->has != NULL && k < words; k++)
            part->before[k] =
                part->before[k - 1] + (uint32_t)__builtin_popcountll(part->has[k - 1]);
    }
    return TIDE_OK;
}

static enum tide_err tables_make(struct build *b)
{
    struct tide__merge *merge = b->merge;
    const uint64_t bytes = b->count * (sizeof(*b->items) + sizeof(*b->fingerprints));
    size_t series;
    enum tide_err err = charge(merge, bytes);

    if (err != TIDE_OK)
        return err;
    b->items = tide_mem_alloc(b->count * sizeof(*b->items));
    b->fingerprints = tide_mem_alloc(b->count * sizeof(*b->fingerprints));
    b->cursors = tide_mem_array(merge->part_count, sizeof(*b->cursors));
    b->starts = tide_mem_array(merge->part_count, sizeof(*b->starts));
    b->same.arena = tide_arena_new(0);
    b->same.known_arena = tide_arena_new(0);
    if (b->items == NULL || b->fingerprints == NULL || b->cursors == NULL || b->starts == NULL ||
        b->same.arena == NULL || b->same.known_arena == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK)
        err = fingerprints_make(b);
    if (err == TIDE_OK)
        err = keys_sort(b);
    if (err == TIDE_OK)
        err = series_number(b, &series);
    if (err == TIDE_OK)
        err = homes_make(b, series);
    if (err == TIDE_OK)
        err = bits_make(b);
    if (err == TIDE_OK)
        merge->base.count = series;
    tide_arena_free(b->same.arena);
    tide_arena_free(b->same.known_arena);
    tide_mem_free(b->same.known);
    tide_mem_free(b->cursors);
    tide_mem_free(b->starts);
    tide_mem_free(b->fingerprints);
    tide_mem_free(b->items);
    uncharge(merge, bytes);
    return err;
}

/* ---- Tombstones ---- */

static bool hides_some(const struct tide__merge *merge, const struct tide_tombstone *t)
{
    for (size_t i = 0; i < merge->part_count; i++)
        if (tide__merge_hides(t, &merge->parts[i]) && t->min_ms <= merge->parts[i].max_ms &&
            t->max_ms >= merge->parts[i].min_ms)
            return true;
    return false;
}

static enum tide_err tombstones_copy(struct tide__merge *merge,
                                     const struct tide_merge_options *options)
{
    enum tide_err err = TIDE_OK;

    if (options->tombstone_count == 0)
        return TIDE_OK;
    merge->arena = tide_arena_new(0);
    if (merge->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    merge->tombstones =
        tide_arena_new_array(merge->arena, options->tombstone_count, sizeof(*merge->tombstones));
    if (merge->tombstones == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < options->tombstone_count; i++) {
        const struct tide_tombstone *t = &options->tombstones[i];

        if (!tide_slice_eq(t->tenant, options->tenant) || !hides_some(merge, t))
            continue;
        err = tide_tombstone_copy(merge->arena, t, &merge->tombstones[merge->tombstone_count]);
        merge->tombstone_count += err == TIDE_OK;
    }
    for (size_t i = 0; i < merge->part_count; i++)
        for (size_t k = 0; k < merge->tombstone_count; k++)
            merge->parts[i].hidden |= tide__merge_hides(&merge->tombstones[k], &merge->parts[i]);
    return err == TIDE_OK ? charge(merge, tide_arena_bytes(merge->arena)) : err;
}

/* ---- Rows ---- */

/* Finds the parts whose rows may take the place of what other parts have. */
static void overrides_find(struct tide__merge *merge)
{
    for (size_t i = 0; i < merge->part_count; i++) {
        struct tide__merge_part *rows = &merge->parts[i];

        for (size_t k = 0; rows->precedence > 0 && k < merge->part_count; k++) {
            struct tide__merge_part *other = &merge->parts[k];

            if (other->precedence < rows->precedence && other->min_ms <= rows->max_ms &&
                other->max_ms >= rows->min_ms && other->first < rows->end &&
                other->end > rows->first)
                rows->overrides = other->overridden = true;
        }
    }
}

/* ---- Series that are present ---- */

static enum tide_err listing_read(struct tide_series_set *set, size_t first, size_t count,
                                  int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    (void)set;
    (void)first;
    (void)count;
    (void)mint_ms;
    (void)maxt_ms;
    tide_diag_set(batch->diag, "this selection is for labels");
    return TIDE_ERR_UNSUPPORTED;
}

static const struct tide_series_set_ops listing_ops = {
    .labels = merge_labels,
    .label_values = merge_label_values,
    .read = listing_read,
    .free = merge_free,
    .order_key = merge_order_key,
};

/* Leaves out series without a sample in the range. Series of parts that are known to be present are
 * not read. */
static enum tide_err keep_present(struct tide__merge *merge,
                                  const struct tide_merge_options *options)
{
    bool *present = tide_mem_array(merge->base.count, sizeof(*present));
    int64_t min_ms = INT64_MAX, max_ms = INT64_MIN;
    size_t kept = 0;
    enum tide_err err;

    if (present == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t p = 0; p < merge->part_count; p++) {
        const struct tide__merge_part *part = &merge->parts[p];

        for (size_t i = part->first; part->present && i < part->end; i++)
            present[i] = present[i] || tide__merge_part_has(part, i);
        if (part->present)
            continue;
        min_ms = part->min_ms < min_ms ? part->min_ms : min_ms;
        max_ms = part->max_ms > max_ms ? part->max_ms : max_ms;
    }
    err = tide_series_find_present(
        &merge->base, options->mint_ms > min_ms ? options->mint_ms : min_ms,
        options->maxt_ms < max_ms ? options->maxt_ms : max_ms, merge->limits, present);
    for (size_t i = 0; err == TIDE_OK && i < merge->base.count; i++)
        if (present[i])
            merge->homes[kept++] = merge->homes[i];
    merge->base.count = kept;
    merge->base.ops = &listing_ops;
    tide_mem_free(present);
    return err;
}

/* ---- Life ---- */

/* Takes over the parts that have series, and frees the others. */
static enum tide_err parts_take(struct tide__merge *merge, const struct tide_merge_part *parts,
                                size_t count, size_t *series)
{
    *series = 0;
    merge->parts = tide_mem_array(count, sizeof(*merge->parts));
    for (size_t i = 0; i < count; i++) {
        const bool known = parts[i].min_ms != 0 || parts[i].max_ms != 0;

        if (merge->parts == NULL || parts[i].set->count == 0) {
            parts[i].set->ops->free(parts[i].set);
            continue;
        }
        merge->parts[merge->part_count++] =
            (struct tide__merge_part){.set = parts[i].set,
                                      .index = parts[i].index,
                                      .shard = parts[i].shard,
                                      .present = parts[i].present,
                                      .precedence = parts[i].precedence,
                                      .row_ms = parts[i].row_ms,
                                      .samples_max_ms = parts[i].samples_max_ms,
                                      .min_ms = known ? parts[i].min_ms : INT64_MIN,
                                      .max_ms = known ? parts[i].max_ms : INT64_MAX};
        *series += parts[i].set->count;
    }
    if (merge->parts == NULL)
        return TIDE_ERR_NO_MEMORY;
    /* Numbers of series and parts have 32 bits. */
    return *series < UINT32_MAX && count < UINT32_MAX ? TIDE_OK : TIDE_ERR_LIMIT;
}

enum tide_err tide_merge_sets(const struct tide_merge_options *options,
                              const struct tide_merge_part *parts, size_t count,
                              struct tide_series_set **out)
{
    static _Atomic uint64_t sets;
    struct tide__merge *merge = tide_mem_new(sizeof(*merge));
    struct build build = {.options = options, .merge = merge};
    enum tide_err err;

    if (merge == NULL) {
        for (size_t i = 0; i < count; i++)
            parts[i].set->ops->free(parts[i].set);
        return TIDE_ERR_NO_MEMORY;
    }
    merge->base.ops = &merge_ops;
    merge->id = atomic_fetch_add_explicit(&sets, 1, memory_order_relaxed);
    merge->limits = options->limits;
    err = parts_take(merge, parts, count, &build.count);
    if (err == TIDE_OK)
        err = tombstones_copy(merge, options);
    if (err == TIDE_OK && merge->part_count == 1 && merge->tombstone_count == 0 &&
        (!options->present || merge->parts[0].present)) {
        *out = merge->parts[0].set;
        merge->part_count = 0;
        merge_free(&merge->base);
        return TIDE_OK;
    }
    if (err == TIDE_OK)
        err = parts_sort(merge);
    if (err == TIDE_OK && merge->part_count > 0)
        err = tables_make(&build);
    if (err == TIDE_OK)
        overrides_find(merge);
    if (err == TIDE_OK && options->present && merge->part_count > 0)
        err = keep_present(merge, options);
    if (err != TIDE_OK) {
        merge_free(&merge->base);
        return err;
    }
    *out = &merge->base;
    return TIDE_OK;
}

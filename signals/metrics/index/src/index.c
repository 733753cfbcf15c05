/* Adds, finds and removes series, and reads their labels. */
#include "index_private.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"

#include <roaring/roaring.h>

/* Label sets of up to this many pairs need no allocation. */
#define LABELS_ON_STACK 64u

enum tide_err tide_index_new(struct tide_index **out)
{
    struct tide_index *index = tide_mem_new(sizeof(*index));
    enum tide_err err;

    if (index == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&index->refcount, 1);
    index->labels_used = 1; /* Position 0 stands for a series without labels. */
    index->last_shape = TIDE_INDEX_NONE;
    err = tide__symbols_init(&index->symbols);
    if (err != TIDE_OK) {
        tide_mem_free(index);
        return err;
    }
    *out = index;
    return TIDE_OK;
}

struct tide_index *tide_index_ref(struct tide_index *index)
{
    atomic_fetch_add_explicit(&index->refcount, 1, memory_order_relaxed);
    return index;
}

void tide_index_unref(struct tide_index *index)
{
    /* The thread that frees the index must see all that others have written. */
    if (index == NULL || atomic_fetch_sub_explicit(&index->refcount, 1, memory_order_acq_rel) > 1)
        return;
    tide__symbols_deinit(&index->symbols);
    tide_sparse_deinit(&index->restored);
    tide__vec_deinit(&index->added, TIDE__SERIES_SHIFT, sizeof(struct tide__series));
    tide__vec_deinit(&index->labels, TIDE__LABELS_SHIFT, 1);
    tide__table_deinit(&index->series_table);
    tide__postings_deinit(&index->postings);
    if (index->dead != NULL)
        roaring_bitmap_free(index->dead);
    tide_mem_free(index);
}

/* ---- Finding ---- */

static bool labels_are(const struct tide_index *index, uint32_t ref, struct tide_labels labels)
{
    struct tide__label_list list = tide__label_list(index, ref);

    if (list.count != labels.count)
        return false;
    for (size_t i = 0; i < labels.count; i++) {
        const struct tide__name *name = tide__name_at(&index->symbols, list.name_ids[i]);
        uint32_t value = tide__uvarint_read(&list.values);

        if (!tide_slice_eq(name->text, labels.pairs[i].name) ||
            !tide_slice_eq(tide__value_text(&index->symbols, name, value), labels.pairs[i].value))
            return false;
    }
    return true;
}

static uint32_t find(const struct tide_index *index, uint32_t key, struct tide_labels labels)
{
    struct tide__table_probe probe =
        tide__table_probe(&index->series_table, tide__series_fingerprint(key));
    uint32_t ref;

    while ((ref = tide__table_next(&probe)) != TIDE__TABLE_NONE)
        if (labels_are(index, ref, labels))
            break;
    return ref;
}

enum tide_err tide_index_find(const struct tide_index *index, struct tide_hash128 identity,
                              struct tide_labels labels, uint32_t *ref)
{
    uint32_t found = find(index, tide_identity_key(identity), labels);

    if (found == TIDE_INDEX_NONE)
        return TIDE_ERR_NOT_FOUND;
    *ref = found;
    return TIDE_OK;
}

size_t tide_index_find_key(const struct tide_index *index, uint32_t key, uint32_t *refs,
                           size_t refs_max)
{
    /* Different keys have different fingerprints, because each step of the mixing is reversible. */
    struct tide__table_probe probe =
        tide__table_probe(&index->series_table, tide__series_fingerprint(key));
    size_t count = 0;
    uint32_t ref;

    while (count < refs_max && (ref = tide__table_next(&probe)) != TIDE__TABLE_NONE)
        refs[count++] = ref;
    return count;
}

uint32_t tide__series_find(const struct tide_index *index, uint32_t key, uint32_t shape,
                           const uint32_t *values)
{
    struct tide__table_probe probe =
        tide__table_probe(&index->series_table, tide__series_fingerprint(key));
    uint32_t ref;

    while ((ref = tide__table_next(&probe)) != TIDE__TABLE_NONE) {
        struct tide__label_list list = tide__label_list(index, ref);
        bool same = list.shape == shape;

        for (uint32_t i = 0; i < list.count && same; i++)
            same = tide__uvarint_read(&list.values) == values[i];
        if (same)
            break;
    }
    return ref;
}

/* ---- Adding ---- */

/* Scratch memory for one label set. */
struct scratch {
    uint32_t *name_ids;
    uint32_t *values;
    uint32_t on_stack[2 * LABELS_ON_STACK];
};

static enum tide_err scratch_init(struct scratch *scratch, size_t count)
{
    scratch->name_ids = scratch->on_stack;
    if (count > LABELS_ON_STACK)
        scratch->name_ids = tide_mem_array(count, 2 * sizeof(uint32_t));
    if (scratch->name_ids == NULL)
        return TIDE_ERR_NO_MEMORY;
    scratch->values = scratch->name_ids + count;
    return TIDE_OK;
}

static void scratch_deinit(struct scratch *scratch)
{
    if (scratch->name_ids != scratch->on_stack)
        tide_mem_free(scratch->name_ids);
}

/* Gets the name ids of the labels. Most series have nearly the same names as the one added before.
 * Both lists are sorted, so walking along the previous shape finds most names without hashing. */
static enum tide_err resolve_names(struct tide_index *index, struct tide_labels labels,
                                   uint32_t *ids)
{
    struct tide__symbols *symbols = &index->symbols;
    const struct tide__shape *shape =
        index->last_shape == TIDE_INDEX_NONE ? NULL : tide__shape_at(symbols, index->last_shape);
    const uint32_t *hints = shape == NULL ? NULL : tide__shape_ids(symbols, shape);
    uint32_t hint_count = shape == NULL ? 0 : shape->count;
    uint32_t hint = 0;

    for (size_t i = 0; i < labels.count; i++) {
        struct tide_slice text = labels.pairs[i].name;
        uint32_t id = TIDE_INDEX_NONE;
        enum tide_err err;

        while (hint < hint_count && id == TIDE_INDEX_NONE) {
            struct tide_slice hint_text = tide__name_at(symbols, hints[hint])->text;

            if (tide_slice_eq(hint_text, text))
                id = hints[hint];
            else if (tide_slice_cmp(hint_text, text) > 0)
                break;
            hint++;
        }
        if (id == TIDE_INDEX_NONE)
            id = tide__name_find(symbols, text);
        if (id == TIDE_INDEX_NONE) {
            err = tide__name_add(symbols, text, &id);
            if (err != TIDE_OK)
                return err;
        }
        ids[i] = id;
    }
    return TIDE_OK;
}

static enum tide_err resolve_shape(struct tide_index *index, const uint32_t *ids, size_t count,
                                   uint32_t *out)
{
    struct tide__symbols *symbols = &index->symbols;
    enum tide_err err;

    if (index->last_shape != TIDE_INDEX_NONE) {
        const struct tide__shape *last = tide__shape_at(symbols, index->last_shape);

        if (last->count == count &&
            memcmp(tide__shape_ids(symbols, last), ids, count * sizeof(ids[0])) == 0) {
            *out = index->last_shape;
            return TIDE_OK;
        }
    }
    *out = tide__shape_find(symbols, ids, count);
    if (*out == TIDE_INDEX_NONE) {
        err = tide__shape_add(symbols, ids, count, out);
        if (err != TIDE_OK)
            return err;
    }
    index->last_shape = *out;
    return TIDE_OK;
}

static enum tide_err resolve_value(struct tide_index *index, struct tide__name *name,
                                   struct tide_slice text, uint32_t *out)
{
    struct tide__symbols *symbols = &index->symbols;
    enum tide_err err;

    if (name->last_value < name->value_count &&
        tide_slice_eq(tide__value_text(symbols, name, name->last_value), text)) {
        *out = name->last_value;
        return TIDE_OK;
    }
    *out = tide__value_find(symbols, name, text);
    if (*out == TIDE_INDEX_NONE) {
        err = tide__value_add(symbols, name, text, out);
        if (err != TIDE_OK)
            return err;
    }
    name->last_value = *out;
    return TIDE_OK;
}

/* Makes room for the entry of a new series. */
static enum tide_err reserve_entry(struct tide_index *index, uint32_t ref)
{
    void *entry;

    if (ref < index->first_added)
        return tide_sparse_add(&index->restored, ref, sizeof(struct tide__series), &entry);
    TIDE_ASSERT(ref == index->ref_count);
    return tide__vec_reserve(&index->added, ref - index->first_added, TIDE__SERIES_SHIFT,
                             sizeof(struct tide__series));
}

enum tide_err tide__series_append(struct tide_index *index, uint32_t ref, uint32_t key,
                                  uint32_t shape_id, const uint32_t *values)
{
    struct tide__symbols *symbols = &index->symbols;
    const struct tide__shape *shape = tide__shape_at(symbols, shape_id);
    const uint32_t *ids = tide__shape_ids(symbols, shape);
    uint32_t fingerprint = tide__series_fingerprint(key);
    size_t bytes = tide_uvarint_bytes(shape_id);
    uint32_t position;
    uint8_t *at;
    enum tide_err err;

    TIDE_ASSERT(ref >= index->ref_count);
    for (uint32_t i = 0; i < shape->count; i++)
        bytes += tide_uvarint_bytes(values[i]);
    /* All steps that can fail come before the first change. */
    err = tide__vec_place(&index->labels, index->labels_used, bytes, TIDE__LABELS_SHIFT, 1,
                          &position);
    if (err == TIDE_OK)
        err = reserve_entry(index, ref);
    if (err == TIDE_OK)
        err = tide__table_reserve(&index->series_table, fingerprint);
    for (uint32_t i = 0; i < shape->count && err == TIDE_OK; i++)
        err = tide__postings_prepare(
            &index->postings, &tide__value_at(tide__name_at(symbols, ids[i]), values[i])->postings);
    if (err != TIDE_OK)
        return err;

    at = tide__vec_at(&index->labels, position, TIDE__LABELS_SHIFT, 1);
    at = tide_store_uvarint(at, shape_id);
    for (uint32_t i = 0; i < shape->count; i++) {
        struct tide__name *name = tide__name_at(symbols, ids[i]);
        struct tide__value *value = tide__value_at(name, values[i]);

        at = tide_store_uvarint(at, values[i]);
        if (value->postings == 0)
            tide__value_mark_live(symbols, name, values[i]);
        name->live_series++;
        tide__postings_append(&index->postings, &value->postings, ref);
    }
    index->labels_used = (uint64_t)position + bytes;
    *tide__series_at(index, ref) = (struct tide__series){position, key};
    tide__table_insert(&index->series_table, fingerprint, ref);
    index->ref_count = ref + 1;
    index->series_count++;
    return TIDE_OK;
}

static enum tide_err add(struct tide_index *index, uint32_t key, struct tide_labels labels)
{
    struct scratch scratch = {0};
    uint32_t shape;
    enum tide_err err = scratch_init(&scratch, labels.count);

    if (err != TIDE_OK)
        return err;
    err = resolve_names(index, labels, scratch.name_ids);
    if (err == TIDE_OK)
        err = resolve_shape(index, scratch.name_ids, labels.count, &shape);
    for (size_t i = 0; i < labels.count && err == TIDE_OK; i++)
        err = resolve_value(index, tide__name_at(&index->symbols, scratch.name_ids[i]),
                            labels.pairs[i].value, &scratch.values[i]);
    if (err == TIDE_OK)
        err = tide__series_append(index, index->ref_count, key, shape, scratch.values);
    scratch_deinit(&scratch);
    return err;
}

enum tide_err tide_index_add(struct tide_index *index, struct tide_hash128 identity,
                             struct tide_labels labels, uint32_t *ref, bool *created)
{
    uint32_t key = tide_identity_key(identity);
    uint32_t found = find(index, key, labels);
    enum tide_err err;

    if (found != TIDE_INDEX_NONE) {
        *ref = found;
        *created = false;
        return TIDE_OK;
    }
    if (index->ref_count >= TIDE_INDEX_REF_MAX || labels.count >= TIDE_INDEX_NONE)
        return TIDE_ERR_LIMIT;
    if (index->symbols.seed == 0)
        index->symbols.seed = identity.lo == 0 ? 1 : identity.lo;
    err = add(index, key, labels);
    if (err != TIDE_OK)
        return err;
    *ref = index->ref_count - 1;
    *created = true;
    return TIDE_OK;
}

static void mark_dead(struct tide_index *index, uint32_t ref)
{
    if (index->dead == NULL)
        index->dead = roaring_bitmap_create();
    TIDE_ASSERT(index->dead != NULL);
    roaring_bitmap_add(index->dead, ref);
}

enum tide_err tide_index_reserve(struct tide_index *index, uint32_t *ref)
{
    enum tide_err err;

    if (index->ref_count >= TIDE_INDEX_REF_MAX)
        return TIDE_ERR_LIMIT;
    err = reserve_entry(index, index->ref_count); /* It stays zeroed, so it has no labels. */
    if (err != TIDE_OK)
        return err;
    mark_dead(index, index->ref_count);
    *ref = index->ref_count++;
    return TIDE_OK;
}

/* ---- Removing ---- */

static void remove_one(struct tide_index *index, uint32_t ref)
{
    struct tide__symbols *symbols = &index->symbols;
    struct tide__label_list list = tide__label_list(index, ref);
    const uint8_t *start = list.values;

    for (uint32_t i = 0; i < list.count; i++) {
        struct tide__name *name = tide__name_at(symbols, list.name_ids[i]);
        uint32_t id = tide__uvarint_read(&list.values);
        struct tide__value *value = tide__value_at(name, id);

        tide__postings_remove(&index->postings, &value->postings, ref);
        name->live_series--;
        if (value->postings == 0)
            tide__value_mark_dead(symbols, name, id);
    }
    index->dead_bytes += sizeof(struct tide__series) + 1 + (uint64_t)(list.values - start);
    tide__table_remove(&index->series_table,
                       tide__series_fingerprint(tide__series_at(index, ref)->key), ref);
    index->series_count--;
    index->removed_count++;
    mark_dead(index, ref);
}

void tide_index_remove(struct tide_index *index, const uint32_t *refs, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (tide_index_contains(index, refs[i]))
            remove_one(index, refs[i]);
    if (index->dead != NULL)
        roaring_bitmap_run_optimize(index->dead);
}

/* ---- Catching up ---- */

/* Removes the series that the original has lost, while *changes_left is above 0. */
static enum tide_err repeat_removals(struct tide_index *copy, const struct tide_index *original,
                                     size_t *changes_left)
{
    roaring_bitmap_t *removed;

    if (original->dead == NULL)
        return TIDE_OK;
    removed = copy->dead == NULL ? roaring_bitmap_copy(original->dead)
                                 : roaring_bitmap_andnot(original->dead, copy->dead);
    if (removed == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (; *changes_left > 0 && !roaring_bitmap_is_empty(removed); --*changes_left) {
        const uint32_t ref = roaring_bitmap_minimum(removed);

        if (ref >= copy->ref_count)
            break;
        remove_one(copy, ref);
        roaring_bitmap_remove(removed, ref);
    }
    roaring_bitmap_free(removed);
    return TIDE_OK;
}

/* Adds the series with the next reference. If the original has removed it, so does the copy. */
static enum tide_err repeat_addition(struct tide_index *copy, const struct tide_index *original,
                                     struct tide_arena *arena)
{
    uint32_t ref = copy->ref_count;
    struct tide_labels labels;
    enum tide_err err = tide_index_labels(original, ref, arena, &labels);

    if (err == TIDE_ERR_NOT_FOUND)
        return tide_index_reserve(copy, &ref);
    if (err == TIDE_OK)
        err = add(copy, tide__series_at(original, ref)->key, labels);
    if (err == TIDE_OK && !tide_index_contains(original, ref))
        remove_one(copy, ref);
    tide_arena_reset(arena);
    return err;
}

enum tide_err tide_index_catch_up(struct tide_index *copy, const struct tide_index *original,
                                  size_t changes_max)
{
    struct tide_arena *arena = tide_arena_new(0);
    size_t changes_left = changes_max;
    /* Removals come first, because the same labels may have been added again. */
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY : repeat_removals(copy, original, &changes_left);

    if (copy->symbols.seed == 0)
        copy->symbols.seed = original->symbols.seed;
    for (; err == TIDE_OK && changes_left > 0 && copy->ref_count < original->ref_count;
         changes_left--)
        err = repeat_addition(copy, original, arena);
    tide_arena_free(arena);
    if (err != TIDE_OK || changes_left == 0)
        return err;
    TIDE_ASSERT(copy->series_count == original->series_count);
    if (copy->dead != NULL)
        roaring_bitmap_run_optimize(copy->dead);
    return TIDE_END;
}

/* ---- Counts ---- */

uint32_t tide_index_ref_count(const struct tide_index *index)
{
    return index->ref_count;
}

uint32_t tide_index_series_count(const struct tide_index *index)
{
    return index->series_count;
}

bool tide_index_contains(const struct tide_index *index, uint32_t ref)
{
    return ref < index->ref_count &&
           (index->dead == NULL || !roaring_bitmap_contains(index->dead, ref));
}

/* ---- Labels ---- */

/* Returns whether a series with this reference was ever added. Needs no lock if the caller got the
 * reference as described in index.h. */
static bool series_known(const struct tide_index *index, uint32_t ref)
{
    if (ref < index->first_added)
        return tide__series_at(index, ref) != NULL;
    /* Reads the record instead of comparing with ref_count, which the writer may be changing. */
    return ref < TIDE_INDEX_REF_MAX &&
           tide__vec_has(&index->added, ref - index->first_added, TIDE__SERIES_SHIFT,
                         sizeof(struct tide__series)) &&
           tide__series_at(index, ref)->labels != 0;
}

enum tide_err tide_index_labels(const struct tide_index *index, uint32_t ref,
                                struct tide_arena *arena, struct tide_labels *out)
{
    struct tide__label_list list;
    struct tide_label *pairs;

    if (!series_known(index, ref))
        return TIDE_ERR_NOT_FOUND;
    list = tide__label_list(index, ref);
    /* One more than needed, so that an empty set does not look like a failure. */
    pairs = tide_arena_alloc(arena, ((size_t)list.count + 1) * sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t i = 0; i < list.count; i++) {
        const struct tide__name *name = tide__name_at(&index->symbols, list.name_ids[i]);
        uint32_t value = tide__uvarint_read(&list.values);

        pairs[i] = (struct tide_label){name->text, tide__value_text(&index->symbols, name, value)};
    }
    *out = (struct tide_labels){pairs, list.count};
    return TIDE_OK;
}

struct tide_slice tide_index_label(const struct tide_index *index, uint32_t ref,
                                   struct tide_slice text)
{
    struct tide__label_list list;

    if (!series_known(index, ref))
        return (struct tide_slice){NULL, 0};
    list = tide__label_list(index, ref);
    for (uint32_t i = 0; i < list.count; i++) {
        const struct tide__name *name = tide__name_at(&index->symbols, list.name_ids[i]);
        uint32_t value = tide__uvarint_read(&list.values);

        if (tide_slice_eq(name->text, text))
            return tide__value_text(&index->symbols, name, value);
    }
    return (struct tide_slice){NULL, 0};
}

/* Returns the place of a name in a shape, or the number of names if the shape does not have it. */
static uint32_t place_in_shape(const struct tide_index *index, const struct tide__shape *shape,
                               struct tide_slice text)
{
    const uint32_t *ids = tide__shape_ids(&index->symbols, shape);
    uint32_t place = 0;

    while (place < shape->count &&
           !tide_slice_eq(tide__name_at(&index->symbols, ids[place])->text, text))
        place++;
    return place;
}

void tide_index_label_values(const struct tide_index *index, const uint32_t *refs, size_t count,
                             struct tide_slice text, struct tide_slice *out)
{
    const struct tide__name *name = NULL; /* NULL: the shape does not have it. */
    uint32_t known = TIDE_INDEX_NONE, place = 0, value = TIDE_INDEX_NONE;
    struct tide_slice value_text = {NULL, 0}; /* Neighbours often have the same value. */

    tide_index_prefetch(index, refs, count);
    for (size_t i = 0; i < count; i++) {
        const uint8_t *values;
        uint32_t shape_id, id;

        out[i] = (struct tide_slice){NULL, 0};
        if (!series_known(index, refs[i]))
            continue;
        values = tide__vec_at(&index->labels, tide__series_at(index, refs[i])->labels,
                              TIDE__LABELS_SHIFT, 1);
        shape_id = tide__uvarint_read(&values);
        if (shape_id != known) { /* The series of a metric usually have the same names. */
            const struct tide__shape *shape = tide__shape_at(&index->symbols, shape_id);

            known = shape_id;
            value = TIDE_INDEX_NONE;
            place = place_in_shape(index, shape, text);
            name = place == shape->count
                       ? NULL
                       : tide__name_at(&index->symbols,
                                       tide__shape_ids(&index->symbols, shape)[place]);
        }
        if (name == NULL)
            continue;
        for (uint32_t k = 0; k < place; k++)
            (void)tide__uvarint_read(&values);
        id = tide__uvarint_read(&values);
        if (id != value)
            value_text = tide__value_text(&index->symbols, name, id);
        value = id;
        out[i] = value_text;
    }
}

void tide_index_prefetch(const struct tide_index *index, const uint32_t *refs, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        TIDE_ASSERT(refs[i] < TIDE_INDEX_REF_MAX);
        __builtin_prefetch(tide__series_at(index, refs[i]));
    }
    for (size_t i = 0; i < count; i++)
        if (series_known(index, refs[i]))
            __builtin_prefetch(tide__vec_at(&index->labels, tide__series_at(index, refs[i])->labels,
                                            TIDE__LABELS_SHIFT, 1));
}

/* Number of name hashes that are cached, since most series have the same names. */
#define NAME_HASHES 64u
/* Number of series whose labels are prefetched together. */
#define FINGERPRINT_AHEAD 32u

struct name_hash {
    uint32_t id; /* Id plus 1; 0 if the entry is empty. */
    uint64_t hash;
};

static uint64_t fingerprint(const struct tide_index *index, uint32_t ref, uint64_t seed,
                            struct name_hash *hashes)
{
    struct tide__label_list list = tide__label_list(index, ref);
    uint64_t sum = 0;

    for (uint32_t i = 0; i < list.count; i++) {
        const uint32_t id = list.name_ids[i];
        const struct tide__name *name = tide__name_at(&index->symbols, id);
        struct name_hash *known = &hashes[id % NAME_HASHES];

        if (known->id != id + 1)
            *known = (struct name_hash){id + 1, tide_hash64(name->text, seed)};
        sum += tide_hash64(
            tide__value_text(&index->symbols, name, tide__uvarint_read(&list.values)), known->hash);
    }
    return sum;
}

void tide_index_fingerprints(const struct tide_index *index, const uint32_t *refs, size_t count,
                             uint64_t seed, uint64_t *out)
{
    struct name_hash hashes[NAME_HASHES] = {{0}};

    for (size_t i = 0; i < count; i++) {
        if (i % FINGERPRINT_AHEAD == 0)
            tide_index_prefetch(index, refs + i,
                                count - i < FINGERPRINT_AHEAD ? count - i : FINGERPRINT_AHEAD);
        out[i] = fingerprint(index, refs[i], seed, hashes);
    }
}

uint32_t tide_index_name_id(const struct tide_index *index, struct tide_slice name)
{
    return tide__name_find(&index->symbols, name);
}

uint32_t tide_index_value_id(const struct tide_index *index, uint32_t ref, uint32_t name_id)
{
    struct tide__label_list list;

    if (!series_known(index, ref))
        return TIDE_INDEX_NONE;
    list = tide__label_list(index, ref);
    for (uint32_t i = 0; i < list.count; i++) {
        uint32_t value = tide__uvarint_read(&list.values);

        if (list.name_ids[i] == name_id)
            return value;
    }
    return TIDE_INDEX_NONE;
}

struct tide_slice tide_index_value_text(const struct tide_index *index, uint32_t name_id,
                                        uint32_t value_id)
{
    if (value_id == TIDE_INDEX_NONE)
        return (struct tide_slice){NULL, 0};
    return tide__value_text(&index->symbols, tide__name_at(&index->symbols, name_id), value_id);
}

uint32_t tide_index_order_key(const struct tide_index *index, uint32_t ref)
{
    return tide__series_at(index, ref)->key;
}

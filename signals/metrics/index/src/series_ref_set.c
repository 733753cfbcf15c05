#include "series_ref_set_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"

#include <roaring/roaring.h>
#include <stdlib.h>

/* With up to this many values, each candidate is looked up in the postings of each value. */
#define FEW_VALUES 4u

static void content_free(struct tide__set *set)
{
    if (set->owned != NULL)
        roaring_bitmap_free(set->owned);
    tide_mem_free(set->refs);
    set->bitmap = set->owned = NULL;
    set->refs = NULL;
    set->count = 0;
}

void tide__set_deinit(struct tide__set *set)
{
    content_free(set);
    tide_query_memory_deinit(&set->memory);
}

static void own(struct tide__set *set, roaring_bitmap_t *bitmap)
{
    content_free(set);
    set->bitmap = set->owned = bitmap;
}

/* Charges a bitmap of count ids: at most 2 bytes per id, or one bit per reference if it is
 * dense. */
static enum tide_err charge_bitmap(struct tide__set *set, uint64_t count)
{
    uint64_t dense = set->index->ref_count / 8 + 8192;

    return tide_query_memory_charge(&set->memory, 2 * count < dense ? 2 * count : dense);
}

static enum tide_err refs_new(struct tide__set *set, uint64_t count, uint32_t **out)
{
    enum tide_err err = tide_query_memory_charge(&set->memory, count * sizeof(**out));

    if (err != TIDE_OK)
        return err;
    *out = tide_mem_alloc(count * sizeof(**out));
    return *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

enum tide_err tide__set_all(struct tide__set *set)
{
    const struct tide_index *index = set->index;
    enum tide_err err = charge_bitmap(set, index->series_count);
    roaring_bitmap_t *all;

    if (err != TIDE_OK)
        return err;
    all = roaring_bitmap_from_range(0, index->ref_count, 1);
    if (all == NULL)
        all = roaring_bitmap_create(); /* The range is empty. */
    if (all == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (index->dead != NULL)
        roaring_bitmap_andnot_inplace(all, index->dead);
    own(set, all);
    return TIDE_OK;
}

size_t tide__set_count(const struct tide__set *set)
{
    return set->bitmap == NULL ? set->count : (size_t)roaring_bitmap_get_cardinality(set->bitmap);
}

enum tide_err tide__set_to_refs(struct tide__set *set)
{
    size_t count;
    uint32_t *refs;
    enum tide_err err;

    if (set->bitmap == NULL)
        return TIDE_OK;
    count = tide__set_count(set);
    err = refs_new(set, count, &refs);
    if (err != TIDE_OK)
        return err;
    roaring_bitmap_to_uint32_array(set->bitmap, refs);
    content_free(set);
    set->refs = refs;
    set->count = count;
    return TIDE_OK;
}

/* ---- Unions of the values of one name ---- */

static void view_at(const struct tide__set *set, const struct tide__values *values, size_t i,
                    struct tide__postings_view *view)
{
    tide__postings_view(&set->index->postings,
                        tide__value_at(values->name, values->ids[i])->postings, view);
}

int tide__id_cmp(const void *a_id, const void *b_id)
{
    uint32_t a, b;

    memcpy(&a, a_id, sizeof(a));
    memcpy(&b, b_id, sizeof(b));
    return a < b ? -1 : a > b;
}

/* Sorts distinct references. Many are sorted with a bitmap of all references, if that is small. */
static enum tide_err refs_order(struct tide__set *set, uint32_t *refs, size_t count)
{
    size_t words = set->index->ref_count / 64 + 1;
    size_t next = 0;
    struct tide_query_memory memory = {.limits = set->memory.limits};
    uint64_t *bits;
    enum tide_err err = TIDE_OK;

    for (next = 1; next < count && refs[next - 1] < refs[next];)
        next++;
    if (next >= count)
        return TIDE_OK;
    if (count <= tide_knobs.index_array_refs_max || !tide__refs_are_dense(set->index)) {
        qsort(refs, count, sizeof(*refs), tide__id_cmp);
        return TIDE_OK;
    }
    bits = tide_query_memory_calloc(&memory, words, sizeof(*bits), &err);
    if (bits == NULL)
        return err;
    for (size_t i = 0; i < count; i++)
        bits[refs[i] / 64] |= UINT64_C(1) << (refs[i] % 64);
    next = 0;
    for (size_t word = 0; word < words; word++)
        for (uint64_t rest = bits[word]; rest != 0; rest &= rest - 1)
            refs[next++] = (uint32_t)(word * 64) + (uint32_t)__builtin_ctzll(rest);
    tide_query_memory_deinit(&memory);
    TIDE_ASSERT(next == count);
    return TIDE_OK;
}

/* Collects the references of the values that have no bitmap, sorted. Sets *bitmaps to the number of
 * values that have one. */
static enum tide_err collect_small(struct tide__set *set, const struct tide__values *values,
                                   uint32_t **out, size_t *count, size_t *bitmaps)
{
    struct tide__postings_view view;
    uint64_t total = 0;
    enum tide_err err;

    *bitmaps = 0;
    *count = 0;
    for (size_t i = 0; i < values->count; i++) {
        view_at(set, values, i, &view);
        if (view.bitmap != NULL)
            ++*bitmaps;
        else
            total += view.count;
    }
    err = refs_new(set, total, out);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < values->count; i++) {
        view_at(set, values, i, &view);
        if (view.bitmap != NULL)
            continue;
        memcpy(*out + *count, view.refs, view.count * sizeof(**out));
        *count += view.count;
    }
    err = refs_order(set, *out, *count);
    if (err != TIDE_OK)
        tide_mem_free(*out);
    return err;
}

static enum tide_err union_bitmaps(struct tide__set *set, const struct tide__values *values,
                                   size_t bitmaps, roaring_bitmap_t **out)
{
    const roaring_bitmap_t **all = tide_mem_array(bitmaps, sizeof(void *));
    struct tide__postings_view view;
    size_t next = 0;
    enum tide_err err;

    if (all == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = charge_bitmap(set, values->series);
    if (err == TIDE_OK) {
        for (size_t i = 0; i < values->count; i++) {
            view_at(set, values, i, &view);
            if (view.bitmap != NULL)
                all[next++] = view.bitmap;
        }
        *out = roaring_bitmap_or_many(bitmaps, all);
        if (*out == NULL)
            err = TIDE_ERR_NO_MEMORY;
    }
    tide_mem_free(all);
    return err;
}

enum tide_err tide__set_of_values(struct tide__set *set, const struct tide__values *values)
{
    struct tide__postings_view view;
    roaring_bitmap_t *bitmap;
    uint32_t *refs;
    size_t count, bitmaps;
    enum tide_err err;

    TIDE_ASSERT(set->bitmap == NULL);
    TIDE_ASSERT(set->refs == NULL);
    if (values->count == 1) {
        view_at(set, values, 0, &view);
        if (view.bitmap != NULL) {
            set->bitmap = view.bitmap;
            return TIDE_OK;
        }
    }
    err = collect_small(set, values, &refs, &count, &bitmaps);
    if (err != TIDE_OK)
        return err;
    if (bitmaps == 0) {
        set->refs = refs;
        set->count = count;
        return TIDE_OK;
    }
    err = union_bitmaps(set, values, bitmaps, &bitmap);
    if (err == TIDE_OK) {
        roaring_bitmap_add_many(bitmap, count, refs);
        own(set, bitmap);
    }
    tide_mem_free(refs);
    return err;
}

/* ---- Narrowing ---- */

static bool has_value(const struct tide__set *set, const struct tide__values *values, uint32_t ref)
{
    uint32_t id;

    if (values->count <= FEW_VALUES) {
        for (size_t i = 0; i < values->count; i++)
            if (tide__postings_contains(&set->index->postings,
                                        tide__value_at(values->name, values->ids[i])->postings,
                                        ref))
                return true;
        return false;
    }
    id = tide_index_value_id(set->index, ref, values->name_id);
    return id != TIDE_INDEX_NONE &&
           bsearch(&id, values->ids, values->count, sizeof(id), tide__id_cmp) != NULL;
}

static enum tide_err retain(struct tide__set *set, const struct tide__values *values, bool keep)
{
    size_t kept = 0;

    for (size_t i = 0; i < set->count; i++) {
        if (i % TIDE__CHECK_EVERY == 0) {
            enum tide_err err = tide_query_check(set->memory.limits);

            if (err != TIDE_OK)
                return err;
        }
        if (has_value(set, values, set->refs[i]) == keep)
            set->refs[kept++] = set->refs[i];
    }
    set->count = kept;
    return TIDE_OK;
}

/* Intersects the bitmap of the set with the array of other, which the set takes over. */
static void intersect_refs(struct tide__set *set, struct tide__set *other)
{
    size_t kept = 0;

    for (size_t i = 0; i < other->count; i++)
        if (roaring_bitmap_contains(set->bitmap, other->refs[i]))
            other->refs[kept++] = other->refs[i];
    content_free(set);
    set->refs = other->refs;
    set->count = kept;
    other->refs = NULL;
}

/* Keeps or removes the references in other. Both sets are bitmaps. */
static enum tide_err combine(struct tide__set *set, const roaring_bitmap_t *other, bool keep)
{
    roaring_bitmap_t *result;
    enum tide_err err;

    if (set->owned != NULL) {
        if (keep)
            roaring_bitmap_and_inplace(set->owned, other);
        else
            roaring_bitmap_andnot_inplace(set->owned, other);
        return TIDE_OK;
    }
    err = charge_bitmap(set, tide__set_count(set));
    if (err != TIDE_OK)
        return err;
    result =
        keep ? roaring_bitmap_and(set->bitmap, other) : roaring_bitmap_andnot(set->bitmap, other);
    if (result == NULL)
        return TIDE_ERR_NO_MEMORY;
    own(set, result);
    return TIDE_OK;
}

static enum tide_err narrow_bitmap(struct tide__set *set, const struct tide__values *values,
                                   bool keep)
{
    struct tide__set other = {.index = set->index, .memory.limits = set->memory.limits};
    roaring_bitmap_t *bitmap;
    enum tide_err err = tide__set_of_values(&other, values);

    if (err != TIDE_OK)
        goto out;
    if (other.bitmap != NULL) {
        err = combine(set, other.bitmap, keep);
    } else if (keep) {
        /* The set takes over the array together with its charge. */
        tide_query_memory_deinit(&other.memory);
        err = tide_query_memory_charge(&set->memory, other.count * sizeof(*other.refs));
        intersect_refs(set, &other);
    } else {
        err = charge_bitmap(&other, other.count);
        if (err != TIDE_OK)
            goto out;
        bitmap = roaring_bitmap_of_ptr(other.count, other.refs);
        if (bitmap == NULL) {
            err = TIDE_ERR_NO_MEMORY;
            goto out;
        }
        err = combine(set, bitmap, false);
        roaring_bitmap_free(bitmap);
    }
out:
    tide__set_deinit(&other);
    return err;
}

static enum tide_err narrow(struct tide__set *set, const struct tide__values *values, bool keep)
{
    enum tide_err err;

    if (set->bitmap != NULL && tide__set_count(set) <= tide_knobs.index_array_refs_max) {
        err = tide__set_to_refs(set);
        if (err != TIDE_OK)
            return err;
    }
    if (set->bitmap == NULL)
        return retain(set, values, keep);
    return narrow_bitmap(set, values, keep);
}

enum tide_err tide__set_and(struct tide__set *set, const struct tide__values *values)
{
    return narrow(set, values, true);
}

enum tide_err tide__set_and_not(struct tide__set *set, const struct tide__values *values)
{
    return narrow(set, values, false);
}

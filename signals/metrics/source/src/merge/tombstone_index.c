/* Each tombstone is filed under the values of one of its matchers, which a series must have to
 * match. One without such a matcher is filed under the empty label, which every series looks up.
 * The values of a matcher are distinct, so a series finds each tombstone at most once. */
#include "tombstone_index_private.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"
#include "tide/base/search.h"
#include "tide/base/text.h"

/* Returns the matcher whose literals are the keys of a tombstone, or NULL. Many tombstones share a
 * metric name, so that is the last choice. */
static const struct tide_matcher *key_matcher(const struct tide_tombstone *t)
{
    const struct tide_matcher *found = NULL;

    for (const struct tide_matcher *m = t->matchers; m < t->matchers + t->matcher_count; m++) {
        const bool is_positive = m->op == TIDE_MATCH_EQ || m->op == TIDE_MATCH_RE;

        if (is_positive && m->kind == TIDE_MATCH_LITERALS && m->name.len > 0 &&
            (found == NULL || tide_slice_eq(found->name, TIDE_SLICE(TIDE_LABEL_METRIC))))
            found = m;
    }
    return found;
}

static uint64_t hash_of(struct tide_label label)
{
    return tide_hash64(label.value, label.name.len);
}

static int compare_keys(const void *a, const void *b)
{
    const struct tide__tombstone_key *x = a, *y = b;

    return (x->hash > y->hash) - (x->hash < y->hash);
}

enum tide_err tide__tombstone_index_init(const struct tide_tombstone *const *tombstones,
                                         size_t count, struct tide_arena *arena,
                                         struct tide__tombstone_index *out)
{
    size_t key_count = 0;

    for (size_t i = 0; i < count; i++) {
        const struct tide_matcher *m = key_matcher(tombstones[i]);

        key_count += m == NULL ? 1 : m->literal_count;
    }
    *out = (struct tide__tombstone_index){
        .keys = tide_arena_new_array(arena, key_count, sizeof(*out->keys)),
        .names = tide_arena_new_array(arena, count, sizeof(*out->names))};
    if (out->keys == NULL || out->names == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        const struct tide_matcher *m = key_matcher(tombstones[i]);

        if (m == NULL)
            out->keys[out->key_count++] = (struct tide__tombstone_key){.tombstone = tombstones[i]};
        for (size_t k = 0; m != NULL && k < m->literal_count; k++)
            out->keys[out->key_count++] = (struct tide__tombstone_key){
                .label = {m->name, m->literals[k]}, .tombstone = tombstones[i]};
    }
    TIDE_ASSERT(out->key_count == key_count);
    for (size_t i = 0; i < out->key_count; i++) {
        const struct tide_label label = out->keys[i].label;

        out->keys[i].hash = hash_of(label);
        if (!tide_slices_contain(out->names, out->name_count, label.name))
            out->names[out->name_count++] = label.name;
    }
    TIDE_ASSERT(out->name_count <= count);
    tide_sort(out->keys, out->key_count, sizeof(*out->keys), compare_keys);
    return TIDE_OK;
}

const struct tide_tombstone **tide__tombstone_index_find(const struct tide__tombstone_index *index,
                                                         struct tide_label label,
                                                         const struct tide_tombstone **out)
{
    size_t at = 0, high = index->key_count;
    const uint64_t hash = hash_of(label);

    TIDE_SEARCH(at, high, mid, index->keys[mid].hash < hash);
    for (; at < index->key_count && index->keys[at].hash == hash; at++)
        if (tide_slice_eq(index->keys[at].label.name, label.name) &&
            tide_slice_eq(index->keys[at].label.value, label.value))
            *out++ = index->keys[at].tombstone;
    return out;
}

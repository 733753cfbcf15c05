#include "tombstone_index_private.h"

#include "tide/base/search.h"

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

static int compare_labels(struct tide_label a, struct tide_label b)
{
    const int order = tide_slice_cmp(a.name, b.name);

    return order != 0 ? order : tide_slice_cmp(a.value, b.value);
}

static int compare_keys(const void *a, const void *b)
{
    const struct tide__tombstone_key *x = a, *y = b;

    return compare_labels(x->label, y->label);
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
            out->keys[out->key_count++] =
                (struct tide__tombstone_key){{m->name, m->literals[k]}, tombstones[i]};
    }
    tide_sort(out->keys, out->key_count, sizeof(*out->keys), compare_keys);
    for (size_t i = 0; i < out->key_count; i++)
        if (i == 0 || !tide_slice_eq(out->keys[i].label.name, out->keys[i - 1].label.name))
            out->names[out->name_count++] = out->keys[i].label.name;
    return TIDE_OK;
}

const struct tide_tombstone **tide__tombstone_index_find(const struct tide__tombstone_index *index,
                                                         struct tide_label label,
                                                         const struct tide_tombstone **out)
{
    size_t at = 0, high = index->key_count;

    TIDE_SEARCH(at, high, mid, compare_labels(index->keys[mid].label, label) < 0);
    for (; at < index->key_count && compare_labels(index->keys[at].label, label) == 0; at++)
        *out++ = index->keys[at].tombstone;
    return out;
}

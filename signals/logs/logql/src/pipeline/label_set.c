#include "label_set_private.h"

#include "tide/base/mem.h"

/* Up to this many labels, a linear search is faster than hashing. */
#define LINEAR_COUNT_MAX 32u

void tide__labels_deinit(struct tide__label_set *set)
{
    tide_mem_free(set->items);
    tide_mem_free(set->slots);
    tide_mem_free(set->pairs);
    tide_mem_free(set->categories);
    *set = (struct tide__label_set){0};
}

size_t tide__label_set_bytes(const struct tide__label_set *set)
{
    return set->capacity * (sizeof(*set->items) + sizeof(*set->pairs) + 1) +
           set->slot_capacity * sizeof(*set->slots);
}

/* Returns the slot that has the name, or else the free one where it belongs. */
static uint32_t *slot_of(const struct tide__label_set *set, struct tide_slice name)
{
    for (size_t at = (size_t)tide_hash_keyed(name);; at++) {
        uint32_t *slot = &set->slots[at & (set->slot_count - 1)];

        if (*slot == 0 || tide__same_name(set->items[*slot - 1].pair.name, name))
            return slot;
    }
}

struct tide__label *tide__labels_find_indexed(const struct tide__label_set *set,
                                              struct tide_slice name)
{
    const uint32_t slot = *slot_of(set, name);

    return slot == 0 ? NULL : &set->items[slot - 1];
}

/* Enters all items into the hash table, which stays at most half full. */
static bool update_index(struct tide__label_set *set)
{
    if (set->indexed == 0 || 2 * set->count > set->slot_count) {
        const size_t slot_count =
            set->indexed == 0 ? (size_t)8 * LINEAR_COUNT_MAX : 2 * set->slot_count;
        void *slots = set->slots;

        if (tide_mem_grow(&slots, &set->slot_capacity, slot_count, sizeof(*set->slots)) != TIDE_OK)
            return false;
        set->slots = memset(slots, 0, slot_count * sizeof(*set->slots));
        set->slot_count = slot_count;
        set->indexed = 0;
    }
    for (; set->indexed < set->count; set->indexed++)
        *slot_of(set, set->items[set->indexed].pair.name) = (uint32_t)set->indexed + 1;
    return true;
}

static bool grow(struct tide__label_set *set)
{
    const size_t capacity = set->capacity == 0 ? LINEAR_COUNT_MAX : 2 * set->capacity;
    void *items = tide_mem_realloc(set->items, capacity * sizeof(*set->items));
    void *pairs = tide_mem_realloc(set->pairs, capacity * sizeof(*set->pairs));
    void *categories = tide_mem_realloc(set->categories, capacity);

    set->items = items != NULL ? items : set->items;
    set->pairs = pairs != NULL ? pairs : set->pairs;
    set->categories = categories != NULL ? categories : set->categories;
    if (items == NULL || pairs == NULL || categories == NULL)
        return false;
    set->capacity = capacity;
    return true;
}

struct tide__label *tide__labels_add(struct tide__label_set *set, struct tide_slice name)
{
    if (set->count == set->capacity && !grow(set))
        return NULL;
    set->items[set->count++] = (struct tide__label){.pair.name = name};
    if (set->count <= LINEAR_COUNT_MAX || update_index(set))
        return &set->items[set->count - 1];
    set->count--;
    return NULL;
}

bool tide__labels_reset(struct tide__label_set *set, struct tide_labels stream)
{
    set->count = set->indexed = 0;
    set->changed = set->stream_changed = false;
    for (size_t i = 0; i < stream.count; i++) {
        struct tide__label *label = tide__labels_add(set, stream.pairs[i].name);

        if (label == NULL)
            return false;
        label->pair.value = stream.pairs[i].value;
        label->present = label->in_stream = true;
    }
    return true;
}

struct tide_logql_labels tide__labels_collect(struct tide__label_set *set,
                                              const struct tide_logql_grouping *grouping)
{
    size_t count = 0;

    if (grouping->written && !grouping->without) {
        for (size_t i = 0; i < grouping->label_count; i++) {
            const struct tide__label *label = tide__labels_get(set, grouping->labels[i]);

            if (label != NULL) {
                set->pairs[count] = label->pair;
                set->categories[count++] = label->category;
            }
        }
        return (struct tide_logql_labels){set->pairs, set->categories, count};
    }
    for (const struct tide__label *label = set->items;
         label != NULL && label < set->items + set->count; label++)
        if (label->present &&
            !tide__names_have(grouping->labels, grouping->label_count, label->pair.name))
            set->pairs[count++] = label->pair;
    if (set->changed)
        tide_labels_sort(set->pairs, count);
    for (size_t i = 0; i < count; i++)
        set->categories[i] =
            set->changed ? tide__labels_find(set, set->pairs[i].name)->category : TIDE_LOGQL_STREAM;
    return (struct tide_logql_labels){set->pairs, set->categories, count};
}

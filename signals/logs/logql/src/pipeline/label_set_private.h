/* The labels of the entry that a pipeline is working on. Names and values are borrowed. */
#ifndef TIDE_LOGQL_LABEL_SET_PRIVATE_H
#define TIDE_LOGQL_LABEL_SET_PRIVATE_H

#include "match/match_private.h"

#include "tide/logql/pipeline.h"

/* A label stays in the set when it is removed, because parsers still heed it. */
struct tide__label {
    struct tide_label pair;
    uint8_t category; /* An enum tide_logql_category. */
    bool present;
    bool in_stream;  /* The stream has a label of this name. */
    bool was_parsed; /* A stage has set it. */
};

/* A zeroed set is empty. */
struct tide__label_set {
    struct tide__label *items;
    size_t count, capacity;
    bool changed;        /* It may differ from the labels of the stream. */
    bool stream_changed; /* So may its first items, which are those of the stream. */
    /* A hash table of the first `indexed` items, for lines with many fields: their indexes plus 1.
     */
    uint32_t *slots;
    size_t slot_count, slot_capacity, indexed;
    /* Room for `capacity` results of tide__labels_collect(). */
    struct tide_label *pairs;
    uint8_t *categories;
};

void tide__labels_deinit(struct tide__label_set *set);
size_t tide__label_set_bytes(const struct tide__label_set *set);
/* Leaves only the labels of a stream. Returns false if there is no memory. */
bool tide__labels_reset(struct tide__label_set *set, struct tide_labels stream);
/* Returns the label of this name in a set that has a hash table, or NULL. */
struct tide__label *tide__labels_find_indexed(const struct tide__label_set *set,
                                              struct tide_slice name);
/* Adds a label that is not present, of a new name. Returns NULL if there is no memory. */
struct tide__label *tide__labels_add(struct tide__label_set *set, struct tide_slice name);
/* Returns the labels that are present, sorted, in the set's own memory. `by` or `without` names
 * sorted and distinct labels. */
struct tide_logql_labels tide__labels_collect(struct tide__label_set *set,
                                              const struct tide_logql_grouping *grouping);

/* Returns whether a name is among sorted ones. */
static inline bool tide__names_have(const struct tide_slice *names, size_t count,
                                    struct tide_slice name)
{
    const size_t linear_max = 8;

    while (count > linear_max) {
        const size_t half = count / 2;
        const bool is_behind = tide_slice_cmp(names[half], name) <= 0;

        names += is_behind ? half : 0;
        count = is_behind ? count - half : half;
    }
    for (size_t i = 0; i < count; i++)
        if (tide__same_name(names[i], name))
            return true;
    return false;
}

/* Returns the label of this name, present or not, or NULL. It is valid until the next addition. */
static inline struct tide__label *tide__labels_find(const struct tide__label_set *set,
                                                    struct tide_slice name)
{
    if (set->indexed > 0)
        return tide__labels_find_indexed(set, name);
    for (size_t i = set->count; i > 0; i--)
        if (tide__same_name(set->items[i - 1].pair.name, name))
            return &set->items[i - 1];
    return NULL;
}

/* Undoes all changes since the set was reset to this stream. Returns false if there is no memory.
 */
static inline bool tide__labels_restore(struct tide__label_set *set, struct tide_labels stream)
{
    if (set->stream_changed || set->indexed > 0)
        return tide__labels_reset(set, stream);
    set->count = stream.count;
    set->changed = false;
    return true;
}

/* Returns a label that is present, or NULL. */
static inline struct tide__label *tide__labels_get(const struct tide__label_set *set,
                                                   struct tide_slice name)
{
    struct tide__label *label = tide__labels_find(set, name);

    return label != NULL && label->present ? label : NULL;
}

#endif

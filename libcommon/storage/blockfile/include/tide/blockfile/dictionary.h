/* Numbers distinct pairs of texts in the order in which they come, and sorts them. One thread. */
#ifndef TIDE_BLOCKFILE_DICTIONARY_H
#define TIDE_BLOCKFILE_DICTIONARY_H

#include "tide/labels/labels.h"

struct tide_dictionary_entry {
    struct tide_label pair;
    uint64_t hash; /* tide_label_fingerprint(). */
};

/* Empty if all fields but seed are zero. */
struct tide_dictionary {
    uint64_t seed;
    struct tide_dictionary_entry *entries; /* Indexed by id. */
    size_t count, capacity;
    uint32_t *slots; /* A hash table of ids plus 1. */
    size_t slot_count;
    struct tide_arena *texts;
    size_t text_bytes;
};

/* Frees the memory. The dictionary is empty then. */
void tide_dictionary_deinit(struct tide_dictionary *dictionary);
/* Gets the id of a pair, and copies the pair if it is new. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_dictionary_add(struct tide_dictionary *dictionary,
                                                    const struct tide_label *pair, uint32_t *id);
/* Gets all ids, sorted by name and then by value. The caller frees them. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_dictionary_sort(const struct tide_dictionary *dictionary,
                                                     uint32_t **out);

static inline bool tide_label_pair_eq(const struct tide_label *a, const struct tide_label *b)
{
    return tide_slice_eq(a->value, b->value) && tide_slice_eq(a->name, b->name);
}
static inline int tide_label_pair_cmp(const struct tide_label *a, const struct tide_label *b)
{
    const int order = tide_slice_cmp(a->name, b->name);

    return order != 0 ? order : tide_slice_cmp(a->value, b->value);
}

#endif

/* A hash table of 8-byte slots: a 32-bit fingerprint and an id plus 1. It consists of parts that
 * grow by a quarter and split one at a time. So an insertion moves at most one part (about 10 us),
 * the table is never copied as a whole, and it stays 60 to 75 % full. Equal fingerprints are only
 * candidates: the caller compares what the ids stand for. Fingerprints must be well distributed. */
#ifndef TIDE_INDEX_HASH_TABLE_PRIVATE_H
#define TIDE_INDEX_HASH_TABLE_PRIVATE_H

#include "tide/base/mem.h"

#define TIDE__TABLE_NONE 0xffffffffu

struct tide__table_part {
    uint32_t count;
    uint32_t capacity; /* Number of slots, of which at least one is empty. */
    uint32_t depth;    /* Number of leading fingerprint bits that all entries share. */
    uint32_t unused;   /* Aligns the slots to 16 bytes. */
    uint64_t slots[];  /* 0 is an empty slot. Linear probing, beginning at tide__table_home(). */
};

/* A zeroed table is empty and takes no memory. */
struct tide__table {
    union {
        struct tide__table_part *one;  /* If depth is 0. NULL if the table is empty. */
        struct tide__table_part **all; /* Otherwise: 1 << depth entries. A part with a lower depth
                                          has several neighbouring ones. */
    } parts;
    uint32_t count;
    uint32_t depth;
};

static inline uint32_t tide__table_home(const struct tide__table_part *part, uint32_t fingerprint)
{
    /* Rises with the fingerprint, for any capacity. */
    return (uint32_t)((((uint64_t)fingerprint << part->depth & UINT32_MAX) * part->capacity) >> 32);
}

static inline struct tide__table_part *tide__table_part_of(const struct tide__table *table,
                                                           uint32_t fingerprint)
{
    if (table->depth == 0)
        return table->parts.one;
    return table->parts.all[fingerprint >> (32 - table->depth)];
}

/* Iterates over the ids that have a given fingerprint. */
struct tide__table_probe {
    const struct tide__table_part *part;
    uint32_t fingerprint;
    uint32_t next;
};
static inline struct tide__table_probe tide__table_probe(const struct tide__table *table,
                                                         uint32_t fingerprint)
{
    struct tide__table_probe probe = {tide__table_part_of(table, fingerprint), fingerprint, 0};

    if (probe.part != NULL)
        probe.next = tide__table_home(probe.part, fingerprint);
    return probe;
}
/* Returns the next id, or TIDE__TABLE_NONE. */
static inline uint32_t tide__table_next(struct tide__table_probe *probe)
{
    if (probe->part == NULL)
        return TIDE__TABLE_NONE;
    for (;;) {
        uint64_t slot = probe->part->slots[probe->next];

        if (slot == 0)
            return TIDE__TABLE_NONE;
        if (++probe->next == probe->part->capacity)
            probe->next = 0;
        if (slot >> 32 == probe->fingerprint)
            return (uint32_t)slot - 1;
    }
}

/* Makes room for one more entry with this fingerprint, so that tide__table_insert() cannot fail.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__table_reserve(struct tide__table *table,
                                                    uint32_t fingerprint);
/* Adds an id that is not in the table. */
void tide__table_insert(struct tide__table *table, uint32_t fingerprint, uint32_t id);
/* Removes an entry that is in the table. */
void tide__table_remove(struct tide__table *table, uint32_t fingerprint, uint32_t id);
uint64_t tide__table_bytes(const struct tide__table *table);
void tide__table_deinit(struct tide__table *table);

#endif

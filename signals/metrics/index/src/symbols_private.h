/* The dictionary of an index: label names, their values, and shapes. Values are numbered per name,
 * so that most ids take one byte. A shape is the list of names of a series; series with the same
 * names share it. Texts and records never move or change once published, except for the fields
 * marked below, so they can be read without a lock. */
#ifndef TIDE_INDEX_SYMBOLS_PRIVATE_H
#define TIDE_INDEX_SYMBOLS_PRIVATE_H

#include "hash_table_private.h"
#include "postings_private.h"

#include "tide/index/index.h"

#include <pthread.h>

#define TIDE__TEXT_SHIFT 6
#define TIDE__NAMES_SHIFT 2
#define TIDE__VALUES_SHIFT 1
#define TIDE__SHAPES_SHIFT 1
#define TIDE__SHAPE_IDS_SHIFT 3

/* Names with up to this many values have no hash table: values are compared one by one. */
#define TIDE__VALUES_LINEAR 4u

/* Number of values that are sorted together. It limits the work of a reader to about a millisecond,
 * and lets an offset fit into two bytes. */
#define TIDE__ORDER_VALUES 8192u

struct tide__value {
    uint32_t text;     /* Position of the length (uvarint) and the text. */
    uint32_t postings; /* Handle. Changes, so reading it needs the lock. */
};

/* Offsets of one run of TIDE__ORDER_VALUES values. The first `sorted` values are in order of
 * text. */
struct tide__order {
    uint16_t *offsets;
    uint32_t sorted;
};

struct tide__name {
    struct tide_slice text;
    struct tide__vec values; /* struct tide__value */

    /* The following fields change, so reading them needs the lock. */
    /* Maps the hash of a text to its value id, if there are more than a few. */
    struct tide__table table;
    uint32_t value_count;
    /* Value of the series added last, because the next one often has the same. */
    uint32_t last_value;
    uint32_t live_values; /* Values that series have. */
    uint32_t live_series;

    /* Guarded by order_lock, because readers create them. */
    struct tide__order *orders;
    uint32_t order_count;
};

struct tide__shape {
    uint32_t ids; /* Position of the name ids, which are sorted by text. */
    uint32_t count;
};

struct tide__symbols {
    struct tide__vec text;
    uint64_t text_used;
    struct tide__vec names;     /* struct tide__name */
    struct tide__vec shapes;    /* struct tide__shape */
    struct tide__vec shape_ids; /* uint32_t */
    uint64_t shape_ids_used;
    struct tide__table name_table;
    struct tide__table shape_table;
    uint32_t name_count;
    uint32_t shape_count;
    /* Seed of the hashes of texts, taken from the first identity, which is keyed, so that a client
     * cannot choose texts that collide. 0 means none yet. */
    uint64_t seed;
    uint64_t dead_bytes; /* Memory of values without series. */
    /* Level 5 in docs/design/locks.md. Shared for reading orders, exclusive for creating them. It
     * is only tried: if it is taken, callers work without an order. */
    pthread_rwlock_t order_lock;
};

TIDE_CHECK_RESULT enum tide_err tide__symbols_init(struct tide__symbols *symbols);
void tide__symbols_deinit(struct tide__symbols *symbols);
uint64_t tide__symbols_bytes(const struct tide__symbols *symbols);

static inline struct tide__name *tide__name_at(const struct tide__symbols *symbols, uint32_t id)
{
    return tide__vec_at(&symbols->names, id, TIDE__NAMES_SHIFT, sizeof(struct tide__name));
}
static inline struct tide__value *tide__value_at(const struct tide__name *name, uint32_t id)
{
    return tide__vec_at(&name->values, id, TIDE__VALUES_SHIFT, sizeof(struct tide__value));
}
static inline const struct tide__shape *tide__shape_at(const struct tide__symbols *symbols,
                                                       uint32_t id)
{
    return tide__vec_at(&symbols->shapes, id, TIDE__SHAPES_SHIFT, sizeof(struct tide__shape));
}
static inline const uint32_t *tide__shape_ids(const struct tide__symbols *symbols,
                                              const struct tide__shape *shape)
{
    return tide__vec_at(&symbols->shape_ids, shape->ids, TIDE__SHAPE_IDS_SHIFT, sizeof(uint32_t));
}

/* Reads a uvarint that this index wrote itself, without checks. */
static inline uint32_t tide__uvarint_read(const uint8_t **at)
{
    const uint8_t *p = *at;
    uint32_t v = *p++;

    if (v >= 0x80) {
        unsigned shift = 7;

        v &= 0x7f;
        for (; *p >= 0x80; shift += 7)
            v |= (uint32_t)(*p++ & 0x7f) << shift;
        v |= (uint32_t)*p++ << shift;
    }
    *at = p;
    return v;
}
#define TIDE__UVARINT32_BYTES_MAX 5u

static inline struct tide_slice tide__text_at(const struct tide__symbols *symbols,
                                              uint32_t position)
{
    const uint8_t *at = tide__vec_at(&symbols->text, position, TIDE__TEXT_SHIFT, 1);
    uint32_t len = tide__uvarint_read(&at);

    return (struct tide_slice){at, len};
}
static inline struct tide_slice tide__value_text(const struct tide__symbols *symbols,
                                                 const struct tide__name *name, uint32_t id)
{
    return tide__text_at(symbols, tide__value_at(name, id)->text);
}

/* Update the counts when a value gets its first series or loses its last one. */
void tide__value_mark_live(struct tide__symbols *symbols, struct tide__name *name, uint32_t id);
void tide__value_mark_dead(struct tide__symbols *symbols, struct tide__name *name, uint32_t id);

/* Return the id, or TIDE_INDEX_NONE. */
uint32_t tide__name_find(const struct tide__symbols *symbols, struct tide_slice text);
uint32_t tide__value_find(const struct tide__symbols *symbols, const struct tide__name *name,
                          struct tide_slice text);
uint32_t tide__shape_find(const struct tide__symbols *symbols, const uint32_t *ids, size_t count);
/* Add something that the functions above did not find. Errors: TIDE_ERR_LIMIT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__name_add(struct tide__symbols *symbols,
                                               struct tide_slice text, uint32_t *id);
TIDE_CHECK_RESULT enum tide_err tide__value_add(struct tide__symbols *symbols,
                                                struct tide__name *name, struct tide_slice text,
                                                uint32_t *id);
TIDE_CHECK_RESULT enum tide_err tide__shape_add(struct tide__symbols *symbols, const uint32_t *ids,
                                                size_t count, uint32_t *id);

/* Receives a value id. Any result but TIDE_OK stops the search. */
typedef enum tide_err (*tide__value_sink)(void *context, uint32_t id);
/* Passes all values that begin with prefix to sink, including those without series. Sorts at most
 * one run of values, unless another reader is using the orders. */
TIDE_CHECK_RESULT enum tide_err tide__values_with_prefix(const struct tide__symbols *symbols,
                                                         const struct tide__name *name,
                                                         struct tide_slice prefix,
                                                         tide__value_sink sink, void *context);

#endif

/* Indexes of the pushes in a head. Queries build them, so writes do not pay for what nobody reads.
 * They are not replicated, and change no result.
 *
 * One index covers several pushes, each of which refers to it. So any pushes may share one, and it
 * stays correct whichever of them are flushed or left out of a read. Threads: any. */
#ifndef TIDE_SIGNAL_PUSH_INDEX_H
#define TIDE_SIGNAL_PUSH_INDEX_H

#include <stdatomic.h>

/* The first member of an index, which is immutable and one allocation of tide/base/mem.h. Whoever
 * builds it sets this to 1, and drops that reference afterwards. */
struct tide_push_index {
    atomic_uint refs;
};

/* The indexes of one push. Each signal says which kind has which number. A zeroed one has none. */
struct tide_push_indexes {
    struct tide_push_index *_Atomic of_kind[2];
};

/* Returns the index of a kind, which lives as long as the push, or NULL. */
static inline const void *tide_push_index_get(const struct tide_push_indexes *indexes,
                                              unsigned kind)
{
    return atomic_load_explicit(&indexes->of_kind[kind], memory_order_acquire);
}

/* Gives a push an index that covers it, unless another query has been faster. */
void tide_push_index_attach(struct tide_push_indexes *indexes, unsigned kind,
                            struct tide_push_index *index);
void tide_push_index_unref(struct tide_push_index *index); /* NULL is allowed. */
/* Call it when the push is freed. */
void tide_push_indexes_deinit(struct tide_push_indexes *indexes);

#endif

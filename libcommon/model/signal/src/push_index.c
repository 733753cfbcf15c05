#include "tide/signal/push_index.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

void tide_push_index_attach(struct tide_push_indexes *indexes, unsigned kind,
                            struct tide_push_index *index)
{
    struct tide_push_index *none = NULL;

    atomic_fetch_add_explicit(&index->refs, 1, memory_order_relaxed);
    if (!atomic_compare_exchange_strong(&indexes->of_kind[kind], &none, index))
        tide_push_index_unref(index);
}

void tide_push_index_unref(struct tide_push_index *index)
{
    if (index == NULL)
        return;
    /* acq_rel: the thread that drops the last reference comes after all readers. */
    const unsigned before = atomic_fetch_sub_explicit(&index->refs, 1, memory_order_acq_rel);

    TIDE_ASSERT(before > 0); /* Else a reference was dropped twice. */
    if (before == 1)
        tide_mem_free(index);
}

void tide_push_indexes_deinit(struct tide_push_indexes *indexes)
{
    for (size_t i = 0; i < sizeof(indexes->of_kind) / sizeof(*indexes->of_kind); i++)
        tide_push_index_unref(indexes->of_kind[i]);
}

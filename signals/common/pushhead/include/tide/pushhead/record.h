/* The records of a head: pushes and tombstones, as bytes with a summary. Threads: any. */
#ifndef TIDE_PUSHHEAD_RECORD_H
#define TIDE_PUSHHEAD_RECORD_H

#include "tide/signal/push_index.h"
#include "tide/signal/signal.h"

#include <stdatomic.h>

/* What a head needs to know of a push. */
struct tide_push_header {
    struct tide_slice tenant; /* Borrows from the push. */
    struct tide_key_range keys;
    int64_t clock_ms;
    uint64_t items;
    int64_t min_ns, max_ns; /* Both inclusive, and not negative if there are items. */
    uint64_t raw_bytes;     /* The size of the items without compression. */
    uint64_t index_bytes;   /* Further memory that the signal needs for the push. */
};

struct tide_record_format {
    enum tide_signal_id signal;
    /* Reads the header of a push, without decompressing. Returns false if it is invalid. */
    bool (*read)(struct tide_slice push, struct tide_push_header *out);
};

/* These numbers are stored. */
enum tide_push_record_kind { TIDE_RECORD_PUSH, TIDE_RECORD_TOMBSTONE };

/* A push, or a deletion that applies to the pushes before it. Immutable and reference-counted. */
struct tide_push_record {
    atomic_uint_fast32_t refs;
    enum tide_push_record_kind kind;
    /* The order of arrival. It is at least the push's clock times 1,024, so it also rises past the
     * sequences in blocks from a backup. */
    uint64_t sequence;
    uint64_t items;                   /* 0 for a tombstone. */
    int64_t min_ns, max_ns;           /* Both inclusive. */
    int64_t received_ms;              /* By this node's clock. Not replicated. */
    uint64_t weight;                  /* The bytes that it counts as in the memory of its head. */
    struct tide_slice item_ids;       /* Those of a tombstone. They are in `bytes`. */
    struct tide_push_indexes indexes; /* Only this changes. */
    size_t len;
    uint8_t bytes[]; /* The push, or a message store.Catalog with the tombstone. */
};

static inline struct tide_slice tide_push_record_bytes(const struct tide_push_record *record)
{
    return (struct tide_slice){record->bytes, record->len};
}

/* Relaxed: the caller, or a list that it has locked, has a reference. */
static inline struct tide_push_record *tide_push_record_ref(struct tide_push_record *record)
{
    atomic_fetch_add_explicit(&record->refs, 1, memory_order_relaxed);
    return record;
}

void tide_push_record_unref(struct tide_push_record *record); /* NULL is allowed. */

struct tide_push_filter {
    int64_t start_ns, end_ns; /* The start is inclusive, the end is not. */
    int64_t received_from_ms; /* Pushes that were received earlier are left out. */
};

static inline bool tide_push_record_is_selected(const struct tide_push_record *record,
                                                const struct tide_push_filter *filter)
{
    return record->max_ns >= filter->start_ns && record->min_ns < filter->end_ns &&
           (record->kind == TIDE_RECORD_TOMBSTONE ||
            record->received_ms >= filter->received_from_ms);
}

/* Return the nanosecond at which a millisecond begins or ends, within those that items can have. */
int64_t tide_ms_first_ns(int64_t time_ms);
int64_t tide_ms_last_ns(int64_t time_ms);

#endif

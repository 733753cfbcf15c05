/* What a signal does so that the leader of a shard can refuse single new series while memory is
 * short (docs/design/series-admission.md). The signal describes the series of a push, the ingester
 * decides about each, and the signal omits the refused ones before the push enters the Raft log. */
#ifndef TIDE_SIGNAL_ADMISSION_OPS_H
#define TIDE_SIGNAL_ADMISSION_OPS_H

#include "tide/labels/labels.h"
#include "tide/signal/push_sink.h"

enum tide_candidate_kind {
    /* It takes no further memory, because the head has it or the push has no item for it. */
    TIDE_CANDIDATE_EXISTING,
    TIDE_CANDIDATE_NEW,
    /* It was in the head until the last eviction. Only the ingester knows that. */
    TIDE_CANDIDATE_EVICTED,
    /* Tidemark itself makes it, as the result of a rule or as a span metric. */
    TIDE_CANDIDATE_DERIVED,
    /* It is both of these. */
    TIDE_CANDIDATE_EVICTED_DERIVED,
    /* It belongs to a backfill or a restore, and so a flush will remove it again. */
    TIDE_CANDIDATE_BACKFILL,
};

/* A series that a push names by its labels. The texts borrow from the push or are static. */
struct tide_series_candidate {
    enum tide_candidate_kind kind;
    uint32_t key;
    /* These four are set unless the series exists. */
    struct tide_label origin; /* Its owner; or else its job; or else its metric. */
    struct tide_slice metric;
    uint32_t bytes;         /* This estimates its memory in the head. */
    uint32_t evicted_bytes; /* So much of that would stay after an eviction. */
    enum tide_err why;      /* The ingester sets this if it refuses the series. */
};

/* A push whose series are being admitted. All its arrays are in the arena. */
struct tide_admission {
    /* The ingester sets these. */
    struct tide_slice push;
    struct tide_arena *arena;
    struct tide_slice owner_label; /* It is empty if the tenant has no owners. */
    int64_t backfill_ms;           /* Items before this time may belong to a backfill. */

    /* `describe` sets these. */
    struct tide_series_candidate *series; /* They have the order of the push. */
    uint32_t series_count;
    void *decoded; /* Only the signal reads this. */

    /* `omit` sets these. The rejects are sorted, and have the indexes of the original push. */
    struct tide_push_reject *rejects;
    uint32_t reject_count, exemplar_reject_count;
    bool is_empty; /* Nothing is left of the push. */
};

/* Threads: any. */
struct tide_admission_ops {
    /* Returns whether a push comes from a client or a scraper. Rules, for example, go on while
     * those are held up. */
    bool (*is_from_sender)(struct tide_slice push);
    /* Notes the latest timestamp in a push of a sender that may be held up. Rules wait for it. */
    void (*note_progress)(void *head, int64_t mono_ms, int64_t newest_ms);
    /* head may be NULL. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NEWER, TIDE_ERR_NO_MEMORY. */
    enum tide_err (*describe)(void *head, struct tide_admission *admission);
    /* Fills an empty buffer with the push, but without the refused series and their items. Errors:
     * TIDE_ERR_UNAVAILABLE, the push cannot be stored in part; TIDE_ERR_NO_MEMORY. */
    enum tide_err (*omit)(struct tide_admission *admission, struct tide_buf *out);
    /* Appends the key of each series of a head as a uint32_t. Check the buffer afterwards. */
    void (*append_keys)(void *head, struct tide_buf *keys);
};

#endif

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
    /* It is new, and has only a stale marker. */
    TIDE_CANDIDATE_MARKER,
    /* Tidemark itself makes it, as the result of a rule or as a span metric. */
    TIDE_CANDIDATE_DERIVED,
    /* It belongs to a backfill or a restore, and so a flush will remove it again. */
    TIDE_CANDIDATE_BACKFILL,
};

/* Whose a series is, and what it takes. The texts borrow from its labels or are static. */
struct tide_series_profile {
    struct tide_label origin;    /* Its owner; or else its job; or else its metric. */
    struct tide_slice namespace; /* It belongs to the origin, and is empty beside an owner. */
    struct tide_slice target, metric;
    uint32_t bytes; /* This estimates its memory in the head. */
};

/* A series that a push names by its labels. */
struct tide_series_candidate {
    enum tide_candidate_kind kind;
    uint32_t key;
    struct tide_series_profile profile; /* It is set unless the series exists. */
    enum tide_err why;                  /* The ingester sets this if it refuses the series. */
};

/* The census of one head. */
struct tide_head_census {
    /* The ingester sets these. */
    struct tide_slice owner_label;
    int64_t live_since_ms;
    uint32_t stride; /* One in so many series is visited. */
    uint64_t seed;
    struct tide_arena *arena; /* It is reset for each series. */
    void (*visit)(void *context, const struct tide_series_profile *series, bool is_live);
    void *context;

    /* `census` sets these. They are about all series, and not only the visited ones. */
    uint64_t series_bytes;  /* This stays after a flush, as long as the series do. */
    uint64_t sample_bytes;  /* A flush would free this. */
    uint64_t garbage_bytes; /* This is about to be freed. */
    uint64_t later_bytes;   /* The series do not take this yet, but they will. */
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
    /* Errors: TIDE_ERR_NO_MEMORY. */
    enum tide_err (*census)(void *head, struct tide_head_census *census);
};

#endif

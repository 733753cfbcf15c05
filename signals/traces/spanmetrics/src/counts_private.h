/* Counts of spans and calls by label set, time and bucket. The same table holds the new counts of a
 * shard and the totals of a tenant. */
#ifndef TIDE_SPANMETRICS_COUNTS_PRIVATE_H
#define TIDE_SPANMETRICS_COUNTS_PRIVATE_H

#include "key_private.h"

#include "tide/base/map.h"

#define TIDE__MINUTE_MS INT64_C(60000)
/* All times are from 0 to this, so that no arithmetic with them overflows. */
#define TIDE__TIME_MS_MAX (INT64_C(1) << 53)
/* The upper limits of the settings. They keep a batch below TIDE_PUSH_BYTES_MAX. */
#define TIDE__LABEL_SETS_MAX 20000u
#define TIDE__INTERVAL_MS_MAX 60000u

/* ---- Cells ---- */

/* The buckets of a histogram, with +Inf, and the upper bounds of the others. */
#define TIDE__BUCKETS 14u
extern const int64_t tide__bounds_us[TIDE__BUCKETS - 1];
uint8_t tide__bucket_of(int64_t duration_ns);

/* The first slots are the buckets of an operation, or of the server of a call. */
#define TIDE__SLOT_CLIENT TIDE__BUCKETS /* The buckets of the client of a call follow. */
#define TIDE__SLOT_FAILED (TIDE__SLOT_CLIENT + TIDE__BUCKETS) /* Failed calls. */
#define TIDE__SLOTS (TIDE__SLOT_FAILED + 1)

/* Native histograms have 8 buckets for each doubling, from 1 us to 12 days. Bucket 0 is the zero
 * bucket, and TIDE__NATIVE_SECOND ends at 1 s. */
#define TIDE__NATIVE_SCHEMA 3
#define TIDE__NATIVE_SECOND 160
#define TIDE__NATIVE_BUCKETS 321u
/* Returns a slot that counts in both histograms: slot + TIDE__SLOTS * (1 + the native bucket). */
uint16_t tide__slot_with_native(unsigned slot, uint64_t duration_us);

/* What one slot has gained at one time. Both numbers saturate. */
struct cell {
    int64_t time_ms; /* 0 for the sum of all cells that are too old to be revised. */
    uint64_t count, sum_us;
    uint16_t slot;
};

static inline uint64_t tide__add_saturating(uint64_t a, uint64_t b)
{
    return a > UINT64_MAX - b ? UINT64_MAX : a + b;
}

/* Returns the first multiple of interval_ms from time_ms on, which is not negative. */
static inline int64_t tide__round_up(int64_t time_ms, int64_t interval_ms)
{
    return (time_ms + interval_ms - 1) / interval_ms * interval_ms;
}

struct exemplar {
    int64_t time_ms; /* 0: there is none. */
    uint64_t duration_us;
    struct tide_trace_id trace_id;
    uint8_t bucket;
};

/* ---- The table ---- */

/* How much of its limit a service uses, for its operations or for its calls. */
struct service_usage {
    struct tide_map_node node; /* The key is the type and the packed service. */
    size_t label_set_count;    /* Above 0. */
};

/* With a service_label_sets_max of 0, a table works as in 0.1.0. */
struct counts_limits {
    size_t label_sets_max, service_label_sets_max;
    size_t cells_max;
};

/* 16 MiB. It keeps a batch below TIDE_PUSH_BYTES_MAX. */
#define TIDE__CELLS_MAX ((size_t)1 << 19)

struct label_set {
    struct tide_map_node node;   /* The key is a packed key. */
    struct service_usage *usage; /* NULL for an overflow label set. */
    struct cell *cells;          /* Sorted by time and slot. */
    size_t count, capacity;
    int64_t last_ms; /* The newest time at which it has gained something. */
    struct exemplar exemplar;
    /* The oldest time that has changed since the generator last looked; INT64_MAX: none. It is not
     * replicated. */
    int64_t changed_ms;
};

/* A zeroed table is empty. */
struct counts {
    struct tide_map label_sets, services;
    size_t cell_count, key_bytes;
    uint64_t bytes; /* The label sets and their cells have this size. */
};

void tide__counts_clear(struct counts *counts);
/* Returns the label set of a packed key, and adds it if it is new. Beyond a limit, a new key
 * gets an overflow label set instead. Returns NULL if there is no memory. */
struct label_set *tide__counts_label_set(struct counts *counts, struct tide_slice key,
                                         const struct counts_limits *limits);
void tide__counts_remove(struct counts *counts, struct label_set *set);
/* Returns the label set of a packed key, or NULL, and prefetches its newest cells. */
struct label_set *tide__counts_prefetch(const struct counts *counts, struct tide_slice key);
/* Adds a cell to a label set. From three quarters of cells_max on, its native bucket is only as
 * precise as the classic one. From cells_max on, it is added at the newest time that the label set
 * has. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__counts_add(struct counts *counts, struct label_set *set,
                                                 struct cell cell, size_t cells_max);
/* Merges the cells up to fold_ms into those of the time 0, and removes the label sets that have
 * gained nothing since idle_ms. */
void tide__counts_compact(struct counts *counts, int64_t fold_ms, int64_t idle_ms);
/* Removes the cells before a time, and the label sets that have no others. */
void tide__counts_drop_before(struct counts *counts, int64_t before_ms);

/* Removes the label sets that have gained nothing since idle_ms, of the services that have more
 * than label_sets_max. */
void tide__counts_evict(struct counts *counts, size_t label_sets_max, int64_t idle_ms);

/* ---- The encoded form: label sets, one after the other ---- */

struct encoded_label_set {
    struct tide_slice key;
    int64_t last_ms;
    struct exemplar exemplar;
    struct tide_reader cells;
    int64_t time_ms; /* The last cell that was read has this time. */
};

void tide__label_set_write(const struct label_set *set, struct tide_buf *out);
void tide__counts_write(const struct counts *counts, struct tide_buf *out);
/* Both return false at the end, or if the bytes are invalid; the reader has then failed. */
bool tide__label_set_next(struct tide_reader *r, struct encoded_label_set *out);
bool tide__cell_next(struct encoded_label_set *set, struct cell *out);
bool tide__counts_are_valid(struct tide_slice bytes);
/* Fills an empty table. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__counts_read(struct counts *counts, struct tide_slice bytes);

#endif

/* Says which records belong to a series that HA replicas write.
 *
 * The samples of each named replica have a record of their own, a *replica record*. Its reference
 * is one that the index has reserved, so it has no labels and no selection finds it. Chunks,
 * out-of-order samples, histograms and start timestamps work for it as for any record. The record
 * of the series itself has the samples without a replica label, which usually are none. */
#ifndef TIDE_HEAD_REPLICAS_TABLE_PRIVATE_H
#define TIDE_HEAD_REPLICAS_TABLE_PRIVATE_H

#include "choice_private.h"

#include "tide/base/slice.h"
#include "tide/base/sparse_array.h"

/* What the labels of a series say about it. Checkpoints have these bits. */
enum tide__traits {
    TIDE__TRAIT_COUNTER = 1,
    TIDE__TRAIT_UP = 2,     /* Its value 0 is a failed scrape. */
    TIDE__TRAIT_STICKY = 4, /* It stays with the replica that has filled a gap. */
    TIDE__TRAITS_ALL = 7
};

/* A series with replica records. */
struct tide__replica_set {
    uint32_t first; /* The record of its replica with the highest priority. Never 0. */
    uint32_t traits;
    int64_t due_ms; /* When the next sample that counts as usage is expected. */
};

/* A replica record. */
struct tide__replica {
    uint32_t id; /* Never 0. A lower one has a higher priority. */
    uint32_t series;
    uint32_t next; /* The record of the series' next replica; 0: there is none. */
    /* The distances between its last three samples, the newest first, rounded up. 0: unknown. */
    uint16_t distances_s[2];
};

/* The last samples of a record that a flush has taken. They are the context of those after it. */
struct tide__tail {
    int64_t last_ms;
    double last_value;
    uint32_t last_distance_ms : 24; /* From the sample before; 0: there is none. */
    uint32_t last_type : 2;         /* enum tide__point_type */
    uint32_t leads : 1;             /* The replica had the first place in a sticky series. */
    uint32_t is_used : 1;
    uint32_t earlier_distance_ms : 24; /* The same for that sample. */
    uint32_t earlier_type : 2;
};
static_assert(TIDE__CONTEXT_SAMPLES == 3, "a tail has three samples");
static_assert(TIDE__CONTEXT_MS_MAX < 1 << 24, "the distances of a tail are too narrow");

/* The samples of a replica record that have arrived since the seal of a flush, and are before its
 * cut. The flush must not choose among them: its vacuum could not tell which of them it has seen.
 * Those whose choice was open at the seal count as such, too (open_choices.c). */
struct tide__deferred_times {
    int64_t from_ms;  /* All from this time on have. */
    int64_t *late_ms; /* The earlier ones that have, sorted. */
    size_t late_capacity;
    uint32_t late_count;
    bool is_used;
};

/* All arrays are indexed by reference. NULL is an empty table, which only the functions
 * that take its address can add to. */
struct tide__replica_table {
    struct tide_sparse_array sets;     /* struct tide__replica_set */
    struct tide_sparse_array replicas; /* struct tide__replica */
    struct tide_sparse_array tails;    /* struct tide__tail, also for the record of a series. */
    struct tide_sparse_array deferred; /* struct tide__deferred_times */
    uint32_t replica_count;
    uint64_t late_bytes;
};

/* These return NULL if there is no such item. Items move when others are added or removed. */
static inline struct tide__replica_set *tide__replica_set(const struct tide__replica_table *table,
                                                          uint32_t ref)
{
    struct tide__replica_set *set =
        table == NULL ? NULL : tide_sparse_find(&table->sets, ref, sizeof(*set));

    return set == NULL || set->first == 0 ? NULL : set;
}

static inline struct tide__replica *tide__replica(const struct tide__replica_table *table,
                                                  uint32_t ref)
{
    struct tide__replica *replica =
        table == NULL ? NULL : tide_sparse_find(&table->replicas, ref, sizeof(*replica));

    return replica == NULL || replica->id == 0 ? NULL : replica;
}

static inline const struct tide__tail *tide__tail(const struct tide__replica_table *table,
                                                  uint32_t ref)
{
    const struct tide__tail *tail =
        table == NULL ? NULL : tide_sparse_find(&table->tails, ref, sizeof(*tail));

    return tail == NULL || !tail->is_used ? NULL : tail;
}

static inline struct tide__deferred_times *
tide__deferred_times(const struct tide__replica_table *table, uint32_t ref)
{
    struct tide__deferred_times *times =
        table == NULL ? NULL : tide_sparse_find(&table->deferred, ref, sizeof(*times));

    return times == NULL || !times->is_used ? NULL : times;
}

/* Returns the number of all replica records. */
static inline uint32_t tide__replicas_total(const struct tide__replica_table *table)
{
    return table == NULL ? 0 : table->replica_count;
}

/* Return the first replica record of a series, and the one after another. 0: there is none. */
static inline uint32_t tide__first_replica(const struct tide__replica_table *table, uint32_t series)
{
    const struct tide__replica_set *set = tide__replica_set(table, series);

    return set == NULL ? 0 : set->first;
}

static inline uint32_t tide__next_replica(const struct tide__replica_table *table, uint32_t ref)
{
    return tide__replica(table, ref)->next;
}

/* Adds a replica that a series does not have yet, with a record whose reference is above that of
 * the series. traits is used if it is the first.
 * Errors: TIDE_ERR_LIMIT, the series has TIDE_HEAD_REPLICAS_MAX; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__replicas_add(struct tide__replica_table **to, uint32_t series,
                                                   uint32_t traits, uint32_t id, uint32_t ref);
/* Removes a replica. With the last one, the table forgets the series. */
void tide__replicas_remove(struct tide__replica_table *table, uint32_t ref);
/* Returns the number of replica records of a series. */
uint32_t tide__replicas_count(const struct tide__replica_table *table, uint32_t series);

/* Returns the shortest recent distance between two samples of any one replica of a series. It is in
 * ms, but rounded up to seconds. 0: none is known. */
int64_t tide__shortest_distance(const struct tide__replica_table *table, uint32_t series);
/* Returns whether the scrape interval of a series may be above TIDE__INTERVAL_MS_MAX. */
bool tide__may_be_slow(const struct tide__replica_table *table, uint32_t series);

/* Replaces the tail of a record. One that is not used removes it. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__tail_set(struct tide__replica_table *table, uint32_t ref,
                                               struct tide__tail tail);
void tide__tail_remove(struct tide__replica_table *table, uint32_t ref);
/* Gets the points of a tail, and returns their number. */
size_t tide__tail_points(const struct tide__tail *tail,
                         struct tide__point out[TIDE__CONTEXT_SAMPLES]);
/* Returns the tail with the last of some points. It is not used if there are none. */
struct tide__tail tide__tail_of(const struct tide__point *points, size_t count, bool leads);

/* Notes that the samples of a record from from_ms on are deferred, unless it has deferred ones
 * already. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__deferred_times_begin(struct tide__replica_table *table,
                                                           uint32_t ref, int64_t from_ms,
                                                           struct tide__deferred_times **out);
/* Notes a deferred sample before times->from_ms. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__deferred_times_add_late(struct tide__replica_table *table,
                                                              struct tide__deferred_times *times,
                                                              int64_t ts_ms);
/* Returns whether a sample before the cut is deferred. times may be NULL. */
bool tide__is_deferred(const struct tide__deferred_times *times, int64_t ts_ms);
/* Forget the deferred samples of one record, and of all. */
void tide__deferred_times_remove(struct tide__replica_table *table, uint32_t ref);
void tide__deferred_times_clear(struct tide__replica_table *table);

/* Copies a table into *out, which is NULL before, and which the caller frees even after a failure.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__replicas_copy(const struct tide__replica_table *table,
                                                    struct tide__replica_table **out);
uint64_t tide__replicas_bytes(const struct tide__replica_table *table);
void tide__replica_table_free(struct tide__replica_table *table);

/* Appends all that the table has for a series with replica records: docs/format/checkpoint.md. */
void tide__replicas_write(const struct tide__replica_table *table, uint32_t series,
                          struct tide_buf *out);
/* Reads that for a series that the table does not have. The references are after that of the series
 * and below ref_count. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__replicas_read(struct tide__replica_table **to,
                                                    uint32_t series, uint32_t ref_count,
                                                    struct tide_reader *reader);

#endif

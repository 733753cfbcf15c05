/* The index of one head: the series of one tenant in one shard, their labels, and which of
 * them satisfy a set of matchers. Deterministic: no function reads the clock or the environment.
 * signals/metrics/index/README.md explains its structure.
 * Threads: one writer and many readers, under a read-write lock that belongs to the caller (the
 * head's). Each function says what it needs:
 *   [exclusive]  The lock, held by the writer.
 *   [shared]     The lock, held by a reader or the writer.
 *   [none]       No lock: the function reads only data that never changes once it is published.
 *                The caller must have got the reference or id under the lock, or from the
 *                writer. */
#ifndef TIDE_INDEX_INDEX_H
#define TIDE_INDEX_INDEX_H

#include "tide/labels/matcher.h"
#include "tide/signal/query_memory.h"

struct tide_index;

/* References are below this number, because pushes use the top bit (TIDE_PUSH_NEW). */
#define TIDE_INDEX_REF_MAX 0x7fffffffu
/* An absent name, value or reference. */
#define TIDE_INDEX_NONE 0xffffffffu

/* Creates an empty index. It takes about 1 KiB, because a node has one for each pair of shard and
 * tenant.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_index_new(struct tide_index **out);
/* [none] Takes another reference to the index and returns it. The caller must already hold one. */
struct tide_index *tide_index_ref(struct tide_index *index);
/* [none] Drops a reference. The last one frees the index. NULL is allowed. */
void tide_index_unref(struct tide_index *index);

/* ---- Series ---- */

/* [exclusive] Gets the reference of the series with these labels. Creates the series if necessary,
 * and then sets *created. References are numbered from 0 and never reused, not even after
 * tide_index_remove(). A new series of 12 labels takes about 1 us.
 * identity  tide_labels_identity() of the labels. Its top 32 bits are used to find series and to
 *           order selections. Labels are compared as well, so a collision is harmless, but slow if
 *           there are many.
 * labels    Copied.
 * Errors: TIDE_ERR_LIMIT, there are no references left, or 4 GiB of text or of label lists are in
 * use; TIDE_ERR_NO_MEMORY. In both cases nothing is added. If the bitmap library runs out of
 * memory, however, it ends the process. */
TIDE_CHECK_RESULT enum tide_err tide_index_add(struct tide_index *index,
                                               struct tide_hash128 identity,
                                               struct tide_labels labels, uint32_t *ref,
                                               bool *created);
/* [exclusive] Takes the next reference for the caller's own use. The index treats it like that of a
 * series which was removed before a restore. Errors: TIDE_ERR_LIMIT, there are no references left;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_index_reserve(struct tide_index *index, uint32_t *ref);
/* [shared] Gets the reference of an existing series. Errors: TIDE_ERR_NOT_FOUND. */
TIDE_CHECK_RESULT enum tide_err tide_index_find(const struct tide_index *index,
                                                struct tide_hash128 identity,
                                                struct tide_labels labels, uint32_t *ref);
/* [shared] Gets up to refs_max series whose identities have these top 32 bits, and returns their
 * number. */
size_t tide_index_find_key(const struct tide_index *index, uint32_t key, uint32_t *refs,
                           size_t refs_max);

/* [exclusive] Removes series from all selections, listings and lookups, and with them the values
 * that no series has any more. Unknown and removed references are ignored. Takes about 1 us per
 * series, so remove a few thousand at a time. Labels stay readable, because readers may still hold
 * the references; tide_index_compact() frees that memory (bytes_dead in tide_index_stats). */
void tide_index_remove(struct tide_index *index, const uint32_t *refs, size_t count);

/* [shared] Returns whether tide_index_compact() is worth its time: more than a fifth of the
 * series that take memory have been removed, or they take a fifth of it. */
bool tide_index_is_sparse(const struct tide_index *index);
/* [shared] Returns about how much of tide_index_bytes() belongs to removed series. */
uint64_t tide_index_dead_bytes(const struct tide_index *index);
/* [shared] Creates a copy of the index, with the same references, but without the memory of removed
 * series. Ids of names and values may differ. The caller replaces the old index by it; readers of
 * the old one keep that alive. Takes about 1 us per series. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_index_compact(const struct tide_index *index,
                                                   struct tide_index **out);
/* [shared] Creates an index without series that gives out none of the references of `index` again.
 * It is like a compacted copy after all series were removed. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_index_new_after(const struct tide_index *index,
                                                     struct tide_index **out);
/* [shared] Returns whether nothing has been removed, so that a compacted copy has the same ids. */
bool tide_index_is_compact(const struct tide_index *index);

/* [shared] Counts, and whether a series exists and has not been removed. */
/* The next reference to be assigned. */
uint32_t tide_index_ref_count(const struct tide_index *index);
uint32_t tide_index_series_count(const struct tide_index *index);
bool tide_index_contains(const struct tide_index *index, uint32_t ref);

/* ---- Labels of a series ---- */

/* [none] Gets the labels of a series, even if it has been removed. The pairs are in arena; the
 * texts borrow from the index. Errors: TIDE_ERR_NOT_FOUND, the reference was never assigned, or the
 * series was removed before the index was restored; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_index_labels(const struct tide_index *index, uint32_t ref,
                                                  struct tide_arena *arena,
                                                  struct tide_labels *out);
/* [none] Returns the value of one label, borrowed from the index; empty if the series does not have
 * it. */
struct tide_slice tide_index_label(const struct tide_index *index, uint32_t ref,
                                   struct tide_slice name);
/* [none] Does the same for `count` series, in less time for each. Their labels need not be
 * prefetched. */
void tide_index_label_values(const struct tide_index *index, const uint32_t *refs, size_t count,
                             struct tide_slice name, struct tide_slice *out);
/* [none] Prefetches the labels of many series, for callers that will soon read some of them. */
void tide_index_prefetch(const struct tide_index *index, const uint32_t *refs, size_t count);

/* [none] Gets tide_labels_fingerprint() of count series, none of which was removed before a
 * restore. */
void tide_index_fingerprints(const struct tide_index *index, const uint32_t *refs, size_t count,
                             uint64_t seed, uint64_t *out);

/* For grouping many series by a label: get the id of the name once, then compare value ids. They
 * are numbered from 0 for each name, and equal ids of the same name mean equal values. */
/* [shared] Returns the id of a label name, or TIDE_INDEX_NONE if no series ever had it. */
uint32_t tide_index_name_id(const struct tide_index *index, struct tide_slice name);
/* [none] Returns the value id of a label, or TIDE_INDEX_NONE if the series does not have it.
 * name_id may be TIDE_INDEX_NONE. */
uint32_t tide_index_value_id(const struct tide_index *index, uint32_t ref, uint32_t name_id);
/* [none] Returns the text of a value, borrowed from the index; empty for TIDE_INDEX_NONE. */
struct tide_slice tide_index_value_text(const struct tide_index *index, uint32_t name_id,
                                        uint32_t value_id);

/* ---- Selections ---- */

/* An array of references whose memory is charged to the limits of the query. A zeroed one is
 * empty. */
struct tide_index_refs {
    uint32_t *refs;
    size_t count;
    struct tide_query_memory memory;
};
/* Frees the array and gives the charge back. */
void tide_index_refs_deinit(struct tide_index_refs *refs);

/* The caller's lock, which tide_index_select() releases from time to time while it evaluates
 * regular expressions: some take milliseconds for a single value. */
struct tide_index_lock {
    void (*take)(void *context); /* Takes the shared lock. */
    void (*release)(void *context);
    void *context;
};

/* [shared] Selects the series that satisfy all matchers, sorted by reference. A missing label
 * counts as empty, as in Prometheus: {a!="x"} includes series without a, and {a=""} consists of
 * only those. Without matchers all series are selected. Literals and prefixes are looked up; for
 * other patterns, either the dictionary of the label or the remaining candidates are scanned,
 * whichever is less work.
 * limits  Charged for the result and for the memory used on the way. Series are not counted. May be
 *         NULL.
 * lock    The lock that the caller holds. It is released and taken again when regular expressions
 *         have worked for a millisecond. NULL if there are no writers.
 * out     Set on TIDE_OK only. Correct for the time since the lock was last taken.
 * Errors: TIDE_ERR_LIMIT, TIDE_ERR_TIMEOUT, TIDE_ERR_CANCELED, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_index_select(const struct tide_index *index,
                                                  const struct tide_matcher *matchers, size_t count,
                                                  struct tide_query_limits *limits,
                                                  const struct tide_index_lock *lock,
                                                  struct tide_index_refs *out);

/* [none] Sorts references by the top 32 bits of the series' identity, then by labels. The order
 * depends only on the content, not on when series were added. A shard is a range of those bits, so
 * the sorted selections of all shards, joined in the order of shards, are sorted as well. A million
 * references take about 20 ms. Errors: TIDE_ERR_LIMIT, TIDE_ERR_NO_MEMORY, and refs is
 * unchanged. */
TIDE_CHECK_RESULT enum tide_err tide_index_sort(const struct tide_index *index, uint32_t *refs,
                                                size_t count, struct tide_query_limits *limits);
/* [none] Compares two references in the order of tide_index_sort(). Returns <0, 0 (the same series)
 * or >0. */
int tide_index_compare(const struct tide_index *index, uint32_t a, uint32_t b);
/* [none] Returns the top 32 bits of the series' identity. */
uint32_t tide_index_order_key(const struct tide_index *index, uint32_t ref);

/* ---- Listings ---- */

/* Narrows a listing. All functions get the context, and may be NULL. */
struct tide_index_filter {
    /* Returns true for the texts that the caller has already. No series is searched for them. */
    tide_string_sink is_known;
    /* Returns a reference from ref on, such that no series before it would pass the test. It is
     * called under the lock, and must be fast. */
    uint32_t (*skip)(void *context, uint32_t ref);
    /* Sets wanted[i] to whether the series refs[i] counts. It is called without the lock, so the
     * series may have been removed. An error ends the listing. */
    enum tide_err (*test)(void *context, const uint32_t *refs, size_t count, bool *wanted);
    void *context;
};

/* [shared] Lists the distinct values of a label, or all label names if name is empty, of the series
 * that satisfy the matchers and the filter, which may be NULL. They are unordered, and borrow from
 * the index. A text that is listed usually costs a few tests, however many series have it. sink is
 * called under the lock, and may stop the listing, which is no error. limits, lock and errors are
 * those of tide_index_select(), and the errors of the filter. */
TIDE_CHECK_RESULT enum tide_err
tide_index_list(const struct tide_index *index, struct tide_slice name,
                const struct tide_matcher *matchers, size_t count,
                const struct tide_index_filter *filter, struct tide_query_limits *limits,
                const struct tide_index_lock *lock, tide_string_sink sink, void *context);

/* [shared] Returns how many series have a label pair. */
uint32_t tide_index_pair_count(const struct tide_index *index, struct tide_slice name,
                               struct tide_slice value);
/* [shared] Returns the newest series that has a label pair, or TIDE_INDEX_NONE. */
uint32_t tide_index_pair_newest(const struct tide_index *index, struct tide_label pair);
/* [shared] Calls sink with each label pair and the number of its series, until sink returns false.
 * name restricts this to one label name; empty means all. */
typedef bool (*tide_index_pair_sink)(void *context, struct tide_slice name, struct tide_slice value,
                                     uint64_t series);
void tide_index_each_pair(const struct tide_index *index, struct tide_slice name,
                          tide_index_pair_sink sink, void *context);

/* [shared] Counts, and memory by purpose in bytes. */
struct tide_index_stats {
    uint64_t series;        /* Without removed ones. */
    uint64_t names, values; /* Only those that series have. */
    uint64_t bytes_labels;  /* References and label lists. */
    uint64_t bytes_table;   /* The hash table of series. */
    uint64_t bytes_symbols; /* Names, values, and their tables and sorted orders. */
    uint64_t bytes_postings;
    /* Approximate part of labels and symbols that belongs to removed series. */
    uint64_t bytes_dead;
};
void tide_index_stats(const struct tide_index *index, struct tide_index_stats *out);
/* [shared] Returns the memory of the index without postings. Fast, unlike tide_index_stats(), which
 * looks at every value. */
uint64_t tide_index_bytes(const struct tide_index *index);

/* ---- Checkpoints ---- */

/* A snapshot of the series, which can be written while the writer continues. Values
 * without series are left out. Layout: docs/format/index.md. */
struct tide_index_snapshot;
/* [shared] Creates a snapshot within microseconds. The index must outlive it. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_index_snapshot_new(const struct tide_index *index,
                                                        struct tide_index_snapshot **out);
/* [none] Leaves out the series whose order key is not from first_key to last_key, as if they had
 * been removed. Call it before the first part. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_index_snapshot_restrict(struct tide_index_snapshot *snapshot,
                                                             uint32_t first_key, uint32_t last_key);
/* [none] Appends the next part of the snapshot to buf, about 256 KiB. Returns TIDE_OK if there is
 * more, and TIDE_END if this was the last part. Errors: TIDE_ERR_NO_MEMORY, after which the
 * snapshot can only be freed. */
TIDE_CHECK_RESULT enum tide_err tide_index_snapshot_next(struct tide_index_snapshot *snapshot,
                                                         struct tide_buf *buf);
void tide_index_snapshot_free(struct tide_index_snapshot *snapshot); /* NULL is allowed. */
/* [none] Does the work of tide_index_compact() for an unused snapshot, while the writer continues.
 * Afterwards the snapshot can only be freed. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_index_snapshot_copy(struct tide_index_snapshot *snapshot,
                                                         struct tide_index **out);
/* [shared] Repeats in such a copy, which has no readers yet, up to changes_max of the removals and
 * additions of the original. Returns TIDE_OK if some are left, and TIDE_END if both have the same
 * series now. Errors: those of tide_index_add(), after which the copy can only be freed. */
TIDE_CHECK_RESULT enum tide_err
tide_index_catch_up(struct tide_index *copy, const struct tide_index *original, size_t changes_max);
/* [shared] Appends all parts at once. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_index_write(const struct tide_index *index,
                                                 struct tide_buf *buf);
/* Creates an index with the same references from the parts of a snapshot. Tables and postings
 * are rebuilt, which takes about a second for a million series. The content is checked and copied.
 * ref_max  Maximum number of references that the caller accepts.
 * Errors: TIDE_ERR_CORRUPT, with the reason in diag; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_index_restore(struct tide_reader *reader, uint32_t ref_max,
                                                   struct tide_index **out, struct tide_diag *diag);

#endif

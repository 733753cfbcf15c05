/* A push: the part of a write request that belongs to one shard. Distributors send it to the shard,
 * where it becomes an item of the Raft log. It holds columns of references, timestamps and values,
 * and the labels of only those series that have no reference yet. Layout: docs/format/push.md. */
#ifndef TIDE_MODEL_PUSH_H
#define TIDE_MODEL_PUSH_H

#include "tide/base/assert.h"
#include "tide/model/histogram.h"
#include "tide/model/sample.h"
#include "tide/signal/push_sink.h"

/* The first byte of a push is its kind. A new kind needs a format level (tide/base/format.h).
 * This is the usual one. */
#define TIDE_PUSH_SAMPLES 4
/* The kind of pushes whose samples the shard adds up, up to format level 9. It is only read. */
#define TIDE_PUSH_DELTAS 5
/* The kinds of pushes with results of rules, and of those whose samples replace earlier results
 * of the same series and time. Otherwise they are encoded in the same way. */
#define TIDE_PUSH_RULE_RESULTS 6
#define TIDE_PUSH_REPLACES 7
/* The kind of pushes that name their HA replicas, up to format level 7. It is only read. */
#define TIDE_PUSH_HA_REPLICAS 8
/* The kind of pushes with a rule range, at format level 6. It is only read. */
#define TIDE_PUSH_RULE_RANGE 9
/* The kind of pushes whose samples only raise earlier ones. */
#define TIDE_PUSH_RAISES 10
/* The kind of pushes that have only series, each with its state from a backup, up to format level
 * 9. It is only read. */
#define TIDE_PUSH_SERIES_STATES 11
/* The kind of pushes with series that Tidemark generates. */
#define TIDE_PUSH_GENERATED 12
/* The kind of pushes from scrapers. */
#define TIDE_PUSH_SCRAPED 13
/* The kind of such pushes at format level 8, at which the shard learns scrape intervals from both
 * replicas. It is only read. */
#define TIDE_PUSH_HA_INTERVALS 14
/* The kind of pushes that name their HA replicas. The shard keeps the samples of all of them. */
#define TIDE_PUSH_HA_KEPT 15
/* The kind of such pushes after the leader has compared them with the blocks. Format level 10. */
#define TIDE_PUSH_HA_COMPARED 16
/* The newest kind. */
#define TIDE_PUSH_KIND_LAST TIDE_PUSH_HA_COMPARED
/* Returns the newest kind that this program reads: TIDE_PUSH_KIND_LAST, except in tests that
 * simulate a later version. */
uint8_t tide_push_kind_last(void);
/* Maximum memory that decoding a push may take. Short labels and metadata take much more memory
 * than their encoded bytes. The limit is checked when a push is encoded: a shard that could not
 * decode its own log would never start again. */
#define TIDE_PUSH_DECODED_BYTES_MAX ((size_t)128 << 20)

/* Maximum number of labels of a rule range: no series has more. */
#define TIDE_PUSH_RULE_LABELS_MAX 1024u
/* All results of a rule at the evaluation times min_ms, min_ms + step_ms and so on up to max_ms. */
struct tide_push_rule_range {
    /* The labels that all series of the rule have. An empty value means that they do not have the
     * label. */
    struct tide_labels labels;
    int64_t min_ms, max_ms;
    int64_t step_ms; /* Above 0. */
};

/* Collects the parts of a push and encodes them. A zeroed builder is empty;
 * tide_push_builder_reset() makes it reusable. One thread at a time. */
struct tide_push_builder {
    /* The samples are rule results, so they do not count in the arrival statistics. */
    bool results;
    /* Rule results that replace earlier ones. The samples and histograms replace those of the same
     * time. At format level 9, a sample for which a block may have another value is stored beside
     * it, and rejected with TIDE_ERR_EXISTS. Stays set after a reset. */
    bool replaces;
    /* Works like `replaces`, but the higher value stays, as it does among blocks. So it does not
     * matter in which order the revisions of a counter arrive. Stays set after a reset. */
    bool raises;
    /* Works like `raises`, also for histograms. The sender has a quota of its own, so the series
     * with labels in this push are exempt from the tenant's limits. Stays set after a reset. */
    bool generated;
    /* The samples are from a scraper, which tells rules its progress. So they do not count in the
     * arrival statistics. It has no effect beside another flag. */
    bool scraped;
    /* Packed: for each new series the identity (hi, lo), then the labels. */
    struct tide_buf series;
    uint32_t series_count;

    struct tide_buf refs;   /* uint32_t[sample_count] in host byte order. */
    struct tide_buf times;  /* int64_t[sample_count] */
    struct tide_buf values; /* uint64_t[sample_count] */
    /* int64_t[], which may be shorter than sample_count: the missing ones are 0. */
    struct tide_buf starts;
    uint32_t sample_count;
    struct tide_buf histogram_refs;   /* uint32_t[histogram_count] */
    struct tide_buf histogram_times;  /* int64_t[histogram_count] */
    struct tide_buf histogram_starts; /* Works like starts. */
    struct tide_buf histograms;       /* Encoded one after the other. */
    uint32_t histogram_count;

    struct tide_buf exemplars; /* Packed. */
    uint32_t exemplar_count;
    struct tide_buf metadata; /* Packed. */
    uint32_t metadata_count;
    struct tide_buf ha_replicas; /* Packed. */
    uint32_t ha_replica_count;
    size_t last_ha_replica; /* Where the last one begins in ha_replicas. */
    size_t decoded_bytes;   /* Memory for decoding, without the columns of samples. */
};

/* Returns whether a name or a value is UTF-8, and has at most 65,535 bytes. */
bool tide_push_text_is_valid(struct tide_slice text);
/* Returns whether a series may have these labels: at most 1,024, with ascending names, and texts
 * that are valid and not empty. No distributor can be configured to accept more, and shards reject
 * a push with others. */
bool tide_push_labels_are_valid(struct tide_labels labels);
/* Adds a series that has no reference yet. Returns an index; its samples use index | TIDE_PUSH_NEW
 * as reference. */
uint32_t tide_push_add_series(struct tide_push_builder *b, struct tide_hash128 identity,
                              struct tide_labels labels);
/* Appends one value to a column. Calls a function only if the buffer is full. */
static inline void tide_push_column_add(struct tide_buf *column, const void *value, size_t bytes)
{
    if (column->capacity - column->len < bytes && tide_buf_reserve(column, bytes) == NULL)
        return;
    memcpy(column->ptr + column->len, value, bytes);
    column->len += bytes;
}
static inline void tide_push_add_sample(struct tide_push_builder *b, uint32_t ref, int64_t ts_ms,
                                        uint64_t bits)
{
    TIDE_ASSERT(b->sample_count < UINT32_MAX);
    tide_push_column_add(&b->refs, &ref, sizeof(ref));
    tide_push_column_add(&b->times, &ts_ms, sizeof(ts_ms));
    tide_push_column_add(&b->values, &bits, sizeof(bits));
    b->sample_count++;
}
void tide_push_add_histogram(struct tide_push_builder *b, uint32_t ref, int64_t ts_ms,
                             const struct tide_histogram *h);
/* Does the same for a histogram that tide_histogram_encode() has encoded. */
void tide_push_add_encoded_histogram(struct tide_push_builder *b, uint32_t ref, int64_t ts_ms,
                                     struct tide_slice histogram);
/* Sets the start timestamp of the sample, or histogram, that was added last: the time at which its
 * counter started. Must not be 0. */
void tide_push_start(struct tide_push_builder *b, int64_t start_ms);
void tide_push_histogram_start(struct tide_push_builder *b, int64_t start_ms);
void tide_push_add_exemplar(struct tide_push_builder *b, uint32_t ref,
                            const struct tide_exemplar *e);
void tide_push_add_metadata(struct tide_push_builder *b, const struct tide_metadata *m);
/* Sets the HA replica of everything that is added from now on. The replicas of a cluster are
 * Prometheus servers that write the same series, which the shard deduplicates. Empty names mean
 * that the following series need no deduplication. */
void tide_push_ha_replica(struct tide_push_builder *b, struct tide_slice cluster,
                          struct tide_slice replica);
bool tide_push_builder_empty(const struct tide_push_builder *b);
/* Returns false if the push exceeds one of the two limits above, so that tide_push_encode() would
 * reject it. Check this after each addition when the data comes from outside: a few bytes of a
 * remote_write 2.0 body can expand to many. */
bool tide_push_builder_fits(const struct tide_push_builder *b);
/* Empties the builder and keeps its memory. */
void tide_push_builder_reset(struct tide_push_builder *b);
void tide_push_builder_deinit(struct tide_push_builder *b);
/* Appends the encoded push, without a checksum: the log has its own. now_ms is the sender's wall
 * clock. It travels in the push so that all replicas apply it alike. Errors: TIDE_ERR_NO_MEMORY,
 * also if an addition failed; TIDE_ERR_TOO_LARGE. */
TIDE_CHECK_RESULT enum tide_err tide_push_encode(const struct tide_push_builder *b,
                                                 struct tide_slice tenant, int64_t now_ms,
                                                 struct tide_buf *out);

struct tide_push_series {
    struct tide_hash128 identity;
    struct tide_labels labels;
};
struct tide_push_exemplar {
    uint32_t ref; /* Works like refs in struct tide_push. */
    struct tide_exemplar exemplar;
};

/* An HA replica, and where in the push its samples, histograms and exemplars begin. They end where
 * those of the next replica begin. */
struct tide_push_ha_replica {
    struct tide_slice cluster, replica; /* Both may be empty. */
    uint32_t first_sample, first_histogram, first_exemplar;
};

/* A decoded push. Texts borrow from the encoded bytes; arrays are in the arena. */
struct tide_push {
    struct tide_slice tenant;
    bool deltas;  /* It has the kind TIDE_PUSH_DELTAS. */
    bool results; /* See struct tide_push_builder for these five. */
    bool replaces;
    bool raises;
    bool generated;
    bool scraped;
    /* Deltas, exemplars and HA replicas are applied by the rules of format level 7. */
    bool has_rules_0_2;
    /* HA replicas are applied by the rules of format level 8. */
    bool has_rules_0_3;
    /* The samples of all HA replicas are stored, as from format level 9 on. */
    bool keeps_replicas;
    bool is_compared; /* It has the kind TIDE_PUSH_HA_COMPARED. */
    /* NULL: none. The samples replace all results of this range, also results in blocks. If a
     * sample is rejected, the results in blocks stay. Implies `replaces`. */
    const struct tide_push_rule_range *rule_range;
    /* Little-endian uint32_t for each sample, then for each histogram; or empty. */
    struct tide_slice delta_ids;
    int64_t now_ms;
    const struct tide_push_series *series;
    uint32_t series_count;
    const struct tide_slice *states; /* One for each series. NULL: the push has no states. */
    const uint32_t *refs;            /* refs, times_ms and bits have sample_count items each. */
    const int64_t *times_ms;
    const uint64_t *bits;
    /* 0 for samples without a start timestamp; NULL if no sample has one. */
    const int64_t *starts_ms;
    uint32_t sample_count;
    const uint32_t *histogram_refs; /* The three columns have histogram_count items each. */
    const int64_t *histogram_times_ms;
    const int64_t *histogram_starts_ms;  /* Works like starts_ms. */
    const struct tide_slice *histograms; /* Encoded: see tide_histogram_decode(). */
    uint32_t histogram_count;
    const struct tide_push_exemplar *exemplars;
    uint32_t exemplar_count;
    const struct tide_metadata *metadata;
    uint32_t metadata_count;
    /* Samples before the first one have no replica. */
    const struct tide_push_ha_replica *ha_replicas;
    uint32_t ha_replica_count;
};

/* Replaces now_ms in an encoded push. Errors, which leave the push unchanged: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_push_now_set(struct tide_buf *push, int64_t now_ms);
/* Reads the first bytes of a push: its tenant, which borrows from bytes, and whether it may contain
 * new series. Returns false if the push is unreadable. */
bool tide_push_peek(struct tide_slice bytes, struct tide_slice *tenant, bool *some_series);

/* Gets the earliest timestamp of a push that has only floats of known series, without decoding it.
 * Returns false for any other push. */
bool tide_push_peek_oldest(struct tide_slice bytes, int64_t *oldest_ms);

/* Decodes a push. Errors: TIDE_ERR_NEWER, its version is later than this program knows;
 * TIDE_ERR_CORRUPT (bounds, unsorted labels, a new index past series_count, bytes left over);
 * TIDE_ERR_NO_MEMORY. An arena that may hold 2 * TIDE_PUSH_DECODED_BYTES_MAX is enough for any push
 * from tide_push_encode(), including unused ends of the arena's chunks. */
TIDE_CHECK_RESULT enum tide_err tide_push_decode(struct tide_slice bytes, struct tide_arena *arena,
                                                 struct tide_push *out);

#endif

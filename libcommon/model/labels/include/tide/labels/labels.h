/* Labels, which identify a series. */
#ifndef TIDE_LABELS_LABELS_H
#define TIDE_LABELS_LABELS_H

#include "tide/base/hash.h"

/* The name of the label that holds the metric name. */
#define TIDE_LABEL_METRIC "__name__"

struct tide_label {
    struct tide_slice name;
    struct tide_slice value;
};

/* A label set: pairs sorted bytewise by name, without repeated names or empty values. Borrowed. */
struct tide_labels {
    const struct tide_label *pairs;
    size_t count;
};

/* Returns the value of a label, or an empty slice if there is none. Searches linearly, since label
 * sets are short. */
struct tide_slice tide_labels_get(struct tide_labels labels, struct tide_slice name);
bool tide_labels_eq(struct tide_labels a, struct tide_labels b);
/* Compares like Prometheus' labels.Compare(): pair by pair, name before value. If one set is a
 * prefix of the other, the shorter one comes first. */
int tide_labels_cmp(struct tide_labels a, struct tide_labels b);
/* Compares two series in the order in which blocks store them: by metric name, job and instance,
 * and then like tide_labels_cmp(). The series of a metric are then neighbours, and among them those
 * of a scrape target, which share their timestamps. An absent label is an empty one. */
int tide_series_cmp(struct tide_labels a, struct tide_labels b);
/* Sorts pairs by name in place. */
void tide_labels_sort(struct tide_label *pairs, size_t count);

/* Returns the identity of a series: a 128-bit XXH3 hash over the tenant and the length-prefixed
 * pairs, seeded with the seed of the cluster. Tenant and labels decide the shard: see
 * tide_identity_key(). */
struct tide_hash128 tide_labels_identity(struct tide_slice tenant, struct tide_labels labels,
                                         uint64_t seed);
/* Returns the key of a series or a stream, by which it is routed to a shard. */
static inline uint32_t tide_identity_key(struct tide_hash128 identity)
{
    return (uint32_t)(identity.hi >> 32);
}

/* Returns a hash of a label set that is the same for the same seed everywhere: the sum of
 * tide_label_fingerprint() over all pairs. It can be computed without the other labels, one pair at
 * a time. */
uint64_t tide_labels_fingerprint(struct tide_labels labels, uint64_t seed);
static inline uint64_t tide_label_fingerprint(struct tide_slice name, struct tide_slice value,
                                              uint64_t seed)
{
    return tide_hash64(value, tide_hash64(name, seed));
}

/* Appends a label set as Prometheus prints a metric, such as x{a="b"}. Quotes and escapes follow
 * PromQL. */
void tide_labels_print(struct tide_labels labels, struct tide_buf *out);

/* Appends the packed form for logs and checkpoints: the count as uvarint, then each name and value
 * as length-prefixed bytes. */
void tide_labels_pack(struct tide_labels labels, struct tide_buf *out);
/* Reads the packed form. The texts borrow from the reader's bytes; the pairs are in arena.
 * Errors: TIDE_ERR_CORRUPT, also if names are unsorted, repeated or empty, or a value is empty;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_labels_unpack(struct tide_reader *r, struct tide_arena *arena,
                                                   struct tide_labels *out);
/* Copies the pairs and their texts into arena. */
TIDE_CHECK_RESULT enum tide_err
tide_labels_copy(struct tide_arena *arena, struct tide_labels labels, struct tide_labels *out);

/* Receives a text, which is borrowed during the call. Returns false to stop. */
typedef bool (*tide_string_sink)(void *context, struct tide_slice text);

/* Appends text in double quotes, escaped like Go's strconv.Quote() and PromQL strings. Control
 * characters and invalid UTF-8 become escapes, so the result is always valid UTF-8. */
void tide_print_quoted(struct tide_buf *out, struct tide_slice text);

#endif

/* The batch of a request with logs (bulk/bulk_batch_private.h). It validates entries, adds what
 * Loki adds, groups them by stream, and encodes pushes for the shards.
 *
 * A decoder collects pairs, and then says what they are: the labels of a stream, or the structured
 * metadata of an entry of the current stream. What is wrong with a stream rejects its entries. */
#ifndef TIDE_DISTRIBUTOR_LOGS_BATCH_PRIVATE_H
#define TIDE_DISTRIBUTOR_LOGS_BATCH_PRIVATE_H

#include "bulk/bulk_batch_private.h"
#include "recent_keys_private.h"
#include "tide/logchunk/push.h"

#include <stdatomic.h>

/* The highest number of labels of a stream, and of metadata pairs of an entry. */
#define TIDE__LOGS_PAIRS_MAX 1024u

/* Pairs in the order of their names, without repeated names. */
struct tide__logs_pairs {
    struct tide_label *items;
    size_t count;
    const char *problem; /* Static text that says why their stream or entry is invalid, or NULL. */
};

struct tide__logs_stream;

struct tide__logs_batch {
    struct tide__bulk_batch base;
    struct tide_logs_discovery discovery;
    const char *const *promoted; /* Further attributes of OTLP resources that are labels. */
    size_t promoted_count;
    uint32_t streams_max; /* The tenant may have so many in active_streams. 0: no limit. */
    /* All batches share these. */
    _Atomic int64_t *arrival_ns; /* The last time of arrival that was given out. */
    struct tide__recent_keys *active_streams;
    struct tide__recent_keys *undated_documents; /* Their times of arrival by their ids. */
    struct tide__logs_seen *seen_entries;

    /* A decoder may set these. */
    bool drops_repeats;             /* Equal entries of the request count once, as in Loki. */
    struct tide_slice service_name; /* For the next stream, if no label names its service. */
    uint64_t id_hash;               /* The id of the next entry has this hash. 0: it has none. */

    struct tide__logs_pairs pairs;
    struct tide_map streams;
    struct tide__logs_stream *stream; /* The current one. NULL: it is invalid, because of this: */
    struct tide_diag stream_problem;
    struct tide_buf scratch;
    struct tide_logs_builder *builder;
    struct tide_label pair_room[TIDE__LOGS_PAIRS_MAX + 1]; /* One more for what is discovered. */
};

struct tide__logs_batch *tide__logs_batch_new(void);        /* NULL: no memory. */
void tide__logs_batch_free(struct tide__logs_batch *batch); /* NULL is allowed. */
/* Forgets the streams and entries. Call it before tide__bulk_batch_end(). */
void tide__logs_batch_clear(struct tide__logs_batch *batch);

/* ---- For decoders. Names, values and lines are borrowed until the batch ends. ---- */

/* Returns the text of a JSON string, number or boolean. Anything else is `problem`. */
struct tide_slice tide__logs_json_text(struct tide__logs_batch *batch,
                                       const struct tide_json_value *value, const char *problem);

/* Adds a pair, or replaces the value of its name. Characters that LogQL does not allow in a name
 * become underscores, or are escaped if names could not be told apart otherwise. */
void tide__logs_pair(struct tide__logs_batch *batch, struct tide_slice name,
                     struct tide_slice value);
/* Makes the next stream or entry invalid. `problem` is static; the first one is kept. */
void tide__logs_problem(struct tide__logs_batch *batch, const char *problem);
/* Takes the pairs out of the batch, into the arena. */
struct tide__logs_pairs tide__logs_pairs_save(struct tide__logs_batch *batch);
/* Replaces the pairs by saved ones. */
void tide__logs_pairs_load(struct tide__logs_batch *batch, const struct tide__logs_pairs *saved);

/* Takes the pairs as the labels of the current stream. Their texts are copied. */
void tide__logs_stream(struct tide__logs_batch *batch);
/* Takes the pairs as the metadata of an entry of the current stream; their texts are copied.
 * Returns false if the entry is rejected. */
bool tide__logs_entry(struct tide__logs_batch *batch, int64_t time_ns, struct tide_slice line);
/* Returns a timestamp for an entry that has none. It is the time of the request, or a little later:
 * no two entries of this process get the same, so that equal lines are not taken for duplicates. An
 * entry with an id gets the same again in a retry. */
int64_t tide__logs_arrival_ns(struct tide__logs_batch *batch, struct tide_slice line);

/* ---- Pushes ---- */

/* Encodes the accepted entries, shard by shard. A shard with many gets several
 * pushes. Errors: TIDE_ERR_NO_MEMORY, those of the sink. */
TIDE_CHECK_RESULT enum tide_err tide__logs_batch_encode(struct tide__logs_batch *batch,
                                                        tide__bulk_push_sink sink, void *context);
/* Implements tide__bulk_signal.reroute. */
TIDE_CHECK_RESULT enum tide_err tide__logs_reroute(struct tide__bulk_batch *base,
                                                   struct tide_slice bytes,
                                                   tide__bulk_push_sink sink, void *context);

#endif

/* A batch holds the log entries of one request between its decoder and its pushes. It validates
 * them, adds what Loki adds, groups them by stream, and encodes pushes for the shards. It knows
 * nothing of HTTP and sends nothing. Threads: one at a time.
 *
 * A decoder collects pairs, and then says what they are: the labels of a stream, or the structured
 * metadata of an entry of the current stream. It checks no results. What is wrong with one stream
 * or entry rejects only its entries, and what ends the request is kept in `err`. */
#ifndef TIDE_DISTRIBUTOR_LOGS_BATCH_PRIVATE_H
#define TIDE_DISTRIBUTOR_LOGS_BATCH_PRIVATE_H

#include "client_errors_private.h"
#include "tide/base/map.h"
#include "tide/codec/json_reader.h"
#include "tide/distributor/distributor.h"
#include "tide/logchunk/push.h"

#include <stdatomic.h>

/* The highest number of labels of a stream, and of metadata pairs of an entry. */
#define TIDE__LOGS_PAIRS_MAX 1024u

/* The settings and limits for one request. Slices are borrowed. */
struct tide__logs_rules {
    struct tide_slice tenant;
    uint64_t identity_seed;
    uint32_t shard_count;
    struct tide_logs_discovery discovery;
    struct tide_write_limits limits; /* Those on labels and on the decompressed size. */
    size_t entry_bytes_max;
    int64_t now_ns;
    _Atomic int64_t *arrival_ns; /* The last result of tide__logs_arrival_ns(), of any batch. */
    int64_t min_ns, max_ns;      /* The timestamps that are accepted. min_ns is not negative. */
};

/* What has become of the entries of a request. */
struct tide__logs_outcome {
    uint64_t accepted, rejected;
    uint64_t too_large; /* Those of the rejected ones that exceed entry_bytes_max. */
    uint64_t bytes;     /* Of the lines and metadata of the accepted ones. */
    struct tide__client_errors client_errors;
    struct tide_diag first; /* The first rejected entry, and the reason. */
    struct tide_buf items;  /* A decoder's part of the response. The caller frees it. */
};

/* Pairs in the order of their names, without repeated names. */
struct tide__logs_pairs {
    struct tide_label *items;
    size_t count;
    const char *problem; /* Static text that says why their stream or entry is invalid, or NULL. */
};

struct tide__logs_stream;

struct tide__logs_batch {
    /* For decoders. */
    struct tide__logs_rules rules;
    struct tide__logs_outcome *outcome;
    enum tide_err err;          /* The request fails as a whole; further calls do nothing. */
    struct tide_diag *diag;     /* Says why. */
    struct tide_diag rejection; /* Why the last rejected entry was rejected. */
    struct tide_arena *arena;   /* Until the batch ends. Call tide__logs_charge() for its use. */
    struct tide_json_reader *json;
    struct tide_buf bodies[2]; /* For a body after decompression and after a translation. */

    struct tide__logs_batch *next_idle;
    size_t charged_bytes;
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
/* Begins a request. outcome is zeroed; it and diag are borrowed until the end. */
void tide__logs_batch_begin(struct tide__logs_batch *batch, const struct tide__logs_rules *rules,
                            struct tide__logs_outcome *outcome, struct tide_diag *diag);
/* Ends a request. Returns whether the batch is worth keeping: after a large body it holds much
 * memory. */
bool tide__logs_batch_end(struct tide__logs_batch *batch, size_t body_bytes);

/* ---- For decoders. Names, values and lines are borrowed until the batch ends. ---- */

/* Fails the request, unless err is TIDE_OK or it has failed already. */
void tide__logs_fail(struct tide__logs_batch *batch, enum tide_err err);
/* Counts memory or work, of which a few bytes of a body can stand for much. Returns whether the
 * request goes on. */
bool tide__logs_charge(struct tide__logs_batch *batch, size_t bytes);
/* Returns a copy of a text in the arena. It is empty if the request has failed. */
struct tide_slice tide__logs_copy(struct tide__logs_batch *batch, struct tide_slice text);
/* Returns the text of a JSON string, number or boolean. Anything else is `problem`. */
struct tide_slice tide__logs_json_text(struct tide__logs_batch *batch,
                                       const struct tide_json_value *value, const char *problem);

/* Adds a pair, or replaces the value of its name. Characters that LogQL does not allow in a name
 * become underscores. */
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
 * no two entries of this process get the same, so that equal lines are not taken for duplicates. */
int64_t tide__logs_arrival_ns(const struct tide__logs_batch *batch);

/* ---- Pushes ---- */

/* Receives a push, and takes over the content of bytes unless it returns an error. */
typedef enum tide_err (*tide__logs_push_sink)(void *context, uint32_t shard,
                                              struct tide_buf *bytes);
/* Encodes the accepted entries, in ascending order of their shards. A shard with many gets several
 * pushes. Errors: TIDE_ERR_NO_MEMORY, those of the sink. */
TIDE_CHECK_RESULT enum tide_err tide__logs_batch_encode(struct tide__logs_batch *batch,
                                                        tide__logs_push_sink sink, void *context);

#endif

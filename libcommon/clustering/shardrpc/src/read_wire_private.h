/* Encodes and decodes the parts of "/tide.Read/Stream" that all signals share: proto/read.proto. */
#ifndef TIDE_SHARDRPC_READ_WIRE_PRIVATE_H
#define TIDE_SHARDRPC_READ_WIRE_PRIVATE_H

#include "tide/proto/proto.h"
#include "tide/shardrpc/read_client.h"

#include "read.pb-c.h"

/* The first byte of a server's message. A new layout gets a new number. */
enum tide__read_kind {
    TIDE__READ_COMPRESSED, /* One of the next two, compressed by tide__compress(). */
    TIDE__READ_RESPONSES,  /* read.Response messages and results, each after its length. */
    TIDE__READ_INDEX,      /* The next part of a cursor's index. */
    TIDE__READ_OPENED,     /* Nothing follows: the index is complete. */
    TIDE__READ_PAGE,
    /* RESPONSES after their total length, and the whole index. */
    TIDE__READ_SMALL,
    TIDE__READ_WAITING /* Nothing follows: the read has begun to wait for a bucket. */
};

/* What differs between the requests of one read. */
struct tide__read_call_options {
    const uint32_t *shards;                /* In ascending order. */
    const struct tide_shard_range *ranges; /* For each shard. NULL: not checked. */
    size_t shard_count;
    uint64_t timeout_ms;
    uint64_t memory_bytes_max;          /* The node's share of the query's memory. 0: no limit. */
    uint64_t read_process, read_number; /* See read.proto. */
    bool anywhere;                      /* The node need not be the leader. */
};
/* Appends a read.Request. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__read_request_write(const struct tide_read_fanout *fanout,
                         const struct tide__read_call_options *options, struct tide_buf *out);
/* Decodes and checks a request. Both results are in arena. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__read_request_read(struct tide_slice bytes,
                                                        struct tide_arena *arena,
                                                        const Read__Request **out,
                                                        struct tide_read_consistency *consistency);

/* Gets what a checked request expects of its shards. *out is in arena. Errors: TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide__read_expected(const Read__Request *request,
                                                    struct tide_arena *arena,
                                                    struct tide_query_shards *out);

/* Returns the part of a read.Response that a message has, judging by its first byte. Returns
 * READ__RESPONSE__PART__NOT_SET for a signal's result. */
Read__Response__PartCase tide__read_part_of(struct tide_slice message);
/* Returns the responses in an uncompressed message, which are none if it has another kind. */
struct tide_reader tide__read_responses_of(struct tide_slice message);

/* Append a read.Response after its length. */
void tide__read_missing_write(uint32_t shard, enum tide_err why, const char *detail,
                              struct tide_buf *out);
void tide__read_incomplete_write(struct tide_buf *out);
void tide__read_catalog_write(struct tide_slice catalog, struct tide_buf *out);

#endif

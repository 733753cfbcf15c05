/* A batch holds the records of one request between its decoder and its pushes. This is the part
 * that logs and traces share: limits, memory, the first error, and the count of what was rejected.
 * It knows nothing of HTTP and sends nothing. Threads: one at a time.
 *
 * A decoder checks no results. What is wrong with one record rejects only this record, and what
 * ends the request is kept in `err`. */
#ifndef TIDE_DISTRIBUTOR_BULK_BATCH_PRIVATE_H
#define TIDE_DISTRIBUTOR_BULK_BATCH_PRIVATE_H

#include "client_errors_private.h"
#include "owner_meter_private.h"
#include "tide/codec/json_reader.h"
#include "tide/codec/protobuf.h"
#include "tide/distributor/distributor.h"
#include "tide/signal/tenant_routing.h"

/* Texts of a sender are cut to this length in messages. */
#define TIDE__SHOWN_BYTES_MAX 200u

/* The settings and limits for one request. Slices and the routing are borrowed. */
struct tide__bulk_rules {
    struct tide_slice tenant;
    uint64_t identity_seed;
    const struct tide_tenant_routing *routing;
    struct tide_write_limits limits; /* Those on labels and on the decompressed size. */
    size_t record_bytes_max;
    uint32_t connection; /* As in struct tide__write_caller. */
    int64_t now_ns;
    int64_t min_ns, max_ns;          /* The timestamps that are accepted. min_ns is not negative. */
    struct tide__owner_meter *meter; /* NULL: the owners of the records do not matter. */
};

/* What has become of the records of a request. */
struct tide__bulk_outcome {
    uint64_t accepted, rejected;
    uint64_t repeated;  /* Accepted ones that are in no push, because an equal one is. */
    uint64_t undated;   /* Records with neither a time nor an id, which a retry stores again. */
    uint64_t too_large; /* Those of the rejected ones that exceed record_bytes_max. */
    uint64_t over_stream_limit; /* Those whose stream was one too many. */
    uint64_t bytes;             /* The accepted records have this size, uncompressed. */
    uint64_t label_bytes;       /* The labels of their streams have this size. */
    struct tide__client_errors client_errors;
    struct tide_diag first;   /* The first rejected record, and the reason. */
    struct tide_buf numbered; /* See tide__bulk_signal.take_back. The caller frees it. */
    struct tide_buf items;    /* A decoder's part of the response. The caller frees it. */
};

/* The first member of the batch of a signal. */
struct tide__bulk_batch {
    struct tide__bulk_rules rules;
    struct tide__bulk_outcome *outcome;
    enum tide_err err;          /* The request fails as a whole; further calls do nothing. */
    struct tide_diag *diag;     /* Says why. */
    struct tide_diag rejection; /* Why the last rejected record was rejected. */
    struct tide_arena *arena;   /* Until the batch ends. Call tide__bulk_charge() for its use. */
    struct tide_json_reader *json;
    /* The protocol counts time in this unit. It is 1 unless the decoder sets it. */
    int64_t time_unit_ns;
    struct tide_buf bodies[2]; /* For a body after decompression and after a translation. */

    struct tide__bulk_batch *next_idle;
    size_t charged_bytes;
};

/* Receives a push, and takes over the content of bytes unless it returns an error. */
typedef enum tide_err (*tide__bulk_push_sink)(void *context, uint32_t shard,
                                              struct tide_buf *bytes);

/* Prepares a zeroed batch. Returns false if there is no memory; deinit it all the same. */
bool tide__bulk_batch_init(struct tide__bulk_batch *batch);
void tide__bulk_batch_deinit(struct tide__bulk_batch *batch);
/* Begins a request. outcome is zeroed; it and diag are borrowed until the end. */
void tide__bulk_batch_begin(struct tide__bulk_batch *batch, const struct tide__bulk_rules *rules,
                            struct tide__bulk_outcome *outcome, struct tide_diag *diag);
/* Ends a request. Returns whether the batch is worth keeping: after a large body it holds much
 * memory. */
bool tide__bulk_batch_end(struct tide__bulk_batch *batch, size_t body_bytes);

/* Fails the request, unless err is TIDE_OK or it has failed already. */
static inline void tide__bulk_fail(struct tide__bulk_batch *batch, enum tide_err err)
{
    if (batch->err == TIDE_OK)
        batch->err = err;
}

/* Counts memory or work, of which a few bytes of a body can stand for much. Returns whether the
 * request goes on. */
bool tide__bulk_charge(struct tide__bulk_batch *batch, size_t bytes);
/* Returns memory of the arena, or NULL if the request has failed. */
void *tide__bulk_alloc(struct tide__bulk_batch *batch, size_t bytes);
/* Returns a copy of a text in the arena. It is empty if the request has failed. */
struct tide_slice tide__bulk_copy(struct tide__bulk_batch *batch, struct tide_slice text);
/* Returns what has been written to a buffer, which is empty again for its next use. Fails the
 * request if the buffer has failed. */
struct tide_slice tide__bulk_take(struct tide__bulk_batch *batch, struct tide_buf *buffer);

/* Returns whether a timestamp is in the wrong unit, and says so in `why`. */
bool tide__bulk_has_wrong_unit(const struct tide__bulk_batch *batch, int64_t time_ns,
                               struct tide_diag *why);
/* Returns the kind of error of a timestamp with the reason in batch->rejection, or
 * TIDE__CLIENT_ERROR_COUNT if it is accepted. retention_key names the setting. */
enum tide__client_error tide__bulk_check_time(struct tide__bulk_batch *batch, int64_t time_ns,
                                              const char *retention_key);

/* Returns whether the next record has to pass tide__bulk_is_within_share(). */
static inline bool tide__bulk_needs_owner(const struct tide__bulk_batch *batch)
{
    return batch->rules.meter != NULL && batch->rules.meter->needed != TIDE_OWNERS_OF_NONE;
}
/* Counts a record that is otherwise accepted for its owner. Returns false, with the reason in
 * batch->rejection, if the owner is above its share of the rate. */
bool tide__bulk_is_within_share(struct tide__bulk_batch *batch, struct tide_slice owner,
                                int64_t time_ns, size_t bytes);

/* ---- Protobuf ---- */

/* A field of a protobuf message. What its wire type does not have is 0 or empty. */
struct tide__bulk_field {
    uint32_t number;
    uint64_t integer;
    struct tide_slice bytes;
};

/* Reads the next field. Returns false at the end, or if the batch has failed, as it does if the
 * message is malformed. */
static inline bool tide__bulk_next_field(struct tide__bulk_batch *batch, struct tide_wire *message,
                                         struct tide__bulk_field *out)
{
    uint32_t tag = 0;
    bool ok;

    if (message->at == message->end || batch->err != TIDE_OK)
        return false;
    ok = tide_wire_tag(message, &tag);
    *out = (struct tide__bulk_field){.number = TIDE_WIRE_FIELD(tag)};
    if (ok && (tag & 7) == TIDE_WIRE_BYTES)
        ok = tide_wire_bytes(message, &out->bytes);
    else if (ok && (tag & 7) == TIDE_WIRE_VARINT)
        ok = tide_wire_uvarint(message, &out->integer);
    else if (ok && (tag & 7) == TIDE_WIRE_64)
        ok = tide_wire_fixed64(message, &out->integer);
    else if (ok)
        ok = tide_wire_skip(message, tag);
    for (int i = 1; ok && (tag & 7) == TIDE_WIRE_32 && i <= 4; i++)
        out->integer = out->integer << 8 | message->at[-i];
    if (!ok)
        tide__bulk_fail(batch,
                        tide_diag_err(batch->diag, TIDE_ERR_INVALID,
                                      "the protobuf message is malformed: %s", message->why));
    return ok;
}

/* Returns the bytes of the first field with this number, or an empty slice. */
static inline struct tide_slice tide__bulk_field_bytes(struct tide__bulk_batch *batch,
                                                       struct tide_slice bytes, uint32_t number)
{
    struct tide_wire message = tide_wire_of(bytes);
    struct tide__bulk_field field;

    while (tide__bulk_next_field(batch, &message, &field))
        if (field.number == number)
            return field.bytes;
    return (struct tide_slice){NULL, 0};
}

#endif

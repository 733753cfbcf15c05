/* One request with logs or spans, of any protocol: it is admitted, decoded and sent to the shards.
 * The response is sent when they have its records on disk. */
#ifndef TIDE_DISTRIBUTOR_BULK_REQUEST_PRIVATE_H
#define TIDE_DISTRIBUTOR_BULK_REQUEST_PRIVATE_H

#include "bulk_batch_private.h"
#include "refusal_table_private.h"
#include "request_private.h"
#include "tide/codec/compression.h"

/* How a protocol responds. */
struct tide__bulk_protocol {
    /* Writes the body of a response, and returns its content type.
     * text  What was rejected and why; NULL if nothing was. */
    const char *(*respond)(int status, const char *text, const struct tide__bulk_outcome *outcome,
                           struct tide_buf *body);
    int status_ok;                /* The HTTP status if all records are stored. */
    enum tide__statuses statuses; /* It has the other statuses. */
};

/* Implements tide__bulk_protocol.respond with plain text. */
const char *tide__bulk_respond_text(int status, const char *text,
                                    const struct tide__bulk_outcome *outcome,
                                    struct tide_buf *body);

/* The first member of the body of a signal. Everything is borrowed until the response. */
struct tide__bulk_body {
    const struct tide__bulk_protocol *protocol;
    struct tide_slice tenant;
    struct tide_slice bytes; /* Compressed as encoding says. */
    enum tide_write_encoding encoding;
};

/* The limits of a tenant on one signal. 0: none. */
struct tide__bulk_limits {
    uint64_t bytes_per_s_max, record_bytes_max;
};

/* What differs between logs and traces. */
struct tide__bulk_signal {
    struct tide__request_kind kind; /* It resumes with tide__bulk_resume(). */
    enum tide_signal_id id;
    const char *name;

    enum tide_rate rate;
    const char *rate_key, *size_key; /* The keys of the two limits in limits.tenants. */
    size_t record_bytes_max;         /* Whatever the tenant's limit is. */
    struct tide__bulk_limits (*limits)(const struct tide_tenant_limits *own);

    struct tide_metric *records_stored, *records_refused, *stored_bytes;
    struct tide_metric *requests_stored, *requests_refused, *requests_failed;
    struct tide_metric *throttled_rate, *duration;

    struct tide__bulk_batch *(*batch_new)(void); /* NULL: no memory. */
    void (*batch_free)(struct tide__bulk_batch *batch);
    /* Decodes the decompressed bytes of a body into a batch that has begun, and passes its pushes
     * to sink. */
    enum tide_err (*stage)(struct tide_distributor *distributor, struct tide__bulk_batch *batch,
                           const struct tide__bulk_body *body, struct tide_slice bytes,
                           tide__bulk_push_sink sink, void *context);
    /* Gives back the numbers that `stage` has given to repeated records, because their request has
     * failed. Its retry then gets the same ones. May be NULL. */
    void (*take_back)(struct tide_distributor *distributor, struct tide_slice numbered);
    /* Returns the number of records in one of these pushes, which has no duplicates. */
    uint64_t (*count)(struct tide_slice push);
    /* Divides one of these pushes among the shards of a batch that has begun with a newer routing.
     */
    enum tide_err (*reroute)(struct tide__bulk_batch *batch, struct tide_slice push,
                             tide__bulk_push_sink sink, void *context);
};

/* Takes a request, and responds to it now or later. caller is copied.
 *
 * err   If it is not TIDE_OK, the headers or parameters are invalid (see diag). The request is
 *       rejected. */
void tide__bulk_write(struct tide_distributor *distributor, const struct tide__bulk_signal *signal,
                      const struct tide__write_caller *caller, const struct tide__bulk_body *body,
                      enum tide_err err, const struct tide_diag *diag);
void tide__bulk_resume(struct tide__request *base);

/* ---- HTTP and gRPC (bulk_http.c) ---- */

extern const struct tide__bulk_protocol tide__bulk_otlp_grpc;

/* Returns the sender of a request. It adds Retry-After to responses that ask for a retry. */
struct tide__write_caller tide__bulk_http_caller(struct tide_http_exchange *x);
/* Completes a body that has its protocol. Errors with diag: those of tide_tenant_of();
 * TIDE_ERR_MEDIA_TYPE. */
TIDE_CHECK_RESULT enum tide_err tide__bulk_read_http(const struct tide_http_exchange *x,
                                                     struct tide__bulk_body *body,
                                                     struct tide_diag *diag);
/* Gets the protocol of a request of OTLP/HTTP: `json`, or that for protobuf. *out is always set.
 * Errors with diag: TIDE_ERR_MEDIA_TYPE; those of tide__reject_extra_label(). */
TIDE_CHECK_RESULT enum tide_err tide__bulk_negotiate_otlp(const struct tide_http_exchange *x,
                                                          const struct tide__bulk_protocol *json,
                                                          const struct tide__bulk_protocol **out,
                                                          struct tide_diag *diag);

#endif

/* The metrics part of "/tide.Read/Stream": proto/series.proto and docs/format/read-rpc.md. */
#ifndef TIDE_READRPC_WIRE_PRIVATE_H
#define TIDE_READRPC_WIRE_PRIVATE_H

#include "tide/labels/label_table.h"
#include "tide/model/source.h"
#include "tide/proto/proto.h"

#include "series.pb-c.h"

/* Appends a series.Query. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__query_write(const struct tide_source_request *request,
                                                  struct tide_buf *out);
/* Decodes a series.Query into arena. It has no tenant, shards or catalog. On TIDE_OK the caller
 * releases the matchers. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY; with diag, TIDE_ERR_INVALID
 * for a pattern and TIDE_ERR_UNSUPPORTED for an unknown kind. */
TIDE_CHECK_RESULT enum tide_err tide__query_read(struct tide_slice bytes, struct tide_arena *arena,
                                                 struct tide_source_request *out,
                                                 struct tide_diag *diag);

/* Appends a response as a series.Result after its length. arena is scratch memory. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__read_response_write(enum tide_request_kind kind, const union tide_source_response *response,
                          struct tide_arena *arena, struct tide_buf *out);
/* Converts a result. *out borrows from it and from arena. Errors: TIDE_ERR_CORRUPT if it belongs to
 * another kind of request; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__read_response_of(enum tide_request_kind kind,
                                                       const Series__Result *result,
                                                       struct tide_arena *arena,
                                                       union tide_source_response *out);

/* ---- Samples ---- */

/* Appends the page for range id with the first series of batch, and sets *done to their number. */
TIDE_CHECK_RESULT enum tide_err tide__read_batch_encode(uint64_t id, const struct tide_batch *batch,
                                                        struct tide_buf *out, size_t *done);
struct tide__read_samples {
    uint64_t id;
    size_t series_count; /* At least one. */
    struct tide_slice rest;
};
/* Reads only the header of a page. Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__read_samples_open(struct tide_slice bytes,
                                                        struct tide__read_samples *out);
/* Decodes the series_count series to out. Their arrays are in arena. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__read_samples_decode(const struct tide__read_samples *response,
                                                          struct tide_arena *arena,
                                                          struct tide_series_samples *out);

#endif

/* The store that is measured: what it is and where it takes writes and queries. */
#ifndef TIDEMARK_BENCH_STORE_H
#define TIDEMARK_BENCH_STORE_H

#include "http_client.h"

struct store {
    struct http_client_options client; /* For writes. Borrows its texts. */
    const char *query_url;             /* Where queries go. NULL: to the same address. */
    struct http_client_options reader; /* For queries. Set by store_find(). */
    const char *name; /* "prometheus"; "unknown" if its metrics do not identify it. */
    char version[64]; /* "" if unknown. */
    const char *write_path;
    const char *query_prefix; /* Before /api/v1/query. Set by store_find(). */
};

/* Reads the metrics of the store to find out what it is. Sets write_path, if it is NULL, to the one
 * that this kind of store has. Errors, with diag: TIDE_ERR_INVALID; TIDE_ERR_UNAVAILABLE, the store
 * does not respond. */
TIDE_CHECK_RESULT enum tide_err store_find(struct store *store, struct tide_diag *diag);

#endif

/* Support for the querier's tests: a querier over a few series in memory, behind a real server, and
 * a client for it. All failures end the test. */
#ifndef SUPPORT_QUERIER_H
#define SUPPORT_QUERIER_H

#include "querier_private.h"

#include <pthread.h>

/* A slice of a literal, for tables. */
#define TEXT(literal)                                                                              \
    {                                                                                              \
        (const uint8_t *)("" literal), sizeof(literal) - 1                                         \
    }

/* A series of the source. */
struct memory_series {
    const struct tide_label *pairs;
    size_t pair_count;
    const int64_t *times_ms;
    const double *values;
    size_t count;
};

/* A source that holds what it is given. Label names and values come in pieces and repeated, as from
 * several shards. */
struct memory_source {
    const struct memory_series *series;
    size_t series_count;
    const struct tide_metadata *metadata;
    size_t metadata_count;
    const struct tide_exemplar *exemplars; /* Exemplars of series 0. */
    size_t exemplar_count;
    pthread_mutex_t lock;    /* Guards the fields up to the blank line. */
    enum tide_err err;       /* Error that calls return, or TIDE_OK. */
    unsigned failures;       /* So often; 0: always. */
    enum tide_err later_err; /* What they return after those failures. */
    unsigned calls;          /* So far. */
    uint32_t missing[4];     /* Shards that do not respond, the first of them twice. */
    size_t missing_count;
    struct tide_select asked;
    struct tide_slice asked_name; /* The label of the last call for values; in asked_text. */
    char asked_text[256];

    struct tide_source source;
};

void memory_source_init(struct memory_source *memory, const struct memory_series *series,
                        size_t series_count);

struct service {
    struct memory_source *memory;
    struct tide_engine *engine;
    struct tide_querier *querier;
    struct tide_http_server *server;
    struct tide_http_routes routes;
    uint16_t port;
    char *body;    /* Body of the last response. */
    bool streamed; /* The response was chunked. */
};

/* The tenant "t", or "other" if the request names it. */
enum tide_err service_tenant(const struct tide_http_exchange *x, struct tide_slice *out,
                             struct tide_diag *diag);
/* options: limits, and service_tenant() or a function that calls it; engine and source are filled
 * in. */
void service_start(struct service *service, struct memory_source *memory,
                   struct tide_querier_options options);
void service_stop(struct service *service);
/* Sends a GET request and returns the status; service->body is the body. */
int service_get(struct service *service, const char *path);
/* The same with another method, for the tenant "other" or (NULL) "t". */
int service_request(struct service *service, const char *method, const char *tenant,
                    const char *path);
/* Sends a request and compares the whole body. */
void service_expect(struct service *service, const char *path, int status, const char *body);
/* Sends a request and looks for a part of the body. */
void service_expect_part(struct service *service, const char *path, int status, const char *part);

#endif

/* Requests that commands make to an HTTP API. */
#ifndef TIDE_COMMAND_CLIENT_H
#define TIDE_COMMAND_CLIENT_H

#include "tide/base/slice.h"

#include <stdatomic.h>

/* Threads: one at a time. */
struct tide_client;

/* The format of the bodies of requests. */
enum tide_client_body {
    TIDE_CLIENT_BODY_SAMPLES,   /* Protocol Buffers, compressed with Snappy. */
    TIDE_CLIENT_BODY_SAMPLES_2, /* The same, for remote write 2.0. */
    TIDE_CLIENT_BODY_PROTOBUF,  /* Not compressed. */
    TIDE_CLIENT_BODY_FORM,      /* HTML forms. */
    TIDE_CLIENT_BODY_FILE       /* Bytes of a file. */
};

struct tide_client_options {
    const char *command; /* For messages: "import". */
    const char *url;     /* http://HOST:PORT, perhaps with user:password@ and a prefix. */
    const char *tenant;  /* NULL: requests name no tenant. */
    /* A file in the format of promtool's --http.config.file: basic_auth, authorization and
     * tls_config. NULL: credentials come from TIDEMARK_TOKEN, or TIDEMARK_USER and
     * TIDEMARK_PASSWORD. */
    const char *login;
    const char *header; /* One more header, as "Name: value". May be NULL. */
    enum tide_client_body body;
    bool is_anonymous;           /* Requests have no credentials, whatever login says. */
    int64_t retry_for_ms;        /* How long a request is tried before it has failed. 0: once. */
    int64_t timeout_ms;          /* For each try. 0: as long as bytes arrive. */
    const atomic_bool *canceled; /* NULL, or ends all tries soon after it is set. */
};
/* The row of a table of options (options.h) for `login`. */
#define TIDE_CLIENT_LOGIN_OPTION(login)                                                            \
    {                                                                                              \
        "--http-config-file FILE", TIDE_OPTION_TEXT, login,                                        \
            "Credentials and TLS settings, in promtool's format. Default: TIDEMARK_TOKEN, or "     \
            "TIDEMARK_USER and TIDEMARK_PASSWORD."                                                 \
    }

/* All strings are borrowed. Errors: TIDE_ERR_INVALID (diag says why), TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_client_new(const struct tide_client_options *options,
                                                struct tide_client **out, struct tide_diag *diag);
void tide_client_free(struct tide_client *client); /* NULL is allowed. */
/* Copies the tenant of further requests, which has at most 200 bytes. */
void tide_client_set_tenant(struct tide_client *client, const char *tenant);

/* Gets the body of a successful response piece by piece. */
struct tide_client_sink {
    /* Called before each try. Drops all that earlier tries have brought. */
    enum tide_err (*begin)(void *context, struct tide_diag *diag);
    enum tide_err (*take)(void *context, struct tide_slice bytes, struct tide_diag *diag);
    void *context;
};

/* A body that replaces the bytes of `out` from `start` on. */
struct tide_client_buffer {
    struct tide_buf *out;
    size_t start, bytes_max;
};
/* Returns a sink that borrows the buffer. Its errors: TIDE_ERR_TOO_LARGE, TIDE_ERR_NO_MEMORY. */
struct tide_client_sink tide_client_buffer_sink(struct tide_client_buffer *buffer);

struct tide_client_answer {
    long status;
    uint64_t written;      /* Samples and histograms that the server says it has written. */
    int64_t retry_after_s; /* 0 if the server does not say when to try again. */
    /* The reason that the server gives with any other status than 2xx, or the beginning of the
     * body. */
    char text[512];
};

/* Sends a POST request. If the server does not respond, or responds with 429 or 5xx, tries again
 * after the time in Retry-After, or else after longer and longer pauses. The first failure is
 * printed on standard error.
 *
 * sink  May be NULL: then nothing of a good response is kept.
 *
 * Errors: TIDE_ERR_UNAVAILABLE, retry_for_ms has passed; TIDE_ERR_CANCELED; those of the sink.
 * Any other status is TIDE_OK. */
TIDE_CHECK_RESULT enum tide_err tide_client_post(struct tide_client *client, const char *path,
                                                 struct tide_slice body,
                                                 const struct tide_client_sink *sink,
                                                 struct tide_client_answer *out,
                                                 struct tide_diag *diag);
/* Does the same with a GET request. */
TIDE_CHECK_RESULT enum tide_err tide_client_get(struct tide_client *client, const char *path,
                                                const struct tide_client_sink *sink,
                                                struct tide_client_answer *out,
                                                struct tide_diag *diag);
/* Returns a header of the current or last response, or "". It is valid until the next call. */
const char *tide_client_header(const struct tide_client *client, const char *name);

#endif

/* One attempt of a request. Only the files that include this use libcurl.
 *
 * An attempt is a sequence of transfers: perhaps one for an OAuth2 token, then the request, and one
 * more for each redirect. The functions below prepare them, and never block. The blocking client
 * and the loop differ only in how they run a transfer, and in how they wait. */
#ifndef TIDE_HTTP_CLIENT_PRIVATE_H
#define TIDE_HTTP_CLIENT_PRIVATE_H

#include "client_oauth2_private.h"

#include <curl/curl.h>

struct tide_http_client {
    CURL *curl;
    struct tide_arena *arena; /* Texts of the current attempt. */
    struct tide_buf error_body;
    char reason[CURL_ERROR_SIZE];
};

/* The caller sets the first three fields, and zeroes the others. */
struct tide__attempt {
    struct tide_http_client *client;
    const struct tide_http_client_request *original;
    struct tide_diag *diag;

    struct tide_http_client_config config; /* That of the original, with its secrets loaded. */
    struct tide__token_lookup oauth2;
    const char *url;     /* Where the redirects so far have led. */
    int64_t deadline_ms; /* By the monotonic clock. INT64_MAX: none. */
    size_t into_len;     /* The original's buffer had this length before the attempt. */
    uint32_t redirect_count;
    bool is_anonymous; /* A redirect has led to where no credentials may go. */
    size_t request_count;
    enum tide_err err; /* The first error of a preparation, a callback or a transfer. */
    bool is_transport_error;

    /* For the present transfer. */
    const struct tide_http_client_request *request; /* The original, or that for a token. */
    struct curl_slist *headers;                     /* Its nodes are in the arena. */
    size_t uploaded;                                /* Position in the request's body. */
    curl_off_t transferred; /* Bytes in both directions at the last progress report. */
    int64_t active_ms;      /* When the last byte was transferred. 0: it is still connecting. */
    uint64_t received_bytes, header_bytes;
};

/* What the caller does next with an attempt. */
enum tide__step {
    TIDE__STEP_TRANSFER, /* It runs client->curl, and calls tide__attempt_next(). */
    TIDE__STEP_WAIT,     /* It calls tide__attempt_resume() after TIDE__WAIT_MS. */
    TIDE__STEP_END       /* It calls tide__attempt_end(). */
};
/* How often an attempt looks for the token that another one is fetching. */
#define TIDE__WAIT_MS 20

/* ---- client.c ---- */

void tide__curl_init(void);
enum tide__step tide__attempt_begin(struct tide__attempt *a);
enum tide__step tide__attempt_resume(struct tide__attempt *a);
enum tide__step tide__attempt_next(struct tide__attempt *a, CURLcode code);
/* Closes the connection of a transfer that has ended with this code, if that may be dead. The
 * transfer must still be in its multi handle. */
void tide__close_if_silent(CURL *curl, CURLcode code);
/* Returns the result of an attempt, as tide_http_client_do() does. To end one at another step, the
 * caller sets a->err to TIDE_ERR_CANCELED. */
enum tide_err tide__attempt_end(struct tide__attempt *a, struct tide_http_client_response *out);

/* ---- client_redirect.c ---- */

/* Moves a->url to the value of a Location header. Errors: TIDE_ERR_IO with a->diag;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__redirect_follow(struct tide__attempt *a,
                                                      const char *location);

#endif

/* A blocking HTTP client over libcurl, for http and https URLs. Every outgoing HTTP request of the
 * program goes through it. */
#ifndef TIDE_HTTP_CLIENT_H
#define TIDE_HTTP_CLIENT_H

#include "tide/http/client_config.h"

/* Keeps connections open between requests. Threads: one at a time. */
struct tide_http_client;

/* Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_http_client_new(struct tide_http_client **out);
void tide_http_client_free(struct tide_http_client *client); /* NULL is allowed. */

/* A request. Only url is required. Everything is borrowed for the duration of the call. */
struct tide_http_client_request {
    const char *method; /* NULL: GET. */
    const char *url;
    struct tide_slice unix_socket; /* A path to connect to instead of the host. Empty: none. */
    const char *const *headers;    /* "Name: value". Items that are NULL or "" are skipped. */
    size_t header_count;
    struct tide_slice body;                       /* For POST, and for an upload. */
    const struct tide_http_client_config *config; /* NULL: a zeroed one. */
    bool is_upload; /* A PUT or POST whose body has no default Content-Type. */
    /* The user who runs this program has chosen the URL. All other requests have a header for which
     * the admin API of Tidemark does not take them for those of a local administrator. */
    bool is_from_user;

    /* Limits of one attempt, with its redirects and its request for an OAuth2 token. 0: none,
     * except that connecting takes at most 300 s. A timeout closes the connection. */
    int64_t timeout_ms;
    int64_t connect_timeout_ms;
    int64_t idle_timeout_ms; /* Time in which no byte is transferred, rounded up to seconds. */

    /* The body of a 2xx response is appended to `into`, or passed to `on_body`, or discarded if
     * both are NULL. A failed attempt leaves `into` at its previous length. */
    struct tide_buf *into;
    size_t into_bytes_max; /* Most bytes to append. */
    enum tide_err (*on_body)(void *context, struct tide_slice bytes, struct tide_diag *diag);

    /* Called at least once a second; an error cancels the request. has_progressed: bytes other
     * than those of an error response were transferred since the last call. May be NULL. */
    enum tide_err (*check)(void *context, bool has_progressed);

    /* After a retryable failure, the request is sent again as long as the
     * next attempt begins within this time from the first. The delay is that of Retry-After, or
     * else doubles from 0.2 s to 10 s. 0: there is one attempt. */
    int64_t retry_for_ms;
    /* Called before each delay, with the status of the failed attempt (0: no response) and its
     * error or body. It must discard what on_body has received. May be NULL. */
    enum tide_err (*on_retry)(void *context, int status, struct tide_slice why,
                              struct tide_diag *diag);

    void *context; /* For the callbacks. An error of one of them ends the request. */
};

/* Longest part of an error response that is kept. */
#define TIDE_HTTP_CLIENT_ERROR_BYTES_MAX 65536u

/* The result of the last attempt. */
struct tide_http_client_response {
    int status;              /* 0: there was no complete response. */
    bool is_transport_error; /* The error is that of the connection, not of a callback or a file. */
    bool is_retryable;       /* The connection failed, or the status is retryable. */
    /* The request was sent again within the last attempt, after a redirect or because a reused
     * connection was closed. The server may have carried it out twice. */
    bool was_resent;
    /* The body if the status is not 2xx. Valid until the client's next request. */
    struct tide_slice error_body;
    uint64_t content_length; /* UINT64_MAX: unknown. */
    int64_t retry_after_ms;  /* 0: the response has no Retry-After. */
    uint64_t sent_bytes;     /* Bytes of the bodies, also if the attempt failed. */
    uint64_t received_bytes;
};

/* Sends a request. Returns TIDE_OK if there is a response, whatever its status. Always sets *out.
 *
 * Errors with diag, which does not name the URL: TIDE_ERR_UNAVAILABLE, the connection failed or
 * timed out, or there is no OAuth2 token; TIDE_ERR_IO, retrying cannot help, as with a malformed
 * URL or an untrusted certificate; TIDE_ERR_TOO_LARGE, the body exceeds into_bytes_max;
 * TIDE_ERR_NO_MEMORY; those of tide_http_client_config_load() and of the callbacks. */
TIDE_CHECK_RESULT enum tide_err tide_http_client_do(struct tide_http_client *client,
                                                    const struct tide_http_client_request *request,
                                                    struct tide_http_client_response *out,
                                                    struct tide_diag *diag);

/* Returns the value of a header of the last response, or "" if it has none. Valid until the
 * client's next request. Headers of "100 Continue" do not count. */
const char *tide_http_client_header(struct tide_http_client *client, const char *name);

/* Returns whether the last response was a web page. From an API that is the page of a proxy, such
 * as its login, which often has status 200. */
static inline bool tide_http_client_is_html(struct tide_http_client *client)
{
    return tide_slice_starts(tide_slice_str(tide_http_client_header(client, "Content-Type")),
                             TIDE_SLICE("text/html"));
}

/* Appends a name or a value for the query of a URL, as Go's url.QueryEscape() does. */
void tide_buf_query_escaped(struct tide_buf *out, struct tide_slice text);

/* Returns whether a request that got this status may succeed if it is sent again. */
static inline bool tide_http_status_is_retryable(int status)
{
    return status == 408 || status == 429 || (status >= 500 && status != 501);
}

#endif

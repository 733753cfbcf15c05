/* One attempt of a request. Only the two files that include this use libcurl. */
#ifndef TIDE_HTTP_CLIENT_PRIVATE_H
#define TIDE_HTTP_CLIENT_PRIVATE_H

#include "tide/http/client.h"

#include <curl/curl.h>

struct tide_http_client {
    CURL *curl;
    struct tide_arena *arena; /* Texts of the current attempt. */
    struct tide_buf error_body;
    char reason[CURL_ERROR_SIZE];
};

struct tide__attempt {
    struct tide_http_client *client;
    const struct tide_http_client_request *request;
    struct tide_diag *diag;
    struct curl_slist *headers; /* Its nodes are in the arena. */
    size_t uploaded;            /* Position in the request's body. */
    curl_off_t transferred;     /* Bytes in both directions at the last progress report. */
    size_t into_len;            /* Of the request's buffer, before the attempt. */
    uint64_t received_bytes, header_bytes;
    size_t request_count;
    enum tide_err err; /* The first error of the preparation or of a callback. */
};

void tide__curl_init(void);
/* Sets the options of the client for a->request. The request may be sent unless a->err is set. */
void tide__attempt_begin(struct tide__attempt *a);
/* Returns the result of an attempt, as tide_http_client_do() does. a->err goes before code. */
enum tide_err tide__attempt_end(struct tide__attempt *a, CURLcode code,
                                struct tide_http_client_response *out);

#endif

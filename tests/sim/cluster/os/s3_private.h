/* The simulated S3 server, as the simulated HTTP client calls it. */
#ifndef SIM_S3_PRIVATE_H
#define SIM_S3_PRIVATE_H

#include "os_private.h"

#include "tide/http/client.h"

struct s3_request {
    char method[8];
    char target[1024]; /* BUCKET/NAME or BUCKET/?QUERY, percent-encoded. */
    char range[64];    /* FIRST-LAST, or empty. */
    struct tide_buf body;
    int network;                  /* That of the sender. */
    int64_t replication_delay_us; /* Likewise. */
};

struct s3_response {
    int status;
    uint64_t content_length;
    char content_range[80];
    struct tide_buf body;
};

/* Carries out a request at once. The body of *out is reused. */
void s3_serve(const struct s3_request *request, struct s3_response *out);
/* Sends a request of the running process, and waits for the response. *out begins empty. Errors:
 * TIDE_ERR_UNAVAILABLE, there was none; those of http->check. */
enum tide_err s3_send(const struct tide_http_client_request *http, struct s3_response *out);

#endif

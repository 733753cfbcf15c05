/* Reads the response of an OAuth 2.0 token endpoint. The HTTP client uses it for scrape targets and
 * Alertmanagers, and the object stores for the tokens of their clouds.
 * Source: RFC 6749, sections 5.1 and 5.2. */
#ifndef TIDE_HTTP_OAUTH2_H
#define TIDE_HTTP_OAUTH2_H

#include "tide/base/slice.h"

/* A text is empty if the response lacks it, or if it is not printable ASCII. */
struct tide_oauth2_response {
    struct tide_buf token; /* The member `access_token`. */
    struct tide_buf error; /* The member `error`, which is a code such as "invalid_client". */
    int64_t lifetime_s;    /* The member `expires_in`; 0 if it is missing or no integer. */
};

/* Fills *out from the body of a response with any status. It stays empty if the body is no JSON
 * object, or if memory runs out. The caller deinits it. Threads: any. */
void tide_oauth2_response_read(struct tide_slice body, struct tide_oauth2_response *out);
void tide_oauth2_response_deinit(struct tide_oauth2_response *response);

#endif

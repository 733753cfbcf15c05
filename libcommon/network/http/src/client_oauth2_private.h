/* The OAuth2 tokens of this process. This part only keeps them, and writes and reads the messages
 * of a token endpoint. The attempt that needs a token sends the request itself (client.c), so it
 * blocks no more than that attempt would anyway. Threads: any. */
#ifndef TIDE_HTTP_CLIENT_OAUTH2_PRIVATE_H
#define TIDE_HTTP_CLIENT_OAUTH2_PRIVATE_H

#include "tide/http/client.h"

/* How one attempt gets its token. It is zeroed except for the first two fields. */
struct tide__token_lookup {
    const struct tide_oauth2_config *oauth2; /* Its secrets are loaded. */
    struct tide_arena *arena;

    /* After each call that succeeds, the attempt has a token, or it must send `request` and then
     * call tide__token_receive(), or else another attempt is doing that and it asks again later. */
    struct tide_slice token;
    bool is_fetching;
    bool has_fallback; /* If the request fails, the previous token is still valid. */
    struct tide_http_client_request request;

    /* For client_oauth2.c. */
    uint64_t key;
    bool has_credentials_in_form, has_tried_other_form;
    struct tide_http_client_config config;
    struct tide_buf body;
};

/* Errors: TIDE_ERR_UNAVAILABLE with diag, the last request for this token has just failed;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__token_get(struct tide__token_lookup *lookup,
                                                struct tide_diag *diag);

struct tide__token_response {
    /* This is the result of the request. TIDE_ERR_CANCELED gives up the fetch. */
    enum tide_err err;
    const char *why;
    int status;
    struct tide_slice error_body;
};
/* Takes the outcome of lookup->request. Errors: as above; TIDE_ERR_CANCELED. */
TIDE_CHECK_RESULT enum tide_err tide__token_receive(struct tide__token_lookup *lookup,
                                                    const struct tide__token_response *response,
                                                    struct tide_diag *diag);

#endif

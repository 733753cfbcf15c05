/* Edits the users in the text of a web configuration file. All else stays as it is written, also
 * comments. Threads: any. */
#ifndef TIDE_AUTH_USER_FILE_H
#define TIDE_AUTH_USER_FILE_H

#include "tide/base/slice.h"

/* A token has 256 random bits in hexadecimal digits, and a NUL. */
#define TIDE_USER_TOKEN_BYTES 65

struct tide_user_request {
    struct tide_slice name;
    /* For a new user, separated by commas. Empty: `read,write` and `anonymous`. */
    struct tide_slice rights, tenants;
};

struct tide_user_token {
    char token[TIDE_USER_TOKEN_BYTES];
    uint32_t rights;  /* Those of its user: enum tide_right. */
    bool is_second;   /* The user has an older token, too. */
    bool has_tenants; /* The user has several, so that clients must name one. */
    bool has_tls;     /* The file has a tls_server_config. */
};

/* Makes a token, and appends the text with its hash to `edited`. A user that the text lacks is
 * added. Errors with diag: TIDE_ERR_INVALID, the text or the request is invalid, or the user has
 * two tokens already; TIDE_ERR_UNSUPPORTED, the YAML is too intricate to be edited;
 * TIDE_ERR_NO_MEMORY; TIDE_ERR_IO, there is no randomness. */
TIDE_CHECK_RESULT enum tide_err
tide_user_file_add(struct tide_slice text, const struct tide_user_request *request,
                   struct tide_buf *edited, struct tide_user_token *out, struct tide_diag *diag);
/* Appends the text without the older one of a user's two tokens. Errors: the same. */
TIDE_CHECK_RESULT enum tide_err tide_user_file_drop_old(struct tide_slice text,
                                                        struct tide_slice name,
                                                        struct tide_buf *edited,
                                                        struct tide_diag *diag);

#endif

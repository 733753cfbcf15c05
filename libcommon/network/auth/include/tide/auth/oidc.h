/* Keys of signed tokens by OpenID Connect discovery. The HTTP library depends on this one, so the
 * caller supplies the client. Source: OpenID Connect Discovery 1.0, section 4. */
#ifndef TIDE_AUTH_OIDC_H
#define TIDE_AUTH_OIDC_H

#include "tide/auth/auth.h"

struct tide_auth_download {
    const char *url;
    struct tide_slice ca; /* PEM. Empty: the system's certificate authorities. */
    size_t bytes_max;
    int64_t timeout_ms;
    enum tide_err (*check)(void *context, bool has_progressed); /* An error cancels it. */
    void *context;
};

/* Appends the body of a response with status 200, or returns an error with diag. It must not follow
 * redirects. Threads: any. */
typedef enum tide_err (*tide_auth_downloader)(const struct tide_auth_download *download,
                                              struct tide_buf *out, struct tide_diag *diag);

/* Is like tide_auth_open(), and keeps the keys of OpenID providers up to date in the background. A
 * provider that is down does not delay or fail the call. */
TIDE_CHECK_RESULT enum tide_err tide_auth_open_with_oidc(const char *path,
                                                         tide_auth_downloader download,
                                                         struct tide_auth **out,
                                                         struct tide_diag *diag);

#endif

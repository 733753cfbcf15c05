/* Lets pages of other sites read responses (Fetch standard, "CORS protocol"). */
#include "server_private.h"

#include "tide/base/ascii.h"

/* How long a browser may cache the response to a preflight request. */
#define MAX_AGE_S "600"

/* Returns whether text has the form SCHEME://HOST or SCHEME://HOST:PORT, as browsers send it. */
static bool is_origin(struct tide_slice text)
{
    const size_t at = tide_slice_find(text, TIDE_SLICE("://"));

    return at != SIZE_MAX && at > 0 && text.len > at + 3 &&
           memchr(text.ptr + at + 3, '/', text.len - at - 3) == NULL;
}

bool tide_http_origins_ok(const char *origins)
{
    struct tide_slice rest = tide_slice_str(origins);

    while (rest.len > 0) {
        const struct tide_slice origin = tide__http_list_next(&rest, ',');

        if (!tide_slice_eq(origin, TIDE_SLICE("*")) && !is_origin(origin))
            return false;
    }
    return true;
}

bool tide__http_cors_allows(const struct tide_http_exchange *x)
{
    const struct tide_slice origin = tide_http_header(x, "Origin");
    struct tide_slice rest = {NULL, 0};

    if (x->server->origins != NULL)
        rest = tide_slice_str(x->server->origins);
    while (origin.len > 0 && rest.len > 0) {
        const struct tide_slice allowed = tide__http_list_next(&rest, ',');

        if (tide_slice_eq(allowed, TIDE_SLICE("*")) || tide_equal_fold(allowed, origin))
            return true;
    }
    return false;
}

static void add_header(struct tide_http_exchange *x, const char *name, struct tide_slice value)
{
    tide_buf_str(&x->headers, name);
    tide_buf_str(&x->headers, ": ");
    /* Safe, because the value comes from a head that was checked. */
    tide_buf_slice(&x->headers, value);
    tide_buf_str(&x->headers, "\r\n");
}

void tide__http_cors(struct tide_http_exchange *x)
{
    if (x->server->origins == NULL)
        return;
    /* Needed also for requests without Origin, because a cache may store the response. */
    tide_http_add_header(x, "Vary", "Origin");
    if (!tide__http_cors_allows(x))
        return;
    add_header(x, "Access-Control-Allow-Origin", tide_http_header(x, "Origin"));
    tide_http_add_header(x, "Access-Control-Expose-Headers", "Date, Retry-After, Warning");
}

void tide__http_cors_preflight(struct tide_http_exchange *x)
{
    const struct tide_slice headers = tide_http_header(x, "Access-Control-Request-Headers");

    if (!tide__http_cors_allows(x))
        return;
    add_header(x, "Access-Control-Allow-Methods", tide_buf_view(&x->allow));
    if (headers.len > 0)
        add_header(x, "Access-Control-Allow-Headers", headers);
    tide_http_add_header(x, "Access-Control-Max-Age", MAX_AGE_S);
}

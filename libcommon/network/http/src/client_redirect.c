/* Decides where a redirect leads, and whether credentials may follow it.
 *
 * curl can follow redirects, too. But it drops the credentials when the port or the scheme changes,
 * sends all other headers to any host, and knows nothing of server_name. */
#include "client_private.h"

#include "tide/base/ascii.h"

#define REDIRECTS_MAX 10u

/* The parts of a URL that decide who receives a request. They belong to curl. */
struct origin {
    char *scheme, *host;
};

static bool origin_init(CURLU *url, struct origin *out)
{
    return curl_url_get(url, CURLUPART_SCHEME, &out->scheme, 0) == CURLUE_OK &&
           curl_url_get(url, CURLUPART_HOST, &out->host, 0) == CURLUE_OK;
}

static void origin_deinit(struct origin *origin)
{
    curl_free(origin->scheme);
    curl_free(origin->host);
}

static bool may_have_credentials(const struct origin *from, const struct origin *to)
{
    const bool is_downgrade = strcmp(from->scheme, "https") == 0 && strcmp(to->scheme, "http") == 0;

    return tide_equal_fold_str(tide_slice_str(from->host), to->host) && !is_downgrade;
}

/* Applies the location to url, which is empty at first. Returns false if that gives no URL of HTTP.
 */
static bool resolve(struct tide__attempt *a, const char *location, CURLU *url)
{
    struct origin from = {0}, to = {0};
    bool ok = curl_url_set(url, CURLUPART_URL, a->url, CURLU_GUESS_SCHEME) == CURLUE_OK &&
              origin_init(url, &from);

    ok = ok &&
         curl_url_set(url, CURLUPART_URL, location, CURLU_URLENCODE | CURLU_ALLOW_SPACE) ==
             CURLUE_OK &&
         origin_init(url, &to);
    ok = ok && (strcmp(to.scheme, "http") == 0 || strcmp(to.scheme, "https") == 0);
    /* This is for good. Otherwise another host could choose the path that gets the credentials. */
    if (ok && !may_have_credentials(&from, &to)) {
        a->is_anonymous = true;
        curl_url_set(url, CURLUPART_USER, NULL, 0);
        curl_url_set(url, CURLUPART_PASSWORD, NULL, 0);
    }
    origin_deinit(&from);
    origin_deinit(&to);
    return ok;
}

enum tide_err tide__redirect_follow(struct tide__attempt *a, const char *location)
{
    enum tide_err err = TIDE_ERR_NO_MEMORY;
    char *text = NULL;
    CURLU *url;

    if (++a->redirect_count > REDIRECTS_MAX)
        return tide_diag_err(a->diag, TIDE_ERR_IO, "stopped after %u redirects", REDIRECTS_MAX);
    url = curl_url();
    if (url == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (!resolve(a, location, url)) {
        err = tide_diag_err(a->diag, TIDE_ERR_IO,
                            "a redirect does not lead to a URL of HTTP or HTTPS");
    } else if (curl_url_get(url, CURLUPART_URL, &text, 0) == CURLUE_OK) {
        a->url = tide_arena_printf(a->client->arena, "%s", text);
        err = a->url == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    curl_free(text);
    curl_url_cleanup(url);
    return err;
}

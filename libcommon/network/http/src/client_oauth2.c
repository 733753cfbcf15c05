/* A job with a thousand targets needs one token. So tokens are cached by their settings and
 * secrets, and only one attempt at a time fetches a token. It does so shortly before the previous
 * one expires, and the other attempts go on with that. They wait only if there is no valid token.
 * A failure is remembered for a moment, so that those who have waited do not each try again.
 *
 * Source: RFC 6749, sections 2.3.1, 4.4 and 5. */
#include "client_oauth2_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/hash.h"
#include "tide/base/integer.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/http/oauth2.h"

#include <pthread.h>

/* Beyond so many, the least recently used token is forgotten. */
#define TOKENS_MAX 4096u
#define RESPONSE_BYTES_MAX ((size_t)64 << 10)
#define REQUEST_TIMEOUT_MS 30000
/* Also for a token that does not say when it expires, so that a revoked one is not used for ever.
 */
#define LIFETIME_S_MAX 3600
/* The next token is fetched so long before one expires, but not in the first half of its life. */
#define REFRESH_AHEAD_MS 60000
#define FAILURE_PAUSE_MS 1000
#define QUOTED_BYTES_MAX 100

/* Times are by the monotonic clock. */
struct entry {
    struct tide_map_node node; /* By tide__token_lookup.key. */
    struct tide_buf token;
    int64_t expires_ms;
    int64_t fetch_ms;   /* No request is sent before. */
    int64_t started_ms; /* The last request began then. A token's life is counted from then. */
    struct tide_diag failure; /* This says why the last request has failed. */
    bool is_fetching;
    bool has_credentials_in_form; /* How the endpoint has accepted them last. */
};

static pthread_mutex_t tokens_lock = PTHREAD_MUTEX_INITIALIZER;
static struct tide_map tokens;

/* ---- Messages ---- */

/* Returns a text as it is written in a form. Its ptr is NULL if there is no memory. */
static struct tide_slice escaped(struct tide_slice text, struct tide_arena *arena)
{
    struct tide_slice copy = {0};
    struct tide_buf buf = {0};

    tide_buf_query_escaped(&buf, text);
    if (!buf.failed)
        copy = tide_arena_copy(arena, tide_buf_view(&buf));
    tide_buf_deinit(&buf);
    return copy;
}

/* Sets lookup->request. Returns false if there is no memory. */
static bool write_request(struct tide__token_lookup *lookup)
{
    static const char *const headers[] = {"Accept: application/json"};
    const struct tide_oauth2_config *oauth2 = lookup->oauth2;
    const struct tide_slice id = escaped(oauth2->http.username.text, lookup->arena);
    const struct tide_slice secret = escaped(oauth2->http.password.text, lookup->arena);
    const char *url = tide_arena_printf(lookup->arena, "%.*s", TIDE_SLICE_ARGS(oauth2->token_url));
    struct tide_slice form = oauth2->form;

    if (id.ptr == NULL || secret.ptr == NULL || url == NULL)
        return false;
    lookup->config = oauth2->http;
    lookup->config.username = (struct tide_secret){.text = id};
    lookup->config.password = (struct tide_secret){.text = secret};
    if (lookup->has_credentials_in_form) {
        const char *text = tide_arena_printf(
            lookup->arena, "%.*s&client_id=%.*s%s%.*s", TIDE_SLICE_ARGS(form), TIDE_SLICE_ARGS(id),
            secret.len > 0 ? "&client_secret=" : "", TIDE_SLICE_ARGS(secret));

        if (text == NULL)
            return false;
        form = tide_slice_str(text);
        lookup->config.username.text.len = lookup->config.password.text.len = 0;
    }
    lookup->request =
        (struct tide_http_client_request){.method = "POST",
                                          .url = url,
                                          .headers = headers,
                                          .header_count = sizeof(headers) / sizeof(headers[0]),
                                          .body = form,
                                          .config = &lookup->config,
                                          .timeout_ms = REQUEST_TIMEOUT_MS,
                                          .into = &lookup->body,
                                          .into_bytes_max = RESPONSE_BYTES_MAX};
    return true;
}

/* What a request has brought: a token, or a failure. */
struct outcome {
    struct tide_buf token;
    int64_t lifetime_ms;
    struct tide_diag failure;
};

static void read_response(const struct tide__token_lookup *lookup,
                          const struct tide__token_response *response, struct outcome *out)
{
    const bool is_success = response->status / 100 == 2;
    const struct tide_slice body = is_success ? tide_buf_view(&lookup->body) : response->error_body;
    struct tide_oauth2_response read;
    struct tide_slice code;

    if (response->err != TIDE_OK) {
        tide_diag_set(&out->failure, "%s",
                      response->why[0] != '\0' ? response->why : tide_err_text(response->err));
        return;
    }
    tide_oauth2_response_read(body, &read);
    if (is_success)
        tide_buf_slice(&out->token, tide_buf_view(&read.token));
    out->lifetime_ms =
        1000 *
        (read.lifetime_s <= 0 ? LIFETIME_S_MAX : tide_min_i64(read.lifetime_s, LIFETIME_S_MAX));
    /* Only the code of an error is quoted, because the rest might repeat the request. */
    code = tide_slice_cut_utf8(tide_buf_view(&read.error), QUOTED_BYTES_MAX);
    if (out->token.len == 0)
        tide_diag_set(&out->failure, "HTTP status %d%s%.*s", response->status,
                      code.len > 0 ? ": "
                      : is_success ? " without access_token"
                                   : "",
                      TIDE_SLICE_ARGS(code));
    tide_oauth2_response_deinit(&read);
}

/* ---- The cache ---- */

static uint64_t key_of(const struct tide_oauth2_config *oauth2)
{
    const uint64_t hash = tide_http_client_config_hash(&oauth2->http);

    return tide_hash64(oauth2->form, tide_hash_keyed(oauth2->token_url) ^ hash);
}

/* Forgets tokens that are not used any more, such as those of a secret that was replaced. */
static void evict_locked(int64_t now_ms)
{
    TIDE_MAP_EACH (struct entry, entry, &tokens) {
        if (entry->is_fetching)
            continue;
        if (tokens.count < TOKENS_MAX && now_ms < tide_max_i64(entry->expires_ms, entry->fetch_ms))
            break;
        tide_map_remove(&tokens, &entry->node);
        tide_buf_deinit(&entry->token);
        tide_mem_free(entry);
    }
}

/* Gives a lookup the token of an entry, or else its failure. */
static enum tide_err take_locked(const struct entry *entry, bool is_valid,
                                 struct tide__token_lookup *lookup, struct tide_diag *diag)
{
    if (!is_valid)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "cannot get an OAuth2 token: %s",
                             entry->failure.text);
    TIDE_ASSERT(entry->token.len > 0);
    lookup->token = tide_arena_copy(lookup->arena, tide_buf_view(&entry->token));
    return lookup->token.ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err get_locked(struct tide__token_lookup *lookup, struct tide_diag *diag)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct entry *entry = tide_map_get(&tokens, TIDE_MAP_KEY(lookup->key));
    bool is_valid;

    if (entry == NULL) {
        evict_locked(now_ms);
        entry = tide_map_add(&tokens, TIDE_MAP_KEY(lookup->key), sizeof(*entry));
    }
    if (entry == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_map_touch(&tokens, &entry->node);
    is_valid = now_ms < entry->expires_ms;
    if (entry->is_fetching)
        return is_valid ? take_locked(entry, true, lookup, diag) : TIDE_OK;
    if (now_ms < entry->fetch_ms)
        return take_locked(entry, is_valid, lookup, diag);
    lookup->has_credentials_in_form = entry->has_credentials_in_form;
    if (!write_request(lookup))
        return TIDE_ERR_NO_MEMORY;
    entry->is_fetching = true;
    entry->started_ms = now_ms;
    lookup->is_fetching = true;
    lookup->has_fallback = is_valid;
    return TIDE_OK;
}

enum tide_err tide__token_get(struct tide__token_lookup *lookup, struct tide_diag *diag)
{
    enum tide_err err;

    TIDE_ASSERT(!lookup->is_fetching);
    if (lookup->key == 0)
        lookup->key = key_of(lookup->oauth2);
    pthread_mutex_lock(&tokens_lock);
    err = get_locked(lookup, diag);
    pthread_mutex_unlock(&tokens_lock);
    return err;
}

/* Ends the fetch of a lookup. The entry takes the token of the outcome. */
static enum tide_err store_locked(struct tide__token_lookup *lookup, struct outcome *outcome,
                                  bool is_canceled, struct tide_diag *diag)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct entry *entry = tide_map_get(&tokens, TIDE_MAP_KEY(lookup->key));

    TIDE_ASSERT(entry != NULL); /* It is not evicted during a fetch. */
    TIDE_ASSERT(entry->is_fetching);
    entry->is_fetching = false;
    if (is_canceled)
        return TIDE_ERR_CANCELED;
    entry->failure = outcome->failure;
    if (outcome->token.len == 0) {
        entry->fetch_ms = now_ms + FAILURE_PAUSE_MS;
        return take_locked(entry, now_ms < entry->expires_ms, lookup, diag);
    }
    tide_buf_deinit(&entry->token);
    entry->token = outcome->token;
    outcome->token = (struct tide_buf){0};
    entry->expires_ms = entry->started_ms + outcome->lifetime_ms;
    entry->fetch_ms = entry->expires_ms - tide_min_i64(outcome->lifetime_ms / 2, REFRESH_AHEAD_MS);
    entry->has_credentials_in_form = lookup->has_credentials_in_form;
    return take_locked(entry, true, lookup, diag);
}

enum tide_err tide__token_receive(struct tide__token_lookup *lookup,
                                  const struct tide__token_response *response,
                                  struct tide_diag *diag)
{
    struct outcome outcome = {.failure = {""}};
    enum tide_err err;

    TIDE_ASSERT(lookup->is_fetching);
    read_response(lookup, response, &outcome);
    tide_buf_deinit(&lookup->body);
    /* Some endpoints take the credentials only as basic authentication, and some only in the form.
     * Nothing but a refusal tells which. */
    if (response->err == TIDE_OK && outcome.token.len == 0 && !lookup->has_tried_other_form) {
        lookup->has_tried_other_form = true;
        lookup->has_credentials_in_form = !lookup->has_credentials_in_form;
        if (write_request(lookup))
            return TIDE_OK;
    }
    lookup->is_fetching = false;
    pthread_mutex_lock(&tokens_lock);
    err = store_locked(lookup, &outcome, response->err == TIDE_ERR_CANCELED, diag);
    pthread_mutex_unlock(&tokens_lock);
    tide_buf_deinit(&outcome.token);
    return err;
}

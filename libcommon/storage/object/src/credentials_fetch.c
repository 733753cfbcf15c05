/* Requests to the providers of temporary keys and tokens. */
#include "bucket_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/user_text.h"

#include <jansson.h>
#include <stdio.h>

#define TOKEN_BYTES_MAX 16384u
/* Outside of a cloud nothing responds, and the log should say that soon. */
#define METADATA_MS 2000
#define METADATA_CONNECT_MS 1000
#define TOKEN_SERVICE_MS 5000

static void deinit(struct tide__fetch *fetch)
{
    tide_http_client_free(fetch->client);
    tide_buf_deinit(&fetch->url);
    tide_buf_deinit(&fetch->header);
    tide_buf_deinit(&fetch->form);
    tide_buf_deinit(&fetch->response);
}

enum tide_err tide__fetch_credentials(struct tide__bucket *bucket, struct tide__credentials **out,
                                      struct tide_diag *diag)
{
    struct tide__fetch fetch = {.bucket = bucket, .begin_ms = tide_clock_mono_ms()};
    enum tide_err err = tide_http_client_new(&fetch.client);

    if (err == TIDE_OK)
        err = bucket->fetch_keys(&fetch, out, diag);
    deinit(&fetch);
    return err;
}

static enum tide_err check_canceled(void *context, bool has_progressed)
{
    const struct tide__bucket *bucket = context;

    (void)has_progressed;
    return atomic_load_explicit(&bucket->canceled, memory_order_relaxed) ? TIDE_ERR_CANCELED
                                                                         : TIDE_OK;
}

/* Copies the first of two members that is a string. */
static void copy_member(const json_t *json, const char *name, const char *other, char *out,
                        size_t out_bytes)
{
    const char *text = json_string_value(json_object_get(json, name));

    if (text == NULL)
        text = json_string_value(json_object_get(json, other));
    if (text != NULL)
        snprintf(out, out_bytes, "%s", text);
}

/* Ends a text before its first byte that is not printable ASCII. */
static void cut_at_control(char *text)
{
    while (*text >= ' ' && *text <= '~')
        text++;
    *text = '\0';
}

/* Returns the error for a response other than 200. Its reason is in XML from STS, and in JSON from
 * all others. Source: RFC 6749, section 5.2. */
static enum tide_err judge_refusal(const struct tide__fetch *fetch,
                                   const struct tide_http_client_response *response,
                                   struct tide_diag *diag)
{
    const struct tide_slice body = response->error_body;
    const int status = response->status;
    json_t *json = json_loadb((const char *)body.ptr, body.len, 0, NULL);
    char code[64] = "", reason[512] = "";
    bool may_pass = tide_http_status_is_retryable(status) ||
                    (fetch->may_be_updating && (status == 404 || status == 410));

    tide__xml_element(body, "ErrorResponse/Error/Code", code, sizeof(code));
    tide__xml_element(body, "ErrorResponse/Error/Message", reason, sizeof(reason));
    copy_member(json, "error", "code", code, sizeof(code));
    copy_member(json, "error_description", "message", reason, sizeof(reason));
    json_decref(json);
    cut_at_control(code);
    cut_at_control(reason);
    if (fetch->secret[0] != '\0' && strstr(reason, fetch->secret) != NULL)
        reason[0] = '\0';
    /* STS sends these with status 400. */
    may_pass |= strcmp(code, "IDPCommunicationError") == 0 || strcmp(code, "Throttling") == 0;
    return tide_diag_err(diag, may_pass ? TIDE_ERR_UNAVAILABLE : TIDE_ERR_IO, "%s: HTTP %d%s%s%s%s",
                         tide_log_url((const char *)fetch->url.ptr), status,
                         code[0] != '\0' ? " " : "", code, reason[0] != '\0' ? ": " : "", reason);
}

enum tide_err tide__fetch_call(struct tide__fetch *fetch, const char *method,
                               struct tide_diag *diag)
{
    /* A proxy must not see the secrets of a service on this machine. */
    const bool is_local = strcmp(method, "POST") != 0;
    const int64_t left_ms =
        fetch->begin_ms + (is_local ? METADATA_MS : TOKEN_SERVICE_MS) - tide_clock_mono_ms();
    const struct tide_http_client_config config = {.ca_bundle_path = fetch->bucket->ca_file,
                                                   .ignore_proxy_environment = is_local};
    const char *header = (const char *)fetch->header.ptr;
    const struct tide_http_client_request request = {.method = method,
                                                     .url = (const char *)fetch->url.ptr,
                                                     .headers = &header,
                                                     .header_count = 1,
                                                     .body = tide_buf_view(&fetch->form),
                                                     .config = &config,
                                                     .timeout_ms = left_ms > 0 ? left_ms : 1,
                                                     .connect_timeout_ms =
                                                         is_local ? METADATA_CONNECT_MS : 0,
                                                     .into = &fetch->response,
                                                     .into_bytes_max = TIDE__RESPONSE_BYTES_MAX,
                                                     .check = check_canceled,
                                                     .context = fetch->bucket};
    struct tide_http_client_response response;
    struct tide_diag why = {""};
    enum tide_err err;

    if (fetch->url.failed || fetch->header.failed || fetch->form.failed)
        return TIDE_ERR_NO_MEMORY;
    fetch->response.len = 0;
    err = tide_http_client_do(fetch->client, &request, &response, &why);
    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    if (err != TIDE_OK)
        return tide_diag_err(diag, err == TIDE_ERR_IO ? err : TIDE_ERR_UNAVAILABLE, "%s: %s",
                             tide_log_url(request.url),
                             why.text[0] != '\0' ? why.text : tide_err_text(err));
    if (response.status != 200)
        return judge_refusal(fetch, &response, diag);
    tide_buf_byte(&fetch->response, '\0');
    return tide_buf_ok(&fetch->response);
}

void tide__fetch_hide(struct tide__fetch *fetch, const char *secret)
{
    snprintf(fetch->secret, sizeof(fetch->secret), "%.*s", (int)sizeof(fetch->secret) - 1, secret);
}

void tide__fetch_text(struct tide_buf *buf, const char *first, const char *second)
{
    size_t len = strlen(first);

    if (len > 0 && first[len - 1] == '/' && second[0] == '/')
        len--;
    buf->len = 0;
    tide_buf_printf(buf, "%.*s%s", (int)len, first, second);
    tide_buf_byte(buf, '\0');
}

/* ---- Checking what was received ---- */

bool tide__token_is_plain(const char *text)
{
    const char *at = text;

    while (at != NULL && *at > ' ' && *at <= '~')
        at++;
    return at != NULL && at > text && *at == '\0';
}

void tide__token_trim(char *text)
{
    size_t len = strlen(text);

    while (len > 0 && (uint8_t)text[len - 1] <= ' ')
        text[--len] = '\0';
}

enum tide_err tide__token_read(const char *path, struct tide_buf *out, struct tide_diag *diag)
{
    enum tide_err err = tide_user_text_read(path, TOKEN_BYTES_MAX, out, diag);

    tide_buf_byte(out, '\0');
    if (err == TIDE_OK)
        err = tide_buf_ok(out);
    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    if (err != TIDE_OK) /* Not TIDE_ERR_NOT_FOUND, which would mean that there is no such object. */
        return TIDE_ERR_IO;
    tide__token_trim((char *)out->ptr);
    return tide__token_is_plain((const char *)out->ptr)
               ? TIDE_OK
               : tide_diag_err(diag, TIDE_ERR_IO, "%s: this file has no token", path);
}

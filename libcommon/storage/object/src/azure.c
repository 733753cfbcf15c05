/* Azure Blob Storage. Source: Azure Storage REST API Reference, "Authorize with Shared Key", "Put
 * Blob", "Put Block", "Put Block List" and "List Blobs". */
#include "bucket_private.h"

#include "tide/base/random.h"

#include <inttypes.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>
#include <stdlib.h>

#define API_VERSION "2021-12-02"
#define PARTS_MAX 50000u
/* An account key has 64 bytes. */
#define KEY_BYTES_MAX 96u

/* Returns the length of a key that is given in Base64, or less than 1 if it is invalid. */
static int decode_key(const char *text, uint8_t out[KEY_BYTES_MAX])
{
    const size_t len = strlen(text);

    if (len > (size_t)KEY_BYTES_MAX / 3 * 4 || !tide__token_is_plain(text))
        return 0;
    return EVP_DecodeBlock(out, (const uint8_t *)text, (int)len) - (int)(len - strcspn(text, "="));
}

/* Returns the variable NAME_ACCOUNT, with the account in upper case, or `other`. */
static const char *setting_of_account(const char *name, const char *account, const char *other)
{
    char variable[128];

    snprintf(variable, sizeof(variable), "%s_%s", name, account);
    for (char *at = variable; *at != '\0'; at++)
        if (*at >= 'a' && *at <= 'z')
            *at = (char)(*at - 'a' + 'A');
    return tide__setting(NULL, variable, other);
}

/* Returns the part of an endpoint that is the name of an account, or an empty text. Azure has it at
 * the beginning of the host, and an emulator, whose host is an address or one word, as the path. */
static struct tide_slice account_in(const char *endpoint)
{
    const char *scheme_end = endpoint != NULL ? strstr(endpoint, "://") : NULL;
    const char *host = scheme_end != NULL ? scheme_end + strlen("://") : "";
    const struct tide_slice name = {(const uint8_t *)host, strcspn(host, ":/")};
    const char *path = strchr(host, '/');

    if (tide_slice_find(name, TIDE_SLICE(".blob.core.")) != SIZE_MAX ||
        tide_slice_ends(name, TIDE_SLICE(".blob.storage.azure.net")))
        return (struct tide_slice){name.ptr, strcspn(host, ".")};
    if (path != NULL && (strspn(host, "0123456789.") == name.len || strcspn(host, ".") >= name.len))
        return (struct tide_slice){(const uint8_t *)path + 1, strcspn(path + 1, "/")};
    return TIDE_SLICE("");
}

/* Gets the key of the bucket's account, or NULL, and returns its endpoint, or NULL if there is no
 * memory. The variables without an account in their name are those of AZURE_STORAGE_ACCOUNT, or of
 * the account in the endpoint. Only if neither names one are they used for any account. */
static const char *find_account(struct tide__bucket *bucket, const char **key)
{
    const char *account = bucket->account;
    const char *shared = tide__setting(NULL, "AZURE_STORAGE_SERVICE_ENDPOINT", NULL);
    const char *chosen = tide__setting(NULL, "AZURE_STORAGE_ACCOUNT", NULL);
    const char *own = setting_of_account("AZURE_STORAGE_SERVICE_ENDPOINT", account, NULL);
    const struct tide_slice named = account_in(shared);
    const struct tide_slice owner = chosen != NULL ? tide_slice_str(chosen) : named;
    const bool is_owner = owner.len == 0 || tide_slice_eq(owner, tide_slice_str(account));

    *key = setting_of_account("AZURE_STORAGE_KEY", account,
                              is_owner ? tide__setting(NULL, "AZURE_STORAGE_KEY", NULL) : NULL);
    if (own != NULL)
        return own;
    if (shared != NULL && is_owner)
        return shared;
    if (named.len > 0) /* The other account is in the same cloud. */
        return tide_arena_printf(bucket->strings, "%.*s%s%s",
                                 (int)((const char *)named.ptr - shared), shared, account,
                                 (const char *)named.ptr + named.len);
    return tide_arena_printf(bucket->strings, "https://%s.blob.core.windows.net", account);
}

static enum tide_err configure(struct tide__bucket *bucket,
                               const struct tide_objects_options *options, struct tide_diag *diag)
{
    const char *key = NULL;
    const char *endpoint = find_account(bucket, &key);
    const enum tide_err err = tide__bucket_endpoint(bucket, &endpoint, diag);
    uint8_t decoded[KEY_BYTES_MAX];

    if (err != TIDE_OK)
        return err;
    bucket->list_url = tide_arena_printf(bucket->strings, "%s/%s", endpoint, bucket->name);
    bucket->url = tide_arena_printf(bucket->strings, "%s/%s/", endpoint, bucket->name);
    if (bucket->list_url == NULL || bucket->url == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (key == NULL) {
        bucket->fetch_keys = tide__azure_fetch_token;
        return TIDE_OK;
    }
    if (decode_key(key, decoded) < 1)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "%s: AZURE_STORAGE_KEY is not an account key in Base64", options->url);
    return tide__credentials_new(bucket->account, key, NULL, INT64_MAX, &bucket->keys);
}

/* ---- Signatures ---- */

/* Appends a line "name:value" for each parameter of a query that this library has encoded. */
static void write_parameters(const char *query, struct tide_buf *out)
{
    tide_buf_byte(out, '\n');
    for (const char *at = query; *at != '\0'; at++) {
        if (*at == '%') {
            tide_buf_byte(out, (uint8_t)strtoul((char[]){at[1], at[2], '\0'}, NULL, 16));
            at += 2;
        } else {
            tide_buf_byte(out, (uint8_t)(*at == '&' ? '\n' : *at == '=' ? ':' : *at));
        }
    }
}

/* The empty lines are those of standard headers that no request here has. */
static void write_signed_text(const char *account, const struct tide__message *message,
                              struct tide_buf *out)
{
    const struct tide__bucket_request *request = message->request;

    tide_buf_printf(out, "%s\n\n\n", request->method);
    if (request->body.len > 0)
        tide_buf_printf(out, "%zu", request->body.len);
    tide_buf_printf(out, "\n%s\n\n\n\n%s\n\n\n", message->md5 != NULL ? message->md5 : "",
                    request->if_match != NULL ? request->if_match : "");
    if (request->range_bytes > 0)
        tide_buf_printf(out, "bytes=%" PRIu64 "-%" PRIu64, request->offset,
                        request->offset + request->range_bytes - 1);
    tide_buf_byte(out, '\n');
    tide__message_canonical(message, "x-ms-", out);
    tide_buf_printf(out, "/%s%.*s", account, TIDE_SLICE_ARGS(message->path));
    if (request->query != NULL)
        write_parameters(request->query, out);
}

static enum tide_err authorize(const struct tide__bucket *bucket,
                               const struct tide__credentials *keys, struct tide__message *message)
{
    uint8_t key[KEY_BYTES_MAX], mac[32], signature[48];
    struct tide_buf text = {0};
    char now[48] = "";
    bool ok;

    (void)strftime(now, sizeof(now), "%a, %d %b %Y %H:%M:%S GMT", &message->time);
    TIDE__HEADER(message, "x-ms-date: %s", now);
    tide__message_add(message, "x-ms-version: " API_VERSION);
    if (message->md5 != NULL) /* The server rejects a body that does not match it. */
        TIDE__HEADER(message, "content-md5: %s", message->md5);
    if (bucket->fetch_keys != NULL) {
        TIDE__HEADER(message, "authorization: Bearer %s", keys->secret_key);
        return TIDE_OK;
    }
    write_signed_text(bucket->account, message, &text);
    ok = !text.failed && HMAC(EVP_sha256(), key, decode_key(keys->secret_key, key), text.ptr,
                              text.len, mac, NULL) != NULL;
    tide_buf_deinit(&text);
    if (!ok)
        return TIDE_ERR_NO_MEMORY;
    EVP_EncodeBlock(signature, mac, sizeof(mac));
    TIDE__HEADER(message, "authorization: SharedKey %s:%s", bucket->account,
                 (const char *)signature);
    return TIDE_OK;
}

/* ---- Uploads ---- */

/* Without a query, the body is the whole object. */
static enum tide_err send_body(struct tide__bucket *bucket, const char *name, const char *query,
                               const struct tide_buf *body, struct tide_diag *diag)
{
    static const char *const whole[TIDE__REQUEST_HEADERS] = {"x-ms-blob-type: BlockBlob"};
    const struct tide__bucket_request request = {.method = "PUT",
                                                 .name = name,
                                                 .query = query,
                                                 .headers = query == NULL ? whole : NULL,
                                                 .body = tide_buf_view(body)};
    struct tide__bucket_response response;

    return body->failed ? TIDE_ERR_NO_MEMORY : tide__bucket_send(bucket, &request, &response, diag);
}

/* The ids of the parts are random, so that two uploads of one name never mix. The server deletes
 * the parts of an unfinished upload after a week. */
static enum tide_err put_in_parts(struct tide__bucket *bucket, const char *name,
                                  const struct tide_blob *content, struct tide_diag *diag)
{
    const size_t least = (size_t)(content->size / PARTS_MAX) + 1;
    const size_t part_bytes = least > bucket->part_bytes ? least : bucket->part_bytes;
    struct tide_buf part = {0}, list = {0};
    uint64_t id = 0;
    enum tide_err err = tide_random_bytes(&id, sizeof(id), diag);

    tide_buf_str(&list, "<?xml version=\"1.0\" encoding=\"utf-8\"?><BlockList>");
    for (uint64_t offset = 0; err == TIDE_OK && offset < content->size;
         offset += part_bytes, id++) {
        char query[64];

        /* 16 hexadecimal digits are valid Base64. */
        snprintf(query, sizeof(query), "blockid=%016" PRIx64 "&comp=block", id);
        tide_buf_printf(&list, "<Latest>%016" PRIx64 "</Latest>", id);
        err = tide__read_part(content, offset, part_bytes, &part, diag);
        if (err == TIDE_OK)
            err = send_body(bucket, name, query, &part, diag);
    }
    tide_buf_str(&list, "</BlockList>");
    if (err == TIDE_OK)
        err = send_body(bucket, name, "comp=blocklist", &list, diag);
    tide_buf_deinit(&part);
    tide_buf_deinit(&list);
    return err;
}

static enum tide_err put(struct tide__bucket *bucket, const char *name,
                         const struct tide_blob *content, struct tide_diag *diag)
{
    struct tide_buf whole = {0};
    enum tide_err err;

    if (content->size > bucket->part_bytes)
        return put_in_parts(bucket, name, content, diag);
    err = tide__read_part(content, 0, bucket->part_bytes, &whole, diag);
    if (err == TIDE_OK)
        err = send_body(bucket, name, NULL, &whole, diag);
    tide_buf_deinit(&whole);
    return err;
}

/* ---- The service ---- */

static void page_query(const char *prefix, const char *token, int objects_max, struct tide_buf *out)
{
    tide_buf_printf(out, "comp=list%s%s&maxresults=%d%s%s&restype=container",
                    token[0] != '\0' ? "&marker=" : "", token, objects_max,
                    prefix[0] != '\0' ? "&prefix=" : "", prefix);
}

const struct tide__service tide__azure_service = {.scheme = "azure://",
                                                  .ca_variable = "SSL_CERT_FILE",
                                                  .has_account = true,
                                                  .configure = configure,
                                                  .authorize = authorize,
                                                  .stat = tide__bucket_head,
                                                  .read = tide__bucket_send,
                                                  .page_query = page_query,
                                                  .read_page = tide__azure_read_page,
                                                  .put = put};

/* Property: no input is accepted as a token without the key. Signed with the key, as header and
 * claims with a line break between them, it is refused or gives an identity with rights and
 * tenants; with one bit of the signature changed it is refused. The stack, the time and the memory
 * are small. */
#include "auth_private.h"
#include "fuzz_limits.h"

#include <jansson.h>
#include <openssl/hmac.h>
#include <stdlib.h>

#define NOW_S 1700000000
/* Most bytes that the JSON parser may allocate in one check. */
#define JSON_BYTES_MAX ((size_t)4 << 20)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const uint8_t secret[] = "a secret that no input has: 7c1f09e2b4d6";
static size_t json_bytes;

static void *counting_malloc(size_t bytes)
{
    json_bytes += bytes;
    TIDE_ASSERT(json_bytes <= JSON_BYTES_MAX);
    return malloc(bytes);
}

static void add_base64url(struct tide_buf *out, struct tide_slice bytes)
{
    uint8_t *to = tide_buf_reserve(out, bytes.len / 3 * 4 + 5);
    const int len = EVP_EncodeBlock(to, bytes.ptr, (int)bytes.len);

    for (int i = 0; i < len && to[i] != '='; i++, out->len++)
        to[i] = to[i] == '+' ? '-' : to[i] == '/' ? '_' : to[i];
}

/* Returns whether the token was accepted. */
static bool is_accepted(struct tide_slice token)
{
    const struct tide__jwt_settings settings = {.tenants_claim = TIDE_SLICE("tenants"),
                                                .rights_claim = TIDE_SLICE("rights")};
    struct tide__key key = {.secret = {secret, sizeof(secret)}};
    const struct tide__issuer issuer = {&settings, {&key, 1}, NULL};
    struct tide__jwt_result verdict;
    struct tide_diag diag = {{0}};
    enum tide_err err;

    json_bytes = 0;
    err = tide__jwt_check(&issuer, 1, token, NOW_S, &verdict, &diag);
    if (err != TIDE_OK) {
        TIDE_ASSERT(err == TIDE_ERR_DENIED && verdict.identity == NULL && diag.text[0] != '\0');
        return false;
    }
    TIDE_ASSERT(verdict.is_signed && verdict.valid_s >= 0 && verdict.identity->rights != 0);
    TIDE_ASSERT(verdict.identity->all_tenants || verdict.identity->tenant_count > 0);
    tide_identity_unref(verdict.identity);
    return true;
}

static void check(struct tide_slice input)
{
    const size_t line = tide_slice_find(input, TIDE_SLICE("\n"));
    uint8_t signature[TIDE__DIGEST_BYTES];
    struct tide_buf token = {0};
    size_t signed_len;

    TIDE_ASSERT(!is_accepted(input));
    if (line == SIZE_MAX)
        return;
    add_base64url(&token, (struct tide_slice){input.ptr, line});
    tide_buf_byte(&token, '.');
    add_base64url(&token, (struct tide_slice){input.ptr + line + 1, input.len - line - 1});
    HMAC(EVP_sha256(), secret, sizeof(secret), token.ptr, token.len, signature, NULL);
    tide_buf_byte(&token, '.');
    signed_len = token.len;
    add_base64url(&token, (struct tide_slice){signature, sizeof(signature)});
    (void)is_accepted(tide_buf_view(&token));

    signature[input.len % sizeof(signature)] ^= 1;
    token.len = signed_len;
    add_base64url(&token, (struct tide_slice){signature, sizeof(signature)});
    TIDE_ASSERT(!is_accepted(tide_buf_view(&token)));
    tide_buf_deinit(&token);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    json_set_alloc_funcs(counting_malloc, free);
    fuzz_with_limits(check, (struct tide_slice){data, size}, 128);
    return 0;
}

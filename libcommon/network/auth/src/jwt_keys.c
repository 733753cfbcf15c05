/* Keys that check signed tokens. Sources: RFC 7517 (JSON Web Key), RFC 7518 section 6, RFC 8037. */
#include "auth_private.h"

#include "tide/base/log.h"

#include <jansson.h>
#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/param_build.h>
#include <openssl/pem.h>

#define KEYS_MAX 256u
/* A shorter HMAC key could be guessed (RFC 7518, section 3.2). */
#define SECRET_BYTES_MIN 32u

bool tide__base64url(struct tide_slice text, struct tide_arena *arena, struct tide_slice *out)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    uint8_t *bytes = tide_arena_alloc(arena, text.len + 1);
    uint32_t bits = 0, count = 0;
    size_t len = 0;

    if (bytes == NULL || text.len % 4 == 1)
        return false;
    for (size_t i = 0; i < text.len; i++) {
        const char *digit = text.ptr[i] == '\0' ? NULL : strchr(digits, text.ptr[i]);

        if (digit == NULL)
            return false;
        bits = bits << 6 | (uint32_t)(digit - digits);
        count += 6;
        if (count >= 8) {
            count -= 8;
            bytes[len++] = (uint8_t)(bits >> count);
        }
    }
    *out = (struct tide_slice){bytes, len};
    return (bits & ((1u << count) - 1)) == 0; /* So that each value has one form. */
}

/* Gets a member of a JWK that has bytes in base64url. */
static bool member(const json_t *jwk, const char *name, struct tide_arena *arena,
                   struct tide_slice *out)
{
    const json_t *value = json_object_get(jwk, name);
    struct tide_slice text = {(const uint8_t *)json_string_value(value), json_string_length(value)};

    while (text.len > 0 && text.ptr[text.len - 1] == '=') /* Some providers pad it. */
        text.len--;
    return text.len > 0 && tide__base64url(text, arena, out);
}

/* Makes a public key from its parameters. */
static EVP_PKEY *from_params(const char *type, OSSL_PARAM_BLD *build)
{
    OSSL_PARAM *params = build == NULL ? NULL : OSSL_PARAM_BLD_to_param(build);
    EVP_PKEY_CTX *context = EVP_PKEY_CTX_new_from_name(NULL, type, NULL);
    EVP_PKEY *key = NULL;

    if (params == NULL || context == NULL || EVP_PKEY_fromdata_init(context) != 1 ||
        EVP_PKEY_fromdata(context, &key, EVP_PKEY_PUBLIC_KEY, params) != 1)
        key = NULL;
    EVP_PKEY_CTX_free(context);
    OSSL_PARAM_free(params);
    return key;
}

static EVP_PKEY *rsa_key(const json_t *jwk, struct tide_arena *arena)
{
    OSSL_PARAM_BLD *build = OSSL_PARAM_BLD_new();
    struct tide_slice n, e;
    BIGNUM *modulus = NULL, *exponent = NULL;
    EVP_PKEY *key = NULL;

    if (member(jwk, "n", arena, &n) && member(jwk, "e", arena, &e)) {
        modulus = BN_bin2bn(n.ptr, (int)n.len, NULL);
        exponent = BN_bin2bn(e.ptr, (int)e.len, NULL);
    }
    if (build != NULL && modulus != NULL && exponent != NULL &&
        OSSL_PARAM_BLD_push_BN(build, OSSL_PKEY_PARAM_RSA_N, modulus) == 1 &&
        OSSL_PARAM_BLD_push_BN(build, OSSL_PKEY_PARAM_RSA_E, exponent) == 1)
        key = from_params("RSA", build);
    OSSL_PARAM_BLD_free(build);
    BN_free(modulus);
    BN_free(exponent);
    return key;
}

static EVP_PKEY *p256_key(const json_t *jwk, struct tide_arena *arena)
{
    OSSL_PARAM_BLD *build = OSSL_PARAM_BLD_new();
    struct tide_slice x, y;
    uint8_t point[65] = {4}; /* Not compressed. */
    EVP_PKEY *key = NULL;

    if (build != NULL && member(jwk, "x", arena, &x) && member(jwk, "y", arena, &y) &&
        x.len == 32 && y.len == 32) {
        memcpy(point + 1, x.ptr, 32);
        memcpy(point + 33, y.ptr, 32);
        if (OSSL_PARAM_BLD_push_utf8_string(build, OSSL_PKEY_PARAM_GROUP_NAME, "prime256v1", 0) ==
                1 &&
            OSSL_PARAM_BLD_push_octet_string(build, OSSL_PKEY_PARAM_PUB_KEY, point,
                                             sizeof(point)) == 1)
            key = from_params("EC", build);
    }
    OSSL_PARAM_BLD_free(build);
    return key;
}

static EVP_PKEY *ed25519_key(const json_t *jwk, struct tide_arena *arena)
{
    struct tide_slice x;

    return member(jwk, "x", arena, &x)
               ? EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, x.ptr, x.len)
               : NULL;
}

static bool is(const json_t *jwk, const char *name, const char *value)
{
    const char *text = json_string_value(json_object_get(jwk, name));

    return text != NULL && strcmp(text, value) == 0;
}

/* Adds a key of a set. Keys of other kinds are passed over: a set may have them for others. Returns
 * false if it is of a kind that we know, but cannot be read. */
static bool add_jwk(const json_t *jwk, struct tide_arena *arena, struct tide__keys *out)
{
    struct tide__key *key = &out->list[out->count];
    const char *id = json_string_value(json_object_get(jwk, "kid"));
    bool good;

    if (is(jwk, "use", "enc"))
        return true;
    if (is(jwk, "kty", "RSA"))
        key->public_key = rsa_key(jwk, arena);
    else if (is(jwk, "kty", "EC") && is(jwk, "crv", "P-256"))
        key->public_key = p256_key(jwk, arena);
    else if (is(jwk, "kty", "OKP") && is(jwk, "crv", "Ed25519"))
        key->public_key = ed25519_key(jwk, arena);
    else if (!is(jwk, "kty", "oct"))
        return true;
    good = is(jwk, "kty", "oct")
               ? member(jwk, "k", arena, &key->secret) && key->secret.len >= SECRET_BYTES_MIN
               : key->public_key != NULL;
    ERR_clear_error();
    if (!good) {
        *key = (struct tide__key){0};
        return false;
    }
    if (id != NULL)
        key->id = tide_arena_copy(arena, tide_slice_str(id));
    out->count++;
    return true;
}

static enum tide_err read_set(const json_t *root, struct tide_arena *arena, struct tide__keys *out,
                              struct tide_diag *diag)
{
    const json_t *keys = json_object_get(root, "keys");
    const size_t count = json_array_size(keys);
    size_t unreadable = SIZE_MAX;

    if (!json_is_array(keys) || count > KEYS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "expected a JSON object with a list \"keys\" of at most %u keys",
                             KEYS_MAX);
    out->list = tide_arena_new_array(arena, count + 1, sizeof(*out->list));
    if (out->list == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++)
        if (!add_jwk(json_array_get(keys, i), arena, out) && unreadable == SIZE_MAX)
            unreadable = i;
    if (unreadable == SIZE_MAX)
        return TIDE_OK;
    if (out->count == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "key %zu of the set cannot be used",
                             unreadable);
    /* One such key must not lock out the users of the others (RFC 7517, section 5). */
    tide_log(TIDE_LOG_WARN, "auth", "a key of a JWK set cannot be used; using the others",
             "index=%zu", unreadable);
    return TIDE_OK;
}

static enum tide_err read_pem(struct tide_slice text, struct tide_arena *arena,
                              struct tide__keys *out, struct tide_diag *diag)
{
    BIO *bio = BIO_new_mem_buf(text.ptr, (int)text.len);
    EVP_PKEY *key = bio == NULL ? NULL : PEM_read_bio_PUBKEY(bio, NULL, NULL, NULL);

    BIO_free(bio);
    ERR_clear_error();
    if (key == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "no public key in PEM");
    out->list = tide_arena_new_array(arena, 1, sizeof(*out->list));
    if (out->list == NULL) {
        EVP_PKEY_free(key);
        return TIDE_ERR_NO_MEMORY;
    }
    out->list[out->count++].public_key = key;
    return TIDE_OK;
}

enum tide_err tide__keys_read(struct tide_slice text, struct tide_arena *arena,
                              struct tide__keys *out, struct tide_diag *diag)
{
    const struct tide_slice begin = tide_slice_trim(text);
    json_error_t where;
    json_t *root;
    enum tide_err err;

    *out = (struct tide__keys){0};
    if (tide_slice_starts(begin, TIDE_SLICE("-----BEGIN")))
        return read_pem(begin, arena, out, diag);
    root = json_loadb((const char *)text.ptr, text.len, JSON_REJECT_DUPLICATES, &where);
    if (root == NULL)
        /* The text of the error would repeat a part of the file, perhaps a secret. */
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%d:%d: neither PEM nor JSON", where.line,
                             where.column);
    err = read_set(root, arena, out, diag);
    json_decref(root);
    return err;
}

void tide__keys_deinit(struct tide__keys *keys)
{
    for (size_t i = 0; i < keys->count; i++)
        EVP_PKEY_free(keys->list[i].public_key);
    keys->count = 0;
}

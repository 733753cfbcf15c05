/* Checks signed tokens. Sources: RFC 7519 (JSON Web Token), RFC 7515, RFC 8725 (best practices).
 * The kind of a key decides about the algorithm, and the token only names it: so a token can
 * neither go without a signature nor use a public key as a secret. */
#include "auth_private.h"

#include "tide/labels/policy.h"
#include "tide/tenant/tenant.h"

#include <jansson.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/hmac.h>

#define TOKEN_BYTES_MAX 16384u
/* Maximum number of tenants in one token. */
#define TENANTS_MAX 1000u
/* Deepest nesting of JSON. The parser recurses, and reads a token before its signature is known. */
#define DEPTH_MAX 32
/* Clocks may differ by this much. */
#define CLOCK_SKEW_S 10
#define RECHECK_S 3600
/* A provider can withdraw a key without a change of the file, which would empty the login cache. */
#define PROVIDER_RECHECK_S 60

struct token {
    struct tide_slice signed_text; /* Header and claims as they came. */
    struct tide_slice signature;
    json_t *header, *claims;
};

static enum tide_err denied(struct tide_diag *diag, const char *why)
{
    return tide_diag_err(diag, TIDE_ERR_DENIED, "the token is not accepted: %s", why);
}

static bool is_too_deep(struct tide_slice json)
{
    bool in_string = false;
    int depth = 0;

    for (size_t i = 0; i < json.len && depth <= DEPTH_MAX; i++) {
        const uint8_t c = json.ptr[i];

        if (c == '"')
            in_string = !in_string;
        else if (in_string)
            i += c == '\\';
        else
            depth += (c == '[' || c == '{') - (c == ']' || c == '}');
    }
    return depth > DEPTH_MAX;
}

static json_t *decode(struct tide_slice text, struct tide_arena *arena)
{
    struct tide_slice json;
    json_t *value;

    if (!tide__base64url(text, arena, &json) || is_too_deep(json))
        return NULL;
    value = json_loadb((const char *)json.ptr, json.len, JSON_REJECT_DUPLICATES, NULL);
    if (json_is_object(value))
        return value;
    json_decref(value);
    return NULL;
}

/* Takes a token apart: HEADER.CLAIMS.SIGNATURE. */
static bool parse(struct tide_slice text, struct tide_arena *arena, struct token *out)
{
    const uint8_t *dot = text.len > 0 ? memchr(text.ptr, '.', text.len) : NULL;
    const size_t header = dot != NULL ? (size_t)(dot - text.ptr) : 0;
    const uint8_t *second = dot != NULL ? memchr(dot + 1, '.', text.len - header - 1) : NULL;

    if (second == NULL)
        return false;
    out->signed_text = (struct tide_slice){text.ptr, (size_t)(second - text.ptr)};
    out->header = decode((struct tide_slice){text.ptr, header}, arena);
    out->claims = decode((struct tide_slice){dot + 1, (size_t)(second - dot - 1)}, arena);
    return out->header != NULL && out->claims != NULL &&
           tide__base64url((struct tide_slice){second + 1, text.len - out->signed_text.len - 1},
                           arena, &out->signature);
}

/* ---- Signatures ---- */

static const char *algorithm_of(const struct tide__key *key)
{
    if (key->public_key == NULL)
        return "HS256";
    switch (EVP_PKEY_get_base_id(key->public_key)) {
    case EVP_PKEY_RSA:
        return "RS256";
    case EVP_PKEY_EC:
        return EVP_PKEY_get_bits(key->public_key) == 256 ? "ES256" : "";
    case EVP_PKEY_ED25519:
        return "EdDSA";
    default:
        return "";
    }
}

/* Converts a signature of ES256 to the form that OpenSSL reads. Returns its length, or 0. */
static size_t ecdsa_der(struct tide_slice raw, uint8_t **out)
{
    ECDSA_SIG *signature = raw.len == 64 ? ECDSA_SIG_new() : NULL;
    BIGNUM *r = signature == NULL ? NULL : BN_bin2bn(raw.ptr, 32, NULL);
    BIGNUM *s = signature == NULL ? NULL : BN_bin2bn(raw.ptr + 32, 32, NULL);
    int len = 0;

    if (r != NULL && s != NULL && ECDSA_SIG_set0(signature, r, s) == 1) {
        len = i2d_ECDSA_SIG(signature, out);
    } else {
        BN_free(r);
        BN_free(s);
    }
    ECDSA_SIG_free(signature);
    return len > 0 ? (size_t)len : 0;
}

static bool verify_public(EVP_PKEY *key, const struct token *token)
{
    const int kind = EVP_PKEY_get_base_id(key);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    struct tide_slice signature = token->signature;
    uint8_t *der = NULL;
    bool good;

    if (kind == EVP_PKEY_EC) {
        signature.len = ecdsa_der(token->signature, &der);
        signature.ptr = der;
    }
    good = context != NULL && signature.len > 0 &&
           EVP_DigestVerifyInit(context, NULL, kind == EVP_PKEY_ED25519 ? NULL : EVP_sha256(), NULL,
                                key) == 1 &&
           EVP_DigestVerify(context, signature.ptr, signature.len, token->signed_text.ptr,
                            token->signed_text.len) == 1;
    OPENSSL_free(der);
    EVP_MD_CTX_free(context);
    ERR_clear_error();
    return good;
}

static bool verify_secret(struct tide_slice secret, const struct token *token)
{
    uint8_t sum[TIDE__DIGEST_BYTES];
    unsigned len = 0;

    return HMAC(EVP_sha256(), secret.ptr, (int)secret.len, token->signed_text.ptr,
                token->signed_text.len, sum, &len) != NULL &&
           token->signature.len == len && CRYPTO_memcmp(sum, token->signature.ptr, len) == 0;
}

/* Returns whether one of the keys has signed the token. */
static bool is_signed(const struct tide__keys *keys, const struct token *token)
{
    const char *algorithm = json_string_value(json_object_get(token->header, "alg"));
    const char *id = json_string_value(json_object_get(token->header, "kid"));

    /* "crit" names extensions that must be understood (RFC 7515, section 4.1.11). */
    if (algorithm == NULL || json_object_get(token->header, "crit") != NULL)
        return false;
    for (size_t i = 0; i < keys->count; i++) {
        const struct tide__key *key = &keys->list[i];

        if (strcmp(algorithm_of(key), algorithm) != 0 ||
            (id != NULL && key->id.len > 0 && !tide_slice_eq(key->id, tide_slice_str(id))))
            continue;
        if (key->public_key != NULL ? verify_public(key->public_key, token)
                                    : verify_secret(key->secret, token))
            return true;
    }
    return false;
}

/* Returns the algorithm of a token if it is a standard one that no key of ours has, or NULL. Other
 * names are not repeated, because anybody can choose them. */
static const char *unsupported_algorithm(const struct token *token)
{
    static const char *const names[] = {"HS384", "HS512", "RS384", "RS512",  "PS256",   "PS384",
                                        "PS512", "ES384", "ES512", "ES256K", "Ed25519", "Ed448"};
    const char *algorithm = json_string_value(json_object_get(token->header, "alg"));

    for (size_t i = 0; algorithm != NULL && i < sizeof(names) / sizeof(names[0]); i++)
        if (strcmp(algorithm, names[i]) == 0)
            return names[i];
    return NULL;
}

/* ---- Claims ---- */

static struct tide_slice text_of(const json_t *value)
{
    return json_is_string(value) ? (struct tide_slice){(const uint8_t *)json_string_value(value),
                                                       json_string_length(value)}
                                 : (struct tide_slice){NULL, 0};
}

static const json_t *claim_named(const json_t *claims, struct tide_slice name)
{
    return name.len == 0 ? NULL : json_object_getn(claims, (const char *)name.ptr, name.len);
}

/* Returns whether a claim is this text, or a list that has it. */
static bool has_text(const json_t *claim, struct tide_slice text)
{
    bool has = tide_slice_eq(text_of(claim), text);

    for (size_t i = 0; i < json_array_size(claim); i++)
        has = has || tide_slice_eq(text_of(json_array_get(claim, i)), text);
    return has && text.len > 0; /* A value that is not a text is read as an empty text. */
}

/* Returns why the claims are wrong, or NULL. */
static const char *check_claims(const struct tide__jwt_settings *settings, const json_t *claims,
                                int64_t now_s)
{
    const json_t *expires = json_object_get(claims, "exp"),
                 *begins = json_object_get(claims, "nbf");
    const json_t *audience = json_object_get(claims, "aud");

    if (!json_is_number(expires))
        return "it has no expiration time (exp)";
    if (json_number_value(expires) <= (double)now_s)
        return "it has expired (exp)";
    if (begins != NULL &&
        (!json_is_number(begins) || json_number_value(begins) > (double)now_s + CLOCK_SKEW_S))
        return "it is not valid yet (nbf)";
    if (settings->issuer.len > 0 && !has_text(json_object_get(claims, "iss"), settings->issuer))
        return "it is from another issuer (iss)";
    if ((settings->audience.len > 0 || audience != NULL) && !has_text(audience, settings->audience))
        return "it is for another audience (aud)";
    if (settings->group.len > 0 &&
        !has_text(claim_named(claims, settings->groups_claim), settings->group))
        return "its user is in none of the configured groups";
    return NULL;
}

/* Gets the words of a claim: a list of texts, or a text with blanks between them. */
static bool words_of(const json_t *claim, struct tide_arena *arena, struct tide_yaml_strings *out)
{
    struct tide_slice text = text_of(claim);

    out->count = 0;
    out->list = tide_arena_new_array(arena, TENANTS_MAX, sizeof(*out->list));
    if (out->list == NULL || json_array_size(claim) > TENANTS_MAX)
        return false;
    for (size_t i = 0; i < json_array_size(claim); i++)
        out->list[out->count++] = text_of(json_array_get(claim, i));
    while (text.len > 0 && out->count < TENANTS_MAX) {
        const uint8_t *blank = memchr(text.ptr, ' ', text.len);
        const size_t len = blank != NULL ? (size_t)(blank - text.ptr) : text.len;

        if (len > 0)
            out->list[out->count++] = (struct tide_slice){text.ptr, len};
        text =
            (struct tide_slice){text.ptr + len + (blank != NULL), text.len - len - (blank != NULL)};
    }
    return text.len == 0;
}

/* Appends the policy in a claim, which is one selector or a list of them. */
static enum tide_err encode_claim(const json_t *claim, struct tide_arena *arena,
                                  struct tide_buf *out, struct tide_diag *diag)
{
    const size_t count = json_is_array(claim) ? json_array_size(claim) : 1;
    struct tide_slice *selectors = tide_arena_new_array(arena, count + 1, sizeof(*selectors));
    struct tide_diag why = {{0}};
    enum tide_err err;

    if (selectors == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++)
        selectors[i] = text_of(json_is_array(claim) ? json_array_get(claim, i) : claim);
    err = tide_policy_encode(selectors, count, out, &why);
    return err == TIDE_ERR_INVALID ? denied(diag, why.text) : err;
}

/* Gets the policy of a token, which is empty if its entry restricts nobody. */
static enum tide_err policy_of(const struct tide__jwt_settings *settings, const json_t *claims,
                               struct tide_arena *arena, struct tide_slice *out,
                               struct tide_diag *diag)
{
    const json_t *claim = claim_named(claims, settings->selectors_claim);
    struct tide_buf encoded = {0};
    enum tide_err err;

    *out = settings->selectors;
    if (claim == NULL && settings->selectors_claim.len > 0 && settings->selectors.len == 0)
        return denied(diag, "it has no selectors");
    if (claim == NULL)
        return TIDE_OK;
    err = encode_claim(claim, arena, &encoded, diag);
    if (err == TIDE_OK) {
        *out = tide_arena_copy(arena, tide_buf_view(&encoded));
        err = out->ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    tide_buf_deinit(&encoded);
    return err;
}

/* Makes the identity that the claims describe. */
static enum tide_err identify(const struct tide__jwt_settings *settings, const json_t *claims,
                              struct tide_arena *arena, struct tide_identity **out,
                              struct tide_diag *diag)
{
    const struct tide_slice name = text_of(claim_named(claims, settings->username_claim));
    const struct tide_slice subject = name.len > 0 ? name : text_of(json_object_get(claims, "sub"));
    struct tide_yaml_strings tenants = settings->tenants, words;
    uint32_t rights = settings->rights;
    struct tide_slice policy = {NULL, 0};
    const enum tide_err err = policy_of(settings, claims, arena, &policy, diag);
    const json_t *claim;

    if (err != TIDE_OK)
        return err;
    claim = claim_named(claims, settings->tenants_claim);
    if (claim != NULL && !words_of(claim, arena, &tenants))
        return denied(diag, "it has too many tenants");
    for (size_t i = 0; i < tenants.count; i++)
        if (!tide_slice_eq(tenants.list[i], TIDE_SLICE("*")) &&
            tide_tenant_check("", tenants.list[i], NULL) != TIDE_OK)
            return denied(diag, "it has an invalid tenant");
    claim = claim_named(claims, settings->rights_claim);
    if (claim != NULL) {
        rights = 0;
        if (!words_of(claim, arena, &words))
            return denied(diag, "it has too many rights");
        for (size_t i = 0; i < words.count; i++) /* Others may be meant for other services. */
            (void)tide__right_add(words.list[i], &rights);
    }
    if (policy.len > 0)
        rights &= TIDE_RIGHT_READ;
    if (tenants.count == 0 || rights == 0)
        return denied(diag, tenants.count == 0 ? "it has no tenants" : "it has no rights");
    *out = tide__identity_new(
        tide_slice_cut_utf8(subject.len > 0 ? subject : TIDE_SLICE("token"), 256), rights, &tenants,
        policy);
    return *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* Returns for how long the result holds. A token that is valid for long is checked again. */
static int64_t valid_for(const json_t *expires, int64_t now_s)
{
    const double left_s = json_number_value(expires) - (double)now_s;

    return left_s < RECHECK_S ? (int64_t)left_s : RECHECK_S;
}

static enum tide_err check_provider_keys(struct tide__provider *provider, const struct token *token)
{
    const struct tide__keys *keys = tide__provider_lock(provider);
    const enum tide_err err = keys->count == 0         ? TIDE_ERR_UNAVAILABLE
                              : is_signed(keys, token) ? TIDE_OK
                                                       : TIDE_ERR_DENIED;

    tide__provider_unlock(provider);
    return err;
}

static bool names_provider(const struct tide__issuer *issuer, const struct token *token)
{
    return issuer->provider != NULL &&
           has_text(json_object_get(token->claims, "iss"), issuer->settings->issuer);
}

static enum tide_err check_signature(const struct tide__issuer *issuer, const struct token *token)
{
    if (issuer->provider == NULL)
        return is_signed(&issuer->keys, token) ? TIDE_OK : TIDE_ERR_DENIED;
    if (!names_provider(issuer, token))
        return TIDE_ERR_DENIED;
    if (check_provider_keys(issuer->provider, token) == TIDE_OK)
        return TIDE_OK;
    tide__provider_refresh(issuer->provider); /* It may have rotated its keys. */
    return check_provider_keys(issuer->provider, token);
}

/* Appends the policy that the entry of a further group gives a token, if it holds for all tenants
 * of the identity. An entry without selectors adds nothing, so it never lifts a restriction. */
static enum tide_err append_policy(const struct tide__issuer *issuer, const struct token *token,
                                   const struct tide_identity *identity, struct tide_arena *arena,
                                   int64_t now_s, struct tide_buf *policies)
{
    struct tide_identity *other = NULL;
    enum tide_err err;

    if (issuer->settings->group.len == 0 ||
        check_claims(issuer->settings, token->claims, now_s) != NULL ||
        check_signature(issuer, token) != TIDE_OK)
        return TIDE_OK;
    err = identify(issuer->settings, token->claims, arena, &other, NULL);
    if (err == TIDE_OK && tide__identity_has_tenants_of(other, identity))
        tide_buf_slice(policies, other->policy);
    tide_identity_unref(other);
    return err == TIDE_ERR_DENIED ? TIDE_OK : err;
}

/* Lets a restricted member of a group also see what its groups in the later entries may see. After
 * an error, *identity is NULL. */
static enum tide_err add_further_groups(const struct tide__issuer *later, size_t count,
                                        const struct token *token, struct tide_arena *arena,
                                        int64_t now_s, struct tide_identity **identity,
                                        struct tide_diag *diag)
{
    struct tide_identity *first = *identity;
    struct tide_buf policies = {0}, all = {0};
    struct tide_diag why = {{0}};
    enum tide_err err = TIDE_OK;

    tide_buf_slice(&policies, first->policy);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = append_policy(&later[i], token, first, arena, now_s, &policies);
    if (err == TIDE_OK)
        err = tide_buf_ok(&policies);
    if (err == TIDE_OK && policies.len == first->policy.len) {
        tide_buf_deinit(&policies);
        return TIDE_OK;
    }
    if (err == TIDE_OK)
        err = tide_policy_union(tide_buf_view(&policies), &all, &why);
    *identity = err == TIDE_OK ? tide__identity_with_policy(first, tide_buf_view(&all)) : NULL;
    if (err == TIDE_OK && *identity == NULL)
        err = TIDE_ERR_NO_MEMORY;
    tide_identity_unref(first);
    tide_buf_deinit(&policies);
    tide_buf_deinit(&all);
    return err == TIDE_ERR_INVALID ? denied(diag, why.text) : err;
}

static enum tide_err check(const struct tide__issuer *issuers, size_t count,
                           const struct token *token, struct tide_arena *arena, int64_t now_s,
                           struct tide__jwt_result *out, struct tide_diag *diag)
{
    const char *why = "none of the configured keys has signed it";
    bool lacks_keys = false;

    for (size_t i = 0; i < count; i++) {
        enum tide_err err = check_signature(&issuers[i], token);

        out->names_provider = out->names_provider || names_provider(&issuers[i], token);
        lacks_keys = lacks_keys || err == TIDE_ERR_UNAVAILABLE;
        if (err != TIDE_OK)
            continue;
        out->is_signed = true;
        why = check_claims(issuers[i].settings, token->claims, now_s);
        if (why != NULL)
            continue;
        out->valid_s = valid_for(json_object_get(token->claims, "exp"), now_s);
        if (issuers[i].provider != NULL && out->valid_s > PROVIDER_RECHECK_S)
            out->valid_s = PROVIDER_RECHECK_S;
        err = identify(issuers[i].settings, token->claims, arena, &out->identity, diag);
        if (err != TIDE_OK || out->identity->policy.len == 0 || issuers[i].settings->group.len == 0)
            return err;
        return add_further_groups(&issuers[i + 1], count - i - 1, token, arena, now_s,
                                  &out->identity, diag);
    }
    if (unsupported_algorithm(token) != NULL)
        return tide_diag_err(diag, TIDE_ERR_DENIED,
                             "the token is not accepted: its algorithm %s is not supported, only "
                             "RS256, ES256, EdDSA and HS256 are",
                             unsupported_algorithm(token));
    if (lacks_keys)
        return tide_diag_err(
            diag, TIDE_ERR_UNAVAILABLE,
            "the keys of the OpenID provider are not known yet; the log has the reason");
    return denied(diag, why);
}

enum tide_err tide__jwt_check(const struct tide__issuer *issuers, size_t count,
                              struct tide_slice text, int64_t now_s, struct tide__jwt_result *out,
                              struct tide_diag *diag)
{
    struct tide_arena *arena;
    struct token token = {0};
    enum tide_err err;

    *out = (struct tide__jwt_result){.is_signed = false};
    if (text.len > TOKEN_BYTES_MAX)
        return denied(diag, "it is too long");
    arena = tide_arena_new(0);
    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = parse(text, arena, &token)
              ? check(issuers, count, &token, arena, now_s, out, diag)
              : denied(diag, "it is neither a user's bearer_token nor a JSON Web Token");
    json_decref(token.header);
    json_decref(token.claims);
    tide_arena_free(arena);
    return err;
}

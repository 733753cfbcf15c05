#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <openssl/core_names.h>
#include <openssl/ec.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <stdio.h>

#include "tide/base/mem.h"

#include "auth_private.h"

#define NOW_S 1700000000
#define CLAIMS "\"sub\":\"ann\",\"tenants\":[\"a\",\"b\"],\"rights\":\"read write openid\""
#define GOOD "{\"exp\":1700000100," CLAIMS "}"

static struct tide_arena *arena;
static EVP_PKEY *rsa, *ec, *ed;
static const struct tide_slice secret = {(const uint8_t *)"0123456789abcdef0123456789abcdef", 32};
static struct tide__jwt_settings settings;
static struct tide__issuer issuer;
static struct tide__jwt_result verdict;
static struct tide_diag diag;

/* ---- Making tokens ---- */

static void encode(struct tide_slice bytes, struct tide_buf *out)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    uint32_t bits = 0, count = 0;

    for (size_t i = 0; i < bytes.len; i++) {
        bits = bits << 8 | bytes.ptr[i];
        for (count += 8; count >= 6; count -= 6)
            tide_buf_byte(out, (uint8_t)digits[bits >> (count - 6) & 63]);
    }
    if (count > 0)
        tide_buf_byte(out, (uint8_t)digits[bits << (6 - count) & 63]);
}

/* Converts a signature of OpenSSL to the 64 bytes of ES256. */
static size_t raw_ecdsa(const uint8_t *der, size_t len, uint8_t out[64])
{
    ECDSA_SIG *signature = d2i_ECDSA_SIG(NULL, &der, (long)len);

    assert_int_equal(BN_bn2binpad(ECDSA_SIG_get0_r(signature), out, 32), 32);
    assert_int_equal(BN_bn2binpad(ECDSA_SIG_get0_s(signature), out + 32, 32), 32);
    ECDSA_SIG_free(signature);
    return 64;
}

static struct tide_slice sign(EVP_PKEY *key, struct tide_slice text)
{
    uint8_t *out = tide_arena_alloc(arena, 512), der[512];
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    size_t len = 512;
    unsigned hmac_len;

    if (key == NULL) {
        HMAC(EVP_sha256(), secret.ptr, (int)secret.len, text.ptr, text.len, out, &hmac_len);
        len = hmac_len;
    } else {
        assert_int_equal(
            EVP_DigestSignInit(context, NULL, key == ed ? NULL : EVP_sha256(), NULL, key), 1);
        assert_int_equal(EVP_DigestSign(context, key == ec ? der : out, &len, text.ptr, text.len),
                         1);
        if (key == ec)
            len = raw_ecdsa(der, len, out);
    }
    EVP_MD_CTX_free(context);
    return (struct tide_slice){out, len};
}

/* Returns a token with this header and these claims, signed by the key; NULL is the secret. */
static struct tide_slice token(const char *header, const char *claims, EVP_PKEY *key)
{
    struct tide_buf text = {0};
    struct tide_slice out;

    encode(tide_slice_str(header), &text);
    tide_buf_byte(&text, '.');
    encode(tide_slice_str(claims), &text);
    out = sign(key, tide_buf_view(&text));
    tide_buf_byte(&text, '.');
    encode(out, &text);
    out = tide_arena_copy(arena, tide_buf_view(&text));
    tide_buf_deinit(&text);
    return out;
}

/* ---- The key set ---- */

static void add_number(EVP_PKEY *key, const char *name, const char *param, struct tide_buf *json)
{
    BIGNUM *number = NULL;
    uint8_t bytes[512];

    assert_int_equal(EVP_PKEY_get_bn_param(key, param, &number), 1);
    tide_buf_printf(json, ",\"%s\":\"", name);
    encode((struct tide_slice){bytes, (size_t)BN_bn2bin(number, bytes)}, json);
    tide_buf_str(json, "\"");
    BN_free(number);
}

static void read_set(void)
{
    struct tide_buf json = {0};
    uint8_t bytes[65];
    size_t len = sizeof(bytes);

    tide_buf_str(&json, "{\"keys\":[{\"kty\":\"RSA\",\"kid\":\"r\"");
    add_number(rsa, "n", OSSL_PKEY_PARAM_RSA_N, &json);
    add_number(rsa, "e", OSSL_PKEY_PARAM_RSA_E, &json);
    assert_int_equal(EVP_PKEY_get_octet_string_param(ec, OSSL_PKEY_PARAM_ENCODED_PUBLIC_KEY, bytes,
                                                     sizeof(bytes), &len),
                     1);
    tide_buf_str(&json, "},{\"kty\":\"EC\",\"crv\":\"P-256\",\"x\":\"");
    encode((struct tide_slice){bytes + 1, 32}, &json);
    tide_buf_str(&json, "\",\"y\":\"");
    encode((struct tide_slice){bytes + 33, 32}, &json);
    len = 32;
    assert_int_equal(EVP_PKEY_get_raw_public_key(ed, bytes, &len), 1);
    tide_buf_str(&json, "\"},{\"kty\":\"OKP\",\"crv\":\"Ed25519\",\"x\":\"");
    encode((struct tide_slice){bytes, 32}, &json);
    tide_buf_str(&json, "\"},{\"kty\":\"oct\",\"k\":\"");
    encode(secret, &json);
    tide_buf_str(&json, "\"},{\"kty\":\"other\"}]}");
    if (tide__keys_read(tide_buf_view(&json), arena, &issuer.keys, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    assert_int_equal(issuer.keys.count, 4);
    tide_buf_deinit(&json);
}

static int setup(void **state)
{
    (void)state;
    rsa = EVP_RSA_gen(2048);
    ec = EVP_EC_gen("P-256");
    ed = EVP_PKEY_Q_keygen(NULL, NULL, "ED25519");
    arena = tide_arena_new(0);
    settings = (struct tide__jwt_settings){.tenants_claim = TIDE_SLICE("tenants"),
                                           .rights_claim = TIDE_SLICE("rights")};
    issuer.settings = &settings;
    read_set();
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    tide_identity_unref(verdict.identity);
    verdict.identity = NULL;
    tide__keys_deinit(&issuer.keys);
    EVP_PKEY_free(rsa);
    EVP_PKEY_free(ec);
    EVP_PKEY_free(ed);
    tide_arena_free(arena);
    assert_int_equal(tide_test_mem_live(), 0);
    return 0;
}

static enum tide_err check(struct tide_slice text)
{
    tide_identity_unref(verdict.identity);
    diag.text[0] = '\0';
    return tide__jwt_check(&issuer, 1, text, NOW_S, &verdict, &diag);
}

static void expect_denied(struct tide_slice text, const char *why)
{
    assert_int_equal(check(text), TIDE_ERR_DENIED);
    if (strstr(diag.text, why) == NULL)
        fail_msg("\"%s\" does not say \"%s\"", diag.text, why);
}

/* ---- Tests ---- */

static void test_jwt__checks_each_algorithm(void **state)
{
    struct tide_slice tenant;

    (void)state;
    assert_int_equal(check(token("{\"alg\":\"RS256\",\"kid\":\"r\"}", GOOD, rsa)), TIDE_OK);
    assert_int_equal(check(token("{\"alg\":\"ES256\"}", GOOD, ec)), TIDE_OK);
    assert_int_equal(check(token("{\"alg\":\"EdDSA\"}", GOOD, ed)), TIDE_OK);
    assert_int_equal(check(token("{\"alg\":\"HS256\"}", GOOD, NULL)), TIDE_OK);
    assert_int_equal(verdict.valid_s, 100);
    assert_true(tide_slice_eq(tide_identity_name(verdict.identity), TIDE_SLICE("ann")));
    assert_true(tide_identity_has_right(verdict.identity, TIDE_RIGHT_WRITE));
    assert_false(tide_identity_has_right(verdict.identity, TIDE_RIGHT_ADMIN));
    assert_int_equal(tide_auth_tenant(verdict.identity, TIDE_SLICE("b"), false, &tenant, NULL),
                     TIDE_OK);
}

static void test_jwt__takes_no_other_signature(void **state)
{
    struct tide_slice good = token("{\"alg\":\"RS256\"}", GOOD, rsa), none;
    EVP_PKEY *stranger = EVP_EC_gen("P-256");
    EVP_PKEY *own = ec;

    (void)state;
    expect_denied(token("{\"alg\":\"none\"}", GOOD, rsa), "none of the configured keys");
    expect_denied(token("{\"alg\":\"HS256\"}", GOOD, rsa), "none of the configured keys");
    expect_denied(token("{\"alg\":\"RS256\"}", GOOD, NULL), "none of the configured keys");
    expect_denied(token("{\"alg\":\"RS256\",\"kid\":\"x\"}", GOOD, rsa), "none of the configured");
    expect_denied(token("{\"alg\":\"RS256\",\"crit\":[\"b64\"]}", GOOD, rsa), "none of the conf");
    expect_denied(token("{}", GOOD, rsa), "none of the configured keys");
    ec = stranger;
    expect_denied(token("{\"alg\":\"ES256\"}", GOOD, ec), "none of the configured keys");
    ec = own;
    EVP_PKEY_free(stranger);
    /* Without a signature, and with one that is changed. */
    none = (struct tide_slice){good.ptr, good.len - 342};
    assert_int_equal(none.ptr[none.len - 1], '.');
    expect_denied(none, "none of the configured keys");
    ((uint8_t *)(uintptr_t)good.ptr)[good.len - 100] ^= 1;
    expect_denied(good, "");
    expect_denied(TIDE_SLICE("a.b.c"), "nor a JSON Web Token");
    expect_denied(TIDE_SLICE(".."), "nor a JSON Web Token");
    expect_denied(TIDE_SLICE("abc"), "nor a JSON Web Token");
    assert_false(verdict.is_signed);
}

static void test_jwt__checks_claims(void **state)
{
    static const struct {
        const char *claims, *told;
    } cases[] = {
        {"{" CLAIMS "}", "(exp)"},
        {"{\"exp\":1699999999," CLAIMS "}", "expired"},
        {"{\"exp\":\"1700000100\"," CLAIMS "}", "(exp)"},
        {"{\"exp\":1700000100,\"nbf\":1700000050," CLAIMS "}", "(nbf)"},
        {"{\"exp\":1700000100,\"aud\":\"other\",\"iss\":\"me\"," CLAIMS "}", "(aud)"},
        {"{\"exp\":1700000100,\"aud\":\"us\",\"iss\":\"you\"," CLAIMS "}", "(iss)"},
        {"{\"exp\":1700000100,\"aud\":\"us\"," CLAIMS "}", "(iss)"},
        {"{\"exp\":1700000100,\"aud\":\"us\",\"iss\":\"me\",\"rights\":[\"read\"]}", "tenants"},
        {"{\"exp\":1700000100,\"aud\":\"us\",\"iss\":\"me\",\"tenants\":\"a\"}", "rights"},
        {"{\"exp\":1700000100,\"aud\":\"us\",\"iss\":\"me\",\"tenants\":\"a/b\"}", "tenant"},
    };

    (void)state;
    expect_denied(
        token("{\"alg\":\"HS256\"}", "{\"exp\":1700000100,\"aud\":\"x\"," CLAIMS "}", NULL),
        "(aud)"); /* It is meant for another service. */
    expect_denied(
        token("{\"alg\":\"HS256\"}", "{\"exp\":1700000100,\"aud\":[\"x\",null]," CLAIMS "}", NULL),
        "(aud)");
    settings.issuer = TIDE_SLICE("me");
    settings.audience = TIDE_SLICE("us");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        expect_denied(token("{\"alg\":\"HS256\"}", cases[i].claims, NULL), cases[i].told);
    assert_true(verdict.is_signed);
    assert_int_equal(
        check(token("{\"alg\":\"HS256\"}",
                    "{\"exp\":1e300,\"aud\":[\"x\",\"us\"],\"iss\":\"me\"," CLAIMS "}", NULL)),
        TIDE_OK);
    assert_int_equal(verdict.valid_s, 3600);
}

static void test_jwt__names_an_unsupported_algorithm(void **state)
{
    (void)state;
    expect_denied(token("{\"alg\":\"PS256\"}", GOOD, rsa), "algorithm PS256 is not supported");
    expect_denied(token("{\"alg\":\"ES384\"}", GOOD, ec), "algorithm ES384 is not supported");
}

static void test_keys__skips_an_unreadable_key_and_reads_a_padded_one(void **state)
{
    const struct tide_slice set =
        TIDE_SLICE("{\"keys\":[{\"kty\":\"RSA\",\"n\":\"?\"},{\"kty\":\"oct\",\"k\":\"c2hvcnQ\"},"
                   "{\"kty\":\"oct\",\"k\":\"MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=\"}]}");

    (void)state;
    tide__keys_deinit(&issuer.keys);
    assert_int_equal(tide__keys_read(set, arena, &issuer.keys, &diag), TIDE_OK);
    assert_int_equal(issuer.keys.count, 1);
    assert_int_equal(check(token("{\"alg\":\"HS256\"}", GOOD, NULL)), TIDE_OK);
}

static void test_keys__reads_pem_and_refuses_others(void **state)
{
    static const char *const wrong[] = {
        "", "{}", "[]", "{\"keys\":[{\"kty\":\"oct\",\"k\":\"c2hvcnQ\"}]}",
        "{\"keys\":[{\"kty\":\"RSA\",\"n\":\"AQAB\"}]}",
        "{\"keys\":[{\"kty\":\"EC\",\"crv\":\"P-256\",\"x\":\"AQAB\",\"y\":\"AQAB\"}]}",
        "-----BEGIN PUBLIC KEY-----\nAQAB\n-----END PUBLIC KEY-----\n",
        /* The file of secret_file by mistake, and a set without a colon. */
        "hunter2", "{\"keys\":[{\"kty\":\"oct\",\"k\" \"hunter2\"}]}"};
    BIO *bio = BIO_new(BIO_s_mem());
    char *text;
    long len;

    (void)state;
    tide__keys_deinit(&issuer.keys);
    PEM_write_bio_PUBKEY(bio, ec);
    len = BIO_get_mem_data(bio, &text);
    assert_int_equal(tide__keys_read((struct tide_slice){(const uint8_t *)text, (size_t)len}, arena,
                                     &issuer.keys, &diag),
                     TIDE_OK);
    BIO_free(bio);
    assert_int_equal(check(token("{\"alg\":\"ES256\",\"kid\":\"any\"}", GOOD, ec)), TIDE_OK);
    expect_denied(token("{\"alg\":\"RS256\"}", GOOD, rsa), "none of the configured keys");
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        struct tide__keys keys;

        diag.text[0] = '\0';
        assert_int_equal(tide__keys_read(tide_slice_str(wrong[i]), arena, &keys, &diag),
                         TIDE_ERR_INVALID);
        if (strstr(diag.text, "hunter") != NULL)
            fail_msg("a secret is told: %s", diag.text);
        tide__keys_deinit(&keys);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_jwt__checks_each_algorithm, setup, teardown),
        cmocka_unit_test_setup_teardown(test_jwt__takes_no_other_signature, setup, teardown),
        cmocka_unit_test_setup_teardown(test_jwt__checks_claims, setup, teardown),
        cmocka_unit_test_setup_teardown(test_jwt__names_an_unsupported_algorithm, setup, teardown),
        cmocka_unit_test_setup_teardown(test_keys__skips_an_unreadable_key_and_reads_a_padded_one,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_keys__reads_pem_and_refuses_others, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

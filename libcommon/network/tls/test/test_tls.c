/* The certificates are made in memory. Handshakes are tested with the users of this library. */
#include "tide/tls/tls.h"

#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <unistd.h>

/* A certificate that is signed with its own key. */
struct identity {
    char cert[1024], key[512], encrypted_key[1024];
};

static struct identity alice, bob;
static char both[2048]; /* The certificate of Alice, then that of Bob. */
static char path[] = "/tmp/tide-tls-XXXXXX";

static void take_text(BIO *written, char *out, size_t bytes)
{
    assert_in_range(BIO_read(written, out, (int)bytes), 1, bytes - 1);
}

static void identity_make(const char *name, struct identity *out)
{
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
    X509 *cert = X509_new();
    BIO *written = BIO_new(BIO_s_mem());
    char pass_phrase[] = "hunter2";

    X509_NAME_add_entry_by_txt(X509_get_subject_name(cert), "CN", MBSTRING_ASC,
                               (const unsigned char *)name, -1, -1, 0);
    X509_set_issuer_name(cert, X509_get_subject_name(cert));
    X509_gmtime_adj(X509_getm_notBefore(cert), 0);
    X509_gmtime_adj(X509_getm_notAfter(cert), 3600);
    X509_set_pubkey(cert, key);
    X509_sign(cert, key, EVP_sha256());
    PEM_write_bio_X509(written, cert);
    take_text(written, out->cert, sizeof(out->cert));
    PEM_write_bio_PrivateKey(written, key, NULL, NULL, 0, NULL, NULL);
    take_text(written, out->key, sizeof(out->key));
    PEM_write_bio_PrivateKey(written, key, EVP_aes_128_cbc(), NULL, 0, NULL, pass_phrase);
    take_text(written, out->encrypted_key, sizeof(out->encrypted_key));
    BIO_free(written);
    X509_free(cert);
    EVP_PKEY_free(key);
}

static int start(void **state)
{
    (void)state;
    identity_make("alice", &alice);
    identity_make("bob", &bob);
    snprintf(both, sizeof(both), "%s%s", alice.cert, bob.cert);
    return close(mkstemp(path));
}

static int stop(void **state)
{
    (void)state;
    return unlink(path);
}

static struct tide_tls_config inline_config(const char *ca, const char *cert, const char *key)
{
    return (struct tide_tls_config){.ca.text = tide_slice_str(ca),
                                    .cert.text = tide_slice_str(cert),
                                    .key.text = tide_slice_str(key)};
}

/* Returns a configuration whose CA is a file with this text. */
static struct tide_tls_config config_with_ca_file(const char *text)
{
    struct tide_tls_config config = inline_config("", alice.cert, alice.key);
    FILE *file = fopen(path, "w");

    assert_non_null(file);
    fputs(text, file);
    assert_int_equal(fclose(file), 0);
    config.ca.path = tide_slice_str(path);
    return config;
}

static void test_tls_load__names_the_key_that_is_wrong(void **state)
{
    static const struct {
        const char *ca, *cert, *key, *told;
    } cases[] = {
        {alice.key, alice.cert, alice.key, "client_ca: no certificate in PEM"},
        {"", alice.key, alice.key, "cert: no certificate in PEM"},
        {"", alice.cert, alice.cert, "key: no unencrypted private key in PEM"},
        {"", alice.cert, alice.encrypted_key, "key: no unencrypted private key in PEM"},
        {"", alice.cert, bob.key, "key: not the key of the certificate"},
        {"", both, bob.key, "key: not the key of the certificate"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct tide_tls_config config =
            inline_config(cases[i].ca, cases[i].cert, cases[i].key);
        struct tide_tls_pems pems;
        struct tide_diag diag = {""};

        assert_int_equal(tide_tls_load(&config, "client_ca", &pems, &diag), TIDE_ERR_INVALID);
        assert_string_equal(diag.text, cases[i].told);
    }
    assert_int_equal(tide_test_mem_live(), 0);
}

static void test_tls_load__refuses_an_empty_or_missing_ca_file(void **state)
{
    struct tide_tls_config config = config_with_ca_file("");
    struct tide_tls_pems pems;
    struct tide_diag diag = {""};

    (void)state;
    assert_int_equal(tide_tls_load(&config, "ca", &pems, &diag), TIDE_ERR_INVALID);
    assert_non_null(strstr(diag.text, path));
    config.ca.path = TIDE_SLICE("/none");
    diag.text[0] = '\0';
    assert_int_not_equal(tide_tls_load(&config, "ca", &pems, &diag), TIDE_OK);
    assert_non_null(strstr(diag.text, "ca_file: cannot open /none"));
}

static void test_tls_load__sees_a_file_that_has_changed(void **state)
{
    struct tide_tls_config config = config_with_ca_file(alice.cert);
    struct tide_tls_pems first, same, changed;

    (void)state;
    assert_int_equal(tide_tls_load(&config, "ca", &first, NULL), TIDE_OK);
    assert_string_equal((const char *)first.ca.ptr, alice.cert);
    assert_int_equal(tide_tls_load(&config, "ca", &same, NULL), TIDE_OK);
    config = config_with_ca_file(bob.cert);
    assert_int_equal(tide_tls_load(&config, "ca", &changed, NULL), TIDE_OK);
    assert_true(tide_tls_pems_eq(&first, &same));
    assert_false(tide_tls_pems_eq(&first, &changed));
    tide_tls_pems_deinit(&first);
    tide_tls_pems_deinit(&same);
    tide_tls_pems_deinit(&changed);
}

static void test_tls_load__survives_each_failed_allocation(void **state)
{
    const struct tide_tls_config config = config_with_ca_file(bob.cert);

    (void)state;
    for (int nth = 1;; nth++) {
        struct tide_tls_pems pems = {0};
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        err = tide_tls_load(&config, "ca", &pems, NULL);
        tide_tls_pems_deinit(&pems);
        assert_int_equal(tide_test_mem_live(), 0);
        if (!tide_test_mem_fired()) {
            assert_int_equal(err, TIDE_OK);
            break;
        }
        assert_int_equal(err, TIDE_ERR_NO_MEMORY);
    }
}

static void test_tls_use__takes_the_chain_and_all_authorities(void **state)
{
    const struct tide_tls_config config = inline_config(both, both, alice.key);
    struct tide_tls_pems pems;

    (void)state;
    assert_int_equal(tide_tls_load(&config, "ca", &pems, NULL), TIDE_OK);
    for (int announces = 0; announces <= 1; announces++) {
        SSL_CTX *ctx = SSL_CTX_new(TLS_server_method());
        STACK_OF(X509) *chain = NULL;

        assert_int_equal(tide_tls_use(&pems, announces, ctx, NULL), TIDE_OK);
        assert_int_equal(SSL_CTX_check_private_key(ctx), 1);
        SSL_CTX_get0_chain_certs(ctx, &chain);
        assert_int_equal(sk_X509_num(chain), 1);
        assert_int_equal(sk_X509_OBJECT_num(X509_STORE_get0_objects(SSL_CTX_get_cert_store(ctx))),
                         2);
        assert_int_equal(sk_X509_NAME_num(SSL_CTX_get_client_CA_list(ctx)), 2 * announces);
        SSL_CTX_free(ctx);
    }
    tide_tls_pems_deinit(&pems);
}

static void test_tls_use__keeps_the_security_level(void **state)
{
    const struct tide_tls_config config = inline_config("", alice.cert, alice.key);
    SSL_CTX *ctx = SSL_CTX_new(TLS_server_method());
    struct tide_tls_pems pems;

    (void)state;
    SSL_CTX_set_security_level(ctx, 5); /* It needs 256 bits of security, and P-256 has 128. */
    assert_int_equal(tide_tls_load(&config, "ca", &pems, NULL), TIDE_OK);
    assert_int_equal(tide_tls_use(&pems, false, ctx, NULL), TIDE_ERR_INVALID);
    tide_tls_pems_deinit(&pems);
    SSL_CTX_free(ctx);
}

static void test_tls_version_parse__knows_the_names_of_prometheus(void **state)
{
    static const char *const names[] = {"TLS10", "TLS11", "TLS12", "TLS13"};
    static const int versions[] = {TLS1_VERSION, TLS1_1_VERSION, TLS1_2_VERSION, TLS1_3_VERSION};
    enum tide_tls_version version;

    (void)state;
    for (size_t i = 0; i < 4; i++) {
        assert_true(tide_tls_version_parse(tide_slice_str(names[i]), &version));
        assert_int_equal(version, versions[i]);
    }
    assert_false(tide_tls_version_parse(TIDE_SLICE("SSL3"), &version));
    assert_false(tide_tls_version_parse(TIDE_SLICE(""), &version));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_tls_load__names_the_key_that_is_wrong),
        cmocka_unit_test(test_tls_load__refuses_an_empty_or_missing_ca_file),
        cmocka_unit_test(test_tls_load__sees_a_file_that_has_changed),
        cmocka_unit_test(test_tls_load__survives_each_failed_allocation),
        cmocka_unit_test(test_tls_use__takes_the_chain_and_all_authorities),
        cmocka_unit_test(test_tls_use__keeps_the_security_level),
        cmocka_unit_test(test_tls_version_parse__knows_the_names_of_prometheus),
    };

    return cmocka_run_group_tests(tests, start, stop);
}

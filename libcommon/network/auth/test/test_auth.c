#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"

#include "auth_private.h"

/* The hashes of "secret" and "other", with the least cost. */
#define SECRET "$2y$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW"
#define OTHER "$2y$04$abcdefghijklmnopqrstuu0HtfOlPbTiymk5tcV.3TsFPDd3SYZqu"

static char path[] = "/tmp/tide_access_XXXXXX";
static struct tide_auth *access_;
static struct tide_identity *who;
static struct tide_diag diag;

static void write_file(const char *text)
{
    assert_int_equal(tide_file_save(path, tide_slice_str(text), NULL), TIDE_OK);
}

static void open_file(const char *text)
{
    write_file(text);
    diag.text[0] = '\0';
    if (tide_auth_open(path, &access_, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
}

static int teardown(void **state)
{
    (void)state;
    tide_identity_unref(who);
    who = NULL;
    tide_auth_close(access_);
    access_ = NULL;
    assert_int_equal(tide_test_mem_live(), 0);
    return 0;
}

static struct tide_credentials shows(const char *authorization)
{
    return (struct tide_credentials){.authorization = tide_slice_str(authorization),
                                     .address = TIDE_SLICE("192.0.2.1")};
}

/* Authenticates a request, with the slow check if necessary. */
static enum tide_err ask(const struct tide_credentials *credentials)
{
    enum tide_err err;

    tide_identity_unref(who);
    who = NULL;
    diag.text[0] = '\0';
    err = tide_auth_identify(access_, credentials, &who, &diag);
    return err == TIDE_END ? tide_auth_login(access_, credentials, &who, &diag) : err;
}

static enum tide_err log_in(const char *authorization)
{
    const struct tide_credentials credentials = shows(authorization);

    return ask(&credentials);
}

static void expect_name(const char *name)
{
    assert_non_null(who);
    assert_true(tide_slice_eq(tide_identity_name(who), tide_slice_str(name)));
}

/* ---- Passwords, tokens and certificates ---- */

static void test_auth__checks_passwords_once(void **state)
{
    const struct tide_credentials right = shows("Basic YWxpY2U6c2VjcmV0"); /* alice:secret */

    (void)state;
    open_file("basic_auth_users:\n  alice: " SECRET "\n");
    assert_int_equal(tide_auth_identify(access_, &right, &who, &diag), TIDE_END);
    assert_int_equal(ask(&right), TIDE_OK);
    expect_name("alice");
    assert_true(tide_identity_has_right(who, TIDE_RIGHT_ADMIN));
    assert_true(tide_identity_has_all_tenants(who));
    tide_identity_unref(who);
    assert_int_equal(tide_auth_identify(access_, &right, &who, &diag), TIDE_OK);
    assert_int_equal(log_in("Basic YWxpY2U6d3Jvbmc="), TIDE_ERR_DENIED); /* alice:wrong */
    assert_int_equal(log_in("Basic Ym9iOnNlY3JldA=="), TIDE_ERR_DENIED); /* bob:secret */
    assert_int_equal(log_in("Basic YWxpY2U="), TIDE_ERR_DENIED);         /* alice */
    assert_int_equal(log_in("Basic ????"), TIDE_ERR_DENIED);
    assert_int_equal(log_in("Digest a"), TIDE_ERR_DENIED);
    assert_int_equal(log_in(""), TIDE_ERR_DENIED);
}

static void test_auth__knows_tokens_and_certificates(void **state)
{
    struct tide_credentials certificate = shows("");

    (void)state;
    /* SHA-256 of "token". */
    open_file(
        "users:\n"
        "  - {username: writer, tenants: [a, b], rights: [write],\n"
        "     bearer_token: "
        "3c469e9d6c5875d37a43f353d4f88e61fcf812c66eee3457465a40b0da4153e0}\n"
        "  - {username: reader, tenants: ['*'], rights: [read], certificate: dash.example}\n");
    assert_int_equal(log_in("bearer token"), TIDE_OK);
    expect_name("writer");
    assert_false(tide_identity_has_right(who, TIDE_RIGHT_READ));
    assert_int_equal(log_in("Token token"), TIDE_OK);
    assert_int_equal(log_in("Bearer tokem"), TIDE_ERR_DENIED);
    certificate.certificate = (struct tide_slice){(const uint8_t *)"x\0dash.example", 15};
    assert_int_equal(ask(&certificate), TIDE_OK);
    expect_name("reader");
    certificate.certificate.len = 2;
    assert_int_equal(ask(&certificate), TIDE_ERR_DENIED);
}

static void expect_tenant(const char *named, bool must_name, enum tide_err err, const char *tenant)
{
    struct tide_slice out = {NULL, 0};

    assert_int_equal(tide_auth_tenant(who, tide_slice_str(named), must_name, &out, NULL), err);
    if (err == TIDE_OK)
        assert_true(tide_slice_eq(out, tide_slice_str(tenant)));
}

static void test_auth__keeps_users_to_their_tenants(void **state)
{
    (void)state;
    open_file("users:\n"
              "  - {username: one, tenants: [a], rights: [read], password: " SECRET "}\n"
              "  - {username: two, tenants: [a, b], rights: [read], password: " SECRET "}\n"
              "  - {username: all, tenants: ['*'], rights: [read], password: " SECRET "}\n");
    expect_tenant("", false, TIDE_OK, "anonymous"); /* No user. */
    expect_tenant("", true, TIDE_ERR_FORBIDDEN, NULL);
    expect_tenant("x|y", true, TIDE_OK, "x|y");
    assert_int_equal(log_in("Basic b25lOnNlY3JldA=="), TIDE_OK);
    expect_tenant("", true, TIDE_OK, "a");
    expect_tenant("a", true, TIDE_OK, "a");
    expect_tenant("b", false, TIDE_ERR_FORBIDDEN, NULL);
    expect_tenant("a|b", false, TIDE_ERR_FORBIDDEN, NULL);
    expect_tenant("|a", false, TIDE_ERR_FORBIDDEN, NULL);
    assert_int_equal(log_in("Basic dHdvOnNlY3JldA=="), TIDE_OK);
    expect_tenant("", false, TIDE_ERR_FORBIDDEN, NULL);
    expect_tenant("b|a", false, TIDE_OK, "b|a");
    assert_int_equal(log_in("Basic YWxsOnNlY3JldA=="), TIDE_OK);
    expect_tenant("", false, TIDE_OK, "anonymous");
    expect_tenant("", true, TIDE_ERR_FORBIDDEN, NULL);
}

/* Tries another password of alice for each number below 676. */
static enum tide_err guess(int number)
{
    char header[32];

    snprintf(header, sizeof(header), "Basic YWxpY2U6YW%c%c", 'a' + number / 26, 'a' + number % 26);
    return log_in(header);
}

static void test_auth__slows_down_who_guesses(void **state)
{
    const struct tide_credentials alice = {.authorization = TIDE_SLICE("Basic YWxpY2U6c2VjcmV0"),
                                           .address = TIDE_SLICE("192.0.2.9")};
    enum tide_err err = TIDE_ERR_DENIED;
    int tried = 0;

    (void)state;
    open_file("basic_auth_users:\n  alice: " SECRET "\n  bob: " SECRET "\n");
    assert_int_equal(ask(&alice), TIDE_OK);
    for (; tried < 100 && err == TIDE_ERR_DENIED; tried++)
        err = guess(tried);
    assert_int_equal(err, TIDE_ERR_UNAVAILABLE);
    assert_in_range(tried, 10, 40);
    /* The address has to wait, and so have strangers that try alice. */
    assert_int_equal(log_in("Basic Ym9iOnNlY3JldA=="), TIDE_ERR_UNAVAILABLE);
    /* The right password looks like the others, although it is known. */
    assert_int_equal(log_in("Basic YWxpY2U6c2VjcmV0"), TIDE_ERR_UNAVAILABLE);
    /* Alice herself need not wait, even if the file was read again and her password must be
     * hashed. */
    assert_int_equal(tide_auth_reload(access_, &diag), TIDE_OK);
    assert_int_equal(ask(&alice), TIDE_OK);
}

/* An attacker need not wait for the checks: a password that is known would be accepted at once. */
static void test_auth__guesses_count_before_they_are_checked(void **state)
{
    struct tide_credentials right = shows("Basic YWxpY2U6c2VjcmV0");
    struct tide_credentials wrong = shows("Basic YWxpY2U6d3Jvbmc=");
    struct tide_identity *nobody;
    enum tide_err err = TIDE_END;
    char address[32];

    (void)state;
    open_file("basic_auth_users:\n  alice: " SECRET "\n");
    assert_int_equal(ask(&right), TIDE_OK);
    assert_int_equal(tide_auth_identify(access_, &wrong, &nobody, NULL), TIDE_END);
    assert_int_equal(tide_auth_identify(access_, &right, &nobody, NULL), TIDE_END);
    assert_int_equal(ask(&right), TIDE_OK);
    for (int i = 0; i < 200 && err == TIDE_END; i++) { /* One guess from each address. */
        snprintf(address, sizeof(address), "198.51.100.%d", i);
        wrong.address = tide_slice_str(address);
        err = tide_auth_identify(access_, &wrong, &nobody, NULL);
    }
    assert_int_equal(err, TIDE_ERR_UNAVAILABLE);
    assert_int_equal(ask(&right), TIDE_OK);
}

/* As after the start of a server with many senders. */
static void test_auth__many_requests_with_one_password_are_one_guess(void **state)
{
    const struct tide_credentials right = shows("Basic YWxpY2U6c2VjcmV0");

    (void)state;
    open_file("basic_auth_users:\n  alice: " SECRET "\n");
    for (int i = 0; i < 100; i++)
        assert_int_equal(tide_auth_identify(access_, &right, &who, NULL), TIDE_END);
    for (int i = 0; i < 100; i++)
        assert_int_equal(ask(&right), TIDE_OK);
}

static void test_auth__a_withdrawn_secret_locks_nobody_out(void **state)
{
    (void)state;
    open_file("users: [{username: alice, tenants: [a], rights: [read], password: " SECRET "}]\n");
    for (int i = 0; i < 100; i++) {
        assert_int_equal(log_in("Basic YWxpY2U6d3Jvbmc="), TIDE_ERR_DENIED); /* alice:wrong */
        assert_int_equal(log_in("Bearer withdrawn"), TIDE_ERR_DENIED);
    }
    assert_int_equal(log_in("Basic YWxpY2U6c2VjcmV0"), TIDE_OK);
}

static void test_auth__a_user_has_up_to_two_secrets_of_each_kind(void **state)
{
    (void)state;
    /* The tokens are "token" and "a". */
    open_file("users:\n"
              "  - {username: bob, tenants: [a], rights: [read], certificate: b}\n"
              "  - {username: alice, tenants: [a], rights: [read],\n"
              "     password: [" SECRET ", " OTHER "],\n"
              "     bearer_token: [\n"
              "       3c469e9d6c5875d37a43f353d4f88e61fcf812c66eee3457465a40b0da4153e0,\n"
              "       ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e72b9807785afee48bb]}\n");
    assert_int_equal(log_in("Basic YWxpY2U6c2VjcmV0"), TIDE_OK);
    assert_int_equal(log_in("Basic YWxpY2U6b3RoZXI="), TIDE_OK);
    assert_int_equal(log_in("Bearer token"), TIDE_OK);
    assert_int_equal(log_in("Bearer a"), TIDE_OK);
    assert_int_equal(log_in("Basic YWxpY2U6dG9rZW4="), TIDE_OK); /* alice:token */
    expect_name("alice");
    assert_int_equal(log_in("Basic Ym9iOnRva2Vu"), TIDE_ERR_DENIED);     /* bob:token */
    assert_int_equal(log_in("Basic Ym9iOnNlY3JldA=="), TIDE_ERR_DENIED); /* bob:secret */
    assert_int_equal(log_in("Basic YWxpY2U6d3Jvbmc="), TIDE_ERR_DENIED);
}

/* ---- The file ---- */

static void test_auth__errors_name_the_key(void **state)
{
    static const struct {
        const char *text, *told;
    } cases[] = {
        {"basic_auth_user: {}", "1:1: unknown key \"basic_auth_user\""},
        {"basic_auth_users: {a: hunter2}", "the password of \"a\" is not a bcrypt hash"},
        {"basic_auth_users: [a]", "expected a mapping"},
        {"tls_server_config: {cert_file: /none}",
         "tls_server_config: expected either key_file or key"},
        {"tls_server_config: {cert_file: /none, key_file: /none}",
         "tls_server_config: cert_file: cannot open /none"},
        {"tls_server_config: {cert: a, key: b}", "tls_server_config: cert: no certificate in PEM"},
        {"tls_server_config: {certs: a}", "tls_server_config: unknown key \"certs\""},
        {"http_server_config: {headers: {X-Other: a}}",
         "http_server_config: HTTP header \"X-Other\" can not be configured"},
        {"http_server_config: {headers: {X-Frame-Options: a}}",
         "invalid value for X-Frame-Options: \"a\""},
        {"rate_limit: {interval: 1 day}", "rate_limit: \"1 day\" is not a duration"},
        {"rate_limit: {interval: 1s}", "rate_limit: burst: expected at least 1"},
        {"users: [{username: a}]", "user \"a\" has no password, bearer_token or certificate"},
        {"users: [{username: a, certificate: b, tenants: [a]}]", "user \"a\" has no rights"},
        {"users: [{username: a, certificate: b, tenants: ['a/b'], rights: [read]}]", "tenants: "},
        {"users: [{username: a, certificate: b, tenants: [a], rights: [delete]}]",
         "rights: \"delete\" is not one of read, write, rules, dashboards, admin"},
        {"users: [{username: a, bearer_token: hunter2, tenants: [a], rights: [read]}]",
         "the bearer_token of \"a\" is not a SHA-256 hash"},
        {"basic_auth_users: {a: " SECRET "}\nusers: [{username: a, certificate: b, tenants: [a], "
         "rights: [read]}]",
         "user \"a\" occurs twice"},
        {"users: [{username: a, password: [a, b, c]}]", "expected at most 2 secrets"},
        {"jwt: [{issuer: a}]", "jwt: expected either keys_file or secret_file"},
        {"jwt: [{keys_file: /none, group: ''}]", "expected the name of a group"},
        {"jwt: [{keys_file: /none, group: }]", "expected the name of a group"},
        {"jwt: [{keys_file: /none}]", "jwt: keys_file: /none: cannot open"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        diag.text[0] = '\0';
        write_file(cases[i].text);
        assert_int_not_equal(tide_auth_check(path, &diag), TIDE_OK);
        if (strstr(diag.text, cases[i].told) == NULL || strstr(diag.text, path) == NULL)
            fail_msg("\"%s\" gives \"%s\"", cases[i].text, diag.text);
        if (strstr(diag.text, "hunter2") != NULL)
            fail_msg("a secret is told: %s", diag.text);
    }
}

static void test_auth__public_keys_are_no_secret(void **state)
{
    static const char *const published[] = {
        "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n"
        "-----END PUBLIC KEY-----\n",
        "{ \"keys\" : [{\"kty\":\"OKP\",\"crv\":\"Ed25519\","
        "\"x\":\"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo\"}]}"};
    char key_path[sizeof(path) + 4];
    char text[128];

    (void)state;
    snprintf(key_path, sizeof(key_path), "%s.key", path);
    snprintf(text, sizeof(text), "jwt: [{secret_file: %s}]\n", key_path);
    write_file(text);
    for (size_t i = 0; i < sizeof(published) / sizeof(published[0]); i++) {
        diag.text[0] = '\0';
        assert_int_equal(tide_file_save(key_path, tide_slice_str(published[i]), NULL), TIDE_OK);
        assert_int_equal(tide_auth_check(path, &diag), TIDE_ERR_INVALID);
        assert_non_null(strstr(diag.text, "use keys_file"));
    }
    unlink(key_path);
}

static void test_auth__follows_the_file(void **state)
{
    const struct timespec pause = {0, 20 * 1000000L};
    enum tide_err err = TIDE_OK;

    (void)state;
    open_file("http_server_config: {headers: {X-Frame-Options: deny}}\n");
    assert_int_equal(log_in(""), TIDE_OK);
    assert_null(who);
    write_file("basic_auth_users:\n  alice: " SECRET "\n");
    for (int i = 0; i < 500 && err == TIDE_OK; i++) {
        nanosleep(&pause, NULL);
        err = log_in("");
    }
    assert_int_equal(err, TIDE_ERR_DENIED);
    write_file("basic_auth_users: wrong\n");
    assert_int_equal(tide_auth_reload(access_, &diag), TIDE_ERR_INVALID);
    assert_int_equal(log_in(""), TIDE_ERR_DENIED);
    assert_int_equal(log_in("Basic YWxpY2U6c2VjcmV0"), TIDE_OK);
}

/* A file that is being written, or that a full disk has cut, may end anywhere. */
static void test_auth__an_emptied_file_lets_nobody_in(void **state)
{
    static const char *const cut[] = {"", "# Users\n", "basic_auth_users:\n",
                                      "http_server_config: {http2: true}\n"};

    (void)state;
    open_file("basic_auth_users:\n  alice: " SECRET "\n");
    for (size_t i = 0; i < sizeof(cut) / sizeof(cut[0]); i++) {
        write_file(cut[i]);
        diag.text[0] = '\0';
        assert_int_equal(tide_auth_reload(access_, &diag), TIDE_ERR_INVALID);
        assert_non_null(strstr(diag.text, "disabling authentication requires a restart"));
        assert_int_equal(log_in(""), TIDE_ERR_DENIED);
        assert_int_equal(log_in("Basic YWxpY2U6c2VjcmV0"), TIDE_OK);
    }
}

static void test_auth__limits_the_rate(void **state)
{
    struct tide_buf headers = {0};

    (void)state;
    open_file("rate_limit: {interval: 1h, burst: 3}\n"
              "http_server_config: {headers: {X-Frame-Options: deny, X-XSS-Protection: '1'}}\n");
    for (int i = 0; i < 3; i++)
        assert_true(tide_auth_rate_limit_allows(access_));
    assert_false(tide_auth_rate_limit_allows(access_));
    tide_auth_headers(access_, TIDE_SLICE("X-Frame-Options: sameorigin\r\n"), &headers);
    assert_true(tide_slice_eq(tide_buf_view(&headers), TIDE_SLICE("X-XSS-Protection: 1\r\n")));
    tide_buf_deinit(&headers);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(test_auth__checks_passwords_once, teardown),
        cmocka_unit_test_teardown(test_auth__knows_tokens_and_certificates, teardown),
        cmocka_unit_test_teardown(test_auth__keeps_users_to_their_tenants, teardown),
        cmocka_unit_test_teardown(test_auth__slows_down_who_guesses, teardown),
        cmocka_unit_test_teardown(test_auth__guesses_count_before_they_are_checked, teardown),
        cmocka_unit_test_teardown(test_auth__many_requests_with_one_password_are_one_guess,
                                  teardown),
        cmocka_unit_test_teardown(test_auth__a_withdrawn_secret_locks_nobody_out, teardown),
        cmocka_unit_test_teardown(test_auth__a_user_has_up_to_two_secrets_of_each_kind, teardown),
        cmocka_unit_test_teardown(test_auth__errors_name_the_key, teardown),
        cmocka_unit_test_teardown(test_auth__public_keys_are_no_secret, teardown),
        cmocka_unit_test_teardown(test_auth__follows_the_file, teardown),
        cmocka_unit_test_teardown(test_auth__an_emptied_file_lets_nobody_in, teardown),
        cmocka_unit_test_teardown(test_auth__limits_the_rate, teardown),
    };
    const int fd = mkstemp(path);
    int failed;

    if (fd < 0)
        return 1;
    close(fd);
    failed = cmocka_run_group_tests(tests, NULL, NULL);
    unlink(path);
    return failed;
}

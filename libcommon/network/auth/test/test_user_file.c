#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "tide/auth/auth.h"
#include "tide/auth/user_file.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"

/* The hash of the token "token", and that of the password "secret". */
#define HASH "3c469e9d6c5875d37a43f353d4f88e61fcf812c66eee3457465a40b0da4153e0"
#define SECRET "$2y$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW"
#define REST "tenants: [a], rights: [read]"

static char path[] = "/tmp/tide_user_file_XXXXXX";
static struct tide_buf text;
static struct tide_diag diag;

static int teardown(void **state)
{
    (void)state;
    tide_buf_deinit(&text);
    assert_int_equal(tide_test_mem_live(), 0);
    return 0;
}

static void begin(const char *content)
{
    tide_buf_deinit(&text);
    tide_buf_str(&text, content);
}

/* Makes `edited` the text if the edit has succeeded. */
static enum tide_err keep(enum tide_err err, struct tide_buf *edited)
{
    if (err == TIDE_OK) {
        tide_buf_deinit(&text);
        text = *edited;
    } else {
        tide_buf_deinit(edited);
    }
    return err;
}

static enum tide_err add_with(struct tide_user_request request, struct tide_user_token *token)
{
    struct tide_buf edited = {0};

    diag.text[0] = '\0';
    return keep(tide_user_file_add(tide_buf_view(&text), &request, &edited, token, &diag), &edited);
}

static struct tide_user_token add(const char *name)
{
    struct tide_user_token token;

    if (add_with((struct tide_user_request){.name = tide_slice_str(name)}, &token) != TIDE_OK)
        fail_msg("%s\n%.*s", diag.text, TIDE_SLICE_ARGS(tide_buf_view(&text)));
    return token;
}

static enum tide_err drop_old(const char *name)
{
    struct tide_buf edited = {0};

    return keep(tide_user_file_drop_old(tide_buf_view(&text), tide_slice_str(name), &edited, &diag),
                &edited);
}

/* Returns whether a server with the text takes a token for this user. */
static bool admits(const char *token, const char *name)
{
    struct tide_identity *who = NULL;
    struct tide_auth *auth;
    char header[128];
    bool is_admitted;

    snprintf(header, sizeof(header), "Bearer %s", token);
    assert_int_equal(tide_file_save(path, tide_buf_view(&text), NULL), TIDE_OK);
    assert_int_equal(tide_auth_open(path, &auth, &diag), TIDE_OK);
    is_admitted = tide_auth_identify(
                      auth, &(struct tide_credentials){.authorization = tide_slice_str(header)},
                      &who, NULL) == TIDE_OK &&
                  who != NULL && tide_slice_eq(tide_identity_name(who), tide_slice_str(name));
    tide_identity_unref(who);
    tide_auth_close(auth);
    return is_admitted;
}

static bool has(const char *part)
{
    return tide_slice_find(tide_buf_view(&text), tide_slice_str(part)) != SIZE_MAX;
}

/* Gives a user two tokens in turn, and drops the older one each time. */
static void rotate(const char *name, const char *oldest)
{
    const struct tide_user_token older = add(name);
    struct tide_user_token newer;

    assert_int_equal(older.is_second, oldest != NULL);
    if (oldest != NULL) {
        assert_true(admits(oldest, name));
        assert_int_equal(drop_old(name), TIDE_OK);
        assert_false(admits(oldest, name));
    }
    newer = add(name);
    assert_true(admits(older.token, name) && admits(newer.token, name));
    assert_int_equal(drop_old(name), TIDE_OK);
    assert_true(!admits(older.token, name) && admits(newer.token, name));
    assert_false(has(newer.token));
}

static void test_user_file__adds_the_first_user(void **state)
{
    static const char *const texts[] = {
        "",
        "# é stays",
        "\xef\xbb\xbf",
        "---\n",
        "{}\n",
        "users:\n",
        "users: # é stays\nrate_limit: {interval: 1s, burst: 99}\n",
        "users: ~\n",
        "users: []",
        "\xef\xbb\xbf# é stays\r\nrate_limit:\r\n  interval: 1s\r\n  burst: 99",
        ("  basic_auth_users: {root: " SECRET "} # é stays\n\n\n"),
        ("{\"basic_auth_users\": {\"root\": \"" SECRET "\"}}"),
    };

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        begin(texts[i]);
        rotate("new", NULL);
        rotate("next", NULL);
        assert_int_equal(has("# é stays"), strstr(texts[i], "# é stays") != NULL);
    }
}

static void test_user_file__leaves_all_else_as_it_is(void **state)
{
    static const char *const texts[] = {
        "# é stays\nusers:\n- username: old\n  bearer_token: " HASH "\n  tenants: [a]\n"
        "  rights: [read]\n",
        "\xef\xbb\xbfusers: # é stays\r\n\r\n    -   bearer_token: '" HASH "'\r\n"
        "        username: old\r\n        tenants: [a]\r\n        rights: [read]\r\n",
        "users:\n  - username: old\n    bearer_token:\n      - " HASH "\n    # é stays\n"
        "    tenants: [a]\n    rights: [read]",
        "basic_auth_users: {é: " SECRET "}\nusers: [{username: old, bearer_token: [" HASH "], " REST
        "}] # é stays\n",
        "users:\n  - {username: a, password: " SECRET ", " REST "} # é stays\n"
        "  - {username: old, " REST ", bearer_token: " HASH "}\n",
    };

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        begin(texts[i]);
        rotate("new", NULL);
        rotate("old", "token");
        assert_true(has("# é stays"));
        for (size_t at = 0; at < text.len && strchr(texts[i], '\r') != NULL; at++)
            assert_true(text.ptr[at] != '\n' || text.ptr[at - 1] == '\r');
    }
}

static void test_user_file__gives_a_token_to_a_user_with_a_password(void **state)
{
    (void)state;
    begin("users:\n  - {username: a, password: " SECRET ", " REST "}\n"
          "  - username: b\n    password: " SECRET "\n    tenants: [a]\n    rights: [read]\n");
    rotate("a", NULL);
    rotate("b", NULL);
}

static void test_user_file__names_stay_text(void **state)
{
    static const char *const names[] = {"null", "007", "a\"b\\", "x, rights, [admin]", "#é*&", "'"};

    (void)state;
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const struct tide_user_token token = add(names[i]);

        assert_true(admits(token.token, names[i]));
        assert_int_equal(token.rights, TIDE_RIGHT_READ | TIDE_RIGHT_WRITE);
    }
}

static void test_user_file__says_why_it_refuses(void **state)
{
    static const struct {
        const char *text, *name, *rights, *tenants, *told;
    } cases[] = {
        {"", "a:b", "", "", "username"},
        {"", "", "", "", "username"},
        {"", "a", "read,delete", "", "\"delete\" is not one of"},
        {"", "a", "", "a/b", "tenants"},
        {"user: []", "a", "", "", "unknown key"},
        {"basic_auth_users: {a: " SECRET "}", "a", "", "", "basic_auth_users"},
        {"users: [{username: a, certificate: a, " REST "}]", "a", "admin", "", "exists"},
        {"users: [{username: a, bearer_token: [" HASH ", " HASH "], " REST "}]", "a", "", "",
         "drop-old"},
        {"users:\n- {username: a, bearer_token: &t " HASH ", " REST "}\n"
         "- {username: b, bearer_token: *t, " REST "}\n",
         "a", "", "", "anchors"},
        {"users:\n- {username: a, bearer_token: &t " HASH ", " REST "}\n"
         "- {username: b, bearer_token: *t, " REST "}\n",
         "b", "", "", "anchors"},
    };
    struct tide_user_token token;

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct tide_user_request request = {.name = tide_slice_str(cases[i].name),
                                                  .rights = tide_slice_str(cases[i].rights),
                                                  .tenants = tide_slice_str(cases[i].tenants)};

        begin(cases[i].text);
        if (add_with(request, &token) == TIDE_OK || strstr(diag.text, cases[i].told) == NULL)
            fail_msg("case %zu gives \"%s\"", i, diag.text);
    }
    begin("users: [{username: a, bearer_token: " HASH ", " REST "}]");
    assert_int_equal(drop_old("a"), TIDE_ERR_INVALID);
    assert_int_equal(drop_old("b"), TIDE_ERR_INVALID);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(test_user_file__adds_the_first_user, teardown),
        cmocka_unit_test_teardown(test_user_file__leaves_all_else_as_it_is, teardown),
        cmocka_unit_test_teardown(test_user_file__gives_a_token_to_a_user_with_a_password,
                                  teardown),
        cmocka_unit_test_teardown(test_user_file__names_stay_text, teardown),
        cmocka_unit_test_teardown(test_user_file__says_why_it_refuses, teardown),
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

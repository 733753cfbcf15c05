/* Alertmanagers: which mistakes in their configuration are found, and what responses of DNS servers
 * mean. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "notifier/discovery_private.h"

#include "tide/base/mem.h"

/* ---- Configuration ---- */

static void check(const char *alertmanager, const char *says)
{
    struct tide_buf text = {0};
    struct tide_ruler_settings *settings = NULL;
    struct tide_diag diag = {{0}};
    enum tide_err err;

    tide_buf_printf(&text, "ruler:\n  alertmanagers:\n  - %s\n", alertmanager);
    err = tide_ruler_settings_read(tide_buf_view(&text), &settings, &diag);
    tide_buf_deinit(&text);
    if (says == NULL) {
        assert_int_equal(err, TIDE_OK);
        assert_string_equal(diag.text, "");
    } else {
        assert_int_equal(err, TIDE_ERR_INVALID);
        assert_string_equal(diag.text, says);
    }
    tide_ruler_settings_free(settings);
}

static void test_configuration__names_mistakes(void **state)
{
    (void)state;
    check("http://a:9093/x/", NULL);
    check("{static_configs: [{targets: ['a:9093']}], bearer_token: x}", NULL);
    check("ftp://a", "3:5: ruler: \"ftp://a\" is not a URL like http://host:9093");
    check("http://user:password@a",
          "3:5: ruler: an address must not have a user or a password: set basic_auth");
    check("{}", "3:5: ruler: there are no addresses: set static_configs, dns_sd_configs or "
                "file_sd_configs");
    check("{consul_sd_configs: []}", "3:6: ruler: unknown key \"consul_sd_configs\"");
    check("{static_configs: [{targets: ['http://a:9093']}]}",
          "3:23: ruler: \"http://a:9093\" is not an address like host:9093");
    check("{static_configs: [{targets: ['user:password@a:9093']}]}",
          "3:23: ruler: an address must not have a user or a password: set basic_auth");
    check("{dns_sd_configs: [{names: [a], type: A}]}",
          "3:23: ruler: dns_sd_configs: type A needs a port");
    check("{static_configs: [{targets: [a]}], basic_auth: {password: x, password_file: y}}",
          "3:5: ruler: only one of password and password_file may be set");
    check("{static_configs: [{targets: [a]}], tls_config: {cert_file: x}}",
          "3:5: ruler: cert and key must be set together");
    check("{static_configs: [{targets: [a]}], tls_config: {min_version: TLS14}}",
          "3:66: ruler: expected TLS10, TLS11, TLS12 or TLS13");
    check("{static_configs: [{targets: [a]}], api_version: v1}",
          "3:5: ruler: only api_version v2 is supported");
    check("{static_configs: [{targets: [a]}], alert_relabel_configs: [{action: keep, regex: '('}]}",
          "3:63: ruler: rule 1: 'regex' is invalid: missing ): (");
}

/* ---- DNS ---- */

#define HEADER "\x12\x34\x81\x80\0\x01\0\x02\0\0\0\0"
#define QUESTION(type)                                                                             \
    "\x02"                                                                                         \
    "am\x01"                                                                                       \
    "x\0\0" type "\0\x01"
#define RECORD(type, len) "\xc0\x0c\0" type "\0\x01\0\0\0\x3c\0" len

/* Two services: x.am.x at port 9093, and the root, which means that there is none. */
static const char services[] = HEADER QUESTION("\x21")
    RECORD("\x21", "\x0a") "\0\0\0\0\x23\x85\x01"
                           "x\xc0\x0c" RECORD("\x21", "\x07") "\0\0\0\0\0\0\0";
/* An alias, which is skipped, and an address. */
static const char addresses[] = HEADER QUESTION("\x1c")
    RECORD("\x05", "\x02") "\xc0\x0f" RECORD("\x1c", "\x10") "\xfd\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01";

static enum tide_err read_answer(const char *bytes, size_t len, const char *type,
                                 struct tide_arena *arena, struct tide__target_groups *out)
{
    const struct tide__sd_config lookup = {.type = tide_slice_str(type), .port = 9094};

    return tide__dns_read((struct tide_slice){(const uint8_t *)bytes, len}, TIDE_SLICE("am.x"),
                          &lookup, arena, out, NULL);
}

static void assert_text(struct tide_slice text, const char *expected)
{
    assert_int_equal(text.len, strlen(expected));
    assert_memory_equal(text.ptr, expected, text.len);
}

static void test_dns__reads_services_and_addresses(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide__target_groups groups;

    (void)state;
    assert_int_equal(read_answer(services, sizeof(services) - 1, "SRV", arena, &groups), TIDE_OK);
    assert_int_equal(groups.count, 1);
    assert_text(groups.list[0].targets.list[0], "x.am.x:9093");
    assert_text(tide_labels_get(groups.list[0].labels, TIDE_SLICE("__meta_dns_name")), "am.x");
    assert_text(tide_labels_get(groups.list[0].labels, TIDE_SLICE("__meta_dns_srv_record_target")),
                "x.am.x.");
    assert_int_equal(read_answer(addresses, sizeof(addresses) - 1, "AAAA", arena, &groups),
                     TIDE_OK);
    assert_int_equal(groups.count, 1);
    assert_text(groups.list[0].targets.list[0], "[fd00::1]:9094");
    tide_arena_free(arena);
}

static void test_dns__survives_malformed_answers(void **state)
{
    (void)state;
    for (size_t len = 0; len < sizeof(services) - 1; len++) {
        struct tide_arena *arena = tide_arena_new(0);
        struct tide__target_groups groups;
        char *cut = tide_mem_alloc(len + 1); /* So that sanitizers see reads behind its end. */

        assert_non_null(cut);
        memcpy(cut, services, len);
        assert_int_equal(read_answer(cut, len, "SRV", arena, &groups), TIDE_ERR_UNAVAILABLE);
        tide_mem_free(cut);
        tide_arena_free(arena);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_configuration__names_mistakes),
        cmocka_unit_test(test_dns__reads_services_and_addresses),
        cmocka_unit_test(test_dns__survives_malformed_answers),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

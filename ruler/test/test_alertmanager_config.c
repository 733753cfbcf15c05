/* Alertmanagers: which mistakes in their configuration are found. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "notifier/discovery_private.h"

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
    check("{ec2_sd_configs: [{}]}", "3:6: ruler: ec2_sd_configs is not supported: list these "
                                    "targets through http_sd_configs or file_sd_configs");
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_configuration__names_mistakes),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

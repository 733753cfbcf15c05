#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "otlp/name_translation_private.h"

/* The name in each strategy, in the order of the enumeration. NULL: it is refused. */
struct metric_case {
    const char *name;
    const char *unit;
    unsigned suffix;
    const char *wanted[4];
};

static void test_metric_name__follows_each_strategy(void **state)
{
    static const struct metric_case cases[] = {
        {"http.server.duration",
         "ms",
         TIDE_OTLP_OTHER,
         {"http_server_duration_milliseconds", "http_server_duration",
          "http.server.duration_milliseconds", "http.server.duration"}},
        {"system.io",
         "By/s",
         TIDE_OTLP_COUNTER,
         {"system_io_bytes_per_second_total", "system_io", "system.io_bytes_per_second_total",
          "system.io"}},
        /* Words that the name has already are not repeated, and "total" moves to the end. */
        {"total.bytes.sent",
         "By",
         TIDE_OTLP_COUNTER,
         {"bytes_sent_total", "total_bytes_sent", "total.bytes.sent_bytes_total",
          "total.bytes.sent"}},
        {"cpu.use", "1", TIDE_OTLP_GAUGE, {"cpu_use_ratio", "cpu_use", "cpu.use_ratio", "cpu.use"}},
        {"cpu.use", "1", TIDE_OTLP_OTHER, {"cpu_use", "cpu_use", "cpu.use", "cpu.use"}},
        /* Braces hold remarks. */
        {"jobs", "{job}", TIDE_OTLP_OTHER, {"jobs", "jobs", "jobs", "jobs"}},
        {"2nd__try", "", TIDE_OTLP_OTHER, {"_2nd_try", "_2nd__try", "2nd__try", "2nd__try"}},
        {"größe", "°C", TIDE_OTLP_OTHER, {"gr_e_C", "gr_e", "größe_°C", "größe"}},
        {"мера", "", TIDE_OTLP_OTHER, {NULL, NULL, "мера", "мера"}},
        {"", "s", TIDE_OTLP_OTHER, {NULL, NULL, NULL, NULL}}};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        for (int strategy = 0; strategy < 4; strategy++) {
            const struct tide_otlp_metric metric = {.name = tide_slice_str(cases[i].name),
                                                    .unit = tide_slice_str(cases[i].unit),
                                                    .suffix = cases[i].suffix};
            struct tide_buf out = {0};
            const char *fault =
                tide__otlp_metric_name(&metric, (enum tide_otlp_strategy)strategy, &out);

            tide_buf_byte(&out, '\0');
            if (cases[i].wanted[strategy] == NULL)
                assert_non_null(fault);
            else
                assert_string_equal((const char *)out.ptr, cases[i].wanted[strategy]);
            tide_buf_deinit(&out);
        }
}

static void test_label_name__escapes_each_character(void **state)
{
    static const char *const cases[][2] = {{"http.method", "http_method"},
                                           {"a..b", "a__b"},
                                           {"1st", "key_1st"},
                                           {"_own", "key_own"},
                                           {"__twice", "__twice"},
                                           {"größe", "gr__e"},
                                           {"éa", "key_a"},
                                           {"é", "key_"},
                                           {"_", "key_"},
                                           {"___", NULL},
                                           {"", NULL},
                                           {"..", NULL}};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct tide_buf out = {0};
        const char *fault = tide__otlp_label_name(tide_slice_str(cases[i][0]),
                                                  TIDE_OTLP_UNDERSCORES_SUFFIXES, &out);

        tide_buf_byte(&out, '\0');
        if (cases[i][1] == NULL)
            assert_non_null(fault);
        else
            assert_string_equal((const char *)out.ptr, cases[i][1]);
        tide_buf_deinit(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_metric_name__follows_each_strategy),
        cmocka_unit_test(test_label_name__escapes_each_character),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

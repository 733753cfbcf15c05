/* What responses of DNS servers mean. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "provider_private.h"

#include "tide/base/mem.h"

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

/* expected: the label sets of the group, or NULL if the response is malformed. */
static void check(const char *bytes, size_t len, const char *type, const char *expected)
{
    struct tide__provider p = {
        .spec = {.location = TIDE_SLICE("am.x"), .type = tide_slice_str(type), .port = 9094},
        .labels.arena = tide_arena_new(0)};
    uint8_t *copy = tide_mem_alloc(len); /* So that sanitizers see reads behind its end. */
    struct tide_buf text = {0};

    tide_copy(copy, bytes, len);
    assert_int_equal(tide__dns_read(&p, (struct tide_slice){copy, len}, NULL),
                     expected != NULL ? TIDE_OK : TIDE_ERR_UNAVAILABLE);
    for (struct tide_reader group = tide_reader(tide_buf_view(&p.group));
         tide__group_next(&group, &p.labels); p.labels.count = 0)
        tide_labels_print(tide_label_builder_view(&p.labels), &text);
    tide_buf_byte(&text, 0);
    if (expected != NULL)
        assert_string_equal((char *)text.ptr, expected);
    tide_buf_deinit(&text);
    tide_buf_deinit(&p.group);
    tide_arena_free(p.labels.arena);
    tide_mem_free(copy);
}

static void test_dns__reads_services_and_addresses(void **state)
{
    (void)state;
    check(services, sizeof(services) - 1, "SRV",
          "{__meta_dns_name=\"am.x\"}{__address__=\"x.am.x:9093\", "
          "__meta_dns_srv_record_port=\"9093\", __meta_dns_srv_record_target=\"x.am.x.\"}");
    check(addresses, sizeof(addresses) - 1, "AAAA",
          "{__meta_dns_name=\"am.x\"}{__address__=\"[fd00::1]:9094\"}");
}

static void test_dns__survives_malformed_answers(void **state)
{
    (void)state;
    for (size_t len = 0; len < sizeof(services) - 1; len++)
        check(services, len, "SRV", NULL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_dns__reads_services_and_addresses),
        cmocka_unit_test(test_dns__survives_malformed_answers),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

/* The write queue retries, stays within its limit, and then drops the oldest samples. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "write_queue_private.h"

#include "tide/base/clock.h"
#include "tide/base/map.h"
#include "tide/codec/protobuf.h"
#include "tide/codec/protobuf_writer.h"

#define RECORDS 64
#define RECORD_BYTES ((size_t)1 << 19)
#define QUEUE_BYTES ((size_t)16 << 20)

static _Atomic bool is_available;
static _Atomic int written[RECORDS];

static int write_body(void *context, struct tide_slice tenant, struct tide_slice body,
                      enum tide_write_encoding encoding)
{
    struct tide_buf plain = {0};
    struct tide_slice record;

    (void)context, (void)tenant;
    if (!is_available ||
        tide_write_decompress(encoding, body, QUEUE_BYTES, &plain, NULL) != TIDE_OK)
        return 503;
    for (struct tide_wire w = tide_wire_of(tide_buf_view(&plain)); tide_wire_next(&w, 1, &record);)
        written[record.ptr[0]]++;
    tide_buf_deinit(&plain);
    return 400; /* A sample was rejected, and the others are stored. */
}

/* Adds twice the limit during an outage. The records from large_from on are one scrape. Returns how
 * many of the others arrive after it. */
static int survivors(bool is_compressible, int large_from)
{
    const struct tide_scraper_options options = {.write = write_body,
                                                 .buffer_bytes_max = QUEUE_BYTES};
    static uint8_t record[RECORD_BYTES];
    struct tide__write_queue *q;
    struct tide_buf request = {0};
    int count = 0;

    for (size_t i = 0; i < RECORD_BYTES; i++)
        record[i] = is_compressible ? 0 : (uint8_t)tide_hash64(TIDE_MAP_KEY(i), 0);
    is_available = false;
    assert_int_equal(tide__write_queue_new(&options, &q), TIDE_OK);
    for (uint8_t i = 0; i < RECORDS; i++) {
        record[0] = i;
        written[i] = 0;
        tide_protobuf_bytes(&request, 1, TIDE_MAP_KEY(record));
        if (i >= large_from && i < RECORDS - 1)
            continue;
        tide__write_queue_add(q, tide_buf_view(&request));
        tide_buf_reset(&request);
    }
    is_available = true;
    while (!tide__write_queue_is_flushed(q, 0))
        tide_clock_sleep_ms(10);
    tide__write_queue_free(q);
    tide_buf_deinit(&request);
    for (int i = 0; i < large_from; i++) {
        assert_in_range(written[i], i >= RECORDS - 6, 1);
        count += written[i];
    }
    return count;
}

static void test_write_queue__compresses_what_waits(void **state)
{
    (void)state;
    assert_int_equal(survivors(true, RECORDS), RECORDS);
}

static void test_write_queue__drops_the_oldest_when_full(void **state)
{
    (void)state;
    assert_in_range(survivors(false, RECORDS), 6, QUEUE_BYTES / RECORD_BYTES);
}

static void test_write_queue__a_large_scrape_displaces_no_others(void **state)
{
    (void)state;
    assert_int_equal(survivors(false, 18), 18);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_write_queue__compresses_what_waits),
        cmocka_unit_test(test_write_queue__drops_the_oldest_when_full),
        cmocka_unit_test(test_write_queue__a_large_scrape_displaces_no_others),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

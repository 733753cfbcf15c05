#include "checkpoint/checkpoint_private.h"
#include "support_model.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/signal/signal.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

static enum tide_err restore(struct tide_slice bytes, const struct tide_head_options *options)
{
    struct tide_reader reader = tide_reader(bytes);
    struct tide_diag diag = {0};
    struct tide_head *head;
    enum tide_err err = tide_head_restore(options, &reader, &head, &diag);

    if (err == TIDE_OK)
        tide_head_free(head);
    else
        assert_true(diag.text[0] != '\0');
    return err;
}

static void fill(struct model *m, uint64_t seed, int scrapes)
{
    model_init(m, seed);
    for (int i = 0; i < scrapes; i++) {
        model_scrape(m);
        if (i % 16 == 0)
            model_backfill(m);
    }
}

static void test_checkpoint__of_an_empty_head_restores(void **state)
{
    struct model m;

    (void)state;
    model_init(&m, 1);
    model_restart(&m);
    model_compare(&m);
    model_deinit(&m);
}

/* Two heads that apply the same log hold the same bytes, also when one of them was restarted, or
 * when its index has hibernated. */
static void test_checkpoint__is_the_same_for_the_same_log(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 12; seed++) {
        struct model a, b;
        struct tide_buf bytes_a, bytes_b;

        model_init(&a, seed);
        model_init(&b, seed);
        for (int i = 0; i < 150; i++) {
            model_scrape(&a);
            model_scrape(&b);
            if (i % 20 == 0) {
                model_backfill(&a);
                model_backfill(&b);
            }
            if (i % 30 == 7)
                model_restart(&b);
            if (i % 7 == 3)
                model_hibernate(b.head);
            if (i % 50 == 49) {
                model_truncate(&a, a.now_ms - 3 * a.options.partition_ms);
                model_truncate(&b, b.now_ms - 3 * b.options.partition_ms);
            }
        }
        bytes_a = model_checkpoint(a.head);
        bytes_b = model_checkpoint(b.head);
        assert_int_equal(bytes_a.len, bytes_b.len);
        assert_memory_equal(bytes_a.ptr, bytes_b.ptr, bytes_a.len);
        tide_buf_deinit(&bytes_a);
        tide_buf_deinit(&bytes_b);
        model_deinit(&a);
        model_deinit(&b);
    }
}

static void test_checkpoint__shows_the_moment_of_the_freeze(void **state)
{
    (void)state;
    for (uint64_t seed = 20; seed < 28; seed++) {
        struct model m;
        struct tide_head_frozen *frozen;
        struct tide_buf at_once, later;

        fill(&m, seed, 100);
        at_once = model_checkpoint(m.head);
        assert_int_equal(tide_head_freeze(m.head, &frozen), TIDE_OK);
        for (int i = 0; i < 100; i++) { /* Rows move, out-of-order chunks merge, partitions go. */
            model_scrape(&m);
            model_backfill(&m);
            if (i % 25 == 24)
                model_truncate(&m, m.now_ms - 2 * m.options.partition_ms);
        }
        later = model_write(frozen);
        assert_int_equal(later.len, at_once.len);
        assert_memory_equal(later.ptr, at_once.ptr, later.len);
        tide_head_frozen_free(frozen);
        model_compare(&m);
        tide_buf_deinit(&at_once);
        tide_buf_deinit(&later);
        model_deinit(&m);
    }
}

static void test_checkpoint__refuses_every_cut_and_changed_bytes(void **state)
{
    struct model m;
    struct tide_buf bytes;
    uint64_t random = 3;

    (void)state;
    fill(&m, 40, 40);
    bytes = model_checkpoint(m.head);
    for (size_t len = 0; len < bytes.len; len += 1 + len / 64)
        assert_int_equal(restore((struct tide_slice){bytes.ptr, len}, &m.options),
                         TIDE_ERR_CORRUPT);
    for (int i = 0; i < 600 && bytes.len > 0; i++) {
        size_t at = (size_t)(model_random(&random) % bytes.len);
        uint8_t bit = (uint8_t)(1u << model_random(&random) % 8);

        bytes.ptr[at] ^= bit;
        assert_int_equal(restore(tide_buf_view(&bytes), &m.options), TIDE_ERR_CORRUPT);
        bytes.ptr[at] ^= bit;
    }
    assert_int_equal(restore(tide_buf_view(&bytes), &m.options), TIDE_OK);
    tide_buf_deinit(&bytes);
    model_deinit(&m);
}

static void test_checkpoint__keeps_its_partitions_whatever_the_options_say(void **state)
{
    struct tide_head_options options;
    struct tide_buf bytes, again;
    struct tide_reader reader;
    struct tide_head *head;
    struct model m;

    (void)state;
    fill(&m, 50, 60);
    bytes = model_checkpoint(m.head);
    options = m.options;
    options.partition_ms = 12345;
    options.chunk_samples = 77;
    reader = tide_reader(tide_buf_view(&bytes));
    assert_int_equal(tide_head_restore(&options, &reader, &head, NULL), TIDE_OK);
    again = model_checkpoint(head);
    assert_int_equal(again.len, bytes.len);
    assert_memory_equal(again.ptr, bytes.ptr, bytes.len);
    tide_head_free(m.head);
    m.head = head;
    for (int i = 0; i < 60; i++)
        model_scrape(&m);
    model_compare(&m);
    tide_buf_deinit(&bytes);
    tide_buf_deinit(&again);
    model_deinit(&m);
}

static void test_checkpoint__survives_each_failed_allocation(void **state)
{
    struct model m;
    struct tide_buf bytes;

    (void)state;
    fill(&m, 60, 20);
    bytes = model_checkpoint(m.head);
    for (int nth = 1;; nth++) {
        long live = tide_test_mem_live();
        struct tide_reader reader = tide_reader(tide_buf_view(&bytes));
        struct tide_head *head;
        enum tide_err err;
        bool fired;

        tide_test_mem_fail_nth(nth);
        err = tide_head_restore(&m.options, &reader, &head, NULL);
        fired = tide_test_mem_fired();
        if (err == TIDE_OK)
            tide_head_free(head);
        else
            assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        assert_int_equal(tide_test_mem_live(), live);
        if (!fired)
            break;
    }
    tide_buf_deinit(&bytes);
    model_deinit(&m);
}

/* ---- Sealed chunks by generation ---- */

#define HEADER_BYTES 12u
#define SECTIONS_MAX 256u

/* Finds the sections SEALED by their kind and checksum, and gets them with their headers. */
static size_t find_sealed(struct tide_slice bytes, struct tide_slice out[SECTIONS_MAX])
{
    size_t count = 0;

    for (size_t at = 0; at < bytes.len; at++) {
        struct tide_reader r = tide_reader((struct tide_slice){bytes.ptr + at, bytes.len - at});
        const uint32_t kind = tide_get_u32(&r), len = tide_get_u32(&r), crc = tide_get_u32(&r);
        const struct tide_slice payload = tide_get_slice(&r, len);

        if (r.failed || kind != TIDE__SECTION_SEALED ||
            crc != tide_crc32c(tide_crc32c(0, (struct tide_slice){bytes.ptr + at, 8}), payload))
            continue;
        assert_true(count < SECTIONS_MAX);
        out[count++] = (struct tide_slice){bytes.ptr + at, HEADER_BYTES + len};
    }
    return count;
}

#define STEADY_SERIES 40u
#define SCRAPE_MS 30000

/* Scrapes four targets. The first one is down from scrape 100 to 349. */
static void scrape_steadily(struct tide_head *head, int from, int to)
{
    for (int scrape = from; scrape < to; scrape++) {
        for (uint32_t n = 0; n < STEADY_SERIES; n++) {
            const uint8_t instance = (uint8_t)('a' + n / 10), name = (uint8_t)('a' + n % 10);
            struct tide_label pairs[] = {{TIDE_SLICE("__name__"), {&name, 1}},
                                         {TIDE_SLICE("instance"), {&instance, 1}},
                                         {TIDE_SLICE("job"), TIDE_SLICE("steady")}};
            const struct tide_labels labels = {pairs, 3};
            const int64_t ts_ms = (int64_t)scrape * SCRAPE_MS;
            const uint64_t bits = tide_value_bits((double)scrape * n);
            struct tide_head_rejects rejects = {0};
            uint32_t ref = 0;

            if (instance == 'a' && scrape >= 100 && scrape < 350)
                continue;
            assert_int_equal(tide_head_series(head,
                                              tide_labels_identity(TIDE_SLICE("t"), labels, 0),
                                              labels, &ref),
                             TIDE_OK);
            assert_int_equal(tide_head_append(head, &ref, &ts_ms, &bits, NULL, 1, NULL, &rejects),
                             TIDE_OK);
            assert_int_equal(rejects.count, 0);
        }
    }
}

/* Returns how many sections SEALED of one checkpoint are not in another. */
static size_t count_missing(const struct tide_buf *of, const struct tide_buf *in)
{
    struct tide_slice wanted[SECTIONS_MAX], present[SECTIONS_MAX];
    const size_t wanted_count = find_sealed(tide_buf_view(of), wanted);
    const size_t present_count = find_sealed(tide_buf_view(in), present);
    size_t missing = 0;

    assert_true(wanted_count >= 8);
    for (size_t i = 0; i < wanted_count; i++) {
        bool is_found = false;

        for (size_t k = 0; k < present_count; k++)
            is_found = is_found || tide_slice_eq(wanted[i], present[k]);
        missing += !is_found;
    }
    return missing;
}

static void test_checkpoint__old_sealed_chunks_keep_their_bytes(void **state)
{
    struct tide_buf first, second, truncated;
    struct model m;

    (void)state;
    model_init(&m, 1);
    tide_head_free(m.head);
    assert_int_equal(tide_head_new(&tide_head_options_default, &m.head), TIDE_OK);
    scrape_steadily(m.head, 0, 310);
    first = model_checkpoint(m.head);
    scrape_steadily(m.head, 310, 470);
    second = model_checkpoint(m.head);
    /* Only the newest generation has grown, although a target has returned to its old chunks. */
    assert_in_range(count_missing(&first, &second), 0, 1);
    assert_true(count_missing(&second, &first) >= 8);

    assert_int_equal(tide_head_truncate(m.head, TIDE_HEAD_PARTITION_MS), TIDE_OK);
    truncated = model_checkpoint(m.head);
    assert_int_equal(count_missing(&truncated, &second), 0);
    tide_buf_deinit(&first);
    tide_buf_deinit(&second);
    tide_buf_deinit(&truncated);
    model_deinit(&m);
}

/* The golden file was written by 0.3.0 at format level 7, and cannot be written again. It has the
 * sealed chunks with their series. Of these, the last one has timestamps of its own. */
#define GOLDEN "test/golden/level_7.checkpoint"
#define GOLDEN_SERIES 4u
#define GOLDEN_SCRAPES 400u

static int64_t golden_time_ms(uint32_t ref, size_t scrape)
{
    const size_t jitter_ms = ref == GOLDEN_SERIES - 1 ? scrape * scrape % 9973 : 0;

    return (int64_t)(scrape * SCRAPE_MS + jitter_ms);
}

static void test_checkpoint__of_format_level_7_restores(void **state)
{
    struct tide_slice sections[SECTIONS_MAX];
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_buf bytes = {0};
    struct tide_reader reader;
    struct tide_head *head;

    (void)state;
    assert_int_equal(tide_file_read(GOLDEN, SIZE_MAX, &bytes, NULL), TIDE_OK);
    assert_int_equal(find_sealed(tide_buf_view(&bytes), sections), 0);
    reader = tide_reader(tide_buf_view(&bytes));
    assert_int_equal(tide_head_restore(&tide_head_options_default, &reader, &head, NULL), TIDE_OK);
    for (uint32_t ref = 0; ref < GOLDEN_SERIES; ref++) {
        assert_int_equal(tide_head_read(head, ref, &batch), TIDE_OK);
        assert_int_equal(batch.series[0].count, GOLDEN_SCRAPES);
        for (size_t i = 0; i < GOLDEN_SCRAPES; i++) {
            assert_int_equal(batch.series[0].times_ms[i], golden_time_ms(ref, i));
            assert_true(batch.series[0].values[i] == (double)(i * i * ref) / 7);
        }
    }
    tide_head_free(head);
    tide_arena_free(batch.arena);
    tide_buf_deinit(&bytes);
}

static void test_checkpoint__refuses_sealed_chunks_that_come_twice(void **state)
{
    struct tide_slice sections[SECTIONS_MAX] = {{NULL, 0}};
    struct tide_buf bytes, twice = {0};
    struct model m;

    (void)state;
    fill(&m, 40, 100);
    bytes = model_checkpoint(m.head);
    assert_true(find_sealed(tide_buf_view(&bytes), sections) > 0);
    tide_buf_add(&twice, bytes.ptr, bytes.len - HEADER_BYTES);
    tide_buf_slice(&twice, sections[0]);
    tide_buf_add(&twice, bytes.ptr + bytes.len - HEADER_BYTES, HEADER_BYTES);
    assert_int_equal(restore(tide_buf_view(&twice), &m.options), TIDE_ERR_CORRUPT);
    tide_buf_deinit(&bytes);
    tide_buf_deinit(&twice);
    model_deinit(&m);
}

/* ---- Copies ---- */

#define CAPACITY_BYTES ((uint64_t)1 << 30)

static uint64_t resident_bytes;

static uint64_t measure(void)
{
    return resident_bytes;
}

static void purge_nothing(void)
{
}

static enum tide_err call_here(void *context, void (*function)(void *argument), void *argument)
{
    (void)context;
    function(argument);
    return TIDE_OK;
}

static void test_copy__its_journal_reserves_memory(void **state)
{
    char path[64];
    const struct tide_copy_request request = {
        .keys = TIDE_KEYS_ALL, .path = path, .applier = {NULL, call_here}};
    struct tide_head_copy *copy = NULL;
    struct model m;

    (void)state;
    resident_bytes = 0;
    tide_memory_budget_set(&(struct tide_memory_budget_options){.capacity_bytes = CAPACITY_BYTES,
                                                                .write_limit_bytes = CAPACITY_BYTES,
                                                                .measure = measure,
                                                                .purge = purge_nothing});
    snprintf(path, sizeof(path), "/tmp/tide-head-journal-%ld", (long)getpid());
    fill(&m, 70, 10);
    assert_int_equal(tide_head_copy_new(m.head, &request, &copy, NULL), TIDE_OK);
    model_scrape(&m);
    assert_true(tide_memory_budget_stats().work_bytes > 0);
    assert_int_equal(tide_head_copy_update(copy), TIDE_OK);
    assert_int_equal(tide_memory_budget_stats().work_bytes, 0);

    /* Without room, the samples are still stored, and the copy is given up. */
    resident_bytes = CAPACITY_BYTES / 100 * (TIDE_MEMORY_LARGE_QUERIES_PERCENT + 1);
    tide_memory_budget_tick(0);
    model_scrape(&m);
    assert_int_equal(tide_head_copy_update(copy), TIDE_ERR_CONFLICT);
    tide_head_copy_free(copy);
    resident_bytes = 0;
    tide_memory_budget_tick(0);
    model_compare(&m);
    model_deinit(&m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_checkpoint__of_an_empty_head_restores),
        cmocka_unit_test(test_checkpoint__is_the_same_for_the_same_log),
        cmocka_unit_test(test_checkpoint__shows_the_moment_of_the_freeze),
        cmocka_unit_test(test_checkpoint__refuses_every_cut_and_changed_bytes),
        cmocka_unit_test(test_checkpoint__keeps_its_partitions_whatever_the_options_say),
        cmocka_unit_test(test_checkpoint__survives_each_failed_allocation),
        cmocka_unit_test(test_checkpoint__of_format_level_7_restores),
        cmocka_unit_test(test_checkpoint__old_sealed_chunks_keep_their_bytes),
        cmocka_unit_test(test_checkpoint__refuses_sealed_chunks_that_come_twice),
        cmocka_unit_test(test_copy__its_journal_reserves_memory),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

#include "tide/logchunk/push.h"

#include "support_logchunk.h"
#include "support_random.h"

#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#define NO_LABELS ((struct tide_labels){NULL, 0})

static struct tide_logs_builder *builder;
static struct tide_logs_decoder *decoder;
static struct tide_buf encoded;

static int set_up(void **state)
{
    (void)state;
    builder = tide_logs_builder_new();
    decoder = tide_logs_decoder_new();
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    tide_logs_builder_free(builder);
    tide_logs_decoder_free(decoder);
    tide_buf_deinit(&encoded);
    return tide_test_mem_live() != 0;
}

static struct tide_slice finish(enum tide_logs_compression compression)
{
    tide_buf_reset(&encoded);
    assert_int_equal(tide_logs_builder_encode(builder, compression, &encoded), TIDE_OK);
    return tide_buf_view(&encoded);
}

static struct tide_slice encode(const struct model *model, enum tide_logs_compression compression)
{
    assert_int_equal(model_add_all(model, builder), TIDE_OK);
    return finish(compression);
}

static enum tide_err decode(const struct model *model, struct tide_slice chunk)
{
    const enum tide_err err = tide_logs_decoder_open(decoder, chunk, NULL, NULL);

    return err == TIDE_OK ? model_compare(model, decoder) : err;
}

static void assert_runs(const struct model *model)
{
    size_t count, at = 0;
    const struct tide_logs_run_stats *runs = tide_logs_builder_runs(builder, &count);

    for (size_t i = 0; i < count; i++) {
        size_t bytes = 0;

        assert_int_equal(tide_logs_decoder_find(decoder, runs[i].stream), i);
        assert_int_equal(runs[i].min_ns, model->sorted[at].entry.time_ns);
        for (; at < model->sorted_count && model->sorted[at].stream == runs[i].stream; at++)
            bytes += model->sorted[at].entry.line.len + model->sorted[at].entry.metadata.len;
        assert_int_equal(runs[i].max_ns, model->sorted[at - 1].entry.time_ns);
        assert_int_equal(runs[i].bytes, bytes);
    }
    assert_int_equal(at, model->sorted_count);
    assert_int_equal(tide_logs_decoder_find(decoder, 8), SIZE_MAX);
}

static void test_chunk__returns_hostile_entries_sorted_and_once(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 200; seed++) {
        struct model *model = model_new(seed, seed < 40 ? seed / 2 : seed * 7 % MODEL_ENTRIES_MAX);

        assert_int_equal(decode(model, encode(model, TIDE_LOGS_COMPRESSION_FAST)), TIDE_OK);
        assert_runs(model);
        assert_int_equal(decode(model, encode(model, TIDE_LOGS_COMPRESSION_DENSE)), TIDE_OK);
        assert_runs(model);
        model_free(model);
    }
}

static void test_chunk__detects_each_changed_or_missing_byte(void **state)
{
    struct model *model = model_new(5, 40);
    const struct tide_slice chunk = encode(model, TIDE_LOGS_COMPRESSION_DENSE);

    (void)state;
    for (size_t i = 0; i < chunk.len; i++) {
        encoded.ptr[i] ^= (uint8_t)(1u << i % 8);
        assert_int_equal(decode(model, chunk), TIDE_ERR_CORRUPT);
        encoded.ptr[i] ^= (uint8_t)(1u << i % 8);
        assert_int_equal(decode(model, (struct tide_slice){chunk.ptr, i}), TIDE_ERR_CORRUPT);
    }
    model_free(model);
}

static void test_chunk__survives_each_failed_allocation(void **state)
{
    (void)state;
    tide_test_mem_fail_in_arenas(true);
    for (uint64_t seed = 0; seed < 6; seed++) {
        struct model *model = model_new(seed, 4);

        for (int nth = 1;; nth++) {
            enum tide_err err;

            tide_buf_reset(&encoded);
            tide_logs_builder_reset(builder);
            tide_test_mem_fail_nth(nth);
            err = model_add_all(model, builder);
            if (err == TIDE_OK)
                err = tide_logs_builder_encode(builder, seed % 2, &encoded);
            if (err == TIDE_OK)
                err = decode(model, tide_buf_view(&encoded));
            if (!tide_test_mem_fired()) {
                assert_int_equal(err, TIDE_OK);
                break;
            }
            assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        }
        model_free(model);
    }
    tide_test_mem_fail_in_arenas(false);
}

static void test_builder__rejects_invalid_and_oversized_entries(void **state)
{
    const struct tide_slice invalid[] = {TIDE_SLICE("\1b\0\1a\0"), TIDE_SLICE("\1a\0\1a\0"),
                                         TIDE_SLICE("\0\1x"), TIDE_SLICE("\1a\2x"),
                                         TIDE_SLICE("\1a\x80\0")};
    uint8_t *zeroes = calloc(TIDE_LOGS_ENTRY_BYTES_MAX + 1, 1);
    struct tide_logs_entry entry = {.time_ns = -1};
    struct tide_logs_batch batch;

    (void)state;
    assert_int_equal(tide_logs_builder_add(builder, 0, &entry), TIDE_ERR_INVALID);
    for (size_t i = 0; i < sizeof(invalid) / sizeof(*invalid); i++) {
        entry = (struct tide_logs_entry){.metadata = invalid[i]};
        assert_int_equal(tide_logs_builder_add(builder, 0, &entry), TIDE_ERR_INVALID);
    }
    entry = (struct tide_logs_entry){.line = {zeroes, TIDE_LOGS_ENTRY_BYTES_MAX + 1}};
    assert_int_equal(tide_logs_builder_add(builder, 0, &entry), TIDE_ERR_TOO_LARGE);
    assert_int_equal(tide_logs_builder_bytes(builder), 0);

    /* A full chunk is still readable. */
    entry.line.len = TIDE_LOGS_ENTRY_BYTES_MAX - TIDE_LOGS_ENTRY_OVERHEAD_BYTES;
    for (; entry.time_ns < 4; entry.time_ns++)
        assert_int_equal(tide_logs_builder_add(builder, UINT32_MAX, &entry), TIDE_OK);
    entry.line.len = 0;
    assert_int_equal(tide_logs_builder_add(builder, 0, &entry), TIDE_ERR_TOO_LARGE);
    assert_int_equal(
        tide_logs_decoder_open(decoder, finish(TIDE_LOGS_COMPRESSION_DENSE), NULL, NULL), TIDE_OK);
    assert_int_equal(tide_logs_decoder_find(decoder, UINT32_MAX), 0);
    assert_int_equal(tide_logs_decoder_batch(decoder, 0, NO_LABELS, 1, 2, &batch, NULL), TIDE_OK);
    assert_int_equal(batch.count, 2);
    assert_int_equal(batch.times_ns[0], 1);
    free(zeroes);
}

/* ---- Pushes ---- */

static struct tide_slice encode_push(const struct model *model)
{
    struct tide_logs_push_stream streams[8];

    for (uint32_t i = 0; i < 8; i++)
        streams[i] =
            (struct tide_logs_push_stream){.key = 100 + i, .labels = TIDE_SLICE("\2\1a\1x\1b\1y")};
    tide_buf_reset(&encoded);
    assert_int_equal(model_add_all(model, builder), TIDE_OK);
    assert_int_equal(tide_logs_push_encode(TIDE_SLICE("team"), 77, streams, builder, &encoded),
                     TIDE_OK);
    return tide_buf_view(&encoded);
}

static void test_push__describes_its_streams(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 30; seed++) {
        struct model *model = model_new(seed, seed);
        const struct tide_slice push = encode_push(model);
        struct tide_logs_push_stream stream;
        struct tide_push_summary summary;
        struct tide_logs_push header;
        struct tide_reader streams;
        int64_t max_ms = INT64_MIN;
        size_t at = 0;

        assert_int_equal(tide_logs_push_read(push, &header, NULL), TIDE_OK);
        assert_int_equal(header.clock_ms, 77);
        assert_int_equal(header.count, model->sorted_count);
        assert_int_equal(decode(model, header.chunk), TIDE_OK);
        streams = tide_reader(header.streams);
        for (; tide_logs_push_next_stream(&streams, &stream); at += stream.count) {
            assert_int_equal(stream.key, 100 + model->sorted[at].stream);
            assert_int_equal(stream.min_ns, model->sorted[at].entry.time_ns);
            if (tide_logs_ms(stream.max_ns) > max_ms)
                max_ms = tide_logs_ms(stream.max_ns);
        }
        assert_int_equal(at, model->sorted_count);

        assert_int_equal(tide_logs_push_set_clock(&encoded, -5), TIDE_OK);
        assert_int_equal(tide_logs_push_check(NULL, push, &summary, NULL), TIDE_OK);
        assert_true(tide_slice_eq(summary.tenant, TIDE_SLICE("team")));
        assert_int_equal(summary.clock_ms, -5);
        assert_int_equal(summary.max_ms, max_ms);
        assert_int_equal(summary.keys.last, at == 0 ? 0 : 100 + model->sorted[at - 1].stream);
        model_free(model);
    }
}

static void test_push__check_rejects_a_header_that_disagrees(void **state)
{
    struct model *model = model_new(3, 1);
    const struct tide_slice push = encode_push(model);
    struct tide_logs_push_stream stream;
    struct tide_push_summary summary;
    struct tide_logs_push header;
    struct tide_reader streams;
    size_t labels_at;

    (void)state;
    assert_int_equal(tide_logs_push_read(push, &header, NULL), TIDE_OK);
    streams = tide_reader(header.streams);
    assert_true(tide_logs_push_next_stream(&streams, &stream));
    labels_at = (size_t)(stream.labels.ptr - push.ptr);
    for (size_t i = labels_at + stream.labels.len; i < push.len; i++) {
        encoded.ptr[i] ^= 1;
        assert_int_equal(tide_logs_push_check(decoder, push, &summary, NULL), TIDE_ERR_CORRUPT);
        encoded.ptr[i] ^= 1;
    }
    for (size_t len = 0; len < push.len; len++)
        assert_int_equal(
            tide_logs_push_check(decoder, (struct tide_slice){push.ptr, len}, &summary, NULL),
            TIDE_ERR_CORRUPT);
    encoded.ptr[labels_at + 2] = 'b'; /* The name is now repeated. */
    assert_int_equal(tide_logs_push_read(push, &header, NULL), TIDE_ERR_CORRUPT);
    encoded.ptr[0]++;
    assert_int_equal(tide_logs_push_read(push, &header, NULL), TIDE_ERR_NEWER);
    assert_int_equal(tide_logs_push_set_clock(&encoded, 1), TIDE_ERR_CORRUPT);
    model_free(model);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_chunk__returns_hostile_entries_sorted_and_once),
        TEST(test_chunk__detects_each_changed_or_missing_byte),
        TEST(test_chunk__survives_each_failed_allocation),
        TEST(test_builder__rejects_invalid_and_oversized_entries),
        TEST(test_push__describes_its_streams),
        TEST(test_push__check_rejects_a_header_that_disagrees),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

/* Remote read: requests by hand, and frames. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/formats/remote_read.h"

#include "support_random.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/formats/tsdb_chunk.h"
#include "tide/proto/proto.h"

#include "prometheus.pb-c.h"

/* ---- Requests ---- */

struct fixture {
    struct tide_arena *arena;
    struct tide_remote_read_request request;
    struct tide_diag diag;
};

static int setup(void **state)
{
    static struct fixture f;

    f = (struct fixture){.arena = tide_arena_new(1 << 20)};
    *state = &f;
    return f.arena == NULL;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    tide_remote_read_request_release(&f->request);
    tide_arena_free(f->arena);
    return 0;
}

static enum tide_err parse(struct fixture *f, const char *bytes, size_t len)
{
    f->diag.text[0] = '\0';
    return tide_remote_read_request_parse((struct tide_slice){(const uint8_t *)bytes, len},
                                          f->arena, &f->request, &f->diag);
}
#define PARSE(f, literal) parse(f, "" literal, sizeof(literal) - 1)

static void test_read_request__is_decoded(void **state)
{
    struct fixture *f = *state;
    const struct tide_read_query *query;

    /* start 1, end -1, a =~ "b|c", hints, then a query without anything; accepts 7, then 1. */
    assert_int_equal(PARSE(f, "\x0a\x1d"
                              "\x08\x01\x10\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"
                              "\x1a\x0a\x08\x02\x12\x01"
                              "a"
                              "\x1a\x03"
                              "b|c"
                              "\x22\x02\x08\x05"
                              "\x0a\x00\x10\x07\x10\x01\x10\x00"),
                     TIDE_OK);
    assert_int_equal(f->request.query_count, 2);
    assert_true(f->request.streamed);
    query = &f->request.queries[0];
    assert_int_equal(query->start_ms, 1);
    assert_int_equal(query->end_ms, -1);
    assert_int_equal(query->matcher_count, 1);
    assert_true(tide_matcher_match(&query->matchers[0], TIDE_SLICE("c")));
    assert_false(tide_matcher_match(&query->matchers[0], TIDE_SLICE("d")));
    assert_int_equal(f->request.queries[1].matcher_count, 0);
}

static void test_read_request__samples_unless_chunks_are_preferred(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(PARSE(f, ""), TIDE_OK);
    assert_false(f->request.streamed);
    assert_int_equal(PARSE(f, "\x12\x02\x01\x00"), TIDE_OK); /* Packed. */
    assert_true(f->request.streamed);
    assert_int_equal(PARSE(f, "\x12\x02\x00\x01"), TIDE_OK);
    assert_false(f->request.streamed);
    assert_int_equal(PARSE(f, "\x10\x07"), TIDE_ERR_INVALID);
    assert_non_null(strstr(f->diag.text, "response types"));
}

static void test_read_request__errors_are_reported(void **state)
{
    struct fixture *f = *state;
    char many[2 * (TIDE_READ_QUERIES_MAX + 1)];

    assert_int_equal(PARSE(f, "\x0a\x05\x08"), TIDE_ERR_INVALID);
    assert_non_null(strstr(f->diag.text, "malformed"));
    assert_int_equal(PARSE(f, "\x0a\x02\x0a\x00"), TIDE_ERR_INVALID); /* start as bytes. */
    assert_int_equal(PARSE(f, "\x0a\x07\x1a\x05\x08\x04\x12\x01"
                              "a"),
                     TIDE_ERR_INVALID);
    assert_non_null(strstr(f->diag.text, "unknown type"));
    assert_int_equal(PARSE(f, "\x0a\x04\x1a\x02\x08\x00"), TIDE_ERR_INVALID);
    assert_non_null(strstr(f->diag.text, "no label name"));
    assert_int_equal(PARSE(f, "\x0a\x0a\x1a\x08\x08\x02\x12\x01"
                              "a"
                              "\x1a\x01"
                              "("),
                     TIDE_ERR_INVALID);
    assert_int_equal(PARSE(f, "\x0a\x07\x1a\x05\x12\x01"
                              "a"
                              "\x1a\x00"),
                     TIDE_OK);
    assert_int_equal(PARSE(f, "\x0a\x08\x1a\x06\x12\x01"
                              "a"
                              "\x1a\x01\xff"),
                     TIDE_ERR_INVALID);
    assert_non_null(strstr(f->diag.text, "UTF-8"));
    for (size_t i = 0; i < sizeof(many); i += 2) {
        many[i] = 0x0a;
        many[i + 1] = 0;
    }
    assert_int_equal(parse(f, many, sizeof(many) - 2), TIDE_OK);
    tide_remote_read_request_release(&f->request);
    assert_int_equal(parse(f, many, sizeof(many)), TIDE_ERR_INVALID);
    assert_non_null(strstr(f->diag.text, "more than 64 queries"));
}

static void test_read_request__encoded_it_is_the_same(void **state)
{
    static const struct tide_matcher matchers[] = {
        {.op = TIDE_MATCH_EQ,
         .name = {(const uint8_t *)"a", 1},
         .value = {(const uint8_t *)"b", 1}},
        {.op = TIDE_MATCH_NE, .name = {(const uint8_t *)"c", 1}},
        {.op = TIDE_MATCH_NRE,
         .name = {(const uint8_t *)"d", 1},
         .value = {(const uint8_t *)"x|y", 3}}};
    struct tide_read_query queries[] = {{-5, 7, matchers, 3}, {0, 0, NULL, 0}};
    struct fixture *f = *state;
    struct tide_buf out = {0};

    for (int streamed = 0; streamed < 2; streamed++) {
        const struct tide_remote_read_request request = {queries, 2, streamed == 1};

        out.len = 0;
        tide_remote_read_request_encode(&request, &out);
        assert_int_equal(tide_buf_ok(&out), TIDE_OK);
        assert_int_equal(parse(f, (const char *)out.ptr, out.len), TIDE_OK);
        assert_int_equal(f->request.streamed, streamed);
        assert_int_equal(f->request.query_count, 2);
        assert_int_equal(f->request.queries[0].start_ms, -5);
        assert_int_equal(f->request.queries[0].end_ms, 7);
        assert_int_equal(f->request.queries[0].matcher_count, 3);
        for (size_t i = 0; i < 3; i++) {
            assert_int_equal(f->request.queries[0].matchers[i].op, matchers[i].op);
            assert_true(tide_slice_eq(f->request.queries[0].matchers[i].name, matchers[i].name));
            assert_true(tide_slice_eq(f->request.queries[0].matchers[i].value, matchers[i].value));
        }
        tide_remote_read_request_release(&f->request);
    }
    tide_buf_deinit(&out);
}

/* ---- Frames ---- */

/* A frame ends after about 1 MiB, and the next one continues. Floats and histograms alternate. */
static void test_frame__a_long_series_comes_in_several(void **state)
{
    enum { COUNT = 200000 };
    const struct tide_histogram h = {.count = 1, .zero_count = 1};
    int64_t *times = tide_mem_array(COUNT, sizeof(*times));
    double *values = tide_mem_array(COUNT, sizeof(*values));
    const struct tide_histogram **histograms =
        tide_mem_array(COUNT, sizeof(struct tide_histogram *));
    struct tide_series_samples samples = {
        .times_ms = times, .values = values, .histograms = histograms, .count = COUNT};
    struct tide_buf out = {0}, chunks = {0};
    uint64_t seed = 5;
    size_t done = 0, frames = 0;

    (void)state;
    for (size_t i = 0; i < COUNT; i++) {
        times[i] = (int64_t)i * 1000;
        values[i] = tide_value(random_next(&seed) >> 2);
        histograms[i] = i % 500 == 7 ? &h : NULL;
    }
    while (done < COUNT) {
        out.len = 0;
        done += tide_read_frame((struct tide_labels){NULL, 0}, &samples, done, 0, &chunks, &out);
        assert_int_equal(tide_buf_ok(&out), TIDE_OK);
        assert_true(out.len < (1u << 20) + 4096);
        frames++;
    }
    assert_int_equal(done, COUNT);
    assert_true(frames > 1 && frames < 4);
    tide_buf_deinit(&out);
    tide_buf_deinit(&chunks);
    tide_mem_free(times);
    tide_mem_free(values);
    tide_mem_free(histograms);
}

static void test_frame__has_length_checksum_and_chunks(void **state)
{
    static const struct tide_label pair = {{(const uint8_t *)"a", 1}, {(const uint8_t *)"b", 1}};
    int64_t times[TIDE_TSDB_CHUNK_SAMPLES_MAX + 1];
    double values[TIDE_TSDB_CHUNK_SAMPLES_MAX + 1];
    const struct tide_series_samples samples = {
        .times_ms = times, .values = values, .count = TIDE_TSDB_CHUNK_SAMPLES_MAX + 1};
    struct tide_buf out = {0}, chunks = {0};
    struct tide_slice message;
    uint32_t crc;
    size_t at = 1;

    (void)state;
    for (size_t i = 0; i < TIDE_TSDB_CHUNK_SAMPLES_MAX + 1; i++) {
        times[i] = (int64_t)i * 1000;
        values[i] = 1;
    }
    assert_int_equal(tide_read_frame((struct tide_labels){&pair, 1}, &samples, 0, 3, &chunks, &out),
                     samples.count);
    assert_int_equal(tide_buf_ok(&out), TIDE_OK);
    if (out.ptr[0] >= 0x80)
        at = 2;
    message = (struct tide_slice){out.ptr + at + 4, out.len - at - 4};
    crc = tide_crc32c(0, message);
    assert_int_equal(at == 2 ? (out.ptr[0] & 0x7f) | out.ptr[1] << 7 : out.ptr[0], message.len);
    for (unsigned i = 0; i < 4; i++)
        assert_int_equal(out.ptr[at + i], crc >> (24 - 8 * i) & 0xff);
    assert_int_equal(message.ptr[message.len - 2], 0x10); /* query_index */
    assert_int_equal(message.ptr[message.len - 1], 3);
    tide_buf_deinit(&out);
    tide_buf_deinit(&chunks);
}

/* Two series of a frame each: read back as they are, in pieces, and corrupted. */
static void test_frame__is_read_back(void **state)
{
    static const struct tide_label pairs[] = {
        {{(const uint8_t *)"a", 1}, {(const uint8_t *)"b", 1}},
        {{(const uint8_t *)"c", 1}, {(const uint8_t *)"d", 1}}};
    static const int64_t times[] = {10, 20, 30};
    static const double values[] = {1, 2, 3};
    const struct tide_series_samples samples = {.times_ms = times, .values = values, .count = 3};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_series_samples got;
    struct tide_buf out = {0}, chunks = {0};
    struct tide_diag diag = {""};
    struct tide_read_frame_content part;
    size_t first, taken = 0;

    (void)state;
    (void)tide_read_frame((struct tide_labels){pairs, 2}, &samples, 0, 0, &chunks, &out);
    first = out.len;
    (void)tide_read_frame((struct tide_labels){pairs, 1}, &samples, 1, 4, &chunks, &out);
    assert_int_equal(tide_buf_ok(&out), TIDE_OK);
    for (size_t len = 0; len < first; len++)
        assert_int_equal(
            tide_read_frame_parse((struct tide_slice){out.ptr, len}, arena, &part, &taken, &diag),
            TIDE_END);
    assert_int_equal(tide_read_frame_parse(tide_buf_view(&out), arena, &part, &taken, &diag),
                     TIDE_OK);
    assert_int_equal(taken, first);
    assert_int_equal(part.series_count, 1);
    assert_int_equal(part.query_index, 0);
    assert_true(tide_labels_eq(part.series[0].labels, (struct tide_labels){pairs, 2}));
    assert_int_equal(tide_read_frame_parse((struct tide_slice){out.ptr + first, out.len - first},
                                           arena, &part, &taken, &diag),
                     TIDE_OK);
    assert_int_equal(taken, out.len - first);
    assert_int_equal(part.query_index, 4);
    assert_int_equal(part.series[0].chunk_count, 1);
    assert_int_equal(tide_tsdb_chunk_decode(part.series[0].chunks[0]->encoding,
                                            tide_proto_slice(part.series[0].chunks[0]->data), NULL,
                                            arena, &got, &diag),
                     TIDE_OK);
    assert_int_equal(got.count, 2);
    assert_int_equal(got.times_ms[1], 30);
    for (size_t at = 1; at < first; at++) { /* Do not change the length, because a greater one only
                                               means that more data follows. */
        out.ptr[at] ^= 1;
        assert_int_equal(tide_read_frame_parse(tide_buf_view(&out), arena, &part, &taken, &diag),
                         TIDE_ERR_CORRUPT);
        out.ptr[at] ^= 1;
    }
    tide_arena_free(arena);
    tide_buf_deinit(&out);
    tide_buf_deinit(&chunks);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_read_request__is_decoded, setup, teardown),
        cmocka_unit_test_setup_teardown(test_read_request__samples_unless_chunks_are_preferred,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_read_request__errors_are_reported, setup, teardown),
        cmocka_unit_test_setup_teardown(test_read_request__encoded_it_is_the_same, setup, teardown),
        cmocka_unit_test(test_frame__is_read_back),
        cmocka_unit_test(test_frame__has_length_checksum_and_chunks),
        cmocka_unit_test(test_frame__a_long_series_comes_in_several),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

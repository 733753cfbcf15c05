/* Writes of all signals to shards that are split before the distributor hears of it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "logs/log_request_private.h"
#include "traces/trace_request_private.h"
#include "write_request_private.h"

#include "tide/formats/write_encode.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#define SEED 7u
#define TENANT TIDE_SLICE("team-a")
#define ITEMS 40u
#define SHARDS_MAX 4u
/* The distributor hears of a split when it has looked so often after the first rejected push. */
#define LOOKS 3u

/* Item i is a series with the value i, a stream with the line i, or a trace with the id i + 1.
 * Pushes complete at once, and a request is on one thread at a time. */
static struct world {
    struct tide_split_table *splits;
    struct tide_routing truth, known;
    struct tide_push_sink sink;
    struct tide_usage *usage;
    struct tide_distributor *distributor;
    unsigned stale, looks; /* Rejected pushes, and looks at the routing since the first. */
    unsigned pushes[SHARDS_MAX], stored[ITEMS], labels;
    uint32_t keys[ITEMS];   /* Each series has a key. Its reference is its number. */
    bool is_dropped[ITEMS]; /* Its reference is unknown until its labels come again. */
    uint64_t written;
    char token[TIDE_TOKEN_BYTES_MAX + 1];
    int status; /* 0: none yet. Guarded by `lock`. */
} w;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t answered = PTHREAD_COND_INITIALIZER;

static void split(uint32_t parent, uint32_t key)
{
    tide_split_table_add(w.splits, w.truth.shard_count++,
                         (struct tide_split){parent, tide_position(tide_tenant_hash(TENANT), key)});
    w.stale = w.looks = w.labels = 0;
    memset(w.stored, 0, sizeof(w.stored));
}

static struct tide_routing routing(void *context)
{
    (void)context;
    if (w.stale > 0 && ++w.looks > LOOKS)
        w.known = w.truth;
    return w.known;
}

/* ---- The shards. These return false for a push that states keys of another shard. ---- */

static bool store_samples(struct tide_key_range own, struct tide_slice bytes,
                          struct tide_arena *arena, struct tide_push_result *result)
{
    uint32_t *refs = tide_arena_new_array(arena, ITEMS, sizeof(*refs));
    struct tide_push_reject *rejects = tide_arena_new_array(arena, ITEMS, sizeof(*rejects));
    struct tide_push push;

    assert_int_equal(tide_push_decode(bytes, arena, &push), TIDE_OK);
    for (uint32_t i = 0; i < push.series_count; i++)
        if (!tide_keys_have(own, tide_identity_key(push.series[i].identity)))
            return false;
    w.labels += push.series_count;
    *result = (struct tide_push_result){
        .new_refs = refs, .new_ref_count = push.series_count, .rejects = rejects};
    for (uint32_t i = 0; i < push.sample_count; i++) {
        const uint32_t item = (uint32_t)push.bits[i], ref = push.refs[i] & ~TIDE_PUSH_NEW;

        if ((push.refs[i] & TIDE_PUSH_NEW) != 0) {
            refs[ref] = item;
            w.is_dropped[item] = false;
            w.keys[item] = tide_identity_key(push.series[ref].identity);
        }
        if (tide_keys_have(own, w.keys[item]) && !w.is_dropped[item])
            w.stored[item] = 1; /* A sample that is written twice is stored once. */
        else
            rejects[result->reject_count++] = (struct tide_push_reject){i, TIDE_ERR_NOT_FOUND};
    }
    return true;
}

static bool store_lines(struct tide_key_range own, struct tide_slice bytes)
{
    struct tide_logs_decoder *decoder;
    struct tide_logs_push push;

    assert_int_equal(tide_logs_push_read(bytes, &push, NULL), TIDE_OK);
    if (!tide_keys_contain(own, push.keys))
        return false;
    decoder = tide_logs_decoder_new();
    assert_int_equal(tide_logs_decoder_open(decoder, push.chunk, NULL, NULL), TIDE_OK);
    for (size_t i = 0; i < push.stream_count; i++) {
        struct tide_logs_batch batch;

        assert_int_equal(tide_logs_decoder_batch(decoder, i, (struct tide_labels){NULL, 0}, 0,
                                                 INT64_MAX, &batch, NULL),
                         TIDE_OK);
        assert_int_equal(batch.count, 2);
        assert_true(tide_slice_eq(tide_logs_batch_entry(&batch, 0).metadata, TIDE_SLICE("\1k\1v")));
        assert_true(tide_slice_eq(tide_logs_batch_entry(&batch, 1).line, TIDE_SLICE("-")));
        w.stored[strtoul((const char *)tide_logs_batch_entry(&batch, 0).line.ptr, NULL, 10)]++;
    }
    tide_logs_decoder_free(decoder);
    return true;
}

static bool store_spans(struct tide_key_range own, struct tide_slice bytes)
{
    struct tide_push_summary summary;
    struct tide_trace_fragment fragment;
    struct tide_traces_push push;

    assert_int_equal(tide_traces_push_check(NULL, bytes, SEED, &summary, NULL), TIDE_OK);
    assert_int_equal(tide_traces_push_read(bytes, &push, NULL), TIDE_OK);
    if (!tide_keys_contain(own, push.keys))
        return false;
    while (tide_traces_table_next(&push.table, &fragment))
        w.stored[fragment.id.lo - 1] += fragment.span_count;
    return true;
}

static void push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                 void *done_context)
{
    const struct tide_shard_range range = tide_routing_range(&w.truth, shard);
    const struct tide_key_range own = tide_shard_range_keys(&range, tide_tenant_hash(TENANT));
    const unsigned signal = bytes->ptr[0] / TIDE_PUSH_KINDS;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_push_result result = {.err = TIDE_OK};
    const bool owns =
        tide_keys_count(own) > 0 &&
        (signal == TIDE_SIGNAL_METRICS ? store_samples(own, tide_buf_view(bytes), arena, &result)
         : signal == TIDE_SIGNAL_LOGS  ? store_lines(own, tide_buf_view(bytes))
                                       : store_spans(own, tide_buf_view(bytes)));

    (void)context;
    w.stale += !owns;
    result.err = owns ? TIDE_OK : TIDE_ERR_STALE_ROUTING;
    result.index = owns ? ++w.pushes[shard] : 0;
    tide_buf_deinit(bytes);
    done(done_context, &result);
    tide_arena_free(arena);
}

/* ---- The sender ---- */

static void respond(void *context, int status, const char *content_type, struct tide_buf *body)
{
    (void)context, (void)content_type;
    tide_buf_deinit(body);
    pthread_mutex_lock(&lock);
    w.status = status;
    pthread_cond_signal(&answered);
    pthread_mutex_unlock(&lock);
}

static void take_token(void *context, const char *token)
{
    (void)context;
    snprintf(w.token, sizeof(w.token), "%s", token);
}

static const struct tide__write_caller caller = {.respond = respond, .token = take_token};

static const char *count_samples(void *context, int status, const char *text,
                                 const struct tide__write_outcome *outcome, struct tide_buf *body)
{
    (void)context, (void)status, (void)text, (void)body;
    w.written = outcome->samples_written - outcome->samples_refused;
    return "";
}

static const char *count_records(int status, const char *text,
                                 const struct tide__bulk_outcome *outcome, struct tide_buf *body)
{
    (void)status, (void)text, (void)body;
    w.written = outcome->accepted;
    return "";
}

static const struct tide__bulk_protocol bulk_protocol = {count_records, 204, TIDE__STATUSES_PLAIN};

/* Waits for the response, and checks that each item is stored once. Frees the body. */
static void expect_stored(struct tide_buf *body, uint64_t written)
{
    pthread_mutex_lock(&lock);
    while (w.status == 0)
        pthread_cond_wait(&answered, &lock);
    pthread_mutex_unlock(&lock);
    assert_int_equal(w.status, 204);
    w.status = 0;
    assert_int_equal(w.written, written);
    for (unsigned i = 0; i < ITEMS; i++)
        assert_int_equal(w.stored[i], 1);
    tide_buf_deinit(body);
}

static void expect_token(const char *positions)
{
    assert_string_equal(strchr(w.token, '.') + 1, positions);
}

static void write_samples(void)
{
    struct tide__protocol protocol = tide__remote_write;
    struct tide__write_body body = {
        .protocol = &protocol, .tenant = TENANT, .encoding = TIDE_ENCODING_IDENTITY};
    struct tide_buf bytes = {0};

    protocol.respond = count_samples;
    for (unsigned i = 0; i < ITEMS; i++) {
        char name[16];
        const struct tide_label pair = {
            TIDE_SLICE("__name__"),
            {(uint8_t *)name, (size_t)snprintf(name, sizeof(name), "m%u", i)}};

        tide_write_encode_series(&bytes, (struct tide_labels){&pair, 1},
                                 &(struct tide_sample){1700000000000, i}, 1, NULL, 0);
    }
    body.bytes = tide_buf_view(&bytes);
    tide__write(w.distributor, &caller, &body, TIDE_OK, NULL);
    expect_stored(&bytes, ITEMS);
}

/* ---- Tests ---- */

/* There are two shards at first. */
static int set_up(void **state)
{
    struct tide_distributor_options options = {.sink = &w.sink,
                                               .identity_seed = SEED,
                                               .limits = tide_write_limits_default,
                                               .cache_series_max = 100};

    (void)state;
    w = (struct world){.sink = {.routing = routing, .push = push}};
    assert_int_equal(tide_split_table_new(&w.splits), TIDE_OK);
    w.truth = w.known = (struct tide_routing){w.splits, 2, 2};
    assert_int_equal(tide_usage_new(&w.usage), TIDE_OK);
    options.usage = w.usage;
    assert_int_equal(tide_distributor_new(&options, &w.distributor), TIDE_OK);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    tide_distributor_free(w.distributor);
    tide_usage_free(w.usage);
    tide_split_table_free(w.splits);
    return 0;
}

static void test_splits__cached_references_follow_their_series(void **state)
{
    unsigned moved = 0;

    (void)state;
    write_samples();
    split(0, UINT32_C(1) << 30);
    write_samples();
    assert_int_equal(w.stale, 1); /* Nothing is sent while the routing is the same. */
    assert_int_equal(w.pushes[2], 1);
    assert_int_equal(w.pushes[1], 2); /* The other shard has got its samples once. */
    for (unsigned i = 0; i < ITEMS; i++)
        moved += w.keys[i] >> 30 == 1;
    assert_int_equal(w.labels, moved);
    w.labels = 0;
    write_samples();
    assert_int_equal(w.labels, 0);
    expect_token("0:4,1:3,2:2");
}

static void test_splits__a_lost_reference_costs_only_the_labels_of_its_series(void **state)
{
    unsigned shard;

    (void)state;
    write_samples();
    shard = w.keys[7] >> 31;
    w.is_dropped[7] = true;
    w.labels = w.stored[7] = 0;
    write_samples();
    assert_int_equal(w.labels, 1);
    assert_int_equal(w.pushes[shard], 3);
    assert_int_equal(w.pushes[1 - shard], 2);
}

/* The routing is new already, but the cache names a shard that has nothing of the tenant. */
static void test_splits__a_tenant_that_has_moved_needs_no_newer_routing(void **state)
{
    (void)state;
    write_samples();
    split(1, 0);
    w.known = w.truth;
    write_samples();
    assert_int_equal(w.stale, 0); /* That shard may be down. */
    expect_token("0:2,2:1");
}

static void test_splits__only_the_rejected_push_of_logs_is_divided(void **state)
{
    struct tide__logs_body body = {{&bulk_protocol, TENANT, .encoding = TIDE_ENCODING_IDENTITY},
                                   .decode = tide__logs_decode_loki_json};
    struct tide_buf bytes = {0};

    (void)state;
    for (unsigned i = 0; i < ITEMS; i++)
        tide_buf_printf(
            &bytes,
            "%s{\"stream\":{\"n\":\"%u\"},\"values\":[[\"1\",\"%u\",{\"k\":\"v\"}],[\"1\",\"-\"]]}",
            i == 0 ? "{\"streams\":[" : ",", i, i);
    tide_buf_str(&bytes, "]}");
    body.base.bytes = tide_buf_view(&bytes);
    split(0, UINT32_C(1) << 30);
    split(0, UINT32_C(1) << 29);
    tide__bulk_write(w.distributor, &tide__bulk_logs, &caller, &body.base, TIDE_OK, NULL);
    expect_stored(&bytes, UINT64_C(2) * ITEMS);
    assert_int_equal(w.stale, 1);
    expect_token("0:1,1:1,2:1,3:1");
}

static void test_splits__only_the_rejected_push_of_spans_is_divided(void **state)
{
    struct tide__traces_body body = {{&bulk_protocol, TENANT, .encoding = TIDE_ENCODING_IDENTITY},
                                     tide__traces_decode_otlp_json};
    struct tide_buf bytes = {0};

    (void)state;
    for (unsigned i = 0; i < ITEMS; i++)
        tide_buf_printf(
            &bytes, "%s{\"traceId\":\"%032x\",\"spanId\":\"%016x\",\"startTimeUnixNano\":5}",
            i == 0 ? "{\"resourceSpans\":[{\"scopeSpans\":[{\"spans\":[" : ",", i + 1, 1);
    tide_buf_str(&bytes, "]}]}]}");
    body.base.bytes = tide_buf_view(&bytes);
    split(0, UINT32_C(1) << 30);
    tide__bulk_write(w.distributor, &tide__bulk_traces, &caller, &body.base, TIDE_OK, NULL);
    expect_stored(&bytes, ITEMS);
    assert_int_equal(w.stale, 1);
    expect_token("0:1,1:1,2:1");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(test_splits__##name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(cached_references_follow_their_series),
        TEST(a_lost_reference_costs_only_the_labels_of_its_series),
        TEST(a_tenant_that_has_moved_needs_no_newer_routing),
        TEST(only_the_rejected_push_of_logs_is_divided),
        TEST(only_the_rejected_push_of_spans_is_divided),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

/* Runs shards and generators without threads or clocks, and compares the samples that they write
 * with counts that are calculated from the spans. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_log.h"

#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/model/push.h"
#include "tide/spanmetrics/generator.h"

#include <stdio.h>
#include <stdlib.h>

#define SHARDS 3u
#define SHARDS_MAX 16u
#define TENANT TIDE_SLICE("t")
#define SEED 7u
#define SECOND_MS INT64_C(1000)
#define MINUTE_MS INT64_C(60000)
#define HOUR_MS INT64_C(3600000)
#define MS_NS INT64_C(1000000)
#define INTERVAL_MS INT64_C(15000)
#define BEGIN_MS INT64_C(1800000000000)
#define STEPS 800 /* There are so many steps of samples, from BEGIN_MS on. */
#define SERIES_MAX 4000

/* ---- A store that loses, repeats and delays pushes ---- */

struct series {
    struct tide_map_node node; /* The key is the printed labels. */
    uint32_t ref;
    bool has[STEPS];
    double values[STEPS];
    double highest;    /* The last bucket of a native histogram has this upper bound. */
    char exemplar[80]; /* The last one. */
};

struct delayed {
    uint32_t shard;
    struct tide_buf bytes;
};

static struct world {
    int64_t now_ms;
    struct tide_span_metrics_settings settings;
    struct tide_span_metrics *states[SHARDS_MAX]; /* NULL: the tenant has left the shard. */
    struct tide_split_table *splits;
    struct tide_routing routing;
    uint32_t known_count; /* The shards that the generator knows of. */
    struct tide_push_sink sink;
    struct tide_span_generator *generator;
    struct tide_map series;
    struct series *by_ref[SERIES_MAX];
    uint32_t ref_base; /* Lower references are no longer known. */
    uint64_t pushes;
    int failure_percent;
    bool lacks_memory; /* The shards ask to repeat all samples later. */
    struct delayed delayed[8];
    uint64_t random;
    /* What the next spans have besides, as "key=value key=value". NULL: nothing. */
    const char *attributes, *resource, *trace_state;
} world;

static int64_t random_below(int64_t limit)
{
    world.random = world.random * 6364136223846793005u + 1442695040888963407u;
    return (int64_t)(world.random >> 33) % limit;
}

static struct tide_key_range keys_of(uint32_t shard)
{
    const struct tide_shard_range range = tide_routing_range(&world.routing, shard);

    return tide_shard_range_keys(&range, tide_tenant_hash(TENANT));
}

static uint32_t series_add(struct tide_labels labels)
{
    struct tide_buf text = {0};
    struct series *series;

    tide_labels_print(labels, &text);
    series = tide_map_get(&world.series, tide_buf_view(&text));
    if (series == NULL) {
        assert_true(world.series.count < SERIES_MAX);
        series = tide_map_add(&world.series, tide_buf_view(&text), sizeof(*series));
        series->ref = (uint32_t)world.series.count - 1;
        world.by_ref[series->ref] = series;
    }
    tide_buf_deinit(&text);
    return world.ref_base + series->ref;
}

static struct series *series_of(uint32_t ref, const uint32_t *new_refs)
{
    ref = (ref & TIDE_PUSH_NEW) != 0 ? new_refs[ref & ~TIDE_PUSH_NEW] : ref;
    return ref < world.ref_base ? NULL : world.by_ref[ref - world.ref_base];
}

static void sample_raise(struct series *series, int64_t time_ms, double value,
                         struct tide_push_result *result)
{
    static const struct tide_push_reject unknown = {0, TIDE_ERR_NOT_FOUND};
    const int64_t step = (time_ms - BEGIN_MS) / INTERVAL_MS;

    assert_true(time_ms % INTERVAL_MS == 0 && step >= 0 && step < STEPS);
    if (series == NULL) {
        result->rejects = &unknown;
        result->reject_count = 1;
    } else if (!series->has[step] || series->values[step] < value) {
        series->has[step] = true;
        series->values[step] = value;
    }
}

/* The value of a histogram is its count. */
static void apply_samples(uint32_t shard, struct tide_slice bytes, struct tide_arena *arena,
                          struct tide_push_result *result)
{
    struct tide_push push;
    uint32_t *new_refs;

    assert_int_equal(tide_push_decode(bytes, arena, &push), TIDE_OK);
    assert_true(push.raises && push.generated);
    result->new_refs = new_refs = tide_arena_new_array(arena, push.series_count, sizeof(*new_refs));
    result->new_ref_count = push.series_count;
    for (size_t i = 0; i < push.series_count; i++) {
        const struct tide_labels labels = push.series[i].labels;

        assert_true(tide_push_labels_are_valid(labels));
        assert_true(
            tide_keys_have(tide_routing_range(&world.routing, shard).keys,
                           tide_identity_key(tide_labels_identity(push.tenant, labels, SEED))));
        new_refs[i] = series_add(labels);
    }
    for (size_t i = 0; i < push.sample_count; i++)
        sample_raise(series_of(push.refs[i], new_refs), push.times_ms[i], tide_value(push.bits[i]),
                     result);
    for (size_t i = 0; i < push.histogram_count; i++) {
        struct series *series = series_of(push.histogram_refs[i], new_refs);
        struct tide_reader r = tide_reader(push.histograms[i]);
        struct tide_histogram h;
        int64_t end = 0;

        assert_int_equal(tide_histogram_decode(&r, arena, &h), TIDE_OK);
        sample_raise(series, push.histogram_times_ms[i], h.count, result);
        for (size_t k = 0; k < h.positive_span_count; k++)
            end += (int64_t)h.positive_spans[k].offset + h.positive_spans[k].length;
        if (series != NULL)
            series->highest = tide_histogram_bound(&h, end - 1);
    }
    for (size_t i = 0; i < push.exemplar_count; i++) {
        struct series *series = series_of(push.exemplars[i].ref, new_refs);
        const struct tide_exemplar *e = &push.exemplars[i].exemplar;

        if (series != NULL)
            snprintf(series->exemplar, sizeof(series->exemplar), "%.*s %g %lld",
                     TIDE_SLICE_ARGS(tide_labels_get(e->labels, TIDE_SLICE("trace_id"))),
                     tide_value(e->bits), (long long)(e->ts_ms - BEGIN_MS));
    }
}

static void apply(uint32_t shard, struct tide_buf *bytes, struct tide_arena *arena,
                  struct tide_push_result *result)
{
    struct tide_push_summary summary;

    if (!tide_span_command_is(tide_buf_view(bytes)) && world.lacks_memory) {
        static const struct tide_push_reject reject = {0, TIDE_ERR_MEMORY_SHORT};

        *result = (struct tide_push_result){.rejects = &reject, .reject_count = 1};
        return;
    }
    if (!tide_span_command_is(tide_buf_view(bytes))) {
        apply_samples(shard, tide_buf_view(bytes), arena, result);
        return;
    }
    assert_int_equal(tide_span_command_set_clock(bytes, world.now_ms), TIDE_OK);
    assert_int_equal(tide_span_command_check(tide_buf_view(bytes), SEED, &summary), TIDE_OK);
    assert_int_equal(summary.clock_ms, world.now_ms);
    if (world.states[shard] == NULL || !tide_keys_contain(keys_of(shard), summary.keys))
        result->err = TIDE_ERR_STALE_ROUTING;
    else
        assert_int_equal(tide_span_metrics_apply(world.states[shard], tide_buf_view(bytes), SEED),
                         TIDE_OK);
}

static struct tide_routing routing(void *context)
{
    (void)context;
    return (struct tide_routing){world.splits, SHARDS, world.known_count};
}

static void push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                 void *done_context)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_push_result result = {.err = TIDE_OK};
    const bool fails = random_below(100) < world.failure_percent;
    struct delayed mine = {shard, *bytes};

    (void)context;
    *bytes = (struct tide_buf){0};
    world.pushes++;
    if (!fails || random_below(2) == 0)
        apply(shard, &mine.bytes, arena, &result);
    if (fails) { /* It arrives much later, and another one arrives now. */
        struct delayed *slot = &world.delayed[random_below(8)], other = *slot;

        *slot = mine;
        mine = other;
        if (mine.bytes.len > 0)
            apply(mine.shard, &mine.bytes, arena, &result);
        result = (struct tide_push_result){.err = TIDE_ERR_UNAVAILABLE};
    }
    done(done_context, &result);
    tide_buf_deinit(&mine.bytes);
    tide_arena_free(arena);
}

static void each_state(void *context, tide_span_metrics_visit visit, void *visit_context)
{
    (void)context;
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++)
        if (world.states[shard] != NULL)
            visit(visit_context, shard, world.states[shard]);
}

static void generator_restart(void)
{
    tide_span_generator_free(world.generator);
    world.generator = tide_span_generator_new(&(struct tide_span_generator_options){
        .sink = &world.sink, .identity_seed = SEED, .each_state = each_state});
}

/* Replaces a state by one that is restored from its checkpoint. */
static void shard_restart(uint32_t shard)
{
    struct tide_buf before = {0}, after = {0};

    tide_span_metrics_write(world.states[shard], &before);
    tide_span_metrics_free(world.states[shard]);
    world.states[shard] = tide_span_metrics_new(TIDE_SLICE("t"));
    assert_int_equal(tide_span_metrics_read(world.states[shard], tide_buf_view(&before)), TIDE_OK);
    tide_span_metrics_write(world.states[shard], &after);
    assert_true(tide_slice_eq(tide_buf_view(&before), tide_buf_view(&after)));
    tide_buf_deinit(&before);
    tide_buf_deinit(&after);
}

/* Splits the shard of a key, either there or before all keys of the tenant. */
static void shard_split(uint32_t key, bool moves_whole)
{
    const uint32_t hash = tide_tenant_hash(TENANT), child = world.routing.shard_count;
    const uint32_t parent = tide_routing_shard(&world.routing, hash, key);
    const uint64_t first = tide_routing_range(&world.routing, parent).first;
    struct tide_buf bytes = {0};

    moves_whole = moves_whole && first < tide_position(hash, 0);
    tide_split_table_add(
        world.splits, child,
        (struct tide_split){parent, moves_whole ? first + 1 : tide_position(hash, key)});
    world.routing.shard_count++;
    if (moves_whole) {
        world.states[child] = world.states[parent];
        world.states[parent] = NULL;
        return;
    }
    tide_span_metrics_write(world.states[parent], &bytes);
    world.states[child] = tide_span_metrics_new(TENANT);
    assert_int_equal(tide_span_metrics_read(world.states[child], tide_buf_view(&bytes)), TIDE_OK);
    tide_buf_deinit(&bytes);
    tide_span_metrics_split(world.states[parent], SEED, key, false);
    tide_span_metrics_split(world.states[child], SEED, key, true);
}

static int setup(void **state)
{
    (void)state;
    world = (struct world){.now_ms = BEGIN_MS + 10 * MINUTE_MS,
                           .settings = {INTERVAL_MS, 100, 10000, 50, true, {NULL, 0}},
                           .sink = {.routing = routing, .push = push}};
    assert_int_equal(tide_split_table_new(&world.splits), TIDE_OK);
    world.routing = (struct tide_routing){world.splits, SHARDS, SHARDS};
    world.known_count = SHARDS;
    for (uint32_t shard = 0; shard < SHARDS; shard++)
        world.states[shard] = tide_span_metrics_new(TIDE_SLICE("t"));
    generator_restart();
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    tide_span_generator_free(world.generator);
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++)
        tide_span_metrics_free(world.states[shard]);
    tide_split_table_free(world.splits);
    for (size_t i = 0; i < 8; i++)
        tide_buf_deinit(&world.delayed[i].bytes);
    tide_map_clear(&world.series, tide_mem_free);
    return 0;
}

static void run_for(int64_t length_ms)
{
    for (const int64_t end_ms = world.now_ms + length_ms; world.now_ms < end_ms;) {
        enum tide_err err;

        world.now_ms += SECOND_MS;
        err = tide_span_generator_step(world.generator, world.now_ms);
        assert_true(err == TIDE_OK || world.failure_percent > 0);
    }
}

static const struct series *series_find(const char *text)
{
    return tide_map_get(&world.series, tide_slice_str(text));
}

/* Returns the sample of a series at a time, or -1. */
static int64_t value_at(const char *text, int64_t time_ms)
{
    const struct series *series = series_find(text);
    const int64_t step = (time_ms - BEGIN_MS) / INTERVAL_MS;

    return series != NULL && series->has[step] ? (int64_t)series->values[step] : -1;
}

static int64_t value_now(const char *text)
{
    return value_at(text, world.now_ms - 12 * SECOND_MS);
}

/* ---- Spans ---- */

struct span {
    uint64_t trace, id, parent_id;
    const char *service, *name;
    enum tide_span_kind kind;
    bool is_error;
    int64_t end_ms, duration_ms;
};

/* The initial shard of a trace is its number modulo SHARDS. */
static struct tide_trace_id id_of(uint64_t trace)
{
    struct tide_trace_id id = {0, trace};

    while (tide_key_shard(tide_trace_id_key(id, SEED), SHARDS) != trace % SHARDS)
        id.hi++;
    return id;
}

static uint32_t key_of(uint64_t trace)
{
    return tide_trace_id_key(id_of(trace), SEED);
}

static struct tide_buf pack(const char *text)
{
    struct tide_buf packed = {0};
    char key[32], value[32];

    for (int used = 0; text != NULL && sscanf(text, " %31[^=]=%31s%n", key, value, &used) == 2;
         text += used)
        tide_attribute_pack(
            &packed, tide_slice_str(key),
            &(struct tide_attribute_value){TIDE_ATTRIBUTE_STRING, .bytes = tide_slice_str(value)});
    return packed;
}

static void send(struct span s)
{
    struct tide_buf attributes = pack(world.attributes), of_resource = pack(world.resource);
    const struct tide_span_resource resource = {.attributes = tide_buf_view(&of_resource),
                                                .service = tide_slice_str(s.service)};
    const struct tide_span span = {
        .id = s.id,
        .parent_id = s.parent_id,
        .start_ns = (s.end_ms - s.duration_ms) * MS_NS,
        .duration_ns = s.duration_ms * MS_NS,
        .resource = &resource,
        .name = tide_slice_str(s.name),
        .attributes = tide_buf_view(&attributes),
        .trace_state = tide_slice_str(world.trace_state != NULL ? world.trace_state : ""),
        .kind = (uint8_t)s.kind,
        .status = s.is_error ? TIDE_SPAN_STATUS_ERROR : TIDE_SPAN_STATUS_UNSET};
    const struct tide_trace trace = {.id = id_of(s.trace), .spans = &span, .span_count = 1};
    struct tide_span_arrival arrival;
    const uint32_t shard =
        tide_routing_shard(&world.routing, tide_tenant_hash(TENANT), key_of(s.trace));

    tide_span_arrival_init(&arrival, &world.settings, world.now_ms, SEED);
    assert_int_equal(tide_span_metrics_add(world.states[shard], &arrival, &trace), TIDE_OK);
    tide_buf_deinit(&attributes);
    tide_buf_deinit(&of_resource);
}

static struct span internal(uint64_t trace, const char *name, int64_t end_ms)
{
    return (struct span){trace, 1, 0, "a", name, TIDE_SPAN_KIND_INTERNAL, false, end_ms, 30};
}

#define CALLS(name)                                                                                \
    "traces_spanmetrics_calls_total{service=\"a\", span_kind=\"SPAN_KIND_INTERNAL\", "             \
    "span_name=\"" name "\", status_code=\"STATUS_CODE_UNSET\"}"

#define OVERFLOW(service, status)                                                                  \
    "traces_spanmetrics_calls_total{otel_metric_overflow=\"true\", " service                       \
    "span_kind=\"SPAN_KIND_INTERNAL\", status_code=\"STATUS_CODE_" status "\"}"
#define GRAPH(labels) "traces_service_graph_request_total{" labels "}"

/* ---- The model ---- */

#define TRACES 400
#define SERVER "span_kind=\"SPAN_KIND_SERVER\", span_name=\"get\", status_code=\"STATUS_CODE_"
#define EDGE "client=\"a\", server=\"b\"}"

/* A client of the service a, and one or two servers of b, which arrive at their own times. */
struct call {
    struct span ends[3];
    int64_t arrivals_ms[3];
    size_t count;
};

static const char *const checked[] = {
    "traces_spanmetrics_calls_total{service=\"b\", " SERVER "UNSET\"}",
    "traces_span_metrics_calls_total{service_name=\"b\", " SERVER "ERROR\"}",
    "traces_span_metrics_duration_milliseconds_sum{service_name=\"b\", " SERVER "UNSET\"}",
    "traces_spanmetrics_latency_bucket{le=\"0.05\", service=\"b\", " SERVER "UNSET\"}",
    "traces_service_graph_request_total{" EDGE,
    "traces_service_graph_request_failed_total{" EDGE,
    "traces_service_graph_request_server_seconds_count{" EDGE,
    "traces_service_graph_request_client_seconds_bucket{client=\"a\", le=\"0.1\", server=\"b\"}",
    "traces_service_graph_request_client_seconds{" EDGE};

/* Returns what a server adds to one of the checked series at a time. */
static int64_t expected_of(size_t series, const struct call *call, size_t i, int64_t time_ms)
{
    const struct span *client = &call->ends[0], *server = &call->ends[i];
    const int64_t gains[] = {!server->is_error,
                             server->is_error,
                             server->is_error ? 0 : server->duration_ms,
                             !server->is_error && server->duration_ms <= 50,
                             1,
                             server->is_error || client->is_error,
                             1,
                             client->duration_ms <= 100,
                             1};
    int64_t arrival_ms = call->arrivals_ms[i];

    if (series >= 4 && call->arrivals_ms[0] > arrival_ms)
        arrival_ms = call->arrivals_ms[0];
    return (arrival_ms - server->end_ms > 5 * MINUTE_MS ? arrival_ms : server->end_ms) <= time_ms
               ? gains[series]
               : 0;
}

static void calls_make(struct call *calls)
{
    for (size_t t = 0; t < TRACES; t++) {
        const int64_t end_ms = world.now_ms + random_below(4 * MINUTE_MS);

        calls[t].count = 2 + (random_below(4) == 0);
        for (size_t i = 0; i < calls[t].count; i++) {
            const int64_t delay_ms = random_below(random_below(8) == 0 ? 7 * MINUTE_MS : 20000);

            calls[t].ends[i] =
                (struct span){.trace = t + 1,
                              .id = 10 + i,
                              .parent_id = i == 0 ? 9 : 10,
                              .service = i == 0 ? "a" : "b",
                              .name = "get",
                              .kind = i == 0 ? TIDE_SPAN_KIND_CLIENT : TIDE_SPAN_KIND_SERVER,
                              .is_error = random_below(5) == 0,
                              .end_ms = end_ms + (int64_t)i,
                              .duration_ms = 25 * random_below(7)};
            calls[t].arrivals_ms[i] = ((end_ms + 2 + delay_ms) / SECOND_MS + 1) * SECOND_MS;
        }
    }
}

/* Sends the spans that arrive now, and some of the earlier ones again. */
static void calls_send(const struct call *calls)
{
    for (size_t t = 0; t < TRACES; t++)
        for (size_t i = 0; i < calls[t].count; i++)
            if (calls[t].arrivals_ms[i] == world.now_ms ||
                (calls[t].arrivals_ms[i] < world.now_ms && random_below(300) == 0))
                send(calls[t].ends[i]);
}

static void assert_counters_rise(void)
{
    TIDE_MAP_EACH (const struct series, series, &world.series) {
        double last = 0;

        for (int64_t step = 0; step <= (world.now_ms - BEGIN_MS) / INTERVAL_MS; step++) {
            if (series->has[step] && series->values[step] < last)
                fail_msg("%.*s falls at step %d", TIDE_SLICE_ARGS(series->node.key), (int)step);
            last = series->has[step] ? series->values[step] : last;
        }
    }
}

static void calls_compare(const struct call *calls)
{
    for (size_t s = 0; s < sizeof(checked) / sizeof(checked[0]); s++) {
        int64_t previous = -1;

        for (int64_t ms = BEGIN_MS; ms < world.now_ms - INTERVAL_MS; ms += INTERVAL_MS) {
            const int64_t value = value_at(checked[s], ms);
            int64_t expected = 0;

            for (size_t t = 0; t < TRACES; t++)
                for (size_t i = 1; i < calls[t].count; i++)
                    expected += expected_of(s, &calls[t], i, ms);
            /* A series begins with 0, and then has every sample. */
            if (previous < 0 ? expected != 0 || value > 0 : value != expected)
                fail_msg("%s at %lld: %lld, expected %lld", checked[s], (long long)(ms - BEGIN_MS),
                         (long long)value, (long long)expected);
            previous = value;
        }
        assert_true(previous > 0);
    }
}

static void test_spanmetrics__equal_the_model_with_retries_failures_and_restarts(void **state)
{
    static struct call calls[TRACES];

    for (uint64_t seed = 1; seed <= 3; seed++) {
        teardown(state);
        setup(state);
        world.random = seed;
        world.failure_percent = 10;
        calls_make(calls);
        for (int second = 0; second < 12 * 60; second++) {
            calls_send(calls);
            if (random_below(40) == 0)
                shard_restart((uint32_t)random_below(SHARDS));
            if (random_below(200) == 0)
                generator_restart();
            if (random_below(200) == 0)
                world.ref_base += SERIES_MAX;
            run_for(SECOND_MS);
            if (second % 15 == 0)
                assert_counters_rise();
        }
        world.failure_percent = 0;
        run_for(MINUTE_MS);
        assert_counters_rise();
        calls_compare(calls);
    }
}

/* Half of all pushes fail, so that batches wait at the splits, of which some were added already. */
static void test_spanmetrics__equal_the_model_across_splits(void **state)
{
    static struct call calls[TRACES];
    const uint32_t aggregating_key = (uint32_t)tide_hash64(TENANT, SEED);

    for (uint64_t seed = 1; seed <= 4; seed++) {
        teardown(state);
        setup(state);
        world.random = seed;
        calls_make(calls);
        for (int second = 0; second < 12 * 60; second++) {
            const uint32_t splits = world.routing.shard_count - SHARDS;
            const uint32_t key = splits % 3 == 2
                                     ? aggregating_key + 1000 * (splits % 2) - splits
                                     : key_of(1 + (uint64_t)random_below(TRACES)) - splits;

            world.failure_percent = second % 15 >= 9 && second % 15 <= 11 ? 50 : 0;
            calls_send(calls);
            if (second % 15 == 11 && world.routing.shard_count < SHARDS_MAX)
                shard_split(key, splits < 6);
            if (second % 15 == 14)
                world.known_count = world.routing.shard_count;
            run_for(SECOND_MS);
        }
        world.failure_percent = 0;
        run_for(MINUTE_MS);
        assert_counters_rise();
        calls_compare(calls);
    }
}

/* ---- Single cases ---- */

static void test_spanmetrics__are_written_within_30_seconds_with_an_exemplar(void **state)
{
    const int64_t end_ms = world.now_ms + 1;
    const struct series *bucket;

    (void)state;
    world.now_ms += 5 * SECOND_MS;
    send(internal(0xabc, "x", end_ms));
    run_for(22 * SECOND_MS);
    assert_int_equal(world.series.count, 35);
    assert_int_equal(value_at(CALLS("x"), end_ms - 1), 0);
    assert_int_equal(value_at(CALLS("x"), end_ms - 1 + INTERVAL_MS), 1);
    bucket =
        series_find("traces_spanmetrics_latency_bucket{le=\"0.05\", service=\"a\", span_kind="
                    "\"SPAN_KIND_INTERNAL\", span_name=\"x\", status_code=\"STATUS_CODE_UNSET\"}");
    assert_string_equal(bucket->exemplar + 16, "0000000000000abc 0.03 600001");
}

static void test_spanmetrics__begin_with_zero_although_memory_was_short(void **state)
{
    const int64_t end_ms = world.now_ms + 1;

    (void)state;
    world.now_ms += 5 * SECOND_MS;
    world.lacks_memory = true;
    send(internal(0xabc, "x", end_ms));
    run_for(40 * SECOND_MS);
    world.lacks_memory = false;
    run_for(30 * SECOND_MS);
    assert_int_equal(value_at(CALLS("x"), end_ms - 1), 0);
    assert_int_equal(value_at(CALLS("x"), end_ms - 1 + INTERVAL_MS), 1);
}

static void test_spanmetrics__name_users_and_messaging_systems(void **state)
{
    (void)state;
    send((struct span){1, 3, 2, "b", "", TIDE_SPAN_KIND_CONSUMER, false, world.now_ms, 1});
    send((struct span){1, 2, 1, "a\xff", "", TIDE_SPAN_KIND_PRODUCER, false, world.now_ms, 1});
    send((struct span){1, 1, 0, "a", "", TIDE_SPAN_KIND_SERVER, false, world.now_ms, 1});
    run_for(MINUTE_MS);
    assert_int_equal(value_now("traces_service_graph_request_total{client=\"a?\", "
                               "connection_type=\"messaging_system\", server=\"b\"}"),
                     1);
    assert_int_equal(value_now("traces_service_graph_request_total{client=\"user\", "
                               "connection_type=\"virtual_node\", server=\"a\"}"),
                     1);
}

static void test_spanmetrics__overflow_beyond_the_limit_until_others_are_idle(void **state)
{
    (void)state;
    world.settings.label_sets_max = 2;
    send(internal(1, "x", world.now_ms));
    send(internal(2, "y", world.now_ms));
    run_for(MINUTE_MS);
    for (uint64_t trace = 3; trace < 4003; trace++) { /* More than a shard keeps apart. */
        char name[24];

        snprintf(name, sizeof(name), "n%d", (int)trace);
        send(internal(trace, trace == 3 ? "x" : name, world.now_ms));
    }
    run_for(MINUTE_MS);
    assert_int_equal(world.series.count, 3 * 35);
    assert_int_equal(value_now(CALLS("x")), 2);
    assert_int_equal(value_now(OVERFLOW("service=\"a\", ", "UNSET")), 3999);

    run_for(31 * MINUTE_MS);
    assert_int_equal(value_now(CALLS("x")), -1);
    world.pushes = 0;
    run_for(MINUTE_MS);
    assert_int_equal(world.pushes, 0);
    send(internal(5000, "x", world.now_ms));
    run_for(MINUTE_MS);
    assert_int_equal(value_now(CALLS("x")), 3);

    world.now_ms += 40 * MINUTE_MS;
    send(internal(5001, "z", world.now_ms));
    run_for(MINUTE_MS);
    assert_int_equal(value_now(CALLS("z")), 1);
}

static void test_spanmetrics__remember_the_latest_spans_in_bounded_memory(void **state)
{
    uint64_t bytes = 0;

    (void)state;
    world.settings.spans_remembered = 100;
    for (uint64_t i = 1; i <= 5000; i++) {
        struct span span = internal(SHARDS * i, "x", world.now_ms - HOUR_MS);

        send(span);
        if (i >= 100)
            send(internal(SHARDS * (i - 99), "x", world.now_ms - HOUR_MS));
        bytes = i == 500 ? tide_span_metrics_bytes(world.states[0]) : bytes;
    }
    assert_true(tide_span_metrics_bytes(world.states[0]) <= bytes);
    send(internal(SHARDS, "x", world.now_ms - HOUR_MS)); /* It has been forgotten. */
    run_for(MINUTE_MS);
    assert_int_equal(value_now(CALLS("x")), 5001);

    for (uint32_t shard = 0; shard < SHARDS; shard++) {
        tide_span_metrics_expire(world.states[shard], world.now_ms + 25 * HOUR_MS);
        assert_true(tide_span_metrics_is_empty(world.states[shard]));
    }
}

static uint64_t all_bytes(void)
{
    uint64_t bytes = 0;

    for (uint32_t shard = 0; shard < SHARDS; shard++)
        bytes += tide_span_metrics_bytes(world.states[shard]);
    return bytes;
}

static void test_spanmetrics__give_back_the_memory_of_old_times(void **state)
{
    uint64_t peak;

    (void)state;
    world.settings.spans_remembered = 2; /* So nearly all of the memory is that of the counts. */
    for (uint64_t i = 0; i < 200; i++) {
        struct span span = internal(1 + i, "x", world.now_ms - (int64_t)(i / 10) * INTERVAL_MS);

        span.duration_ms = INT64_C(3) << i % 10;
        send(span);
    }
    run_for(MINUTE_MS);
    peak = all_bytes();
    for (uint32_t shard = 0; shard < SHARDS; shard++)
        tide_span_metrics_expire(world.states[shard], world.now_ms + 11 * MINUTE_MS);
    assert_in_range(all_bytes(), 1, peak / 2);
    send(internal(999, "x", world.now_ms));
    run_for(MINUTE_MS);
    assert_int_equal(value_now(CALLS("x")), 201);
}

static void test_spanmetrics__keep_their_counts_through_a_long_outage(void **state)
{
    (void)state;
    send(internal(1, "x", world.now_ms));
    world.now_ms += HOUR_MS;
    shard_restart(1);
    capture_log();
    run_for(MINUTE_MS);
    assert_true(has_logged("tenant=t cause=outage"));
    assert_int_equal(value_at(CALLS("x"), world.now_ms - 8 * MINUTE_MS), 0);
    assert_int_equal(value_now(CALLS("x")), 1);
}

static void test_spanmetrics__warn_when_samples_are_too_old_to_be_written(void **state)
{
    (void)state;
    send(internal(1, "x", world.now_ms));
    run_for(MINUTE_MS);
    world.lacks_memory = true;
    send(internal(2, "x", world.now_ms));
    capture_log();
    run_for(8 * MINUTE_MS);
    assert_false(has_logged("cause="));
    capture_log();
    run_for(2 * MINUTE_MS);
    assert_true(has_logged("tenant=t cause=failed_writes"));
    world.lacks_memory = false;
    run_for(MINUTE_MS);
    assert_int_equal(value_now(CALLS("x")), 2);
}

static void test_spanmetrics__keep_the_errors_of_a_service_beside_floods_of_names(void **state)
{
    struct span span = internal(1, "x", world.now_ms);
    char name[24];

    (void)state;
    world.settings.label_sets_max = 10;
    world.settings.service_label_sets_max = 3;
    for (span.service = "noisy", span.name = name; span.trace < 100; span.trace++) {
        snprintf(name, sizeof(name), "n%d", (int)span.trace);
        send(span);
    }
    run_for(MINUTE_MS);
    send(internal(100, "x", world.now_ms));
    run_for(MINUTE_MS);
    assert_int_equal(value_now(CALLS("x")), 1);
    assert_int_equal(value_now(OVERFLOW("service=\"noisy\", ", "UNSET")), 96);

    for (span.service = name; span.trace < 200; span.trace++) {
        snprintf(name, sizeof(name), "s%d", (int)span.trace);
        send(span);
    }
    run_for(MINUTE_MS);
    span = internal(200, "x", world.now_ms);
    span.is_error = true;
    send(span);
    run_for(MINUTE_MS);
    assert_int_equal(value_now(OVERFLOW("", "UNSET")), 75);
    assert_int_equal(value_now(OVERFLOW("service=\"a\", ", "ERROR")), 1);
}

static void test_spanmetrics__have_namespaces_dimensions_and_weights(void **state)
{
    (void)state;
    world.settings.dimensions = TIDE_SLICE("\012http.route\003env\006absent");
    world.resource = "service.namespace=shop env=prod http.route=hidden";
    world.attributes = "http.route=/a";
    world.trace_state = "not=th:8, ot=rv:1;th:c";
    send((struct span){1, 2, 1, "b", "y", TIDE_SPAN_KIND_SERVER, false, world.now_ms, 1});
    run_for(MINUTE_MS);
    shard_restart(1);
    world.resource = "service.namespace=web";
    world.attributes = world.trace_state = NULL;
    send((struct span){1, 1, 0, "a", "y", TIDE_SPAN_KIND_CLIENT, false, world.now_ms, 1});
    world.resource = NULL;
    world.trace_state = "ot=th:4"; /* Three quarters are kept. */
    for (uint64_t trace = 2; trace < 3002; trace++)
        send(internal(trace, "x", world.now_ms));
    world.settings.extrapolates = false;
    world.trace_state = "ot=th:c";
    send(internal(1, "z", world.now_ms));
    run_for(MINUTE_MS);
    assert_int_equal(
        value_now("traces_spanmetrics_calls_total{env=\"prod\", http_route=\"/a\", service=\"b\", "
                  "service_namespace=\"shop\", span_kind=\"SPAN_KIND_SERVER\", span_name=\"y\", "
                  "status_code=\"STATUS_CODE_UNSET\"}"),
        4);
    assert_int_equal(value_now(GRAPH("client=\"a\", client_service_namespace=\"web\", "
                                     "server=\"b\", server_service_namespace=\"shop\"")),
                     4);
    assert_in_range(value_now(CALLS("x")), 3900, 4100);
    assert_int_equal(value_now(CALLS("z")), 1);
}

#define NATIVE                                                                                     \
    "traces_spanmetrics_latency{service=\"a\", span_kind=\"SPAN_KIND_INTERNAL\", "                 \
    "span_name=\"x\", status_code=\"STATUS_CODE_UNSET\"}"

static void test_spanmetrics__put_durations_into_their_native_buckets(void **state)
{
    static const int64_t durations_ms[] = {1, 270, 500, 1000, 1001, 90000, 24 * HOUR_MS};

    (void)state;
    for (size_t i = 0; i < sizeof(durations_ms) / sizeof(durations_ms[0]); i++) {
        struct span span = internal(1 + i, "x", world.now_ms);
        double ratio;

        span.duration_ms = durations_ms[i];
        send(span);
        run_for(MINUTE_MS);
        ratio = series_find(NATIVE)->highest * 1000 / (double)durations_ms[i];
        assert_true(ratio >= 1 && ratio < 1.0905);
    }
}

static void test_spanmetrics__name_databases_and_peers_without_a_server(void **state)
{
    const int64_t end_ms = world.now_ms;
    struct span client = {1, 2, 1, "a", "", TIDE_SPAN_KIND_CLIENT, true, end_ms, 1};

    (void)state;
    world.attributes = "db.system=postgresql db.name=orders";
    send(client);
    world.attributes = "server.address=10.0.0.1 peer.service=bank";
    for (client.trace = 2; client.trace < 22; client.trace++)
        send(client);
    run_for(11 * SECOND_MS);
    shard_split(key_of(5), false);
    world.known_count++;
    send((struct span){2, 3, 2, "b", "", TIDE_SPAN_KIND_SERVER, false, end_ms, 1});
    run_for(49 * SECOND_MS);
    assert_int_equal(
        value_now(GRAPH("client=\"a\", connection_type=\"database\", server=\"orders\"")), 1);
    assert_int_equal(value_now("traces_service_graph_request_failed_total{client=\"a\", "
                               "connection_type=\"virtual_node\", server=\"bank\"}"),
                     19);
    assert_int_equal(value_now(GRAPH("client=\"a\", server=\"b\"")), 1);
}

static void test_spanmetrics__defer_ends_in_bounded_memory(void **state)
{
    uint64_t bytes = 0;

    (void)state;
    world.settings.spans_remembered = 100;
    world.attributes = "peer.service=bank";
    for (uint64_t trace = 1; trace <= 9000; trace++) {
        send((struct span){trace, 1, 0, "a", "", TIDE_SPAN_KIND_CLIENT, false, world.now_ms, 1});
        bytes = trace == 900 ? all_bytes() : bytes;
    }
    assert_in_range(all_bytes(), 1, 2 * bytes);
    run_for(MINUTE_MS);
    assert_int_equal(
        value_now(GRAPH("client=\"a\", connection_type=\"virtual_node\", server=\"bank\"")), 9000);
}

static void test_spanmetrics__pair_shared_ids_in_any_order(void **state)
{
    (void)state;
    for (uint64_t trace = 1; trace <= 100; trace++) {
        struct span spans[] = {
            {trace, 2, 0, "a", "", TIDE_SPAN_KIND_CLIENT, false, world.now_ms, 1},
            {trace, 2, 0, "b", "", TIDE_SPAN_KIND_SERVER, false, world.now_ms, 1},
            {trace, 3, 2, "b", "", TIDE_SPAN_KIND_CLIENT, false, world.now_ms, 1},
            {trace, 3, 2, "c", "", TIDE_SPAN_KIND_SERVER, false, world.now_ms, 1}};

        for (int64_t left = 4; left > 0; left--) {
            struct span *next = &spans[random_below(left)];

            send(*next);
            *next = spans[left - 1];
            run_for(3 * SECOND_MS);
        }
    }
    run_for(MINUTE_MS);
    assert_int_equal(value_now(GRAPH("client=\"a\", server=\"b\"")), 100);
    assert_int_equal(value_now(GRAPH("client=\"b\", server=\"c\"")), 100);
    assert_int_equal(world.series.count, 4 * 35 + 2 * 36);
}

static void test_spanmetrics__continue_across_the_format_level(void **state)
{
    const int64_t end_ms = world.now_ms;

    (void)state;
    world.settings.service_label_sets_max = 0;
    send(internal(1, "x", end_ms));
    run_for(MINUTE_MS);
    assert_int_equal(world.series.count, 35);
    assert_int_equal(value_now(NATIVE), 0); /* Spans of format level 6 have no native buckets. */
    world.settings.service_label_sets_max = 50;
    send(internal(1, "x", end_ms));
    send(internal(2, "x", world.now_ms));
    run_for(MINUTE_MS);
    assert_int_equal(value_now(CALLS("x")), 2);
    assert_int_equal(value_now(NATIVE), 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        /* This comes first, because the failures of the model cause its warning, too. */
        TEST(test_spanmetrics__warn_when_samples_are_too_old_to_be_written),
        TEST(test_spanmetrics__equal_the_model_with_retries_failures_and_restarts),
        TEST(test_spanmetrics__equal_the_model_across_splits),
        TEST(test_spanmetrics__are_written_within_30_seconds_with_an_exemplar),
        TEST(test_spanmetrics__begin_with_zero_although_memory_was_short),
        TEST(test_spanmetrics__name_users_and_messaging_systems),
        TEST(test_spanmetrics__overflow_beyond_the_limit_until_others_are_idle),
        TEST(test_spanmetrics__remember_the_latest_spans_in_bounded_memory),
        TEST(test_spanmetrics__give_back_the_memory_of_old_times),
        TEST(test_spanmetrics__keep_their_counts_through_a_long_outage),
        TEST(test_spanmetrics__keep_the_errors_of_a_service_beside_floods_of_names),
        TEST(test_spanmetrics__have_namespaces_dimensions_and_weights),
        TEST(test_spanmetrics__put_durations_into_their_native_buckets),
        TEST(test_spanmetrics__name_databases_and_peers_without_a_server),
        TEST(test_spanmetrics__defer_ends_in_bounded_memory),
        TEST(test_spanmetrics__pair_shared_ids_in_any_order),
        TEST(test_spanmetrics__continue_across_the_format_level)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}

/* Random pushes with retries, flushes, merges, deletions and reshards, against a plain list.
 * TIDE_MODEL_SEEDS=N runs more of them. */
#include "support_predicates.h"
#include "support_world.h"

#include "support_labels.h"
#include "support_random.h"
#include "support_rounds.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

#include <stdio.h>
#include <stdlib.h>

#define STEPS 70
#define STREAMS 12u
#define PUSH_ENTRIES_MAX 24u
/* A few of these fill a part or a dense chunk. */
#define LONG_LINE_BYTES 90000u

struct run {
    struct world *world;
    uint64_t random;
    int64_t tick_ns; /* Timestamps are a few ticks from `now`, so that many are equal. */
    int64_t now;
    bool has_long_lines;
    struct records sent;
};

static size_t below(struct run *r, size_t bound)
{
    return random_below(&r->random, bound);
}

static int64_t time_any(struct run *r)
{
    return (int64_t)below(r, (size_t)r->now + 8) * r->tick_ns;
}

static void push(struct run *r)
{
    static const char *const metadata[] = {"", "", "\4user\2u1", "\4user\2u2", "\1a\1b\4user\2u1"};
    static uint8_t text[LONG_LINE_BYTES];
    const size_t first = r->sent.count, count = 1 + below(r, PUSH_ENTRIES_MAX);
    const size_t streams = 1 + below(r, STREAMS), kind = below(r, 8);

    for (size_t i = 0; i < count; i++) {
        const bool is_long = r->has_long_lines && below(r, 8) == 0;
        const int64_t time_ns =
            kind == 0 ? time_any(r) : (r->now + (int64_t)below(r, 3)) * r->tick_ns;

        text[0] = (uint8_t)('a' + below(r, 4));
        records_add(&r->sent,
                    (struct record){.stream = (uint32_t)below(r, streams),
                                    .entry = {time_ns,
                                              {text, is_long ? sizeof(text) : below(r, 3)},
                                              tide_slice_str(metadata[below(r, 5)])}});
    }
    r->now += (int64_t)below(r, 5);
    world_push(r->world, r->sent.of + first, count);
}

/* Sends some earlier entries again, which need not have been one push. */
static void retry(struct run *r)
{
    const size_t first = below(r, r->sent.count), left = r->sent.count - first;

    if (left > 0)
        world_push(r->world, r->sent.of + first,
                   1 + below(r, left < PUSH_ENTRIES_MAX ? left : PUSH_ENTRIES_MAX));
}

static const struct tide_matcher *matcher_any(struct run *r)
{
    struct tide_matcher *matcher = tide_arena_alloc(r->world->arena, sizeof(*matcher));
    const bool is_pod = below(r, 2) == 0;
    char value[16];

    snprintf(value, sizeof(value), is_pod ? "p%zu" : "s%zu", below(r, 5));
    *matcher = world_matcher(r->world, below(r, 4) == 0 ? TIDE_MATCH_NE : TIDE_MATCH_EQ,
                             is_pod ? "pod" : "service_name", value);
    return matcher;
}

static void deletion(struct run *r)
{
    static const struct tide_line_filter filter = {TIDE_MATCH_EQ, {(const uint8_t *)"b", 1}, NULL};
    const int64_t a = tide_logs_ms(time_any(r)), b = tide_logs_ms(time_any(r));
    const bool is_all = below(r, 4) == 0;

    world_delete(r->world, (struct tide_tombstone){.min_ms = is_all  ? INT64_MIN
                                                             : a < b ? a
                                                                     : b,
                                                   .max_ms = is_all  ? INT64_MAX
                                                             : a < b ? b
                                                                     : a,
                                                   .matchers = matcher_any(r),
                                                   .matcher_count = 1,
                                                   .line_filters = &filter,
                                                   .line_filter_count = below(r, 2)});
}

static void compaction(struct run *r)
{
    static const uint64_t memories[] = {1u << 10, 600u << 10, 64u << 20};
    struct world *world = r->world;
    const size_t first = below(r, world->block_count < 64 ? world->block_count : 64);
    const bool erases = below(r, 4) == 0;
    uint64_t blocks = UINT64_C(1) << first;
    enum tide_err err;

    if (world->block_count == 0)
        return;
    for (size_t i = 0; !erases && i < world->block_count && i < 64; i++)
        if (world->blocks[i].shard == world->blocks[first].shard && below(r, 3) > 0)
            blocks |= UINT64_C(1) << i;
    err = world_compact(world, blocks, erases ? TIDE_COMPACTION_ERASE : TIDE_COMPACTION_MERGE,
                        memories[below(r, 3)], NULL);
    if (erases && err == TIDE_END) /* The catalog then retires the tombstones. */
        world->blocks[first].index = world->index;
    else
        assert_int_equal(err, TIDE_OK);
}

/* ---- Streams and labels ---- */

struct listed {
    uint64_t entries[STREAMS];
    bool has_stream[STREAMS], has_value[STREAMS];
    const struct tide_logs_select *select;
};

static size_t pod_number(struct tide_slice pod)
{
    return pod.len == 2 ? (size_t)(pod.ptr[1] - '0') : 10 + (size_t)(pod.ptr[2] - '0');
}

static enum tide_err stream_take(void *context, const struct tide_logs_stream_stats *stats)
{
    struct listed *l = context;
    const size_t pod = pod_number(tide_labels_get(stats->stream, TIDE_SLICE("pod")));

    assert_true(tide_matchers_match(l->select->matchers, l->select->matcher_count, stats->stream));
    l->has_stream[pod] = true;
    if (l->select->step_ns == 0)
        return TIDE_OK;
    assert_true(stats->min_ns >= l->select->start_ns && stats->max_ns < l->select->end_ns);
    assert_true(stats->entries >= stats->chunks);
    assert_int_equal((stats->min_ns - l->select->steps_from_ns) / l->select->step_ns,
                     (stats->max_ns - l->select->steps_from_ns) / l->select->step_ns);
    l->entries[pod] += stats->entries;
    return TIDE_OK;
}

static bool value_take(void *context, struct tide_slice value)
{
    ((struct listed *)context)->has_value[pod_number(value)] = true;
    return true;
}

/* Both lists have exactly the streams with entries. With a step, the counts are exact. */
static void lists_expect(struct world *world, struct tide_logs_select select, int64_t step_ns)
{
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct listed listed = {.select = &select};
    struct records got = {.of = NULL};

    select.limits = &limits;
    select.hints = (struct tide_logs_hints){.needs_lines = false};
    assert_int_equal(tide_logs_view_streams(world_view(world, &select), stream_take, &listed, NULL),
                     TIDE_OK);
    assert_int_equal(tide_logs_view_labels(world_view(world, &select), TIDE_SLICE("pod"),
                                           value_take, &listed, NULL),
                     TIDE_OK);
    assert_int_equal(world_scan(world, select, &got, NULL), TIDE_OK);
    assert_int_equal(limits.memory_bytes, 0);
    for (size_t i = 0; i < got.count; i++)
        listed.entries[got.of[i].stream]++;
    for (size_t i = 0; i < STREAMS; i++) {
        assert_int_equal(listed.has_stream[i], listed.entries[i] > 0);
        assert_int_equal(listed.has_value[i], listed.entries[i] > 0);
    }

    listed = (struct listed){.select = &select};
    select.step_ns = step_ns;
    select.steps_from_ns = select.start_ns / 2;
    assert_int_equal(tide_logs_view_streams(world_view(world, &select), stream_take, &listed, NULL),
                     TIDE_OK);
    assert_int_equal(limits.memory_bytes, 0);
    for (size_t i = 0; i < got.count; i++)
        listed.entries[got.of[i].stream]--;
    for (size_t i = 0; i < STREAMS; i++)
        assert_int_equal(listed.entries[i], 0);
    records_deinit(&got);
}

static void query(struct run *r)
{
    const struct tide_label pair = label_of("user", below(r, 2) == 0 ? "u1" : "u2");
    const struct tide_slice substring = TIDE_SLICE("c");
    struct tide_predicate_builder tree = {.arena = r->world->arena};
    struct tide_logs_select select = {.matchers = matcher_any(r),
                                      .matcher_count = below(r, 2),
                                      .end_ns = INT64_MAX,
                                      .backward = below(r, 2) == 0,
                                      .hints = TIDE_LOGS_HINTS_NONE};

    if (below(r, 2) == 0) {
        select.start_ns = time_any(r);
        select.end_ns = select.start_ns + time_any(r) / 2;
    }
    if (below(r, 4) == 0) {
        select.hints.needs_lines = select.hints.needs_all_metadata = false;
    } else {
        const struct tide_predicate *label = below(r, 3) == 0 ? has_label(&tree, &pair) : NULL;
        const struct tide_predicate *text =
            below(r, 4) == 0 ? line_contains(&tree, &substring) : NULL;

        select.hints.predicate = select.backward && label != NULL && text != NULL
                                     ? tide_predicate_or(&tree, label, text)
                                     : tide_predicate_and(&tree, label, text);
    }
    (void)world_expect(r->world, select);
    if (below(r, 3) != 0)
        return;
    lists_expect(r->world, select, select.backward ? INT64_MAX : 7 * r->tick_ns);
    select.end_ns = select.start_ns + r->tick_ns; /* Often between the entries of a run. */
    lists_expect(r->world, select, INT64_MAX);
}

/* Splits a shard in the middle of its keys. */
static void split(struct run *r)
{
    const struct tide_routing *routing = &r->world->sharding.routing;
    const uint32_t parent = (uint32_t)below(r, routing->shard_count);
    const struct tide_shard_range range = tide_routing_range(routing, parent);
    const struct tide_key_range keys = tide_shard_range_keys(&range, tide_tenant_hash(TENANT));

    for (uint32_t shard = 0; shard < routing->shard_count; shard++)
        assert_int_equal(world_flush(r->world, shard, SIZE_MAX), TIDE_OK);
    world_split(r->world, parent, keys.first + (keys.last - keys.first) / 2);
}

static void run(uint64_t seed)
{
    static const int64_t ticks_ns[] = {1, 400000, HOUR_NS, 40 * DAY_NS};
    const struct tide_logs_select all = {.end_ns = INT64_MAX, .hints = TIDE_LOGS_HINTS_NONE};
    struct run r = {.random = seed, .tick_ns = ticks_ns[seed % 4], .has_long_lines = seed % 5 == 2};

    r.world = world_new(1 + (uint32_t)below(&r, 2));
    r.world->adds_oldest_first = seed % 7 != 0;
    tide_knobs.log_head_indexed_pushes_min = 1 + seed % 3;
    tide_knobs.log_head_filter_bytes = (size_t)16 << seed % 11;
    r.world->is_remote = seed % 3 == 0;
    r.world->key_mask = below(&r, 3) == 0 ? 1 : UINT32_MAX;
    world_cool(r.world, below(&r, 4) == 0 ? 1 : 16u << 20);
    for (int step = 0; step < STEPS; step++) {
        const size_t kind = below(&r, 20);

        if (step % (STEPS / 3) == STEPS / 4 && r.world->key_mask == UINT32_MAX)
            split(&r);
        if (kind < 7)
            push(&r);
        else if (kind < 10)
            retry(&r);
        else if (kind < 13)
            assert_int_equal(world_flush(r.world,
                                         (uint32_t)below(&r, r.world->sharding.routing.shard_count),
                                         1 + below(&r, 8)),
                             TIDE_OK);
        else if (kind < 15)
            compaction(&r);
        else if (kind < 16)
            deletion(&r);
        else
            query(&r);
    }
    (void)world_expect(r.world, all);
    world_reshard(r.world,
                  (struct tide_sharding){seed, tide_routing_initial(seed % 4 == 1 ? 20 : 3)});
    retry(&r);
    (void)world_expect(r.world, all);
    records_deinit(&r.sent);
    world_free(r.world);
}

static void test_model__a_view_has_each_entry_once_and_in_order(void **unused)
{
    const char *seeds = getenv("TIDE_MODEL_SEEDS");
    const uint64_t count = seeds != NULL ? strtoull(seeds, NULL, 10) : TEST_ROUNDS(24);

    (void)unused;
    for (uint64_t seed = 0; seed < count; seed++) {
        const long live = tide_test_mem_live();

        if (seeds != NULL)
            print_message("seed %llu\n", (unsigned long long)seed);
        run(seed);
        assert_true(seed == 0 || tide_test_mem_live() == live);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_model__a_view_has_each_entry_once_and_in_order),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

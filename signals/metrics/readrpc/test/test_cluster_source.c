#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdlib.h>

#include "tide/readrpc/readrpc.h"
#include "tide/shardrpc/read_server.h"

#include "support_source.h"
#include "support_view.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/raft/node.h"

#include <stdio.h>

#define SHARDS 8u
#define SERIES 3000u

static size_t series_count = SERIES; /* The nodes that are started next have so many. */

/* ---- Liveness probes ---- */

/* While this is set, probes are answered at once. A busy machine could otherwise make one late, and
 * the read would rightly go to another node. */
static _Atomic bool are_probes_instant;

typedef void rpc_call_fn(struct tide_rpc_channel *channel, const char *method,
                         struct tide_buf *request, int64_t timeout_ms, tide_rpc_done done,
                         void *context);
rpc_call_fn __real_tide_rpc_call, __wrap_tide_rpc_call;

void __wrap_tide_rpc_call(struct tide_rpc_channel *channel, const char *method,
                          struct tide_buf *request, int64_t timeout_ms, tide_rpc_done done,
                          void *context)
{
    if (are_probes_instant && strcmp(method, "/tide.Read/Alive") == 0)
        done(context, TIDE_OK, "", &(struct tide_buf){0});
    else
        __real_tide_rpc_call(channel, method, request, timeout_ms, done, context);
}

/* ---- A cluster of two nodes, and the same data here ---- */

struct node {
    struct tide_rpc_env *env;
    struct tide_rpc_server *rpc;
    struct tide_read_server *server;
    struct fake_source fake;
};

struct cluster {
    struct tide_cluster_view *view;
    struct node nodes[2];
    struct fake_source here;
    struct tide_cluster_source *remote;
    const struct tide_source *source;
};

static void node_start(struct node *node, struct tide_cluster_view *view, uint32_t id)
{
    const struct tide_read_server_options options = {
        .services[TIDE_SIGNAL_METRICS] = {&tide_metrics_read_ops, &node->fake.source},
        .threads = 2};
    const struct tide_rpc_options rpc_options = {0};
    struct tide_diag diag = {{0}};

    fake_source_init(&node->fake, series_count, SHARDS);
    assert_int_equal(tide_rpc_env_new(&rpc_options, &node->env, &diag), TIDE_OK);
    assert_int_equal(tide_rpc_server_new(node->env, &node->rpc), TIDE_OK);
    assert_int_equal(tide_read_serve(node->rpc, &options, &node->server), TIDE_OK);
    assert_int_equal(tide_rpc_server_start(node->rpc, "127.0.0.1:0", &diag), TIDE_OK);
    fake_view_address(view, id, tide_rpc_server_port(node->rpc));
}

static void node_stop(struct node *node)
{
    if (node->rpc == NULL)
        return;
    tide_rpc_server_stop(node->rpc, 0);
    tide_read_server_free(node->server);
    tide_rpc_env_free(node->env);
    fake_source_deinit(&node->fake);
    node->rpc = NULL;
}

/* Gives a shard one replica, or two if `follower` is not 0. */
static void place(struct cluster *c, uint32_t shard, uint32_t leader, uint32_t follower)
{
    struct tide_cluster_shard *in_map = &c->view->map.shards[shard];

    in_map->replica_count = follower == 0 ? 1 : 2;
    in_map->replicas[0].id = TIDE_RAFT_REPLICA(leader, 1);
    in_map->replicas[1].id = TIDE_RAFT_REPLICA(follower, 1);
    fake_view_lead(c->view, shard, leader);
}

/* Shards with an even number are on node 1, the others on node 2; some are here when local. */
static void cluster_start(struct cluster *c, bool local)
{
    struct tide_cluster_source_options options = {.local_node = 0};

    *c = (struct cluster){.view = fake_view_new(SHARDS)};
    c->view->map.identity_seed = FAKE_SEED;
    node_start(&c->nodes[0], c->view, 1);
    node_start(&c->nodes[1], c->view, 2);
    fake_source_init(&c->here, SERIES, SHARDS);
    for (uint32_t i = 0; i < SHARDS; i++)
        place(c, i, local && i % 3 == 2 ? 3 : 1 + i % 2, 0);
    options.view = c->view;
    if (local) {
        options.local = &c->here.source;
        options.local_node = 3;
    }
    assert_int_equal(tide_cluster_source_new(&options, &c->remote), TIDE_OK);
    c->source = tide_cluster_source(c->remote);
}

/* Gives the shards of a node a follower on the other one. */
static void replicate(struct cluster *c, uint32_t node)
{
    for (uint32_t i = node - 1; i < SHARDS; i += 2)
        place(c, i, node, 3 - node);
}

/* Gives the shards of node 1 a follower on node 2, which reads do not try first. */
static void replicate_as_reserve(struct cluster *c)
{
    replicate(c, 1);
    tide_cluster_view_suspect(c->view, 2);
}

/* Makes reads wait for node 1 even if a busy machine lets its probe time out. A leaving replica
 * takes hedged reads, but is no substitute for the leader. */
static void make_last_resort(struct cluster *c)
{
    c->view->map.shards[SHARDS - 2].replicas[1].state = TIDE_REPLICA_LEAVING;
}

static void cluster_stop(struct cluster *c)
{
    tide_cluster_source_free(c->remote);
    node_stop(&c->nodes[0]);
    node_stop(&c->nodes[1]);
    fake_view_free(c->view);
    fake_source_deinit(&c->here);
}

static struct tide_select select_all(void)
{
    return (struct tide_select){.tenant = TIDE_SLICE("team"), .mint_ms = 0, .maxt_ms = 1000000};
}

static struct tide_slice label_of(struct tide_series_set *set, size_t i, struct tide_slice name)
{
    struct tide_slice value;

    assert_int_equal(tide_series_label_values(set, i, 1, name, &value), TIDE_OK);
    return value;
}

/* ---- The same as here ---- */

static void same_labels(struct tide_series_set *a, struct tide_series_set *b, size_t i,
                        struct tide_arena *arena)
{
    struct tide_labels x, y;

    assert_int_equal(a->ops->labels(a, i, arena, &x), TIDE_OK);
    assert_int_equal(b->ops->labels(b, i, arena, &y), TIDE_OK);
    assert_true(tide_labels_eq(x, y));
    assert_true(
        tide_slice_eq(label_of(a, i, TIDE_SLICE("job")), label_of(b, i, TIDE_SLICE("job"))));
    assert_int_equal(label_of(a, i, TIDE_SLICE("none")).len, 0);
}

static void same_samples(const struct tide_series_samples *x, const struct tide_series_samples *y)
{
    assert_int_equal(x->count, y->count);
    if (x->count == 0)
        return;
    assert_memory_equal(x->times_ms, y->times_ms, x->count * sizeof(*x->times_ms));
    assert_memory_equal(x->values, y->values, x->count * sizeof(*x->values));
    assert_int_equal(x->starts_ms == NULL, y->starts_ms == NULL);
    if (x->starts_ms != NULL)
        assert_memory_equal(x->starts_ms, y->starts_ms, x->count * sizeof(*x->starts_ms));
    assert_int_equal(x->histograms == NULL, y->histograms == NULL);
    if (x->histograms == NULL || y->histograms == NULL)
        return;
    for (size_t i = 0; i < x->count; i++) {
        assert_int_equal(x->histograms[i] == NULL, y->histograms[i] == NULL);
        if (x->histograms[i] != NULL)
            assert_true(tide_histogram_eq(x->histograms[i], y->histograms[i]));
    }
}

static void same_reads(struct tide_series_set *a, struct tide_series_set *b, size_t batch_series)
{
    struct tide_batch x = {.arena = tide_arena_new(0)};
    struct tide_batch y = {.arena = tide_arena_new(0)};

    for (size_t first = 0; first < a->count; first += batch_series) {
        const size_t left = a->count - first;
        const size_t count = left < batch_series ? left : batch_series;

        assert_int_equal(a->ops->read(a, first, count, 0, 1000000, &x), TIDE_OK);
        assert_int_equal(b->ops->read(b, first, count, 0, 1000000, &y), TIDE_OK);
        assert_int_equal(x.count, count);
        for (size_t i = 0; i < count; i++)
            same_samples(&x.series[i], &y.series[i]);
    }
    tide_arena_free(x.arena);
    tide_arena_free(y.arena);
}

/* Runs of any length, one after the other, and now and then from the start again. */
static void same_uneven_reads(struct tide_series_set *a, struct tide_series_set *b, uint64_t seed)
{
    struct tide_batch x = {.arena = tide_arena_new(0)};
    struct tide_batch y = {.arena = tide_arena_new(0)};
    size_t first = 0;

    for (int i = 0; i < 200; i++) {
        size_t count;

        seed = seed * 6364136223846793005u + 1442695040888963407u;
        count = 1 + (seed >> 33) % (i % 3 == 0 ? 300 : 20);
        count = count < a->count - first ? count : a->count - first;
        assert_int_equal(a->ops->read(a, first, count, 0, 1000000, &x), TIDE_OK);
        assert_int_equal(b->ops->read(b, first, count, 0, 1000000, &y), TIDE_OK);
        for (size_t k = 0; k < count; k++)
            same_samples(&x.series[k], &y.series[k]);
        first += count;
        if (first == a->count || seed % 40 == 0)
            first = 0;
    }
    tide_arena_free(x.arena);
    tide_arena_free(y.arena);
}

/* Several readers of one selection, each taking the next run. */
struct reader {
    struct tide_series_set *set, *here;
    _Atomic uint64_t *next;
    enum tide_err err;
    bool same;
};

static void *read_runs(void *context)
{
    struct reader *reader = context;
    struct tide_batch x = {.arena = tide_arena_new(0)};
    struct tide_batch y = {.arena = tide_arena_new(0)};

    reader->same = true;
    for (;;) {
        const size_t first = (size_t)atomic_fetch_add(reader->next, 64);
        size_t count = 64;

        if (first >= reader->set->count || reader->err != TIDE_OK)
            break;
        count = count < reader->set->count - first ? count : reader->set->count - first;
        reader->err = reader->set->ops->read(reader->set, first, count, 0, 1000000, &x);
        if (reader->err == TIDE_OK)
            reader->err = reader->here->ops->read(reader->here, first, count, 0, 1000000, &y);
        for (size_t i = 0; reader->err == TIDE_OK && i < count; i++)
            reader->same =
                reader->same && x.series[i].count == y.series[i].count &&
                (x.series[i].count == 0 || memcmp(x.series[i].values, y.series[i].values,
                                                  x.series[i].count * sizeof(double)) == 0);
    }
    tide_arena_free(x.arena);
    tide_arena_free(y.arena);
    return NULL;
}

static void test_cluster_source__several_readers_share_a_selection(void **state)
{
    struct cluster c;
    struct tide_query_limits limits = {0};
    const struct tide_select select = select_all();
    struct tide_series_set *there, *here;
    struct tide_diag diag = {{0}};
    struct reader readers[4];
    pthread_t threads[4];
    _Atomic uint64_t next = 0;

    (void)state;
    cluster_start(&c, false);
    assert_int_equal(c.source->select(c.source->context, &select, &limits, &there, &diag), TIDE_OK);
    assert_int_equal(c.here.source.select(c.here.source.context, &select, &limits, &here, &diag),
                     TIDE_OK);
    for (int i = 0; i < 4; i++) {
        readers[i] = (struct reader){there, here, &next, TIDE_OK, false};
        assert_int_equal(pthread_create(&threads[i], NULL, read_runs, &readers[i]), 0);
    }
    for (int i = 0; i < 4; i++) {
        pthread_join(threads[i], NULL);
        assert_int_equal(readers[i].err, TIDE_OK);
        assert_true(readers[i].same);
    }
    /* Little was read in vain: each run once, in two where shards meet. */
    assert_in_range(atomic_load(&c.nodes[0].fake.reads) + atomic_load(&c.nodes[1].fake.reads),
                    SERIES / 64, SERIES / 64 + 1 + SHARDS + 16);
    there->ops->free(there);
    here->ops->free(here);
    cluster_stop(&c);
}

/* The blocks that were reported, sorted by their text. */
struct told {
    char lines[4 * SHARDS][64];
    size_t count;
};

static void take_block(void *context, const struct tide_block_entry *block)
{
    struct told *told = context;

    assert_true(told->count < 4 * SHARDS);
    snprintf(told->lines[told->count++], sizeof(told->lines[0]), "%u %llu %.*s %.*s %lld %llu",
             block->shard, (unsigned long long)block->index, TIDE_SLICE_ARGS(block->tenant),
             TIDE_SLICE_ARGS(block->name), (long long)block->max_ms,
             (unsigned long long)block->samples);
}

static void take_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    struct told *told = context;

    assert_true(told->count < 4 * SHARDS);
    assert_int_equal(tombstone->matcher_count, 1);
    snprintf(told->lines[told->count++], sizeof(told->lines[0]), "%u %llu %lld %.*s",
             tombstone->shard, (unsigned long long)tombstone->index, (long long)tombstone->min_ms,
             TIDE_SLICE_ARGS(tombstone->matchers[0].value));
}

static int compare_lines(const void *a, const void *b)
{
    return strcmp(a, b);
}

static void same_told(struct told *a, struct told *b)
{
    assert_int_equal(a->count, 2 * SHARDS);
    assert_int_equal(b->count, 2 * SHARDS);
    qsort(a->lines, a->count, sizeof(a->lines[0]), compare_lines);
    qsort(b->lines, b->count, sizeof(b->lines[0]), compare_lines);
    for (size_t i = 0; i < a->count; i++)
        assert_string_equal(a->lines[i], b->lines[i]);
}

static bool ignore_response(void *context, const union tide_source_response *response)
{
    (void)context;
    (void)response;
    return true;
}

static void check_same(bool local)
{
    struct cluster c;
    struct tide_query_limits limits = {.memory_bytes_max = 64 << 20};
    struct tide_query_limits here_limits = {0};
    struct told told_there = {.count = 0}, told_here = {.count = 0};
    const struct tide_catalog_sink catalog_there = {&told_there, take_block, take_tombstone};
    const struct tide_catalog_sink catalog_here = {&told_here, take_block, take_tombstone};
    struct tide_select select = select_all();
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_series_set *there, *here;
    struct tide_diag diag = {{0}};

    cluster_start(&c, local);
    select.catalog = &catalog_there;
    select.any_order = true;
    assert_int_equal(c.source->select(c.source->context, &select, &limits, &there, &diag), TIDE_OK);
    if (there->ops->sort != NULL) /* tide_merge_sets() does the same. */
        assert_int_equal(there->ops->sort(there), TIDE_OK);
    select.any_order = false;
    select.catalog = &catalog_here;
    assert_int_equal(
        c.here.source.select(c.here.source.context, &select, &here_limits, &here, &diag), TIDE_OK);
    assert_int_equal(there->count, SERIES);
    same_told(&told_there, &told_here);
    told_there.count = 0;
    select.catalog = &catalog_there;
    assert_int_equal(c.source->request(c.source->context,
                                       &(struct tide_source_request){.kind = TIDE_REQUEST_LABELS,
                                                                     .select = select},
                                       &limits, (struct tide_response_sink){NULL, ignore_response},
                                       &diag),
                     TIDE_OK);
    same_told(&told_there, &told_here);
    for (size_t i = 0; i < SERIES; i++)
        same_labels(there, here, i, arena);
    same_reads(there, here, 256);
    same_reads(there, here, 100);
    same_reads(there, here, 2999);
    same_uneven_reads(there, here, 5);
    /* Each sample is counted once, as here. */
    assert_int_equal(atomic_load(&limits.samples), atomic_load(&here_limits.samples));
    assert_int_equal(atomic_load(&limits.series), SERIES);
    there->ops->free(there);
    here->ops->free(here);
    assert_int_equal(atomic_load(&limits.memory_bytes), 0);
    tide_arena_free(arena);
    cluster_stop(&c);
}

static void test_cluster_source__selections_are_as_in_one_process(void **state)
{
    (void)state;
    check_same(false);
}

static void test_cluster_source__shards_led_here_are_read_directly(void **state)
{
    (void)state;
    check_same(true);
}

static void test_cluster_source__a_selection_takes_another_order_within_its_shards(void **state)
{
    static uint32_t order[SERIES];
    const struct tide_select select = select_all();
    struct tide_query_limits limits = {0}, here_limits = {0};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_series_set *there, *here;
    struct tide_diag diag = {{0}};
    struct cluster c;

    (void)state;
    cluster_start(&c, true);
    assert_int_equal(c.source->select(c.source->context, &select, &limits, &there, &diag), TIDE_OK);
    assert_int_equal(
        c.here.source.select(c.here.source.context, &select, &here_limits, &here, &diag), TIDE_OK);
    for (uint32_t i = 0; i < SERIES; i++)
        order[i] = SERIES - 1 - i;
    assert_int_equal(there->ops->reorder(there, order), TIDE_ERR_UNSUPPORTED);
    assert_int_equal(there->ops->sort(there), TIDE_OK);
    for (uint32_t first = 0, end = 0; first < SERIES; first = end) {
        while (end < SERIES && c.here.series[end].shard == c.here.series[first].shard)
            end++;
        for (uint32_t i = first; i < end; i++)
            order[i] = end - 1 - (i - first);
    }
    assert_int_equal(there->ops->reorder(there, order), TIDE_OK);
    assert_int_equal(here->ops->reorder(here, order), TIDE_OK);
    for (size_t i = 0; i < SERIES; i++)
        same_labels(there, here, i, arena);
    same_reads(there, here, 100);
    same_reads(there, here, SERIES);
    there->ops->free(there);
    here->ops->free(here);
    tide_arena_free(arena);
    cluster_stop(&c);
}

static void test_cluster_source__matchers_and_shards_travel(void **state)
{
    static const uint32_t shards[] = {6, 1, 99};
    struct cluster c;
    struct tide_query_limits limits = {0};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher matchers[2];
    struct tide_select select = select_all();
    struct tide_series_set *there, *here;
    struct tide_diag diag = {{0}};

    (void)state;
    cluster_start(&c, false);
    assert_int_equal(tide_matcher_init(&matchers[0], TIDE_MATCH_RE, TIDE_SLICE("__name__"),
                                       TIDE_SLICE("metric_[13]"), arena, &diag),
                     TIDE_OK);
    assert_int_equal(tide_matcher_init(&matchers[1], TIDE_MATCH_NE, TIDE_SLICE("job"),
                                       TIDE_SLICE("job-1"), arena, &diag),
                     TIDE_OK);
    select.matchers = matchers;
    select.matcher_count = 2;
    select.shards = shards;
    select.shard_count = 3;
    assert_int_equal(c.source->select(c.source->context, &select, &limits, &there, &diag), TIDE_OK);
    assert_int_equal(c.here.source.select(c.here.source.context, &select, &limits, &here, &diag),
                     TIDE_OK);
    assert_in_range(there->count, 10, SERIES / 4);
    assert_int_equal(there->count, here->count);
    for (size_t i = 0; i < there->count; i++)
        same_labels(there, here, i, arena);
    there->ops->free(there);
    here->ops->free(here);
    tide_matcher_release(&matchers[0]);
    tide_matcher_release(&matchers[1]);
    tide_arena_free(arena);
    cluster_stop(&c);
}

/* ---- Leaders that move, nodes that fail ---- */

/* Node 1 cannot serve one of its shards, or is gone. */
static void check_retry(bool is_gone)
{
    struct cluster c;
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + 60000};
    const struct tide_select select = select_all();
    struct tide_series_set *set;
    struct tide_diag diag = {{0}};

    cluster_start(&c, false);
    replicate_as_reserve(&c);
    if (is_gone)
        node_stop(&c.nodes[0]);
    else
        atomic_store(&c.nodes[0].fake.leads[2], false);
    assert_int_equal(c.source->select(c.source->context, &select, &limits, &set, &diag), TIDE_OK);
    assert_int_equal(set->count, SERIES);
    assert_string_equal(diag.text, "");
    assert_true(tide_cluster_view_is_suspect(c.view, 1));
    same_reads(set, set, 500);
    set->ops->free(set);
    cluster_stop(&c);
}

static void test_cluster_source__a_missing_shard_is_read_from_another_replica(void **state)
{
    (void)state;
    check_retry(false);
}

static void test_cluster_source__a_node_that_is_gone_is_left(void **state)
{
    (void)state;
    check_retry(true);
}

/* Node 2 waits until node 1 has begun, so that it cannot win before. If it lacks the shards of the
 * slow node, that one continues after they were requested from node 2. */
static void *pace_nodes(void *context)
{
    struct cluster *c = context;

    while (atomic_load(&c->nodes[0].fake.anywhere) < 1)
        sleep_ms(1);
    atomic_store(&c->nodes[1].fake.blocks, false);
    if (atomic_load(&c->nodes[1].fake.leads[0]))
        return NULL;
    while (atomic_load(&c->nodes[1].fake.anywhere) < 2)
        sleep_ms(1);
    atomic_store(&c->nodes[0].fake.blocks, false);
    return NULL;
}

/* Node 1 leads half of the shards and is slow. Node 2 has replicas of them, complete or not. */
static void check_second_try(bool complete)
{
    struct cluster c;
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + 60000};
    const struct tide_select select = select_all();
    struct tide_series_set *here, *there;
    struct tide_diag diag = {{0}};
    pthread_t thread;

    cluster_start(&c, false);
    replicate_as_reserve(&c);
    make_last_resort(&c);
    atomic_store(&c.nodes[0].fake.blocks, true);
    atomic_store(&c.nodes[1].fake.blocks, true);
    for (uint32_t shard = 0; !complete && shard < SHARDS; shard += 2)
        atomic_store(&c.nodes[1].fake.leads[shard], false);
    assert_int_equal(pthread_create(&thread, NULL, pace_nodes, &c), 0);
    assert_int_equal(c.source->select(c.source->context, &select, &limits, &there, &diag), TIDE_OK);
    assert_int_equal(c.here.source.select(c.here.source.context, &select, &limits, &here, &diag),
                     TIDE_OK);
    assert_int_equal(there->count, SERIES);
    assert_int_equal(atomic_load(&c.nodes[1].fake.anywhere), 2);
    assert_int_equal(atomic_load(&c.nodes[0].fake.anywhere), 1);
    assert_int_equal(atomic_load(&c.nodes[0].fake.blocks), complete);
    same_reads(there, here, 500);
    there->ops->free(there);
    here->ops->free(here);
    pthread_join(thread, NULL);
    atomic_store(&c.nodes[0].fake.blocks, false);
    cluster_stop(&c);
}

static void test_cluster_source__other_replicas_response_for_a_slow_node(void **state)
{
    (void)state;
    check_second_try(true);
}

static void test_cluster_source__a_slow_node_responses_if_the_others_cannot(void **state)
{
    (void)state;
    check_second_try(false);
}

/* Node 1 hangs, and no other node has all of its shards. Without them the result would be wrong,
 * and it may still come. */
static void check_waits(uint32_t follower)
{
    struct cluster c;
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + 1000};
    const struct tide_select select = select_all();
    struct tide_series_set *set;
    struct tide_diag diag = {{0}};

    cluster_start(&c, false);
    replicate_as_reserve(&c);
    tide_cluster_view_suspect(c.view, 3);
    place(&c, SHARDS - 2, 1, follower);
    make_last_resort(&c);
    atomic_store(&c.nodes[0].fake.blocks, true);
    assert_int_equal(c.source->select(c.source->context, &select, &limits, &set, &diag),
                     TIDE_ERR_TIMEOUT);
    atomic_store(&c.nodes[0].fake.blocks, false);
    cluster_stop(&c);
}

static void test_cluster_source__waits_if_a_shard_has_one_replica(void **state)
{
    (void)state;
    check_waits(0);
}

static void test_cluster_source__waits_if_another_replica_cannot_be_asked(void **state)
{
    (void)state;
    check_waits(3);
}

static void test_cluster_source__the_shard_that_cannot_response_is_named(void **state)
{
    struct cluster c;
    struct tide_query_limits limits = {0};
    const struct tide_select select = select_all();
    struct tide_series_set *set;
    struct tide_diag diag = {{0}};

    (void)state;
    cluster_start(&c, false);
    atomic_store(&c.nodes[1].fake.leads[5], false);
    limits.deadline_mono_ms = tide_clock_mono_ms() + 16000;
    assert_int_equal(c.source->select(c.source->context, &select, &limits, &set, &diag),
                     TIDE_ERR_NOT_LEADER);
    assert_non_null(strstr(diag.text, "shard 5"));
    /* It retried for half of the time. */
    assert_in_range(limits.deadline_mono_ms - tide_clock_mono_ms(), 1, 15000);
    assert_true(atomic_load(&c.nodes[1].fake.selects) > 1);
    cluster_stop(&c);
}

static void on_missing(void *context, uint32_t shard, enum tide_err why, const char *detail)
{
    uint64_t *missing = context;

    assert_true(why == TIDE_ERR_UNAVAILABLE || why == TIDE_ERR_NOT_LEADER);
    assert_non_null(detail);
    *missing |= UINT64_C(1) << shard;
}

static void test_cluster_source__goes_on_without_shards_when_it_may(void **state)
{
    struct cluster c;
    uint64_t missing = 0;
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + 60000,
                                       .missing = on_missing,
                                       .missing_context = &missing};
    const struct tide_select select = select_all();
    struct tide_series_set *set;
    struct tide_diag diag = {{0}};

    (void)state;
    cluster_start(&c, false);
    node_stop(&c.nodes[0]);
    atomic_store(&c.nodes[1].fake.leads[3], false);
    assert_int_equal(c.source->select(c.source->context, &select, &limits, &set, &diag), TIDE_OK);
    assert_int_equal(missing, 0x5d); /* 0, 2, 4, 6 and 3. */
    assert_in_range(set->count, SERIES / 4, SERIES / 2);
    set->ops->free(set);
    cluster_stop(&c);
}

static void test_cluster_source__a_node_that_dies_later_fails_reads(void **state)
{
    struct cluster c;
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + 60000};
    const struct tide_select select = select_all();
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *set;
    struct tide_diag diag = {{0}};
    enum tide_err err;

    (void)state;
    cluster_start(&c, false);
    assert_int_equal(c.source->select(c.source->context, &select, &limits, &set, &diag), TIDE_OK);
    assert_int_equal(set->ops->read(set, 0, SERIES, 0, 1000000, &batch), TIDE_OK);
    node_stop(&c.nodes[0]);
    err = set->ops->read(set, 0, SERIES, 0, 1000000, &batch);
    assert_true(err == TIDE_ERR_UNAVAILABLE || err == TIDE_ERR_CANCELED);
    set->ops->free(set);
    tide_arena_free(batch.arena);
    cluster_stop(&c);
}

/* ---- Limits, cancelling ---- */

static void *cancel_soon(void *context)
{
    struct tide_query_limits *limits = context;

    sleep_ms(100);
    atomic_store(&limits->canceled, true);
    return NULL;
}

static void test_cluster_source__a_canceled_call_ends_on_both_sides(void **state)
{
    struct cluster c;
    struct tide_query_limits limits = {0};
    const struct tide_select select = select_all();
    struct tide_series_set *set;
    struct tide_diag diag = {{0}};
    const int64_t start_ms = tide_clock_mono_ms();
    pthread_t thread;

    (void)state;
    cluster_start(&c, false);
    atomic_store(&c.nodes[0].fake.blocks, true);
    assert_int_equal(pthread_create(&thread, NULL, cancel_soon, &limits), 0);
    assert_int_equal(c.source->select(c.source->context, &select, &limits, &set, &diag),
                     TIDE_ERR_CANCELED);
    assert_in_range(tide_clock_mono_ms() - start_ms, 90, 60000);
    pthread_join(thread, NULL);
    /* Its source was notified: stopping waits for it, and it still blocks others. */
    cluster_stop(&c);
}

static void test_cluster_source__a_client_that_goes_frees_its_set(void **state)
{
    struct cluster c;
    struct tide_query_limits limits = {0};
    const struct tide_select select = select_all();
    struct tide_series_set *set;
    struct tide_diag diag = {{0}};

    (void)state;
    cluster_start(&c, false);
    assert_int_equal(c.source->select(c.source->context, &select, &limits, &set, &diag), TIDE_OK);
    assert_int_equal(atomic_load(&c.nodes[0].fake.sets), 1);
    set->ops->free(set);
    for (int i = 0; i < 60000 && atomic_load(&c.nodes[0].fake.sets) > 0; i++)
        sleep_ms(1);
    assert_int_equal(atomic_load(&c.nodes[0].fake.sets), 0);
    cluster_stop(&c);
}

static void test_cluster_source__limits_travel(void **state)
{
    struct cluster c;
    struct tide_query_limits few = {.series_max = 100};
    struct tide_query_limits samples = {.samples_max = 1000};
    struct tide_query_limits memory = {.memory_bytes_max = 1000};
    struct tide_query_limits late = {0};
    const struct tide_select select = select_all();
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *set;
    struct tide_diag diag = {{0}};

    (void)state;
    cluster_start(&c, false);
    assert_int_equal(c.source->select(c.source->context, &select, &few, &set, &diag),
                     TIDE_ERR_LIMIT);
    assert_int_equal(c.source->select(c.source->context, &select, &memory, &set, &diag),
                     TIDE_ERR_LIMIT);
    assert_int_equal(atomic_load(&memory.memory_bytes), 0);
    assert_int_equal(c.source->select(c.source->context, &select, &samples, &set, &diag), TIDE_OK);
    assert_int_equal(set->ops->read(set, 0, 256, 0, 1000000, &batch), TIDE_ERR_LIMIT);
    set->ops->free(set);
    atomic_store(&c.nodes[0].fake.blocks, true);
    late.deadline_mono_ms = tide_clock_mono_ms() + 150;
    assert_int_equal(c.source->select(c.source->context, &select, &late, &set, &diag),
                     TIDE_ERR_TIMEOUT);
    /* Also when no node can be reached in time. */
    late.deadline_mono_ms = tide_clock_mono_ms() - 1;
    assert_int_equal(c.source->select(c.source->context, &select, &late, &set, &diag),
                     TIDE_ERR_TIMEOUT);
    atomic_store(&c.nodes[0].fake.blocks, false);
    tide_arena_free(batch.arena);
    cluster_stop(&c);
}

/* Requests all labels, and returns the number of requests that the nodes received. */
static uint64_t ask_labels(struct cluster *c, struct tide_query_limits *limits, enum tide_err err)
{
    const struct tide_source_request source_request = {.kind = TIDE_REQUEST_LABELS,
                                                       .select = select_all()};
    const uint64_t before =
        atomic_load(&c->nodes[0].fake.asks) + atomic_load(&c->nodes[1].fake.asks);
    struct tide_diag diag = {{0}};

    assert_int_equal(c->source->request(c->source->context, &source_request, limits,
                                        (struct tide_response_sink){NULL, ignore_response}, &diag),
                     err);
    return atomic_load(&c->nodes[0].fake.asks) + atomic_load(&c->nodes[1].fake.asks) - before;
}

static void test_cluster_source__nodes_share_the_memory_of_a_query(void **state)
{
    struct tide_query_limits limits = {.memory_bytes_max = 100 << 20};
    struct cluster c;

    (void)state;
    cluster_start(&c, false);
    atomic_store(&c.nodes[0].fake.needs_bytes, 40 << 20);
    atomic_store(&c.nodes[1].fake.needs_bytes, 40 << 20);
    assert_int_equal(ask_labels(&c, &limits, TIDE_OK), 2);
    /* More than a half: this node gets another request when the other one is done. */
    atomic_store(&c.nodes[0].fake.needs_bytes, 60 << 20);
    assert_int_equal(ask_labels(&c, &limits, TIDE_OK), 3);
    atomic_store(&c.nodes[0].fake.needs_bytes, 110 << 20);
    assert_int_equal(ask_labels(&c, &limits, TIDE_ERR_LIMIT), 3);
    cluster_stop(&c);
}

static uint64_t nothing_resident(void)
{
    return 0;
}

static void purge_nothing(void)
{
}

static void test_cluster_source__a_query_that_is_too_large_for_a_node_is_not_repeated(void **state)
{
    struct tide_query_limits limits = {.memory_bytes_max = 1 << 30};
    struct cluster c;

    (void)state;
    tide_memory_budget_set(&(struct tide_memory_budget_options){
        .capacity_bytes = 100 << 20, .measure = nothing_resident, .purge = purge_nothing});
    cluster_start(&c, false);
    atomic_store(&c.nodes[0].fake.needs_bytes, 110 << 20);
    assert_in_range(ask_labels(&c, &limits, TIDE_ERR_EXECUTION), 1, 2);
    assert_int_equal(atomic_load(&c.nodes[0].fake.asks), 1);
    cluster_stop(&c);
    tide_memory_budget_set(&(struct tide_memory_budget_options){0});
}

static void test_cluster_source__one_replica_responds_for_all_shards(void **state)
{
    struct tide_query_limits limits = {0};
    struct cluster c;

    (void)state;
    are_probes_instant = true;
    series_count = 10;
    cluster_start(&c, false);
    series_count = SERIES;
    replicate(&c, 1);
    replicate(&c, 2);
    /* One node responds for all shards, and the next query goes to the other one. */
    for (int i = 0; i < 4; i++)
        assert_int_equal(ask_labels(&c, &limits, TIDE_OK), 1);
    assert_int_equal(atomic_load(&c.nodes[0].fake.asks), 2);
    /* If one is behind, the other one responds at once, and gets the next queries. */
    fake_source_lead_all(&c.nodes[1].fake, false);
    for (int i = 0; i < 6; i++)
        (void)ask_labels(&c, &limits, TIDE_OK);
    assert_int_equal(atomic_load(&c.nodes[0].fake.asks), 8);
    assert_int_equal(atomic_load(&c.nodes[1].fake.asks), 3);
    atomic_store(&c.view->suspects, 0);
    node_stop(&c.nodes[1]);
    for (int i = 0; i < 4; i++)
        assert_int_equal(ask_labels(&c, &limits, TIDE_OK), 1);
    cluster_stop(&c);
    are_probes_instant = false;
}

static void test_cluster_source__a_request_may_prefer_the_leaders(void **state)
{
    const struct tide_source_request request = {
        .kind = TIDE_REQUEST_LABELS, .select = select_all(), .prefers_leaders = true};
    const struct tide_response_sink sink = {NULL, ignore_response};
    struct tide_query_limits limits = {0};
    struct cluster c;

    (void)state;
    are_probes_instant = true;
    cluster_start(&c, false);
    replicate(&c, 1);
    replicate(&c, 2);
    fake_view_lead_all(c.view, 2);
    for (int i = 0; i < 4; i++)
        assert_int_equal(c.source->request(c.source->context, &request, &limits, sink, NULL),
                         TIDE_OK);
    assert_int_equal(atomic_load(&c.nodes[1].fake.asks), 4);
    node_stop(&c.nodes[1]);
    assert_int_equal(c.source->request(c.source->context, &request, &limits, sink, NULL), TIDE_OK);
    cluster_stop(&c);
    are_probes_instant = false;
}

static void *unblock_soon(void *context)
{
    struct cluster *c = context;

    sleep_ms(600);
    atomic_store(&c->nodes[0].fake.blocks, false);
    atomic_store(&c->nodes[1].fake.blocks, false);
    return NULL;
}

static void test_cluster_source__a_follower_may_take_its_time(void **state)
{
    struct tide_query_limits limits = {0};
    struct cluster c;
    pthread_t thread;

    (void)state;
    are_probes_instant = true;
    cluster_start(&c, false);
    replicate(&c, 1);
    replicate(&c, 2);
    atomic_store(&c.nodes[0].fake.blocks, true);
    atomic_store(&c.nodes[1].fake.blocks, true);
    assert_int_equal(pthread_create(&thread, NULL, unblock_soon, &c), 0);
    assert_int_equal(ask_labels(&c, &limits, TIDE_OK), 1);
    pthread_join(thread, NULL);
    cluster_stop(&c);
    are_probes_instant = false;
}

/* ---- Source requests ---- */

struct found {
    uint64_t count;
    uint64_t sum;
    uint64_t stop_after;
    struct tide_source_stats stats;
};

static bool find_text(void *context, const union tide_source_response *response)
{
    struct found *found = context;

    found->sum += tide_hash64(response->text, 0);
    return ++found->count != found->stop_after;
}

static bool find_exemplar(void *context, const union tide_source_response *response)
{
    const struct tide_exemplar *exemplar = &response->exemplar.exemplar;
    struct found *found = context;

    found->sum += exemplar->bits * (uint64_t)exemplar->ts_ms +
                  tide_labels_identity((struct tide_slice){0}, exemplar->labels, 1).lo +
                  tide_labels_identity((struct tide_slice){0}, response->exemplar.series, 1).lo;
    found->count++;
    return true;
}

static bool find_metadata(void *context, const union tide_source_response *response)
{
    const struct tide_metadata *m = &response->metadata;
    struct found *found = context;

    assert_int_equal(m->kind, TIDE_KIND_COUNTER);
    found->sum += tide_hash64(m->metric, 0) + tide_hash64(m->help, 1);
    found->count++;
    return true;
}

static bool find_stats(void *context, const union tide_source_response *response)
{
    struct found *found = context;

    tide_source_stats_add(&found->stats, &response->stats);
    return true;
}

static bool find_pair(void *context, const union tide_source_response *response)
{
    struct found *found = context;

    found->sum +=
        tide_hash64(response->pair.pair.name, 0) + tide_hash64(response->pair.pair.value, 1);
    found->count += response->pair.series;
    return true;
}

static const struct {
    enum tide_request_kind kind;
    const char *name;
    bool (*take)(void *context, const union tide_source_response *response);
} questions[] = {
    {TIDE_REQUEST_LABELS, "", find_text},        {TIDE_REQUEST_LABELS, "instance", find_text},
    {TIDE_REQUEST_EXEMPLARS, "", find_exemplar}, {TIDE_REQUEST_METADATA, "", find_metadata},
    {TIDE_REQUEST_STATS, "", find_stats},        {TIDE_REQUEST_METADATA, "metric_3", find_metadata},
    {TIDE_REQUEST_PAIRS, "", find_pair},         {TIDE_REQUEST_PAIRS, "job", find_pair},
};
#define QUESTIONS (sizeof(questions) / sizeof(questions[0]))

static void ask(const struct tide_source *source, size_t i, struct found *found)
{
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + 60000};
    const struct tide_source_request source_request = {.kind = questions[i].kind,
                                                       .select = select_all(),
                                                       .name = tide_slice_str(questions[i].name)};
    const struct tide_response_sink sink = {found, questions[i].take};

    assert_int_equal(source->request(source->context, &source_request, &limits, sink, NULL),
                     TIDE_OK);
    assert_int_equal(atomic_load(&limits.memory_bytes), 0);
}

static void check_responses(bool local)
{
    struct cluster c;

    cluster_start(&c, local);
    for (size_t i = 0; i < QUESTIONS; i++) {
        struct found there = {.stats = TIDE_SOURCE_STATS_NONE}, here = there;

        ask(c.source, i, &there);
        ask(&c.here.source, i, &here);
        assert_memory_equal(&there, &here, sizeof(here));
        assert_true(here.count > 0 || here.stats.series == SERIES);
    }
    cluster_stop(&c);
}

static void test_cluster_source__responses_are_as_in_one_process(void **state)
{
    (void)state;
    check_responses(false);
    check_responses(true);
}

static void test_cluster_source__a_sink_may_stop(void **state)
{
    struct cluster c;
    struct found found = {.stop_after = 7};

    (void)state;
    cluster_start(&c, false);
    ask(c.source, 1, &found);
    assert_int_equal(found.count, 7);
    cluster_stop(&c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_cluster_source__selections_are_as_in_one_process),
        cmocka_unit_test(test_cluster_source__shards_led_here_are_read_directly),
        cmocka_unit_test(test_cluster_source__several_readers_share_a_selection),
        cmocka_unit_test(test_cluster_source__a_selection_takes_another_order_within_its_shards),
        cmocka_unit_test(test_cluster_source__a_request_may_prefer_the_leaders),
        cmocka_unit_test(test_cluster_source__matchers_and_shards_travel),
        cmocka_unit_test(test_cluster_source__a_missing_shard_is_read_from_another_replica),
        cmocka_unit_test(test_cluster_source__a_node_that_is_gone_is_left),
        cmocka_unit_test(test_cluster_source__other_replicas_response_for_a_slow_node),
        cmocka_unit_test(test_cluster_source__a_slow_node_responses_if_the_others_cannot),
        cmocka_unit_test(test_cluster_source__waits_if_a_shard_has_one_replica),
        cmocka_unit_test(test_cluster_source__waits_if_another_replica_cannot_be_asked),
        cmocka_unit_test(test_cluster_source__the_shard_that_cannot_response_is_named),
        cmocka_unit_test(test_cluster_source__goes_on_without_shards_when_it_may),
        cmocka_unit_test(test_cluster_source__a_node_that_dies_later_fails_reads),
        cmocka_unit_test(test_cluster_source__a_canceled_call_ends_on_both_sides),
        cmocka_unit_test(test_cluster_source__a_client_that_goes_frees_its_set),
        cmocka_unit_test(test_cluster_source__limits_travel),
        cmocka_unit_test(test_cluster_source__nodes_share_the_memory_of_a_query),
        cmocka_unit_test(test_cluster_source__a_query_that_is_too_large_for_a_node_is_not_repeated),
        cmocka_unit_test(test_cluster_source__one_replica_responds_for_all_shards),
        cmocka_unit_test(test_cluster_source__a_follower_may_take_its_time),
        cmocka_unit_test(test_cluster_source__responses_are_as_in_one_process),
        cmocka_unit_test(test_cluster_source__a_sink_may_stop),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

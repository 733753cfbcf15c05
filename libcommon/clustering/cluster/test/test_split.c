/* Which shards are split, and what a split does to the map. */
#include "map_private.h"

#include "tide/cluster/placement.h"

#include "cluster.pb-c.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define NODES_MAX 24u
#define SHARDS_MAX 128u
#define GIB (UINT64_C(1) << 30)

/* A cluster with one tenant, whose series and writes are spread evenly over its keys. */
static struct {
    struct tide_cluster_map *map;
    uint64_t series, bytes_per_second;
    struct memory {
        uint64_t limit_bytes; /* Each node has this limit. 0: it reports none. */
        uint64_t series_bytes;
    } memory;
    struct blocks {
        uint64_t bytes, count;
        uint64_t stream_bytes; /* Further bytes, which all have one key. */
        uint64_t used_bytes;   /* Each disk has so much in use. */
        bool in_s3;
    } blocks;
    struct tide_placement_node nodes[NODES_MAX];
    Cluster__Report reports[NODES_MAX];
    Cluster__ShardReport shards[NODES_MAX][SHARDS_MAX], *lists[NODES_MAX][SHARDS_MAX];
} c;

static const struct tide_placement_options options = {8, 2, TIDE_PLACEMENT_SPLIT_SERIES_DEFAULT,
                                                      false};

static void report_shard(const struct tide_routing *routing, uint32_t number)
{
    struct tide_cluster_shard *shard = &c.map->shards[number];
    const struct tide_shard_range range = tide_routing_range(routing, number);
    const struct tide_key_range keys = tide_shard_range_keys(&range, 7);

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const uint32_t node = TIDE_RAFT_NODE_OF(shard->replicas[i].id) - 1;
        Cluster__ShardReport *report = &c.shards[node][number];

        shard->replicas[i].state = TIDE_REPLICA_VOTER;
        cluster__shard_report__init(report);
        report->shard = number;
        report->replica = shard->replicas[i].id;
        report->leads = report->settled = i == 0;
        report->prepared_split = c.map->planned_split;
        report->n_members = shard->replica_count;
        report->series = c.series * tide_keys_count(keys) >> 32;
        report->memory_bytes = report->series * c.memory.series_bytes;
        report->write_bytes_per_second = c.bytes_per_second * tide_keys_count(keys) >> 32;
        report->split_position = report->series_split_position =
            tide_position(7, keys.first + (uint32_t)(tide_keys_count(keys) / 2));
        report->stored_split_position = report->blocks_split_position = report->split_position;
        report->stored_bytes = (c.blocks.bytes >> 32) * tide_keys_count(keys) +
                               (tide_keys_have(keys, 12345) ? c.blocks.stream_bytes : 0);
        report->disk_bytes = c.blocks.in_s3 ? GIB : GIB + report->stored_bytes;
        report->block_count = c.blocks.count * tide_keys_count(keys) >> 32;
        c.lists[node][c.reports[node].n_shards++] = report;
    }
    shard->initial_count = 0;
}

static void report(void)
{
    struct tide_split_table *table;
    struct tide_routing routing;

    assert_int_equal(tide_split_table_new(&table), TIDE_OK);
    routing = tide_cluster_map_routing(c.map, table);
    for (uint32_t i = 0; i < c.map->node_count; i++) {
        cluster__report__init(&c.reports[i]);
        c.reports[i].map_version = c.map->version;
        c.reports[i].memory_limit_bytes = c.memory.limit_bytes;
        c.reports[i].disk_bytes = 1000 * GIB;
        c.reports[i].disk_free_bytes = 1000 * GIB - c.blocks.used_bytes;
        c.reports[i].shards = c.lists[i];
        c.nodes[i] = (struct tide_placement_node){i + 1, .alive = true, .report = &c.reports[i]};
    }
    for (uint32_t s = 0; s < c.map->shard_count; s++)
        report_shard(&routing, s);
    tide_split_table_free(table);
}

static void begin(uint32_t node_count, uint64_t series, uint64_t bytes_per_second)
{
    struct tide_cluster_node nodes[NODES_MAX] = {{0}};

    for (uint32_t i = 0; i < node_count; i++) {
        nodes[i].id = i + 1;
        (void)snprintf(nodes[i].address, sizeof(nodes[i].address), "node-%u:9095", i);
    }
    tide_cluster_map_free(c.map);
    assert_int_equal(tide_placement_initial(nodes, node_count, 1, 3, (uint8_t[16]){1}, 1, &c.map),
                     TIDE_OK);
    c.map->format.level = TIDE_FORMAT_LAST;
    c.series = series;
    c.bytes_per_second = bytes_per_second;
    report();
}

/* Returns whether the map has changed. */
static bool step(void)
{
    struct tide_cluster_map *next;

    assert_int_equal(tide_placement_split_step(c.map, c.nodes, c.map->node_count, &options, &next),
                     TIDE_OK);
    if (next == NULL)
        return false;
    assert_int_equal(tide__cluster_map_check(next, NULL), TIDE_OK);
    assert_true(tide__cluster_map_follows(c.map, next));
    tide_cluster_map_free(c.map);
    c.map = next;
    return true;
}

/* Plans a split, lets the leader of the first shard prepare it, and commits it. */
static void commit_split(void)
{
    assert_true(step());
    for (uint32_t i = 0; i < c.map->node_count; i++)
        c.shards[i][0].prepared_split = c.map->planned_split;
    assert_true(step());
}

static uint32_t shards_for(uint32_t node_count, uint64_t series, uint64_t bytes_per_second)
{
    begin(node_count, series, bytes_per_second);
    while (step()) {
        assert_true(c.map->shard_count <= SHARDS_MAX);
        report();
    }
    assert_false(c.map->is_splitting);
    return c.map->shard_count;
}

static void shards_follow_size_load_and_nodes(void **state)
{
    (void)state;
    assert_int_equal(shards_for(24, 3000, 1000), 1);
    assert_int_equal(shards_for(3, 100000, 1000), 4);
    assert_int_equal(shards_for(16, 100000, 1000), 16);
    assert_int_equal(shards_for(24, 100000, 1000), 32);
    assert_int_equal(shards_for(3, 20000000, 1000), 64);
    assert_int_equal(shards_for(6, 0, 50000000), 8);
}

static uint32_t shards_in(struct memory memory, uint64_t series)
{
    uint32_t count;

    c.memory = memory;
    count = shards_for(6, series, 1000);
    c.memory = (struct memory){0};
    return count;
}

static void shards_are_as_large_as_the_memory_allows(void **state)
{
    (void)state;
    assert_int_equal(shards_in((struct memory){54 * GIB, 300}, 100000000), 32);
    /* More memory does not lift split_series. */
    assert_int_equal(shards_in((struct memory){1000 * GIB, 300}, 100000000), 32);
    assert_int_equal(shards_in((struct memory){8 * GIB, 300}, 100000000), 64);
    /* Native histograms take more memory. */
    assert_int_equal(shards_in((struct memory){54 * GIB, 4000}, 100000000), 128);
    /* No shard of up to 500,000 series is split for its memory. */
    assert_int_equal(shards_in((struct memory){GIB, 4000}, 8000000), 16);
    /* A lower split_series holds even below that. */
    assert_true(tide_placement_shard_series_max(100, (double)(54 * GIB), 300) == 100);
}

static void the_smallest_node_of_a_shard_decides_its_size(void **state)
{
    (void)state;
    assert_int_equal(shards_in((struct memory){54 * GIB, 300}, 24000000), 8);
    assert_false(step());
    c.reports[TIDE_RAFT_NODE_OF(c.map->shards[5].replicas[2].id) - 1].memory_limit_bytes = 8 * GIB;
    assert_true(step());
}

/* Returns the report of the leader of a shard. */
static Cluster__ShardReport *leader_report(uint32_t shard)
{
    return &c.shards[TIDE_RAFT_NODE_OF(c.map->shards[shard].replicas[0].id) - 1][shard];
}

static void a_large_shard_is_split_when_its_references_get_scarce(void **state)
{
    (void)state;
    assert_int_equal(shards_in((struct memory){54 * GIB, 300}, 24000000), 8);
    leader_report(5)->references_end = 1000000000;
    assert_false(step());
    leader_report(5)->references_end = 1500000000;
    leader_report(6)->references_end = 2000000000;
    leader_report(6)->series = 500000;
    assert_true(step());
    assert_int_equal(c.map->planned.parent, 5);
}

static void a_burst_of_writes_splits_no_shard(void **state)
{
    (void)state;
    begin(3, 0, 50000000);
    leader_report(0)->write_rate_measured = CLUSTER__SHARD_REPORT__MEASURED__BRIEFLY;
    assert_false(step());
    leader_report(0)->write_rate_measured = CLUSTER__SHARD_REPORT__MEASURED__LONG;
    assert_true(step());
}

/* The halves of a split restart their measurements, which must not cause the next split. */
static void a_shard_without_a_write_rate_makes_no_other_seem_large(void **state)
{
    (void)state;
    assert_int_equal(shards_for(3, 0, 50000000), 4);
    for (uint32_t shard = 0; shard < 2; shard++) {
        leader_report(shard)->write_bytes_per_second = 0;
        leader_report(shard)->write_rate_measured = CLUSTER__SHARD_REPORT__MEASURED__NOT_YET;
    }
    assert_false(step());
    for (uint32_t shard = 0; shard < 2; shard++)
        leader_report(shard)->write_rate_measured = CLUSTER__SHARD_REPORT__MEASURED__LONG;
    assert_true(step());
}

static void a_flushed_shard_makes_no_other_seem_large(void **state)
{
    (void)state;
    assert_int_equal(shards_for(3, 100000, 0), 4);
    for (uint32_t shard = 0; shard < 2; shard++) {
        leader_report(shard)->peak_series = leader_report(shard)->series;
        leader_report(shard)->series = 0;
    }
    assert_false(step());
    for (uint32_t shard = 0; shard < 2; shard++)
        leader_report(shard)->peak_series = 0;
    assert_true(step());
}

static uint32_t shards_with(struct blocks blocks)
{
    uint32_t count;

    c.blocks = blocks;
    count = shards_for(3, 100, 100);
    c.blocks = (struct blocks){0};
    return count;
}

static void shards_follow_their_blocks(void **state)
{
    (void)state;
    assert_int_equal(shards_with((struct blocks){.bytes = 120 * GIB, .count = 20000}), 1);
    assert_int_equal(shards_with((struct blocks){.bytes = 900 * GIB}), 8);
    assert_int_equal(shards_with((struct blocks){.bytes = 900 * GIB, .in_s3 = true}), 1);
    /* The large blocks of samples split no shard in a bucket, but the small ones of logs do. */
    assert_int_equal(shards_with((struct blocks){50000 * GIB, .count = 4000, .in_s3 = true}), 1);
    assert_int_equal(shards_with((struct blocks){50000 * GIB, .count = 200000, .in_s3 = true}), 32);
    assert_int_equal(shards_with((struct blocks){.count = 70000}), 4);
    /* Rewriting the halves would fill the disks. */
    assert_int_equal(shards_with((struct blocks){.bytes = 800 * GIB, .used_bytes = 800 * GIB}), 1);
    /* No split divides one stream. */
    assert_int_equal(shards_with((struct blocks){.bytes = 40 * GIB, .stream_bytes = 800 * GIB}), 4);
}

static uint64_t position_for(uint64_t series, uint64_t bytes_per_second)
{
    begin(3, series, bytes_per_second);
    for (size_t i = 0; i < 3; i++) {
        c.shards[i][0].series_split_position = 100;
        c.shards[i][0].split_position = 200;
    }
    commit_split();
    return c.map->shards[1].split.position;
}

static void a_split_halves_what_caused_it(void **state)
{
    (void)state;
    assert_int_equal(position_for(100000, 1000), 100);
    assert_int_equal(position_for(1000, 50000000), 200);
}

static void a_split_ends_when_the_new_shard_has_a_leader(void **state)
{
    (void)state;
    begin(3, 100000, 0);
    commit_split();
    assert_true(tide_cluster_map_is_splitting(c.map, 0) && tide_cluster_map_is_splitting(c.map, 1));
    assert_false(step());
    report();
    assert_true(step());
    assert_false(c.map->is_splitting);
    assert_false(step()); /* The reports may be from before the split. */
}

static void assert_refused(enum tide_err err, const char *why)
{
    struct tide_cluster_map *next = NULL;
    struct tide_diag diag = {""};

    assert_false(step());
    assert_int_equal(tide_placement_split(c.map, c.nodes, 3, 0, &next, &diag), err);
    assert_non_null(strstr(diag.text, why));
    begin(3, 100000, 0);
}

static void only_a_healthy_shard_is_split(void **state)
{
    (void)state;
    begin(3, 100000, 0);
    c.nodes[TIDE_RAFT_NODE_OF(c.map->shards[0].replicas[1].id) - 1].alive = false;
    assert_refused(TIDE_ERR_UNAVAILABLE, "unavailable");
    c.shards[1][0].blocks = CLUSTER__SHARD_REPORT__BLOCKS__COPYING;
    assert_refused(TIDE_ERR_UNAVAILABLE, "blocks are missing");
    c.map->format.level = TIDE_FORMAT_FIRST;
    assert_refused(TIDE_ERR_UNAVAILABLE, "format level");
    c.shards[1][0].too_large_to_split = true;
    assert_refused(TIDE_ERR_UNAVAILABLE, "lacks the memory");
    c.map->shards[0].replicas[2].replaced = true;
    assert_refused(TIDE_ERR_UNAVAILABLE, "changing");
    for (size_t i = 0; i < 3; i++)
        c.shards[i][0].split_position = c.shards[i][0].series_split_position = 0;
    assert_refused(TIDE_ERR_INVALID, "too small");
}

/* Takes a step of placement, in which leaders report no members. */
static void place(void)
{
    struct tide_cluster_map *next;

    for (uint32_t i = 0; i < c.map->node_count; i++)
        c.shards[i][0].n_members = 0;
    assert_int_equal(tide_placement_step(c.map, c.nodes, c.map->node_count, &options, &next),
                     TIDE_OK);
    if (next == NULL)
        return;
    tide_cluster_map_free(c.map);
    c.map = next;
}

static void a_split_delays_all_moves_but_repair(void **state)
{
    uint32_t node;

    (void)state;
    begin(4, 100000, 0);
    commit_split();
    node = TIDE_RAFT_NODE_OF(c.map->shards[0].replicas[1].id) - 1;
    c.map->nodes[node].state = TIDE_NODE_DRAINING;
    place();
    assert_int_equal(c.map->shards[0].replica_count, 3);
    c.nodes[node].dead = true;
    place();
    assert_int_equal(c.map->shards[0].replica_count, 4);
}

static void a_planned_split_is_committed_or_canceled(void **state)
{
    enum { PREPARED, FAILED, NODE_DEAD, REPAIRED, OUTCOMES };

    (void)state;
    for (int outcome = 0; outcome < OUTCOMES; outcome++) {
        Cluster__ShardReport *leader;

        begin(3, 100000, 0);
        leader = &c.shards[TIDE_RAFT_NODE_OF(c.map->shards[0].replicas[0].id) - 1][0];
        leader->split_backoff = true;
        assert_false(step());
        leader->split_backoff = false;
        assert_true(step());
        assert_true(tide_cluster_map_is_splitting(c.map, 0));
        leader->prepared_split = leader->failed_split = c.map->planned_split - 1;
        assert_false(step());

        leader->prepared_split += outcome != FAILED;
        leader->failed_split += outcome == FAILED;
        c.nodes[1].dead = outcome == NODE_DEAD;
        if (outcome == REPAIRED)
            c.map->shards[0].replicas[2].state = TIDE_REPLICA_JOINING;
        assert_true(step());
        assert_int_equal(c.map->planned_split, 0);
        assert_int_equal(c.map->shard_count, outcome == PREPARED ? 2 : 1);
    }
}

/* A voter that restarts without a log is replaced, and would not build the shard again. */
static void a_new_replica_is_no_voter_before_its_log_is_durable(void **state)
{
    uint32_t node;

    (void)state;
    begin(3, 100000, 0);
    commit_split();
    node = TIDE_RAFT_NODE_OF(c.map->shards[1].replicas[0].id) - 1;
    cluster__shard_report__init(&c.shards[node][1]);
    c.shards[node][1].shard = 1;
    c.shards[node][1].replica = c.map->shards[1].replicas[0].id;
    c.lists[node][c.reports[node].n_shards++] = &c.shards[node][1];
    for (uint64_t entries = 0; entries <= 1; entries++) {
        c.shards[node][1].applied_index = TIDE_RAFT_FIRST_CHECKPOINT + entries;
        place();
        assert_int_equal(c.map->shards[1].replicas[0].state,
                         entries == 0 ? TIDE_REPLICA_INITIAL : TIDE_REPLICA_VOTER);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(shards_follow_size_load_and_nodes),
        cmocka_unit_test(shards_are_as_large_as_the_memory_allows),
        cmocka_unit_test(the_smallest_node_of_a_shard_decides_its_size),
        cmocka_unit_test(a_large_shard_is_split_when_its_references_get_scarce),
        cmocka_unit_test(a_burst_of_writes_splits_no_shard),
        cmocka_unit_test(a_shard_without_a_write_rate_makes_no_other_seem_large),
        cmocka_unit_test(a_flushed_shard_makes_no_other_seem_large),
        cmocka_unit_test(shards_follow_their_blocks),
        cmocka_unit_test(a_split_halves_what_caused_it),
        cmocka_unit_test(a_split_ends_when_the_new_shard_has_a_leader),
        cmocka_unit_test(a_split_delays_all_moves_but_repair),
        cmocka_unit_test(a_planned_split_is_committed_or_canceled),
        cmocka_unit_test(a_new_replica_is_no_voter_before_its_log_is_durable),
        cmocka_unit_test(only_a_healthy_shard_is_split)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}

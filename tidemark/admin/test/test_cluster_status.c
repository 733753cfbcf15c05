/* The cluster has two nodes, and one shard with a replica on both of them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/admin/cluster_status.h"
#include "tide/base/clock.h"

#include "cluster.pb-c.h"

#include <stdlib.h>
#include <string.h>

#define NODES 2u

static struct tide_cluster_node nodes[NODES];
static struct tide_cluster_shard shard;
static struct tide_cluster_map map;
static Cluster__NodeStatus node_status[NODES];
static Cluster__Report reports[NODES];
static Cluster__ShardReport shard_reports[NODES];
static Cluster__ShardReport *shard_lists[NODES];
static Cluster__NodeStatus *node_list[NODES];
static Cluster__Status known;
static struct tide_cluster_status status;

/* All is well: node 1 leads, node 2 follows. */
static int start(void **state)
{
    (void)state;
    cluster__status__init(&known);
    known.control_leader = 1;
    known.n_nodes = NODES;
    known.nodes = node_list;
    shard = (struct tide_cluster_shard){.replica_count = NODES, .preferred = 1};
    for (uint32_t i = 0; i < NODES; i++) {
        nodes[i] = (struct tide_cluster_node){.id = i + 1, .address = "host:9095"};
        shard.replicas[i].id = TIDE_RAFT_REPLICA(i + 1, 1);
        cluster__shard_report__init(&shard_reports[i]);
        shard_reports[i].leads = i == 0;
        shard_reports[i].term = 7;
        shard_reports[i].series = 100;
        shard_lists[i] = &shard_reports[i];
        cluster__report__init(&reports[i]);
        reports[i].node = i + 1;
        reports[i].n_shards = 1;
        reports[i].shards = &shard_lists[i];
        cluster__node_status__init(&node_status[i]);
        node_status[i].id = i + 1;
        node_status[i].alive = true;
        node_status[i].report = &reports[i];
        node_list[i] = &node_status[i];
    }
    map = (struct tide_cluster_map){
        .version = 3, .replication = NODES, .nodes = nodes, .node_count = NODES};
    map.control = shard;
    map.shards = &shard;
    map.shard_count = 1;
    tide_buf_str(&map.settings, "blocks.store=s3://bucket\n");
    status = (struct tide_cluster_status){.map = &map, .known = &known};
    return 0;
}

static int stop(void **state)
{
    (void)state;
    tide_buf_deinit(&map.settings);
    return 0;
}

static uint64_t alarm_count(enum tide_alarm alarm)
{
    uint64_t counts[TIDE_ALARM_COUNT];

    tide_alarms_count(&status, counts);
    return counts[alarm];
}

static void test_cluster_status__a_whole_cluster_is_settled(void **state)
{
    struct tide_diag diag = {{0}};

    (void)state;
    assert_true(tide_cluster_is_stable(&status, &diag));
    assert_false(tide_alarms_any(&status));
    assert_int_equal(tide_shard_state(&status, 0).leader, 1);
    assert_int_equal(tide_shard_state(&status, 0).voters_live, 2);
}

static void test_cluster_status__the_control_group_must_have_its_voters(void **state)
{
    struct tide_diag diag = {{0}};

    (void)state;
    map.control.replicas[1].state = TIDE_REPLICA_JOINING;
    assert_false(tide_cluster_is_stable(&status, &diag));
    assert_string_equal(diag.text, "1 control group being moved");
    map.control.replica_count = 1;
    assert_false(tide_cluster_is_stable(&status, &diag));
}

static void test_cluster_status__a_dead_follower_is_a_replica_too_few(void **state)
{
    struct tide_diag diag = {{0}};

    (void)state;
    node_status[1].alive = false;
    assert_false(tide_cluster_is_stable(&status, &diag));
    assert_string_equal(diag.text, "1 under-replicated shards");
    assert_int_equal(alarm_count(TIDE_ALARM_UNDER_REPLICATED), 1);
    assert_int_equal(alarm_count(TIDE_ALARM_LOST_QUORUM), 0);
    assert_true(tide_alarms_any(&status));
}

static void test_cluster_status__of_two_leaders_the_later_one_counts(void **state)
{
    (void)state;
    shard_reports[1].leads = true;
    shard_reports[1].term = 8;
    assert_int_equal(tide_shard_state(&status, 0).leader, 2);
    assert_false(tide_cluster_is_stable(&status, NULL)); /* Node 1 should lead. */

    shard_reports[0].leads = shard_reports[1].leads = false;
    assert_int_equal(alarm_count(TIDE_ALARM_LOST_QUORUM), 1);
}

static void test_cluster_status__a_shard_that_is_being_split_off_is_no_alarm(void **state)
{
    struct tide_cluster_shard both[2] = {shard, shard};
    struct tide_diag diag = {{0}};

    (void)state;
    shard_reports[0].leader = 1;
    map.shards = both;
    map.shard_count = 2;
    map.split_count = 1;
    map.is_splitting = true;
    assert_false(tide_alarms_any(&status));
    assert_int_equal(tide_replicas_ready(&map, 1, &reports[0], NULL), TIDE_OK);
    assert_false(tide_cluster_is_stable(&status, &diag));
    assert_string_equal(diag.text, "1 shards being split");
    map.is_splitting = false;
    assert_int_equal(alarm_count(TIDE_ALARM_LOST_QUORUM), 1);
    assert_int_equal(tide_replicas_ready(&map, 1, &reports[0], NULL), TIDE_ERR_UNAVAILABLE);
}

static void test_cluster_status__deleted_samples_are_for_information(void **state)
{
    (void)state;
    reports[0].samples_deleted = 5;
    assert_int_equal(alarm_count(TIDE_ALARM_DELETED_SAMPLES), 5);
    assert_false(tide_alarms_any(&status));
}

static void test_cluster_status__rules_need_a_ruler(void **state)
{
    char querier[] = "querier", ruler[] = "compactor,ruler", all[] = "all";
    Cluster__Process processes[] = {CLUSTER__PROCESS__INIT, CLUSTER__PROCESS__INIT};
    Cluster__Process *list[] = {&processes[0], &processes[1]};

    (void)state;
    known.processes = list;
    known.n_processes = 2;
    processes[0].roles = processes[1].roles = querier;
    assert_int_equal(alarm_count(TIDE_ALARM_NO_RULER), 0);
    processes[0].has_rules = true;
    assert_int_equal(alarm_count(TIDE_ALARM_NO_RULER), 1);
    assert_true(tide_alarms_any(&status));
    processes[1].roles = ruler;
    assert_int_equal(alarm_count(TIDE_ALARM_NO_RULER), 0);
    processes[1].roles = all;
    assert_int_equal(alarm_count(TIDE_ALARM_NO_RULER), 0);
}

static void test_cluster_status__names_the_processes_with_a_wrong_clock(void **state)
{
    char ruler[] = "ruler", address[] = "r:9009";
    Cluster__Process process = CLUSTER__PROCESS__INIT, *list = &process;

    (void)state;
    known.processes = &list;
    known.n_processes = 1;
    process.roles = ruler;
    process.address = address;
    assert_int_equal(alarm_count(TIDE_ALARM_WRONG_CLOCK), 0);
    process.clock_error_ms = -900000;
    assert_int_equal(alarm_count(TIDE_ALARM_WRONG_CLOCK), 1);
    assert_true(tide_alarms_any(&status));
    assert_non_null(strstr(tide_alarm_describe(&status, TIDE_ALARM_WRONG_CLOCK).text,
                           "; r:9009 (ruler): 900 s behind"));
    process.silent_ms = 1; /* It has ended. */
    assert_int_equal(alarm_count(TIDE_ALARM_WRONG_CLOCK), 0);
}

/* Each letter is the zone of a node, and '-' is none. The first `voters` nodes have the shard. */
static uint64_t zone_alarm(const char *zones, uint32_t voters)
{
    static struct tide_cluster_node zoned[TIDE_CLUSTER_REPLICAS_MAX];

    map.nodes = zoned;
    map.node_count = (uint32_t)strlen(zones);
    map.replication = shard.replica_count = voters;
    for (uint32_t i = 0; i < map.node_count; i++) {
        zoned[i] = (struct tide_cluster_node){.id = i + 1};
        if (zones[i] != '-')
            zoned[i].zone[0] = zones[i];
        shard.replicas[i].id = TIDE_RAFT_REPLICA(i + 1, 1);
    }
    return alarm_count(TIDE_ALARM_QUORUM_IN_ONE_ZONE);
}

static void test_cluster_status__a_quorum_must_not_depend_on_one_zone(void **state)
{
    (void)state;
    assert_int_equal(zone_alarm("xyz", 3), 0);
    assert_int_equal(zone_alarm("xxyyz", 5), 0);
    assert_int_equal(zone_alarm("xxyz", 4), 1);
    assert_int_equal(zone_alarm("xxxy", 3), 1);
    assert_int_equal(zone_alarm("yxx", 3), 1);
    assert_non_null(strstr(tide_alarm_describe(&status, TIDE_ALARM_QUORUM_IN_ONE_ZONE).text,
                           "shard 0 depends on the zone x"));
    /* These clusters are not meant to survive the loss of a zone. */
    assert_int_equal(zone_alarm("---", 3), 0);
    assert_int_equal(zone_alarm("xxx", 3), 0);
    assert_int_equal(zone_alarm("xyz", 1), 0);
    /* A replica moves within its zone. */
    shard.replicas[1].state = TIDE_REPLICA_JOINING;
    assert_int_equal(zone_alarm("xxyz", 4), 0);
}

static void test_cluster_status__the_control_group_must_not_depend_on_one_zone(void **state)
{
    (void)state;
    assert_int_equal(zone_alarm("xyzx", 3), 0);
    map.control = shard;
    assert_int_equal(alarm_count(TIDE_ALARM_QUORUM_IN_ONE_ZONE), 0);
    map.control.replicas[2].id = TIDE_RAFT_REPLICA(4, 1);
    assert_int_equal(alarm_count(TIDE_ALARM_QUORUM_IN_ONE_ZONE), 1);
    assert_non_null(strstr(tide_alarm_describe(&status, TIDE_ALARM_QUORUM_IN_ONE_ZONE).text,
                           "the control group depends on the zone x"));
}

static void test_cluster_status__a_disk_is_told_a_month_before_it_is_full(void **state)
{
    const int64_t day_ms = (int64_t)24 * 3600 * 1000;
    struct tide_buf json = {0};

    (void)state;
    reports[0].disk_full_ms = (uint64_t)(tide_clock_wall_ms() + 40 * day_ms);
    assert_int_equal(alarm_count(TIDE_ALARM_DISK_FILLING_UP), 0);
    reports[0].disk_full_ms = (uint64_t)(tide_clock_wall_ms() + 20 * day_ms);
    assert_int_equal(alarm_count(TIDE_ALARM_DISK_FILLING_UP), 1);
    assert_false(tide_alarms_any(&status));
    tide_cluster_status_json(&status, &json);
    tide_buf_byte(&json, '\0');
    assert_non_null(strstr((char *)json.ptr, "\"alarm\":\"disk_filling_up\""));
    assert_non_null(strstr((char *)json.ptr, "\"diskFullAtMs\":"));
    tide_buf_deinit(&json);
}

static void test_cluster_status__the_table_tells_full_disks(void **state)
{
    char failure[] = "no disk space left";
    char *text = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&text, &len);

    (void)state;
    reports[0].disk_bytes = (uint64_t)100 << 30;
    reports[0].disk_free_bytes = (uint64_t)25 << 30;
    reports[0].disk_full_ms = 1800000000000;
    reports[0].disk_reserve_bytes = (uint64_t)1 << 30;
    shard_reports[0].blocks_under_replicated_bytes = (uint64_t)30 << 30;
    reports[1].write_failure = failure;
    tide_cluster_status_table(&status, out);
    fclose(out);
    assert_non_null(strstr(text, "25.0     100.0  2027-01-15\n"));
    assert_non_null(strstr(text, "node 2 is read-only: no disk "
                                 "space left\n"));
    free(text);
}

static void test_cluster_status__missing_blocks_of_a_replica_are_shown(void **state)
{
    struct tide_diag diag = {{0}};
    char *text = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&text, &len);

    (void)state;
    shard_reports[1].blocks_under_replicated = 7;
    shard_reports[1].blocks_under_replicated_bytes = 5 << 20;
    reports[0].blocks_moved = 3;
    reports[0].blocks_moved_bytes = 2 << 20;
    assert_false(tide_cluster_is_stable(&status, &diag));
    assert_string_equal(diag.text, "1 replicas with missing blocks");
    tide_cluster_status_table(&status, out);
    fclose(out);
    assert_non_null(strstr(text, " 2 missing 7 blocks (5 MiB),"));
    assert_non_null(strstr(text, "node 1 keeps 3 blocks (2 MiB) until other nodes have them\n"));
    free(text);
}

static void test_cluster_status__a_node_is_ready_when_its_replicas_follow(void **state)
{
    struct tide_diag diag = {{0}};

    (void)state;
    shard_reports[1].leader = TIDE_RAFT_REPLICA(1, 1);
    shard_reports[1].commit_index = 1000;
    shard_reports[1].applied_index = 950;
    assert_int_equal(tide_replicas_ready(&map, 2, &reports[1], &diag), TIDE_OK);
    shard_reports[1].applied_index = 800;
    assert_int_equal(tide_replicas_ready(&map, 2, &reports[1], &diag), TIDE_ERR_UNAVAILABLE);
    assert_string_equal(diag.text,
                        "is not ready: 1 of 1 local replicas have not caught up with a leader");
    nodes[1].state = TIDE_NODE_REMOVED;
    shard_reports[1].applied_index = 1000;
    assert_int_equal(tide_replicas_ready(&map, 2, &reports[1], NULL), TIDE_ERR_UNAVAILABLE);
}

static void test_cluster_status__a_replica_counts_with_its_blocks(void **state)
{
    static const struct {
        Cluster__ShardReport__Blocks blocks;
        uint64_t missing;
        bool ready, complete, alarm;
    } cases[] = {
        {CLUSTER__SHARD_REPORT__BLOCKS__COMPLETE, 1, true, true, false}, /* New or lost. */
        {CLUSTER__SHARD_REPORT__BLOCKS__UNCHECKED, 0, false, false, false},
        {CLUSTER__SHARD_REPORT__BLOCKS__COPYING, 1, false, false, true},
        {CLUSTER__SHARD_REPORT__BLOCKS__UNREACHABLE, 1, true, false, true},
    };

    (void)state;
    shard_reports[1].leader = TIDE_RAFT_REPLICA(1, 1);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        bool complete;

        shard_reports[1].blocks = cases[i].blocks;
        shard_reports[1].blocks_under_replicated = cases[i].missing;
        assert_int_equal(tide_blocks_ready(&map, 2, &reports[1], &complete, NULL) == TIDE_OK,
                         cases[i].ready);
        assert_int_equal(complete, cases[i].complete);
        assert_int_equal(alarm_count(TIDE_ALARM_INCOMPLETE_REPLICAS), cases[i].alarm);
        assert_false(tide_cluster_is_stable(&status, NULL));
    }
}

/* why is NULL if node 2, which joined a second ago, must be ready. */
static void assert_waits(const char *why)
{
    struct tide_diag diag = {""};
    bool is_complete;

    assert_int_equal(tide_replication_ready(&status, 2, 1000, &is_complete, &diag),
                     why == NULL ? TIDE_OK : TIDE_ERR_UNAVAILABLE);
    assert_true(why == NULL || strstr(diag.text, why) != NULL);
}

static void test_cluster_status__a_new_node_expects_missing_replicas(void **state)
{
    (void)state;
    assert_waits(NULL);
    map.replication = 3; /* There are too few nodes for that. */
    assert_waits(NULL);
    node_status[0].reported_ms_ago = 1500; /* It may have been stopped for node 2. */
    assert_waits("1 under-replicated");
    node_status[0].reported_ms_ago = 0;
    shard_reports[0].blocks = CLUSTER__SHARD_REPORT__BLOCKS__COPYING;
    assert_waits("copying");
    shard_reports[0].blocks = CLUSTER__SHARD_REPORT__BLOCKS__COMPLETE;
    shard.replicas[1].id = TIDE_RAFT_REPLICA(3, 1);
    node_status[1].alive = false; /* Its first report is on the way. */
    assert_waits("an ingester is down");
    known.unplaced_for_memory = 1;
    assert_waits("has the memory");
    assert_int_equal(alarm_count(TIDE_ALARM_INSUFFICIENT_CAPACITY), 1);
    shard_reports[0].leads = false;
    assert_waits(NULL);
}

static void test_cluster_status__a_migration_from_the_disks_holds_up_replacements(void **state)
{
    struct tide_diag diag = {""};

    (void)state;
    map.previous_store_id = 7;
    tide_buf_str(&map.previous_store, "blocks.store=/before\n");
    assert_true(tide_cluster_is_stable(&status, NULL));
    assert_waits(NULL);
    map.previous_store.len = 0;
    tide_buf_str(&map.previous_store, "blocks.store=cluster\n");
    assert_false(tide_cluster_is_stable(&status, &diag));
    assert_non_null(strstr(diag.text, "migration"));
    assert_waits("being migrated");
    map.previous_store.len = map.settings.len = 0;
    tide_buf_str(&map.previous_store, "blocks.store=/before\n");
    tide_buf_str(&map.settings, "blocks.store=cluster\n");
    assert_waits("being migrated");
    tide_buf_deinit(&map.previous_store);
}

static void test_cluster_status__readiness_names_a_disk_that_is_too_small(void **state)
{
    struct tide_diag diag = {""};
    bool is_complete;

    (void)state;
    shard_reports[1].blocks = CLUSTER__SHARD_REPORT__BLOCKS__COPYING;
    shard_reports[1].blocks_under_replicated_bytes = 50 << 20;
    reports[1].disk_bytes = reports[1].disk_free_bytes = 60 << 20;
    reports[1].disk_reserve_bytes = 16 << 20;
    assert_int_equal(tide_blocks_ready(&map, 2, &reports[1], &is_complete, &diag),
                     TIDE_ERR_UNAVAILABLE);
    assert_non_null(strstr(diag.text, "do not fit on its disk: free 7 MiB"));
}

static void test_cluster_status__tells_how_many_blocks_the_new_store_lacks(void **state)
{
    struct tide_buf json = {0};

    (void)state;
    tide_buf_str(&map.previous_store, "blocks.store=/before\n");
    map.previous_store_id = shard_reports[0].previous_store_id = 7;
    shard_reports[0].blocks_left = 12;
    shard_reports[0].bytes_left = 3456;
    tide_cluster_status_json(&status, &json);
    tide_buf_byte(&json, '\0');
    assert_non_null(strstr((char *)json.ptr,
                           "\"storeMigration\":{\"from\":\"/before\",\"to\":\"s3://bucket\","
                           "\"shardsLeft\":1,\"blocksLeft\":12,\"bytesLeft\":3456,"));
    tide_buf_deinit(&json);
    tide_buf_deinit(&map.previous_store);
}

static void test_cluster_status__json_names_nodes_shards_and_alarms(void **state)
{
    struct tide_buf json = {0};

    (void)state;
    node_status[1].alive = false;
    tide_cluster_status_json(&status, &json);
    tide_buf_byte(&json, '\0');
    assert_non_null(strstr((char *)json.ptr, "\"stable\":false"));
    assert_non_null(strstr((char *)json.ptr, "\"alarm\":\"under_replicated\""));
    assert_non_null(strstr((char *)json.ptr, "\"address\":\"host:9095\""));
    assert_non_null(strstr((char *)json.ptr, "\"leader\":1"));
    tide_buf_deinit(&json);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            test_cluster_status__readiness_names_a_disk_that_is_too_small, start, stop),
        cmocka_unit_test_setup_teardown(test_cluster_status__a_replica_counts_with_its_blocks,
                                        start, stop),
        cmocka_unit_test_setup_teardown(test_cluster_status__a_new_node_expects_missing_replicas,
                                        start, stop),
        cmocka_unit_test_setup_teardown(test_cluster_status__a_whole_cluster_is_settled, start,
                                        stop),
        cmocka_unit_test_setup_teardown(test_cluster_status__the_control_group_must_have_its_voters,
                                        start, stop),
        cmocka_unit_test_setup_teardown(test_cluster_status__a_dead_follower_is_a_replica_too_few,
                                        start, stop),
        cmocka_unit_test_setup_teardown(
            test_cluster_status__a_shard_that_is_being_split_off_is_no_alarm, start, stop),
        cmocka_unit_test_setup_teardown(test_cluster_status__of_two_leaders_the_later_one_counts,
                                        start, stop),
        cmocka_unit_test_setup_teardown(test_cluster_status__rules_need_a_ruler, start, stop),
        cmocka_unit_test_setup_teardown(test_cluster_status__names_the_processes_with_a_wrong_clock,
                                        start, stop),
        cmocka_unit_test_setup_teardown(
            test_cluster_status__the_control_group_must_not_depend_on_one_zone, start, stop),
        cmocka_unit_test_setup_teardown(test_cluster_status__a_quorum_must_not_depend_on_one_zone,
                                        start, stop),
        cmocka_unit_test_setup_teardown(test_cluster_status__deleted_samples_are_for_information,
                                        start, stop),
        cmocka_unit_test_setup_teardown(
            test_cluster_status__a_disk_is_told_a_month_before_it_is_full, start, stop),
        cmocka_unit_test_setup_teardown(test_cluster_status__the_table_tells_full_disks, start,
                                        stop),
        cmocka_unit_test_setup_teardown(test_cluster_status__missing_blocks_of_a_replica_are_shown,
                                        start, stop),
        cmocka_unit_test_setup_teardown(
            test_cluster_status__a_node_is_ready_when_its_replicas_follow, start, stop),
        cmocka_unit_test_setup_teardown(
            test_cluster_status__tells_how_many_blocks_the_new_store_lacks, start, stop),
        cmocka_unit_test_setup_teardown(
            test_cluster_status__a_migration_from_the_disks_holds_up_replacements, start, stop),
        cmocka_unit_test_setup_teardown(test_cluster_status__json_names_nodes_shards_and_alarms,
                                        start, stop),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

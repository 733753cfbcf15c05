#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_map.h"

#include "control/control_private.h"

#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/proto/proto.h"
#include "tide/raft/node.h"

#include "cluster.pb-c.h"

#include <stdio.h>
#include <unistd.h>

static void encode(const struct tide_cluster_map *map, struct tide_buf *out)
{
    tide_cluster_map_encode(map, out);
    assert_int_equal(tide_buf_ok(out), TIDE_OK);
}

static struct tide_cluster_map *decode(const struct tide_buf *bytes)
{
    struct tide_cluster_map *map = NULL;
    struct tide_diag diag = {""};

    if (tide_cluster_map_decode(tide_buf_view(bytes), &map, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    return map;
}

static void test_map_decode__gives_back_what_was_encoded(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 300; seed++) {
        struct tide_cluster_map *map = support_map(seed), *decoded = NULL;
        struct tide_buf bytes = {0}, again = {0};
        struct tide_diag diag = {""};

        encode(map, &bytes);
        if (tide_cluster_map_decode(tide_buf_view(&bytes), &decoded, &diag) != TIDE_OK)
            fail_msg("seed %u: %s", (unsigned)seed, diag.text);
        assert_int_equal(decoded->version, map->version);
        assert_true(decoded->store_id == map->store_id);
        assert_true(
            tide_slice_eq(tide_buf_view(&decoded->settings), tide_buf_view(&map->settings)));
        assert_true(tide_slice_eq(tide_buf_view(&decoded->previous_store),
                                  tide_buf_view(&map->previous_store)));
        assert_int_equal(decoded->previous_store_id, map->previous_store_id);
        assert_int_equal(decoded->node_count, map->node_count);
        assert_int_equal(decoded->shard_count, map->shard_count);
        for (uint32_t i = 0; i < map->node_count; i++)
            assert_memory_equal(&decoded->nodes[i], &map->nodes[i], sizeof(map->nodes[i]));
        for (uint32_t i = 0; i < map->shard_count; i++) {
            assert_int_equal(decoded->shards[i].preferred, map->shards[i].preferred);
            assert_int_equal(decoded->shards[i].copyset, map->shards[i].copyset);
            assert_memory_equal(decoded->shards[i].initial, map->shards[i].initial,
                                sizeof(map->shards[i].initial));
            for (uint32_t j = 0; j < map->shards[i].replica_count; j++) {
                assert_int_equal(decoded->shards[i].replicas[j].id, map->shards[i].replicas[j].id);
                assert_int_equal(decoded->shards[i].replicas[j].replaced,
                                 map->shards[i].replicas[j].replaced);
            }
        }
        encode(decoded, &again);
        assert_true(tide_slice_eq(tide_buf_view(&bytes), tide_buf_view(&again)));
        tide_buf_deinit(&bytes);
        tide_buf_deinit(&again);
        tide_cluster_map_free(decoded);
        tide_cluster_map_free(map);
    }
}

/* A faulty peer may send any bytes. If a map is read from them, it can also be encoded: the check
 * before encoding is an assertion. */
static void test_map_decode__what_it_takes_from_spoiled_bytes_is_a_sound_map(void **state)
{
    size_t taken = 0, refused = 0;

    (void)state;
    for (uint64_t seed = 1; seed <= 40; seed++) {
        struct tide_cluster_map *map = support_map(seed);
        struct tide_buf bytes = {0}, again = {0};
        uint64_t random = seed;

        encode(map, &bytes);
        for (int i = 0; i < 400; i++) {
            struct tide_cluster_map *decoded = NULL;
            size_t at = (size_t)support_random(&random, bytes.len);
            uint8_t before = bytes.ptr[at];
            struct tide_diag diag = {""};

            bytes.ptr[at] = (uint8_t)support_random(&random, 256);
            if (tide_cluster_map_decode(tide_buf_view(&bytes), &decoded, &diag) == TIDE_OK) {
                again.len = 0;
                encode(decoded, &again);
                tide_cluster_map_free(decoded);
                taken++;
            } else {
                assert_true(diag.text[0] != 0);
                refused++;
            }
            bytes.ptr[at] = before;
        }
        tide_buf_deinit(&bytes);
        tide_buf_deinit(&again);
        tide_cluster_map_free(map);
    }
    assert_true(taken > 100);
    assert_true(refused > 100);
}

static struct tide_cluster_map *plain_map(void)
{
    struct tide_cluster_node nodes[3] = {
        {.id = 1, .address = "a:1"}, {.id = 2, .address = "b:1"}, {.id = 3, .address = "c:1"}};
    const uint8_t id[16] = {1, 2, 3};
    struct tide_cluster_map *map;

    assert_int_equal(tide_placement_initial(nodes, 3, 4, 3, id, 99, &map), TIDE_OK);
    return map;
}

static enum tide_err check(const struct tide_cluster_map *map, struct tide_diag *diag)
{
    diag->text[0] = 0;
    return tide__cluster_map_check(map, diag);
}

static void test_map_check__says_what_is_wrong_with_a_map(void **state)
{
    struct tide_cluster_map *map = plain_map();
    struct tide_cluster_shard *shard = &map->shards[2];
    struct tide_cluster_shard kept = *shard;
    struct tide_diag diag = {""};

    (void)state;
    assert_int_equal(check(map, &diag), TIDE_OK);
    shard->replicas[0].id = TIDE_RAFT_REPLICA(9, 1);
    assert_int_equal(check(map, &diag), TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, "shard 2 has a replica on an unknown node"));
    *shard = kept;
    shard->copyset = TIDE_CLUSTER_NODES_MAX;
    assert_int_equal(check(map, &diag), TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, "shard 2 has a copyset that is out of range"));
    *shard = kept;
    map->nodes[1].copyset = TIDE_CLUSTER_NODES_MAX;
    assert_int_equal(check(map, &diag), TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, "a node has a copyset that is out of range"));
    map->nodes[1].copyset = 0;
    shard->preferred = 9;
    assert_int_equal(check(map, &diag), TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, "unknown node as its preferred leader"));
    *shard = kept;
    shard->replicas[1].state = TIDE_REPLICA_VOTER;
    shard->replicas[1].id =
        TIDE_RAFT_REPLICA(TIDE_RAFT_NODE_OF(shard->replicas[0].id), map->next_replica - 1);
    assert_int_equal(check(map, &diag), TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, "two replicas on one node"));
    shard->replicas[1].state = TIDE_REPLICA_LEAVING; /* Then it may. */
    assert_int_equal(check(map, &diag), TIDE_OK);
    *shard = kept;
    shard->replicas[1].id = shard->replicas[0].id;
    assert_int_equal(check(map, &diag), TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, "twice"));
    *shard = kept;
    shard->replicas[0].id = TIDE_RAFT_REPLICA(1, map->next_replica);
    assert_int_equal(check(map, &diag), TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, "not assigned yet"));
    *shard = kept;
    shard->initial_count = 1;
    assert_int_equal(check(map, &diag), TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, "not listed"));
    *shard = kept;
    map->replication = 0;
    assert_int_equal(check(map, &diag), TIDE_ERR_CORRUPT);
    map->replication = 3;
    map->next_node = 3;
    assert_int_equal(check(map, &diag), TIDE_ERR_CORRUPT);
    map->next_node = 4;
    map->version = 0;
    assert_int_equal(check(map, &diag), TIDE_ERR_CORRUPT);
    map->version = 1;
    map->nodes[1].id = 1;
    assert_int_equal(check(map, &diag), TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, "ascending"));
    map->nodes[1].id = 2;
    map->nodes[1].address[0] = 0;
    assert_int_equal(check(map, &diag), TIDE_ERR_CORRUPT);
    assert_non_null(strstr(diag.text, "address"));
    tide_cluster_map_free(map);
}

/* ---- What a newer version added ---- */

static ProtobufCMessageUnknownField added = {
    .tag = 500, .wire_type = PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED, .len = 4};

static void add_field(ProtobufCMessage *message)
{
    added.data = (uint8_t *)(uintptr_t) "\003new"; /* Behind its length. */
    message->n_unknown_fields = 1;
    message->unknown_fields = &added;
}

static void assert_field(const ProtobufCMessage *message)
{
    assert_int_equal(message->n_unknown_fields, 1);
    assert_int_equal(message->unknown_fields[0].tag, 500);
    assert_memory_equal(message->unknown_fields[0].data, "\003new", 4);
}

/* Returns the message of an encoded map. */
static Cluster__Map *message_of(const struct tide_buf *bytes, struct tide_arena *arena)
{
    enum tide_err err = TIDE_OK;
    Cluster__Map *message =
        tide_proto_read(&cluster__map__descriptor, tide_buf_view(bytes), arena, &err);

    assert_non_null(message);
    return message;
}

/* Encodes a map as a newer version would: with one more field in each message, and one more state
 * of nodes and of replicas. */
static void encode_newer(const struct tide_cluster_map *map, struct tide_buf *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf bytes = {0};
    Cluster__Map *message;

    encode(map, &bytes);
    message = message_of(&bytes, arena);
    add_field(&message->base);
    add_field(&message->control->base);
    for (size_t i = 0; i < message->n_nodes; i++)
        add_field(&message->nodes[i]->base);
    for (size_t i = 0; i < message->n_shards; i++) {
        add_field(&message->shards[i]->base);
        for (size_t j = 0; j < message->shards[i]->n_replicas; j++)
            add_field(&message->shards[i]->replicas[j]->base);
    }
    message->nodes[1]->state = (Cluster__Node__State)17;
    message->shards[1]->n_initial = 0;
    for (size_t j = 0; j < message->shards[1]->n_replicas; j++)
        message->shards[1]->replicas[j]->state = (Cluster__Replica__State)(17 + j);
    tide_proto_write(message, out);
    assert_int_equal(tide_buf_ok(out), TIDE_OK);
    tide_buf_deinit(&bytes);
    tide_arena_free(arena);
}

static struct tide__node_liveness nobody_known(void *context, uint32_t node)
{
    (void)context, (void)node;
    return (struct tide__node_liveness){.alive = false};
}

/* Frees map. Returns the one that a leader makes of it: a node joins, then another is drained. */
static struct tide_cluster_map *change(struct tide_cluster_map *map)
{
    const Cluster__JoinRequest join = {
        .token = 7, .level = TIDE_FORMAT_FIRST, .address = "d:1", .zone = ""};
    const struct tide_cluster_command drain = {.what = TIDE_CLUSTER_DRAIN, .node = 1};
    struct tide_cluster_map *joined = NULL, *drained = NULL;
    struct tide_diag diag = {""};
    uint32_t node = 0;

    assert_int_equal(tide__join_apply(map, &join, false, nobody_known, NULL, &node, &joined, &diag),
                     TIDE_OK);
    tide_cluster_map_free(map);
    assert_int_equal(tide__command_apply(joined, &drain, nobody_known, NULL, &drained, &diag),
                     TIDE_OK);
    tide_cluster_map_free(joined);
    assert_int_equal(drained->nodes[0].state, TIDE_NODE_DRAINING);
    return drained;
}

static void test_map__an_older_leader_keeps_what_a_newer_program_added(void **state)
{
    struct tide_cluster_map *map = plain_map();
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf bytes = {0}, again = {0};
    const Cluster__Map *message;

    (void)state;
    encode_newer(map, &bytes);
    tide_cluster_map_free(map);
    map = change(decode(&bytes));
    encode(map, &again);
    tide_cluster_map_free(map);
    message = message_of(&again, arena);
    assert_int_equal(message->version, 3);
    assert_field(&message->base);
    assert_field(&message->control->base);
    assert_int_equal(message->n_nodes, 4);
    for (size_t i = 0; i < 3; i++)
        assert_field(&message->nodes[i]->base);
    assert_int_equal(message->nodes[3]->base.n_unknown_fields, 0);
    for (size_t i = 0; i < message->n_shards; i++) {
        assert_field(&message->shards[i]->base);
        for (size_t j = 0; j < message->shards[i]->n_replicas; j++)
            assert_field(&message->shards[i]->replicas[j]->base);
    }
    assert_int_equal(message->nodes[1]->state, 17);
    assert_int_equal(message->shards[1]->replicas[2]->state, 19);
    tide_buf_deinit(&bytes);
    tide_buf_deinit(&again);
    tide_arena_free(arena);
}

static void test_map_decode__refuses_a_format_level_that_this_program_does_not_read(void **state)
{
    struct tide_cluster_map *map = plain_map(), *decoded;
    struct tide_buf bytes = {0};
    struct tide_diag diag = {""};

    (void)state;
    map->format.level = TIDE_FORMAT_LAST;
    map->format.next = TIDE_FORMAT_LAST + 3;
    map->format.waited_ms = 77;
    encode(map, &bytes);
    decoded = decode(&bytes);
    assert_memory_equal(&decoded->format, &map->format, sizeof(map->format));
    tide_cluster_map_free(decoded);
    map->format = (struct tide_format_state){.level = TIDE_FORMAT_LAST + 1};
    snprintf(map->format_program, sizeof(map->format_program), "9.8.7");
    bytes.len = 0;
    encode(map, &bytes);
    assert_int_equal(tide_cluster_map_decode(tide_buf_view(&bytes), &decoded, &diag),
                     TIDE_ERR_NEWER);
    assert_non_null(strstr(diag.text, "start Tidemark 9.8.7"));
    map->format.level = TIDE_FORMAT_FIRST - 1;
    bytes.len = 0;
    encode(map, &bytes);
    assert_int_equal(tide_cluster_map_decode(tide_buf_view(&bytes), &decoded, NULL),
                     TIDE_ERR_UNSUPPORTED);
    tide_buf_deinit(&bytes);
    tide_cluster_map_free(map);
}

/* ---- Files ---- */

static void write_file(const char *path, const uint8_t *bytes, size_t len)
{
    FILE *file = fopen(path, "wb");

    assert_non_null(file);
    assert_int_equal(fwrite(bytes, 1, len, file), len);
    assert_int_equal(fclose(file), 0);
}

static void test_map_load__refuses_every_spoiled_byte_and_cut(void **state)
{
    struct tide_cluster_map *map = plain_map(), *loaded;
    struct tide_buf bytes = {0};
    struct tide_diag diag = {{0}};
    char path[64];

    (void)state;
    snprintf(path, sizeof(path), "/tmp/tide-map-%ld", (long)getpid());
    assert_int_equal(tide__cluster_map_save(path, map, &diag), TIDE_OK);
    assert_int_equal(tide_file_read(path, 1 << 20, &bytes, &diag), TIDE_OK);
    for (size_t i = 0; i < bytes.len; i++) {
        write_file(path, bytes.ptr, i);
        assert_int_equal(tide__cluster_map_load(path, &loaded, &diag), TIDE_ERR_CORRUPT);
        bytes.ptr[i] ^= 0x41;
        write_file(path, bytes.ptr, bytes.len);
        assert_int_equal(tide__cluster_map_load(path, &loaded, &diag), TIDE_ERR_CORRUPT);
        bytes.ptr[i] ^= 0x41;
    }
    assert_non_null(strstr(diag.text, path));
    (void)unlink(path);
    tide_buf_deinit(&bytes);
    tide_cluster_map_free(map);
}

/* The file was written by 0.1.0. All later versions must read it. */
static void test_map_load__reads_the_first_map(void **state)
{
    struct tide_cluster_map *map;
    struct tide_diag diag = {""};

    (void)state;
    if (tide__cluster_map_load("test/golden/cluster.map", &map, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    assert_int_equal(map->version, 2);
    assert_memory_equal(map->cluster_id, "\1\2\3\0\0\0\0\0\0\0\0\0\0\0\0\0", 16);
    assert_int_equal(map->identity_seed, 99);
    assert_int_equal(map->replication, 3);
    assert_int_equal(map->store_id, 0x1234567890abcdef);
    assert_true(tide_slice_eq(tide_buf_view(&map->settings), TIDE_SLICE("retention=30d\n")));
    assert_int_equal(map->node_count, 3);
    assert_string_equal(map->nodes[2].address, "c:1");
    assert_string_equal(map->nodes[2].zone, "west");
    assert_int_equal(map->nodes[2].state, TIDE_NODE_DRAINING);
    assert_int_equal(map->nodes[2].token, 77);
    assert_int_equal(map->shard_count, 4);
    assert_int_equal(map->control.replica_count, 3);
    assert_int_equal(map->shards[3].initial_count, 3);
    assert_int_equal(map->shards[3].replicas[0].state, TIDE_REPLICA_VOTER);
    assert_true(map->shards[3].replicas[0].replaced);
    assert_int_equal(map->shards[3].replicas[1].state, TIDE_REPLICA_INITIAL);
    assert_int_equal(map->shards[3].replicas[1].id, map->shards[3].initial[1]);
    tide_cluster_map_free(map);
}

static void test_map_encode__the_largest_cluster_stays_small(void **state)
{
    struct tide_cluster_node nodes[TIDE_CLUSTER_NODES_MAX] = {{0}};
    const uint8_t id[16] = {1};
    struct tide_cluster_map *map;
    struct tide_buf bytes = {0};
    uint64_t random = 3;

    (void)state;
    for (uint32_t i = 0; i < TIDE_CLUSTER_NODES_MAX; i++) {
        nodes[i].id = i + 1;
        snprintf(nodes[i].address, sizeof(nodes[i].address), "ingester-%u.example.org:9010", i);
    }
    assert_int_equal(
        tide_placement_initial(nodes, TIDE_CLUSTER_NODES_MAX, TIDE_SHARDS_MAX, 3, id, 1, &map),
        TIDE_OK);
    encode(map, &bytes);
    print_message("new: %zu bytes\n", bytes.len);
    assert_true(bytes.len < (size_t)250 << 10);
    /* After years of moves: numbers far apart. */
    map->next_replica = 50000000;
    for (uint32_t s = 0; s < map->shard_count; s++) {
        map->shards[s].initial_count = 0;
        for (uint32_t i = 0; i < 3; i++) {
            map->shards[s].replicas[i].state = TIDE_REPLICA_VOTER;
            map->shards[s].replicas[i].id =
                TIDE_RAFT_REPLICA(TIDE_RAFT_NODE_OF(map->shards[s].replicas[i].id),
                                  1 + support_random(&random, 49999998));
        }
    }
    bytes.len = 0;
    encode(map, &bytes);
    print_message("moved: %zu bytes\n", bytes.len);
    assert_true(bytes.len < (size_t)144 << 10);
    tide_buf_deinit(&bytes);
    tide_cluster_map_free(map);
}

static void test_map__finds_nodes_and_replicas(void **state)
{
    struct tide_cluster_map *map = plain_map();
    struct tide_cluster_shard *shard = &map->shards[0];

    (void)state;
    assert_string_equal(tide_cluster_map_node(map, 2)->address, "b:1");
    assert_null(tide_cluster_map_node(map, 0));
    assert_null(tide_cluster_map_node(map, 4));
    assert_null(tide_cluster_shard_replica_on(shard, 4));
    assert_int_equal(TIDE_RAFT_NODE_OF(tide_cluster_shard_replica_on(shard, 3)->id), 3);
    shard->replicas[3] = (struct tide_cluster_replica){.id = TIDE_RAFT_REPLICA(3, 77),
                                                       .state = TIDE_REPLICA_LEAVING};
    shard->replica_count = 4;
    assert_true(tide_cluster_shard_replica_on(shard, 3)->state != TIDE_REPLICA_LEAVING);
    shard->replicas[0] = shard->replicas[1] = shard->replicas[2] = shard->replicas[3];
    assert_int_equal(tide_cluster_shard_replica_on(shard, 3)->id, TIDE_RAFT_REPLICA(3, 77));
    tide_cluster_map_free(map);
}

static void test_map_decode__survives_each_failed_allocation(void **state)
{
    struct tide_cluster_map *map = support_map(9), *decoded;
    struct tide_buf bytes = {0};

    (void)state;
    encode(map, &bytes);
    for (int nth = 1;; nth++) {
        long live = tide_test_mem_live();
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        err = tide_cluster_map_decode(tide_buf_view(&bytes), &decoded, NULL);
        if (!tide_test_mem_fired()) {
            assert_int_equal(err, TIDE_OK);
            tide_cluster_map_free(decoded);
            break;
        }
        assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        assert_int_equal(tide_test_mem_live(), live);
    }
    tide_buf_deinit(&bytes);
    tide_cluster_map_free(map);
}

/* Asserts whether a successor of `map` still follows it after the statement `change`. */
#define ASSERT_FOLLOWS(expected, change)                                                           \
    do {                                                                                           \
        struct tide_cluster_map *next;                                                             \
                                                                                                   \
        assert_int_equal(tide_cluster_map_copy(map, &next), TIDE_OK);                              \
        next->version++;                                                                           \
        change;                                                                                    \
        assert_int_equal(tide__cluster_map_follows(map, next), expected);                          \
        tide_cluster_map_free(next);                                                               \
    } while (0)

static void test_map_follows__only_if_nothing_is_reused_or_undone(void **state)
{
    struct tide_cluster_map *map = plain_map();

    (void)state;
    map->nodes[1].state = TIDE_NODE_REMOVED;
    map->next_node = 10;
    ASSERT_FOLLOWS(true, next->nodes[0].state = TIDE_NODE_REMOVED);
    ASSERT_FOLLOWS(true, next->nodes[2].id = next->next_node++);
    ASSERT_FOLLOWS(true, next->shards[3].replica_count--);
    ASSERT_FOLLOWS(true,
                   next->shards[3].replicas[0].id = TIDE_RAFT_REPLICA(1, next->next_replica++));
    ASSERT_FOLLOWS(false, next->version--);
    ASSERT_FOLLOWS(false, next->cluster_id[15]++);
    ASSERT_FOLLOWS(false, next->identity_seed++);
    ASSERT_FOLLOWS(false, next->shard_count--);
    ASSERT_FOLLOWS(false, next->format.level--);
    ASSERT_FOLLOWS(false, next->next_node--);
    ASSERT_FOLLOWS(false, next->next_replica--);
    ASSERT_FOLLOWS(false, next->nodes[1].state = TIDE_NODE_ACTIVE);
    ASSERT_FOLLOWS(false, next->nodes[2].id = 9);
    ASSERT_FOLLOWS(false, next->shards[3].replicas[0].id = map->shards[0].replicas[0].id);
    ASSERT_FOLLOWS(false, next->control.replicas[0].id = map->shards[0].replicas[0].id);
    tide_cluster_map_free(map);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_map_decode__gives_back_what_was_encoded),
        cmocka_unit_test(test_map__an_older_leader_keeps_what_a_newer_program_added),
        cmocka_unit_test(test_map_decode__refuses_a_format_level_that_this_program_does_not_read),
        cmocka_unit_test(test_map_load__refuses_every_spoiled_byte_and_cut),
        cmocka_unit_test(test_map_load__reads_the_first_map),
        cmocka_unit_test(test_map_decode__what_it_takes_from_spoiled_bytes_is_a_sound_map),
        cmocka_unit_test(test_map_check__says_what_is_wrong_with_a_map),
        cmocka_unit_test(test_map_encode__the_largest_cluster_stays_small),
        cmocka_unit_test(test_map_follows__only_if_nothing_is_reused_or_undone),
        cmocka_unit_test(test_map__finds_nodes_and_replicas),
        cmocka_unit_test(test_map_decode__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

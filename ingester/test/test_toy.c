/* The ingester stores a signal that it knows nothing about. This program does not link a real one.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_blocks.h"
#include "support_dir.h"
#include "support_toy.h"

#include "tide/backup/backup.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/compactor/compactor.h"
#include "tide/ingester/shard_service.h"

#include <stdio.h>
#include <stdlib.h>

#define SHARDS CLUSTER_SHARDS
#define RECORDS_MAX 400u
#define DAY_MS INT64_C(86400000)

/* All records that must be stored, for tenant "a". */
static struct toy_record model[RECORDS_MAX];
static size_t model_count;

static struct toy_record model_add(int64_t time_ms)
{
    const uint64_t n = model_count;

    assert_true(n < RECORDS_MAX);
    return model[model_count++] =
               (struct toy_record){n * 0x9e3779b97f4a7c15u + (uint64_t)time_ms, time_ms, n};
}

static void model_delete(int64_t min_ms, int64_t max_ms)
{
    size_t kept = 0;

    for (size_t i = 0; i < model_count; i++)
        if (model[i].time_ms < min_ms || model[i].time_ms > max_ms)
            model[kept++] = model[i];
    model_count = kept;
}

static size_t count_of(const struct tide_buf *records)
{
    return records->len / sizeof(struct toy_record);
}

/* Compares the contents with the model, and frees them. */
static void expect_model(struct toy_contents *contents, size_t in_heads)
{
    struct tide_buf *all = &contents->in_heads;

    assert_int_equal(count_of(all), in_heads);
    tide_buf_slice(all, tide_buf_view(&contents->in_blocks));
    assert_int_equal(toy_records_sort((struct toy_record *)(void *)all->ptr, count_of(all)),
                     model_count);
    assert_int_equal(toy_records_sort(model, model_count), model_count);
    if (model_count > 0)
        assert_memory_equal(all->ptr, model, model_count * sizeof(model[0]));
    toy_contents_deinit(contents);
}

/* ---- One process ---- */

struct node {
    char dir[64];
    struct tide_ingester_options options;
    struct tide_ingester *ingester;
    int64_t now_ms;
};

static void node_open(struct node *node)
{
    struct tide_diag diag = {{0}};

    tide_ingester_close(node->ingester);
    if (tide_ingester_open(&node->options, &node->ingester, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
}

static int node_setup(void **state)
{
    static struct node node;
    char objects[96];

    node = (struct node){.dir = "/tmp/tidemark-toy-XXXXXX",
                         .options = {.signals.of[TOY_SIGNAL] = &toy_signal,
                                     .data_dir = node.dir,
                                     .shard_count = SHARDS,
                                     .loop_threads = 1,
                                     .checkpoint_log_bytes = 64u << 20,
                                     .disk_free_bytes_min = 1,
                                     .tenants_max = 2,
                                     .flush_delay_ms = 10 * DAY_MS},
                         .now_ms = tide_clock_wall_ms()};
    tide_log_setup(TIDE_LOG_ERROR, TIDE_LOG_LOGFMT);
    assert_non_null(mkdtemp(node.dir));
    snprintf(objects, sizeof(objects), "%s/objects", node.dir);
    assert_int_equal(tide_objects_open(&(struct tide_objects_options){.url = objects},
                                       &node.options.objects, NULL),
                     TIDE_OK);
    model_count = 0;
    node_open(&node);
    *state = &node;
    return 0;
}

static int node_teardown(void **state)
{
    struct node *node = *state;

    tide_ingester_close(node->ingester);
    tide_objects_close(node->options.objects);
    remove_tree(node->dir);
    return 0;
}

static void node_write(struct node *node, int64_t from_ms, int count)
{
    for (int i = 0; i < count; i++) {
        const struct toy_record record = model_add(from_ms + i);

        assert_int_equal(
            toy_push(node->ingester, toy_shard_of(record.key, SHARDS), "a", &record, 1), TIDE_OK);
    }
}

static void node_flush(struct node *node)
{
    for (uint32_t shard = 0; shard < SHARDS; shard++)
        assert_int_equal(tide_ingester_flush(node->ingester, shard, NULL), TIDE_OK);
}

static void node_expect(struct node *node, size_t in_heads)
{
    struct toy_contents contents = {.blocks = 0};

    for (uint32_t shard = 0; shard < SHARDS; shard++)
        assert_int_equal(toy_read(node->ingester, node->options.objects, shard, "a", &contents),
                         TIDE_OK);
    expect_model(&contents, in_heads);
}

static void test_toy__is_written_checkpointed_and_flushed(void **state)
{
    struct node *node = *state;

    node_write(node, node->now_ms, 20);
    node_expect(node, 20);
    node_open(node); /* Closing takes a checkpoint and cuts the log. */
    node_expect(node, 20);
    node_flush(node);
    node_expect(node, 0);
    node_write(node, node->now_ms + 20, 10);
    node_open(node);
    node_expect(node, 10);
}

static struct node *flushing;

/* Writes the block, and then pushes a record that the block has missed. */
static enum tide_err flush_and_write(void *head, const struct tide_flush *flush,
                                     struct tide_diag *diag)
{
    const enum tide_err err = toy_signal.flushes->flush(head, flush, diag);
    struct toy_record *late = &model[model_count++];

    *late =
        (struct toy_record){((uint64_t)flush->shard << 32) / SHARDS << 32, flushing->now_ms - 1, 7};
    return err == TIDE_OK ? toy_push(flushing->ingester, flush->shard, "a", late, 1) : err;
}

static void test_toy__records_that_arrive_during_a_flush_stay(void **state)
{
    static struct tide_flush_ops flushes;
    static struct tide_signal writing;
    struct node *node = flushing = *state;

    flushes = *toy_signal.flushes;
    flushes.flush = flush_and_write;
    writing = toy_signal;
    writing.flushes = &flushes;
    node->options.signals.of[TOY_SIGNAL] = &writing;
    node_open(node);
    node_write(node, node->now_ms, 20);
    node_flush(node);
    assert_int_equal(model_count, 20 + SHARDS);
    node_expect(node, SHARDS);
}

static void test_toy__has_each_table_whole_or_not_at_all(void **state)
{
    struct tide_checkpoint_ops checkpoints = *toy_signal.checkpoints;
    struct tide_signal signal = toy_signal;

    (void)state;
    assert_null(tide_signal_incomplete_table(&signal));
    signal.repacking = &(const struct tide_repack_ops){.repack = NULL};
    assert_string_equal(tide_signal_incomplete_table(&signal), "repacking");
    checkpoints.checkpoint_read = NULL;
    signal.checkpoints = &checkpoints;
    assert_string_equal(tide_signal_incomplete_table(&signal), "checkpoints");
    signal.pushes = NULL;
    assert_string_equal(tide_signal_incomplete_table(&signal), "pushes");
}

static void test_toy__is_deleted_in_heads_and_blocks(void **state)
{
    struct node *node = *state;
    const struct tide_tombstone tombstone = {.signal = TOY_SIGNAL,
                                             .tenant = TIDE_SLICE("a"),
                                             .min_ms = node->now_ms + 10,
                                             .max_ms = node->now_ms + 29};

    node_write(node, node->now_ms, 20);
    node_flush(node);
    node_write(node, node->now_ms + 20, 20);
    for (uint32_t shard = 0; shard < SHARDS; shard++)
        assert_int_equal(tide_ingester_delete(node->ingester, shard, &tombstone, NULL), TIDE_OK);
    model_delete(tombstone.min_ms, tombstone.max_ms);
    node_expect(node, 10);
    node_open(node);
    node_expect(node, 10);
}

/* Lets time pass for the logs, and waits until they have applied it. */
static void node_pass(struct node *node, int64_t ms)
{
    for (uint32_t id = 0; id < SHARDS; id++) {
        uint64_t index;

        for (int64_t passed_ms = 0; passed_ms <= ms; passed_ms += TIDE__TIME_STEP_MS_MAX)
            tide__clock_propose(node->ingester->shards[id], TIDE__TIME_STEP_MS_MAX);
        assert_int_equal(tide_ingester_digest_request(node->ingester, id, &index), TIDE_OK);
    }
}

static void test_toy__expires_after_the_grace_period(void **state)
{
    struct node *node = *state;

    node_write(node, node->now_ms - 5 * DAY_MS, 10);
    node_flush(node);
    node_write(node, node->now_ms - 4 * DAY_MS, 10);
    node_write(node, node->now_ms, 10);
    node->options.retention.of[TIDE_SIGNAL_LOGS].time_ms = DAY_MS;
    node_open(node);
    node_pass(node, 0);
    node_expect(node, 20);
    node_pass(node, TIDE__TIME_HELD_MS);
    model_delete(INT64_MIN, node->now_ms - DAY_MS);
    node_expect(node, 10);
}

static void test_toy__limits_of_the_ingester_apply(void **state)
{
    struct node *node = *state;
    const struct toy_record record = {0, node->now_ms, 1};

    assert_int_equal(toy_push(node->ingester, 0, "a", &record, 1), TIDE_OK);
    assert_int_equal(toy_push(node->ingester, 0, "b", &record, 1), TIDE_OK);
    assert_int_equal(toy_push(node->ingester, 0, "c", &record, 1), TIDE_ERR_LIMIT);
    assert_int_equal(toy_push(node->ingester, 0, "", &record, 1), TIDE_ERR_INVALID);
}

/* ---- Compaction, backup and restore ---- */

static void node_compact(struct node *node)
{
    char dir[96];
    const struct tide_compactor_options options = {.catalog = tide_ingester_catalog(node->ingester),
                                                   .objects = node->options.objects,
                                                   .signals = node->options.signals,
                                                   .temp_dir = dir};
    struct tide_compactor *compactor;

    snprintf(dir, sizeof(dir), "%s/compactor", node->dir);
    assert_int_equal(tide_compactor_new(&options, &compactor, NULL), TIDE_OK);
    assert_int_equal(tide_compactor_compact_all(compactor, INT64_MAX, NULL), TIDE_OK);
    tide_compactor_free(compactor);
}

/* Backs up tenant "a", and restores it as tenant "b". */
static void node_back_up_and_restore(struct node *node)
{
    const struct tide_shard_client client = tide_ingester_shard_client(node->ingester);
    const struct tide_backup_store_options store_options = {
        .client = &client,
        .objects = node->options.objects,
        .signals = node->options.signals,
        .identity_seed = tide_ingester_identity_seed(node->ingester),
        .temp_dir = node->dir};
    const struct tide_sharding sharding = {store_options.identity_seed,
                                           tide_routing_initial(SHARDS)};
    struct tide_repository repository;
    struct tide_backup_options options = {.repository = &repository,
                                          .signals = node->options.signals};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_backup_store *store;
    struct tide_backup_result backup;
    uint64_t restored[TIDE_SIGNALS];
    char dir[96];

    snprintf(dir, sizeof(dir), "%s/backups", node->dir);
    assert_int_equal(tide_repository_open(&(struct tide_repository_options){.store.url = dir},
                                          &repository, NULL),
                     TIDE_OK);
    assert_int_equal(tide_backup_store_new(&store_options, &store), TIDE_OK);
    options.store = store;
    assert_int_equal(tide_backup_copy(&options, arena, &backup, NULL), TIDE_OK);
    assert_int_equal(
        tide_backup_restore(&options, backup.manifest, &sharding, TIDE_SLICE("b"), restored, NULL),
        TIDE_OK);
    assert_int_equal(restored[TOY_SIGNAL], model_count);
    tide_backup_store_free(store);
    tide_repository_close(&repository);
    tide_arena_free(arena);
}

static void test_toy__is_compacted_backed_up_and_restored(void **state)
{
    struct node *node = *state;
    const int64_t day_ms = (node->now_ms / DAY_MS - 2) * DAY_MS;
    struct toy_contents compacted = {.blocks = 0}, restored = {.blocks = 0};

    for (int64_t i = 0; i < 3; i++) {
        node_write(node, day_ms + 20 * i, 20);
        node_flush(node);
    }
    node_compact(node);
    for (uint32_t shard = 0; shard < SHARDS; shard++)
        assert_int_equal(toy_read(node->ingester, node->options.objects, shard, "a", &compacted),
                         TIDE_OK);
    assert_in_range(compacted.blocks, 1, SHARDS);
    expect_model(&compacted, 0);

    node_write(node, node->now_ms, 10); /* The backup flushes these. */
    node_back_up_and_restore(node);
    node_open(node);
    for (uint32_t shard = 0; shard < SHARDS; shard++)
        assert_int_equal(toy_read(node->ingester, node->options.objects, shard, "b", &restored),
                         TIDE_OK);
    expect_model(&restored, 0);
}

/* ---- A cluster ---- */

static int cluster_setup(void **state)
{
    static struct cluster c;

    cluster_init(&c, &toy_signal);
    blocks_init(&c);
    model_count = 0;
    *state = &c;
    return 0;
}

static int cluster_teardown(void **state)
{
    struct cluster *c = *state;

    for (uint32_t node = 1; node <= CLUSTER_NODES; node++)
        if (c->members[node - 1].ingester != NULL)
            cluster_close(c, node);
    blocks_deinit(c);
    cluster_deinit(c);
    return 0;
}

static struct tide_ingester *leader_of(struct cluster *c, uint32_t shard)
{
    return c->members[cluster_leader(c, shard) - 1].ingester;
}

static bool is_pushed(struct cluster *c, void *context)
{
    const struct toy_record *record = context;
    const uint32_t shard = toy_shard_of(record->key, SHARDS);

    return toy_push(leader_of(c, shard), shard, "a", record, 1) == TIDE_OK;
}

static void write_to_cluster(struct cluster *c, int count)
{
    for (int i = 0; i < count; i++) {
        struct toy_record record = model_add(tide_clock_wall_ms());

        cluster_wait(c, is_pushed, &record, "a push is stored");
    }
}

static bool node_4_has_all_blocks(struct cluster *c, void *context)
{
    (void)context;
    return blocks_of(c, 4) == blocks_all(c);
}

/* Reads all shards from node 4 and its own disk. */
static bool is_read_from_node_4(struct cluster *c, void *contents)
{
    enum tide_err err = TIDE_OK;

    toy_contents_deinit(contents);
    for (uint32_t shard = 0; err == TIDE_OK && shard < SHARDS; shard++)
        err = toy_read(c->members[3].ingester, c->members[3].blocks, shard, "a", contents);
    return err == TIDE_OK;
}

static void test_toy__moves_to_another_node(void **state)
{
    static const uint32_t first_three[] = {1, 2, 3}, last_three[] = {2, 3, 4};
    struct cluster *c = *state;
    struct seat from = {.node = 1}, to = {.node = 4};
    struct toy_contents contents = {.blocks = 0};

    for (uint32_t node = 1; node <= CLUSTER_NODES; node++)
        cluster_open(c, node);
    write_to_cluster(c, 20);
    blocks_make(c, first_three, 3);
    write_to_cluster(c, 20);
    for (uint32_t node = 1; node <= 3; node++)
        assert_int_equal(tide_ingester_checkpoint(c->members[node - 1].ingester, NULL), TIDE_OK);
    write_to_cluster(c, 10);

    cluster_map_move(c, 1, 4);
    cluster_wait(c, cluster_is_voter_of_all, &to, "the new replicas vote");
    cluster_wait(c, cluster_is_member_of_none, &from, "the old replicas have left");
    for (uint32_t shard = 0; shard < SHARDS; shard++)
        c->shards[shard].preferred = 4;
    cluster_map_forget(c, 1);
    cluster_wait(c, node_4_has_all_blocks, NULL, "the new node has copied and verified the blocks");
    cluster_wait(c, is_read_from_node_4, &contents, "the new node leads all shards");

    /* A push whose result was lost is sent again, so heads may have duplicates. */
    assert_true(count_of(&contents.in_heads) >= 30);
    assert_int_equal(count_of(&contents.in_blocks), 20);
    expect_model(&contents, count_of(&contents.in_heads));
    for (uint32_t shard = 0; shard < SHARDS; shard++)
        cluster_digest(c, shard, last_three, 3);

    /* A node checks the keys of a push before it proposes it. */
    assert_int_equal(toy_push(c->members[3].ingester,
                              (toy_shard_of(model[0].key, SHARDS) + 1) % SHARDS, "a", model, 1),
                     TIDE_ERR_CORRUPT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_toy__has_each_table_whole_or_not_at_all),
        cmocka_unit_test_setup_teardown(test_toy__is_written_checkpointed_and_flushed, node_setup,
                                        node_teardown),
        cmocka_unit_test_setup_teardown(test_toy__records_that_arrive_during_a_flush_stay,
                                        node_setup, node_teardown),
        cmocka_unit_test_setup_teardown(test_toy__is_deleted_in_heads_and_blocks, node_setup,
                                        node_teardown),
        cmocka_unit_test_setup_teardown(test_toy__expires_after_the_grace_period, node_setup,
                                        node_teardown),
        cmocka_unit_test_setup_teardown(test_toy__limits_of_the_ingester_apply, node_setup,
                                        node_teardown),
        cmocka_unit_test_setup_teardown(test_toy__is_compacted_backed_up_and_restored, node_setup,
                                        node_teardown),
        cmocka_unit_test_setup_teardown(test_toy__moves_to_another_node, cluster_setup,
                                        cluster_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

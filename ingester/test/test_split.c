/* Splits that meet other work and failures. The test plays the part of the control leader. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "blocks/blocks_private.h"
#include "replica/replica_state_private.h"
#include "support_blocks.h"
#include "support_samples.h"

#include "tide/base/clock.h"

#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define PARENT 0u
#define CHILD CLUSTER_SHARDS
#define TENANT TIDE_SLICE("a")

static struct cluster cluster, *const c = &cluster;
static struct tide_cluster_shard shards[CLUSTER_SHARDS + 1];
static _Atomic uint64_t free_memory;

static struct tide_memory_decision memory(void)
{
    return (struct tide_memory_decision){.write_room_bytes = free_memory};
}

/* How the new shard responds to a sweep. */
static struct {
    _Atomic enum tide_err err;
    _Atomic uint32_t epoch;
    const char *_Atomic link; /* NULL: it has no block. */
    _Atomic bool is_marked;   /* The link has a deletion mark that is not due. */
} child_catalog;
static const char *_Atomic parent_mark; /* A block of which the parent has a mark, or NULL. */

static enum tide_err list_shard(void *context, uint32_t shard, const struct tide_catalog_sink *sink,
                                const struct tide_catalog_sink *marks, uint32_t *epoch,
                                struct tide_diag *diag)
{
    const char *link = child_catalog.link, *marked = parent_mark;

    (void)context, (void)diag;
    *epoch = shard == CHILD ? child_catalog.epoch : shard == PARENT ? CHILD : 0;
    if (shard == PARENT && marked != NULL && marks != NULL)
        marks->block(marks->context, &(struct tide_block_entry){.name = tide_slice_str(marked)});
    if (child_catalog.is_marked)
        sink = marks;
    if (shard == CHILD && link != NULL && sink != NULL)
        sink->block(sink->context, &(struct tide_block_entry){.name = tide_slice_str(link)});
    return child_catalog.err;
}

static int setup(void **unused)
{
    (void)unused;
    cluster_init(c, &tide_metrics_signal);
    blocks_init(c);
    memset(shards, 0, sizeof(shards));
    c->map.shards = memcpy(shards, c->shards, sizeof(c->shards));
    free_memory = UINT64_MAX;
    for (uint32_t node = 1; node <= 3; node++) {
        c->members[node - 1].options.memory = memory;
        c->members[node - 1].self.list_blocks = list_shard;
        cluster_open(c, node);
    }
    for (int n = 0; n < 40; n++)
        cluster_write(c, n, 1000, 10);
    return 0;
}

static int teardown(void **unused)
{
    (void)unused;
    for (uint32_t node = 1; node <= 3; node++)
        cluster_close(c, node);
    blocks_deinit(c);
    cluster_deinit(c);
    return 0;
}

static struct tide_ingester *ingester_of(uint32_t node)
{
    return c->members[node - 1].ingester;
}

static struct tide_key_range keys_before(void)
{
    return tide_shard_range_initial(PARENT, CLUSTER_SHARDS).keys;
}

static struct tide_split middle(void)
{
    return (struct tide_split){PARENT,
                               tide_position(tide_tenant_hash(TENANT), keys_before().last / 2)};
}

/* Cuts the tenant in the middle, and waits until the new shard has a leader. */
static void split(void)
{
    struct tide_cluster_shard *child = &shards[CHILD];

    child->split = middle();
    child->replica_count = child->initial_count = 3;
    for (uint32_t i = 0; i < 3; i++) {
        child->initial[i] = TIDE_RAFT_REPLICA(i + 1, c->map.next_replica++);
        child->replicas[i] =
            (struct tide_cluster_replica){.id = child->initial[i], .state = TIDE_REPLICA_INITIAL};
    }
    c->map.shard_count++;
    c->map.split_count++;
    c->map.is_splitting = true;
    c->map.planned_split = 0;
    cluster_map_next(c);
    (void)cluster_leader(c, CHILD);
}

static uint32_t epoch_of(uint32_t node)
{
    struct tide_shard *shard = tide__shard_use(ingester_of(node), PARENT);
    struct shard_state *state = tide__shard_state(shard);
    const uint32_t epoch = state->routing_epoch;

    tide__state_unref(state);
    tide__shard_release(shard);
    return epoch;
}

/* ---- A replica that cannot build the halves ---- */

/* A folder in the place of its file has the effect of a full disk. */
static void obstruct(uint32_t node, bool on)
{
    struct tide_shard *shard = tide__shard_use(ingester_of(node), PARENT);
    char path[4096];

    tide__shard_path(shard, TIDE__FETCHED_PREFIX "upper", path, sizeof(path));
    tide__shard_release(shard);
    assert_int_equal(on ? mkdir(path, 0700) : rmdir(path), 0);
}

static bool is_paused(struct cluster *unused, void *node)
{
    (void)unused;
    return epoch_of(*(uint32_t *)node) == TIDE__EPOCH_RETIRED;
}

static bool is_not_leader(struct cluster *unused, void *node)
{
    (void)unused;
    return !cluster_report(c, *(uint32_t *)node, PARENT)->leads;
}

static void test_split__a_leader_that_cannot_split_steps_down(void **unused)
{
    uint32_t node = cluster_leader(c, PARENT);
    uint64_t index;

    (void)unused;
    obstruct(node, true);
    split();
    cluster_wait(c, is_paused, &node, "the replica has applied the split");
    cluster_wait(c, is_not_leader, &node, "it has stepped down");
    assert_int_not_equal(tide_ingester_digest_request(ingester_of(node), PARENT, &index), TIDE_OK);
    cluster_digest(c, PARENT, (uint32_t[]){node % 3 + 1, (node + 1) % 3 + 1}, 2);
    obstruct(node, false);
    cluster_digest(c, PARENT, (uint32_t[]){1, 2, 3}, 3);
    cluster_digest(c, CHILD, (uint32_t[]){1, 2, 3}, 3);
}

static void test_split__a_replica_reports_that_it_has_no_room(void **unused)
{
    (void)unused;
    cluster_digest(c, PARENT, (uint32_t[]){1, 2, 3}, 3);
    assert_false(cluster_report(c, 2, PARENT)->too_large_to_split);
    assert_true(cluster_report(c, 2, PARENT)->references_end > 0);
    free_memory = 100;
    assert_true(cluster_report(c, 2, PARENT)->too_large_to_split);
}

/* ---- Copies that are made ahead ---- */

/* Writes a sample for each of the series from first to end that the parent has. */
static void write_many(int first, int end, int64_t ts_ms)
{
    struct tide_push_builder builder = {.series_count = 0};
    struct tide_buf item = {0};

    for (int n = first; n < end; n++) {
        char number[16];
        struct tide_label pairs[] = {{TIDE_SLICE(TIDE_LABEL_METRIC), TIDE_SLICE("many")},
                                     {TIDE_SLICE("n"), {NULL, 0}}};
        const struct tide_labels labels = {pairs, 2};
        struct tide_hash128 identity;

        snprintf(number, sizeof(number), "%d", n);
        pairs[1].value = tide_slice_str(number);
        identity = tide_labels_identity(TENANT, labels, CLUSTER_SEED);
        if (tide_keys_have(keys_before(), tide_identity_key(identity)))
            tide_push_add_sample(&builder,
                                 tide_push_add_series(&builder, identity, labels) | TIDE_PUSH_NEW,
                                 ts_ms, tide_value_bits(n));
    }
    assert_int_equal(tide_push_encode(&builder, TENANT, ts_ms, &item), TIDE_OK);
    cluster_push(c, PARENT, tide_buf_view(&item));
    tide_push_builder_deinit(&builder);
    tide_buf_deinit(&item);
}

static bool all_have_copied(struct cluster *unused, void *context)
{
    (void)unused, (void)context;
    for (uint32_t node = 1; node <= 3; node++)
        if (ingester_of(node)->replicas->splits.copied_plan != c->map.planned_split)
            return false;
    return true;
}

static enum tide_err flush_parent(void)
{
    return tide_ingester_flush(ingester_of(cluster_leader(c, PARENT)), PARENT, NULL);
}

/* Node 3 cannot copy ahead, so it shows what the halves must be. */
static void test_split__copies_that_were_made_ahead_give_the_same_halves(void **unused)
{
    const int64_t now_ms = tide_clock_wall_ms();
    struct tide_shard *shard;
    char path[4096];

    (void)unused;
    write_many(0, 48000, now_ms);
    while (flush_parent() != TIDE_OK) /* This makes the series idle. */
        tide_clock_sleep_ms(10);
    write_many(0, 24000, now_ms + 10);
    cluster_digest(c, PARENT, (uint32_t[]){1, 2, 3}, 3);
    shard = tide__shard_use(ingester_of(3), PARENT);
    tide__shard_path(shard, TIDE__FETCHED_PREFIX "copy", path, sizeof(path));
    tide__shard_release(shard);
    assert_int_equal(mkdir(path, 0700), 0);

    c->map.planned = middle();
    c->map.planned_split = c->map.version + 1;
    cluster_map_next(c);
    cluster_wait(c, all_have_copied, NULL, "all replicas have copied what they can");
    free_memory = 100; /* The copies have taken the room, which must not cancel their split. */
    assert_false(cluster_report(c, 1, PARENT)->too_large_to_split);
    free_memory = UINT64_MAX;
    write_many(40000, 52000, now_ms + 20);
    write_many(0, 1000, now_ms + 5);
    split();
    cluster_digest(c, PARENT, (uint32_t[]){1, 2, 3}, 3);
    cluster_digest(c, CHILD, (uint32_t[]){1, 2, 3}, 3);
}

/* ---- Checkpoints ---- */

static bool all_have_checkpoints(struct cluster *unused, void *context)
{
    (void)unused, (void)context;
    for (uint32_t node = 1; node <= 3; node++)
        if (cluster_report(c, node, PARENT)->checkpoint_index == 0)
            return false;
    return true;
}

static void test_split__the_parent_takes_a_checkpoint_when_it_is_complete(void **unused)
{
    (void)unused;
    split();
    cluster_digest(c, PARENT, (uint32_t[]){1, 2, 3}, 3);
    assert_int_equal(tide_ingester_checkpoint(ingester_of(1), NULL), TIDE_OK);
    assert_int_equal(cluster_report(c, 1, PARENT)->checkpoint_index, 0);
    c->map.is_splitting = false;
    cluster_map_next(c);
    cluster_wait(c, all_have_checkpoints, NULL, "all replicas have a checkpoint");
}

/* ---- Compactions ---- */

struct listed {
    struct tide_block_entry entry;
    struct tide_block_name name;
};

static void note_block(void *context, const struct tide_block_entry *block)
{
    struct listed *listed = context;

    snprintf(listed->name.text, sizeof(listed->name.text), "%.*s", TIDE_SLICE_ARGS(block->name));
    listed->entry = *block;
    listed->entry.name = tide_slice_str(listed->name.text);
    listed->entry.tenant = TENANT;
}

/* Returns the index of the parent's catalog, and gets its only block. */
static uint64_t list(struct listed *out)
{
    const struct tide_catalog *catalog;
    uint64_t index;

    do
        catalog = tide_ingester_catalog(ingester_of(cluster_leader(c, PARENT)));
    while (catalog->list(catalog->context, PARENT,
                         &(struct tide_catalog_sink){out, note_block, NULL}, &index,
                         NULL) != TIDE_OK);
    return index;
}

/* Makes the change of a compaction that has rewritten the parent's block. */
static Store__Replace compact(struct tide_arena *arena)
{
    struct listed *old = tide_arena_alloc(arena, sizeof(*old));
    Store__Replace change = STORE__REPLACE__INIT;
    struct listed new;

    change.seen = list(old);
    new = *old;
    assert_int_equal(tide_block_name_new(&new.entry, &new.name, NULL), TIDE_OK);
    assert_int_equal(
        tide_objects_copy(c->members[0].options.objects, old->name.text, new.name.text, NULL),
        TIDE_OK);
    new.entry.name = tide_slice_str(tide_arena_printf(arena, "%s", new.name.text));
    change.n_names = change.n_with = 1;
    change.names = tide_arena_alloc(arena, sizeof(*change.names));
    change.names[0] = tide_proto_bytes(old->entry.name);
    change.with = tide_block_entries_to_messages(&new.entry, 1, arena);
    return change;
}

static enum tide_err replace(const Store__Replace *change)
{
    enum tide_err err;

    do {
        const struct tide_catalog *catalog =
            tide_ingester_catalog(ingester_of(cluster_leader(c, PARENT)));

        err = catalog->replace(catalog->context, PARENT, change, NULL);
    } while (err == TIDE_ERR_UNAVAILABLE);
    return err;
}

/* After TIDE_ERR_CONFLICT, a compactor deletes its new blocks. */
static void test_split__a_compaction_is_rejected_only_if_it_was_not_made(void **unused)
{
    struct tide_arena *arena = tide_arena_new(0);
    Store__Replace made, late;

    (void)unused;
    blocks_make(c, (uint32_t[]){1, 2, 3}, 3);
    made = compact(arena);
    assert_int_equal(replace(&made), TIDE_OK);
    late = compact(arena);
    split();
    assert_int_equal(replace(&made), TIDE_OK); /* The first response was lost. */
    assert_int_equal(replace(&late), TIDE_ERR_CONFLICT);
    tide_arena_free(arena);
}

/* ---- Links ---- */

static enum link_use use_of(const char *name, uint32_t shard, uint32_t epoch)
{
    const _Atomic bool stop = false;
    struct links *links = tide__links_new(ingester_of(1), &stop);
    const enum link_use use = tide__links_find(links, shard, epoch, name);

    tide__links_free(links);
    return use;
}

static enum link_use use_of_target(uint32_t parent_epoch)
{
    return use_of("a/0/x.block", PARENT, parent_epoch);
}

static bool is_unlinked(struct cluster *unused, void *context)
{
    (void)unused, (void)context;
    return use_of_target(CHILD) == LINK_UNUSED;
}

static void test_split__a_target_stays_unless_it_surely_has_no_link(void **unused)
{
    static struct tide_block_name link;

    (void)unused;
    split();
    assert_int_equal(use_of_target(CHILD), LINK_PENDING); /* The split is not complete. */
    c->map.is_splitting = false;
    cluster_map_next(c);
    cluster_wait(c, is_unlinked, NULL, "the block may be deleted");
    assert_int_equal(use_of_target(CHILD + 1), LINK_PENDING);
    child_catalog.err = TIDE_ERR_UNAVAILABLE;
    assert_int_equal(use_of_target(CHILD), LINK_PENDING);
    child_catalog.err = TIDE_OK;
    child_catalog.epoch = CHILD + 1;
    assert_int_equal(use_of_target(CHILD), LINK_PENDING);
    child_catalog.epoch = 0;
    assert_true(tide_block_name_link(TIDE_SLICE("a/1/0@x.block"), CHILD, &link));
    child_catalog.link = link.text;
    assert_int_equal(use_of_target(CHILD), LINK_LIVE);
    child_catalog.is_marked = true;
    assert_int_equal(use_of_target(CHILD), LINK_PENDING);
    assert_int_equal(tide_block_name_tenant_hash("%2Ea%40/0/x.block"),
                     tide_tenant_hash(TIDE_SLICE(".a@")));
}

static void test_split__a_block_stays_for_a_parent_that_has_given_its_tenant_away(void **unused)
{
    static char name[32];
    unsigned n = 0;

    (void)unused;
    do /* The new shard gets all of a tenant that has a higher hash. */
        snprintf(name, sizeof(name), "t%u/0/x.block", n++);
    while (tide_block_name_tenant_hash(name) <= tide_tenant_hash(TENANT));
    child_catalog.link = NULL;
    split();
    c->map.is_splitting = false;
    cluster_map_next(c);
    cluster_wait(c, is_unlinked, NULL, "the split is complete");
    assert_int_equal(use_of(name, CHILD, 0), LINK_UNUSED);
    parent_mark = name;
    assert_int_equal(use_of(name, CHILD, 0), LINK_PENDING);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(test_split__##name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_compaction_is_rejected_only_if_it_was_not_made),
        TEST(a_leader_that_cannot_split_steps_down),
        TEST(copies_that_were_made_ahead_give_the_same_halves),
        TEST(a_target_stays_unless_it_surely_has_no_link),
        TEST(a_block_stays_for_a_parent_that_has_given_its_tenant_away),
        TEST(a_replica_reports_that_it_has_no_room),
        TEST(the_parent_takes_a_checkpoint_when_it_is_complete)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}

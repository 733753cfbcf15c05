/* The decisions about manifests and deletion marks, none of which needs a store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "history/history_private.h"

#include <stdio.h>

#define HOUR_MS INT64_C(3600000)

static const struct mark live = {.state = MARK_NONE};
static const struct mark compacted = {.state = MARK_FINAL, .reason = MARK_COMPACTED};

/* ---- Garbage collection ---- */

static void test_gc__a_restorable_mark_waits_for_the_delay_unless_it_yields(void **state)
{
    const struct mark mark = {MARK_RESTORABLE, MARK_RETENTION, 5 * HOUR_MS};
    struct gc_policy policy = {.deletion_delay_ms = 48 * HOUR_MS, .yield_age_ms = INT64_MAX};

    (void)state;
    policy.uptime_ms = 0; /* Before the mark, as after an adoption. */
    assert_false(tide__gc_is_delay_over(&policy, mark));
    policy.uptime_ms = 53 * HOUR_MS - 1;
    assert_false(tide__gc_is_delay_over(&policy, mark));
    policy.uptime_ms++;
    assert_true(tide__gc_is_delay_over(&policy, mark));
    policy.uptime_ms = 7 * HOUR_MS;
    policy.yield_age_ms = 2 * HOUR_MS;
    assert_true(tide__gc_is_delay_over(&policy, mark));
}

static void test_gc__blocks_wait_for_the_queries_of_other_nodes(void **state)
{
    const struct mark given_away = {MARK_FINAL, MARK_SPLIT, 0};
    struct gc_policy policy = {
        .has_remote_readers = true, .is_local = true, .query_timeout_ms = 600000};

    (void)state;
    assert_int_equal(tide__gc_reader_wait_ms(&policy, compacted, false), 600000);
    policy.takes_much_space = true;
    assert_int_equal(tide__gc_reader_wait_ms(&policy, compacted, false), 10000);
    assert_int_equal(tide__gc_reader_wait_ms(&policy, given_away, false), HOUR_MS);
    policy.is_local = false;
    assert_int_equal(tide__gc_reader_wait_ms(&policy, compacted, false), 600000);
}

/* ---- Two copies of a shard ---- */

/* test_takeover_model.c has the ordinary stories. These are the cases that it cannot tell. */

static struct writer_facts facts_of_writer(void)
{
    return (struct writer_facts){
        .candidate = {.id = 7, .record = {true, 2, 7}}, .own_epoch = 2, .manifest_epoch = 2};
}

static void test_fencing__a_shard_stops_with_any_other_one_of_its_node(void **state)
{
    struct writer_facts facts = facts_of_writer();

    (void)state;
    assert_int_equal(tide__writer_decide(&facts).action, WRITER_WRITE);
    facts.is_other_shard_fenced = true;
    assert_int_equal(tide__writer_decide(&facts).role, WRITER_BEHIND);
    assert_int_equal(tide__writer_decide(&facts).next_epoch, 3);
}

static void test_fencing__a_recovery_goes_on_only_in_the_own_epochs(void **state)
{
    struct writer_facts facts = facts_of_writer();

    (void)state;
    facts.origin = MANIFEST_RECOVERING;
    facts.own_epoch = 1;
    facts.is_store_ahead = true;
    assert_int_equal(tide__writer_decide(&facts).action, WRITER_ADOPT);
    assert_int_equal(tide__writer_decide(&facts).epoch, 2);
    facts.candidate.record.id = 8;
    assert_int_equal(tide__writer_decide(&facts).role, WRITER_SUPERSEDED);
}

static void test_fencing__a_reader_becomes_the_writer_only_by_a_takeover(void **state)
{
    struct writer_facts facts = facts_of_writer();

    (void)state;
    facts.origin = MANIFEST_FOLLOWED;
    facts.candidate.take_over =
        2; /* It was left in the configuration that the reader has copied. */
    assert_int_equal(tide__writer_decide(&facts).action, WRITER_STOP);
    facts.candidate.take_over = 3;
    assert_int_equal(tide__writer_decide(&facts).action, WRITER_DECLARE);
    facts.candidate.record.epoch = 3;
    assert_int_equal(tide__writer_decide(&facts).action, WRITER_ADOPT);
}

static void test_fencing__of_two_takeovers_with_one_epoch_one_loses(void **state)
{
    struct writer_facts facts = facts_of_writer();

    (void)state;
    facts.candidate.take_over = 3;
    facts.candidate.record = (struct tide_writer_record){true, 3, 8};
    assert_int_equal(tide__writer_decide(&facts).role, WRITER_SUPERSEDED);
}

static void test_fencing__a_lost_record_is_stored_again_only_by_the_writer(void **state)
{
    struct writer_facts facts = facts_of_writer();

    (void)state;
    facts.candidate.record = (struct tide_writer_record){.exists = false};
    assert_int_equal(tide__writer_decide(&facts).action, WRITER_DECLARE);
    facts.is_store_ahead = true;
    assert_int_equal(tide__writer_decide(&facts).action, WRITER_STOP);
}

static void test_fencing__failed_manifests_do_not_hide_another_copy(void **state)
{
    struct tide_manifest_object objects[2] = {{.id = {5, 1}}, {.id = {6, 99}}};
    struct tide_manifest_list manifests = {objects, 1, 0};
    struct last_manifest known = {.id = objects[0].id};

    (void)state;
    for (uint64_t number = 6; number < 100; number++) {
        known = tide__last_manifest_next(&manifests, &known, (struct tide_manifest_id){number, 2});
        assert_false(tide__store_is_ahead(&manifests, &known));
    }
    manifests.count = 2;
    assert_true(tide__store_is_ahead(&manifests, &known));
    objects[1].id = (struct tide_manifest_id){97, 2}; /* One of its own has arrived late. */
    assert_false(tide__store_is_ahead(&manifests, &known));
}

/* ---- Manifests ---- */

static struct tide_slice name_of(const char *stem, struct tide_block_name *room)
{
    snprintf(room->text, sizeof(room->text), "t/0/%s.block", stem);
    return tide_slice_str(room->text);
}

static void put(struct catalog *list, const char *stem, uint64_t index, struct mark mark)
{
    struct tide_block_name room;
    const struct tide_block_entry entry = {.tenant = TIDE_SLICE("t"),
                                           .name = name_of(stem, &room),
                                           .index = index,
                                           .max_ms = 5,
                                           .samples = 1,
                                           .bytes = 100};

    assert_int_equal(tide__catalog_put(list, &entry, mark), TIDE_OK);
}

static const struct tide_block_entry *find(const struct catalog *list, const char *stem)
{
    struct tide_block_name room;

    return tide__catalog_find(list, name_of(stem, &room));
}

static void test_manifest__a_delta_is_as_large_as_its_change(void **state)
{
    struct catalog now = {.count = 0}, published = {.count = 0};
    struct tide_buf changes = {0};
    struct tide_block_name room;
    char stem[16];

    (void)state;
    for (unsigned i = 0; i < 1000; i++) {
        snprintf(stem, sizeof(stem), "%u", i * 7919 % 300);
        if (!tide__catalog_remove(&now, name_of(stem, &room)) || i % 3 == 0)
            put(&now, stem, 2 * i + 2, live);
        changes.len = 0;
        (void)tide__catalog_diff(&published, &now, &changes);
        assert_in_range(changes.len, 1, 100);
        assert_int_equal(tide__catalog_apply(&published, 0, tide_buf_view(&changes), false),
                         TIDE_OK);
        assert_int_equal(published.count, now.count);
        assert_true(find(&now, stem) == NULL || find(&published, stem)->index == 2 * i + 2);
    }
    tide_buf_deinit(&changes);
    tide__catalog_deinit(&now);
    tide__catalog_deinit(&published);
}

/* ---- Merging ---- */

/* The objects with "gone" in their names do not exist. */
static enum tide_err exists(void *context, struct tide_slice name, bool *out)
{
    (void)context;
    *out = tide_slice_find(name, TIDE_SLICE("gone")) == SIZE_MAX;
    return TIDE_OK;
}

static void merge_deinit(struct merge *merge, struct history *own, struct history *foreign)
{
    tide__merge_deinit(merge);
    tide__history_deinit(own);
    tide__history_deinit(foreign);
}

static void test_merge__keeps_own_blocks_that_exist_after_all_foreign_ones(void **state)
{
    struct history own = {.live.last = 6}, foreign = {.live.last = 20};
    struct merge merge = {.own = &own, .foreign = &foreign, .exists = exists};

    (void)state;
    put(&own.live, "gone", 2, live);
    put(&own.live, "source", 4, live);
    put(&own.live, "unpublished", 6, live);
    put(&own.marked, "wanted", 2, compacted);
    put(&foreign.live, "wanted", 2, live);
    put(&foreign.live, "newer", 20, live);
    put(&foreign.marked, "source", 4, compacted);
    assert_int_equal(tide__merge_as_writer(&merge), TIDE_OK);
    assert_int_equal(merge.merged.live.count, 3);
    assert_non_null(find(&merge.merged.live, "wanted"));
    assert_in_range(find(&merge.merged.live, "unpublished")->index, 21, merge.merged.live.last);
    assert_int_equal(merge.merged.marked.count, 1);
    assert_non_null(find(&merge.merged.marked, "source"));
    merge_deinit(&merge, &own, &foreign);
}

/* What the other copy has done with a deletion. */
enum fate { UNKNOWN, APPLIED, REVERTED, FORGOTTEN };

/* Sends the marks of a history through a manifest's message. */
static void transfer_marks(const struct catalog *from, struct catalog *to)
{
    struct tide_buf changes = {0};

    (void)tide__catalog_diff(to, from, &changes);
    assert_int_equal(tide__catalog_apply(to, 0, tide_buf_view(&changes), true), TIDE_OK);
    tide_buf_deinit(&changes);
}

/* Merges a copy with an unpublished tombstone of index 6, which the manifest does not have. Returns
 * the index that the tombstone has afterwards, or 0 if it is gone. */
static uint64_t tombstone_after_merge(enum fate fate, bool has_unlisted_block)
{
    struct history own = {.live.last = 6}, foreign = {.live.last = 5000};
    struct merge merge = {.own = &own, .foreign = &foreign, .exists = exists};
    struct catalog marked = {.count = 0};
    const struct catalog *merged = &merge.merged.live;
    Store__Tombstone message;
    uint64_t index;

    store__tombstone__init(&message);
    message.tenant = tide_proto_bytes(TIDE_SLICE("t"));
    message.max_ms = 1000;
    put(&own.live, "block", 2, live);
    if (has_unlisted_block)
        put(&own.live, "unlisted", 4, live);
    put(&foreign.live, "block", 2, live);
    assert_int_equal(tide__tombstones_add(&own.live, &message, 0, 6), TIDE_OK);
    if (fate != UNKNOWN)
        assert_int_equal(tide__tombstone_note_end(&marked, own.live.tombstones[0], false), TIDE_OK);
    transfer_marks(&marked, &foreign.marked);
    if (fate == REVERTED)
        assert_int_equal(tide__tombstone_note_end(&marked, own.live.tombstones[0], true), TIDE_OK);
    for (uint64_t i = 0; fate == FORGOTTEN && i < TIDE__ENDED_TOMBSTONES_MAX; i++)
        assert_int_equal(tide__ended_put(&marked.ended, (struct ended_tombstone){8 + i, i, false}),
                         TIDE_OK);
    transfer_marks(&marked, &foreign.marked);
    assert_int_equal(foreign.marked.ended.count, marked.ended.count);
    assert_int_equal(tide__merge_as_writer(&merge), TIDE_OK);
    index = merged->tombstone_count == 0 ? 0 : merged->tombstones[0]->tombstone.index;
    if (has_unlisted_block && fate == APPLIED) /* It must stay hidden. */
        assert_true(find(merged, "unlisted")->index < index);
    tide__catalog_deinit(&marked);
    merge_deinit(&merge, &own, &foreign);
    return index;
}

static void test_merge__an_older_copy_does_not_repeat_a_deletion(void **state)
{
    (void)state;
    assert_int_equal(tombstone_after_merge(UNKNOWN, false), 0);
    assert_int_equal(tombstone_after_merge(APPLIED, false), 0);
    assert_int_equal(tombstone_after_merge(REVERTED, false), 0);
    assert_int_equal(tombstone_after_merge(FORGOTTEN, false), 0);
    /* The other copy has not erased the data of a block that it does not list. */
    assert_int_equal(tombstone_after_merge(APPLIED, true), 6);
    assert_int_equal(tombstone_after_merge(FORGOTTEN, true), 0);
    assert_int_equal(tombstone_after_merge(UNKNOWN, true), 0);
    assert_int_equal(tombstone_after_merge(REVERTED, true), 0);
}

static void test_tombstones__one_that_no_block_needs_is_remembered(void **state)
{
    struct catalog marked = {.count = 0}, blocks = {.marked = &marked};
    Store__Tombstone message;
    uint64_t id;

    (void)state;
    store__tombstone__init(&message);
    message.tenant = tide_proto_bytes(TIDE_SLICE("t"));
    assert_int_equal(tide__tombstones_add(&blocks, &message, 0, 6), TIDE_OK);
    id = blocks.tombstones[0]->id;
    tide__tombstones_expire(&blocks);
    assert_int_equal(blocks.tombstone_count, 0);
    assert_non_null(tide__ended_find(&marked.ended, 6, id));
    tide__catalog_deinit(&blocks);
    tide__catalog_deinit(&marked);
}

static void test_undelete__leaves_no_downsampled_block_that_hides_its_raw_block(void **state)
{
    struct history before = {.live.last = 10}, after = {.live.last = 10};
    struct catalog restored = {.count = 0};

    (void)state;
    put(&before.marked, "raw", 5, (struct mark){MARK_RESTORABLE, MARK_RETENTION, 0});
    put(&restored, "raw", 5, live);
    put(&after.live, "a-attached", 5, live);
    put(&after.live, "b-detached", 9, live);
    put(&after.live, "c-of-another-time", 7, live);
    for (size_t i = 0; i < after.live.count; i++)
        after.live.list[i]->entry.level = 5u << 16;
    after.live.list[2]->entry.max_ms++;
    put(&after.live, "raw", 5, live);
    assert_int_equal(tide__undelete_drop_detached(&before, &restored, &after), TIDE_OK);
    assert_non_null(find(&after.marked, "b-detached"));
    assert_int_equal(after.live.count, 3);
    tide__catalog_deinit(&restored);
    tide__history_deinit(&before);
    tide__history_deinit(&after);
}

static void test_merge__a_cold_source_replaces_its_lost_hot_successor(void **state)
{
    struct history own = {.live.last = 0}, foreign = {.live.last = 20};
    struct merge merge = {.own = &own, .foreign = &foreign, .exists = exists};

    (void)state;
    put(&foreign.live, "gone", 19, live);
    put(&foreign.marked, "cold-0000000000000000-source", 4, compacted);
    assert_int_equal(tide__merge_as_repair(&merge), TIDE_OK);
    assert_non_null(find(&merge.lost, "gone"));
    assert_non_null(find(&merge.merged.live, "cold-0000000000000000-source"));
    assert_int_equal(merge.merged.live.count + merge.merged.marked.count, 1);
    merge_deinit(&merge, &own, &foreign);
}

static void test_merge__nothing_replaces_a_downsampled_block_whose_raw_block_survives(void **state)
{
    struct history own = {.live.last = 0}, foreign = {.live.last = 20};
    struct merge merge = {.own = &own, .foreign = &foreign, .exists = exists};

    (void)state;
    put(&foreign.live, "cold-0000000000000000-raw", 19, live);
    put(&foreign.live, "gone-downsampled", 19, live);
    put(&foreign.marked, "cold-0000000000000000-older-downsampled", 5, compacted);
    foreign.live.list[1]->entry.level = foreign.marked.list[0]->entry.level = 5u << 16;
    assert_int_equal(tide__merge_as_repair(&merge), TIDE_OK);
    assert_non_null(find(&merge.lost, "gone-downsampled"));
    assert_non_null(find(&merge.merged.marked, "cold-0000000000000000-older-downsampled"));
    assert_int_equal(merge.merged.live.count, 1);
    merge_deinit(&merge, &own, &foreign);
}

/* The garbage collection has deleted an old raw block, but not yet its downsampled block. */
static void test_merge__a_downsampled_block_comes_back_only_with_its_raw_block(void **state)
{
    struct history own = {.live.last = 0}, foreign = {.live.last = 20};
    struct merge merge = {.own = &own, .foreign = &foreign, .exists = exists};

    (void)state;
    put(&foreign.live, "gone", 19, live);
    put(&foreign.marked, "cold-0000000000000000-a-downsampled", 3, compacted);
    put(&foreign.marked, "cold-0000000000000000-b-downsampled", 5, compacted);
    foreign.marked.list[0]->entry.level = foreign.marked.list[1]->entry.level = 5u << 16;
    put(&foreign.marked, "cold-0000000000000000-raw-b", 5, compacted);
    assert_int_equal(tide__merge_as_repair(&merge), TIDE_OK);
    assert_non_null(find(&merge.merged.marked, "cold-0000000000000000-a-downsampled"));
    assert_non_null(find(&merge.merged.live, "cold-0000000000000000-b-downsampled"));
    assert_non_null(find(&merge.merged.live, "cold-0000000000000000-raw-b"));
    merge_deinit(&merge, &own, &foreign);
}

static void test_merge__a_downsampled_block_replaces_one_whose_raw_block_has_expired(void **state)
{
    struct history own = {.live.last = 0}, foreign = {.live.last = 20};
    struct merge merge = {.own = &own, .foreign = &foreign, .exists = exists};

    (void)state;
    put(&foreign.live, "gone-downsampled", 19, live);
    put(&foreign.marked, "cold-0000000000000000-downsampled", 5, compacted);
    foreign.live.list[0]->entry.level = foreign.marked.list[0]->entry.level = 5u << 16;
    assert_int_equal(tide__merge_as_repair(&merge), TIDE_OK);
    assert_non_null(find(&merge.merged.live, "cold-0000000000000000-downsampled"));
    merge_deinit(&merge, &own, &foreign);
}

static void test_merge__a_downsampled_block_stays_only_with_its_raw_block(void **state)
{
    struct history own = {.live.last = 6}, foreign = {.live.last = 20};
    struct merge merge = {.own = &own, .foreign = &foreign, .exists = exists};

    (void)state;
    put(&own.live, "a-downsampled", 3, live);
    put(&own.live, "b-downsampled", 5, live);
    own.live.list[0]->entry.level = own.live.list[1]->entry.level = 5u << 16;
    put(&own.live, "raw-a-gone", 3, live);
    put(&own.live, "raw-b", 5, live);
    assert_int_equal(tide__merge_as_writer(&merge), TIDE_OK);
    assert_non_null(find(&merge.merged.marked, "a-downsampled"));
    assert_int_equal(find(&merge.merged.live, "b-downsampled")->index,
                     find(&merge.merged.live, "raw-b")->index);
    merge_deinit(&merge, &own, &foreign);
}

static void test_merge__what_a_shorter_retention_has_marked_comes_back(void **state)
{
    struct history own = {.live.last = 2}, foreign = {.live.last = 20};
    struct merge merge = {.own = &own, .foreign = &foreign, .exists = exists};
    Store__Tombstone message = STORE__TOMBSTONE__INIT;

    (void)state;
    message.tenant = tide_proto_bytes(TIDE_SLICE("t"));
    put(&foreign.marked, "expired", 2, (struct mark){MARK_RESTORABLE, MARK_RETENTION, 0});
    put(&foreign.marked, "erased", 2, (struct mark){MARK_RESTORABLE, MARK_ERASED, 0});
    assert_int_equal(tide__tombstones_add(&foreign.marked, &message, 0, 6), TIDE_OK);
    assert_int_equal(tide__merge_revive_expired(&merge), TIDE_OK);
    assert_int_equal(tide__merge_as_writer(&merge), TIDE_OK);
    assert_non_null(find(&merge.merged.live, "expired"));
    assert_non_null(find(&merge.merged.marked, "erased"));
    assert_int_equal(merge.merged.live.tombstone_count, 1); /* What was deleted in it stays so. */
    merge_deinit(&merge, &own, &foreign);
}

static void test_merge__a_reader_finds_missing_blocks_and_keeps_none_of_its_own(void **state)
{
    struct history own = {.live.last = 2}, foreign = {.live.last = 4};
    struct merge merge = {.own = &own, .foreign = &foreign, .exists = exists};

    (void)state;
    put(&own.live, "source", 2, live);
    put(&foreign.live, "gone", 3, live);
    assert_int_equal(tide__merge_find_lost(&merge), TIDE_OK);
    assert_non_null(find(&merge.lost, "gone"));
    assert_int_equal(tide__merge_as_reader(&merge), TIDE_OK);
    assert_int_equal(merge.merged.live.count, 0);
    merge_deinit(&merge, &own, &foreign);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_gc__a_restorable_mark_waits_for_the_delay_unless_it_yields),
        cmocka_unit_test(test_gc__blocks_wait_for_the_queries_of_other_nodes),
        cmocka_unit_test(test_fencing__a_shard_stops_with_any_other_one_of_its_node),
        cmocka_unit_test(test_fencing__a_recovery_goes_on_only_in_the_own_epochs),
        cmocka_unit_test(test_fencing__a_reader_becomes_the_writer_only_by_a_takeover),
        cmocka_unit_test(test_fencing__of_two_takeovers_with_one_epoch_one_loses),
        cmocka_unit_test(test_fencing__a_lost_record_is_stored_again_only_by_the_writer),
        cmocka_unit_test(test_fencing__failed_manifests_do_not_hide_another_copy),
        cmocka_unit_test(test_manifest__a_delta_is_as_large_as_its_change),
        cmocka_unit_test(test_merge__keeps_own_blocks_that_exist_after_all_foreign_ones),
        cmocka_unit_test(test_merge__an_older_copy_does_not_repeat_a_deletion),
        cmocka_unit_test(test_tombstones__one_that_no_block_needs_is_remembered),
        cmocka_unit_test(test_undelete__leaves_no_downsampled_block_that_hides_its_raw_block),
        cmocka_unit_test(test_merge__a_cold_source_replaces_its_lost_hot_successor),
        cmocka_unit_test(test_merge__nothing_replaces_a_downsampled_block_whose_raw_block_survives),
        cmocka_unit_test(test_merge__a_downsampled_block_comes_back_only_with_its_raw_block),
        cmocka_unit_test(test_merge__a_downsampled_block_replaces_one_whose_raw_block_has_expired),
        cmocka_unit_test(test_merge__a_downsampled_block_stays_only_with_its_raw_block),
        cmocka_unit_test(test_merge__what_a_shorter_retention_has_marked_comes_back),
        cmocka_unit_test(test_merge__a_reader_finds_missing_blocks_and_keeps_none_of_its_own),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

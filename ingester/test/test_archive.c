/* Checks the decisions of the WAL archive, and its objects. The system tests have uploads and
 * replays. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "archive/archive_parts_private.h"
#include "support_dir.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

static const struct tide_shard_range everything = {0, UINT32_MAX, {0, UINT32_MAX}};

/* ---- Coverage ---- */

static void test_coverage__a_flush_covers_earlier_records_before_its_cut(void **state)
{
    const struct signal_coverage flushed = {.whole_index = 5, .index = 9, .cut_ms = 1000};

    (void)state;
    assert_true(tide__is_covered(&flushed, 4, INT64_MAX));
    assert_true(tide__is_covered(&flushed, 8, 999));
    assert_false(tide__is_covered(&flushed, 8, 1000));
    assert_false(tide__is_covered(&flushed, 10, 0)); /* It came late, after the flush. */
    assert_false(tide__is_covered(&(struct signal_coverage){0}, 0, INT64_MIN));
}

static void test_coverage__a_shard_needs_its_own_keys_from_its_floor_on(void **state)
{
    const struct tide_shard_range low = {0, 9, {0, UINT32_MAX}}, high = {10, 19, {0, UINT32_MAX}};
    const struct extent extent = {.range = low, .first_index = 2, .last_index = 6, .times = {1, 2}};
    struct coverage coverage = {.purged_index = 0};

    (void)state;
    assert_true(tide__extent_is_needed(&extent, &low, &coverage, 6));
    assert_true(tide__extent_is_needed(&extent, &everything, &coverage, 0));
    assert_false(tide__extent_is_needed(&extent, &high, &coverage, 0));
    assert_false(tide__extent_is_needed(&extent, &low, &coverage, 8));
    coverage.of[extent.signal].whole_index = 7;
    assert_false(tide__extent_is_needed(&extent, &low, &coverage, 0));
}

/* ---- Segments ---- */

struct fixture {
    char dir[64], path[256];
    struct tide_objects *store;
    struct archive_listing listing;
    /* These go into the next segments. */
    uint32_t shard;
    char previous[TIDE__SEGMENT_NAME_BYTES];
};

static int set_up(void **state)
{
    struct fixture *f = *state = calloc(1, sizeof(*f));

    strcpy(f->dir, "/tmp/tidemark-archive-XXXXXX");
    assert_non_null(mkdtemp(f->dir));
    assert_int_equal(
        tide_objects_open(&(struct tide_objects_options){.url = f->dir}, &f->store, NULL), TIDE_OK);
    snprintf(f->path, sizeof(f->path), "%s/store", f->dir);
    (void)mkdir(f->path, 0700);
    snprintf(f->path, sizeof(f->path), "%s/" TIDE__SEGMENT_PREFIX, f->dir);
    assert_int_equal(mkdir(f->path, 0700), 0);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    tide__listing_deinit(&f->listing);
    tide_objects_close(f->store);
    remove_tree(f->dir);
    free(f);
    return 0;
}

/* Stores a segment with the sections "first" and "second", and a recovery point. Leaves
 * its path in the fixture. */
static struct segment store(struct fixture *f, int64_t start_ms, uint32_t number, int64_t taken_ms)
{
    const struct extent extent = {.range = everything, .times = {1, 2}};
    struct segment segment = {.period = {.start_ms = start_ms}, .number = number};
    struct tide_frame_writer frames = {.compression = TIDE_FRAME_FAST};
    struct sections sections = {.header = {0}};
    const struct sections *const parts[] = {&sections};
    Archive__Header message = ARCHIVE__HEADER__INIT;
    struct tide_buf header = {0};
    char name[TIDE__SEGMENT_NAME_BYTES];

    message.taken_ms = taken_ms;
    message.previous = f->previous;
    tide_proto_write(&message, &header);
    tide__header_add_point(&header, f->shard, taken_ms);
    tide__header_add_total(&header, &extent);
    tide__segment_sections_add(&sections, &frames, &extent, true, TIDE_SLICE("first"));
    tide__segment_sections_add(&sections, &frames, &extent, false, TIDE_SLICE("second"));
    snprintf(f->path, sizeof(f->path), "%s/%s", f->dir, tide__segment_name(&segment, name));
    assert_int_equal(tide__segment_save(f->path, &header, parts, 1, &segment.bytes, NULL), TIDE_OK);
    tide__segment_sections_deinit(&sections);
    tide_frame_writer_deinit(&frames);
    tide_buf_deinit(&header);
    return segment;
}

/* Returns how many of the two sections can be read. Neither may be wrong. */
static int intact_sections(struct fixture *f, const struct segment *segment)
{
    const struct tide_slice expected[] = {TIDE_SLICE("first"), TIDE_SLICE("second")};
    struct segment_reader reader;
    const enum tide_err err = tide__segment_reader_open(f->store, segment, &reader, NULL);
    int count = 0;

    assert_true(err == TIDE_OK || err == TIDE_ERR_CORRUPT);
    for (size_t i = 0; err == TIDE_OK && i < 2; i++) {
        struct tide_slice content;

        if (tide__segment_read(&reader, i, 1, &content, NULL) != TIDE_OK)
            continue;
        assert_true(tide_slice_eq(content, expected[i]));
        count++;
    }
    tide__segment_reader_close(&reader);
    return count;
}

static void flip(const char *path, long offset)
{
    FILE *file = fopen(path, "r+b");
    int byte;

    assert_non_null(file);
    fseek(file, offset, SEEK_SET);
    byte = fgetc(file);
    fseek(file, offset, SEEK_SET);
    fputc(byte ^ 0x40, file);
    fclose(file);
}

static void test_segment__any_changed_byte_is_noticed(void **state)
{
    struct fixture *f = *state;
    const struct segment segment = store(f, 1, 0, 1);

    assert_int_equal(intact_sections(f, &segment), 2);
    for (long offset = 0; offset < (long)segment.bytes; offset++) {
        flip(f->path, offset);
        assert_in_range(intact_sections(f, &segment), offset == (long)segment.bytes - 1, 1);
        flip(f->path, offset);
    }
}

static void test_segment__only_exact_names_count(void **state)
{
    struct segment segment;

    (void)state;
    assert_true(tide__segment_parse_name("store/wal/1800000000000-7-00c0ffee-0012", &segment));
    assert_int_equal(segment.period.node, 7);
    assert_int_equal(segment.number, 12);
    assert_false(tide__segment_parse_name("store/wal/1800000000000-7-00c0ffee-0012.tmp", &segment));
    assert_false(tide__segment_parse_name("store/wal/1800000000000-7-c0ffee-0012", &segment));
    assert_false(tide__segment_parse_name("store/wal/-800000000000-7-00c0ffee-0012", &segment));
}

/* ---- Listings ---- */

static void list(struct fixture *f)
{
    assert_int_equal(tide__listing_update(&f->listing, f->store, NULL), TIDE_OK);
    assert_int_equal(tide__listing_summarize(&f->listing, NULL), TIDE_OK);
}

static void add_bits(void *bits, const struct hole *hole)
{
    for (uint32_t i = 0; i < hole->count; i++)
        *(unsigned *)bits |= 1u << (hole->first.number + i);
}

static void test_listing__names_the_missing_segments(void **state)
{
    struct fixture *f = *state;
    unsigned bits = 0;

    (void)store(f, 1, 1, 10);
    (void)store(f, 1, 4, 40);
    list(f);
    assert_int_equal(f->listing.count, 1);
    tide__period_each_hole(&f->listing, f->listing.periods, add_bits, &bits);
    assert_int_equal(bits, 1 | 4 | 8);
}

/* ---- Recovery points ---- */

/* Returns the point of one of two shards, whose flushes have covered the records below an index. */
static int64_t point_of(struct fixture *f, uint32_t id, uint64_t whole_index)
{
    const struct coverage coverage = {.of[0].whole_index = whole_index};
    const struct recovering_shard shard = {id, everything, &coverage, 0};

    list(f);
    assert_int_equal(tide__listing_find_losses(&f->listing, NULL), TIDE_OK);
    return tide__recovery_point(&f->listing, &shard);
}

static void test_recovery_point__is_that_of_the_newest_intact_header(void **state)
{
    struct fixture *f = *state;

    (void)store(f, 2, 0, 20);
    (void)store(f, 1, 0, 30);
    (void)store(f, 1, 1, 40);
    flip(f->path, 20);
    assert_int_equal(point_of(f, 0, 0), 30);
    assert_int_equal(point_of(f, 1, 0), INT64_MIN);
}

static void
test_recovery_point__a_clock_that_was_ahead_promises_nothing_after_the_upload(void **state)
{
    struct fixture *f = *state;
    int64_t point_ms;

    (void)store(f, 1, 0, INT64_MAX / 2);
    point_ms = point_of(f, 0, 0);
    assert_int_equal(point_ms, f->listing.segments[0].modified_ms);
}

static void test_recovery_point__stays_before_a_missing_segment_until_a_flush(void **state)
{
    struct fixture *f = *state;

    (void)store(f, 10, 0, 10);
    (void)store(f, 10, 1, 20);
    (void)store(f, 10, 3, 40);
    (void)store(f, 10, 5, 60);
    (void)store(f, 70, 0, 70);
    assert_int_equal(point_of(f, 0, 0), 20);
    assert_int_equal(point_of(f, 0, 1), 70);
}

static void test_recovery_point__stays_before_a_damaged_section(void **state)
{
    struct fixture *f = *state;

    for (uint32_t number = 0; number < 4; number++)
        (void)store(f, 10, number, 10 + number);
    assert_int_equal(point_of(f, 0, 0), 13);
    tide__period_note_loss(f->listing.periods, 3);
    assert_int_equal(point_of(f, 0, 0), 12);
    tide__period_note_loss(f->listing.periods, 1);
    tide__period_note_loss(f->listing.periods, 2);
    assert_int_equal(point_of(f, 0, 0), 10);
    tide__period_note_loss(f->listing.periods, 0);
    assert_int_equal(point_of(f, 0, 0), INT64_MIN);
}

static void test_recovery_point__a_missing_first_segment_leaves_the_period_before(void **state)
{
    struct fixture *f = *state;

    (void)store(f, 10, 0, 10);
    (void)store(f, 20, 1, 30);
    assert_int_equal(point_of(f, 0, 0), 10);
}

/* No header says what such segments had, so no flush is known to have covered them. */
static void test_recovery_point__stays_before_the_lost_end_of_a_period(void **state)
{
    struct fixture *f = *state;
    struct segment last = store(f, 10, 0, 10);

    last.number = 1;
    (void)tide__segment_name(&last, f->previous);
    (void)store(f, 30, 0, 30);
    assert_int_equal(point_of(f, 0, 1), 10);
}

static void test_recovery_point__a_new_leader_has_lost_the_backlog_of_the_old_one(void **state)
{
    struct fixture *f = *state;

    (void)store(f, 5, 0, 5);
    f->shard = 1;
    (void)store(f, 10, 0, 10);
    f->shard = 0;
    (void)store(f, 10, 2, 30);
    assert_int_equal(point_of(f, 0, 0), 5);
}

#define WITH_STORE(test) cmocka_unit_test_setup_teardown(test, set_up, tear_down)

/* ---- Deletions ---- */

static void test_deletion__a_replica_whose_backlog_has_overflowed_keeps_the_tombstone(void **unused)
{
    static struct tide_ingester ingester = {.archives = true};
    struct shard_state *state;

    (void)unused;
    assert_int_equal(tide__state_new(&ingester, &state), TIDE_OK);
    tide__archive_note_deletion(state);
    assert_int_equal(state->marked.archive_floor, 0);
    state->archive.backlogs[TIDE_SIGNAL_METRICS].gap.log_index = 7;
    tide__archive_note_deletion(state);
    assert_int_equal(state->marked.archive_floor, 1);
    tide__state_unref(state);
}

/* ---- Rollbacks ---- */

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_coverage__a_flush_covers_earlier_records_before_its_cut),
        cmocka_unit_test(test_coverage__a_shard_needs_its_own_keys_from_its_floor_on),
        WITH_STORE(test_segment__any_changed_byte_is_noticed),
        cmocka_unit_test(test_segment__only_exact_names_count),
        WITH_STORE(test_listing__names_the_missing_segments),
        WITH_STORE(test_recovery_point__is_that_of_the_newest_intact_header),
        WITH_STORE(test_recovery_point__a_clock_that_was_ahead_promises_nothing_after_the_upload),
        WITH_STORE(test_recovery_point__stays_before_a_missing_segment_until_a_flush),
        WITH_STORE(test_recovery_point__stays_before_a_damaged_section),
        WITH_STORE(test_recovery_point__a_missing_first_segment_leaves_the_period_before),
        WITH_STORE(test_recovery_point__stays_before_the_lost_end_of_a_period),
        WITH_STORE(test_recovery_point__a_new_leader_has_lost_the_backlog_of_the_old_one),
        cmocka_unit_test(test_deletion__a_replica_whose_backlog_has_overflowed_keeps_the_tombstone),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

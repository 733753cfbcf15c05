/* The queue with a store whose shards fail, hang, split and refuse, and with a disk that fails. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "queue/batch_file_private.h"
#include "queue/queue_private.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/codec/protobuf.h"
#include "tide/formats/write_encode.h"

#include <glob.h>
#include <stdio.h>
#include <unistd.h>

#define RECORDS 64u
#define LARGE_BYTES ((size_t)1 << 19)
#define MIB ((size_t)1 << 20)
#define GOLDEN "test/golden/0000000000000001.batch"

#define WAIT_UNTIL(condition)                                                                      \
    for (int waited_ms = 0; !(condition); waited_ms += 5) {                                        \
        assert_true(waited_ms < 120000);                                                           \
        tide_clock_sleep_ms(5);                                                                    \
    }

/* The store. A record has a number, by which it belongs to a shard. */
static struct world {
    char dir[64];
    struct tide_scraper_options options;
    struct tide__refusals refusals;
    struct tide__queue *queue;

    _Atomic uint32_t shard_count;
    _Atomic uint32_t down; /* A bit for each shard. */
    _Atomic bool hangs;    /* Writes to a shard that is down do not end. */
    _Atomic int hanging;
    _Atomic uint64_t refused; /* A bit for each record that exceeds a limit. */
    _Atomic int stored[RECORDS], failed[RECORDS];
    _Atomic int exempt_count;
    _Atomic uint64_t sealed; /* A bit for each record whose exempt write waits for a flush. */
    _Atomic int write_ms;    /* The duration of a write that stores something. */
    _Atomic int skip_count;  /* Writes that have left a shard out. */
} * w;

static uint32_t number_of(struct tide_slice series)
{
    struct tide_wire wire = tide_wire_of(series);
    struct tide_slice name = {0}, value = {0};

    if (!tide_wire_seek(&wire, 1) || !tide_wire_pair(&wire, &name, &value) || value.len == 0)
        abort();
    return value.ptr[0];
}

static enum tide_err store(struct tide_scraped_write *write, uint32_t number)
{
    const uint32_t shard = number % w->shard_count;
    const bool is_skipped = tide_shard_set_has(&write->skipped, shard);

    if (is_skipped || (w->down >> shard & 1) != 0) {
        tide_shard_set_add(&write->unstored, shard);
        if (!is_skipped) {
            tide_shard_set_add(&write->failed, shard);
            w->failed[number]++;
        }
        return TIDE_ERR_UNAVAILABLE;
    }
    tide_shard_set_add(&write->answered, shard);
    if (!write->is_exempt && (w->refused >> number & 1) != 0)
        return TIDE_ERR_SERIES_LIMIT;
    if (write->is_exempt && (w->sealed >> number & 1) != 0) {
        tide_shard_set_add(&write->unstored, shard);
        w->failed[number]++;
        return TIDE_ERR_UNAVAILABLE;
    }
    w->exempt_count += write->is_exempt;
    w->stored[number]++;
    return TIDE_OK;
}

static void write_records(void *context, struct tide_scraped_write *write)
{
    struct tide_wire wire = tide_wire_of(write->body);
    struct tide_slice series;
    bool has_failed = false;

    (void)context;
    for (uint32_t index = 0; tide_wire_next(&wire, 1, &series); index++) {
        const struct tide_push_reject reject = {index, store(write, number_of(series))};

        if (reject.why != TIDE_OK)
            tide_buf_add(&write->rejects, &reject, sizeof(reject));
    }
    w->skip_count += write->skipped.words[0] != 0;
    if (write->answered.words[0] != 0)
        tide_clock_sleep_ms(w->write_ms);
    has_failed = write->failed.words[0] != 0;
    w->hanging += has_failed;
    while (has_failed && w->hangs)
        tide_clock_sleep_ms(5);
    w->hanging -= has_failed;
}

/* ---- Helpers ---- */

/* Appends a record with a label of so many bytes, which do not compress. */
static void encode(uint32_t number, size_t bytes, struct tide_buf *out)
{
    static uint8_t value[LARGE_BYTES];
    const struct tide_label label = {TIDE_SLICE("number"), {value, bytes}};

    for (size_t i = 0; i < bytes; i += sizeof(uint64_t)) {
        const uint64_t noise = tide_hash64(TIDE_MAP_KEY(i), number);

        memcpy(value + i, &noise, sizeof(noise));
    }
    value[0] = (uint8_t)number;
    tide_write_encode_series(out, (struct tide_labels){&label, 1}, &(struct tide_sample){1, 0}, 1,
                             NULL, 0);
}

/* Adds the records from `first` to before `end` as one scrape, whose time is `first`. */
static void add(uint32_t first, uint32_t end, size_t bytes)
{
    struct tide_buf records = {0};

    for (uint32_t number = first; number < end; number++)
        encode(number, bytes, &records);
    tide__queue_add(w->queue, &(struct tide__scraped){
                                  .target = 1, .ts_ms = first, .records = tide_buf_view(&records)});
    tide_buf_deinit(&records);
}

static void open_queue(void)
{
    assert_int_equal(tide__queue_new(&w->options, &w->refusals, &w->queue), TIDE_OK);
    assert_int_equal(tide__queue_start(w->queue), TIDE_OK);
}

static void close_queue(void)
{
    w->hangs = false;
    tide__queue_free(w->queue);
    w->queue = NULL;
}

static void recover(void)
{
    w->down = 0;
    WAIT_UNTIL(tide__queue_head(w->queue).added_ms == INT64_MAX);
}

static int stored_count(uint32_t first, uint32_t end)
{
    int count = 0;

    for (uint32_t number = first; number < end; number++) {
        assert_in_range(w->stored[number], 0, 1);
        count += w->stored[number];
    }
    return count;
}

static const char *path_of(const char *name)
{
    static char path[128];

    snprintf(path, sizeof(path), "%s/%s", w->dir, name);
    return path;
}

/* Returns the number of files that match a pattern, and removes them on request. */
static size_t files(const char *pattern, bool removes)
{
    glob_t found = {0};
    /* NOLINTNEXTLINE(concurrency-mt-unsafe): only this thread calls it. */
    const size_t count = glob(path_of(pattern), 0, NULL, &found) == 0 ? found.gl_pathc : 0;

    for (size_t i = 0; removes && i < count; i++)
        assert_int_equal(unlink(found.gl_pathv[i]), 0);
    globfree(&found);
    return count;
}

/* Saves the first bytes of the file of a batch with one record. */
static void plant(const struct tide_scraper_options *options, uint32_t number, size_t cut_bytes)
{
    const struct tide__batch_header header = {.record_count = 1};
    struct tide_buf body = {0}, content = {0};

    encode(number, 100, &body);
    assert_int_equal(tide__batch_encode(options, &header, tide_buf_view(&body), &content), TIDE_OK);
    content.len = cut_bytes < content.len ? cut_bytes : content.len;
    assert_int_equal(tide__batch_file_save(options, number, tide_buf_view(&content), NULL),
                     TIDE_OK);
    tide_buf_deinit(&body);
    tide_buf_deinit(&content);
}

static int setup(void **state)
{
    (void)state;
    w = calloc(1, sizeof(*w));
    if (w == NULL)
        return 1;
    snprintf(w->dir, sizeof(w->dir), "/tmp/tide-queue-XXXXXX");
    w->options = (struct tide_scraper_options){.tenant = TIDE_SLICE("t"),
                                               .sink.write = write_records,
                                               .buffer_bytes_max = 16 * MIB,
                                               .queue_dir = w->dir,
                                               .disk_bytes_max = 1024 * MIB,
                                               .identity_seed = 7};
    w->shard_count = 2;
    tide__refusals_init(&w->refusals);
    return mkdtemp(w->dir) == NULL;
}

static int teardown(void **state)
{
    (void)state;
    close_queue();
    tide__refusals_deinit(&w->refusals);
    files("*", true);
    rmdir(w->dir);
    free(w);
    return 0;
}

/* ---- Shards ---- */

static void test_queue__a_shard_that_is_away_delays_no_other(void **state)
{
    (void)state;
    w->down = 2;
    open_queue();
    add(0, 2, 8);
    WAIT_UNTIL(w->failed[1] > 1); /* The second failure is that of a probe. */
    w->hangs = true;
    WAIT_UNTIL(w->hanging == 1);
    /* There are more batches than writers. */
    for (uint32_t number = 2; number < 14; number += 2) {
        add(number, number + 2, 8);
        WAIT_UNTIL(w->stored[number] == 1);
        assert_int_equal(w->failed[number + 1], 0);
    }
    assert_int_equal(tide__queue_head(w->queue).ts_ms, 0);
    w->hangs = false;
    recover();
    assert_int_equal(stored_count(0, 14), 14);
    assert_int_equal(tide__queue_head(w->queue).ts_ms, INT64_MAX);
    WAIT_UNTIL(files("*", false) == 0);
}

static void test_queue__follows_a_split_of_a_shard_with_a_backlog(void **state)
{
    (void)state;
    w->down = 2 | 8;
    open_queue();
    add(0, 8, 8);
    WAIT_UNTIL(w->failed[1] > 0);
    w->shard_count = 4; /* Shard 3 takes half of shard 1, and stays away. */
    w->down = 8;
    WAIT_UNTIL(w->stored[1] == 1 && w->stored[5] == 1);
    assert_int_equal(stored_count(0, 8), 6);
    recover();
    assert_int_equal(stored_count(0, 8), 8);
}

/* Scrapes go on meanwhile, and join the backlog for as long as there is one. */
static void test_queue__a_slow_store_catches_up(void **state)
{
    int quiet_ms = 0;

    (void)state;
    w->write_ms = 800;
    w->down = 1;
    open_queue();
    for (int waited_ms = 0; w->down != 0 || quiet_ms < 1500; waited_ms += 20) {
        const int skip_count = w->skip_count;

        assert_true(waited_ms < 120000);
        if (skip_count >= 3)
            w->down = 0;
        add(0, 1, 8);
        tide_clock_sleep_ms(20);
        quiet_ms = w->skip_count == skip_count ? quiet_ms + 20 : 0;
    }
}

/* ---- Files ---- */

static void test_queue__a_batch_is_saved_while_its_write_hangs(void **state)
{
    struct tide_buf content = {0};

    (void)state;
    w->down = 3;
    w->hangs = true;
    open_queue();
    add(0, 4, 8);
    WAIT_UNTIL(files("*.batch", false) == 1);
    assert_int_equal(tide__batch_file_read(&w->options, 1, &content, NULL), TIDE_OK);

    /* The next process finds only what a kill would have left at that moment. */
    close_queue();
    files("*", true);
    assert_int_equal(tide__batch_file_save(&w->options, 1, tide_buf_view(&content), NULL), TIDE_OK);
    tide_buf_deinit(&content);
    open_queue();
    recover();
    assert_int_equal(stored_count(0, 4), 4);
}

static void test_queue__a_stop_leaves_what_is_not_stored(void **state)
{
    (void)state;
    w->down = 2;
    open_queue();
    add(4, 8, 8);
    WAIT_UNTIL(w->stored[6] == 1);
    add(8, 10, 8);
    close_queue();
    w->down = 3;
    open_queue();
    assert_int_equal(tide__queue_head(w->queue).ts_ms, 4);
    add(10, 12, 8);
    recover();
    assert_int_equal(stored_count(4, 12), 8);
}

static void test_queue__removes_torn_files_and_leaves_foreign_ones(void **state)
{
    struct tide_scraper_options other_store = w->options, other_tenant = w->options;

    (void)state;
    other_store.identity_seed++;
    other_tenant.tenant = TIDE_SLICE("u");
    plant(&w->options, 1, 0);
    plant(&w->options, 2, 10);
    plant(&w->options, 3, 60);
    plant(&w->options, 4, SIZE_MAX);
    plant(&other_store, 5, SIZE_MAX);
    plant(&other_tenant, 6, SIZE_MAX);
    assert_int_equal(tide_file_save(path_of("0000000000000007.batch"), TIDE_SLICE("TMSQ\2"), NULL),
                     TIDE_OK);
    assert_int_equal(tide_file_save(path_of("0000000000000008.batch.tmp"), TIDE_SLICE("T"), NULL),
                     TIDE_OK);
    assert_int_equal(tide_file_save(path_of("notes"), TIDE_SLICE("mine"), NULL), TIDE_OK);
    w->down = 2;
    open_queue();
    add(9, 10, 8); /* Its file must not replace a foreign one. */
    WAIT_UNTIL(files("*8.batch", false) == 1);
    recover();
    close_queue();
    assert_int_equal(stored_count(0, 10), 2);
    assert_int_equal(w->stored[4], 1);
    assert_int_equal(files("*[567].batch", false), 3);
    assert_int_equal(files("*", false), 4);
}

static void test_queue__reads_the_golden_file(void **state)
{
    struct tide_buf content = {0};

    (void)state;
    assert_int_equal(tide_file_read(GOLDEN, MIB, &content, NULL), TIDE_OK);
    assert_int_equal(tide__batch_file_save(&w->options, 1, tide_buf_view(&content), NULL), TIDE_OK);
    tide_buf_deinit(&content);
    w->down = 3;
    open_queue();
    assert_int_equal(tide__queue_head(w->queue).ts_ms, 1700000000000);
    recover();
    assert_int_equal(w->stored[3], 1);
}

/* ---- Limits ---- */

/* Adds twice the memory during an outage. The records from large_from on are one scrape. Returns
 * how many of the others arrive after it. */
static int survivors(uint32_t large_from)
{
    w->down = 3;
    open_queue();
    for (uint32_t number = 0; number < large_from; number++)
        add(number, number + 1, LARGE_BYTES);
    add(large_from, RECORDS, LARGE_BYTES);
    recover();
    assert_int_equal(w->stored[large_from - 1], 1);
    return stored_count(0, large_from);
}

static void test_queue__the_disk_takes_what_exceeds_the_memory(void **state)
{
    (void)state;
    assert_int_equal(survivors(8), 8);
    assert_int_equal(stored_count(0, RECORDS), RECORDS);
}

static void test_queue__without_a_disk_the_oldest_are_dropped(void **state)
{
    (void)state;
    w->options.queue_dir = NULL;
    assert_in_range(survivors(RECORDS), 4, 16 * MIB / LARGE_BYTES);
}

static void test_queue__a_full_disk_leaves_the_samples_in_memory(void **state)
{
    (void)state;
    w->options.disk_free_bytes_min = UINT64_MAX / 2;
    assert_in_range(survivors(RECORDS), 4, 16 * MIB / LARGE_BYTES);
}

static void test_queue__a_full_disk_loses_nothing_that_is_in_a_file(void **state)
{
    const uint32_t end = 24;

    (void)state;
    w->down = 3;
    open_queue();
    for (uint32_t number = 0; number < end; number += 2)
        add(number, number + 2, LARGE_BYTES);
    close_queue();

    /* One shard is back, so the batches shrink. Their halves fit neither the disk nor the memory.
     */
    w->options.disk_free_bytes_min = UINT64_MAX / 2;
    w->options.buffer_bytes_max = 4 * MIB;
    w->down = 2;
    open_queue();
    for (uint32_t number = 0; number < end; number += 2)
        WAIT_UNTIL(w->stored[number] > 0);
    add(end, end + 1, 8);
    recover();
    for (uint32_t number = 1; number < end; number += 2)
        assert_int_equal(w->stored[number], 1);
}

static void test_queue__the_files_stay_within_their_limit(void **state)
{
    (void)state;
    w->options.disk_bytes_max = 8 * MIB;
    assert_in_range(survivors(RECORDS), 12, 24 * MIB / LARGE_BYTES);
}

static void test_queue__a_large_scrape_displaces_no_others(void **state)
{
    (void)state;
    w->options.queue_dir = NULL;
    assert_int_equal(survivors(6), 6);
    assert_true(stored_count(0, RECORDS) < (int)RECORDS);
}

static void test_queue__parts_whose_writes_hang_displace_no_others(void **state)
{
    (void)state;
    w->options.queue_dir = NULL;
    w->options.buffer_bytes_max = 9 * MIB;
    w->down = 3;
    w->hangs = true;
    open_queue();
    add(0, 16, LARGE_BYTES);
    WAIT_UNTIL(w->hanging > 0);
    for (uint32_t number = 16; number < 22; number++)
        add(number, number + 1, LARGE_BYTES);
    w->hangs = false;
    recover();
    assert_int_equal(stored_count(16, 22), 6);
}

/* ---- Refusals ---- */

static bool is_refused(uint64_t target)
{
    struct tide_diag why = {""};

    tide__refusals_describe(&w->refusals, target, INT64_MIN, &why);
    return strstr(why.text, "series limit") != NULL;
}

static void test_queue__a_refusal_shows_at_its_target_and_spares_reports(void **state)
{
    struct tide_buf records[4] = {{0}};

    (void)state;
    for (uint32_t number = 0; number < 4; number++)
        encode(number, 8, &records[number]);
    w->refused = 1 << 1 | 1 << 2 | 1 << 3;
    w->down = 2; /* So record 3 is only refused after it has waited. */
    open_queue();
    tide__queue_add(w->queue, &(struct tide__scraped){10, 0, tide_buf_view(&records[0]),
                                                      tide_buf_view(&records[2])});
    tide__queue_add(w->queue, &(struct tide__scraped){11, 0, tide_buf_view(&records[3]), {0}});
    WAIT_UNTIL(w->failed[3] > 0);
    recover();
    assert_int_equal(w->stored[0] + w->stored[2], 2);
    assert_false(is_refused(10));
    assert_true(is_refused(11));
    tide__refusals_add(&w->refusals, 11, 5, false, "rate limit", tide_clock_mono_ms());
    assert_int_equal(tide__refusals_take_refund(&w->refusals, 11, 0), 0);
    assert_int_equal(tide__refusals_take_refund(&w->refusals, 11, 9), 1);
    assert_int_equal(tide__refusals_take_refund(&w->refusals, 11, 9), 0);

    /* Record 2 now stands for the stale marker of that report. */
    add(1, 3, 8);
    recover();
    assert_int_equal(w->stored[1] + w->stored[3], 0);
    assert_int_equal(w->exempt_count, 2);
    for (size_t i = 0; i < 4; i++)
        tide_buf_deinit(&records[i]);
}

static void add_report(uint32_t number)
{
    struct tide_buf report = {0};

    encode(number, 8, &report);
    tide__queue_add(w->queue, &(struct tide__scraped){.reports = tide_buf_view(&report)});
    tide_buf_deinit(&report);
}

static void test_queue__a_report_that_waits_for_a_flush_delays_nothing_else(void **state)
{
    (void)state;
    w->refused = 1 << 0 | 1 << 2;
    w->sealed = 1 << 0;
    open_queue();
    add_report(0);
    WAIT_UNTIL(w->failed[0] > 1);
    add_report(2);
    add(4, 5, 8);
    WAIT_UNTIL(w->stored[2] == 1 && w->stored[4] == 1);
    assert_int_equal(w->skip_count, 0);
    w->sealed = 0;
    recover();
    assert_int_equal(w->stored[0], 1);
}

static void test_refusals__exemptions_are_bounded_and_expire(void **state)
{
    const uint64_t first = 0, places = TIDE__EXEMPT_BYTES_MAX / (8 + TIDE__EXEMPT_SERIES_BYTES);

    (void)state;
    for (uint64_t i = 0; i < places; i++)
        assert_true(tide__refusals_exempt(&w->refusals, TIDE_MAP_KEY(i), true, 0));
    assert_false(tide__refusals_exempt(&w->refusals, TIDE_MAP_KEY(places), true, 1));
    assert_true(tide__refusals_exempt(&w->refusals, TIDE_MAP_KEY(first), true, 1));
    assert_true(tide__refusals_exempt(&w->refusals, TIDE_MAP_KEY(places), true, TIDE__EXEMPT_MS));
    assert_int_equal(w->refusals.exempt.count, 2);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(test_queue__a_shard_that_is_away_delays_no_other),
        TEST(test_queue__follows_a_split_of_a_shard_with_a_backlog),
        TEST(test_queue__a_slow_store_catches_up),
        TEST(test_queue__a_batch_is_saved_while_its_write_hangs),
        TEST(test_queue__a_stop_leaves_what_is_not_stored),
        TEST(test_queue__removes_torn_files_and_leaves_foreign_ones),
        TEST(test_queue__reads_the_golden_file),
        TEST(test_queue__the_disk_takes_what_exceeds_the_memory),
        TEST(test_queue__without_a_disk_the_oldest_are_dropped),
        TEST(test_queue__a_full_disk_leaves_the_samples_in_memory),
        TEST(test_queue__a_full_disk_loses_nothing_that_is_in_a_file),
        TEST(test_queue__the_files_stay_within_their_limit),
        TEST(test_queue__a_large_scrape_displaces_no_others),
        TEST(test_queue__parts_whose_writes_hang_displace_no_others),
        TEST(test_queue__a_refusal_shows_at_its_target_and_spares_reports),
        TEST(test_queue__a_report_that_waits_for_a_flush_delays_nothing_else),
        TEST(test_refusals__exemptions_are_bounded_and_expire),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

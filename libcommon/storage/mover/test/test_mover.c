/* Copies between two folders. A block of the toy signal is intact if all its bytes are the same. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/mover/mover.h"
#include "tide/object/backend.h"
#include "tide/signal/block_ops.h"

#define NAME "t/0/1-2-0-0000000000000001.block"
#define NEW_NAME "t/0/1-2-0-0000000000000002.block"
#define MIB ((size_t)1 << 20)

static char folder[64], temp_path[96], scratch_path[96];
static struct tide_objects *from, *to;
static struct tide_block_entry block;
static struct tide_mover mover;
static _Atomic bool stop;

static enum tide_err toy_verify(struct tide_blob *blob, const struct tide_block_entry *entry,
                                uint64_t memory_bytes, struct tide_diag *diag)
{
    struct tide_buf bytes = {0};
    enum tide_err err = blob->read(blob->context, 0, (size_t)blob->size, &bytes, diag);

    (void)entry, (void)memory_bytes;
    if (err == TIDE_OK && memcmp(bytes.ptr, bytes.ptr + 1, bytes.len - 1) != 0)
        err = TIDE_ERR_CORRUPT;
    tide_buf_deinit(&bytes);
    tide_blob_close(blob);
    return err;
}

static const struct tide_block_ops toy_ops = {.verify = toy_verify};
static const struct tide_signal toy = {.blocks = &toy_ops};
static const struct tide_signals signals = {.of = {[TIDE_SIGNAL_METRICS] = &toy}};

static struct tide_objects *open_store(const char *name)
{
    struct tide_objects *store = NULL;
    char path[96];

    snprintf(path, sizeof(path), "%s/%s", folder, name);
    assert_int_equal(tide_objects_open(&(struct tide_objects_options){.url = path}, &store, NULL),
                     TIDE_OK);
    return store;
}

static void save_block(const char *path, size_t bytes, bool is_damaged)
{
    uint8_t *content = malloc(bytes);

    assert_non_null(content);
    memset(content, 'x', bytes);
    content[bytes - 1] ^= is_damaged;
    assert_int_equal(tide_file_save(path, (struct tide_slice){content, bytes}, NULL), TIDE_OK);
    free(content);
}

static void put_block(struct tide_objects *store, const char *name, size_t bytes, bool is_damaged)
{
    save_block(scratch_path, bytes, is_damaged);
    assert_int_equal(tide_objects_put(store, name, scratch_path, NULL), TIDE_OK);
}

static void put_original(size_t bytes)
{
    put_block(from, NAME, bytes, false);
    block.bytes = bytes;
}

static int setup(void **state)
{
    (void)state;
    snprintf(folder, sizeof(folder), "/tmp/tide_mover_XXXXXX");
    assert_non_null(mkdtemp(folder));
    snprintf(temp_path, sizeof(temp_path), "%s/temp", folder);
    snprintf(scratch_path, sizeof(scratch_path), "%s/scratch", folder);
    from = open_store("from");
    to = open_store("to");
    stop = false;
    mover = (struct tide_mover){.signals = &signals, .temp_path = temp_path, .stop = &stop};
    block = (struct tide_block_entry){.name = TIDE_SLICE(NAME), .signal = TIDE_SIGNAL_METRICS};
    put_original(1000);
    return 0;
}

static int teardown(void **state)
{
    char line[128];

    (void)state;
    tide_objects_close(from);
    tide_objects_close(to);
    snprintf(line, sizeof(line), "rm -rf '%s'", folder);
    return system(line);
}

/* Copies the block, and checks that no temporary file is left. */
static enum tide_err copy_with(struct tide_block_source source, struct tide_objects *destination)
{
    struct tide_diag diag = {""};
    const enum tide_err err = tide_mover_copy(&mover, source, &block, destination, NEW_NAME, &diag);
    char unfinished[128];

    snprintf(unfinished, sizeof(unfinished), "%s.tmp", temp_path);
    assert_int_not_equal(access(temp_path, F_OK), 0);
    assert_int_not_equal(access(unfinished, F_OK), 0);
    assert_true((err == TIDE_OK) == (diag.text[0] == '\0'));
    return err;
}

static enum tide_err copy(void)
{
    return copy_with(tide_block_source_of(from), to);
}

static enum tide_err verify_copy(void)
{
    struct tide_mover other = {.signals = &signals};

    return tide_mover_verify(&other, to, NEW_NAME, &block, NULL);
}

/* ---- A source that records its reads ---- */

static struct {
    size_t reads, read_bytes_max;
    bool stops; /* The first read sets the stop flag. */
} spy;

static enum tide_err spy_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                              struct tide_diag *diag)
{
    static const char text[] = "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx";

    (void)context, (void)offset, (void)diag;
    spy.reads++;
    spy.read_bytes_max = len > spy.read_bytes_max ? len : spy.read_bytes_max;
    stop = spy.stops;
    for (size_t i = 0; i < len; i += sizeof(text) - 1)
        tide_buf_slice(out, tide_slice_str(text));
    return tide_buf_ok(out);
}

static enum tide_err spy_open(void *context, const char *name, struct tide_blob *out,
                              struct tide_diag *diag)
{
    (void)context, (void)name, (void)diag;
    *out = (struct tide_blob){.size = block.bytes, .read = spy_read};
    return TIDE_OK;
}

static enum tide_err copy_from_spy(size_t bytes, bool stops)
{
    memset(&spy, 0, sizeof(spy));
    spy.stops = stops;
    block.bytes = bytes;
    return copy_with((struct tide_block_source){.open = spy_open}, to);
}

/* ---- A destination that acknowledges what it has not stored ---- */

static enum { DROPS, DAMAGES, TRUNCATES } fault;

static enum tide_err faulty_put(struct tide_objects *objects, const char *name, const char *path,
                                struct tide_diag *diag)
{
    (void)objects, (void)path, (void)diag;
    if (fault != DROPS)
        put_block(to, name, block.bytes - (fault == TRUNCATES), fault == DAMAGES);
    return TIDE_OK;
}

static enum tide_err faulty_get(struct tide_objects *objects, const char *name,
                                struct tide_blob *out, struct tide_diag *diag)
{
    (void)objects;
    return tide_objects_get(to, name, out, diag);
}

static enum tide_err faulty_remove(struct tide_objects *objects, const char *name,
                                   struct tide_diag *diag)
{
    (void)objects;
    return tide_objects_remove(to, name, diag);
}

/* ---- Tests ---- */

static void test_mover__copies_a_block_and_replaces_a_damaged_copy(void **state)
{
    (void)state;
    put_block(to, NEW_NAME, block.bytes, true);
    assert_int_equal(verify_copy(), TIDE_ERR_CORRUPT);
    assert_int_equal(copy(), TIDE_OK);
    assert_int_equal(verify_copy(), TIDE_OK);
    assert_int_equal(tide_mover_verify(&mover, from, NAME, NULL, NULL), TIDE_OK);
}

static void test_mover__does_not_pass_on_a_bad_original(void **state)
{
    (void)state;
    put_block(from, NAME, block.bytes, true);
    assert_int_equal(copy(), TIDE_ERR_CORRUPT);
    put_block(from, NAME, block.bytes + 1, false);
    assert_int_equal(copy(), TIDE_ERR_CORRUPT);
    put_block(from, NAME, block.bytes, false);
    block.signal = TIDE_SIGNAL_LOGS;
    assert_int_equal(copy(), TIDE_ERR_UNSUPPORTED);
    assert_int_equal(tide_objects_remove(from, NAME, NULL), TIDE_OK);
    assert_int_equal(copy(), TIDE_ERR_NOT_FOUND);
    assert_int_equal(verify_copy(), TIDE_ERR_NOT_FOUND);
}

static enum tide_err refuse_to_store(void *context, struct tide_diag *diag)
{
    ++*(unsigned *)context;
    return tide_diag_err(diag, TIDE_ERR_NOT_LEADER, "refused");
}

static void test_mover__asks_before_it_stores_but_only_for_an_intact_original(void **state)
{
    static unsigned calls;

    (void)state;
    mover.before_store = refuse_to_store;
    mover.context = &calls;
    put_block(from, NAME, block.bytes, true);
    assert_int_equal(copy(), TIDE_ERR_CORRUPT);
    assert_int_equal(calls, 0);
    put_block(from, NAME, block.bytes, false);
    assert_int_equal(copy(), TIDE_ERR_NOT_LEADER);
    assert_int_equal(calls, 1);
    assert_int_equal(verify_copy(), TIDE_ERR_NOT_FOUND);
}

static enum tide_err fetch_block(void *context, const char *name, const char *path,
                                 struct tide_diag *diag)
{
    (void)diag;
    assert_string_equal(name, NAME);
    save_block(path, *(const size_t *)context, false);
    return TIDE_OK;
}

static void test_mover__verifies_and_charges_a_fetched_file(void **state)
{
    size_t bytes = block.bytes - 1;
    const struct tide_block_source source = {.context = &bytes, .fetch = fetch_block};

    (void)state;
    assert_int_equal(copy_with(source, to), TIDE_ERR_CORRUPT);
    bytes = block.bytes;
    mover.bytes_per_s = 1;
    assert_int_equal(copy_with(source, to), TIDE_OK);
    assert_int_equal(verify_copy(), TIDE_OK);
    assert_in_range(tide_mover_delay_ms(&mover), 900000, 1000000);
}

static void test_mover__reads_back_and_leaves_no_bad_copy(void **state)
{
    static const struct tide_objects_backend backend = {
        .put = faulty_put, .get = faulty_get, .remove = faulty_remove};
    struct tide_objects faulty = {&backend};

    (void)state;
    put_original(5 * MIB); /* The damage is in the second piece. */
    for (fault = DROPS; fault <= TRUNCATES; fault++) {
        assert_int_equal(copy_with(tide_block_source_of(from), &faulty), TIDE_ERR_IO);
        assert_int_equal(verify_copy(), TIDE_ERR_NOT_FOUND);
    }
}

static void test_mover__reads_in_pieces_at_its_rate(void **state)
{
    const int64_t began_ms = tide_clock_mono_ms();

    (void)state;
    mover.bytes_per_s = 20 * MIB;
    assert_int_equal(copy_from_spy(9 * MIB, false), TIDE_OK);
    assert_int_equal(spy.reads, 3);
    assert_int_equal(spy.read_bytes_max, 4 * MIB);
    assert_true(tide_clock_mono_ms() - began_ms >= 390); /* The last piece has waited for two. */
    assert_int_equal(verify_copy(), TIDE_OK);
}

static void test_mover__stops_while_it_waits_for_its_rate(void **state)
{
    (void)state;
    mover.bytes_per_s = 1;
    assert_int_equal(copy_from_spy(9 * MIB, true), TIDE_ERR_CANCELED);
    assert_int_equal(spy.reads, 1);
    assert_int_equal(verify_copy(), TIDE_ERR_NOT_FOUND);
}

static void test_mover__keeps_the_reserve(void **state)
{
    (void)state;
    mover.reserve_bytes = UINT64_MAX;
    assert_int_equal(copy_from_spy(MIB, false), TIDE_ERR_DISK_FULL);
    mover.reserve_bytes = 1;
    assert_int_equal(copy_from_spy(SIZE_MAX / 2, true), TIDE_ERR_DISK_FULL);
    assert_int_equal(spy.reads, 0);
    assert_int_equal(copy_from_spy(MIB, false), TIDE_OK);
}

static void test_mover__does_not_blame_the_original_for_its_own_folder(void **state)
{
    (void)state;
    snprintf(temp_path, sizeof(temp_path), "%s/none/temp", folder);
    assert_int_equal(copy(), TIDE_ERR_IO);
}

static void test_mover__pauses_longer_after_each_failure(void **state)
{
    (void)state;
    assert_int_equal(tide_mover_delay_ms(&mover), 0);
    tide_mover_note_result(&mover, TIDE_ERR_IO);
    assert_in_range(tide_mover_delay_ms(&mover), 0, 1000);
    for (int i = 0; i < 100; i++)
        tide_mover_note_result(&mover, TIDE_ERR_IO);
    assert_in_range(tide_mover_delay_ms(&mover), 16001, 30000);
    tide_mover_note_result(&mover, TIDE_OK);
    assert_int_equal(tide_mover_delay_ms(&mover), 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_mover__copies_a_block_and_replaces_a_damaged_copy),
        TEST(test_mover__does_not_pass_on_a_bad_original),
        TEST(test_mover__asks_before_it_stores_but_only_for_an_intact_original),
        TEST(test_mover__verifies_and_charges_a_fetched_file),
        TEST(test_mover__reads_back_and_leaves_no_bad_copy),
        TEST(test_mover__reads_in_pieces_at_its_rate),
        TEST(test_mover__stops_while_it_waits_for_its_rate),
        TEST(test_mover__keeps_the_reserve),
        TEST(test_mover__does_not_blame_the_original_for_its_own_folder),
        TEST(test_mover__pauses_longer_after_each_failure),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "log/log_store_private.h"
#include "log/record_private.h"
#include "node/node_private.h"
#include "support_raft.h"

#include "tide/base/mem.h"

#include "tide/base/file.h"
#include "tide/base/hash.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static struct tide__payload *payload_of(const char *text)
{
    struct tide__payload *payload = tide__payload_copy(tide_slice_str(text));

    assert_non_null(payload);
    return payload;
}

static struct tide__payload *conf_payload(void)
{
    static const struct tide__members members = {1, {{1, TIDE__ROLE_VOTER}}};
    struct tide_buf conf = {0};
    struct tide__payload *payload;

    assert_int_equal(tide__conf_encode(&members, &conf), TIDE_OK);
    payload = tide__payload_of_buf(&conf);
    assert_non_null(payload);
    return payload;
}

/* Writes one operation; entries are freed. */
static void write_op(struct tide__db *db, struct tide__op op, struct tide__entry *entries)
{
    struct tide_diag diag = {""};

    op.entries = entries;
    if (tide__db_write(db, &op, NULL, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    for (uint32_t i = 0; i < op.entry_count; i++)
        tide__payload_unref(entries[i].payload);
}

static void append(struct tide__db *db, uint32_t group, uint64_t first, uint64_t prev_term,
                   bool truncates, uint32_t count, struct tide__entry *entries)
{
    struct tide__op op = {.kind = TIDE__OP_APPEND,
                          .group = group,
                          .first = first,
                          .prev_term = prev_term,
                          .truncates = truncates,
                          .entry_count = count};

    write_op(db, op, entries);
}

static void meta(struct tide__db *db, uint32_t group, uint64_t term, uint64_t vote)
{
    write_op(db,
             (struct tide__op){.kind = TIDE__OP_META, .group = group, .term = term, .vote = vote},
             NULL);
}

/* Group 5: a configuration and two commands of term 1, one command of term 3. */
static void write_sample(struct tide__db *db)
{
    struct tide__entry first[] = {{1, TIDE__ENTRY_CHANGE, conf_payload()},
                                  {1, TIDE__ENTRY_COMMAND, payload_of("\3abc")},
                                  {1, TIDE__ENTRY_COMMAND, payload_of("\1d\1e")}};
    struct tide__entry second[] = {{3, TIDE__ENTRY_COMMAND, payload_of("\2fg")}};

    meta(db, 5, 3, 1);
    append(db, 5, 1, 0, false, 3, first);
    append(db, 5, 4, 1, false, 1, second);
}

static struct tide__db *db_open(const char *dir)
{
    struct tide_diag diag = {""};
    struct tide__db *db;

    if (tide__db_open(dir, NULL, true, &db, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    return db;
}

#define BEGIN_BYTES 20
#define HEAD_BYTES 20

static void path_of(const char *dir, uint32_t number, char out[TEST_PATH_BYTES + 16])
{
    (void)snprintf(out, TEST_PATH_BYTES + 16, "%s/%010u.log", dir, (unsigned)number);
}

static struct tide_buf file_read(const char *dir, uint32_t number)
{
    char path[TEST_PATH_BYTES + 16];
    struct tide_buf bytes = {0};

    path_of(dir, number, path);
    assert_int_equal(tide_file_read(path, SIZE_MAX, &bytes, NULL), TIDE_OK);
    return bytes;
}

static void file_write(const char *dir, uint32_t number, struct tide_slice bytes)
{
    char path[TEST_PATH_BYTES + 16];
    int fd;

    path_of(dir, number, path);
    fd = open(path, O_WRONLY | O_TRUNC | O_CLOEXEC);
    assert_true(fd >= 0);
    assert_int_equal(write(fd, bytes.ptr, bytes.len), bytes.len);
    assert_int_equal(close(fd), 0);
}

static uint32_t u32_at(const struct tide_buf *bytes, size_t at)
{
    struct tide_reader reader = tide_reader((struct tide_slice){bytes->ptr + at, 4});

    return tide_get_u32(&reader);
}

/* Returns where the batch after this one begins. */
static size_t batch_end(const struct tide_buf *bytes, size_t at)
{
    return at + HEAD_BYTES + u32_at(bytes, at + 12) + u32_at(bytes, at + 16);
}

static size_t newest_batch(const struct tide_buf *bytes)
{
    size_t at = BEGIN_BYTES;

    while (batch_end(bytes, at) < bytes->len)
        at = batch_end(bytes, at);
    return at;
}

/* Returns where the value of an entry begins in the first file. */
static size_t value_at(const struct tide_buf *bytes, uint32_t group, uint64_t index)
{
    for (size_t at = BEGIN_BYTES; at < bytes->len; at = batch_end(bytes, at)) {
        const size_t records = u32_at(bytes, at + 12);
        struct tide_reader reader =
            tide_reader((struct tide_slice){bytes->ptr + at + HEAD_BYTES, records});
        size_t value = at + HEAD_BYTES + records;

        while (reader.rest.len > 0) {
            struct tide__record record;

            assert_int_equal(tide__record_get(&reader, &record), TIDE_OK);
            if (record.kind != TIDE__KEY_ENTRY)
                continue;
            if (record.group == group && record.index == index)
                return value;
            value += record.value_bytes;
        }
    }
    fail_msg("there is no such entry");
    return 0;
}

/* Flips one bit of the value of an entry. */
static void corrupt_byte(const char *dir, uint32_t group, uint64_t index, size_t byte)
{
    struct tide_buf bytes = file_read(dir, 1);

    bytes.ptr[value_at(&bytes, group, index) + byte] ^= 0x10;
    file_write(dir, 1, tide_buf_view(&bytes));
    tide_buf_deinit(&bytes);
}

static void test_db__writes_the_documented_bytes(void **state)
{
    static const char *const golden[] = {
        "544d4c4f47000001010000000000000047279472",
        "14977cb001000000000000000000000000000000",
        "af82f4fc020000000000000025000000000000004d000000051c000000dc0c774d03000000000000"
        "0001000000000000000000000000000000",
        "d7cc4afb030000000000000051000000470000004c00000005000000000000000125000000540000"
        "000500000000000000010d000000282a04c80100000000000000034c000000050000000000000002"
        "110000004c000000050000000000000003110000006386e204010000000000000003010100000000"
        "0000000100000000000000310001000000005c7a2cf901000000000000000103616263885009bb01"
        "000000000000000101640165",
        "a4aa36db04000000000000002f000000100000004c00000005000000000000000410000000540000"
        "000500000000000000040d0000009c8e952c030000000000000001a31cc11a030000000000000001"
        "026667",
        "06cf207705000000000000005c0000000000000053000000063a0000005642404501000000000000"
        "00010000000000000001000000000000001801010000000000000001000000000000003100010000"
        "0000046865726543000000060000000000000000080000000200000000000000",
        "29ff488506000000000000000900000000000000440000000500000000",
    };
    char dir[TEST_PATH_BYTES];
    struct tide__snapshot *snapshot;
    struct tide_buf bytes;
    struct tide__payload *conf = conf_payload();
    struct tide__db *db;
    size_t at = 0, end = BEGIN_BYTES;

    (void)state;
    test_dir_make(dir);
    db = db_open(dir);
    write_sample(db);
    snapshot = tide__snapshot_new(1, 1, 1, conf->parts[0], TIDE_SLICE("here"));
    assert_non_null(snapshot);
    write_op(
        db,
        (struct tide__op){.kind = TIDE__OP_SNAPSHOT, .group = 6, .snapshot = snapshot, .keep = 2},
        NULL);
    write_op(db, (struct tide__op){.kind = TIDE__OP_DESTROY, .group = 5}, NULL);
    tide__snapshot_unref(snapshot);
    tide__payload_unref(conf);
    tide__db_close(db);
    bytes = file_read(dir, 1);
    for (size_t i = 0; i < sizeof(golden) / sizeof(golden[0]); i++) {
        struct tide_buf text = {0};

        for (; at < end; at++)
            tide_buf_printf(&text, "%02x", (unsigned)bytes.ptr[at]);
        tide_buf_byte(&text, 0);
        assert_string_equal((const char *)text.ptr, golden[i]);
        tide_buf_deinit(&text);
        end = at < bytes.len ? batch_end(&bytes, at) : at;
    }
    assert_int_equal(at, bytes.len);
    tide_buf_deinit(&bytes);
    test_dir_remove(dir);
}

/* Reads group 5 from first on and returns how many entries there were. */
static uint32_t read_all(struct tide__db *db, uint64_t first, enum tide_err *err)
{
    struct tide__db_reader *reader;
    struct tide__entry entry;
    uint32_t count = 0;

    assert_int_equal(tide__db_reader_open(db, 5, first, &reader), TIDE_OK);
    while ((*err = tide__db_reader_next(reader, &entry, NULL)) == TIDE_OK) {
        tide__payload_unref(entry.payload);
        count++;
    }
    tide__db_reader_close(reader);
    return count;
}

static void test_db__loads_terms_and_configurations_without_the_entries(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct tide__stored stored;
    struct tide__db *db;
    enum tide_err err;

    (void)state;
    test_dir_make(dir);
    db = db_open(dir);
    assert_int_equal(tide__db_load(db, 5, TIDE__LOAD_ALL, &stored, NULL), TIDE_OK);
    assert_int_equal(stored.term, 0);
    assert_int_equal(stored.last, 0);
    tide__stored_deinit(&stored);
    write_sample(db);
    for (int reopened = 0; reopened < 2; reopened++) {
        assert_int_equal(tide__db_load(db, 5, TIDE__LOAD_ALL, &stored, NULL), TIDE_OK);
        assert_int_equal(stored.term, 3);
        assert_int_equal(stored.vote, 1);
        assert_int_equal(stored.first, 1);
        assert_int_equal(stored.last, 4);
        assert_int_equal(stored.mark_count, 2);
        assert_int_equal(stored.marks[0].type, TIDE__ENTRY_CHANGE);
        assert_non_null(stored.marks[0].payload);
        assert_int_equal(stored.marks[1].index, 4);
        assert_int_equal(stored.marks[1].term, 3);
        tide__stored_deinit(&stored);
        assert_int_equal(read_all(db, 2, &err), 3);
        assert_int_equal(err, TIDE_END);
        tide__db_close(db);
        db = db_open(dir);
    }
    tide__db_close(db);
    test_dir_remove(dir);
}

static void test_db__truncates_and_drops_in_the_batch_that_appends(void **state)
{
    struct tide__entry newer[] = {{4, TIDE__ENTRY_COMMAND, payload_of("\1x")}};
    struct tide__payload *conf = conf_payload();
    struct tide__snapshot *snapshot = tide__snapshot_new(2, 1, 1, conf->parts[0], TIDE_SLICE(""));
    char dir[TEST_PATH_BYTES];
    struct tide__stored stored;
    struct tide__db *db;
    enum tide_err err;

    (void)state;
    test_dir_make(dir);
    db = db_open(dir);
    write_sample(db);
    meta(db, 5, 4, 0);
    append(db, 5, 3, 1, true, 1, newer);
    assert_int_equal(tide__db_load(db, 5, TIDE__LOAD_ALL, &stored, NULL), TIDE_OK);
    assert_int_equal(stored.last, 3);
    assert_int_equal(stored.mark_count, 2);
    assert_int_equal(stored.marks[1].index, 3);
    assert_int_equal(stored.marks[1].term, 4);
    tide__stored_deinit(&stored);
    write_op(
        db,
        (struct tide__op){.kind = TIDE__OP_SNAPSHOT, .group = 5, .snapshot = snapshot, .keep = 3},
        NULL);
    assert_int_equal(tide__db_clean(db, NULL), TIDE_OK);
    assert_int_equal(tide__db_load(db, 5, TIDE__LOAD_ALL, &stored, NULL), TIDE_OK);
    assert_int_equal(stored.first, 3);
    assert_int_equal(stored.last, 3);
    assert_int_equal(stored.mark_count, 1);
    assert_int_equal(stored.marks[0].term, 4);
    assert_int_equal(stored.snapshot->index, 2);
    tide__stored_deinit(&stored);
    assert_int_equal(read_all(db, 3, &err), 1);
    write_op(db, (struct tide__op){.kind = TIDE__OP_INSTALL, .group = 5, .snapshot = snapshot},
             NULL);
    assert_int_equal(tide__db_load(db, 5, TIDE__LOAD_ALL, &stored, NULL), TIDE_OK);
    assert_int_equal(stored.first, 3);
    assert_int_equal(stored.last, 2);
    assert_int_equal(stored.mark_count, 0);
    tide__stored_deinit(&stored);
    tide__db_close(db);
    tide__snapshot_unref(snapshot);
    tide__payload_unref(conf);
    test_dir_remove(dir);
}

/* Opens the log and loads group 5. Sets *last to its last entry. */
static enum tide_err try_open(const char *dir, uint64_t *last)
{
    struct tide_diag diag = {""};
    struct tide__stored stored;
    struct tide__db *db;
    enum tide_err err = tide__db_open(dir, NULL, false, &db, &diag);

    if (err != TIDE_OK) {
        assert_true(diag.text[0] != 0);
        return err;
    }
    err = tide__db_load(db, 5, TIDE__LOAD_ALL, &stored, &diag);
    if (err == TIDE_OK) {
        *last = stored.last;
        tide__stored_deinit(&stored);
    } else {
        assert_non_null(strstr(diag.text, "group 5"));
    }
    tide__db_close(db);
    return err;
}

/* Damage before the newest batch is always found: in records when the log is opened, in the value
 * of an entry when that is read. */
static void test_db__finds_every_damaged_byte(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct tide_buf bytes;
    struct tide__db *db;
    size_t newest, commands;
    uint64_t last = 0;

    (void)state;
    test_dir_make(dir);
    db = db_open(dir);
    write_sample(db);
    tide__db_close(db);
    bytes = file_read(dir, 1);
    newest = newest_batch(&bytes);
    commands = value_at(&bytes, 5, 2);
    for (size_t i = 0; i < newest; i++) {
        enum tide_err err;

        bytes.ptr[i] ^= 0x10;
        file_write(dir, 1, tide_buf_view(&bytes));
        if (i < commands) {
            assert_int_equal(try_open(dir, &last), TIDE_ERR_CORRUPT);
        } else {
            assert_int_equal(try_open(dir, &last), TIDE_OK);
            assert_int_equal(last, 4);
            db = db_open(dir);
            assert_true(read_all(db, 2, &err) < 2);
            assert_int_equal(err, TIDE_ERR_CORRUPT);
            tide__db_close(db);
        }
        bytes.ptr[i] ^= 0x10;
    }
    tide_buf_deinit(&bytes);
    test_dir_remove(dir);
}

/* Whatever part of the newest batch a crash keeps, the log ends before it, and goes on there. */
static void test_db__drops_an_incomplete_batch_at_the_end(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct tide_buf bytes;
    struct tide__db *db;
    enum tide_err err;
    uint64_t last = 0;
    size_t newest;

    (void)state;
    test_dir_make(dir);
    db = db_open(dir);
    write_sample(db);
    tide__db_close(db);
    bytes = file_read(dir, 1);
    newest = newest_batch(&bytes);
    for (size_t len = newest; len < bytes.len; len++) {
        struct tide__entry again[] = {{3, TIDE__ENTRY_COMMAND, payload_of("\2fg")}};

        file_write(dir, 1, (struct tide_slice){bytes.ptr, len});
        assert_int_equal(try_open(dir, &last), TIDE_OK);
        assert_int_equal(last, 3);
        file_write(dir, 1, tide_buf_view(&bytes));
        corrupt_byte(dir, 5, 4, (len - newest) % 16);
        db = db_open(dir);
        append(db, 5, 4, 1, false, 1, again);
        tide__db_close(db);
        db = db_open(dir);
        assert_int_equal(read_all(db, 1, &err), 4);
        assert_int_equal(err, TIDE_END);
        tide__db_close(db);
    }
    /* A file that was only begun. Some of it may be wrong. */
    for (size_t len = 0; len < 2 * (BEGIN_BYTES + HEAD_BYTES); len++) {
        struct tide_buf begun = {0};

        tide_buf_slice(&begun, (struct tide_slice){bytes.ptr, len / 2});
        if (len % 2 != 0 && begun.len > 0)
            begun.ptr[rand() % (int)begun.len] ^= 0x10;
        file_write(dir, 1, tide_buf_view(&begun));
        tide_buf_deinit(&begun);
        assert_int_equal(try_open(dir, &last), TIDE_OK);
        assert_int_equal(last, 0);
        db = db_open(dir);
        write_sample(db);
        tide__db_close(db);
    }
    /* The first page of a file was lost, but not what was written after it. */
    memset(bytes.ptr, 0, newest - 1);
    file_write(dir, 1, tide_buf_view(&bytes));
    assert_int_equal(try_open(dir, &last), TIDE_ERR_CORRUPT);
    tide_buf_deinit(&bytes);
    test_dir_remove(dir);
}

static void test_db__refuses_a_format_it_does_not_know(void **state)
{
    char dir[TEST_PATH_BYTES];
    struct tide_buf bytes;
    struct tide__db *db;
    uint64_t last;
    uint32_t crc;

    (void)state;
    test_dir_make(dir);
    db = db_open(dir);
    write_sample(db);
    tide__db_close(db);
    bytes = file_read(dir, 1);
    bytes.ptr[7]++;
    crc = tide_crc32c(0, (struct tide_slice){bytes.ptr, 16});
    memcpy(bytes.ptr + 16, &crc, sizeof(crc));
    file_write(dir, 1, tide_buf_view(&bytes));
    assert_int_equal(try_open(dir, &last), TIDE_ERR_UNSUPPORTED);
    tide_buf_deinit(&bytes);
    test_dir_remove(dir);
}

/* ---- A model ---- */

#define GROUPS 4u
#define STEPS 2500
#define LARGE_BYTES ((size_t)400 << 10)

/* What a group should have. Entry i has the term terms[i]. */
struct model {
    uint64_t first, last, covered;
    uint32_t terms[STEPS * 4];
};

static struct tide__payload *conf;

static struct tide__entry model_entry(uint64_t index, uint32_t term, size_t bytes)
{
    struct tide_buf whole = {0};

    if (index == 1)
        return (struct tide__entry){term, TIDE__ENTRY_CHANGE, tide__payload_ref(conf)};
    tide_buf_u64(&whole, index);
    tide_buf_u32(&whole, term);
    if (tide_buf_reserve(&whole, bytes) != NULL) {
        memset(whole.ptr + whole.len, (int)index, bytes);
        whole.len += bytes;
    }
    return (struct tide__entry){term, TIDE__ENTRY_COMMAND, tide__payload_of_buf(&whole)};
}

static void model_append(struct tide__db *db, uint32_t group, struct model *m, uint32_t term)
{
    struct tide__entry entries[3];
    const bool cuts = rand() % 8 == 0 && m->last > m->covered + 2;
    const uint64_t first = cuts ? m->last - 1 : m->last + 1;

    for (uint32_t i = 0; i < 3; i++) {
        entries[i] = model_entry(first + i, term, rand() % 10 == 0 ? LARGE_BYTES : 50);
        m->terms[first + i] = term;
    }
    append(db, group, first, first == 1 ? 0 : m->terms[first - 1], cuts, 3, entries);
    m->last = first + 2;
}

static void model_checkpoint(struct tide__db *db, uint32_t group, struct model *m)
{
    const bool fetched = rand() % 4 == 0;
    const uint64_t index = fetched ? m->last + 10 : m->last - (uint64_t)rand() % 3;
    struct tide__op op = {.kind = fetched ? TIDE__OP_INSTALL : TIDE__OP_SNAPSHOT, .group = group};

    if (index <= m->covered || m->last == 0)
        return;
    m->terms[index] = m->terms[m->last];
    op.snapshot = tide__snapshot_new(index, m->terms[index], 1, conf->parts[0], TIDE_SLICE("x"));
    op.keep = index > 5 ? index - 5 : 1;
    write_op(db, op, NULL);
    tide__snapshot_unref(op.snapshot);
    m->covered = index;
    if (fetched)
        m->last = index;
    if (fetched || op.keep > m->first)
        m->first = fetched ? index + 1 : op.keep;
}

static void model_check(struct tide__db *db, uint32_t group, const struct model *m)
{
    struct tide__db_reader *reader;
    struct tide__stored stored;
    struct tide_diag diag = {""};
    size_t mark = 0;

    if (tide__db_load(db, group, TIDE__LOAD_ALL, &stored, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    assert_int_equal(stored.last, m->last);
    assert_int_equal(stored.first, m->first);
    assert_int_equal(tide__db_reader_open(db, group, m->first, &reader), TIDE_OK);
    for (uint64_t i = m->first; i <= m->last; i++) {
        struct tide__entry entry;

        if (mark + 1 < stored.mark_count && stored.marks[mark + 1].index == i)
            mark++;
        assert_int_equal(stored.marks[mark].term, m->terms[i]);
        assert_int_equal(tide__db_reader_next(reader, &entry, &diag), TIDE_OK);
        assert_int_equal(entry.term, m->terms[i]);
        if (i > 1)
            assert_int_equal(*(const uint64_t *)(const void *)entry.payload->parts[0].ptr, i);
        tide__payload_unref(entry.payload);
    }
    tide__db_reader_close(reader);
    tide__stored_deinit(&stored);
}

/* Random operations, with the log closed and opened again now and then. Group 0 is written once, so
 * that its entries have to leave one file after another. */
static void test_db__has_what_was_written(void **state)
{
    static struct model models[GROUPS];
    char dir[TEST_PATH_BYTES];
    struct tide_diag diag = {""};
    struct tide__db *db;
    char path[TEST_PATH_BYTES + 16];

    (void)state;
    test_dir_make(dir);
    conf = conf_payload();
    srand(7);
    db = db_open(dir);
    for (uint32_t g = 0; g < GROUPS; g++) {
        models[g] = (struct model){.first = 1};
        meta(db, g, 1000000, 0);
        model_append(db, g, &models[g], 1);
    }
    for (int step = 0; step < STEPS; step++) {
        const uint32_t g = 1 + (uint32_t)rand() % (GROUPS - 1);

        if (rand() % 20 == 0)
            model_checkpoint(db, g, &models[g]);
        else
            model_append(db, g, &models[g], 1 + (uint32_t)step / 10);
        if (tide__db_clean(db, &diag) != TIDE_OK)
            fail_msg("%s", diag.text);
        if (step % 250 == 249) {
            tide__db_close(db);
            assert_int_equal(tide__db_open(dir, NULL, false, &db, &diag), TIDE_OK);
            for (uint32_t i = 0; i < GROUPS; i++)
                model_check(db, i, &models[i]);
        }
    }
    path_of(dir, 1, path);
    assert_int_not_equal(access(path, F_OK), 0);
    assert_true(tide__db_bytes(db) < (uint64_t)100 << 20);
    tide__db_close(db);
    tide__payload_unref(conf);
    test_dir_remove(dir);
}

/* Entry 10 of 20 is spoiled. A single process (replica 0) finds that when it opens the group. In a
 * cluster, large entries are replayed later. */
static void spoiled_entry(size_t pad, uint64_t replica, bool found_at_open)
{
    char dir[TEST_PATH_BYTES];
    struct tide_raft_group *group;
    struct tide_raft_node *node;
    struct tide_diag diag = {""};
    struct tide_raft_group_options options = {.id = 1, .replica = replica};
    struct test_app app;
    uint64_t index;

    test_dir_make(dir);
    test_app_init(&app);
    node = test_node_open(dir, 1);
    group = test_group_open(node, 1, &app);
    for (uint64_t i = 0; i < 20; i++) {
        test_propose(group, i, pad);
        assert_true(test_app_wait(&app, i + 1));
    }
    index = app.indexes[10];
    tide_raft_node_close(node);
    corrupt_byte(dir, 1, index, 60);
    test_app_deinit(&app);
    test_app_init(&app);
    options.app = test_app_hooks(&app);
    node = test_node_open(dir, 1);
    if (found_at_open) {
        assert_int_equal(tide_raft_group_open(node, &options, &group, &diag), TIDE_ERR_CORRUPT);
        assert_non_null(strstr(diag.text, "is corrupt"));
    } else {
        assert_int_equal(tide_raft_group_open(node, &options, &group, &diag), TIDE_OK);
        assert_int_equal(tide_raft_group_wait_ready(group, 10000), TIDE_ERR_CORRUPT);
        /* It takes no proposals either. */
        test_propose(group, 99, 0);
        assert_true(test_app_wait(&app, 1));
        assert_int_equal(app.failures, 1);
    }
    assert_int_equal(app.count, 10);
    tide_raft_node_close(node);
    test_app_deinit(&app);
    test_dir_remove(dir);
}

static void test_node__applies_nothing_of_a_spoiled_entry(void **state)
{
    (void)state;
    spoiled_entry(100, 0, true);
    spoiled_entry(600000, 0, true);
    spoiled_entry(600000, TIDE__REPLICA_ALONE, false);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_db__writes_the_documented_bytes),
        cmocka_unit_test(test_db__loads_terms_and_configurations_without_the_entries),
        cmocka_unit_test(test_db__truncates_and_drops_in_the_batch_that_appends),
        cmocka_unit_test(test_db__finds_every_damaged_byte),
        cmocka_unit_test(test_db__drops_an_incomplete_batch_at_the_end),
        cmocka_unit_test(test_db__refuses_a_format_it_does_not_know),
        cmocka_unit_test(test_db__has_what_was_written),
        cmocka_unit_test(test_node__applies_nothing_of_a_spoiled_entry),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/wire_private.h"

#include "tide/base/knobs.h"
#include "tide/base/mem.h"

#define GROUP 3
#define FROM 0x100000001u
#define TO 0x200000001u

static struct tide__message base(enum tide__message_type type)
{
    return (struct tide__message){.type = type, .from = FROM, .to = TO, .term = 7};
}

static struct tide__entry entry_of(uint64_t term, size_t bytes)
{
    struct tide_buf whole = {0};
    uint8_t *fill = tide_buf_reserve(&whole, bytes + 1);
    struct tide__entry entry = {term, TIDE__ENTRY_COMMAND, NULL};

    assert_non_null(fill);
    for (size_t i = 0; i < bytes; i++)
        fill[i] = (uint8_t)(i * 7 + bytes);
    whole.len = bytes;
    entry.payload = tide__payload_of_buf(&whole);
    assert_non_null(entry.payload);
    return entry;
}

static struct tide__payload *conf_payload(void)
{
    static const struct tide__members members = {
        2, {{FROM, TIDE__ROLE_VOTER}, {TO, TIDE__ROLE_VOTER}}};
    struct tide_buf conf = {0};
    struct tide__payload *payload;

    assert_int_equal(tide__conf_encode(&members, &conf), TIDE_OK);
    payload = tide__payload_of_buf(&conf);
    assert_non_null(payload);
    return payload;
}

static void end_and_read(struct tide__frame *frame, struct tide__received **out)
{
    struct tide_buf bytes;

    assert_int_equal(tide__frame_end(frame, &bytes), TIDE_OK);
    assert_int_equal(tide__frame_read(&bytes, out), TIDE_OK);
    assert_null(bytes.ptr);
}

static void free_all(struct tide__received *list)
{
    while (list != NULL) {
        struct tide__received *next = list->next;

        tide__received_free(list);
        list = next;
    }
}

static void assert_message(const struct tide__message *a, const struct tide__message *b)
{
    assert_int_equal(a->type, b->type);
    assert_int_equal(a->from, b->from);
    assert_int_equal(a->to, b->to);
    assert_int_equal(a->term, b->term);
    assert_int_equal(a->log_index, b->log_index);
    assert_int_equal(a->log_term, b->log_term);
    assert_int_equal(a->commit, b->commit);
    assert_int_equal(a->rejected, b->rejected);
    assert_int_equal(a->round, b->round);
    assert_int_equal(a->with_index, b->with_index);
    assert_int_equal(a->pre_vote, b->pre_vote);
    assert_int_equal(a->granted, b->granted);
    assert_int_equal(a->quiescent, b->quiescent);
    assert_int_equal(a->disrupt, b->disrupt);
    assert_int_equal(a->disk_full, b->disk_full);
    assert_int_equal(a->entry_count, b->entry_count);
    for (uint32_t i = 0; i < a->entry_count; i++) {
        assert_int_equal(a->entries[i].term, b->entries[i].term);
        assert_int_equal(a->entries[i].type, b->entries[i].type);
        assert_int_equal(a->entries[i].payload->bytes, b->entries[i].payload->bytes);
        if (a->entries[i].payload->bytes > 0)
            assert_memory_equal(a->entries[i].payload->parts[0].ptr,
                                b->entries[i].payload->parts[0].ptr, a->entries[i].payload->bytes);
    }
}

static void test_wire__brings_every_kind_of_message(void **state)
{
    struct tide__message sent[13];
    struct tide__entry entries[3] = {
        entry_of(5, 10), entry_of(6, 5000), {7, TIDE__ENTRY_CHANGE, conf_payload()}};
    struct tide__frame frame = {{0}, 0};
    struct tide__received *list, *at;
    size_t count = 0;

    (void)state;
    sent[count] = base(TIDE__APPEND);
    sent[count].log_index = 41;
    sent[count].log_term = 4;
    sent[count].commit = 40;
    sent[count].entries = entries;
    sent[count++].entry_count = 3;
    sent[count] = base(TIDE__APPEND_RESULT);
    sent[count].log_index = 44;
    sent[count].disk_full = true;
    sent[count++].rejected = 42;
    sent[count] = base(TIDE__VOTE);
    sent[count].log_index = 9;
    sent[count].log_term = 2;
    sent[count].disrupt = true;
    sent[count++].pre_vote = true;
    sent[count] = base(TIDE__VOTE_RESULT);
    sent[count++].granted = true;
    sent[count] = base(TIDE__INSTALL_SNAPSHOT);
    sent[count].log_index = 100;
    sent[count].log_term = 6;
    sent[count].snapshot =
        tide__snapshot_new(100, 6, 99, entries[2].payload->parts[0], TIDE_SLICE("a descriptor"));
    assert_non_null(sent[count].snapshot);
    count++;
    sent[count] = base(TIDE__TIMEOUT_NOW);
    sent[count].log_index = 3;
    sent[count++].log_term = 1;
    sent[count] = base(TIDE__READ_REQUEST);
    sent[count++].round = 1u << 30;
    sent[count] = base(TIDE__READ_RESPONSE);
    sent[count++].round = 77;
    sent[count] = base(TIDE__READ_REQUEST);
    sent[count].with_index = true;
    sent[count++].round = 78;
    sent[count] = base(TIDE__READ_RESPONSE);
    sent[count].with_index = true;
    sent[count].log_index = 4711;
    sent[count++].round = 78;
    sent[count] = base(TIDE__APPEND);
    sent[count++].quiescent = true;
    sent[count] = base(TIDE__APPEND_RESULT);
    sent[count++].quiescent = true;
    sent[count] = base(TIDE__COALESCED_HEARTBEAT);
    sent[count++].round = UINT64_MAX;
    for (size_t i = 0; i < count; i++) {
        uint32_t entry = 0;

        tide__frame_add(&frame, GROUP + (uint32_t)i, &sent[i], &entry);
        assert_int_equal(entry, sent[i].entry_count);
    }
    end_and_read(&frame, &list);
    at = list;
    for (size_t i = 0; i < count; i++, at = at->next) {
        assert_non_null(at);
        assert_int_equal(at->group, GROUP + i);
        assert_message(&at->message, &sent[i]);
    }
    assert_null(at);
    at = list->next->next->next->next;
    assert_int_equal(at->message.snapshot->conf_index, 99);
    assert_true(tide_slice_eq(tide_buf_view(&at->message.snapshot->descriptor),
                              TIDE_SLICE("a descriptor")));
    /* A large payload stays in the frame, without a copy. */
    assert_non_null(list->message.entries[1].payload->in);
    assert_null(list->message.entries[0].payload->in);
    assert_null(list->message.entries[2].payload->in);
    free_all(list);
    tide__snapshot_unref(sent[4].snapshot);
    for (int i = 0; i < 3; i++)
        tide__payload_unref(entries[i].payload);
    assert_int_equal(tide_test_mem_live(), 0);
}

static void test_wire__cuts_a_large_append_into_frames(void **state)
{
    struct tide__message message = base(TIDE__APPEND), beat = base(TIDE__APPEND);
    struct tide__entry entries[12];
    struct tide__frame frame = {{0}, 0};
    uint32_t entry = 0, got = 0, frames = 0;
    uint64_t term = 3;

    (void)state;
    for (uint32_t i = 0; i < 12; i++)
        entries[i] = entry_of(4 + i / 4, i == 6 ? (size_t)3 << 20 : (size_t)200 << 10);
    message.log_index = 10;
    message.log_term = 3;
    message.entries = entries;
    message.entry_count = 12;
    tide__frame_add(&frame, GROUP, &beat, &(uint32_t){0});
    while (entry < 12) {
        struct tide__received *list, *part;
        uint32_t before = entry;

        tide__frame_add(&frame, GROUP, &message, &entry);
        end_and_read(&frame, &list);
        part = frames == 0 ? list->next : list;
        assert_non_null(part);
        assert_null(part->next);
        assert_int_equal(part->message.log_index, 10 + before);
        assert_int_equal(part->message.log_term, term);
        assert_int_equal(part->message.entry_count, entry - before);
        for (uint32_t i = 0; i < part->message.entry_count; i++, got++) {
            assert_int_equal(part->message.entries[i].payload->bytes, entries[got].payload->bytes);
            term = part->message.entries[i].term;
        }
        assert_true(part->bytes <= tide_knobs.raft_frame_bytes || part->message.entry_count == 1);
        free_all(list);
        frames++;
    }
    assert_int_equal(got, 12);
    assert_true(frames >= 4);
    for (uint32_t i = 0; i < 12; i++)
        tide__payload_unref(entries[i].payload);
    assert_int_equal(tide_test_mem_live(), 0);
}

/* docs/format/raft-frame.md. */
static void test_wire__writes_the_documented_bytes(void **state)
{
    static const uint8_t golden[] = {
        'T', 'R', 'F', 1, 0xff, 0xff, 0xff, 0xff, 1, 0, 0, 0,          /* checksum, count */
        3,   0,   0,   0, 1,    0,                                     /* group, APPEND, flags */
        1,   0,   0,   0, 1,    0,    0,    0,                         /* from */
        1,   0,   0,   0, 2,    0,    0,    0,                         /* to */
        7,   0,   0,   0, 0,    0,    0,    0,                         /* term */
        41,  0,   0,   0, 0,    0,    0,    0,                         /* index before */
        6,   0,   0,   0, 0,    0,    0,    0,                         /* its term */
        40,  0,   0,   0, 0,    0,    0,    0,                         /* commit */
        1,   0,   0,   0,                                              /* entries */
        7,   0,   0,   0, 0,    0,    0,    0,    1, 2, 0, 0, 0, 2, 9, /* term, type, bytes */
    };
    struct tide__message message = base(TIDE__APPEND);
    struct tide__entry entry = entry_of(7, 2);
    struct tide__frame frame = {{0}, 0};
    struct tide_buf bytes;

    (void)state;
    message.log_index = 41;
    message.log_term = 6;
    message.commit = 40;
    message.entries = &entry;
    message.entry_count = 1;
    tide__frame_add(&frame, GROUP, &message, &(uint32_t){0});
    assert_int_equal(tide__frame_end(&frame, &bytes), TIDE_OK);
    assert_int_equal(bytes.len, sizeof(golden));
    assert_memory_equal(bytes.ptr, golden, 4);
    assert_memory_equal(bytes.ptr + 8, golden + 8, sizeof(golden) - 8);

    /* Nothing that was altered or cut is taken. */
    for (size_t i = 0; i < 2 * bytes.len; i++) {
        struct tide__received *list;
        struct tide_buf spoiled = {0};

        tide_buf_slice(&spoiled,
                       (struct tide_slice){bytes.ptr, i < bytes.len ? bytes.len : i - bytes.len});
        if (i < bytes.len)
            spoiled.ptr[i] ^= 0x10;
        assert_int_equal(tide__frame_read(&spoiled, &list), TIDE_ERR_CORRUPT);
        assert_null(spoiled.ptr);
    }
    tide_buf_deinit(&bytes);
    tide__payload_unref(entry.payload);
    assert_int_equal(tide_test_mem_live(), 0);
}

static void test_wire__survives_each_failed_allocation(void **state)
{
    struct tide__message message = base(TIDE__APPEND);
    struct tide__entry entries[2] = {entry_of(5, 10), entry_of(6, 5000)};
    struct tide__frame frame = {{0}, 0};
    struct tide_buf bytes;

    (void)state;
    message.entries = entries;
    message.entry_count = 2;
    tide__frame_add(&frame, GROUP, &message, &(uint32_t){0});
    assert_int_equal(tide__frame_end(&frame, &bytes), TIDE_OK);
    for (int nth = 1;; nth++) {
        struct tide__received *list = NULL;
        struct tide_buf copy = {0};
        enum tide_err err;

        tide_buf_slice(&copy, tide_buf_view(&bytes));
        tide_test_mem_fail_nth(nth);
        err = tide__frame_read(&copy, &list);
        if (!tide_test_mem_fired()) {
            assert_int_equal(err, TIDE_OK);
            free_all(list);
            break;
        }
        assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        assert_null(list);
        assert_null(copy.ptr);
    }
    tide_buf_deinit(&bytes);
    tide__payload_unref(entries[0].payload);
    tide__payload_unref(entries[1].payload);
    assert_int_equal(tide_test_mem_live(), 0);
}

static void test_wire__writes_the_documented_probe_and_rejects_a_damaged_one(void **state)
{
    const struct tide__probe probe = {1, 2, 3, 4, 5, 6, true};
    const uint8_t body[] = {1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3,
                            0, 0, 0, 4, 0, 0, 0, 5, 0, 0, 0, 6, 0, 0, 0, 1};
    struct tide_buf bytes = {0}, again = {0};
    struct tide__probe read = {0};

    (void)state;
    assert_int_equal(tide__probe_write(&probe, &bytes), TIDE_OK);
    assert_int_equal(bytes.len, 8 + sizeof(body));
    assert_memory_equal(bytes.ptr, "TRP\1", 4);
    assert_memory_equal(bytes.ptr + 8, body, sizeof(body));
    assert_true(tide__probe_read(tide_buf_view(&bytes), &read));
    assert_int_equal(tide__probe_write(&read, &again), TIDE_OK);
    assert_memory_equal(again.ptr, bytes.ptr, bytes.len);
    for (size_t i = 0; i < bytes.len; i++) {
        assert_false(tide__probe_read((struct tide_slice){bytes.ptr, i}, &read));
        bytes.ptr[i] ^= 1;
        assert_false(tide__probe_read(tide_buf_view(&bytes), &read));
        bytes.ptr[i] ^= 1;
    }
    tide_buf_deinit(&bytes);
    tide_buf_deinit(&again);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_wire__brings_every_kind_of_message),
        cmocka_unit_test(test_wire__cuts_a_large_append_into_frames),
        cmocka_unit_test(test_wire__writes_the_documented_bytes),
        cmocka_unit_test(test_wire__survives_each_failed_allocation),
        cmocka_unit_test(test_wire__writes_the_documented_probe_and_rejects_a_damaged_one),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

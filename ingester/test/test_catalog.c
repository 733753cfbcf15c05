/* The list of blocks and tombstones against a model. Samples are written, moved into blocks and
 * deleted, while merges run that began any time before. What heads and blocks show together is
 * always what was written and not deleted since. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "shard/catalog_private.h"

#include <stdio.h>
#include <string.h>

#define TENANT TIDE_SLICE("t")
#define NAMES_MAX 2000u
#define SOURCES_MAX 3u
#define MERGES 3u
#define ROWS_LEVEL tide_resolution_level(300000)

/* Samples are bits: bit i is the one at time i. */
struct merge {
    bool runs, makes_rows;
    uint64_t seen;
    unsigned sources[SOURCES_MAX]; /* Numbers of blocks. */
    size_t source_count;
    uint64_t result;
};

struct model {
    uint64_t random;
    uint64_t live;            /* Written and not deleted. */
    uint64_t head;            /* In memory, and not sealed. */
    uint64_t building;        /* Samples of the next blocks. */
    uint64_t sealed;          /* Samples of these blocks that are not deleted. */
    uint64_t bits[NAMES_MAX]; /* Contents of all blocks ever, by number. */
    unsigned name_count;
    struct catalog blocks;
    struct merge merges[MERGES];
    unsigned done, refused;
};

static uint64_t draw(struct model *m, uint64_t below)
{
    m->random ^= m->random << 13;
    m->random ^= m->random >> 7;
    m->random ^= m->random << 17;
    return m->random % below;
}

static uint64_t range_of(int64_t min_ms, int64_t max_ms)
{
    return (max_ms >= 63 ? ~UINT64_C(0) : (UINT64_C(1) << (max_ms + 1)) - 1) &
           ~((UINT64_C(1) << min_ms) - 1);
}

/* ---- What the list shows ---- */

struct seen {
    const struct model *m;
    struct tide_block_entry entries[NAMES_MAX];
    size_t entry_count;
    struct tide_tombstone tombstones[NAMES_MAX];
    size_t tombstone_count;
};

static void see_block(void *context, const struct tide_block_entry *entry)
{
    struct seen *seen = context;

    seen->entries[seen->entry_count++] = *entry;
}

static void see_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    struct seen *seen = context;

    seen->tombstones[seen->tombstone_count++] = *tombstone;
}

static struct seen *look(const struct model *m)
{
    static struct seen seen;
    const struct tide_catalog_sink sink = {&seen, see_block, see_tombstone};

    seen.m = m;
    seen.entry_count = seen.tombstone_count = 0;
    tide__catalog_list(&m->blocks, &sink);
    return &seen;
}

static unsigned number_of(const struct tide_block_entry *entry)
{
    unsigned number = 0;

    for (size_t i = 1; i < entry->name.len; i++)
        number = number * 10 + (unsigned)(entry->name.ptr[i] - '0');
    return number;
}

/* Returns what readers, and merges, find in a block. */
static uint64_t shown(const struct seen *seen, const struct tide_block_entry *entry)
{
    uint64_t bits = seen->m->bits[number_of(entry)];

    for (size_t i = 0; i < seen->tombstone_count; i++)
        if (seen->tombstones[i].index > entry->index)
            bits &= ~range_of(seen->tombstones[i].min_ms, seen->tombstones[i].max_ms);
    return bits;
}

static bool is_downsampled_block(const struct tide_block_entry *entry)
{
    return entry->level == ROWS_LEVEL;
}

static void check_rows(const struct seen *seen, const struct tide_block_entry *rows)
{
    size_t origins = 0;

    for (size_t i = 0; i < seen->entry_count; i++) {
        const struct tide_block_entry *entry = &seen->entries[i];

        if (is_downsampled_block(entry) || entry->index != rows->index)
            continue;
        origins++;
        assert_int_equal(seen->m->bits[number_of(rows)], seen->m->bits[number_of(entry)]);
    }
    assert_int_equal(origins, 1);
}

static void check(const struct model *m)
{
    const struct seen *seen = look(m);
    uint64_t all = m->head | m->sealed;

    for (size_t i = 0; i < seen->entry_count; i++) {
        if (is_downsampled_block(&seen->entries[i]))
            check_rows(seen, &seen->entries[i]);
        else
            all |= shown(seen, &seen->entries[i]);
    }
    assert_true(all == m->live);
}

/* ---- What happens ---- */

struct made {
    char name[16];
    struct tide_block_entry entry;
};

static void make(struct model *m, uint64_t bits, uint32_t level, struct made *out)
{
    const unsigned number = m->name_count++;

    assert_true(number < NAMES_MAX);
    m->bits[number] = bits;
    snprintf(out->name, sizeof(out->name), "b%u", number);
    out->entry = (struct tide_block_entry){
        .level = level, .tenant = TENANT, .name = tide_slice_str(out->name), .max_ms = 63};
    while ((bits >> out->entry.min_ms) % 2 == 0)
        out->entry.min_ms++;
    while ((bits >> out->entry.max_ms) % 2 == 0)
        out->entry.max_ms--;
}

static void seal(struct model *m)
{
    m->head |= m->sealed; /* A seal before that was not finished has no effect. */
    m->building = m->sealed = m->head;
    m->head = 0;
    m->blocks.reserved_index = tide__catalog_next_index(&m->blocks);
}

static void publish(struct model *m)
{
    struct made made;

    if (m->blocks.reserved_index == 0)
        return;
    if (m->building != 0) {
        make(m, m->building, 0, &made);
        made.entry.index = m->blocks.reserved_index;
        assert_int_equal(tide__catalog_add(&m->blocks, &made.entry), TIDE_OK);
    }
    m->blocks.reserved_index = m->sealed = m->building = 0;
}

static void delete_some(struct model *m)
{
    const int64_t from_ms = (int64_t)draw(m, 64);
    const struct tide_tombstone tombstone = {.tenant = TENANT,
                                             .index = UINT64_MAX,
                                             .min_ms = from_ms,
                                             .max_ms = from_ms + (int64_t)draw(m, 12)};
    const uint64_t kept = ~range_of(tombstone.min_ms, tombstone.max_ms);
    struct tide_arena *arena = tide_arena_new(0);

    m->live &= kept;
    m->head &= kept;
    m->sealed &= kept;
    if (tide__tombstone_needed(&m->blocks, &tombstone))
        assert_int_equal(tide__tombstones_add(&m->blocks,
                                              tide_tombstone_to_message(&tombstone, arena), 0,
                                              tide__catalog_next_index(&m->blocks)),
                         TIDE_OK);
    tide_arena_free(arena);
}

static void merge_begin(struct model *m, struct merge *merge)
{
    const struct seen *seen = look(m);
    bool deleted = false;

    *merge = (struct merge){.runs = true, .seen = m->blocks.last + 1};
    for (size_t i = 0; i < seen->entry_count && merge->source_count < SOURCES_MAX; i++) {
        const struct tide_block_entry *entry = &seen->entries[i];

        if (is_downsampled_block(entry) || draw(m, 3) == 0)
            continue;
        merge->sources[merge->source_count++] = number_of(entry);
        merge->result |= shown(seen, entry);
        deleted = deleted || shown(seen, entry) != m->bits[number_of(entry)];
        if (draw(m, 3) == 0)
            break;
    }
    merge->runs = merge->source_count > 0;
    merge->makes_rows = merge->source_count == 1 && !deleted;
}

/* Returns whether the change must be made: its blocks are there, and no other has its index. */
static bool is_due(const struct model *m, const struct merge *merge, const Store__Replace *change)
{
    bool due = change->n_with == 0 ||
               !tide__catalog_use_index(&m->blocks, TENANT, tide_proto_slice(change->with[0]->name),
                                        merge->seen);

    for (size_t i = 0; i < change->n_names; i++)
        due = due && tide__catalog_has(&m->blocks, tide_proto_slice(change->names[i]));
    return due;
}

static void change_list(struct model *m, const struct merge *merge, const Store__Replace *change)
{
    const bool due = is_due(m, merge, change);
    const enum tide_err err = tide__catalog_change(&m->blocks, 0, change);

    assert_true(due ? err == TIDE_OK : err == TIDE_ERR_CONFLICT || err == TIDE_END);
    m->done += due;
    m->refused += !due;
    check(m);
    if (err == TIDE_OK && draw(m, 3) == 0) /* The response was lost. */
        assert_int_not_equal(tide__catalog_change(&m->blocks, 0, change),
                             change->n_with == 0 ? TIDE_OK : TIDE_ERR_CONFLICT);
}

/* Replaces the sources by one block or two; or downsamples the only source, or gives it a newer
 * index. */
static void merge_end(struct model *m, struct merge *merge)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct made made[2], sources[SOURCES_MAX];
    struct tide_block_entry with[2];
    const uint64_t low = range_of(0, (int64_t)draw(m, 64));
    ProtobufCBinaryData names[SOURCES_MAX];
    Store__Replace change = STORE__REPLACE__INIT;

    change.seen = merge->seen;
    change.names = names;
    change.n_names = merge->source_count;
    for (size_t i = 0; i < merge->source_count; i++) {
        snprintf(sources[i].name, sizeof(sources[i].name), "b%u", merge->sources[i]);
        names[i] = tide_proto_bytes(tide_slice_str(sources[i].name));
    }
    if (merge->makes_rows) {
        make(m, merge->result, ROWS_LEVEL, &made[0]);
        with[0] = with[1] = made[0].entry;
        with[0].level = 0;
        with[0].name = tide_slice_str(sources[0].name);
        change.n_with = 1 + draw(m, 2);
    } else {
        for (int part = 0; part < 2; part++) {
            const uint64_t bits = merge->result & (part == 0 ? low : ~low);

            if (bits == 0)
                continue;
            make(m, bits, 1, &made[part]);
            with[change.n_with++] = made[part].entry;
        }
    }
    change.with = tide_block_entries_to_messages(with, change.n_with, arena);
    change_list(m, merge, &change);
    merge->runs = false;
    tide_arena_free(arena);
}

/* Another replica goes on from a checkpoint. */
static void restore(struct model *m)
{
    struct catalog blocks = {.reserved_index = m->blocks.reserved_index, .last = m->blocks.last};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf catalog = {0};
    const struct tide_catalog_sink sink = tide_catalog_encoder(&catalog);
    const Store__Catalog *message;
    enum tide_err err = TIDE_OK;

    tide__catalog_list(&m->blocks, &sink);
    message = tide_proto_read(&store__catalog__descriptor, tide_buf_view(&catalog), arena, &err);
    assert_non_null(message);
    assert_int_equal(tide__catalog_restore(&blocks, message, 0), TIDE_OK);
    assert_int_equal(blocks.last, m->blocks.last);
    tide__catalog_deinit(&m->blocks);
    m->blocks = blocks;
    tide_buf_deinit(&catalog);
    tide_arena_free(arena);
}

static void step(struct model *m)
{
    struct merge *merge = &m->merges[draw(m, MERGES)];
    const uint64_t bits = UINT64_C(7) << draw(m, 62);

    switch (draw(m, 9)) {
    case 0:
    case 1:
        m->live |= bits;
        m->head |= bits;
        break;
    case 2:
        seal(m);
        break;
    case 3:
        publish(m);
        break;
    case 4:
        delete_some(m);
        break;
    case 5:
        restore(m);
        break;
    default:
        if (merge->runs)
            merge_end(m, merge);
        else
            merge_begin(m, merge);
    }
    check(m);
}

static void test_catalog__show_what_was_written_and_not_deleted(void **state)
{
    unsigned done = 0, refused = 0;

    (void)state;
    for (uint64_t seed = 1; seed <= 300; seed++) {
        static struct model m;

        m = (struct model){.random = seed * UINT64_C(0x9e3779b97f4a7c15)};
        for (int i = 0; i < 1000; i++)
            step(&m);
        done += m.done;
        refused += m.refused;
        tide__catalog_deinit(&m.blocks);
    }
    assert_true(done > refused);
    assert_true(refused > 0);
}

/* An index that this list has not reached would shield blocks from deletions to come. */
static void test_catalog__refuse_an_index_of_the_future(void **state)
{
    const struct tide_block_entry entry = {.tenant = TENANT, .name = TIDE_SLICE("t/0/x")};
    struct tide_arena *arena = tide_arena_new(0);
    struct catalog blocks = {0};
    Store__Replace change = STORE__REPLACE__INIT;

    (void)state;
    change.n_with = 1;
    change.with = tide_block_entries_to_messages(&entry, 1, arena);
    change.seen = blocks.last + 2;
    assert_int_equal(tide__catalog_change(&blocks, 0, &change), TIDE_ERR_CONFLICT);
    change.seen = blocks.last + 1;
    assert_int_equal(tide__catalog_change(&blocks, 0, &change), TIDE_OK);
    tide__catalog_deinit(&blocks);
    tide_arena_free(arena);
}

/* Exactly the tombstones stay that hide samples of some block, or of those that are being built. */
static void test_catalog__tombstones_that_hide_nothing_go(void **state)
{
    static const char *const tenants[] = {"a", "a-b", "b", "c"};
    static struct model m; /* For draw(). */
    static struct seen seen;
    const struct tide_catalog_sink sink = {&seen, see_block, see_tombstone};
    struct tide_arena *arena = tide_arena_new(0);
    size_t kept = 0, gone = 0;

    (void)state;
    m.random = 7;
    for (int round = 0; round < 300; round++) {
        struct catalog blocks = {.reserved_index = draw(&m, 4) == 0 ? 50 : 0};
        uint64_t needed[20];
        size_t count = 0;

        for (uint64_t i = draw(&m, 12); i > 0; i--) {
            const char *tenant = tenants[draw(&m, 3)]; /* The last one has none. */
            const int64_t min_ms = (int64_t)draw(&m, 30);
            struct tide_block_entry entry = {.tenant = tide_slice_str(tenant),
                                             .index = 2 * draw(&m, 20),
                                             .min_ms = min_ms,
                                             .max_ms = min_ms + (int64_t)draw(&m, 9)};
            char name[40];

            snprintf(name, sizeof(name), "%s/0/%u", tenant, (unsigned)i);
            entry.name = tide_slice_str(name);
            assert_int_equal(tide__catalog_add(&blocks, &entry), TIDE_OK);
        }
        for (uint64_t i = 1; i <= 20; i++) {
            const int64_t min_ms = (int64_t)draw(&m, 40);
            const struct tide_tombstone t = {.tenant = tide_slice_str(tenants[draw(&m, 4)]),
                                             .index = 3 * i,
                                             .min_ms = min_ms,
                                             .max_ms = min_ms + (int64_t)draw(&m, 9)};

            assert_int_equal(
                tide__tombstones_add(&blocks, tide_tombstone_to_message(&t, arena), 0, t.index),
                TIDE_OK);
            if (tide__tombstone_needed(&blocks, &t))
                needed[count++] = t.index;
        }
        tide__tombstones_expire(&blocks);
        assert_int_equal(blocks.tombstone_count, count);
        seen.entry_count = seen.tombstone_count = 0;
        tide__catalog_list(&blocks, &sink);
        for (size_t i = 0; i < count; i++)
            assert_true(seen.tombstones[i].index == needed[i]);
        kept += count;
        gone += 20 - count;
        tide__catalog_deinit(&blocks);
    }
    assert_true(kept > 1000);
    assert_true(gone > 1000);
    tide_arena_free(arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_catalog__show_what_was_written_and_not_deleted),
        cmocka_unit_test(test_catalog__refuse_an_index_of_the_future),
        cmocka_unit_test(test_catalog__tombstones_that_hide_nothing_go),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

/* A block that is written with a base must have the same index as one without. */
#include "tide/block/split.h"

#include "block_private.h"

#include "tide/base/file.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include <cmocka.h>

/* Enough for several leaves of series, pairs and postings. */
#define SERIES 3000u

struct content {
    unsigned missing; /* 1 + the number of a series without samples, or 0. */
    unsigned pod_offset;
    int64_t start_ms;
    int64_t apart_ms; /* Between the first samples of neighbours. */
    uint64_t seed;
};

static char path[64];
static const struct content usual = {.apart_ms = 7}, later = {.start_ms = 900000, .apart_ms = 11};

static struct tide_block *block_open(void)
{
    struct tide_blob file;
    struct tide_block *block;

    assert_int_equal(tide_blob_open_file(path, &file, NULL), TIDE_OK);
    assert_int_equal(tide_block_open(&file, NULL, &block, NULL), TIDE_OK);
    return block;
}

static enum tide_err series_add(const struct content *c, unsigned n,
                                struct tide_block_builder *builder, struct tide_block_split *split)
{
    const int64_t first_ms = c->start_ms + n % 97 * c->apart_ms;
    const int64_t times_ms[] = {first_ms, first_ms + 1 + n % 300};
    const double values[] = {n, 1};
    const struct tide_series_samples samples = {
        .times_ms = times_ms, .values = values, .count = n + 1 == c->missing ? 0 : 2};
    char name[16], pod[16], zone[16];
    const struct tide_label pairs[] = {
        {TIDE_SLICE("__name__"),
         {(const uint8_t *)name, (size_t)snprintf(name, sizeof(name), "m%u", n / 500)}},
        {TIDE_SLICE("pod"),
         {(const uint8_t *)pod,
          (size_t)snprintf(pod, sizeof(pod), "%03u", n % 500 + c->pod_offset)}},
        {TIDE_SLICE("zone"),
         {(const uint8_t *)zone, (size_t)snprintf(zone, sizeof(zone), "%u", n * n % 1009 % 200)}}};
    const struct tide_labels labels = {pairs, n % 5 == 0 ? 2 : 3};
    const enum tide_err err =
        split != NULL ? tide_block_split_series(split, n, labels, NULL)
                      : tide_block_builder_series(
                            builder, (struct tide_hash128){.hi = (uint64_t)n << 32}, labels, NULL);

    return err == TIDE_OK ? tide_block_builder_add(builder, &samples, NULL) : err;
}

/* base may be NULL. Returns NULL if it is corrupt. */
static struct tide_block *build(struct content c, struct tide_block *base)
{
    const struct tide_block_builder_options options = {
        .tenant = TIDE_SLICE("t"), .slice_ms = 1 << 30, .identity_seed = c.seed};
    struct tide_block_builder *builder;
    struct tide_block_split *split = NULL;
    struct tide_block_info info;
    enum tide_err err = TIDE_OK;

    assert_int_equal(tide_block_builder_new(&options, path, &builder, NULL), TIDE_OK);
    if (base != NULL)
        assert_int_equal(tide_block_split_new(&builder, 1, base, NULL, &split), TIDE_OK);
    for (unsigned n = 0; err == TIDE_OK && n < SERIES; n++)
        err = series_add(&c, n, builder, split);
    if (err == TIDE_OK)
        err = tide_block_builder_finish(builder, &info, NULL);
    else
        tide_block_builder_abort(builder);
    tide_block_split_free(split);
    assert_true(err == TIDE_OK || err == TIDE_ERR_CORRUPT);
    return err == TIDE_OK ? block_open() : NULL;
}

/* Returns a hash of all values and texts in the leaves of the index. */
static uint64_t index_hash(struct tide_block *block)
{
    const struct tide_block_index *index = &block->file.index;
    const struct tide_btree *trees[] = {&index->names, &index->pairs, &index->postings,
                                        &index->series};
    const struct tide_block_index_reader reader = {&block->file, NULL, NULL};
    uint64_t hash = index->seed_check;

    for (size_t t = 0; t < 4; t++) {
        struct tide_btree_cursor at = {.reader = &reader, .tree = trees[t]};

        while (at.end != UINT64_MAX) {
            assert_int_equal(tide_btree_seek(&at, at.end), TIDE_OK);
            for (uint32_t row = 0; row < at.leaf->rows; row++)
                for (uint32_t i = 0; i < at.leaf->column_count; i++)
                    hash = tide_hash64(tide_btree_text(at.leaf, row),
                                       hash + tide_btree_get(at.leaf, i, row));
        }
        tide_btree_release(&at);
    }
    return hash;
}

enum outcome { COPIED, BUILT, REFUSED, OUTCOMES };

/* Writes a block with a base, which it drops, and checks it. Only the order of its pages shows that
 * an index was copied. */
static enum outcome outcome_of(struct tide_block *base, struct content c)
{
    struct tide_block *with = build(c, base), *without = build(c, NULL);
    enum outcome outcome = REFUSED;

    if (with != NULL && without != NULL) {
        assert_int_equal(tide_block_verify(with, NULL), TIDE_OK);
        assert_int_equal(index_hash(with), index_hash(without));
        outcome = with->info.tail_hash == without->info.tail_hash ? BUILT : COPIED;
    }
    tide_block_unref(with);
    tide_block_unref(without);
    tide_block_unref(base);
    unlink(path);
    return outcome;
}

static void test_split__copies_the_index_of_the_same_series(void **state)
{
    const struct content lacking = {.missing = 700};

    (void)state;
    assert_int_equal(outcome_of(build(usual, NULL), later), COPIED);
    assert_int_equal(outcome_of(build(lacking, NULL), lacking), COPIED);
}

static void test_split__builds_the_index_of_other_series(void **state)
{
    static const struct content others[] = {
        {.missing = 1}, {.missing = 700}, {.missing = SERIES}, {.seed = 1}, {.pod_offset = 1}};

    (void)state;
    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
        assert_int_equal(outcome_of(build(usual, NULL), others[i]), BUILT);
        assert_int_equal(outcome_of(build(others[i], NULL), later), BUILT);
    }
}

static void test_split__only_long_lived_series_get_fingerprints(void **state)
{
    const struct content short_lived = {.apart_ms = 3600000};

    (void)state;
    assert_int_equal(outcome_of(build(usual, NULL), short_lived), COPIED);
    assert_int_equal(outcome_of(build(short_lived, NULL), usual), BUILT);
}

static void test_split__never_copies_damage(void **state)
{
    struct tide_block *base = build(usual, NULL);
    const size_t end = base == NULL ? 0 : base->file.footer.header.offset;
    unsigned counts[OUTCOMES] = {0};
    struct tide_buf file = {0};

    (void)state;
    tide_block_unref(base);
    assert_int_equal(tide_file_read(path, 1u << 20, &file, NULL), TIDE_OK);
    for (size_t at = 100; at < end; at += end / 40) {
        FILE *out = fopen(path, "wb");

        file.ptr[at] ^= 4;
        assert_int_equal(fwrite(file.ptr, 1, file.len, out), file.len);
        assert_int_equal(fclose(out), 0);
        file.ptr[at] ^= 4;
        counts[outcome_of(block_open(), later)]++;
    }
    /* Damage in the samples, in the postings, and in the labels. */
    assert_true(counts[COPIED] > 0 && counts[BUILT] > 0 && counts[REFUSED] > 0);
    tide_buf_deinit(&file);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_split__copies_the_index_of_the_same_series),
        cmocka_unit_test(test_split__builds_the_index_of_other_series),
        cmocka_unit_test(test_split__only_long_lived_series_get_fingerprints),
        cmocka_unit_test(test_split__never_copies_damage),
    };

    snprintf(path, sizeof(path), "/tmp/tide-split-test-%ld", (long)getpid());
    return cmocka_run_group_tests(tests, NULL, NULL);
}

/* Property: whatever the index of a block has, selections, lists and labels work or fail cleanly.
 * If the index passes its check, they work, and selected series satisfy the matchers. The checksums
 * of the input are corrected, so that mutations reach the parsers. */
#include "block_private.h"

#include "fuzz_blockfile.h"
#include "tide/base/assert.h"

#define SERIES_MAX 600u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool text_take(void *context, struct tide_slice text)
{
    (void)context;
    TIDE_ASSERT(text.len > 0);
    return true;
}

static enum tide_err query(struct tide_block *block, const struct tide_select *select,
                           bool is_sound, struct tide_arena *arena)
{
    struct tide_query_limits limits = {.memory_bytes_max = 1u << 24};
    struct tide_series_set *set = NULL;
    enum tide_err err = tide_block_list(block, select, TIDE_SLICE(""), &limits, text_take, NULL);

    if (err == TIDE_OK)
        err = tide_block_list(block, select, TIDE_SLICE("le"), &limits, text_take, NULL);
    if (err == TIDE_OK)
        err = tide_block_select(block, select, &limits, &set);
    for (size_t i = 0; err == TIDE_OK && i < set->count && i < SERIES_MAX; i++) {
        struct tide_labels labels;
        struct tide_slice job;

        err = set->ops->labels(set, i, arena, &labels);
        if (err == TIDE_OK)
            err = tide_series_label_values(set, i, 1, TIDE_SLICE("job"), &job);
        TIDE_ASSERT(!is_sound || err != TIDE_OK ||
                    (tide_matchers_match(select->matchers, select->matcher_count, labels) &&
                     tide_slice_eq(job, tide_labels_get(labels, TIDE_SLICE("job")))));
    }
    if (set != NULL)
        set->ops->free(set);
    TIDE_ASSERT(limits.memory_bytes == 0);
    return err;
}

static void queries(struct tide_block *block)
{
    static const struct {
        enum tide_match_op op;
        const char *name, *value;
    } texts[] = {{TIDE_MATCH_EQ, "le", "3"},      {TIDE_MATCH_RE, "pod", "p1.*"},
                 {TIDE_MATCH_NE, "code", "200"},  {TIDE_MATCH_RE, "uid", ".*7"},
                 {TIDE_MATCH_RE, "job", "j1|j3"}, {TIDE_MATCH_EQ, "Rare", ""}};
    enum { COUNT = sizeof(texts) / sizeof(*texts) };
    const bool is_sound = tide_block_index_verify(&block->file, true, NULL) == TIDE_OK;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher matchers[COUNT];

    for (size_t i = 0; i < COUNT; i++)
        if (tide_matcher_init(&matchers[i], texts[i].op, tide_slice_str(texts[i].name),
                              tide_slice_str(texts[i].value), arena, NULL) != TIDE_OK)
            TIDE_ASSERT(false);
    for (size_t i = 0; i < COUNT; i++) {
        const struct tide_select select = {.matchers = matchers + i,
                                           .matcher_count = i + 1 < COUNT ? 2 : 1,
                                           .mint_ms = i % 3 == 0 ? INT64_MIN : 3000,
                                           .maxt_ms = INT64_MAX,
                                           .any_order = i % 2 == 0};
        const enum tide_err err = query(block, &select, is_sound, arena);

        TIDE_ASSERT(!is_sound || err != TIDE_ERR_CORRUPT);
    }
    tide_matchers_release(matchers, COUNT);
    tide_arena_free(arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_buf all = {0};
    const struct tide_blob file = {.context = &all, .size = size, .read = read_memory};
    struct tide_block *block = NULL;

    tide_buf_add(&all, data, size);
    checksums_correct(&all);
    if (!all.failed && tide_block_open(&file, NULL, &block, NULL) == TIDE_OK)
        queries(block);
    tide_block_unref(block);
    tide_buf_deinit(&all);
    return 0;
}

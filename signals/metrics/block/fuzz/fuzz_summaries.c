/* Property: whatever the summaries and samples of a block have, reading long windows fails cleanly,
 * or gives summarized series whose timestamps rise. The checksums of the input are corrected. */
#include "tide/block/block.h"

#include "fuzz_blockfile.h"
#include "tide/base/assert.h"

#define SERIES_MAX 20u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void windows_read(struct tide_series_set *set, const struct tide_window_edges *edges)
{
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true, .edges = edges};

    for (size_t s = 0; s < set->count && s < SERIES_MAX; s++) {
        if (set->ops->read(set, s, 1, edges->start_ms[0], edges->end_ms[0], &batch) != TIDE_OK)
            break;
        for (size_t i = 1; batch.series->omitted > 0 && i < batch.series->count; i++)
            TIDE_ASSERT(batch.series->times_ms[i] > batch.series->times_ms[i - 1]);
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
}

static void block_read(struct tide_block *block)
{
    const struct tide_block_info *info = tide_block_info(block);
    const struct tide_select select = {
        .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX, .any_order = true};
    const int64_t margin_ms = info->max_ms / 8 - info->min_ms / 8,
                  start_ms[] = {info->min_ms, info->min_ms + margin_ms},
                  end_ms[] = {info->max_ms, info->max_ms - margin_ms};
    struct tide_query_limits limits = {.memory_bytes_max = 1u << 24};
    struct tide_series_set *set;

    if (tide_block_select(block, &select, &limits, &set) != TIDE_OK)
        return;
    for (enum tide_window_summary s = TIDE_WINDOW_COUNT; s <= TIDE_WINDOW_SUM; s++)
        for (size_t i = 0; i < 2 && start_ms[i] <= end_ms[i]; i++)
            windows_read(
                set, &(struct tide_window_edges){
                         .start_ms = &start_ms[i], .end_ms = &end_ms[i], .count = 1, .summary = s});
    set->ops->free(set);
    TIDE_ASSERT(limits.memory_bytes == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_buf bytes = {0};
    const struct tide_blob file = {.context = &bytes, .size = size, .read = read_memory};
    struct tide_block *block;

    tide_buf_add(&bytes, data, size);
    checksums_correct(&bytes);
    if (!bytes.failed && tide_block_open(&file, NULL, &block, NULL) == TIDE_OK) {
        block_read(block);
        tide_block_unref(block);
    }
    tide_buf_deinit(&bytes);
    return 0;
}

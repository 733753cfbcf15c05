/* Property: any bytes are parsed or rejected, as a page of samples, of timestamp columns, of
 * summaries and of a page table; nothing is read beyond them and their pad. All chunks of a page
 * decode or are rejected, and decode to the same after its conversion. */
#include "query/summary_private.h"

#include "tide/base/mem.h"

#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void compare(const struct tide__chunk *chunk, const struct tide__chunk *converted)
{
    uint64_t bits[TIDE_VALUES_MAX], again[TIDE_VALUES_MAX];
    size_t used;

    if (!converted->is_random_access)
        return;
    if (tide__floats_decode(chunk, bits, &used) != TIDE_OK || used != chunk->bytes.len ||
        tide__floats_decode(converted, again, &used) != TIDE_OK ||
        memcmp(bits, again, chunk->count * sizeof(*bits)) != 0)
        abort();
}

static void column_check(const struct tide__column *column)
{
    int64_t times_ms[TIDE_VALUES_MAX];

    tide__column_decode(column, times_ms);
    if (times_ms[0] != column->min_ms || times_ms[column->count - 1] != column->max_ms)
        abort();
    for (size_t i = 1; i < column->count; i++)
        if (times_ms[i] <= times_ms[i - 1])
            abort();
}

static void samples_check(const struct tide__page *page)
{
    struct tide__decoded *decoded = malloc(sizeof(*decoded));
    struct tide_arena *arena = tide_arena_new((size_t)64 << 20);
    uint64_t bits[TIDE_VALUES_MAX];
    struct tide__page *converted;

    if (decoded == NULL || arena == NULL || tide__page_convert(page, &converted) != TIDE_OK)
        abort();
    for (uint32_t i = 0; i < page->chunk_count; i++) {
        tide_arena_reset(arena);
        if (tide__chunk_decode(&page->chunks[i], arena, bits, decoded) == TIDE_OK &&
            (decoded->count < 1 || decoded->count > TIDE_VALUES_MAX))
            abort();
        compare(&page->chunks[i], &converted->chunks[i]);
    }
    for (uint32_t i = 0; i < page->column_count; i++)
        if (page->columns[i].ref == 0)
            column_check(&page->columns[i]);
    tide_mem_free(converted);
    tide_arena_free(arena);
    free(decoded);
}

static void summaries_check(const struct tide__summary_page *page)
{
    struct tide__slice_state states[TIDE__SUMMARY_SLICES_MAX];
    double values[TIDE__SUMMARY_SLICES_MAX];

    for (size_t i = 0; i < page->count; i++) {
        const struct tide__series_summary *s = &page->summaries[i];

        tide__summary_decode_states(s, states);
        for (size_t c = 0; c < TIDE__SUMMARY_COLUMNS; c++)
            if (s->columns[c].len > 0)
                tide__summary_decode_column(s, (enum tide__summary_column)c, values);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *padded = calloc(size + TIDE_VALUES_PAD, 1);
    const struct tide_slice raw = {padded, size};
    struct tide__table_node *node;
    struct tide_cached_page *page;

    if (padded == NULL)
        abort();
    if (size > 0)
        memcpy(padded, data, size);
    if (tide__sample_page_type.parse(raw, &page) == TIDE_OK) {
        samples_check((struct tide__page *)page);
        tide_mem_free(page);
    }
    if (tide__column_page_type.parse(raw, &page) == TIDE_OK) {
        const struct tide__column_page *columns = (struct tide__column_page *)page;

        for (uint32_t i = 0; i < columns->count; i++)
            column_check(&columns->columns[i]);
        tide_mem_free(page);
    }
    if (tide__summary_page_type.parse(raw, &page) == TIDE_OK) {
        summaries_check((struct tide__summary_page *)page);
        tide_mem_free(page);
    }
    if (tide__table_parse(raw, &node) == TIDE_OK) {
        for (uint32_t i = 1; i < node->count; i++)
            if (node->entries[i].first < node->entries[i - 1].first)
                abort();
        tide_mem_free(node);
    }
    free(padded);
    return 0;
}

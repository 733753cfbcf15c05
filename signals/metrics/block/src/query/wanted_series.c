/* The series of a metric are neighbours, and each row has the key of its series. Scanning those
 * keys is much faster than intersecting the postings of all labels of each wanted series, unless
 * only a few series of a large metric are wanted. */
#include "wanted_series_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/search.h"

#define FILTER_BITS 4096u
/* Costs in nanoseconds: of scanning a row, which may have a long value inline, and of matching one
 * label of a wanted series. */
#define ROW_COST 15u
#define INLINE_BYTE_COST 0.6
#define LABEL_COST 3000u

/* The wanted series of one metric. */
struct search {
    const struct tide_wanted_series *wanted;
    size_t count;
    uint64_t filter[FILTER_BITS / 64]; /* It has a bit for each key, and spares most searches. */
    struct tide_ranges *found;
};

static bool is_wanted(const struct search *search, uint32_t key)
{
    size_t low = 0, high = search->count;

    if ((search->filter[key % FILTER_BITS / 64] >> key % 64 & 1) == 0)
        return false;
    TIDE_SEARCH(low, high, mid, search->wanted[mid].key < key);
    return low < search->count && search->wanted[low].key == key;
}

static enum tide_err visit_rows(void *context, const struct tide_btree_node *leaf, uint32_t row,
                                struct tide_range series)
{
    const struct search *search = context;
    const struct tide_packed keys = leaf->columns[TIDE_BLOCK_SERIES_HASH];
    enum tide_err err = TIDE_OK;

    for (uint32_t n = series.first; err == TIDE_OK && n < series.end; n++, row++)
        if (is_wanted(search, (uint32_t)tide_packed_get(&keys, row)))
            err = tide_ranges_add(search->found, n, n + 1);
    return err;
}

static bool is_scan_cheaper(const struct search *search, uint64_t rows)
{
    const struct tide_labels labels = search->wanted->labels;
    size_t longest = 0;

    for (size_t i = 0; i < labels.count; i++)
        longest = tide_max_u64(longest, labels.pairs[i].value.len);
    return (double)rows * (ROW_COST + INLINE_BYTE_COST * (double)longest) <
           (double)search->count * (double)labels.count * LABEL_COST;
}

/* Narrows the series of a metric, which are one range, to those with all labels of a wanted one. */
static enum tide_err match_labels(const struct tide_block_index_reader *reader,
                                  const struct search *search, struct tide_arena *arena,
                                  struct tide_ranges *series)
{
    const struct tide_range all = tide_ranges_at(series, 0);
    struct tide_ranges matched = {.memory.limits = reader->limits};
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(series->count == 1);
    tide_ranges_clear(series);
    for (size_t i = 0; err == TIDE_OK && i < search->count; i++) {
        const struct tide_labels labels = search->wanted[i].labels;
        struct tide_matcher *matchers;

        tide_arena_reuse(arena);
        tide_ranges_clear(&matched);
        matchers = tide_arena_new_array(arena, labels.count, sizeof(*matchers));
        err = matchers == NULL ? TIDE_ERR_NO_MEMORY : tide_ranges_add(&matched, all.first, all.end);
        for (size_t k = 0; err == TIDE_OK && k < labels.count; k++)
            err = tide_matcher_init(&matchers[k], TIDE_MATCH_EQ, labels.pairs[k].name,
                                    labels.pairs[k].value, arena, NULL);
        if (err == TIDE_OK)
            err = tide_block_index_match(reader, matchers, labels.count, &matched);
        for (size_t k = 0; err == TIDE_OK && k < matched.count; k++)
            err = tide_ranges_add(series, tide_ranges_at(&matched, k).first,
                                  tide_ranges_at(&matched, k).end);
    }
    tide_ranges_deinit(&matched);
    return err == TIDE_OK ? tide_ranges_sort(series) : err;
}

static enum tide_err search_metric(const struct tide_block_index_reader *reader,
                                   struct search *search, struct tide_arena *arena)
{
    struct tide_ranges series = {.memory.limits = reader->limits};
    struct tide_matcher metric;
    enum tide_err err = tide_matcher_init(&metric, TIDE_MATCH_EQ, TIDE_SLICE(TIDE_LABEL_METRIC),
                                          search->wanted->metric, arena, NULL);

    for (size_t i = 0; i < search->count; i++)
        search->filter[search->wanted[i].key % FILTER_BITS / 64] |= UINT64_C(1)
                                                                    << search->wanted[i].key % 64;
    if (err == TIDE_OK)
        err = tide_ranges_add(&series, 0, reader->block->index.series_count);
    if (err == TIDE_OK)
        err = tide_block_index_match(reader, &metric, 1, &series);
    if (err == TIDE_OK && series.count == 1 && !is_scan_cheaper(search, series.numbers))
        err = match_labels(reader, search, arena, &series);
    if (err == TIDE_OK)
        err = tide_block_series_scan(reader, &series, visit_rows, search);
    tide_ranges_deinit(&series);
    return err;
}

enum tide_err tide__index_find_wanted(const struct tide_block_index_reader *reader,
                                      const struct tide_wanted_series *wanted, size_t count,
                                      struct tide_ranges *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t first = 0; err == TIDE_OK && first < count;) {
        struct search search = {.wanted = &wanted[first], .found = out};

        for (; first < count && tide_slice_eq(wanted[first].metric, search.wanted->metric); first++)
            search.count++;
        tide_arena_reuse(arena);
        err = search_metric(reader, &search, arena);
    }
    tide_arena_free(arena);
    return err == TIDE_OK ? tide_ranges_sort(out) : err;
}

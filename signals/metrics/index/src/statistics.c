/* Counts the series of label pairs, and computes statistics. */
#include "series_ref_set_private.h"

#include "tide/base/integer.h"
#include "tide/base/knobs.h"

#include <roaring/roaring.h>

/* An index is sparse if it has more than one removed series for so many others. Then a compaction
 * copies at most this many series for each removal. */
#define SPARSE_RATIO 4u

/* Lists the pairs of one name. Returns false if sink wants no more. */
static bool pairs_of(const struct tide_index *index, const struct tide__name *name,
                     tide_index_pair_sink sink, void *context)
{
    for (uint32_t id = 0; id < name->value_count; id++) {
        const struct tide__value *value = tide__value_at(name, id);
        uint32_t series = tide__postings_count(&index->postings, value->postings);

        if (series > 0 &&
            !sink(context, name->text, tide__text_at(&index->symbols, value->text), series))
            return false;
    }
    return true;
}

/* Returns the handle of the postings of a label pair, which is 0 if no series has the pair. */
static uint32_t pair_postings(const struct tide_index *index, struct tide_slice name,
                              struct tide_slice value)
{
    const uint32_t name_id = tide__name_find(&index->symbols, name);
    const struct tide__name *entry;
    uint32_t id;

    if (name_id == TIDE_INDEX_NONE)
        return 0;
    entry = tide__name_at(&index->symbols, name_id);
    id = tide__value_find(&index->symbols, entry, value);
    return id == TIDE_INDEX_NONE ? 0 : tide__value_at(entry, id)->postings;
}

uint32_t tide_index_pair_count(const struct tide_index *index, struct tide_slice name,
                               struct tide_slice value)
{
    return tide__postings_count(&index->postings, pair_postings(index, name, value));
}

uint32_t tide_index_pair_newest(const struct tide_index *index, struct tide_label pair)
{
    struct tide__postings_view view;

    tide__postings_view(&index->postings, pair_postings(index, pair.name, pair.value), &view);
    if (view.count == 0)
        return TIDE_INDEX_NONE;
    return view.bitmap != NULL ? roaring_bitmap_maximum(view.bitmap) : view.refs[view.count - 1];
}

void tide_index_each_pair(const struct tide_index *index, struct tide_slice name,
                          tide_index_pair_sink sink, void *context)
{
    uint32_t only = name.len == 0 ? TIDE_INDEX_NONE : tide__name_find(&index->symbols, name);

    if (only != TIDE_INDEX_NONE)
        (void)pairs_of(index, tide__name_at(&index->symbols, only), sink, context);
    for (uint32_t id = 0; name.len == 0 && id < index->symbols.name_count; id++)
        if (!pairs_of(index, tide__name_at(&index->symbols, id), sink, context))
            return;
}

static uint64_t label_bytes(const struct tide_index *index)
{
    return index->restored.bytes +
           tide__vec_bytes(&index->added, index->ref_count - index->first_added, TIDE__SERIES_SHIFT,
                           sizeof(struct tide__series)) +
           tide__vec_bytes(&index->labels, index->labels_used, TIDE__LABELS_SHIFT, 1);
}

static uint64_t symbol_bytes(const struct tide_index *index)
{
    return sizeof(*index) + tide__symbols_bytes(&index->symbols);
}

uint64_t tide_index_bytes(const struct tide_index *index)
{
    return label_bytes(index) + tide__table_bytes(&index->series_table) + symbol_bytes(index);
}

static uint64_t dead_bytes(const struct tide_index *index)
{
    return index->dead_bytes + index->symbols.dead_bytes;
}

uint64_t tide_index_dead_bytes(const struct tide_index *index)
{
    return tide_min_u64(dead_bytes(index), tide_index_bytes(index));
}

bool tide_index_is_sparse(const struct tide_index *index)
{
    return dead_bytes(index) >= tide_knobs.index_repack_bytes_min &&
           (index->removed_count > index->series_count / SPARSE_RATIO ||
            dead_bytes(index) > tide_index_bytes(index) / (SPARSE_RATIO + 1));
}

bool tide_index_is_compact(const struct tide_index *index)
{
    return index->removed_count == 0 && dead_bytes(index) == 0;
}

void tide_index_stats(const struct tide_index *index, struct tide_index_stats *out)
{
    struct tide_index_stats stats = {.series = index->series_count};

    for (uint32_t id = 0; id < index->symbols.name_count; id++) {
        const struct tide__name *name = tide__name_at(&index->symbols, id);

        stats.names += name->live_series > 0;
        stats.values += name->live_values;
    }
    stats.bytes_labels = label_bytes(index);
    stats.bytes_table = tide__table_bytes(&index->series_table);
    stats.bytes_symbols = symbol_bytes(index);
    stats.bytes_postings = tide__postings_bytes(&index->postings);
    stats.bytes_dead = dead_bytes(index);
    *out = stats;
}

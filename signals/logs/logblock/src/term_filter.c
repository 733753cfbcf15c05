#include "tide/logblock/term_filter.h"

#include "terms_private.h"

#include "tide/base/mem.h"

static enum tide_err filter_of(const struct tide_bloom_items *items,
                               enum tide_logs_text_index level, struct tide_logs_term_filter **out)
{
    const size_t len = tide_bloom_bytes(items);
    struct tide_logs_term_filter *filter = tide_mem_new(sizeof(*filter) + len);

    if (filter == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&filter->base.refs, 1);
    filter->level = level;
    filter->len = len;
    for (size_t i = 0; i < items->count; i++)
        tide_bloom_set(filter->bits, len, items->items[i]);
    *out = filter;
    return TIDE_OK;
}

enum tide_err tide_logs_term_filter_new(const struct tide_slice *chunks, size_t count,
                                        size_t raw_bytes, struct tide_logs_decoder *decoder,
                                        struct tide_logs_term_filter **out)
{
    const struct tide__logs_text text = {
        .chunks = chunks, .count = count, .raw_bytes = raw_bytes, .adds_pairs = true};
    struct tide_bloom_items *items = tide_mem_new(sizeof(*items));
    enum tide_logs_text_index level = TIDE_LOGS_INDEX_WORDS;
    enum tide_err err;

    if (items == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide__logs_terms_add(items, &text, decoder, &level, NULL);
    if (err == TIDE_OK)
        err = filter_of(items, level, out);
    tide_mem_free(items->items);
    tide_mem_free(items);
    return err;
}

static bool is_on_entries(const struct tide_predicate *leaf)
{
    return leaf->source == TIDE_LOGS_FIELD_METADATA ||
           (leaf->source != TIDE_LOGS_FIELD_STREAM && leaf->text_count > 0);
}

bool tide_logs_term_filter_serves(const struct tide_predicate *predicate)
{
    return tide_predicate_has_leaf(predicate, is_on_entries);
}

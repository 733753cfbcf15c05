/* Lists the label names and values of a block. */
#include "block_private.h"
#include "time_filter_private.h"

/* Nanoseconds to find out whether a candidate has a pair, like tide_block_series_scan_cost(). */
#define PROBE_COST 200u
/* The series of a pair are tested in batches of this many ranges. */
#define PROBE_RANGES 64u

struct listing {
    struct tide_block_index_reader reader;
    const struct tide_select *select;
    struct tide__time_filter times;
    struct tide_ranges candidates;
    bool has_all;            /* Only the time range omits series. */
    struct tide_ranges ids;  /* The symbols to visit. */
    struct tide_ranges some; /* The pairs of the name that is probed. */
    struct tide_ranges hits;
    struct tide_block_postings_reader postings;
    tide_string_sink sink;
    void *context;
};

static enum tide_err symbol_emit(void *context, const struct tide_block_symbol *symbol)
{
    const struct listing *l = context;

    return l->sink(l->context, symbol->text) ? TIDE_OK : TIDE_END;
}

/* Returns whether a selected series has a symbol, as far as its own row shows. */
static enum tide__presence symbol_test(const struct listing *l,
                                       const struct tide_block_symbol *symbol)
{
    const enum tide__presence presence = tide__time_filter_test(&l->times, &symbol->times);

    return presence == TIDE__PRESENT && !l->has_all ? TIDE__UNCERTAIN : presence;
}

/* Returns TIDE_END if a selected series has a pair. */
static enum tide_err pair_probe(void *context, const struct tide_block_symbol *pair)
{
    struct listing *l = context;
    const enum tide__presence presence = symbol_test(l, pair);
    const size_t ranges_max = l->times.takes_all && l->select->keys == NULL ? 1 : PROBE_RANGES;
    enum tide_err err = TIDE_OK;

    if (presence != TIDE__UNCERTAIN)
        return presence == TIDE__PRESENT ? TIDE_END : TIDE_OK;
    for (uint32_t from = 0; err == TIDE_OK;) {
        tide_ranges_clear(&l->hits);
        err = tide_block_postings_intersect(&l->postings, pair, from, ranges_max, &l->hits);
        if (err != TIDE_OK || l->hits.count == 0)
            break;
        from = tide_ranges_at(&l->hits, l->hits.count - 1).end;
        err = tide__index_filter(&l->reader, l->select, 1, &l->hits);
        if (err == TIDE_OK && l->hits.count > 0)
            return TIDE_END;
    }
    return err;
}

static enum tide_err value_try(void *context, const struct tide_block_symbol *pair)
{
    const enum tide_err err = pair_probe(context, pair);

    return err == TIDE_END ? symbol_emit(context, pair) : err;
}

static enum tide_err name_try(void *context, const struct tide_block_symbol *name)
{
    struct listing *l = context;
    const enum tide__presence presence = symbol_test(l, name);
    enum tide_err err;

    if (presence != TIDE__UNCERTAIN)
        return presence == TIDE__PRESENT ? symbol_emit(l, name) : TIDE_OK;
    tide_ranges_clear(&l->some);
    err = tide_ranges_add(&l->some, name->pairs.first, name->pairs.end);
    if (err == TIDE_OK)
        err = tide_block_symbols_each(&l->reader, &l->reader.block->index.pairs, &l->some,
                                      pair_probe, l);
    return err == TIDE_END ? symbol_emit(l, name) : err;
}

/* Lists the values of a name, or the names if it is NULL: either those that the selected series
 * have, or each one for which such a series is found, whichever is cheaper. */
static enum tide_err symbols_list(struct listing *l, const struct tide_block_symbol *name)
{
    const struct tide_block_index *index = &l->reader.block->index;
    const struct tide_btree *tree = name == NULL ? &index->names : &index->pairs;
    const uint64_t pairs = name == NULL ? index->pair_count : name->pairs.end - name->pairs.first;
    enum tide_err err;

    l->has_all = l->candidates.numbers == index->series_count && l->select->keys == NULL;
    if (!l->has_all && tide_block_series_scan_cost(&l->candidates) < pairs * PROBE_COST) {
        err = tide__index_filter(&l->reader, l->select, UINT64_MAX, &l->candidates);
        if (err == TIDE_OK)
            err = tide_block_series_symbols(&l->reader, &l->candidates, name, &l->ids);
        return err == TIDE_OK ? tide_block_symbols_each(&l->reader, tree, &l->ids, symbol_emit, l)
                              : err;
    }
    tide_block_postings_begin(&l->postings, &l->reader, name == NULL ? &l->some : &l->ids,
                              &l->candidates);
    err = name == NULL ? tide_ranges_add(&l->ids, 0, index->name_count)
                       : tide_ranges_add(&l->ids, name->pairs.first, name->pairs.end);
    if (err == TIDE_OK)
        err = tide_block_symbols_each(&l->reader, tree, &l->ids,
                                      name == NULL ? name_try : value_try, l);
    tide_btree_release(&l->postings.cursor);
    return err;
}

enum tide_err tide_block_list_without(struct tide_block *block, const struct tide_select *select,
                                      const struct tide_tombstone *const *tombstones,
                                      size_t tombstone_count, struct tide_slice name,
                                      struct tide_query_limits *limits, tide_string_sink sink,
                                      void *sink_context)
{
    struct tide_diag diag = {""};
    struct listing l = {.reader = {&block->file, limits, &diag},
                        .select = select,
                        .times = tide__time_filter_of(&block->info, select),
                        .ids.memory.limits = limits,
                        .some.memory.limits = limits,
                        .hits.memory.limits = limits,
                        .sink = sink,
                        .context = sink_context};
    struct tide_block_symbol symbol = {.id = 0};
    enum tide_err err = name.len == 0 ? TIDE_OK : tide_block_index_name(&l.reader, name, &symbol);

    if (err == TIDE_OK && symbol.id != TIDE_BLOCK_INDEX_NONE)
        err = tide__index_candidates(&l.reader, select, &l.candidates);
    if (err == TIDE_OK)
        err = tide__index_hide(&l.reader, tombstones, tombstone_count, &l.candidates);
    if (err == TIDE_OK && l.candidates.count > 0)
        err = symbols_list(&l, name.len == 0 ? NULL : &symbol);
    tide_ranges_deinit(&l.candidates);
    tide_ranges_deinit(&l.ids);
    tide_ranges_deinit(&l.some);
    tide_ranges_deinit(&l.hits);
    return tide__index_result(&l.reader, err == TIDE_END ? TIDE_OK : err);
}

enum tide_err tide_block_list(struct tide_block *block, const struct tide_select *select,
                              struct tide_slice name, struct tide_query_limits *limits,
                              tide_string_sink sink, void *sink_context)
{
    return tide_block_list_without(block, select, NULL, 0, name, limits, sink, sink_context);
}

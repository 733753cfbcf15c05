/* Finds the series that satisfy matchers. Each matcher becomes a set of pairs. If it rejects the
 * empty value, only series with one of these pairs stay; otherwise the set has the values that it
 * rejects, and their series are removed. The cheapest matcher is applied first, either with its
 * postings or by looking at the labels of the remaining series (Mimir's lazy postings). */
#include "tide/base/integer.h"
#include "tide/blockfile/file.h"

#include "tide/base/mem.h"

/* Costs in nanoseconds, like tide_block_series_scan_cost(). */
#define PAIR_COST 30u          /* Reading a pair. */
#define PATTERN_COST 100u      /* Testing the values of a label in order, */
#define LONE_PATTERN_COST 300u /* and scattered ones. */
#define POSTINGS_COST 600u     /* Reading any postings at all. */
#define SEEK_COST 150u         /* Skipping to a place in them. */
#define POSTING_COST 2u
/* For more pairs than this, the number of series is estimated from the average. */
#define COUNTED_PAIRS_MAX 16u
/* Some regular expressions take milliseconds for a single value. */
#define CHECK_PATTERNS_EVERY 16u
#define CHECK_PAIRS_EVERY 1024u

struct term {
    const struct tide_matcher *matcher;
    struct tide_block_symbol name;
    struct tide_ranges pairs;
    bool removes;
    bool untested; /* `pairs` has candidates, which must still be tested with the pattern. */
    bool done;
    struct tide_block_symbol
        pair;                 /* If `pairs` is tested and has only one: that, without its text. */
    uint64_t lists, postings; /* Pairs with postings, and the sum of their series. */
};

struct matching {
    const struct tide_block_index_reader *reader;
    struct term *terms;
    size_t count;
    struct tide_ranges *series;
    struct tide_btree_cursor pairs;
    size_t term, literal; /* The literal that is being looked up. */
};

/* ---- From matchers to pairs ---- */

static struct tide_btree_target target_of(const struct term *term, struct tide_slice text)
{
    return (struct tide_btree_target){
        .first = term->name.pairs.first, .end = term->name.pairs.end, .text = text};
}

/* The literals of all matchers are looked up in one round trip. */
static void literals_ahead(void *context, struct tide_btree_prefetch *prefetch, uint64_t key)
{
    const struct matching *m = context;

    (void)key;
    for (size_t t = m->term, i = m->literal; t < m->count; t++, i = 0) {
        const struct term *term = &m->terms[t];

        if (term->name.id == TIDE_BLOCK_INDEX_NONE || term->matcher->kind != TIDE_MATCH_LITERALS)
            continue;
        for (; i < term->matcher->literal_count && !tide_btree_prefetch_is_full(prefetch); i++) {
            const struct tide_btree_target target = target_of(term, term->matcher->literals[i]);

            (void)tide_btree_prefetch_add(prefetch, &target);
        }
    }
}

/* Finds the pairs of the literals, or all other ones. */
static enum tide_err literals_find(struct matching *m, struct term *term, bool others)
{
    uint32_t from = term->name.pairs.first;
    enum tide_err err = TIDE_OK;

    for (m->literal = 0; err == TIDE_OK && m->literal < term->matcher->literal_count;
         m->literal++) {
        const struct tide_btree_target target =
            target_of(term, term->matcher->literals[m->literal]);
        uint32_t id;
        bool found;

        err = tide_btree_search(&m->pairs, &target, &id, &found);
        if (err != TIDE_OK || !found || id < from)
            continue;
        err = others ? tide_ranges_add(&term->pairs, from, id)
                     : tide_ranges_add(&term->pairs, id, id + 1);
        from = id + 1;
    }
    return err == TIDE_OK && others ? tide_ranges_add(&term->pairs, from, term->name.pairs.end)
                                    : err;
}

static enum tide_err prefix_find(struct matching *m, struct term *term)
{
    const struct tide_matcher *matcher = term->matcher;
    struct tide_btree_target target = target_of(term, matcher->prefix);
    uint32_t first, end;
    bool found;
    enum tide_err err = tide_btree_search(&m->pairs, &target, &first, &found);

    if (err != TIDE_OK)
        return err;
    first += found && matcher->kind == TIDE_MATCH_PREFIX && matcher->needs_more;
    target.after_prefix = true;
    err = tide_btree_search(&m->pairs, &target, &end, &found);
    return err == TIDE_OK ? tide_ranges_add(&term->pairs, first, end) : err;
}

/* Estimates how much there is to read for the pairs of a term. */
static enum tide_err term_measure(struct matching *m, struct term *term)
{
    const uint64_t average = term->name.series / (term->name.pairs.end - term->name.pairs.first);
    enum tide_err err = TIDE_OK;

    term->lists = term->postings = 0;
    if (term->untested || term->pairs.numbers > COUNTED_PAIRS_MAX) {
        term->lists = average > 2 ? term->pairs.numbers : 0;
        term->postings = term->lists * average;
        return TIDE_OK;
    }
    for (size_t i = 0; i < term->pairs.count; i++) {
        const struct tide_range range = tide_ranges_at(&term->pairs, i);

        for (uint32_t id = range.first; err == TIDE_OK && id < range.end; id++) {
            err = tide_block_symbol_read(&m->pairs, id, &term->pair);
            term->lists += tide_block_symbol_has_postings(&term->pair);
            term->postings += tide_block_symbol_has_postings(&term->pair) ? term->pair.series : 0;
        }
    }
    return err;
}

/* Finds the pairs of a term, as far as that is possible without testing values. */
static enum tide_err term_resolve(struct matching *m, struct term *term)
{
    const struct tide_matcher *matcher = term->matcher;
    const bool is_negated = matcher->op == TIDE_MATCH_NE || matcher->op == TIDE_MATCH_NRE;
    /* If the pattern takes the empty value, the pairs are those that it does not take. */
    const bool takes_empty = term->removes != is_negated;
    enum tide_err err;

    m->literal = 0;
    if (term->name.id == TIDE_BLOCK_INDEX_NONE || matcher->kind == TIDE_MATCH_ALL)
        return TIDE_OK;
    if (matcher->kind == TIDE_MATCH_LITERALS) {
        err = literals_find(m, term, takes_empty);
    } else if ((matcher->kind == TIDE_MATCH_PREFIX || matcher->kind == TIDE_MATCH_REGEX) &&
               matcher->prefix.len > 0 && !takes_empty) {
        term->untested = matcher->kind == TIDE_MATCH_REGEX;
        err = prefix_find(m, term);
    } else {
        term->untested = matcher->kind != TIDE_MATCH_NONEMPTY;
        err = tide_ranges_add(&term->pairs, term->name.pairs.first, term->name.pairs.end);
    }
    return err == TIDE_OK ? term_measure(m, term) : err;
}

/* Tests the values of an untested term. */
static enum tide_err term_test(struct matching *m, struct term *term)
{
    struct tide_ranges kept = {.memory.limits = m->reader->limits};
    const size_t check_every =
        term->matcher->kind == TIDE_MATCH_REGEX ? CHECK_PATTERNS_EVERY : CHECK_PAIRS_EVERY;
    size_t tested = 0;
    enum tide_err err = TIDE_OK;

    m->pairs.wanted = &term->pairs;
    for (size_t i = 0; err == TIDE_OK && i < term->pairs.count; i++) {
        const struct tide_range range = tide_ranges_at(&term->pairs, i);

        for (uint32_t id = range.first, row; err == TIDE_OK && id < range.end; id++) {
            err = tide_btree_seek_row(&m->pairs, id, &row);
            if (err == TIDE_OK &&
                tide_matcher_match(term->matcher, tide_btree_text(m->pairs.leaf, row)) !=
                    term->removes)
                err = tide_ranges_add(&kept, id, id + 1);
            if (err == TIDE_OK && ++tested % check_every == 0)
                err = tide_query_check(m->reader->limits);
        }
    }
    tide_ranges_move(&term->pairs, &kept);
    term->untested = false;
    return err == TIDE_OK ? term_measure(m, term) : err;
}

/* Leaves an untested term only the pairs that the remaining series have. */
static enum tide_err term_narrow(struct matching *m, struct term *term)
{
    const struct tide_range within = tide_ranges_at(&term->pairs, 0); /* It has no other. */
    struct tide_ranges used = {.memory.limits = m->reader->limits};
    enum tide_err err = tide_block_series_symbols(m->reader, m->series, &term->name, &used);

    tide_ranges_clear(&term->pairs);
    for (size_t i = 0; err == TIDE_OK && i < used.count; i++) {
        const struct tide_range range = tide_ranges_at(&used, i);

        err = tide_ranges_add(&term->pairs, range.first > within.first ? range.first : within.first,
                              range.end < within.end ? range.end : within.end);
    }
    tide_ranges_deinit(&used);
    return err;
}

/* ---- From pairs to series ---- */

/* Returns whether a term has all pairs of a name whose series are known without postings. */
static bool is_whole_name(const struct term *term)
{
    return !term->untested &&
           term->pairs.numbers == term->name.pairs.end - term->name.pairs.first &&
           !tide_block_symbol_has_postings(&term->name);
}

static enum tide_err hits_by_postings(struct matching *m, const struct term *term,
                                      struct tide_ranges *hits)
{
    struct tide_block_postings_reader postings;
    enum tide_err err = TIDE_OK;

    tide_block_postings_begin(&postings, m->reader, &term->pairs, m->series);
    if (is_whole_name(term))
        return tide_block_postings_intersect(&postings, &term->name, 0, SIZE_MAX, hits);
    m->pairs.wanted = &term->pairs;
    for (size_t i = 0, done = 0; err == TIDE_OK && i < term->pairs.count; i++) {
        const struct tide_range range = tide_ranges_at(&term->pairs, i);

        for (uint32_t id = range.first; err == TIDE_OK && id < range.end; id++) {
            struct tide_block_symbol pair = term->pair;

            if (term->pairs.numbers > 1)
                err = tide_block_symbol_read(&m->pairs, id, &pair);
            if (err == TIDE_OK)
                err = tide_block_postings_intersect(&postings, &pair, 0, SIZE_MAX, hits);
            if (err == TIDE_OK && ++done % CHECK_PAIRS_EVERY == 0)
                err = tide_query_check(m->reader->limits);
        }
    }
    tide_btree_release(&postings.cursor);
    return err == TIDE_OK && term->pairs.numbers > 1 ? tide_ranges_sort(hits) : err;
}

struct column_test {
    const struct tide_block_index_reader *reader;
    const struct term *term;
    struct tide_ranges *hits;
};

static enum tide_err hits_by_column(void *context, const struct tide_btree_node *leaf, uint32_t row,
                                    struct tide_range series)
{
    const struct column_test *test = context;
    const struct tide_block_symbol *name = &test->term->name;
    const struct tide_packed *column = tide_block_label_column(leaf, name->id);
    enum tide_err err = TIDE_OK;

    for (uint32_t n = series.first, pair; err == TIDE_OK && column != NULL && n < series.end; n++) {
        err =
            tide_block_label_pair(test->reader, name->pairs, tide_packed_get(column, row++), &pair);
        if (err == TIDE_OK && tide_ranges_contain(&test->term->pairs, pair))
            err = tide_ranges_add(test->hits, n, n + 1);
    }
    return err;
}

static enum tide_err term_apply(struct matching *m, struct term *term, bool by_column)
{
    struct tide_ranges hits = {.memory.limits = m->reader->limits};
    struct column_test test = {m->reader, term, &hits};
    enum tide_err err = TIDE_OK;

    if (term->pairs.count > 0)
        err = by_column ? tide_block_series_scan(m->reader, m->series, hits_by_column, &test)
                        : hits_by_postings(m, term, &hits);
    if (err == TIDE_OK && term->removes)
        err = tide_ranges_subtract(m->series, &hits);
    else if (err == TIDE_OK)
        tide_ranges_move(m->series, &hits);
    tide_ranges_deinit(&hits);
    term->done = true;
    return err;
}

/* ---- Planning ---- */

/* Returns the cost of the next step with a term, without looking at series. */
static uint64_t tables_cost(const struct matching *m, const struct term *term)
{
    const struct tide_ranges *series = m->series;
    const uint64_t spanned =
        tide_ranges_at(series, series->count - 1).end - tide_ranges_at(series, 0).first;
    /* Postings are read where candidates are, or skipped from one range of them to the next. */
    const uint64_t read = tide_min_u64(term->postings, TIDE_BLOCK_INDEX_SERIES_MAX) * spanned /
                          m->reader->block->index.series_count;

    if (term->untested)
        return term->pairs.numbers * PATTERN_COST;
    if (term->pairs.count == 0 || is_whole_name(term))
        return 0;
    if (term->lists == 0)
        return term->pairs.numbers * PAIR_COST;
    return term->pairs.numbers * PAIR_COST + POSTINGS_COST + term->lists * SEEK_COST +
           (series->count == 1
                ? read * POSTING_COST
                : tide_min_u64(read * POSTING_COST,
                               tide_min_u64(term->lists * series->count, UINT32_MAX) * SEEK_COST));
}

/* Takes the cheapest step. Returns TIDE_END if all terms are applied. */
static enum tide_err step(struct matching *m)
{
    const uint64_t scan_cost = tide_block_series_scan_cost(m->series);
    struct term *best = NULL;
    uint64_t best_cost = UINT64_MAX;
    bool by_column = false;
    enum tide_err err = TIDE_OK;

    for (struct term *term = m->terms; term < m->terms + m->count; term++) {
        const uint64_t tables = tables_cost(m, term);
        const uint64_t column =
            scan_cost + (term->untested ? tide_min_u64(m->series->numbers, term->pairs.numbers) *
                                              LONE_PATTERN_COST
                                        : 0);

        if (!term->done && tide_min_u64(tables, column) < best_cost) {
            best = term;
            best_cost = tide_min_u64(tables, column);
            by_column = column < tables;
        }
    }
    if (best == NULL)
        return TIDE_END;
    if (!best->untested)
        return term_apply(m, best, by_column);
    if (by_column)
        err = term_narrow(m, best);
    return err == TIDE_OK ? term_test(m, best) : err;
}

enum tide_err tide_block_index_match(const struct tide_block_index_reader *reader,
                                     const struct tide_matcher *matchers, size_t count,
                                     struct tide_ranges *series)
{
    struct matching m = {.reader = reader, .count = count, .series = series};
    enum tide_err err = TIDE_OK;

    if (count == 0 || series->count == 0)
        return TIDE_OK;
    m.terms = tide_mem_array(count, sizeof(*m.terms));
    if (m.terms == NULL)
        return TIDE_ERR_NO_MEMORY;
    m.pairs = (struct tide_btree_cursor){.reader = reader,
                                         .tree = &reader->block->index.pairs,
                                         .ahead = literals_ahead,
                                         .context = &m};
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        m.terms[i].matcher = &matchers[i];
        m.terms[i].pairs.memory.limits = reader->limits;
        m.terms[i].removes = tide_matcher_matches_empty(&matchers[i]);
        err = tide_block_index_name(reader, matchers[i].name, &m.terms[i].name);
    }
    for (; err == TIDE_OK && series->count > 0 && m.term < count; m.term++) {
        err = term_resolve(&m, &m.terms[m.term]);
        if (err == TIDE_OK && m.terms[m.term].pairs.count == 0)
            err = term_apply(&m, &m.terms[m.term], false);
    }
    for (size_t steps = 1; err == TIDE_OK && series->count > 0; steps++) {
        err = step(&m);
        if (err == TIDE_OK && steps % CHECK_PATTERNS_EVERY == 0)
            err = tide_query_check(reader->limits);
    }
    tide_btree_release(&m.pairs);
    for (size_t i = 0; i < count; i++)
        tide_ranges_deinit(&m.terms[i].pairs);
    tide_mem_free(m.terms);
    return err == TIDE_END ? TIDE_OK : err;
}

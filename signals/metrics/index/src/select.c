/* Finds the series that satisfy a set of matchers. Each matcher becomes a set of values of its
 * label. If the empty value satisfies the matcher, series with any other value are removed from the
 * result; if not, only series with one of the values are kept. Series without the label are then
 * handled correctly without further work. Sets that can be looked up are applied first, smallest
 * first. For the others, either the dictionary of the label or the remaining candidates are
 * scanned, whichever is less work. */
#include "deferred_regex_match_private.h"
#include "series_ref_set_private.h"

#include "tide/base/knobs.h"

#include <stdlib.h>

/* Checking a candidate's label costs about as much as checking this many values of the
 * dictionary. */
#define CANDIDATE_COST 4u
/* Looking up a literal costs about as much as intersecting so many references. */
#define LITERAL_COST 32u

struct term {
    const struct tide_matcher *matcher;
    bool take_out; /* Series with one of the values are removed from the result: the empty value
                      satisfies the matcher. */
    bool listed;
    struct tide__values values;
};

struct gather {
    struct tide__set *set;
    struct tide__deferred *deferred;
    struct term *term;
    uint32_t work;
};

/* Returns whether the set consists of the values that the pattern matches, not of all others. */
static bool is_pattern(const struct term *term)
{
    bool negative = term->matcher->op == TIDE_MATCH_NE || term->matcher->op == TIDE_MATCH_NRE;

    return negative == term->take_out;
}

static bool is_long_list(const struct term *term)
{
    return is_pattern(term) && term->matcher->kind == TIDE_MATCH_LITERALS &&
           term->matcher->literal_count > tide_knobs.index_few_literals;
}

static enum tide_err gather_add(struct gather *gather, uint32_t id)
{
    struct tide__values *values = &gather->term->values;
    uint32_t postings = tide__value_at(values->name, id)->postings;
    enum tide_err err;

    if (postings == 0)
        return TIDE_OK;
    if (values->count == values->capacity) {
        err = tide_query_memory_grow(&gather->set->memory, (void **)&values->ids, &values->capacity,
                                     values->count + 1, sizeof(*values->ids));
        if (err != TIDE_OK)
            return err;
    }
    values->ids[values->count++] = id;
    values->series += tide__postings_count(&gather->set->index->postings, postings);
    return TIDE_OK;
}

/* A tide__value_sink that adds the value if it belongs to the set. */
static enum tide_err gather_value(void *context, uint32_t id)
{
    struct gather *gather = context;
    enum tide_err err;

    if (++gather->work % TIDE__CHECK_EVERY == 0) {
        err = tide_query_check(gather->set->memory.limits);
        if (err != TIDE_OK)
            return err;
    }
    if (tide__deferred_match(gather->deferred, gather->term->matcher, gather->term->values.name,
                             id) == gather->term->take_out)
        return TIDE_OK;
    return gather_add(gather, id);
}

/* Finds the values of a term. Returns TIDE_END if some still have to be matched. */
static enum tide_err list_values(struct tide__set *set, struct tide__deferred *deferred,
                                 struct term *term)
{
    const struct tide_matcher *m = term->matcher;
    const struct tide__symbols *symbols = &set->index->symbols;
    const struct tide__name *name = term->values.name;
    struct gather gather = {.set = set, .deferred = deferred, .term = term};
    bool sorted = true;
    enum tide_err err = TIDE_OK;

    term->listed = true;
    if (is_pattern(term) && m->kind == TIDE_MATCH_LITERALS) {
        sorted = m->literal_count < 2;
        for (size_t i = 0; i < m->literal_count && err == TIDE_OK; i++) {
            uint32_t id = tide__value_find(symbols, name, m->literals[i]);

            if (id != TIDE_INDEX_NONE)
                err = gather_add(&gather, id);
        }
    } else if (is_pattern(term) && m->prefix.len > 0 &&
               (m->kind == TIDE_MATCH_PREFIX || m->kind == TIDE_MATCH_REGEX)) {
        sorted = false;
        err = tide__values_with_prefix(symbols, name, m->prefix, gather_value, &gather);
    } else {
        for (uint32_t id = 0; id < name->value_count && err == TIDE_OK; id++)
            err = gather_value(&gather, id);
    }
    if (err == TIDE_OK)
        err = tide__deferred_check(deferred);
    if (err == TIDE_OK && !sorted && term->values.count > 1)
        qsort(term->values.ids, term->values.count, sizeof(*term->values.ids), tide__id_cmp);
    return err;
}

/* Keeps the candidates whose label satisfies the matcher. Remembers the verdict on each value, so
 * that a regular expression is applied to it only once. Returns TIDE_END if some values still have
 * to be matched. */
static enum tide_err filter(struct tide__set *set, struct tide__deferred *deferred,
                            const struct term *term)
{
    enum { UNKNOWN, NO, YES };
    const struct tide_index *index = set->index;
    const struct tide__name *name = term->values.name;
    struct tide_query_memory memory = {.limits = set->memory.limits};
    uint8_t *decided;
    size_t kept = 0;
    enum tide_err err = tide__set_to_refs(set);

    decided = tide_query_memory_calloc(&memory, name->value_count, 1, &err);
    if (decided == NULL)
        return err;
    for (size_t i = 0; i < set->count && err == TIDE_OK; i++) {
        uint32_t value = tide_index_value_id(index, set->refs[i], term->values.name_id);
        bool yes = term->take_out;

        if (i % TIDE__CHECK_EVERY == 0)
            err = tide_query_check(set->memory.limits);
        if (value != TIDE_INDEX_NONE) {
            if (decided[value] == UNKNOWN)
                decided[value] =
                    tide__deferred_match(deferred, term->matcher, name, value) ? YES : NO;
            yes = decided[value] == YES;
        }
        if (yes)
            set->refs[kept++] = set->refs[i];
    }
    set->count = kept;
    tide_query_memory_deinit(&memory);
    return err == TIDE_OK ? tide__deferred_check(deferred) : err;
}

/* Sorts terms: first sets to keep, by size; then sets to remove; then unlisted ones, cheapest
 * first. */
static int term_cmp(const void *a_term, const void *b_term)
{
    const struct term *a = a_term, *b = b_term;

    if (a->listed != b->listed)
        return a->listed ? -1 : 1;
    if (!a->listed)
        return (a->matcher->kind > b->matcher->kind) - (a->matcher->kind < b->matcher->kind);
    if (a->take_out != b->take_out)
        return a->take_out ? 1 : -1;
    return (a->values.series > b->values.series) - (a->values.series < b->values.series);
}

static enum tide_err apply(struct tide__set *set, struct tide__deferred *deferred,
                           struct term *term)
{
    size_t candidates = tide__set_count(set);
    enum tide_err err;

    if (candidates == 0)
        return TIDE_OK;
    if (!term->listed) {
        if (candidates < (is_long_list(term)
                              ? term->matcher->literal_count
                              : (uint64_t)CANDIDATE_COST * term->values.name->value_count))
            return filter(set, deferred, term);
        err = list_values(set, deferred, term);
        if (err != TIDE_OK)
            return err;
    }
    return term->take_out ? tide__set_and_not(set, &term->values)
                          : tide__set_and(set, &term->values);
}

/* Creates the terms. Returns false if no series can satisfy the matchers. */
static bool terms_init(const struct tide_index *index, const struct tide_matcher *matchers,
                       size_t count, struct term *terms, size_t *term_count)
{
    *term_count = 0;
    for (size_t i = 0; i < count; i++) {
        bool empty = tide_matcher_matches_empty(&matchers[i]);
        uint32_t name_id = tide__name_find(&index->symbols, matchers[i].name);

        if (name_id != TIDE_INDEX_NONE && tide__name_at(&index->symbols, name_id)->live_series == 0)
            name_id = TIDE_INDEX_NONE;
        if (name_id == TIDE_INDEX_NONE && !empty)
            return false;
        if (name_id == TIDE_INDEX_NONE)
            continue; /* No series has the label, so all satisfy the matcher. */
        terms[(*term_count)++] = (struct term){
            .matcher = &matchers[i],
            .take_out = empty,
            .values = {.name = tide__name_at(&index->symbols, name_id), .name_id = name_id}};
    }
    return true;
}

/* Returns whether finding the values of a term is cheap, however many candidates there are. */
static bool is_cheap(const struct term *term)
{
    if (term->values.name->value_count <= tide_knobs.index_small_dictionary_values)
        return true;
    return is_pattern(term) &&
           (term->matcher->kind == TIDE_MATCH_LITERALS || term->matcher->kind == TIDE_MATCH_PREFIX);
}

static enum tide_err run(struct tide__set *set, struct tide__deferred *deferred, struct term *terms,
                         size_t count)
{
    size_t next = 0;
    uint64_t fewest = UINT64_MAX; /* Series of the smallest set to keep. */
    enum tide_err err = tide_query_check(set->memory.limits);

    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        if (!is_cheap(&terms[i]) || is_long_list(&terms[i]))
            continue;
        err = list_values(set, deferred, &terms[i]);
        if (!terms[i].take_out && terms[i].values.series < fewest)
            fewest = terms[i].values.series;
    }
    /* Otherwise a long list waits, because the other terms may leave only a few candidates. */
    for (size_t i = 0; i < count && err == TIDE_OK; i++)
        if (is_long_list(&terms[i]) && fewest / LITERAL_COST > terms[i].matcher->literal_count)
            err = list_values(set, deferred, &terms[i]);
    if (err != TIDE_OK)
        return err;
    qsort(terms, count, sizeof(*terms), term_cmp);
    if (count > 0 && terms[0].listed && !terms[0].take_out)
        err = tide__set_of_values(set, &terms[next++].values);
    else
        err = tide__set_all(set);
    for (; next < count && err == TIDE_OK; next++)
        err = apply(set, deferred, &terms[next]);
    return err == TIDE_OK ? tide__set_to_refs(set) : err;
}

/* Moves the result to out. Only its own memory stays charged. */
static void return_refs(struct tide__set *set, struct tide_index_refs *out)
{
    uint64_t held = set->count * sizeof(set->refs[0]);
    uint32_t *fitting = tide_mem_realloc(set->refs, held + 1);

    if (fitting != NULL)
        set->refs = fitting;
    if (held < set->memory.heap_bytes)
        tide_query_memory_release(&set->memory, set->memory.heap_bytes - held);
    *out = (struct tide_index_refs){set->refs, set->count, set->memory};
    set->refs = NULL;
    set->memory = (struct tide_query_memory){0};
}

/* Selects with the verdicts known so far. Returns TIDE_END, without a result, if some values still
 * have to be matched. */
static enum tide_err select_known(struct tide__deferred *deferred, struct tide_index_refs *out)
{
    struct tide__set set = {.index = deferred->index, .memory.limits = deferred->memory.limits};
    struct term *terms = tide_mem_array(deferred->count + 1, sizeof(*terms));
    size_t term_count;
    enum tide_err err = TIDE_OK;

    if (terms == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__deferred_begin(deferred);
    if (terms_init(deferred->index, deferred->matchers, deferred->count, terms, &term_count))
        err = run(&set, deferred, terms, term_count);
    for (size_t i = 0; i < term_count; i++)
        tide_mem_free(terms[i].values.ids);
    tide_mem_free(terms);
    if (err == TIDE_OK)
        return_refs(&set, out);
    tide__set_deinit(&set);
    return err;
}

enum tide_err tide_index_select(const struct tide_index *index, const struct tide_matcher *matchers,
                                size_t count, struct tide_query_limits *limits,
                                const struct tide_index_lock *lock, struct tide_index_refs *out)
{
    struct tide__deferred deferred;
    enum tide_err err = tide__deferred_init(&deferred, index, matchers, count, limits);

    while (err == TIDE_OK) {
        err = select_known(&deferred, out);
        if (err != TIDE_END)
            break;
        if (lock != NULL)
            lock->release(lock->context);
        err = tide__deferred_evaluate(&deferred);
        if (lock != NULL)
            lock->take(lock->context);
    }
    tide__deferred_deinit(&deferred);
    return err;
}

void tide_index_refs_deinit(struct tide_index_refs *refs)
{
    tide_mem_free(refs->refs);
    tide_query_memory_deinit(&refs->memory);
    *refs = (struct tide_index_refs){0};
}

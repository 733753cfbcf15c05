/* Retention by selector. The ingester only knows series that are kept for a shorter time than the
 * rest of their tenant. A longer time for some series therefore becomes a shorter one for all
 * others: the tenant gets the longest retention, and selectors for the series that match none of
 * the longer ones. */
#include "resolve_private.h"

#include "tide/promql/parse.h"

/* The maximum number of selectors for the series that are not kept longer. There is one for each
 * way to choose a label from each longer selector. */
#define OTHERS_MAX 64u

struct tide_config_selector {
    struct tide_config_selector *next;
    struct tide_promql query;
    struct tide_matcher *inverse; /* The negation of each matcher. */
    int64_t time_ms;              /* 0: forever. */
};

void tide__config_selectors_release(struct tide_config_selector *first)
{
    for (struct tide_config_selector *p = first; p != NULL; p = p->next) {
        if (p->inverse != NULL)
            tide_matchers_release(p->inverse, p->query.root->u.selector.matcher_count);
        tide_promql_release(&p->query);
    }
}

/* Adds a selector to the front of c->parsed_selectors. */
static enum tide_err parse(struct tide_config *c, const struct tide_config_values *values,
                           struct tide_diag *diag)
{
    struct tide_config_selector *p = tide_arena_new_array(c->arena, 1, sizeof(*p));
    struct config_selector_item item = {NULL, 0};
    struct tide_diag cause = {{0}};
    enum tide_err err;

    if (p == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__config_values_store(values, 0, &item);
    err = tide_promql_parse_selector(tide_slice_str(item.match), c->arena, &p->query, &cause);
    if (err != TIDE_OK)
        return err == TIDE_ERR_NO_MEMORY
                   ? err
                   : tide__config_fail(values, "match", diag, "%s", cause.text);
    p->time_ms = item.retention_ms;
    p->next = c->parsed_selectors;
    c->parsed_selectors = p;
    return TIDE_OK;
}

static bool is_longer(int64_t time_ms, int64_t than_ms)
{
    return than_ms != 0 && (time_ms == 0 || time_ms > than_ms);
}

static enum tide_err invert(struct tide_arena *arena, struct tide_config_selector *p)
{
    static const enum tide_match_op inverse[] = {[TIDE_MATCH_EQ] = TIDE_MATCH_NE,
                                                 [TIDE_MATCH_NE] = TIDE_MATCH_EQ,
                                                 [TIDE_MATCH_RE] = TIDE_MATCH_NRE,
                                                 [TIDE_MATCH_NRE] = TIDE_MATCH_RE};
    const struct tide_matcher *matchers = p->query.root->u.selector.matchers;
    const size_t count = p->query.root->u.selector.matcher_count;
    struct tide_matcher *list = tide_arena_new_array(arena, count, sizeof(*list));
    enum tide_err err = list == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        err = tide_matcher_init(&list[i], inverse[matchers[i].op], matchers[i].name,
                                matchers[i].value, arena, NULL);
        if (err != TIDE_OK)
            tide_matchers_release(list, i);
    }
    if (err == TIDE_OK)
        p->inverse = list;
    return err;
}

/* Adds selectors for the series that match none of the longer ones. Each of them takes one inverse
 * matcher of each longer selector, and together they take all combinations. */
static enum tide_err add_others(struct tide_arena *arena,
                                struct tide_config_selector *const *longer, size_t longer_count,
                                int64_t time_ms, enum tide_signal_id signal,
                                struct tide_selector_retention *list, size_t *count)
{
    size_t combinations = 1;

    for (size_t i = 0; i < longer_count; i++) {
        combinations *= longer[i]->query.root->u.selector.matcher_count;
        if (combinations > OTHERS_MAX)
            return TIDE_ERR_LIMIT;
    }
    for (size_t n = 0; n < combinations; n++) {
        struct tide_matcher *matchers =
            tide_arena_new_array(arena, longer_count, sizeof(*matchers));
        size_t rest = n;

        if (matchers == NULL)
            return TIDE_ERR_NO_MEMORY;
        for (size_t i = 0; i < longer_count; i++) {
            const size_t choices = longer[i]->query.root->u.selector.matcher_count;

            matchers[i] = longer[i]->inverse[rest % choices];
            rest /= choices;
        }
        list[(*count)++] =
            (struct tide_selector_retention){matchers, longer_count, time_ms, signal};
    }
    return TIDE_OK;
}

enum tide_err tide__config_resolve_selectors(struct tide_config *c,
                                             const struct tide_config_values *owner,
                                             const char *key, enum tide_signal_id signal,
                                             struct tide_signal_retention *retention,
                                             struct tide_selectors *out, struct tide_diag *diag)
{
    const struct tide_config_value *given = tide__config_given(owner, key);
    struct tide_selector_retention *list =
        tide_arena_new_array(c->arena, given->count + OTHERS_MAX, sizeof(*list));
    struct tide_config_selector *longer[CONFIG_SELECTORS_MAX];
    const int64_t time_ms = retention->time_ms;
    size_t count = 0, longer_count = 0;
    enum tide_err err = list == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < given->count; i++) {
        struct tide_config_selector *p;

        err = parse(c, &given->items[i], diag);
        if (err != TIDE_OK)
            return err;
        p = c->parsed_selectors;
        if (p->time_ms > 0)
            list[count++] = (struct tide_selector_retention){
                p->query.root->u.selector.matchers, p->query.root->u.selector.matcher_count,
                p->time_ms, signal};
        if (!is_longer(p->time_ms, time_ms))
            continue;
        longer[longer_count++] = p;
        if (is_longer(p->time_ms, retention->time_ms))
            retention->time_ms = p->time_ms;
        err = invert(c->arena, p);
    }
    /* Downsampled data that outlives the samples of its series would need selectors of its own. */
    for (size_t i = 0; err == TIDE_OK && longer_count > 0 && i < TIDE_RESOLUTIONS; i++)
        if (retention->rows_ms[i] > time_ms)
            return tide__config_fail(
                owner, key, diag,
                "a selector cannot extend the retention if downsampled data is kept "
                "longer than samples");
    if (err == TIDE_OK && longer_count > 0)
        err = add_others(c->arena, longer, longer_count, time_ms, signal, list, &count);
    if (err == TIDE_ERR_LIMIT)
        return tide__config_fail(
            owner, key, diag,
            "too many selectors with several labels extend the retention; use one "
            "label in each");
    *out = (struct tide_selectors){list, count};
    return err;
}

/* Retention by selector. The ingester only knows series that are kept for a shorter time than the
 * rest of their tenant. A longer time for some series therefore becomes a shorter one for all
 * others: the tenant has the longest retention of all, and selectors for what matches none of those
 * that are kept longer. */
#include "config_private.h"

#include "tide/base/mem.h"
#include "tide/promql/parse.h"

#include <stdio.h>

/* Most selectors for the series that are not kept longer: one for each way to choose a label from
 * each longer selector. */
#define OTHERS_MAX 64u

struct parsed {
    struct parsed *next;
    struct tide_promql query;
    struct tide_matcher *inverse; /* Accepts what the matcher at the same place refuses. */
    int64_t time_ms;              /* 0: for ever. */
};

struct config_selectors {
    struct tide_arena *arena;
    struct parsed *parsed; /* Their regular expressions are to be released. */
};

void config_selectors_free(struct config_selectors *memory)
{
    if (memory == NULL)
        return;
    for (struct parsed *p = memory->parsed; p != NULL; p = p->next) {
        if (p->inverse != NULL)
            tide_matchers_release(p->inverse, p->query.root->u.selector.matcher_count);
        tide_promql_release(&p->query);
    }
    tide_arena_free(memory->arena);
    tide_mem_free(memory);
}

/* Returns NULL after an error. */
static struct parsed *parse(struct config_selectors *memory, const char *key,
                            const struct config_file_selector *from, enum tide_err *err,
                            struct tide_diag *diag)
{
    struct parsed *p = tide_arena_new_array(memory->arena, 1, sizeof(*p));
    struct tide_diag cause = {{0}};
    char place[128];

    *err = TIDE_ERR_NO_MEMORY;
    if (p == NULL)
        return NULL;
    snprintf(place, sizeof(place), "%s.retention", key);
    *err = config_settle_retention_time(place, from->retention, &p->time_ms, diag);
    if (*err != TIDE_OK)
        return NULL;
    *err =
        tide_promql_parse_selector(tide_slice_str(from->match), memory->arena, &p->query, &cause);
    if (*err != TIDE_OK) {
        tide_diag_set(diag, "%s.match: %s", key, cause.text);
        return NULL;
    }
    p->next = memory->parsed;
    memory->parsed = p;
    return p;
}

static bool is_longer(int64_t time_ms, int64_t than_ms)
{
    return than_ms != 0 && (time_ms == 0 || time_ms > than_ms);
}

static enum tide_err invert(struct config_selectors *memory, struct parsed *p)
{
    static const enum tide_match_op inverse[] = {[TIDE_MATCH_EQ] = TIDE_MATCH_NE,
                                                 [TIDE_MATCH_NE] = TIDE_MATCH_EQ,
                                                 [TIDE_MATCH_RE] = TIDE_MATCH_NRE,
                                                 [TIDE_MATCH_NRE] = TIDE_MATCH_RE};
    const struct tide_matcher *matchers = p->query.root->u.selector.matchers;
    const size_t count = p->query.root->u.selector.matcher_count;
    struct tide_matcher *list = tide_arena_new_array(memory->arena, count, sizeof(*list));
    enum tide_err err = list == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        err = tide_matcher_init(&list[i], inverse[matchers[i].op], matchers[i].name,
                                matchers[i].value, memory->arena, NULL);
        if (err != TIDE_OK)
            tide_matchers_release(list, i);
    }
    if (err == TIDE_OK)
        p->inverse = list;
    return err;
}

/* Adds selectors for the series that match none of the longer ones. Each of them takes one inverse
 * matcher of each longer selector, and together they take all combinations. */
static enum tide_err add_others(struct config_selectors *memory, struct parsed *const *longer,
                                size_t longer_count, int64_t time_ms,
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
            tide_arena_new_array(memory->arena, longer_count, sizeof(*matchers));
        size_t rest = n;

        if (matchers == NULL)
            return TIDE_ERR_NO_MEMORY;
        for (size_t i = 0; i < longer_count; i++) {
            const size_t choices = longer[i]->query.root->u.selector.matcher_count;

            matchers[i] = longer[i]->inverse[rest % choices];
            rest /= choices;
        }
        list[(*count)++] = (struct tide_selector_retention){matchers, longer_count, time_ms};
    }
    return TIDE_OK;
}

/* Rows that are kept for longer than the samples of their series would need selectors of their own.
 */
static enum tide_err check_rows(const char *key, const struct tide_retention *retention,
                                int64_t time_ms, struct tide_diag *diag)
{
    for (size_t i = 0; i < TIDE_RESOLUTIONS; i++)
        if (retention->rows_ms[i] > time_ms)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "%s: some series are kept for longer than the others, and "
                                 "downsampled data for longer than samples: only one of these is "
                                 "possible",
                                 key);
    return TIDE_OK;
}

enum tide_err config_selectors_settle(const char *key,
                                      const struct config_file_selectors *selectors,
                                      struct config *config, struct tide_retention *retention,
                                      struct tide_selectors *out, struct tide_diag *diag)
{
    struct config_selectors *memory = config->selectors_memory;
    struct tide_selector_retention *list;
    struct parsed *longer[CONFIG_SELECTORS_MAX];
    const int64_t time_ms = retention->time_ms;
    size_t count = 0, longer_count = 0;
    enum tide_err err = TIDE_OK;

    if (selectors->count == 0)
        return TIDE_OK;
    if (memory == NULL) {
        memory = config->selectors_memory = tide_mem_new(sizeof(*memory));
        if (memory != NULL)
            memory->arena = tide_arena_new(0);
    }
    list = memory == NULL || memory->arena == NULL
               ? NULL
               : tide_arena_new_array(memory->arena, selectors->count + OTHERS_MAX, sizeof(*list));
    if (list == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (unsigned i = 0; err == TIDE_OK && i < selectors->count; i++) {
        struct parsed *p;
        char item[96];

        snprintf(item, sizeof(item), "%s[%u]", key, i);
        p = parse(memory, item, &selectors->list[i], &err, diag);
        if (p == NULL)
            return err;
        if (p->time_ms > 0)
            list[count++] = (struct tide_selector_retention){
                p->query.root->u.selector.matchers, p->query.root->u.selector.matcher_count,
                p->time_ms};
        if (!is_longer(p->time_ms, time_ms))
            continue;
        longer[longer_count++] = p;
        if (is_longer(p->time_ms, retention->time_ms))
            retention->time_ms = p->time_ms;
        err = invert(memory, p);
    }
    if (err == TIDE_OK && longer_count > 0)
        err = check_rows(key, retention, time_ms, diag);
    if (err == TIDE_OK && longer_count > 0)
        err = add_others(memory, longer, longer_count, time_ms, list, &count);
    if (err == TIDE_ERR_LIMIT)
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "%s: too many selectors with several labels are kept for longer than "
                            "the other series: use one label in each",
                            key);
    *out = (struct tide_selectors){list, count};
    return err;
}

/* The querier's side: joins the templates of each partition to patterns.
 *
 * A variable without digits, such as the name of a user, makes a template for each of its values.
 * To join these, the templates are taken from the most frequent to the least. Each is compared with
 * the leaders so far, and joins the first that is similar. If none is, it becomes a leader. A
 * pattern is the template of a leader, with <_> for each word in which one of its members
 * differs. */
#include "patterns/patterns_private.h"

#include "engine_private.h"

#include "tide/base/compare.h"

struct member {
    const struct tide__template *template;
    size_t leader;
    struct tide__wildcards wildcards; /* Only a leader has these. */
};

static int most_lines_first(const void *a, const void *b)
{
    const struct tide__template *x = ((const struct member *)a)->template,
                                *y = ((const struct member *)b)->template;

    if (x->lines != y->lines)
        return x->lines > y->lines ? -1 : 1;
    return tide_slice_cmp(x->node.key, y->node.key);
}

/* Returns the entries of a map in order. Returns NULL, and sets *err, on a failure. */
static struct member *members_of(struct tide__template_table *table, const struct tide_map *map,
                                 enum tide_err *err)
{
    struct member *members =
        tide_query_memory_calloc(&table->memory, map->count, sizeof(*members), err);
    size_t count = 0;

    if (members == NULL)
        return NULL;
    TIDE_MAP_EACH (const struct tide__template, t, map)
        members[count++].template = t;
    tide_sort(members, count, sizeof(*members), most_lines_first);
    return members;
}

/* Moves the templates of a partition into `patterns`. */
static enum tide_err cluster(struct tide__template_table *table, struct tide_map *templates,
                             struct tide_map *patterns)
{
    enum tide_err err = TIDE_OK;
    struct member *members = members_of(table, templates, &err);

    if (members == NULL)
        return err;
    for (size_t i = 0; err == TIDE_OK && i < templates->count; i++) {
        size_t k = 0;

        while (k < i &&
               (members[k].leader != k ||
                !tide__templates_join(members[k].template->node.key, members[i].template->node.key,
                                      &members[k].wildcards)))
            k++;
        members[i].leader = k;
        err = tide_query_check(table->memory.limits);
    }
    for (size_t i = 0; err == TIDE_OK && i < templates->count; i++) {
        const struct member *leader = &members[members[i].leader];

        tide__template_print(leader->template->node.key, &leader->wildcards, &table->text);
        err = tide__templates_add(table, patterns, members[i].template);
    }
    tide__templates_clear(table, templates);
    return err;
}

static enum tide_err keep_largest(struct tide__result *result, struct tide__template_table *table,
                                  const struct tide_map *patterns, size_t limit)
{
    const size_t count = patterns->count < limit ? patterns->count : limit;
    enum tide_err err = TIDE_OK;
    const struct member *members = members_of(table, patterns, &err);
    struct tide_logs_pattern *kept =
        tide_query_memory_array(&result->memory, count, sizeof(*kept), &err);

    for (size_t i = 0; members != NULL && kept != NULL && i < count; i++) {
        const struct tide__template *t = members[i].template;
        uint8_t *text = tide_query_memory_array(&result->memory, t->node.key.len, 1, &err);
        struct tide_logs_pattern_sample *samples =
            tide_query_memory_array(&result->memory, t->count, sizeof(*samples), &err);

        if (text == NULL || samples == NULL)
            return err;
        tide_copy(text, t->node.key.ptr, t->node.key.len);
        tide_copy(samples, t->samples, t->count * sizeof(*samples));
        kept[i] = (struct tide_logs_pattern){{text, t->node.key.len}, samples, t->count};
    }
    result->base.patterns = kept;
    result->base.pattern_count = count;
    result->base.has_more_patterns = count < patterns->count;
    return err;
}

enum tide_err tide__fetch_patterns(struct tide__result *result, const struct tide__request *request)
{
    struct tide__template_table table = {.step_count = request->step_count,
                                         .memory.limits = result->query.limits};
    struct tide_map patterns = {0};
    enum tide_err err = tide__fetch_records(
        &result->query, request, (struct tide_record_sink){tide__template_table_take, &table});

    for (size_t i = 0; err == TIDE_OK && i < TIDE__PARTITIONS; i++)
        err = cluster(&table, &table.partitions[i].templates, &patterns);
    if (err == TIDE_OK)
        err = keep_largest(result, &table, &patterns, request->limit);
    tide__templates_clear(&table, &patterns);
    tide__template_table_deinit(&table);
    return err;
}

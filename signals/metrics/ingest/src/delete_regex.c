/* Deletions with regular expressions. Some expressions need microseconds for each letter of a
 * value, and the thread that applies a shard's Raft log works for all tenants. So the leader
 * evaluates the expressions first, and writes the values that they match into the log. Only the
 * tombstone for blocks keeps the expressions. They are evaluated when the tenant's blocks are read.
 */
#include "ingest_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/compare.h"
#include "tide/base/knobs.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"

#include <sched.h>
#include <stdlib.h>

/* Most bytes of the values of a part. Up to this limit a pattern of literals is recognised as a
 * set. */
#define PART_BYTES 200000u
/* Limit for the time in which the expressions of one deletion are evaluated and its parts are
 * written into the log. */
#define MATCH_MS_MAX 60000

/* A part of a deletion: the values of some series that match. */
struct part {
    const struct tide_deletion_sink *sink;
    const struct tide_tombstone *all;
    struct tide_matcher *matchers; /* Those of `all`, with only one expression for each label. */
    size_t matcher_count;
    bool of_exemplars;
    uint32_t first, last;      /* Order keys. */
    struct tide_slice *values; /* tide_knobs.deletion_part_series for each matcher. */
    size_t series, bytes;
};

/* Appends the values as an alternation of literals, each once. */
static void write_pattern(struct tide_slice *values, size_t count, struct tide_buf *out)
{
    qsort(values, count, sizeof(*values), tide_compare_slices);
    for (size_t i = 0; i < count; i++) {
        if (i > 0 && tide_slice_eq(values[i], values[i - 1]))
            continue;
        if (i > 0)
            tide_buf_byte(out, '|');
        for (size_t k = 0; k < values[i].len; k++) {
            const uint8_t c = values[i].ptr[k];

            if (c != 0 && strchr("\\|().*+?[]{}^$", c) != NULL)
                tide_buf_byte(out, '\\');
            tide_buf_byte(out, c);
        }
    }
}

/* Passes the step to the sink, with values in the place of expressions. A part without series gets
 * matchers that nothing satisfies. */
static enum tide_err send_part(const struct part *part)
{
    struct tide_tombstone t = *part->all;
    struct tide_matcher *matchers = tide_mem_array(part->matcher_count, sizeof(*matchers));
    struct tide_buf *patterns = tide_mem_array(part->matcher_count, sizeof(*patterns));
    enum tide_err err = matchers == NULL || patterns == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    t.matcher_count = part->matcher_count;
    for (size_t i = 0; err == TIDE_OK && i < t.matcher_count; i++) {
        matchers[i] = part->matchers[i];
        if (matchers[i].kind != TIDE_MATCH_REGEX)
            continue;
        write_pattern(&part->values[i * tide_knobs.deletion_part_series], part->series,
                      &patterns[i]);
        err = tide_buf_ok(&patterns[i]);
        matchers[i].op = part->series > 0 ? TIDE_MATCH_RE : TIDE_MATCH_NRE;
        matchers[i].value = part->series > 0 ? tide_buf_view(&patterns[i]) : TIDE_SLICE(".*");
    }
    t.matchers = matchers;
    if (err == TIDE_OK)
        err = part->sink->step(part->sink->context,
                               &(struct tide_deletion){.tombstone = &t,
                                                       .items = !part->of_exemplars,
                                                       .keys = {part->first, part->last},
                                                       .attachments = part->of_exemplars});
    for (size_t i = 0; patterns != NULL && i < t.matcher_count; i++)
        tide_buf_deinit(&patterns[i]);
    tide_mem_free(patterns);
    tide_mem_free(matchers);
    return err;
}

static enum tide_err part_end(struct part *part)
{

    enum tide_err err;

    if (part->series == 0)
        return TIDE_OK;
    err = send_part(part);
    part->series = part->bytes = 0;
    return err;
}

static bool is_full(const struct part *part)
{
    return part->series == tide_knobs.deletion_part_series || part->bytes >= PART_BYTES;
}

static void add_value(struct part *part, size_t matcher, struct tide_slice value)
{
    if (part->matchers[matcher].kind != TIDE_MATCH_REGEX)
        return;
    part->values[matcher * tide_knobs.deletion_part_series + part->series] = value;
    part->bytes += value.len + 1; /* With its separator, so that empty values count, too. */
}

/* ---- Samples in memory ---- */

/* Deletes the samples of the selected series, in parts. All series with the same order key are in
 * one part. */
static enum tide_err delete_series(struct part *part, struct tide_head *head,
                                   struct tide_series_set *set)
{
    uint64_t cost = 0;
    enum tide_err err = TIDE_OK;

    part->of_exemplars = false;
    for (size_t i = 0; err == TIDE_OK && i < set->count; i++) {
        const uint64_t own = tide__delete_cost(head, tide_head_set_ref(set, i), part->all);
        const uint32_t key = set->ops->order_key(set, i);

        if (part->series > 0 && key != part->last &&
            (is_full(part) || cost + own > tide_knobs.deletion_part_samples)) {
            err = part_end(part);
            cost = 0;
        }
        /* Real labels never give so many series the same key. */
        if (part->series == tide_knobs.deletion_part_series)
            return TIDE_ERR_LIMIT;
        if (part->series == 0)
            part->first = key;
        part->last = key;
        for (size_t m = 0; m < part->matcher_count; m++)
            add_value(part, m, set->ops->label(set, i, part->matchers[m].name));
        part->series++;
        cost += own;
    }
    return err == TIDE_OK ? part_end(part) : err;
}

static enum tide_err delete_samples(struct part *part, struct tenant *tenant,
                                    struct tide_query_limits *limits)
{
    struct tide_tombstone since_ever = *part->all;
    struct tide_series_set *set;
    enum tide_err err;

    /* An HA pair with only older samples in the head still knows the times that it has flushed. */
    since_ever.min_ms = INT64_MIN;
    do /* TIDE_ERR_UNAVAILABLE: samples are being moved, which takes some milliseconds. */
        err = tide__delete_select(tenant->head, &since_ever, limits, &set);
    while (err == TIDE_ERR_UNAVAILABLE && sched_yield() == 0 &&
           tide_query_check(limits) == TIDE_OK);
    if (err != TIDE_OK)
        return err;
    err = delete_series(part, tenant->head, set);
    set->ops->free(set);
    return err;
}

/* ---- Exemplars ---- */

static enum tide_err delete_exemplars(struct part *part, struct tenant *tenant,
                                      const struct tide_query_limits *limits)
{
    const struct tide_tombstone *t = part->all;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_series_exemplars *found = NULL;
    size_t count = 0;
    enum tide_err err =
        arena == NULL
            ? TIDE_ERR_NO_MEMORY
            : tide_exemplars_collect(atomic_load(&tenant->exemplars), t->matchers, t->matcher_count,
                                     t->min_ms, t->max_ms, limits, arena, &found, &count);

    part->of_exemplars = true;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        for (size_t m = 0; m < part->matcher_count; m++)
            add_value(part, m, tide_labels_get(found[i].series, part->matchers[m].name));
        part->series++;
        if (is_full(part))
            err = part_end(part);
    }
    if (err == TIDE_OK)
        err = part_end(part);
    tide_arena_free(arena);
    return err;
}

/* Copies the matchers of the deletion, but no second expression for a label. The values that take
 * the place of the first one match all of them, and would be written once for each. */
static enum tide_err choose_matchers(struct part *part)
{
    struct tide_map names = {0};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < part->all->matcher_count; i++) {
        const struct tide_matcher *matcher = &part->all->matchers[i];

        if (matcher->kind == TIDE_MATCH_REGEX) {
            if (tide_map_get(&names, matcher->name) != NULL)
                continue;
            if (tide_map_add(&names, matcher->name, sizeof(struct tide_map_node)) == NULL)
                err = TIDE_ERR_NO_MEMORY;
        }
        part->matchers[part->matcher_count++] = *matcher;
    }
    tide_map_clear(&names, tide_mem_free);
    return err;
}

enum tide_err tide__delete_matched(struct tenant *tenant, const struct tide_tombstone *t,
                                   const struct tide_deletion_sink *sink)
{
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + MATCH_MS_MAX};
    struct part part = {.sink = sink, .all = t};
    enum tide_err err;

    part.matchers = tide_mem_array(t->matcher_count, sizeof(*part.matchers));
    err = part.matchers == NULL ? TIDE_ERR_NO_MEMORY : choose_matchers(&part);
    if (err == TIDE_OK) {
        part.values = tide_mem_array(part.matcher_count * tide_knobs.deletion_part_series,
                                     sizeof(*part.values));
        err = part.values == NULL ? TIDE_ERR_NO_MEMORY : delete_exemplars(&part, tenant, &limits);
    }
    if (err == TIDE_OK)
        err = delete_samples(&part, tenant, &limits);
    /* Evicted series have no labels to match, so no part has named them. */
    if (err == TIDE_OK) {
        TIDE_ASSERT(part.series == 0);
        part.of_exemplars = false;
        part.first = 0;
        part.last = UINT32_MAX;
        err = send_part(&part);
    }
    tide_mem_free(part.values);
    tide_mem_free(part.matchers);
    return err;
}

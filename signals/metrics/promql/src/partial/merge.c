/* Merges partial results, and computes the value of their node. */
#include "format_private.h"

#include "context/interval_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/labels/label_table.h"

struct tide__partial {
    struct tide__eval *eval;
    const struct tide_expr *aggregation;
    size_t step_count;
    size_t word_count;
    size_t first, end; /* States are added to the steps from `first` to end - 1. */
    bool has_groups;   /* Otherwise its states are rows. */
    enum tide_aggregate op;

    struct tide__label_map map; /* From labels to the index of a group or row. */
    size_t room;                /* Entries that the map can hold. */
    struct tide__group **groups;
    size_t group_capacity;
    struct tide__row *rows;
    size_t row_capacity;

    struct tide_query_memory memory; /* Accumulators, and the values of rows. */
    uint64_t checked_bytes;          /* Their memory at the last check_size(). */
    struct tide_arena *scratch;      /* The group or row that is being read. */
};

/* ---- Reading ---- */

enum tide_err tide__partial_new(struct tide__eval *eval, const struct tide_expr *aggregation,
                                struct tide__partial **out)
{
    struct tide__partial *partial = tide_mem_new(sizeof(*partial));
    enum tide_err err;

    if (partial == NULL)
        return TIDE_ERR_NO_MEMORY;
    partial->eval = eval;
    partial->aggregation = aggregation;
    partial->step_count = eval->grid->step_count;
    partial->word_count = eval->grid->word_count;
    partial->end = partial->step_count;
    partial->has_groups = tide__has_group_states(aggregation);
    partial->op = aggregation != NULL ? aggregation->u.aggregation.op : TIDE_AGG_OPERATORS;
    partial->room = 16;
    partial->memory = tide__memory_new(eval);
    partial->scratch = tide__arena_new(eval);
    err = tide__label_map_init(&partial->map, eval, partial->room);
    if (err == TIDE_OK && (partial->memory.arena == NULL || partial->scratch == NULL))
        err = TIDE_ERR_NO_MEMORY;
    if (err != TIDE_OK) {
        tide__partial_free(partial);
        return err;
    }
    *out = partial;
    return TIDE_OK;
}

void tide__partial_free(struct tide__partial *partial)
{
    if (partial == NULL)
        return;
    tide__label_map_deinit(&partial->map);
    tide_mem_free(partial->groups);
    tide_mem_free(partial->rows);
    tide_query_memory_deinit(&partial->memory);
    tide_arena_free(partial->scratch);
    tide_mem_free(partial);
}

/* The label sets of a piece. */
struct sets {
    struct tide_label_table table; /* Its texts are in the piece, */
    uint64_t *name_hashes, *value_hashes;
    bool *names_last, *values_last; /* but some were copied to memory that the query keeps. */
    struct tide_query_memory memory;
};

/* The labels of a group or row that is being read. The pairs are in `scratch`. */
struct item {
    struct tide_labels labels;
    uint64_t hash;
    struct sets *sets; /* The labels have these numbers there. */
    const struct tide_label_pair *numbers;
};

static enum tide_err sets_read(struct tide_slice bytes, struct sets *out)
{
    struct tide_label_table *table = &out->table;
    enum tide_err err;
    size_t texts;

    table->borrows = true;
    err = tide_label_table_add(table, bytes);
    if (err != TIDE_OK)
        return err;
    texts = table->name_count + table->value_count;
    out->name_hashes =
        tide_query_memory_calloc(&out->memory, texts, sizeof(*out->name_hashes), &err);
    out->names_last = tide_query_memory_calloc(&out->memory, texts, sizeof(*out->names_last), &err);
    if (err != TIDE_OK)
        return err;
    out->value_hashes = out->name_hashes + table->name_count;
    out->values_last = out->names_last + table->name_count;
    for (size_t i = 0; i < table->name_count; i++)
        out->name_hashes[i] = tide_hash64(table->names[i], 0);
    for (size_t i = 0; i < table->value_count; i++)
        out->value_hashes[i] = tide_hash64(table->values[i], 0);
    return tide_query_memory_charge(&out->memory, tide_label_table_bytes(table));
}

static enum tide_err sets_get(struct tide__partial *partial, struct sets *sets, size_t i,
                              struct item *out)
{
    const struct tide_label_pair *numbers = NULL;
    const struct tide_label *pairs;
    enum tide_err err = tide_label_table_get(&sets->table, i, partial->scratch, &out->labels);

    if (err != TIDE_OK)
        return tide__arena_no_memory(partial->eval, partial->scratch);
    if (out->labels.count > 0) /* Otherwise there may be no pairs at all. */
        numbers = sets->table.pairs + (i == 0 ? 0 : sets->table.ends[i - 1]);
    pairs = out->labels.pairs;
    out->sets = sets;
    out->numbers = numbers;
    for (size_t k = 0; k < out->labels.count; k++) {
        if (pairs[k].name.len == 0 || pairs[k].value.len == 0 ||
            (k > 0 && tide_slice_cmp(pairs[k - 1].name, pairs[k].name) >= 0))
            return TIDE_ERR_CORRUPT;
        out->hash = tide__pair_hash(out->hash, sets->name_hashes[numbers[k].name],
                                    sets->value_hashes[numbers[k].value]);
    }
    return TIDE_OK;
}

/* Copies a text of a piece to memory that lives as long as the query, once. */
static bool keep_text(struct tide_arena *arena, struct tide_slice *text, bool *lasts)
{
    struct tide_slice copy;

    if (*lasts)
        return true;
    copy = tide_arena_copy(arena, *text);
    if (copy.ptr == NULL)
        return false;
    *text = copy;
    *lasts = true;
    return true;
}

/* Copies a label set to memory that lives as long as the query. Most ingesters send the same
 * groups, so only texts that are new are copied. */
static enum tide_err keep_labels(struct tide__eval *eval, const struct item *item,
                                 struct tide_labels *out)
{
    struct sets *sets = item->sets;
    struct tide_label *pairs;

    pairs = tide_arena_alloc(eval->memory.arena, item->labels.count * sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < item->labels.count; i++) {
        const struct tide_label_pair n = item->numbers[i];
        struct tide_slice *name = &sets->table.names[n.name], *value = &sets->table.values[n.value];

        if (!keep_text(eval->memory.arena, name, &sets->names_last[n.name]) ||
            !keep_text(eval->memory.arena, value, &sets->values_last[n.value]))
            return TIDE_ERR_NO_MEMORY;
        pairs[i] = (struct tide_label){*name, *value};
    }
    *out = (struct tide_labels){pairs, item->labels.count};
    return TIDE_OK;
}

/* Finds the entry of a label set. *is_new is set if it was added; its labels are then kept with the
 * query. */
static enum tide_err find_entry(struct tide__partial *partial, const struct item *item, bool tag,
                                uint32_t *out, bool *is_new)
{
    const size_t before = partial->map.count;

    if (before == partial->room) {
        enum tide_err err = tide__label_map_grow(&partial->map, 2 * partial->room);

        if (err != TIDE_OK)
            return err;
        partial->room *= 2;
    }
    *out = tide__label_map_put_hashed(&partial->map, item->labels, item->hash, tag);
    *is_new = partial->map.count > before;
    if (!*is_new)
        return TIDE_OK;
    if (keep_labels(partial->eval, item, &partial->map.labels[*out]) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    return tide_query_memory_charge(&partial->eval->memory, 0);
}

static enum tide_err new_group(struct tide__partial *partial, uint32_t i)
{
    struct tide__group *group = tide_arena_new_array(partial->memory.arena, 1, sizeof(*group));
    enum tide_err err = tide_mem_grow((void **)&partial->groups, &partial->group_capacity, i + 1,
                                      sizeof(struct tide__group *));

    if (err != TIDE_OK)
        return err;
    if (group == NULL || !tide__accumulator_new(partial->op, partial->step_count,
                                                partial->memory.arena, &group->accumulator))
        return tide__arena_no_memory(partial->eval, partial->memory.arena);
    group->labels = partial->map.labels[i];
    partial->groups[i] = group;
    return TIDE_OK;
}

static enum tide_err add_group(struct tide__partial *partial, const struct item *item,
                               struct tide_reader *r, int64_t at, size_t step_count)
{
    struct tide__group *group;
    bool is_new = false;
    uint8_t flags;
    uint32_t i;
    enum tide_err err = find_entry(partial, item, false, &i, &is_new);

    if (err == TIDE_OK && is_new)
        err = new_group(partial, i);
    if (err != TIDE_OK)
        return err;
    group = partial->groups[i];
    flags = tide_get_kind(r, TIDE__GROUP_DROPS_NAME | TIDE__GROUP_BY_STEP);
    group->drop_name = (flags & TIDE__GROUP_DROPS_NAME) != 0 || group->drop_name;
    if ((flags & TIDE__GROUP_BY_STEP) == 0)
        err = tide__accumulator_read_columns(partial->op, &group->accumulator, partial->first,
                                             partial->end, at, step_count, partial->scratch, r);
    else
        err = tide__accumulator_read(partial->op, &group->accumulator, partial->first, partial->end,
                                     at, step_count, r);
    return err == TIDE_ERR_NO_MEMORY ? tide__arena_no_memory(partial->eval, partial->memory.arena)
                                     : err;
}

/* Reads the histograms of a row. Those that are used live as long as the query. */
static enum tide_err read_histograms(struct tide__partial *partial, struct tide_reader *r,
                                     const uint64_t *present, size_t step_count,
                                     const struct tide_histogram **out)
{
    struct tide_histogram *before = NULL;

    for (size_t s = 0; s < step_count; s++) {
        enum tide_err err;
        uint8_t kind;

        if (!tide__bit(present, s))
            continue;
        kind = tide_get_kind(r, TIDE__POINTS - 1);
        if (kind == TIDE__POINT_AS_BEFORE && before == NULL)
            tide_get_fail(r);
        if (kind == TIDE__POINT_HISTOGRAM) {
            before = tide_arena_new_array(partial->eval->memory.arena, 1, sizeof(*before));
            if (before == NULL)
                return TIDE_ERR_NO_MEMORY;
            err = tide_histogram_decode(r, partial->eval->memory.arena, before);
            if (err != TIDE_OK)
                return err;
        }
        out[s] = kind == TIDE__POINT_FLOAT ? NULL : before;
    }
    return tide_query_memory_charge(&partial->eval->memory, 0);
}

/* Reads the points of a row into `scratch`. */
static enum tide_err read_row(struct tide__partial *partial, struct tide_reader *r,
                              size_t step_count, struct tide__row *out)
{
    const size_t words = tide__word_count(step_count);
    const struct tide_histogram **histograms = NULL;
    struct tide__run run = {0, 0};
    const uint8_t flags = tide_get_kind(r, TIDE__ROW_DROPS_NAME | TIDE__ROW_HAS_HISTOGRAMS);
    enum tide_err err = TIDE_OK;

    out->drop_name = (flags & TIDE__ROW_DROPS_NAME) != 0;
    out->present = tide_arena_new_array(partial->scratch, words, sizeof(uint64_t));
    out->values = tide_arena_alloc(partial->scratch, step_count * sizeof(double));
    if ((flags & TIDE__ROW_HAS_HISTOGRAMS) != 0)
        histograms =
            tide_arena_new_array(partial->scratch, step_count, sizeof(struct tide_histogram *));
    if (out->present == NULL || out->values == NULL ||
        ((flags & TIDE__ROW_HAS_HISTOGRAMS) != 0 && histograms == NULL))
        return tide__arena_no_memory(partial->eval, partial->scratch);
    tide_get_copy(r, out->present, words * sizeof(uint64_t));
    if ((out->present[words - 1] & ~tide__last_word_mask(step_count)) != 0)
        return TIDE_ERR_CORRUPT;
    while (tide__next_run(out->present, step_count, &run))
        tide_get_copy(r, &out->values[run.first], (run.end - run.first) * sizeof(double));
    if (histograms != NULL)
        err = read_histograms(partial, r, out->present, step_count, histograms);
    out->histograms = histograms;
    return err == TIDE_OK ? tide_get_ok(r) : err;
}

/* Creates an empty row. */
static enum tide_err new_row(struct tide__partial *partial, uint32_t i, bool drop_name)
{
    enum tide_err err = tide_mem_grow((void **)&partial->rows, &partial->row_capacity, i + 1,
                                      sizeof(*partial->rows));

    if (err != TIDE_OK)
        return err;
    partial->rows[i] = (struct tide__row){
        .labels = partial->map.labels[i],
        .drop_name = drop_name,
        .values = tide_arena_alloc(partial->memory.arena, partial->step_count * sizeof(double)),
        .present =
            tide_arena_new_array(partial->memory.arena, partial->word_count, sizeof(uint64_t)),
    };
    return partial->rows[i].values == NULL || partial->rows[i].present == NULL
               ? tide__arena_no_memory(partial->eval, partial->memory.arena)
               : TIDE_OK;
}

/* Sets the histogram of a point. */
static enum tide_err set_histogram(struct tide__partial *partial, struct tide__row *row,
                                   size_t step, const struct tide_histogram *h)
{
    if (row->histograms == NULL && h == NULL)
        return TIDE_OK;
    if (row->histograms == NULL) {
        row->histograms =
            tide__eval_alloc(partial->eval, partial->step_count * sizeof(struct tide_histogram *));
        if (row->histograms == NULL)
            return tide__eval_no_memory(partial->eval);
        memset((void *)(uintptr_t)row->histograms, 0,
               partial->step_count * sizeof(struct tide_histogram *));
    }
    ((const struct tide_histogram **)(uintptr_t)row->histograms)[step] = h;
    return TIDE_OK;
}

/* Adds a point to a row. */
static enum tide_err add_point(struct tide__partial *partial, struct tide__row *row, size_t step,
                               double v, const struct tide_histogram *h)
{
    if (!tide__bit(row->present, step))
        row->values[step] = v;
    else if (partial->op == TIDE_AGG_COUNT_VALUES)
        row->values[step] += v;
    else
        return tide__eval_fail(partial->eval, TIDE_ERR_EXECUTION, TIDE__SAME_LABELS);
    tide__bit_set(row->present, step);
    return set_histogram(partial, row, step, h);
}

/* Adds the points of a run whose step i becomes step `at + i` of the row. */
static enum tide_err add_run(struct tide__partial *partial, struct tide__row *row,
                             const struct tide__row *from, struct tide__run run, int64_t at)
{
    const int64_t first = at + (int64_t)run.first, end = at + (int64_t)run.end;
    const int64_t from_min = (int64_t)partial->first, end_max = (int64_t)partial->end;
    const struct tide__run to = {(size_t)(first > from_min ? first : from_min),
                                 (size_t)(end < end_max ? end : end_max)};
    enum tide_err err = TIDE_OK;

    if (first >= end_max || end <= from_min)
        return TIDE_OK;
    if (from->histograms == NULL && tide__mark_run(row->present, to)) {
        memcpy(&row->values[to.first], &from->values[(int64_t)to.first - at],
               (to.end - to.first) * sizeof(double));
        return TIDE_OK;
    }
    for (size_t step = to.first; err == TIDE_OK && step < to.end; step++) {
        const size_t s = (size_t)((int64_t)step - at);

        err = add_point(partial, row, step, from->values[s], tide__row_histogram(from, s));
    }
    return err;
}

static enum tide_err add_row(struct tide__partial *partial, const struct item *item,
                             struct tide_reader *r, int64_t at, size_t step_count)
{
    struct tide__row from = {0};
    struct tide__run run = {0, 0};
    bool is_new = false;
    uint32_t i = 0;
    enum tide_err err = read_row(partial, r, step_count, &from);

    if (err == TIDE_OK)
        err = find_entry(partial, item, from.drop_name, &i, &is_new);
    if (err == TIDE_OK && is_new)
        err = new_row(partial, i, from.drop_name);
    while (err == TIDE_OK && tide__next_run(from.present, step_count, &run))
        err = add_run(partial, &partial->rows[i], &from, run, at);
    return err;
}

/* Adds the next group or row. `sets` has its labels. */
static enum tide_err add_item(struct tide__partial *partial, struct sets *sets, size_t i,
                              struct tide_reader *r, int64_t at, size_t step_count)
{
    struct item item = {.hash = 0};
    enum tide_err err;

    tide_arena_reset(partial->scratch);
    err = sets_get(partial, sets, i, &item);
    if (err != TIDE_OK)
        return err;
    return partial->has_groups ? add_group(partial, &item, r, at, step_count)
                               : add_row(partial, &item, r, at, step_count);
}

/* Charges the states, and requests a shorter interval if they are too large. */
static enum tide_err check_size(struct tide__partial *partial)
{
    struct tide__size size = {.step_count = partial->step_count,
                              .rows = partial->map.count,
                              .step_bytes = tide_arena_bytes(partial->memory.arena),
                              .done = 1};
    const enum tide_err err = tide_query_memory_charge(&partial->memory, 0);

    /* Counting the points takes a pass over all states. */
    if (err != TIDE_OK || size.step_bytes <= partial->checked_bytes + partial->checked_bytes / 8)
        return err;
    partial->checked_bytes = size.step_bytes;
    for (size_t i = 0; i < size.rows; i++)
        size.points +=
            tide__bits_count(partial->has_groups ? partial->groups[i]->accumulator.present
                                                 : partial->rows[i].present,
                             partial->word_count);
    return tide__interval_check(partial->eval, &size);
}

enum tide_err tide__partial_add(struct tide__partial *partial, int64_t at, struct tide_slice piece)
{
    struct tide_reader r = tide_reader(piece);
    const uint8_t form = tide_get_byte(&r);
    const size_t steps = (size_t)tide_get_uvarint_max(&r, UINT32_MAX);
    const struct tide_slice items = tide_get_bytes(&r);
    struct sets sets = {.memory.limits = partial->eval->limits};
    enum tide_err err = sets_read(r.rest, &sets);

    r.rest = items;
    if (err == TIDE_OK)
        err = tide_get_ok(&r);
    if (err == TIDE_OK &&
        (steps == 0 || form != (partial->has_groups ? TIDE__FORM_GROUPS : TIDE__FORM_ROWS)))
        err = TIDE_ERR_CORRUPT;
    for (size_t i = 0; err == TIDE_OK && i < sets.table.series_count; i++) {
        if (r.rest.len < steps / 8) { /* A step takes at least a bit. */
            err = TIDE_ERR_CORRUPT;
            break;
        }
        err = add_item(partial, &sets, i, &r, at, steps);
        if (err == TIDE_OK && i % 64 == 0)
            err = tide__eval_check(partial->eval);
        if (err == TIDE_OK)
            err = check_size(partial);
    }
    tide_label_table_deinit(&sets.table);
    tide_query_memory_deinit(&sets.memory);
    return err == TIDE_OK ? tide_get_end(&r) : err;
}

enum tide_err tide__partial_add_steps(struct tide__partial *partial, int64_t at, size_t first,
                                      size_t end, struct tide_slice piece)
{
    enum tide_err err;

    partial->first = first;
    partial->end = end;
    err = tide__partial_add(partial, at, piece);
    partial->first = 0;
    partial->end = partial->step_count;
    return err;
}

/* ---- The value ---- */

/* Makes a matrix of the rows, which takes ownership of their memory. */
static enum tide_err finish_rows(struct tide__partial *partial, struct tide__matrix **out)
{
    enum tide_err err;

    if (partial->map.count == 0)
        return tide__matrix_new(partial->eval, 0, out);
    err = tide__matrix_of_rows(partial->eval, partial->rows, partial->map.count, &partial->memory,
                               out);
    if (err == TIDE_OK)
        partial->rows = NULL;
    return err;
}

enum tide_err tide__partial_write(struct tide__partial *partial, struct tide__partial_sink sink)
{
    const struct tide__matrix m = {.eval = partial->eval,
                                   .step_count = partial->step_count,
                                   .word_count = partial->word_count,
                                   .row_count = partial->map.count,
                                   .rows = partial->rows};

    return partial->has_groups ? tide__groups_write(partial->eval, partial->aggregation,
                                                    partial->groups, partial->map.count, sink)
                               : tide__partial_of_rows(&m, sink);
}

enum tide_err tide__partial_finish(struct tide__partial *partial, const double *param,
                                   struct tide__matrix **out)
{
    struct tide__matrix *m;
    enum tide_err err;

    TIDE_ASSERT(partial->step_count == partial->eval->grid->step_count);
    if (partial->has_groups)
        return tide__groups_finish(partial->eval, partial->aggregation, param, partial->groups,
                                   partial->map.count, out);
    err = finish_rows(partial, &m);
    if (err != TIDE_OK)
        return err;
    /* The best rows of each set of series have the best rows of all. */
    if (partial->op == TIDE_AGG_TOPK || partial->op == TIDE_AGG_BOTTOMK ||
        partial->op == TIDE_AGG_LIMITK)
        return tide__aggregate_grouped(partial->eval, partial->aggregation, param, m, out);
    *out = m;
    return TIDE_OK;
}

/* Collects the states of a part, and computes its value from them. */
#include "partial_format_private.h"
#include "split_by_interval_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/labels/label_table.h"

struct tide__part {
    struct tide__eval *eval;
    const struct tide_expr *expr;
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

    struct tide_arena *arena; /* Cells, and the values of rows. */
    uint64_t charged;
    uint64_t checked_bytes;     /* Their memory at the last check_size(). */
    struct tide_arena *scratch; /* The group or row that is being read. */
};

/* ---- Reading ---- */

enum tide_err tide__part_new(struct tide__eval *eval, const struct tide_expr *expr,
                             struct tide__part **out)
{
    struct tide__part *part = tide_mem_new(sizeof(*part));
    enum tide_err err;

    if (part == NULL)
        return TIDE_ERR_NO_MEMORY;
    part->eval = eval;
    part->expr = expr;
    part->step_count = eval->grid->step_count;
    part->word_count = eval->grid->word_count;
    part->end = part->step_count;
    part->has_groups = tide__has_group_states(expr);
    part->op = expr->kind == TIDE_EXPR_AGGREGATE ? expr->u.aggregation.op : TIDE_AGG_OPERATORS;
    part->room = 16;
    part->arena = tide__arena_new(eval);
    part->scratch = tide__arena_new(eval);
    err = tide__label_map_init(&part->map, eval, part->room);
    if (err == TIDE_OK && (part->arena == NULL || part->scratch == NULL))
        err = TIDE_ERR_NO_MEMORY;
    if (err != TIDE_OK) {
        tide__part_free(part);
        return err;
    }
    *out = part;
    return TIDE_OK;
}

void tide__part_free(struct tide__part *part)
{
    if (part == NULL)
        return;
    if (part->map.eval != NULL)
        tide__label_map_deinit(&part->map);
    tide__release(part->eval, part->charged);
    tide_mem_free(part->groups);
    tide_mem_free(part->rows);
    tide_arena_free(part->arena);
    tide_arena_free(part->scratch);
    tide_mem_free(part);
}

/* The label sets of a piece with columns. */
struct sets {
    struct tide_label_table table; /* Its texts are in the piece, */
    uint64_t *name_hashes, *value_hashes;
    bool *names_last, *values_last; /* but some were copied to memory that the query keeps. */
    size_t charged;
};

/* The labels of a group or row that is being read. The pairs are in `scratch`. */
struct item {
    struct tide_labels labels;
    uint64_t hash;
    struct sets *sets; /* NULL, or the labels have these numbers there. */
    const struct tide_label_pair *numbers;
};

static void sets_deinit(struct tide__part *part, struct sets *sets)
{
    tide__release(part->eval, sets->charged);
    tide_label_table_deinit(&sets->table);
    tide_mem_free(sets->name_hashes);
    tide_mem_free(sets->names_last);
}

static enum tide_err sets_read(struct tide__part *part, struct tide_slice bytes, struct sets *out)
{
    struct tide_label_table *table = &out->table;
    enum tide_err err;
    size_t texts;

    table->borrows = true;
    err = tide_label_table_add(table, bytes);
    if (err != TIDE_OK)
        return err;
    texts = table->name_count + table->value_count;
    out->name_hashes = tide_mem_array(texts, sizeof(*out->name_hashes));
    out->names_last = tide_mem_array(texts, sizeof(*out->names_last));
    if (out->name_hashes == NULL || out->names_last == NULL)
        return TIDE_ERR_NO_MEMORY;
    out->value_hashes = out->name_hashes + table->name_count;
    out->values_last = out->names_last + table->name_count;
    for (size_t i = 0; i < table->name_count; i++)
        out->name_hashes[i] = tide_hash64(table->names[i], 0);
    for (size_t i = 0; i < table->value_count; i++)
        out->value_hashes[i] = tide_hash64(table->values[i], 0);
    err = tide__charge(part->eval, tide_label_table_bytes(table));
    if (err == TIDE_OK)
        out->charged = tide_label_table_bytes(table);
    return err;
}

static enum tide_err sets_get(struct tide__part *part, struct sets *sets, size_t i,
                              struct item *out)
{
    const struct tide_label_pair *numbers = NULL;
    const struct tide_label *pairs;
    enum tide_err err = tide_label_table_get(&sets->table, i, part->scratch, &out->labels);

    if (err != TIDE_OK)
        return tide__arena_no_memory(part->eval, part->scratch);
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

    if (sets == NULL)
        return tide_labels_copy(eval->arena, item->labels, out);
    pairs = tide_arena_alloc(eval->arena, item->labels.count * sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < item->labels.count; i++) {
        const struct tide_label_pair n = item->numbers[i];
        struct tide_slice *name = &sets->table.names[n.name], *value = &sets->table.values[n.value];

        if (!keep_text(eval->arena, name, &sets->names_last[n.name]) ||
            !keep_text(eval->arena, value, &sets->values_last[n.value]))
            return TIDE_ERR_NO_MEMORY;
        pairs[i] = (struct tide_label){*name, *value};
    }
    *out = (struct tide_labels){pairs, item->labels.count};
    return TIDE_OK;
}

/* Finds the entry of a label set. *is_new tells whether it was added; its labels are then kept with
 * the query. */
static enum tide_err find_entry(struct tide__part *part, const struct item *item, bool tag,
                                uint32_t *out, bool *is_new)
{
    const size_t before = part->map.count;

    if (before == part->room) {
        enum tide_err err = tide__label_map_grow(&part->map, 2 * part->room);

        if (err != TIDE_OK)
            return err;
        part->room *= 2;
    }
    *out = tide__label_map_put_hashed(&part->map, item->labels, item->hash, tag);
    *is_new = part->map.count > before;
    if (!*is_new)
        return TIDE_OK;
    if (keep_labels(part->eval, item, &part->map.labels[*out]) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    return tide__charge_arena(part->eval, part->eval->arena, &part->eval->arena_charged);
}

static enum tide_err new_group(struct tide__part *part, uint32_t i)
{
    struct tide__group *group = tide_arena_new_array(part->arena, 1, sizeof(*group));
    enum tide_err err = tide_mem_grow((void **)&part->groups, &part->group_capacity, i + 1,
                                      sizeof(struct tide__group *));

    if (err != TIDE_OK)
        return err;
    if (group == NULL || !tide__cell_new(part->op, part->step_count, part->arena, &group->cell))
        return tide__arena_no_memory(part->eval, part->arena);
    group->labels = part->map.labels[i];
    part->groups[i] = group;
    return TIDE_OK;
}

static enum tide_err add_group(struct tide__part *part, const struct item *item,
                               struct tide_reader *r, uint8_t form, int64_t at, size_t step_count)
{
    const bool columns = (form & TIDE__FORM_COLUMNS) != 0;
    struct tide__group *group;
    bool is_new = false;
    uint8_t flags;
    uint32_t i;
    enum tide_err err = find_entry(part, item, false, &i, &is_new);

    if (err == TIDE_OK && is_new)
        err = new_group(part, i);
    if (err != TIDE_OK)
        return err;
    group = part->groups[i];
    flags = tide_get_kind(r, TIDE__GROUP_DROPS_NAME | (columns ? TIDE__GROUP_BY_STEP : 0));
    group->drop_name = (flags & TIDE__GROUP_DROPS_NAME) != 0 || group->drop_name;
    if (columns && (flags & TIDE__GROUP_BY_STEP) == 0)
        err = tide__cell_read_columns(part->op, &group->cell, part->first, part->end, at,
                                      step_count, part->scratch, r);
    else
        err = tide__cell_read(part->op, &group->cell, part->first, part->end, at, step_count, r);
    return err == TIDE_ERR_NO_MEMORY ? tide__arena_no_memory(part->eval, part->arena) : err;
}

/* Reads the histograms of a row. Those that are used live as long as the query. */
static enum tide_err read_histograms(struct tide__part *part, struct tide_reader *r,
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
            before = tide_arena_new_array(part->eval->arena, 1, sizeof(*before));
            if (before == NULL)
                return TIDE_ERR_NO_MEMORY;
            err = tide_histogram_decode(r, part->eval->arena, before);
            if (err != TIDE_OK)
                return err;
        }
        out[s] = kind == TIDE__POINT_FLOAT ? NULL : before;
    }
    return tide__charge_arena(part->eval, part->eval->arena, &part->eval->arena_charged);
}

/* Reads the points of a row into `scratch`. */
static enum tide_err read_row(struct tide__part *part, struct tide_reader *r, size_t step_count,
                              struct tide__row *out)
{
    const size_t words = tide__word_count(step_count);
    const struct tide_histogram **histograms = NULL;
    struct tide__run run = {0, 0};
    const uint8_t flags = tide_get_kind(r, TIDE__ROW_DROPS_NAME | TIDE__ROW_HAS_HISTOGRAMS);
    enum tide_err err = TIDE_OK;

    out->drop_name = (flags & TIDE__ROW_DROPS_NAME) != 0;
    out->present = tide_arena_new_array(part->scratch, words, sizeof(uint64_t));
    out->values = tide_arena_alloc(part->scratch, step_count * sizeof(double));
    if ((flags & TIDE__ROW_HAS_HISTOGRAMS) != 0)
        histograms =
            tide_arena_new_array(part->scratch, step_count, sizeof(struct tide_histogram *));
    if (out->present == NULL || out->values == NULL ||
        ((flags & TIDE__ROW_HAS_HISTOGRAMS) != 0 && histograms == NULL))
        return tide__arena_no_memory(part->eval, part->scratch);
    tide_get_copy(r, out->present, words * sizeof(uint64_t));
    if ((out->present[words - 1] & ~tide__last_word_mask(step_count)) != 0)
        return TIDE_ERR_CORRUPT;
    while (tide__next_run(out->present, step_count, &run))
        tide_get_copy(r, &out->values[run.first], (run.end - run.first) * sizeof(double));
    if (histograms != NULL)
        err = read_histograms(part, r, out->present, step_count, histograms);
    out->histograms = histograms;
    return err == TIDE_OK ? tide_get_ok(r) : err;
}

/* Creates an empty row. */
static enum tide_err new_row(struct tide__part *part, uint32_t i, bool drop_name)
{
    enum tide_err err =
        tide_mem_grow((void **)&part->rows, &part->row_capacity, i + 1, sizeof(*part->rows));

    if (err != TIDE_OK)
        return err;
    part->rows[i] = (struct tide__row){
        .labels = part->map.labels[i],
        .drop_name = drop_name,
        .values = tide_arena_alloc(part->arena, part->step_count * sizeof(double)),
        .present = tide_arena_new_array(part->arena, part->word_count, sizeof(uint64_t)),
    };
    return part->rows[i].values == NULL || part->rows[i].present == NULL
               ? tide__arena_no_memory(part->eval, part->arena)
               : TIDE_OK;
}

/* Sets the histogram of a point. */
static enum tide_err set_histogram(struct tide__part *part, struct tide__row *row, size_t step,
                                   const struct tide_histogram *h)
{
    if (row->histograms == NULL && h == NULL)
        return TIDE_OK;
    if (row->histograms == NULL) {
        row->histograms =
            tide__eval_alloc(part->eval, part->step_count * sizeof(struct tide_histogram *));
        if (row->histograms == NULL)
            return tide__eval_no_memory(part->eval);
        memset((void *)(uintptr_t)row->histograms, 0,
               part->step_count * sizeof(struct tide_histogram *));
    }
    ((const struct tide_histogram **)(uintptr_t)row->histograms)[step] = h;
    return TIDE_OK;
}

/* Adds a point to a row. */
static enum tide_err add_point(struct tide__part *part, struct tide__row *row, size_t step,
                               double v, const struct tide_histogram *h)
{
    if (!tide__bit(row->present, step))
        row->values[step] = v;
    else if (part->op == TIDE_AGG_COUNT_VALUES)
        row->values[step] += v;
    else
        return tide__eval_fail(part->eval, TIDE_ERR_EXECUTION, TIDE__SAME_LABELS);
    tide__bit_set(row->present, step);
    return set_histogram(part, row, step, h);
}

/* Adds the points of a run whose step i becomes step `at + i` of the row. */
static enum tide_err add_run(struct tide__part *part, struct tide__row *row,
                             const struct tide__row *from, struct tide__run run, int64_t at)
{
    const int64_t first = at + (int64_t)run.first, end = at + (int64_t)run.end;
    const int64_t from_min = (int64_t)part->first, end_max = (int64_t)part->end;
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

        err = add_point(part, row, step, from->values[s], tide__row_histogram(from, s));
    }
    return err;
}

static enum tide_err add_row(struct tide__part *part, const struct item *item,
                             struct tide_reader *r, int64_t at, size_t step_count)
{
    struct tide__row from = {0};
    struct tide__run run = {0, 0};
    bool is_new = false;
    uint32_t i = 0;
    enum tide_err err = read_row(part, r, step_count, &from);

    if (err == TIDE_OK)
        err = find_entry(part, item, from.drop_name, &i, &is_new);
    if (err == TIDE_OK && is_new)
        err = new_row(part, i, from.drop_name);
    while (err == TIDE_OK && tide__next_run(from.present, step_count, &run))
        err = add_run(part, &part->rows[i], &from, run, at);
    return err;
}

/* Adds the next group or row. `sets` has its labels if the form has columns. */
static enum tide_err add_item(struct tide__part *part, struct sets *sets, size_t i,
                              struct tide_reader *r, uint8_t form, int64_t at, size_t step_count)
{
    struct item item = {.hash = 0};
    enum tide_err err;

    tide_arena_reset(part->scratch);
    if ((form & TIDE__FORM_COLUMNS) != 0) {
        err = sets_get(part, sets, i, &item);
    } else {
        err = tide_labels_unpack(r, part->scratch, &item.labels);
        if (err == TIDE_OK)
            item.hash = tide__labels_hash(item.labels);
    }
    if (err != TIDE_OK)
        return err;
    return part->has_groups ? add_group(part, &item, r, form, at, step_count)
                            : add_row(part, &item, r, at, step_count);
}

/* Charges the states, and asks for fewer steps if they are too large. */
static enum tide_err check_size(struct tide__part *part)
{
    struct tide__size size = {.step_count = part->step_count,
                              .rows = part->map.count,
                              .step_bytes = tide_arena_bytes(part->arena),
                              .done = 1};
    const enum tide_err err = tide__charge_arena(part->eval, part->arena, &part->charged);

    /* Counting the points takes a pass over all states. */
    if (err != TIDE_OK || size.step_bytes <= part->checked_bytes + part->checked_bytes / 8)
        return err;
    part->checked_bytes = size.step_bytes;
    for (size_t i = 0; i < size.rows; i++)
        size.points += tide__bits_count(part->has_groups ? part->groups[i]->cell.present
                                                         : part->rows[i].present,
                                        part->word_count);
    return tide__interval_check(part->eval, &size);
}

enum tide_err tide__part_add(struct tide__part *part, int64_t at, struct tide_slice piece)
{
    struct tide_reader r = tide_reader(piece);
    const uint8_t form = tide_get_kind(&r, TIDE__FORM_ROWS | TIDE__FORM_COLUMNS);
    const size_t steps = (size_t)tide_get_uvarint_max(&r, UINT32_MAX);
    const bool columns = (form & TIDE__FORM_COLUMNS) != 0;
    /* A step takes at least a bit, and a byte in a group without columns. */
    const size_t item_bytes = form == 0 ? steps : steps / 8;
    struct sets sets = {.charged = 0};
    enum tide_err err = TIDE_OK;
    size_t count;

    if (columns) {
        const struct tide_slice items = tide_get_bytes(&r);

        err = sets_read(part, r.rest, &sets);
        count = sets.table.series_count;
        r.rest = items;
    } else {
        count = tide_get_count(&r, item_bytes + 1);
    }
    if (err == TIDE_OK)
        err = tide_get_ok(&r);
    if (err == TIDE_OK && (steps == 0 || ((form & TIDE__FORM_ROWS) == 0) != part->has_groups))
        err = TIDE_ERR_CORRUPT;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        if (r.rest.len < item_bytes) {
            err = TIDE_ERR_CORRUPT;
            break;
        }
        err = add_item(part, &sets, i, &r, form, at, steps);
        if (err == TIDE_OK && i % 64 == 0)
            err = tide__eval_check(part->eval);
        if (err == TIDE_OK)
            err = check_size(part);
    }
    sets_deinit(part, &sets);
    return err == TIDE_OK ? tide_get_end(&r) : err;
}

enum tide_err tide__part_add_steps(struct tide__part *part, int64_t at, size_t first, size_t end,
                                   struct tide_slice piece)
{
    enum tide_err err;

    part->first = first;
    part->end = end;
    err = tide__part_add(part, at, piece);
    part->first = 0;
    part->end = part->step_count;
    return err;
}

/* ---- The value ---- */

/* Makes a matrix of the rows, which takes over their memory. */
static enum tide_err finish_rows(struct tide__part *part, struct tide__matrix **out)
{
    enum tide_err err;

    if (part->map.count == 0)
        return tide__matrix_new(part->eval, 0, out);
    err = tide__matrix_of_rows(part->eval, part->rows, part->map.count, part->arena, part->charged,
                               out);
    if (err != TIDE_OK)
        return err;
    part->rows = NULL;
    part->arena = NULL;
    part->charged = 0;
    return TIDE_OK;
}

enum tide_err tide__part_write(struct tide__part *part, struct tide__part_sink sink)
{
    const struct tide__matrix m = {.eval = part->eval,
                                   .step_count = part->step_count,
                                   .word_count = part->word_count,
                                   .row_count = part->map.count,
                                   .rows = part->rows};

    return part->has_groups
               ? tide__groups_write(part->eval, part->expr, part->groups, part->map.count, sink)
               : tide__part_of_rows(part->expr, &m, sink);
}

enum tide_err tide__part_finish(struct tide__part *part, struct tide__matrix **out)
{
    struct tide__matrix *m;
    enum tide_err err;

    TIDE_ASSERT(part->step_count == part->eval->grid->step_count);
    if (part->has_groups)
        return tide__groups_finish(part->eval, part->expr, part->groups, part->map.count, out);
    err = finish_rows(part, &m);
    if (err != TIDE_OK)
        return err;
    /* The best rows of each set of series have the best rows of all. */
    if (part->op == TIDE_AGG_TOPK || part->op == TIDE_AGG_BOTTOMK || part->op == TIDE_AGG_LIMITK)
        return tide__aggregate_whole(part->eval, part->expr, m, out);
    *out = m;
    return TIDE_OK;
}

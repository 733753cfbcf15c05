/* Takes the rows of a batch through a pipeline, within the limits of the query. */
#include "pipeline_private.h"

#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/template/log_template.h"

/* Most memory for the texts that stages make of one entry. Nested keys multiply. */
#define TEXTS_BYTES_MAX (16 * TIDE_LOGS_ENTRY_BYTES_MAX)
/* Most work of one search, which cannot be interrupted: see tide_regex_cost(). At worst that takes
 * ten seconds, but RE2's automaton nearly always needs a thousandth of it. */
#define SEARCH_COST_MAX (UINT64_C(1) << 30)
/* The work of beginning a batch. Pushes give many small ones, for which the clock is too dear. */
#define BATCH_WORK (TIDE__CHECKED_WORK / 32)

enum tide_err tide_logql_runner_new(const struct tide_logql_pipeline *pipeline,
                                    struct tide_query_limits *limits,
                                    struct tide_logql_runner **out)
{
    struct tide_logql_runner *r = tide_mem_new(sizeof(*r));

    if (r == NULL)
        return TIDE_ERR_NO_MEMORY;
    r->pipeline = pipeline;
    r->memory.limits = limits;
    r->work = TIDE__CHECKED_WORK; /* The first batch is checked at once. */
    r->texts = tide_arena_new(TEXTS_BYTES_MAX);
    if (r->texts == NULL) {
        tide_logql_runner_free(r);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = r;
    return TIDE_OK;
}

void tide_logql_runner_free(struct tide_logql_runner *r)
{
    if (r == NULL)
        return;
    tide_query_memory_deinit(&r->memory);
    tide_template_runner_free(r->templates);
    tide_buf_deinit(&r->name);
    tide_buf_deinit(&r->text);
    tide__labels_deinit(&r->labels);
    tide_arena_free(r->texts);
    tide_mem_free(r);
}

/* ---- Limits ---- */

void tide__runner_check(struct tide_logql_runner *r)
{
    const size_t bytes = tide_arena_bytes(r->texts) + tide__label_set_bytes(&r->labels) +
                         r->name.capacity + r->text.capacity +
                         (r->templates == NULL ? 0 : tide_template_runner_bytes(r->templates));

    r->work = 0;
    tide__runner_fail(r, tide_query_check(r->memory.limits));
    if (r->err == TIDE_OK && bytes > r->memory.heap_bytes)
        r->err = tide_query_memory_hold(&r->memory, bytes);
}

bool tide__runner_may_search(struct tide_logql_runner *r, const struct tide_regex *regex,
                             size_t bytes)
{
    const uint64_t cost = tide_regex_cost(regex, bytes);

    if (cost > SEARCH_COST_MAX)
        tide__runner_fail(
            r, tide_diag_err(&r->why, TIDE_ERR_EXECUTION,
                             "a regular expression is too complex for a text of %zu bytes", bytes));
    return tide__runner_work(r, cost);
}

uint8_t *tide__runner_alloc(struct tide_logql_runner *r, size_t bytes)
{
    uint8_t *memory = tide__runner_work(r, bytes) ? tide_arena_alloc(r->texts, bytes) : NULL;

    r->has_texts = true;
    if (memory == NULL && bytes + tide_arena_bytes(r->texts) > TEXTS_BYTES_MAX / 2)
        tide__runner_fail(r, tide_diag_err(&r->why, TIDE_ERR_EXECUTION,
                                           "the pipeline needs more than %zu MiB for one line",
                                           TEXTS_BYTES_MAX >> 20));
    if (memory == NULL)
        tide__runner_fail(r, TIDE_ERR_NO_MEMORY);
    return memory;
}

struct tide_slice tide__runner_copy(struct tide_logql_runner *r, struct tide_slice text)
{
    uint8_t *copy = text.len == 0 ? NULL : tide__runner_alloc(r, text.len);

    return copy == NULL ? TIDE_SLICE("")
                        : (struct tide_slice){memcpy(copy, text.ptr, text.len), text.len};
}

struct tide_slice tide__runner_copy_buffer(struct tide_logql_runner *r,
                                           const struct tide_buf *buffer)
{
    tide__runner_fail(r, tide_buf_ok(buffer));
    return tide__runner_copy(r, tide_buf_view(buffer));
}

void tide_logql_runner_explain(const struct tide_logql_runner *r, struct tide_diag *diag)
{
    if (r->why.text[0] != '\0')
        tide_diag_set(diag, "%s", r->why.text);
}

/* ---- Batches ---- */

enum tide_err tide_logql_runner_begin(struct tide_logql_runner *r,
                                      const struct tide_logs_batch *batch, size_t from, size_t to,
                                      bool backward)
{
    r->batch = *batch;
    r->from = from;
    r->to = to;
    r->backward = backward;
    r->row_count = r->rows_done = 0;
    r->previous_count = SIZE_MAX;
    if (!tide__labels_reset(&r->labels, batch->stream))
        tide__runner_fail(r, TIDE_ERR_NO_MEMORY);
    r->reads_metadata = batch->metadata_offsets != NULL &&
                        tide_logs_hints_need_metadata(&r->pipeline->hints, batch->stream);
    (void)tide__runner_work(r, BATCH_WORK);
    return r->err;
}

/* Takes the next rows into the window, and applies the leading filters. */
static void next_window(struct tide_logql_runner *r)
{
    const uint32_t *offsets = r->batch.line_offsets;
    const bool *selected = r->batch.selected;
    size_t kept = 0, count = 1,
           high = r->to - r->from < TIDE__WINDOW_ROWS ? r->to - r->from : TIDE__WINDOW_ROWS, first;

    TIDE_SEARCH(count, high, mid,
                (r->backward ? offsets[r->to] - offsets[r->to - mid]
                             : offsets[r->from + mid] - offsets[r->from]) < TIDE__WINDOW_BYTES);
    first = r->backward ? r->to - count : r->from;
    if (r->backward)
        r->to -= count;
    else
        r->from += count;
    for (size_t i = first; i < first + count; i++) {
        r->rows[kept] = (uint32_t)i;
        kept += selected == NULL || selected[i];
    }
    r->row_count = kept;
    r->rows_done = 0;
    for (size_t i = 0; i < r->pipeline->leading_count && r->row_count > 0; i++)
        tide__filter_window(r, r->pipeline->leading[i]);
    tide__window_select(r);
}

/* ---- Rows ---- */

static void load_entry(struct tide_logql_runner *r, size_t row)
{
    const struct tide_logs_batch *batch = &r->batch;

    r->time_ns = batch->times_ns[row];
    r->line =
        (struct tide_slice){batch->lines == NULL ? NULL : batch->lines + batch->line_offsets[row],
                            tide_logs_line_bytes(batch, row)};
    r->value = 1;
    r->parsed_count = 0;
    r->error.name.len = r->error.details.len = 0;
    r->error.after = NULL;
    if (r->labels.changed && !tide__labels_restore(&r->labels, batch->stream))
        tide__runner_fail(r, TIDE_ERR_NO_MEMORY);
    if (r->has_texts)
        tide_arena_reuse(r->texts);
    r->has_texts = false;
    if (r->reads_metadata)
        tide__load_metadata(r, tide_logs_batch_entry(batch, row).metadata);
}

static bool passes_stages(struct tide_logql_runner *r)
{
    const struct tide_logql_pipeline *p = r->pipeline;

    for (size_t i = 0; i < p->stage_count; i++)
        if (!tide__runner_work(r, 16 + r->line.len + r->labels.count + p->stages[i]->param_count) ||
            !tide__run_stage(r, p->stages[i]))
            return false;
    if (r->error.name.len > 0 || r->error.details.len > 0)
        tide__add_error_labels(r);
    /* This is the work of tide_logql_runner_labels(), which cannot fail. */
    return tide__runner_work(r, 4 * (p->grouping.label_count + r->labels.count));
}

static bool has_error(const struct tide_logql_runner *r)
{
    return r->error.name.len > 0 && !(r->error.of_parser && r->pipeline->keeps_parser_errors);
}

/* Returns whether the row certainly has the labels of the previous one, and remembers them. That is
 * possible if their texts last as long as the batch. */
static bool repeats_labels(struct tide_logql_runner *r)
{
    const struct tide_logql_grouping *grouping = &r->pipeline->grouping;
    const size_t known = r->previous_count;
    bool same = known != SIZE_MAX;
    size_t count = 0;

    r->previous_count = SIZE_MAX;
    if (r->labels.stream_changed || has_error(r))
        return false;
    for (size_t i = r->batch.stream.count; i < r->labels.count; i++) {
        const struct tide__label *label = &r->labels.items[i];

        if (!label->present || tide__names_have(grouping->labels, grouping->label_count,
                                                label->pair.name) == grouping->without)
            continue;
        if (r->has_texts || count == TIDE__PREVIOUS_LABELS_MAX)
            return false;
        same = same && count < known && label->category == r->previous[count].category &&
               tide__same_name(label->pair.value, r->previous[count].pair.value) &&
               tide__same_name(label->pair.name, r->previous[count].pair.name);
        r->previous[count++] = *label;
    }
    r->previous_count = count;
    return same && count == known;
}

enum tide_err tide_logql_runner_next(struct tide_logql_runner *r, struct tide_logql_row *out)
{
    while (r->err == TIDE_OK) {
        size_t row;

        if (r->rows_done == r->row_count) {
            if (r->from >= r->to)
                return TIDE_END;
            next_window(r);
            continue;
        }
        row = r->rows[r->backward ? r->row_count - 1 - r->rows_done : r->rows_done];
        r->rows_done++;
        load_entry(r, row);
        if (!passes_stages(r))
            continue;
        *out =
            (struct tide_logql_row){.index = row,
                                    .line = r->line,
                                    .value = r->value,
                                    .error = has_error(r) ? r->error.name : (struct tide_slice){0},
                                    .same_labels = repeats_labels(r)};
        return TIDE_OK;
    }
    return r->err;
}

struct tide_logql_labels tide_logql_runner_labels(struct tide_logql_runner *r)
{
    static const struct tide_logql_grouping all = {0};

    return tide__labels_collect(&r->labels, has_error(r) ? &all : &r->pipeline->grouping);
}

/* Tests the predicate of a pipeline on a window of rows, which spares parsers and templates most
 * lines. If a parser takes a value from a line, the line contains that value, except where it was
 * escaped or invalid. So leaves on fields become line filters, which search many lines at once. */
#include "pipeline_private.h"

#include "tide/base/ascii.h"
#include "tide/base/assert.h"

/* A shorter text is in nearly every line. */
#define LITERAL_BYTES_MIN 2u

/* ---- Compiling ---- */

/* Returns whether json and logfmt make this byte only of itself, or of an escape \u. */
static bool is_verbatim(uint8_t c)
{
    return c > ' ' && c != '"' && c != '\\' && c != '/' && c != '\'';
}

/* Returns the longest part of a text that a line must contain. */
static struct tide__literal literal_of(struct tide_slice text, bool has_escapes, bool ignores_case)
{
    struct tide__literal part = {.sufficient = true};

    for (size_t start = 0, end = 0; start < text.len; start = ++end) {
        while (end < text.len && (!has_escapes || is_verbatim(text.ptr[end])))
            end++;
        if (end - start > part.text.len)
            part.text = (struct tide_slice){text.ptr + start, end - start};
    }
    TIDE_ASSERT(!ignores_case || part.text.len <= TIDE__FOLDED_BYTES_MAX);
    for (size_t i = 0; ignores_case && i < part.text.len; i++)
        part.folded |= (uint64_t)tide_is_alpha(part.text.ptr[i]) << i;
    tide__literal_prepare(&part);
    return part;
}

void tide__window_search_init(struct tide_predicate_builder *builder,
                              const struct tide_predicate *leaf, size_t *budget,
                              struct tide_logql_line_matcher *out)
{
    const bool has_escapes = leaf->source != TIDE_LOGS_FIELD_LINE;
    const size_t count = leaf->text_count + has_escapes;
    struct tide__literal *literals;

    if (leaf->source == TIDE_LOGS_FIELD_STREAM || leaf->source == TIDE_LOGS_FIELD_METADATA ||
        leaf->text_count == 0 || count > *budget)
        return;
    literals = tide_predicate_array(builder, count, sizeof(*literals));
    if (literals == NULL)
        return;
    for (size_t i = 0; i < leaf->text_count; i++) {
        literals[i] = literal_of(leaf->texts[i], has_escapes, leaf->ignores_case);
        if (literals[i].text.len < LITERAL_BYTES_MIN)
            return;
    }
    if (has_escapes)
        literals[count - 1] = literal_of(TIDE_SLICE("\\u"), false, false);
    out->prefilter = (struct tide_logql_prefilter){literals, count, NULL};
    *budget -= count;
}

bool tide__window_can_search(const struct tide_predicate *leaf)
{
    const struct tide__leaf_context *context = leaf->context;

    return context != NULL && context->search.prefilter.count > 0;
}

/* ---- Testing ---- */

/* The candidates are the rows of the batch from `first` on. */
struct window {
    struct tide_logql_runner *runner;
    size_t first, count;
};

/* Replaces the rows of the runner by the candidates. */
static void rows_set(const struct window *w, const bool *candidates)
{
    struct tide_logql_runner *r = w->runner;
    size_t count = 0;

    for (size_t i = 0; i < w->count; i++) {
        r->rows[count] = (uint32_t)(w->first + i);
        count += candidates[i];
    }
    r->row_count = count;
}

/* Replaces the candidates by the rows of the runner. */
static void candidates_set(const struct window *w, bool *candidates)
{
    memset(candidates, false, w->count);
    for (size_t i = 0; i < w->runner->row_count; i++)
        candidates[w->runner->rows[i] - w->first] = true;
}

/* It leaves `accepts` to the filter itself, which counts its work. */
static enum tide_truth value_test(const struct tide_predicate *leaf, struct tide_slice value)
{
    if (!tide_predicate_allows_text(leaf, value))
        return TIDE_TRUTH_NO;
    return leaf->accepts == NULL ? TIDE_TRUTH_YES : TIDE_TRUTH_MAYBE;
}

static void narrow_by_metadata(const struct window *w, const struct tide_predicate *leaf,
                               enum tide_truth excluded, bool *candidates)
{
    const struct tide_logs_batch *batch = &w->runner->batch;
    const uint32_t *offsets = batch->metadata_offsets;
    const size_t bytes = offsets == NULL ? 0 : offsets[w->first + w->count] - offsets[w->first];
    struct tide__literal name = {.text = leaf->name};

    tide__literal_prepare(&name);
    if (bytes == 0 ||
        tide__literal_find(
            &name, (struct tide_slice){batch->metadata + offsets[w->first], bytes}) == SIZE_MAX) {
        if (excluded == TIDE_TRUTH_NO)
            memset(candidates, false, w->count);
        return;
    }
    (void)tide__runner_work(w->runner, bytes);
    for (size_t i = 0; i < w->count; i++) {
        struct tide_slice value;

        if (!candidates[i])
            continue;
        if (tide_logs_metadata_get(tide_logs_batch_entry(batch, w->first + i).metadata, leaf->name,
                                   &value))
            candidates[i] = value_test(leaf, value) != excluded;
        else
            candidates[i] = excluded != TIDE_TRUTH_NO;
    }
}

static void narrow(void *context, const struct tide_predicate *leaf, enum tide_truth excluded,
                   bool *candidates)
{
    const struct window *w = context;

    if (!tide__runner_work(w->runner, w->count))
        return;
    if (leaf->source == TIDE_LOGS_FIELD_STREAM) {
        const struct tide_slice value = tide_labels_get(w->runner->batch.stream, leaf->name);

        if ((value.len == 0 ? TIDE_TRUTH_NO : value_test(leaf, value)) == excluded)
            memset(candidates, false, w->count);
    } else if (leaf->source == TIDE_LOGS_FIELD_METADATA) {
        narrow_by_metadata(w, leaf, excluded, candidates);
    } else if (tide__window_can_search(leaf)) {
        struct tide_logql_line_term term = {
            .compiled = &((const struct tide__leaf_context *)leaf->context)->search};

        TIDE_ASSERT(excluded == TIDE_TRUTH_NO); /* Only leaves without texts are negated. */
        rows_set(w, candidates);
        tide__filter_window(w->runner,
                            &(struct tide_logql_line_filter){.terms = &term, .term_count = 1});
        candidates_set(w, candidates);
    }
}

void tide__window_select(struct tide_logql_runner *r)
{
    bool candidates[TIDE__WINDOW_ROWS], scratch[TIDE_PREDICATE_SCRATCH_ARRAYS * TIDE__WINDOW_ROWS];
    struct window w = {.runner = r};

    /* For one row, the stages themselves are as fast. */
    if (r->pipeline->window_predicate == NULL || r->row_count < 2)
        return;
    w.first = r->rows[0];
    w.count = r->rows[r->row_count - 1] + 1 - w.first;
    candidates_set(&w, candidates);
    (void)tide_predicate_select(r->pipeline->window_predicate,
                                &(struct tide_predicate_selector){w.count, scratch, narrow, &w},
                                candidates);
    rows_set(&w, candidates);
}

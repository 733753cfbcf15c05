/* Line filters, label filters and unwrap. */
#include "pipeline_private.h"

#include "tide/base/search.h"
#include "tide/base/units.h"

/* ---- Line filters ---- */

/* Decides about a line that the prefilter has not decided. */
static bool confirm(struct tide_logql_runner *r, const struct tide_logql_line_matcher *matcher,
                    struct tide_slice line)
{
    for (const struct tide_logql_prefilter *also = matcher->prefilter.also; also != NULL;
         also = also->also)
        if (tide__prefilter_test(also, line) == TIDE__NO_MATCH)
            return false;
    if (matcher->regex != NULL)
        return tide__runner_may_search(r, matcher->regex, line.len) &&
               tide_regex_found(matcher->regex, line);
    if (matcher->pattern != NULL)
        return tide__pattern_matches(matcher->pattern, line);
    return tide__ip_range_found(matcher->range, line);
}

bool tide__passes_line_filter(struct tide_logql_runner *r,
                              const struct tide_logql_line_filter *filter, struct tide_slice line)
{
    for (size_t i = 0; i < filter->term_count; i++) {
        const struct tide_logql_line_matcher *matcher = filter->terms[i].compiled;
        enum tide__verdict verdict;

        if (!tide__runner_work(r, 1 + line.len * matcher->prefilter.count))
            return false;
        verdict = tide__prefilter_test(&matcher->prefilter, line);
        if (verdict == TIDE__MATCH || (verdict == TIDE__MAY_MATCH && confirm(r, matcher, line)))
            return !filter->negated;
    }
    return filter->negated;
}

static struct tide_slice line_of(const struct tide_logs_batch *batch, size_t row)
{
    return (struct tide_slice){batch->lines + batch->line_offsets[row],
                               tide_logs_line_bytes(batch, row)};
}

/* Searches `count` lines as one text, and raises the verdicts of those that contain the literal. */
static void search_lines(const struct tide__literal *literal, const uint8_t *lines,
                         const uint32_t *offsets, size_t count, uint8_t *verdicts)
{
    const uint8_t verdict = literal->sufficient ? TIDE__MATCH : TIDE__MAY_MATCH;

    for (size_t row = 0; row < count; row++) {
        size_t at = tide__literal_find(
            literal, (struct tide_slice){lines + offsets[row], offsets[count] - offsets[row]});
        size_t high = count;

        if (at == SIZE_MAX)
            return;
        at += offsets[row];
        if (offsets[row + 1] <= at) {
            TIDE_SEARCH(row, high, mid, offsets[mid + 1] <= at);
        }
        /* An occurrence that includes the separator behind the line is none. */
        if (at + literal->text.len < offsets[row + 1] && verdicts[row] < verdict)
            verdicts[row] = verdict;
    }
}

void tide__filter_window(struct tide_logql_runner *r, const struct tide_logql_line_filter *filter)
{
    const size_t first = r->rows[0], span = r->rows[r->row_count - 1] + 1 - first;
    const uint32_t *offsets = r->batch.line_offsets + first;
    /* If an earlier filter has left few rows, searching the lines between them costs more. */
    const bool at_once = 3 * r->row_count > span;
    uint8_t verdicts[TIDE__WINDOW_ROWS];
    size_t kept = 0;

    memset(verdicts, TIDE__NO_MATCH, span);
    for (size_t t = 0; at_once && t < filter->term_count; t++) {
        const struct tide_logql_line_matcher *matcher = filter->terms[t].compiled;

        for (size_t i = 0;
             i < matcher->prefilter.count && tide__runner_work(r, offsets[span] - offsets[0]); i++)
            search_lines(&matcher->prefilter.literals[i], r->batch.lines, offsets, span, verdicts);
        for (size_t i = 0; i < r->row_count; i++) {
            uint8_t *verdict = &verdicts[r->rows[i] - first];

            if (*verdict == TIDE__MAY_MATCH)
                *verdict = confirm(r, matcher, line_of(&r->batch, r->rows[i])) ? TIDE__MATCH
                                                                               : TIDE__NO_MATCH;
        }
        if (r->err != TIDE_OK)
            break;
    }
    for (size_t i = 0; i < r->row_count; i++) {
        const uint32_t row = r->rows[i];

        r->rows[kept] = row;
        kept += at_once ? (verdicts[row - first] == TIDE__MATCH) != filter->negated
                        : tide__passes_line_filter(r, filter, line_of(&r->batch, row));
    }
    r->row_count = kept;
}

/* ---- Conversions ---- */

/* Describes an invalid duration in the words of Go, which queries and dashboards may know. */
static void describe_duration(struct tide_slice text, struct tide__line_error *error)
{
    const size_t sign = text.len > 0 && (text.ptr[0] == '-' || text.ptr[0] == '+');
    const uint8_t first = text.len > sign ? text.ptr[sign] : 0,
                  last = text.len > sign ? text.ptr[text.len - 1] : 0;

    error->after = "";
    if (first < '0' || first > '9')
        error->details = TIDE_SLICE("time: invalid duration ");
    else if (last >= '0' && last <= '9')
        error->details = TIDE_SLICE("time: missing unit in duration ");
    else
        error->details = TIDE_SLICE("time: unknown unit in duration ");
}

/* Reads a value as a number, as seconds or as bytes. Sets *error, but for its name, if it fails. */
static bool convert(enum tide_logql_conversion conversion, struct tide_slice text, double *out,
                    struct tide__line_error *error)
{
    uint64_t bytes;
    int64_t ns;

    if (conversion == TIDE_LOGQL_AS_NUMBER && tide_units_parse_number(text, out))
        return true;
    if (conversion == TIDE_LOGQL_AS_BYTES && tide_units_parse_bytes(text, &bytes)) {
        *out = (double)bytes;
        return true;
    }
    if (conversion >= TIDE_LOGQL_AS_DURATION && tide_units_parse_duration(text, &ns)) {
        *out = tide_units_seconds(ns);
        return true;
    }
    *error = (struct tide__line_error){.details = conversion == TIDE_LOGQL_AS_BYTES
                                                      ? TIDE_SLICE("size: parsing ")
                                                      : TIDE_SLICE("strconv.ParseFloat: parsing "),
                                       .quoted = text,
                                       .after = ": invalid syntax"};
    if (conversion >= TIDE_LOGQL_AS_DURATION)
        describe_duration(text, error);
    return false;
}

bool tide__convert(enum tide_logql_conversion conversion, struct tide_slice text, double *out)
{
    struct tide__line_error unused;

    return convert(conversion, text, out, &unused);
}

bool tide__run_unwrap(struct tide_logql_runner *r, const struct tide_logql_stage *stage)
{
    const struct tide__label *label = tide__labels_get(&r->labels, stage->text);

    if (label == NULL || label->pair.value.len == 0)
        return false;
    if (!convert(stage->conversion, label->pair.value, &r->value, &r->error)) {
        r->error.name = TIDE_SLICE("SampleExtractionErr");
        r->value = 0;
    }
    return true;
}

/* ---- Label filters ---- */

bool tide__value_matches(struct tide_logql_runner *r, const struct tide_matcher *matcher,
                         const struct tide_logql_prefilter *prefilter, struct tide_slice value)
{
    if (matcher->op == TIDE_MATCH_EQ)
        return tide__same_name(matcher->value, value);
    if (prefilter != NULL && tide__prefilter_test(prefilter, value) == TIDE__NO_MATCH)
        return matcher->op == TIDE_MATCH_NRE;
    if (matcher->kind == TIDE_MATCH_CONTAINS) /* At worst, its literal is compared at each byte. */
        r->work += value.len * (matcher->prefix.len / 256);
    return (matcher->regex == NULL || tide__runner_may_search(r, matcher->regex, value.len)) &&
           tide_matcher_match(matcher, value);
}

static enum tide_logql_conversion conversion_of(const struct tide_logql_filter *filter)
{
    return filter->kind == TIDE_LOGQL_FILTER_NUMBER  ? TIDE_LOGQL_AS_NUMBER
           : filter->kind == TIDE_LOGQL_FILTER_BYTES ? TIDE_LOGQL_AS_BYTES
                                                     : TIDE_LOGQL_AS_DURATION;
}

bool tide__comparison_passes(const struct tide_logql_filter *filter, struct tide_slice text)
{
    double value = 0;

    return !tide__convert(conversion_of(filter), text, &value) ||
           tide__logql_compare(filter->op, value, filter->value);
}

/* A value that cannot be converted passes, with an error. The first error stays. */
static bool passes_comparison(struct tide_logql_runner *r, const struct tide_logql_filter *filter,
                              struct tide_slice text)
{
    struct tide__line_error error;
    double value = 0;

    if (convert(conversion_of(filter), text, &value, &error))
        return tide__logql_compare(filter->op, value, filter->value);
    if (r->error.name.len == 0) {
        r->error = error;
        r->error.name = TIDE_SLICE("LabelFilterErr");
    }
    return true;
}

bool tide__passes_label_filter(struct tide_logql_runner *r, const struct tide_logql_filter *filter)
{
    const struct tide__label *label;
    struct tide_slice value;

    if (!tide__runner_work(r, 16))
        return false;
    if (filter->kind == TIDE_LOGQL_FILTER_OR)
        return tide__passes_label_filter(r, filter->lhs) ||
               tide__passes_label_filter(r, filter->rhs);
    if (filter->kind == TIDE_LOGQL_FILTER_AND) {
        const bool passes = tide__passes_label_filter(r, filter->lhs);

        /* The right side runs in any case: it may set an error, which an `or` lets through. */
        return tide__passes_label_filter(r, filter->rhs) && passes;
    }
    if (filter->kind == TIDE_LOGQL_FILTER_STRING &&
        tide__same_name(filter->name, TIDE_SLICE(TIDE_LOGQL_LABEL_ERROR)))
        return tide__value_matches(r, filter->matcher, filter->prefilter, r->error.name);
    if (filter->kind == TIDE_LOGQL_FILTER_IP && r->error.name.len > 0)
        return true;
    label = tide__labels_get(&r->labels, filter->name);
    value = label == NULL ? TIDE_SLICE("") : label->pair.value;
    if (!tide__runner_work(r, value.len))
        return false;
    if (filter->kind == TIDE_LOGQL_FILTER_STRING)
        return tide__value_matches(r, filter->matcher, filter->prefilter, value);
    if (label == NULL)
        return false;
    if (filter->kind == TIDE_LOGQL_FILTER_IP)
        return tide__ip_range_found(filter->range, value) == (filter->op == TIDE_OP_EQ);
    return passes_comparison(r, filter, value);
}

/* A compiled pipeline, and the state in which its stages work on one entry. The runner keeps the
 * first error. Stages go on after it without harm, and the runner returns it instead of the row. */
#ifndef TIDE_LOGQL_PIPELINE_PRIVATE_H
#define TIDE_LOGQL_PIPELINE_PRIVATE_H

#include "label_set_private.h"
#include "match/match_private.h"

#include "tide/base/ascii.h"
#include "tide/signal/query_memory.h"

/* What tide_logql_pipeline_allow_groups() adds to the hints. */
struct tide__groups {
    struct tide_slice names[TIDE_LOGS_GROUP_NAMES_MAX];
    struct tide_logs_name_use uses[TIDE_LOGS_GROUP_NAMES_MAX];
    size_t name_count;
    unsigned parsers;
    bool are_allowed, changes_lines;
};

struct tide_logql_pipeline {
    /* The line filters that see the stored line. They run first, wherever they were written. */
    const struct tide_logql_line_filter **leading;
    size_t leading_count;
    /* The part of the hints' predicate for which a search can spare a parser or a template. */
    const struct tide_predicate *window_predicate;
    const struct tide_logql_stage **stages; /* All others, in their order. */
    size_t stage_count;
    /* The output is grouped so. Its labels are sorted and distinct. */
    struct tide_logql_grouping grouping;
    bool reads_clock;

    /* The labels that the output or a stage may read, sorted. No others are extracted. */
    bool needs_all;
    struct tide_slice *needed;
    size_t needed_count;
    uint64_t needed_lengths; /* Bit i is set if the length of a needed name may be i modulo 64. */
    /* As in Loki, json and logfmt stop reading a line when this many labels have been set. It
     * is SIZE_MAX unless the grouping is `by`. */
    size_t parsed_enough;
    bool keeps_parser_errors; /* They are labels like others, and no errors of a row. */

    struct tide_logs_hints hints;
    struct tide__groups groups;
};

/* The value of __error__, with the makings of __error_details__, which few rows need. */
struct tide__line_error {
    struct tide_slice name; /* Empty if there is none. */
    bool of_parser;
    struct tide_slice details;
    const char *after; /* If it is not NULL, the details go on with `quoted` in quotes, and this. */
    struct tide_slice quoted;
};

/* The lines that the leading filters search at once. They stay in the processor's cache. */
#define TIDE__WINDOW_ROWS 1024u
#define TIDE__WINDOW_BYTES (64u << 10)

/* With more labels, rows seldom repeat them all. */
#define TIDE__PREVIOUS_LABELS_MAX 4u

struct tide_logql_runner {
    const struct tide_logql_pipeline *pipeline;
    struct tide_query_memory memory; /* The most that its buffers have had. */
    enum tide_err err;
    struct tide_diag why;
    uint64_t work; /* Since the last check of the deadline: at most about 10 ns for each. */

    /* The batch. Rows from `from` up to `to` have not been in a window yet. */
    struct tide_logs_batch batch;
    size_t from, to;
    bool backward;
    bool reads_metadata;
    /* The labels of the previous row's output that are not the stream's. SIZE_MAX: not known. */
    struct tide__label previous[TIDE__PREVIOUS_LABELS_MAX];
    size_t previous_count;
    /* The window: the rows that have passed the leading filters, and how many were processed. */
    uint32_t rows[TIDE__WINDOW_ROWS];
    size_t row_count, rows_done;

    /* The entry. */
    int64_t time_ns;
    struct tide_slice line;
    double value;
    struct tide__label_set labels;
    size_t parsed_count; /* Labels that stages have set. */
    struct tide__line_error error;
    struct tide_arena *texts; /* Names, values and lines that stages have made. */
    bool has_texts;

    /* Scratch space of stages. */
    struct tide_buf name, text;
    struct tide_template_runner *templates; /* NULL until it is needed. */
};

static inline bool tide__is_parser(const struct tide_logql_stage *stage)
{
    return stage->kind >= TIDE_LOGQL_JSON && stage->kind <= TIDE_LOGQL_UNPACK;
}

static inline bool tide__changes_line(const struct tide_logql_stage *stage)
{
    return stage->kind == TIDE_LOGQL_UNPACK || stage->kind == TIDE_LOGQL_LINE_FORMAT ||
           stage->kind == TIDE_LOGQL_DECOLORIZE;
}

/* Returns the tide_logs_parser of a stage, or 0. */
static inline unsigned tide__parser_bit(const struct tide_logql_stage *stage)
{
    return stage->kind == TIDE_LOGQL_JSON     ? TIDE_LOGS_JSON
           : stage->kind == TIDE_LOGQL_LOGFMT ? TIDE_LOGS_LOGFMT
                                              : 0u;
}

/* Returns the path of an argument of json or logfmt if it is one key that is also a valid name of a
 * label, or else an empty text. */
static inline struct tide_slice tide__key_of(const struct tide_logql_param *param)
{
    const struct tide__step *step = param->path->steps;

    return param->path->count == 1 && step->index == SIZE_MAX &&
                   tide_is_identifier(step->key, false)
               ? step->key
               : TIDE_SLICE("");
}

/* ---- predicate.c, groups.c. Both get a pipeline that has its stages. ---- */

/* The context of each leaf that is not negated. */
struct tide__leaf_context {
    const struct tide_logql_filter *filter; /* For `accepts`. */
    /* Finds the lines for which the leaf may hold, unless its prefilter is empty. */
    struct tide_logql_line_matcher search;
};

/* Sets the predicate of the hints, and that of windows. Returns false if there is no memory. */
bool tide__compile_predicate(struct tide_logql_pipeline *p, struct tide_arena *arena);
/* Sets p->groups. */
void tide__plan_groups(struct tide_logql_pipeline *p);

/* ---- window_filter.c ---- */

/* Each costs a pass over the lines, so a pipeline has no more. */
#define TIDE__WINDOW_LITERALS_MAX 64u

/* Sets the search for a leaf if it has one, and takes the number of its literals from *budget. */
void tide__window_search_init(struct tide_predicate_builder *builder,
                              const struct tide_predicate *leaf, size_t *budget,
                              struct tide_logql_line_matcher *out);
bool tide__window_can_search(const struct tide_predicate *leaf);
/* Keeps those rows of the window that may satisfy the pipeline's window_predicate. */
void tide__window_select(struct tide_logql_runner *r);

/* ---- runner.c ---- */

/* Keeps an error, unless there is one already or it is TIDE_OK. */
static inline void tide__runner_fail(struct tide_logql_runner *r, enum tide_err err)
{
    if (r->err == TIDE_OK)
        r->err = err;
}

/* Checks the deadline, and charges the runner's memory. */
void tide__runner_check(struct tide_logql_runner *r);

#define TIDE__CHECKED_WORK (1u << 20)

/* Counts work, and checks the limits when enough has added up. Returns false after an error. */
static inline bool tide__runner_work(struct tide_logql_runner *r, uint64_t work)
{
    r->work += work;
    if (r->work >= TIDE__CHECKED_WORK)
        tide__runner_check(r);
    return r->err == TIDE_OK;
}

/* Counts a search with a regular expression. Returns false if it must not run. */
bool tide__runner_may_search(struct tide_logql_runner *r, const struct tide_regex *regex,
                             size_t bytes);
/* Returns memory that lasts as long as the entry, or NULL after an error. */
uint8_t *tide__runner_alloc(struct tide_logql_runner *r, size_t bytes);
/* Copies a text, or the content of a buffer, to such memory. The copy is empty after an error. */
struct tide_slice tide__runner_copy(struct tide_logql_runner *r, struct tide_slice text);
struct tide_slice tide__runner_copy_buffer(struct tide_logql_runner *r,
                                           const struct tide_buf *buffer);

/* ---- labels.c ---- */

/* Returns whether a label of this name is extracted. */
static inline bool tide__is_needed(const struct tide_logql_pipeline *p, struct tide_slice name)
{
    return p->needs_all || tide__names_have(p->needed, p->needed_count, name);
}

/* Returns false if the label for a key of ASCII characters is certainly not needed. Most keys are
 * as long as their names, so their length tells. */
static inline bool tide__key_may_be_needed(const struct tide_logql_runner *r, struct tide_slice key)
{
    return r->name.len > 0 || key.len == 0 || key.ptr[0] <= '9' || key.ptr[key.len - 1] <= ' ' ||
           (r->pipeline->needed_lengths >> key.len % 64 & 1) != 0;
}

/* Adds the needed labels of packed metadata. */
void tide__load_metadata(struct tide_logql_runner *r, struct tide_slice metadata);
/* Sets a label of the category TIDE_LOGQL_PARSED. */
void tide__set_label(struct tide_logql_runner *r, struct tide_slice name, struct tide_slice value);
void tide__remove_label(struct tide_logql_runner *r, struct tide__label *label);
/* Sets a label that a parser has found. If the stream or the metadata has the name, it gets a
 * suffix. A value that a stage has set before stays, unless `replaces` is set. */
void tide__set_extracted(struct tide_logql_runner *r, struct tide_slice name,
                         struct tide_slice value, bool replaces);
/* Appends the key of a field to the runner's `name`, as a valid name of a label. If there is a name
 * already, they are joined by an underscore. */
void tide__append_key(struct tide_logql_runner *r, struct tide_slice key);
/* Returns the name for a key, as a text that lasts as long as the entry. It continues the runner's
 * `name`, which stays as it is. Returns an empty one if the label is not needed. */
struct tide_slice tide__name_of_key(struct tide_logql_runner *r, struct tide_slice key);
/* Sets __error__ because a parser has failed. `details` is static. */
void tide__set_parser_error(struct tide_logql_runner *r, struct tide_slice name,
                            const char *details);
/* Returns the value of __error_details__. */
struct tide_slice tide__error_details(struct tide_logql_runner *r);
/* Adds __error__ and __error_details__ to the labels, if they are set. */
void tide__add_error_labels(struct tide_logql_runner *r);

/* ---- filters.c ---- */

/* Keeps those rows of the window that pass a leading filter. */
void tide__filter_window(struct tide_logql_runner *r, const struct tide_logql_line_filter *filter);
bool tide__passes_line_filter(struct tide_logql_runner *r,
                              const struct tide_logql_line_filter *filter, struct tide_slice line);
bool tide__passes_label_filter(struct tide_logql_runner *r, const struct tide_logql_filter *filter);
/* Returns whether a value satisfies a matcher. `prefilter` may be NULL. */
bool tide__value_matches(struct tide_logql_runner *r, const struct tide_matcher *matcher,
                         const struct tide_logql_prefilter *prefilter, struct tide_slice value);
/* Reads a value as a number, as seconds or as bytes. Returns false if it is none. */
bool tide__convert(enum tide_logql_conversion conversion, struct tide_slice text, double *out);
/* Returns whether a value passes a filter on numbers, durations or bytes, with or without an error.
 */
bool tide__comparison_passes(const struct tide_logql_filter *filter, struct tide_slice text);
/* Sets the entry's value. Returns false if it does not have the label. */
bool tide__run_unwrap(struct tide_logql_runner *r, const struct tide_logql_stage *stage);

/* ---- json.c, logfmt.c ---- */

void tide__run_json(struct tide_logql_runner *r, const struct tide_logql_stage *stage);
void tide__run_unpack(struct tide_logql_runner *r);
void tide__run_logfmt(struct tide_logql_runner *r, const struct tide_logql_stage *stage);

/* ---- strings.c: strings in double quotes, with the escapes of JSON ---- */

struct tide__string {
    struct tide_slice text; /* As written, without the quotes. */
    bool has_escapes;
    bool is_ascii; /* False if it may have other bytes. */
};

/* Reads a string behind its opening quote. Returns the address behind the closing one, or NULL. */
const uint8_t *tide__string_scan(const uint8_t *at, const uint8_t *end, struct tide__string *out);
/* Gets the text without escapes. It lasts as long as the entry. Returns false for a bad escape. */
bool tide__string_unescape(struct tide_logql_runner *r, const struct tide__string *string,
                           struct tide_slice *out);
/* Returns the text with a space for each invalid byte and each U+FFFD, as Loki makes values. */
struct tide_slice tide__string_clean(struct tide_logql_runner *r, struct tide_slice text);

/* ---- stages.c ---- */

/* Runs a stage. Returns false if it drops the entry. */
bool tide__run_stage(struct tide_logql_runner *r, const struct tide_logql_stage *stage);

#endif

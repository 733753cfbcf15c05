/* Parses and prints PromQL. The grammar is that of Prometheus 3.16 with its experimental parts
 * enabled: functions, duration expressions, fill modifiers, `anchored` and `smoothed`. */
#ifndef TIDE_PROMQL_PARSE_H
#define TIDE_PROMQL_PARSE_H

#include "tide/model/histogram.h"
#include "tide/promql/ast.h"

/* Longest query text in bytes. */
#define TIDE_PROMQL_BYTES_MAX (1u << 20)
/* Greatest height of a syntax tree. Each operator of `a + a + …` adds a level. The limit makes it
 * safe to walk a tree recursively. */
#define TIDE_PROMQL_DEPTH_MAX 1000

struct tide_query_limits;

struct tide_promql {
    struct tide_slice text; /* A copy in the arena. */
    struct tide_expr *root; /* NULL if parsing failed. */
    uint32_t node_count;
    struct tide_expr **selectors; /* All TIDE_EXPR_SELECTOR nodes in the order of the query text. */
    size_t selector_count;
    /* If parsing failed: the part of the text that the message is about. */
    struct tide_promql_range error;
};

/* Parses a query and checks its types.
 * text  Borrowed during the call.
 * out   On TIDE_OK, release it with tide_promql_release() before you free the arena. On failure
 *       only `error` is set, and there is nothing to release.
 * diag  Receives a message in Prometheus' wording, for example "1:5: parse error: unexpected …".
 *       The position is line:column in bytes, from 1.
 * Errors: TIDE_ERR_INVALID, also if the text is too long or nested too deeply;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_promql_parse(struct tide_slice text, struct tide_arena *arena,
                                                  struct tide_promql *out, struct tide_diag *diag);
/* Does the same as tide_promql_parse() within the limits of a query, because large regular
 * expressions take long to compile. limits may be NULL. Errors: also TIDE_ERR_TIMEOUT and
 * TIDE_ERR_CANCELED. */
TIDE_CHECK_RESULT enum tide_err
tide_promql_parse_within(struct tide_slice text, const struct tide_query_limits *limits,
                         struct tide_arena *arena, struct tide_promql *out, struct tide_diag *diag);
/* Frees the compiled regular expressions of the matchers. The nodes stay valid until the arena is
 * freed. A second call has no effect. */
void tide_promql_release(struct tide_promql *query);

/* Parses one series selector without modifiers, such as `up{job="x"}`, for match[] parameters. The
 * root of the result is the selector. Release it like a result of tide_promql_parse(); the errors
 * are the same. */
TIDE_CHECK_RESULT enum tide_err tide_promql_parse_selector(struct tide_slice text,
                                                           struct tide_arena *arena,
                                                           struct tide_promql *out,
                                                           struct tide_diag *diag);

/* Parses a series, such as `up{job="x"}` or `{}`. The labels are in arena, sorted by name, and
 * without those whose value is empty. Errors: those of tide_promql_parse(). */
TIDE_CHECK_RESULT enum tide_err tide_promql_parse_series(struct tide_slice text,
                                                         struct tide_arena *arena,
                                                         struct tide_labels *out,
                                                         struct tide_diag *diag);

/* The time parameters of a query in milliseconds. An instant query has start = end and step 0. */
struct tide_promql_times {
    int64_t start_ms;
    int64_t end_ms;
    int64_t step_ms;
};

/* Computes all ranges, subquery steps, offsets and `@` times of a query for the given times. Sets
 * range_ms, step_ms, offset_ms and at_ms in the nodes. May be called again with other times.
 * Errors: TIDE_ERR_INVALID in Prometheus' wording, for example for a range that is not above 0, a
 * division by zero, or a value out of range. */
TIDE_CHECK_RESULT enum tide_err tide_promql_resolve(struct tide_promql *query,
                                                    const struct tide_promql_times *times,
                                                    struct tide_diag *diag);

/* Appends the expression on one line, as Prometheus' String() does. The text parses to the same
 * tree. Check tide_buf_ok() afterwards. */
void tide_promql_print(const struct tide_expr *expr, struct tide_buf *out);
/* Appends the expression in the layout of the format_query endpoint, as Prometheus' Pretty() does:
 * lines of about 100 bytes, indented by two spaces. */
void tide_promql_format(const struct tide_expr *expr, struct tide_buf *out);
/* Appends one matcher or duration in the form that tide_promql_print() uses. */
void tide_promql_print_matcher(const struct tide_matcher *matcher, struct tide_buf *out);
void tide_promql_print_duration(const struct tide_duration *duration, struct tide_buf *out);
/* Appends a histogram in the form that count_values() uses, for example "{count:2, sum:3,
 * (1,2]:2}". */
void tide_promql_print_histogram(const struct tide_histogram *h, struct tide_buf *out);

#endif

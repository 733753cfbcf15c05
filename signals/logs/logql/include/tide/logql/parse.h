/* Parses and prints LogQL. The grammar is that of Loki 3. */
#ifndef TIDE_LOGQL_PARSE_H
#define TIDE_LOGQL_PARSE_H

#include "tide/logql/ast.h"
#include "tide/signal/query_limits.h"

/* Longest query text in bytes. Loki takes 128 KiB; escapes can make a printed query four times
 * longer. */
#define TIDE_LOGQL_BYTES_MAX (512u << 10)
/* Greatest height of a syntax tree, and of a label filter. Each operator of `a + a + …` adds a
 * level. The limit makes it safe to walk a tree recursively. */
#define TIDE_LOGQL_DEPTH_MAX 500

struct tide_logql_resource;

struct tide_logql {
    struct tide_logql_expr *root;
    struct tide_logql_resource *resources; /* What tide_logql_release() frees. */
    /* Its regular expressions have so many: a measure of the time to parse it. */
    size_t regex_instructions;
};

/* Parses a log query or a metric query, and compiles its regular expressions, patterns and
 * templates. So everything that is wrong with the text is found here.
 * text    Borrowed during the call.
 * limits  Ends the call at the query's deadline. May be NULL.
 * out     On TIDE_OK, release it with tide_logql_release() before you free the arena. On failure it
 *         is zero.
 * diag    Receives, for example, "parse error at line 1, col 5: syntax error: unexpected }".
 * Errors: TIDE_ERR_INVALID, also if the text is too long or nested too deeply, or if all matchers
 * of a selector match the empty value; TIDE_ERR_NO_MEMORY; those of tide_query_check(). */
TIDE_CHECK_RESULT enum tide_err tide_logql_parse(struct tide_slice text,
                                                 const struct tide_query_limits *limits,
                                                 struct tide_arena *arena, struct tide_logql *out,
                                                 struct tide_diag *diag);

enum tide_logql_parse_flag {
    TIDE_LOGQL_ANY_MATCHERS = 1, /* Accepts selectors such as {} and {a=~".*"}. */
    TIDE_LOGQL_NO_PIPELINE = 2   /* Accepts only a stream selector. */
};

/* Does the same for a log query, so the root is a TIDE_LOGQL_LOG. `flags` is a sum of
 * tide_logql_parse_flag. */
TIDE_CHECK_RESULT enum tide_err
tide_logql_parse_log(struct tide_slice text, unsigned flags, const struct tide_query_limits *limits,
                     struct tide_arena *arena, struct tide_logql *out, struct tide_diag *diag);

/* Frees the compiled regular expressions. A zeroed query is allowed, and so is a second call. */
void tide_logql_release(struct tide_logql *query);

/* Append an expression, or a selector with its pipeline, on one line. The text parses to the same
 * tree, except that a pipeline with unwrap is not a query by itself. The nodes may be copies that
 * the caller has changed. Check tide_buf_ok() afterwards. */
void tide_logql_print(const struct tide_logql_expr *expr, struct tide_buf *out);
void tide_logql_print_log(const struct tide_logql_log *log, struct tide_buf *out);
/* Appends an expression for the format_query endpoint: what is longer than 100 bytes is split into
 * lines, indented by two spaces. */
void tide_logql_format(const struct tide_logql_expr *expr, struct tide_buf *out);

#endif

/* The syntax tree of a LogQL query. Nodes, slices and arrays live in the arena that was given to
 * the parser. Parentheses are not kept. Threads: any number may read a tree at once. */
#ifndef TIDE_LOGQL_AST_H
#define TIDE_LOGQL_AST_H

#include "tide/promql/ast.h"

/* ---- Log queries ---- */

/* The compiled forms of a stage's arguments, which only the pipeline reads. */
struct tide_logql_ip_range;
struct tide_logql_line_matcher;
struct tide_logql_path;
struct tide_logql_pattern;
struct tide_logql_prefilter;
struct tide_template;

enum tide_logql_line_op {
    TIDE_LOGQL_LINE_CONTAINS, /* |= and != */
    TIDE_LOGQL_LINE_REGEX,    /* |~ and !~ */
    TIDE_LOGQL_LINE_PATTERN   /* |> and !> */
};

struct tide_logql_line_term {
    struct tide_slice text; /* Without quotes and escapes, as all texts of the tree. */
    bool is_ip;             /* ip("text") */
    const struct tide_logql_line_matcher *compiled;
};

/* `|= "a" or "b"` keeps the lines that match any term, `!= "a" or "b"` those that match none. */
struct tide_logql_line_filter {
    enum tide_logql_line_op op;
    bool negated;
    struct tide_logql_line_term *terms; /* At least one. */
    size_t term_count;
};

enum tide_logql_filter_kind {
    TIDE_LOGQL_FILTER_AND,
    TIDE_LOGQL_FILTER_OR,
    TIDE_LOGQL_FILTER_STRING,
    TIDE_LOGQL_FILTER_NUMBER,
    TIDE_LOGQL_FILTER_DURATION,
    TIDE_LOGQL_FILTER_BYTES,
    TIDE_LOGQL_FILTER_IP
};

/* A label filter, or a part of one. */
struct tide_logql_filter {
    enum tide_logql_filter_kind kind;
    uint32_t depth;                               /* Height of this subtree, this node included. */
    struct tide_logql_filter *lhs, *rhs;          /* AND, OR. */
    struct tide_slice name;                       /* All other kinds: the label. */
    const struct tide_matcher *matcher;           /* STRING. */
    const struct tide_logql_prefilter *prefilter; /* STRING, if the matcher needs RE2. */
    enum tide_binary_op op;                  /* NUMBER to IP: a comparison; for IP only EQ or NE. */
    struct tide_slice text;                  /* DURATION to IP: the operand, as written. */
    double value;                            /* A NUMBER, a DURATION in seconds, or BYTES. */
    const struct tide_logql_ip_range *range; /* IP. */
};

/* An argument of json, logfmt, label_format, drop or keep. */
struct tide_logql_param {
    struct tide_slice name;
    /* json, logfmt: the path, which is the name if none was written. label_format: the template, or
     * the label that is renamed. */
    struct tide_slice value;
    const struct tide_logql_path *path;   /* json, logfmt. */
    const struct tide_template *template; /* label_format; NULL if it renames. */
    const struct tide_matcher *matcher;   /* drop, keep; NULL if only a name was written. */
};

enum tide_logql_stage_kind {
    TIDE_LOGQL_LINE_FILTER,
    TIDE_LOGQL_LABEL_FILTER,
    TIDE_LOGQL_JSON, /* JSON to UNPACK are the parsers. */
    TIDE_LOGQL_LOGFMT,
    TIDE_LOGQL_REGEXP,
    TIDE_LOGQL_PATTERN,
    TIDE_LOGQL_UNPACK,
    TIDE_LOGQL_LINE_FORMAT,
    TIDE_LOGQL_LABEL_FORMAT,
    TIDE_LOGQL_DECOLORIZE,
    TIDE_LOGQL_DROP,
    TIDE_LOGQL_KEEP,
    TIDE_LOGQL_UNWRAP /* Only in a range aggregation, once; only label filters follow it. */
};

enum tide_logql_conversion {
    TIDE_LOGQL_AS_NUMBER,
    TIDE_LOGQL_AS_BYTES,
    TIDE_LOGQL_AS_DURATION,
    TIDE_LOGQL_AS_DURATION_SECONDS /* The same as AS_DURATION. */
};

struct tide_logql_stage {
    enum tide_logql_stage_kind kind;
    struct tide_logql_line_filter line_filter; /* LINE_FILTER. */
    struct tide_logql_filter *label_filter;    /* LABEL_FILTER. */
    struct tide_logql_param *params;           /* JSON, LOGFMT, LABEL_FORMAT, DROP, KEEP. */
    size_t param_count;
    struct tide_slice text;  /* REGEXP, PATTERN, LINE_FORMAT: the argument. UNWRAP: the label. */
    bool strict, keep_empty; /* LOGFMT. */
    enum tide_logql_conversion conversion;    /* UNWRAP. */
    const struct tide_regex *regex;           /* REGEXP. */
    const struct tide_slice *group_names;     /* REGEXP: empty for groups without one. */
    const struct tide_logql_pattern *pattern; /* PATTERN. */
    const struct tide_template *template;     /* LINE_FORMAT. */
};

/* A stream selector with its pipeline. */
struct tide_logql_log {
    struct tide_matcher *matchers; /* In the order of the query text. */
    size_t matcher_count;
    struct tide_logql_stage *stages;
    size_t stage_count;
};

/* ---- Metric queries ---- */

/* `by (labels)` or `without (labels)`. */
struct tide_logql_grouping {
    bool written; /* False: there is no such clause, and the other fields are zero. */
    bool without;
    struct tide_slice *labels; /* In the order of the query text. May contain duplicates. */
    size_t label_count;
};

enum tide_logql_range_op {
    TIDE_LOGQL_COUNT_OVER_TIME, /* COUNT_OVER_TIME to BYTES_RATE never have unwrap, */
    TIDE_LOGQL_BYTES_OVER_TIME,
    TIDE_LOGQL_BYTES_RATE,
    TIDE_LOGQL_RATE, /* RATE and ABSENT_OVER_TIME may have it, */
    TIDE_LOGQL_ABSENT_OVER_TIME,
    TIDE_LOGQL_RATE_COUNTER, /* and the others always have it. */
    TIDE_LOGQL_SUM_OVER_TIME,
    TIDE_LOGQL_AVG_OVER_TIME, /* From here on, they may have a grouping. */
    TIDE_LOGQL_MIN_OVER_TIME,
    TIDE_LOGQL_MAX_OVER_TIME,
    TIDE_LOGQL_STDVAR_OVER_TIME,
    TIDE_LOGQL_STDDEV_OVER_TIME,
    TIDE_LOGQL_QUANTILE_OVER_TIME,
    TIDE_LOGQL_FIRST_OVER_TIME,
    TIDE_LOGQL_LAST_OVER_TIME,
    TIDE_LOGQL_RANGE_OPS /* The number of operators. */
};

struct tide_logql_range {
    enum tide_logql_range_op op;
    struct tide_logql_log log;
    bool has_unwrap;
    int64_t range_ns;  /* Whole milliseconds, above 0. */
    int64_t offset_ns; /* Positive values reach into the past. Any value of int64_t. */
    double quantile;   /* QUANTILE_OVER_TIME. */
    struct tide_logql_grouping grouping;
};

enum tide_logql_vector_op {
    TIDE_LOGQL_SUM,
    TIDE_LOGQL_AVG,
    TIDE_LOGQL_COUNT,
    TIDE_LOGQL_MIN,
    TIDE_LOGQL_MAX,
    TIDE_LOGQL_STDDEV,
    TIDE_LOGQL_STDVAR,
    TIDE_LOGQL_SORT, /* SORT and SORT_DESC group by no label. */
    TIDE_LOGQL_SORT_DESC,
    TIDE_LOGQL_TOPK, /* From here on, they have k. */
    TIDE_LOGQL_BOTTOMK,
    TIDE_LOGQL_APPROX_TOPK, /* It has no grouping. */
    TIDE_LOGQL_VECTOR_OPS   /* The number of operators. */
};

/* Return the name of an operator, such as "rate" or "sum". The text is static. */
const char *tide_logql_range_op_text(enum tide_logql_range_op op);
const char *tide_logql_vector_op_text(enum tide_logql_vector_op op);

struct tide_logql_expr;

struct tide_logql_aggregation {
    enum tide_logql_vector_op op;
    int64_t k; /* Above 0. */
    struct tide_logql_grouping grouping;
    struct tide_logql_expr *expr;
};

/* At most one side is a NUMBER, and none for a set operator: the parser computes `1 + 2`. */
struct tide_logql_binary {
    enum tide_binary_op op; /* Not ATAN2, TRIM_UPPER or TRIM_LOWER. */
    bool return_bool;       /* As written, also where it has no meaning. */
    bool has_matching;      /* on() or ignoring() was written. */
    /* As written: the cardinality is never MANY_TO_MANY, and there are no fill values. */
    struct tide_matching matching;
    struct tide_logql_expr *lhs, *rhs;
};

struct tide_logql_label_replace {
    struct tide_logql_expr *expr;
    struct tide_slice destination, replacement, source, regex; /* The regex is valid. */
};

enum tide_logql_kind {
    TIDE_LOGQL_LOG, /* Only as the root. */
    TIDE_LOGQL_RANGE,
    TIDE_LOGQL_AGGREGATION,
    TIDE_LOGQL_BINARY,
    TIDE_LOGQL_LABEL_REPLACE,
    TIDE_LOGQL_NUMBER,
    TIDE_LOGQL_VECTOR /* vector(number) */
};

struct tide_logql_expr {
    enum tide_logql_kind kind;
    uint32_t depth; /* Height of this subtree, this node included. At most TIDE_LOGQL_DEPTH_MAX. */
    union {
        struct tide_logql_log log;
        struct tide_logql_range range;
        struct tide_logql_aggregation aggregation;
        struct tide_logql_binary binary;
        struct tide_logql_label_replace label_replace;
        double number; /* NUMBER, VECTOR. */
    } u;
};

#endif

/* Shared by the files of the parser: tokens, the parser's state and text functions. */
#ifndef TIDE_PROMQL_PARSER_PARSE_PRIVATE_H
#define TIDE_PROMQL_PARSER_PARSE_PRIVATE_H

#include "tide/model/source.h"
#include "tide/promql/parse.h"

/* ---- Text (quoting.c) ---- */

/* Formats a code point like Go's %q, for example 'x'. Writes at most 16 bytes and a NUL. */
void tide__quote_rune(uint32_t rune, char *text, size_t text_bytes);

/* ---- Tokens (lex.c) ---- */

enum tide__token_kind {
    /* The lexer's message has the reason. */
    TOKEN_EOF,
    TOKEN_ERROR,
    /* An identifier with a colon. */
    TOKEN_IDENTIFIER,
    TOKEN_METRIC_IDENTIFIER,
    /* Includes the quotes. */
    TOKEN_NUMBER,
    TOKEN_DURATION,
    TOKEN_STRING,
    TOKEN_LEFT_PAREN,
    TOKEN_RIGHT_PAREN,
    TOKEN_LEFT_BRACE,
    TOKEN_RIGHT_BRACE,
    TOKEN_LEFT_BRACKET,
    TOKEN_RIGHT_BRACKET,
    TOKEN_COMMA,
    TOKEN_COLON,
    TOKEN_EQUAL,
    TOKEN_EQUAL_REGEX,
    TOKEN_NOT_REGEX,
    TOKEN_AT,
    TOKEN_OPERATOR,   /* `op` is an enum tide_binary_op. Includes `!=`. */
    TOKEN_AGGREGATOR, /* `op` is an enum tide_aggregate. */
    TOKEN_BOOL,       /* BOOL to WITHOUT are keywords. */
    TOKEN_BY,
    TOKEN_GROUP_LEFT,
    TOKEN_GROUP_RIGHT,
    TOKEN_FILL,
    TOKEN_FILL_LEFT,
    TOKEN_FILL_RIGHT,
    TOKEN_IGNORING,
    TOKEN_OFFSET,
    TOKEN_SMOOTHED,
    TOKEN_ANCHORED,
    TOKEN_ON,
    TOKEN_WITHOUT,
    TOKEN_START, /* START to MAX_OF are functions of the query's times. */
    TOKEN_END,
    TOKEN_STEP,
    TOKEN_RANGE,
    TOKEN_MIN_OF,
    TOKEN_MAX_OF
};

struct tide__token {
    enum tide__token_kind kind;
    int op;
    struct tide_promql_range pos;
};

struct tide__lexer {
    struct tide_slice text; /* At most UINT32_MAX bytes. */
    uint32_t start;         /* Start of the current token. */
    uint32_t pos;
    uint32_t paren_depth;
    bool in_braces;
    bool in_brackets;
    /* True within brackets until the first number after the bracket or the colon. */
    bool before_number;
    bool got_colon;
    bool got_duration;
    char message[256]; /* Set with TOKEN_ERROR. NUL-terminated. */
};

/* Reads the next token and skips whitespace and comments. Must not be called after TOKEN_ERROR or
 * TOKEN_EOF. */
void tide__lex_next(struct tide__lexer *lexer, struct tide__token *out);

/* ---- Parser ---- */

/* Maximum number of regular expressions that one query may compile. Each takes kilobytes. Repeated
 * expressions are compiled once. */
#define TIDE__REGEXES_MAX 1000
/* Maximum number of instructions in all regular expressions of a query. This limits the compile
 * time, which is 0.3 microseconds for each instruction, or ten times as much in the worst case. A
 * list of 20,000 host names has up to 800,000 instructions. */
#define TIDE__REGEX_INSTRUCTIONS_MAX 2000000

/* A growing array in the parser's arena. */
struct tide__array {
    void *items;
    size_t count;
    size_t capacity;
};

struct tide__parser {
    struct tide__lexer lexer;
    struct tide__token token; /* The current token. */
    uint32_t consumed_end;    /* End position of the previous token. */
    struct tide_arena *arena;
    struct tide_promql *out;
    struct tide__array selectors; /* Has struct tide_expr * items. */
    uint32_t nesting;      /* Current depth of the recursion. At most TIDE_PROMQL_DEPTH_MAX. */
    uint32_t aggregations; /* Number of enclosing aggregations, which error messages mention. */
    struct tide__array regexes; /* Has struct tide_matcher items: the compiled ones, borrowed. */
    size_t regex_instructions;
    const struct tide_query_limits *limits; /* NULL if there are no limits. */

    /* The first error. Its position is in out->error. */
    enum tide_err err;
    const char *message;
};

/* Reports an error at a position. Only the first one is kept. Returns NULL, so that callers can
 * return it. */
void *tide__parse_fail(struct tide__parser *p, struct tide_promql_range pos, const char *format,
                       ...) TIDE_PRINTF(3, 4);
/* Reports TIDE_ERR_NO_MEMORY. Returns NULL. */
void *tide__parse_no_memory(struct tide__parser *p);
/* Returns false and reports an error if the query is canceled or out of time. Call it before slow
 * operations. */
bool tide__parse_may_go_on(struct tide__parser *p);
/* Reports the current token as "unexpected X in context, expected Y". If the context is empty, the
 * enclosing aggregation is used, if any. Returns NULL. */
void *tide__parse_unexpected(struct tide__parser *p, const char *context, const char *expected);
void tide__parse_advance(struct tide__parser *p);
/* Moves past a token of this kind. Otherwise reports it as unexpected and returns false. */
bool tide__parse_expect(struct tide__parser *p, enum tide__token_kind kind, const char *context,
                        const char *expected);
/* Enters a level of recursion. Returns false and reports an error if it is too deep. Call
 * tide__parse_leave() if it returned true. */
bool tide__parse_enter(struct tide__parser *p);
void tide__parse_leave(struct tide__parser *p);
/* Returns a quoted text for a message, shortened if it is long. Never returns NULL. */
const char *tide__parse_quoted(struct tide__parser *p, struct tide_slice text);
struct tide_slice tide__parse_text(const struct tide__parser *p, struct tide_promql_range pos);
/* Creates a node. Returns NULL and reports an error if there is no memory. */
struct tide_expr *tide__parse_node(struct tide__parser *p, enum tide_expr_kind kind,
                                   struct tide_promql_range pos);
/* Sets the depth of a node from its children. Returns false and reports an error if it is too
 * deep. */
bool tide__parse_depth(struct tide__parser *p, struct tide_expr *expr);
/* Gets the value of a TOKEN_NUMBER or TOKEN_DURATION (in seconds) and moves past it. */
bool tide__parse_number(struct tide__parser *p, double *out);

/* Appends a copy of an item. Returns false and reports an error if there is no memory. */
bool tide__parse_push(struct tide__parser *p, struct tide__array *array, const void *item,
                      size_t item_bytes);

/* selector.c. Parses a selector. name_pos is the position of the metric name, which the
 * parser has already passed. It is NULL if the selector starts with a brace. */
struct tide_expr *tide__parse_selector(struct tide__parser *p,
                                       const struct tide_promql_range *name_pos);
/* Parses a list of labels as in `by (a, "b")`. */
bool tide__parse_grouping(struct tide__parser *p, struct tide_slice **labels, size_t *count);
bool tide__token_is_metric_name(const struct tide__token *token);

/* durations.c. Parses what may follow an expression: [range], [range:step], offset, @, anchored
 * and smoothed. */
struct tide_expr *tide__parse_postfix(struct tide__parser *p, struct tide_expr *expr);

/* type_check.c. Checks the types of the whole tree. */
void tide__parse_check(struct tide__parser *p, struct tide_expr *root);

#endif

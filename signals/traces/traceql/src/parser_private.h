/* The state of the parser. After its first error every token is the end of the text, and every
 * node is a stand-in, so callers need not check for errors. */
#ifndef TIDE_TRACEQL_PARSER_PRIVATE_H
#define TIDE_TRACEQL_PARSER_PRIVATE_H

#include "tide/traceql/parse.h"

#include "tide/labels/matcher.h"

enum tide__token_kind {
    TIDE__TOKEN_END,
    TIDE__TOKEN_WORD, /* Also a symbol. */
    TIDE__TOKEN_FIELD,
    TIDE__TOKEN_LITERAL
};

struct tide__token {
    enum tide__token_kind kind;
    size_t start;
    struct tide_slice text;
    struct tide_traceql_field field;
    struct tide_traceql_value value;
};

struct tide__parser {
    struct tide_slice text;
    struct tide_arena *arena;
    const struct tide_query_limits *limits;
    struct tide_diag *diag;
    struct tide_traceql query;
    struct tide__token token; /* The next one. */
    size_t previous_end;      /* The token before it ends here. */
    unsigned depth;
    size_t regex_count, regex_instructions;
    enum tide_err err;
};

struct tide_traceql_resource {
    struct tide_traceql_resource *next;
    struct tide_matcher regex;
};

/* Binary operators, from the loosest to the tightest. && and || have one level, as in Tempo. */
enum tide__level {
    TIDE__LEVEL_NONE,
    TIDE__LEVEL_LOGIC,
    TIDE__LEVEL_COMPARISON,
    TIDE__LEVEL_SUM,
    TIDE__LEVEL_PRODUCT,
    TIDE__LEVEL_POWER
};

/* ---- lex.c ---- */

/* Ends the parse with an error that is not the fault of the text. Does nothing for TIDE_OK. */
void tide__traceql_stop(struct tide__parser *p, enum tide_err err);
/* Ends it with a message about the text at an offset. */
void tide__traceql_fail(struct tide__parser *p, size_t at, const char *format, ...)
    TIDE_PRINTF(3, 4);
void tide__traceql_unexpected(struct tide__parser *p, const char *expected);
void tide__traceql_next(struct tide__parser *p);
/* These three are about a word or symbol as the next token. */
bool tide__traceql_is(const struct tide__parser *p, const char *word);
bool tide__traceql_take(struct tide__parser *p, const char *word);
void tide__traceql_expect(struct tide__parser *p, const char *word);

/* ---- parse_value.c ---- */

/* Adds a node to the tree. Never returns NULL. */
const struct tide_traceql_node *tide__traceql_node(struct tide__parser *p,
                                                   const struct tide_traceql_node *node);
/* Counts a level of recursion. The caller decrements p->depth afterwards. */
void tide__traceql_descend(struct tide__parser *p);
/* Returns the level of the next token, and sets *op, if it is an operator between values. */
enum tide__level tide__traceql_operator(const struct tide__parser *p, enum tide_traceql_op *op);
/* Parses an expression over a span, with operators from a level on. */
const struct tide_traceql_node *tide__traceql_value(struct tide__parser *p, enum tide__level level);
/* Parses `{ … }`. */
const struct tide_traceql_node *tide__traceql_filter(struct tide__parser *p);

#endif

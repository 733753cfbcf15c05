/* Tokens of the actions in a template, that is of the text between {{ and }}. */
#ifndef TIDE_TEMPLATE_LEX_PRIVATE_H
#define TIDE_TEMPLATE_LEX_PRIVATE_H

#include "tide/base/slice.h"

enum tide__token_kind {
    TIDE__TOKEN_END,      /* The action ends: }}. */
    TIDE__TOKEN_WORD,     /* A keyword or a function: `if`, `humanize`. */
    TIDE__TOKEN_FIELD,    /* `.Labels`, without the dot. */
    TIDE__TOKEN_VARIABLE, /* `$x`, or `$`. */
    TIDE__TOKEN_DOT,
    TIDE__TOKEN_INT,
    TIDE__TOKEN_FLOAT,
    TIDE__TOKEN_STRING,
    TIDE__TOKEN_SIGN, /* One of ( ) | , = and `:=`, which is the sign ':'. */
    TIDE__TOKEN_ERROR
};

struct tide__token {
    enum tide__token_kind kind;
    bool spaced; /* White space comes before it. */
    char sign;
    struct tide_slice text; /* STRING: unquoted. */
    int64_t integer;
    double number;
};

struct tide__scan {
    struct tide_slice text; /* The whole template. */
    size_t at;
    unsigned line;  /* From 1. */
    bool trims;     /* Set by the end of an action that had `-}}`. */
    bool no_memory; /* The reason for a TIDE__TOKEN_ERROR. */
    struct tide_arena *arena;
    struct tide_diag *diag;
};

/* The thing that follows a text. */
enum tide__after_text { TIDE__AFTER_END, TIDE__AFTER_COMMENT, TIDE__AFTER_ACTION };

/* Returns the text up to the next action or comment. A comment is skipped; of an action the tokens
 * come next. */
struct tide_slice tide__template_text(struct tide__scan *lexer, enum tide__after_text *after);
/* Returns the next token of an action. For TIDE__TOKEN_ERROR, diag has the reason. */
struct tide__token tide__template_token(struct tide__scan *lexer);
/* Reports an error at the current line. Returns TIDE_ERR_INVALID. */
enum tide_err tide__template_fail(struct tide__scan *lexer, const char *format, ...)
    TIDE_PRINTF(2, 3);

#endif

/* The state of the recursive-descent parser. The first error is kept, and the current token is END
 * from then on. So every loop ends, and functions need not pass errors up. */
#ifndef TIDE_LOGQL_PARSER_PRIVATE_H
#define TIDE_LOGQL_PARSER_PRIVATE_H

#include "tide/logql/parse.h"

enum tide__token_kind {
    TIDE__TOKEN_END,
    TIDE__TOKEN_IDENTIFIER,
    TIDE__TOKEN_WORD, /* A keyword, a function, a flag or punctuation. */
    TIDE__TOKEN_STRING,
    TIDE__TOKEN_NUMBER,
    TIDE__TOKEN_DURATION,
    TIDE__TOKEN_BYTES,
    TIDE__TOKEN_RANGE /* A duration in brackets. */
};

struct tide__token {
    enum tide__token_kind kind;
    size_t start;           /* Offset in the query. */
    struct tide_slice text; /* As written; for a STRING its value. */
    int64_t ns;             /* DURATION, RANGE. */
    uint64_t bytes;         /* BYTES. */
};

/* A compiled regular expression that the query owns. */
struct tide_logql_resource {
    struct tide_logql_resource *next;
    struct tide_regex *regex;
};

struct tide__parser {
    struct tide_slice text; /* A copy in the arena. */
    size_t at;              /* Behind the current token. */
    struct tide__token token;
    size_t depth; /* The recursion is so deep. */
    unsigned flags;
    struct tide_arena *arena;
    const struct tide_query_limits *limits;
    struct tide_logql_resource *resources;
    size_t regex_count, regex_instructions;
    enum tide_err err;
    struct tide_diag *diag;
};

/* ---- lex.c ---- */

/* Moves to the next token, and returns the previous one. */
struct tide__token tide__logql_next(struct tide__parser *p);
/* Returns whether the current token is this word. Keywords and functions may have any case. */
bool tide__logql_is(const struct tide__parser *p, const char *word);
/* Does the same, and moves past the word. */
bool tide__logql_take(struct tide__parser *p, const char *word);
/* Move past a word, or past a token of a kind, or fail. */
void tide__logql_expect(struct tide__parser *p, const char *word);
struct tide__token tide__logql_expect_kind(struct tide__parser *p, enum tide__token_kind kind);

/* Fails with TIDE_ERR_INVALID, and a message about the text at offset `start`. */
void tide__logql_fail(struct tide__parser *p, size_t start, const char *format, ...)
    TIDE_PRINTF(3, 4);
/* Fails because of the current token. `expected` may be NULL. */
void tide__logql_unexpected(struct tide__parser *p, const char *expected);
/* Fails unless err is TIDE_OK. For TIDE_ERR_INVALID, the message is `context`, then `why`. */
void tide__logql_check(struct tide__parser *p, enum tide_err err, size_t start, const char *context,
                       const struct tide_diag *why);

/* ---- parse.c ---- */

/* Returns zeroed memory of the arena. Returns NULL if the parser has failed, or fails now. */
void *tide__logql_new(struct tide__parser *p, size_t bytes);
/* Returns `array` with room for item `count`, which is zeroed, or NULL as above. */
void *tide__logql_grow(struct tide__parser *p, void *array, size_t count, size_t bytes_each);
/* Enters a level of recursion. Returns false if the parser has failed, or fails now. */
bool tide__logql_descend(struct tide__parser *p);
/* Returns the height of a node with such children, and fails if that is too much. */
uint32_t tide__logql_height(struct tide__parser *p, uint32_t a, uint32_t b);
/* Parses a number, which may have a sign if `is_signed` is set. */
double tide__logql_parse_number(struct tide__parser *p, bool is_signed);
/* Takes over a regular expression, which may be NULL, and checks the limits of the query. */
void tide__logql_own_regex(struct tide__parser *p, struct tide_regex *regex);
/* Returns the precedence of an operator. Higher ones bind closer. */
int tide__logql_precedence(enum tide_binary_op op);

/* ---- parse_log.c ---- */

/* Fails if a pattern for whole values, at offset `start`, is invalid. */
void tide__logql_check_regex(struct tide__parser *p, struct tide_slice pattern, size_t start);
void tide__logql_parse_selector(struct tide__parser *p, struct tide_logql_log *out);
/* Appends the stages that follow. Returns whether unwrap is among them. */
bool tide__logql_parse_stages(struct tide__parser *p, bool allows_unwrap,
                              struct tide_logql_log *out);

/* The words of the language, by their enumerations. */
extern const char *const tide__logql_match_ops[4];
extern const char *const tide__logql_line_ops[3][2]; /* The second is the negation. */
extern const char *const tide__logql_stage_names[TIDE_LOGQL_UNWRAP + 1];
extern const char *const tide__logql_conversions[TIDE_LOGQL_AS_DURATION_SECONDS + 1];

#endif

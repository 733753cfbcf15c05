/* The syntax tree of a template. All nodes and texts are in one arena. */
#ifndef TIDE_TEMPLATE_TREE_PRIVATE_H
#define TIDE_TEMPLATE_TREE_PRIVATE_H

#include "tide/template/log_template.h"

/* Maximum number of levels of nested blocks and parentheses. */
#define TIDE__TEMPLATE_DEPTH_MAX 50

struct tide__builtin;
struct tide__pipe;

enum tide__operand_kind {
    TIDE__OPERAND_DOT,
    TIDE__OPERAND_NIL,
    TIDE__OPERAND_BOOL,
    TIDE__OPERAND_INT,
    TIDE__OPERAND_FLOAT,
    TIDE__OPERAND_STRING,
    TIDE__OPERAND_VARIABLE,
    TIDE__OPERAND_FUNCTION,
    TIDE__OPERAND_PIPE /* An expression in parentheses. */
};

/* An operand, and the fields that are taken of it: `$labels.job`, `.Value`, `(first $x).Labels`. */
struct tide__operand {
    enum tide__operand_kind kind;
    int64_t integer; /* INT; BOOL as 0 or 1. */
    double number;
    struct tide_slice text; /* STRING: unquoted. VARIABLE: its name with the dollar sign. */
    const struct tide__builtin *function;
    const struct tide__pipe *pipe;
    struct tide_slice *fields; /* Names without dots. */
    size_t field_count;
};

/* `function argument …`, or a single operand. */
struct tide__command {
    struct tide__operand *operands; /* At least one. */
    size_t operand_count;
};

/* `$x := command | command …`. */
struct tide__pipe {
    struct tide_slice variables[2];
    size_t variable_count;
    bool assigns; /* `=` instead of `:=`. */
    struct tide__command *commands;
    size_t command_count;
};

enum tide__node_kind {
    TIDE__NODE_TEXT,
    TIDE__NODE_ACTION,
    TIDE__NODE_IF,
    TIDE__NODE_WITH,
    TIDE__NODE_RANGE,
    TIDE__NODE_BREAK,
    TIDE__NODE_CONTINUE,
    TIDE__NODE_TEMPLATE
};

struct tide__node {
    enum tide__node_kind kind;
    struct tide__node *next;
    struct tide_slice text;        /* TEXT: the text. TEMPLATE: the name. */
    const struct tide__pipe *pipe; /* NULL for TEXT, BREAK, CONTINUE, and TEMPLATE without one. */
    struct tide__node *body;
    struct tide__node *otherwise;
    struct tide__node *chained; /* `else if` or `else with`, in place of `otherwise`. */
};

/* A template that `define` or `block` names. */
struct tide__named {
    struct tide_slice name;
    struct tide__node *body;
    struct tide__named *next;
};

struct tide_template {
    struct tide_arena *arena; /* Borrowed. Has all of it. */
    struct tide__node *root;
    struct tide__named *named;
    size_t named_count;
    bool reads_store;                   /* It names the function query or logs. */
    bool is_for_logs;                   /* It has the functions of Loki, not those of Prometheus. */
    struct tide_template_inputs inputs; /* Only if it is for logs. */
};

/* parse.c. Parses `text`, which lives as long as the template. */
TIDE_CHECK_RESULT enum tide_err
tide__template_parse(struct tide_slice text, struct tide_template *out, struct tide_diag *diag);
/* Returns a template of this name, or NULL. */
struct tide__named *tide__template_find(const struct tide_template *t, struct tide_slice name);

#endif

/* The state of a template that runs, and the functions that it may call. */
#ifndef TIDE_TEMPLATE_EXEC_PRIVATE_H
#define TIDE_TEMPLATE_EXEC_PRIVATE_H

#include "value_private.h"

struct tide__run {
    const struct tide_template *t;
    const struct tide_template_data *data;
    struct tide_arena *arena; /* Freed after the run. */
    struct tide_buf *out;
    size_t out_start; /* Length of `out` before the run. */
    struct tide_diag *diag;
    struct tide__variable *variables; /* The innermost one first. */
    size_t steps; /* Nodes and commands that have run, and the work of functions with long texts. */
    size_t clock_steps; /* The deadline is checked next after this many steps. */
    size_t depth;       /* Lists and pipes that are running. */
};

/* Reports why the template cannot go on. Returns TIDE_ERR_EXECUTION. */
enum tide_err tide__run_fail(struct tide__run *run, const char *format, ...) TIDE_PRINTF(2, 3);

/* Bytes of text that count as one step, because a function reads them. */
#define TIDE__STEP_BYTES 256
/* Counts work. Errors, which end the run: TIDE_ERR_EXECUTION, it has taken too many steps;
 * TIDE_ERR_TIMEOUT; TIDE_ERR_CANCELED. */
TIDE_CHECK_RESULT enum tide_err tide__run_count(struct tide__run *run, size_t steps);

struct tide__builtin {
    const char *name;
    size_t args_min;
    size_t args_max; /* SIZE_MAX: any number. */
    enum tide_err (*call)(struct tide__run *run, const struct tide__value *args, size_t count,
                          struct tide__value *out);
};
/* `and` and `or` evaluate no more arguments than they need, so exec.c evaluates them itself. */
enum tide_err tide__builtin_and_or(struct tide__run *run, const struct tide__value *args,
                                   size_t count, struct tide__value *out);

/* builtins.c has the functions of text/template, prometheus_functions.c those of Prometheus. Both
 * return NULL if there is no such function. */
const struct tide__builtin *tide__template_builtin(struct tide_slice name);
const struct tide__builtin *tide__template_function(struct tide_slice name);

/* time_methods.c. Replaces a value by the result of one of its methods. Errors: TIDE_ERR_EXECUTION,
 * it has no such method, or the arguments do not suit. */
enum tide_err tide__method_call(struct tide__run *run, struct tide_slice name,
                                const struct tide__value *args, size_t count,
                                struct tide__value *v);

/* ---- For functions ---- */

/* Checks the type of an argument. Errors: TIDE_ERR_EXECUTION. */
TIDE_CHECK_RESULT enum tide_err tide__arg_text(struct tide__run *run, const struct tide__value *arg,
                                               struct tide_slice *out);
/* Moves the bytes of a buffer to the memory of the run, and frees the buffer. */
TIDE_CHECK_RESULT enum tide_err tide__run_text(struct tide__run *run, struct tide_buf *from,
                                               struct tide__value *out);

/* Appends text with the first letter of each word in title case. */
void tide__append_title(struct tide_slice text, struct tide_buf *out);

#endif

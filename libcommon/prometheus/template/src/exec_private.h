/* The state of a template that runs, and the functions that it may call. */
#ifndef TIDE_TEMPLATE_EXEC_PRIVATE_H
#define TIDE_TEMPLATE_EXEC_PRIVATE_H

#include "value_private.h"

#include "tide/base/regex.h"
#include "tide/template/log_template.h"

/* Regular expressions that stay compiled. A template seldom has more. */
#define TIDE__REGEX_CACHE_COUNT 8

struct tide_template_runner {
    struct tide_arena *arena; /* The values of one run. */
    struct tide_buf spare;    /* See tide__run_buffer(). */
    struct tide__cached_regex {
        struct tide_buf pattern;
        struct tide_regex *regex;
    } regexes[TIDE__REGEX_CACHE_COUNT];
    size_t regexes_compiled;
    struct tide_json_reader *json; /* NULL until it is needed. */
    struct tide_map zones;         /* For tide__zone_load(). */
};

struct tide__run {
    const struct tide_template *t;
    const struct tide_template_data *data;
    const struct tide_template_entry *entry; /* NULL for an alert. */
    struct tide_template_runner *runner;
    const struct tide__builtin *function; /* The one that is being called. */
    struct tide_arena *arena;             /* That of the runner. */
    struct tide_buf *out;
    size_t out_start; /* Length of `out` before the run. */
    struct tide_diag *diag;
    struct tide__variable *variables; /* The innermost one first. */
    size_t steps; /* Nodes and commands that have run, and the work of functions with long texts. */
    size_t clock_steps; /* The deadline is checked next after this many steps. */
    size_t depth;       /* Lists and pipes that are running. */
};

/* The clock is read once in this many steps. */
#define TIDE__CLOCK_STEPS 256

/* Runs the template with this value as its dot. Errors: those of tide_template_run(). */
TIDE_CHECK_RESULT enum tide_err tide__run_template(struct tide__run *run,
                                                   const struct tide__value *dot);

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

/* builtins.c has the functions of text/template, prometheus_functions.c those of Prometheus, and
 * loki/functions.c those of Loki. All return NULL if there is no such function. */
const struct tide__builtin *tide__template_builtin(struct tide_slice name);
const struct tide__builtin *tide__template_function(struct tide_slice name);
const struct tide__builtin *tide__loki_function(struct tide_slice name);

/* time_methods.c. Replaces a value by the result of one of its methods. Errors: TIDE_ERR_EXECUTION,
 * it has no such method, or the arguments do not suit. */
enum tide_err tide__method_call(struct tide__run *run, struct tide_slice name,
                                const struct tide__value *args, size_t count,
                                struct tide__value *v);

/* ---- For functions ---- */

/* Checks the type of an argument. Errors: TIDE_ERR_EXECUTION. */
TIDE_CHECK_RESULT enum tide_err tide__arg_text(struct tide__run *run, const struct tide__value *arg,
                                               struct tide_slice *out);
/* Returns an empty buffer for tide__run_text(), with the memory of an earlier one. */
struct tide_buf tide__run_buffer(struct tide__run *run);
/* Moves the bytes of a buffer to the memory of the run, and takes over the buffer. */
TIDE_CHECK_RESULT enum tide_err tide__run_text(struct tide__run *run, struct tide_buf *from,
                                               struct tide__value *out);

/* regex.c. Both are bounded in time. Errors: those of tide__run_count(); TIDE_ERR_EXECUTION, the
 * pattern is invalid or too complex; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__regex_match(struct tide__run *run, struct tide_slice pattern,
                                                  struct tide_slice text, struct tide__value *out);
TIDE_CHECK_RESULT enum tide_err
tide__regex_replace(struct tide__run *run, struct tide_slice pattern, struct tide_slice replacement,
                    struct tide_slice text, struct tide__value *out);

/* Returns the text that `change` makes of an argument, such as tide_unicode_upper(). */
enum tide_err tide__change_case(struct tide__run *run, const struct tide__value *arg,
                                void (*change)(struct tide_slice text, struct tide_buf *out),
                                struct tide__value *out);
/* Appends text with the first letter of each word in title case. */
void tide__append_title(struct tide_slice text, struct tide_buf *out);

#endif

/* The functions that Loki adds to the language. Many are those of the library Sprig. */
#ifndef TIDE_TEMPLATE_LOKI_FUNCTIONS_PRIVATE_H
#define TIDE_TEMPLATE_LOKI_FUNCTIONS_PRIVATE_H

#include "exec_private.h"

/* A call whose arguments have the types of its function. */
struct tide__call {
    struct tide__run *run;
    const struct tide__value *args;
    size_t count;
    int variant; /* From the table. */
    struct tide__value *out;
};

struct tide__loki_function {
    struct tide__builtin builtin; /* A NULL name ends a table. */
    /* A letter for each argument: s for a text, i for an integer, t for a time, * for any value.
     * The last one stands for all further arguments. */
    const char *types;
    enum tide_err (*call)(const struct tide__call *c);
    int variant;
};

/* Checks the types of the arguments, and calls the run's current function. */
enum tide_err tide__loki_call(struct tide__run *run, const struct tide__value *args, size_t count,
                              struct tide__value *out);

/* The row of a function that has one argument for each letter, and of one with a range of them. */
#define TIDE__FIXED(name, types, call, variant)                                                    \
    TIDE__VARIADIC(name, sizeof(types) - 1, sizeof(types) - 1, types, call, variant)
#define TIDE__VARIADIC(name, args_min, args_max, types, call, variant)                             \
    {                                                                                              \
        {name, args_min, args_max, tide__loki_call}, types, call, variant                          \
    }

extern const struct tide__loki_function tide__loki_string_functions[];
extern const struct tide__loki_function tide__loki_math_functions[];

#endif

/* Reads options from a command line, by a table. */
#ifndef TIDEMARK_OPTIONS_H
#define TIDEMARK_OPTIONS_H

#include "tide/base/slice.h"

/* The texts of an option that may be repeated. */
#define OPTION_TEXTS_MAX 64
struct option_texts {
    const char *items[OPTION_TEXTS_MAX];
    size_t count;
};

enum option_kind {
    OPTION_FLAG,      /* bool */
    OPTION_TEXT,      /* const char * */
    OPTION_TEXTS,     /* struct option_texts */
    OPTION_COUNT,     /* uint32_t from 1, such as 2000, 100k or 2M */
    OPTION_SEED,      /* uint64_t */
    OPTION_BYTES,     /* uint64_t, such as 1500000, 800MB or 2GiB */
    OPTION_TIME,      /* int64_t in milliseconds, not negative, such as 15s */
    OPTION_DURATION,  /* The same, from 1 ms. */
    OPTION_TIMESTAMP, /* int64_t in milliseconds since 1970, such as 2026-01-31T00:00:00Z */
    OPTION_FRACTION,  /* double: 0 to 1, or any percentage, such as 2% */
    OPTION_NUMBER     /* double, not negative */
};

struct option_row {
    const char *name; /* "--series" */
    enum option_kind kind;
    void *to;
};

/* Prints the usage if the arguments request it with --help or -h. Returns whether they do. */
bool options_help(int argc, char **argv, const char *usage);

/* Reads all arguments behind argv[0]. A dot in a name is the same as a hyphen, and nothing behind
 * "--" is an option.
 *
 * rest_count  Gets the number of arguments that are not options. They are moved to argv[1] and the
 *             elements after it. NULL: there may be none.
 *
 * Errors, with diag: TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err options_read(const struct option_row *rows, size_t row_count,
                                             int argc, char **argv, int *rest_count,
                                             struct tide_diag *diag);

/* Does the same, and sets *unknown to the argument that is an unknown option, or to NULL. */
TIDE_CHECK_RESULT enum tide_err options_parse(const struct option_row *rows, size_t row_count,
                                              int argc, char **argv, int *rest_count,
                                              const char **unknown, struct tide_diag *diag);

/* Returns the number of typos that turn name into given, or SIZE_MAX if they are too different. */
size_t options_typos(struct tide_slice given, struct tide_slice name);

/* Prints what is wrong with the command line of a command such as "import". Returns 2, the exit
 * code for a wrong command line. */
int options_failure(const char *command, const char *what);

#endif

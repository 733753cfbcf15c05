/* Reads a command line by a table of options. The same table gives the help, and the words that
 * shells complete. scripts/manual.py makes the manual page from the help. */
#ifndef TIDEMARK_OPTIONS_H
#define TIDEMARK_OPTIONS_H

#include "tide/base/slice.h"

#include <stdio.h>

/* The texts of an option that may be repeated. */
#define OPTION_TEXTS_MAX 64
struct option_texts {
    const char *items[OPTION_TEXTS_MAX];
    size_t count;
};

/* With what option_row.to points to. */
enum option_kind {
    OPTION_HEADING,   /* Nothing. It begins a section of the help. */
    OPTION_COMMAND,   /* Anything, for the caller of options_command(). It is no option. */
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
    /* As the help shows it: "--series N", "-f, --follow" or "drain NODE". Values in lower case, as
     * in "--store disk|s3", are completed. */
    const char *name;
    enum option_kind kind;
    void *to;
    const char *help; /* Whole sentences, which are wrapped. */
};
#define OPTION_SECTION(title)                                                                      \
    {                                                                                              \
        title, OPTION_HEADING, NULL, NULL                                                          \
    }

struct options {
    /* Lines that begin with "Usage:", an empty line, and the paragraphs of a description. */
    const char *usage;
    const struct option_row *rows;
    size_t count;
};
#define OPTIONS(usage, rows)                                                                       \
    (&(const struct options){usage, rows, sizeof(rows) / sizeof((rows)[0])})

/* Reads all arguments behind argv[0]. A dot in a name is the same as a hyphen, and nothing behind
 * "--" is an option. **Exits the process** with 0 after it has printed the help for --help or -h,
 * or the words for options_complete(). So a command must do nothing before it calls this.
 *
 * rest_count  Gets the number of arguments that are not options. They are moved to argv[1] and the
 *             elements after it. NULL: there may be none.
 *
 * Errors, with diag: TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err options_read(const struct options *options, int argc, char **argv,
                                             int *rest_count, struct tide_diag *diag);

/* Does the same, and sets *unknown to the argument that is an unknown option, or to NULL. */
TIDE_CHECK_RESULT enum tide_err options_parse(const struct options *options, int argc, char **argv,
                                              int *rest_count, const char **unknown,
                                              struct tide_diag *diag);

/* Returns the row of a command with this name, or NULL. */
const struct option_row *options_command(const struct options *options, const char *name);

void options_print_help(const struct options *options, FILE *out);

/* Makes options_read() print what may follow its arguments and begins with `word`, which is
 * borrowed. Each line has a word, a tab and a description. No line means that a file may follow. */
void options_complete(const char *word);

/* Returns the number of typos that turn name into given, or SIZE_MAX if they are too different. */
size_t options_typos(struct tide_slice given, struct tide_slice name);

/* Prints what is wrong with the command line of a command such as "import". Returns 2, the exit
 * code for a wrong command line. */
int options_failure(const char *command, const char *what);

#endif

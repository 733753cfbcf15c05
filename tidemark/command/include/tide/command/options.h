/* Reads a command line by a table of options. The same table gives the help, and the words that
 * shells complete. scripts/manual.py makes the manual page from the help. */
#ifndef TIDE_COMMAND_OPTIONS_H
#define TIDE_COMMAND_OPTIONS_H

#include "tide/base/slice.h"

#include <stdio.h>

/* The texts of an option that may be repeated. */
#define TIDE_OPTION_TEXTS_MAX 64
struct tide_option_texts {
    const char *items[TIDE_OPTION_TEXTS_MAX];
    size_t count;
};

/* With what option_row.to points to. */
enum tide_option_kind {
    TIDE_OPTION_HEADING,  /* Nothing. It begins a section of the help. */
    TIDE_OPTION_COMMAND,  /* Anything, for the caller of tide_options_command(). It is no option. */
    TIDE_OPTION_FLAG,     /* bool */
    TIDE_OPTION_TEXT,     /* const char * */
    TIDE_OPTION_TEXTS,    /* struct tide_option_texts */
    TIDE_OPTION_COUNT,    /* uint32_t from 1, such as 2000, 100k or 2M */
    TIDE_OPTION_SEED,     /* uint64_t */
    TIDE_OPTION_BYTES,    /* uint64_t, such as 1500000, 800MB or 2GiB */
    TIDE_OPTION_TIME,     /* int64_t in milliseconds, not negative, such as 15s */
    TIDE_OPTION_DURATION, /* The same, from 1 ms. */
    TIDE_OPTION_TIMESTAMP, /* int64_t in milliseconds since 1970, such as 2026-01-31T00:00:00Z */
    TIDE_OPTION_FRACTION,  /* double: 0 to 1, or any percentage, such as 2% */
    TIDE_OPTION_NUMBER     /* double, not negative */
};

struct tide_option_row {
    /* As the help shows it: "--series N", "-f, --follow" or "drain NODE". Values in lower case, as
     * in "--store disk|s3", are completed. */
    const char *name;
    enum tide_option_kind kind;
    void *to;
    const char *help; /* Whole sentences, which are wrapped. */
};
#define TIDE_OPTION_SECTION(title)                                                                 \
    {                                                                                              \
        title, TIDE_OPTION_HEADING, NULL, NULL                                                     \
    }

struct tide_options {
    /* Lines that begin with "Usage:", an empty line, and the paragraphs of a description. */
    const char *usage;
    const struct tide_option_row *rows;
    size_t count;
};
#define TIDE_OPTIONS(usage, rows)                                                                  \
    (&(const struct tide_options){usage, rows, sizeof(rows) / sizeof((rows)[0])})

/* Reads all arguments behind argv[0]. A dot in a name is the same as a hyphen, and nothing behind
 * "--" is an option. **Exits the process** with 0 after it has printed the help for --help or -h,
 * or the words for tide_options_complete(). So a command must do nothing before it calls this.
 *
 * rest_count  Gets the number of arguments that are not options. They are moved to argv[1] and the
 *             elements after it. NULL: there may be none.
 *
 * Errors, with diag: TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err tide_options_read(const struct tide_options *options, int argc,
                                                  char **argv, int *rest_count,
                                                  struct tide_diag *diag);

/* Does the same, and sets *unknown to the argument that is an unknown option, or to NULL. */
TIDE_CHECK_RESULT enum tide_err tide_options_parse(const struct tide_options *options, int argc,
                                                   char **argv, int *rest_count,
                                                   const char **unknown, struct tide_diag *diag);

/* Reads a text as TIDE_OPTION_COUNT does, for options that may be repeated. Returns false if it is
 * no such number. */
bool tide_options_count(const char *text, uint32_t *out);

/* Returns the row of a command with this name, or NULL. */
const struct tide_option_row *tide_options_command(const struct tide_options *options,
                                                   const char *name);

void tide_options_print_help(const struct tide_options *options, FILE *out);

/* Makes tide_options_read() print what may follow its arguments and begins with `word`, which is
 * borrowed. Each line has a word, a tab and a description. No line means that a file may follow. */
void tide_options_complete(const char *word);

/* Returns the number of typos that turn name into given, or SIZE_MAX if they are too different. */
size_t tide_options_typos(struct tide_slice given, struct tide_slice name);

/* Prints what is wrong with the command line of a command such as "import". Returns 2, the exit
 * code for a wrong command line. */
int tide_options_failure(const char *command, const char *what);

#endif

#include "tide/command/options.h"

#include "tide/base/ascii.h"
#include "tide/base/integer.h"
#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/base/units.h"

#include <math.h>
#include <stdlib.h>

/* Longer names are not compared for typos. */
#define NAME_BYTES_MAX 64u
/* Where the description of an option begins in the help, and where its lines end at the latest. */
#define HELP_INDENT 27
#define HELP_COLUMNS 100u

static const char *word_to_complete;

/* Reads a number with a unit behind it. */
static bool parse_size(const char *text, double max, double *out)
{
    struct tide_slice number = tide_slice_str(text);
    double factor;

    while (number.len > 0 && tide_is_alpha(number.ptr[number.len - 1]))
        number.len--;
    factor = tide_units_size_factor(tide_slice_str(text + number.len));
    if (factor == 0 || !tide_number_parse(number, out))
        return false;
    *out = floor(*out * factor);
    return *out >= 0 && *out <= max;
}

bool tide_options_count(const char *text, uint32_t *out)
{
    double number;

    if (!parse_size(text, INT32_MAX, &number) || number < 1)
        return false;
    *out = (uint32_t)number;
    return true;
}

/* A number above 1 is refused, because it is more likely a percentage without its sign. */
static bool parse_fraction(struct tide_slice text, double *out)
{
    const bool percent = tide_slice_ends(text, TIDE_SLICE("%"));

    text.len -= percent;
    if (!tide_number_parse(text, out) || !(*out >= 0) || !isfinite(*out))
        return false;
    *out /= percent ? 100 : 1;
    return percent || *out <= 1;
}

static bool add_text(struct tide_option_texts *to, const char *text)
{
    if (to->count == TIDE_OPTION_TEXTS_MAX)
        return false;
    to->items[to->count++] = text;
    return true;
}

/* Returns whether a text is a date such as 20270107. As Unix seconds, it would be in 1970. */
static bool is_compact_date(struct tide_slice text)
{
    int64_t number;

    return tide_number_parse_i64(text, &number) && number >= 19700101 && number <= 20991231;
}

static bool read_value(const struct tide_option_row *row, const char *value)
{
    const struct tide_slice text = tide_slice_str(value);
    double number;
    int64_t whole;

    switch (row->kind) {
    case TIDE_OPTION_HEADING:
    case TIDE_OPTION_COMMAND:
    case TIDE_OPTION_FLAG:
        break;
    case TIDE_OPTION_TEXT:
        *(const char **)row->to = value;
        return true;
    case TIDE_OPTION_TEXTS:
        return add_text(row->to, value);
    case TIDE_OPTION_COUNT:
        return tide_options_count(value, row->to);
    case TIDE_OPTION_SEED:
        if (!tide_number_parse_i64(text, &whole) || whole < 0)
            return false;
        *(uint64_t *)row->to = (uint64_t)whole;
        return true;
    case TIDE_OPTION_BYTES:
        if (!parse_size(value, 1e18, &number))
            return false;
        *(uint64_t *)row->to = (uint64_t)number;
        return true;
    case TIDE_OPTION_TIME:
        return tide_duration_parse_months(text, row->to);
    case TIDE_OPTION_DURATION:
        return tide_duration_parse_months(text, &whole) && whole > 0 &&
               (*(int64_t *)row->to = whole) > 0;
    case TIDE_OPTION_TIMESTAMP:
        return !is_compact_date(text) && tide_time_parse(text, row->to);
    case TIDE_OPTION_FRACTION:
        return parse_fraction(text, row->to);
    case TIDE_OPTION_NUMBER:
        return tide_number_parse(text, row->to) && *(double *)row->to >= 0 &&
               isfinite(*(double *)row->to);
    }
    return false;
}

static const char *example(enum tide_option_kind kind)
{
    switch (kind) {
    case TIDE_OPTION_COUNT:
        return "a number from 1 to 2147M, such as 2000 or 100k";
    case TIDE_OPTION_SEED:
        return "a whole number";
    case TIDE_OPTION_BYTES:
        return "a size, such as 800MB";
    case TIDE_OPTION_TIME:
    case TIDE_OPTION_DURATION:
        return "a duration, such as 30s or 10m";
    case TIDE_OPTION_TIMESTAMP:
        return "a time, such as 2026-01-31T00:00:00Z";
    case TIDE_OPTION_FRACTION:
        return "a fraction, such as 2% or 0.02";
    case TIDE_OPTION_NUMBER:
        return "a number from 0";
    default:
        return "accepted, because the option was given too often";
    }
}

static bool is_separator(uint8_t c)
{
    return c == '.' || c == '-';
}

static bool is_option(const struct tide_option_row *row)
{
    return row->kind > TIDE_OPTION_COMMAND;
}

/* Returns the long name of a row, and gets what stands for its value or arguments. */
static struct tide_slice name_of(const struct tide_option_row *row, struct tide_slice *placeholder)
{
    const bool has_short_name = is_option(row) && row->name[1] != '-';

    *placeholder = tide_slice_str(row->name + (has_short_name ? strlen("-f, ") : 0));
    return tide_slice_split(placeholder, ' ');
}

static bool is_named(const struct tide_option_row *row, struct tide_slice given)
{
    struct tide_slice placeholder;
    const struct tide_slice name = name_of(row, &placeholder);

    if (name.ptr != (const uint8_t *)row->name && given.len == 2)
        return memcmp(row->name, given.ptr, 2) == 0;
    for (size_t i = 0; name.len == given.len && i < name.len; i++)
        if (name.ptr[i] != given.ptr[i] &&
            !(is_separator(name.ptr[i]) && is_separator(given.ptr[i])))
            return false;
    return name.len == given.len;
}

/* Finds the option that an argument names, as --name or --name=value. *value is NULL without one.
 */
static const struct tide_option_row *find_row(const struct tide_options *options,
                                              const char *argument, const char **value)
{
    const struct tide_slice given = {(const uint8_t *)argument, strcspn(argument, "=")};

    *value = argument[given.len] == '=' ? argument + given.len + 1 : NULL;
    for (size_t i = 0; i < options->count; i++)
        if (is_option(&options->rows[i]) && is_named(&options->rows[i], given))
            return &options->rows[i];
    return NULL;
}

const struct tide_option_row *tide_options_command(const struct tide_options *options,
                                                   const char *name)
{
    for (size_t i = 0; i < options->count; i++)
        if (options->rows[i].kind == TIDE_OPTION_COMMAND &&
            is_named(&options->rows[i], tide_slice_str(name)))
            return &options->rows[i];
    return NULL;
}

size_t tide_options_typos(struct tide_slice given, struct tide_slice name)
{
    /* The optimal string alignment distance, computed row by row. */
    size_t rows[3][NAME_BYTES_MAX + 1] = {{0}};
    size_t typos;

    if (given.len > NAME_BYTES_MAX || name.len > NAME_BYTES_MAX)
        return SIZE_MAX;
    for (size_t i = 0; i <= given.len; i++) {
        size_t *row = rows[i % 3];
        const size_t *above = rows[(i + 2) % 3], *two_above = rows[(i + 1) % 3];

        for (size_t k = 0; k <= name.len; k++) {
            row[k] = i + k;
            if (i == 0 || k == 0)
                continue;
            row[k] = above[k - 1] + (given.ptr[i - 1] != name.ptr[k - 1]);
            row[k] = tide_min_u64(row[k], tide_min_u64(above[k], row[k - 1]) + 1);
            if (i > 1 && k > 1 && given.ptr[i - 1] == name.ptr[k - 2] &&
                given.ptr[i - 2] == name.ptr[k - 1])
                row[k] = tide_min_u64(row[k], two_above[k - 2] + 1);
        }
    }
    typos = rows[given.len % 3][name.len];
    return typos <= 1 + name.len / 5 ? typos : SIZE_MAX;
}

/* Reports an unknown option, without its value, and names its successor or the nearest one. */
static enum tide_err fail_unknown(const struct tide_options *options, const char *argument,
                                  struct tide_diag *diag)
{
    const struct tide_slice given = {(const uint8_t *)argument, strcspn(argument, "=")};
    struct tide_slice nearest = TIDE_SLICE(""), placeholder;
    size_t fewest = SIZE_MAX;

    for (size_t i = 0; i < options->count; i++) {
        const struct tide_slice name = name_of(&options->rows[i], &placeholder);
        const size_t typos = tide_slice_starts(name, given) ? 1 : tide_options_typos(given, name);

        if (is_option(&options->rows[i]) && typos < fewest) {
            fewest = typos;
            nearest = name;
        }
    }
    return tide_diag_err(diag, TIDE_ERR_INVALID, "unknown option %.*s%s%.*s",
                         TIDE_SLICE_ARGS(given), nearest.len > 0 ? "; the nearest is " : "",
                         TIDE_SLICE_ARGS(nearest));
}

/* ---- Help and completion ---- */

static void print_row(const struct tide_option_row *row, FILE *out)
{
    const size_t width = HELP_COLUMNS - HELP_INDENT;
    int column = fprintf(out, "  %s", row->name);

    if (column + 2 > HELP_INDENT) {
        fputc('\n', out);
        column = 0;
    }
    for (const char *text = row->help; *text != '\0'; column = 0) {
        size_t len = strlen(text);

        if (len > width)
            for (len = width; len > 1 && text[len] != ' ';)
                len--;
        fprintf(out, "%*s%.*s\n", HELP_INDENT - column, "", (int)len, text);
        text += len + (text[len] == ' ');
    }
}

void tide_options_print_help(const struct tide_options *options, FILE *out)
{
    fputs(options->usage, out);
    for (size_t i = 0; i < options->count; i++) {
        const struct tide_option_row *row = &options->rows[i];

        if (row->kind == TIDE_OPTION_HEADING || i == 0)
            fprintf(out, "\n%s:\n", row->kind == TIDE_OPTION_HEADING ? row->name : "Options");
        if (row->kind != TIDE_OPTION_HEADING)
            print_row(row, out);
    }
}

void tide_options_complete(const char *word)
{
    word_to_complete = word;
}

static void offer(struct tide_slice word, const char *help)
{
    const char *end = strstr(help, ". ");

    if (tide_slice_starts(word, tide_slice_str(word_to_complete)))
        printf("%.*s\t%.*s\n", TIDE_SLICE_ARGS(word),
               (int)(end != NULL ? (size_t)(end + 1 - help) : strlen(help)), help);
}

static void print_completions(const struct tide_options *options, int argc, char **argv)
{
    const char *value;
    /* bash passes --name=value as three words. */
    const int at = argc - (argc > 2 && strcmp(argv[argc - 1], "=") == 0 ? 2 : 1);
    const struct tide_option_row *last = find_row(options, argv[at], &value);
    const bool wants_option = word_to_complete[0] == '-';
    struct tide_slice placeholder;

    if (last != NULL && last->kind != TIDE_OPTION_FLAG && value == NULL) {
        (void)name_of(last, &placeholder);
        while (placeholder.len > 0 && placeholder.ptr[0] >= 'a' && placeholder.ptr[0] <= 'z')
            offer(tide_slice_split(&placeholder, '|'), "");
        return;
    }
    for (size_t i = 0; i < options->count; i++) {
        const struct tide_option_row *row = &options->rows[i];

        if (wants_option ? is_option(row) : row->kind == TIDE_OPTION_COMMAND && argc == 1)
            offer(name_of(row, &placeholder), row->help);
    }
    if (wants_option)
        offer(TIDE_SLICE("--help"), "Print the help.");
}

/* Ends the process if it only has to print the help or completions. */
static void describe_if_asked(const struct tide_options *options, int argc, char **argv)
{
    if (word_to_complete != NULL) {
        print_completions(options, argc, argv);
        exit(0);
    }
    for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++)
        if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0) {
            tide_options_print_help(options, stdout);
            exit(0);
        }
}

/* ---- Reading ---- */

enum tide_err tide_options_read(const struct tide_options *options, int argc, char **argv,
                                int *rest_count, struct tide_diag *diag)
{
    const char *unknown;

    return tide_options_parse(options, argc, argv, rest_count, &unknown, diag);
}

/* Returns whether later arguments have an option again. That is no error, because scripts override
 * their defaults this way. */
static bool is_repeated(const struct tide_options *options, const struct tide_option_row *row,
                        int count, char **later)
{
    const char *value;

    for (int i = 0; i < count && strcmp(later[i], "--") != 0; i++)
        if (find_row(options, later[i], &value) == row)
            return true;
    return false;
}

enum tide_err tide_options_parse(const struct tide_options *options, int argc, char **argv,
                                 int *rest_count, const char **unknown, struct tide_diag *diag)
{
    bool may_be_option = true;
    int rest = 0;

    describe_if_asked(options, argc, argv);
    *unknown = NULL;
    for (int i = 1; i < argc; i++) {
        const struct tide_option_row *row;
        struct tide_slice name, placeholder;
        const char *value, *ignored;

        if (may_be_option && strcmp(argv[i], "--") == 0) {
            may_be_option = false;
            continue;
        }
        if (!may_be_option || argv[i][0] != '-' || argv[i][1] == '\0') {
            if (rest_count == NULL)
                return tide_diag_err(diag, TIDE_ERR_INVALID, "unexpected argument \"%s\"", argv[i]);
            argv[++rest] = argv[i];
            continue;
        }
        row = find_row(options, argv[i], &value);
        if (row == NULL) {
            *unknown = argv[i];
            return fail_unknown(options, argv[i], diag);
        }
        name = name_of(row, &placeholder);
        if (row->kind == TIDE_OPTION_FLAG && value != NULL)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "%.*s takes no value",
                                 TIDE_SLICE_ARGS(name));
        if (row->kind == TIDE_OPTION_FLAG) {
            *(bool *)row->to = true;
            continue;
        }
        /* An empty variable of a script leaves the next option in the place of the value. */
        if (value == NULL && (i + 1 == argc || find_row(options, argv[i + 1], &ignored) != NULL))
            return tide_diag_err(diag, TIDE_ERR_INVALID, "%.*s needs a value",
                                 TIDE_SLICE_ARGS(name));
        if (value == NULL)
            value = argv[++i];
        if (row->kind == TIDE_OPTION_TEXT && is_repeated(options, row, argc - i - 1, argv + i + 1))
            fprintf(stderr, "tidemark: %.*s is repeated, and only the last one counts\n",
                    TIDE_SLICE_ARGS(name));
        if (!read_value(row, value))
            return tide_diag_err(diag, TIDE_ERR_INVALID, "%.*s: \"%s\" is not %s",
                                 TIDE_SLICE_ARGS(name), value, example(row->kind));
    }
    if (rest_count != NULL)
        *rest_count = rest;
    return TIDE_OK;
}

int tide_options_failure(const char *command, const char *what)
{
    fprintf(stderr, "tidemark %s: %s.\nRun `tidemark %s --help` for usage.\n", command, what,
            command);
    return 2;
}

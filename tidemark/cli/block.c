/* The command line of tidemark block. */
#include "cli.h"

#include "tide/base/log.h"
#include "tide/block/block.h"
#include "tide/command/options.h"
#include "tide/inspect/inspect.h"

enum { EXIT_GOOD = 0, EXIT_BAD = 1 };

#define CACHE_BYTES ((uint64_t)32 << 20)

static const char usage[] = "Usage: tidemark block COMMAND [options] FILE...\n"
                            "\n"
                            "Reads block files of metrics, logs or traces.\n";

static int file_failure(const char *path, enum tide_err err, const struct tide_diag *diag)
{
    const char *why = diag->text[0] != '\0' ? diag->text : tide_err_text(err);

    fflush(stdout);
    /* Messages of the system name the file already. */
    if (strstr(why, path) != NULL)
        fprintf(stderr, "tidemark block: %s\n", why);
    else
        fprintf(stderr, "tidemark block: %s: %s\n", path, why);
    return EXIT_BAD;
}

int block_cli(int argc, char **argv)
{
    struct tide_inspect_options how = {.cache = NULL};
    const struct tide_option_row rows[] = {
        TIDE_OPTION_SECTION("Commands"),
        {"inspect", TIDE_OPTION_COMMAND, NULL,
         "Print the tenant, time range, sample counts and section sizes."},
        {"verify", TIDE_OPTION_COMMAND, NULL,
         "Check every checksum and decode every sample. Exits with 1 if a file is corrupt, and "
         "says where."},
        TIDE_OPTION_SECTION("Options of inspect"),
        {"--series", TIDE_OPTION_FLAG, &how.series,
         "Also list each series with its time range and number of samples, or each stream."},
        {"--json", TIDE_OPTION_FLAG, &how.json,
         "Print one JSON object per file, each on one line."},
    };
    struct tide_diag diag = {{0}};
    int count = 0, status = EXIT_GOOD;

    if (tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, &count, &diag) != TIDE_OK)
        return tide_options_failure("block", diag.text);
    if (count == 0 || tide_options_command(TIDE_OPTIONS(usage, rows), argv[1]) == NULL)
        return tide_options_failure("block", "expected a command: inspect or verify");
    how.verify = strcmp(argv[1], "verify") == 0;
    if (how.verify && (how.series || how.json))
        return tide_options_failure("block", "verify takes no options");
    if (count == 1)
        return tide_options_failure("block", "expected at least one file");
    tide_log_setup(TIDE_LOG_ERROR, TIDE_LOG_LOGFMT);
    if (tide_block_cache_new(CACHE_BYTES, &how.cache) != TIDE_OK)
        return file_failure(argv[2], TIDE_ERR_NO_MEMORY, &diag);
    for (int i = 2; i <= count; i++) {
        struct tide_diag why = {""};
        const enum tide_err err = tide_inspect_block(&how, argv[i], &why);

        if (err != TIDE_OK)
            status = file_failure(argv[i], err, &why);
    }
    tide_block_cache_free(how.cache);
    return status;
}

/* tidemark store: what an operator does with an object store as a whole. */
#include "cli.h"

#include "attach.h"
#include "supported_signals.h"
#include "tide/base/file.h"
#include "tide/base/log.h"
#include "tide/command/api.h"
#include "tide/command/options.h"
#include "tide/config/config.h"
#include "tide/ingester/data_dir.h"
#include "tide/ingester/offline.h"

#include <jansson.h>
#include <stdlib.h>
#include <unistd.h>

enum { EXIT_DONE = 0, EXIT_FAILED = 1, EXIT_NEEDS_CHANGE = 3 };

static const char store_usage[] = "Usage: tidemark store COMMAND [options]\n"
                                  "\n"
                                  "Works on the store without a server. Name it as for tidemark "
                                  "run, such as with --config.file,\n"
                                  "or with --set blocks.store=s3://BUCKET/PREFIX.\n";

static const char handover_usage[] =
    "Usage: tidemark handover [options]\n"
    "\n"
    "Makes a running Tidemark refuse writes, flush all that it has, and release its object store.\n"
    "Another installation can then take the store over, and lacks nothing. To go on with this one\n"
    "instead, let it take the store over.\n";

static int failure(const char *command, enum tide_err err, const struct tide_diag *diag)
{
    fflush(stdout);
    fprintf(stderr, "tidemark %s: %s\n", command,
            diag->text[0] != '\0' ? diag->text : tide_err_text(err));
    return EXIT_FAILED;
}

/* Runs `repair` or `promote`, with a folder for their temporary files. */
static enum tide_err change(const char *command, struct tide_offline_options options, bool applies,
                            bool *has_changes, struct tide_diag *diag)
{
    const char *parent = getenv("TMPDIR"); /* NOLINT(concurrency-mt-unsafe): no threads yet. */
    char dir[4096];
    enum tide_err err;

    snprintf(dir, sizeof(dir), "%s/tidemark-store-XXXXXX", parent == NULL ? "/tmp" : parent);
    if (applies && mkdtemp(dir) == NULL)
        return tide_diag_err(diag, TIDE_ERR_IO, "cannot create %s: set TMPDIR", dir);
    options.temp_dir = dir;
    err = strcmp(command, "repair") == 0
              ? tide_offline_repair(&options, applies, has_changes, diag)
              : tide_offline_promote(&options, applies, has_changes, diag);
    if (applies)
        (void)rmdir(dir);
    if (err == TIDE_OK && *has_changes && !applies)
        puts("Nothing was changed. Add --apply to carry this out.");
    *has_changes = *has_changes && !applies;
    return err;
}

/* Repairs the store in a data directory, and then leaves nothing but stores there. */
static enum tide_err repair_and_set_aside(const struct tide_config *config,
                                          struct tide_offline_options options,
                                          struct tide_diag *diag)
{
    const char *const stores[] = {options.store.url, options.cold.url, config->backup_store.url};
    bool has_changes;
    enum tide_err err;
    int lock;

    if (!options.is_of_ingester &&
        (options.store.url == NULL ||
         !tide_ingester_dir_contains(config->data_dir, options.store.url)))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the store is outside of the data directory, or is a link or a "
                             "mount, so --set-aside is not needed: keep this directory, and start "
                             "with a new one and the same store");
    err = tide_file_lock(config->data_dir, &lock, diag); /* It fails while the process runs. */
    if (err != TIDE_OK)
        return err;
    err = change("repair", options, true, &has_changes, diag);
    if (err == TIDE_OK)
        err = tide_offline_set_aside(config->data_dir, stores, sizeof(stores) / sizeof(stores[0]),
                                     stdout, diag);
    tide_file_unlock(lock);
    return err;
}

struct store_flags {
    bool is_quick, applies, sets_aside;
};

static int run(const char *command, const struct tide_config *config, struct store_flags given)
{
    struct tide_offline_options options = {.backup_title = config->blocks_backup,
                                           .signals = *process_signals(),
                                           .is_quick = given.is_quick,
                                           .reports_epoch = given.sets_aside,
                                           .out = stdout};
    struct tide_diag diag = {{0}};
    struct attach_store store;
    bool needs_change = false;
    enum tide_err err = attach_choose_store(config, &store, &diag);

    if (err != TIDE_OK)
        return failure("store", err, &diag);
    options.store = store.options;
    options.is_of_ingester = store.is_of_ingester;
    if (store.has_cold_store)
        options.cold = config->tiering_store;
    if (strcmp(command, "show") == 0)
        err = tide_offline_show(&options, &diag);
    else if (strcmp(command, "check") == 0)
        err = tide_offline_check(&options, &needs_change, &diag);
    else if (given.sets_aside)
        err = repair_and_set_aside(config, options, &diag);
    else
        err = change(command, options, given.applies, &needs_change, &diag);
    if (err != TIDE_OK)
        return failure("store", err, &diag);
    return needs_change ? EXIT_NEEDS_CHANGE : EXIT_DONE;
}

int store_cli(int argc, char **argv)
{
    struct store_flags given = {0};
    const struct tide_option_row rows[] = {
        TIDE_OPTION_SECTION("Commands"),
        {"show", TIDE_OPTION_COMMAND, NULL,
         "Print the writer, its epoch, the size, the newest data and the retention."},
        {"check", TIDE_OPTION_COMMAND, NULL,
         "Name each object that is missing, damaged or unreferenced. Exits with 3 if there is "
         "one."},
        {"repair", TIDE_OPTION_COMMAND, NULL,
         "Make manifests that list all intact blocks, and no others. It deletes nothing."},
        {"promote", TIDE_OPTION_COMMAND, NULL,
         "Make a place with backups a live store, with the newest one or that in blocks.backup."},
        TIDE_OPTION_SECTION("Options"),
        {"--apply", TIDE_OPTION_FLAG, &given.applies,
         "Carry out a repair or promotion. Without this they print their plan, and exit with 3."},
        {"--quick", TIDE_OPTION_FLAG, &given.is_quick,
         "Judge the listed blocks by their sizes, instead of reading them."},
        {"--set-aside", TIDE_OPTION_FLAG, &given.sets_aside,
         "With repair --apply, for a process that no longer starts and has blocks in its data "
         "directory: move all but the stores into a folder, with the data that was not flushed."},
    };
    const struct tide_options *options = TIDE_OPTIONS(store_usage, rows);
    struct tide_config_flags flags = {0};
    struct tide_diag diag = {{0}};
    struct tide_config config;
    int count = 0, status;
    enum tide_err err;

    if (tide_config_flags_read(&flags, options, argc, argv, &count, &diag) != TIDE_OK)
        return tide_options_failure("store", diag.text);
    if (count != 1 || tide_options_command(options, argv[1]) == NULL)
        return tide_options_failure("store", "expected a command: show, check, repair or promote");
    if (given.applies && strcmp(argv[1], "repair") != 0 && strcmp(argv[1], "promote") != 0)
        return tide_options_failure("store", "--apply is only for repair and promote");
    if (given.sets_aside && (!given.applies || strcmp(argv[1], "repair") != 0))
        return tide_options_failure("store", "--set-aside is only for repair --apply");
    tide_log_setup(TIDE_LOG_ERROR, TIDE_LOG_LOGFMT);
    err = tide_config_load(&flags, &config, &diag);
    if (err != TIDE_OK)
        return failure("store", err, &diag);
    status = run(argv[1], &config, given);
    tide_config_deinit(&config);
    return status;
}

int handover_cli(int argc, char **argv)
{
    struct tide_client_options client = {
        .command = "handover", .url = "http://localhost:9009", .body = TIDE_CLIENT_BODY_FORM};
    const struct tide_option_row rows[] = {
        {"--url URL", TIDE_OPTION_TEXT, &client.url,
         "A single process or a querier (default: http://localhost:9009)."},
        TIDE_CLIENT_LOGIN_OPTION(&client.login),
    };
    struct tide_diag diag = {{0}};
    struct tide_api api = {0};
    json_t *root = NULL;
    json_int_t epoch = 0;
    enum tide_err err;

    if (tide_options_read(TIDE_OPTIONS(handover_usage, rows), argc, argv, NULL, &diag) != TIDE_OK)
        return tide_options_failure("handover", diag.text);
    err = tide_api_open(&client, "", &api, &diag);
    if (err == TIDE_OK)
        err = tide_api_post(&api, "/api/v1/admin/handover", &diag);
    if (err == TIDE_OK)
        root = json_loads((const char *)api.answer.ptr, 0, NULL);
    if (err == TIDE_OK && json_unpack(root, "{s:{s:I}}", "data", "takeOver", &epoch) != 0)
        err = tide_diag_err(&diag, TIDE_ERR_CORRUPT, "the response has no epoch");
    json_decref(root);
    tide_api_close(&api);
    if (err != TIDE_OK)
        return failure("handover", err, &diag);
    printf("All data is in the object store. Take it over with blocks.take_over=%lld.\n", epoch);
    return EXIT_DONE;
}

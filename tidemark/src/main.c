/* The entry point: selects a command. */
#include "build_info.h"
#include "cli.h"
#include "memory_management.h"
#include "run.h"
#include "tide/capacity/commands.h"
#include "tide/command/options.h"
#include "tide/config/config.h"
#include "tide/doctor/command.h"
#include "tide/loadtest/command.h"
#include "tide/recorder/command.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static const char run_usage[] =
    "Usage: tidemark run [options]\n"
    "\n"
    "Runs Tidemark until SIGTERM or SIGINT: all roles in one process, or some roles of a cluster.\n"
    "SIGHUP reloads the configuration.\n";

static int run_cli(int argc, char **argv)
{
    struct tide_config_flags flags = {0};
    struct tide_diag diag = {{0}};
    struct tide_config config;
    enum tide_err err;

    if (tide_config_flags_read(&flags, &(struct tide_options){.usage = run_usage}, argc, argv, NULL,
                               &diag) != TIDE_OK)
        return tide_options_failure(argv[0], diag.text);
    err = tide_config_load(&flags, &config, &diag);
    if (err == TIDE_OK) {
        err = run(&flags, &config, NULL, &diag);
        tide_config_deinit(&config);
    }
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark: %s\n", diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    return err == TIDE_OK ? 0 : 1;
}

static int bench_cli(int argc, char **argv)
{
    return tide_loadtest_command(argc, argv, build_revision);
}

static int version_cli(int argc, char **argv)
{
    const struct tide_options options = {
        .usage = "Usage: tidemark version\n\nPrints the version, its commit and its date.\n"};
    struct tide_diag diag = {{0}};

    if (tide_options_read(&options, argc, argv, NULL, &diag) != TIDE_OK)
        return tide_options_failure("version", diag.text);
    printf("tidemark %s (commit %.12s%s, %s)\n", TIDE_VERSION, build_revision,
           strstr(build_revision, "-dirty") == NULL ? "" : " with changes", build_date);
    return 0;
}

static const char usage[] =
    "Usage: tidemark COMMAND [options]\n"
    "       tidemark help COMMAND\n"
    "\n"
    "Tidemark stores metrics, logs and traces, and answers PromQL, LogQL and TraceQL. It runs as\n"
    "one process, or as a horizontally sharded cluster.\n";

struct command {
    int (*run)(int argc, char **argv);
};
static const struct tide_option_row rows[] = {
    TIDE_OPTION_SECTION("Commands"),
    {"run", TIDE_OPTION_COMMAND, &(struct command){run_cli},
     "Run all roles in one process, or some roles of a cluster."},
    {"demo", TIDE_OPTION_COMMAND, &(struct command){demo_cli},
     "Run Tidemark with a simulated shop in which a service fails."},
    {"check-config", TIDE_OPTION_COMMAND, &(struct command){check_config_cli},
     "Validate configuration files and rule files."},
    {"config-reference", TIDE_OPTION_COMMAND, &(struct command){config_reference_cli},
     "Print all configuration keys."},
    {"user", TIDE_OPTION_COMMAND, &(struct command){user_cli},
     "Add a user or a token to the web configuration file."},
    {"cluster", TIDE_OPTION_COMMAND, &(struct command){cluster_cli},
     "Inspect and administer a cluster."},
    {"query", TIDE_OPTION_COMMAND, &(struct command){query_cli},
     "Print the result of a PromQL query."},
    {"logs", TIDE_OPTION_COMMAND, &(struct command){logs_cli},
     "Print and follow the lines that a LogQL query finds."},
    {"traces", TIDE_OPTION_COMMAND, &(struct command){traces_cli},
     "Search traces with TraceQL, or print one."},
    {"smoke-test", TIDE_OPTION_COMMAND, &(struct command){smoke_test_cli},
     "Write a sample to a running Tidemark and read it back."},
    {"doctor", TIDE_OPTION_COMMAND, &(struct command){tide_doctor_command},
     "Check a running Tidemark against the production checklist."},
    {"backup", TIDE_OPTION_COMMAND, &(struct command){backup_cli},
     "Back up a running Tidemark to a directory or to S3."},
    {"restore", TIDE_OPTION_COMMAND, &(struct command){restore_cli},
     "Restore a backup into a running Tidemark."},
    {"store", TIDE_OPTION_COMMAND, &(struct command){store_cli},
     "Show, check or repair an object store, without a server."},
    {"handover", TIDE_OPTION_COMMAND, &(struct command){handover_cli},
     "Stop writes, flush, and release the object store for a successor."},
    {"lost-blocks", TIDE_OPTION_COMMAND, &(struct command){lost_blocks_cli},
     "List the blocks that are lost, or give them up."},
    {"unreferenced-blocks", TIDE_OPTION_COMMAND, &(struct command){unreferenced_blocks_cli},
     "List the blocks that no shard lists, or remove them."},
    {"undelete", TIDE_OPTION_COMMAND, &(struct command){undelete_cli},
     "Bring back what the retention or a deletion has removed."},
    {"purge", TIDE_OPTION_COMMAND, &(struct command){purge_cli},
     "Delete for good what could still be undeleted."},
    {"import", TIDE_OPTION_COMMAND, &(struct command){import_cli},
     "Import the history of another store."},
    {"export", TIDE_OPTION_COMMAND, &(struct command){export_cli},
     "Export samples as Prometheus TSDB blocks."},
    {"block", TIDE_OPTION_COMMAND, &(struct command){block_cli}, "Inspect or verify block files."},
    {"test-rules", TIDE_OPTION_COMMAND, &(struct command){test_rules_cli},
     "Run unit tests of rules, in promtool's format."},
    {"backfill-rules", TIDE_OPTION_COMMAND, &(struct command){backfill_rules_cli},
     "Backfill the results of recording rules."},
    {"slo", TIDE_OPTION_COMMAND, &(struct command){slo_cli},
     "Print the rules that are generated from service level objectives."},
    {"record", TIDE_OPTION_COMMAND, &(struct command){tide_record_command},
     "Record a real workload, for bench and capacity."},
    {"capacity", TIDE_OPTION_COMMAND, &(struct command){tide_capacity_command},
     "Estimate the machines that a workload needs."},
    {"bench", TIDE_OPTION_COMMAND, &(struct command){bench_cli},
     "Load-test Prometheus, VictoriaMetrics, Mimir or Tidemark."},
    {"version", TIDE_OPTION_COMMAND, &(struct command){version_cli}, "Print the version."},
};
static const struct tide_options *const commands = TIDE_OPTIONS(usage, rows);

/* Prints an error, and returns the exit code. */
static int unknown_command(const char *name)
{
    const char *nearest = NULL;
    size_t fewest = SIZE_MAX;

    for (size_t i = 0; i < commands->count; i++) {
        const size_t typos = tide_options_typos(tide_slice_str(name), tide_slice_str(rows[i].name));

        if (rows[i].kind == TIDE_OPTION_COMMAND && typos < fewest) {
            fewest = typos;
            nearest = rows[i].name;
        }
    }
    fprintf(stderr, "tidemark: unknown command \"%.*s\"", (int)strcspn(name, "="), name);
    if (name[0] == '-')
        fputs("; to start the server, use `tidemark run [options]`.", stderr);
    else if (nearest != NULL)
        fprintf(stderr, "; did you mean %s?", nearest);
    fputs("\nRun `tidemark --help` for usage.\n", stderr);
    return 2;
}

/* argv[0] is the name of the command. */
static int run_command(int argc, char **argv)
{
    const struct tide_option_row *row =
        tide_options_command(commands, strcmp(argv[0], "--version") == 0 ? "version" : argv[0]);

    return row == NULL ? unknown_command(argv[0])
                       : ((const struct command *)row->to)->run(argc, argv);
}

/* tidemark __complete WORD...: prints the completions of the last word, for the scripts of shells
 * in packaging/. */
static int complete(int argc, char **argv)
{
    tide_options_complete(argv[argc - 1]);
    if (argc == 2 || (argc == 3 && strcmp(argv[1], "help") == 0))
        return tide_options_read(commands, 1, argv, NULL, NULL) != TIDE_OK;
    return run_command(argc - 2, argv + 1);
}

/* Opens the standard descriptors that are closed. Otherwise a file or a socket would get their
 * number, and log lines would be written into it. */
static void open_standard_descriptors(int argc, char **argv, char **environment)
{
    (void)argc;
    (void)argv;
    (void)environment;
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++)
        /* open() takes the lowest free number. Without /dev, writes to a directory just fail. */
        if (fcntl(fd, F_GETFD) < 0 && open("/dev/null", O_RDWR) < 0)
            (void)!open("/", O_RDONLY);
}

/* Shared libraries open descriptors before main(), so this has to run before their constructors. */
static void (*const before_libraries)(int, char **, char **)
    __attribute__((section(".preinit_array"), used)) = open_standard_descriptors;

int main(int argc, char **argv)
{
    const char *name = argc > 1 ? argv[1] : "";
    const bool wants_help =
        strcmp(name, "--help") == 0 || strcmp(name, "-h") == 0 || strcmp(name, "help") == 0;
    char help_option[] = "--help";

    if (argc == 1 || (wants_help && argc == 2)) {
        tide_options_print_help(commands, wants_help ? stdout : stderr);
        return wants_help ? 0 : 2;
    }
    if (wants_help && argc == 3)
        return run_command(2, (char *[]){argv[2], help_option, NULL});
    if (wants_help)
        return run_command(3, (char *[]){argv[2], argv[3], help_option, NULL});
    if (strcmp(name, "__complete") == 0 && argc > 2)
        return complete(argc - 1, argv + 1);
    if (strcmp(name, "run") == 0 || strcmp(name, "demo") == 0)
        memory_prepare(argv);
    return run_command(argc - 1, argv + 1);
}

/* The entry point: selects a command. */
#include "build_info.h"
#include "cli.h"
#include "config.h"
#include "memory_management.h"
#include "options.h"
#include "run.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static const char run_usage[] =
    "Usage: tidemark run [options]\n"
    "\n"
    "Runs Tidemark until SIGTERM or SIGINT: all roles in one process, or some roles of a cluster.\n"
    "SIGHUP reloads the configuration.\n"
    "\n"
    "Options:\n";

static int run_cli(int argc, char **argv)
{
    struct config_flags flags = {0};
    struct tide_diag diag = {{0}};
    struct config config;
    enum tide_err err;

    if (options_help(argc, argv, run_usage)) {
        config_flags_print();
        return 0;
    }
    if (config_flags_read(&flags, NULL, 0, argc, argv, NULL, &diag) != TIDE_OK)
        return options_failure(argv[0], diag.text);
    err = config_load(&flags, &config, &diag);
    if (err == TIDE_OK) {
        err = run(&flags, &config, NULL, &diag);
        config_deinit(&config);
    }
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark: %s\n", diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    return err == TIDE_OK ? 0 : 1;
}

static const struct command {
    const char *name;
    int (*run)(int argc, char **argv);
    const char *summary;
} commands[] = {
    {"run", run_cli, "Run all roles in one process, or some roles of a cluster."},
    {"demo", demo_cli, "Run Tidemark with a simulated shop in which a service fails."},
    {"check-config", check_config_cli, "Validate a configuration file and its rule files."},
    {"config-reference", config_reference_cli, "Print all configuration keys."},
    {"cluster", cluster_cli, "Inspect and administer a cluster."},
    {"logs", logs_cli, "Print and follow the lines that a LogQL query finds."},
    {"smoke-test", smoke_test_cli, "Write a sample to a running Tidemark and read it back."},
    {"backup", backup_cli, "Back up a running Tidemark to a directory or to S3."},
    {"restore", restore_cli, "Restore a backup into a running Tidemark."},
    {"lost-blocks", lost_blocks_cli, "List the blocks that are lost, or give them up."},
    {"import", import_cli, "Import Prometheus TSDB blocks."},
    {"export", export_cli, "Export samples as Prometheus TSDB blocks."},
    {"block", block_cli, "Inspect or verify block files."},
    {"test-rules", test_rules_cli, "Run unit tests of rules, in promtool's format."},
    {"backfill-rules", backfill_rules_cli, "Backfill the results of recording rules."},
    {"slo", slo_cli, "Print the rules that are generated from service level objectives."},
    {"capacity", capacity_cli, "Estimate the machines that a workload needs."},
    {"bench", bench_cli, "Load-test Prometheus, VictoriaMetrics, Mimir or Tidemark."},
};
#define COMMAND_COUNT (sizeof(commands) / sizeof(commands[0]))

static void print_usage(FILE *out)
{
    fputs("Tidemark is a durable time-series database for Prometheus and OpenTelemetry metrics.\n"
          "\n"
          "Usage: tidemark COMMAND [options]\n"
          "       tidemark --help | --version\n"
          "\n"
          "Commands:\n",
          out);
    for (size_t i = 0; i < COMMAND_COUNT; i++)
        fprintf(out, "  %-18s%s\n", commands[i].name, commands[i].summary);
    fputs("\nRun `tidemark help COMMAND` for the options of a command.\n", out);
}

/* Returns NULL after it has printed an error. */
static const struct command *find_command(const char *name)
{
    const char *nearest = NULL;
    size_t fewest = SIZE_MAX;

    for (size_t i = 0; i < COMMAND_COUNT; i++) {
        const size_t typos = options_typos(tide_slice_str(name), tide_slice_str(commands[i].name));

        if (typos == 0)
            return &commands[i];
        if (typos < fewest) {
            fewest = typos;
            nearest = commands[i].name;
        }
    }
    fprintf(stderr, "tidemark: unknown command \"%.*s\"", (int)strcspn(name, "="), name);
    if (name[0] == '-')
        fputs("; to start the server, use `tidemark run [options]`.", stderr);
    else if (nearest != NULL)
        fprintf(stderr, "; did you mean %s?", nearest);
    fputs("\nRun `tidemark --help` for usage.\n", stderr);
    return NULL;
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
    const struct command *command;
    char help_option[] = "--help";

    if (argc == 1 || (wants_help && argc == 2)) {
        print_usage(wants_help ? stdout : stderr);
        return wants_help ? 0 : 2;
    }
    if (strcmp(name, "--version") == 0) {
        printf("tidemark %s (commit %.12s%s, %s)\n", TIDE_VERSION, build_revision,
               strstr(build_revision, "-dirty") == NULL ? "" : " with changes", build_date);
        return 0;
    }
    command = find_command(wants_help ? argv[2] : name);
    if (command == NULL)
        return 2;
    if (wants_help)
        return command->run(2, (char *[]){argv[2], help_option, NULL});
    if (command->run == run_cli || command->run == demo_cli)
        memory_prepare(argv);
    return command->run(argc - 1, argv + 1);
}

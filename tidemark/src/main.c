/* tidemark: every role in one process, or some roles of a cluster. */
#include "build_info.h"
#include "cli.h"
#include "config.h"
#include "memory.h"
#include "options.h"
#include "process.h"
#include "run.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static const char usage_text[] =
    "tidemark: a durable time-series store that Prometheus writes to and PromQL reads from\n"
    "\n"
    "Usage:\n"
    "  tidemark run [--data-dir DIR] [--http-listen HOST:PORT] [options]\n"
    "      Runs until SIGTERM or SIGINT: all roles in this process, or its part of a cluster.\n"
    "  tidemark cluster status|set|drain|activate|decommission|recover|move|lead|digest …\n"
    "      Looks at a cluster and gives it orders; tidemark cluster --help tells more.\n"
    "  tidemark backup --to DIR|s3://BUCKET/PREFIX [--url http://HOST:PORT] [--tenant NAME]\n"
    "  tidemark restore --from DIR|s3://BUCKET/PREFIX [--url http://HOST:PORT] [--tenant NAME]\n"
    "      Copy what a running Tidemark has, and bring it back; --help after either tells more.\n"
    "  tidemark import --url http://HOST:PORT PATH...\n"
    "  tidemark export --url http://HOST:PORT --from TIME DIR\n"
    "      Bring blocks of Prometheus into a Tidemark, and write them from it; --help after either "
    "tells more.\n"
    "  tidemark block inspect|verify FILE…\n"
    "      Tells what is in block files, or checks them; tidemark block --help tells more.\n"
    "  tidemark capacity --series N [options]\n"
    "      Says how many machines a load needs; tidemark capacity --help tells more.\n"
    "  tidemark check-config FILE [options]\n"
    "      Checks a configuration file, with the options that go with it, and exits: 0 if it is "
    "good.\n"
    "      --relabel 'x{a=\"b\"}' [--tenant NAME] shows what write_relabel_configs makes of a "
    "series.\n"
    "      --store http://HOST:PORT checks the rules with the data of a running Tidemark.\n"
    "  tidemark test-rules FILE…\n"
    "      Runs unit tests of rules, in the format of promtool.\n"
    "  tidemark backfill-rules --url http://HOST:PORT --from TIME [options]\n"
    "      Fills the past of recording rules; tidemark backfill-rules --help tells more.\n"
    "  tidemark bench http://HOST:PORT [options]\n"
    "      Finds out how much load a Prometheus, VictoriaMetrics, Mimir or Tidemark bears.\n"
    "  tidemark slo FILE\n"
    "      Prints the rules that a file of service level objectives becomes.\n"
    "  tidemark --help | --version\n"
    "\n"
    "Options of run:\n"
    "  --config FILE            YAML; docs/tidemark.yaml shows every key and its default\n"
    "  --data-dir DIR           where everything is kept (default: data)\n"
    "  --http-listen HOST:PORT  address of the HTTP API (default: :9009, all addresses)\n"
    "  --web-config-file FILE   certificates, users and their rights, as for Prometheus\n"
    "  --retention DURATION     older samples are refused and dropped, such as 90d (default: 0, "
    "kept for ever)\n"
    "  --log-level LEVEL        debug, info, warn or error (default: info)\n"
    "  --log-format FORMAT      logfmt or json (default: logfmt)\n"
    "  --metrics-interval DURATION  how often the process stores its own metrics; 0s: never "
    "(default: 15s)\n"
    "As a part of a cluster:\n"
    "  --role ROLE[,ROLE…]      ingester, distributor, querier, compactor, ruler or all (default)\n"
    "  --seeds HOST:PORT[,…]    RPC addresses of some ingesters, by which others are found\n"
    "  --rpc-listen HOST:PORT   address of an ingester's RPC server (default: :9095)\n"
    "  --advertise HOST:PORT    how others reach it (default: --rpc-listen, if it names a host)\n"
    "  --zone NAME              replicas of a shard are spread over zones\n"
    "What the command line says goes before what the file says.\n";

static int failure(enum tide_err err, const struct tide_diag *diag)
{
    fprintf(stderr, "tidemark: %s\n", diag->text[0] != '\0' ? diag->text : tide_err_text(err));
    return 1;
}

/* The options that only check-config has. */
struct check {
    const char *series, *tenant; /* For --relabel. */
    const char *store;
};

/* Reads the options of run and check-config. check and rest_count are NULL for run. */
static enum tide_err read_arguments(int argc, char **argv, struct config_flags *flags,
                                    struct check *check, int *rest_count, struct tide_diag *diag)
{
    struct check unused;
    struct check *c = check != NULL ? check : &unused;
    const struct option_row rows[] = {
        {"--config", OPTION_TEXT, &flags->config_path},
        {"--data-dir", OPTION_TEXT, &flags->data_dir},
        {"--http-listen", OPTION_TEXT, &flags->http_listen},
        {"--retention", OPTION_TEXT, &flags->retention},
        {"--log-level", OPTION_TEXT, &flags->log_level},
        {"--log-format", OPTION_TEXT, &flags->log_format},
        {"--role", OPTION_TEXT, &flags->role},
        {"--seeds", OPTION_TEXT, &flags->seeds},
        {"--rpc-listen", OPTION_TEXT, &flags->rpc_listen},
        {"--advertise", OPTION_TEXT, &flags->advertise},
        {"--zone", OPTION_TEXT, &flags->zone},
        {"--web-config-file", OPTION_TEXT, &flags->web_config_file},
        {"--metrics-interval", OPTION_TEXT, &flags->metrics_interval},
        {"--relabel", OPTION_TEXT, &c->series},
        {"--tenant", OPTION_TEXT, &c->tenant},
        {"--store", OPTION_TEXT, &c->store},
    };
    const size_t row_count = sizeof(rows) / sizeof(rows[0]);

    /* The last three are options of check-config only. */
    return options_read(rows, check != NULL ? row_count : row_count - 3, argc, argv, rest_count,
                        diag);
}

static int run_with_flags(int argc, char **argv)
{
    struct config_flags flags = {0};
    struct tide_diag diag = {{0}};
    struct config config;
    enum tide_err err;

    if (options_help(argc, argv, usage_text))
        return 0;
    if (read_arguments(argc, argv, &flags, NULL, NULL, &diag) != TIDE_OK)
        return options_failure(argv[0], diag.text);
    err = config_load(&flags, &config, &diag);
    if (err == TIDE_OK) {
        err = run(&flags, &config, &diag);
        config_deinit(&config);
    }
    return err == TIDE_OK ? 0 : failure(err, &diag);
}

/* Checks the section `ruler` and the rule files that it names, also with the data of a store unless
 * it is NULL. */
static enum tide_err check_rules(const char *path, const char *store, size_t *rule_count,
                                 uint64_t *faults, struct tide_diag *diag)
{
    struct tide_ruler_settings *settings = NULL;
    enum tide_err err = tide_ruler_settings_load(path, &settings, diag);

    if (err == TIDE_OK)
        err = tide_ruler_check(settings, rule_count, diag);
    if (err == TIDE_OK && store != NULL)
        err = lint_rules(settings, store, faults, diag);
    tide_ruler_settings_free(settings);
    return err;
}

/* Takes the options of run, too: some processes get a part of their settings from there. */
static int check_config(int argc, char **argv)
{
    struct config_flags flags = {0};
    struct check check = {0};
    struct tide_diag diag = {{0}};
    struct config config;
    uint64_t faults = 0;
    size_t rule_count = 0;
    int file_count = 0;
    enum tide_err err;

    if (options_help(argc, argv, usage_text))
        return 0;
    if (read_arguments(argc, argv, &flags, &check, &file_count, &diag) != TIDE_OK)
        return options_failure(argv[0], diag.text);
    if (file_count != 1)
        return options_failure(argv[0], "name one file");
    flags.config_path = argv[1];
    err = config_load(&flags, &config, &diag);
    if (err == TIDE_OK) {
        err = check_rules(flags.config_path, check.store, &rule_count, &faults, &diag);
        if (err == TIDE_OK && config.web_config_file != NULL)
            err = tide_auth_check(config.web_config_file, &diag);
        if (err != TIDE_OK)
            config_deinit(&config);
    }
    if (err == TIDE_OK) {
        if (check.series != NULL)
            err = relabel_show(config.tenant_relabel, check.series, check.tenant, &diag);
        else if (faults == 0)
            printf("%s is good: %zu rule%s found\n", flags.config_path, rule_count,
                   rule_count == 1 ? "" : "s");
        config_deinit(&config);
    }
    if (err != TIDE_OK)
        return failure(err, &diag);
    return faults == 0 ? 0 : 1;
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
    const char *command = argc > 1 ? argv[1] : "";

    if (strcmp(command, "--help") == 0 || strcmp(command, "-h") == 0 ||
        strcmp(command, "help") == 0) {
        fputs(usage_text, stdout);
        return 0;
    }
    if (strcmp(command, "--version") == 0) {
        printf("tidemark %s (commit %.12s%s, %s)\n", TIDE_VERSION, build_revision,
               strstr(build_revision, "-dirty") == NULL ? "" : " with changes", build_date);
        return 0;
    }
    if (strcmp(command, "run") == 0) {
        memory_prepare(argv);
        return run_with_flags(argc - 1, argv + 1);
    }
    if (strcmp(command, "cluster") == 0)
        return cluster_cli(argc - 1, argv + 1);
    if (strcmp(command, "backup") == 0)
        return backup_cli(argc - 1, argv + 1);
    if (strcmp(command, "restore") == 0)
        return restore_cli(argc - 1, argv + 1);
    if (strcmp(command, "capacity") == 0)
        return capacity_cli(argc - 1, argv + 1);
    if (strcmp(command, "export") == 0)
        return export_cli(argc - 1, argv + 1);
    if (strcmp(command, "import") == 0)
        return import_cli(argc - 1, argv + 1);
    if (strcmp(command, "bench") == 0)
        return bench_cli(argc - 1, argv + 1);
    if (strcmp(command, "block") == 0)
        return block_cli(argc - 1, argv + 1);
    if (strcmp(command, "test-rules") == 0)
        return test_rules_cli(argc - 1, argv + 1);
    if (strcmp(command, "backfill-rules") == 0)
        return backfill_rules_cli(argc - 1, argv + 1);
    if (strcmp(command, "slo") == 0)
        return slo_cli(argc - 1, argv + 1);
    if (strcmp(command, "check-config") == 0)
        return check_config(argc - 1, argv + 1);
    if (argc == 1) {
        fputs(usage_text, stderr);
        return 2;
    }
    fprintf(stderr, "tidemark: \"%s\" is not a command.\ntidemark --help tells more.\n", command);
    return 2;
}

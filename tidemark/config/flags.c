/* The configuration flags of `run` and `check-config`. */
#include "resolve.h"

#include "tide/base/assert.h"

#include <stdio.h>

/* The maximum number of a command's own options. */
#define OWN_OPTIONS_MAX 8
#define HELP_COLUMNS 94

/* The usual flags of Prometheus, VictoriaMetrics and Mimir, without their dashes. */
static const struct {
    const char *name;
    const char *hint;
} foreign_flags[] = {
    {"storage.tsdb.path", "use --data-dir"},
    {"storageDataPath", "use --data-dir"},
    {"storage.tsdb.retention.time", "use --retention"},
    {"storage.tsdb.retention", "use --retention"},
    {"retentionPeriod", "use --retention, with a unit such as 90d or 12mo"},
    {"storage.tsdb.retention.size", "use --set retention_size=SIZE, which applies per tenant"},
    {"storage.minFreeDiskSpaceBytes", "use --set storage.min_free_disk_space=SIZE"},
    {"httpListenAddr", "use --web.listen-address"},
    {"server.http-listen-port", "use --web.listen-address=:PORT"},
    {"web.external-url", "use --set ruler.external_url=URL"},
    {"web.max-connections", "use --set http.max_connections=N"},
    {"web.read-timeout", "use --set http.read_timeout=DURATION"},
    {"web.cors.origin", "use --set http.cors_origins=ORIGINS"},
    {"web.enable-admin-api", "it is on for local clients; use --set http.admin=on for all"},
    {"web.enable-lifecycle", "/-/reload is on for local clients; use --set http.admin=on for all"},
    {"web.enable-remote-write-receiver", "remote_write is always accepted at /api/v1/write"},
    {"web.enable-otlp-receiver", "OTLP over HTTP is always accepted"},
    {"enable-feature", "exemplars and native histograms are always stored"},
    {"rules.alert.resend-delay", "use --set ruler.resend_delay=DURATION"},
    {"promscrape.config", "use --prometheus.config"},
    {"relabelConfig", "use write_relabel_configs in the configuration file"},
    {"dedup.minScrapeInterval", "to deduplicate HA pairs, use --set ha.replica_label=LABEL"},
    {"replicationFactor", "use --set cluster.replication_factor=N"},
    {"memory.allowedBytes", "use --set storage.memory_limit=SIZE"},
    {"memory.allowedPercent", "use --set storage.memory_limit=SIZE"},
    {"maxLabelsPerTimeseries", "use --set write.max_label_names_per_series=N"},
    {"search.maxQueryDuration", "use --query.timeout"},
    {"search.maxConcurrentRequests", "use --query.max-concurrency"},
    {"search.maxUniqueTimeseries", "use --set query.max_fetched_series_per_query=N"},
    {"selfScrapeInterval", "use --self-scrape.interval"},
    {"loggerLevel", "use --log.level"},
    {"loggerFormat", "use --log.format"},
    {"envflag.enable", "use --config.expand-env, and ${VAR} in the configuration file"},
    /* Former names. */
    {"config", "use --config.file"},
    {"http-listen", "use --web.listen-address"},
    {"role", "use --target"},
    {"metrics-interval", "use --self-scrape.interval"},
};

const char **config_flag(struct config_flags *flags, const char *key)
{
    const struct config_key *row = config_key_find(&config_root_table, tide_slice_str(key));

    TIDE_ASSERT(row != NULL);
    return &flags->values[row - config_root_table.keys];
}

/* Replaces the error about an unknown option if there is a better hint. */
static void explain_unknown(const char *argument, struct tide_diag *diag)
{
    const char *bare = argument + strspn(argument, "-");
    const int len = (int)strcspn(argument, "=");
    const struct tide_slice name = {(const uint8_t *)bare, strcspn(bare, "=")};
    const struct config_key *key = config_key_find(&config_root_table, name);
    const char *hint = NULL;

    for (size_t i = 0; i < sizeof(foreign_flags) / sizeof(foreign_flags[0]); i++)
        if (tide_slice_eq(name, tide_slice_str(foreign_flags[i].name)))
            hint = foreign_flags[i].hint;
    if (hint == NULL && (key == NULL || key->flag != NULL))
        return;
    diag->text[0] = '\0';
    if (hint != NULL)
        tide_diag_set(diag, "unknown option %.*s; %s", len, argument, hint);
    else
        tide_diag_set(diag, "unknown option %.*s; use --set %s=VALUE", len, argument, key->name);
}

enum tide_err config_flags_read(struct config_flags *flags, const struct option_row *own,
                                size_t own_count, int argc, char **argv, int *rest_count,
                                struct tide_diag *diag)
{
    struct option_row rows[3 + OWN_OPTIONS_MAX + CONFIG_KEYS_MAX] = {
        {"--config.file", OPTION_TEXT, &flags->config_path},
        {"--config.expand-env", OPTION_FLAG, &flags->expand_env},
        {"--set", OPTION_TEXTS, &flags->assignments}};
    size_t count = 3;
    const char *unknown;

    TIDE_ASSERT(own_count <= OWN_OPTIONS_MAX);
    for (size_t i = 0; i < own_count; i++)
        rows[count++] = own[i];
    for (size_t i = 0; i < config_root_table.count; i++)
        if (config_root_table.keys[i].flag != NULL)
            rows[count++] =
                (struct option_row){config_root_table.keys[i].flag, OPTION_TEXT, &flags->values[i]};
    if (options_parse(rows, count, argc, argv, rest_count, &unknown, diag) == TIDE_OK)
        return TIDE_OK;
    if (unknown != NULL)
        explain_unknown(unknown, diag);
    return TIDE_ERR_INVALID;
}

static enum tide_err assign(const char *assignment, struct config_values *root,
                            struct tide_diag *diag)
{
    const size_t len = strcspn(assignment, "=: ");
    struct tide_diag cause = {{0}};
    struct config_path path;

    if (assignment[len] != '=')
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--set %.*s: expected KEY=VALUE", (int)len,
                             assignment);
    if (config_path_parse((struct tide_slice){(const uint8_t *)assignment, len}, &path, &cause) !=
        TIDE_OK)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--set: %s", cause.text);
    if ((path.key->properties & CONFIG_SECRET) != 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--set: %s is a secret, and other users can read the command line; "
                             "use the configuration file or the environment",
                             path.key->name);
    return config_set_path(root, path, tide_slice_str(assignment + len + 1), "--set", false, diag);
}

enum tide_err config_flags_apply(const struct config_flags *flags, struct config_values *root,
                                 struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < config_root_table.count; i++) {
        const struct config_key *key = &config_root_table.keys[i];

        if (flags->values[i] != NULL)
            err = config_set(root, key, tide_slice_str(flags->values[i]), key->flag, diag);
    }
    for (size_t i = 0; err == TIDE_OK && i < flags->assignments.count; i++)
        err = assign(flags->assignments.items[i], root, diag);
    return err;
}

/* Prints indented text, wrapped at spaces. */
static void print_wrapped(const char *text)
{
    while (*text != '\0') {
        size_t len = strlen(text);

        if (len > HELP_COLUMNS)
            for (len = HELP_COLUMNS; len > 1 && text[len] != ' ';)
                len--;
        printf("      %.*s\n", (int)len, text);
        text += len + (text[len] == ' ');
    }
}

void config_flags_print(void)
{
    static const char *const placeholders[CONFIG_YAML + 1] = {
        [CONFIG_STRING] = "VALUE",       [CONFIG_PATH] = "FILE",
        [CONFIG_ADDRESS] = "HOST:PORT",  [CONFIG_INTEGER] = "N",
        [CONFIG_SIZE] = "SIZE",          [CONFIG_DURATION] = "DURATION",
        [CONFIG_RETENTION] = "DURATION", [CONFIG_STRINGS] = "VALUE[,VALUE...]"};

    fputs("  --config.file FILE\n"
          "      The configuration file, in YAML. `tidemark config-reference` lists all keys.\n"
          "  --config.expand-env\n"
          "      Replaces ${VAR} and ${VAR:default} in the file's values with environment "
          "variables.\n"
          "  --set KEY=VALUE\n"
          "      Sets any key, such as --set query.timeout=30s. May be repeated.\n",
          stdout);
    for (size_t i = 0; i < config_root_table.count; i++) {
        const struct config_key *key = &config_root_table.keys[i];

        if (key->flag == NULL)
            continue;
        printf("  %s %s", key->flag,
               placeholders[key->type] != NULL ? placeholders[key->type] : "");
        for (size_t k = 0; key->choices != NULL && key->choices[k] != NULL; k++)
            printf("%s%s", k > 0 ? "|" : "", key->choices[k]);
        if (key->default_help != NULL || (key->fallback != NULL && key->fallback[0] != '\0'))
            printf(" (default: %s)", key->fallback != NULL ? key->fallback : key->default_help);
        putchar('\n');
        print_wrapped(key->help);
    }
    fputs("\nFlags override the configuration file, and --set overrides both.\n", stdout);
}

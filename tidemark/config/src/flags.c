/* The configuration flags of `run` and `check-config`. */
#include "resolve_private.h"

#include "tide/base/assert.h"

#include <stdio.h>

/* The maximum number of a command's own options. */
#define OWN_OPTIONS_MAX 12
/* The maximum number of keys that have a flag. */
#define FLAGS_MAX 24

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
};

const char **tide_config_flag(struct tide_config_flags *flags, const char *key)
{
    const struct config_key *row =
        tide__config_key_find(&tide__config_root_table, tide_slice_str(key));

    TIDE_ASSERT(row != NULL);
    return &flags->values[row - tide__config_root_table.keys];
}

/* Replaces the error about an unknown option if there is a better hint. */
static void explain_unknown(const char *argument, struct tide_diag *diag)
{
    const char *bare = argument + strspn(argument, "-");
    const int len = (int)strcspn(argument, "=");
    const struct tide_slice name = {(const uint8_t *)bare, strcspn(bare, "=")};
    const struct config_key *key = tide__config_key_find(&tide__config_root_table, name);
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

struct flag_texts {
    char name[128], help[1024];
};

/* Describes the flag of a key. */
static void describe(const struct config_key *key, struct flag_texts *out)
{
    static const char *const placeholders[CONFIG_YAML + 1] = {
        [CONFIG_STRING] = "VALUE",       [CONFIG_PATH] = "FILE",
        [CONFIG_ADDRESS] = "HOST:PORT",  [CONFIG_INTEGER] = "N",
        [CONFIG_SIZE] = "SIZE",          [CONFIG_DURATION] = "DURATION",
        [CONFIG_RETENTION] = "DURATION", [CONFIG_STRINGS] = "VALUE[,VALUE...]"};
    const char *value = key->flag_value != NULL ? key->flag_value : placeholders[key->type];
    const char *fallback = key->fallback != NULL ? key->fallback : key->default_help;

    (void)snprintf(out->name, sizeof(out->name), "%s %s", key->flag, value != NULL ? value : "");
    for (size_t i = 0; key->choices != NULL && key->choices[i] != NULL; i++) {
        const size_t len = strlen(out->name);

        (void)snprintf(out->name + len, sizeof(out->name) - len, "%s%s", i > 0 ? "|" : "",
                       key->choices[i]);
    }
    if (fallback != NULL && fallback[0] != '\0')
        (void)snprintf(out->help, sizeof(out->help), "%s Default: %s.", key->help, fallback);
    else
        (void)snprintf(out->help, sizeof(out->help), "%s", key->help);
}

enum tide_err tide_config_flags_read(struct tide_config_flags *flags,
                                     const struct tide_options *own, int argc, char **argv,
                                     int *rest_count, struct tide_diag *diag)
{
    const struct tide_option_row general[] = {
        {"--config.file FILE", TIDE_OPTION_TEXT, &flags->config_path,
         "The configuration file, in YAML. `tidemark config-reference` lists all keys. The other "
         "flags override it."},
        {"--config.expand-env", TIDE_OPTION_FLAG, &flags->expand_env,
         "Replace ${VAR} and ${VAR:default} in the file's values with environment variables."},
        {"--set KEY=VALUE", TIDE_OPTION_TEXTS, &flags->assignments,
         "Set any key, such as --set query.timeout=30s. It overrides the other flags, and may be "
         "repeated."}};
    struct tide_option_row rows[OWN_OPTIONS_MAX + sizeof(general) / sizeof(general[0]) + FLAGS_MAX];
    struct flag_texts texts[FLAGS_MAX];
    struct tide_options all = {own->usage, rows, 0};
    const char *unknown;

    TIDE_ASSERT(own->count <= OWN_OPTIONS_MAX);
    for (size_t i = 0; i < own->count; i++)
        rows[all.count++] = own->rows[i];
    for (size_t i = 0; i < sizeof(general) / sizeof(general[0]); i++)
        rows[all.count++] = general[i];
    for (size_t i = 0, n = 0; i < tide__config_root_table.count; i++) {
        if (tide__config_root_table.keys[i].flag == NULL)
            continue;
        TIDE_ASSERT(n < FLAGS_MAX);
        describe(&tide__config_root_table.keys[i], &texts[n]);
        rows[all.count++] = (struct tide_option_row){texts[n].name, TIDE_OPTION_TEXT,
                                                     &flags->values[i], texts[n].help};
        n++;
    }
    if (tide_options_parse(&all, argc, argv, rest_count, &unknown, diag) == TIDE_OK)
        return TIDE_OK;
    if (unknown != NULL)
        explain_unknown(unknown, diag);
    return TIDE_ERR_INVALID;
}

static enum tide_err assign(const char *assignment, struct tide_config_values *root,
                            struct tide_diag *diag)
{
    const size_t len = strcspn(assignment, "=: ");
    struct tide_diag cause = {{0}};
    struct config_path path;

    if (assignment[len] != '=')
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--set %.*s: expected KEY=VALUE", (int)len,
                             assignment);
    if (tide__config_path_parse((struct tide_slice){(const uint8_t *)assignment, len}, &path,
                                &cause) != TIDE_OK)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--set: %s", cause.text);
    if ((path.key->properties & CONFIG_SECRET) != 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "--set: %s is a secret, and other users can read the command line; "
                             "use the configuration file or the environment",
                             path.key->name);
    return tide__config_set_path(root, path, tide_slice_str(assignment + len + 1), "--set", false,
                                 diag);
}

enum tide_err tide__config_flags_apply(const struct tide_config_flags *flags,
                                       struct tide_config_values *root, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < tide__config_root_table.count; i++) {
        const struct config_key *key = &tide__config_root_table.keys[i];

        if (flags->values[i] != NULL)
            err = tide__config_set(root, key, tide_slice_str(flags->values[i]), key->flag, diag);
    }
    for (size_t i = 0; err == TIDE_OK && i < flags->assignments.count; i++)
        err = assign(flags->assignments.items[i], root, diag);
    return err;
}

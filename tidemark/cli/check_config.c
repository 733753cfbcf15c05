/* tidemark check-config and tidemark config-reference. */
#include "cli.h"
#include "tide/config/config.h"

#include "tide/auth/auth.h"
#include "tide/base/file.h"
#include "tide/codec/yaml.h"
#include "tide/dashboards/dashboards.h"
#include "tide/labels/labels.h"
#include "tide/operator/operator.h"
#include "tide/scraper/scraper.h"

#include <stdio.h>
#include <sys/stat.h>

/* Larger files are neither rule files nor configurations. */
#define FILE_BYTES_MAX ((size_t)64 << 20)

static const char check_usage[] =
    "Usage: tidemark check-config FILE [options]\n"
    "       tidemark check-config --prometheus.config FILE [options]\n"
    "       tidemark check-config RULE_FILE... [options]\n"
    "\n"
    "Validates a configuration file, and the rule files and web configuration that it names. Give\n"
    "it the same flags as `tidemark run`. Files of rules and of SLOs are recognized by their\n"
    "content. Exits with 0 if everything is valid.\n";

static const char reference_usage[] =
    "Usage: tidemark config-reference [--json-schema]\n"
    "\n"
    "Prints all configuration keys with their types and defaults, as Markdown.\n";

struct check {
    const char *series, *tenant, *store;
    bool is_logql;
    size_t rule_count;
    uint64_t problems; /* Found by the linter. */
};

/* Takes over the settings. */
static enum tide_err check_rules(struct tide_ruler_settings *settings, struct check *check,
                                 struct tide_diag *diag)
{
    enum tide_err err = tide_ruler_check(settings, &check->rule_count, diag);

    if (err == TIDE_OK && check->store != NULL)
        err = lint_rules(settings, check->store, &check->problems, diag);
    tide_ruler_settings_free(settings);
    return err;
}

/* Returns the key of the section `ruler` that would name this file, or NULL if it has neither rules
 * nor SLOs. A file with a mistake in its YAML is reported as a configuration. */
static const char *ruler_key_of(const char *path, const struct check *check)
{
    struct tide_diag ignored = {{0}};
    struct tide_yaml yaml = {.arena = tide_arena_new(0), .diag = &ignored};
    const struct yaml_node_s *root = NULL;
    struct tide_buf text = {0};
    const char *key = NULL;
    struct stat status;

    /* A pipe can be read only once. */
    if (yaml.arena != NULL && stat(path, &status) == 0 && S_ISREG(status.st_mode) &&
        tide_file_read(path, FILE_BYTES_MAX, &text, NULL) == TIDE_OK &&
        tide_yaml_open(&yaml, tide_buf_view(&text), &root) == TIDE_OK) {
        if (tide_yaml_member(&yaml, root, "groups") != NULL)
            key = check->is_logql ? "logql_rule_files" : "rule_files";
        else if (tide_yaml_member(&yaml, root, "slos") != NULL)
            key = "slo_files";
    }
    tide_yaml_close(&yaml);
    tide_arena_free(yaml.arena);
    tide_buf_deinit(&text);
    return key;
}

/* Checks a file as a configuration would that names only this one. */
static enum tide_err check_rule_file(const char *path, const char *key, struct check *check,
                                     struct tide_diag *diag)
{
    struct tide_ruler_settings *settings = NULL;
    struct tide_buf pattern = {0}, text = {0};
    enum tide_err err;

    for (const char *c = path; *c != '\0'; c++)
        tide_buf_printf(&pattern, "%s%c", strchr("*?[\\", *c) != NULL ? "\\" : "", *c);
    tide_buf_printf(&text, "ruler: {%s: [", key);
    tide_print_quoted(&text, tide_buf_view(&pattern));
    tide_buf_str(&text, "]}");
    err = pattern.failed || text.failed
              ? TIDE_ERR_NO_MEMORY
              : tide_ruler_settings_read(tide_buf_view(&text), &settings, diag);
    if (err == TIDE_OK)
        err = check_rules(settings, check, diag);
    if (err == TIDE_OK && check->problems == 0)
        printf("%s is a valid %s file: %zu rule%s found\n", path,
               strcmp(key, "slo_files") == 0 ? "SLO" : "rule", check->rule_count,
               check->rule_count == 1 ? "" : "s");
    tide_buf_deinit(&pattern);
    tide_buf_deinit(&text);
    return err;
}

/* Prints an error, and returns the exit code. */
static int finish(enum tide_err err, const struct check *check, const struct tide_diag *diag)
{
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark: %s\n", diag->text[0] != '\0' ? diag->text : tide_err_text(err));
    return err == TIDE_OK && check->problems == 0 ? 0 : 1;
}

/* Goes on after an invalid file. One that is not recognized is read as rules, for its error. */
static int check_rule_files(char **paths, int count, const struct check *options)
{
    int code = 0;

    for (int i = 0; i < count; i++) {
        const char *key = ruler_key_of(paths[i], options);
        struct tide_diag diag = {{0}};
        struct check check = *options;

        code |= finish(check_rule_file(paths[i], key != NULL ? key : "rule_files", &check, &diag),
                       &check, &diag);
    }
    return code;
}

static void print_valid(const struct tide_config *config, size_t rule_count, size_t job_count)
{
    const struct tide_ruler_config_source *files = &config->ruler;
    const char *path = files->path != NULL ? files->path : files->prometheus_path;

    printf("%s is valid: ", path != NULL ? path : config->operator_config_file);
    if (files->prometheus_path != NULL)
        printf("%zu job%s and ", job_count, job_count == 1 ? "" : "s");
    printf("%zu rule%s found\n", rule_count, rule_count == 1 ? "" : "s");
}

static enum tide_err check_operator(const char *path, struct tide_diag *diag)
{
    struct tide_operator_settings *settings = NULL;
    const enum tide_err err = tide_operator_settings_load(path, &settings, diag);

    tide_operator_settings_free(settings);
    return err;
}

static enum tide_err check_file(const struct tide_config_flags *flags, struct check *check,
                                struct tide_diag *diag)
{
    struct tide_ruler_settings *settings = NULL;
    struct tide_scrape_config *jobs = NULL;
    struct tide_config config;
    enum tide_err err = tide_config_load(flags, &config, diag);

    if (err != TIDE_OK)
        return err;
    err = tide_config_check_rpc(&config, diag);
    if (err == TIDE_OK)
        err = tide_scrape_config_load(config.ruler.prometheus_path, false, &jobs, diag);
    if (err == TIDE_OK)
        err = tide_ruler_settings_load(&config.ruler, &settings, diag);
    if (err == TIDE_OK)
        err = check_rules(settings, check, diag);
    if (err == TIDE_OK && config.operator_config_file != NULL)
        err = check_operator(config.operator_config_file, diag);
    if (err == TIDE_OK && config.web_config_file != NULL)
        err = tide_auth_check(config.web_config_file, diag);
    if (err == TIDE_OK && config.dashboards_directory != NULL)
        err = tide_dashboards_check_directory(config.dashboards_directory, diag);
    if (err == TIDE_OK && check->series != NULL)
        err = relabel_show(config.tenant_relabel, check->series, check->tenant, diag);
    else if (err == TIDE_OK && check->problems == 0)
        print_valid(&config, check->rule_count, tide_scrape_config_job_count(jobs));
    tide_scrape_config_unref(jobs);
    tide_config_deinit(&config);
    return err;
}

int check_config_cli(int argc, char **argv)
{
    struct tide_config_flags flags = {0};
    struct check check = {0};
    const struct tide_option_row rows[] = {
        {"--relabel SERIES", TIDE_OPTION_TEXT, &check.series,
         "Print what write_relabel_configs does to a series, such as 'up{job=\"api\"}'."},
        {"--tenant NAME", TIDE_OPTION_TEXT, &check.tenant, "The tenant for --relabel."},
        {"--store URL", TIDE_OPTION_TEXT, &check.store,
         "Also lint the rules against the data of a running Tidemark or Prometheus."},
        {"--logql", TIDE_OPTION_FLAG, &check.is_logql,
         "The rule files have LogQL instead of PromQL."},
    };
    struct tide_diag diag = {{0}};
    int file_count = 0;
    bool has_config, has_rules = false;

    if (tide_config_flags_read(&flags, TIDE_OPTIONS(check_usage, rows), argc, argv, &file_count,
                               &diag) != TIDE_OK)
        return tide_options_failure(argv[0], diag.text);
    has_config = flags.config_path != NULL ||
                 *tide_config_flag(&flags, "scraper.config_file") != NULL ||
                 *tide_config_flag(&flags, "operator.config_file") != NULL;
    for (int i = 1; i <= file_count && !has_rules; i++)
        has_rules = ruler_key_of(argv[i], &check) != NULL;
    if (has_rules && !has_config && check.series == NULL)
        return check_rule_files(argv + 1, file_count, &check);
    if (file_count + (flags.config_path != NULL) > 1 || (file_count == 0 && !has_config))
        return tide_options_failure(argv[0], "expected one configuration file, or rule files");
    if (file_count == 1)
        flags.config_path = argv[1];
    return finish(check_file(&flags, &check, &diag), &check, &diag);
}

int config_reference_cli(int argc, char **argv)
{
    bool schema = false;
    const struct tide_option_row rows[] = {
        {"--json-schema", TIDE_OPTION_FLAG, &schema,
         "Print a JSON Schema of the configuration file instead."}};
    struct tide_diag diag = {{0}};
    struct tide_buf text = {0};
    bool written;

    if (tide_options_read(TIDE_OPTIONS(reference_usage, rows), argc, argv, NULL, &diag) != TIDE_OK)
        return tide_options_failure(argv[0], diag.text);
    if (schema)
        tide_config_write_schema(&text);
    else
        tide_config_write_reference(&text);
    written = tide_buf_ok(&text) == TIDE_OK && fwrite(text.ptr, 1, text.len, stdout) == text.len;
    tide_buf_deinit(&text);
    return written ? 0 : 1;
}

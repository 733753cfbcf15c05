/* tidemark check-config and tidemark config-reference. */
#include "cli.h"
#include "config.h"

#include "tide/auth/auth.h"
#include "tide/dashboards/dashboards.h"
#include "tide/scraper/scraper.h"

#include <stdio.h>

static const char check_usage[] =
    "Usage: tidemark check-config FILE [options]\n"
    "       tidemark check-config --prometheus.config FILE [options]\n"
    "\n"
    "Validates a configuration file, and the rule files and web configuration that it names. Give\n"
    "it the same flags as `tidemark run`. Exits with 0 if everything is valid.\n"
    "\n"
    "Options:\n"
    "  --relabel SERIES\n"
    "      Prints what write_relabel_configs does to a series, such as 'up{job=\"api\"}'.\n"
    "  --tenant NAME\n"
    "      The tenant for --relabel.\n"
    "  --store URL\n"
    "      Also lints the rules against the data of a running Tidemark or Prometheus.\n";

static const char reference_usage[] =
    "Usage: tidemark config-reference [--json-schema]\n"
    "\n"
    "Prints all configuration keys with their types and defaults, as Markdown.\n"
    "\n"
    "Options:\n"
    "  --json-schema  Prints a JSON Schema of the configuration file instead.\n";

struct check {
    const char *series, *tenant, *store;
    size_t rule_count;
    uint64_t problems; /* Found by the linter. */
};

static enum tide_err check_rules(const struct config *config, struct check *check,
                                 struct tide_diag *diag)
{
    struct tide_ruler_settings *settings = NULL;
    enum tide_err err = tide_ruler_settings_load(&config->ruler, &settings, diag);

    if (err == TIDE_OK)
        err = tide_ruler_check(settings, &check->rule_count, diag);
    if (err == TIDE_OK && check->store != NULL)
        err = lint_rules(settings, check->store, &check->problems, diag);
    tide_ruler_settings_free(settings);
    return err;
}

static void print_valid(const struct config *config, size_t rule_count, size_t job_count)
{
    const struct tide_ruler_config_source *files = &config->ruler;

    printf("%s is valid: ", files->path != NULL ? files->path : files->prometheus_path);
    if (files->prometheus_path != NULL)
        printf("%zu job%s and ", job_count, job_count == 1 ? "" : "s");
    printf("%zu rule%s found\n", rule_count, rule_count == 1 ? "" : "s");
}

static enum tide_err check_file(const struct config_flags *flags, struct check *check,
                                struct tide_diag *diag)
{
    struct tide_scrape_config *jobs = NULL;
    struct config config;
    enum tide_err err = config_load(flags, &config, diag);

    if (err != TIDE_OK)
        return err;
    err = tide_scrape_config_load(config.ruler.prometheus_path, false, &jobs, diag);
    if (err == TIDE_OK)
        err = check_rules(&config, check, diag);
    if (err == TIDE_OK && config.web_config_file != NULL)
        err = tide_auth_check(config.web_config_file, diag);
    if (err == TIDE_OK && config.dashboards_directory != NULL)
        err = tide_dashboards_check_directory(config.dashboards_directory, diag);
    if (err == TIDE_OK && check->series != NULL)
        err = relabel_show(config.tenant_relabel, check->series, check->tenant, diag);
    else if (err == TIDE_OK && check->problems == 0)
        print_valid(&config, check->rule_count, tide_scrape_config_job_count(jobs));
    tide_scrape_config_unref(jobs);
    config_deinit(&config);
    return err;
}

int check_config_cli(int argc, char **argv)
{
    struct config_flags flags = {0};
    struct check check = {0};
    const struct option_row rows[] = {{"--relabel", OPTION_TEXT, &check.series},
                                      {"--tenant", OPTION_TEXT, &check.tenant},
                                      {"--store", OPTION_TEXT, &check.store}};
    struct tide_diag diag = {{0}};
    int file_count = 0;
    enum tide_err err;

    if (options_help(argc, argv, check_usage)) {
        config_flags_print();
        return 0;
    }
    if (config_flags_read(&flags, rows, sizeof(rows) / sizeof(rows[0]), argc, argv, &file_count,
                          &diag) != TIDE_OK)
        return options_failure(argv[0], diag.text);
    if (file_count + (flags.config_path != NULL) > 1 ||
        (file_count == 0 && flags.config_path == NULL &&
         *config_flag(&flags, "scraper.config_file") == NULL))
        return options_failure(argv[0], "expected exactly one file");
    if (file_count == 1)
        flags.config_path = argv[1];
    err = check_file(&flags, &check, &diag);
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark: %s\n", diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    return err == TIDE_OK && check.problems == 0 ? 0 : 1;
}

int config_reference_cli(int argc, char **argv)
{
    bool schema = false;
    const struct option_row rows[] = {{"--json-schema", OPTION_FLAG, &schema}};
    struct tide_diag diag = {{0}};
    struct tide_buf text = {0};
    bool written;

    if (options_help(argc, argv, reference_usage))
        return 0;
    if (options_read(rows, 1, argc, argv, NULL, &diag) != TIDE_OK)
        return options_failure(argv[0], diag.text);
    if (schema)
        config_write_schema(&text);
    else
        config_write_reference(&text);
    written = tide_buf_ok(&text) == TIDE_OK && fwrite(text.ptr, 1, text.len, stdout) == text.len;
    tide_buf_deinit(&text);
    return written ? 0 : 1;
}

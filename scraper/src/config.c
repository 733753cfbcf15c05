#include "config_private.h"

#include "tide/base/arena.h"
#include "tide/base/ascii.h"
#include "tide/base/file.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/labels/builder.h"
#include "tide/relabel/yaml.h"

#include <glob.h>
#include <math.h>

#define FILE_BYTES_MAX ((size_t)64 << 20)
#define INTERVAL_MS_DEFAULT 60000
#define TIMEOUT_MS_DEFAULT 10000
/* Each job of a Kubernetes cluster drops nearly all of its pods. */
#define DROPPED_TARGETS_DEFAULT 500

const struct tide__scrape_protocol tide__scrape_protocols[TIDE__SCRAPE_PROTOCOLS] = {
    {"PrometheusProto", "application/vnd.google.protobuf",
     "proto=io.prometheus.client.MetricFamily;encoding=delimited", TIDE_EXPOSITION_LENIENT, false},
    {"OpenMetricsText1.0.0", "application/openmetrics-text", "version=1.0.0",
     TIDE_EXPOSITION_OPENMETRICS, true},
    {"OpenMetricsText0.0.1", "application/openmetrics-text", "version=0.0.1",
     TIDE_EXPOSITION_OPENMETRICS, false},
    {"PrometheusText1.0.0", "text/plain", "version=1.0.0", TIDE_EXPOSITION_TEXT, true},
    {"PrometheusText0.0.4", "text/plain", "version=0.0.4", TIDE_EXPOSITION_TEXT, false},
};

/* A job that is being read. It begins as a copy of the one that `global` was read into. */
struct fields {
    struct tide__job job;
    const struct tide__scrape_protocol **protocols;
    size_t protocol_count;
    struct tide_slice escaping;
    const struct yaml_node_s *relabel, *metric_relabel;
};

#define AT(member) offsetof(struct fields, job.member)

static bool is(struct tide_slice text, const char *word)
{
    return tide_slice_eq(text, tide_slice_str(word));
}

static const char *advice(struct tide_slice key)
{
    static const char *const unsupported[][2] = {
        {"remote_write",
         "Tidemark does not forward samples, so remove it. If it wrote to Tidemark, keep the "
         "labels of the series with --set scraper.store_external_labels=true"},
        {"remote_read", "copy the data with `tidemark import`"},
        {"otlp", "move the section to Tidemark's configuration file"},
        {"query_max_series", "use --set query.max_fetched_series_per_query=N"},
        {"query_max_samples_read", "use --query.max-samples"},
        {"query_max_duration", "use --query.timeout"},
    };

    for (size_t i = 0; i < sizeof(unsupported) / sizeof(unsupported[0]); i++)
        if (is(key, unsupported[i][0]))
            return unsupported[i][1];
    return tide_sd_advice(key);
}

/* ---- Warnings ----
 *
 * A key that changes neither samples nor the results of queries is accepted with a warning. Any
 * other key is applied or refused. */

static void warn(const struct tide_yaml *yaml, const struct yaml_node_s *node, const char *message,
                 const char *hint)
{
    size_t line = 0, column = 0;

    if (yaml->path == NULL) /* Nobody could look the place up. */
        return;
    tide_yaml_position(node, &line, &column);
    tide_log(TIDE_LOG_WARN, "scraper", message, "file=%s:%zu:%zu advice=%s", yaml->path, line,
             column, hint);
}

static enum tide_err ignore_runtime(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                    void *out)
{
    (void)out;
    warn(yaml, node, "runtime has no effect", "it tunes the garbage collector of Go, so remove it");
    return TIDE_OK;
}

static enum tide_err ignore_tracing(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                    void *out)
{
    (void)out;
    warn(yaml, node, "tracing has no effect", "use --set tracing.endpoint=URL");
    return TIDE_OK;
}

static enum tide_err ignore_query_log(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                      void *out)
{
    (void)out;
    warn(yaml, node, "query_log_file has no effect",
         "slow queries are in Tidemark's log, and costly ones in its web application");
    return TIDE_OK;
}

static enum tide_err ignore_failure_log(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                        void *out)
{
    (void)out;
    warn(yaml, node, "scrape_failure_log_file has no effect",
         "failed scrapes are logged with --log.level=debug");
    return TIDE_OK;
}

/* The retention is not applied, because it would delete data. It is that of a Prometheus' own disk,
 * and the Prometheus Operator writes 24h into every file. */
static enum tide_err ignore_storage(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                    void *out)
{
    const struct yaml_node_s *retention =
        tide_yaml_member(yaml, tide_yaml_member(yaml, node, "tsdb"), "retention");

    (void)out;
    if (tide_yaml_is_null(retention))
        warn(yaml, node, "storage has no effect",
             "Tidemark always stores exemplars and out-of-order samples, so remove it");
    else
        warn(yaml, retention, "storage has no effect, and neither has its tsdb.retention",
             "use --retention, and --set retention_size=SIZE");
    return TIDE_OK;
}

/* ---- Values ---- */

static enum tide_err skip(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    (void)yaml, (void)node, (void)out;
    return TIDE_OK;
}

/* In the next three, 0 keeps the default. */
static enum tide_err read_limit(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    uint32_t limit = 0;
    const enum tide_err err = tide_yaml_number(yaml, node, &limit);

    if (limit > 0)
        *(uint32_t *)out = limit;
    return err;
}

static enum tide_err read_period(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    int64_t ms = 0;
    const enum tide_err err = tide_yaml_duration(yaml, node, &ms);

    if (ms > 0)
        *(int64_t *)out = ms;
    return err;
}

/* Prometheus takes KB and KiB alike for 1,024 bytes. */
bool tide_scrape_size_parse(struct tide_slice text, uint64_t *out_bytes)
{
    static const char *const units[] = {"",    "B",  "KB",  "KiB", "MB",
                                        "MiB", "GB", "GiB", "TB",  "TiB"};
    size_t digits = 0;
    double number;

    *out_bytes = 0;
    while (digits < text.len && !tide_is_alpha(text.ptr[digits]))
        digits++;
    for (unsigned i = 1; i < sizeof(units) / sizeof(units[0]); i++)
        if (is(tide_slice_from(text, digits), units[i]) &&
            tide_number_parse((struct tide_slice){text.ptr, digits}, &number) && number >= 0) {
            *out_bytes = (uint64_t)fmin(ldexp(number, (int)(i / 2 * 10)), 0x1p62);
            return true;
        }
    return is(text, "0");
}

static enum tide_err read_size(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_slice text = {0};
    const enum tide_err err = tide_yaml_string(yaml, node, &text);
    uint64_t bytes = 0;

    if (err == TIDE_OK && !tide_scrape_size_parse(text, &bytes))
        return tide_yaml_fail(yaml, node, "expected a size such as 10MB");
    if (bytes > 0)
        *(uint64_t *)out = bytes;
    return err;
}

/* Gets the finest schema whose buckets grow by at least this factor. */
static enum tide_err read_bucket_factor(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                        void *out)
{
    struct tide_slice text;
    int32_t *schema = out;
    double factor = 0;

    if (!tide_yaml_scalar(node, &text) || !tide_yaml_parse_number(text, &factor))
        return tide_yaml_fail(yaml, node, "expected a number");
    while (*schema > TIDE_HISTOGRAM_SCHEMA_MIN && exp2(exp2(-*schema)) < factor)
        --*schema;
    return TIDE_OK;
}

static enum tide_err read_validation(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                     void *out)
{
    struct tide_slice text = {0};

    if (!tide_yaml_scalar(node, &text) ||
        (!is(text, "utf8") && !is(text, "legacy") && text.len > 0))
        return tide_yaml_fail(yaml, node, "expected utf8 or legacy");
    if (text.len > 0)
        *(bool *)out = is(text, "legacy");
    return TIDE_OK;
}

static enum tide_err read_protocol(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                   void *out)
{
    struct tide_slice text = TIDE_SLICE("");

    for (size_t i = 0; i < TIDE__SCRAPE_PROTOCOLS && tide_yaml_scalar(node, &text); i++)
        if (is(text, tide__scrape_protocols[i].name)) {
            *(const struct tide__scrape_protocol **)out = &tide__scrape_protocols[i];
            return TIDE_OK;
        }
    return tide_yaml_fail(
        yaml, node,
        "the protocol \"%.*s\" is not supported: use PrometheusProto, OpenMetricsText1.0.0, "
        "OpenMetricsText0.0.1, PrometheusText1.0.0 or PrometheusText0.0.4",
        TIDE_SLICE_ARGS(text));
}

static enum tide_err read_protocols(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                    void *out)
{
    struct fields *f = out;
    const enum tide_err err = tide_yaml_array(yaml, node, read_protocol, sizeof(void *),
                                              (void **)&f->protocols, &f->protocol_count);

    for (size_t i = 0; i < f->protocol_count && err == TIDE_OK; i++)
        for (size_t k = 0; k < i; k++)
            if (f->protocols[k] == f->protocols[i])
                return tide_yaml_fail(yaml, node, "%s occurs twice", f->protocols[i]->name);
    return err;
}

static enum tide_err read_params(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide__job *job = out;
    enum tide_err err = tide_yaml_pairs(yaml, node, &job->param_count);

    job->params = tide_arena_new_array(yaml->arena, job->param_count + 1, sizeof(*job->params));
    if (job->params == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < job->param_count && err == TIDE_OK; i++) {
        const struct yaml_node_s *name;

        err = tide_yaml_list(yaml, tide_yaml_pair(yaml, node, i, &name), &job->params[i].values);
        if (err == TIDE_OK)
            err = tide_yaml_string(yaml, name, &job->params[i].name);
    }
    return err;
}

/* ---- Jobs ---- */

/* The keys of `global` that a job can override. */
/* clang-format off */
#define INHERITED_KEYS \
    {"scrape_interval", read_period, AT(settings.interval_ms)}, \
    {"scrape_timeout", read_period, AT(settings.timeout_ms)}, \
    {"scrape_protocols", read_protocols, 0}, \
    {"scrape_native_histograms", tide_yaml_bool, AT(settings.native_histograms)}, \
    {"always_scrape_classic_histograms", tide_yaml_bool, AT(settings.always_classic)}, \
    {"convert_classic_histograms_to_nhcb", tide_yaml_bool, AT(settings.convert_classic)}, \
    {"extra_scrape_metrics", tide_yaml_bool, AT(extra_metrics)}, \
    {"body_size_limit", read_size, AT(body_bytes_max)}, \
    {"sample_limit", read_limit, AT(samples_max)}, \
    {"target_limit", read_limit, AT(targets_max)}, \
    {"label_limit", read_limit, AT(labels_max)}, \
    {"label_name_length_limit", read_limit, AT(label_name_bytes_max)}, \
    {"label_value_length_limit", read_limit, AT(label_value_bytes_max)}, \
    {"scrape_failure_log_file", ignore_failure_log, 0}, \
    {"keep_dropped_targets", read_limit, AT(dropped_targets_max)}, \
    {"metric_name_validation_scheme", read_validation, AT(has_legacy_names)}, \
    {"metric_name_escaping_scheme", tide_yaml_string, offsetof(struct fields, escaping)}
/* clang-format on */

static enum tide_err resolve_timeout(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                     int64_t default_ms, struct tide__scrape_settings *s)
{
    if (s->timeout_ms > s->interval_ms)
        return tide_yaml_fail(yaml, node, "scrape_timeout is longer than scrape_interval");
    if (s->timeout_ms == 0)
        s->timeout_ms = tide_min_i64(default_ms, s->interval_ms);
    return TIDE_OK;
}

static enum tide_err make_accept(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                 struct fields *f)
{
    const size_t first = !f->job.settings.native_histograms;
    const size_t count = f->protocol_count > 0 ? f->protocol_count : TIDE__SCRAPE_PROTOCOLS - first;
    const char *text = "Accept: ";
    unsigned weight = TIDE__SCRAPE_PROTOCOLS + 1;

    if (f->escaping.len == 0)
        f->escaping = tide_slice_str(f->job.has_legacy_names ? "underscores" : "allow-utf-8");
    if (!tide_comma_list_has(TIDE_SLICE("underscores,dots,values"), f->escaping) &&
        (f->job.has_legacy_names || !is(f->escaping, "allow-utf-8")))
        return tide_yaml_fail(yaml, node,
                              "metric_name_escaping_scheme must be underscores, dots, values or, "
                              "with UTF-8 names, allow-utf-8");
    for (size_t i = 0; i < count && text != NULL; i++) {
        const struct tide__scrape_protocol *p =
            f->protocol_count > 0 ? f->protocols[i] : &tide__scrape_protocols[first + i];

        text = tide_arena_printf(yaml->arena, "%s%s;%s%s%.*s;q=0.%u,", text, p->media_type,
                                 p->parameters, p->has_escaping ? ";escaping=" : "",
                                 p->has_escaping ? (int)f->escaping.len : 0,
                                 (const char *)f->escaping.ptr, weight--);
    }
    f->job.accept =
        text == NULL ? NULL : tide_arena_printf(yaml->arena, "%s*/*;q=0.%u", text, weight);
    return f->job.accept == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err check_address(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                   struct tide_slice address)
{
    if (tide_comma_list_has(TIDE_SLICE("localhost:9090,127.0.0.1:9090,0.0.0.0:9090,[::1]:9090"),
                            address))
        warn(yaml, node, "this target is probably Prometheus itself, and is down without it",
             "remove the job; Tidemark stores its own metrics without one");
    if (tide_slice_find(address, TIDE_SLICE("/")) == SIZE_MAX)
        return TIDE_OK;
    return tide_yaml_fail(yaml, node,
                          "a target must be HOST:PORT, not a URL: set scheme and metrics_path");
}

static enum tide_err add_job(struct tide_yaml *yaml, const struct yaml_node_s *node,
                             const struct fields *f)
{
    struct tide__job *job = tide_arena_alloc(yaml->arena, sizeof(*job));
    struct tide_map *jobs = &f->job.config->jobs;
    enum tide_err err;

    if (f->job.name.len == 0)
        return tide_yaml_fail(yaml, node, "job_name is missing");
    if (tide_map_get(jobs, f->job.name) != NULL)
        return tide_yaml_fail(yaml, node, "the job \"%.*s\" occurs twice",
                              TIDE_SLICE_ARGS(f->job.name));
    if (job == NULL)
        return TIDE_ERR_NO_MEMORY;
    *job = f->job;
    job->fingerprint = tide_yaml_hash(yaml, node, job->fingerprint);
    err = tide_map_insert(jobs, &job->node, job->name);
    if (err == TIDE_OK)
        err = tide_yaml_relabel(yaml, f->metric_relabel, &job->metric_relabel);
    if (err == TIDE_OK)
        err = tide_yaml_relabel(yaml, f->relabel, &job->relabel);
    if (err == TIDE_OK)
        err = tide_yaml_array(yaml, f->relabel, tide_yaml_relabel_rule, sizeof(*job->relabel_rules),
                              (void **)&job->relabel_rules, &job->relabel_rule_count);
    return err;
}

static enum tide_err read_job(struct tide_yaml *yaml, const struct yaml_node_s *node, void *context)
{
    static const struct tide_yaml_key keys[] = {
        {"job_name", tide_yaml_string, AT(name)},
        {"scheme", tide_yaml_string, AT(scheme)},
        {"metrics_path", tide_yaml_string, AT(path)},
        {"params", read_params, offsetof(struct fields, job)},
        {"honor_labels", tide_yaml_bool, AT(honor_labels)},
        {"honor_timestamps", tide_yaml_bool, AT(honor_timestamps)},
        {"track_timestamps_staleness", tide_yaml_bool, AT(track_timestamps_staleness)},
        {"enable_compression", tide_yaml_bool, AT(enable_compression)},
        {"fallback_scrape_protocol", read_protocol, AT(fallback)},
        {"native_histogram_bucket_limit", read_limit, AT(buckets_max)},
        {"native_histogram_min_bucket_factor", read_bucket_factor, AT(schema_max)},
        {"relabel_configs", tide_yaml_node, offsetof(struct fields, relabel)},
        {"metric_relabel_configs", tide_yaml_node, offsetof(struct fields, metric_relabel)},
        INHERITED_KEYS,
        TIDE_SD_YAML_KEYS(AT(discovery)),
        TIDE_HTTP_YAML_KEYS(AT(http)),
    };
    const struct fields *global = context;
    struct fields f = *global;
    enum tide_err err;

    f.job.settings.timeout_ms = 0;
    if (tide_yaml_member(yaml, node, "metric_name_validation_scheme") != NULL)
        f.escaping.len = 0;
    if (tide_yaml_member(yaml, node, "relabel_configs") == NULL) /* They may replace a URL. */
        f.job.discovery.check_address = check_address;
    err = TIDE_YAML_KEYS(yaml, node, keys, &f);
    if (err == TIDE_OK)
        err = resolve_timeout(yaml, node, global->job.settings.timeout_ms, &f.job.settings);
    if (err == TIDE_OK)
        err = tide_http_client_config_validate(yaml, node, &f.job.http);
    if (err == TIDE_OK)
        err = make_accept(yaml, node, &f);
    return err == TIDE_OK ? add_job(yaml, node, &f) : err;
}

/* ---- Files ---- */

struct file {
    struct fields defaults;
    bool store_external_labels;
    const struct yaml_node_s *global, *jobs;
    struct tide_yaml_strings includes;
};

static enum tide_err read_global(struct tide_yaml *yaml, struct file *file)
{
    static const struct tide_yaml_key keys[] = {
        {"external_labels", tide_yaml_external_labels, AT(external_labels)},
        {"evaluation_interval", skip, 0}, /* These two are the ruler's. */
        {"rule_query_offset", skip, 0},
        {"query_log_file", ignore_query_log, 0},
        INHERITED_KEYS,
    };
    struct tide__job *job = &file->defaults.job;
    const enum tide_err err = TIDE_YAML_KEYS(yaml, file->global, keys, &file->defaults);

    job->config->interval_ms = job->settings.interval_ms;
    if (!file->store_external_labels)
        job->external_labels.count = 0;
    job->fingerprint =
        tide_yaml_hash(yaml, file->global, tide_labels_fingerprint(job->external_labels, 0));
    return err == TIDE_OK ? resolve_timeout(yaml, file->global, TIMEOUT_MS_DEFAULT, &job->settings)
                          : err;
}

/* path is that of the text, or NULL. */
static enum tide_err read_text(struct tide_slice text, const char *path, bool is_main,
                               struct file *file, struct tide_diag *diag)
{
    static const struct tide_yaml_key keys[] = {
        {"scrape_configs", tide_yaml_node, offsetof(struct file, jobs)},
        {"global", tide_yaml_node, offsetof(struct file, global)},
        {"scrape_config_files", tide_yaml_globs, offsetof(struct file, includes)},
        {"storage", ignore_storage, 0},
        {"runtime", ignore_runtime, 0},
        {"tracing", ignore_tracing, 0},
        {"rule_files", skip, 0}, /* These two are the ruler's. */
        {"alerting", skip, 0},
    };
    struct tide_yaml yaml = {.arena = file->defaults.job.config->arena,
                             .path = path,
                             .skips_null = true,
                             .advice = advice,
                             .diag = diag};
    const struct yaml_node_s *root = NULL;
    enum tide_err err = tide_yaml_open(&yaml, text, &root);

    file->jobs = NULL;
    if (err == TIDE_OK)
        err = tide_yaml_keys(&yaml, root, keys, is_main ? sizeof(keys) / sizeof(keys[0]) : 1, file);
    if (err == TIDE_OK && is_main)
        err = read_global(&yaml, file);
    if (err == TIDE_OK)
        err = tide_yaml_each(&yaml, file->jobs, read_job, &file->defaults);
    tide_yaml_close(&yaml);
    return err;
}

static enum tide_err read_file(const char *path, bool is_main, struct file *file,
                               struct tide_diag *diag)
{
    struct tide_diag why = {""};
    struct tide_buf text = {0};
    enum tide_err err = tide_file_read(path, FILE_BYTES_MAX, &text, diag);

    if (err == TIDE_OK)
        err = read_text(tide_buf_view(&text), path, is_main, file, &why);
    tide_buf_deinit(&text);
    return why.text[0] == '\0' ? err : tide_diag_err(diag, err, "%s: %s", path, why.text);
}

static enum tide_err read_includes(struct tide_slice text, struct file *file,
                                   struct tide_diag *diag)
{
    const char *pattern =
        tide_arena_printf(file->defaults.job.config->arena, "%.*s", TIDE_SLICE_ARGS(text));
    enum tide_err err = TIDE_OK;
    glob_t paths = {0};

    if (pattern == NULL || glob(pattern, 0, NULL, &paths) == GLOB_NOSPACE)
        return TIDE_ERR_NO_MEMORY;
    if (paths.gl_pathc == 0)
        tide_log(TIDE_LOG_WARN, "scraper", "a pattern matches no file",
                 "key=scrape_config_files pattern=%s", pattern);
    for (size_t i = 0; i < paths.gl_pathc && err == TIDE_OK; i++)
        err = read_file(paths.gl_pathv[i], false, file, diag);
    globfree(&paths);
    return err;
}

/* Makes a configuration without jobs, and the defaults for reading them. Returns NULL if there is
 * no memory. */
static struct tide_scrape_config *config_new(struct file *file)
{
    struct tide_scrape_config *config = tide_mem_new(sizeof(*config));

    if (config == NULL)
        return NULL;
    config->interval_ms = INTERVAL_MS_DEFAULT;
    atomic_init(&config->refs, 1);
    config->arena = tide_arena_new_small(); /* There may be one for each of thousands of jobs. */
    if (config->arena == NULL) {
        tide_mem_free(config);
        return NULL;
    }
    file->defaults.job = (struct tide__job){.config = config,
                                            .scheme = TIDE_SLICE("http"),
                                            .path = TIDE_SLICE("/metrics"),
                                            .http = tide_http_yaml_defaults,
                                            .settings.interval_ms = INTERVAL_MS_DEFAULT,
                                            .honor_timestamps = true,
                                            .enable_compression = true,
                                            .dropped_targets_max = DROPPED_TARGETS_DEFAULT,
                                            .schema_max = TIDE_HISTOGRAM_SCHEMA_MAX};
    return config;
}

enum tide_err tide_scrape_config_load(const char *path, bool store_external_labels,
                                      struct tide_scrape_config **out, struct tide_diag *diag)
{
    struct file file = {.store_external_labels = store_external_labels};
    struct tide_scrape_config *config = config_new(&file);
    enum tide_err err = config == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK && path != NULL)
        err = read_file(path, true, &file, diag);
    for (size_t i = 0; i < file.includes.count && err == TIDE_OK; i++)
        err = read_includes(file.includes.list[i], &file, diag);
    if (err == TIDE_OK)
        *out = config;
    else
        tide_scrape_config_unref(config);
    return err;
}

enum tide_err tide_scrape_config_parse(struct tide_slice text,
                                       struct tide_scrape_restrictions restrictions,
                                       struct tide_scrape_config **out, struct tide_diag *diag)
{
    struct file file = {.store_external_labels = false};
    struct tide_scrape_config *config = config_new(&file);
    enum tide_err err = config == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK && restrictions.owner.len > 0) {
        restrictions.owner = tide_arena_copy(config->arena, restrictions.owner);
        err = restrictions.owner.ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    file.defaults.job.restrictions = restrictions;
    if (err == TIDE_OK)
        err = read_text(text, NULL, true, &file, diag);
    if (err == TIDE_OK && file.includes.count > 0)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "only a file can have scrape_config_files");
    if (err == TIDE_OK)
        *out = config;
    else
        tide_scrape_config_unref(config);
    return err;
}

int64_t tide_scrape_config_interval_ms(const struct tide_scrape_config *config)
{
    return config->interval_ms;
}

size_t tide_scrape_config_job_count(const struct tide_scrape_config *config)
{
    return config->jobs.count;
}

struct tide_scrape_config *tide_scrape_config_ref(struct tide_scrape_config *config)
{
    /* Relaxed: the caller has a reference. */
    atomic_fetch_add_explicit(&config->refs, 1, memory_order_relaxed);
    return config;
}

void tide_scrape_config_unref(struct tide_scrape_config *config)
{
    /* acq_rel: the last user frees it after the others have finished. */
    if (config == NULL || atomic_fetch_sub_explicit(&config->refs, 1, memory_order_acq_rel) > 1)
        return;
    TIDE_MAP_EACH (struct tide__job, job, &config->jobs) {
        tide_relabel_free(job->relabel);
        tide_relabel_free(job->metric_relabel);
    }
    tide_map_clear(&config->jobs, NULL);
    tide_arena_free(config->arena);
    tide_mem_free(config);
}

const struct tide__job *tide__job_ref(const struct tide__job *job)
{
    tide_scrape_config_ref(job->config);
    return job;
}

void tide__job_unref(const struct tide__job *job)
{
    if (job != NULL)
        tide_scrape_config_unref(job->config);
}

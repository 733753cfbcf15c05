#include "tide/loadgen/profile.h"

#include "tide/base/file.h"
#include "tide/base/number.h"
#include "tide/base/unicode.h"
#include "tide/codec/yaml.h"

#include <ctype.h>
#include <math.h>
#include <stdlib.h>

#define FORMAT 1
#define FILE_BYTES_MAX ((size_t)64 << 20)
#define AMOUNT_MAX 1e15 /* Keeps all products finite. */

static const char *const kind_names[] = {"constant", "counter", "gauge", "bucket",
                                         "native_histogram"};

struct tide_profile tide_profile_empty(void)
{
    return (struct tide_profile){
        .churn_per_hour = NAN, .queries_per_s = NAN, .samples_per_query = NAN};
}

uint64_t tide_profile_target_series(const struct tide_profile_job *job)
{
    uint64_t series = 0;

    for (size_t i = 0; i < job->metric_count; i++)
        series += job->metrics[i].series;
    return series;
}

struct tide_profile_totals tide_profile_totals(const struct tide_profile *profile)
{
    struct tide_profile_totals totals = {.series = 0};

    for (size_t i = 0; i < profile->job_count; i++) {
        const struct tide_profile_job *job = &profile->jobs[i];
        const double series = (double)tide_profile_target_series(job) * job->targets;

        totals.series += series;
        totals.samples_per_s += series * 1000 / (double)job->interval_ms;
        totals.targets += job->targets;
        if (job->tenant >= totals.tenants)
            totals.tenants = job->tenant + 1;
    }
    return totals;
}

/* ---- Reading ---- */

/* Labels and metrics both begin with their name. */
static int compare_names(const void *a, const void *b)
{
    return tide_slice_cmp(*(const struct tide_slice *)a, *(const struct tide_slice *)b);
}

static enum tide_err sort_names(struct tide_yaml *yaml, const struct yaml_node_s *node, void *list,
                                size_t count, size_t size)
{
    qsort(list, count, size, compare_names);
    for (size_t i = 1; i < count; i++) {
        const struct tide_slice *name = (const void *)((const char *)list + i * size);

        if (compare_names((const char *)name - size, name) == 0)
            return tide_yaml_fail(yaml, node, "\"%.*s\" is listed twice", (int)name->len,
                                  (const char *)name->ptr);
    }
    return TIDE_OK;
}

static bool has_label(struct tide_profile_labels labels, struct tide_slice name)
{
    return labels.count > 0 &&
           bsearch(&name, labels.list, labels.count, sizeof(*labels.list), compare_names) != NULL;
}

static enum tide_err read_amount(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_slice text;
    double *amount = out;

    if (!tide_yaml_scalar(node, &text) || !tide_yaml_parse_number(text, amount) ||
        !(*amount >= 0 && *amount <= AMOUNT_MAX))
        return tide_yaml_fail(yaml, node, "expected a number from 0 to %g", AMOUNT_MAX);
    return TIDE_OK;
}

static enum tide_err read_kind(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_slice text;

    for (size_t i = 0; i < sizeof(kind_names) / sizeof(kind_names[0]); i++)
        if (tide_yaml_scalar(node, &text) && tide_slice_eq(text, tide_slice_str(kind_names[i]))) {
            *(enum tide_profile_kind *)out = (enum tide_profile_kind)i;
            return TIDE_OK;
        }
    return tide_yaml_fail(yaml, node,
                          "kind must be constant, counter, gauge, bucket or native_histogram");
}

static enum tide_err read_label(struct tide_yaml *yaml, const struct yaml_node_s *name,
                                const struct yaml_node_s *shape, struct tide_profile_label *label)
{
    static const struct tide_yaml_key keys[] = {
        {"values", tide_yaml_number, offsetof(struct tide_profile_label, values)},
        {"bytes", tide_yaml_number, offsetof(struct tide_profile_label, bytes)}};
    enum tide_err err;

    *label = (struct tide_profile_label){.values = 1, .bytes = 8};
    err = tide_yaml_string(yaml, name, &label->name);
    if (err == TIDE_OK)
        err = TIDE_YAML_KEYS(yaml, shape, keys, label);
    if (err != TIDE_OK)
        return err;
    if (label->name.len == 0 || tide_slice_eq(label->name, TIDE_SLICE("__name__")))
        return tide_yaml_fail(yaml, name, "a label needs a name other than __name__");
    if (label->values == 0 || label->bytes == 0 || label->bytes > TIDE_PROFILE_VALUE_BYTES_MAX)
        return tide_yaml_fail(yaml, name, "a label has at least 1 value, of 1 to %d bytes",
                              TIDE_PROFILE_VALUE_BYTES_MAX);
    return TIDE_OK;
}

static enum tide_err read_labels(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_profile_labels *labels = out;
    enum tide_err err = tide_yaml_pairs(yaml, node, &labels->count);

    if (err != TIDE_OK || labels->count == 0)
        return err;
    if (labels->count > TIDE_PROFILE_LABELS_MAX)
        return tide_yaml_fail(yaml, node, "more than %d labels", TIDE_PROFILE_LABELS_MAX);
    labels->list = tide_arena_new_array(yaml->arena, labels->count, sizeof(*labels->list));
    if (labels->list == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < labels->count; i++) {
        const struct yaml_node_s *name, *shape = tide_yaml_pair(yaml, node, i, &name);

        err = read_label(yaml, name, shape, &labels->list[i]);
        if (err != TIDE_OK)
            return err;
    }
    return sort_names(yaml, node, labels->list, labels->count, sizeof(*labels->list));
}

static enum tide_err read_metric(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"name", tide_yaml_string, offsetof(struct tide_profile_metric, name)},
        {"kind", read_kind, offsetof(struct tide_profile_metric, kind)},
        {"series", tide_yaml_number, offsetof(struct tide_profile_metric, series)},
        {"changes", read_amount, offsetof(struct tide_profile_metric, changes)},
        {"step", read_amount, offsetof(struct tide_profile_metric, step)},
        {"decimals", tide_yaml_number, offsetof(struct tide_profile_metric, decimals)},
        {"buckets", tide_yaml_number, offsetof(struct tide_profile_metric, buckets)},
        {"labels", read_labels, offsetof(struct tide_profile_metric, labels)}};
    struct tide_profile_metric *metric = out;
    double combinations = 1;
    enum tide_err err;

    *metric = (struct tide_profile_metric){
        .kind = TIDE_PROFILE_GAUGE, .series = 1, .changes = 1, .step = 10};
    err = TIDE_YAML_KEYS(yaml, node, keys, metric);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < metric->labels.count; i++)
        combinations *= metric->labels.list[i].values;
    if (metric->name.len == 0)
        return tide_yaml_fail(yaml, node, "a metric needs a name");
    if (metric->series == 0 || metric->series > combinations)
        return tide_yaml_fail(yaml, node, "series must be 1 to %g, the combinations of the labels",
                              combinations);
    if (metric->changes > 1 || metric->decimals > TIDE_PROFILE_DECIMALS_MAX)
        return tide_yaml_fail(yaml, node, "changes must be at most 1, and decimals at most %d",
                              TIDE_PROFILE_DECIMALS_MAX);
    if ((metric->kind == TIDE_PROFILE_NATIVE_HISTOGRAM) != (metric->buckets > 0) ||
        metric->buckets > TIDE_PROFILE_BUCKETS_MAX)
        return tide_yaml_fail(yaml, node,
                              "a native_histogram has 1 to %d buckets, and other kinds have none",
                              TIDE_PROFILE_BUCKETS_MAX);
    if (metric->kind == TIDE_PROFILE_BUCKET && !has_label(metric->labels, TIDE_SLICE("le")))
        return tide_yaml_fail(yaml, node, "the kind bucket needs the label le");
    if (metric->kind == TIDE_PROFILE_CONSTANT)
        metric->changes = metric->step = 0;
    return TIDE_OK;
}

static enum tide_err read_metrics(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_profile_job *job = out;
    const size_t size = sizeof(*job->metrics);
    void *list = NULL;
    enum tide_err err = tide_yaml_array(yaml, node, read_metric, size, &list, &job->metric_count);

    job->metrics = list;
    return err == TIDE_OK ? sort_names(yaml, node, list, job->metric_count, size) : err;
}

static enum tide_err read_job(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"tenant", tide_yaml_number, offsetof(struct tide_profile_job, tenant)},
        {"targets", tide_yaml_number, offsetof(struct tide_profile_job, targets)},
        {"interval", tide_yaml_duration, offsetof(struct tide_profile_job, interval_ms)},
        {"labels", read_labels, offsetof(struct tide_profile_job, labels)},
        {"head_bytes", read_amount, offsetof(struct tide_profile_job, head_bytes)},
        {"block_bytes", read_amount, offsetof(struct tide_profile_job, block_bytes)},
        {"metrics", read_metrics, 0}};
    struct tide_profile_job *job = out;
    enum tide_err err;

    *job = (struct tide_profile_job){
        .targets = 1, .interval_ms = 15000, .head_bytes = NAN, .block_bytes = NAN};
    err = TIDE_YAML_KEYS(yaml, node, keys, job);
    if (err != TIDE_OK)
        return err;
    if (job->targets == 0 || job->interval_ms == 0 || job->metric_count == 0)
        return tide_yaml_fail(yaml, node, "a job needs a target, an interval and a metric");
    if (job->tenant >= TIDE_PROFILE_TENANTS_MAX)
        return tide_yaml_fail(yaml, node, "tenant must be below %d", TIDE_PROFILE_TENANTS_MAX);
    if (tide_profile_target_series(job) > UINT32_MAX)
        return tide_yaml_fail(yaml, node, "a target has more than %u series", UINT32_MAX);
    for (size_t i = 0; i < job->labels.count; i++)
        for (size_t k = 0; k < job->metric_count; k++) {
            const struct tide_slice name = job->labels.list[i].name;

            if (has_label(job->metrics[k].labels, name))
                return tide_yaml_fail(yaml, node, "both the job and a metric have the label %.*s",
                                      (int)name.len, (const char *)name.ptr);
        }
    return TIDE_OK;
}

static enum tide_err read_jobs(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_profile *profile = out;
    void *list = NULL;
    enum tide_err err =
        tide_yaml_array(yaml, node, read_job, sizeof(*profile->jobs), &list, &profile->job_count);

    profile->jobs = list;
    return err;
}

static enum tide_err read_files(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_profile_files *files = out;
    void *list = NULL;
    enum tide_err err =
        tide_yaml_array(yaml, node, tide_yaml_path, sizeof(*files->list), &list, &files->count);

    files->list = list;
    return err;
}

static enum tide_err read_format(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    uint32_t format = 0;
    enum tide_err err = tide_yaml_number(yaml, node, &format);

    (void)out;
    if (err == TIDE_OK && format != FORMAT)
        return tide_yaml_fail(yaml, node, "the format is %u, and this program knows %d", format,
                              FORMAT);
    return err;
}

enum tide_err tide_profile_parse(struct tide_slice text, const char *path, struct tide_arena *arena,
                                 struct tide_profile *out, struct tide_diag *diag)
{
    static const struct tide_yaml_key keys[] = {
        {"format", read_format, 0},
        {"source", tide_yaml_string, offsetof(struct tide_profile, source)},
        {"retention", tide_yaml_long_duration, offsetof(struct tide_profile, retention_ms)},
        {"churn_per_hour", read_amount, offsetof(struct tide_profile, churn_per_hour)},
        {"queries_per_second", read_amount, offsetof(struct tide_profile, queries_per_s)},
        {"samples_per_query", read_amount, offsetof(struct tide_profile, samples_per_query)},
        {"rule_files", read_files, offsetof(struct tide_profile, rule_files)},
        {"dashboards", read_files, offsetof(struct tide_profile, dashboards)},
        {"jobs", read_jobs, 0}};
    struct tide_yaml yaml = {.arena = arena, .path = path, .diag = diag};
    struct tide_profile profile = tide_profile_empty();
    const struct yaml_node_s *root;
    enum tide_err err = tide_yaml_open(&yaml, text, &root);

    if (err == TIDE_OK)
        err = TIDE_YAML_KEYS(&yaml, root, keys, &profile);
    tide_yaml_close(&yaml);
    if (err == TIDE_OK && profile.job_count == 0)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "1:1: a workload profile needs jobs");
    if (err == TIDE_OK)
        *out = profile;
    return err;
}

enum tide_err tide_profile_load(const char *path, struct tide_arena *arena,
                                struct tide_profile *out, struct tide_diag *diag)
{
    struct tide_buf text = {0};
    struct tide_diag cause = {{0}};
    enum tide_err err = tide_file_read(path, FILE_BYTES_MAX, &text, diag);

    if (err == TIDE_OK)
        err = tide_profile_parse(tide_buf_view(&text), path, arena, out, &cause);
    if (cause.text[0] != '\0')
        tide_diag_set(diag, "%s:%s", path, cause.text);
    tide_buf_deinit(&text);
    return err;
}

/* ---- Writing ---- */

/* Quotes all but lower-case identifiers. YAML has the escapes of Go. */
static void write_text(struct tide_buf *out, const char *before, struct tide_slice text)
{
    bool plain = text.len > 0 && islower(text.ptr[0]) && !tide_slice_eq(text, TIDE_SLICE("null"));

    for (size_t i = 0; i < text.len; i++)
        plain = plain && (isalnum(text.ptr[i]) || text.ptr[i] == '_');
    tide_buf_str(out, before);
    if (plain)
        tide_buf_slice(out, text);
    else
        tide_unicode_quote(text, true, out);
}

static void write_duration(struct tide_buf *out, const char *before, int64_t ms)
{
    char text[64];

    tide_buf_str(out, before);
    tide_buf_add(out, text, tide_duration_format(ms, text));
}

static void write_amount(struct tide_buf *out, const char *before, double amount)
{
    if (!isnan(amount))
        tide_buf_printf(out, "%s%.3g", before, fmin(amount, AMOUNT_MAX));
}

static void write_labels(struct tide_buf *out, const char *before,
                         struct tide_profile_labels labels)
{
    if (labels.count == 0)
        return;
    tide_buf_str(out, before);
    for (size_t i = 0; i < labels.count; i++) {
        write_text(out, i == 0 ? "{" : ", ", labels.list[i].name);
        tide_buf_printf(out, ": {values: %u, bytes: %u}", labels.list[i].values,
                        labels.list[i].bytes);
    }
    tide_buf_byte(out, '}');
}

static void write_metric(struct tide_buf *out, const struct tide_profile_metric *metric)
{
    write_text(out, "\n      - {name: ", metric->name);
    tide_buf_printf(out, ", kind: %s", kind_names[metric->kind]);
    if (metric->series > 1)
        tide_buf_printf(out, ", series: %u", metric->series);
    if (metric->kind != TIDE_PROFILE_CONSTANT) {
        write_amount(out, ", changes: ", metric->changes);
        write_amount(out, ", step: ", metric->step);
    }
    if (metric->decimals > 0)
        tide_buf_printf(out, ", decimals: %u", metric->decimals);
    if (metric->buckets > 0)
        tide_buf_printf(out, ", buckets: %u", metric->buckets);
    write_labels(out, ", labels: ", metric->labels);
    tide_buf_byte(out, '}');
}

static void write_files(struct tide_buf *out, const char *key, struct tide_profile_files files)
{
    if (files.count > 0)
        tide_buf_printf(out, "\n%s:", key);
    for (size_t i = 0; i < files.count; i++)
        write_text(out, "\n  - ", files.list[i]);
}

void tide_profile_write(const struct tide_profile *profile, struct tide_buf *out)
{
    tide_buf_printf(out, "format: %d", FORMAT);
    if (profile->source.len > 0)
        write_text(out, "\nsource: ", profile->source);
    if (profile->retention_ms > 0)
        write_duration(out, "\nretention: ", profile->retention_ms);
    write_amount(out, "\nchurn_per_hour: ", profile->churn_per_hour);
    write_amount(out, "\nqueries_per_second: ", profile->queries_per_s);
    write_amount(out, "\nsamples_per_query: ", profile->samples_per_query);
    write_files(out, "rule_files", profile->rule_files);
    write_files(out, "dashboards", profile->dashboards);
    tide_buf_str(out, "\njobs:");
    for (size_t i = 0; i < profile->job_count; i++) {
        const struct tide_profile_job *job = &profile->jobs[i];

        tide_buf_printf(out, "\n  - targets: %u", job->targets);
        if (job->tenant > 0)
            tide_buf_printf(out, "\n    tenant: %u", job->tenant);
        write_duration(out, "\n    interval: ", job->interval_ms);
        write_amount(out, "\n    head_bytes: ", job->head_bytes);
        write_amount(out, "\n    block_bytes: ", job->block_bytes);
        write_labels(out, "\n    labels: ", job->labels);
        tide_buf_str(out, "\n    metrics:");
        for (size_t k = 0; k < job->metric_count; k++)
            write_metric(out, &job->metrics[k]);
    }
    tide_buf_byte(out, '\n');
}

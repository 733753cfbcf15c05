#include "files/yaml_fields_private.h"
#include "labels_private.h"
#include "test_file_private.h"

#include "tide/base/ascii.h"
#include "tide/base/compare.h"
#include "tide/base/number.h"
#include "tide/model/sample.h"
#include "tide/promql/parse.h"

#include <stdlib.h>

#define INTERVAL_MS_DEFAULT 60000
/* The year 2220: with the longest duration added, times still fit into nanoseconds. */
#define START_MS_MAX INT64_C(7890000000000)

/* ---- Values ---- */

/* Takes the next word off the text. Blanks in braces belong to the word. Returns an empty one at
 * the end. */
static struct tide_slice next_word(struct tide_slice *text)
{
    size_t start = 0, end;
    bool braces = false;

    while (start < text->len && tide_is_space(text->ptr[start]))
        start++;
    for (end = start; end < text->len && (braces || !tide_is_space(text->ptr[end])); end++)
        braces = text->ptr[end] == '{' || (braces && text->ptr[end] != '}');
    *text = (struct tide_slice){text->ptr + end, text->len - end};
    return (struct tide_slice){text->ptr - (end - start), end - start};
}

/* Takes `x3` off the end of a word. Returns false if there is none. */
static bool take_times(struct tide_slice *word, uint64_t *times)
{
    size_t x = word->len;
    int64_t number;

    while (x > 0 && word->ptr[x - 1] >= '0' && word->ptr[x - 1] <= '9')
        x--;
    if (x < 2 || word->ptr[x - 1] != 'x' ||
        !tide_number_parse_i64((struct tide_slice){word->ptr + x, word->len - x}, &number))
        return false;
    word->len = x - 1;
    *times = (uint64_t)number;
    return true;
}

/* Returns where the step of `5+10` or `5-10` begins, or the length of the word. */
static size_t step_at(struct tide_slice word)
{
    for (size_t i = word.len; i > 1; i--)
        if ((word.ptr[i - 1] == '+' || word.ptr[i - 1] == '-') && (word.ptr[i - 2] | 0x20) != 'e')
            return i - 1;
    return word.len;
}

/* Reads a histogram, which must be valid. Returns NULL if it is not, or if there is no memory. */
static const struct tide_histogram *read_histogram(struct tide_slice text, struct tide_arena *arena)
{
    const struct tide_histogram *h = tide_histogram_parse(text, arena);
    struct tide_diag unused;

    return h != NULL && tide_histogram_check(h, &unused) == TIDE_OK ? h : NULL;
}

/* Returns the negated numbers in arena, or NULL if there is no memory. */
static const double *negate_counts(const double *counts, size_t count, struct tide_arena *arena)
{
    double *negated = tide_arena_new_array(arena, count + 1, sizeof(*negated));

    for (size_t i = 0; i < count && negated != NULL; i++)
        negated[i] = -counts[i];
    return negated;
}

/* Returns the histogram whose addition subtracts h, or NULL if there is no memory. */
static const struct tide_histogram *negate(const struct tide_histogram *h, struct tide_arena *arena)
{
    struct tide_histogram *negated = tide_arena_alloc(arena, sizeof(*negated));

    if (negated == NULL)
        return NULL;
    *negated = *h;
    negated->count = -h->count;
    negated->sum = -h->sum;
    negated->zero_count = -h->zero_count;
    negated->positive = negate_counts(h->positive, h->positive_count, arena);
    negated->negative = negate_counts(h->negative, h->negative_count, arena);
    return negated->positive == NULL || negated->negative == NULL ? NULL : negated;
}

/* Reads `{{…}}`, `{{…}}x3`, `{{…}}+{{…}}x3` or `{{…}}-{{…}}x3`. */
static bool read_histograms(struct tide_slice word, struct tide_arena *arena,
                            struct tide__value_run *out)
{
    uint64_t times = 0;
    const bool repeated = take_times(&word, &times);
    const size_t minus = tide_slice_find(word, TIDE_SLICE("}}-{{"));
    const size_t sign = minus != SIZE_MAX ? minus : tide_slice_find(word, TIDE_SLICE("}}+{{"));
    struct tide_slice first = word;

    *out = (struct tide__value_run){.present = true, .count = times + 1};
    if (sign != SIZE_MAX) {
        const size_t step = sign + sizeof("}}+") - 1;

        first.len = sign + 2;
        out->histogram_step =
            read_histogram((struct tide_slice){word.ptr + step, word.len - step}, arena);
        if (out->histogram_step != NULL && minus != SIZE_MAX)
            out->histogram_step = negate(out->histogram_step, arena);
        if (out->histogram_step == NULL || !repeated)
            return false;
    }
    out->first_histogram = read_histogram(first, arena);
    return out->first_histogram != NULL;
}

/* Reads `5`, `5x3`, `5+10x3`, `_`, `_x3` or `stale`. */
static bool read_run(struct tide_slice word, struct tide__value_run *out)
{
    uint64_t times = 0;
    const bool repeated = take_times(&word, &times);
    size_t step;

    if (tide_slice_eq(word, TIDE_SLICE("_"))) {
        *out = (struct tide__value_run){.count = repeated ? times : 1};
        return true;
    }
    /* 5x3 are four values. */
    *out = (struct tide__value_run){.present = true, .count = times + 1};
    if (tide_slice_eq(word, TIDE_SLICE("stale"))) {
        out->first = tide_value(TIDE_STALE_BITS);
        return !repeated;
    }
    step = step_at(word);
    if (step < word.len &&
        (!repeated || !tide_yaml_parse_number((struct tide_slice){word.ptr + step, word.len - step},
                                              &out->step)))
        return false;
    word.len = step;
    return tide_yaml_parse_number(word, &out->first);
}

static enum tide_err read_runs(struct tide_yaml *yaml, const struct yaml_node_s *node,
                               struct tide_slice text, struct tide__test_series *out)
{
    struct tide_slice rest = text;
    size_t count = 0;

    while (next_word(&rest).len > 0)
        count++;
    out->runs = tide_arena_new_array(yaml->arena, count + 1, sizeof(*out->runs));
    if (out->runs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (; out->run_count < count; out->run_count++) {
        const struct tide_slice word = next_word(&text);

        if (word.ptr[0] == '{') {
            if (!read_histograms(word, yaml->arena, &out->runs[out->run_count]))
                return tide_yaml_fail(yaml, node,
                                      "values: \"%.*s\" is not a valid histogram like {{schema:0 "
                                      "count:3 sum:5 buckets:[1 2]}}",
                                      TIDE_SLICE_ARGS(word));
        } else if (!read_run(word, &out->runs[out->run_count]))
            return tide_yaml_fail(yaml, node,
                                  "values: \"%.*s\" is not like 5, 5x3, 5+10x3, _, _x3 or stale",
                                  TIDE_SLICE_ARGS(word));
    }
    return TIDE_OK;
}

/* ---- Lists ---- */

enum tide_err tide__test_labels_parse(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                      struct tide_slice text, struct tide_labels *out)
{
    struct tide_diag why = {{0}};
    const enum tide_err err = tide_promql_parse_series(text, yaml->arena, out, &why);

    return err == TIDE_ERR_INVALID
               ? tide_yaml_fail(yaml, node, "\"%.*s\": %s", TIDE_SLICE_ARGS(text), why.text)
               : err;
}

struct series_node {
    struct tide_slice series, values;
};

static enum tide_err read_series(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"series", tide_yaml_string, offsetof(struct series_node, series)},
        {"values", tide_yaml_string, offsetof(struct series_node, values)},
    };
    struct series_node from = {TIDE_SLICE(""), TIDE_SLICE("")};
    struct tide__test_series *series = out;
    enum tide_err err = tide_yaml_keys(yaml, node, keys, 2, &from);

    if (tide_yaml_is_null(node))
        return err;
    if (err == TIDE_OK && from.series.len == 0)
        return tide_yaml_fail(yaml, node, "an item of input_series needs a series");
    if (err == TIDE_OK)
        err = tide__test_labels_parse(yaml, node, from.series, &series->labels);
    return err == TIDE_OK ? read_runs(yaml, node, from.values, series) : err;
}

/* ---- Expectations ---- */

/* Unlike other durations, it may be as long as times allow. */
static enum tide_err read_eval_time(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                    void *out)
{
    struct tide_slice text = {0};
    const enum tide_err err = tide_yaml_string(yaml, node, &text);

    if (err == TIDE_OK && text.len > 0 && !tide_duration_parse(text, out))
        return tide_yaml_fail(yaml, node, "not a valid duration string: \"%.*s\"",
                              TIDE_SLICE_ARGS(text));
    return err;
}

void tide__test_texts_sort(struct tide_slice *texts, size_t count)
{
    if (count > 1)
        qsort(texts, count, sizeof(*texts), tide_compare_slices);
}

void tide__test_alert_print(struct tide_labels labels, struct tide_labels annotations,
                            struct tide_buf *out)
{
    tide_labels_print(labels, out);
    tide_buf_str(out, " with annotations ");
    tide_labels_print(annotations, out);
}

struct alert_node {
    struct tide__named_texts labels, annotations;
};

static enum tide_err read_alert(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                struct tide_slice name, struct tide_slice *out)
{
    static const struct tide_yaml_key keys[] = {
        {"exp_labels", tide__yaml_named_texts, offsetof(struct alert_node, labels)},
        {"exp_annotations", tide__yaml_named_texts, offsetof(struct alert_node, annotations)},
    };
    struct alert_node from = {.labels = {.count = 0}};
    enum tide_err err = tide_yaml_keys(yaml, node, keys, 2, &from);
    struct tide_buf text = {0};
    struct tide_label *pairs;
    size_t count = 0;

    if (err != TIDE_OK)
        return err;
    pairs = tide_arena_new_array(yaml->arena, from.labels.count + from.annotations.count + 1,
                                 sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < from.labels.count; i++) {
        const struct tide__named_text *label = &from.labels.list[i];

        if (!tide_slice_eq(label->name, TIDE_SLICE("alertname")))
            pairs[count++] = (struct tide_label){label->name, label->text};
    }
    pairs[count++] = (struct tide_label){TIDE_SLICE("alertname"), name};
    tide_labels_sort(pairs, count);
    for (size_t i = 0; i < from.annotations.count; i++)
        pairs[count + i] =
            (struct tide_label){from.annotations.list[i].name, from.annotations.list[i].text};
    tide__test_alert_print((struct tide_labels){pairs, count},
                           (struct tide_labels){pairs + count, from.annotations.count}, &text);
    return tide__text_keep(&text, yaml->arena, out);
}

struct alert_check_node {
    int64_t time_ms;
    struct tide_slice name;
    const struct yaml_node_s *alerts;
};

static enum tide_err read_alert_check(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                      void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"eval_time", read_eval_time, offsetof(struct alert_check_node, time_ms)},
        {"alertname", tide_yaml_string, offsetof(struct alert_check_node, name)},
        {"exp_alerts", tide_yaml_node, offsetof(struct alert_check_node, alerts)},
    };
    struct alert_check_node from = {.time_ms = 0};
    struct tide__alert_check *check = out;
    enum tide_err err = tide_yaml_keys(yaml, node, keys, 3, &from);

    if (err == TIDE_OK && from.name.len == 0)
        return tide_yaml_fail(yaml, node, "an item of alert_rule_test needs an alertname");
    if (err == TIDE_OK)
        err = tide_yaml_items(yaml, from.alerts, &check->alert_count);
    if (err != TIDE_OK)
        return err;
    check->time_ms = from.time_ms;
    check->name = from.name;
    check->alerts =
        tide_arena_new_array(yaml->arena, check->alert_count + 1, sizeof(*check->alerts));
    if (check->alerts == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < check->alert_count && err == TIDE_OK; i++)
        err = read_alert(yaml, tide_yaml_item(yaml, from.alerts, i), from.name, &check->alerts[i]);
    if (err == TIDE_OK)
        tide__test_texts_sort(check->alerts, check->alert_count);
    return err;
}

struct sample_node {
    struct tide_slice labels, value, histogram;
};

static enum tide_err read_sample(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"labels", tide_yaml_string, offsetof(struct sample_node, labels)},
        {"value", tide_yaml_string, offsetof(struct sample_node, value)},
        {"histogram", tide_yaml_string, offsetof(struct sample_node, histogram)},
    };
    struct sample_node from = {.labels = {0}};
    struct tide__expected_sample *sample = out;
    struct tide_labels labels;
    struct tide_buf text = {0};
    enum tide_err err = tide_yaml_keys(yaml, node, keys, 3, &from);

    if (err == TIDE_OK && from.histogram.len > 0) {
        const struct tide_histogram *h = read_histogram(from.histogram, yaml->arena);

        if (h == NULL)
            return tide_yaml_fail(yaml, node, "\"%.*s\" is not a valid histogram",
                                  TIDE_SLICE_ARGS(from.histogram));
        tide_promql_print_histogram(h, &text);
        err = tide__text_keep(&text, yaml->arena, &sample->histogram);
    }
    if (err == TIDE_OK && from.value.len > 0 && !tide_yaml_parse_number(from.value, &sample->value))
        return tide_yaml_fail(yaml, node, "\"%.*s\" is not a number", TIDE_SLICE_ARGS(from.value));
    if (err == TIDE_OK && from.labels.len > 0)
        err = tide__test_labels_parse(yaml, node, from.labels, &labels);
    else
        labels = (struct tide_labels){NULL, 0};
    if (err != TIDE_OK)
        return err;
    tide_labels_print(labels, &text);
    return tide__text_keep(&text, yaml->arena, &sample->labels);
}

static int compare_samples(const void *a, const void *b)
{
    return tide_slice_cmp(((const struct tide__expected_sample *)a)->labels,
                          ((const struct tide__expected_sample *)b)->labels);
}

void tide__test_samples_sort(struct tide__expected_sample *samples, size_t count)
{
    qsort(samples, count, sizeof(*samples), compare_samples);
}

struct query_node {
    int64_t time_ms;
    struct tide_slice expr;
    const struct yaml_node_s *samples;
};

static enum tide_err read_query_check(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                      void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"eval_time", read_eval_time, offsetof(struct query_node, time_ms)},
        {"expr", tide_yaml_string, offsetof(struct query_node, expr)},
        {"exp_samples", tide_yaml_node, offsetof(struct query_node, samples)},
    };
    struct query_node from = {.time_ms = 0};
    struct tide__query_check *check = out;
    enum tide_err err = tide_yaml_keys(yaml, node, keys, 3, &from);

    if (err == TIDE_OK)
        err = tide_yaml_array(yaml, from.samples, read_sample, sizeof(*check->samples),
                              (void **)&check->samples, &check->sample_count);
    if (err != TIDE_OK)
        return err;
    check->time_ms = from.time_ms;
    check->expr = from.expr;
    tide__test_samples_sort(check->samples, check->sample_count);
    return TIDE_OK;
}

/* ---- The file ---- */

struct test_node {
    struct tide__unit_test test;
    const struct yaml_node_s *series, *streams, *alerts, *queries, *logql_queries;
};

static enum tide_err read_time(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    struct tide_slice text = {0};
    int64_t *ms = out;
    const enum tide_err err = tide_yaml_string(yaml, node, &text);

    if (err != TIDE_OK || text.len == 0)
        return err;
    if (!tide_time_parse(text, ms) || *ms < 0 || *ms > START_MS_MAX)
        return tide_yaml_fail(
            yaml, node,
            "\"%.*s\" is not a time from 1970 to 2220, in seconds or like 2024-01-31T00:00:00Z",
            TIDE_SLICE_ARGS(text));
    return TIDE_OK;
}

static int compare_series(const void *a, const void *b)
{
    const struct tide__test_series *x = a, *y = b;
    const int order = tide_labels_cmp(x->labels, y->labels);

    return order != 0 ? order : (x->place > y->place) - (x->place < y->place);
}

/* If several items have the same series, only the last one counts, as in promtool. */
static void drop_repeated_series(struct tide__unit_test *test)
{
    size_t kept = 0;

    for (size_t i = 0; i < test->series_count; i++)
        test->series[i].place = i;
    qsort(test->series, test->series_count, sizeof(*test->series), compare_series);
    for (size_t i = 0; i < test->series_count; i++)
        if (i + 1 == test->series_count ||
            !tide_labels_eq(test->series[i].labels, test->series[i + 1].labels))
            test->series[kept++] = test->series[i];
    test->series_count = kept;
}

static enum tide_err read_test(struct tide_yaml *yaml, const struct yaml_node_s *node, void *out)
{
    static const struct tide_yaml_key keys[] = {
        {"name", tide_yaml_string, offsetof(struct test_node, test.name)},
        {"interval", tide_yaml_duration, offsetof(struct test_node, test.interval_ms)},
        {"start_timestamp", read_time, offsetof(struct test_node, test.start_ms)},
        {"input_series", tide_yaml_node, offsetof(struct test_node, series)},
        {"input_streams", tide_yaml_node, offsetof(struct test_node, streams)},
        {"alert_rule_test", tide_yaml_node, offsetof(struct test_node, alerts)},
        {"promql_expr_test", tide_yaml_node, offsetof(struct test_node, queries)},
        {"logql_expr_test", tide_yaml_node, offsetof(struct test_node, logql_queries)},
        {"external_labels", tide_yaml_labels, offsetof(struct test_node, test.external_labels)},
        {"external_url", tide_yaml_string, offsetof(struct test_node, test.external_url)},
    };
    struct test_node from = {.series = NULL};
    struct tide__unit_test *test = out;
    enum tide_err err = tide_yaml_keys(yaml, node, keys, sizeof(keys) / sizeof(keys[0]), &from);

    *test = from.test;
    if (err == TIDE_OK)
        err = tide_yaml_array(yaml, from.series, read_series, sizeof(*test->series),
                              (void **)&test->series, &test->series_count);
    if (err == TIDE_OK)
        drop_repeated_series(test);
    if (err == TIDE_OK)
        err = tide_yaml_array(yaml, from.streams, tide__test_stream_read, sizeof(*test->streams),
                              (void **)&test->streams, &test->stream_count);
    if (err == TIDE_OK)
        err = tide_yaml_array(yaml, from.alerts, read_alert_check, sizeof(*test->alerts),
                              (void **)&test->alerts, &test->alert_count);
    if (err == TIDE_OK)
        err = tide_yaml_array(yaml, from.queries, read_query_check, sizeof(*test->queries),
                              (void **)&test->queries, &test->query_count);
    if (err == TIDE_OK)
        err = tide_yaml_array(yaml, from.logql_queries, read_query_check,
                              sizeof(*test->logql_queries), (void **)&test->logql_queries,
                              &test->logql_query_count);
    return err;
}

struct file_node {
    struct tide__test_file file;
    const struct yaml_node_s *tests, *fuzzy;
};

static enum tide_err read_file(struct tide_yaml *yaml, const struct yaml_node_s *root,
                               struct tide__test_file *out)
{
    /* Values may always differ in their last digits, so fuzzy_compare changes nothing. */
    static const struct tide_yaml_key keys[] = {
        {"rule_files", tide_yaml_globs, offsetof(struct file_node, file.rule_files)},
        {"logql_rule_files", tide_yaml_globs, offsetof(struct file_node, file.logql_files)},
        {"evaluation_interval", tide_yaml_duration, offsetof(struct file_node, file.interval_ms)},
        {"group_eval_order", tide_yaml_list, offsetof(struct file_node, file.group_order)},
        {"fuzzy_compare", tide_yaml_node, offsetof(struct file_node, fuzzy)},
        {"tests", tide_yaml_node, offsetof(struct file_node, tests)},
    };
    struct file_node from = {.file = *out};
    enum tide_err err = tide_yaml_keys(yaml, root, keys, sizeof(keys) / sizeof(keys[0]), &from);

    *out = from.file;
    if (out->interval_ms <= 0)
        out->interval_ms = INTERVAL_MS_DEFAULT;
    for (size_t i = 0; i < out->group_order.count && err == TIDE_OK; i++)
        for (size_t k = 0; k < i; k++)
            if (tide_slice_eq(out->group_order.list[i], out->group_order.list[k]))
                return tide_yaml_fail(yaml, root, "group_eval_order has \"%.*s\" twice",
                                      TIDE_SLICE_ARGS(out->group_order.list[i]));
    if (err == TIDE_OK)
        err = tide_yaml_array(yaml, from.tests, read_test, sizeof(*out->tests),
                              (void **)&out->tests, &out->test_count);
    for (size_t i = 0; err == TIDE_OK && i < out->test_count; i++)
        if (out->tests[i].interval_ms <= 0)
            out->tests[i].interval_ms = out->interval_ms;
    return err;
}

enum tide_err tide__test_file_read(struct tide_slice text, const char *path,
                                   struct tide__test_file *out, struct tide_diag *diag)
{
    struct tide_yaml yaml = {.path = path, .diag = diag, .arena = tide_arena_new(0)};
    const struct yaml_node_s *root;
    enum tide_err err;

    *out = (struct tide__test_file){.arena = yaml.arena};
    if (yaml.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_yaml_open(&yaml, text, &root);
    if (err == TIDE_OK && yaml.ignored_line != 0) /* Its tests would seem to pass. */
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "%zu:1: the file must have only one YAML document", yaml.ignored_line);
    if (err == TIDE_OK)
        err = read_file(&yaml, root, out);
    tide_yaml_close(&yaml);
    return err;
}

void tide__test_file_deinit(struct tide__test_file *file)
{
    tide_arena_free(file->arena);
    *file = (struct tide__test_file){0};
}

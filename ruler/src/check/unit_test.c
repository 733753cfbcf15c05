/* Runs unit tests of rules: their samples are written to the store step by step, and the rules are
 * evaluated as the ruler does it. */
#include "config_snapshot_private.h"
#include "group_private.h"
#include "labels_private.h"
#include "logs/logs_private.h"
#include "test_file_private.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/promql/parse.h"
#include "tide/proto/proto.h"

#include <math.h>
#include <stdlib.h>

#define TEST_FILE_BYTES_MAX ((size_t)64 << 20)
/* Limit for one query. */
#define TIMEOUT_MS 120000
/* Values may differ by this part: Prometheus adds floats in another way. */
#define ERROR_MAX 1e-12

/* A place in the values of a series. */
struct cursor {
    size_t run;
    uint64_t at;
    double value;                           /* The last one. */
    const struct tide_histogram *histogram; /* NULL: it is a float. */
};

struct run {
    struct tide_rule_tests *tests;
    const struct tide__test_file *file;
    const struct tide__unit_test *test;
    const char *path;
    size_t number; /* In the file, from 1. */
    struct tide_slice tenant;
    struct tide__eval_context env;
    struct tide__rule_set set;
    struct tide__group_state *groups; /* In the order in which they are evaluated. */
    size_t group_count;
    struct cursor *cursors;      /* One for each series. */
    struct tide__outputs inputs; /* The same series, as the store knows them. */
    int64_t loaded_ms;           /* The time of the next samples, from the start of the test. */
    struct tide_buf *report;
    bool broken; /* A rule could not be evaluated, so the rest of the test says nothing. */
    bool failed;
    struct tide_diag *diag;
};

/* ---- Reporting ---- */

/* Begins the report of something that is not as it should be. */
static void begin_failure(struct run *run, int64_t time_ms)
{
    char time[65] = {0};

    time[tide_duration_format(time_ms, time)] = '\0';
    tide_buf_printf(run->report, "%s: test %zu", run->path, run->number);
    if (run->test->name.len > 0)
        tide_buf_printf(run->report, " \"%.*s\"", TIDE_SLICE_ARGS(run->test->name));
    tide_buf_printf(run->report, " at %s: ", time);
    run->failed = true;
}

static void put_texts(struct tide_buf *report, const char *title, const struct tide_slice *texts,
                      size_t count)
{
    tide_buf_printf(report, "    %s:%s\n", title, count == 0 ? " nothing" : "");
    for (size_t i = 0; i < count; i++)
        tide_buf_printf(report, "        %.*s\n", TIDE_SLICE_ARGS(texts[i]));
}

/* ---- Samples ---- */

/* Adds the step to a histogram. Returns NULL if they cannot be added, or if there is no memory. */
static const struct tide_histogram *next_histogram(const struct tide_histogram *h,
                                                   const struct tide_histogram *step,
                                                   struct tide_arena *arena)
{
    struct tide_histogram *sum;

    if (step == NULL || h == NULL)
        return h;
    sum = tide_arena_new_array(arena, 1, sizeof(*sum));
    return sum != NULL && tide_histogram_add(h, step, arena, sum) && sum->positive != NULL ? sum
                                                                                           : NULL;
}

/* Moves on to the next time. Returns whether the series has a sample there. */
static bool next_value(const struct tide__test_series *series, struct cursor *cursor,
                       struct tide_arena *arena)
{
    const struct tide__value_run *values;

    while (cursor->run < series->run_count && cursor->at == series->runs[cursor->run].count) {
        cursor->run++;
        cursor->at = 0;
    }
    if (cursor->run == series->run_count)
        return false;
    values = &series->runs[cursor->run];
    cursor->value = cursor->at == 0 ? values->first : cursor->value + values->step;
    cursor->histogram = cursor->at == 0
                            ? values->first_histogram
                            : next_histogram(cursor->histogram, values->histogram_step, arena);
    cursor->at++;
    return values->present;
}

/* Writes the samples of one time. */
static enum tide_err load_step(struct run *run, int64_t ts_ms)
{
    uint64_t refused = 0;
    bool any = false;
    enum tide_err err = TIDE_OK;

    tide__outputs_begin(&run->inputs);
    for (size_t i = 0; i < run->test->series_count && err == TIDE_OK; i++) {
        if (!next_value(&run->test->series[i], &run->cursors[i], run->file->arena))
            continue;
        any = true;
        if (run->cursors[i].histogram == NULL &&
            run->test->series[i].runs[run->cursors[i].run].first_histogram != NULL)
            return tide_diag_err(run->diag, TIDE_ERR_INVALID,
                                 "test %zu: the histograms of input_series cannot be added",
                                 run->number);
        err = tide__outputs_add(&run->inputs, &run->env.store, run->tenant,
                                run->test->series[i].labels, run->cursors[i].value,
                                run->cursors[i].histogram);
    }
    if (err == TIDE_OK && any)
        err = tide__outputs_write(&(struct tide__outputs *){&run->inputs}, 1, &run->env.store,
                                  run->tenant, run->test->start_ms + ts_ms, false, &refused,
                                  run->diag);
    return refused == 0
               ? err
               : tide_diag_err(run->diag, TIDE_ERR_INVALID,
                               "test %zu: samples of input_series were rejected", run->number);
}

static enum tide_err load_until(struct run *run, int64_t ts_ms)
{
    enum tide_err err = TIDE_OK;

    for (; err == TIDE_OK && run->loaded_ms <= ts_ms; run->loaded_ms += run->test->interval_ms)
        err = load_step(run, run->loaded_ms);
    return err;
}

/* Stores all log lines at once. Unlike samples, they need not arrive in the order of their times.
 */
static enum tide_err load_streams(struct run *run)
{
    for (size_t i = 0; i < run->test->stream_count; i++) {
        const enum tide_err err = tide__test_stream_push(&run->test->streams[i], &run->env.store,
                                                         run->tenant, run->test->start_ms);

        if (err != TIDE_OK)
            return tide_diag_err(run->diag, err,
                                 "test %zu: failed to store item %zu of input_streams: %s",
                                 run->number, i + 1, tide_err_text(err));
    }
    return TIDE_OK;
}

/* ---- Rules ---- */

struct ordered {
    size_t place; /* In group_eval_order; 0 if it is not there. */
    const struct tide__group *group;
};

static int compare_ordered(const void *a, const void *b)
{
    const struct ordered *x = a, *y = b;

    if (x->place != y->place)
        return x->place < y->place ? -1 : 1;
    if (!tide_slice_eq(x->group->file, y->group->file))
        return tide_slice_cmp(x->group->file, y->group->file);
    return (x->group > y->group) - (x->group < y->group); /* A file has one array, in its order. */
}

static size_t place_of(const struct tide__test_file *file, struct tide_slice group)
{
    for (size_t i = 0; i < file->group_order.count; i++)
        if (tide_slice_eq(file->group_order.list[i], group))
            return i;
    return 0;
}

/* Makes the states of the groups. */
static enum tide_err make_groups(struct run *run)
{
    const size_t count = run->set.group_count;
    struct ordered *order = tide_mem_array(count + 1, sizeof(*order));
    enum tide_err err = TIDE_OK;

    run->groups = tide_mem_array(count + 1, sizeof(*run->groups));
    if (order == NULL || run->groups == NULL)
        err = TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        order[i] =
            (struct ordered){place_of(run->file, run->set.groups[i]->name), run->set.groups[i]};
    if (err == TIDE_OK)
        qsort(order, count, sizeof(*order), compare_ordered);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = tide__rule_group_state_init(&run->groups[run->group_count++], order[i].group);
    tide_mem_free(order);
    return err;
}

/* Evaluates all groups, and reports rules that fail. */
static enum tide_err evaluate(struct run *run, int64_t ts_ms)
{
    for (size_t g = 0; g < run->group_count; g++) {
        struct tide__group_state *state = &run->groups[g];
        const enum tide_err err = tide__rule_group_evaluate(
            state, &run->env, (run->test->start_ms + ts_ms) * 1000000, run->diag);

        if (err != TIDE_OK)
            return err;
        for (size_t i = 0; i < state->group->rule_count; i++) {
            if (state->rules[i].error[0] == '\0')
                continue;
            run->broken = true;
            begin_failure(run, ts_ms);
            tide_buf_printf(run->report, "rule \"%.*s\": %s\n",
                            TIDE_SLICE_ARGS(state->group->rules[i].name), state->rules[i].error);
        }
    }
    return TIDE_OK;
}

/* ---- Expectations ---- */

/* Adds the alerts of a rule that fire. */
static enum tide_err add_firing(const struct tide__alerts *alerts, struct tide_arena *arena,
                                struct tide_slice **texts, size_t *count, size_t *capacity)
{
    enum tide_err err =
        tide_mem_grow((void **)texts, capacity, *count + alerts->count, sizeof(**texts));

    for (size_t i = 0; err == TIDE_OK && i < alerts->count; i++) {
        struct tide_buf text = {0};

        if (alerts->list[i].state != TIDE__ALERT_FIRING)
            continue;
        tide__test_alert_print(alerts->list[i].labels, alerts->list[i].annotations, &text);
        err = tide__text_keep(&text, arena, &(*texts)[(*count)++]);
    }
    return err;
}

static bool same_texts(const struct tide_slice *a, size_t a_count, const struct tide_slice *b,
                       size_t b_count)
{
    for (size_t i = 0; i < a_count && a_count == b_count; i++)
        if (!tide_slice_eq(a[i], b[i]))
            return false;
    return a_count == b_count;
}

static enum tide_err check_alert(struct run *run, const struct tide__alert_check *check)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_slice *texts = NULL;
    size_t count = 0, capacity = 0;
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t g = 0; g < run->group_count; g++)
        for (size_t i = 0; err == TIDE_OK && i < run->groups[g].group->rule_count; i++) {
            const struct tide__rule *rule = &run->groups[g].group->rules[i];

            if (rule->alerts && tide_slice_eq(rule->name, check->name))
                err = add_firing(&run->groups[g].rules[i].alerts, arena, &texts, &count, &capacity);
        }
    if (err == TIDE_OK) {
        tide__test_texts_sort(texts, count);
        if (!same_texts(texts, count, check->alerts, check->alert_count)) {
            begin_failure(run, check->time_ms);
            tide_buf_printf(run->report, "alert \"%.*s\"\n", TIDE_SLICE_ARGS(check->name));
            put_texts(run->report, "expected", check->alerts, check->alert_count);
            put_texts(run->report, "got", texts, count);
        }
    }
    tide_mem_free(texts);
    tide_arena_free(arena);
    return err;
}

static bool is_near(double a, double b)
{
    if (isnan(a) || isnan(b))
        return isnan(a) && isnan(b);
    return a == b || fabs(a - b) <= ERROR_MAX * fmax(fabs(a), fabs(b));
}

static void put_samples(struct tide_buf *report, const char *title,
                        const struct tide__expected_sample *samples, size_t count)
{
    tide_buf_printf(report, "    %s:%s\n", title, count == 0 ? " nothing" : "");
    for (size_t i = 0; i < count; i++) {
        char value[TIDE_NUMBER_TEXT_MAX];
        const size_t len = tide_number_format_api(samples[i].value, value);

        tide_buf_printf(report, "        %.*s ", TIDE_SLICE_ARGS(samples[i].labels));
        tide_buf_slice(report, samples[i].histogram.len > 0
                                   ? samples[i].histogram
                                   : (struct tide_slice){(const uint8_t *)value, len});
        tide_buf_byte(report, '\n');
    }
}

static enum tide_err keep_labels(struct tide_labels labels, struct tide_arena *arena,
                                 struct tide_slice *out)
{
    struct tide_buf text = {0};

    tide_labels_print(labels, &text);
    return tide__text_keep(&text, arena, out);
}

static enum tide_err keep_histogram(const struct tide_histogram *h, struct tide_arena *arena,
                                    struct tide_slice *out)
{
    struct tide_buf text = {0};

    tide_promql_print_histogram(h, &text);
    return tide__text_keep(&text, arena, out);
}

/* Puts the result of a query into the form of an expectation. */
static enum tide_err take_result(const struct tide_engine_result *result, struct tide_arena *arena,
                                 struct tide__expected_sample **out, size_t *count,
                                 const char **fault)
{
    struct tide__expected_sample *samples =
        tide_arena_new_array(arena, result->series_count + 1, sizeof(*samples));

    if (samples == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = samples;
    if (result->kind == TIDE_RESULT_SCALAR) {
        samples[(*count)++] =
            (struct tide__expected_sample){.labels = TIDE_SLICE("{}"), .value = result->scalar};
        return TIDE_OK;
    }
    if (result->kind != TIDE_RESULT_VECTOR)
        *fault = "the result is neither a vector nor a scalar";
    for (size_t i = 0; *fault == NULL && i < result->series_count; i++) {
        const struct tide_result_series *series = &result->series[i];
        enum tide_err err;

        samples[i].value = series->values[0];
        err = keep_labels(series->labels, arena, &samples[i].labels);
        if (err == TIDE_OK && series->histograms != NULL && series->histograms[0] != NULL)
            err = keep_histogram(series->histograms[0], arena, &samples[i].histogram);
        if (err != TIDE_OK)
            return err;
        ++*count;
    }
    tide__test_samples_sort(samples, *count);
    return TIDE_OK;
}

static void compare_result(struct run *run, const struct tide__query_check *check,
                           const struct tide__expected_sample *got, size_t count)
{
    bool same = count == check->sample_count;

    for (size_t i = 0; same && i < count; i++)
        same = tide_slice_eq(got[i].labels, check->samples[i].labels) &&
               tide_slice_eq(got[i].histogram, check->samples[i].histogram) &&
               (got[i].histogram.len > 0 || is_near(got[i].value, check->samples[i].value));
    if (same)
        return;
    begin_failure(run, check->time_ms);
    tide_buf_printf(run->report, "%.*s\n", TIDE_SLICE_ARGS(check->expr));
    put_samples(run->report, "expected", check->samples, check->sample_count);
    put_samples(run->report, "got", got, count);
}

static enum tide_err check_query(struct run *run, const struct tide__query_check *check,
                                 struct tide_slice promql)
{
    const struct tide_engine_params params = {.expr = promql,
                                              .tenant = run->tenant,
                                              .instant = true,
                                              .start_ms = run->test->start_ms + check->time_ms};
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() + TIMEOUT_MS};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_engine_result *result = NULL;
    struct tide__expected_sample *got = NULL;
    struct tide_diag why = {{0}};
    const char *fault = NULL;
    size_t count = 0;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (arena != NULL)
        err = tide_engine_query(run->env.engine, &params, run->env.source, &limits, &result, &why);
    if (err == TIDE_OK)
        err = take_result(result, arena, &got, &count, &fault);
    else if (err != TIDE_ERR_NO_MEMORY)
        fault = why.text[0] == '\0' ? tide_err_text(err) : why.text;
    if (fault != NULL) {
        begin_failure(run, check->time_ms);
        tide_buf_printf(run->report, "%.*s: %s\n", TIDE_SLICE_ARGS(check->expr), fault);
        err = TIDE_OK;
    } else if (err == TIDE_OK) {
        compare_result(run, check, got, count);
    }
    tide_engine_result_free(result);
    tide_arena_free(arena);
    return err;
}

static enum tide_err check_logql_query(struct run *run, const struct tide__query_check *check)
{
    struct tide_buf call = {0};
    enum tide_err err;

    tide__logql_call_print(check->expr, &call);
    err = tide_buf_ok(&call);
    if (err == TIDE_OK)
        err = check_query(run, check, tide_buf_view(&call));
    tide_buf_deinit(&call);
    return err;
}

/* ---- Tests ---- */

static int64_t last_time(const struct tide__unit_test *test)
{
    int64_t last_ms = 0;

    for (size_t i = 0; i < test->alert_count; i++)
        if (test->alerts[i].time_ms > last_ms)
            last_ms = test->alerts[i].time_ms;
    for (size_t i = 0; i < test->query_count; i++)
        if (test->queries[i].time_ms > last_ms)
            last_ms = test->queries[i].time_ms;
    for (size_t i = 0; i < test->logql_query_count; i++)
        if (test->logql_queries[i].time_ms > last_ms)
            last_ms = test->logql_queries[i].time_ms;
    return last_ms;
}

/* Evaluates the rules until the last expectation. Alerts are compared after the evaluation before
 * their time. */
static enum tide_err run_steps(struct run *run)
{
    const struct tide__unit_test *test = run->test;
    const int64_t last_ms = last_time(test), interval_ms = run->file->interval_ms;
    enum tide_err err = TIDE_OK;

    if (test->start_ms + last_ms > INT64_MAX / 1000000)
        return tide_diag_err(run->diag, TIDE_ERR_INVALID,
                             "test %zu: an eval_time is after the year 2262", run->number);
    for (int64_t ts_ms = 0; err == TIDE_OK && ts_ms <= last_ms; ts_ms += interval_ms) {
        err =
            atomic_load(&run->tests->whole->canceled) ? TIDE_ERR_CANCELED : load_until(run, ts_ms);
        if (err == TIDE_OK)
            err = evaluate(run, ts_ms);
        if (err != TIDE_OK || run->broken)
            return err;
        for (size_t i = 0; err == TIDE_OK && i < test->alert_count; i++)
            if (test->alerts[i].time_ms >= ts_ms && test->alerts[i].time_ms - ts_ms < interval_ms)
                err = check_alert(run, &test->alerts[i]);
    }
    for (size_t i = 0; err == TIDE_OK && i < test->query_count; i++)
        err = check_query(run, &test->queries[i], test->queries[i].expr);
    for (size_t i = 0; err == TIDE_OK && i < test->logql_query_count; i++)
        err = check_logql_query(run, &test->logql_queries[i]);
    return err;
}

static enum tide_err run_test(struct run *run, Ruler__Files *rules)
{
    const char *tenant = tide_arena_printf(run->file->arena, "test-%zu", ++run->tests->count);
    enum tide_err err;

    if (tenant == NULL)
        return TIDE_ERR_NO_MEMORY;
    run->tenant = tide_slice_str(tenant);
    run->env.external_labels = run->test->external_labels;
    run->env.external_url = run->test->external_url;
    rules->tenant = tide_proto_bytes(run->tenant);
    err = tide__rule_set_make(&(struct tide__rule_set){.options.ignores_file_tenants = true}, rules,
                              NULL, &run->set, run->diag);
    if (err == TIDE_OK)
        err = make_groups(run);
    if (err == TIDE_OK)
        err = load_streams(run);
    if (err == TIDE_OK) {
        run->cursors = tide_mem_array(run->test->series_count + 1, sizeof(*run->cursors));
        err = run->cursors == NULL ? TIDE_ERR_NO_MEMORY : run_steps(run);
    }
    tide_mem_free(run->cursors);
    tide__outputs_deinit(&run->inputs);
    for (size_t i = 0; i < run->group_count; i++)
        tide__rule_group_state_deinit(&run->groups[i]);
    tide_mem_free(run->groups);
    tide__rule_set_deinit(&run->set);
    run->tests->failures += run->failed;
    return err;
}

/* Reads the rule files. Patterns that match none at all are an error: without its rules, a test
 * that expects no alert would always pass. */
static enum tide_err gather_rules(const struct tide__test_file *file, Ruler__Files *out,
                                  struct tide_diag *diag)
{
    const struct tide_ruler_settings settings = {.rule_files = file->rule_files,
                                                 .logql_files = file->logql_files,
                                                 .interval_ms = file->interval_ms};
    const enum tide_err err = tide__rule_files_gather(&settings, file->arena, out, diag);
    size_t logql_count = 0;

    for (size_t i = 0; i < out->n_files; i++)
        logql_count += out->files[i]->logql_text.len > 0;
    if (err == TIDE_OK && file->rule_files.count > 0 && out->n_files == logql_count)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "rule_files: no file matches \"%.*s\"",
                             TIDE_SLICE_ARGS(file->rule_files.list[0]));
    if (err == TIDE_OK && file->logql_files.count > 0 && logql_count == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "logql_rule_files: no file matches \"%.*s\"",
                             TIDE_SLICE_ARGS(file->logql_files.list[0]));
    return err;
}

enum tide_err tide_rule_tests_run(struct tide_rule_tests *tests, const char *path,
                                  struct tide_buf *report, struct tide_diag *diag)
{
    struct tide__test_file file = {.arena = NULL};
    struct tide_buf text = {0};
    struct tide_diag why = {{0}};
    Ruler__Files rules;
    enum tide_err err = tide_file_read(path, TEST_FILE_BYTES_MAX, &text, &why);

    if (err == TIDE_OK)
        err = tide__test_file_read(tide_buf_view(&text), path, &file, &why);
    if (err == TIDE_OK)
        err = gather_rules(&file, &rules, &why);
    if (err == TIDE_OK)
        tide_engine_set_subquery_step(tests->engine, file.interval_ms);
    for (size_t i = 0; err == TIDE_OK && i < file.test_count; i++) {
        struct run run = {
            .tests = tests,
            .file = &file,
            .test = &file.tests[i],
            .path = path,
            .number = i + 1,
            .env = {.engine = tests->engine,
                    .source = tests->source,
                    .logs = tests->logs,
                    .store = {.sink = tests->sink, .identity_seed = tests->identity_seed},
                    .timeout_ms = TIMEOUT_MS,
                    .whole = tests->whole},
            .report = report,
            .diag = &why};

        err = run_test(&run, &rules);
    }
    tide__test_file_deinit(&file);
    tide_buf_deinit(&text);
    if (err == TIDE_OK)
        return tide_buf_ok(report);
    return tide_diag_err(diag, err, "%s: %s", path,
                         why.text[0] == '\0' ? tide_err_text(err) : why.text);
}

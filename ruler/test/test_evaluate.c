/* Alerts whose data comes while they are evaluated, too late for them, or not at all after an
 * outage. */
#include "support_source.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "ruler_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/proto/proto.h"
#include "tide/signal/query_memory.h"

#define INTERVAL_MS INT64_C(10000)

/* Three rules: `M` fires while `m` has a sample in each interval, `N` does so for `n`, and `r`
 * records `m`. */
struct world {
    struct support_source *data;
    struct tide_source source;
    struct tide_push_sink sink;
    struct tide_query_limits whole;
    struct tide__rule_file file;
    struct tide_ruler_settings settings;
    struct tide_ruler ruler;
    struct tide__run run;
    int64_t eval_time_ns;
    int requests;
    int selections;
    int64_t coming_ms; /* A sample of `m` that comes after the next selection. 0: none. */
    struct tide_ingestion_delays delays;
    struct tide_query_budget budget;
    int64_t left_bytes; /* Each selection charges them, and does not give them back. */
    bool fails;
    /* This is the result of selections that reach back more than ten minutes, */
    enum tide_err old_err;
    int old_selections; /* and their number. */
    bool is_away;       /* Requests get no response. */
    int short_pushes;   /* So many pushes find no memory for their first sample. */
    int pushes;
};

static enum tide_err ask(void *context, const struct tide_source_request *source_request,
                         struct tide_query_limits *limits, struct tide_response_sink sink,
                         struct tide_diag *diag)
{
    struct world *w = context;
    const union tide_source_response answer = {.delays = w->delays};

    (void)limits;
    (void)diag;
    assert_int_equal(source_request->kind, TIDE_REQUEST_DELAYS);
    w->requests++;
    if (w->is_away)
        return TIDE_ERR_UNAVAILABLE;
    sink.take(sink.context, &answer);
    return TIDE_OK;
}

static enum tide_err select_series(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    struct world *w = context;
    const enum tide_err err = tide_query_memory_charge(
        &(struct tide_query_memory){.limits = limits}, (uint64_t)w->left_bytes);

    if (err != TIDE_OK || w->fails)
        return err == TIDE_OK ? TIDE_ERR_EXECUTION : err;
    if (w->old_err != TIDE_OK && select->maxt_ms - select->mint_ms > 600000) {
        w->old_selections++;
        return w->old_err;
    }
    if (w->coming_ms != 0 && ++w->selections == 2)
        support_series_append(support_source_series(w->data, "m"), w->coming_ms, 1);
    return w->data->source.select(w->data->source.context, select, limits, out, diag);
}

static struct tide_routing routing(void *context)
{
    (void)context;
    return tide_routing_initial(1);
}

static void push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                 void *done_context)
{
    static const struct tide_push_reject reject = {0, TIDE_ERR_MEMORY_SHORT};
    struct world *w = context;
    const struct tide_push_result result = {
        .err = TIDE_OK, .rejects = &reject, .reject_count = w->pushes++ < w->short_pushes};

    (void)shard;
    tide_buf_deinit(bytes);
    done(done_context, &result);
}

static enum tide_err list_nothing(void *, struct tide_slice, tide_kv_sink, void *,
                                  struct tide_diag *)
{
    return TIDE_OK;
}

static int setup(void **state)
{
    static const struct tide_kv kv = {.list = list_nothing};
    static struct world w;
    const struct tide__rule_defaults defaults = {
        .tenant = TIDE_SLICE("t"), .file = TIDE_SLICE("f"), .interval_ms = INTERVAL_MS};
    const struct tide_slice text =
        TIDE_SLICE("groups: [{name: g, rules: [{alert: M, expr: 'count_over_time(m[10s])'},"
                   " {alert: N, expr: 'count_over_time(n[10s])'}, {record: r, expr: m}]}]");

    w = (struct world){.data = support_source_new()};
    w.source = (struct tide_source){.context = &w, .select = select_series, .request = ask};
    w.sink = (struct tide_push_sink){.context = &w, .routing = routing, .push = push};
    w.settings.wait_ms = 10000;
    w.ruler.settings = &w.settings;
    w.ruler.id = 1;
    w.ruler.options.kv = &kv;
    pthread_mutex_init(&w.ruler.lock, NULL);
    pthread_cond_init(&w.ruler.idle, NULL);
    w.ruler.environment =
        (struct tide__eval_context){.source = &w.source,
                                    .store = {.sink = &w.sink, .identity_seed = 1},
                                    .timeout_ms = 60000,
                                    .budget = &w.budget,
                                    .whole = &w.whole,
                                    .ruler = &w.ruler};
    assert_int_equal(
        tide_engine_new(&(struct tide_engine_options){.threads = 1}, &w.ruler.environment.engine),
        TIDE_OK);
    assert_int_equal(tide__rule_file_read(text, &defaults, &w.file, NULL), TIDE_OK);
    assert_int_equal(tide__rule_group_state_init(&w.run.state, w.file.groups), TIDE_OK);
    w.eval_time_ns = tide__rule_group_eval_time(w.file.groups, tide_clock_wall_ms() * 1000000);
    *state = &w;
    return 0;
}

static int teardown(void **state)
{
    struct world *w = *state;

    tide__rule_group_state_deinit(&w->run.state);
    tide__rule_file_deinit(&w->file);
    tide_map_clear(&w->ruler.delays, tide__tenant_delays_free);
    tide__rule_set_deinit(&w->ruler.set);
    pthread_mutex_destroy(&w->ruler.lock);
    pthread_cond_destroy(&w->ruler.idle);
    tide_engine_free(w->ruler.environment.engine);
    support_source_free(w->data);
    return 0;
}

static void evaluate(struct world *w, int64_t eval_time_ns)
{
    assert_int_equal(
        tide__rule_group_evaluate(&w->run.state, &w->ruler.environment, eval_time_ns, NULL),
        TIDE_OK);
}

/* Without the sample that comes during the evaluation, the alert would end, and begin again
 * later. */
static void test_evaluate__alerts_change_with_data_of_one_instant(void **state)
{
    struct world *w = *state;
    const int64_t before_ns = w->eval_time_ns - INTERVAL_MS * 1000000;
    const struct tide__alerts *alerts = &w->run.state.rules[0].alerts;

    support_series_append(support_source_series(w->data, "m"), before_ns / 1000000, 1);
    evaluate(w, before_ns);
    assert_int_equal(alerts->count, 1);
    w->coming_ms = w->eval_time_ns / 1000000;
    assert_int_equal(
        tide__rule_group_evaluate(&w->run.state, &w->ruler.environment, w->eval_time_ns, NULL),
        TIDE_OK);
    assert_int_equal(alerts->count, 1);
    assert_int_equal(alerts->list[0].state, TIDE__ALERT_FIRING);
    assert_int_equal(alerts->list[0].active_ns, before_ns);
}

static void test_input_wait__groups_wait_for_usual_delays_within_the_limit(void **state)
{
    struct world *w = *state;
    bool *is_incomplete = &w->ruler.environment.is_incomplete;
    struct tide__group *group = w->file.groups;

    w->delays.usual = 1 | 1 << 5 | (uint64_t)1 << 40;
    assert_int_equal(tide__ingestion_wait_ms(&w->ruler, group, is_incomplete), 6 * TIDE_DELAY_MS);
    support_series_append(support_source_series(w->data, "m"), w->eval_time_ns / 1000000, 1);
    evaluate(w, w->eval_time_ns);
    assert_true(tide_labels_get(w->run.state.rules[0].alerts.list[0].annotations,
                                TIDE_SLICE("incomplete_data"))
                    .len > 0);
    group->offset_ms = 30000;
    assert_int_equal(tide__ingestion_wait_ms(&w->ruler, group, is_incomplete), 0);
    assert_false(*is_incomplete);
    group->offset_ms = 1000;
    group->reads_logs = true;
    assert_int_equal(tide__ingestion_wait_ms(&w->ruler, group, is_incomplete), 9000);
}

static void test_input_wait__groups_wait_for_the_span_metrics_that_they_read(void **state)
{
    const struct tide_limits_table table = {.others.span_metrics_interval_ms = 15000};
    struct world *w = *state;
    struct tide__group *group = w->file.groups;
    bool is_incomplete;

    assert_int_equal(tide_limits_new(&w->ruler.options.tenant_limits), TIDE_OK);
    assert_int_equal(tide_limits_set(w->ruler.options.tenant_limits, &table), TIDE_OK);
    assert_int_equal(tide__ingestion_wait_ms(&w->ruler, group, &is_incomplete), 0);
    group->rules[0].expr = TIDE_SLICE("rate(traces_spanmetrics_calls_total[1m])");
    assert_int_equal(tide__ingestion_wait_ms(&w->ruler, group, &is_incomplete), 15000);
    tide_limits_free(w->ruler.options.tenant_limits);
}

static void test_input_wait__silent_shards_delay_one_group_only(void **state)
{
    struct world *w = *state;
    bool is_incomplete;

    w->is_away = true;
    for (int i = 0; i < 100; i++)
        assert_int_equal(tide__ingestion_wait_ms(&w->ruler, w->file.groups, &is_incomplete), 0);
    assert_int_equal(w->requests, 1);
}

/* A scraper that is behind, and has stood still for an hour if *context says so. */
static bool are_pending(void *context, struct tide_slice tenant, int64_t until_ms,
                        int64_t patience_ms, bool *is_stalled)
{
    (void)tenant, (void)until_ms;
    *is_stalled = *(const bool *)context && patience_ms < 3600000;
    return !*is_stalled;
}

static enum tide__samples samples_after(struct world *w, int64_t waited_ms)
{
    return tide__samples_check(&w->ruler, w->file.groups, w->eval_time_ns, waited_ms);
}

static void test_input_wait__the_wait_for_scrapers_is_bounded(void **state)
{
    struct world *w = *state;
    bool stands_still = false;

    w->ruler.options.scrapers = (struct tide_ruler_scrapers){&stands_still, are_pending};
    w->settings.scraper_wait_ms = 3600000;
    /* Until now, the ruler has not seen that the shards are available. */
    assert_int_equal(samples_after(w, 7200000), TIDE__SAMPLES_PENDING);
    w->settings.scraper_wait_ms = 10;
    tide_clock_sleep_ms(20);
    assert_int_equal(samples_after(w, 9), TIDE__SAMPLES_PENDING);
    assert_int_equal(samples_after(w, 10), TIDE__SAMPLES_LATE);
    stands_still = true;
    assert_int_equal(samples_after(w, 0), TIDE__SAMPLES_LATE);
    w->settings.wait_ms = 0;
    assert_int_equal(samples_after(w, 0), TIDE__SAMPLES_WRITTEN);
}

static void test_input_wait__an_outage_does_not_use_up_the_wait_for_scrapers(void **state)
{
    struct world *w = *state;
    bool stands_still = true;

    w->ruler.options.scrapers = (struct tide_ruler_scrapers){&stands_still, are_pending};
    w->settings.scraper_wait_ms = 1;
    w->is_away = true;
    assert_int_equal(samples_after(w, 0), TIDE__SAMPLES_PENDING);
    tide_clock_sleep_ms(5);
    assert_int_equal(samples_after(w, 600000), TIDE__SAMPLES_PENDING);
    w->file.groups->partial_strategy = TIDE__PARTIAL_WARN;
    assert_int_equal(samples_after(w, 0), TIDE__SAMPLES_LATE);
}

/* The times are relative to the evaluation, which is due now. */
static enum tide__samples samples_with(struct world *w, int64_t arrived_ms, int64_t newest_ms)
{
    const int64_t now_ms = tide_clock_wall_ms();

    tide_map_clear(&w->ruler.delays, tide__tenant_delays_free);
    w->eval_time_ns = now_ms * 1000000;
    w->delays.arrived_ms = now_ms + arrived_ms;
    w->delays.newest_ms = now_ms + newest_ms;
    return samples_after(w, 0);
}

static void test_input_wait__groups_wait_while_all_clients_are_behind(void **state)
{
    /* Minutes in the place of seconds make the test independent of the machine's speed. */
    enum { MINUTE_MS = 60000, WAIT_MS = 10 * MINUTE_MS, MAX_MS = 300 * MINUTE_MS };
    struct world *w = *state;

    w->settings.wait_ms = WAIT_MS;
    w->settings.scraper_wait_ms = MAX_MS;
    assert_int_equal(samples_after(w, 0), TIDE__SAMPLES_WRITTEN); /* Nothing has ever arrived. */
    assert_int_equal(samples_with(w, 0, -WAIT_MS), TIDE__SAMPLES_WRITTEN);
    assert_int_equal(samples_with(w, 0, -WAIT_MS - 1), TIDE__SAMPLES_BEHIND);
    /* They have fallen silent. */
    assert_int_equal(samples_with(w, -WAIT_MS - 1, -3 * WAIT_MS), TIDE__SAMPLES_WRITTEN);
    /* They are still behind, but pass the time of the evaluation. */
    assert_int_equal(samples_with(w, 3 * WAIT_MS, WAIT_MS - 1), TIDE__SAMPLES_BEHIND);
    assert_int_equal(samples_with(w, 3 * WAIT_MS, WAIT_MS), TIDE__SAMPLES_WRITTEN);
    /* They send old data. */
    assert_int_equal(samples_with(w, 0, -MAX_MS), TIDE__SAMPLES_BEHIND);
    assert_int_equal(samples_with(w, 0, -MAX_MS - 1), TIDE__SAMPLES_WRITTEN);
    /* One is on time, and a lack of memory holds up another. */
    w->delays.slowest_ms = tide_clock_wall_ms() - MINUTE_MS;
    assert_int_equal(samples_with(w, 0, 0), TIDE__SAMPLES_BEHIND);
    w->delays.slowest_ms += WAIT_MS;
    assert_int_equal(samples_with(w, 0, 0), TIDE__SAMPLES_WRITTEN);
    /* The wait is bounded, and lines are not held up by samples. */
    assert_int_equal(samples_with(w, 0, -2 * WAIT_MS), TIDE__SAMPLES_BEHIND);
    assert_int_equal(samples_after(w, MAX_MS), TIDE__SAMPLES_LATE);
    w->file.groups->reads_logs = true;
    assert_int_equal(samples_after(w, 0), TIDE__SAMPLES_WRITTEN);
    w->file.groups->reads_logs = false;
    w->file.groups->offset_ms = 4 * WAIT_MS;
    assert_int_equal(samples_with(w, 0, -2 * WAIT_MS), TIDE__SAMPLES_WRITTEN);
}

static void test_outputs__a_result_that_may_be_stored_later_is_sent_again(void **state)
{
    struct world *w = *state;
    int usual_pushes;

    support_series_append(support_source_series(w->data, "m"), w->eval_time_ns / 1000000, 1);
    support_series_append(support_source_series(w->data, "m"),
                          w->eval_time_ns / 1000000 + INTERVAL_MS, 1);
    evaluate(w, w->eval_time_ns);
    usual_pushes = w->pushes;
    w->pushes = 0;
    w->short_pushes = 1;
    evaluate(w, w->eval_time_ns + INTERVAL_MS * 1000000);
    assert_int_equal(w->pushes, usual_pushes + 1);
}

static void test_alerts__a_firing_one_is_prolonged_at_half_of_its_time(void **state)
{
    struct tide__alert alert = {.state = TIDE__ALERT_FIRING, .sent_ns = 1, .valid_ns = 400};

    (void)state;
    assert_false(tide__alert_prolong(&alert, 199, 100));
    assert_true(tide__alert_prolong(&alert, 200, 100));
    assert_int_equal(alert.valid_ns, 600);
    alert.sent_ns = 0; /* A reload does that. */
    assert_true(tide__alert_prolong(&alert, 400, 100));
    assert_false(tide__alert_prolong(&alert, 801 + TIDE__ORPHAN_AGE_NS_MAX, 100));
    alert.state = TIDE__ALERT_INACTIVE;
    assert_false(tide__alert_prolong(&alert, 600, 100));
}

/* ---- Outages ---- */

#define OUTAGE 100 /* Its length in intervals. */
#define GRACE 30

/* Returns the time of an evaluation. The outage begins after evaluation 0. */
static int64_t time_of(const struct world *w, int step)
{
    return w->eval_time_ns / 1000000 + step * INTERVAL_MS;
}

static void send_samples(struct world *w, const char *series, int first, int last, double value)
{
    for (int i = first; i <= last; i++)
        support_series_append(support_source_series(w->data, series), time_of(w, i), value);
}

/* Runs the evaluations up to this one. Returns the state of the first alert of rule 0. */
static enum tide__alert_state evaluate_until(struct world *w, int step)
{
    const struct tide__alerts *alerts = &w->run.state.rules[0].alerts;

    while (w->run.state.eval_time_ns / 1000000 < time_of(w, step))
        assert_int_equal(
            tide__rule_group_evaluate(&w->run.state, &w->ruler.environment,
                                      w->run.state.eval_time_ns + INTERVAL_MS * 1000000, NULL),
            TIDE_OK);
    return alerts->count == 0 ? TIDE__ALERT_INACTIVE : alerts->list[0].state;
}

/* Runs evaluation 0 of the first group of a rule file, and records the outage after it. */
static void begin_outage(struct world *w, const char *text)
{
    Ruler__Files__File file = RULER__FILES__FILE__INIT, *list = &file;
    Ruler__Files files = RULER__FILES__INIT;

    file.path = files.tenant = tide_proto_bytes(TIDE_SLICE("t"));
    file.text = tide_proto_bytes(tide_slice_str(text));
    files.files = &list;
    files.n_files = 1;
    files.interval_ms = INTERVAL_MS;
    assert_int_equal(
        tide__rule_set_make(&(struct tide__rule_set){0}, &files, NULL, &w->ruler.set, NULL),
        TIDE_OK);
    tide__rule_group_state_deinit(&w->run.state);
    assert_int_equal(tide__rule_group_state_init(&w->run.state, w->ruler.set.groups[0]), TIDE_OK);
    w->settings.grace_ms = GRACE * INTERVAL_MS;
    w->run.state.eval_time_ns = time_of(w, -1) * 1000000;
    (void)evaluate_until(w, 0);
    tide__outage_note(&w->run.state, INT64_MAX, time_of(w, OUTAGE));
}

/* Another sender is back at once. A second outage does not count towards the wait. */
static void test_outage__alerts_wait_for_a_sender_that_is_away(void **state)
{
    struct world *w = *state;

    send_samples(w, "m{job=\"away\"}", -5, 0, 1);
    send_samples(w, "m{job=\"back\"}", -5, 2 * OUTAGE, 1);
    begin_outage(w, "groups: [{name: g, rules: [{alert: A, expr: 'count(m) < 2'}]}]");
    assert_int_equal(evaluate_until(w, OUTAGE + 5), TIDE__ALERT_INACTIVE);
    tide__outage_note(&w->run.state, INT64_MAX, time_of(w, OUTAGE + 6));
    assert_int_equal(evaluate_until(w, OUTAGE + 1 + GRACE - 1), TIDE__ALERT_INACTIVE);
    assert_int_equal(evaluate_until(w, OUTAGE + 1 + GRACE), TIDE__ALERT_FIRING);
}

/* The samples of the outage never come. A series that had ended before it does not count. */
static void test_outage__alerts_go_on_when_senders_have_caught_up(void **state)
{
    struct world *w = *state;

    send_samples(w, "m{job=\"ended\"}", -20, -10, 0);
    for (int i = -5; i <= OUTAGE + 1; i = i == 0 ? OUTAGE : i + 1)
        send_samples(w, "m", i, i, i);
    send_samples(w, "m", OUTAGE + 2, OUTAGE + 5, OUTAGE + 1);
    begin_outage(w, "groups: [{name: g, rules: [{alert: A, expr: 'idelta(m[25s]) > 0'}]}]");
    assert_int_equal(evaluate_until(w, OUTAGE + 1), TIDE__ALERT_FIRING);
    assert_int_equal(w->run.state.rules[0].alerts.list[0].active_ns, time_of(w, 0) * 1000000);
    assert_int_equal(evaluate_until(w, OUTAGE + 2), TIDE__ALERT_INACTIVE);
}

/* The other group has ended its series, and needs an interval to see that the sender is back. */
static void test_outage__alerts_wait_for_the_input_of_recording_rules(void **state)
{
    struct world *w = *state;

    send_samples(w, "m", -5, 0, 1);
    send_samples(w, "m", OUTAGE + 10, OUTAGE + 20, 1);
    send_samples(w, "r", -5, 3, 1);
    send_samples(w, "r", 4, 4, tide_value(TIDE_STALE_BITS));
    begin_outage(w, "groups: [{name: a, rules: [{alert: A, expr: r}]},"
                    " {name: b, rules: [{record: r, expr: 'm > 0'}]}]");
    assert_int_equal(evaluate_until(w, OUTAGE + 11), TIDE__ALERT_FIRING);
    assert_int_equal(evaluate_until(w, OUTAGE + 12), TIDE__ALERT_INACTIVE);
}

/* Pod 2 of service b ends in the outage. Later, the value of service a rises from 1 to 9. */
static void test_outage__only_changes_that_missing_samples_explain_are_held(void **state)
{
    static const struct {
        const char *expr;
        size_t firing; /* At the end. */
    } cases[] = {
        /* Alerts that begin or end because of service a. */
        {"m > 5", 1},
        {"m{service=\"a\"} < 5", 0},
        {"max(m) > 5", 1},
        {"5 < sum(m) * 2 / (1 + 1)", 1},
        {"count(m == 9) > 0", 1},
        {"sum(increase(m[5m])) > 1", 1},
        {"avg by (service) (m) > 5", 1},
        {"avg without (pod) (m) > 5", 1},
        {"m / on (service) group_left count by (service) (m) > 5", 1},
        {"label_replace(avg_over_time(m[20s]), \"pod\", \"x$1\", \"pod\", \"(.*)\") > 5", 1},
        {"m > 5 or absent(m{pod=\"2\"})", 1},
        {"absent(m > 5)", 0},
        {"abs(r) > 5", 1},
        {"avg(r{service=\"a\"}) > 5", 1},
        {"max(abs(m)) > 5", 1},
        {"max(m) > 10 * (1 - 0.5)", 1},
        {"min(-m) < -5", 1},
        {"sum(m > bool 5) > 0", 1},
        {"sum(m * on (service) group_left group by (service) (m)) > 5", 1},
        /* The alert of pod 2 stays, beside that of pod 1. */
        {"m < 5", 2},
        {"label_replace(m, \"pod\", \"x$1\", \"pod\", \"(.*)\") < 5", 2},
        /* Alerts that would begin because of pod 2. */
        {"absent(m{pod=\"2\"})", 0},
        {"count(m) < 3", 0},
        {"sum by (service) (m{service=\"b\"}) < 2", 0},
        {"r{service=\"b\"} < 2", 0},
        {"avg(m) > 4", 0},
        {"time() - timestamp(m) > 30", 0},
        {"m{pod=\"1\"} unless on (service) m{pod=\"2\"}", 0},
        {"3 - count(m) > 0", 0},
        {"(sum(m{pod=\"2\"}) or vector(0)) == 0", 0},
        {"-count(m) > -3", 0},
        {"count(m) * -1 > -3", 0},
        {"(count(m) < bool 3) == 1", 0},
        {"count(m) + count(m) < 6", 0},
        {"count_over_time(m{pod=\"2\"}[1h:10s]) > 10", 0},
        /* Alerts that would end because of it. */
        {"count(m) > 2", 1},
        {"r == 2", 1},
        {"m{pod=\"1\"} and on (service) m{pod=\"2\"}", 1},
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct world *w = *state;
        size_t firing = 0;
        char text[512];

        send_samples(w, "m{pod=\"0\",service=\"a\"}", -5, OUTAGE + 5, 1);
        send_samples(w, "m{pod=\"0\",service=\"a\"}", OUTAGE + 6, OUTAGE + 10, 9);
        send_samples(w, "m{pod=\"1\",service=\"b\"}", -5, OUTAGE + 10, 1);
        send_samples(w, "m{pod=\"2\",service=\"b\"}", -5, 0, 1);
        for (int k = -5; k <= OUTAGE + 10; k++) {
            send_samples(w, "r{service=\"a\"}", k, k, k <= OUTAGE + 5 ? 1 : 9);
            send_samples(w, "r{service=\"b\"}", k, k, k < 30 ? 2 : 1);
        }
        (void)snprintf(text, sizeof(text),
                       "groups: [{name: a, rules: [{alert: A, expr: '%s', labels: {team: t, "
                       "service: '{{ $labels.service }}'}}]},"
                       " {name: b, rules: [{record: r, expr: 'sum by (service) (m)'}]}]",
                       cases[i].expr);
        begin_outage(w, text);
        (void)evaluate_until(w, OUTAGE + 10);
        for (size_t k = 0; k < w->run.state.rules[0].alerts.count; k++)
            firing += w->run.state.rules[0].alerts.list[k].state == TIDE__ALERT_FIRING;
        if (firing != cases[i].firing)
            fail_msg("%s: %zu alerts fire", cases[i].expr, firing);
        teardown(state);
        setup(state);
    }
}

/* The last value of the series that is away keeps the first alert pending, but not the second. */
static void test_outage__an_old_value_does_not_make_an_alert_fire(void **state)
{
    struct world *w = *state;

    send_samples(w, "m{job=\"away\"}", -5, 0, 1);
    send_samples(w, "m{job=\"back\"}", OUTAGE, OUTAGE + 10, 9);
    begin_outage(w, "groups: [{name: g, rules: [{alert: A, expr: 'm == 1', for: 1m},"
                    " {alert: B, expr: 'max(m) > 5', for: 1m}]}]");
    assert_int_equal(evaluate_until(w, OUTAGE + 6), TIDE__ALERT_PENDING);
    assert_int_equal(w->run.state.rules[1].alerts.list[0].state, TIDE__ALERT_FIRING);
}

static void test_outage__each_of_several_outages_has_its_series(void **state)
{
    struct world *w = *state;
    struct tide_buf stored = {0};

    send_samples(w, "m{job=\"away\"}", -5, 0, 1);
    send_samples(w, "m{job=\"back\"}", -5, 0, 1);
    send_samples(w, "m{job=\"back\"}", OUTAGE + 8, OUTAGE + 10, 1);
    send_samples(w, "m{job=\"new\"}", OUTAGE + 8, OUTAGE + 10, 1);
    send_samples(w, "m{job=\"stopped\"}", OUTAGE, OUTAGE + 3, 1);
    begin_outage(w, "groups: [{name: g, rules: [{alert: A, expr: m}]}]");
    (void)evaluate_until(w, OUTAGE + 10);
    tide__outage_note(&w->run.state, INT64_MAX, time_of(w, 2 * OUTAGE));
    assert_int_equal(tide__rule_group_write(&w->run.state, true, &stored), TIDE_OK);
    assert_int_equal(tide__rule_group_read(&w->run.state, tide_buf_view(&stored)), TIDE_OK);
    tide_buf_deinit(&stored);
    (void)evaluate_until(w, 2 * OUTAGE + 5);
    assert_int_equal(w->run.state.rules[0].alerts.count, 4);
    for (size_t k = 0; k < 4; k++)
        assert_int_equal(w->run.state.rules[0].alerts.list[k].state,
                         k < 3 ? TIDE__ALERT_FIRING : TIDE__ALERT_INACTIVE);
}

/* The samples are two minutes late, so they stop long before the outage. */
static void test_outage__alerts_wait_for_senders_within_the_query_offset(void **state)
{
    struct world *w = *state;

    send_samples(w, "m", -30, -12, 1);
    begin_outage(w, "groups: [{name: g, query_offset: 3m, rules: [{alert: A, expr: m}]}]");
    assert_int_equal(evaluate_until(w, OUTAGE + GRACE - 1), TIDE__ALERT_FIRING);
    assert_int_equal(evaluate_until(w, OUTAGE + GRACE), TIDE__ALERT_INACTIVE);
}

/* Tries evaluation 1, in which A would resolve and B begin, while old samples cannot be read. The
 * query of a rule needs none, so it works without the object store. */
static void fail_lag_check(struct world *w)
{
    send_samples(w, "m", 0, 0, 1);
    send_samples(w, "m", 1, 1, 9);
    begin_outage(w, "groups: [{name: g, rules: [{alert: A, expr: 'm + m + m < 5'},"
                    " {alert: B, expr: 'm > 5'}]}]");
    w->old_err = TIDE_ERR_UNAVAILABLE;
    assert_int_equal(tide__rule_group_evaluate(&w->run.state, &w->ruler.environment,
                                               time_of(w, 1) * 1000000, NULL),
                     TIDE_ERR_UNAVAILABLE);
    assert_int_equal(w->run.state.rules[0].alerts.list[0].state, TIDE__ALERT_FIRING);
    assert_int_equal(w->run.state.rules[1].alerts.count, 1);
    assert_int_equal(w->old_selections, 1);
}

static void test_outage__a_failed_read_is_retried(void **state)
{
    struct world *w = *state;

    fail_lag_check(w);
    w->old_err = TIDE_OK;
    assert_int_equal(evaluate_until(w, 1), TIDE__ALERT_INACTIVE);
}

static void test_outage__all_series_may_lag_after_a_failed_retry(void **state)
{
    struct world *w = *state;

    fail_lag_check(w);
    assert_int_equal(evaluate_until(w, 1), TIDE__ALERT_FIRING);
    assert_int_equal(w->old_selections, 2);
    assert_int_equal(evaluate_until(w, 2), TIDE__ALERT_FIRING);
    assert_int_equal(w->old_selections, 3);
}

/* Each evaluation takes two intervals. */
static void test_outage__a_group_that_is_always_slow_does_not_wait_for_ever(void **state)
{
    struct world *w = *state;

    send_samples(w, "m", -5, OUTAGE + 1, 1);
    begin_outage(w, "groups: [{name: g, rules: [{alert: A, expr: m}]}]");
    w->run.state.evaluator = w->ruler.id;
    for (int i = OUTAGE; i < OUTAGE + GRACE + 5; i++) {
        (void)evaluate_until(w, i);
        w->run.tried_ns = tide_clock_mono_ns() - 2 * INTERVAL_MS * 1000000;
        tide__outage_detect(&w->ruler, &w->run, INTERVAL_MS * 1000000, time_of(w, i + 2) * 1000000);
    }
    assert_int_equal(evaluate_until(w, OUTAGE + GRACE + 5), TIDE__ALERT_INACTIVE);
}

/* Another ruler has evaluated the group a minute ago. */
static void test_outage__a_handover_is_none_if_the_store_was_available(void **state)
{
    struct world *w = *state;
    const int64_t now_ms = time_of(w, 6);
    const struct tide__time_range available[] = {
        {time_of(w, -1), now_ms}, {time_of(w, 1), now_ms}, {time_of(w, -1), time_of(w, 1)}, {0, 0}};

    w->run.state.eval_time_ns = w->run.state.evaluated_ns = w->eval_time_ns;
    w->run.state.loaded_ms = now_ms;
    for (size_t i = 0; i < sizeof(available) / sizeof(available[0]); i++) {
        w->run.tried_ns = tide_clock_mono_ns();
        w->run.state.outage_count = 0;
        w->ruler.available = available[i];
        tide__outage_detect(&w->ruler, &w->run, 5 * INTERVAL_MS * 1000000, now_ms * 1000000);
        assert_int_equal(w->run.state.outage_count, i > 0);
    }
}

/* The ruler lost the group in a conflict long ago. That attempt has not lasted until now. */
static void test_outage__a_group_that_comes_back_has_not_stalled(void **state)
{
    struct world *w = *state;
    struct tide__run *runs = &w->run;

    begin_outage(w, "groups: [{name: g, rules: [{alert: A, expr: m}]}]");
    w->ruler.runs = &runs;
    w->ruler.options.evaluates = true;
    for (uint64_t was_owned = 0; was_owned < 2; was_owned++) {
        w->run.failures = 1;
        tide__ruler_assign_groups(&w->ruler);
        assert_int_equal(w->run.failures, was_owned);
    }
    w->ruler.runs = NULL;
}

/* Or after a while no rule could be evaluated any more. */
static void test_evaluate__no_query_keeps_memory(void **state)
{
    struct world *w = *state;

    w->left_bytes = 1000;
    evaluate(w, w->eval_time_ns - INTERVAL_MS * 1000000);
    assert_int_equal(w->budget.memory_bytes, 0);
    w->fails = true;
    evaluate(w, w->eval_time_ns);
    assert_int_equal(w->budget.memory_bytes, 0);
}

/* A group whose queries lack memory because of others is evaluated again later. But it does not
 * wait for ever. */
static void test_evaluate__a_rule_waits_for_the_memory_of_others(void **state)
{
    struct world *w = *state;
    struct tide__eval_context *env = &w->ruler.environment;
    const struct tide__rule_state *rule = &w->run.state.rules[2];

    w->left_bytes = 60 << 20;
    w->budget.memory_bytes_max = env->memory_bytes_max = 100 << 20;
    w->budget.memory_bytes = 50 << 20;
    env->waits_for_memory = true;
    assert_int_equal(tide__rule_group_evaluate(&w->run.state, env, w->eval_time_ns, NULL),
                     TIDE_ERR_MEMORY_SHORT);
    env->waits_for_memory = false;
    evaluate(w, w->eval_time_ns);
    assert_string_not_equal(rule->error, "");
    env->waits_for_memory = true;
    w->budget.memory_bytes = 0;
    evaluate(w, w->eval_time_ns + INTERVAL_MS * 1000000);
    assert_string_equal(rule->error, "");
    w->left_bytes = 110 << 20; /* More than a rule may use at all. */
    evaluate(w, w->eval_time_ns + 2 * INTERVAL_MS * 1000000);
    assert_string_not_equal(rule->error, "");
}

/* Their alerts would be later and later. */
static void test_evaluate__groups_that_always_wait_leave_moments_out(void **state)
{
    struct world *w = *state;
    const int64_t now_ns = w->eval_time_ns + 100 * INTERVAL_MS * 1000000;

    w->run.state.took_ns = 1000000;
    w->run.failures = 20;
    w->run.tried_ns = tide_clock_mono_ns() - 2 * INTERVAL_MS * 1000000;
    w->run.state.eval_time_ns = w->eval_time_ns;
    tide__run_skip_missed(&w->run, now_ns);
    assert_int_equal(w->run.state.eval_time_ns, w->eval_time_ns);
    for (int i = 0; i < 20; i++)
        tide__run_skip_missed(&w->run, now_ns);
    assert_int_equal(w->run.state.eval_time_ns, now_ns - INTERVAL_MS * 1000000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_evaluate__alerts_change_with_data_of_one_instant,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            test_input_wait__groups_wait_for_usual_delays_within_the_limit, setup, teardown),
        cmocka_unit_test_setup_teardown(
            test_outputs__a_result_that_may_be_stored_later_is_sent_again, setup, teardown),
        cmocka_unit_test_setup_teardown(test_input_wait__groups_wait_while_all_clients_are_behind,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            test_input_wait__groups_wait_for_the_span_metrics_that_they_read, setup, teardown),
        cmocka_unit_test_setup_teardown(test_input_wait__silent_shards_delay_one_group_only, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_input_wait__the_wait_for_scrapers_is_bounded, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            test_input_wait__an_outage_does_not_use_up_the_wait_for_scrapers, setup, teardown),
        cmocka_unit_test_setup_teardown(test_alerts__a_firing_one_is_prolonged_at_half_of_its_time,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_outage__alerts_wait_for_a_sender_that_is_away, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_outage__alerts_go_on_when_senders_have_caught_up,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_outage__alerts_wait_for_the_input_of_recording_rules,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            test_outage__only_changes_that_missing_samples_explain_are_held, setup, teardown),
        cmocka_unit_test_setup_teardown(test_outage__an_old_value_does_not_make_an_alert_fire,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_outage__each_of_several_outages_has_its_series, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            test_outage__alerts_wait_for_senders_within_the_query_offset, setup, teardown),
        cmocka_unit_test_setup_teardown(test_outage__a_failed_read_is_retried, setup, teardown),
        cmocka_unit_test_setup_teardown(test_outage__all_series_may_lag_after_a_failed_retry, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            test_outage__a_group_that_is_always_slow_does_not_wait_for_ever, setup, teardown),
        cmocka_unit_test_setup_teardown(test_outage__a_handover_is_none_if_the_store_was_available,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_outage__a_group_that_comes_back_has_not_stalled, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_evaluate__no_query_keeps_memory, setup, teardown),
        cmocka_unit_test_setup_teardown(test_evaluate__a_rule_waits_for_the_memory_of_others, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_evaluate__groups_that_always_wait_leave_moments_out,
                                        setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

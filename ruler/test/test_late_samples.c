/* Alerts whose data comes while they are evaluated, or too late for them. */
#include "support_source.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "ruler_private.h"

#include "tide/base/clock.h"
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
    uint64_t place;
    int64_t coming_ms; /* A sample of `m` that comes before the next request. 0: none. */
    uint64_t delays;
    size_t pushes;
    struct tide_query_budget budget;
    int64_t left_bytes; /* Each selection charges them, and does not give them back. */
    bool fails;
    bool has_result; /* The store has another value for the first sample of each push. */
    bool is_away;    /* Requests get no response. */
};

static enum tide_err ask(void *context, const struct tide_source_request *source_request,
                         struct tide_query_limits *limits, struct tide_response_sink sink,
                         struct tide_diag *diag)
{
    struct world *w = context;
    const struct tide_late_samples late = {tide_late_metric(TIDE_SLICE("m")), w->coming_ms,
                                           w->coming_ms, true};
    const union tide_source_response answer = {.arrivals = {.memory = 1,
                                                            .place = ++w->place,
                                                            .delays = w->delays,
                                                            .late = &late,
                                                            .late_count = w->coming_ms != 0}};

    (void)limits;
    (void)diag;
    assert_int_equal(source_request->kind, TIDE_REQUEST_ARRIVALS);
    if (w->is_away)
        return TIDE_ERR_UNAVAILABLE;
    if (w->coming_ms != 0)
        support_series_append(support_source_series(w->data, "m"), w->coming_ms, 1);
    w->coming_ms = 0;
    sink.take(sink.context, &answer);
    return TIDE_OK;
}

static enum tide_err select_series(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    const struct world *w = context;
    const enum tide_err err = tide_query_memory_charge(
        &(struct tide_query_memory){.limits = limits}, (uint64_t)w->left_bytes);

    if (err != TIDE_OK || w->fails)
        return err == TIDE_OK ? TIDE_ERR_EXECUTION : err;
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
    struct world *w = context;
    const struct tide_push_reject reject = {0, TIDE_ERR_DUPLICATE_TIMESTAMP};
    const struct tide_push_result result = {.rejects = &reject, .reject_count = w->has_result};

    (void)shard;
    w->pushes++;
    tide_buf_deinit(bytes);
    done(done_context, &result);
}

static int setup(void **state)
{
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
    pthread_mutex_init(&w.ruler.lock, NULL);
    pthread_cond_init(&w.ruler.idle, NULL);
    w.ruler.environment = (struct tide__eval_context){.source = &w.source,
                                                      .store = {&w.sink, 1},
                                                      .timeout_ms = 60000,
                                                      .budget = &w.budget,
                                                      .whole = &w.whole,
                                                      .has_new_samples = tide__run_has_new_samples,
                                                      .has_new_samples_context = &w.run};
    assert_int_equal(
        tide_engine_new(&(struct tide_engine_options){.threads = 1}, &w.ruler.environment.engine),
        TIDE_OK);
    assert_int_equal(tide__rule_file_read(text, &defaults, &w.file, NULL), TIDE_OK);
    assert_int_equal(tide__rule_group_state_init(&w.run.state, w.file.groups), TIDE_OK);
    assert_int_equal(tide__arrival_trackers_new(&w.ruler.trackers), TIDE_OK);
    w.run.tracker = tide__arrival_tracker_of(w.ruler.trackers, TIDE_SLICE("t"));
    w.eval_time_ns = tide__rule_group_eval_time(w.file.groups, tide_clock_wall_ms() * 1000000);
    *state = &w;
    return 0;
}

static int teardown(void **state)
{
    struct world *w = *state;

    tide__rule_group_state_deinit(&w->run.state);
    tide__rule_file_deinit(&w->file);
    tide__arrival_trackers_free(w->ruler.trackers);
    tide__rule_set_deinit(&w->ruler.set);
    pthread_mutex_destroy(&w->ruler.lock);
    pthread_cond_destroy(&w->ruler.idle);
    tide_engine_free(w->ruler.environment.engine);
    support_source_free(w->data);
    return 0;
}

static void evaluate(struct world *w, int64_t eval_time_ns)
{
    assert_int_equal(tide__run_begin(&w->ruler, &w->run, eval_time_ns), TIDE_OK);
    assert_int_equal(
        tide__rule_group_evaluate(&w->run.state, &w->ruler.environment, eval_time_ns, NULL),
        TIDE_OK);
}

/* Without the sample that comes during the evaluation, the alert would end, and begin again
 * later. */
static void test_late_samples__alerts_change_with_data_of_one_instant(void **state)
{
    struct world *w = *state;
    const int64_t before_ns = w->eval_time_ns - INTERVAL_MS * 1000000;
    const struct tide__alerts *alerts = &w->run.state.rules[0].alerts;

    support_series_append(support_source_series(w->data, "m"), before_ns / 1000000, 1);
    evaluate(w, before_ns);
    assert_int_equal(alerts->count, 1);
    assert_int_equal(tide__run_begin(&w->ruler, &w->run, w->eval_time_ns), TIDE_OK);
    w->coming_ms = w->eval_time_ns / 1000000;
    assert_int_equal(
        tide__rule_group_evaluate(&w->run.state, &w->ruler.environment, w->eval_time_ns, NULL),
        TIDE_OK);
    assert_int_equal(w->coming_ms, 0);
    assert_int_equal(alerts->count, 1);
    assert_int_equal(alerts->list[0].state, TIDE__ALERT_FIRING);
    assert_int_equal(alerts->list[0].active_ns, before_ns);
}

static bool is_incomplete(const struct world *w, size_t rule)
{
    const struct tide__alerts *alerts = &w->run.state.rules[rule].alerts;

    assert_int_equal(alerts->count, 1);
    return alerts->list[0].annotations.count == 1 &&
           tide_slice_eq(alerts->list[0].annotations.pairs[0].name, TIDE_SLICE("incomplete_data"));
}

/* Only the alert that reads them says so. */
static void test_late_samples__alerts_say_that_samples_come_too_late(void **state)
{
    struct world *w = *state;
    const int64_t before_ns = w->eval_time_ns - INTERVAL_MS * 1000000;
    const int64_t before_ms = before_ns / 1000000;

    support_series_append(support_source_series(w->data, "m"), before_ms - 1000, 1);
    support_series_append(support_source_series(w->data, "n"), before_ms, 1);
    evaluate(w, before_ns);
    assert_false(is_incomplete(w, 0));
    w->delays = (uint64_t)1 << 40;
    w->coming_ms = before_ms;
    assert_int_equal(tide__run_begin(&w->ruler, &w->run, w->eval_time_ns), TIDE_OK);
    support_series_append(support_source_series(w->data, "m"), w->eval_time_ns / 1000000, 1);
    support_series_append(support_source_series(w->data, "n"), w->eval_time_ns / 1000000, 1);
    evaluate(w, w->eval_time_ns);
    assert_true(is_incomplete(w, 0));
    assert_false(is_incomplete(w, 1));
}

/* Shards record late samples only after the first request, and the first evaluation waits for
 * senders. Results that are imported in between must not be replaced. */
static void test_late_samples__a_ruler_asks_as_soon_as_it_takes_a_group_over(void **state)
{
    struct world *w = *state;

    w->run.state.eval_time_ns = w->eval_time_ns;
    w->run.state.owner = w->ruler.id + 1;
    assert_int_equal(tide__run_track_arrivals(&w->ruler, &w->run), TIDE_OK);
    assert_int_equal(w->place, 1);
}

/* A state may be older than the results: after a kill, or a restore into a running ruler. */
static void test_late_samples__an_edited_rule_leaves_results_that_it_finds_alone(void **state)
{
    struct world *w = *state;
    const int64_t interval_ns = INTERVAL_MS * 1000000, free_ns = w->eval_time_ns - interval_ns;
    const struct tide__time_ranges *foreign = &w->run.state.rules[2].foreign;

    support_series_append(support_source_series(w->data, "m"), free_ns / 1000000, 1);
    w->run.state.eval_time_ns = free_ns - interval_ns;
    assert_int_equal(tide__run_track_arrivals(&w->ruler, &w->run), TIDE_OK);
    evaluate(w, free_ns);
    w->has_result = true;
    evaluate(w, w->eval_time_ns);
    assert_int_equal(foreign->count, 1);
    assert_int_equal(foreign->list[0].from_ms, w->eval_time_ns / 1000000);
}

/* An hour is imported while a ruler dies. The next one has heard of these samples for groups of its
 * own, before it takes this one over. */
static void test_late_samples__the_next_ruler_knows_of_old_samples(void **state)
{
    struct world *w = *state;
    const int64_t last_ms = w->eval_time_ns / 1000000, old_ms = last_ms - 3600000;
    const struct tide__time_ranges *outdated = &w->run.state.rules[2].outdated;

    w->ruler.environment.backfill_window_ms = 7200000;
    w->coming_ms = old_ms;
    assert_int_equal(tide__arrivals_begin(w->run.tracker, &w->source, last_ms, 1000, NULL),
                     TIDE_OK);
    w->run.state.eval_time_ns = w->eval_time_ns;
    w->run.state.rules[2].since_ms = old_ms - INTERVAL_MS;
    assert_int_equal(tide__run_track_arrivals(&w->ruler, &w->run), TIDE_OK);
    assert_int_equal(tide__run_begin(&w->ruler, &w->run, w->eval_time_ns + INTERVAL_MS * 1000000),
                     TIDE_OK);
    assert_int_equal(outdated->list[0].from_ms, old_ms);
}

static void test_late_samples__only_a_new_objective_gets_a_past(void **state)
{
    struct world *w = *state;
    struct tide__rule_state *rule = &w->run.state.rules[2];

    w->ruler.environment.backfill_window_ms = 7200000;
    w->run.state.eval_time_ns = w->eval_time_ns;
    for (int i = 0; i < 3; i++) {
        w->file.groups[0].is_slo = i > 0;
        *rule = (struct tide__rule_state){.is_known = i == 1};
        assert_int_equal(tide__run_track_arrivals(&w->ruler, &w->run), TIDE_OK);
        assert_int_equal(tide__rule_group_is_outdated(&w->run.state), i == 2);
    }
    assert_int_equal(rule->foreign.list[0].from_ms, w->eval_time_ns / 1000000 + 1 - 7200000);
}

/* Stores the state, and loads it as a reload does, with this expression for `r`. */
static void reload(struct world *w, const char *expr)
{
    struct tide_buf kv_entry = {0};

    assert_int_equal(tide__rule_group_write(&w->run.state, w->ruler.id, true, &kv_entry), TIDE_OK);
    tide__rule_group_state_deinit(&w->run.state);
    w->file.groups[0].rules[2].expr = tide_slice_str(expr);
    assert_int_equal(tide__rule_group_state_init(&w->run.state, w->file.groups), TIDE_OK);
    assert_int_equal(tide__rule_group_read(&w->run.state, tide_buf_view(&kv_entry)), TIDE_OK);
    assert_int_equal(tide__run_track_arrivals(&w->ruler, &w->run), TIDE_OK);
    tide_buf_deinit(&kv_entry);
}

static void test_late_samples__an_edit_ends_the_corrections_of_old_results(void **state)
{
    struct world *w = *state;
    const int64_t interval_ns = INTERVAL_MS * 1000000;

    w->ruler.environment.backfill_window_ms = 7200000;
    w->run.state.eval_time_ns = w->eval_time_ns - 2 * interval_ns;
    reload(w, "m");
    evaluate(w, w->eval_time_ns - interval_ns);
    w->coming_ms = w->eval_time_ns / 1000000 - 2 * INTERVAL_MS;
    evaluate(w, w->eval_time_ns);
    reload(w, "m");
    assert_true(tide__rule_group_is_outdated(&w->run.state));
    reload(w, "2 * m");
    w->coming_ms = w->eval_time_ns / 1000000;
    assert_int_equal(tide__run_begin(&w->ruler, &w->run, w->eval_time_ns + interval_ns), TIDE_OK);
    assert_int_equal(w->coming_ms, 0);
    assert_false(tide__rule_group_is_outdated(&w->run.state));
}

/* Samples that came late for them have not been noted. */
static void test_late_samples__moments_that_shards_did_not_watch_are_checked(void **state)
{
    struct world *w = *state;
    const struct tide__time_ranges *outdated = &w->run.state.rules[2].outdated;

    w->is_away = true;
    evaluate(w, w->eval_time_ns - INTERVAL_MS * 1000000);
    w->is_away = false;
    evaluate(w, w->eval_time_ns);
    assert_int_equal(outdated->count, 1);
    assert_int_equal(outdated->list[0].from_ms, w->eval_time_ns / 1000000 - INTERVAL_MS);
}

/* ---- Outages ---- */

#define OUTAGE 100 /* Its length in intervals. */
#define GRACE 30

static enum tide_err holds_alerts(void *context, const struct tide__eval_context *env, size_t i,
                                  int64_t data_ms, bool *holds)
{
    struct world *w = context;

    return tide__outage_holds(&w->ruler, &w->run.state, env, i, data_ms, holds);
}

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
    w->ruler.environment.holds_alerts = holds_alerts;
    w->ruler.environment.holds_context = w;
    w->run.state.eval_time_ns = time_of(w, -1) * 1000000;
    (void)evaluate_until(w, 0);
    tide__outage_note(&w->run.state, w->settings.grace_ms, INT64_MAX, time_of(w, OUTAGE));
}

/* Another sender is back at once. A second short outage does not end the wait. */
static void test_outage__alerts_wait_for_a_sender_that_is_away(void **state)
{
    struct world *w = *state;

    send_samples(w, "m{job=\"away\"}", -5, 0, 1);
    send_samples(w, "m{job=\"back\"}", -5, 2 * OUTAGE, 1);
    begin_outage(w, "groups: [{name: g, rules: [{alert: A, expr: 'count(m) < 2'}]}]");
    assert_int_equal(evaluate_until(w, OUTAGE + 5), TIDE__ALERT_INACTIVE);
    tide__outage_note(&w->run.state, w->settings.grace_ms, INT64_MAX, time_of(w, OUTAGE + 6));
    assert_int_equal(evaluate_until(w, OUTAGE + 6 + GRACE - 1), TIDE__ALERT_INACTIVE);
    assert_int_equal(evaluate_until(w, OUTAGE + 6 + GRACE), TIDE__ALERT_FIRING);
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
    env->memory_bytes_max = w->budget.memory_bytes_max = 100 << 20;
    w->budget.memory_bytes = 50 << 20;
    env->waits_for_memory = true;
    assert_int_equal(tide__run_begin(&w->ruler, &w->run, w->eval_time_ns), TIDE_OK);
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
static void test_late_samples__groups_that_always_wait_leave_moments_out(void **state)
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

/* ---- Log lines ---- */

#define LOG_STEPS 200
#define LOG_DELAY_MS INT64_C(300000)

/* Evaluates a group LOG_STEPS times, and counts how often each result on logs becomes outdated. */
static void count_rechecks(int64_t interval_ms, struct tide__outage outage, int counts[LOG_STEPS])
{
    const int64_t first_ms = INT64_C(1700000000123);
    struct tide__rule rules[] = {{.logql = TIDE_SLICE("x")},
                                 {.alerts = true, .logql = TIDE_SLICE("x")},
                                 {.name = TIDE_SLICE("on_samples")}};
    const struct tide__group group = {.interval_ms = interval_ms, .rules = rules, .rule_count = 3};
    struct tide__group_state state;

    assert_int_equal(tide__rule_group_state_init(&state, &group), TIDE_OK);
    state.rules[0].since_ms = first_ms;
    if (outage.end_ms != 0)
        state.outage = (struct tide__outage){.start_ms = first_ms + outage.start_ms,
                                             .end_ms = first_ms + outage.end_ms};
    for (int64_t step = 0; step < LOG_STEPS; step++) {
        const int64_t now_ms = first_ms + step * interval_ms;

        state.eval_time_ns = (now_ms - interval_ms) * 1000000;
        tide__rule_group_recheck_logs(&state, LOG_DELAY_MS, now_ms * 1000000);
        for (int64_t k = -1; k < LOG_STEPS; k++) {
            const int64_t time_ms = first_ms + k * interval_ms;

            if (!tide__time_ranges_overlap(&state.rules[0].outdated, time_ms, time_ms + 1))
                continue;
            assert_in_range(k, 0, step - 1);
            assert_true(now_ms - time_ms >= LOG_DELAY_MS);
            counts[k]++;
        }
        state.rules[0].outdated.count = 0;
        assert_false(tide__rule_group_is_outdated(&state));
    }
    tide__rule_group_state_deinit(&state);
}

static void test_late_lines__each_result_is_recomputed_once_after_the_delay(void **state)
{
    static const int64_t intervals_ms[] = {7000, 60000, 300000, 420000, 3600000};

    (void)state;
    for (size_t i = 0; i < sizeof(intervals_ms) / sizeof(intervals_ms[0]); i++) {
        int counts[LOG_STEPS] = {0};

        count_rechecks(intervals_ms[i], (struct tide__outage){.end_ms = 0}, counts);
        for (int64_t k = 0; k < LOG_STEPS; k++)
            assert_in_range(
                counts[k],
                (LOG_STEPS - 1 - k) * intervals_ms[i] >= 2 * LOG_DELAY_MS + intervals_ms[i], 1);
    }
}

static void test_late_lines__results_of_an_outage_are_recomputed_after_its_end(void **state)
{
    int counts[LOG_STEPS] = {0};

    (void)state;
    count_rechecks(60000, (struct tide__outage){.start_ms = 20 * 60000, .end_ms = 50 * 60000},
                   counts);
    for (int k = 0; k < 45; k++)
        assert_int_equal(counts[k], k < 20 ? 1 : 2);
}

static void test_late_lines__groups_on_logs_always_wait(void **state)
{
    struct world *w = *state;

    assert_int_equal(tide__run_due_ns(&w->ruler, &w->run, w->eval_time_ns, 0), w->eval_time_ns);
    w->file.groups->reads_logs = true;
    assert_int_equal(tide__run_due_ns(&w->ruler, &w->run, w->eval_time_ns, 0),
                     w->eval_time_ns + w->settings.wait_ms * 1000000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_late_samples__alerts_change_with_data_of_one_instant,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_late_samples__alerts_say_that_samples_come_too_late,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_late_samples__the_next_ruler_knows_of_old_samples,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            test_late_samples__a_ruler_asks_as_soon_as_it_takes_a_group_over, setup, teardown),
        cmocka_unit_test_setup_teardown(
            test_late_samples__an_edited_rule_leaves_results_that_it_finds_alone, setup, teardown),
        cmocka_unit_test_setup_teardown(test_late_samples__only_a_new_objective_gets_a_past, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            test_late_samples__an_edit_ends_the_corrections_of_old_results, setup, teardown),
        cmocka_unit_test_setup_teardown(
            test_late_samples__moments_that_shards_did_not_watch_are_checked, setup, teardown),
        cmocka_unit_test_setup_teardown(test_outage__alerts_wait_for_a_sender_that_is_away, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_outage__alerts_go_on_when_senders_have_caught_up,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(test_outage__alerts_wait_for_the_input_of_recording_rules,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            test_late_samples__groups_that_always_wait_leave_moments_out, setup, teardown),
        cmocka_unit_test_setup_teardown(test_evaluate__no_query_keeps_memory, setup, teardown),
        cmocka_unit_test_setup_teardown(test_evaluate__a_rule_waits_for_the_memory_of_others, setup,
                                        teardown),
        cmocka_unit_test(test_late_lines__each_result_is_recomputed_once_after_the_delay),
        cmocka_unit_test(test_late_lines__results_of_an_outage_are_recomputed_after_its_end),
        cmocka_unit_test_setup_teardown(test_late_lines__groups_on_logs_always_wait, setup,
                                        teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

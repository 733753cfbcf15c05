/* A whole ruler: what tenants may take of it, and what it does while shards are away. */
#include "support_server.h"
#include "support_source.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "api/api_private.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/http/client.h"
#include "tide/proto/proto.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define DOCUMENTS_MAX 32
/* Only a test that fails waits so long. */
#define WAIT_S 60

struct kv_entry {
    struct tide_buf key, value;
    uint64_t version; /* 0: removed. */
};

struct world {
    struct support_source *data, *no_data;
    pthread_mutex_t lock; /* Guards what follows. */
    pthread_cond_t changed;
    struct kv_entry kv[DOCUMENTS_MAX];
    size_t document_count;
    uint64_t versions;
    int slow, quick;                  /* Queries of each tenant that have begun. */
    bool released;                    /* The slow ones may end. */
    int failures;                     /* States that are not stored yet because a shard is away. */
    int told;                         /* Requests to the Alertmanager. */
    bool is_shard_away;               /* Reads fail, unless they allow partial responses. */
    int64_t marker_ms;                /* The time of the last staleness marker that was pushed. */
    struct tide_query_limits *doomed; /* The next read cancels them, as a reload would. */
    /* The rest is constant. */
    enum tide_err push_err;
    /* The only series, or NULL. It has had a sample each minute, but none in the last one. */
    const char *series;
    bool is_series_in_that_shard;
    int64_t builtin_interval_ms;
    const char *alert; /* A part of each request to the Alertmanager. */
};

/* ---- A KV store in memory ---- */

static struct kv_entry *find_locked(struct world *w, struct tide_slice key)
{
    for (size_t i = 0; i < w->document_count; i++)
        if (tide_slice_eq(tide_buf_view(&w->kv[i].key), key))
            return &w->kv[i];
    assert_in_range(w->document_count, 0, DOCUMENTS_MAX - 1);
    tide_buf_slice(&w->kv[w->document_count].key, key);
    return &w->kv[w->document_count++];
}

static enum tide_err put(void *context, struct tide_slice key, struct tide_slice value,
                         uint64_t seen, uint64_t *version, struct tide_diag *diag)
{
    struct world *w = context;
    struct kv_entry *kv_entry;
    enum tide_err err = TIDE_ERR_CONFLICT;

    (void)diag;
    pthread_mutex_lock(&w->lock);
    kv_entry = find_locked(w, key);
    if (w->failures > 0 && tide_slice_starts(key, TIDE_SLICE(TIDE__STATES_PREFIX))) {
        w->failures--;
        err = TIDE_ERR_UNAVAILABLE;
    } else if (kv_entry->version == seen) {
        tide_buf_reset(&kv_entry->value);
        tide_buf_slice(&kv_entry->value, value);
        *version = kv_entry->version = ++w->versions;
        err = TIDE_OK;
    }
    pthread_mutex_unlock(&w->lock);
    return err;
}

static enum tide_err remove_document(void *context, struct tide_slice key, uint64_t seen,
                                     struct tide_diag *diag)
{
    struct world *w = context;
    struct kv_entry *kv_entry;
    bool is_current;

    (void)diag;
    pthread_mutex_lock(&w->lock);
    kv_entry = find_locked(w, key);
    is_current = kv_entry->version == seen;
    if (is_current)
        kv_entry->version = 0;
    pthread_mutex_unlock(&w->lock);
    return is_current ? TIDE_OK : TIDE_ERR_CONFLICT;
}

static enum tide_err list(void *context, struct tide_slice prefix, tide_kv_sink sink,
                          void *sink_context, struct tide_diag *diag)
{
    struct world *w = context;

    (void)diag;
    pthread_mutex_lock(&w->lock);
    for (size_t i = 0; i < w->document_count; i++) {
        const struct kv_entry *d = &w->kv[i];
        const struct tide_kv_entry kv_entry = {tide_buf_view(&d->key), tide_buf_view(&d->value),
                                               d->version};

        if (d->version != 0 && tide_slice_starts(kv_entry.key, prefix))
            sink(sink_context, &kv_entry);
    }
    pthread_mutex_unlock(&w->lock);
    return TIDE_OK;
}

/* No key of these tests begins with another one. */
static enum tide_err get(void *context, struct tide_slice key, tide_kv_sink sink,
                         void *sink_context, struct tide_diag *diag)
{
    return list(context, key, sink, sink_context, diag);
}

static void free_documents(struct world *w)
{
    for (size_t i = 0; i < w->document_count; i++) {
        tide_buf_deinit(&w->kv[i].key);
        tide_buf_deinit(&w->kv[i].value);
    }
}

/* ---- Data ---- */

static enum tide_err query(void *context, const struct tide_select *select,
                           struct tide_query_limits *limits, struct tide_series_set **out,
                           struct tide_diag *diag)
{
    struct world *w = context;
    const bool is_slow = tide_slice_starts(select->tenant, TIDE_SLICE("slow"));
    const struct tide_source *source = &w->data->source;
    bool is_shard_away;

    pthread_mutex_lock(&w->lock);
    ++*(is_slow ? &w->slow : &w->quick);
    pthread_cond_broadcast(&w->changed);
    while (is_slow && !w->released)
        pthread_cond_wait(&w->changed, &w->lock);
    is_shard_away = w->is_shard_away;
    if (w->doomed != NULL)
        atomic_store(&w->doomed->canceled, true);
    w->doomed = NULL;
    pthread_mutex_unlock(&w->lock);
    if (is_shard_away && limits->missing == NULL)
        return TIDE_ERR_UNAVAILABLE;
    if (is_shard_away)
        limits->missing(limits->missing_context, 1, TIDE_ERR_UNAVAILABLE, "");
    if (is_shard_away && w->is_series_in_that_shard)
        source = &w->no_data->source;
    return source->select(source->context, select, limits, out, diag);
}

static enum tide_err ask(void *context, const struct tide_source_request *source_request,
                         struct tide_query_limits *limits, struct tide_response_sink sink,
                         struct tide_diag *diag)
{
    (void)context;
    (void)source_request;
    (void)limits;
    (void)sink;
    (void)diag;
    return TIDE_ERR_UNSUPPORTED;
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
    const struct tide_push_result result = {.err = w->push_err};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_push decoded;

    (void)shard;
    assert_int_equal(tide_push_decode(tide_buf_view(bytes), arena, &decoded), TIDE_OK);
    pthread_mutex_lock(&w->lock);
    for (uint32_t i = 0; i < decoded.sample_count; i++)
        if (decoded.bits[i] == TIDE_STALE_BITS)
            w->marker_ms = decoded.times_ms[i];
    pthread_mutex_unlock(&w->lock);
    tide_arena_free(arena);
    tide_buf_deinit(bytes);
    done(done_context, &result);
}

/* ---- Tests ---- */

static void add_group(struct tide_ruler *ruler, const char *tenant, int number, const char *rule)
{
    const struct tide__managed_names names = {.tenant = tide_slice_str(tenant),
                                              .file = TIDE_SLICE("file")};
    char text[128];

    (void)snprintf(text, sizeof(text), "name: g%d\ninterval: 1s\nrules:\n- {%s}\n", number, rule);
    assert_int_equal(tide__managed_put(ruler, &names, tide_slice_str(text), NULL), TIDE_OK);
}

/* Waits until a count is at least so high. Returns it. */
static int wait_for(struct world *w, const int *count, int least)
{
    int reached;

    struct timespec until;

    (void)clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += WAIT_S;
    pthread_mutex_lock(&w->lock);
    while (*count < least)
        assert_int_equal(pthread_cond_timedwait(&w->changed, &w->lock, &until), 0);
    reached = *count;
    pthread_mutex_unlock(&w->lock);
    return reached;
}

/* Starts a ruler with these settings, calls `test`, and stops it. */
static void run(struct world *w, const char *text,
                void (*test)(struct world *w, struct tide_ruler *ruler))
{
    const struct tide_source source = {.context = w, .select = query, .request = ask};
    const struct tide_push_sink sink = {.context = w, .routing = routing, .push = push};
    const struct tide_kv kv = {
        .context = w, .put = put, .remove = remove_document, .get = get, .list = list};
    struct tide_ruler_options options = {.source = &source,
                                         .sink = &sink,
                                         .kv = &kv,
                                         .evaluates = true,
                                         .builtin_interval_ms = w->builtin_interval_ms,
                                         .threads = 2,
                                         .query_timeout_ms = 60000};
    const int64_t now_ms = tide_clock_wall_ms();
    struct tide_ruler_settings *settings;
    struct tide_ruler *ruler;

    w->data = support_source_new();
    w->no_data = support_source_new();
    for (int64_t ago_ms = 181000; w->series != NULL && ago_ms > 60000; ago_ms -= 60000)
        support_series_append(support_source_series(w->data, w->series), now_ms - ago_ms, 1);
    assert_int_equal(tide_engine_new(&(struct tide_engine_options){.threads = 1}, &options.engine),
                     TIDE_OK);
    assert_int_equal(tide_ruler_settings_read(tide_slice_str(text), &settings, NULL), TIDE_OK);
    assert_int_equal(tide_ruler_new(&options, settings, &ruler, NULL), TIDE_OK);
    test(w, ruler);
    tide_ruler_free(ruler);
    tide_engine_free(options.engine);
    support_source_free(w->data);
    support_source_free(w->no_data);
    free_documents(w);
}

static int count_unfinished_locked(const struct world *w)
{
    int count = 0;

    for (size_t i = 0; i < w->document_count; i++)
        count += w->kv[i].version != 0 &&
                 tide_slice_starts(tide_buf_view(&w->kv[i].key), TIDE_SLICE("ruler/unfinished/"));
    return count;
}

static void release_locked(struct world *w)
{
    w->released = true;
    pthread_cond_broadcast(&w->changed);
}

static void slow_and_quick(struct world *w, struct tide_ruler *ruler)
{
    add_group(ruler, "quick", 0, "record: r, expr: m");
    wait_for(w, &w->quick, 1);
    for (int i = 0; i < 4; i++)
        add_group(ruler, "slow", i, "record: r, expr: m");
    wait_for(w, &w->slow, 1);
    wait_for(w, &w->quick, wait_for(w, &w->quick, 0) + 3);
    pthread_mutex_lock(&w->lock);
    assert_int_equal(w->slow, 1);
    assert_int_equal(count_unfinished_locked(w), 1); /* The next ruler would know of it. */
    release_locked(w);
    pthread_mutex_unlock(&w->lock);
}

static void test_ruler__slow_groups_leave_a_thread_to_other_tenants(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER,
                             .changed = PTHREAD_COND_INITIALIZER};

    (void)state;
    run(&w, "", slow_and_quick);
}

static void many_slow_and_quick(struct world *w, struct tide_ruler *ruler)
{
    add_group(ruler, "slow-a", 0, "record: r, expr: m");
    add_group(ruler, "slow-b", 0, "record: r, expr: m");
    add_group(ruler, "slow-c", 0, "record: r, expr: m");
    wait_for(w, &w->slow, 3);
    add_group(ruler, "quick", 0, "record: r, expr: m");
    wait_for(w, &w->quick, 2);
    pthread_mutex_lock(&w->lock);
    release_locked(w);
    pthread_mutex_unlock(&w->lock);
}

static void test_ruler__more_slow_tenants_than_threads_stop_no_others(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER,
                             .changed = PTHREAD_COND_INITIALIZER};

    (void)state;
    run(&w, "", many_slow_and_quick);
}

static void one_group(struct world *w, struct tide_ruler *ruler)
{
    add_group(ruler, "quick", 0, "record: r, expr: m");
    wait_for(w, &w->quick, 1);
}

static void test_ruler__an_unreadable_group_stops_no_others(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER,
                             .changed = PTHREAD_COND_INITIALIZER};
    uint64_t version;

    (void)state;
    assert_int_equal(
        put(&w, TIDE_SLICE("ruler/managed/other/0"), TIDE_SLICE("\xff"), 0, &version, NULL),
        TIDE_OK);
    run(&w, "", one_group);
}

/* Its alerts start over, but it is evaluated. */
static void test_ruler__a_group_goes_on_without_an_unreadable_state(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER,
                             .changed = PTHREAD_COND_INITIALIZER};
    const struct tide__group group = {
        .tenant = TIDE_SLICE("quick"), .file = TIDE_SLICE("file"), .name = TIDE_SLICE("g0")};
    char key[TIDE__STATE_KEY_BYTES];
    uint64_t version;

    (void)state;
    tide__state_key(&group, key);
    assert_int_equal(put(&w, tide_slice_str(key), TIDE_SLICE("\xff"), 0, &version, NULL), TIDE_OK);
    run(&w, "", one_group);
}

static bool take_alerts(void *context, const char *body)
{
    struct world *w = context;

    assert_non_null(strstr(body, w->alert));
    pthread_mutex_lock(&w->lock);
    w->told++;
    pthread_cond_broadcast(&w->changed);
    pthread_mutex_unlock(&w->lock);
    return true;
}

static void alert(struct world *w, struct tide_ruler *ruler)
{
    add_group(ruler, "t", 0, "alert: A, expr: vector(time()), labels: {at: '{{ $value }}'}");
    wait_for(w, &w->told, 2);
}

/* Does the same as run(), with an Alertmanager. */
static void run_with_alertmanager(struct world *w,
                                  void (*test)(struct world *w, struct tide_ruler *ruler))
{
    struct support_server server = {.take = take_alerts, .context = w};
    char text[128];

    support_server_start(&server);
    (void)snprintf(text, sizeof(text),
                   "ruler: {alertmanagers: ['http://127.0.0.1:%u'], resend_delay: 1h}",
                   server.port);
    run(w, text, test);
    support_server_stop(&server);
}

/* Each evaluation has a new alert, so the second request shows that the group goes on. */
static void test_ruler__sends_alerts_while_nothing_can_be_stored(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER,
                             .changed = PTHREAD_COND_INITIALIZER,
                             .failures = 1000000,
                             .push_err = TIDE_ERR_DISK_FULL,
                             .alert = "\"alertname\":\"A\""};

    (void)state;
    run_with_alertmanager(&w, alert);
}

static void wait_for_alert(struct world *w, struct tide_ruler *ruler)
{
    (void)ruler;
    wait_for(w, &w->told, 1);
}

static void test_ruler__builtin_alerts_go_on_without_a_shard(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER,
                             .changed = PTHREAD_COND_INITIALIZER,
                             .is_shard_away = true,
                             .push_err = TIDE_ERR_DISK_FULL,
                             .series = "tide_ingester_fenced_shards",
                             .builtin_interval_ms = 1000,
                             .alert = "TidemarkShardsFenced"};

    (void)state;
    run_with_alertmanager(&w, wait_for_alert);
}

static void shard_goes_away(struct world *w, struct tide_ruler *ruler)
{
    int reads;

    (void)ruler;
    wait_for(w, &w->told, 1);
    pthread_mutex_lock(&w->lock);
    w->is_shard_away = true;
    reads = w->quick;
    pthread_mutex_unlock(&w->lock);
    wait_for(w, &w->quick, reads + 200); /* These are the reads of about three evaluations. */
    assert_int_equal(wait_for(w, &w->told, 0), 1);
}

static void test_ruler__builtin_alerts_do_not_end_because_of_a_missing_shard(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER,
                             .changed = PTHREAD_COND_INITIALIZER,
                             .push_err = TIDE_ERR_DISK_FULL,
                             .series = "tide_ingester_fenced_shards",
                             .is_series_in_that_shard = true,
                             .builtin_interval_ms = 1000,
                             .alert = "TidemarkShardsFenced"};

    (void)state;
    run_with_alertmanager(&w, shard_goes_away);
}

/* The alert is about the age of a series, whose sender has not caught up when its shard is back. */
static void shard_comes_back(struct world *w, struct tide_ruler *ruler)
{
    const struct tide__managed_names names = {.tenant = TIDE_SLICE("t"), .file = TIDE_SLICE("f")};
    const struct tide_slice group =
        TIDE_SLICE("{name: g, interval: 1s, partial_response_strategy: warn,"
                   " rules: [{alert: A, expr: time() - timestamp(m) > 30}]}");

    assert_int_equal(tide__managed_put(ruler, &names, group, NULL), TIDE_OK);
    wait_for(w, &w->quick, 1);
    pthread_mutex_lock(&w->lock);
    w->is_shard_away = false;
    pthread_mutex_unlock(&w->lock);
    /* An evaluation reads at most three times, so two have ended. */
    wait_for(w, &w->quick, wait_for(w, &w->quick, 0) + 7);
    assert_int_equal(wait_for(w, &w->told, 0), 0);
}

static void test_ruler__a_group_with_partial_responses_has_a_grace_period(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER,
                             .changed = PTHREAD_COND_INITIALIZER,
                             .is_shard_away = true,
                             .series = "m",
                             .is_series_in_that_shard = true,
                             .alert = "\"alertname\":\"A\""};

    (void)state;
    run_with_alertmanager(&w, shard_comes_back);
}

#define GROUP_WITH(name, rules) "groups: [{name: " name ", interval: 1s, rules: [" rules "]}]"
/* The result of the first rule is stored before the second one reads it. */
#define CHAINED_RULES "{record: r, expr: vector(1)}, {alert: A, expr: r > 1}"

static void reload_for(struct tide_ruler *ruler, const char *tenant, const char *text)
{
    Ruler__Files__File file = RULER__FILES__FILE__INIT, *list[] = {&file};
    Ruler__Files files = RULER__FILES__INIT;

    file.path = tide_proto_bytes(TIDE_SLICE("file"));
    file.text = tide_proto_bytes(tide_slice_str(text));
    files.files = list;
    files.n_files = 1;
    files.tenant = tide_proto_bytes(tide_slice_str(tenant));
    files.interval_ms = 1000;
    assert_int_equal(tide__ruler_apply(ruler, &files, NULL, NULL, NULL), TIDE_OK);
}

static void reload(struct tide_ruler *ruler, const char *text)
{
    reload_for(ruler, "t", text);
}

/* Evaluates the only group, and adds its result to the data. Returns the time of that result. */
static int64_t evaluate_next(struct world *w, struct tide_ruler *ruler, enum tide_err expected)
{
    struct tide__run *only = ruler->runs[0];
    const struct tide__eval_context env = tide__run_eval_context(ruler, only);
    const int64_t time_ms = only->state.eval_time_ns / 1000000 + 1000;
    struct tide_diag diag = {{0}};

    assert_int_equal(tide__rule_group_evaluate(&only->state, &env, time_ms * 1000000, &diag),
                     expected);
    support_series_append(support_source_series(w->data, "r"), time_ms, 1);
    return time_ms;
}

/* Makes the group `g`, with one result and a stored state, and returns the time of that result. The
 * threads of the ruler are stopped, so that the test decides what happens between reloads. */
static int64_t begin_group(struct world *w, struct tide_ruler *ruler)
{
    struct tide_diag diag = {{0}};
    int64_t time_ms;

    tide_worker_stop(ruler->worker);
    tide_worker_stop(ruler->spares);
    reload(ruler, GROUP_WITH("g", CHAINED_RULES));
    ruler->runs[0]->loaded = true;
    ruler->runs[0]->state.eval_time_ns = (tide_clock_wall_ms() - 10000) * 1000000;
    time_ms = evaluate_next(w, ruler, TIDE_OK);
    assert_int_equal(tide__run_save(ruler, ruler->runs[0], &diag), TIDE_OK);
    return time_ms;
}

/* Lets another ruler store the state. Then stores a later one twice. The first attempt fails. */
static enum tide_err save_after_outage(struct world *w, struct tide_ruler *ruler)
{
    struct tide__run *only = ruler->runs[0];
    struct tide__run other = {.state = only->state};
    struct tide_diag diag = {{0}};

    assert_int_equal(tide__run_save(ruler, &other, &diag), TIDE_OK);
    only->state.eval_time_ns += 1000000000;
    pthread_mutex_lock(&w->lock);
    w->failures = 1;
    pthread_mutex_unlock(&w->lock);
    assert_int_equal(tide__run_save(ruler, only, &diag), TIDE_ERR_UNAVAILABLE);
    return tide__run_save(ruler, only, &diag);
}

/* Lets the only run begin with a stored state. Without a time, that reads like a missing one. */
static void begin_with(struct tide_ruler *ruler, int64_t eval_time_ns, bool is_retired)
{
    struct tide__run *only = ruler->runs[0];
    struct tide_diag diag = {{0}};
    bool adopted;

    assert_int_equal(tide__run_read(ruler, only, &adopted, &diag), TIDE_OK);
    only->state.eval_time_ns = eval_time_ns;
    only->state.is_retired = is_retired;
    assert_int_equal(tide__run_save(ruler, only, &diag), TIDE_OK);
    assert_int_equal(tide__run_read(ruler, only, &adopted, &diag), TIDE_OK);
    only->state.is_retired = false;
}

static void save_after_outages(struct world *w, struct tide_ruler *ruler)
{
    const int64_t time_ns = begin_group(w, ruler) * 1000000;
    struct tide_diag diag = {{0}};

    begin_with(ruler, time_ns, false);
    assert_int_equal(save_after_outage(w, ruler), TIDE_OK);
    begin_with(ruler, 0, false);
    assert_int_equal(save_after_outage(w, ruler), TIDE_ERR_CONFLICT);
    begin_with(ruler, time_ns, true);
    assert_int_equal(save_after_outage(w, ruler), TIDE_ERR_CONFLICT);

    begin_with(ruler, time_ns, true);
    assert_int_equal(tide__run_save(ruler, ruler->runs[0], &diag), TIDE_OK);
    assert_int_equal(save_after_outage(w, ruler), TIDE_OK); /* It is no longer new. */
}

static void test_ruler__a_run_that_has_found_no_state_replaces_none(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER,
                             .changed = PTHREAD_COND_INITIALIZER};

    (void)state;
    run(&w, "", save_after_outages);
}

#define SECOND_NS INT64_C(1000000000)

/* Makes a group that has stopped ten minutes ago, and returns one that reads its results. */
static struct tide__run *begin_reader(struct tide_ruler *ruler, const char *tenant, int64_t now_ns)
{
    struct tide__run *input = NULL, *reader = NULL;
    struct tide_diag diag = {{0}};

    tide_worker_stop(ruler->worker);
    tide_worker_stop(ruler->spares);
    reload_for(ruler, tenant,
               "groups: [{name: input, rules: [{record: r, expr: m}]},"
               " {name: reader, rules: [{record: s, expr: r}]}]");
    for (size_t i = 0; i < 2; i++) {
        if (tide_slice_eq(ruler->runs[i]->state.group->name, TIDE_SLICE("input")))
            input = ruler->runs[i];
        else
            reader = ruler->runs[i];
    }
    assert_true(input != NULL && reader != NULL);
    input->state.eval_time_ns = now_ns - 600 * SECOND_NS;
    assert_int_equal(tide__run_save(ruler, input, &diag), TIDE_OK);
    return reader;
}

/* Checks a reader that may wait for 30 s from now_ns on. */
static void expect_overtaking(struct tide_ruler *ruler, struct tide__run *reader, int64_t now_ns)
{
    const int64_t missed_ns = now_ns - 300 * SECOND_NS, later_ns = now_ns + 31 * SECOND_NS;

    assert_true(tide__waits_for_inputs(ruler, reader, missed_ns, now_ns + 29 * SECOND_NS));
    assert_false(tide__waits_for_inputs(ruler, reader, now_ns - 700 * SECOND_NS, later_ns));
    assert_false(tide__waits_for_inputs(ruler, reader, later_ns, later_ns));
    assert_int_equal(reader->repeat.overtaken_ms, 0);
    assert_false(tide__waits_for_inputs(ruler, reader, missed_ns, later_ns));
    assert_int_equal(reader->repeat.overtaken_ms, missed_ns / 1000000);
    /* The repeat is owed once the input has caught up. */
    reader->state.repeat.since_ms = 0;
    reader->state.eval_time_ns = missed_ns;
    (void)tide__repeat_turn(ruler, reader, true);
    assert_false(tide__repeat_plan_owes(&reader->state.repeat));
    reader->state.eval_time_ns = now_ns - 600 * SECOND_NS;
    (void)tide__repeat_turn(ruler, reader, true);
    assert_int_equal(reader->state.repeat.results_ms, missed_ns / 1000000);
    /* The next outage has its own wait. */
    reader->state.outages[0].to_ms = later_ns / 1000000;
    assert_true(tide__waits_for_inputs(ruler, reader, missed_ns, later_ns));
}

static void overtake_after_restart(struct world *w, struct tide_ruler *ruler)
{
    const int64_t now_ms = tide_clock_wall_ms(), now_ns = now_ms * 1000000;
    struct tide__run *reader = begin_reader(ruler, "restarted", now_ns);

    (void)w;
    reader->state.loaded_ms = now_ms;
    expect_overtaking(ruler, reader, now_ns);
}

static void overtake_after_late_samples(struct world *w, struct tide_ruler *ruler)
{
    const int64_t now_ns = tide_clock_wall_ms() * 1000000;
    struct tide__run *reader = begin_reader(ruler, "held", now_ns);

    (void)w;
    reader->inputs_until_ns = now_ns + 30 * SECOND_NS;
    expect_overtaking(ruler, reader, now_ns);
}

static void test_ruler__a_group_that_overtakes_its_input_repeats(void **state)
{
    static struct world restarted = {.lock = PTHREAD_MUTEX_INITIALIZER,
                                     .changed = PTHREAD_COND_INITIALIZER};
    static struct world held = {.lock = PTHREAD_MUTEX_INITIALIZER,
                                .changed = PTHREAD_COND_INITIALIZER};

    (void)state;
    run(&restarted, "", overtake_after_restart);
    run(&held, "", overtake_after_late_samples);
}

static void rename_and_remove(struct world *w, struct tide_ruler *ruler)
{
    const int64_t result_ms = begin_group(w, ruler);

    reload(ruler, GROUP_WITH("h", CHAINED_RULES));
    assert_int_equal(w->marker_ms, 0);
    reload(ruler, "groups: []");
    assert_int_equal(w->marker_ms, result_ms + 1);
}

static void test_reload__series_end_if_a_renamed_group_is_removed_before_its_turn(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER,
                             .changed = PTHREAD_COND_INITIALIZER};

    (void)state;
    run(&w, "", rename_and_remove);
}

static void cancel_and_remove(struct world *w, struct tide_ruler *ruler)
{
    int64_t result_ms;

    begin_group(w, ruler);
    w->doomed = &ruler->runs[0]->limits;
    result_ms = evaluate_next(w, ruler, TIDE_ERR_CANCELED);
    assert_string_equal(ruler->runs[0]->state.rules[1].error, "");
    reload(ruler, GROUP_WITH("g", CHAINED_RULES ", {record: other, expr: m}"));
    reload(ruler, "groups: []");
    assert_int_equal(w->marker_ms, result_ms + 1);
}

static void test_reload__series_end_after_the_results_of_a_canceled_evaluation(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER,
                             .changed = PTHREAD_COND_INITIALIZER};

    (void)state;
    run(&w, "", cancel_and_remove);
}

/* A renamed group has other evaluation times, so its first result may be older than the last one.
 */
static void cancel_and_shift(struct world *w, struct tide_ruler *ruler)
{
    struct tide__eval_context env;
    struct tide_diag diag = {{0}};
    int64_t result_ms;
    bool adopted;

    begin_group(w, ruler);
    w->doomed = &ruler->runs[0]->limits;
    result_ms = evaluate_next(w, ruler, TIDE_ERR_CANCELED);
    reload(ruler, GROUP_WITH("h", CHAINED_RULES));
    assert_int_equal(tide__run_read(ruler, ruler->runs[0], &adopted, &diag), TIDE_OK);
    ruler->runs[0]->loaded = true;
    env = tide__run_eval_context(ruler, ruler->runs[0]);
    assert_int_equal(
        tide__rule_group_evaluate(&ruler->runs[0]->state, &env, (result_ms - 500) * 1000000, &diag),
        TIDE_OK);
    reload(ruler, "groups: []");
    assert_int_equal(w->marker_ms, result_ms + 1);
}

static void test_reload__series_end_after_the_newest_result_of_either_name(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER,
                             .changed = PTHREAD_COND_INITIALIZER};

    (void)state;
    run(&w, "", cancel_and_shift);
}

/* Plays a ruler that has just started, and that ends while it evaluates a group, unless `ends`. */
static enum tide__admission start(struct world *w, const struct tide__group *group,
                                  int64_t waited_ms, bool ends)
{
    const struct tide_kv kv = {.context = w, .put = put, .remove = remove_document, .get = get};
    struct tide_ruler ruler = {.options = {.kv = &kv}};
    struct tide__rule_state rule = {.error = ""};
    struct tide__run run = {.state = {.group = group, .rules = &rule}};
    enum tide__admission admission = tide__quarantine_begin(&ruler, &run);

    if (admission != TIDE__ADMITTED) {
        run.quarantine.since_ms -= waited_ms;
        admission = tide__quarantine_begin(&ruler, &run);
    }
    assert_true(admission != TIDE__QUARANTINED ||
                (strstr(rule.error, "quarantined") != NULL && rule.evaluated_ns != 0));
    if (admission == TIDE__ADMITTED && ends)
        tide__quarantine_end(&ruler, &run);
    return admission;
}

static void test_ruler__a_group_that_ends_rulers_is_quarantined(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER};
    const int64_t hour_ms = 3600000;
    struct tide__group group = {.name = TIDE_SLICE("g"), .rule_count = 1, .is_managed = true};

    (void)state;
    assert_int_equal(start(&w, &group, 0, true), TIDE__ADMITTED);
    assert_int_equal(start(&w, &group, 0, false), TIDE__ADMITTED);
    assert_int_equal(start(&w, &group, -hour_ms, false), TIDE__DELAYED);
    assert_int_equal(start(&w, &group, hour_ms, true), TIDE__ADMITTED); /* It was harmless. */

    assert_int_equal(start(&w, &group, 0, false), TIDE__ADMITTED);
    assert_int_equal(start(&w, &group, hour_ms, false), TIDE__ADMITTED);
    assert_int_equal(start(&w, &group, hour_ms, false), TIDE__QUARANTINED);
    assert_int_equal(start(&w, &group, 25 * hour_ms, false), TIDE__ADMITTED);
    assert_int_equal(start(&w, &group, hour_ms, false), TIDE__QUARANTINED);
    group.text_hash++;
    assert_int_equal(start(&w, &group, 0, true), TIDE__ADMITTED);
    free_documents(&w);
}

static void test_ruler__a_group_that_has_crashed_is_quarantined_at_once(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER};
    const struct tide_kv kv = {.context = &w, .put = put, .remove = remove_document, .get = get};
    struct tide_ruler ruler = {.options = {.kv = &kv}};
    struct tide__group group = {.name = TIDE_SLICE("g"), .rule_count = 1, .text_hash = UINT64_MAX};
    const struct tide__group other = {.name = TIDE_SLICE("h"), .text_hash = UINT64_MAX};
    struct tide__run run = {.state = {.group = &group}};

    (void)state;
    assert_int_equal(start(&w, &group, 0, false), TIDE__ADMITTED);
    assert_int_equal(start(&w, &group, 0, false), TIDE__ADMITTED); /* Kills count for no file. */
    tide__quarantine_open(&ruler);
    tide__crash_note(&group, ruler.crash.note);
    ruler.crash.is_pending = true;
    assert_int_equal(tide__quarantine_begin(&ruler, &run), TIDE__DELAYED);
    assert_true(tide__quarantine_publish(&ruler));
    assert_int_equal(start(&w, &group, 3600000, false), TIDE__QUARANTINED);
    assert_int_equal(start(&w, &other, 0, true), TIDE__ADMITTED);
    group.text_hash--;
    assert_int_equal(start(&w, &group, 0, true), TIDE__ADMITTED);
    assert_int_equal(count_unfinished_locked(&w), 0);
    free_documents(&w);
}

/* Lets the watchdog look after the run has computed for cpu_ms more. Returns whether the crash file
 * then names its group. */
static bool is_named(struct tide_ruler *ruler, const char *path, int64_t cpu_ms)
{
    char expected[TIDE__CRASH_NOTE_BYTES + 1];
    struct tide_buf note = {0};
    bool named;

    ruler->runs[0]->progress.seen_cpu_ms -= cpu_ms;
    (void)tide__quarantine_watch(ruler);
    tide__crash_note(ruler->set.groups[0], expected);
    assert_int_equal(tide_file_read(path, 100, &note, NULL), TIDE_OK);
    named = tide_slice_eq(tide_buf_view(&note), tide_slice_str(expected));
    assert_true(named || note.len == 0);
    tide_buf_deinit(&note);
    return named;
}

/* The group is from a file, so nothing else would keep it from stalling the next process. */
static void test_ruler__the_crash_file_names_a_group_while_it_has_stalled(void **state)
{
    const int64_t timeout_ms = 600000;
    char path[] = "/tmp/tide-stall-XXXXXX";
    struct tide__group group = {.name = TIDE_SLICE("g")}, *groups = &group;
    struct tide__run run = {.busy = true, .progress = {.cpu_clock = CLOCK_THREAD_CPUTIME_ID}};
    struct tide__run *runs = &run;
    struct tide_ruler ruler = {.options = {.query_timeout_ms = timeout_ms, .crash_path = path},
                               .lock = PTHREAD_MUTEX_INITIALIZER,
                               .runs = &runs,
                               .set = {.groups = &groups, .group_count = 1},
                               .fair_queue = {.busy_all = 1}};
    const struct tide__eval_context env = tide__run_eval_context(&ruler, &run);
    struct tide_query_limits limits = {0};

    (void)state;
    close(mkstemp(path));
    tide__quarantine_open(&ruler);
    assert_false(is_named(&ruler, path, timeout_ms));
    assert_int_equal(tide__rule_query_begin(&env, &limits, NULL), TIDE_OK);
    assert_false(is_named(&ruler, path, 3 * timeout_ms)); /* It has many slow rules. */
    assert_true(is_named(&ruler, path, 3 * timeout_ms));
    run.busy = false;
    assert_false(is_named(&ruler, path, 0));
    unlink(path);
}

/* A tenant with five groups, and another one with a single group. */
static void test_ruler__states_of_a_tenant_leave_room_for_others(void **state)
{
    const size_t large = TIDE_KV_VALUE_BYTES_MAX;
    struct tide__group groups[6], *list[6];
    struct tide__run runs[6], *run_list[6];
    struct tide_ruler ruler = {.lock = PTHREAD_MUTEX_INITIALIZER,
                               .runs = run_list,
                               .set = {.groups = list, .group_count = 6}};

    (void)state;
    for (size_t i = 0; i < 6; i++) {
        groups[i] = (struct tide__group){.tenant = i < 5 ? TIDE_SLICE("a") : TIDE_SLICE("b"),
                                         .is_managed = true};
        runs[i] = (struct tide__run){.state = {.group = &groups[i]}, .owned = true};
        list[i] = &groups[i];
        run_list[i] = &runs[i];
    }
    for (size_t i = 0; i < 4; i++) {
        assert_true(tide__state_fits(&ruler, &runs[i], large));
        atomic_store(&runs[i].stored_bytes, large);
    }
    assert_true(tide__state_fits(&ruler, &runs[0], large)); /* In place of its old one. */
    assert_false(tide__state_fits(&ruler, &runs[4], large));
    assert_true(tide__state_fits(&ruler, &runs[4], 1000));
    assert_true(tide__state_fits(&ruler, &runs[5], large));
    assert_false(tide__state_fits(&ruler, &runs[5], large + 1));
    groups[4].is_managed = false; /* Its rule file is the operator's. */
    assert_true(tide__state_fits(&ruler, &runs[4], large));
}

/* The state of another tenant, which may be large, is not even read. */
static void test_ruler__shows_alerts_without_the_states_of_others(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER};
    const struct tide_kv kv = {.context = &w, .put = put, .list = list};
    struct tide__group group = {.tenant = TIDE_SLICE("a"), .name = TIDE_SLICE("g")};
    struct tide__group other = {.tenant = TIDE_SLICE("b"), .name = TIDE_SLICE("g")};
    struct tide__group *groups[] = {&group, &other};
    struct tide_ruler ruler = {.lock = PTHREAD_MUTEX_INITIALIZER,
                               .idle = PTHREAD_COND_INITIALIZER,
                               .options = {.kv = &kv},
                               .set = {.groups = groups, .group_count = 2}};
    char key[TIDE__STATE_KEY_BYTES];
    struct tide_buf text = {0};
    struct tide_json json = tide_json(&text);
    uint64_t version;

    (void)state;
    tide__state_key(&other, key);
    assert_int_equal(put(&w, tide_slice_str(key), TIDE_SLICE("\xff"), 0, &version, NULL), TIDE_OK);
    assert_int_equal(tide__alerts_write_json(&ruler, TIDE_SLICE("a"), &json, NULL), TIDE_OK);
    assert_int_not_equal(tide__alerts_write_json(&ruler, TIDE_SLICE("b"), &json, NULL), TIDE_OK);
    tide_buf_deinit(&text);
    free_documents(&w);
}

static bool shows(struct tide_ruler *ruler, const char *text)
{
    const struct tide__rules_filter all = {
        .tenant = TIDE_SLICE("a"), .alerting = true, .recording = true};
    struct tide_buf body = {0};
    struct tide_json json = tide_json(&body);
    bool found;

    assert_int_equal(tide__rules_write_json(ruler, &all, &json, NULL), TIDE_OK);
    found = tide_slice_find(tide_buf_view(&body), tide_slice_str(text)) != SIZE_MAX;
    tide_buf_deinit(&body);
    return found;
}

/* Any querier accepts rules, even if no ruler evaluates them. */
static void test_ruler__shows_that_no_ruler_is_running(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER};
    const struct tide_kv kv = {.context = &w, .put = put, .list = list};
    struct tide__rule rule = {.name = TIDE_SLICE("r"), .expr = TIDE_SLICE("m")};
    struct tide__group group = {
        .tenant = TIDE_SLICE("a"), .name = TIDE_SLICE("g"), .rules = &rule, .rule_count = 1};
    struct tide__group *groups[] = {&group};
    struct tide_ruler ruler = {.lock = PTHREAD_MUTEX_INITIALIZER,
                               .idle = PTHREAD_COND_INITIALIZER,
                               .options = {.kv = &kv},
                               .set = {.groups = groups, .group_count = 1}};

    (void)state;
    tide__ruler_set_peer_count(&ruler, 1, 1000);
    tide__ruler_set_peer_count(&ruler, 0, 100000);
    tide__ruler_set_peer_count(&ruler, 0, 110000);
    assert_true(shows(&ruler, "\"health\":\"unknown\""));
    tide__ruler_set_peer_count(&ruler, 0, 130000);
    assert_true(shows(&ruler, "no process with the role ruler"));
    tide__ruler_set_peer_count(&ruler, 1, 131000);
    assert_true(shows(&ruler, "\"health\":\"unknown\""));
}

/* ---- The HTTP API ---- */

static enum tide_err tenant_a(const struct tide_http_exchange *x, struct tide_slice *out,
                              struct tide_diag *diag)
{
    (void)x;
    (void)diag;
    *out = TIDE_SLICE("a");
    return TIDE_OK;
}

/* Checks the status of a GET request. The body must be `text` if that is 200, or else contain it.
 */
static void expect(const struct tide_http_server *server, const char *path, int status,
                   const char *text)
{
    const struct tide_http_client_config direct = {.ignore_proxy_environment = true};
    char url[256];
    struct tide_buf body = {0};
    const struct tide_http_client_request request = {
        .url = url, .config = &direct, .into = &body, .into_bytes_max = SIZE_MAX};
    struct tide_http_client_response response;
    struct tide_http_client *client;

    (void)snprintf(url, sizeof(url), "http://127.0.0.1:%u%s", tide_http_server_port(server), path);
    assert_int_equal(tide_http_client_new(&client), TIDE_OK);
    assert_int_equal(tide_http_client_do(client, &request, &response, NULL), TIDE_OK);
    assert_int_equal(response.status, status);
    if (status != 200)
        assert_int_not_equal(tide_slice_find(response.error_body, tide_slice_str(text)), SIZE_MAX);
    else if (text != NULL)
        assert_true(tide_slice_eq(tide_buf_view(&body), tide_slice_str(text)));
    tide_http_client_free(client);
    tide_buf_deinit(&body);
}

static struct tide_http_server *serve(struct tide_ruler *ruler)
{
    struct tide_http_routes routes = {.list = NULL};
    struct tide_http_options options = {.listen = "127.0.0.1:0",
                                        .loop_threads = 1,
                                        .pool_threads = {1, 1, 1, 1},
                                        .pool_queue_max = {4, 4, 4, 4},
                                        .connections_max = 16,
                                        .idle_timeout_s = 600,
                                        .request_timeout_s = 600,
                                        .bodies_bytes_max = 16 << 20};
    struct tide_http_server *server;

    ruler->options.tenant = tenant_a;
    tide_ruler_routes(ruler, &routes);
    options.routes = routes.list;
    options.route_count = routes.count;
    assert_int_equal(tide_http_server_start(&options, &server, NULL), TIDE_OK);
    tide_http_routes_deinit(&routes);
    return server;
}

static void check_parameters(struct world *w, struct tide_ruler *ruler)
{
    static const char no_groups[] = "{\"status\":\"success\",\"data\":{\"groups\":[]}}";
    struct tide_http_server *s = serve(ruler);

    (void)w;
    expect(s, "/api/v1/rules", 200, no_groups);
    expect(s, "/api/v1/alerts", 200, "{\"status\":\"success\",\"data\":{\"alerts\":[]}}");
    expect(s, "/api/v1/alertmanagers", 200,
           "{\"status\":\"success\",\"data\":{\"activeAlertmanagers\":[],"
           "\"droppedAlertmanagers\":[]}}");
    expect(s, "/api/v1/rules?type=alert&exclude_alerts=true&group_limit=5&rule_name[]=b&match[]=x",
           200, no_groups);
    expect(s, "/api/v1/rules?group_limit=5&group_next_token=a", 400, "no such group");
    expect(s, "/api/v1/rules?type=other", 400, "not supported value \\\"other\\\"");
    expect(s, "/api/v1/rules?exclude_alerts=perhaps", 400, "exclude_alerts");
    expect(s, "/api/v1/rules?group_next_token=a", 400, "group_limit");
    expect(s, "/api/v1/rules?group_limit=a", 400, "group_limit");
    expect(s, "/api/v1/rules?group_limit=0", 400, "greater than 0");
    expect(s, "/api/v1/rules?match[]=1", 400, "match[]");
    tide_http_server_stop(s, 0);
}

static void test_api__checks_parameters(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER,
                             .changed = PTHREAD_COND_INITIALIZER};

    (void)state;
    run(&w, "", check_parameters);
}

static void test_api__large_responses_count_against_the_tenant(void **state)
{
    static struct world w = {.lock = PTHREAD_MUTEX_INITIALIZER};
    static uint8_t expr[300000];
    const struct tide_kv kv = {.context = &w, .list = list};
    struct tide__rule rule = {.name = TIDE_SLICE("r"), .expr = {expr, sizeof(expr)}};
    struct tide__group group = {
        .tenant = TIDE_SLICE("a"), .name = TIDE_SLICE("g"), .rules = &rule, .rule_count = 1};
    struct tide__group *groups[] = {&group};

    (void)state;
    memset(expr, 'm', sizeof(expr));
    for (int fits = 0; fits <= 1; fits++) {
        /* A tenant may use three quarters of the budget. */
        struct tide_ruler ruler = {.lock = PTHREAD_MUTEX_INITIALIZER,
                                   .idle = PTHREAD_COND_INITIALIZER,
                                   .options = {.kv = &kv, .query_timeout_ms = 600000},
                                   .api_budget = {.memory_bytes_max = fits ? 450000 : 350000},
                                   .set = {.groups = groups, .group_count = 1}};
        struct tide_http_server *s = serve(&ruler);

        expect(s, "/api/v1/rules", fits ? 200 : 422, fits ? NULL : "needs more memory");
        tide_http_server_stop(s, 0);
        assert_int_equal(ruler.api_budget.memory_bytes, 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_ruler__slow_groups_leave_a_thread_to_other_tenants),
        cmocka_unit_test(test_ruler__an_unreadable_group_stops_no_others),
        cmocka_unit_test(test_ruler__a_group_goes_on_without_an_unreadable_state),
        cmocka_unit_test(test_ruler__sends_alerts_while_nothing_can_be_stored),
        cmocka_unit_test(test_ruler__builtin_alerts_go_on_without_a_shard),
        cmocka_unit_test(test_ruler__builtin_alerts_do_not_end_because_of_a_missing_shard),
        cmocka_unit_test(test_ruler__a_group_with_partial_responses_has_a_grace_period),
        cmocka_unit_test(test_reload__series_end_if_a_renamed_group_is_removed_before_its_turn),
        cmocka_unit_test(test_reload__series_end_after_the_results_of_a_canceled_evaluation),
        cmocka_unit_test(test_reload__series_end_after_the_newest_result_of_either_name),
        cmocka_unit_test(test_ruler__a_group_that_ends_rulers_is_quarantined),
        cmocka_unit_test(test_ruler__a_group_that_has_crashed_is_quarantined_at_once),
        cmocka_unit_test(test_ruler__more_slow_tenants_than_threads_stop_no_others),
        cmocka_unit_test(test_ruler__the_crash_file_names_a_group_while_it_has_stalled),
        cmocka_unit_test(test_ruler__states_of_a_tenant_leave_room_for_others),
        cmocka_unit_test(test_ruler__shows_alerts_without_the_states_of_others),
        cmocka_unit_test(test_ruler__a_run_that_has_found_no_state_replaces_none),
        cmocka_unit_test(test_ruler__a_group_that_overtakes_its_input_repeats),
        cmocka_unit_test(test_ruler__shows_that_no_ruler_is_running),
        cmocka_unit_test(test_api__checks_parameters),
        cmocka_unit_test(test_api__large_responses_count_against_the_tenant),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

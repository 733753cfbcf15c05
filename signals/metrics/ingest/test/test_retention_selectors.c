/* Retention by selector: samples past it are in no query result, whether they are in a head or in a
 * block, and results that had them are invalidated. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_flush.h"

#include "tide/model/presence.h"
#include "tide/source/storage.h"

#include <stdio.h>
#include <stdlib.h>

#define STEP_MS TIDE__RETENTION_STEP_MS
#define SERIES 12
#define SAMPLES_MAX 400
#define NAME_BYTES 16

static const char *const metrics[] = {"keep", "debug_a", "debug_b"};

/* The selectors {__name__=~"debug_.*"} and {n="1"}. */
struct setting {
    struct tide_arena *arena;
    struct tide_matcher matchers[2];
    struct tide_selector_retention list[2];
};

static void setting_init(struct setting *s, int64_t debug_ms, int64_t first_ms)
{
    s->arena = tide_arena_new(0);
    assert_int_equal(tide_matcher_init(&s->matchers[0], TIDE_MATCH_RE, TIDE_SLICE("__name__"),
                                       TIDE_SLICE("debug_.*"), s->arena, NULL),
                     TIDE_OK);
    assert_int_equal(tide_matcher_init(&s->matchers[1], TIDE_MATCH_EQ, TIDE_SLICE("n"),
                                       TIDE_SLICE("1"), s->arena, NULL),
                     TIDE_OK);
    s->list[0] =
        (struct tide_selector_retention){&s->matchers[0], 1, debug_ms, TIDE_SIGNAL_METRICS};
    s->list[1] =
        (struct tide_selector_retention){&s->matchers[1], 1, first_ms, TIDE_SIGNAL_METRICS};
}

static void setting_deinit(struct setting *s)
{
    tide_matchers_release(s->matchers, 2);
    tide_arena_free(s->arena);
}

/* Puts the first count selectors in force for all tenants. */
static void selectors_set(struct flush_store *a, const struct setting *s, size_t count)
{
    a->store.options.selectors = (struct tide_selectors){s->list, count};
    store_reload(&a->store);
    store_pass(&a->store, TIDE__TIME_HELD_MS);
}

/* ---- The model ---- */

struct sample {
    int series;
    int64_t ts_ms;
};
struct model {
    struct sample samples[SAMPLES_MAX];
    size_t count;
    int64_t now_ms;
    const struct setting *setting;
    size_t selector_count;
};

static void series_name(int series, char name[NAME_BYTES])
{
    snprintf(name, NAME_BYTES, "%s/%d", metrics[series % 3], series / 3);
}

static bool is_visible(const struct model *m, const struct sample *sample)
{
    const int64_t step_ms = m->now_ms / STEP_MS * STEP_MS;
    const bool matches[2] = {sample->series % 3 > 0, sample->series / 3 == 1};

    for (size_t i = 0; i < m->selector_count; i++)
        if (matches[i] && sample->ts_ms < step_ms - m->setting->list[i].time_ms)
            return false;
    return true;
}

static int compare_texts(const void *a, const void *b)
{
    return strcmp(a, b);
}

struct texts {
    char list[SAMPLES_MAX * 2][48];
    size_t count;
};

static void texts_add(struct texts *texts, const char *text)
{
    assert_true(texts->count < sizeof(texts->list) / sizeof(texts->list[0]));
    snprintf(texts->list[texts->count++], sizeof(texts->list[0]), "%s", text);
}

static void texts_sort(struct texts *texts)
{
    size_t kept = 0;

    qsort(texts->list, texts->count, sizeof(texts->list[0]), compare_texts);
    for (size_t i = 0; i < texts->count; i++)
        if (i == 0 || strcmp(texts->list[i], texts->list[kept - 1]) != 0)
            memmove(texts->list[kept++], texts->list[i], sizeof(texts->list[0]));
    texts->count = kept;
}

static void texts_check(struct texts *found, struct texts *expected)
{
    texts_sort(found);
    texts_sort(expected);
    for (size_t i = 0; i < found->count && i < expected->count; i++)
        assert_string_equal(found->list[i], expected->list[i]);
    assert_int_equal(found->count, expected->count);
}

/* ---- Queries ---- */

/* Callers retry after TIDE_ERR_UNAVAILABLE: samples have just moved into blocks. */
static struct tide_series_set *select_all(const struct tide_source *source,
                                          const struct tide_select *select,
                                          struct tide_query_limits *limits)
{
    struct tide_select any_order = *select; /* Queries take any order, too. */
    struct tide_series_set *set;
    struct tide_diag diag;
    enum tide_err err;

    any_order.any_order = true;
    do {
        diag.text[0] = '\0';
        err = source->select(source->context, &any_order, limits, &set, &diag);
    } while (err == TIDE_ERR_UNAVAILABLE);
    if (err != TIDE_OK)
        fail_msg("selecting: %s", diag.text);
    return set;
}

/* Selects series and reads their samples into batch. */
static struct tide_series_set *read_samples(const struct tide_source *source,
                                            const struct tide_select *select,
                                            struct tide_query_limits *limits,
                                            struct tide_batch *batch)
{
    struct tide_series_set *set = select_all(source, select, limits);
    enum tide_err err = TIDE_OK;

    if (set->count > 0)
        err = set->ops->read(set, 0, set->count, select->mint_ms, select->maxt_ms, batch);
    if (err == TIDE_ERR_UNAVAILABLE) {
        tide_batch_end(batch);
        set->ops->free(set);
        return read_samples(source, select, limits, batch);
    }
    assert_int_equal(err, TIDE_OK);
    return set;
}

static void add_name(struct tide_series_set *set, size_t i, char name[NAME_BYTES])
{
    struct tide_slice metric, n;

    assert_int_equal(tide_series_label_values(set, i, 1, TIDE_SLICE("__name__"), &metric), TIDE_OK);
    assert_int_equal(tide_series_label_values(set, i, 1, TIDE_SLICE("n"), &n), TIDE_OK);

    snprintf(name, NAME_BYTES, "%.*s/%.*s", TIDE_SLICE_ARGS(metric), TIDE_SLICE_ARGS(n));
}

static void check_samples(const struct model *m, const struct tide_source *source,
                          const struct tide_select *select)
{
    static struct texts found, expected;
    struct tide_query_limits limits = {.deadline_mono_ms = 0};
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *set = read_samples(source, select, &limits, &batch);
    char name[NAME_BYTES], text[48];

    found.count = expected.count = 0;
    for (size_t i = 0; i < set->count; i++) {
        add_name(set, i, name);
        for (size_t k = 0; k < batch.series[i].count; k++) {
            snprintf(text, sizeof(text), "%s %lld", name, (long long)batch.series[i].times_ms[k]);
            texts_add(&found, text);
        }
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    set->ops->free(set);
    for (size_t i = 0; i < m->count; i++) {
        const struct sample *s = &m->samples[i];

        if (!is_visible(m, s) || s->ts_ms < select->mint_ms || s->ts_ms > select->maxt_ms)
            continue;
        series_name(s->series, name);
        snprintf(text, sizeof(text), "%s %lld", name, (long long)s->ts_ms);
        texts_add(&expected, text);
    }
    texts_check(&found, &expected);
}

static bool take_text(void *context, const union tide_source_response *answer)
{
    char text[48];

    snprintf(text, sizeof(text), "%.*s", TIDE_SLICE_ARGS(answer->text));
    texts_add(context, text);
    return true;
}

/* Checks the series, and the values of __name__. */
static void check_lists(const struct model *m, const struct tide_source *source,
                        const struct tide_select *select)
{
    static struct texts found, expected, names;
    struct tide_query_limits limits = {.deadline_mono_ms = 0};
    struct tide_source_request source_request = {
        .kind = TIDE_REQUEST_LABELS, .select = *select, .name = TIDE_SLICE("__name__")};
    struct tide_series_set *set;
    char name[NAME_BYTES];
    enum tide_err err;

    found.count = expected.count = names.count = 0;
    source_request.select.present = true;
    set = select_all(source, &source_request.select, &limits);
    for (size_t i = 0; i < set->count; i++) {
        add_name(set, i, name);
        texts_add(&found, name);
    }
    set->ops->free(set);
    for (size_t i = 0; i < m->count; i++) {
        const struct sample *s = &m->samples[i];

        if (!is_visible(m, s) || s->ts_ms < select->mint_ms || s->ts_ms > select->maxt_ms)
            continue;
        series_name(s->series, name);
        texts_add(&expected, name);
        texts_add(&names, metrics[s->series % 3]);
    }
    texts_check(&found, &expected);
    do {
        found.count = 0;
        err = source->request(source->context, &source_request, &limits,
                              (struct tide_response_sink){&found, take_text}, NULL);
    } while (err == TIDE_ERR_UNAVAILABLE);
    assert_int_equal(err, TIDE_OK);
    texts_check(&found, &names);
}

static void check(const struct model *m, const struct tide_source *source)
{
    const int64_t span_ms = 20 * 24 * HOUR_MS;
    struct tide_select select = {.tenant = TIDE_SLICE("t"),
                                 .mint_ms = flush_now_ms - span_ms,
                                 .maxt_ms = flush_now_ms + span_ms};

    check_samples(m, source, &select);
    check_lists(m, source, &select);
    select.mint_ms = m->now_ms - rand() % (12 * 24) * HOUR_MS;
    select.maxt_ms = select.mint_ms + rand() % 48 * HOUR_MS;
    check_samples(m, source, &select);
    check_lists(m, source, &select);
}

/* ---- Tests ---- */

static void write_some(struct flush_store *a, struct model *m, int count)
{
    struct request request;
    struct outcome out;

    request_init(&request, &a->store, "t");
    for (int i = 0; i < count && m->count < SAMPLES_MAX; i++) {
        const int series = rand() % SERIES;
        const int64_t hours = rand() % 2 == 0 ? rand() % 6 : rand() % (10 * 24);
        const int64_t ts_ms = m->now_ms - hours * HOUR_MS - rand() % (int)HOUR_MS;

        request_sample(&request, metrics[series % 3], series / 3, ts_ms, 1);
        m->samples[m->count++] = (struct sample){series, ts_ms};
    }
    request_send(&request, m->now_ms, &out);
    assert_int_equal(out.err, TIDE_OK);
    assert_int_equal(out.reject_count, 0);
    request_deinit(&request);
}

/* Random writes, moves into blocks, settings and restarts, while the time goes on. */
static void test_retention_selectors__no_answer_has_samples_past_their_retention(void **state)
{
    struct flush_store *a = *state;
    static struct model m;
    struct setting settings[2];

    srand(11);
    setting_init(&settings[0], 3 * 24 * HOUR_MS, 24 * HOUR_MS);
    setting_init(&settings[1], 2 * HOUR_MS, 5 * 24 * HOUR_MS);
    m = (struct model){.now_ms = flush_now_ms, .setting = &settings[0]};
    store_clock_set(&a->store, m.now_ms);
    for (int round = 0; round < 60; round++) {
        const struct tide_storage_options options = {
            .recent = tide_ingest_source(a->store.ingester),
            .objects = a->objects,
            .identity_seed = tide_ingester_identity_seed(a->store.ingester),
            .cache_bytes_max = 16u << 20};
        struct tide_storage *storage;
        struct tide_source source;

        write_some(a, &m, 10);
        assert_int_equal(tide_storage_new(&options, &storage), TIDE_OK);
        source = tide_storage_source(storage);
        check(&m, &source);
        tide_storage_free(storage);
        switch (rand() % 5) {
        case 0:
            assert_int_equal(flush_all(a), TIDE_OK);
            break;
        case 1:
            m.now_ms += rand() % (int)(5 * HOUR_MS);
            store_clock_set(&a->store, m.now_ms);
            break;
        case 2:
            m.setting = &settings[rand() % 2];
            m.selector_count = (size_t)rand() % 3;
            selectors_set(a, m.setting, m.selector_count);
            break;
        case 3:
            store_close(&a->store);
            store_open(&a->store);
            break;
        default:
            break;
        }
    }
    store_close(&a->store);
    setting_deinit(&settings[0]);
    setting_deinit(&settings[1]);
}

static void add_range(void *context, int64_t min_ms, int64_t max_ms)
{
    int64_t *range = context;

    range[0] = min_ms < range[0] ? min_ms : range[0];
    range[1] = max_ms > range[1] ? max_ms : range[1];
}

/* Gets the times that have changed since the epoch. */
static void changed_since(struct flush_store *a, uint64_t since, int64_t range[2])
{
    const struct tide_source *source = tide_ingest_source(a->store.ingester);
    const struct tide_select select = {.tenant = TIDE_SLICE("t"),
                                       .mint_ms = flush_now_ms - 100 * HOUR_MS,
                                       .maxt_ms = flush_now_ms};
    struct tide_diag diag = {{0}};

    range[0] = INT64_MAX;
    range[1] = INT64_MIN;
    assert_int_equal(source->changes(source->context, &select, since, NULL,
                                     &(struct tide_changes_sink){range, add_range}, &diag),
                     TIDE_OK);
}

static void test_retention_selectors__results_count_as_old_when_samples_disappear(void **state)
{
    struct flush_store *a = *state;
    struct setting setting;
    int64_t range[2], hidden_ms;
    uint64_t since;

    setting_init(&setting, 50 * HOUR_MS, HOUR_MS);
    for (int n = 0; n < 20; n++) /* In each shard. */
        write_one(&a->store, "t", "debug_a", n, flush_now_ms - 49 * HOUR_MS, 1);
    store_clock_set(&a->store, flush_now_ms);
    assert_int_equal(flush_all(a), TIDE_OK); /* Else they would move at some time below. */
    since = tide_epoch_end();
    selectors_set(a, &setting, 1);
    changed_since(a, since, range);
    assert_int_equal(range[0], flush_now_ms - 100 * HOUR_MS);
    assert_int_equal(range[1], flush_now_ms);
    /* The same again changes nothing. */
    since = tide_epoch_end();
    selectors_set(a, &setting, 1);
    changed_since(a, since, range);
    assert_true(range[0] > range[1]);
    /* The time goes on: what disappears has changed, and not much else. */
    store_clock_set(&a->store, flush_now_ms + 2 * HOUR_MS);
    changed_since(a, since, range);
    hidden_ms = flush_now_ms - 49 * HOUR_MS;
    assert_true(range[0] <= hidden_ms && range[1] >= hidden_ms);
    assert_true(range[0] > hidden_ms - 4 * HOUR_MS && range[1] < hidden_ms + 4 * HOUR_MS);
    setting_deinit(&setting);
    a->store.options.selectors = (struct tide_selectors){.list = NULL};
}

static void
test_retention_selectors__results_of_a_tenant_that_has_only_blocks_count_as_old(void **state)
{
    struct flush_store *a = *state;
    struct setting setting;
    int64_t range[2];
    uint64_t since;

    setting_init(&setting, 50 * HOUR_MS, HOUR_MS);
    flush_add_block(a, "t", flush_now_ms - 49 * HOUR_MS, flush_now_ms - 48 * HOUR_MS);
    store_clock_set(&a->store, flush_now_ms);
    selectors_set(a, &setting, 1);
    since = tide_epoch_end();
    changed_since(a, since, range);
    assert_true(range[0] > range[1]);
    store_clock_set(&a->store, flush_now_ms + 2 * HOUR_MS);
    changed_since(a, since, range);
    assert_true(range[0] <= flush_now_ms - 49 * HOUR_MS);
    setting_deinit(&setting);
    a->store.options.selectors = (struct tide_selectors){.list = NULL};
}

/* A tenant with selectors of its own, or with none, has none of the others. */
static void test_retention_selectors__tenants_may_have_their_own(void **state)
{
    struct flush_store *a = *state;
    struct setting setting;
    struct tide_tenant_retention own[2] = {{.tenant = TIDE_SLICE("more")},
                                           {.tenant = TIDE_SLICE("none")}};

    setting_init(&setting, HOUR_MS, HOUR_MS);
    own[0].selectors = (struct tide_selectors){&setting.list[1], 1};
    a->store.options.tenants = own;
    a->store.options.tenant_count = 2;
    store_clock_set(&a->store, flush_now_ms);
    for (int i = 0; i < 3; i++) {
        static const char *const tenants[] = {"more", "none", "others"};

        write_one(&a->store, tenants[i], "debug_a", 1, flush_now_ms - 9 * HOUR_MS, 1);
        write_one(&a->store, tenants[i], "debug_a", 2, flush_now_ms - 9 * HOUR_MS, 1);
    }
    selectors_set(a, &setting, 1);
    assert_null(strstr(read_all(&a->store, "more", "debug_a"), "n=\"1\"} 1"));
    assert_non_null(strstr(read_all(&a->store, "more", "debug_a"), "n=\"2\"} 1"));
    assert_non_null(strstr(read_all(&a->store, "none", "debug_a"), "n=\"1\"} 1"));
    assert_null(strstr(read_all(&a->store, "others", "debug_a"), "} 1"));
    setting_deinit(&setting);
    a->store.options = (struct tide_ingester_options){.tenants = NULL};
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, flush_setup, flush_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_retention_selectors__no_answer_has_samples_past_their_retention),
        TEST(test_retention_selectors__results_count_as_old_when_samples_disappear),
        TEST(test_retention_selectors__results_of_a_tenant_that_has_only_blocks_count_as_old),
        TEST(test_retention_selectors__tenants_may_have_their_own),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

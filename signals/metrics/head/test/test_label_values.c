/* Lists of label values have exactly those whose series have a sample in the range. */
#include "head_private.h"
#include "support_model.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define START_MS INT64_C(1700006400000)
#define MINUTE_MS 60000
/* So many values that the index releases the lock while it lists them. */
#define SERIES 17000u
#define GROUPS 40u

/* Series i has one sample in minute i % 10, and every third one also has a sample in minute 50. */
static bool is_there(unsigned i, unsigned from, unsigned to)
{
    return (i % 10 >= from && i % 10 <= to) || (i % 3 == 0 && from <= 50 && to >= 50);
}

static void add_series(struct tide_head *head, unsigned i)
{
    char name[16], group[16];
    struct tide_label pairs[] = {{TIDE_SLICE("__name__"), {(const uint8_t *)name, 0}},
                                 {TIDE_SLICE("group"), {(const uint8_t *)group, 0}}};
    const struct tide_labels labels = {pairs, 2};
    const uint64_t bits = tide_value_bits(1);
    uint32_t ref;

    pairs[0].value.len = (size_t)snprintf(name, sizeof(name), "m%u", i);
    pairs[1].value.len = (size_t)snprintf(group, sizeof(group), "%u", i / 10 % GROUPS);
    assert_int_equal(
        tide_head_series(head, tide_labels_identity(TIDE_SLICE("t"), labels, 0), labels, &ref),
        TIDE_OK);
    for (unsigned k = 0; k < (i % 3 == 0 ? 2u : 1u); k++) {
        const int64_t ts_ms = START_MS + (int64_t)(k == 0 ? i % 10 : 50) * MINUTE_MS;
        struct tide_head_rejects rejects = {0};

        assert_int_equal(tide_head_append(head, &ref, &ts_ms, &bits, NULL, 1, NULL, &rejects),
                         TIDE_OK);
        assert_int_equal(rejects.count, 0);
    }
}

struct counting {
    struct tide_head *head;
    size_t count;
};

/* The receiver may wait for a slow process. Samples must not wait with it. */
static void count_unlocked(struct counting *counting)
{
    assert_int_equal(pthread_rwlock_trywrlock(&counting->head->lock), 0);
    tide__head_unlock(counting->head);
    counting->count++;
}

static bool count_text(void *context, struct tide_slice text)
{
    assert_true(text.len > 0);
    count_unlocked(context);
    return true;
}

static bool count_pair(void *context, const union tide_source_response *answer)
{
    assert_true(answer->pair.series > 0);
    count_unlocked(context);
    return true;
}

/* Returns how many values of a label the head gives that were not known. */
static size_t count_values(struct tide_head *head, const struct tide_select *select,
                           struct tide_slice name, const char *known)
{
    struct counting counting = {.head = head};
    struct tide_label_collector collector = {.sink = count_text, .sink_context = &counting};

    if (known != NULL)
        assert_true(tide_label_collector_emit(&collector, tide_slice_str(known)));
    counting.count = 0;
    assert_int_equal(tide_head_list(head, select, name, NULL, &collector), TIDE_OK);
    tide_label_collector_deinit(&collector);
    return counting.count;
}

static void check(struct tide_head *head, unsigned from, unsigned to, bool one_group)
{
    struct tide_slice seven = TIDE_SLICE("7");
    const struct tide_matcher group = {.op = TIDE_MATCH_EQ,
                                       .kind = TIDE_MATCH_LITERALS,
                                       .name = TIDE_SLICE("group"),
                                       .value = seven,
                                       .literals = &seven,
                                       .literal_count = 1};
    const struct tide_select select = {.mint_ms = START_MS + (int64_t)from * MINUTE_MS,
                                       .maxt_ms = START_MS + (int64_t)to * MINUTE_MS,
                                       .present = true,
                                       .matchers = &group,
                                       .matcher_count = one_group};
    size_t want_names = 0, want_groups = 0;
    bool seen[GROUPS] = {false};

    for (unsigned i = 0; i < SERIES; i++) {
        const unsigned own = i / 10 % GROUPS;

        if (!is_there(i, from, to) || (one_group && own != 7))
            continue;
        want_names++;
        want_groups += !seen[own];
        seen[own] = true;
    }
    assert_int_equal(count_values(head, &select, TIDE_SLICE("__name__"), NULL), want_names);
    assert_int_equal(count_values(head, &select, TIDE_SLICE("group"), NULL), want_groups);
    assert_int_equal(count_values(head, &select, TIDE_SLICE("group"), "7"), want_groups - seen[7]);
    assert_int_equal(count_values(head, &select, (struct tide_slice){NULL, 0}, "group"),
                     want_names > 0);
}

static void test_label_values__are_those_of_series_with_samples_in_the_range(void **state)
{
    static const unsigned ranges[][2] = {{0, 9},  {3, 3},  {3, 50},  {0, 60},
                                         {9, 60}, {0, 49}, {20, 30}, {50, 50}};
    struct counting pairs = {0};
    struct tide_head *head;

    (void)state;
    assert_int_equal(tide_head_new(&tide_head_options_default, &head), TIDE_OK);
    for (unsigned i = 0; i < SERIES; i++)
        add_series(head, i);
    for (size_t i = 0; i < sizeof(ranges) / sizeof(ranges[0]); i++)
        for (unsigned one_group = 0; one_group < 2; one_group++)
            check(head, ranges[i][0], ranges[i][1], one_group != 0);
    pairs.head = head;
    assert_int_equal(tide_head_count_pairs(head, (struct tide_slice){NULL, 0},
                                           (struct tide_response_sink){&pairs, count_pair}),
                     TIDE_OK);
    assert_int_equal(pairs.count, SERIES + GROUPS);
    tide_head_free(head);
}

/* ---- The zone map ---- */

/* Adds a pod whose series fill one zone, and have a sample in the minute of its number. */
static void add_pod(struct tide_head *head, unsigned pod)
{
    for (unsigned i = 0; i < TIDE__ZONE_REFS; i++) {
        char name[16], number[16];
        struct tide_label pairs[] = {{TIDE_SLICE("__name__"), {(const uint8_t *)name, 0}},
                                     {TIDE_SLICE("pod"), {(const uint8_t *)number, 0}}};
        const struct tide_labels labels = {pairs, 2};
        const int64_t ts_ms = START_MS + (int64_t)pod * MINUTE_MS;
        const uint64_t bits = tide_value_bits(1);
        struct tide_head_rejects rejects = {0};
        uint32_t ref = 0;

        pairs[0].value.len = (size_t)snprintf(name, sizeof(name), "m%u", i);
        pairs[1].value.len = (size_t)snprintf(number, sizeof(number), "%u", pod);
        assert_int_equal(
            tide_head_series(head, tide_labels_identity(TIDE_SLICE("t"), labels, 0), labels, &ref),
            TIDE_OK);
        assert_int_equal(tide_head_append(head, &ref, &ts_ms, &bits, NULL, 1, NULL, &rejects),
                         TIDE_OK);
    }
}

static size_t count_pods(struct tide_head *head, int64_t ts_ms)
{
    const struct tide_select select = {.mint_ms = ts_ms, .maxt_ms = ts_ms, .present = true};

    return count_values(head, &select, TIDE_SLICE("pod"), NULL);
}

static void test_zone_map__follows_each_way_of_storing_a_sample(void **state)
{
    const int64_t ts_ms = START_MS + (int64_t)5 * MINUTE_MS;
    const uint32_t ended = TIDE__ZONE_REFS + 7, later = 8 * TIDE__ZONE_REFS + 7;
    const uint32_t with_histogram = 2 * TIDE__ZONE_REFS, replaced = 3 * TIDE__ZONE_REFS;
    const uint64_t bits = tide_value_bits(1);
    const double value = 1;
    const struct tide_series_samples sample = {.times_ms = &ts_ms, .values = &value, .count = 1};
    struct tide_head_rejects rejects = {0};
    struct tide_buf encoded = {0};
    struct tide_slice histogram;
    struct tide_head *head = NULL;

    (void)state;
    assert_int_equal(tide_head_new(&tide_head_options_default, &head), TIDE_OK);
    for (unsigned pod = 0; pod < 10; pod++)
        add_pod(head, pod);
    for (uint32_t pod = 1; pod < 10; pod++)
        assert_int_equal(tide__zone_excludes(&head->zones, pod * TIDE__ZONE_REFS, ts_ms, ts_ms),
                         pod != 5);
    assert_int_equal(count_pods(head, ts_ms), 1);

    assert_int_equal(tide_head_append(head, &ended, &ts_ms, &bits, NULL, 1, NULL, &rejects),
                     TIDE_OK);
    assert_int_equal(count_pods(head, ts_ms), 2);
    assert_int_equal(tide_head_append(head, &later, &ts_ms, &bits, NULL, 1, NULL, &rejects),
                     TIDE_OK);
    assert_int_equal(count_pods(head, ts_ms), 3);
    tide_histogram_encode(&(struct tide_histogram){.count = 0}, &encoded);
    histogram = tide_buf_view(&encoded);
    assert_int_equal(tide_head_append_histograms(head, &with_histogram, &ts_ms, &histogram, NULL, 1,
                                                 0, NULL, &rejects),
                     TIDE_OK);
    assert_int_equal(count_pods(head, ts_ms), 4);
    assert_int_equal(tide_head_replace(head, replaced, &sample, ts_ms, ts_ms), TIDE_OK);
    assert_int_equal(count_pods(head, ts_ms), 5);

    assert_int_equal(tide_head_truncate(head, INT64_MAX), TIDE_OK);
    for (uint32_t pod = 0; pod < 10; pod++)
        assert_null(tide__zone_of(&head->zones, pod * TIDE__ZONE_REFS));
    tide_buf_deinit(&encoded);
    tide_head_free(head);
}

/* Appends samples to a series, one in each second from from_ms on. */
static void add_seconds(struct tide_head *head, uint32_t ref, int64_t from_ms, unsigned count)
{
    const uint64_t bits = tide_value_bits(1);
    struct tide_head_rejects rejects = {0};

    for (int64_t ts_ms = from_ms; ts_ms < from_ms + (int64_t)count * 1000; ts_ms += 1000)
        assert_int_equal(tide_head_append(head, &ref, &ts_ms, &bits, NULL, 1, NULL, &rejects),
                         TIDE_OK);
    assert_int_equal(rejects.count, 0);
}

static void test_zone_map__is_built_again_from_each_kind_of_chunk(void **state)
{
    const int64_t early_ms = START_MS - (int64_t)30 * MINUTE_MS;
    const uint32_t with_histogram = 4 * TIDE__ZONE_REFS;
    struct model m = {.options = tide_head_options_default};
    struct tide_head_rejects rejects = {0};
    struct tide_buf encoded = {0};
    struct tide_slice histogram;
    struct tide__zone before[6];

    (void)state;
    assert_int_equal(tide_head_new(&m.options, &m.head), TIDE_OK);
    for (unsigned pod = 0; pod < 6; pod++)
        add_pod(m.head, pod);
    /* Zone 1 begins in sealed chunks, 2 in a sample that was out of order, and 3 in their chunk. */
    for (uint32_t ref = TIDE__ZONE_REFS; ref < 2 * TIDE__ZONE_REFS; ref++)
        add_seconds(m.head, ref, START_MS + (int64_t)2 * MINUTE_MS, 500);
    add_seconds(m.head, 2 * TIDE__ZONE_REFS, early_ms, 1);
    add_seconds(m.head, 3 * TIDE__ZONE_REFS, early_ms, 1000);
    tide_histogram_encode(&(struct tide_histogram){.count = 0}, &encoded);
    histogram = tide_buf_view(&encoded);
    assert_int_equal(tide_head_append_histograms(m.head, &with_histogram, &early_ms, &histogram,
                                                 NULL, 1, 0, NULL, &rejects),
                     TIDE_OK);
    for (uint32_t pod = 1; pod < 6; pod++)
        before[pod] = *tide__zone_of(&m.head->zones, pod * TIDE__ZONE_REFS);

    model_restart(&m);
    for (uint32_t pod = 1; pod < 6; pod++) {
        const struct tide__zone *zone = tide__zone_of(&m.head->zones, pod * TIDE__ZONE_REFS);

        assert_non_null(zone);
        assert_int_equal(zone->min_ms, before[pod].min_ms);
        assert_int_equal(zone->max_ms, before[pod].max_ms);
    }
    assert_int_equal(count_pods(m.head, early_ms), 3);
    tide_buf_deinit(&encoded);
    tide_head_free(m.head);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_label_values__are_those_of_series_with_samples_in_the_range),
        cmocka_unit_test(test_zone_map__follows_each_way_of_storing_a_sample),
        cmocka_unit_test(test_zone_map__is_built_again_from_each_kind_of_chunk),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

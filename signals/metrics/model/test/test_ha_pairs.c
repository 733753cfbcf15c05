#include "tide/model/ha_pairs.h"

#include "tide/base/mem.h"
#include "tide/base/text.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define SERIES_MAX 8u
#define LABELS_MAX 6u
#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

static const int64_t regular_ms[] = {0, 15000, 30002, 45000, 60100, 75000, 90000, 105000};

struct targets {
    struct tide_label pairs[SERIES_MAX][LABELS_MAX];
    struct tide_up_series series[SERIES_MAX];
    size_t count;
};

/* Reads series such as "job=a,instance=1 job=a,instance=2". */
static void parse(const char *text, struct targets *out)
{
    struct tide_slice rest = tide_slice_str(text);

    for (out->count = 0; rest.len > 0; out->count++) {
        struct tide_slice labels = tide_slice_split(&rest, ' ');
        struct tide_label *pairs = out->pairs[out->count];
        size_t count = 0;

        while (labels.len > 0) {
            pairs[count].value = tide_slice_split(&labels, ',');
            pairs[count].name = tide_slice_split(&pairs[count].value, '=');
            count++;
        }
        tide_labels_sort(pairs, count);
        out->series[out->count] =
            (struct tide_up_series){{pairs, count}, regular_ms, COUNT_OF(regular_ms)};
    }
}

static struct tide_labeled_pair find(const struct targets *targets)
{
    struct tide_labeled_pair pair;

    assert_int_equal(tide_find_labeled_pair(targets->series, targets->count, &pair), TIDE_OK);
    return pair;
}

static void test_labeled_pair__is_told_from_innocent_labels(void **state)
{
    static const struct {
        const char *series;
        size_t target_count;
        const char *replica_label, *cluster_label;
    } examples[] = {
        {"", 0, "", ""},
        {"prometheus=p,prometheus_replica=0 prometheus=p,prometheus_replica=1 job=x", 1,
         "prometheus_replica", "prometheus"},
        {"cluster=c,__replica__=a cluster=c,__replica__=b cluster=c,__replica__=c", 1,
         "__replica__", "cluster"},
        /* Only some targets have a cluster label. */
        {"cluster=c,__replica__=a cluster=c,__replica__=b __replica__=a __replica__=b", 2,
         "__replica__", ""},
        /* The label is on several jobs, or on all series. */
        {"job=x,replica=a job=x,replica=b job=y,replica=a job=y,replica=b job=z", 2, "replica", ""},
        {"n=1,vmagent=a n=1,vmagent=b n=2,vmagent=a n=2,vmagent=b", 2, "vmagent", ""},
        /* A single sender, and senders that share the targets. */
        {"n=1,prometheus_replica=0 n=2,prometheus_replica=0", 0, "", ""},
        {"n=1,prometheus_replica=0 n=2,prometheus_replica=1", 0, "", ""},
        /* Two clusters with the same addresses. */
        {"job=x,cluster=a job=x,cluster=b job=y,cluster=a job=y,cluster=b", 0, "", ""},
        /* Databases with an exporter each, and behind shared exporters. */
        {"instance=1,replica=a instance=2,replica=b", 0, "", ""},
        {"job=db,n=1,replica=a job=db,n=1,replica=b job=db,n=2,replica=a job=db,n=2,replica=b "
         "job=node",
         0, "", ""},
        /* A pair scrapes such databases. */
        {"replica=a,__replica__=0 replica=a,__replica__=1 replica=b,__replica__=0 "
         "replica=b,__replica__=1 job=node,__replica__=0 job=node,__replica__=1",
         3, "__replica__", ""},
    };

    (void)state;
    for (size_t i = 0; i < COUNT_OF(examples); i++) {
        struct targets targets;
        struct tide_labeled_pair pair;

        parse(examples[i].series, &targets);
        pair = find(&targets);
        if (pair.target_count != examples[i].target_count ||
            !tide_slice_eq(pair.replica_label, tide_slice_str(examples[i].replica_label)) ||
            !tide_slice_eq(pair.cluster_label, tide_slice_str(examples[i].cluster_label)))
            fail_msg("%s: %zu targets, \"%.*s\", \"%.*s\"", examples[i].series, pair.target_count,
                     TIDE_SLICE_ARGS(pair.replica_label), TIDE_SLICE_ARGS(pair.cluster_label));
    }
}

static void test_labeled_pair__is_not_one_sender_with_a_new_name(void **state)
{
    struct targets targets;

    (void)state;
    parse("prometheus_replica=new prometheus_replica=old", &targets);
    targets.series[0].times_ms = regular_ms + 4;
    targets.series[0].count = targets.series[1].count = 4;
    assert_int_equal(find(&targets).target_count, 0);
    targets.series[1].count = 6;
    assert_int_equal(find(&targets).target_count, 1);
}

static void test_labeled_pair__reports_a_lack_of_memory(void **state)
{
    struct targets targets;
    struct tide_labeled_pair pair;

    (void)state;
    parse("__replica__=a __replica__=b", &targets);
    tide_test_mem_fail_nth(1);
    assert_int_equal(tide_find_labeled_pair(targets.series, targets.count, &pair),
                     TIDE_ERR_NO_MEMORY);
}

static void test_interleaved_targets__take_turns_at_a_constant_interval(void **state)
{
    static const int64_t apart_ms[] = {0, 4000, 15000, 19010, 30000, 34000, 45100, 49000};
    static const int64_t close_ms[] = {0, 1, 15000, 15001, 30000, 30001, 45000, 45001};
    static const int64_t missed_ms[] = {0, 15000, 45000, 60000, 75000, 105000, 120000, 135000};
    const struct tide_up_series apart = {.times_ms = apart_ms, .count = 8};
    const struct tide_up_series series[] = {
        {.times_ms = regular_ms, .count = 8},
        {.times_ms = missed_ms, .count = 8},
        {.times_ms = apart_ms, .count = 7},
        {.times_ms = close_ms, .count = 8},
        apart,
    };

    (void)state;
    assert_int_equal(tide_count_interleaved_targets(series, COUNT_OF(series)), 2);
    assert_int_equal(tide_count_interleaved_targets(&apart, 1), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_labeled_pair__is_told_from_innocent_labels),
        cmocka_unit_test(test_labeled_pair__is_not_one_sender_with_a_new_name),
        cmocka_unit_test(test_labeled_pair__reports_a_lack_of_memory),
        cmocka_unit_test(test_interleaved_targets__take_turns_at_a_constant_interval),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}

/* A pair leaves one of two traces in the series `up`.
 *
 * If the replicas have a label of their own, each target has two series at the same time, which
 * differ only in that label. But so do the targets of two clusters with the same addresses, and
 * databases behind one exporter. So the name of the label must suggest a replica. And unless only
 * senders use that name, the label must look like an external one, which a sender adds to all its
 * jobs.
 *
 * If the replicas have equal labels, their samples take turns in one series. Each keeps its
 * interval, so the distances alternate between a short and a long one with a constant sum. */
#include "tide/model/ha_pairs.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"

#include <math.h>

/* The conventions of the Prometheus Operator and of Mimir. */
static const char *const names_of_senders[] = {"prometheus_replica", "__replica__"};
/* The conventions of the same two for the name of a pair. */
static const char *const cluster_labels[] = {"prometheus", "cluster"};
#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

/* Each label that is tried costs a sort of all targets. Real tenants have one or two. */
#define CANDIDATES_MAX 16u
/* One target can look like a pair by chance, for example while it fails every second scrape. */
#define UNCERTAIN_TARGETS_MIN 2u
/* Four scrapes of each replica fit into five minutes at the usual intervals of up to a minute. */
#define INTERLEAVED_SAMPLES 8u
/* The jitter of a scraper is below this part of its interval. */
#define JITTER_SHARE 0.02
/* Neighbouring distances must differ by this part of the interval, which is well above jitter. */
#define UNEVEN_SHARE 0.1

/* ---- Replicas with a label ---- */

bool tide_is_replica_label(struct tide_slice name)
{
    /* vmagent has no convention, but its guides use names such as vmagent_instance. */
    return tide_slice_find(name, TIDE_SLICE("replica")) != SIZE_MAX ||
           tide_slice_starts(name, TIDE_SLICE("vmagent"));
}

static bool is_name_of_senders(struct tide_slice name)
{
    for (size_t i = 0; i < COUNT_OF(names_of_senders); i++)
        if (tide_slice_eq(name, tide_slice_str(names_of_senders[i])))
            return true;
    return false;
}

/* Writes the distinct names that may be replica labels, and returns their number. */
static size_t find_candidates(const struct tide_up_series *series, size_t count,
                              struct tide_slice names[CANDIDATES_MAX])
{
    size_t name_count = 0;

    for (size_t i = 0; i < count; i++) {
        for (size_t k = 0; k < series[i].labels.count && name_count < CANDIDATES_MAX; k++) {
            const struct tide_slice name = series[i].labels.pairs[k].name;

            if (tide_is_replica_label(name) && !tide_slices_contain(names, name_count, name))
                names[name_count++] = name;
        }
    }
    return name_count;
}

/* A series with the candidate label. */
struct copy {
    uint64_t target; /* The fingerprint of its other labels. */
    const struct tide_up_series *series;
};

/* Orders by target, and then by the time of the first sample. */
static int compare_copies(const void *a, const void *b)
{
    const struct copy *x = a, *y = b;
    const int64_t x_ms = x->series->times_ms[0], y_ms = y->series->times_ms[0];

    if (x->target != y->target)
        return x->target < y->target ? -1 : 1;
    return (x_ms > y_ms) - (x_ms < y_ms);
}

/* Writes the sorted copies, for which there is room for `count`, and returns their number. */
static size_t list_copies(const struct tide_up_series *series, size_t count, struct tide_slice name,
                          struct copy *copies)
{
    size_t copy_count = 0;

    for (size_t i = 0; i < count; i++) {
        const struct tide_slice value = tide_labels_get(series[i].labels, name);
        uint64_t target;

        TIDE_ASSERT(series[i].count > 0);
        if (value.len == 0)
            continue;
        target = tide_labels_fingerprint(series[i].labels, 0);
        target -= tide_label_fingerprint(name, value, 0);
        copies[copy_count++] = (struct copy){target, &series[i]};
    }
    tide_sort(copies, copy_count, sizeof(*copies), compare_copies);
    return copy_count;
}

/* Returns whether two sorted copies of one target were written at the same time. They were not if a
 * single sender has only changed its name. */
static bool overlap(const struct copy *copies, size_t count)
{
    for (size_t i = 1; i < count; i++) {
        const struct tide_up_series *earlier = copies[i - 1].series;

        if (copies[i].series->times_ms[0] <= earlier->times_ms[earlier->count - 1])
            return true;
    }
    return false;
}

/* What is known of the targets that have a candidate label. */
struct tally {
    size_t target_count, doubled_count;
    /* The fields below are about the doubled targets. */
    struct tide_slice first_job;
    bool has_several_jobs;
    bool lacks_cluster_label[COUNT_OF(cluster_labels)];
};

static void add_doubled_target(struct tally *tally, struct tide_labels labels)
{
    const struct tide_slice job = tide_labels_get(labels, TIDE_SLICE("job"));

    if (tally->doubled_count++ == 0)
        tally->first_job = job;
    if (!tide_slice_eq(job, tally->first_job))
        tally->has_several_jobs = true;
    for (size_t i = 0; i < COUNT_OF(cluster_labels); i++)
        if (tide_labels_get(labels, tide_slice_str(cluster_labels[i])).len == 0)
            tally->lacks_cluster_label[i] = true;
}

static struct tally tally_of(const struct copy *copies, size_t count)
{
    struct tally tally = {0};
    size_t start = 0;

    while (start < count) {
        size_t end = start + 1;

        while (end < count && copies[end].target == copies[start].target)
            end++;
        tally.target_count++;
        if (overlap(copies + start, end - start))
            add_doubled_target(&tally, copies[start].series->labels);
        start = end;
    }
    return tally;
}

static bool looks_external(const struct tally *tally, bool is_on_all_series)
{
    return tally->doubled_count >= UNCERTAIN_TARGETS_MIN &&
           2 * tally->doubled_count >= tally->target_count &&
           (tally->has_several_jobs || is_on_all_series);
}

static struct tide_slice cluster_label_of(const struct tally *tally)
{
    for (size_t i = 0; i < COUNT_OF(cluster_labels); i++)
        if (!tally->lacks_cluster_label[i])
            return tide_slice_str(cluster_labels[i]);
    return TIDE_SLICE("");
}

enum tide_err tide_find_labeled_pair(const struct tide_up_series *series, size_t count,
                                     struct tide_labeled_pair *out)
{
    struct tide_labeled_pair best = {0, TIDE_SLICE(""), TIDE_SLICE("")};
    struct tide_slice names[CANDIDATES_MAX] = {{NULL, 0}};
    const size_t name_count = find_candidates(series, count, names);
    struct copy *copies = tide_mem_array(count + 1, sizeof(*copies));

    if (copies == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < name_count; i++) {
        const size_t copy_count = list_copies(series, count, names[i], copies);
        const struct tally tally = tally_of(copies, copy_count);

        if (tally.doubled_count <= best.target_count)
            continue;
        if (is_name_of_senders(names[i]) || looks_external(&tally, copy_count == count))
            best =
                (struct tide_labeled_pair){tally.doubled_count, names[i], cluster_label_of(&tally)};
    }
    tide_mem_free(copies);
    *out = best;
    return TIDE_OK;
}

/* ---- Replicas without a label ---- */

/* Returns whether the newest samples of a series take turns as those of two senders do. */
static bool is_interleaved(const struct tide_up_series *series)
{
    const int64_t *times_ms;
    double interval_ms;

    if (series->count < INTERLEAVED_SAMPLES)
        return false;
    times_ms = series->times_ms + series->count - INTERLEAVED_SAMPLES;
    interval_ms = (double)(times_ms[2] - times_ms[0]);
    for (size_t i = 2; i < INTERLEAVED_SAMPLES; i++) {
        const double first_ms = (double)(times_ms[i - 1] - times_ms[i - 2]);
        const double second_ms = (double)(times_ms[i] - times_ms[i - 1]);

        if (fabs(first_ms + second_ms - interval_ms) > JITTER_SHARE * interval_ms)
            return false;
        if (fabs(first_ms - second_ms) < UNEVEN_SHARE * interval_ms)
            return false;
    }
    return true;
}

size_t tide_count_interleaved_targets(const struct tide_up_series *series, size_t count)
{
    size_t interleaved_count = 0;

    for (size_t i = 0; i < count; i++)
        interleaved_count += is_interleaved(&series[i]);
    return interleaved_count >= UNCERTAIN_TARGETS_MIN ? interleaved_count : 0;
}

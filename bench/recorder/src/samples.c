/* What the samples of a series say about it. */
#include "recorder_private.h"

#include "tide/base/compare.h"
#include "tide/base/integer.h"

/* The median of so many of the last gaps is the interval. It ignores missed scrapes. */
#define GAPS_MAX 31
/* A series without the name of a counter needs so many rises, and no fall, to count as one. */
#define UNNAMED_RISES_MIN 8
/* A counter is reset only when its process restarts. A gauge falls about as often as it rises. */
#define RISES_PER_RESET_MIN 4

static bool has_name_of_counter(struct tide_labels labels)
{
    const struct tide_slice name = tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC));

    return tide_slice_ends(name, TIDE_SLICE("_total")) ||
           tide_slice_ends(name, TIDE_SLICE("_bucket")) ||
           tide_slice_ends(name, TIDE_SLICE("_count")) || tide_slice_ends(name, TIDE_SLICE("_sum"));
}

bool tide__is_counter(const struct tide_recorded_series *series)
{
    size_t rises = 0, falls = 0;
    double previous = 0;

    for (uint32_t i = 0; i < series->sample_count; i++) {
        const double value =
            series->values != NULL ? series->values[i] : series->histograms[i].count;

        if (!(value >= 0))
            return false;
        rises += i > 0 && value > previous;
        falls += i > 0 && value < previous;
        previous = value;
    }
    if (series->histograms != NULL || has_name_of_counter(series->labels))
        return falls * RISES_PER_RESET_MIN <= rises;
    return falls == 0 && rises >= UNNAMED_RISES_MIN;
}

/* Gets the newest distances between samples that are `stride` apart, sorted, and returns their
 * number. */
static size_t sorted_gaps(const int64_t *times_ms, size_t count, size_t stride,
                          int64_t out_ms[GAPS_MAX])
{
    size_t gap_count = 0;

    for (size_t i = count - 1; i >= stride && gap_count < GAPS_MAX; i--)
        out_ms[gap_count++] = times_ms[i] - times_ms[i - stride];
    tide_sort(out_ms, gap_count, sizeof(*out_ms), tide_compare_i64);
    return gap_count;
}

int64_t tide__measure_interval(const int64_t *times_ms, size_t count)
{
    int64_t gaps_ms[GAPS_MAX];
    size_t gap_count;
    int64_t median_ms, unit_ms, rounded_ms;

    if (count < 2)
        return 0;
    gap_count = sorted_gaps(times_ms, count, 1, gaps_ms);
    median_ms = gaps_ms[(gap_count - 1) / 2];
    /* If two senders write one series, a short and a long gap alternate, and the median is either.
     * Every second sample is regular then: the quartiles of those gaps agree. */
    gap_count = sorted_gaps(times_ms, count, 2, gaps_ms);
    if (gap_count >= 4 && gaps_ms[gap_count / 4] >= gaps_ms[3 * gap_count / 4] / 10 * 9)
        median_ms = gaps_ms[gap_count / 2] / 2;
    /* People configure round intervals. The rest is jitter. */
    unit_ms = median_ms >= 4500 ? 1000 : median_ms >= 900 ? 100 : 50;
    rounded_ms = (median_ms + unit_ms / 2) / unit_ms * unit_ms;
    return tide_min_i64(tide_max_i64(rounded_ms, TIDE_RECORDED_INTERVAL_MS_MIN),
                        TIDE_RECORDED_INTERVAL_MS_MAX);
}

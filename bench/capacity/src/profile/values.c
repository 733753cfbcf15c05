/* Finds out how the values of a metric change, and how well Tidemark compresses them. */
#include "profiler_private.h"

#include "tide/base/number.h"
#include "tide/block/values.h"
#include "tide/chunk/chunk.h"

#include <math.h>
#include <stdlib.h>

/* A counter falls only when it restarts. */
#define COUNTER_FALLS_MAX 0.05
/* The size of a shorter chunk is mostly that of its header. */
#define COMPRESSED_SAMPLES_MIN 30
/* A chunk of a head has so many samples on average, and a header and padding of this size. */
#define HEAD_CHUNK_SAMPLES 60
#define HEAD_CHUNK_OVERHEAD_BYTES 20.0

/* The newest samples of a series. The value of a native histogram is its count. */
struct samples {
    double values[TIDE_VALUES_MAX], gaps_s[TIDE_VALUES_MAX];
    size_t count, buckets;
    bool are_histograms;
};

/* Sums over the series of a metric. */
struct changes {
    double pairs, changed, fallen, log_steps;
    double decimals; /* Of a series, once for each of its changes. */
    double histograms, buckets;
};

static void read_samples(const json_t *series, struct samples *out)
{
    const json_t *histograms = json_object_get(series, "histograms");
    const json_t *list = histograms != NULL ? histograms : json_object_get(series, "values");
    const size_t size = json_array_size(list);
    double before_s = 0;

    *out = (struct samples){.count = size < TIDE_VALUES_MAX ? size : TIDE_VALUES_MAX,
                            .are_histograms = histograms != NULL};
    for (size_t i = 0; i < out->count; i++) {
        const json_t *sample = json_array_get(list, size - out->count + i);
        const json_t *value = json_array_get(sample, 1);
        const double at_s = json_number_value(json_array_get(sample, 0));
        const char *text =
            json_string_value(histograms != NULL ? json_object_get(value, "count") : value);

        if (text == NULL || !tide_number_parse(tide_slice_str(text), &out->values[i]))
            out->values[i] = NAN;
        if (i > 0)
            out->gaps_s[i - 1] = at_s - before_s;
        before_s = at_s;
        out->buckets = json_array_size(json_object_get(value, "buckets"));
    }
}

static double decimals_of(double value)
{
    double scale = 1;
    int decimals = 0;

    for (; decimals < TIDE_PROFILE_DECIMALS_MAX && round(value * scale) / scale != value;
         decimals++)
        scale *= 10;
    return decimals;
}

static void add_changes(const struct samples *samples, struct changes *sum)
{
    double changed = 0, decimals = 0;

    for (size_t i = 1; i < samples->count; i++) {
        const double step = samples->values[i] - samples->values[i - 1];

        sum->pairs++;
        if (step == 0 || !isfinite(step))
            continue;
        changed++;
        sum->fallen += step < 0;
        sum->log_steps += log(fabs(step));
        decimals = fmax(decimals, decimals_of(samples->values[i]));
    }
    sum->changed += changed;
    sum->decimals += changed * decimals;
    sum->histograms += samples->are_histograms;
    sum->buckets += (double)samples->buckets;
}

/* Adds the size of values in one sealed chunk of a head, which prefers a packed one unless that is
 * an eighth longer. */
static enum tide_err add_head_chunk(const double *values, size_t count, double *bytes)
{
    uint8_t packed[2 * TIDE_CHUNK_BYTES_MAX(HEAD_CHUNK_SAMPLES)];
    uint64_t bits[HEAD_CHUNK_SAMPLES];
    struct tide_segments pool = {0};
    struct tide_chunk_open open = {0};
    enum tide_err err = TIDE_OK;

    memcpy(bits, values, count * sizeof(*values));
    for (size_t i = 0; i < count && err == TIDE_OK; i++)
        err = tide_chunk_append(&pool, &open, bits[i]);
    if (err == TIDE_OK) {
        const size_t plain_bytes = tide_chunk_bytes(&open);
        const size_t packed_bytes =
            tide_chunk_pack(values, count, packed, plain_bytes + plain_bytes / 8 + 8);

        *bytes += (double)(packed_bytes > 0 ? packed_bytes : plain_bytes);
    }
    tide_segments_deinit(&pool);
    return err;
}

/* Encodes the values as a head and a block do. The first value of a chunk in a block is left out,
 * because the model counts it for the chunk. */
static enum tide_err add_sizes(const struct samples *samples, double weight,
                               struct sample_sums *sums)
{
    uint64_t bits[TIDE_VALUES_MAX];
    double head_bytes = (double)samples->count * HEAD_CHUNK_OVERHEAD_BYTES / HEAD_CHUNK_SAMPLES;
    struct tide_buf block = {0};
    size_t first_bytes;
    enum tide_err err;

    memcpy(bits, samples->values, sizeof(bits));
    tide_values_encode(bits, 1, &block);
    first_bytes = block.len;
    block.len = 0;
    tide_values_encode(bits, samples->count, &block);
    err = tide_buf_ok(&block);
    for (size_t i = 0; i < samples->count && err == TIDE_OK; i += HEAD_CHUNK_SAMPLES)
        err = add_head_chunk(samples->values + i,
                             (size_t)fmin((double)(samples->count - i), HEAD_CHUNK_SAMPLES),
                             &head_bytes);
    if (err == TIDE_OK) {
        sums->float_series += weight;
        weight /= (double)samples->count;
        sums->head_bytes += weight * head_bytes;
        sums->block_bytes += weight * fmax((double)block.len - (double)first_bytes, 0);
    }
    tide_buf_deinit(&block);
    return err;
}

static int compare_gaps(const void *a, const void *b)
{
    return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

/* Takes the median, which neither a missed scrape nor a late one changes. */
static void add_rate(struct samples *samples, double weight, struct sample_sums *sums)
{
    qsort(samples->gaps_s, samples->count - 1, sizeof(samples->gaps_s[0]), compare_gaps);
    sums->series += weight;
    sums->samples_per_s +=
        weight / fmin(fmax(samples->gaps_s[(samples->count - 2) / 2], 0.001), 86400);
}

static enum tide_profile_kind kind_of(struct tide_slice name, const struct changes *sum)
{
    if (sum->histograms > 0)
        return TIDE_PROFILE_NATIVE_HISTOGRAM;
    if (tide_slice_ends(name, TIDE_SLICE("_bucket")))
        return TIDE_PROFILE_BUCKET;
    if (sum->changed == 0)
        return TIDE_PROFILE_CONSTANT;
    return sum->fallen <= COUNTER_FALLS_MAX * sum->changed ? TIDE_PROFILE_COUNTER
                                                           : TIDE_PROFILE_GAUGE;
}

enum tide_err tide__values_describe(const json_t *examples, struct tide_profile_metric *metric,
                                    struct sample_sums *sums)
{
    const size_t count = json_array_size(examples);
    struct changes sum = {.pairs = 0};
    struct samples samples;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        const double weight = metric->series / (double)count;

        read_samples(json_array_get(examples, i), &samples);
        add_changes(&samples, &sum);
        if (samples.count >= 2)
            add_rate(&samples, weight, sums);
        if (samples.count >= COMPRESSED_SAMPLES_MIN && !samples.are_histograms)
            err = add_sizes(&samples, weight, sums);
    }
    metric->kind = kind_of(metric->name, &sum);
    if (sum.changed > 0) {
        metric->changes = sum.changed / sum.pairs;
        metric->step = exp(sum.log_steps / sum.changed);
        metric->decimals = (uint32_t)round(sum.decimals / sum.changed);
    }
    if (sum.histograms > 0)
        metric->buckets =
            (uint32_t)fmin(fmax(round(sum.buckets / sum.histograms), 1), TIDE_PROFILE_BUCKETS_MAX);
    return err;
}

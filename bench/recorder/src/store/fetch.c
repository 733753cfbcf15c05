/* Reads the raw samples of some series. An instant query comes first. It says which series are
 * active, and how large their samples are: a native histogram takes a hundred times as much JSON as
 * a float. Range selectors then read the window in as many pieces as keep each response small. */
#include "store_private.h"

#include "histogram_json_private.h"

#include "tide/base/mem.h"
#include "tide/base/number.h"

#include <math.h>

/* A response should have about so many JSON values. That is 250,000 floats, or 6 MB. */
#define RESPONSE_VALUES 750000u
/* If series have far more samples than expected, the window is halved so often at most. */
#define HALVINGS_MAX 8
/* The size of a recording is set in series, but native histograms would take gigabytes at that
 * size. So each time that they have taken so much more memory, further ones get half as many
 * samples. */
#define HISTOGRAM_BYTES_PER_HALVING ((size_t)64 << 20)
#define HISTOGRAM_SAMPLES_MIN 8u

/* A series of a response. The key is its packed labels. */
struct download {
    struct tide_map_node node;
    bool is_active, has_histograms;
    struct tide_buf times;   /* This is an array of int64_t. */
    struct tide_buf samples; /* This is an array of double, or of struct listed_histogram. */
};

struct downloads {
    const struct fetch *fetch;
    struct tide_arena *arena;
    struct tide_map series;
    struct tide_buf key;
    size_t active_count;
    bool has_histograms;
    uint32_t samples_max;       /* For each series. */
    uint64_t values_per_scrape; /* The JSON values of one sample of each active series. */
};

bool tide__was_too_large(struct recorder *recorder, enum tide_err err, const char *matchers)
{
    if (err != TIDE_ERR_TOO_LARGE)
        return false;
    if (matchers != NULL)
        tide__omit(recorder, recorder->diag->text, "the series {%s}", matchers);
    recorder->diag->text[0] = 0;
    return true;
}

static enum tide_err malformed(const struct downloads *d)
{
    return tide_diag_err(d->fetch->source->diag, TIDE_ERR_INVALID,
                         "the store has responded with a malformed series");
}

/* Packs the labels of an item into d->key, without the replica label. */
static enum tide_err read_labels(struct downloads *d, const struct tide_json_value *item)
{
    const struct tide_json_value *metric = tide_json_member(item, TIDE_SLICE("metric"));
    struct tide_label *pairs;

    if (!tide_json_is(metric, TIDE_JSON_OBJECT))
        return malformed(d);
    pairs = tide_mem_array(metric->span / 2, sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_buf_reset(&d->key);
    tide_labels_pack(tide__result_labels(d->fetch->source, metric, pairs), &d->key);
    tide_mem_free(pairs);
    return tide_buf_ok(&d->key);
}

static enum tide_err find_download(struct downloads *d, const struct tide_json_value *item,
                                   struct download **out)
{
    const enum tide_err err = read_labels(d, item);

    if (err != TIDE_OK)
        return err;
    *out = tide_map_get(&d->series, tide_buf_view(&d->key));
    if (*out == NULL)
        *out = tide_map_add(&d->series, tide_buf_view(&d->key), sizeof(**out));
    return *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err find_active_series(struct downloads *d, const char *matchers)
{
    struct source *source = d->fetch->source;
    const struct tide_json_value *result;
    enum tide_err err = tide__source_query(source, source->at_ms, &result, "{%s}", matchers);

    if (err != TIDE_OK)
        return err;
    TIDE_JSON_EACH_ITEM (item, result) {
        const struct tide_json_value *histogram = tide_json_member(item, TIDE_SLICE("histogram"));
        struct download *series = NULL;

        err = find_download(d, item, &series);
        if (err != TIDE_OK)
            return err;
        series->is_active = true;
        series->has_histograms = histogram != NULL;
        d->has_histograms = d->has_histograms || histogram != NULL;
        d->active_count++;
        d->values_per_scrape += histogram != NULL ? histogram->span : 3;
    }
    return TIDE_OK;
}

static bool read_time(const struct tide_json_value *value, int64_t *out_ms)
{
    const double seconds = value->type == TIDE_JSON_INTEGER ? (double)value->as.integer
                           : value->type == TIDE_JSON_REAL  ? value->as.real
                                                            : NAN;

    if (isnan(seconds))
        return false;
    *out_ms = tide_seconds_to_ms(seconds);
    return true;
}

/* Appends a sample, [time, value], if it lies in the piece (start_ms, end_ms]. Stores differ in
 * whether they include the start. */
static enum tide_err read_sample(struct downloads *d, const struct tide_json_value *sample,
                                 int64_t start_ms, int64_t end_ms, struct download *series)
{
    const size_t count = ITEM_COUNT(int64_t, series->times);
    int64_t time_ms;

    if (sample->type != TIDE_JSON_ARRAY || sample->span < 3 || !read_time(sample + 1, &time_ms))
        return malformed(d);
    if (time_ms <= start_ms || time_ms > end_ms ||
        (count > 0 && time_ms <= ITEMS(int64_t, series->times)[count - 1]))
        return TIDE_OK;
    if (series->has_histograms) {
        struct listed_histogram histogram;
        const enum tide_err err = tide__histogram_read_json(sample + 2, d->arena, &histogram);

        if (err != TIDE_OK)
            return err == TIDE_ERR_INVALID ? malformed(d) : err;
        tide_buf_add(&series->samples, &histogram, sizeof(histogram));
    } else {
        double value;

        if (!tide__json_quoted_number(sample + 2, &value))
            return malformed(d);
        /* VictoriaMetrics stores no NaN but the stale marker, which it shows as one. */
        if (isnan(value) && strcmp(d->fetch->source->store.kind->name, "victoriametrics") == 0)
            return TIDE_OK;
        tide_buf_add(&series->samples, &value, sizeof(value));
    }
    tide_buf_add(&series->times, &time_ms, sizeof(time_ms));
    return series->times.failed || series->samples.failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err read_piece(struct downloads *d, const char *matchers, int64_t start_ms,
                                int64_t end_ms)
{
    const struct tide_json_value *result;
    enum tide_err err = tide__source_query(d->fetch->source, end_ms, &result, "{%s}[%lldms]",
                                           matchers, (long long)(end_ms - start_ms));

    if (err != TIDE_OK)
        return err;
    TIDE_JSON_EACH_ITEM (item, result) {
        const struct tide_json_value *samples;
        struct download *series = NULL;

        err = find_download(d, item, &series);
        if (err != TIDE_OK)
            return err;
        samples = tide_json_member(item, series->has_histograms ? TIDE_SLICE("histograms")
                                                                : TIDE_SLICE("values"));
        if (!series->is_active || !tide_json_is(samples, TIDE_JSON_ARRAY))
            continue;
        TIDE_JSON_EACH_ITEM (sample, samples) {
            err = read_sample(d, sample, start_ms, end_ms, series);
            if (err != TIDE_OK)
                return err;
        }
    }
    return TIDE_OK;
}

static enum tide_err read_window(struct downloads *d, const char *matchers, int64_t window_ms)
{
    const uint32_t sample_count = d->samples_max;
    const uint64_t needed = d->values_per_scrape * sample_count / RESPONSE_VALUES + 1;
    const int64_t piece_count = (int64_t)(needed < sample_count ? needed : sample_count);
    const int64_t piece_ms = window_ms / piece_count + 1;
    enum tide_err err = TIDE_OK;

    TIDE_MAP_EACH (struct download, series, &d->series) {
        tide_buf_reset(&series->times);
        tide_buf_reset(&series->samples);
    }
    for (int64_t later = piece_count - 1; later >= 0 && err == TIDE_OK; later--) {
        const int64_t end_ms = d->fetch->source->at_ms - later * piece_ms;

        err = read_piece(d, matchers, end_ms - piece_ms, end_ms);
    }
    return err;
}

static enum tide_err restore_histograms(struct stores *stores,
                                        const struct listed_histogram *listed,
                                        struct tide_recorded_series *series)
{
    struct recorder *recorder = stores->recorder;
    const size_t bytes_before = tide_arena_bytes(recorder->arena);
    struct tide_histogram *histograms =
        tide_arena_new_array(recorder->arena, series->sample_count, sizeof(*histograms));
    enum tide_err err;

    if (histograms == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide__histograms_restore(listed, series->sample_count, recorder->arena, histograms);
    stores->histogram_bytes += tide_arena_bytes(recorder->arena) - bytes_before;
    if (err != TIDE_OK)
        return err;
    series->histograms = histograms;
    if (!tide__is_counter(series))
        for (uint32_t i = 0; i < series->sample_count; i++)
            histograms[i].reset = TIDE_RESET_GAUGE;
    return TIDE_OK;
}

/* Adds the newest samples of a series to the group. */
static enum tide_err keep_series(struct downloads *d, const struct download *download)
{
    struct recorder *recorder = d->fetch->stores->recorder;
    const size_t count = ITEM_COUNT(int64_t, download->times);
    const size_t first = count > d->samples_max ? count - d->samples_max : 0;
    struct tide_reader key = tide_reader(download->node.key);
    struct tide_recorded_series series = {.sample_count = (uint32_t)(count - first),
                                          .times_ms = ITEMS(int64_t, download->times) + first};
    enum tide_err err = tide_labels_unpack(&key, d->arena, &series.labels);

    if (err != TIDE_OK)
        return err == TIDE_ERR_CORRUPT ? malformed(d) : err;
    if (download->has_histograms)
        err = restore_histograms(
            d->fetch->stores, ITEMS(struct listed_histogram, download->samples) + first, &series);
    else
        series.values = ITEMS(double, download->samples) + first;
    if (err != TIDE_ERR_INVALID)
        return err == TIDE_OK ? tide__group_add(recorder, d->fetch->group, &series) : err;
    tide__omit(recorder, "its histograms are not valid", "a series of %.*s",
               TIDE_SLICE_ARGS(tide_labels_get(series.labels, TIDE_SLICE(TIDE_LABEL_METRIC))));
    return TIDE_OK;
}

/* Sets d->samples_max, and returns the window that has so many samples. */
static int64_t choose_window(struct downloads *d)
{
    struct stores *stores = d->fetch->stores;
    size_t halvings = d->has_histograms ? stores->histogram_bytes / HISTOGRAM_BYTES_PER_HALVING : 0;
    int64_t window_ms = d->fetch->window_ms;

    d->samples_max = stores->recorder->options->samples_max;
    for (; halvings > 0 && d->samples_max / 2 >= HISTOGRAM_SAMPLES_MIN; halvings--) {
        d->samples_max /= 2;
        window_ms /= 2;
    }
    return window_ms;
}

static enum tide_err download_series(struct downloads *d, const char *matchers)
{
    struct recorder *recorder = d->fetch->stores->recorder;
    enum tide_err err = find_active_series(d, matchers);
    const int64_t window_ms = choose_window(d);

    if (err != TIDE_OK || d->active_count == 0)
        return err;
    if (d->active_count > tide__recorder_room(recorder))
        return tide_diag_err(recorder->diag, TIDE_ERR_TOO_LARGE, "they exceed --size");
    err = read_window(d, matchers, window_ms);
    for (int halvings = 1; halvings <= HALVINGS_MAX && tide__was_too_large(recorder, err, NULL);
         halvings++)
        err = read_window(d, matchers, window_ms >> halvings);
    TIDE_MAP_EACH (struct download, series, &d->series) {
        if (err == TIDE_OK && series->times.len > 0)
            err = keep_series(d, series);
    }
    return err;
}

static void free_download(void *entry)
{
    struct download *series = entry;

    tide_buf_deinit(&series->times);
    tide_buf_deinit(&series->samples);
    tide_mem_free(series);
}

enum tide_err tide__fetch_series(const struct fetch *fetch, const char *matchers)
{
    struct downloads d = {.fetch = fetch, .arena = tide_arena_new(0)};
    const enum tide_err err =
        d.arena == NULL || matchers == NULL ? TIDE_ERR_NO_MEMORY : download_series(&d, matchers);

    tide_map_clear(&d.series, free_download);
    tide_buf_deinit(&d.key);
    tide_arena_free(d.arena);
    return tide__was_too_large(fetch->stores->recorder, err, matchers) ? TIDE_OK : err;
}

/* Records text in the exposition format, from files or from the URLs of exporters. Each of them is
 * one target. A file may hold several scrapes, one after the other: a series that occurs again
 * begins the next one. */
#include "recorder_private.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/command/api.h"
#include "tide/formats/exposition.h"
#include "tide/formats/text_labels.h"
#include "tide/labels/builder.h"

#define FILE_BYTES_MAX ((size_t)1 << 30)
/* Leaves room for job and instance. */
#define LABELS_MAX (TIDE_RECORDED_LABELS_MAX - 2)

/* The key is its packed labels. */
struct exposed_series {
    struct tide_map_node node;
    uint32_t last_scrape;
    struct tide_buf times, values; /* These are arrays of int64_t and of double. */
};

struct exposition {
    const char *location;
    struct tide_label target[2]; /* Its instance and job, for series that have none. */
    struct tide_map series;
    uint32_t scrape;      /* The number of the scrape that is being read, from 0. */
    size_t skipped_count; /* Series of the first scrape that did not fit. */
};

struct expositions {
    struct recorder *recorder;
    struct exposition *items;
    size_t count;
    size_t series_count;
    int64_t start_ms; /* The time of the first scrape. */
    struct tide_arena *scratch;
    struct tide_buf key;
};

static bool is_url(const char *location)
{
    return strstr(location, "://") != NULL;
}

/* Names the job after the file. A URL is not used, because a recording holds no addresses. */
static enum tide_err name_target(struct tide_arena *arena, struct exposition *e, size_t index)
{
    const char *slash = strrchr(e->location, '/');
    const char *file = slash != NULL ? slash + 1 : e->location;
    struct tide_slice job = {(const uint8_t *)file, strcspn(file, ".")};
    const char *instance;

    if (is_url(e->location) || job.len == 0 || !tide_slice_is_utf8(job))
        job = TIDE_SLICE("exporter");
    instance = tide_arena_printf(arena, "%.*s-%zu", TIDE_SLICE_ARGS(job), index + 1);
    if (instance == NULL)
        return TIDE_ERR_NO_MEMORY;
    e->target[0] = (struct tide_label){TIDE_SLICE("instance"), tide_slice_str(instance)};
    e->target[1] = (struct tide_label){TIDE_SLICE("job"), job};
    return TIDE_OK;
}

/* Packs the labels of a line into all->key. Errors: TIDE_ERR_INVALID, with a reason in *why. */
static enum tide_err read_labels(struct expositions *all, const struct exposition *e,
                                 struct tide_slice text, const char **why)
{
    struct tide_label pairs[LABELS_MAX];
    struct tide_label_builder builder;
    size_t count;
    const enum tide_err err = tide_exposition_labels(TIDE_EXPOSITION_LENIENT, text, all->scratch,
                                                     pairs, LABELS_MAX, &count, why);

    if (err != TIDE_OK)
        return err;
    *why = tide_text_series_validate(pairs, &count, &tide_write_limits_default);
    if (*why != NULL)
        return TIDE_ERR_INVALID;
    if (!tide_label_builder_init((struct tide_labels){pairs, count}, 2, all->scratch, &builder))
        return TIDE_ERR_NO_MEMORY;
    tide_label_builder_fill(&builder, (struct tide_labels){e->target, 2});
    tide_buf_reset(&all->key);
    tide_labels_pack(tide_label_builder_view(&builder), &all->key);
    return tide_buf_ok(&all->key);
}

/* Adds a sample to the series in all->key. */
static enum tide_err add_sample(struct expositions *all, struct exposition *e, double value)
{
    const struct record_options *options = all->recorder->options;
    struct exposed_series *series = tide_map_get(&e->series, tide_buf_view(&all->key));
    int64_t time_ms;

    if (series != NULL && series->last_scrape == e->scrape)
        e->scrape++;
    if (e->scrape >= options->samples_max)
        return TIDE_END;
    if (series == NULL && all->series_count >= tide__recorder_room(all->recorder)) {
        e->skipped_count += e->scrape == 0;
        return TIDE_OK;
    }
    if (series == NULL) {
        series = tide_map_add(&e->series, tide_buf_view(&all->key), sizeof(*series));
        if (series == NULL)
            return TIDE_ERR_NO_MEMORY;
        all->series_count++;
    }
    series->last_scrape = e->scrape;
    time_ms = all->start_ms + e->scrape * options->interval_ms;
    tide_buf_add(&series->times, &time_ms, sizeof(time_ms));
    tide_buf_add(&series->values, &value, sizeof(value));
    return series->times.failed || series->values.failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err read_text(struct expositions *all, struct exposition *e,
                               struct tide_slice text)
{
    struct tide_exposition in = {.rest = text};
    const char *why = NULL;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK) {
        struct tide_exposition_item item;

        tide_arena_reset(all->scratch);
        err = tide_exposition_next(&in, &item, &why);
        if (err != TIDE_OK || item.is_metadata)
            continue;
        err = read_labels(all, e, item.series, &why);
        if (err == TIDE_OK)
            err = add_sample(all, e, tide_value(item.bits));
    }
    tide_buf_deinit(&in.help);
    if (err == TIDE_ERR_INVALID)
        tide_diag_set(all->recorder->diag, "%s: line %u: %s", tide_log_url(e->location), in.line,
                      why);
    return err == TIDE_END ? TIDE_OK : err;
}

static enum tide_err read_file(struct expositions *all, struct exposition *e)
{
    struct tide_buf text = {0};
    enum tide_err err = tide_file_read(e->location, FILE_BYTES_MAX, &text, all->recorder->diag);

    if (err == TIDE_OK)
        err = read_text(all, e, tide_buf_view(&text));
    tide_buf_deinit(&text);
    return err;
}

static enum tide_err scrape_url(struct expositions *all, struct exposition *e)
{
    struct recorder *recorder = all->recorder;
    struct tide_client_options client = recorder->options->client;
    const char *path = strrchr(e->location, '/');
    struct tide_api api = {0};
    enum tide_err err;

    client.url = tide_arena_printf(recorder->arena, "%.*s", (int)(path - e->location), e->location);
    if (client.url == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_api_open(&client, "", &api, recorder->diag);
    if (err == TIDE_OK)
        err = tide_api_get(&api, path, recorder->diag);
    if (err == TIDE_OK)
        err = read_text(all, e, tide_buf_view(&api.answer));
    tide_api_close(&api);
    return err;
}

/* Reads each file once, and scrapes all URLs in rounds. */
static enum tide_err read_all(struct expositions *all)
{
    const struct record_options *options = all->recorder->options;
    const int64_t start_ms = tide_clock_mono_ms();
    bool has_urls = false;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < all->count && err == TIDE_OK; i++) {
        struct exposition *e = &all->items[i];

        e->location = options->expositions.items[i];
        has_urls = has_urls || is_url(e->location);
        err = name_target(all->recorder->arena, e, i);
        if (err == TIDE_OK && !is_url(e->location))
            err = read_file(all, e);
    }
    for (uint32_t round = 0; has_urls && round < options->scrape_count && err == TIDE_OK; round++) {
        tide_clock_sleep_ms(start_ms + round * options->interval_ms - tide_clock_mono_ms());
        tide__progress(all->recorder, "Scraping", round, options->scrape_count);
        for (size_t i = 0; i < all->count && err == TIDE_OK; i++)
            if (is_url(all->items[i].location))
                err = scrape_url(all, &all->items[i]);
    }
    return err;
}

static enum tide_err add_series(struct expositions *all, struct group *group,
                                const struct exposed_series *exposed)
{
    struct tide_reader key = tide_reader(exposed->node.key);
    struct tide_recorded_series series = {.sample_count =
                                              (uint32_t)ITEM_COUNT(double, exposed->values),
                                          .times_ms = ITEMS(int64_t, exposed->times),
                                          .values = ITEMS(double, exposed->values)};
    enum tide_err err;

    tide_arena_reset(all->scratch);
    err = tide_labels_unpack(&key, all->scratch, &series.labels);
    return err == TIDE_OK ? tide__group_add(all->recorder, group, &series) : err;
}

static enum tide_err add_target(struct expositions *all, const struct exposition *e)
{
    struct recorder *recorder = all->recorder;
    const struct tide_slice instance = e->target[0].value;
    /* The output of federation has the series of many instances. */
    struct group group = {.job = e->target[1].value,
                          .kind = recorder->kind_count++,
                          .weight = 1,
                          .default_interval_ms = recorder->options->interval_ms,
                          .part_label = TIDE_SLICE("instance")};
    enum tide_err err = TIDE_OK;

    if (e->series.count + e->skipped_count == 0)
        return tide_diag_err(recorder->diag, TIDE_ERR_INVALID, "%s has no samples",
                             tide_log_url(e->location));
    TIDE_MAP_EACH (struct exposed_series, exposed, &e->series) {
        if (err == TIDE_OK)
            err = add_series(all, &group, exposed);
    }
    if (err == TIDE_OK)
        err = tide__group_commit(recorder, &group);
    recorder->recording.source_series +=
        ITEM_COUNT(struct tide_recorded_series, group.series) + e->skipped_count;
    tide__group_deinit(&group);
    if (e->skipped_count > 0)
        tide__omit(recorder, "they exceed --size", "%zu series of %.*s", e->skipped_count,
                   TIDE_SLICE_ARGS(instance));
    if (e->scrape == 0 && e->series.count > 0)
        tide__omit(recorder, "it has only one scrape, so a replay compresses better than real data",
                   "how the values of %.*s change", TIDE_SLICE_ARGS(instance));
    return err;
}

static void free_series(void *entry)
{
    struct exposed_series *series = entry;

    tide_buf_deinit(&series->times);
    tide_buf_deinit(&series->values);
    tide_mem_free(series);
}

enum tide_err tide__record_expositions(struct recorder *recorder)
{
    const struct record_options *options = recorder->options;
    struct expositions all = {
        .recorder = recorder,
        .items =
            tide_arena_new_array(recorder->arena, options->expositions.count, sizeof(*all.items)),
        .count = options->expositions.count,
        .start_ms = options->at_ms > 0 ? options->at_ms : tide_clock_wall_ms(),
        .scratch = tide_arena_new(0)};
    enum tide_err err =
        all.items == NULL || all.scratch == NULL ? TIDE_ERR_NO_MEMORY : read_all(&all);

    recorder->recording.source = TIDE_SLICE("exposition text");
    for (size_t i = 0; all.items != NULL && i < all.count; i++) {
        if (err == TIDE_OK)
            err = add_target(&all, &all.items[i]);
        tide_map_clear(&all.items[i].series, free_series);
    }
    if (options->stores.count == 0)
        tide__omit(recorder, "exposition text does not show it", "churn");
    tide_buf_deinit(&all.key);
    tide_arena_free(all.scratch);
    return err;
}

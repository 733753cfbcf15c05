#include "tide/loadgen/recording.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/formats/exposition.h"
#include "tide/formats/text_labels.h"

#include <math.h>

/* A table of 2 MiB is at most 40 % full. */
#define SLOT_COUNT ((size_t)1 << 19)
_Static_assert((size_t)TIDE_RECORDING_SERIES_MAX * 2 < SLOT_COUNT,
               "the table of series is too small");

struct recorded {
    struct tide_labels labels;
    struct tide_hash128 identity;
    double *values;
    size_t count;
    size_t capacity;
    double growth; /* Increase of a counter in one replay. NAN: the series is no counter. */
};

struct tide_recording {
    struct tide_arena *arena; /* Holds the labels. */
    struct recorded *series;
    size_t count;
    size_t capacity;
    uint32_t *slots; /* Finds series by identity: index + 1, or 0. */
};

struct tide_recording *tide_recording_new(void)
{
    struct tide_recording *r = tide_mem_new(sizeof(*r));

    if (r == NULL)
        return NULL;
    r->arena = tide_arena_new(0);
    r->slots = tide_mem_array(SLOT_COUNT, sizeof(*r->slots));
    if (r->arena == NULL || r->slots == NULL) {
        tide_recording_free(r);
        return NULL;
    }
    return r;
}

void tide_recording_free(struct tide_recording *r)
{
    if (r == NULL)
        return;
    for (size_t i = 0; i < r->count; i++)
        tide_mem_free(r->series[i].values);
    tide_mem_free(r->series);
    tide_mem_free(r->slots);
    tide_arena_free(r->arena);
    tide_mem_free(r);
}

static bool is_counter(struct tide_slice name)
{
    return tide_slice_ends(name, TIDE_SLICE("_total")) ||
           tide_slice_ends(name, TIDE_SLICE("_bucket")) ||
           tide_slice_ends(name, TIDE_SLICE("_count")) || tide_slice_ends(name, TIDE_SLICE("_sum"));
}

/* Gets the series with these labels, which is new if there is none. */
static enum tide_err find(struct tide_recording *r, struct tide_labels labels,
                          struct recorded **out, struct tide_diag *diag)
{
    struct tide_hash128 identity = tide_labels_identity((struct tide_slice){0}, labels, 0);
    size_t slot = identity.lo & (SLOT_COUNT - 1);
    struct recorded *series;
    enum tide_err err;

    for (; r->slots[slot] != 0; slot = (slot + 1) & (SLOT_COUNT - 1)) {
        *out = &r->series[r->slots[slot] - 1];
        if (tide_hash128_eq((*out)->identity, identity))
            return TIDE_OK;
    }
    if (r->count == TIDE_RECORDING_SERIES_MAX)
        return tide_diag_err(diag, TIDE_ERR_LIMIT, "a recording has at most %d series",
                             TIDE_RECORDING_SERIES_MAX);
    err = tide_mem_grow((void **)&r->series, &r->capacity, r->count + 1, sizeof(*r->series));
    if (err != TIDE_OK)
        return err;
    series = &r->series[r->count];
    *series = (struct recorded){.identity = identity, .growth = NAN};
    err = tide_labels_copy(r->arena, labels, &series->labels);
    if (err != TIDE_OK)
        return err;
    r->slots[slot] = (uint32_t)++r->count;
    *out = series;
    return TIDE_OK;
}

/* Removes the labels that a fleet sets itself. */
static size_t drop_own(struct tide_label *pairs, size_t count)
{
    size_t kept = 0;

    for (size_t i = 0; i < count; i++)
        if (!tide_slice_eq(pairs[i].name, TIDE_SLICE("cluster")) &&
            !tide_slice_eq(pairs[i].name, TIDE_SLICE("replica")))
            pairs[kept++] = pairs[i];
    return kept;
}

static void update_growth(struct recorded *series)
{
    double gained = series->values[series->count - 1] - series->values[0];

    /* After the last value comes a step of mean size, then the first value again. */
    if (series->count > 1 && gained >= 0 && is_counter(series->labels.pairs[0].value))
        series->growth = floor(gained) == gained
                             ? gained + floor(gained / (double)(series->count - 1))
                             : gained + gained / (double)(series->count - 1);
    else
        series->growth = NAN;
}

static enum tide_err add_sample(struct tide_recording *r, struct tide_arena *arena,
                                const struct tide_exposition_item *item, const char **why,
                                struct tide_diag *diag)
{
    struct tide_label pairs[TIDE_RECORDING_LABELS_MAX];
    struct recorded *series = NULL;
    size_t count;
    enum tide_err err = tide_exposition_labels(TIDE_EXPOSITION_LENIENT, item->series, arena, pairs,
                                               TIDE_RECORDING_LABELS_MAX, &count, why);

    if (err != TIDE_OK)
        return err;
    *why = tide_text_series_validate(pairs, &count, &tide_write_limits_default);
    if (*why != NULL)
        return TIDE_ERR_INVALID;
    count = drop_own(pairs, count);
    err = find(r, (struct tide_labels){pairs, count}, &series, diag);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(series != NULL);
    if (series->count == TIDE_RECORDING_SCRAPES_MAX)
        return TIDE_OK;
    err = tide_mem_grow((void **)&series->values, &series->capacity, series->count + 1,
                        sizeof(*series->values));
    if (err != TIDE_OK)
        return err;
    series->values[series->count++] = tide_value(item->bits);
    update_growth(series);
    return TIDE_OK;
}

enum tide_err tide_recording_add(struct tide_recording *r, struct tide_slice text,
                                 struct tide_diag *diag)
{
    struct tide_exposition in = {.rest = text};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_exposition_item item;
    const char *why = NULL;
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    while (err == TIDE_OK) {
        err = tide_exposition_next(&in, &item, &why);
        if (err == TIDE_OK && !item.is_metadata)
            err = add_sample(r, arena, &item, &why, diag);
        if (err == TIDE_ERR_INVALID)
            tide_diag_set(diag, "line %u: %s", in.line, why);
        if (arena != NULL)
            tide_arena_reset(arena);
    }
    tide_buf_deinit(&in.help);
    tide_arena_free(arena);
    if (err == TIDE_END)
        err = r->count > 0 ? TIDE_OK
                           : tide_diag_err(diag, TIDE_ERR_INVALID, "the recording has no samples");
    return err;
}

size_t tide_recording_series_count(const struct tide_recording *r)
{
    return r->count;
}

struct tide_labels tide_recording_labels(const struct tide_recording *r, size_t series)
{
    return r->series[series].labels;
}

double tide_recording_value(const struct tide_recording *r, size_t series, uint64_t step)
{
    const struct recorded *s = &r->series[series];
    const uint64_t replays = step / s->count;
    uint64_t period;

    if (s->count == 1)
        return s->values[0];
    if (!isnan(s->growth))
        return s->values[step % s->count] + (double)replays * s->growth;
    period = 2 * (uint64_t)s->count - 2;
    step %= period;
    return s->values[step < s->count ? step : period - step];
}

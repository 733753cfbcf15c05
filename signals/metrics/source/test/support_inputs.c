#include "support_inputs.h"

#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#define STEP_MS 10

struct plain_set {
    struct tide_series_set base;
    const struct world *world;
    const struct plain_input *input;
    struct tide_query_limits *limits;
    _Atomic long *live;
    size_t numbers[SERIES_MAX]; /* Its series have these numbers in the world. */
};

/* Timestamps that stay from read to read. */
struct kept {
    const struct plain_input *input;
    struct tide_arena *arena;
    size_t count;
    struct {
        const int64_t *times_ms;
        size_t count;
    } arrays[256];
};

uint64_t draw(struct world *world)
{
    world->seed ^= world->seed << 13;
    world->seed ^= world->seed >> 7;
    world->seed ^= world->seed << 17;
    return world->seed >> 11;
}

struct tide_labels world_labels(const struct world *world, size_t i)
{
    return (struct tide_labels){world->labels[i], world->label_counts[i]};
}

static const struct world *sorted_world;

static int compare_series(const void *a, const void *b)
{
    const size_t x = *(const size_t *)a, y = *(const size_t *)b;
    const struct world *w = sorted_world;

    if (w->keys[x] != w->keys[y])
        return w->keys[x] < w->keys[y] ? -1 : 1;
    return tide_labels_cmp(world_labels(w, x), world_labels(w, y));
}

void world_init(struct world *world, uint64_t seed, size_t series_count, bool collide)
{
    static struct world drawn;
    size_t order[SERIES_MAX];

    memset(world, 0, sizeof(*world));
    world->seed = seed * 2654435761u + 1;
    world->series_count = series_count;
    drawn = *world;
    for (size_t i = 0; i < series_count; i++) {
        struct tide_label *labels = drawn.labels[i];

        snprintf(world->texts[i], sizeof(world->texts[i]), "s%zu", i);
        labels[0] = (struct tide_label){TIDE_SLICE("__name__"), TIDE_SLICE("metric")};
        labels[1] = (struct tide_label){TIDE_SLICE("n"), tide_slice_str(world->texts[i])};
        labels[2] = (struct tide_label){TIDE_SLICE("odd"), TIDE_SLICE("yes")};
        drawn.label_counts[i] = 2 + i % 2;
        drawn.keys[i] =
            (uint32_t)(tide_labels_identity(TENANT, world_labels(&drawn, i), IDENTITY_SEED).hi >>
                       32);
        if (collide)
            drawn.keys[i] %= 5;
        order[i] = i;
    }
    sorted_world = &drawn;
    qsort(order, series_count, sizeof(*order), compare_series);
    for (size_t i = 0; i < series_count; i++) {
        memcpy(world->labels[i], drawn.labels[order[i]], sizeof(world->labels[i]));
        world->label_counts[i] = drawn.label_counts[order[i]];
        world->keys[i] = drawn.keys[order[i]];
    }
}

size_t world_number(const struct world *world, struct tide_series_set *set, size_t i)
{
    struct tide_slice text;

    assert_int_equal(tide_series_label_values(set, i, 1, TIDE_SLICE("n"), &text), TIDE_OK);
    for (size_t n = 0; n < world->series_count; n++)
        if (tide_slice_eq(world->labels[n][1].value, text))
            return n;
    fail_msg("a series that is not in the world");
    return 0;
}

const struct tide_histogram *histogram_at(size_t i)
{
    static const struct tide_bucket_span spans[2] = {{-1, 2}, {3, 1}};
    static const double buckets[4][3] = {{1, 2, 3}, {1, 2, 4}, {0, 0, 0}, {9, 9, 9}};
    static struct tide_histogram histograms[4];

    for (size_t k = 0; k < 4 && histograms[k].positive == NULL; k++)
        histograms[k] = (struct tide_histogram){.schema = 1,
                                                .count = 30,
                                                .sum = k == 3 ? tide_value(TIDE_STALE_BITS) : 5,
                                                .positive_spans = spans,
                                                .positive_span_count = 2,
                                                .positive = buckets[k],
                                                .positive_count = 3};
    return &histograms[i % 4];
}

void input_add(struct plain_input *input, size_t series, const struct plain_sample *sample)
{
    assert_true(input->series[series].count < SAMPLES_MAX);
    input->has[series] = true;
    input->series[series].samples[input->series[series].count++] = *sample;
}

static struct plain_set *set_of(struct tide_series_set *set)
{
    return (struct plain_set *)set;
}

static enum tide_err plain_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                                  struct tide_labels *out)
{
    assert_true(i < set->count);
    /* In the arena, as heads and blocks do it. */
    return tide_labels_copy(arena, world_labels(set_of(set)->world, set_of(set)->numbers[i]), out);
}

static struct tide_slice plain_label(struct tide_series_set *set, size_t i, struct tide_slice name)
{
    assert_true(i < set->count);
    return tide_labels_get(world_labels(set_of(set)->world, set_of(set)->numbers[i]), name);
}

static uint32_t plain_order_key(const struct tide_series_set *set, size_t i)
{
    const struct plain_set *s = (const struct plain_set *)set;

    assert_true(i < set->count);
    return s->world->keys[s->numbers[i]];
}

static void kept_free(void *memory)
{
    struct kept *kept = memory;

    tide_arena_free(kept->arena);
    tide_mem_free(kept);
}

static struct kept *kept_of(const struct plain_input *input, struct tide_batch *batch)
{
    struct kept *kept = batch->kept;

    if (kept != NULL && (batch->free_kept != kept_free || kept->input != input)) {
        tide_batch_end(batch);
        kept = NULL;
    }
    batch->times_kept = kept != NULL;
    if (kept != NULL)
        return kept;
    kept = tide_mem_new(sizeof(*kept));
    if (kept == NULL)
        return NULL;
    kept->input = input;
    kept->arena = tide_arena_new(0);
    if (kept->arena == NULL) {
        tide_mem_free(kept);
        return NULL;
    }
    batch->kept = kept;
    batch->free_kept = kept_free;
    return kept;
}

/* The same array for the same timestamps. */
static const int64_t *times_of(struct kept *known, struct tide_arena *arena,
                               const int64_t *times_ms, size_t count)
{
    int64_t *copy;

    for (size_t i = 0; i < known->count; i++)
        if (known->arrays[i].count == count &&
            memcmp(known->arrays[i].times_ms, times_ms, count * sizeof(*times_ms)) == 0)
            return known->arrays[i].times_ms;
    copy = tide_arena_alloc(arena, count * sizeof(*copy));
    if (copy == NULL)
        return NULL;
    memcpy(copy, times_ms, count * sizeof(*copy));
    if (known->count < sizeof(known->arrays) / sizeof(known->arrays[0])) {
        known->arrays[known->count].times_ms = copy;
        known->arrays[known->count++].count = count;
    }
    return copy;
}

static enum tide_err series_read(const struct plain_series *series, int64_t mint_ms,
                                 int64_t maxt_ms, struct kept *known, struct tide_arena *times,
                                 struct tide_arena *arena, struct tide_series_samples *out)
{
    int64_t times_ms[SAMPLES_MAX];
    double *values = tide_arena_alloc(arena, SAMPLES_MAX * sizeof(*values));
    const struct tide_histogram **histograms =
        tide_arena_new_array(arena, SAMPLES_MAX, sizeof(struct tide_histogram *));
    int64_t *starts_ms = tide_arena_alloc(arena, SAMPLES_MAX * sizeof(*starts_ms));
    size_t n = 0;

    if (values == NULL || histograms == NULL || starts_ms == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = (struct tide_series_samples){.values = values};
    for (size_t i = 0; i < series->count; i++) {
        const struct plain_sample *s = &series->samples[i];

        if (s->ts_ms < mint_ms || s->ts_ms > maxt_ms)
            continue;
        times_ms[n] = s->ts_ms;
        values[n] = tide_value(s->bits);
        if (s->histogram != NULL) {
            struct tide_histogram *copy = tide_arena_alloc(arena, sizeof(*copy));

            if (copy == NULL || tide_histogram_copy(arena, s->histogram, copy) != TIDE_OK)
                return TIDE_ERR_NO_MEMORY;
            histograms[n] = copy;
            out->histograms = histograms;
        }
        starts_ms[n] = s->start_ms;
        if (s->start_ms != 0)
            out->starts_ms = starts_ms;
        n++;
    }
    out->count = n;
    if (n == 0) {
        *out = (struct tide_series_samples){.count = 0};
        return TIDE_OK;
    }
    out->times_ms = times_of(known, times, times_ms, n);
    return out->times_ms == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err plain_read(struct tide_series_set *set, size_t first, size_t count,
                                int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    struct plain_set *s = set_of(set);
    const bool keeps = batch->keeps && s->input->keeps;
    struct kept own = {.count = 0};
    struct kept *known = &own;
    uint64_t samples = 0;
    enum tide_err err = TIDE_OK;

    assert_true(first < set->count);
    assert_true(count > 0);
    assert_true(count <= set->count - first);
    tide_arena_reset(batch->arena);
    batch->series = tide_arena_new_array(batch->arena, count, sizeof(*batch->series));
    batch->count = count;
    if (batch->series == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (keeps)
        known = kept_of(s->input, batch);
    if (known == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        err = series_read(&s->input->series[s->numbers[first + i]], mint_ms, maxt_ms, known,
                          keeps ? known->arena : batch->arena, batch->arena, &batch->series[i]);
        samples += batch->series[i].count;
    }
    return err == TIDE_OK ? tide_query_count_samples(s->limits, samples) : err;
}

static enum tide_err plain_count(struct tide_series_set *set, size_t first, size_t count,
                                 int64_t mint_ms, int64_t maxt_ms, struct tide_read_size *size,
                                 struct tide_diag *diag)
{
    const struct plain_set *s = set_of(set);

    (void)diag;
    assert_true(count > 0 && first < set->count && count <= set->count - first);
    for (size_t i = first; i < first + count; i++) {
        const struct plain_series *series = &s->input->series[s->numbers[i]];

        for (size_t k = 0; k < series->count; k++) {
            const struct tide_histogram *const h = series->samples[k].histogram;

            if (series->samples[k].ts_ms < mint_ms || series->samples[k].ts_ms > maxt_ms)
                continue;
            size->samples++;
            size->bytes +=
                tide_samples_bytes(&(struct tide_series_samples){.histograms = &h, .count = 1});
        }
    }
    return TIDE_OK;
}

static void plain_free(struct tide_series_set *set)
{
    --*set_of(set)->live;
    tide_mem_free(set);
}

static void numbers_sort(struct plain_set *s, bool by_labels)
{
    for (size_t i = 1; i < s->base.count; i++) {
        for (size_t *n = &s->numbers[i]; n > s->numbers; n--) {
            const size_t a = n[-1], b = n[0];

            if (by_labels
                    ? tide_series_cmp(world_labels(s->world, a), world_labels(s->world, b)) < 0
                    : a < b)
                break;
            n[-1] = b;
            n[0] = a;
        }
    }
}

static enum tide_err plain_sort(struct tide_series_set *set)
{
    numbers_sort(set_of(set), false);
    return TIDE_OK;
}

static enum tide_err plain_reorder(struct tide_series_set *set, const uint32_t *order)
{
    size_t numbers[SERIES_MAX];

    memcpy(numbers, set_of(set)->numbers, sizeof(numbers));
    for (size_t i = 0; i < set->count; i++)
        set_of(set)->numbers[i] = numbers[order[i]];
    return TIDE_OK;
}

static const struct tide_series_set_ops any_order = {.labels = plain_labels,
                                                     .label = plain_label,
                                                     .read = plain_read,
                                                     .free = plain_free,
                                                     .order_key = plain_order_key,
                                                     .sort = plain_sort,
                                                     .reorder = plain_reorder,
                                                     .count = plain_count};
static const struct tide_series_set_ops with_key = {.labels = plain_labels,
                                                    .label = plain_label,
                                                    .read = plain_read,
                                                    .free = plain_free,
                                                    .order_key = plain_order_key,
                                                    .count = plain_count};
static const struct tide_series_set_ops without_key = {.labels = plain_labels,
                                                       .label = plain_label,
                                                       .read = plain_read,
                                                       .free = plain_free,
                                                       .count = plain_count};

struct tide_series_set *input_set(const struct world *world, const struct plain_input *input,
                                  const struct tide_select *select,
                                  struct tide_query_limits *limits, _Atomic long *live)
{
    struct plain_set *set = tide_mem_new(sizeof(*set));

    if (set == NULL)
        return NULL;
    *set = (struct plain_set){.base.ops = input->without_key ? &without_key : &with_key,
                              .world = world,
                              .input = input,
                              .limits = limits,
                              .live = live};
    for (size_t i = 0; i < world->series_count; i++)
        if (input->has[i] &&
            (select == NULL ||
             tide_matchers_match(select->matchers, select->matcher_count, world_labels(world, i))))
            set->numbers[set->base.count++] = i;
    if (select != NULL && select->any_order) {
        set->base.ops = &any_order;
        numbers_sort(set, true);
    }
    ++*live;
    return &set->base;
}

/* ---- Making inputs ---- */

static int compare_times(const void *a, const void *b)
{
    const struct plain_sample *x = a, *y = b;

    return (x->ts_ms > y->ts_ms) - (x->ts_ms < y->ts_ms);
}

void series_sort(struct plain_series *series)
{
    qsort(series->samples, series->count, sizeof(*series->samples), compare_times);
}

static struct plain_sample sample_draw(struct world *world, size_t series, int64_t ts_ms)
{
    static const uint64_t special[] = {TIDE_STALE_BITS, TIDE_NAN_BITS, UINT64_C(1) << 63, 0,
                                       0x7ff0000000000001u};
    struct plain_sample s = {.ts_ms = ts_ms, .bits = tide_value_bits((double)(draw(world) % 9))};

    if (draw(world) % 8 == 0)
        s.bits = special[draw(world) % 5];
    if (series % 7 == 3 && draw(world) % 3 > 0) {
        s.histogram = histogram_at(draw(world));
        s.bits = 0;
    }
    if (series % 5 == 2 && draw(world) % 2 > 0)
        s.start_ms = 1 + (int64_t)(draw(world) % 3);
    return s;
}

void world_fill(struct world *world, enum split split, size_t input_count)
{
    int64_t times_ms[TARGETS][SAMPLES_MAX / 2];

    world->input_count = input_count;
    for (size_t t = 0; t < TARGETS; t++) {
        int64_t now = -100 + (int64_t)(draw(world) % 20);

        for (size_t k = 0; k < SAMPLES_MAX / 2; k++)
            times_ms[t][k] = now += 1 + (int64_t)(draw(world) % (2 * STEP_MS));
    }
    for (size_t p = 0; p < input_count; p++) {
        struct plain_input *input = &world->inputs[p];

        input->index = draw(world) % 10;
        input->shard = (uint32_t)(draw(world) % 2);
        input->keeps = draw(world) % 2 == 0;
    }
    for (size_t i = 0; i < world->series_count; i++) {
        const size_t length = i % 11 == 10 ? 0 : SAMPLES_MAX / 2;

        for (size_t k = 0; k < length; k++) {
            const struct plain_sample s = sample_draw(world, i, times_ms[i % TARGETS][k]);
            size_t p = draw(world) % input_count;

            if (i % 6 == 5 && draw(world) % 4 == 0)
                continue; /* A gap. */
            if (split == BY_TIME)
                p = k * input_count / length;
            else if (split == BY_SERIES)
                p = i % input_count;
            input_add(&world->inputs[p], i, &s);
            if (split == WITH_DOUBLES && input_count > 1 && draw(world) % 2 == 0) {
                const struct plain_sample other = sample_draw(world, i, s.ts_ms);
                const size_t q = (p + 1 + draw(world) % (input_count - 1)) % input_count;

                input_add(&world->inputs[q], i, draw(world) % 2 == 0 ? &s : &other);
            }
        }
    }
}

/* ---- The model ---- */

static bool is_deleted(const struct world *world, const struct plain_input *input, size_t series,
                       int64_t ts_ms, const struct tide_tombstone *tombstones, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct tide_tombstone *t = &tombstones[i];

        if (t->shard == input->shard && t->index > input->index && ts_ms >= t->min_ms &&
            ts_ms <= t->max_ms && tide_slice_eq(t->tenant, TENANT) &&
            tide_matchers_match(t->matchers, t->matcher_count, world_labels(world, series)))
            return true;
    }
    return false;
}

/* All that counts of a series, in time order. */
size_t expected(const struct world *world, size_t series, int64_t mint_ms, int64_t maxt_ms,
                const struct tide_tombstone *tombstones, size_t tombstone_count,
                struct plain_sample *out)
{
    size_t count = 0;

    for (size_t p = 0; p < world->input_count; p++) {
        const struct plain_input *input = &world->inputs[p];

        for (size_t i = 0; i < input->series[series].count; i++) {
            const struct plain_sample *s = &input->series[series].samples[i];
            size_t at = 0;

            if (s->ts_ms < mint_ms || s->ts_ms > maxt_ms ||
                is_deleted(world, input, series, s->ts_ms, tombstones, tombstone_count))
                continue;
            while (at < count && out[at].ts_ms != s->ts_ms)
                at++;
            if (at == count)
                out[count++] = *s;
            else if (tide_sample_wins(tide_value(s->bits), s->histogram, tide_value(out[at].bits),
                                      out[at].histogram) ||
                     (!tide_sample_wins(tide_value(out[at].bits), out[at].histogram,
                                        tide_value(s->bits), s->histogram) &&
                      s->start_ms > out[at].start_ms))
                out[at] = *s;
        }
    }
    qsort(out, count, sizeof(*out), compare_times);
    return count;
}

void compare_samples(const struct tide_series_samples *got, const struct plain_sample *want,
                     size_t count)
{
    bool histograms = false, starts = false;

    assert_int_equal(got->count, count);
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(got->times_ms[i], want[i].ts_ms);
        assert_int_equal(tide_value_bits(got->values[i]), want[i].bits);
        if (want[i].histogram != NULL) {
            assert_non_null(got->histograms);
            assert_non_null(got->histograms[i]);
            assert_true(tide_histogram_eq(got->histograms[i], want[i].histogram));
        } else if (got->histograms != NULL) {
            assert_null(got->histograms[i]);
        }
        assert_int_equal(got->starts_ms == NULL ? 0 : got->starts_ms[i], want[i].start_ms);
        histograms |= want[i].histogram != NULL;
        starts |= want[i].start_ms != 0;
    }
    assert_int_equal(got->histograms != NULL, histograms);
    assert_int_equal(got->starts_ms != NULL, starts);
}

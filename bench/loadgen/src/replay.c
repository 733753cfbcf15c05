#include "replay_private.h"

#include "tide/base/integer.h"

#include <math.h>
#include <stdio.h>

/* Bounds of the tables. A larger fleet is a multiple of a smaller profile. */
#define TARGETS_MAX 10000000
#define ARENA_BYTES_MAX ((size_t)1 << 30)
/* The values of a job's labels are parts of one random text, so a target needs no memory for them.
 * Both numbers are primes, so a label repeats a part only after it has had them all. */
#define TEXT_STARTS 1048573u
#define TEXT_STRIDE 4099u
/* Intervals are rounded to this, so that their common divisor is not tiny. */
#define INTERVAL_UNIT_MS 1000
#define INTERVAL_MS_MAX 86400000
/* Keeps the counts of a histogram exact in a double. */
#define OBSERVATIONS_MAX 1e6
#define SCHEMA 3

_Static_assert(TIDE_PROFILE_BUCKETS_MAX <= TIDE_FLEET_BUCKETS_MAX, "a histogram has no room");
_Static_assert(2 * TIDE_PROFILE_LABELS_MAX + 3 <= TIDE_FLEET_LABELS_MAX, "labels have no room");

struct label {
    struct tide_slice name;
    struct tide_slice *values;
    uint32_t count;
    bool is_bound; /* The `le` of buckets. */
};

struct metric {
    const struct tide_profile_metric *shape;
    struct label *labels; /* The bound, and then by falling count. */
    double scale;         /* 10^decimals */
    uint32_t end;         /* The series of a target up to and including this metric. */
};

struct job {
    const struct tide_profile_job *shape;
    struct metric *metrics; /* `up` is the first. */
    uint32_t *slots;        /* Of its targets, rising. */
    uint32_t metric_count, series, stride;
};

/* A target of the profile. Target t of the fleet is a copy of slot t % slot_count. */
struct slot {
    double rank;
    uint32_t job, ordinal;
    uint32_t series_before;
};

struct tide_replay {
    struct job *jobs;
    struct slot *slots;
    uint8_t *text;
    uint32_t job_count, slot_count;
};

/* ---- Tables ---- */

static void put_letters(uint8_t *out, size_t len, uint64_t seed)
{
    for (size_t i = 0; i < len; i++)
        out[i] = (uint8_t)('a' + mix(seed, i) % 26);
}

/* Returns the name under which a label is sent. The fleet needs two names itself. */
static struct tide_slice sent_name(struct tide_slice name)
{
    if (tide_slice_eq(name, TIDE_SLICE("cluster")))
        return TIDE_SLICE("profile_cluster");
    return tide_slice_eq(name, TIDE_SLICE("replica")) ? TIDE_SLICE("profile_replica") : name;
}

/* Letters and then the number, so that all values differ. Metrics share the values of a label. */
static struct tide_slice new_value(const struct label *label, uint32_t i, size_t bytes,
                                   struct tide_arena *arena)
{
    char text[TIDE_PROFILE_VALUE_BYTES_MAX + 1];
    const size_t digits = (size_t)snprintf(NULL, 0, "%u", i);
    const size_t letters = bytes > digits ? bytes - digits : 0;

    if (label->is_bound && i + 1 == label->count)
        return TIDE_SLICE("+Inf");
    if (label->is_bound) {
        (void)snprintf(text, sizeof(text), "%.12g", 0.005 * pow(i + 1, 3));
    } else {
        put_letters((uint8_t *)text, letters, tide_hash64(label->name, i));
        (void)snprintf(text + letters, sizeof(text) - letters, "%u", i);
    }
    return tide_arena_copy(arena, tide_slice_str(text));
}

static int label_order(const void *a, const void *b)
{
    const struct label *x = a, *y = b;

    if (x->is_bound != y->is_bound)
        return x->is_bound ? -1 : 1;
    if (x->count != y->count)
        return x->count > y->count ? -1 : 1;
    return tide_slice_cmp(x->name, y->name);
}

static enum tide_err add_metric(struct job *job, const struct tide_profile_metric *shape,
                                struct tide_arena *arena)
{
    struct label *labels = tide_arena_new_array(arena, shape->labels.count + 1, sizeof(*labels));

    if (labels == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < shape->labels.count; i++) {
        const struct tide_profile_label *from = &shape->labels.list[i];
        struct label *label = &labels[i];

        label->name = sent_name(from->name);
        label->is_bound =
            shape->kind == TIDE_PROFILE_BUCKET && tide_slice_eq(from->name, TIDE_SLICE("le"));
        label->count = (uint32_t)tide_min_i64(from->values, shape->series);
        if (tide_arena_bytes(arena) + label->count * (from->bytes + 2 * sizeof(*label->values)) >
            ARENA_BYTES_MAX)
            return TIDE_ERR_LIMIT;
        label->values = tide_arena_new_array(arena, label->count, sizeof(*label->values));
        if (label->values == NULL)
            return TIDE_ERR_NO_MEMORY;
        for (uint32_t v = 0; v < label->count; v++) {
            label->values[v] = new_value(label, v, from->bytes, arena);
            if (label->values[v].ptr == NULL)
                return TIDE_ERR_NO_MEMORY;
        }
    }
    tide_sort(labels, shape->labels.count, sizeof(*labels), label_order);
    job->series += shape->series;
    job->metrics[job->metric_count++] =
        (struct metric){shape, labels, pow(10, shape->decimals), job->series};
    return TIDE_OK;
}

static enum tide_err init_job(struct job *job, const struct tide_profile_job *shape,
                              struct tide_arena *arena)
{
    static const struct tide_profile_metric added = {.name = {(const uint8_t *)"up", 2},
                                                     .series = 1};
    const struct tide_profile_metric *up = &added;
    enum tide_err err;

    job->shape = shape;
    job->metrics = tide_arena_new_array(arena, shape->metric_count + 1, sizeof(*job->metrics));
    job->slots = tide_arena_new_array(arena, shape->targets, sizeof(*job->slots));
    if (job->metrics == NULL || job->slots == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < shape->metric_count; i++)
        if (tide_slice_eq(shape->metrics[i].name, added.name))
            up = &shape->metrics[i];
    err = add_metric(job, up, arena);
    for (size_t i = 0; err == TIDE_OK && i < shape->metric_count; i++)
        if (&shape->metrics[i] != up)
            err = add_metric(job, &shape->metrics[i], arena);
    return err;
}

static int slot_order(const void *a, const void *b)
{
    const struct slot *x = a, *y = b;

    if (x->rank != y->rank)
        return x->rank < y->rank ? -1 : 1;
    return (x->job > y->job) - (x->job < y->job);
}

static double uniform(uint64_t a, uint64_t b)
{
    return (double)(mix(a, b) >> 11) / (double)(UINT64_C(1) << 53);
}

/* Spreads the targets of each job evenly over the slots. Returns the series of all. */
static uint32_t interleave(struct tide_replay *r)
{
    uint32_t series = 0;

    for (uint32_t j = 0; j < r->job_count; j++)
        for (uint32_t i = 0; i < r->jobs[j].shape->targets; i++)
            r->slots[r->slot_count++] =
                (struct slot){(i + uniform(0, j)) / r->jobs[j].shape->targets, j, i, 0};
    tide_sort(r->slots, r->slot_count, sizeof(*r->slots), slot_order);
    for (uint32_t i = 0; i < r->slot_count; i++) {
        struct slot *slot = &r->slots[i];

        slot->series_before = series;
        series += r->jobs[slot->job].series;
        r->jobs[slot->job].slots[slot->ordinal] = i;
    }
    return series;
}

static void set_intervals(struct tide_fleet *fleet, struct tide_replay *r)
{
    uint32_t divisor = 0;

    for (uint32_t j = 0; j < r->job_count; j++) {
        const int64_t ms = tide_min_i64(r->jobs[j].shape->interval_ms, INTERVAL_MS_MAX);

        r->jobs[j].stride =
            fleet->interval_ms > 0 ? 1 : (uint32_t)fmax(1, round((double)ms / INTERVAL_UNIT_MS));
        divisor = (uint32_t)tide_gcd(divisor, r->jobs[j].stride);
    }
    for (uint32_t j = 0; divisor > 1 && j < r->job_count; j++)
        r->jobs[j].stride /= divisor;
    if (fleet->interval_ms == 0)
        fleet->interval_ms = (int64_t)divisor * INTERVAL_UNIT_MS;
}

enum tide_err tide_fleet_replay(struct tide_fleet *fleet, const struct tide_profile *profile,
                                struct tide_arena *arena, struct tide_diag *diag)
{
    const struct tide_profile_totals totals = tide_profile_totals(profile);
    struct tide_replay *r = tide_arena_new_array(arena, 1, sizeof(*r));
    enum tide_err err = TIDE_OK;

    if (totals.targets > TARGETS_MAX || totals.series > INT32_MAX)
        return tide_diag_err(diag, TIDE_ERR_LIMIT, "a profile may have %d targets and %d series",
                             TARGETS_MAX, INT32_MAX);
    if (r == NULL)
        return TIDE_ERR_NO_MEMORY;
    r->job_count = (uint32_t)profile->job_count;
    r->jobs = tide_arena_new_array(arena, r->job_count, sizeof(*r->jobs));
    r->slots = tide_arena_new_array(arena, (size_t)totals.targets, sizeof(*r->slots));
    r->text = tide_arena_alloc(arena, TEXT_STARTS + TIDE_PROFILE_VALUE_BYTES_MAX);
    if (r->jobs == NULL || r->slots == NULL || r->text == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t j = 0; err == TIDE_OK && j < r->job_count; j++)
        err = init_job(&r->jobs[j], &profile->jobs[j], arena);
    if (err == TIDE_ERR_LIMIT)
        tide_diag_set(diag, "the label values of the profile's metrics take more than 1 GiB");
    if (err != TIDE_OK)
        return err;
    put_letters(r->text, TEXT_STARTS + TIDE_PROFILE_VALUE_BYTES_MAX, 0);
    set_intervals(fleet, r);
    fleet->shape_count = interleave(r);
    fleet->tenant_count = totals.tenants;
    fleet->replay = r;
    return TIDE_OK;
}

/* ---- Targets ---- */

static const struct slot *slot_of(const struct tide_fleet *fleet, uint32_t target)
{
    return &fleet->replay->slots[target % fleet->replay->slot_count];
}

static const struct job *job_of(const struct tide_fleet *fleet, uint32_t target)
{
    return &fleet->replay->jobs[slot_of(fleet, target)->job];
}

uint32_t tide__replay_target_count(const struct tide_fleet *fleet)
{
    const struct tide_replay *r = fleet->replay;
    uint32_t low = 0, high = r->slot_count;

    while (low < high) {
        const uint32_t middle = low + (high - low) / 2;

        if (r->slots[middle].series_before < fleet->series_count % fleet->shape_count)
            low = middle + 1;
        else
            high = middle;
    }
    return fleet->series_count / fleet->shape_count * r->slot_count + low;
}

uint32_t tide__replay_series_of(const struct tide_fleet *fleet, uint32_t target)
{
    const int64_t before = (int64_t)(target / fleet->replay->slot_count) * fleet->shape_count +
                           slot_of(fleet, target)->series_before;

    return (uint32_t)tide_max_i64(
        0, tide_min_i64(fleet->series_count - before, job_of(fleet, target)->series));
}

uint32_t tide_fleet_job_count(const struct tide_fleet *fleet)
{
    return fleet->replay == NULL ? 1 : fleet->replay->job_count;
}

uint32_t tide__replay_example(const struct tide_fleet *fleet, uint32_t index, uint64_t choice)
{
    const struct job *job = &fleet->replay->jobs[index];
    uint64_t ordinal = choice % job->shape->targets;

    while (ordinal > 0 && tide__replay_series_of(fleet, job->slots[ordinal]) < job->series)
        ordinal /= 2;
    return tide__replay_series_of(fleet, job->slots[ordinal]) > 0 ? job->slots[ordinal]
                                                                  : UINT32_MAX;
}

uint32_t tide_fleet_tenant(const struct tide_fleet *fleet, uint32_t target)
{
    if (fleet->tenant_count <= 1)
        return 0;
    return fleet->replay == NULL ? target % fleet->tenant_count
                                 : job_of(fleet, target)->shape->tenant;
}

struct tide_fleet_schedule tide_fleet_schedule(const struct tide_fleet *fleet, uint32_t target)
{
    const uint32_t stride = fleet->replay == NULL ? 1 : job_of(fleet, target)->stride;

    return (struct tide_fleet_schedule){
        stride,
        (uint32_t)((mix(fleet->seed, target) % stride + stride - fleet->scrapes_before % stride) %
                   stride)};
}

double tide_fleet_mean_interval_ms(const struct tide_fleet *fleet)
{
    const struct tide_replay *r = fleet->replay;
    double samples = 0;

    if (r == NULL)
        return (double)fleet->interval_ms;
    for (uint32_t j = 0; j < r->job_count; j++)
        samples += (double)r->jobs[j].series * r->jobs[j].shape->targets / r->jobs[j].stride;
    return (double)fleet->interval_ms * fleet->shape_count / samples;
}

/* ---- Labels ---- */

static const struct metric *metric_of(const struct tide_fleet_target *target, uint32_t k)
{
    const struct job *job = job_of(target->fleet, target->index);
    uint32_t low = 0, high = job->metric_count - 1;

    while (low < high) {
        const uint32_t middle = low + (high - low) / 2;

        if (job->metrics[middle].end <= k)
            low = middle + 1;
        else
            high = middle;
    }
    return &job->metrics[low];
}

struct tide_slice tide__replay_metric(const struct tide_fleet_target *target, uint32_t k)
{
    return metric_of(target, k)->shape->name;
}

uint32_t tide_fleet_skip_metric(const struct tide_fleet_target *target, uint32_t k)
{
    return target->fleet->replay == NULL ? k + 1 : metric_of(target, k)->end;
}

/* A label that tells targets apart gets a new value when one is replaced. Each copy of the profile
 * has its own values, except where the whole job shares one. */
static struct tide_slice job_value(const struct tide_fleet_target *target,
                                   const struct tide_profile_label *label)
{
    const struct tide_replay *r = target->fleet->replay;
    const struct slot *slot = slot_of(target->fleet, target->index);
    const bool is_job = tide_slice_eq(label->name, TIDE_SLICE("job"));
    const bool varies = label->values > 1 || tide_slice_eq(label->name, TIDE_SLICE("instance"));
    const bool identifies = varies && !is_job && label->values >= r->jobs[slot->job].shape->targets;
    const uint64_t number = varies ? (uint64_t)(target->index / r->slot_count) * label->values +
                                         slot->ordinal % label->values
                                   : 0;
    const uint64_t first = tide_hash64(label->name, mix(is_job || identifies ? slot->job : 0,
                                                        identifies ? target->generation : 0));

    return (struct tide_slice){r->text + (first % TEXT_STARTS + number * TEXT_STRIDE) % TEXT_STARTS,
                               label->bytes};
}

/* Keeps the labels sorted, and the first of two with the same name. Returns their new number. */
static size_t insert(struct tide_label *pairs, size_t count, struct tide_slice name,
                     struct tide_slice value)
{
    size_t at = count;

    while (at > 0 && tide_slice_cmp(pairs[at - 1].name, name) > 0)
        at--;
    if (at > 0 && tide_slice_eq(pairs[at - 1].name, name))
        return count;
    memmove(pairs + at + 1, pairs + at, (count - at) * sizeof(*pairs));
    pairs[at] = (struct tide_label){name, value};
    return count + 1;
}

size_t tide__replay_labels(const struct tide_fleet_target *target, uint32_t k,
                           struct tide_label *pairs)
{
    const struct tide_profile_labels *shared = &job_of(target->fleet, target->index)->shape->labels;
    const struct metric *metric = metric_of(target, k);
    uint32_t rest = k - (metric->end - metric->shape->series), shift = 0;
    size_t count = insert(pairs, 0, TIDE_SLICE(TIDE_LABEL_METRIC), metric->shape->name);

    count =
        insert(pairs, count, TIDE_SLICE("cluster"), tide_slice_str(target->text[LABEL_CLUSTER]));
    /* The number of the series has a digit for each label. Each digit is shifted by those before
     * it, so that all values occur even if most combinations do not. */
    for (size_t i = 0; i < metric->shape->labels.count; i++) {
        const struct label *label = &metric->labels[i];
        const uint32_t digit = rest % label->count;

        count = insert(pairs, count, label->name, label->values[(digit + shift) % label->count]);
        rest /= label->count;
        shift += label->is_bound ? 0 : digit;
    }
    for (size_t i = 0; i < shared->count; i++)
        count = insert(pairs, count, sent_name(shared->list[i].name),
                       job_value(target, &shared->list[i]));
    return insert(pairs, count, TIDE_SLICE("replica"), tide_slice_str(target->text[LABEL_REPLICA]));
}

/* ---- Values ---- */

static uint64_t series_seed(const struct tide_fleet_target *target, uint32_t k)
{
    return mix(mix(target->fleet->seed + target->generation, target->index), k);
}

/* Returns how often a series has changed until a scrape, from a random start. */
static uint64_t change_count(const struct tide_fleet_target *target, const struct metric *metric,
                             uint64_t seed, uint32_t scrape)
{
    const uint64_t sample = ((uint64_t)scrape + target->fleet->scrapes_before) /
                            job_of(target->fleet, target->index)->stride;

    return (uint64_t)(1000 * uniform(~seed, 0) + metric->shape->changes * (double)sample);
}

/* Returns a sum of random steps with the mean 1, without adding them up. */
static double steps_sum(uint64_t seed, uint64_t count)
{
    return (double)count + uniform(seed, count);
}

double tide__replay_value(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape)
{
    const struct metric *metric = metric_of(target, k);
    const struct tide_profile_metric *shape = metric->shape;
    const uint32_t bounds = metric->labels[0].is_bound ? metric->labels[0].count : 1;
    const uint32_t bound = (k - (metric->end - shape->series)) % bounds;
    const uint64_t seed = series_seed(target, k - bound); /* Buckets share their observations. */
    const uint64_t changes = change_count(target, metric, seed, scrape);
    const double step = fmax(shape->step, 1 / metric->scale);
    const double above = 1 - (bound + 1.0) / bounds;
    double value;

    switch (shape->kind) {
    case TIDE_PROFILE_CONSTANT:
        return 1;
    case TIDE_PROFILE_NATIVE_HISTOGRAM:
        return NAN;
    case TIDE_PROFILE_GAUGE: /* Two uniform numbers differ by a third on average. */
        value = step * (100 * uniform(~seed, 1) + 3 * uniform(seed, changes));
        break;
    default:
        value = step * steps_sum(seed, changes) * (1 - above * above * above);
    }
    return shape->decimals >= TIDE_PROFILE_DECIMALS_MAX
               ? value
               : floor(value * metric->scale) / metric->scale;
}

bool tide_fleet_is_histogram(const struct tide_fleet_target *target, uint32_t k)
{
    return target->fleet->replay != NULL &&
           metric_of(target, k)->shape->kind == TIDE_PROFILE_NATIVE_HISTOGRAM;
}

const struct tide_histogram *tide_fleet_histogram(const struct tide_fleet_target *target,
                                                  uint32_t k, uint32_t scrape,
                                                  struct tide_fleet_histogram *room)
{
    const struct metric *metric = metric_of(target, k);
    const uint32_t buckets = metric->shape->buckets;
    const uint64_t seed = series_seed(target, k);
    const uint64_t changes = change_count(target, metric, seed, scrape);
    const double step = fmin(fmax(1, metric->shape->step), OBSERVATIONS_MAX);
    struct tide_histogram *h = &room->histogram;

    room->span = (struct tide_bucket_span){-(int32_t)buckets, buckets};
    *h = (struct tide_histogram){.schema = SCHEMA,
                                 .positive_spans = &room->span,
                                 .positive_span_count = 1,
                                 .positive = room->counts,
                                 .positive_count = buckets};
    for (uint32_t i = 0; i < buckets; i++) {
        /* A parabola whose weights add up to 1. */
        const double weight =
            6.0 * (i + 1) * (buckets - i) / buckets / (buckets + 1) / (buckets + 2);

        room->counts[i] = 1 + floor(step * weight * steps_sum(seed + i, changes));
        h->count += room->counts[i];
        h->sum += room->counts[i] * tide_histogram_bound(h, room->span.offset + (int64_t)i);
    }
    return h;
}

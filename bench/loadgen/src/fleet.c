/* What the built-in fleet and replays have in common: the times of scrapes, generations, and the
 * labels of HA pairs. */
#include "tide/loadgen/fleet.h"

#include "fleet_private.h"
#include "tide/base/assert.h"
#include "tide/base/integer.h"

#include <math.h>

#define HOUR_MS 3600000.0
/* A scrape and scrapes_before have 32 bits each. */
#define SCRAPE_NUMBER_MAX (UINT64_C(1) << 33)

static const struct fleet_kind *kind_of(const struct tide_fleet *fleet)
{
    return fleet->replay != NULL ? &tide__replayed_fleet : &tide__built_in_fleet;
}

/* ---- Targets ---- */

uint32_t tide_fleet_target_count(const struct tide_fleet *fleet)
{
    return kind_of(fleet)->target_count(fleet);
}

struct tide_fleet_plan tide_fleet_plan(const struct tide_fleet *fleet, uint32_t target)
{
    return kind_of(fleet)->plan(fleet, target);
}

double tide_fleet_mean_interval_ms(const struct tide_fleet *fleet)
{
    return kind_of(fleet)->mean_interval_ms(fleet);
}

int64_t tide_fleet_offset_ms(const struct tide_fleet *fleet, uint32_t target)
{
    return (int64_t)(mix(fleet->seed ^ 0x5c4a9e, target) % (uint64_t)fleet->interval_ms);
}

int64_t tide_fleet_time_ms(const struct tide_fleet *fleet, uint32_t target, uint32_t scrape)
{
    return fleet->start_ms + ((int64_t)scrape + fleet->scrapes_before) * fleet->interval_ms +
           tide_fleet_offset_ms(fleet, target);
}

/* Returns the generation at a scrape that is counted from start_ms. All lives of a target are
 * equally long, and at start_ms a random share of the first one is over. */
static double generation_at(const struct tide_fleet *fleet, uint32_t target,
                            const struct tide_fleet_plan *plan, uint64_t number)
{
    const double lives_per_scrape = plan->churn_per_hour * (double)fleet->interval_ms / HOUR_MS;
    const double age = (double)(mix(fleet->seed ^ 0xc4u, target) >> 40) / (double)(1 << 24);
    const bool is_rolled_out = fleet->rollout_scrapes > 0 &&
                               number >= fleet->rollout_scrape + mix(fleet->seed ^ 0x7011, target) %
                                                                     fleet->rollout_scrapes;

    if (!plan->is_replaceable)
        return 0;
    return floor(age + fmin(lives_per_scrape, 1) * (double)number) + is_rolled_out;
}

uint32_t tide_fleet_generation(const struct tide_fleet *fleet, uint32_t target, int64_t scrape)
{
    const struct tide_fleet_plan plan = tide_fleet_plan(fleet, target);
    const uint64_t number = (uint64_t)tide_max_i64(0, scrape + fleet->scrapes_before);

    return (uint32_t)fmin(generation_at(fleet, target, &plan, number), UINT32_MAX);
}

uint64_t tide__fleet_birth(const struct tide_fleet_target *target)
{
    uint64_t low = 0;
    uint64_t high = target->generation == 0 ? 0 : SCRAPE_NUMBER_MAX;

    /* Generations never decrease, so a binary search finds the first scrape of this one. */
    while (low < high) {
        const uint64_t middle = low + (high - low) / 2;

        if (generation_at(target->fleet, target->index, &target->plan, middle) < target->generation)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

void tide_fleet_target_init(const struct tide_fleet *fleet, uint32_t target, uint32_t generation,
                            struct tide_fleet_target *out)
{
    out->fleet = fleet;
    out->index = target;
    out->generation = generation;
    out->plan = tide_fleet_plan(fleet, target);
    kind_of(fleet)->target_init(out);
}

uint32_t tide_fleet_locate(const struct tide_fleet *fleet, uint32_t i,
                           struct tide_fleet_target *out)
{
    struct tide_fleet up_to = *fleet;

    TIDE_ASSERT(i < fleet->series_count);
    up_to.series_count = i + 1;
    tide_fleet_target_init(fleet, tide_fleet_target_count(&up_to) - 1, 0, out);
    return tide_fleet_plan(&up_to, out->index).series_count - 1;
}

/* ---- Series ---- */

size_t tide__fleet_add_label(struct tide_label *pairs, size_t count, struct tide_label label)
{
    size_t at = count;

    while (at > 0 && tide_slice_cmp(pairs[at - 1].name, label.name) > 0)
        at--;
    if (at > 0 && tide_slice_eq(pairs[at - 1].name, label.name))
        return count;
    TIDE_ASSERT(count < TIDE_FLEET_LABELS_MAX);
    memmove(pairs + at + 1, pairs + at, (count - at) * sizeof(*pairs));
    pairs[at] = label;
    return count + 1;
}

struct tide_labels tide_fleet_labels(const struct tide_fleet_target *target, uint32_t k,
                                     struct tide_fleet_labels *room)
{
    const struct tide_fleet *fleet = target->fleet;
    size_t count = kind_of(fleet)->labels(target, k, room);

    if (fleet->sender_count > 1 && fleet->pair.cluster_label != NULL) {
        const struct tide_label cluster = {tide_slice_str(fleet->pair.cluster_label),
                                           TIDE_SLICE("replay")};

        count = tide__fleet_add_label(room->pairs, count, cluster);
    }
    return (struct tide_labels){room->pairs, count};
}

struct tide_labels tide_fleet_sent_labels(const struct tide_fleet_target *target, uint32_t k,
                                          uint32_t sender, struct tide_fleet_labels *room)
{
    static const uint8_t replicas[] = "abcdefghijklmnopqrstuvwxyz";
    const struct tide_fleet *fleet = target->fleet;
    struct tide_labels labels = tide_fleet_labels(target, k, room);

    TIDE_ASSERT(sender < sizeof(replicas) - 1);
    if (fleet->sender_count > 1 && fleet->pair.replica_label != NULL) {
        const struct tide_label replica = {tide_slice_str(fleet->pair.replica_label),
                                           {&replicas[sender], 1}};

        labels.count = tide__fleet_add_label(room->pairs, labels.count, replica);
    } else if (fleet->replica != NULL) {
        const struct tide_label replica = {TIDE_SLICE("__replica__"),
                                           tide_slice_str(fleet->replica)};

        labels.count = tide__fleet_add_label(room->pairs, labels.count, replica);
    }
    return labels;
}

struct tide_slice tide_fleet_metric(const struct tide_fleet_target *target, uint32_t k)
{
    return kind_of(target->fleet)->metric(target, k);
}

void tide_fleet_print_selector(const struct tide_fleet_target *target, uint32_t k,
                               struct tide_buf *out)
{
    kind_of(target->fleet)->print_selector(target, k, out);
}

bool tide_fleet_selects(const struct tide_fleet_target *target, uint32_t k, uint32_t other)
{
    return kind_of(target->fleet)->selects(target, k, other);
}

bool tide_fleet_is_marker(const struct tide_fleet_target *target, uint32_t k)
{
    return kind_of(target->fleet)->is_marker(target, k);
}

bool tide_fleet_print_markers(const struct tide_fleet *fleet, uint32_t n, struct tide_buf *out)
{
    return kind_of(fleet)->print_markers(fleet, n, out);
}

/* ---- Samples ---- */

bool tide_fleet_has_sample(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape)
{
    return k < target->plan.regular_count || kind_of(target->fleet)->has_sample(target, k, scrape);
}

int64_t tide_fleet_timestamp_ms(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape)
{
    return kind_of(target->fleet)->timestamp_ms(target, k, scrape);
}

bool tide_fleet_share_timestamps(const struct tide_fleet_target *target, uint32_t k, uint32_t other)
{
    return kind_of(target->fleet)->share_timestamps(target, k, other);
}

bool tide_fleet_is_histogram(const struct tide_fleet_target *target, uint32_t k)
{
    return k >= target->plan.regular_count && kind_of(target->fleet)->is_histogram(target, k);
}

void tide_fleet_values(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape,
                       uint32_t count, double *out)
{
    kind_of(target->fleet)->values(target, k, scrape, count, out);
}

double tide_fleet_value(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape)
{
    double value;

    tide_fleet_values(target, k, scrape, 1, &value);
    return value;
}

const struct tide_histogram *tide_fleet_histogram(const struct tide_fleet_target *target,
                                                  uint32_t k, uint32_t scrape,
                                                  struct tide_fleet_histogram *room)
{
    TIDE_ASSERT(tide_fleet_is_histogram(target, k));
    return kind_of(target->fleet)->histogram(target, k, scrape, room);
}

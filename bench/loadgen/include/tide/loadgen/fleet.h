/* A simulated fleet: services with several instances, each with the same series. Every label and
 * value is a function of (seed, series, scrape), so that a checker can compute any sample. */
#ifndef TIDE_LOADGEN_FLEET_H
#define TIDE_LOADGEN_FLEET_H

#include "tide/model/sample.h"

/* Most labels of a series. */
#define TIDE_FLEET_LABELS_MAX 64
/* Most kinds of series of an instance that is not a recorded one. */
#define TIDE_FLEET_SHAPES_MAX 128

struct tide_recording;

struct tide_fleet {
    uint64_t seed;
    uint32_t series_count;
    uint32_t service_count;
    int64_t start_ms;
    int64_t interval_ms;
    uint32_t scrapes_before; /* Earlier scrapes since start_ms. Scrape 0 follows them. */
    /* The share of instances that are replaced in an hour, as in a rollout: their series end, and
     * those of new pods begin. */
    double churn_per_hour;
    /* The series that an instance has. Set by tide_fleet_choose() or tide_fleet_record(). */
    const struct tide_recording *recording; /* Borrowed. NULL: the built-in ones. */
    uint8_t shapes[TIDE_FLEET_SHAPES_MAX];
    uint32_t shape_count;
};

/* Selects the built-in metrics that instances have. `metrics` is a list separated by commas; empty
 * means all. Returns false if a name is unknown. */
bool tide_fleet_choose(struct tide_fleet *fleet, const char *metrics);
/* Gives each instance the series of a recording. */
void tide_fleet_record(struct tide_fleet *fleet, const struct tide_recording *recording);
/* Returns the number of instances for series_count series. The last may be incomplete. */
uint32_t tide_fleet_target_count(const struct tide_fleet *fleet);
/* Returns the number of series of an instance. The last may have fewer. */
uint32_t tide_fleet_series_of(const struct tide_fleet *fleet, uint32_t target);

/* One instance with the text of the labels that all its series have. */
struct tide_fleet_target {
    const struct tide_fleet *fleet;
    uint32_t index;
    uint32_t service;
    uint32_t generation; /* How often the instance has been replaced. */
    char text[8][64];
};
void tide_fleet_target_init(const struct tide_fleet *fleet, uint32_t target, uint32_t generation,
                            struct tide_fleet_target *out);
/* Returns the generation of an instance at a scrape, which never decreases. Always 0 without churn.
 */
uint32_t tide_fleet_generation(const struct tide_fleet *fleet, uint32_t target, uint32_t scrape);

/* Gets the sorted labels of series k of the instance. They borrow from the target, the recording
 * and static text. Returns their number. */
size_t tide_fleet_labels(const struct tide_fleet_target *target, uint32_t k,
                         struct tide_label pairs[TIDE_FLEET_LABELS_MAX]);
/* Returns the time of a scrape. All series of an instance are scraped at the same time, and the
 * instances are spread over the interval. */
int64_t tide_fleet_time_ms(const struct tide_fleet *fleet, uint32_t target, uint32_t scrape);
/* Returns the value of series k of the instance at a scrape. */
double tide_fleet_value(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape);

#endif

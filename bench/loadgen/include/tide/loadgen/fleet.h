/* A simulated fleet: services with several instances, each with the same series. Every label and
 * value is a function of (seed, series, scrape), so that a checker can compute any sample. */
#ifndef TIDE_LOADGEN_FLEET_H
#define TIDE_LOADGEN_FLEET_H

#include "tide/model/histogram.h"
#include "tide/model/sample.h"

/* Most labels of a series. */
#define TIDE_FLEET_LABELS_MAX 64
/* Most kinds of series of an instance that is not a recorded one. */
#define TIDE_FLEET_SHAPES_MAX 128
/* Most buckets of a native histogram. */
#define TIDE_FLEET_BUCKETS_MAX 1024

struct tide_recording;
struct tide_replay;

struct tide_fleet {
    uint64_t seed;
    uint32_t series_count;
    uint32_t service_count;
    int64_t start_ms;
    int64_t interval_ms;
    uint32_t scrapes_before; /* Earlier scrapes since start_ms. Scrape 0 follows them. */
    uint32_t tenant_count;   /* 0 is the same as 1. */
    /* The share of instances that are replaced in an hour, as in a rollout: their series end, and
     * those of new pods begin. */
    double churn_per_hour;
    /* Every instance is also replaced once within so many scrapes from this one on, which counts
     * from start_ms. */
    uint32_t rollout_scrape, rollout_scrapes;
    /* The series that an instance has. Set by tide_fleet_choose(), tide_fleet_record() or
     * tide_fleet_replay(). */
    const struct tide_recording *recording; /* Both are borrowed. Neither: the built-in ones. */
    const struct tide_replay *replay;
    uint8_t shapes[TIDE_FLEET_SHAPES_MAX];
    uint32_t shape_count; /* After so many series, the kinds of series repeat. */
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
/* Returns the number of an instance's tenant, from 0. */
uint32_t tide_fleet_tenant(const struct tide_fleet *fleet, uint32_t target);
/* Returns the number of jobs. The instances of a job have the same metrics. */
uint32_t tide_fleet_job_count(const struct tide_fleet *fleet);
/* Returns an instance of a job, a complete one if possible; UINT32_MAX if the fleet is too small to
 * have one. `choice` is any number. */
uint32_t tide_fleet_example(const struct tide_fleet *fleet, uint32_t job, uint64_t choice);

/* An instance has samples only in scrapes with scrape % stride == phase. */
struct tide_fleet_schedule {
    uint32_t stride, phase;
};
struct tide_fleet_schedule tide_fleet_schedule(const struct tide_fleet *fleet, uint32_t target);
/* Returns the interval that would give the same samples per second if all series had it. */
double tide_fleet_mean_interval_ms(const struct tide_fleet *fleet);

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
/* Returns the generation of an instance at a scrape, which never decreases. */
uint32_t tide_fleet_generation(const struct tide_fleet *fleet, uint32_t target, uint32_t scrape);

/* Gets the sorted labels of series k of the instance. They borrow from the target, the recording
 * and static text. Returns their number. */
size_t tide_fleet_labels(const struct tide_fleet_target *target, uint32_t k,
                         struct tide_label pairs[TIDE_FLEET_LABELS_MAX]);
/* Sets an instance to the one with series i of the whole fleet. Returns the number k that it has
 * there. */
uint32_t tide_fleet_locate(const struct tide_fleet *fleet, uint32_t i,
                           struct tide_fleet_target *out);
/* Returns a number above k. All series between the two have the metric of k. */
uint32_t tide_fleet_skip_metric(const struct tide_fleet_target *target, uint32_t k);
/* Returns the metric name of series k. It lives as long as the fleet. */
struct tide_slice tide_fleet_metric(const struct tide_fleet_target *target, uint32_t k);
/* Appends PromQL matchers that select all generations of the instance, and no other. */
void tide_fleet_print_matchers(const struct tide_fleet_target *target, struct tide_buf *out);
/* Returns when an instance is scraped within each interval. */
int64_t tide_fleet_offset_ms(const struct tide_fleet *fleet, uint32_t target);
/* Returns the time of a scrape. All series of an instance are scraped at the same time, and the
 * instances are spread over the interval. */
int64_t tide_fleet_time_ms(const struct tide_fleet *fleet, uint32_t target, uint32_t scrape);
/* Returns the value of series k of the instance at a scrape; NAN for a native histogram. */
double tide_fleet_value(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape);

bool tide_fleet_is_histogram(const struct tide_fleet_target *target, uint32_t k);
struct tide_fleet_histogram {
    struct tide_histogram histogram;
    struct tide_bucket_span span;
    double counts[TIDE_FLEET_BUCKETS_MAX];
};
/* Returns the sample of a series that is a native histogram. It lives in `room`. */
const struct tide_histogram *tide_fleet_histogram(const struct tide_fleet_target *target,
                                                  uint32_t k, uint32_t scrape,
                                                  struct tide_fleet_histogram *room);

#endif

/* A simulated fleet of scrape targets: either the built-in one, whose instances all have the same
 * series, or the replay of a recording (replay.h).
 *
 * Every label, time and value is a function of (fleet, target, series, scrape). So a checker can
 * compute any sample, and several processes can share the work without talking to each other. A
 * smaller fleet is a prefix of a larger one. Threads: any, as long as the fleet does not change. */
#ifndef TIDE_LOADGEN_FLEET_H
#define TIDE_LOADGEN_FLEET_H

#include "tide/model/sample.h"
#include "tide/recording/recording.h"

/* A replay may add the labels of an HA pair, and one that tells clones apart. */
#define TIDE_FLEET_LABELS_MAX (TIDE_RECORDED_LABELS_MAX + 3)
/* Limits the label values of one series that a replay rewrites. */
#define TIDE_FLEET_TEXT_BYTES_MAX 16384
/* Limits the series of a built-in instance. */
#define TIDE_FLEET_SHAPES_MAX 128

struct tide_replay;

/* How the senders of an HA pair label their series. The texts are borrowed. */
struct tide_fleet_pair {
    const char *replica_label; /* Has the value "a" or "b". NULL: both send the same labels. */
    const char *cluster_label; /* Is added to the series that lack it, unless it is NULL. */
};

struct tide_fleet {
    uint64_t seed;
    uint32_t series_count;
    uint32_t service_count; /* The built-in fleet has so many services. */
    int64_t start_ms;
    /* The time between two scrapes of the fleet. A recorded target with a longer interval takes
     * part in only some of them: see struct tide_fleet_plan. */
    int64_t interval_ms;
    uint32_t scrapes_before; /* Earlier scrapes since start_ms. Scrape 0 follows them. */
    uint32_t tenant_count;   /* 0 is the same as 1. */
    /* The share of targets that are replaced in an hour, as in a rollout: their series end, and
     * those of new pods begin. For a replay it is the mean, unless has_one_churn is set. */
    double churn_per_hour;
    /* Every target is also replaced once within so many scrapes from this one on, which counts
     * from start_ms. */
    uint32_t rollout_scrape, rollout_scrapes;

    const struct tide_replay *replay; /* Borrowed. NULL: the fleet is the built-in one. */
    /* These make interval_ms and churn_per_hour replace what the targets of a replay have. */
    bool has_one_interval, has_one_churn;
    uint32_t sender_count; /* Each sample is sent so often. 0 is the same as 1. */
    struct tide_fleet_pair pair;
    /* Makes a single sender one replica of a pair: it is the value of its label __replica__.
     * Borrowed. May be NULL. */
    const char *replica;

    uint8_t shapes[TIDE_FLEET_SHAPES_MAX]; /* Set by tide_fleet_choose(). */
    uint32_t shape_count; /* The series of a built-in instance, or of a replay at the multiple 1. */
};

/* Selects the built-in metrics that instances have. `metrics` is a list separated by commas; empty
 * means all. Returns false if a name is unknown. */
bool tide_fleet_choose(struct tide_fleet *fleet, const char *metrics);

/* ---- Targets ---- */

/* Returns the number of targets for series_count series. The last may be incomplete. */
uint32_t tide_fleet_target_count(const struct tide_fleet *fleet);

/* What all generations of a target have in common. */
struct tide_fleet_plan {
    uint32_t series_count;
    /* So many series come first, and have a float in each scrape of the target. The others are
     * native histograms or have many gaps. */
    uint32_t regular_count;
    uint32_t tenant;        /* From 0. */
    uint32_t stride, phase; /* The target has samples in scrapes with scrape % stride == phase. */
    bool is_replaceable;    /* If not, it ignores churn and rollouts. */
    double churn_per_hour;
};
struct tide_fleet_plan tide_fleet_plan(const struct tide_fleet *fleet, uint32_t target);
/* Returns the interval that would give the same samples per second if all series had it. */
double tide_fleet_mean_interval_ms(const struct tide_fleet *fleet);
/* Returns when a target is scraped within each interval. */
int64_t tide_fleet_offset_ms(const struct tide_fleet *fleet, uint32_t target);
/* Returns when a scrape of a target is due. The targets are spread over the interval. */
int64_t tide_fleet_time_ms(const struct tide_fleet *fleet, uint32_t target, uint32_t scrape);
/* Returns how often a target has been replaced until a scrape. A negative scrape is one of
 * scrapes_before. */
uint32_t tide_fleet_generation(const struct tide_fleet *fleet, uint32_t target, int64_t scrape);

/* One generation of a target. */
struct tide_fleet_target {
    const struct tide_fleet *fleet;
    uint32_t index;
    uint32_t generation;
    struct tide_fleet_plan plan;
    union { /* Private. */
        struct {
            uint32_t service;
            char text[7][64]; /* The values of the labels that all its series have. */
        } built_in;
        struct {
            const struct tide_replay_target *source;
            uint32_t clone;
            uint32_t first_position; /* Where it is in the recording at start_ms. */
            uint64_t birth_position; /* Where it is at its first scrape. */
        } replayed;
    };
};
void tide_fleet_target_init(const struct tide_fleet *fleet, uint32_t target, uint32_t generation,
                            struct tide_fleet_target *out);
/* Sets a target to the one with series i of the whole fleet. Returns the number k that the series
 * has there. */
uint32_t tide_fleet_locate(const struct tide_fleet *fleet, uint32_t i,
                           struct tide_fleet_target *out);

/* ---- Series. k is the number of a series within its target. ---- */

/* Memory for the labels of one series. */
struct tide_fleet_labels {
    struct tide_label pairs[TIDE_FLEET_LABELS_MAX];
    uint8_t text[TIDE_FLEET_TEXT_BYTES_MAX];
};
/* Returns the labels that a store keeps. They borrow from `room`, the target and the fleet. */
struct tide_labels tide_fleet_labels(const struct tide_fleet_target *target, uint32_t k,
                                     struct tide_fleet_labels *room);
/* Returns them as a sender writes them, with its replica label. Senders count from 0. */
struct tide_labels tide_fleet_sent_labels(const struct tide_fleet_target *target, uint32_t k,
                                          uint32_t sender, struct tide_fleet_labels *room);
/* Returns the metric name. It lives as long as the fleet. */
struct tide_slice tide_fleet_metric(const struct tide_fleet_target *target, uint32_t k);

/* Appends a PromQL selector for series k in all generations of the target. It selects no series of
 * another target, and of this one those for which tide_fleet_selects() is true. */
void tide_fleet_print_selector(const struct tide_fleet_target *target, uint32_t k,
                               struct tide_buf *out);
bool tide_fleet_selects(const struct tide_fleet_target *target, uint32_t k, uint32_t other);

/* A few series of each target are marker series: counting their samples is cheap, and shows whether
 * a store has the fleet. */
bool tide_fleet_is_marker(const struct tide_fleet_target *target, uint32_t k);
/* Appends the n-th of the selectors that together select each marker series once. Returns false
 * after the last one. */
bool tide_fleet_print_markers(const struct tide_fleet *fleet, uint32_t n, struct tide_buf *out);

/* ---- Samples. `scrape` is one in which the target takes part. ---- */

/* Returns whether the series has a sample. Regular series always have one. */
bool tide_fleet_has_sample(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape);
/* Returns the timestamp. It is tide_fleet_time_ms() plus less than half of interval_ms. */
int64_t tide_fleet_timestamp_ms(const struct tide_fleet_target *target, uint32_t k,
                                uint32_t scrape);
/* Returns whether two series of a target always have the same timestamps. */
bool tide_fleet_share_timestamps(const struct tide_fleet_target *target, uint32_t k,
                                 uint32_t other);

bool tide_fleet_is_histogram(const struct tide_fleet_target *target, uint32_t k);
/* Gets the values of a series of floats in `count` consecutive scrapes of its target. A replay has
 * stale markers where scrapes of the source failed. */
void tide_fleet_values(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape,
                       uint32_t count, double *out);
double tide_fleet_value(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape);

/* Memory for one native histogram. It is too large for the stack of a thread. */
struct tide_fleet_histogram {
    struct tide_histogram histogram;
    double counts[TIDE_HISTOGRAM_BUCKETS_MAX];
    uint32_t places[TIDE_HISTOGRAM_BUCKETS_MAX];
};
/* Returns the sample of a series of native histograms. It borrows from `room` and the fleet. */
const struct tide_histogram *tide_fleet_histogram(const struct tide_fleet_target *target,
                                                  uint32_t k, uint32_t scrape,
                                                  struct tide_fleet_histogram *room);

#endif

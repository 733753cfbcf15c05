/* Divides the series of one connection into batches, and makes their request bodies. A batch is a
 * fixed set of series that are always sent together. Threads: one at a time. */
#ifndef TIDE_LOADTEST_BATCHES_PRIVATE_H
#define TIDE_LOADTEST_BATCHES_PRIVATE_H

#include "sender_private.h"
#include "tide/loadgen/body.h"

/* A place among the series of a connection. */
struct batch_cursor {
    uint32_t target; /* An index in batches.targets. */
    uint32_t k;
};

/* Its series are all regular or all not, and their targets have the same tenant and scrapes. */
struct batch {
    struct batch_cursor first;
    uint32_t last_target;
    uint32_t series_count, marker_count;
    uint32_t tenant;
    uint32_t sender;       /* The senders of an HA pair count from 0. */
    uint32_t stride;       /* The distance between its scrapes. */
    uint32_t samples_each; /* Each series has so many samples in a full request. */
    uint32_t next_scrape;  /* The first one that it has not sent. The caller advances it. */
    int64_t sent_scrape;   /* The first one of the request before. The caller sets it. */
    int64_t offset_ms;     /* Within the interval, of its last target. */
    bool is_regular;

    /* A regular batch keeps its body for remote write 1.0, and only replaces its samples. */
    struct tide_body body;
    uint32_t body_samples_each;
    uint64_t body_generations; /* The sum over all targets, which shows whether one was replaced. */
};

/* Zeroed at first. The caller may read `items`, `count` and `series_count`. */
struct batches {
    struct batch *items; /* Sorted by their time within the interval. */
    size_t count, capacity;
    uint64_t series_count;

    const struct sender_options *options;
    struct tide_fleet_target *targets; /* By group, and by their time within the interval. */
    uint32_t target_count;
    struct tide_body_scratch scratch;
    struct tide_request request;
    double *values; /* Room for those of one series in a request. */
    struct tide_fleet_labels labels;
    struct tide_fleet_histogram histogram;
};

/* Takes every `step`-th target of the fleet from `first` on, of which there must be one, and
 * encodes their labels. options: borrowed. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__batches_init(struct batches *batches,
                                                   const struct sender_options *options,
                                                   uint32_t first, uint32_t step);
void tide__batches_deinit(struct batches *batches); /* Also after an error. */

/* The body of a request, which is valid until the next call. If it has neither samples nor stale
 * markers, there is nothing to send. */
struct batch_body {
    struct tide_slice bytes;
    uint64_t samples;
    uint64_t marker_samples; /* Those of them that belong to marker series. */
    uint64_t stale_markers;
};
/* Makes the body with the next `each` scrapes of a batch. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__batch_samples(struct batches *batches, struct batch *batch,
                                                    uint32_t each, struct batch_body *out);
/* Makes a body with stale markers for the targets that were replaced between sent_scrape and
 * next_scrape. Without them, queries would see the old and the new pod for five minutes, and joins
 * would be ambiguous. Only replays send them, and not by OTLP. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__batch_stale_markers(struct batches *batches,
                                                          const struct batch *batch,
                                                          struct batch_body *out);

#endif

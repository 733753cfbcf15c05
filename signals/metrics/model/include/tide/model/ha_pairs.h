/* Recognizes a pair of Prometheus or vmagent whose samples are stored without HA deduplication.
 *
 * It examines only the stored series `up`, of which each scraper writes one for each target. So it
 * adds no work to writes, and also works on what another store returns. */
#ifndef TIDE_MODEL_HA_PAIRS_H
#define TIDE_MODEL_HA_PAIRS_H

#include "tide/labels/labels.h"

/* The recent samples of one series `up`. All is borrowed. */
struct tide_up_series {
    struct tide_labels labels;
    const int64_t *times_ms; /* In rising order. */
    size_t count;            /* At least 1. */
};

/* Replicas that write separate series, so that sums are doubled. The texts borrow from the labels.
 */
struct tide_labeled_pair {
    size_t target_count;             /* The targets that are stored twice. 0: there is no pair. */
    struct tide_slice replica_label; /* The label in which the replicas differ. */
    /* A usual label for the name of a pair that all those targets have, or an empty text. */
    struct tide_slice cluster_label;
};

/* Returns whether a sender's external label with this name probably tells replicas apart. */
bool tide_is_replica_label(struct tide_slice name);

/* Finds the replica label that doubles the most targets. Threads: any. Errors: TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide_find_labeled_pair(const struct tide_up_series *series,
                                                       size_t count, struct tide_labeled_pair *out);

/* Returns the number of targets for which two senders with equal labels write into the same series,
 * or 0 if that is not certain. It needs the samples of four scrape intervals. Threads: any. */
size_t tide_count_interleaved_targets(const struct tide_up_series *series, size_t count);

#endif

/* When items have arrived at a head, and how late they were. Rulers learn from this which
 * evaluations they must repeat (docs/design/late-data.md).
 *
 * Threads: the caller's lock guards a list. */
#ifndef TIDE_SIGNAL_ARRIVALS_H
#define TIDE_SIGNAL_ARRIVALS_H

#include <stddef.h>
#include <stdint.h>

/* Items that are later than this are left out, or each import would repeat all evaluations. */
#define TIDE_ARRIVALS_DELAY_MS_MAX INT64_C(10800000)
#define TIDE_ARRIVALS_MAX 24u

/* These numbers are sent between processes. */
enum tide_arrival_kind {
    TIDE_ARRIVAL_NONE, /* No rule needs to know of the items. */
    TIDE_ARRIVAL_SAMPLES,
    TIDE_ARRIVAL_LINES,
    TIDE_ARRIVAL_RESULTS, /* Those of rules, if they replace others. */
    TIDE_ARRIVAL_DELETION /* Only the end of its period has a meaning. */
};

/* The arrivals of a period. Times are of the wall clock. */
struct tide_arrival {
    enum tide_arrival_kind kind;
    int64_t begin_ms, end_ms; /* The first and the last arrival. */
    int64_t oldest_ms;        /* No timestamp is earlier, */
    int64_t delay_ms;         /* and no item has arrived longer after its timestamp. */
};

/* Periods in the order of time. The older they are, the longer they are. All zeros is empty. */
struct tide_arrivals {
    struct tide_arrival list[TIDE_ARRIVALS_MAX];
    size_t count;
};

/* Adds items with timestamps from oldest_ms on. All items of a list have one kind. */
void tide_arrivals_add(struct tide_arrivals *arrivals, enum tide_arrival_kind kind,
                       int64_t arrived_ms, int64_t oldest_ms);

#endif

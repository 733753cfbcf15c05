/* Tidemark's own metrics, served in the Prometheus text format on /metrics. */
#ifndef TIDE_BASE_METRICS_H
#define TIDE_BASE_METRICS_H

#include "tide/base/slice.h"

#include <stdatomic.h>

/* Each metric is a static object of its module. It is registered on first use and lives as long as
 * the process. Names follow tide_<component>_<what>_<unit>; counters end in _total. labels is "" or
 * the text between the braces, such as `outcome="ok"`. Threads: any. */
enum tide_metric_type { TIDE_METRIC_COUNTER, TIDE_METRIC_GAUGE, TIDE_METRIC_HISTOGRAM };

#define TIDE_METRIC_BUCKETS_MAX 20

struct tide_metric {
    const char *name;
    const char *labels;
    const char *help;
    enum tide_metric_type type;
    int bound_count;
    const double *bounds; /* Upper bounds of a histogram's buckets, ascending, without +Inf. */
    /* Atomics are relaxed: they are statistics and order nothing. Counters and gauges use value
     * only. */
    _Atomic int64_t value;
    _Atomic int64_t buckets[TIDE_METRIC_BUCKETS_MAX + 1];
    _Atomic uint64_t sum_bits; /* Sum of all observed values, as float64 bits. */
    struct tide_metric *next;
    struct tide_metric *next_declared;
    atomic_bool registered;
};

/* Puts a metric on the list of tide_metrics_register() before main() begins. */
#define TIDE_METRIC_DECLARE(var)                                                                   \
    __attribute__((constructor)) static void var##_declare(void)                                   \
    {                                                                                              \
        tide_metric_declare(&(var));                                                               \
    }                                                                                              \
    struct tide_metric /* Takes the semicolon. */
void tide_metric_declare(struct tide_metric *metric);

#define TIDE_COUNTER(var, name_, labels_, help_)                                                   \
    static struct tide_metric var = {                                                              \
        .name = (name_), .labels = (labels_), .help = (help_), .type = TIDE_METRIC_COUNTER};       \
    TIDE_METRIC_DECLARE(var)
#define TIDE_GAUGE(var, name_, labels_, help_)                                                     \
    static struct tide_metric var = {                                                              \
        .name = (name_), .labels = (labels_), .help = (help_), .type = TIDE_METRIC_GAUGE};         \
    TIDE_METRIC_DECLARE(var)
/* A histogram of seconds, with buckets from 100 us to 100 s. */
#define TIDE_HISTOGRAM_SECONDS(var, name_, labels_, help_)                                         \
    static struct tide_metric var = {.name = (name_),                                              \
                                     .labels = (labels_),                                          \
                                     .help = (help_),                                              \
                                     .type = TIDE_METRIC_HISTOGRAM,                                \
                                     .bounds = tide_metric_seconds,                                \
                                     .bound_count = TIDE_METRIC_SECONDS_COUNT};                    \
    TIDE_METRIC_DECLARE(var)
#define TIDE_METRIC_SECONDS_COUNT 16
extern const double tide_metric_seconds[TIDE_METRIC_SECONDS_COUNT];

/* Registers a metric, so that it is served with value 0 before its first event. May be called
 * again. */
void tide_metric_register(struct tide_metric *metric);
/* Registers all metrics that were declared with the macros above and whose names begin with
 * prefix. */
void tide_metrics_register(const char *prefix);
void tide_metric_add(struct tide_metric *metric, int64_t delta);
void tide_metric_set(struct tide_metric *metric, int64_t value);
void tide_metric_observe(struct tide_metric *metric, double value);

/* A collector reads values on demand (memory, head sizes). It is called for each request to
 * /metrics and prints with tide_metrics_family() and tide_metrics_sample(). At most 32
 * collectors. */
typedef void (*tide_metrics_collector)(void *context, struct tide_buf *out);
void tide_metrics_collector_add(tide_metrics_collector collector, void *context);
void tide_metrics_collector_remove(tide_metrics_collector collector, void *context);
/* Appends the "# HELP" and "# TYPE" lines of a metric family. Follow it with tide_metrics_sample()
 * for each label set. */
void tide_metrics_family(struct tide_buf *out, const char *name, const char *type,
                         const char *help);
void tide_metrics_sample(struct tide_buf *out, const char *name, const char *labels, double value);

/* Appends all metrics, including process_* and tide_build_info. The samples of a family are
 * adjacent. */
void tide_metrics_write(struct tide_buf *out);

#endif

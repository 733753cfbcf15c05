/* Runs the generator of span metrics in a process that has shards. */
#include "process.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/worker.h"
#include "tide/traceingest/traceingest.h"

/* Failures are normal while shards change their leaders, so they are logged at most this often. */
#define LOG_INTERVAL_MS 60000

TIDE_COUNTER(failed_steps, "tide_span_metrics_failures_total", "",
             "Failed attempts to aggregate or write span metrics. They are repeated.");

struct span_metrics_worker {
    struct tide_span_generator *generator;
    struct tide_worker *worker;
    int64_t next_log_ms; /* On the monotonic clock. Only the worker's thread uses it. */
};

static int64_t turn(void *context)
{
    struct span_metrics_worker *self = context;
    const enum tide_err err = tide_span_generator_step(self->generator, tide_clock_wall_ms());

    if (err != TIDE_OK)
        tide_metric_add(&failed_steps, 1);
    /* Shards respond with these two while they flush. */
    if (err != TIDE_OK && err != TIDE_ERR_OVERLOADED && err != TIDE_ERR_LIMIT &&
        tide_clock_mono_ms() >= self->next_log_ms) {
        self->next_log_ms = tide_clock_mono_ms() + LOG_INTERVAL_MS;
        tide_log(TIDE_LOG_WARN, "tidemark", "failed to write span metrics, will retry", "error=%s",
                 tide_err_text(err));
    }
    /* Counts are due at whole seconds. */
    return TIDE_SPAN_GENERATOR_STEP_MS -
           (int64_t)((uint64_t)tide_clock_wall_ms() % TIDE_SPAN_GENERATOR_STEP_MS);
}

enum tide_err process_span_metrics_start(struct process *process)
{
    const struct tide_span_generator_options options = {
        .sink = process->sink,
        .source = process->source,
        .identity_seed = process->identity_seed,
        .context = process->member == NULL ? process->ingester : member_ingester(process->member),
        .each_state = tide_traces_each_span_metrics};
    struct span_metrics_worker *self;

    if (options.context == NULL)
        return TIDE_OK;
    self = process->span_metrics = tide_mem_new(sizeof(*self));
    if (self == NULL || (self->generator = tide_span_generator_new(&options)) == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_metrics_register("tide_span_metrics");
    return tide_worker_new(turn, self, 1, &self->worker);
}

void process_span_metrics_stop(struct process *process)
{
    struct span_metrics_worker *self = process->span_metrics;

    if (self == NULL)
        return;
    tide_worker_free(self->worker);
    tide_span_generator_free(self->generator);
    tide_mem_free(self);
}

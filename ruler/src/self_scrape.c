#include "tide/ruler/self_scrape.h"

#include "output_series_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/text.h"
#include "tide/base/worker.h"
#include "tide/formats/exposition.h"
#include "tide/formats/text_labels.h"
#include "tide/tenant/tenant.h"

#include <stdio.h>

/* No metric has more labels, with those that are added here. */
#define LABELS_MAX 32u
#define WARNING_INTERVAL_MS 3600000
#define QUOTE_BYTES_MAX 100u

TIDE_COUNTER(rounds_stored, "tide_self_scrapes_total", "outcome=\"stored\"",
             "Scrapes of this process's own metrics, by outcome.");
TIDE_COUNTER(rounds_failed, "tide_self_scrapes_total", "outcome=\"failed\"",
             "Scrapes of this process's own metrics, by outcome.");
TIDE_COUNTER(rounds_skipped, "tide_self_scrapes_total", "outcome=\"skipped\"",
             "Scrapes of this process's own metrics, by outcome.");

struct tide_self_scrape {
    struct tide_self_scrape_options options;
    char instance[300];
    _Atomic bool ending; /* Set once, before the worker is woken. */

    /* Only the thread of the worker uses these. */
    struct tide__outputs outputs;
    int64_t due_ms; /* On the monotonic clock. */
    bool ended;
    bool failing; /* The last round has failed, which is in the log. */

    struct tide_worker *worker;
};

/* Adds one sample, with the labels of a scrape. */
static enum tide_err add_sample(struct tide_self_scrape *own, const struct tide__appender *store,
                                struct tide_slice series, uint64_t bits, struct tide_arena *arena)
{
    struct tide_label pairs[LABELS_MAX];
    const char *why = NULL;
    size_t count;
    enum tide_err err;

    tide_arena_reset(arena);
    err = tide_exposition_labels(TIDE_EXPOSITION_LENIENT, series, arena, pairs, LABELS_MAX - 2,
                                 &count, &why);
    if (err != TIDE_OK)
        return err;
    pairs[count++] = (struct tide_label){TIDE_SLICE("job"), TIDE_SLICE("tidemark")};
    pairs[count++] = (struct tide_label){TIDE_SLICE("instance"), tide_slice_str(own->instance)};
    if (tide_text_series_validate(pairs, &count, &tide_write_limits_default) != NULL)
        return TIDE_ERR_INVALID;
    return tide__outputs_add(&own->outputs, store, TIDE_SLICE(TIDE_TENANT_INTERNAL),
                             (struct tide_labels){pairs, count}, tide_value(bits), NULL);
}

/* Some labels come from clients, who must not be able to make a whole round fail. */
static enum tide_err add_or_skip(struct tide_self_scrape *own, const struct tide__appender *store,
                                 const struct tide_exposition_item *item, struct tide_arena *arena)
{
    static struct tide_log_limit warnings;
    const enum tide_err err = add_sample(own, store, item->series, item->bits, arena);

    if (err != TIDE_ERR_INVALID && err != TIDE_ERR_EXISTS)
        return err;
    if (tide_log_is_due(&warnings, WARNING_INTERVAL_MS))
        tide_log(TIDE_LOG_WARN, "ruler",
                 "left out a metric of this process whose labels are invalid or repeated",
                 "series=%.*s",
                 TIDE_SLICE_ARGS(tide_slice_cut_utf8(item->series, QUOTE_BYTES_MAX)));
    return TIDE_OK;
}

static enum tide_err add_all(struct tide_self_scrape *own, const struct tide__appender *store)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf text = {0};
    struct tide_exposition in = {.line = 0};
    struct tide_exposition_item item;
    const char *why;
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK) {
        tide_metrics_write(&text);
        tide_buf_str(&text, "up 1\n");
        err = tide_buf_ok(&text);
    }
    in.rest = tide_buf_view(&text);
    while (err == TIDE_OK) {
        err = tide_exposition_next(&in, &item, &why);
        if (err == TIDE_OK && !item.is_metadata)
            err = add_or_skip(own, store, &item, arena);
    }
    tide_buf_deinit(&in.help);
    tide_buf_deinit(&text);
    tide_arena_free(arena);
    return err == TIDE_END ? TIDE_OK : err;
}

/* Stores all metrics, or staleness markers if the process ends. */
static enum tide_err store_all(struct tide_self_scrape *own, struct tide_diag *diag)
{
    const struct tide__appender store = {.sink = own->options.sink,
                                         .identity_seed = own->options.identity_seed};
    struct tide__outputs *const list = &own->outputs;
    uint64_t refused = 0;
    enum tide_err err = TIDE_OK;

    tide__outputs_begin(&own->outputs);
    if (!own->ended)
        err = add_all(own, &store);
    if (err != TIDE_OK) {
        tide__outputs_abort(&own->outputs);
        return err;
    }
    err = tide__outputs_write(&list, 1, &store, TIDE_SLICE(TIDE_TENANT_INTERNAL),
                              tide_clock_wall_ms(), true, &refused, diag);
    if (err == TIDE_OK && refused > 0)
        err = tide_diag_err(diag, TIDE_ERR_LIMIT, "the ingesters rejected %llu samples",
                            (unsigned long long)refused);
    return err;
}

/* Counts a round, and logs the first of several that fail. */
static void note(struct tide_self_scrape *own, enum tide_err err, const struct tide_diag *diag)
{
    const bool failing = err != TIDE_OK;

    tide_metric_add(failing ? &rounds_failed : &rounds_stored, 1);
    if (failing && !own->failing)
        tide_log(TIDE_LOG_WARN, "ruler", "failed to store the metrics of this process", "error=%s",
                 diag->text[0] != '\0' ? diag->text : tide_err_text(err));
    own->failing = failing;
}

static int64_t turn(void *context)
{
    struct tide_self_scrape *own = context;
    struct tide_diag diag = {{0}};
    int64_t now_ms;

    if (own->ended)
        return TIDE_WORKER_IDLE;
    own->ended = atomic_load(&own->ending);
    if (own->options.has_room(own->options.context))
        note(own, store_all(own, &diag), &diag);
    else
        tide_metric_add(&rounds_skipped, 1);
    if (own->ended)
        return TIDE_WORKER_IDLE;
    now_ms = tide_clock_mono_ms();
    while (own->due_ms <= now_ms) /* Evaluation times that were missed are skipped. */
        own->due_ms += own->options.interval_ms;
    return own->due_ms - now_ms;
}

enum tide_err tide_self_scrape_new(const struct tide_self_scrape_options *options,
                                   struct tide_self_scrape **out)
{
    struct tide_self_scrape *own = tide_mem_new(sizeof(*own));
    enum tide_err err;

    if (own == NULL)
        return TIDE_ERR_NO_MEMORY;
    own->options = *options;
    own->options.instance = NULL;
    snprintf(own->instance, sizeof(own->instance), "%s", options->instance);
    own->due_ms = tide_clock_mono_ms();
    tide_metrics_register("tide_self_scrapes");
    err = tide_worker_new(turn, own, 1, &own->worker);
    if (err != TIDE_OK) {
        tide_mem_free(own);
        return err;
    }
    *out = own;
    return TIDE_OK;
}

void tide_self_scrape_end(struct tide_self_scrape *own)
{
    if (own == NULL)
        return;
    atomic_store(&own->ending, true);
    tide_worker_wake(own->worker);
}

void tide_self_scrape_free(struct tide_self_scrape *own)
{
    if (own == NULL)
        return;
    tide_worker_free(own->worker);
    tide__outputs_deinit(&own->outputs);
    tide_mem_free(own);
}

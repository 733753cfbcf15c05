#include "verdict_private.h"

#include "tide/loadtest/machine.h"

#include <math.h>
#include <stdarg.h>
#include <unistd.h>

/* Share of a resource above which none is left. Stores keep a reserve of memory. */
#define BUSY 0.85
#define FULL 0.75
/* With this share of the time of all processors, waiting for a disk is the limit. */
#define IO_BOUND 0.25
/* Senders that are later do not keep up. */
#define LATE_MS 1000

double tide__load_write_p99_s(const struct load *load)
{
    return fmax(tide__latencies_quantile(&load->sent.latencies, 0.99),
                (double)load->sent.behind_ms / 1000);
}

double tide__load_query_p99_s(const struct load *load)
{
    return fmax(tide__latencies_quantile(&load->asked.latencies, 0.99), load->asked.waiting_s);
}

double tide__load_others_cpu_s(const struct load *load)
{
    return fmax(0, load->machine_cpu_s - load->tool_cpu_s - fmax(0, load->store_cpu_s));
}

bool tide__load_is_disturbed(const struct load *load)
{
    return tide_machine_is_disturbed(tide__load_others_cpu_s(load), load->seconds);
}

/* ---- Objectives ---- */

struct verdict tide__verdict_broken(const char *objective, double value, double limit,
                                    const char *format, ...)
{
    struct verdict verdict = {.objective = objective,
                              .value = value,
                              .limit = limit,
                              .is_final = strstr(objective, "_p99_") == NULL};
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(verdict.text, sizeof(verdict.text), format, arguments);
    va_end(arguments);
    return verdict;
}

struct verdict tide__verdict_of(const struct objectives *o, const struct load *load)
{
    const struct query_load_stats *asked = &load->asked;
    const double write_s = tide__load_write_p99_s(load),
                 write_most = (double)o->write_p99_ms / 1000;
    const double query_s = tide__load_query_p99_s(load),
                 query_most = (double)o->query_p99_ms / 1000;
    const double lag_most = (double)o->lag_ms / 1000, memory_most = (double)o->memory_bytes;
    const double lost = (double)load->sent.lost_samples;
    char text[32];

    if (load->has_ended)
        return tide__verdict_broken("crashes", 1, 0, "a process of the store ended");
    if (lost > 0)
        return tide__verdict_broken("lost_samples", lost, 0,
                                    "%s samples were permanently rejected (%s)",
                                    tide__number_text(lost, text), load->sent.failure);
    if (memory_most > 0 && load->memory_bytes > memory_most)
        return tide__verdict_broken("memory_bytes", load->memory_bytes, memory_most,
                                    "the store needs %.3g GB of memory, more than %.3g GB",
                                    load->memory_bytes / 1e9, memory_most / 1e9);
    if (asked->wrong > 0)
        return tide__verdict_broken("wrong_answers", (double)asked->wrong, 0,
                                    "%.0f of %.0f checked answers were wrong (%s)",
                                    (double)asked->wrong, (double)asked->checks, asked->mistake);
    if (asked->failures > 0)
        return tide__verdict_broken("query_failures", (double)asked->failures, 0,
                                    "%.0f of %.0f queries failed (%s)", (double)asked->failures,
                                    (double)(asked->queries + asked->checks), asked->failure);
    if (lag_most > 0 && load->lag_s > lag_most)
        return tide__verdict_broken("lag_s", load->lag_s, lag_most,
                                    "the newest readable samples are %.1f s old, more than %g s",
                                    load->lag_s, lag_most);
    if (write_most > 0 && write_s > write_most)
        return tide__verdict_broken("write_p99_s", write_s, write_most,
                                    "one write of 100 takes %.2f s, more than %g s", write_s,
                                    write_most);
    if (query_most > 0 && query_s > query_most)
        return tide__verdict_broken("query_p99_s", query_s, query_most,
                                    "one query of 100 takes %.2f s, more than %g s", query_s,
                                    query_most);
    return (struct verdict){.objective = NULL};
}

/* ---- Resources ---- */

TIDE_PRINTF(2, 3) static struct bottleneck lacks(const char *resource, const char *format, ...)
{
    struct bottleneck bottleneck = {.resource = resource};
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(bottleneck.text, sizeof(bottleneck.text), format, arguments);
    va_end(arguments);
    return bottleneck;
}

static bool generator_is_slow(const struct load *load)
{
    return load->tool_cpu_s > BUSY * (double)sysconf(_SC_NPROCESSORS_ONLN) * load->seconds ||
           (load->sent.behind_ms > LATE_MS && 2 * load->sent.own_behind_ms > load->sent.behind_ms);
}

/* Returns the cause of requests that were merely slow. */
static struct bottleneck cause_of_delay(const struct load *load)
{
    const struct sender_stats *sent = &load->sent;
    const double cores = (double)sysconf(_SC_NPROCESSORS_ONLN);
    const double store = fmax(0, load->store_cpu_s) / load->seconds;
    const double tool = load->tool_cpu_s / load->seconds;
    const bool is_busy = load->machine_cpu_s > BUSY * cores * load->seconds;

    if (is_busy && tide__load_is_disturbed(load))
        return lacks("other_programs",
                     "Other programs used %.1f of %.0f processors meanwhile: repeat this on a "
                     "quiet machine.",
                     tide__load_others_cpu_s(load) / load->seconds, cores);
    if (is_busy)
        return lacks(tool > store ? "generator" : "cpu",
                     "CPU time ran out: the store used %.1f and the generator %.1f of %.0f "
                     "processors.",
                     store, tool, cores);
    if (load->io_wait_s > IO_BOUND * cores * load->seconds)
        return lacks("disk", "The disk is the limit: processors waited for it %.0f %% of the time.",
                     100 * load->io_wait_s / cores / load->seconds);
    if (sent->behind_ms > LATE_MS &&
        (double)sent->waiting_ns / 1e9 > BUSY * sent->connections * load->seconds)
        return lacks("connections",
                     "All %u connections of the generator were busy, and the store used %.1f "
                     "processors. If it has more, raise --connections.",
                     sent->connections, store);
    return lacks("unknown", "No resource was seen to run out: the store has stalled, or lacks one "
                            "that is not visible from here.");
}

struct bottleneck tide__bottleneck_of(const struct run_options *o, const struct load *load)
{
    const double memory_most = (double)o->objectives.memory_bytes;
    const bool is_full = memory_most > 0 && load->memory_bytes > FULL * memory_most;
    const bool refuses = load->sent.retries + load->sent.failures > 0;
    const char *error = refuses                    ? load->sent.failure
                        : load->asked.failures > 0 ? load->asked.failure
                                                   : "";
    /* Other errors are ours, and may quote a metric with any word in its name. */
    const char *said = strstr(error, "status ") != NULL ? strstr(error, "status ") : "";
    const bool is_slow = !load->has_ended && load->asked.wrong + load->sent.failures == 0 &&
                         said[0] == '\0' && !(is_full && load->memory_bytes > memory_most);

    if (strstr(said, " memory") != NULL)
        return lacks("memory", "Memory ran out, as the store says: %s", said);
    if (strstr(said, " disk") != NULL || strstr(said, "no space") != NULL)
        return lacks("disk_space", "Disk space ran out, as the store says: %s", said);
    if (strstr(said, "status 4") != NULL)
        return lacks("limits", "A limit of the store was reached%s%s", refuses ? ": " : ".",
                     refuses ? said : "");
    if (is_slow && generator_is_slow(load))
        return lacks("generator", "The generator is the limit, not the store: it could not make "
                                  "samples fast enough. Add one with --generator.");
    if (is_full)
        return lacks("memory", "Memory ran out: the store used %.3g of %.3g GB.",
                     load->memory_bytes / 1e9, memory_most / 1e9);
    if (refuses && said[0] != '\0')
        return lacks("unknown", "The store refused writes: %s", said);
    return is_slow ? cause_of_delay(load) : lacks("unknown", "No resource was seen to run out.");
}

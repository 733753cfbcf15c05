/* Writes the totals of a tenant as samples. Threads: one at a time. */
#ifndef TIDE_SPANMETRICS_WRITER_PRIVATE_H
#define TIDE_SPANMETRICS_WRITER_PRIVATE_H

#include "connectors_private.h"
#include "state_private.h"

#include "tide/spanmetrics/generator.h"

/* What a generator remembers about a tenant whose totals it writes. Without it, all samples of the
 * last minutes are written again. A zeroed one is empty. */
struct writer {
    struct tide_map_node node; /* The key is the tenant. */
    struct tide_map written;   /* For each label set: its references, and what is due. */
    uint64_t round;            /* Counts the writes. */
    uint32_t routing_version;  /* That of the references. */
    struct connectors connectors;
    unsigned probe_failures; /* Before the first write. */
    int64_t next_log_ms;     /* The next overflow from this time on is logged. */
    /* The totals that tide__writer_take() has copied, and the times that their samples may have. */
    struct tide_buf snapshot;
    int64_t interval_ms, oldest_ms, newest_ms;
    bool is_led, is_due; /* For the generator, during a step. */
};

void tide__writer_free(void *writer);
/* Copies the totals of a locked state, to write their samples up to newest_ms. */
void tide__writer_take(struct writer *writer, struct tide_span_metrics *state, int64_t newest_ms);
/* Writes the samples of the copy that are new or have changed, and frees it. Errors: those of
 * pushes; TIDE_ERR_NO_MEMORY. The next write then has these samples again. */
TIDE_CHECK_RESULT enum tide_err
tide__writer_write(struct writer *writer, const struct tide_span_generator_options *options,
                   int64_t now_ms);

#endif

/* Collects label names or values from several sources, and emits each one once: either immediately,
 * or as a candidate that is emitted only after a matching series is found. */
#ifndef TIDE_MODEL_LABEL_COLLECTOR_H
#define TIDE_MODEL_LABEL_COLLECTOR_H

#include "tide/labels/symbols.h"
#include "tide/model/source.h"
#include "tide/signal/query_memory.h"

struct tide_label_collector {
    tide_string_sink sink; /* The caller sets the sink and its context, and zeroes the rest. */
    void *sink_context;
    struct tide_query_memory memory; /* For the texts. The caller may set its limits. */
    /* It stops after so many texts; 0: never. Not for collectors with candidates. */
    size_t text_limit;

    struct tide_symbols seen;
    struct tide_buf states; /* One byte for each text in seen. */
    /* The string that probably comes next, because blocks list mostly the same strings in the same
     * order. */
    uint32_t guess;
    /* Candidates that were added and not emitted since the caller last set this to 0. */
    size_t open;
    bool stopped;      /* The sink has returned false, or has got text_limit texts. */
    enum tide_err err; /* The first failure; later calls do nothing. */
};
/* Also releases the charged memory. */
void tide_label_collector_deinit(struct tide_label_collector *collector);

/* Implement tide_string_sink; context is the collector. The first passes a string to the sink
 * unless it is a duplicate, and the second only adds it as a candidate. Both return false after a
 * failure. */
/* Also returns false once the sink has stopped. */
bool tide_label_collector_emit(void *context, struct tide_slice text);
bool tide_label_collector_add_candidate(void *context, struct tide_slice text);
/* Returns whether a string was emitted. Also has the type of a tide_string_sink. */
bool tide_label_collector_has_emitted(void *context, struct tide_slice text);

/* Narrows a selection to series whose label name has a candidate value that was not emitted yet.
 * The new matcher is in arena, and borrows from the collector until it changes. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_label_collector_narrow(const struct tide_label_collector *collector, struct tide_slice name,
                            struct tide_arena *arena, struct tide_select *select);

#endif

/* Collects names or values of labels from several places and hands each on once: either at once, or
 * only after a wanted series is found that has it. */
#ifndef TIDE_MODEL_LABEL_COLLECTOR_H
#define TIDE_MODEL_LABEL_COLLECTOR_H

#include "tide/labels/symbols.h"
#include "tide/model/source.h"

struct tide_label_collector {
    tide_string_sink sink; /* The caller sets the sink and its context; the rest starts as zeros. */
    void *sink_context;
    struct tide_query_limits *limits; /* Charged with the memory of the texts, unless NULL. */

    struct tide_symbols seen;
    struct tide_buf states; /* One byte for each text in seen. */
    /* The text that probably comes next, because blocks list much the same texts in one order. */
    uint32_t guess;
    size_t open;  /* Texts that were noted and not handed on, since the caller last set it to 0. */
    bool stopped; /* The sink has had enough. */
    uint64_t charged;
    enum tide_err err; /* The first failure; later calls do nothing. */
};
/* Also gives back what was charged. */
void tide_label_collector_deinit(struct tide_label_collector *listing);

/* Implement tide_string_sink; context is the listing. give hands a text on, note only notes it.
 * They return false after a failure. */
bool tide_label_collector_emit(void *context, struct tide_slice text); /* Also once stopped. */
bool tide_label_collector_add_candidate(void *context, struct tide_slice text);
/* Returns whether a text was handed on. Has the type of a tide_string_sink, too. */
bool tide_label_collector_has_emitted(void *context, struct tide_slice text);

/* Narrows a selection to series whose label name has a value that was noted and not handed on. The
 * new matcher is in arena, and borrows from the listing until it changes. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_label_collector_narrow(const struct tide_label_collector *listing, struct tide_slice name,
                            struct tide_arena *arena, struct tide_select *select);

#endif

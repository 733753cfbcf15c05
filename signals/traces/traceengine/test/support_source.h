/* A source of traces in memory, which skips all that hints allow it to. */
#ifndef TIDE_TRACEENGINE_SUPPORT_SOURCE_H
#define TIDE_TRACEENGINE_SUPPORT_SOURCE_H

#include "tide/traceengine/engine.h"

struct fake_traces {
    struct tide_traces_source source;
    const struct tide_trace *traces; /* The newest first. */
    size_t count;
    size_t part_size; /* In traces. */
};

/* Borrows the traces, which all tenants have. */
void fake_init(struct fake_traces *fake, const struct tide_trace *traces, size_t count,
               size_t part_size);

#endif

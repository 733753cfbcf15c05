/* A source of traces in memory, which skips all that hints allow it to. */
#ifndef TIDE_TRACEENGINE_SUPPORT_SOURCE_H
#define TIDE_TRACEENGINE_SUPPORT_SOURCE_H

#include "tide/traceengine/engine.h"

enum fake_storage {
    FAKE_HINTED,
    FAKE_UNHINTED, /* It passes all traces, with all columns. */
    /* Each part is encoded, and is read as an ingester does it. */
    FAKE_PLAIN_CHUNKS,
    FAKE_TYPED_CHUNKS
};

struct fake_traces {
    struct tide_traces_source source;
    const struct tide_trace *traces; /* The newest first. */
    size_t count;
    size_t part_size; /* In traces. At most 64 for chunks. */
    enum fake_storage storage;
};

/* Borrows the traces, which all tenants have. */
void fake_init(struct fake_traces *fake, const struct tide_trace *traces, size_t count,
               size_t part_size);

#endif

/* Which span of a distributed trace a piece of work belongs to. Source: W3C, "Trace Context". */
#ifndef TIDE_BASE_TRACE_CONTEXT_H
#define TIDE_BASE_TRACE_CONTEXT_H

#include <stdint.h>

struct tide_trace_context {
    uint64_t id[2]; /* The trace, as two numbers in big-endian order. */
    uint64_t span;  /* 0: nothing is recorded. */
};

static inline bool tide_trace_is_recorded(const struct tide_trace_context *trace)
{
    return trace->span != 0;
}

#endif

/* The logs of a simulated fleet: pods of many services, which are replaced from time to time. Every
 * entry is a function of the seed and its number. Half of the services write JSON and half logfmt.
 * Each entry has a trace ID of its own, in the line and as structured metadata. */
#ifndef TIDE_LOADGEN_LOG_FLEET_H
#define TIDE_LOADGEN_LOG_FLEET_H

#include "tide/base/slice.h"

/* A push has the entries of one node, as that of an agent has. */
#define TIDE_LOG_FLEET_PODS_PER_NODE 50u
#define TIDE_LOG_FLEET_ENTRIES_PER_POD 80u
#define TIDE_LOG_FLEET_ENTRIES_PER_PUSH                                                            \
    ((uint64_t)TIDE_LOG_FLEET_PODS_PER_NODE * TIDE_LOG_FLEET_ENTRIES_PER_POD)
/* The lines of a push have about this size. */
#define TIDE_LOG_FLEET_BYTES_PER_PUSH (TIDE_LOG_FLEET_ENTRIES_PER_PUSH * 239)

/* All counts are at least 1. The streams have the label cluster="bench-SEED", and service_name from
 * "service-0" on. */
struct tide_log_fleet {
    uint64_t seed;
    uint32_t service_count;
    uint32_t node_count;
    uint32_t generation_count; /* How many pods follow each other in the place of one. */
    uint32_t round_count;      /* Pushes of each node. */
    int64_t start_ns, end_ns;  /* At least 1 ns for each entry of a pod. The end is exclusive. */
};

static inline uint64_t tide_log_fleet_push_count(const struct tide_log_fleet *fleet)
{
    return (uint64_t)fleet->node_count * fleet->round_count;
}

/* Appends a push as the uncompressed protobuf of Loki's API, and returns the bytes of its lines.
 * Pushes are numbered from 0, in the order of time. Check tide_buf_ok() afterwards. */
uint64_t tide_log_fleet_push(const struct tide_log_fleet *fleet, uint64_t push,
                             struct tide_buf *out);
/* Writes the trace ID of an entry of a push, with a NUL. */
void tide_log_fleet_trace_id(const struct tide_log_fleet *fleet, uint64_t push, uint32_t entry,
                             char out[33]);

#endif

/* A source whose series and samples follow from a seed: any number of them hold the same data, so
 * that what comes over the network can be compared with what is here. */
#ifndef TIDE_READRPC_SUPPORT_SOURCE_H
#define TIDE_READRPC_SUPPORT_SOURCE_H

#include "tide/model/source.h"

#include <pthread.h>

#define FAKE_SEED 77u
#define FAKE_SHARDS_MAX 16u

struct fake_series {
    char text[3][32];
    struct tide_label pairs[3];
    uint32_t shard;
    uint32_t number;
};

struct fake_source {
    struct tide_source source;
    struct fake_series *series; /* In the order of shards. */
    size_t series_count;
    uint32_t shard_count;
    _Atomic bool leads[FAKE_SHARDS_MAX]; /* Others are missing. */
    _Atomic bool blocks;   /* Selections wait until it is false or they are canceled. */
    _Atomic uint64_t sets; /* Alive. */
    _Atomic uint64_t selects;
    _Atomic uint64_t asks;        /* Requests other than selections. */
    _Atomic uint64_t needs_bytes; /* Memory that each selection and request needs temporarily. */
    _Atomic uint64_t anywhere;    /* Requests that any replica may serve. */
    _Atomic uint64_t reads;
};

void fake_source_init(struct fake_source *fake, size_t series_count, uint32_t shard_count);
void fake_source_deinit(struct fake_source *fake);
void fake_source_lead_all(struct fake_source *fake, bool leads);

#endif

/* The items of TABLE_IDLE. idle_series.c says why series stay without samples. */
#ifndef TIDE_INGEST_IDLE_TABLE_PRIVATE_H
#define TIDE_INGEST_IDLE_TABLE_PRIVATE_H

#include "ingest_private.h"

/* If writes depend on fewer than tide_knobs.idle_evicted_series_min series of a tenant, these are
 * evicted only after so many evicting flushes, which take two minutes or more. */
#define SPARED_MAX 15u

/* The series was idle after a flush. It may have got samples since. */
struct idle {
    uint32_t used;     /* Always 1. */
    uint32_t spared;   /* Evicting flushes that have left it idle, at most SPARED_MAX. */
    int64_t newest_ms; /* Its newest sample in blocks. */
    int64_t expires_ms;
};

static inline struct idle *idle_of(const struct tenant *tenant, uint32_t ref)
{
    return tide__series_table_find(&tenant->tables[TABLE_IDLE], ref);
}

/* Returns when a series expires that becomes idle at now_ms. */
int64_t tide__idle_expiry(int64_t newest_ms, int64_t now_ms);

#endif

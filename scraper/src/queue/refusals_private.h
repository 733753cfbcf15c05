/* Remembers what the store has refused of each target, and which reports are exempt from its
 * limits. Times come from tide_clock_mono_ms(). Threads: any. */
#ifndef TIDE_SCRAPER_QUEUE_REFUSALS_PRIVATE_H
#define TIDE_SCRAPER_QUEUE_REFUSALS_PRIVATE_H

#include "tide/base/map.h"

#include <pthread.h>

/* The limit for the labels of all exempt series, with TIDE__EXEMPT_SERIES_BYTES more for each. That
 * is enough for the reports of 10,000 usual targets, or of 1,500 with a hundred labels. */
#define TIDE__EXEMPT_BYTES_MAX ((size_t)32 << 20)
#define TIDE__EXEMPT_SERIES_BYTES 256u
/* A series counts so long after its last sample, which is about as long as a head keeps it. */
#define TIDE__EXEMPT_MS (INT64_C(3) * 3600000)

struct tide__refusals {
    pthread_mutex_t lock;    /* Guards the fields below. */
    struct tide_map targets; /* By the hash of a target. The least recently refused one is first. */
    struct tide_map exempt;  /* By the hash of a series' labels, in the same order. */
    size_t exempt_bytes;
};

void tide__refusals_init(struct tide__refusals *r);
void tide__refusals_deinit(struct tide__refusals *r);

/* Counts samples of a target that are refused for good, and keeps the reason. were_admitted: the
 * tenant's rate has been charged for them. */
void tide__refusals_add(struct tide__refusals *r, uint64_t target, uint64_t sample_count,
                        bool were_admitted, const char *why, int64_t now_ms);
/* Returns how many admitted samples of a target were refused, up to count_max. Each is returned
 * once. */
uint64_t tide__refusals_take_refund(struct tide__refusals *r, uint64_t target, uint64_t count_max);
/* Puts the last reason for a target into diag, unless it is from before since_ms. */
void tide__refusals_describe(struct tide__refusals *r, uint64_t target, int64_t since_ms,
                             struct tide_diag *diag);
/* Returns whether a refused record may be written as an exempt one. Only a report can begin an
 * exemption. Its stale marker, which is an ordinary record, then shares it. */
bool tide__refusals_exempt(struct tide__refusals *r, struct tide_slice labels, bool is_report,
                           int64_t now_ms);

#endif

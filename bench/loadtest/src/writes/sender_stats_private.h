/* What one or several senders have sent. */
#ifndef TIDE_LOADTEST_SENDER_STATS_PRIVATE_H
#define TIDE_LOADTEST_SENDER_STATS_PRIVATE_H

#include "store/latency_private.h"

#include <jansson.h>

struct sender_stats {
    /* These only grow. */
    uint64_t requests; /* Acknowledged, with the samples in them. */
    uint64_t samples;
    uint64_t stored;  /* What the store must keep: one sender's samples and stale markers. */
    uint64_t counted; /* One sender's samples of marker series: see tide_fleet_is_marker(). */
    uint64_t bytes;   /* Their compressed bodies. */
    uint64_t retries;
    uint64_t failures;     /* Requests that were rejected permanently or tried long enough, */
    uint64_t lost_samples; /* with the samples in them. */
    uint64_t waiting_ns;   /* For responses, over all connections. */
    /* Only acknowledged requests count. With on_time, their latency begins when they were due. */
    struct latencies latencies;

    uint32_t connections;
    uint32_t scrapes_done;  /* All requests for scrapes before this one have ended. */
    uint32_t scrapes_begun; /* Nothing of this scrape or a later one was sent. */
    int64_t behind_ms;      /* How late the latest connection is. 0 without a time or rate. */
    /* The same among those that spend most of their time on making bodies. */
    int64_t own_behind_ms;
    /* The response to the first failed request, or else to the last retried one, or "". */
    char failure[256];
};

/* Removes what had been sent at an earlier time. */
void tide__sender_stats_since(struct sender_stats *stats, const struct sender_stats *earlier);
/* Returns the statistics for another process. NULL: no memory. */
json_t *tide__sender_stats_json(const struct sender_stats *stats);
/* Adds those of another process. Returns false if they are NULL or malformed. */
bool tide__sender_stats_add_json(struct sender_stats *stats, json_t *other);

#endif

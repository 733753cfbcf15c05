/* Sends the samples of a fleet as remote_write requests over several connections. Each connection
 * has its own thread and, like a shard of Prometheus, always sends the same series in the order of
 * time. */
#ifndef TIDEMARK_BENCH_SENDER_H
#define TIDEMARK_BENCH_SENDER_H

#include "http_client.h"
#include "latency.h"
#include "tide/loadgen/fleet.h"

struct sender_options {
    struct tide_fleet fleet;
    uint32_t first_target;    /* Earlier instances are left out. At least one must remain. */
    uint32_t scrape_count;    /* Scrapes of each series, after which the sender has finished. */
    uint32_t scrapes_at_once; /* Samples of a series that are adjacent in a request. */
    uint32_t samples_per_request;
    uint32_t connections;
    struct http_client_options client; /* Its retry_for_ms is not used. */
    const char *path;                  /* Path of the receiver, appended to the URL. */
    /* When samples are sent: each at its own time, or that many a second over all connections, or
     * as fast as they go (0). */
    bool on_time;
    double rate;
    int64_t retry_for_ms; /* After 429, 5xx and lost connections. 0: no retries. */
};

/* Counts of a sender so far. All members but behind_ms only grow. */
struct sender_stats {
    uint64_t requests; /* Acknowledged, with the samples in them. */
    uint64_t samples;
    uint64_t counted; /* Samples of the metric with the name of an instance's series 0. */
    uint64_t bytes;   /* Their compressed bodies. */
    uint64_t retries;
    uint64_t failures;     /* Requests that were rejected permanently or tried long enough, */
    uint64_t lost_samples; /* with the samples in them. */
    int64_t making_ns;     /* Time spent on bodies, over all connections, */
    int64_t waiting_ns;    /* and on waiting for responses. */
    int64_t behind_ms;     /* How late the latest connection is. Always 0 without a time or rate. */
    /* Of acknowledged requests. With on_time, from when they were due. */
    struct latencies latencies;
};
/* Removes what had been sent before an earlier call of sender_stats(). */
void sender_stats_since(struct sender_stats *stats, const struct sender_stats *earlier);

struct sender;

/* Starts the threads, which encode the labels of all series. Returns when they are ready to send.
 * All strings are borrowed. client.canceled is not used. Errors: those of http_client_new(). */
TIDE_CHECK_RESULT enum tide_err sender_new(const struct sender_options *options,
                                           struct sender **out, struct tide_diag *diag);
/* Begins to send. Scrape 0 has the time start_ms, or up to an interval later. */
void sender_go(struct sender *sender, int64_t start_ms);
void sender_stats(struct sender *sender, struct sender_stats *out);
/* Waits until everything is sent, at most that long. Returns whether it is. */
bool sender_wait(struct sender *sender, int64_t wait_ms);
double sender_seconds(struct sender *sender); /* From sender_go() until everything was sent. */
/* Copies the response to the first failed request; "" if none has failed. */
void sender_failure(struct sender *sender, char text[256]);
/* Lets each connection finish its current request, or ends that as well (at_once). Then returns
 * TIDE_ERR_NO_MEMORY if one of them had to give up for that reason. */
TIDE_CHECK_RESULT enum tide_err sender_stop(struct sender *sender, bool at_once);
void sender_free(struct sender *sender); /* After sender_stop(). NULL is allowed. */

#endif

/* Counts what has become of the items of each tenant and signal. An item is a sample, a log entry
 * or a span. docs/reference/metrics.md, "Accounting", defines the metrics. Threads: any. */
#ifndef TIDE_DISTRIBUTOR_ACCOUNTING_PRIVATE_H
#define TIDE_DISTRIBUTOR_ACCOUNTING_PRIVATE_H

#include "client_errors_private.h"
#include "tide/base/map.h"
#include "tide/signal/catalog.h"

/* The outcome of one request. */
struct tide__sent {
    enum tide_signal_id signal; /* TIDE_SIGNALS: unknown, because its path is. */
    int status;
    const char *text; /* The text of the response, or NULL. */
    bool has_failed;  /* As a whole, not because of some of its items. */
    /* Its tenant exceeds a rate or the number of tenants, or its new series wait for room. The
     * status does not always say so. */
    bool is_throttled;
    uint64_t bytes;    /* Size of the request's body as it was received. */
    uint64_t received; /* The items that were decoded. */
    /* Each is in one of these, or in errors->rejected. They are counted apart from `received`, so
     * that an item that is lost on its way shows as a difference. */
    uint64_t stored, duplicates;
    uint64_t relabeled;   /* Dropped by a rule. */
    uint64_t unavailable; /* Not confirmed by their shard. The sender retries. */
    const struct tide__client_errors *errors;
};

struct tide__accounting {
    pthread_mutex_t lock;    /* Guards the map; taken alone. */
    struct tide_map tenants; /* The least recently seen one is first. */
};

void tide__accounting_init(struct tide__accounting *accounting);
void tide__accounting_deinit(struct tide__accounting *accounting);
/* Counts a completed request. If there are too many tenants, it counts for the empty one. */
void tide__accounting_add(struct tide__accounting *accounting, struct tide_slice tenant,
                          const struct tide__sent *sent);
/* A tide_metrics_collector, whose context is the accounting. */
void tide__accounting_collect(void *context, struct tide_buf *out);

#endif

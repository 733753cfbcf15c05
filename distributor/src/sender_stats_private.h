/* Counts for each sender what it has sent lately. Operators use this to find the cause of a
 * problem. */
#ifndef TIDE_DISTRIBUTOR_SENDER_STATS_PRIVATE_H
#define TIDE_DISTRIBUTOR_SENDER_STATS_PRIVATE_H

#include "accounting_private.h"

struct tide__sender_stats;

/* Returns NULL if there is no memory. */
struct tide__sender_stats *tide__sender_stats_new(void);
void tide__sender_stats_free(struct tide__sender_stats *senders); /* NULL is allowed. */
/* Counts a completed request. Threads: any. */
void tide__sender_stats_add(struct tide__sender_stats *senders, const struct tide__sender *sender,
                            const struct tide__sent *sent);

#endif

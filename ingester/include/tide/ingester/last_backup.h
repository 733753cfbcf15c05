/* The time of the last complete backup. It is in the KV store, so that it survives restarts, and
 * the ingesters that hold its shard export it as a metric. */
#ifndef TIDE_INGESTER_LAST_BACKUP_H
#define TIDE_INGESTER_LAST_BACKUP_H

/* The value is a decimal number of milliseconds since 1970. */
#define TIDE_LAST_BACKUP_KEY "backup/last_success"

#endif

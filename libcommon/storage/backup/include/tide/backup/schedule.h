/* Makes backups at an interval. Any number of processes of a cluster may run the same schedule:
 * they agree through the KV store on when a backup is due, and on which of them makes it. */
#ifndef TIDE_BACKUP_SCHEDULE_H
#define TIDE_BACKUP_SCHEDULE_H

#include "tide/backup/backup.h"
#include "tide/signal/kv.h"

/* Everything that the options point to is borrowed until free. */
struct tide_backup_schedule_options {
    struct tide_repository_options repository;
    /* The options of each backup. The schedule sets the repository, `stop` and the callbacks. */
    struct tide_backup_options backup;
    const struct tide_kv *kv;
    struct tide_objects *objects; /* The block store. No backup is made while it is read-only. */
    int64_t interval_ms; /* From the end of one backup to the start of the next. At least 1,000. */
    bool is_alone;       /* No other process uses the KV store. */
};

struct tide_backup_schedule;

/* Starts a thread, which logs its results and exports metrics. Errors: TIDE_ERR_NO_MEMORY; those of
 * tide_random_bytes(). */
TIDE_CHECK_RESULT enum tide_err
tide_backup_schedule_new(const struct tide_backup_schedule_options *options,
                         struct tide_backup_schedule **out);
/* Cancels a running backup, and waits for the thread. NULL is allowed. */
void tide_backup_schedule_free(struct tide_backup_schedule *schedule);

#endif

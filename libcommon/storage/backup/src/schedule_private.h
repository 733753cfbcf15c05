#ifndef TIDE_BACKUP_SCHEDULE_PRIVATE_H
#define TIDE_BACKUP_SCHEDULE_PRIVATE_H

#include <stdint.h>

/* The KV entry of a schedule: the message backup.Schedule. */
struct schedule_record {
    uint64_t version; /* The entry has this version. It is 0 if there is no entry. */
    uint64_t holder;
    int64_t start_ms, done_ms;
};

/* What one process knows of the record. All zeros: it has not read it yet. */
struct schedule_view {
    struct schedule_record record;
    /* By the monotonic clock: when the record was last seen to change, and when a backup is due. */
    int64_t changed_ms, due_ms;
};

struct schedule_time {
    int64_t mono_ms, wall_ms;
};

/* Updates a view with the record as it has just been read or written. Pure. */
void tide__schedule_observe(struct schedule_view *view, struct schedule_record record,
                            struct schedule_time now, int64_t interval_ms);
/* Returns whether the process `self` may try to take the lease for a backup. Pure. */
bool tide__schedule_may_begin(const struct schedule_view *view, uint64_t self, int64_t mono_ms,
                              int64_t lease_ms);

#endif

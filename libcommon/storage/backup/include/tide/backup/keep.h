/* Which backups stay. The rules are those of `restic forget`: a backup stays if it is one of the
 * newest, or the newest one of a week or month that is still wanted. Weeks and months without a
 * backup do not count, so a pause deletes no more. A wrong clock costs at most one week and one
 * month. */
#ifndef TIDE_BACKUP_KEEP_H
#define TIDE_BACKUP_KEEP_H

#include <stdint.h>

struct tide_backup_keep {
    uint32_t last;            /* So many of the newest backups. 0: all, whatever the others say. */
    uint32_t weekly, monthly; /* So many weeks, from Monday on, and months. Both are in UTC. */
};

/* What is left of the rules while the backups are visited, the newest first. Set `left` to the
 * rules, and zero the rest. */
struct tide_backup_rotation {
    struct tide_backup_keep left;
    bool has_counted;
    int64_t week, month; /* The earliest ones that have been counted. */
};

/* Returns whether a backup of this time stays. Pure. */
bool tide_backup_rotation_keeps(const struct tide_backup_rotation *rotation, int64_t taken_ms);
/* Counts a complete backup that stays. */
void tide_backup_rotation_count(struct tide_backup_rotation *rotation, int64_t taken_ms);

#endif

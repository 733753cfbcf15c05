/* The time as a shard's Raft log knows it. Only retention deletes by it. The code is pure: the
 * leader of the shard writes readings of clocks into the log, and every replica computes the same
 * time from them.
 *
 * Clocks may be wrong briefly or for days. So this time advances as leaders measure it with
 * their monotonic clocks. A wall clock that is ahead of it counts only after it has been ahead for
 * TIDE__TIME_HELD_MS, and then by the least that it was ahead during that time. A wall clock that
 * is behind counts at once, since that deletes nothing.
 *
 * newest_ms is how late it must be by now, even if the wall clock was set back or stands still.
 * While the wall clock is behind newest_ms, samples that seem to be in the future are not the fault
 * of their senders. After TIDE__TIME_BEHIND_MS the wall clock is right after all, and newest_ms
 * follows it. */
#ifndef TIDE_INGESTER_SHARD_LOG_TIME_PRIVATE_H
#define TIDE_INGESTER_SHARD_LOG_TIME_PRIVATE_H

#include "tide/base/slice.h"

/* How long a jump ahead has to hold. Only time during which the shard had a leader counts. */
#define TIDE__TIME_HELD_MS 3600000
/* How long a wall clock has to be behind newest_ms until newest_ms follows it. */
#define TIDE__TIME_BEHIND_MS 86400000
/* Most time that one reading can add. So a single wrong item of the Raft log cannot turn a minute
 * into an hour. */
#define TIDE__TIME_STEP_MS_MAX 120000

/* Milliseconds, wall times since 1970. All INT64_MIN or 0 before the first reading. */
struct shard_time {
    int64_t now_ms;    /* The time for retention. INT64_MIN: the time is not known yet. */
    int64_t newest_ms; /* The latest value of now_ms, plus the time since then. */
    int64_t ahead_ms;  /* The clock was ahead of now_ms by this at least, … */
    int64_t held_ms;   /* … for this long. */
    int64_t pause_ms;  /* What is left of the grace period of a retention (retention_grace.c). */
    int64_t behind_ms; /* How long now_ms has been behind newest_ms. */
};
#define TIDE__TIME_NONE ((struct shard_time){.now_ms = INT64_MIN, .newest_ms = INT64_MIN})

/* Updates the time from a reading of the clock. passed_ms is the time since the reading before, as
 * measured by the leader; 0 if this leader took none before. The very first reading is trusted,
 * because there is nothing to delete yet. */
void tide__time_update(struct shard_time *time, int64_t clock_ms, int64_t passed_ms);

/* Call it before tide__time_update(). If the reading is far ahead, it begins a jump of its own.
 * Otherwise a drift or a smaller jump would hide that jump in ahead_ms for up to an hour. */
void tide__time_forget_drift(struct shard_time *time, int64_t clock_ms);

/* Begins a grace period of TIDE__TIME_HELD_MS. */
void tide__time_pause(struct shard_time *time);

/* Returns whether a clock that shows clock_ms is behind the known time by more than the clocks of
 * different machines usually differ. The known time is never before 2026. */
bool tide__time_is_behind(const struct shard_time *time, int64_t clock_ms);

/* Returns the latest time that more than half of the clocks have reached, or INT64_MIN if too few
 * are known. all is the number of clocks, and count the number of those that are known. So a
 * minority of wrong or unreachable clocks changes nothing. Sorts the clocks. */
int64_t tide__time_of_quorum(int64_t *clocks_ms, size_t count, size_t all);

#endif

/* Gives a fleet the jobs of a workload profile. Their targets are interleaved and repeat without
 * end, so a fleet of any size has about the same mix. Label values are invented. Each series also
 * has the labels `cluster` and `replica`, and each target the metric `up`. */
#ifndef TIDE_LOADGEN_REPLAY_H
#define TIDE_LOADGEN_REPLAY_H

#include "tide/loadgen/fleet.h"
#include "tide/loadgen/profile.h"

/* Sets the fleet's replay and tenant_count, and its shape_count to the series of the whole profile.
 * If interval_ms is 0, jobs keep their intervals, and it becomes their greatest common divisor.
 *
 * profile, arena  Must outlive the fleet.
 *
 * Errors: TIDE_ERR_LIMIT with diag, the profile is too large; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_fleet_replay(struct tide_fleet *fleet,
                                                  const struct tide_profile *profile,
                                                  struct tide_arena *arena, struct tide_diag *diag);

#endif

/* Swarm testing (Groce and others, ISSTA 2012): each seed turns on only some of the faults and
 * workloads. A run with all of them is much like any other, and some features hide the bugs of
 * others: a restart, for example, clears the state that a leak builds up.
 *
 * A choice depends only on the seed and on its name. So it can be asked for anywhere and often, and
 * a new choice changes no other one. The first call with a name prints the choice. */
#ifndef SIM_SWARM_H
#define SIM_SWARM_H

#include "os/os.h"

/* Fixes a choice for all seeds, which shows whether a failure depends on it. `assignment` is
 * NAME=NUMBER, where 0 turns a feature off. Returns false if it has another form. */
bool swarm_fix(const char *assignment);
/* Call it once, before the first choice. */
void swarm_begin(uint64_t seed);

/* Returns whether a feature is on, which it is in so many percent of the seeds. */
bool swarm_is_on(const char *name, int percent);
/* Returns a random index below count whose feature is on. name_of() gives the name of each, and
 * about two in three are on. If none is, all are. */
size_t swarm_pick(size_t count, const char *(*name_of)(size_t index));
/* Returns this seed's number for a name, from min to max, inclusive. */
int64_t swarm_between(const char *name, int64_t min, int64_t max);
/* Returns a number from min to max in so many percent of the seeds, and otherwise `usual`. Each
 * order of magnitude is about as likely as any other. */
int64_t swarm_magnitude(const char *name, int64_t min, int64_t max, int percent, int64_t usual);

#endif

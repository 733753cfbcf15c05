/* The values of the knobs in knob_table.h. The idea is that of FoundationDB.
 *
 * The program only reads them, as in `tide_knobs.wal_segment_bytes`, and users cannot set them.
 * They are variables so that tests can run the very objects of a release with other values: the
 * cluster simulation sets them before main(), and a unit test before it opens what it tests.
 *
 * Threads: any may read them, since they do not change while the program runs. */
#ifndef TIDE_BASE_KNOBS_H
#define TIDE_BASE_KNOBS_H

#include "tide/base/knob_table.h"

#include <stddef.h>
#include <stdint.h>

#define TIDE__KNOB_MEMBER(name, type, standard, min, max, unit, reason) type name;
struct tide_knobs { /* NOLINT(clang-analyzer-optin.performance.Padding): there is only one. */
    TIDE_KNOB_MAP(TIDE__KNOB_MEMBER)
};

extern struct tide_knobs tide_knobs;
/* A test that has changed a knob restores it from these. */
extern const struct tide_knobs tide_knobs_default;

/* The highest value that a knob can have, as a constant for the length of an array. Each member of
 * the struct behind it is as long as that value. An enum could not hold the larger ones. */
#define TIDE_KNOB_MAX(name) sizeof(((struct tide__knob_bounds *)NULL)->name)
#define TIDE__KNOB_BOUND(name, type, standard, min, max, unit, reason)                             \
    char name[(standard) > (max) ? (standard) : (max)];
struct tide__knob_bounds {
    TIDE_KNOB_MAP(TIDE__KNOB_BOUND)
};

#endif

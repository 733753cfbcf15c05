/* Faults that tests plant: the nth call of one kind fails. Without TIDE_TEST_FAULTS none does, and
 * tests that fail one call after another end after one round. */
#ifndef TIDE_BASE_FAULT_PRIVATE_H
#define TIDE_BASE_FAULT_PRIVATE_H

#include <stdatomic.h>

/* Sequentially consistent, which is slow but only tests run it. */
struct tide__fault {
    atomic_int countdown;
    atomic_bool fired;
};

#ifdef TIDE_TEST_FAULTS
#define TIDE__FAULTS true
#else
#define TIDE__FAULTS false
#endif

/* The nth call from now on fails, counted from 1; 0: none. */
static inline void tide__fault_inject(struct tide__fault *fault, int nth)
{
    atomic_store(&fault->fired, false);
    atomic_store(&fault->countdown, nth);
}

/* Returns whether this call is to fail. */
static inline bool tide__fault_hits(struct tide__fault *fault)
{
    int before = TIDE__FAULTS ? atomic_load(&fault->countdown) : 0;

    if (before == 0)
        return false;
    atomic_store(&fault->countdown, before - 1);
    if (before > 1)
        return false;
    atomic_store(&fault->fired, true);
    return true;
}

/* Returns whether the call that was to fail has done so, and switches off. */
static inline bool tide__fault_fired(struct tide__fault *fault)
{
    atomic_store(&fault->countdown, 0);
    return atomic_exchange(&fault->fired, false);
}

#endif

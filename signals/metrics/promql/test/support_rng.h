/* Pseudo-random numbers, the same in each run, and an arena for each test. */
#ifndef TIDE_PROMQL_SUPPORT_RNG_H
#define TIDE_PROMQL_SUPPORT_RNG_H

#include "tide/base/slice.h"

#include <stddef.h>
#include <stdint.h>

#define CHANCE_SEED 4711

static uint64_t state_of_chance = CHANCE_SEED;

/* Returns a number from 0 to n - 1. */
static inline size_t below(size_t n)
{
    state_of_chance = state_of_chance * 6364136223846793005ULL + 1442695040888963407ULL;
    return (size_t)(state_of_chance >> 33) % n;
}

/* For cmocka_unit_test_setup_teardown(): *state is the arena. */
static inline int begin(void **state)
{
    *state = tide_arena_new(0);
    state_of_chance = CHANCE_SEED;
    return *state == NULL;
}

static inline int end(void **state)
{
    tide_arena_free(*state);
    return 0;
}

#endif

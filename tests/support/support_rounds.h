/* The number of rounds of a random test. long_mode.py does the same for system tests. */
#ifndef TIDE_SUPPORT_ROUNDS_H
#define TIDE_SUPPORT_ROUNDS_H

#include <stdlib.h>
#include <string.h>

static inline bool test_wants_long(void)
{
    const char *setting = getenv("TEST_LONG");

    return setting != NULL && strcmp(setting, "1") == 0;
}

/* Returns whether TEST_LONG=1 selects the long mode. The thread sanitizer and emulators make a
 * round up to 50 times slower, so they have only the short mode. */
static inline bool test_is_long(void)
{
#if defined(__SANITIZE_THREAD__) || defined(TEST_EMULATOR)
    return false;
#else
    return test_wants_long();
#endif
}

/* The long mode runs all rounds, and the short mode the first fifth. Use it also for thresholds
 * that grow with the number of rounds. */
#define TEST_ROUNDS(count) (test_is_long() ? (count) : ((count) + 4) / 5)

/* The same for rounds that vary only the input, while the threads do the same in each. The thread
 * sanitizer finds a race without the accesses having to collide, so further rounds add little.
 * Unless TEST_LONG=1 is set, it runs a quarter of the rounds of the short mode. */
#if defined(__SANITIZE_THREAD__)
#define TEST_INPUT_ROUNDS(count) (test_wants_long() ? TEST_ROUNDS(count) : ((count) + 19) / 20)
#else
#define TEST_INPUT_ROUNDS(count) TEST_ROUNDS(count)
#endif

#endif

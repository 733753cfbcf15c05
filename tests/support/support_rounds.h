/* The number of rounds of a random test. long_mode.py does the same for system tests. */
#ifndef TIDE_SUPPORT_ROUNDS_H
#define TIDE_SUPPORT_ROUNDS_H

#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

/* Returns whether TEST_LONG=1 selects the long mode. The thread sanitizer and emulators make a
 * round up to 50 times slower, so they have only the short mode. */
static inline bool test_is_long(void)
{
#if defined(__SANITIZE_THREAD__) || defined(TEST_EMULATOR)
    return false;
#else
    const char *setting = getenv("TEST_LONG");

    return setting != NULL && strcmp(setting, "1") == 0;
#endif
}

/* The long mode runs all rounds, and the short mode the first fifth. Use it also for thresholds
 * that grow with the number of rounds. */
#define TEST_ROUNDS(count) (test_is_long() ? (count) : ((count) + 4) / 5)

#endif

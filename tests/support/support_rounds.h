/* The number of rounds of a random test. */
#ifndef TIDE_SUPPORT_ROUNDS_H
#define TIDE_SUPPORT_ROUNDS_H

/* Sanitizers and emulators make a round 5 to 50 times slower, so they run only the first rounds.
 * The release build runs all. Use it also for thresholds that grow with the number of rounds. */
#if defined(__SANITIZE_THREAD__) || defined(TEST_EMULATOR)
#define TEST_ROUNDS(count) (((count) + 4) / 5)
#elif defined(__SANITIZE_ADDRESS__)
#define TEST_ROUNDS(count) (((count) + 1) / 2)
#else
#define TEST_ROUNDS(count) (count)
#endif

#endif

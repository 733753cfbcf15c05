/* Assertions for conditions that only a defect in Tidemark can break. They stay on in release
 * builds. Bad input from users, peers and disks gets an error, never an assertion. */
#ifndef TIDE_BASE_ASSERT_H
#define TIDE_BASE_ASSERT_H

[[noreturn]] void tide_assert_fail(const char *expr, const char *file, int line);

#define TIDE_ASSERT(expr) ((expr) ? (void)0 : tide_assert_fail(#expr, __FILE__, __LINE__))

/* For checks that cost more than the work they guard. On in the dev, asan and tsan presets only. */
#ifdef TIDE_SLOW_ASSERTS
#define TIDE_ASSERT_SLOW(expr) TIDE_ASSERT(expr)
#else
#define TIDE_ASSERT_SLOW(expr) ((void)0)
#endif

#endif

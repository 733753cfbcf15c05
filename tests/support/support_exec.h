/* Starts the program of a test again, for a child that is to be killed. */
#ifndef TIDE_SUPPORT_EXEC_H
#define TIDE_SUPPORT_EXEC_H

#include <limits.h>
#include <unistd.h>

/* Replaces this process by its own program, with argv[1] and argv[2] as given. Exits with 127 if
 * that fails. Safe after fork(). */
static inline void test_exec_self(const char *first, const char *second)
{
    char self[PATH_MAX] = {0};

    if (readlink("/proc/self/exe", self, sizeof(self) - 1) > 0) {
#ifdef TEST_EMULATOR /* The kernel cannot start a program of another architecture. */
        execl(TEST_EMULATOR, TEST_EMULATOR, self, first, second, (char *)NULL);
#else
        execl(self, self, first, second, (char *)NULL);
#endif
    }
    _exit(127);
}

#endif

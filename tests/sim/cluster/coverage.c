#define _GNU_SOURCE /* For the names of the registers. */
#include "coverage.h"

#ifdef __x86_64__

#include "tide/base/assert.h"
#include "tide/base/search.h"

#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <ucontext.h>
#include <unistd.h>

#define BREAKPOINT 0xcc /* The instruction int3. */

struct function {
    uint8_t *code;
    uint64_t was_entered;
};

static struct function *functions;
static size_t function_count;
static uint8_t *first_bytes; /* What the breakpoints have replaced. */

bool coverage_open(const char *path)
{
    const int fd = open(path, O_RDWR);
    size_t bytes;

    if (fd < 0)
        return false;
    bytes = (size_t)lseek(fd, 0, SEEK_END);
    functions = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    close(fd);
    function_count = bytes / sizeof(*functions);
    return functions != MAP_FAILED;
}

/* Restores the first instruction of the function, and goes back to it. */
static void handle_breakpoint(int number, siginfo_t *info, void *context)
{
    greg_t *next = &((ucontext_t *)context)->uc_mcontext.gregs[REG_RIP];
    const uintptr_t address = (uintptr_t)*next - 1;
    size_t place = 0, high = function_count;

    (void)number;
    (void)info;
    TIDE_SEARCH(place, high, middle, (uintptr_t)functions[middle].code < address);
    TIDE_ASSERT(place < function_count && (uintptr_t)functions[place].code == address);
    functions[place].was_entered = true;
    *functions[place].code = first_bytes[place];
    *next = (greg_t)address;
}

static void make_code_writable(void)
{
    uint8_t *first = functions[0].code, *last = functions[function_count - 1].code;

    first -= (uintptr_t)first % (uintptr_t)sysconf(_SC_PAGESIZE);
    if (mprotect(first, (size_t)(last + 1 - first), PROT_READ | PROT_WRITE | PROT_EXEC) != 0)
        abort();
}

void coverage_begin(void)
{
    const struct sigaction action = {.sa_sigaction = handle_breakpoint, .sa_flags = SA_SIGINFO};

    if (function_count == 0)
        return;
    first_bytes = malloc(function_count);
    TIDE_ASSERT(first_bytes != NULL);
    make_code_writable();
    sigaction(SIGTRAP, &action, NULL);
    for (size_t i = 0; i < function_count; i++) {
        if (functions[i].was_entered)
            continue;
        first_bytes[i] = *functions[i].code;
        *functions[i].code = BREAKPOINT;
    }
}

#else

bool coverage_open(const char *path)
{
    (void)path;
    return false;
}

void coverage_begin(void)
{
}

#endif

/* Each probe gets a breakpoint in place of its empty instruction. The handler of the trap notes the
 * probe, and restores the instruction. So a seed pays only for the first time that it gets there.
 *
 * A probe has many sites: one in each image, and more where the compiler has inlined it. */
#define _GNU_SOURCE /* For the registers in ucontext_t. */
#include "probes.h"

#include "os/os.h"

#include "tide/base/assert.h"
#include "tide/base/map.h"

#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#if defined(__x86_64__)
typedef uint8_t instruction;
#define NOP 0x90
#define BREAKPOINT 0xcc
/* The processor has already passed the breakpoint, which is as long as the instruction. */
#define TRAP_ADDRESS(context) ((uintptr_t)(context)->uc_mcontext.gregs[REG_RIP] - 1)
#elif defined(__aarch64__)
typedef uint32_t instruction;
#define NOP 0xd503201f
#define BREAKPOINT 0xd4200000
#define TRAP_ADDRESS(context) ((uintptr_t)(context)->uc_mcontext.pc)
#else
#error "probes need the breakpoint instruction of this processor"
#endif

struct record {
    int32_t distance;
    char name[];
};
extern const char __start_tide_probes[], __stop_tide_probes[];

struct probe {
    struct tide_map_node node; /* Its key is the name. */
    long seeds;
};
static struct tide_map probes;
static int output_fd;

/* ---- Records ---- */

/* Returns the first record for NULL, and NULL after the last. */
static const struct record *next_record(const struct record *record)
{
    const char *next = __start_tide_probes;

    if (record != NULL)
        next = record->name +
               (strlen(record->name) + sizeof(int32_t)) / sizeof(int32_t) * sizeof(int32_t);
    return next < __stop_tide_probes ? (const void *)next : NULL;
}
#define EACH_RECORD(record)                                                                        \
    for (const struct record *record = next_record(NULL); record != NULL;                          \
         record = next_record(record))

static instruction *site_of(const struct record *record)
{
    return (instruction *)((uintptr_t)record + (uintptr_t)(intptr_t)record->distance);
}

static struct probe *probe_of(const char *name)
{
    return tide_map_get(&probes, tide_slice_str(name));
}

static void collect_probes(void)
{
    EACH_RECORD(record)
    {
        if (probe_of(record->name) == NULL &&
            tide_map_add(&probes, tide_slice_str(record->name), sizeof(struct probe)) == NULL)
            sim_fail("out of memory");
    }
}

/* ---- Recording ---- */

static void set_instruction(instruction *site, instruction value)
{
    *site = value;
    __builtin___clear_cache((char *)site, (char *)(site + 1));
}

/* It interrupts only the program, and never the C library, so it may call that. */
static void on_breakpoint(int number, siginfo_t *info, void *context)
{
    const struct record *record = next_record(NULL);
    struct probe *probe;

    (void)number;
    (void)info;
    while (record != NULL && (uintptr_t)site_of(record) != TRAP_ADDRESS((ucontext_t *)context))
        record = next_record(record);
    TIDE_ASSERT(record != NULL);
    set_instruction(site_of(record), NOP);
    probe = probe_of(record->name);
    if (probe->seeds++ > 0)
        return;
    sim_log("probe: %s", record->name);
    /* One write, so that the lines of seeds that run at the same time do not mix. */
    if (dprintf(output_fd, "%s\n", record->name) < 0)
        sim_fail("cannot record a probe");
}

static void arm(instruction *site)
{
    const uintptr_t page_bytes = (uintptr_t)sysconf(_SC_PAGESIZE);

    TIDE_ASSERT(*site == NOP);
    if (mprotect((void *)((uintptr_t)site / page_bytes * page_bytes), page_bytes,
                 PROT_READ | PROT_WRITE | PROT_EXEC) != 0)
        sim_fail("cannot change the code of the program");
    set_instruction(site, BREAKPOINT);
}

bool probes_record(const char *path)
{
    /* With a stack of its own, the handler leaves no traces in the memory of the program. */
    static char stack[256 << 10];
    const struct sigaction action = {.sa_sigaction = on_breakpoint,
                                     .sa_flags = SA_SIGINFO | SA_ONSTACK};

    output_fd = open(path, O_WRONLY | O_CREAT | O_APPEND, 0644);
    if (output_fd < 0 ||
        sigaltstack(&(stack_t){.ss_sp = stack, .ss_size = sizeof(stack)}, NULL) != 0 ||
        sigaction(SIGTRAP, &action, NULL) != 0)
        return false;
    collect_probes();
    EACH_RECORD(record)
    arm(site_of(record));
    return true;
}

/* ---- The report ---- */

static bool count_lines(const char *path)
{
    FILE *file = fopen(path, "r");
    char line[256];

    if (file == NULL)
        return false;
    while (fgets(line, sizeof(line), file) != NULL) {
        line[strcspn(line, "\n")] = '\0';
        if (probe_of(line) != NULL) /* Otherwise the line is from another build. */
            probe_of(line)->seeds++;
    }
    return fclose(file) == 0;
}

bool probes_report(const char *path)
{
    size_t missed = 0;

    collect_probes();
    if (!count_lines(path)) {
        perror(path);
        return false;
    }
    TIDE_MAP_EACH (struct probe, probe, &probes) {
        printf("%7ld  %.*s\n", probe->seeds, TIDE_SLICE_ARGS(probe->node.key));
        missed += probe->seeds == 0;
    }
    printf("%zu of %zu probes were never reached\n", missed, probes.count);
    return missed == 0;
}

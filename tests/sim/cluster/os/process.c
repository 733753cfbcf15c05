/* Starts and ends processes, and gives them signals, clocks and facts about their machine. */
#include "../image/image.h"
#include "disk_private.h"

#include "tide/base/format.h"
#include "tide/base/knobs.h"
#include "tide/base/memory_limit.h"

#include <sched.h>
#include <signal.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define ARGUMENTS_MAX 128
#define PAGE_BYTES 4096
#define MEMORY_BYTES (INT64_C(4) << 30)

extern const struct sim_image *const __start_sim_images[], *const __stop_sim_images[];

struct sim_machine sim_machines[SIM_MACHINES_MAX];
static struct process processes[SIM_MACHINES_MAX];
static void *initial_data[SIM_MACHINES_MAX];
static int64_t uptime_offsets_us[SIM_MACHINES_MAX];
static char command_lines[SIM_MACHINES_MAX][4096];
static const struct tide_knobs *run_knobs = &tide_knobs_default;

struct process *os_process_of(const struct sim_machine *machine)
{
    return &processes[machine - sim_machines];
}

const struct sim_machine *sim_running_machine(void)
{
    return os_process->machine;
}

int64_t sim_usage(const struct sim_machine *machine, enum sim_resource resource)
{
    if (resource == SIM_DISK_BYTES || resource == SIM_INODES)
        return disk_usage(disk_of(machine), resource);
    return machine->is_running ? os_process_of(machine)->usage[resource] : 0;
}

/* ---- Start and end ---- */

static void end(struct sim_machine *machine, int status, bool is_silent)
{
    struct process *process = os_process_of(machine);

    if (!machine->is_running)
        return;
    machine->is_running = false;
    machine->exit_status = status;
    os_rpc_release(process, is_silent);
    os_files_release(process);
    os_backlog_release(process);
    os_threads_kill(process);
}

[[noreturn]] static void sim__exit(int status)
{
    sim_log("exit status %d", status);
    end(os_process->machine, status, false);
    abort();
}
REPLACE(_exit);

static void *process_main(void *command_line)
{
    const struct sim_image *image = os_process->image;
    char *argv[ARGUMENTS_MAX] = {0}, *rest = command_line;
    int argc = 0;

    while (rest != NULL) {
        TIDE_ASSERT(argc + 1 < ARGUMENTS_MAX);
        argv[argc++] = strsep(&rest, " ");
    }
    for (void (**constructor)(void) = image->constructors; constructor < image->constructors_end;)
        (*constructor++)();
    sim__exit(image->main(argc, argv));
}

void sim_set_knobs(const struct tide_knobs *knobs)
{
    run_knobs = knobs;
}

void sim_exec(struct sim_machine *machine, const char *arguments)
{
    const size_t index = (size_t)(machine - sim_machines);
    const struct sim_image *image = __start_sim_images[index];
    const size_t data_bytes = (size_t)(image->data_end - image->data);

    TIDE_ASSERT(__stop_sim_images - __start_sim_images == SIM_MACHINES_MAX);
    TIDE_ASSERT(!machine->is_running);
    if (initial_data[index] == NULL)
        initial_data[index] = memcpy(os_new(data_bytes), image->data, data_bytes);
    else
        memcpy(image->data, initial_data[index], data_bytes);
    *image->knobs = *run_knobs;
    processes[index] = (struct process){.machine = machine, .image = image, .index = index};
    os_heap_release(&processes[index]);
    /* The machine has just booted, or long ago. */
    uptime_offsets_us[index] =
        sim_between(SIM_SECOND, sim_one_in(2) ? SIM_MINUTE : 100 * SIM_DAY) - sim_now();
    snprintf(command_lines[index], sizeof(command_lines[index]), "tidemark %s", arguments);
    machine->is_running = true;
    os_thread_new(&processes[index], process_main, command_lines[index]);
}

void sim_kill(struct sim_machine *machine)
{
    end(machine, 128 + SIGKILL, false);
}

void sim_power_off(struct sim_machine *machine)
{
    end(machine, 128 + SIGKILL, true);
    disk_lose_power(disk_of(machine));
}

void sim_before_raft_step(void)
{
    while (os_process->machine->is_stuck)
        sim_sleep(FAULT_POLL_US);
}

/* ---- Signals: only SIGTERM is delivered ---- */

void sim_terminate(struct sim_machine *machine)
{
    os_process_of(machine)->has_sigterm = true;
    os_wake_all(&os_process_of(machine)->signal_waiters);
}

int __wrap_kill(pid_t pid, int number);
int __wrap_kill(pid_t pid, int number)
{
    TIDE_ASSERT(pid == 0 && number == SIGTERM);
    sim_terminate(os_process->machine);
    return 0;
}
REPLACE_WITH_NOOP(getpid);

static int sim_sigwait(const sigset_t *set, int *number)
{
    (void)set;
    while (!os_process->has_sigterm)
        os_wait(&os_process->signal_waiters, SIM_NEVER);
    os_process->has_sigterm = false;
    *number = SIGTERM;
    return 0;
}
REPLACE(sigwait);

static int sim_sigaltstack(const stack_t *stack, stack_t *before)
{
    (void)stack;
    (void)before;
    return os_error(ENOSYS);
}
REPLACE(sigaltstack);
REPLACE_WITH_NOOP(sigtimedwait);
REPLACE_WITH_NOOP(sigaction);
REPLACE_WITH_NOOP(pthread_sigmask);

/* ---- Clocks ---- */

int64_t os_uptime_offset(void)
{
    return uptime_offsets_us[os_process->index];
}

static int sim_clock_gettime(clockid_t clock, struct timespec *out)
{
    int64_t time_us = sim_now() + os_uptime_offset();

    if (clock == CLOCK_REALTIME)
        time_us = sim_wall() + os_process->machine->clock_offset_us;
    else if (clock == CLOCK_THREAD_CPUTIME_ID)
        time_us = os_thread_time(os_thread)->used_us;
    else if (os_clock_thread(clock) != NULL)
        time_us = os_thread_time(os_clock_thread(clock))->used_us;
    *out = (struct timespec){time_us / SIM_SECOND, time_us % SIM_SECOND * 1000};
    return 0;
}
REPLACE(clock_gettime);

static int sim_gettimeofday(struct timeval *out, void *zone)
{
    struct timespec now;

    (void)zone;
    sim_clock_gettime(CLOCK_REALTIME, &now);
    *out = (struct timeval){now.tv_sec, now.tv_nsec / 1000};
    return 0;
}
REPLACE(gettimeofday);

static int sim_nanosleep(const struct timespec *duration, struct timespec *left)
{
    (void)left;
    sim_sleep(duration->tv_sec * SIM_SECOND + duration->tv_nsec / 1000);
    return 0;
}
REPLACE(nanosleep);

/* ---- The machine ---- */

static ssize_t sim_getrandom(void *out, size_t len, unsigned flags)
{
    (void)flags;
    for (size_t i = 0; i < len; i++)
        ((uint8_t *)out)[i] = (uint8_t)sim_between(0, UINT8_MAX);
    return (ssize_t)len;
}
REPLACE(getrandom);

/* The first variable makes libevent use poll(). The S3 server accepts any keys. */
static char *sim_getenv(const char *name)
{
    static const struct {
        const char *name;
        char *value;
    } variables[] = {
        {"EVENT_NOEPOLL", "1"},
        {"AWS_ACCESS_KEY_ID", "1"},
        {"AWS_SECRET_ACCESS_KEY", "1"},
        {"AWS_ENDPOINT_URL", SIM_S3_ENDPOINT},
        {"TMPDIR", "/"},
        {"TIDEMARK_LISTEN", ":9009"},
        {"TIDEMARK_JOIN_TOKEN", "nothing-checks-this-token"},
    };

    for (size_t i = 0; i < sizeof(variables) / sizeof(variables[0]); i++)
        if (strcmp(name, variables[i].name) == 0)
            return variables[i].value;
    return NULL;
}
REPLACE(getenv);

/* The API reports it, so the real one would change the hash of a run. */
static char *sim_getcwd(char *out, size_t size)
{
    (void)snprintf(out, size, "/");
    return out;
}
REPLACE(getcwd);

static int sim_gethostname(char *out, size_t size)
{
    snprintf(out, size, "%s", os_process->machine->name);
    return 0;
}
REPLACE(gethostname);

int64_t os_memory_bytes(void)
{
    return os_process->machine->memory_bytes != 0 ? os_process->machine->memory_bytes
                                                  : MEMORY_BYTES;
}

static long sim_sysconf(int name)
{
    switch (name) {
    case _SC_NPROCESSORS_ONLN:
        return CORES;
    case _SC_PAGESIZE:
        return PAGE_BYTES;
    case _SC_PHYS_PAGES:
        return os_memory_bytes() / PAGE_BYTES;
    default:
        return os_error(EINVAL);
    }
}
REPLACE(sysconf);

static int sim_sched_getaffinity(pid_t pid, size_t bytes, cpu_set_t *out)
{
    (void)pid;
    CPU_ZERO_S(bytes, out);
    for (size_t core = 0; core < CORES; core++)
        CPU_SET_S(core, bytes, out);
    return 0;
}
REPLACE(sched_getaffinity);

static int sim_getrlimit(__rlimit_resource_t resource, struct rlimit *out)
{
    out->rlim_cur = out->rlim_max = resource == RLIMIT_NOFILE ? DESCRIPTORS_MAX : RLIM_INFINITY;
    return 0;
}
REPLACE(getrlimit);
REPLACE_WITH_NOOP(setrlimit);
REPLACE_WITH_NOOP(setpriority);

static struct tide_memory_use sim_tide_memory_use(void)
{
    const uint64_t bytes =
        (uint64_t)(os_process->usage[SIM_HEAP_BYTES] + os_process->machine->ballast_bytes);

    return (struct tide_memory_use){.resident = bytes, .address = bytes};
}
REPLACE(tide_memory_use);

static uint32_t sim_tide_format_supported(void)
{
    return os_process->machine->is_upgraded ? SIM_FORMAT_NEXT : TIDE_FORMAT_LAST;
}
REPLACE(tide_format_supported);

/* ---- The log is written at once, so that a killed process loses no line ---- */

static void (*log_observer)(int network, struct tide_slice line);

void sim_observe_log(void (*observer)(int network, struct tide_slice line))
{
    TIDE_ASSERT(log_observer == NULL);
    log_observer = observer;
}

void tide__log_write(const char *line, size_t len);
static void sim_tide__log_write(const char *line, size_t len)
{
    const char *level = (const char *)memchr(line, ' ', len) + 1;

    os_trace(line, len);
    if (log_observer != NULL)
        log_observer(os_process->machine->network, (struct tide_slice){(const uint8_t *)line, len});
    sim_log("%.*s", (int)(line + len - 1 - level), level);
}
REPLACE(tide__log_write);
REPLACE_WITH_NOOP(tide_log_start);
REPLACE_WITH_NOOP(tide_log_flush);

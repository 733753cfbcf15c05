/* Shared by the parts of the simulated operating system. */
#ifndef SIM_OS_PRIVATE_H
#define SIM_OS_PRIVATE_H

#include "os.h"

#include "tide/base/assert.h"
#include "tide/base/list.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/uio.h>

/* Makes the program call sim_NAME() in place of NAME(). The compiler compares their types. The
 * simulator's own calls are not affected. */
#define REPLACE(name)                                                                              \
    typeof(name) __wrap_##name __attribute__((alias("sim_" #name), copy(sim_##name)))
/* The same with a function that ignores its arguments and returns 0. */
#define REPLACE_WITH_NOOP(name)                                                                    \
    long __wrap_##name(void);                                                                      \
    long __wrap_##name(void)                                                                       \
    {                                                                                              \
        return 0;                                                                                  \
    }                                                                                              \
    struct process /* Takes the semicolon. */

/* Loops over a list whose elements begin with their node. The body may remove its element. */
#define EACH(type, item, list)                                                                     \
    for (struct type *item = (void *)(list).first, *item##_next;                                   \
         item != NULL && (item##_next = (void *)item->node.next, true); item = item##_next)

/* What waits for the end of a fault checks it at this interval. */
#define FAULT_POLL_US (100 * SIM_MS)
#define DESCRIPTORS_MAX 1024
#define CORES 2

struct descriptor {
    bool is_open;
    struct inode *inode; /* A file or directory has this. */
    size_t offset;
    struct pipe *in, *out; /* A socket or pipe has these. The listening socket has neither. */
};

/* The process of a machine. It is zeroed at each start. */
struct process {
    struct sim_machine *machine;
    const struct sim_image *image;
    size_t index; /* In sim_machines. */
    int64_t usage[SIM_RESOURCES];
    int64_t cores_free_at_us[CORES];
    bool has_sigterm;
    struct tide_list signal_waiters;
    bool is_listening;
    struct tide_list backlog, poll_waiters;
    struct tide_list mappings;
    struct descriptor descriptors[DESCRIPTORS_MAX];
};

/* The process of the running thread; NULL in the threads of the scenario. */
extern struct process *os_process;

static inline int os_error(int number)
{
    errno = number;
    return -1;
}

/* ---- scheduler.c ---- */

struct thread;
extern struct thread *os_thread;

/* Returns zeroed memory of the simulator, for free(). */
void *os_new(size_t bytes);
/* Adds bytes to the hash of the run. */
void os_trace(const void *bytes, size_t len);
/* Calls a function that does not wait, at a time. It cannot be canceled. */
void os_at(int64_t time_us, void (*function)(void *), void *argument);
struct thread *os_thread_new(struct process *process, void *(*function)(void *), void *argument);
void *os_thread_join(struct thread *thread);
/* Ends the threads of a process wherever they are. Does not return if the caller is one of them. */
void os_threads_kill(struct process *process);
/* Waits in a queue, which may be NULL. Returns false if the deadline has ended the wait. */
bool os_wait(struct tide_list *queue, int64_t deadline_us);
void os_wake_one(struct tide_list *queue);
void os_wake_all(struct tide_list *queue);
/* Sometimes lets other threads run. */
void os_preempt(void);
/* Returns whether the running thread has called sim_begin_observation(). */
bool os_is_observing(void);
/* Returns whether some bytes are on the stack of the running thread. */
bool os_is_on_stack(const void *address, size_t bytes);

/* The processor time of a thread. */
struct thread_time {
    int64_t used_us;
    int64_t owed_ns; /* The thread has not waited for so much of its work yet. */
};
struct thread_time *os_thread_time(struct thread *thread);
/* Return the id of the clock of a thread's processor time, and the thread of such an id, or NULL.
 */
int os_thread_clock(const struct thread *thread);
struct thread *os_clock_thread(int clock);

/* ---- processor.c ---- */

/* Notes work of the running thread, by the time that it takes on a real processor. Never waits. */
void os_compute(int64_t duration_ns);
/* Waits for the time that this work takes, once that has added up. */
void os_pay_for_computation(void);

/* ---- stalls.c ---- */

/* Returns the kind of the thread that the running one, which is of a process, is creating. */
struct thread_kind *os_kind_of_new_thread(void);
/* Perhaps waits for the end of a stall. `kind` is that of the running thread, and may be NULL. */
void os_stall_if_chosen(struct thread_kind *kind);

/* ---- process.c ---- */

struct process *os_process_of(const struct sim_machine *machine);
/* The monotonic clock of the running process is this much ahead of sim_now(). */
int64_t os_uptime_offset(void);
/* Returns the memory of the machine of the running process. */
int64_t os_memory_bytes(void);

/* ---- heap.c: the heap of the running process ---- */

void *sim_malloc(size_t bytes);
void *sim_calloc(size_t count, size_t bytes_each);
void sim_free(void *memory);
void os_heap_release(struct process *process);

/* ---- disk.c, file.c, socket.c, rpc_stream.c ---- */

/* Frees the files that observations have removed. */
void os_observation_disk_sync(void);
int os_descriptor_new(struct descriptor descriptor);
/* Fails the run if fd is not open. */
struct descriptor *os_descriptor(int fd);
void os_files_release(struct process *process);
ssize_t sim_writev(int fd, const struct iovec *parts, int count);
ssize_t os_pipe_read(struct pipe *pipe, void *to, size_t len);
ssize_t os_pipe_write(struct pipe *pipe, const void *from, size_t len);
void os_pipe_close(struct pipe *pipe); /* NULL is allowed. */
void os_backlog_release(struct process *process);
/* is_silent: peers only notice it by their keepalive. */
void os_rpc_release(struct process *process, bool is_silent);

#endif

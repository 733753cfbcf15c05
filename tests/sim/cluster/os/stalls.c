/* Stalls some kinds of threads while the others go on, as a busy processor or a page fault can.
 *
 * Most faults of concurrency need an event between two steps that follow within milliseconds, such
 * as a checkpoint between a split and the opening of its new shard. Preemption at random seldom
 * makes that gap wide enough, and slowing all threads down widens nothing. So a stall chooses a few
 * kinds of threads, which stop at their next step or some steps later. A kind is the same on all
 * machines, so all replicas may stand still in the same work.
 *
 * The model is that of Burckhardt and others, "A randomized scheduler with probabilistic guarantees
 * of finding bugs", ASPLOS 2010: few threads are delayed, at few points, and for long. */
#include "../image/image.h"
#include "os_private.h"

#include "tide/base/hash.h"

/* A kind is known by so many callers of pthread_create(), because the innermost ones are those of
 * all threads or of all workers. */
#define CALLERS 4
/* The frames of the simulator come before them. */
#define FRAMES_MAX (CALLERS + 3)
#define KINDS_MAX 256
/* One kind in so many is stalled. */
#define KINDS_PER_STALLED 5
/* A single machine can lag in much more of its background work while the others go on. That is done
 * by the kinds that have lately taken less than one step in so many. */
#define BACKGROUND_KINDS_PER_STALLED 2
#define STEPS_PER_BACKGROUND_STEP 200

struct frame {
    const struct frame *caller;
    const char *return_address;
};

/* Kinds are numbered as they appear, so that no choice depends on an address. */
static struct thread_kind {
    uint64_t callers;
    int64_t recent_steps;   /* Those since the last stall began. */
    int64_t steps_per_stop; /* A thread stops at one step in so many. 0: it is not stalled. */
} kinds[KINDS_MAX];
static size_t kind_count;
static uint32_t stalled_machines;
static struct tide_list stalled_threads;

/* Libraries have no frame pointers, so the walk may end early. */
static uint64_t hash_of_callers(void)
{
    const struct sim_image *image = os_process->image;
    const struct frame *frame = __builtin_frame_address(0);
    uint64_t hash = 0;

    for (int depth = 0, callers = 0;
         depth < FRAMES_MAX && callers < CALLERS && os_is_on_stack(frame, sizeof(*frame));
         depth++, frame = frame->caller) {
        if (frame->return_address < image->code || frame->return_address >= image->code_end)
            continue;
        hash = tide_hash64((struct tide_slice){(const uint8_t *)&hash, sizeof(hash)},
                           (uint64_t)(frame->return_address - image->code));
        callers++;
    }
    return hash;
}

struct thread_kind *os_kind_of_new_thread(void)
{
    const uint64_t callers = hash_of_callers();

    for (size_t i = 0; i < kind_count; i++)
        if (kinds[i].callers == callers)
            return &kinds[i];
    TIDE_ASSERT(kind_count < KINDS_MAX);
    kinds[kind_count].callers = callers;
    return &kinds[kind_count++];
}

void sim_begin_stall(uint32_t machines)
{
    const bool is_one_machine = (machines & (machines - 1)) == 0;
    int64_t all_steps = 0;

    for (size_t i = 0; i < kind_count; i++)
        all_steps += kinds[i].recent_steps;
    for (struct thread_kind *kind = kinds; kind < kinds + kind_count; kind++) {
        const bool is_background = kind->recent_steps < all_steps / STEPS_PER_BACKGROUND_STEP;
        const bool is_stalled = sim_one_in(
            is_one_machine && is_background ? BACKGROUND_KINDS_PER_STALLED : KINDS_PER_STALLED);

        kind->steps_per_stop = is_stalled ? INT64_C(1) << 3 * sim_between(0, 2) : 0;
        kind->recent_steps = 0;
    }
    stalled_machines = machines;
}

void sim_end_stall(void)
{
    stalled_machines = 0;
    os_wake_all(&stalled_threads);
}

void os_stall_if_chosen(struct thread_kind *kind)
{
    if (kind == NULL)
        return;
    kind->recent_steps++;
    if (kind->steps_per_stop != 0 && (stalled_machines >> os_process->index & 1) != 0 &&
        sim_one_in(kind->steps_per_stop))
        os_wait(&stalled_threads, SIM_NEVER);
}

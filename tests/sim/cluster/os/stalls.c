/* Stalls threads at chosen places of the program, as a page fault or a busy processor can.
 *
 * Most faults of concurrency need an event between two steps that follow within microseconds, such
 * as a write between the seal of a flush and its publication. Preemption at random seldom makes
 * that gap wide enough, and falls mostly on the code that runs most often. So each seed chooses
 * some places, and threads wait there for up to seconds. The chance of a stall falls with the
 * number of visits, so a step of a split gets as many as a heartbeat. A place is the same on all
 * machines, so all replicas may stand still at the same step.
 *
 * The models are BUGGIFY in FoundationDB, and the few long delays of Burckhardt and others, "A
 * randomized scheduler with probabilistic guarantees of finding bugs", ASPLOS 2010. */
#include "../image/image.h"
#include "os_private.h"

/* A place is known by so many callers, because the innermost one often only wraps a lock. */
#define CALLERS 3
/* The frames of the simulator come before them. */
#define FRAMES_MAX (CALLERS + 3)
/* A power of two, and several times the number of places that a run visits. */
#define PLACES_MAX 65536u
/* A slow place stalls its first few visitors, and from then on ever fewer. */
#define CERTAIN_VISITS 4
#define STALL_US_MIN (20 * SIM_MS)

struct frame {
    const struct frame *caller;
    const char *return_address;
};

static struct place {
    uint64_t key; /* 0: this slot is free. */
    uint32_t visits;
    bool is_slow;
} places[PLACES_MAX];
static size_t place_count;
static int64_t slow_rarity, stall_us_max, last_stall_us;
static struct tide_list stalled_threads, watchers;

void sim_choose_slow_places(int64_t rarity)
{
    slow_rarity = rarity;
}

void sim_set_stalls(int64_t duration_us_max)
{
    stall_us_max = duration_us_max;
    if (duration_us_max == 0)
        os_wake_all(&stalled_threads);
}

int64_t sim_await_stall(int64_t deadline_us)
{
    return os_wait(&watchers, deadline_us) ? last_stall_us : 0;
}

/* Libraries have no frame pointers, so the walk may end early. */
static uint64_t key_of_place(void)
{
    const struct sim_image *image = os_process->image;
    const struct frame *frame = __builtin_frame_address(0);
    uint64_t key = 0;

    for (int depth = 0, callers = 0;
         depth < FRAMES_MAX && callers < CALLERS && os_is_on_stack(frame, sizeof(*frame));
         depth++, frame = frame->caller) {
        if (frame->return_address < image->code || frame->return_address >= image->code_end)
            continue;
        /* The factor is that of Fibonacci hashing, which mixes into the upper bits. */
        key = (key + (uint64_t)(frame->return_address - image->code)) * 0x9e3779b97f4a7c15u;
        callers++;
    }
    return key | 1;
}

static struct place *find_place(uint64_t key)
{
    size_t slot = (size_t)(key >> 32) % PLACES_MAX;

    while (places[slot].key != key && places[slot].key != 0)
        slot = (slot + 1) % PLACES_MAX;
    if (places[slot].key == 0) {
        TIDE_ASSERT(++place_count < PLACES_MAX);
        places[slot] = (struct place){.key = key, .is_slow = sim_one_in(slow_rarity)};
    }
    return &places[slot];
}

void os_stall_if_slow(void)
{
    struct place *place;

    if (slow_rarity == 0 || os_process == NULL)
        return;
    place = find_place(key_of_place());
    place->visits++;
    /* A slower start would only make the run longer. */
    if (!place->is_slow || stall_us_max == 0 || !os_process->is_listening ||
        !sim_one_in(1 + place->visits / CERTAIN_VISITS))
        return;
    last_stall_us = sim_between(STALL_US_MIN, stall_us_max) >> sim_between(0, 3);
    os_wake_all(&watchers);
    os_wait(&stalled_threads, sim_now() + last_stall_us);
}

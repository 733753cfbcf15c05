/* Decides which allocations go into the spill file.
 *
 * A restore allocates hundreds of MiB between two ticks of the budget, and a measurement costs as
 * much as a hundred allocations. So each measurement gives the threads a *credit*: a part of the
 * room that is left. They allocate from it without regard to what they free, and the thread that
 * uses it up measures again. With much room that is rare, and with little it is frequent.
 *
 * A thread that finds no room begins the spilling. Only a tick ends it, when the resident and the
 * spilled memory together fit again. Until then, resident memory that is freed is not used again,
 * and so serves the kernel as a cache for the file.
 *
 * Resident memory cannot move into the file later. A process that spills only at its limit has
 * little left for that cache, and reads the same pages again and again. So one that expects to
 * exceed its budget spills early. */
#include "tide/base/memory_spill.h"
#include "tide/base/code_probe.h"

#include "mem_private.h"

#include "tide/base/clock.h"
#include "tide/base/memory_budget.h"

#include <stdatomic.h>

/* Threads take from the credit in steps of this size, so that they rarely share a cache line. */
#define STEP_BYTES ((size_t)32 << 10)
/* The credit is one part in this many of the room, and so is the largest resident allocation. A
 * measurement misses what other threads have allocated, but not yet touched. */
#define ROOM_PART 4u
/* Spilling ends when one part in this many of the capacity is free, so that it does not flap. */
#define HYSTERESIS_PART 64u
/* A process that was merely full needs about its write limit, and spills little or nothing. So only
 * heads that need more than this percentage of the capacity are expected to spill. */
#define EXPECTED_PERCENT 93u
static_assert(EXPECTED_PERCENT > TIDE_MEMORY_LARGE_QUERIES_PERCENT,
              "heads below the highest threshold for spilling would be expected to spill");
/* If the expected memory is not needed within this time, the expectation was wrong. */
#define EXPECTED_MS 600000

/* Admits the allocations of one kind of threads to resident memory. */
struct gate {
    _Atomic int64_t credit;
    atomic_bool is_closed;
};

/* The atomic fields but the first two are relaxed, because they order nothing. */
static struct {
    const struct tide_spill_file *_Atomic file;
    const struct tide_spill_file *_Atomic used_file; /* NULL until something is in the file. */
    _Atomic uint64_t bytes;
    _Atomic int64_t expected_until_ms; /* A time of tide_clock_mono_ms(); 0: nothing is expected. */
    /* A query, a rule or a write request has reserved resident memory. It spills only what it
     * allocates between its cancellation and its end. */
    struct gate queries;
    struct gate others;
} spill;

static thread_local size_t uncounted_bytes;

static void gate_reset(struct gate *gate)
{
    atomic_store_explicit(&gate->credit, 0, memory_order_relaxed);
    atomic_store_explicit(&gate->is_closed, false, memory_order_relaxed);
}

void tide_memory_spill_to(const struct tide_spill_file *file)
{
    gate_reset(&spill.queries);
    gate_reset(&spill.others);
    atomic_store_explicit(&spill.bytes, 0, memory_order_relaxed);
    atomic_store_explicit(&spill.expected_until_ms, 0, memory_order_relaxed);
    if (file != atomic_load(&spill.file))
        atomic_store(&spill.used_file, NULL);
    atomic_store(&spill.file, file);
}

void tide_memory_spill_expect(uint64_t pinned_bytes)
{
    const uint64_t capacity = tide_memory_budget_stats().capacity_bytes;

    if (pinned_bytes <= capacity / 100 * EXPECTED_PERCENT)
        return;
    atomic_store_explicit(&spill.expected_until_ms, tide_clock_mono_ms() + EXPECTED_MS,
                          memory_order_relaxed);
    gate_reset(&spill.others);
}

bool tide_memory_spill_is_expected(void)
{
    return atomic_load_explicit(&spill.expected_until_ms, memory_order_relaxed) != 0;
}

bool tide_memory_is_spilling(void)
{
    return atomic_load_explicit(&spill.others.is_closed, memory_order_relaxed);
}

uint64_t tide_memory_spilled_bytes(void)
{
    return atomic_load_explicit(&spill.bytes, memory_order_relaxed);
}

/* Measures the memory, and returns how much more the threads of a gate may make resident. */
static uint64_t room_of(const struct gate *gate)
{
    const struct tide_memory_decision decision =
        tide__memory_budget_decide(tide_memory_spill_is_expected());

    return gate == &spill.queries ? decision.reserved_room_bytes : decision.heap_room_bytes;
}

/* Renews the credit of a gate, and closes it if there is no room. Returns the room. */
static uint64_t gate_measure(struct gate *gate)
{
    const uint64_t room = room_of(gate);

    atomic_store_explicit(&gate->credit, (int64_t)(room / ROOM_PART), memory_order_relaxed);
    if (room == 0) {
        TIDE_CODE_PROBE("memory: the room of the heap is used up");
        atomic_store_explicit(&gate->is_closed, true, memory_order_relaxed);
    }
    return room;
}

static void gate_tick(struct gate *gate)
{
    if (gate_measure(gate) > tide_memory_budget_stats().capacity_bytes / HYSTERESIS_PART)
        atomic_store_explicit(&gate->is_closed, false, memory_order_relaxed);
}

bool tide__memory_should_spill(size_t bytes)
{
    struct gate *gate = tide__memory_consumer() != NULL ? &spill.queries : &spill.others;
    int64_t step;

    if (atomic_load_explicit(&gate->is_closed, memory_order_relaxed))
        return true;
    if (bytes < STEP_BYTES - uncounted_bytes) {
        uncounted_bytes += bytes;
        return false;
    }
    /* An absurd size is left to the allocator, which refuses it. */
    if (bytes > PTRDIFF_MAX / 2 || atomic_load(&spill.file) == NULL) {
        uncounted_bytes = 0;
        return false;
    }
    step = (int64_t)(uncounted_bytes + bytes);
    uncounted_bytes = 0;
    if (atomic_fetch_sub_explicit(&gate->credit, step, memory_order_relaxed) >= step)
        return false;
    return bytes > gate_measure(gate) / (gate == &spill.queries ? 1 : ROOM_PART);
}

void *tide__memory_spill(size_t bytes, bool is_zeroed)
{
    const struct tide_spill_file *file = atomic_load(&spill.file);
    void *memory = file->allocate(bytes, is_zeroed);

    if (memory != NULL && atomic_load(&spill.used_file) == NULL) {
        TIDE_CODE_PROBE("memory: the first allocation spills");
        atomic_store(&spill.used_file, file);
    }
    return memory;
}

bool tide__memory_is_spilled(const void *memory)
{
    const struct tide_spill_file *file = atomic_load(&spill.used_file);

    return file != NULL && file->has(memory);
}

void tide__memory_spill_free(void *memory)
{
    atomic_load(&spill.used_file)->free(memory);
}

void tide_memory_spill_verify(void)
{
    const struct tide_spill_file *file = atomic_load(&spill.used_file);

    if (file != NULL)
        file->verify();
}

void tide__memory_spill_tick(void)
{
    const struct tide_spill_file *file = atomic_load(&spill.file);

    if (file == NULL)
        return;
    atomic_store_explicit(&spill.bytes, file->bytes(), memory_order_relaxed);
    if (tide_memory_spill_is_expected() &&
        (tide_clock_mono_ms() >=
             atomic_load_explicit(&spill.expected_until_ms, memory_order_relaxed) ||
         tide__memory_budget_decide(false).heap_room_bytes == 0))
        atomic_store_explicit(&spill.expected_until_ms, 0, memory_order_relaxed);
    gate_tick(&spill.queries);
    gate_tick(&spill.others);
}

#include "memory_management.h"

#include "memory_hint.h"
#include "spill_file.h"

#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/base/memory_limit.h"
#include "tide/base/memory_spill.h"
#include "tide/base/metrics.h"
#include "tide/base/worker.h"
#include "tide/head/chunk_file.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#ifdef TIDE_JEMALLOC
#include <jemalloc/jemalloc.h>
#endif

#define POLL_MS 200
/* With the default of ten seconds, queries over weeks return the same memory to the system again
 * and again, and spend a quarter of their CPU time on that. */
#define KEPT_MS 60000
/* One part in ADDRESS_SPARE of the address space is kept for allocations that must not fail. */
#define ADDRESS_SPARE 8
/* Memory that may be needed soon counts as at most this percentage of the limit. That is enough to
 * refuse new series, but not all writes. */
#define SOON_PERCENT_MAX TIDE_MEMORY_CRITICAL_PERCENT
/* A container also pays for the kernel's page tables, stacks and sockets, which the process cannot
 * measure. They take a fixed amount, and one part in KERNEL_PART of the memory. */
#define KERNEL_BYTES ((uint64_t)6 << 20)
#define KERNEL_PART 128u

#ifdef TIDE_JEMALLOC
/* jemalloc reads this before main(). By default each thread caches freed allocations of up to 32
 * KiB, which can take 4 MiB. With a hundred threads, these caches grew for hours, and became twice
 * as large as all that a small process uses.
 *
 * By default it also returns each allocation of 8 MiB to the system at once. Large scrapes,
 * requests and responses have such buffers, and would spend a third of their time on page faults.
 * The threshold is a byte above 32 MiB, so that a buffer of that size is still kept. */
const char *malloc_conf = "tcache_max:4096,oversize_threshold:33554433";
#endif

static struct {
    uint64_t address_max; /* Limit of address space; UINT64_MAX: there is none. */
    /* The last reading; 0 if there is no limit. Relaxed: it orders nothing. */
    _Atomic uint64_t address;
    struct tide_worker *worker;
    /* What was logged last. For the worker alone. */
    bool over, is_spilling, is_spill_failing;
} watch;

static uint32_t percent_of(uint64_t bytes, uint64_t bytes_max)
{
    const uint64_t percent = bytes / (bytes_max / 100 + 1);

    return percent > UINT32_MAX ? UINT32_MAX : (uint32_t)percent;
}

static uint32_t larger(uint32_t a, uint32_t b)
{
    return a > b ? a : b;
}

static uint64_t usable_address_bytes(void)
{
    return watch.address_max - watch.address_max / ADDRESS_SPARE;
}

/* Reads how much of the address space is in use. Returns that in percent of its limit, or 0 if it
 * has none. */
static uint32_t read_address_space(void)
{
    struct tide_memory_use usage;
    uint32_t now, soon;

    if (watch.address_max == UINT64_MAX)
        return 0;
    usage = tide_memory_use();
    now = percent_of(usage.address, usable_address_bytes());
    /* The next segment of a full table is as large as all before it, and the tables of all shards
     * may be full at the same time. */
    soon = percent_of(usage.address + usage.resident, watch.address_max);
    atomic_store_explicit(&watch.address, usage.address, memory_order_relaxed);
    return larger(now, soon < SOON_PERCENT_MAX ? soon : SOON_PERCENT_MAX);
}

static uint64_t resident_bytes(void)
{
    return tide_memory_use().resident;
}

/* The allocator keeps freed memory for KEPT_MS before it returns it to the system. A thread of the
 * allocator also does this when nothing is allocated any more, such as after a backfill has gone
 * into blocks. Near the limit, memory is returned at once. Otherwise writes would be refused for
 * memory that is not in use. */
#ifdef TIDE_JEMALLOC
static void purge_with_decay(void)
{
    bool on = true;

    if (mallctl("background_thread", NULL, NULL, &on, sizeof(on)) != 0)
        tide_log(TIDE_LOG_INFO, "memory",
                 "freed memory will be returned to the system with a delay", "error=%s",
                 "jemalloc background threads are unavailable");
}

/* It leaves out the spill file, because the budget must not wait for a disk. */
static void purge_now(void)
{
    unsigned count = 0;
    size_t size = sizeof(count);

    (void)mallctl("arenas.narenas", &count, &size, NULL, 0);
    for (unsigned arena = 0; arena < count; arena++) {
        char name[32];

        (void)snprintf(name, sizeof(name), "arena.%u.purge", arena);
        if (!spill_file_is_arena(arena))
            (void)mallctl(name, NULL, NULL, NULL, 0);
    }
}

/* Creates all arenas of the allocator. Otherwise it creates one when a thread begins, and crashes
 * if there is no memory for it. */
static void make_arenas(void)
{
    ssize_t kept_ms = KEPT_MS;
    unsigned count = 0;
    size_t size = sizeof(count);

    (void)mallctl("opt.narenas", &count, &size, NULL, 0);
    while (count-- > 0) { /* The last one, 0, is that of the first thread. */
        char name[48];

        (void)mallctl("thread.arena", NULL, NULL, &count, sizeof(count));
        (void)snprintf(name, sizeof(name), "arena.%u.dirty_decay_ms", count);
        (void)mallctl(name, NULL, NULL, &kept_ms, sizeof(kept_ms));
    }
}
#else
static void purge_with_decay(void)
{
}

static void purge_now(void)
{
}

static void make_arenas(void)
{
}
#endif

/* Logs when spilling begins and ends, and when it fails. */
static void log_spilling(const struct tide_memory_stats *stats)
{
    const bool is_spilling = tide_memory_is_spilling();
    const int error = is_spilling ? spill_file_error() : 0;

    if (is_spilling != watch.is_spilling)
        tide_log(is_spilling ? TIDE_LOG_WARN : TIDE_LOG_INFO, "memory",
                 is_spilling ? "the heads need more memory than the process has; spilling to the "
                               "disk, which is slow, until they have been flushed"
                             : "the heads fit into memory again; spilling has ended",
                 "capacity_bytes=%llu pinned_bytes=%llu spilled_bytes=%llu",
                 (unsigned long long)stats->capacity_bytes, (unsigned long long)stats->pinned_bytes,
                 (unsigned long long)tide_memory_spilled_bytes());
    if (error != 0 && !watch.is_spill_failing)
        tide_log(TIDE_LOG_ERROR, "memory",
                 "cannot spill to the data directory; free disk space or add memory", "error=%s",
                 strerror(error));
    watch.is_spilling = is_spilling;
    watch.is_spill_failing = is_spilling && (watch.is_spill_failing || error != 0);
}

static int64_t watch_tick(void *context)
{
    struct tide_memory_decision decision;
    struct tide_memory_stats stats;
    uint64_t address;
    bool is_over;

    (void)context;
    tide_memory_budget_tick(read_address_space());
    decision = tide_memory_budget_decision();
    stats = tide_memory_budget_stats();
    address = atomic_load_explicit(&watch.address, memory_order_relaxed);
    tide_mem_pressure_set(!decision.applies_logs);
    log_spilling(&stats);
    is_over = decision.pressure == TIDE_PRESSURE_FULL;
    if (is_over != watch.over) {
        watch.over = is_over;
        tide_log(is_over ? TIDE_LOG_WARN : TIDE_LOG_INFO, "memory",
                 is_over ? "memory usage is above the limit; rejecting writes"
                         : "memory usage is below the limit; accepting writes",
                 "resident_bytes=%llu limit_bytes=%llu address_bytes=%llu",
                 (unsigned long long)stats.resident_bytes,
                 (unsigned long long)stats.write_limit_bytes, (unsigned long long)address);
    }
    return POLL_MS;
}

#ifdef TIDE_JEMALLOC
static double allocator_bytes(const char *name)
{
    size_t value = 0;
    size_t size = sizeof(value);

    return mallctl(name, &value, &size, NULL, 0) == 0 ? (double)value : 0;
}
#endif

static void collect(void *context, struct tide_buf *out)
{
    const struct tide_memory_stats stats = tide_memory_budget_stats();

    (void)context;
    tide_metrics_family(out, "tide_memory_limit_bytes", "gauge",
                        "Pinned memory above which writes are rejected.");
    tide_metrics_sample(out, "tide_memory_limit_bytes", "", (double)stats.write_limit_bytes);
    tide_metrics_family(out, "tide_memory_used_bytes", "gauge", "Memory of the process by use.");
    tide_metrics_sample(out, "tide_memory_used_bytes", "use=\"pinned\"",
                        (double)stats.pinned_bytes);
    tide_metrics_sample(out, "tide_memory_used_bytes", "use=\"caches\"", (double)stats.cache_bytes);
    tide_metrics_sample(out, "tide_memory_used_bytes", "use=\"queries\"",
                        (double)stats.reserved_bytes);
    tide_metrics_family(out, "tide_memory_spilled_bytes", "gauge",
                        "Pinned memory that is in a file, because it did not fit.");
    tide_metrics_sample(out, "tide_memory_spilled_bytes", "", (double)tide_memory_spilled_bytes());
#ifdef TIDE_JEMALLOC
    uint64_t epoch = 1;
    size_t size = sizeof(epoch);

    mallctl("epoch", &epoch, &size, &epoch, size); /* Refreshes the allocator's figures. */
    tide_metrics_family(out, "tide_allocator_bytes", "gauge", "Memory of the allocator by state.");
    tide_metrics_sample(out, "tide_allocator_bytes", "state=\"allocated\"",
                        allocator_bytes("stats.allocated"));
    tide_metrics_sample(out, "tide_allocator_bytes", "state=\"active\"",
                        allocator_bytes("stats.active"));
    tide_metrics_sample(out, "tide_allocator_bytes", "state=\"resident\"",
                        allocator_bytes("stats.resident"));
    tide_metrics_sample(out, "tide_allocator_bytes", "state=\"retained\"",
                        allocator_bytes("stats.retained"));
#endif
}

void memory_prepare(char **argv)
{
#ifdef TIDE_JEMALLOC
    if (tide_address_space_limit() == UINT64_MAX || getenv("MALLOC_CONF") != NULL)
        return;
    /* Not /proc/self/exe: in the archive of packaging/ that is the dynamic loader. Each arena takes
     * 2 MiB of address space, and by default there are four for each core. */
    if (setenv("MALLOC_CONF", "retain:false,narenas:8", 1) == 0)
        execvp(argv[0], argv);
#else
    (void)argv;
#endif
}

static uint64_t capacity_bytes(void)
{
    const uint64_t limit = tide_memory_limit("");

    return limit > 2 * KERNEL_BYTES ? limit - limit / KERNEL_PART - KERNEL_BYTES : limit;
}

/* A limit that was configured for a larger container would never be reached. Then nothing would be
 * flushed, and the process would spill for good. */
static uint64_t write_limit(uint64_t configured)
{
    const uint64_t capacity = capacity_bytes();
    const uint64_t limit = capacity / 100 * TIDE_MEMORY_WRITE_LIMIT_PERCENT;

    if (configured < capacity)
        return configured;
    tide_log(TIDE_LOG_WARN, "memory",
             "storage.memory_limit exceeds the memory of the process; using its default",
             "configured_bytes=%llu capacity_bytes=%llu limit_bytes=%llu",
             (unsigned long long)configured, (unsigned long long)capacity,
             (unsigned long long)limit);
    return limit;
}

void memory_limit_set(uint64_t bytes_max)
{
    tide_memory_write_limit_set(write_limit(bytes_max));
    if (watch.worker != NULL) /* The new limit holds as soon as a reload has returned. */
        tide_memory_budget_tick(read_address_space());
}

enum tide_err memory_spill_start(const char *dir, uint64_t free_bytes_min)
{
    static const struct tide_spill_file file = {.allocate = spill_file_allocate,
                                                .bytes = spill_file_bytes,
                                                .has = spill_file_has,
                                                .free = spill_file_free,
                                                .verify = spill_file_verify};

    if (!tide_chunk_file_saves_memory(dir) || !spill_file_prepare(dir, free_bytes_min))
        return TIDE_OK;
    tide_memory_spill_to(&file);
    return memory_hint_start(dir);
}

enum tide_err memory_watch_start(uint64_t bytes_max)
{
    watch.address_max = tide_address_space_limit();
    tide_memory_budget_set(
        &(struct tide_memory_budget_options){.capacity_bytes = capacity_bytes(),
                                             .write_limit_bytes = write_limit(bytes_max),
                                             .measure = resident_bytes,
                                             .purge = purge_now});
    make_arenas();
    purge_with_decay();
    tide_mem_nofail_cxx();
    if (tide_worker_new(watch_tick, NULL, 1, &watch.worker) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    tide_metrics_collector_add(collect, NULL);
    return TIDE_OK;
}

void memory_watch_stop(void)
{
    tide_metrics_collector_remove(collect, NULL);
    tide_worker_free(watch.worker);
    watch.worker = NULL;
}

enum tide_err memory_admit(struct tide_diag *diag)
{
    const struct tide_memory_stats stats = tide_memory_budget_stats();
    const uint64_t address = atomic_load_explicit(&watch.address, memory_order_relaxed);

    if (!tide_mem_is_available())
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "memory: allocations are failing");
    if (address > usable_address_bytes())
        return tide_diag_err(
            diag, TIDE_ERR_UNAVAILABLE,
            "memory: %llu MiB of address space are in use, too many for the limit of the process "
            "(ulimit -v, LimitAS=), %llu MiB",
            (unsigned long long)(address >> 20), (unsigned long long)(watch.address_max >> 20));
    if (tide_memory_budget_decision().pressure != TIDE_PRESSURE_FULL)
        return TIDE_OK;
    return tide_diag_err(
        diag, TIDE_ERR_UNAVAILABLE,
        "memory: %llu MiB are in use, the limit (storage.memory_limit) is %llu MiB",
        (unsigned long long)(stats.pinned_bytes >> 20),
        (unsigned long long)(stats.write_limit_bytes >> 20));
}

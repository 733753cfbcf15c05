#include "memory_management.h"

#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/memory_limit.h"
#include "tide/base/metrics.h"
#include "tide/base/worker.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#ifdef TIDE_JEMALLOC
#include <jemalloc/jemalloc.h>

#define TEXT_OF(macro) TEXT(macro)
#define TEXT(text) #text
#endif

#define POLL_MS 200
/* With the default of ten seconds, queries over weeks return the same memory to the system again
 * and again, and spend a quarter of their CPU time on that. */
#define KEPT_MS 60000
/* From this percentage of the limit on, free memory is returned to the system every second. */
#define NEAR_PERCENT 75
#define GIVE_BACK_TURNS 5
/* From this percentage on, caches are emptied before that. */
#define RELIEF_PERCENT 90
#define RELIEFS_MAX 4
/* One part in ADDRESS_SPARE of the address space is kept for allocations that must not fail. */
#define ADDRESS_SPARE 8
/* Memory that may be needed soon counts as at most this percentage of the limit. That is enough to
 * refuse new series, but not all writes. See ingester/src/service/memory_admission.c. */
#define SOON_PERCENT_MAX 96
/* Logs are not applied while less than one part in SYSTEM_SPARE of the memory that the system
 * allows is left, because the system would kill the process. */
#define SYSTEM_SPARE 32

static struct {
    _Atomic uint64_t bytes_max; /* Access to the atomic fields is relaxed: they order nothing. */
    uint64_t address_max;       /* Limit of address space; UINT64_MAX: there is none. */
    uint64_t system_max;        /* With more resident memory the system may end the process. */
    _Atomic uint64_t resident;  /* The last readings. */
    _Atomic uint64_t address;
    struct tide_worker *worker;
    /* For the worker alone. */
    uint32_t turns; /* Since memory was last given back. */
    bool over;

    pthread_mutex_t relief_lock; /* Guards the list below. Held while its functions are called. */
    struct {
        void (*relieve)(void *context); /* NULL: free. */
        void *context;
    } reliefs[RELIEFS_MAX];
} watch = {.relief_lock = PTHREAD_MUTEX_INITIALIZER};

static uint32_t percent_of(uint64_t bytes, uint64_t bytes_max)
{
    const uint64_t percent = bytes / (bytes_max / 100 + 1);

    return percent > UINT32_MAX ? UINT32_MAX : (uint32_t)percent;
}

/* Returns the memory in use now. Address space counts as 0 if it has no limit. */
static struct tide_memory_use look(void)
{
    struct tide_memory_use usage = tide_memory_use();

    if (watch.address_max == UINT64_MAX)
        usage.address = 0;
    return usage;
}

static uint32_t larger(uint32_t a, uint32_t b)
{
    return a > b ? a : b;
}

static uint32_t usage_percent(struct tide_memory_use usage)
{
    const uint32_t now =
        larger(percent_of(usage.resident, watch.bytes_max),
               percent_of(usage.address, watch.address_max - watch.address_max / ADDRESS_SPARE));
    /* The next segment of a full table is as large as all before it, and the tables of all shards
     * may be full at the same time. */
    const uint32_t soon = percent_of(usage.address + usage.resident, watch.address_max);

    if (usage.address == 0)
        return now;
    return larger(now, soon < SOON_PERCENT_MAX ? soon : SOON_PERCENT_MAX);
}

static bool is_over(struct tide_memory_use usage)
{
    return usage.resident > watch.bytes_max ||
           usage.address > watch.address_max - watch.address_max / ADDRESS_SPARE;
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

static void purge_now(void)
{
    (void)mallctl("arena." TEXT_OF(MALLCTL_ARENAS_ALL) ".purge", NULL, NULL, NULL, 0);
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

static void relieve(void)
{
    (void)pthread_mutex_lock(&watch.relief_lock);
    for (size_t i = 0; i < RELIEFS_MAX; i++)
        if (watch.reliefs[i].relieve != NULL)
            watch.reliefs[i].relieve(watch.reliefs[i].context);
    (void)pthread_mutex_unlock(&watch.relief_lock);
}

void memory_reclaimer_add(void (*function)(void *context), void *context)
{
    size_t i = 0;

    (void)pthread_mutex_lock(&watch.relief_lock);
    while (i < RELIEFS_MAX && watch.reliefs[i].relieve != NULL)
        i++;
    if (i < RELIEFS_MAX) {
        watch.reliefs[i].relieve = function;
        watch.reliefs[i].context = context;
    }
    (void)pthread_mutex_unlock(&watch.relief_lock);
}

void memory_reclaimer_remove(const void *context)
{
    (void)pthread_mutex_lock(&watch.relief_lock);
    for (size_t i = 0; i < RELIEFS_MAX; i++)
        if (watch.reliefs[i].context == context)
            watch.reliefs[i].relieve = NULL;
    (void)pthread_mutex_unlock(&watch.relief_lock);
}

static int64_t watch_tick(void *context)
{
    struct tide_memory_use usage = look();

    (void)context;
    if (usage_percent(usage) >= NEAR_PERCENT && ++watch.turns >= GIVE_BACK_TURNS) {
        if (usage_percent(usage) >= RELIEF_PERCENT)
            relieve();
        purge_now();
        usage = look();
        watch.turns = 0;
    }
    atomic_store_explicit(&watch.resident, usage.resident, memory_order_relaxed);
    atomic_store_explicit(&watch.address, usage.address, memory_order_relaxed);
    tide_mem_pressure_set(usage.resident > watch.system_max);
    if (is_over(usage) != watch.over) {
        watch.over = !watch.over;
        tide_log(watch.over ? TIDE_LOG_WARN : TIDE_LOG_INFO, "memory",
                 watch.over ? "memory usage is above the limit; rejecting writes"
                            : "memory usage is below the limit; accepting writes",
                 "resident_bytes=%llu limit_bytes=%llu address_bytes=%llu",
                 (unsigned long long)usage.resident, (unsigned long long)watch.bytes_max,
                 (unsigned long long)usage.address);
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
    (void)context;
    tide_metrics_family(out, "tide_memory_limit_bytes", "gauge",
                        "Anonymous resident memory above which writes are rejected.");
    tide_metrics_sample(out, "tide_memory_limit_bytes", "", (double)watch.bytes_max);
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

void memory_limit_set(uint64_t bytes_max)
{
    atomic_store_explicit(&watch.bytes_max, bytes_max, memory_order_relaxed);
}

uint64_t memory_limit(void)
{
    return atomic_load_explicit(&watch.bytes_max, memory_order_relaxed);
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

enum tide_err memory_watch_start(uint64_t bytes_max)
{
    const uint64_t limit = tide_memory_limit("");

    watch.system_max = limit - limit / SYSTEM_SPARE;
    watch.address_max = tide_address_space_limit();
    memory_limit_set(bytes_max);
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

static struct tide_memory_use last_seen(void)
{
    return (struct tide_memory_use){atomic_load_explicit(&watch.resident, memory_order_relaxed),
                                    atomic_load_explicit(&watch.address, memory_order_relaxed)};
}

uint32_t memory_percent(void)
{
    return usage_percent(last_seen());
}

uint64_t memory_available(void)
{
    const uint64_t resident = atomic_load_explicit(&watch.resident, memory_order_relaxed);

    return resident < watch.bytes_max ? watch.bytes_max - resident : 0;
}

enum tide_err memory_admit(struct tide_diag *diag)
{
    const struct tide_memory_use usage = last_seen();

    if (!tide_mem_is_available())
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "memory: allocations are failing");
    if (usage.address > watch.address_max - watch.address_max / ADDRESS_SPARE)
        return tide_diag_err(
            diag, TIDE_ERR_UNAVAILABLE,
            "memory: %llu MiB of address space are in use, too many for the limit of the process "
            "(ulimit -v, LimitAS=), %llu MiB",
            (unsigned long long)(usage.address >> 20),
            (unsigned long long)(watch.address_max >> 20));
    if (usage.resident <= watch.bytes_max)
        return TIDE_OK;
    return tide_diag_err(
        diag, TIDE_ERR_UNAVAILABLE,
        "memory: %llu MiB are in use, the limit (storage.memory_limit) is %llu MiB",
        (unsigned long long)(usage.resident >> 20), (unsigned long long)(watch.bytes_max >> 20));
}

/* Tells for how long the requests to each bucket have been failing, for an alert that names it. */
#include "bucket_private.h"

#include "tide/base/clock.h"
#include "tide/base/metrics.h"
#include "tide/base/text.h"

#include <string.h>

#define METRIC "tide_object_store_failing_seconds"
/* A bucket that nobody has tried for this long may work again. */
#define FORGOTTEN_MS 120000

/* Guards the list of the buckets that fail, and their members for it. A leaf. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct tide__bucket *failing;

/* Returns whether another bucket of the list stands for this one, which may be open twice. */
static bool is_covered_locked(const struct tide__bucket *bucket, int64_t now_ms)
{
    for (const struct tide__bucket *older = bucket->next_failing; older != NULL;
         older = older->next_failing)
        if (strcmp(older->place, bucket->place) == 0 && now_ms - older->failed_ms < FORGOTTEN_MS)
            return true;
    return false;
}

static void collect(void *, struct tide_buf *out)
{
    const int64_t now_ms = tide_clock_mono_ms();

    tide_metrics_family(out, METRIC, "gauge", "For how long all requests to a bucket have failed.");
    pthread_mutex_lock(&lock);
    for (const struct tide__bucket *bucket = failing; bucket != NULL;
         bucket = bucket->next_failing) {
        if (now_ms - bucket->failed_ms >= FORGOTTEN_MS || is_covered_locked(bucket, now_ms))
            continue;
        tide_buf_str(out, METRIC "{store=\"");
        tide_buf_escaped(out, tide_slice_str(bucket->place));
        tide_buf_printf(out, "\"} %lld\n", (long long)((now_ms - bucket->failing_since_ms) / 1000));
    }
    pthread_mutex_unlock(&lock);
}

static void add_collector(void)
{
    tide_metrics_collector_add(collect, NULL);
}

void tide__failing_stores_register(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, add_collector);
}

void tide__bucket_note_failure(struct tide__bucket *bucket)
{
    const int64_t now_ms = tide_clock_mono_ms();

    pthread_mutex_lock(&lock);
    if (!atomic_exchange(&bucket->is_failing, true)) {
        bucket->next_failing = failing;
        failing = bucket;
        bucket->failing_since_ms = now_ms;
    } else if (now_ms - bucket->failed_ms >= FORGOTTEN_MS) {
        bucket->failing_since_ms = now_ms;
    }
    bucket->failed_ms = now_ms;
    pthread_mutex_unlock(&lock);
}

void tide__bucket_clear_failure(struct tide__bucket *bucket)
{
    struct tide__bucket **link = &failing;

    if (!atomic_load(&bucket->is_failing))
        return;
    pthread_mutex_lock(&lock);
    if (atomic_exchange(&bucket->is_failing, false)) {
        while (*link != bucket)
            link = &(*link)->next_failing;
        *link = bucket->next_failing;
    }
    pthread_mutex_unlock(&lock);
}

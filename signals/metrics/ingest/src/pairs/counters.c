/* Counts the samples that each HA replica has sent, for /metrics. */
#include "ha_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/search.h"

/* Replicas beyond this number are counted in the total alone. */
#define SENDERS_MAX 1000u
/* A replica that is silent for so long is forgotten, because names may change with each rollout. */
#define SILENT_MS 3600000
#define EXPIRY_INTERVAL_MS 60000

TIDE_COUNTER(
    samples_left_out, "tide_ingester_ha_deduplicated_samples_total", "",
    "Samples of HA replicas that do not count as usage, because their scrape has been counted.");

struct tide__ha_counter {
    uint64_t key;
    uint64_t received;
    int64_t received_ms; /* By tide_clock_mono_ms(). */
    char *labels;
};

void tide__ha_counters_init(struct tide__ha_counters *counts)
{
    pthread_mutex_init(&counts->lock, NULL);
}

void tide__ha_counters_deinit(struct tide__ha_counters *counts)
{
    for (size_t i = 0; i < counts->count; i++)
        tide_mem_free(counts->items[i].labels);
    tide_mem_free(counts->items);
    pthread_mutex_destroy(&counts->lock);
}

/* Returns the labels of a replica as /metrics has them. The caller frees them. NULL: there is no
 * memory. */
static char *labels_of(struct tide_slice tenant, const struct tide_push_ha_replica *s)
{
    const struct tide_label pairs[] = {{TIDE_SLICE("cluster"), s->cluster},
                                       {TIDE_SLICE("replica"), s->replica},
                                       {TIDE_SLICE("tenant"), tenant}};
    struct tide_buf text = {0};
    char *labels = NULL;

    tide_labels_print((struct tide_labels){pairs, 3}, &text);
    if (tide_buf_ok(&text) == TIDE_OK && text.len >= 2)
        labels = tide_mem_new(text.len - 1);
    if (labels != NULL) /* Without the braces. */
        memcpy(labels, text.ptr + 1, text.len - 2);
    tide_buf_deinit(&text);
    return labels;
}

/* Returns the index of the first count whose key is not below the given one. */
static size_t place_of(const struct tide__ha_counters *counts, uint64_t key)
{
    size_t low = 0, high = counts->count;

    TIDE_SEARCH(low, high, mid, counts->items[mid].key < key);
    return low;
}

/* Returns the count of a replica, or NULL if there are too many replicas. */
static struct tide__ha_counter *find_locked(struct tide__ha_counters *counts,
                                            struct tide_slice tenant,
                                            const struct tide_push_ha_replica *s)
{
    const uint64_t key = tide_hash64(s->replica, tide_hash64(s->cluster, tide_hash64(tenant, 0)));
    const size_t place = place_of(counts, key);
    struct tide__ha_counter *item;
    char *labels;

    if (place < counts->count && counts->items[place].key == key)
        return &counts->items[place];
    if (counts->count == SENDERS_MAX ||
        tide_mem_grow((void **)&counts->items, &counts->capacity, counts->count + 1,
                      sizeof(*counts->items)) != TIDE_OK)
        return NULL;
    labels = labels_of(tenant, s);
    if (labels == NULL)
        return NULL;
    item = &counts->items[place];
    memmove(item + 1, item, (counts->count++ - place) * sizeof(*item));
    *item = (struct tide__ha_counter){.key = key, .labels = labels};
    return item;
}

static void expire_locked(struct tide__ha_counters *counts, int64_t now_ms)
{
    size_t kept = 0;

    for (size_t i = 0; i < counts->count; i++) {
        if (now_ms - counts->items[i].received_ms < SILENT_MS)
            counts->items[kept++] = counts->items[i];
        else
            tide_mem_free(counts->items[i].labels);
    }
    counts->count = kept;
    counts->expiry_ms = now_ms + EXPIRY_INTERVAL_MS;
}

void tide__ha_counters_add(struct tide__ha_counters *counts, const struct tide_push *push,
                           size_t duplicates)
{
    const int64_t now_ms = tide_clock_mono_ms();

    tide_metric_add(&samples_left_out, (int64_t)duplicates);
    pthread_mutex_lock(&counts->lock);
    if (now_ms >= counts->expiry_ms)
        expire_locked(counts, now_ms);
    for (uint32_t i = 0; i < push->ha_replica_count; i++) {
        const struct tide_push_ha_replica *s = &push->ha_replicas[i];
        const bool last = i + 1 == push->ha_replica_count;
        struct tide__ha_counter *count =
            s->replica.len == 0 ? NULL : find_locked(counts, push->tenant, s);

        if (count == NULL)
            continue;
        count->received_ms = now_ms;
        count->received += (last ? push->sample_count : s[1].first_sample) - s->first_sample;
        count->received +=
            (last ? push->histogram_count : s[1].first_histogram) - s->first_histogram;
    }
    pthread_mutex_unlock(&counts->lock);
}

void tide__ha_counters_print(struct tide__ha_counters *counts, struct tide_buf *out)
{
    tide_metrics_family(out, "tide_ingester_ha_replica_samples_total", "counter",
                        "Samples received from each replica of a Prometheus HA pair.");
    pthread_mutex_lock(&counts->lock);
    for (size_t i = 0; i < counts->count; i++)
        tide_metrics_sample(out, "tide_ingester_ha_replica_samples_total", counts->items[i].labels,
                            (double)counts->items[i].received);
    pthread_mutex_unlock(&counts->lock);
}

/* Says what the series of a head take, and whose they are: docs/design/series-admission.md. */
#include "ingest_private.h"

#include "tide/base/integer.h"

/* The head does not count the postings, of which a series has about so much. */
#define POSTINGS_BYTES 24u
/* A pair's second replica adds so much. */
#define REPLICA_BYTES 128u
/* A flush frees the open chunk of a histogram only until the next scrape. */
#define HISTOGRAM_BYTES 400u

static struct tide_label first_of(struct tide_labels labels, const struct tide_slice *names,
                                  size_t count)
{
    struct tide_label pair = {{NULL, 0}, {NULL, 0}};

    for (size_t i = 0; pair.value.len == 0 && i < count; i++)
        pair = (struct tide_label){names[i], tide_labels_get(labels, names[i])};
    return pair;
}

struct tide_series_profile tide__series_profile(struct tide_labels labels,
                                                struct tide_slice owner_label)
{
    const struct tide_slice origins[] = {owner_label, TIDE_SLICE("job"),
                                         TIDE_SLICE(TIDE_LABEL_METRIC)};
    /* The Prometheus Operator, the Collector and older Helm charts name it so. */
    const struct tide_slice namespaces[] = {TIDE_SLICE("namespace"),
                                            TIDE_SLICE("k8s_namespace_name"),
                                            TIDE_SLICE("kubernetes_namespace")};
    struct tide_series_profile profile = {
        .origin = first_of(labels, origins, sizeof(origins) / sizeof(origins[0])),
        .target = tide_labels_get(labels, TIDE_SLICE("instance")),
        .metric = tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC))};

    if (!tide_slice_eq(profile.origin.name, owner_label))
        profile.namespace =
            first_of(labels, namespaces, sizeof(namespaces) / sizeof(namespaces[0])).value;
    return profile;
}

void tide__tenant_count_tables(struct tenant *tenant)
{
    const uint64_t bytes =
        tenant->tables[TABLE_IDLE].items.bytes + tenant->tables[TABLE_HA].items.bytes;

    atomic_store_explicit(&tenant->table_bytes, bytes, memory_order_relaxed);
}

/* Returns what a series takes after its first flush, beside what it takes in the head now. */
static uint32_t state_bytes_of(const struct tenant *tenant, const struct tide_head_examined *series)
{
    return (uint32_t)(tenant->tables[TABLE_IDLE].type->item_bytes +
                      (series->replica_count > 0 ? tenant->tables[TABLE_HA].type->item_bytes : 0) +
                      (series->replica_count == 1 ? REPLICA_BYTES : 0));
}

enum tide_err tide__census(void *head, struct tide_head_census *census)
{
    struct tenant *tenant = head;
    const struct tide_head_series_bytes held = tide_head_series_bytes(tenant->head);
    const uint64_t table_bytes = atomic_load_explicit(&tenant->table_bytes, memory_order_relaxed);
    struct tide_head_walk walk = {.stride = census->stride, .seed = census->seed};
    struct tide_head_examined series;
    uint64_t state_bytes = 0, histogram_bytes = 0;
    enum tide_err err;

    while ((err = tide_head_examine(tenant->head, &walk, census->arena, &series)) == TIDE_OK) {
        struct tide_series_profile profile =
            tide__series_profile(series.labels, census->owner_label);
        const uint32_t state = state_bytes_of(tenant, &series);
        const uint32_t histogram = series.has_histograms ? HISTOGRAM_BYTES : 0;

        profile.bytes = series.bytes + state + histogram;
        state_bytes += (uint64_t)state * walk.stride;
        histogram_bytes += (uint64_t)histogram * walk.stride;
        census->visit(census->context, &profile, series.live_ms >= census->live_since_ms);
        tide_arena_reset(census->arena);
    }
    census->garbage_bytes = held.garbage;
    census->sample_bytes =
        tide_excess_u64(tide_head_bytes(tenant->head), held.records + held.labels + held.garbage);
    histogram_bytes = tide_min_u64(histogram_bytes, census->sample_bytes);
    census->sample_bytes -= histogram_bytes;
    census->series_bytes = held.records + held.labels + table_bytes + histogram_bytes +
                           (uint64_t)tide_head_series_count(tenant->head) * POSTINGS_BYTES;
    census->later_bytes = tide_excess_u64(state_bytes, table_bytes);
    return err == TIDE_END ? TIDE_OK : err;
}

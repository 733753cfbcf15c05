/* Exports the metrics about the heads of this node. */
#include "ingest_private.h"

#include "tide/base/metrics.h"

#include <stddef.h>

static const struct {
    const char *label;
    size_t offset;
} purposes[] = {
    {"purpose=\"records\"", offsetof(struct tide_head_stats, bytes_records)},
    {"purpose=\"open_chunks\"", offsetof(struct tide_head_stats, bytes_open)},
    {"purpose=\"sealed_chunks\"", offsetof(struct tide_head_stats, bytes_sealed)},
    {"purpose=\"timestamp_columns\"", offsetof(struct tide_head_stats, bytes_columns)},
    {"purpose=\"out_of_order_samples\"", offsetof(struct tide_head_stats, bytes_out_of_order)},
    {"purpose=\"histograms\"", offsetof(struct tide_head_stats, bytes_histograms)},
    {"purpose=\"labels\"", offsetof(struct tide_head_stats, bytes_labels)},
    {"purpose=\"postings\"", offsetof(struct tide_head_stats, bytes_postings)},
    {"purpose=\"start_timestamps\"", offsetof(struct tide_head_stats, bytes_starts)}};

#define PURPOSES (sizeof(purposes) / sizeof(purposes[0]))

struct totals {
    uint64_t series, samples, chunks;
    uint64_t bytes[PURPOSES];
    uint64_t exemplar_bytes;
    uint64_t references_max;
};

static void add_tenant(void *context, void *head)
{
    struct totals *sum = context;
    struct tenant *tenant = head;
    const uint32_t references = tide_head_ref_count(tenant->head);
    struct tide_head_stats stats;

    if (references > sum->references_max)
        sum->references_max = references;
    tide_head_stats(tenant->head, &stats);
    sum->series += stats.series;
    sum->samples += stats.samples;
    sum->chunks += stats.chunks;
    for (size_t p = 0; p < PURPOSES; p++)
        sum->bytes[p] += *(uint64_t *)(void *)((char *)&stats + purposes[p].offset);
    sum->exemplar_bytes += tide_exemplars_bytes(atomic_load(&tenant->exemplars));
}

static void collect_chunk_file(const struct ingest *ingest, struct tide_buf *out)
{
    const struct tide_chunk_file_stats stats = tide_chunk_file_stats(ingest->chunk_file);

    tide_metrics_family(out, "tide_head_chunk_file_bytes", "gauge",
                        "Size of the memory-mapped head chunk file.");
    tide_metrics_sample(out, "tide_head_chunk_file_bytes", "", (double)stats.bytes);
    tide_metrics_family(out, "tide_head_chunk_file_write_failures_total", "counter",
                        "Failed writes to the head chunk file. The chunks stay on the heap.");
    tide_metrics_sample(out, "tide_head_chunk_file_write_failures_total", "",
                        (double)stats.write_failures);
}

void tide__ingest_collect(void *context, struct tide_buf *out)
{
    struct ingest *ingest = context;
    struct totals sum = {0};

    tide_ingester_each_head(ingest->ingester, TIDE_SIGNAL_METRICS, add_tenant, &sum);
    collect_chunk_file(ingest, out);
    tide__ha_counters_print(&ingest->ha_counters, out);
    tide_metrics_family(out, "tide_head_series", "gauge", "Series in the heads.");
    tide_metrics_sample(out, "tide_head_series", "", (double)sum.series);
    tide_metrics_family(out, "tide_head_references_max", "gauge",
                        "The most series references that one head has given out.");
    tide_metrics_sample(out, "tide_head_references_max", "", (double)sum.references_max);
    tide_metrics_family(out, "tide_head_samples", "gauge", "Samples in the heads.");
    tide_metrics_sample(out, "tide_head_samples", "", (double)sum.samples);
    tide_metrics_family(out, "tide_head_chunks", "gauge", "Sealed chunks in the heads.");
    tide_metrics_sample(out, "tide_head_chunks", "", (double)sum.chunks);
    tide_metrics_family(out, "tide_head_memory_bytes", "gauge", "Memory of the heads by purpose.");
    for (size_t p = 0; p < PURPOSES; p++)
        tide_metrics_sample(out, "tide_head_memory_bytes", purposes[p].label, (double)sum.bytes[p]);
    tide_metrics_sample(out, "tide_head_memory_bytes", "purpose=\"exemplars\"",
                        (double)sum.exemplar_bytes);
}

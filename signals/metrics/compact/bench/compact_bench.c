/* Measures the cost of compaction in time, memory and bytes. Merges the two-hour blocks of heads
 * into days and a block range of 14 days.
 * Usage: compact_bench [targets [interval_s [days [memory_mib [churn]]]]]. With churn 1, all
 * targets are replaced every two hours. Each target has 500 series: 40 % constant, 30 % counters,
 * 20 % gauges with whole numbers and 10 % other gauges. Each target is scraped at its own times. */
#include "tide/base/clock.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/block/name.h"
#include "tide/compact/block_ops.h"
#include "tide/compactor/compactor.h"
#include "tide/proto/proto.h"

#include "store.pb-c.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#define SERIES_OF_TARGET 500u
#define PARTITION_MS (INT64_C(2) * 3600 * 1000)
#define BLOCK_RANGE_MS (INT64_C(14) * 24 * 3600 * 1000)
#define START_MS (INT64_C(1400) * BLOCK_RANGE_MS)
#define ENTRIES_MAX 1024u
#define SEED 1u

static const struct tide_signal metrics = {.id = TIDE_SIGNAL_METRICS,
                                           .blocks = &tide_metrics_block_ops};

static bool churns;
static uint64_t state = 88172645463325252U;

static uint64_t draw(void)
{
    state ^= state << 13;
    state ^= state >> 7;
    state ^= state << 17;
    return state;
}

static void check(enum tide_err err, const char *what, const struct tide_diag *diag)
{
    if (err == TIDE_OK)
        return;
    fprintf(stderr, "%s: %s %s\n", what, tide_err_text(err), diag->text);
    exit(1);
}

/* ---- A catalog in memory ---- */

struct entry {
    struct tide_block_entry entry;
    struct tide_block_name name;
};

static struct {
    pthread_mutex_t lock;
    struct entry entries[ENTRIES_MAX];
    size_t count;
    uint64_t index;
    struct tide_objects *objects;
} catalog = {.lock = PTHREAD_MUTEX_INITIALIZER};

static void catalog_add(const struct tide_block_entry *entry)
{
    struct entry *to = &catalog.entries[catalog.count++];

    to->entry = *entry;
    to->entry.index = ++catalog.index;
    snprintf(to->name.text, sizeof(to->name.text), "%.*s", TIDE_SLICE_ARGS(entry->name));
    to->entry.tenant = TIDE_SLICE("t");
}

static uint32_t shard_count(void *context)
{
    (void)context;
    return 1;
}

static enum tide_err list(void *context, uint32_t shard, const struct tide_catalog_sink *sink,
                          uint64_t *index, struct tide_diag *diag)
{
    (void)context;
    (void)shard;
    (void)diag;
    pthread_mutex_lock(&catalog.lock);
    for (size_t i = 0; i < catalog.count; i++) {
        catalog.entries[i].entry.name = tide_slice_str(catalog.entries[i].name.text);
        sink->block(sink->context, &catalog.entries[i].entry);
    }
    *index = catalog.index;
    pthread_mutex_unlock(&catalog.lock);
    return TIDE_OK;
}

static enum tide_err replace(void *context, uint32_t shard, const Store__Replace *change,
                             struct tide_diag *diag)
{
    (void)context;
    (void)shard;
    pthread_mutex_lock(&catalog.lock);
    for (size_t i = 0; i < change->n_names; i++) {
        for (size_t k = 0; k < catalog.count; k++) {
            struct entry *entry = &catalog.entries[k];

            if (!tide_slice_eq(tide_slice_str(entry->name.text),
                               tide_proto_slice(change->names[i])))
                continue;
            check(tide_objects_remove(catalog.objects, entry->name.text, diag), "remove", diag);
            *entry = catalog.entries[--catalog.count];
            break;
        }
    }
    for (size_t i = 0; i < change->n_with; i++) {
        struct tide_block_entry entry;

        if (tide_block_entry_from_message(change->with[i], &entry) == TIDE_OK)
            catalog_add(&entry);
    }
    pthread_mutex_unlock(&catalog.lock);
    return TIDE_OK;
}

/* ---- Data ---- */

struct shape {
    double value;
    uint32_t kind; /* Below 40: constant. Below 70: a counter. Below 90: a gauge with whole numbers.
                      Otherwise any gauge. */
};

static double next_value(struct shape *s)
{
    if (s->kind >= 90)
        return s->value = (double)(draw() >> 40) / 1024;
    if (s->kind >= 70)
        return s->value = (double)(draw() % 1000);
    if (s->kind >= 40 && draw() % 4 != 0)
        s->value += (double)(draw() % 200);
    return s->value;
}

static uint64_t make_block(int64_t from_ms, int64_t interval_ms, uint32_t targets,
                           struct shape *shapes, const char *path)
{
    const struct tide_block_builder_options options = {
        .tenant = TIDE_SLICE("t"), .slice_ms = PARTITION_MS, .identity_seed = SEED};
    const size_t count = (size_t)(PARTITION_MS / interval_ms);
    int64_t *all_times_ms = tide_mem_array(targets * count, sizeof(*all_times_ms));
    double *values = tide_mem_array(count, sizeof(*values));
    struct tide_diag diag = {""};
    struct tide_block_builder *builder;
    struct tide_block_info info;
    struct tide_block_name name;
    struct tide_block_entry entry;

    check(tide_block_builder_new(&options, path, &builder, &diag), "build", &diag);
    for (size_t at = 0; at < targets * count; at++) /* One scrape in eight is a millisecond late. */
        all_times_ms[at] = from_ms + (int64_t)(at % count) * interval_ms +
                           ((int64_t)(at / count) * 7919 + (draw() % 8 == 0)) % interval_ms;
    for (uint32_t s = 0; s < SERIES_OF_TARGET; s++) {
        for (uint32_t target = 0; target < targets; target++) {
            const int64_t *times_ms = all_times_ms + target * count;
            char text[2][32];
            struct tide_label pairs[3];
            const struct tide_labels labels = {pairs, 3};

            snprintf(text[0], sizeof(text[0]), "node_metric_%03u", s);
            snprintf(text[1], sizeof(text[1]), "host-%05u-%03u:9100", target,
                     churns ? (unsigned)((from_ms - START_MS) / PARTITION_MS) : 0);
            pairs[0] = (struct tide_label){TIDE_SLICE("__name__"), tide_slice_str(text[0])};
            pairs[1] = (struct tide_label){TIDE_SLICE("instance"), tide_slice_str(text[1])};
            pairs[2] = (struct tide_label){TIDE_SLICE("job"), TIDE_SLICE("node")};
            for (size_t i = 0; i < count; i++)
                values[i] = next_value(&shapes[target * SERIES_OF_TARGET + s]);
            check(tide_block_builder_series(
                      builder, tide_labels_identity(options.tenant, labels, SEED), labels, &diag),
                  "series", &diag);
            check(tide_block_builder_add(builder,
                                         &(struct tide_series_samples){.times_ms = times_ms,
                                                                       .values = values,
                                                                       .count = count},
                                         &diag),
                  "add", &diag);
        }
    }
    check(tide_block_builder_finish(builder, &info, &diag), "finish", &diag);
    check(tide_block_name_of(&info, &name, &diag), "name", &diag);
    check(tide_objects_put(catalog.objects, name.text, path, &diag), "put", &diag);
    unlink(path);
    entry = tide_block_entry_of(&info, &name);
    catalog_add(&entry);
    tide_mem_free(all_times_ms);
    tide_mem_free(values);
    return info.samples;
}

/* ---- Measuring ---- */

static double cpu_s(void)
{
    struct rusage use;

    getrusage(RUSAGE_SELF, &use);
    return (double)(use.ru_utime.tv_sec + use.ru_stime.tv_sec) +
           (double)(use.ru_utime.tv_usec + use.ru_stime.tv_usec) / 1e6;
}

static uint64_t stored_bytes(void)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < catalog.count; i++)
        bytes += catalog.entries[i].entry.bytes;
    return bytes;
}

int main(int argc, char **argv)
{
    const uint32_t targets = argc > 1 ? (uint32_t)strtoul(argv[1], NULL, 10) : 20;
    const int64_t interval_ms = 1000 * (argc > 2 ? strtol(argv[2], NULL, 10) : 15);
    const int64_t days = argc > 3 ? strtol(argv[3], NULL, 10) : 1;
    const uint64_t memory_mib = argc > 4 ? strtoul(argv[4], NULL, 10) : 0;
    struct shape *shapes = tide_mem_array((size_t)targets * SERIES_OF_TARGET, sizeof(*shapes));
    char folder[] = "/tmp/compact_bench.XXXXXX", path[64], store[64];
    const struct tide_catalog calls = {
        .shard_count = shard_count, .list = list, .replace = replace};
    struct tide_compactor *compactor;
    struct tide_diag diag = {""};
    struct rusage use;
    uint64_t samples = 0, before;
    double cpu, seconds;

    churns = argc > 5 && strtol(argv[5], NULL, 10) != 0;
    if (mkdtemp(folder) == NULL)
        return 1;
    snprintf(path, sizeof(path), "%s/new", folder);
    snprintf(store, sizeof(store), "%s/store", folder);
    check(tide_objects_open(&(struct tide_objects_options){.url = store}, &catalog.objects, &diag),
          "open", &diag);
    for (uint32_t i = 0; i < targets * SERIES_OF_TARGET; i++)
        shapes[i] =
            (struct shape){.value = (double)(draw() % 100000), .kind = (uint32_t)(draw() % 100)};
    for (int64_t at_ms = 0; at_ms < days * 24 * 3600 * 1000; at_ms += PARTITION_MS)
        samples += make_block(START_MS + at_ms, interval_ms, targets, shapes, path);
    before = stored_bytes();
    getrusage(RUSAGE_SELF, &use);
    fprintf(stderr, "made, with %ld MiB at most\n", use.ru_maxrss / 1024);
    cpu = cpu_s();
    seconds = (double)tide_clock_mono_ns() / 1e9;
    snprintf(path, sizeof(path), "%s/temp", folder);
    if (memory_mib > 0)
        tide_knobs.compaction_memory_bytes_max = memory_mib << 20;
    check(tide_compactor_new(
              &(struct tide_compactor_options){.catalog = &calls,
                                               .objects = catalog.objects,
                                               .identity_seed = SEED,
                                               .signals.of[TIDE_SIGNAL_METRICS] = &metrics,
                                               .temp_dir = path},
              &compactor, &diag),
          "compactor", &diag);
    check(tide_compactor_compact_all(compactor, INT64_MAX, &diag), "merge", &diag);
    tide_compactor_free(compactor);
    cpu = cpu_s() - cpu;
    seconds = (double)tide_clock_mono_ns() / 1e9 - seconds;
    getrusage(RUSAGE_SELF, &use);
    printf("{\"bench\":\"compact\",\"series\":%u,\"samples\":%llu,\"cpu_ns_per_sample\":%.1f,"
           "\"seconds\":%.1f,\"rss_mib\":%ld,\"bytes_per_sample_before\":%.3f,"
           "\"bytes_per_sample\":%.3f,\"blocks\":%zu}\n",
           targets * SERIES_OF_TARGET, (unsigned long long)samples, cpu * 1e9 / (double)samples,
           seconds, use.ru_maxrss / 1024, (double)before / (double)samples,
           (double)stored_bytes() / (double)samples, catalog.count);
    for (size_t i = 0; i < catalog.count; i++)
        check(tide_objects_remove(catalog.objects, catalog.entries[i].name.text, &diag), "remove",
              &diag);
    tide_objects_close(catalog.objects);
    tide_mem_free(shapes);
    snprintf(path, sizeof(path), "rm -r %s", folder);
    return system(path) == 0 ? 0 : 1; /* NOLINT(cert-env33-c): of our own folder. */
}

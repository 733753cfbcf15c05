/* Series that count towards no limit: span metrics and imported history. Both come in pushes with
 * `generated`. */
#include "ingest_private.h"

#include "tide/base/mem.h"

/* The exempt series with one metric name. */
struct metric {
    struct tide_map_node node;
    struct exempt_counts *counts;
    uint32_t series;
};

struct item {
    uint32_t used;         /* Always 1. */
    struct metric *metric; /* NULL until a restored item is counted. */
};

static void deinit_item(void *item)
{
    struct metric *metric = ((struct item *)item)->metric;
    struct exempt_counts *counts;

    if (metric == NULL)
        return;
    counts = metric->counts;
    pthread_mutex_lock(&counts->lock);
    counts->series--;
    if (--metric->series == 0) {
        tide_map_remove(&counts->metrics, &metric->node);
        tide_mem_free(metric);
    }
    pthread_mutex_unlock(&counts->lock);
}

static void write_item(const void *item, struct tide_buf *out)
{
    (void)item, (void)out;
}

static enum tide_err read_item(struct tide_reader *r, void *item)
{
    ((struct item *)item)->used = 1;
    return tide_get_ok(r);
}

const struct series_table_type tide__exempt_type = {sizeof(struct item), deinit_item, write_item,
                                                    read_item};

enum tide_err tide__exempt_add(struct tenant *tenant, uint32_t ref, struct tide_labels labels)
{
    const struct tide_slice name = tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC));
    struct exempt_counts *counts = &tenant->exempt;
    struct metric *metric;
    void *item;
    const enum tide_err err = tide__series_table_add(&tenant->tables[TABLE_EXEMPT], ref, &item);

    if (err != TIDE_OK || ((struct item *)item)->metric != NULL)
        return err;
    pthread_mutex_lock(&counts->lock);
    metric = tide_map_get(&counts->metrics, name);
    if (metric == NULL)
        metric = tide_map_add(&counts->metrics, name, sizeof(*metric));
    if (metric != NULL) {
        metric->counts = counts;
        metric->series++;
        counts->series++;
        *(struct item *)item = (struct item){1, metric};
    }
    pthread_mutex_unlock(&counts->lock);
    if (metric == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__owner_set_exempt(tenant, ref, true);
    return TIDE_OK;
}

void tide__exempt_end(struct tenant *tenant, uint32_t ref)
{
    if (!tide__is_exempt(tenant, ref))
        return;
    tide__series_table_remove(&tenant->tables[TABLE_EXEMPT], ref);
    tide__owner_set_exempt(tenant, ref, false);
}

enum tide_err tide__exempt_count_restored(struct tenant *tenant)
{
    const struct series_table *table = &tenant->tables[TABLE_EXEMPT];
    struct tide_arena *arena;
    enum tide_err err;

    if (table->items.count == 0)
        return TIDE_OK;
    arena = tide_arena_new(0);
    err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    for (uint32_t ref = 0; err == TIDE_OK && tide__series_table_next(table, &ref) != NULL; ref++) {
        struct tide_labels labels;

        if (!tide_head_contains(tenant->head, ref)) /* A split has left it out. */
            continue;
        tide_arena_reset(arena);
        err = tide_head_labels(tenant->head, ref, arena, &labels);
        if (err == TIDE_OK)
            err = tide__exempt_add(tenant, ref, labels);
    }
    tide_arena_free(arena);
    return err;
}

bool tide__is_exempt(const struct tenant *tenant, uint32_t ref)
{
    return tide__series_table_find(&tenant->tables[TABLE_EXEMPT], ref) != NULL;
}

uint32_t tide__limited_series(struct tenant *tenant, struct tide_label label)
{
    const bool is_all = label.name.len == 0;
    const uint32_t all = is_all ? tide_head_series_count(tenant->head)
                                : tide_head_pair_count(tenant->head, label.name, label.value);
    const struct metric *metric;
    uint32_t exempt;

    pthread_mutex_lock(&tenant->exempt.lock);
    metric = is_all ? NULL : tide_map_get(&tenant->exempt.metrics, label.value);
    exempt = is_all ? tenant->exempt.series : metric != NULL ? metric->series : 0;
    pthread_mutex_unlock(&tenant->exempt.lock);
    return all > exempt ? all - exempt : 0; /* The applier may have been between the two. */
}

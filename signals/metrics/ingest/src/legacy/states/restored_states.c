/* Applies the pushes by which a restore of format level 9 brought the states of series. */
#include "ingest_private.h"

/* Replaces the item of a series by that of scratch, if this has one. */
static enum tide_err take_item(struct tenant *tenant, uint32_t ref, struct tenant *scratch,
                               enum tenant_table id)
{
    struct series_table *table = &tenant->tables[id];
    void *from = tide__series_table_find(&scratch->tables[id], 0), *to;
    enum tide_err err;

    if (from == NULL)
        return TIDE_OK;
    tide__series_table_remove(table, ref);
    err = tide__series_table_add(table, ref, &to);
    if (err != TIDE_OK)
        return err;
    memcpy(to, from, table->type->item_bytes);
    memset(from, 0, table->type->item_bytes);
    return TIDE_OK;
}

/* Senders may have written to this store already. Then the newer sum goes on, and the time ranges
 * of both states are covered. */
static enum tide_err merge(struct tenant *tenant, uint32_t ref, struct tenant *scratch,
                           int64_t newest_ms)
{
    struct tide__ha_series *own = tide__series_table_find(&tenant->tables[TABLE_HA], ref);
    const struct tide__ha_series *restored = tide__series_table_find(&scratch->tables[TABLE_HA], 0);
    const enum tide_err err = own != NULL && restored != NULL
                                  ? tide__ha_series_merge(own, restored)
                                  : take_item(tenant, ref, scratch, TABLE_HA);

    return err == TIDE_OK && newest_ms > tide__series_newest_ms(tenant, ref)
               ? take_item(tenant, ref, scratch, TABLE_DELTAS)
               : err;
}

static enum tide_err restore_series(struct tenant *tenant, const struct tide_push *push, uint32_t i,
                                    struct tenant *scratch)
{
    const struct tide_push_series *series = &push->series[i];
    int64_t newest_ms;
    uint32_t ref;
    enum tide_err err = tide__state_read_restored(push->states[i], scratch, &newest_ms);

    if (err == TIDE_OK)
        err = tide_head_series(tenant->head, series->identity, series->labels, &ref);
    if (err != TIDE_OK) /* A head without room would reject the samples of the series, too. */
        return err == TIDE_ERR_NO_MEMORY ? err : TIDE_OK;
    err = tide__evicted_resume(tenant, series->identity, ref);
    if (err == TIDE_OK)
        err = merge(tenant, ref, scratch, newest_ms);
    return err == TIDE_OK ? tide__idle_restore(tenant, ref, newest_ms, push->now_ms) : err;
}

enum tide_err tide__series_states_restore(struct tenant *tenant, const struct tide_push *push)
{
    struct tenant scratch;
    enum tide_err err = TIDE_OK;

    tide__state_scratch_init(&scratch);
    tide_head_series_max_set(tenant->head, UINT32_MAX); /* Limits do not apply to a restore. */
    for (uint32_t i = 0; err == TIDE_OK && i < push->series_count; i++)
        err = restore_series(tenant, push, i, &scratch);
    tide__state_scratch_deinit(&scratch);
    return err == TIDE_OK ? tide__owners_assign_new(tenant) : err;
}

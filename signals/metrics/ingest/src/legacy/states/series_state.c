/* Up to format level 9, later writes to a series depended on its sum of deltas, and on the time
 * ranges that HA deduplication knew to be covered. Evictions saved this state, and restores brought
 * it from a backup. Layout: docs/format/push.md. */
#include "ingest_private.h"

static const enum tenant_table state_tables[] = {TABLE_HA, TABLE_DELTAS};
#define STATE_TABLES (sizeof(state_tables) / sizeof(state_tables[0]))

/* ---- Encoding ---- */

bool tide__series_state_exists(const struct tenant *tenant, uint32_t ref)
{
    return tide__series_table_find(&tenant->tables[TABLE_HA], ref) != NULL ||
           tide__series_table_find(&tenant->tables[TABLE_DELTAS], ref) != NULL;
}

void tide__series_state_encode(const struct tenant *tenant, uint32_t ref, struct tide_buf *out)
{
    for (size_t i = 0; i < STATE_TABLES; i++) {
        const struct series_table *table = &tenant->tables[state_tables[i]];
        const void *item = tide__series_table_find(table, ref);

        tide_buf_byte(out, item != NULL);
        if (item != NULL)
            table->type->write(item, out);
    }
}

enum tide_err tide__series_state_decode(struct tenant *tenant, uint32_t ref,
                                        struct tide_slice state)
{
    struct tide_reader r = tide_reader(state);
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < STATE_TABLES; i++) {
        struct series_table *table = &tenant->tables[state_tables[i]];

        tide__series_table_remove(table, ref);
        if (tide_get_kind(&r, 1) == 1)
            err = tide__series_table_read_item(table, ref, &r);
    }
    return err == TIDE_OK ? tide_get_end(&r) : err;
}

void tide__state_scratch_init(struct tenant *scratch)
{
    *scratch = (struct tenant){.head = NULL};
    scratch->tables[TABLE_HA].type = &tide__ha_series_type;
    scratch->tables[TABLE_DELTAS].type = &tide__deltas_type;
}

void tide__state_scratch_deinit(struct tenant *scratch)
{
    for (size_t i = 0; i < STATE_TABLES; i++)
        tide__series_table_deinit(&scratch->tables[state_tables[i]]);
}

enum tide_err tide__series_state_check(struct tide_slice state)
{
    struct tenant scratch;
    enum tide_err err;

    tide__state_scratch_init(&scratch);
    err = tide__series_state_decode(&scratch, 0, state);
    tide__state_scratch_deinit(&scratch);
    return err;
}

/* ---- Restores ---- */

enum tide_err tide__state_read_restored(struct tide_slice bytes, struct tenant *scratch,
                                        int64_t *newest_ms)
{
    struct tide_reader r = tide_reader(bytes);

    *newest_ms = tide_get_varint(&r);
    if (r.failed || *newest_ms < -TIDE_HEAD_TIME_MS_MAX || *newest_ms > TIDE_HEAD_TIME_MS_MAX)
        return TIDE_ERR_CORRUPT;
    return tide__series_state_decode(scratch, 0, r.rest);
}

enum tide_err tide__series_states_check(const struct tide_push *push)
{
    struct tenant scratch;
    int64_t newest_ms;
    enum tide_err err = TIDE_OK;

    tide__state_scratch_init(&scratch);
    for (uint32_t i = 0; err == TIDE_OK && i < push->series_count; i++)
        err = tide__state_read_restored(push->states[i], &scratch, &newest_ms);
    tide__state_scratch_deinit(&scratch);
    return err;
}

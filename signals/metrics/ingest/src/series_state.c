/* The state of a series that later writes depend on: its sum of deltas, and the time ranges that HA
 * deduplication knows to be covered. Evictions save it, and backups take it to another store.
 * Layout: docs/format/push.md. */
#include "ingest_private.h"

#include "tide/base/knobs.h"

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

/* Makes a tenant that holds only copies of states. It borrows the head, which may be NULL. */
static void scratch_init(struct tenant *scratch, struct tide_head *head)
{
    *scratch = (struct tenant){.head = head};
    scratch->tables[TABLE_HA].type = &tide__ha_series_type;
    scratch->tables[TABLE_DELTAS].type = &tide__deltas_type;
}

static void scratch_deinit(struct tenant *scratch)
{
    for (size_t i = 0; i < STATE_TABLES; i++)
        tide__series_table_deinit(&scratch->tables[state_tables[i]]);
}

enum tide_err tide__series_state_check(struct tide_slice state)
{
    struct tenant scratch;
    enum tide_err err;

    scratch_init(&scratch, NULL);
    err = tide__series_state_decode(&scratch, 0, state);
    scratch_deinit(&scratch);
    return err;
}

/* ---- Backups ---- */

struct backup {
    const struct tenant *tenant;
    struct tenant scratch;
    struct tide_arena *arena;
    struct tide_buf state;
    struct tide_push_builder builder;
};

/* Copies a state so that it does not depend on the samples in the head, which the backup lacks.
 * The copy has the sum, and their time range is a gap that any replica may fill. */
static enum tide_err copy_state(struct backup *b, uint32_t ref)
{
    struct tide_head_extent extent;
    enum tide_err err;

    tide_buf_reset(&b->state);
    tide__series_state_encode(b->tenant, ref, &b->state);
    err = tide_buf_ok(&b->state);
    if (err == TIDE_OK)
        err = tide__series_state_decode(&b->scratch, ref, tide_buf_view(&b->state));
    tide_head_extent(b->tenant->head, ref, &extent);
    if (err != TIDE_OK || extent.samples == 0)
        return err;
    err = tide__deltas_save_sum(&b->scratch, ref);
    return err != TIDE_OK ? err
                          : tide__ha_series_delete(&b->scratch.tables[TABLE_HA], ref,
                                                   extent.first_ms, extent.last_ms);
}

static enum tide_err add_series(struct backup *b, uint32_t ref)
{
    const struct tenant *tenant = b->tenant;
    const int64_t newest_ms = tide__series_newest_ms(tenant, ref);
    struct tide_labels labels;
    enum tide_err err = copy_state(b, ref);

    if (err != TIDE_OK || newest_ms == INT64_MIN || !tide__series_state_exists(&b->scratch, ref))
        return err;
    tide_buf_reset(&b->state);
    tide_buf_varint(&b->state, newest_ms);
    tide__series_state_encode(&b->scratch, ref, &b->state);
    tide_arena_reset(b->arena);
    err = tide_buf_ok(&b->state);
    if (err == TIDE_OK)
        err = tide_head_labels(tenant->head, ref, b->arena, &labels);
    if (err == TIDE_OK)
        tide_push_add_state(
            &b->builder, tide_labels_identity(tenant->name, labels, tenant->ingest->identity_seed),
            labels, tide_buf_view(&b->state));
    return err;
}

enum tide_err tide__series_states_backup(void *head, uint32_t *position, struct tide_buf *push)
{
    struct backup b = {.tenant = head};
    uint32_t ref = *position, visited = 0;
    enum tide_err err = TIDE_OK;

    if (!tide_head_next(b.tenant->head, &ref) || (b.tenant->tables[TABLE_HA].items.count == 0 &&
                                                  b.tenant->tables[TABLE_DELTAS].items.count == 0))
        return TIDE_END;
    b.arena = tide_arena_new(0);
    if (b.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    scratch_init(&b.scratch, b.tenant->head);
    while (err == TIDE_OK && visited < tide_knobs.backup_state_push_series &&
           b.builder.series.len + b.builder.states.len < tide_knobs.backup_state_push_bytes &&
           tide_head_next(b.tenant->head, &ref)) {
        if (tide__series_state_exists(b.tenant, ref))
            err = add_series(&b, ref);
        visited++;
        ref++;
    }
    if (err == TIDE_OK && !tide_push_builder_empty(&b.builder))
        err = tide_push_encode(&b.builder, b.tenant->name, 0, push);
    *position = ref;
    scratch_deinit(&b.scratch);
    tide_push_builder_deinit(&b.builder);
    tide_buf_deinit(&b.state);
    tide_arena_free(b.arena);
    return err;
}

/* ---- Restores ---- */

/* Reads a state of a push into the series 0 of scratch. */
static enum tide_err read_restored(struct tide_slice bytes, struct tenant *scratch,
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

    scratch_init(&scratch, NULL);
    for (uint32_t i = 0; err == TIDE_OK && i < push->series_count; i++)
        err = read_restored(push->states[i], &scratch, &newest_ms);
    scratch_deinit(&scratch);
    return err;
}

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
    enum tide_err err = read_restored(push->states[i], scratch, &newest_ms);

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

    scratch_init(&scratch, NULL);
    tide_head_series_max_set(tenant->head, UINT32_MAX); /* Limits do not apply to a restore. */
    for (uint32_t i = 0; err == TIDE_OK && i < push->series_count; i++)
        err = restore_series(tenant, push, i, &scratch);
    scratch_deinit(&scratch);
    return err == TIDE_OK ? tide__owners_assign_new(tenant) : err;
}

#include "table_private.h"

#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

/* The deadline is checked before this many cells are moved, which takes some microseconds. */
#define SLOW_MOVE_CELLS 4096u

enum tide_err tide__range_table_init(struct tide__range_table *table,
                                     const struct tide_logql_range *range,
                                     const struct tide__windows *windows,
                                     struct tide_query_limits *limits)
{
    *table = (struct tide__range_table){.state = tide__state_of(range),
                                        .pane_count = 2 * windows->count};
    return tide_query_memory_init(&table->memory, limits);
}

void tide__series_clear(struct tide__range_table *table, struct tide__series *series)
{
    for (size_t i = 0; i < series->count; i++)
        tide__cell_deinit(&series->cells[i], table->state, &table->memory);
    tide_mem_free(series->cells);
    tide_query_memory_release(&table->memory, series->capacity * sizeof(*series->cells));
    series->cells = NULL;
    series->count = series->capacity = series->recent = 0;
}

void tide__range_table_deinit(struct tide__range_table *table)
{
    TIDE_MAP_EACH (struct tide__series, series, &table->series)
        tide__series_clear(table, series);
    tide_map_clear(&table->series, NULL);
    tide_query_memory_deinit(&table->memory);
    *table = (struct tide__range_table){0};
}

enum tide_err tide__range_table_series(struct tide__range_table *table, struct tide_slice labels,
                                       struct tide__series **out, struct tide_diag *diag)
{
    struct tide_query_limits *limits = table->memory.limits;
    enum tide_err err;

    *out = tide_query_memory_entry(&table->memory, &table->series, labels, sizeof(**out), &err);
    if (err != TIDE_OK || limits->series_max == 0 || table->series.count <= limits->series_max)
        return err;
    return tide_diag_err(diag, tide_query_count_series(limits, table->series.count),
                         "query exceeded the limit on series: group it with sum by (…), or remove "
                         "labels with keep or drop");
}

static enum tide_err insert(struct tide__range_table *table, struct tide__series *series, size_t at,
                            uint32_t pane)
{
    struct tide__cell cell;
    enum tide_err err = tide__cell_init(&cell, table->state, &table->memory);

    if (err == TIDE_OK && series->count - at > SLOW_MOVE_CELLS)
        err = tide_query_check(table->memory.limits);
    if (err == TIDE_OK)
        err = tide_query_memory_grow(&table->memory, (void **)&series->cells, &series->capacity,
                                     series->count + 1, sizeof(cell));
    if (err != TIDE_OK)
        return err;
    memmove(series->cells + at + 1, series->cells + at, (series->count - at) * sizeof(cell));
    cell.pane = pane;
    series->cells[at] = cell;
    series->count++;
    return TIDE_OK;
}

enum tide_err tide__range_table_cell(struct tide__range_table *table, struct tide__series *series,
                                     uint32_t pane, struct tide__cell **out)
{
    size_t at = series->recent;
    enum tide_err err = TIDE_OK;

    /* Entries come in the order of time, so it is mostly the same cell or the next one. */
    if (at < series->count && series->cells[at].pane < pane)
        at++;
    if (at == series->count || series->cells[at].pane != pane) {
        size_t end = series->count;

        at = 0;
        TIDE_SEARCH(at, end, middle, series->cells[middle].pane < pane);
        if (at == series->count || series->cells[at].pane != pane)
            err = insert(table, series, at, pane);
    }
    if (err != TIDE_OK)
        return err;
    series->recent = at;
    *out = &series->cells[at];
    return TIDE_OK;
}

/* ---- Records ---- */

static enum tide_err series_send(const struct tide__range_table *table,
                                 const struct tide__series *series, struct tide_buf *record,
                                 struct tide_record_sink sink)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < series->count; i++) {
        const struct tide__cell *cell = &series->cells[i];

        for (uint64_t done = 0; err == TIDE_OK && done < cell->count;) {
            if (record->len == 0) {
                tide_buf_byte(record, TIDE__AGGREGATE);
                tide_buf_bytes(record, series->node.key);
            }
            tide_buf_uvarint(record, cell->pane);
            done += tide__cell_write(cell, table->state, done, record);
            if (record->len >= tide_knobs.log_record_bytes + series->node.key.len)
                err = tide_record_send(sink, record);
        }
    }
    return err == TIDE_OK && (record->len > 0 || record->failed) ? tide_record_send(sink, record)
                                                                 : err;
}

enum tide_err tide__range_table_drain(struct tide__range_table *table, struct tide_record_sink sink)
{
    struct tide_buf record = {0};
    enum tide_err err = TIDE_OK;

    TIDE_MAP_EACH (struct tide__series, series, &table->series) {
        err = tide_query_check(table->memory.limits);
        if (err == TIDE_OK)
            err = series_send(table, series, &record, sink);
        if (err != TIDE_OK)
            break;
        tide__series_clear(table, series);
    }
    tide_buf_deinit(&record);
    return err;
}

/* Replaces packed labels by those whose values are not empty, which it writes to `out`. */
static enum tide_err drop_empty(struct tide_slice *labels, struct tide_buf *out)
{
    struct tide_reader in = tide_reader(*labels);
    const size_t count = tide_get_count(&in, 2);
    const struct tide_reader pairs = in;
    size_t kept = 0;

    for (size_t i = 0; i < count; i++) {
        (void)tide_get_bytes(&in);
        kept += tide_get_bytes(&in).len > 0;
    }
    if (kept == count || in.failed)
        return tide_get_ok(&in);
    in = pairs;
    tide_buf_reset(out);
    tide_buf_uvarint(out, kept);
    for (struct tide_label pair; tide_logs_metadata_next(&in, &pair);) {
        if (pair.value.len == 0)
            continue;
        tide_buf_bytes(out, pair.name);
        tide_buf_bytes(out, pair.value);
    }
    *labels = tide_buf_view(out);
    return tide_buf_ok(out);
}

enum tide_err tide__merge_take(void *context, struct tide_slice record)
{
    const struct tide__merge *merge = context;
    struct tide__range_table *table = merge->table;
    const uint32_t pane_count = merge->panes == NULL ? table->pane_count : merge->pane_count;
    struct tide_reader in = tide_reader(record);
    enum tide_err err = tide_get_byte(&in) == TIDE__AGGREGATE ? TIDE_OK : TIDE_ERR_CORRUPT;
    struct tide_slice labels = tide_get_bytes(&in);
    struct tide__series *series = NULL;

    if (err == TIDE_OK && merge->nonempty != NULL)
        err = drop_empty(&labels, merge->nonempty);
    while (err == TIDE_OK && in.rest.len > 0) {
        uint32_t pane = (uint32_t)tide_get_uvarint_max(&in, pane_count - 1);
        struct tide__cell *cell = NULL;

        if (merge->panes != NULL)
            pane = merge->panes[pane];
        if (pane != TIDE__PANE_NONE && series == NULL)
            err = tide__range_table_series(table, labels, &series, merge->diag);
        if (pane != TIDE__PANE_NONE && err == TIDE_OK)
            err = tide__range_table_cell(table, series, pane, &cell);
        if (err == TIDE_OK)
            err = tide__cell_read(cell, table->state, &in, &table->memory);
    }
    if (err == TIDE_OK)
        err = tide_query_memory_charge(&table->memory, 0);
    return err == TIDE_OK ? tide_get_ok(&in) : err;
}

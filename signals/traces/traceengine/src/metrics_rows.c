/* Rows of cells: adds to them, sends them, and merges them. */
#include "metrics_private.h"

struct tide__traces_row *tide__traces_row_of(const struct tide__traces_rows *rows,
                                             struct tide_slice labels, enum tide_err *err)
{
    struct tide_query_limits *limits = rows->memory->limits;
    struct tide__traces_row *row =
        tide_query_memory_entry(rows->memory, rows->table, labels, sizeof(*row), err);

    if (row != NULL && labels.len > TIDE__LONG_LABELS_BYTES &&
        (*err = tide_query_check(limits)) != TIDE_OK)
        return NULL;
    if (row == NULL || row->cells != NULL)
        return row;
    /* The other functions have fewer series than rows. */
    if (limits->series_max > 0 && rows->table->count > limits->series_max &&
        rows->function != TIDE_TRACEQL_QUANTILE && rows->function != TIDE_TRACEQL_COMPARE)
        *err = tide_diag_err(rows->diag, tide_query_count_series(limits, rows->table->count),
                             "query exceeded the limit on series");
    row->cells = tide_query_memory_array(rows->memory, tide__step_count(rows->request),
                                         sizeof(*row->cells), err);
    return row->cells == NULL ? NULL : row;
}

void tide__traces_pack_label(struct tide_buf *out, const struct tide_traceql_field *field,
                             struct tide_traceql_value value)
{
    const struct tide_slice name = tide_slice_str(tide_traceql_sources[field->source].name);

    tide_buf_uvarint(out, name.len + field->key.len);
    tide_buf_slice(out, name);
    tide_buf_slice(out, field->key);
    tide_traceql_value_pack(out, value);
}

/* ---- Records ---- */

static void put_double(struct tide_buf *out, double value)
{
    uint64_t bits;

    memcpy(&bits, &value, sizeof(bits));
    tide_buf_u64(out, bits);
}

static double get_double(struct tide_reader *in)
{
    const uint64_t bits = tide_get_u64(in);
    double value;

    memcpy(&value, &bits, sizeof(value));
    return value;
}

enum tide_err tide__traces_rows_send(const struct tide__traces_rows *rows, struct tide_buf *record,
                                     struct tide_record_sink sink)
{
    const size_t step_count = tide__step_count(rows->request);
    enum tide_err err = TIDE_OK;

    tide_buf_reset(record);
    for (const struct tide__traces_row *row = tide_map_first(rows->table);
         row != NULL && err == TIDE_OK; row = tide_map_next(row)) {
        tide_buf_byte(record, TIDE__RECORD_ROW);
        tide_buf_bytes(record, row->node.key);
        for (size_t step = 0; step < step_count; step++) {
            if (row->cells[step].count == 0)
                continue;
            tide_buf_uvarint(record, step);
            tide_buf_uvarint(record, row->cells[step].count);
            if (tide__has_values(rows->function))
                put_double(record, row->cells[step].value);
        }
        err = tide_record_send(sink, record);
    }
    for (size_t i = 0; i < rows->request->limit && err == TIDE_OK; i++) {
        const struct tide__traces_slot *slot = &rows->slots[i];

        if (slot->row == NULL)
            continue;
        tide_buf_byte(record, TIDE__RECORD_EXEMPLAR);
        tide_buf_bytes(record, slot->row->node.key);
        tide__buf_trace_id(record, slot->trace_id);
        tide_buf_u64(record, 0); /* Unused, but the previous release skips these bytes. */
        tide_buf_uvarint(record, (uint64_t)slot->start_ns);
        put_double(record, slot->value);
        err = tide_record_send(sink, record);
    }
    return err;
}

static bool ends_with_bucket(struct tide_slice labels)
{
    const size_t len = labels.len - TIDE__BUCKET_BYTES;

    return labels.len >= TIDE__BUCKET_BYTES &&
           tide_slice_starts((struct tide_slice){labels.ptr + len, TIDE__BUCKET_BYTES},
                             TIDE_SLICE(TIDE__BUCKET_PREFIX)) &&
           tide_attributes_are_valid((struct tide_slice){labels.ptr, len});
}

static enum tide_err take_exemplar(const struct tide__traces_rows *rows,
                                   const struct tide__traces_row *row, struct tide_reader *in)
{
    struct tide__traces_slot slot = {.row = row, .trace_id = tide__get_trace_id(in)};

    (void)tide_get_u64(in);
    slot.start_ns = tide__get_ns(in);
    slot.value = get_double(in);
    if (tide_get_end(in) != TIDE_OK || rows->request->limit == 0 ||
        rows->function == TIDE_TRACEQL_COMPARE || slot.start_ns < rows->request->start_ns ||
        slot.start_ns >= rows->request->end_ns)
        return TIDE_ERR_CORRUPT;
    tide__slot_offer(
        &rows->slots[(slot.start_ns - rows->request->start_ns) / tide__slot_ns(rows->request)],
        slot);
    return TIDE_OK;
}

enum tide_err tide__traces_rows_take(void *context, struct tide_slice record)
{
    const struct tide__traces_rows *rows = context;
    struct tide_reader in = tide_reader(record);
    const uint8_t kind = tide_get_byte(&in);
    const struct tide_slice labels = tide__get_attributes(&in);
    struct tide__traces_row *row;
    enum tide_err err;

    if (in.failed || (kind != TIDE__RECORD_ROW && kind != TIDE__RECORD_EXEMPLAR) ||
        (tide__has_buckets(rows->function) && !ends_with_bucket(labels)))
        return TIDE_ERR_CORRUPT;
    row = tide__traces_row_of(rows, labels, &err);
    if (row == NULL)
        return err;
    if (kind == TIDE__RECORD_EXEMPLAR)
        return take_exemplar(rows, row, &in);
    while (in.rest.len > 0) {
        const size_t step = (size_t)tide_get_uvarint_max(&in, tide__step_count(rows->request) - 1);
        struct tide__traces_cell cell = {.count = tide_get_uvarint(&in)};

        if (tide__has_values(rows->function))
            cell.value = get_double(&in);
        tide__row_merge(rows, row, step, cell);
        row->count += cell.count;
    }
    return tide_get_ok(&in);
}

/* The table of a chunk's fragments. */
#include "chunk_private.h"

static size_t spans_bytes(const struct tide_trace *trace)
{
    size_t bytes = 0;

    for (size_t i = 0; i < trace->span_count; i++)
        bytes += tide_span_bytes(&trace->spans[i]);
    return bytes;
}

static int64_t last_start_ns(const struct tide_trace *trace)
{
    return trace->spans[trace->span_count - 1].start_ns;
}

void tide__traces_table_write(const struct tide_trace *traces, size_t count, size_t shared_bytes,
                              struct tide_buf *out)
{
    int64_t previous_ns = traces[0].spans[0].start_ns, max_ns = 0;
    size_t span_count = 0, bytes = shared_bytes;

    for (size_t i = 0; i < count; i++) {
        span_count += traces[i].span_count;
        bytes += spans_bytes(&traces[i]);
        if (last_start_ns(&traces[i]) > max_ns)
            max_ns = last_start_ns(&traces[i]);
    }
    tide_buf_uvarint(out, bytes);
    tide_buf_uvarint(out, shared_bytes);
    tide_buf_uvarint(out, span_count);
    tide_buf_uvarint(out, count);
    tide_buf_uvarint(out, (uint64_t)previous_ns);
    tide_buf_uvarint(out, (uint64_t)(max_ns - previous_ns));
    for (const struct tide_trace *trace = traces; trace < traces + count; trace++) {
        const int64_t min_ns = trace->spans[0].start_ns;

        tide_buf_u64(out, trace->id.hi);
        tide_buf_u64(out, trace->id.lo);
        tide_buf_uvarint(out, (uint64_t)(min_ns - previous_ns));
        tide_buf_uvarint(out, (uint64_t)(last_start_ns(trace) - min_ns));
        tide_buf_uvarint(out, trace->span_count);
        tide_buf_uvarint(out, spans_bytes(trace) - trace->span_count * TIDE_SPAN_OVERHEAD_BYTES);
        previous_ns = min_ns;
    }
}

/* Like tide_get_uvarint_max(), without a branch on the length, which the processor cannot predict
 * here. */
static inline uint64_t get_number(struct tide_reader *r, uint64_t max)
{
    uint64_t word = UINT64_MAX, last;
    size_t len;

    if (r->rest.len >= sizeof(word))
        memcpy(&word, r->rest.ptr, sizeof(word));
    last = ~word & UINT64_C(0x8080808080808080);
    word &= last ^ (last - 1);
    word = (word & UINT64_C(0x007f007f007f007f)) | (word & UINT64_C(0x7f007f007f007f00)) >> 1;
    word = (word & UINT64_C(0x00003fff00003fff)) | (word & UINT64_C(0x3fff00003fff0000)) >> 2;
    word = (word & UINT32_MAX) | word >> 32 << 28;
    if (last == 0 || word > max)
        return tide_get_uvarint_max(r, max);
    len = (size_t)__builtin_ctzll(last) / 8 + 1;
    r->rest = (struct tide_slice){r->rest.ptr + len, r->rest.len - len};
    return word;
}

/* Reads a time from from_ns to max_ns, as its distance from the former. */
static int64_t get_time(struct tide_reader *r, int64_t from_ns, int64_t max_ns)
{
    return from_ns + (int64_t)get_number(r, (uint64_t)(max_ns - from_ns));
}

bool tide_traces_table_open(struct tide_slice table, struct tide_traces_table *out)
{
    struct tide_reader *r = &out->rows;

    *r = tide_reader(table);
    out->bytes = (uint32_t)tide_get_uvarint_max(r, TIDE_TRACES_CHUNK_BYTES_MAX);
    out->shared_bytes = (uint32_t)tide_get_uvarint_max(r, out->bytes);
    out->span_count = (uint32_t)tide_get_uvarint_max(r, out->bytes / TIDE_SPAN_OVERHEAD_BYTES);
    out->fragment_count = (uint32_t)tide_get_uvarint_max(r, out->span_count);
    out->min_ns = out->previous_ns = get_time(r, 0, INT64_MAX);
    out->max_ns = get_time(r, out->min_ns, INT64_MAX);
    return !r->failed && out->fragment_count > 0;
}

bool tide_traces_table_next(struct tide_traces_table *table, struct tide_trace_fragment *out)
{
    struct tide_reader *r = &table->rows;

    if (r->rest.len == 0)
        return false;
    out->id.hi = tide_get_u64(r);
    out->id.lo = tide_get_u64(r);
    out->min_ns = table->previous_ns = get_time(r, table->previous_ns, table->max_ns);
    out->max_ns = get_time(r, out->min_ns, table->max_ns);
    out->span_count = (uint32_t)get_number(r, table->span_count);
    out->bytes = (uint32_t)get_number(r, table->bytes) + out->span_count * TIDE_SPAN_OVERHEAD_BYTES;
    if (out->span_count == 0 || (out->id.hi | out->id.lo) == 0)
        tide_get_fail(r);
    return !r->failed;
}

bool tide__traces_table_read(struct tide_traces_table table, struct tide_trace_fragment *out)
{
    struct tide_trace_fragment fragment;
    uint64_t count = 0, span_count = 0, span_bytes = 0;
    int64_t max_ns = 0;

    while (tide_traces_table_next(&table, &fragment)) {
        if (out != NULL && count < table.fragment_count)
            out[count] = fragment;
        if (count++ == 0 && fragment.min_ns != table.min_ns)
            return false;
        span_count += fragment.span_count;
        span_bytes += fragment.bytes;
        max_ns = fragment.max_ns > max_ns ? fragment.max_ns : max_ns;
    }
    return !table.rows.failed && count == table.fragment_count && span_count == table.span_count &&
           span_bytes + table.shared_bytes == table.bytes && max_ns == table.max_ns;
}

bool tide_traces_table_is_valid(struct tide_slice bytes)
{
    struct tide_traces_table table;

    return tide_traces_table_open(bytes, &table) && tide__traces_table_read(table, NULL);
}

/* Parses a native histogram from text. */
#include "tide/base/number.h"
#include "tide/model/histogram.h"

/* Reads numbers between brackets, with blanks between them. */
static bool read_list(struct tide_slice text, struct tide_arena *arena, const double **out,
                      uint32_t *out_count)
{
    const size_t most = text.len / 2 + 1; /* A number and a blank take two bytes. */
    double *values = tide_arena_new_array(arena, most, sizeof(*values));
    uint32_t count = 0;
    size_t at = 1;

    if (values == NULL || text.len < 2 || text.ptr[0] != '[' || text.ptr[text.len - 1] != ']')
        return false;
    while (at < text.len - 1) {
        size_t end = at;

        while (end < text.len - 1 && text.ptr[end] != ' ')
            end++;
        if (end > at &&
            !tide_number_parse((struct tide_slice){text.ptr + at, end - at}, &values[count++]))
            return false;
        at = end + 1;
    }
    *out = values;
    *out_count = count;
    return true;
}

static bool read_hint(struct tide_slice value, enum tide_counter_reset *out)
{
    static const char *const hints[] = {"unknown", "reset", "not_reset", "gauge"};

    for (unsigned i = 0; i < sizeof(hints) / sizeof(hints[0]); i++)
        if (tide_slice_eq(value, tide_slice_str(hints[i]))) {
            *out = (enum tide_counter_reset)i;
            return true;
        }
    return false;
}

static bool read_field(struct tide_histogram *h, struct tide_slice name, struct tide_slice value,
                       int64_t offsets[2], struct tide_arena *arena)
{
    int64_t schema;

    if (tide_slice_eq(name, TIDE_SLICE("buckets")))
        return read_list(value, arena, &h->positive, &h->positive_count);
    if (tide_slice_eq(name, TIDE_SLICE("n_buckets")))
        return read_list(value, arena, &h->negative, &h->negative_count);
    if (tide_slice_eq(name, TIDE_SLICE("custom_values")))
        return read_list(value, arena, &h->custom_values, &h->custom_count);
    if (tide_slice_eq(name, TIDE_SLICE("counter_reset_hint")))
        return read_hint(value, &h->reset);
    if (tide_slice_eq(name, TIDE_SLICE("count")))
        return tide_number_parse(value, &h->count);
    if (tide_slice_eq(name, TIDE_SLICE("sum")))
        return tide_number_parse(value, &h->sum);
    if (tide_slice_eq(name, TIDE_SLICE("z_bucket")))
        return tide_number_parse(value, &h->zero_count);
    if (tide_slice_eq(name, TIDE_SLICE("z_bucket_w")))
        return tide_number_parse(value, &h->zero_threshold);
    if (tide_slice_eq(name, TIDE_SLICE("offset")))
        return tide_number_parse_i64(value, &offsets[0]);
    if (tide_slice_eq(name, TIDE_SLICE("n_offset")))
        return tide_number_parse_i64(value, &offsets[1]);
    if (!tide_slice_eq(name, TIDE_SLICE("schema")) || !tide_number_parse_i64(value, &schema) ||
        schema < TIDE_HISTOGRAM_SCHEMA_CUSTOM || schema > TIDE_HISTOGRAM_SCHEMA_MAX)
        return false;
    h->schema = (int32_t)schema;
    return true;
}

/* Returns false if there is no memory, or the offset is too large. */
static bool add_span(int64_t offset, uint32_t length, struct tide_arena *arena,
                     const struct tide_bucket_span **out, uint32_t *out_count)
{
    struct tide_bucket_span *span;

    if (length == 0)
        return true;
    span = tide_arena_new_array(arena, 1, sizeof(*span));
    if (span == NULL || offset < INT32_MIN || offset > INT32_MAX)
        return false;
    *span = (struct tide_bucket_span){(int32_t)offset, length};
    *out = span;
    *out_count = 1;
    return true;
}

const struct tide_histogram *tide_histogram_parse(struct tide_slice text, struct tide_arena *arena)
{
    struct tide_histogram *h = tide_arena_new_array(arena, 1, sizeof(*h));
    int64_t offsets[2] = {0, 0};
    size_t at = 2;

    if (h == NULL || text.len < 4 || !tide_slice_starts(text, TIDE_SLICE("{{")) ||
        text.ptr[text.len - 1] != '}' || text.ptr[text.len - 2] != '}')
        return NULL;
    text.len -= 2;
    while (at < text.len) {
        size_t colon = at, end;
        bool in_list = false;

        if (text.ptr[at] == ' ') {
            at++;
            continue;
        }
        while (colon < text.len && text.ptr[colon] != ':')
            colon++;
        for (end = colon; end < text.len && (in_list || text.ptr[end] != ' '); end++)
            in_list = text.ptr[end] == '[' || (in_list && text.ptr[end] != ']');
        if (colon == text.len ||
            !read_field(h, (struct tide_slice){text.ptr + at, colon - at},
                        (struct tide_slice){text.ptr + colon + 1, end - colon - 1}, offsets, arena))
            return NULL;
        at = end + 1;
    }
    if (!add_span(offsets[0], h->positive_count, arena, &h->positive_spans,
                  &h->positive_span_count) ||
        !add_span(offsets[1], h->negative_count, arena, &h->negative_spans,
                  &h->negative_span_count))
        return NULL;
    return h;
}

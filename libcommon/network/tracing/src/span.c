/* The recorder: parses traceparent headers, samples requests, and encodes spans. */
#include "trace_private.h"

#include "tide/base/clock.h"

#include <stdio.h>
#include <time.h>

atomic_bool tide__tracing;

/* Set before tide__tracing. */
static double fraction;
static uint64_t seeds[2];
static atomic_uint_fast64_t drawn; /* Relaxed: each value is used once, in any order. */

void tide__spans_setup(double sampling_fraction, const uint64_t seed[2])
{
    fraction = sampling_fraction;
    seeds[0] = seed[0];
    seeds[1] = seed[1];
}

/* Returns a random number that is not 0. */
static uint64_t draw(void)
{
    const uint64_t n = atomic_fetch_add_explicit(&drawn, 1, memory_order_relaxed) ^ seeds[1];
    const uint64_t number =
        tide_hash64((struct tide_slice){(const uint8_t *)&n, sizeof(n)}, seeds[0]);

    return number == 0 ? 1 : number;
}

/* ---- Trace context ---- */

/* Reads lower-case hexadecimal digits, at most 16. */
static bool read_hex(const uint8_t *digits, size_t count, uint64_t *out)
{
    *out = 0;
    for (size_t i = 0; i < count; i++) {
        const uint8_t c = digits[i];

        if ((c < '0' || c > '9') && (c < 'a' || c > 'f'))
            return false;
        *out = *out << 4 | (uint64_t)(c <= '9' ? c - '0' : c - 'a' + 10);
    }
    return true;
}

bool tide__traceparent_read(struct tide_slice text, struct tide_trace_context *parent)
{
    const uint8_t *p = text.ptr;
    uint64_t version, flags;

    /* 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01. Later versions may append more. */
    if (text.len < 55 || !read_hex(p, 2, &version) || version == 0xff ||
        (version == 0 && text.len != 55) || (text.len > 55 && p[55] != '-') || p[2] != '-' ||
        p[35] != '-' || p[52] != '-' || !read_hex(p + 3, 16, &parent->id[0]) ||
        !read_hex(p + 19, 16, &parent->id[1]) || !read_hex(p + 36, 16, &parent->span) ||
        !read_hex(p + 53, 2, &flags) || (parent->id[0] | parent->id[1]) == 0 || parent->span == 0)
        return false;
    if ((flags & 1) == 0)
        parent->span = 0;
    return true;
}

/* ---- Spans ---- */

void tide__span_of_parent(struct tide_trace_span *span, const struct tide_trace_context *parent)
{
    span->trace = *parent;
    span->trace.span = draw();
    span->parent = parent->span;
    span->start_ns = tide_clock_mono_ns();
}

void tide__span_of_request(struct tide_trace_span *span, struct tide_slice traceparent)
{
    struct tide_trace_context parent;

    if (traceparent.len > 0 && tide__traceparent_read(traceparent, &parent)) {
        if (tide_trace_is_recorded(&parent))
            tide__span_of_parent(span, &parent);
        return;
    }
    if ((double)(draw() >> 11) * 0x1p-53 >= fraction)
        return;
    parent = (struct tide_trace_context){.id = {draw(), draw()}};
    tide__span_of_parent(span, &parent);
}

static void write_time(struct tide_json *json, const char *key, int64_t ns)
{
    char text[32];

    snprintf(text, sizeof(text), "%lld", (long long)ns);
    tide_json_field_str(json, key, text); /* OTLP has 64-bit numbers as texts. */
}

static void write_ids(struct tide_json *json, const struct tide_trace_span *span)
{
    char text[33];

    snprintf(text, sizeof(text), "%016llx%016llx", (unsigned long long)span->trace.id[0],
             (unsigned long long)span->trace.id[1]);
    tide_json_field_str(json, "traceId", text);
    snprintf(text, sizeof(text), "%016llx", (unsigned long long)span->trace.span);
    tide_json_field_str(json, "spanId", text);
    snprintf(text, sizeof(text), "%016llx", (unsigned long long)span->parent);
    if (span->parent != 0)
        tide_json_field_str(json, "parentSpanId", text);
}

void tide__trace_attribute(struct tide_json *json, struct tide_slice key, struct tide_slice value)
{
    tide_json_object_begin(json);
    tide_json_field_string(json, "key", key);
    tide_json_field_object(json, "value");
    tide_json_field_string(json, "stringValue", value);
    tide_json_object_end(json);
    tide_json_object_end(json);
}

void tide_trace_end(const struct tide_trace_span *span, const char *name, enum tide_trace_kind kind,
                    bool failed, struct tide_labels attributes)
{
    const int64_t took_ns = tide_clock_mono_ns() - span->start_ns;
    struct tide_buf out = {0};
    struct tide_json json = tide_json(&out);
    int64_t end_ns;

    if (!tide_trace_is_recorded(&span->trace))
        return;
    end_ns = tide_clock_wall_ns();
    tide_json_object_begin(&json);
    write_ids(&json, span);
    tide_json_field_str(&json, "name", name);
    tide_json_field_i64(&json, "kind", kind);
    write_time(&json, "startTimeUnixNano", end_ns - took_ns);
    write_time(&json, "endTimeUnixNano", end_ns);
    tide_json_field_array(&json, "attributes");
    for (size_t i = 0; i < attributes.count; i++)
        tide__trace_attribute(&json, attributes.pairs[i].name, attributes.pairs[i].value);
    tide_json_array_end(&json);
    tide_json_field_object(&json, "status");
    if (failed)
        tide_json_field_i64(&json, "code", 2);
    tide_json_object_end(&json);
    tide_json_object_end(&json);
    if (tide_buf_ok(&out) == TIDE_OK)
        tide__span_export(tide_buf_view(&out));
    tide_buf_deinit(&out);
}

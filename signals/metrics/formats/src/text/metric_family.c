#include "tide/formats/metric_family.h"

#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/codec/protobuf.h"
#include "tide/model/sample.h"

#include <math.h>

/* ---- Fields ---- */

/* A field of a message. Only the member for its wire type is set. */
struct field {
    uint32_t tag;
    uint64_t bits;
    struct tide_slice bytes;
};

#define NUMBER(field) TIDE_WIRE_TAG(field, TIDE_WIRE_VARINT)
#define DOUBLE(field) TIDE_WIRE_TAG(field, TIDE_WIRE_64)
#define BYTES(field) TIDE_WIRE_TAG(field, TIDE_WIRE_BYTES)

/* Reads the next field. Returns false at the end, and after an error, which sets w->why. */
static bool next_field(struct tide_wire *w, struct field *out)
{
    if (w->at == w->end || !tide_wire_tag(w, &out->tag))
        return false;
    switch (out->tag & 7) {
    case TIDE_WIRE_VARINT:
        return tide_wire_uvarint(w, &out->bits);
    case TIDE_WIRE_64:
        return tide_wire_fixed64(w, &out->bits);
    case TIDE_WIRE_BYTES:
        return tide_wire_bytes(w, &out->bytes);
    default:
        return tide_wire_skip(w, out->tag);
    }
}

/* ---- Text ---- */

/* The state of a conversion. The first error ends it. */
struct printer {
    struct tide_buf *out;
    size_t end; /* The text must not go past it. */
    const char *why;
    bool too_large;
    struct tide_slice name; /* Name of the family. */
    struct tide_buf labels; /* Labels of the metric, each after a comma. */
    int64_t ts_ms;          /* 0: there is none. */
};

/* Checks whether the text is too long. */
static bool is_too_large(struct printer *p)
{
    p->too_large = p->out->len > p->end;
    return p->too_large;
}

/* Writes a sample of the metric. label: one more label, or NULL. Returns false if the text is too
 * long. */
static bool put_sample(struct printer *p, const char *suffix, const char *label, double label_value,
                       double value)
{
    struct tide_buf *out = p->out;

    tide_buf_str(out, "{\"");
    tide_buf_escaped(out, p->name);
    tide_buf_printf(out, "%s\"", suffix);
    tide_buf_slice(out, tide_buf_view(&p->labels));
    if (label != NULL) {
        tide_buf_printf(out, ",%s=\"", label);
        tide_buf_number(out, label_value, tide_number_format_g);
        tide_buf_byte(out, '"');
    }
    tide_buf_str(out, "} ");
    tide_buf_number(out, value, tide_number_format_g);
    if (p->ts_ms != 0)
        tide_buf_printf(out, " %lld", (long long)p->ts_ms);
    tide_buf_byte(out, '\n');
    return !is_too_large(p);
}

/* ---- Values ---- */

/* Writes the value of a counter, a gauge or an untyped metric. */
static bool put_value(struct printer *p, struct tide_slice message)
{
    struct tide_wire w = tide_wire_of(message);
    struct field f;
    double value = 0;

    while (next_field(&w, &f))
        if (f.tag == DOUBLE(1))
            value = tide_value(f.bits);
    p->why = w.why;
    return w.why == NULL && put_sample(p, "", NULL, 0, value);
}

/* Writes a quantile of a summary, or a bucket of a histogram. Returns false after an error. */
static bool put_part(struct printer *p, struct tide_slice message, bool is_bucket, double *bound)
{
    struct tide_wire w = tide_wire_of(message);
    struct field f;
    double first = 0, second = 0, count = 0;

    while (next_field(&w, &f)) {
        if (f.tag == DOUBLE(1))
            first = tide_value(f.bits);
        else if (f.tag == DOUBLE(2))
            second = tide_value(f.bits);
        else if (f.tag == NUMBER(1) || f.tag == DOUBLE(4))
            count = f.tag == DOUBLE(4) ? tide_value(f.bits) : (double)f.bits;
    }
    p->why = w.why;
    *bound = is_bucket ? second : first;
    return w.why == NULL && (is_bucket ? put_sample(p, "_bucket", "le", second, count)
                                       : put_sample(p, "", "quantile", first, second));
}

/* Writes a summary or a histogram. Clients omit the last bucket of a histogram. */
static bool put_distribution(struct printer *p, struct tide_slice message, bool is_histogram)
{
    struct tide_wire w = tide_wire_of(message);
    struct field f;
    double count = 0, sum = 0, bound = 0;

    while (next_field(&w, &f)) {
        if (f.tag == NUMBER(1))
            count = (double)f.bits;
        else if (f.tag == DOUBLE(2))
            sum = tide_value(f.bits);
        else if (is_histogram && f.tag == DOUBLE(4) && tide_value(f.bits) > 0)
            count = tide_value(f.bits);
        else if (f.tag == BYTES(3) && !put_part(p, f.bytes, is_histogram, &bound))
            return false;
    }
    p->why = w.why;
    return w.why == NULL &&
           (!is_histogram || (isinf(bound) && bound > 0) ||
            put_sample(p, "_bucket", "le", INFINITY, count)) &&
           put_sample(p, "_sum", NULL, 0, sum) && put_sample(p, "_count", NULL, 0, count);
}

/* ---- Metrics ---- */

static bool add_label(struct printer *p, struct tide_slice message)
{
    struct tide_wire w = tide_wire_of(message);
    struct tide_slice name = {NULL, 0}, value = {NULL, 0};
    struct field f;

    while (next_field(&w, &f)) {
        if (f.tag == BYTES(1))
            name = f.bytes;
        else if (f.tag == BYTES(2))
            value = f.bytes;
    }
    tide_buf_str(&p->labels, ",\"");
    tide_buf_escaped(&p->labels, name);
    tide_buf_str(&p->labels, "\"=\"");
    tide_buf_escaped(&p->labels, value);
    tide_buf_byte(&p->labels, '"');
    p->why = w.why;
    return w.why == NULL;
}

/* Writes a metric: first its labels are read, then its value. */
static bool put_metric(struct printer *p, struct tide_slice message)
{
    struct tide_wire w = tide_wire_of(message);
    struct field f;

    tide_buf_reset(&p->labels);
    p->ts_ms = 0;
    while (next_field(&w, &f)) {
        if (f.tag == BYTES(1) && !add_label(p, f.bytes))
            return false;
        if (f.tag == NUMBER(6))
            p->ts_ms = (int64_t)f.bits;
    }
    p->why = w.why;
    if (w.why != NULL)
        return false;
    w = tide_wire_of(message);
    while (next_field(&w, &f)) {
        if ((f.tag == BYTES(2) || f.tag == BYTES(3) || f.tag == BYTES(5)) && !put_value(p, f.bytes))
            return false;
        if ((f.tag == BYTES(4) || f.tag == BYTES(7)) &&
            !put_distribution(p, f.bytes, f.tag == BYTES(7)))
            return false;
    }
    return true;
}

/* ---- Families ---- */

static const char *type_text(uint64_t type)
{
    static const char *const texts[] = {"counter", "gauge",     "summary",
                                        "untyped", "histogram", "gaugehistogram"};

    return type < sizeof(texts) / sizeof(texts[0]) ? texts[type] : "untyped";
}

/* Returns false if the text is too long. */
static bool put_comment(struct printer *p, const char *word, struct tide_slice text)
{
    if (text.len == 0)
        return true;
    tide_buf_printf(p->out, "# %s \"", word);
    tide_buf_escaped(p->out, p->name);
    tide_buf_str(p->out, "\" ");
    tide_buf_escaped(p->out, text);
    tide_buf_byte(p->out, '\n');
    return !is_too_large(p);
}

static bool put_family(struct printer *p, struct tide_slice message)
{
    struct tide_wire w = tide_wire_of(message);
    struct tide_slice help = {NULL, 0}, unit = {NULL, 0};
    uint64_t type = 0; /* A counter, if the message does not say it. */
    struct field f;

    p->name = (struct tide_slice){NULL, 0};
    while (next_field(&w, &f)) {
        if (f.tag == BYTES(1))
            p->name = f.bytes;
        else if (f.tag == BYTES(2))
            help = f.bytes;
        else if (f.tag == NUMBER(3))
            type = f.bits;
        else if (f.tag == BYTES(5))
            unit = f.bytes;
    }
    p->why = w.why;
    if (w.why != NULL || !put_comment(p, "HELP", help) ||
        !put_comment(p, "TYPE", tide_slice_str(type_text(type))) || !put_comment(p, "UNIT", unit))
        return false;
    w = tide_wire_of(message);
    while (next_field(&w, &f))
        if (f.tag == BYTES(4) && !put_metric(p, f.bytes))
            return false;
    return true;
}

enum tide_err tide_metric_families_print(struct tide_slice messages, size_t bytes_max,
                                         struct tide_buf *out, const char **why)
{
    struct printer p = {.out = out, .end = out->len + bytes_max};
    struct tide_wire w = tide_wire_of(messages);
    struct tide_slice message;
    bool ok = true;

    while (ok && w.at != w.end) {
        ok = tide_wire_bytes(&w, &message);
        if (ok)
            ok = put_family(&p, message);
    }
    tide_buf_deinit(&p.labels);
    *why = w.why != NULL ? w.why : p.why;
    if (*why != NULL)
        return TIDE_ERR_CORRUPT;
    return p.too_large ? TIDE_ERR_TOO_LARGE : tide_buf_ok(out);
}

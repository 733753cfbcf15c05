#include "metric_family_private.h"

#include "tide/base/assert.h"
#include "tide/base/number.h"
#include "tide/base/text.h"

#include <math.h>

/* A stream passes its text on when it has this size, which fits into the processor's cache. */
#define PIECE_BYTES ((size_t)256 << 10)

/* ---- Text ---- */

/* The state of a conversion. The first error ends it. */
struct printer {
    struct tide_buf *out;
    size_t end; /* The text must not go past it. */
    const char *why;
    bool too_large;
    struct tide_slice name;     /* Name of the family. */
    struct tide_buf labels;     /* Labels of the metric, each after a comma. */
    int64_t ts_ms;              /* 0: there is none. */
    struct tide_slice exemplar; /* The message for the next sample. */
    struct tide_buf exemplar_labels;
    const struct tide_native_histogram_sink *natives;
    struct tide__native_side sides[2];
    size_t dropped_count; /* Histograms that have lost all their buckets, for lack of `natives`. */
    bool is_gauge_histogram;
    const struct tide_family_text_sink *sink; /* NULL: all text stays in `out`. */
    size_t metric_bytes_max;                  /* With a sink. */
    enum tide_err err; /* Native histograms and the sink report their errors here. */
};

static bool add_label(struct printer *p, struct tide_slice message, struct tide_buf *out)
{
    struct tide_wire w = tide_wire_of(message);
    struct tide_slice name = {NULL, 0}, value = {NULL, 0};
    struct field f = {0};

    while (next_field(&w, &f)) {
        if (f.tag == BYTES(1))
            name = f.bytes;
        else if (f.tag == BYTES(2))
            value = f.bytes;
    }
    tide_buf_str(out, ",\"");
    tide_buf_escaped(out, name);
    tide_buf_str(out, "\"=\"");
    tide_buf_escaped(out, value);
    tide_buf_byte(out, '"');
    p->why = w.why;
    return w.why == NULL;
}

/* Sets the exemplar of an item. It has none if the message has no labels. */
static bool read_exemplar(struct printer *p, struct tide_slice message,
                          struct tide_exposition_item *out)
{
    struct tide_buf *labels = &p->exemplar_labels;
    struct tide_wire w = tide_wire_of(message), time = {0};
    struct field f = {0};
    double seconds = 0;

    labels->len = 0;
    while (next_field(&w, &f)) {
        if (f.tag == BYTES(1) && !add_label(p, f.bytes, labels))
            return false;
        if (f.tag == DOUBLE(2))
            out->exemplar_bits = f.bits;
        else if (f.tag == BYTES(3))
            time = tide_wire_of(f.bytes);
    }
    out->exemplar_has_time = time.at != time.end;
    while (next_field(&time, &f))
        if (f.tag == NUMBER(1) || f.tag == NUMBER(2))
            seconds +=
                f.tag == NUMBER(1) ? (double)(int64_t)f.bits : floor((double)f.bits / 1e6) / 1000;
    out->exemplar_ts_ms = tide_seconds_to_ms(seconds);
    if (labels->len > 0) {
        labels->ptr[0] = '{';
        tide_buf_byte(labels, '}');
        out->exemplar = tide_buf_view(labels);
    }
    p->out->failed |= labels->failed;
    p->why = w.why != NULL ? w.why : time.why;
    return p->why == NULL;
}

static bool put_exemplar(struct printer *p)
{
    struct tide_exposition_item item = {.is_metadata = false};

    if (!read_exemplar(p, p->exemplar, &item))
        return false;
    p->exemplar.len = 0;
    if (item.exemplar.len == 0)
        return true;
    tide_buf_str(p->out, " # ");
    tide_buf_slice(p->out, item.exemplar);
    tide_buf_byte(p->out, ' ');
    tide_buf_number(p->out, tide_value(item.exemplar_bits), tide_number_format_g);
    if (item.exemplar_has_time)
        tide_buf_printf(p->out, " %lld", (long long)item.exemplar_ts_ms);
    return true;
}

/* Writes the name and the labels, without the closing brace. */
static void put_series(struct printer *p, const char *suffix)
{
    tide_buf_str(p->out, "{\"");
    tide_buf_escaped(p->out, p->name);
    tide_buf_str(p->out, suffix);
    tide_buf_byte(p->out, '"');
    tide_buf_slice(p->out, tide_buf_view(&p->labels));
    p->out->failed |= p->labels.failed;
}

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

    put_series(p, suffix);
    if (label != NULL) {
        tide_buf_printf(out, ",%s=\"", label);
        tide_buf_number(out, label_value, tide_number_format_g);
        tide_buf_byte(out, '"');
    }
    tide_buf_str(out, "} ");
    tide_buf_number(out, value, tide_number_format_g);
    /* The reader takes a small integer for seconds, and refuses a huge one. */
    if (p->ts_ms > INT32_MAX && p->ts_ms <= TIDE_TIME_MS_MAX)
        tide_buf_printf(out, " %lld", (long long)p->ts_ms);
    else if (p->ts_ms != 0)
        tide_buf_printf(out, " %.3f", (double)p->ts_ms / 1000);
    if (p->exemplar.len > 0 && !put_exemplar(p))
        return false;
    tide_buf_byte(out, '\n');
    return !is_too_large(p);
}

/* ---- Values ---- */

/* Writes the value of a counter, a gauge or an untyped metric. */
static bool put_value(struct printer *p, struct tide_slice message)
{
    struct tide_wire w = tide_wire_of(message);
    struct field f = {0};
    double value = 0;

    while (next_field(&w, &f)) {
        if (f.tag == DOUBLE(1))
            value = tide_value(f.bits);
        else if (f.tag == BYTES(2))
            p->exemplar = f.bytes;
    }
    p->why = w.why;
    return w.why == NULL && put_sample(p, "", NULL, 0, value);
}

/* Writes a quantile of a summary, or a bucket of a histogram. Returns false after an error. */
static bool put_part(struct printer *p, struct tide_slice message, bool is_bucket, double *bound)
{
    struct tide_wire w = tide_wire_of(message);
    struct field f = {0};
    double first = 0, second = 0, count = 0;

    while (next_field(&w, &f)) {
        if (f.tag == DOUBLE(1))
            first = tide_value(f.bits);
        else if (f.tag == DOUBLE(2))
            second = tide_value(f.bits);
        else if (f.tag == BYTES(3))
            p->exemplar = f.bytes;
        else if (f.tag == NUMBER(1) || (f.tag == DOUBLE(4) && tide_value(f.bits) > 0))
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
    struct field f = {0};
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

/* Passes on the exemplars of a native histogram, or else those of its classic buckets. */
static void pass_exemplars(struct printer *p, struct tide_slice message,
                           const struct tide_exposition_item *series)
{
    struct tide_wire w = tide_wire_of(message), probe = w;
    const bool has_own = tide_wire_seek(&probe, 16);

    for (struct tide_slice part = {0};
         p->err == TIDE_OK && p->why == NULL && tide_wire_next(&w, has_own ? 16 : 3, &part);) {
        struct tide_wire bucket = tide_wire_of(part);
        struct tide_exposition_item item = *series;

        if ((has_own || tide_wire_next(&bucket, 3, &part)) && read_exemplar(p, part, &item) &&
            item.exemplar.len > 0 && item.exemplar_has_time)
            p->err = p->natives->take(p->natives->context, &item, NULL);
    }
}

static bool put_histogram(struct printer *p, struct tide_slice message)
{
    struct tide_exposition_item item = {.ts_ms = p->ts_ms, .has_time = p->ts_ms != 0};
    struct tide_wire buckets = tide_wire_of(message);
    struct tide_histogram h;
    const size_t start = p->out->len;
    const enum tide_err err =
        p->natives == NULL ||
                (p->natives->skips_classic && !tide__family_histogram_is_only_native(message))
            ? TIDE_END
            : tide__family_histogram_read(message, p->sides, &h, &p->why);

    if (p->natives == NULL && tide__family_histogram_is_only_native(message))
        p->dropped_count++;
    if (p->natives == NULL || err == TIDE_END)
        return put_distribution(p, message, true);
    put_series(p, "");
    tide_buf_byte(p->out, '}');
    item.series = tide_slice_from(tide_buf_view(p->out), start);
    h.reset = p->is_gauge_histogram ? TIDE_RESET_GAUGE : TIDE_RESET_UNKNOWN;
    p->err = err != TIDE_OK ? err : tide_buf_ok(p->out);
    if (p->err != TIDE_OK || is_too_large(p))
        return false;
    p->err = p->natives->take(p->natives->context, &item, &h);
    pass_exemplars(p, message, &item);
    p->out->len = start;
    p->end -= item.series.len;    /* It still counts as work. */
    TIDE_ASSERT(p->end >= start); /* The series was within the limit. */
    return p->err == TIDE_OK && p->why == NULL &&
           (!p->natives->keeps_classic || !tide_wire_seek(&buckets, 3) ||
            put_distribution(p, message, true));
}

/* ---- Metrics ---- */

/* Writes a metric: first its labels are read, then its value. */
static bool put_metric(struct printer *p, struct tide_slice message)
{
    struct tide_wire w = tide_wire_of(message);
    struct field f = {0};

    tide_buf_reset(&p->labels);
    p->ts_ms = 0;
    while (next_field(&w, &f)) {
        if (f.tag == BYTES(1) && !add_label(p, f.bytes, &p->labels))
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
        if ((f.tag == BYTES(4) && !put_distribution(p, f.bytes, false)) ||
            (f.tag == BYTES(7) && !put_histogram(p, f.bytes)))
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

/* Is called between metrics. Passes the text on if there is a sink and at least bytes_min of it.
 * Returns false after an error. */
static bool pass_text(struct printer *p, size_t bytes_min)
{
    if (p->sink == NULL)
        return true;
    p->err = tide_buf_ok(p->out);
    if (p->err == TIDE_OK && p->out->len >= bytes_min) {
        p->err = p->sink->take(p->sink->context, tide_buf_view(p->out));
        p->out->len = 0;
    }
    p->end = p->out->len + p->metric_bytes_max;
    return p->err == TIDE_OK;
}

static bool put_family(struct printer *p, struct tide_slice message)
{
    struct tide_wire w = tide_wire_of(message);
    struct tide_slice help = {NULL, 0}, unit = {NULL, 0};
    uint64_t type = 0; /* A counter, if the message does not say it. */
    struct field f = {0};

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
    p->is_gauge_histogram = type == 5;
    if (w.why != NULL || !put_comment(p, "HELP", help) ||
        !put_comment(p, "TYPE", tide_slice_str(type_text(type))) || !put_comment(p, "UNIT", unit))
        return false;
    w = tide_wire_of(message);
    while (next_field(&w, &f))
        if (f.tag == BYTES(4) && (!put_metric(p, f.bytes) || !pass_text(p, PIECE_BYTES)))
            return false;
    return true;
}

/* Converts all messages, and frees the printer's memory. */
static enum tide_err print(struct printer *p, struct tide_slice messages, const char **why)
{
    struct tide_wire w = tide_wire_of(messages);
    struct tide_slice message;
    bool ok = true;

    while (ok && w.at != w.end)
        ok = tide_wire_bytes(&w, &message) && put_family(p, message) && pass_text(p, PIECE_BYTES);
    if (ok)
        pass_text(p, 1);
    tide_buf_deinit(&p->labels);
    tide_buf_deinit(&p->exemplar_labels);
    for (size_t i = 0; i < 2; i++) {
        tide_buf_deinit(&p->sides[i].spans);
        tide_buf_deinit(&p->sides[i].counts);
    }
    *why = w.why != NULL ? w.why : p->why;
    if (*why != NULL)
        return TIDE_ERR_CORRUPT;
    if (p->err != TIDE_OK)
        return p->err;
    return p->too_large ? TIDE_ERR_TOO_LARGE : tide_buf_ok(p->out);
}

enum tide_err tide_metric_families_print(struct tide_slice messages, size_t bytes_max,
                                         const struct tide_native_histogram_sink *natives,
                                         struct tide_buf *out, size_t *dropped_count,
                                         const char **why)
{
    struct printer p = {.out = out, .end = out->len + bytes_max, .natives = natives};
    const enum tide_err err = print(&p, messages, why);

    if (dropped_count != NULL)
        *dropped_count = p.dropped_count;
    return err;
}

enum tide_err tide_metric_families_stream(struct tide_slice messages, size_t bytes_max,
                                          const struct tide_native_histogram_sink *natives,
                                          const struct tide_family_text_sink *text,
                                          const char **why)
{
    struct printer p = {.out = text->buffer,
                        .end = bytes_max,
                        .natives = natives,
                        .sink = text,
                        .metric_bytes_max = bytes_max};

    tide_buf_reset(text->buffer);
    return print(&p, messages, why);
}

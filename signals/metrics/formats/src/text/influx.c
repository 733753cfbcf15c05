#include "tide/formats/influx.h"

#include "scan_private.h"
#include "tide/base/ascii.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/base/text.h"

#define NS_PER_MS 1000000
/* A malformed point costs only its first line, so what it has read beyond that is read again. After
 * this many such points, texts must end in their line. Otherwise the time would be quadratic. */
#define OVERRUNS_MAX 16u
#define INVALID_VALUE "a field value is not a float64, a boolean or a quoted string"

/* ---- Lines ---- */

static bool ends_line(struct tide_slice text, size_t i)
{
    return i == text.len || text.ptr[i] == '\n' ||
           (text.ptr[i] == '\r' && (i + 1 == text.len || text.ptr[i + 1] == '\n'));
}

/* Returns the index of the first of two bytes that has no backslash before it, or of the end of the
 * line. */
static size_t find(struct tide_slice text, char a, char b)
{
    size_t i = 0;

    while (!ends_line(text, i) && text.ptr[i] != (uint8_t)a && text.ptr[i] != (uint8_t)b)
        i += text.ptr[i] == '\\' && !ends_line(text, i + 1) ? 2 : 1;
    return i;
}

/* Returns the length of a value: up to the next comma or blank outside of quotation marks. */
static size_t value_len(struct tide_slice text)
{
    size_t i;

    if (text.len == 0 || text.ptr[0] != '"')
        return find(text, ',', ' ');
    for (i = 1; i < text.len && text.ptr[i] != '"'; i++)
        if (text.ptr[i] == '\\')
            i++;
    return i < text.len ? i + 1 : 0;
}

static bool is_integer(struct tide_slice text)
{
    const size_t sign = text.len > 0 && text.ptr[0] == '-';

    for (size_t i = sign; i < text.len; i++)
        if (text.ptr[i] < '0' || text.ptr[i] > '9')
            return false;
    return text.len > sign;
}

/* Reads a value. Returns false if it is malformed. *is_number is false for a text. */
static bool read_value(struct tide_slice text, uint64_t *bits, bool *is_number)
{
    static const char *const words[] = {"f", "F", "false", "False", "FALSE",
                                        "t", "T", "true",  "True",  "TRUE"};

    *is_number = text.len > 0 && text.ptr[0] != '"';
    if (!*is_number)
        return text.len > 0;
    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++)
        if (tide_slice_eq(text, tide_slice_str(words[i]))) {
            *bits = tide_value_bits(i < 5 ? 0 : 1);
            return true;
        }
    if (text.ptr[text.len - 1] == 'i' || text.ptr[text.len - 1] == 'u') {
        text.len--;
        if (!is_integer(text))
            return false;
    }
    return tide__read_number(text, bits);
}

/* Reads the fields of a point and the blank after them. Returns what is wrong, or NULL. */
static const char *read_fields(struct tide_influx *in, struct tide_slice *rest, enum tide_err *err)
{
    for (;;) {
        const size_t name_len = find(*rest, '=', ' ');
        struct tide_influx_field field = {.name = {rest->ptr, name_len}};
        struct tide_slice value;
        bool is_number;

        if (name_len == 0 || name_len == rest->len || rest->ptr[name_len] != '=')
            return "a field has no name, or no =";
        *rest = tide_slice_from(*rest, name_len + 1);
        value = tide__cut(rest, value_len(*rest));
        if (!read_value(value, &field.bits, &is_number)) {
            in->invalid_count++;
        } else if (!is_number) {
            in->string_count++;
        } else {
            *err = tide_mem_grow((void **)&in->fields, &in->field_capacity, in->field_count + 1,
                                 sizeof(*in->fields));
            if (*err != TIDE_OK)
                return "out of memory";
            in->fields[in->field_count++] = field;
        }
        if (rest->len == 0 || rest->ptr[0] != ',')
            return ends_line(*rest, 0) || tide_is_blank(rest->ptr[0])
                       ? NULL
                       : "unexpected text after a field value";
        *rest = tide_slice_from(*rest, 1);
    }
}

/* Sets the time of the point from its timestamp. Returns false if it is out of range. */
static bool read_time(struct tide_influx *in, struct tide_slice text)
{
    const int64_t unit_ns = in->unit_ns;
    int64_t units;

    if (!tide_number_parse_i64(text, &units))
        return false;
    if (unit_ns < NS_PER_MS) {
        const int64_t per_ms = NS_PER_MS / unit_ns;

        in->ts_ms = units / per_ms - (units % per_ms < 0);
        in->fraction_ns = (uint32_t)((units % per_ms + per_ms) % per_ms * unit_ns);
        return true;
    }
    if (units > TIDE_TIME_MS_MAX / (unit_ns / NS_PER_MS) ||
        units < -TIDE_TIME_MS_MAX / (unit_ns / NS_PER_MS))
        return false;
    in->ts_ms = units * (unit_ns / NS_PER_MS);
    return true;
}

/* Reads one point. A text in quotation marks may contain line ends, so *text begins with the line
 * and continues after it; it is advanced past what was read. Returns what is wrong, or NULL. */
static const char *read_point(struct tide_influx *in, struct tide_slice *text, enum tide_err *err)
{
    struct tide_slice line = *text, time;
    const size_t series_len = find(line, ' ', ' ');
    const char *why;

    if (ends_line(line, series_len))
        return "there are no fields";
    in->series = tide__cut(&line, series_len);
    while (line.len > 0 && tide_is_blank(line.ptr[0]))
        line = tide_slice_from(line, 1);
    why = read_fields(in, &line, err);
    *text = line;
    if (why != NULL)
        return why;
    time = tide_slice_trim(tide__cut_line(text));
    in->has_time = time.len > 0;
    return !in->has_time || read_time(in, time)
               ? NULL
               : "the timestamp is not an integer, or out of range";
}

static uint32_t line_ends(struct tide_slice text)
{
    uint32_t count = 0;

    for (size_t i = 0; i < text.len; i++)
        count += text.ptr[i] == '\n';
    return count;
}

enum tide_err tide_influx_next(struct tide_influx *in, const char **why)
{
    if (in->line == 0 && (*why = tide__begin_text(&in->rest)) != NULL) {
        in->line++;
        return TIDE_ERR_INVALID;
    }
    while (in->rest.len > 0) {
        struct tide_slice after = in->rest, text = in->rest;
        const struct tide_slice line = tide_slice_trim(tide__cut_line(&after));
        const bool is_confined = in->overruns == OVERRUNS_MAX;
        enum tide_err err = TIDE_OK;
        bool is_point, has_several_lines;

        in->line++;
        in->rest = after;
        if (line.len == 0 || line.ptr[0] == '#')
            continue;
        text = (struct tide_slice){line.ptr, text.len - (size_t)(line.ptr - text.ptr)};
        text.len -= is_confined ? after.len : 0;
        in->field_count = in->invalid_count = in->string_count = 0;
        in->fraction_ns = 0;
        *why = read_point(in, &text, &err);
        if (err != TIDE_OK)
            return err;
        is_point = *why == NULL && (in->invalid_count == 0 || in->field_count > 0);
        if (in->invalid_count > 0)
            *why = INVALID_VALUE;
        has_several_lines = !is_confined && text.len < after.len;
        if (!is_point) {
            in->overruns += has_several_lines;
            return TIDE_ERR_INVALID;
        }
        if (has_several_lines) {
            in->line += line_ends((struct tide_slice){after.ptr, after.len - text.len});
            in->rest = text;
        }
        return TIDE_OK;
    }
    return TIDE_END;
}

void tide_influx_deinit(struct tide_influx *in)
{
    tide_mem_free(in->fields);
    *in = (struct tide_influx){.unit_ns = in->unit_ns};
}

/* ---- Labels ---- */

/* Appends text without the backslashes before commas, blanks and equals signs. to has room. */
static size_t unescape(struct tide_slice text, uint8_t *to)
{
    size_t len = 0;

    for (size_t i = 0; i < text.len; i++) {
        const uint8_t next = i + 1 < text.len ? text.ptr[i + 1] : 0;

        i += text.ptr[i] == '\\' && (next == ',' || next == ' ' || next == '=');
        to[len++] = text.ptr[i];
    }
    return len;
}

/* Returns text without its escapes, in arena if it has some. ptr is NULL if there is no memory. */
static struct tide_slice plain(struct tide_slice text, struct tide_arena *arena)
{
    uint8_t *to;

    if (text.len == 0)
        return TIDE_SLICE("");
    if (memchr(text.ptr, '\\', text.len) == NULL)
        return text;
    to = tide_arena_alloc(arena, text.len);
    return (struct tide_slice){to, to == NULL ? 0 : unescape(text, to)};
}

/* Returns MEASUREMENT_FIELD. ptr is NULL if there is no memory. */
static struct tide_slice metric_name(struct tide_slice measurement, struct tide_slice field,
                                     struct tide_arena *arena)
{
    uint8_t *to = tide_arena_alloc(arena, measurement.len + 1 + field.len);
    size_t len;

    if (to == NULL)
        return (struct tide_slice){NULL, 0};
    len = unescape(measurement, to);
    to[len++] = '_';
    return (struct tide_slice){to, len + unescape(field, to + len)};
}

enum tide_err tide_influx_labels(struct tide_slice series, struct tide_slice field,
                                 struct tide_arena *arena, struct tide_label *pairs,
                                 size_t pairs_max, size_t *count, const char **why)
{
    size_t len = find(series, ',', ',');
    struct tide_slice metric;

    *why = len == 0 ? "there is no measurement" : pairs_max == 0 ? TIDE__TOO_MANY : NULL;
    if (*why != NULL)
        return TIDE_ERR_INVALID;
    metric = metric_name(tide__cut(&series, len), field, arena);
    if (metric.ptr == NULL)
        return TIDE_ERR_NO_MEMORY;
    pairs[0] = (struct tide_label){TIDE_SLICE(TIDE_LABEL_METRIC), metric};
    *count = 1;
    while (series.len > 0) {
        struct tide_label *pair = &pairs[*count];

        series = tide_slice_from(series, 1); /* The comma. */
        len = find(series, '=', ',');
        *why = len == 0 || len == series.len || series.ptr[len] != '='
                   ? "a tag has no name, or no ="
               : *count == pairs_max ? TIDE__TOO_MANY
                                     : NULL;
        if (*why != NULL)
            return TIDE_ERR_INVALID;
        ++*count;
        pair->name = plain(tide__cut(&series, len), arena);
        series = tide_slice_from(series, 1);
        pair->value = plain(tide__cut(&series, find(series, ',', ',')), arena);
        if (pair->name.ptr == NULL || pair->value.ptr == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    return TIDE_OK;
}

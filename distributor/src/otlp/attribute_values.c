#include "attribute_values_private.h"

#include "tide/base/base64.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/codec/json.h"
#include "tide/model/sample.h"

#include <math.h>

/* Maximum number of lists and maps within each other. */
#define DEPTH_MAX 16u
#define TOO_LONG "its value is too long"

/* Fields of AnyValue. */
enum { STRING = 1, BOOL = 2, INT = 3, DOUBLE = 4, LIST = 5, MAP = 6, BYTES = 7 };

/* The value that stands in an AnyValue record. */
struct any {
    uint32_t field; /* 0: it is empty. */
    struct tide_slice bytes;
    uint64_t number;
};

struct writer {
    struct tide_json json;
    size_t bytes_max;
    const char *fault;
};

/* Reads an AnyValue. Returns NULL, or what is wrong with it. */
static const char *read_any(struct tide_slice record, struct any *out)
{
    struct tide_wire m = tide_wire_of(record);

    *out = (struct any){0};
    while (m.at < m.end) {
        uint32_t tag;
        bool ok = tide_wire_tag(&m, &tag);

        if (!ok)
            return m.why;
        switch (tag) {
        case TIDE_WIRE_TAG(STRING, TIDE_WIRE_BYTES):
        case TIDE_WIRE_TAG(LIST, TIDE_WIRE_BYTES):
        case TIDE_WIRE_TAG(MAP, TIDE_WIRE_BYTES):
        case TIDE_WIRE_TAG(BYTES, TIDE_WIRE_BYTES):
            ok = tide_wire_bytes(&m, &out->bytes);
            break;
        case TIDE_WIRE_TAG(BOOL, TIDE_WIRE_VARINT):
        case TIDE_WIRE_TAG(INT, TIDE_WIRE_VARINT):
            ok = tide_wire_uvarint(&m, &out->number);
            break;
        case TIDE_WIRE_TAG(DOUBLE, TIDE_WIRE_64):
            ok = tide_wire_fixed64(&m, &out->number);
            break;
        default:
            ok = tide_wire_other(&m, tag, BYTES);
            tag = TIDE_WIRE_TAG(out->field, 0);
        }
        if (!ok)
            return m.why;
        out->field = TIDE_WIRE_FIELD(tag);
    }
    return NULL;
}

/* ---- Scalars ---- */

/* Appends a number as JavaScript writes it. */
static void add_double(uint64_t bits, struct tide_buf *out)
{
    char text[TIDE_NUMBER_TEXT_MAX];
    double v;
    size_t len;

    memcpy(&v, &bits, sizeof(v));
    if (isinf(v)) {
        tide_buf_str(out, v < 0 ? "-Infinity" : "Infinity");
        return;
    }
    len = tide_number_format_api(v, text);
    if (len > 4 && text[len - 4] == 'e' && text[len - 2] == '0') { /* 1e-07 is 1e-7. */
        text[len - 2] = text[len - 1];
        len--;
    }
    tide_buf_add(out, text, len);
}

/* Appends anything but lists and maps, without quotes. */
static void add_scalar(const struct any *any, struct tide_buf *out)
{
    switch (any->field) {
    case BOOL:
        tide_buf_str(out, any->number != 0 ? "true" : "false");
        break;
    case INT:
        tide_buf_printf(out, "%lld", (long long)any->number);
        break;
    case DOUBLE:
        add_double(any->number, out);
        break;
    case BYTES:
        tide_base64_encode(any->bytes, out);
        break;
    default:
        tide_buf_slice(out, any->bytes);
    }
}

/* ---- Lists and maps ---- */

struct entry {
    struct tide_slice key;
    struct tide_slice value;
    size_t place;
};

static int by_key(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;
    const int order = tide_slice_cmp(x->key, y->key);

    return order != 0 ? order : (x->place > y->place) - (x->place < y->place);
}

static void write_value(struct writer *w, struct tide_slice record);

static void write_list(struct writer *w, struct tide_slice list)
{
    struct tide_wire m = tide_wire_of(list);

    tide_json_array_begin(&w->json);
    for (struct tide_slice record; w->fault == NULL && tide_wire_next(&m, 1, &record);)
        write_value(w, record);
    if (m.why != NULL)
        w->fault = m.why;
    tide_json_array_end(&w->json);
}

/* Reads the entries of a map. Each takes at least 6 bytes of text, so more than bytes_max of them
 * would be too long anyhow. */
static size_t read_map(struct writer *w, struct tide_slice map, struct entry **entries)
{
    struct tide_wire m = tide_wire_of(map);
    size_t count = 0, capacity = 0;

    while (w->fault == NULL && tide_wire_seek(&m, 1)) {
        if (count >= w->bytes_max) {
            w->fault = TOO_LONG;
            break;
        }
        if (tide_mem_grow((void **)entries, &capacity, count + 1, sizeof(**entries)) != TIDE_OK) {
            w->json.out->failed = true;
            break;
        }
        if (!tide_wire_pair(&m, &(*entries)[count].key, &(*entries)[count].value))
            break;
        (*entries)[count].place = count;
        count++;
    }
    if (m.why != NULL)
        w->fault = m.why;
    return count;
}

static void write_map(struct writer *w, struct tide_slice map)
{
    struct entry *entries = NULL;
    const size_t count = read_map(w, map, &entries);

    tide_sort(entries, count, sizeof(*entries), by_key);
    tide_json_object_begin(&w->json);
    for (size_t i = 0; i < count && w->fault == NULL; i++) {
        if (i + 1 < count && tide_slice_eq(entries[i].key, entries[i + 1].key))
            continue; /* The last one counts. */
        tide_json_key(&w->json, entries[i].key);
        write_value(w, entries[i].value);
    }
    tide_json_object_end(&w->json);
    tide_mem_free(entries);
}

/* Writes a value into a list or a map. */
static void write_value(struct writer *w, struct tide_slice record)
{
    struct tide_buf text = {0};
    struct any any;
    const char *fault = read_any(record, &any);

    if (fault == NULL && w->json.depth > DEPTH_MAX)
        fault = "its value is nested too deeply";
    if (fault == NULL && w->json.out->len > w->bytes_max)
        fault = TOO_LONG;
    if (fault != NULL) {
        w->fault = fault;
        tide_json_null(&w->json); /* The writer expects a value after a key. */
        return;
    }
    if (any.field == LIST) {
        write_list(w, any.bytes);
    } else if (any.field == MAP) {
        write_map(w, any.bytes);
    } else if (any.field == STRING) {
        tide_json_string(&w->json, any.bytes);
    } else if (any.field == 0) {
        tide_json_null(&w->json);
    } else {
        add_scalar(&any, &text);
        /* JSON has no numbers for NaN and the infinities. */
        if (any.field == BYTES || (any.field == DOUBLE && !isfinite(tide_value(any.number))))
            tide_json_string(&w->json, tide_buf_view(&text));
        else
            tide_json_raw(&w->json, tide_buf_view(&text));
        if (text.failed)
            w->json.out->failed = true;
        tide_buf_deinit(&text);
    }
}

enum tide_err tide__otlp_value(struct tide_slice record, size_t bytes_max, struct tide_arena *arena,
                               struct tide_slice *out, const char **why)
{
    struct tide_buf text = {0};
    struct writer w = {.json = tide_json(&text), .bytes_max = bytes_max};
    struct any any;

    w.fault = read_any(record, &any);
    if (w.fault == NULL && any.field != LIST && any.field != MAP && any.bytes.len > bytes_max)
        w.fault = TOO_LONG;
    if (w.fault == NULL && (any.field == STRING || any.field == 0)) {
        *out = any.bytes;
        return TIDE_OK;
    }
    if (w.fault == NULL && (any.field == LIST || any.field == MAP))
        write_value(&w, record);
    else if (w.fault == NULL)
        add_scalar(&any, &text);
    *out = tide_arena_copy(arena, tide_buf_view(&text));
    *why = w.fault;
    if (text.failed || (text.len > 0 && out->ptr == NULL)) {
        tide_buf_deinit(&text);
        return TIDE_ERR_NO_MEMORY;
    }
    tide_buf_deinit(&text);
    return w.fault == NULL ? TIDE_OK : TIDE_ERR_INVALID;
}

/* Writes the text of a translation, and keeps its first failure. */
#include "translation_private.h"

#include "tide/base/assert.h"
#include "tide/base/number.h"

/* No field that is copied is nested deeper than a list of objects with lists. */
#define COPY_DEPTH_MAX 4
/* A pattern of ten bytes can need a hundred thousand instructions, so the limit of the text does
 * not cover them. Compiling this many takes up to half a second, during which other objects wait.
 */
#define REGEX_INSTRUCTIONS_MAX 500000u

/* ---- Failures ---- */

void tide__translation_fail(struct tide__translation *t, enum tide_err err, const char *message)
{
    TIDE_ASSERT(err != TIDE_OK);
    if (t->err != TIDE_OK)
        return;
    t->err = err;
    tide_diag_set(&t->why, "%s%s", t->where, message);
}

const char *tide__translation_checked(struct tide__translation *t, const char *text)
{
    if (text != NULL)
        return text;
    /* This replaces any other failure, which may only be due to a text that is missing. */
    t->err = TIDE_ERR_NO_MEMORY;
    return "";
}

bool tide__translation_has_room(struct tide__translation *t)
{
    if (t->text.len <= TIDE__TRANSLATION_BYTES_MAX)
        return true;
    TIDE__REJECT(t, "its configuration would have more than %zu MiB",
                 TIDE__TRANSLATION_BYTES_MAX >> 20);
    return false;
}

void tide__translation_count_regex(struct tide__translation *t, const struct tide_regex *regex)
{
    t->regex_instructions += tide_regex_instructions(regex);
    if (t->regex_instructions > REGEX_INSTRUCTIONS_MAX)
        TIDE__REJECT(t, "its regular expressions are too large in total");
}

/* ---- Texts ---- */

struct origin {
    size_t begin, end; /* Offsets in the text. */
    const struct tide_json_value *value;
};

void tide__note_origin(struct tide__translation *t, size_t begin,
                       const struct tide_json_value *value)
{
    const struct origin origin = {begin, t->text.len, value};

    if (t->search != NULL && t->search->texts_before == 0)
        tide_buf_add(&t->search->origins, &origin, sizeof(origin));
}

/* Ends the search with the innermost value at an offset, which is the one that was noted first. */
static void end_search(struct tide__translation *t, size_t offset)
{
    struct tide__origin_search *search = t->search;
    const struct origin *origins = (const struct origin *)(void *)search->origins.ptr;

    for (size_t i = 0; search->found == NULL && i < search->origins.len / sizeof(*origins); i++)
        if (origins[i].begin <= offset && offset < origins[i].end)
            search->found = origins[i].value;
    t->search = NULL;
}

/* JSON allows the control characters from U+007F to U+009F in a string. YAML rejects them, or takes
 * U+0085 for the end of a line. So they are escaped here. */
void tide__translation_take(struct tide__translation *t, struct tide_buf *out)
{
    const struct tide_slice text = tide_buf_view(&t->text);
    size_t columns = 0; /* The characters that have been appended. */

    TIDE_ASSERT(t->json.depth == 0);
    for (size_t i = 0; i < text.len; i++) {
        const bool is_c1 = text.ptr[i] == 0xc2 && i + 1 < text.len && text.ptr[i + 1] < 0xa0;

        if (is_c1)
            i++; /* The second byte equals the code point. */
        if (is_c1 || text.ptr[i] == 0x7f) {
            tide_buf_printf(out, "\\u%04x", text.ptr[i]);
            columns += strlen("\\u0000");
        } else {
            tide_buf_byte(out, text.ptr[i]);
            columns += (text.ptr[i] & 0xc0) != 0x80; /* It does not continue a character. */
        }
        if (t->search != NULL && t->search->texts_before == 0 && columns >= t->search->column)
            end_search(t, i);
    }
    if (t->search != NULL && t->search->texts_before-- == 0)
        t->search = NULL;
    out->failed |= t->text.failed;
    tide_buf_reset(&t->text);
    t->json = tide_json(&t->text);
}

/* ---- Values ---- */

const char *tide__string_at(struct tide__translation *t, const struct tide_json_value *value,
                            const char *path)
{
    const int64_t integer = tide__field_integer(value, path);
    const struct tide_slice text = tide__field_text(value, path);

    if (integer != 0)
        return TIDE__FORMAT(t, "%lld", (long long)integer);
    return text.len == 0 ? "" : TIDE__FORMAT(t, "%.*s", TIDE_SLICE_ARGS(text));
}

static void write_nested(struct tide__translation *t, const struct tide_json_value *value,
                         unsigned depth)
{
    const size_t begin = t->text.len;

    if (depth > COPY_DEPTH_MAX) {
        TIDE__REJECT(t, "a value is nested too deeply");
        tide_json_null(&t->json);
        return;
    }
    switch (value->type) {
    case TIDE_JSON_NULL:
        tide_json_null(&t->json);
        break;
    case TIDE_JSON_BOOL:
        tide_json_bool(&t->json, value->as.boolean);
        break;
    case TIDE_JSON_INTEGER:
        tide_json_i64(&t->json, value->as.integer);
        break;
    case TIDE_JSON_REAL:
        tide_json_number(&t->json, value->as.real);
        break;
    case TIDE_JSON_STRING:
        tide_json_string(&t->json, value->as.text);
        break;
    case TIDE_JSON_ARRAY:
        tide_json_array_begin(&t->json);
        TIDE_JSON_EACH_ITEM (item, value)
            write_nested(t, item, depth + 1);
        tide_json_array_end(&t->json);
        break;
    case TIDE_JSON_OBJECT:
        tide_json_object_begin(&t->json);
        TIDE_JSON_EACH_KEY (key, value) {
            tide_json_key(&t->json, key->as.text);
            write_nested(t, key + 1, depth + 1);
        }
        tide_json_object_end(&t->json);
        break;
    }
    tide__note_origin(t, begin, value);
}

void tide__write_value(struct tide__translation *t, const struct tide_json_value *value)
{
    write_nested(t, value, 0);
}

static void write_lower_case(struct tide__translation *t, struct tide_slice text)
{
    struct tide_buf lower = {0};

    for (size_t i = 0; i < text.len; i++) {
        const bool is_upper = text.ptr[i] >= 'A' && text.ptr[i] <= 'Z';

        tide_buf_byte(&lower, is_upper ? (uint8_t)(text.ptr[i] - 'A' + 'a') : text.ptr[i]);
    }
    tide_json_string(&t->json, tide_buf_view(&lower));
    t->text.failed |= lower.failed;
    tide_buf_deinit(&lower);
}

int64_t tide__interval_ms_min(const struct tide_json_value *settings, enum tide__kind kind)
{
    const char *field = kind == TIDE__PROMETHEUS_RULE ? "enforcedMinEvaluationInterval"
                                                      : "enforcedMinScrapeInterval";
    int64_t ms = 0;

    return tide_duration_parse(tide__field_text(settings, field), &ms) ? ms : 0;
}

void tide__write_interval(struct tide__translation *t, struct tide_slice text)
{
    const int64_t ms_min = tide__interval_ms_min(t->in.settings, t->in.kind);
    int64_t ms = 0;

    if (tide_duration_parse(text, &ms) && ms < ms_min)
        tide_json_str(&t->json, TIDE__FORMAT(t, "%lldms", (long long)ms_min));
    else
        tide_json_string(&t->json, text);
}

static void write_converted(struct tide__translation *t, const struct tide_json_value *value,
                            enum tide__conversion conversion)
{
    const size_t begin = t->text.len;

    if (value->type == TIDE_JSON_STRING && conversion == TIDE__LOWER_CASE)
        write_lower_case(t, value->as.text);
    else if (value->type == TIDE_JSON_STRING && conversion == TIDE__INTERVAL)
        tide__write_interval(t, value->as.text);
    else
        tide__write_value(t, value);
    tide__note_origin(t, begin, value);
}

void tide__write_fields(struct tide__translation *t, const struct tide_json_value *from,
                        const struct tide__mapping *mappings)
{
    for (const struct tide__mapping *mapping = mappings; mapping->path != NULL; mapping++) {
        const struct tide_json_value *value = tide__field(from, mapping->path);

        if (value == NULL ||
            (mapping->conversion != TIDE__COPY_EMPTY && !tide__field_is_set(value, "")))
            continue;
        tide_json_key_str(&t->json, mapping->key);
        write_converted(t, value, mapping->conversion);
    }
}

void tide__write_field(struct tide__translation *t, const struct tide_json_value *from,
                       const char *path, const char *key)
{
    const struct tide__mapping mappings[] = {{path, key, TIDE__COPY}, {0}};

    tide__write_fields(t, from, mappings);
}

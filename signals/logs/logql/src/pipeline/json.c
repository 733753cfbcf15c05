/* The stages json and unpack. They read a line from the left and build no tree. As in Loki, numbers
 * stay as they were written, what comes before a mistake counts, and what is skipped or stands
 * behind the value is not checked. */
#include "pipeline_private.h"

#include "tide/base/ascii.h"
#include "tide/base/search.h"

#define JSON_ERROR TIDE_SLICE("JSONParserErr")
/* Objects in each other are read recursively. */
#define DEPTH_MAX 128

struct scanner {
    struct tide_logql_runner *runner;
    const uint8_t *at, *end;
    const char *error; /* After an error, `at` is at the end. */
};

enum type { INVALID, STRING, SCALAR, NIL, OBJECT, ARRAY };

/* ---- Scanning ---- */

static struct scanner scanner_of(struct tide_logql_runner *r)
{
    const struct tide_slice line = r->line.len == 0 ? TIDE_SLICE("") : r->line;

    return (struct scanner){r, line.ptr, line.ptr + line.len, NULL};
}

static bool fail(struct scanner *s, const char *error)
{
    if (s->error == NULL)
        s->error = s->at == s->end ? "the line ends too early" : error;
    s->at = s->end;
    return false;
}

/* Moves past white space. Returns the next byte, or 0 at the end. */
static inline uint8_t peek(struct scanner *s)
{
    while (s->at < s->end && tide_is_space(*s->at))
        s->at++;
    return s->at < s->end ? *s->at : 0;
}

static inline bool take(struct scanner *s, uint8_t c)
{
    const bool found = peek(s) == c;

    s->at += found;
    return found;
}

/* Reads a string behind its opening quote. */
static inline bool read_string(struct scanner *s, struct tide__string *out)
{
    const uint8_t *behind = tide__string_scan(s->at, s->end, out);

    if (behind == NULL)
        return fail(s, "a string is not closed");
    s->at = behind;
    return true;
}

/* Reads a value. Of an object or array, it reads only the opening bracket. */
static enum type read_value(struct scanner *s, struct tide__string *out)
{
    const uint8_t first = peek(s);

    *out = (struct tide__string){.text = {s->at, 0}, .is_ascii = true};
    if (first == '"' || first == '{' || first == '[') {
        s->at++;
        return first == '{'          ? OBJECT
               : first == '['        ? ARRAY
               : read_string(s, out) ? STRING
                                     : INVALID;
    }
    while (s->at < s->end && *s->at != ',' && *s->at != '}' && *s->at != ']' &&
           !tide_is_space(*s->at))
        s->at++;
    out->text.len = (size_t)(s->at - out->text.ptr);
    if (first == '-' || (first >= '0' && first <= '9') ||
        tide_slice_eq(out->text, TIDE_SLICE("true")) ||
        tide_slice_eq(out->text, TIDE_SLICE("false")))
        return SCALAR;
    if (tide_slice_eq(out->text, TIDE_SLICE("null")))
        return NIL;
    s->at = out->text.ptr;
    (void)fail(s, "a value is invalid");
    return INVALID;
}

/* Moves past the rest of a value that read_value() has begun. */
static void skip_rest(struct scanner *s, enum type type)
{
    struct tide__string unused;

    for (size_t open = type == OBJECT || type == ARRAY; open > 0;) {
        uint8_t c;

        if (s->at == s->end) {
            (void)fail(s, "");
            return;
        }
        c = *s->at++;
        if (c == '"')
            (void)read_string(s, &unused);
        else if (c == '{' || c == '[')
            open++;
        else if (c == '}' || c == ']')
            open--;
    }
}

/* Moves to the value of an object's next member. Returns false at its end. */
static inline bool next_member(struct scanner *s, bool is_first, struct tide_slice *key)
{
    const bool may_follow = is_first || take(s, ',');
    struct tide__string string;

    if (take(s, '}'))
        return false;
    if (!may_follow || !take(s, '"'))
        return fail(s, may_follow ? "a key is expected" : "a comma or a closing brace is expected");
    if (!read_string(s, &string))
        return false;
    *key = string.text;
    if (string.has_escapes && !tide__string_unescape(s->runner, &string, key))
        return fail(s, "a key has an invalid escape");
    return take(s, ':') || fail(s, "a colon is expected");
}

/* Returns the value for a label. It is empty if an escape is invalid. */
static struct tide_slice label_value(struct tide_logql_runner *r, const struct tide__string *string)
{
    struct tide_slice text;

    if (!tide__string_unescape(r, string, &text))
        return TIDE_SLICE("");
    return string->is_ascii ? text : tide__string_clean(r, text);
}

/* Returns whether fields that are not needed may be skipped, with the mistakes in them. */
static bool may_skip(const struct tide_logql_pipeline *p)
{
    return p->parsed_enough != SIZE_MAX;
}

/* ---- json without arguments ---- */

/* Returns whether the object with the runner's `name` must be read. */
static bool prefix_is_needed(const struct tide_logql_runner *r)
{
    const struct tide_logql_pipeline *p = r->pipeline;
    const struct tide_slice prefix = tide_buf_view(&r->name);
    size_t low = 0, high = p->needed_count;

    if (!may_skip(p))
        return true;
    TIDE_SEARCH(low, high, mid, tide_slice_cmp(p->needed[mid], prefix) < 0);
    return low < p->needed_count && tide_slice_starts(p->needed[low], prefix);
}

/* Makes labels of an object's members, behind its opening brace. Returns false if no more are
 * needed. */
static bool flatten(struct scanner *s, size_t depth)
{
    struct tide_logql_runner *r = s->runner;
    struct tide_slice key = {0};

    for (bool is_first = true; next_member(s, is_first, &key); is_first = false) {
        struct tide__string value;
        const enum type type = read_value(s, &value);
        const size_t prefix_len = r->name.len;

        if (type == STRING || type == SCALAR) {
            const struct tide_slice name = tide__name_of_key(r, key);

            if (name.len > 0)
                tide__set_extracted(r, name, label_value(r, &value), false);
            if (r->parsed_count >= r->pipeline->parsed_enough || r->err != TIDE_OK)
                return false;
            continue;
        }
        if (type == OBJECT)
            tide__append_key(r, key);
        if (type != OBJECT || !prefix_is_needed(r))
            skip_rest(s, type);
        else if (depth == DEPTH_MAX)
            return fail(s, "objects are nested too deeply");
        else if (!flatten(s, depth + 1))
            return false;
        r->name.len = prefix_len;
    }
    return true;
}

/* ---- json with arguments ---- */

/* Moves from the opening bracket of a value to the part that a step names. */
static bool follow(struct scanner *s, const struct tide__step *step)
{
    struct tide__string unused;
    struct tide_slice key = {0};

    if (step->index != SIZE_MAX) {
        if (!take(s, '['))
            return false;
        for (size_t i = 0; peek(s) != ']'; i++) {
            if (i == step->index)
                return true;
            skip_rest(s, read_value(s, &unused));
            if (!take(s, ','))
                break;
        }
        return false;
    }
    if (!take(s, '{'))
        return false;
    for (bool is_first = true; next_member(s, is_first, &key); is_first = false) {
        if (tide_slice_eq(key, step->key))
            return true;
        skip_rest(s, read_value(s, &unused));
    }
    return false;
}

/* Sets the label of one argument. An object or array is its text, and a missing value is empty. */
static void extract(struct tide_logql_runner *r, const struct tide_logql_param *param)
{
    struct scanner s = scanner_of(r);
    struct tide__string value;
    enum type type = INVALID;
    size_t steps = 0;

    while (steps < param->path->count && follow(&s, &param->path->steps[steps]))
        steps++;
    if (steps == param->path->count) {
        type = read_value(&s, &value);
        skip_rest(&s, type);
        if (s.error != NULL)
            tide__set_parser_error(r, JSON_ERROR, s.error);
    }
    if (type == INVALID || s.error != NULL) {
        if (tide__labels_get(&r->labels, param->name) == NULL)
            tide__set_label(r, param->name, TIDE_SLICE(""));
        return;
    }
    if (type != STRING && type != SCALAR)
        value.text.len = type == NIL ? 0 : (size_t)(s.at - value.text.ptr);
    tide__set_extracted(r, param->name, label_value(r, &value), true);
}

void tide__run_json(struct tide_logql_runner *r, const struct tide_logql_stage *stage)
{
    struct scanner s = scanner_of(r);
    const uint8_t first = peek(&s);

    if (stage->param_count > 0 && r->line.len == 0)
        return;
    if (first != '{' && (stage->param_count == 0 || (first != '[' && first != '"'))) {
        tide__set_parser_error(r, JSON_ERROR, "the line is not a JSON object");
        return;
    }
    for (size_t i = 0; i < stage->param_count && tide__runner_work(r, r->line.len); i++)
        if (!may_skip(r->pipeline) || tide__is_needed(r->pipeline, stage->params[i].name))
            extract(r, &stage->params[i]);
    if (stage->param_count > 0)
        return;
    s.at++;
    tide_buf_reset(&r->name);
    (void)flatten(&s, 0);
    if (s.error != NULL)
        tide__set_parser_error(r, JSON_ERROR, s.error);
}

/* ---- unpack ---- */

/* Reads the strings of a packed entry: its line if `line` is not NULL, or else its labels. */
static void read_packed(struct scanner *s, struct tide_slice *line)
{
    struct tide_logql_runner *r = s->runner;
    struct tide_slice key = {0};

    if (!take(s, '{'))
        (void)fail(s, "the line is not a JSON object");
    for (bool is_first = true; next_member(s, is_first, &key); is_first = false) {
        struct tide__string value;
        const enum type type = read_value(s, &value);
        const bool is_line = tide_slice_eq(key, TIDE_SLICE("_entry"));

        skip_rest(s, type);
        if (type != STRING || is_line != (line != NULL))
            continue;
        if (is_line && !tide__string_unescape(r, &value, line))
            (void)fail(s, "_entry has an invalid escape");
        key = is_line ? TIDE_SLICE("") : tide__name_of_key(r, key);
        if (key.len > 0)
            tide__set_extracted(r, key, label_value(r, &value), false);
    }
}

/* A line without _entry is not a packed one, and gives no labels. */
void tide__run_unpack(struct tide_logql_runner *r)
{
    struct scanner s = scanner_of(r);
    struct tide_slice line = {0};

    if (r->line.len > 0)
        read_packed(&s, &line);
    if (s.error != NULL) {
        tide__set_parser_error(r, JSON_ERROR, s.error);
    } else if (line.ptr != NULL) {
        s = scanner_of(r);
        tide_buf_reset(&r->name);
        read_packed(&s, NULL);
        r->line = line;
    }
}

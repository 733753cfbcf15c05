/* The stage logfmt: `key=value`, `key="value"` and `key`, separated by spaces or control bytes. */
#include "match/byte_vector_private.h"
#include "pipeline_private.h"

struct pair {
    struct tide__string key, value;
};

/* Reads a key or a value without quotes. It ends at a space, an equals sign or a quote. */
static inline const uint8_t *scan_word(struct tide_slice line, const uint8_t *at,
                                       struct tide__string *out)
{
    const uint8_t *start = at;
    uint32_t high = 0, mask = 0;

    while (mask == 0) {
        uint32_t shift;
        const tide__bytes bytes = tide__bytes_within(line.ptr, at, line.ptr + line.len, &shift);

        mask = tide__bytes_mask(((bytes >= 0) & (bytes <= ' ')) | (bytes == '=') | (bytes == '"'));
        mask = (mask | (uint32_t)(shift > 0) << TIDE__LANES) >> shift;
        high |= tide__bytes_mask(bytes);
        at += mask == 0 ? (int)TIDE__LANES : __builtin_ctz(mask);
    }
    *out = (struct tide__string){{start, (size_t)(at - start)}, false, high == 0};
    return at;
}

/* Reads the pair at *at, and moves past it. Returns NULL, or what is wrong with it. */
static inline const char *scan_pair(struct tide_slice line, const uint8_t **at, struct pair *out)
{
    const uint8_t *end = line.ptr + line.len;
    struct tide__string key;
    const uint8_t *next = scan_word(line, *at, &key);
    const char *error = NULL;

    *out = (struct pair){.key = key, .value = {.text = {next, 0}, .is_ascii = true}};
    if (!key.is_ascii && !tide_slice_is_utf8(key.text)) {
        error = "logfmt syntax error: invalid key";
    } else if (next < end && *next == '=' && key.text.len > 0) {
        if (end - next > 1 && next[1] == '"') {
            next = tide__string_scan(next + 2, end, &out->value);
            *at = next == NULL ? end : next;
            return next == NULL ? "logfmt syntax error: unterminated quoted value" : NULL;
        }
        next = scan_word(line, next + 1, &out->value);
    }
    if (next<end && * next> ' ' && error == NULL)
        error = *next == '=' ? "logfmt syntax error: unexpected '='"
                             : "logfmt syntax error: unexpected '\"'";
    while (next<end && * next> ' ')
        next++;
    *at = next;
    return error;
}

/* Sets a label to the value of a pair. Returns NULL, or what is wrong with the value. */
static const char *set(struct tide_logql_runner *r, const struct tide_logql_stage *stage,
                       struct tide_slice name, const struct pair *pair)
{
    const bool is_named = stage->param_count > 0;
    struct tide_slice value;

    if (name.len == 0 && !stage->strict)
        return NULL;
    if (!tide__string_unescape(r, &pair->value, &value))
        return "logfmt syntax error: invalid quoted value";
    if (name.len > 0 && (value.len > 0 || stage->keep_empty || is_named))
        tide__set_extracted(r, name, pair->value.is_ascii ? value : tide__string_clean(r, value),
                            is_named);
    return NULL;
}

/* Sets the labels of the arguments that name the key, as it is written or as a valid name. */
static const char *set_named(struct tide_logql_runner *r, const struct tide_logql_stage *stage,
                             const struct pair *pair)
{
    const char *error = set(r, stage, TIDE_SLICE(""), pair);

    tide_buf_reset(&r->name);
    tide__append_key(r, pair->key.text);
    for (size_t i = 0; i < stage->param_count && tide__runner_work(r, 1); i++) {
        const struct tide_slice key = stage->params[i].path->steps[0].key;

        if (tide_slice_eq(key, pair->key.text) || tide_slice_eq(key, tide_buf_view(&r->name)))
            error = set(r, stage, stage->params[i].name, pair);
    }
    return error;
}

/* The label of an argument is empty if the line does not have its key. */
static void set_empty(struct tide_logql_runner *r, const struct tide_logql_stage *stage)
{
    for (size_t i = 0; i < stage->param_count; i++) {
        const struct tide__label *label = tide__labels_find(&r->labels, stage->params[i].name);

        if (label == NULL ||
            (!label->in_stream && !(label->present && label->category == TIDE_LOGQL_METADATA)))
            tide__set_label(r, stage->params[i].name, TIDE_SLICE(""));
    }
}

void tide__run_logfmt(struct tide_logql_runner *r, const struct tide_logql_stage *stage)
{
    const struct tide_slice line = r->line.len == 0 ? TIDE_SLICE("") : r->line;
    const uint8_t *at = line.ptr, *end = line.ptr + line.len;

    set_empty(r, stage);
    tide_buf_reset(&r->name);
    while (at < end && (stage->param_count > 0 || r->parsed_count < r->pipeline->parsed_enough)) {
        struct pair pair;
        const char *error;

        if (*at <= ' ') {
            at++;
            continue;
        }
        error = scan_pair(line, &at, &pair);
        if (error == NULL && stage->param_count > 0)
            error = set_named(r, stage, &pair);
        else if (error == NULL &&
                 (stage->strict || !pair.key.is_ascii || tide__key_may_be_needed(r, pair.key.text)))
            error = set(r, stage, tide__name_of_key(r, pair.key.text), &pair);
        if (error != NULL && stage->strict) {
            tide__set_parser_error(r, TIDE_SLICE("LogfmtParserErr"), error);
            return;
        }
    }
}

#include "yaml_compose_private.h"

#include "tide/base/hash.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/base/user_text.h"

#include <ctype.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

/* Most times that a text may have "%TAG". Libyaml compares each such directive with all others
 * before it reports the first. */
#define TAGS_MAX 1000
#define WARNING_INTERVAL_MS 600000
#define YEAR_MS (INT64_C(365) * 86400 * 1000)

/* ---- Documents ---- */

enum tide_err tide_yaml_next(struct tide_yaml *yaml, const yaml_node_t **root)
{
    struct tide_yaml_parser *p = yaml->parser;
    enum tide_err err;

    yaml_document_delete(&p->document);
    memset(&p->document, 0, sizeof(p->document));
    err = tide__yaml_compose(yaml);
    *root = err == TIDE_OK ? yaml_document_get_root_node(&p->document) : NULL;
    return err;
}

/* Returns how often a text in UTF-8 or UTF-16 has "%TAG". */
static size_t count_tags(struct tide_slice text)
{
    const uint32_t tag = (uint32_t)'%' << 24 | (uint32_t)'T' << 16 | (uint32_t)'A' << 8 | 'G';
    uint32_t last = 0;
    size_t count = 0;

    for (size_t i = 0; i < text.len; i++)
        if (text.ptr[i] != 0) {
            last = (last & 0xffffff) << 8 | text.ptr[i];
            count += last == tag;
        }
    return count;
}

/* Returns the line of the next content or mistake, or 0 if only empty documents follow. */
static size_t next_content_line(yaml_parser_t *parser)
{
    for (;;) {
        yaml_event_t event;
        bool is_end, is_empty;
        size_t line;

        if (yaml_parser_parse(parser, &event) == 0)
            return parser->problem_mark.line + 1;
        is_end = event.type == YAML_STREAM_END_EVENT || event.type == YAML_NO_EVENT;
        is_empty = event.type == YAML_DOCUMENT_START_EVENT ||
                   event.type == YAML_DOCUMENT_END_EVENT ||
                   (event.type == YAML_SCALAR_EVENT && event.data.scalar.length == 0);
        line = event.start_mark.line + 1;
        yaml_event_delete(&event);
        if (!is_empty)
            return is_end ? 0 : line;
    }
}

enum tide_err tide_yaml_open(struct tide_yaml *yaml, struct tide_slice text,
                             const yaml_node_t **root)
{
    static struct tide_log_limits warnings;
    struct tide_yaml_parser *p = tide_mem_new(sizeof(*p));
    enum tide_err err;

    *root = NULL;
    if (p == NULL || yaml_parser_initialize(&p->parser) == 0) {
        tide_mem_free(p);
        return TIDE_ERR_NO_MEMORY;
    }
    yaml->parser = p;
    yaml->bytes_left = TIDE_YAML_BASE_BYTES + TIDE_YAML_GROWTH_MAX * text.len;
    p->expanded_bytes_left =
        yaml->expanded_bytes_max > 0 ? yaml->expanded_bytes_max : yaml->bytes_left;
    if (count_tags(text) > TAGS_MAX)
        return tide_diag_err(yaml->diag, TIDE_ERR_INVALID, "%%TAG directives are not accepted");
    /* libyaml wants an address, also for no bytes. */
    yaml_parser_set_input_string(&p->parser, text.ptr != NULL ? text.ptr : (const uint8_t *)"",
                                 text.len);
    err = tide_yaml_next(yaml, root);
    if (err != TIDE_OK || yaml->reads_all_documents)
        return err;
    /* That is no error, because Prometheus and earlier versions accept such files. */
    yaml->ignored_line = next_content_line(&p->parser);
    if (yaml->ignored_line != 0 && yaml->path != NULL &&
        tide_log_is_due_for(&warnings, tide_slice_str(yaml->path), WARNING_INTERVAL_MS))
        tide_log(TIDE_LOG_WARN, "config",
                 "only the first YAML document of a file is read, and the rest has no effect",
                 "file=%s line=%zu", yaml->path, yaml->ignored_line);
    return TIDE_OK;
}

void tide_yaml_close(struct tide_yaml *yaml)
{
    if (yaml->parser == NULL)
        return;
    yaml_document_delete(&yaml->parser->document);
    yaml_parser_delete(&yaml->parser->parser);
    tide_mem_free(yaml->parser);
    yaml->parser = NULL;
}

/* Text that is copied from a web page has these, and nobody can see them. */
static bool has_no_break_space(const yaml_node_t *node)
{
    return node->type == YAML_SCALAR_NODE &&
           strstr((const char *)node->data.scalar.value, "\xc2\xa0") != NULL;
}

enum tide_err tide_yaml_fail(struct tide_yaml *yaml, const yaml_node_t *node, const char *format,
                             ...)
{
    char text[256];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    return tide_diag_err(yaml->diag, TIDE_ERR_INVALID, "%zu:%zu: %s%s%s", node->start_mark.line + 1,
                         node->start_mark.column + 1, yaml->where, text,
                         has_no_break_space(node)
                             ? "; there is a no-break space (U+00A0), which is no blank for YAML"
                             : "");
}

/* ---- Nodes ---- */

static bool is_one_of(struct tide_slice text, const char *const *words)
{
    for (; *words != NULL; words++)
        if (tide_slice_eq(text, tide_slice_str(*words)))
            return true;
    return false;
}

/* Returns the text of a scalar; that of null is empty. */
static struct tide_slice scalar_of(const yaml_node_t *node)
{
    static const char *const nulls[] = {"~", "null", "Null", "NULL", NULL};
    struct tide_slice text = {node->data.scalar.value, node->data.scalar.length};

    if (node->data.scalar.style == YAML_PLAIN_SCALAR_STYLE && is_one_of(text, nulls))
        return (struct tide_slice){0};
    return text;
}

bool tide_yaml_is_null(const yaml_node_t *node)
{
    return node == NULL ||
           (node->type == YAML_SCALAR_NODE && node->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
            scalar_of(node).len == 0);
}

void tide_yaml_position(const yaml_node_t *node, size_t *line, size_t *column)
{
    *line = node->start_mark.line + 1;
    *column = node->start_mark.column + 1;
}

/* Returns the offset of a mark of libyaml, which counts characters after the byte order mark. */
static size_t offset_of(struct tide_slice text, yaml_mark_t mark)
{
    struct tide_slice rest = text;
    size_t at;

    (void)tide_user_text(&rest);
    at = text.len - rest.len;
    for (size_t i = 0; i < mark.index && at < text.len; i++)
        do
            at++;
        while (at < text.len && (text.ptr[at] & 0xc0) == 0x80);
    return at;
}

struct tide_slice tide_yaml_source(struct tide_slice text, const yaml_node_t *node)
{
    const size_t begin = offset_of(text, node->start_mark);

    return (struct tide_slice){text.ptr + begin, offset_of(text, node->end_mark) - begin};
}

enum tide_err tide_yaml_key_name(struct tide_yaml *yaml, const yaml_node_t *key,
                                 struct tide_slice *out)
{
    if (key->type != YAML_SCALAR_NODE)
        return tide_yaml_fail(yaml, key, "expected the name of a key");
    *out = (struct tide_slice){key->data.scalar.value, key->data.scalar.length};
    return TIDE_OK;
}

bool tide_yaml_scalar(const yaml_node_t *node, struct tide_slice *text)
{
    if (node->type == YAML_SCALAR_NODE && text != NULL)
        *text = (struct tide_slice){node->data.scalar.value, node->data.scalar.length};
    return node->type == YAML_SCALAR_NODE;
}

static const yaml_node_t *node_at(struct tide_yaml *yaml, int index)
{
    return yaml_document_get_node(&yaml->parser->document, index);
}

enum tide_err tide_yaml_items(struct tide_yaml *yaml, const yaml_node_t *node, size_t *count)
{
    *count = 0;
    if (tide_yaml_is_null(node))
        return TIDE_OK;
    if (node->type != YAML_SEQUENCE_NODE)
        return tide_yaml_fail(yaml, node, "expected a list");
    *count = (size_t)(node->data.sequence.items.top - node->data.sequence.items.start);
    return TIDE_OK;
}

enum tide_err tide_yaml_pairs(struct tide_yaml *yaml, const yaml_node_t *node, size_t *count)
{
    *count = 0;
    if (tide_yaml_is_null(node))
        return TIDE_OK;
    if (node->type != YAML_MAPPING_NODE)
        return tide_yaml_fail(yaml, node, "expected a mapping");
    *count = (size_t)(node->data.mapping.pairs.top - node->data.mapping.pairs.start);
    return TIDE_OK;
}

const yaml_node_t *tide_yaml_item(struct tide_yaml *yaml, const yaml_node_t *sequence, size_t i)
{
    return node_at(yaml, sequence->data.sequence.items.start[i]);
}

const yaml_node_t *tide_yaml_pair(struct tide_yaml *yaml, const yaml_node_t *mapping, size_t i,
                                  const yaml_node_t **name)
{
    const yaml_node_pair_t *pair = &mapping->data.mapping.pairs.start[i];

    *name = node_at(yaml, pair->key);
    return node_at(yaml, pair->value);
}

const yaml_node_t *tide_yaml_member(struct tide_yaml *yaml, const yaml_node_t *node,
                                    const char *name)
{
    const yaml_node_t *key;

    if (node == NULL || node->type != YAML_MAPPING_NODE)
        return NULL;
    for (size_t i = 0; &node->data.mapping.pairs.start[i] < node->data.mapping.pairs.top; i++) {
        const yaml_node_t *value = tide_yaml_pair(yaml, node, i, &key);

        if (key->type == YAML_SCALAR_NODE && tide_slice_eq(scalar_of(key), tide_slice_str(name)))
            return value;
    }
    return NULL;
}

static const struct tide_yaml_key *find_key(const yaml_node_t *name,
                                            const struct tide_yaml_key *keys, size_t count)
{
    for (size_t i = 0; i < count && name->type == YAML_SCALAR_NODE; i++)
        if (tide_slice_eq(scalar_of(name), tide_slice_str(keys[i].name)))
            return &keys[i];
    return NULL;
}

static bool is_empty(const yaml_node_t *node)
{
    if (node->type == YAML_SEQUENCE_NODE)
        return node->data.sequence.items.start == node->data.sequence.items.top;
    if (node->type == YAML_MAPPING_NODE)
        return node->data.mapping.pairs.start == node->data.mapping.pairs.top;
    return scalar_of(node).len == 0 || tide_yaml_is_null(node);
}

enum tide_err tide_yaml_keys(struct tide_yaml *yaml, const yaml_node_t *node,
                             const struct tide_yaml_key *keys, size_t count, void *out)
{
    uint64_t seen = 0;
    size_t pairs;
    enum tide_err err = tide_yaml_pairs(yaml, node, &pairs);

    for (size_t i = 0; i < pairs && err == TIDE_OK; i++) {
        const yaml_node_t *name;
        const yaml_node_t *value = tide_yaml_pair(yaml, node, i, &name);
        const struct tide_yaml_key *key = find_key(name, keys, count);

        if (key == NULL && name->type != YAML_SCALAR_NODE)
            return tide_yaml_fail(yaml, name, "expected the name of a key");
        if (key == NULL && yaml->advice != NULL && yaml->advice(scalar_of(name)) != NULL) {
            if (is_empty(value))
                continue;
            return tide_yaml_fail(yaml, name, "%.*s is not supported: %s",
                                  TIDE_SLICE_ARGS(scalar_of(name)), yaml->advice(scalar_of(name)));
        }
        if (key == NULL)
            return tide_yaml_fail(yaml, name, "unknown key \"%.*s\"",
                                  TIDE_SLICE_ARGS(scalar_of(name)));
        if ((seen >> (key - keys) & 1) != 0)
            return tide_yaml_fail(yaml, name, "key \"%s\" occurs twice", key->name);
        seen |= UINT64_C(1) << (key - keys);
        if (!yaml->skips_null || !tide_yaml_is_null(value))
            err = key->read(yaml, value, (uint8_t *)out + key->offset);
    }
    return err;
}

/* ---- Values ---- */

enum tide_err tide_yaml_node(struct tide_yaml *yaml, const yaml_node_t *node, void *out)
{
    (void)yaml;
    *(const yaml_node_t **)out = node;
    return TIDE_OK;
}

enum tide_err tide__yaml_fail_repeated(struct tide_yaml *yaml)
{
    return tide_diag_err(yaml->diag, TIDE_ERR_INVALID,
                         "%stexts are repeated too often: they need more than %u times the size "
                         "of the file",
                         yaml->where, TIDE_YAML_GROWTH_MAX);
}

enum tide_err tide_yaml_charge(struct tide_yaml *yaml, size_t bytes)
{
    if (bytes > yaml->bytes_left)
        return tide__yaml_fail_repeated(yaml);
    yaml->bytes_left -= bytes;
    return TIDE_OK;
}

/* Returns the length of the variable's name if text begins with "${NAME}" or "${NAME:...}", or 0.
 * So "${1}" in a relabeling rule is not a variable. */
static size_t variable_len(struct tide_slice text)
{
    size_t end = 2;

    if (!tide_slice_starts(text, TIDE_SLICE("${")) ||
        tide_slice_find(text, TIDE_SLICE("}")) >= text.len || isdigit(text.ptr[end]))
        return 0;
    while (isalnum(text.ptr[end]) || text.ptr[end] == '_')
        end++;
    return text.ptr[end] == '}' || text.ptr[end] == ':' ? end - 2 : 0;
}

/* Appends a scalar with its variables replaced. Their values are not searched for variables. */
static enum tide_err expand_env(struct tide_yaml *yaml, const yaml_node_t *node,
                                struct tide_buf *out)
{
    struct tide_slice rest = scalar_of(node);

    while (rest.len > 0 && out->len <= yaml->bytes_left) {
        const size_t len = variable_len(rest);
        size_t used = 1;

        if (len > 0) {
            const char *name = tide_arena_printf(yaml->arena, "%.*s", (int)len, rest.ptr + 2);
            const char *value = name == NULL ? NULL : getenv(name);

            used = tide_slice_find(rest, TIDE_SLICE("}")) + 1;
            if (name == NULL)
                return TIDE_ERR_NO_MEMORY;
            /* The shell's syntax cannot be told from a negative number. */
            if (value == NULL && rest.ptr[len + 2] == ':' && rest.ptr[len + 3] == '-')
                tide_log(TIDE_LOG_WARN, "config",
                         "the default of a variable begins with a minus sign; unlike in the shell, "
                         "write ${NAME:default}",
                         "variable=%s line=%zu", name, node->start_mark.line + 1);
            if (value != NULL)
                tide_buf_str(out, value);
            else if (rest.ptr[len + 2] == ':')
                tide_buf_add(out, rest.ptr + len + 3, used - len - 4);
            else if (!yaml->allows_unset_env)
                return tide_yaml_fail(yaml, node, "the environment variable %s is not set", name);
        } else {
            tide_buf_byte(out, rest.ptr[0]);
            used += tide_slice_starts(rest, TIDE_SLICE("$${"));
        }
        rest = (struct tide_slice){rest.ptr + used, rest.len - used};
    }
    return tide_buf_ok(out);
}

enum tide_err tide_yaml_string(struct tide_yaml *yaml, const yaml_node_t *node, void *out)
{
    struct tide_slice *copy = out, text;
    struct tide_buf expanded = {0};
    enum tide_err err;

    if (node->type != YAML_SCALAR_NODE)
        return tide_yaml_fail(yaml, node, "expected a text");
    err = yaml->expand_env ? expand_env(yaml, node, &expanded) : TIDE_OK;
    text = yaml->expand_env ? tide_buf_view(&expanded) : scalar_of(node);
    if (err == TIDE_OK && !tide_slice_is_utf8(text))
        err = tide_yaml_fail(yaml, node, "the text is not valid UTF-8");
    if (err == TIDE_OK)
        err = tide_yaml_charge(yaml, sizeof(text) + text.len);
    if (err == TIDE_OK) {
        *copy = tide_arena_copy(yaml->arena, text);
        err = copy->ptr == NULL && text.len > 0 ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    tide_buf_deinit(&expanded);
    return err;
}

enum tide_err tide_yaml_bool(struct tide_yaml *yaml, const yaml_node_t *node, void *out)
{
    /* The spellings of YAML 1.1, which Prometheus reads. */
    static const char *const yes[] = {"true", "True", "TRUE", "yes", "Yes", "YES",
                                      "on",   "On",   "ON",   "y",   "Y",   NULL};
    static const char *const no[] = {"false", "False", "FALSE", "no", "No", "NO",
                                     "off",   "Off",   "OFF",   "n",  "N",  NULL};
    struct tide_slice text = {0};
    enum tide_err err = tide_yaml_string(yaml, node, &text);

    if (err != TIDE_OK)
        return err;
    *(bool *)out = is_one_of(text, yes);
    if (!*(bool *)out && !is_one_of(text, no))
        return tide_yaml_fail(yaml, node, "expected true or false");
    return TIDE_OK;
}

bool tide_yaml_parse_number(struct tide_slice text, double *out)
{
    char plain[TIDE_NUMBER_TEXT_MAX];
    size_t len = 0;
    char *end;

    if (text.len >= sizeof(plain))
        return false;
    for (size_t i = 0; i < text.len; i++) {
        const bool begins_word = text.ptr[i] == '.' && i + 4 == text.len &&
                                 isalpha(text.ptr[i + 1]) && isalpha(text.ptr[i + 3]);

        if (!begins_word && (text.ptr[i] != '_' || i == 0))
            plain[len++] = (char)text.ptr[i];
    }
    plain[len] = '\0';
    /* Integers may be hexadecimal or octal. The others read the same as floats. */
    *out = (double)strtoll(plain, &end, 0);
    if (len > 0 && *end == '\0' && *out != 0 && fabs(*out) < 0x1p63)
        return true;
    return tide_number_parse(tide_slice_str(plain), out);
}

enum tide_err tide_yaml_number(struct tide_yaml *yaml, const yaml_node_t *node, void *out)
{
    struct tide_slice text = {0};
    double value = 0;
    enum tide_err err = tide_yaml_string(yaml, node, &text);

    if (err == TIDE_OK && text.len > 0 &&
        (!tide_yaml_parse_number(text, &value) || value != trunc(value) || value < 0 ||
         value > UINT32_MAX))
        return tide_yaml_fail(yaml, node, "expected a number from 0 to %u", UINT32_MAX);
    *(uint32_t *)out = (uint32_t)value;
    return err;
}

static enum tide_err read_duration(struct tide_yaml *yaml, const yaml_node_t *node, int64_t max_ms,
                                   int64_t *out)
{
    struct tide_slice text = {0};
    enum tide_err err = tide_yaml_string(yaml, node, &text);

    if (err == TIDE_OK && text.len > 0 && !tide_duration_parse(text, out))
        return tide_yaml_fail(yaml, node, "not a valid duration string: \"%.*s\"",
                              TIDE_SLICE_ARGS(text));
    if (err == TIDE_OK && text.len > 0 && *out > max_ms)
        return tide_yaml_fail(yaml, node, "the duration \"%.*s\" is longer than %d years",
                              TIDE_SLICE_ARGS(text), (int)(max_ms / YEAR_MS));
    return err;
}

enum tide_err tide_yaml_duration(struct tide_yaml *yaml, const yaml_node_t *node, void *out)
{
    return read_duration(yaml, node, TIDE_YAML_DURATION_MS_MAX, out);
}

enum tide_err tide_yaml_long_duration(struct tide_yaml *yaml, const yaml_node_t *node, void *out)
{
    return read_duration(yaml, node, INT64_MAX / 1000000, out);
}

enum tide_err tide_yaml_list(struct tide_yaml *yaml, const yaml_node_t *node, void *out)
{
    struct tide_yaml_strings *texts = out;
    enum tide_err err = tide_yaml_items(yaml, node, &texts->count);

    if (err != TIDE_OK)
        return err;
    texts->list = tide_arena_new_array(yaml->arena, texts->count + 1, sizeof(*texts->list));
    if (texts->list == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < texts->count && err == TIDE_OK; i++)
        err = tide_yaml_string(yaml, tide_yaml_item(yaml, node, i), &texts->list[i]);
    return err;
}

/* ---- Paths ---- */

/* Puts the directory of the file before a relative path. Characters of the directory that are in
 * `special` get a backslash. */
static enum tide_err resolve(struct tide_yaml *yaml, const char *special, struct tide_slice *path)
{
    const char *file = yaml->path == NULL ? "" : yaml->path;
    const char *slash;
    struct tide_buf whole = {0};
    enum tide_err err;

    if (path->len == 0 || path->ptr[0] == '/')
        return TIDE_OK;
    if (strncmp(file, "./", 2) == 0)
        file += 1 + strspn(file + 1, "/");
    slash = strrchr(file, '/');
    for (const char *c = file; slash != NULL && c <= slash; c++)
        tide_buf_printf(&whole, "%s%c", strchr(special, *c) != NULL ? "\\" : "", *c);
    tide_buf_slice(&whole, *path);
    *path = tide_arena_copy(yaml->arena, tide_buf_view(&whole));
    err = path->ptr == NULL ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&whole);
    tide_buf_deinit(&whole);
    return err;
}

enum tide_err tide_yaml_path(struct tide_yaml *yaml, const yaml_node_t *node, void *out)
{
    const enum tide_err err = tide_yaml_string(yaml, node, out);

    return err == TIDE_OK ? resolve(yaml, "", out) : err;
}

enum tide_err tide_yaml_globs(struct tide_yaml *yaml, const yaml_node_t *node, void *out)
{
    const struct tide_yaml_strings *texts = out;
    enum tide_err err = tide_yaml_list(yaml, node, out);

    for (size_t i = 0; i < texts->count && err == TIDE_OK; i++)
        err = resolve(yaml, "*?[\\", &texts->list[i]);
    return err;
}

enum tide_err tide_yaml_array(struct tide_yaml *yaml, const struct yaml_node_s *node,
                              tide_yaml_reader *read, size_t size, void **out, size_t *out_count)
{
    size_t count;
    enum tide_err err = tide_yaml_items(yaml, node, &count);

    if (err != TIDE_OK)
        return err;
    *out = tide_arena_new_array(yaml->arena, count + 1, size);
    if (*out == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count && err == TIDE_OK; i++)
        err = read(yaml, tide_yaml_item(yaml, node, i), (uint8_t *)*out + i * size);
    *out_count = count;
    return err;
}

enum tide_err tide_yaml_each(struct tide_yaml *yaml, const yaml_node_t *node,
                             tide_yaml_reader *read, void *out)
{
    size_t count = 0;
    enum tide_err err = tide_yaml_items(yaml, node, &count);

    for (size_t i = 0; i < count && err == TIDE_OK; i++)
        err = read(yaml, tide_yaml_item(yaml, node, i), out);
    return err;
}

/* The depth of nodes is limited by TIDE_YAML_DEPTH_MAX. */
uint64_t tide_yaml_hash(struct tide_yaml *yaml, const yaml_node_t *node, uint64_t seed)
{
    const yaml_node_t *key;
    size_t count = 0;

    if (node == NULL || node->type == YAML_SCALAR_NODE)
        return node == NULL ? seed : tide_hash64(scalar_of(node), seed);
    if (node->type == YAML_SEQUENCE_NODE && tide_yaml_items(yaml, node, &count) == TIDE_OK) {
        for (size_t i = 0; i < count; i++)
            seed = tide_yaml_hash(yaml, tide_yaml_item(yaml, node, i), seed);
    } else if (tide_yaml_pairs(yaml, node, &count) == TIDE_OK) {
        for (size_t i = 0; i < count; i++) {
            seed = tide_yaml_hash(yaml, tide_yaml_pair(yaml, node, i, &key), seed);
            seed = tide_yaml_hash(yaml, key, seed);
        }
    }
    return seed + count;
}

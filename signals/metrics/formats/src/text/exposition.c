#define _GNU_SOURCE /* memrchr() */
#include "tide/formats/exposition.h"

#include "scan_private.h"
#include "tide/base/ascii.h"
#include "tide/base/number.h"
#include "tide/base/text.h"

#include <math.h>

/* Integers below are seconds. As milliseconds they would mean a time before 26 January 1970. */
#define SECONDS_BELOW (INT64_C(1) << 31)

static const char no_closing_brace[] = "the labels have no closing brace";

static void skip_blanks(struct tide_slice *rest)
{
    while (rest->len > 0 && tide_is_blank(rest->ptr[0]))
        *rest = tide_slice_from(*rest, 1);
}

/* Cuts off the text up to the next blank, and the blanks after it. */
static struct tide_slice cut_word(struct tide_slice *rest)
{
    size_t len = 0;
    struct tide_slice word;

    /* The first comparison decides for nearly all bytes. */
    while (len < rest->len && (rest->ptr[len] > ' ' || !tide_is_blank(rest->ptr[len])))
        len++;
    word = tide__cut(rest, len);
    skip_blanks(rest);
    return word;
}

/* ---- Samples ---- */

/* Returns the index behind the brace that closes the labels of text, or 0 if there is none. */
static size_t labels_end(struct tide_slice text, size_t open)
{
    bool quoted = false;

    for (size_t i = open + 1; i < text.len; i++) {
        if (quoted && text.ptr[i] == '\\')
            i++;
        else if (text.ptr[i] == '"')
            quoted = !quoted;
        else if (!quoted && text.ptr[i] == '}')
            return i + 1;
    }
    return 0;
}

/* Cuts name and labels off *rest. Returns an empty slice if a brace is not closed. */
static struct tide_slice cut_series(struct tide_slice *rest)
{
    size_t name = 0, open, end;
    struct tide_slice series;

    while (name < rest->len && !tide_is_blank(rest->ptr[name]) && rest->ptr[name] != '{')
        name++;
    for (open = name; open < rest->len && tide_is_blank(rest->ptr[open]);)
        open++;
    end = open < rest->len && rest->ptr[open] == '{' ? labels_end(*rest, open) : name;
    series = tide__cut(rest, end);
    skip_blanks(rest);
    return series;
}

/* Returns whether text ends with a quotation mark that surely closes a value, and perhaps a comma.
 * The byte before it shows that it is not escaped, and does not open a name or a value. */
static bool ends_with_value(struct tide_slice text)
{
    const size_t len = text.len - (text.len > 0 && text.ptr[text.len - 1] == ',');
    uint8_t before;

    if (len < 2 || text.ptr[len - 1] != '"')
        return false;
    before = text.ptr[len - 2];
    return before != '\\' && before != '=' && before != '"' && before != ',' && before != '{' &&
           !tide_is_blank(before);
}

/* Does the same for a scrape. Without an exemplar, the labels end at the last brace, which is found
 * much sooner, unless that is in a value that goes on in the next line. If the result is wrong
 * otherwise, tide_exposition_labels() fails. */
static struct tide_slice cut_scraped_series(struct tide_slice *rest)
{
    const uint8_t *brace = memrchr(rest->ptr, '}', rest->len);
    struct tide_slice series;

    if (brace == NULL || memchr(rest->ptr, '#', rest->len) != NULL ||
        !ends_with_value((struct tide_slice){rest->ptr, (size_t)(brace - rest->ptr)}))
        return cut_series(rest);
    series = tide__cut(rest, (size_t)(brace + 1 - rest->ptr));
    skip_blanks(rest);
    return series;
}

static bool read_time(enum tide_exposition_syntax syntax, struct tide_slice text, int64_t *out_ms)
{
    double seconds;

    if (syntax == TIDE_EXPOSITION_TEXT)
        return tide_is_digit(text.ptr[0]) && tide_number_parse_i64(text, out_ms);
    if (syntax == TIDE_EXPOSITION_OPENMETRICS) {
        if (!tide_number_parse(text, &seconds) || !isfinite(seconds))
            return false;
        /* Prometheus truncates. */
        *out_ms = fabs(seconds) < 1e15 ? (int64_t)(seconds * 1000) : tide_seconds_to_ms(seconds);
        return true;
    }
    if (tide_number_parse_i64(text, out_ms)) {
        if (*out_ms > -SECONDS_BELOW && *out_ms < SECONDS_BELOW)
            *out_ms *= 1000;
        return *out_ms >= -TIDE_TIME_MS_MAX && *out_ms <= TIDE_TIME_MS_MAX;
    }
    if (!tide_number_parse(text, &seconds) || !isfinite(seconds))
        return false;
    *out_ms = tide_seconds_to_ms(seconds);
    return true;
}

/* Reads a value, and a timestamp if there is one. Returns what is wrong, or NULL. */
static const char *read_point(enum tide_exposition_syntax syntax, struct tide_slice *rest,
                              uint64_t *bits, int64_t *ts_ms, bool *has_time)
{
    const struct tide_slice value = cut_word(rest);

    if (value.len == 0)
        return "the value is missing";
    if (!tide__read_number(value, bits))
        return "the value is not a number of type float64";
    *has_time = rest->len > 0 && rest->ptr[0] != '#';
    if (*has_time && !read_time(syntax, cut_word(rest), ts_ms))
        return "the timestamp is not a number, or out of range";
    return NULL;
}

/* Returns whether the text from the end of labels up to `end` or the next brace consists of words,
 * each after one space. */
static bool has_single_spaces(struct tide_slice labels, const uint8_t *end)
{
    const uint8_t *at = labels.ptr + labels.len;

    if (at == end || *at != ' ')
        return false;
    for (; at < end && *at != '{'; at++)
        if (*at == '\t' || (*at == ' ' && (at + 1 == end || at[1] == ' ')))
            return false;
    return at == end || at[-1] == ' ';
}

/* Returns what is wrong with a line, or NULL. */
static const char *read_sample(enum tide_exposition_syntax syntax, struct tide_slice line,
                               struct tide_exposition_item *out)
{
    const char *const spacing = "expected a value, with single spaces between the parts";
    const uint8_t *end = line.ptr + line.len;
    const char *why;

    out->series = syntax == TIDE_EXPOSITION_LENIENT ? cut_series(&line) : cut_scraped_series(&line);
    if (out->series.len == 0)
        return no_closing_brace;
    if (syntax == TIDE_EXPOSITION_OPENMETRICS && !has_single_spaces(out->series, end))
        return spacing;
    why = read_point(syntax, &line, &out->bits, &out->ts_ms, &out->has_time);
    if (why != NULL || line.len == 0)
        return why;
    if (line.ptr[0] != '#' || syntax == TIDE_EXPOSITION_TEXT)
        return "unexpected text after the timestamp";
    line = tide_slice_from(line, 1);
    skip_blanks(&line);
    out->exemplar = line.len > 0 && line.ptr[0] == '{' ? cut_series(&line) : (struct tide_slice){0};
    if (out->exemplar.len == 0)
        return "the exemplar has no labels in braces";
    if (syntax == TIDE_EXPOSITION_OPENMETRICS && !has_single_spaces(out->exemplar, end))
        return spacing;
    why = read_point(syntax, &line, &out->exemplar_bits, &out->exemplar_ts_ms,
                     &out->exemplar_has_time);
    return why != NULL || line.len == 0 ? why : "unexpected text after the exemplar";
}

/* Cuts a sample off *rest, up to the first line break that is not between quotation marks. As in
 * Prometheus, one after a backslash ends it, too, and in OpenMetrics one in a value. */
static struct tide_slice cut_sample_lines(enum tide_exposition_syntax syntax,
                                          struct tide_slice *rest)
{
    struct tide_slice lines;
    bool quoted = false, escaped = false, allows_break = false;
    size_t len = 0;

    if (syntax == TIDE_EXPOSITION_TEXT)
        skip_blanks(rest);
    for (; len < rest->len; len++) {
        const uint8_t byte = rest->ptr[len];

        if (byte == '\n' && (!allows_break || escaped))
            break;
        if (byte == '"' && !escaped) {
            const bool is_value = len > 0 && rest->ptr[len - 1] == '=';

            quoted = !quoted;
            allows_break = quoted && (syntax == TIDE_EXPOSITION_TEXT || !is_value);
        }
        escaped = quoted && !escaped && byte == '\\';
    }
    lines = tide__cut(rest, len);
    *rest = tide_slice_from(*rest, rest->len > 0);
    return lines;
}

/* ---- Metadata ---- */

static enum tide_metric_kind read_kind(struct tide_slice text)
{
    for (int kind = 0; kind < TIDE_KIND_COUNT; kind++)
        if (tide_slice_eq(text, tide_slice_str(tide_metric_kind_text((enum tide_metric_kind)kind))))
            return (enum tide_metric_kind)kind;
    return TIDE_KIND_UNKNOWN; /* Also "untyped". */
}

/* Replaces \\, \" and \n. */
static struct tide_slice unescape_help(struct tide_slice text, struct tide_buf *out)
{
    if (text.len == 0 || memchr(text.ptr, '\\', text.len) == NULL)
        return text;
    tide_buf_reset(out);
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t next = i + 1 < text.len ? text.ptr[i + 1] : 0;

        if (text.ptr[i] == '\\' && (next == '\\' || next == '"' || next == 'n')) {
            tide_buf_byte(out, next == 'n' ? '\n' : next);
            i++;
        } else {
            tide_buf_byte(out, text.ptr[i]);
        }
    }
    return tide_buf_view(out);
}

/* Reads the name of a metric family, which may be quoted. */
static struct tide_slice cut_family(struct tide_slice *rest)
{
    struct tide_slice name;
    size_t end = 1;

    if (!tide_slice_starts(*rest, TIDE_SLICE("\"")))
        return cut_word(rest);
    while (end < rest->len && rest->ptr[end] != '"')
        end += rest->ptr[end] == '\\' ? 2 : 1;
    if (end >= rest->len)
        return cut_word(rest);
    name = tide__cut(rest, end + 1);
    skip_blanks(rest);
    return (struct tide_slice){name.ptr + 1, name.len - 2};
}

/* The parts of "# WORD FAMILY TEXT". */
struct comment {
    struct tide_slice line, word, family, text;
};

/* Returns why a scrape does not accept a line of metadata, or NULL. */
static const char *check_comment(const struct tide_exposition *in, const struct comment *c)
{
    const bool is_openmetrics = in->syntax == TIDE_EXPOSITION_OPENMETRICS;
    const bool is_quoted = c->family.ptr[-1] == '"';
    const uint8_t *name_end = c->family.ptr + c->family.len + is_quoted;
    const enum tide_metric_kind kind = in->metadata.kind;

    if (c->family.len == 0 || (!is_quoted && tide_is_digit(c->family.ptr[0])))
        return "the metric name is missing or invalid";
    if (is_openmetrics &&
        (c->family.ptr - is_quoted != c->line.ptr + strlen("# TYPE ") || c->text.ptr == name_end ||
         *name_end != ' ' || (!is_quoted && !tide_is_identifier(c->family, true))))
        return "expected a metric name between single spaces";
    if (c->word.ptr[0] == 'H')
        return tide_slice_is_utf8(c->text) ? NULL : "the help is not valid UTF-8";
    if (c->word.ptr[0] == 'U')
        return c->text.len == 0 ||
                       (c->family.len > c->text.len && tide_slice_ends(c->family, c->text) &&
                        c->family.ptr[c->family.len - c->text.len - 1] == '_')
                   ? NULL
                   : "the metric name does not end with the unit";
    if (c->text.ptr != name_end + 1 ||
        !tide_slice_eq(c->text, tide_slice_str(kind == TIDE_KIND_UNKNOWN && !is_openmetrics
                                                   ? "untyped"
                                                   : tide_metric_kind_text(kind))) ||
        (!is_openmetrics && (kind == TIDE_KIND_GAUGE_HISTOGRAM || kind > TIDE_KIND_SUMMARY)))
        return "the type is invalid";
    return NULL;
}

/* Adds what a comment says to the metadata of its family. Returns false if the metadata gathered so
 * far belongs to another one, and must be taken first. Sets *why if the line is malformed. */
static bool add_comment(struct tide_exposition *in, struct tide_slice line, const char **why)
{
    struct tide_metadata *metadata = &in->metadata;
    struct comment c = {.line = line, .text = tide_slice_from(line, line.len > 0)};

    skip_blanks(&c.text);
    c.word = cut_word(&c.text);
    if ((!tide_slice_eq(c.word, TIDE_SLICE("HELP")) && !tide_slice_eq(c.word, TIDE_SLICE("TYPE")) &&
         (!tide_slice_eq(c.word, TIDE_SLICE("UNIT")) || in->syntax == TIDE_EXPOSITION_TEXT)) ||
        (in->syntax != TIDE_EXPOSITION_LENIENT &&
         (c.word.ptr == line.ptr + 1 || c.text.ptr == c.word.ptr + c.word.len))) {
        if (in->syntax == TIDE_EXPOSITION_OPENMETRICS && !in->has_ended)
            *why = "OpenMetrics allows no empty lines and no comments, and nothing after # EOF";
        return true;
    }
    c.family = cut_family(&c.text);
    if (c.family.len == 0 && in->syntax == TIDE_EXPOSITION_LENIENT)
        return true;
    if (metadata->metric.len > 0 && !tide_slice_eq(metadata->metric, c.family))
        return false;
    metadata->metric = c.family;
    if (c.word.ptr[0] == 'H')
        metadata->help = unescape_help(c.text, &in->help);
    else if (c.word.ptr[0] == 'T')
        metadata->kind = read_kind(c.text);
    else
        metadata->unit = c.text;
    if (in->syntax != TIDE_EXPOSITION_LENIENT)
        *why = check_comment(in, &c);
    return true;
}

static enum tide_err give_metadata(struct tide_exposition *in, struct tide_exposition_item *out)
{
    if (in->help.failed) /* Its text would be incomplete. */
        return TIDE_ERR_NO_MEMORY;
    out->is_metadata = true;
    out->metadata = in->metadata;
    in->metadata = (struct tide_metadata){.kind = TIDE_KIND_UNKNOWN};
    return TIDE_OK;
}

/* Ends a piece of the body: copies what the metadata borrows from it. */
static enum tide_err wait_for_more(struct tide_exposition *in)
{
    struct tide_slice *const texts[] = {&in->metadata.metric, &in->metadata.help,
                                        &in->metadata.unit};
    struct tide_buf copy = {0};
    size_t at = 0;

    if (in->metadata.metric.len == 0)
        return TIDE_END;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        tide_buf_slice(&copy, *texts[i]);
    if (copy.failed) {
        tide_buf_deinit(&copy);
        return TIDE_ERR_NO_MEMORY;
    }
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        texts[i]->ptr = copy.ptr + at;
        at += texts[i]->len;
    }
    tide_buf_deinit(&in->kept);
    in->kept = copy;
    return TIDE_END;
}

/* Reads a sample whose first line has no closing brace, because a value may have line breaks. */
static enum tide_err read_sample_lines(struct tide_exposition *in, struct tide_exposition_item *out,
                                       const char **why)
{
    struct tide_slice rest = in->rest;
    const struct tide_slice lines = cut_sample_lines(in->syntax, &rest);

    *why = NULL;
    if (in->has_more && rest.len == 0)
        return wait_for_more(in);
    in->rest = rest;
    in->line++;
    *why = read_sample(in->syntax, lines, out);
    if (*why != NULL) /* The error names the first line. */
        return TIDE_ERR_INVALID;
    for (size_t i = 0; i < lines.len; i++)
        in->line += lines.ptr[i] == '\n';
    return TIDE_OK;
}

enum tide_err tide_exposition_next(struct tide_exposition *in, struct tide_exposition_item *out,
                                   const char **why)
{
    *out = (struct tide_exposition_item){.is_metadata = false};
    *why = NULL;
    if (in->line == 0 && (*why = tide__begin_text(&in->rest)) != NULL) {
        in->line++;
        return TIDE_ERR_INVALID;
    }
    while (in->rest.len > 0) {
        struct tide_slice rest = in->rest;
        struct tide_slice line = tide__cut_line(&rest);
        bool is_sample;

        /* Even a whole last line waits, because `# EOF` counts only at the end of the body. */
        if (in->has_more && rest.len == 0)
            break;
        if (in->syntax == TIDE_EXPOSITION_LENIENT)
            line = tide_slice_trim(line);
        else if (in->syntax == TIDE_EXPOSITION_TEXT)
            skip_blanks(&line);
        is_sample = line.len > 0 && line.ptr[0] != '#';
        in->has_ended = rest.len == 0 && tide_slice_eq(line, TIDE_SLICE("# EOF"));
        if (is_sample ? in->metadata.metric.len > 0 : !add_comment(in, line, why))
            return give_metadata(in, out);
        if (is_sample)
            *why = read_sample(in->syntax, line, out);
        if (*why == no_closing_brace && in->syntax != TIDE_EXPOSITION_LENIENT)
            return read_sample_lines(in, out, why);
        in->rest = rest;
        in->line++;
        if (is_sample || *why != NULL)
            return *why == NULL ? TIDE_OK : TIDE_ERR_INVALID;
    }
    if (in->has_more)
        return wait_for_more(in);
    if (in->syntax == TIDE_EXPOSITION_OPENMETRICS && !in->has_ended) {
        in->has_ended = true;
        *why = "the data does not end with # EOF";
        return TIDE_ERR_INVALID;
    }
    return in->metadata.metric.len > 0 ? give_metadata(in, out) : TIDE_END;
}

/* ---- Labels ---- */

/* Reads a quoted text, without its escapes, and the blanks after it. Returns false if it is not
 * closed or there is no memory, which sets *err. */
static bool cut_quoted(struct tide_slice *rest, struct tide_arena *arena, struct tide_slice *out,
                       enum tide_err *err)
{
    size_t end = 1, len = 0;
    uint8_t *to;

    while (end < rest->len && rest->ptr[end] != '"')
        end += rest->ptr[end] == '\\' ? 2 : 1;
    if (end >= rest->len)
        return false;
    *out = (struct tide_slice){rest->ptr + 1, end - 1};
    *rest = tide_slice_from(*rest, end + 1);
    skip_blanks(rest);
    if (out->len == 0 || memchr(out->ptr, '\\', out->len) == NULL)
        return true;
    to = tide_arena_alloc(arena, out->len);
    if (to == NULL) {
        *err = TIDE_ERR_NO_MEMORY;
        return false;
    }
    for (size_t i = 0; i < out->len; i++) {
        const uint8_t next = i + 1 < out->len ? out->ptr[i + 1] : 0;
        const bool escaped = out->ptr[i] == '\\' && (next == '\\' || next == '"' || next == 'n');

        to[len++] = !escaped ? out->ptr[i] : next == 'n' ? '\n' : next;
        i += escaped;
    }
    *out = (struct tide_slice){to, len};
    return true;
}

/* Reads one label, or a quoted metric name. Returns what is wrong, or NULL. */
static const char *cut_label(struct tide_slice *rest, struct tide_arena *arena,
                             struct tide_label *out, enum tide_err *err)
{
    size_t len = 0;

    if (rest->ptr[0] == '"') {
        if (!cut_quoted(rest, arena, &out->name, err))
            return "a quotation mark is missing";
        if (rest->len > 0 && rest->ptr[0] != '=') {
            out->value = out->name;
            out->name = TIDE_SLICE(TIDE_LABEL_METRIC);
            return NULL;
        }
    } else {
        while (len < rest->len && strchr("=,} \t", rest->ptr[len]) == NULL)
            len++;
        out->name = tide__cut(rest, len);
        skip_blanks(rest);
        if (!tide_is_identifier(out->name, false))
            return "the name of a label is invalid";
    }
    if (rest->len == 0 || rest->ptr[0] != '=')
        return "a label has no =";
    *rest = tide_slice_from(*rest, 1);
    skip_blanks(rest);
    if (rest->len == 0 || rest->ptr[0] != '"' || !cut_quoted(rest, arena, &out->value, err))
        return "the value of a label is not quoted";
    return NULL;
}

/* Returns whether there are blanks outside of quotes. */
static bool has_blanks(struct tide_slice text)
{
    bool quoted = false;

    for (size_t i = 0; i < text.len; i += quoted && text.ptr[i] == '\\' ? 2 : 1) {
        quoted ^= text.ptr[i] == '"';
        if (!quoted && tide_is_blank(text.ptr[i]))
            return true;
    }
    return false;
}

enum tide_err tide_exposition_labels(enum tide_exposition_syntax syntax, struct tide_slice text,
                                     struct tide_arena *arena, struct tide_label *pairs,
                                     size_t pairs_max, size_t *count, const char **why)
{
    struct tide_slice rest = text, name;
    enum tide_err err = TIDE_OK;
    size_t len = 0;

    *count = 0;
    while (len < rest.len && rest.ptr[len] != '{' && !tide_is_blank(rest.ptr[len]))
        len++;
    name = tide__cut(&rest, len);
    *why = name.len == 0 || tide_is_identifier(name, true) ? NULL : "the metric name is invalid";
    if (syntax == TIDE_EXPOSITION_OPENMETRICS && has_blanks(text))
        *why = "OpenMetrics allows no blanks between labels";
    if (name.len > 0 && pairs_max > 0)
        pairs[(*count)++] = (struct tide_label){TIDE_SLICE(TIDE_LABEL_METRIC), name};
    skip_blanks(&rest);
    if (rest.len > 0 && tide__cut(&rest, 1).ptr[0] != '{')
        *why = "the labels have no opening brace";
    skip_blanks(&rest);
    while (*why == NULL && rest.len > 0 && rest.ptr[0] != '}') {
        *why = *count == pairs_max ? TIDE__TOO_MANY
                                   : cut_label(&rest, arena, &pairs[(*count)++], &err);
        if (*why == NULL && (rest.len == 0 || (rest.ptr[0] != ',' && rest.ptr[0] != '}' &&
                                               syntax != TIDE_EXPOSITION_TEXT)))
            *why = "there is no comma between two labels";
        if (*why == NULL && rest.ptr[0] == ',')
            rest = tide_slice_from(rest, 1);
        skip_blanks(&rest);
    }
    if (*why == NULL && rest.len > 1)
        *why = "unexpected text after the labels";
    if (err != TIDE_OK)
        return err;
    return *why == NULL ? TIDE_OK : TIDE_ERR_INVALID;
}

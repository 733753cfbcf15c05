#include "name_translation_private.h"

#include "tide/base/ascii.h"
#include "tide/base/utf8.h"

#define NOTHING_LEFT "nothing is left of its name (otlp.translation_strategy)"

/* ---- Units ---- */

struct word {
    const char *unit;
    const char *word;
};

static const struct word units[] = {{"1", ""},
                                    {"%", "percent"},
                                    {"d", "days"},
                                    {"h", "hours"},
                                    {"min", "minutes"},
                                    {"s", "seconds"},
                                    {"ms", "milliseconds"},
                                    {"us", "microseconds"},
                                    {"ns", "nanoseconds"},
                                    {"By", "bytes"},
                                    {"KiBy", "kibibytes"},
                                    {"MiBy", "mebibytes"},
                                    {"GiBy", "gibibytes"},
                                    {"TiBy", "tibibytes"},
                                    {"KBy", "kilobytes"},
                                    {"MBy", "megabytes"},
                                    {"GBy", "gigabytes"},
                                    {"TBy", "terabytes"},
                                    {"m", "meters"},
                                    {"V", "volts"},
                                    {"A", "amperes"},
                                    {"J", "joules"},
                                    {"W", "watts"},
                                    {"g", "grams"},
                                    {"Cel", "celsius"},
                                    {"Hz", "hertz"}};
/* After a slash. */
static const struct word per_units[] = {{"s", "second"}, {"m", "minute"}, {"h", "hour"},
                                        {"d", "day"},    {"w", "week"},   {"mo", "month"},
                                        {"y", "year"}};

static struct tide_slice word_of(const struct word *words, size_t count, struct tide_slice unit)
{
    for (size_t i = 0; i < count; i++)
        if (tide_slice_eq(tide_slice_str(words[i].unit), unit))
            return tide_slice_str(words[i].word);
    return unit;
}

/* Splits a unit such as "By/s" into the words "bytes" and "second". A part with braces is a remark,
 * not a unit. */
static void unit_words(struct tide_slice unit, struct tide_slice *main, struct tide_slice *per)
{
    const size_t slash = tide_slice_find(unit, TIDE_SLICE("/"));

    *main = unit;
    *per = (struct tide_slice){0};
    if (slash != SIZE_MAX) {
        main->len = slash;
        *per = (struct tide_slice){unit.ptr + slash + 1, unit.len - slash - 1};
    }
    *main = tide_slice_trim(*main);
    *per = tide_slice_trim(*per);
    if (tide_slice_find(*main, TIDE_SLICE("{")) != SIZE_MAX ||
        tide_slice_find(*main, TIDE_SLICE("}")) != SIZE_MAX)
        main->len = 0;
    if (tide_slice_find(*per, TIDE_SLICE("{")) != SIZE_MAX ||
        tide_slice_find(*per, TIDE_SLICE("}")) != SIZE_MAX)
        per->len = 0;
    *main = word_of(units, sizeof(units) / sizeof(units[0]), *main);
    *per = word_of(per_units, sizeof(per_units) / sizeof(per_units[0]), *per);
}

/* ---- Metric names with underscores ---- */

static bool is_metric_char(uint8_t c)
{
    return tide_is_alnum(c) || c == ':';
}

/* Returns the next run of accepted characters, and removes it from the front of *rest. The run is
 * empty at the end. */
static struct tide_slice next_word(struct tide_slice *rest, bool underscores)
{
    struct tide_slice word;
    size_t skip = 0, end;

    while (skip < rest->len && !is_metric_char(rest->ptr[skip]) &&
           !(underscores && rest->ptr[skip] == '_'))
        skip++;
    end = skip;
    while (end < rest->len &&
           (is_metric_char(rest->ptr[end]) || (underscores && rest->ptr[end] == '_')))
        end++;
    word = (struct tide_slice){rest->ptr + skip, end - skip};
    *rest = (struct tide_slice){rest->ptr + end, rest->len - end};
    return word;
}

static bool has_word(struct tide_slice name, struct tide_slice wanted)
{
    struct tide_slice word;

    while ((word = next_word(&name, false)).len > 0)
        if (tide_slice_eq(word, wanted))
            return true;
    return false;
}

/* A name under construction: words with underscores between them. */
struct words {
    struct tide_buf *out;
    size_t start;
    struct tide_slice last; /* This word is skipped, because it goes to the end. */
};

static void add_word(struct words *words, struct tide_slice word)
{
    if (word.len == 0 || (words->last.len > 0 && tide_slice_eq(word, words->last)))
        return;
    if (words->out->len > words->start)
        tide_buf_byte(words->out, '_');
    tide_buf_slice(words->out, word);
}

/* Appends a unit to text, in which every run of characters that a metric name cannot have becomes
 * one underscore. Returns it without an underscore at its start. */
static struct tide_slice clean_unit(struct tide_slice unit, struct tide_buf *text)
{
    const size_t start = text->len;
    struct tide_slice clean;

    for (size_t i = 0; i < unit.len; i++) {
        const bool good = is_metric_char(unit.ptr[i]);

        if (good || text->len == start || text->ptr[text->len - 1] != '_')
            tide_buf_byte(text, good ? unit.ptr[i] : '_');
    }
    if (text->failed)
        return (struct tide_slice){0};
    clean = (struct tide_slice){text->ptr + start, text->len - start};
    return clean.len > 0 && clean.ptr[0] == '_' ? (struct tide_slice){clean.ptr + 1, clean.len - 1}
                                                : clean;
}

static struct tide_slice without_last_underscore(struct tide_slice text)
{
    if (text.len > 0 && text.ptr[text.len - 1] == '_')
        text.len--;
    return text;
}

static struct tide_slice type_suffix(const struct tide_otlp_metric *metric)
{
    if (metric->suffix == TIDE_OTLP_COUNTER)
        return TIDE_SLICE("total");
    if (metric->suffix == TIDE_OTLP_GAUGE && tide_slice_eq(metric->unit, TIDE_SLICE("1")))
        return TIDE_SLICE("ratio");
    return (struct tide_slice){0};
}

static void escaped_with_suffixes(const struct tide_otlp_metric *metric, struct tide_buf *out)
{
    struct words words = {.out = out, .start = out->len, .last = type_suffix(metric)};
    struct tide_slice rest = metric->name, word, main, per;
    struct tide_buf text = {0};

    unit_words(metric->unit, &main, &per);
    /* Room for both, so that the first stays where it is. */
    (void)tide_buf_reserve(&text, main.len + per.len + 2);
    per = without_last_underscore(clean_unit(per, &text));
    main = clean_unit(main, &text);
    while ((word = next_word(&rest, false)).len > 0)
        add_word(&words, word);
    if (!has_word(metric->name, main))
        add_word(&words, per.len > 0 ? without_last_underscore(main) : main);
    if (per.len > 0) {
        add_word(&words, TIDE_SLICE("per"));
        tide_buf_byte(out, '_');
        tide_buf_slice(out, per);
    }
    word = words.last;
    words.last.len = 0;
    add_word(&words, word);
    if (text.failed)
        out->failed = true;
    tide_buf_deinit(&text);
}

static void escaped(struct tide_slice name, struct tide_buf *out)
{
    struct words words = {.out = out, .start = out->len};
    struct tide_slice word;

    while ((word = next_word(&name, true)).len > 0)
        add_word(&words, word);
}

/* ---- Metric names as they are ---- */

/* Returns name without this ending and the character before it. */
static struct tide_slice without_ending(struct tide_slice name, struct tide_slice ending)
{
    if (ending.len > 0 && name.len > ending.len + 1 && tide_slice_ends(name, ending))
        name.len -= ending.len + 1;
    return name;
}

static void plain_with_suffixes(const struct tide_otlp_metric *metric, struct tide_buf *out)
{
    const struct tide_slice last = type_suffix(metric);
    struct tide_slice name = without_ending(metric->name, last), main, per;
    struct tide_buf per_text = {0};

    unit_words(metric->unit, &main, &per);
    if (per.len > 0) {
        tide_buf_str(&per_text, "per_");
        tide_buf_slice(&per_text, per);
    }
    name = without_ending(name, tide_buf_view(&per_text));
    tide_buf_slice(out, name);
    if (main.len > 0 && !tide_slice_ends(name, main)) {
        tide_buf_byte(out, '_');
        tide_buf_slice(out, main);
    }
    if (per_text.len > 0) {
        tide_buf_byte(out, '_');
        tide_buf_slice(out, tide_buf_view(&per_text));
    }
    if (last.len > 0) {
        tide_buf_byte(out, '_');
        tide_buf_slice(out, last);
    }
    if (per_text.failed)
        out->failed = true;
    tide_buf_deinit(&per_text);
}

static bool only_underscores(struct tide_slice text)
{
    for (size_t i = 0; i < text.len; i++)
        if (text.ptr[i] != '_')
            return false;
    return true;
}

const char *tide__otlp_metric_name(const struct tide_otlp_metric *metric,
                                   enum tide_otlp_strategy strategy, struct tide_buf *out)
{
    const size_t start = out->len;
    struct tide_slice name;

    if (metric->name.len == 0)
        return "it has no name";
    if (strategy == TIDE_OTLP_UTF8)
        tide_buf_slice(out, metric->name);
    else if (strategy == TIDE_OTLP_UTF8_SUFFIXES)
        plain_with_suffixes(metric, out);
    else if (strategy == TIDE_OTLP_UNDERSCORES)
        escaped(metric->name, out);
    else
        escaped_with_suffixes(metric, out);
    if (strategy == TIDE_OTLP_UTF8 || strategy == TIDE_OTLP_UTF8_SUFFIXES || out->failed)
        return NULL;
    if (out->len == start)
        return NOTHING_LEFT;
    name = (struct tide_slice){out->ptr + start, out->len - start};
    if (only_underscores(name) && !tide_slice_eq(name, metric->name))
        return NOTHING_LEFT;
    if (name.ptr[0] >= '0' && name.ptr[0] <= '9') {
        tide_buf_byte(out, '_');
        if (!out->failed) {
            memmove(out->ptr + start + 1, out->ptr + start, out->len - start - 1);
            out->ptr[start] = '_';
        }
    }
    return NULL;
}

/* ---- Label names ---- */

const char *tide__otlp_label_name(struct tide_slice name, enum tide_otlp_strategy strategy,
                                  struct tide_buf *out)
{
    static const char fault[] = "nothing is left of the name of an attribute";
    const bool as_it_is = strategy == TIDE_OTLP_UTF8 || strategy == TIDE_OTLP_UTF8_SUFFIXES;
    size_t second = 1;
    bool good;

    if (only_underscores(name) && (as_it_is || name.len != 1))
        return fault;
    if (as_it_is) {
        tide_buf_slice(out, name);
        return NULL;
    }
    while (second < name.len && tide_utf8_is_continuation(name.ptr[second]))
        second++;
    good = second >= name.len; /* A single character becomes key_, if it is no letter or digit. */
    if (name.ptr[0] >= '0' && name.ptr[0] <= '9')
        tide_buf_str(out, "key_");
    else if (!tide_is_alnum(name.ptr[0]) && (good || tide_is_alnum(name.ptr[second])))
        tide_buf_str(out, "key");
    for (size_t i = 0; i < name.len; i++) {
        if (tide_utf8_is_continuation(name.ptr[i])) /* Each character becomes one underscore. */
            continue;
        good = good || tide_is_alnum(name.ptr[i]);
        tide_buf_byte(out, tide_is_alnum(name.ptr[i]) ? name.ptr[i] : '_');
    }
    return good ? NULL : fault;
}

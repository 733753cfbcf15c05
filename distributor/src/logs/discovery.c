#include "discovery_private.h"

#include "tide/base/ascii.h"
#include "tide/base/number.h"

#define TEXT(literal)                                                                              \
    {                                                                                              \
        (const uint8_t *)(literal), sizeof(literal) - 1                                            \
    }
#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define NONE ((struct tide_slice){NULL, 0})

struct tide_slice tide__logs_service_name(struct tide_labels labels, struct tide_slice fallback)
{
    static const struct tide_slice names[] = {TEXT("service_name"),
                                              TEXT("service"),
                                              TEXT("app"),
                                              TEXT("application"),
                                              TEXT("app_name"),
                                              TEXT("name"),
                                              TEXT("app_kubernetes_io_name"),
                                              TEXT("container"),
                                              TEXT("container_name"),
                                              TEXT("k8s_container_name"),
                                              TEXT("component"),
                                              TEXT("workload"),
                                              TEXT("job"),
                                              TEXT("k8s_job_name")};

    for (size_t i = 0; i < COUNT(names); i++) {
        const struct tide_slice value = tide_labels_get(labels, names[i]);

        if (value.len > 0)
            return value;
    }
    return fallback.len > 0 ? fallback : TIDE_SLICE("unknown_service");
}

/* ---- Words ---- */

/* The names of the fields that hold a level, in the order of their precedence. */
static const struct tide_slice fields[] = {
    TEXT("level"),        TEXT("log.level"), TEXT("log_level"),    TEXT("severity"),
    TEXT("severitytext"), TEXT("lvl"),       TEXT("severity_text")};

static const struct spelling {
    struct tide_slice word, level;
    bool in_text; /* It also counts as a word of a line, outside of any field. */
} spellings[] = {
    {TEXT("info"), TEXT("info"), true},         {TEXT("debug"), TEXT("debug"), true},
    {TEXT("warn"), TEXT("warn"), true},         {TEXT("error"), TEXT("error"), true},
    {TEXT("warning"), TEXT("warn"), true},      {TEXT("err"), TEXT("error"), true},
    {TEXT("trace"), TEXT("trace"), true},       {TEXT("fatal"), TEXT("fatal"), true},
    {TEXT("critical"), TEXT("critical"), true}, {TEXT("information"), TEXT("info"), false},
    {TEXT("inf"), TEXT("info"), false},         {TEXT("dbg"), TEXT("debug"), false},
    {TEXT("wrn"), TEXT("warn"), false},         {TEXT("trc"), TEXT("trace"), false}};
/* These count only in a field of a line. A label keeps them as they are. */
static const struct spelling syslog_spellings[] = {{TEXT("emerg"), TEXT("fatal"), false},
                                                   {TEXT("alert"), TEXT("critical"), false},
                                                   {TEXT("crit"), TEXT("critical"), false},
                                                   {TEXT("notice"), TEXT("info"), false}};

/* Returns the index of a name in `fields`, or their number. */
static size_t field_index(struct tide_slice name)
{
    size_t i = 0;

    while (i < COUNT(fields) && !tide_equal_fold(name, fields[i]))
        i++;
    return i;
}

static const struct spelling *spelling_of(struct tide_slice word)
{
    for (size_t i = 0; i < COUNT(spellings); i++)
        if (tide_equal_fold(word, spellings[i].word))
            return &spellings[i];
    return NULL;
}

/* Returns the usual name of a level. A level that is not known stays as it is. */
static struct tide_slice normalized(struct tide_slice level)
{
    const struct spelling *spelling = spelling_of(level);

    return spelling != NULL ? spelling->level
                            : tide_slice_cut_utf8(level, TIDE__LOGS_LEVEL_BYTES_MAX);
}

struct tide_slice tide__logs_level_of_pairs(struct tide_labels pairs)
{
    size_t best = COUNT(fields);
    struct tide_slice level = NONE;

    for (size_t i = 0; i < pairs.count; i++) {
        const size_t index = field_index(pairs.pairs[i].name);

        if (index < best && pairs.pairs[i].value.len > 0) {
            best = index;
            level = pairs.pairs[i].value;
        }
    }
    return level.len > 0 ? normalized(level) : NONE;
}

/* ---- Lines ---- */

/* Sixteen bytes, which compilers map to SSE2 or NEON. */
typedef int8_t block __attribute__((vector_size(16)));
/* A block is searched for prefixes of three letters, so two more bytes are read. */
#define WINDOW_BYTES (sizeof(block) + 2)

/* Returns the block at `bytes`, with its letters in lower case. */
static block load_lower(const uint8_t *bytes)
{
    block loaded;

    memcpy(&loaded, bytes, sizeof(loaded));
    return loaded | 0x20;
}

/* Marks where the first three letters of a level or of a field's name are. */
static block mark_prefixes(const uint8_t window[WINDOW_BYTES])
{
    const block a = load_lower(window), b = load_lower(window + 1), c = load_lower(window + 2);

#define IS(first, third) ((a == (first)) & (c == (third)))
    return ((b == 'a') & (IS('f', 't') | IS('w', 'r'))) |
           ((b == 'e') & (IS('d', 'b') | IS('l', 'v') | IS('s', 'v'))) |
           ((b == 'r') & (IS('c', 'i') | IS('e', 'r') | IS('p', 'i') | IS('t', 'a'))) |
           ((b == 'n') & IS('i', 'f')) | ((b == 'v') & IS('l', 'l'));
#undef IS
}

/* Returns the first offset from `at` on at which such a prefix begins, or the length. */
static size_t find_prefix(struct tide_slice line, size_t at)
{
    for (; at < line.len; at += sizeof(block)) {
        uint8_t padded[WINDOW_BYTES];
        const uint8_t *window = line.ptr + at;
        uint64_t halves[2];
        block marks;

        if (line.len - at < WINDOW_BYTES)
            window = memcpy(memset(padded, 0, sizeof(padded)), window, line.len - at);
        marks = mark_prefixes(window);
        memcpy(halves, &marks, sizeof(halves));
        if ((halves[0] | halves[1]) != 0)
            return at + (size_t)((const uint8_t *)memchr(halves, 0xff, sizeof(halves)) -
                                 (const uint8_t *)halves);
    }
    return line.len;
}

/* Where a character may stand next to a word. A colon before one does not separate: "misc:error".
 */
enum { BEFORE = 1, AFTER = 2, BOTH = 3 };
static const uint8_t separators[256] = {
    [' '] = BOTH,  ['\t'] = BOTH, ['\n'] = BOTH, ['['] = BOTH,  ['('] = BOTH,    ['{'] = BOTH,
    ['"'] = BOTH,  ['\''] = BOTH, ['='] = BOTH,  ['|'] = BOTH,  [']'] = AFTER,   [')'] = AFTER,
    ['}'] = AFTER, [':'] = AFTER, [','] = AFTER, ['!'] = AFTER, ['\033'] = AFTER};

/* Returns whether a word may begin at an offset: behind a separator, or behind a colour of a
 * terminal such as ESC [1;31m. */
static bool begins_word(struct tide_slice line, size_t at)
{
    if (at == 0 || (separators[line.ptr[at - 1]] & BEFORE) != 0)
        return true;
    if (line.ptr[--at] != 'm')
        return false;
    while (at > 0 && tide_is_one_of(line.ptr[at - 1], "0123456789;"))
        at--;
    return at >= 2 && line.ptr[at - 1] == '[' && line.ptr[at - 2] == '\033';
}

/* Returns the word that begins at an offset. A long one is cut, since it cannot matter. */
static struct tide_slice word_at(struct tide_slice line, size_t at)
{
    struct tide_slice word = {line.ptr + at, 0};

    while (at + word.len < line.len && word.len < 16 &&
           (separators[word.ptr[word.len]] & AFTER) == 0)
        word.len++;
    return word;
}

/* Skips a character and returns true, if it is next. */
static bool skip(struct tide_slice line, size_t *at, uint8_t c)
{
    if (*at == line.len || line.ptr[*at] != c)
        return false;
    ++*at;
    return true;
}

static void skip_blanks(struct tide_slice line, size_t *at)
{
    while (*at < line.len && tide_is_one_of(line.ptr[*at], " \t\r\n"))
        ++*at;
}

/* The levels that pino, Bunyan and OpenTelemetry have numbers for, in ascending order. */
static const struct tide_slice numbered_levels[] = {TEXT("trace"), TEXT("debug"), TEXT("info"),
                                                    TEXT("warn"),  TEXT("error"), TEXT("fatal")};

/* Returns the level of a number of pino or Bunyan, from 10 to 60, or an empty slice. */
static struct tide_slice level_of_pino(struct tide_slice word)
{
    return word.len == 2 && word.ptr[0] >= '1' && word.ptr[0] <= '6' && word.ptr[1] == '0'
               ? numbered_levels[word.ptr[0] - '1']
               : NONE;
}

/* Returns the level after the name of a field, in JSON or logfmt, or an empty slice. */
static struct tide_slice value_at(struct tide_slice line, size_t at, bool may_be_number)
{
    const bool is_json = skip(line, &at, '"');
    const struct spelling *spelling;
    bool is_quoted;

    if (is_json)
        skip_blanks(line, &at);
    if (!skip(line, &at, is_json ? ':' : '='))
        return NONE;
    skip_blanks(line, &at);
    is_quoted = skip(line, &at, '"');
    spelling = spelling_of(word_at(line, at));
    for (size_t i = 0; spelling == NULL && i < COUNT(syslog_spellings); i++)
        if (tide_equal_fold(word_at(line, at), syslog_spellings[i].word))
            spelling = &syslog_spellings[i];
    if (spelling != NULL)
        return spelling->level;
    return may_be_number && is_json && !is_quoted ? level_of_pino(word_at(line, at)) : NONE;
}

/* The brackets and the string that are open at an offset of a line. */
struct nesting {
    size_t at, depth;
    bool in_string;
};

/* Returns how deeply the name of a field is nested; 0 for one of the line itself. Text in a string
 * is deeper than any field. Offsets must rise, so that the line is read once. */
static size_t depth_at(struct tide_slice line, size_t start, struct nesting *nesting)
{
    /* The quote of a JSON key does not count. */
    const size_t after = start + word_at(line, start).len;
    const size_t end = start - (start > 0 && line.ptr[start - 1] == '"' && after < line.len &&
                                line.ptr[after] == '"');

    for (; nesting->at < end; nesting->at++) {
        const uint8_t c = line.ptr[nesting->at];

        if (c == '"')
            nesting->in_string = !nesting->in_string;
        else if (nesting->in_string)
            nesting->at += c == '\\';
        else if (c == '{' || c == '[')
            nesting->depth++;
        else if ((c == '}' || c == ']') && nesting->depth > 0)
            nesting->depth--;
    }
    return nesting->in_string ? line.len : nesting->depth;
}

/* Returns the level of the outermost field that has a known one, or else the first word that is
 * one. */
static struct tide_slice level_of_line(struct tide_slice line)
{
    const bool is_json = tide_slice_starts(line, TIDE_SLICE("{"));
    struct nesting nesting = {.at = is_json};
    struct tide_slice best = NONE;
    size_t best_depth = SIZE_MAX;

    for (size_t at = find_prefix(line, 0); at < line.len; at = find_prefix(line, at + 1)) {
        const struct spelling *found;
        struct tide_slice word;
        bool is_priority;
        /* log.level and log_level are found by their second word. */
        const size_t start = at >= 4 && memcmp(line.ptr + at - 4, "log", 3) == 0 &&
                                     (line.ptr[at - 1] == '.' || line.ptr[at - 1] == '_')
                                 ? at - 4
                                 : at;

        if (!begins_word(line, start))
            continue;
        word = word_at(line, start);
        /* Syslog has its severity there. Other programs mean something else, so a level goes first.
         */
        is_priority = tide_equal_fold(word, TIDE_SLICE("priority"));
        if (is_priority || field_index(word) < COUNT(fields)) {
            const size_t depth = depth_at(line, start, &nesting) + is_priority;
            const struct tide_slice level =
                value_at(line, start + word.len, depth == 0 && field_index(word) == 0);

            if (level.len > 0 && depth == 0)
                return level;
            if (level.len > 0 && depth < best_depth) {
                best = level;
                best_depth = depth;
            }
        }
        found = best.len == 0 ? spelling_of(word) : NULL;
        if (found == NULL || !found->in_text)
            continue;
        best = found->level;
        if (!is_json && memchr(word.ptr, '=', line.len - start) == NULL)
            break; /* No field can follow. */
    }
    return best.len > 0 ? best : TIDE_SLICE("unknown");
}

/* Source: OpenTelemetry, "Logs Data Model", SeverityNumber. Each level has four numbers. */
static struct tide_slice level_of_severity(struct tide_slice text)
{
    int64_t number;

    if (text.len == 0 || !tide_number_parse_i64(text, &number) || number < 1 || number > 24)
        return NONE;
    return numbered_levels[(number - 1) / 4];
}

struct tide_slice tide__logs_level(struct tide_slice stream_level, struct tide_labels metadata,
                                   struct tide_slice line)
{
    struct tide_slice level = tide_labels_get(metadata, TIDE_SLICE(TIDE_LOGS_LEVEL));

    if (level.len > 0)
        return normalized(level);
    level = stream_level.len > 0 ? stream_level : tide__logs_level_of_pairs(metadata);
    if (level.len == 0 || spelling_of(level) == NULL) {
        /* Libraries have names of their own, such as SEVERE, but the numbers are standard. */
        const struct tide_slice numbered =
            level_of_severity(tide_labels_get(metadata, TIDE_SLICE("severity_number")));

        level = numbered.len > 0 ? numbered : level;
    }
    return level.len > 0 ? level : level_of_line(tide_slice_trim(line));
}

/* Each value is copied to the end of the templates, and its variables are overwritten there. So a
 * newline is on both of its sides, which ends every token. The copy stays if it is a new template.
 */
#include "template_private.h"

#include "vector_private.h"

#include "tide/base/ascii.h"
#include "tide/base/binary.h"

/* The scanner classifies a window at once, and takes the candidates that begin in its first part.
 * The rest is their lookahead. */
#define WINDOW_BYTES 64u
#define STEP_BYTES 48u
#define UNIX_TIME_DIGITS_MIN 10u
#define FRACTION_DIGITS_MIN 3u
/* A number is a Unix time if it differs from the entry's by this fraction at most: 7 hours. */
#define UNIX_TIME_TOLERANCE_BITS 16
#define CACHE_SLOTS_MAX ((size_t)1 << 14)
/* A place has random integers if its score is at least this. Each integer that is new and far from
 * the previous one adds 1, up to twice as much. Each other one takes off the penalty. */
#define RANDOM_SCORE 32u
#define PREDICTABLE_PENALTY 3u
#define PLACE_BITS 8

static_assert(WINDOW_BYTES <= TIDE_LOGS_PADDING, "the last window ends in the padding");

const uint64_t tide__logs_powers_of_ten[] = {
    UINT64_C(1),
    UINT64_C(10),
    UINT64_C(100),
    UINT64_C(1000),
    UINT64_C(10000),
    UINT64_C(100000),
    UINT64_C(1000000),
    UINT64_C(10000000),
    UINT64_C(100000000),
    UINT64_C(1000000000),
    UINT64_C(10000000000),
    UINT64_C(100000000000),
    UINT64_C(1000000000000),
    UINT64_C(10000000000000),
    UINT64_C(100000000000000),
    UINT64_C(1000000000000000),
    UINT64_C(10000000000000000),
    UINT64_C(100000000000000000),
    UINT64_C(1000000000000000000),
    UINT64_C(10000000000000000000),
};

/* Finds repeated texts. It is direct-mapped: a collision only makes a text count as new again. So
 * no input is slow, although the hash is fixed to keep the output reproducible. */
struct cache {
    struct cache_slot {
        const uint8_t *text;
        uint32_t len;
        uint32_t number; /* From 1 on; 0 in an empty slot. */
    } * slots;
    size_t mask;
};

/* The integers that follow the same text, as the values of a field do. */
struct place {
    uint64_t last;
    unsigned score;
};

struct extractor {
    struct tide__logs_variables *variables;
    struct cache templates, ids, decimals, integers;
    struct place places[1u << PLACE_BITS];
    struct tide__logs_clocks clocks;
    /* The current value. */
    const uint8_t *original;
    uint8_t *copy;
    int64_t time_ns;
    bool has_clock;
};

static void cache_init(struct tide_frame_writer *writer, size_t value_count, struct cache *cache)
{
    size_t count = 64;

    while (count < 2 * value_count && count < CACHE_SLOTS_MAX)
        count *= 2;
    cache->mask = count - 1;
    cache->slots = tide_frame_writer_array(writer, count, sizeof(*cache->slots));
    if (cache->slots != NULL)
        memset(cache->slots, 0, count * sizeof(*cache->slots));
}

/* Returns the slot of a text, which stays borrowed. If it is new, the slot's number is 0. */
static struct cache_slot *cache_find(struct cache *cache, struct tide_slice text)
{
    struct cache_slot *slot = &cache->slots[tide_hash64(text, 0) & cache->mask];

    if (slot->number == 0 || !tide_slice_eq((struct tide_slice){slot->text, slot->len}, text))
        *slot = (struct cache_slot){text.ptr, (uint32_t)text.len, 0};
    return slot;
}

static void add_integer(struct tide_buf *array, uint64_t value)
{
    uint8_t *to = tide_buf_reserve(array, sizeof(value));

    if (to != NULL) {
        memcpy(to, &value, sizeof(value));
        array->len += sizeof(value);
    }
}

/* Adds the reference for a variable of the current value. Returns whether the variable is new. */
static bool add_reference(const struct extractor *extractor, const uint8_t *start, size_t len,
                          struct cache *cache, struct tide_buf *references)
{
    struct cache_slot *slot = cache_find(
        cache, (struct tide_slice){extractor->original + (start - extractor->copy), len});
    const uint32_t number = (uint32_t)(references->len / sizeof(uint64_t)) + 1;
    const bool is_new = slot->number == 0;

    add_integer(references, is_new ? 0 : number - slot->number);
    slot->number = number;
    return is_new;
}

/* ---- Tokens. Each take_ function returns where the scan continues. ---- */

/* Appends up to count_max digits to *value, and returns their number. */
static size_t parse_digits(const uint8_t *text, size_t count_max, uint64_t *value)
{
    uint64_t sum = *value;
    size_t count = 0;

    for (; count < count_max && tide_is_digit(text[count]); count++)
        sum = sum * 10 + (uint64_t)(text[count] - '0');
    *value = sum;
    return count;
}

static uint8_t *take_id(struct extractor *extractor, uint8_t *start, size_t len)
{
    struct tide__logs_variables *variables = extractor->variables;
    uint8_t *to = add_reference(extractor, start, len, &extractor->ids, &variables->id_references)
                      ? tide_buf_reserve(&variables->ids, (len + 1) / 2)
                      : NULL;

    if (to != NULL) {
        for (size_t i = 0; i < len; i++) {
            const unsigned digit = (start[i] & 15u) + 9 * (start[i] >> 6u);

            to[i / 2] = (uint8_t)(i % 2 == 0 ? digit << 4 : to[i / 2] | digit);
        }
        variables->ids.len += (len + 1) / 2;
    }
    memset(start, TIDE__LOGS_FILLER, len);
    start[0] = TIDE__LOGS_ID;
    return start + len;
}

/* Notes an integer, and returns whether those in its place are random, as ids of users are. zstd
 * does better with those that repeat or count up. */
static bool is_random(struct extractor *extractor, const uint8_t *start, size_t len, uint64_t value)
{
    const size_t offset = (size_t)(start - extractor->copy), before = offset < 4 ? offset : 4;
    struct place *place =
        &extractor->places[tide_hash64((struct tide_slice){start - before, before}, 0) >>
                           (64 - PLACE_BITS)];
    struct cache_slot *slot =
        cache_find(&extractor->integers, (struct tide_slice){extractor->original + offset, len});
    const uint64_t distance = value > place->last ? value - place->last : place->last - value;

    if (slot->number == 0 && distance > value / 64)
        place->score += place->score < 2 * RANDOM_SCORE;
    else
        place->score -= place->score < PREDICTABLE_PENALTY ? place->score : PREDICTABLE_PENALTY;
    slot->number = 1;
    place->last = value;
    return place->score >= RANDOM_SCORE;
}

/* Returns NULL if no decimal or Unix time begins at `start`. */
static uint8_t *take_number(struct extractor *extractor, uint8_t *start)
{
    struct tide__logs_variables *variables = extractor->variables;
    uint64_t value = 0, predicted = 0;
    const size_t whole = parse_digits(start, TIDE__LOGS_NUMBER_DIGITS_MAX, &value);
    const size_t fraction =
        start[whole] != '.'
            ? 0
            : parse_digits(start + whole + 1, TIDE__LOGS_NUMBER_DIGITS_MAX - whole, &value);
    const size_t len = whole + (fraction > 0) + fraction;
    enum tide__logs_marker kind = TIDE__LOGS_DECIMAL;

    /* Further dots make it an address or a version. */
    if (whole == 0 || tide__logs_is_hex(start[-1]) || start[-1] == '.' ||
        tide__logs_is_hex(start[len]) || (start[len] == '.' && tide_is_digit(start[len + 1])))
        return NULL;
    if (whole >= UNIX_TIME_DIGITS_MIN) {
        predicted = tide__logs_unix_time(extractor->time_ns, whole + fraction);
        if ((value > predicted ? value - predicted : predicted - value) <= predicted >>
            UNIX_TIME_TOLERANCE_BITS)
            kind = TIDE__LOGS_UNIX_TIME;
    }
    if (kind == TIDE__LOGS_UNIX_TIME)
        add_integer(&variables->time_errors, tide_zigzag((int64_t)(value - predicted)));
    else if (fraction > 0
                 ? fraction < FRACTION_DIGITS_MIN
                 : len < TIDE__LOGS_DECIMAL_BYTES_MIN || !is_random(extractor, start, len, value))
        return NULL;
    else if (add_reference(extractor, start, len, &extractor->decimals,
                           &variables->decimal_references))
        add_integer(&variables->decimals, value);
    memset(start, TIDE__LOGS_FILLER, len);
    start[0] = (uint8_t)kind;
    if (fraction > 0)
        start[whole] = '.';
    return start + len;
}

/* Reads hh:mm:ss as seconds. */
static bool parse_clock(const uint8_t *text, uint64_t *seconds)
{
    *seconds = 0;
    for (size_t at = 0; at < TIDE__LOGS_CLOCK_BYTES; at += 3) {
        uint64_t part = 0;

        if ((at > 0 && text[at - 1] != ':') || parse_digits(text + at, 2, &part) != 2 ||
            part >= (at == 0 ? 24 : 60))
            return false;
        *seconds = *seconds * 60 + part;
    }
    return !tide__logs_is_hex(text[-1]) && !tide__logs_is_hex(text[TIDE__LOGS_CLOCK_BYTES]);
}

/* Returns NULL if no clock begins at `start`. */
static uint8_t *take_clock(struct extractor *extractor, uint8_t *start)
{
    uint8_t *fraction = start + TIDE__LOGS_CLOCK_BYTES + 1;
    uint64_t seconds, clock;
    size_t digits = 0;

    if (!parse_clock(start, &seconds))
        return NULL;
    clock = seconds;
    if (fraction[-1] == '.' || fraction[-1] == ',')
        digits = parse_digits(fraction, TIDE__LOGS_FRACTION_DIGITS_MAX, &clock);
    if (digits > 0 && tide__logs_is_hex(fraction[digits])) {
        digits = 0;
        clock = seconds;
    }
    /* Later clocks without a fraction are mostly data, unrelated to the time of the entry. */
    if (digits == 0 && extractor->has_clock)
        return NULL;
    extractor->has_clock = true;

    start[0] = TIDE__LOGS_ENTRY_CLOCK;
    if (clock != tide__logs_clock_of((uint64_t)extractor->time_ns % TIDE__LOGS_DAY_NS, digits)) {
        const uint64_t predicted = tide__logs_clocks_predict(&extractor->clocks, digits);

        start[0] = TIDE__LOGS_CLOCK;
        add_integer(&extractor->variables->time_errors, tide_zigzag((int64_t)(clock - predicted)));
        tide__logs_clocks_update(&extractor->clocks, digits, predicted, clock);
    }
    start[1] = start[3] = start[4] = start[6] = start[7] = TIDE__LOGS_FILLER;
    memset(fraction, TIDE__LOGS_FILLER, digits);
    return digits > 0 ? fraction + digits : fraction - 1;
}

static uint8_t *take_hex_run(struct extractor *extractor, uint8_t *start)
{
    size_t len = 0, more;
    uint8_t *end;

    do {
        more = (size_t)__builtin_ctzll(~vector_hex(vector_load(start + len)));
        len += more;
    } while (more == VECTOR_BYTES);
    if (tide__logs_is_id(start, len))
        return take_id(extractor, start, len);
    end = take_number(extractor, start);
    return end != NULL ? end : start + len;
}

static uint8_t *take_candidate(struct extractor *extractor, uint8_t *at)
{
    uint8_t *start = at, *end = NULL;

    if (tide__logs_is_hex(*at))
        return take_hex_run(extractor, at);
    /* These walk back only over digits, so they cannot enter an earlier variable. */
    if (*at == ':' && tide_is_digit(at[-1]) && tide_is_digit(at[-2])) {
        end = take_clock(extractor, at - 2);
    } else if (*at == '.') {
        while (tide_is_digit(start[-1]) && at - start < (ptrdiff_t)UNIX_TIME_DIGITS_MIN)
            start--;
        end = take_number(extractor, start);
    }
    return end != NULL ? end : at + 1;
}

/* Returns a bit for each byte of a window that may belong to a variable: the first of 5
 * hexadecimal digits, the first colon of a clock, the point of a decimal. Markers get one too. */
static uint64_t find_candidates(const uint8_t *window)
{
    uint64_t hex = 0, colons = 0, points = 0, markers = 0, hex_2, hex_5;

#pragma GCC unroll 4
    for (unsigned at = 0; at < WINDOW_BYTES; at += VECTOR_BYTES) {
        const byte_vector bytes = vector_load(window + at);

        hex |= vector_hex(bytes) << at;
        colons |= vector_equal(bytes, ':') << at;
        points |= vector_equal(bytes, '.') << at;
        markers |= vector_at_least(bytes, TIDE__LOGS_FILLER) << at;
    }
    hex_2 = hex & hex >> 1;
    hex_5 = hex_2 & hex_2 >> 2 & hex >> 4;
    return (hex_5 | (colons & hex_2 >> 1 & colons >> 3) | (points & hex >> 1 & hex_2 >> 2) |
            markers) &
           ((UINT64_C(1) << STEP_BYTES) - 1);
}

/* Turns the copy into a template. Returns false if it has a marker. */
static bool extract_variables(struct extractor *extractor, size_t len)
{
    const uint8_t *end = extractor->copy + len;

    for (uint8_t *window = extractor->copy; window < end;) {
        uint64_t candidates = find_candidates(window);
        size_t done = 0;

        if (end - window < (ptrdiff_t)STEP_BYTES)
            candidates &= (UINT64_C(1) << (end - window)) - 1;
        while (candidates != 0) {
            uint8_t *at = window + __builtin_ctzll(candidates);

            if (*at >= TIDE__LOGS_FILLER)
                return false;
            done = (size_t)(take_candidate(extractor, at) - window);
            candidates = done < STEP_BYTES ? candidates >> done << done : 0;
        }
        window += done > STEP_BYTES ? done : STEP_BYTES;
    }
    return true;
}

/* ---- Columns ---- */

bool tide__logs_templates_extract(struct tide_frame_writer *writer,
                                  const struct tide__logs_values *values, size_t bytes,
                                  struct tide__logs_templates *out)
{
    struct tide__logs_variables *variables = &out->variables;
    struct extractor extractor = {.variables = variables};
    uint8_t *text = tide_frame_writer_array(writer, 1 + bytes + values->count, 1);
    bool has_marker = false;

    *out = (struct tide__logs_templates){
        .lengths = tide_frame_writer_array(writer, values->count, sizeof(*out->lengths))};
    cache_init(writer, values->count, &extractor.templates);
    cache_init(writer, values->count, &extractor.ids);
    cache_init(writer, values->count, &extractor.decimals);
    cache_init(writer, values->count, &extractor.integers);
    if (text == NULL || writer->out.failed)
        return false;
    *text++ = '\n';
    out->text.ptr = text;
    for (size_t i = 0; i < values->count && !has_marker; i++) {
        const size_t len = values->texts[i].len;
        struct cache_slot *slot;

        extractor.original = values->texts[i].ptr;
        extractor.copy = text + out->text.len;
        extractor.time_ns = values->times_ns[tide__logs_row(values->rows, i)];
        extractor.has_clock = false;
        tide__logs_clocks_begin(&extractor.clocks, extractor.time_ns);
        memcpy(extractor.copy, extractor.original, len);
        extractor.copy[len] = '\n';
        has_marker = !extract_variables(&extractor, len);
        slot = cache_find(&extractor.templates, (struct tide_slice){extractor.copy, len});
        tide_buf_uvarint(&out->numbers, slot->number);
        if (slot->number == 0) {
            out->lengths[out->count++] = len;
            out->text.len += len + 1;
            slot->number = (uint32_t)out->count;
        }
    }
    writer->out.failed = out->numbers.failed || variables->ids.failed ||
                         variables->id_references.failed || variables->decimals.failed ||
                         variables->decimal_references.failed || variables->time_errors.failed;
    return !has_marker && !writer->out.failed;
}

void tide__logs_templates_deinit(struct tide__logs_templates *templates)
{
    tide_buf_deinit(&templates->numbers);
    tide_buf_deinit(&templates->variables.ids);
    tide_buf_deinit(&templates->variables.id_references);
    tide_buf_deinit(&templates->variables.decimals);
    tide_buf_deinit(&templates->variables.decimal_references);
    tide_buf_deinit(&templates->variables.time_errors);
}

static void write_array(struct tide_frame_writer *writer, const struct tide_buf *array)
{
    const size_t count = array->len / sizeof(uint64_t);

    tide_buf_uvarint(&writer->out, count);
    tide_frame_put_integers(writer, (const uint64_t *)(const void *)array->ptr, count);
}

void tide__logs_variables_write(struct tide_frame_writer *writer,
                                const struct tide__logs_variables *variables)
{
    write_array(writer, &variables->id_references);
    write_array(writer, &variables->decimal_references);
    write_array(writer, &variables->decimals);
    write_array(writer, &variables->time_errors);
}

/* Templates and variables, after CLP (Rodrigues, Luo and Yuan, OSDI 2021). The template of a value
 * is the value with the digits of its variables overwritten, so both have the same length and the
 * same text at the same offsets. Equal templates are stored once.
 *
 * Only those tokens become variables that zstd compresses badly. Other numbers are cheaper in the
 * template, where they remain part of long matches.
 *
 * Searches rely on two rules:
 * - A variable overwrites only the digits 0 to 9 and a to f.
 * - Each maximal run of these digits for which tide__logs_is_id() holds is one id variable. */
#ifndef TIDE_LOGCHUNK_TEMPLATE_PRIVATE_H
#define TIDE_LOGCHUNK_TEMPLATE_PRIVATE_H

#include "column_private.h"

/* The first digit of a variable becomes its kind, and the others become the filler. UTF-8 never has
 * these bytes. A column in which they occur is stored without templates. */
enum tide__logs_marker {
    TIDE__LOGS_FILLER = 0xf8,
    TIDE__LOGS_ID,          /* Hexadecimal. */
    TIDE__LOGS_DECIMAL,     /* With a fraction of at least 3 digits, or a random integer. */
    TIDE__LOGS_UNIX_TIME,   /* Close to the entry's timestamp, in any decimal unit. */
    TIDE__LOGS_CLOCK,       /* hh:mm:ss, with or without a fraction. */
    TIDE__LOGS_ENTRY_CLOCK, /* The same, and equal to the entry's timestamp in UTC. */
};

#define TIDE__LOGS_ID_DIGITS_MIN 16u
#define TIDE__LOGS_NUMBER_DIGITS_MAX 19u /* These fit into 64 bits. */
#define TIDE__LOGS_DECIMAL_BYTES_MIN 5u  /* No variable is shorter. */
#define TIDE__LOGS_CLOCK_BYTES 8u        /* Without the fraction. */
#define TIDE__LOGS_FRACTION_DIGITS_MAX 9u
#define TIDE__LOGS_DAY_S 86400u
#define TIDE__LOGS_DAY_NS (TIDE__LOGS_DAY_S * UINT64_C(1000000000))

extern const uint64_t tide__logs_powers_of_ten[TIDE__LOGS_NUMBER_DIGITS_MAX + 1];

static inline bool tide__logs_is_hex(uint8_t c)
{
    return ((uint8_t)(c - '0') <= 9) | ((uint8_t)(c - 'a') <= 5);
}

static inline bool tide__logs_has_letter(const uint8_t *digits, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (digits[i] >= 'a')
            return true;
    return false;
}

/* Returns whether a run of hexadecimal digits is an id. If so, each run that contains it is one. */
static inline bool tide__logs_is_id(const uint8_t *digits, size_t count)
{
    if (count < TIDE__LOGS_ID_DIGITS_MIN || count > TIDE__LOGS_NUMBER_DIGITS_MAX)
        return count >= TIDE__LOGS_ID_DIGITS_MIN;
    return tide__logs_has_letter(digits, count);
}

/* Returns a timestamp as a number of so many digits: 10 are seconds, 19 are nanoseconds. */
static inline uint64_t tide__logs_unix_time(int64_t time_ns, size_t digits)
{
    return (uint64_t)time_ns / tide__logs_powers_of_ten[TIDE__LOGS_NUMBER_DIGITS_MAX - digits];
}

/* ---- Prediction of clocks ---- */

/* The first clock of a value is expected at the same distance from the entry's timestamp as last
 * time, and each further clock at the same distance from the one before it. This covers time zones,
 * and timestamps that a collector took later. Clocks count in units of their last digit. */
struct tide__logs_clocks {
    uint64_t reference_ns; /* A time of day. */
    size_t index; /* The next clock in the value has this index; later ones share the last. */
    uint64_t distances_ns[4]; /* Below a day. */
};

/* Converts a time of day to the unit of a clock with so many digits in its fraction. */
static inline uint64_t tide__logs_clock_of(uint64_t day_ns, size_t digits)
{
    switch (digits) { /* Dividing by a constant is ten times as fast. */
    case 0:
        return day_ns / 1000000000;
    case 3:
        return day_ns / 1000000;
    case 6:
        return day_ns / 1000;
    case 9:
        return day_ns;
    default:
        return day_ns / tide__logs_powers_of_ten[TIDE__LOGS_FRACTION_DIGITS_MAX - digits];
    }
}

static inline void tide__logs_clocks_begin(struct tide__logs_clocks *clocks, int64_t time_ns)
{
    clocks->reference_ns = (uint64_t)time_ns % TIDE__LOGS_DAY_NS;
    clocks->index = 0;
}

static inline uint64_t tide__logs_clocks_predict(const struct tide__logs_clocks *clocks,
                                                 size_t digits)
{
    return tide__logs_clock_of(
        (clocks->reference_ns + clocks->distances_ns[clocks->index]) % TIDE__LOGS_DAY_NS, digits);
}

/* Both clocks are below a day. */
static inline void tide__logs_clocks_update(struct tide__logs_clocks *clocks, size_t digits,
                                            uint64_t predicted, uint64_t actual)
{
    const uint64_t unit_ns = tide__logs_powers_of_ten[TIDE__LOGS_FRACTION_DIGITS_MAX - digits];
    uint64_t *distance_ns = &clocks->distances_ns[clocks->index];

    *distance_ns = (*distance_ns + TIDE__LOGS_DAY_NS + actual * unit_ns - predicted * unit_ns) %
                   TIDE__LOGS_DAY_NS;
    clocks->reference_ns = actual * unit_ns;
    clocks->index += clocks->index + 1 < sizeof(clocks->distances_ns) / sizeof(*distance_ns);
}

/* ---- Writing (template_extract.c) ---- */

/* The variables of a column in the order of their occurrence. All but `ids` are arrays of uint64_t.
 * A reference is 0 for a new value, or says how many variables of its kind ago the value was. */
struct tide__logs_variables {
    struct tide_buf ids; /* Two digits in a byte. Each id begins a byte. */
    struct tide_buf id_references;
    struct tide_buf decimals; /* Their digits as an integer. */
    struct tide_buf decimal_references;
    /* Clocks and Unix times have their actual minus their predicted value here, in zigzag. */
    struct tide_buf time_errors;
};

struct tide__logs_templates {
    size_t count;
    uint64_t *lengths;
    struct tide_slice text;  /* A newline follows each template. */
    struct tide_buf numbers; /* A uvarint for each value: 0 for a new template, or its index + 1. */
    struct tide__logs_variables variables;
};

/* Splits values of so many bytes into templates and variables. Returns false if one has a marker,
 * or if the writer has failed. Deinit `out` in any case. */
bool tide__logs_templates_extract(struct tide_frame_writer *writer,
                                  const struct tide__logs_values *values, size_t bytes,
                                  struct tide__logs_templates *out);
void tide__logs_templates_deinit(struct tide__logs_templates *templates);
void tide__logs_variables_write(struct tide_frame_writer *writer,
                                const struct tide__logs_variables *variables);

/* ---- Reading (template_render.c) ---- */

/* Returns the text of a column whose templates and ids are decoded. The reader stands at its
 * variables. NULL if the reader has failed. */
const uint8_t *tide__logs_templates_render(struct tide_frame_reader *reader,
                                           const struct tide__logs_decoded *decoded,
                                           const int64_t *times_ns);

#endif

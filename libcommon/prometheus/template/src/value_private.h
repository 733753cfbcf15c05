/* The values that templates work with, and their text in the forms of Go's fmt package. */
#ifndef TIDE_TEMPLATE_VALUE_PRIVATE_H
#define TIDE_TEMPLATE_VALUE_PRIVATE_H

#include "time_zone_private.h"

#include "tide/template/template.h"

enum tide__value_kind {
    TIDE__VALUE_NIL,
    TIDE__VALUE_BOOL,
    TIDE__VALUE_INT,
    TIDE__VALUE_FLOAT,
    TIDE__VALUE_STRING,
    TIDE__VALUE_LABELS, /* A map from label names to texts. */
    TIDE__VALUE_ARGS,   /* A map from arg0, arg1, … to values. */
    TIDE__VALUE_OBJECT, /* From JSON: a map from texts to values, */
    TIDE__VALUE_ARRAY,  /* and a list of values. */
    TIDE__VALUE_SAMPLE,
    TIDE__VALUE_SAMPLES,
    TIDE__VALUE_HISTOGRAM,
    TIDE__VALUE_FLOATS, /* The buckets of a histogram, or their bounds. */
    TIDE__VALUE_SPAN,
    TIDE__VALUE_SPANS,
    TIDE__VALUE_TIME,
    TIDE__VALUE_LOCATION, /* The zone of `time`. */
    TIDE__VALUE_DATA      /* The data of the template: `.` outside of blocks. */
};

/* Go's types of integers. The last three are printed as texts, and have methods. */
enum tide__int_type {
    TIDE__INT,
    TIDE__INT_64,
    TIDE__INT_BYTE,
    TIDE__INT_DURATION, /* In nanoseconds. */
    TIDE__INT_MONTH,    /* 1 to 12. */
    TIDE__INT_WEEKDAY   /* 0 is Sunday. */
};

struct tide__time {
    int64_t s;  /* Since 1970, in UTC. At most a million years from then. */
    int64_t ns; /* 0 to 999,999,999. */
    const struct tide__zone *zone;
};

struct tide__member;

struct tide__value {
    enum tide__value_kind kind;
    enum tide__int_type int_type; /* TIDE__INT for other kinds. */
    union {
        int64_t integer; /* INT; BOOL as 0 or 1. */
        double number;
        struct tide_slice text;
        struct tide_labels labels;
        struct {
            const struct tide__value *items;
            size_t count;
            uint32_t depth; /* Nesting depth of maps, including this one. */
        } args;
        struct {
            const struct tide__member *items; /* An OBJECT's are sorted by key. */
            size_t count;
        } members;
        const struct tide_template_sample *sample;
        struct {
            const struct tide_template_sample *items;
            size_t count;
        } samples;
        const struct tide_template_histogram *histogram;
        struct {
            const double *items;
            size_t count;
        } floats;
        const struct tide_template_span *span;
        struct {
            const struct tide_template_span *items;
            size_t count;
        } spans;
        struct tide__time time;
        const struct tide_template_data *data;
    } u;
};

struct tide__member {
    struct tide_slice key;
    struct tide__value value;
    size_t position; /* In the JSON text. */
};

static inline struct tide__value tide__bool(bool v)
{
    return (struct tide__value){.kind = TIDE__VALUE_BOOL, .u.integer = v};
}

static inline struct tide__value tide__int(enum tide__int_type type, int64_t v)
{
    return (struct tide__value){.kind = TIDE__VALUE_INT, .int_type = type, .u.integer = v};
}

static inline struct tide__value tide__float(double v)
{
    return (struct tide__value){.kind = TIDE__VALUE_FLOAT, .u.number = v};
}

static inline struct tide__value tide__string(struct tide_slice v)
{
    return (struct tide__value){.kind = TIDE__VALUE_STRING, .u.text = v};
}

/* ---- value.c ---- */

/* Returns the name of a value's type in Go, for messages. */
const char *tide__value_type(const struct tide__value *v);
/* Returns whether `if` takes the value for true: it is neither zero nor empty. */
bool tide__value_truth(const struct tide__value *v);

/* Gets field i of a structure. Returns its name, or NULL if there is no such field. */
const char *tide__value_field(const struct tide__value *v, size_t i, struct tide__value *out);
/* Returns the value of a key in a map, or the zero value of its elements. */
struct tide__value tide__value_lookup(const struct tide__value *map, struct tide_slice key);
/* Returns the number of elements of a map or list, or SIZE_MAX if the value is neither. */
size_t tide__value_count(const struct tide__value *v);

/* Returns whether the value is a map with texts as keys. */
bool tide__value_is_map(const struct tide__value *v);
/* Returns whether the value is a list: of samples, floats, spans or any values. */
bool tide__value_is_list(const struct tide__value *v);
/* Returns element i of a list, which must have it. */
struct tide__value tide__list_item(const struct tide__value *list, size_t i);
/* Returns the elements from `first` to before `end` of a list that is not empty. */
struct tide__value tide__list_slice(const struct tide__value *list, size_t first, size_t end);

/* A place in a map or list. It begins zeroed. */
struct tide__element {
    size_t count; /* Elements so far. */
    size_t arg;   /* The number in the key, for ARGS. */
    char name[24];
    struct tide__value key; /* An index, or a text that may point into `name`. */
    struct tide__value value;
};
/* Moves to the next element, by rising key. Returns false if there is none. */
bool tide__value_next(const struct tide__value *v, struct tide__element *element);

/* Appends what the method String of the value returns. Returns false if it has none. */
bool tide__value_string(const struct tide__value *v, struct tide_buf *out);

/* ---- value_format.c ---- */

/* Returns true if a text that is made of values is too long already. It cannot be used then, so
 * nothing more is appended. */
static inline bool tide__text_is_full(const struct tide_buf *text)
{
    return text->failed || text->len > TIDE_TEMPLATE_OUTPUT_BYTES_MAX;
}
/* Appends the value as Go's fmt.Print() does, to a text of its own. */
void tide__value_print(const struct tide__value *v, struct tide_buf *out);
/* Appends the value as an action of a template does. */
void tide__value_show(const struct tide__value *v, struct tide_buf *out);
/* Appends `format` with its verbs replaced, as Go's fmt.Printf() does. Mistakes such as a wrong
 * type do not fail; they show in the text, as in "%!d(float64=5)". */
void tide__value_printf(struct tide_slice format, const struct tide__value *args, size_t count,
                        struct tide_buf *out);

/* ---- time_methods.c ---- */

/* The beginning of the year 1, in seconds since 1970: Go's zero time. */
#define TIDE__YEAR_1_S INT64_C(-62135596800)
/* Returns the days from 1970 to the first of a month, which is counted from January of the year 0.
 */
int64_t tide__days_until(int64_t month);

/* ---- time_format.c ---- */

/* Appends a time in a layout of Go's Time.Format(), such as "2006-01-02". */
void tide__time_format(struct tide__time time, struct tide_slice layout, struct tide_buf *out);
/* Reads a time in such a layout, as Go's time.ParseInLocation() does. If the text has an offset or
 * abbreviation that is not the zone's, the result is in `fixed`, which borrows from the text.
 * Returns false if the text does not fit the layout. */
bool tide__time_parse(struct tide_slice layout, struct tide_slice text,
                      const struct tide__zone *zone, struct tide__zone *fixed,
                      struct tide__time *out);
/* Appends a duration as Go's Duration.String() does: "1h2m3.5s", "1.5ms". */
void tide__duration_format(int64_t ns, struct tide_buf *out);
const char *tide__month_name(int64_t month);
const char *tide__weekday_name(int64_t day);

#endif

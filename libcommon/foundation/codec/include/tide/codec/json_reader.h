/* Parses JSON (RFC 8259) into a flat array of values, with simdjson.
 *
 * The reader is lenient, so that one stray byte does not cost a whole request. Strings keep invalid
 * UTF-8, control characters and unknown escapes as they are, and an unpaired surrogate becomes
 * U+FFFD. Numbers may have any size, and may be NaN or Infinity. Threads: one at a time. */
#ifndef TIDE_CODEC_JSON_READER_H
#define TIDE_CODEC_JSON_READER_H

#include "tide/base/slice.h"

/* Limits of one text, which bound the stack and the memory of a reader. Keys count as values. */
#define TIDE_JSON_READER_DEPTH_MAX 1024u
#define TIDE_JSON_READER_VALUES_MAX ((size_t)1 << 21)

enum tide_json_type {
    TIDE_JSON_NULL,
    TIDE_JSON_BOOL,
    TIDE_JSON_INTEGER, /* Written without fraction and exponent, and in the range of int64_t. */
    TIDE_JSON_REAL,
    TIDE_JSON_STRING,
    TIDE_JSON_ARRAY, /* Its items follow it. */
    TIDE_JSON_OBJECT /* Its members follow it in their order, each as a key and a value. */
};

struct tide_json_value {
    enum tide_json_type type;
    uint32_t span; /* The number of values that it consists of, itself included. */
    union {
        bool boolean;
        int64_t integer;
        double real;
        struct tide_slice text; /* Without escapes. */
    } as;
};

struct tide_json_reader;

struct tide_json_reader *tide_json_reader_new(void);         /* NULL: no memory. */
void tide_json_reader_free(struct tide_json_reader *reader); /* NULL is allowed. */

/* Parses a text, which needs no padding. The values and their strings belong to the reader, and are
 * valid until its next text. It keeps buffers for the largest text so far.
 * Errors with diag: TIDE_ERR_INVALID, TIDE_ERR_TOO_LARGE. Without: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_json_read(struct tide_json_reader *reader,
                                               struct tide_slice text,
                                               const struct tide_json_value **out,
                                               struct tide_diag *diag);

/* Returns whether there is a value, and it has this type. */
static inline bool tide_json_is(const struct tide_json_value *value, enum tide_json_type type)
{
    return value != NULL && value->type == type;
}

/* Returns the value of the last member with this key, or NULL if there is none or `object` is
 * something else. Searches linearly. */
const struct tide_json_value *tide_json_member(const struct tide_json_value *object,
                                               struct tide_slice key);
/* Returns whether a value is an array or an object that is not empty. It may be NULL. */
static inline bool tide_json_has_content(const struct tide_json_value *value)
{
    return value != NULL && value->span > 1;
}
/* Returns whether a key is repeated in such a way that tide_json_member() passes over a value with
 * content. A reader that stores data must not acknowledge that. */
bool tide_json_member_is_shadowed(const struct tide_json_value *object, struct tide_slice key);

/* NOLINTBEGIN(bugprone-macro-parentheses): the first argument is a name that is declared here. */
/* Loops over the items of an array. */
#define TIDE_JSON_EACH_ITEM(item, array)                                                           \
    for (const struct tide_json_value *item = (array) + 1; item < (array) + (array)->span;         \
         item += item->span)
/* Loops over the keys of an object. The value of a key is key + 1. */
#define TIDE_JSON_EACH_KEY(key, object)                                                            \
    for (const struct tide_json_value *key = (object) + 1; key < (object) + (object)->span;        \
         key += 1 + key[1].span)
/* NOLINTEND(bugprone-macro-parentheses) */

#endif

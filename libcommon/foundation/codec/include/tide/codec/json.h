/* Writes JSON text to a buffer, in the format of the Prometheus HTTP API. */
#ifndef TIDE_CODEC_JSON_H
#define TIDE_CODEC_JSON_H

#include "tide/base/slice.h"

/* Deepest nesting of objects and arrays. */
#define TIDE_JSON_DEPTH_MAX 64

/* Writes one JSON value. It adds the commas itself. Calls must make sense: a key before each value
 * in an object, and an end for each begin; this is asserted. If memory runs out, the buffer
 * remembers it. Between calls the caller may take the content of the buffer, to stream it. One
 * thread at a time. */
struct tide_json {
    struct tide_buf *out; /* Borrowed. */
    uint64_t has_items;   /* Bit d is set if the container at depth d has an item. */
    uint64_t is_object;   /* Bit d is set if that container is an object. */
    uint32_t depth;
    bool after_key;
};

static inline struct tide_json tide_json(struct tide_buf *out)
{
    return (struct tide_json){.out = out};
}

void tide_json_object_begin(struct tide_json *json);
void tide_json_object_end(struct tide_json *json);
void tide_json_array_begin(struct tide_json *json);
void tide_json_array_end(struct tide_json *json);

/* Strings and keys are escaped like Go's encoding/json does without HTML escapes: invalid UTF-8
 * becomes \ufffd, and U+2028 and U+2029 are escaped. */
void tide_json_key(struct tide_json *json, struct tide_slice key);
void tide_json_key_str(struct tide_json *json, const char *key);
void tide_json_string(struct tide_json *json, struct tide_slice text);
void tide_json_str(struct tide_json *json, const char *text);
void tide_json_i64(struct tide_json *json, int64_t v);
void tide_json_u64(struct tide_json *json, uint64_t v);
/* Writes a number. NaN and infinities, which JSON does not have, become null. */
void tide_json_number(struct tide_json *json, double v);
void tide_json_bool(struct tide_json *json, bool v);
void tide_json_null(struct tide_json *json);
/* Write a key and its value. */
static inline void tide_json_field_str(struct tide_json *json, const char *key, const char *text)
{
    tide_json_key_str(json, key);
    tide_json_str(json, text);
}
static inline void tide_json_field_string(struct tide_json *json, const char *key,
                                          struct tide_slice text)
{
    tide_json_key_str(json, key);
    tide_json_string(json, text);
}
static inline void tide_json_field_i64(struct tide_json *json, const char *key, int64_t v)
{
    tide_json_key_str(json, key);
    tide_json_i64(json, v);
}
static inline void tide_json_field_u64(struct tide_json *json, const char *key, uint64_t v)
{
    tide_json_key_str(json, key);
    tide_json_u64(json, v);
}

static inline void tide_json_field_number(struct tide_json *json, const char *key, double number)
{
    tide_json_key_str(json, key);
    tide_json_number(json, number);
}
static inline void tide_json_field_bool(struct tide_json *json, const char *key, bool v)
{
    tide_json_key_str(json, key);
    tide_json_bool(json, v);
}
/* Write a key and begin its value. */
static inline void tide_json_field_array(struct tide_json *json, const char *key)
{
    tide_json_key_str(json, key);
    tide_json_array_begin(json);
}
static inline void tide_json_field_object(struct tide_json *json, const char *key)
{
    tide_json_key_str(json, key);
    tide_json_object_begin(json);
}

/* Writes text that is already JSON. */
void tide_json_raw(struct tide_json *json, struct tide_slice text);

/* Writes a time in seconds, with three decimals or none, as Prometheus does: 1435781451.781, 0,
 * -1.500. */
void tide_json_timestamp(struct tide_json *json, int64_t ms);
/* Writes a sample value, which is a string: "1.5", "NaN", "+Inf", "1e+21". */
void tide_json_value(struct tide_json *json, double v);
/* Writes [1435781451.781,"1.5"]. */
void tide_json_sample(struct tide_json *json, int64_t ms, double v);
/* Writes count samples into the open array. Takes 18 ns for each integer and 63 ns for each
 * fraction. */
void tide_json_samples(struct tide_json *json, const int64_t *ms, const double *v, size_t count);

#endif

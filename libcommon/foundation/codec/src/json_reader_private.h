/* The two parsers behind json_reader.h. */
#ifndef TIDE_CODEC_JSON_READER_PRIVATE_H
#define TIDE_CODEC_JSON_READER_PRIVATE_H

#include "tide/codec/json_reader.h"

struct tide__simdjson;

struct tide_json_reader {
    struct tide_json_value *values;
    size_t count, capacity;
    struct tide__simdjson *simdjson;
    struct tide_buf strings; /* Those of the lenient parser. */
};

/* Appends a value, whose content the caller sets. It may move the others.
 * Errors: TIDE_ERR_TOO_LARGE, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__json_value_add(struct tide_json_reader *reader,
                                                     enum tide_json_type type);

struct tide__simdjson *tide__simdjson_new(void); /* NULL: no memory. */
void tide__simdjson_free(struct tide__simdjson *simdjson);

/* Both append the values of a text, and have the errors of tide_json_read(). */
TIDE_CHECK_RESULT enum tide_err tide__json_read_strict(struct tide_json_reader *reader,
                                                       struct tide_slice text);
TIDE_CHECK_RESULT enum tide_err tide__json_read_lenient(struct tide_json_reader *reader,
                                                        struct tide_slice text,
                                                        struct tide_diag *diag);

#endif

/* The values of attributes in JSON. Threads: any. */
#ifndef TIDE_TRACEMODEL_ATTRIBUTE_JSON_H
#define TIDE_TRACEMODEL_ATTRIBUTE_JSON_H

#include "tide/codec/json.h"
#include "tide/tracemodel/attributes.h"

/* Write values as the JSON mapping of protobuf does: an integer of 64 bits as a string; a double as
 * a number, "NaN", "Infinity" or "-Infinity"; bytes in base64. */
void tide_attribute_json_int64(struct tide_json *json, int64_t value);
void tide_attribute_json_double(struct tide_json *json, double value);
void tide_attribute_json_bytes(struct tide_json *json, struct tide_slice bytes);
/* Writes a value as plain JSON. Arrays and maps become a string, whose text is JSON. So do integers
 * that JavaScript would round. */
void tide_attribute_json_flat(struct tide_json *json, const struct tide_attribute_value *value);
/* Appends that text of an array or a map. */
void tide_attribute_print(const struct tide_attribute_value *value, struct tide_buf *out);

#endif

/* Label sets in the JSON of HTTP APIs. */
#ifndef TIDE_LABELS_JSON_H
#define TIDE_LABELS_JSON_H

#include "tide/codec/json.h"
#include "tide/labels/labels.h"

/* Writes {"name":"value",…} as the next value. */
void tide_json_labels(struct tide_json *json, struct tide_labels labels);
/* Writes the same as a field of the open object. */
void tide_json_field_labels(struct tide_json *json, const char *key, struct tide_labels labels);

#endif

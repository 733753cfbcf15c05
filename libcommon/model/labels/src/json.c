#include "tide/labels/json.h"

void tide_json_labels(struct tide_json *json, struct tide_labels labels)
{
    tide_json_object_begin(json);
    for (size_t i = 0; i < labels.count; i++) {
        tide_json_key(json, labels.pairs[i].name);
        tide_json_string(json, labels.pairs[i].value);
    }
    tide_json_object_end(json);
}

void tide_json_field_labels(struct tide_json *json, const char *key, struct tide_labels labels)
{
    tide_json_key_str(json, key);
    tide_json_labels(json, labels);
}

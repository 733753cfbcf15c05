/* Ids, values and kinds of spans in JSON. */
#include "traces_private.h"

#include <inttypes.h>
#include <stdio.h>

static const struct {
    const char *name, *otlp_name;
} kinds[] = {
    [TIDE_SPAN_KIND_UNSPECIFIED] = {"unspecified", "SPAN_KIND_UNSPECIFIED"},
    [TIDE_SPAN_KIND_INTERNAL] = {"internal", "SPAN_KIND_INTERNAL"},
    [TIDE_SPAN_KIND_SERVER] = {"server", "SPAN_KIND_SERVER"},
    [TIDE_SPAN_KIND_CLIENT] = {"client", "SPAN_KIND_CLIENT"},
    [TIDE_SPAN_KIND_PRODUCER] = {"producer", "SPAN_KIND_PRODUCER"},
    [TIDE_SPAN_KIND_CONSUMER] = {"consumer", "SPAN_KIND_CONSUMER"},
};

const char *tide__span_kind_name(uint8_t kind)
{
    return kinds[kind <= TIDE_SPAN_KIND_CONSUMER ? kind : 0].name;
}

const char *tide__span_kind_otlp_name(uint8_t kind)
{
    return kinds[kind <= TIDE_SPAN_KIND_CONSUMER ? kind : 0].otlp_name;
}

void tide__json_trace_id(struct tide_json *json, const char *key, struct tide_trace_id id,
                         bool is_padded)
{
    char text[33];

    (void)snprintf(text, sizeof(text), "%016" PRIx64 "%016" PRIx64, id.hi, id.lo);
    tide_json_field_str(json, key, id.hi == 0 && !is_padded ? text + 16 : text);
}

void tide__json_span_id(struct tide_json *json, const char *key, uint64_t id)
{
    char text[17];

    (void)snprintf(text, sizeof(text), "%016" PRIx64, id);
    tide_json_field_str(json, key, text);
}

/* The attributes of a span that become labels. Source: OpenTelemetry's semantic conventions, in
 * their current and their older spellings. */
#include "counting_private.h"

#include <stdio.h>

/* A resource is searched for each of its spans, so one push could otherwise stall the applier. This
 * is twice the default limit of OpenTelemetry's SDKs. */
#define RESOURCE_ATTRIBUTES_MAX 256u

static bool resource_find(const struct tide_span_resource *resource, struct tide_slice key,
                          struct tide_attribute_value *out)
{
    struct tide_reader attributes = tide_reader(resource->attributes);
    struct tide_attribute it;

    for (size_t i = 0; i < RESOURCE_ATTRIBUTES_MAX && tide_attribute_next(&attributes, &it); i++) {
        if (tide_slice_eq(it.key, key)) {
            *out = it.value;
            return true;
        }
    }
    return false;
}

struct service tide__service_of(const struct tide_span_resource *resource)
{
    struct service service = {.name = resource->service};
    struct tide_attribute_value value;

    if (resource_find(resource, TIDE_SLICE("service.namespace"), &value) &&
        value.type == TIDE_ATTRIBUTE_STRING)
        service.name_space = value.bytes;
    return service;
}

static struct tide_slice text_of(const struct tide_attribute_value *value,
                                 char room[TIDE_NUMBER_TEXT_MAX])
{
    switch (value->type) {
    case TIDE_ATTRIBUTE_STRING:
        return value->bytes;
    case TIDE_ATTRIBUTE_BOOL:
        return tide_slice_str(value->boolean ? "true" : "false");
    case TIDE_ATTRIBUTE_INT:
        (void)snprintf(room, TIDE_NUMBER_TEXT_MAX, "%lld", (long long)value->integer);
        return tide_slice_str(room);
    case TIDE_ATTRIBUTE_DOUBLE:
        return (struct tide_slice){(const uint8_t *)room,
                                   tide_number_format_api(value->number, room)};
    default:
        return TIDE_SLICE("");
    }
}

struct tide_slice tide_span_label_value(const struct tide_attribute_value *value,
                                        uint8_t room[TIDE_SPAN_LABEL_BYTES_MAX])
{
    char number[TIDE_NUMBER_TEXT_MAX];

    return tide__name_pack(text_of(value, number), room);
}

struct tide_slice tide__dimension_of(const struct tide_span *span, struct tide_slice key,
                                     char room[TIDE_NUMBER_TEXT_MAX])
{
    struct tide_attribute_value value;

    return tide_attribute_find(span->attributes, key, &value) ||
                   resource_find(span->resource, key, &value)
               ? text_of(&value, room)
               : TIDE_SLICE("");
}

#define KEY(text) (const uint8_t *)(text), sizeof(text) - 1

/* In the order of preference. The name of a database server comes before that of its database, as
 * in Tempo. */
const struct tide_slice tide_span_peer_keys[TIDE_SPAN_PEER_KEYS] = {
    {KEY("peer.service")},   {KEY("service.peer.name")}, {KEY("server.address")},
    {KEY("db.namespace")},   {KEY("db.name")},           {KEY("net.peer.name")},
    {KEY("db.system.name")}, {KEY("db.system")}};

struct peer tide__peer_of(const struct tide_span *span)
{
    struct tide_reader attributes = tide_reader(span->attributes);
    struct peer peer = {.is_database = false};
    size_t best = SIZE_MAX;

    if (span->kind != TIDE_SPAN_KIND_CLIENT)
        return peer;
    for (struct tide_attribute it; tide_attribute_next(&attributes, &it);) {
        if (it.value.type != TIDE_ATTRIBUTE_STRING || it.value.bytes.len == 0)
            continue;
        for (size_t i = 0; i < TIDE_SPAN_PEER_KEYS; i++) {
            if (!tide_slice_eq(it.key, tide_span_peer_keys[i]))
                continue;
            peer.is_database |= tide_slice_starts(it.key, TIDE_SLICE("db."));
            peer.name = i < best ? it.value.bytes : peer.name;
            best = i < best ? i : best;
        }
    }
    return peer;
}

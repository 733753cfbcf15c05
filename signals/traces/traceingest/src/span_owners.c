/* Counts spans for their owners, which an attribute of their resource names
 * (docs/design/cost-attribution.md). */
#include "traceingest_private.h"

#include "tide/signal/owners.h"
#include "tide/tracemodel/attributes.h"

static enum tide_err find_owner(struct tide_owners *table,
                                const struct tide_span_resource *resource, struct tide_owner **out)
{
    struct tide_reader attributes = tide_reader(resource->attributes);
    struct tide_owner_search search = {.is_final = false};
    struct tide_attribute attribute;

    while (!search.is_final && tide_attribute_next(&attributes, &attribute))
        if (attribute.value.type == TIDE_ATTRIBUTE_STRING)
            tide_owner_search_add(&search, table->rules.label, attribute.key,
                                  attribute.value.bytes);
    return tide_owners_admit(table, search.value, out);
}

enum tide_err tide__span_owners_count(struct span_owners *owners, const struct tide_trace *trace)
{
    for (size_t i = 0; i < trace->span_count; i++) {
        const struct tide_span_resource *resource = trace->spans[i].resource;
        const uint8_t at = tide_address_slot(resource);

        if (owners->cache[at].resource != resource) {
            const enum tide_err err = find_owner(owners->table, resource, &owners->cache[at].owner);

            if (err != TIDE_OK)
                return err;
            owners->cache[at].resource = resource;
        }
        tide_owner_count(owners->cache[at].owner, TIDE_SIGNAL_TRACES, 1, 1);
    }
    return TIDE_OK;
}

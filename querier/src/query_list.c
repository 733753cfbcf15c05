/* What the lists of running and of expensive queries have in common. */
#include "querier_private.h"

/* More than the longest item of a list: a path and a query of 4 KiB, with all bytes escaped. */
#define ITEM_BYTES (64u << 10)

bool tide__list_is_full(size_t bytes)
{
    return bytes + ITEM_BYTES >= TIDE_QUERIER_LIST_BYTES_MAX;
}

bool tide__list_has_room(const struct tide_json *json)
{
    return !tide__list_is_full(json->out->len);
}

void tide__process_write(const struct tide_querier *querier, struct tide_json *json)
{
    if (querier->options.others != NULL)
        tide_json_field_str(json, "process", querier->options.others->address);
}

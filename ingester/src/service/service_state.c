#include "service_state_private.h"

#include "tide/base/mem.h"

const size_t tide__service_part_bytes = sizeof(struct service_part);

enum tide_err tide__service_new(struct tide_ingester *ingester)
{
    ingester->service = tide_mem_new(sizeof(*ingester->service));
    return ingester->service == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

void tide__service_free(struct tide_ingester *ingester)
{
    if (ingester->service == NULL)
        return;
    tide__throttle_free(ingester);
    tide__comparisons_free(ingester);
    tide_mem_free(ingester->service);
}

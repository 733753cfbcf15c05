/* Tenant federation: queries several tenants at once. */
#ifndef TIDE_MODEL_TENANT_FEDERATION_H
#define TIDE_MODEL_TENANT_FEDERATION_H

#include "tide/model/source.h"

/* Returns a source whose selections may name several tenants, as in "a|b". Their series then have
 * the label __tenant_id__. The inner source is borrowed. */
struct tide_source tide_tenant_federation_source(const struct tide_source *source);

#endif

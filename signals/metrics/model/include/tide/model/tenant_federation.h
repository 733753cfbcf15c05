/* Tenant federation: queries several tenants at once. */
#ifndef TIDE_MODEL_TENANT_FEDERATION_H
#define TIDE_MODEL_TENANT_FEDERATION_H

#include "tide/model/source.h"

#define TIDE_LABEL_TENANT "__tenant_id__"

/* Adds that label to a label set. One that it has already is renamed. The pairs are in arena, and
 * their texts are borrowed. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_tenant_federation_labels(struct tide_labels labels,
                                                              struct tide_slice tenant,
                                                              struct tide_arena *arena,
                                                              struct tide_labels *out);

/* Returns a source whose selections may name several tenants, as in "a|b". Their series then have
 * the label __tenant_id__. It also enforces the policies of restricted tenants
 * (tide/labels/policy.h). The inner source is borrowed. */
struct tide_source tide_tenant_federation_source(const struct tide_source *source);

#endif

/* Reads the tenant of a request from the header X-Scope-OrgID. */
#include "tide/distributor/distributor.h"

enum tide_err tide_tenant_of(const struct tide_http_exchange *x, struct tide_slice *out,
                             struct tide_diag *diag)
{
    const struct tide_slice tenant = tide_http_tenant(x);
    const enum tide_err err = tide_tenant_check("X-Scope-OrgID", tenant, diag);

    if (err == TIDE_OK)
        *out = tenant;
    return err;
}

enum tide_err tide_tenants_of(const struct tide_http_exchange *x, struct tide_slice *out,
                              struct tide_diag *diag)
{
    const struct tide_slice tenants = tide_http_tenant(x);
    const enum tide_err err = tide_tenants_check("X-Scope-OrgID", tenants, diag);

    if (err == TIDE_OK)
        *out = tenants;
    return err;
}

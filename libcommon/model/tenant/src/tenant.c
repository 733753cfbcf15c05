#include "tide/tenant/tenant.h"

#include "tide/base/ascii.h"

static bool tenant_byte_ok(uint8_t c)
{
    return tide_is_alnum(c) || tide_is_one_of(c, "!-_.*'()");
}

enum tide_err tide_tenant_check(const char *what, struct tide_slice name, struct tide_diag *diag)
{
    if (name.len == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: the tenant name is empty", what);
    if (name.len > TIDE_TENANT_BYTES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "%s: tenant name of %zu bytes is longer than %d", what, name.len,
                             TIDE_TENANT_BYTES_MAX);
    for (size_t i = 0; i < name.len; i++) {
        if (!tenant_byte_ok(name.ptr[i]))
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "%s: byte %zu of the tenant name (0x%02x) is not allowed; use "
                                 "letters, digits and !-_.*'()",
                                 what, i, name.ptr[i]);
    }
    return TIDE_OK;
}

enum tide_err tide_tenant_writable(struct tide_slice name, struct tide_diag *diag)
{
    if (!tide_slice_eq(name, TIDE_SLICE(TIDE_TENANT_INTERNAL)))
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_FORBIDDEN,
                         "the tenant " TIDE_TENANT_INTERNAL
                         " is reserved for Tidemark's own metrics and is read-only");
}

bool tide_tenant_next(struct tide_slice *rest, struct tide_slice *tenant)
{
    const uint8_t *bar = rest->len > 0 ? memchr(rest->ptr, '|', rest->len) : NULL;

    if (rest->ptr == NULL)
        return false;
    *tenant = (struct tide_slice){rest->ptr, bar != NULL ? (size_t)(bar - rest->ptr) : rest->len};
    *rest = bar != NULL ? (struct tide_slice){bar + 1, rest->len - tenant->len - 1}
                        : (struct tide_slice){NULL, 0};
    return true;
}

enum tide_err tide_tenants_check(const char *what, struct tide_slice names, struct tide_diag *diag)
{
    struct tide_slice tenant;
    size_t count = 0;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && tide_tenant_next(&names, &tenant))
        err = ++count > TIDE_TENANTS_MAX
                  ? tide_diag_err(diag, TIDE_ERR_INVALID, "%s: more than %d tenants", what,
                                  TIDE_TENANTS_MAX)
                  : tide_tenant_check(what, tenant, diag);
    return err == TIDE_OK && count == 0
               ? tide_tenant_check(what, (struct tide_slice){NULL, 0}, diag)
               : err;
}

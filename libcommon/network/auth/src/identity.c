/* Identities of authenticated clients: their rights, and the tenants that they may use. */
#include "auth_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"
#include "tide/tenant/tenant.h"

static const struct {
    const char *name;
    enum tide_right right;
} right_names[] = {{"read", TIDE_RIGHT_READ},
                   {"write", TIDE_RIGHT_WRITE},
                   {"rules", TIDE_RIGHT_RULES},
                   {"dashboards", TIDE_RIGHT_DASHBOARDS},
                   {"admin", TIDE_RIGHT_ADMIN}};

static const char *right_name(enum tide_right right)
{
    for (size_t i = 0; i < sizeof(right_names) / sizeof(right_names[0]); i++)
        if (right_names[i].right == right)
            return right_names[i].name;
    return "";
}

struct tide_identity *tide__identity_new(struct tide_slice name, uint32_t rights,
                                         const struct tide_yaml_strings *tenants,
                                         struct tide_slice policy)
{
    const size_t list_bytes = tenants->count * sizeof(struct tide_slice);
    size_t bytes = name.len + policy.len;
    struct tide_identity *identity;
    uint8_t *to;

    for (size_t i = 0; i < tenants->count; i++)
        bytes += tenants->list[i].len;
    identity = tide_mem_new(sizeof(*identity) + list_bytes + bytes);
    if (identity == NULL)
        return NULL;
    atomic_init(&identity->refs, 1);
    identity->rights = rights;
    identity->tenants = (struct tide_slice *)(identity + 1);
    to = (uint8_t *)(identity + 1) + list_bytes;
    identity->name = tide_slice_copy_to(&to, name);
    identity->policy = tide_slice_copy_to(&to, policy);
    for (size_t i = 0; i < tenants->count; i++)
        if (tide_slice_eq(tenants->list[i], TIDE_SLICE("*")))
            identity->all_tenants = true;
        else
            identity->tenants[identity->tenant_count++] = tide_slice_copy_to(&to, tenants->list[i]);
    return identity;
}

struct tide_identity *tide__identity_with_policy(const struct tide_identity *identity,
                                                 struct tide_slice policy)
{
    const struct tide_yaml_strings tenants = {.list = identity->tenants,
                                              .count = identity->tenant_count};
    struct tide_identity *copy =
        tide__identity_new(identity->name, identity->rights, &tenants, policy);

    TIDE_ASSERT(!identity->is_user);
    if (copy != NULL)
        copy->all_tenants = identity->all_tenants;
    return copy;
}

struct tide_identity *tide__identity_ref(struct tide_identity *identity)
{
    atomic_fetch_add_explicit(&identity->refs, 1, memory_order_relaxed);
    return identity;
}

void tide_identity_unref(struct tide_identity *identity)
{
    unsigned before;

    if (identity == NULL)
        return;
    /* acq_rel: the thread that frees it sees what all others did with it. */
    before = atomic_fetch_sub_explicit(&identity->refs, 1, memory_order_acq_rel);
    TIDE_ASSERT(before > 0);
    if (before == 1)
        tide_mem_free(identity);
}

struct tide_slice tide_identity_name(const struct tide_identity *identity)
{
    return identity->name;
}

bool tide_identity_has_right(const struct tide_identity *identity, enum tide_right right)
{
    return (identity->rights & right) != 0;
}

bool tide_identity_has_all_tenants(const struct tide_identity *identity)
{
    return identity->all_tenants;
}

const struct tide_slice *tide_identity_tenants(const struct tide_identity *identity, size_t *count)
{
    *count = identity->tenant_count;
    return identity->tenants;
}

struct tide_slice tide_identity_policy(const struct tide_identity *identity)
{
    return identity->policy;
}

enum tide_policy_header tide_identity_policy_header(const struct tide_identity *identity)
{
    return identity->policy_header;
}

static bool owns(const struct tide_identity *identity, struct tide_slice tenant)
{
    for (size_t i = 0; i < identity->tenant_count; i++)
        if (tide_slice_eq(identity->tenants[i], tenant))
            return true;
    return identity->all_tenants;
}

bool tide__identity_has_tenants_of(const struct tide_identity *identity,
                                   const struct tide_identity *other)
{
    for (size_t i = 0; i < other->tenant_count; i++)
        if (!owns(identity, other->tenants[i]))
            return false;
    return identity->all_tenants || !other->all_tenants;
}

enum tide_err tide_auth_tenant(const struct tide_identity *identity, struct tide_slice named,
                               bool must_name, struct tide_slice *out, struct tide_diag *diag)
{
    struct tide_slice rest = named, tenant;

    if (named.len == 0 && identity != NULL && !identity->all_tenants) {
        if (identity->tenant_count > 1)
            return tide_diag_err(diag, TIDE_ERR_FORBIDDEN,
                                 "name one of your tenants in the header X-Scope-OrgID, or in the "
                                 "settings of the web application");
        *out = identity->tenants[0];
        return TIDE_OK;
    }
    if (named.len == 0 && must_name)
        return tide_diag_err(diag, TIDE_ERR_FORBIDDEN,
                             "name a tenant in the header X-Scope-OrgID, or in the settings of the "
                             "web application (http.tenant_required)");
    *out = named.len > 0 ? named : TIDE_SLICE("anonymous");
    while (identity != NULL && named.len > 0 && tide_tenant_next(&rest, &tenant))
        if (!owns(identity, tenant))
            return tide_diag_err(diag, TIDE_ERR_FORBIDDEN,
                                 "user \"%.*s\" has no rights for tenant \"%.*s\"",
                                 TIDE_SLICE_ARGS(identity->name), TIDE_SLICE_ARGS(tenant));
    return TIDE_OK;
}

bool tide_identity_is_user(const struct tide_identity *identity)
{
    return identity->is_user;
}

enum tide_err tide_identity_check(const struct tide_identity *identity, enum tide_right right,
                                  struct tide_slice tenants, struct tide_diag *diag)
{
    struct tide_slice same;

    TIDE_ASSERT(tenants.len > 0);
    if (identity == NULL)
        return TIDE_OK;
    if (identity->policy.len > 0 || identity->policy_header == TIDE_POLICY_HEADER_REQUIRED)
        return tide_diag_err(diag, TIDE_ERR_FORBIDDEN, "user \"%.*s\" is restricted by selectors",
                             TIDE_SLICE_ARGS(identity->name));
    if (!tide_identity_has_right(identity, right))
        return tide_diag_err(diag, TIDE_ERR_FORBIDDEN, "user \"%.*s\" lacks the permission \"%s\"",
                             TIDE_SLICE_ARGS(identity->name), right_name(right));
    return tide_auth_tenant(identity, tenants, false, &same, diag);
}

bool tide__right_add(struct tide_slice name, uint32_t *rights)
{
    for (size_t i = 0; i < sizeof(right_names) / sizeof(right_names[0]); i++)
        if (tide_slice_eq(name, tide_slice_str(right_names[i].name))) {
            *rights |= right_names[i].right;
            return true;
        }
    return false;
}

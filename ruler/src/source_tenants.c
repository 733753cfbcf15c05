/* Decides whether a group may read other tenants than its own. The invariant: a rule reads another
 * tenant only if the operator has put it into a file, or if the user who uploaded it could run the
 * same query now. docs/design/federated-rules.md has the reasons. */
#include "group_private.h"

#include "tide/auth/delegation.h"
#include "tide/tenant/tenant.h"

bool tide__reads_other_tenants(const struct tide__group *group)
{
    struct tide_slice rest = group->sources, tenant;

    while (rest.len > 0 && tide_tenant_next(&rest, &tenant))
        if (!tide_slice_eq(tenant, group->tenant))
            return true;
    return false;
}

/* Without this switch, a proxy that sets X-Scope-OrgID would no longer keep tenants apart. */
static enum tide_err check_enabled(const struct tide__eval_context *env, struct tide_diag *diag)
{
    if (env->tenant_federation)
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_FORBIDDEN,
                         "source_tenants needs ruler.tenant_federation: true in the configuration");
}

static enum tide_err check_author(const struct tide__group *group,
                                  const struct tide_identity *author, struct tide_diag *why)
{
    const enum tide_err err = tide_identity_check(author, TIDE_RIGHT_RULES, group->tenant, why);

    return err == TIDE_OK ? tide_identity_check(author, TIDE_RIGHT_READ, group->sources, why) : err;
}

enum tide_err tide__sources_check(const struct tide__group *group,
                                  const struct tide__eval_context *env, struct tide_diag *diag)
{
    struct tide_identity *author = NULL;
    struct tide_diag why;
    enum tide_err err;

    if (!group->is_managed || !tide__reads_other_tenants(group))
        return TIDE_OK;
    err = check_enabled(env, diag);
    if (err != TIDE_OK)
        return err;
    why.text[0] = '\0';
    err = tide_auth_find_user(env->auth, group->author, &author, &why);
    if (err == TIDE_OK)
        err = check_author(group, author, &why);
    tide_identity_unref(author);
    if (err == TIDE_OK)
        return TIDE_OK;
    return tide_diag_err(diag, err,
                         "whoever uploaded the group may no longer read its source_tenants: %s",
                         why.text);
}

enum tide_err tide__sources_check_upload(const struct tide__group *group,
                                         const struct tide__eval_context *env,
                                         const struct tide_identity *client,
                                         struct tide_slice *author, struct tide_diag *diag)
{
    enum tide_err err = check_enabled(env, diag);

    if (err == TIDE_OK)
        err = check_author(group, client, diag);
    if (err != TIDE_OK)
        return err;
    if (client != NULL && !tide_identity_is_user(client))
        return tide_diag_err(diag, TIDE_ERR_FORBIDDEN,
                             "a group with source_tenants would outlast the rights of a signed "
                             "token: upload it as a user of the web configuration");
    *author = client != NULL ? tide_identity_name(client) : (struct tide_slice){0};
    return TIDE_OK;
}

/* The author has chosen to share results from the upload on, and not the past. */
enum tide_err tide__sources_check_backfill(const struct tide__group *group,
                                           const struct tide__eval_context *env,
                                           const struct tide_identity *client,
                                           struct tide_diag *diag)
{
    enum tide_err err;

    if (!tide__reads_other_tenants(group))
        return TIDE_OK;
    err = tide_identity_check(client, TIDE_RIGHT_READ, group->sources, diag);
    return err == TIDE_OK ? tide__sources_check(group, env, diag) : err;
}

/* The tenants of a user, for showing them. tide_auth_tenant() decides which it may use. */
#ifndef TIDE_AUTH_TENANTS_H
#define TIDE_AUTH_TENANTS_H

#include "tide/auth/auth.h"

/* Returns the tenants that an identity names, which are borrowed from it, and stores their number
 * in *count. They say nothing if it has all tenants. Threads: any. */
const struct tide_slice *tide_identity_tenants(const struct tide_identity *identity, size_t *count);

#endif

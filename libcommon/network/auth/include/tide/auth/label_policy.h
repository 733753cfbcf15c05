/* What an identity says about label policies (tide/labels/policy.h). Threads: any. */
#ifndef TIDE_AUTH_LABEL_POLICY_H
#define TIDE_AUTH_LABEL_POLICY_H

#include "tide/auth/auth.h"

/* Whether a user is a proxy that sends the policies of its own users in X-Prom-Label-Policy. */
enum tide_policy_header {
    TIDE_POLICY_HEADER_REFUSED,
    TIDE_POLICY_HEADER_OPTIONAL, /* A request without the header is not restricted. */
    TIDE_POLICY_HEADER_REQUIRED
};

/* Returns the encoded policy for all tenants of the user, or an empty slice if it has none. */
struct tide_slice tide_identity_policy(const struct tide_identity *identity);
/* A user with a policy of its own has TIDE_POLICY_HEADER_REFUSED. */
enum tide_policy_header tide_identity_policy_header(const struct tide_identity *identity);

#endif

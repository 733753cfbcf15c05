/* The label policies of a request (docs/design/label-access.md). */
#ifndef TIDE_HTTP_LABEL_POLICY_H
#define TIDE_HTTP_LABEL_POLICY_H

#include "tide/http/server.h"

/* Returns the tenants of a request as the handler of a route with TIDE_HTTP_FILTERS must read them.
 * For a restricted user these are restricted tenants (tide/labels/policy.h), borrowed until the
 * response. For others it returns `names`, which the handler has made of tide_http_tenant(). */
struct tide_slice tide_http_restrict(const struct tide_http_exchange *x, struct tide_slice names);
/* Writes an object with the user of a request, its tenants and rights, and the selectors that
 * restrict it. */
void tide_http_identity_write(const struct tide_http_exchange *x, struct tide_json *json);

#endif

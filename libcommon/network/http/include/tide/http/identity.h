/* Who has sent a request, for a handler whose need of rights depends on more than its tenant. */
#ifndef TIDE_HTTP_IDENTITY_H
#define TIDE_HTTP_IDENTITY_H

#include "tide/http/server.h"

/* Returns the identity, which is borrowed until the response. NULL: there are no users. */
const struct tide_identity *tide_http_identity(const struct tide_http_exchange *x);

#endif

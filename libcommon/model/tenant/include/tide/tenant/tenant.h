/* Names of tenants. */
#ifndef TIDE_TENANT_TENANT_H
#define TIDE_TENANT_TENANT_H

#include "tide/base/slice.h"

/* Longest name in bytes. The same as in Mimir, so that its tenants can be migrated. */
#define TIDE_TENANT_BYTES_MAX 150

/* The tenant that has the metrics of Tidemark's own processes. */
#define TIDE_TENANT_INTERNAL "_tidemark"
/* Rejects the internal tenant, whose samples only Tidemark itself writes and deletes. Errors:
 * TIDE_ERR_FORBIDDEN, with diag. */
TIDE_CHECK_RESULT enum tide_err tide_tenant_writable(struct tide_slice name,
                                                     struct tide_diag *diag);

/* Checks the name of a tenant. what says where the name came from, for diag. Errors:
 * TIDE_ERR_INVALID, the name is empty, too long, or has a character other than letters, digits and
 * !-_.*'(). */
TIDE_CHECK_RESULT enum tide_err tide_tenant_check(const char *what, struct tide_slice name,
                                                  struct tide_diag *diag);

/* Maximum number of tenants that a query may read together. */
#define TIDE_TENANTS_MAX 64
/* Splits the next tenant off a list such as "a|b"; *rest is the remainder. Returns false at the
 * end. */
bool tide_tenant_next(struct tide_slice *rest, struct tide_slice *tenant);
/* Checks one or several names like tide_tenant_check(). */
TIDE_CHECK_RESULT enum tide_err tide_tenants_check(const char *what, struct tide_slice names,
                                                   struct tide_diag *diag);

#endif

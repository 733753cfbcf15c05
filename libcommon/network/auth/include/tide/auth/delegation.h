/* The rights of work that goes on after the request that has set it up, such as a rule group that
 * reads other tenants. It has the rights that its author has at the time. Threads: any. */
#ifndef TIDE_AUTH_DELEGATION_H
#define TIDE_AUTH_DELEGATION_H

#include "tide/auth/auth.h"

/* Returns whether the identity is a user of the file. The holder of a signed token is not, whatever
 * its name: its rights cannot be looked up later. */
bool tide_identity_is_user(const struct tide_identity *identity);

/* Checks that an identity has a right for all data of some tenants, such as "a|b". NULL stands for
 * anybody if there are no users, and has all rights. Errors with diag: TIDE_ERR_FORBIDDEN. */
TIDE_CHECK_RESULT enum tide_err tide_identity_check(const struct tide_identity *identity,
                                                    enum tide_right right,
                                                    struct tide_slice tenants,
                                                    struct tide_diag *diag);

/* Gets a user of the file as it is now. The caller calls tide_identity_unref().
 * auth    NULL: there is no file.
 * name    Empty: anybody. That gives NULL, and only works while no client has to log in.
 * Errors: TIDE_ERR_FORBIDDEN with diag, there is no such user. */
TIDE_CHECK_RESULT enum tide_err tide_auth_find_user(struct tide_auth *auth, struct tide_slice name,
                                                    struct tide_identity **out,
                                                    struct tide_diag *diag);

#endif

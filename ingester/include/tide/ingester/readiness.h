/* Stands in for an ingester that is not open yet. The RPC server of a node listens before its
 * shards are open, because nodes first have to identify each other. Until then pushes and reads are
 * rejected, and their clients retry. */
#ifndef TIDE_INGESTER_READINESS_H
#define TIDE_INGESTER_READINESS_H

#include "tide/ingester/ingester.h"

struct tide_ingester_readiness {
    _Atomic(struct tide_ingester *) ingester; /* NULL: it is not ready. */
    enum tide_err (*admit)(struct tide_diag *diag);
    struct tide_push_sink sink; /* Passes pushes on to the ingester. */
};

/* Initialises it as not ready. admit is called before each push; any result but TIDE_OK rejects the
 * push with TIDE_ERR_NO_MEMORY. It may be NULL. */
void tide_ingester_readiness_init(struct tide_ingester_readiness *readiness,
                                  enum tide_err (*admit)(struct tide_diag *diag));
/* Passes pushes and reads to the ingester from now on, which must outlive all their callers. NULL
 * rejects them again. */
void tide_ingester_readiness_set(struct tide_ingester_readiness *readiness,
                                 struct tide_ingester *ingester);
/* Returns the ingester, or NULL while it is not ready. */
struct tide_ingester *tide_ingester_readiness_get(const struct tide_ingester_readiness *readiness);

#endif

/* A gate before an ingester. The RPC server of a node listens before its shards are open, since
 * nodes ask each other who they are. Until then the gate rejects pushes and reads, and their
 * senders try again. */
#ifndef TIDE_INGESTER_READINESS_H
#define TIDE_INGESTER_READINESS_H

#include "tide/ingester/ingester.h"

struct tide_ingester_readiness {
    _Atomic(struct tide_ingester *) ingester; /* NULL: the gate is closed. */
    enum tide_err (*admit)(struct tide_diag *diag);
    struct tide_push_sink sink; /* Passes pushes on to the ingester. */
};

/* Makes a closed gate. admit is asked before each push; any other answer than TIDE_OK rejects it
 * with TIDE_ERR_UNAVAILABLE. It may be NULL. */
void tide_ingester_readiness_init(struct tide_ingester_readiness *readiness,
                                  enum tide_err (*admit)(struct tide_diag *diag));
/* Lets pushes and reads through to ingester, which must live until all users of the gate are gone.
 * NULL closes the gate again. */
void tide_ingester_readiness_set(struct tide_ingester_readiness *readiness,
                                 struct tide_ingester *ingester);
/* Returns the ingester, or NULL while the gate is closed. */
struct tide_ingester *tide_ingester_readiness_get(const struct tide_ingester_readiness *readiness);

#endif

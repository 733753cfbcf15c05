/* Measures how long it takes until a query finds a sample that was just written. */
#ifndef TIDE_TIDEMARK_BENCH_FRESHNESS_PROBE_H
#define TIDE_TIDEMARK_BENCH_FRESHNESS_PROBE_H

#include "store.h"

struct probe;

/* Starts a thread that writes a sample each second and queries it. The series has the label
 * cluster="bench-SEED", as the fleet with this seed has. store: borrowed. */
TIDE_CHECK_RESULT enum tide_err probe_new(const struct store *store, uint64_t seed,
                                          struct probe **out, struct tide_diag *diag);
void probe_free(struct probe *probe); /* NULL is allowed. */
/* Returns how long the last sample took, or longer if the next one is not there by then. */
int64_t probe_lag_ms(struct probe *probe);

#endif

/* Ends the flushes that format level 7 and those before have left in logs. A vacuum cannot replay
 * them: they give other references to the series with deferred samples, and the pushes that follow
 * in the log use those. */
#ifndef TIDE_INGEST_LEGACY_FLUSH_AT_ONCE_PRIVATE_H
#define TIDE_INGEST_LEGACY_FLUSH_AT_ONCE_PRIVATE_H

#include "ingest_private.h"

/* Readers wait meanwhile. Errors: those of tide__flush_commit(). */
TIDE_CHECK_RESULT enum tide_err tide__flush_commit_at_once(struct tenant *tenant,
                                                           const struct tide_flush_commit *commit);

#endif

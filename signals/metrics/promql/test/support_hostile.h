/* Series and queries that no sane sender and no sane reader makes: what the evaluator has to stand.
 */
#ifndef TIDE_PROMQL_SUPPORT_HOSTILE_H
#define TIDE_PROMQL_SUPPORT_HOSTILE_H

#include "support_generate.h"
#include "support_source.h"

#include "tide/promql/engine.h"

/* Series with floats and histograms at the edges of doubles, NaNs of several payloads, stale
 * markers, histograms of all schemas, empty ones, and ones with thousands of buckets. The same for
 * the same seed. With wide some worlds have hundreds of series, so that several threads get work.
 */
struct support_source *support_hostile_source(uint64_t seed, bool wide);

/* A generator of queries over such series that draws from bytes first, from its state after them.
 */
struct generator support_hostile_generator(const uint8_t *bytes, size_t count);
/* Appends a query to text and returns its parameters: at most 300 steps, times anywhere. expr is a
 * view of text. */
struct tide_engine_params support_hostile_query(struct generator *g, struct tide_buf *text);

#endif

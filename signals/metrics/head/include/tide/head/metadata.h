/* Metadata of one tenant's metrics in one shard: kind, help and unit of each metric family, as
 * clients last described it. Deterministic like the head: no function reads a clock. */
#ifndef TIDE_HEAD_METADATA_H
#define TIDE_HEAD_METADATA_H

#include "tide/model/source.h"

/* The functions that read or write take NULL for an empty table. */
struct tide_metadata_table;

/* Maximum number of metrics per tenant and shard. A fleet has some thousands of names in all its
 * shards together. */
#define TIDE_METADATA_COUNT_MAX 100000u
/* Longer help and unit texts are cut to this length, between two UTF-8 sequences. */
#define TIDE_METADATA_TEXT_BYTES_MAX 1024u

/* Threads: any, for all functions of the table. */
TIDE_CHECK_RESULT enum tide_err tide_metadata_table_new(struct tide_metadata_table **out);
void tide_metadata_table_free(struct tide_metadata_table *table); /* NULL is allowed. */
/* Returns the number of metrics. */
size_t tide_metadata_table_count(struct tide_metadata_table *table);

/* Stores the metadata of a metric, and replaces what was there. Errors: TIDE_ERR_LIMIT, there are
 * too many metrics; TIDE_ERR_TOO_LARGE, the name is too long; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_metadata_table_set(struct tide_metadata_table *table,
                                                        const struct tide_metadata *metadata);
/* Removes the metrics for which `keeps` returns false. It is called under the lock of the table. */
void tide_metadata_table_filter(struct tide_metadata_table *table,
                                bool (*keeps)(void *context, struct tide_slice metric),
                                void *context);
/* Serves TIDE_REQUEST_METADATA for one metric, or for all, unordered, if metric is empty. No lock
 * is held while sink is called. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_metadata_table_each(struct tide_metadata_table *table,
                                                         struct tide_slice metric,
                                                         struct tide_response_sink sink);

/* Appends the content for a checkpoint, sorted by name. Check tide_buf_ok() afterwards. Layout:
 * docs/format/checkpoint.md. */
void tide_metadata_table_write(struct tide_metadata_table *table, struct tide_buf *out);
/* Fills an empty table with what tide_metadata_table_write() wrote. Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_metadata_table_restore(struct tide_metadata_table *table,
                                                            struct tide_slice bytes);

#endif

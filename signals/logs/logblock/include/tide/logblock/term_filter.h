/* The text index of blocks, for entries that are in memory: a Bloom filter of the terms and the
 * metadata of some chunks together. Threads: any. */
#ifndef TIDE_LOGBLOCK_TERM_FILTER_H
#define TIDE_LOGBLOCK_TERM_FILTER_H

#include "tide/logblock/block.h"
#include "tide/signal/push_index.h"

struct tide_logs_term_filter {
    struct tide_push_index base;
    enum tide_logs_text_index level;
    size_t len;
    uint8_t bits[];
};

/* Builds the filter of some encoded chunks, whose entries have raw_bytes. That takes about four
 * times as much memory, and the filter at most half of the encoded size, or a 64th of the raw one,
 * beside the pairs of metadata. `decoder` only lends its buffers. Errors: those of the decoder. */
TIDE_CHECK_RESULT enum tide_err tide_logs_term_filter_new(const struct tide_slice *chunks,
                                                          size_t count, size_t raw_bytes,
                                                          struct tide_logs_decoder *decoder,
                                                          struct tide_logs_term_filter **out);
/* Returns whether a filter could rule out entries for a predicate, which may be NULL. */
bool tide_logs_term_filter_serves(const struct tide_predicate *predicate);
/* Sets may_match for each filter. Errors: those of tide_query_memory_calloc() and
 * tide_query_check(). */
TIDE_CHECK_RESULT enum tide_err
tide_logs_term_filters_test(const struct tide_logs_term_filter *const *filters, size_t count,
                            const struct tide_predicate *predicate,
                            struct tide_query_limits *limits, bool *may_match);

#endif

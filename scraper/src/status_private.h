/* What one scraper knows for the targets API. api.c merges that of all scrapers. */
#ifndef TIDE_SCRAPER_STATUS_PRIVATE_H
#define TIDE_SCRAPER_STATUS_PRIVATE_H

#include "scraper_private.h"

/* Limit for the items of one scraper. */
#define TIDE__STATUS_BYTES_MAX ((size_t)64 << 20)

/* The lists of the responses. The numbers are sent between processes. */
enum tide__section {
    TIDE__SECTION_ACTIVE,
    TIDE__SECTION_DROPPED,
    TIDE__SECTION_DROPPED_COUNTS,
    TIDE__SECTION_POOLS,
    TIDE__SECTION_METADATA,
    TIDE__SECTION_RELABEL_STEPS,
    TIDE__SECTION_WARNINGS
};

struct tide__status_query {
    uint64_t sections; /* A bit for each. */
    uint64_t limit;    /* Of the targets with metadata. 0: none. */
    /* Parameters of the API. Empty: not given. */
    struct tide_slice pool, metric, match_target, labels;
};

/* Appends items: the section as a byte, then a key and a JSON value, each with its length. Items
 * with equal keys stand for the same thing. Errors: TIDE_ERR_INVALID with diag; TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide__status_write(struct tide_scraper *s, struct tide_slice tenant,
                                                   const struct tide__status_query *query,
                                                   struct tide_buf *out, struct tide_diag *diag);

#endif

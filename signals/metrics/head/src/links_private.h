/* A hash table of records that begin with a struct tide__link. */
#ifndef TIDE_HEAD_LINKS_PRIVATE_H
#define TIDE_HEAD_LINKS_PRIVATE_H

#include "tide/base/err.h"

#include <stddef.h>
#include <stdint.h>

struct tide__link {
    struct tide__link *next; /* Next record in the same bucket. */
    uint64_t hash;           /* Set by the caller before the record is added. */
};

/* A zeroed table is empty. It owns its buckets; the records belong to the caller. */
struct tide__links {
    struct tide__link **buckets;
    size_t bucket_count; /* A power of two, or 0. */
    size_t count;
};

/* Adds a record. Equal hashes are allowed. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__links_add(struct tide__links *links, struct tide__link *link);
/* Removes a record, which must be in the table. */
void tide__links_remove(struct tide__links *links, struct tide__link *link);
/* Returns the first record of the bucket for this hash, or NULL. Records with other hashes may be
 * in it. */
struct tide__link *tide__links_bucket(const struct tide__links *links, uint64_t hash);
/* Frees the buckets, and passes each record to free_record. */
void tide__links_deinit(struct tide__links *links, void (*free_record)(struct tide__link *link));

#endif

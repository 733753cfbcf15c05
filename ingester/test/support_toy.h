/* A toy signal, which shows that the ingester needs nothing of a real one. Its heads are arrays of
 * the records of support_toy_blocks.h, and its tombstones delete by time only. The helpers fail the
 * test if anything unexpected happens. */
#ifndef SUPPORT_TOY_H
#define SUPPORT_TOY_H

#include "support_toy_blocks.h"

#include "tide/ingester/shard.h"

#define TOY_PARTITION_MS INT64_C(60000)

extern const struct tide_signal toy_signal;

/* Sends records to a shard in one push, and waits for the result. Records that are too old or too
 * new are dropped. */
enum tide_err toy_push(struct tide_ingester *ingester, uint32_t shard, const char *tenant,
                       const struct toy_record *records, size_t count);

/* The records of a tenant, as arrays of struct toy_record in any order. */
struct toy_contents {
    struct tide_buf in_heads;
    struct tide_buf
        in_blocks; /* Without those that tombstones hide, and without downsampled ones. */
    size_t blocks;
};

/* Appends what a shard has of a tenant. Errors: those of tide_ingester_pin(). */
enum tide_err toy_read(struct tide_ingester *ingester, struct tide_objects *objects, uint32_t shard,
                       const char *tenant, struct toy_contents *out);
/* Appends the records of a head. */
void toy_head_read(void *head, struct tide_buf *records);
void toy_contents_deinit(struct toy_contents *contents);

#endif

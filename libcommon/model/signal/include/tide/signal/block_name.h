/* Names of the objects that hold blocks. */
#ifndef TIDE_SIGNAL_BLOCK_NAME_H
#define TIDE_SIGNAL_BLOCK_NAME_H

#include "tide/signal/catalog.h"

/* A stored object is published in its shard's Raft log within this time, or never. A large upload
 * also gets tide_block_transfer_ms(). */
#define TIDE_BLOCK_PUBLISH_MS INT64_C(1800000)
/* From this age on, an object that no shard lists is reported as unreferenced. */
#define TIDE_BLOCK_UNREFERENCED_MS (2 * TIDE_BLOCK_PUBLISH_MS)

/* Returns how long the slowest store takes for so many bytes. A store allows a second for each
 * 128 KiB, and a block may be both sent and read back. */
static inline int64_t tide_block_transfer_ms(uint64_t bytes)
{
    return (int64_t)(bytes / 64);
}

/* The largest block range: 14 days, aligned to the Unix epoch. A query over 30 days opens three
 * such blocks. Retention drops whole blocks, so samples are kept at most this much too long. Longer
 * blocks would have to be rewritten more often for deletions and out-of-order samples. */
#define TIDE_BLOCK_RANGE_MS (INT64_C(14) * 24 * 3600 * 1000)

/* NUL-terminated. */
struct tide_block_name {
    char text[TIDE_BLOCK_NAME_BYTES_MAX + 1];
};

/* Creates the name for a new block: TENANT/SHARD/MIN-MAX-LEVEL-RANDOM.block. Signals other than
 * metrics have .SIGNAL before .block. Numbers are decimal; RANDOM has 16 hexadecimal digits from
 * the system's random source, so that no two blocks ever have the same name. In the tenant's name,
 * all bytes but letters, digits and !-_.*'() are percent-encoded, and so is a leading dot. Errors:
 * TIDE_ERR_INVALID, the tenant's name is empty, or too long when encoded; TIDE_ERR_IO. Threads:
 * any. */
TIDE_CHECK_RESULT enum tide_err tide_block_name_new(const struct tide_block_entry *entry,
                                                    struct tide_block_name *out,
                                                    struct tide_diag *diag);

/* Gets the shard from the name of a block. Returns false if the object is not a block: only
 * TENANT/SHARD/….block is one. */
bool tide_block_name_shard(const char *name, uint32_t *shard);

/* Creates the name that a block gets in another shard. Returns false if `name` is not that of a
 * block. */
bool tide_block_name_in_shard(struct tide_slice name, uint32_t shard, struct tide_block_name *out);

/* A link is the name TENANT/SHARD/ORIGIN@FILE, under which a shard lists the block
 * TENANT/ORIGIN/FILE of an ancestor: its target. On the disks of ingesters it is a hard link. Other
 * stores have only the target. */

/* Creates the link to a block, or to the target of a link, for another shard. Returns false if
 * `name` is not that of a block. */
bool tide_block_name_link(struct tide_slice name, uint32_t shard, struct tide_block_name *out);
/* Gets the target of a link, or else the name itself. Returns whether it is a link. */
bool tide_block_name_target(struct tide_slice name, struct tide_block_name *out);

/* Versions up to 0.4.0 have renamed a block that moved to their cold store, from TENANT/SHARD/FILE
 * to TENANT/SHARD/cold-RANDOM-FILE. It keeps that name in any store. */

/* Returns whether it is such a name, or that of a link to one. */
bool tide_block_name_is_cold(struct tide_slice name);
/* Returns the name without "cold-RANDOM-", which a move does not change. It points into *out. */
struct tide_slice tide_block_name_hot(struct tide_slice name, struct tide_block_name *out);

/* Returns the RANDOM part of a name; of a cold name, the first one. Returns 0 for a link, and for a
 * name without such a part. */
uint64_t tide_block_name_random(const char *name);
/* Replaces that part in a name from tide_block_name_new(). */
void tide_block_name_set_random(struct tide_block_name *name, uint64_t random);

/* Gets the time range in the name of a block or link. Returns false if it has none. */
bool tide_block_name_times(const char *name, int64_t *min_ms, int64_t *max_ms);
/* Returns tide_tenant_hash() of the tenant in the name of a block. */
uint32_t tide_block_name_tenant_hash(const char *name);

/* Returns the id of the signal in the name of a block. It may be unknown to this program. */
uint32_t tide_block_name_signal(const char *name);

#endif

/* The records of a head: pushes and tombstones, as bytes with a summary. */
#include "pushhead_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"

/* A push is assumed to be applied within this time after its leader got it. */
#define COMMIT_MS 5000

#define LAST_MS (INT64_MAX / TIDE_NS_PER_MS - 1)
/* A record counts as this much larger than it is. That is about what each query spends on a push
 * besides its bytes, so a head of pushes of one item is flushed when it has some thousands. */
#define OVERHEAD_BYTES 1024u
/* The work of flushes and queries follows the uncompressed size. So however well a push compresses,
 * it counts as at least this part of that size, plus some bytes for each item. */
#define RATIO_MAX 16u
#define ITEM_BYTES_MIN 8u

int64_t tide_ms_first_ns(int64_t time_ms)
{
    return time_ms <= 0 ? 0 : time_ms > LAST_MS ? INT64_MAX : time_ms * TIDE_NS_PER_MS;
}

int64_t tide_ms_last_ns(int64_t time_ms)
{
    return time_ms < 0 ? -1 : time_ms > LAST_MS ? INT64_MAX : (time_ms + 1) * TIDE_NS_PER_MS - 1;
}

static struct tide_push_record *record_new(enum tide_push_record_kind kind, struct tide_slice bytes)
{
    struct tide_push_record *record = tide_mem_alloc(sizeof(*record) + bytes.len);

    if (record == NULL)
        return NULL;
    memset(record, 0, sizeof(*record));
    atomic_init(&record->refs, 1);
    record->kind = kind;
    record->len = bytes.len;
    record->weight = bytes.len + OVERHEAD_BYTES;
    memcpy(record->bytes, bytes.ptr, bytes.len);
    return record;
}

void tide_push_record_unref(struct tide_push_record *record)
{
    uint_fast32_t before;

    if (record == NULL)
        return;
    /* acq_rel: the thread that drops the last reference comes after all readers. */
    before = atomic_fetch_sub_explicit(&record->refs, 1, memory_order_acq_rel);
    TIDE_ASSERT(before > 0); /* Else a reference was dropped twice. */
    if (before > 1)
        return;
    tide_push_indexes_deinit(&record->indexes);
    tide_mem_free(record);
}

struct tide_push_record *tide__record_of_push(struct tide_slice bytes,
                                              const struct tide_push_header *push)
{
    struct tide_push_record *record = record_new(TIDE_RECORD_PUSH, bytes);
    const uint64_t least = push->raw_bytes / RATIO_MAX + push->items * ITEM_BYTES_MIN;

    if (record == NULL)
        return NULL;
    if (least > bytes.len)
        record->weight = least + OVERHEAD_BYTES;
    record->weight += push->index_bytes;
    record->items = push->items;
    record->min_ns = push->min_ns;
    record->max_ns = push->max_ns;
    return record;
}

struct tide_push_record *tide__record_of_tombstone(const struct tide_tombstone *tombstone)
{
    struct tide_buf bytes = {0};
    const struct tide_catalog_sink encoder = tide_catalog_encoder(&bytes);
    struct tide_tombstone stored = *tombstone;
    struct tide_push_record *record;

    stored.deletion = 0; /* No undelete looks into heads, and its field would follow the ids. */
    encoder.tombstone(encoder.context, &stored);
    record = bytes.failed ? NULL : record_new(TIDE_RECORD_TOMBSTONE, tide_buf_view(&bytes));
    tide_buf_deinit(&bytes);
    if (record == NULL)
        return NULL;
    if (tombstone->item_ids.len > 0) { /* Their field has the highest number, so it is the last. */
        record->item_ids =
            tide_slice_from(tide_push_record_bytes(record), record->len - tombstone->item_ids.len);
        TIDE_ASSERT(tide_slice_eq(record->item_ids, tombstone->item_ids));
    }
    record->min_ns = tide_ms_first_ns(tombstone->min_ms);
    record->max_ns = tide_ms_last_ns(tombstone->max_ms);
    return record;
}

/* The contents of a store.Catalog that should have one tombstone and nothing else. */
struct decoded {
    size_t blocks, tombstones;
    struct tide_push_record *record;
};

static void decoded_block(void *context, const struct tide_block_entry *block)
{
    (void)block;
    ((struct decoded *)context)->blocks++;
}

static void decoded_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    struct decoded *decoded = context;

    if (decoded->tombstones++ == 0)
        decoded->record = tide__record_of_tombstone(tombstone);
}

/* Checkpoints lack the time at which a push was received, but live tails must still find the pushes
 * that came just before a split. A later time would only make them read more. */
static int64_t estimate_received(int64_t clock_ms)
{
    const int64_t now_ms = tide_clock_wall_ms();

    return clock_ms < now_ms - COMMIT_MS ? clock_ms + COMMIT_MS : now_ms;
}

enum tide_err tide__record_read(const struct tide_record_format *format,
                                enum tide_push_record_kind kind, struct tide_slice bytes,
                                struct tide_push_record **out)
{
    struct decoded decoded = {.record = NULL};
    struct tide_push_header push;
    enum tide_err err;

    if (kind == TIDE_RECORD_PUSH) {
        if (!format->read(bytes, &push) || push.items == 0)
            return TIDE_ERR_CORRUPT;
        *out = tide__record_of_push(bytes, &push);
        if (*out == NULL)
            return TIDE_ERR_NO_MEMORY;
        (*out)->received_ms = estimate_received(push.clock_ms);
        return TIDE_OK;
    }
    err = tide_catalog_decode(
        bytes, &(struct tide_catalog_sink){&decoded, decoded_block, decoded_tombstone});
    if (err == TIDE_OK && (decoded.blocks != 0 || decoded.tombstones != 1))
        err = TIDE_ERR_CORRUPT;
    if (err == TIDE_OK && decoded.record == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK)
        *out = decoded.record;
    else
        tide_push_record_unref(decoded.record);
    return err;
}

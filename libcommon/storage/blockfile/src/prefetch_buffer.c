#include "tide/blockfile/prefetch_buffer.h"

#include "file/file_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"

/* Prefetching only saves time, and must leave the memory to work that would otherwise fail. So it
 * stops when the query has used its limit divided by the first number, or when the queries of a
 * budget have used that divided by the second. */
#define QUERY_LIMIT_PART 4u
#define BUDGET_PART 2u

static uint64_t room_in(uint64_t limit_bytes, unsigned part, uint64_t used_bytes)
{
    const uint64_t most = limit_bytes / part;

    return limit_bytes == 0 ? UINT64_MAX : most - tide_min_u64(most, used_bytes);
}

/* Returns how many more bytes a query may prefetch now. No query is canceled to make that room. */
static uint64_t room_of(struct tide_query_limits *limits)
{
    uint64_t bytes = tide_memory_room() / BUDGET_PART;

    if (limits == NULL)
        return bytes;
    for (struct tide_query_budget *b = limits->budget; b != NULL; b = b->above)
        bytes = tide_min_u64(bytes, room_in(atomic_load(&b->memory_bytes_max), BUDGET_PART,
                                            atomic_load(&b->memory_bytes)));
    return tide_min_u64(bytes, room_in(limits->memory_bytes_max, QUERY_LIMIT_PART,
                                       atomic_load(&limits->memory_bytes)));
}

void tide_prefetch_buffer_init(struct tide_prefetch_buffer *buffer,
                               struct tide_query_limits *limits)
{
    *buffer = (struct tide_prefetch_buffer){
        .bytes_max = tide_min_u64(tide_knobs.prefetch_buffer_bytes_max, room_of(limits)),
        .memory.limits = limits};
    pthread_mutex_init(&buffer->lock, NULL);
}

void tide_prefetch_buffer_deinit(struct tide_prefetch_buffer *buffer)
{
    for (size_t i = 0; i < buffer->list_count; i++) {
        tide__fetch_list_release(&buffer->lists[i]);
        tide_blockfile_unref(buffer->lists[i].block);
    }
    tide_mem_free(buffer->lists);
    tide_query_memory_deinit(&buffer->memory);
    pthread_mutex_destroy(&buffer->lock);
}

static enum tide_err reserve_locked(struct tide_prefetch_buffer *buffer, uint64_t bytes)
{
    enum tide_err err = TIDE_OK;

    if (!buffer->is_dry_run)
        err = bytes > buffer->bytes_max - buffer->bytes || bytes > room_of(buffer->memory.limits)
                  ? TIDE_ERR_LIMIT
                  : tide_query_memory_charge(&buffer->memory, bytes);
    if (err == TIDE_OK)
        buffer->bytes += bytes;
    else
        TIDE_CODE_PROBE("read: a prefetch buffer is full");
    return err;
}

/* Takes over a list, for which reserved_bytes were reserved. A shared fetch may have more. */
static enum tide_err keep_locked(struct tide_prefetch_buffer *buffer,
                                 const struct tide__fetch_list *list, uint64_t reserved_bytes)
{
    enum tide_err err = tide_mem_grow((void **)&buffer->lists, &buffer->list_capacity,
                                      buffer->list_count + 1, sizeof(*buffer->lists));

    if (err == TIDE_OK && list->bytes > reserved_bytes)
        err = reserve_locked(buffer, list->bytes - reserved_bytes);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(buffer->bytes <= buffer->bytes_max);
    (void)tide_blockfile_ref(list->block);
    buffer->lists[buffer->list_count++] = *list;
    return TIDE_OK;
}

static enum tide_err fetch_missing(struct tide_prefetch_buffer *buffer,
                                   struct tide_blockfile *block,
                                   const struct tide__missing_pages *missing,
                                   struct tide_diag *diag)
{
    struct tide__fetch_list list;
    enum tide_err err;

    pthread_mutex_lock(&buffer->lock);
    err = reserve_locked(buffer, missing->bytes);
    pthread_mutex_unlock(&buffer->lock);
    if (err != TIDE_OK || buffer->is_dry_run)
        return err;
    err = tide__ranges_fetch(block, missing->ranges, missing->range_count, &list, diag);
    pthread_mutex_lock(&buffer->lock);
    if (err == TIDE_OK)
        err = keep_locked(buffer, &list, missing->bytes);
    if (err != TIDE_OK) {
        buffer->bytes -= missing->bytes;
        tide_query_memory_release(&buffer->memory, missing->bytes);
    }
    pthread_mutex_unlock(&buffer->lock);
    if (err != TIDE_OK)
        tide__fetch_list_release(&list);
    return err == TIDE_ERR_CORRUPT ? TIDE_OK : err;
}

enum tide_err tide_prefetch_buffer_fill(struct tide_prefetch_buffer *buffer,
                                        struct tide_blockfile *block,
                                        const struct tide_page_type *type,
                                        struct tide_extent *extents, size_t count,
                                        struct tide_diag *diag)
{
    struct tide__missing_pages missing;
    enum tide_err err;

    if (buffer == NULL)
        return tide_page_prefetch(block, type, extents, count, diag);
    err = tide__missing_pages_find(block, type, extents, count, &missing);
    if (err == TIDE_OK && missing.count > 0)
        err = fetch_missing(buffer, block, &missing, diag);
    tide_mem_free(missing.ranges);
    return err;
}

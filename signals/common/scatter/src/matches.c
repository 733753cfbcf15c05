/* A record has RECORD_KIND, the number of matches without an id as a uvarint, and packed ids. */
#include "tide/scatter/matches.h"

#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* Beside the statistics, 255. The signals number their own records from 0. */
#define RECORD_KIND 254u
/* More items than a process can store, so that sums cannot overflow. */
#define COUNT_MAX (UINT64_C(1) << 48)

void tide_matches_init(struct tide_matches *matches, uint32_t limit,
                       struct tide_query_limits *limits)
{
    *matches = (struct tide_matches){.limit = limit, .memory.limits = limits};
    pthread_mutex_init(&matches->lock, NULL);
}

void tide_matches_deinit(struct tide_matches *matches)
{
    tide_mem_free(matches->ids);
    tide_query_memory_deinit(&matches->memory);
    pthread_mutex_destroy(&matches->lock);
}

enum tide_err tide_matches_add(struct tide_matches *matches, struct tide_item_id id)
{
    enum tide_err err;

    if (atomic_fetch_add_explicit(&matches->count, 1, memory_order_relaxed) >= matches->limit)
        return TIDE_OK;
    pthread_mutex_lock(&matches->lock);
    err = tide_query_memory_grow(&matches->memory, (void **)&matches->ids, &matches->id_capacity,
                                 matches->id_count + 1, TIDE_ITEM_ID_BYTES);
    if (err == TIDE_OK)
        tide_item_id_pack(id, matches->ids + matches->id_count++ * TIDE_ITEM_ID_BYTES);
    pthread_mutex_unlock(&matches->lock);
    return err;
}

enum tide_err tide_matches_send(const struct tide_matches *matches, struct tide_record_sink sink)
{
    const size_t id_count = tide_matches_overflow(matches) ? 0 : matches->id_count;
    struct tide_buf record = {0};
    size_t sent = 0;
    enum tide_err err;

    do {
        const size_t count = id_count - sent < tide_knobs.match_record_ids_max
                                 ? id_count - sent
                                 : tide_knobs.match_record_ids_max;

        tide_buf_byte(&record, RECORD_KIND);
        tide_buf_uvarint(&record, matches->count - id_count);
        if (count > 0)
            tide_buf_add(&record, matches->ids + sent * TIDE_ITEM_ID_BYTES,
                         count * TIDE_ITEM_ID_BYTES);
        err = tide_record_send(sink, &record);
        sent += count;
    } while (err == TIDE_OK && sent < id_count);
    tide_buf_deinit(&record);
    return err;
}

static enum tide_err take(void *context, struct tide_slice record)
{
    struct tide_matches *matches = context;
    struct tide_reader in = tide_reader(record);
    const uint8_t kind = tide_get_byte(&in);
    const uint64_t without_id = tide_get_uvarint_max(&in, COUNT_MAX);
    enum tide_err err = TIDE_OK;

    if (kind != RECORD_KIND || in.failed || in.rest.len % TIDE_ITEM_ID_BYTES != 0 ||
        (without_id > 0 && without_id <= matches->limit))
        return TIDE_ERR_CORRUPT;
    matches->count += without_id;
    for (size_t i = 0; err == TIDE_OK && i < tide_item_ids_count(in.rest); i++)
        err = tide_matches_add(matches, tide_item_ids_at(in.rest, i));
    return err;
}

struct tide_record_sink tide_matches_sink(struct tide_matches *matches)
{
    return (struct tide_record_sink){take, matches};
}

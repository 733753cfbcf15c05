/* Reads the index for a view. */
#include "index_private.h"

#include "tide/base/search.h"

enum tide_err tide_traces_index_find(const struct tide_traces_index_view *view,
                                     struct tide_trace_id id, struct tide_buf *scratch,
                                     tide_trace_location_sink sink, void *context,
                                     struct tide_diag *diag)
{
    struct tide_reader locations;
    struct location location;
    struct tide_diag cause;
    struct key key;
    enum tide_err err;

    if (view->indexed_count == 0)
        return TIDE_OK;
    cause.text[0] = '\0';
    key = tide__trace_key(view->seed, id);
    err = tide__lsm_get(view->index->lsm, tide__key_view(&key), scratch, &cause);
    if (err != TIDE_OK)
        return tide__index_check(view->index, err, &cause, diag);
    locations = tide_reader(tide_buf_view(scratch));
    while (err == TIDE_OK && tide__location_next(&locations, &location)) {
        size_t at = 0, high = view->indexed_count;

        TIDE_SEARCH(at, high, mid, view->blocks[mid].number < location.number);
        if (at == view->indexed_count || view->blocks[at].number != location.number)
            continue;
        for (uint32_t i = 0; err == TIDE_OK && i < location.chunk_count; i++)
            err = sink(context, at, location.chunk + i);
    }
    return locations.failed ? tide__index_check(view->index, TIDE_ERR_CORRUPT, &cause, diag) : err;
}

/* A set is the hashes of its traces, in rising order. */
static enum tide_err add_hash(void *set, struct tide_slice key, struct tide_slice value)
{
    (void)value;
    if (key.len < HASH_BYTES)
        return TIDE_ERR_CORRUPT;
    tide_buf_add(set, key.ptr + key.len - HASH_BYTES, HASH_BYTES);
    return tide_buf_ok(set);
}

enum tide_err tide_traces_index_split_traces(const struct tide_traces_index_view *view,
                                             size_t block, uint32_t chunk, struct tide_buf *set,
                                             struct tide_diag *diag)
{
    const struct key first = tide__split_key(view->blocks[block].number, chunk),
                     end = tide__split_key(view->blocks[block].number, chunk + 1);
    struct tide_diag cause = {{0}};
    enum tide_err err;

    tide_buf_reset(set);
    err = tide__lsm_each(view->index->lsm, tide__key_view(&first), tide__key_view(&end), add_hash,
                         set, &cause);
    return tide__index_check(view->index, err, &cause, diag);
}

bool tide_traces_index_is_split(const struct tide_traces_index_view *view,
                                const struct tide_buf *set, struct tide_trace_id id)
{
    const size_t count = set->len / HASH_BYTES;
    size_t at = 0, high = count;
    struct key key;

    if (count == 0)
        return false;
    key = tide__trace_key(view->seed, id);
    TIDE_SEARCH(at, high, mid, memcmp(set->ptr + mid * HASH_BYTES, key.bytes + 1, HASH_BYTES) < 0);
    return at < count && memcmp(set->ptr + at * HASH_BYTES, key.bytes + 1, HASH_BYTES) == 0;
}

/* Property: any definitions and any record from the WAL archive are refused, or become a push that
 * can be decoded, and that has no more items than the record.
 *
 *   input := bytes definitions, record */
#include "ingest_private.h"

#include "tide/base/assert.h"
#include "tide/signal/archive_ops.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_push(const struct tide_record_import *request)
{
    struct tide_push record, push;

    TIDE_ASSERT(tide_push_decode(request->record, request->arena, &record) == TIDE_OK);
    TIDE_ASSERT(tide_push_decode(tide_buf_view(request->push), request->arena, &push) == TIDE_OK);
    TIDE_ASSERT(tide_slice_eq(push.tenant, record.tenant));
    TIDE_ASSERT(push.sample_count <= record.sample_count);
    TIDE_ASSERT(push.histogram_count <= record.histogram_count);
    /* The shard has no head, so each sample needs its labels. */
    for (uint32_t i = 0; i < push.sample_count; i++)
        TIDE_ASSERT((push.refs[i] & TIDE_PUSH_NEW) != 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_reader input = tide_reader((struct tide_slice){data, size});
    const struct tide_slice definitions = tide_get_bytes(&input);
    struct ingest ingest = {.identity_seed = 1};
    struct tide_archive_dictionary dictionary = {.arena = tide_arena_new(0)};
    struct tide_buf push = {0};
    struct tide_record_import request = {.record = input.rest,
                                         .dictionary = &dictionary,
                                         .arena = tide_arena_new(0),
                                         .keys = {0, UINT32_MAX},
                                         .from_ms = INT64_MIN,
                                         .push = &push};

    TIDE_ASSERT(dictionary.arena != NULL);
    TIDE_ASSERT(request.arena != NULL);
    /* A replay goes on after damaged definitions, with those that it has read. */
    (void)tide__archive_ops.define(&ingest, &dictionary, TIDE_SLICE("a"), definitions);
    if (tide__archive_ops.import_record(&ingest, &request) == TIDE_OK && push.len > 0)
        check_push(&request);
    tide_buf_deinit(&push);
    tide_arena_free(request.arena);
    tide_sparse_deinit(&dictionary.items);
    tide_arena_free(dictionary.arena);
    return 0;
}

/* Property: any bytes are a message of the read protocol or corrupt, whichever type is expected;
 * what decodes may be used, and samples come back from what they are encoded to. The first byte
 * says which decoder reads the rest. */
#include "wire_private.h"

#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_err(enum tide_err err)
{
    TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_CORRUPT);
}

static void check_request(struct tide_slice bytes, struct tide_arena *arena)
{
    struct tide_source_request source_request, same;
    struct tide_buf again = {0};
    enum tide_err err = tide__query_read(bytes, arena, &source_request, NULL);

    TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_CORRUPT || err == TIDE_ERR_INVALID ||
                err == TIDE_ERR_UNSUPPORTED);
    if (err != TIDE_OK)
        return;
    TIDE_ASSERT(tide__query_write(&source_request, &again) == TIDE_OK);
    TIDE_ASSERT(tide__query_read(tide_buf_view(&again), arena, &same, NULL) == TIDE_OK);
    TIDE_ASSERT(same.kind == source_request.kind);
    TIDE_ASSERT(same.select.matcher_count == source_request.select.matcher_count);
    for (size_t i = 0; i < source_request.select.matcher_count; i++)
        TIDE_ASSERT(
            tide_slice_eq(source_request.select.matchers[i].value, same.select.matchers[i].value));
    tide_matchers_release(source_request.select.matchers, source_request.select.matcher_count);
    tide_matchers_release(same.select.matchers, same.select.matcher_count);
    tide_buf_deinit(&again);
}

static void check_labels(struct tide_slice bytes, struct tide_arena *arena)
{
    struct tide_label_table table = {0};
    const enum tide_err err = tide_label_table_add(&table, bytes);

    check_err(err);
    for (size_t i = 0; err == TIDE_OK && i < table.series_count; i++) {
        struct tide_labels labels;

        TIDE_ASSERT(tide_label_table_get(&table, i, arena, &labels) == TIDE_OK);
        for (size_t k = 0; k < labels.count; k++)
            (void)tide_hash64(labels.pairs[k].value, 0);
        (void)tide_label_table_value(&table, i, TIDE_SLICE("job"));
    }
    tide_label_table_deinit(&table);
}

static void check_samples(struct tide_slice bytes, struct tide_arena *arena)
{
    struct tide__read_samples response, hedge;
    struct tide_batch batch = {.arena = arena};
    struct tide_series_samples *same;
    struct tide_buf again = {0};
    size_t done;
    enum tide_err err = tide__read_samples_open(bytes, &response);

    check_err(err);
    if (err != TIDE_OK)
        return;
    batch.count = response.series_count;
    batch.series = tide_arena_new_array(arena, batch.count, sizeof(*batch.series));
    same = tide_arena_new_array(arena, batch.count, sizeof(*same));
    TIDE_ASSERT(batch.series != NULL && same != NULL);
    err = tide__read_samples_decode(&response, arena, batch.series);
    check_err(err);
    if (err != TIDE_OK)
        return;
    TIDE_ASSERT(tide__read_batch_encode(response.id, &batch, &again, &done) == TIDE_OK);
    TIDE_ASSERT(tide__read_samples_open(tide_buf_view(&again), &hedge) == TIDE_OK);
    TIDE_ASSERT(hedge.series_count == done);
    TIDE_ASSERT(tide__read_samples_decode(&hedge, arena, same) == TIDE_OK);
    for (size_t i = 0; i < done; i++) {
        const struct tide_series_samples *a = &batch.series[i];

        TIDE_ASSERT(a->count == same[i].count);
        TIDE_ASSERT(a->count == 0 ||
                    (memcmp(a->times_ms, same[i].times_ms, a->count * sizeof(int64_t)) == 0 &&
                     memcmp(a->values, same[i].values, a->count * sizeof(double)) == 0));
        TIDE_ASSERT((a->histograms == NULL) == (same[i].histograms == NULL));
    }
    tide_buf_deinit(&again);
}

/* A response belongs to a single kind of request, and can be encoded again. */
static void check_found(struct tide_slice bytes, struct tide_arena *arena)
{
    enum tide_err err;
    const Series__Result *found = tide_proto_read(&series__result__descriptor, bytes, arena, &err);
    struct tide_buf again = {0};
    unsigned questions = 0;

    if (found == NULL) {
        check_err(err);
        return;
    }
    for (unsigned ask = TIDE_REQUEST_LABELS; ask <= TIDE_REQUEST_DELAYS; ask++) {
        union tide_source_response response;

        if (ask == TIDE_REQUEST_PUSHDOWN) /* Its responses look like those to LABELS. */
            continue;
        err = tide__read_response_of((enum tide_request_kind)ask, found, arena, &response);
        check_err(err);
        if (err != TIDE_OK)
            continue;
        questions++;
        TIDE_ASSERT(tide__read_response_write((enum tide_request_kind)ask, &response, arena,
                                              &again) == TIDE_OK);
    }
    TIDE_ASSERT(questions <= 1);
    tide_buf_deinit(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_slice bytes = {data + 1, size - 1};

    TIDE_ASSERT(arena != NULL);
    if (size > 0 && data[0] % 4 == 0)
        check_request(bytes, arena);
    else if (size > 0 && data[0] % 4 == 1)
        check_labels(bytes, arena);
    else if (size > 0 && data[0] % 4 == 2)
        check_samples(bytes, arena);
    else if (size > 0)
        check_found(bytes, arena);
    tide_arena_free(arena);
    return 0;
}

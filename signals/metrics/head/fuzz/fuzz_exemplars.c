/* Property: bytes are rejected, or the exemplars they restore to are written so that they restore
 * to the same again. */
#include "tide/base/assert.h"
#include "tide/head/exemplars.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Small, so that inputs overflow the ring. */
#define COUNT_MAX 4u

/* Those of a histogram may share their time. */
static bool is_before(const struct tide_exemplar *a, const struct tide_exemplar *b)
{
    if (a->ts_ms != b->ts_ms)
        return a->ts_ms < b->ts_ms;
    return a->bits == b->bits || tide_value(a->bits) < tide_value(b->bits);
}

static enum tide_err restore(struct tide_slice bytes, struct tide_buf *again)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_series_exemplars *items;
    struct tide_exemplars *store;
    size_t count;
    enum tide_err err = tide_exemplars_new(COUNT_MAX, &store);

    TIDE_ASSERT(err == TIDE_OK);
    err = tide_exemplars_restore(store, bytes);
    if (err == TIDE_OK) {
        err = tide_exemplars_collect(store, NULL, 0, INT64_MIN, INT64_MAX, NULL, arena, &items,
                                     &count);
        TIDE_ASSERT(err == TIDE_OK);
        TIDE_ASSERT(count <= COUNT_MAX);
        for (size_t i = 0; i < count; i++) {
            TIDE_ASSERT(i == 0 || tide_labels_cmp(items[i - 1].series, items[i].series) < 0);
            for (size_t k = 1; k < items[i].count; k++)
                TIDE_ASSERT(is_before(&items[i].exemplars[k - 1], &items[i].exemplars[k]));
        }
        tide_exemplars_write(store, again);
    }
    tide_exemplars_free(store);
    tide_arena_free(arena);
    return err;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_buf first = {0}, second = {0};
    enum tide_err err;

    if (restore((struct tide_slice){data, size}, &first) == TIDE_OK) {
        err = restore(tide_buf_view(&first), &second);
        TIDE_ASSERT(err == TIDE_OK);
        TIDE_ASSERT(tide_slice_eq(tide_buf_view(&first), tide_buf_view(&second)));
    }
    tide_buf_deinit(&first);
    tide_buf_deinit(&second);
    return 0;
}

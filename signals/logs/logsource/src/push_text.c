/* The text index of a head. A search that is about to read some pushes builds a filter for each
 * batch of them, as a block has for each chunk. So the threads of the search share that work, and
 * one that ends early indexes no more than it has read. */
#include "view_private.h"

#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/logblock/term_filter.h"

/* Building a filter takes so many times the size of its entries. */
#define BUILDING_FACTOR 4u

static const struct tide_logs_term_filter *filter_for(const struct tide_logs_head_push *push)
{
    return tide_push_index_get(push->indexes, TIDE__INDEX_TEXT);
}

/* ---- Building ---- */

static bool lacks_filter(const struct tide__chunk *chunk)
{
    return chunk->push != NULL && filter_for(chunk->push) == NULL;
}

/* Gives one filter to `count` chunks, which are pushes, and tests it for the query. */
static enum tide_err build(const struct tide_logs_view *view, struct tide__chunk *const *batch,
                           size_t count, size_t bytes, bool *may_match)
{
    struct tide_query_memory memory = {.limits = view->select.limits};
    struct tide_logs_decoder *decoder = tide_logs_decoder_new();
    struct tide_logs_term_filter *filter = NULL;
    enum tide_err err = decoder == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : tide_query_memory_charge(&memory, BUILDING_FACTOR * bytes);
    struct tide_slice *encoded = tide_query_memory_alloc(&memory, count, sizeof(*encoded), &err);

    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        encoded[i] = batch[i]->encoded;
    if (err == TIDE_OK)
        err = tide_logs_term_filter_new(encoded, count, bytes, decoder, &filter);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        tide_push_index_attach(batch[i]->push->indexes, TIDE__INDEX_TEXT, &filter->base);
    if (err == TIDE_OK) {
        err = tide_logs_term_filters_test((const struct tide_logs_term_filter *[]){filter}, 1,
                                          view->select.hints.predicate, view->select.limits,
                                          may_match);
        tide_push_index_unref(&filter->base);
    }
    tide_logs_decoder_free(decoder);
    tide_query_memory_deinit(&memory);
    return err == TIDE_OK ? tide__view_check(view) : err;
}

bool tide__pushes_index_text(const struct tide_logs_view *view, struct tide__chunk *const *chunks,
                             size_t count)
{
    const size_t batch_bytes = tide_knobs.log_head_filter_bytes;
    size_t left_bytes = 0, bytes = 0, taken = 0, ruled_out = 0;
    struct tide__chunk **batch;
    enum tide_err err = TIDE_OK;

    /* A live tail reads each push only once. */
    if (view->select.received_from_ms > 0 ||
        !tide_logs_term_filter_serves(view->select.hints.predicate))
        return true;
    for (size_t i = 0; i < count; i++)
        left_bytes += lacks_filter(chunks[i]) ? chunks[i]->bytes : 0;
    /* So few wait for the next search, which finds further pushes beside them. */
    if (left_bytes < batch_bytes / 4)
        return true;
    batch = tide_mem_array(count, sizeof(struct tide__chunk *));
    for (size_t i = 0; batch != NULL && err == TIDE_OK && i < count; i++) {
        bool may_match = true;

        if (lacks_filter(chunks[i])) {
            batch[taken++] = chunks[i];
            bytes += chunks[i]->bytes;
        }
        if (taken == 0 || (bytes < batch_bytes && i + 1 < count))
            continue;
        err = build(view, batch, taken, bytes, &may_match);
        ruled_out += err == TIDE_OK && !may_match ? taken : 0;
        taken = bytes = 0;
    }
    tide_mem_free(batch);
    return ruled_out < count;
}

/* ---- Selecting ---- */

struct known_filter {
    struct tide_map_node node; /* Its key is the address of the filter. */
    size_t number;
};

/* Lists the distinct filters of the pushes, and sets the number of that of each. It is SIZE_MAX if
 * there is none. Returns their count. */
static size_t filters_list(struct tide_logs_view *view, struct tide_query_memory *memory,
                           const struct tide_logs_term_filter **filters, size_t *numbers)
{
    struct tide_map known = {0};
    size_t count = 0;

    for (size_t i = 0; view->err == TIDE_OK && i < view->push_count; i++) {
        const struct tide_logs_term_filter *filter = filter_for(&view->pushes[i]);
        const uintptr_t address = (uintptr_t)filter;
        struct known_filter *entry =
            filter == NULL ? NULL
                           : tide_query_memory_entry(memory, &known, TIDE_MAP_KEY(address),
                                                     sizeof(*entry), &view->err);

        if (entry != NULL && known.count > count) {
            entry->number = count;
            filters[count++] = filter;
        }
        numbers[i] = entry == NULL ? SIZE_MAX : entry->number;
    }
    tide_map_clear(&known, NULL);
    return count;
}

void tide__pushes_prune_by_text(struct tide_logs_view *view)
{
    const size_t count = view->push_count;
    struct tide_query_memory memory;
    size_t kept = 0;

    if (view->err != TIDE_OK || count == 0 ||
        !tide_logs_term_filter_serves(view->select.hints.predicate))
        return;
    view->err = tide_query_memory_init(&memory, view->select.limits);
    const struct tide_logs_term_filter **filters =
        tide_query_memory_alloc(&memory, count, sizeof(void *), &view->err);
    size_t *numbers = tide_query_memory_alloc(&memory, count, sizeof(*numbers), &view->err);
    bool *may_match = tide_query_memory_alloc(&memory, count, sizeof(*may_match), &view->err);
    const size_t filter_count = filters_list(view, &memory, filters, numbers);

    if (view->err == TIDE_OK)
        view->err = tide_logs_term_filters_test(filters, filter_count, view->select.hints.predicate,
                                                view->select.limits, may_match);
    for (size_t i = 0; view->err == TIDE_OK && i < count; i++) {
        if (numbers[i] == SIZE_MAX || may_match[numbers[i]])
            view->pushes[kept++] = view->pushes[i];
        else
            TIDE_CODE_PROBE("logs: the text index rules out a push");
    }
    view->push_count = kept;
    tide_query_memory_deinit(&memory);
}

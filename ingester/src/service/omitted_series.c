/* Translates the result of a push without its refused series or its duplicates into that of the
 * whole push. */
#include "service_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

struct omission {
    tide_push_done done;
    void *done_context;
    struct tide_buf refusal;
    uint32_t series_count, exemplar_reject_count;
    struct tide_buf is_omitted; /* It has a byte for each series. */
    struct tide_buf rejects;    /* These are the struct tide_push_reject of the omitted items. */
};

static void omission_free(struct omission *omission)
{
    tide_buf_deinit(&omission->refusal);
    tide_buf_deinit(&omission->is_omitted);
    tide_buf_deinit(&omission->rejects);
    tide_mem_free(omission);
}

enum tide_err tide__omission_new(const struct omitted *omitted, struct admitted *receiver)
{
    struct omission *omission = tide_mem_alloc(sizeof(*omission));

    if (omission == NULL)
        return TIDE_ERR_NO_MEMORY;
    *omission = (struct omission){.done = receiver->done,
                                  .done_context = receiver->done_context,
                                  .series_count = omitted->series_count,
                                  .exemplar_reject_count = omitted->exemplar_count};
    tide_buf_slice(&omission->refusal, omitted->refusal);
    for (uint32_t i = 0; i < omitted->series_count; i++)
        tide_buf_byte(&omission->is_omitted,
                      omitted->series != NULL && omitted->series[i].why != TIDE_OK);
    tide_buf_add(&omission->rejects, omitted->items, omitted->item_count * sizeof(*omitted->items));
    if (omission->refusal.failed || omission->is_omitted.failed || omission->rejects.failed) {
        omission_free(omission);
        return TIDE_ERR_NO_MEMORY;
    }
    *receiver = (struct admitted){tide__omission_done, omission};
    return TIDE_OK;
}

/* Appends a reference for each series of the whole push. */
static void merge_refs(const struct omission *omission, const struct tide_push_result *shorter,
                       struct tide_buf *out)
{
    uint32_t next = 0;

    for (uint32_t i = 0; i < omission->series_count; i++) {
        const bool has_ref = !omission->is_omitted.ptr[i] && next < shorter->new_ref_count;
        const uint32_t ref = has_ref ? shorter->new_refs[next++] : TIDE_PUSH_NEW;

        tide_buf_add(out, &ref, sizeof(ref));
    }
    TIDE_ASSERT(next == shorter->new_ref_count);
}

static void add_omitted(const struct tide_push_reject *item, struct tide_buf *rejects)
{
    if (item->why != TIDE_OK)
        tide_buf_add(rejects, item, sizeof(*item));
}

/* Appends the rejects of the whole push, in their order. An item of the shorter push moves back by
 * the number of omitted items before it. */
static void merge_rejects(const struct omission *omission, const struct tide_push_result *shorter,
                          struct tide_buf *out)
{
    const struct tide_push_reject *omitted = (const void *)omission->rejects.ptr;
    const size_t omitted_count = omission->rejects.len / sizeof(*omitted);
    uint32_t next = 0;

    for (uint32_t i = 0; i < shorter->reject_count; i++) {
        struct tide_push_reject reject = shorter->rejects[i];

        for (; next < omitted_count && omitted[next].index <= reject.index + next; next++)
            add_omitted(&omitted[next], out);
        reject.index += next;
        tide_buf_add(out, &reject, sizeof(reject));
    }
    for (; next < omitted_count; next++)
        add_omitted(&omitted[next], out);
}

/* Returns whether the first reject of a series limit, which a result explains, is for memory. */
static bool is_memory_first(const struct tide_push_result *result)
{
    for (uint32_t i = 0; i < result->reject_count; i++)
        if (tide_push_is_series_limit(result->rejects[i].why))
            return result->rejects[i].why == TIDE_ERR_MEMORY_LIMIT;
    return false;
}

void tide__omission_done(void *context, const struct tide_push_result *shorter)
{
    struct omission *omission = context;
    struct tide_push_result result = *shorter;
    struct tide_buf refs = {0}, rejects = {0};

    if (shorter->err == TIDE_OK) {
        merge_refs(omission, shorter, &refs);
        merge_rejects(omission, shorter, &rejects);
        result.new_refs = (const void *)refs.ptr;
        result.new_ref_count = (uint32_t)(refs.len / sizeof(*result.new_refs));
        result.rejects = (const void *)rejects.ptr;
        result.reject_count = (uint32_t)(rejects.len / sizeof(*result.rejects));
        result.exemplar_reject_count += omission->exemplar_reject_count;
        result.duplicate_count += (uint32_t)(omission->rejects.len / sizeof(*result.rejects)) +
                                  shorter->reject_count - result.reject_count;
    }
    if (shorter->err == TIDE_OK && is_memory_first(&result)) {
        result.refusal = tide_buf_view(&omission->refusal);
        result.is_owner_limit = false;
    }
    /* A sender that retries must do so with the whole push, so it never gets the shorter one. */
    if (shorter->err != TIDE_OK || refs.failed || rejects.failed)
        result = (struct tide_push_result){.err = shorter->err != TIDE_OK ? shorter->err
                                                                          : TIDE_ERR_NO_MEMORY};
    omission->done(omission->done_context, &result);
    tide_buf_deinit(&refs);
    tide_buf_deinit(&rejects);
    omission_free(omission);
}

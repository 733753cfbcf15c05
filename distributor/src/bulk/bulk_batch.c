#include "bulk_batch_private.h"

#include "time_unit_private.h"

#include "tide/base/knobs.h"
#include "tide/base/units.h"

/* A request may stand for this many times the largest decompressed body. The attributes of an OTLP
 * resource, for example, are repeated in each of its log entries. */
#define EXPANSION_MAX 2u
/* A timestamp is in the wrong unit if another one makes it a time of so many past years. */
#define WRONG_UNIT_YEARS 25

/* ---- Lifecycle ---- */

bool tide__bulk_batch_init(struct tide__bulk_batch *batch)
{
    batch->arena = tide_arena_new(0);
    batch->json = tide_json_reader_new();
    return batch->arena != NULL && batch->json != NULL;
}

void tide__bulk_batch_deinit(struct tide__bulk_batch *batch)
{
    tide_arena_free(batch->arena);
    tide_json_reader_free(batch->json);
    tide_buf_deinit(&batch->bodies[0]);
    tide_buf_deinit(&batch->bodies[1]);
}

void tide__bulk_batch_begin(struct tide__bulk_batch *batch, const struct tide__bulk_rules *rules,
                            struct tide__bulk_outcome *outcome, struct tide_diag *diag)
{
    batch->rules = *rules;
    batch->outcome = outcome;
    batch->diag = diag;
    batch->err = TIDE_OK;
    batch->charged_bytes = 0;
    batch->time_unit_ns = 1;
}

bool tide__bulk_batch_end(struct tide__bulk_batch *batch, size_t body_bytes)
{
    const bool keep = batch->err == TIDE_OK &&
                      batch->charged_bytes <= tide_knobs.bulk_batch_kept_bytes &&
                      body_bytes + batch->bodies[1].len <= tide_knobs.bulk_batch_kept_bytes;

    tide_arena_reuse(batch->arena);
    tide_buf_reset(&batch->bodies[0]);
    tide_buf_reset(&batch->bodies[1]);
    return keep;
}

/* ---- Memory ---- */

bool tide__bulk_charge(struct tide__bulk_batch *batch, size_t bytes)
{
    batch->charged_bytes += bytes;
    if (batch->charged_bytes / EXPANSION_MAX > batch->rules.limits.decoded_bytes_max)
        tide__bulk_fail(batch, tide_diag_err(batch->diag, TIDE_ERR_TOO_LARGE,
                                             "the records of the request take more than twice "
                                             "write.max_decompressed_size: send fewer at once"));
    return batch->err == TIDE_OK;
}

void *tide__bulk_alloc(struct tide__bulk_batch *batch, size_t bytes)
{
    void *memory =
        tide__bulk_charge(batch, bytes + 16) ? tide_arena_alloc(batch->arena, bytes + 1) : NULL;

    if (memory == NULL)
        tide__bulk_fail(batch, TIDE_ERR_NO_MEMORY);
    return memory;
}

struct tide_slice tide__bulk_copy(struct tide__bulk_batch *batch, struct tide_slice text)
{
    uint8_t *copy = text.len > 0 ? tide__bulk_alloc(batch, text.len) : NULL;

    if (copy == NULL)
        return (struct tide_slice){NULL, 0};
    memcpy(copy, text.ptr, text.len);
    return (struct tide_slice){copy, text.len};
}

struct tide_slice tide__bulk_take(struct tide__bulk_batch *batch, struct tide_buf *buffer)
{
    const struct tide_slice text = tide_buf_view(buffer);

    if (buffer->failed)
        tide__bulk_fail(batch, TIDE_ERR_NO_MEMORY);
    tide_buf_reset(buffer);
    return text;
}

/* ---- Validation ---- */

bool tide__bulk_has_wrong_unit(const struct tide__bulk_batch *batch, int64_t time_ns,
                               struct tide_diag *why)
{
    return !tide__time_is_ordinary(time_ns / TIDE_NS_PER_MS) &&
           tide__time_has_wrong_unit((double)time_ns / 1e9, batch->time_unit_ns,
                                     batch->rules.now_ns / TIDE_NS_PER_MS, WRONG_UNIT_YEARS, why);
}

enum tide__client_error tide__bulk_check_time(struct tide__bulk_batch *batch, int64_t time_ns,
                                              const char *retention_key)
{
    const struct tide__bulk_rules *rules = &batch->rules;
    struct tide_diag *why = &batch->rejection;

    if (tide__bulk_has_wrong_unit(batch, time_ns, why))
        return TIDE__CLIENT_ERROR_TIME_UNIT;
    if (time_ns < rules->min_ns) {
        if (rules->min_ns > 0)
            tide_diag_set(why, "the timestamp %lld ns is older than the retention (%s)",
                          (long long)time_ns, retention_key);
        else
            tide_diag_set(why, "the timestamp %lld ns is older than 1970", (long long)time_ns);
        return TIDE__CLIENT_ERROR_TOO_OLD;
    }
    if (time_ns > rules->max_ns) {
        tide_diag_set(why,
                      "the timestamp %lld ns is too far in the future (limits.max_future_skew)",
                      (long long)time_ns);
        return TIDE__CLIENT_ERROR_TOO_NEW;
    }
    return TIDE__CLIENT_ERROR_COUNT;
}

bool tide__bulk_is_within_share(struct tide__bulk_batch *batch, struct tide_slice owner,
                                int64_t time_ns, size_t bytes)
{
    const struct tide__metered_item item = {
        .index = TIDE__NO_ITEM, .count = 1, .amount = bytes, .time_ms = time_ns / TIDE_NS_PER_MS};

    return tide__owner_meter_admit(batch->rules.meter, owner, &item, &batch->rejection);
}

/* Appends the samples and histograms of a push to the head of its tenant. */
#include "ingest_private.h"

#include "tide/base/mem.h"

/* Takes back rejects of zeros if the stored sample is a zero with the other sign. Prometheus sends
 * -0 as 0, but its blocks have -0, so imports would otherwise be rejected. This changes only the
 * response, and comes after all that depends on the rejects. */
static enum tide_err accept_zeros(struct applier *applier, struct tenant *tenant,
                                  const struct tide_push *push, const uint32_t *refs)
{
    struct tide_head_rejects again = {0};
    size_t kept = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < applier->rejects.count && err == TIDE_OK; i++) {
        const struct tide_push_reject reject = applier->rejects.items[i];
        const uint32_t at = reject.index;

        again.count = 0;
        if (reject.why == TIDE_ERR_DUPLICATE_TIMESTAMP && at < push->sample_count &&
            tide_value(push->bits[at]) == 0) {
            const uint64_t other = tide_value_bits(-tide_value(push->bits[at]));

            err = tide_head_append(tenant->head, &refs[at], &push->times_ms[at], &other, NULL, 1,
                                   NULL, &again);
            if (again.count == 0)
                continue;
        }
        applier->rejects.items[kept++] = reject;
    }
    applier->rejects.count = kept;
    applier->duplicates += again.duplicates;
    tide_mem_free(again.items);
    return err;
}

enum tide_err tide__append(struct applier *applier, struct tenant *tenant,
                           const struct tide_push *push, const struct tide__resolved *refs,
                           const struct tide_head_time_range *range)
{
    bool has_late = false;
    enum tide_err err = tide__defer_begin(applier, tenant, push, refs, &has_late);

    applier->rejects.count = applier->rejects.duplicates = 0;
    applier->rejects.duplicate_indexes =
        tenant->owners != NULL || (applier->is_replayed && push->replaces)
            ? &applier->duplicate_indexes
            : NULL;
    tide_buf_reset(&applier->duplicate_indexes);
    if (err == TIDE_OK)
        err = tide_head_append(tenant->head, refs->samples, push->times_ms, push->bits,
                               push->starts_ms, push->sample_count, range, &applier->rejects);
    if (err == TIDE_OK)
        err = tide_head_append_histograms(tenant->head, refs->histograms, push->histogram_times_ms,
                                          push->histograms, push->histogram_starts_ms,
                                          push->histogram_count, push->sample_count, range,
                                          &applier->rejects);
    applier->duplicates += applier->rejects.duplicates;
    if (err == TIDE_OK && tenant->owners != NULL)
        err = tide__owners_count_samples(applier, tenant, push, refs);
    if (err == TIDE_OK && has_late)
        err = tide__defer_late(applier, tenant, push, refs);
    return err == TIDE_OK && !push->replaces ? accept_zeros(applier, tenant, push, refs->samples)
                                             : err;
}

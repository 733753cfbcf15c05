/* The life of a state, and its checkpoints. */
#include "counting_private.h"

#include "tide/base/log.h"
#include "tide/base/mem.h"

void tide__warn_of_moved_counts(struct tide_slice tenant, enum move_cause cause)
{
    static const char *const names[MOVE_CAUSES] = {[MOVED_BY_OUTAGE] = "outage",
                                                   [MOVED_BY_FAILED_WRITES] = "failed_writes",
                                                   [MOVED_BY_LIMIT] = "too_many_counts"};
    static struct tide_log_limits warnings[MOVE_CAUSES];

    if (tide_log_is_due_for(&warnings[cause], tenant, TIDE__WARNING_INTERVAL_MS))
        tide_log(TIDE_LOG_WARN, "spanmetrics",
                 "span metrics count spans at another time than their own; the totals are right, "
                 "but rates around that time are not",
                 "tenant=%.*s cause=%s", TIDE_SLICE_ARGS(tenant), names[cause]);
}

struct tide_span_metrics *tide_span_metrics_new(struct tide_slice tenant)
{
    struct tide_span_metrics *state = tide_mem_new(sizeof(*state));

    if (state == NULL)
        return NULL;
    state->tenant = tenant;
    state->calls.has_ends = true;
    pthread_mutex_init(&state->lock, NULL);
    return state;
}

void tide_span_metrics_free(struct tide_span_metrics *state)
{
    if (state == NULL)
        return;
    tide__window_clear(&state->spans);
    tide__window_clear(&state->calls);
    tide__counts_clear(&state->pending);
    tide__counts_clear(&state->totals);
    tide_buf_deinit(&state->batch);
    tide_buf_deinit(&state->deferred);
    tide_mem_free(state->added);
    pthread_mutex_destroy(&state->lock);
    tide_mem_free(state);
}

bool tide_span_metrics_is_empty(struct tide_span_metrics *state)
{
    size_t count;

    pthread_mutex_lock(&state->lock);
    count = state->spans.generations[0].count + state->spans.generations[1].count +
            state->pending.label_sets.count + state->batch.len + state->totals.label_sets.count +
            state->deferred.len;
    pthread_mutex_unlock(&state->lock);
    return count == 0;
}

uint64_t tide_span_metrics_bytes(struct tide_span_metrics *state)
{
    uint64_t bytes;

    pthread_mutex_lock(&state->lock);
    bytes = tide__window_bytes(&state->spans) + tide__window_bytes(&state->calls) +
            state->pending.bytes + state->batch.capacity + state->totals.bytes +
            state->deferred.capacity;
    pthread_mutex_unlock(&state->lock);
    return bytes;
}

void tide_span_metrics_expire(struct tide_span_metrics *state, int64_t now_ms)
{
    now_ms = tide__clock_clamp(now_ms);
    pthread_mutex_lock(&state->lock);
    tide__window_advance(&state->spans, SIZE_MAX, now_ms);
    tide__window_advance(&state->calls, SIZE_MAX, now_ms);
    tide__counts_compact(&state->totals, now_ms - TIDE__FOLDED_MS, now_ms - TIDE__FORGOTTEN_MS);
    pthread_mutex_unlock(&state->lock);
}

void tide_span_metrics_restart(struct tide_span_metrics *state, int64_t counted_before_ms)
{
    pthread_mutex_lock(&state->lock);
    tide__counts_clear(&state->totals);
    tide__counts_drop_before(&state->pending, counted_before_ms);
    tide__calls_drop_before(state, counted_before_ms);
    if (state->sequence < counted_before_ms) /* That is when the batch was sealed. */
        tide_buf_deinit(&state->batch);
    pthread_mutex_unlock(&state->lock);
}

void tide_span_metrics_split(struct tide_span_metrics *state, uint64_t identity_seed, uint32_t key,
                             bool upper)
{
    pthread_mutex_lock(&state->lock);
    tide__calls_split(state, identity_seed, key, upper);
    if (upper) {
        tide__counts_clear(&state->pending);
        tide_buf_deinit(&state->batch);
    }
    if ((tide__aggregating_key(state->tenant, identity_seed) >= key) != upper) {
        tide__counts_clear(&state->totals);
        state->totals_interval_ms = 0;
        state->folded_ms = 0;
        tide_mem_free(state->added);
        state->added = NULL;
        state->added_count = 0;
    }
    pthread_mutex_unlock(&state->lock);
}

/* ---- Checkpoints ---- */

static void counts_write(const struct counts *counts, struct tide_buf *out)
{
    struct tide_buf bytes = {0};

    tide__counts_write(counts, &bytes);
    tide_buf_bytes(out, tide_buf_view(&bytes));
    out->failed |= bytes.failed;
    tide_buf_deinit(&bytes);
}

void tide_span_metrics_write(struct tide_span_metrics *state, struct tide_buf *out)
{
    pthread_mutex_lock(&state->lock);
    tide_buf_uvarint(out, state->interval_ms);
    tide_buf_uvarint(out, state->label_sets_max);
    tide_buf_uvarint(out, (uint64_t)state->sequence);
    tide_buf_uvarint(out, state->totals_interval_ms);
    tide_buf_bytes(out, tide_buf_view(&state->batch));
    counts_write(&state->pending, out);
    counts_write(&state->totals, out);
    tide_buf_uvarint(out, state->added_count);
    for (size_t i = 0; i < state->added_count; i++)
        tide_buf_uvarint(out, (uint64_t)state->added[i]);
    tide__window_write(&state->spans, out);
    tide__window_write(&state->calls, out);
    if (state->service_label_sets_max > 0 || state->folded_ms > 0) {
        tide_buf_uvarint(out, state->service_label_sets_max);
        tide_buf_uvarint(out, state->spans_remembered);
        tide_buf_uvarint(out, (uint64_t)state->folded_ms);
        tide_buf_bytes(out, tide_buf_view(&state->deferred));
    }
    pthread_mutex_unlock(&state->lock);
}

static enum tide_err added_read(struct tide_span_metrics *state, struct tide_reader *r)
{
    const size_t count = tide_get_count(r, 1);

    state->added = tide_mem_array(count, sizeof(*state->added));
    if (state->added == NULL)
        return TIDE_ERR_NO_MEMORY;
    state->added_count = count;
    for (size_t i = 0; i < count; i++)
        state->added[i] = (int64_t)tide_get_uvarint_max(r, TIDE__TIME_MS_MAX);
    return TIDE_OK;
}

static enum tide_err extension_read(struct tide_span_metrics *state, struct tide_reader *r)
{
    struct tide_slice deferred;

    state->service_label_sets_max = (uint32_t)tide_get_uvarint_max(r, TIDE__LABEL_SETS_MAX);
    state->spans_remembered = (uint32_t)tide_get_uvarint_max(r, TIDE__SPANS_REMEMBERED_MAX);
    state->folded_ms = (int64_t)tide_get_uvarint_max(r, TIDE__TIME_MS_MAX / 2);
    deferred = tide_get_bytes(r);
    if (deferred.len > 0 && (state->interval_ms == 0 || state->service_label_sets_max == 0 ||
                             !tide__deferred_ends_are_valid(deferred)))
        return TIDE_ERR_CORRUPT;
    tide_buf_slice(&state->deferred, deferred);
    return tide_buf_ok(&state->deferred);
}

enum tide_err tide_span_metrics_read(struct tide_span_metrics *state, struct tide_slice bytes)
{
    struct tide_reader r = tide_reader(bytes);
    enum tide_err err;

    state->interval_ms = (uint32_t)tide_get_uvarint_max(&r, TIDE__INTERVAL_MS_MAX);
    state->label_sets_max = (uint32_t)tide_get_uvarint_max(&r, TIDE__LABEL_SETS_MAX);
    state->sequence = (int64_t)tide_get_uvarint_max(&r, TIDE__TIME_MS_MAX - 1);
    state->totals_interval_ms = (uint32_t)tide_get_uvarint_max(&r, TIDE__INTERVAL_MS_MAX);
    tide_buf_slice(&state->batch, tide_get_bytes(&r));
    err = tide_buf_ok(&state->batch);
    if (err == TIDE_OK)
        err = tide__counts_read(&state->pending, tide_get_bytes(&r));
    if (err == TIDE_OK)
        err = tide__counts_read(&state->totals, tide_get_bytes(&r));
    if (err == TIDE_OK)
        err = added_read(state, &r);
    if (err == TIDE_OK)
        err = tide__window_read(&state->spans, &r);
    if (err == TIDE_OK)
        err = tide__window_read(&state->calls, &r);
    if (err == TIDE_OK && r.rest.len > 0)
        err = extension_read(state, &r);
    if (err != TIDE_OK)
        return err;
    if (!tide__counts_are_valid(tide_buf_view(&state->batch)) || state->interval_ms % 1000 != 0 ||
        state->totals_interval_ms % 1000 != 0 ||
        (state->interval_ms == 0 && state->pending.label_sets.count + state->batch.len > 0) ||
        (state->totals_interval_ms == 0 && state->totals.label_sets.count > 0))
        return TIDE_ERR_CORRUPT;
    return tide_get_end(&r);
}

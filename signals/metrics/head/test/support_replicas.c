#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_replicas.h"

#include "tide/base/mem.h"

#include <inttypes.h>

uint32_t replicas_series(struct tide_head *head, const char *name, const char *le)
{
    const struct tide_label pairs[] = {{TIDE_SLICE("__name__"), tide_slice_str(name)},
                                       {TIDE_SLICE("instance"), TIDE_SLICE("pod")},
                                       {TIDE_SLICE("job"), TIDE_SLICE("shop")},
                                       {TIDE_SLICE("le"), tide_slice_str(le == NULL ? "" : le)}};
    const struct tide_labels labels = {pairs, le == NULL ? 3 : 4};
    uint32_t ref = 0;

    assert_int_equal(
        tide_head_series(head, tide_labels_identity(TIDE_SLICE("t"), labels, 1), labels, &ref),
        TIDE_OK);
    return ref;
}

static void encode_histogram(uint64_t bits, struct tide_buf *out)
{
    static const struct tide_bucket_span span = {0, 1};
    const double count = tide_value(bits);
    struct tide_histogram h = {.sum = count};

    if (bits != TIDE_STALE_BITS)
        h = (struct tide_histogram){.count = count,
                                    .sum = count,
                                    .positive_spans = &span,
                                    .positive_span_count = 1,
                                    .positive = &count,
                                    .positive_count = 1};
    tide_histogram_encode(&h, out);
    assert_int_equal(tide_buf_ok(out), TIDE_OK);
}

static enum tide_err append_unnamed(struct tide_head *head,
                                    const struct tide_head_replica_samples *s)
{
    struct tide_head_rejects rejects = {0};
    enum tide_err why;

    assert_int_equal(
        s->histograms == NULL
            ? tide_head_append(head, s->refs, s->times_ms, s->bits, s->starts_ms, 1, NULL, &rejects)
            : tide_head_append_histograms(head, s->refs, s->times_ms, s->histograms, s->starts_ms,
                                          1, 0, NULL, &rejects),
        TIDE_OK);
    why = rejects.count > 0 ? rejects.items[0].why : TIDE_OK;
    tide_mem_free(rejects.items);
    return why;
}

enum tide_err replicas_append(struct tide_head *head, uint32_t ref, struct replica_sample sample,
                              int64_t sealed_ms)
{
    struct tide_buf encoded = {0};
    struct tide_slice histogram;
    enum tide_err why = TIDE_OK;
    struct tide_head_replica_samples samples = {.replica = sample.replica,
                                                .count = 1,
                                                .refs = &ref,
                                                .times_ms = &sample.ts_ms,
                                                .starts_ms = &sample.start_ms,
                                                .whys = &why,
                                                .sealed_ms = sealed_ms};

    if (sample.is_histogram) {
        encode_histogram(sample.bits, &encoded);
        histogram = tide_buf_view(&encoded);
        samples.histograms = &histogram;
    } else {
        samples.bits = &sample.bits;
    }
    if (sample.replica == 0)
        why = append_unnamed(head, &samples);
    else
        assert_int_equal(tide_head_append_replica(head, &samples, NULL), TIDE_OK);
    tide_buf_deinit(&encoded);
    return why;
}

static void add_samples(const struct tide_series_samples *s, struct replica_samples *out)
{
    assert_true(out->count + s->count <= REPLICAS_SAMPLES_MAX);
    for (size_t i = 0; i < s->count; i++) {
        const struct tide_histogram *h = s->histograms == NULL ? NULL : s->histograms[i];

        assert_true(out->count == 0 || out->items[out->count - 1].ts_ms < s->times_ms[i]);
        out->items[out->count++] =
            (struct replica_sample){.ts_ms = s->times_ms[i],
                                    .bits = tide_value_bits(h != NULL ? h->sum : s->values[i]),
                                    .is_histogram = h != NULL,
                                    .start_ms = s->starts_ms == NULL ? 0 : s->starts_ms[i]};
    }
}

void replicas_read(struct tide_head *head, uint32_t ref, int64_t mint_ms, int64_t maxt_ms,
                   int64_t sealed_ms, struct replica_samples *out)
{
    const struct tide_select all = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *set = NULL;

    assert_int_equal(tide_head_select_sealed(head, &all, sealed_ms, &set), TIDE_OK);
    if (set->count > 0)
        assert_int_equal(set->ops->read(set, 0, set->count, mint_ms, maxt_ms, &batch), TIDE_OK);
    for (size_t i = 0; i < set->count; i++)
        if (tide_head_set_ref(set, i) == ref)
            add_samples(&batch.series[i], out);
    set->ops->free(set);
    tide_arena_free(batch.arena);
}

static enum tide_err note_run(void *context, const struct tide_head_run *run)
{
    int64_t *flushed_ms = context;

    assert_true(run->first_ms > *flushed_ms);
    assert_true(run->last_ms >= run->first_ms);
    assert_true(run->interval_ms >= 0);
    *flushed_ms = run->last_ms;
    return TIDE_OK;
}

static bool covers(void *context, uint32_t replica, int64_t ts_ms)
{
    (void)replica;
    return ts_ms <= *(const int64_t *)context;
}

void replicas_truncate(struct tide_head *head, int64_t cut_ms)
{
    struct tide_batch scratch = {.arena = tide_arena_new(0), .keeps = true};
    struct tide_arena *arena = tide_arena_new(0);

    assert_int_equal(tide_head_truncate_begin(head, cut_ms), TIDE_OK);
    for (uint32_t ref = 0; tide_head_next(head, &ref); ref++) {
        int64_t flushed_ms = INT64_MIN;
        const struct tide_head_run_sink sink = {&flushed_ms, note_run, covers,
                                                .caps_interval = false};
        struct tide_head_truncated series = {.ref = ref, .stays = true};
        uint64_t samples;

        assert_int_equal(
            tide_head_prepare_truncation(head, &sink, &scratch, arena, &series, &samples), TIDE_OK);
        assert_int_equal(tide_head_truncate_series(head, &series, 1), TIDE_OK);
    }
    assert_int_equal(tide_head_truncate_end(head), TIDE_OK);
    tide_head_unseal(head);
    tide_batch_end(&scratch);
    tide_arena_free(scratch.arena);
    tide_arena_free(arena);
}

void replicas_assert_equal(const struct replica_samples *a, const struct replica_samples *b)
{
    for (size_t i = 0; i < a->count || i < b->count; i++) {
        const struct replica_sample *x = &a->items[i], *y = &b->items[i];

        if (i == a->count || i == b->count)
            fail_msg("only one has a sample at %" PRId64, i == a->count ? y->ts_ms : x->ts_ms);
        if (x->ts_ms != y->ts_ms)
            fail_msg("sample %zu is at %" PRId64 " and at %" PRId64, i, x->ts_ms, y->ts_ms);
        assert_int_equal(x->bits, y->bits);
        assert_int_equal(x->is_histogram, y->is_histogram);
        assert_int_equal(x->start_ms, y->start_ms);
    }
}

/* Property: any bytes decode or are corrupt; what decodes is the same after encoding it again. Any
 * bytes can be compressed and decompressed, or are rejected. */
#include "tide/model/push_compression.h"

#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct tide_histogram decode_histogram(struct tide_arena *arena, struct tide_slice bytes)
{
    struct tide_reader r = tide_reader(bytes);
    struct tide_histogram h;

    TIDE_ASSERT(tide_histogram_decode(&r, arena, &h) == TIDE_OK);
    TIDE_ASSERT(r.rest.len == 0);
    return h;
}

static int64_t start_of(const int64_t *starts_ms, uint32_t i)
{
    return starts_ms == NULL ? 0 : starts_ms[i];
}

/* Adds the samples, histograms and exemplars from one sender to the next. */
static void encode_part(const struct tide_push *p, const struct tide_push_ha_replica *from,
                        const struct tide_push_ha_replica *to, struct tide_arena *arena,
                        struct tide_push_builder *b)
{
    tide_push_ha_replica(b, from->cluster, from->replica);
    for (uint32_t i = from->first_sample; i < to->first_sample; i++) {
        tide_push_add_sample(b, p->refs[i], p->times_ms[i], p->bits[i]);
        if (start_of(p->starts_ms, i) != 0)
            tide_push_start(b, p->starts_ms[i]);
    }
    for (uint32_t i = from->first_histogram; i < to->first_histogram; i++) {
        struct tide_histogram h = decode_histogram(arena, p->histograms[i]);

        tide_push_add_histogram(b, p->histogram_refs[i], p->histogram_times_ms[i], &h);
        if (start_of(p->histogram_starts_ms, i) != 0)
            tide_push_histogram_start(b, p->histogram_starts_ms[i]);
    }
    for (uint32_t i = from->first_exemplar; i < to->first_exemplar; i++)
        tide_push_add_exemplar(b, p->exemplars[i].ref, &p->exemplars[i].exemplar);
}

static void encode(const struct tide_push *p, struct tide_arena *arena, struct tide_buf *out)
{
    const struct tide_push_ha_replica end = {.first_sample = p->sample_count,
                                             .first_histogram = p->histogram_count,
                                             .first_exemplar = p->exemplar_count};
    struct tide_push_ha_replica from = {.first_sample = 0};
    struct tide_push_builder b = {0};

    for (uint32_t i = 0; i < p->series_count; i++)

        tide_push_add_series(&b, p->series[i].identity, p->series[i].labels);
    for (uint32_t i = 0; i < p->ha_replica_count; i++) {
        encode_part(p, &from, &p->ha_replicas[i], arena, &b);
        from = p->ha_replicas[i];
    }
    encode_part(p, &from, &end, arena, &b);
    for (uint32_t i = 0; i < p->metadata_count; i++)
        tide_push_add_metadata(&b, &p->metadata[i]);
    TIDE_ASSERT(tide_push_encode(&b, p->tenant, p->now_ms, out) == TIDE_OK);
    tide_push_builder_deinit(&b);
}

/* Returns the replica that sent sample i. next moves along the senders. */
static struct tide_slice replica_of(const struct tide_push *p, uint32_t i, uint32_t *next)
{
    while (*next < p->ha_replica_count && p->ha_replicas[*next].first_sample <= i)
        (*next)++;
    return *next == 0 ? (struct tide_slice){NULL, 0} : p->ha_replicas[*next - 1].replica;
}

static void check_same(const struct tide_push *a, const struct tide_push *b,
                       struct tide_arena *arena)
{
    TIDE_ASSERT(tide_slice_eq(a->tenant, b->tenant));
    TIDE_ASSERT(a->now_ms == b->now_ms);
    TIDE_ASSERT(a->series_count == b->series_count);
    for (uint32_t i = 0; i < a->series_count; i++) {
        TIDE_ASSERT(tide_hash128_eq(a->series[i].identity, b->series[i].identity));
        TIDE_ASSERT(tide_labels_eq(a->series[i].labels, b->series[i].labels));
    }
    TIDE_ASSERT(a->sample_count == b->sample_count);
    for (uint32_t i = 0, x = 0, y = 0; i < a->sample_count; i++)
        TIDE_ASSERT(tide_slice_eq(replica_of(a, i, &x), replica_of(b, i, &y)));
    for (uint32_t i = 0; i < a->sample_count; i++) {
        TIDE_ASSERT(a->refs[i] == b->refs[i]);
        TIDE_ASSERT(a->times_ms[i] == b->times_ms[i]);
        TIDE_ASSERT(a->bits[i] == b->bits[i]);
        TIDE_ASSERT(start_of(a->starts_ms, i) == start_of(b->starts_ms, i));
    }
    TIDE_ASSERT(a->histogram_count == b->histogram_count);
    for (uint32_t i = 0; i < a->histogram_count; i++) {
        struct tide_histogram x = decode_histogram(arena, a->histograms[i]);
        struct tide_histogram y = decode_histogram(arena, b->histograms[i]);

        TIDE_ASSERT(a->histogram_refs[i] == b->histogram_refs[i]);
        TIDE_ASSERT(a->histogram_times_ms[i] == b->histogram_times_ms[i]);
        TIDE_ASSERT(start_of(a->histogram_starts_ms, i) == start_of(b->histogram_starts_ms, i));
        TIDE_ASSERT(tide_histogram_eq(&x, &y));
    }
    TIDE_ASSERT(a->exemplar_count == b->exemplar_count);
    for (uint32_t i = 0; i < a->exemplar_count; i++) {
        TIDE_ASSERT(a->exemplars[i].ref == b->exemplars[i].ref);
        TIDE_ASSERT(a->exemplars[i].exemplar.ts_ms == b->exemplars[i].exemplar.ts_ms);
        TIDE_ASSERT(a->exemplars[i].exemplar.bits == b->exemplars[i].exemplar.bits);
        TIDE_ASSERT(
            tide_labels_eq(a->exemplars[i].exemplar.labels, b->exemplars[i].exemplar.labels));
    }
    TIDE_ASSERT(a->metadata_count == b->metadata_count);
    for (uint32_t i = 0; i < a->metadata_count; i++) {
        TIDE_ASSERT(a->metadata[i].kind == b->metadata[i].kind);
        TIDE_ASSERT(tide_slice_eq(a->metadata[i].metric, b->metadata[i].metric));
        TIDE_ASSERT(tide_slice_eq(a->metadata[i].help, b->metadata[i].help));
        TIDE_ASSERT(tide_slice_eq(a->metadata[i].unit, b->metadata[i].unit));
    }
}

static void check_compression(struct tide_slice bytes)
{
    const struct tide_series_dictionary none = {0};
    struct tide_buf compressed = {0}, out = {0};
    enum tide_err err = tide_push_decompress(bytes, &none, 0, TIDE_KNOWN_SERIES_RESTORED, &out);

    TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_NOT_FOUND || err == TIDE_ERR_CORRUPT);
    if (tide_push_compress(bytes, &none, &compressed) == TIDE_OK) {
        /* NOT_FOUND means that an identity does not belong to its labels. */
        err = tide_push_decompress(tide_buf_view(&compressed), &none, 0, TIDE_KNOWN_SERIES_RESTORED,
                                   &out);
        TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_NOT_FOUND);
    }
    (void)tide_push_abbreviate(bytes, &compressed);
    err = tide_push_expand(bytes, &none, 0, &out);
    TIDE_ASSERT(err == TIDE_ERR_NOT_FOUND || err == TIDE_ERR_CORRUPT);
    tide_buf_deinit(&compressed);
    tide_buf_deinit(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf again = {0};
    struct tide_push push;
    struct tide_push second;
    enum tide_err err;

    TIDE_ASSERT(arena != NULL);
    check_compression((struct tide_slice){data, size});
    err = tide_push_decode((struct tide_slice){data, size}, arena, &push);
    TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_CORRUPT || err == TIDE_ERR_NEWER);
    if (err == TIDE_OK) {
        encode(&push, arena, &again);
        TIDE_ASSERT(tide_push_decode(tide_buf_view(&again), arena, &second) == TIDE_OK);
        check_same(&push, &second, arena);
    }
    tide_buf_deinit(&again);
    tide_arena_free(arena);
    return 0;
}

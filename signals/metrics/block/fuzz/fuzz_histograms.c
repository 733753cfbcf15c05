/* Property: any bytes are a chunk of histograms or are corrupt, and nothing is read beyond their
 * pad. What decodes comes back from the encoder, and a read for one window has the same samples at
 * its edges. The first three bytes are the number of samples and the window. */
#include "encoding/histograms_private.h"

#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct samples {
    int64_t times_ms[TIDE_VALUES_MAX];
    const struct tide_histogram *histograms[TIDE_VALUES_MAX];
};

static bool decode(struct tide_slice bytes, size_t count, const struct tide_window_edges *edges,
                   struct tide_arena *arena, struct samples *out)
{
    uint8_t *padded = calloc(bytes.len + TIDE_VALUES_PAD, 1);
    struct tide_reader r = tide_reader((struct tide_slice){padded, bytes.len});
    struct tide_histogram_read read = {.mint_ms = INT64_MIN,
                                       .maxt_ms = INT64_MAX,
                                       .edges = edges,
                                       .arena = arena,
                                       .times_ms = out->times_ms,
                                       .histograms = out->histograms};
    struct tide__encoded_histograms chunk;
    bool ok;

    TIDE_ASSERT(padded != NULL);
    tide_copy(padded, bytes.ptr, bytes.len);
    chunk = tide__histograms_get_encoded(&r, count);
    ok = !r.failed && tide__histograms_decode(chunk, &read) == TIDE_OK;
    TIDE_ASSERT(!ok || read.count == count);
    free(padded);
    return ok;
}

/* Encodes the first samples again. */
static void check(const struct samples *s, uint16_t count, const uint8_t *window,
                  struct tide_arena *arena)
{
    static struct samples again;
    struct tide_window_edges edges = {.count = 1, .omits_buckets = window[0] >= 128};
    struct tide_histogram last;
    struct tide_buf buf = {0};
    size_t end;

    TIDE_ASSERT(tide__histograms_encode(s->times_ms, s->histograms, &count, &buf) == TIDE_OK);
    TIDE_ASSERT(count > 0 && decode(tide_buf_view(&buf), count, NULL, arena, &again));
    for (size_t i = 0; i < count; i++)
        TIDE_ASSERT(again.times_ms[i] == s->times_ms[i] &&
                    tide_histogram_eq(again.histograms[i], s->histograms[i]));
    end = (size_t)window[1] % count;
    edges.end_ms = s->times_ms + end;
    edges.start_ms = s->times_ms + window[0] % (end + 1);
    TIDE_ASSERT(decode(tide_buf_view(&buf), count, &edges, arena, &again));
    last = *again.histograms[end];
    last.reset = s->histograms[end]->reset;
    TIDE_ASSERT(edges.omits_buckets
                    ? tide_value_bits(last.count) == tide_value_bits(s->histograms[end]->count)
                    : tide_histogram_eq(&last, s->histograms[end]));
    tide_buf_deinit(&buf);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct samples s;
    const int64_t far_ms = INT64_C(1) << 62;
    struct tide_window_edges edges = {.count = 1, .omits_buckets = true};
    struct tide_arena *arena;
    struct tide_slice bytes;
    int64_t edge_ms;
    uint16_t count;

    if (size < 3)
        return 0;
    arena = tide_arena_new(0);
    TIDE_ASSERT(arena != NULL);
    bytes = (struct tide_slice){data + 3, size - 3};
    count = (uint16_t)(data[0] + 1);
    edge_ms = data[2];
    edges.start_ms = edges.end_ms = &edge_ms;
    (void)decode(bytes, count, &edges, arena, &s);
    if (decode(bytes, count, NULL, arena, &s) && s.times_ms[0] > -far_ms &&
        s.times_ms[count - 1] < far_ms)
        check(&s, count, data + 1, arena);
    tide_arena_free(arena);
    return 0;
}

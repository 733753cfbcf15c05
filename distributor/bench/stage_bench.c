/* Measures the cost of turning a sample into a part of a push, by remote_write and by OTLP.
 * Input: the same 2,000 series of 20 targets with one sample each. Their references are known, as
 * in all requests but the first. Baseline: remote_write 1.0 with Snappy. */
#include "series/stage_private.h"

#include "tide/base/clock.h"
#include "tide/formats/write_encode.h"

#include <stdio.h>
#include <stdlib.h>
#include <zlib.h>

#define TARGETS 20u
#define METRICS 10u
#define POINTS 10u /* Each metric has this many. */
#define SERIES (TARGETS * METRICS * POINTS)
#define RUNS 15
#define ROUNDS 40 /* In one run. */
#define SHARDS 16u
#define NOW_MS 1700000000000

static void must(bool ok)
{
    if (!ok)
        abort();
}

/* The texts of one series. */
struct texts {
    char metric[48], code[8], instance[48], handler[48];
};

static struct texts texts_of(uint32_t target, uint32_t metric, uint32_t point)
{
    struct texts t;

    snprintf(t.metric, sizeof(t.metric), "http_server_requests_%u", metric);
    snprintf(t.code, sizeof(t.code), "%u", 200 + point % 5);
    snprintf(t.instance, sizeof(t.instance), "checkout-7d9f8b6c5d-%05u", target);
    snprintf(t.handler, sizeof(t.handler), "/api/v1/items/%u", point);
    return t;
}

/* ---- remote_write ---- */

static void add_series(struct tide_buf *body, const struct texts *t, uint32_t i)
{
    const char *const pairs[][2] = {
        {"__name__", t->metric},  {"cluster", "eu-west-1"}, {"code", t->code},
        {"env", "production"},    {"handler", t->handler},  {"instance", t->instance},
        {"job", "shop/checkout"}, {"method", "GET"},        {"namespace", "shop"}};
    const struct tide_sample sample = {NOW_MS, tide_value_bits(i * 1.5)};
    struct tide_label labels[9];

    for (size_t k = 0; k < 9; k++)
        labels[k] = (struct tide_label){tide_slice_str(pairs[k][0]), tide_slice_str(pairs[k][1])};
    tide_write_encode_series(body, (struct tide_labels){labels, 9}, &sample, 1, NULL, 0);
}

/* ---- OTLP ---- */

static void add_text(struct tide_buf *out, uint8_t field, const char *text)
{
    tide_buf_byte(out, (uint8_t)(field << 3 | 2));
    tide_buf_bytes(out, tide_slice_str(text));
}

/* Appends a message as a field, and empties it. */
static void add_message(struct tide_buf *out, uint8_t field, struct tide_buf *message)
{
    tide_buf_byte(out, (uint8_t)(field << 3 | 2));
    tide_buf_bytes(out, tide_buf_view(message));
    tide_buf_reset(message);
}

static void add_attribute(struct tide_buf *out, uint8_t field, const char *key, const char *value)
{
    struct tide_buf pair = {0}, any = {0};

    add_text(&any, 1, value);
    add_text(&pair, 1, key);
    add_message(&pair, 2, &any);
    add_message(out, field, &pair);
    tide_buf_deinit(&pair);
    tide_buf_deinit(&any);
}

static void add_point(struct tide_buf *sum, const struct texts *t, uint32_t i)
{
    struct tide_buf point = {0};

    tide_buf_byte(&point, 2 << 3 | 1);
    tide_buf_u64(&point, (NOW_MS - 3600000) * UINT64_C(1000000));
    tide_buf_byte(&point, 3 << 3 | 1);
    tide_buf_u64(&point, NOW_MS * UINT64_C(1000000));
    tide_buf_byte(&point, 4 << 3 | 1);
    tide_buf_u64(&point, tide_value_bits(i * 1.5));
    add_attribute(&point, 7, "http.response.status_code", t->code);
    add_attribute(&point, 7, "http.route", t->handler);
    add_attribute(&point, 7, "http.request.method", "GET");
    add_message(sum, 1, &point);
    tide_buf_deinit(&point);
}

static void add_resource(struct tide_buf *body, uint32_t target)
{
    struct tide_buf resource = {0}, scope = {0}, metric = {0}, sum = {0}, all = {0};
    const struct texts t = texts_of(target, 0, 0);

    add_attribute(&resource, 1, "service.name", "checkout");
    add_attribute(&resource, 1, "service.namespace", "shop");
    add_attribute(&resource, 1, "service.instance.id", t.instance);
    add_attribute(&resource, 1, "k8s.cluster.name", "eu-west-1");
    add_attribute(&resource, 1, "deployment.environment", "production");
    for (uint32_t m = 0; m < METRICS; m++) {
        for (uint32_t p = 0; p < POINTS; p++) {
            const struct texts point = texts_of(target, m, p);

            add_point(&sum, &point, target + m + p);
        }
        tide_buf_add(&sum, "\x10\x02\x18\x01", 4); /* Cumulative and monotonic. */
        add_text(&metric, 1, texts_of(target, m, 0).metric);
        add_text(&metric, 2, "Requests that have been answered.");
        add_text(&metric, 3, "{request}");
        add_message(&metric, 7, &sum);
        add_message(&scope, 2, &metric);
    }
    add_message(&all, 1, &resource);
    add_message(&all, 2, &scope);
    add_message(body, 1, &all);
    tide_buf_deinit(&resource);
    tide_buf_deinit(&scope);
    tide_buf_deinit(&metric);
    tide_buf_deinit(&sum);
    tide_buf_deinit(&all);
}

/* ---- Measuring ---- */

static int compare(const void *a, const void *b)
{
    const double x = *(const double *)a, y = *(const double *)b;

    return (x > y) - (x < y);
}

/* Fills the cache with the references that the shards would have returned. */
static void remember(struct tide_ref_cache *cache, const struct tide__staged *staged)
{
    for (uint32_t i = 0; i < staged->count; i++) {
        const struct tide__staged_push *push = &staged->pushes[i];

        for (uint32_t k = 0; k < push->series_count; k++)
            tide__ref_cache_put(cache, push->keys[k], push->shard, k);
        for (uint32_t k = 0; k < push->stored_count; k++)
            tide__ref_cache_put(cache, push->stored[k].key, push->shard, 0);
    }
}

static void measure(const char *name, const struct tide__write_body *unrouted)
{
    struct tide__write_body body = *unrouted;
    struct tide__stagers *stagers;
    struct tide_ref_cache *cache;
    double ns[RUNS];

    body.routing = tide_routing_initial(SHARDS);
    must(tide__ref_cache_new(1 << 20, &cache) == TIDE_OK);
    must(tide__stagers_new(&(struct tide__stage_options){.cache = cache,
                                                         .identity_seed = 7,

                                                         .limits = tide_write_limits_default},
                           &stagers) == TIDE_OK);
    for (int run = -1; run < RUNS; run++) {
        const int64_t start_ns = tide_clock_mono_ns();

        for (int round = 0; round < ROUNDS; round++) {
            struct tide__write_outcome outcome = {0};
            struct tide__staged staged;

            must(tide__stage(stagers, &body, &outcome, &staged) == TIDE_OK);
            must(outcome.diag.text[0] == '\0');
            if (run < 0 && round == 0)
                remember(cache, &staged);
            tide__staged_free(&staged);
        }
        if (run >= 0)
            ns[run] = (double)(tide_clock_mono_ns() - start_ns) / ((double)ROUNDS * SERIES);
    }
    qsort(ns, RUNS, sizeof(*ns), compare);
    printf(
        "{\"bench\":\"stage_%s\",\"unit\":\"ns/sample\",\"median\":%.1f,\"min\":%.1f,\"runs\":%d,"
        "\"bytes\":%zu}\n",
        name, ns[RUNS / 2], ns[0], RUNS, body.bytes.len);
    tide__stagers_free(stagers);
    tide__ref_cache_free(cache);
}

static void gzip(const struct tide_buf *body, struct tide_buf *out)
{
    z_stream z = {.next_in = body->ptr, .avail_in = (unsigned)body->len};

    must(deflateInit2(&z, Z_DEFAULT_COMPRESSION, Z_DEFLATED, 15 + 16, 8, Z_DEFAULT_STRATEGY) ==
         Z_OK);
    z.avail_out = (unsigned)deflateBound(&z, body->len);
    z.next_out = tide_buf_reserve(out, z.avail_out);
    must(z.next_out != NULL && deflate(&z, Z_FINISH) == Z_STREAM_END);
    out->len = z.total_out;
    deflateEnd(&z);
}

int main(int argc, char **argv)
{
    struct tide_buf written = {0}, snappy = {0}, otlp = {0}, zipped = {0};
    struct tide__write_body body = {.protocol = &tide__remote_write,
                                    .tenant = TIDE_SLICE("anonymous")};

    for (uint32_t t = 0; t < TARGETS; t++) {
        for (uint32_t i = 0; i < METRICS * POINTS; i++) {
            const struct texts texts = texts_of(t, i / POINTS, i % POINTS);

            add_series(&written, &texts, i);
        }
        add_resource(&otlp, t);
    }
    must(tide_write_compress(tide_buf_view(&written), &snappy) == TIDE_OK);
    gzip(&otlp, &zipped);
    body.bytes = tide_buf_view(&snappy);
    body.encoding = TIDE_ENCODING_SNAPPY;
    if (argc < 2 || argv[1][0] == 'r')
        measure("remote_write_snappy", &body);
    body.protocol = &tide__otlp;
    body.bytes = tide_buf_view(&otlp);
    body.encoding = TIDE_ENCODING_IDENTITY;
    if (argc < 2 || argv[1][0] == 'o')
        measure("otlp", &body);
    body.bytes = tide_buf_view(&zipped);
    body.encoding = TIDE_ENCODING_GZIP;
    if (argc < 2 || argv[1][0] == 'z')
        measure("otlp_gzip", &body);
    tide_buf_deinit(&written);
    tide_buf_deinit(&snappy);
    tide_buf_deinit(&otlp);
    tide_buf_deinit(&zipped);
    return 0;
}

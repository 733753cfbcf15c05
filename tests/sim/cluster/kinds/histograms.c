/* Native histograms. The sum of a histogram is its weight, and all else follows from that, so a
 * listing checks each bucket. Within a series the counts grow and are reset, buckets come and go,
 * and the schema changes, because each of these takes another path through a chunk. */
#include "../protobuf.h"
#include "../swarm.h"
#include "metrics.h"

#include <inttypes.h>
#include <math.h>

#define BUCKETS_MAX 6
#define CUSTOM_SCHEMA (-53)

/* A run has only one flavor, because custom and exponential buckets cannot be added. */
enum flavor { FLAVOR_INTEGER, FLAVOR_FLOAT, FLAVOR_CUSTOM, FLAVOR_OTLP, FLAVORS };

/* No count is 0, because responses leave out such buckets. */
struct histogram {
    int schema;
    int offset; /* The index of the first positive bucket. */
    int bucket_count;
    int64_t buckets[BUCKETS_MAX];
    int64_t negative; /* The count of the negative bucket with index 1. 0: there is none. */
    int64_t zero, count;
};

static enum flavor flavor(void)
{
    return (enum flavor)swarm_between("histograms.flavor", 0, FLAVORS - 1);
}

static struct histogram histogram_of(int64_t weight)
{
    const int64_t index = weight / WEIGHTS_PER_ITEM;
    /* Blocks have a special encoding for long runs with the same buckets. */
    const int64_t random = index / 70 % 2 == 0 ? 1 : weight % WEIGHTS_PER_ITEM;
    struct histogram histogram = {.schema = CUSTOM_SCHEMA,
                                  .offset = (int)(index / 40 % 3),
                                  .bucket_count = random % 8 == 0 ? BUCKETS_MAX : 3};

    if (flavor() != FLAVOR_CUSTOM) {
        histogram.schema = (int)(index / 100 % 3) - 1;
        histogram.negative = random % 5 == 0 ? 2 : 0;
        histogram.zero = 1 + index % 70;
    }
    histogram.count = histogram.negative + histogram.zero;
    for (int i = 0; i < histogram.bucket_count; i++) {
        histogram.buckets[i] = (1 + index % 70) * (i + 1);
        histogram.count += histogram.buckets[i];
    }
    return histogram;
}

/* The custom bounds are 1, 2, 3 and so on. */
static double upper_bound(const struct histogram *histogram, int bucket)
{
    const int index = histogram->offset + bucket;

    return histogram->schema == CUSTOM_SCHEMA ? index + 1 : exp2(ldexp(index, -histogram->schema));
}

/* ---- Writing ---- */

static void append_float_counts(const struct histogram *histogram, struct tide_buf *text)
{
    tide_buf_printf(text, " 2d%" PRId64 " 7d%" PRId64, histogram->count, histogram->zero);
    if (histogram->negative > 0)
        tide_buf_printf(text, " 10{d%" PRId64 "}", histogram->negative);
    tide_buf_str(text, " 13{");
    for (int i = 0; i < histogram->bucket_count; i++)
        tide_buf_printf(text, " d%" PRId64, histogram->buckets[i]);
    tide_buf_str(text, "}");
}

static void append_integer_counts(const struct histogram *histogram, struct tide_buf *text)
{
    tide_buf_printf(text, " 1u%" PRId64 " 6u%" PRId64, histogram->count, histogram->zero);
    if (histogram->negative > 0)
        tide_buf_printf(text, " 9{z%" PRId64 "}", histogram->negative);
    tide_buf_str(text, " 12{");
    for (int i = 0; i < histogram->bucket_count; i++)
        tide_buf_printf(text, " z%" PRId64,
                        histogram->buckets[i] - (i == 0 ? 0 : histogram->buckets[i - 1]));
    tide_buf_str(text, "}");
}

/* Appends the fields of Prometheus' message Histogram. */
static void append_histogram(const struct item *item, struct tide_buf *text)
{
    const struct histogram histogram = histogram_of(item->weight);

    tide_buf_printf(text, "3d%" PRId64 " 4z%d 11{1z%d 2u%d} 15u%" PRId64, item->weight,
                    histogram.schema, histogram.offset, histogram.bucket_count, item->time_ms);
    if (histogram.negative > 0)
        tide_buf_str(text, " 8{1z1 2u1}");
    tide_buf_str(text, flavor() == FLAVOR_CUSTOM ? " 16{d1 d2 d3 d4 d5 d6 d7 d8}" : " 5d0.001");
    (flavor() == FLAVOR_FLOAT ? append_float_counts : append_integer_counts)(&histogram, text);
}

static void encode_remote_write(const struct client *client, size_t first, struct post *out)
{
    struct remote_write write = {.version = (int)sim_between(1, 2)};
    struct tide_buf point = {0};

    for (size_t i = first; i < client->item_count; i++) {
        tide_buf_reset(&point);
        append_histogram(&client->items[i], &point);
        remote_write_add(&write, "h", metrics_id(client, client->items[i].series), true,
                         tide_buf_view(&point));
    }
    remote_write_finish(&write, out);
    tide_buf_deinit(&point);
}

/* Appends an ExponentialHistogramDataPoint. Its indexes are one below those of Prometheus. */
static void append_data_point(const struct item *item, struct tide_buf *text)
{
    const struct histogram histogram = histogram_of(item->weight);

    tide_buf_printf(text, "1{ 1{1'id' 2{1'%" PRId64 "'}} 3f%" PRId64 "000000", item->series,
                    item->time_ms);
    tide_buf_printf(text, " 4f%" PRId64 " 5d%" PRId64 " 6z%d 7f%" PRId64, histogram.count,
                    item->weight, histogram.schema, histogram.zero);
    if (histogram.negative > 0)
        tide_buf_printf(text, " 9{2{u%" PRId64 "}}", histogram.negative);
    tide_buf_printf(text, " 8{1z%d 2{", histogram.offset - 1);
    for (int i = 0; i < histogram.bucket_count; i++)
        tide_buf_printf(text, " u%" PRId64, histogram.buckets[i]);
    tide_buf_str(text, "}} }");
}

static void encode_otlp(const struct client *client, size_t first, struct post *out)
{
    *out = (struct post){.path = "/v1/metrics", .headers = PROTOBUF_HEADERS};
    tide_buf_str(&out->body, "1{ 2{ 2{ 1'h' 10{ 2u2 "); /* The temporality is cumulative. */
    for (size_t i = first; i < client->item_count; i++)
        append_data_point(&client->items[i], &out->body);
    tide_buf_str(&out->body, "}}}}");
    protobuf_encode(&out->body);
}

static void encode(const struct client *client, size_t first, struct post *out)
{
    (flavor() == FLAVOR_OTLP ? encode_otlp : encode_remote_write)(client, first, out);
}

/* ---- Queries ---- */

/* A bucket in a response is [kind of bounds, lower bound, upper bound, count]. They ascend. */
static bool has_buckets(const json_t *found, const struct histogram *histogram)
{
    const json_t *buckets = json_at(found, "buckets");
    size_t place = 0;

    if (histogram->negative > 0 &&
        json_whole_number(json_at(json_array_get(buckets, place++), "3")) != histogram->negative)
        return false;
    if (histogram->zero > 0 &&
        json_whole_number(json_at(json_array_get(buckets, place++), "3")) != histogram->zero)
        return false;
    for (int i = 0; i < histogram->bucket_count; i++) {
        const json_t *bucket = json_array_get(buckets, place++);

        if (json_whole_number(json_at(bucket, "3")) != histogram->buckets[i] ||
            fabs(atof(json_text(json_at(bucket, "2"))) - upper_bound(histogram, i)) > 1e-9)
            return false;
    }
    return place == json_array_size(buckets) &&
           json_whole_number(json_at(found, "count")) == histogram->count;
}

static void note_point(struct query *query, const json_t *series, const json_t *point)
{
    const struct item item = {.series = json_whole_number(json_at(series, "metric.id")),
                              .time_ms = json_time_ms(json_at(point, "0")),
                              .weight = json_whole_number(json_at(point, "1.sum"))};
    const struct histogram histogram = histogram_of(item.weight);

    query_note(query, item.weight / WEIGHTS_PER_ITEM, &item);
    if (!has_buckets(json_at(point, "1"), &histogram))
        query_fail(query, (size_t)(item.weight / WEIGHTS_PER_ITEM), "has other buckets");
}

static bool list(struct query *query)
{
    json_t *response = metrics_get_points(query);

    if (response == NULL)
        return false;
    EACH_ELEMENT (series, json_at(response, "data.result"))
        EACH_ELEMENT (point, json_at(series, "histograms"))
            note_point(query, series, point);
    json_decref(response);
    return true;
}

static bool sum(struct query *query, int64_t *out)
{
    static const char *const forms[] = {
        "histogram_sum(sum(sum_over_time(@)))",
        "sum(histogram_sum(sum_over_time(@)))",
        "histogram_sum(sum by (id) (sum_over_time(@) * 2) / 2)",
    };

    return metrics_sum(query, forms, sizeof(forms) / sizeof(forms[0]), out);
}

const struct item_kind kind_histograms = {
    .name = "histogram",
    .is_metric = true,
    .draw_weight = kinds_draw_indexed_weight,
    .encode = encode,
    .deletion_url = metrics_deletion_url,
    .list = list,
    .sum = sum,
    .list_series = metrics_list_series,
};

/* Property: whatever the bytes, reading ends with TIDE_OK, INVALID or TOO_LARGE; label sets are
 * sorted, unique, named and valid UTF-8; histograms pass their check. The first byte chooses the
 * options, and whether the rest is JSON. */
#include "tide/distributor/otlp.h"

#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum tide_err check_sample(void *context, const struct tide_otlp_sample *sample)
{
    struct tide_diag diag = {{0}};
    struct tide_labels labels;
    enum tide_err err = tide_otlp_labels(context, &sample->series, &labels, &diag);

    TIDE_ASSERT(err == TIDE_OK || err == TIDE_END || err == TIDE_ERR_INVALID);
    TIDE_ASSERT(err != TIDE_ERR_INVALID || diag.text[0] != '\0');
    for (size_t i = 0; err == TIDE_OK && i < labels.count; i++) {
        TIDE_ASSERT(labels.pairs[i].name.len > 0);
        TIDE_ASSERT(labels.pairs[i].value.len > 0);
        TIDE_ASSERT(tide_slice_is_utf8(labels.pairs[i].name));
        TIDE_ASSERT(tide_slice_is_utf8(labels.pairs[i].value));
        TIDE_ASSERT(i == 0 || tide_slice_cmp(labels.pairs[i - 1].name, labels.pairs[i].name) < 0);
    }
    TIDE_ASSERT(err != TIDE_OK || tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC)).len > 0);
    if (sample->histogram != NULL && !tide_histogram_is_stale(sample->histogram))
        TIDE_ASSERT(tide_histogram_check(sample->histogram, NULL) == TIDE_OK);
    for (size_t i = 0; i < sample->exemplar_count; i++)
        TIDE_ASSERT(sample->exemplars[i].labels.count <= 1026);
    return TIDE_OK;
}

static enum tide_err check_metric(void *context, const struct tide_otlp_metric *metric)
{
    struct tide_metadata metadata;

    if (tide_otlp_metadata(context, metric, &metadata)) {
        TIDE_ASSERT(metadata.metric.len > 0);
        TIDE_ASSERT(tide_slice_is_utf8(metadata.help));
    }
    return TIDE_OK;
}

static void check_refused(void *context, const struct tide_otlp_metric *metric, uint32_t count,
                          const char *why)
{
    (void)context;
    (void)metric;
    TIDE_ASSERT(count > 0);
    TIDE_ASSERT(why != NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const attributes[] = {"a", "service.name"};
    const uint8_t choice = size > 0 ? data[0] : 0;
    const struct tide_otlp_options options = {.strategy = (enum tide_otlp_strategy)(choice & 3),
                                              .attributes = attributes,
                                              .attribute_count = 2,
                                              .promote_all = (choice & 4) != 0,
                                              .promote_scope = (choice & 8) != 0,
                                              .custom_buckets = (choice & 16) != 0};
    struct tide_slice body = {data + (size > 0), size - (size > 0)};
    struct tide_otlp_sink sink = {
        .sample = check_sample, .metric = check_metric, .refused = check_refused};
    struct tide_otlp_reader *reader;
    struct tide_buf message = {0};
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(tide_otlp_reader_new(&options, &tide_write_limits_default, &reader) == TIDE_OK);
    sink.context = reader;
    if ((choice & 32) != 0) {
        struct tide_otlp_ignored ignored = {0};

        err = tide_otlp_from_json(body, &message, &ignored, NULL);
        TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_INVALID);
        body = tide_buf_view(&message);
    }
    if (err == TIDE_OK)
        err = tide_otlp_read(reader, body, 1, &sink, NULL);
    TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_INVALID || err == TIDE_ERR_TOO_LARGE);
    tide_otlp_reader_free(reader);
    tide_buf_deinit(&message);
    return 0;
}

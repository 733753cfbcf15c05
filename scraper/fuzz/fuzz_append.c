/* Any response becomes a valid remote write request, and one that fails leaves no sample. The same
 * response again gives the same verdict and the same number of samples, also if it is read in small
 * pieces and nearly all of the scrape is kept compressed. The first byte selects format and
 * settings. */
#include "append_private.h"

#include "tide/formats/write_request.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition)
{
    if (!condition)
        abort();
}

static size_t count_samples(const struct tide_buf *request)
{
    struct tide_write_scanner *scanner = NULL;
    struct tide_write_item item;
    size_t count = 0;
    enum tide_err err;

    require(tide_write_scanner_new(&tide_write_limits_default, &scanner) == TIDE_OK);
    require(tide_write_scanner_start(scanner, TIDE_WRITE_V1, tide_buf_view(request), NULL) ==
            TIDE_OK);
    while ((err = tide_write_next(scanner, &item, NULL)) == TIDE_OK)
        count += item.sample_count + item.histogram_count;
    require(err ==
            TIDE_END); /* Otherwise the scrapes of other targets in its batch would be lost. */
    tide_write_scanner_free(scanner);
    return count;
}

static size_t count_all_samples(const struct tide__appender *a)
{
    size_t count =
        count_samples(&a->request) + count_samples(&a->reports) + count_samples(&a->metadata);

    for (size_t i = 0; i < a->earlier.count; i++) {
        struct tide_buf piece = {0};

        tide__packed_read(&a->earlier.items[i], &piece);
        count += count_samples(&piece);
        tide_buf_deinit(&piece);
    }
    return count;
}

/* The context is the end of the input. */
static enum tide_err read_more(struct tide__body *body, struct tide_diag *diag)
{
    const size_t left = (size_t)((const uint8_t *)body->context - body->rest.ptr);

    (void)diag;
    body->has_more = 2 * body->rest.len + 7 < left;
    body->rest.len = body->has_more ? 2 * body->rest.len + 7 : left;
    return TIDE_OK;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const unsigned mode = size > 0 ? data[0] : 0;
    const struct tide_label target = {TIDE_SLICE("job"), TIDE_SLICE("j")};
    const struct tide__job job = {.honor_labels = (mode & 4) != 0,
                                  .honor_timestamps = true,
                                  .buckets_max = mode & 8,
                                  .schema_max = TIDE_HISTOGRAM_SCHEMA_MAX};
    struct tide__scrape_state state = {0};
    struct tide__scrape_input in = {.job = &job,
                                    .target = {&target, 1},
                                    .state = &state,
                                    .ts_ms = 1,
                                    .bytes_max = 64 << 20,
                                    .settings = {.convert_classic = (mode & 16) != 0,
                                                 .always_classic = (mode & 32) != 0,
                                                 .native_histograms = (mode & 64) != 0}};
    struct tide__appender a = {0};
    enum tide_err errs[4] = {TIDE_OK};
    size_t counts[4] = {0};

    for (size_t i = 0; i < 4 && size > 1; i++) {
        const bool is_small = i >= 2;
        struct tide__body body = {.rest = {data + 1, is_small ? 0 : size - 1},
                                  .has_more = is_small,
                                  .read_more = read_more,
                                  .context = (void *)(data + size)};
        struct tide_diag diag = {""};

        if (i == 2)
            tide__scrape_state_deinit(&state);
        in.plain_bytes_max = is_small ? 256 : 1 << 20;
        require(tide__append_begin(&a, &in) == TIDE_OK);
        errs[i] = tide__append_body(&a, &tide__scrape_protocols[mode & 3], &body, &diag);
        require(errs[i] == TIDE_OK || (errs[i] == TIDE_ERR_INVALID && diag.text[0] != '\0' &&
                                       a.request.len + a.earlier.count == 0));
        require(tide__append_report(&a, errs[i] == TIDE_OK, 0, 0) == TIDE_OK);
        require(tide__append_commit(&a) == TIDE_OK);
        counts[i] = count_all_samples(&a);
        require(errs[i] == errs[0] && counts[i] == counts[0]);
    }
    tide__appender_deinit(&a);
    tide__scrape_state_deinit(&state);
    return 0;
}

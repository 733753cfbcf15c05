/* Any response becomes a valid remote write request, and one that fails leaves no sample. The same
 * response again gives the same verdict and the same number of samples. The first byte selects
 * format and settings. */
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

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const unsigned mode = size > 0 ? data[0] : 0;
    const struct tide_label target = {TIDE_SLICE("job"), TIDE_SLICE("j")};
    const struct tide__job job = {.honor_labels = (mode & 4) != 0,
                                  .honor_timestamps = true,
                                  .buckets_max = mode & 8,
                                  .schema_max = TIDE_HISTOGRAM_SCHEMA_MAX};
    struct tide__scrape_state state = {0};
    const struct tide__scrape_input in = {.job = &job,
                                          .target = {&target, 1},
                                          .state = &state,
                                          .ts_ms = 1,
                                          .bytes_max = 64 << 20,
                                          .settings = {.convert_classic = (mode & 16) != 0,
                                                       .always_classic = (mode & 32) != 0,
                                                       .native_histograms = (mode & 64) != 0}};
    struct tide__appender a = {0};
    enum tide_err errs[2] = {TIDE_OK, TIDE_OK};
    size_t counts[2] = {0, 0};

    for (size_t i = 0; i < 2 && size > 1; i++) {
        struct tide_diag diag = {""};

        require(tide__append_begin(&a, &in) == TIDE_OK);
        errs[i] = tide__append_body(&a, &tide__scrape_protocols[mode & 3],
                                    (struct tide_slice){data + 1, size - 1}, &diag);
        require(errs[i] == TIDE_OK ||
                (errs[i] == TIDE_ERR_INVALID && diag.text[0] != '\0' && a.request.len == 0));
        require(tide__append_report(&a, errs[i] == TIDE_OK, 0, 0) == TIDE_OK);
        require(tide__append_commit(&a) == TIDE_OK);
        counts[i] =
            count_samples(&a.request) + count_samples(&a.reports) + count_samples(&a.metadata);
    }
    require(errs[0] == errs[1] && counts[0] == counts[1]);
    tide__appender_deinit(&a);
    tide__scrape_state_deinit(&state);
    return 0;
}

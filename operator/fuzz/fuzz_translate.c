/* Property: any settings and any object are translated, or rejected with a reason. A translation is
 * valid JSON. With the settings STRICT, no job that the scraper accepts has a key that opens a
 * file, and its relabeling of series ends with the enforced label. No memory stays allocated. The
 * input is a case of test/support_translate.h. */
#include "support_translate.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/scraper/scraper.h"

#define STRICT "enforcedNamespaceLabel: owner"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The keys of these maps are chosen by the object, and have no meaning for the scraper. */
static bool has_free_keys(struct tide_slice key)
{
    return tide_slice_eq(key, TIDE_SLICE("params")) || tide_slice_eq(key, TIDE_SLICE("labels")) ||
           tide_slice_eq(key, TIDE_SLICE("endpoint_params")) ||
           tide_slice_eq(key, TIDE_SLICE("node_meta"));
}

static void assert_opens_no_file(const struct tide_json_value *value)
{
    if (value->type == TIDE_JSON_ARRAY)
        TIDE_JSON_EACH_ITEM (item, value)
            assert_opens_no_file(item);
    if (value->type != TIDE_JSON_OBJECT)
        return;
    TIDE_JSON_EACH_KEY (key, value) {
        TIDE_ASSERT(!tide_slice_ends(key->as.text, TIDE_SLICE("_file")));
        TIDE_ASSERT(!tide_slice_eq(key->as.text, TIDE_SLICE("file_sd_configs")));
        if (!has_free_keys(key->as.text))
            assert_opens_no_file(key + 1);
    }
}

static void assert_enforces(const struct tide_json_value *config)
{
    const struct tide_json_value *jobs = tide__field_list(config, "scrape_configs");

    TIDE_JSON_EACH_ITEM (job, jobs) {
        const struct tide_json_value *rules = tide__field_list(job, "metric_relabel_configs");
        const struct tide_json_value *last = NULL;

        TIDE_JSON_EACH_ITEM (rule, rules)
            last = rule;
        TIDE_ASSERT(tide__field_is(last, "target_label", "owner"));
    }
}

static void check_jobs(struct tide_json_reader *reader, struct tide_slice input,
                       struct tide_slice text)
{
    struct tide_scrape_config *config = NULL;
    const struct tide_json_value *root = NULL;
    struct tide_diag diag = {""};
    enum tide_err err = tide_json_read(reader, input, &root, NULL);
    const bool is_strict = err == TIDE_OK && tide__field_is(root, "settings", STRICT);

    err = tide_json_read(reader, text, &root, NULL);
    TIDE_ASSERT(err == TIDE_OK);
    err = tide_scrape_config_parse(text, (struct tide_scrape_restrictions){0}, &config, &diag);
    TIDE_ASSERT(err == TIDE_OK || diag.text[0] != '\0');
    if (err == TIDE_OK && is_strict) {
        assert_opens_no_file(root);
        assert_enforces(root);
    }
    tide_scrape_config_unref(config);
}

static void check_groups(struct tide_json_reader *reader, struct tide_slice groups)
{
    for (struct tide_reader r = tide_reader(groups); r.rest.len > 0;) {
        const struct tide_slice name = tide_get_bytes(&r);
        const struct tide_json_value *root = NULL;
        const enum tide_err err = tide_json_read(reader, tide_get_bytes(&r), &root, NULL);

        TIDE_ASSERT(err == TIDE_OK);
        TIDE_ASSERT(tide_slice_eq(tide__field_text(root, "name"), name));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const long live = tide_test_mem_live();
    const struct tide_slice input = {data, size};
    struct tide_json_reader *reader = tide_json_reader_new();
    struct tide_diag diag = {""};
    struct tide_buf text = {0};
    enum tide__kind kind;
    const enum tide_err err = translate_case(input, &kind, &text, &diag);

    TIDE_ASSERT(err == TIDE_OK || diag.text[0] != '\0');
    if (err == TIDE_OK && kind == TIDE__PROMETHEUS_RULE)
        check_groups(reader, tide_buf_view(&text));
    else if (err == TIDE_OK)
        check_jobs(reader, input, tide_buf_view(&text));
    tide_buf_deinit(&text);
    tide_json_reader_free(reader);
    TIDE_ASSERT(tide_test_mem_live() == live);
    return 0;
}

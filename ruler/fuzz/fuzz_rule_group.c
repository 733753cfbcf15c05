/* Any text that a client sends as a group of rules has an error with a message, or its templates
 * run, and what the client gets back is a group with as many rules. It needs little stack, time and
 * memory. */
#include "fuzz_limits.h"
#include "rules_private.h"

#include "tide/base/clock.h"
#include "tide/codec/yaml_writer.h"

/* For all templates together, as in a ruler. */
#define TIMEOUT_MS 500

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum tide_err read_group(struct tide_slice text, bool is_logql, struct tide__rule_file *out)
{
    const struct tide__rule_defaults defaults = {.tenant = TIDE_SLICE("a"),
                                                 .file = TIDE_SLICE("f"),
                                                 .interval_ms = 1000,
                                                 .is_managed = true,
                                                 .is_logql = is_logql};
    struct tide_diag diag = {{0}};
    const enum tide_err err = tide__rule_file_read(text, &defaults, out, &diag);

    TIDE_ASSERT(err == TIDE_OK || (err == TIDE_ERR_INVALID && diag.text[0] != '\0'));
    return err;
}

static void run_templates(const struct tide__named_text *texts, size_t count,
                          const struct tide_template_data *data)
{
    for (size_t i = 0; i < count; i++) {
        struct tide_diag diag = {{0}};
        struct tide_buf out = {0};

        if (texts[i].t != NULL && tide_template_run(texts[i].t, data, &out, &diag) != TIDE_OK)
            TIDE_ASSERT(diag.text[0] != '\0');
        tide_buf_deinit(&out);
    }
}

static void check_response(struct tide_slice text, const struct tide__group *group)
{
    struct tide__rule_file again;
    struct tide_buf response = {0};
    struct tide_yaml_writer *writer = tide_yaml_writer_begin(&response);
    enum tide_err err;

    TIDE_ASSERT(writer != NULL);
    tide_yaml_write_document(writer, text);
    err = tide_yaml_writer_end(writer);
    TIDE_ASSERT(err == TIDE_OK);
    /* It may be too large with its aliases written out. */
    if (read_group(tide_buf_view(&response), group->is_logql, &again) == TIDE_OK)
        TIDE_ASSERT(again.groups->rule_count == group->rule_count);
    tide__rule_file_deinit(&again);
    tide_buf_deinit(&response);
}

static void check_as(struct tide_slice text, bool is_logql)
{
    const struct tide_label pair = {TIDE_SLICE("job"), TIDE_SLICE("node")};
    const struct tide_template_data data = {
        .labels = {&pair, 1}, .value = 1.5, .deadline_mono_ms = tide_clock_mono_ms() + TIMEOUT_MS};
    struct tide__rule_file file;

    if (read_group(text, is_logql, &file) == TIDE_OK) {
        for (size_t i = 0; i < file.groups->rule_count; i++) {
            const struct tide__rule *rule = &file.groups->rules[i];

            run_templates(rule->labels, rule->label_count, &data);
            run_templates(rule->annotations, rule->annotation_count, &data);
        }
        check_response(text, file.groups);
    }
    tide__rule_file_deinit(&file);
}

static void check(struct tide_slice text)
{
    check_as(text, false);
    check_as(text, true);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    /* Most of the stack is for expressions, which may have 1000 levels. */
    fuzz_with_limits(check, (struct tide_slice){data, size}, 1024);
    return 0;
}

/* The stages regexp, pattern, line_format, label_format, decolorize, drop and keep. */
#include "pipeline_private.h"

#include "tide/base/regex_groups.h"
#include "tide/base/text.h"
#include "tide/template/log_template.h"

#define ESCAPE 0x1b
#define BELL 0x07

/* ---- Parsers ---- */

static void run_regexp(struct tide_logql_runner *r, const struct tide_logql_stage *stage)
{
    const size_t count = tide_regex_group_count(stage->regex);
    struct tide_slice *groups = (void *)tide__runner_alloc(r, count * sizeof(*groups));
    enum tide_err err;

    if (groups == NULL || !tide__runner_may_search(r, stage->regex, r->line.len))
        return;
    err = tide_regex_find_groups(stage->regex, r->line, groups);
    tide_buf_reset(&r->name);
    for (size_t i = 1; i < count && err == TIDE_OK; i++) {
        const struct tide_slice name = tide__name_of_key(r, stage->group_names[i]);

        if (name.len > 0)
            tide__set_extracted(r, name, groups[i].len == 0 ? TIDE_SLICE("") : groups[i], false);
    }
    if (err != TIDE_END)
        tide__runner_fail(r, err);
}

/* If a literal is missing, the capture before it takes the rest of the line, and is the last. */
static void run_pattern(struct tide_logql_runner *r, const struct tide_logql_pattern *pattern)
{
    struct tide_slice rest = r->line;

    if (rest.len == 0 || !tide_slice_starts(rest, pattern->prefix.text))
        return;
    rest = tide_slice_from(rest, pattern->prefix.text.len);
    for (size_t i = 0; i < pattern->capture_count; i++) {
        const struct tide__capture *capture = &pattern->captures[i];
        const size_t len =
            capture->until.text.len == 0 ? SIZE_MAX : tide__literal_find(&capture->until, rest);

        if (capture->name.len > 0 && tide__is_needed(r->pipeline, capture->name))
            tide__set_extracted(r, capture->name,
                                (struct tide_slice){rest.ptr, len == SIZE_MAX ? rest.len : len},
                                false);
        if (len == SIZE_MAX)
            return;
        rest = tide_slice_from(rest, len + capture->until.text.len);
    }
}

/* ---- Formats ---- */

/* Returns the labels for templates, with those of an error. They do not follow later changes. */
static struct tide_labels snapshot(struct tide_logql_runner *r)
{
    const struct tide_slice error_names[] = {TIDE_SLICE(TIDE_LOGQL_LABEL_ERROR),
                                             TIDE_SLICE(TIDE_LOGQL_LABEL_ERROR_DETAILS)};
    struct tide_logql_labels all;
    struct tide_slice copy;

    tide__add_error_labels(r);
    all = tide__labels_collect(&r->labels, &(struct tide_logql_grouping){0});
    copy = tide__runner_copy(
        r, (struct tide_slice){(const uint8_t *)all.pairs, all.count * sizeof(*all.pairs)});
    /* A later stage may drop or replace the error. */
    for (size_t i = 0; i < 2; i++) {
        struct tide__label *label = tide__labels_get(&r->labels, error_names[i]);

        if (label != NULL && (i == 0 ? r->error.name : r->error.details).len > 0)
            tide__remove_label(r, label);
    }
    return (struct tide_labels){copy.len == 0 ? NULL : (const void *)copy.ptr,
                                copy.len / sizeof(*all.pairs)};
}

/* Runs a template. Returns false if it fails, which sets __error__. */
static bool expand(struct tide_logql_runner *r, const struct tide_template *t,
                   struct tide_labels labels, struct tide_slice *out)
{
    const struct tide_template_entry entry = {
        .labels = labels,
        .line = r->line,
        .time_ns = r->time_ns,
        .canceled = r->memory.limits == NULL ? NULL : &r->memory.limits->canceled,
        .deadline_mono_ms = r->memory.limits == NULL ? 0 : r->memory.limits->deadline_mono_ms};
    struct tide_diag why;
    enum tide_err err = TIDE_ERR_NO_MEMORY;
    size_t steps = 0;

    why.text[0] = '\0';
    tide_buf_reset(&r->text);
    if (r->templates == NULL)
        r->templates = tide_template_runner_new();
    if (r->templates != NULL)
        err = tide_template_run_for_log(r->templates, t, &entry, &r->text, &steps, &why);
    if (err == TIDE_OK)
        *out = tide__runner_copy_buffer(r, &r->text);
    else if (err == TIDE_ERR_EXECUTION)
        r->error =
            (struct tide__line_error){.name = TIDE_SLICE("TemplateFormatErr"),
                                      .details = tide__runner_copy(r, tide_slice_str(why.text))};
    else
        tide__runner_fail(r, err);
    return tide__runner_work(r, 16 * (uint64_t)steps) && err == TIDE_OK;
}

/* All templates of a stage see the labels as they were before the first of them. */
static void run_label_format(struct tide_logql_runner *r, const struct tide_logql_stage *stage)
{
    struct tide_labels labels = {0};
    bool has_labels = false;

    for (size_t i = 0; i < stage->param_count && r->err == TIDE_OK; i++) {
        const struct tide_logql_param *param = &stage->params[i];
        struct tide__label *source =
            param->template != NULL ? NULL : tide__labels_get(&r->labels, param->value);
        struct tide_slice value;

        if (source != NULL) {
            tide__remove_label(r, source);
            tide__set_label(r, param->name, source->pair.value);
        } else if (param->template != NULL) {
            if (!has_labels)
                labels = snapshot(r);
            has_labels = true;
            if (expand(r, param->template, labels, &value))
                tide__set_label(r, param->name, value);
        }
    }
}

/* Returns the offset of the first byte from `at` on that is not in a range. */
static size_t skip_range(struct tide_slice text, size_t at, uint8_t low, uint8_t high)
{
    while (at < text.len && text.ptr[at] >= low && text.ptr[at] <= high)
        at++;
    return at;
}

/* Returns the length of the terminal's control sequence that a text begins with, or 0. Source:
 * ECMA-48, sections 5.4 and 8.3.89, and ECMA-35, section 13. */
static size_t sequence_len(struct tide_slice text)
{
    size_t end;

    if (text.len < 2 || (text.ptr[0] != ESCAPE && (text.ptr[0] != 0xc2 || text.ptr[1] != 0x9b)))
        return 0;
    if (text.ptr[1] == '[' || text.ptr[0] != ESCAPE) {
        end = skip_range(text, skip_range(text, 2, '0', '?'), ' ', '/');
        return skip_range(text, end, '@', '~') > end ? end + 1 : 0;
    }
    if (text.ptr[1] == ']') { /* Its terminator is a bell, or a sequence of its own. */
        end = skip_range(text, 2, ' ', 0xff);
        return end == text.len           ? 0
               : text.ptr[end] == BELL   ? end + 1
               : text.ptr[end] == ESCAPE ? end
                                         : 0;
    }
    end = skip_range(text, 1, ' ', '/');
    return end < text.len && text.ptr[end] >= '0' && text.ptr[end] <= '~' ? end + 1 : 0;
}

static void run_decolorize(struct tide_logql_runner *r)
{
    const struct tide_slice line = r->line;
    uint8_t *made;
    size_t len = 0;

    if (line.len == 0 ||
        (memchr(line.ptr, ESCAPE, line.len) == NULL && memchr(line.ptr, 0x9b, line.len) == NULL))
        return;
    made = tide__runner_alloc(r, line.len);
    if (made == NULL)
        return;
    for (size_t at = 0; at < line.len;) {
        const size_t skipped = sequence_len(tide_slice_from(line, at));

        if (skipped == 0)
            made[len++] = line.ptr[at++];
        at += skipped;
    }
    r->line = (struct tide_slice){made, len};
}

/* ---- drop and keep ---- */

static bool param_matches(struct tide_logql_runner *r, const struct tide_logql_param *param,
                          struct tide_slice value)
{
    return param->matcher == NULL ||
           (tide__runner_work(r, value.len) && tide__value_matches(r, param->matcher, NULL, value));
}

static void run_drop(struct tide_logql_runner *r, const struct tide_logql_stage *stage)
{
    for (size_t i = 0; i < stage->param_count; i++) {
        const struct tide_logql_param *param = &stage->params[i];
        struct tide__label *label = tide__labels_get(&r->labels, param->name);

        if (label != NULL && param_matches(r, param, label->pair.value))
            tide__remove_label(r, label);
        if (tide_slice_eq(param->name, TIDE_SLICE(TIDE_LOGQL_LABEL_ERROR)) &&
            param_matches(r, param, r->error.name))
            r->error.name.len = 0;
        if (tide_slice_eq(param->name, TIDE_SLICE(TIDE_LOGQL_LABEL_ERROR_DETAILS)) &&
            param_matches(r, param, tide__error_details(r)))
            r->error.details.len = 0;
    }
}

/* The labels of an error are not in the set yet, so they stay. */
static void run_keep(struct tide_logql_runner *r, const struct tide_logql_stage *stage)
{
    for (size_t i = 0; i < r->labels.count && tide__runner_work(r, stage->param_count); i++) {
        struct tide__label *label = &r->labels.items[i];
        bool stays = !label->present;

        for (size_t k = 0; k < stage->param_count && !stays; k++)
            stays = tide_slice_eq(stage->params[k].name, label->pair.name) &&
                    param_matches(r, &stage->params[k], label->pair.value);
        if (!stays)
            tide__remove_label(r, label);
    }
}

bool tide__run_stage(struct tide_logql_runner *r, const struct tide_logql_stage *stage)
{
    switch (stage->kind) {
    case TIDE_LOGQL_LINE_FILTER:
        return tide__passes_line_filter(r, &stage->line_filter, r->line);
    case TIDE_LOGQL_LABEL_FILTER:
        return tide__passes_label_filter(r, stage->label_filter);
    case TIDE_LOGQL_UNWRAP:
        return tide__run_unwrap(r, stage);
    case TIDE_LOGQL_JSON:
        tide__run_json(r, stage);
        break;
    case TIDE_LOGQL_LOGFMT:
        tide__run_logfmt(r, stage);
        break;
    case TIDE_LOGQL_REGEXP:
        run_regexp(r, stage);
        break;
    case TIDE_LOGQL_PATTERN:
        run_pattern(r, stage->pattern);
        break;
    case TIDE_LOGQL_UNPACK:
        tide__run_unpack(r);
        break;
    case TIDE_LOGQL_LINE_FORMAT:
        (void)expand(r, stage->template, snapshot(r), &r->line);
        break;
    case TIDE_LOGQL_LABEL_FORMAT:
        run_label_format(r, stage);
        break;
    case TIDE_LOGQL_DECOLORIZE:
        run_decolorize(r);
        break;
    case TIDE_LOGQL_DROP:
        run_drop(r, stage);
        break;
    case TIDE_LOGQL_KEEP:
        run_keep(r, stage);
        break;
    }
    return true;
}

/* The rules of an objective. Their names and labels are those of sloth, so that its dashboards
 * work. Sources: Google, "The Site Reliability Workbook", chapter 5; sloth's generated rules. */
#include "slo_private.h"

#include <stdarg.h>
#include <stdio.h>

/* In the first windows, shares of errors come from the samples themselves, so that an alert sees
 * the newest ones. Longer windows add up the events of each minute, which costs the same for any
 * number of series. That needs additive queries; others are evaluated over each whole window. */
#define SAMPLE_WINDOWS 3u
static const char *const share_windows[] = {"5m", "30m", "1h", "2h", "6h", "1d", "3d"};
#define RATIO_WINDOWS (sizeof(share_windows) / sizeof(share_windows[0]))

/* An alert fires if the budget is spent this many times too fast, over both windows. */
struct burn {
    const char *short_window, *long_window;
    const char *factor;
};
static const struct burn page_burns[2] = {{"5m", "1h", "14.4"}, {"30m", "6h", "6"}};
static const struct burn ticket_burns[2] = {{"2h", "1d", "3"}, {"6h", "3d", "1"}};

struct writer {
    const struct tide__slo *slo;
    struct tide_yaml *yaml;
    struct tide_buf *out;
    char id[256];
    char selector[280]; /* The label by which series of the objective are found. */
    char objective[32], budget[32], threshold[32];
};

/* ---- YAML ---- */

/* Appends a text in quotes. */
static void write_text(struct tide_slice text, struct tide_buf *out)
{
    bool is_plain = true;

    for (size_t i = 0; i < text.len; i++)
        is_plain = is_plain && text.ptr[i] >= ' ' && text.ptr[i] != 0x7f;
    tide_buf_byte(out, is_plain ? '\'' : '"');
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t c = text.ptr[i];

        if (is_plain && c == '\'')
            tide_buf_str(out, "''");
        else if (!is_plain && (c == '"' || c == '\\'))
            tide_buf_printf(out, "\\%c", c);
        else if (c < ' ' || c == 0x7f)
            tide_buf_printf(out, "\\x%02x", c);
        else
            tide_buf_byte(out, c);
    }
    tide_buf_byte(out, is_plain ? '\'' : '"');
}

static void write_texts(const char *indent, const char *key, const struct tide__named_texts *texts,
                        struct tide_buf *out)
{
    if (texts->count > 0)
        tide_buf_printf(out, "%s%s:\n", indent, key);
    for (size_t i = 0; i < texts->count; i++) {
        tide_buf_printf(out, "%s  ", indent);
        write_text(texts->list[i].name, out);
        tide_buf_str(out, ": ");
        write_text(texts->list[i].text, out);
        tide_buf_byte(out, '\n');
    }
}

static struct tide__named_text text_of(const char *name, struct tide_slice text)
{
    return (struct tide__named_text){.name = tide_slice_str(name), .text = text};
}

/* Appends the beginning of a group: its labels are those of all of its series. more may be NULL. */
static enum tide_err begin_group(struct writer *w, const char *prefix, const char *settings,
                                 const struct tide__named_texts *more)
{
    struct tide__named_text list[] = {text_of("sloth_id", tide_slice_str(w->id)),
                                      text_of("sloth_service", w->slo->service),
                                      text_of("sloth_slo", w->slo->name)};
    struct tide__named_texts labels = {list, 3};
    enum tide_err err = more == NULL ? TIDE_OK : tide__named_texts_join(w->yaml, more, &labels);

    tide_buf_printf(w->out, "- name: %s-%s\n%s", prefix, w->id, settings);
    write_texts("  ", "labels", &labels, w->out);
    tide_buf_str(w->out, "  rules:\n");
    return err;
}

/* Appends a recording rule. window may be NULL. */
static void record(struct writer *w, const char *name, const char *window, struct tide_slice expr)
{
    tide_buf_printf(w->out, "  - record: %s%s\n    expr: ", name, window == NULL ? "" : window);
    write_text(expr, w->out);
    tide_buf_byte(w->out, '\n');
    if (window != NULL)
        tide_buf_printf(w->out, "    labels: {sloth_window: %s}\n", window);
}

/* ---- Records ---- */

/* The evaluation times are a minute late, so that the last samples of the minute have arrived. The
 * series do not have the labels of the user: the sums over long windows would have gaps, or two
 * results, after a change of these. */
static enum tide_err write_events(struct writer *w)
{
    const struct tide__sli *sli = &w->slo->sli;
    struct tide_buf expr = {0};
    enum tide_err err = begin_group(w, "slo-events", "  interval: 1m\n  query_offset: 1m\n", NULL);

    if (err == TIDE_OK)
        err = tide__sli_print_minute(sli, sli->total, w->yaml->arena, &expr);
    record(w, "slo:sli_total:increase1m", NULL, tide_buf_view(&expr));
    tide_buf_reset(&expr);
    if (err == TIDE_OK && sli->is_additive) {
        err = tide__sli_print_minute(sli, sli->errors, w->yaml->arena, &expr);
        record(w, "slo:sli_error:increase1m", NULL, tide_buf_view(&expr));
    }
    tide_buf_deinit(&expr);
    return err;
}

static enum tide_err write_ratios(struct writer *w, const char *period)
{
    const struct tide__sli *sli = &w->slo->sli;
    struct tide_buf expr = {0};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i <= RATIO_WINDOWS && err == TIDE_OK; i++) {
        const char *window = i < RATIO_WINDOWS ? share_windows[i] : period;

        tide_buf_reset(&expr);
        if (i < SAMPLE_WINDOWS || !sli->is_additive)
            err = tide__sli_print_ratio(sli, window, w->yaml->arena, &expr);
        else
            tide_buf_printf(&expr,
                            "sum_over_time(slo:sli_error:increase1m%s[%s]) %s "
                            "(sum_over_time(slo:sli_total:increase1m%s[%s]) > 0)",
                            w->selector, window, tide__sli_division(sli), w->selector, window);
        if (err == TIDE_OK)
            err = tide_buf_ok(&expr);
        record(w, "slo:sli_error:ratio_rate", window, tide_buf_view(&expr));
    }
    tide_buf_deinit(&expr);
    return err;
}

static void record_text(struct writer *w, const char *name, const char *format, ...)
    TIDE_PRINTF(3, 4);
static void record_text(struct writer *w, const char *name, const char *format, ...)
{
    char text[1024];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    record(w, name, NULL, tide_slice_str(text));
}

static void write_budget(struct writer *w, const char *period)
{
    record_text(w, "slo:objective:ratio", "vector(%s)", w->objective);
    record_text(w, "slo:error_budget:ratio", "vector(%s)", w->budget);
    record_text(w, "slo:time_period:days", "vector(%u)", w->slo->days);
    record_text(w, "slo:current_burn_rate:ratio", "slo:sli_error:ratio_rate5m%s / %s", w->selector,
                w->budget);
    record_text(w, "slo:period_burn_rate:ratio", "slo:sli_error:ratio_rate%s%s / %s", period,
                w->selector, w->budget);
    record_text(w, "slo:period_error_budget_remaining:ratio", "1 - slo:period_burn_rate:ratio%s",
                w->selector);
    if (w->slo->sli.is_additive)
        record_text(w, "slo:period_covered:ratio",
                    "count_over_time(slo:sli_total:increase1m%s[%s]) / %u", w->selector, period,
                    w->slo->days * 1440);
    record_text(w, "sloth_slo_info", "vector(1)");
    tide_buf_printf(
        w->out, "    labels: {sloth_mode: tidemark, sloth_spec: %s, sloth_objective: '%.10g'}\n",
        w->slo->spec, w->slo->objective * 100);
}

/* Records which bucket approximates the threshold of a latency objective. */
static void write_latency(struct writer *w)
{
    record_text(w, "slo:latency_threshold:seconds", "vector(%s)", w->threshold);
    record(w, "slo:latency_bucket:seconds", NULL, w->slo->sli.bucket);
}

/* ---- Alerts ---- */

/* Appends the condition that the budget burns too fast over both windows. */
static void add_burn(const struct writer *w, const struct burn *burn, struct tide_buf *out)
{
    const char *windows[2] = {burn->short_window, burn->long_window};

    for (size_t i = 0; i < 2; i++)
        tide_buf_printf(out,
                        "%smax without (sloth_window) (slo:sli_error:ratio_rate%s%s > %s * %s)%s",
                        i == 0 ? "(" : " and ", windows[i], w->selector, burn->factor, w->budget,
                        i == 0 ? "" : ")");
}

/* Appends a template for the number of events of an alert. An objective has an alert for each
 * result of its queries, and the recorded number has exactly the labels of that alert. */
static void add_event_count(const char *window, struct tide_buf *out)
{
    tide_buf_printf(out,
                    "{{ $matchers := \"\" }}{{ range $name, $text := $labels }}"
                    "{{ $matchers = printf \"%%s%%q=%%q,\" $matchers $name $text }}{{ end }}"
                    "{{ range printf \"slo:sli_total:increase%s{%%s} + 0\" $matchers | query }}"
                    "{{ if eq (len .Labels) (len $labels) }}"
                    " There were {{ .Value | humanize }} events in %s.{{ end }}{{ end }}",
                    window, window);
}

/* Appends a template that names the bucket of a latency objective, if it is below the threshold. */
static void add_lower_bucket(const struct writer *w, struct tide_buf *out)
{
    tide_buf_printf(out,
                    "{{ with query `0 < slo:latency_bucket:seconds%s < %s` }} No bucket ends at "
                    "%s, so events above {{ . | first | value }} count as too slow.{{ end }}",
                    w->selector, w->threshold, w->threshold);
}

/* Makes the annotations of an alert: those that the file does not give have defaults. */
static enum tide_err annotate(const struct writer *w, const char *severity,
                              const struct burn burns[2], const char *events_window,
                              struct tide__named_texts *annotations)
{
    const struct tide__slo *slo = w->slo;
    struct tide_buf title = {0}, summary = {0};
    struct tide__named_text notes[3] = {text_of("description", slo->description)};
    struct tide__named_texts defaults = {notes, 3};
    enum tide_err err = TIDE_OK;

    tide_buf_printf(&summary,
                    "{{ $value | humanizePercentage }} of events %s in the last %s or %s, and the "
                    "objective allows %.10g%%.",
                    slo->sli.bucket.len > 0 ? "were too slow" : "failed", burns[0].short_window,
                    burns[1].short_window, 100 - slo->objective * 100);
    if (slo->sli.is_total_additive)
        add_event_count(events_window, &summary);
    if (slo->sli.bucket.len > 0)
        add_lower_bucket(w, &summary);
    tide_buf_printf(&title, "(%s) %.*s %.*s: the error budget is spent too fast", severity,
                    TIDE_SLICE_ARGS(slo->service), TIDE_SLICE_ARGS(slo->name));
    notes[1] = text_of("summary", tide_buf_view(&summary));
    notes[2] = text_of("title", tide_buf_view(&title));
    if (slo->description.len == 0)
        defaults = (struct tide__named_texts){notes + 1, 2};
    err = tide__named_texts_join(w->yaml, &defaults, annotations);
    if (err == TIDE_OK)
        write_texts("    ", "annotations", annotations, w->out);
    if (title.failed || summary.failed)
        err = TIDE_ERR_NO_MEMORY;
    tide_buf_deinit(&title);
    tide_buf_deinit(&summary);
    return err;
}

static enum tide_err write_alert(struct writer *w, const char *severity,
                                 const struct tide__slo_alert *alert, const struct burn burns[2],
                                 const char *events_window)
{
    const uint32_t events_min = w->slo->events_min;
    struct tide__named_text label = text_of("sloth_severity", tide_slice_str(severity));
    struct tide__named_texts labels = {&label, 1}, annotations = alert->annotations;
    struct tide_buf expr = {0};
    enum tide_err err = tide__named_texts_join(w->yaml, &alert->labels, &labels);

    if (w->slo->sli.is_total_additive) {
        char name[32];

        (void)snprintf(name, sizeof(name), "slo:sli_total:increase%s", events_window);
        record_text(w, name, "sum_over_time(slo:sli_total:increase1m%s[%s])", w->selector,
                    events_window);
    }
    tide_buf_str(&expr, events_min > 0 ? "(" : "");
    add_burn(w, &burns[0], &expr);
    tide_buf_str(&expr, " or ");
    add_burn(w, &burns[1], &expr);
    if (events_min > 0)
        tide_buf_printf(&expr, ") and slo:sli_total:increase%s%s >= %u", events_window, w->selector,
                        events_min);
    tide_buf_str(w->out, "  - alert: ");
    write_text(w->slo->alert_name, w->out);
    tide_buf_str(w->out, "\n    expr: ");
    write_text(tide_buf_view(&expr), w->out);
    tide_buf_byte(w->out, '\n');
    write_texts("    ", "labels", &labels, w->out);
    if (err == TIDE_OK)
        err = annotate(w, severity, burns, events_window, &annotations);
    if (expr.failed)
        err = TIDE_ERR_NO_MEMORY;
    tide_buf_deinit(&expr);
    return err;
}

/* Writes a share without the digits that only its binary form has. */
static void print_ratio(double share, char out[32])
{
    int len = snprintf(out, 32, "%.12f", share);

    while (len > 0 && out[len - 1] == '0')
        out[--len] = '\0';
}

enum tide_err tide__slo_write(const struct tide__slo *slo, struct tide_yaml *yaml,
                              struct tide_buf *out)
{
    struct writer w = {.slo = slo, .yaml = yaml, .out = out};
    char period[16];
    enum tide_err err = TIDE_OK;

    (void)snprintf(w.id, sizeof(w.id), "%.*s-%.*s", TIDE_SLICE_ARGS(slo->service),
                   TIDE_SLICE_ARGS(slo->name));
    (void)snprintf(w.selector, sizeof(w.selector), "{sloth_id=\"%s\"}", w.id);
    (void)snprintf(period, sizeof(period), "%ud", slo->days);
    print_ratio(slo->objective, w.objective);
    print_ratio(1 - slo->objective, w.budget);
    (void)snprintf(w.threshold, sizeof(w.threshold), "%.15g", slo->sli.threshold_s);
    if (slo->sli.is_total_additive)
        err = write_events(&w);
    if (err == TIDE_OK)
        err = begin_group(&w, "slo", "", &slo->labels);
    if (err == TIDE_OK)
        err = write_ratios(&w, period);
    write_budget(&w, period);
    if (slo->sli.bucket.len > 0)
        write_latency(&w);
    if (err == TIDE_OK && !slo->page.disabled)
        err = write_alert(&w, "page", &slo->page, page_burns, "1h");
    if (err == TIDE_OK && !slo->ticket.disabled)
        err = write_alert(&w, "ticket", &slo->ticket, ticket_burns, "1d");
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

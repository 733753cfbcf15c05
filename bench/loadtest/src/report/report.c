/* tidemark bench report: one page that says which store to take, and why. */
#include "report_private.h"

#include "plot_private.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/command/options.h"

#include <math.h>
#include <stdio.h>

#define RUNS_MAX 16

static const char usage[] =
    "Usage: tidemark bench report [--series N] FILE... > report.html\n"
    "\n"
    "Compares runs of `tidemark bench --save` in a self-contained HTML page.\n";

static const char style[] =
    "<style>\n"
    ":root{color-scheme:light dark;--ground:#fff;--text:#1a1d21;--soft:#5c6570;--grid:#e3e7eb;"
    "--card:#f5f7f9;--good:#0a7d45;--bad:#c0262d;"
    "--c0:#0b66c3;--c1:#d9540b;--c2:#0a8a5c;--c3:#9444b8;--c4:#a87900;--c5:#c2307a}\n"
    "@media(prefers-color-scheme:dark){:root{--ground:#14171a;--text:#e8ebee;--soft:#9aa4ae;"
    "--grid:#2b3137;--card:#1d2125;--good:#4cc38a;--bad:#ff6b6b;"
    "--c0:#5aa9f7;--c1:#ff9150;--c2:#3ecf97;--c3:#c98be6;--c4:#e3b341;--c5:#f47bb4}}\n"
    "body{background:var(--ground);color:var(--text);font:15px/1.5 system-ui,sans-serif;"
    "max-width:1000px;margin:2rem auto;padding:0 1rem}\n"
    "h1{font-size:1.6rem;line-height:1.25;margin:0 0 .6rem}h2{font-size:1.1rem;margin:2rem 0 .5rem}"
    "\n.answer{font-size:1.1rem;margin:0 0 1.4rem;max-width:46rem}\n"
    ".wide{overflow-x:auto}table{border-collapse:collapse;width:100%}"
    "th{text-align:right;color:var(--soft);font-weight:500;font-size:.85rem;vertical-align:bottom}"
    "td{text-align:right;font-variant-numeric:tabular-nums;white-space:nowrap}"
    "th,td{padding:.45rem .6rem;border-bottom:1px solid var(--grid)}"
    "th:first-child,td:first-child{text-align:left}td.why{text-align:left;white-space:normal;"
    "color:var(--soft);min-width:15rem;font-size:.9rem}th.why{text-align:left}"
    "th.held{min-width:9rem}th.group{text-align:center;border-bottom-style:dotted}\n"
    "tr.best td{background:var(--card)}td.none,.lost{color:var(--bad)}"
    ".dot{display:inline-block;width:.7em;height:.7em;border-radius:50%;margin-right:.5em;"
    "background:currentColor}.name{font-weight:600}"
    ".bar{display:block;height:.4rem;border-radius:.2rem;background:currentColor;margin-top:.2rem;"
    "margin-left:auto}\n"
    ".plots{display:grid;grid-template-columns:repeat(auto-fit,minmax(min(100%,420px),1fr));gap:1."
    "2rem 2rem}"
    "figure{margin:0}figcaption{font-weight:600}figcaption span{color:var(--soft);font-weight:400}"
    "svg{width:100%;height:auto;display:block}\n"
    ".grid{stroke:var(--grid)}.tick{fill:var(--soft);font-size:11px}"
    ".wanted{stroke:var(--soft);stroke-dasharray:2 3}.limit{stroke:var(--bad);stroke-dasharray:6 4}"
    ".limit-text{fill:var(--bad);font-size:11px}"
    ".line{fill:none;stroke:currentColor;stroke-width:2}circle{fill:currentColor}"
    ".bad{stroke:currentColor;stroke-width:3;fill:none}\n"
    ".c0{color:var(--c0)}.c1{color:var(--c1)}.c2{color:var(--c2)}.c3{color:var(--c3)}"
    ".c4{color:var(--c4)}.c5{color:var(--c5)}\n"
    "footer,.note{color:var(--soft);font-size:.88rem}footer{margin-top:2rem}"
    "</style>\n";

/* The figures of a run at the number of series that the reader is interested in. */
struct entry {
    const json_t *profile;
    const json_t *steps;
    size_t step_count;
    size_t broke;  /* Index of the step at which an objective broke; SIZE_MAX: none did. */
    double held;   /* Most series with which all objectives were kept. */
    double failed; /* Series with which the store broke an objective; INFINITY: it did not. */
    double memory, cores, write_s, query_s; /* NAN: unknown. */
};

/* ---- Reading profiles ---- */

static double number(const json_t *object, const char *key)
{
    const json_t *value = json_object_get(object, key);

    return json_is_number(value) ? json_number_value(value) : NAN;
}

static const char *text(const json_t *object, const char *key)
{
    const char *value = json_string_value(json_object_get(object, key));

    return value == NULL ? "" : value;
}

/* Adds up a figure of all processes. */
static double sum_of(const json_t *step, const char *key)
{
    const json_t *processes = json_object_get(step, "processes");
    double sum = json_array_size(processes) > 0 ? 0 : NAN;

    for (size_t i = 0; i < json_array_size(processes); i++)
        sum += number(json_array_get(processes, i), key);
    return sum;
}

static double memory_gb(const json_t *step)
{
    const double bytes = number(step, "memory_bytes"); /* 0.1.0 did not save it. */

    return (isnan(bytes) ? sum_of(step, "rss_bytes_max") : bytes) / 1e9;
}

static double cores(const json_t *step)
{
    if (json_is_false(json_object_get(step, "filled")))
        return NAN;
    return sum_of(step, "cpu_s") / number(step, "seconds");
}

static double write_s(const json_t *step)
{
    return number(step, "write_p99_s");
}

static double query_s(const json_t *step)
{
    return number(step, "query_p99_s");
}

typedef double figure(const json_t *step);

/* Returns whether the steps that held tell the costs of so many series. Those of a first step that
 * is much larger do not. */
static bool has_costs(const struct entry *e, double series)
{
    return series <= e->held && series >= 0.9 * number(json_array_get(e->steps, 0), "series");
}

/* Returns a figure between two steps, or NAN. */
static double value_at(const struct entry *e, figure *of, double series)
{
    double before_x = 0;
    double before_y = NAN;

    if (!has_costs(e, series))
        return NAN;
    for (size_t i = 0; i < e->step_count; i++) {
        const json_t *step = json_array_get(e->steps, i);
        double x = number(step, "series");
        double y = of(step);

        if (x >= series)
            return isnan(before_y) || x <= before_x
                       ? y
                       : before_y + (y - before_y) * (series - before_x) / (x - before_x);
        before_x = x;
        before_y = y;
    }
    return before_y;
}

/* Returns the largest step that kept all objectives, or NULL. */
static const json_t *last_held(const struct entry *e)
{
    return json_array_get(e->steps, (e->broke == SIZE_MAX ? e->step_count : e->broke) - 1);
}

static enum tide_err read_entry(const json_t *profile, struct entry *out, struct tide_diag *diag)
{
    const json_t *broke = json_object_get(profile, "broke");
    const json_t *step;

    *out = (struct entry){.profile = profile,
                          .steps = json_object_get(profile, "steps"),
                          .broke = SIZE_MAX,
                          .failed = INFINITY};
    if (number(profile, "format") != 1 || !json_is_array(out->steps))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "this is no profile that `tidemark bench --save` wrote");
    out->step_count = json_array_size(out->steps);
    if (out->step_count > PLOT_POINTS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "a profile has more than %d steps",
                             PLOT_POINTS_MAX);
    if (number(broke, "step") >= 0 && number(broke, "step") < (double)out->step_count)
        out->broke = (size_t)number(broke, "step");
    step = json_array_get(out->steps, out->broke);
    /* A step that this tool could not send says nothing about the store. */
    if (json_is_object(step) && !json_is_true(json_object_get(step, "tool_is_limit")))
        out->failed = number(step, "series");
    step = last_held(out);
    out->held = json_is_object(step) ? number(step, "series") : 0;
    return isnan(out->held) ? tide_diag_err(diag, TIDE_ERR_INVALID, "a step has no series")
                            : TIDE_OK;
}

/* ---- What was not tried ---- */

static void put_duration(struct tide_buf *out, double seconds)
{
    char digits[65];

    if (seconds > 0 && seconds < 1e12)
        tide_buf_printf(out, "%.*s", (int)tide_duration_format(llround(seconds * 1000), digits),
                        digits);
}

void tide__report_untried(const json_t *profile, struct tide_buf *out)
{
    const json_t *steps = json_object_get(profile, "steps");
    const json_t *last = json_array_get(steps, json_array_size(steps) - 1);
    const json_t *history = json_object_get(profile, "history");
    struct entry e;

    if (read_entry(profile, &e, NULL) == TIDE_OK && e.held > 0) {
        if (!json_is_true(json_object_get(last_held(&e), "flushed")))
            tide_buf_str(out, "a flush during a step; ");
        if (!(number(last_held(&e), "fill_s") >= 0.9 * BENCH_HEAD_MS / 1000))
            tide_buf_str(out, "three hours of samples in memory (--fill, --reset); ");
        tide_buf_str(out, "incidents (--rollout, --catch-up); ");
    }
    if (last != NULL) {
        tide_buf_str(out, "more than ");
        tide__short_number(out, number(last, "series"));
        tide_buf_str(out, " series; ");
    }
    if (history == NULL) {
        tide_buf_str(out,
                     "a history of days or years, its compaction, and queries over it (--history)");
    } else if (json_array_size(json_object_get(history, "queries")) == 0) {
        tide_buf_str(out, "any query over the history");
    } else {
        tide_buf_str(out, "a history of more than ");
        put_duration(out, number(history, "range_s"));
        tide_buf_str(out, " or ");
        tide__short_number(out, number(history, "series_total"));
        tide_buf_str(out, " series; queries after a restart; writes and queries at the same time");
    }
    if (number(json_object_get(profile, "fleet"), "churn_per_hour") == 0)
        tide_buf_str(out, "; churn");
    tide_buf_str(out, "; other settings of the store, such as for S3 or downsampling.");
}

static void put_untried(struct tide_buf *out, const struct entry *entries, size_t count)
{
    tide_buf_str(out, "<h2>Not tried</h2>\n<ul>\n");
    for (size_t i = 0; i < count; i++) {
        tide_buf_str(out, "<li><span class=name>");
        tide__html_text(out, text(json_object_get(entries[i].profile, "target"), "label"));
        tide_buf_str(out, "</span>: ");
        tide__report_untried(entries[i].profile, out);
        tide_buf_str(out, "</li>\n");
    }
    tide_buf_str(out, "</ul>\n<p class=note>For a Tidemark, <code>tidemark capacity --costs FILE"
                      "</code> estimates other loads from a run.</p>\n");
}

/* ---- The recommendation ---- */

/* Returns how much a run needs in comparison with others: less is better. */
static double cost(const struct entry *e)
{
    return (isnan(e->memory) ? 1 : e->memory) * (isnan(e->cores) ? 1 : fmax(e->cores, 0.01));
}

/* Returns whether some runs held so many series, and the costs of each of these are known. */
static bool can_rank(const struct entry *entries, size_t count, double wanted)
{
    size_t holders = 0, measured = 0;

    for (size_t i = 0; i < count; i++) {
        holders += entries[i].held >= wanted;
        measured += has_costs(&entries[i], wanted);
    }
    return holders > 0 && measured == holders;
}

/* Returns the run that keeps all objectives with the least memory and processor time, or else the
 * one that holds most. */
static size_t find_best(const struct entry *entries, size_t count, double wanted)
{
    const bool is_by_cost = can_rank(entries, count, wanted);
    size_t best = 0;

    while (best + 1 < count && entries[best].step_count == 0)
        best++;
    for (size_t i = best + 1; i < count; i++) {
        if (is_by_cost ? entries[i].held >= wanted && (entries[best].held < wanted ||
                                                       cost(&entries[i]) < cost(&entries[best]))
                       : entries[i].held > entries[best].held)
            best = i;
    }
    return best;
}

static void put_memory(struct tide_buf *out, double gb)
{
    if (isnan(gb))
        tide_buf_str(out, "–");
    else if (gb < 1)
        tide_buf_printf(out, "%.0f MB", gb * 1000);
    else
        tide_buf_printf(out, "%.1f GB", gb);
}

static void put_seconds(struct tide_buf *out, double seconds)
{
    if (isnan(seconds))
        tide_buf_str(out, "–");
    else if (seconds < 1)
        tide_buf_printf(out, seconds < 0.01 ? "%.2g ms" : "%.0f ms", seconds * 1000);
    else
        tide_buf_printf(out, "%.1f s", seconds);
}

static void put_why(struct tide_buf *out, const struct entry *e)
{
    const json_t *broke = json_object_get(e->profile, "broke");

    if (json_is_object(broke))
        tide__html_text(out, text(broke, "why"));
    else
        tide_buf_str(out, "Nothing broke: the run ended there.");
    if (number(json_object_get(e->profile, "check"), "missing") > 0)
        tide_buf_str(out, " <b class=lost>Acknowledged samples are missing.</b>");
}

/* Says how much more another run needs. */
static void put_ratio(struct tide_buf *out, const struct entry *other, const struct entry *best)
{
    const double memory = other->memory / best->memory;
    const double processors = other->cores / best->cores;

    if (isnan(memory) || isnan(processors))
        return;
    tide__html_text(out, text(json_object_get(other->profile, "target"), "label"));
    tide_buf_printf(out, " needs %.2g times the memory and %.2g times the processor time. ", memory,
                    processors);
}

static void put_answer(struct tide_buf *out, const struct entry *entries, size_t count, size_t best,
                       double wanted)
{
    const struct entry *e = &entries[best];
    const char *label = text(json_object_get(e->profile, "target"), "label");
    size_t runs = 0, holders = 0, open = 0; /* Open: neither held so many, nor broke before. */
    const bool is_ranked = can_rank(entries, count, wanted);
    bool tried = false;

    for (size_t i = 0; i < count; i++) {
        runs += entries[i].step_count > 0;
        holders += entries[i].held >= wanted;
        open += entries[i].step_count > 0 && entries[i].held < wanted && entries[i].failed > wanted;
        tried = tried || entries[i].failed == wanted;
    }
    tide_buf_str(out, "<h1>");
    if (runs > 1 && (is_ranked || holders == 1) && open == 0) {
        tide_buf_str(out, "For ");
        tide__short_number(out, wanted);
        tide_buf_str(out, " series, take ");
        tide__html_text(out, label);
    } else {
        if (e->held > 0) {
            tide__html_text(out, label);
            tide_buf_str(out, " holds ");
            tide__short_number(out, e->held);
            tide_buf_str(out, " series");
        } else {
            tide_buf_str(out, "No step kept all objectives");
        }
        if (e->held > 0 && holders == 0 && !tried) {
            tide_buf_str(out, "; ");
            tide__short_number(out, wanted);
            tide_buf_str(out, " were not tried");
        }
    }
    tide_buf_str(out, "</h1>\n<p class=answer>");
    if (is_ranked) {
        tide_buf_str(out,
                     holders > 1 ? "Of those that kept all objectives, it needs least: "
                     : runs > 1 && open == 0
                         ? "It is the only one that kept all objectives with so many. It needs "
                         : "It needs ");
        put_memory(out, e->memory);
        tide_buf_printf(out, " of memory and %.2g processors for ", e->cores);
        tide__short_number(out, wanted);
        tide_buf_str(out, " series. ");
    }
    if (runs == 1)
        put_why(out, e);
    for (size_t i = 0; is_ranked && i < count; i++)
        if (i != best && entries[i].held >= wanted)
            put_ratio(out, &entries[i], e);
    tide_buf_str(out, "</p>\n");
}

/* Warns if steps were measured while other programs used the machine. */
static void put_warning(struct tide_buf *out, const struct entry *entries, size_t count)
{
    size_t disturbed = 0;
    size_t steps = 0;

    for (size_t i = 0; i < count; i++)
        for (size_t k = 0; k < entries[i].step_count; k++, steps++)
            disturbed +=
                json_is_true(json_object_get(json_array_get(entries[i].steps, k), "disturbed"));
    if (disturbed > 0)
        tide_buf_printf(out,
                        "<p class=lost>Other programs used this machine during %zu of %zu steps. "
                        "Repeat the runs on a quiet machine before you decide.</p>\n",
                        disturbed, steps);
}

/* ---- The table ---- */

static void put_row(struct tide_buf *out, const struct entry *e, uint32_t color, bool best,
                    double wanted, double most)
{
    const json_t *target = json_object_get(e->profile, "target");

    tide_buf_printf(out, "<tr%s><td><span class='dot c%u'></span><span class=name>",
                    best ? " class=best" : "", color);
    tide__html_text(out, text(target, "label"));
    tide_buf_str(out, "</span><br><span class=note>");
    tide__html_text(out, text(target, "name"));
    tide_buf_byte(out, ' ');
    tide__html_text(out, text(target, "version"));
    tide_buf_str(out, "</span></td><td>");
    if (e->held > 0) {
        tide__short_number(out, e->held);
        if (isinf(e->failed))
            tide_buf_str(out, " or more");
    } else {
        tide_buf_str(out, "–");
    }
    tide_buf_printf(out, "<span class='bar c%u' style='width:%.0f%%'></span></td>", color,
                    fmax(2, 100 * e->held / fmax(most, 1)));
    if (e->held < wanted && e->failed <= wanted) {
        tide_buf_str(out, "<td colspan=4 class=none>");
        tide_buf_str(out, e->failed < wanted ? "not tried; an objective broke at "
                                             : "an objective broke at ");
        tide__short_number(out, e->failed);
        tide_buf_str(out, "</td>");
    } else if (e->held < wanted) {
        tide_buf_str(out, "<td colspan=4>not tried</td>");
    } else if (!has_costs(e, wanted)) {
        tide_buf_str(out, "<td colspan=4>not measured; the first step was larger</td>");
    } else {
        tide_buf_str(out, "<td>");
        put_memory(out, e->memory);
        if (isnan(e->cores))
            tide_buf_str(out, "</td><td>–</td><td>");
        else
            tide_buf_printf(out, "</td><td>%.2g</td><td>", e->cores);
        put_seconds(out, e->write_s);
        tide_buf_str(out, "</td><td>");
        put_seconds(out, e->query_s);
        tide_buf_str(out, "</td>");
    }
    tide_buf_str(out, "<td class=why>");
    put_why(out, e);
    tide_buf_str(out, "</td></tr>\n");
}

static void put_table(struct tide_buf *out, const struct entry *entries, size_t count, size_t best,
                      double wanted)
{
    double most = 0;

    for (size_t i = 0; i < count; i++)
        most = fmax(most, entries[i].held);
    tide_buf_str(out,
                 "<div class=wide><table><tr><th rowspan=2>Store</th>"
                 "<th rowspan=2 class=held>Series it holds</th><th colspan=4 class=group>With ");
    tide__short_number(out, wanted);
    tide_buf_str(out, " series</th><th rowspan=2 class=why>What ended the run</th></tr>\n"
                      "<tr><th>Memory</th><th>Processors</th><th>Writes*</th><th>Queries*</th>"
                      "</tr>\n");
    for (size_t i = 0; i < count; i++) /* Runs with --overload or --history have no steps. */
        if (entries[i].step_count > 0)
            put_row(out, &entries[i], (uint32_t)(i % 6), i == best && count > 1, wanted, most);
    tide_buf_str(out, "</table></div>\n<p class=note>* 99 of 100 are faster.</p>\n");
}

/* ---- Plots ---- */

static void put_plot(struct tide_buf *out, const struct entry *entries, size_t count, double wanted,
                     const char *title, const char *unit, figure *of, const char *objective)
{
    struct plot_line *lines = tide_mem_array(count, sizeof(*lines));
    struct plot plot = {
        .title = title, .unit = unit, .lines = lines, .line_count = count, .wanted = wanted};

    if (lines == NULL) {
        out->failed = true;
        return;
    }
    for (size_t i = 0; i < count; i++) {
        const struct entry *e = &entries[i];
        double limit =
            objective == NULL ? NAN : number(json_object_get(e->profile, "objectives"), objective);

        plot.limit = fmax(plot.limit, limit); /* fmax() ignores NAN. */
        lines[i].label = text(json_object_get(e->profile, "target"), "label");
        lines[i].color = (uint32_t)(i % 6);
        lines[i].count = e->step_count;
        lines[i].bad = e->broke;
        for (size_t k = 0; k < e->step_count; k++) {
            const json_t *step = json_array_get(e->steps, k);

            lines[i].x[k] = number(step, "series");
            lines[i].y[k] = of(step);
            plot.x_max = fmax(plot.x_max, lines[i].x[k]);
        }
    }
    tide__plot_draw(&plot, out);
    tide_mem_free(lines);
}

static void put_plots(struct tide_buf *out, const struct entry *entries, size_t count,
                      double wanted)
{
    tide_buf_str(out, "<h2>How they got there</h2>\n<p class=note>Each point is a step of the run; "
                      "a cross is one at which an objective broke.");
    for (size_t i = 0; i < count; i++) {
        if (entries[i].step_count == 0)
            continue;
        tide_buf_printf(out, " &ensp;<span class='dot c%zu'></span>", i % 6);
        tide__html_text(out, text(json_object_get(entries[i].profile, "target"), "label"));
    }
    tide_buf_str(out, "</p>\n<div class=plots>\n");
    put_plot(out, entries, count, wanted, "Memory", "GB", memory_gb, NULL);
    put_plot(out, entries, count, wanted, "Processors in use", "", cores, NULL);
    put_plot(out, entries, count, wanted, "Slowest 1 % of writes", "s", write_s, "write_p99_s");
    put_plot(out, entries, count, wanted, "Slowest 1 % of queries", "s", query_s, "query_p99_s");
    tide_buf_str(out, "</div>\n");
}

/* ---- Spread and incidents ---- */

static void put_range(struct tide_buf *out, const json_t *step, const char *key, const char *name,
                      double scale, const char *unit)
{
    const json_t *range = json_object_get(json_object_get(step, "spread"), key);

    if (range != NULL)
        tide_buf_printf(out, "; %s %.3g to %.3g%s", name,
                        json_number_value(json_array_get(range, 0)) * scale,
                        json_number_value(json_array_get(range, 1)) * scale, unit);
}

void tide__report_spread(const json_t *profile, struct tide_buf *out)
{
    const json_t *step;
    struct entry e;

    if (read_entry(profile, &e, NULL) != TIDE_OK || !json_object_get(last_held(&e), "spread"))
        return;
    step = last_held(&e);
    if (isfinite(e.failed)) {
        tide_buf_str(out, "The limit is between ");
        tide__short_number(out, e.held);
        tide_buf_str(out, " and ");
        tide__short_number(out, e.failed);
        tide_buf_str(out, " series. ");
    }
    tide_buf_printf(out, "In the %.0f s of the last step that held, %.0f answers were checked",
                    number(step, "seconds"), number(step, "checked_answers"));
    if (number(step, "empty_results") > 0)
        tide_buf_printf(out, "; %.0f of %.0f queries had no result", number(step, "empty_results"),
                        number(step, "queries"));
    put_range(out, step, "write_p99_s", "the p99 of writes was", 1, " s");
    put_range(out, step, "query_p99_s", "the p99 of queries", 1, " s");
    put_range(out, step, "memory_bytes", "memory", 1e-9, " GB");
    put_range(out, step, "cores", "processors", 1, "");
    tide_buf_byte(out, '.');
}

void tide__report_incident(const json_t *incident, struct tide_buf *out)
{
    tide_buf_printf(out, "After a %s of ", text(incident, "kind"));
    put_duration(out, number(incident, "duration_s"));
    tide_buf_str(out, " with ");
    tide__short_number(out, number(incident, "series"));
    if (isnan(number(incident, "recovered_s")))
        tide_buf_printf(out, " series, it did not recover: %s", text(incident, "why"));
    else
        tide_buf_printf(out, " series, recovery took %.1f s.", number(incident, "recovered_s"));
    tide_buf_printf(
        out,
        " Objectives were broken for %.1f s, %.0f writes were retried, and the p99 of queries was ",
        number(incident, "broken_s"), number(incident, "retries"));
    put_seconds(out, number(incident, "query_p99_s"));
    tide_buf_str(out, ". Memory was ");
    put_memory(out, number(incident, "memory_bytes_before") / 1e9);
    tide_buf_str(out, " before, and at most ");
    put_memory(out, number(incident, "memory_bytes") / 1e9);
    tide_buf_byte(out, '.');
}

static void put_details(struct tide_buf *out, const json_t *profile)
{
    const json_t *incidents = json_object_get(profile, "incidents");
    struct tide_buf plain = {0};

    tide__report_spread(profile, &plain);
    for (size_t i = 0; i < json_array_size(incidents); i++) {
        tide__report_incident(json_array_get(incidents, i), &plain);
        tide_buf_byte(&plain, ' ');
    }
    if (incidents != NULL && number(json_object_get(profile, "check"), "missing") > 0)
        tide_buf_str(&plain, "Acknowledged samples are missing.");
    tide_buf_byte(&plain, '\0');
    if (plain.failed) {
        out->failed = true;
    } else if (plain.len > 1) {
        tide_buf_str(out, "<p><span class=name>");
        tide__html_text(out, text(json_object_get(profile, "target"), "label"));
        tide_buf_str(out, "</span>: ");
        tide__html_text(out, (const char *)plain.ptr);
        tide_buf_str(out, "</p>\n");
    }
    tide_buf_deinit(&plain);
}

/* ---- Overload ---- */

static void put_overload(struct tide_buf *out, const struct entry *entries, size_t count)
{
    bool begun = false;

    for (size_t i = 0; i < count; i++) {
        const json_t *o = json_object_get(entries[i].profile, "overload");
        const json_t *memory = json_object_get(o, "rss_bytes_max");
        const double recovered_s = number(o, "recovered_s");

        if (!json_is_object(o))
            continue;
        if (!begun)
            tide_buf_str(out, "<h2>With twice the load that it can take</h2><div class=wide>"
                              "<table><tr><th>Store</th><th>Samples/s it can take</th>"
                              "<th>Took under pressure</th><th>Memory, first half</th>"
                              "<th>second half</th><th>Recovered after</th>"
                              "<th>Acknowledged samples missing</th></tr>\n");
        begun = true;
        tide_buf_str(out, "<tr><td class=name>");
        tide__html_text(out, text(json_object_get(entries[i].profile, "target"), "label"));
        tide_buf_str(out, "</td><td>");
        tide__short_number(out, number(o, "capacity_samples_per_s"));
        tide_buf_str(out, "</td><td>");
        tide__short_number(out, number(o, "taken_samples_per_s"));
        for (size_t half = 0; half < 2; half++) {
            tide_buf_str(out, "</td><td>");
            put_memory(out, json_number_value(json_array_get(memory, half)) / 1e9);
        }
        tide_buf_str(out, "</td><td>");
        if (isnan(recovered_s))
            tide_buf_str(out, "did not");
        else
            tide_buf_printf(out, "%.0f s", recovered_s);
        tide_buf_printf(out, "</td><td>%.0f of %.0f</td></tr>\n",
                        number(json_object_get(entries[i].profile, "check"), "missing"),
                        number(json_object_get(entries[i].profile, "check"), "acknowledged"));
    }
    if (begun)
        tide_buf_str(out, "</table></div>\n");
}

/* ---- History ---- */

static void put_long_query(struct tide_buf *out, const json_t *query)
{
    tide_buf_str(out, "<tr><td>");
    tide__html_text(out, text(query, "name"));
    if (isnan(number(query, "first_s"))) {
        tide_buf_str(out, "</td><td colspan=2 class='why none'>Failed. ");
        tide__html_text(out, text(query, "failure"));
    } else {
        tide_buf_str(out, "</td><td>");
        put_seconds(out, number(query, "first_s"));
        tide_buf_str(out, "</td><td>");
        put_seconds(out, number(query, "repeated_s"));
    }
    tide_buf_str(out, "</td></tr>\n");
}

/* Says what writing and keeping a history took. */
static void put_history_costs(struct tide_buf *out, const json_t *profile)
{
    const json_t *history = json_object_get(profile, "history");
    const double missing = number(json_object_get(profile, "check"), "missing");
    const struct {
        const char *what;
        double bytes;
    } sizes[] = {{"Blocks after compaction", number(history, "blocks_bytes")},
                 {"Disk", sum_of(history, "disk_bytes")},
                 {"Memory while writing", sum_of(history, "rss_bytes_max")},
                 {"Memory during queries", number(history, "queries_rss_bytes_max")}};

    tide_buf_str(out, " The store acknowledged ");
    tide__short_number(out, number(history, "samples"));
    tide_buf_str(out, " samples in ");
    put_seconds(out, number(history, "write_s"));
    tide_buf_byte(out, '.');
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++)
        if (sizes[i].bytes > 0) {
            tide_buf_printf(out, " %s: ", sizes[i].what);
            put_memory(out, sizes[i].bytes / 1e9);
            tide_buf_byte(out, '.');
        }
    if (json_object_get(history, "failure") != NULL) {
        tide_buf_str(out, " <span class=lost>It refused the rest: ");
        tide__html_text(out, text(history, "failure"));
        tide_buf_str(out, "</span>");
    } else if (missing > 0) {
        tide_buf_str(out, " <b class=lost>Acknowledged samples are missing.</b>");
    } else if (isnan(missing)) {
        tide_buf_str(out, " Its samples were not counted.");
    }
}

static void put_history(struct tide_buf *out, const json_t *profile)
{
    const json_t *history = json_object_get(profile, "history");
    const json_t *queries = json_object_get(history, "queries");

    if (!json_is_object(history))
        return;
    tide_buf_str(out, "<h2>");
    tide__html_text(out, text(json_object_get(profile, "target"), "label"));
    tide_buf_str(out, " with a history of ");
    put_duration(out, number(history, "range_s"));
    tide_buf_str(out, "</h2>\n<p>The history has ");
    tide__short_number(out, number(history, "series_total"));
    tide_buf_str(out, " series, ");
    tide__short_number(out, number(history, "series"));
    tide_buf_str(out, " at one time, with a sample every ");
    put_duration(out, number(history, "interval_s"));
    tide_buf_byte(out, '.');
    put_history_costs(out, profile);
    tide_buf_str(out, "</p>\n");
    if (json_array_size(queries) == 0)
        return;
    tide_buf_str(out, "<div class=wide><table><tr><th>Query over all of it</th><th>First</th>"
                      "<th>Repeated</th></tr>\n");
    for (size_t i = 0; i < json_array_size(queries); i++)
        put_long_query(out, json_array_get(queries, i));
    tide_buf_str(out, "</table></div>\n");
}

/* ---- The page ---- */

static void put_footer(struct tide_buf *out, const struct entry *e)
{
    const json_t *machine = json_object_get(e->profile, "machine");
    const json_t *fleet = json_object_get(e->profile, "fleet");
    const json_t *step = json_array_get(e->steps, 0);

    tide_buf_printf(out, "<footer>Measured with <code>tidemark bench</code> on %.0f × ",
                    number(machine, "cores"));
    tide__html_text(out, text(machine, "processor"));
    tide_buf_printf(out, " with %.0f GB of memory, ", number(machine, "memory_bytes") / 1e9);
    tide__html_text(out, text(e->profile, "made"));
    if (json_is_object(step))
        tide_buf_printf(out, "; each series had a sample every %g s", number(step, "interval_s"));
    tide_buf_str(out, "; workload: ");
    tide__html_text(out, text(fleet, "kind"));
    tide_buf_str(out, ". Runs compare only if they were made on the same machine with the same "
                      "settings.</footer>\n");
}

enum tide_err tide__report_write(const json_t *profiles, double wanted, struct tide_buf *out,
                                 struct tide_diag *diag)
{
    struct entry entries[RUNS_MAX];
    const size_t count = json_array_size(profiles);
    bool has_steps = false;
    size_t best;

    if (count == 0 || count > RUNS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "a report is about 1 to %d runs", RUNS_MAX);
    for (size_t i = 0; i < count; i++) {
        enum tide_err err = read_entry(json_array_get(profiles, i), &entries[i], diag);

        if (err != TIDE_OK)
            return err;
        has_steps = has_steps || entries[i].step_count > 0;
    }
    if (wanted <= 0)
        for (size_t i = 0; i < count; i++)
            wanted = fmax(wanted, entries[i].held);
    if (wanted <= 0) /* All broke at their first step. */
        wanted = fmax(
            1, number(json_array_get(entries[find_best(entries, count, 1)].steps, 0), "series"));
    for (size_t i = 0; i < count; i++) {
        entries[i].memory = value_at(&entries[i], memory_gb, wanted);
        entries[i].cores = value_at(&entries[i], cores, wanted);
        entries[i].write_s = value_at(&entries[i], write_s, wanted);
        entries[i].query_s = value_at(&entries[i], query_s, wanted);
    }
    best = find_best(entries, count, wanted);
    tide_buf_str(out, "<!doctype html>\n<html lang=en><meta charset=utf-8>"
                      "<meta name=viewport content='width=device-width,initial-scale=1'>"
                      "<title>Tidemark load test report</title>\n");
    tide_buf_str(out, style);
    if (has_steps) {
        put_answer(out, entries, count, best, wanted);
        put_warning(out, entries, count);
        put_table(out, entries, count, best, wanted);
        put_plots(out, entries, count, wanted);
    }
    for (size_t i = 0; i < count; i++)
        put_details(out, entries[i].profile);
    for (size_t i = 0; i < count; i++)
        put_history(out, entries[i].profile);
    put_overload(out, entries, count);
    put_untried(out, entries, count);
    put_footer(out, &entries[0]);
    tide_buf_str(out, "</html>\n");
    return tide_buf_ok(out);
}

int tide__bench_report(int argc, char **argv)
{
    uint32_t wanted = 0;
    const struct tide_option_row rows[] = {
        {"--series N", TIDE_OPTION_COUNT, &wanted, "The number of series that you plan to store."},
    };
    struct tide_diag diag = {{0}};
    struct tide_buf page = {0};
    json_t *profiles;
    int file_count = 0;
    enum tide_err err;

    err = tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, &file_count, &diag);
    if (err != TIDE_OK || file_count == 0)
        return tide_options_failure("bench report",
                                    err != TIDE_OK ? diag.text : "name files with profiles");
    profiles = json_array();
    for (int i = 1; err == TIDE_OK && i <= file_count; i++) {
        json_error_t fault;
        json_t *profile = json_load_file(argv[i], 0, &fault);

        if (profile == NULL)
            err = tide_diag_err(&diag, TIDE_ERR_INVALID, "%s, line %d: %s", argv[i], fault.line,
                                fault.text);
        else
            json_array_append_new(profiles, profile);
    }
    if (err == TIDE_OK)
        err = tide__report_write(profiles, wanted, &page, &diag);
    if (err == TIDE_OK && fwrite(page.ptr, 1, page.len, stdout) != page.len)
        err = TIDE_ERR_IO;
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark bench report: %s\n",
                diag.text[0] == '\0' ? tide_err_text(err) : diag.text);
    tide_buf_deinit(&page);
    json_decref(profiles);
    return err == TIDE_OK ? 0 : 1;
}

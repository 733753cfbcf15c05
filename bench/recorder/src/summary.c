/* Describes a recording: what it stands for, job by job, and what it lacks. */
#include "recorder_private.h"

#include "tide/base/mem.h"
#include "tide/codec/json.h"

#include <math.h>

/* The text names the largest jobs. The JSON has all. */
#define PRINTED_JOBS_MAX 15
#define JOB_NAME_WIDTH 32

/* Sums over targets. All but the recorded numbers are weighted, so they describe the source. */
struct totals {
    double recorded_targets, recorded_series, recorded_samples;
    double series, histogram_series, samples_per_s, replaced_series_per_hour;
};

struct job_totals {
    struct tide_map_node node; /* The key is the name of the job. */
    struct totals totals;
};

struct summary {
    struct totals all;
    size_t kind_count;
    struct tide_map jobs;
    struct job_totals **largest_first;
};

static void add_target(struct totals *totals, const struct tide_recorded_target *target)
{
    const double series = target->weight * target->series_count;

    totals->recorded_targets++;
    totals->recorded_series += target->series_count;
    totals->series += series;
    totals->samples_per_s += series * 1000 / (double)target->interval_ms;
    totals->replaced_series_per_hour += series * target->churn_per_hour;
    for (uint32_t i = 0; i < target->series_count; i++) {
        totals->recorded_samples += target->series[i].sample_count;
        if (target->series[i].histograms != NULL)
            totals->histogram_series += target->weight;
    }
}

static int compare_jobs(const void *left, const void *right)
{
    const struct job_totals *a = *(struct job_totals *const *)left;
    const struct job_totals *b = *(struct job_totals *const *)right;

    if (a->totals.series != b->totals.series)
        return a->totals.series > b->totals.series ? -1 : 1;
    return tide_slice_cmp(a->node.key, b->node.key);
}

/* Returns false if there is no memory. The caller frees the summary in any case. */
static bool summarize(const struct tide_recording *recording, struct summary *out)
{
    size_t count = 0;

    for (size_t i = 0; i < recording->target_count; i++) {
        const struct tide_recorded_target *target = &recording->targets[i];
        struct job_totals *job = tide_map_get(&out->jobs, target->job);

        if (job == NULL)
            job = tide_map_add(&out->jobs, target->job, sizeof(*job));
        if (job == NULL)
            return false;
        add_target(&job->totals, target);
        add_target(&out->all, target);
        if (target->kind >= out->kind_count)
            out->kind_count = (size_t)target->kind + 1;
    }
    out->largest_first = tide_mem_array(out->jobs.count, sizeof(struct job_totals *));
    if (out->largest_first == NULL)
        return false;
    TIDE_MAP_EACH (struct job_totals, job, &out->jobs) {
        out->largest_first[count++] = job;
    }
    tide_sort(out->largest_first, count, sizeof(struct job_totals *), compare_jobs);
    return true;
}

static void summary_deinit(struct summary *summary)
{
    tide_mem_free(summary->largest_first);
    tide_map_clear(&summary->jobs, tide_mem_free);
}

/* Appends a text of the recording without control characters, which could command a terminal. */
static void write_printable(struct tide_buf *out, struct tide_slice text)
{
    for (size_t i = 0; i < text.len; i++)
        tide_buf_byte(out, text.ptr[i] < ' ' || text.ptr[i] == 0x7f ? ' ' : text.ptr[i]);
}

/* Rounds down, so that 100 % means all. */
static double percent(double part, double whole)
{
    return floor(part * 1000 / whole) / 10;
}

static void write_jobs(const struct tide_recording *recording, const struct summary *summary,
                       struct tide_buf *out)
{
    tide_buf_printf(out, "\n%-*s %10s %10s %10s %10s\n", JOB_NAME_WIDTH, "job", "series",
                    "recorded", "samples/s", "churn/h");
    for (size_t i = 0; i < summary->jobs.count && i < PRINTED_JOBS_MAX; i++) {
        const struct job_totals *job = summary->largest_first[i];
        const struct totals *totals = &job->totals;
        const struct tide_slice name = job->node.key.len > 0
                                           ? tide_slice_cut_utf8(job->node.key, JOB_NAME_WIDTH)
                                           : TIDE_SLICE("(none)");

        write_printable(out, name);
        tide_buf_printf(out, "%*s %10.0f %10.0f %10.1f ", JOB_NAME_WIDTH - (int)name.len, "",
                        totals->series, totals->recorded_series, totals->samples_per_s);
        if (recording->has_churn)
            tide_buf_printf(out, "%8.1f %%\n",
                            100 * totals->replaced_series_per_hour / totals->series);
        else
            tide_buf_printf(out, "%10s\n", "unknown");
    }
    if (summary->jobs.count > PRINTED_JOBS_MAX)
        tide_buf_printf(out, "and %zu smaller jobs\n", summary->jobs.count - PRINTED_JOBS_MAX);
    tide_buf_byte(out, '\n');
}

static void write_series(const struct tide_recording *recording, const struct summary *summary,
                         struct tide_buf *out)
{
    const struct totals *all = &summary->all;

    tide_buf_printf(out, "Recorded %.0f series with %.0f samples, of %zu kinds of targets, from ",
                    all->recorded_series, all->recorded_samples, summary->kind_count);
    write_printable(out, recording->source);
    tide_buf_str(out, ".\n");
    write_jobs(recording, summary, out);
    if (recording->source_series > 0)
        tide_buf_printf(
            out, "Series:  they stand for %.0f of %.0f active series (%g %%).\n",
            (double)recording->covered_series, (double)recording->source_series,
            percent((double)recording->covered_series, (double)recording->source_series));
    tide_buf_str(out,
                 recording->sender_count == 2
                     ? "Senders: a pair, which sends each sample twice. If not, use --senders 1.\n"
                     : "Senders: one. If a pair sends each sample twice, use --senders 2.\n");
    if (recording->source_queries > 0)
        tide_buf_printf(out, "Queries: %zu of %.0f (%g %%).\n", recording->query_count,
                        (double)recording->source_queries,
                        percent((double)recording->query_count, (double)recording->source_queries));
    else
        tide_buf_str(out, "Queries: none.\n");
}

static void write_signals(const struct tide_recording *recording, struct tide_buf *out)
{
    const struct tide_recorded_spans *spans = &recording->spans;

    for (size_t i = 0; i < recording->log_count; i++) {
        const struct tide_recorded_log *log = &recording->logs[i];

        tide_buf_printf(out, "Lines:   %.0f of %.*s, which grows by %.6g MB a day.\n",
                        (double)log->line_count, TIDE_SLICE_ARGS(log->name),
                        log->bytes_per_s * 86400 / 1e6);
    }
    if (spans->span_count > 0)
        tide_buf_printf(out, "Spans:   %.0f in %zu requests, at %.6g a second.\n",
                        (double)spans->span_count, spans->request_count, spans->per_s);
}

void tide__summary_text(const struct tide_recording *recording, struct tide_buf *out)
{
    struct summary summary = {.kind_count = 0};

    if (!summarize(recording, &summary))
        out->failed = true;
    else if (recording->target_count > 0)
        write_series(recording, &summary, out);
    summary_deinit(&summary);
    write_signals(recording, out);
    if (recording->omission_count > 0)
        tide_buf_str(out, "\nLeft out:\n");
    for (size_t i = 0; i < recording->omission_count; i++) {
        tide_buf_str(out, "- ");
        write_printable(out, recording->omissions[i].what);
        tide_buf_str(out, ": ");
        write_printable(out, recording->omissions[i].reason);
        tide_buf_byte(out, '\n');
    }
    tide_buf_str(out, "\nThe file holds real data. Protect it like its source.\n");
}

static void write_totals(struct tide_json *json, const struct tide_recording *recording,
                         const struct totals *totals)
{
    tide_json_field_number(json, "recorded_targets", totals->recorded_targets);
    tide_json_field_number(json, "recorded_series", totals->recorded_series);
    tide_json_field_number(json, "recorded_samples", totals->recorded_samples);
    tide_json_field_number(json, "series", round(totals->series));
    tide_json_field_number(json, "native_histogram_series", round(totals->histogram_series));
    tide_json_field_number(json, "samples_per_s", totals->samples_per_s);
    tide_json_field_number(json, "churn_per_hour",
                           recording->has_churn ? totals->replaced_series_per_hour / totals->series
                                                : NAN);
}

static void write_json(struct tide_json *json, const struct tide_recording *recording,
                       const struct summary *summary)
{
    tide_json_field_string(json, "source", recording->source);
    tide_json_field_i64(json, "start_ms", recording->start_ms);
    tide_json_field_i64(json, "end_ms", recording->end_ms);
    tide_json_field_u64(json, "tenants", recording->tenant_count);
    tide_json_field_u64(json, "senders", recording->sender_count);
    tide_json_field_u64(json, "kinds", summary->kind_count);
    tide_json_field_u64(json, "source_series", recording->source_series);
    tide_json_field_u64(json, "covered_series", recording->covered_series);
    tide_json_field_u64(json, "source_queries", recording->source_queries);
    tide_json_field_u64(json, "queries", recording->query_count);
    write_totals(json, recording, &summary->all);
    tide_json_field_array(json, "jobs");
    for (size_t i = 0; i < summary->jobs.count; i++) {
        tide_json_object_begin(json);
        tide_json_field_string(json, "job", summary->largest_first[i]->node.key);
        write_totals(json, recording, &summary->largest_first[i]->totals);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
    tide_json_field_array(json, "logs");
    for (size_t i = 0; i < recording->log_count; i++) {
        tide_json_object_begin(json);
        tide_json_field_string(json, "name", recording->logs[i].name);
        tide_json_field_u64(json, "lines", recording->logs[i].line_count);
        tide_json_field_number(json, "bytes_per_s", recording->logs[i].bytes_per_s);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
    tide_json_field_u64(json, "spans", recording->spans.span_count);
    tide_json_field_number(json, "spans_per_s", recording->spans.per_s);
    tide_json_field_array(json, "left_out");
    for (size_t i = 0; i < recording->omission_count; i++) {
        tide_json_object_begin(json);
        tide_json_field_string(json, "what", recording->omissions[i].what);
        tide_json_field_string(json, "reason", recording->omissions[i].reason);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
}

void tide__summary_json(const struct tide_recording *recording, struct tide_buf *out)
{
    struct summary summary = {.kind_count = 0};
    struct tide_json json = tide_json(out);

    tide_json_object_begin(&json);
    if (summarize(recording, &summary))
        write_json(&json, recording, &summary);
    else
        out->failed = true;
    tide_json_object_end(&json);
    tide_buf_byte(out, '\n');
    summary_deinit(&summary);
}

void tide__summary_list(const struct tide_recording *recording, struct tide_buf *out)
{
    for (size_t t = 0; t < recording->target_count; t++) {
        const struct tide_recorded_target *target = &recording->targets[t];

        for (uint32_t s = 0; s < target->series_count; s++) {
            tide_labels_print(target->series[s].labels, out);
            tide_buf_printf(out, " %g\n", target->weight);
        }
    }
    for (size_t i = 0; i < recording->query_count; i++) {
        tide_buf_str(out, "# ");
        write_printable(out, recording->queries[i].origin);
        tide_buf_str(out, ": ");
        write_printable(out, recording->queries[i].text);
        tide_buf_byte(out, '\n');
    }
}

/* The statistics of a query, with the keys of Prometheus and more. */
#include "querier_private.h"

/* The size of a float with its time. Prometheus measures the memory of a query in these. */
#define SAMPLE_BYTES 16

static void write_seconds(struct tide_json *json, const char *key, int64_t ns)
{
    tide_json_field_number(json, key, (double)ns / 1e9);
}

static void write_timings(struct tide_json *json, const struct tide_engine_stats *stats,
                          int64_t queue_ns, int64_t eval_ns)
{
    tide_json_field_object(json, "timings");
    write_seconds(json, "evalTotalTime", eval_ns);
    write_seconds(json, "resultSortTime", 0); /* The evaluation sorts. */
    write_seconds(json, "queryPreparationTime", stats->prepare_ns);
    write_seconds(json, "innerEvalTime", stats->eval_ns);
    write_seconds(json, "execQueueTime", queue_ns);
    write_seconds(json, "execTotalTime", queue_ns + eval_ns);
    tide_json_object_end(json);
}

static void write_steps(struct tide_json *json, const struct tide_engine_params *params,
                        const struct tide_engine_stats *stats)
{
    tide_json_field_array(json, "totalQueryableSamplesPerStep");
    for (uint64_t s = 0; s < stats->steps; s++) {
        tide_json_array_begin(json);
        tide_json_timestamp(json, params->start_ms + (int64_t)s * params->step_ms);
        tide_json_u64(json, stats->loaded_steps[s]);
        tide_json_array_end(json);
    }
    tide_json_array_end(json);
}

/* Writes what was evaluated elsewhere, and at last what was evaluated here. */
static void write_parts(struct tide_json *json, const struct tide_engine_stats *stats)
{
    uint64_t samples = stats->samples;

    tide_json_field_array(json, "subexpressions");
    for (size_t i = 0; i <= stats->pushdown_count; i++) {
        const struct tide_pushdown_stats *part =
            i < stats->pushdown_count ? &stats->pushdowns[i] : NULL;

        tide_json_object_begin(json);
        tide_json_field_str(json, "evaluatedBy", part == NULL ? "querier" : "ingesters");
        if (part != NULL) {
            tide_json_field_string(json, "query", part->expr);
            tide_json_field_u64(json, "bytesReceived", part->bytes);
            samples -= part->samples < samples ? part->samples : samples;
        }
        tide_json_field_u64(json, "samplesRead", part == NULL ? samples : part->samples);
        write_seconds(json, "evalTime", part == NULL ? stats->eval_ns : part->eval_ns);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
}

bool tide__stats_wanted(const struct call *call)
{
    struct tide_slice wanted;

    return tide_http_param(call->x, "stats", &wanted) && wanted.len > 0;
}

bool tide__stats_all(const struct call *call)
{
    struct tide_slice wanted;

    return tide_http_param(call->x, "stats", &wanted) && tide_slice_eq(wanted, TIDE_SLICE("all"));
}

void tide__write_stats(struct response *response, const struct tide_engine_params *params,
                       const struct tide_engine_stats *stats, int64_t queue_ns, int64_t eval_ns)
{
    struct tide_json *json = &response->json;

    tide_json_field_object(json, "stats");
    write_timings(json, stats, queue_ns, eval_ns);
    tide_json_field_object(json, "samples");
    if (params->wants_node_stats)
        write_steps(json, params, stats);
    tide_json_field_u64(json, "totalQueryableSamples", stats->loaded);
    tide_json_field_u64(json, "peakSamples", stats->memory_peak_bytes / SAMPLE_BYTES);
    tide_json_field_u64(json, "seriesRead", stats->series);
    tide_json_field_u64(json, "samplesRead", stats->samples);
    if (params->wants_node_stats)
        tide_json_field_u64(json, "bytesRead", stats->bytes);
    tide_json_field_u64(json, "peakMemoryBytes", stats->memory_peak_bytes);
    tide_json_object_end(json);
    write_parts(json, stats);
    if (params->wants_node_stats) {
        tide_json_key_str(json, "tree");
        tide__write_tree(response, stats->root, NULL, stats->nodes);
    }
    tide_json_object_end(json);
}

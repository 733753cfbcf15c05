/* /api/v1/status/ha_pairs: the pairs of senders that are stored without HA deduplication, and what
 * to set. The web pages and `tidemark doctor` show its messages.
 *
 * The settings in use are those of the distributors, which a querier does not know. So a message
 * names all settings that are needed, and is also right if only the cluster label is wrong. */
#include "querier_private.h"

#include "tide/model/ha_pairs.h"

#include <stdio.h>

#define QUERY "up[5m]"
/* Limits the name of a label in a message, so that the whole message fits. */
#define NAME_BYTES_MAX 60u
#define MESSAGE_BYTES 400u

static void write_pair(struct tide_json *json, size_t target_count, struct tide_slice replica_label,
                       const char *message)
{
    tide_json_object_begin(json);
    tide_json_field_u64(json, "targets", target_count);
    tide_json_field_string(json, "replicaLabel", replica_label);
    tide_json_field_str(json, "message", message);
    tide_json_object_end(json);
}

static void write_labeled_pair(struct tide_json *json, const struct tide_labeled_pair *pair)
{
    const struct tide_slice name = tide_slice_cut_utf8(pair->replica_label, NAME_BYTES_MAX);
    char message[MESSAGE_BYTES];
    const bool has_cluster = pair->cluster_label.len > 0;

    (void)snprintf(message, sizeof(message),
                   "Both replicas of a pair of senders are stored, so sums count twice. In "
                   "Tidemark, set ha.replica_label to %.*s, and %s%.*s.",
                   TIDE_SLICE_ARGS(name),
                   has_cluster ? "ha.cluster_label to " : "leave ha.cluster_label empty",
                   TIDE_SLICE_ARGS(pair->cluster_label));
    write_pair(json, pair->target_count, pair->replica_label, message);
}

static void write_interleaved_pair(struct tide_json *json, size_t target_count)
{
    write_pair(
        json, target_count, TIDE_SLICE(""),
        "Two senders write the same series, so their scrapes are mixed and stored twice. Give "
        "each sender its own value of the external label in ha.replica_label, which is "
        "__replica__ by default, and leave ha.cluster_label empty.");
}

/* Returns the series of a result in an arena, or NULL if it is full. The labels are borrowed. */
static const struct tide_up_series *up_series_of(const struct tide_engine_result *result,
                                                 struct tide_arena *arena)
{
    struct tide_up_series *series =
        tide_arena_new_array(arena, result->series_count + 1, sizeof(*series));

    for (size_t i = 0; series != NULL && i < result->series_count; i++) {
        const struct tide_result_series *up = &result->series[i];
        int64_t *times_ms = tide_arena_new_array(arena, up->count, sizeof(*times_ms));
        size_t count = 0;

        if (times_ms == NULL)
            return NULL;
        for (size_t k = 0; k < up->count; k++)
            if (tide_result_has(up, k))
                times_ms[count++] = up->times_ms[k];
        series[i] = (struct tide_up_series){up->labels, times_ms, count};
    }
    return series;
}

static enum tide_err respond(struct call *call, const struct tide_engine_result *result)
{
    const size_t count = result->series_count;
    const struct tide_up_series *series = up_series_of(result, call->memory.arena);
    struct tide_labeled_pair pair;
    struct response response;
    size_t interleaved_count;
    enum tide_err err;

    if (series == NULL)
        return tide__call_over_memory(call);
    err = tide__call_charged(call, tide_query_memory_charge(&call->memory, 0));
    if (err != TIDE_OK)
        return err;
    err = tide_find_labeled_pair(series, count, &pair);
    if (err != TIDE_OK)
        return err;
    interleaved_count = tide_count_interleaved_targets(series, count);

    tide__response_begin(&response, call);
    tide_json_array_begin(&response.json);
    if (pair.target_count > 0)
        write_labeled_pair(&response.json, &pair);
    if (interleaved_count > 0)
        write_interleaved_pair(&response.json, interleaved_count);
    tide_json_array_end(&response.json);
    tide__response_end(&response, NULL, 0, NULL, 0);
    return TIDE_OK;
}

void tide__handle_ha_pairs(void *context, struct tide_http_exchange *x)
{
    tide__serve_fixed_query(context, x, QUERY, respond);
}

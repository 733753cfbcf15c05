/* Finds out whether a pair of Prometheus sends each sample twice. */
#include "store_private.h"

#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/model/ha_pairs.h"

/* Reads an item of the result of `up`. The labels borrow from the item and the arena. */
static enum tide_err read_up(const struct source *source, const struct tide_json_value *item,
                             struct tide_arena *arena, struct tide_up_series *out)
{
    const struct tide_json_value *metric = tide_json_member(item, TIDE_SLICE("metric"));
    struct tide_label *pairs;

    if (!tide_json_is(metric, TIDE_JSON_OBJECT))
        return tide_diag_err(source->diag, TIDE_ERR_INVALID,
                             "the store has responded with a malformed series");
    pairs = tide_arena_new_array(arena, metric->span / 2 + 1, sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = (struct tide_up_series){tide__result_labels(source, metric, pairs), &source->at_ms, 1};
    return TIDE_OK;
}

/* Sets the replica label of a source from its result of `up`. `scratch` is for this call alone. */
static enum tide_err examine_targets(struct stores *stores, struct source *source,
                                     const struct tide_json_value *result,
                                     struct tide_arena *scratch)
{
    struct tide_up_series *series;
    struct tide_labeled_pair pair;
    size_t count = 0;
    enum tide_err err;

    /* Each item has at least two values, itself and its labels. */
    series = tide_arena_new_array(scratch, result->span / 2 + 1, sizeof(*series));
    if (series == NULL)
        return TIDE_ERR_NO_MEMORY;
    TIDE_JSON_EACH_ITEM (item, result) {
        err = read_up(source, item, scratch, &series[count++]);
        if (err != TIDE_OK)
            return err;
    }
    err = tide_find_labeled_pair(series, count, &pair);
    if (err != TIDE_OK || pair.target_count == 0)
        return err;
    source->replica_label = tide_arena_copy(stores->recorder->arena, pair.replica_label);
    return source->replica_label.ptr != NULL ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

enum tide_err tide__find_replica_label(struct stores *stores, struct source *source)
{
    const char *given = stores->recorder->options->replica_label;
    const struct tide_json_value *result;
    struct tide_arena *scratch;
    enum tide_err err;

    source->replica_label = tide_slice_str(given != NULL ? given : "");
    if (source->replica_label.len > 0)
        return TIDE_OK;
    err = tide__source_query(source, source->at_ms, &result, "up");
    if (err != TIDE_OK)
        return tide__was_too_large(stores->recorder, err, NULL) ? TIDE_OK : err;
    scratch = tide_arena_new(0);
    err = scratch != NULL ? examine_targets(stores, source, result, scratch) : TIDE_ERR_NO_MEMORY;
    tide_arena_free(scratch);
    return err;
}

/* Searches a configuration as Prometheus prints it, where each external label has its own line. */
static bool has_external_replica_label(struct tide_slice yaml)
{
    bool is_inside = false;

    while (yaml.len > 0) {
        struct tide_slice line = tide_slice_split(&yaml, '\n');
        const bool is_nested = tide_slice_starts(line, TIDE_SLICE("    "));
        const struct tide_slice key = tide_slice_trim(tide_slice_split(&line, ':'));

        if (!is_nested) {
            is_inside = tide_slice_eq(key, TIDE_SLICE("external_labels"));
            continue;
        }
        if (is_inside && tide_is_replica_label(key))
            return true;
    }
    return false;
}

static bool is_replica(struct source *source)
{
    const struct tide_json_value *root, *yaml;

    if (tide_api_get(&source->api, "/api/v1/status/config", NULL) != TIDE_OK ||
        tide_json_read(source->json, tide_buf_view(&source->api.answer), &root, NULL) != TIDE_OK)
        return false;
    yaml = tide_json_member(tide_json_member(root, TIDE_SLICE("data")), TIDE_SLICE("yaml"));
    return tide_json_is(yaml, TIDE_JSON_STRING) && has_external_replica_label(yaml->as.text);
}

/* Returns whether the store's own metrics count samples that it has dropped as those of a second
 * sender. */
static bool deduplicates(struct source *source)
{
    struct tide_slice page;

    if (tide_api_get(&source->api, "/metrics", NULL) != TIDE_OK)
        return false;
    page = tide_buf_view(&source->api.answer);
    while (page.len > 0) {
        struct tide_slice line = tide_slice_split(&page, '\n');
        const struct tide_slice series = tide_slice_split(&line, ' ');
        double dropped;

        if ((tide_slice_starts(series, TIDE_SLICE("tide_ingester_ha_deduplicated_samples_total")) ||
             tide_slice_starts(series, TIDE_SLICE("cortex_distributor_deduped_samples_total"))) &&
            tide_number_parse(line, &dropped) && dropped > 0)
            return true;
    }
    return false;
}

bool tide__is_sent_by_pair(struct source *source)
{
    return is_replica(source) || deduplicates(source);
}

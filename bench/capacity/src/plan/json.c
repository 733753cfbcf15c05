/* A plan as JSON, for programs and for the report. json_pack() fails if one of its parts is NULL,
 * so a failed allocation anywhere makes the whole result NULL. */
#include "plan_private.h"

/* Returns the array, or frees it and returns NULL if the item cannot be added. Takes the item. */
static json_t *appended(json_t *array, json_t *item)
{
    if (json_array_append_new(array, item) == 0)
        return array;
    json_decref(array);
    return NULL;
}

static json_t *fit_json(const struct fit *fit, const struct points *points, enum figure figure)
{
    json_t *residuals = json_array();

    for (size_t i = 0; i < points->count; i++) {
        const struct point *point = &points->items[i];
        const double residual = tide__fit_residual(fit, point->series, point->figures[figure]);

        residuals = appended(residuals, json_real(residual));
    }
    return json_pack("{ss sf sf sf so}", "title", tide__figures[figure].title, "intercept",
                     fit->intercept, "slope", fit->slope, "exponent",
                     fit->growth == GROWTH_SQUARE_ROOT ? 0.5 : 1.0, "residuals", residuals);
}

/* Returns an empty object if there are too few points. */
static json_t *fits_json(const struct points *points)
{
    json_t *object = json_object();
    struct fits fits;

    if (points->count < 2)
        return object;
    fits = tide__fits_of(points);
    for (int i = 0; i < FIGURE_COUNT; i++) {
        json_t *fit = fit_json(&fits.figures[i], points, (enum figure)i);

        if (json_object_set_new(object, tide__figures[i].key, fit) != 0) {
            json_decref(object);
            return NULL;
        }
    }
    return object;
}

static json_t *signal_fits_json(const struct signal_plan *plan, const struct signal_use *use)
{
    json_t *object = json_object();

    for (int i = 0; i < SIGNAL_FIGURE_COUNT; i++) {
        const struct fit *fit = &plan->fits[i];
        const double amount = tide__signal_planned_amount(plan, use, (enum signal_figure)i);
        json_t *item =
            json_pack("{ss sf sf sf sf}", "title", tide__signal_figures[i].title, "intercept",
                      fit->intercept, "slope", fit->slope, "exponent",
                      fit->growth == GROWTH_SQUARE_ROOT ? 0.5 : 1.0, "planned_amount", amount);

        if (json_object_set_new(object, tide__signal_figures[i].key, item) != 0) {
            json_decref(object);
            return NULL;
        }
    }
    return object;
}

static json_t *signal_json(const struct capacity_plan *plan, enum bulk_signal which)
{
    const struct signal_measurements *measured = &plan->measurements->signals[which];
    const struct signal_plan *signal = &plan->signals[which];
    const struct signal_use *use = &plan->normal.signals[which];

    return json_pack("{ss ss ss sb sf sf sf sf sf sf so so}", "name", tide__signals[which].key,
                     "unit", tide__signals[which].unit, "load",
                     tide__signal_load_text(which, signal->load).text, "recorded",
                     measured->recorded_per_s > 0, "per_s", signal->load.per_s, "retention_s",
                     signal->load.retention_s, "beyond", signal->beyond, "block_bytes",
                     tide__signal_block_bytes(signal, signal->load.retention_s), "cores",
                     use->cores, "memory_bytes", use->memory_bytes, "points",
                     tide__signal_points_json(&measured->points[plan->topology]), "fits",
                     signal_fits_json(signal, use));
}

static json_t *signals_json(const struct capacity_plan *plan)
{
    json_t *array = json_array();

    for (int i = 0; i < SIGNAL_COUNT; i++)
        if (plan->load.signals[i].per_s > 0)
            array = appended(array, signal_json(plan, (enum bulk_signal)i));
    return array;
}

static json_t *machine_json(const struct capacity_machine *machine)
{
    return json_pack("{sf sf sf}", "cores", machine->cores, "memory_bytes", machine->memory_bytes,
                     "disk_bytes", machine->disk_bytes);
}

static json_t *use_json(const struct capacity_use *use)
{
    return json_pack("{so so sf sf sf sf sf sf sf sf sf sf sf sf sf sf sf sf}", "low",
                     machine_json(&use->low), "high", machine_json(&use->high), "cores", use->cores,
                     "memory_bytes", use->memory_bytes, "disk_bytes", use->disk_bytes,
                     "write_cores", use->write_cores, "query_cores", use->query_cores,
                     "block_cores", use->block_cores, "heap_bytes", use->heap_bytes,
                     "working_bytes", use->working_bytes, "chunk_file_bytes", use->chunk_file_bytes,
                     "block_bytes", use->block_bytes, "compaction_bytes", use->compaction_bytes,
                     "wal_bytes", use->wal_bytes, "received_bytes_per_s", use->received_bytes_per_s,
                     "sent_bytes_per_s", use->sent_bytes_per_s, "signal_cores", use->signal_cores,
                     "signal_memory_bytes", use->signal_memory_bytes);
}

static json_t *load_json(const struct capacity_plan *plan)
{
    const struct capacity_load *load = &plan->load;

    return json_pack("{sf sf sf sf si si sf}", "series", load->series, "multiple",
                     tide__multiple_of_series(plan->measurements, load->series), "samples_per_s",
                     tide__fit_at(&plan->fits.figures[FIGURE_SAMPLES], load->series), "retention_s",
                     load->retention_s, "replicas", (int)load->replicas, "zones", (int)load->zones,
                     "beyond", plan->beyond);
}

static json_t *notes_json(const struct notes *notes)
{
    json_t *array = json_array();

    for (size_t i = 0; i < notes->count; i++)
        array = appended(array, json_string(notes->items[i]));
    return array;
}

json_t *tide__plan_json(const struct capacity_plan *plan)
{
    const struct measurements *m = plan->measurements;
    json_t *headroom = json_pack("{sf sf sf}", "cores", CORES_FULL_MAX, "memory", MEMORY_FULL_MAX,
                                 "disk", DISK_FULL_MAX);
    json_t *blocks = json_pack("{sf sf sf sf}", "bytes", plan->blocks.raw_bytes, "bytes_per_day",
                               plan->blocks.bytes_per_day, "downsampled_bytes",
                               plan->blocks.downsampled_bytes, "bucket_bytes", plan->bucket_bytes);
    json_t *between_zones =
        json_pack("{sf sf}", "node_bytes_per_s", plan->between_zones.node_bytes_per_s,
                  "sender_bytes_per_s", plan->between_zones.sender_bytes_per_s);
    json_t *fits = json_pack("{so so}", "single", fits_json(&m->points[TOPOLOGY_SINGLE]), "cluster",
                             fits_json(&m->points[TOPOLOGY_CLUSTER]));
    json_t *left_out = m->left_out == NULL ? json_array() : json_incref(m->left_out);

    return json_pack("{ss ss si si si ss so so so so so so so so so so so so so}", "kind",
                     "capacity_plan", "excludes", plan->load.series > 0 ? PLAN_EXCLUDES : "",
                     "nodes", (int)plan->nodes, "shards", (int)plan->shards, "failing",
                     (int)plan->failing, "topology", tide__topologies[plan->topology], "load",
                     load_json(plan), "machine", machine_json(&plan->machine), "headroom", headroom,
                     "each_node", use_json(&plan->normal), "after_failure",
                     use_json(&plan->degraded), "blocks", blocks, "between_zones", between_zones,
                     "warnings", notes_json(&plan->warnings), "not_measured",
                     notes_json(&plan->not_measured), "left_out", left_out, "fits", fits,
                     "measurements", tide__measurements_json(m), "signals", signals_json(plan));
}

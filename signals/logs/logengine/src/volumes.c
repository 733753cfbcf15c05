/* Queries that mostly read indexes: volumes, which include series and statistics, and labels.
 * Ingesters add up their streams by key, and the querier adds up their records in the same way. */
#include "engine_private.h"

#include "job_private.h"

#include "tide/base/compare.h"
#include "tide/model/tenant_federation.h"

#include <stdlib.h>

enum { STREAMS, CHUNKS, ENTRIES, BYTES, TOTALS };

struct group {
    struct tide_map_node node; /* The key is packed labels, or a text for TIDE__LABELS. */
    uint64_t counts[];         /* For volumes: the totals, and the bytes of each step. */
};

struct groups {
    const struct tide__request *request;
    struct tide_query_memory *memory;
    struct tide_map map;
    struct tide_diag *diag;
};

static size_t counts_of(const struct tide__request *request)
{
    return request->kind == TIDE__LABELS ? 0 : TOTALS + request->step_count;
}

/* Finds or adds a group. Returns NULL, and sets *err, on a failure. */
static struct group *group_of(struct groups *groups, struct tide_slice key, enum tide_err *err)
{
    struct tide_query_limits *limits = groups->memory->limits;
    struct group *group = tide_query_memory_entry(
        groups->memory, &groups->map, key,
        sizeof(*group) + counts_of(groups->request) * sizeof(uint64_t), err);

    if (group == NULL || groups->request->kind == TIDE__LABELS || limits->series_max == 0 ||
        groups->map.count <= limits->series_max)
        return group;
    *err = tide_diag_err(groups->diag, tide_query_count_series(limits, groups->map.count),
                         "query exceeded the limit on series");
    return NULL;
}

static enum tide_err groups_send(const struct groups *groups, struct tide_record_sink sink)
{
    struct tide_buf record = {0};
    enum tide_err err = TIDE_OK;

    for (const struct group *group = tide_map_first(&groups->map); err == TIDE_OK && group != NULL;
         group = tide_map_next(group)) {
        tide_buf_byte(&record, (uint8_t)groups->request->kind);
        tide_buf_bytes(&record, group->node.key);
        for (size_t i = 0; i < counts_of(groups->request); i++)
            tide_buf_uvarint(&record, group->counts[i]);
        err = tide_record_send(sink, &record);
    }
    tide_buf_deinit(&record);
    return err;
}

static enum tide_err groups_take(void *context, struct tide_slice record)
{
    struct groups *groups = context;
    struct tide_reader in = tide_reader(record);
    enum tide_err err = TIDE_ERR_CORRUPT;
    struct group *group = tide_get_byte(&in) == groups->request->kind
                              ? group_of(groups, tide_get_bytes(&in), &err)
                              : NULL;

    if (group == NULL)
        return err;
    for (size_t i = 0; i < counts_of(groups->request); i++)
        group->counts[i] += tide_get_uvarint(&in);
    return tide_get_end(&in);
}

/* ---- Volumes on an ingester ---- */

struct summary {
    struct tide__job *job;
    struct groups groups;
    struct tide_slice *names; /* Those of the request, sorted. */
    size_t name_count;
    struct tide_map seen; /* Hashes of the streams that are counted. */
    struct tide_buf key;
    struct tide_arena *scratch;
};

/* Adds to the group whose key is in summary->key. */
static enum tide_err add_to_group(struct summary *summary,
                                  const struct tide_logs_stream_stats *stats, bool is_new)
{
    const struct tide__request *request = summary->job->request;
    enum tide_err err = tide_buf_ok(&summary->key);
    struct group *group =
        err == TIDE_OK ? group_of(&summary->groups, tide_buf_view(&summary->key), &err) : NULL;

    tide_buf_reset(&summary->key);
    if (group == NULL)
        return err;
    group->counts[STREAMS] += is_new;
    group->counts[CHUNKS] += stats->chunks;
    group->counts[ENTRIES] += stats->entries;
    group->counts[BYTES] += stats->bytes;
    if (request->step_count > 0) {
        const int64_t step = (stats->min_ns - request->start_ns) / request->step_ns;

        /* The times come from an index or a chunk, which may be corrupt. */
        if (step < 0 || step >= request->step_count)
            return tide_diag_err(summary->job->diag, TIDE_ERR_CORRUPT,
                                 "a chunk has entries outside of its time range");
        group->counts[TOTALS + step] += stats->bytes;
    }
    return TIDE_OK;
}

static bool has_name(const struct summary *summary, struct tide_slice name)
{
    return bsearch(&name, summary->names, summary->name_count, sizeof(name), tide_compare_slices) !=
           NULL;
}

static enum tide_err add_by_values(struct summary *summary, struct tide_labels stream,
                                   const struct tide_logs_stream_stats *stats, bool is_new)
{
    size_t count = 0;

    for (size_t i = 0; i < stream.count; i++)
        count += has_name(summary, stream.pairs[i].name);
    tide_buf_uvarint(&summary->key, count);
    for (size_t i = 0; i < stream.count; i++) {
        if (!has_name(summary, stream.pairs[i].name))
            continue;
        tide_buf_bytes(&summary->key, stream.pairs[i].name);
        tide_buf_bytes(&summary->key, stream.pairs[i].value);
    }
    return add_to_group(summary, stats, is_new);
}

static enum tide_err add_by_name(struct summary *summary, struct tide_labels stream,
                                 const struct tide_logs_stream_stats *stats, bool is_new)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < stream.count; i++) {
        const struct tide_label pair = {.name = stream.pairs[i].name};

        if (summary->name_count > 0 && !has_name(summary, pair.name))
            continue;
        tide_labels_pack((struct tide_labels){&pair, 1}, &summary->key);
        err = add_to_group(summary, stats, is_new);
    }
    return err;
}

static enum tide_err take_stream(void *context, const struct tide_logs_stream_stats *stats)
{
    struct summary *summary = context;
    const struct tide__request *request = summary->job->request;
    const size_t seen = summary->seen.count;
    struct tide_labels stream = stats->stream;
    struct tide_hash128 hash;
    enum tide_err err;

    hash = tide_labels_identity(request->tenant, stream, 0);
    if (tide_query_memory_entry(&summary->job->memory, &summary->seen, TIDE_MAP_KEY(hash),
                                sizeof(struct tide_map_node), &err) != NULL)
        err = tide__job_stream(summary->job, summary->scratch, &stream);
    if (err != TIDE_OK)
        return err;
    if (request->key == TIDE_LOGS_BY_VALUES)
        return add_by_values(summary, stream, stats, summary->seen.count > seen);
    if (request->key == TIDE_LOGS_BY_NAME)
        return add_by_name(summary, stream, stats, summary->seen.count > seen);
    tide_labels_pack(stream, &summary->key);
    return add_to_group(summary, stats, summary->seen.count > seen);
}

static enum tide_err sort_names(struct summary *summary)
{
    const struct tide__request *request = summary->job->request;
    enum tide_err err = TIDE_OK;
    struct tide_slice *names =
        tide_query_memory_array(&summary->job->memory, request->name_count, sizeof(*names), &err);

    summary->names = names;
    if (names == NULL || request->name_count == 0)
        return err;
    memcpy(names, request->names, request->name_count * sizeof(*names));
    qsort(names, request->name_count, sizeof(*names), tide_compare_slices);
    summary->name_count = request->name_count;
    return TIDE_OK;
}

enum tide_err tide__job_volumes(struct tide__job *job)
{
    const struct tide_logs_source *source = job->local->source;
    struct summary summary = {
        .job = job,
        .groups = {.request = job->request, .memory = &job->memory, .diag = job->diag},
        .scratch = tide_arena_new(0)};
    enum tide_err err = summary.scratch == NULL ? TIDE_ERR_NO_MEMORY : sort_names(&summary);

    if (job->request->step_count > 0)
        job->select.step_ns = job->request->step_ns;
    else if (!job->request->lists_only)
        job->select.step_ns = INT64_MAX;
    job->select.steps_from_ns = job->request->start_ns;
    if (err == TIDE_OK)
        err = source->streams(source->context, &job->select, take_stream, &summary, job->diag);
    if (err == TIDE_OK)
        err = groups_send(&summary.groups, job->sink);
    tide_map_clear(&summary.groups.map, NULL);
    tide_map_clear(&summary.seen, NULL);
    tide_buf_deinit(&summary.key);
    tide_arena_free(summary.scratch);
    return err;
}

/* ---- Labels on an ingester ---- */

struct texts {
    struct groups groups;
    enum tide_err err;
};

static bool take_text(void *context, struct tide_slice text)
{
    struct texts *texts = context;

    return texts->err == TIDE_OK && group_of(&texts->groups, text, &texts->err) != NULL;
}

enum tide_err tide__job_labels(struct tide__job *job)
{
    const struct tide__request *request = job->request;
    const struct tide_logs_source *source = job->local->source;
    const struct tide_slice label = TIDE_SLICE(TIDE_LABEL_TENANT), all = {NULL, 0};
    const struct tide_slice name = request->name_count > 0 ? request->names[0] : all;
    const bool wants_tenant = request->is_federated && tide_slice_eq(name, label);
    struct texts texts = {.groups = {.request = request, .memory = &job->memory}};
    enum tide_err err = source->labels(source->context, &job->select, wants_tenant ? all : name,
                                       take_text, &texts, job->diag);

    /* If there is any name, a stream was selected, and it has the label of the tenant. */
    if (request->is_federated && texts.groups.map.count > 0) {
        if (wants_tenant)
            tide_map_clear(&texts.groups.map, NULL);
        if (wants_tenant || name.len == 0)
            (void)take_text(&texts, wants_tenant ? job->select.tenant : label);
    }
    if (err == TIDE_OK)
        err = texts.err;
    if (err == TIDE_OK)
        err = groups_send(&texts.groups, job->sink);
    tide_map_clear(&texts.groups.map, NULL);
    return err;
}

/* ---- The querier's side ---- */

static int volumes_compare(const void *a, const void *b)
{
    return tide_labels_cmp(((const struct tide_logs_volume *)a)->labels,
                           ((const struct tide_logs_volume *)b)->labels);
}

enum tide_err tide__fetch_volumes(struct tide__result *result, const struct tide__request *request)
{
    struct groups groups = {
        .request = request, .memory = &result->memory, .diag = result->query.diag};
    enum tide_err err = tide__fetch_records(&result->query, request,
                                            (struct tide_record_sink){groups_take, &groups});
    struct tide_logs_volume *volumes =
        tide_query_memory_array(&result->memory, groups.map.count, sizeof(*volumes), &err);
    size_t count = 0;

    for (const struct group *group = tide_map_first(&groups.map); err == TIDE_OK && group != NULL;
         group = tide_map_next(group)) {
        volumes[count] = (struct tide_logs_volume){.streams = group->counts[STREAMS],
                                                   .chunks = group->counts[CHUNKS],
                                                   .entries = group->counts[ENTRIES],
                                                   .bytes = group->counts[BYTES],
                                                   .step_bytes = group->counts + TOTALS,
                                                   .step_count = request->step_count};
        err = tide__labels_read(group->node.key, result->memory.arena, &volumes[count++].labels);
        if (err == TIDE_OK)
            err = tide_query_memory_charge(&result->memory, 0);
    }
    tide_map_clear(&groups.map, NULL);
    if (err != TIDE_OK)
        return err;
    qsort(volumes, count, sizeof(*volumes), volumes_compare);
    result->base.volumes = volumes;
    result->base.volume_count = count;
    return TIDE_OK;
}

enum tide_err tide__fetch_labels(struct tide__result *result, const struct tide__request *request)
{
    struct groups groups = {.request = request, .memory = &result->memory};
    enum tide_err err = tide__fetch_records(&result->query, request,
                                            (struct tide_record_sink){groups_take, &groups});
    struct tide_slice *texts =
        tide_query_memory_array(&result->memory, groups.map.count, sizeof(*texts), &err);

    if (texts != NULL) {
        TIDE_MAP_EACH (const struct group, group, &groups.map)
            texts[result->base.text_count++] = group->node.key;
        qsort(texts, groups.map.count, sizeof(*texts), tide_compare_slices);
        result->base.texts = texts;
    }
    tide_map_clear(&groups.map, NULL);
    return err;
}

/* Pins shards, takes their heads and catalogs, and decides which spans are visible. */
#include "view_private.h"

#include "tide/base/ascii.h"
#include "tide/base/mem.h"

static void list(void *context, struct tide_slice tenant, const struct tide_catalog_sink *sink)
{
    const struct shard_view *shard = context;

    tide_pinned_list(&shard->view->pinned, shard->pin, tenant, sink);
}

static enum tide_err add_deletion(struct shard_view *shard, struct deletion deletion)
{
    const enum tide_err err = tide_mem_grow((void **)&shard->deletions, &shard->deletion_capacity,
                                            shard->deletion_count + 1, sizeof(deletion));

    if (err == TIDE_OK)
        shard->deletions[shard->deletion_count++] = deletion;
    return err;
}

static enum tide_err take_head(struct shard_view *shard, bool needs_ids)
{
    struct trace_head *head = tide_pinned_head(&shard->view->pinned, shard->pin);
    enum tide_err err =
        head == NULL ? TIDE_OK : tide_push_snapshot_take(&head->pushes, NULL, &shard->head);

    if (err != TIDE_OK || shard->head.count == 0)
        return err;
    for (size_t i = 0; err == TIDE_OK && i < shard->head.count; i++) {
        const struct tide_push_record *record = shard->head.records[i];

        if (record->kind == TIDE_RECORD_TOMBSTONE)
            err = add_deletion(shard, (struct deletion){true, i, tide__deletion_of(record)});
    }
    if (err == TIDE_OK && (shard->head_index = tide__head_index_get(head, &shard->head)) == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK && needs_ids)
        err = tide__head_index_add_ids(shard->head_index, &shard->head);
    return err;
}

/* Reads the head before the catalog, so that a push that is flushed meanwhile is not missed. */
static enum tide_err shard_open(struct shard_view *shard, bool finds_ids)
{
    const struct view *view = shard->view;
    const struct tide_traces_catalog catalog = {tide_pinned_shard(&view->pinned, shard->pin), shard,
                                                list};
    enum tide_err err = take_head(shard, finds_ids);

    if (err == TIDE_OK)
        err = tide_traces_index_view_open(finds_ids ? view->traces->index : NULL, &catalog,
                                          view->select.tenant, &shard->catalog);
    for (size_t i = 0; err == TIDE_OK && i < shard->catalog.tombstone_count; i++) {
        const struct tide_tombstone *tombstone = &shard->catalog.tombstones[i];

        err = add_deletion(
            shard, (struct deletion){false,
                                     tombstone->index,
                                     {tombstone->min_ms, tombstone->max_ms, tombstone->item_ids}});
    }
    return err;
}

static bool is_trace_duration(const struct tide_predicate *leaf)
{
    return leaf->source == TIDE_SPAN_FIELD_TRACE_DURATION;
}

/* Drops the conditions if one is about the duration of a trace. Chunks know only that of all spans.
 * So hidden ones would decide whether a trace is read, and with it whether the query warns that it
 * is truncated. */
static void drop_trace_conditions(struct tide_traces_hints *hints)
{
    for (size_t i = 0; i < hints->condition_count; i++) {
        if (tide_predicate_has_leaf(hints->conditions[i], is_trace_duration)) {
            hints->condition_count = 0;
            hints->ignores_other_spans = false;
        }
    }
}

enum tide_err tide__view_open(struct tide_ingester *ingester,
                              const struct tide_traces_select *select, bool finds_ids,
                              struct view *view, struct tide_diag *diag)
{
    const struct tide_slice tenant = tide_policy_tenant_name(select->tenant);
    const struct tide_pin_request request = {TIDE_SIGNAL_TRACES,
                                             tenant,
                                             select->shards,
                                             select->shard_count,
                                             select->start_ns / TIDE_NS_PER_MS,
                                             select->end_ns / TIDE_NS_PER_MS,
                                             select->reads_expired};
    enum tide_err err;

    *view = (struct view){.traces = tide_ingester_context(ingester, TIDE_SIGNAL_TRACES),
                          .select = *select,
                          .memory.limits = select->limits};
    view->select.tenant = tenant;
    if (tenant.len == 0) /* It would select the blocks of all. */
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the query has no tenant");
    err = tide_policy_init(&view->policy, select->tenant, diag);
    if (err != TIDE_OK)
        return err;
    if (view->policy.restricts)
        drop_trace_conditions(&view->select.hints);
    err = tide_ingester_pin(ingester, &request, select->limits, &view->pinned, diag);
    if (err != TIDE_OK)
        return err;
    view->oldest_ns = tide_ms_first_ns(tide_pinned_oldest(&view->pinned));
    if (select->start_ns < view->oldest_ns)
        view->select.start_ns = view->oldest_ns;
    view->shards = tide_mem_array(view->pinned.count, sizeof(*view->shards));
    if (view->shards == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_pinned_hold_blocks(&view->pinned);
    for (size_t i = 0; err == TIDE_OK && i < view->pinned.count; i++) {
        view->shards[i] = (struct shard_view){.view = view, .pin = i};
        err = shard_open(&view->shards[i], finds_ids);
        for (size_t k = 0; err == TIDE_OK && k < view->shards[i].catalog.tombstone_count; k++)
            err = tide_query_memory_charge(&view->memory,
                                           view->shards[i].catalog.tombstones[k].item_ids.len);
    }
    return err;
}

void tide__view_close(struct view *view)
{
    for (size_t i = 0; view->shards != NULL && i < view->pinned.count; i++) {
        struct shard_view *shard = &view->shards[i];

        tide_traces_index_view_close(&shard->catalog);
        tide__head_index_unref(shard->head_index);
        tide_push_snapshot_deinit(&shard->head);
        tide_mem_free(shard->deletions);
    }
    tide_mem_free(view->shards);
    tide_policy_deinit(&view->policy);
    tide_query_memory_deinit(&view->memory);
    tide_pinned_release(&view->pinned);
    if (view->traces->blocks != NULL)
        tide_open_blocks_trim(view->traces->blocks);
}

/* ---- Visibility ---- */

static bool applies(const struct shard_view *shard, const struct deletion *deletion,
                    struct place place)
{
    return place.block == IN_HEAD
               ? deletion->is_in_head && place.number < deletion->before
               : !deletion->is_in_head &&
                     shard->catalog.blocks[place.block].entry.index < deletion->before;
}

enum hidden tide__view_hides(const struct shard_view *shard, struct place place, int64_t min_ns,
                             int64_t max_ns)
{
    const int64_t min_ms = tide_span_ms(min_ns), max_ms = tide_span_ms(max_ns);
    bool hides_some = min_ns < shard->view->oldest_ns || shard->view->policy.restricts;

    if (max_ns < shard->view->oldest_ns)
        return HIDDEN_ALL;
    for (size_t i = 0; i < shard->deletion_count; i++) {
        const struct tide_span_deletion *spans = &shard->deletions[i].spans;

        if (!applies(shard, &shard->deletions[i], place) || spans->min_ms > max_ms ||
            spans->max_ms < min_ms)
            continue;
        if (spans->item_ids.len == 0 && spans->min_ms <= min_ms && spans->max_ms >= max_ms)
            return HIDDEN_ALL;
        hides_some = true;
    }
    return hides_some ? HIDDEN_SOME : HIDDEN_NONE;
}

/* Returns whether a label stands for an attribute. It has `_` for each character that plain names
 * lack, like the labels that OTLP's resources give to series and streams, or else is the key. */
static bool names_attribute(struct tide_slice label, struct tide_slice key)
{
    if (label.len != key.len)
        return false;
    for (size_t i = 0; i < key.len; i++)
        if (label.ptr[i] != key.ptr[i] && (label.ptr[i] != '_' || tide_is_alnum(key.ptr[i])))
            return false;
    return true;
}

/* Implements tide_policy_test. A value that is no string fails each matcher, also a negative one.
 * If the label stands for several attributes, all must match. Otherwise an application could
 * override the k8s.namespace.name of its collector by sending k8s-namespace-name. */
static bool test_resource(const void *item, const struct tide_matcher *matcher)
{
    const struct tide_span_resource *resource = item;
    struct tide_reader attributes = tide_reader(resource->attributes);
    struct tide_attribute attribute;
    bool has_one = false;

    while (tide_attribute_next(&attributes, &attribute)) {
        if (!names_attribute(matcher->name, attribute.key))
            continue;
        if (attribute.value.type != TIDE_ATTRIBUTE_STRING ||
            !tide_matcher_match(matcher, attribute.value.bytes))
            return false;
        has_one = true;
    }
    return has_one || tide_matcher_matches_empty(matcher);
}

bool tide__view_allows(const struct view *view, const struct tide_span_resource *resource)
{
    return tide_policy_allows(&view->policy, test_resource, resource);
}

static uint32_t key_of(const struct shard_view *shard, struct tide_trace_id id)
{
    return tide_trace_id_key(id, tide_ingester_identity_seed(shard->view->traces->ingester));
}

bool tide__view_may_delete(const struct shard_view *shard, struct place place,
                           const struct tide_trace *fragment)
{
    const uint32_t key = key_of(shard, fragment->id);

    for (size_t i = 0; i < shard->deletion_count; i++)
        if (applies(shard, &shard->deletions[i], place) &&
            tide_span_deletion_overlaps(&shard->deletions[i].spans, key,
                                        fragment->spans[0].start_ns,
                                        fragment->spans[fragment->span_count - 1].start_ns))
            return true;
    return false;
}

bool tide__view_deletes(const struct shard_view *shard, struct place place, struct tide_trace_id id,
                        const struct tide_span *span)
{
    const uint32_t key = key_of(shard, id);

    for (size_t i = 0; i < shard->deletion_count; i++)
        if (applies(shard, &shard->deletions[i], place) &&
            tide_span_deletion_has(&shard->deletions[i].spans, key, id, span))
            return true;
    return false;
}

bool tide__view_scans(const struct shard_view *shard, struct place place, int64_t min_ns,
                      int64_t max_ns)
{
    const struct tide_traces_select *select = &shard->view->select;

    return max_ns >= select->start_ns && min_ns < select->end_ns &&
           tide__view_hides(shard, place, min_ns, max_ns) != HIDDEN_ALL;
}

bool tide__view_scans_record(const struct shard_view *shard, uint32_t position)
{
    const struct tide_push_record *record = shard->head.records[position];

    return record->kind == TIDE_RECORD_PUSH &&
           tide__view_scans(shard, (struct place){IN_HEAD, position}, record->min_ns,
                            record->max_ns);
}

bool tide__view_scans_block(const struct shard_view *shard, uint32_t block)
{
    const struct tide_block_entry *entry = &shard->catalog.blocks[block].entry;

    return tide__view_scans(shard, (struct place){block, 0}, tide_ms_first_ns(entry->min_ms),
                            tide_ms_last_ns(entry->max_ms));
}

bool tide__view_probes_block(const struct shard_view *shard, uint32_t block)
{
    const struct tide_block_entry *entry = &shard->catalog.blocks[block].entry;

    return block >= shard->catalog.indexed_count &&
           tide_traces_block_is_near(entry, shard->view->select.start_ns,
                                     shard->view->select.end_ns) &&
           tide__view_hides(shard, (struct place){block, 0}, tide_ms_first_ns(entry->min_ms),
                            tide_ms_last_ns(entry->max_ms)) != HIDDEN_ALL;
}

/* ---- Blocks ---- */

enum tide_err tide__view_open_block(const struct shard_view *shard, uint32_t block,
                                    struct tide_block_index_reader *out, struct tide_diag *cause)
{
    *out = (struct tide_block_index_reader){.limits = shard->view->select.limits, .diag = cause};
    return tide_open_blocks_get(shard->view->traces->blocks, &shard->catalog.blocks[block].entry,
                                &out->block, cause);
}

enum tide_err tide__view_failure(const struct shard_view *shard, uint32_t block, enum tide_err err,
                                 const struct tide_diag *cause, struct tide_diag *diag)
{
    if (err == TIDE_OK)
        return TIDE_OK;
    if (block == IN_HEAD)
        return cause->text[0] == '\0' ? err : tide_diag_err(diag, err, "%s", cause->text);
    if (shard->view->damages != NULL && shard->catalog.blocks[block].number == 0 &&
        tide__is_damage(err)) {
        shard->view->damages[block] = err;
        return TIDE_OK;
    }
    return tide_block_failure(&shard->catalog.blocks[block].entry, err, cause->text,
                              shard->view->select.limits, diag);
}

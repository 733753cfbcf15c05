/* Keeps deleted text out of span metrics: "Deleting" in docs/reference/span-metrics.md. */
#include "deletion_private.h"

#include "traces/traces_private.h"

#include "tide/base/clock.h"
#include "tide/base/compare.h"
#include "tide/base/number.h"
#include "tide/base/units.h"
#include "tide/spanmetrics/deletion.h"
#include "tide/tracemodel/span_metrics.h"
#include "tide/traceql/parse.h"

/* The newest sample of a label set is at most this old while it is written, and while it is kept.
 */
#define WRITTEN_MS 120000
#define KEPT_MS (INT64_C(25) * 3600000)
/* A series may begin this long before its first span starts, if the sender's clock is ahead. */
#define EARLY_MS (INT64_C(11) * 60000)
/* With more values, or more spans for one, a scan of all spans takes the place of searches. */
#define SEARCHED_VALUES_MAX 1000u
#define SEARCHED_SPANS_MAX 10000u
/* Limits the size of the values in one tombstone. */
#define ALTERNATION_BYTES_MAX 16384u
/* Limits the warnings in a response. */
#define WARNINGS_MAX 1000u
#define FIELDS_MAX (1 + TIDE_SPAN_DIMENSIONS_MAX + TIDE_SPAN_PEER_KEYS)

static void add_fingerprint(struct list *fingerprints, struct tide_labels labels)
{
    const uint64_t fingerprint =
        tide_labels_fingerprint(labels, fingerprints->call->querier->options.identity_seed);

    (void)tide__list_add(fingerprints, &fingerprint);
}

static enum tide_err forget(struct list *fingerprints)
{
    const struct call *call = fingerprints->call;

    tide__list_sort(fingerprints, tide_compare_u64, true);
    return fingerprints->err != TIDE_OK
               ? fingerprints->err
               : tide_span_metrics_forget(call->querier->options.sink, call->tenant,
                                          fingerprints->items, fingerprints->count);
}

/* ---- Deletions of series ---- */

static enum tide_err forget_selected(struct call *call, const struct tide_select *select)
{
    const struct tide_source *source = call->querier->options.source;
    struct list fingerprints = {.call = call, .item_bytes = sizeof(uint64_t)};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_series_set *set = NULL;
    struct tide_diag ignored = {{0}};
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY
                      : source->select(source->context, select, &call->limits, &set, &ignored);

    for (size_t i = 0; err == TIDE_OK && i < set->count; i++) {
        struct tide_labels labels;

        tide_arena_reset(arena);
        err = set->ops->labels(set, i, arena, &labels);
        if (err == TIDE_OK)
            add_fingerprint(&fingerprints, labels);
    }
    if (set != NULL)
        set->ops->free(set);
    if (err == TIDE_OK)
        err = forget(&fingerprints);
    tide__list_deinit(&fingerprints);
    tide_arena_free(arena);
    return err;
}

/* Returns false if a matcher rules out all counters, so that no block has to be read. */
static bool may_select(const struct tide_select *select, const struct tide_matcher *counters)
{
    for (const struct tide_matcher *m = select->matchers;
         m < select->matchers + select->matcher_count; m++)
        if (m->op == TIDE_MATCH_EQ && tide_slice_eq(m->name, counters->name))
            return tide_matchers_match(
                counters, 1, (struct tide_labels){&(struct tide_label){m->name, m->value}, 1});
    return true;
}

enum tide_err tide__span_metrics_end_series(const struct deletion *deletion,
                                            const struct tide_select *select)
{
    struct call *call = deletion->call;
    const int64_t now_ms = tide_clock_wall_ms();
    struct tide_matcher *matchers =
        tide_arena_new_array(call->memory.arena, select->matcher_count + 1, sizeof(*matchers));
    struct tide_select counters = *select;
    enum tide_err err;

    if (call->querier->options.sink == NULL || select->maxt_ms < now_ms - WRITTEN_MS)
        return TIDE_OK;
    if (matchers == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_matcher_init(matchers, TIDE_MATCH_RE, TIDE_SLICE(TIDE_LABEL_METRIC),
                            TIDE_SLICE(TIDE_SPAN_METRICS_COUNTERS), call->memory.arena, NULL);
    if (err != TIDE_OK)
        return err;
    tide_copy(matchers + 1, select->matchers, select->matcher_count * sizeof(*matchers));
    counters.matchers = matchers;
    counters.matcher_count++;
    counters.mint_ms = select->mint_ms > now_ms - KEPT_MS ? select->mint_ms : now_ms - KEPT_MS;
    for (bool is_needed = may_select(select, matchers); is_needed;
         is_needed = tide__deletion_retry(deletion, &err))
        err = forget_selected(call, &counters);
    tide_matcher_release(matchers);
    return err;
}

/* ---- Deletions of spans: the label values that only they have ---- */

struct label {
    const char *name;
    struct tide_map values; /* struct value */
};

/* A part of a span that becomes a label. */
struct field {
    const char *scope; /* In TraceQL. All of the name of an intrinsic, which has no key. */
    struct tide_slice key;
    struct label *label;
};

struct value {
    struct tide_map_node node;
    uint64_t deleted, stored; /* How often fields have it. The latter may stop once it is higher. */
};

struct erasure {
    struct deletion *deletion;
    int64_t first_ms; /* No series has an earlier sample because of the deleted spans. */
    struct call *call;
    struct tide_diag *diag;
    struct tide_traces_params all_times;
    struct tide_span_dimensions dimensions;
    struct label labels[FIELDS_MAX];
    struct field fields[FIELDS_MAX];
    size_t label_count, field_count;
    bool needs_scan;
    struct tide_buf text;
};

static void add_label(struct erasure *e, const char *name, const char *scope,
                      const struct tide_slice *keys, size_t count)
{
    e->labels[e->label_count].name = name;
    for (size_t i = 0; i < count; i++)
        e->fields[e->field_count++] = (struct field){scope, keys[i], &e->labels[e->label_count]};
    e->label_count++;
}

static void print_field(struct erasure *e, const char *before, const struct field *field)
{
    tide_buf_printf(&e->text, "%s%s", before, field->scope);
    if (field->key.len > 0)
        tide_print_quoted(&e->text, field->key);
}

static struct label *label_of(const struct erasure *e, struct tide_slice name)
{
    for (const struct field *field = e->fields; field < e->fields + e->field_count; field++)
        if (name.len == strlen(field->scope) + field->key.len &&
            tide_slice_starts(name, tide_slice_str(field->scope)) &&
            tide_slice_ends(name, field->key))
            return field->label;
    return NULL;
}

static enum tide_err count_value(struct erasure *e, const struct tide_attribute *field,
                                 uint64_t spans, bool are_deleted)
{
    uint8_t room[TIDE_SPAN_LABEL_BYTES_MAX];
    const struct tide_slice text = tide_span_label_value(&field->value, room);
    struct label *label = label_of(e, field->key);
    enum tide_err err = TIDE_OK;
    struct value *value;

    if (label == NULL || text.len == 0)
        return TIDE_OK;
    value = are_deleted ? tide_query_memory_entry(&e->call->memory, &label->values, text,
                                                  sizeof(*value), &err)
                        : tide_map_get(&label->values, text);
    if (value == NULL)
        return err;
    *(are_deleted ? &value->deleted : &value->stored) += spans;
    /* A search cannot find a text that was truncated or formatted. */
    e->needs_scan |=
        label->values.count > SEARCHED_VALUES_MAX || value->deleted > SEARCHED_SPANS_MAX ||
        field->value.type == TIDE_ATTRIBUTE_DOUBLE ||
        (field->value.type == TIDE_ATTRIBUTE_STRING && !tide_slice_eq(text, field->value.bytes));
    return TIDE_OK;
}

/* Counts the values of the spans of a query: those that are deleted, or those of all times. */
static enum tide_err count_by_scan(struct erasure *e, struct tide_slice query, bool are_deleted)
{
    struct tide_traces_params params = e->all_times;
    struct tide_traces_result *result = NULL;
    struct tide_traceql parsed;
    enum tide_err err =
        tide_traceql_parse(query, &e->call->limits, e->call->memory.arena, &parsed, e->diag);

    if (err != TIDE_OK)
        return err;
    tide_buf_reset(&e->text);
    tide_buf_add(&e->text, query.ptr, parsed.body_bytes);
    tide_traceql_release(&parsed);
    for (size_t i = 0; i < e->field_count; i++)
        print_field(e, i == 0 ? "\n| count_over_time() by (" : ", ", &e->fields[i]);
    tide_buf_str(&e->text, ")");
    params.expr = tide_buf_view(&e->text);
    if (are_deleted) {
        params.start_ns = e->deletion->start_ns;
        params.end_ns = e->deletion->end_ns;
    }
    err = e->text.failed ? TIDE_ERR_NO_MEMORY
                         : tide_traces_metrics(e->call->querier->options.traces, &params,
                                               &(struct tide_traces_metrics){.instant = true},
                                               &e->call->limits, &result, e->diag);
    for (size_t i = 0; err == TIDE_OK && i < result->series_count; i++) {
        struct tide_reader fields = tide_reader(result->series[i].labels);

        for (struct tide_attribute field; err == TIDE_OK && tide_attribute_next(&fields, &field);)
            err = count_value(e, &field, (uint64_t)result->series[i].samples[0].value, are_deleted);
    }
    tide_traces_result_free(result);
    return err;
}

static enum tide_err count_by_search(struct erasure *e, const struct field *field,
                                     struct value *value)
{
    const struct tide_traces_search search = {.limit = (uint32_t)value->deleted + 1};
    const struct tide_slice text = value->node.key;
    struct tide_traces_params params = e->all_times;
    struct tide_traces_result *result = NULL;
    int64_t integer = 0;
    enum tide_err err;

    tide_buf_reset(&e->text);
    print_field(e, "{", field);
    tide_buf_str(&e->text, " = ");
    tide_print_quoted(&e->text, text);
    if (field->key.len > 0 && tide_number_parse_i64(text, &integer) && integer > INT64_MIN) {
        print_field(e, " || ", field);
        tide_buf_printf(&e->text, " = %lld", (long long)integer);
    } else if (field->key.len > 0 && (tide_slice_eq(text, TIDE_SLICE("true")) ||
                                      tide_slice_eq(text, TIDE_SLICE("false")))) {
        print_field(e, " || ", field);
        tide_buf_printf(&e->text, " = %.*s", TIDE_SLICE_ARGS(text));
    }
    tide_buf_str(&e->text, "}");
    params.expr = tide_buf_view(&e->text);
    err = e->text.failed ? TIDE_ERR_NO_MEMORY
                         : tide_traces_search(e->call->querier->options.traces, &params, &search,
                                              &e->call->limits, &result, e->diag);
    for (size_t i = 0; err == TIDE_OK && i < result->summary_count; i++)
        value->stored += result->summaries[i].sets[0].matched;
    tide_traces_result_free(result);
    return err;
}

static enum tide_err count_stored(struct erasure *e)
{
    enum tide_err err = TIDE_OK;

    for (struct label *label = e->labels; label < e->labels + e->label_count; label++)
        TIDE_MAP_EACH (struct value, value, &label->values)
            value->stored = 0;
    if (e->needs_scan)
        return count_by_scan(e, TIDE_SLICE("{}"), false);
    for (const struct field *field = e->fields; field < e->fields + e->field_count; field++)
        TIDE_MAP_EACH (struct value, value, &field->label->values)
            if (err == TIDE_OK && value->stored <= value->deleted)
                err = count_by_search(e, field, value);
    return err;
}

static void drop_shared_values(struct label *label)
{
    TIDE_MAP_EACH (struct value, value, &label->values)
        if (value->stored > value->deleted)
            tide_map_remove(&label->values, &value->node);
}

static enum tide_err forget_values(struct erasure *e)
{
    struct list fingerprints = {.call = e->call, .item_bytes = sizeof(uint64_t)};
    enum tide_err err;

    for (struct label *label = e->labels; label < e->labels + e->label_count; label++) {
        TIDE_MAP_EACH (struct value, value, &label->values) {
            const struct tide_label pair = {tide_slice_str(label->name), value->node.key};

            add_fingerprint(&fingerprints, (struct tide_labels){&pair, 1});
        }
    }
    err = forget(&fingerprints);
    tide__list_deinit(&fingerprints);
    return err;
}

/* ---- Deletions of spans: their series ---- */

static bool is_damage(enum tide_err err)
{
    return err == TIDE_ERR_CORRUPT || err == TIDE_ERR_IO;
}

static void warn_of_kept(struct erasure *e, struct tide_slice name, struct tide_slice value)
{
    struct list *warnings = &e->deletion->warnings;
    struct tide_slice text = TIDE_SLICE("more span metrics were kept than are listed here");

    if (warnings->count > WARNINGS_MAX)
        return;
    if (warnings->count < WARNINGS_MAX) {
        tide_buf_reset(&e->text);
        tide_buf_printf(&e->text, "span metrics with %.*s=", TIDE_SLICE_ARGS(name));
        tide_print_quoted(&e->text, value);
        tide_buf_str(
            &e->text,
            " were kept, because they may count earlier spans: delete_series deletes them");
        text = tide__list_text(warnings, tide_buf_view(&e->text));
    }
    (void)tide__list_add(warnings, &text);
}

/* Leaves only the values whose series begin with the deleted spans. The others also count spans
 * that have expired, of which they are the only record. */
static enum tide_err drop_older_values(struct erasure *e, struct label *label,
                                       struct tide_source_request request)
{
    struct list older = {.call = e->call, .item_bytes = sizeof(struct tide_slice)};
    const struct tide_slice *texts;
    enum tide_err err;

    request.select.mint_ms = -TIDE_TIME_MS_MAX;
    request.select.maxt_ms = e->first_ms - 1;
    request.select.present = true;
    err = tide__list_fetch(&older, &request, tide__take_text);
    texts = tide__list_sort_texts(&older);
    TIDE_MAP_EACH (struct value, value, &label->values) {
        if (err == TIDE_OK &&
            (older.count == 0 || bsearch(&value->node.key, texts, older.count, sizeof(*texts),
                                         tide_compare_slices) == NULL))
            continue;
        warn_of_kept(e, request.name, value->node.key);
        tide_map_remove(&label->values, &value->node);
    }
    tide__list_deinit(&older);
    if (err != TIDE_OK && !is_damage(err))
        return err;
    e->call->diag.text[0] = '\0';
    return e->deletion->warnings.err;
}

/* Deletes the series of a request whose label matches e->text. `matchers` has room for one more. */
static enum tide_err delete_alternation(struct erasure *e,
                                        const struct tide_source_request *request,
                                        struct tide_matcher *matchers)
{
    const struct tide_select *select = &request->select;
    const struct tide_tombstone tombstone = {.signal = TIDE_SIGNAL_METRICS,
                                             .tenant = select->tenant,
                                             .min_ms = select->mint_ms,
                                             .max_ms = select->maxt_ms,
                                             .matchers = matchers,
                                             .matcher_count = select->matcher_count + 1,
                                             .deletion = e->deletion->scope.deletion};
    struct tide_matcher *last = &matchers[select->matcher_count];
    enum tide_err err =
        e->text.failed ? TIDE_ERR_NO_MEMORY
                       : tide_matcher_init(last, TIDE_MATCH_RE, request->name,
                                           tide_buf_view(&e->text), e->call->memory.arena, e->diag);

    tide_buf_reset(&e->text);
    if (err != TIDE_OK)
        return err;
    err = tide__deletion_apply(e->deletion, &tombstone);
    tide_matcher_release(last);
    return err;
}

/* Only values that have series get tombstones. Of a flood of names, most have none. */
static enum tide_err delete_values(struct erasure *e, const struct label *label,
                                   const struct tide_source_request *request,
                                   struct tide_matcher *matchers)
{
    struct list stored = {.call = e->call, .item_bytes = sizeof(struct tide_slice)};
    enum tide_err err = tide__list_fetch(&stored, request, tide__take_text);
    const struct tide_slice *texts = tide__list_sort_texts(&stored);

    tide_buf_reset(&e->text);
    for (size_t i = 0; err == TIDE_OK && i < stored.count; i++) {
        if (tide_map_get(&label->values, texts[i]) != NULL) {
            tide_buf_str(&e->text, e->text.len > 0 ? "|" : "");
            tide__regex_literal(texts[i], &e->text);
        }
        if (e->text.failed || e->text.len > (i + 1 < stored.count ? ALTERNATION_BYTES_MAX : 0))
            err = delete_alternation(e, request, matchers);
    }
    tide__list_deinit(&stored);
    return err;
}

enum step { DROP_OLDER_VALUES, DELETE_VALUES };

/* Runs a step on the span metrics that can have a label. */
static enum tide_err run_step(struct erasure *e, struct label *label, enum step step)
{
    /* Series with the label job or failed are those of a Collector. */
    static const struct condition {
        const char *name, *value;
        enum tide_match_op op;
    } of_operations[] = {{TIDE_LABEL_METRIC,
                          "traces_span_?metrics_(calls_total|(latency|duration_milliseconds)(_"
                          "bucket|_sum|_count)?)",
                          TIDE_MATCH_RE},
                         {"job", "", TIDE_MATCH_EQ}},
      of_peers[] = {{TIDE_LABEL_METRIC, "traces_service_graph_request_[a-z_]+", TIDE_MATCH_RE},
                    {"failed", "", TIDE_MATCH_EQ},
                    {"connection_type", "database|virtual_node", TIDE_MATCH_RE},
                    {"client", "user", TIDE_MATCH_NE}};
    const bool is_peer = strcmp(label->name, TIDE_SPAN_LABEL_PEER) == 0;
    const struct condition *conditions = is_peer ? of_peers : of_operations;
    const size_t count = (is_peer ? sizeof(of_peers) : sizeof(of_operations)) / sizeof(*conditions);
    struct tide_matcher matchers[sizeof(of_peers) / sizeof(*conditions) + 1] = {{.regex = NULL}};
    const struct tide_source_request request = {
        .kind = TIDE_REQUEST_LABELS,
        .select = {.tenant = e->call->tenant,
                   .matchers = matchers,
                   .matcher_count = count,
                   .mint_ms = e->first_ms,
                   .maxt_ms = TIDE_TIME_MS_MAX},
        .name = tide_slice_str(is_peer ? "server" : label->name)};
    enum tide_err err = TIDE_OK;

    if (label->values.count == 0)
        return TIDE_OK;
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err =
            tide_matcher_init(&matchers[i], conditions[i].op, tide_slice_str(conditions[i].name),
                              tide_slice_str(conditions[i].value), e->call->memory.arena, e->diag);
    if (err == TIDE_OK)
        err = step == DELETE_VALUES ? delete_values(e, label, &request, matchers)
                                    : drop_older_values(e, label, request);
    for (size_t i = 0; i < count; i++)
        tide_matcher_release(&matchers[i]);
    return err;
}

enum tide_err tide__span_metrics_erase(struct deletion *deletion, const struct tide_slice *queries,
                                       size_t count, int64_t first_ns, struct tide_diag *diag)
{
    struct call *call = deletion->call;
    const struct tide_slice dimensions = tide_limits_dimensions(
        call->querier->options.tenant_limits, call->tenant, call->memory.arena);
    struct erasure e = {.deletion = deletion,
                        .first_ms = first_ns / TIDE_NS_PER_MS - EARLY_MS,
                        .call = call,
                        .diag = diag,
                        .all_times = {.tenant = call->tenant,
                                      .end_ns = INT64_MAX,
                                      .threads_max = tide__call_threads(call),
                                      .per_trace = {UINT32_MAX, UINT32_MAX},
                                      .reads_expired = true}};
    enum tide_err err = TIDE_OK;

    if (dimensions.ptr == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (call->querier->options.sink == NULL)
        return TIDE_OK;
    (void)tide_span_dimensions_read(dimensions, &e.dimensions, NULL);
    add_label(&e, "span_name", "name", &TIDE_SLICE(""), 1);
    add_label(&e, TIDE_SPAN_LABEL_PEER, "span.", tide_span_peer_keys, TIDE_SPAN_PEER_KEYS);
    for (size_t i = 0; i < e.dimensions.count; i++)
        add_label(&e, e.dimensions.labels[i], ".", &e.dimensions.keys[i], 1);

    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = count_by_scan(&e, queries[i], true);
    if (err == TIDE_OK && is_damage(err = count_stored(&e))) {
        /* A damaged block of an earlier time must not prevent the deletion. */
        e.all_times.start_ns = e.first_ms > 0 ? e.first_ms * TIDE_NS_PER_MS : 0;
        diag->text[0] = '\0';
        err = count_stored(&e);
    }
    for (size_t i = 0; err == TIDE_OK && i < e.label_count; i++) {
        drop_shared_values(&e.labels[i]);
        err = run_step(&e, &e.labels[i], DROP_OLDER_VALUES);
    }
    if (err == TIDE_OK)
        err = forget_values(&e);
    for (size_t i = 0; i < e.label_count; i++) {
        if (err == TIDE_OK)
            err = run_step(&e, &e.labels[i], DELETE_VALUES);
        tide_map_clear(&e.labels[i].values, NULL);
    }
    tide_buf_deinit(&e.text);
    return err;
}

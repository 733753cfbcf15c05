#include "writer_private.h"

#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/model/push.h"
#include "tide/signal/push_group.h"
#include "tide/signal/tenant_routing.h"

#include <stdio.h>

/* Pushes are also sent when they have so many bytes of labels together. */
#define LABEL_BYTES_AT_ONCE ((size_t)4 << 20)
/* The first write has the samples of minutes, so it is put off this often if it cannot find out
 * which of them connectors have. */
#define PROBE_FAILURES_MAX 10u
#define LOG_INTERVAL_MS (10 * TIDE__MINUTE_MS)

TIDE_COUNTER(rejected_samples, "tide_span_metrics_rejected_samples_total", "",
             "Samples of span metrics that were rejected, such as for lack of memory.");
TIDE_COUNTER(overflows, "tide_span_metrics_overflows_total", "",
             "Writes of overflow series of span metrics that had new spans.");

/* A label set that has been written. */
struct written {
    struct tide_map_node node;     /* The key is its packed key. */
    uint32_t refs[TIDE__SERIES];   /* TIDE_PUSH_NEW: the reference is not known. */
    uint32_t shards[TIDE__SERIES]; /* Indexes in the routing, where the reference is known. */
    int64_t due_ms;                /* Samples from this time on have to be written. */
    int64_t written_ms;            /* The last write that has worked had this newest sample. */
    int64_t exemplar_ms;           /* The time of the last exemplar that was sent. */
    uint64_t round;                /* The last write that had it. */
    /* How many of its series have not ended, and how many will after the open pushes. */
    size_t live_count, own_count;
};

/* The push for one shard. */
struct open_push {
    struct tide_push_builder builder;
    struct tide_buf new_refs; /* uint32_t *: where the reference of each new series belongs. */
};

/* One write. All samples of a series are in one push, so no query sees half of a revision. */
struct writing {
    struct writer *writer;
    const struct tide_span_generator_options *options;
    int64_t now_ms;
    struct tide_tenant_routing routing;
    struct open_push *pushes;         /* One for each shard of the routing. */
    size_t sample_count, label_bytes; /* In all of the pushes, */
    struct tide_buf label_sets;       /* which have these: struct written *. */
    bool has_stale_refs;
    bool must_repeat; /* A shard takes some of the samples only later. */
};

void tide__writer_free(void *entry)
{
    struct writer *writer = entry;

    tide_map_clear(&writer->written, tide_mem_free);
    tide__connectors_deinit(&writer->connectors);
    tide_buf_deinit(&writer->snapshot);
    tide_mem_free(writer);
}

void tide__writer_take(struct writer *writer, struct tide_span_metrics *state, int64_t newest_ms)
{
    writer->interval_ms = state->totals_interval_ms;
    writer->oldest_ms = state->folded_ms;
    writer->newest_ms = newest_ms;
    TIDE_MAP_EACH (struct label_set, set, &state->totals.label_sets) {
        struct written *written = tide_map_get(&writer->written, set->node.key);

        if (written != NULL && set->changed_ms < written->due_ms)
            written->due_ms = set->changed_ms;
        set->changed_ms = INT64_MAX;
        if (newest_ms - set->last_ms <= TIDE__IDLE_MS)
            tide__label_set_write(set, &writer->snapshot);
    }
}

/* ---- Sending ---- */

static void refs_forget(struct written *written)
{
    for (size_t i = 0; i < TIDE__SERIES; i++)
        written->refs[i] = TIDE_PUSH_NEW;
}

static void take_result(void *context, uint32_t shard, const struct tide_push_result *result)
{
    struct writing *w = context;
    const struct tide_buf *list =
        &w->pushes[tide_tenant_routing_index(&w->routing, shard)].new_refs;
    uint32_t *const *places = (uint32_t *const *)(const void *)list->ptr;

    for (size_t i = 0; i < result->new_ref_count && i < list->len / sizeof(*places); i++)
        *places[i] =
            (result->new_refs[i] & TIDE_PUSH_NEW) != 0 ? TIDE_PUSH_NEW : result->new_refs[i];
    for (size_t i = 0; i < result->reject_count; i++) {
        if (result->rejects[i].why == TIDE_ERR_NOT_FOUND)
            w->has_stale_refs = true;
        else if (tide_err_http_status(result->rejects[i].why) == 503)
            w->must_repeat = true;
        else
            tide_metric_add(&rejected_samples, 1);
    }
}

static enum tide_err send_pushes(struct writing *w)
{
    const struct tide_push_sink *sink = w->options->sink;
    struct tide_push_group group;
    enum tide_err err = TIDE_OK, failure;

    tide_push_group_begin(&group, sink);
    for (uint32_t i = 0; err == TIDE_OK && i < w->routing.count; i++) {
        struct open_push *push = &w->pushes[i];
        struct tide_buf bytes = {0};

        if (tide_push_builder_empty(&push->builder))
            continue;
        push->builder.raises = true;
        push->builder.generated = true;
        err = tide_buf_ok(&push->new_refs);
        if (err == TIDE_OK)
            err = tide_push_encode(&push->builder, w->writer->node.key, w->now_ms, &bytes);
        if (err == TIDE_OK)
            tide_push_group_send(&group, w->routing.shards[i].shard, &bytes, take_result, w);
        else
            tide_buf_deinit(&bytes);
    }
    failure = tide_push_group_wait(&group);
    return err != TIDE_OK ? err : failure;
}

/* Sends the open pushes, and notes which of their label sets are up to date. */
static enum tide_err flush(struct writing *w)
{
    struct written *const *list = (struct written *const *)(const void *)w->label_sets.ptr;
    const enum tide_err err = w->label_sets.failed ? TIDE_ERR_NO_MEMORY : send_pushes(w);

    for (size_t i = 0; list != NULL && i < w->label_sets.len / sizeof(struct written *); i++) {
        if (w->has_stale_refs)
            refs_forget(list[i]);
        if (err == TIDE_OK && !w->has_stale_refs && !w->must_repeat) {
            list[i]->due_ms = w->writer->newest_ms + 1;
            list[i]->written_ms = w->writer->newest_ms;
            list[i]->live_count = list[i]->own_count;
        } else {
            list[i]->exemplar_ms = 0;
        }
    }
    for (uint32_t shard = 0; shard < w->routing.count; shard++) {
        tide_push_builder_reset(&w->pushes[shard].builder);
        tide_buf_reset(&w->pushes[shard].new_refs);
    }
    tide_buf_reset(&w->label_sets);
    w->sample_count = w->label_bytes = 0;
    w->has_stale_refs = w->must_repeat = false;
    return err;
}

/* ---- The samples of a label set ---- */

/* Returns the reference of a series in its push, and adds its labels if the shard needs them. */
static uint32_t series_ref(struct writing *w, struct written *written, const struct key *key,
                           size_t series)
{
    struct tide_label room[TIDE__SERIES_LABELS_MAX];
    struct tide_labels labels;
    struct tide_hash128 identity;
    struct open_push *push;
    uint32_t *place = &written->refs[series];

    if (*place != TIDE_PUSH_NEW)
        return *place;
    labels = tide__span_series_labels(key, series, room);
    identity = tide_labels_identity(w->writer->node.key, labels, w->options->identity_seed);
    written->shards[series] = tide_tenant_routing_find(&w->routing, tide_identity_key(identity));
    push = &w->pushes[written->shards[series]];
    tide_buf_add(&push->new_refs, &place, sizeof(place));
    w->label_bytes += 200 + written->node.key.len; /* About, with the names. */
    return TIDE_PUSH_NEW | tide_push_add_series(&push->builder, identity, labels);
}

static void exemplars_add(struct writing *w, struct written *written, enum key_type type,
                          const uint32_t *refs, const struct exemplar *exemplar)
{
    char id[33];
    const struct tide_label label = {TIDE_SLICE("trace_id"), {(const uint8_t *)id, sizeof(id) - 1}};
    double value;

    snprintf(id, sizeof(id), "%016llx%016llx", (unsigned long long)exemplar->trace_id.hi,
             (unsigned long long)exemplar->trace_id.lo);
    for (size_t i = 0; i < written->own_count / TIDE__FAMILY_SERIES; i++) {
        const size_t series = i * TIDE__FAMILY_SERIES + exemplar->bucket;

        if (tide__exemplar_value(type, i, exemplar, &value))
            tide_push_add_exemplar(
                &w->pushes[written->shards[series]].builder, refs[series],
                &(struct tide_exemplar){{&label, 1}, exemplar->time_ms, tide_value_bits(value)});
    }
    written->exemplar_ms = exemplar->time_ms;
}

/* Returns the time of the first sample to write. A new series begins with a 0 before its first
 * cell, so that rate() sees all that it has counted. */
static int64_t first_time(const struct writing *w, const struct written *written,
                          const struct cell *first)
{
    const int64_t interval_ms = w->writer->interval_ms;
    int64_t from_ms = w->now_ms - TIDE__WRITTEN_MS;

    from_ms = first->time_ms - interval_ms > from_ms ? first->time_ms - interval_ms : from_ms;
    from_ms = w->writer->oldest_ms > from_ms ? w->writer->oldest_ms : from_ms;
    /* A revision that has moved the first cell also moves the 0. */
    if (written->due_ms > first->time_ms && written->due_ms > from_ms)
        from_ms = written->due_ms;
    return tide__round_up(from_ms, interval_ms);
}

/* Returns from when on a label set that this writer has not written yet has news. After a long
 * downtime, earlier samples could be below those that a rollback has left in the store, and would
 * soon be too old for a revision. */
static int64_t first_news(const struct writing *w, struct encoded_label_set rest, struct cell cell,
                          int64_t from_ms)
{
    while (cell.time_ms < from_ms)
        if (!tide__cell_next(&rest, &cell))
            return w->writer->newest_ms;
    return tide_max_i64(from_ms, tide__round_up(cell.time_ms, w->writer->interval_ms) -
                                     w->writer->interval_ms);
}

static bool has_series(enum key_type type, size_t series)
{
    return series % TIDE__FAMILY_SERIES != PART_NATIVE ||
           tide__span_series_metric(type, series) != NULL;
}

static void samples_add(struct writing *w, const struct written *written, enum key_type type,
                        const uint32_t *refs, int64_t time_ms, const struct sums *sums)
{
    struct native_histogram native;
    double values[TIDE__SERIES] = {0};

    tide__span_series_values(type, sums, values);
    for (size_t i = 0; i < written->own_count; i++) {
        struct tide_push_builder *builder;

        if (!has_series(type, i))
            continue;
        builder = &w->pushes[written->shards[i]].builder;
        w->sample_count++;
        if (i % TIDE__FAMILY_SERIES != PART_NATIVE) {
            tide_push_add_sample(builder, refs[i], time_ms, tide_value_bits(values[i]));
            continue;
        }
        tide__span_series_native(sums, i / TIDE__FAMILY_SERIES, &native);
        tide_push_add_histogram(builder, refs[i], time_ms, &native.histogram);
        w->sample_count += native.histogram.positive_count;
    }
}

/* The log does not get the service, which is text that a client may want deleted. */
static void report_overflow(const struct writing *w)
{
    tide_metric_add(&overflows, 1);
    if (w->now_ms < w->writer->next_log_ms)
        return;
    w->writer->next_log_ms = w->now_ms + LOG_INTERVAL_MS;
    tide_log(TIDE_LOG_WARN, "spanmetrics",
             "span metrics are at a limit on label sets; the series with the label "
             "otel_metric_overflow name the services",
             "tenant=%.*s", TIDE_SLICE_ARGS(w->writer->node.key));
}

static void label_set_add(struct writing *w, struct written *written, struct encoded_label_set *set)
{
    const struct writer *writer = w->writer;
    struct sums sums = {.counts = {0}};
    uint32_t refs[TIDE__SERIES] = {0};
    struct key key;
    struct cell cell;
    bool has_cell = tide__cell_next(set, &cell);
    int64_t time_ms = has_cell ? first_time(w, written, &cell) : INT64_MAX;

    if (has_cell && written->written_ms == 0)
        time_ms = tide_min_i64(first_news(w, *set, cell, time_ms),
                               tide_max_i64(time_ms, writer->newest_ms));
    if (time_ms > writer->newest_ms || !tide__key_unpack(set->key, &key))
        return;
    /* The next sample then has all that the missing ones would have gained. */
    if (written->written_ms != 0 && written->written_ms < w->now_ms - TIDE__WRITTEN_MS)
        tide__warn_of_moved_counts(writer->node.key, MOVED_BY_FAILED_WRITES);
    if (key.is_overflow && set->last_ms >= time_ms)
        report_overflow(w);
    written->own_count = tide__connectors_own_series(&writer->connectors, &key);
    for (size_t i = 0; i < written->own_count || i < written->live_count; i++) {
        if (!has_series(key.type, i))
            continue;
        refs[i] = series_ref(w, written, &key, i);
        if (i >= written->own_count) /* A connector has taken over. */
            tide_push_add_sample(&w->pushes[written->shards[i]].builder, refs[i], writer->newest_ms,
                                 TIDE_STALE_BITS);
    }
    for (; time_ms <= writer->newest_ms; time_ms += writer->interval_ms) {
        for (; has_cell && cell.time_ms <= time_ms; has_cell = tide__cell_next(set, &cell))
            tide__sums_add(&sums, &cell);
        samples_add(w, written, key.type, refs, time_ms, &sums);
    }
    if (set->exemplar.time_ms != written->exemplar_ms)
        exemplars_add(w, written, key.type, refs, &set->exemplar);
    tide_buf_add(&w->label_sets, &written, sizeof(struct written *));
}

/* After a failure the rest is left for the next write, because each attempt may have to wait for a
 * timeout. */
static enum tide_err write_snapshot(struct writing *w)
{
    struct writer *writer = w->writer;
    struct tide_reader r = tide_reader(tide_buf_view(&writer->snapshot));
    struct encoded_label_set set;
    enum tide_err err = TIDE_OK;

    writer->round++;
    while (err == TIDE_OK && tide__label_set_next(&r, &set)) {
        struct written *written = tide_map_get(&writer->written, set.key);

        if (written == NULL) {
            written = tide_map_add(&writer->written, set.key, sizeof(*written));
            if (written == NULL)
                return TIDE_ERR_NO_MEMORY;
            refs_forget(written);
        }
        written->round = writer->round;
        label_set_add(w, written, &set);
        if (w->sample_count >= tide_knobs.span_metrics_push_samples ||
            w->label_bytes >= LABEL_BYTES_AT_ONCE)
            err = flush(w);
    }
    return err == TIDE_OK ? flush(w) : err;
}

static enum tide_err find_connectors(const struct writing *w)
{
    struct writer *writer = w->writer;
    const enum tide_err err = tide__connectors_update(&writer->connectors, w->options->source,
                                                      writer->node.key, w->now_ms);

    if (err == TIDE_OK || writer->round > 0 || writer->probe_failures++ >= PROBE_FAILURES_MAX)
        return TIDE_OK;
    writer->newest_ms = 0; /* The next step tries again. */
    return err;
}

enum tide_err tide__writer_write(struct writer *writer,
                                 const struct tide_span_generator_options *options, int64_t now_ms)
{
    struct writing w = {.writer = writer, .options = options, .now_ms = now_ms};
    enum tide_err err = tide_tenant_routing_init(options->sink->routing(options->sink->context),
                                                 writer->node.key, &w.routing);

    if (w.routing.version != writer->routing_version)
        TIDE_MAP_EACH (struct written, written, &writer->written)
            refs_forget(written);
    writer->routing_version = w.routing.version;
    if (err == TIDE_OK && options->source != NULL && writer->snapshot.len > 0)
        err = find_connectors(&w);
    if (err == TIDE_OK) {
        w.pushes = tide_mem_array(w.routing.count, sizeof(*w.pushes));
        err = w.pushes == NULL || writer->snapshot.failed ? TIDE_ERR_NO_MEMORY : write_snapshot(&w);
    }
    if (err == TIDE_ERR_STALE_ROUTING)
        writer->newest_ms = 0; /* The next step writes again, and not only the next interval. */
    TIDE_MAP_EACH (struct written, written, &writer->written) {
        if (written->round == writer->round || err != TIDE_OK)
            continue;
        tide_map_remove(&writer->written, &written->node);
        tide_mem_free(written);
    }
    for (uint32_t shard = 0; w.pushes != NULL && shard < w.routing.count; shard++) {
        tide_push_builder_deinit(&w.pushes[shard].builder);
        tide_buf_deinit(&w.pushes[shard].new_refs);
    }
    tide_mem_free(w.pushes);
    tide_tenant_routing_deinit(&w.routing);
    tide_buf_deinit(&w.label_sets);
    tide_buf_deinit(&writer->snapshot);
    return err;
}

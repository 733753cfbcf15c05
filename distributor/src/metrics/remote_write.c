/* remote_write: reads the bodies, and responds as Prometheus expects. */
#include "content_negotiation_private.h"
#include "distributor_private.h"
#include "series/push_builder_private.h"
#include "write_request_private.h"

#include "tide/base/assert.h"
#include "tide/base/hash_local.h"
#include "tide/base/units.h"

#include <stdio.h>

/* ---- Series ---- */

/* Counts what was done to the labels of a series so that it can be stored. */
static void note_repairs(struct tide__stager *s, const struct tide_write_item *item)
{
    const unsigned repairs = tide_write_corrections(s->scanner);
    const bool sorted = (repairs & TIDE_WRITE_LABELS_SORTED) != 0;
    struct tide_buf text = {0};

    if (sorted)
        s->outcome->client_errors.counts[TIDE__CLIENT_ERROR_LABELS_UNSORTED]++;
    if ((repairs & TIDE_WRITE_EMPTY_DROPPED) != 0)
        s->outcome->client_errors.counts[TIDE__CLIENT_ERROR_LABEL_EMPTY]++;
    if (s->outcome->client_errors.first.text[0] != '\0')
        return;
    tide_write_series_print(s->scanner, item, &text);
    tide_diag_set(&s->outcome->client_errors.first, "%.*s: %s",
                  TIDE_SLICE_ARGS(tide_buf_view(&text)),
                  sorted ? "its labels are not sorted by name" : "a label has an empty value");
    tide_buf_deinit(&text);
}

/* histogram_ms is the time of one of its histograms, if it has no samples. */
static struct tide__metered_item metered(const struct tide_write_item *item, int64_t histogram_ms)
{
    const uint32_t count = (uint32_t)(item->sample_count + item->histogram_count);
    struct tide__metered_item out = {.index = item->index,
                                     .count = count,
                                     .amount = count,
                                     .time_ms = histogram_ms,
                                     .spans_minutes = item->histogram_count > 1};

    if (item->sample_count > 0) {
        const int64_t last_ms = item->samples[item->sample_count - 1].ts_ms;

        out.time_ms = item->samples[0].ts_ms;
        out.spans_minutes |= last_ms / TIDE_MINUTE_MS != out.time_ms / TIDE_MINUTE_MS;
    }
    return out;
}

/* Finds the shard and the reference of a series. A series that the cache does not know gets a new
 * reference, and its labels are checked and staged. key is the hash of its labels as they stand on
 * the wire, if they stand in one run. Returns TIDE_END if relabeling drops the series. Errors:
 * TIDE_ERR_INVALID, its labels are bad; TIDE_ERR_LIMIT, as for tide__stager_add_series(). */
static enum tide_err locate(struct tide__stager *s, const struct tide_write_item *item,
                            struct tide_hash128 key, int64_t histogram_ms, uint32_t *shard,
                            uint32_t *ref, struct tide_diag *diag)
{
    const bool on_wire = item->wire_labels.len > 0;
    /* A series with exemplars alone is always sent with its labels. The shard may have it only in
     * blocks, and no rejected sample would say that the reference is lost. */
    const bool may_ask = item->sample_count > 0 || item->histogram_count > 0;
    struct tide__metered_item for_meter;
    struct tide_hash128 identity;
    struct tide_labels labels;
    enum tide_err err;

    if (on_wire && tide__stager_find(s, key, may_ask, shard, ref))
        return tide__stager_known(*ref);
    err = tide_write_labels(s->scanner, item, &labels, diag);
    if (err != TIDE_OK)
        return err;
    if (tide_write_corrections(s->scanner) != 0)
        note_repairs(s, item);
    identity = tide_labels_identity(s->body->tenant, labels, s->options.identity_seed);
    if (!on_wire) {
        key = tide__stager_key(s, identity);
        if (tide__stager_find(s, key, may_ask, shard, ref))
            return tide__stager_known(*ref);
    }
    for_meter = metered(item, histogram_ms);
    return tide__stager_add_series(s, key, identity, labels, &for_meter, shard, ref, diag);
}

/* Returns whether the response reports bad labels. In version 1.0 it does so only if they cost a
 * sample. */
static bool labels_matter(const struct tide__stager *s, const struct tide_write_item *item)
{
    return item->sample_count > 0 || item->histogram_count > 0 || s->body->version != TIDE_WRITE_V1;
}

static struct tide_diag *labels_diag(struct tide__stager *s, const struct tide_write_item *item)
{
    return labels_matter(s, item) ? &s->outcome->diag : &s->outcome->client_errors.first;
}

static void refuse_series(struct tide__stager *s, const struct tide_write_item *item)
{
    s->outcome->client_errors.counts[TIDE__CLIENT_ERROR_LABELS_INVALID]++;
    if (!labels_matter(s, item))
        return;
    s->outcome->series_refused++;
    tide__scraped_reject(s->body, item->index, TIDE_ERR_INVALID);
    tide__outcome_reject(s->outcome, TIDE__CLIENT_ERROR_LABELS_INVALID,
                         item->sample_count + item->histogram_count);
}

/* Names a series in the response, if it is the first with an error. */
static void name_series(struct tide__stager *s, const struct tide_write_item *item, const char *why)
{
    struct tide_buf text = {0};

    if (s->outcome->diag.text[0] != '\0')
        return;
    tide_write_series_print(s->scanner, item, &text);
    tide_diag_set(&s->outcome->diag, "%.*s: %s", TIDE_SLICE_ARGS(tide_buf_view(&text)), why);
    tide_buf_deinit(&text);
}

/* Rejects one histogram of a series whose labels are good. */
static void refuse_histogram(struct tide__stager *s, const struct tide_write_item *item,
                             const struct tide_diag *diag)
{
    s->outcome->client_errors.counts[TIDE__CLIENT_ERROR_HISTOGRAM_INVALID]++;
    s->outcome->series_refused++;
    tide__outcome_reject(s->outcome, TIDE__CLIENT_ERROR_HISTOGRAM_INVALID, 1);
    tide__scraped_reject(s->body, item->index, TIDE_ERR_INVALID);
    name_series(s, item, diag->text);
}

/* Rejects a sample whose timestamp is in the wrong unit, and returns true then. */
static bool rejects_time(struct tide__stager *s, const struct tide_write_item *item, int64_t ts_ms)
{
    struct tide_diag why;

    why.text[0] = '\0';
    if (tide__time_is_ordinary(ts_ms) || !tide__stager_rejects_time(s, ts_ms, TIDE_NS_PER_MS, &why))
        return false;
    tide__scraped_reject(s->body, item->index, TIDE_ERR_INVALID);
    name_series(s, item, why.text);
    return true;
}

/* The histogram of a series that was read last, so that has_points() costs no second reading. */
struct read_histogram {
    size_t index; /* SIZE_MAX if there is none, or if it was invalid. */
    int64_t ts_ms, start_ms;
    struct tide_histogram value;
};

static enum tide_err histogram_read(struct tide__stager *s, const struct tide_write_item *item,
                                    size_t index, struct read_histogram *h, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    if (h->index != index)
        err =
            tide_write_histogram(s->scanner, item, index, &h->ts_ms, &h->start_ms, &h->value, diag);
    h->index = err == TIDE_OK ? index : SIZE_MAX;
    return err;
}

/* Stages the histograms of a series. stage is NULL if none of them can be stored: then they are
 * only counted as rejected. */
static enum tide_err stage_histograms(struct tide__stager *s, const struct tide_write_item *item,
                                      struct read_histogram *h, struct tide__shard_stage *stage,
                                      uint32_t ref)
{
    for (size_t i = 0; i < item->histogram_count; i++) {
        struct tide_diag diag;
        size_t before;
        enum tide_err err;

        diag.text[0] = '\0';
        /* Only the first client error of a request is put into words. */
        err = histogram_read(s, item, i, h, s->outcome->diag.text[0] == '\0' ? &diag : NULL);
        if (err == TIDE_ERR_INVALID) {
            refuse_histogram(s, item, &diag);
            continue;
        }
        if (err != TIDE_OK)
            return err;
        if (rejects_time(s, item, h->ts_ms))
            continue;
        TIDE_ASSERT(stage != NULL);
        before = stage->builder.histograms.len;
        tide_push_add_histogram(&stage->builder, ref, h->ts_ms, &h->value);
        if (tide__stager_has_start(s, item->index, h->start_ms))
            tide_push_histogram_start(&stage->builder, h->start_ms);
        tide_buf_add(&stage->histogram_items, &item->index, sizeof(item->index));
        s->staged_bytes += stage->builder.histograms.len - before;
        err = tide__stager_fits(s, stage);
        if (err != TIDE_OK)
            return err;
    }
    return TIDE_OK;
}

/* Stages exemplar k of a series. A bad one is counted and skipped; no sample is lost. */
static enum tide_err stage_exemplar(struct tide__stager *s, const struct tide_write_item *item,
                                    size_t k, struct tide__shard_stage *stage, uint32_t ref)
{
    const size_t before = stage->builder.exemplars.len;
    struct tide_exemplar exemplar;
    enum tide_err err =
        tide_write_exemplar(s->scanner, item, k, &exemplar, &s->outcome->client_errors.first);

    if (err == TIDE_ERR_TOO_LARGE || err == TIDE_ERR_INVALID || err == TIDE_ERR_CORRUPT) {
        s->outcome->client_errors
            .counts[err == TIDE_ERR_TOO_LARGE ? TIDE__CLIENT_ERROR_EXEMPLAR_TOO_LONG
                                              : TIDE__CLIENT_ERROR_EXEMPLAR_INVALID]++;
        /* A malformed record is reported in the response, as any other malformed record is. */
        if (err == TIDE_ERR_CORRUPT)
            (void)!tide_write_exemplar(s->scanner, item, k, &exemplar, &s->outcome->diag);
        return TIDE_OK;
    }
    if (err != TIDE_OK)
        return err;
    tide_push_add_exemplar(&stage->builder, ref, &exemplar);
    s->staged_bytes += stage->builder.exemplars.len - before;
    return tide__stager_fits(s, stage);
}

/* Records in the push which HA replica the next samples come from, if there are several. */
static void name_sender(struct tide__stager *s, const struct tide_write_item *item,
                        struct tide__shard_stage *stage)
{
    const size_t before = stage->builder.ha_replicas.len;
    struct tide_slice replica = tide_write_label(s->scanner, item, s->rules.replica_label);
    struct tide_slice cluster = tide_write_label(s->scanner, item, s->rules.cluster_label);

    if (!tide_tenant_relabel_is_ha(&s->rules, replica, cluster))
        replica = cluster = (struct tide_slice){NULL, 0};
    /* These labels are not stored, or need not be, so nothing else has checked their length. */
    tide_push_ha_replica(&stage->builder,
                         tide_slice_cut_utf8(cluster, s->stored_limits.label_value_bytes_max),
                         tide_slice_cut_utf8(replica, s->stored_limits.label_value_bytes_max));
    s->staged_bytes += stage->builder.ha_replicas.len - before;
}

/* Stages the samples, exemplars and histograms of a series that has some. */
static enum tide_err stage_points(struct tide__stager *s, const struct tide_write_item *item,
                                  struct tide_hash128 key, struct read_histogram *histogram)
{
    struct tide__shard_stage *stage;
    uint32_t shard, ref;
    const int64_t histogram_ms = histogram->index != SIZE_MAX ? histogram->ts_ms : INT64_MAX;
    enum tide_err err = locate(s, item, key, histogram_ms, &shard, &ref, labels_diag(s, item));

    if (err != TIDE_OK)
        return err;
    stage = tide__stager_stage(s, shard);
    if (s->rules.replica_label.len > 0)
        name_sender(s, item, stage);
    for (size_t i = 0; i < item->sample_count; i++) {
        if (rejects_time(s, item, item->samples[i].ts_ms))
            continue;
        tide_push_add_sample(&stage->builder, ref, item->samples[i].ts_ms, item->samples[i].bits);
        if (item->starts_ms != NULL && tide__stager_has_start(s, item->index, item->starts_ms[i]))
            tide_push_start(&stage->builder, item->starts_ms[i]);
        tide_buf_add(&stage->items, &item->index, sizeof(item->index));
    }
    err = tide__stager_fits(s, stage);
    for (size_t i = 0; err == TIDE_OK && i < item->exemplar_count; i++)
        err = stage_exemplar(s, item, i, stage, ref);
    if (err == TIDE_OK && item->histogram_count > 0)
        err = stage_histograms(s, item, histogram, stage, ref);
    return err;
}

/* Returns whether the series brings anything that can be stored. */
static bool has_points(struct tide__stager *s, const struct tide_write_item *item,
                       struct read_histogram *histogram)
{
    if (item->sample_count > 0 || item->exemplar_count > 0)
        return true;
    for (size_t i = 0; i < item->histogram_count; i++)
        if (histogram_read(s, item, i, histogram, NULL) != TIDE_ERR_INVALID)
            return true;
    return false;
}

static void count_dropped(struct tide__write_outcome *outcome, const struct tide_write_item *item)
{
    outcome->samples_dropped += item->sample_count;
    outcome->histograms_dropped += item->histogram_count;
    outcome->exemplars_dropped += item->exemplar_count;
}

static enum tide_err stage_series(struct tide__stager *s, const struct tide_write_item *item,
                                  struct tide_hash128 key)
{
    struct tide_labels labels;
    struct read_histogram histogram;
    enum tide_err err;

    histogram.index = SIZE_MAX;
    if (has_points(s, item, &histogram)) {
        err = stage_points(s, item, key, &histogram);
    } else {
        /* A series without samples is not created. Its labels are still checked, so that errors are
         * reported to the sender. */
        err = tide_write_labels(s->scanner, item, &labels, labels_diag(s, item));
        if (err == TIDE_OK)
            err = stage_histograms(s, item, &histogram, NULL, 0);
    }
    if (err == TIDE_OK || err == TIDE_ERR_LIMIT)
        return TIDE_OK;
    if (err == TIDE_END) {
        count_dropped(s->outcome, item);
        return TIDE_OK;
    }
    if (err == TIDE_ERR_INVALID) {
        refuse_series(s, item);
        return TIDE_OK;
    }
    return err;
}

/* Stages the metadata of an item. In version 2.0 it belongs to the series, which relabeling may
 * have dropped, or given another metric name. That name is only known if the cache did not know the
 * series, which is often enough for metadata. */
static enum tide_err stage_metadata(struct tide__stager *s, const struct tide_write_item *item)
{
    struct tide_metadata metadata = item->metadata;

    if (item->kind == TIDE_WRITE_SERIES && s->rules.count > 0) {
        metadata.metric = tide_write_family(s->new_metric, metadata.kind);
        if (metadata.metric.len == 0)
            return TIDE_OK;
    }
    return tide__stager_metadata(s, &metadata, NULL);
}

static void drop_metadata(struct tide__stager *s, const struct tide_write_item *item)
{
    s->outcome->client_errors.counts[TIDE__CLIENT_ERROR_METADATA_INVALID]++;
    tide_diag_set(&s->outcome->client_errors.first, "%s %u: %s",
                  item->kind == TIDE_WRITE_SERIES ? "series" : "metadata record", item->index,
                  item->metadata_error);
}

/* Rejects a series that refers to a symbol which the body does not have, as Prometheus does: its
 * sender has mixed up the symbol table, so the labels may be wrong, too. */
static void refuse_unknown_symbol(struct tide__stager *s, const struct tide_write_item *item)
{
    s->outcome->client_errors.counts[TIDE__CLIENT_ERROR_METADATA_INVALID]++;
    s->outcome->series_refused++;
    tide__outcome_reject(s->outcome, TIDE__CLIENT_ERROR_METADATA_INVALID,
                         item->sample_count + item->histogram_count);
    name_series(s, item, item->metadata_error);
}

/* ---- The body ---- */

/* Stages one item that has been read. Metadata with a bad text costs no sample. */
static enum tide_err stage_item(struct tide__stager *s, const struct tide_write_item *item)
{
    struct tide_hash128 key = {0, 0};
    enum tide_err err = TIDE_OK;

    s->outcome->samples_received += item->sample_count + item->histogram_count;
    if (item->has_unknown_symbol) {
        refuse_unknown_symbol(s, item);
        return TIDE_OK;
    }
    s->new_metric.len = 0;
    if (item->kind == TIDE_WRITE_SERIES && s->awaited_replica_label.len > 0 &&
        tide_write_label(s->scanner, item, s->awaited_replica_label).len > 0)
        tide__stager_begin_pairs(s);
    if (item->wire_labels.len > 0)
        key = tide_hash_local(item->wire_labels, s->wire_seed);
    if (item->kind == TIDE_WRITE_SERIES)
        err = stage_series(s, item, key);
    if (item->metadata_error != NULL)
        drop_metadata(s, item);
    else if (err == TIDE_OK && item->has_metadata)
        err = stage_metadata(s, item);
    return err;
}

/* Stages a series whose labels the cache knows. Returns false if it does not, or if they have to be
 * read for another reason. */
static bool stage_known(struct tide__stager *s, const struct tide__lookup *lookup)
{
    const struct tide_write_skimmed *series = &lookup->series;
    struct tide__shard_stage *stage;
    uint32_t shard, ref;

    if (!s->trusts_cache || !tide__time_is_ordinary(series->sample.ts_ms) ||
        !tide__ref_cache_get(s->options.cache, lookup->key, &shard, &ref) ||
        shard >= s->shard_count)
        return false;
    s->outcome->samples_received++;
    if (ref == TIDE__REF_DROPPED) {
        s->outcome->samples_dropped++;
        return true;
    }
    stage = tide__stager_stage(s, shard);
    tide_push_add_sample(&stage->builder, ref, series->sample.ts_ms, series->sample.bits);
    tide_push_column_add(&stage->items, &series->index, sizeof(series->index));
    return true;
}

/* Stages the series whose cache lines have been prefetched. */
static enum tide_err stage_lookups(struct tide__stager *s, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (unsigned i = 0; err == TIDE_OK && i < s->lookup_count; i++) {
        struct tide_write_item item;

        if (stage_known(s, &s->lookups[i]))
            continue;
        err = tide_write_reread(s->scanner, &s->lookups[i].series, &item, diag);
        if (err == TIDE_OK)
            err = stage_item(s, &item);
    }
    s->lookup_count = 0;
    return err;
}

/* Stages the next item, or prefetches its cache line and stages it later. Most series have one
 * sample and are known, so only their ends are read. They are looked up 16 at a time: with 100,000
 * series their cache lines come from main memory, and fetching 16 of them takes about as long as
 * fetching one. Returns TIDE_END after the last item. */
static enum tide_err stage_next(struct tide__stager *s, struct tide_diag *diag)
{
    struct tide__lookup *lookup = &s->lookups[s->lookup_count];
    struct tide_write_item item;
    enum tide_err err;

    if (tide_write_skim(s->scanner, &lookup->series)) {
        lookup->key = tide_hash_local(lookup->series.wire_labels, s->wire_seed);
        tide__ref_cache_prefetch(s->options.cache, lookup->key);
        s->lookup_count++;
        return s->lookup_count == TIDE__LOOKUPS_MAX ? stage_lookups(s, diag) : TIDE_OK;
    }
    err = stage_lookups(s, diag);
    if (err == TIDE_OK)
        err = tide_write_next(s->scanner, &item, diag);
    return err == TIDE_OK ? stage_item(s, &item) : err;
}

/* Stages all series and metadata of the body. */
static enum tide_err stage_body(struct tide__stager *s, struct tide_slice body)
{
    struct tide_diag diag = {{0}};
    enum tide_err err =
        tide_write_scanner_start(s->scanner, s->body->version, body, &s->outcome->diag);

    if (err != TIDE_OK)
        return err;
    tide__ref_cache_begin(s->options.cache);
    do
        err = stage_next(s, &diag);
    while (err == TIDE_OK);
    tide__ref_cache_end(s->options.cache);
    if (err == TIDE_END)
        return TIDE_OK;
    /* The response says why the request was rejected, not what was wrong with one series before. */
    if (diag.text[0] != '\0')
        s->outcome->diag = diag;
    return err;
}

static bool print_series(struct tide__stager *s, struct tide_slice body, uint32_t index,
                         struct tide_buf *out)
{
    struct tide_write_item item;

    if (tide_write_scanner_start(s->scanner, s->body->version, body, NULL) != TIDE_OK)
        return false;
    while (tide_write_next(s->scanner, &item, NULL) == TIDE_OK)
        if (item.kind == TIDE_WRITE_SERIES && item.index == index) {
            tide_write_series_print(s->scanner, &item, out);
            return true;
        }
    return false;
}

/* ---- Requests ---- */

static void add_count_header(struct tide_http_exchange *x, const char *name, uint64_t count)
{
    char text[24];

    snprintf(text, sizeof(text), "%llu", (unsigned long long)count);
    tide_http_add_header(x, name, text);
}

/* Responds with a plain text message, as Prometheus does on this path. */
static const char *write_response(void *caller, int status, const char *text,
                                  const struct tide__write_outcome *outcome, struct tide_buf *body)
{
    if (status >= 500 || status == 429)
        tide_http_add_header(caller, "Retry-After", "1");
    add_count_header(caller, "X-Prometheus-Remote-Write-Samples-Written",
                     outcome->samples_written + outcome->samples_dropped);
    add_count_header(caller, "X-Prometheus-Remote-Write-Histograms-Written",
                     outcome->histograms_written + outcome->histograms_dropped);
    add_count_header(caller, "X-Prometheus-Remote-Write-Exemplars-Written",
                     outcome->exemplars_written + outcome->exemplars_dropped);
    if (text != NULL) {
        tide_buf_str(body, text);
        tide_buf_byte(body, '\n');
    }
    return "text/plain; charset=utf-8";
}

const struct tide__protocol tide__remote_write = {.stage = stage_body,
                                                  .print = print_series,
                                                  .respond = write_response,
                                                  .status_ok = 204,
                                                  .has_ha_replicas = true};

/* Years of history have many more series than are active, and would take the places of live ones.
 * Errors: TIDE_ERR_FORBIDDEN. */
static enum tide_err exempt_import(const struct tide_distributor *distributor,
                                   const struct tide_http_exchange *x,
                                   struct tide__write_body *body, struct tide_diag *diag)
{
    const struct tide_tenant_limits limits =
        tide_limits_get(distributor->options.tenant_limits, body->tenant);

    if (!tide_limits_count_series(&limits.shard))
        return TIDE_OK;
    if (!tide_http_has_right(x, TIDE_RIGHT_ADMIN))
        return tide_diag_err(diag, TIDE_ERR_FORBIDDEN,
                             "the tenant has a series limit, and exempting an import from it needs "
                             "the right \"admin\" (see http.admin); or use --within-limits");
    body->is_exempt = body->with_labels = true;
    return TIDE_OK;
}

/* Older versions of vmagent begin with an empty request that asks whether they may send zstd. */
static bool answer_vmagent_handshake(struct tide_http_exchange *x)
{
    struct tide_slice value;
    struct tide_buf version = {0};

    if (tide_http_body(x).len > 0 || !tide_http_param_peek(x, "get_vm_proto_version", &value))
        return false;
    tide_buf_str(&version, "1");
    tide_http_respond(x, 200, "text/plain", &version);
    return true;
}

void tide__handle_remote_write(void *context, struct tide_http_exchange *x)
{
    const struct tide__write_caller caller = tide__http_caller(x);
    struct tide__write_body body = {.protocol = &tide__remote_write, .bytes = tide_http_body(x)};
    struct tide_diag diag = {{0}};
    enum tide_err err = tide_tenant_of(x, &body.tenant, &diag);

    if (err == TIDE_OK && answer_vmagent_handshake(x))
        return;
    if (err == TIDE_OK)
        err = tide_http_require_length(x, &diag);
    if (err == TIDE_OK)
        err = tide__reject_extra_label(x, &diag);
    if (err == TIDE_OK)
        err = tide__negotiate_type(tide_http_header(x, "Content-Type"), &body.version, &diag);
    if (err == TIDE_OK)
        err = tide__negotiate_remote_write_encoding(tide_http_header(x, "Content-Encoding"),
                                                    &body.encoding, &diag);
    body.is_import = tide_slice_eq(tide_http_header(x, "X-Tidemark-Import"), TIDE_SLICE("true"));
    if (err == TIDE_OK && body.is_import)
        err = exempt_import(context, x, &body, &diag);
    tide__write(context, &caller, &body, err, &diag);
}

static const char *write_nothing(void *caller, int status, const char *text,
                                 const struct tide__write_outcome *outcome, struct tide_buf *body)
{
    (void)caller, (void)status, (void)text, (void)outcome, (void)body;
    return "";
}

const struct tide__protocol tide__scraped = {
    .stage = stage_body, .print = print_series, .respond = write_nothing, .status_ok = 204};

/* OpenTelemetry metrics: reads the bodies, and responds as OTLP specifies. Source:
 * opentelemetry.io, "OTLP Specification 1.x". */
#include "content_negotiation_private.h"
#include "otlp/response_private.h"
#include "series/delta_times_private.h"
#include "series/push_builder_private.h"
#include "write_request_private.h"

#include "tide/base/mem.h"

/* State that a stager keeps for these requests. */
struct tide__otlp_stage {
    struct tide__stager *s;
    /* Samples whose cache lines have been prefetched. */
    struct tide_otlp_sample waiting[TIDE__LOOKUPS_MAX];
    unsigned waiting_count;
    uint32_t last_refused;    /* Index of a data point. */
    uint32_t last_over_share; /* That of the last one whose owner was above its share. */
    bool skips_info;          /* The target_info of this resource says nothing, or is invalid. */
};

static const struct tide_otlp_options defaults;

/* ---- Stages ---- */

/* Makes s->otlp, unless an earlier request has done so. */
static enum tide_err prepare(struct tide__stager *s)
{
    const struct tide_otlp_options *options = s->options.otlp != NULL ? s->options.otlp : &defaults;

    if (s->otlp == NULL)
        s->otlp = tide_mem_new(sizeof(*s->otlp));
    if (s->otlp == NULL)
        return TIDE_ERR_NO_MEMORY;
    s->otlp->s = s;
    s->otlp->waiting_count = 0;
    s->otlp->skips_info = false;

    s->otlp->last_refused = s->otlp->last_over_share = UINT32_MAX;
    return s->otlp_reader != NULL ? TIDE_OK
                                  : tide_otlp_reader_new(options, &s->limits, &s->otlp_reader);
}

static uint64_t seed_of(const struct tide__stager *s)
{
    return tide_hash64(TIDE_SLICE("otlp"), s->wire_seed);
}

/* ---- Samples ---- */

/* Counts data points that are rejected before they reach a shard. The response names the first. */
static void refuse(struct tide__otlp_stage *otlp, struct tide_slice metric, uint32_t count,
                   enum tide__client_error reason, const char *why)
{
    struct tide__write_outcome *outcome = otlp->s->outcome;

    outcome->points_refused += count;
    tide__outcome_reject(outcome, reason, count);
    outcome->series_refused++;
    outcome->client_errors.counts[reason] += count;
    tide_diag_set(&outcome->diag, "metric %.*s: %s",
                  TIDE_SLICE_ARGS(tide_slice_cut_utf8(metric, 100)), why);
}

static void refused(void *context, const struct tide_otlp_metric *metric, uint32_t count,
                    const char *why)
{
    struct tide__otlp_stage *otlp = context;

    otlp->s->outcome->samples_received += count;
    refuse(otlp, metric->name, count, TIDE__CLIENT_ERROR_POINT_INVALID, why);
}

/* Counts a data point whose labels cannot be stored. */
static void refuse_labels(struct tide__otlp_stage *otlp, const struct tide_otlp_sample *sample,
                          const struct tide_diag *diag)
{
    struct tide__write_outcome *outcome = otlp->s->outcome;

    if (sample->point == UINT32_MAX) {
        outcome->client_errors.counts[TIDE__CLIENT_ERROR_LABELS_INVALID]++;
        tide_diag_set(&outcome->client_errors.first, "target_info: %s", diag->text);
    } else if (sample->point !=
               otlp->last_refused) { /* The samples of a point follow each other. */
        refuse(otlp, sample->series.metric.name, 1, TIDE__CLIENT_ERROR_LABELS_INVALID, diag->text);
        otlp->last_refused = sample->point;
    }
}

/* Rejects a sample whose timestamp is in the wrong unit, and returns true then. */
static bool rejects_time(struct tide__otlp_stage *otlp, const struct tide_otlp_sample *sample)
{
    struct tide_diag why = {{0}};

    if (sample->point == UINT32_MAX) /* target_info has the times of the points, which count. */
        return tide__sample_has_wrong_unit(sample->ts_ms, 1, NULL);
    if (!tide__stager_rejects_time(otlp->s, sample->ts_ms, 1, &why))
        return false;
    if (sample->point != otlp->last_refused) {
        otlp->s->outcome->points_refused++;
        otlp->last_refused = sample->point;
    }
    tide_diag_set(&otlp->s->outcome->diag, "metric %.*s: %s",
                  TIDE_SLICE_ARGS(tide_slice_cut_utf8(sample->series.metric.name, 100)), why.text);
    return true;
}

/* Counts a sample if relabeling has dropped its series, as err says. Returns err. */
static enum tide_err count_dropped(struct tide__write_outcome *outcome,
                                   const struct tide_otlp_sample *sample, enum tide_err err)
{
    if (sample->point == UINT32_MAX)
        outcome->samples_received +=
            err == TIDE_OK || err == TIDE_END || err == TIDE_ERR_LIMIT; /* See take_sample(). */
    if (err == TIDE_END && sample->histogram != NULL)
        outcome->histograms_dropped++;
    else if (err == TIDE_END)
        outcome->samples_dropped++;
    return err;
}

/* Adds a series with its labels, because the cache does not know its key. Errors as for
 * tide__stager_add_series(). */
static enum tide_err add_series(struct tide__otlp_stage *otlp,
                                const struct tide_otlp_sample *sample, uint32_t *shard,
                                uint32_t *ref, struct tide_diag *diag)
{
    struct tide__stager *s = otlp->s;
    const struct tide__metered_item item = {
        .index = sample->point, .count = 1, .amount = 1, .time_ms = sample->ts_ms};
    struct tide_hash128 identity;
    struct tide_labels labels;
    enum tide_err err = tide_otlp_labels(otlp->s->otlp_reader, &sample->series, &labels, diag);

    if (err != TIDE_OK)
        return err;
    tide__client_errors_note_ignored(
        &s->outcome->client_errors, tide_otlp_ignored_count(s->otlp_reader),
        "an attribute of target_info has no valid name or text, or is longer than "
        "write.max_label_value_length");
    identity = tide_labels_identity(s->body->tenant, labels, s->options.identity_seed);
    err = tide__stager_add_series(s, sample->series.key, identity, labels, &item, shard, ref, diag);
    return count_dropped(s->outcome, sample, err);
}

/* Finds the shard and the reference of a series, or adds the series. Returns TIDE_END if its sample
 * must be skipped. With needs_labels, the series is added although it may be known. */
static enum tide_err locate(struct tide__otlp_stage *otlp, const struct tide_otlp_sample *sample,
                            bool needs_labels, uint32_t *shard, uint32_t *ref)
{
    struct tide__stager *s = otlp->s;
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (!tide__time_is_ordinary(sample->ts_ms) && rejects_time(otlp, sample))
        return TIDE_END;
    if (!needs_labels && tide__stager_find(s, sample->series.key, true, shard, ref))
        return count_dropped(s->outcome, sample, tide__stager_known(*ref));
    if (sample->point == UINT32_MAX ? otlp->skips_info : sample->point == otlp->last_refused) {
        s->outcome->client_errors.rejected[TIDE__CLIENT_ERROR_LABELS_INVALID] +=
            sample->point != UINT32_MAX;
        return TIDE_END; /* Its other series have the same error, or the response names them. */
    }
    err = add_series(otlp, sample, shard, ref, &diag);
    otlp->skips_info = sample->point == UINT32_MAX && err != TIDE_OK;
    if (err == TIDE_ERR_TOO_LARGE)
        s->outcome->diag = diag;
    if (err == TIDE_ERR_LIMIT) {
        s->outcome->points_refused +=
            sample->point != UINT32_MAX && sample->point != otlp->last_over_share;
        otlp->last_over_share = sample->point;
        return TIDE_END;
    }
    if (err != TIDE_ERR_INVALID)
        return err;
    refuse_labels(otlp, sample, &diag);
    return TIDE_END;
}

/* Several keys can stand for one series, as when two resources differ in an attribute that becomes
 * no label. So the cache has a second entry for the key of a delta, with bits of the identity in
 * place of a shard and a reference. */
static struct tide_hash128 fingerprint_key(struct tide_hash128 key)
{
    return (struct tide_hash128){.hi = ~key.hi, .lo = ~key.lo};
}

/* Does what locate() does, and moves a delta to a millisecond of its own. */
static enum tide_err locate_delta(struct tide__otlp_stage *otlp, struct tide_otlp_sample *sample,
                                  uint32_t *shard, uint32_t *ref)
{
    struct tide__stager *s = otlp->s;
    const struct tide_hash128 key = fingerprint_key(sample->series.key);
    uint32_t high = 0, low = 0, equal_count = 0;
    const bool is_known = tide__ref_cache_get(s->options.cache, key, &high, &low);
    enum tide_err err;

    tide__delta_times_prefetch(s->options.delta_times, (uint64_t)high << 32 | low, sample->ts_ms);
    err = locate(otlp, sample, !is_known, shard, ref);
    if (err != TIDE_OK)
        return err;
    if (!is_known) {
        high = (uint32_t)(s->new_identity.hi % TIDE_REF_CACHE_SHARDS_MAX);
        low = (uint32_t)s->new_identity.lo;
        tide__ref_cache_put(s->options.cache, key, high, low);
    }
    /* Equal points of one request are no retries of each other. */
    /* The id is a hash, too. */
    err = tide__stager_count(
        s, (struct tide_hash128){key.hi ^ sample->delta_id, key.lo ^ sample->delta_id},
        &equal_count);
    if (err == TIDE_OK)
        err = tide__delta_times_assign(s->options.delta_times, (uint64_t)high << 32 | low,
                                       sample->delta_id + equal_count, &sample->ts_ms);
    if (err != TIDE_ERR_LIMIT)
        return err;
    if (sample->point != otlp->last_refused)
        refuse(otlp, sample->series.metric.name, 1, TIDE__CLIENT_ERROR_POINT_INVALID,
               "a series of deltas has more than one data point in each millisecond; have the "
               "sender add them up");
    otlp->last_refused = sample->point;
    return TIDE_END;
}

static enum tide_err stage_exemplars(struct tide__stager *s, const struct tide_otlp_sample *sample,
                                     struct tide__shard_stage *stage, uint32_t ref)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < sample->exemplar_count && err == TIDE_OK; i++) {
        const size_t before = stage->builder.exemplars.len;

        tide_push_add_exemplar(&stage->builder, ref, &sample->exemplars[i]);
        s->staged_bytes += stage->builder.exemplars.len - before;
        err = tide__stager_fits(s, stage);
    }
    return err;
}

static void add_sample(struct tide__stager *s, const struct tide_otlp_sample *sample,
                       struct tide__shard_stage *stage, uint32_t ref)
{
    struct tide_push_builder *builder = &stage->builder;
    const size_t before = builder->histograms.len;
    const bool has_start =
        sample->start_ms != 0 && tide__stager_has_start(s, sample->point, sample->start_ms);

    if (sample->histogram == NULL) {
        tide_push_add_sample(builder, ref, sample->ts_ms, sample->bits);
        if (has_start)
            tide_push_start(builder, sample->start_ms);
        tide_buf_add(&stage->items, &sample->point, sizeof(sample->point));
        return;
    }
    tide_push_add_histogram(builder, ref, sample->ts_ms, sample->histogram);
    if (has_start)
        tide_push_histogram_start(builder, sample->start_ms);
    tide_buf_add(&stage->histogram_items, &sample->point, sizeof(sample->point));
    s->staged_bytes += builder->histograms.len - before;
}

static enum tide_err stage_sample(struct tide__otlp_stage *otlp, struct tide_otlp_sample *sample)
{
    struct tide__stager *s = otlp->s;
    struct tide__shard_stage *stage;
    uint32_t shard, ref;
    enum tide_err err = sample->series.metric.is_delta ? locate_delta(otlp, sample, &shard, &ref)
                                                       : locate(otlp, sample, false, &shard, &ref);
    if (err != TIDE_OK)
        return err == TIDE_END ? TIDE_OK : err;
    stage = tide__stager_stage(s, shard);
    add_sample(s, sample, stage, ref);
    err = tide__stager_fits(s, stage);
    return err == TIDE_OK ? stage_exemplars(s, sample, stage, ref) : err;
}

/* Stages the samples whose cache lines have been prefetched. */
static enum tide_err stage_waiting(void *context)
{
    struct tide__otlp_stage *otlp = context;
    enum tide_err err = TIDE_OK;

    for (unsigned i = 0; err == TIDE_OK && i < otlp->waiting_count; i++)
        err = stage_sample(otlp, &otlp->waiting[i]);
    otlp->waiting_count = 0;
    return err;
}

static enum tide_err end_resource(void *context)
{
    struct tide__otlp_stage *otlp = context;
    const enum tide_err err = stage_waiting(otlp);

    otlp->skips_info = false;
    return err;
}

/* Stages a sample, or prefetches its cache line and stages it later, as for remote_write. */
static enum tide_err take_sample(void *context, const struct tide_otlp_sample *sample)
{
    struct tide__otlp_stage *otlp = context;
    enum tide_err err;

    /* No sender has sent target_info, so it counts only once it has valid labels. */
    otlp->s->outcome->samples_received += sample->point != UINT32_MAX;
    if (sample->histogram != NULL || sample->exemplar_count > 0) {
        struct tide_otlp_sample copy = *sample;

        err = stage_waiting(otlp);
        return err == TIDE_OK ? stage_sample(otlp, &copy) : err;
    }
    tide__ref_cache_prefetch(otlp->s->options.cache, sample->series.key);
    if (sample->series.metric.is_delta)
        tide__ref_cache_prefetch(otlp->s->options.cache, fingerprint_key(sample->series.key));
    otlp->waiting[otlp->waiting_count++] = *sample;
    return otlp->waiting_count == TIDE__LOOKUPS_MAX ? stage_waiting(otlp) : TIDE_OK;
}

/* Stages the metadata of a metric, unless the cache says that it is stored. */
static enum tide_err take_metric(void *context, const struct tide_otlp_metric *metric)
{
    const struct tide__otlp_stage *otlp = context;
    struct tide__stager *s = otlp->s;
    struct tide_metadata metadata;
    uint32_t shard, ref;

    /* A shard that has lost series may have lost their metadata, too. */
    if ((!s->body->with_labels && s->body->lost_ref_count == 0 &&
         tide__ref_cache_get(s->options.cache, metric->key, &shard, &ref)) ||
        !tide_otlp_metadata(s->otlp_reader, metric, &metadata))
        return TIDE_OK;
    return tide__stager_metadata(s, &metadata, &metric->key);
}

static enum tide_err stage_body(struct tide__stager *s, struct tide_slice body)
{
    struct tide_diag diag = {{0}};
    enum tide_err err = prepare(s);
    const struct tide_otlp_sink sink = {.context = s->otlp,
                                        .sample = take_sample,
                                        .metric = take_metric,
                                        .resource_end = end_resource,
                                        .refused = refused};

    if (err != TIDE_OK)
        return err;
    tide__ref_cache_begin(s->options.cache);
    err = tide_otlp_read(s->otlp_reader, body, seed_of(s), &sink, &diag);
    tide__ref_cache_end(s->options.cache);
    /* The response says why the request was rejected, not what was wrong with one metric before. */
    if (err != TIDE_OK && diag.text[0] != '\0')
        s->outcome->diag = diag;
    return err;
}

/* Makes a protobuf message of a JSON body. */
static enum tide_err from_json(struct tide__stager *s, struct tide_slice *body,
                               struct tide_otlp_ignored *ignored, struct tide_diag *diag)
{
    enum tide_err err = prepare(s);

    if (err != TIDE_OK)
        return err;
    tide_buf_reset(&s->otlp_message);
    err = tide_otlp_from_json(*body, &s->otlp_message, ignored, diag);
    *body = tide_buf_view(&s->otlp_message);
    return err;
}

static enum tide_err stage_json(struct tide__stager *s, struct tide_slice body)
{
    struct tide_otlp_ignored ignored = {0};
    const enum tide_err err = from_json(s, &body, &ignored, &s->outcome->diag);

    if (err != TIDE_OK)
        return err;
    tide__client_errors_note_ignored(&s->outcome->client_errors, ignored.count, ignored.first.text);
    return stage_body(s, body);
}

/* ---- Naming a data point ---- */

struct search {
    struct tide_otlp_reader *reader;
    uint32_t point;
    struct tide_buf *out;
};

static enum tide_err print_sample(void *context, const struct tide_otlp_sample *sample)
{
    const struct search *search = context;
    struct tide_labels labels;

    if (sample->point != search->point)
        return TIDE_OK;
    if (tide_otlp_labels(search->reader, &sample->series, &labels, NULL) == TIDE_OK)
        tide_labels_print(labels, search->out);
    return TIDE_END;
}

static void ignore_refused(void *context, const struct tide_otlp_metric *metric, uint32_t count,
                           const char *why)
{
    (void)context;
    (void)metric;
    (void)count;
    (void)why;
}

static bool print_point(struct tide__stager *s, struct tide_slice body, uint32_t index,
                        struct tide_buf *out)
{
    struct search search = {.point = index, .out = out};
    const struct tide_otlp_sink sink = {
        .context = &search, .sample = print_sample, .refused = ignore_refused};

    if (prepare(s) != TIDE_OK)
        return false;
    search.reader = s->otlp_reader;
    return tide_otlp_read(s->otlp_reader, body, seed_of(s), &sink, NULL) == TIDE_END;
}

static bool print_json(struct tide__stager *s, struct tide_slice body, uint32_t index,
                       struct tide_buf *out)
{
    struct tide_otlp_ignored counted = {0}; /* stage_json() has reported them. */

    return from_json(s, &body, &counted, NULL) == TIDE_OK && print_point(s, body, index, out);
}

/* ---- Responses ---- */

static void add_retry_header(void *caller, int status)
{
    if (status >= 500 || status == 429)
        tide_http_add_header(caller, "Retry-After", "1");
}

static const char *respond_protobuf(void *caller, int status, const char *text,
                                    const struct tide__write_outcome *outcome,
                                    struct tide_buf *body)
{
    add_retry_header(caller, status);
    return tide__otlp_respond_protobuf(status, text, outcome->points_refused, body);
}

static const char *respond_json(void *caller, int status, const char *text,
                                const struct tide__write_outcome *outcome, struct tide_buf *body)
{
    add_retry_header(caller, status);
    return tide__otlp_respond_json(status, text, "rejectedDataPoints", outcome->points_refused,
                                   body);
}

static const char *respond_grpc(void *caller, int status, const char *text,
                                const struct tide__write_outcome *outcome, struct tide_buf *body)
{
    (void)caller;
    return tide__otlp_respond_grpc(status, text, outcome->points_refused, body);
}

const struct tide__protocol tide__otlp = {.stage = stage_body,
                                          .print = print_point,
                                          .respond = respond_protobuf,
                                          .status_ok = 200,
                                          .statuses = TIDE__STATUSES_OTLP_HTTP};
static const struct tide__protocol grpc_protocol = {.stage = stage_body,
                                                    .print = print_point,
                                                    .respond = respond_grpc,
                                                    .status_ok = 200,
                                                    .statuses = TIDE__STATUSES_OTLP_GRPC};
const struct tide__protocol tide__otlp_json = {.stage = stage_json,
                                               .print = print_json,
                                               .respond = respond_json,
                                               .status_ok = 200,
                                               .statuses = TIDE__STATUSES_OTLP_HTTP};

/* ---- Requests ---- */

/* Takes a request whose protocol is chosen, or which is rejected with err. */
static void take(void *context, struct tide_http_exchange *x, struct tide__write_body *body,
                 struct tide_slice encoding, enum tide_err err, struct tide_diag *diag)
{
    const struct tide__write_caller caller = tide__http_caller(x);
    const enum tide_err tenant_err = tide_tenant_of(x, &body->tenant, diag);

    body->bytes = tide_http_body(x);
    if (err == TIDE_OK)
        err = tenant_err;
    if (err == TIDE_OK)
        err = tide_http_require_length(x, diag);
    if (err == TIDE_OK)
        err = tide__reject_extra_label(x, diag);
    if (err == TIDE_OK)
        err = tide__negotiate_encoding(encoding, &body->encoding, diag);
    tide__write(context, &caller, body, err, diag);
}

void tide__handle_otlp(void *context, struct tide_http_exchange *x)
{
    struct tide__write_body body = {0};
    struct tide_diag diag = {{0}};
    const enum tide_err err =
        tide__negotiate_otlp_type(tide_http_header(x, "Content-Type"), &body.is_text, &diag);

    body.protocol = body.is_text ? &tide__otlp_json : &tide__otlp;
    take(context, x, &body, tide_http_header(x, "Content-Encoding"), err, &diag);
}

void tide__handle_otlp_grpc(void *context, struct tide_http_exchange *x)
{
    struct tide__write_body body = {.protocol = &grpc_protocol};
    struct tide_diag diag = {{0}};

    take(context, x, &body, tide_http_grpc_encoding(x), TIDE_OK, &diag);
}

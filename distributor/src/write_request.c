#include "write_request_private.h"

#include "distributor_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/compare.h"
#include "tide/base/mem.h"

#include <stdio.h>
#include <stdlib.h>

TIDE_COUNTER(samples_ok, "tide_distributor_samples_total", "outcome=\"stored\"",
             "Samples of write requests by outcome.");
TIDE_COUNTER(samples_refused, "tide_distributor_samples_total", "outcome=\"refused\"",
             "Samples of write requests by outcome.");
TIDE_COUNTER(samples_dropped, "tide_distributor_samples_total", "outcome=\"dropped\"",
             "Samples of write requests by outcome.");
TIDE_COUNTER(requests_ok, "tide_distributor_requests_total", "outcome=\"stored\"",
             "Write requests by outcome.");
TIDE_COUNTER(requests_bad, "tide_distributor_requests_total", "outcome=\"refused\"",
             "Write requests by outcome.");
TIDE_COUNTER(requests_failed, "tide_distributor_requests_total", "outcome=\"failed\"",
             "Write requests by outcome.");
TIDE_COUNTER(new_series, "tide_distributor_series_with_labels_total", "",
             "Series sent to their shard without a reference after a miss in the reference cache.");
TIDE_COUNTER(received_bytes, "tide_distributor_received_bytes_total", "",
             "Compressed bytes of write requests.");
TIDE_COUNTER(throttled_share, "tide_distributor_throttled_total", "reason=\"tenant_share\"",
             "Write requests throttled with a retryable error, by reason.");
TIDE_COUNTER(throttled_full, "tide_distributor_throttled_total", "reason=\"in_flight_limit\"",
             "Write requests throttled with a retryable error, by reason.");
TIDE_COUNTER(throttled_rate, "tide_distributor_throttled_total", "reason=\"rate_limit\"",
             "Write requests throttled with a retryable error, by reason.");
TIDE_GAUGE(in_flight_bytes, "tide_distributor_in_flight_bytes", "",
           "Memory reserved by in-flight write requests.");
TIDE_HISTOGRAM_SECONDS(latency, "tide_distributor_write_duration_seconds", "",
                       "Duration of write requests, from the last byte received to the response.");

/* Pauses while a limit of series is divided, which takes some milliseconds. */
#define SCARCE_PAUSE_MS_MIN 30
#define SCARCE_PAUSE_MS_MAX 500
/* Pauses while blocks are written, which takes seconds. */
#define BLOCKS_PAUSE_MS_MIN 250
#define BLOCKS_PAUSE_MS_MAX 2000
/* A request that has lost references in so many passes uses no cached ones any more. */
#define LOSING_PASSES_MAX 3u
/* The text about a rejected sample takes at most this much beside the series and the reason. */
#define COUNTS_BYTES_MAX 56u

/* What a request does after all its pushes have completed. next_state() chooses. All states but
 * RESPOND are carried out by resume(), on the distributor's worker at base.due_ms.
 *
 *   SENDING ──▶ RESPOND, NAME_REFUSED ──▶ the response
 *           ──▶ RESTAGE, RESEND_RETURNED ──▶ SENDING
 *           ──▶ AWAIT_SPLIT ──▶ next_state() chooses again */
enum write_state {
    WRITE_SENDING,         /* Pushes are out. */
    WRITE_RESPOND,         /* The outcome is final. */
    WRITE_NAME_REFUSED,    /* The body is read again, to name a rejected series in the response. */
    WRITE_RESTAGE,         /* The body is staged again, and what is not stored yet is sent. */
    WRITE_RESEND_RETURNED, /* Only the pushes that came back with their bytes are sent again. */
    WRITE_AWAIT_SPLIT      /* A shard was split, and the routing may lack the new one. */
};

struct write_request {
    struct tide__request base;
    struct tide__write_body body; /* Borrows from the caller. */
    struct tide__staged staged;   /* The pushes of this pass. */
    enum write_state state;
    uint32_t losing_passes;          /* Passes in which references were lost. */
    uint64_t samples_stored_earlier; /* By earlier passes. In this one they look like duplicates. */

    pthread_mutex_t lock; /* Guards the fields below while pushes are out. */
    uint32_t pushes_out;
    uint32_t pushes_failed; /* Failed ones, and how many of them came back with their bytes. */
    uint32_t pushes_left;
    uint64_t samples_returned; /* Those of the failed pushes. */
    enum tide_err err;         /* The first push that failed. */
    bool reference_lost;       /* In this pass, a shard did not know a reference. */
    struct tide_buf lost_refs; /* uint64_t[]: those of all passes. body.lost_refs borrows them. */
    bool has_conflict;         /* A shard has another value for the time of a sample. */
    struct tide__write_outcome outcome;
    uint32_t first_refused; /* Index in the body of the first series with a sample that a shard
                               rejected; UINT32_MAX: none. */
    enum tide_err refused_why;
    struct tide_buf refusal;        /* What its shard has said about it. May be empty. */
    bool is_owner_limit;            /* See struct tide_push_result. */
    enum tide_err info_why;         /* Why a shard rejected a sample of target_info. */
    struct tide_buf refused_points; /* If parts may be stored: a bit for each item of the body. */
};

static void request_free(struct write_request *request)
{
    tide__staged_free(&request->staged);
    tide_buf_deinit(&request->refused_points);
    tide_buf_deinit(&request->lost_refs);
    tide_buf_deinit(&request->refusal);
    pthread_mutex_destroy(&request->lock);
    tide_mem_free(request);
}

static void send_token(const struct write_request *request)
{
    const struct tide__staged *staged = &request->staged;
    struct tide__token token;

    token.count = 0;
    for (uint32_t i = 0; i < staged->count; i++)
        if (!tide__token_add(&token, (struct tide_log_position){staged->pushes[i].shard,
                                                                staged->pushes[i].index}))
            return;
    tide__request_token(&request->base, &token);
}

/* Returns how many samples the request has added to the shards so far. */
static uint64_t new_samples(const struct write_request *request)
{
    const struct tide__write_outcome *outcome = &request->outcome;

    return request->samples_stored_earlier + outcome->samples_written +
           outcome->histograms_written - outcome->samples_duplicate;
}

/* Tells the scraper what has become of the pushes of the last pass. */
static void report_pushes(const struct write_request *request)
{
    struct tide_scraped_write *write = request->body.scraped;

    for (uint32_t i = 0; i < request->staged.count; i++) {
        const struct tide__staged_push *push = &request->staged.pushes[i];
        const bool is_final = push->err == TIDE_ERR_INVALID || push->err == TIDE_ERR_TOO_LARGE;
        /* The failure of another shard has ended the request before it could follow a split. */
        const bool is_cut_short =
            push->err == TIDE_ERR_STALE_ROUTING && request->err != TIDE_ERR_STALE_ROUTING;
        /* A shard takes no exempt samples of a time that it is flushing, but all others. */
        const bool awaits_flush = push->err == TIDE_ERR_LIMIT && write->is_exempt;
        const bool shard_works = push->err == TIDE_OK || is_final || is_cut_short || awaits_flush;

        if (shard_works)
            tide_shard_set_add(&write->answered, push->shard);
        if (push->err == TIDE_OK)
            continue;
        for (uint32_t k = 0; k < push->sample_count + push->histogram_count; k++)
            tide__scraped_reject(&request->body, push->items[k],
                                 is_final ? push->err : TIDE_ERR_UNAVAILABLE);
        if (is_final)
            continue;
        write->lacks_extras |= push->metadata_count > 0 || push->exemplar_count > 0;
        tide_shard_set_add(&write->unstored, push->shard);
        if (!push->is_skipped && !shard_works)
            tide_shard_set_add(&write->failed, push->shard);
    }
}

/* Only what is stored uses up the rate. Otherwise the refused flood of one owner would take it from
 * the others. A scrape was charged as a whole before it was queued, and gets the rest back. */
static void charge(struct write_request *request, uint64_t stored, int status)
{
    struct tide__owner_meter *meter = &request->base.meter;
    const struct tide__write_outcome *outcome = &request->outcome;
    uint64_t rejected = outcome->samples_dropped + outcome->histograms_dropped;

    if (request->body.scraped == NULL) {
        tide__owner_meter_end(meter, stored, status < 500);
        return;
    }
    for (size_t i = 0; i < TIDE__CLIENT_ERROR_COUNT; i++)
        rejected += outcome->client_errors.rejected[i];
    if (rejected > 0 && !request->body.is_exempt)
        tide_usage_refund(meter->usage, meter->tenant, meter->rate, rejected);
    tide__owner_meter_end(meter, 0, true); /* The scraper repeats no record that was refused. */
}

/* Responds and ends the request. */
static void respond(struct write_request *request, int status, const char *text)
{
    const struct tide__write_caller caller = request->base.caller;
    const struct tide__write_outcome *outcome = &request->outcome;
    const uint64_t written = outcome->samples_written + outcome->histograms_written;
    const uint64_t stored = new_samples(request) < written ? new_samples(request) : written;
    const struct tide__sent sent = {
        .signal = TIDE_SIGNAL_METRICS,
        .status = status,
        .text = text,
        .has_failed = request->base.has_failed || request->err != TIDE_OK || status >= 500,
        .is_throttled = request->base.is_rate_limited || request->err == TIDE_ERR_LIMIT ||
                        (request->err == TIDE_OK && request->refused_why == TIDE_ERR_MEMORY_SHORT),
        .bytes = request->body.bytes.len,
        .received = outcome->samples_received,
        .stored = stored,
        .duplicates = written - stored + outcome->samples_superseded,
        .relabeled = outcome->samples_dropped + outcome->histograms_dropped,
        .unavailable = outcome->samples_unavailable + request->samples_returned,
        .errors = &outcome->client_errors};
    struct tide_buf body = {0};
    const char *type =
        request->body.protocol->respond(caller.context, status, text, &request->outcome, &body);

    tide_metric_add(status < 300   ? &requests_ok
                    : status < 500 ? &requests_bad
                                   : &requests_failed,
                    1);
    tide_metric_add(&samples_ok, (int64_t)written);
    tide_metric_add(&samples_refused,
                    (int64_t)(outcome->samples_refused - outcome->samples_retried));
    tide_metric_add(&samples_dropped, (int64_t)(sent.relabeled + outcome->samples_superseded));
    tide_metric_observe(&latency, (double)(tide_clock_mono_ns() - request->base.started_ns) / 1e9);
    charge(request, stored, status);
    tide__request_end(&request->base, &sent);
    if (status < 300)
        send_token(request);
    if (request->body.scraped != NULL && request->body.scraped->err == TIDE_OK)
        report_pushes(request);
    request_free(request);
    caller.respond(caller.context, status, type, &body);
}

/* err has the text for a request that has none. */
static void respond_refused(struct write_request *request, enum tide__refusal refusal,
                            enum tide_err err)
{
    char text[sizeof(request->outcome.diag.text)];

    snprintf(text, sizeof(text), "%s",
             request->outcome.diag.text[0] != '\0' ? request->outcome.diag.text
                                                   : tide_err_text(err));
    respond(request, tide__refusal_status(refusal, request->body.protocol->statuses), text);
}

/* Rejects a whole request: nothing of it was stored. */
static void refuse(struct write_request *request, enum tide_err err)
{
    request->outcome = (struct tide__write_outcome){.diag = request->outcome.diag};
    request->outcome.client_errors.counts[TIDE__CLIENT_ERROR_REQUEST_INVALID] = 1;
    request->base.has_failed = true;
    if (request->body.scraped != NULL)
        request->body.scraped->err = err;
    respond_refused(request,
                    request->base.is_rate_limited ? TIDE__REFUSAL_SAMPLE_RATE
                                                  : tide__request_refusal(err),
                    err);
}

/* Responds to a request of which no sample of the sender was rejected. If the protocol has
 * warnings, the response says what else was dropped. */
static void respond_stored(struct write_request *request)
{
    const struct tide__write_outcome *outcome = &request->outcome;
    const uint64_t exemplars = outcome->client_errors.counts[TIDE__CLIENT_ERROR_EXEMPLAR_REFUSED];
    struct tide_diag warning = {{0}};

    if (tide__reports_part(request->body.protocol)) {
        /* Only target_info belongs to no data point. */
        if (outcome->samples_refused > 0)
            tide_diag_set(&warning, "%llu samples of target_info refused: %s",
                          (unsigned long long)outcome->samples_refused,
                          tide_err_text(request->info_why));
        if (exemplars > 0)
            tide_diag_set(&warning,
                          "%llu exemplars dropped: they are out of order, too old or too new",
                          (unsigned long long)exemplars);
        tide_diag_set(&warning, "%s", outcome->client_errors.first.text);
    }
    respond(request, request->body.protocol->status_ok,
            warning.text[0] != '\0' ? warning.text : NULL);
}

/* ---- Room ---- */

/* Takes room for the staged pushes, if they need more than the body. */
static enum tide_err grow_inflight(struct write_request *request)
{
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < request->staged.count; i++)
        bytes += request->staged.pushes[i].bytes.len;
    return tide__request_grow(&request->base, bytes, &request->outcome.diag);
}

/* Makes the sender wait, because its tenant has sent too many samples lately. */
static enum tide_err throttle(struct write_request *request)
{
    const struct tide__owner_meter *meter = &request->base.meter;
    enum tide_err err;

    request->outcome.diag.text[0] = '\0'; /* A bad series is not why. */
    tide_metric_add(&throttled_rate, 1);
    request->base.is_rate_limited = true;
    err = tide_diag_err(&request->outcome.diag, TIDE_ERR_UNAVAILABLE,
                        "this tenant sends more than %llu samples a second (ingestion_rate): send "
                        "again later",
                        (unsigned long long)meter->per_s_max);
    tide_usage_reject(meter->usage, meter->tenant, "ingestion_rate", 1, request->outcome.diag.text,
                      request->base.started_ns / 1000000);
    return err;
}

/* Applies the rate limit as far as that is possible before the body is read. */
static enum tide_err check_rate(struct write_request *request)
{
    struct tide__owner_meter *meter = &request->base.meter;
    const struct tide_tenant_limits limits = tide_limits_get(meter->limits, meter->tenant);
    const bool may_go_on =
        tide__owner_meter_begin(meter, &limits, limits.samples_per_s_max, request->body.bytes.len,
                                request->base.started_ns / 1000000);

    /* An import has no shares: it is slowed down, and loses nothing. */
    return may_go_on && (meter->has_tokens || !request->body.is_import) ? TIDE_OK
                                                                        : throttle(request);
}

static void push_done(void *context, const struct tide_push_result *result);
static void finish(struct write_request *request);

/* Returns whether cached references have led to a shard that the tenant has left in a split. The
 * shard would say so itself, but the tenant must not depend on it any more. */
static bool has_left(const struct write_request *request, uint32_t shard)
{
    const struct tide_routing *routing = &request->body.routing;
    struct tide_shard_range range;

    if (routing->shard_count == routing->initial_count)
        return false;
    range = tide_routing_range(routing, shard);
    return tide_keys_count(tide_shard_range_keys(&range, tide_tenant_hash(request->body.tenant))) ==
           0;
}

/* Notes that the shard of a push does not know the reference of a sample. The lock is held. */
static void note_lost(struct write_request *request, const struct tide__staged_push *push,
                      uint32_t sample)
{
    const uint64_t lost = tide__shard_ref(push->shard, push->refs[sample]);

    request->reference_lost = true;
    tide_buf_add(&request->lost_refs, &lost, sizeof(lost));
}

/* Fails a push for a shard that the tenant has left, without sending it. */
static void lose_push(struct write_request *request, struct tide__staged_push *push)
{
    pthread_mutex_lock(&request->lock);
    for (uint32_t i = 0; i < push->sample_count + push->histogram_count; i++)
        note_lost(request, push, i);
    pthread_mutex_unlock(&request->lock);
    push_done(push, &(struct tide_push_result){.err = TIDE_ERR_STALE_ROUTING});
}

/* Sends the pushes that have their bytes, which are count. */
static void send_pushes(struct write_request *request, uint32_t count)
{
    const struct tide_push_sink *sink = request->base.distributor->options.sink;

    request->state = WRITE_SENDING;
    request->pushes_out = count;
    request->pushes_failed = request->pushes_left = 0;
    request->samples_returned = 0;
    /* The response to the last push ends the request, perhaps before the push has returned. */
    for (struct tide__staged_push *push = request->staged.pushes; count > 0; push++) {
        struct tide_buf bytes = push->bytes;

        if (bytes.len == 0)
            continue;
        count--;
        push->request = request;
        push->bytes = (struct tide_buf){0};
        tide_trace_begin(&push->span, &request->base.span.trace);
        tide_metric_add(&new_series, push->series_count);
        if (has_left(request, push->shard)) {
            TIDE_CODE_PROBE("split: a sender holds back a push for a split shard");
            tide_buf_deinit(&bytes);
            lose_push(request, push);
        } else {
            sink->push(sink->context, push->shard, &bytes, push_done, push);
        }
    }
    if (sink->flush != NULL)
        sink->flush(sink->context);
}

/* Returns whether a push has the same samples as one of the pass before, for the same shard. The
 * caller checks that no split has taken series from that shard in between. So it can only have
 * gained some, and that would show in the items. */
static bool is_same_push(const struct tide__staged_push *push,
                         const struct tide__staged_push *earlier)
{
    const size_t count = (size_t)push->sample_count + push->histogram_count;

    return push->series_count == 0 && push->sample_count == earlier->sample_count &&
           push->histogram_count == earlier->histogram_count &&
           push->exemplar_count == earlier->exemplar_count &&
           push->metadata_count == earlier->metadata_count &&
           memcmp(push->items, earlier->items, count * sizeof(*push->items)) == 0;
}

/* Counts a push as its shard would if it got the push again, and frees its bytes. */
static void skip_push(struct write_request *request, struct tide__staged_push *push, uint64_t index)
{
    struct tide__write_outcome *outcome = &request->outcome;

    outcome->samples_written += push->sample_count;
    outcome->histograms_written += push->histogram_count;
    outcome->samples_duplicate += (uint64_t)push->sample_count + push->histogram_count;
    outcome->exemplars_written += push->exemplar_count;
    push->index = index;
    push->is_complete = true;
    tide_buf_deinit(&push->bytes);
}

/* Skips the pushes that the pass before has stored completely, and returns how many are left.
 *
 * The other pushes are sent whole, although only some of their samples may be missing. These
 * samples take a few bytes each. */
static uint32_t skip_stored(struct write_request *request, const struct tide__staged *before,
                            const struct tide_routing *routing_before)
{
    const struct tide_routing *routing = &request->body.routing;
    uint32_t left = request->staged.count, first = 0;

    for (uint32_t i = 0; i < request->staged.count; i++) {
        struct tide__staged_push *push = &request->staged.pushes[i];

        while (first < before->count && before->pushes[first].shard < push->shard)
            first++;
        for (uint32_t k = first; k < before->count && before->pushes[k].shard == push->shard; k++) {
            if (!before->pushes[k].is_complete || !is_same_push(push, &before->pushes[k]) ||
                tide_routing_epoch(routing, push->shard) !=
                    tide_routing_epoch(routing_before, push->shard))
                continue;
            skip_push(request, push, before->pushes[k].index);
            left--;
        }
    }
    return left;
}

/* Frees the pushes for the shards that the scraper leaves out, and returns their number. */
static uint32_t skip_paused(struct write_request *request)
{
    const struct tide_scraped_write *write = request->body.scraped;
    uint32_t count = 0;

    for (uint32_t i = 0; write != NULL && i < request->staged.count; i++) {
        struct tide__staged_push *push = &request->staged.pushes[i];

        if (push->bytes.len == 0 || !tide_shard_set_has(&write->skipped, push->shard) ||
            has_left(request, push->shard))
            continue;
        push->is_skipped = true;
        push->err = TIDE_ERR_UNAVAILABLE;
        request->outcome.samples_unavailable += push->sample_count + push->histogram_count;
        tide_buf_deinit(&push->bytes);
        count++;
    }
    return count;
}

/* Forgets what an earlier pass has told the scraper, since each pass covers the whole body. */
static void reset_scraped(struct tide_scraped_write *write)
{
    write->err = TIDE_OK;
    write->unstored = write->failed = (struct tide_shard_set){{0}};
    tide_buf_reset(&write->rejects);
}

/* Stages the body and sends the pushes. Nothing is sent unless all of it could be staged. */
static void run(struct write_request *request)
{
    struct tide_distributor *distributor = request->base.distributor;
    struct tide__staged *staged = &request->staged;
    struct tide__staged before = *staged; /* Empty in the first pass. */
    const struct tide_routing routing_before = request->body.routing;
    uint32_t count;
    /* How large a compressed body is shows only while it is decoded. */
    struct tide_memory_consumer *outer_consumer = tide_memory_work_for(&distributor->memory);
    enum tide_err err;

    *staged = (struct tide__staged){0};
    if (request->body.scraped != NULL)
        reset_scraped(request->body.scraped);
    tide__owner_meter_restart(&request->base.meter);
    request->body.routing = tide__request_routing(&request->base);
    err = tide__stage(distributor->stagers, &request->body, &request->outcome, staged);
    tide_memory_work_for(outer_consumer);
    count = skip_stored(request, &before, &routing_before);
    count -= skip_paused(request);
    tide__staged_free(&before);
    if (err == TIDE_ERR_NO_MEMORY)
        request->outcome.diag.text[0] = '\0'; /* It names a bad series at most. */
    if (err == TIDE_OK && tide__owner_meter_must_wait(&request->base.meter))
        err = throttle(request);
    if (err == TIDE_OK)
        err = grow_inflight(request);
    if (err != TIDE_OK) {
        refuse(request, err);
        return;
    }
    if (count == 0) {
        finish(request);
        return;
    }
    send_pushes(request, count);
}

/* ---- The responses of the shards ---- */

/* Returns whether a sample that was rejected for this reason will be stored later. */
static bool is_retried(enum tide_err why)
{
    return tide__waiting_helps(tide__item_refusal(why));
}

/* Returns whether the response should give this reason rather than the one recorded so far. A
 * reason that lets the sender try again goes first; else the first series decides. */
static bool goes_first(const struct write_request *request, uint32_t item, enum tide_err why)
{
    const bool again = is_retried(why);
    const bool had_again = request->refused_why != TIDE_OK && is_retried(request->refused_why);

    return again == had_again ? item < request->first_refused : again;
}

/* Counts a data point whose samples were rejected, once for all of them. */
static void count_refused_point(struct write_request *request, uint32_t point)
{
    struct tide_buf *bits = &request->refused_points;
    const size_t at = point / 8;
    const uint8_t bit = (uint8_t)(1u << point % 8);

    if (point == UINT32_MAX)
        return;
    if (at >= bits->len && tide_buf_reserve(bits, at + 1 - bits->len) != NULL) {
        memset(bits->ptr + bits->len, 0, at + 1 - bits->len);
        bits->len = at + 1;
    }
    if (at < bits->len && (bits->ptr[at] & bit) != 0)
        return;
    request->outcome.points_refused++;
    if (at < bits->len)
        bits->ptr[at] |= bit;
}

/* Makes a rejected sample the one that the response names. */
static void choose_refused(struct write_request *request, uint32_t item, enum tide_err why,
                           const struct tide_push_result *result)
{
    const bool is_explained = tide_push_is_series_limit(why);

    request->first_refused = item;
    request->refused_why = why;
    request->is_owner_limit = is_explained && result->is_owner_limit;
    tide_buf_reset(&request->refusal);
    if (is_explained && tide_slice_is_utf8(result->refusal))
        tide_buf_slice(&request->refusal, result->refusal);
}

/* Tells the scraper that a shard has rejected a sample, and whether to send it again. */
static void report_reject(const struct write_request *request, const struct tide__staged_push *push,
                          const struct tide_push_reject *reject)
{
    struct tide_scraped_write *write = request->body.scraped;
    const bool is_busy = is_retried(reject->why);
    const bool is_final = !is_busy && reject->why != TIDE_ERR_NOT_FOUND;

    if (reject->why == TIDE_ERR_EXISTS) /* An exempt sample is stored beside one in a block. */
        return;
    tide__scraped_reject(&request->body, push->items[reject->index],
                         is_final ? reject->why : TIDE_ERR_UNAVAILABLE);
    if (!is_final)
        tide_shard_set_add(&write->unstored, push->shard);
    if (is_busy)
        tide_shard_set_add(&write->failed, push->shard);
}

/* Returns whether a sample is refused for good because there is no room for its series. */
static bool has_no_room(enum tide_err why)
{
    return tide__client_error_of(why) == TIDE__CLIENT_ERROR_LIMIT && !is_retried(why);
}

static void count_refused(struct write_request *request, const struct tide__staged_push *push,
                          const struct tide_push_result *result)
{
    uint32_t refused = 0, retried = 0, histograms_refused = 0, over_limit = 0, written;

    for (uint32_t i = 0; i < result->reject_count; i++) {
        const struct tide_push_reject *reject = &result->rejects[i];

        if (reject->index >= push->sample_count + push->histogram_count)
            break; /* A broken peer must not make this read past the arrays of the push. */
        if (reject->why == TIDE_ERR_EXISTS && request->body.replaces)
            continue; /* It is stored, as any write is, beside what blocks have for its time. */
        if (request->body.scraped != NULL)
            report_reject(request, push, reject);
        tide__owner_meter_reject(&request->base.meter, push->items[reject->index],
                                 has_no_room(reject->why));
        refused++;
        histograms_refused += reject->index >= push->sample_count;
        request->has_conflict |= reject->why == TIDE_ERR_DUPLICATE_TIMESTAMP;
        if (reject->why == TIDE_ERR_NOT_FOUND || is_retried(reject->why))
            retried++;
        else
            request->outcome.client_errors.rejected[tide__client_error_of(reject->why)]++;
        if (reject->why == TIDE_ERR_NOT_FOUND) {
            TIDE_CODE_PROBE("references: a sender has used a stale one");
            note_lost(request, push, reject->index);
            continue;
        }
        request->outcome.client_errors.counts[tide__client_error_of(reject->why)]++;
        if (tide__reports_part(request->body.protocol))
            count_refused_point(request, push->items[reject->index]);
        if (push->items[reject->index] == UINT32_MAX)
            request->info_why = reject->why;
        /* The shard's text is only about the first of these. */
        if (result->refusal.len > 0 && tide_push_is_series_limit(reject->why) && over_limit++ > 0)
            continue;
        if (goes_first(request, push->items[reject->index], reject->why))
            choose_refused(request, push->items[reject->index], reject->why, result);
    }
    if (request->body.scraped != NULL)
        request->body.scraped->has_owner_limit |= result->is_owner_limit;
    written = push->sample_count + push->histogram_count - refused;
    request->outcome.samples_duplicate +=
        result->duplicate_count < written ? result->duplicate_count : written;
    request->outcome.samples_refused += refused;
    request->outcome.samples_retried += retried;
    request->outcome.samples_unavailable += retried;
    request->outcome.samples_written += push->sample_count - (refused - histograms_refused);
    request->outcome.histograms_written += push->histogram_count - histograms_refused;
    request->outcome.exemplars_written += push->exemplar_count - result->exemplar_reject_count;
    request->outcome.client_errors.counts[TIDE__CLIENT_ERROR_EXEMPLAR_REFUSED] +=
        result->exemplar_reject_count;
}

static void remember_stored(struct tide_ref_cache *cache, const struct tide__staged_push *push,
                            const struct tide_push_result *result)
{
    for (uint32_t i = 0; i < push->stored_count; i++) {
        const uint32_t ref = push->stored[i].ref;
        const uint32_t series = ref & ~TIDE_PUSH_NEW;

        if ((ref & TIDE_PUSH_NEW) == 0)
            tide__ref_cache_put(cache, push->stored[i].key, push->shard, ref);
        else if (series < result->new_ref_count && result->new_refs[series] != TIDE_PUSH_NEW)
            tide__ref_cache_put(cache, push->stored[i].key, push->shard, result->new_refs[series]);
    }
}

static void push_done(void *context, const struct tide_push_result *result)
{
    struct tide__staged_push *push = context;
    struct write_request *request = push->request;
    bool last;

    tide__push_span_end(&push->span, push->shard, result->err);
    for (uint32_t i = 0; i < result->new_ref_count && i < push->series_count; i++) {
        if (result->new_refs[i] != TIDE_PUSH_NEW && !request->body.is_exempt)
            tide__ref_cache_put(request->base.distributor->cache, push->keys[i], push->shard,
                                result->new_refs[i]);
    }
    if (result->err == TIDE_OK)
        remember_stored(request->base.distributor->cache, push, result);
    push->index = result->index;
    push->err = result->err;
    push->is_complete =
        result->err == TIDE_OK && result->reject_count == 0 && result->exemplar_reject_count == 0;
    if (result->rest != NULL) {
        push->bytes = *result->rest;
        *result->rest = (struct tide_buf){0};
    }
    pthread_mutex_lock(&request->lock);
    TIDE_ASSERT(request->state == WRITE_SENDING);
    request->pushes_failed += result->err != TIDE_OK;
    if (result->err != TIDE_OK)
        request->samples_returned += push->sample_count + push->histogram_count;
    request->pushes_left += push->bytes.len > 0;
    if (result->err == TIDE_OK)
        count_refused(request, push, result);
    request->err = tide__deciding_error(request->err, result->err);
    last = --request->pushes_out == 0;
    pthread_mutex_unlock(&request->lock);
    if (last)
        finish(request);
}

/* Returns when to send the request again because it has to wait for its shards: they divide the
 * last places for new series, cannot take more old samples until their blocks are written, or are
 * being split. 0: its sender is to do so. */
static int64_t retry_at(const struct write_request *request)
{
    if (request->err == TIDE_ERR_STALE_ROUTING)
        return tide__request_reroute_at(&request->base);
    if (request->err == TIDE_ERR_OVERLOADED)
        return tide__request_retry_at(&request->base, 1, BLOCKS_PAUSE_MS_MIN, BLOCKS_PAUSE_MS_MAX);
    if (request->err == TIDE_OK && request->refused_why == TIDE_ERR_SERIES_SCARCE)
        return tide__request_retry_at(&request->base, 2, SCARCE_PAUSE_MS_MIN, SCARCE_PAUSE_MS_MAX);
    return 0;
}

/* Returns whether the request is to be sent again, to replace the values that it conflicts with.
 * Replacing is slower than appending and rarely needed, so it is never tried first. */
static bool must_replace(const struct write_request *request)
{
    return request->has_conflict &&
           (request->body.protocol->last_write_wins || request->outcome.has_only_arrival_times) &&
           !request->body.replaces;
}

/* Returns whether the routing has changed since the body was staged. */
static bool has_newer_routing(const struct write_request *request)
{
    return tide__request_routing(&request->base).shard_count != request->body.routing.shard_count;
}

/* Returns the state after the responses of the shards, and when it is due; 0 means at once. */
static enum write_state next_state(const struct write_request *request, int64_t *due_ms)
{
    const bool is_split = request->err == TIDE_ERR_STALE_ROUTING;

    *due_ms = 0;
    /* Each shard counts its own tenants, so the others go on when one refuses the tenant. */
    if ((request->err == TIDE_OK || request->err == TIDE_ERR_LIMIT || is_split) &&
        request->reference_lost && !request->body.with_labels)
        return WRITE_RESTAGE;
    if (is_split && has_newer_routing(request)) {
        TIDE_CODE_PROBE("split: a sender stages its request again");
        return WRITE_RESTAGE;
    }
    *due_ms = retry_at(request);
    if (*due_ms != 0) {
        if (request->err == TIDE_ERR_OVERLOADED && request->pushes_left == request->pushes_failed)
            return WRITE_RESEND_RETURNED;
        return is_split ? WRITE_AWAIT_SPLIT : WRITE_RESTAGE;
    }
    if (request->err != TIDE_OK || request->first_refused == UINT32_MAX)
        return WRITE_RESPOND;
    return must_replace(request) ? WRITE_RESTAGE : WRITE_NAME_REFUSED;
}

/* Responds to the request after all its pushes have completed, or queues it for resume(). */
static void finish(struct write_request *request)
{
    request->state = next_state(request, &request->base.due_ms);
    if (request->state != WRITE_RESPOND) {
        tide__slow_add(&request->base);
        return;
    }
    if (request->err != TIDE_OK)
        request->outcome.diag.text[0] = '\0'; /* A bad series is not why a push has failed. */
    /* A shard has the same error for an exempt push that has to wait for a flush. */
    if (request->err == TIDE_ERR_LIMIT && request->body.is_exempt)
        request->err = tide_diag_err(&request->outcome.diag, TIDE_ERR_UNAVAILABLE,
                                     "the import waits until blocks are written, unless its tenant "
                                     "is new and exceeds limits.max_tenants");
    if (request->err == TIDE_ERR_LIMIT && is_retried(request->refused_why))
        request->err = TIDE_ERR_UNAVAILABLE; /* Another shard will store its samples later. */
    /* The limit of series rejects single samples; only the limit of tenants rejects a push. */
    if (request->err == TIDE_ERR_LIMIT) {
        request->outcome.client_errors.counts[TIDE__CLIENT_ERROR_LIMIT]++;
        request->outcome.client_errors.rejected[TIDE__CLIENT_ERROR_LIMIT] +=
            request->samples_returned;
        request->samples_returned = 0;
        tide_diag_set(&request->outcome.diag, "no more tenants are accepted (limits.max_tenants)");
    }
    if (request->err == TIDE_ERR_NO_MEMORY)
        tide_diag_set(&request->outcome.diag,
                      "an ingester is out of memory (storage.memory_limit)");
    if (request->err == TIDE_ERR_OVERLOADED)
        tide_diag_set(&request->outcome.diag,
                      "old samples have to wait until blocks are written: send again");
    if (request->err != TIDE_OK) {
        respond_refused(request, tide__request_refusal(request->err), request->err);
    } else if (request->outcome.series_refused > 0 || request->outcome.diag.text[0] != '\0') {
        respond_refused(request, TIDE__REFUSAL_INVALID_ITEMS, TIDE_ERR_INVALID);
    } else {
        respond_stored(request);
    }
}

/* Returns why the first rejected sample was rejected. */
static struct tide_slice refusal_text(const struct write_request *request)
{
    if (request->refusal.len > 0)
        return tide_buf_view(&request->refusal);
    if (request->refused_why == TIDE_ERR_UNSUPPORTED)
        return TIDE_SLICE("too many HA replicas write this series (ha.replica_label)");
    return tide_slice_str(
        request->refused_why == TIDE_ERR_LIMIT
            ? "more than 100 million series or 28 GiB of samples of a tenant in a shard"
            : tide_err_text(request->refused_why));
}

/* Returns the key of the series limit that has rejected it. */
static const char *refusing_limit(const struct write_request *request)
{
    if (request->is_owner_limit)
        return "max_global_series_per_owner";
    if (request->refused_why == TIDE_ERR_MEMORY_LIMIT)
        return "memory_limit";
    return request->refused_why == TIDE_ERR_SERIES_LIMIT ? "max_global_series_per_user"
                                                         : "max_global_series_per_metric";
}

/* Names the series of the first rejected sample in the response, by reading the body again. */
static void name_refused(struct write_request *request)
{
    struct tide__write_outcome *outcome = &request->outcome;
    const uint64_t samples =
        outcome->samples_refused + outcome->samples_written + outcome->histograms_written;
    const struct tide_diag before = outcome->diag;
    const struct tide_slice reason = refusal_text(request);
    /* A long series is cut, so that the reason is not. */
    const size_t room = sizeof(before.text) - COUNTS_BYTES_MAX;
    const size_t name_bytes_max = reason.len < room ? room - reason.len : 0;
    struct tide_buf name = {0};

    tide__stage_print(request->base.distributor->stagers, &request->body, request->first_refused,
                      &name);
    outcome->diag.text[0] = '\0';
    tide_diag_set(&outcome->diag, "%llu of %llu samples refused; first in %.*s: %.*s",
                  (unsigned long long)outcome->samples_refused, (unsigned long long)samples,
                  TIDE_SLICE_ARGS(tide_slice_cut_utf8(tide_buf_view(&name), name_bytes_max)),
                  TIDE_SLICE_ARGS(reason));
    if (tide_push_is_series_limit(request->refused_why))
        tide_usage_reject(request->base.distributor->options.usage, request->body.tenant,
                          refusing_limit(request), outcome->samples_refused, outcome->diag.text,
                          tide_clock_mono_ms());
    if (before.text[0] != '\0' && tide__reports_part(request->body.protocol)) {
        const struct tide_diag refused = outcome->diag;

        outcome->diag.text[0] = '\0';
        tide_diag_set(&outcome->diag, "%s; and %s", before.text, refused.text);
    }
    tide_buf_deinit(&name);
}

/* Keeps the next pass from using the references that were lost: their series had no samples left
 * and were dropped, or they are in a new shard. */
static void avoid_lost(struct write_request *request)
{
    uint64_t *lost = (uint64_t *)(void *)request->lost_refs.ptr;
    const size_t count = request->lost_refs.len / sizeof(*lost);

    if (count > 0)
        qsort(lost, count, sizeof(*lost), tide_compare_u64);
    request->body.lost_refs = lost;
    request->body.lost_ref_count = count;
    request->losing_passes++;
    if (request->losing_passes == LOSING_PASSES_MAX || request->lost_refs.failed)
        request->body.with_labels = true;
}

/* Begins another pass over the body. A sample that is stored twice changes nothing. */
static void restage(struct write_request *request)
{
    if (request->reference_lost)
        avoid_lost(request);
    request->body.replaces |= must_replace(request);
    tide_buf_reset(&request->refused_points);
    request->reference_lost = request->has_conflict = false;
    request->err = TIDE_OK;
    request->samples_stored_earlier = new_samples(request);
    request->samples_returned = 0;
    request->outcome = (struct tide__write_outcome){0};
    request->first_refused = UINT32_MAX;
    request->refused_why = TIDE_OK;
    run(request);
}

/* Carries out the state of a queued request. */
static void resume(struct tide__request *base)
{
    struct write_request *request = (struct write_request *)base;

    switch (request->state) {
    case WRITE_RESTAGE:
        restage(request);
        break;
    case WRITE_RESEND_RETURNED:
        request->err = TIDE_OK;
        send_pushes(request, request->pushes_left);
        break;
    case WRITE_AWAIT_SPLIT:
        finish(request); /* It waits again if the new shard has no leader yet. */
        break;
    default:
        TIDE_ASSERT(request->state == WRITE_NAME_REFUSED);
        name_refused(request);
        respond_refused(request, tide__item_refusal(request->refused_why), request->refused_why);
    }
}

/* ---- Admission ---- */

static const struct tide__request_kind kind = {.items = "samples",
                                               .in_flight_bytes = &in_flight_bytes,
                                               .throttled_share = &throttled_share,
                                               .throttled_full = &throttled_full,
                                               .resume = resume};

enum tide_err tide__next_extra_label(const struct tide_http_exchange *x, size_t *at,
                                     struct tide_label *out, struct tide_diag *diag)
{
    struct tide_slice text;
    size_t sign;

    if (!tide_http_param_next(x, "extra_label", at, &text))
        return TIDE_END;
    sign = tide_slice_find(text, TIDE_SLICE("="));
    if (sign == SIZE_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "extra_label has no =: %.*s",
                             TIDE_SLICE_ARGS(text));
    *out = (struct tide_label){{text.ptr, sign}, {text.ptr + sign + 1, text.len - sign - 1}};
    return TIDE_OK;
}

enum tide_err tide__reject_extra_label(const struct tide_http_exchange *x, struct tide_diag *diag)
{
    struct tide_slice label;

    for (size_t at = 0; tide_http_param_next(x, "extra_label", &at, &label);)
        if (label.len > 0)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "the parameter extra_label is only supported for lines of text: "
                                 "add the label in the sender, or with write_relabel_configs");
    return TIDE_OK;
}

void tide__write(struct tide_distributor *distributor, const struct tide__write_caller *caller,
                 const struct tide__write_body *body, enum tide_err err,
                 const struct tide_diag *diag)
{
    struct write_request *request = tide_mem_new(sizeof(*request));

    if (request == NULL) {
        static const struct tide__write_outcome nothing;
        struct tide_buf text = {0};
        const int status =
            tide__refusal_status(TIDE__REFUSAL_UNAVAILABLE, body->protocol->statuses);
        const char *type = body->protocol->respond(caller->context, status, NULL, &nothing, &text);

        caller->respond(caller->context, status, type, &text);
        return;
    }
    request->base = (struct tide__request){.kind = &kind,
                                           .distributor = distributor,
                                           .inflight = distributor->inflight[TIDE_SIGNAL_METRICS],
                                           .caller = *caller,
                                           .tenant = body->tenant};
    request->body = *body;
    request->first_refused = UINT32_MAX;
    request->body.meter = body->is_exempt || body->is_import ? NULL : &request->base.meter;
    tide__request_begin(&request->base, TIDE_RATE_SAMPLES);
    pthread_mutex_init(&request->lock, NULL);
    tide_metric_add(&received_bytes, (int64_t)body->bytes.len);

    if (err != TIDE_OK)
        request->outcome.diag = *diag;
    else
        err = tide__request_admit(&request->base, body->bytes.len, &request->outcome.diag);
    /* The scraper has applied the rate limit before it queued the samples. */
    if (err == TIDE_OK && body->scraped == NULL)
        err = check_rate(request);
    if (err != TIDE_OK) {
        refuse(request, err);
        return;
    }
    run(request);
}

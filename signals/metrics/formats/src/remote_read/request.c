/* Parses and encodes remote read requests. */
#include "tide/formats/remote_read.h"

#include "tide/proto/proto.h"
#include "tide/signal/catalog.h"

#include "store.pb-c.h"

#include "prometheus.pb-c.h"

/* Keeps the sum of a time and a lookback from overflowing. */
#define TIME_MS_MAX (INT64_MAX / 4)

static enum tide_err check_matchers(const Prometheus__Query *query, struct tide_diag *diag)
{
    if (query->n_matchers > TIDE_READ_MATCHERS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "a query has more than %d matchers",
                             TIDE_READ_MATCHERS_MAX);
    for (size_t i = 0; i < query->n_matchers; i++) {
        const Store__Matcher *m = query->matchers[i];

        if ((unsigned)m->op > STORE__MATCHER__OP__NRE)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "a matcher has an unknown type");
        if (m->name.len == 0)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "a matcher has no label name");
        if (!tide_slice_is_utf8(tide_proto_slice(m->name)) ||
            !tide_slice_is_utf8(tide_proto_slice(m->value)))
            return tide_diag_err(diag, TIDE_ERR_INVALID, "a matcher is not UTF-8");
    }
    return TIDE_OK;
}

static int64_t within(int64_t ms)
{
    return ms > TIME_MS_MAX ? TIME_MS_MAX : ms < -TIME_MS_MAX ? -TIME_MS_MAX : ms;
}

/* Chooses the first response type that is known. */
static enum tide_err choose_type(const Prometheus__ReadRequest *message, bool *streamed,
                                 struct tide_diag *diag)
{
    for (size_t i = 0; i < message->n_accepted_response_types; i++) {
        const unsigned type = (unsigned)message->accepted_response_types[i];

        *streamed = type == PROMETHEUS__READ_REQUEST__RESPONSE_TYPE__STREAMED_XOR_CHUNKS;
        if (*streamed || type == PROMETHEUS__READ_REQUEST__RESPONSE_TYPE__SAMPLES)
            return TIDE_OK;
    }
    if (message->n_accepted_response_types == 0)
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_INVALID,
                         "none of the accepted response types is supported");
}

enum tide_err tide_remote_read_request_parse(struct tide_slice body, struct tide_arena *arena,
                                             struct tide_remote_read_request *out,
                                             struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;
    const Prometheus__ReadRequest *message =
        tide_proto_read(&prometheus__read_request__descriptor, body, arena, &err);

    *out = (struct tide_remote_read_request){.queries = NULL};
    if (err == TIDE_ERR_CORRUPT)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the read request is malformed");
    if (message == NULL)
        return err;
    if (message->n_queries > TIDE_READ_QUERIES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the request has more than %d queries",
                             TIDE_READ_QUERIES_MAX);
    out->queries = tide_arena_new_array(arena, message->n_queries + 1, sizeof(*out->queries));
    if (out->queries == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = choose_type(message, &out->streamed, diag);
    for (size_t i = 0; err == TIDE_OK && i < message->n_queries; i++) {
        const Prometheus__Query *query = message->queries[i];
        struct tide_read_query *q = &out->queries[i];

        q->start_ms = within(query->start_ms);
        q->end_ms = within(query->end_ms);
        err = check_matchers(query, diag);
        if (err == TIDE_OK)
            err = tide_matchers_from_messages(query->matchers, query->n_matchers, tide_matcher_init,
                                              arena, &q->matchers, diag);
        if (err == TIDE_OK) {
            q->matcher_count = query->n_matchers;
            out->query_count++;
        }
    }
    if (err != TIDE_OK)
        tide_remote_read_request_release(out);
    return err;
}

void tide_remote_read_request_release(struct tide_remote_read_request *request)
{
    for (size_t i = 0; i < request->query_count; i++)
        tide_matchers_release(request->queries[i].matchers, request->queries[i].matcher_count);
    request->query_count = 0;
}

void tide_remote_read_request_encode(const struct tide_remote_read_request *request,
                                     struct tide_buf *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    Prometheus__ReadRequest__ResponseType type =
        request->streamed ? PROMETHEUS__READ_REQUEST__RESPONSE_TYPE__STREAMED_XOR_CHUNKS
                          : PROMETHEUS__READ_REQUEST__RESPONSE_TYPE__SAMPLES;
    Prometheus__Query query, *queries[] = {&query};
    Prometheus__ReadRequest message;

    out->failed = out->failed || arena == NULL;
    /* Concatenated requests are one request. */
    for (size_t i = 0; !out->failed && i < request->query_count; i++) {
        const struct tide_read_query *q = &request->queries[i];

        prometheus__query__init(&query);
        query.start_ms = q->start_ms;
        query.end_ms = q->end_ms;
        query.n_matchers = q->matcher_count;
        query.matchers = tide_matchers_to_messages(q->matchers, q->matcher_count, arena);
        out->failed = query.matchers == NULL;
        if (out->failed)
            break;
        prometheus__read_request__init(&message);
        message.n_queries = 1;
        message.queries = queries;
        tide_proto_write(&message, out);
    }
    prometheus__read_request__init(&message);
    message.n_accepted_response_types = 1;
    message.accepted_response_types = &type;
    tide_proto_write(&message, out);
    tide_arena_free(arena);
}

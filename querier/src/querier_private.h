/* What the files of the querier share. The README has their layers. */
#ifndef TIDE_QUERIER_PRIVATE_H
#define TIDE_QUERIER_PRIVATE_H

#include "query_origin_private.h"

#include "tide/base/map.h"
#include "tide/base/memory_budget.h"
#include "tide/codec/json.h"
#include "tide/labels/policy.h"
#include "tide/promql/parse.h"
#include "tide/querier/querier.h"
#include "tide/signal/query_memory.h"
#include "tide/tenant/tenant.h"
#include "tide/tracing/trace.h"

#include <pthread.h>

/* Largest form with a query. A query may have 1 MiB, which percent-encoding makes up to 3 MiB. */
#define TIDE__FORM_BYTES_MAX (4u << 20)

struct call;
struct share;
struct tide_logs_params;
struct tide_top_k;

/* An endpoint of the APIs for logs and traces. It has one of the two functions. */
struct endpoint {
    const char *methods; /* NULL ends a table. */
    const char *path;
    enum tide_http_permission needs;
    enum tide_http_restricted restricted;
    /* Runs as a query. It responds, or returns an error that is explained in call->diag. */
    enum tide_err (*serve)(struct call *call);
    void (*handler)(void *querier, struct tide_http_exchange *x);
};

/* The context of a route that has endpoint.serve. */
struct query_route {
    struct tide_querier *querier;
    enum tide_err (*serve)(struct call *call);
};

struct tide_querier {
    struct tide_querier_options options;
    struct tide_source source;       /* The source of the options, for several tenants at once. */
    struct tide_arena *query_routes; /* Holds each struct query_route. */
    struct tide_query_budget budget; /* For all calls together. */
    pthread_mutex_t active_lock;     /* Guards the next two fields, and the links of the list. */
    struct call *active;
    struct tide_querier_limits bounds; /* Now in effect. */

    pthread_mutex_t
        share_lock; /* Guards the fields below, and the fields of each share except its budget. */
    struct tide_map shares;
    uint64_t busy_shares; /* Those with running calls. */

    pthread_mutex_t top_queries_lock; /* Guards the next field. */
    struct tide_top_k *top_queries;   /* See top_queries.c. */
};

/* A shard that could not respond. */
struct missing_shard {
    uint32_t shard;
    enum tide_err why;
    struct tide_diag detail; /* Empty: no details are known. */
};

/* The state of a call. It lives as long as the handler runs. */
struct call {
    struct tide_querier *querier;
    struct tide_http_exchange *x;
    struct tide_http_slot *slot;
    /* What the call reads: one tenant or several. For a restricted user they have their policies
     * (tide/labels/policy.h). */
    struct tide_slice tenant;
    struct tide_slice tenant_names;    /* The same without policies, for limits and lists. */
    struct tide_query_memory memory;   /* Its arena, and lists that live as long as the call. */
    struct tide_querier_limits bounds; /* In force when the call began. */
    struct tide_query_limits limits;
    struct tide_memory_consumer consumer;
    struct tide_memory_consumer *outer_consumer; /* That of the thread before the call. */
    struct tide_read_consistency read_consistency;
    struct share *share; /* The tenant's. */
    struct tide_diag diag;
    uint32_t retries;              /* How often the call was evaluated again. */
    struct tide_diag retry_reason; /* Why that was last done, which names the shard; or empty. */

    const char *refused_by; /* The limit of the tenant that the call has exceeded, as its key in
                               limits.tenants. NULL: none. */

    bool partial; /* The response may lack shards. */
    /* A leaf lock. Guards the fields below during calls to the source. */
    pthread_mutex_t missing_lock;
    struct missing_shard *missing; /* On the heap; each shard once. */
    size_t missing_count;
    size_t missing_capacity;
    bool missing_overflow; /* There was no memory to record another one. */

    /* The entry of a query in the list of running queries: see active_queries.c. */
    uint64_t id;        /* 0: not in the list. */
    uint64_t user_hash; /* The list may cut the name, so this covers all of it. */
    struct call *prev, *next;
    int64_t begun_mono_ns, begun_wall_ms;
    struct tide_buf about; /* Tenant, path, and the beginning of the query. */
    size_t about_tenant;   /* Where they end. */
    size_t about_path;
    struct tide__query_origin origin;

    struct tide_trace_span span;
    bool failed;      /* The response is an error. */
    bool is_browsing; /* The query has the parameter `browse`. */
};

/* Returns whether the user is restricted. The response must then not tell how much work the call
 * was, because that depends on hidden data in the same chunks and blocks. */
static inline bool tide__call_is_restricted(const struct call *call)
{
    return tide_policy_restricts(call->tenant);
}

/* Begins a call: finds the tenant, makes the arena, sets the deadline from the parameter timeout,
 * and cancels the call if the client disconnects. After a failure the response has been sent, and
 * nothing is left to free. */
TIDE_CHECK_RESULT enum tide_err tide__call_begin(struct call *call, struct tide_querier *querier,
                                                 struct tide_http_exchange *x);
/* Does the same for a call that may take long, and adds it to the list of running queries. */
TIDE_CHECK_RESULT enum tide_err tide__query_begin(struct call *call, struct tide_querier *querier,
                                                  struct tide_http_exchange *x);
/* Frees the memory of a call, after its response was sent. */
void tide__call_finish(struct call *call);

/* ---- errors.c ---- */

/* Responds with call->diag, or the error's own text: in the form of the API that was called. */
void tide__call_fail(struct call *call, enum tide_err err);
/* Does the same for a request that has no call. */
void tide__respond_error(struct tide_http_exchange *x, enum tide_err err, const char *message);
/* Explains in call->diag why an engine has failed with `diag`, and returns the error for the
 * response. */
enum tide_err tide__evaluation_error(struct call *call, enum tide_err err,
                                     const struct tide_diag *diag);
/* Returns err, the result of a charge, and explains TIDE_ERR_LIMIT in call->diag. */
TIDE_CHECK_RESULT enum tide_err tide__call_charged(struct call *call, enum tide_err err);
/* Explains in call->diag that the query needs more memory than it may use, and returns
 * TIDE_ERR_LIMIT. A full arena means this, and not that the machine has no memory. */
enum tide_err tide__call_over_memory(struct call *call);
/* If the call has exceeded a memory limit, adds to call->diag how much it and all other calls
 * hold. */
void tide__call_explain_memory(struct call *call);
/* Counts a response that tide__respond_error() has not sent. */
void tide__response_count(bool complete);
/* Returns whether a request is for /api/v3 of Jaeger, which has envelopes of its own. */
bool tide__jaeger_is_v3(const struct tide_http_exchange *x);

/* ---- limits.c ---- */

/* Returns the limits of the process that are now in effect. Threads: any. */
struct tide_querier_limits tide__process_limits(struct tide_querier *querier);
/* Returns the limits that are now in effect for a tenant. For several, as in "a|b", the lowest of
 * theirs apply. Threads: any. */
struct tide_querier_limits tide__tenant_query_limits(struct tide_querier *querier,
                                                     struct tide_slice tenants);
/* Returns the key of the configuration that has set the limit for memory, which the call has
 * exceeded. */
const char *tide__memory_limit_name(struct call *call);
/* If the call has exceeded its limit on samples or series, adds that limit to call->diag. Records
 * rejections by a limit of the tenant. */
void tide__limits_explain(struct call *call);

/* ---- admission.c ---- */

/* Checks the length of the time range that a call reads. Errors: TIDE_ERR_LIMIT, explained in
 * call->diag. */
TIDE_CHECK_RESULT enum tide_err tide__range_check(struct call *call, int64_t range_ms);
/* Returns whether the tenant has blocked queries. */
bool tide__blocks_some(const struct call *call);
/* Checks one textual form of a query against them. Errors: as above. */
TIDE_CHECK_RESULT enum tide_err tide__blocked_check(struct call *call, struct tide_slice text);
/* Checks the time range, and whether the tenant's configuration rejects the query because of its
 * text. */
TIDE_CHECK_RESULT enum tide_err tide__query_admit(struct call *call,
                                                  const struct tide_engine_params *params);
/* Parses a LogQL query, and checks it against the limits of the tenant: time range, entries and
 * blocked queries. Errors, explained in call->diag: TIDE_ERR_LIMIT, those of the parser;
 * TIDE_ERR_INVALID for a metric query if needs_lines is set. */
TIDE_CHECK_RESULT enum tide_err
tide__logql_admit(struct call *call, const struct tide_logs_params *params, bool needs_lines);

/* ---- read_consistency.c ---- */

/* Reads the parameters consistency and token, or their headers, into the call, and points the
 * limits to it. Errors: TIDE_ERR_INVALID, explained in call->diag; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__call_consistency(struct call *call);

/* ---- shard_retry.c ---- */

/* Reads the parameter partial_response. If it is set, the source reports missing shards and does
 * not fail. Errors: TIDE_ERR_INVALID, explained in call->diag. */
TIDE_CHECK_RESULT enum tide_err tide__call_partial(struct call *call);
/* After the error of a damaged or lost block, prepares a partial response and returns true, unless
 * the parameter partial_response has decided. */
bool tide__call_retry_partial(struct call *call, enum tide_err err);
/* Returns whether the caller must retry the whole call: it failed for a shard that has no leader
 * now, there is time left, and nothing of the response has been sent. Then this function has waited
 * and reset the counts. If it returns false, *err is the result of the call.
 * why  Explains *err. It may be call->diag. */
bool tide__call_retry(struct call *call, enum tide_err *err, const struct tide_diag *why);
void tide__missing_forget(struct call *call);
bool tide__missing_any(const struct call *call);
#define TIDE__STILL_REPLAYING "some data of this time is still being replayed from the WAL archive"
/* For responses that cannot have a warning. Errors with call->diag: TIDE_ERR_UNAVAILABLE, if the
 * call has read a time that is still being replayed. */
TIDE_CHECK_RESULT enum tide_err tide__call_require_complete(struct call *call);
/* Like tide__call_retry() with call->diag, for queries that require complete data. It does not wait
 * for a replay, which can take minutes: the tenant's other queries would have no thread. */
bool tide__call_retry_unless_replaying(struct call *call, enum tide_err *err);
/* Writes an array with a warning for each missing shard, and one if a shard is still replaying. */
void tide__missing_write(struct call *call, struct tide_json *json);

/* Returns whether a list has the queries of `owner`. A list without a tenant has those of all. */
static inline bool tide__list_covers(struct tide_slice tenant, struct tide_slice owner)
{
    return tenant.len == 0 || tide_slice_eq(tenant, owner);
}

/* ---- top_queries.c ---- */

/* Errors: TIDE_ERR_NO_MEMORY, and tide__top_queries_deinit() must still be called. */
TIDE_CHECK_RESULT enum tide_err tide__top_queries_init(struct tide_querier *querier);
void tide__top_queries_deinit(struct tide_querier *querier);
/* Adds a query that has ended, and logs it if it was slow. */
void tide__top_queries_add(const struct call *call);
/* Writes the queries of a tenant that took the most time into the open array. */
void tide__top_queries_write(struct tide_querier *querier, struct tide_slice tenant,
                             struct tide_json *json);

/* ---- query_list.c ---- */

/* Returns whether a list of this size takes no more items. */
bool tide__list_is_full(size_t bytes);
/* Returns whether another item fits into a list. */
bool tide__list_has_room(const struct tide_json *json);
/* In a cluster, writes the address of this process into the open object. */
void tide__process_write(const struct tide_querier *querier, struct tide_json *json);

/* ---- active_queries.c ---- */

void tide__active_init(struct tide_querier *querier);
void tide__active_deinit(struct tide_querier *querier);
/* Adds a call to the list of running queries, and begins its span. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__active_add(struct call *call);
void tide__active_remove(struct call *call); /* Allowed for calls that are not in the list. */
/* Writes the running and waiting queries of a tenant into the open array. */
void tide__active_write(struct tide_querier *querier, struct tide_http_server *server,
                        struct tide_slice tenant, struct tide_json *json);
enum tide__cancel { TIDE__CANCEL_NOT_FOUND, TIDE__CANCEL_DONE, TIDE__CANCEL_NOT_OWN };
/* Cancels the query of the request's tenant that has this id. With `user`, only if it is of that
 * user. */
enum tide__cancel tide__active_cancel(struct tide_querier *querier, struct tide_http_server *server,
                                      const struct tide_querier_list_request *list_request,
                                      struct tide_slice id, const struct tide_slice *user);

/* ---- tenant_fair_share.c ---- */

/* Enter and leave surround each call of a tenant. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__share_enter(struct tide_querier *querier,
                                                  struct tide_slice tenant, struct share **out);
void tide__share_leave(struct tide_querier *querier, struct share *share);
/* Returns the budget of all calls of the tenant; that of the querier is above it. */
struct tide_query_budget *tide__share_budget(struct share *share);
/* Counts a live tail of the tenant, which keeps the share until it is removed. Returns false if
 * there are tails_max already; 0 is no limit. */
TIDE_CHECK_RESULT bool tide__share_add_tail(struct tide_querier *querier, struct share *share,
                                            uint64_t tails_max);
void tide__share_remove_tail(struct tide_querier *querier, struct share *share);
/* Returns how many threads a query that begins now may use. */
unsigned tide__share_threads(struct tide_querier *querier);
/* Does the same within the limit of the call's tenant. */
unsigned tide__call_threads(struct call *call);

/* ---- params.c ---- */

/* Reads a time: float seconds or RFC 3339. If it is absent, returns fallback_ms, or an error if
 * required. Errors: TIDE_ERR_INVALID with Prometheus' words in call->diag. */
TIDE_CHECK_RESULT enum tide_err tide__param_time(struct call *call, const char *name, bool required,
                                                 int64_t fallback_ms, int64_t *out_ms);
/* Reads a duration: float seconds or "5m". It may be 0 or negative. */
TIDE_CHECK_RESULT enum tide_err tide__param_duration(struct call *call, const char *name,
                                                     bool required, int64_t fallback_ms,
                                                     int64_t *out_ms);
/* Checks the step of a range query. Errors: TIDE_ERR_INVALID, explained in call->diag. */
TIDE_CHECK_RESULT enum tide_err tide__step_check(struct call *call, int64_t range_ms,
                                                 int64_t step_ms);
/* Parses the query, which the caller releases even after an error. Errors: those of
 * tide_promql_parse_within(), explained in call->diag. */
TIDE_CHECK_RESULT enum tide_err tide__param_query(struct call *call, struct tide_promql *out);
/* Reads start and end of a call over series or labels. If they are absent, the range is all time.
 * An end before the start is an error if ordered is set; otherwise they are exchanged, as in
 * Prometheus. */
TIDE_CHECK_RESULT enum tide_err tide__param_range(struct call *call, bool ordered,
                                                  int64_t *start_ms, int64_t *end_ms);

/* The following are for the APIs of logs and traces. Their errors are TIDE_ERR_INVALID, explained
 * in call->diag. */

/* The year 2116. Later times are clamped, so that the difference of two cannot overflow. */
#define TIDE__TIME_NS_MAX (INT64_MAX / 2)
/* Returns a parameter, or an empty slice if it is absent. */
struct tide_slice tide__param_text(const struct call *call, const char *name);
/* Explains that a parameter is not what is expected, such as "a number", and returns the error. */
enum tide_err tide__param_invalid(struct call *call, const char *name, const char *expected);
/* Reads seconds, nanoseconds or RFC 3339, and leaves *ns unchanged if the parameter is absent. */
TIDE_CHECK_RESULT enum tide_err tide__param_time_ns(struct call *call, const char *name,
                                                    int64_t *ns);
/* Reads a number above 0, and leaves *count unchanged if it is absent. */
TIDE_CHECK_RESULT enum tide_err tide__param_count(struct call *call, const char *name,
                                                  uint32_t *count);
/* Reads the time range from start, end and since. The default is the last hour. */
TIDE_CHECK_RESULT enum tide_err tide__param_range_ns(struct call *call, int64_t *start_ns,
                                                     int64_t *end_ns);
/* Reads the step. The default is whole seconds, and divides the range into about steps_default. */
TIDE_CHECK_RESULT enum tide_err tide__param_step_ns(struct call *call, int64_t range_ns,
                                                    int64_t steps_default, int64_t *step_ns);

/* ---- request_lifecycle.c ---- */

/* A successful response, {"status":"success","data": … }. It is streamed once it is large. */
struct response {
    struct call *call;
    struct tide_buf buf;
    struct tide_json json; /* Writes the data. */
    const char *content_type;
    bool streaming;
    /* The client has gone, or there was no memory. The rest is not written. A call that fails after
     * the response has begun sets it, too. */
    enum tide_err err;
};

void tide__response_begin(struct response *response, struct call *call);
/* Begins a response that is an object without this envelope. */
void tide__response_begin_bare(struct response *response, struct call *call);
/* Sends what was written if enough is buffered. Called between items. */
void tide__response_flush(struct response *response);
/* Prometheus' warning that the parameter `limit` has left something out. */
#define TIDE__TRUNCATED TIDE_SLICE("results truncated due to limit")
/* Ends the response. Warnings and infos may be NULL with count 0. */
void tide__response_end(struct response *response, const struct tide_slice *warnings,
                        size_t warning_count, const struct tide_slice *infos, size_t info_count);
/* Sends the rest of a response whose buffer is complete. It need not be JSON. */
void tide__response_finish(struct response *response);
/* Handles a whole call that responds with an object; write writes its fields. */
void tide__respond_object(struct tide_querier *querier, struct tide_http_exchange *x,
                          void (*write)(const struct tide_querier *querier,
                                        struct tide_json *json));

/* ---- prometheus/query.c ---- */

/* Sets the tenant and the threads of a query and evaluates it, again while shards have no leader.
 * Errors with diag: those of tide_engine_query(). */
TIDE_CHECK_RESULT enum tide_err tide__promql_run(struct call *call,
                                                 struct tide_engine_params *params,
                                                 struct tide_engine_result **out,
                                                 struct tide_diag *diag);
/* Serves a request from the result of a fixed instant query, at the time in its parameter `time`.
 * `respond` sends the response, or returns an error that it has explained in call->diag. */
void tide__serve_fixed_query(struct tide_querier *querier, struct tide_http_exchange *x,
                             const char *query,
                             enum tide_err (*respond)(struct call *call,
                                                      const struct tide_engine_result *result));
/* Writes the fields resultType and result, with the first series_count series. */
void tide__write_result(struct response *response, const struct tide_engine_result *result,
                        size_t series_count);

/* ---- loki/routes.c, jaeger/routes.c, tempo/routes.c ---- */

extern const struct endpoint tide__loki_endpoints[], tide__jaeger_endpoints[],
    tide__tempo_endpoints[];

/* ---- query_stats.c ---- */

/* Returns whether the parameter `stats` requests statistics. */
bool tide__stats_wanted(const struct call *call);
/* Returns whether the call also requests the statistics of each step and node. */
bool tide__stats_all(const struct call *call);
/* Writes the field "stats" of a query that waited for queue_ns and ran for eval_ns. */
void tide__write_stats(struct response *response, const struct tide_engine_params *params,
                       const struct tide_engine_stats *stats, int64_t queue_ns, int64_t eval_ns);

/* ---- parse_query.c ---- */

/* Writes the tree of a query as a value. `plans` and `stats` are the plans and the costs of its
 * nodes, by id. NULL omits them. */
void tide__write_tree(struct response *response, const struct tide_expr *root,
                      const struct tide_node_plan *plans, const struct tide_node_stats *stats);
/* Writes the operators of a plan as the next value. */
void tide__write_operators(struct response *response, const struct tide_engine_plan *plan);

/* ---- histogram_json.c ---- */

/* Writes [1435781451.781,{"count":"3","sum":"1.5","buckets":[[0,"0.5","1","3"]]}]. */
void tide__json_histogram(struct tide_json *json, int64_t ts_ms, const struct tide_histogram *h);

/* ---- result_merge.c ---- */

/* A list of items of one size, gathered before a response begins. What items point to is in the
 * call's arena. Set call and item_bytes; the rest starts as zeros. */
struct list {
    struct call *call;
    size_t item_bytes;
    void *items;
    size_t count, capacity;
    enum tide_err err; /* The first failure. Several shards may continue to respond after it. */
};
/* Copy texts and labels for an item. The list keeps a failure. */
struct tide_slice tide__list_text(struct list *list, struct tide_slice text);
struct tide_labels tide__list_labels(struct list *list, struct tide_labels labels);
/* Appends a copy of item. Returns false after a failure. */
bool tide__list_add(struct list *list, const void *item);
/* Sends a request to the source. take adds each response to the list. */
TIDE_CHECK_RESULT enum tide_err
tide__list_fetch(struct list *list, const struct tide_source_request *source_request,
                 bool (*take)(void *list, const union tide_source_response *response));
/* Sorts the items. distinct: keeps only one of equal items. */
void tide__list_sort(struct list *list, int (*compare)(const void *a, const void *b),
                     bool distinct);
void tide__list_empty(struct list *list); /* Also forgets a failure. */
void tide__list_deinit(struct list *list);

/* Adds a response to TIDE_REQUEST_LABELS to a list of struct tide_slice. */
bool tide__take_text(void *list, const union tide_source_response *response);
/* Sorts a list of struct tide_slice, keeps each text once, and returns the items. */
const struct tide_slice *tide__list_sort_texts(struct list *list);

/* ---- series_and_labels.c ---- */

/* One selection of a call: that of a match[], or everything if there is none. */
struct selection {
    struct tide_promql query; /* Released by tide__selection_end(). */
    struct tide_select select;
};
/* Begins the next selection. *at is 0 for the first one. Returns TIDE_END if there is none. */
TIDE_CHECK_RESULT enum tide_err tide__selection_begin(struct call *call, size_t *at,
                                                      int64_t start_ms, int64_t end_ms,
                                                      bool required, struct selection *out);
void tide__selection_end(struct selection *selection);

/* ---- tsdb_admin.c ---- */

/* Begins a call that needs options.admin. After false, the response has been sent. */
bool tide__admin_begin(struct call *call, void *context, struct tide_http_exchange *x);
/* Responds with 204, or with an error. */
void tide__admin_respond(struct call *call, enum tide_err err);

/* ---- The calls: handlers of routes; context is the querier ---- */

void tide__handle_query(void *context, struct tide_http_exchange *x);
void tide__handle_query_range(void *context, struct tide_http_exchange *x);
void tide__handle_explain(void *context, struct tide_http_exchange *x);
void tide__handle_remote_read(void *context, struct tide_http_exchange *x);
void tide__handle_federate(void *context, struct tide_http_exchange *x);
void tide__handle_series(void *context, struct tide_http_exchange *x);
void tide__handle_labels(void *context, struct tide_http_exchange *x);
void tide__handle_label_values(void *context, struct tide_http_exchange *x);
void tide__handle_metadata(void *context, struct tide_http_exchange *x);
void tide__handle_exemplars(void *context, struct tide_http_exchange *x);
void tide__handle_format(void *context, struct tide_http_exchange *x);
void tide__handle_parse(void *context, struct tide_http_exchange *x);
void tide__handle_buildinfo(void *context, struct tide_http_exchange *x);
void tide__handle_version(void *context, struct tide_http_exchange *x);
void tide__handle_active_queries(void *context, struct tide_http_exchange *x);
void tide__handle_top_queries(void *context, struct tide_http_exchange *x);
void tide__handle_cancel(void *context, struct tide_http_exchange *x);
void tide__handle_unused_metrics(void *context, struct tide_http_exchange *x);
/* Gets the series that the cardinality endpoints count: those with samples between the parameters
 * `start` and `end`, by default in the tenant's last day of samples. Errors: TIDE_ERR_INVALID, and
 * those of the source. */
TIDE_CHECK_RESULT enum tide_err tide__cardinality_select(struct call *call,
                                                         struct tide_select *out);
void tide__handle_tsdb(void *context, struct tide_http_exchange *x);
void tide__handle_ha_pairs(void *context, struct tide_http_exchange *x);
void tide__handle_slos(void *context, struct tide_http_exchange *x);
void tide__handle_unused(void *context, struct tide_http_exchange *x);
void tide__handle_unsupported(void *context, struct tide_http_exchange *x);
void tide__handle_features(void *context, struct tide_http_exchange *x);
void tide__handle_compact(void *context, struct tide_http_exchange *x);
void tide__handle_delete_series(void *context, struct tide_http_exchange *x);
void tide__handle_delete_lines(void *context, struct tide_http_exchange *x);
void tide__handle_pending_deletions(void *context, struct tide_http_exchange *x);
void tide__handle_delete_spans(void *context, struct tide_http_exchange *x);
void tide__handle_await_idle(void *context, struct tide_http_exchange *x);
void tide__handle_clean_tombstones(void *context, struct tide_http_exchange *x);

#endif

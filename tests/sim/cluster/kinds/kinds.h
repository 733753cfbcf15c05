/* A kind of items says how its clients speak to the API. When they do so, and which results are
 * right, is the same for all kinds: see writes.h, queries.h and model.h. */
#ifndef SIM_KINDS_H
#define SIM_KINDS_H

#include "../model.h"
#include "../protocols.h"

/* The weight of a sample, a histogram or a span, divided by this, is its index. A line and the
 * title of a dashboard begin with theirs. */
#define WEIGHTS_PER_ITEM 1000

/* A query of the items with from_ms < timestamp <= to_ms. */
struct query {
    struct sim_machine *machine;
    const char *tenant; /* That of the client, or one into which its items were restored. */
    struct client *client;
    int64_t from_ms, to_ms;
    int64_t series;   /* -1: all. */
    const char *user; /* The credentials of a user who sees only visible_series, or NULL. */
    int64_t visible_series;
    int64_t since_us;       /* See model.h. Sending the query lowers it to the time of that. */
    int64_t published_us;   /* For a reader: the deletions before this time are in its manifests. */
    int64_t restored_us;    /* When the items were copied into the tenant. 0: they are its own. */
    const char *resolution; /* A sum may use the downsampled data of this resolution. NULL: none. */
    bool ignores_retention;
    bool teaches_model;
    struct url *sum_url;   /* If set, query_add_up() copies its URL there. */
    struct tide_buf found; /* The indexes of the items that a listing has, each a size_t. */
};

/* The functions for queries choose one of several equivalent requests at random. They return false
 * or NULL if the response is not to be compared. Only `list` is required. */
struct item_kind {
    const char *name;
    bool is_metric;      /* The setting `retention` applies. */
    bool is_downsampled; /* Downsampled data has the sums of the weights. */
    /* Returns the weight of the client's next item. */
    int64_t (*draw_weight)(const struct client *client);
    /* Makes the request that writes the items from this index on. */
    void (*encode)(const struct client *client, size_t first, struct post *out);
    struct url (*deletion_url)(const struct client *client, const struct deletion *deletion);
    /* Queries the items, and calls query_note() for each. */
    bool (*list)(struct query *query);
    /* Queries the sum of their weights. It may widen the times of the query. */
    bool (*sum)(struct query *query, int64_t *out);
    /* Returns a response whose `data` has the numbers of their series. The caller owns it. */
    json_t *(*list_series)(struct query *query);
};

extern const struct item_kind kind_samples, kind_histograms, kind_lines, kind_spans,
    kind_dashboards;
const struct item_kind *kind_of(const struct client *client);

/* ---- What the kinds share ---- */

/* Implements draw_weight for the kinds whose weights have the index. */
int64_t kinds_draw_indexed_weight(const struct client *client);

/* Sends a request until it succeeds, and stores the body of the response in request.into, if that
 * is set. Returns whether the response is to be compared, and then sets *out, which may be NULL, to
 * its JSON. The caller owns that. */
bool query_send(struct query *query, struct request request, json_t **out);
/* Does the same for a GET, and returns its JSON, or NULL if it is not to be compared. */
json_t *query_get(struct query *query, const struct url *url);
/* Checks that an item of a response was written with this series, time and weight, and notes it. */
void query_note(struct query *query, int64_t index, const struct item *as_found);
[[noreturn]] void query_fail(const struct query *query, size_t index, const char *what);

/* Chooses whether a sum is made of the steps of a range query, which the results cache keeps. If
 * so, it widens the query to multiples of the step. Returns the step, or else 0. */
int64_t query_choose_step_ms(struct query *query);
/* Sends a query of PromQL or LogQL, and adds up all values of the response. */
bool query_add_up(struct query *query, const struct url *url, int64_t *out);

#endif

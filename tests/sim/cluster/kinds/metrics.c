#include "metrics.h"

#include <inttypes.h>

const char *metrics_name(const struct client *client)
{
    if (client->metric != NULL)
        return client->metric;
    return client->kind == CLIENT_HISTOGRAMS ? "h" : "m";
}

struct tide_slice metrics_id(const struct client *client, int64_t series)
{
    static struct tide_buf id;

    tide_buf_reset(&id);
    tide_buf_printf(&id, "%0*" PRId64, client->padding_bytes, series);
    return tide_buf_view(&id);
}

static void append_selector(const struct client *client, int64_t series, struct tide_buf *out)
{
    /* A deletion with a regular expression takes several entries of the log. */
    const bool uses_regex = client->padding_bytes == 0 && sim_one_in(2);
    const struct tide_slice id = metrics_id(client, series);

    tide_buf_str(out, metrics_name(client));
    if (series >= 0)
        tide_buf_printf(out, "{id%s%.*s\"}", uses_regex ? "=~\"x*" : "=\"", TIDE_SLICE_ARGS(id));
}

/* Returns a URL with the selector of a series, or of all, and a range that includes both ends. */
static struct url url_with_match(struct url url, const struct client *client, int64_t series,
                                 int64_t min_ms, int64_t max_ms)
{
    struct tide_buf selector = {0};

    append_selector(client, series, &selector);
    url_add(&url, "match[]", "%.*s", TIDE_SLICE_ARGS(tide_buf_view(&selector)));
    url_add_seconds(&url, "start", min_ms);
    url_add_seconds(&url, "end", max_ms);
    tide_buf_deinit(&selector);
    return url;
}

struct url metrics_deletion_url(const struct client *client, const struct deletion *deletion)
{
    return url_with_match((struct url){"/api/v1/admin/tsdb/delete_series"}, client,
                          deletion->series, deletion->min_ms, deletion->max_ms);
}

json_t *metrics_list_series(struct query *query)
{
    const struct url url = url_with_match(
        sim_one_in(2) ? (struct url){"/api/v1/series"} : (struct url){"/api/v1/label/id/values"},
        query->client, query->series, query->from_ms + 1, query->to_ms);

    return query_get(query, &url);
}

static void add_expression(const struct query *query, const char *form, int64_t range_ms,
                           struct url *url)
{
    struct tide_buf expression = {0};

    for (; *form != '\0'; form++) {
        if (*form != '@') {
            tide_buf_byte(&expression, (uint8_t)*form);
            continue;
        }
        append_selector(query->client, query->series, &expression);
        tide_buf_printf(&expression, "[%" PRId64 "ms]", range_ms);
    }
    url_add(url, "query", "%.*s", TIDE_SLICE_ARGS(tide_buf_view(&expression)));
    tide_buf_deinit(&expression);
}

static struct url instant_url(const struct query *query, const char *form)
{
    struct url url = {"/api/v1/query"};

    add_expression(query, form, query->to_ms - query->from_ms, &url);
    url_add_seconds(&url, "time", query->to_ms);
    return url;
}

static struct url range_url(const struct query *query, const char *form, int64_t step_ms)
{
    struct url url = {"/api/v1/query_range"};

    add_expression(query, form, step_ms, &url);
    url_add_seconds(&url, "start", query->from_ms + step_ms);
    url_add_seconds(&url, "end", query->to_ms);
    url_add_seconds(&url, "step", step_ms);
    return url;
}

json_t *metrics_get_points(struct query *query)
{
    const struct url url = instant_url(query, "@");

    return query_get(query, &url);
}

bool metrics_sum(struct query *query, const char *const *forms, size_t form_count, int64_t *out)
{
    /* The first form is the cheapest. The others hold the labels of all series. */
    const bool varies = query->client->padding_bytes < 1000 && sim_one_in(2);
    const char *form = forms[varies ? sim_between(0, (int64_t)form_count - 1) : 0];
    const int64_t step_ms = query_choose_step_ms(query);
    struct url url = step_ms == 0 ? instant_url(query, form) : range_url(query, form, step_ms);

    url_add(&url, "max_source_resolution", "%s",
            query->resolution == NULL ? "0" : query->resolution);
    return query_add_up(query, &url, out);
}

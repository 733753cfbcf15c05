#include "kinds.h"

#include "../manifests.h"
#include "../queries.h"
#include "../requests.h"

#include <inttypes.h>

/* Keeps range queries cheap. */
#define STEPS_MAX 100

const struct item_kind *kind_of(const struct client *client)
{
    static const struct item_kind *const kinds[] = {
        [CLIENT_SAMPLES] = &kind_samples,       [CLIENT_HISTOGRAMS] = &kind_histograms,
        [CLIENT_LINES] = &kind_lines,           [CLIENT_SPANS] = &kind_spans,
        [CLIENT_DASHBOARDS] = &kind_dashboards,
    };

    return kinds[client->kind];
}

int64_t kinds_draw_indexed_weight(const struct client *client)
{
    return (int64_t)client->item_count * WEIGHTS_PER_ITEM + sim_between(1, WEIGHTS_PER_ITEM - 1);
}

bool query_send(struct query *query, struct request request, json_t **out)
{
    struct outcome outcome;
    bool is_compared;

    request.tenant = query->tenant;
    request.authorization = query->user;
    request.is_balanced = true;
    outcome = requests_send(query->machine, &request);
    if (outcome.sent_us < query->since_us)
        query->since_us = outcome.sent_us;
    is_compared = query->machine == READER || queries_were_expected_since(outcome.sent_us);
    if (query->restored_us != 0 && model_may_have_lost(query->restored_us, sim_now()))
        is_compared = false;
    if (is_compared && out != NULL)
        *out = outcome.json;
    else
        json_decref(outcome.json);
    return is_compared;
}

json_t *query_get(struct query *query, const struct url *url)
{
    json_t *response = NULL;

    query_send(query, (struct request){.path = url->text}, &response);
    return response;
}

void query_fail(const struct query *query, size_t index, const char *what)
{
    const struct item *item = &query->client->items[index];

    manifests_print();
    sim_fail("wrong result at %s: %s %zu of %s %s; series %" PRId64 ", time %" PRId64
             ", last changed at %.3f",
             query->machine->name, kind_of(query->client)->name, index, query->tenant, what,
             item->series, item->time_ms, (double)item->changed_us / SIM_SECOND);
}

void query_note(struct query *query, int64_t index, const struct item *as_found)
{
    const size_t place = (size_t)index;
    const struct item *item;

    if (index < 0 || place >= query->client->item_count)
        sim_fail("wrong result: %s has an item that was never written", query->tenant);
    item = &query->client->items[place];
    if (item->series != as_found->series || item->time_ms != as_found->time_ms ||
        item->weight != as_found->weight)
        query_fail(query, place, "has another series, time or value");
    tide_buf_add(&query->found, &place, sizeof(place));
}

int64_t query_choose_step_ms(struct query *query)
{
    int64_t step_ms = 1000;

    /* Downsampled data could stand in for expired samples in the wider range. */
    if (query->client->retention_us != 0 || query->ignores_retention || query->resolution != NULL ||
        !sim_one_in(query->sum_url != NULL ? 2 : 3))
        return 0;
    while ((query->to_ms - query->from_ms) / step_ms > STEPS_MAX)
        step_ms *= 8;
    query->from_ms -= query->from_ms % step_ms;
    query->to_ms += step_ms - query->to_ms % step_ms;
    return step_ms;
}

bool query_add_up(struct query *query, const struct url *url, int64_t *out)
{
    json_t *response = query_get(query, url);

    if (response == NULL)
        return false;
    if (query->sum_url != NULL)
        *query->sum_url = *url;
    *out = 0;
    EACH_ELEMENT (series, json_at(response, "data.result")) {
        const json_t *points = json_at(series, "values");

        *out += json_whole_number(json_at(series, "value.1"));
        EACH_ELEMENT (point, points)
            *out += json_whole_number(json_at(point, "1"));
    }
    json_decref(response);
    return true;
}

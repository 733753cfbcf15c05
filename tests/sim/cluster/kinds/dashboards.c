/* Dashboards. An item is a version, its series is the UID, and its title is its index. They have no
 * times, and writes.c changes them one by one. */
#include "kinds.h"

static bool list(struct query *query)
{
    json_t *response = query_get(query, &(struct url){"/api/v1/dashboards"});

    if (response == NULL)
        return false;
    EACH_ELEMENT (dashboard, json_at(response, "data")) {
        const struct item item = {.series = json_whole_number(json_at(dashboard, "uid"))};

        if (query->series < 0 || item.series == query->series)
            query_note(query, json_whole_number(json_at(dashboard, "title")), &item);
    }
    json_decref(response);
    return true;
}

const struct item_kind kind_dashboards = {.name = "dashboard", .list = list};

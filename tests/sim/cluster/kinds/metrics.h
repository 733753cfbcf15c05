/* What samples and histograms have in common. An item of series N is in METRIC{id="N"}. */
#ifndef SIM_METRICS_H
#define SIM_METRICS_H

#include "kinds.h"

/* Returns "m" for samples, and "h" for histograms. */
const char *metrics_name(const struct client *client);
/* Returns the value of the label `id`. It is valid until the next call. */
struct tide_slice metrics_id(const struct client *client, int64_t series);

/* Returns the response to a query of the range vector with the items, as query_get() does. */
json_t *metrics_get_points(struct query *query);
/* Queries a sum with one of several forms of PromQL, in which each `@` stands for the range vector.
 */
bool metrics_sum(struct query *query, const char *const *forms, size_t form_count, int64_t *out);

/* These implement the columns of struct item_kind. */
struct url metrics_deletion_url(const struct client *client, const struct deletion *deletion);
json_t *metrics_list_series(struct query *query);

#endif

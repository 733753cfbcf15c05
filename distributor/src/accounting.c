#include "accounting_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/tenant/tenant.h"
#include "tide/tenant/usage.h"

#include <stdio.h>

/* In a full table, a tenant that has been idle for this long makes room for a new one. */
#define IDLE_MS 3600000

/* Why a request has failed as a whole. The last one is for all other statuses. */
static const struct {
    int status;
    const char *name;
} request_reasons[] = {{401, "unauthenticated"}, {403, "forbidden"},   {404, "not_found"},
                       {408, "timeout"},         {413, "too_large"},   {415, "media_type"},
                       {429, "throttled"},       {500, "unavailable"}, {400, "invalid"}};
#define REQUEST_REASONS (sizeof(request_reasons) / sizeof(request_reasons[0]))

/* The counters of a tenant and signal. */
enum {
    RECEIVED,
    STORED,
    DUPLICATES,
    RELABELED,
    UNAVAILABLE,
    CLIENT_ERRORS,
    REQUESTS = CLIENT_ERRORS + TIDE__CLIENT_ERROR_COUNT,
    COUNTERS = REQUESTS + REQUEST_REASONS
};

struct tenant {
    struct tide_map_node node;
    int64_t seen_ms;
    uint64_t counters[TIDE_SIGNALS + 1][COUNTERS];
};

void tide__accounting_init(struct tide__accounting *accounting)
{
    accounting->tenants = (struct tide_map){0};
    pthread_mutex_init(&accounting->lock, NULL);
}

void tide__accounting_deinit(struct tide__accounting *accounting)
{
    tide_map_clear(&accounting->tenants, tide_mem_free);
    pthread_mutex_destroy(&accounting->lock);
}

/* ---- Counting ---- */

/* Returns NULL if there is no memory. */
static struct tenant *find_or_add(struct tide_map *tenants, struct tide_slice name, int64_t now_ms)
{
    struct tenant *tenant = tide_map_get(tenants, name), *oldest = tide_map_first(tenants);

    if (tenant == NULL && tenants->count >= TIDE_USAGE_LISTED_MAX) {
        if (now_ms - oldest->seen_ms >= IDLE_MS) {
            tide_map_remove(tenants, &oldest->node);
            tide_mem_free(oldest);
        } else {
            name = TIDE_SLICE("");
            tenant = tide_map_get(tenants, name);
        }
    }
    return tenant != NULL ? tenant : tide_map_add(tenants, name, sizeof(*tenant));
}

static size_t request_reason(const struct tide__sent *sent)
{
    const int status = sent->is_throttled ? 429 : sent->status > 500 ? 500 : sent->status;
    size_t i = 0;

    while (i < REQUEST_REASONS - 1 && request_reasons[i].status != status)
        i++;
    return i;
}

static void count(uint64_t counters[COUNTERS], const struct tide__sent *sent)
{
    counters[RECEIVED] += sent->received;
    counters[STORED] += sent->stored;
    counters[DUPLICATES] += sent->duplicates;
    counters[RELABELED] += sent->relabeled;
    counters[UNAVAILABLE] += sent->unavailable;
    for (size_t i = 0; i < TIDE__CLIENT_ERROR_COUNT; i++)
        counters[CLIENT_ERRORS + i] += sent->errors->rejected[i];
    if (sent->has_failed)
        counters[REQUESTS + request_reason(sent)]++;
}

void tide__accounting_add(struct tide__accounting *accounting, struct tide_slice name,
                          const struct tide__sent *sent)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct tenant *tenant;

    pthread_mutex_lock(&accounting->lock);
    tenant = find_or_add(&accounting->tenants, name, now_ms);
    if (tenant != NULL) {
        tenant->seen_ms = now_ms;
        tide_map_touch(&accounting->tenants, &tenant->node);
        count(tenant->counters[sent->signal], sent);
    }
    pthread_mutex_unlock(&accounting->lock);
}

/* ---- Metrics ---- */

static const struct family {
    const char *name, *help;
    size_t first, end; /* Its counters. */
} families[] = {{"tide_distributor_received_items_total",
                 "Samples, log entries and spans of write requests.", RECEIVED, STORED},
                {"tide_distributor_stored_items_total",
                 "Received items that were new, and are stored.", STORED, DUPLICATES},
                {"tide_distributor_duplicate_items_total",
                 "Received items that were stored already.", DUPLICATES, RELABELED},
                {"tide_distributor_rejected_items_total",
                 "Received items that were not stored, by reason.", RELABELED, REQUESTS},
                {"tide_distributor_rejected_requests_total",
                 "Write requests that have failed as a whole, by reason.", REQUESTS, COUNTERS}};

/* Returns the label `reason` of a counter, or NULL if it has none. */
static const char *reason_of(size_t counter)
{
    if (counter >= REQUESTS)
        return request_reasons[counter - REQUESTS].name;
    if (counter >= CLIENT_ERRORS)
        return tide__client_error_name((enum tide__client_error)(counter - CLIENT_ERRORS));
    return counter == RELABELED ? "relabeling" : counter == UNAVAILABLE ? "unavailable" : NULL;
}

static void print(const struct family *family, const struct tenant *tenant,
                  enum tide_signal_id signal, struct tide_buf *out)
{
    const uint64_t *counters = tenant->counters[signal];

    for (size_t i = family->first; i < family->end; i++) {
        const char *reason = reason_of(i);
        char labels[TIDE_TENANT_BYTES_MAX + 96];

        if (counters[reason != NULL ? i : RECEIVED] == 0)
            continue;
        snprintf(labels, sizeof(labels), "tenant=\"%.*s\",signal=\"%s%s%s\"",
                 TIDE_SLICE_ARGS(tenant->node.key),
                 signal == TIDE_SIGNALS ? "unknown" : tide_signal_name(signal),
                 reason != NULL ? "\",reason=\"" : "", reason != NULL ? reason : "");
        tide_metrics_sample(out, family->name, labels, (double)counters[i]);
    }
}

/* Copies the table, so that writes do not wait while it is printed. Returns false if there is no
 * memory. */
static bool snapshot(struct tide__accounting *accounting, struct tide_map *out)
{
    bool is_complete;

    pthread_mutex_lock(&accounting->lock);
    TIDE_MAP_EACH (const struct tenant, tenant, &accounting->tenants) {
        struct tenant *copy = tide_map_add(out, tenant->node.key, sizeof(*copy));

        if (copy != NULL)
            memcpy(copy->counters, tenant->counters, sizeof(copy->counters));
    }
    is_complete = out->count == accounting->tenants.count;
    pthread_mutex_unlock(&accounting->lock);
    return is_complete;
}

void tide__accounting_collect(void *context, struct tide_buf *out)
{
    struct tide_map tenants = {0};

    out->failed |= !snapshot(context, &tenants);
    for (size_t i = 0; i < sizeof(families) / sizeof(families[0]); i++) {
        tide_metrics_family(out, families[i].name, "counter", families[i].help);
        TIDE_MAP_EACH (const struct tenant, tenant, &tenants)
            for (int signal = 0; signal <= TIDE_SIGNALS; signal++)
                print(&families[i], tenant, (enum tide_signal_id)signal, out);
    }
    tide_map_clear(&tenants, tide_mem_free);
}

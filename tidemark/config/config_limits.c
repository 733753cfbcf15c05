#include "config_private.h"

#include "tide/base/mem.h"
#include "tide/tenant/tenant.h"

#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

/* A limit that single tenants may have. */
struct limit {
    const char *key;
    size_t text;  /* Offset in struct config_file_tenant: char *. */
    size_t value; /* Offset in struct tide_tenant_limits: uint32_t. */
    uint32_t max;
};

#define LIMIT(field, max)                                                                          \
    {                                                                                              \
#field, offsetof(struct config_file_tenant, field),                                        \
            offsetof(struct tide_tenant_limits, field), max                                        \
    }
static const struct limit limits[] = {
    LIMIT(series_max, UINT32_MAX),        LIMIT(series_per_metric_max, UINT32_MAX),
    LIMIT(samples_per_s_max, UINT32_MAX), LIMIT(samples_burst_max, UINT32_MAX),
    LIMIT(labels_per_series_max, 1024),   LIMIT(label_name_bytes_max, 65535),
    LIMIT(label_value_bytes_max, 65535),
};

/* Settles the limits of one tenant. Those that it lacks are those of all tenants. */
static enum tide_err settle(const char *key_prefix, const struct config_file_tenant *tenant,
                            struct tide_tenant_limits *out, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < sizeof(limits) / sizeof(limits[0]); i++) {
        uint64_t n;
        const char *text;
        char key[96];

        memcpy(&text, (const char *)tenant + limits[i].text, sizeof(text));
        if (text == NULL)
            continue;
        snprintf(key, sizeof(key), "%s%s", key_prefix, limits[i].key);
        err = config_settle_number(key, text, limits[i].max, &n, diag);
        if (err == TIDE_OK)
            memcpy((char *)out + limits[i].value, &(uint32_t){(uint32_t)n}, sizeof(uint32_t));
    }
    return err;
}

/* Returns what holds for a tenant unless the file says more. Nobody else writes to the tenant with
 * the metrics of Tidemark itself, and without some of them alerts would be silent. */
static struct tide_limits_override usual(struct tide_slice tenant, const struct config *config)
{
    struct tide_limits_override of = {
        .tenant = tenant, .limits = config->limits.others, .blocked = config->limits.blocked};

    if (tide_slice_eq(tenant, TIDE_SLICE(TIDE_TENANT_INTERNAL)))
        of.limits.series_max = of.limits.series_per_metric_max = 0;
    return of;
}

static int by_name(const void *a, const void *b)
{
    const struct tide_limits_override *x = a, *y = b;

    return tide_slice_cmp(x->tenant, y->tenant);
}

enum tide_err config_settle_limits(const struct config_file_limits *file, struct config *out,
                                   struct tide_diag *diag)
{
    const struct tide_slice own = TIDE_SLICE(TIDE_TENANT_INTERNAL);
    struct tide_limits_override *tenants =
        tide_mem_array(file->tenants_count + 1, sizeof(*tenants));
    size_t count = file->tenants_count;
    bool has_own = false;
    enum tide_err err = tenants == NULL ? TIDE_ERR_NO_MEMORY
                                        : config_settle_blocked("limits.", &file->blocked_queries,
                                                                out, &out->limits.blocked, diag);

    for (unsigned i = 0; err == TIDE_OK && i < file->tenants_count; i++) {
        char prefix[64];

        snprintf(prefix, sizeof(prefix), "limits.tenants[%u].", i);
        tenants[i] = usual(tide_slice_str(file->tenants[i].name), out);
        has_own = has_own || tide_slice_eq(tenants[i].tenant, own);
        err = settle(prefix, &file->tenants[i], &tenants[i].limits, diag);
        if (err == TIDE_OK)
            err = config_settle_query_limits(prefix, &file->tenants[i], out, &tenants[i], diag);
    }
    if (err == TIDE_OK && !has_own)
        tenants[count++] = usual(own, out);
    if (err == TIDE_OK)
        qsort(tenants, count, sizeof(*tenants), by_name);
    out->limits.tenants = tenants;
    out->limits.count = count;
    return err;
}

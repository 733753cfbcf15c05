#include "config_private.h"

#include "tide/base/mem.h"
#include "tide/distributor/distributor.h"
#include "tide/tenant/tenant.h"

#include <stdio.h>
#include <stdlib.h>

/* Shortest retention with downsampled rows. Rows are made of samples some weeks old, which must
 * still be there then. */
#define SAMPLES_MS_MIN (INT64_C(30) * 86400000)

/* How long the metrics of Tidemark itself are kept by default. */
#define OWN_RETENTION "15d"
#define OWN_MS (INT64_C(15) * 86400000)

/* The texts in the file. NULL: not given. */
struct given {
    const char *time, *bytes;
    const char *rows[TIDE_RESOLUTIONS];
};

static enum tide_err settle_rows(const char *key_prefix, const struct given *given,
                                 struct tide_retention *out, struct tide_diag *diag)
{
    static const char *const names[TIDE_RESOLUTIONS] = {"5m", "1h"};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < TIDE_RESOLUTIONS; i++) {
        char key[64];

        if (given->rows[i] != NULL) {
            snprintf(key, sizeof(key), "%sretention_%s",
                     key_prefix[0] == '\0' ? "blocks." : key_prefix, names[i]);
            err = config_settle_retention_time(key, given->rows[i], &out->rows_ms[i], diag);
            if (err == TIDE_OK && out->rows_ms[i] == 0)
                out->rows_ms[i] = TIDE_RETENTION_FOREVER;
        }
        if (err != TIDE_OK || out->time_ms == 0 || out->time_ms >= SAMPLES_MS_MIN ||
            out->rows_ms[i] <= out->time_ms)
            continue;
        if (given->rows[i] == NULL) /* The default is meant for longer retentions. */
            out->rows_ms[i] = 0;
        else
            err = tide_diag_err(diag, TIDE_ERR_INVALID,
                                "%sretention: samples are downsampled when they are some weeks "
                                "old: 30d at least, or no longer retention_%s",
                                key_prefix, names[i]);
    }
    return err;
}

/* Settles the retention of one tenant, or that of all others. key_prefix is the place of the keys
 * in the file. Missing values are those of fallback. has_blocks: there may be a store of blocks. */
static enum tide_err settle(const char *key_prefix, const struct given *given,
                            const struct tide_retention *fallback, bool has_blocks,
                            struct tide_retention *out, struct tide_diag *diag)
{
    const char *const time = given->time, *const bytes = given->bytes;
    enum tide_err err = TIDE_OK;
    char key[64];

    *out = *fallback;
    if (time != NULL) {
        snprintf(key, sizeof(key), "%sretention", key_prefix);
        err = config_settle_retention_time(key, time, &out->time_ms, diag);
    }
    if (err == TIDE_OK)
        err = settle_rows(key_prefix, given, out, diag);
    if (err == TIDE_OK && bytes != NULL) {
        snprintf(key, sizeof(key), "%sretention_bytes", key_prefix);
        err = config_settle_bytes(key, bytes, NULL, 0, &out->bytes_max, diag);
    }
    if (err == TIDE_OK && out->bytes_max > 0 && !has_blocks)
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "%sretention_bytes: it bounds blocks, and blocks.store is none",
                            key_prefix);
    return err;
}

/* Adds the tenant with the metrics of Tidemark itself, unless the file has it. */
static enum tide_err settle_own_tenant(struct config *out, struct tide_diag *diag)
{
    struct tide_tenant_retention *own = &out->tenants[out->tenant_count];
    const bool keeps_less = out->retention.time_ms > 0 && out->retention.time_ms < OWN_MS;
    const struct given given = {.time = keeps_less ? NULL : OWN_RETENTION};

    own->tenant = TIDE_SLICE(TIDE_TENANT_INTERNAL);
    for (size_t i = 0; i < out->tenant_count; i++)
        if (tide_slice_eq(out->tenants[i].tenant, own->tenant))
            return TIDE_OK;
    out->tenant_count++;
    return settle("", &given, &out->retention, true, &own->retention, diag);
}

/* Settles the retention by selector of one tenant, or of all others. */
static enum tide_err settle_selectors(const char *key_prefix,
                                      const struct config_file_selectors *selectors,
                                      bool has_blocks, struct config *config,
                                      struct tide_retention *retention, struct tide_selectors *out,
                                      struct tide_diag *diag)
{
    char key[64];

    snprintf(key, sizeof(key), "%sretention_selectors", key_prefix);
    if (selectors->count > 0 && !has_blocks)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "%s: samples are erased when blocks are merged, and blocks.store is "
                             "none",
                             key);
    return config_selectors_settle(key, selectors, config, retention, out, diag);
}

static bool same_times(const struct tide_retention *a, const struct tide_retention *b)
{
    return a->time_ms == b->time_ms && memcmp(a->rows_ms, b->rows_ms, sizeof(a->rows_ms)) == 0;
}

static int by_name(const void *a, const void *b)
{
    const struct tide_tenant_retention *x = a, *y = b;

    return tide_slice_cmp(x->tenant, y->tenant);
}

enum tide_err config_settle_retention(const struct config_file *file,
                                      const struct config_flags *flags, struct config *out,
                                      struct tide_diag *diag)
{
    const struct tide_retention forever = {.time_ms = 0};
    const struct config_file_limits *limits = &file->limits;
    const struct given given = {.time =
                                    flags->retention != NULL ? flags->retention : file->retention,
                                .bytes = file->retention_bytes,
                                .rows = {file->blocks.retention_5m, file->blocks.retention_1h}};
    /* If the file names no store, the cluster's settings do. */
    const bool has_blocks =
        out->blocks_store != NULL || (out->in_cluster && file->blocks.store == NULL);
    struct tide_retention all; /* Retention of series that match no selector. */
    enum tide_err err = settle("", &given, &forever, has_blocks, &all, diag);

    out->retention = all;
    if (err == TIDE_OK)
        err = settle_selectors("", &file->retention_selectors, has_blocks, out, &out->retention,
                               &out->selectors, diag);
    if (err != TIDE_OK)
        return err;
    out->tenants = tide_mem_array(limits->tenants_count + 1, sizeof(*out->tenants));
    if (out->tenants == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < limits->tenants_count; i++) {
        const struct config_file_tenant *tenant = &limits->tenants[i];
        const struct given own = {.time = tenant->retention,
                                  .bytes = tenant->retention_bytes,
                                  .rows = {tenant->retention_5m, tenant->retention_1h}};
        char key[64];

        snprintf(key, sizeof(key), "limits.tenants[%zu].name", i);
        out->tenants[i].tenant = tide_slice_str(tenant->name);
        err = tide_tenant_check(key, out->tenants[i].tenant, diag);
        snprintf(key, sizeof(key), "limits.tenants[%zu].", i);
        if (err == TIDE_OK)
            err = settle(key, &own, &all, has_blocks, &out->tenants[i].retention, diag);
        if (err == TIDE_OK && tenant->retention_selectors.count > 0) {
            err = settle_selectors(key, &tenant->retention_selectors, has_blocks, out,
                                   &out->tenants[i].retention, &out->tenants[i].selectors, diag);
        } else if (err == TIDE_OK && same_times(&out->tenants[i].retention, &all)) {
            out->tenants[i].retention.time_ms = out->retention.time_ms;
            out->tenants[i].selectors = out->selectors;
        } else if (err == TIDE_OK) {
            err = settle_selectors("", &file->retention_selectors, has_blocks, out,
                                   &out->tenants[i].retention, &out->tenants[i].selectors, diag);
        }
    }
    out->tenant_count = limits->tenants_count;
    if (err == TIDE_OK)
        err = settle_own_tenant(out, diag);
    if (err != TIDE_OK)
        return err;
    qsort(out->tenants, out->tenant_count, sizeof(*out->tenants), by_name);
    for (size_t i = 1; i < out->tenant_count; i++)
        if (tide_slice_eq(out->tenants[i - 1].tenant, out->tenants[i].tenant))
            return tide_diag_err(diag, TIDE_ERR_INVALID, "limits.tenants: \"%.*s\" is there twice",
                                 TIDE_SLICE_ARGS(out->tenants[i].tenant));
    return TIDE_OK;
}

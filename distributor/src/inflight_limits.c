#include "inflight_limits_private.h"

#include "tide/base/assert.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"

#include <pthread.h>

/* A tenant that has requests in flight. */
struct tide__inflight_tenant {
    struct tide_map_node node;
    uint64_t bytes;
    uint64_t requests;
};

struct tide__inflight {
    pthread_mutex_t lock;
    uint64_t bytes_max;
    uint64_t bytes;
    struct tide_map tenants;
};

enum tide_err tide__inflight_new(uint64_t bytes_max, struct tide__inflight **out)
{
    struct tide__inflight *inflight = tide_mem_new(sizeof(*inflight));

    if (inflight == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&inflight->lock, NULL);
    inflight->bytes_max = bytes_max;
    *out = inflight;
    return TIDE_OK;
}

void tide__inflight_free(struct tide__inflight *inflight)
{
    if (inflight == NULL)
        return;
    TIDE_ASSERT(inflight->tenants.count == 0 && inflight->bytes == 0);
    pthread_mutex_destroy(&inflight->lock);
    tide_mem_free(inflight);
}

/* Returns the bytes that each tenant may have if this many tenants have requests. */
static uint64_t share_of(const struct tide__inflight *inflight, uint64_t tenants)
{
    return tenants == 1 ? inflight->bytes_max / 4 * 3 : inflight->bytes_max / tenants;
}

static enum tide_err check_room(const struct tide__inflight *inflight,
                                const struct tide__inflight_tenant *tenant, uint64_t bytes)
{
    /* fair->bytes can exceed the limit because of a single large request. */
    const bool full =
        inflight->bytes >= inflight->bytes_max || bytes > inflight->bytes_max - inflight->bytes;

    /* This is the tenant's first request. If no other tenant has requests it is accepted, however
     * large it is. */
    if (tenant == NULL)
        return full && inflight->bytes > 0 ? TIDE_ERR_UNAVAILABLE : TIDE_OK;
    if (tenant->bytes + bytes > share_of(inflight, inflight->tenants.count))
        return inflight->tenants.count > 1 ? TIDE_ERR_LIMIT : TIDE_ERR_UNAVAILABLE;
    return full ? TIDE_ERR_UNAVAILABLE : TIDE_OK;
}

enum tide_err tide__inflight_acquire(struct tide__inflight *inflight, struct tide_slice name,
                                     uint64_t bytes, struct tide__inflight_tenant **out)
{
    struct tide__inflight_tenant *tenant;
    enum tide_err err;

    pthread_mutex_lock(&inflight->lock);
    tenant = tide_map_get(&inflight->tenants, name);
    err = check_room(inflight, tenant, bytes);
    if (err == TIDE_OK && tenant == NULL) {
        tenant = tide_map_add(&inflight->tenants, name, sizeof(*tenant));
        err = tenant == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    if (err == TIDE_OK) {
        tenant->bytes += bytes;
        tenant->requests++;
        inflight->bytes += bytes;
        *out = tenant;
    }
    pthread_mutex_unlock(&inflight->lock);
    return err;
}

enum tide_err tide__inflight_grow(struct tide__inflight *inflight,
                                  struct tide__inflight_tenant *tenant, uint64_t bytes,
                                  uint64_t *held)
{
    enum tide_err err = TIDE_OK;

    if (bytes > inflight->bytes_max / 4)
        bytes = inflight->bytes_max / 4;
    if (bytes <= *held)
        return TIDE_OK;
    pthread_mutex_lock(&inflight->lock);
    tenant->bytes -= *held;
    inflight->bytes -= *held;
    err = check_room(inflight, tenant->requests > 1 ? tenant : NULL, bytes);
    if (err == TIDE_OK)
        *held = bytes;
    tenant->bytes += *held;
    inflight->bytes += *held;
    pthread_mutex_unlock(&inflight->lock);
    return err;
}

bool tide__inflight_may_wait(struct tide__inflight *inflight)
{
    bool may;

    pthread_mutex_lock(&inflight->lock);
    may = inflight->bytes <= inflight->bytes_max / 2;
    pthread_mutex_unlock(&inflight->lock);
    return may;
}

void tide__inflight_release(struct tide__inflight *inflight, struct tide__inflight_tenant *tenant,
                            uint64_t bytes)
{
    pthread_mutex_lock(&inflight->lock);
    TIDE_ASSERT(tenant->bytes >= bytes);
    TIDE_ASSERT(tenant->requests > 0);
    tenant->bytes -= bytes;
    inflight->bytes -= bytes;
    if (--tenant->requests == 0) {
        tide_map_remove(&inflight->tenants, &tenant->node);
        tide_mem_free(tenant);
    }
    pthread_mutex_unlock(&inflight->lock);
}

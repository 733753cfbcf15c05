#include "inflight_private.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"

#include <pthread.h>

#define BUCKETS 256u

/* A tenant that has requests under way. */
struct tide__fair_tenant {
    struct tide__fair_tenant *next;
    uint64_t bytes;
    uint64_t requests;
    struct tide_slice name; /* Its bytes follow this structure. */
};

struct tide__fair {
    pthread_mutex_t lock;
    uint64_t bytes_max;
    uint64_t bytes;
    uint64_t tenant_count;
    struct tide__fair_tenant *buckets[BUCKETS];
};

enum tide_err tide__fair_new(uint64_t bytes_max, struct tide__fair **out)
{
    struct tide__fair *fair = tide_mem_new(sizeof(*fair));

    if (fair == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&fair->lock, NULL);
    fair->bytes_max = bytes_max;
    *out = fair;
    return TIDE_OK;
}

void tide__fair_free(struct tide__fair *fair)
{
    if (fair == NULL)
        return;
    TIDE_ASSERT(fair->tenant_count == 0 && fair->bytes == 0);
    pthread_mutex_destroy(&fair->lock);
    tide_mem_free(fair);
}

static struct tide__fair_tenant **bucket_of(struct tide__fair *fair, struct tide_slice name)
{
    return &fair->buckets[tide_hash64(name, 0) % BUCKETS];
}

/* Returns the bytes that each tenant may have if so many tenants have requests. */
static uint64_t share_of(const struct tide__fair *fair, uint64_t tenants)
{
    return tenants == 1 ? fair->bytes_max / 4 * 3 : fair->bytes_max / tenants;
}

static enum tide_err check_room(const struct tide__fair *fair,
                                const struct tide__fair_tenant *tenant, uint64_t bytes)
{
    /* fair->bytes can exceed the limit because of a single large request. */
    const bool full = fair->bytes >= fair->bytes_max || bytes > fair->bytes_max - fair->bytes;

    /* This is the tenant's first request. If nobody else has requests it is accepted, however large
     * it is. */
    if (tenant == NULL)
        return full && fair->bytes > 0 ? TIDE_ERR_UNAVAILABLE : TIDE_OK;
    if (tenant->bytes + bytes > share_of(fair, fair->tenant_count))
        return fair->tenant_count > 1 ? TIDE_ERR_LIMIT : TIDE_ERR_UNAVAILABLE;
    return full ? TIDE_ERR_UNAVAILABLE : TIDE_OK;
}

static struct tide__fair_tenant *tenant_add(struct tide__fair *fair, struct tide_slice name)
{
    struct tide__fair_tenant **bucket = bucket_of(fair, name);
    struct tide__fair_tenant *tenant = tide_mem_new(sizeof(*tenant) + name.len);

    if (tenant == NULL)
        return NULL;
    memcpy(tenant + 1, name.ptr, name.len);
    tenant->name = (struct tide_slice){(const uint8_t *)(tenant + 1), name.len};
    tenant->next = *bucket;
    *bucket = tenant;
    fair->tenant_count++;
    return tenant;
}

enum tide_err tide__fair_enter(struct tide__fair *fair, struct tide_slice name, uint64_t bytes,
                               struct tide__fair_tenant **out)
{
    struct tide__fair_tenant *tenant;
    enum tide_err err;

    pthread_mutex_lock(&fair->lock);
    tenant = *bucket_of(fair, name);
    while (tenant != NULL && !tide_slice_eq(tenant->name, name))
        tenant = tenant->next;
    err = check_room(fair, tenant, bytes);
    if (err == TIDE_OK && tenant == NULL) {
        tenant = tenant_add(fair, name);
        err = tenant == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    if (err == TIDE_OK) {
        tenant->bytes += bytes;
        tenant->requests++;
        fair->bytes += bytes;
        *out = tenant;
    }
    pthread_mutex_unlock(&fair->lock);
    return err;
}

enum tide_err tide__fair_grow(struct tide__fair *fair, struct tide__fair_tenant *tenant,
                              uint64_t bytes, uint64_t *held)
{
    enum tide_err err = TIDE_OK;

    if (bytes > fair->bytes_max / 4)
        bytes = fair->bytes_max / 4;
    if (bytes <= *held)
        return TIDE_OK;
    pthread_mutex_lock(&fair->lock);
    tenant->bytes -= *held;
    fair->bytes -= *held;
    err = check_room(fair, tenant->requests > 1 ? tenant : NULL, bytes);
    if (err == TIDE_OK)
        *held = bytes;
    tenant->bytes += *held;
    fair->bytes += *held;
    pthread_mutex_unlock(&fair->lock);
    return err;
}

bool tide__fair_may_wait(struct tide__fair *fair)
{
    bool may;

    pthread_mutex_lock(&fair->lock);
    may = fair->bytes <= fair->bytes_max / 2;
    pthread_mutex_unlock(&fair->lock);
    return may;
}

void tide__fair_leave(struct tide__fair *fair, struct tide__fair_tenant *tenant, uint64_t bytes)
{
    pthread_mutex_lock(&fair->lock);
    TIDE_ASSERT(tenant->bytes >= bytes);
    TIDE_ASSERT(tenant->requests > 0);
    tenant->bytes -= bytes;
    fair->bytes -= bytes;
    if (--tenant->requests == 0) {
        struct tide__fair_tenant **at = bucket_of(fair, tenant->name);

        while (*at != tenant)
            at = &(*at)->next;
        *at = tenant->next;
        fair->tenant_count--;
        tide_mem_free(tenant);
    }
    pthread_mutex_unlock(&fair->lock);
}

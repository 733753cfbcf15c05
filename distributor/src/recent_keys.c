#include "recent_keys_private.h"

#include "tide/base/mem.h"

struct tenant {
    struct tide_map_node node;
    struct tide_list keys; /* The least recently used one is first. */
    size_t count;
};

struct key {
    struct tide_map_node node;
    struct tide_list_node in_tenant;
    struct tenant *tenant;
    int64_t used_ms, value;
};

void tide__recent_keys_init(struct tide__recent_keys *recent, size_t count_max)
{
    *recent = (struct tide__recent_keys){.count_max = count_max};
    pthread_mutex_init(&recent->lock, NULL);
}

void tide__recent_keys_deinit(struct tide__recent_keys *recent)
{
    tide_map_clear(&recent->keys, tide_mem_free);
    tide_map_clear(&recent->tenants, tide_mem_free);
    pthread_mutex_destroy(&recent->lock);
}

static void uncount_locked(struct tide__recent_keys *recent, struct tenant *tenant)
{
    if (--tenant->count > 0)
        return;
    tide_map_remove(&recent->tenants, &tenant->node);
    tide_mem_free(tenant);
}

static void remove_locked(struct tide__recent_keys *recent, struct key *key)
{
    tide_list_remove(&key->tenant->keys, &key->in_tenant);
    uncount_locked(recent, key->tenant);
    tide_map_remove(&recent->keys, &key->node);
    tide_mem_free(key);
}

static void expire_locked(struct tide__recent_keys *recent, int64_t now_ms)
{
    TIDE_MAP_EACH (struct key, key, &recent->keys) {
        if (now_ms - key->used_ms < TIDE__RECENT_KEYS_MS)
            break;
        remove_locked(recent, key);
    }
}

/* Removes the oldest key of a tenant that has more than an equal share. With too many keys there is
 * one. It stays first in the map, so that few calls search. */
static void evict_locked(struct tide__recent_keys *recent)
{
    struct tenant *tenant;

    while ((tenant = tide_map_first(&recent->tenants))->count <=
           recent->count_max / recent->tenants.count)
        tide_map_touch(&recent->tenants, &tenant->node);
    remove_locked(recent, TIDE_CONTAINER_OF(tenant->keys.first, struct key, in_tenant));
}

static enum tide_err add_locked(struct tide__recent_keys *recent, struct tide_slice name,
                                size_t count_max, uint64_t hash, int64_t value, struct key **out)
{
    struct tenant *tenant = tide_map_get(&recent->tenants, name);

    if (tenant != NULL && tenant->count >= count_max)
        return TIDE_ERR_LIMIT;
    if (tenant == NULL)
        tenant = tide_map_add(&recent->tenants, name, sizeof(*tenant));
    if (tenant == NULL)
        return TIDE_ERR_NO_MEMORY;
    tenant->count++;
    *out = tide_map_add(&recent->keys, TIDE_MAP_KEY(hash), sizeof(**out));
    if (*out == NULL) {
        uncount_locked(recent, tenant);
        return TIDE_ERR_NO_MEMORY;
    }
    (*out)->tenant = tenant;
    (*out)->value = value;
    return TIDE_OK;
}

enum tide_err tide__recent_keys_use(struct tide__recent_keys *recent, struct tide_slice tenant,
                                    size_t tenant_count_max, uint64_t hash, int64_t now_ms,
                                    int64_t *value)
{
    enum tide_err err = TIDE_OK;
    struct key *key;

    pthread_mutex_lock(&recent->lock);
    expire_locked(recent, now_ms);
    key = tide_map_get(&recent->keys, TIDE_MAP_KEY(hash));
    if (key == NULL)
        err = add_locked(recent, tenant, tenant_count_max, hash, *value, &key);
    else
        tide_list_remove(&key->tenant->keys, &key->in_tenant);
    if (err == TIDE_OK) {
        key->used_ms = now_ms;
        *value = key->value;
        tide_map_touch(&recent->keys, &key->node);
        tide_list_push_back(&key->tenant->keys, &key->in_tenant);
    }
    if (recent->keys.count > recent->count_max)
        evict_locked(recent);
    pthread_mutex_unlock(&recent->lock);
    return err;
}

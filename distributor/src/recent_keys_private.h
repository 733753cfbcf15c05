/* The keys that each tenant has used within the last hour, with a value for each. If there are too
 * many, tenants with more than an equal share lose their least recently used ones. Threads: any. */
#ifndef TIDE_DISTRIBUTOR_RECENT_KEYS_PRIVATE_H
#define TIDE_DISTRIBUTOR_RECENT_KEYS_PRIVATE_H

#include "tide/base/map.h"

#include <pthread.h>

#define TIDE__RECENT_KEYS_MS 3600000

struct tide__recent_keys {
    pthread_mutex_t lock; /* A leaf. Guards the maps. */
    struct tide_map keys, tenants;
    size_t count_max;
};

/* count_max is for all tenants together, and above 0. */
void tide__recent_keys_init(struct tide__recent_keys *recent, size_t count_max);
void tide__recent_keys_deinit(struct tide__recent_keys *recent);
/* Marks a key as used.
 *
 * key     A hash that includes the tenant.
 * now_ms  From a monotonic clock.
 * value   Stored with a new key, and set to the stored one for a known key.
 * Errors: TIDE_ERR_LIMIT, the key is new and the tenant has tenant_count_max; TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide__recent_keys_use(struct tide__recent_keys *recent,
                                                      struct tide_slice tenant,
                                                      size_t tenant_count_max, uint64_t key,
                                                      int64_t now_ms, int64_t *value);

#endif

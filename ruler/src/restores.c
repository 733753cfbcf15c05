/* Finds the tenants that are being restored, so that their rules do not run on a part of the data.
 * Each has a lease under TIDE_RULER_RESTORE_KEYS. */
#include "ruler_private.h"

#include "tide/base/clock.h"
#include "tide/base/text.h"

#define ASK_EVERY_MS 1000
/* A request to an unavailable shard holds up a group until its timeout. */
#define ASK_AFTER_ERROR_MS 30000

static void take_lease(void *tenants, const struct tide_kv_entry *entry)
{
    struct tide_reader value = tide_reader(entry->value);

    if (tide_get_varint(&value) > tide_clock_wall_ms())
        tide_buf_bytes(tenants, tide_slice_from(entry->key, sizeof(TIDE_RULER_RESTORE_KEYS) - 1));
}

/* Errors do not stop rules, which may be alerts about their reason. The caller holds the lock,
 * which this releases for a while. */
static void ask_locked(struct tide_ruler *ruler)
{
    const struct tide_kv *kv = ruler->options.kv;
    struct tide__restores *known = &ruler->restores;
    struct tide_buf tenants = {0};
    enum tide_err err;

    known->due_ms = tide_clock_mono_ms() + ASK_AFTER_ERROR_MS;
    known->set_number = atomic_load(&ruler->set_number);
    pthread_mutex_unlock(&ruler->lock);
    err = kv->list(kv->context, TIDE_SLICE(TIDE_RULER_RESTORE_KEYS), take_lease, &tenants, NULL);
    pthread_mutex_lock(&ruler->lock);
    tide_buf_deinit(&known->tenants);
    known->tenants = tenants;
    if (err == TIDE_OK)
        known->due_ms = tide_clock_mono_ms() + ASK_EVERY_MS;
}

bool tide__is_being_restored(struct tide_ruler *ruler, struct tide_slice tenant)
{
    const struct tide__restores *known = &ruler->restores;
    struct tide_reader list;
    bool is_found = false;

    pthread_mutex_lock(&ruler->lock);
    /* A restore takes its lease before it adds groups. */
    if (known->due_ms <= tide_clock_mono_ms() ||
        known->set_number != atomic_load(&ruler->set_number))
        ask_locked(ruler);
    list = tide_reader(tide_buf_view(&known->tenants));
    while (!is_found && !known->tenants.failed && list.rest.len > 0) {
        const struct tide_slice one = tide_get_bytes(&list);

        is_found = one.len == 0 || tide_slice_eq(one, tenant);
    }
    pthread_mutex_unlock(&ruler->lock);
    return is_found;
}

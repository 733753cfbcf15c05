/* The keys under which the KV store has the states of groups, and reading such an entry. */
#include "ruler_private.h"

#include <stdio.h>

void tide__state_key(const struct tide__group *group, char key[TIDE__STATE_KEY_BYTES])
{
    struct tide_buf name = {0};
    struct tide_hash128 hash;

    tide_buf_bytes(&name, group->tenant);
    tide_buf_bytes(&name, group->file);
    tide_buf_bytes(&name, group->name);
    if (group->is_logql)
        tide_buf_byte(&name, 1);
    hash = tide_hash128(tide_buf_view(&name), 0);
    tide_buf_deinit(&name);
    (void)snprintf(key, TIDE__STATE_KEY_BYTES, TIDE__STATES_PREFIX "%016llx%016llx",
                   (unsigned long long)hash.hi, (unsigned long long)hash.lo);
}

void tide__state_keys_add(struct tide__state_keys *list, const struct tide__group *group)
{
    if (list->count == TIDE__STATE_KEYS_MAX)
        return;
    for (size_t i = 0; i < list->count; i++)
        if (list->groups[i] == group)
            return;
    list->groups[list->count] = group;
    tide__state_key(group, list->keys[list->count++]);
}

static void take_copy(void *context, const struct tide_kv_entry *kv_entry)
{
    struct tide__kv_copy *copy = context;

    tide_buf_slice(&copy->value, kv_entry->value);
    copy->version = kv_entry->version;
}

enum tide_err tide__kv_read(const struct tide_kv *kv, const char *key, struct tide__kv_copy *out,
                            struct tide_diag *diag)
{
    enum tide_err err;

    *out = (struct tide__kv_copy){.version = 0};
    err = kv->get(kv->context, tide_slice_str(key), take_copy, out, diag);
    return err == TIDE_OK ? tide_buf_ok(&out->value) : err;
}

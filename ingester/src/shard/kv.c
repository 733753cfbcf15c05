/* The KV store of a shard: a sorted array in its replicated state. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

void tide__kv_deinit(struct kv *kv)
{
    for (size_t i = 0; i < kv->count; i++)
        tide_mem_free(kv->list[i]);
    tide_mem_free(kv->list);
    *kv = (struct kv){0};
}

/* Returns the index of the first KV entry whose key is not below this one. */
static size_t find(const struct kv *kv, struct tide_slice key)
{
    size_t low = 0, high = kv->count;

    TIDE_SEARCH(low, high, middle, tide_slice_cmp(kv->list[middle]->key, key) < 0);
    return low;
}

static struct kv_entry *kv_entry_new(struct tide_slice key, struct tide_slice value,
                                     uint64_t version)
{
    struct kv_entry *kv_entry = tide_mem_alloc(sizeof(*kv_entry) + key.len + value.len);
    uint8_t *bytes = (uint8_t *)(kv_entry + 1);

    if (kv_entry == NULL)
        return NULL;
    *kv_entry = (struct kv_entry){{bytes, key.len}, {bytes + key.len, value.len}, version};
    tide_copy(bytes, key.ptr, key.len);
    tide_copy(bytes + key.len, value.ptr, value.len);
    return kv_entry;
}

static uint64_t bytes_of(const struct kv_entry *kv_entry)
{
    return kv_entry->key.len + kv_entry->value.len;
}

static enum tide_err insert(struct kv *kv, size_t at, struct kv_entry *kv_entry)
{
    void *list = kv->list;
    enum tide_err err =
        tide_mem_grow(&list, &kv->capacity, kv->count + 1, sizeof(struct kv_entry *));

    if (err != TIDE_OK)
        return err;
    kv->list = list;
    memmove(kv->list + at + 1, kv->list + at, (kv->count - at) * sizeof(struct kv_entry *));
    kv->list[at] = kv_entry;
    kv->count++;
    kv->bytes += bytes_of(kv_entry);
    return TIDE_OK;
}

static void take_out(struct kv *kv, size_t at)
{
    TIDE_ASSERT(at < kv->count);
    TIDE_ASSERT(kv->bytes >= bytes_of(kv->list[at]));
    kv->bytes -= bytes_of(kv->list[at]);
    tide_mem_free(kv->list[at]);
    kv->count--;
    memmove(kv->list + at, kv->list + at + 1, (kv->count - at) * sizeof(struct kv_entry *));
}

static bool is_at(const struct kv *kv, size_t at, struct tide_slice key)
{
    return at < kv->count && tide_slice_eq(kv->list[at]->key, key);
}

const struct kv_entry *tide__kv_find(const struct kv *kv, struct tide_slice key)
{
    const size_t at = find(kv, key);

    return is_at(kv, at, key) ? kv->list[at] : NULL;
}

void tide__kv_remove(struct kv *kv, struct tide_slice key)
{
    const size_t at = find(kv, key);

    if (is_at(kv, at, key))
        take_out(kv, at);
}

enum tide_err tide__kv_set(struct kv *kv, struct tide_slice key, struct tide_slice value,
                           uint64_t version)
{
    const size_t at = find(kv, key);
    struct kv_entry *kv_entry = kv_entry_new(key, value, version);
    enum tide_err err;

    TIDE_ASSERT(version > 0); /* Version 0 means that there is no entry. */
    if (kv_entry == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (is_at(kv, at, key)) {
        TIDE_ASSERT(kv->list[at]->version <= version);
        kv->bytes += bytes_of(kv_entry) - bytes_of(kv->list[at]);
        tide_mem_free(kv->list[at]);
        kv->list[at] = kv_entry;
        return TIDE_OK;
    }
    err = insert(kv, at, kv_entry);
    if (err != TIDE_OK)
        tide_mem_free(kv_entry);
    return err;
}

/* ---- In the log and in checkpoints ---- */

bool tide__kv_key_is_durable(const struct tide_ingester *ingester, struct tide_slice key)
{
    const char *const *prefix = ingester->options.durable_keys;

    for (; prefix != NULL && *prefix != NULL; prefix++)
        if (tide_slice_starts(key, tide_slice_str(*prefix)))
            return true;
    return false;
}

enum tide_err tide__apply_put(struct tide_shard *shard, uint64_t index, const Store__Put *put,
                              enum tide_err *outcome)
{
    struct shard_state *state = shard->state;
    struct kv *kv = &state->kv;
    const struct tide_slice key = tide_proto_slice(put->key);
    const struct kv_entry *present = tide__kv_find(kv, key);
    const uint64_t present_bytes = present != NULL ? present->value.len : 0;
    enum tide_err err = TIDE_OK;

    if ((present != NULL ? present->version : 0) != put->seen || (put->remove && present == NULL)) {
        *outcome = TIDE_ERR_CONFLICT;
        return TIDE_OK;
    }
    if (!put->remove && ((present == NULL && kv->count >= TIDE__KV_MAX) ||
                         kv->bytes + put->value.len > TIDE__KV_BYTES_MAX + present_bytes)) {
        *outcome = TIDE_ERR_LIMIT;
        return TIDE_OK;
    }
    pthread_rwlock_wrlock(&state->lock);
    if (put->remove)
        tide__kv_remove(kv, key);
    else
        err = tide__kv_set(kv, key, tide_proto_slice(put->value), index);
    pthread_rwlock_unlock(&state->lock);
    if (tide__kv_key_is_durable(shard->ingester, key))
        tide__history_note_change(shard);
    return err;
}

static void to_message(const struct kv_entry *kv_entry, Store__KvEntry *out)
{
    store__kv_entry__init(out);
    out->key = tide_proto_bytes(kv_entry->key);
    out->value = tide_proto_bytes(kv_entry->value);
    out->version = kv_entry->version;
}

bool tide__kv_to_messages(const struct kv *kv, struct tide_arena *arena, Store__KvEntry ***out,
                          size_t *count)
{
    Store__KvEntry *messages = tide_arena_new_array(arena, kv->count + 1, sizeof(*messages));
    Store__KvEntry **list = tide_arena_new_array(arena, kv->count + 1, sizeof(Store__KvEntry *));

    if (messages == NULL || list == NULL)
        return false;
    for (size_t i = 0; i < kv->count; i++) {
        to_message(kv->list[i], &messages[i]);
        list[i] = &messages[i];
    }
    *out = list;
    *count = kv->count;
    return true;
}

enum tide_err tide__kv_restore(struct kv *kv, Store__KvEntry *const *messages, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct tide_slice key = tide_proto_slice(messages[i]->key);
        struct kv_entry *kv_entry;
        enum tide_err err;

        if (messages[i]->version == 0 || (i > 0 && tide_slice_cmp(kv->list[i - 1]->key, key) >= 0))
            return TIDE_ERR_CORRUPT;
        kv_entry = kv_entry_new(key, tide_proto_slice(messages[i]->value), messages[i]->version);
        if (kv_entry == NULL)
            return TIDE_ERR_NO_MEMORY;
        err = insert(kv, i, kv_entry);
        if (err != TIDE_OK) {
            tide_mem_free(kv_entry);
            return err;
        }
    }
    return TIDE_OK;
}

/* ---- Reading ---- */

enum tide_err tide__kv_list(const struct kv *kv, struct tide_slice prefix, struct tide_slice after,
                            struct tide_arena *arena, Store__KvEntry ***out, size_t *count)
{

    Store__KvEntry *messages;
    size_t at, end;
    size_t bytes = 0;
    enum tide_err err = TIDE_OK;

    at = find(kv, after.len > 0 ? after : prefix);
    if (after.len > 0 && at < kv->count && tide_slice_eq(kv->list[at]->key, after))
        at++;
    for (end = at; end < kv->count && bytes < tide_knobs.kv_response_bytes; end++) {
        if (!tide_slice_starts(kv->list[end]->key, prefix))
            break;
        bytes += bytes_of(kv->list[end]);
    }
    *count = end - at;
    messages = tide_arena_new_array(arena, *count + 1, sizeof(*messages));
    *out = tide_arena_new_array(arena, *count + 1, sizeof(Store__KvEntry *));
    for (size_t i = 0; i < *count && messages != NULL && *out != NULL; i++) {
        const struct kv_entry *kv_entry = kv->list[at + i];
        struct kv_entry copy = *kv_entry;

        copy.key = tide_arena_copy(arena, copy.key);
        copy.value = tide_arena_copy(arena, copy.value);
        if (copy.key.len != kv_entry->key.len || copy.value.len != kv_entry->value.len)
            err = TIDE_ERR_NO_MEMORY;
        to_message(&copy, &messages[i]);
        (*out)[i] = &messages[i];
    }

    return messages == NULL || *out == NULL ? TIDE_ERR_NO_MEMORY : err;
}

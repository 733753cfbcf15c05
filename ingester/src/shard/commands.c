/* Items of a shard's log that are no pushes: how they are written, read and applied. */
#include "shard_private.h"

#include "tide/base/log.h"

void tide__item_write(uint8_t kind, const void *message, struct tide_buf *out)
{
    tide_buf_byte(out, kind);
    tide_proto_write(message, out);
}

/* ---- Rules ---- */

static void rules_done(void *context, const struct tide_push_result *result)
{
    struct shard *shard = context;

    if (result->err == TIDE_OK)
        return;
    atomic_store_explicit(&shard->rules_failed, true, memory_order_relaxed);
    tide__shard_changed(shard);
}

void tide__shard_settings_propose(struct shard *shard)
{
    struct tide_buf item = {0};

    atomic_store_explicit(&shard->rules_failed, false, memory_order_relaxed);
    tide_buf_byte(&item, tide_format() >= TIDE_FORMAT_SERIES_LIMITS ? TIDE__ITEM_TENANT_SETTINGS
                                                                    : TIDE__ITEM_SETTINGS);
    tide__desired_settings_write(shard->ingester, &item);
    if (tide_buf_ok(&item) == TIDE_OK)
        tide__shard_propose(shard, &item, rules_done, shard, NULL);
    else
        atomic_store_explicit(&shard->rules_failed, true, memory_order_relaxed);
    tide_buf_deinit(&item);
}

bool tide__shard_settings_differ(const struct shard *shard)
{
    struct tide_buf wanted = {0}, here = {0};
    bool differ;

    tide__desired_settings_write(shard->ingester, &wanted);
    tide__shard_settings_write(&shard->state->rules, 1, &here);
    differ = wanted.failed || here.failed ||
             !tide_slice_eq(tide_buf_view(&wanted), tide_buf_view(&here));
    tide_buf_deinit(&wanted);
    tide_buf_deinit(&here);
    return differ;
}

static enum tide_err apply_rules(struct shard *shard, const Store__Settings *message)
{
    struct shard_rules rules;
    enum tide_err err = tide__shard_settings_from_message(message, &rules);

    if (err == TIDE_OK)
        err = tide__grace_settings_set(shard, &rules);
    return err == TIDE_OK ? tide__retention_apply(shard) : err;
}

/* ---- Time ---- */

void tide__published_begin(struct shard_state *state)
{
    if (state->tenant_count > 0 &&
        atomic_load_explicit(&state->published_ms, memory_order_relaxed) == INT64_MIN)
        atomic_store_explicit(&state->published_ms, state->time.now_ms, memory_order_relaxed);
}

static enum tide_err apply_clock(struct shard *shard, const Store__Clock *clock)
{
    struct shard_state *state = shard->state;
    enum tide_err err;

    tide__time_update(&state->time, clock->clock_ms, clock->passed_ms);
    atomic_store_explicit(&state->now_ms, state->time.now_ms, memory_order_relaxed);
    tide__published_begin(state);
    tide__grace_advance(shard);
    tide__selector_retention_advance(shard);
    err = tide__idle_expire(state);
    return err == TIDE_OK ? tide__retention_apply(shard) : err;
}

/* ---- All of them ---- */

static enum tide_err apply_digest(struct shard *shard, uint64_t index)
{
    struct tide_hash128 digest;
    enum tide_err err = tide__digest(shard->state, &digest);

    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&shard->files_lock);
    shard->digest_index = index;
    shard->digest = digest;
    pthread_mutex_unlock(&shard->files_lock);
    tide_log(TIDE_LOG_INFO, "ingester", "computed the digest of a replica",
             "shard=%u index=%llu digest=%016llx%016llx", shard->id, (unsigned long long)index,
             (unsigned long long)digest.hi, (unsigned long long)digest.lo);
    return TIDE_OK;
}

/* Returns the type of the message that an item of this kind has; NULL: there is no such kind. */
static const ProtobufCMessageDescriptor *type_of(uint8_t kind)
{
    switch (kind) {
    case TIDE__ITEM_SETTINGS:
    case TIDE__ITEM_TENANT_SETTINGS:
        return &store__settings__descriptor;
    case TIDE__ITEM_QUOTAS:
        return &store__quotas__descriptor;
    case TIDE__ITEM_DIGEST:
        return &store__digest__descriptor;
    case TIDE__ITEM_SEAL:
        return &store__seal__descriptor;
    case TIDE__ITEM_PUBLISH:
        return &store__publish__descriptor;
    case TIDE__ITEM_REPLACE:
        return &store__replace__descriptor;
    case TIDE__ITEM_CLOCK:
    case TIDE__ITEM_NEXT:
        return &store__clock__descriptor;
    case TIDE__ITEM_DELETE:
    case TIDE__ITEM_DELETE_PART:
    case TIDE__ITEM_DELETE_EXEMPLARS:
    case TIDE__ITEM_DELETE_BLOCKS:
        return &store__deletion__descriptor;
    case TIDE__ITEM_PUT:
        return &store__put__descriptor;
    default:
        return NULL;
    }
}

static enum tide_err apply_message(struct shard *shard, uint64_t index, uint8_t kind,
                                   const void *message, enum tide_err *outcome)
{
    switch (kind) {
    case TIDE__ITEM_SETTINGS:
    case TIDE__ITEM_TENANT_SETTINGS:
        return apply_rules(shard, message);
    case TIDE__ITEM_QUOTAS:
        return tide__apply_quotas(shard, message);
    case TIDE__ITEM_DIGEST:
        return apply_digest(shard, index);
    case TIDE__ITEM_SEAL:
        return tide__apply_seal(shard, index, message);
    case TIDE__ITEM_PUBLISH:
        return tide__apply_publish(shard, message, outcome);
    case TIDE__ITEM_REPLACE:
        return tide__apply_replace(shard, message, outcome);
    case TIDE__ITEM_CLOCK:
    case TIDE__ITEM_NEXT:
        return apply_clock(shard, message);
    case TIDE__ITEM_PUT:
        return tide__apply_put(shard, index, message, outcome);
    default:
        return tide__apply_deletion(shard, kind, message, outcome);
    }
}

enum tide_err tide__item_check(struct tide_slice item)
{
    const ProtobufCMessageDescriptor *type = item.len == 0 ? NULL : type_of(item.ptr[0]);
    struct tide_arena *arena;
    enum tide_err err;

    if (type == NULL)
        return TIDE_OK;
    if (tide_proto_read_new(type, (struct tide_slice){item.ptr + 1, item.len - 1}, &arena, &err) ==
            NULL &&
        err == TIDE_ERR_CORRUPT)
        err = TIDE_ERR_INVALID;
    tide_arena_free(arena);
    return err;
}

enum tide_err tide__item_apply(struct shard *shard, uint64_t index, struct tide_slice item,
                               enum tide_err *outcome)
{
    const ProtobufCMessageDescriptor *type = type_of(item.ptr[0]);
    struct tide_arena *arena = tide_arena_new(0);
    const void *message = NULL;
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_ERR_CORRUPT;

    if (arena != NULL && type != NULL)
        message =
            tide_proto_read(type, (struct tide_slice){item.ptr + 1, item.len - 1}, arena, &err);
    if (message != NULL)
        err = apply_message(shard, index, item.ptr[0], message, outcome);
    tide_arena_free(arena);
    return err;
}

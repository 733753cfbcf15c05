#include "tide/maintenance/backup.h"

#include "backup_pushes_private.h"
#include "home_private.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/block/cursor.h"
#include "tide/block/name.h"
#include "tide/querier/querier.h"
#include "tide/tenant/tenant.h"

#include "backup.pb-c.h"

#include <pthread.h>
#include <stdio.h>
#include <unistd.h>

/* Limit for one request to a shard. Moving its samples into blocks may take minutes. */
#define SHARD_MS 3600000
/* How often adding a block is tried while merges change the list of the shard at the same time. */
#define TRIES 50
#define FORM_BYTES_MAX 4096u

struct tide_backup {
    struct tide_backup_options options;
    char path[4200];      /* The file of the block that is being added. */
    pthread_mutex_t lock; /* Allows one added block at a time. */
};

/* Answers a request. Takes body over. */
static void respond(struct tide_http_exchange *x, enum tide_err err, const struct tide_diag *diag,
                    struct tide_buf *body)
{
    const char *content_type = "application/octet-stream";

    if (err == TIDE_OK)
        err = tide_buf_ok(body);
    if (err != TIDE_OK) {
        tide_buf_deinit(body);
        tide_http_api_error_body(tide_err_http_status(err),
                                 diag->text[0] != '\0' ? diag->text : tide_err_text(err), body,
                                 &content_type);
    }
    tide_http_respond(x,
                      err != TIDE_OK  ? tide_err_http_status(err)
                      : body->len > 0 ? 200
                                      : 204,
                      content_type, body);
}

/* ---- What a backup has ---- */

/* Passes on what belongs to one tenant. */
struct filter {
    struct tide_slice tenant; /* Empty: everything is passed on. */
    struct tide_catalog_sink to;
};

static void filter_block(void *context, const struct tide_block_entry *block)
{
    const struct filter *filter = context;

    if (filter->tenant.len == 0 || tide_slice_eq(block->tenant, filter->tenant))
        filter->to.block(filter->to.context, block);
}

static void filter_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    const struct filter *filter = context;

    /* Retention by selector follows from the settings of the store that gets the samples. */
    if (!tide_tombstone_is_retention(tombstone) &&
        (filter->tenant.len == 0 || tide_slice_eq(tombstone->tenant, filter->tenant)))
        filter->to.tombstone(filter->to.context, tombstone);
}

static enum tide_err add_shard(const struct tide_backup *backup, uint32_t shard, bool flushes,
                               const struct filter *filter, struct tide_diag *diag)
{
    const struct tide_catalog_sink sink = {(void *)(uintptr_t)filter, filter_block,
                                           filter_tombstone};
    const int64_t deadline_ms = tide_clock_mono_ms() + SHARD_MS;
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Response *response = NULL;
    Shard__Request request;
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    shard__request__init(&request);
    request.shard = shard;
    request.ask = SHARD__REQUEST__METHOD__FLUSH;
    if (err == TIDE_OK && flushes)
        err = tide_shard_call(backup->options.client, &request, deadline_ms, NULL, NULL, diag);
    request.ask = SHARD__REQUEST__METHOD__CATALOG;
    if (err == TIDE_OK)
        err =
            tide_shard_call(backup->options.client, &request, deadline_ms, arena, &response, diag);
    if (err == TIDE_OK)
        err = tide_catalog_decode(tide_proto_slice(response->catalog), &sink);
    tide_arena_free(arena);
    return err;
}

static void add_rule(void *context, const struct tide_kv_entry *document)
{
    Store__KvEntry rule = STORE__KV_ENTRY__INIT, *rules = &rule;
    Backup__Backup message = BACKUP__BACKUP__INIT;

    rule.key = tide_proto_bytes(document->key);
    rule.value = tide_proto_bytes(document->value);
    rule.version = document->version;
    message.n_rules = 1;
    message.rules = &rules;
    tide_proto_write(&message, context);
}

static enum tide_err add_rules(const struct tide_backup *backup, struct tide_slice tenant,
                               struct tide_buf *out, struct tide_diag *diag)
{
    const struct tide_kv *documents = backup->options.documents;
    struct tide_buf prefix = {0};
    enum tide_err err;

    tide_buf_slice(&prefix, backup->options.rules);
    tide_buf_slice(&prefix, tenant);
    if (tenant.len > 0)
        tide_buf_byte(&prefix, '/');
    err = tide_buf_ok(&prefix);
    if (err == TIDE_OK)
        err = documents->list(documents->context, tide_buf_view(&prefix), add_rule, out, diag);
    tide_buf_deinit(&prefix);
    return err;
}

static void add_rule_state(void *context, const struct tide_kv_entry *document)
{
    Store__KvEntry state = STORE__KV_ENTRY__INIT, *states = &state;
    Backup__Backup message = BACKUP__BACKUP__INIT;

    state.key = tide_proto_bytes(document->key);
    state.value = tide_proto_bytes(document->value);
    message.n_rule_states = 1;
    message.rule_states = &states;
    tide_proto_write(&message, context);
}

/* Reads the parameter "shard": *first and *end stay as they are if there is none. */
static enum tide_err shard_param(struct tide_http_exchange *x, uint32_t *first, uint32_t *end,
                                 struct tide_diag *diag)
{
    struct tide_slice text;
    int64_t shard;

    if (!tide_http_param(x, "shard", &text))
        return TIDE_OK;
    if (!tide_number_parse_i64(text, &shard) || shard < *first || shard >= *end)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "\"shard\" is not the number of a shard");
    *first = (uint32_t)shard;
    *end = *first + 1;
    return TIDE_OK;
}

/* Answers with a Backup: the catalog of all shards or of one, and the rules. Samples in memory are
 * moved into blocks first, unless the caller does without. */
static void handle_list(void *context, struct tide_http_exchange *x)
{
    const struct tide_backup *backup = context;
    Backup__Backup message = BACKUP__BACKUP__INIT;
    struct tide_buf body = {0};
    struct filter filter = {.to = tide_catalog_encoder(&body)};
    struct tide_diag diag = {""};
    struct tide_slice archive;
    bool flushes = true;
    uint32_t first = 0, end = backup->options.shard_count;
    enum tide_err err = shard_param(x, &first, &end, &diag);

    if (tide_http_param(x, "flush", &archive))
        flushes = !tide_slice_eq(archive, TIDE_SLICE("false"));
    if (err == TIDE_OK && tide_http_param(x, "tenant", &filter.tenant))
        err = tide_tenant_check("the parameter \"tenant\"", filter.tenant, &diag);
    for (uint32_t i = first; err == TIDE_OK && i < end; i++)
        err = tide_http_disconnected(x) ? TIDE_ERR_CANCELED
                                        : add_shard(backup, i, flushes, &filter, &diag);
    if (err == TIDE_OK)
        err = add_rules(backup, filter.tenant, &body, &diag);
    message.identity_seed = backup->options.identity_seed;
    message.shards = backup->options.shard_count;
    message.tenant = tide_proto_bytes(filter.tenant);
    tide_proto_write(&message, &body);
    respond(x, err, &diag, &body);
}

/* Answers with a Backup that has the metadata and exemplars of the parameter "tenant", or without
 * it the states of all groups of rules. */
static void handle_state(void *context, struct tide_http_exchange *x)
{
    const struct tide_backup_options *options = &((const struct tide_backup *)context)->options;
    const struct tide_kv *documents = options->documents;
    Backup__Backup message = BACKUP__BACKUP__INIT;
    struct tide_buf body = {0};
    struct tide_diag diag = {""};
    struct tide_slice tenant;
    enum tide_err err;

    if (!tide_http_param(x, "tenant", &tenant)) {
        err =
            documents->list(documents->context, options->rule_states, add_rule_state, &body, &diag);
    } else {
        err = tide_tenant_check("the parameter \"tenant\"", tenant, &diag);
        if (err == TIDE_OK)
            err = tide__backup_pushes_write(options, tenant, &body, &diag);
    }
    message.shards = options->shard_count; /* So the answer is never empty. */
    tide_proto_write(&message, &body);
    respond(x, err, &diag, &body);
}

/* ---- Reading blocks ---- */

static enum tide_err read_piece(const struct tide_backup *backup, const char *name, uint64_t offset,
                                struct tide_buf *out, struct tide_diag *diag)
{
    struct tide_blob blob;
    uint64_t len;
    enum tide_err err = tide_objects_get(backup->options.objects, name, &blob, diag);

    if (err != TIDE_OK)
        return err;
    if (offset >= blob.size) {
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "%s has only %llu bytes", name,
                            (unsigned long long)blob.size);
    } else {
        len = blob.size - offset;
        if (len > TIDE_BACKUP_PIECE_BYTES)
            len = TIDE_BACKUP_PIECE_BYTES;
        err = blob.read(blob.context, offset, (size_t)len, out, diag);
    }
    tide_blob_close(&blob);
    /* With these the client does not ask again, which would not help. */
    return err == TIDE_ERR_IO || err == TIDE_ERR_CORRUPT ? TIDE_ERR_EXECUTION : err;
}

static void handle_block(void *context, struct tide_http_exchange *x)
{
    char name[TIDE_BLOCK_NAME_BYTES_MAX + 1];
    struct tide_slice name_text = {NULL, 0}, offset_text = {NULL, 0};
    struct tide_buf body = {0};
    struct tide_diag diag = {""};
    uint32_t shard;
    int64_t offset = 0;
    enum tide_err err;

    (void)tide_http_param(x, "name", &name_text);
    snprintf(name, sizeof(name), "%.*s", TIDE_SLICE_ARGS(name_text));
    if (strlen(name) != name_text.len || !tide_block_name_shard(name, &shard))
        err = tide_diag_err(&diag, TIDE_ERR_INVALID, "\"name\" is not the name of a block");
    else if (tide_http_param(x, "offset", &offset_text) &&
             (!tide_number_parse_i64(offset_text, &offset) || offset < 0))
        err = tide_diag_err(&diag, TIDE_ERR_INVALID, "\"offset\" is not a number of bytes");
    else
        err = read_piece(context, name, (uint64_t)offset, &body, &diag);
    respond(x, err, &diag, &body);
}

/* ---- Adding blocks ---- */

/* Checks that all series belong to the shard that the block names, and have the identities of
 * this store. */
static enum tide_err check_series(const struct tide_backup *backup, struct tide_block *block,
                                  struct tide_diag *diag)
{
    const struct tide_block_info *info = tide_block_info(block);
    const struct tide_slice tenant = tide_slice_str(info->tenant);
    const struct tide_select all = {.tenant = tenant, .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_block_cursor *cursor = NULL;
    struct tide_block_series series;
    struct tide_labels labels;
    enum tide_err err = tide_block_cursor_new(block, &all, NULL, &cursor);

    while (err == TIDE_OK &&
           (err = tide_block_cursor_next(cursor, &labels, &series, diag)) == TIDE_OK) {
        const struct tide_hash128 identity =
            tide_labels_identity(tenant, labels, backup->options.identity_seed);

        if (series.key != (uint32_t)(identity.hi >> 32) ||
            tide_shard_of(identity, backup->options.shard_count) != info->shard)
            err = tide_diag_err(diag, TIDE_ERR_INVALID,
                                "the block was made for another store, or for another shard");
    }
    tide_block_cursor_free(cursor);
    return err == TIDE_END ? TIDE_OK : err;
}

/* Reads the whole block, since it may come from a damaged backup. */
static enum tide_err check_block(const struct tide_backup *backup, struct tide_block_info *info,
                                 struct tide_diag *diag)
{
    struct tide_block *block;
    struct tide_blob file;
    enum tide_err err = tide_blob_open_file(backup->path, &file, diag);

    if (err == TIDE_OK)
        err = tide_block_open(&file, NULL, &block, diag);
    if (err != TIDE_OK)
        return err;
    *info = *tide_block_info(block);
    err = tide_tenant_check("the tenant of the block", tide_slice_str(info->tenant), diag);
    if (err == TIDE_OK)
        err = tide_block_verify(block, diag);
    if (err == TIDE_OK)
        err = check_series(backup, block, diag);
    tide_block_unref(block);
    return err;
}

/* Adds a block to the list of its shard. Such a change needs an index that no merge has used since
 * the list was read, so it may take several tries. */
static enum tide_err publish(const struct tide_backup *backup, const struct tide_block_entry *entry,
                             struct tide_diag *diag)
{
    const int64_t deadline_ms = tide_clock_mono_ms() + TIDE_BLOCK_PUBLISH_MS;
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_ERR_BUSY;

    for (int i = 0; i < TRIES && err == TIDE_ERR_BUSY; i++) {
        Store__Replace change = STORE__REPLACE__INIT;
        Shard__Response *response = NULL;
        Shard__Request request;

        tide_arena_reset(arena);
        shard__request__init(&request);
        request.shard = entry->shard;
        request.ask = SHARD__REQUEST__METHOD__CATALOG;
        err =
            tide_shard_call(backup->options.client, &request, deadline_ms, arena, &response, diag);
        if (err != TIDE_OK)
            break;
        change.seen = response->index;
        change.n_with = 1;
        change.with = tide_block_entries_to_messages(entry, 1, arena);
        request.ask = SHARD__REQUEST__METHOD__REPLACE;
        request.replace = &change;
        err = change.with == NULL ? TIDE_ERR_NO_MEMORY
                                  : tide_shard_call(backup->options.client, &request, deadline_ms,
                                                    arena, NULL, i + 1 < TRIES ? NULL : diag);
    }
    tide_arena_free(arena);
    return err;
}

static enum tide_err add_block(const struct tide_backup *backup, struct tide_slice bytes,
                               const int64_t *min_ms, const int64_t *max_ms, struct tide_diag *diag)
{
    struct tide_block_info info;
    struct tide_block_name name;
    struct tide_block_entry entry;
    enum tide_err err = tide_file_save(backup->path, bytes, diag);

    if (err == TIDE_OK)
        err = check_block(backup, &info, diag);
    if (err == TIDE_ERR_CORRUPT) /* The sender is at fault, not this store. */
        err = TIDE_ERR_INVALID;
    if (err == TIDE_OK && tide_level_resolution_ms(info.level) > 0) {
        if (min_ms == NULL || max_ms == NULL || *min_ms > *max_ms)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "a downsampled block needs the parameters min_ms and max_ms");
        info.min_ms = *min_ms; /* In the file, the times are those of its lanes. */
        info.max_ms = *max_ms;
    }
    if (err == TIDE_OK)
        err = tide_block_name_of(&info, &name, diag);
    if (err == TIDE_OK)
        err = tide_objects_put(backup->options.objects, name.text, backup->path, diag);
    if (err != TIDE_OK)
        return err;
    entry = tide_block_entry_of(&info, &name);
    /* If this fails, the owner of the shard removes the object. */
    return publish(backup, &entry, diag);
}

/* Gets a time from a parameter. Returns NULL if there is none. */
static const int64_t *time_param(struct tide_http_exchange *x, const char *name, int64_t *time_ms)
{
    struct tide_slice text;

    return tide_http_param(x, name, &text) && tide_number_parse_i64(text, time_ms) ? time_ms : NULL;
}

static void handle_add(void *context, struct tide_http_exchange *x)
{
    struct tide_backup *backup = context;
    struct tide_buf body = {0};
    struct tide_diag diag = {""};
    int64_t min_ms, max_ms;
    enum tide_err err;

    pthread_mutex_lock(&backup->lock);
    err = add_block(backup, tide_http_body(x), time_param(x, "min_ms", &min_ms),
                    time_param(x, "max_ms", &max_ms), &diag);
    (void)unlink(backup->path);
    pthread_mutex_unlock(&backup->lock);
    respond(x, err, &diag, &body);
}

/* ---- Adding metadata, exemplars and states of rules ---- */

static void handle_add_push(void *context, struct tide_http_exchange *x)
{
    const struct tide_backup *backup = context;
    struct tide_slice tenant = {NULL, 0};
    struct tide_buf body = {0};
    struct tide_diag diag = {""};
    enum tide_err err;

    (void)tide_http_param(x, "tenant", &tenant);
    err = tide_tenant_check("the parameter \"tenant\"", tenant, &diag);
    if (err == TIDE_OK)
        err = tide__backup_push_restore(&backup->options, tenant, tide_http_body(x), &diag);
    respond(x, err, &diag, &body);
}

static void take_version(void *context, const struct tide_kv_entry *document)
{
    *(uint64_t *)context = document->version;
}

/* Writes the state of a group. A ruler that evaluates the group reads it when it fails to store its
 * own. replaces: also if the group has a state. */
static enum tide_err put_rule_state(const struct tide_kv *documents, struct tide_slice key,
                                    struct tide_slice value, bool replaces, struct tide_diag *diag)
{
    enum tide_err err = TIDE_ERR_BUSY;

    for (int i = 0; i < TRIES && err == TIDE_ERR_BUSY; i++) {
        uint64_t version = 0;

        diag->text[0] = '\0';
        err = documents->get(documents->context, key, take_version, &version, diag);
        if (err == TIDE_OK && (version == 0 || replaces))
            err = documents->put(documents->context, key, value, version, &version, diag);
    }
    return err;
}

static void handle_add_rule_state(void *context, struct tide_http_exchange *x)
{
    const struct tide_backup *backup = context;
    struct tide_slice key = {NULL, 0}, replace = {NULL, 0};
    struct tide_buf body = {0};
    struct tide_diag diag = {""};
    enum tide_err err;

    (void)tide_http_param(x, "key", &key);
    (void)tide_http_param(x, "replace", &replace);
    if (tide_slice_starts(key, backup->options.rule_states))
        err = put_rule_state(backup->options.documents, key, tide_http_body(x),
                             tide_slice_eq(replace, TIDE_SLICE("true")), &diag);
    else
        err = tide_diag_err(&diag, TIDE_ERR_INVALID, "\"key\" does not name the state of a group");
    respond(x, err, &diag, &body);
}

/* ---- Life ---- */

enum tide_err tide_backup_new(const struct tide_backup_options *options, struct tide_backup **out)
{
    struct tide_backup *backup = tide_mem_new(sizeof(*backup));

    if (backup == NULL)
        return TIDE_ERR_NO_MEMORY;
    backup->options = *options;
    snprintf(backup->path, sizeof(backup->path), "%s/added-block", options->data_dir);
    pthread_mutex_init(&backup->lock, NULL);
    *out = backup;
    return TIDE_OK;
}

void tide_backup_free(struct tide_backup *backup)
{
    if (backup == NULL)
        return;
    pthread_mutex_destroy(&backup->lock);
    tide_mem_free(backup);
}

size_t tide_backup_routes(struct tide_backup *backup,
                          struct tide_http_route routes[TIDE_BACKUP_ROUTES_MAX])
{
    const struct tide_http_route all[] = {
        {"POST", "/api/v1/admin/backup", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY, FORM_BYTES_MAX,
         handle_list, backup},
        {"GET", "/api/v1/admin/backup/block", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         FORM_BYTES_MAX, handle_block, backup},
        {"POST", "/api/v1/admin/restore/block", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         TIDE_BACKUP_ADDED_BYTES_MAX, handle_add, backup},
        {"POST", "/api/v1/admin/backup/state", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         FORM_BYTES_MAX, handle_state, backup},
        {"POST", "/api/v1/admin/restore/push", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         TIDE_PUSH_BYTES_MAX, handle_add_push, backup},
        {"POST", "/api/v1/admin/restore/rule_state", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         TIDE_KV_VALUE_BYTES_MAX, handle_add_rule_state, backup},
    };
    const size_t count = sizeof(all) / sizeof(all[0]);

    memcpy(routes, all, sizeof(all));
    return count;
}

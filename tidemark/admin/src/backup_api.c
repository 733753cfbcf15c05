#include "tide/admin/backup_api.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/ingester/last_backup.h"
#include "tide/proto/proto.h"
#include "tide/querier/querier.h"
#include "tide/signal/block_name.h"
#include "tide/tenant/tenant.h"

#include "store.pb-c.h"

#include "backup.pb-c.h"

#include <inttypes.h>
#include <stdio.h>

/* Most attempts to write the state of a rule group while its ruler changes it. */
#define TRIES 50
#define FORM_BYTES_MAX 4096u
/* The keys of the KV entries that say which backups have been restored. Each value is an encoded
 * backup.Backup with one ancestor. */
#define ANCESTOR_KEYS "{backup}/ancestors/"
/* Rules wait this long for a restore that is no longer heard from. */
#define LEASE_MS 120000
/* Limits the ancestors of one request, which is enough for thousands. */
#define ANCESTORS_BYTES_MAX ((size_t)1 << 20)

struct tide_backup_api {
    struct tide_backup_api_options options;
    struct tide_backup_store *store; /* The part that needs only the shards. */
    struct tide_backup_store whole;  /* The same with rules, dashboards and metadata. */
    struct tide_metadata_store metadata;
};

/* Responds to a request. Takes body over. */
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

/* Returns the value of an integer parameter, or `fallback` if it is missing or invalid. */
static int64_t integer_param(struct tide_http_exchange *x, const char *name, int64_t fallback)
{
    struct tide_slice text;
    int64_t value;

    return tide_http_param(x, name, &text) && tide_number_parse_i64(text, &value) ? value
                                                                                  : fallback;
}

/* ---- Listing ---- */

/* Appends KV entries to a Backup. */
struct entry_writer {
    enum { RULES, RULE_STATES, DASHBOARDS } field;
    struct tide_buf *out;
};

static void add_entry(void *context, const struct tide_kv_entry *entry)
{
    const struct entry_writer *writer = context;
    Store__KvEntry item = STORE__KV_ENTRY__INIT, *items = &item;
    Backup__Backup message = BACKUP__BACKUP__INIT;

    item.key = tide_proto_bytes(entry->key);
    item.value = tide_proto_bytes(entry->value);
    item.version = writer->field == RULES ? entry->version : 0;
    message.rules = message.rule_states = message.dashboards = &items;
    message.n_rules = writer->field == RULES;
    message.n_rule_states = writer->field == RULE_STATES;
    message.n_dashboards = writer->field == DASHBOARDS;
    tide_proto_write(&message, writer->out);
}

/* Appends the entries of a tenant, or those of all if tenant is empty. */
static enum tide_err add_entries(const struct tide_kv *kv, struct tide_slice keys,
                                 struct tide_slice tenant, struct entry_writer writer,
                                 struct tide_diag *diag)
{
    struct tide_buf prefix = {0};
    enum tide_err err;

    tide_buf_slice(&prefix, keys);
    tide_buf_slice(&prefix, tenant);
    if (tenant.len > 0)
        tide_buf_byte(&prefix, '/');
    err = tide_buf_ok(&prefix);
    if (err == TIDE_OK)
        err = kv->list(kv->context, tide_buf_view(&prefix), add_entry, &writer, diag);
    tide_buf_deinit(&prefix);
    return err;
}

static void add_value(void *out, const struct tide_kv_entry *entry)
{
    tide_buf_slice(out, entry->value);
}

static enum tide_err add_timeline(const struct tide_kv *kv, struct tide_buf *out,
                                  struct tide_diag *diag)
{
    Backup__Backup message = BACKUP__BACKUP__INIT;
    struct tide_timeline timeline;
    const enum tide_err err = tide_timeline_get(kv, &timeline, diag);

    message.timeline = timeline.id;
    tide_proto_write(&message, out);
    return err;
}

/* The following functions implement struct tide_backup_store. */

static enum tide_err whole_list(void *context, const struct tide_backup_listing *listing,
                                struct tide_buf *out, struct tide_diag *diag)
{
    const struct tide_backup_api *api = context;
    const struct tide_kv *kv = api->options.kv;
    enum tide_err err = TIDE_OK;

    /* A restore records its ancestor last, so the blocks that are listed after it are complete. */
    if (listing->shard == TIDE_BACKUP_ALL_SHARDS)
        err = kv->list(kv->context, TIDE_SLICE(ANCESTOR_KEYS), add_value, out, diag);
    if (err == TIDE_OK)
        err = api->store->list(api->store->context, listing, out, diag);
    if (err == TIDE_OK)
        err = add_entries(kv, api->options.rules, listing->tenant,
                          (struct entry_writer){RULES, out}, diag);
    if (err == TIDE_OK && listing->shard == TIDE_BACKUP_ALL_SHARDS)
        err = add_entries(kv, api->options.dashboards, listing->tenant,
                          (struct entry_writer){DASHBOARDS, out}, diag);
    if (err == TIDE_OK && listing->shard == TIDE_BACKUP_ALL_SHARDS)
        err = add_timeline(kv, out, diag);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

static enum tide_err whole_read(void *context, const char *name, uint64_t offset,
                                struct tide_buf *out, struct tide_diag *diag)
{
    const struct tide_backup_store *store = ((const struct tide_backup_api *)context)->store;

    return store->read(store->context, name, offset, out, diag);
}

static enum tide_err whole_retention(void *context, struct tide_slice tenant, struct tide_buf *out,
                                     struct tide_diag *diag)
{
    const struct tide_backup_store *store = ((const struct tide_backup_api *)context)->store;

    return store->retention(store->context, tenant, out, diag);
}

static enum tide_err whole_state(void *context, struct tide_slice tenant, struct tide_buf *out,
                                 struct tide_diag *diag)
{
    const struct tide_backup_api *api = context;
    const enum tide_err err = tenant.len > 0
                                  ? tide_metadata_backup(&api->metadata, tenant, out, diag)
                                  : add_entries(api->options.kv, api->options.rule_states, tenant,
                                                (struct entry_writer){RULE_STATES, out}, diag);

    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

static enum tide_err whole_announce(void *context, uint64_t previous, struct tide_timeline *out,
                                    struct tide_diag *diag)
{
    const struct tide_backup_api *api = context;

    return tide_timeline_advance(api->options.kv, previous, out, diag);
}

static enum tide_err whole_record_backup(void *context, struct tide_diag *diag)
{
    const struct tide_backup_api *api = context;
    struct tide_slice value;
    char now[32];

    snprintf(now, sizeof(now), "%" PRId64, tide_clock_wall_ms());
    value = tide_slice_str(now);
    return tide_kv_replace(api->options.kv, TIDE_SLICE(TIDE_LAST_BACKUP_KEY), &value, diag);
}

/* ---- The endpoints of a backup ---- */

/* Reads the parameter "shard": *out stays as it is if there is none. */
static enum tide_err shard_param(struct tide_http_exchange *x, uint32_t shard_count, uint32_t *out,
                                 struct tide_diag *diag)
{
    struct tide_slice text;
    int64_t shard;

    if (!tide_http_param(x, "shard", &text))
        return TIDE_OK;
    if (!tide_number_parse_i64(text, &shard) || shard < 0 || shard >= shard_count)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "\"shard\" is not the number of a shard");
    *out = (uint32_t)shard;
    return TIDE_OK;
}

static bool is_disconnected(void *exchange)
{
    return tide_http_disconnected(exchange);
}

/* Responds with a Backup: the catalog of one or all shards, the rule groups and the dashboards.
 * Heads are flushed first, unless the client opts out. */
static void handle_list(void *context, struct tide_http_exchange *x)
{
    const struct tide_backup_api *api = context;
    struct tide_backup_listing listing = {.shard = TIDE_BACKUP_ALL_SHARDS,
                                          .flushes = true,
                                          .is_canceled = is_disconnected,
                                          .context = x};
    struct tide_buf body = {0};
    struct tide_diag diag = {""};
    struct tide_slice flush, age;

    enum tide_err err =
        shard_param(x, tide_shard_client_count(api->options.store.client), &listing.shard, &diag);

    if (err == TIDE_OK && tide_http_param(x, "age_ms", &age) &&
        (!tide_number_parse_i64(age, &listing.age_ms) || listing.age_ms < 0 ||
         listing.age_ms > INT32_MAX))
        err = tide_diag_err(&diag, TIDE_ERR_INVALID, "\"age_ms\" is not a number of milliseconds");
    if (tide_http_param(x, "flush", &flush))
        listing.flushes = !tide_slice_eq(flush, TIDE_SLICE("false"));
    if (err == TIDE_OK && tide_http_param(x, "tenant", &listing.tenant))
        err = tide_tenant_check("the parameter \"tenant\"", listing.tenant, &diag);
    if (err == TIDE_OK)
        err = whole_list(context, &listing, &body, &diag);
    respond(x, err, &diag, &body);
}

/* Responds with a Backup that has the metadata and exemplars of the parameter "tenant", or without
 * it the states of all groups of rules. */
static void handle_state(void *context, struct tide_http_exchange *x)
{
    const struct tide_backup_api *api = context;
    Backup__Backup message = BACKUP__BACKUP__INIT;
    struct tide_slice tenant = {NULL, 0};
    struct tide_buf body = {0};
    struct tide_diag diag = {""};
    enum tide_err err = TIDE_OK;

    if (tide_http_param(x, "tenant", &tenant))
        err = tide_tenant_check("the parameter \"tenant\"", tenant, &diag);
    if (err == TIDE_OK)
        err = whole_state(context, tenant, &body, &diag);
    /* So the response is never empty. */
    message.shards = tide_shard_client_count(api->options.store.client);
    tide_proto_write(&message, &body);
    respond(x, err, &diag, &body);
}

/* Responds with a Backup that has the retention of the parameter "tenant". If that is empty, it is
 * the tenant that a write of the same sender would go to. */
static void handle_retention(void *context, struct tide_http_exchange *x)
{
    const struct tide_backup_api *api = context;
    Backup__Backup message = BACKUP__BACKUP__INIT;
    struct tide_slice tenant = {NULL, 0};
    struct tide_buf body = {0};
    struct tide_diag diag = {""};
    enum tide_err err;

    if (!tide_http_param(x, "tenant", &tenant) || tenant.len == 0)
        tenant = tide_http_tenant(x);
    err = tide_tenant_check("the parameter \"tenant\"", tenant, &diag);
    if (err == TIDE_OK)
        err = api->store->retention(api->store->context, tenant, &body, &diag);
    /* So the response is never empty. */
    message.shards = tide_shard_client_count(api->options.store.client);
    tide_proto_write(&message, &body);
    respond(x, err, &diag, &body);
}

/* Responds with a Timeline that ends with the serial of a new backup. */
static void handle_announce(void *context, struct tide_http_exchange *x)
{
    struct tide_timeline timeline = {.id = 0};
    const int64_t previous = integer_param(x, "previous", -1);
    struct tide_buf body = {0};
    struct tide_diag diag = {""};
    const enum tide_err err =
        previous < 0
            ? tide_diag_err(&diag, TIDE_ERR_INVALID, "\"previous\" is not the serial of a backup")
            : whole_announce(context, (uint64_t)previous, &timeline, &diag);

    tide_timeline_write(&timeline, &body);
    respond(x, err, &diag, &body);
}

/* Records that a complete backup of all tenants has just ended. */
static void handle_done(void *context, struct tide_http_exchange *x)
{
    struct tide_buf body = {0};
    struct tide_diag diag = {""};
    const enum tide_err err = whole_record_backup(context, &diag);

    respond(x, err, &diag, &body);
}

/* ---- Reading blocks ---- */

static void handle_block(void *context, struct tide_http_exchange *x)
{
    const struct tide_backup_store *store = ((const struct tide_backup_api *)context)->store;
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
        err = store->read(store->context, name, (uint64_t)offset, &body, &diag);
    /* Status 422 tells the client that retrying does not help. */
    respond(x, err == TIDE_ERR_CORRUPT ? TIDE_ERR_EXECUTION : err, &diag, &body);
}

/* ---- Adding blocks ---- */

static void handle_add(void *context, struct tide_http_exchange *x)
{
    const struct tide_backup_store *store = ((const struct tide_backup_api *)context)->store;
    const int64_t signal = integer_param(x, "signal", TIDE_SIGNAL_METRICS);
    struct tide_backup_upload upload = {.min_ms = integer_param(x, "min_ms", INT64_MAX),
                                        .max_ms = integer_param(x, "max_ms", INT64_MIN)};
    struct tide_buf body = {0};
    struct tide_diag diag = {""};
    enum tide_err err;

    if (signal < 0 || signal >= TIDE_SIGNALS) {
        err = tide_diag_err(&diag, TIDE_ERR_INVALID, "\"signal\" is not the number of a signal");
    } else {
        upload.signal = (enum tide_signal_id)signal;
        err = store->add(store->context, &upload, tide_http_body(x), &diag);
    }
    respond(x, err, &diag, &body);
}

/* ---- Adding metadata, exemplars and states of rules ---- */

static void handle_add_push(void *context, struct tide_http_exchange *x)
{
    const struct tide_backup_api *api = context;
    struct tide_slice tenant = {NULL, 0};
    struct tide_buf body = {0};
    struct tide_diag diag = {""};
    enum tide_err err;

    (void)tide_http_param(x, "tenant", &tenant);
    err = tide_tenant_check("the parameter \"tenant\"", tenant, &diag);
    if (err == TIDE_OK)
        err = tide_metadata_restore(&api->metadata, tenant, tide_http_body(x), &diag);
    respond(x, err, &diag, &body);
}

static void take_version(void *context, const struct tide_kv_entry *entry)
{
    *(uint64_t *)context = entry->version;
}

/* Writes the state of a group. A ruler that evaluates the group reads it when it fails to store its
 * own. replaces: also if the group has a state. */
static enum tide_err put_rule_state(const struct tide_kv *kv, struct tide_slice key,
                                    struct tide_slice value, bool replaces, struct tide_diag *diag)
{
    enum tide_err err = TIDE_ERR_CONFLICT;

    for (int i = 0; i < TRIES && err == TIDE_ERR_CONFLICT; i++) {
        uint64_t version = 0;

        diag->text[0] = '\0';
        err = kv->get(kv->context, key, take_version, &version, diag);
        if (err == TIDE_OK && (version == 0 || replaces))
            err = kv->put(kv->context, key, value, version, &version, diag);
    }
    return err;
}

static void handle_add_rule_state(void *context, struct tide_http_exchange *x)
{
    const struct tide_backup_api *api = context;
    struct tide_slice key = {NULL, 0}, replace = {NULL, 0};
    struct tide_buf body = {0};
    struct tide_diag diag = {""};
    enum tide_err err;

    (void)tide_http_param(x, "key", &key);
    (void)tide_http_param(x, "replace", &replace);
    if (tide_slice_starts(key, api->options.rule_states))
        err = put_rule_state(api->options.kv, key, tide_http_body(x),
                             tide_slice_eq(replace, TIDE_SLICE("true")), &diag);
    else
        err = tide_diag_err(&diag, TIDE_ERR_INVALID,
                            "\"key\" is not the key of a rule group's state");
    respond(x, err, &diag, &body);
}

/* Takes or renews the lease of a restore, or gives it up. */
static void handle_lease(void *context, struct tide_http_exchange *x)
{
    const struct tide_backup_api *api = context;
    struct tide_slice tenant = {NULL, 0}, ends = {NULL, 0}, value;
    struct tide_buf key = {0}, until = {0}, body = {0};
    struct tide_diag diag = {""};
    enum tide_err err;

    (void)tide_http_param(x, "tenant", &tenant);
    (void)tide_http_param(x, "end", &ends);
    tide_buf_slice(&key, api->options.leases);
    tide_buf_slice(&key, tenant);
    tide_buf_varint(&until, tide_clock_wall_ms() + LEASE_MS);
    value = tide_buf_view(&until);
    err = key.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&until);
    if (err == TIDE_OK)
        err = tide_kv_replace(api->options.kv, tide_buf_view(&key),
                              tide_slice_eq(ends, TIDE_SLICE("true")) ? NULL : &value, &diag);
    if (err == TIDE_ERR_DISK_FULL)
        diag = (struct tide_diag){"no disk space left (storage.min_free_disk_space)"};
    tide_buf_deinit(&key);
    tide_buf_deinit(&until);
    respond(x, err == TIDE_ERR_NOT_FOUND ? TIDE_OK : err, &diag, &body);
}

/* ---- Ancestors ---- */

/* There is one entry for each installation and tenant, which the next restore of it replaces. */
static enum tide_err put_ancestor(const struct tide_kv *kv, Backup__Ancestor *ancestor,
                                  struct tide_diag *diag)
{
    const struct tide_slice tenant = tide_proto_slice(ancestor->tenant);
    Backup__Backup message = BACKUP__BACKUP__INIT;
    struct tide_buf key = {0}, encoded = {0};
    struct tide_slice value;
    enum tide_err err =
        tenant.len == 0 ? TIDE_OK : tide_tenant_check("the tenant of an ancestor", tenant, diag);

    message.n_ancestors = 1;
    message.ancestors = &ancestor;
    tide_proto_write(&message, &encoded);
    value = tide_buf_view(&encoded);
    tide_buf_printf(&key, ANCESTOR_KEYS "%016" PRIx64 "/", ancestor->installation);
    tide_buf_slice(&key, tenant);
    if (err == TIDE_OK && (key.failed || encoded.failed))
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK)
        err = tide_kv_replace(kv, tide_buf_view(&key), &value, diag);
    tide_buf_deinit(&key);
    tide_buf_deinit(&encoded);
    return err;
}

/* Records the ancestors in the body, which is a Backup. Later backups list them. */
static void handle_add_ancestors(void *context, struct tide_http_exchange *x)
{
    const struct tide_backup_api *api = context;
    struct tide_buf body = {0};
    struct tide_diag diag = {""};
    struct tide_arena *arena = NULL;
    enum tide_err err = TIDE_OK;
    const Backup__Backup *message =
        tide_proto_read_new(&backup__backup__descriptor, tide_http_body(x), &arena, &err);

    if (err == TIDE_ERR_CORRUPT)
        err = tide_diag_err(&diag, TIDE_ERR_INVALID, "the body is not a message Backup");
    for (size_t i = 0; message != NULL && err == TIDE_OK && i < message->n_ancestors; i++)
        err = put_ancestor(api->options.kv, message->ancestors[i], &diag);
    tide_arena_free(arena);
    respond(x, err, &diag, &body);
}

/* ---- Creating and freeing ---- */

enum tide_err tide_backup_api_new(const struct tide_backup_api_options *options,
                                  struct tide_backup_api **out)
{
    struct tide_backup_api *api = tide_mem_new(sizeof(*api));

    if (api == NULL)
        return TIDE_ERR_NO_MEMORY;
    api->options = *options;
    api->whole = (struct tide_backup_store){.context = api,
                                            .list = whole_list,
                                            .read = whole_read,
                                            .retention = whole_retention,
                                            .state = whole_state,
                                            .announce = whole_announce,
                                            .record_backup = whole_record_backup};
    api->metadata =
        (struct tide_metadata_store){options->source, options->sink, options->store.identity_seed};
    if (tide_backup_store_new(&options->store, &api->store) != TIDE_OK) {
        tide_mem_free(api);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = api;
    return TIDE_OK;
}

void tide_backup_api_free(struct tide_backup_api *api)
{
    if (api == NULL)
        return;
    tide_backup_store_free(api->store);
    tide_mem_free(api);
}

const struct tide_backup_store *tide_backup_api_store(const struct tide_backup_api *api)
{
    return &api->whole;
}

void tide_backup_api_routes(struct tide_backup_api *api, struct tide_http_routes *routes)
{
    const struct tide_http_route all[] = {
        {"POST", "/api/v1/admin/backup", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY, FORM_BYTES_MAX,
         handle_list, api, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/admin/backup/block", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         FORM_BYTES_MAX, handle_block, api, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/admin/restore/block", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         TIDE_RESHARD_BLOCK_BYTES_MAX, handle_add, api, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/admin/backup/state", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         FORM_BYTES_MAX, handle_state, api, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/admin/backup/retention", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         FORM_BYTES_MAX, handle_retention, api, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/admin/backup/announce", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         FORM_BYTES_MAX, handle_announce, api, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/admin/backup/done", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         FORM_BYTES_MAX, handle_done, api, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/admin/restore/push", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         TIDE_PUSH_BYTES_MAX, handle_add_push, api, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/admin/restore/rule_state", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         TIDE_KV_VALUE_BYTES_MAX, handle_add_rule_state, api, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/admin/restore/lease", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         FORM_BYTES_MAX, handle_lease, api, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/admin/restore/ancestors", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         ANCESTORS_BYTES_MAX, handle_add_ancestors, api, TIDE_HTTP_REFUSES},
    };

    TIDE_HTTP_ROUTES_ADD(routes, all);
}

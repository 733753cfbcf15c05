#include "tide/admin/blocks_api.h"

#include "tide/base/clock.h"
#include "tide/base/format.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/base/random.h"
#include "tide/codec/json.h"
#include "tide/object/migration.h"
#include "tide/proto/proto.h"
#include "tide/querier/querier.h"
#include "tide/signal/block_name.h"
#include "tide/tenant/tenant.h"

#include "shard.pb-c.h"

#include <stdio.h>

#define FORM_BYTES_MAX 4096u
/* Timeout for one request to a shard. */
#define SHARD_MS 60000
/* How long one shard may take to flush all that it has, or to look for each block of an undelete.
 */
#define SLOW_SHARD_MS 1800000
/* Most blocks in a response. A lost one takes a request to the store. */
#define LISTED_MAX 1000u

static void respond_error(struct tide_http_exchange *x, enum tide_err err,
                          const struct tide_diag *diag)
{
    const char *content_type = NULL;
    struct tide_buf body = {0};

    tide_http_api_error_body(tide_err_http_status(err),
                             diag->text[0] != '\0' ? diag->text : tide_err_text(err), &body,
                             &content_type);
    tide_http_respond(x, tide_err_http_status(err), content_type, &body);
}

/* Ends the JSON of a response that respond_begin() has begun, and sends it, or else the error. */
static void respond(struct tide_http_exchange *x, struct tide_json *json, struct tide_buf *body,
                    enum tide_err err, const struct tide_diag *diag)
{
    tide_json_object_end(json);
    if (err == TIDE_OK)
        err = tide_buf_ok(body);
    if (err == TIDE_OK) {
        tide_http_respond(x, 200, "application/json", body);
        return;
    }
    tide_buf_deinit(body);
    respond_error(x, err, diag);
}

static void respond_begin(struct tide_json *json)
{
    tide_json_object_begin(json);
    tide_json_field_string(json, "status", TIDE_SLICE("success"));
}

/* Sends a request to all shards, and gives `take` each response. */
static enum tide_err ask_all(const struct tide_blocks_api *api, Shard__Request request,
                             enum tide_err (*take)(void *context, const Shard__Response *response),
                             void *context, struct tide_diag *diag)
{
    const struct tide_all_shards_options options = {
        .deadline_ms = INT64_MAX,
        .shard_timeout_ms =
            request.ask == SHARD__REQUEST__METHOD__UNDELETE ? SLOW_SHARD_MS : SHARD_MS,
        .take = take,
        .context = context};

    return tide_shard_call_all(api->client, &request, &options, diag);
}

/* ---- Comparing the stores with the catalogs ---- */

struct object {
    struct tide_map_node node;
    uint64_t bytes;
    int64_t modified_ms;
    bool is_referenced;
};

struct search {
    const struct tide_blocks_api *api;
    void (*see_block)(void *search, const struct tide_block_entry *block);
    struct tide_map stored; /* struct object, by name. */
    struct tide_json json;
    uint32_t count;
    enum tide_err err;
    struct tide_diag diag;
};

static bool see_object(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct search *search = context;
    struct object *object;

    if (tide_map_get(&search->stored, tide_slice_str(name)) != NULL)
        return true;
    object = tide_map_add(&search->stored, tide_slice_str(name), sizeof(*object));
    if (object == NULL) {
        search->err = TIDE_ERR_NO_MEMORY;
        return false;
    }
    object->bytes = size;
    object->modified_ms = modified_ms;
    return true;
}

/* Returns the object of a block, or NULL if the listing lacks it. */
static struct object *object_of(const struct search *search, struct tide_slice name)
{
    const bool has_own_link = tide_objects_is_peerstore(search->api->objects) &&
                              !tide_objects_is_cold(search->api->objects, name);
    struct tide_block_name target;

    (void)tide_block_name_target(name, &target);
    return tide_map_get(&search->stored, has_own_link ? name : tide_slice_str(target.text));
}

static void skip_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    (void)context, (void)tombstone;
}

static enum tide_err take_catalog(void *context, const Shard__Response *response)
{
    struct search *search = context;
    const struct tide_catalog_sink sink = {search, search->see_block, skip_tombstone};
    enum tide_err err = tide_catalog_decode(tide_proto_slice(response->catalog), &sink);

    if (err == TIDE_OK)
        err = tide_catalog_decode(tide_proto_slice(response->marks), &sink);
    return err == TIDE_OK ? search->err : err;
}

/* Lists the stores, and then shows see_block the live and restorable blocks of all shards. With
 * with_final, also those that wait for their deletion. */
static enum tide_err compare(struct search *search, bool with_final)
{
    struct tide_objects *objects = search->api->objects, *cold = tide_objects_cold(objects);
    Shard__Request request = SHARD__REQUEST__INIT;
    enum tide_err err = TIDE_OK;

    request.ask = SHARD__REQUEST__METHOD__CATALOG;
    request.wants_marks = with_final;
    request.wants_restorable = !with_final;
    if (tide_objects_is_configured(objects))
        err = tide_objects_list(objects, "", see_object, search, &search->diag);
    if (err == TIDE_OK && cold != NULL)
        err = tide_objects_list(cold, "", see_object, search, &search->diag);
    return err == TIDE_OK ? ask_all(search->api, request, take_catalog, search, &search->diag)
                          : err;
}

/* ---- Lost blocks ---- */

static bool is_lost(struct search *search, struct tide_slice name)
{
    struct tide_objects *objects = search->api->objects;
    struct tide_block_name own;
    struct tide_diag why = {""};
    struct tide_blob blob;
    enum tide_err err;

    if (object_of(search, name) != NULL)
        return false;
    /* It may be newer than the listing, in the previous store, or on a node that is down. */
    snprintf(own.text, sizeof(own.text), "%.*s", TIDE_SLICE_ARGS(name));
    err = tide_objects_get(objects, own.text, &blob, &why);
    if (err == TIDE_OK)
        tide_blob_close(&blob);
    else if (err != TIDE_ERR_NOT_FOUND)
        search->err = tide_diag_err(&search->diag, err, "cannot tell whether %s is lost: %s",
                                    own.text, why.text);
    return err == TIDE_ERR_NOT_FOUND;
}

static void write_if_lost(void *context, const struct tide_block_entry *block)
{
    struct search *search = context;
    struct tide_json *json = &search->json;

    if (search->err != TIDE_OK || search->count == LISTED_MAX || !is_lost(search, block->name))
        return;
    search->count++;
    tide_json_object_begin(json);
    tide_json_field_string(json, "block", block->name);
    tide_json_field_string(json, "tenant", block->tenant);
    tide_json_field_string(json, "signal", tide_slice_str(tide_signal_name(block->signal)));
    tide_json_field_i64(json, "minTimeMs", block->min_ms);
    tide_json_field_i64(json, "maxTimeMs", block->max_ms);
    tide_json_object_end(json);
}

static void handle_lost(void *context, struct tide_http_exchange *x)
{
    struct tide_buf body = {0};
    struct search search = {.api = context, .see_block = write_if_lost, .json = tide_json(&body)};
    enum tide_err err;

    respond_begin(&search.json);
    tide_json_field_array(&search.json, "data");
    err = compare(&search, false);
    tide_json_array_end(&search.json);
    tide_map_clear(&search.stored, tide_mem_free);
    respond(x, &search.json, &body, err, &search.diag);
}

/* ---- Unreferenced blocks ---- */

static void note_reference(void *context, const struct tide_block_entry *block)
{
    struct object *object = object_of(context, block->name);

    if (object != NULL)
        object->is_referenced = true;
}

static void write_if_unreferenced(struct search *search, const struct object *object)
{
    struct tide_block_name name;
    uint32_t shard;

    snprintf(name.text, sizeof(name.text), "%.*s", TIDE_SLICE_ARGS(object->node.key));
    /* A young object may be about to be published. */
    if (object->is_referenced || search->count == LISTED_MAX ||
        !tide_block_name_shard(name.text, &shard) ||
        object->modified_ms >= tide_clock_wall_ms() - TIDE_BLOCK_UNREFERENCED_MS)
        return;
    search->count++;
    tide_json_object_begin(&search->json);
    tide_json_field_string(&search->json, "block", object->node.key);
    tide_json_field_i64(&search->json, "bytes", (int64_t)object->bytes);
    tide_json_field_i64(&search->json, "modifiedMs", object->modified_ms);
    tide_json_object_end(&search->json);
}

static void handle_unreferenced(void *context, struct tide_http_exchange *x)
{
    struct tide_buf body = {0};
    struct search search = {.api = context, .see_block = note_reference, .json = tide_json(&body)};
    const enum tide_err err = compare(&search, true);

    respond_begin(&search.json);
    tide_json_field_array(&search.json, "data");
    TIDE_MAP_EACH (struct object, object, &search.stored)
        write_if_unreferenced(&search, object);
    tide_json_array_end(&search.json);
    tide_map_clear(&search.stored, tide_mem_free);
    respond(x, &search.json, &body, err, &search.diag);
}

/* ---- Giving up one block ---- */

/* Sends a request about the block in the parameter `block` to its shard. */
static void ask_about_block(const struct tide_blocks_api *api, struct tide_http_exchange *x,
                            Shard__Request__Method method)
{
    Shard__Request request = SHARD__REQUEST__INIT;
    Shard__File file, *files = &file;
    struct tide_slice text = TIDE_SLICE("");
    struct tide_diag diag = {""};
    struct tide_block_name name;
    enum tide_err err;

    (void)tide_http_param(x, "block", &text);
    snprintf(name.text, sizeof(name.text), "%.*s", TIDE_SLICE_ARGS(text));
    shard__file__init(&file);
    file.name = name.text;
    request.ask = method;
    request.n_files = 1;
    request.files = &files;
    if (strlen(name.text) != text.len || !tide_block_name_shard(name.text, &request.shard))
        err =
            tide_diag_err(&diag, TIDE_ERR_INVALID,
                          "the parameter \"block\" must be a name such as TENANT/SHARD/FILE.block");
    else if (request.shard >= tide_shard_client_count(api->client))
        err = tide_diag_err(&diag, TIDE_ERR_NOT_FOUND, "there is no shard %u", request.shard);
    else
        err = tide_shard_call(api->client, &request, tide_clock_mono_ms() + SHARD_MS, NULL, NULL,
                              &diag);
    if (err == TIDE_OK)
        tide_http_respond(x, 204, "application/json", &(struct tide_buf){0});
    else
        respond_error(x, err, &diag);
}

static void handle_forget(void *context, struct tide_http_exchange *x)
{
    ask_about_block(context, x, SHARD__REQUEST__METHOD__FORGET_BLOCK);
}

static void handle_remove(void *context, struct tide_http_exchange *x)
{
    ask_about_block(context, x, SHARD__REQUEST__METHOD__REMOVE_UNREFERENCED);
}

/* ---- Deletion marks ---- */

static enum tide_err add_counts(void *context, const Shard__Response *response)
{
    Shard__Response *sum = context;

    sum->blocks += response->blocks;
    sum->bytes += response->bytes;
    sum->tombstones += response->tombstones;
    sum->expired_blocks += response->expired_blocks;
    sum->missing_blocks += response->missing_blocks;
    return TIDE_OK;
}

/* Sends an UNDELETE or a PURGE to all shards, for the tenant in the parameter `tenant`. Each shard
 * decides by itself, so the request is repeated after an error. */
static void edit_marks(const struct tide_blocks_api *api, struct tide_http_exchange *x,
                       Shard__Request request)
{
    Shard__Response sum = SHARD__RESPONSE__INIT;
    struct tide_slice tenant = TIDE_SLICE("");
    struct tide_diag diag = {""};
    struct tide_buf body = {0};
    struct tide_json json = tide_json(&body);
    enum tide_err err = TIDE_OK;

    if (tide_http_param(x, "tenant", &tenant))
        err = tide_tenant_check("the parameter \"tenant\"", tenant, &diag);
    else if (tide_http_header(x, "X-Scope-OrgID").len > 0)
        err = tide_diag_err(&diag, TIDE_ERR_INVALID,
                            "this call ignores X-Scope-OrgID: name the tenant with the parameter "
                            "\"tenant\", or send no header for all");
    request.tenant = tide_proto_bytes(tenant);
    if (err == TIDE_OK)
        err = ask_all(api, request, add_counts, &sum, &diag);
    /* Shards share the segments of the WAL archive, so all have to give up what one has deleted. */
    if (err == TIDE_OK && request.ask == SHARD__REQUEST__METHOD__PURGE && sum.tombstones > 0) {
        Shard__Request second = SHARD__REQUEST__INIT;

        second.ask = SHARD__REQUEST__METHOD__PURGE_ARCHIVE;
        err = ask_all(api, second, NULL, NULL, &diag);
    }
    respond_begin(&json);
    tide_json_field_object(&json, "data");
    tide_json_field_i64(&json, "blocks", (int64_t)sum.blocks);
    tide_json_field_i64(&json, "bytes", (int64_t)sum.bytes);
    if (request.ask == SHARD__REQUEST__METHOD__UNDELETE) {
        tide_json_field_i64(&json, "tombstones", (int64_t)sum.tombstones);
        tide_json_field_i64(&json, "expiredBlocks", (int64_t)sum.expired_blocks);
        tide_json_field_i64(&json, "missingBlocks", (int64_t)sum.missing_blocks);
    }
    tide_json_object_end(&json);
    respond(x, &json, &body, err, &diag);
}

/* Reads a parameter that is one of two words, and may be missing. */
static enum tide_err read_choice(struct tide_http_exchange *x, const char *name, const char *no,
                                 const char *yes, bool *out, struct tide_diag *diag)
{
    struct tide_slice text = tide_slice_str(no);

    (void)tide_http_param(x, name, &text);
    *out = tide_slice_eq(text, tide_slice_str(yes));
    if (*out || tide_slice_eq(text, tide_slice_str(no)))
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_INVALID, "the parameter \"%s\" must be %s or %s", name, no,
                         yes);
}

static enum tide_err read_deletion(struct tide_http_exchange *x, Shard__Request *request,
                                   struct tide_diag *diag)
{
    struct tide_slice text;
    int64_t id;

    if (!tide_http_param(x, "deletion", &text))
        return TIDE_OK;
    /* An older ingester would ignore the id, and revert all deletions. */
    if (!tide_number_parse_i64(text, &id) || id <= 0 || tide_format() < TIDE_FORMAT_0_5)
        return tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "the parameter \"deletion\" must be the Tidemark-Deletion of a response");
    if (request->within_ms != INT64_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "give either \"deletion\" or \"within\"");
    request->deletion = (uint64_t)id;
    request->of_deletions = true;
    return TIDE_OK;
}

static void handle_undelete(void *context, struct tide_http_exchange *x)
{
    Shard__Request request = SHARD__REQUEST__INIT;
    struct tide_diag diag = {""};
    struct tide_slice within;
    bool of_deletions, is_dry_run = false;
    enum tide_err err = read_choice(x, "cause", "retention", "deletion", &of_deletions, &diag);

    if (err == TIDE_OK)
        err = read_choice(x, "dry_run", "false", "true", &is_dry_run, &diag);
    request.ask = SHARD__REQUEST__METHOD__UNDELETE;
    request.of_deletions = of_deletions;
    request.is_dry_run = is_dry_run;
    request.within_ms = INT64_MAX;
    if (err == TIDE_OK && tide_http_param(x, "within", &within) &&
        !tide_duration_parse(within, &request.within_ms))
        err = tide_diag_err(&diag, TIDE_ERR_INVALID,
                            "the parameter \"within\" must be a duration such as 30m");
    if (err == TIDE_OK)
        err = read_deletion(x, &request, &diag);
    /* Older deletions may have been wanted, and may have been required by law. */
    if (err == TIDE_OK && of_deletions && request.within_ms == INT64_MAX && request.deletion == 0)
        err = tide_diag_err(&diag, TIDE_ERR_INVALID,
                            "to revert deletions, name one with \"deletion\", or say how old they "
                            "may be, with \"within\"");
    if (err == TIDE_OK)
        edit_marks(context, x, request);
    else
        respond_error(x, err, &diag);
}

static void handle_purge(void *context, struct tide_http_exchange *x)
{
    Shard__Request request = SHARD__REQUEST__INIT;
    struct tide_diag diag = {""};
    const enum tide_err err = tide_random_bytes(&request.index, sizeof(request.index), &diag);

    request.ask = SHARD__REQUEST__METHOD__PURGE;
    if (err == TIDE_OK)
        edit_marks(context, x, request);
    else
        respond_error(x, err, &diag);
}

/* ---- A handover ---- */

static void handle_handover(void *context, struct tide_http_exchange *x)
{
    const struct tide_blocks_api *api = context;
    const struct tide_all_shards_options options = {.deadline_ms = INT64_MAX,
                                                    .shard_timeout_ms = SLOW_SHARD_MS};
    Shard__Request request = SHARD__REQUEST__INIT;
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Response *response = NULL;
    struct tide_diag diag = {""};
    struct tide_buf body = {0};
    struct tide_json json = tide_json(&body);
    enum tide_err err;

    request.ask = SHARD__REQUEST__METHOD__DRAIN;
    err = arena == NULL ? TIDE_ERR_NO_MEMORY
                        : tide_shard_call_all(api->client, &request, &options, &diag);
    request.ask = SHARD__REQUEST__METHOD__RELEASE;
    if (err == TIDE_OK)
        err = tide_shard_call(api->client, &request, tide_clock_mono_ms() + SHARD_MS, arena,
                              &response, &diag);
    respond_begin(&json);
    tide_json_field_object(&json, "data");
    tide_json_field_i64(&json, "takeOver", err == TIDE_OK ? (int64_t)response->index : 0);
    tide_json_object_end(&json);
    respond(x, &json, &body, err, &diag);
    tide_arena_free(arena);
}

void tide_blocks_api_routes(struct tide_blocks_api *api, struct tide_http_routes *routes)
{
    const struct tide_http_route all[] = {
        {"GET", "/api/v1/admin/blocks/lost", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         FORM_BYTES_MAX, handle_lost, api, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/admin/blocks/forget?block", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         FORM_BYTES_MAX, handle_forget, api, TIDE_HTTP_REFUSES},
        {"GET", "/api/v1/admin/blocks/unreferenced", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         FORM_BYTES_MAX, handle_unreferenced, api, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/admin/blocks/remove?block", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         FORM_BYTES_MAX, handle_remove, api, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/admin/blocks/undelete?cause&deletion&within&tenant&dry_run",
         TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY, FORM_BYTES_MAX, handle_undelete, api,
         TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/admin/blocks/purge?tenant", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         FORM_BYTES_MAX, handle_purge, api, TIDE_HTTP_REFUSES},
        {"POST", "/api/v1/admin/handover", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         FORM_BYTES_MAX, handle_handover, api, TIDE_HTTP_REFUSES},
    };

    TIDE_HTTP_ROUTES_ADD(routes, all);
}

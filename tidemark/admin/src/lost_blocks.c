#include "tide/admin/lost_blocks.h"

#include "tide/base/clock.h"
#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/codec/json.h"
#include "tide/object/migration.h"
#include "tide/proto/proto.h"
#include "tide/querier/querier.h"
#include "tide/signal/block_name.h"

#include "shard.pb-c.h"

#include <stdio.h>

#define FORM_BYTES_MAX 4096u
/* Timeout for one request to a shard. */
#define SHARD_MS 60000
/* Most blocks in a response. Each takes a request to the store. */
#define LOST_MAX 1000u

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

/* ---- Listing ---- */

struct search {
    const struct tide_lost_blocks *api;
    struct tide_map stored; /* The names in the store. */
    struct tide_json json;
    uint32_t count;
    enum tide_err err;
    struct tide_diag diag;
};

static bool see_object(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct search *search = context;

    (void)size, (void)modified_ms;
    if (tide_map_get(&search->stored, tide_slice_str(name)) == NULL &&
        tide_map_add(&search->stored, tide_slice_str(name), sizeof(struct tide_map_node)) == NULL)
        search->err = TIDE_ERR_NO_MEMORY;
    return search->err == TIDE_OK;
}

static bool is_lost(struct search *search, struct tide_slice name)
{
    struct tide_objects *objects = search->api->objects;
    struct tide_block_name own, target;
    struct tide_diag why = {""};
    struct tide_blob blob;
    enum tide_err err;

    (void)tide_block_name_target(name, &target);
    if (tide_map_get(&search->stored,
                     tide_objects_is_peerstore(objects) && !tide_block_name_is_cold(name)
                         ? name
                         : tide_slice_str(target.text)) != NULL)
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

static void see_block(void *context, const struct tide_block_entry *block)
{
    struct search *search = context;
    struct tide_json *json = &search->json;

    if (search->err != TIDE_OK || search->count == LOST_MAX || !is_lost(search, block->name))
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

static void skip_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    (void)context, (void)tombstone;
}

/* Raises *count if the shard has been split. */
static enum tide_err search_shard(struct search *search, uint32_t shard, uint32_t *count)
{
    const struct tide_catalog_sink sink = {search, see_block, skip_tombstone};
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Request request = SHARD__REQUEST__INIT;
    Shard__Response *response = NULL;
    enum tide_err err;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    request.ask = SHARD__REQUEST__METHOD__CATALOG;
    request.shard = shard;
    err = tide_shard_call(search->api->client, &request, tide_clock_mono_ms() + SHARD_MS, arena,
                          &response, &search->diag);
    if (err == TIDE_OK) {
        *count = tide_shard_count_after(response, *count);
        err = tide_catalog_decode(tide_proto_slice(response->catalog), &sink);
    }
    tide_arena_free(arena);
    return err == TIDE_OK ? search->err : err;
}

static void handle_list(void *context, struct tide_http_exchange *x)
{
    struct tide_buf body = {0};
    struct search search = {.api = context, .json = tide_json(&body)};
    struct tide_objects *cold = tide_objects_cold(search.api->objects);
    uint32_t count = tide_shard_client_count(search.api->client);
    enum tide_err err = count == 0 ? TIDE_ERR_UNAVAILABLE : TIDE_OK;

    if (err == TIDE_OK && tide_objects_is_configured(search.api->objects))
        err = tide_objects_list(search.api->objects, "", see_object, &search, &search.diag);
    if (err == TIDE_OK && cold != NULL)
        err = tide_objects_list(cold, "", see_object, &search, &search.diag);
    tide_json_object_begin(&search.json);
    tide_json_field_string(&search.json, "status", TIDE_SLICE("success"));
    tide_json_field_array(&search.json, "data");
    for (uint32_t shard = 0; err == TIDE_OK && shard < count; shard++)
        err = search_shard(&search, shard, &count);
    tide_json_array_end(&search.json);
    tide_json_object_end(&search.json);
    tide_map_clear(&search.stored, tide_mem_free);
    if (err == TIDE_OK)
        err = tide_buf_ok(&body);
    if (err == TIDE_OK) {
        tide_http_respond(x, 200, "application/json", &body);
        return;
    }
    tide_buf_deinit(&body);
    respond_error(x, err, &search.diag);
}

/* ---- Forgetting ---- */

static void handle_forget(void *context, struct tide_http_exchange *x)
{
    const struct tide_lost_blocks *api = context;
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
    request.ask = SHARD__REQUEST__METHOD__FORGET_BLOCK;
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

size_t tide_lost_blocks_routes(struct tide_lost_blocks *api,
                               struct tide_http_route routes[TIDE_LOST_BLOCKS_ROUTES_MAX])
{
    const struct tide_http_route all[TIDE_LOST_BLOCKS_ROUTES_MAX] = {
        {"GET", "/api/v1/admin/blocks/lost", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         FORM_BYTES_MAX, handle_list, api},
        {"POST", "/api/v1/admin/blocks/forget", TIDE_HTTP_ADMIN_ALL, TIDE_HTTP_POOL_QUERY,
         FORM_BYTES_MAX, handle_forget, api},
    };

    memcpy(routes, all, sizeof(all));
    return TIDE_LOST_BLOCKS_ROUTES_MAX;
}

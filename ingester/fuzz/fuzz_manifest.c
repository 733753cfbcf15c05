/* Property: any message in an intact object is a manifest or corrupt, and a shard can adopt what
 * was found valid. The input is the message, so that no checksum is in the way. */
#include "history/history_private.h"

#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum tide_err exists(void *context, struct tide_slice name, bool *out)
{
    (void)context;
    *out = name.len % 2 == 0;
    return TIDE_OK;
}

static void adopt(const History__Manifest *manifest, enum tide_err (*merge_as)(struct merge *))
{
    struct history own = {.kv = {0}}, foreign = {.kv = {0}};
    struct merge merge = {.own = &own, .foreign = &foreign, .exists = exists};

    if (tide__history_apply(&foreign, manifest) == TIDE_OK && merge_as(&merge) == TIDE_OK)
        TIDE_ASSERT(merge.merged.live.count + merge.lost.count >= foreign.live.count);
    tide__merge_deinit(&merge);
    tide__history_deinit(&foreign);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const History__Description *description;
    const History__Manifest *manifest;
    struct tide_buf object = {0};
    struct tide_arena *arena;
    enum tide_err err;
    const History__Manifest *message = tide_proto_read_new(
        &history__manifest__descriptor, (struct tide_slice){data, size}, &arena, &err);

    if (message != NULL)
        tide_manifest_encode(message, &object);
    if (message != NULL &&
        tide_manifest_decode(tide_buf_view(&object), arena, &manifest, NULL) == TIDE_OK &&
        manifest->shard < TIDE_SHARDS_MAX) {
        (void)!tide_manifest_description(manifest, arena, &description);
        adopt(manifest, tide__merge_as_writer);
        adopt(manifest, tide__merge_as_repair);
    }
    tide_buf_deinit(&object);
    tide_arena_free(arena);
    return 0;
}

#include "tide/cluster/conversion.h"

#include "control_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/random.h"
#include "tide/rpc/link.h"

#include <stdatomic.h>
#include <stdio.h>

#define RETRY_MS 300
#define LOG_INTERVAL_MS 5000

static bool is_seed(const struct tide_cluster_conversion *conversion)
{
    for (uint32_t i = 0; i < conversion->seed_count; i++)
        if (strcmp(conversion->seeds[i], conversion->advertise) == 0)
            return true;
    return false;
}

/* Returns TIDE_OK if no seed is a member of a cluster, and TIDE_ERR_UNAVAILABLE if one might be. */
static enum tide_err poll_seeds(const struct tide_cluster_conversion *conversion,
                                struct tide_rpc_channels *channels, struct tide_arena *arena,
                                struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; i < conversion->seed_count; i++) {
        const char *seed = conversion->seeds[i];
        struct tide_rpc_channel *channel;
        const Cluster__Hello *hello;

        if (strcmp(seed, conversion->advertise) == 0)
            continue;
        channel = tide_rpc_channels_get(channels, seed, 0);
        if (channel == NULL)
            return TIDE_ERR_NO_MEMORY;
        hello = tide__ask_hello(channel, seed, arena, diag);
        if (hello == NULL)
            err = TIDE_ERR_UNAVAILABLE;
        else if (hello->state == CLUSTER__HELLO__STATE__MEMBER)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "seed %s is a member of a cluster already: use an empty directory",
                                 seed);
    }
    return err;
}

static enum tide_err await_empty_seeds(const struct tide_cluster_conversion *conversion,
                                       const _Atomic bool *stop, struct tide_diag *diag)
{
    struct tide_rpc_channels *channels = NULL;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_diag why = {""};
    int64_t log_at_ms = 0;
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY : tide_rpc_channels_new(conversion->env, &channels);

    while (err == TIDE_OK) {
        why.text[0] = '\0';
        tide_arena_reset(arena);
        err = poll_seeds(conversion, channels, arena, &why);
        if (err != TIDE_ERR_UNAVAILABLE)
            break;
        if (tide_clock_mono_ms() >= log_at_ms) {
            log_at_ms = tide_clock_mono_ms() + LOG_INTERVAL_MS;
            tide_log(TIDE_LOG_WARN, "cluster",
                     "the data directory belongs to a standalone process; it becomes a cluster "
                     "when all other seeds run with empty directories",
                     "error=%s", why.text);
        }
        tide_clock_sleep_ms(RETRY_MS);
        err = atomic_load(stop) ? TIDE_ERR_CANCELED : TIDE_OK;
    }
    tide_rpc_channels_free(channels);
    tide_arena_free(arena);
    return err == TIDE_ERR_INVALID ? tide_diag_err(diag, err, "%s", why.text) : err;
}

uint64_t tide_cluster_writer_id(const uint8_t cluster_id[16])
{
    uint64_t id = 0;

    for (size_t i = 0; i < sizeof(id); i++)
        id |= (uint64_t)cluster_id[i] << (8 * i);
    return id == 0 ? 1 : id;
}

static enum tide_err first_map(const struct tide_cluster_conversion *conversion,
                               struct tide_cluster_map **out, struct tide_diag *diag)
{
    struct tide_cluster_node node = {.id = 1, .level = tide_format_supported()};
    struct tide_buf declaration = {0};
    uint8_t id[16];
    enum tide_err err = tide_random_bytes(id, sizeof(id), diag);

    for (size_t i = 0; conversion->writer_id != 0 && i < sizeof(conversion->writer_id); i++)
        id[i] = (uint8_t)(conversion->writer_id >> (8 * i));
    snprintf(node.address, sizeof(node.address), "%s", conversion->advertise);
    snprintf(node.zone, sizeof(node.zone), "%s", conversion->zone);
    if (err == TIDE_OK)
        err = tide_placement_initial(&node, 1, conversion->shard_count, conversion->replication, id,
                                     conversion->identity_seed, out);
    if (err != TIDE_OK)
        return err;
    (*out)->store_id = conversion->store_id;
    tide__format_begin(*out, (struct tide_format_state){.level = conversion->format_level});
    tide_buf_slice(&(*out)->settings, conversion->settings);
    tide_cluster_map_effective(*out, &declaration);
    err = (*out)->settings.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&declaration);
    if (err == TIDE_OK)
        err = tide_cluster_map_set_declared(*out, tide_buf_view(&declaration), diag);
    tide_buf_deinit(&declaration);
    return err;
}

/* The map is saved first, since a node with an identity needs one to go on. */
static enum tide_err bootstrap(const struct tide_cluster_conversion *conversion,
                               const char *map_path, const _Atomic bool *stop,
                               struct tide_cluster_map **map, struct tide_diag *diag)
{
    struct tide__identity identity = {.node = 1};
    enum tide_err err;

    if (!is_seed(conversion))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "%s is not among the seeds: to join their cluster, use an empty "
                             "directory; to bootstrap one with this data, add it to the seeds",
                             conversion->advertise);
    err = await_empty_seeds(conversion, stop, diag);
    if (err == TIDE_OK)
        err = first_map(conversion, map, diag);
    if (err == TIDE_OK)
        err = tide__cluster_map_save(map_path, *map, diag);
    if (err != TIDE_OK)
        return err;
    memcpy(identity.cluster_id, (*map)->cluster_id, sizeof(identity.cluster_id));
    return tide__identity_save(conversion->data_dir, &identity, diag);
}

enum tide_err tide_cluster_convert(const struct tide_cluster_conversion *conversion,
                                   const _Atomic bool *stop, struct tide_cluster_map **out,
                                   struct tide_diag *diag)
{
    struct tide_cluster_map *map = NULL;
    struct tide__identity identity;
    struct tide_diag why = {""};
    char path[TIDE__PATH_BYTES];
    enum tide_err err = tide__identity_load(conversion->data_dir, &identity, &why);

    snprintf(path, sizeof(path), "%s/cluster.map", conversion->data_dir);
    if (err == TIDE_ERR_NOT_FOUND)
        err = bootstrap(conversion, path, stop, &map, diag);
    else if (err == TIDE_OK)
        err = tide__cluster_map_load(path, &map, diag);
    else
        tide_diag_set(diag, "%s", why.text);
    TIDE_ASSERT(err != TIDE_OK || map != NULL);
    if (err == TIDE_OK && (map->version != 1 || map->identity_seed != conversion->identity_seed))
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "%s and cluster.identity are those of another cluster", path);
    if (err == TIDE_OK)
        *out = map;
    else
        tide_cluster_map_free(map);
    return err;
}

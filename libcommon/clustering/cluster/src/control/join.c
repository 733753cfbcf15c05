/* How a node gets its identity.
 *
 * If there is no cluster yet, the first of the sorted seeds begins one. It waits until all other
 * seeds have responded that they are empty and have the same list of seeds. Then it makes the first
 * map and
 *
 *   1. saves it as "cluster.founding",
 *   2. has every other seed save it, too (Found),
 *   3. saves its own identity. From then on the cluster exists.
 *
 * The other seeds learn of step 3 from any node that has an identity of this cluster (Hello), and
 * save theirs. A seed that is stopped in between goes on from its file. Before step 3 no seed takes
 * part in Raft. So one that loses its directory before has given no vote, and one that loses it
 * later is a new node. Only the first seed decides, and by one file: one list of seeds makes one
 * cluster.
 *
 * Empty seeds do not prove that there is no cluster: they may have lost their disks. The other
 * ingesters keep contacting them, and a seed that hears of one joins through it. A single seed
 * may also be cut off from them, so it waits for a second empty ingester.
 *
 * If there is a cluster, the node draws a token, saves it, and requests to join. The cluster
 * returns the same id for the same token. */
#include "control_private.h"

#include "tide/base/clock.h"
#include "tide/base/cond.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"
#include "tide/proto/proto.h"

#include <stdatomic.h>
#include <stdio.h>

#define HELLO_MS 800
#define BOOTSTRAP_TIMEOUT_MS 4000
/* The wait for the disk is divided into so many parts. */
#define SAVE_WAITS 20
#define JOIN_MS 4000
#define RETRY_MS 300
/* A seed has no id that would show a wrong peer, so its name is resolved again at this interval. It
 * grows with the time of waiting, so that all seeds are connected at once despite slow lookups. */
#define RESOLVE_MS_MIN 5000
#define RESOLVE_MS_MAX 60000
#define LOG_INTERVAL_MS 5000
/* For this long a node with the same address may still count as alive, since it may just have been
 * stopped. */
#define BUSY_MS 10000
/* For this long a node that has lost its map waits for another seed to send one. Then it fails, so
 * that the operator sees the reason. */
#define LOST_MAP_MS 10000
/* Ingesters that try to reach an address find a new process there within this time. */
#define LISTEN_MS 5000
/* They contact it again within this time, as long as it has no map. */
#define CALLER_MS 30000

struct joiner {
    struct tide_control *control;
    const _Atomic bool *stop;
    struct tide_rpc_channel **channels; /* One for each seed. NULL: the seed is this node. */
    const Cluster__Hello **hellos;      /* One for each seed. NULL: it has not responded. */
    struct tide_arena *arena;           /* Holds hellos. */
    uint32_t self; /* The index of this node among the seeds. UINT32_MAX: it is no seed. */
    int64_t began_ms;
    int64_t resolve_at_ms;
    int64_t log_at_ms;
    int64_t busy_since_ms; /* Since when another node has had this address. 0: none has. */
};

static void bootstrap_path(const struct tide_control *control, char out[TIDE__PATH_BYTES])
{
    snprintf(out, TIDE__PATH_BYTES, "%s/cluster.founding", control->data_dir);
}

static const struct tide_cluster_node *node_at(const struct tide_cluster_map *map,
                                               const char *address)
{
    for (uint32_t i = 0; i < map->node_count; i++)
        if (strcmp(map->nodes[i].address, address) == 0)
            return &map->nodes[i];
    return NULL;
}

/* Returns whether a first map has the same seeds as this node. */
static bool is_ours(const struct tide_control *control, const struct tide_cluster_map *map)
{
    if (map->version != 1 || map->node_count != control->seed_count)
        return false;
    for (uint32_t i = 0; i < map->node_count; i++)
        if (map->nodes[i].id != i + 1 || strcmp(map->nodes[i].address, control->seeds[i]) != 0)
            return false;
    return node_at(map, control->advertise) != NULL;
}

/* ---- Files ---- */

enum tide_err tide__join_load(struct tide_control *control, struct tide_diag *diag)
{
    struct tide_cluster_map *map = NULL;
    struct tide_diag reason = {""};
    char path[TIDE__PATH_BYTES];
    enum tide_err err = tide__identity_load(control->data_dir, &control->identity, &reason);

    if (err == TIDE_OK) {
        control->state = CLUSTER__HELLO__STATE__MEMBER;
        tide__cluster_view_self(control->view, control->identity.node);
        tide__cluster_view_pin(control->view, control->identity.cluster_id);
        tide__identity_cleanup(control->data_dir);
        return TIDE_OK;
    }
    if (err != TIDE_ERR_NOT_FOUND)
        return tide_diag_err(diag, err, "%s", reason.text);
    bootstrap_path(control, path);
    reason.text[0] = 0;
    err = tide__cluster_map_load(path, &map, &reason);
    if (err == TIDE_ERR_NOT_FOUND)
        return TIDE_OK;
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "%s", reason.text);
    if (is_ours(control, map)) {
        control->state = CLUSTER__HELLO__STATE__PREPARED;
        control->bootstrap_map = map;
    } else {
        /* The other cluster never began: otherwise this node would have an identity. */
        tide_log(TIDE_LOG_WARN, "cluster",
                 "discarding the cluster map of an unfinished bootstrap with different seeds",
                 "path=%s", path);
        tide_cluster_map_free(map);
    }
    return TIDE_OK;
}

/* Notes that this node has kept the first map of a cluster. Takes over map. */
static void prepared(struct tide_control *control, struct tide_cluster_map *map)
{
    struct tide_cluster_map *before;

    pthread_mutex_lock(&control->lock);
    before = control->bootstrap_map;
    control->bootstrap_map = map;
    control->state = CLUSTER__HELLO__STATE__PREPARED;
    pthread_mutex_unlock(&control->lock);
    tide_cluster_map_free(before);
}

/* Waits until a map is on the disk. It counts short waits and not the time, so that a pause of the
 * whole process does not pass for a stalled disk. */
static enum tide_err await_saved(struct tide_control *control, uint64_t version)
{
    enum tide_err err = TIDE_ERR_TIMEOUT;

    for (int i = 0; i < SAVE_WAITS && err == TIDE_ERR_TIMEOUT; i++)
        err = tide__cluster_view_await(control->view, version, BOOTSTRAP_TIMEOUT_MS / SAVE_WAITS);
    return err;
}

/* Gives this node its identity. The map is saved first, since a node with an identity needs one to
 * go on. */
static enum tide_err become(struct tide_control *control, const struct tide_cluster_map *map,
                            uint32_t node, uint64_t token, struct tide_diag *diag)
{
    struct tide__identity identity = {.node = node, .token = token};
    enum tide_err err;

    memcpy(identity.cluster_id, map->cluster_id, sizeof(identity.cluster_id));
    tide__cluster_view_self(control->view, node);
    tide__cluster_view_pin(control->view, map->cluster_id);
    tide_cluster_view_offer(control->view, map);
    err = await_saved(control, map->version);
    if (err != TIDE_OK)
        return tide_diag_err(diag, TIDE_ERR_IO, "%s: cannot save the cluster map",
                             control->data_dir);
    err = tide__identity_save(control->data_dir, &identity, diag);
    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&control->watch_lock);
    pthread_mutex_lock(&control->lock);
    control->identity = identity;
    control->state = CLUSTER__HELLO__STATE__MEMBER;
    pthread_mutex_unlock(&control->lock);
    pthread_mutex_unlock(&control->watch_lock);
    tide__identity_cleanup(control->data_dir);
    tide_log(TIDE_LOG_INFO, "cluster", "this node is now part of the cluster",
             "node=%u cluster=%02x%02x%02x%02x", node, map->cluster_id[0], map->cluster_id[1],
             map->cluster_id[2], map->cluster_id[3]);
    return TIDE_OK;
}

static uint64_t map_version(const struct tide_control *control)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(control->view);
    const uint64_t version = map == NULL ? 0 : map->version;

    tide_cluster_view_release(control->view, map);
    return version;
}

/* ---- Responses to other seeds ---- */

static void handle_hello(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    struct tide_control *control = context;
    struct tide_buf response = {0};
    Cluster__Hello hello;
    uint8_t id[16] = {0};

    (void)request;
    cluster__hello__init(&hello);
    hello.seeds_hash = control->seeds_hash;
    hello.level = tide_format_supported();
    hello.zone = control->zone;
    hello.map_version = map_version(control);
    hello.cluster_id = tide_proto_bytes((struct tide_slice){id, sizeof(id)});
    pthread_mutex_lock(&control->lock);
    control->has_joiner = true;
    hello.state = control->state;
    if (control->state == CLUSTER__HELLO__STATE__MEMBER) {
        memcpy(id, control->identity.cluster_id, sizeof(id));
        hello.node = control->identity.node;
        hello.process = tide_cluster_view_process_id(control->view);
    } else if (control->state == CLUSTER__HELLO__STATE__PREPARED) {
        memcpy(id, control->bootstrap_map->cluster_id, sizeof(id));
    }
    pthread_mutex_unlock(&control->lock);
    tide_proto_write(&hello, &response);
    tide_rpc_reply(call, tide_buf_ok(&response), NULL, &response);
}

/* Leaves the map to the joining thread, since saving it waits for the disk. */
static void handle_bootstrap(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    struct tide_control *control = context;
    struct tide_cluster_map *map;
    struct tide_rpc_call *older = NULL;
    struct tide_diag diag = {""};
    enum tide_err err = tide_cluster_map_decode(tide_buf_view(request), &map, &diag);

    if (err != TIDE_OK) {
        tide_rpc_reply(call, TIDE_ERR_INVALID, diag.text, NULL);
        return;
    }
    pthread_mutex_lock(&control->lock);
    if (control->state == CLUSTER__HELLO__STATE__MEMBER) {
        err = memcmp(control->identity.cluster_id, map->cluster_id, sizeof(map->cluster_id)) == 0
                  ? TIDE_OK
                  : TIDE_ERR_EXISTS;
    } else if (!is_ours(control, map) || strcmp(control->seeds[0], control->advertise) == 0) {
        err = TIDE_ERR_INVALID;
    } else if (!control->joining || control->only_joins) {
        err = TIDE_ERR_UNAVAILABLE;
    } else {
        older = control->bootstrap_call;
        tide_cluster_map_free(control->proposed_map);
        control->bootstrap_call = call;
        control->proposed_map = map;
        map = NULL;
        pthread_cond_broadcast(&control->wake);
    }
    pthread_mutex_unlock(&control->lock);
    if (older != NULL)
        tide_rpc_reply(older, TIDE_ERR_UNAVAILABLE, "another request has replaced this one", NULL);
    if (map != NULL)
        tide_rpc_reply(call, err,
                       err == TIDE_ERR_EXISTS    ? "this node is in another cluster"
                       : err == TIDE_ERR_INVALID ? "the lists of seeds differ"
                       : err != TIDE_OK          ? "this node is not joining a new cluster"
                                                 : NULL,
                       NULL);
    tide_cluster_map_free(map);
}

enum tide_err tide__join_register(struct tide_control *control, struct tide_rpc_server *server)
{
    enum tide_err err = tide_rpc_server_unary(
        server, &(struct tide_rpc_unary){
                    .method = TIDE__CLUSTER_HELLO, .handle = handle_hello, .context = control});

    if (err == TIDE_OK)
        err = tide_rpc_server_unary(server,
                                    &(struct tide_rpc_unary){.method = TIDE__CLUSTER_BOOTSTRAP,
                                                             .handle = handle_bootstrap,
                                                             .context = control});
    return err;
}

/* Refuses the seed that waits for a response, if there is one. */
static void join_end(struct tide_control *control)
{
    struct tide_rpc_call *call;

    pthread_mutex_lock(&control->lock);
    /* From now on Found is refused: the server waits for all responses before it stops. */
    control->joining = false;
    call = control->bootstrap_call;
    control->bootstrap_call = NULL;
    tide_cluster_map_free(control->proposed_map);
    control->proposed_map = NULL;
    pthread_mutex_unlock(&control->lock);
    if (call != NULL)
        tide_rpc_reply(call, TIDE_ERR_UNAVAILABLE, "this node is stopping", NULL);
}

/* Saves the first map that another seed has sent, if there is one, and responds. */
static void accept_bootstrap(struct tide_control *control)
{
    struct tide_cluster_map *map;
    struct tide_rpc_call *call;
    struct tide_diag diag = {""};
    char path[TIDE__PATH_BYTES];
    enum tide_err err;

    pthread_mutex_lock(&control->lock);
    call = control->bootstrap_call;
    map = control->proposed_map;
    control->bootstrap_call = NULL;
    control->proposed_map = NULL;
    pthread_mutex_unlock(&control->lock);
    if (call == NULL)
        return;
    bootstrap_path(control, path);
    err = tide__cluster_map_save(path, map, &diag);
    if (err == TIDE_OK)
        prepared(control, map);
    else
        tide_cluster_map_free(map);
    tide_rpc_reply(call, err, diag.text, NULL);
}

/* ---- Requests to other seeds ---- */

static void log_waiting(struct joiner *joiner, const char *what)
{
    int64_t now_ms = tide_clock_mono_ms();

    if (now_ms < joiner->log_at_ms)
        return;
    joiner->log_at_ms = now_ms + LOG_INTERVAL_MS;
    tide_log(TIDE_LOG_INFO, "cluster", "waiting to join a cluster", "error=%s", what);
}

const Cluster__Hello *tide__ask_hello(struct tide_rpc_channel *channel, const char *seed,
                                      struct tide_arena *arena, struct tide_diag *diag)
{
    struct tide_buf request = {0}, response = {0};
    const Cluster__Hello *hello = NULL;
    struct tide_diag why = {""};
    enum tide_err err;

    err = tide_rpc_call_wait(channel, TIDE__CLUSTER_HELLO, &request, HELLO_MS, &response, &why);
    if (err == TIDE_OK)
        hello = tide_proto_read(&cluster__hello__descriptor, tide_buf_view(&response), arena, &err);
    if (err == TIDE_OK && !tide__hello_valid(hello))
        err = TIDE_ERR_CORRUPT;
    if (err != TIDE_OK)
        tide_diag_set(diag, "seed %s is unreachable: %s", seed,
                      why.text[0] != 0 ? why.text : tide_err_text(err));
    tide_buf_deinit(&request);
    tide_buf_deinit(&response);
    return err == TIDE_OK ? hello : NULL;
}

static bool stopped(const struct joiner *joiner)
{
    return joiner->stop != NULL && atomic_load(joiner->stop);
}

/* Gets what the new cluster begins with: what its object store says, or else the options. */
static enum tide_err find_origin(const struct tide_control *control,
                                 struct tide_store_description *out, bool *attaches,
                                 struct tide_diag *diag)
{
    enum tide_err err = control->describe_store == NULL
                            ? TIDE_END
                            : control->describe_store(control->context, out, diag);

    *attaches = err == TIDE_OK;
    if (err != TIDE_END)
        return err;
    out->initial_count = out->shard_count = control->shard_count;
    tide_buf_slice(&out->cluster_settings, tide_buf_view(&control->settings));
    err = tide_buf_ok(&out->cluster_settings);
    return err == TIDE_OK ? tide_random_identity_seed(&out->identity_seed, diag) : err;
}

/* Makes all shards of a first map begin from their manifests. */
static enum tide_err attach(struct tide_cluster_map *map,
                            const struct tide_store_description *store, struct tide_diag *diag)
{
    map->store_id = store->store_id;
    map->has_cold_store = store->has_cold_store;
    map->split_count = store->shard_count - store->initial_count;
    for (uint32_t i = 0; i < map->shard_count; i++) {
        map->shards[i].attach_routing = map->shard_count;
        if (i >= store->initial_count)
            map->shards[i].split = store->splits[i - store->initial_count];
    }
    return tide__cluster_map_check(map, diag);
}

/* Gives a first map its settings. Those that come from a store and not from the file of this node
 * become overrides. */
static enum tide_err set_settings(struct tide_control *control,
                                  const struct tide_store_description *origin,
                                  struct tide_cluster_map *map, struct tide_diag *diag)
{
    struct tide_buf declaration = {0};
    enum tide_err err;

    tide_buf_slice(&map->settings, tide_buf_view(&origin->cluster_settings));
    (void)tide__declaration_get(control, &declaration);
    err = map->settings.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&declaration);
    if (err == TIDE_OK)
        err = tide_cluster_map_set_declared(map, tide_buf_view(&declaration), diag);
    tide_buf_deinit(&declaration);
    return err;
}

/* Makes the first map of a cluster and saves it. */
static enum tide_err bootstrap(struct joiner *joiner, struct tide_diag *diag)
{
    struct tide_control *control = joiner->control;
    struct tide_cluster_node *nodes = tide_mem_array(control->seed_count, sizeof(*nodes));
    struct tide_cluster_map *map = NULL;
    uint8_t id[16];
    struct tide_store_description origin = {.shard_count = 0};
    bool attaches = false;
    char path[TIDE__PATH_BYTES];
    enum tide_err err = nodes == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (uint32_t i = 0; i < control->seed_count && err == TIDE_OK; i++) {
        nodes[i].id = i + 1;
        nodes[i].level = i == joiner->self ? tide_format_supported() : joiner->hellos[i]->level;
        snprintf(nodes[i].address, sizeof(nodes[i].address), "%s", control->seeds[i]);
        snprintf(nodes[i].zone, sizeof(nodes[i].zone), "%s",
                 i == joiner->self ? control->zone : joiner->hellos[i]->zone);
    }
    if (err == TIDE_OK)
        err = tide_random_bytes(id, sizeof(id), diag);
    if (err == TIDE_OK)
        err = find_origin(control, &origin, &attaches, diag);
    if (err == TIDE_OK)
        err = tide_placement_initial(nodes, control->seed_count, origin.shard_count,
                                     control->replication, id, origin.identity_seed, &map);
    if (err == TIDE_OK) {
        bootstrap_path(control, path);
        /* There is nothing that anybody could go back to. */
        tide__format_begin(
            map, (struct tide_format_state){.level = tide__format_read_by_all(control, map)});
        err = set_settings(control, &origin, map, diag);
        if (err == TIDE_OK && attaches)
            err = attach(map, &origin, diag);
        if (err == TIDE_OK)
            err = tide__cluster_map_save(path, map, diag);
        if (err == TIDE_OK)
            prepared(control, map);
        else
            tide_cluster_map_free(map);
    }
    tide_store_description_deinit(&origin);
    tide_mem_free(nodes);
    return err;
}

/* Has every other seed save the first map. Returns TIDE_OK once all have. */
static enum tide_err prepare_all(struct joiner *joiner)
{
    struct tide_control *control = joiner->control;

    for (uint32_t i = 0; i < control->seed_count && !stopped(joiner); i++) {
        struct tide_buf request = {0}, response = {0};
        struct tide_diag why = {""};
        enum tide_err err;

        if (joiner->channels[i] == NULL)
            continue;
        tide_cluster_map_encode(control->bootstrap_map, &request);
        err = tide_rpc_call_wait(joiner->channels[i], TIDE__CLUSTER_BOOTSTRAP, &request,
                                 BOOTSTRAP_TIMEOUT_MS, &response, &why);
        tide_buf_deinit(&request);
        tide_buf_deinit(&response);
        if (err != TIDE_OK) {
            struct tide_diag text = {""};

            tide_diag_set(&text, "seed %s has not saved the initial cluster map: %s",
                          control->seeds[i], why.text[0] != 0 ? why.text : tide_err_text(err));
            log_waiting(joiner, text.text);
            return err;
        }
    }
    return stopped(joiner) ? TIDE_ERR_CANCELED : TIDE_OK;
}

/* Takes the identity that a member has returned. An error sets why if the response cannot be used,
 * and diag if this node cannot go on. */
static enum tide_err take_joined(struct tide_control *control, struct tide_slice bytes,
                                 uint64_t token, struct tide_diag *why, struct tide_diag *diag)
{
    struct tide_cluster_map *map = NULL;
    struct tide_arena *arena;
    enum tide_err err;
    const Cluster__JoinResponse *joined =
        tide_proto_read_new(&cluster__join_response__descriptor, bytes, &arena, &err);

    if (err == TIDE_OK)
        err = tide_cluster_map_decode(tide_proto_slice(joined->map), &map, why);
    if (err == TIDE_OK && tide_cluster_map_node(map, joined->node) == NULL)
        err = tide_diag_err(why, TIDE_ERR_CORRUPT, "node %u is not in the map", joined->node);
    if (err == TIDE_OK)
        err = become(control, map, joined->node, token, diag);
    tide_cluster_map_free(map);
    tide_arena_free(arena);
    return err;
}

/* Sends a join request to a member. */
static enum tide_err join_through(struct joiner *joiner, struct tide_rpc_channel *channel,
                                  struct tide_diag *diag)
{
    struct tide_control *control = joiner->control;
    struct tide_buf request = {0}, response = {0};
    struct tide_diag why = {""};
    Cluster__JoinRequest join;
    enum tide_err err;

    tide__control_join_request(control, &join);
    err = tide__identity_token(control->data_dir, &join.token, diag);
    if (err != TIDE_OK)
        return err;
    tide_proto_write(&join, &request);
    err = tide_rpc_call_wait(channel, TIDE__CLUSTER_JOIN, &request, JOIN_MS, &response, &why);
    if (err == TIDE_OK)
        err = take_joined(control, tide_buf_view(&response), join.token, &why, diag);
    tide_buf_deinit(&request);
    tide_buf_deinit(&response);
    if (err == TIDE_OK)
        return TIDE_OK;
    if (err == TIDE_ERR_BUSY) {
        int64_t now_ms = tide_clock_mono_ms();

        if (joiner->busy_since_ms == 0)
            joiner->busy_since_ms = now_ms;
        err = now_ms - joiner->busy_since_ms > BUSY_MS ? TIDE_ERR_INVALID : TIDE_ERR_UNAVAILABLE;
    }
    if (err == TIDE_ERR_INVALID || err == TIDE_ERR_LIMIT)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the cluster refuses this node: %s", why.text);
    log_waiting(joiner, why.text[0] != 0 ? why.text : tide_err_text(err));
    return diag != NULL && diag->text[0] != 0 ? err : TIDE_ERR_UNAVAILABLE;
}

/* Enters the cluster of a member: as one of its first nodes, or as a new one. */
static enum tide_err join_member(struct joiner *joiner, struct tide_rpc_channel *channel,
                                 const Cluster__Hello *hello, struct tide_diag *diag)
{
    struct tide_control *control = joiner->control;
    /* Only this thread changes the bootstrap map. */
    const struct tide_cluster_map *map = control->bootstrap_map;

    if (map != NULL &&
        memcmp(map->cluster_id, hello->cluster_id.data, sizeof(map->cluster_id)) == 0)
        return become(control, map, node_at(map, control->advertise)->id, 0, diag);
    return join_through(joiner, channel, diag);
}

/* Joins through an ingester that has contacted this node. Returns TIDE_END if none has lately. */
static enum tide_err join_caller(struct joiner *joiner, struct tide_diag *diag)
{
    struct tide_control *control = joiner->control;
    char address[TIDE_CLUSTER_ADDRESS_BYTES] = "";
    struct tide_rpc_channel *channel = NULL;
    const Cluster__Hello *hello = NULL;
    struct tide_diag why = {""};
    enum tide_err err = TIDE_ERR_UNAVAILABLE;

    pthread_mutex_lock(&control->lock);
    if (!control->caller_is_foreign && tide_clock_mono_ms() < control->called_ms + CALLER_MS)
        memcpy(address, control->caller, sizeof(address));
    pthread_mutex_unlock(&control->lock);
    if (address[0] == 0)
        return TIDE_END;
    if (tide_rpc_channel_new(control->env, address, &channel) == TIDE_OK)
        hello = tide__ask_hello(channel, address, joiner->arena, NULL);
    /* With other seeds it may be of a foreign cluster, which once had a node at this address. */
    if (hello != NULL && hello->state == CLUSTER__HELLO__STATE__MEMBER &&
        hello->seeds_hash == control->seeds_hash) {
        err = join_member(joiner, channel, hello, diag);
    } else {
        tide_diag_set(&why,
                      "the ingester %s expects a node of its cluster here: add it to the seeds to "
                      "join, or stop it",
                      address);
        log_waiting(joiner, why.text);
    }
    tide_rpc_channel_free(channel);
    return err;
}

/* Returns whether the loss of a single disk would explain all that this seed sees, in a cluster
 * that outlives such a loss. */
static bool is_alone(struct tide_control *control)
{
    bool has_joiner;

    pthread_mutex_lock(&control->lock);
    has_joiner = control->has_joiner;
    pthread_mutex_unlock(&control->lock);
    return control->seed_count == 1 && control->replication > 1 && !has_joiner;
}

/* Contacts all seeds once and acts on their responses. Returns TIDE_OK if this node now has an
 * identity, and TIDE_ERR_UNAVAILABLE if it should retry. */
static enum tide_err poll_seeds(struct joiner *joiner, struct tide_diag *diag)
{
    struct tide_control *control = joiner->control;
    const bool founder = joiner->self == 0;
    const bool resolves = tide_clock_mono_ms() >= joiner->resolve_at_ms;
    struct tide_diag missing = {""};
    uint32_t member = UINT32_MAX;
    enum tide_err err;

    accept_bootstrap(control);
    tide_arena_reset(joiner->arena);
    for (uint32_t i = 0; i < control->seed_count && !stopped(joiner); i++) {
        if (joiner->channels[i] == NULL)
            continue;
        if (resolves)
            tide_rpc_channel_reset(joiner->channels[i]);
        joiner->hellos[i] =
            tide__ask_hello(joiner->channels[i], control->seeds[i], joiner->arena, &missing);
        if (joiner->hellos[i] == NULL)
            continue;
        if (joiner->hellos[i]->state == CLUSTER__HELLO__STATE__MEMBER) {
            member = i;
            break;
        }
        if (joiner->hellos[i]->seeds_hash != control->seeds_hash)
            tide_diag_set(&missing, "seed %s has a different list of seeds", control->seeds[i]);
    }
    if (resolves) {
        const int64_t now_ms = tide_clock_mono_ms();

        joiner->resolve_at_ms =
            now_ms + tide_min_i64(RESOLVE_MS_MIN + (now_ms - joiner->began_ms) / 2, RESOLVE_MS_MAX);
    }
    accept_bootstrap(control);
    if (stopped(joiner)) /* Not all seeds were contacted. */
        return TIDE_ERR_UNAVAILABLE;
    if (member != UINT32_MAX)
        return join_member(joiner, joiner->channels[member], joiner->hellos[member], diag);
    err = join_caller(joiner, diag);
    if (err != TIDE_END)
        return err;
    if (control->only_joins)
        tide_diag_set(&missing,
                      "no seed that responds belongs to a cluster, and cluster.bootstrap is false");
    if (joiner->self == UINT32_MAX) {
        log_waiting(joiner, missing.text[0] != 0
                                ? missing.text
                                : "no seed belongs to a cluster, and this node is not a seed");
        return TIDE_ERR_UNAVAILABLE;
    }
    if (missing.text[0] != 0 || !founder) {
        log_waiting(joiner, missing.text[0] != 0
                                ? missing.text
                                : "the first seed has not bootstrapped the cluster yet");
        return TIDE_ERR_UNAVAILABLE;
    }
    if (is_alone(control)) {
        log_waiting(joiner, "the only seed does not create a cluster alone: start a second "
                            "ingester, or set cluster.replication_factor to 1");
        return TIDE_ERR_UNAVAILABLE;
    }
    /* With fewer seeds than replicas, the data of a cluster outlives all its seeds. */
    if (control->seed_count < control->replication &&
        tide_clock_mono_ms() < joiner->began_ms + LISTEN_MS) {
        log_waiting(joiner, "listening for an existing cluster before creating a new one");
        return TIDE_ERR_UNAVAILABLE;
    }
    if (control->bootstrap_map == NULL) {
        err = bootstrap(joiner, diag);
        if (err != TIDE_OK)
            return err;
    }
    if (prepare_all(joiner) != TIDE_OK)
        return TIDE_ERR_UNAVAILABLE;
    return become(control, control->bootstrap_map, 1, 0, diag);
}

static void pause_polling(struct tide_control *control)
{
    pthread_mutex_lock(&control->lock);
    if (control->bootstrap_call == NULL)
        (void)tide_cond_wait_ms(&control->wake, &control->lock, RETRY_MS);
    pthread_mutex_unlock(&control->lock);
}

static enum tide_err joiner_init(struct joiner *joiner)
{
    struct tide_control *control = joiner->control;
    enum tide_err err = TIDE_OK;

    joiner->self = UINT32_MAX;
    joiner->channels = tide_mem_array(control->seed_count, sizeof(struct tide_rpc_channel *));
    joiner->hellos = tide_mem_array(control->seed_count, sizeof(Cluster__Hello *));
    joiner->arena = tide_arena_new(0);
    if (joiner->channels == NULL || joiner->hellos == NULL || joiner->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t i = 0; i < control->seed_count && err == TIDE_OK; i++) {
        if (strcmp(control->seeds[i], control->advertise) == 0)
            joiner->self = i;
        else
            err = tide_rpc_channel_new(control->env, control->seeds[i], &joiner->channels[i]);
    }
    return err;
}

static void joiner_deinit(struct joiner *joiner)
{
    if (joiner->channels != NULL)
        for (uint32_t i = 0; i < joiner->control->seed_count; i++)
            tide_rpc_channel_free(joiner->channels[i]);
    tide_mem_free(joiner->channels);
    tide_mem_free(joiner->hellos);
    tide_arena_free(joiner->arena);
}

/* Returns the error of a node that has an identity, but no map. */
static enum tide_err lost_map(const struct tide_control *control, struct tide_diag *diag)
{
    struct tide_cluster_map *map = NULL;
    struct tide_diag reason = {""};
    char path[TIDE__PATH_BYTES];

    snprintf(path, sizeof(path), "%s/cluster.map", control->data_dir);
    if (tide__cluster_map_load(path, &map, &reason) == TIDE_OK)
        tide_diag_set(&reason, "%s: the map belongs to another cluster", path);
    tide_cluster_map_free(map);
    return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                         "%s, and no other seed has sent the cluster map: start another seed "
                         "first, or copy this file from any other process of the cluster",
                         reason.text);
}

/* Waits for a map. A node that has an identity has one in its directory, unless that is damaged. */
static enum tide_err find_map(struct joiner *joiner, struct tide_node_identity *out,
                              struct tide_diag *diag)
{
    struct tide_control *control = joiner->control;
    const struct tide_cluster_map *map;
    const struct tide_cluster_node *self;
    const bool is_only_seed = control->seed_count == 1 && joiner->self == 0;
    const int64_t until_ms = tide_clock_mono_ms() + (is_only_seed ? 0 : LOST_MAP_MS);
    enum tide_err err = TIDE_OK;

    for (;;) {
        struct tide_diag why = {""};

        err = tide_cluster_view_wait(control->view, RETRY_MS, &why);
        if (err == TIDE_OK)
            break;
        if (err == TIDE_ERR_NEWER)
            return tide_diag_err(diag, err, "%s", why.text);
        if (stopped(joiner))
            return TIDE_ERR_CANCELED;
        if (tide_clock_mono_ms() >= until_ms)
            return lost_map(control, diag);
        log_waiting(joiner, why.text);
    }
    map = tide_cluster_view_map(control->view);
    self = tide_cluster_map_node(map, control->identity.node);
    if (self == NULL || self->state == TIDE_NODE_REMOVED)
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "%s: node %u was decommissioned; empty the directory to join as a new "
                            "node",
                            control->data_dir, control->identity.node);
    memcpy(out->cluster_id, map->cluster_id, sizeof(out->cluster_id));
    out->node = control->identity.node;
    out->seed = map->identity_seed;
    out->is_joining = tide__identity_is_joining(control->data_dir);
    tide_cluster_view_release(control->view, map);
    return err;
}

void tide_control_finish_joining(struct tide_control *control)
{
    tide__identity_finish_joining(control->data_dir);
}

enum tide_err tide_control_join(struct tide_control *control, const _Atomic bool *stop,
                                struct tide_node_identity *out, struct tide_diag *diag)
{
    struct joiner joiner = {.control = control, .stop = stop, .began_ms = tide_clock_mono_ms()};
    enum tide_err err = joiner_init(&joiner);

    pthread_mutex_lock(&control->lock);
    control->joining = true;
    pthread_mutex_unlock(&control->lock);
    while (err == TIDE_OK && control->state != CLUSTER__HELLO__STATE__MEMBER) {
        struct tide_diag why = {""};

        if (stopped(&joiner)) {
            err = TIDE_ERR_CANCELED;
            break;
        }
        err = poll_seeds(&joiner, &why);
        if (err == TIDE_ERR_UNAVAILABLE || err == TIDE_ERR_TIMEOUT) {
            err = TIDE_OK;
            pause_polling(control);
        } else if (err != TIDE_OK) {
            tide_diag_set(diag, "%s", why.text);
        }
    }
    if (err == TIDE_OK)
        err = find_map(&joiner, out, diag);
    join_end(control);
    joiner_deinit(&joiner);
    return err;
}

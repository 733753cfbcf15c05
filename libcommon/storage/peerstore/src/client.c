/* The store of the whole cluster, as a kind of tide_objects: reading, removing and listing. */
#include "peerstore_private.h"

#include "blocks.pb-c.h"
#include "parallel_calls_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/waiter.h"
#include "tide/manifest/manifest.h"
#include "tide/proto/proto.h"
#include "tide/signal/block_name.h"

/* A node that does not respond to a read in time is skipped. It gets another chance, with more
 * time, if no other node has the block. */
#define READ_TIMEOUT_MS 2000
#define LAST_TIMEOUT_MS 15000
/* After a read that takes so long, the next one of its object goes to another replica. The cluster
 * needs seconds to find a node unhealthy and to say so, in which a query makes many reads in a row.
 */
#define SLOW_READ_MS 300
/* Nodes are retried after this pause, so that a node that is back can be connected to. */
#define RETRY_PAUSE_MS 100
/* A node that refuses a read because it has too many is tried this often. */
#define BUSY_PASSES_MAX 20
/* Only the replicas of its shard keep a block in their caches, and they are ranked first. */
#define CACHES_ASKED_MAX 5u
#define LIST_TIMEOUT_MS 30000

TIDE_COUNTER(passed_over, "tide_peerstore_read_failovers_total", "",
             "Block reads that failed over to another ingester because one did not respond.");

TIDE_COUNTER(damaged_reads, "tide_peerstore_corrupted_reads_total", "",
             "Block reads that found a corrupted copy and failed over to another one.");

static struct tide_peerstore *blocks_of(struct tide_objects *store)
{
    return (struct tide_peerstore *)store;
}

/* ---- Nodes ---- */

struct node {
    uint32_t id;
    bool suspect;  /* It did not respond lately. */
    bool is_slow;  /* It is unhealthy, or has lately been too slow for a query. */
    uint64_t rank; /* The lowest is tried first. */
};

/* The other ingesters of the cluster, in the order in which they are tried. */
struct nodes {
    uint32_t count;
    struct node list[TIDE_CLUSTER_NODES_MAX];
};

static int by_rank(const void *a, const void *b)
{
    const struct node *x = a, *y = b;

    return x->rank < y->rank ? -1 : x->rank > y->rank;
}

/* The bit of a rank that rank_of() leaves free. One slow read weighs less than is_slow. */
#define RANK_SLOW_READ (UINT64_C(1) << 60)

/* Ranks replicas before other nodes, and slow ones last among them. The further order depends on
 * the name: the same node serves a block again, and has it in its cache. */
static uint64_t rank_of(const struct node *node, const struct tide_cluster_shard *shard,
                        const char *name)
{
    const bool is_replica = shard != NULL && tide_cluster_shard_replica_on(shard, node->id) != NULL;

    return (uint64_t)node->suspect << 63 | (uint64_t)!is_replica << 62 |
           (uint64_t)node->is_slow << 61 | tide_hash64(tide_slice_str(name), node->id) >> 4;
}

/* Finds the nodes that may have an object. Without a name, their order has no meaning. */
static enum tide_err nodes_find(struct tide_peerstore *blocks, const char *name, struct nodes *out,
                                struct tide_diag *diag)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(blocks->view);
    const uint32_t here = atomic_load(&blocks->node);
    uint32_t shard;
    bool has_shard;

    out->count = 0;
    if (map == NULL)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "there is no cluster map yet");
    has_shard = tide_block_name_shard(name, &shard) && shard < map->shard_count;
    for (uint32_t i = 0; i < map->node_count && i < TIDE_CLUSTER_NODES_MAX; i++) {
        struct node *node = &out->list[out->count];

        if (map->nodes[i].state == TIDE_NODE_REMOVED || map->nodes[i].id == here)
            continue;
        node->id = map->nodes[i].id;
        node->suspect = tide__peerstore_is_unreachable(blocks, node->id);
        node->is_slow = tide_cluster_view_is_suspect(blocks->view, node->id);
        node->rank = rank_of(node, has_shard ? &map->shards[shard] : NULL, name);
        out->count++;
    }
    tide_cluster_view_release(blocks->view, map);
    tide_sort(out->list, out->count, sizeof(out->list[0]), by_rank);
    return TIDE_OK;
}

/* Calls a node and waits for its response, which the caller frees. Takes over the bytes of request.
 * The thread's waiter may end the wait; this says nothing about the node. */
static enum tide_err ask(struct tide_peerstore *blocks, const struct node *node, const char *method,
                         struct tide_buf *request, int64_t timeout_ms, struct tide_buf *out,
                         struct tide_diag *diag)
{
    struct tide_rpc_channel *channel = tide_cluster_view_channel(blocks->view, node->id);
    struct tide__calls *calls = tide__calls_new(1);
    struct tide__response response = {.err = TIDE_OK};
    uint32_t slot;
    enum tide_err err;

    if (calls == NULL) {
        tide_buf_deinit(request);
        return TIDE_ERR_NO_MEMORY;
    }
    tide__calls_begin(calls, 0, channel, method, request, timeout_ms);
    do
        err = tide__calls_next(calls,
                               tide_waiter_deadline(tide_clock_mono_ms() + TIDE_WAITER_POLL_MS),
                               &blocks->canceled, &slot, &response);
    while (err == TIDE_ERR_TIMEOUT && tide_waiter_check(false) == TIDE_OK);
    tide__calls_free(calls);
    if (err != TIDE_OK)
        return err;
    tide__peerstore_record_result(blocks, node->id, response.err);
    if (response.err == TIDE_ERR_UNAVAILABLE && channel != NULL)
        tide_rpc_channel_wake(channel); /* It may be back. */
    if (response.err != TIDE_OK)
        return tide_diag_err(diag, response.err, "node %u: %s", node->id,
                             response.why[0] != '\0' ? response.why : tide_err_text(response.err));
    *out = response.bytes;
    return TIDE_OK;
}

/* ---- Reading ---- */

/* A range of an object. */
struct range {
    const char *name;
    uint64_t offset;
    size_t len;
    uint64_t size;        /* Size of the object, once a node has responded. */
    uint64_t cached_size; /* See the message Read. */
};

static enum tide_err take_range(struct range *range, struct tide_slice response,
                                struct tide_buf *out, struct tide_diag *diag)
{
    struct tide_arena *arena;
    enum tide_err err;
    const Blocks__Range *got =
        tide_proto_read_new(&blocks__range__descriptor, response, &arena, &err);

    if (got != NULL &&
        (got->bytes.len != range->len || tide_crc32c(0, tide_proto_slice(got->bytes)) != got->crc))
        err = TIDE_ERR_CORRUPT;
    if (got != NULL && err == TIDE_OK) {
        range->size = got->size;
        if (range->len > 0)
            tide_buf_slice(out, tide_proto_slice(got->bytes));
        err = range->len > 0 ? tide_buf_ok(out) : TIDE_OK;
    } else {
        tide_diag_set(diag, "received a corrupt response");
    }
    tide_arena_free(arena);
    return err;
}

static enum tide_err read_at(struct tide_peerstore *blocks, const struct node *node,
                             int64_t timeout_ms, struct range *range, struct tide_buf *out,
                             struct tide_diag *diag)
{
    Blocks__Read read = BLOCKS__READ__INIT;
    struct tide_buf request = {0}, response = {0};
    enum tide_err err;

    read.name = tide_proto_bytes(tide_slice_str(range->name));
    read.offset = range->offset;
    read.len = range->len;
    read.cached_size = range->cached_size;
    tide_proto_write(&read, &request);
    err = ask(blocks, node, TIDE__PEERSTORE_READ, &request, timeout_ms, &response, diag);
    if (err == TIDE_OK)
        err = take_range(range, tide_buf_view(&response), out, diag);
    tide_buf_deinit(&response);
    return err;
}

/* Where an object is read. Relaxed: it only affects in which order nodes are tried. */
struct origin {
    atomic_uint node;         /* The node that has responded last, which is tried first; 0: none. */
    atomic_uint slow_node;    /* The last one that took SLOW_READ_MS; 0: none. */
    _Atomic uint64_t damaged; /* Nodes with a damaged copy, which are tried last: see bit_of(). */
};

static uint64_t bit_of(uint32_t node)
{
    return (uint64_t)1 << node % 64;
}

/* The node that this thread has read from last; 0: this one. Several threads may find damage at the
 * same time, and each must report the copy that it has read. */
static thread_local uint32_t last_node;

static void note_read(struct origin *origin, uint32_t node, int64_t duration_ms)
{
    atomic_store_explicit(&origin->node, node, memory_order_relaxed);
    if (duration_ms >= SLOW_READ_MS)
        atomic_store_explicit(&origin->slow_node, node, memory_order_relaxed);
    last_node = node;
}

/* Reads a range from the first node that has it. Returns TIDE_ERR_NOT_FOUND if all nodes have said
 * that they lack the object. */
static enum tide_err read_anywhere(struct tide_peerstore *blocks, struct origin *origin,
                                   struct range *range, struct tide_buf *out,
                                   struct tide_diag *diag)
{
    const uint32_t first = atomic_load_explicit(&origin->node, memory_order_relaxed);
    const uint32_t slow = atomic_load_explicit(&origin->slow_node, memory_order_relaxed);
    const uint64_t damaged = atomic_load_explicit(&origin->damaged, memory_order_relaxed);
    struct tide_diag why = {{0}};
    struct nodes nodes;
    enum tide_err err = nodes_find(blocks, range->name, &nodes, diag);
    bool all_lack = err == TIDE_OK, busy = false;

    if (err != TIDE_OK)
        return err;
    for (uint32_t i = 0; i < nodes.count; i++) {
        if (nodes.list[i].id == slow)
            nodes.list[i].rank |= RANK_SLOW_READ;
        else if (nodes.list[i].id == first && !nodes.list[i].suspect && !nodes.list[i].is_slow)
            nodes.list[i].rank = 0;
        if ((damaged & bit_of(nodes.list[i].id)) != 0)
            nodes.list[i].rank = UINT64_MAX;
    }
    tide_sort(nodes.list, nodes.count, sizeof(nodes.list[0]), by_rank);
    for (int pass = 0; (pass < 2 || (busy && pass < BUSY_PASSES_MAX)) && nodes.count > 0; pass++) {
        const uint32_t count = nodes.count;

        if (pass > 0)
            tide_clock_sleep_ms(RETRY_PAUSE_MS);
        nodes.count = 0;
        busy = false;
        for (uint32_t i = 0; i < count; i++) {
            const struct node node = nodes.list[i];
            const int64_t start_ms = tide_clock_mono_ms();

            if (pass == 0 && node.rank == UINT64_MAX) {
                nodes.list[nodes.count++] = node; /* The others first get more time. */
                continue;
            }
            err = read_at(blocks, &node,
                          pass == 0 || node.suspect ? READ_TIMEOUT_MS : LAST_TIMEOUT_MS, range, out,
                          &why);
            if (err == TIDE_OK)
                note_read(origin, node.id, tide_clock_mono_ms() - start_ms);
            if (err == TIDE_OK || err == TIDE_ERR_CANCELED || err == TIDE_ERR_NO_MEMORY)
                return err;
            if (err == TIDE_ERR_NOT_FOUND)
                continue;
            busy = busy || err == TIDE_ERR_LIMIT;
            err = tide_waiter_check(false);
            if (err != TIDE_OK)
                return err;
            tide_metric_add(&passed_over, 1);
            all_lack = false;
            nodes.list[nodes.count++] = node;
        }
    }
    if (all_lack)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "no ingester has %s", range->name);
    return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "no reachable ingester has %s: %s",
                         range->name, why.text);
}

/* An open object. */
struct object {
    struct tide_peerstore *blocks;
    struct tide_blob own;    /* On the disk of this node; read is NULL if it is not there. */
    atomic_bool own_damaged; /* Relaxed. */
    struct origin origin;    /* Where else it is read. */
    _Atomic uint64_t size;   /* Relaxed. It only changes if a copy has a wrong size. */
    char name[];
};

static bool is_replicated(const struct tide_peerstore *blocks)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(blocks->view);
    const bool has_copies = map != NULL && map->replication > 1;

    tide_cluster_view_release(blocks->view, map);
    return has_copies;
}

static enum tide_err read_elsewhere(struct object *object, uint64_t offset, size_t len,
                                    struct tide_buf *out, struct tide_diag *diag)
{
    struct range range = {.name = object->name, .offset = offset};
    enum tide_err err = TIDE_OK;

    /* Reserved at once, so that the buffer does not double while data arrives. */
    if (tide_buf_reserve(out, len) == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (; err == TIDE_OK && len > 0; len -= range.len) {
        range.len = len < TIDE__PEERSTORE_PIECE_BYTES ? len : TIDE__PEERSTORE_PIECE_BYTES;
        err = read_anywhere(object->blocks, &object->origin, &range, out, diag);
        range.offset += range.len;
    }
    return err;
}

static enum tide_err object_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                                 struct tide_diag *diag)
{
    struct object *object = context;
    const uint64_t size = atomic_load_explicit(&object->size, memory_order_relaxed);
    const size_t before = out->len;
    struct tide_diag why = {{0}};
    enum tide_err err;

    if (offset > size || len > size - offset)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s ends before byte %llu", object->name,
                             (unsigned long long)offset + len);
    if (object->own.read == NULL ||
        atomic_load_explicit(&object->own_damaged, memory_order_relaxed))
        return read_elsewhere(object, offset, len, out, diag);
    if (tide_peerstore_reads(object->blocks) == TIDE_PEERSTORE_READS_STALLED &&
        is_replicated(object->blocks)) {
        err = read_elsewhere(object, offset, len, out, &why);
        if (err != TIDE_ERR_UNAVAILABLE && err != TIDE_ERR_NOT_FOUND)
            return err;
        out->len = before; /* Only the own copy is left. */
    }
    last_node = 0;
    err = tide__peerstore_read_own(object->blocks, &object->own, offset, len, out, &why);
    if (err != TIDE_ERR_IO && err != TIDE_ERR_NOT_FOUND)
        return err == TIDE_OK ? err : tide_diag_err(diag, err, "%s", why.text);
    out->len = before; /* The disk fails, or the copy has moved. */
    return read_elsewhere(object, offset, len, out, diag);
}

/* Reports to a node that its copy may be corrupt. If the report is lost, its scrubber finds the
 * corruption later. */
static void report_suspect(struct tide_peerstore *blocks, uint32_t id, const char *name)
{
    const struct node node = {.id = id};
    Blocks__Suspect suspect = BLOCKS__SUSPECT__INIT;
    struct tide_buf request = {0}, response = {0};

    suspect.name = tide_proto_bytes(tide_slice_str(name));
    tide_proto_write(&suspect, &request);
    (void)!ask(blocks, &node, TIDE__PEERSTORE_SUSPECT, &request, READ_TIMEOUT_MS, &response, NULL);
    tide_buf_deinit(&response);
}

/* Implements tide_blob.try_other_copy. */
static bool object_suspect(void *context, uint64_t *size)
{
    struct object *object = context;
    struct range range = {.name = object->name};
    uint64_t damaged;

    tide_metric_add(&damaged_reads, 1);
    if (last_node != 0) {
        TIDE_CODE_PROBE("read: a remote copy of a block is corrupted");
        damaged = atomic_fetch_or_explicit(&object->origin.damaged, bit_of(last_node),
                                           memory_order_relaxed);
        if ((damaged & bit_of(last_node)) == 0)
            report_suspect(object->blocks, last_node, object->name);
    } else if (!atomic_exchange_explicit(&object->own_damaged, true, memory_order_relaxed)) {
        TIDE_CODE_PROBE("read: a local copy of a block is corrupted");
        tide__peerstore_report_suspect(object->blocks, object->name);
    }
    /* Another thread may find a copy damaged while this one requests it. Then there may be
     * others. */
    do {
        damaged = atomic_load_explicit(&object->origin.damaged, memory_order_relaxed);
        if (read_anywhere(object->blocks, &object->origin, &range, NULL, NULL) != TIDE_OK ||
            (damaged & bit_of(last_node)) != 0)
            return false;
        damaged = atomic_load_explicit(&object->origin.damaged, memory_order_relaxed);
    } while ((damaged & bit_of(last_node)) != 0);
    atomic_store_explicit(&object->size, range.size, memory_order_relaxed);
    *size = range.size;
    return true;
}

static bool object_gone(void *context)
{
    const struct object *object = context;

    return object->own.is_deleted != NULL && object->own.is_deleted(object->own.context);
}

static void object_close(void *context)
{
    struct object *object = context;

    tide_blob_close(&object->own);
    tide_mem_free(object);
}

static enum tide_err blocks_get(struct tide_objects *store, const char *name, struct tide_blob *out,
                                struct tide_diag *diag)
{
    struct tide_peerstore *blocks = blocks_of(store);
    struct range range = {.name = name};
    struct object *object = tide_mem_new(sizeof(*object) + strlen(name) + 1);
    enum tide_err err = TIDE_ERR_NOT_FOUND;

    if (object == NULL)
        return TIDE_ERR_NO_MEMORY;
    object->blocks = blocks;
    memcpy(object->name, name, strlen(name) + 1);
    if (blocks->folder != NULL)
        err = tide_objects_get(blocks->folder, name, &object->own, NULL);
    if (err == TIDE_OK) {
        range.size = object->own.size;
    } else {
        object->own = (struct tide_blob){0};
        err = read_anywhere(blocks, &object->origin, &range, NULL, diag);
    }
    if (err != TIDE_OK) {
        tide_mem_free(object);
        return err;
    }
    atomic_init(&object->size, range.size);
    *out = (struct tide_blob){.context = object,
                              .size = range.size,
                              .read = object_read,
                              .try_other_copy = object_suspect,
                              .is_deleted = object_gone,
                              .close = object_close,
                              .name = object->name,
                              .remote = object->own.read == NULL};
    return TIDE_OK;
}

/* Asks each node once, and briefly, since the caller has a bucket to wait for otherwise. */
static enum tide_err blocks_read_cached(struct tide_objects *store, const char *name, uint64_t size,
                                        uint64_t offset, size_t len, struct tide_buf *out)
{
    struct range range = {.name = name, .offset = offset, .cached_size = size};
    struct nodes nodes;
    const enum tide_err err = nodes_find(blocks_of(store), name, &nodes, NULL);

    for (uint32_t i = 0; err == TIDE_OK && len > 0 && i < nodes.count && i < CACHES_ASKED_MAX;) {
        range.len = len < TIDE__PEERSTORE_PIECE_BYTES ? len : TIDE__PEERSTORE_PIECE_BYTES;
        if (nodes.list[i].suspect || read_at(blocks_of(store), &nodes.list[i], READ_TIMEOUT_MS,
                                             &range, out, NULL) != TIDE_OK) {
            i++;
        } else {
            range.offset += range.len;
            len -= range.len;
        }
    }
    return len == 0 ? TIDE_OK : TIDE_ERR_NOT_FOUND;
}

/* ---- Removing ---- */

static enum tide_err blocks_remove(struct tide_objects *store, const char *name,
                                   struct tide_diag *diag)
{
    struct tide_peerstore *blocks = blocks_of(store);
    struct nodes nodes;
    enum tide_err err = nodes_find(blocks, name, &nodes, diag);
    bool answered = false;

    if (err == TIDE_OK && blocks->folder != NULL)
        err = tide_objects_remove(blocks->folder, name, diag);
    if (err != TIDE_OK)
        return err;
    answered = blocks->folder != NULL;
    for (uint32_t i = 0; i < nodes.count && err != TIDE_ERR_CANCELED; i++) {
        Blocks__Remove removal = BLOCKS__REMOVE__INIT;
        struct tide_buf request = {0}, response = {0};

        if (nodes.list[i].suspect)
            continue;
        removal.name = tide_proto_bytes(tide_slice_str(name));
        tide_proto_write(&removal, &request);
        err = ask(blocks, &nodes.list[i], TIDE__PEERSTORE_REMOVE, &request, LAST_TIMEOUT_MS,
                  &response, diag);
        answered = answered || err == TIDE_OK;
        tide_buf_deinit(&response);
    }
    if (err == TIDE_ERR_CANCELED || answered)
        return err == TIDE_ERR_CANCELED ? err : TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "failed to remove %s from any ingester", name);
}

/* ---- Listing ---- */

struct listed {
    const char *name; /* In the arena. */
    uint64_t size;
    int64_t modified_ms;
};

struct listing {
    struct tide_arena *arena;
    struct listed *list;
    size_t count, capacity;
    enum tide_err err;
};

/* Implements tide_objects_sink. */
static bool add_listed(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct listing *listing = context;
    const char *copy = tide_arena_printf(listing->arena, "%s", name);

    listing->err = copy == NULL ? TIDE_ERR_NO_MEMORY
                                : tide_mem_grow((void **)&listing->list, &listing->capacity,
                                                listing->count + 1, sizeof(*listing->list));
    if (listing->err != TIDE_OK)
        return false;
    listing->list[listing->count++] = (struct listed){copy, size, modified_ms};
    return true;
}

/* Takes a response. Sets *more if the node has further objects behind `after`, which becomes the
 * last one. */
static enum tide_err take_page(struct listing *listing, struct tide_slice response,
                               char after[TIDE_OBJECT_NAME_BYTES_MAX + 1], bool *more)
{
    struct tide_arena *arena;
    enum tide_err err;
    const Blocks__Names *names =
        tide_proto_read_new(&blocks__names__descriptor, response, &arena, &err);

    for (size_t i = 0; err == TIDE_OK && i < names->n_blocks; i++) {
        char name[TIDE_OBJECT_NAME_BYTES_MAX + 1];

        if (!tide_object_name_copy(tide_proto_slice(names->blocks[i]->name), name) ||
            strcmp(name, after) <= 0)
            err = TIDE_ERR_CORRUPT;
        else if (!add_listed(listing, name, names->blocks[i]->size, names->blocks[i]->modified_ms))
            err = listing->err;
        else
            memcpy(after, name, sizeof(name));
    }
    *more = err == TIDE_OK && names->more && names->n_blocks > 0;
    tide_arena_free(arena);
    return err;
}

static enum tide_err list_node(struct tide_peerstore *blocks, const struct node *node,
                               const char *prefix, struct listing *listing, struct tide_diag *diag)
{
    char after[TIDE_OBJECT_NAME_BYTES_MAX + 1] = "";
    enum tide_err err = TIDE_OK;
    bool more = true;

    while (err == TIDE_OK && more) {
        Blocks__List list = BLOCKS__LIST__INIT;
        struct tide_buf request = {0}, response = {0};

        list.prefix = tide_proto_bytes(tide_slice_str(prefix));
        list.after = tide_proto_bytes(tide_slice_str(after));
        tide_proto_write(&list, &request);
        err = ask(blocks, node, TIDE__PEERSTORE_LIST, &request, LIST_TIMEOUT_MS, &response, diag);
        if (err == TIDE_OK)
            err = take_page(listing, tide_buf_view(&response), after, &more);
        tide_buf_deinit(&response);
    }
    return err;
}

static int by_name(const void *a, const void *b)
{
    const struct listed *x = a, *y = b;
    const int order = strcmp(x->name, y->name);

    return order != 0                        ? order
           : x->modified_ms > y->modified_ms ? -1
                                             : x->modified_ms < y->modified_ms;
}

/* Lists each object once, with the time when a node stored it last. */
static void emit_listing(struct listing *listing, tide_objects_sink sink, void *context)
{
    tide_sort(listing->list, listing->count, sizeof(*listing->list), by_name);
    for (size_t i = 0; i < listing->count; i++) {
        const struct listed *object = &listing->list[i];

        if (i > 0 && strcmp(object[-1].name, object->name) == 0)
            continue;
        if (!sink(context, object->name, object->size, object->modified_ms))
            return;
    }
}

/* A listing of blocks leaves out the nodes that do not respond. One of manifests must not, because
 * the newest one may be there. */
static enum tide_err blocks_list(struct tide_objects *store, const char *prefix,
                                 tide_objects_sink sink, void *context, struct tide_diag *diag)
{
    struct tide_peerstore *blocks = blocks_of(store);
    struct listing listing = {.arena = tide_arena_new(0)};
    const bool needs_all =
        tide_slice_starts(tide_slice_str(prefix), TIDE_SLICE(TIDE_MANIFEST_PREFIX));
    struct nodes nodes;
    bool answered = false;
    enum tide_err err =
        listing.arena == NULL ? TIDE_ERR_NO_MEMORY : nodes_find(blocks, "", &nodes, diag);

    if (err == TIDE_OK && blocks->folder != NULL) {
        err = tide_objects_list(blocks->folder, prefix, add_listed, &listing, diag);
        answered = err == TIDE_OK;
    }
    for (uint32_t i = 0; err == TIDE_OK && listing.err == TIDE_OK && i < nodes.count; i++) {
        if (nodes.list[i].suspect && !needs_all)
            continue;
        err = list_node(blocks, &nodes.list[i], prefix, &listing, diag);
        answered = answered || err == TIDE_OK;
        if (err != TIDE_ERR_CANCELED && err != TIDE_ERR_NO_MEMORY && !needs_all)
            err = TIDE_OK;
    }
    if (err == TIDE_OK)
        err = listing.err;
    if (err == TIDE_OK && !answered)
        err =
            tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "failed to list the blocks of any ingester");
    if (err == TIDE_OK)
        emit_listing(&listing, sink, context);
    tide_mem_free(listing.list);
    tide_arena_free(listing.arena);
    return err;
}

/* ---- The kind ---- */

static void blocks_cancel(struct tide_objects *store)
{
    atomic_store(&blocks_of(store)->canceled, true);
}

/* tide_peerstore_free() frees the store. */
static void blocks_close(struct tide_objects *store)
{
    (void)store;
}

static bool always(struct tide_objects *store)
{
    (void)store;
    return true;
}

const struct tide_objects_backend tide__peerstore_kind = {.put = tide__peerstore_put,
                                                          .copy = tide__peerstore_copy,
                                                          .get = blocks_get,
                                                          .remove = blocks_remove,
                                                          .list = blocks_list,
                                                          .cancel = blocks_cancel,
                                                          .close = blocks_close,
                                                          .own = always,
                                                          .remote = always,
                                                          .read_cached = blocks_read_cached};

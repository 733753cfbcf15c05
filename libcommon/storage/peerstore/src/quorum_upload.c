/* Puts a block on the disks of all replicas of its shard. Each replica gets the pieces at its own
 * pace. The put succeeds once a quorum of the voters have the block; the others get some more time,
 * and after that they fetch the block by themselves. A copy is a put without pieces. */
#include "peerstore_private.h"

#include "blocks.pb-c.h"
#include "parallel_calls_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/hash.h"
#include "tide/base/metrics.h"
#include "tide/base/random.h"
#include "tide/proto/proto.h"
#include "tide/raft/node.h"
#include "tide/signal/block_name.h"

/* Limit for storing one piece. After the last one, the node also syncs and checks the whole file.
 */
#define PIECE_TIMEOUT_MS 10000
#define END_TIMEOUT_MS 30000
#define END_BYTES_PER_MS ((uint64_t)16 << 10)
/* A node that cannot take a piece is retried after a pause. */
#define PAUSE_MS 200

TIDE_COUNTER(left_out, "tide_peerstore_replica_write_failures_total", "",
             "Replicas that did not receive a new block in time and have to copy it later.");

/* A replica that is to have the block. */
struct target {
    uint32_t node;
    bool votes;
    enum { SENDING, STORED, FAILED } state;
    bool under_way;         /* A piece is being sent. */
    uint64_t offset, next;  /* Where the current and the next piece begin. */
    uint32_t crc, next_crc; /* CRCs of all bytes before these offsets. */
    uint64_t furthest;
    int64_t progress_ms; /* When it has taken a piece last. */
    int64_t retry_ms;    /* No piece is sent before this. */
};

struct put {
    struct tide_peerstore *blocks;
    const char *name;
    const char *from; /* The block that is copied, and then `file` is empty. NULL: none. */
    struct tide_blob file;
    uint64_t upload;
    struct tide__calls *calls;
    uint32_t count, voters;
    struct target targets[TIDE_CLUSTER_REPLICAS_MAX];
    struct tide_diag why; /* The first failure. */
};

/* ---- One replica ---- */

static void fail(struct put *put, struct target *target, const char *why)
{
    target->state = FAILED;
    if (put->why.text[0] == '\0')
        tide_diag_set(&put->why, "node %u: %s", target->node, why);
}

static enum tide_err send_piece(struct put *put, uint32_t slot, struct tide_diag *diag)
{
    struct target *target = &put->targets[slot];
    const uint64_t left = put->file.size - target->offset;
    const size_t len =
        left < TIDE__PEERSTORE_PIECE_BYTES ? (size_t)left : TIDE__PEERSTORE_PIECE_BYTES;
    Blocks__Write write = BLOCKS__WRITE__INIT;
    struct tide_buf piece = {0}, request = {0};
    int64_t timeout_ms = PIECE_TIMEOUT_MS;
    enum tide_err err = put->file.read(put->file.context, target->offset, len, &piece, diag);

    if (err == TIDE_OK) {
        target->next = target->offset + len;
        target->next_crc = tide_crc32c(target->crc, tide_buf_view(&piece));
        write.name = tide_proto_bytes(tide_slice_str(put->name));
        write.upload = put->upload;
        write.size = put->file.size;
        write.offset = target->offset;
        write.piece = tide_proto_bytes(tide_buf_view(&piece));
        write.crc = target->next_crc;
        if (len < left)
            write.crc = tide_crc32c(0, tide_buf_view(&piece));
        else
            timeout_ms = END_TIMEOUT_MS + (int64_t)(put->file.size / END_BYTES_PER_MS);
        tide_proto_write(&write, &request);
        target->under_way = true;
        tide__calls_begin(put->calls, slot,
                          tide_cluster_view_channel(put->blocks->view, target->node),
                          TIDE__PEERSTORE_WRITE, &request, timeout_ms);
    }
    tide_buf_deinit(&piece);
    return err;
}

static void send_copy(struct put *put, uint32_t slot)
{
    Blocks__Copy copy = BLOCKS__COPY__INIT;
    struct tide_buf request = {0};

    copy.from = tide_proto_bytes(tide_slice_str(put->from));
    copy.to = tide_proto_bytes(tide_slice_str(put->name));
    tide_proto_write(&copy, &request);
    put->targets[slot].under_way = true;
    tide__calls_begin(put->calls, slot,
                      tide_cluster_view_channel(put->blocks->view, put->targets[slot].node),
                      TIDE__PEERSTORE_COPY, &request, END_TIMEOUT_MS);
}

static void take_response(struct put *put, struct target *target,
                          const struct tide__response *response)
{
    const int64_t now_ms = tide_clock_mono_ms();

    tide__peerstore_record_result(put->blocks, target->node, response->err);
    target->under_way = false;
    switch (response->err) {
    case TIDE_OK:
        target->offset = target->next;
        target->crc = target->next_crc;
        if (target->offset == put->file.size)
            target->state = STORED;
        if (target->offset > target->furthest) {
            target->furthest = target->offset;
            target->progress_ms = now_ms;
        }
        return;
    case TIDE_ERR_NOT_FOUND: /* The node lacks the original, or has lost the earlier pieces. */
        if (put->from != NULL) {
            fail(put, target, "it lacks the original");
            return;
        }
        target->offset = 0;
        target->crc = 0;
        break;
    case TIDE_ERR_UNAVAILABLE:
    case TIDE_ERR_TIMEOUT:
    case TIDE_ERR_LIMIT:
    case TIDE_ERR_NO_MEMORY:
        break;
    default:
        fail(put, target, response->why[0] != '\0' ? response->why : tide_err_text(response->err));
        return;
    }
    target->retry_ms = now_ms + PAUSE_MS;
    if (now_ms - target->progress_ms >= put->blocks->stall_ms) {
        TIDE_CODE_PROBE("flush: a replica does not take a block");
        fail(put, target, response->why[0] != '\0' ? response->why : tide_err_text(response->err));
    }
}

/* ---- All of them ---- */

static enum tide_err targets_find(struct put *put, struct tide_diag *diag)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(put->blocks->view);
    const char *name = put->from != NULL ? put->from : put->name;
    uint32_t number;
    enum tide_err err = TIDE_OK;

    if (map == NULL)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "there is no cluster map yet");
    if (!tide_block_name_shard(name, &number) || number >= map->shard_count)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "%s: not a valid block name", name);
    for (uint32_t i = 0; err == TIDE_OK && i < map->shards[number].replica_count; i++) {
        const struct tide_cluster_replica *replica = &map->shards[number].replicas[i];
        const struct tide_cluster_node *node =
            tide_cluster_map_node(map, TIDE_RAFT_NODE_OF(replica->id));

        /* A decommissioned node stays in the map until it is replaced. If it counted, the survivor
         * of a recovery could neither flush nor split. */
        if (replica->state == TIDE_REPLICA_LEAVING ||
            (node != NULL && node->state == TIDE_NODE_REMOVED))
            continue;
        put->targets[put->count++] =
            (struct target){.node = TIDE_RAFT_NODE_OF(replica->id),
                            .votes = replica->state != TIDE_REPLICA_JOINING,
                            .progress_ms = tide_clock_mono_ms()};
        put->voters += replica->state != TIDE_REPLICA_JOINING;
    }
    tide_cluster_view_release(put->blocks->view, map);
    return err;
}

static uint32_t voters_in(const struct put *put, int state)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < put->count; i++)
        count += put->targets[i].votes && (int)put->targets[i].state == state;
    return count;
}

/* Returns whether a node that responds is still getting the block. */
static bool is_sending(const struct put *put)
{
    bool sending = false;

    for (uint32_t i = 0; i < put->count; i++)
        sending = sending || (put->targets[i].state == SENDING &&
                              !tide__peerstore_is_unreachable(put->blocks, put->targets[i].node));
    return sending;
}

/* Leaves the others out. They have to fetch the block. */
static void skip_target(const struct put *put)
{
    for (uint32_t i = 0; i < put->count; i++) {
        const struct target *target = &put->targets[i];

        tide_metric_add(&left_out, target->state != STORED);
        if (target->state == SENDING && target->under_way && target->offset == 0)
            tide__peerstore_record_result(put->blocks, target->node, TIDE_ERR_TIMEOUT);
    }
}

/* Puts the block on this node's own disk, if that is a replica. */
static void store_here(struct put *put, const char *path)
{
    const uint32_t here = atomic_load(&put->blocks->node);

    for (uint32_t i = 0; i < put->count; i++) {
        struct tide_diag why = {{0}};
        enum tide_err err;

        if (put->targets[i].node != here || put->blocks->folder == NULL)
            continue;
        err = put->from != NULL ? tide_objects_copy(put->blocks->folder, put->from, put->name, &why)
                                : tide_objects_put(put->blocks->folder, put->name, path, &why);
        if (err == TIDE_OK)
            put->targets[i].state = STORED;
        else
            fail(put, &put->targets[i], why.text);
    }
}

static enum tide_err send_pieces(struct put *put, struct tide_diag *diag)
{
    const uint32_t here = put->blocks->folder == NULL ? 0 : atomic_load(&put->blocks->node);
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; i < put->count && err == TIDE_OK; i++) {
        const struct target *target = &put->targets[i];

        if (target->state != SENDING || target->under_way || target->node == here ||
            tide_clock_mono_ms() < target->retry_ms)
            continue;
        if (put->from != NULL)
            send_copy(put, i);
        else
            err = send_piece(put, i, diag);
    }
    return err;
}

/* Sends the pieces until a quorum of the voters have the block, and the others have it or have had
 * time for it. */
static enum tide_err replicate(struct put *put, const char *path, struct tide_diag *diag)
{
    const int64_t begin_ms = tide_clock_mono_ms();
    const int64_t grace_ms = put->blocks->grace_ms;
    const uint32_t most = put->voters / 2 + 1;
    int64_t end_ms = INT64_MAX;
    enum tide_err err = send_pieces(put, diag);

    if (err == TIDE_OK)
        store_here(put, path);
    while (err == TIDE_OK) {
        const int64_t now_ms = tide_clock_mono_ms();
        const int64_t look_ms = now_ms + PAUSE_MS;
        struct tide__response response;
        uint32_t slot;

        if (voters_in(put, STORED) >= most && end_ms == INT64_MAX)
            end_ms = now_ms + (now_ms - begin_ms > grace_ms ? now_ms - begin_ms : grace_ms);
        if (now_ms >= end_ms || (end_ms != INT64_MAX && !is_sending(put)))
            return TIDE_OK;
        if (put->voters - voters_in(put, FAILED) < most) {
            TIDE_CODE_PROBE("flush: a block reaches no quorum");
            return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                                 "%s: no quorum, %u of %u replicas have stored it: %s", put->name,
                                 voters_in(put, STORED), put->voters, put->why.text);
        }
        err = tide__calls_next(put->calls, look_ms < end_ms ? look_ms : end_ms,
                               &put->blocks->canceled, &slot, &response);
        if (err == TIDE_OK) {
            take_response(put, &put->targets[slot], &response);
            tide_buf_deinit(&response.bytes);
        }
        if (err == TIDE_OK || err == TIDE_ERR_TIMEOUT)
            err = send_pieces(put, diag);
    }
    return err;
}

enum tide_err tide__peerstore_put(struct tide_objects *store, const char *name, const char *path,
                                  struct tide_diag *diag)
{
    struct put put = {.blocks = (struct tide_peerstore *)store, .name = name};
    enum tide_err err = targets_find(&put, diag);

    if (err == TIDE_OK)
        err = tide_random_bytes(&put.upload, sizeof(put.upload), diag);
    if (err == TIDE_OK)
        err = tide_blob_open_file(path, &put.file, diag);
    if (err != TIDE_OK)
        return err;
    put.calls = tide__calls_new(put.count);
    err = put.calls == NULL ? TIDE_ERR_NO_MEMORY : replicate(&put, path, diag);
    if (err == TIDE_OK)
        skip_target(&put);
    tide__calls_free(put.calls);
    tide_blob_close(&put.file);
    return err;
}

enum tide_err tide__peerstore_copy(struct tide_objects *store, const char *from, const char *to,
                                   struct tide_diag *diag)
{
    struct put put = {.blocks = (struct tide_peerstore *)store, .name = to, .from = from};
    struct tide_diag why = {{0}};
    struct tide_blob original = {0};
    enum tide_err err;

    TIDE_ASSERT(from != NULL);
    err = targets_find(&put, diag);
    if (err != TIDE_OK)
        return err;
    put.calls = tide__calls_new(put.count);
    err = put.calls == NULL ? TIDE_ERR_NO_MEMORY : replicate(&put, NULL, &why);
    tide__calls_free(put.calls);
    if (err == TIDE_OK) {
        skip_target(&put);
        return TIDE_OK;
    }
    /* If any node has the original, repair will bring it to the replicas. */
    if (err == TIDE_ERR_UNAVAILABLE &&
        store->kind->get(store, from, &original, NULL) == TIDE_ERR_NOT_FOUND)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "no ingester has %s", from);
    tide_blob_close(&original);
    return tide_diag_err(diag, err, "%s", why.text);
}

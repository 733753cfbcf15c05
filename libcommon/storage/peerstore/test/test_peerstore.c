/* The block store on the disks of several nodes, each of which is an RPC server of this process. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "blocks.pb-c.h"
#include "peerstore_private.h"
#include "support_port.h"
#include "support_view.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/waiter.h"
#include "tide/proto/proto.h"
#include "tide/raft/node.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* Shard 0 is on nodes 1 to 3. Node 4 is an ingester without a replica. */
#define REPLICAS 3
#define BLOCK "tenant/0/1-2-0-00.block"
#define BLOCK_BYTES 2500000u

static char dir[] = "/tmp/tide-remote-blocks-XXXXXX";
static struct tide_cluster_view *view;
static struct tide_cluster_node map_nodes[NODES_MAX];
static struct node {
    struct tide_rpc_server *rpc;
    struct tide_peerstore *blocks;
    uint16_t port;
} nodes[NODES_MAX + 1];
/* This store is that of a process that is not an ingester. */
static struct tide_peerstore *outside;
static struct tide_objects *store; /* Its store. */
static struct tide_buf content;

/* ---- A cluster ---- */

static const char *at(char path[600], uint32_t node, const char *name)
{
    snprintf(path, 600, "%s/%u/%s", dir, node, name);
    return path;
}

static void node_start(uint32_t number, uint64_t disk_free_bytes_min)
{
    struct node *node = &nodes[number];
    char folder[600], address[64];
    const struct tide_peerstore_options options = {.view = view,
                                                   .folder = at(folder, number, "blocks"),
                                                   .disk_free_bytes_min = disk_free_bytes_min};

    assert_int_equal(tide_peerstore_new(&options, &node->blocks, NULL), TIDE_OK);
    node->blocks->stall_ms = 300;
    tide_peerstore_node_set(node->blocks, number);
    assert_int_equal(tide_rpc_server_new(view->env, &node->rpc), TIDE_OK);
    assert_int_equal(tide_peerstore_serve(node->blocks, node->rpc), TIDE_OK);
    if (node->port == 0) {
        node->port = test_port_reserve();
        fake_view_address(view, number, node->port);
    }
    snprintf(address, sizeof(address), "127.0.0.1:%u", node->port);
    assert_int_equal(tide_rpc_server_start(node->rpc, address, NULL), TIDE_OK);
}

static void node_stop(uint32_t number)
{
    struct node *node = &nodes[number];

    tide_rpc_server_stop(node->rpc, 0);
    tide_peerstore_free(node->blocks);
    node->rpc = NULL;
    node->blocks = NULL;
}

static int start(void **state)
{
    struct tide_peerstore_options options = {.folder = NULL};

    (void)state;
    view = fake_view_new(1);
    view->map.nodes = map_nodes;
    view->map.node_count = NODES_MAX;
    view->map.shards[0].replica_count = REPLICAS;
    for (uint32_t i = 0; i < NODES_MAX; i++)
        map_nodes[i] = (struct tide_cluster_node){.id = i + 1};
    for (uint32_t i = 0; i < REPLICAS; i++)
        view->map.shards[0].replicas[i] =
            (struct tide_cluster_replica){.id = TIDE_RAFT_REPLICA(i + 1, i + 1)};
    for (uint32_t i = 1; i <= NODES_MAX; i++)
        node_start(i, 0);
    options.view = view;
    assert_int_equal(tide_peerstore_new(&options, &outside, NULL), TIDE_OK);
    outside->stall_ms = 300;
    store = tide_peerstore_objects(outside);
    return 0;
}

/* A node that takes calls and never responds before the test ends. */
static pthread_mutex_t held_lock = PTHREAD_MUTEX_INITIALIZER; /* Guards the following. */
static struct tide_rpc_call *held[256];
static uint32_t held_count;
static bool holds; /* False while the servers stop, which wait for all responses. */

static void hold(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    (void)context;
    (void)request;
    pthread_mutex_lock(&held_lock);
    if (holds && held_count < 256) {
        held[held_count++] = call;
        call = NULL;
    }
    pthread_mutex_unlock(&held_lock);
    if (call != NULL)
        tide_rpc_reply(call, TIDE_ERR_UNAVAILABLE, NULL, NULL);
}

static void hold_set(bool on)
{
    pthread_mutex_lock(&held_lock);
    holds = on;
    while (!on && held_count > 0)
        tide_rpc_reply(held[--held_count], TIDE_ERR_UNAVAILABLE, NULL, NULL);
    pthread_mutex_unlock(&held_lock);
}

static int stop(void **state)
{
    char command[64];

    (void)state;
    hold_set(false);
    for (uint32_t i = 1; i <= NODES_MAX; i++) {
        node_stop(i);
        nodes[i].port = 0;
    }
    tide_peerstore_free(outside);
    fake_view_free(view);
    snprintf(command, sizeof(command), "rm -rf %s/*", dir);
    return system(command);
}

static int make_all(void **state)
{
    char path[600];
    uint8_t *bytes = tide_buf_reserve(&content, BLOCK_BYTES);

    (void)state;
    if (mkdtemp(dir) == NULL || bytes == NULL)
        return -1;
    for (uint32_t i = 0; i < BLOCK_BYTES; i++)
        bytes[i] = (uint8_t)(i * 7 + i / 251);
    content.len = BLOCK_BYTES;
    snprintf(path, sizeof(path), "%s.source", dir);
    return tide_file_save(path, tide_buf_view(&content), NULL) == TIDE_OK ? 0 : -1;
}

static int remove_all(void **state)
{
    char command[96];

    (void)state;
    tide_buf_deinit(&content);
    snprintf(command, sizeof(command), "rm -rf %s %s.source", dir, dir);
    return system(command);
}

/* ---- Helpers ---- */

static enum tide_err put_in(struct tide_objects *objects, const char *name, struct tide_diag *diag)
{
    char source[256];

    snprintf(source, sizeof(source), "%s.source", dir);
    return tide_objects_put(objects, name, source, diag);
}

static bool is_on(uint32_t node, const char *name)
{
    struct tide_blob blob;

    if (tide_objects_get(tide_peerstore_local(nodes[node].blocks), name, &blob, NULL) != TIDE_OK)
        return false;
    assert_int_equal(blob.size, BLOCK_BYTES);
    tide_blob_close(&blob);
    return true;
}

static void expect_range(const struct tide_blob *blob, uint64_t offset, size_t len)
{
    struct tide_buf read = {0};
    struct tide_diag diag = {{0}};

    tide_buf_str(&read, "before");
    if (blob->read(blob->context, offset, len, &read, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    assert_int_equal(read.len, len + 6);
    assert_memory_equal(read.ptr + 6, content.ptr + offset, len);
    tide_buf_deinit(&read);
}

static bool count_object(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    uint64_t *count = context;

    (void)modified_ms;
    assert_int_equal(strncmp(name, "tenant/0/", 9), 0);
    assert_int_equal(size, BLOCK_BYTES);
    (*count)++;
    return true;
}

static uint64_t listed(void)
{
    uint64_t count = 0;

    assert_int_equal(tide_objects_list(store, "tenant/", count_object, &count, NULL), TIDE_OK);
    return count;
}

/* For puts that must reach all running nodes, however slow the machine is. */
static void be_patient(struct tide_peerstore *blocks)
{
    blocks->stall_ms = blocks->grace_ms = 120000;
}

/* ---- Tests ---- */

static void test_peerstore__are_on_all_replicas(void **state)
{
    struct tide_blob blob;
    char path[600];

    (void)state;
    be_patient(outside);
    be_patient(nodes[2].blocks);
    assert_int_equal(put_in(store, BLOCK, NULL), TIDE_OK);
    for (uint32_t i = 1; i <= NODES_MAX; i++)
        assert_int_equal(is_on(i, BLOCK), i <= REPLICAS);
    /* A leader puts its blocks, too: the first copy is its own. */
    assert_int_equal(put_in(tide_peerstore_objects(nodes[2].blocks), "tenant/0/b.block", NULL),
                     TIDE_OK);
    assert_true(is_on(1, "tenant/0/b.block") && is_on(2, "tenant/0/b.block") &&
                is_on(3, "tenant/0/b.block"));
    assert_int_equal(listed(), 2);
    /* No upload is left over. */
    assert_int_equal(rmdir(at(path, 1, "blocks/in progress")), 0);

    assert_int_equal(tide_objects_get(store, BLOCK, &blob, NULL), TIDE_OK);
    assert_int_equal(blob.size, BLOCK_BYTES);
    expect_range(&blob, 0, BLOCK_BYTES);
    expect_range(&blob, 1000001, 10);
    expect_range(&blob, BLOCK_BYTES, 0);
    assert_int_equal(blob.read(blob.context, BLOCK_BYTES - 1, 2, &(struct tide_buf){0}, NULL),
                     TIDE_ERR_CORRUPT);
    tide_blob_close(&blob);

    assert_int_equal(tide_objects_remove(store, BLOCK, NULL), TIDE_OK);
    assert_false(is_on(1, BLOCK) || is_on(2, BLOCK) || is_on(3, BLOCK));
    assert_int_equal(tide_objects_get(store, BLOCK, &blob, NULL), TIDE_ERR_NOT_FOUND);
    assert_int_equal(listed(), 1);
}

static void test_peerstore__decommissioned_nodes_do_not_count(void **state)
{
    (void)state;
    node_stop(2);
    node_stop(3);
    map_nodes[2].state = TIDE_NODE_REMOVED;
    assert_int_equal(put_in(store, "tenant/0/b.block", NULL), TIDE_ERR_UNAVAILABLE);
    map_nodes[1].state = TIDE_NODE_REMOVED;
    assert_int_equal(put_in(store, BLOCK, NULL), TIDE_OK);
    assert_true(is_on(1, BLOCK));
}

static void test_peerstore__most_replicas_are_enough(void **state)
{
    struct tide_diag diag = {{0}};
    struct tide_blob blob;

    (void)state;
    node_stop(3);
    assert_int_equal(put_in(store, BLOCK, NULL), TIDE_OK);
    assert_true(is_on(1, BLOCK) && is_on(2, BLOCK));
    assert_int_equal(tide_objects_get(store, BLOCK, &blob, NULL), TIDE_OK);
    expect_range(&blob, 0, 1000);
    /* The response comes from another node if the one that was used before is away. */
    node_stop(1);
    expect_range(&blob, 5, 1000);
    node_start(1, 0);
    node_stop(2);
    expect_range(&blob, 7, 1500000);
    tide_blob_close(&blob);
    /* It is unknown whether a node that is away has a block. */
    assert_int_equal(tide_objects_get(store, "tenant/0/none.block", &blob, &diag),
                     TIDE_ERR_UNAVAILABLE);
    diag.text[0] = '\0';
    assert_int_equal(put_in(store, "tenant/0/b.block", &diag), TIDE_ERR_UNAVAILABLE);
    assert_non_null(strstr(diag.text, "of 3 replicas"));
    assert_in_range(listed(), 1, 2);
    node_start(2, 0);
    node_start(3, 0);
}

static void test_peerstore__a_copy_needs_most_replicas_of_the_original(void **state)
{
    static const char copy[] = "tenant/7/a.block"; /* The map does not have this shard. */

    (void)state;
    be_patient(outside);
    be_patient(nodes[2].blocks);
    assert_int_equal(tide_objects_copy(store, BLOCK, copy, NULL), TIDE_ERR_NOT_FOUND);
    assert_int_equal(put_in(tide_peerstore_local(nodes[4].blocks), BLOCK, NULL), TIDE_OK);
    assert_int_equal(tide_objects_copy(store, BLOCK, copy, NULL), TIDE_ERR_UNAVAILABLE);
    assert_int_equal(put_in(tide_peerstore_local(nodes[1].blocks), BLOCK, NULL), TIDE_OK);
    assert_int_equal(tide_objects_copy(store, BLOCK, copy, NULL), TIDE_ERR_UNAVAILABLE);
    assert_int_equal(put_in(tide_peerstore_local(nodes[2].blocks), BLOCK, NULL), TIDE_OK);
    assert_int_equal(tide_objects_copy(tide_peerstore_objects(nodes[2].blocks), BLOCK, copy, NULL),
                     TIDE_OK);
    for (uint32_t i = 1; i <= NODES_MAX; i++)
        assert_int_equal(is_on(i, copy), i <= 2);
    assert_int_equal(put_in(store, BLOCK, NULL), TIDE_OK);
    assert_int_equal(tide_objects_copy(store, BLOCK, copy, NULL), TIDE_OK);
    assert_int_equal(tide_objects_remove(store, BLOCK, NULL), TIDE_OK);
    for (uint32_t i = 1; i <= NODES_MAX; i++)
        assert_int_equal(is_on(i, copy), i <= REPLICAS);
}

static void test_peerstore__a_former_replica_still_has_them(void **state)
{
    struct tide_blob blob;

    (void)state;
    assert_int_equal(put_in(tide_peerstore_local(nodes[4].blocks), BLOCK, NULL), TIDE_OK);
    assert_int_equal(tide_objects_get(store, BLOCK, &blob, NULL), TIDE_OK);
    expect_range(&blob, 0, 10);
    tide_blob_close(&blob);
}

static void hear(void *context, const char *name)
{
    assert_string_equal(name, BLOCK);
    atomic_fetch_add((atomic_uint *)context, 1);
}

/* Reads the first bytes, which are damaged on all nodes but the second. */
static bool is_sound(const struct tide_blob *blob)
{
    struct tide_buf read = {0};
    bool sound;

    assert_int_equal(blob->read(blob->context, 0, 100, &read, NULL), TIDE_OK);
    sound = memcmp(read.ptr, content.ptr, 100) == 0;
    tide_buf_deinit(&read);
    return sound;
}

/* Damages the first byte on a node. */
static void damage(uint32_t node)
{
    char path[600];
    FILE *file = fopen(at(path, node, "blocks/" BLOCK), "r+b");

    assert_non_null(file);
    assert_int_equal(fputc(content.ptr[0] ^ 1, file), content.ptr[0] ^ 1);
    fclose(file);
}

static void test_peerstore__a_damaged_copy_is_passed_over_and_told(void **state)
{
    static atomic_uint heard[NODES_MAX + 1]; /* Written by the nodes' threads. */
    uint32_t suspects = 0;
    struct tide_blob blob;
    uint64_t size = 0;

    (void)state;
    be_patient(outside);
    assert_int_equal(put_in(store, BLOCK, NULL), TIDE_OK);
    for (uint32_t i = 1; i <= REPLICAS; i++)
        tide_peerstore_suspect_handler_set(nodes[i].blocks, hear, &heard[i]);
    damage(1);
    damage(3);
    assert_int_equal(tide_objects_get(store, BLOCK, &blob, NULL), TIDE_OK);
    for (; !is_sound(&blob); suspects++)
        assert_true(blob.try_other_copy(blob.context, &size));
    assert_int_equal(heard[1] + heard[3], suspects);
    assert_int_equal(heard[2], 0);
    tide_blob_close(&blob);
    /* A node's own copy is damaged. */
    assert_int_equal(tide_objects_get(tide_peerstore_objects(nodes[1].blocks), BLOCK, &blob, NULL),
                     TIDE_OK);
    heard[1] = heard[3] = 0;
    for (suspects = 0; !is_sound(&blob); suspects++)
        assert_true(blob.try_other_copy(blob.context, &size));
    assert_int_equal(size, BLOCK_BYTES);
    assert_int_equal(heard[1], 1);
    assert_int_equal(heard[3], suspects - 1);
    /* When all copies are suspect, there is no other one. */
    while (blob.try_other_copy(blob.context, &size))
        assert_true(++suspects <= REPLICAS);
    tide_blob_close(&blob);
}

static void test_peerstore__a_full_disk_hinders_no_other(void **state)
{
    struct tide_diag diag = {{0}};

    (void)state;
    be_patient(outside);
    node_stop(1);
    node_start(1, UINT64_MAX / 2);
    assert_int_equal(put_in(store, BLOCK, NULL), TIDE_OK);
    assert_false(is_on(1, BLOCK));
    assert_true(is_on(2, BLOCK) && is_on(3, BLOCK));
    node_stop(2);
    node_start(2, UINT64_MAX / 2);
    assert_int_equal(put_in(store, "tenant/0/b.block", &diag), TIDE_ERR_UNAVAILABLE);
    assert_non_null(strstr(diag.text, "bytes are free"));
}

/* Replaces a node by a server that handles reads and writes in this way. */
static void replace(uint32_t number, void (*handle)(void *context, struct tide_rpc_call *call,
                                                    struct tide_buf *request))
{
    const struct tide_rpc_unary read = {
        .method = TIDE__PEERSTORE_READ, .handle = handle, .context = &nodes[number]};
    const struct tide_rpc_unary write = {.method = TIDE__PEERSTORE_WRITE, .handle = handle};
    char address[64];

    node_stop(number);
    assert_int_equal(tide_rpc_server_new(view->env, &nodes[number].rpc), TIDE_OK);
    assert_int_equal(tide_rpc_server_unary(nodes[number].rpc, &read), TIDE_OK);
    assert_int_equal(tide_rpc_server_unary(nodes[number].rpc, &write), TIDE_OK);
    snprintf(address, sizeof(address), "127.0.0.1:%u", nodes[number].port);
    assert_int_equal(tide_rpc_server_start(nodes[number].rpc, address, NULL), TIDE_OK);
}

/* Offsets of the pieces that came to forget(), in MiB and from 1, as decimal digits. */
static atomic_uint forgotten;

/* Loses the first piece before the second one comes, as a node does that has lost its power. */
static void forget(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    struct tide_arena *arena;
    enum tide_err err;
    const Blocks__Write *write =
        tide_proto_read_new(&blocks__write__descriptor, tide_buf_view(request), &arena, &err);

    (void)context;
    assert_non_null(write);
    atomic_store(&forgotten, atomic_load(&forgotten) * 10 + (unsigned)(write->offset >> 20) + 1);
    tide_rpc_reply(call, atomic_load(&forgotten) == 12 ? TIDE_ERR_NOT_FOUND : TIDE_OK, NULL, NULL);
    tide_arena_free(arena);
}

static void test_peerstore__a_node_that_lost_pieces_gets_them_again(void **state)
{
    (void)state;
    be_patient(outside);
    node_stop(2);
    replace(3, forget);
    assert_int_equal(put_in(store, BLOCK, NULL), TIDE_OK);
    assert_int_equal(atomic_load(&forgotten), 12123);
    node_start(2, 0);
}

/* Responds to a read with its part of the content, or with an error. */
static void respond(struct tide_rpc_call *call, struct tide_buf *request, enum tide_err status)
{
    Blocks__Range range = BLOCKS__RANGE__INIT;
    struct tide_buf response = {0};
    struct tide_arena *arena;
    enum tide_err err;
    const Blocks__Read *read =
        tide_proto_read_new(&blocks__read__descriptor, tide_buf_view(request), &arena, &err);

    assert_non_null(read);
    range.bytes = tide_proto_bytes((struct tide_slice){content.ptr + read->offset, read->len});
    range.crc = tide_crc32c(0, tide_proto_slice(range.bytes));
    range.size = content.len;
    tide_proto_write(&range, &response);
    tide_arena_free(arena);
    tide_rpc_reply(call, status, NULL, &response);
}

/* Rejects every other read, like a busy node that serves only the retry. */
static void reject_once(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    static atomic_uint reads;

    (void)context;
    respond(call, request, atomic_fetch_add(&reads, 1) % 2 == 0 ? TIDE_ERR_UNAVAILABLE : TIDE_OK);
}

static void test_peerstore__a_busy_node_is_asked_again_before_a_damaged_copy_is_read(void **state)
{
    struct tide_blob blob;
    uint64_t size;

    (void)state;
    be_patient(outside);
    assert_int_equal(put_in(store, BLOCK, NULL), TIDE_OK);
    damage(1);
    damage(3);
    replace(2, reject_once);
    assert_int_equal(tide_objects_get(store, BLOCK, &blob, NULL), TIDE_OK);
    while (!is_sound(&blob))
        assert_true(blob.try_other_copy(blob.context, &size));
    tide_blob_close(&blob);
}

static void *cancel_soon(void *context)
{
    sleep_ms(100);
    tide_objects_cancel(context);
    return NULL;
}

static void test_peerstore__a_node_that_hangs_is_not_waited_for(void **state)
{
    const int64_t begin_ms = tide_clock_mono_ms();
    struct tide_blob blob;
    pthread_t thread;

    (void)state;
    hold_set(true);
    replace(3, hold);
    assert_int_equal(put_in(store, BLOCK, NULL), TIDE_OK);
    assert_true(
        tide__peerstore_is_unreachable(outside, 3)); /* The next puts do not wait for it at all. */
    assert_int_equal(tide_objects_get(store, BLOCK, &blob, NULL), TIDE_OK);
    expect_range(&blob, 0, 10);
    tide_blob_close(&blob);
    assert_true(tide_clock_mono_ms() - begin_ms < 9000); /* A piece has ten seconds. */
    /* Stopping this process ends a put that waits. */
    replace(2, hold);
    assert_int_equal(pthread_create(&thread, NULL, cancel_soon, store), 0);
    assert_int_equal(put_in(store, "tenant/0/b.block", NULL), TIDE_ERR_CANCELED);
    pthread_join(thread, NULL);
    assert_int_equal(tide_objects_get(store, BLOCK, &blob, NULL), TIDE_ERR_CANCELED);
}

static void *_Atomic last_asked; /* Its struct node. */

static void respond_slowly(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    last_asked = context;
    tide_clock_sleep_ms(350);
    respond(call, request, TIDE_OK);
}

static void test_peerstore__after_a_slow_read_another_replica_is_asked(void **state)
{
    struct tide_blob blob;
    void *first;

    (void)state;
    for (uint32_t node = 1; node <= REPLICAS; node++)
        replace(node, respond_slowly);
    assert_int_equal(tide_objects_get(store, BLOCK, &blob, NULL), TIDE_OK);
    first = last_asked;
    expect_range(&blob, 0, 1);
    assert_ptr_not_equal(last_asked, first);
    tide_blob_close(&blob);
}

static void test_peerstore__a_read_ends_at_the_deadline_of_its_query(void **state)
{
    struct tide_buf out = {0};
    struct tide_waiter before;
    struct tide_blob blob;

    (void)state;
    assert_int_equal(put_in(store, BLOCK, NULL), TIDE_OK);
    assert_int_equal(tide_objects_get(store, BLOCK, &blob, NULL), TIDE_OK);
    assert_true(blob.remote);
    hold_set(true);
    for (uint32_t node = 1; node <= REPLICAS; node++)
        replace(node, hold);
    before = tide_waiter_set((struct tide_waiter){.deadline_mono_ms = tide_clock_mono_ms() + 50});
    assert_int_equal(blob.read(blob.context, 0, 10, &out, NULL), TIDE_ERR_TIMEOUT);
    tide_waiter_set(before);
    tide_buf_deinit(&out);
    tide_blob_close(&blob);
}

/* Sends a message as it is. Returns the error of the response. */
static enum tide_err say(const char *method, const void *message)
{
    struct tide_buf request = {0}, response = {0};
    enum tide_err err;

    tide_proto_write(message, &request);
    err = tide_rpc_call_wait(tide_cluster_view_channel(view, 1), method, &request, 10000, &response,
                             NULL);
    tide_buf_deinit(&response);
    return err;
}

static void test_peerstore__no_name_leads_out_of_the_folder(void **state)
{
    static const char *const names[] = {"",          "..",   "../blocks-mark",    "/etc/passwd",
                                        "a/../../b", "a//b", "in progress/upload"};

    (void)state;
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const ProtobufCBinaryData name = tide_proto_bytes(tide_slice_str(names[i]));
        Blocks__Read read = BLOCKS__READ__INIT;
        Blocks__Write write = BLOCKS__WRITE__INIT;
        Blocks__Remove removal = BLOCKS__REMOVE__INIT;
        Blocks__Copy copy = BLOCKS__COPY__INIT;
        int fd;
        uint64_t size;

        read.name = write.name = removal.name = name;
        write.piece = tide_proto_bytes(TIDE_SLICE("x"));
        write.size = 1;
        write.crc = tide_crc32c(0, TIDE_SLICE("x"));
        assert_int_equal(say(TIDE__PEERSTORE_READ, &read), TIDE_ERR_INVALID);
        assert_int_equal(say(TIDE__PEERSTORE_WRITE, &write), TIDE_ERR_INVALID);
        assert_int_equal(say(TIDE__PEERSTORE_REMOVE, &removal), TIDE_ERR_INVALID);
        copy.from = name;
        copy.to = tide_proto_bytes(TIDE_SLICE(BLOCK));
        assert_int_equal(say(TIDE__PEERSTORE_COPY, &copy), TIDE_ERR_INVALID);
        copy.from = copy.to;
        copy.to = name;
        assert_int_equal(say(TIDE__PEERSTORE_COPY, &copy), TIDE_ERR_INVALID);
        assert_int_equal(tide_peerstore_open(nodes[1].blocks, names[i], &fd, &size),
                         TIDE_ERR_INVALID);
    }
}

static void test_peerstore__pieces_must_fit(void **state)
{
    const uint32_t crc = tide_crc32c(0, TIDE_SLICE("piece"));
    const struct {
        uint64_t size, offset;
        uint32_t crc;
        enum tide_err err;
    } cases[] = {
        {4, 0, crc, TIDE_ERR_INVALID},  /* Longer than the block. */
        {10, 6, crc, TIDE_ERR_INVALID}, /* Behind its end. */
        {UINT64_MAX, UINT64_MAX - 2, crc, TIDE_ERR_INVALID},
        {10, 0, crc + 1, TIDE_ERR_CORRUPT}, /* A wrong checksum. */
        {5, 0, crc + 1, TIDE_ERR_CORRUPT},  /* That of the whole block. */
        {10, 5, crc, TIDE_ERR_NOT_FOUND},   /* The piece before it is missing. */
        {5, 0, crc, TIDE_OK},
        {5, 0, crc, TIDE_OK},          /* The response was lost. */
        {6, 0, crc, TIDE_ERR_INVALID}, /* Another block with the same name. */
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        Blocks__Write write = BLOCKS__WRITE__INIT;

        write.name = tide_proto_bytes(tide_slice_str(BLOCK));
        write.upload = 7;
        write.size = cases[i].size;
        write.offset = cases[i].offset;
        write.piece = tide_proto_bytes(TIDE_SLICE("piece"));
        write.crc = cases[i].crc;
        assert_int_equal(say(TIDE__PEERSTORE_WRITE, &write), cases[i].err);
    }
}

static void test_peerstore__lists_come_in_pages(void **state)
{
    char source[600], name[256], path[600];
    struct tide_objects *folder = tide_peerstore_local(nodes[1].blocks);
    uint64_t count = 0;

    (void)state;
    assert_int_equal(put_in(folder, "tenant/0/0", NULL), TIDE_OK);
    at(source, 1, "blocks/tenant/0/0");
    for (uint32_t i = 1; i < 20500; i++) {
        snprintf(name, sizeof(name), "blocks/tenant/0/%u", i * 7919 % 100003);
        assert_int_equal(link(source, at(path, 1, name)), 0);
    }
    assert_int_equal(listed(), 20500);
    assert_int_equal(tide_objects_list(store, "tenant/0/777", count_object, &count, NULL), TIDE_OK);
    assert_in_range(count, 1, 100);
}

static void test_peerstore__tells_a_busy_disk_from_a_stalled_one(void **state)
{
    struct tide_peerstore blocks = {.reads_lock = PTHREAD_MUTEX_INITIALIZER};
    struct tide__own_read oldest = {.start_ms = tide_clock_mono_ms() - 4000};

    (void)state;
    blocks.read_end_ms = oldest.start_ms;
    assert_int_equal(tide_peerstore_reads(&blocks), TIDE_PEERSTORE_READS_OK);
    tide_list_push_back(&blocks.reads, &oldest.node);
    assert_int_equal(tide_peerstore_reads(&blocks), TIDE_PEERSTORE_READS_SUSPECT);
    blocks.read_end_ms += 60000; /* Other reads keep ending, however long this test takes. */
    assert_int_equal(tide_peerstore_reads(&blocks), TIDE_PEERSTORE_READS_OK);
    oldest.start_ms -= 16000;
    assert_int_equal(tide_peerstore_reads(&blocks), TIDE_PEERSTORE_READS_STALLED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_peerstore__tells_a_busy_disk_from_a_stalled_one),
        cmocka_unit_test_setup_teardown(test_peerstore__are_on_all_replicas, start, stop),
        cmocka_unit_test_setup_teardown(test_peerstore__most_replicas_are_enough, start, stop),
        cmocka_unit_test_setup_teardown(test_peerstore__decommissioned_nodes_do_not_count, start,
                                        stop),
        cmocka_unit_test_setup_teardown(test_peerstore__a_copy_needs_most_replicas_of_the_original,
                                        start, stop),
        cmocka_unit_test_setup_teardown(test_peerstore__a_former_replica_still_has_them, start,
                                        stop),
        cmocka_unit_test_setup_teardown(test_peerstore__a_damaged_copy_is_passed_over_and_told,
                                        start, stop),
        cmocka_unit_test_setup_teardown(
            test_peerstore__a_busy_node_is_asked_again_before_a_damaged_copy_is_read, start, stop),
        cmocka_unit_test_setup_teardown(test_peerstore__a_full_disk_hinders_no_other, start, stop),
        cmocka_unit_test_setup_teardown(test_peerstore__a_node_that_hangs_is_not_waited_for, start,
                                        stop),
        cmocka_unit_test_setup_teardown(test_peerstore__a_read_ends_at_the_deadline_of_its_query,
                                        start, stop),
        cmocka_unit_test_setup_teardown(test_peerstore__a_node_that_lost_pieces_gets_them_again,
                                        start, stop),
        cmocka_unit_test_setup_teardown(test_peerstore__no_name_leads_out_of_the_folder, start,
                                        stop),
        cmocka_unit_test_setup_teardown(test_peerstore__after_a_slow_read_another_replica_is_asked,
                                        start, stop),
        cmocka_unit_test_setup_teardown(test_peerstore__pieces_must_fit, start, stop),
        cmocka_unit_test_setup_teardown(test_peerstore__lists_come_in_pages, start, stop),
    };

    return cmocka_run_group_tests(tests, make_all, remove_all);
}

/* Property: any bytes are a message or corrupt, and what was found valid can be used and written.
 * The first byte chooses which. */
#include "messages_private.h"

#include "tide/base/assert.h"
#include "tide/proto/proto.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void fuzz_order(const Cluster__Command *message)
{
    struct tide_cluster_command command;
    struct tide_buf out = {0};

    if (tide__command_read(message, &command))
        tide__command_write(&command, &out);
    TIDE_ASSERT(tide_buf_ok(&out) == TIDE_OK);
    tide_buf_deinit(&out);
}

static void fuzz_status(struct tide_slice bytes)
{
    struct tide_cluster_status status;

    if (tide__status_read(bytes, &status, NULL) != TIDE_OK)
        return;
    for (uint32_t i = 0; i < status.known->n_nodes; i++)
        (void)tide_report_find_shard(status.known->nodes[i]->report, TIDE_CLUSTER_CONTROL);
    tide_cluster_status_deinit(&status);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const ProtobufCMessageDescriptor *const types[] = {
        &cluster__command__descriptor, &cluster__join_request__descriptor,
        &cluster__hello__descriptor, &cluster__watch_response__descriptor,
        &cluster__report__descriptor};
    struct tide_slice bytes = {data + 1, size - 1};
    const size_t type = size == 0 ? 0 : data[0] % (sizeof(types) / sizeof(types[0]) + 1);
    struct tide_arena *arena;
    enum tide_err err;
    const void *message;

    if (size == 0)
        return 0;
    if (type == sizeof(types) / sizeof(types[0])) {
        fuzz_status(bytes);
        return 0;
    }
    message = tide_proto_read_new(types[type], bytes, &arena, &err);
    TIDE_ASSERT(message != NULL || err == TIDE_ERR_CORRUPT);
    if (message != NULL && type == 0)
        fuzz_order(message);
    else if (message != NULL && type == 1)
        (void)tide__join_valid(message);
    else if (message != NULL && type == 2)
        (void)tide__hello_valid(message);
    else if (message != NULL && type == 4)
        (void)!tide__report_check(message, NULL);
    tide_arena_free(arena);
    return 0;
}

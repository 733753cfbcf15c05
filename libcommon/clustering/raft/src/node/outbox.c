/* Sends messages to other nodes. All messages that the groups of a loop send to a node in one turn
 * form one frame. Messages that depend on an operation are held until it is durable. */
#include "node_private.h"

#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/memory_spill.h"
#include "tide/base/metrics.h"

/* Most messages that a loop holds. Only a stalled disk leads to more; these are dropped and
 * repeated. */
#define HELD_MAX 16384

TIDE_COUNTER(frames_total, "tide_raft_sent_frames_total", "",
             "Raft frames passed to the transport.");
TIDE_COUNTER(bytes_total, "tide_raft_sent_bytes_total", "",
             "Bytes of Raft frames passed to the transport.");
TIDE_COUNTER(messages_total, "tide_raft_sent_messages_total", "",
             "Raft messages passed to the transport.");

static struct tide__outbox *outbox_of(struct tide__loop *loop, uint32_t node)
{
    for (size_t i = 0; i < loop->outbox_count; i++)
        if (loop->outboxes[i].node == node)
            return &loop->outboxes[i];
    if (tide_mem_grow((void **)&loop->outboxes, &loop->outbox_capacity, loop->outbox_count + 1,
                      sizeof(*loop->outboxes)) != TIDE_OK)
        return NULL;
    loop->outboxes[loop->outbox_count] = (struct tide__outbox){.node = node};
    return &loop->outboxes[loop->outbox_count++];
}

static void send_frame(struct tide__loop *loop, struct tide__outbox *outbox)
{
    const struct tide_raft_transport *transport = &loop->node->options.transport;
    struct tide_buf bytes;
    uint32_t count = outbox->frame.count;

    if (count == 0 || tide__frame_end(&outbox->frame, &bytes) != TIDE_OK)
        return; /* Without memory the frame is dropped, as if the network had lost it. */
    tide_memory_spill_verify(); /* The followers can commit an entry without the leader's log. */
    tide_metric_add(&frames_total, 1);
    tide_metric_add(&bytes_total, (int64_t)bytes.len);
    tide_metric_add(&messages_total, count);
    transport->send(transport->context, outbox->node, &bytes);
    /* The transport has taken over the content, so this is normally empty. */
    tide_buf_deinit(&bytes);
}

static void enqueue(struct tide__loop *loop, uint32_t group, const struct tide__message *message)
{
    struct tide__outbox *outbox = outbox_of(loop, TIDE_RAFT_NODE_OF(message->to));
    uint32_t entry = 0;

    if (outbox == NULL)
        return;
    do {
        tide__frame_add(&outbox->frame, group, message, &entry);
        if (entry < message->entry_count || outbox->frame.bytes.len >= tide_knobs.raft_frame_bytes)
            send_frame(loop, outbox);
    } while (entry < message->entry_count);
}

static struct tide__held *held_new(uint32_t group, const struct tide__message *message,
                                   uint64_t after_seq)
{
    struct tide__held *held =
        tide_mem_new(sizeof(*held) + message->entry_count * sizeof(struct tide__entry));

    if (held == NULL)
        return NULL;
    held->group = group;
    held->after_seq = after_seq;
    held->message = *message;
    held->message.entries = (struct tide__entry *)(void *)(held + 1);
    for (uint32_t i = 0; i < message->entry_count; i++) {
        held->message.entries[i] = message->entries[i];
        tide__payload_ref(message->entries[i].payload);
    }
    if (message->snapshot != NULL)
        tide__snapshot_ref(message->snapshot);
    return held;
}

static void held_free(struct tide__held *held)
{
    for (uint32_t i = 0; i < held->message.entry_count; i++)
        tide__payload_unref(held->message.entries[i].payload);
    tide__snapshot_unref(held->message.snapshot);
    tide_mem_free(held);
}

void tide__outbox_send(struct tide__loop *loop, uint32_t group, const struct tide__message *message,
                       uint64_t after_seq)
{
    struct tide__held *held;

    if (loop->node->options.transport.send == NULL)
        return;
    /* Held messages go first, which keeps the order at no cost. */
    if (after_seq <= loop->durable_seq && loop->held == NULL) {
        enqueue(loop, group, message);
        return;
    }
    held = loop->held_count < HELD_MAX ? held_new(group, message, after_seq) : NULL;
    if (held == NULL)
        return;
    *loop->held_next = held;
    loop->held_next = &held->next;
    loop->held_count++;
}

void tide__outbox_flush(struct tide__loop *loop)
{
    struct tide__held **at = &loop->held;

    while (*at != NULL) {
        struct tide__held *held = *at;

        if (held->after_seq > loop->durable_seq) {
            at = &held->next;
            continue;
        }
        *at = held->next;
        loop->held_count--;
        enqueue(loop, held->group, &held->message);
        held_free(held);
    }
    loop->held_next = at;
    for (size_t i = 0; i < loop->outbox_count; i++)
        send_frame(loop, &loop->outboxes[i]);
}

void tide__outbox_drop_held(struct tide__loop *loop)
{
    while (loop->held != NULL) {
        struct tide__held *held = loop->held;

        loop->held = held->next;
        held_free(held);
    }
    loop->held_next = &loop->held;
    loop->held_count = 0;
}

void tide__outbox_deinit(struct tide__loop *loop)
{
    tide__outbox_drop_held(loop);
    for (size_t i = 0; i < loop->outbox_count; i++)
        tide_buf_deinit(&loop->outboxes[i].frame.bytes);
    tide_mem_free(loop->outboxes);
}

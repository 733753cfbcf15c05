/* Frames: messages of many groups from one node to another. Layout: docs/format/raft-frame.md.
 * Everything received is checked. */
#ifndef TIDE_RAFT_NODE_WIRE_PRIVATE_H
#define TIDE_RAFT_NODE_WIRE_PRIVATE_H

#include "group/group_private.h"

/* Largest frame that is accepted: room for the largest entry. */
#define TIDE__FRAME_BYTES_MAX ((size_t)128 << 20)

/* ---- Writing ---- */

struct tide__frame {
    struct tide_buf bytes;
    uint32_t count;
};

/* Adds a message with entries from *entry on, as many as fit, and moves *entry to the first that
 * did not. If some are left, or none fitted, the frame is full: continue with the next one. */
void tide__frame_add(struct tide__frame *frame, uint32_t group, const struct tide__message *message,
                     uint32_t *entry);
/* Gets the bytes of the frame and empties it. Errors: TIDE_ERR_NO_MEMORY, and its messages are
 * lost. */
TIDE_CHECK_RESULT enum tide_err tide__frame_end(struct tide__frame *frame, struct tide_buf *out);

/* ---- Reading ---- */

struct tide__received {
    uint32_t group;
    size_t bytes; /* Size of this message in the frame. */
    struct tide__message message;
    struct tide__received *next;
};

/* Reads all messages of a frame, in order. Takes over the content of bytes, in which large payloads
 * stay. Errors, with no messages: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__frame_read(struct tide_buf *bytes,
                                                 struct tide__received **out);
/* Frees one message. NULL is allowed. */
void tide__received_free(struct tide__received *received);

/* ---- Probes ---- */

/* A frame of its own kind, by which peers measure each other (health_private.h). */
struct tide__probe {
    uint64_t sent_ms;     /* By the monotonic clock of the sender. */
    uint64_t echo_ms;     /* sent_ms of the last probe from the receiver; 0: there was none. */
    uint32_t held_ms;     /* Time since that probe has arrived. */
    uint32_t local_ms;    /* Time of a pass through the threads and the disk of the sender. */
    uint32_t observed_ms; /* The response time of the receiver, as the sender observes it. */
    uint32_t quorum_ms;   /* The time within which most nodes respond to the sender. */
    bool is_unhealthy;    /* The sender has an active fault. */
};

/* Writes a probe into an empty buffer. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__probe_write(const struct tide__probe *probe,
                                                  struct tide_buf *out);
/* Reads a frame as a probe. Returns false if it is of another kind, or damaged. */
bool tide__probe_read(struct tide_slice frame, struct tide__probe *out);

#endif

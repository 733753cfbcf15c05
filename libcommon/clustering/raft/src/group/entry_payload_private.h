/* The payload of a log entry, shared by a group, the log writer and the application.
 * It is either a single piece (from another replica, from the log, or a configuration), or a batch
 * of proposals. A batch has two parts for each item, its length and its bytes, which stay in the
 * memory they were proposed in. Both forms are written to the log alike:
 * docs/format/raft-log.md. */
#ifndef TIDE_RAFT_GROUP_ENTRY_PAYLOAD_PRIVATE_H
#define TIDE_RAFT_GROUP_ENTRY_PAYLOAD_PRIVATE_H

#include "tide/base/slice.h"

#include <stdatomic.h>

/* One proposal. */
struct tide__item {
    struct tide_buf data;
    void *token;
};

struct tide__payload {
    atomic_uint_fast32_t refs;
    uint32_t item_count; /* 0 if the payload is a single piece. */
    uint32_t part_count;
    size_t bytes; /* Size of all parts. */
    struct tide_slice *parts;
    struct tide__item *items;
    struct tide_buf whole;
    struct tide__payload *in; /* The payload that has the bytes, if they are part of another one. */
};

/* Takes over the items, unless it fails. count >= 1. Returns NULL if there is no memory. */
struct tide__payload *tide__payload_of_items(struct tide__item *items, uint32_t count);
/* Takes over the content of whole, unless it fails. Returns NULL if there is no memory. */
struct tide__payload *tide__payload_of_buf(struct tide_buf *whole);
/* Creates a payload from a part of another one, and takes a reference to that. Returns NULL if
 * there is no memory. */
struct tide__payload *tide__payload_within(struct tide__payload *in, struct tide_slice bytes);
struct tide__payload *tide__payload_copy(struct tide_slice bytes);
struct tide__payload *tide__payload_ref(struct tide__payload *payload);
void tide__payload_unref(struct tide__payload *payload); /* NULL is allowed. */

/* Returns how many bytes a proposal of length len takes in an entry. */
size_t tide__payload_item_bytes(size_t len);
/* Checks that a command consists of complete items. All versions of Tidemark do the same check, and
 * all replicas have the same bytes, so all get the same result. *items can be passed to
 * tide__payload_next(); it is empty if the items are in payload->items. Errors:
 * TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__payload_open(const struct tide__payload *payload,
                                                   struct tide_reader *items);
/* Reads the next item. Returns TIDE_END after the last one. Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__payload_next(struct tide_reader *reader,
                                                   struct tide_slice *out);

#endif

/* Numbers equal entries: events that have happened several times within one tick of the sender's
 * clock. Those of one request cannot be retries of each other. Those of several requests are no
 * retries while the connection of the earlier one is open, because its sender has not given up on
 * it. */
#ifndef TIDE_DISTRIBUTOR_LOGS_REPEATS_PRIVATE_H
#define TIDE_DISTRIBUTOR_LOGS_REPEATS_PRIVATE_H

#include "distributor_private.h"

#include "tide/logmodel/entry.h"

/* The most that the pair TIDE_LOGS_EVENT_ID adds to the metadata of an entry. */
#define TIDE__LOGS_EVENT_ID_BYTES_MAX 19u

/* An entry in the list of its stream. */
struct tide__logs_event {
    struct tide__logs_event *next;
    struct tide_logs_entry entry;
    uint64_t id_hash; /* The id that its sender gave it has this hash. 0: it has none. */
    size_t position;  /* The number of equal entries before it. */
};

/* Sets the positions in a list, which must be 0. A retry gets the same ones.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__logs_number_repeats(struct tide__logs_event *first);

void tide__logs_seen_init(struct tide__logs_seen *seen);

/* The entries of one stream in one request. */
struct tide__logs_numbering {
    struct tide__logs_seen *seen;
    uint64_t stream_hash; /* It includes the tenant. */
    uint32_t connection;
    struct tide_buf *numbered; /* It gets what tide__logs_take_back() needs. */
};
/* Makes the positions in a list follow those of earlier requests. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__logs_continue_repeats(const struct tide__logs_numbering *numbering,
                            struct tide__logs_event *first);
void tide__logs_take_back(struct tide__logs_seen *seen, struct tide_slice numbered);

/* Appends the packed metadata of an entry with its event id: the hash, or else the position. */
void tide__logs_pack_event_id(const struct tide__logs_event *event, struct tide_buf *out);

#endif

/* The records of the log: docs/format/raft-log.md. Everything read from disk is checked. */
#ifndef TIDE_RAFT_LOG_RECORD_PRIVATE_H
#define TIDE_RAFT_LOG_RECORD_PRIVATE_H

#include "group/group_private.h"

/* First byte of a key. */
enum tide__key_kind {
    TIDE__KEY_CUT = 'C',    /* Deletes entries and marks. */
    TIDE__KEY_REMOVE = 'D', /* Deletes all data of a group. */
    TIDE__KEY_ENTRY = 'L',  /* A log entry. */
    TIDE__KEY_META = 'M',   /* Term and vote of a group. */
    TIDE__KEY_SNAPSHOT = 'S',
    /* An entry that begins a term or changes the configuration. */
    TIDE__KEY_MARK = 'T',
};

#define TIDE__KEY_BYTES_MAX 13
#define TIDE__ENTRY_HEAD_BYTES 13
#define TIDE__META_BYTES 28
#define TIDE__MARK_BYTES 13
#define TIDE__FORMAT_VERSION 1

/* Writes a key, and returns its length: 13 for entries, marks and cuts, which have an index, and 5
 * for the others. */
size_t tide__key_put(uint8_t out[TIDE__KEY_BYTES_MAX], enum tide__key_kind kind, uint32_t group,
                     uint64_t index);

struct tide__record {
    enum tide__key_kind kind;
    uint32_t group;
    uint64_t index; /* 0 if the key has none. */
    uint32_t value_bytes;
    struct tide_slice value; /* Empty for an entry, whose value is not among the records. */
};
/* Reads the next record of a batch, which *out borrows from. Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__record_get(struct tide_reader *reader,
                                                 struct tide__record *out);

/* Writes what precedes the payload in an entry's value. */
void tide__entry_head_put(uint8_t out[TIDE__ENTRY_HEAD_BYTES], struct tide_slice key,
                          const struct tide__entry *entry);
/* Checks and reads an entry. *payload borrows from value. Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__entry_get(struct tide_slice key, struct tide_slice value,
                                                uint64_t *term, enum tide__entry_type *type,
                                                struct tide_slice *payload);

void tide__mark_put(uint8_t out[TIDE__MARK_BYTES], struct tide_slice key, uint64_t term,
                    enum tide__entry_type type);
TIDE_CHECK_RESULT enum tide_err tide__mark_get(struct tide_slice key, struct tide_slice value,
                                               uint64_t *term, enum tide__entry_type *type);

struct tide__meta {
    uint64_t term;
    uint64_t vote;
    uint64_t replica; /* The replica that the record belongs to; 0 in logs from the time when each
                         group had a single replica. */
};
void tide__meta_put(uint8_t out[TIDE__META_BYTES], struct tide_slice key,
                    const struct tide__meta *meta);
TIDE_CHECK_RESULT enum tide_err tide__meta_get(struct tide_slice key, struct tide_slice value,
                                               struct tide__meta *out);

void tide__snapshot_put(struct tide_buf *out, struct tide_slice key,
                        const struct tide__snapshot *snapshot);
/* Reads a snapshot record. *out has one reference. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__snapshot_get(struct tide_slice key, struct tide_slice value,
                                                   struct tide__snapshot **out);

#endif

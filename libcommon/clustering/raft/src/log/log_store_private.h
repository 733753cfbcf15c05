/* Stores the Raft logs of all groups in one sequence of files, and knows where each entry is.
 * Layout: docs/format/raft-log.md. Threads: one writer at a time, and any number of readers. */
#ifndef TIDE_RAFT_LOG_LOG_STORE_PRIVATE_H
#define TIDE_RAFT_LOG_LOG_STORE_PRIVATE_H

#include "group/group_private.h"

struct tide__db;

/* Opens the logs in dir, and creates the folder if necessary. segment_list: see tide_raft_options.
 * Errors, with the reason in diag: TIDE_ERR_CORRUPT, TIDE_ERR_DISK_FULL, TIDE_ERR_IO;
 * TIDE_ERR_UNSUPPORTED, the files have another version; TIDE_ERR_BUSY, another process uses them.
 */
TIDE_CHECK_RESULT enum tide_err tide__db_open(const char *dir, const char *segment_list, bool sync,
                                              struct tide__db **out, struct tide_diag *diag);
void tide__db_close(struct tide__db *db); /* NULL is allowed. */

/* Makes the operations from first up to, but not including, end durable: all or none. After an
 * error it is unknown which, and the logs must be opened again. */
TIDE_CHECK_RESULT enum tide_err tide__db_write(struct tide__db *db, const struct tide__op *first,
                                               const struct tide__op *end, struct tide_diag *diag);

enum tide__load_depth {
    TIDE__LOAD_ALL,
    /* Only the term, the vote, the replica, the checkpoint and `first`. No entry is read, so this
     * also works for a group whose entries are damaged. */
    TIDE__LOAD_RECORDS,
};

/* Loads what is stored of a group. */
TIDE_CHECK_RESULT enum tide_err tide__db_load(struct tide__db *db, uint32_t group,
                                              enum tide__load_depth depth, struct tide__stored *out,
                                              struct tide_diag *diag);

/* Reads entries in order. */
struct tide__db_reader;
TIDE_CHECK_RESULT enum tide_err tide__db_reader_open(struct tide__db *db, uint32_t group,
                                                     uint64_t index, struct tide__db_reader **out);
void tide__db_reader_close(struct tide__db_reader *reader); /* NULL is allowed. */
/* Returns the index of the next entry. */
uint64_t tide__db_reader_index(const struct tide__db_reader *reader);
/* Reads the next entry. The caller owns out->payload. Returns TIDE_END if the log does not have it.
 * Errors: TIDE_ERR_CORRUPT, those of the file system. */
TIDE_CHECK_RESULT enum tide_err tide__db_reader_next(struct tide__db_reader *reader,
                                                     struct tide__entry *out,
                                                     struct tide_diag *diag);

/* Removes the oldest file if nothing in it is needed, or if more than half of all files is deleted
 * entries: then what is needed of it is written again. Called by the writer after each batch, so
 * that no request waits for it. Errors: like tide__db_write(). */
TIDE_CHECK_RESULT enum tide_err tide__db_clean(struct tide__db *db, struct tide_diag *diag);
/* Makes the next calls of tide__db_clean() remove all present files, however much of them is
 * needed. Called by the writer. */
void tide__db_purge(struct tide__db *db);
/* Returns whether tide__db_clean() may have more to do. Called by the writer. */
bool tide__db_needs_cleaning(const struct tide__db *db);
/* Returns the size of all files, including deleted entries. Called by the writer. */
uint64_t tide__db_bytes(const struct tide__db *db);

#endif

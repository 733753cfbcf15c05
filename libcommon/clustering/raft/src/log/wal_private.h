/* The log of a node: one database with one writer thread. Operations that arrive while a batch is
 * written form the next batch, so all groups share an fsync, and an idle log does not wait.
 * If a write fails, it is unknown what is durable. The log then fails all operations, closes the
 * database, and tries every second to open it again. This begins a new generation: operations of an
 * earlier generation never reach the database, and all groups must be opened again.
 *   open --> running --(write failed)--> broken --(opened again)--> running, generation + 1
 * Threads: any, but tide__wal_close() must come last. */
#ifndef TIDE_RAFT_LOG_WAL_PRIVATE_H
#define TIDE_RAFT_LOG_WAL_PRIVATE_H

#include "log_store_private.h"

struct tide__wal;

/* Called on the writer thread, except `done` for operations submitted after the stop. */
struct tide__wal_hooks {
    void *context;
    /* An operation has ended with the result op->err. Owns op. Called in the order of
     * submission. */
    void (*done)(void *context, struct tide__op *op);
    /* All operations of a batch have ended. */
    void (*flushed)(void *context);
    /* The current generation has ended. Every group must be closed, and opened again after
     * `recovered`. */
    void (*broken)(void *context, enum tide_err err);
    void (*recovered)(void *context);
};

struct tide__wal_options {
    const char *dir;
    const char *segment_list; /* See tide_raft_options. */
    bool sync;
    struct tide__wal_hooks hooks;
};

TIDE_CHECK_RESULT enum tide_err tide__wal_open(const struct tide__wal_options *options,
                                               struct tide__wal **out, struct tide_diag *diag);
/* Ends the writer thread. The current batch is completed; all other operations fail. */
void tide__wal_stop(struct tide__wal *wal);
/* Closes the log, after tide__wal_stop(). All readers must be closed. NULL is allowed. */
void tide__wal_close(struct tide__wal *wal);

/* Submits the operations from first to last, linked by next, and takes them over. */
void tide__wal_submit(struct tide__wal *wal, struct tide__op *first, struct tide__op *last);
/* Returns the number of the current generation. Operations carry it as their epoch. */
uint64_t tide__wal_generation(struct tide__wal *wal);
/* Ends a generation, as after a failed write. */
void tide__wal_fail(struct tide__wal *wal, uint64_t generation);

/* The latest writes, each with its sync. */
struct tide__wal_timing {
    uint64_t start_ms; /* When the newest one began, by tide_clock_mono_ms(). */
    bool is_writing;   /* It has not ended. */
    uint64_t last_ms;  /* Duration of the last one that has ended. */
    bool last_failed;  /* It had an I/O error. A full disk is none. */
};
struct tide__wal_timing tide__wal_timing(struct tide__wal *wal);
/* Requests a small write that only updates the timing. Does not wait for it. */
void tide__wal_probe(struct tide__wal *wal);

/* Implements tide_raft_purge(). Does not wait for it. */
void tide__wal_purge(struct tide__wal *wal);

/* Gets the free space on the log's disk. */
TIDE_CHECK_RESULT enum tide_err tide__wal_free_bytes(const struct tide__wal *wal, uint64_t *out);

/* Read from the log. Errors: also TIDE_ERR_UNAVAILABLE, generation has ended. */
TIDE_CHECK_RESULT enum tide_err tide__wal_load(struct tide__wal *wal, uint64_t generation,
                                               uint32_t group, enum tide__load_depth depth,
                                               struct tide__stored *out, struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide__wal_reader_open(struct tide__wal *wal, uint64_t generation,
                                                      uint32_t group, uint64_t index,
                                                      struct tide__db_reader **out);
void tide__wal_reader_close(struct tide__wal *wal, struct tide__db_reader *reader);

#endif

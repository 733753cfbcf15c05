/* The writer of a store: the one installation that may change it (docs/design/history.md).
 *
 * The time of one writer is an epoch. The first one is 0, and each takeover begins a higher one. A
 * writer record says whose an epoch is. Its name has all that matters, so a store needs no
 * conditional writes: whoever lists the records finds the same highest one. Threads: any. */
#ifndef TIDE_MANIFEST_WRITERS_H
#define TIDE_MANIFEST_WRITERS_H

#include "tide/manifest/manifest.h"

#define TIDE_WRITER_PREFIX "store/writers/"
/* The id in the record of a store that its writer has handed over. No installation has it. */
#define TIDE_WRITER_NONE UINT64_C(0)
/* Likewise for a store that was repaired. Its last writer, if it runs, has lost it. */
#define TIDE_WRITER_REPAIR UINT64_MAX
/* A running writer writes a manifest of each shard at least this often. */
#define TIDE_WRITER_HEARTBEAT_MS INT64_C(600000)

struct tide_writer_record {
    bool exists; /* False: the store is new, or it is of format level 8. The rest is 0. */
    uint32_t epoch;
    uint64_t id;
};

#define TIDE_WRITER_NAME_BYTES 48u
#define TIDE_WRITER_TEXT_BYTES_MAX 400u
/* Writes the name of a record's object, and returns `out`. */
const char *tide_writer_record_name(struct tide_writer_record record,
                                    char out[TIDE_WRITER_NAME_BYTES]);
/* Gets the record with the highest epoch, and among those the highest id. Errors with diag: those
 * of the store. */
TIDE_CHECK_RESULT enum tide_err tide_writer_record_find(struct tide_objects *store,
                                                        struct tide_writer_record *out,
                                                        struct tide_diag *diag);
/* Stores a record through the file temp_path. For people, its content names this machine and this
 * program. Errors with diag: those of files and of the store. */
TIDE_CHECK_RESULT enum tide_err tide_writer_record_put(struct tide_objects *store,
                                                       struct tide_writer_record record,
                                                       const char *temp_path,
                                                       struct tide_diag *diag);

/* What an operator has to know before a takeover. */
struct tide_writer_status {
    struct tide_writer_record record;
    uint32_t epoch;      /* The highest one of all records and manifests. */
    int64_t active_ms;   /* When the newest manifest was stored, by the store's clock. 0: never. */
    bool may_be_running; /* The store has a writer, which was active lately. */
};
/* Errors with diag: those of the store. */
TIDE_CHECK_RESULT enum tide_err tide_writer_status_read(struct tide_objects *store,
                                                        struct tide_writer_status *out,
                                                        struct tide_diag *diag);

#endif

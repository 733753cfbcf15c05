/* Stores successive versions of a large file without writing again what they have in common.
 *
 * The content of a *fragmented file* is cut into *fragments*. Each is a compressed file of its own,
 * named after a hash of its bytes, and all fragmented files of a directory share them. The path of
 * the file itself has the *root*, a list of its fragments. Readers get the content, whether a file
 * is fragmented or plain. docs/design/checkpoints.md has the invariants, and
 * docs/format/checkpoint.md the layout.
 *
 * Paths have a '/', and at most PATH_MAX bytes. All errors come with diag, and those of
 * tide/base/file.h are possible everywhere.
 *
 * Threads: in each directory, one at a time saves or sweeps. Readers may run beside that one. */
#ifndef TIDE_FRAGMENTS_FRAGMENTS_H
#define TIDE_FRAGMENTS_FRAGMENTS_H

#include "tide/base/file.h"

/* The range of the mean size of fragments. A fragment has at most three times the mean. */
#define TIDE_FRAGMENT_MEAN_BYTES_MIN ((size_t)1 << 10)
#define TIDE_FRAGMENT_MEAN_BYTES_MAX ((size_t)1 << 20)
/* Saving holds up to about this much memory. */
#define TIDE_FRAGMENTS_MEMORY_BYTES (16 * TIDE_FRAGMENT_MEAN_BYTES_MAX)

/* ---- Saving ---- */

/* Adds the content of a file to writer, which it neither commits nor aborts. The content must begin
 * with a magic of eight bytes other than "TIDEFRAG". */
typedef enum tide_err (*tide_fragments_content)(void *context, struct tide_file_writer *writer,
                                                struct tide_diag *diag);

struct tide_fragments_saved {
    uint64_t bytes;         /* The size of the content. */
    uint64_t reused_bytes;  /* The part of it that was in fragments already. */
    uint64_t written_bytes; /* The size of all new files. */
    uint32_t crc;           /* The CRC-32C of the content. */
};

/* Replaces a file atomically and durably. Content of less than three times mean_bytes becomes a
 * plain file.
 *
 * mean_bytes  The mean size of the first fragments; it is moved into the range above. Later ones
 *             are larger, so that a large file does not have too many.
 *
 * A failure removes the new fragments again, unless a file is at path then. */
TIDE_CHECK_RESULT enum tide_err tide_fragments_save(const char *path, size_t mean_bytes,
                                                    tide_fragments_content content, void *context,
                                                    struct tide_fragments_saved *out,
                                                    struct tide_diag *diag);

/* Removes all fragments that neither one file nor an open reader needs. No other fragmented file of
 * the directory may be opened from the start of the call on.
 *
 * dir          Ends with '/', and is spelled as in the paths of the readers.
 * name         The file in dir that stays readable. NULL: all fragments are removed, and open
 *              readers fail.
 * is_complete  Set to false if fragments have stayed only for a reader. Sweep again later then.
 *
 * If the file cannot be opened, nothing is removed. */
TIDE_CHECK_RESULT enum tide_err tide_fragments_sweep(const char *dir, const char *name,
                                                     bool *is_complete, struct tide_diag *diag);

/* ---- Reading in parts ---- */

/* Reads the content that a file had when it was opened, even if the file is removed afterwards.
 * Threads: one at a time for each reader. */
struct tide_fragment_reader;

/* Errors: TIDE_ERR_CORRUPT; TIDE_ERR_NEWER, the root is intact but has an unknown version. */
TIDE_CHECK_RESULT enum tide_err tide_fragment_reader_open(const char *path,
                                                          struct tide_fragment_reader **out,
                                                          struct tide_diag *diag);
/* Creates a reader for the first `bytes` of a plain file. It owns fd, and closes it after a failure
 * too. name is for messages. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_fragment_reader_adopt(int fd, uint64_t bytes, const char *name,
                                                           struct tide_fragment_reader **out);
/* Returns the size of the content. */
uint64_t tide_fragment_reader_bytes(const struct tide_fragment_reader *reader);
/* Copies len bytes of the content from offset on, all of which must be within its size.
 * Errors: TIDE_ERR_CORRUPT, a file is damaged, too short or unreadable, or a fragment is missing.
 */
TIDE_CHECK_RESULT enum tide_err tide_fragment_reader_read(struct tide_fragment_reader *reader,
                                                          uint64_t offset, uint8_t *to, size_t len,
                                                          struct tide_diag *diag);
/* NULL is allowed. */
void tide_fragment_reader_close(struct tide_fragment_reader *reader);

/* ---- Reading as a whole ---- */

struct tide_fragments_load {
    uint64_t bytes; /* The size that the content must have. */
    uint32_t crc;   /* Its CRC-32C. */
    /* Whether fragments are joined in a temporary file instead of on the heap. The heap is also
     * used if that file cannot be written. Its name is the path followed by "-joined". */
    bool prefers_disk;
    bool must_be_plain; /* Whether a root counts as damage, as in a file from another node. */
};

/* The whole content of a file. */
struct tide_fragments_view {
    struct tide_slice bytes;
    bool is_mapped; /* For tide_fragments_unload(). */
};

/* Verifies the content of a file, and makes it available in one piece. A plain file is mapped. A
 * read that fails with EIO is repeated for some seconds. Errors: those of a reader;
 * TIDE_ERR_CORRUPT, the size or the checksum differs. */
TIDE_CHECK_RESULT enum tide_err tide_fragments_load(const char *path,
                                                    const struct tide_fragments_load *load,
                                                    struct tide_fragments_view *out,
                                                    struct tide_diag *diag);
void tide_fragments_unload(struct tide_fragments_view *view);

#endif

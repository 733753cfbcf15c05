/* What the files of this library share. */
#ifndef TIDE_FRAGMENTS_FRAGMENTS_PRIVATE_H
#define TIDE_FRAGMENTS_FRAGMENTS_PRIVATE_H

#include "tide/fragments/fragments.h"

#include "tide/base/list.h"
#include "tide/codec/column_frames.h"

#define TIDE__FRAGMENT_PREFIX "fragment-"
#define TIDE__FRAGMENT_NAME_FORMAT TIDE__FRAGMENT_PREFIX "%016llx"
#define TIDE__FRAGMENT_MAX_OF_MEAN 3u
#define TIDE__FRAGMENT_BYTES_MAX (TIDE__FRAGMENT_MAX_OF_MEAN * TIDE_FRAGMENT_MEAN_BYTES_MAX)
/* PATH_MAX, and room for the name of a fragment. */
#define TIDE__FRAGMENT_PATH_BYTES (4096 + 32)

#define TIDE__ROOT_MAGIC "TIDEFRAG"
#define TIDE__ROOT_VERSION 1u

/* An entry of a root. */
struct tide__fragment {
    uint64_t id;
    uint64_t offset; /* Its first byte is here in the content. */
    uint32_t bytes;
    uint32_t crc;
};

/* ---- fragment_file.c ---- */

/* Returns the length of the directory in a path, with its last '/'. */
size_t tide__fragment_dir_len(const char *path);
/* Writes the path of a fragment in the directory of the file `beside`. */
void tide__fragment_path(const char *beside, uint64_t id, char out[TIDE__FRAGMENT_PATH_BYTES]);

/* Reads exactly len bytes, and repeats a read after EIO up to `retries` times. Errors:
 * TIDE_ERR_CORRUPT, the file ends before, or a sector is unreadable. */
TIDE_CHECK_RESULT enum tide_err tide__fragment_pread(int fd, const char *path, uint64_t offset,
                                                     uint8_t *to, size_t len, unsigned retries,
                                                     struct tide_diag *diag);

/* Reads and decompresses a fragment. *out is valid until the next use of `frames`, which is zeroed
 * before the first. Errors: TIDE_ERR_NOT_FOUND; TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__fragment_read(const char *path, unsigned retries,
                                                    struct tide_frame_reader *frames,
                                                    struct tide_slice *out, struct tide_diag *diag);

/* Asks the system to drop a fragment from the page cache, so that the next read is from the disk.
 */
void tide__fragment_uncache(const char *path);

/* Compresses bytes into a new fragment, which has its name only once its data is durable. The
 * caller syncs the directory. frames->out has the bytes of the file afterwards. */
TIDE_CHECK_RESULT enum tide_err tide__fragment_write(const char *path, struct tide_slice bytes,
                                                     struct tide_frame_writer *frames,
                                                     struct tide_diag *diag);

/* ---- reader.c ---- */

struct tide_fragment_reader {
    char *path;
    uint64_t bytes;
    unsigned retries; /* A read is repeated so often after EIO. */
    int fd;           /* A plain file is open here; -1 for a fragmented one. */

    /* These do not change while the reader is in the list of open readers. */
    struct tide__fragment *fragments;
    size_t count;
    struct tide_list_node node;
    bool is_listed;

    struct tide_frame_reader frames;
    size_t current;                  /* The number of the fragment that was read last. */
    struct tide_slice current_bytes; /* Its bytes, in `frames`; empty if there is none. */
};

TIDE_CHECK_RESULT enum tide_err tide__fragment_reader_open(const char *path, unsigned retries,
                                                           struct tide_fragment_reader **out,
                                                           struct tide_diag *diag);
/* Appends the ids, as uint64_t, of the fragments that open readers in a directory need. */
void tide__fragments_being_read(const char *dir, struct tide_buf *ids);

#endif

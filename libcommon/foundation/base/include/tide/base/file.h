/* Files: reading, atomic durable writing, memory mapping, directory locks, free space. Paths are
 * NUL-terminated. */
#ifndef TIDE_BASE_FILE_H
#define TIDE_BASE_FILE_H

#include "tide/base/slice.h"

/* On failure these functions put the path and the system's reason into diag. Errors:
 * TIDE_ERR_NOT_FOUND, TIDE_ERR_DISK_FULL (ENOSPC, EDQUOT), TIDE_ERR_TOO_LARGE, TIDE_ERR_NO_MEMORY,
 * TIDE_ERR_IO. */

/* Translates the errno of a failed system call into an error code, and puts "cannot WHAT PATH:
 * reason" into diag. */
enum tide_err tide_file_failure(struct tide_diag *diag, const char *what, const char *path,
                                int error);

/* Appends the whole file to out. Fails with TIDE_ERR_TOO_LARGE if the file has more than bytes_max
 * bytes. */
TIDE_CHECK_RESULT enum tide_err tide_file_read(const char *path, size_t bytes_max,
                                               struct tide_buf *out, struct tide_diag *diag);
/* Creates a directory and its missing parents, with mode 0750. */
TIDE_CHECK_RESULT enum tide_err tide_file_mkdirs(const char *path, struct tide_diag *diag);
/* Syncs a directory, which makes the names in it durable. */
TIDE_CHECK_RESULT enum tide_err tide_file_sync_dir(const char *path, struct tide_diag *diag);
/* Syncs an open file; path names it in diag. */
TIDE_CHECK_RESULT enum tide_err tide_file_sync(int fd, const char *path, struct tide_diag *diag);
/* Starts writing a range of an open file to the disk, and waits for the MiB before it. Writing a
 * large file this way leaves few dirty pages for its final fsync, which would otherwise delay the
 * syncs of other files. It does not make anything durable. After an error, which a later sync may
 * not report again, the file is damaged. */
TIDE_CHECK_RESULT enum tide_err tide_file_write_back(int fd, const char *path, uint64_t offset,
                                                     uint64_t len, struct tide_diag *diag);
#define TIDE_FILE_AHEAD_BYTES ((uint64_t)1 << 20)
/* Renames a file or directory, and replaces an existing one of the new name. The caller syncs the
 * directory. */
TIDE_CHECK_RESULT enum tide_err tide_file_rename(const char *from, const char *to,
                                                 struct tide_diag *diag);
/* Gets the number of bytes that an unprivileged process can still write to the file system of
 * path. */
TIDE_CHECK_RESULT enum tide_err tide_file_free_bytes(const char *path, uint64_t *out,
                                                     struct tide_diag *diag);
/* Does the same, and also gets the size of the file system. */
TIDE_CHECK_RESULT enum tide_err tide_file_disk_bytes(const char *path, uint64_t *size,
                                                     uint64_t *free, struct tide_diag *diag);

/* Replaces a file atomically. Bytes go to "path.tmp", through a buffer of 1 MiB.
 * tide_file_writer_commit() syncs that file, renames it to path and syncs the directory;
 * tide_file_writer_abort() deletes it. Either one frees the writer, also when it fails. */
struct tide_file_writer;
TIDE_CHECK_RESULT enum tide_err
tide_file_writer_begin(const char *path, struct tide_file_writer **out, struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide_file_writer_add(struct tide_file_writer *writer,
                                                     struct tide_slice bytes,
                                                     struct tide_diag *diag);
uint64_t tide_file_writer_bytes(const struct tide_file_writer *writer);
/* Returns the CRC-32C of all bytes added so far. */
uint32_t tide_file_writer_crc(const struct tide_file_writer *writer);
TIDE_CHECK_RESULT enum tide_err tide_file_writer_commit(struct tide_file_writer *writer,
                                                        struct tide_diag *diag);
/* Does the same without the syncs, for a file that is not needed after a crash. */
TIDE_CHECK_RESULT enum tide_err tide_file_writer_rename(struct tide_file_writer *writer,
                                                        struct tide_diag *diag);
/* Deletes the temporary file. NULL is allowed. */
void tide_file_writer_abort(struct tide_file_writer *writer);
/* Replaces a file atomically with the given bytes. */
TIDE_CHECK_RESULT enum tide_err tide_file_save(const char *path, struct tide_slice bytes,
                                               struct tide_diag *diag);

/* Appends the line "crc32c XXXXXXXX" with the checksum of text to it, then saves it like
 * tide_file_save(). For small text files that people may read. Reports an earlier failure of the
 * buffer as TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_file_save_checksummed(const char *path, struct tide_buf *text,
                                                           struct tide_diag *diag);
/* Reads such a file into an empty buffer, without its last line. A NUL follows the content and is
 * not counted in out->len. Further error: TIDE_ERR_CORRUPT, the checksum is missing or wrong. */
TIDE_CHECK_RESULT enum tide_err tide_file_read_checksummed(const char *path, size_t bytes_max,
                                                           struct tide_buf *out,
                                                           struct tide_diag *diag);

/* A whole file, mapped read-only. */
struct tide_file_map {
    struct tide_slice bytes;
};
TIDE_CHECK_RESULT enum tide_err tide_file_map(const char *path, struct tide_file_map *out,
                                              struct tide_diag *diag);
void tide_file_unmap(struct tide_file_map *map);

/* Takes the lock file ("LOCK") of a directory for this process. *out is the descriptor for
 * tide_file_unlock(). Errors: TIDE_ERR_BUSY if another process holds it; diag has its process
 * id. */
TIDE_CHECK_RESULT enum tide_err tide_file_lock(const char *dir, int *out, struct tide_diag *diag);
void tide_file_unlock(int lock);

/* Makes the nth open, write, sync or rename from now on fail, counted from 1; 0 switches this off.
 * For tests, like tide_test_mem_fail_nth() in mem.h. */
void tide_test_file_fail_nth(int nth);
/* Returns whether the requested failure has happened, and switches it off. */
bool tide_test_file_fired(void);

#endif

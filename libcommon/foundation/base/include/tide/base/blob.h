/* Immutable bytes that are read in ranges: a local file or an object in a store. */
#ifndef TIDE_BASE_BLOB_H
#define TIDE_BASE_BLOB_H

#include "tide/base/slice.h"

/* Any number of threads may read at once. */
struct tide_blob {
    void *context;
    uint64_t size;
    /* Appends exactly len bytes, starting at offset, to out. Returns the error of the file system
     * or of the object store; diag names the file or object. */
    enum tide_err (*read)(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                          struct tide_diag *diag);
    /* Reports that the bytes read are corrupt. Returns whether there is another replica; if so,
     * further reads use it, and *size is set to its size. May be NULL if there is only one. */
    bool (*try_other_copy)(void *context, uint64_t *size);
    /* Returns whether the file was deleted, so that closing it frees disk space. May be NULL: it is
     * not a local file. */
    bool (*is_deleted)(void *context);
    void (*close)(void *context); /* May be NULL. */
    const char *name; /* Named in errors about the content; borrowed until close. May be NULL. */
    bool remote;      /* Reads use the network: prefer a few large, parallel ones. */
    /* If above 0, each read is widened to multiples of this, so a reader may as well ask for
     * these bytes. */
    uint32_t alignment;
};

/* Opens a local file. It stays readable after it has been unlinked. Errors: TIDE_ERR_NOT_FOUND,
 * TIDE_ERR_IO, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_blob_open_file(const char *path, struct tide_blob *out,
                                                    struct tide_diag *diag);
/* Like tide_blob_open_file(), for callers that open an unbounded number of files. Such blobs hold
 * at most a quarter of the process's file descriptor limit. Further ones are opened for each read,
 * which fails with TIDE_ERR_NOT_FOUND if the file has been unlinked or replaced. */
TIDE_CHECK_RESULT enum tide_err tide_blob_open_bounded(const char *path, struct tide_blob *out,
                                                       struct tide_diag *diag);
static inline void tide_blob_close(struct tide_blob *blob)
{
    if (blob->close != NULL)
        blob->close(blob->context);
    blob->close = NULL;
}

#endif

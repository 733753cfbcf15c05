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
    /* Tells that what was read is damaged. Returns whether there is another copy: then the next
     * reads are from that one, whose size *size becomes. May be NULL: there is only one. */
    bool (*doubt)(void *context, uint64_t *size);
    /* Returns whether the file was deleted, so that closing it frees disk space. May be NULL: it is
     * not a local file. */
    bool (*gone)(void *context);
    void (*close)(void *context); /* May be NULL. */
    const char *name; /* Named in errors about the content; borrowed until close. May be NULL. */
    bool remote;      /* Reads wait for a network, so few large ones in parallel are fastest. */
};

/* Opens a local file. It stays readable after it has been unlinked. Errors: TIDE_ERR_NOT_FOUND,
 * TIDE_ERR_IO, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_blob_open_file(const char *path, struct tide_blob *out,
                                                    struct tide_diag *diag);
/* Does the same for files of which any number may be open. Together they keep at most a quarter of
 * the descriptors that the process may have. Further ones are opened for each read, which fails
 * with TIDE_ERR_NOT_FOUND if the file has been unlinked or replaced. */
TIDE_CHECK_RESULT enum tide_err tide_blob_open_bounded(const char *path, struct tide_blob *out,
                                                       struct tide_diag *diag);
static inline void tide_blob_close(struct tide_blob *blob)
{
    if (blob->close != NULL)
        blob->close(blob->context);
    blob->close = NULL;
}

#endif

/* The interface of object store backends. A store is a structure that begins with a struct
 * tide_objects, which points to the functions of its backend. Users call the functions of object.h,
 * and need not know the backend. */
#ifndef TIDE_OBJECT_BACKEND_H
#define TIDE_OBJECT_BACKEND_H

#include "tide/object/object.h"

/* The functions of a backend. Each does what the function of the same name in object.h describes.
 * Names have already been checked; a prefix is the beginning of some valid name. */
struct tide_objects_backend {
    enum tide_err (*put)(struct tide_objects *objects, const char *name, const char *path,
                         struct tide_diag *diag);
    enum tide_err (*copy)(struct tide_objects *objects, const char *from, const char *to,
                          struct tide_diag *diag);
    enum tide_err (*get)(struct tide_objects *objects, const char *name, struct tide_blob *out,
                         struct tide_diag *diag);
    enum tide_err (*remove)(struct tide_objects *objects, const char *name, struct tide_diag *diag);
    enum tide_err (*list)(struct tide_objects *objects, const char *prefix, tide_objects_sink sink,
                          void *context, struct tide_diag *diag);
    void (*cancel)(struct tide_objects *objects); /* NULL if no function takes long. */
    void (*close)(struct tide_objects *objects);
    bool (*exist)(struct tide_objects *objects); /* NULL if the store always has an address. */
    bool (*own)(struct tide_objects *objects);   /* NULL if the store never is the cluster's own. */
    bool (*remote)(struct tide_objects *objects); /* NULL if the store is local. */
    /* NULL if the size does not help. */
    enum tide_err (*get_sized)(struct tide_objects *objects, const char *name, uint64_t size,
                               struct tide_blob *out, struct tide_diag *diag);
    /* Only for the store of a cluster: appends a range of a block of the bucket, which has this
     * size, from the disk cache of another process. */
    enum tide_err (*read_cached)(struct tide_objects *objects, const char *name, uint64_t size,
                                 uint64_t offset, size_t len, struct tide_buf *out);
};

/* Calls get_sized of a store if it has that, or else get. */
enum tide_err tide_objects_backend_get(struct tide_objects *objects, const char *name,
                                       uint64_t size, struct tide_blob *out,
                                       struct tide_diag *diag);

/* First member of each backend's own structure. */
struct tide_objects {
    const struct tide_objects_backend *kind;
};

/* Returns whether a name follows the rules in object.h. */
bool tide_object_name_ok(const char *name);
/* Copy a received text. The first returns false if it is longer than a name or contains a NUL, the
 * second also if it is not a valid name. */
bool tide_object_prefix_copy(struct tide_slice bytes, char out[TIDE_OBJECT_NAME_BYTES_MAX + 1]);
bool tide_object_name_copy(struct tide_slice bytes, char out[TIDE_OBJECT_NAME_BYTES_MAX + 1]);

/* A folder store keeps unfinished files in this folder inside it. No object can have this name.
 * When the store is opened, files there that have not changed for a day are deleted. */
#define TIDE_OBJECT_UNFINISHED "in progress"

#endif

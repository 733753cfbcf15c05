/* Object stores, where immutable blocks are kept. An object has a name, is written once as a whole,
 * and is read in ranges. A store is a local folder, or a bucket: of S3 or a compatible server, of
 * Azure Blob Storage, or of Google Cloud Storage. */
#ifndef TIDE_OBJECT_OBJECT_H
#define TIDE_OBJECT_OBJECT_H

#include "tide/base/blob.h"

/* Names have 1 to 400 bytes and consist of components, separated by '/'. A component has 1 to 255
 * bytes of printable ASCII without blanks, and is neither "." nor "..". A name must not be the
 * folder of another one ("a" and "a/b"), because a folder cannot hold both. All functions return
 * TIDE_ERR_INVALID for other names. */
#define TIDE_OBJECT_NAME_BYTES_MAX 400u
#define TIDE_OBJECT_COMPONENT_BYTES_MAX 255u
/* Room for the path of a folder store, with its NUL. */
#define TIDE_OBJECT_PATH_BYTES 4096u

struct tide_objects; /* An open store. Threads: any number may use it at once; only one may close
                        it. */

/* Options of a store. All are copied. NULL or 0 means the default given below. A folder needs only
 * url. Those from endpoint to path_style apply to S3 only; the other services take theirs from the
 * environment (docs/reference/object-stores.md). */
struct tide_objects_options {
    /* Path of a folder, or "s3://BUCKET", "azure://ACCOUNT/CONTAINER" or "gs://BUCKET", which
     * "/PREFIX" may follow. */
    const char *url;
    /* "https://HOST[:PORT]". Default: AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, or Amazon's server for
     * the region. */
    const char *endpoint;
    /* Default: AWS_REGION, AWS_DEFAULT_REGION or "us-east-1". */
    const char *region;
    /* Default: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. AWS_SESSION_TOKEN is used only with
     * that access key. Without any key, the role of the pod, container or machine is used, and its
     * temporary keys are renewed: docs/reference/object-stores.md, "S3". */
    const char *access_key, *secret_key, *session_token;
    /* PEM file with the authority of the server's certificate. Default: AWS_CA_BUNDLE or the
     * system's authorities. */
    const char *ca_file;
    /* For new objects: the server-side encryption, such as "AES256" or "aws:kms", its key, and the
     * storage class. Default: those of the bucket. */
    const char *sse, *sse_kms_key_id, *storage_class;
    /* Use HOST/BUCKET instead of BUCKET.HOST. Always so if the host is an IP address. */
    bool path_style;
    /* Open the store without contacting the server or creating the folder, so that a process can
     * start while the store is unavailable. */
    bool skip_check;
    /* Only for tide_objects_lazy_set(): put, copy and remove return TIDE_ERR_FORBIDDEN. */
    bool is_read_only;
    /* Above 0 for tiering.store: the disk cache keeps the blocks of so long, and only those that
     * are older or fully compacted get storage_class. */
    int64_t keep_ms;
    /* Limit for one request including its retries, plus a second for each 128 KiB sent. A large
     * object takes several requests. Default: 60,000. */
    int64_t deadline_ms;
    /* A connection without traffic for this long is closed. Default: 15,000. */
    int64_t stall_ms;
    /* Most requests at a time, up to 128; further calls wait. Default: 128. */
    size_t connections_max;
};

/* Returns whether an address, which may be NULL, has the form of that of a bucket. */
bool tide_objects_url_is_bucket(const char *url);
/* Checks whether the options are valid, without contacting the server or creating the folder.
 * Errors: TIDE_ERR_INVALID, TIDE_ERR_UNSUPPORTED, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_objects_check(const struct tide_objects_options *options,
                                                   struct tide_diag *diag);
/* Opens a store: creates the folder, or checks that the bucket can be listed. Errors:
 * TIDE_ERR_INVALID, the options are wrong; TIDE_ERR_UNAVAILABLE, the server cannot be reached;
 * TIDE_ERR_IO, the server refuses access (no such bucket, wrong key); those of files. */
TIDE_CHECK_RESULT enum tide_err tide_objects_open(const struct tide_objects_options *options,
                                                  struct tide_objects **out,
                                                  struct tide_diag *diag);
/* Creates a store that gets its address later, from tide_objects_lazy_set(). Each call then opens
 * the actual store if it is not open yet. Without an address, and while opening fails, calls return
 * TIDE_ERR_IO with the reason. So a process can start, and recovers by itself, while its store is
 * unavailable.
 *
 * Unless it is TIDE_OBJECTS_CLUSTER, it has no objects for links (tide/signal/block_name.h): put
 * and get use the target, a copy to a link does nothing, and removing a link leaves the target.
 *
 * A put into a folder without a claim (claim.h) fails with TIDE_ERR_IO, unless it is the claim. */
TIDE_CHECK_RESULT enum tide_err tide_objects_lazy(struct tide_objects **out);
/* Sets the address and all other options of a store from tide_objects_lazy(). If url is NULL, the
 * store has no address. Calls in progress finish with the old store. `unproven` is always on.
 * Errors: TIDE_ERR_NO_MEMORY, and nothing is changed. */
TIDE_CHECK_RESULT enum tide_err tide_objects_lazy_set(struct tide_objects *objects,
                                                      const struct tide_objects_options *options);
/* The address of the store that a cluster has on the disks of its own ingesters. Only a store from
 * tide_objects_lazy() can have it. */
#define TIDE_OBJECTS_CLUSTER "cluster"
/* Sets the store that TIDE_OBJECTS_CLUSTER stands for, which is borrowed. Without one, calls return
 * TIDE_ERR_IO. NULL: no call is in progress, and none follows. */
void tide_objects_lazy_set_peerstore(struct tide_objects *objects, struct tide_objects *cluster);
/* Returns whether the store has an address. */
bool tide_objects_is_configured(struct tide_objects *objects);
/* Returns whether the store is the one on the disks of the cluster's ingesters, which no other
 * cluster can use. */
bool tide_objects_is_peerstore(struct tide_objects *objects);
/* Returns whether calls may wait for a network, so that several should be made at once. */
bool tide_objects_is_remote(struct tide_objects *objects);
/* Returns whether a store from tide_objects_lazy() has the option is_read_only. */
bool tide_objects_is_read_only(struct tide_objects *objects);
/* Returns whether a store from tide_objects_lazy() is a folder, and then gets its address. */
bool tide_objects_folder(struct tide_objects *objects, char out[TIDE_OBJECT_PATH_BYTES]);

/* Makes all slow calls, current and future ones, fail with TIDE_ERR_CANCELED. For a quick
 * shutdown. */
void tide_objects_cancel(struct tide_objects *objects);
/* Closes a store, while no call is in progress. Open blobs may be closed afterwards, but not read.
 * NULL is allowed. */
void tide_objects_close(struct tide_objects *objects);

/* The following functions have these errors: TIDE_ERR_UNAVAILABLE, all tries until the deadline
 * failed, but it may work later; TIDE_ERR_IO, trying again will not help; TIDE_ERR_CANCELED. diag
 * names the object and the reason given by the system or the server. Calls to S3, also reads of its
 * blobs, end with the error of tide_waiter_check() as well (tide/base/waiter.h). */

/* Stores the file at path as an object, and replaces an object that has this name. The object
 * appears completely or not at all, and is durable on TIDE_OK. The file stays, but must not be
 * modified any more, because the object may be a hard link to it. After an error the object may
 * exist or not; putting it again is safe. */
TIDE_CHECK_RESULT enum tide_err tide_objects_put(struct tide_objects *objects, const char *name,
                                                 const char *path, struct tide_diag *diag);
/* Gives an object that is never replaced a second name. Each of the two can then be deleted without
 * the other. The copy appears completely or not at all, and is durable on TIDE_OK. It may exist
 * already, so copying again is safe. In a folder it is a hard link if possible, and S3 copies
 * objects of up to 64 parts by itself. Errors: also TIDE_ERR_NOT_FOUND if `from` is missing. */
TIDE_CHECK_RESULT enum tide_err tide_objects_copy(struct tide_objects *objects, const char *from,
                                                  const char *to, struct tide_diag *diag);
/* Opens an object. The caller closes the blob. Errors: also TIDE_ERR_NOT_FOUND. Reading the blob
 * returns that, too, if the object has been deleted or replaced since (in a folder, reading may
 * still work). */
TIDE_CHECK_RESULT enum tide_err tide_objects_get(struct tide_objects *objects, const char *name,
                                                 struct tide_blob *out, struct tide_diag *diag);
/* Does the same for an object that is never replaced, and whose size is known (0: it is not). This
 * saves a request to S3, but only the first read may then notice that the object is missing, or has
 * another size (TIDE_ERR_CORRUPT). */
TIDE_CHECK_RESULT enum tide_err tide_objects_get_sized(struct tide_objects *objects,
                                                       const char *name, uint64_t size,
                                                       struct tide_blob *out,
                                                       struct tide_diag *diag);
/* Deletes an object. Returns TIDE_OK also if it does not exist. */
TIDE_CHECK_RESULT enum tide_err tide_objects_remove(struct tide_objects *objects, const char *name,
                                                    struct tide_diag *diag);

/* Receives an object. name is borrowed during the call; modified_ms is when it was stored, in
 * milliseconds since 1970 by the store's clock. It may call the store. Returns false to end the
 * list. */
typedef bool (*tide_objects_sink)(void *context, const char *name, uint64_t size,
                                  int64_t modified_ms);
/* Lists all objects whose names begin with prefix ("" for all), unordered. Objects that are stored
 * or deleted in the meantime may be missing or included. */
TIDE_CHECK_RESULT enum tide_err tide_objects_list(struct tide_objects *objects, const char *prefix,
                                                  tide_objects_sink sink, void *context,
                                                  struct tide_diag *diag);

#endif

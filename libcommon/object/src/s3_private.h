/* Shared by the files of the S3 store. */
#ifndef TIDE_S3_PRIVATE_H
#define TIDE_S3_PRIVATE_H

#include "object_private.h"

#include "tide/http/client.h"

#include <pthread.h>
#include <stdatomic.h>

#define TIDE__S3_CONNECTIONS_MAX 64u

/* The service that gives out the keys. */
enum tide__s3_role {
    TIDE__S3_ROLE_NONE, /* They are configured and do not change. */
    TIDE__S3_ROLE_WEB_IDENTITY,
    TIDE__S3_ROLE_CONTAINER,
    TIDE__S3_ROLE_INSTANCE,
};

/* Keys that sign requests. Immutable, except for the first two fields. */
struct tide__s3_credentials {
    /* Guarded by the store's keys_lock. */
    size_t uses;        /* Freed when this becomes 0. */
    int64_t expires_ms; /* On the monotonic clock. INT64_MAX: never. */

    struct tide_arena *strings; /* Holds the texts and this structure. */
    const char *access_key, *secret_key;
    char *token_header; /* NULL if there is no session token. */
};

struct tide__s3 {
    struct tide_objects objects;
    struct tide_arena *strings; /* Holds all texts below. */
    const char *url;            /* URL of the bucket, with a slash at the end. */
    const char *place;          /* "s3://BUCKET/" and the prefix, for errors. */
    const char *bucket;
    const char *prefix; /* Precedes each name: "" or a text with a slash at its end. */
    const char *region;
    const char *signing; /* The scope of signatures: "aws:amz:REGION:s3". */
    const char *ca_file; /* NULL for the system's authorities. */
    int64_t deadline_ms, stall_ms;
    size_t part_bytes, handles_max;

    /* Each client keeps its connection open, and is used by one thread at a time. */
    /* Guards the following fields. No other lock is taken while it is held. */
    pthread_mutex_t lock;
    pthread_cond_t idle_more; /* Signalled when a client becomes idle. */
    pthread_cond_t stopping;  /* Signalled when canceled is set. */
    struct tide_http_client *idle[TIDE__S3_CONNECTIONS_MAX];
    size_t idle_count, handle_count;
    /* Relaxed: checked often and without the lock, while data is transferred. */
    atomic_bool canceled;
    /* On the monotonic clock: when the server last responded, and until when it counts as stalled
     * for requests that have not waited yet. Relaxed: hints. */
    _Atomic int64_t answered_ms, stalled_until_ms;

    enum tide__s3_role role;
    pthread_mutex_t keys_lock;   /* Guards the following fields. Not held while keys are fetched. */
    pthread_cond_t keys_fetched; /* Signalled when renewing becomes false. */
    struct tide__s3_credentials *keys; /* NULL if none were fetched yet. */
    bool renewing;                     /* A thread fetches new keys. */
    int64_t renew_ms;       /* When to fetch new keys. All times are on the monotonic clock. */
    int64_t refused_ms;     /* When S3 last refused keys before their time. */
    uint32_t keys_failures; /* Consecutive failures to fetch keys. */
    enum tide_err keys_err; /* The last failure. */
    struct tide_diag keys_why;
};

/* ---- s3.c, s3_config.c ---- */

extern const struct tide_objects_backend tide__s3_backend;

/* Also frees a store that was not completely opened. */
void tide__s3_free(struct tide__s3 *s3);
/* Checks that the bucket can be listed. Errors: those of tide__s3_send(). */
TIDE_CHECK_RESULT enum tide_err tide__s3_check_access(struct tide__s3 *s3, struct tide_diag *diag);

/* ---- s3_credentials.c ---- */

/* Creates keys with one use. token may be NULL. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__s3_credentials_new(const char *access_key,
                                                         const char *secret_key, const char *token,
                                                         int64_t expires_ms,
                                                         struct tide__s3_credentials **out);
/* Gets the current keys, and renews them if that is due. While one thread does that, others get
 * the old ones. The caller gives them back. Errors: TIDE_ERR_UNAVAILABLE, it may work later;
 * TIDE_ERR_IO, keys are refused; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__s3_credentials_get(struct tide__s3 *s3, int64_t deadline_ms,
                                                         struct tide__s3_credentials **out,
                                                         struct tide_diag *diag);
void tide__s3_credentials_release(struct tide__s3 *s3, struct tide__s3_credentials *keys);
/* Called when S3 says that keys have expired. Returns whether the next call of
 * tide__s3_credentials_get() may get others. */
bool tide__s3_credentials_refused(struct tide__s3 *s3, struct tide__s3_credentials *keys);

/* ---- s3_iam_role.c ---- */

/* Determines from the environment the provider of keys. TIDE__S3_ROLE_NONE: there is none. */
enum tide__s3_role tide__s3_find_role(const struct tide__s3 *s3);
/* Gets new keys from the service of s3->role. Takes some seconds at most. Errors: those of
 * tide__s3_credentials_get(). */
TIDE_CHECK_RESULT enum tide_err tide__s3_fetch_credentials(struct tide__s3 *s3,
                                                           struct tide__s3_credentials **out,
                                                           struct tide_diag *diag);

/* ---- s3_request.c ---- */

struct tide__s3_request {
    const char *method;
    const char *name;        /* Name of the object; NULL for the bucket itself. */
    const char *query;       /* Encoded parameters, sorted. NULL if there are none. */
    struct tide_slice body;  /* For PUT and POST. */
    const char *if_match;    /* ETag that the object must have, as it was received. NULL for any. */
    const char *copy_source; /* For PUT: the object to copy, instead of a body. NULL: none. */
    /* Range of bytes to read; range_bytes is 0 for the whole object. */
    uint64_t offset;
    size_t range_bytes;
    uint64_t object_bytes; /* If not 0: an object of another size is TIDE_ERR_CORRUPT. */
    /* Receives the body of the response, up to this size. NULL to ignore it. */
    struct tide_buf *into;
    size_t into_bytes_max;
    int64_t deadline_ms; /* 0 for the store's default. */
    bool even_canceled;  /* Send the request even if the store is canceled, to clean up. */
};

#define TIDE__S3_ETAG_BYTES_MAX 128u

struct tide__s3_response {
    uint64_t size;                          /* Content-Length, or UINT64_MAX if there was none. */
    char etag[TIDE__S3_ETAG_BYTES_MAX + 1]; /* As received, with quotes; "" if there was none. */
    bool etag_is_digest; /* False if the server encrypted the object with its own key. */
    uint8_t md5[16];     /* Digest of the request's body. */
    bool repeated;       /* An earlier try may have been carried out. */
};

/* Sends a request, and repeats it until it gets a response, the deadline passes, or repeating
 * cannot help. Errors, which name the object and the server's reason: TIDE_ERR_NOT_FOUND;
 * TIDE_ERR_UNAVAILABLE, it may work later; TIDE_ERR_IO, it will not; TIDE_ERR_CANCELED;
 * TIDE_ERR_NO_MEMORY; those of tide_waiter_check(). */
TIDE_CHECK_RESULT enum tide_err tide__s3_send(struct tide__s3 *s3,
                                              const struct tide__s3_request *request,
                                              struct tide__s3_response *response,
                                              struct tide_diag *diag);
/* Appends text, percent-encoded for a URL (RFC 3986). keep_slash leaves slashes as they are. */
void tide__s3_encode(struct tide_buf *out, const char *text, bool keep_slash);

/* Registers the metrics, so that they are served from the start. */

/* ---- s3_put.c ---- */

enum tide_err tide__s3_put(struct tide__s3 *s3, const char *name, const char *path,
                           struct tide_diag *diag);
enum tide_err tide__s3_copy(struct tide__s3 *s3, const char *from, const char *to,
                            struct tide_diag *diag);

/* ---- s3_xml.c ---- */

/* A page of ListObjectsV2. A zeroed one is empty. It owns its buffers. */
struct tide__s3_page {
    struct tide_buf objects; /* For each object: size (uvarint), milliseconds since 1970 (varint),
                                key (length and bytes). */
    struct tide_buf next;    /* Continuation token, NUL-terminated. Empty on the last page. */
};

/* Parses a page of a listing. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__s3_read_page(struct tide_slice xml,
                                                   struct tide__s3_page *page);
/* Gets the text of the element at a path such as "Error/Code", NUL-terminated. Returns false if
 * there is no such element, the text does not fit, or xml is malformed. */
bool tide__s3_read_element(struct tide_slice xml, const char *path, char *out, size_t out_bytes);
/* Reads a time such as "2026-03-01T12:00:00.000Z" and ignores fractions of a second. */
bool tide__s3_read_time(struct tide_slice text, int64_t *out_ms);

#endif

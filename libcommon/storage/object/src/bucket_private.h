/* A bucket is a store behind an HTTP API. Connections, retries, credentials, reads and listings are
 * shared, and a struct tide__service has what differs between S3, Azure and Google Cloud. */
#ifndef TIDE_BUCKET_PRIVATE_H
#define TIDE_BUCKET_PRIVATE_H

#include "object_private.h"

#include "tide/http/client.h"

#include <pthread.h>
#include <stdatomic.h>
#include <time.h>

#define TIDE__CONNECTIONS_MAX 128u
#define TIDE__REQUEST_HEADERS 3u
#define TIDE__RESPONSE_BYTES_MAX                                                                   \
    65536u /* Limits a response that is neither an object nor a listing. */

/* Who gives out the keys for S3. */
enum tide__s3_role {
    TIDE__S3_ROLE_NONE, /* They are configured and do not change. */
    TIDE__S3_ROLE_WEB_IDENTITY,
    TIDE__S3_ROLE_CONTAINER,
    TIDE__S3_ROLE_INSTANCE,
};

/* Keys that sign requests. Immutable, except for the first two fields. */
struct tide__credentials {
    /* Guarded by the store's keys_lock. */
    size_t uses;        /* Freed when this becomes 0. */
    int64_t expires_ms; /* On the monotonic clock. INT64_MAX: never. */

    struct tide_arena *strings;          /* Holds the texts and this structure. */
    const char *access_key, *secret_key; /* A bearer token is a secret without an access key. */
    char *token_header;                  /* NULL if there is no session token. */
};

struct tide__fetch;

struct tide__idle_client {
    struct tide_http_client *client;
    int64_t since_ms; /* On the monotonic clock. */
};

struct tide__bucket {
    struct tide_objects objects;
    const struct tide__service *service;
    struct tide_arena *strings;        /* Holds all texts below. */
    const char *url;                   /* Precedes the names of objects. Ends with a slash. */
    const char *list_url, *upload_url; /* The second is only for Google. */
    const char *place; /* The URL of the options with a slash at its end, for errors. */
    const char *name;
    const char *account; /* Only for Azure. */
    const char *prefix;  /* Precedes each name: "" or a text with a slash at its end. */
    const char *region;  /* Only for S3, like the next. */
    const char *creation_headers[TIDE__REQUEST_HEADERS]; /* Encryption and storage class. */
    /* The same without the class, which only old blocks get if keep_ms is above 0. */
    const char *standard_headers[TIDE__REQUEST_HEADERS];
    int64_t keep_ms;
    const char *ca_file; /* NULL for the system's authorities. */
    int64_t deadline_ms, stall_ms;
    size_t part_bytes, handles_max;

    /* For failing_stores.c, whose lock guards these. Times are of the monotonic clock. */
    atomic_bool is_failing;
    int64_t failing_since_ms, failed_ms;
    struct tide__bucket *next_failing;

    /* Each client keeps its connection open, and is used by one thread at a time. */
    /* Guards the following fields. No other lock is taken while it is held. */
    pthread_mutex_t lock;
    pthread_cond_t idle_more; /* Signalled when a client becomes idle. */
    pthread_cond_t stopping;  /* Signalled when canceled is set. */
    struct tide__idle_client idle[TIDE__CONNECTIONS_MAX]; /* The one that was used last is last. */
    size_t idle_count, handle_count;
    /* Relaxed: checked often and without the lock, while data is transferred. */
    atomic_bool canceled;
    /* On the monotonic clock: when the server last responded, and until when it counts as stalled
     * for requests that have not waited yet. Relaxed: hints. */
    _Atomic int64_t answered_ms, stalled_until_ms;

    enum tide__s3_role role;
    /* Gets new keys, within some seconds. NULL: they are configured. Errors: those of
     * tide__credentials_get(). */
    enum tide_err (*fetch_keys)(struct tide__fetch *fetch, struct tide__credentials **out,
                                struct tide_diag *diag);
    pthread_mutex_t keys_lock;   /* Guards the following fields. Not held while keys are fetched. */
    pthread_cond_t keys_fetched; /* Signalled when renewing becomes false. */
    struct tide__credentials *keys; /* NULL if none were fetched yet. */
    bool renewing;                  /* A thread fetches new keys. */
    int64_t renew_ms;       /* When to fetch new keys. All times are on the monotonic clock. */
    int64_t refused_ms;     /* When the server last refused keys before their time. */
    uint32_t keys_failures; /* Consecutive failures to fetch keys. */
    enum tide_err keys_err; /* The last failure. */
    struct tide_diag keys_why;
};

/* ---- bucket_open.c ---- */

/* Also frees a store that was not completely opened. */
void tide__bucket_free(struct tide__bucket *bucket);
/* Returns the given value, or if that is NULL the environment variable; `other` if it is empty. */
const char *tide__setting(const char *given, const char *variable, const char *other);
/* Checks an endpoint, and copies it without slashes at its end. NULL stands for a failed
 * allocation. Errors: TIDE_ERR_INVALID, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__bucket_endpoint(struct tide__bucket *bucket, const char **endpoint, struct tide_diag *diag);

/* ---- credentials.c ---- */

/* Creates keys with one use. token may be NULL. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__credentials_new(const char *access_key,
                                                      const char *secret_key, const char *token,
                                                      int64_t expires_ms,
                                                      struct tide__credentials **out);
/* Gets the current keys, and renews them if that is due. While one thread does that, others get
 * the old ones. The caller gives them back. Errors: TIDE_ERR_UNAVAILABLE, it may work later;
 * TIDE_ERR_IO, keys are refused; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__credentials_get(struct tide__bucket *bucket,
                                                      int64_t deadline_ms,
                                                      struct tide__credentials **out,
                                                      struct tide_diag *diag);
void tide__credentials_release(struct tide__bucket *bucket, struct tide__credentials *keys);
/* Called when the server says that keys have expired. Returns whether the next call of
 * tide__credentials_get() may get others. */
bool tide__credentials_refused(struct tide__bucket *bucket, struct tide__credentials *keys);
/* Returns whether the last renewal has failed in a way that may pass, and then adds why to diag. */
bool tide__credentials_are_late(struct tide__bucket *bucket, struct tide_diag *diag);

/* ---- credentials_fetch.c ---- */

/* Keys are renewed at least this often, whatever their provider says. */
#define TIDE__KEYS_LIFETIME_MS_MAX ((int64_t)12 * 3600 * 1000)

/* The requests that fetch one set of keys. */
struct tide__fetch {
    struct tide__bucket *bucket;
    struct tide_http_client *client;
    int64_t begin_ms;
    struct tide_buf url;      /* NUL-terminated. */
    struct tide_buf header;   /* Empty, or one header, NUL-terminated. */
    struct tide_buf form;     /* Body of a POST. */
    struct tide_buf response; /* NUL-terminated after a call. */
    char secret[17];          /* The beginning of the secret that the request has, or "". */
    bool may_be_updating;     /* The service documents 404 and 410 as transient. */
};

/* Calls bucket->fetch_keys. */
TIDE_CHECK_RESULT enum tide_err tide__fetch_credentials(struct tide__bucket *bucket,
                                                        struct tide__credentials **out,
                                                        struct tide_diag *diag);
/* Sends a request: a POST to a token service, any other to a service of this machine. Errors name
 * the URL, the service's error code, and its reason unless that quotes fetch->secret. */
TIDE_CHECK_RESULT enum tide_err tide__fetch_call(struct tide__fetch *fetch, const char *method,
                                                 struct tide_diag *diag);
/* Notes a secret that the request has, so that no error repeats it. */
void tide__fetch_hide(struct tide__fetch *fetch, const char *secret);
/* Sets buf to two texts and a NUL. Of two slashes where they meet it keeps one. */
void tide__fetch_text(struct tide_buf *buf, const char *first, const char *second);
/* Returns whether a text can be a key or a token in a header: printable ASCII without blanks. */
bool tide__token_is_plain(const char *text);
/* Ends a text before the blanks and line ends at its end. */
void tide__token_trim(char *text);
/* Reads a file with a token, which may be replaced at any time. */
TIDE_CHECK_RESULT enum tide_err tide__token_read(const char *path, struct tide_buf *out,
                                                 struct tide_diag *diag);

/* ---- s3_profile.c ---- */

/* What the files of Amazon's tools say about the chosen profile. NULL: it is not set. */
struct tide__s3_profile {
    const char *name;
    const char *access_key, *secret_key, *token, *region, *endpoint;
    const char *unsupported; /* A setting for a way to get keys that we do not have. */
    bool is_missing;         /* AWS_PROFILE names it, but no readable file has it. */
};

/* Reads the profile into `strings`. Files that cannot be opened count as empty. Errors:
 * TIDE_ERR_INVALID, one is no text; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__s3_profile_read(struct tide_arena *strings,
                                                      struct tide__s3_profile *out,
                                                      struct tide_diag *diag);

/* ---- s3_iam_role.c, oauth.c ---- */

/* Returns the domain of Amazon's services in a region. */
const char *tide__s3_domain(const char *region);
/* Determines from the environment the provider of keys. TIDE__S3_ROLE_NONE: there is none. */
enum tide__s3_role tide__s3_find_role(const struct tide__bucket *s3);
/* These implement tide__bucket.fetch_keys. */
enum tide_err tide__s3_fetch_keys(struct tide__fetch *fetch, struct tide__credentials **out,
                                  struct tide_diag *diag);
enum tide_err tide__azure_fetch_token(struct tide__fetch *fetch, struct tide__credentials **out,
                                      struct tide_diag *diag);
enum tide_err tide__gcs_fetch_token(struct tide__fetch *fetch, struct tide__credentials **out,
                                    struct tide_diag *diag);

/* ---- bucket_request.c ---- */

struct tide__bucket_request {
    const char *method;
    const char *name; /* Name of the object; NULL for the bucket itself. */
    const char *url;  /* Without the query. NULL: that of the object. */
    /* NULL, or TIDE__REQUEST_HEADERS lines with names in lower case, each of which may be NULL. */
    const char *const *headers;
    const char *wanted_header; /* The name of one to return, or NULL. */
    const char *query;         /* Encoded parameters, sorted. NULL if there are none. */
    struct tide_slice body;    /* For PUT and POST. */
    const char *if_match;    /* ETag that the object must have, as it was received. NULL for any. */
    const char *copy_source; /* For PUT: the object to copy, instead of a body. NULL: none. */
    /* Range of bytes to read; range_bytes is 0 for the whole object. */
    uint64_t offset;
    size_t range_bytes;
    uint64_t object_bytes; /* If not 0: an object of another size is TIDE_ERR_CORRUPT. */
    /* Receives the body of the response, up to this size. NULL to ignore it. */
    struct tide_buf *into;
    size_t into_bytes_max;
    int64_t deadline_ms;   /* 0 for the store's default. */
    bool accepts_308;      /* Google responds so to a part of an upload. */
    bool names_generation; /* It gets 404 also if the object was replaced, and so is listed. */
    bool even_canceled;    /* Send the request even if the store is canceled, to clean up. */
};

#define TIDE__ETAG_BYTES_MAX 128u

struct tide__bucket_response {
    uint64_t size;                       /* Content-Length, or UINT64_MAX if there was none. */
    char etag[TIDE__ETAG_BYTES_MAX + 1]; /* As received, with quotes; "" if there was none. */
    char header[2048];                   /* The value of wanted_header. */
    int status;
    bool etag_is_digest;      /* False if the server encrypted the object with its own key. */
    uint8_t md5[16];          /* Digest of the request's body. */
    bool repeated;            /* An earlier try may have been carried out. */
    bool may_be_from_gateway; /* Nothing shows that the store has sent it. */
    bool has_error_code;
};

/* Sends a request, and repeats it until it gets a response, the deadline passes, or repeating
 * cannot help. Errors, which name the object and the server's reason: TIDE_ERR_NOT_FOUND;
 * TIDE_ERR_UNAVAILABLE, it may work later; TIDE_ERR_IO, it will not; TIDE_ERR_CANCELED;
 * TIDE_ERR_NO_MEMORY; those of tide_waiter_check(). */
TIDE_CHECK_RESULT enum tide_err tide__bucket_send(struct tide__bucket *bucket,
                                                  const struct tide__bucket_request *request,
                                                  struct tide__bucket_response *response,
                                                  struct tide_diag *diag);
/* Appends text, percent-encoded for a URL (RFC 3986). keep_slash leaves slashes as they are. */
void tide__bucket_encode(struct tide_buf *out, const char *text, bool keep_slash);

#define TIDE__MESSAGE_HEADERS_MAX 16u

/* One attempt of a request, as it is signed and sent. */
struct tide__message {
    const struct tide__bucket_request *request;
    struct tide_slice host, path; /* The path is encoded. */
    const char *md5;              /* The body has this MD5, in Base64; NULL if it is empty. */
    struct tm time;               /* Now, in UTC. */
    struct tide_arena *arena;
    const char *headers[TIDE__MESSAGE_HEADERS_MAX]; /* "name: value", sorted by name. */
    size_t header_count;
    bool failed; /* There was no memory for a header. */
};

/* Adds a header, whose name is in lower case. NULL stands for a failed allocation. */
void tide__message_add(struct tide__message *message, const char *line);
#define TIDE__HEADER(message, ...)                                                                 \
    tide__message_add(message, tide_arena_printf((message)->arena, __VA_ARGS__))
/* Appends "name:value" and a newline for each header whose name has this prefix. */
void tide__message_canonical(const struct tide__message *message, const char *prefix,
                             struct tide_buf *out);

/* ---- bucket.c ---- */

extern const struct tide_objects_backend tide__bucket_backend;

/* Checks that the bucket can be listed. Errors: those of tide__bucket_send(). */
TIDE_CHECK_RESULT enum tide_err tide__bucket_check_access(struct tide__bucket *bucket,
                                                          struct tide_diag *diag);
/* Implements tide__service.stat with a HEAD request. */
enum tide_err tide__bucket_head(struct tide__bucket *bucket, const char *name,
                                struct tide__bucket_response *out, struct tide_diag *diag);
/* Calls tide__service.put, and again if the server has ended the upload. Errors: those of
 * tide_objects_put(). */
TIDE_CHECK_RESULT enum tide_err tide__bucket_upload(struct tide__bucket *bucket, const char *name,
                                                    const struct tide_blob *content,
                                                    struct tide_diag *diag);
/* Replaces the content of `out` by up to so many bytes of a blob. */
TIDE_CHECK_RESULT enum tide_err tide__read_part(const struct tide_blob *blob, uint64_t offset,
                                                size_t bytes, struct tide_buf *out,
                                                struct tide_diag *diag);

/* ---- s3_put.c ---- */

enum tide_err tide__s3_put(struct tide__bucket *s3, const char *name, const struct tide_blob *file,
                           struct tide_diag *diag);
enum tide_err tide__s3_copy(struct tide__bucket *s3, const char *from,
                            const struct tide_blob *source, const char *to, struct tide_diag *diag);

/* ---- xml.c ---- */

/* A page of a listing. A zeroed one is empty. It owns its buffers. */
struct tide__bucket_page {
    struct tide_buf objects; /* For each object: size (uvarint), milliseconds since 1970 (varint),
                                key (length and bytes). */
    struct tide_buf next;    /* Continuation token, NUL-terminated. Empty on the last page. */
};

/* Parses a page of a listing. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__s3_read_page(struct tide_slice xml,
                                                   struct tide__bucket_page *page);
TIDE_CHECK_RESULT enum tide_err tide__azure_read_page(struct tide_slice xml,
                                                      struct tide__bucket_page *page);
/* Gets the text of the element at a path such as "Error/Code", NUL-terminated. Returns false if
 * there is no such element, the text does not fit, or xml is malformed. */
bool tide__xml_element(struct tide_slice xml, const char *path, char *out, size_t out_bytes);
/* Reads a time such as "2026-03-01T12:00:00.000Z" and ignores fractions of a second. */
bool tide__read_time(struct tide_slice text, int64_t *out_ms);

/* ---- The services: s3.c, azure.c, gcs.c ---- */

struct tide__service {
    const char *scheme;      /* With "://". */
    const char *ca_variable; /* The environment variable with the default of ca_file. */
    bool has_account;        /* It precedes the bucket in the URL of the options. */
    bool escapes_slashes;    /* In the URL of an object. */
    /* Sets the URLs, and either keys or fetch_keys. Sends no request. */
    enum tide_err (*configure)(struct tide__bucket *bucket,
                               const struct tide_objects_options *options, struct tide_diag *diag);
    /* Adds the headers that authorize an attempt. Errors: TIDE_ERR_NO_MEMORY. */
    enum tide_err (*authorize)(const struct tide__bucket *bucket,
                               const struct tide__credentials *keys, struct tide__message *message);
    /* Gets the size of an object, and as its etag whatever identifies this version. */
    enum tide_err (*stat)(struct tide__bucket *bucket, const char *name,
                          struct tide__bucket_response *out, struct tide_diag *diag);
    /* Sends a request for a range, as tide__bucket_send() does. */
    enum tide_err (*read)(struct tide__bucket *bucket, const struct tide__bucket_request *request,
                          struct tide__bucket_response *response, struct tide_diag *diag);
    /* Appends the query for a page of a listing. Both texts are encoded; token may be empty. */
    void (*page_query)(const char *prefix, const char *token, int objects_max,
                       struct tide_buf *out);
    enum tide_err (*read_page)(struct tide_slice body, struct tide__bucket_page *page);
    /* Uploads an object, and has its checksum verified. Returns TIDE_END with diag if the upload
     * must begin again. */
    enum tide_err (*put)(struct tide__bucket *bucket, const char *name,
                         const struct tide_blob *content, struct tide_diag *diag);
    /* Copies `source`, the object `from`. NULL: it is downloaded and uploaded. */
    enum tide_err (*copy)(struct tide__bucket *bucket, const char *from,
                          const struct tide_blob *source, const char *to, struct tide_diag *diag);
};

extern const struct tide__service tide__s3_service, tide__azure_service, tide__gcs_service;

/* ---- failing_stores.c ---- */

void tide__failing_stores_register(void);
/* Call this when a request has failed in a way that a retry may mend. */
void tide__bucket_note_failure(struct tide__bucket *bucket);
/* Call this when the bucket has responded, and before it is freed. */
void tide__bucket_clear_failure(struct tide__bucket *bucket);

#endif

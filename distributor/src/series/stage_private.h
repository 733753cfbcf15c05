/* Staging: reads the body of one write request once, finds the shard of each series, and
 * encodes one push for each shard that gets something. It knows nothing of HTTP and sends nothing.
 */
#ifndef TIDE_DISTRIBUTOR_SERIES_STAGE_PRIVATE_H
#define TIDE_DISTRIBUTOR_SERIES_STAGE_PRIVATE_H

#include "client_errors_private.h"
#include "owner_meter_private.h"
#include "ref_cache_private.h"
#include "refusal_table_private.h"
#include "tide/formats/scraped_write.h"
#include "tide/formats/write_request.h"
#include "tide/model/push.h"
#include "tide/relabel/tenant_relabel.h"
#include "tide/tenant/limits.h"
#include "tide/tracing/trace.h"

struct tide__lines_params;
struct tide__stager;
struct tide__write_outcome;

/* A write protocol: how the body of a request is read, and how the response is written. */
struct tide__protocol {
    /* Stages a decompressed body: see tide__stage(). */
    enum tide_err (*stage)(struct tide__stager *s, struct tide_slice body);
    /* Appends the name of a series, for messages. Returns false if the body does not have it. */
    bool (*print)(struct tide__stager *s, struct tide_slice body, uint32_t index,
                  struct tide_buf *out);
    /* Adds the headers of a response and writes its body. Returns its content type.
     * text  What was rejected and why; or NULL. */
    const char *(*respond)(void *caller, int status, const char *text,
                           const struct tide__write_outcome *outcome, struct tide_buf *body);
    int status_ok;                /* The HTTP status if all was stored. */
    enum tide__statuses statuses; /* It has the other statuses. */
    /* Another value for the millisecond of a sample replaces it, instead of being rejected. */
    bool last_write_wins;
    /* Senders name themselves in a replica label, for HA deduplication. */
    bool has_ha_replicas;
};
extern const struct tide__protocol tide__remote_write;
extern const struct tide__protocol tide__scraped;
extern const struct tide__protocol tide__otlp;
extern const struct tide__protocol tide__otlp_json;

/* Returns whether a protocol responds with success if some samples are refused for good, and says
 * in the body how many. */
static inline bool tide__reports_part(const struct tide__protocol *protocol)
{
    return tide__refusal_status(TIDE__REFUSAL_INVALID_ITEMS, protocol->statuses) ==
           protocol->status_ok;
}

/* Returns a number for a reference of a shard. */
static inline uint64_t tide__shard_ref(uint32_t shard, uint32_t ref)
{
    return (uint64_t)shard << 32 | ref;
}

/* The body of one request. Slices are borrowed. */
struct tide__write_body {
    const struct tide__protocol *protocol;
    struct tide_slice tenant;
    struct tide_slice bytes;         /* Compressed as encoding says. */
    enum tide_write_version version; /* Only for remote_write. */
    enum tide_write_encoding encoding;
    bool is_text;                           /* The body is not a protobuf message. */
    const struct tide__lines_params *lines; /* Only for lines of text. */
    struct tide_routing routing;            /* It decides the shards of new series. */
    /* The cached references that shards have rejected, sorted: see tide__shard_ref(). Their series
     * are sent with labels. */
    const uint64_t *lost_refs;
    size_t lost_ref_count;
    bool with_labels; /* Sends the labels of all series, also of those whose reference is known. */
    bool replaces;    /* Its samples replace stored ones with the same time. */
    bool is_import;   /* It waits at the tenant's rate, and has no share that it could exceed. */
    /* Imported history, which counts towards no series limit. Its references are not cached,
     * because a shard ends the exemption when another write brings the labels. */
    bool is_exempt;
    struct tide_scraped_write *scraped; /* NULL: the body is not from the scraper. */
    struct tide__owner_meter *meter;    /* NULL: the owners of its series do not matter. */
};

/* Tells the scraper that a sample of this series is not stored. Does nothing for other senders. */
static inline void tide__scraped_reject(const struct tide__write_body *body, uint32_t index,
                                        enum tide_err why)
{
    const struct tide_push_reject reject = {index, why};

    if (body->scraped != NULL)
        tide_buf_add(&body->scraped->rejects, &reject, sizeof(reject));
}

/* Counts what became of a request's samples. Staging counts what it rejects itself; the sender of
 * the pushes adds the responses of the shards. */
struct tide__write_outcome {
    uint64_t samples_received; /* With histograms. Counted as they are decoded. */
    uint64_t samples_written;
    uint64_t histograms_written;
    uint64_t exemplars_written;
    uint64_t samples_refused;
    uint64_t samples_retried; /* Those of the refused ones that their sender is asked to repeat. */
    uint64_t points_refused;  /* OTLP: data points that were rejected at least in part. */
    uint64_t series_refused;  /* Series with bad labels or a histogram that cannot be stored. */
    uint64_t samples_duplicate;   /* Those of the written ones that their shard had already. */
    uint64_t samples_unavailable; /* See tide__sent. */
    uint64_t samples_superseded;  /* A later sample of the request has replaced them. */
    /* Relabeling dropped these. For the sender they count as written. */
    uint64_t samples_dropped;
    uint64_t histograms_dropped;
    uint64_t exemplars_dropped;
    bool has_only_arrival_times; /* The sender has chosen no timestamp. */
    struct tide__client_errors client_errors;
    struct tide_diag diag; /* The first bad series, or the reason why the request was rejected. */
};

/* Counts samples that are rejected for good. */
static inline void tide__outcome_reject(struct tide__write_outcome *outcome,
                                        enum tide__client_error reason, uint64_t samples)
{
    outcome->samples_refused += samples;
    outcome->client_errors.rejected[reason] += samples;
}

/* The reference cache learns this once the push is stored, beside the keys of new series. */
struct tide__stored {
    struct tide_hash128 key;
    uint32_t ref; /* The push uses the same one. 0 for metadata, which has none. */
};

/* A push, and what its sender needs to understand the shard's response. */
struct tide__staged_push {
    struct write_request *request; /* For the sender; staging leaves it NULL. */
    struct tide_trace_span span;   /* For the sender, too. */
    uint32_t shard;
    uint64_t index;    /* For the sender: its place in the log of the shard, once it is stored. */
    bool is_complete;  /* For the sender: the shard has stored all its samples and exemplars. */
    bool is_skipped;   /* For the sender: the scraper leaves its shard out. */
    enum tide_err err; /* For the sender: the result of the last attempt. */
    struct tide_buf bytes;
    uint32_t
        *items; /* The index in the body of the series of each sample, then of each histogram. */
    uint32_t *refs; /* The reference of each sample, then of each histogram. */
    uint32_t sample_count;
    uint32_t histogram_count;
    uint32_t exemplar_count;
    uint32_t metadata_count;

    struct tide_hash128 *keys; /* The key in the reference cache of each new series. */
    uint32_t series_count;     /* New series: the length of keys. */
    struct tide__stored *stored;
    uint32_t stored_count;
};

/* All pushes of one request, in rising order of their shards.
 */
struct tide__staged {
    struct tide__staged_push *pushes;
    uint32_t count;
};

void tide__staged_free(struct tide__staged *staged); /* Leaves it empty. */

/* The stagers of a distributor: what they share, and the memory that each reuses from request to
 * request. Threads: any number may stage at once. */
struct tide__stagers;

struct tide__stage_options {
    struct tide_ref_cache *cache; /* Borrowed. */
    uint64_t identity_seed;
    struct tide_write_limits limits;
    struct tide_limits *tenant_limits; /* Borrowed; NULL: all tenants have those above. */
    struct tide_tenant_relabel
        *tenant_relabel;                    /* Relabeling rules, or NULL. Copied as a reference. */
    const struct tide_otlp_options *otlp;   /* Borrowed; NULL: the defaults. */
    struct tide__recent_slots *delta_times; /* tide__stagers_new() sets this. */
};

TIDE_CHECK_RESULT enum tide_err tide__stagers_new(const struct tide__stage_options *options,
                                                  struct tide__stagers **out);
void tide__stagers_free(struct tide__stagers *stagers); /* NULL is allowed. */
/* Requests that begin from now on are bound by these limits. */
void tide__stagers_limits_set(struct tide__stagers *stagers,
                              const struct tide_write_limits *limits);

/* Returns the limits in effect. */
struct tide_write_limits tide__stagers_limits(struct tide__stagers *stagers);
/* Returns the limits of the process with the overrides of a tenant. */
struct tide_write_limits tide__tenant_write_limits(struct tide_write_limits limits,
                                                   const struct tide_tenant_limits *own);

/* Does the same as tide__stagers_limits_set() for relabeling rules. Cache entries of the affected
 * series are invalidated. The rules may be NULL. */
void tide__stagers_relabel_set(struct tide__stagers *stagers,
                               struct tide_tenant_relabel *tenant_relabel);

/* Stages a whole body. Bad series are counted in outcome and skipped; the others are staged.
 *
 * outcome  Added to.
 * out      Set on TIDE_OK only. It is empty if no series brings anything that can be stored.
 * Errors:  TIDE_ERR_INVALID, the body is malformed; TIDE_ERR_TOO_LARGE; TIDE_ERR_NO_MEMORY.
 *          outcome->diag says why, and nothing of the request may be sent. */
TIDE_CHECK_RESULT enum tide_err tide__stage(struct tide__stagers *stagers,
                                            const struct tide__write_body *body,
                                            struct tide__write_outcome *outcome,
                                            struct tide__staged *out);
/* Appends the name of a series to out, for messages: "series 3 x{a="1"}". Reads the body again up
 * to that series. index is its place in the body. */
void tide__stage_print(struct tide__stagers *stagers, const struct tide__write_body *body,
                       uint32_t index, struct tide_buf *out);

#endif

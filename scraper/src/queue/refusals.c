#include "queue/refusals_private.h"

#include "tide/base/hash.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

/* The reasons of so many targets are kept, for so long. They take 30 MiB at most. */
#define TARGETS_MAX 50000u
#define KEEP_MS 3600000

TIDE_COUNTER(refused_samples, "tide_scraper_refused_samples_total", "",
             "Scraped samples that the store refused. Their targets show the reason.");

struct refusal {
    struct tide_map_node node;
    int64_t at_ms;
    uint64_t refund_count;
    struct tide_diag why;
};

struct exemption {
    struct tide_map_node node;
    int64_t used_ms;
    size_t bytes;
};

void tide__refusals_init(struct tide__refusals *r)
{
    *r = (struct tide__refusals){.exempt_bytes = 0};
    pthread_mutex_init(&r->lock, NULL);
}

void tide__refusals_deinit(struct tide__refusals *r)
{
    tide_map_clear(&r->targets, tide_mem_free);
    tide_map_clear(&r->exempt, tide_mem_free);
    pthread_mutex_destroy(&r->lock);
}

/* ---- Reasons ---- */

static void expire_reasons_locked(struct tide__refusals *r, int64_t now_ms)
{
    TIDE_MAP_EACH (struct refusal, oldest, &r->targets) {
        if (r->targets.count < TARGETS_MAX && now_ms - oldest->at_ms < KEEP_MS)
            return;
        tide_map_remove(&r->targets, &oldest->node);
        tide_mem_free(oldest);
    }
}

void tide__refusals_add(struct tide__refusals *r, uint64_t target, uint64_t sample_count,
                        bool were_admitted, const char *why, int64_t now_ms)
{
    struct refusal *refusal;

    tide_metric_add(&refused_samples, (int64_t)sample_count);
    pthread_mutex_lock(&r->lock);
    expire_reasons_locked(r, now_ms);
    refusal = tide_map_get(&r->targets, TIDE_MAP_KEY(target));
    if (refusal == NULL)
        refusal = tide_map_add(&r->targets, TIDE_MAP_KEY(target), sizeof(*refusal));
    if (refusal != NULL) {
        tide_map_touch(&r->targets, &refusal->node);
        refusal->at_ms = now_ms;
        refusal->refund_count += were_admitted ? sample_count : 0;
        refusal->why.text[0] = '\0';
        tide_diag_set(&refusal->why, "the store refused samples: %s", why);
    }
    pthread_mutex_unlock(&r->lock);
}

uint64_t tide__refusals_take_refund(struct tide__refusals *r, uint64_t target, uint64_t count_max)
{
    struct refusal *refusal;
    uint64_t count = 0;

    pthread_mutex_lock(&r->lock);
    refusal = tide_map_get(&r->targets, TIDE_MAP_KEY(target));
    if (refusal != NULL) {
        count = tide_min_u64(refusal->refund_count, count_max);
        refusal->refund_count -= count;
    }
    pthread_mutex_unlock(&r->lock);
    return count;
}

void tide__refusals_describe(struct tide__refusals *r, uint64_t target, int64_t since_ms,
                             struct tide_diag *diag)
{
    const struct refusal *refusal;

    pthread_mutex_lock(&r->lock);
    refusal = tide_map_get(&r->targets, TIDE_MAP_KEY(target));
    if (refusal != NULL && refusal->at_ms >= since_ms)
        tide_diag_set(diag, "%s", refusal->why.text);
    pthread_mutex_unlock(&r->lock);
}

/* ---- Exemptions ---- */

static void expire_exemptions_locked(struct tide__refusals *r, int64_t now_ms)
{
    TIDE_MAP_EACH (struct exemption, oldest, &r->exempt) {
        if (now_ms - oldest->used_ms < TIDE__EXEMPT_MS)
            return;
        r->exempt_bytes -= oldest->bytes;
        tide_map_remove(&r->exempt, &oldest->node);
        tide_mem_free(oldest);
    }
}

bool tide__refusals_exempt(struct tide__refusals *r, struct tide_slice labels, bool is_report,
                           int64_t now_ms)
{
    const uint64_t hash = tide_hash_keyed(labels);
    const size_t bytes = labels.len + TIDE__EXEMPT_SERIES_BYTES;
    struct exemption *exemption;

    pthread_mutex_lock(&r->lock);
    expire_exemptions_locked(r, now_ms);
    exemption = tide_map_get(&r->exempt, TIDE_MAP_KEY(hash));
    if (exemption == NULL && is_report && r->exempt_bytes + bytes <= TIDE__EXEMPT_BYTES_MAX) {
        exemption = tide_map_add(&r->exempt, TIDE_MAP_KEY(hash), sizeof(*exemption));
        r->exempt_bytes += exemption != NULL ? bytes : 0;
    }
    if (exemption != NULL) {
        tide_map_touch(&r->exempt, &exemption->node);
        exemption->used_ms = now_ms;
        exemption->bytes = bytes;
    }
    pthread_mutex_unlock(&r->lock);
    return exemption != NULL;
}

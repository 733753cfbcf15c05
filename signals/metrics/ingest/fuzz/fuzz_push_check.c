/* Property: what tide__write_check() lets in can be applied, once and again, and then read and
 * checkpointed; nothing else gets in. Series get the identity of their labels first, which no
 * mutation finds. */
#include "ingest_private.h"
#include "service/service_private.h"

#include "tide/base/assert.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static size_t uvarint_bytes(size_t value)
{
    size_t bytes = 1;

    for (; value >= 0x80; value >>= 7)
        bytes++;
    return bytes;
}

/* Writes the identity where it stands in bytes: before the count of the labels. */
static void identity_put(uint8_t *bytes, const uint8_t *data, const struct tide_push_series *series,
                         struct tide_hash128 identity)
{
    const struct tide_slice name = series->labels.pairs[0].name;
    const size_t at = (size_t)(name.ptr - data) - uvarint_bytes(name.len) -
                      uvarint_bytes(series->labels.count) - 2 * sizeof(uint64_t);

    memcpy(bytes + at, &identity.hi, sizeof(identity.hi));
    memcpy(bytes + at + sizeof(identity.hi), &identity.lo, sizeof(identity.lo));
}

static void identities_mend(const struct tide_ingester *ingester, uint8_t *bytes,
                            const uint8_t *data, size_t size)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_push push;

    TIDE_ASSERT(arena != NULL);
    if (tide_push_decode((struct tide_slice){data, size}, arena, &push) == TIDE_OK) {
        for (uint32_t i = 0; i < push.series_count; i++)
            if (push.series[i].labels.count > 0)
                identity_put(bytes, data, &push.series[i],
                             tide_labels_identity(push.tenant, push.series[i].labels,
                                                  ingester->identity_seed));
    }
    tide_arena_free(arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_ingester ingester = {
        .shard_count = 1,
        .initial_count = 1,
        .options = {.signals.of[TIDE_SIGNAL_METRICS] = &tide_metrics_signal, .flush_delay_ms = 1}};
    struct ingest ingest = {.ingester = &ingester, .exemplars_max = 10};
    uint8_t *bytes = tide_mem_alloc(size);
    const struct tide_slice item = {bytes, size};
    struct write write = {.signal = tide__push_signal(&ingester, (struct tide_slice){data, size}),
                          .bytes = {.ptr = bytes, .len = size}};
    struct tide_hash128 digest;
    struct tide_shard *shard;

    TIDE_ASSERT(bytes != NULL);
    if (size > 0)
        memcpy(bytes, data, size);
    tide_log_setup(TIDE_LOG_ERROR, TIDE_LOG_LOGFMT);
    identities_mend(&ingester, bytes, data, size);
    ingester.contexts[TIDE_SIGNAL_METRICS] = &ingest;
    tide__ha_counters_init(&ingest.ha_counters);
    if (tide__write_check(&ingester, &write, NULL) == TIDE_OK) {
        TIDE_ASSERT(tide__shard_new(&ingester, 0, &shard) == TIDE_OK);
        for (int i = 0; i < 2; i++)
            TIDE_ASSERT(tide__shard_app(shard).apply(shard, 1, item, NULL) == TIDE_OK);
        TIDE_ASSERT(tide__digest(shard->state, &digest) == TIDE_OK);
        tide__shard_free(shard);
    }
    tide__ha_counters_deinit(&ingest.ha_counters);
    tide_mem_free(bytes);
    return 0;
}

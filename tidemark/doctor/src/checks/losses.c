/* Checks for data that is not stored, is stored twice, has gone, or is deleted sooner than its
 * owner may expect. */
#include "checks_private.h"

#include <inttypes.h>
#include <math.h>

/* Prometheus keeps this much by default, so less is probably a mistake in a long-term store. */
#define RETENTION_MS_MIN (15 * DAY_MS)
/* A mistake of the evening must still be reversible on the next working day. */
#define DELETION_DELAY_MS_MIN DAY_MS
/* As in the alert TidemarkArchiveBehind. */
#define ARCHIVE_LAG_S_MAX 60

struct finding tide__check_flushing(const struct facts *facts)
{
    const double unavailable = facts->gauges[GAUGE_STORE_UNAVAILABLE];
    const double fenced = facts->gauges[GAUGE_FENCED_SHARDS];

    if (facts->settings.blocks.url[0] == '\0')
        return FAILED("blocks.store is none, so samples are never flushed from memory.");
    if (facts->settings.is_read_only)
        return FAILED("blocks.read_only is set, so nothing that is written here can be flushed.");
    if (unavailable > 0)
        return FAILED("%.200s is unavailable, or belongs to another installation.",
                      facts->settings.blocks.url);
    if (fenced > 0)
        return FAILED("Shards are fenced, because somebody else has changed the object store.");
    /* A store counts as available if it can be read, even if it is full or refuses writes. */
    if (facts->has_failed_flushes)
        return FAILED("Flushes to %.200s have failed in the last five minutes.",
                      facts->settings.blocks.url);
    if (isnan(unavailable))
        return tide__finding_without_gauge(GAUGE_STORE_UNAVAILABLE);
    if (isnan(fenced))
        return tide__finding_without_gauge(GAUGE_FENCED_SHARDS);
    return PASSED("The object store was available at its last check, no flush has failed in the "
                  "last five minutes, and no shard is fenced.");
}

struct finding tide__check_recovery_point(const struct facts *facts)
{
    const double lag_s = facts->gauges[GAUGE_ARCHIVE_LAG_S];
    const double gap_s = facts->gauges[GAUGE_ARCHIVE_GAP_S];

    if (facts->settings.is_read_only)
        return NOT_APPLICABLE("This installation only reads its store.");
    /* These gauges are NaN on an ingester that has no archive. */
    if ((isnan(lag_s) || isnan(gap_s)) && facts->incomplete[SOURCE_GAUGES].text[0] != '\0')
        return UNCHECKED("%s", facts->incomplete[SOURCE_GAUGES].text);
    if (isnan(lag_s) || isnan(gap_s))
        return FAILED(
            "There is no WAL archive, so the loss of all disks would cost all that is not "
            "in a bucket: at least the last hours.");
    if (gap_s >= 1)
        return FAILED("The WAL archive has a gap of %s, which no flush has closed yet.",
                      tide__duration_text((int64_t)gap_s * 1000).text);
    return tide__finding(lag_s > ARCHIVE_LAG_S_MAX ? OUTCOME_FAILED : OUTCOME_PASSED,
                         "The loss of all disks would cost the writes of the last %.0f seconds.",
                         ceil(lag_s));
}

struct finding tide__check_lost_blocks(const struct facts *facts)
{
    const double missing = facts->gauges[GAUGE_BLOCKS_MISSING];
    const double lost = facts->gauges[GAUGE_BLOCKS_LOST];

    if (missing > 0)
        return FAILED("The object store lacks blocks: at least %.0f.", missing);
    if (lost > 0)
        return FAILED("No ingester has an intact copy of some blocks: at least %.0f.", lost);
    if (isnan(missing))
        return tide__finding_without_gauge(GAUGE_BLOCKS_MISSING);
    /* Only ingesters that keep the blocks on their own disks have the second gauge. */
    if (isnan(lost) && strcmp(facts->settings.blocks.url, "cluster") == 0)
        return tide__finding_without_gauge(GAUGE_BLOCKS_LOST);
    return PASSED("The ingesters have found no block missing.");
}

struct finding tide__check_retention(const struct facts *facts)
{
    struct offenders limits = {0};

    for (size_t i = 0; i < facts->settings.retention_count; i++) {
        const struct retention *retention = &facts->settings.retentions[i];
        const char *of = retention->tenant[0] != '\0' ? " of " : "";

        if (retention->time_ms > 0 && retention->time_ms < RETENTION_MS_MIN)
            tide__offenders_add(&limits, "retention%s%s is %s", of, retention->tenant,
                                tide__duration_text(retention->time_ms).text);
        if (retention->selector_time_ms > 0 && retention->selector_time_ms < RETENTION_MS_MIN)
            tide__offenders_add(&limits, "with retention_selectors, some series%s%s stay for %s",
                                of, retention->tenant,
                                tide__duration_text(retention->selector_time_ms).text);
        if (retention->bytes > 0)
            tide__offenders_add(&limits, "retention_size%s%s is %.1f GiB", of, retention->tenant,
                                (double)retention->bytes / (1 << 30));
    }
    if (limits.count > 0)
        return FAILED("Samples may be deleted early: %s.", limits.text);
    return PASSED("Each tenant keeps its samples for at least %s, whatever their size.",
                  tide__duration_text(RETENTION_MS_MIN).text);
}

struct finding tide__check_pending_deletion(const struct facts *facts)
{
    const double samples = facts->gauges[GAUGE_GRACE_SAMPLES];

    if (isnan(samples))
        return tide__finding_without_gauge(GAUGE_GRACE_SAMPLES);
    if (samples > 0)
        return FAILED("A changed retention will delete data within an hour.");
    return PASSED("No changed retention is about to delete data.");
}

struct finding tide__check_deletion_delay(const struct facts *facts)
{
    const int64_t delay_ms = facts->settings.deletion_delay_ms;

    return tide__finding(delay_ms < DELETION_DELAY_MS_MIN ? OUTCOME_FAILED : OUTCOME_PASSED,
                         "blocks.deletion_delay is %s.", tide__duration_text(delay_ms).text);
}

struct finding tide__check_rejected_writes(const struct facts *facts)
{
    struct offenders causes = {0};

    for (size_t i = 0; i < facts->refusal_count; i++) {
        const struct refusal *refusal = &facts->refusals[i];

        tide__offenders_add(&causes, "%s of %s (%s)", refusal->signal, refusal->tenant,
                            refusal->reason);
    }
    if (causes.count > 0)
        return FAILED("In the last hour, data was rejected for good: %s.", causes.text);
    return PASSED("Nothing was rejected for good in the last hour.");
}

struct finding tide__check_deduplication(const struct facts *facts)
{
    const struct stored_pair *first = facts->stored_pairs;

    if (facts->stored_pair_count == 0)
        return PASSED("No pair of senders was stored twice in the last five minutes.");
    if (facts->stored_pair_count == 1)
        return FAILED("Tenant %.100s: %.340s", first->tenant, first->message);
    return FAILED("Tenant %.100s: %.340s It is the first of %zu tenants with a pair.",
                  first->tenant, first->message, facts->stored_pair_count);
}

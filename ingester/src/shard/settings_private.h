/* The settings by which a shard accepts pushes and keeps blocks. They are in the log, which changes
 * them, and in checkpoints. So a replay makes the same decisions as the first time, whatever the
 * options are by then. This matters because series are numbered as they are created, and later log
 * entries use these numbers. */
#ifndef TIDE_INGESTER_SHARD_SETTINGS_PRIVATE_H
#define TIDE_INGESTER_SHARD_SETTINGS_PRIVATE_H

#include "tide/base/slice.h"
#include "tide/ingester/ingester.h"
#include "tide/proto/proto.h"
#include "tide/tenant/limits.h"

#include "store.pb-c.h"

/* tenants_max before the log has any settings. */
#define TIDE__TENANTS_MAX_NONE UINT32_MAX

/* The retention of one selector. */
struct selector_rule {
    uint64_t hash; /* This hashes the matchers and the signal. */
    enum tide_signal_id signal;
    int64_t time_ms;
    const struct tide_matcher
        *matchers; /* NULL in settings from the log, which has only the hash. */
    size_t matcher_count;
};
struct tenant_selectors {
    struct tide_slice tenant;
    struct selector_rule *list;
    size_t count;
};
/* By rising name. Unless it is empty, the first entry has no name and is for all other tenants. */
struct selector_table {
    struct tenant_selectors *list;
    size_t count;
};
/* Returns the selectors that apply to a tenant. Never NULL. */
const struct tenant_selectors *tide__selectors_of(const struct selector_table *table,
                                                  struct tide_slice tenant);
/* Returns the shortest time of the selectors with this hash; 0: there is none. */
int64_t tide__selector_time(const struct tenant_selectors *selectors, uint64_t hash);
/* Returns a hash of all tenants, selectors and times; 0: the table is empty. */
uint64_t tide__selectors_hash(const struct selector_table *table);

/* The table of the settings that are one number for a whole shard. Their fields below, their way
 * through the log and through checkpoints, and their merging are made from the rows. Limits for
 * each tenant have their own table, in tide/tenant/shard_limits.h.
 *
 * type     An integer type or bool. A negative value makes a message corrupt.
 * name     The field of struct shard_settings, and of store.Settings.
 * desired  The value that a leader writes into the log. It may use `ingester`, and `options`, which
 *          are those of the last reload.
 * merged   What tide__shard_settings_union() makes of two values: FIRST keeps the first one, EITHER
 *          is their logical or, and ZERO is for a setting that has no bearing on what is deleted.
 * level    The format level that has introduced it. Until that is in force, the log has 0. */
#define TIDE__SHARD_SETTINGS(X)                                                                    \
    /* Limits the heads of each signal. */                                                         \
    X(uint32_t, tenants_max, options->tenants_max, FIRST, 6)                                       \
    /* Limits the series of one tenant in this shard, whatever its own limits are. */              \
    X(uint32_t, series_max, TIDE__SERIES_MAX, FIRST, 6)                                            \
    /* Samples further ahead of the clock are rejected. 0: none are. */                            \
    X(int64_t, future_skew_ms_max, options->future_skew_ms_max, ZERO, 6)                           \
    /* Compactors create downsampled blocks. */                                                    \
    X(bool, downsamples, options->downsamples, EITHER, 6)                                          \
    /* It has no effect, but it is part of the digest that replicas of two versions compare. */    \
    X(bool, has_grace_for_parts, true, ZERO, 6)                                                    \
    /* A size times this number is the limit for all shards of a tenant together. It is 0 in */    \
    /* settings of format level 6, with which each shard enforces the part for its keys. */        \
    X(uint32_t, size_factor, ingester->initial_count, ZERO, 7)                                     \
    /* Exemplars alone keep no head alive. Replicas with different limits have different ones. */  \
    X(bool, prunes_exemplars, true, ZERO, 9)                                                       \
    /* A grace period also protects what a jump of the clock is about to make too old, and a */    \
    /* shared block of which less than one sample is estimated to belong to the shard. */          \
    X(bool, has_extended_grace, true, ZERO, 9)

struct shard_settings {
#define FIELD(type, name, desired, merged, level) type name;
    TIDE__SHARD_SETTINGS(FIELD)
#undef FIELD
    struct tide_retention
        retention; /* For all other tenants. Sizes are those of an initial shard. */
    const struct tide_tenant_retention *tenants; /* By rising name, each once. */
    size_t tenant_count;
    struct selector_table selectors;
    struct tide_limits_table
        series;               /* The log has only the part `shard` of the limits, and the owners. */
    struct tide_arena *arena; /* Holds the lists. NULL: they are borrowed, or there are none. */
};
void tide__shard_settings_deinit(struct shard_settings *settings);

/* Returns the oldest time that a retention of time_ms keeps; INT64_MIN if it keeps all, or if
 * now_ms is INT64_MIN. */
static inline int64_t tide__time_before(int64_t now_ms, int64_t time_ms)
{
    return time_ms == 0 || time_ms == TIDE_RETENTION_FOREVER || now_ms < INT64_MIN + time_ms
               ? INT64_MIN
               : now_ms - time_ms;
}

/* Returns the retention of a tenant for one signal. */
struct tide_signal_retention tide__shard_settings_retention(const struct shard_settings *settings,
                                                            enum tide_signal_id signal,
                                                            struct tide_slice tenant);

/* Returns the time before which these settings delete the tenant's samples in memory; INT64_MIN:
 * they keep all. */
int64_t tide__retention_head_cut(const struct shard_settings *settings, enum tide_signal_id signal,
                                 struct tide_slice tenant, int64_t now_ms);
/* Returns that time if it is later than with the previous settings, or else INT64_MIN. */
int64_t tide__retention_new_cut(const struct shard_settings *previous,
                                const struct shard_settings *settings, enum tide_signal_id signal,
                                struct tide_slice tenant, int64_t now_ms);

/* Returns how long samples of the tenant stay while they are not downsampled yet: as long as their
 * downsampled blocks would. 0: they do not wait for downsampling. May be TIDE_RETENTION_FOREVER. */
int64_t tide__shard_settings_downsampling_wait(const struct shard_settings *settings,
                                               enum tide_signal_id signal,
                                               struct tide_slice tenant);

/* Returns the shortest time of the tenant's selectors that the old settings do not have, or have
 * with a longer time; 0: there is no such selector. */
int64_t tide__shard_settings_new_selector_time(const struct shard_settings *before,
                                               const struct shard_settings *after,
                                               enum tide_signal_id signal,
                                               struct tide_slice tenant);

/* Returns whether the new settings have a lower limit on the size of the tenant's blocks. */
bool tide__shard_settings_keep_fewer_bytes(const struct shard_settings *before,
                                           const struct shard_settings *after,
                                           enum tide_signal_id signal, struct tide_slice tenant);

/* Returns whether the new settings keep some tenant's samples, raw blocks or downsampled blocks for
 * a shorter time, or fewer bytes of them, than the old settings. */
bool tide__shard_settings_keep_less(const struct shard_settings *before,
                                    const struct shard_settings *after);

/* Creates settings whose retention keeps all that a or b keeps. They borrow nothing. Their other
 * limits have no meaning. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__shard_settings_union(const struct shard_settings *a,
                                                           const struct shard_settings *b,
                                                           struct shard_settings *out);

/* Returns the message in arena, or NULL if there is no memory. It borrows from the settings. Sizes
 * are divided by `shards`, which is at least 1. */
Store__Settings *tide__shard_settings_to_message(const struct shard_settings *settings,
                                                 uint32_t shards, struct tide_arena *arena);
/* Appends the encoded message. Equal settings give equal bytes. */
void tide__shard_settings_write(const struct shard_settings *settings, uint32_t shards,
                                struct tide_buf *out);
/* Does the same, but leaves out the settings and limits that are newer than a format level. */
void tide__shard_settings_write_for(const struct shard_settings *settings, uint32_t shards,
                                    uint32_t format_level, struct tide_buf *out);
/* Returns whether both have the same encoding. Without the memory to find out, returns false. */
bool tide__shard_settings_equal(const struct shard_settings *a, const struct shard_settings *b);
/* Copies the settings, to be freed by tide__shard_settings_deinit(). Errors: TIDE_ERR_CORRUPT,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__shard_settings_from_message(const Store__Settings *message,
                                                                  struct shard_settings *out);

#endif

#include "tide/tenant/shard_limits.h"

bool tide_limits_count_series(const struct tide_shard_limits *limits)
{
    return limits->has_owner_overrides ||
           !tide_limits_quotas_eq(limits, &(const struct tide_shard_limits){0});
}

bool tide_limits_quotas_eq(const struct tide_shard_limits *a, const struct tide_shard_limits *b)
{
#define COMPARE(type, name, message, is_quota, level)                                              \
    if ((is_quota) && a->name != b->name)                                                          \
        return false;
    TIDE_SHARD_LIMITS(COMPARE)
#undef COMPARE
    return true;
}

void tide_limits_quotas_clear(struct tide_shard_limits *limits)
{
#define CLEAR(type, name, message, is_quota, level)                                                \
    if (is_quota)                                                                                  \
        limits->name = 0;
    TIDE_SHARD_LIMITS(CLEAR)
#undef CLEAR
}

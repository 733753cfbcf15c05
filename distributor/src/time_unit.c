#include "time_unit_private.h"

#include "tide/base/clock.h"

#define DAY_S 86400.0

static const struct {
    const char *name;
    int64_t ns;
} units[] = {
    {"nanoseconds", 1}, {"microseconds", 1000}, {"milliseconds", 1000000}, {"seconds", 1000000000}};

bool tide__time_has_wrong_unit(double time_s, int64_t unit_ns, int64_t now_ms, int years,
                               struct tide_diag *why)
{
    const double now_s = (double)now_ms / 1000, first_s = now_s - years * 366 * DAY_S;
    const char *expected = NULL, *meant = NULL;

    if (!tide__time_is_ordinary((int64_t)first_s * 1000))
        return false; /* The clock is wrong. */
    for (size_t i = 0; i < sizeof(units) / sizeof(units[0]); i++) {
        const double meant_s = time_s / (double)unit_ns * (double)units[i].ns;

        if (units[i].ns == unit_ns)
            expected = units[i].name;
        else if (meant_s >= first_s && meant_s <= now_s + DAY_S)
            meant = units[i].name;
    }
    if (expected == NULL || meant == NULL)
        return false;
    tide_diag_set(why, "the timestamp is %s: it seems to be in %s, but must be in %s",
                  time_s < now_s ? "in January 1970" : "too far in the future", meant, expected);
    return true;
}

bool tide__sample_has_wrong_unit(int64_t ts_ms, int64_t unit_ns, struct tide_diag *why)
{
    /* One year only, because test data for PromQL begins in 1970 on purpose. */
    return tide__time_has_wrong_unit((double)ts_ms / 1000, unit_ns, tide_clock_wall_ms(), 1, why);
}

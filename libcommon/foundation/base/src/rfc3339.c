#include "tide/base/rfc3339.h"

#include <stdio.h>
#include <time.h>

#include "tide/base/integer.h"

char *tide_rfc3339_write(int64_t time, int64_t per_second, int decimals,
                         char text[TIDE_RFC3339_TEXT_MAX])
{
    const time_t seconds = (time_t)tide_floor_div(time, per_second);
    const int64_t ns = (time % per_second + per_second) % per_second * (1000000000 / per_second);
    struct tm tm;
    size_t len;

    if (gmtime_r(&seconds, &tm) == NULL) {
        snprintf(text, TIDE_RFC3339_TEXT_MAX, "%lld s", (long long)seconds);
        return text;
    }
    len = strftime(text, TIDE_RFC3339_TEXT_MAX, "%Y-%m-%dT%H:%M:%S.", &tm);
    snprintf(text + len, TIDE_RFC3339_TEXT_MAX - len, "%09d", (int)ns);
    len += decimals == TIDE_RFC3339_SHORTEST ? 9 : (size_t)decimals;
    while (decimals == TIDE_RFC3339_SHORTEST && text[len - 1] == '0')
        len--;
    if (text[len - 1] == '.')
        len--;
    memcpy(text + len, "Z", 2);
    return text;
}

#include "tide/base/rfc3339.h"

#include <stdio.h>
#include <time.h>

char *tide_rfc3339_format(int64_t ns, char text[TIDE_RFC3339_TEXT_MAX])
{
    const time_t seconds = (time_t)(ns / 1000000000);
    struct tm tm = {0};
    size_t len;

    (void)gmtime_r(&seconds, &tm);
    len = strftime(text, TIDE_RFC3339_TEXT_MAX, "%Y-%m-%dT%H:%M:%S", &tm);
    len +=
        (size_t)snprintf(text + len, TIDE_RFC3339_TEXT_MAX - len, ".%09d", (int)(ns % 1000000000));
    while (text[len - 1] == '0')
        len--;
    if (text[len - 1] == '.')
        len--;
    memcpy(text + len, "Z", 2);
    return text;
}

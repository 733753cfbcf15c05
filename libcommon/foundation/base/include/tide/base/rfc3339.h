/* Writes times by RFC 3339. number.h reads them. */
#ifndef TIDE_BASE_RFC3339_H
#define TIDE_BASE_RFC3339_H

#include "tide/base/slice.h"

#define TIDE_RFC3339_TEXT_MAX 64

/* For `decimals`: as many as the time needs. */
#define TIDE_RFC3339_SHORTEST (-1)

/* Writes a time in UTC and a NUL, and returns text. A time beyond the system's calendar is written
 * as a number of seconds.
 *
 * time        Since 1970, in units of which a second has per_second: 1, 1000, ... 1000000000.
 * decimals    0 to 9. The time is rounded down to them. */
char *tide_rfc3339_write(int64_t time, int64_t per_second, int decimals,
                         char text[TIDE_RFC3339_TEXT_MAX]);

/* Writes nanoseconds in the shortest form, as Go's RFC3339Nano does. */
static inline char *tide_rfc3339_format(int64_t ns, char text[TIDE_RFC3339_TEXT_MAX])
{
    return tide_rfc3339_write(ns, 1000000000, TIDE_RFC3339_SHORTEST, text);
}

#endif

/* Writes times by RFC 3339. number.h reads them. */
#ifndef TIDE_BASE_RFC3339_H
#define TIDE_BASE_RFC3339_H

#include "tide/base/slice.h"

#define TIDE_RFC3339_TEXT_MAX 64

/* Writes a time in UTC, with as many decimals as it needs, and a NUL. ns is not negative. Returns
 * text. */
char *tide_rfc3339_format(int64_t ns, char text[TIDE_RFC3339_TEXT_MAX]);

#endif

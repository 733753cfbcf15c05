/* Numbers, durations and sizes as programs write them into logs. Each function reads the whole
 * text, and returns false if it is invalid or out of range. All are pure. */
#ifndef TIDE_BASE_UNITS_H
#define TIDE_BASE_UNITS_H

#include "tide/base/slice.h"

#define TIDE_NS_PER_MS INT64_C(1000000)

/* Reads a number as Go's strconv.ParseFloat() does, also "1_000" and "0x1p-2". */
bool tide_units_parse_number(struct tide_slice text, double *out);
/* Reads a duration as Go's time.ParseDuration() does, such as "-1h2.5s". It has no days. */
bool tide_units_parse_duration(struct tide_slice text, int64_t *out_ns);
/* Reads a size such as "42", "1.5 kB" or "1,024MiB", rounded down. Units may have any case. */
bool tide_units_parse_bytes(struct tide_slice text, uint64_t *out);
/* Returns the bytes of a unit such as "", "k", "MB" or "GiB", or 0 if it is unknown. */
double tide_units_size_factor(struct tide_slice unit);

/* Converts nanoseconds to seconds, with the result of Go's Duration.Seconds(). */
static inline double tide_units_seconds(int64_t ns)
{
    const int64_t whole = ns / 1000000000;

    return (double)whole + (double)(ns % 1000000000) / 1e9;
}

#endif

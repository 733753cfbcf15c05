/* Numbers, durations and times as text, in the forms of Go and Prometheus. */
#ifndef TIDE_BASE_NUMBER_H
#define TIDE_BASE_NUMBER_H

#include "tide/base/slice.h"

/* Length of the longest text that tide_number_format() writes: the largest float64 has 309
 * digits. */
#define TIDE_NUMBER_TEXT_MAX 352

/* Writes the shortest text that reads back as the same float64, without an exponent, as Go's
 * strconv.FormatFloat(v, 'f', -1, 64) does; or "NaN", "+Inf", "-Inf". Returns its length, at most
 * TIDE_NUMBER_TEXT_MAX. Writes no NUL. */
size_t tide_number_format(double v, char *text);
/* Writes v with up to 20 digits. Returns the end of the text. */
char *tide_number_put_u64(char *to, uint64_t v);
/* Writes v as the Prometheus HTTP API writes sample values: like tide_number_format(), but with an
 * exponent of at least two digits if the magnitude is below 1e-6 or at least 1e21. */
size_t tide_number_format_api(double v, char *text);
/* Writes v like Go's FormatFloat(v, 'g', -1, 64): with an exponent if that is below -4 or at least
 * 6, as in "1e+06". For /metrics and PromQL text. */
size_t tide_number_format_g(double v, char *text);
/* Writes v like Go's FormatFloat(v, 'e', -1, 64): always with an exponent, as in "1.5e+00". */
size_t tide_number_format_e(double v, char *text);
/* Reads the whole slice as a float64, correctly rounded. Accepts Go's ParseFloat syntax without
 * underscores and hexadecimal numbers: decimals, exponents, and "inf", "infinity" and "nan" in any
 * case. Numbers that are too large become infinite, as in PromQL. Returns false if the text is not
 * a number. */
bool tide_number_parse(struct tide_slice text, double *out);
/* Reads the whole slice as a decimal integer. Returns false if it is anything else or out of
 * range. */
bool tide_number_parse_i64(struct tide_slice text, int64_t *out);
/* Reads a Prometheus duration: "1h30m", with the units y w d h m s ms in this order, or "0".
 * Returns false if the text is invalid, negative, or longer than 292 years (int64 nanoseconds,
 * Prometheus' own limit). */
bool tide_duration_parse(struct tide_slice text, int64_t *out_ms);
/* Reads a duration of the configuration or the command line. It may also have months after the
 * years, as in "13mo" or "1y6mo". A month has 31 days, so that no month is cut short. PromQL and
 * rule files have no months, as in Prometheus. */
bool tide_duration_parse_months(struct tide_slice text, int64_t *out_ms);
/* Returns whether a duration consists of minutes alone, such as "13m". As a retention that is
 * nearly always meant as months. */
bool tide_duration_is_minutes(struct tide_slice text);
/* The format of the error for such a retention. The arguments are the key, then three times the
 * text. */
#define TIDE_RETENTION_IN_MINUTES                                                                  \
    "%s: \"%s\" means minutes: write %so for months, or %s0s if you do mean minutes"
/* Writes a duration as Prometheus' model.Duration prints it: "1d2h", "0s". ms must not be negative.
 * Returns the length, at most 64 bytes. */
size_t tide_duration_format(int64_t ms, char *text);

/* Times are limited to this magnitude, so that the sum of a time, a range and an offset cannot
 * overflow. */
#define TIDE_TIME_MS_MAX (INT64_MAX / 4)
/* Converts seconds to milliseconds, rounded and limited to TIDE_TIME_MS_MAX. seconds must not be
 * NaN. */
int64_t tide_seconds_to_ms(double seconds);
/* Reads a time as milliseconds since 1970, from seconds ("1700000000.5"), from RFC 3339 with a time
 * zone, or from the text of Prometheus' earliest or latest time. Returns false for any other text.
 */
bool tide_time_parse(struct tide_slice text, int64_t *out_ms);
/* Reads RFC 3339 with a time zone as nanoseconds since 1970. Times before 1678 and after 2261
 * become -INT64_MAX and INT64_MAX. Returns false for any other text. */
bool tide_time_parse_rfc3339_ns(struct tide_slice text, int64_t *out_ns);
/* Does the same for a calendar date of ISO 8601 with an optional time, in the extended or the basic
 * format. Each part after the year may be the last, and without a zone the time is UTC. As in many
 * logs, a blank may replace the T and precede the zone, the date may have slashes, and the zone may
 * be UTC or GMT. */
bool tide_time_parse_iso8601_ns(struct tide_slice text, int64_t *out_ns);

#endif

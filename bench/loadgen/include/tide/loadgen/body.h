/* Bodies of remote_write 1.0 for series that are sent repeatedly. Their labels are encoded and
 * compressed once. A scrape then only puts its times and values into the compressed body, which
 * takes some nanoseconds for each sample. */
#ifndef TIDE_LOADGEN_BODY_H
#define TIDE_LOADGEN_BODY_H

#include "tide/base/binary.h"
#include "tide/labels/labels.h"

/* Series that share their timestamps have the same clock: a number from 0, up to this. */
#define TIDE_BODY_CLOCKS_MAX ((uint32_t)1 << 26)

/* Memory for building bodies, which a thread reuses. Zeroed at first. */
struct tide_body_scratch {
    uint32_t *symbols;
    size_t symbol_count;
    size_t symbol_capacity;
    struct tide_buf labels;
    uint32_t clock_count;
    uint32_t value_count;
};
void tide_body_scratch_deinit(struct tide_body_scratch *scratch);

/* A compressed body in which each time and value can be replaced. One thread at a time. */
struct tide_body {
    uint8_t *bytes; /* Snappy's block format: send them as they are. */
    size_t len;
    uint32_t *values; /* Where each value is in bytes, in the order of tide_body_series(). */
    uint32_t value_count;
    struct tide_body_time *times; /* Sorted by clock. */
    uint32_t *first_time;         /* Index in times where each clock begins, and the end. */
    uint32_t clock_count;
};
void tide_body_deinit(struct tide_body *body);

void tide_body_begin(struct tide_body_scratch *scratch);
/* Adds a series with one sample for each clock from first_clock on. */
void tide_body_series(struct tide_body_scratch *scratch, struct tide_labels labels,
                      uint32_t first_clock, uint32_t sample_count);
/* Compresses what was added. All times and values are unset. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_body_end(struct tide_body_scratch *scratch,
                                              struct tide_body *out);

/* Sets the time of a clock. Only times in the years 1970 to 2109 have room. */
void tide_body_set_time(struct tide_body *body, uint32_t clock, int64_t ms);
static inline void tide_body_set_value(struct tide_body *body, uint32_t index, uint64_t bits)
{
    tide_store_le64(body->bytes + body->values[index], bits);
}

#endif

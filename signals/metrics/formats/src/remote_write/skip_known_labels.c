/* Skims series whose labels the caller may know. A sender repeats the label records of a series,
 * byte by byte, with each sample. What follows from these bytes need not be found again each time:
 * that they are label records, where the last one ends, and that the sample comes next. */
#include "scanner_private.h"

#include "tide/base/assert.h"
#include "tide/base/binary.h"

/* A Sample record at the end of a series: its tag and length, the value, and the timestamp, whose
 * varint takes 6 bytes from 1971 to 2109. A value of 0 is omitted. */
#define TIME_BYTES 7
#define ZERO_BYTES (2 + TIME_BYTES)
#define VALUE_BYTES 9
#define SAMPLE_BYTES (2 + VALUE_BYTES + TIME_BYTES)

/* Reads the last 8 bytes of a record, the last 7 of which are a timestamp if this returns true. */
static bool read_time(uint64_t last, int64_t *ts_ms)
{
    const uint64_t varint = last >> 16;
    const uint64_t pairs = (varint & 0x007f007f007f) | (varint & 0x7f007f007f00) >> 1;

    *ts_ms = (int64_t)((pairs & 0x3fff) | (pairs >> 2 & 0xfffc000) | (pairs >> 4 & 0x3fff0000000));
    return (last >> 8 & 0xff) == TIDE_WIRE_TAG(2, TIDE_WIRE_VARINT) &&
           (varint & 0x808080808080) == 0x008080808080;
}

/* Reads the sample at the end of a record. Returns how many bytes it takes, or 0 if there is none
 * of the usual form. */
static size_t read_last_sample(struct tide_slice message, struct tide_sample *out)
{
    const uint8_t *end;

    if (message.len <= SAMPLE_BYTES)
        return 0;
    end = message.ptr + message.len;
    if (!read_time(tide_load_le64(end - 8), &out->ts_ms))
        return 0;
    if (end[-SAMPLE_BYTES] == TIDE_WIRE_TAG(V1_SERIES_SAMPLES, TIDE_WIRE_BYTES) &&
        end[1 - SAMPLE_BYTES] == SAMPLE_BYTES - 2 &&
        end[2 - SAMPLE_BYTES] == TIDE_WIRE_TAG(1, TIDE_WIRE_64)) {
        out->bits = tide_load_le64(end + 3 - SAMPLE_BYTES);
        return SAMPLE_BYTES;
    }
    out->bits = 0;
    return end[-ZERO_BYTES] == TIDE_WIRE_TAG(V1_SERIES_SAMPLES, TIDE_WIRE_BYTES) &&
                   end[1 - ZERO_BYTES] == ZERO_BYTES - 2
               ? ZERO_BYTES
               : 0;
}

/* Reads the head of a series whose length takes one or two bytes, as nearly all do. Returns false
 * if something else is there. */
static bool read_head(const struct tide_wire *w, struct tide_slice *message)
{
    const uint8_t *at = w->at;
    size_t len;

    if (w->end - at < 3 || *at++ != TIDE_WIRE_TAG(V1_TIMESERIES, TIDE_WIRE_BYTES))
        return false;
    len = *at++;
    if (len >= 0x80) {
        if (*at >= 0x80)
            return false;
        len = (len & 0x7f) | (size_t)*at++ << 7;
    }
    *message = (struct tide_slice){at, len};
    return len <= (size_t)(w->end - at);
}

bool tide_write_skim(struct tide_write_scanner *scanner, struct tide_write_skimmed *out)
{
    struct tide_slice message;
    size_t sample_bytes;

    if (scanner->version != TIDE_WRITE_V1 || scanner->series_index >= scanner->limits->series_max ||
        scanner->sample_total >= scanner->limits->samples_max ||
        !read_head(&scanner->wire, &message))
        return false;
    sample_bytes = read_last_sample(message, &out->sample);
    if (sample_bytes == 0)
        return false;
    out->message = message;
    out->wire_labels = (struct tide_slice){message.ptr, message.len - sample_bytes};
    out->index = scanner->series_index++;
    scanner->sample_total++;
    scanner->wire.at = message.ptr + message.len;
    return true;
}

enum tide_err tide_write_reread(struct tide_write_scanner *scanner,
                                const struct tide_write_skimmed *skimmed,
                                struct tide_write_item *out, struct tide_diag *diag)
{
    TIDE_ASSERT(scanner->sample_total > 0);
    scanner->sample_total--; /* Its samples are counted again. */
    return tide__write_series(scanner, skimmed->message, skimmed->index, out, diag);
}

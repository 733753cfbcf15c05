/* A timestamp is stored as its distance from the previous one of its run, or from the chunk's
 * oldest if it begins a run. Distances count in their greatest common divisor, because many senders
 * have only milliseconds. */
#include "times_private.h"

#include "tide/base/integer.h"

static uint64_t greatest_common_divisor(const uint64_t *values, size_t count)
{
    uint64_t divisor = 0;

    for (size_t i = 0; i < count && divisor != 1; i++)
        divisor = tide_gcd(values[i], divisor);
    return divisor == 0 ? 1 : divisor;
}

void tide__logs_times_write(struct tide_frame_writer *writer, const int64_t *times_ns,
                            struct tide__logs_directory *directory)
{
    const size_t start = writer->out.len;
    int64_t min_ns = INT64_MAX;
    uint64_t *deltas, unit_ns;
    size_t count = 0;

    for (size_t i = 0; i < directory->run_count; count += directory->runs[i++].count)
        if (times_ns[count] < min_ns)
            min_ns = times_ns[count];
    deltas = tide_frame_writer_array(writer, count, sizeof(*deltas));
    if (deltas == NULL)
        return;
    count = 0;
    for (size_t i = 0; i < directory->run_count; i++)
        for (size_t j = 0; j < directory->runs[i].count; j++, count++)
            deltas[count] = (uint64_t)(times_ns[count] - (j == 0 ? min_ns : times_ns[count - 1]));
    unit_ns = greatest_common_divisor(deltas, count);
    for (size_t i = 0; i < count && unit_ns > 1; i++)
        deltas[i] /= unit_ns;
    tide_buf_u64(&writer->out, (uint64_t)min_ns);
    tide_buf_uvarint(&writer->out, unit_ns);
    writer->long_matches_only = true;
    tide_frame_put_integers(writer, deltas, count);
    writer->long_matches_only = false;
    directory->times = tide__logs_section_end(writer, start);
}

bool tide__logs_times_read(struct tide__logs_input *input)
{
    const struct tide__logs_directory *directory = &input->directory;
    struct tide_frame_reader *reader = &input->reader;
    uint64_t min_ns, unit_ns, delta_max, *values, *value;

    if (input->times_ns != NULL)
        return true;
    if (!tide__logs_section_open(input, &directory->times))
        return false;
    min_ns = tide_get_u64(&reader->section);
    unit_ns = tide_get_uvarint(&reader->section);
    delta_max = unit_ns == 0 ? UINT64_MAX : INT64_MAX / unit_ns;
    values = value = tide_frame_get_integers(reader, directory->lines.count);
    if (values == NULL || !tide_frame_expect(reader, min_ns <= INT64_MAX))
        return false;
    for (size_t i = 0; i < directory->run_count; i++) {
        uint64_t time_ns = min_ns;

        for (const uint64_t *end = value + directory->runs[i].count; value < end; value++) {
            time_ns += *value * unit_ns;
            if (*value > delta_max || time_ns > INT64_MAX)
                return tide_frame_expect(reader, false);
            *value = time_ns;
        }
    }
    input->times_ns = (const int64_t *)values;
    return tide__logs_section_close(input);
}

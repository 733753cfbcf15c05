/* Stores which entry of a dictionary each row has.
 *
 * Entries are numbered in the order of their first use. Most rows repeat the entry of the last span
 * of the same group, which has the same operation, or that of the span before, which is as a rule
 * of the same trace. So a row has a code of two bits, the first of these that applies:
 *
 *   AS_IN_GROUP  the same entry as the last row of its group
 *   AS_BEFORE    the same entry as the row before
 *   NEW          the first entry that was not used yet
 *   STORED       another one, whose number is next in a list behind the codes
 *
 * The writer and the reader keep the same state, and update it in the same way after each row. A
 * dictionary with one entry needs no codes. */
#include "chunk_private.h"

#include "tide/base/arena.h"
#include "tide/base/assert.h"

enum { AS_IN_GROUP, AS_BEFORE, NEW, STORED };

static inline size_t row_at(struct tide__rows rows, size_t i)
{
    return rows.rows == NULL ? i : rows.rows[i];
}

void tide__codes_write(struct tide_frame_writer *writer, struct tide__rows rows,
                       const uint32_t *numbers, uint32_t entry_count)
{
    const size_t bytes = (rows.count + 3) / 4;
    uint8_t *codes = tide_frame_writer_array(writer, bytes, 1);
    uint64_t *stored = tide_frame_writer_array(writer, rows.count, sizeof(*stored));
    uint32_t *latest = tide_frame_writer_array(writer, rows.group_count + 1, sizeof(*latest));
    uint32_t before = 0, known = 0;
    size_t stored_count = 0;

    if (codes == NULL || stored == NULL || latest == NULL || entry_count <= 1)
        return;
    memset(codes, 0, bytes);
    memset(latest, 0, (rows.group_count + 1) * sizeof(*latest));
    for (size_t i = 0; i < rows.count; i++) {
        uint32_t *in_group = &latest[rows.groups[row_at(rows, i)]];
        const uint32_t number = numbers[i];
        const unsigned code = number == *in_group ? AS_IN_GROUP
                              : number == before  ? AS_BEFORE
                              : number > known    ? NEW
                                                  : STORED;

        TIDE_ASSERT_SLOW(number > 0);
        TIDE_ASSERT_SLOW(number <= known + 1);
        codes[i / 4] |= (uint8_t)(code << i % 4 * 2);
        known += code == NEW;
        stored[stored_count] = number;
        stored_count += code == STORED;
        *in_group = before = number;
    }
    TIDE_ASSERT(known == entry_count); /* Readers check that each entry is used. */
    tide_buf_uvarint(&writer->out, stored_count);
    tide_frame_put(writer, (struct tide_slice){codes, bytes});
    tide_frame_put_integers(writer, stored, stored_count);
}

static void codes_read(struct tide_frame_reader *reader, struct tide__rows rows,
                       uint32_t entry_count, uint32_t *out)
{
    const size_t stored_count = (size_t)tide_get_uvarint_max(&reader->section, rows.count);
    const struct tide_slice codes = tide_frame_get(reader, (rows.count + 3) / 4);
    /* One more than these can be read, because of the padding. */
    const uint64_t *stored = tide_frame_get_integers(reader, stored_count);
    uint32_t *latest = tide_frame_reader_array(reader, rows.group_count + 1, sizeof(*latest));
    uint32_t number = 0, known = 0;
    size_t used = 0;
    bool is_valid = true;

    if (stored == NULL || latest == NULL ||
        !tide_frame_expect(reader, codes.len == (rows.count + 3) / 4))
        return;
    memset(latest, 0, (rows.group_count + 1) * sizeof(*latest));
    for (size_t i = 0; i < rows.count && used <= stored_count; i++) {
        const size_t row = row_at(rows, i);
        const unsigned code = (unsigned)codes.ptr[i / 4] >> i % 4 * 2 & 3;
        uint32_t *in_group = &latest[rows.groups[row]];
        /* A table, because the processor could not predict branches. */
        const uint32_t choices[] = {*in_group, number, known + 1, (uint32_t)stored[used]};

        TIDE_ASSERT_SLOW(rows.groups[row] <= rows.group_count);
        out[row] = *in_group = number = choices[code];
        known += code == NEW;
        used += code == STORED;
        is_valid &= number - 1 < known;
    }
    (void)tide_frame_expect(reader, is_valid && used == stored_count && known == entry_count);
}

bool tide__codes_read(struct tide_frame_reader *reader, struct tide__rows rows,
                      uint32_t entry_count, uint32_t *out)
{
    const void *mark = tide_arena_mark(reader->arena);

    if (entry_count > 1)
        codes_read(reader, rows, entry_count, out);
    else
        for (size_t i = 0; i < rows.count; i++)
            out[row_at(rows, i)] = 1;
    tide_arena_rewind(reader->arena, mark);
    return tide_frame_expect(reader, (entry_count == 0) == (rows.count == 0));
}

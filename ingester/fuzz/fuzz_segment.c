/* Property: any object is a segment of the WAL archive or is refused, and no section reaches beyond
 * its object. The input is also tried as a header and the frames of its sections, with the
 * checksums that no mutation finds:
 *
 *   input := bytes header, section* */
#include "archive/archive_private.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Implements tide_blob.read; context is a slice. */
static enum tide_err read_slice(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                                struct tide_diag *diag)
{
    const struct tide_slice *object = context;

    (void)diag;
    TIDE_ASSERT(offset <= object->len);
    TIDE_ASSERT(len <= object->len - offset);
    tide_buf_add(out, object->ptr + offset, len);
    return tide_buf_ok(out);
}

/* Does with an extent what a replay does first, which uses its signal as an index. */
static void use_extent(const Archive__Extent *message)
{
    const struct extent extent = tide__extent_from_message(message);
    const struct coverage coverage = {.purged_index = 0};

    TIDE_ASSERT(extent.signal < TIDE_SIGNALS);
    TIDE_ASSERT(extent.last_index + 1 > extent.first_index);
    (void)tide__extent_is_needed(&extent, &extent.range, &coverage, 1);
}

static void read_object(struct tide_slice object)
{
    const struct tide_blob blob = {.context = &object, .size = object.len, .read = read_slice};
    struct segment_reader reader;

    if (tide__segment_reader_open_blob(blob, &reader, NULL) == TIDE_OK) {
        const Archive__Header *header = reader.header;
        struct segment previous;
        struct tide_slice content;

        if (tide__segment_parse_name(header->previous, &previous))
            TIDE_ASSERT(previous.number < TIDE__PERIOD_SEGMENTS_MAX);
        for (size_t i = 0; i < header->n_totals; i++)
            use_extent(header->totals[i]);
        for (size_t i = 0; i < header->n_sections; i++) {
            use_extent(header->sections[i]->extent);
            if (tide__segment_read(&reader, i, header->n_sections - 1, &content, NULL) == TIDE_OK)
                (void)tide_crc32c(0, content); /* The sanitizer checks each byte. */
        }
    }
    tide__segment_reader_close(&reader);
}

/* Appends an object with a header and sections, and with the right checksums. */
static void seal(const Archive__Header *header, struct tide_slice sections, struct tide_buf *out)
{
    struct tide_reader rest = tide_reader(sections);
    struct tide_buf message = {0}, frame = {0};

    for (size_t i = 0; i < header->n_sections; i++)
        header->sections[i]->crc =
            tide_crc32c(0, tide_get_slice(&rest, header->sections[i]->bytes));
    tide_proto_write(header, &message);
    tide_buf_uvarint(&frame, 2 * message.len); /* This frame is not compressed. */
    tide_buf_slice(&frame, tide_buf_view(&message));
    tide_buf_slice(out, TIDE_SLICE("TIDEWALA"));
    tide_buf_u32(out, (uint32_t)frame.len);
    tide_buf_u32(out, tide_crc32c(0, tide_buf_view(&frame)));
    tide_buf_slice(out, tide_buf_view(&frame));
    tide_buf_slice(out, sections);
    tide_buf_deinit(&message);
    tide_buf_deinit(&frame);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_reader input = tide_reader((struct tide_slice){data, size});
    struct tide_buf object = {0};
    struct tide_arena *arena;
    enum tide_err err;
    const Archive__Header *header =
        tide_proto_read_new(&archive__header__descriptor, tide_get_bytes(&input), &arena, &err);

    read_object((struct tide_slice){data, size});
    if (header != NULL) {
        seal(header, input.rest, &object);
        read_object(tide_buf_view(&object));
    }
    tide_buf_deinit(&object);
    tide_arena_free(arena);
    return 0;
}

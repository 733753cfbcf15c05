/* Property: reading a frame from another node reads nothing past its end and gives all of its
 * messages or none; what is accepted and written again is read to the same messages.
 *
 * Input: what follows the magic and the checksum, which are put in front here: otherwise nothing
 * would ever be accepted. */
#include "node/wire_private.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"
#include "tide/base/knobs.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool read_all(struct tide_buf *frame, struct tide__received **out)
{
    enum tide_err err = tide__frame_read(frame, out);

    TIDE_ASSERT(frame->ptr == NULL);
    TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_CORRUPT);
    return err == TIDE_OK;
}

/* Frees the list. */
static void write_all(struct tide__received *list, struct tide_buf *out)
{
    struct tide__frame frame = {{0}, 0};
    enum tide_err err;

    while (list != NULL) {
        struct tide__received *next = list->next;
        uint32_t entry = 0;

        tide__frame_add(&frame, list->group, &list->message, &entry);
        TIDE_ASSERT(entry == list->message.entry_count);
        tide__received_free(list);
        list = next;
    }
    err = tide__frame_end(&frame, out);
    TIDE_ASSERT(err == TIDE_OK);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_buf frame = {0}, once = {0}, twice = {0}, copy = {0};
    struct tide__received *list;

    if (size > tide_knobs.raft_frame_bytes / 4)
        return 0;
    tide_buf_add(&frame, "TRF\1", 4);
    tide_buf_u32(&frame, tide_crc32c(0, (struct tide_slice){data, size}));
    tide_buf_add(&frame, data, size);
    if (!read_all(&frame, &list) || list == NULL)
        return 0;
    write_all(list, &once);
    tide_buf_slice(&copy, tide_buf_view(&once));
    TIDE_ASSERT(read_all(&copy, &list));
    write_all(list, &twice);
    TIDE_ASSERT(tide_slice_eq(tide_buf_view(&once), tide_buf_view(&twice)));
    tide_buf_deinit(&once);
    tide_buf_deinit(&twice);
    return 0;
}

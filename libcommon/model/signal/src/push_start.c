#include "tide/signal/push_start.h"

#include "tide/base/binary.h"
#include "tide/base/hash.h"
#include "tide/base/text.h"

#define CLOCK_OFFSET 1u

void tide_push_start_write(struct tide_push_format format, struct tide_slice tenant,
                           int64_t clock_ms, struct tide_buf *out)
{
    tide_buf_byte(out, (uint8_t)(format.signal * TIDE_PUSH_KINDS + format.kind));
    tide_buf_u64(out, (uint64_t)clock_ms);
    tide_buf_bytes(out, tenant);
}

enum tide_err tide_push_start_read(struct tide_push_format format, struct tide_reader *push,
                                   struct tide_slice *tenant, int64_t *clock_ms,
                                   struct tide_diag *diag)
{
    const uint8_t first = tide_get_byte(push);
    const bool is_signal = first / TIDE_PUSH_KINDS == format.signal;
    const unsigned kind = first % TIDE_PUSH_KINDS;

    *clock_ms = (int64_t)tide_get_u64(push);
    *tenant = tide_get_bytes(push);
    if (is_signal && kind > format.kind)
        return tide_diag_err(diag, TIDE_ERR_NEWER, "a push of %s has kind %u",
                             tide_signal_name(format.signal), kind);
    if (!is_signal || kind != format.kind || tenant->len == 0)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the start of a push of %s is invalid",
                             tide_signal_name(format.signal));
    return TIDE_OK;
}

bool tide_push_start_peek(struct tide_push_format format, struct tide_slice push,
                          struct tide_slice *tenant)
{
    struct tide_reader reader = tide_reader(push);
    int64_t clock_ms;

    return tide_push_start_read(format, &reader, tenant, &clock_ms, NULL) == TIDE_OK;
}

uint64_t tide_push_hash(struct tide_slice push)
{
    return tide_hash_keyed(tide_slice_from(push, CLOCK_OFFSET + sizeof(uint64_t)));
}

enum tide_err tide_push_start_set_clock(struct tide_push_format format, struct tide_buf *push,
                                        int64_t clock_ms)
{
    struct tide_slice tenant;

    if (!tide_push_start_peek(format, tide_buf_view(push), &tenant))
        return TIDE_ERR_CORRUPT;
    tide_store_le64(push->ptr + CLOCK_OFFSET, (uint64_t)clock_ms);
    return TIDE_OK;
}

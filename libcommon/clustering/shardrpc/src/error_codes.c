#include "error_codes_private.h"

#include "push.pb-c.h"

#define WIRE_ERR(name) [PUSH__ERROR__##name] = TIDE_ERR_##name
static const enum tide_err wire_errs[] = {
    WIRE_ERR(INTERNAL),     WIRE_ERR(NO_MEMORY),    WIRE_ERR(IO),
    WIRE_ERR(CORRUPT),      WIRE_ERR(INVALID),      WIRE_ERR(UNSUPPORTED),
    WIRE_ERR(TOO_LARGE),    WIRE_ERR(NOT_FOUND),    WIRE_ERR(DUPLICATE_TIMESTAMP),
    WIRE_ERR(TOO_OLD),      WIRE_ERR(TOO_NEW),      WIRE_ERR(LIMIT),
    WIRE_ERR(CANCELED),     WIRE_ERR(TIMEOUT),      WIRE_ERR(UNAVAILABLE),
    WIRE_ERR(NOT_LEADER),   WIRE_ERR(DISK_FULL),    [PUSH__ERROR__BUSY] = TIDE_ERR_OVERLOADED,
    WIRE_ERR(CLOCK),        WIRE_ERR(MEMORY_SHORT), WIRE_ERR(NEWER),
    WIRE_ERR(SERIES_LIMIT), WIRE_ERR(METRIC_LIMIT), WIRE_ERR(SERIES_SCARCE),
    WIRE_ERR(OUT_OF_ORDER), WIRE_ERR(EXISTS),       WIRE_ERR(STALE_ROUTING),
    WIRE_ERR(MEMORY_LIMIT), WIRE_ERR(FENCED)};
#define WIRE_ERR_COUNT (sizeof(wire_errs) / sizeof(wire_errs[0]))

uint32_t tide__error_code(enum tide_err err)
{
    uint32_t number = WIRE_ERR_COUNT - 1;

    while (number > 0 && wire_errs[number] != err)
        number--;
    return number;
}

enum tide_err tide__error_of_code(uint64_t number)
{
    return wire_errs[number < WIRE_ERR_COUNT ? number : 0];
}

void tide__error_code_append(struct tide_buf *out, enum tide_err err)
{
    tide_buf_uvarint(out, tide__error_code(err));
}

enum tide_err tide__error_code_read(struct tide_reader *r)
{
    return tide__error_of_code(tide_get_uvarint(r));
}
